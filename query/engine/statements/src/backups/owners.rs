//! The owners of the objects that a restore brings into a database. They are found by their names.

use meta::{AclCommand, Command, Database, Excerpt, Securable};
use model::TableId;
use model::sqlstate::UNDEFINED_OBJECT;
use session::Session;
use values::error::{Error, Result};

fn owner_name(saved: &Excerpt, object: Securable) -> Option<&String> {
    let (_, acl) = saved.acls.iter().find(|(one, _)| *one == object)?;
    saved.role_names.get(&acl.owner)
}

/// Refuses a schema with a function that would run with the privileges of another role than its author.
pub(super) fn check_definers(session: &Session, saved: &Excerpt, schema: &Database) -> Result<()> {
    let catalog = session.catalog();
    let Some(instance) = catalog.instance(session.identity().tenant) else { return Ok(()) };
    for function in schema.routines.iter().filter(|one| one.is_security_definer) {
        let owner = owner_name(saved, Securable::Function(schema.id, function.number));
        if let Some(owner) = owner.filter(|name| instance.role_named(name).is_none()) {
            let message = format!(
                "role \"{owner}\", as which function \"{}\" runs, does not exist",
                function.name
            );
            return Err(Error::new(UNDEFINED_OBJECT, message).hint("create the role first"));
        }
    }
    Ok(())
}

/// Gives a restored table to its former owner, or else to that of the database.
pub(super) async fn give_table(
    session: &Session,
    saved: &Excerpt,
    old: TableId,
    new: &[String],
) -> Result<()> {
    let (catalog, tenant) = (session.catalog(), session.identity().tenant);
    let Some(instance) = catalog.instance(tenant) else { return Ok(()) };
    let (into, new) = session.split_table(new)?;
    let former = owner_name(saved, Securable::Relation(old));
    let owner = former.and_then(|name| instance.role_named(name));
    let owner = owner.unwrap_or_else(|| catalog.acl(Securable::Database(tenant)).owner);
    let table = meta::SecurableName::Relation(session.user_database(&into)?.id, new.to_owned());
    session
        .submit_all(vec![Command::Acl(table, AclCommand::Owner(meta::FIRST_USER_ID, owner))])
        .await
}

/// Gives a restored `postgres` without a password that of this cluster's first user.
pub(super) fn protect_founder(session: &Session, saved: &mut Excerpt) {
    let founder = saved.tenants.iter().find_map(|one| one.postgres.as_ref()?.founder);
    let own = session.catalog().user(meta::FIRST_USER).and_then(|user| user.verifier.clone());
    if let Some(user) = saved.users.iter_mut().find(|user| Some(user.id) == founder) {
        user.verifier = user.verifier.take().or(own);
    }
}
