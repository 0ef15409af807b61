//! The statements about roles, privileges and separate databases: they find roles and objects, ask
//! `access::postgres`, and submit commands.
//!
//! | module        | holds                                              |
//! |---------------|----------------------------------------------------|
//! | `roles`       | CREATE, ALTER and DROP ROLE, and grants of roles   |
//! | `credentials` | passwords and the other options of users           |
//! | `members`     | how users enter and leave a tenant                 |
//! | `grants`      | GRANT, REVOKE and ALTER DEFAULT PRIVILEGES         |
//! | `shorthand`   | the privileges that READ, WRITE and ALL stand for  |
//! | `policies`    | row-level security, and the options of views       |
//! | `owners`      | OWNER TO, REASSIGN OWNED and DROP OWNED            |
//! | `databases`   | databases, their settings, and schemas             |
//! | `templates`   | a database that is the copy of another             |

mod credentials;
mod databases;
mod grants;
mod members;
mod owners;
mod policies;
mod roles;
mod shorthand;
mod templates;

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::{
    Catalog, Command, Formats, InstanceCommand, RoleChange, Securable, SecurableKind,
    SecurableName, Tenant,
};
use model::sqlstate::{INVALID_CATALOG_NAME, UNDEFINED_OBJECT, WRONG_OBJECT_TYPE};
use model::{DatabaseId, TenantId, UserId};
use runtime::access::Need;
use runtime::access::postgres::Actor;
use session::Session;
use session::write::ordinary::atomically;
use sql::statement::postgres::{PostgresDefinition, PostgresStatement, RoleName};
use sql::statement::routines::Signature;
use values::error::{Error, Result};

use crate::output::Output;
pub(crate) use databases::create_tenant;
pub(crate) use members::change_member;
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
        if options.are_personal() && options.user.password.is_some() && role.written().is_none_or(|name| name == session.user))
}

/// Returns whether the statements before this one in its message are committed first. A role's name is free only after that.
pub(crate) fn divides_message(session: &Session, statement: &PostgresStatement) -> bool {
    let exists = |catalog: &Catalog| match statement {
        PostgresStatement::CreateRole { name, .. } => {
            let first = catalog.quota_id(session.identity().tenant);
            catalog.user(name).or_else(|| catalog.scoped_role(first, name)).is_some()
        }
        _ => false,
    };
    statement.commits_by_itself()
        || (exists(&session.database().catalog()) && !exists(&session.catalog()))
}

/// Runs a statement in the open transaction.
pub(crate) async fn apply(session: &Arc<Session>, statement: &PostgresStatement) -> Result<()> {
    use PostgresStatement as Sql;
    if let Sql::CreateDatabase(new) = statement
        && new.begins_instance
    {
        return Box::pin(databases::create_instance(session, new)).await;
    }
    store_conversion(session).await;
    let catalog = session.catalog();
    let mut draft = Draft::new(session, &catalog)?;
    match statement {
        Sql::CreateRole { name, if_not_exists, options, grants } => {
            Box::pin(draft.create_role(name, *if_not_exists, options, grants)).await?
        }
        Sql::AlterRole(role, options) => draft.alter_role(role, options)?,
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
        Sql::Grant(parts) => {
            parts.iter().try_for_each(|(objects, grant)| draft.grant(objects, grant))?
        }
        Sql::DefaultPrivileges { roles, schemas, grant } => {
            draft.grant_by_default(roles, schemas, grant)?
        }
        Sql::Owner { kind, object, if_exists, role } => match draft.find(*kind, object) {
            Err(error) if *if_exists && error.names_unknown() => {
                draft.skip("relation", &object.name.join("."), "does not exist")
            }
            Err(error) if *kind == SecurableKind::Database => {
                // As `pg_dump --create` writes it of the database that it has just created.
                let other = catalog.tenant(&object.name.concat()).filter(|_| draft.actor.is_admin);
                let other = other.ok_or(error)?.id;
                draft = Draft::within(session, &catalog, other)?;
                draft.alter_owner(Securable::Database(other), role)?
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

/// Has old roles converted for good, if all nodes read the result by now. They get other ids by that.
async fn store_conversion(session: &Session) {
    if session.database().meta().catalog().has_old_roles() {
        session.database().cluster().enable_formats(Formats::TENANT_ROLES).await;
    }
}

/// Returns the tenant of a session.
pub fn own_tenant(session: &Session) -> Result<Arc<Tenant>> {
    let tenant = session.catalog().tenant_by_id(session.identity().tenant).cloned();
    tenant.ok_or_else(|| Error::new(INVALID_CATALOG_NAME, "the tenant of this session was dropped"))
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
        Self::within(session, catalog, session.identity().tenant)
    }

    /// Only an administrator may name another tenant than its own.
    fn within(session: &'a Arc<Session>, catalog: &'a Catalog, tenant: TenantId) -> Result<Self> {
        let instance =
            catalog.instance(tenant).ok_or_else(|| no_database(&session.tenant_name()))?;
        let mut actor = Actor::of(instance, session.identity().user);
        // It may be confined. After this check, COMMIT also notices if it is no administrator any more.
        actor.is_admin = actor.is_admin && session.check(Need::Administer).is_ok();
        Ok(Self { session, catalog, tenant, actor, commands: Vec::new() })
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
            RoleName::Named(name) | RoleName::User(name) => name.clone(),
        };
        self.actor.instance.role_named(&name).ok_or_else(|| no_role(&name))
    }

    fn database(&self, name: &str) -> Result<&'a Tenant> {
        let own = self.actor.instance.tenant;
        let found = self.actor.instance.databases().find(|one| one.name == name).map(AsRef::as_ref);
        let is_alias = || !self.session.is_stand_in && self.session.tenant_name() == name;
        found.or_else(|| is_alias().then_some(own)).ok_or_else(|| no_database(name))
    }

    /// Finds an object. One in a schema takes USAGE on that.
    fn find(&self, kind: SecurableKind, object: &Signature) -> Result<Securable> {
        let (session, name) = (self.session, object.name.join("."));
        let found = match kind {
            SecurableKind::Database if !session.has_separate_databases() => {
                let schema = session.user_database(&name).map(|one| Securable::Schema(one.id));
                let tenant = self.database(&name).map(|one| Securable::Database(one.id));
                return schema.or_else(|error| tenant.map_err(|_| error));
            }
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
        // A dump sets the role of each grantor, which may have lost the use of the schema since.
        if !(session.restores_ddl() && session.login_governs()) {
            self.actor.check_holds(Securable::Schema(schema), meta::Privileges::USAGE)?;
        }
        if kind == SecurableKind::Sequence && self.catalog.kind_of(found) != kind {
            return Err(Error::new(WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence")));
        }
        Ok(found)
    }
}

fn no_role(name: &str) -> Error {
    Error::new(UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
}

fn no_database(name: &str) -> Error {
    Error::new(INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}
