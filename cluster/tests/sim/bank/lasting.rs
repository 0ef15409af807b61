//! One node has a fault that stays. The others must serve within ten seconds, and name it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use cluster::{Ailment, ReadFrom, Transaction};
use futures::future::{join, join_all};
use model::NodeId;
use rand::Rng;
use tokio::time::{sleep, timeout};

use super::nodes::ALL;
use super::runs::assert_passes;
use super::{Bank, LEDGER, MIRRORS, on_all_cores, random_of, simulate, until_ok, write};

const RECOVERY: Duration = Duration::from_secs(10);
/// How long a commit to all shards and a read of them may take from then on.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(8);
const SLOW_FSYNC: Duration = Duration::from_millis(400);
/// The same time with such fsyncs, of which a commit needs several in a row.
const SLOW_SERVICE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    FullDisk,
    NoCallsIn,
    NoCallsOut,
    OneLink,
    OneDirection,
    SlowLinks,
    StalledDisk,
    /// On all nodes, and one of them pauses, so that the others must elect.
    SlowDisks,
}

const FAULTS: [Fault; 8] = [
    Fault::SlowDisks,
    Fault::NoCallsIn,
    Fault::NoCallsOut,
    Fault::OneLink,
    Fault::OneDirection,
    Fault::SlowLinks,
    Fault::FullDisk,
    Fault::StalledDisk,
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
        Fault::StalledDisk => {
            bank.nodes.set_fsync_time(sick, Duration::MAX);
            Some(Ailment::DiskStalled)
        }
        Fault::SlowDisks => {
            ALL.into_iter().for_each(|node| bank.nodes.set_fsync_time(node, SLOW_FSYNC));
            wires.hold(sick, RECOVERY / 2);
            None
        }
    };
    sleep(RECOVERY).await;
    bank.seed.store(0, Ordering::Relaxed);

    let are_all_slow = fault == Fault::SlowDisks;
    let patience = if are_all_slow { SLOW_SERVICE_TIMEOUT } else { SERVICE_TIMEOUT };
    for node in [second, third] {
        if timeout(patience, until_ok(|| serve(bank, node))).await.is_err() {
            return false;
        }
    }
    sleep(RECOVERY).await;
    let listed = bank.nodes.get(sick).unwrap().0.health.ailments();
    assert!(ailment.is_none_or(|ailment| listed.contains(&(sick, ailment))), "{listed:?}");
    let is_own_disk = |ailment: &Ailment| are_all_slow && *ailment == Ailment::DiskSlow;
    assert!(
        listed.iter().all(|(node, ailment)| *node != third || is_own_disk(ailment)),
        "{listed:?}"
    );
    // The stages of its queries would need the link between the other two.
    let is_link_down = matches!(ailment, Some(Ailment::LinkDown(_)));
    assert_eq!(bank.nodes.get(third).unwrap().0.health.has_detours(), is_link_down);
    wires.heal();
    ALL.into_iter().for_each(|node| bank.nodes.set_fsync_time(node, Duration::ZERO));
    bank.nodes.fill_disk(sick, false);
    until_ok(|| serve(bank, sick)).await;
    true
}

/// A repair that a test takes out again, by what the network does to its messages.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Repair {
    /// All other nodes seem unfit, so no lead leaves a sick node.
    HandOver,
    /// Probes are refused, so no node gets the report of another.
    Reports,
    /// No node forwards calls.
    Detours,
    /// Votes and the read barrier get fixed times.
    Deadlines,
}

const UNFIT: &[u8] = br#"{"ailments":[],"fitness":"Unfit","unreached":[]}"#;

/// Runs a seed without some repairs. Returns the number of operations, if the healthy nodes serve.
fn serves(seed: u64, missing: &'static [Repair]) -> Option<usize> {
    simulate(seed, async {
        let bank = Bank::open_on(tskv::wal::WalWriter::Test, seed).await;
        bank.nodes.wires.intercept(Some(Arc::new(move |_, services, service, request| {
            Box::pin(async move {
                let lacks = |repair: Repair| missing.contains(&repair);
                let service = match service {
                    "health" if lacks(Repair::HandOver) => return Ok(Bytes::from_static(UNFIT)),
                    "health" if lacks(Repair::Reports) => "missing",
                    "forward" if lacks(Repair::Detours) => "missing",
                    _ => service,
                };
                services.call(service, request).await
            })
        })));
        if missing.contains(&Repair::Deadlines) {
            bank.nodes.wires.fix_deadlines();
        }
        let clients = join_all((1..3).map(|client| bank.client(client)));
        let has_served = join(Box::pin(demand_progress(&bank, seed)), clients).await.0;
        bank.print_trace(seed);
        has_served.then(|| bank.known.lock().len())
    })
}

#[test]
fn a_full_disk_stops_the_others_if_its_node_keeps_its_leads() {
    assert_eq!(serves(6, &[Repair::HandOver]), None);
}

#[test]
fn a_node_behind_a_firewall_stops_the_others_without_their_reports() {
    assert_eq!(serves(1, &[Repair::Reports]), None);
}

#[test]
fn one_cut_link_stops_a_healthy_node_without_detours() {
    assert_eq!(serves(3, &[Repair::Detours]), None);
}

#[test]
fn a_slow_link_stops_the_others_under_fixed_deadlines() {
    assert_eq!(serves(5, &[Repair::HandOver, Repair::Deadlines]), None);
}

#[test]
fn slow_disks_stop_all_nodes_under_fixed_deadlines() {
    assert_eq!(serves(8, &[Repair::Deadlines]), None);
}

#[test]
fn a_coordinator_whose_disk_or_links_fail_gives_up_its_locks_and_commits() {
    for seed in [15, 114, 289] {
        assert!(serves(seed, &[]).is_some(), "seed {seed}");
    }
}

#[test]
fn a_slow_leader_hands_over_despite_its_locks_and_is_then_no_longer_asked() {
    for seed in [1117, 1317] {
        assert_passes("bank::lasting::two_healthy_nodes_serve_while_the_third_stays_sick", seed);
    }
}

#[test]
fn two_healthy_nodes_serve_while_the_third_stays_sick() {
    on_all_cores(crate::number("CNOSDB_LASTING_SEEDS", FAULTS.len() as u64), 1, |seeds| {
        serves(seeds.start, &[]).expect("the healthy nodes serve")
    });
}
