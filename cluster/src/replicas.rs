//! Replica sets: their Raft groups on this node, their leaders and their members.
//!
//! - `vnodes`: the replica sets of this node, opened on need
//! - `replica_set`: a Raft group driving a vnode: the WAL as its log, the vnode its machine
//! - `leader`: finding and calling the leader of a replica set
//! - `members`: replica sets as the catalog wants them
//! - `balance`: vnodes and leaders spread evenly over nodes
//! - `copies`: limits on the number and the speed of moves and rebuilds
//! - `repair`: replicas that differ, rebuilt
//! - `lost_entries`: vnodes that lost a part of their log so
//! - `restored`: vnodes that start from a copy of the data directory
//! - `recovery`: the replicas of one survivor become the only voters
//! - `growth`: more replicas for sets that have too few
//! - `quiesce`: Raft groups that are idle
//! - `eviction`: the limit on open vnodes

pub(crate) mod balance;
pub(crate) mod copies;
pub(crate) mod eviction;
pub(crate) mod growth;
pub(crate) mod leader;
pub(crate) mod lost_entries;
pub(crate) mod members;
pub(crate) mod quiesce;
pub(crate) mod recovery;
pub(crate) mod repair;
pub(crate) mod replica_set;
pub(crate) mod restored;
pub(crate) mod vnodes;
