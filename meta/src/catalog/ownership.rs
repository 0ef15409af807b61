//! What tells a cluster from a restored or copied one, and what such a copy leaves to its original.

use std::collections::BTreeMap;

use model::{BaseId, NodeId};
use serde::{Deserialize, Serialize};

use super::{Catalog, Progress, Schedule, ScheduleKind};

// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ownership {
    /// Replaces the number of the cluster in stores, once it is known to be a copy.
    pub(crate) identity: Option<u64>,
    /// Where each member of the catalog has last started.
    pub(crate) directories: BTreeMap<NodeId, DataDirectory>,
    /// The cold bases up to this id existed when a data directory was copied.
    pub(crate) last_shared_base: u32,
    /// When a directory was last noted, nanoseconds. Each copy of the cluster is younger.
    pub(crate) registered_ns: i64,
    /// The cluster whose work this one would do, while it is not known whether that runs.
    pub(crate) doubted: Option<u64>,
    /// The cluster that this one was restored from, or was promoted beside.
    pub(crate) original: Option<u64>,
    /// Whether it has not taken the place of that cluster.
    pub(crate) is_trial: bool,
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
    pub(crate) fn pause(&mut self) {
        let reason = "paused, because this cluster is a copy: ALTER SYSTEM RESUME starts it";
        (self.is_paused, self.error) = (true, Some(reason.to_owned()));
    }

    /// Does the same for a schedule that a dump or the restore of a database has brought.
    pub fn pause_restored(&mut self) {
        let reason = "paused, because it was restored: ALTER SYSTEM RESUME starts it";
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

    /// Returns when a data directory was last noted, nanoseconds.
    pub fn registered_ns(&self) -> i64 {
        self.log.ownership.registered_ns
    }

    /// Returns the identity of an original that may still run. A copied directory has it too.
    pub fn doubted_original(&self) -> Option<u64> {
        self.log.ownership.doubted
    }

    /// Returns whether the cluster does the work of those that it comes from.
    pub fn is_successor(&self) -> bool {
        !self.is_read_only() && !self.log.ownership.is_trial && self.doubted_original().is_none()
    }

    /// Returns whether the cluster that this one was copied from may use a cold base.
    pub fn shares_base(&self, base: BaseId) -> bool {
        base.0 <= self.log.ownership.last_shared_base
    }

    /// Returns whether any schedule affects other systems.
    pub fn reaches_out(&self) -> bool {
        self.schedule_kinds().any(ScheduleKind::reaches_out)
    }

    /// Returns whether a schedule is left to the original of this cluster.
    pub fn is_paused(&self, schedule: &Schedule) -> bool {
        schedule.progress.is_paused
            || (self.doubted_original().is_some() && schedule.definition.kind.reaches_out())
    }
}
