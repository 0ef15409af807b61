//! Snapshots are prefixes of one order of commits, under the bank's faults and with clocks that are hours apart and jump.
//!
//! Each commit writes its number as one plain row, or as a row in each of several replica sets. A counter of events
//! says which commits were acknowledged before a commit or a read began.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cluster::{Cluster, Consistency, ReadOptions, Transaction};
use futures::future::join_all;
use parking_lot::Mutex;
use rand::Rng;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::nodes::ALL;
use super::runs::{on_all_cores, simulate};
use super::{Bank, DATABASE, SEEDS_OF_CLUSTER, random_of, write};
use crate::rows::{self, Rows};

const HOUR_NS: i64 = 3_600_000_000_000;
/// Their series lie in different shards.
const TAGS: [&str; 6] = ["o0", "o1", "o2", "o3", "o4", "o5"];
const WRITERS: u64 = 4;
const READERS: u64 = 3;

#[derive(Default)]
struct History {
    events: AtomicU64,
    commits: Mutex<BTreeMap<i64, Commit>>,
    reads: Mutex<Vec<BTreeSet<i64>>>,
}

struct Commit {
    rows_count: usize,
    began: u64,
    acknowledged: Option<u64>,
}

impl History {
    fn now(&self) -> u64 {
        self.events.fetch_add(1, Ordering::Relaxed)
    }

    async fn write(&self, cluster: &Arc<Cluster>, number: i64, random: &mut StdRng) {
        let first = random.random_range(0..TAGS.len());
        let tags = if random.random_bool(0.7) { &TAGS[first..=first] } else { &TAGS[..] };
        let keys = Vec::from_iter(tags.iter().map(|tag| (*tag, number)));
        let commit = Commit { rows_count: keys.len(), began: self.now(), acknowledged: None };
        self.commits.lock().insert(number, commit);
        let outcome = if keys.len() == 1 {
            cluster.write(DATABASE, rows::points(&keys, Some(number)), Consistency::Quorum).await
        } else {
            let changes = vec![write(&keys, number)];
            cluster.commit(Transaction { changes, ..Transaction::default() }).await
        };
        if outcome.is_ok() {
            self.commits.lock().get_mut(&number).unwrap().acknowledged = Some(self.now());
        }
    }

    /// Reads in the first scans of a view, or long after its confirmation.
    async fn read(
        &self,
        bank: &Bank,
        cluster: &Cluster,
        random: &mut StdRng,
    ) -> cluster::Result<()> {
        let (began, view) = (self.now(), cluster.read_view());
        let options = ReadOptions { view: Some(&view), ..ReadOptions::default() };
        let rows = if random.random_bool(0.5) {
            view.expect_late_scans(cluster.catalog().database_by_id(DATABASE).unwrap().tenant);
            while !view.confirm().await? {}
            sleep(Duration::from_millis(random.random_range(0..1_500))).await;
            bank.read(cluster, options).await?.0
        } else {
            loop {
                let rows = bank.read(cluster, options).await?.0;
                if view.confirm().await? {
                    break rows;
                }
            }
        };
        self.check(began, &rows);
        Ok(())
    }

    fn check(&self, began: u64, rows: &Rows) {
        let (commits, mut counts) = (self.commits.lock(), BTreeMap::<i64, usize>::new());
        for (_, number) in rows.keys().filter(|(tag, _)| TAGS.contains(&tag.as_str())) {
            *counts.entry(*number).or_default() += 1;
        }
        for (number, count) in &counts {
            assert_eq!(*count, commits[number].rows_count, "commit {number} is torn");
        }
        let newest = counts.keys().map(|number| commits[number].began).max().unwrap_or(0);
        for (number, commit) in commits.iter().filter(|(number, _)| !counts.contains_key(number)) {
            let acknowledged = commit.acknowledged.unwrap_or(u64::MAX);
            assert!(acknowledged > began, "commit {number} is missing, although it came first");
            assert!(acknowledged > newest, "commit {number} is missing, but a later one is seen");
        }
        self.reads.lock().push(counts.into_keys().collect());
    }

    async fn client(&self, bank: &Bank, stream: u64) {
        let mut random = random_of(bank.seed.load(Ordering::Relaxed), stream);
        while bank.seed.load(Ordering::Relaxed) > 0 {
            sleep(Duration::from_millis(random.random_range(0..150))).await;
            let node = ALL[random.random_range(0..ALL.len())];
            let Some((cluster, power)) = bank.nodes.get(node) else { continue };
            if random.random_bool(0.05) {
                bank.nodes.skew_clock(node, random.random_range(0..6 * HOUR_NS));
            }
            let act = async {
                if stream > WRITERS {
                    return drop(self.read(bank, &cluster, &mut random).await);
                }
                // The next write through another node follows at once, as it would in a client.
                self.write(&cluster, bank.next.fetch_add(1, Ordering::Relaxed), &mut random).await;
                if let Some((other, power)) = bank.nodes.get(ALL[random.random_range(0..ALL.len())])
                {
                    let number = bank.next.fetch_add(1, Ordering::Relaxed);
                    tokio::select! {
                        () = self.write(&other, number, &mut random) => {}
                        () = power.is_off() => {}
                    }
                }
            };
            tokio::select! {
                () = Box::pin(act) => {}
                () = power.is_off() => {}
            }
        }
    }
}

/// Returns the number of reads.
async fn run(seeds: Range<u64>) -> usize {
    let (bank, history) = (Bank::open(seeds.start).await, History::default());
    let clients = (1..=WRITERS + READERS).map(|stream| history.client(&bank, stream));
    tokio::join!(Box::pin(bank.faults(seeds)), join_all(clients));
    let mut reads = history.reads.into_inner();
    reads.sort_by_key(BTreeSet::len);
    for [smaller, larger] in reads.array_windows() {
        let (own, other) = (smaller.difference(larger), larger.difference(smaller));
        assert!(smaller.is_subset(larger), "two reads disagree: {own:?} and {other:?}");
    }
    reads.len()
}

#[test]
fn every_snapshot_is_a_prefix_of_one_order_of_commits() {
    on_all_cores(crate::number("CNOSDB_ORDER_SEEDS", 20), SEEDS_OF_CLUSTER, |seeds| {
        let reads = simulate(seeds.start, run(seeds.clone()));
        println!("seeds {seeds:?}: {reads} reads");
        reads
    });
}
