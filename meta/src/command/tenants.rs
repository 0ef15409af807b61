//! The arguments of the commands about tenants.

use model::UserId;
use serde::{Deserialize, Serialize};

use super::Command;
use crate::catalog::{GrantObject, Level, Role, StoredDialect, SystemRole};
use crate::limits::{ObjectLimits, Rates};

/// A change of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TenantChange {
    /// Other options; what is `None` stays.
    Options {
        /// What people say of it.
        comment: Option<String>,
        /// How long it is kept once it is dropped, nanoseconds.
        drop_after_ns: Option<i64>,
        /// Whether it is not kept any more.
        unset_drop_after: bool,
        /// What it may have at most.
        limits: Option<ObjectLimits>,
        /// Set beside those there are; an empty map takes all away.
        #[serde(default)]
        rates: Option<Rates>,
    },
    /// Another comment.
    Comment(String),
    /// A new member; an old one gets the role. Only older releases propose this and the next four.
    AddMember(UserId, Role),
    /// One member less.
    RemoveMember(UserId),
    /// One role more, and what it inherits.
    AddRole(String, SystemRole),
    /// One role less; nobody may have it.
    DropRole(String),
    /// What a role may do.
    Grant(String, GrantChange),
    /// Only older releases propose it.
    Dialect(Option<StoredDialect>),
    /// Whether it has the extension `timescaledb`.
    Timescale(bool),
    /// Another state of a publication.
    Publication(Box<crate::PublicationChange>),
    /// Lists another extension, or no longer does.
    Extension(String, bool),
}

/// A change of what a role may do with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantChange {
    /// With what.
    pub object: GrantObject,
    /// What is granted, or taken.
    pub level: Level,
    /// Whether it is taken.
    pub revoke: bool,
}

impl Command {
    /// Returns the command that creates a tenant without options.
    pub fn create_tenant(name: &str) -> Self {
        let (comment, drop_after_ns, limits, rates) = Default::default();
        Self::CreateTenant { name: name.to_owned(), comment, drop_after_ns, limits, rates }
    }
}
