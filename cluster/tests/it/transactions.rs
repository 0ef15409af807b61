//! Commits over several replica sets and the catalog, on one node.

use std::time::Duration;

use cluster::{Error, ReadOptions, RowChange, Transaction, UncommittedChange};
use meta::{
    AlterTable, Command, Commit, DatabaseChange, Formats, NewColumn, NewNode, NodeLoad, Reply,
};
use model::{Codec, ColumnKind, NodeId, TableId, TimeRange, TransactionId, ValueType};
use tempfile::TempDir;

use crate::node::{TestNode, count_rows, new_node, points};

pub(crate) async fn start() -> (TempDir, TestNode) {
    let folder = tempfile::tempdir().unwrap();
    let node = TestNode::start(folder.path()).await.unwrap();
    let (database, change) = (node.database(), DatabaseChange::Shards(3));
    node.client().submit(&Command::AlterDatabase { database, change }).await.unwrap();
    (folder, node)
}

/// Writes a value to 20 series.
pub(crate) fn writing(node: &TestNode, times: std::ops::Range<i64>, value: i64) -> Transaction {
    let rows: Vec<_> = times.map(|time| (time as u32 % 20, time, value)).collect();
    let changes = rows.chunks(10_000).map(|rows| UncommittedChange {
        database: node.database(),
        change: RowChange::Write(points(rows).into()),
    });
    Transaction { changes: changes.collect(), ..Transaction::default() }
}

pub(crate) fn create(node: &TestNode, name: &str) -> Command {
    let column = |name: &str, kind| NewColumn {
        name: name.to_owned(),
        kind,
        not_null: false,
        codec: Codec::Default,
        shape: None,
        declared: None,
        exact_type: None,
        default: None,
    };
    let columns =
        vec![column("host", ColumnKind::Tag), column("f", ColumnKind::Field(ValueType::I64))];
    Command::CreateTable {
        database: node.database(),
        name: name.to_owned(),
        columns,
        keyless: false,
        key_name: None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_and_more_rows_than_memcaches_hold_commit_together_or_not_at_all() {
    let (folder, node) = start().await;
    let Ok(Reply::Table(id)) = node.client().submit(&Command::ReserveTable).await else {
        panic!("no id")
    };
    node.client().submit(&create(&node, "taken")).await.unwrap();
    for (name, rows) in [("taken", 0), ("free", 300_000)] {
        let catalog = vec![Command::WithId { id, create: Box::new(create(&node, name)) }];
        let transaction = Transaction { catalog, ..writing(&node, 0..300_000, 1) };
        assert_eq!(node.cluster().commit(transaction).await.is_ok(), rows > 0);
        assert_eq!(node.client().catalog().table_by_id(id).is_some(), rows > 0);
        assert_eq!(node.rows().await.unwrap().len(), rows);
    }
    node.stop().await;
    let node = TestNode::start(folder.path()).await.unwrap();
    assert_eq!(node.rows().await.unwrap().len(), 300_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_can_swap_names_in_one_commit() {
    let (_folder, node) = start().await;
    node.client()
        .submit(&Command::All(vec![create(&node, "a"), create(&node, "b")]))
        .await
        .unwrap();
    let rename = |id, name: &str| Command::AlterTable {
        table: TableId(id),
        change: AlterTable::Rename(name.to_owned()),
    };
    let unchanged = Command::ExpectTable { table: TableId(1), version: 1 };
    let catalog = vec![unchanged.clone(), rename(1, "c"), rename(2, "a"), rename(1, "b")];
    node.cluster().commit(Transaction { catalog, ..Transaction::default() }).await.unwrap();
    assert_eq!(node.tables(), ["a", "b"]);
    assert!(node.client().catalog().with(&unchanged).is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_commits_to_the_same_rows_are_never_seen_mixed() {
    let (_folder, node) = start().await;
    let node = &node;
    let clients = (0..6).map(|client| async move {
        for round in 0..15 {
            node.cluster().commit(writing(node, 0..20, client * 100 + round)).await.unwrap();
            let values: Vec<_> = node.rows().await.unwrap().keys().map(|row| row.1).collect();
            assert_eq!(values, [values[0]; 20]);
        }
    });
    futures::future::join_all(clients).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_between_two_scans_is_hidden_by_their_view_and_noticed_by_their_mark() {
    let (_folder, node) = start().await;
    let cluster = node.cluster();
    node.write(&[(1, 0, 0)]).await;
    for rows in [1, 20, 1] {
        let before = node.rows().await;
        let (view, transaction) = (cluster.read_view(), writing(&node, 0..rows, rows));
        let options = ReadOptions { view: Some(&view), ..ReadOptions::default() };
        let own = node.scans(ReadOptions { held: &transaction.changes, ..options }).await.unwrap();
        assert!(!cluster.written_since(&own.mark).await.unwrap());
        cluster.commit(transaction).await.unwrap();
        assert!(cluster.written_since(&own.mark).await.unwrap());
        assert_eq!(count_rows(node.scans(options).await.unwrap()), before);
        assert_eq!(node.rows().await, count_rows(own));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pinning_view_is_not_confirmed_if_it_saw_a_commit_only_in_a_new_bucket() {
    let (_folder, node) = start().await;
    node.write(&[(1, 0, 0)]).await;
    let view = node.cluster().pinning_view();
    let options = ReadOptions { view: Some(&view), ..ReadOptions::default() };
    node.scans(options).await.unwrap();
    let mut transaction = writing(&node, 1..2, 1);
    transaction.changes.extend(writing(&node, i64::MAX / 2..i64::MAX / 2 + 1, 1).changes);
    node.cluster().commit(transaction).await.unwrap();
    assert_eq!(count_rows(node.scans(options).await.unwrap()).unwrap().len(), 2);
    assert!(!view.confirm().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn scans_after_the_confirmation_of_a_view_see_neither_later_rows_nor_later_buckets() {
    let (_folder, node) = start().await;
    node.write(&[(1, 0, 0)]).await;
    let (before, view) = (node.rows().await, node.cluster().read_view());
    let options = ReadOptions { view: Some(&view), ..ReadOptions::default() };
    node.scans(options).await.unwrap();
    assert!(view.confirm().await.unwrap());
    node.write(&[(1, 0, 1), (2, i64::MAX / 2, 1)]).await;
    assert_eq!(count_rows(node.scans(options).await.unwrap()), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_excludes_others_and_is_lost_to_a_new_bucket() {
    let (_folder, node) = start().await;
    let (cluster, read) = (node.cluster(), [(node.database(), TimeRange::ALL)]);
    let transaction = writing(&node, 0..20, 1);
    let lock = cluster
        .lock_for_commit(&read, &transaction.changes, cluster::ChangeScope::All, Duration::MAX)
        .await
        .unwrap();
    let second = cluster
        .lock_for_commit(&read, &[], cluster::ChangeScope::All, Duration::from_millis(10))
        .await;
    assert!(matches!(second, Err(Error::Locked { .. })));
    node.write(&[(1, i64::MAX / 2, 1)]).await;
    let committed = cluster.commit(Transaction { lock: Some(lock), ..transaction }).await;
    assert!(matches!(committed, Err(Error::LockLost)));
    cluster.lock_for_change(node.database(), TimeRange::ALL).await.unwrap();
    assert_eq!(node.rows().await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_formats_wait_for_older_nodes_and_then_keep_them_out() {
    let (_folder, node) = start().await;
    let next = Formats { catalog: Formats::OWN.catalog + 1 };
    let register = |reads| {
        Command::RegisterNode(NewNode {
            identity: "other".to_owned(),
            name: "other".to_owned(),
            reads,
            ..new_node()
        })
    };
    node.client().submit(&register(Formats::OWN)).await.unwrap();
    assert!(!node.cluster().enable_formats(next.catalog).await);
    let load = NodeLoad { reads: next, ..NodeLoad::default() };
    node.client().heartbeat(NodeId(2), load).await.unwrap();
    assert!(node.cluster().enable_formats(next.catalog).await);
    assert!(node.client().submit(&register(Formats::OWN)).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outcome_stays_the_same_under_late_and_repeated_commands_and_restarts() {
    let (folder, mut node) = start().await;
    let id = |number| TransactionId { node: NodeId(1), session: 99, number };
    let commit = |number, next, unfinished: &[u64]| {
        let catalog = vec![create(&node, &format!("t{number}"))];
        Command::Commit(Commit {
            sets: Vec::new(),
            transaction: id(number),
            catalog,
            next,
            unfinished: unfinished.to_vec(),
            lock_term: None,
        })
    };
    let steps = [
        (Command::Settle(id(0)), Reply::Aborted),
        (commit(2, 3, &[0, 1, 2]), Reply::Committed),
        (commit(0, 1, &[0]), Reply::Aborted),
        (commit(1, 2, &[0, 1]), Reply::Committed),
        (commit(1, 2, &[0, 1]), Reply::Committed),
        (commit(3, 4, &[2, 3]), Reply::Committed),
        (Command::Settle(id(2)), Reply::Committed),
        // Both are forgotten by now, and neither runs its DDL.
        (commit(0, 1, &[0]), Reply::Aborted),
        (commit(1, 2, &[0, 1]), Reply::Aborted),
    ];
    for (command, reply) in steps {
        assert_eq!(node.client().submit(&command).await, Ok(reply), "{command:?}");
        node.stop().await;
        node = TestNode::start(folder.path()).await.unwrap();
    }
    assert_eq!(node.tables(), ["t1", "t2", "t3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn spilled_rows_are_read_and_committed_in_order_also_after_their_bucket_has_ended() {
    let (_folder, node) = start().await;
    let (cluster, database) = (node.cluster(), node.database());
    let file = cluster.spill_file().await.unwrap();
    let mut changes = writing(&node, 0..10, 1).changes;
    for (times, value) in [([5, i64::MAX / 2], 2), ([7, i64::MAX / 2], 3)] {
        let rows = points(&times.map(|time| (time as u32 % 20, time, value)));
        let rows = cluster.spill(&file, database, rows).await.unwrap();
        changes.push(UncommittedChange { database, change: RowChange::Spilled(rows.into()) });
    }
    changes.extend(writing(&node, 7..8, 4).changes);
    let own = node.scans(ReadOptions { held: &changes, ..ReadOptions::default() }).await.unwrap();
    assert_eq!(count_rows(own).unwrap().len(), 11);
    let catalog = node.client().catalog();
    let bucket = catalog.bucket_of(database, i64::MAX / 2).unwrap().id;
    node.client().submit(&Command::DropBucket { bucket }).await.unwrap();
    cluster.commit(Transaction { changes, ..Transaction::default() }).await.unwrap();
    let rows = node.rows().await.unwrap();
    let count = |value| rows.keys().filter(|row| row.1 == value).count();
    assert_eq!([1, 2, 3, 4].map(count), [8, 1, 1, 1], "{rows:?}");
}
