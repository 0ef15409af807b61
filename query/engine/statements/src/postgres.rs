//! The statements of PostgreSQL mode: they find roles and objects, ask `access::postgres`, and submit commands.
//!
//! | module      | holds                                             |
//! |-------------|---------------------------------------------------|
//! | `roles`     | CREATE, ALTER and DROP ROLE, and grants of roles  |
//! | `grants`    | GRANT, REVOKE and ALTER DEFAULT PRIVILEGES        |
//! | `policies`  | row-level security, and the options of views      |
//! | `owners`    | OWNER TO, REASSIGN OWNED and DROP OWNED           |
//! | `databases` | databases, their settings, and schemas            |
//! | `templates` | a database that is the copy of another            |

mod databases;
mod grants;
mod owners;
mod policies;
mod roles;
mod templates;

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::{
    Catalog, Command, InstanceCommand, RoleChange, Securable, SecurableKind, SecurableName, Tenant,
};
use model::sqlstate::{INVALID_CATALOG_NAME, UNDEFINED_OBJECT, WRONG_OBJECT_TYPE};
use model::{DatabaseId, TenantId, UserId};
use runtime::access::Need;
use runtime::access::postgres::{Actor, instance_of_role};
use session::Session;
use session::write::ordinary::atomically;
use sql::statement::postgres::{PostgresDefinition, PostgresStatement, RoleName};
use sql::statement::routines::Signature;
use values::error::{Error, Result};

use crate::output::Output;
pub(crate) use databases::{change_member, create_tenant};
pub(crate) use policies::{options_of_view, restore_policies};

pub(crate) fn define<'a>(
    session: &'a Arc<Session>,
    definition: &'a PostgresDefinition,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        let work = || -> BoxFuture<'a, _> { Box::pin(apply(session, &definition.statement)) };
        if !sets_own_password(session, definition) {
            session.check(Need::See)?;
        }
        if definition.statement.commits_by_itself() {
            databases::refuse_in_block(session, definition.tag)?;
            work().await?;
        } else {
            atomically(session, DatabaseId::default(), work).await?;
        }
        Ok(Output::Done(definition.tag))
    })
}

/// Returns whether a role that must change its password may run a statement.
pub(crate) fn sets_own_password(session: &Session, definition: &PostgresDefinition) -> bool {
    matches!(&definition.statement, PostgresStatement::AlterRole(role, options)
        if options.are_personal() && options.user.password.is_some() && !matches!(role, RoleName::Named(name) if *name != session.user))
}

/// Returns whether the statements before this one in its message are committed first. A role's name is free only after that.
pub(crate) fn divides_message(session: &Session, statement: &PostgresStatement) -> bool {
    let exists = |catalog: &Catalog| match statement {
        PostgresStatement::CreateRole { name, .. } => catalog.user(name).is_some(),

        _ => false,
    };
    statement.commits_by_itself()
        || (exists(&session.database().catalog()) && !exists(&session.catalog()))
}

/// Runs a statement in the open transaction.
pub(crate) async fn apply(session: &Arc<Session>, statement: &PostgresStatement) -> Result<()> {
    use PostgresStatement as Sql;
    if let (Sql::CreateDatabase(new), false) = (statement, session.is_postgres_mode()) {
        return Box::pin(databases::create_instance(session, new)).await;
    }
    let catalog = session.catalog();
    let mut draft = Draft::new(session, &catalog)?;
    match statement {
        Sql::CreateRole { name, if_not_exists, options, grants } => {
            Box::pin(draft.create_role(name, *if_not_exists, options, grants)).await?
        }
        Sql::AlterRole(role, options) => Box::pin(draft.alter_role(role, options)).await?,
        Sql::RenameRole(role, name) => draft.rename_role(role, name)?,
        Sql::DropRoles { names, if_exists } => {
            names.iter().try_for_each(|name| draft.drop_role(name, *if_exists))?
        }
        Sql::Partition(own) => return crate::ddl::partitions::run(session, own).await,
        Sql::Protect(own) => Box::pin(draft.protect(own, policies::Origin::User)).await?,
        Sql::GrantRole(grant) => draft.grant_roles(grant)?,
        Sql::Setting { role, database, change } => {
            draft.store_setting(role.as_ref(), database.as_deref(), change)?
        }
        Sql::Grant(objects, grant) => draft.grant(objects, grant)?,
        Sql::DefaultPrivileges { roles, schemas, grant } => {
            draft.grant_by_default(roles, schemas, grant)?
        }
        Sql::Owner { kind, object, if_exists, role } => match draft.find(*kind, object) {
            Err(error) if *if_exists && error.names_unknown() => {
                draft.skip("relation", &object.name.join("."), "does not exist")
            }
            found => draft.alter_owner(found?, role)?,
        },
        Sql::ReassignOwned(from, to) => draft.reassign(from, to)?,
        Sql::DropOwned { roles, cascade } => {
            return Box::pin(draft.drop_owned(roles, *cascade)).await;
        }
        Sql::CreateDatabase(new) => Box::pin(draft.create_database(new)).await?,
        Sql::AlterDatabase(name, changes) => Box::pin(draft.alter_database(name, changes)).await?,
        Sql::CommentOnDatabase(name, text) => draft.comment_on_database(name, text)?,
        Sql::DropDatabase { name, if_exists, is_forced } => {
            Box::pin(draft.drop_database(name, *if_exists, *is_forced)).await?
        }
        Sql::CreateSchema { name, if_not_exists, owner, options } => {
            Box::pin(draft.create_schema(name.as_deref(), *if_not_exists, owner.as_ref(), options))
                .await?
        }
        Sql::DropSchemas { names, if_exists, cascade } => {
            Box::pin(draft.drop_schemas(names, *if_exists, *cascade)).await?
        }
    }
    draft.submit().await
}

/// The commands of one statement, as they are gathered.
struct Draft<'a> {
    session: &'a Arc<Session>,
    catalog: &'a Catalog,
    tenant: TenantId,
    /// The current role.
    actor: Actor<'a>,
    commands: Vec<Command>,
}

impl<'a> Draft<'a> {
    fn new(session: &'a Arc<Session>, catalog: &'a Catalog) -> Result<Self> {
        let who = session.identity();
        let instance =
            catalog.instance(who.tenant).ok_or_else(|| no_database(&session.tenant_name()))?;
        let mut actor = Actor::of(instance, who.user);
        // It may be confined. After this check, COMMIT also notices if it is no administrator any more.
        actor.is_admin = actor.is_admin && session.check(Need::Administer).is_ok();
        Ok(Self { session, catalog, tenant: who.tenant, actor, commands: Vec::new() })
    }

    async fn submit(&mut self) -> Result<()> {
        self.session.submit_all(std::mem::take(&mut self.commands)).await
    }

    fn skip(&self, what: &str, name: &str, because: &str) {
        crate::ddl::skip(self.session, what, name, because, "");
    }

    fn change_role(&mut self, role: UserId, change: RoleChange) {
        self.commands.push(Command::Instance(InstanceCommand::AlterRole(
            self.tenant,
            role,
            change,
        )));
    }

    /// Finds a role of the instance.
    fn role(&self, role: &RoleName) -> Result<UserId> {
        let name = match role {
            RoleName::Current => return Ok(self.actor.id),
            RoleName::Public => return Err(no_role("public")),
            RoleName::Session => self.session.settings.lock().session_user().to_owned(),
            RoleName::Named(name) => name.clone(),
        };
        self.actor.instance.role_named(&name).ok_or_else(|| no_role(&name))
    }

    /// Finds a role that gets a database or a privilege on one. An administrator may name another user, who joins the instance.
    fn admitted(&mut self, role: &RoleName) -> Result<UserId> {
        let found = self.role(role);
        let (Err(_), RoleName::Named(name), true) = (&found, role, self.actor.is_admin) else {
            return found;
        };
        let user = self.catalog.user(name).ok_or_else(|| no_role(name))?.id;
        check_is_of_no_instance(self.catalog, user)?;
        self.change_role(user, RoleChange::Admit);
        Ok(user)
    }

    fn database(&self, name: &str) -> Result<&'a Tenant> {
        let found = self.actor.instance.databases().find(|one| one.name == name);
        found.map(AsRef::as_ref).ok_or_else(|| no_database(name))
    }

    /// Finds an object. One in a schema takes USAGE on that.
    fn find(&self, kind: SecurableKind, object: &Signature) -> Result<Securable> {
        let (session, name) = (self.session, object.name.join("."));
        let found = match kind {
            SecurableKind::Database => return Ok(Securable::Database(self.database(&name)?.id)),
            SecurableKind::Schema => {
                return Ok(Securable::Schema(session.user_database(&name)?.id));
            }
            SecurableKind::Table | SecurableKind::Sequence => Securable::Relation(
                crate::lock::relation_object(session, &object.name)?.table.unwrap_or_default(),
            ),
            SecurableKind::Function => {
                let (database, routine) = routines::define::named(session, object)?;
                Securable::Function(database.id, routine.number)
            }
            SecurableKind::Type => {
                let named = session.database_of_enum(&object.name).zip(object.name.last());
                let found = named.and_then(|(schema, own)| {
                    self.catalog.securable(&SecurableName::Type(schema.id, own.clone()))
                });
                found.ok_or_else(|| {
                    Error::new(UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
                })?
            }
        };
        let is_relation = matches!(found, Securable::Relation(_));
        let schema =
            self.catalog.schema_of(found).filter(|id| is_relation || *id != DatabaseId::TEMPORARY);
        let schema = schema
            .ok_or_else(|| Error::unsupported("an owner or a privilege of a temporary function"))?;
        self.actor.check_holds(Securable::Schema(schema), meta::Privileges::USAGE)?;
        if kind == SecurableKind::Sequence && self.catalog.kind_of(found) != kind {
            return Err(Error::new(WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence")));
        }
        Ok(found)
    }
}

/// Refuses the role of another instance. A script whose CREATE ROLE has failed would give it a customer's data.
fn check_is_of_no_instance(catalog: &Catalog, user: UserId) -> Result<()> {
    let Some(role) = catalog.user_by_id(user) else { return Ok(()) };
    let Some(other) = instance_of_role(catalog, role) else { return Ok(()) };
    let message =
        format!("role \"{}\" belongs to the instance of database \"{}\"", role.name, other.name);
    Err(Error::new(UNDEFINED_OBJECT, message).hint("connect to that database, choose another role, or share this one by ALTER TENANT … ADD USER"))
}

fn no_role(name: &str) -> Error {
    Error::new(UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
}

fn no_database(name: &str) -> Error {
    Error::new(INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}
