//! The roles of tenants.
//!
//! A tenant and the separate databases that were created from within it are one *instance*. They share
//! the roles and the quotas of that first tenant. A role is a user. If it can log in, its name is
//! unique in the cluster, and otherwise in its instance.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use imbl::OrdMap;
use model::{DatabaseId, TenantId, UserId};
use serde::{Deserialize, Serialize};

use super::{
    Acl, AclItem, Catalog, DatabaseOptions, Privileges, Securable, SecurableKind, Tenant, User,
};

/// Stands for all roles of an instance.
pub const PUBLIC_ROLE: UserId = UserId(0);
/// The id of [`crate::FIRST_USER`].
pub const FIRST_USER_ID: UserId = UserId(1);

/// The values that new sessions give some settings.
pub type StoredSettings = BTreeMap<String, String>;

/// The roles, the stored settings and the default privileges of a tenant.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PostgresMode {
    /// Whether `DATABASE` means a schema in it. Otherwise it has separate databases.
    // FORMAT: docs/formats/meta.md, version 8
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub databases_are_schemas: bool,
    /// The first tenant of its instance; `None` if it is that one.
    pub first: Option<TenantId>,
    /// The roles of the instance. Only its first tenant has them.
    #[serde(with = "super::shared_maps")]
    pub roles: OrdMap<UserId, InstanceRole>,
    /// The administrator that the cluster was founded with, beside the first user.
    pub founder: Option<UserId>,
    /// `CONNECTION LIMIT`.
    pub connections_max: Option<u32>,
    /// `ALLOW_CONNECTIONS false`.
    pub is_closed: bool,
    /// For each role, and for [`PUBLIC_ROLE`].
    pub settings: BTreeMap<UserId, StoredSettings>,
    /// What ALTER DEFAULT PRIVILEGES has defined.
    pub default_privileges: Vec<DefaultPrivileges>,
    /// The defaults of new schemas, if CREATE DATABASE gave some.
    pub schema_options: Option<DatabaseOptions>,
}

/// What a user is within one instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InstanceRole {
    /// The role that created it there. A user that an administrator has let in has none.
    pub creator: Option<UserId>,
    /// `SUPERUSER`. It gives nothing outside of the instance.
    pub is_superuser: bool,
    /// `CREATEDB`.
    pub creates_databases: bool,
    /// `CREATEROLE`.
    pub creates_roles: bool,
    /// `NOINHERIT`.
    pub inherits_nothing: bool,
    /// `BYPASSRLS`.
    pub bypasses_policies: bool,
    /// `CONNECTION LIMIT`.
    pub connections_max: Option<u32>,
    /// The roles that it was granted, each with whether it has the admin option.
    pub member_of: BTreeMap<UserId, bool>,
    /// For all databases.
    pub settings: StoredSettings,
}

/// The grants on the objects that a role creates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultPrivileges {
    /// Those for all schemas replace the usual list. Those for one schema are added to it.
    pub schema: Option<DatabaseId>,
    /// Which objects get them.
    pub kind: SecurableKind,
    /// Its owner is that role.
    pub acl: Acl,
}

/// A role that nobody creates. Its number is its OID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "they have the names of SQL")]
pub enum PredefinedRole {
    Monitor = 3373,
    ReadAllSettings = 3374,
    ReadAllStats = 3375,
    StatScanTables = 3377,
    SignalBackend = 4200,
    DatabaseOwner = 6171,
    ReadAllData = 6181,
    WriteAllData = 6182,
    Owner = 9001,
    Member = 9002,
}

impl PredefinedRole {
    /// Each with its name. A tenant with separate databases lacks the last two.
    pub const ALL: [(Self, &str); 10] = [
        (Self::Monitor, "pg_monitor"),
        (Self::ReadAllSettings, "pg_read_all_settings"),
        (Self::ReadAllStats, "pg_read_all_stats"),
        (Self::StatScanTables, "pg_stat_scan_tables"),
        (Self::SignalBackend, "pg_signal_backend"),
        (Self::DatabaseOwner, "pg_database_owner"),
        (Self::ReadAllData, "pg_read_all_data"),
        (Self::WriteAllData, "pg_write_all_data"),
        (Self::Owner, "owner"),
        (Self::Member, "member"),
    ];

    /// Returns its id, which no user has.
    // FORMAT: docs/formats/meta.md, version 6
    pub fn id(self) -> UserId {
        UserId(u32::MAX - self as u32)
    }

    /// Finds one by its id.
    pub fn of(id: UserId) -> Option<(Self, &'static str)> {
        Self::ALL.into_iter().find(|(one, _)| one.id() == id)
    }
}

/// Returns `owner` or `member` as a user, which no row stores.
pub(super) fn predefined_user(id: UserId) -> Option<&'static Arc<User>> {
    static USERS: LazyLock<Vec<Arc<User>>> = LazyLock::new(|| {
        let own = PredefinedRole::ALL.into_iter().filter(|(_, name)| !name.starts_with("pg_"));
        let user = |(role, name): (PredefinedRole, &str)| User {
            id: role.id(),
            name: name.to_owned(),
            no_login: true,
            ..User::default()
        };
        own.map(user).map(Arc::new).collect()
    });
    USERS.iter().find(|user| user.id == id)
}

impl Acl {
    /// Returns the list that the schema `public` begins with.
    pub fn of_public() -> Self {
        let grantor = PredefinedRole::DatabaseOwner.id();
        let mut acl = Self::new(SecurableKind::Schema, grantor);
        acl.add(AclItem::plain(PUBLIC_ROLE, grantor, Privileges::USAGE));
        acl
    }
}

impl Tenant {
    /// Returns whether `DATABASE` means PostgreSQL's database in it, and not a schema.
    pub fn has_separate_databases(&self) -> bool {
        self.postgres.as_ref().is_some_and(|mode| !mode.databases_are_schemas)
    }

    /// Returns the first tenant of its instance, whose quotas it shares.
    pub fn first(&self) -> TenantId {
        self.postgres.as_ref().and_then(|mode| mode.first).unwrap_or(self.id)
    }
}

/// The words by which messages and generated SQL call a tenant and the databases within it.
#[derive(Clone, Copy, Debug)]
pub struct DatabaseTerms {
    /// The noun for the tenant.
    pub tenant: &'static str,
    /// The noun for one of its databases.
    pub database: &'static str,
    /// The word after `CREATE` or `ALTER` that means one of its databases.
    pub keyword: &'static str,
}

/// An instance, as one of its databases sees it.
#[derive(Clone, Copy, Debug)]
pub struct Instance<'a> {
    /// The catalog that it is in.
    pub catalog: &'a Catalog,
    /// That database.
    pub tenant: &'a Tenant,
    /// Its options.
    pub mode: &'a PostgresMode,
    /// The roles. An administrator need not be among them.
    pub roles: &'a OrdMap<UserId, InstanceRole>,
}

impl Catalog {
    /// Returns the instance of a tenant, unless that was dropped or its old roles are not converted.
    pub fn instance(&self, tenant: TenantId) -> Option<Instance<'_>> {
        let tenant = self.tenant_by_id(tenant)?;
        let mode = tenant.postgres.as_deref()?;
        let roles = &self.tenant_by_id(tenant.first())?.postgres.as_ref()?.roles;
        Some(Instance { catalog: self, tenant, mode, roles })
    }

    /// Returns the words that the users of a tenant know it and its databases by.
    pub fn database_terms(&self, tenant: TenantId) -> DatabaseTerms {
        if self.tenant_by_id(tenant).is_some_and(|tenant| tenant.has_separate_databases()) {
            DatabaseTerms { tenant: "database", database: "schema", keyword: "SCHEMA" }
        } else {
            DatabaseTerms { tenant: "tenant", database: "database", keyword: "DATABASE" }
        }
    }

    /// Returns whether a tenant is the `postgres` that a server begins with, and has nothing yet.
    pub fn is_unused_postgres(&self, tenant: &Tenant) -> bool {
        let is_new = |mode: &PostgresMode| {
            let roles = OrdMap::unit(FIRST_USER_ID, InstanceRole::default());
            *mode == PostgresMode { founder: Some(FIRST_USER_ID), roles, ..PostgresMode::default() }
        };
        let is_empty = |schema: &Arc<super::Database>| {
            schema.name == crate::FIRST_DATABASE
                && schema.options.ttl == model::time::Span::Infinite
                && self.securables(schema).count() == 1
        };
        tenant.postgres.as_deref().is_some_and(is_new)
            && (tenant.limits, tenant.rates.len()) == Default::default()
            && tenant.extensions.is_empty()
            && self.tenants_beside(tenant.id).count() == 1
            && self.named_databases(tenant.id).all(is_empty)
    }

    /// Returns the tenant whose limits and rates hold for a tenant.
    pub fn quota_tenant(&self, tenant: TenantId) -> Option<&Arc<Tenant>> {
        self.tenant_by_id(self.quota_id(tenant))
    }

    /// Returns its id.
    pub fn quota_id(&self, tenant: TenantId) -> TenantId {
        self.tenant_by_id(tenant).map_or(tenant, |one| one.first())
    }

    /// Returns the name of a user or a predefined role.
    pub fn role_name(&self, id: UserId) -> Option<&str> {
        self.user_by_id(id)
            .map(|user| user.name.as_str())
            .or_else(|| Some(PredefinedRole::of(id)?.1))
    }
}

/// Returns the name that a role gets if its own is taken.
pub(crate) fn free_name(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let mut free = format!("role_{name}");
    while is_taken(&free) {
        free.push('_');
    }
    free
}

impl<'a> Instance<'a> {
    /// Returns whether a user is among its roles.
    pub fn has(self, user: &User) -> bool {
        user.admin
            || self.roles.contains_key(&user.id)
            || self.predefined().any(|(role, _)| role.id() == user.id)
    }

    /// Returns its predefined roles, with their names.
    pub fn predefined(self) -> impl Iterator<Item = (PredefinedRole, &'static str)> {
        let has_own = !self.tenant.has_separate_databases();
        PredefinedRole::ALL.into_iter().filter(move |(_, name)| has_own || name.starts_with("pg_"))
    }

    /// Returns whether a role passes all checks within it. Each administrator of the server does.
    pub fn is_superuser(self, role: UserId) -> bool {
        self.catalog.user_by_id(role).is_some_and(|user| user.admin)
            || self.roles.get(&role).is_some_and(|own| own.is_superuser)
    }

    /// Returns its roles, without the predefined ones.
    pub fn users(self) -> impl Iterator<Item = &'a Arc<User>> {
        self.catalog.users_of(self.tenant.id)
    }

    /// Finds one of its roles. A user that is called `owner` or `member` hides that role.
    pub fn role_named(self, name: &str) -> Option<UserId> {
        let user = self.catalog.scoped_role(self.tenant.first(), name);
        let user = user.or_else(|| self.catalog.user(name).filter(|user| self.has(user)));
        user.map(|user| user.id).or_else(|| self.predefined_named(name))
    }

    /// Finds one of its predefined roles.
    pub fn predefined_named(self, name: &str) -> Option<UserId> {
        self.predefined().find(|(_, own)| *own == name).map(|(role, _)| role.id())
    }

    /// Returns a name like the given one that none of its roles has.
    pub fn free_name(self, name: &str) -> String {
        free_name(name, |name| self.role_named(name).is_some())
    }

    /// Returns its databases.
    pub fn databases(self) -> impl Iterator<Item = &'a Arc<Tenant>> {
        self.catalog.tenants_beside(self.tenant.id).filter(|one| one.drop_at.is_none())
    }

    /// Returns the list of a new object, by the default privileges of its owner.
    pub fn new_acl(self, kind: SecurableKind, schema: Option<DatabaseId>, owner: UserId) -> Acl {
        let defaults = |schema| {
            let mut all = self.mode.default_privileges.iter();
            all.find(|one| (one.acl.owner, one.kind, one.schema) == (owner, kind, schema))
                .map(|one| &one.acl)
        };
        let mut acl = defaults(None).cloned().unwrap_or_else(|| Acl::new(kind, owner));
        defaults(schema).iter().flat_map(|added| &added.items).for_each(|item| acl.add(*item));
        acl.items.sort_by_key(|item| item.grantee);
        acl
    }

    /// Returns a role and those whose privileges it has, the nearest first.
    pub fn inherited(self, role: UserId) -> Vec<UserId> {
        self.reached(role, true)
    }

    /// Returns a role and those that it may become by SET ROLE.
    pub fn memberships(self, role: UserId) -> Vec<UserId> {
        self.reached(role, false)
    }

    fn reached(self, role: UserId, only_inherited: bool) -> Vec<UserId> {
        use PredefinedRole::{
            DatabaseOwner, Monitor, Owner, ReadAllSettings, ReadAllStats, SignalBackend,
            StatScanTables,
        };
        let owner = self.catalog.acl(Securable::Database(self.tenant.id)).owner;
        let (mut all, mut done) = (vec![role], 0);
        while let Some(&member) = all.get(done) {
            done += 1;
            let own =
                self.roles.get(&member).filter(|own| !(only_inherited && own.inherits_nothing));
            let implied: &[_] = match member {
                _ if member == Monitor.id() => &[ReadAllSettings, ReadAllStats, StatScanTables],
                _ if member == Owner.id() => &[ReadAllStats, SignalBackend],
                _ if member == owner => &[DatabaseOwner],
                _ => &[],
            };
            let granted = own.into_iter().flat_map(|own| own.member_of.keys().copied());
            for role in granted.chain(implied.iter().map(|one| one.id())) {
                if !all.contains(&role) {
                    all.push(role);
                }
            }
        }
        all
    }
}
