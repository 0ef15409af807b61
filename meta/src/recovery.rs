//! Turns the catalog of a stopped node into that of a cluster with only this node.
//!
//! The survivor gets a new number. Former members still call the old one, which the handshake
//! refuses, so they cannot touch its groups even if they return with a majority of their own.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{NodeId, ReplicaSetId, TransactionId, VnodeId};
use replication::LogStore;

use crate::backup::{IDS_SKIPPED, begin_alone, beyond, damaged};
use crate::catalog::{
    Catalog, Counters, Entity, Node, NodeState, ReplicaSet, VnodePlace, VnodeState,
};
use crate::command::{self, Command};
use crate::commits::Commits;
use crate::error::{Error, Result};
use crate::machine::replay;
use crate::rocks_log;
use crate::store::MetaStore;

/// So many numbers are left to nodes that joined without the survivor's knowledge.
const NODES_SKIPPED: u64 = 100;

/// The catalog of a stopped node after its whole log, committed or not.
#[derive(Debug)]
pub struct SurvivingCatalog {
    folder: PathBuf,
    catalog: Arc<Catalog>,
    rows: Vec<Entity>,
    survivor: Node,
    commits: Commits,
    /// The replica sets of the commits that the log still has.
    participants: BTreeMap<TransactionId, Vec<ReplicaSetId>>,
}

impl SurvivingCatalog {
    /// Reads the catalog in a folder of the node with this identity. It changes nothing.
    ///
    /// # Errors
    /// A missing or damaged catalog, or one that does not list the node.
    pub fn read(folder: &Path, identity: &str) -> Result<Self> {
        rocks_log::check(folder)?;
        let store = MetaStore::open_read_only(folder)?;
        let applied =
            store.applied().map_err(damaged)?.map(|state| replication::last_entry_of(&state));
        let next =
            applied.transpose().map_err(damaged)?.flatten().map_or(0, |(index, _)| index + 1);
        let unapplied = store.read(next, u64::MAX, usize::MAX).map_err(damaged)?;
        let (catalog, rows) =
            replay(&store.rows().map_err(damaged)?, &unapplied).map_err(damaged)?;
        let survivor = catalog.nodes().find(|node| node.identity == identity);
        let survivor = Node::clone(survivor.ok_or_else(|| Error::not_found("node", identity))?);
        let (mut commits, mut participants) = (Commits::default(), BTreeMap::new());
        rows.iter().for_each(|row| commits.put(row));
        for entry in store.read(0, u64::MAX, usize::MAX).map_err(damaged)? {
            for bytes in replication::commands_of(&entry).map_err(damaged)? {
                if let (_, Command::Commit(commit)) = command::decode(&bytes).map_err(damaged)? {
                    participants.insert(commit.transaction, commit.sets);
                }
            }
        }
        Ok(Self { folder: folder.to_path_buf(), catalog, rows, survivor, commits, participants })
    }

    /// Returns the catalog, still with all nodes.
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Returns the survivor's number in that catalog.
    pub fn old_node(&self) -> NodeId {
        self.survivor.id
    }

    /// Returns its number after the recovery.
    pub fn new_node(&self) -> NodeId {
        NodeId(self.catalog.counters.node + NODES_SKIPPED)
    }

    /// Returns whether a transaction has a commit record; `None` if it is undecided.
    pub fn is_committed(&self, transaction: TransactionId) -> Option<bool> {
        self.commits.is_committed(transaction)
    }

    /// Returns the replica sets of a transaction, as far as the log names them.
    pub fn participants(&self, transaction: TransactionId) -> &[ReplicaSetId] {
        self.participants.get(&transaction).map_or(&[], Vec::as_slice)
    }

    /// Replaces the stored catalog in one step. `committed` are transactions that a replica has applied.
    ///
    /// # Errors
    /// What the disk says.
    pub fn write(mut self, committed: &[TransactionId]) -> Result<()> {
        let (old, id) = (self.old_node(), self.new_node());
        let mut counters = Counters { node: id.0, ..self.catalog.counters.raised(IDS_SKIPPED) };
        let mut rows = Vec::new();
        for row in self.rows {
            match row {
                Entity::Node(_) | Entity::Commits(_) | Entity::Counters(_) => {}
                Entity::Bucket(mut bucket) => {
                    for set in &mut bucket.replica_sets {
                        let own =
                            set.vnodes.iter().find(|place| place.node == old).map(|place| place.id);
                        shrink(set, own, id, &mut counters);
                    }
                    rows.push(Entity::Bucket(bucket));
                }
                other => rows.push(beyond(other)),
            }
        }
        committed.iter().for_each(|transaction| self.commits.force_commit(*transaction));
        rows.extend(self.commits.into_rows());
        let survivor = Node { id, state: NodeState::Ready, is_replaced: false, ..self.survivor };
        rows.extend([Entity::Node(survivor), Entity::Counters(counters)]);
        begin_alone(&self.folder, id, &rows)
    }
}

/// Leaves a set with only the survivor's vnode. If it has none, an empty set takes its place.
fn shrink(set: &mut ReplicaSet, own: Option<VnodeId>, node: NodeId, counters: &mut Counters) {
    let (id, state) = match own {
        Some(vnode) => (vnode, VnodeState::Joined),
        None => {
            counters.replica_set += 1;
            counters.vnode += 1;
            set.id = ReplicaSetId(counters.replica_set);
            (VnodeId(counters.vnode), VnodeState::Founder)
        }
    };
    set.vnodes = vec![VnodePlace { id, node, state, replaces: None }];
}
