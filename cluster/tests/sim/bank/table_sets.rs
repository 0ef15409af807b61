//! A table set on three nodes: reads from other nodes, more replicas, and a commit that is sent twice.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::{Cluster, Condition, Error, KeyRange, RowChanges, Transaction, fence_key};
use meta::{Command, DatabaseChange, ReplicaSet};
use tokio::time::sleep;

use super::nodes::{ALL, Nodes};
use super::ordinary::{TABLE, key};
use super::{DATABASE, simulate};
use crate::trace::Trace;

/// Sets keys that must be absent.
fn insert(numbers: std::ops::Range<i64>) -> Transaction {
    let mut rows = RowChanges::default();
    rows.conditions.push(Condition::key(&fence_key(TABLE), None));
    rows.conditions.extend(numbers.clone().map(|number| Condition::key(&key(0, number), None)));
    rows.writes.extend(numbers.map(|number| (key(0, number), Some(vec![7; 100_000].into()))));
    Transaction { rows: vec![(DATABASE, rows)], ..Transaction::default() }
}

async fn set_replicas(nodes: &Nodes, replicas: u32) {
    let change = DatabaseChange::Replicas(replicas);
    nodes.meta().submit(&Command::AlterDatabase { database: DATABASE, change }).await.unwrap();
}

fn table_set(nodes: &Nodes) -> ReplicaSet {
    nodes.meta().catalog().table_bucket(DATABASE).unwrap().replica_sets[0].clone()
}

/// Returns a node that is not the first of the table set.
fn other_node(nodes: &Nodes) -> Arc<Cluster> {
    let first = table_set(nodes).vnodes[0].node;
    nodes.get(ALL.into_iter().find(|node| *node != first).unwrap()).unwrap().0
}

#[test]
fn a_snapshot_on_another_node_outlasts_its_lease_and_a_raised_replica_count_copies_the_rows() {
    simulate(1, async {
        let nodes = Nodes::found(1, Arc::new(Trace::new())).await;
        nodes.get(ALL[0]).unwrap().0.commit(insert(0..60)).await.unwrap();
        let (first, reader) = (table_set(&nodes).vnodes[0].node, other_node(&nodes));
        let snapshot = reader.table_snapshot(DATABASE, None).await.unwrap();
        reader.commit(insert(60..61)).await.unwrap();
        reader.compact(DATABASE, None).await.unwrap();
        sleep(Duration::from_secs(70)).await;
        let keys: Vec<Bytes> = (0..70).map(|number| key(0, number)).collect();
        assert_eq!(snapshot.get(&keys).await.unwrap().into_iter().flatten().count(), 60);
        let page = snapshot.scan(&KeyRange::ALL, 100).await.unwrap();
        assert!(!page.is_last && page.entries.len() < 60, "bounded in bytes");
        set_replicas(&nodes, 3).await;
        while table_set(&nodes).vnodes.iter().filter(|place| place.state.stays()).count() < 3 {
            sleep(Duration::from_millis(200)).await;
        }
        let without_first = async {
            sleep(Duration::from_secs(1)).await;
            let lost = snapshot.get(&keys).await.unwrap_err();
            assert_eq!(lost.kind(), model::ErrorKind::Unavailable);
            let snapshot = reader.table_snapshot(DATABASE, None).await.unwrap();
            assert_eq!(snapshot.get(&keys).await.unwrap().into_iter().flatten().count(), 61);
        };
        tokio::join!(nodes.crash(first, 1, Duration::from_secs(20)), without_first);
    });
}

#[test]
fn a_refused_repetition_of_a_commit_has_an_unknown_outcome() {
    simulate(2, async {
        let nodes = Nodes::found(2, Arc::new(Trace::new())).await;
        set_replicas(&nodes, 3).await;
        nodes.get(ALL[0]).unwrap().0.commit(insert(0..1)).await.unwrap();
        let groups = nodes.get(ALL[0]).unwrap().0.groups().await;
        let leader = groups.iter().find(|group| group.leader == Some(group.vnode)).unwrap().node;
        let writer = nodes.get(ALL.into_iter().find(|node| *node != leader).unwrap()).unwrap().0;
        assert!(matches!(writer.commit(insert(0..1)).await, Err(Error::ConditionFailed)));
        // The first copy is still on its way when a new leader refuses the second.
        nodes.wires.hold(leader, Duration::from_secs(12));
        let outcome = writer.commit(insert(0..1)).await;
        assert!(matches!(outcome, Err(Error::CommitUnknown(_))), "{outcome:?}");
    });
}
