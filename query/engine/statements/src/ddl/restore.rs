//! What statements mean in a restore, such as those with which `pg_dump --clean` clears its way.
//!
//! Scripts of pg_dump and pg_restore turn `check_function_bodies` off. In such a session a drop never removes more than
//! it would in PostgreSQL.

use catalog::settings::SavedSettings;
use session::owners::OWNER_SETTING;
use sql::statement::definition::DropSpelling;
use values::error::{Error, Result};
use values::quoting;

use crate::ddl::skip;
use crate::output::Output;
use runtime::access::Need;
use session::Session;
use session::state::notice::Notice;

/// Refuses to take a user of this cluster for the one of that name in a dump, whose tokens and
/// memberships it would get. The administrators of two clusters may have different passwords.
pub(crate) fn check_same_user(
    session: &Session,
    user: &meta::User,
    dumped: &sql::statement::definition::UserOptions,
) -> Result<()> {
    // A former member comes by its name alone, and gets neither.
    let Some(is_admin) = dumped.admin.filter(|_| session.restores_ddl()) else { return Ok(()) };
    let verifier = user.verifier.as_ref().filter(|verifier| !verifier.is_empty());
    let has_same_credentials = verifier == dumped.verifier.as_ref()
        && user.rsa_public_key.is_some() == dumped.rsa_public_key.is_some()
        && user.login == dumped.login.unwrap_or_default();
    if is_admin == user.admin && (is_admin || has_same_credentials) {
        return Ok(());
    }
    let message = format!("user \"{}\" already exists with other credentials", user.name);
    Err(Error::new(model::sqlstate::DUPLICATE_OBJECT, message)
        .hint("rename it here or in the dump; if it is the same user, remove its CREATE USER"))
}

/// While it lives, what the session creates belongs to the user that an old dump names.
pub(crate) struct NotedOwner<'a>(&'a Session, SavedSettings);

impl<'a> NotedOwner<'a> {
    /// If the session cannot give objects to that user, it only warns: the dump may go to another installation.
    pub(crate) fn begin(session: &'a Session, name: Option<&str>) -> Result<Option<Self>> {
        let Some(name) = name.filter(|_| session.restores_old_dump()) else { return Ok(None) };
        let noted = Self(session, session.settings.lock().save());
        session.set(OWNER_SETTING, Some(name))?;
        let Err(error) = session.new_owner() else { return Ok(Some(noted)) };
        let message = format!(
            "the view gets your privileges instead of those of \"{name}\": {}",
            error.message
        );
        session.notice(Notice::warning(model::sqlstate::WARNING, message));
        Ok(None)
    }
}

impl Drop for NotedOwner<'_> {
    fn drop(&mut self) {
        self.0.settings.lock().restore(&self.1);
    }
}

/// Answers the DROP DATABASE of `pg_dump --clean --create`, which means a tenant. Dropping one is left to the operator.
pub(super) fn drop_dumped_database(
    session: &Session,
    name: &str,
    if_exists: bool,
) -> Result<Output> {
    session.check(Need::Administer)?;
    match session.catalog().tenant(name) {
        Some(_) => Err(Error::unsupported("DROP DATABASE in a restore").hint(format!(
            "restore without --create, or run DROP TENANT {} first",
            quoting::name(name)
        ))),
        None if if_exists => Ok(skip(session, "tenant", name, "does not exist", "DROP DATABASE")),
        None => Err(super::missing("tenant", name)),
    }
}

/// Refuses to drop a database with its tables and views under RESTRICT, which is the default of
/// DROP SCHEMA.
pub(super) fn check_restricted_drop(
    session: &Session,
    database: &meta::Database,
    spelling: DropSpelling,
) -> Result<()> {
    let is_restricted = matches!(spelling, DropSpelling::Restrict | DropSpelling::Schema);
    let catalog = session.catalog();
    let tables = catalog.relations(database.id).map(|table| &table.name);
    let policies = catalog.policy_databases(database).map(|policy| &policy.name);
    let views = catalog.views(database.id).map(|view| &view.name);
    let types = database.enums.iter().map(|one| &one.name);
    let functions = database.routines.iter().map(|one| &one.name);
    let first = tables.chain(views).chain(policies).chain(types).chain(functions).next();
    let Some(first) = first.filter(|_| is_restricted) else { return Ok(()) };
    let message = format!("cannot drop schema \"{}\" because it has \"{first}\"", database.name);
    Err(Error::new("2BP01", message).hint("use DROP SCHEMA … CASCADE to drop its contents too"))
}
