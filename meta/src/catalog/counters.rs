//! The one row of the catalog that counts its ids and changes, and says which formats are in use.

use model::{NodeId, TenantId};
use serde::{Deserialize, Serialize};

use super::Catalog;
use crate::Formats;

/// Ids handed out so far, of each kind; the next is one higher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counters {
    pub(crate) tenant: u32,
    pub(crate) user: u32,
    pub(crate) database: u32,
    pub(crate) table: u32,
    pub(crate) bucket: u32,
    pub(crate) replica_set: u32,
    pub(crate) vnode: u64,
    pub(crate) session: u64,
    #[serde(default)]
    pub(crate) node: u64,
    /// How often the catalog was changed.
    #[serde(default)]
    pub(crate) version: u64,
    /// Tells this cluster from others: of the identity of the node that began it; 0 before that.
    #[serde(default)]
    pub(crate) cluster: u64,
    #[serde(default)]
    pub(crate) policy: u32,
    #[serde(default)]
    pub(crate) schedule: u32,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) base: u32,
    /// Ids of vnodes, from before the first to the last, that a restored catalog leaves out: others may have been given them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) vnodes_skipped: Option<(u64, u64)>,
    /// Whether the formats of transactions are in use.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) transactions: bool,
    /// The version of the formats that all nodes were found to read, from version 5 on.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) formats: u32,
    /// `REPLICA` of databases that are created without one; with 0 they follow the cluster.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) default_replicas: u32,
    /// Added to a session in the ids of new rows of ordinary tables: restored rows may have all lower numbers.
    #[serde(default)]
    pub(crate) row_sessions_skipped: u64,
}

impl Counters {
    pub(crate) fn enable_formats(&mut self, version: u32) {
        self.formats = self.formats.max(version);
    }

    /// Makes a standby count the ids that its primary has handed out.
    pub(crate) fn raise_to(&mut self, primary: &Self) {
        self.tenant = self.tenant.max(primary.tenant);
        self.user = self.user.max(primary.user);
        self.database = self.database.max(primary.database);
        self.table = self.table.max(primary.table);
        self.bucket = self.bucket.max(primary.bucket);
        self.policy = self.policy.max(primary.policy);
        self.schedule = self.schedule.max(primary.schedule);
        let row_session = primary.row_sessions_skipped.saturating_add(primary.session);
        self.row_sessions_skipped = self.row_sessions_skipped.max(row_session);
    }

    /// Returns the counters with so many ids of each kind left out, but for the cluster, which stays itself.
    pub(crate) fn raised(self, by: u32) -> Self {
        let (one, other) =
            (|id: u32| id.saturating_add(by), |id: u64| id.saturating_add(by.into()));
        Self {
            tenant: one(self.tenant),
            user: one(self.user),
            database: one(self.database),
            table: one(self.table),
            bucket: one(self.bucket),
            replica_set: one(self.replica_set),
            vnode: other(self.vnode),
            session: other(self.session),
            node: other(self.node),
            version: other(self.version),
            cluster: self.cluster,
            transactions: self.transactions,
            formats: self.formats,
            default_replicas: self.default_replicas,
            row_sessions_skipped: self.row_sessions_skipped,
            policy: one(self.policy),
            schedule: one(self.schedule),
            base: one(self.base),
            vnodes_skipped: Some((
                self.vnodes_skipped.map_or(self.vnode, |(first, _)| first),
                other(self.vnode),
            )),
        }
    }
}

impl Catalog {
    /// Returns whether `Command::EnableFormats` has allowed a version of the formats. Apply may depend on it.
    pub fn uses_formats(&self, version: u32) -> bool {
        self.counters.formats >= version
    }

    /// Returns whether expiry is an operation of its own, with a ledger. In the catalog of a cut that
    /// 0.3.0 recorded, it is a delete.
    pub fn has_expiry_ledger(&self) -> bool {
        self.uses_formats(Formats::EXPIRY)
    }

    /// Returns whether a number was given to a node that is not listed any more.
    pub fn has_left(&self, node: NodeId) -> bool {
        (1..=self.counters.node).contains(&node.0) && self.node(node).is_none()
    }

    /// Returns whether a tenant was there and is gone. One that is newer than this catalog is not.
    pub fn tenant_was_dropped(&self, id: TenantId) -> bool {
        id.0 <= self.counters.tenant && self.tenant_by_id(id).is_none()
    }
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}
