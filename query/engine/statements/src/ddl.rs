//! Definitions: checks who asks, names what is meant, and lets the catalog decide.

pub(crate) mod api_tokens;
pub(crate) mod checked_rows;
pub(crate) mod comments;
mod continuous;
mod conversions;
pub(crate) mod databases;
pub(crate) mod dependents;
pub(crate) mod enums;
mod indexed_series;
pub(crate) mod kinds;
pub(crate) mod names;
pub(crate) mod ordinary;
pub(crate) mod partitions;
pub(crate) mod replacement;
pub(crate) mod restore;
pub mod retention;
pub(crate) mod series;
pub(crate) mod tables;
pub(crate) mod tenants;

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::{Command, NewUser, User, UserChange};
use model::UserId;
use sql::statement::definition::{Definition, GrantedOn, UserAction, UserOptions};
use values::error::{Error, Result};

use crate::ddl::ordinary::define_ordinary;
use crate::ddl::ordinary::drop_with_ordinary;
use crate::ddl::ordinary::is_defined;
use crate::external;
use crate::lock;
use crate::output::Output;
use crate::roles;
use crate::schedules;
use crate::snapshots;
use crate::views;
use catalog::pg_catalog::listings::OWNER;
use runtime::access::public_key::PublicKey;
use runtime::access::scram::make_verifier;
use runtime::access::{Need, Object};
use session::Session;
use session::state::notice::Notice;

/// Runs a definition.
pub fn define<'a>(
    session: &'a Arc<Session>,
    definition: &'a Definition,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(run_definition(session, definition))
}

#[allow(clippy::too_many_lines, reason = "one exhaustive match, with an arm for each definition")]
async fn run_definition(session: &Arc<Session>, definition: &Definition) -> Result<Output> {
    use Definition as Def;
    match definition {
        Def::CreateTenant { .. }
        | Def::AlterTenant { .. }
        | Def::DropTenant { .. }
        | Def::RecoverTenant { .. } => tenants::define_tenant(session, definition).await,
        Def::CreateUser { .. } | Def::AlterUser { .. } | Def::DropUser { .. } => {
            define_user(session, definition).await
        }
        Def::CreateToken(_) | Def::DropToken { .. } => {
            api_tokens::define(session, definition).await
        }
        Def::CreateRole { name, if_not_exists, inherits } => {
            roles::create_role(session, name, *if_not_exists, *inherits).await
        }
        Def::DropRole { name, .. } if roles::has_role(session, name) => {
            roles::drop_role(session, name).await
        }
        Def::DropRole { name, if_exists } => {
            let (name, if_exists) = (name.clone(), *if_exists);
            define_user(session, &Def::DropUser { name, if_exists }).await
        }
        Def::CreateExternal(new) => external::create_external(session, new).await,
        Def::CreateView { name, columns, replace, mark, owner, security, query } => {
            let _owner = restore::NotedOwner::begin(session, owner.as_deref())?;
            views::create_view(session, (name, columns), *replace, *security, query, *mark).await
        }
        Def::DropView { names, if_exists, cascade } => {
            views::drop_views(session, names, (*if_exists, *cascade)).await
        }
        Def::CreateRule(_)
        | Def::DropRule { .. }
        | Def::CreateAlert(_)
        | Def::DropAlert { .. }
        | Def::DropSchedule { .. } => Box::pin(schedules::define(session, definition)).await,
        Def::Source(source) => crate::sources::define(session, source).await,
        Def::ApplyRejects(apply) => crate::received::rejects::apply(session, apply).await,
        Def::Feed(feed) => Box::pin(snapshots::sent::define_feed(session, feed)).await,
        Def::Materialized(view) => Box::pin(snapshots::define(session, view)).await,
        Def::Postgres(own) => crate::postgres::define(session, own).await,
        Def::Grant(statement) => roles::grant(session, statement).await,
        Def::Membership(membership) => roles::change_membership(session, membership).await,
        Def::CreateDatabase { .. }
        | Def::AlterDatabase { .. }
        | Def::DropDatabase { .. }
        | Def::RecoverDatabase { .. } => databases::define_database(session, definition).await,
        Def::CreateTable(create) => Box::pin(tables::create_table(session, create)).await,
        Def::Ordinary(ddl) => define_ordinary(session, ddl).await,
        Def::CreateTableLike { name, if_not_exists, like } => {
            Box::pin(tables::create_table_like(session, (name, *if_not_exists), like)).await
        }
        Def::AlterTable { name, if_exists, has_only, actions } => {
            if *has_only {
                session::timescale::only::check_alter(session, name, actions)?;
            }
            let actions: Vec<_> =
                actions.iter().map(|one| crate::extensions::in_action(session, one)).collect();
            Box::pin(tables::alter_table(session, name, *if_exists, &actions)).await
        }
        Def::RenameDatabase { name, to, tag } => {
            names::rename_database(session, name, to).await.map(|()| Output::Done(tag))
        }
        Def::SetSchema(statement) => names::set_schema(session, statement).await,
        Def::Enum { names, action } => enums::define(session, names, action).await,
        Def::Comment { on, text } => comments::comment(session, on, text.clone()).await,
        Def::Owner { object, user } => set_owner(session, object, user.as_deref()),
        Def::DropTable { names, if_exists, cascade } => {
            match names.iter().any(|name| is_defined(session, name)) {
                true => drop_with_ordinary(session, names, (*if_exists, *cascade)).await,
                false => tables::drop_tables(session, names, (*if_exists, *cascade)).await,
            }
        }
    }
}

pub(crate) async fn submit(
    session: &Session,
    command: Command,
    tag: &'static str,
) -> Result<Output> {
    session.submit_all(vec![command]).await?;
    Ok(Output::Done(tag))
}

/// Does nothing, and says so.
pub(crate) fn skip(
    session: &Session,
    what: &str,
    name: &str,
    because: &str,
    tag: &'static str,
) -> Output {
    session.notice(Notice::plain(format!("{what} \"{name}\" {because}, skipping")));
    Output::Done(tag)
}

pub(crate) fn user_id(session: &Session, name: &str) -> Result<UserId> {
    let catalog = session.catalog();
    catalog.user(name).map(|user| user.id).ok_or_else(|| missing("user", name))
}

/// Accepts the OWNER TO of dumps and migrations. Objects have no owner of their own, so it changes nothing.
fn set_owner(session: &Session, object: &GrantedOn, user: Option<&str>) -> Result<Output> {
    let (object, tag) = match object {
        GrantedOn::Table(name) => (lock::relation_object(session, name)?, "ALTER TABLE"),
        // As `pg_dump --create` writes it of the tenant that it has just created.
        GrantedOn::Database(name)
            if session.user_database(name).is_err()
                && session.check(Need::Administer).is_ok()
                && session.catalog().tenant(name).is_some() =>
        {
            return Ok(ignore_owner(session, user, "ALTER DATABASE"));
        }
        GrantedOn::Database(name) => {
            (Object::database(session.user_database(name)?.id), "ALTER SCHEMA")
        }
    };
    session.check(Need::Define(object))?;
    Ok(ignore_owner(session, user, tag))
}

fn ignore_owner(session: &Session, user: Option<&str>, tag: &'static str) -> Output {
    let user = user.unwrap_or(session.user_name());
    if user != OWNER {
        let message = format!("OWNER TO \"{user}\" has no effect: use GRANT to give privileges");
        session.notice(Notice::warning("01000", message));
    }
    Output::Done(tag)
}

async fn define_user(session: &Session, definition: &Definition) -> Result<Output> {
    let catalog = session.catalog();
    match definition {
        Definition::CreateUser { name, if_not_exists, options } => {
            session.check(Need::Administer)?;
            check_removed_setting(session, options.removed_setting.as_deref())?;
            if let Some(user) = catalog.user(name).filter(|_| *if_not_exists) {
                restore::check_same_user(session, user, options)?;
                return Ok(skip(session, "user", name, "already exists", "CREATE ROLE"));
            }
            let verifier = verifier_of(options)?;
            let rsa_public_key = public_key_of(options)?.flatten();
            let user = NewUser {
                replication: options.replication.unwrap_or(false),
                no_login: false,
                name: name.clone(),
                verifier,
                admin: options.admin.unwrap_or(false),
                comment: options.comment.clone().unwrap_or_default(),
                must_change_password: options.must_change_password.unwrap_or(false),
                rsa_public_key,
                login: options.login.unwrap_or_default(),
            };
            submit(session, Command::CreateUser(user), "CREATE ROLE").await
        }
        Definition::AlterUser { name, action } => {
            let user = catalog.user(name).ok_or_else(|| missing("user", name));
            let own = user.as_ref().is_ok_and(|user| user.id == session.system.identity.user);
            // Everyone may change their own password and key, and nothing else.
            let is_personal = matches!(action, UserAction::Set(options)
                if options.admin.is_none()
                    && options.login.is_none()
                    && options.replication.is_none()
                    && options.comment.is_none()
                    && options.must_change_password.is_none());
            if !(own && is_personal) {
                session.check(Need::Administer)?;
            }
            alter_user(session, user?, action).await
        }
        Definition::DropUser { name, if_exists } => {
            session.check(Need::Administer)?;
            match catalog.user(name) {
                Some(user) => {
                    submit(session, Command::DropUser { user: user.id }, "DROP ROLE").await
                }
                None if *if_exists => {
                    Ok(skip(session, "user", name, "does not exist", "DROP ROLE"))
                }
                None => Err(missing("user", name)),
            }
        }
        _ => Err(Error::internal("a user was expected")),
    }
}

/// Checks a value of `cnosdb.dialect` for a user or a tenant. It is not stored.
fn check_removed_setting(session: &Session, value: Option<&str>) -> Result<()> {
    if value.is_none() || session.restores_old_dump() {
        return Ok(());
    }
    session.settings.lock().storable("cnosdb.dialect", value).map(drop)
}

pub(crate) async fn alter_user(
    session: &Session,
    user: &Arc<User>,
    action: &UserAction,
) -> Result<Output> {
    let mut changes = Vec::new();
    match action {
        UserAction::Rename(name) => changes.push(UserChange::Rename(name.clone())),
        UserAction::Set(options) => {
            check_removed_setting(session, options.removed_setting.as_deref())?;
            let verifier = verifier_of(options)?;
            let key = public_key_of(options)?;
            let done = verifier.is_some() && user.must_change_password;
            changes.extend(verifier.map(|verifier| UserChange::Verifier(Some(verifier))));
            changes.extend(key.map(UserChange::RsaPublicKey));
            changes.extend(done.then_some(UserChange::MustChangePassword(false)));
            changes.extend(options.comment.clone().map(UserChange::Comment));
            changes.extend(options.admin.map(UserChange::Admin));
            changes.extend(options.must_change_password.map(UserChange::MustChangePassword));
            changes.extend(options.replication.map(UserChange::Replication));
            changes.extend(options.login.map(UserChange::Login));
        }
    }
    let commands = changes.into_iter();
    let commands = commands.map(|change| Command::AlterUser { user: user.id, change });
    session.submit_all(commands.collect()).await?;
    Ok(Output::Done("ALTER ROLE"))
}

/// Returns the verifier of a new password, or the one that is given.
fn verifier_of(options: &UserOptions) -> Result<Option<String>> {
    match (&options.password, &options.verifier) {
        (Some(_), Some(_)) => Err(Error::syntax("password and hash_password exclude each other")),
        (Some(password), None) => make_verifier(password).map(Some),
        (None, Some(verifier)) => match runtime::access::scram::Verifier::parse(verifier) {
            Some(_) => Ok(Some(verifier.clone())),
            None => Err(Error::new("22023", "hash_password is no SCRAM-SHA-256 verifier")),
        },
        (None, None) => Ok(None),
    }
}

/// Returns the public key that is set, `Some(None)` where it is taken away.
fn public_key_of(options: &UserOptions) -> Result<Option<Option<String>>> {
    let Some(key) = &options.rsa_public_key else { return Ok(None) };
    if key.is_empty() {
        return Ok(Some(None));
    }
    PublicKey::parse(key)?;
    Ok(Some(Some(key.clone())))
}

fn missing(what: &str, name: &str) -> Error {
    let sqlstate = if what == "tenant" { "3D000" } else { "42704" };
    Error::new(sqlstate, format!("{what} \"{name}\" does not exist"))
}

fn not_dropped(what: &str, sqlstate: &'static str, name: &str) -> Error {
    Error::new(sqlstate, format!("no {what} \"{name}\" waits to be dropped"))
}
