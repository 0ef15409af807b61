//! One node has a fault that stays. The others must serve within ten seconds, and name it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::{Ailment, ReadFrom, Transaction};
use futures::future::{join, join_all};
use model::NodeId;
use rand::Rng;
use tokio::time::{sleep, timeout};

use super::nodes::ALL;
use super::{Bank, LEDGER, MIRRORS, random_of, simulate, until_ok, write};

const RECOVERY: Duration = Duration::from_secs(10);
/// How long a commit to all shards and a read of them may take from then on.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug)]
enum Fault {
    FullDisk,
    NoCallsIn,
    NoCallsOut,
    OneLink,
    OneDirection,
    SlowLinks,
}

const FAULTS: [Fault; 6] = [
    Fault::FullDisk,
    Fault::NoCallsIn,
    Fault::NoCallsOut,
    Fault::OneLink,
    Fault::OneDirection,
    Fault::SlowLinks,
];

async fn serve(bank: &Bank, node: NodeId) -> cluster::Result<()> {
    let (cluster, _) = bank.nodes.get(node).unwrap();
    let number = bank.next.fetch_add(1, Ordering::Relaxed);
    let changes = vec![write(&MIRRORS, number), write(&[(LEDGER, number)], 0)];
    cluster.commit(Transaction { changes, ..Transaction::default() }).await?;
    bank.learn(number, true);
    bank.check(&cluster, ReadFrom::Leader).await.map(drop)
}

/// Returns whether both healthy nodes serve.
async fn demand_progress(bank: &Bank, seed: u64) -> bool {
    let (mut random, wires) = (random_of(seed, 0), &bank.nodes.wires);
    sleep(Duration::from_millis(random.random_range(1_000..2_000))).await;
    // The first seeds hit the leader of the catalog.
    let (fault, turn) = (FAULTS[seed as usize % FAULTS.len()], (seed as usize - 1) / FAULTS.len());
    let [sick, second, third] = [0, 1, 2].map(|offset| ALL[(turn + offset) % 3]);
    println!("seed {seed}: {fault:?} of node {sick}");
    let ailment = match fault {
        Fault::FullDisk => {
            bank.nodes.fill_disk(sick, true);
            Some(Ailment::DiskFull)
        }
        Fault::NoCallsIn => {
            wires.drop_calls(second, sick);
            wires.drop_calls(third, sick);
            Some(Ailment::Unreachable)
        }
        Fault::NoCallsOut => {
            wires.drop_calls(sick, second);
            wires.drop_calls(sick, third);
            None
        }
        Fault::OneLink => {
            wires.cut(sick, second);
            Some(Ailment::LinkDown(second))
        }
        Fault::OneDirection => {
            wires.drop_calls(sick, second);
            Some(Ailment::LinkDown(second))
        }
        Fault::SlowLinks => {
            wires.slow_down(sick, Duration::from_millis(random.random_range(280..400)));
            Some(Ailment::LinksSlow)
        }
    };
    sleep(RECOVERY).await;
    bank.seed.store(0, Ordering::Relaxed);

    for node in [second, third] {
        if timeout(SERVICE_TIMEOUT, until_ok(|| serve(bank, node))).await.is_err() {
            return false;
        }
    }
    sleep(RECOVERY).await;
    let listed = bank.nodes.get(sick).unwrap().0.health.ailments();
    assert!(ailment.is_none_or(|ailment| listed.contains(&(sick, ailment))), "{listed:?}");
    assert!(listed.iter().all(|(node, _)| *node != third), "{listed:?}");
    wires.heal();
    bank.nodes.fill_disk(sick, false);
    until_ok(|| serve(bank, sick)).await;
    true
}

/// Runs a seed on nodes that lack a service, if one is named.
fn serves(seed: u64, missing: Option<&'static str>) -> bool {
    simulate(seed, async {
        let bank = Bank::open(seed).await;
        bank.nodes.wires.intercept(Some(Arc::new(move |_, services, service, request| {
            let service = if missing == Some(service) { "missing" } else { service };
            Box::pin(async move { services.call(service, request).await })
        })));
        let clients = join_all((1..3).map(|client| bank.client(client)));
        join(Box::pin(demand_progress(&bank, seed)), clients).await.0
    })
}

#[test]
fn nodes_without_reports_or_without_detours_are_noticed() {
    assert!(!serves(1, Some("health")));
    assert!(!serves(3, Some("forward")));
}

#[test]
fn two_healthy_nodes_serve_while_the_third_stays_sick() {
    let first = crate::number("CNOSDB_SIM_FIRST", 1).max(1);
    for seed in first..first + crate::number("CNOSDB_LASTING_SEEDS", FAULTS.len() as u64) {
        assert!(serves(seed, None), "seed {seed}");
    }
}
