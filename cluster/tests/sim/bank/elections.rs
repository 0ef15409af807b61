//! A change of the catalog outlasts an election.

use std::sync::Arc;
use std::time::Duration;

use meta::{Command, Formats, ObjectLimits, Rates, Reply};
use tokio::time::sleep;

use super::nodes::{ALL, Nodes};
use super::simulate;
use crate::trace::Trace;

#[test]
fn a_command_succeeds_once_whenever_its_leader_stalls() {
    simulate(1, async {
        let nodes = Nodes::found(1, Arc::new(Trace::new())).await;
        nodes.meta().submit(&Command::EnableFormats(Formats::OWN.catalog)).await.unwrap();
        // A message takes up to 2 ms, so these stalls meet each step of a command.
        for stall_after_ms in 0..10 {
            sleep(Duration::from_secs(5)).await;
            let (leader, _) = nodes.meta().nodes().await.unwrap();
            let follower = nodes.meta_of(ALL.into_iter().find(|node| *node != leader).unwrap());
            let create = Command::CreateTenant {
                name: format!("t{stall_after_ms}"),
                comment: String::new(),
                drop_after_ns: None,
                limits: ObjectLimits::default(),
                rates: Rates::new(),
            };
            let stall = async {
                sleep(Duration::from_millis(stall_after_ms)).await;
                nodes.wires.hold(leader, Duration::from_secs(3));
            };
            let (created, ()) = tokio::join!(follower.submit(&create), stall);
            assert_eq!(created, Ok(Reply::Done), "after {stall_after_ms} ms");
        }
    });
}
