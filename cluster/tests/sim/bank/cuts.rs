//! A reader of the bank's change log, which moves between nodes. Its copy must balance after every cut.

mod messages;
mod planted;
mod slow_nodes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use bytes::Bytes;
use cluster::{
    ChangeLog, Cluster, Error, KeyRange, ReadFrom, ReadOptions, RecordedChange, changes_of,
};
use futures::future::join_all;
use meta::{Catalog, NewReader, Reader, ReaderKind, ReaderName, ReaderUpdate};
use model::{ColumnId, series_key};
use rand::Rng;
use tokio::time::{Instant, sleep};

use super::nodes::ALL;
use super::{
    Bank, DATABASE, DDL_EVERY, LEDGER, MIXED, audit, on_all_cores, ordinary, random_of, simulate,
    until_ok, write,
};
use crate::rows::Rows;

const SILENCE: Duration = Duration::from_secs(5);

/// The series and the ordinary tables.
#[derive(Clone, Debug, Default, PartialEq)]
struct Contents {
    rows: Rows,
    keys: BTreeMap<Bytes, Bytes>,
}

struct Subscriber {
    reader: Reader,
    /// Its copy after each cut.
    copies: BTreeMap<u64, Contents>,
}

fn new_reader() -> NewReader {
    let name = ReaderName { tenant: None, kind: ReaderKind::Subscription, name: "copy".to_owned() };
    NewReader { name, databases: Some([DATABASE].into()), note: String::new() }
}

/// A snapshot does not hold the control table still.
fn is_row(key: &[u8]) -> bool {
    key.starts_with(&ordinary::TABLE.0.to_be_bytes())
}

impl Contents {
    async fn at_a_cut(bank: &Bank, cluster: &Arc<Cluster>) -> cluster::Result<(u64, Self)> {
        let snapshot = ChangeLog::new(cluster).snapshot(&[DATABASE]).await?;
        // Later writes must not show.
        sleep(Duration::from_millis(300)).await;
        let view = Some(&*snapshot.view);
        let rows = bank.read(cluster, ReadOptions { view, ..ReadOptions::default() }).await?.0;
        let page =
            cluster.table_snapshot(DATABASE, view).await?.scan(&KeyRange::ALL, 100_000).await?;
        let keys = page.entries.into_iter().filter(|(key, _)| is_row(key)).collect();
        let contents = Self { rows, keys };
        contents.audit(&snapshot.catalog);
        Ok((snapshot.cut, contents))
    }

    fn apply(&mut self, change: RecordedChange) {
        match change {
            RecordedChange::Write { points, is_new } => {
                let values = points.fields[0].values.as_primitive::<Int64Type>();
                for (row, is_new) in is_new.into_iter().enumerate() {
                    let key = &points.series[points.row_series[row] as usize];
                    let tag = series_key::tag(key, ColumnId(1)).unwrap().to_owned();
                    let old = self.rows.insert((tag, points.times[row]), values.value(row));
                    assert!(!is_new || old.is_none(), "a row that was there is marked as new");
                }
            }
            RecordedChange::Keys(keys) => {
                for one in keys.into_iter().filter(|one| is_row(&one.key)) {
                    assert_eq!(self.keys.insert(one.key, one.value.unwrap()), one.former);
                }
            }
            other => panic!("the bank makes no {other:?}"),
        }
    }

    /// Asserts that it has whole transactions, with their tables, and returns their numbers.
    fn audit(&self, catalog: &Catalog) -> BTreeSet<i64> {
        let (mut seen, mixed) = ordinary::audit_keys(&self.keys);
        let in_series =
            self.rows.iter().filter(|((tag, _), entry)| tag == LEDGER && **entry == MIXED);
        assert!(in_series.map(|((_, number), _)| number).eq(&mixed), "{mixed:?}: {:?}", self.rows);
        seen.extend(audit(&self.rows));
        let tables =
            catalog.tables(DATABASE).filter_map(|one| one.name.strip_prefix('t')?.parse().ok());
        let with_ddl = seen.iter().copied().filter(|number| number % DDL_EVERY == 0);
        assert_eq!(tables.collect::<BTreeSet<i64>>(), with_ddl.collect::<BTreeSet<_>>());
        seen
    }
}

impl Subscriber {
    async fn begin(bank: &Bank) -> Self {
        let (cluster, _) = bank.nodes.get(ALL[1]).unwrap();
        let reader = ChangeLog::new(&cluster).create_reader(new_reader()).await.unwrap();
        Self { reader, copies: [until_ok(|| Contents::at_a_cut(bank, &cluster)).await].into() }
    }

    /// Reads until no cut follows, and stores its position. Returns `false` if a cut does not balance.
    async fn catch_up(&mut self, cluster: &Arc<Cluster>) -> cluster::Result<bool> {
        let (log, (position, copy)) =
            (ChangeLog::new(cluster), self.copies.last_key_value().unwrap());
        let (mut stream, mut copy) = (log.read(&self.reader, *position).await?, copy.clone());
        while let Some(cut) = stream.next_cut(Duration::ZERO).await? {
            let mut changes = Vec::new();
            while let Some(set) = stream.next_records().await? {
                changes.extend(set.records.iter().flat_map(|record| changes_of(record).unwrap()));
            }
            let check = std::panic::AssertUnwindSafe(|| {
                changes.into_iter().for_each(|change| copy.apply(change));
                copy.audit(&cut.catalog)
            });
            if std::panic::catch_unwind(check).is_err() {
                return Ok(false);
            }
            self.copies.insert(cut.number, copy.clone());
        }
        self.copies.insert(stream.reached(), copy);
        let update = ReaderUpdate { position: Some(stream.reached()), ..ReaderUpdate::default() };
        log.update_reader(&self.reader, update).await.map(|()| true)
    }

    /// Reads through random nodes, with pauses in which records are flushed. Returns some snapshots.
    async fn follow(&mut self, bank: &Bank) -> Vec<(u64, Contents)> {
        let (mut random, mut snapshots) =
            (random_of(bank.seed.load(Ordering::Relaxed), 9), Vec::new());
        while bank.seed.load(Ordering::Relaxed) > 0 {
            sleep(Duration::from_millis(random.random_range(1..3_000))).await;
            if random.random_bool(0.1) {
                // So long that cuts go on without some sets of their commits.
                let (until, some) = (Instant::now() + SILENCE, random.random_range(0..2));
                bank.nodes.wires.intercept(Some(messages::delay(SILENCE, move |head| {
                    Instant::now() < until
                        && messages::probed(head).is_some_and(|id| id.0 % 2 == some)
                })));
            }
            let Some((cluster, power)) = bank.nodes.get(ALL[random.random_range(0..3)]) else {
                continue;
            };
            let step = async {
                let read = self.catch_up(&cluster).await;
                assert!(!matches!(read, Ok(false) | Err(Error::ReaderLost(_))), "{read:?}");
                if random.random_bool(0.3) {
                    snapshots.extend(Contents::at_a_cut(bank, &cluster).await.ok());
                }
            };
            tokio::select! {
                () = Box::pin(step) => {}
                () = power.is_off() => {}
            }
        }
        snapshots
    }
}

/// Returns the number of commits.
async fn run(seeds: Range<u64>) -> usize {
    let bank = Bank::open(seeds.start).await;
    let watched = async {
        let mut subscriber = Box::pin(Subscriber::begin(&bank)).await;
        let (snapshots, ()) =
            tokio::join!(subscriber.follow(&bank), Box::pin(bank.faults(seeds.clone())));
        (subscriber, snapshots)
    };
    let clients = join_all((1..6).map(|client| bank.client(client)));
    let ((mut subscriber, mut snapshots), _) = tokio::join!(Box::pin(watched), clients);
    let (cluster, _) = bank.nodes.get(ALL[0]).unwrap();
    // The rounds alone must bring everything, also from nodes that have restarted.
    let seen = until_ok(|| bank.check(&cluster, ReadFrom::Leader)).await;
    loop {
        let read = subscriber.catch_up(&cluster).await;
        assert!(!matches!(read, Ok(false) | Err(Error::ReaderLost(_))), "{read:?}");
        let (_, copy) = subscriber.copies.last_key_value().unwrap();
        if seen.is_subset(&(&audit(&copy.rows) | &ordinary::audit_keys(&copy.keys).0)) {
            break;
        }
        sleep(Duration::from_millis(500)).await;
    }
    snapshots.push(until_ok(|| Contents::at_a_cut(&bank, &cluster)).await);
    assert!(subscriber.catch_up(&cluster).await.unwrap());
    for (cut, contents) in &snapshots {
        assert_eq!(subscriber.copies.range(..=cut).next_back().unwrap().1, contents, "cut {cut}");
    }
    println!(
        "seeds {seeds:?}: {} commits, {} cuts, {} snapshots",
        seen.len(),
        subscriber.copies.len(),
        snapshots.len()
    );
    seen.len()
}

#[test]
fn every_cut_has_whole_transactions_and_the_replay_equals_the_source() {
    on_all_cores(crate::number("CNOSDB_CUT_SEEDS", 20), super::SEEDS_OF_CLUSTER, |seeds| {
        simulate(seeds.start, run(seeds))
    });
}

#[test]
fn an_idle_cluster_makes_no_cuts_and_keeps_records_only_for_a_reader() {
    simulate(1, async {
        let bank = Bank::open(1).await;
        let (cluster, _) = bank.nodes.get(ALL[0]).unwrap();
        let log = ChangeLog::new(&cluster);
        let write_and_rest = async || {
            let changes = vec![write(&[("a", 1), ("b", 1), ("c", 1)], 1)];
            cluster.commit(cluster::Transaction { changes, ..Default::default() }).await.unwrap();
            while cluster.local_size().await.vnodes > 0 {
                sleep(Duration::from_secs(1)).await;
            }
            log.kept_here().0
        };
        assert_eq!(write_and_rest().await, 0);
        let reader = log.create_reader(new_reader()).await.unwrap();
        assert!(write_and_rest().await > 0);
        let last_cut = log.readers().await.unwrap().last_cut;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(log.readers().await.unwrap().last_cut, last_cut);
        assert_eq!(cluster.local_size().await.vnodes, 0);
        assert!(log.drop_reader(&reader.name).await.unwrap());
        assert_eq!(write_and_rest().await, 0);
        assert!(matches!(log.read(&reader, reader.position).await, Err(Error::ReaderLost(_))));
    });
}
