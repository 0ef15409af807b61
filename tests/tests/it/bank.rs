//! Eight clients move money between 100 accounts on three nodes, which are killed and cut off in turn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::watch;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error};

use crate::nodes::{Nodes, assert_replicas_agree, lines};
use crate::writers::connect;

const ACCOUNTS: usize = 100;
const CLIENTS: u64 = 8;
/// Commits between two faults.
const COMMITS: usize = 6;
/// Both are 0: money is conserved, and the ledger has the transfers that the accounts have counted.
const AUDIT: &str = "SELECT CAST(sum(balance) AS BIGINT), \
    CAST(sum(debits) - (SELECT count(*) FROM c.ledger) AS BIGINT) FROM c.accounts";

#[derive(Default)]
struct Bank {
    is_ordinary: bool,
    ports: Mutex<Vec<u16>>,
    /// The port of a node that is cut off. Most clients avoid it; the others wait there.
    cut_off: Mutex<Option<u16>>,
    next: AtomicUsize,
    /// Whether a transfer committed, if its client was told.
    told: Mutex<BTreeMap<usize, bool>>,
    commits: watch::Sender<usize>,
    audits: Mutex<Vec<(i64, i64)>>,
    errors: Mutex<BTreeMap<String, usize>>,
    is_over: AtomicBool,
}

impl Bank {
    async fn run(self: Arc<Self>, seed: u64) {
        let mut random = StdRng::seed_from_u64(seed);
        while !self.is_over.load(Ordering::SeqCst) {
            let mut ports = self.ports.lock().clone();
            ports.retain(|port| seed < 2 || Some(*port) != *self.cut_off.lock());
            let Ok(client) = connect(ports[random.random_range(0..ports.len())]).await else {
                continue;
            };
            if let Err(error) = self.visit(&client, &mut random).await {
                let code = error.code().map_or("closed", SqlState::code);
                *self.errors.lock().entry(code.to_owned()).or_default() += 1;
            }
        }
    }

    async fn visit(&self, client: &Client, random: &mut StdRng) -> Result<(), Error> {
        for _ in 0..2 {
            let number = self.next.fetch_add(1, Ordering::SeqCst);
            // Half of them compete for a few accounts.
            let accounts = if number.is_multiple_of(2) { ACCOUNTS } else { 4 };
            let [from, to] = [(); 2].map(|()| random.random_range(0..accounts));
            let first = if self.is_ordinary { "id" } else { "time" };
            let transfer = format!(
                "BEGIN;
                 UPDATE c.accounts SET balance = balance - {number}, debits = debits + 1 WHERE id = '{from}';
                 UPDATE c.accounts SET balance = balance + {number} WHERE id = '{to}';
                 INSERT INTO c.ledger ({first}, payer, payee, amount) VALUES ({number}, '{from}', {to}, {number})"
            );
            self.told.lock().insert(number, false);
            client.batch_execute(&transfer).await?;
            self.told.lock().remove(&number);
            client.batch_execute("COMMIT").await.inspect_err(|error| {
                if error.code().is_some_and(|code| code.code() != "40003") {
                    self.told.lock().insert(number, false);
                }
            })?;
            self.told.lock().insert(number, true);
            self.commits.send_modify(|commits| *commits += 1);
        }
        let row = client.query_one(AUDIT, &[]).await?;
        self.audits.lock().push((row.get(0), row.get(1)));
        Ok(())
    }

    async fn wait_for_commits(&self, nodes: &Nodes) {
        *self.ports.lock() = nodes.ports();
        let (mut commits, wanted) = (self.commits.subscribe(), *self.commits.borrow() + COMMITS);
        let reached = commits.wait_for(|commits| *commits >= wanted);
        let is_reached = tokio::time::timeout(Duration::from_secs(120), reached).await.is_ok();
        assert!(is_reached, "transfers have stopped: {:?}", self.errors);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn money_is_conserved_and_no_transfer_is_lost_while_nodes_are_killed() {
    let tables = "CREATE TABLE c.accounts (balance BIGINT, debits BIGINT, TAGS(id));
        CREATE TABLE c.ledger (payee BIGINT, amount BIGINT, TAGS(payer));
        INSERT INTO c.accounts (time, id, balance, debits) SELECT 0, n::text, 0, 0";
    run_bank(tables, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn money_is_conserved_in_ordinary_tables_while_nodes_are_killed_and_cut_off() {
    let tables = "CREATE TABLE c.accounts (id int PRIMARY KEY, balance bigint, debits bigint);
        CREATE TABLE c.ledger (id int PRIMARY KEY, payer int REFERENCES c.accounts, payee int, amount bigint);
        INSERT INTO c.accounts SELECT n, 0, 0";
    run_bank(tables, true).await;
}

/// `CNOSDB_BANK_KILLS` sets the number of rounds of faults.
async fn run_bank(tables: &str, is_ordinary: bool) {
    let kills: usize = std::env::var("CNOSDB_BANK_KILLS").map_or(1, |kills| kills.parse().unwrap());
    let mut nodes = Nodes::start_separable(3);
    let client = nodes.client(0).await;
    lines(&client, "CREATE DATABASE c WITH REPLICA 3 SHARD 4").await;
    lines(&client, &format!("{tables} FROM generate_series(0, {ACCOUNTS} - 1) AS g(n)")).await;
    let bank = Arc::new(Bank { is_ordinary, ports: Mutex::new(nodes.ports()), ..Bank::default() });
    let clients: Vec<_> =
        (0..CLIENTS).map(|seed| tokio::spawn(Arc::clone(&bank).run(seed))).collect();
    bank.wait_for_commits(&nodes).await;
    for kill in 0..kills {
        if is_ordinary {
            let leader = crate::cluster::leader(&nodes, kill % 3).await.unwrap_or(0);
            *bank.cut_off.lock() = Some(nodes.port(leader));
            nodes.cut_off(leader);
            bank.wait_for_commits(&nodes).await;
            nodes.reconnect(leader);
            *bank.cut_off.lock() = None;
            bank.wait_for_commits(&nodes).await;
        }
        nodes.kill(kill % 3);
        bank.wait_for_commits(&nodes).await;
        nodes.restart(kill % 3);
        bank.wait_for_commits(&nodes).await;
    }
    bank.is_over.store(true, Ordering::SeqCst);
    for client in clients {
        client.await.unwrap();
    }
    let client = nodes.client(0).await;
    let (mut balances, mut stored) = ([0_i64; ACCOUNTS], BTreeSet::new());
    for row in lines(&client, "SELECT payer, payee, amount FROM c.ledger").await {
        let [from, to, number] = [0, 1, 2].map(|at| row[at].parse::<usize>().unwrap());
        balances[from] -= number as i64;
        balances[to] += number as i64;
        stored.insert(number);
    }
    let found = lines(&client, "SELECT balance FROM c.accounts ORDER BY CAST(id AS BIGINT)").await;
    assert_eq!(found.concat(), balances.map(|balance| balance.to_string()));
    assert_replicas_agree(&client, 3).await;
    for (number, is_committed) in bank.told.lock().iter() {
        assert_eq!(stored.contains(number), *is_committed, "transfer {number}");
    }
    let audits = bank.audits.lock();
    println!("{} transfers, {} audits, errors: {:?}", stored.len(), audits.len(), bank.errors);
    assert!(!audits.is_empty() && audits.iter().all(|audit| *audit == (0, 0)), "{audits:?}");
}
