//! Users and their privileges on databases, by the statements of SQL.

use std::sync::Arc;

use influxql::{Privilege, Series, Value};
use meta::{Level, Securable, SecurableKind, User};
use model::sqlstate;
use runtime::access::Need;
use runtime::access::postgres::Actor;
use runtime::access::scram::Verifier;
use session::Session;
use sql::fragment::Fragment;
use sql::statement::Statement;
use values::error::{Error, Result};

use super::{define, listing, policies};

/// Runs SHOW USERS.
pub(super) fn list(session: &Session) -> Result<Vec<Series>> {
    session.check(Need::Administer)?;
    let catalog = session.catalog();
    let rows =
        catalog.users().map(|user| vec![user.name.as_str().into(), Value::Boolean(user.admin)]);
    Ok(vec![listing("", &["user", "admin"], rows)])
}

/// Runs SHOW GRANTS: what the user may do with whole databases.
pub(super) fn grants(session: &Session, name: &str) -> Result<Vec<Series>> {
    if name != session.user_name() {
        session.check(Need::Govern)?;
    }
    let (user, catalog) = (user(session, name)?, session.catalog());
    let databases = catalog.databases(session.identity().tenant);
    let rows = databases.filter(|one| !one.is_retention_policy()).filter_map(|database| {
        let privilege = match level_of(session, &user, database.id)? {
            Level::All => "ALL PRIVILEGES",
            level => level.sql(),
        };
        Some(vec![database.name.as_str().into(), privilege.into()])
    });
    Ok(vec![listing("", &["database", "privilege"], rows)])
}

/// Runs CREATE USER, which makes the user a member of the tenant. It may be repeated with the same terms.
pub(super) async fn create(
    session: &Arc<Session>,
    name: &str,
    password: &str,
    admin: bool,
) -> Result<()> {
    session.check(Need::Administer)?;
    if let Ok(existing) = user(session, name) {
        let verifier = existing.verifier.as_deref().and_then(Verifier::parse);
        if existing.admin != admin || !verifier.is_some_and(|known| known.matches(password)) {
            return Err(Error::new("42710", "user already exists"));
        }
    } else {
        let parts = [&Fragment::name(name), &Fragment::text(password), &truth(admin)];
        run(session, Fragment::fill("CREATE USER {0} PASSWORD {1} granted_admin = {2}", &parts))
            .await?;
    }
    let tenant = Fragment::name(&statements::postgres::own_tenant(session)?.name);
    let parts = [&tenant, &Fragment::name(name)];
    run(session, Fragment::fill("ALTER TENANT {0} ADD USER {1} AS member", &parts)).await
}

/// Runs DROP USER. Its grants on databases go with it.
pub(super) async fn remove(session: &Arc<Session>, name: &str) -> Result<()> {
    session.check(Need::Administer)?;
    let (user, catalog) = (user(session, name)?, session.catalog());
    let is_granted = |database: &&Arc<meta::Database>| {
        let acl = catalog.acl(Securable::Schema(database.id));
        acl.owner != user.id && acl.items.iter().any(|item| item.grantee == user.id)
    };
    for database in catalog.databases(session.identity().tenant).filter(is_granted) {
        on_database(session, "REVOKE ALL ON SCHEMA {0} FROM {1}", &database.name, name).await?;
    }
    run(session, Fragment::name(name).clause("DROP USER {0}")).await
}

/// Runs SET PASSWORD.
pub(super) async fn set_password(session: &Arc<Session>, name: &str, password: &str) -> Result<()> {
    alter(session, name, Fragment::text(password).clause("PASSWORD {0}")).await
}

/// Runs GRANT and REVOKE without a database.
pub(super) async fn set_admin(session: &Arc<Session>, name: &str, admin: bool) -> Result<()> {
    alter(session, name, truth(admin).clause("granted_admin = {0}")).await
}

/// Runs GRANT on a database, which replaces what the user had there.
pub(super) async fn grant(
    session: &Arc<Session>,
    name: &str,
    privilege: Privilege,
    database: &str,
) -> Result<()> {
    let (level, templates): (_, &[_]) = match privilege {
        Privilege::Read => (
            Level::Read,
            &["GRANT READ ON SCHEMA {0} TO {1}", "REVOKE WRITE ON SCHEMA {0} FROM {1}"],
        ),
        Privilege::Write => (
            Level::Write,
            &[
                "GRANT WRITE ON SCHEMA {0} TO {1}",
                "REVOKE CREATE ON SCHEMA {0} FROM {1}",
                "REVOKE REFERENCES, TRIGGER, ALTER ON ALL RELATIONS IN SCHEMA {0} FROM {1}",
            ],
        ),
        Privilege::All => {
            (Level::All, &["GRANT WRITE, CREATE, REFERENCES, TRIGGER, ALTER ON SCHEMA {0} TO {1}"])
        }
    };
    change_grants(session, name, database, templates, Some(level)).await
}

/// Runs REVOKE on a database.
pub(super) async fn revoke(
    session: &Arc<Session>,
    name: &str,
    privilege: Privilege,
    database: &str,
) -> Result<()> {
    let (left, template) = match privilege {
        Privilege::Write => (Some(Level::Read), "REVOKE WRITE ON SCHEMA {0} FROM {1}"),
        Privilege::Read | Privilege::All => (None, "REVOKE ALL ON SCHEMA {0} FROM {1}"),
    };
    change_grants(session, name, database, &[template], left).await
}

/// Runs statements after which a user is to have at most a level. Its roles must not give it more.
async fn change_grants(
    session: &Arc<Session>,
    name: &str,
    database: &str,
    templates: &[&'static str],
    most: Option<Level>,
) -> Result<()> {
    session.check(Need::Govern)?;
    let (user, database) = (user(session, name)?, policies::database(session, database)?);
    let catalog = session.catalog();
    let instance = catalog.instance(session.identity().tenant);
    let roles = instance.map(|instance| instance.inherited(user.id)).unwrap_or_default();
    let gives_more = |role: &&model::UserId| level_of_role(session, **role, database.id) > most;
    if let Some(role) = roles.iter().skip(1).find(gives_more) {
        let role = catalog.role_name(*role).unwrap_or_default();
        let message = format!("user \"{name}\" has more than that through role \"{role}\"");
        return Err(Error::new("55000", message).hint("use GRANT and REVOKE of SQL"));
    }
    for template in templates {
        on_database(session, template, &database.name, name).await?;
    }
    Ok(())
}

/// Returns the level that a user has on a database. That of an administrator is not listed.
fn level_of(session: &Session, user: &User, database: model::DatabaseId) -> Option<Level> {
    level_of_role(session, user.id, database).filter(|_| !user.admin)
}

fn level_of_role(
    session: &Session,
    role: model::UserId,
    database: model::DatabaseId,
) -> Option<Level> {
    let catalog = session.catalog();
    let actor = Actor::of(catalog.instance(session.identity().tenant)?, role);
    if actor.governs() {
        return Some(Level::All);
    }
    Level::within(actor.held(Securable::Schema(database)), SecurableKind::Schema)
}

async fn on_database(
    session: &Arc<Session>,
    template: &'static str,
    database: &str,
    user: &str,
) -> Result<()> {
    run(session, Fragment::fill(template, &[&Fragment::name(database), &Fragment::name(user)]))
        .await
}

async fn alter(session: &Arc<Session>, name: &str, option: Fragment) -> Result<()> {
    let alter = Fragment::fill("ALTER USER {0} WITH {1}", &[&Fragment::name(name), &option]);
    run(session, alter).await.map_err(|error| {
        if error.sqlstate == sqlstate::UNDEFINED_OBJECT { user_not_found() } else { error }
    })
}

async fn run(session: &Arc<Session>, statement: Fragment) -> Result<()> {
    match statement.statement()? {
        Statement::Definition(definition) => define(session, *definition).await,
        _ => Err(Error::internal("a definition was expected")),
    }
}

fn truth(is_so: bool) -> Fragment {
    Fragment::sql(if is_so { "true" } else { "false" })
}

fn user(session: &Session, name: &str) -> Result<Arc<User>> {
    session.catalog().user(name).cloned().ok_or_else(user_not_found)
}

fn user_not_found() -> Error {
    Error::new("42704", "user not found")
}
