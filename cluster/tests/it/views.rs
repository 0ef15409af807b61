//! What materialized views need of a node: the changes since a position, and a store.

use std::time::Duration;

use bytes::Bytes;
use cluster::{KeyRange, Positions, ReadOptions, TableChanges, view_store_prefix};
use meta::{Command, DatabaseChange, Downsample, ExpiryCommand, Materialized};
use model::time::{DAY_NS, Span};
use model::{TableId, TimeRange};

use crate::node::{TestNode, points};
use crate::transactions::{start, writing};

async fn changes(node: &TestNode, since: &Positions, options: ReadOptions<'_>) -> TableChanges {
    let table = (node.database(), points(&[]).table);
    node.cluster().changes_since(table, TimeRange::ALL, since, options).await.unwrap()
}

fn at(time: i64) -> TimeRange {
    TimeRange { min: time, max: time }
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_those_up_to_the_moment_of_the_statement_and_outlast_a_restart() {
    let ((folder, node), plain) = (start().await, ReadOptions::default());
    node.write(&[(1, 5, 0)]).await;
    let view = node.cluster().read_view();
    let pinned = ReadOptions { view: Some(&view), ..plain };
    node.scans(pinned).await.unwrap();
    node.write(&[(1, 7, 0), (1, DAY_NS, 0)]).await;
    let first = changes(&node, &Positions::default(), pinned).await;
    let second = changes(&node, &first.now, plain).await;
    assert_eq!((first.times, &second.times), (vec![at(5)], &vec![at(7), at(DAY_NS)]));
    assert!(changes(&node, &second.now, pinned).await.times[0].contains(6), "it is ahead");
    assert_eq!(node.cluster().take_written()[0].1, TimeRange { min: 5, max: DAY_NS });
    assert!(node.cluster().take_written().is_empty());
    drop(view);
    node.cluster().flush_all().await.unwrap();
    node.stop().await;

    let node = TestNode::start(folder.path()).await.unwrap();
    let stored = serde_json::from_slice(&serde_json::to_vec(&first.now).unwrap()).unwrap();
    assert_eq!(changes(&node, &stored, plain).await.times, second.times);
    let held = &writing(&node, 9..10, 0).changes;
    let last = changes(&node, &second.now, ReadOptions { held, ..plain }).await;
    assert_eq!((last.times, last.now), (vec![at(9)], second.now));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_reads_again_if_a_sealed_bucket_is_downsampled_after_its_scan_is_opened() {
    let (_folder, node) = start().await;
    let (database, client, name) = (node.database(), node.client(), || "daily".to_owned());
    let ttl = Span::Ns(10 * DAY_NS);
    let steps = Downsample::parse("1h:INF").unwrap();
    let changes = [DatabaseChange::Downsample(steps), DatabaseChange::Ttl(ttl)];
    let (columns, definition) = (Vec::new(), "SELECT".to_owned());
    let materialized = Materialized { ttl: Some(Span::Infinite), ..Materialized::default() };
    for command in
        changes.map(|change| Command::AlterDatabase { database, change }).into_iter().chain([
            Command::CreateView {
                database,
                name: name(),
                columns,
                definition,
                replace: false,
                external: false,
            },
            Command::Materialize { database, name: name(), materialized },
        ])
    {
        client.submit(&command).await.unwrap();
    }
    node.write(&[(1, 5, 0)]).await;
    let bucket = client.catalog().bucket_of(database, 5).unwrap().id;
    let daily = client.catalog().views(database).next().unwrap().id;

    let view = node.cluster().read_view();
    let read = async || {
        node.cluster().table_snapshot(database, Some(&view)).await.unwrap();
        node.scans(ReadOptions { view: Some(&view), ..ReadOptions::default() }).await.unwrap();
    };
    read().await;
    client.submit(&Command::Expiry(ExpiryCommand::Sealed(bucket, daily, ttl))).await.unwrap();
    client.submit(&Command::ExpireBucket { bucket, now: 1_000 * DAY_NS }).await.unwrap();
    assert!(client.catalog().bucket(bucket).unwrap().thin.is_some());
    assert!(!view.confirm().await.unwrap());
    read().await;
    assert!(view.confirm().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_is_written_on_a_condition_and_goes_as_a_whole_without_its_view() {
    let ((_folder, node), view) = (start().await, TableId(900));
    let key = |number: u8| Bytes::from([view_store_prefix(view), vec![number]].concat());
    let writes: Vec<_> = (0..9).map(|number| (key(number), Some(key(0)))).collect();
    let (cluster, store) = (node.cluster(), (node.database(), view));
    assert!(!cluster.write_view_store(store, writes[0].clone(), writes.clone()).await.unwrap());
    assert!(cluster.write_view_store(store, (key(0), None), writes).await.unwrap());
    let removed = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        loop {
            let snapshot = cluster.table_snapshot(node.database(), None).await.unwrap();
            match snapshot.scan(&KeyRange::ALL, 99).await.unwrap().entries.len() {
                0 => return,
                count => assert_eq!(count, 10, "the keys and their version"),
            }
            ticks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), removed).await.unwrap();
}
