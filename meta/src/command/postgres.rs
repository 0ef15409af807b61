//! The commands about owners, grants, roles and separate databases.

use model::{DatabaseId, TenantId, UserId};
use serde::{Deserialize, Serialize};

use super::Command;
use crate::catalog::{Acl, AclChange, DatabaseOptions, RowSecurity, SecurableKind, SecurableName};

/// A change of who owns an object, or may use it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclCommand {
    /// Gives a new object to a role, with that role's default privileges. A replaced one stays as it is.
    Adopt(UserId),
    /// Gives an object that has moved the list that it had.
    Restore(Acl),
    /// Changes the owner: from, to.
    Owner(UserId, UserId),
    /// Grants or revokes, unless the object has another owner by now.
    Change(UserId, Vec<AclChange>),
    /// Does the same for columns.
    ChangeColumns(UserId, Vec<(String, AclChange)>),
    /// Drops a policy with an object that it uses.
    DropPolicy(String),
    /// Replaces what protects the rows of a relation.
    Protect {
        /// What it must still have; `None` for a view that has just been defined.
        old: Option<Box<RowSecurity>>,
        /// What it gets.
        new: Box<RowSecurity>,
    },
}

/// A change of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InstanceCommand {
    /// Adds the database `postgres`, and its administrator unless that is the first user. It follows
    /// `Bootstrap`, and does nothing in a cluster that has ever had a second user or tenant.
    Found(String),
    /// Gives a tenant separate databases. It follows that tenant's `CreateTenant`.
    Begin {
        /// The tenant.
        name: String,
        /// The first tenant of the instance that it joins.
        first: Option<TenantId>,
        /// Its owner.
        owner: UserId,
        /// Its options.
        options: Vec<ModeChange>,
    },
    /// Changes a database.
    Alter(TenantId, ModeChange),
    /// Creates a role that cannot log in yet.
    CreateRole {
        /// A database of the instance.
        tenant: TenantId,
        /// Its name.
        name: String,
        /// The role that may manage it.
        creator: UserId,
        /// Whether it is named within the instance. Needs [`crate::Formats::TENANT_ROLES`].
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_scoped: bool,
    },
    /// Changes a role. A user of other tenants becomes one by that.
    AlterRole(TenantId, UserId, RoleChange),
}

/// A change of a tenant as a database of PostgreSQL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModeChange {
    /// Another name.
    Name(String),
    /// Another limit of connections.
    Connections(Option<u32>),
    /// Whether it refuses all connections.
    Closed(bool),
    /// The options of `public` and of later schemas, for a new tenant.
    SchemaOptions(DatabaseOptions),
    /// A setting of one role there, or of [`crate::PUBLIC_ROLE`].
    Setting(UserId, SettingChange),
    /// Other default privileges of the grantor.
    DefaultPrivileges(Option<DatabaseId>, SecurableKind, AclChange),
    /// Removes the default privileges from and to a role.
    ForgetDefaults(UserId),
}

/// A change of [`crate::InstanceRole`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "most variants set the field of their name")]
pub enum RoleChange {
    /// Only lets a user into the instance.
    Admit,
    /// Takes a user out of the instance.
    Remove,
    IsSuperuser(bool),
    CreatesDatabases(bool),
    CreatesRoles(bool),
    InheritsNothing(bool),
    BypassesPolicies(bool),
    Connections(Option<u32>),
    /// `None` revokes that role.
    MemberOf(UserId, Option<bool>),
    Setting(SettingChange),
}

/// A change of [`crate::StoredSettings`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettingChange {
    /// A name and its value; `None` removes it.
    One(String, Option<String>),
    /// Removes all.
    Reset,
}

impl Command {
    /// Returns the object with an owner that it creates or replaces.
    pub fn created(&self) -> Option<SecurableName> {
        Some(match self {
            Self::WithId { create, .. } => return create.created(),
            Self::CreateDatabase { tenant, name, .. } => {
                SecurableName::Schema(*tenant, name.clone())
            }
            Self::CreateTable { database, name, .. }
            | Self::CreateRelation { database, name, .. }
            | Self::CreateView { database, name, .. } => {
                SecurableName::Relation(*database, name.clone())
            }
            Self::DefineRoutine { database, old: None, new: Some(new) } => {
                SecurableName::of_routine(*database, new)
            }
            Self::DefineEnum { database, name, old: None, new: Some(_), .. } => {
                SecurableName::Type(*database, name.clone())
            }
            _ => return None,
        })
    }
}
