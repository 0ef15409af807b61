//! PostgreSQL's statements about roles, grants, owners, databases and schemas, as parsed.

use meta::{Level, ModeChange, Privileges, RoleChange, SecurableKind, SettingChange};

use super::routines::Signature;
use super::{AlterDatabaseOption, UserOptions};

/// A statement, with what clients and logs are told of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostgresDefinition {
    pub tag: &'static str,
    /// Its text without its strings, which may be passwords.
    pub summary: String,
    pub statement: PostgresStatement,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PostgresStatement {
    CreateRole {
        name: String,
        if_not_exists: bool,
        options: RoleOptions,
        grants: Vec<RoleGrant>,
    },
    AlterRole(RoleName, RoleOptions),
    RenameRole(RoleName, String),
    DropRoles {
        names: Vec<RoleName>,
        if_exists: bool,
    },
    GrantRole(RoleGrant),
    Protect(super::policies::ProtectRelation),
    Partition(Box<super::partitions::PartitionStatement>),
    /// A stored setting of a role, of a database, or of a role in a database.
    Setting {
        role: Option<RoleName>,
        database: Option<String>,
        change: SettingChange,
    },
    /// Several parts come from `GRANT READ ON a, WRITE ON b`.
    Grant(Vec<(Granted, Grant)>),
    DefaultPrivileges {
        roles: Vec<RoleName>,
        schemas: Vec<String>,
        grant: Grant,
    },
    Owner {
        kind: SecurableKind,
        object: Signature,
        if_exists: bool,
        role: RoleName,
    },
    ReassignOwned(Vec<RoleName>, RoleName),
    DropOwned {
        roles: Vec<RoleName>,
        cascade: bool,
    },
    CreateDatabase(NewDatabase),
    AlterDatabase(String, Vec<ModeChange>),
    CommentOnDatabase(String, String),
    DropDatabase {
        name: String,
        if_exists: bool,
        is_forced: bool,
    },
    /// Without a name it gets that of its owner.
    CreateSchema {
        name: Option<String>,
        if_not_exists: bool,
        owner: Option<RoleName>,
        options: Vec<AlterDatabaseOption>,
    },
    DropSchemas {
        names: Vec<String>,
        if_exists: bool,
        cascade: bool,
    },
}

/// How a statement names a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleName {
    Named(String),
    /// After the word USER: a user comes before a role of the same name.
    User(String),
    Current,
    Session,
    Public,
}

/// The options of CREATE ROLE and ALTER ROLE.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleOptions {
    /// Those that users of all tenants have.
    pub user: UserOptions,
    /// Those that hold within the instance.
    pub role: Vec<RoleChange>,
    pub logs_in: Option<bool>,
    /// `CREATE USER`: even with NOLOGIN, its name is unique in the cluster.
    pub is_user: bool,
    /// `PASSWORD NULL`.
    pub drops_password: bool,
    pub valid_until: Option<String>,
    /// How many were written.
    pub count: usize,
}

impl RoleName {
    /// Returns the name, if the statement has one.
    pub fn written(&self) -> Option<&str> {
        match self {
            Self::Named(name) | Self::User(name) => Some(name),
            _ => None,
        }
    }
}

impl RoleOptions {
    /// Returns whether any role may set them for itself.
    pub fn are_personal(&self) -> bool {
        let own = [&self.user.password, &self.user.verifier, &self.user.rsa_public_key];
        self.count == own.into_iter().flatten().count() + usize::from(self.drops_password)
    }
}

/// GRANT or REVOKE of roles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleGrant {
    pub roles: Vec<RoleName>,
    pub members: Vec<RoleName>,
    pub revoke: bool,
    /// `WITH ADMIN OPTION`, or `ADMIN OPTION FOR`.
    pub is_of_option: bool,
    /// `WITH INHERIT`.
    pub inherits: Option<bool>,
}

/// GRANT or REVOKE of privileges, without its objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub kind: SecurableKind,
    /// `None` is ALL.
    pub privileges: Option<Privileges>,
    /// `READ` or `WRITE`, beside those.
    pub level: Option<Level>,
    /// `ON ALL RELATIONS IN` a schema or a database.
    pub is_on_relations: bool,
    /// Those that are written with a list of columns.
    pub columns: Vec<(Privileges, Vec<String>)>,
    pub grantees: Vec<RoleName>,
    pub revoke: bool,
    /// `WITH GRANT OPTION`, or `GRANT OPTION FOR`.
    pub is_of_option: bool,
    pub cascade: bool,
}

/// The objects of a grant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Granted {
    Named(Vec<Signature>),
    /// All of its kind in some schemas. Of routines, it may mean only procedures or only functions.
    InSchemas {
        schemas: Vec<String>,
        procedures: Option<bool>,
    },
}

/// CREATE DATABASE.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewDatabase {
    pub name: String,
    pub if_not_exists: bool,
    pub owner: Option<RoleName>,
    pub options: Vec<ModeChange>,
    /// The database that it is a copy of.
    pub template: Option<String>,
    /// The defaults of its schemas.
    pub schema_options: Vec<AlterDatabaseOption>,
    /// A locale that orders strings otherwise than by their bytes.
    pub collation: Option<String>,
    /// Whether it gets roles of its own, instead of sharing those of the session's tenant.
    pub begins_instance: bool,
}

impl PostgresStatement {
    /// Returns whether it cannot be part of a transaction.
    pub fn commits_by_itself(&self) -> bool {
        matches!(self, Self::CreateDatabase(_) | Self::DropDatabase { .. })
    }
}
