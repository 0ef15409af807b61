//! The row-level security of restored tables.
//!
//! Invariant: no role sees more rows of a restored table than it saw of the original.

use backup::NewTable;
use catalog::uses::names::renamed;
use meta::{
    AclCommand, Command, Excerpt, PUBLIC_ROLE, RowSecurity, Securable, SecurableName, Table,
    TextForm,
};
use model::UserId;
use model::sqlstate::UNDEFINED_OBJECT;
use session::Session;
use sql::policy_queries::{self, Renaming};
use values::error::{Error, Result};

/// Refuses a table of a backup whose policies could not protect its rows here.
pub(super) fn check(session: &Session, saved: &Excerpt, table: &Table) -> Result<()> {
    let Some(rows) = security_of(saved, table).filter(|rows| rows.is_enabled) else {
        return Ok(());
    };
    // Such a role could be created later, and would then not be restricted.
    for policy in rows.policies.iter().filter(|policy| !policy.is_permissive) {
        let lost = policy.roles.iter().find(|role| role_here(session, saved, **role).is_none());
        if let Some(role) = lost.and_then(|role| saved.role_names.get(role)) {
            let message = format!(
                "role \"{role}\", which policy \"{}\" of table \"{}\" restricts, does not exist",
                policy.name, table.name
            );
            return Err(Error::new(UNDEFINED_OBJECT, message).hint("create the role first"));
        }
    }
    Ok(())
}

/// Returns the command that gives the copy of a table the policies of its original.
pub(super) fn restore(
    session: &Session,
    saved: &Excerpt,
    old: &Table,
    new: &NewTable,
) -> Result<Option<Command>> {
    check(session, saved, old)?;
    let rows = security_of(saved, old);
    let catalog = session.catalog();
    let from = saved.databases.iter().find(|one| one.id == old.database);
    let (Some(mut rows), Some(from), Some(into)) =
        (rows.cloned(), from, catalog.database_by_id(new.database))
    else {
        return Ok(None);
    };
    let moved = |_, path: &[String]| {
        (path == [from.name.as_str(), &new.name]).then(|| vec![into.name.clone(), new.name.clone()])
    };
    for policy in &mut rows.policies {
        policy.roles =
            policy.roles.iter().filter_map(|it| role_here(session, saved, *it)).collect();
        for text in policy.using.iter_mut().chain(&mut policy.check) {
            if old.name != new.name {
                let relation = [from.name.as_str(), &old.name];
                let own = policy_queries::renamed(text, relation, Renaming::Table(&new.name))?;
                *text = own.ok_or_else(|| {
                    let what = format!("policy \"{}\" on a table \"{}\"", policy.name, new.name);
                    Error::unsupported(what).hint("its condition uses that name: choose another")
                })?;
            }
            *text = renamed(&TextForm::Query, text, &moved)?;
        }
    }
    rows.policies.retain(|policy| !policy.roles.is_empty());
    let table = SecurableName::Relation(new.database, new.name.clone());
    Ok(Some(Command::Acl(table, AclCommand::Protect { old: None, new: Box::new(rows) })))
}

fn security_of<'a>(saved: &'a Excerpt, table: &Table) -> Option<&'a RowSecurity> {
    let (_, acl) = saved.acls.iter().find(|(one, _)| *one == Securable::Relation(table.id))?;
    Some(&acl.rows).filter(|rows| !rows.is_unset())
}

/// Finds a role of the backup by its name.
fn role_here(session: &Session, saved: &Excerpt, role: UserId) -> Option<UserId> {
    if role == PUBLIC_ROLE {
        return Some(role);
    }
    session.catalog().instance(session.identity().tenant)?.role_named(saved.role_names.get(&role)?)
}
