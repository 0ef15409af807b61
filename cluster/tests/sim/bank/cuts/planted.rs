//! Rounds that leave out one rule each, beside the real ones. The subscriber must notice each.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::Cluster;
use futures::future::{join_all, try_join_all};
use meta::{Command, JournalCommand, NewCut, ReplicaSet, SetBounds};
use model::ReplicaSetId;
use tokio::time::{Instant, sleep};

use super::Subscriber;
use crate::bank::nodes::ALL;
use crate::bank::{Bank, simulate};
use crate::wire::Weather;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Omission {
    Nothing,
    /// A set answers while transactions are prepared in it.
    Wait,
    /// A set does not tell where later commits begin.
    Upto,
    /// A set that no node reports is not asked, although a commit has changed it.
    SetsOfCommits,
}

async fn probe(
    cluster: &Cluster,
    set: &ReplicaSet,
    commit: u64,
    omitted: Omission,
) -> cluster::Result<(ReplicaSetId, SetBounds)> {
    let vnode = set.vnodes.iter().find(|place| place.node == cluster.node()).unwrap().id;
    let index = cluster.acknowledged_index(set.id).await?;
    loop {
        let answer = cluster.with_vnode(vnode, move |vnode| {
            let is_ready = vnode.progress().is_some_and(|progress| progress.applied >= index)
                && (omitted == Omission::Wait || vnode.all_in_doubt().is_empty());
            is_ready.then(|| vnode.record_bounds(commit)).transpose()
        });
        if let Some(bounds) = answer.await? {
            let upto = if omitted == Omission::Upto { bounds.last } else { bounds.upto };
            return Ok((
                set.id,
                SetBounds { upto, last: bounds.last, total_bytes: bounds.total_bytes },
            ));
        }
        sleep(Duration::from_millis(5)).await;
    }
}

async fn round(bank: &Bank, cluster: &Cluster, omitted: Omission) -> cluster::Result<()> {
    let meta = bank.nodes.meta();
    let (head, catalog) = (meta.journal_head(&BTreeMap::new()).await?, meta.catalog());
    if head.committed.is_empty() && omitted != Omission::Upto {
        return Ok(());
    }
    let sets = catalog.replica_sets().skip((omitted == Omission::SetsOfCommits).into());
    let sets =
        try_join_all(sets.map(|(_, set)| probe(cluster, set, head.last_commit, omitted))).await?;
    let (previous, commit, sets) = (head.last_cut, head.last_commit, sets.into_iter().collect());
    let cut =
        NewCut { previous, commit, time_ns: 0, catalog_version: None, sets, is_urgent: false };
    meta.submit(&Command::Journal(JournalCommand::Cut(cut))).await?;
    Ok(())
}

async fn splits_a_transaction(omitted: Omission, patience: Duration) -> bool {
    let bank = Bank::open(1).await;
    let (mut subscriber, start) = (Box::pin(Subscriber::begin(&bank)).await, Instant::now());
    let (cluster, _) = bank.nodes.get(ALL[0]).unwrap();
    bank.nodes.wires.set_weather(Weather {
        delay_max: Duration::from_millis(10),
        lost: 0.0,
        doubled: 0.0,
    });
    let rounds = async {
        while bank.seed.load(Ordering::Relaxed) > 0 {
            // A real round may be first.
            drop(round(&bank, &cluster, omitted).await);
            sleep(Duration::from_millis(2)).await;
        }
    };
    let reading = async {
        while start.elapsed() < patience {
            if matches!(subscriber.catch_up(&cluster).await, Ok(false)) {
                return true;
            }
            sleep(Duration::from_millis(200)).await;
        }
        false
    };
    tokio::select! {
        is_split = Box::pin(reading) => is_split,
        _ = join_all((1..6).map(|client| bank.client(client))) => unreachable!("the seed stays"),
        () = Box::pin(rounds) => unreachable!("the seed stays"),
    }
}

#[test]
fn a_round_that_leaves_out_any_of_its_three_rules_is_noticed() {
    assert!(!simulate(1, splits_a_transaction(Omission::Nothing, Duration::from_secs(3))));
    for omitted in [Omission::Wait, Omission::Upto, Omission::SetsOfCommits] {
        assert!(
            simulate(1, splits_a_transaction(omitted, Duration::from_secs(250))),
            "{omitted:?}"
        );
    }
}
