//! A change of the catalog, and a commit under a lock, have a known outcome after an election.

use std::sync::Arc;
use std::time::Duration;

use cluster::{Error, ReadOptions, Transaction};
use meta::{Command, ObjectLimits, Rates, Reply};
use tokio::time::{Instant, sleep};

use super::nodes::{ALL, Nodes};
use super::{Bank, simulate, value, write};
use crate::trace::Trace;

#[test]
fn a_command_succeeds_once_whenever_its_leader_stalls() {
    simulate(1, async {
        let nodes = Nodes::found(1, Arc::new(Trace::new())).await;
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

#[test]
fn a_locked_commit_knows_its_outcome_whenever_its_leader_stalls() {
    simulate(1, async {
        let (bank, mut outcomes) = (Bank::open(1).await, Vec::new());
        for step in 0..24 {
            sleep(Duration::from_secs(10)).await;
            // One of the two other nodes may lead the row's replica set, so each is stalled in turn.
            let (writer, stalled) =
                (bank.nodes.get(ALL[step % 3]).unwrap().0, ALL[(step + 1 + step / 3 % 2) % 3]);
            let (tag, began) = (format!("row{step}"), Instant::now());
            let changes = vec![write(&[(&tag, 0)], 1)];
            let lock = writer
                .lock_for_commit(&[], &changes, cluster::ChangeScope::All, Duration::from_secs(9))
                .await
                .unwrap();
            let stall = async {
                sleep(Duration::from_millis(step as u64 / 6 * 2)).await;
                bank.nodes.wires.hold(stalled, Duration::from_secs(6));
            };
            let commit =
                writer.commit(Transaction { changes, lock: Some(lock), ..Transaction::default() });
            let (outcome, ()) = tokio::join!(commit, stall);
            println!("step {step}: {outcome:?} after {} ms", began.elapsed().as_millis());
            assert!(matches!(outcome, Ok(()) | Err(Error::LockLost)), "{step}: {outcome:?}");
            outcomes.push((tag, outcome.is_ok()));
        }
        sleep(Duration::from_secs(10)).await;
        let reader = bank.nodes.get(ALL[0]).unwrap().0;
        let (rows, _) = bank.read(&reader, ReadOptions::default()).await.unwrap();
        for (tag, has_committed) in &outcomes {
            assert_eq!(value(&rows, tag), i64::from(*has_committed), "{tag}");
        }
        assert!(outcomes.iter().any(|(_, has_committed)| !has_committed), "no leader was stalled");
    });
}
