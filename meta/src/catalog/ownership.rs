//! What tells a cluster from a restored or copied one, and what such a copy leaves to its original.

use std::collections::BTreeMap;

use model::{BaseId, NodeId};
use serde::{Deserialize, Serialize};

use super::{Catalog, Progress, Schedule};

// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ownership {
    /// Replaces the number of the cluster in stores, once it is known to be a copy.
    pub(crate) identity: Option<u64>,
    /// Where each member of the catalog has last started.
    pub(crate) directories: BTreeMap<NodeId, DataDirectory>,
    /// The cold bases up to this id existed when a data directory was copied.
    pub(crate) last_shared_base: u32,
    /// Whether a directory was copied, and it is not known yet whether the original runs.
    pub(crate) is_in_doubt: bool,
}

/// The place of a node's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataDirectory {
    /// Its absolute path.
    pub path: String,
    /// A number of the file system that a copy of the files does not keep.
    pub fingerprint: u64,
}

impl Ownership {
    pub(crate) fn is_unset(&self) -> bool {
        *self == Self::default()
    }
}

impl Progress {
    /// Keeps the schedule from running until `ALTER SYSTEM RESUME`, and says so.
    pub fn pause(&mut self) {
        let reason = "paused, because this cluster is a copy: ALTER SYSTEM RESUME starts it";
        (self.is_paused, self.error) = (true, Some(reason.to_owned()));
    }
}

impl Catalog {
    /// Returns the number under which this cluster writes backups and Iceberg copies.
    pub fn identity(&self) -> u64 {
        self.log.ownership.identity.unwrap_or(self.cluster())
    }

    /// Returns where a node has last started.
    pub fn data_directory(&self, node: NodeId) -> Option<&DataDirectory> {
        self.log.ownership.directories.get(&node)
    }

    /// Returns whether the cluster has yet to find out if it was moved or copied.
    pub fn may_be_copy(&self) -> bool {
        self.log.ownership.is_in_doubt
    }

    /// Returns whether the cluster that this one was copied from may use a cold base.
    pub fn shares_base(&self, base: BaseId) -> bool {
        base.0 <= self.log.ownership.last_shared_base
    }

    /// Returns whether any schedule affects other systems.
    pub fn reaches_out(&self) -> bool {
        self.schedules().any(|one| one.definition.kind.reaches_out())
    }

    /// Returns whether a schedule is left to the original of this cluster.
    pub fn is_paused(&self, schedule: &Schedule) -> bool {
        schedule.progress.is_paused
            || (self.may_be_copy() && schedule.definition.kind.reaches_out())
    }
}
