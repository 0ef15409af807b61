//! Ordinary tables on one node: conditions, locks, large commits, and the bucket of the table set.

use std::time::Duration;

use bytes::Bytes;
use cluster::{
    Condition, Error, KeyRange, RowChanges, TableSnapshot, Transaction, fence_key, fence_value,
};
use futures::FutureExt;
use futures::future::join_all;
use meta::{Command, DatabaseChange};
use model::{TableId, TimeRange};

use crate::node::TestNode;
use crate::transactions::{create, start, writing};

const TABLE: TableId = TableId(900);

fn key(number: u64) -> Bytes {
    [u64::from(TABLE.0) << 32, number].map(u64::to_be_bytes).concat().into()
}

fn value(number: u64) -> Option<Bytes> {
    Some(number.to_string().into())
}

/// Changes each key from one value to another, under a table without a fence.
fn changing(
    node: &TestNode,
    changes: impl IntoIterator<Item = (u64, Option<Bytes>, Option<Bytes>)>,
) -> Transaction {
    let mut rows = RowChanges::default();
    rows.conditions.push(Condition::key(&fence_key(TABLE), None));
    for (number, old, new) in changes {
        rows.conditions.push(Condition::key(&key(number), old.as_deref()));
        rows.writes.push((key(number), new));
    }
    Transaction { rows: vec![(node.database(), rows)], ..Transaction::default() }
}

async fn snapshot(node: &TestNode) -> TableSnapshot {
    node.cluster().table_snapshot(node.database(), None).await.unwrap()
}

async fn get(snapshot: &TableSnapshot, number: u64) -> Option<Bytes> {
    snapshot.get(&[key(number)]).await.unwrap().remove(0)
}

fn number(value: Option<&Bytes>) -> u64 {
    value.map_or(0, |value| std::str::from_utf8(value).unwrap().parse().unwrap())
}

async fn count(snapshot: &TableSnapshot) -> usize {
    let (mut range, mut count) = (KeyRange::prefix(&TABLE.0.to_be_bytes()), 0);
    loop {
        let page = snapshot.scan(&range, 5_000).await.unwrap();
        count += page.entries.len();
        if page.is_last {
            return count;
        }
        range = range.after(&page.entries.last().unwrap().0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_increments_lose_no_update_and_survive_a_restart() {
    let (folder, node) = start().await;
    let before = snapshot(&node).await;
    let client = async |_| {
        let (mut done, mut failed) = (0, 0);
        while done < 25 {
            let old = get(&snapshot(&node).await, 0).await;
            let new = value(number(old.as_ref()) + 1);
            match node.cluster().commit(changing(&node, [(0, old, new)])).await {
                Ok(()) => done += 1,
                Err(Error::ConditionFailed) => failed += 1,
                Err(error) => panic!("{error}"),
            }
        }
        failed
    };
    assert!(join_all((0..8).map(client)).await.into_iter().sum::<u32>() > 0, "no conflict");
    let version = node.client().catalog().version();
    node.cluster().commit(changing(&node, [(1, None, value(1))])).await.unwrap();
    assert_eq!(node.client().catalog().version(), version, "a small commit needs no catalog");
    assert_eq!(get(&before, 0).await, None);
    node.stop().await;
    let node = TestNode::start(folder.path()).await.unwrap();
    assert_eq!(get(&snapshot(&node).await, 0).await, value(200));
}

#[tokio::test(flavor = "multi_thread")]
async fn many_rows_commit_with_series_and_a_table_or_not_at_all() {
    let (folder, node) = start().await;
    node.cluster().commit(changing(&node, [(59_999, None, value(0))])).await.unwrap();
    for (last, is_applied) in [(None, false), (value(0), true)] {
        let rows = (0..59_999).map(|number| (number, None, value(number)));
        let rows = changing(&node, rows.chain([(59_999, last, value(1))])).rows;
        let catalog = vec![create(&node, "series")];
        let transaction = Transaction { rows, catalog, ..writing(&node, 0..20, 1) };
        match node.cluster().commit(transaction).await {
            Ok(()) => assert!(is_applied),
            Err(error) => {
                assert!(!is_applied && matches!(error, Error::ConditionFailed), "{error}")
            }
        }
        assert_eq!(count(&snapshot(&node).await).await, if is_applied { 60_000 } else { 1 });
        assert_eq!(node.rows().await.unwrap().len(), if is_applied { 20 } else { 0 });
        assert_eq!(node.tables().len(), usize::from(is_applied));
    }
    let pinned = snapshot(&node).await;
    node.cluster().commit(changing(&node, [(7, value(7), None)])).await.unwrap();
    node.cluster().compact(node.database(), None).await.unwrap();
    let keys: Vec<Bytes> = (0..70_000).map(key).collect();
    assert_eq!(pinned.get(&keys).await.unwrap().into_iter().flatten().count(), 60_000);
    node.stop().await;
    let node = TestNode::start(folder.path()).await.unwrap();
    assert_eq!(count(&snapshot(&node).await).await, 59_999);
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_are_checked_without_writes_and_need_their_fence() {
    let (_folder, node) = start().await;
    let mut reading = changing(&node, [(1, value(1), None)]);
    reading.rows[0].1.writes.clear();
    assert!(matches!(node.cluster().commit(reading).await, Err(Error::ConditionFailed)));
    let mut unfenced = changing(&node, [(1, None, value(1))]);
    unfenced.rows[0].1.conditions.remove(0);
    assert!(matches!(node.cluster().commit(unfenced).await, Err(Error::Internal(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lock_holds_back_writers_of_rows_but_not_of_control_keys() {
    let (_folder, node) = start().await;
    let (cluster, database) = (node.cluster(), node.database());
    let lock = cluster.lock_tables(database, Duration::from_secs(5)).await.unwrap();
    let mut waiting = cluster.commit(changing(&node, [(1, None, value(1))]));
    let writes = vec![(fence_key(TableId(901)), Some(fence_value(1)))];
    let rows = vec![(database, RowChanges { conditions: Vec::new(), writes })];
    cluster.commit(Transaction { rows, ..Transaction::default() }).await.unwrap();
    let second = cluster.lock_tables(database, Duration::from_millis(50)).await;
    assert!(matches!(second, Err(Error::Locked { .. })));
    assert!((&mut waiting).now_or_never().is_none());
    let locked = Transaction { lock: Some(lock), ..changing(&node, [(1, None, value(2))]) };
    cluster.commit(locked).await.unwrap();
    assert!(matches!(waiting.await, Err(Error::ConditionFailed)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_never_confirms_half_of_a_commit_of_series_and_rows() {
    let (_folder, node) = start().await;
    let (cluster, database) = (node.cluster(), node.database());
    let both = |old, new: u64| Transaction {
        rows: changing(&node, [(1, old, value(new))]).rows,
        ..writing(&node, 0..1, new as i64)
    };
    cluster.commit(both(None, 1)).await.unwrap();
    let (view, pinning) = (cluster.read_view(), cluster.pinning_view());
    for view in [Some(&view), Some(&pinning)] {
        node.scans(cluster::ReadOptions { view, ..Default::default() }).await.unwrap();
    }
    cluster.commit(both(value(1), 2)).await.unwrap();
    let in_snapshot = cluster.table_snapshot(database, Some(&view)).await.unwrap();
    assert_eq!(get(&in_snapshot, 1).await, value(1));
    assert!(view.confirm().await.unwrap());
    cluster.table_snapshot(database, Some(&pinning)).await.unwrap();
    assert!(!pinning.confirm().await.unwrap());
    // Two ordinary tables of one attempt share a snapshot, so a commit between them does no harm.
    let view = cluster.read_view();
    cluster.table_snapshot(database, Some(&view)).await.unwrap();
    cluster.commit(changing(&node, [(1, value(2), value(3))])).await.unwrap();
    assert_eq!(
        get(&cluster.table_snapshot(database, Some(&view)).await.unwrap(), 1).await,
        value(2)
    );
    assert!(view.confirm().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_table_set_is_no_bucket_of_time_and_goes_with_its_database() {
    let (_folder, node) = start().await;
    let (client, database) = (node.client(), node.database());
    node.write(&[(1, 0, 1)]).await;
    node.cluster().commit(changing(&node, [(1, None, value(1))])).await.unwrap();
    let bucket = client.catalog().table_bucket(database).cloned().unwrap();
    assert_eq!(bucket.replica_sets.len(), 1, "whatever SHARD says");
    assert_eq!(client.catalog().buckets(database, TimeRange::ALL).len(), 1);
    assert!(client.catalog().bucket_of(database, i64::MIN).is_none());
    let change = DatabaseChange::Shards(5);
    client.submit(&Command::AlterDatabase { database, change }).await.unwrap();
    assert_eq!(node.cluster().end_hot_buckets(None).await.unwrap().len(), 1);
    assert!(client.submit(&Command::BeginEnd { bucket: bucket.id, until: 0 }).await.is_err());
    assert_eq!(client.catalog().table_bucket(database), Some(&bucket));
    assert_eq!(get(&snapshot(&node).await, 1).await, value(1));
    let public = client.catalog().database_by_id(database).cloned().unwrap();
    let (tenant, name, options) = (public.tenant, "other".to_owned(), public.options);
    client.submit(&Command::CreateDatabase { tenant, name, options }).await.unwrap();
    let database = client.catalog().database(tenant, "other").unwrap().id;
    let [first, late] = [1, 2].map(|number| {
        let mut transaction = changing(&node, [(number, None, value(number))]);
        transaction.rows[0].0 = database;
        transaction
    });
    node.cluster().commit(first).await.unwrap();
    let bucket = client.catalog().table_bucket(database).cloned().unwrap();
    client.submit(&Command::DropDatabase { database }).await.unwrap();
    assert!(client.catalog().bucket(bucket.id).is_none());
    assert!(node.cluster().commit(late).await.is_err());
}
