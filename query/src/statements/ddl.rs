//! Definitions: checks who asks, names what is meant, and lets the catalog decide.

mod databases;
mod ordinary;
mod primary_key;
mod restore;
mod tables;
mod tenants;
mod undecided;

use std::sync::Arc;

use meta::{Command, NewUser, User, UserChange};
use model::UserId;
use sql::statement::definition::{Definition, GrantedOn, UserAction, UserOptions};
use values::error::{Error, Result};

use crate::session::Session;
use crate::session::notice::Notice;
use crate::statements::output::Output;
use instance::access::public_key::PublicKey;
use instance::access::scram::make_verifier;
use instance::access::{Need, Object};
use instance::catalog::pg_catalog::listings::OWNER;

/// Runs a definition.
pub(crate) async fn define(session: &Arc<Session>, definition: &Definition) -> Result<Output> {
    use Definition as Def;
    match definition {
        Def::CreateTenant { .. }
        | Def::AlterTenant { .. }
        | Def::DropTenant { .. }
        | Def::RecoverTenant { .. } => session.define_tenant(definition).await,
        Def::CreateUser { .. } | Def::AlterUser { .. } | Def::DropUser { .. } => {
            session.define_user(definition).await
        }
        Def::CreateRole { name, if_not_exists, inherits } => {
            session.create_role(name, *if_not_exists, *inherits).await
        }
        Def::DropRole { name, .. } if session.has_role(name) => session.drop_role(name).await,
        Def::DropRole { name, if_exists } => {
            let (name, if_exists) = (name.clone(), *if_exists);
            session.define_user(&Def::DropUser { name, if_exists }).await
        }
        Def::CreateExternal(new) => session.create_external(new).await,
        Def::CreateView { name, columns, replace, query } => {
            session.create_view((name, columns), *replace, query).await
        }
        Def::DropView { names, if_exists } => session.drop_views(names, *if_exists).await,
        Def::Grant(statement) => session.grant(statement).await,
        Def::Membership(membership) => session.change_membership(membership).await,
        Def::CreateDatabase { .. }
        | Def::AlterDatabase { .. }
        | Def::DropDatabase { .. }
        | Def::RecoverDatabase { .. } => session.define_database(definition).await,
        Def::CreateTable { name, if_not_exists, columns, keyless, undecided, key_name } => {
            columns.iter().for_each(|column| session.note_widening(column));
            let columns = columns.iter().map(tables::new_column).collect();
            session
                .create_table(
                    (name, *if_not_exists),
                    columns,
                    (*keyless, key_name.clone()),
                    undecided.as_ref(),
                )
                .await
        }
        Def::Ordinary(ddl) => session.define_ordinary(ddl).await,
        Def::CreateTableLike { name, if_not_exists, like } => {
            session.create_table_like((name, *if_not_exists), like).await
        }
        Def::AlterTable { name, if_exists, actions, ordinary } => {
            Box::pin(session.alter_any_table((name, *if_exists), actions, ordinary)).await
        }
        Def::Owner { object, user } => session.set_owner(object, user.as_deref()),
        Def::DropTable { names, if_exists, cascade } => {
            match names.iter().any(|name| session.is_ordinary(name)) {
                true => session.drop_with_ordinary(names, (*if_exists, *cascade)).await,
                false => session.drop_tables(names, *if_exists).await,
            }
        }
    }
}

impl Session {
    pub(crate) async fn submit(&self, command: Command, tag: &'static str) -> Result<Output> {
        self.submit_all(vec![command]).await?;
        Ok(Output::Done(tag))
    }

    /// Does nothing, and says so.
    pub(crate) fn skip(&self, what: &str, name: &str, because: &str, tag: &'static str) -> Output {
        self.notice(Notice::plain(format!("{what} \"{name}\" {because}, skipping")));
        Output::Done(tag)
    }

    pub(crate) fn user_id(&self, name: &str) -> Result<UserId> {
        let catalog = self.catalog();
        catalog.user(name).map(|user| user.id).ok_or_else(|| missing("user", name))
    }

    /// Accepts the OWNER TO of dumps and migrations. Objects have no owner of their own, so it changes nothing.
    fn set_owner(&self, object: &GrantedOn, user: Option<&str>) -> Result<Output> {
        let (object, tag) = match object {
            GrantedOn::Table(name) => (self.relation_object(name)?, "ALTER TABLE"),
            // As `pg_dump --create` writes it of the tenant that it has just created.
            GrantedOn::Database(name)
                if self.user_database(name).is_err()
                    && self.check(Need::Administer).is_ok()
                    && self.catalog().tenant(name).is_some() =>
            {
                return Ok(self.ignore_owner(user, "ALTER DATABASE"));
            }
            GrantedOn::Database(name) => {
                (Object::database(self.user_database(name)?.id), "ALTER SCHEMA")
            }
        };
        self.check(Need::Define(object))?;
        Ok(self.ignore_owner(user, tag))
    }

    fn ignore_owner(&self, user: Option<&str>, tag: &'static str) -> Output {
        let user = user.unwrap_or(self.user_name());
        if user != OWNER {
            let message =
                format!("OWNER TO \"{user}\" has no effect: use GRANT to give privileges");
            self.notice(Notice::warning("01000", message));
        }
        Output::Done(tag)
    }

    async fn define_user(&self, definition: &Definition) -> Result<Output> {
        let catalog = self.catalog();
        match definition {
            Definition::CreateUser { name, if_not_exists, options } => {
                self.check(Need::Administer)?;
                if *if_not_exists && catalog.user(name).is_some() {
                    return Ok(self.skip("user", name, "already exists", "CREATE ROLE"));
                }
                let verifier = verifier_of(options)?;
                let rsa_public_key = public_key_of(options)?.flatten();
                let user = NewUser {
                    name: name.clone(),
                    verifier,
                    admin: options.admin.unwrap_or(false),
                    comment: options.comment.clone().unwrap_or_default(),
                    must_change_password: options.must_change_password.unwrap_or(false),
                    rsa_public_key,
                };
                self.submit(Command::CreateUser(user), "CREATE ROLE").await
            }
            Definition::AlterUser { name, action } => {
                let user = catalog.user(name).ok_or_else(|| missing("user", name));
                let own = user.as_ref().is_ok_and(|user| user.id == self.identity().user);
                // Everyone may change the own password and key, nothing else of the own.
                let only_proof = matches!(action, UserAction::Set(options)
                    if options.admin.is_none()
                        && options.comment.is_none()
                        && options.must_change_password.is_none());
                if !(own && only_proof) {
                    self.check(Need::Administer)?;
                }
                self.alter_user(user?, action).await
            }
            Definition::DropUser { name, if_exists } => {
                self.check(Need::Administer)?;
                match catalog.user(name) {
                    Some(user) => {
                        self.submit(Command::DropUser { user: user.id }, "DROP ROLE").await
                    }
                    None if *if_exists => {
                        Ok(self.skip("user", name, "does not exist", "DROP ROLE"))
                    }
                    None => Err(missing("user", name)),
                }
            }
            _ => Err(Error::internal("a user was expected")),
        }
    }

    async fn alter_user(&self, user: &Arc<User>, action: &UserAction) -> Result<Output> {
        let mut changes = Vec::new();
        match action {
            UserAction::Rename(name) => changes.push(UserChange::Rename(name.clone())),
            UserAction::Set(options) => {
                let verifier = verifier_of(options)?;
                let key = public_key_of(options)?;
                let done = verifier.is_some() && user.must_change_password;
                changes.extend(verifier.map(|verifier| UserChange::Verifier(Some(verifier))));
                changes.extend(key.map(UserChange::RsaPublicKey));
                changes.extend(done.then_some(UserChange::MustChangePassword(false)));
                changes.extend(options.comment.clone().map(UserChange::Comment));
                changes.extend(options.admin.map(UserChange::Admin));
                changes.extend(options.must_change_password.map(UserChange::MustChangePassword));
            }
        }
        let commands = changes.into_iter();
        let commands = commands.map(|change| Command::AlterUser { user: user.id, change });
        self.submit_all(commands.collect()).await?;
        Ok(Output::Done("ALTER ROLE"))
    }
}

/// Returns the verifier of a new password, or the one that is given.
fn verifier_of(options: &UserOptions) -> Result<Option<String>> {
    match (&options.password, &options.verifier) {
        (Some(_), Some(_)) => Err(Error::syntax("password and hash_password exclude each other")),
        (Some(password), None) => make_verifier(password).map(Some),
        (None, Some(verifier)) => match instance::access::scram::Verifier::parse(verifier) {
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
