//! Tenants in PostgreSQL mode, and their roles.
//!
//! Such a tenant and the databases that were created from within it are one *instance*. They share the
//! roles and the quotas of that first tenant. A role is a user, so its name is unique in the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use model::{DatabaseId, TenantId, UserId};
use serde::{Deserialize, Serialize};

use super::{Acl, Catalog, DatabaseOptions, Securable, SecurableKind, Tenant, User};

/// Stands for all roles of an instance.
pub const PUBLIC_ROLE: UserId = UserId(0);
/// The id of [`crate::FIRST_USER`].
pub const FIRST_USER_ID: UserId = UserId(1);

/// The values that new sessions give some settings.
pub type StoredSettings = BTreeMap<String, String>;

/// What a tenant in PostgreSQL mode has beyond others.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PostgresMode {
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

/// A role that every instance has. Its number is PostgreSQL's OID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "they have PostgreSQL's names")]
pub enum PredefinedRole {
    Monitor = 3373,
    ReadAllSettings = 3374,
    ReadAllStats = 3375,
    StatScanTables = 3377,
    SignalBackend = 4200,
    DatabaseOwner = 6171,
    ReadAllData = 6181,
    WriteAllData = 6182,
}

impl PredefinedRole {
    /// Each with its name.
    pub const ALL: [(Self, &str); 8] = [
        (Self::Monitor, "pg_monitor"),
        (Self::ReadAllSettings, "pg_read_all_settings"),
        (Self::ReadAllStats, "pg_read_all_stats"),
        (Self::StatScanTables, "pg_stat_scan_tables"),
        (Self::SignalBackend, "pg_signal_backend"),
        (Self::DatabaseOwner, "pg_database_owner"),
        (Self::ReadAllData, "pg_read_all_data"),
        (Self::WriteAllData, "pg_write_all_data"),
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

impl Tenant {
    /// Returns the first tenant of its instance, whose quotas it shares. Outside of PostgreSQL mode that is itself.
    pub fn first(&self) -> TenantId {
        self.postgres.as_ref().and_then(|mode| mode.first).unwrap_or(self.id)
    }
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
    /// Returns the instance of a tenant, if that is in PostgreSQL mode.
    pub fn instance(&self, tenant: TenantId) -> Option<Instance<'_>> {
        let tenant = self.tenant_by_id(tenant)?;
        let mode = tenant.postgres.as_deref()?;
        let roles = &self.tenant_by_id(tenant.first())?.postgres.as_ref()?.roles;
        Some(Instance { catalog: self, tenant, mode, roles })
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

impl<'a> Instance<'a> {
    /// Returns whether a user is among its roles.
    pub fn has(self, user: &User) -> bool {
        user.admin || self.roles.contains_key(&user.id)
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

    /// Finds one of its roles.
    pub fn role_named(self, name: &str) -> Option<UserId> {
        let predefined = PredefinedRole::ALL.into_iter().find(|(_, own)| *own == name);
        let user = || self.catalog.user(name).filter(|user| self.has(user)).map(|user| user.id);
        predefined.map(|(role, _)| role.id()).or_else(user)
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
            DatabaseOwner, Monitor, ReadAllSettings, ReadAllStats, StatScanTables,
        };
        let owner = self.catalog.acl(Securable::Database(self.tenant.id)).owner;
        let (mut all, mut done) = (vec![role], 0);
        while let Some(&member) = all.get(done) {
            done += 1;
            let own =
                self.roles.get(&member).filter(|own| !(only_inherited && own.inherits_nothing));
            let implied: &[_] = match member {
                _ if member == Monitor.id() => &[ReadAllSettings, ReadAllStats, StatScanTables],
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
