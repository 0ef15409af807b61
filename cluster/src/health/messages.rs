//! The messages of the service `health`.
// FORMAT: docs/formats/rpc.md, v3

use std::fmt;

use bytes::Bytes;
use model::NodeId;
use replication::transport::CallError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The service's name.
pub(super) const HEALTH: &str = "health";

/// Asks a node for its report, and tells it about the link in this direction.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Probe {
    pub(super) from: NodeId,
    /// The shortest of the sender's last round trips to the receiver.
    pub(super) round_trip_ms: u32,
}

/// A node's verdict on itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) ailments: Vec<Ailment>,
    pub(super) fitness: Fitness,
    /// The nodes that it does not reach, not even by a detour.
    pub(super) unreached: Vec<NodeId>,
}

/// How well a node would lead, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Fitness {
    #[default]
    Sound,
    /// It is nearly slow, or has given leads away a moment ago. It keeps those that it has.
    Doubtful,
    /// It gives its leads to sound nodes.
    Slow,
    /// It gives its leads to any node that is not unfit.
    Unfit,
}

/// A lasting fault of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ailment {
    /// It refuses rows.
    DiskFull,
    /// Its fsyncs take long.
    DiskSlow,
    /// An fsync does not return.
    DiskStalled,
    /// Its member of the catalog's group has failed.
    CatalogStopped,
    /// It reaches the others, but most of them do not reach it.
    Unreachable,
    /// Its round trips to most others are much longer than the settings say.
    LinksSlow,
    /// It reaches this node only through a third.
    LinkDown(NodeId),
    /// It runs on a copy of its data directory, and some replicas have not caught up.
    Restoring,
}

impl Ailment {
    /// Returns whether a node with it cannot serve clients.
    pub fn is_disabling(self) -> bool {
        matches!(self, Self::DiskStalled | Self::CatalogStopped | Self::Unreachable)
    }

    pub(super) fn fitness(self) -> Fitness {
        match self {
            Self::DiskFull | Self::DiskStalled | Self::CatalogStopped | Self::Unreachable => {
                Fitness::Unfit
            }
            Self::DiskSlow | Self::LinksSlow => Fitness::Slow,
            Self::LinkDown(_) | Self::Restoring => Fitness::Doubtful,
        }
    }
}

impl fmt::Display for Ailment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DiskFull => "its disk is full",
            Self::DiskSlow => "its disk is slow",
            Self::DiskStalled => "a write to its disk does not return",
            Self::CatalogStopped => "its catalog has stopped: see its log, and restart it",
            Self::Unreachable => "other nodes cannot connect to it",
            Self::LinksSlow => "its round trips are far above cluster.round_trip_ms",
            Self::LinkDown(node) => {
                return write!(f, "it reaches node {node} only through another node");
            }
            Self::Restoring => "it runs on a copy of its directory, and has not caught up",
        })
    }
}

pub(super) fn encode(message: &impl Serialize) -> Bytes {
    serde_json::to_vec(message).expect("messages have no maps").into()
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(bytes).map_err(|error| CallError::Refused(error.to_string()))
}
