//! Tenants: made, changed, dropped at once or after a while, brought back.

use std::sync::Arc;

use execution::storage_error::storage_error;
use meta::{Command, ObjectLimits, Rates, TenantChange};
use model::sqlstate;
use sql::parser::tenants::set_limit;
use sql::statement::definition::{Definition, TenantAction, TenantOptions};
use values::error::{Error, Result};
use values::quoting;

use crate::backups::log::wait_for_archives;
use crate::ddl::skip;
use crate::ddl::submit;
use crate::ddl::{check_removed_setting, missing, not_dropped};
use crate::output::Output;
use runtime::access::Need;
use runtime::database::tenant_folders::TenantFolder;
use session::Session;
use session::state::notice::Notice;

/// What becomes of the files of a tenant that is dropped.
#[derive(Clone, Copy)]
pub(crate) enum Files {
    /// It must have none.
    Refuse,
    /// They are deleted once it cannot be recovered.
    Delete,
}

pub(super) async fn define_tenant(
    session: &Arc<Session>,
    definition: &Definition,
) -> Result<Output> {
    match definition {
        Definition::CreateTenant { name, if_not_exists, options } => {
            session.check(Need::Administer)?;
            check_removed_setting(session, options.removed_setting.as_deref())?;
            if *if_not_exists && session.catalog().tenant(name).is_some() {
                return Ok(skip(session, "tenant", name, "already exists", "CREATE TENANT"));
            }
            check_name(name)?;
            check_hides_no_database(session, name)?;
            let create = Command::CreateTenant {
                name: name.clone(),
                comment: options.comment.clone().unwrap_or_default(),
                drop_after_ns: options.drop_after,
                limits: options.limits.unwrap_or_default(),
                rates: options.rates.clone().unwrap_or_default(),
            };
            if options.has_separate_databases {
                return crate::postgres::create_tenant(session, name, create).await;
            }
            submit(session, create, "CREATE TENANT").await
        }
        Definition::AlterTenant { name, action } => alter_tenant(session, name, action).await,
        Definition::DropTenant { name, if_exists, cascade, after } => {
            session.check(Need::Administer)?;
            let files = if *cascade { Files::Delete } else { Files::Refuse };
            match session.catalog().tenant(name) {
                Some(tenant) => Box::pin(remove(session, tenant, files, *after)).await,
                None if *if_exists => {
                    Ok(skip(session, "tenant", name, "does not exist", "DROP TENANT"))
                }
                None => Err(missing("tenant", name)),
            }
        }
        Definition::RecoverTenant { name, if_exists } => {
            recover_tenant(session, name, *if_exists).await
        }
        _ => Err(Error::internal("a tenant was expected")),
    }
}

pub(crate) fn check_name(name: &str) -> Result<()> {
    if name.contains(char::is_control) {
        let message = format!("the name of tenant {name:?} has a control character");
        return Err(Error::new("42602", message).hint("leave out line breaks and tabs"));
    }
    Ok(())
}

/// Refuses the name of a database of the first tenant, because its clients would land in the new
/// tenant. An old dump may have both, and creates the database first.
fn check_hides_no_database(session: &Session, name: &str) -> Result<()> {
    let catalog = session.catalog();
    let first = catalog.tenant(meta::FIRST_TENANT);
    let is_taken = first.is_some_and(|first| catalog.database(first.id, name).is_some());
    if !is_taken || catalog.tenant(name).is_some() || session.restores_old_dump() {
        return Ok(());
    }
    let message = format!(
        "tenant \"{}\" has a database \"{name}\", whose clients would connect to the new tenant",
        meta::FIRST_TENANT
    );
    Err(Error::new(sqlstate::DUPLICATE_DATABASE, message).hint("choose another name"))
}

async fn alter_tenant(session: &Arc<Session>, name: &str, action: &TenantAction) -> Result<Output> {
    let catalog = session.catalog();
    let own = catalog.tenant(name).filter(|tenant| tenant.id == session.identity().tenant);
    // An owner changes its own tenant, an administrator any; limits are set to it, not by it.
    let by_owner = match action {
        TenantAction::Set(options) => {
            options.limits.is_none() && options.rates.is_none() && options.drop_after.is_none()
        }
        TenantAction::UnsetLimits | TenantAction::UnsetLimit(_) | TenantAction::UnsetDropAfter => {
            false
        }
        TenantAction::AddUser { .. } | TenantAction::RemoveUser(_) => true,
    };
    session.check(if own.is_some() && by_owner { Need::Govern } else { Need::Administer })?;
    let tenant = catalog.tenant(name).ok_or_else(|| missing("tenant", name))?;
    let options = |options: TenantOptions, unset_drop_after| TenantChange::Options {
        comment: options.comment,
        drop_after_ns: options.drop_after,
        unset_drop_after,
        limits: options.limits,
        rates: options.rates,
    };
    let change = match action {
        TenantAction::Set(set) if set.has_separate_databases => {
            return Err(Error::unsupported("a change of a tenant's mode")
                .hint("create another tenant, and copy with pg_dump"));
        }
        TenantAction::AddUser { .. } | TenantAction::RemoveUser(_) => {
            return Box::pin(crate::postgres::change_member(session, tenant.id, action)).await;
        }
        TenantAction::Set(set) => {
            let limits = changed_limits(tenant.limits, set)?;
            options(TenantOptions { limits, ..set.clone() }, false)
        }
        TenantAction::UnsetLimit(limit) => {
            let mut limits = tenant.limits;
            set_limit(&mut limits, limit, None)?;
            options(TenantOptions { limits: Some(limits), ..TenantOptions::default() }, false)
        }
        TenantAction::UnsetLimits => {
            let limits = Some(ObjectLimits::default());
            let rates = Some(Rates::new());
            options(TenantOptions { limits, rates, ..TenantOptions::default() }, false)
        }
        TenantAction::UnsetDropAfter => options(TenantOptions::default(), true),
    };
    if let TenantAction::Set(options) = action {
        check_removed_setting(session, options.removed_setting.as_deref())?;
    }
    session.submit_all(vec![Command::AlterTenant { tenant: tenant.id, change }]).await?;
    Ok(Output::Done("ALTER TENANT"))
}

/// Returns all limits of a tenant after SET, if that names any.
fn changed_limits(old: ObjectLimits, set: &TenantOptions) -> Result<Option<ObjectLimits>> {
    let Some(new) = set.limits else { return Ok(None) };
    let mut limits = if set.replaces_limits { ObjectLimits::default() } else { old };
    for (name, value) in new.named().filter(|(_, value)| value.is_some()) {
        set_limit(&mut limits, name, value)?;
    }
    Ok(Some(limits))
}

/// Drops a tenant, or hides it for a while. The caller checks privileges.
pub(crate) async fn remove(
    session: &Session,
    tenant: &meta::Tenant,
    files: Files,
    after: Option<i64>,
) -> Result<Output> {
    let (id, after, runtime) = (tenant.id, after.or(tenant.drop_after_ns), session.database());
    let command = match after {
        None => Command::DropTenant { tenant: id },
        Some(after) => {
            Command::HideTenant { tenant: id, drop_at: runtime.old_by_ns().saturating_add(after) }
        }
    };
    // No folder is marked whose tenant cannot be dropped.
    session.catalog().with(&command).map_err(storage_error)?;
    let folder = TenantFolder::find(runtime, tenant).await;
    let may_have_files = !(folder.holders.is_empty() && folder.silent.is_empty());
    match files {
        Files::Refuse => check_has_no_files(session, tenant, &folder)?,
        Files::Delete if may_have_files => folder.mark(runtime).await?,
        Files::Delete => {}
    }
    if after.is_none() {
        wait_for_archives(session, |one| one.tenant == id).await;
    }
    let output = submit(session, command, "DROP TENANT").await?;
    // In a transaction, the tenant goes only at COMMIT.
    if !folder.holders.is_empty() && runtime.catalog().tenant_by_id(id).is_none() {
        folder.wait_until_deleted(runtime).await;
    }
    Ok(output)
}

/// Refuses to leave the rows of a tenant on a disk. They may also be its only backup.
fn check_has_no_files(
    session: &Session,
    tenant: &meta::Tenant,
    folder: &TenantFolder,
) -> Result<()> {
    let (name, quoted) = (&tenant.name, quoting::name(&tenant.name));
    let remedy = match tenant.first() == tenant.id {
        true => format!("DROP TENANT {quoted} CASCADE deletes the folder"),
        false => format!("DROP DATABASE {quoted} WITH (FORCE) deletes the folder"),
    };
    if let Some(node) = folder.holders.first() {
        let message = format!(
            "cannot drop tenant \"{name}\" because its folder \"{}\" has files on node {node}",
            folder.name
        );
        return Err(Error::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .hint(format!("move the files that you need out of files.folder: {remedy}")));
    }
    // A node that is down must not keep a tenant from being dropped.
    for node in &folder.silent {
        session.notice(Notice::plain(format!(
            "node {node} does not answer: any files in its folder \"{}\" stay there",
            folder.name
        )));
    }
    Ok(())
}

async fn recover_tenant(session: &Session, name: &str, if_exists: bool) -> Result<Output> {
    session.check(Need::Administer)?;
    let catalog = session.catalog();
    match catalog.named_tenant(name).filter(|one| one.drop_at.is_some()) {
        Some(tenant) => {
            let recover = Command::RecoverTenant { tenant: tenant.id };
            submit(session, recover, "RECOVER TENANT").await
        }
        None if if_exists => Ok(skip(session, "tenant", name, "is not dropped", "RECOVER TENANT")),
        None => Err(not_dropped("tenant", "3D000", name)),
    }
}
