//! Transfers between accounts, while nodes lose power, stand still or are cut off.
//!
//! A transfer reads a balance and writes it back, so only row locks and the validation of the commit
//! keep it from losing an update. It also adds a row to a ledger and rows to a series table.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use cluster::{ReadFrom, Scan};
use futures::future::{join, join_all};
use meta::{Command, DatabaseChange, NewColumn};
use model::{Codec, ColumnKind, DatabaseId, ValueType};
use parking_lot::Mutex;
use query::Session;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::sleep;

use crate::nodes::{ALL, Nodes};
use crate::rows;
use crate::sessions::{self, Runtimes};
use crate::trace::Trace;

const DATABASE: DatabaseId = DatabaseId(1);
const ACCOUNTS: i64 = 6;
const CLIENTS: u64 = 3;
/// Each transfer writes a row of these series, which lie in several shards.
const SERIES: [&str; 4] = ["a", "b", "c", "d"];
/// After these errors of `COMMIT`, a client may rely on a rollback.
const ROLLED_BACK: [&str; 2] = ["40001", "40P01"];

struct Bank {
    nodes: Nodes,
    runtimes: Arc<Runtimes>,
    next: AtomicI64,
    /// Whether a transfer committed, if its client was told or a reader saw it.
    known: Mutex<BTreeMap<i64, bool>>,
    is_over: AtomicBool,
}

/// Runs one fault for each seed. Returns the number of commits.
pub(crate) async fn run(seeds: Range<u64>) -> usize {
    let (first, trace) = (seeds.start, Arc::new(Trace::new()));
    let bank = Bank::open(first, Arc::clone(&trace)).await;
    let clients = join_all((1..=CLIENTS).map(|client| bank.client(first << 8 | client)));
    join(Box::pin(bank.faults(seeds)), clients).await;

    // A commit whose client is gone may still arrive, so the ledger is read on both sides.
    let committed = loop {
        sleep(Duration::from_millis(500)).await;
        let session = bank.runtimes.connect(ALL[0]).unwrap();
        if let Ok(before) = bank.audit(&session).await
            && let Ok(series) = bank.read_series().await
            && bank.audit(&session).await.is_ok_and(|after| after == before)
        {
            let of_transfer = |n: &i64| SERIES.map(|tag| ((tag.to_owned(), *n), *n));
            assert_eq!(series, before.iter().flat_map(of_transfer).collect::<rows::Rows>());
            break before.len();
        }
    };
    let (messages, _, hash) = trace.sums();
    println!("seed {first}: {committed} commits of {:?} operations", bank.next);
    println!("seed {first}: trace {hash:016x} of {messages} messages");
    committed
}

/// Makes a series table as `rows` reads it.
fn create_series(id: u32) -> Command {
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
        vec![column("k", ColumnKind::Tag), column("n", ColumnKind::Field(ValueType::I64))];
    let name = format!("series{id}");
    Command::CreateTable { database: DATABASE, name, columns, keyless: false, key_name: None }
}

impl Bank {
    async fn open(seed: u64, trace: Arc<Trace>) -> Self {
        let runtimes = Runtimes::new();
        let equip = Some(Arc::clone(&runtimes).equip());
        let nodes = Box::pin(Nodes::found_with(seed, trace, equip)).await;
        let options = [DatabaseChange::Shards(3), DatabaseChange::Replicas(3)];
        let options = options.map(|change| Command::AlterDatabase { database: DATABASE, change });
        let tables = (1..=rows::TABLE.0).map(create_series);
        nodes.meta().submit(&Command::All(tables.chain(options).collect())).await.unwrap();
        let session = runtimes.connect(ALL[0]).unwrap();
        for sql in [
            "CREATE TABLE accounts (id bigint PRIMARY KEY, balance bigint)",
            "CREATE TABLE ledger (number bigint PRIMARY KEY, payer bigint, payee bigint)",
        ] {
            sessions::run(&session, sql).await.unwrap();
        }
        for id in 0..ACCOUNTS {
            let sql = format!("INSERT INTO accounts VALUES ({id}, 0)");
            sessions::run(&session, &sql).await.unwrap();
        }
        Self { nodes, runtimes, next: 1.into(), known: Mutex::default(), is_over: false.into() }
    }

    async fn faults(&self, seeds: Range<u64>) {
        let (nodes, wires) = (&self.nodes, &self.nodes.wires);
        for seed in seeds {
            let mut random = StdRng::seed_from_u64(seed << 8);
            sleep(Duration::from_millis(random.random_range(2_000..4_000))).await;
            let node = ALL[random.random_range(0..3)];
            let time = Duration::from_millis(random.random_range(1..2_500));
            println!("seed {seed}: fault {} of node {node} for {time:?}", seed % 4);
            match seed % 4 {
                0 => wires.hold(node, time),
                1 => nodes.crash(node, random.random(), time).await,
                2 => drop(join_all(ALL.map(|id| nodes.crash(id, random.random(), time))).await),
                _ => ALL.into_iter().for_each(|other| wires.cut(other, node)),
            }
            sleep(time).await;
            wires.heal();
        }
        self.is_over.store(true, Ordering::Relaxed);
    }

    async fn client(&self, seed: u64) {
        let mut random = StdRng::seed_from_u64(seed);
        while !self.is_over.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(random.random_range(1..400))).await;
            let node = ALL[random.random_range(0..3)];
            let Some((_, power)) = self.nodes.get(node) else { continue };
            let Ok(session) = self.runtimes.connect(node) else { continue };
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let work = async {
                let outcome = match random.random_range(0..4) {
                    0 => self.audit(&session).await.map(|_| false).ok(),
                    _ => transfer(&session, number, &mut random).await,
                };
                if let Some(has_committed) = outcome.filter(|_| power.is_on()) {
                    self.learn(number, has_committed);
                }
                session.close().await;
            };
            tokio::select! {
                () = Box::pin(work) => {}
                () = power.is_off() => {}
            }
        }
    }

    /// Asserts that one statement sees whole transfers, and all that are known. Returns their numbers.
    async fn audit(&self, session: &Arc<Session>) -> query::Result<BTreeSet<i64>> {
        let known = self.known.lock().clone();
        let sql = "SELECT 0::bigint, id, balance FROM accounts UNION ALL SELECT * FROM ledger";
        let rows = sessions::run(session, sql).await?;
        let (accounts, ledger) = rows.iter().partition::<Vec<&Vec<i64>>, _>(|row| row[0] == 0);
        assert_eq!(accounts.len() as i64, ACCOUNTS, "{rows:?}");
        for account in accounts {
            let moved = |entry: &&Vec<i64>| {
                i64::from(entry[2] == account[1]) - i64::from(entry[1] == account[1])
            };
            assert_eq!(account[2], ledger.iter().map(moved).sum::<i64>(), "{rows:?}");
        }
        let numbers: BTreeSet<i64> = ledger.iter().map(|entry| entry[0]).collect();
        for (number, has_committed) in known {
            assert_eq!(numbers.contains(&number), has_committed, "transfer {number}");
        }
        numbers.iter().for_each(|number| self.learn(*number, true));
        Box::pin(self.audit_series(session)).await?;
        Ok(numbers)
    }

    /// Asserts the same of a statement that reads all shards of the series table.
    async fn audit_series(&self, session: &Arc<Session>) -> query::Result<()> {
        let known = self.known.lock().clone();
        let sql = format!("SELECT n FROM series{}", rows::TABLE.0);
        let mut counts = BTreeMap::<i64, usize>::new();
        for row in sessions::run(session, &sql).await? {
            *counts.entry(row[0]).or_default() += 1;
        }
        for (number, has_committed) in known {
            assert_eq!(counts.contains_key(&number), has_committed, "series of transfer {number}");
        }
        for (number, count) in counts {
            assert_eq!(count, SERIES.len(), "series of transfer {number}");
            self.learn(number, true);
        }
        Ok(())
    }

    fn learn(&self, number: i64, has_committed: bool) {
        let before = self.known.lock().insert(number, has_committed);
        assert_ne!(before, Some(!has_committed), "transfer {number}");
    }

    /// Reads each part of the series table on the node that has pinned it.
    async fn read_series(&self) -> cluster::Result<rows::Rows> {
        let cluster = |node| self.nodes.get(node).unwrap().0;
        let mut all = rows::Rows::new();
        let scans = cluster(ALL[0]).scan(DATABASE, &rows::request(), ReadFrom::Leader).await?;
        for part in scans.parts {
            let scan = match part.scan.elsewhere() {
                Some((node, pinned)) => cluster(node).pinned_scan(&pinned)?,
                None => part.scan,
            };
            let Scan::Here(scan) = scan else { panic!("a pinned scan is local") };
            all.extend(rows::collect(*scan).unwrap());
        }
        Ok(all)
    }
}

/// Returns whether the transfer has committed, if its client can know that.
async fn transfer(session: &Arc<Session>, number: i64, random: &mut StdRng) -> Option<bool> {
    if prepare_transfer(session, number, random).await.is_err() {
        return Some(false);
    }
    match sessions::run(session, "COMMIT").await {
        Ok(_) => Some(true),
        Err(error) => ROLLED_BACK.contains(&error.sqlstate).then_some(false),
    }
}

async fn prepare_transfer(
    session: &Arc<Session>,
    number: i64,
    random: &mut StdRng,
) -> query::Result<()> {
    let payer = random.random_range(0..ACCOUNTS);
    let payee = (payer + random.random_range(1..ACCOUNTS)) % ACCOUNTS;
    let levels = [("READ COMMITTED", "FOR UPDATE"), ("REPEATABLE READ", ""), ("SERIALIZABLE", "")];
    let (level, lock) = levels[random.random_range(0..3)];
    sessions::run(session, &format!("BEGIN ISOLATION LEVEL {level}")).await?;
    let read = format!("SELECT balance FROM accounts WHERE id = {payer} {lock}");
    let balance = sessions::run(session, &read).await?[0][0] - 1;
    sleep(Duration::from_millis(random.random_range(0..200))).await;
    let points = SERIES.map(|tag| format!("({number}, '{tag}', {number})")).join(", ");
    for sql in [
        format!("UPDATE accounts SET balance = {balance} WHERE id = {payer}"),
        format!("UPDATE accounts SET balance = balance + 1 WHERE id = {payee}"),
        format!("INSERT INTO ledger VALUES ({number}, {payer}, {payee})"),
        format!("INSERT INTO series{} (time, k, n) VALUES {points}", rows::TABLE.0),
    ] {
        sessions::run(session, &sql).await?;
    }
    Ok(())
}
