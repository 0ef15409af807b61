//! Transactions of the real coordinator, catalog and recovery, under crashes, partitions, flushes and ends of buckets.
//!
//! Each transaction adds a row to a ledger, and every read must agree with the ledger that it sees. A seed decides
//! one fault and the workload around it. Nearly all time goes to unoptimized Raft, so a cluster is founded once for
//! several seeds, and every core runs clusters. The same seeds give the same run (`runs`).

mod cuts;
mod elections;
mod lasting;
mod nodes;
mod order;
mod ordinary;
mod repeats;
mod resting;
mod runs;
mod table_sets;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use cluster::{
    Cluster, Error, ReadFrom, ReadMark, ReadOptions, RowChange, Scan, Transaction,
    UncommittedChange,
};
use futures::future::join_all;
use meta::{Command, DatabaseChange, NewColumn};
use model::{Codec, ColumnKind, DatabaseId, TimeRange, ValueType};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::{sleep, timeout};
use tskv::wal::WalWriter;

use crate::rows::{self, Rows};
use crate::trace::Trace;
use crate::wire::Weather;
use nodes::{ALL, Nodes};
use runs::{on_all_cores, simulate};

const DATABASE: DatabaseId = DatabaseId(1);
const ACCOUNTS: i64 = 8;
/// Rows that transactions overwrite together, without reading or locking.
const MIRRORS: [(&str, i64); 5] = [("m0", 0), ("m1", 0), ("m2", 0), ("m3", 0), ("m4", 0)];
/// Its rows are at the number of their transaction and hold `from * ACCOUNTS + to`.
const LEDGER: &str = "ledger";
/// The ledger entry of a transaction that also changes ordinary tables. It moves nothing.
const MIXED: i64 = ACCOUNTS + 1;
/// One of this many transactions also creates a table.
const DDL_EVERY: i64 = 7;
const SEEDS_OF_CLUSTER: u64 = 10;

struct Bank {
    nodes: Nodes,
    trace: Arc<Trace>,
    next: AtomicI64,
    reads: AtomicI64,
    /// Whether a transaction committed, if its client was told or a reader saw it.
    known: Mutex<BTreeMap<i64, bool>>,
    /// The seed whose turn it is; 0 at the end.
    seed: AtomicU64,
}

fn create(name: String) -> Command {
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
        vec![column("tag", ColumnKind::Tag), column("value", ColumnKind::Field(ValueType::I64))];
    Command::CreateTable { database: DATABASE, name, columns, keyless: false, key_name: None }
}

fn write(keys: &[(&str, i64)], value: i64) -> UncommittedChange {
    UncommittedChange {
        database: DATABASE,
        change: RowChange::Write(rows::points(keys, Some(value)).into()),
    }
}

fn value(rows: &Rows, tag: impl ToString) -> i64 {
    rows.get(&(tag.to_string(), 0)).copied().unwrap_or(0)
}

/// Asserts that rows are the result of whole transactions, and returns their numbers.
fn audit(rows: &Rows) -> BTreeSet<i64> {
    let ledger = || rows.iter().filter(|((tag, _), _)| tag == LEDGER);
    for account in 0..ACCOUNTS {
        let moved = |entry: i64| {
            i64::from(entry % ACCOUNTS == account) - i64::from(entry / ACCOUNTS == account)
        };
        assert_eq!(
            value(rows, account),
            ledger().map(|(_, entry)| moved(*entry)).sum::<i64>(),
            "account {account}: {rows:?}"
        );
    }
    let numbers: BTreeSet<i64> = ledger().map(|((_, number), _)| *number).collect();
    let mirrors = MIRRORS.map(|(tag, _)| value(rows, tag));
    assert_eq!(mirrors, [mirrors[0]; 5]);
    assert!(mirrors[0] == 0 || numbers.contains(&mirrors[0]), "{rows:?}");
    numbers
}

impl Bank {
    async fn open(seed: u64) -> Self {
        Self::open_on(WalWriter::Caller, seed).await
    }

    async fn open_on(writer: WalWriter, seed: u64) -> Self {
        let trace = Arc::new(Trace::new());
        let nodes = Nodes::found_on(writer, seed, Arc::clone(&trace), None).await;
        let options = [DatabaseChange::Shards(3), DatabaseChange::Replicas(3)];
        let options = options.map(|change| Command::AlterDatabase { database: DATABASE, change });
        let tables = (1..=rows::TABLE.0).map(|id| create(format!("first{id}")));
        nodes.meta().submit(&Command::All(tables.chain(options).collect())).await.unwrap();
        let (cluster, _) = nodes.get(ALL[0]).unwrap();
        cluster
            .commit(Transaction { changes: vec![write(&MIRRORS, 0)], ..Transaction::default() })
            .await
            .unwrap();
        Self {
            nodes,
            trace,
            next: 1.into(),
            reads: 0.into(),
            known: Mutex::default(),
            seed: seed.into(),
        }
    }

    /// Prints a digest of all messages so far and of their times.
    fn print_trace(&self, seed: u64) {
        let (messages, _, hash) = self.trace.sums();
        println!("seed {seed}: trace {hash:016x} of {messages} messages");
    }

    async fn read(
        &self,
        cluster: &Cluster,
        options: ReadOptions<'_>,
    ) -> cluster::Result<(Rows, ReadMark)> {
        let scans = cluster.scan_with(DATABASE, &rows::request(), options).await?;
        let mut all = Rows::new();
        for part in scans.parts {
            // The simulated network has no streams.
            let scan = match part.scan.elsewhere() {
                Some((node, pinned)) => {
                    self.nodes.get(node).ok_or(Error::Busy)?.0.pinned_scan(&pinned)?
                }
                None => part.scan,
            };
            let Scan::Here(scan) = scan else { panic!("a pinned scan is local") };
            all.extend(rows::collect(*scan).unwrap());
        }
        Ok((all, scans.mark))
    }

    async fn check(&self, cluster: &Cluster, from: ReadFrom) -> cluster::Result<BTreeSet<i64>> {
        let before = self.known.lock().clone();
        let view = cluster.read_view();
        let (rows, snapshot) = loop {
            let options = ReadOptions { from, view: Some(&view), ..ReadOptions::default() };
            let rows = self.read(cluster, options).await?.0;
            let snapshot = cluster.table_snapshot(DATABASE, Some(&view)).await?;
            if view.confirm().await? {
                break (rows, snapshot);
            }
        };
        let (mut seen, mixed) = ordinary::audit(&snapshot).await?;
        let in_series = rows.iter().filter(|((tag, _), entry)| tag == LEDGER && **entry == MIXED);
        assert!(in_series.map(|((_, number), _)| number).eq(&mixed), "{mixed:?}: {rows:?}");
        seen.extend(audit(&rows));
        for (number, is_committed) in before {
            assert_eq!(seen.contains(&number), is_committed, "transaction {number}, {from:?}");
        }
        seen.iter().for_each(|number| self.learn(*number, true));
        self.reads.fetch_add(1, Ordering::Relaxed);
        Ok(seen)
    }

    fn learn(&self, number: i64, is_committed: bool) {
        assert_ne!(
            self.known.lock().insert(number, is_committed),
            Some(!is_committed),
            "transaction {number}"
        );
    }

    async fn transfer(
        &self,
        cluster: &Arc<Cluster>,
        number: i64,
        random: &mut StdRng,
    ) -> cluster::Result<Transaction> {
        let from = random.random_range(0..ACCOUNTS);
        let to = (from + random.random_range(1..ACCOUNTS)) % ACCOUNTS;
        let mut changes = vec![write(&[(LEDGER, number)], from * ACCOUNTS + to)];
        let options = ReadOptions { held: &changes, ..ReadOptions::default() };
        let (mut rows, mark) = self.read(cluster, options).await?;
        assert!(rows.contains_key(&(LEDGER.to_owned(), number)), "its own row");
        let read = [(DATABASE, TimeRange { min: 0, max: 0 })];
        let scope = cluster::ChangeScope::Tables(changes.iter().map(|held| held.table()).collect());
        let lock = cluster.lock_for_commit(&read, &changes, scope, Duration::from_secs(3)).await?;
        if cluster.written_since(&mark).await? {
            rows = self.read(cluster, options).await?.0;
        }
        for (account, amount) in [(from, -1), (to, 1)] {
            changes.push(write(&[(&account.to_string(), 0)], value(&rows, account) + amount));
        }
        Ok(Transaction { changes, lock: Some(lock), ..Transaction::default() })
    }

    async fn act(
        &self,
        cluster: &Arc<Cluster>,
        number: i64,
        random: &mut StdRng,
    ) -> cluster::Result<bool> {
        let mut transaction = match random.random_range(0..9) {
            0 => return self.check(cluster, ReadFrom::Leader).await.map(|_| false),
            1 => {
                return self
                    .check(cluster, ReadFrom::Any { stale: Duration::ZERO })
                    .await
                    .map(|_| false);
            }
            2 | 3 => Transaction {
                changes: vec![write(&MIRRORS, number), write(&[(LEDGER, number)], 0)],
                ..Transaction::default()
            },
            kind @ 4..=6 => {
                let is_mixed = kind == 6;
                let rows = ordinary::transfer(cluster, (number, is_mixed), random).await?;
                let changes = is_mixed.then(|| write(&[(LEDGER, number)], MIXED));
                let (changes, rows) = (changes.into_iter().collect(), vec![(DATABASE, rows)]);
                Transaction { changes, rows, ..Transaction::default() }
            }
            _ => self.transfer(cluster, number, random).await?,
        };
        if number % DDL_EVERY == 0 {
            transaction.catalog.push(create(format!("t{number}")));
        }
        cluster.commit(transaction).await.map(|()| true)
    }

    async fn client(&self, stream: u64) {
        let (mut drawn_for, mut random) = (0, random_of(0, stream));
        while let seed @ 1.. = self.seed.load(Ordering::Relaxed) {
            if seed != drawn_for {
                (drawn_for, random) = (seed, random_of(seed, stream));
            }
            sleep(Duration::from_millis(random.random_range(1..300))).await;
            let Some((cluster, power)) = self.nodes.get(ALL[random.random_range(0..3)]) else {
                continue;
            };
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let doubled_before = self.nodes.wires.doubled_count();
            tokio::select! {
                acted = Box::pin(self.act(&cluster, number, &mut random)) => {
                    let is_known = match acted {
                        Err(Error::CommitUnknown(_)) => false,
                        // The double of an attempt that was told `Busy` may be applied, and fail the next attempt.
                        // No real connection repeats a request without its sender knowing.
                        Err(Error::ConditionFailed) => self.nodes.wires.doubled_count() == doubled_before,
                        _ => true,
                    };
                    if power.is_on() && is_known {
                        self.learn(number, acted.unwrap_or(false));
                    }
                }
                () = power.is_off() => {}
            }
        }
    }

    async fn faults(&self, seeds: Range<u64>) {
        let wires = &self.nodes.wires;
        for seed in seeds {
            self.seed.store(seed, Ordering::Relaxed);
            let mut random = random_of(seed, 0);
            sleep(Duration::from_millis(random.random_range(300..1_200))).await;
            let node = ALL[random.random_range(0..3)];
            let time = Duration::from_millis(random.random_range(1..2_500));
            if random.random_bool(0.5) {
                // This purges the logs, so that a replica that lags needs an image.
                let flush = |id| async move { self.nodes.get(id).unwrap().0.flush_all().await };
                drop(timeout(time, join_all(ALL.map(flush))).await);
            }
            let fault = random.random_range(0..7);
            println!(
                "seed {seed}: fault {fault} of node {node} for {time:?}, after {:?} operations",
                self.next
            );
            match fault {
                0 | 1 => self.nodes.crash(node, random.random(), time).await,
                2 => {
                    drop(join_all(ALL.map(|id| self.nodes.crash(id, random.random(), time))).await)
                }
                3 => {
                    self.nodes.clock.set(self.next.load(Ordering::Relaxed));
                    let (cluster, _) = self.nodes.get(node).unwrap();
                    drop(timeout(time, cluster.end_hot_buckets(None)).await);
                }
                4 => wires.hold(node, time),
                5 => ALL.into_iter().for_each(|other| wires.cut(other, node)),
                _ => wires.set_weather(Weather {
                    delay_max: time / 100 + Duration::from_millis(1),
                    lost: 0.01,
                    doubled: 0.05,
                }),
            }
            sleep(if fault > 3 { time } else { time / 4 }).await;
            wires.heal();
        }
        self.seed.store(0, Ordering::Relaxed);
    }
}

fn random_of(seed: u64, stream: u64) -> StdRng {
    StdRng::seed_from_u64(seed << 8 | stream)
}

/// Returns the numbers of commits and of reads.
async fn run(seeds: Range<u64>) -> (usize, i64) {
    let first_seed = seeds.start;
    let bank = Bank::open(first_seed).await;
    tokio::join!(Box::pin(bank.faults(seeds)), join_all((1..6).map(|client| bank.client(client))));
    // Granted only once nothing is prepared. While it is held, nothing more commits.
    let (first, _) = bank.nodes.get(ALL[0]).unwrap();
    let _lock = until_ok(|| first.lock_for_change(DATABASE, TimeRange::ALL)).await;
    let mut seen = BTreeSet::new();
    for node in ALL {
        let (cluster, _) = bank.nodes.get(node).unwrap();
        seen = until_ok(|| bank.check(&cluster, ReadFrom::Any { stale: Duration::ZERO })).await;
    }
    bank.nodes.meta().refresh().await;
    bank.print_trace(first_seed);
    let catalog = bank.nodes.meta().catalog();
    for number in (0..bank.next.into_inner()).step_by(DDL_EVERY as usize) {
        let has_table = catalog.table(DATABASE, &format!("t{number}")).is_some();
        assert_eq!(has_table, seen.contains(&number), "the table of transaction {number}");
    }
    (seen.len(), bank.reads.into_inner())
}

/// Waits for nodes that are still recovering; [`simulate`] limits the wait.
async fn until_ok<T, F: Future<Output = cluster::Result<T>>>(attempt: impl Fn() -> F) -> T {
    loop {
        match Box::pin(attempt()).await {
            Ok(done) => return done,
            Err(_) => sleep(Duration::from_millis(200)).await,
        }
    }
}

#[test]
fn no_fault_splits_a_transaction_or_loses_an_update() {
    on_all_cores(crate::number("CNOSDB_BANK_SEEDS", 60), SEEDS_OF_CLUSTER, |seeds| {
        let (commits, reads) = simulate(seeds.start, run(seeds.clone()));
        println!("seeds {seeds:?}: {commits} commits, {reads} reads");
        commits
    });
}
