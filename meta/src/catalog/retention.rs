//! InfluxDB's retention policies. A database holds the rows of its first policy itself; each other policy is
//! a database named `database/policy`. The TTL of that database is the duration of the policy.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Catalog, Database};

/// The name of a database's first retention policy, unless it was given another.
pub const FIRST_POLICY: &str = "autogen";

/// What InfluxQL has defined for a database beyond its options.
// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Retention {
    /// The name of the policy whose rows the database holds itself; `None` is [`FIRST_POLICY`].
    pub name: Option<String>,
    /// Whether that policy was dropped.
    pub is_dropped: bool,
    /// The name of the default policy; `None` is the database's own. It may name a dropped policy.
    pub default: Option<String>,
    /// The SHARD DURATION that InfluxQL shows; `None` follows the TTL. It does not shape buckets.
    pub shard_duration_ns: Option<i64>,
    /// The REPLICATION that InfluxQL shows, where the cluster had too few nodes for it.
    pub replication: Option<u32>,
}

/// A retention policy of a database.
#[derive(Clone, Copy, Debug)]
pub struct RetentionPolicy<'a> {
    /// Its name.
    pub name: &'a str,
    /// The database that holds its rows.
    pub database: &'a Arc<Database>,
    /// Whether requests that name no policy use it.
    pub is_default: bool,
}

impl Retention {
    /// Returns whether nothing was defined.
    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the name of the policy whose rows the database holds itself.
    pub fn own_name(&self) -> &str {
        self.name.as_deref().unwrap_or(FIRST_POLICY)
    }

    /// Returns the name of the default policy.
    pub fn default_name(&self) -> &str {
        self.default.as_deref().unwrap_or(self.own_name())
    }
}

impl Database {
    /// Returns whether it is a retention policy of another database.
    pub fn is_retention_policy(&self) -> bool {
        self.name.contains('/')
    }

    /// Returns the name of the database that holds one of its further policies.
    pub fn policy_database_name(&self, policy: &str) -> String {
        format!("{}/{policy}", self.name)
    }
}

impl Catalog {
    /// Returns the retention policies of a database, the oldest first.
    pub fn retention_policies(&self, database: &Database) -> Vec<RetentionPolicy<'_>> {
        let own = self.database_by_id(database.id).filter(|own| !own.retention.is_dropped);
        let own = own.map(|own| (own.retention.own_name(), own));
        let others = self.policy_databases(database).filter(|other| other.drop_at.is_none());
        let others = others.map(|other| (&other.name[database.name.len() + 1..], other));
        let default = database.retention.default_name();
        let policy =
            |(name, database)| RetentionPolicy { name, database, is_default: name == default };
        let mut policies: Vec<_> = own.into_iter().chain(others).map(policy).collect();
        policies.sort_by_key(|policy| policy.database.id);
        policies
    }

    /// Returns the database that holds the rows of a retention policy; no name or an empty one means the default.
    pub fn retention_policy(
        &self,
        database: &Database,
        name: Option<&str>,
    ) -> Option<&Arc<Database>> {
        let retention = &database.retention;
        let name = name.filter(|name| !name.is_empty()).unwrap_or(retention.default_name());
        if name == retention.own_name() && !retention.is_dropped {
            return self.database_by_id(database.id);
        }
        self.database(database.tenant, &database.policy_database_name(name))
    }

    /// Returns the database that a retention policy belongs to; `None` for a database that is no policy.
    pub fn parent_database(&self, policy: &Database) -> Option<&Arc<Database>> {
        self.named_database(policy.tenant, policy.name.split_once('/')?.0)
    }

    /// Returns the databases of the further policies of a database, also those that wait to be dropped.
    pub fn policy_databases<'a>(
        &'a self,
        database: &Database,
    ) -> impl Iterator<Item = &'a Arc<Database>> + use<'a> {
        let (tenant, prefix) = (database.tenant, database.policy_database_name(""));
        let names = self.database_names.range((tenant, prefix.clone())..);
        let names =
            names.take_while(move |((of, name), _)| *of == tenant && name.starts_with(&prefix));
        names.filter_map(|(_, id)| self.databases.get(id))
    }
}
