//! The roles of instances, and their separate databases.

use model::{DatabaseId, ErrorKind, TenantId, UserId};

use super::acls::check_roles;
use super::databases::{check_count, check_limits, check_options, check_wal_sync, options_within};
use super::tenants::tenant_of;
use super::users::{create_within, user_of};
use super::{Changes, FIRST_DATABASE, apply_all, check_free, check_limit, check_name};
use crate::catalog::shared_maps::change_values;
use crate::catalog::{
    Acl, AclChange, Catalog, Database, DefaultPrivileges, Entity, FIRST_USER_ID, InstanceRole,
    PostgresMode, Securable, SecurableKind, StoredSettings, Tenant, User,
};
use crate::command::{
    Command, Formats, InstanceCommand, ModeChange, NewUser, RoleChange, SettingChange,
};
use crate::error::{Error, Result};

/// The tenant with separate databases that a server begins with, and the usual name of its administrator.
pub const POSTGRES: &str = "postgres";
/// The most roles that an instance creates, and the most databases.
const ROLES_MAX: usize = 1_000;
const DATABASES_MAX: usize = 1_000;
/// The most bytes of the roles, settings and default privileges of a tenant. Each change logs them all.
const MODE_BYTES_MAX: usize = 1 << 20;
/// The most bytes of the settings of one role or database.
const SETTINGS_BYTES_MAX: usize = 8 << 10;

pub(super) fn apply(
    catalog: &Catalog,
    command: InstanceCommand,
    changes: &mut Changes,
) -> Result<()> {
    match command {
        InstanceCommand::Found(name) => found(catalog, name, changes),
        InstanceCommand::Begin { name, first, owner, options } => {
            let new = catalog.tenant(&name).filter(|one| one.postgres.is_none());
            let mut tenant = Tenant::clone(new.ok_or_else(|| Error::not_found("tenant", &name))?);
            tenant.postgres = Some(Box::new(PostgresMode { first, ..PostgresMode::default() }));
            options.into_iter().try_for_each(|option| alter(catalog, &mut tenant, option))?;
            begin(catalog, tenant, owner, changes)
        }
        InstanceCommand::Alter(id, change) => {
            let mut tenant = tenant_of(catalog, id)?.clone();
            alter(catalog, &mut tenant, change)?;
            put(tenant, changes)
        }
        InstanceCommand::CreateRole { tenant, name, creator, is_scoped } => {
            let mut first = tenant_of(catalog, catalog.quota_id(tenant))?.clone();
            let (scope, new) = (is_scoped.then_some(first.id), NewUser::default());
            let role = NewUser { name: name.clone(), no_login: true, ..new };
            create_within(catalog, scope, role, changes)?;
            let user = User { id: UserId(changes.counters.user), name, scope, ..User::default() };
            let created = mode_of(&mut first)?.roles.values().filter(|one| one.creator.is_some());
            if created.count() >= ROLES_MAX {
                return Err(too_many(ROLES_MAX, "roles"));
            }
            admit(catalog, &mut first, &user)?.creator = Some(creator);
            changes.put(Entity::Tenant(first));
            Ok(())
        }
        InstanceCommand::AlterRole(tenant, role, change) => {
            alter_role(catalog, tenant, role, change, changes)
        }
    }
}

fn found(catalog: &Catalog, name: String, changes: &mut Changes) -> Result<()> {
    if (catalog.counters.user, catalog.counters.tenant) != (1, 1) {
        return Ok(());
    }
    let root = user_of(catalog, FIRST_USER_ID)?;
    let (mut commands, mut owner) = (vec![Command::EnableFormats(Formats::POSTGRES_MODE)], root.id);
    if name != root.name {
        let verifier = root.verifier.clone();
        commands.push(Command::CreateUser(NewUser {
            name,
            verifier,
            admin: true,
            ..NewUser::default()
        }));
        owner = UserId(2);
    }
    let begin = InstanceCommand::Begin {
        name: POSTGRES.to_owned(),
        first: None,
        owner,
        options: Vec::new(),
    };
    commands.extend([Command::create_tenant(POSTGRES), Command::Instance(begin)]);
    changes.list = apply_all(catalog, commands)?.0;
    let after = changes.applied_to(catalog);
    changes.counters = after.counters;
    let mut tenant = tenant_of(&after, TenantId(after.counters.tenant))?.clone();
    mode_of(&mut tenant)?.founder = Some(owner);
    put(tenant, changes)
}

/// Gives a new tenant its owner, and its schema `public` its options and its grants.
fn begin(
    catalog: &Catalog,
    mut tenant: Tenant,
    owner: UserId,
    changes: &mut Changes,
) -> Result<()> {
    let first = tenant_of(catalog, tenant.first())?;
    let user = user_of(catalog, owner)?;
    if first.id == tenant.id {
        admit(catalog, &mut tenant, user)?;
    } else if catalog.tenants_beside(first.id).count() >= DATABASES_MAX {
        return Err(too_many(DATABASES_MAX, "databases"));
    } else {
        check_count(catalog, first)?;
    }
    let options = mode_of(&mut tenant)?
        .schema_options
        .unwrap_or_else(|| options_within(catalog, &first.limits));
    check_options(&options)?;
    check_limits(first, &options, None)?;
    check_wal_sync(catalog, first.id, &options)?;
    let public = catalog
        .database(tenant.id, FIRST_DATABASE)
        .ok_or_else(|| Error::not_found("database", FIRST_DATABASE))?;
    changes.put(Entity::Database(Database { options, ..Database::clone(public) }));
    changes.put(Entity::Acl(Securable::Schema(public.id), Acl::of_public()));
    changes
        .put(Entity::Acl(Securable::Database(tenant.id), Acl::new(SecurableKind::Database, owner)));
    put(tenant, changes)
}

fn alter(catalog: &Catalog, tenant: &mut Tenant, change: ModeChange) -> Result<()> {
    let mode = mode_of(tenant)?;
    match change {
        ModeChange::Name(name) => {
            check_name("tenant", &name)?;
            check_free("tenant", &name, catalog.named_tenant(&name).map(|one| one.drop_at))?;
            tenant.name = name;
        }
        ModeChange::Connections(most) => mode.connections_max = most,
        ModeChange::Closed(is_closed) => mode.is_closed = is_closed,
        ModeChange::SchemaOptions(options) => mode.schema_options = Some(options),
        ModeChange::Setting(role, change) => {
            change_setting(mode.settings.entry(role).or_default(), change)?;
            mode.settings.retain(|_, settings| !settings.is_empty());
        }
        ModeChange::DefaultPrivileges(schema, kind, change) => {
            let (AclChange::Grant(item) | AclChange::Revoke(item) | AclChange::RevokeCascade(item)) =
                change;
            let is_same = |one: &mut DefaultPrivileges| {
                (one.schema, one.kind, one.acl.owner) == (schema, kind, item.grantor)
            };
            let old = mode.default_privileges.extract_if(.., is_same).next();
            let mut acl =
                old.map_or_else(|| usual_defaults(schema, kind, item.grantor), |old| old.acl);
            acl.change(change, &|role| vec![role])
                .map_err(|full| Error::refused(ErrorKind::LimitReached, full.to_string()))?;
            acl.items.sort_by_key(|item| item.grantee);
            check_roles(catalog, &acl)?;
            mode.default_privileges.push(DefaultPrivileges { schema, kind, acl });
        }
        ModeChange::ForgetDefaults(role) => {
            mode.default_privileges.retain(|one| one.acl.owner != role);
            mode.default_privileges
                .iter_mut()
                .for_each(|one| one.acl.items.retain(|item| item.grantee != role));
        }
    }
    mode_of(tenant)?
        .default_privileges
        .retain(|one| one.acl != usual_defaults(one.schema, one.kind, one.acl.owner));
    Ok(())
}

/// Returns the default privileges that change nothing.
fn usual_defaults(schema: Option<DatabaseId>, kind: SecurableKind, owner: UserId) -> Acl {
    if schema.is_some() { Acl::empty(owner) } else { Acl::new(kind, owner) }
}

fn alter_role(
    catalog: &Catalog,
    tenant: TenantId,
    id: UserId,
    change: RoleChange,
    changes: &mut Changes,
) -> Result<()> {
    let mut first = tenant_of(catalog, catalog.quota_id(tenant))?.clone();
    let (role, is_setting) = (
        admit(catalog, &mut first, user_of(catalog, id)?)?,
        matches!(change, RoleChange::Setting(_)),
    );
    match change {
        RoleChange::Admit => {}
        RoleChange::Remove => forget_role(&mut first, id),
        RoleChange::IsSuperuser(is_so) => role.is_superuser = is_so,
        RoleChange::CreatesDatabases(may) => role.creates_databases = may,
        RoleChange::CreatesRoles(may) => role.creates_roles = may,
        RoleChange::InheritsNothing(is_so) => role.inherits_nothing = is_so,
        RoleChange::BypassesPolicies(may) => role.bypasses_policies = may,
        RoleChange::Connections(most) => role.connections_max = most,
        RoleChange::MemberOf(group, None) => drop(role.member_of.remove(&group)),
        RoleChange::MemberOf(group, Some(is_admin)) => {
            catalog.role_name(group).ok_or_else(|| Error::not_found("role", &group.to_string()))?;
            role.member_of.insert(group, is_admin);
        }
        RoleChange::Setting(change) => change_setting(&mut role.settings, change)?,
    }
    if is_setting {
        return put(first, changes);
    }
    changes.put(Entity::Tenant(first));
    Ok(())
}

/// Removes a role from a tenant, with its members and its settings.
pub(super) fn forget_role(tenant: &mut Tenant, id: UserId) {
    let Some(mode) = &mut tenant.postgres else { return };
    mode.roles.remove(&id);
    mode.settings.remove(&id);
    let is_member = |role: &InstanceRole| role.member_of.contains_key(&id);
    change_values(&mut mode.roles, is_member, |role| _ = role.member_of.remove(&id));
}

/// Removes the default privileges of schemas that are dropped.
pub(super) fn forget_schemas(catalog: &Catalog, tenant: TenantId, changes: &mut Changes) {
    let Some(instance) =
        catalog.instance(tenant).filter(|one| !one.mode.default_privileges.is_empty())
    else {
        return;
    };
    let (after, mut mode) = (changes.applied_to(catalog), instance.mode.clone());
    mode.default_privileges
        .retain(|one| one.schema.is_none_or(|id| after.database_by_id(id).is_some()));
    changes
        .put(Entity::Tenant(Tenant { postgres: Some(Box::new(mode)), ..instance.tenant.clone() }));
}

fn admit<'a>(
    catalog: &Catalog,
    first: &'a mut Tenant,
    user: &User,
) -> Result<&'a mut InstanceRole> {
    if !mode_of(first)?.roles.contains_key(&user.id) && user.scope != Some(first.id) {
        if user.scope.is_some() || catalog.scoped_role(first.id, &user.name).is_some() {
            return Err(Error::exists("role", &user.name));
        }
        check_room_for_login(catalog, first)?;
    }
    Ok(mode_of(first)?.roles.entry(user.id).or_default())
}

/// Refuses one more user in an instance. The roles that are named within it do not count.
pub(super) fn check_room_for_login(catalog: &Catalog, first: &Tenant) -> Result<()> {
    let Some((mode, most)) = first.postgres.as_ref().zip(first.limits.users) else { return Ok(()) };
    let count = mode.roles.len().saturating_sub(catalog.scoped_roles(first.id).count());
    check_limit("max_users_number", Some(most), count + 1)
}

fn change_setting(settings: &mut StoredSettings, change: SettingChange) -> Result<()> {
    match change {
        SettingChange::One(name, Some(value)) => drop(settings.insert(name, value)),
        SettingChange::One(name, None) => drop(settings.remove(&name)),
        SettingChange::Reset => settings.clear(),
    }
    if settings.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
        > SETTINGS_BYTES_MAX
    {
        return Err(too_many(SETTINGS_BYTES_MAX, "bytes of settings for a role or a database"));
    }
    Ok(())
}

fn mode_of(tenant: &mut Tenant) -> Result<&mut PostgresMode> {
    let message = format!("tenant \"{}\" still has the roles of an older release", tenant.name);
    tenant.postgres.as_deref_mut().ok_or_else(|| Error::refused(ErrorKind::InvalidInput, message))
}

fn put(tenant: Tenant, changes: &mut Changes) -> Result<()> {
    if serde_json::to_vec(&tenant.postgres).is_ok_and(|bytes| bytes.len() > MODE_BYTES_MAX) {
        return Err(too_many(MODE_BYTES_MAX, "bytes of roles, settings and default privileges"));
    }
    changes.put(Entity::Tenant(tenant));
    Ok(())
}

fn too_many(most: usize, what: &str) -> Error {
    Error::refused(ErrorKind::LimitReached, format!("a tenant has at most {most} {what}"))
}
