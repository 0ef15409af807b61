//! What concerns tenants.

use imbl::OrdMap;
use model::{ErrorKind, TenantId};

use crate::catalog::{Catalog, Entity, Key, Role, Tenant};
use crate::command::{Command, TenantChange};
use crate::error::{Error, Result};
use crate::limits::{ObjectLimits, Rates};

use super::databases::{new_database, options_within, remove_database};
use super::roles::change_roles;
use super::schedules::drop_schedules;
use super::users::user_of;
use super::{Changes, FIRST_DATABASE, FIRST_TENANT, check_free, check_limit, check_name};

/// Makes, changes and drops tenants; other commands change nothing.
pub(super) fn define_tenant(
    catalog: &Catalog,
    command: Command,
    changes: &mut Changes,
) -> Result<()> {
    match command {
        Command::CreateTenant { name, comment, drop_after_ns, limits, rates } => {
            check_name("tenant", &name)?;
            check_free("tenant", &name, catalog.named_tenant(&name).map(|one| one.drop_at))?;
            let tenant = new_tenant(name, comment, (drop_after_ns, limits, rates), changes);
            let options = options_within(catalog, &limits);
            new_database(tenant, FIRST_DATABASE.to_owned(), options, changes);
        }
        Command::AlterTenant { tenant, change } => alter_tenant(catalog, tenant, change, changes)?,
        Command::DropTenant { tenant } => drop_tenant(catalog, tenant, changes)?,
        Command::HideTenant { tenant, drop_at } => {
            let mut tenant = droppable_tenant(catalog, tenant)?.clone();
            tenant.drop_at = Some(drop_at);
            changes.put(Entity::Tenant(tenant));
        }
        Command::DropHiddenTenant { tenant, drop_at } => {
            let found = catalog.tenant_by_id(tenant);
            if found.is_some_and(|found| found.drop_at == Some(drop_at)) {
                drop_tenant(catalog, tenant, changes)?;
            }
        }
        Command::RecoverTenant { tenant } => {
            let mut tenant = tenant_of(catalog, tenant)?.clone();
            tenant.drop_at = None;
            changes.put(Entity::Tenant(tenant));
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn new_tenant(
    name: String,
    comment: String,
    (drop_after_ns, limits, rates): (Option<i64>, ObjectLimits, Rates),
    changes: &mut Changes,
) -> TenantId {
    changes.counters.tenant += 1;
    let id = TenantId(changes.counters.tenant);
    changes.put(Entity::Tenant(Tenant {
        id,
        name,
        comment,
        members: OrdMap::new(),
        roles: OrdMap::new(),
        drop_after_ns,
        limits,
        rates,
        drop_at: None,
        dialect: None,
        has_timescale: false,
        publications: Default::default(),
        replacements: Vec::new(),
        extensions: Vec::new(),
        postgres: None,
    }));
    id
}

pub(super) fn tenant_of(catalog: &Catalog, id: TenantId) -> Result<&Tenant> {
    let tenant = catalog.tenant_by_id(id);
    tenant.map(AsRef::as_ref).ok_or_else(|| Error::not_found("tenant", &id.to_string()))
}

fn change_publication(tenant: &mut Tenant, change: crate::PublicationChange) -> Result<()> {
    const PUBLICATIONS_MAX: usize = 256;
    let crate::PublicationChange { name, old, new } = change;
    check_name("publication", &name)?;
    if tenant.publications.remove(&name) != old {
        let message = format!("publication \"{name}\" was changed meanwhile");
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    tenant.publications.extend(new.map(|new| (name, new)));
    if tenant.publications.len() > PUBLICATIONS_MAX {
        let message = format!("a tenant has at most {PUBLICATIONS_MAX} publications");
        return Err(Error::refused(ErrorKind::LimitReached, message));
    }
    Ok(())
}

fn alter_tenant(
    catalog: &Catalog,
    id: TenantId,
    change: TenantChange,
    changes: &mut Changes,
) -> Result<()> {
    let mut tenant = tenant_of(catalog, id)?.clone();
    match change {
        TenantChange::AddMember(..) | TenantChange::AddRole(..) | TenantChange::Dialect(_)
            if tenant.postgres.is_some() =>
        {
            let message = format!("tenant \"{}\" has the roles of PostgreSQL", tenant.name);
            return Err(Error::refused(ErrorKind::InvalidInput, message));
        }
        TenantChange::Comment(comment) => tenant.comment = comment,
        TenantChange::Extension(name, is_created) => {
            tenant.extensions.retain(|other| *other != name);
            tenant.extensions.extend(is_created.then_some(name));
        }
        TenantChange::Publication(change) => change_publication(&mut tenant, *change)?,
        TenantChange::Timescale(is_created) => tenant.has_timescale = is_created,
        TenantChange::Dialect(dialect) => tenant.dialect = dialect,
        TenantChange::Options { comment, drop_after_ns, unset_drop_after, limits, rates } => {
            if (tenant.name == FIRST_TENANT || tenant.first() != id)
                && (limits.is_some_and(|one| one != ObjectLimits::default())
                    || rates.as_ref().is_some_and(|rates| !rates.is_empty()))
            {
                let first = &tenant_of(catalog, tenant.first())?.name;
                let message = match tenant.first() != id {
                    true => format!("this database shares the limits of tenant \"{first}\""),
                    false => format!("tenant \"{FIRST_TENANT}\" cannot be limited"),
                };
                return Err(Error::refused(ErrorKind::Conflict, message));
            }
            tenant.comment = comment.unwrap_or(tenant.comment);
            let before = tenant.drop_after_ns.filter(|_| !unset_drop_after);
            tenant.drop_after_ns = drop_after_ns.or(before);
            tenant.limits = limits.unwrap_or(tenant.limits);
            match rates {
                Some(rates) if rates.is_empty() => tenant.rates.clear(),
                Some(rates) => tenant.rates.extend(rates),
                None => {}
            }
        }
        TenantChange::AddMember(user, role) => {
            user_of(catalog, user)?;
            if let Role::Custom(name) = &role
                && !tenant.roles.contains_key(name)
            {
                return Err(Error::not_found("role", name));
            }
            if tenant.members.insert(user, role).is_none() {
                check_limit("max_users_number", tenant.limits.users, tenant.members.len())?;
            }
        }
        change @ (TenantChange::AddRole(..)
        | TenantChange::DropRole(_)
        | TenantChange::Grant(..)) => change_roles(&mut tenant, change)?,
        TenantChange::RemoveMember(user) => {
            if tenant.members.remove(&user).is_none() {
                let name = user_of(catalog, user)?.name.clone();
                return Err(Error::not_found("member", &name));
            }
        }
    }
    changes.put(Entity::Tenant(tenant));
    Ok(())
}

fn droppable_tenant(catalog: &Catalog, id: TenantId) -> Result<&Tenant> {
    let tenant = tenant_of(catalog, id)?;
    if tenant.name == FIRST_TENANT {
        let message = format!("tenant \"{FIRST_TENANT}\" cannot be dropped");
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    if let Some(other) =
        catalog.tenants_beside(id).find(|other| other.id != id && other.first() == id)
    {
        let message = format!(
            "\"{}\" has the roles of database \"{}\": drop that first",
            tenant.name, other.name
        );
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    Ok(tenant)
}

pub(super) fn drop_tenant(catalog: &Catalog, id: TenantId, changes: &mut Changes) -> Result<()> {
    droppable_tenant(catalog, id)?;
    for database in catalog.named_databases(id) {
        remove_database(catalog, database, changes);
    }
    drop_schedules(catalog, (id, None), changes);
    catalog.scoped_roles(id).for_each(|role| changes.delete(Key::User(role.id)));
    changes.delete(Key::Tenant(id));
    Ok(())
}
