//! The stored form of the roles and grants that releases up to 0.5.0 gave a tenant without separate
//! databases. Only their conversion and the replay of an old log read it.

use model::{DatabaseId, TableId};
use serde::{Deserialize, Serialize};

use super::Level;

/// The role of a member of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// Everything in the tenant.
    Owner,
    /// Enter, and see what there is.
    Member,
    /// The tenant's role of that name.
    Custom(String),
}

/// A role every tenant has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SystemRole {
    /// Everything in the tenant.
    Owner,
    /// Enter, and see what there is.
    Member,
}

/// A role of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustomRole {
    /// The role that it extends.
    pub inherits: SystemRole,
    /// Its further privileges, one grant for each object.
    pub grants: Vec<Grant>,
    /// The tables on which it had a grant when they were dropped, the last one first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dropped_tables: Vec<TableId>,
}

/// A role's privileges on an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The object.
    pub object: GrantObject,
    /// The privileges.
    pub level: Level,
}

/// The object of a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantObject {
    /// A database with all its tables.
    Database(DatabaseId),
    /// A table.
    Table(TableId),
}
