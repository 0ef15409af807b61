//! The commands about old roles and grants, which a log of an older release has, and which its nodes
//! propose during a rolling upgrade.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{ErrorKind, TableId, TenantId};

use crate::catalog::shared_maps::change_values;
use crate::catalog::{
    Catalog, CustomRole, Entity, Grant, GrantObject, Level, Role, Securable, SystemRole, Tenant,
};
use crate::command::{GrantChange, TenantChange};
use crate::error::{Error, Result};

use super::{Changes, check_name};

/// The most roles of a tenant, and the most grants of a role.
const ROLES_MAX: usize = 1_000;
const GRANTS_MAX: usize = 10_000;

/// Changes roles and grants of a tenant; other changes leave it as it is.
pub(super) fn change_roles(tenant: &mut Tenant, change: TenantChange) -> Result<()> {
    match change {
        TenantChange::AddRole(name, inherits) => add_role(tenant, name, inherits),
        TenantChange::DropRole(name) => drop_role(tenant, &name),
        TenantChange::Grant(name, grant) => {
            let grants = &mut role_of(tenant, &name)?.grants;
            change_grant(grants, grant)
        }
        TenantChange::Comment(_)
        | TenantChange::Options { .. }
        | TenantChange::Dialect(_)
        | TenantChange::Timescale(_)
        | TenantChange::Publication(_)
        | TenantChange::Extension(..)
        | TenantChange::AddMember(..)
        | TenantChange::RemoveMember(_) => Ok(()),
    }
}

fn add_role(tenant: &mut Tenant, name: String, inherits: SystemRole) -> Result<()> {
    check_name("role", &name)?;
    let system = ["owner", "member"].contains(&name.as_str());
    if system || tenant.roles.contains_key(&name) {
        return Err(Error::exists("role", &name));
    }
    if tenant.roles.len() >= ROLES_MAX {
        let message = format!("tenant \"{}\" has {ROLES_MAX} roles", tenant.name);
        return Err(Error::refused(ErrorKind::LimitReached, message));
    }
    tenant
        .roles
        .insert(name, CustomRole { inherits, grants: Vec::new(), dropped_tables: Vec::new() });
    Ok(())
}

fn drop_role(tenant: &mut Tenant, name: &str) -> Result<()> {
    role_of(tenant, name)?;
    let is_it = |role: &&Role| matches!(role, Role::Custom(other) if other == name);
    let members = tenant.members.values().filter(is_it).count();
    if members > 0 {
        let message = format!("role \"{name}\" cannot be dropped: {members} members have it");
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    tenant.roles.remove(name);
    Ok(())
}

fn role_of<'a>(tenant: &'a mut Tenant, name: &str) -> Result<&'a mut CustomRole> {
    tenant.roles.get_mut(name).ok_or_else(|| Error::not_found("role", name))
}

/// Takes what was granted on an object that is no more.
pub(super) fn forget_object(catalog: &Catalog, object: GrantObject, changes: &mut Changes) {
    forget_objects(catalog, &[object], changes);
}

/// Takes what was granted on several objects, with one change of each tenant.
pub(super) fn forget_objects(catalog: &Catalog, objects: &[GrantObject], changes: &mut Changes) {
    let granted = |role: &CustomRole| role.grants.iter().any(|one| objects.contains(&one.object));
    let tenants = granting_tenants(catalog, objects);
    for tenant in tenants.filter(|tenant| tenant.roles.values().any(granted)) {
        let mut tenant = Tenant::clone(tenant);
        for object in objects {
            if let GrantObject::Table(table) = object {
                tenant.note_dropped(*table);
            }
        }
        change_values(&mut tenant.roles, granted, |role| {
            role.grants.retain(|grant| !objects.contains(&grant.object));
        });
        changes.put(Entity::Tenant(tenant));
    }
}

pub(super) fn copy_grants(
    catalog: &Catalog,
    (from, to): (TableId, TableId),
    changes: &mut Changes,
) {
    let replaced = catalog.table_by_id(from).filter(|table| {
        table.sequence().is_none() && catalog.uses_formats(crate::Formats::CHANGES)
    });
    let owner = replaced.and_then(|table| Some(catalog.database_by_id(table.database)?.tenant));
    let (old, new) = (from, to);
    let (from, to) = (GrantObject::Table(from), GrantObject::Table(to));
    let level = |role: &CustomRole| {
        role.grants.iter().find(|grant| grant.object == from).map(|grant| grant.level)
    };
    for tenant in granting_tenants(catalog, &[from]).filter(|tenant| {
        Some(tenant.id) == owner || tenant.roles.values().any(|role| level(role).is_some())
    }) {
        let mut tenant = Tenant::clone(tenant);
        if Some(tenant.id) == owner {
            tenant.replace_table(old, new);
        }
        let names_either =
            |role: &CustomRole| role.grants.iter().any(|grant| [from, to].contains(&grant.object));
        change_values(&mut tenant.roles, names_either, |role| {
            let copied = level(role).map(|level| Grant { object: to, level });
            role.grants.retain(|grant| grant.object != to);
            role.grants.extend(copied);
        });
        changes.put(Entity::Tenant(tenant));
    }
}

/// Returns the tenants that may have grants on some objects: their own. A grant can outlive its
/// object, and any tenant may have that.
fn granting_tenants<'a>(
    catalog: &'a Catalog,
    objects: &[GrantObject],
) -> impl Iterator<Item = &'a Arc<Tenant>> + use<'a> {
    let owners = objects.iter().map(|object| match *object {
        GrantObject::Database(id) => catalog.tenant_of(Securable::Schema(id)),
        GrantObject::Table(id) => catalog.tenant_of(Securable::Relation(id)),
    });
    let ids = owners.collect::<Option<BTreeSet<TenantId>>>();
    let ids = ids.unwrap_or_else(|| catalog.tenants().map(|tenant| tenant.id).collect());
    ids.into_iter().filter_map(|id| catalog.tenant_by_id(id))
}

/// Sets what a role may do with an object. To grant raises it, to revoke lowers it below the level.
fn change_grant(grants: &mut Vec<Grant>, change: GrantChange) -> Result<()> {
    let GrantChange { object, level, revoke } = change;
    let at = grants.iter().position(|grant| grant.object == object);
    let had = at.map(|at| grants[at].level);
    let has = if revoke {
        match level {
            Level::Read => None,
            Level::Write => had.map(|had| had.min(Level::Read)),
            // ALL is all of them.
            Level::All => None,
        }
    } else {
        Some(had.map_or(level, |had| had.max(level)))
    };
    match (at, has) {
        (Some(at), Some(level)) => grants[at].level = level,
        (Some(at), None) => drop(grants.remove(at)),
        (None, Some(_)) if grants.len() >= GRANTS_MAX => {
            let message = format!("a role has {GRANTS_MAX} grants");
            return Err(Error::refused(ErrorKind::LimitReached, message));
        }
        (None, Some(level)) => grants.push(Grant { object, level }),
        (None, None) => {}
    }
    Ok(())
}
