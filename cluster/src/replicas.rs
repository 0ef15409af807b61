//! Replica sets: their Raft groups on this node, their leaders and their members.
//!
//! - `vnodes`: the replica sets of this node, opened on need
//! - `replica_set`: a Raft group driving a vnode: the WAL as its log, the vnode its machine
//! - `leader`: finding and calling the leader of a replica set
//! - `messages`, `host`: the requests about a replica, and their answers
//! - `waits`: waits for applied entries and resolved transactions
//! - `dropped`: work on a bucket that expires or is dropped meanwhile
//! - `change_queue`: the order of writes and change locks at a leader
//! - `members`: replica sets as the catalog wants them
//! - `balance`: vnodes and leaders spread evenly over nodes
//! - `copies`: limits on the number and the speed of moves and rebuilds
//! - `repair`: replicas that differ, rebuilt
//! - `lost_entries`: vnodes that lost a part of their log so
//! - `restored`: vnodes that start from a copy of the data directory
//! - `recovery`: the replicas of one survivor become the only voters
//! - `growth`: statements that wait for sets to reach their number of replicas
//! - `resizing`: the sets that grow and shrink by themselves
//! - `quiesce`: Raft groups that are idle
//! - `eviction`: the limit on open vnodes

pub(crate) mod balance;
pub(crate) mod change_queue;
pub(crate) mod copies;
pub(crate) mod dropped;
pub(crate) mod eviction;
pub(crate) mod growth;
pub(crate) mod host;
pub(crate) mod leader;
pub(crate) mod lost_entries;
pub(crate) mod members;
pub(crate) mod messages;
pub(crate) mod quiesce;
pub(crate) mod recovery;
pub(crate) mod repair;
pub(crate) mod replica_set;
pub(crate) mod resizing;
pub(crate) mod restored;
pub(crate) mod versions;
pub(crate) mod vnodes;
pub(crate) mod waits;

use meta::ReplicaSet;
use model::NodeId;

/// Returns whether too few of a set's nodes are alive for it to have a leader.
pub fn lacks_majority(set: &ReplicaSet, is_alive: impl Fn(NodeId) -> bool) -> bool {
    // Vnodes that come or go may or may not vote; the doubt counts in favour of the set.
    let alive = set.vnodes.iter().filter(|place| is_alive(place.node)).count();
    alive * 2 <= set.vnodes.iter().filter(|place| place.state.stays()).count()
}
