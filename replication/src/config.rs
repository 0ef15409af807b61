//! The settings of groups, and which parts of openraft they turn off.

use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use openraft::{Config, SnapshotPolicy, StepDownPolicy};

use crate::network::Network;
use crate::restoration::Witnesses;
use crate::transport::RoundTrip;
use crate::types::Metrics;
use crate::votes::other_voters;

/// How long a group may take to open, to flush and to close.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// How long a leader may take to begin its term.
pub(crate) const TERM_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an image may take to reach another member.
const IMAGE_TIMEOUT_MS: u64 = 3_600_000;
/// The interval of heartbeats between near nodes, and the time for the answer to one.
const HEARTBEAT_MS: u64 = 300;
/// openraft refuses proposals once a majority's last answer is older than its longest election
/// timeout. That time is fixed, so on slower disks or links nothing would be written.
const ENDLESS_LEASE_MS: u64 = 1 << 40;

/// Settings of groups.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    pub(crate) raft: Arc<Config>,
    pub(crate) network: Option<Network>,
    pub(crate) round_trip: RoundTrip,
    /// Set for a member that starts from a copy of its files.
    witnesses: Option<Witnesses>,
}

fn raft_config() -> Config {
    Config {
        cluster_name: "cnosdb".to_owned(),
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        install_snapshot_timeout: IMAGE_TIMEOUT_MS,
        // `Elections` decides when a member stands.
        enable_elect: false,
        enable_leader_restore: Some(false),
        election_timeout_min: ENDLESS_LEASE_MS - 1,
        election_timeout_max: ENDLESS_LEASE_MS,
        // A leader hands over before it is removed.
        removed_leader_step_down: StepDownPolicy::Never,
        // A member whose disk was rolled back gets its entries again.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}

impl GroupConfig {
    /// Settings of groups of one member, in a process without others: they never wait for a timer.
    pub fn alone() -> Self {
        let raft = Config { enable_tick: false, ..raft_config() };
        Self { raft: Arc::new(raft), network: None, round_trip: RoundTrip::NEAR, witnesses: None }
    }

    /// Settings of groups whose members may be on several nodes.
    pub fn networked(network: Network) -> Self {
        Self::distant(network, RoundTrip::NEAR)
    }

    /// The same for nodes that are up to `round_trip` apart.
    pub fn distant(network: Network, round_trip: RoundTrip) -> Self {
        let raft =
            Config { heartbeat_interval: round_trip.stretch_ms(HEARTBEAT_MS), ..raft_config() };
        Self { raft: Arc::new(raft), network: Some(network), round_trip, witnesses: None }
    }

    /// Returns these settings for a member that starts from a copy of its files, if it has witnesses.
    pub fn restored(self, witnesses: Option<Witnesses>) -> Self {
        Self { witnesses, ..self }
    }

    /// Returns the voters that a member asks before it takes part.
    pub(crate) fn witnesses_of(&self, metrics: &Metrics) -> Vec<(NodeId, u64)> {
        match &self.witnesses {
            None => Vec::new(),
            Some(Witnesses::Listed(listed)) => listed.clone(),
            Some(Witnesses::Stored) => other_voters(&metrics.membership_config, metrics.id),
        }
    }
}
