//! The real rounds, with answers that are falsified on the network so that one rule is left out.
//! The subscriber must notice each.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use cluster::{ChangeLog, Cluster};
use futures::future::join_all;
use replication::transport::{Answer, Services};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::Subscriber;
use super::messages::{head_of, message_of, probed};
use crate::bank::nodes::ALL;
use crate::bank::{Bank, simulate};

/// Widens the time in which a commit overlaps a round.
const DELAY: Duration = Duration::from_millis(40);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Omission {
    Nothing,
    /// A set answers while transactions are prepared in it.
    Wait,
    /// A set does not tell where later commits begin.
    Upto,
    /// The journal does not tell which sets the commits have changed.
    SetsOfCommits,
}

impl Omission {
    async fn answer(
        self,
        node: Weak<Cluster>,
        services: Services,
        service: &str,
        request: Bytes,
    ) -> Answer {
        let (head, mut at_arrival) = (head_of(service, &request), None);
        if let Some((vnode, node)) = probed(&head).zip(node.upgrade()) {
            let commit = head["Log"]["Probe"]["commit"].as_u64().unwrap();
            at_arrival =
                node.with_vnode(vnode, move |vnode| vnode.record_bounds(commit)).await.ok();
        }
        if head["Log"].get("Probe").is_some() || head["Log"] == "Survey" {
            sleep(DELAY).await;
        }
        let answer = services.call(service, request).await?;
        if self == Self::SetsOfCommits && service == "meta" {
            let mut answer: Value = serde_json::from_slice(&answer).unwrap();
            if let Some(committed) = answer.pointer_mut("/Journal/Ok/Head/committed") {
                *committed = json!([]);
            }
            return Ok(answer.to_string().into());
        }
        let mut head = head_of(service, &answer);
        match (self, head.pointer_mut("/Probed/bounds"), at_arrival) {
            (Self::Wait, Some(bounds), Some(early)) => {
                (bounds["upto"], bounds["last"]) = (early.upto.into(), early.last.into());
            }
            (Self::Upto, Some(bounds), _) => bounds["upto"] = bounds["last"].clone(),
            _ => return Ok(answer),
        }
        Ok(message_of(&head))
    }
}

async fn splits_a_transaction(omitted: Omission, patience: Duration) -> bool {
    let bank = Bank::open(1).await;
    let (mut subscriber, start) = (Box::pin(Subscriber::begin(&bank)).await, Instant::now());
    let node = |id| bank.nodes.get(id).unwrap().0;
    let nodes = BTreeMap::from(ALL.map(|id| (id, Arc::downgrade(&node(id)))));
    bank.nodes.wires.intercept(Some(Arc::new(move |id, services, service, request| {
        Box::pin(omitted.answer(Weak::clone(&nodes[&id]), services, service, request))
    })));
    // Only the rounds of other nodes than its leader read the journal over the network.
    let rounds = async {
        for id in ALL.into_iter().cycle() {
            drop(ChangeLog::new(&node(id)).cut_now(&[]).await);
        }
    };
    let reading = async {
        while start.elapsed() < patience {
            if matches!(subscriber.catch_up(&node(ALL[0])).await, Ok(false)) {
                return true;
            }
            sleep(Duration::from_millis(200)).await;
        }
        false
    };
    tokio::select! {
        is_split = Box::pin(reading) => is_split,
        _ = join_all((1..6).map(|client| bank.client(client))) => unreachable!("the seed stays"),
        () = Box::pin(rounds) => unreachable!("they have no end"),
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
