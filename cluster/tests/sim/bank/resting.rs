//! What nodes do while nobody uses them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use meta::{Command, DatabaseChange};
use tokio::time::sleep;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::nodes::ALL;
use super::{Bank, DATABASE, create, simulate};

/// Counts the searches of all replica sets, by their message in the log.
#[derive(Default)]
struct Searches(AtomicUsize);

impl Subscriber for Searches {
    fn enabled(&self, what: &Metadata<'_>) -> bool {
        what.target() == "cluster::replicas::members" && *what.level() == Level::TRACE
    }

    fn event(&self, _: &Event<'_>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[test]
fn replica_sets_are_searched_only_after_a_change_of_placement_or_of_a_node() {
    let searches = Arc::new(Searches::default());
    let _subscribed = tracing::subscriber::set_default(Arc::clone(&searches));
    let next_count = async || {
        sleep(Duration::from_secs(10)).await;
        searches.0.swap(0, Ordering::Relaxed)
    };
    simulate(1, async {
        let bank = Bank::open(1).await;
        assert!(next_count().await > 0);
        bank.nodes.meta().submit(&create("later".to_owned())).await.unwrap();
        assert_eq!(next_count().await, 0);
        let change =
            Command::AlterDatabase { database: DATABASE, change: DatabaseChange::Shards(2) };
        bank.nodes.meta().submit(&change).await.unwrap();
        assert_eq!(next_count().await, 1);
        let (leader, _) = bank.nodes.meta().nodes().await.unwrap();
        let follower = ALL.into_iter().find(|node| *node != leader).unwrap();
        bank.nodes.wires.hold(follower, Duration::from_secs(60));
        assert_eq!(next_count().await, 1);
    });
}

#[test]
fn a_small_vnode_that_sleeps_is_not_opened_for_a_compaction() {
    simulate(1, async {
        let bank = Bank::open(1).await;
        sleep(Duration::from_secs(30)).await;
        // That compaction would be due two minutes after the vnode has closed.
        for second in 0..110 {
            for id in ALL {
                let open_count = bank.nodes.get(id).unwrap().0.local_size().await.vnodes;
                assert_eq!(open_count, 0, "node {id}, second {second}");
            }
            sleep(Duration::from_secs(1)).await;
        }
    });
}
