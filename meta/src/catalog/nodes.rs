//! The machines of the cluster, and on which of them replicas may be.

use model::{NodeId, PolicyId};
use serde::{Deserialize, Serialize};

use super::{Catalog, ReplicaSet, VnodePlace};
use crate::command::{Formats, NewNode};

/// A machine of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its id.
    pub id: NodeId,
    /// The number its data directory got when it was made: a wiped machine is another node.
    pub identity: String,
    /// Where other nodes reach it, `host:port`.
    pub addr: String,
    /// What people call it.
    pub name: String,
    /// What fails together with it: a rack, a data center.
    pub zone: String,
    /// What it does.
    pub roles: NodeRoles,
    /// Whether it may get vnodes and keep them.
    pub state: NodeState,
    /// What it could read when its row last changed. Older releases dropped this, so apply decides nothing by it.
    #[serde(default)]
    pub reads: Formats,
    /// Whether a node with an empty directory has taken over its name and address.
    #[serde(default, rename = "replaced", skip_serializing_if = "std::ops::Not::not")]
    pub is_replaced: bool,
}

impl Node {
    /// Returns the data center of its zone `data center/rack`; a zone of one word is both.
    pub fn data_center(&self) -> &str {
        self.zone.split_once('/').map_or(&self.zone, |(data_center, _)| data_center)
    }

    /// Returns the rack of its zone.
    pub fn rack(&self) -> &str {
        self.zone.split_once('/').map_or(&self.zone, |(_, rack)| rack)
    }
}

impl Catalog {
    /// Returns the node that a new one would replace: it has the same name and the same address.
    pub(crate) fn predecessor_of(&self, new: &NewNode) -> Option<&Node> {
        if new.addr.is_empty() || self.nodes().any(|node| node.identity == new.identity) {
            return None;
        }
        self.nodes().find(|node| node.name == new.name && node.addr == new.addr).map(AsRef::as_ref)
    }

    /// Returns the nodes that a node has replaced, and that are still listed.
    pub(crate) fn replaced_by(&self, node: NodeId) -> impl Iterator<Item = &Node> {
        let successor = self.node(node).filter(|node| !node.is_replaced);
        let is_replaced = move |old: &&Node| {
            old.is_replaced && successor.is_some_and(|successor| successor.name == old.name)
        };
        self.nodes().map(AsRef::as_ref).filter(is_replaced)
    }

    /// Returns whether a node has replaced another, and still lacks the vote or replicas of it. Replica
    /// sets that have lost their majority do not count, because they cannot be rebuilt.
    pub fn awaits_replicas(&self, node: NodeId) -> bool {
        let is_left =
            |place: &&VnodePlace| self.node(place.node).is_some_and(|one| !one.is_replaced);
        let has_majority = |set: &ReplicaSet| {
            let counting = || set.vnodes.iter().filter(|place| place.state.counts());
            counting().filter(is_left).count() * 2 > counting().count()
        };
        self.replaced_by(node).any(|old| {
            let is_on_old = |set: &&ReplicaSet| set.vnodes.iter().any(|place| place.node == old.id);
            let mut sets = self.replica_sets().map(|(_, set)| set).filter(is_on_old).peekable();
            // A node without replicas is removed as soon as its vote has moved.
            sets.peek().is_none() || sets.any(has_majority)
        })
    }
}

/// What a node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRoles {
    /// It keeps a copy of the catalog.
    pub meta: bool,
    /// It keeps vnodes.
    pub data: bool,
    /// It serves clients.
    pub query: bool,
}

impl NodeRoles {
    /// Returns whether the node keeps nothing, and only serves clients.
    pub fn is_query_only(self) -> bool {
        self.query && !self.meta && !self.data
    }
}

/// Whether a node may get vnodes and keep them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// It gets new vnodes.
    Ready,
    /// It keeps what it has and gets nothing new.
    Cordoned,
    /// What it has is moved elsewhere.
    Draining,
}

impl NodeState {
    /// Returns the word people read.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Cordoned => "cordoned",
            Self::Draining => "draining",
        }
    }
}

/// On which nodes replicas of a database may be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementPolicy {
    /// Its id.
    pub id: PolicyId,
    /// Its name, unique.
    pub name: String,
    /// What it asks for.
    pub terms: PlacementTerms,
}

/// What a placement policy asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementTerms {
    /// What the replicas of a set must not share.
    pub rule: PlacementRule,
    /// Only nodes of these data centers; empty: of any.
    pub data_centers: Vec<String>,
    /// Only nodes of these racks; empty: of any.
    pub racks: Vec<String>,
    /// The data center in which replica sets are led, as long as a replica there is alive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
}

/// What the replicas of a set must not share. A node's zone is `rack`, or `data center/rack`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementRule {
    /// A node; zones as few as can be.
    #[default]
    Simple,
    /// A rack.
    RackAware,
    /// A data center.
    DcAware,
}

impl PlacementRule {
    /// Returns the word SQL has for it.
    pub fn sql(self) -> &'static str {
        match self {
            Self::Simple => "simple",
            Self::RackAware => "rack_aware",
            Self::DcAware => "dc_aware",
        }
    }
}
