//! Cuts and snapshots while nodes answer late or not at all.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::{ChangeLog, Cluster, Consistency, RowChanges, Transaction, changes_of, fence_key};
use futures::future::join_all;
use meta::{Command, DatabaseChange, NewReader, ReaderName};
use model::{DatabaseId, TableId};
use tokio::time::sleep;

use super::messages::{delay, probed};
use super::{Contents, Subscriber, new_reader};
use crate::bank::nodes::ALL;
use crate::bank::{Bank, DATABASE, LEDGER, MIRRORS, audit, create, simulate, write};
use crate::rows;

const PATIENCE: Duration = Duration::from_secs(20);

/// Writes a key of the control table, which no lock holds back.
async fn write_control_key(cluster: &Arc<Cluster>, database: DatabaseId) -> cluster::Result<()> {
    let writes = vec![(fence_key(TableId(1 << 21)), Some(Bytes::from_static(&[0; 4])))];
    let rows = vec![(database, RowChanges { writes, ..RowChanges::default() })];
    cluster.commit(Transaction { rows, ..Transaction::default() }).await
}

/// Returns rows of a new bucket that has a set of one replica on each node.
async fn keys_on_single_nodes(bank: &Bank) -> Vec<(&'static str, i64)> {
    let change = DatabaseChange::Replicas(1);
    bank.nodes.meta().submit(&Command::AlterDatabase { database: DATABASE, change }).await.unwrap();
    let keys: Vec<_> =
        "a b c d e f g h i j k l m n o p".split(' ').map(|tag| (tag, -1 << 58)).collect();
    let (cluster, _) = bank.nodes.get(ALL[0]).unwrap();
    cluster.write(DATABASE, rows::points(&keys, Some(-1)), Consistency::Quorum).await.unwrap();
    keys
}

#[test]
fn ddl_is_not_cut_before_the_earlier_writes_of_a_slow_node() {
    simulate(1, async {
        let bank = Bank::open(1).await;
        let ((cluster, _), meta) = (bank.nodes.get(ALL[0]).unwrap(), bank.nodes.meta());
        let log = ChangeLog::new(&cluster);
        let reader = log.create_reader(new_reader()).await.unwrap();
        let mut stream = log.read(&reader, reader.position).await.unwrap();
        let (keys, mut copy) = (keys_on_single_nodes(&bank).await, Contents::default());
        for (turn, slow) in (0..4).zip(["Survey", "Probe"].into_iter().cycle()) {
            let is_slow = move |head: &serde_json::Value| {
                head["Log"] == slow || head["Log"].get(slow).is_some()
            };
            bank.nodes.wires.intercept(Some(delay(Duration::from_millis(700), is_slow)));
            let (points, name) = (rows::points(&keys, Some(turn)), format!("after{turn}"));
            cluster.write(DATABASE, points, Consistency::Quorum).await.unwrap();
            meta.submit(&create(name.clone())).await.unwrap();
            while stream.catalog().table(DATABASE, &name).is_none() {
                stream.next_cut(PATIENCE).await.unwrap().unwrap();
                while let Some(set) = stream.next_records().await.unwrap() {
                    let changes = set.records.iter().flat_map(|record| changes_of(record).unwrap());
                    changes.for_each(|change| copy.apply(change));
                }
            }
            assert_eq!(
                Vec::from_iter(copy.rows.values().copied()),
                vec![turn; keys.len()],
                "{slow}"
            );
        }
    });
}

#[test]
fn a_snapshot_is_exact_beside_slow_nodes_and_unceasing_commits_sequences_and_ddl() {
    simulate(1, async {
        let bank = Bank::open(1).await;
        let mut subscriber = Box::pin(Subscriber::begin(&bank)).await;
        let (cluster, _) = bank.nodes.get(ALL[1]).unwrap();
        write_control_key(&cluster, DATABASE).await.unwrap();
        bank.nodes
            .wires
            .intercept(Some(delay(Duration::from_millis(400), |head| probed(head).is_some())));
        let past_locks = async {
            for number in 0..u32::MAX {
                drop(write_control_key(&cluster, DATABASE).await);
                drop(bank.nodes.meta().submit(&create(format!("new{number}"))).await);
                sleep(Duration::from_millis(300)).await;
            }
        };
        let (cut, contents) = tokio::select! {
            taken = Box::pin(Contents::at_a_cut(&bank, &cluster)) => taken.unwrap(),
            _ = join_all((1..4).map(|client| bank.client(client))) => unreachable!("the seed stays"),
            () = Box::pin(past_locks) => unreachable!("it has no end"),
        };
        assert!(subscriber.catch_up(&cluster).await.unwrap());
        assert_eq!(subscriber.copies.range(..=cut).next_back().unwrap().1, &contents);
    });
}

#[test]
fn a_silent_set_with_part_of_a_commit_holds_up_only_the_readers_of_its_database() {
    simulate(1, async {
        let bank = Bank::open(1).await;
        let mut subscriber = Box::pin(Subscriber::begin(&bank)).await;
        let ((cluster, _), meta) = (bank.nodes.get(ALL[0]).unwrap(), bank.nodes.meta());
        let keys = keys_on_single_nodes(&bank).await;
        let (log, catalog) = (ChangeLog::new(&cluster), meta.catalog());
        let meta::Database { tenant, options, .. } = **catalog.database_by_id(DATABASE).unwrap();
        meta.submit(&Command::CreateDatabase { tenant, name: "other".to_owned(), options })
            .await
            .unwrap();
        let other = meta.catalog().database(tenant, "other").unwrap().id;
        let silent: BTreeSet<_> =
            catalog.replica_sets().flat_map(|(_, set)| &set.vnodes).map(|one| one.id).collect();
        let is_silent = move |head: &_| probed(head).is_some_and(|vnode| silent.contains(&vnode));
        bank.nodes.wires.intercept(Some(delay(PATIENCE, is_silent)));
        let changes = vec![write(&keys, 1), write(&MIRRORS, 1), write(&[(LEDGER, 1)], 0)];
        cluster.commit(Transaction { changes, ..Transaction::default() }).await.unwrap();

        let name = ReaderName { name: "other".to_owned(), ..new_reader().name };
        let new = NewReader { name, databases: Some([other].into()), ..new_reader() };
        let reader = log.create_reader(new).await.unwrap();
        let mut stream = log.read(&reader, reader.position).await.unwrap();
        write_control_key(&cluster, other).await.unwrap();
        while stream.next_cut(PATIENCE).await.unwrap().unwrap().bytes == 0 {}
        log.snapshot(&[other]).await.unwrap();
        let error_of =
            async |name: &ReaderName| log.reader(name).await.unwrap().unwrap().last_error;
        while error_of(&subscriber.reader.name).await.is_none() {
            sleep(Duration::from_millis(200)).await;
        }
        assert_eq!(error_of(&reader.name).await, None);
        let commits = |subscriber: &Subscriber| {
            audit(&subscriber.copies.last_key_value().unwrap().1.rows).len()
        };
        assert!(subscriber.catch_up(&cluster).await.unwrap());
        assert_eq!(commits(&subscriber), 0);

        bank.nodes.wires.intercept(None);
        while error_of(&subscriber.reader.name).await.is_some() {
            sleep(Duration::from_millis(200)).await;
        }
        assert!(subscriber.catch_up(&cluster).await.unwrap());
        assert_eq!(commits(&subscriber), 1);
        let (_, copy) = subscriber.copies.last_key_value().unwrap();
        assert_eq!(copy, &Contents::at_a_cut(&bank, &cluster).await.unwrap().1);
    });
}
