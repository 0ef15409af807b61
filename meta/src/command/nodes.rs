//! The arguments of the commands about nodes.

use model::NodeId;
use serde::{Deserialize, Serialize};

use super::Formats;
use crate::catalog::{NodeRoles, NodeState};

/// A node to be taken in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewNode {
    /// The number its data directory got when it was made.
    pub identity: String,
    /// The id it has; `None` for one that never joined.
    #[serde(default)]
    pub known_as: Option<NodeId>,
    /// Where other nodes reach it, `host:port`.
    pub addr: String,
    /// What people call it.
    pub name: String,
    /// What fails together with it.
    pub zone: String,
    /// What it does.
    pub roles: NodeRoles,
    /// What it can read.
    #[serde(default)]
    pub reads: Formats,
}

/// A change of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeChange {
    /// Another address.
    Address(String),
    /// Whether it gets and keeps vnodes.
    State(NodeState),
}
