//! The addresses that other nodes have told in handshakes.
//!
//! The catalog lists all addresses, but changing one needs a majority. Hints let nodes that have all
//! moved find each other first. A wrong hint does no harm, because the handshake names both nodes.

use std::collections::VecDeque;

use model::NodeId;
use parking_lot::Mutex;

/// The most hints; the oldest makes room.
const HINTS_MAX: usize = 2_048;
/// So many of the newest addresses are told to a node that starts.
const RECENT_MAX: usize = 32;

/// A node of a cluster. 0 stands for a number that the node does not have yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeNumber {
    /// The number that tells the cluster from others.
    pub cluster: u64,
    /// The node's number in it.
    pub node: NodeId,
}

/// The last address of each node, newest first.
#[derive(Debug, Default)]
pub(super) struct Hints(Mutex<VecDeque<(NodeNumber, String)>>);

impl Hints {
    pub(super) fn note(&self, number: NodeNumber, addr: &str) {
        let mut hints = self.0.lock();
        hints.retain(|(other, other_addr)| *other != number && other_addr != addr);
        if number.cluster != 0 && number.node.0 != 0 {
            hints.push_front((number, addr.to_owned()));
            hints.truncate(HINTS_MAX);
        }
    }

    pub(super) fn address_of(&self, number: NodeNumber) -> Option<String> {
        self.0.lock().iter().find(|(other, _)| *other == number).map(|(_, addr)| addr.clone())
    }

    pub(super) fn recent(&self) -> Vec<String> {
        self.0.lock().iter().take(RECENT_MAX).map(|(_, addr)| addr.clone()).collect()
    }
}
