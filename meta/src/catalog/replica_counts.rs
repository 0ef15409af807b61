//! How many replicas a database has.
//!
//! A database without `REPLICA` has one replica below three data nodes, and three from then on. Two
//! would stop when either node fails. The number is computed and never stored, so it also holds on a
//! standby and after a recovery. Invariant: it depends only on the catalog, so a node that is down
//! changes nothing.
// FORMAT: docs/formats/meta.md, v1

use model::{NodeId, TenantId};
use serde::{Deserialize, Serialize};

use super::{Catalog, Database, DatabaseOptions, NodeState, PlacementPolicy};
use crate::command::Formats;
use crate::limits::ObjectLimits;
use crate::placement::choose;

/// The smallest replica set that survives the loss of a node.
const AUTO_REPLICAS: u32 = 3;

/// How the number of replicas of a database was chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaMode {
    /// The number is fixed, but perhaps nobody chose it: it may be the default of an older release.
    #[default]
    Unrecorded,
    /// `REPLICA` gave the number. Needs [`Formats::AUTO_REPLICAS`].
    Fixed,
    /// The number follows the cluster. Needs [`Formats::AUTO_REPLICAS`].
    Auto,
}

impl ReplicaMode {
    pub(super) fn is_unrecorded(&self) -> bool {
        *self == Self::Unrecorded
    }
}

impl Catalog {
    /// Returns how many replicas each row of a database should have.
    pub fn replicas_of(&self, database: &Database) -> u32 {
        self.replicas_without(database, None)
    }

    /// Returns the same for the time after a node has left.
    pub fn replicas_without(&self, database: &Database, leaving: Option<NodeId>) -> u32 {
        let options = &database.options;
        if self.follows_cluster(options) && !options.wal_sync_off {
            self.auto_replicas(database.tenant, options, leaving)
        } else {
            options.replicas
        }
    }

    /// Returns whether a database with these options has as many replicas as suit the cluster.
    pub fn follows_cluster(&self, options: &DatabaseOptions) -> bool {
        options.replica_mode == ReplicaMode::Auto && self.uses_formats(Formats::AUTO_REPLICAS)
    }

    /// Returns the replicas that a new database would get, if an existing one has fewer and nobody
    /// is known to have chosen that.
    pub fn possible_replicas(&self, database: &Database) -> Option<u32> {
        let options = &database.options;
        if options.replica_mode == ReplicaMode::Fixed
            || !self.uses_formats(Formats::AUTO_REPLICAS)
            || database.drop_at.is_some()
        {
            return None;
        }
        let mut possible = self.auto_replicas(database.tenant, options, None);
        if self.counters.default_replicas > 0 {
            possible = possible.min(self.counters.default_replicas);
        }
        (possible > self.replicas_of(database)).then_some(possible)
    }

    /// Returns `options` with the replicas of a database that is created without `REPLICA`.
    pub fn with_default_replicas(
        &self,
        options: DatabaseOptions,
        limits: &ObjectLimits,
    ) -> DatabaseOptions {
        let configured = self.counters.default_replicas;
        let is_auto = configured == 0 && self.uses_formats(Formats::AUTO_REPLICAS);
        DatabaseOptions {
            replicas: configured.min(limits.replicas.unwrap_or(u32::MAX)).max(1),
            replica_mode: if is_auto { ReplicaMode::Auto } else { ReplicaMode::Unrecorded },
            is_resizing: false,
            ..options
        }
    }

    /// Returns the mode of a database whose `REPLICA` is a number.
    pub fn fixed_replica_mode(&self) -> ReplicaMode {
        match self.uses_formats(Formats::AUTO_REPLICAS) {
            true => ReplicaMode::Fixed,
            false => ReplicaMode::Unrecorded,
        }
    }

    /// Returns `cluster.default_replicas` of the catalog's leader; 0 if new databases follow the cluster.
    pub fn configured_replicas(&self) -> u32 {
        self.counters.default_replicas
    }

    /// Returns the replicas that suit the cluster, within a tenant's quota and a placement policy.
    pub fn auto_replicas(
        &self,
        tenant: TenantId,
        options: &DatabaseOptions,
        leaving: Option<NodeId>,
    ) -> u32 {
        let quota = self.quota_tenant(tenant).and_then(|tenant| tenant.limits.replicas);
        if quota.is_some_and(|quota| quota < AUTO_REPLICAS) {
            return 1;
        }
        let policy = options.placement.and_then(|id| self.policy_by_id(id));
        self.replicas_under(policy.map(AsRef::as_ref), leaving)
    }

    /// Returns the replicas that suit the data nodes which a placement policy allows.
    pub(crate) fn replicas_under(
        &self,
        policy: Option<&PlacementPolicy>,
        leaving: Option<NodeId>,
    ) -> u32 {
        let mut staying = self
            .nodes()
            .filter(|node| node.roles.data && node.state != NodeState::Draining)
            .map(|node| node.id)
            .filter(|id| Some(*id) != leaving);
        let wanted = AUTO_REPLICAS as usize;
        let has_room = match policy {
            None => staying.nth(wanted - 1).is_some(),
            Some(_) => choose(self, policy, (&Vec::from_iter(staying), 0), wanted).is_ok(),
        };
        if has_room { AUTO_REPLICAS } else { 1 }
    }

    /// Returns the replicas with which a new set begins on some of `candidates`. A database that
    /// follows the cluster takes rows also while a node's disk is full; the set grows later.
    pub(crate) fn replicas_of_new_set(&self, database: &Database, candidates: &[NodeId]) -> usize {
        let wanted = self.replicas_of(database) as usize;
        if !self.follows_cluster(&database.options) {
            return wanted;
        }
        let policy = self.policy_of(database.id).map(AsRef::as_ref);
        let fits = |count: &usize| choose(self, policy, (candidates, 0), *count).is_ok();
        (1..=wanted).rfind(fits).unwrap_or(1)
    }
}
