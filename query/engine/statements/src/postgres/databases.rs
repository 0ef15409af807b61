//! The databases of an instance, which are tenants; their stored settings; and their schemas.

use std::sync::Arc;
use std::time::Duration;

use catalog::settings::definition::is_retired;
use meta::{
    AclCommand, Catalog, Command, InstanceCommand, ModeChange, PUBLIC_ROLE, RoleChange, Securable,
    SecurableName, SettingChange, Tenant, TenantChange,
};
use model::sqlstate::{
    ACTIVE_SQL_TRANSACTION, DUPLICATE_DATABASE, DUPLICATE_SCHEMA, OBJECT_IN_USE, RESERVED_NAME,
};
use model::{TenantId, UserId};
use runtime::access::Need;
use runtime::access::postgres::denied;
use runtime::database::backends::Signal;
use runtime::database::messages;
use session::Session;
use session::state::notice::Notice;
use sql::statement::definition::DropSpelling;
use sql::statement::postgres::{NewDatabase, RoleName};
use sql::statement::{AlterDatabaseOption, Definition};
use values::error::{Error, Result};

use super::{Draft, no_role};
use crate::ddl::databases::{check_replicas, options_of, require_formats_of};
use crate::ddl::{self, tenants};
use crate::output::Output;

/// How long the connections of a database may take to close before it is dropped or renamed, as in PostgreSQL.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE_PAUSE: Duration = Duration::from_millis(50);

pub(super) fn refuse_in_block(session: &Session, what: &str) -> Result<()> {
    if !session.is_in_block() {
        return Ok(());
    }
    Err(Error::new(ACTIVE_SQL_TRANSACTION, format!("{what} cannot run inside a transaction block"))
        .hint("run it with autocommit on"))
}

/// Runs `CREATE TENANT … WITH mode = 'postgresql'`, whose other options are in `create`.
pub(crate) async fn create_tenant(
    session: &Session,
    name: &str,
    create: Command,
) -> Result<Output> {
    refuse_in_block(session, "CREATE TENANT with a mode")?;
    let begin = InstanceCommand::Begin {
        name: name.to_owned(),
        first: None,
        owner: session.identity().user,
        options: Vec::new(),
    };
    session
        .submit_all(vec![create, Command::Instance(begin)])
        .await
        .map(|()| Output::Done("CREATE TENANT"))
}

/// Runs `CREATE DATABASE … OWNER …` in a tenant without separate databases.
pub(super) async fn create_instance(session: &Session, new: &NewDatabase) -> Result<()> {
    session.check(Need::Administer)?;
    if let Some(template) = &new.template {
        return Err(Error::unsupported(format!("TEMPLATE {template} for a new instance"))
            .hint("connect to the instance of the template, or copy it with pg_dump"));
    }
    let owner = match &new.owner {
        Some(RoleName::Named(name)) => ddl::user_id(session, name)?,
        Some(RoleName::Public) => return Err(no_role("public")),
        _ => session.identity().user,
    };
    super::members::check_is_of_no_instance(&session.catalog(), owner)?;
    session.submit_all(creation(session, new, None, owner).await?).await
}

async fn creation(
    session: &Session,
    new: &NewDatabase,
    first: Option<TenantId>,
    owner: UserId,
) -> Result<Vec<Command>> {
    let catalog = session.catalog();
    if new.if_not_exists && catalog.tenant(&new.name).is_some() {
        ddl::skip(session, "database", &new.name, "already exists", "");
        return Ok(Vec::new());
    }
    check_new_name(session, &new.name)?;
    let mut options = new.options.clone();
    if !new.schema_options.is_empty() {
        if new.schema_options.iter().any(|one| {
            matches!(one, AlterDatabaseOption::ColdAfter(_) | AlterDatabaseOption::ColdStore(_))
        }) {
            return Err(Error::unsupported("cold storage as a default of schemas")
                .hint("set it with ALTER SCHEMA"));
        }
        let defaults = options_of(&new.schema_options, &catalog, TenantId::default())?;
        require_formats_of(session, &defaults).await?;
        check_replicas(defaults.replicas, &catalog)?;
        options.push(ModeChange::SchemaOptions(defaults));
    }
    if let Some(locale) = &new.collation {
        session.notice(Notice::warning(
            model::sqlstate::WARNING,
            format!("strings are ordered by their bytes, not by the locale \"{locale}\""),
        ));
    }
    let begin = InstanceCommand::Begin { name: new.name.clone(), first, owner, options };
    Ok(vec![Command::create_tenant(&new.name), Command::Instance(begin)])
}

/// Creates a schema, which others see at once. If the open transaction has dropped one of that name,
/// they see it under another name until COMMIT.
async fn add_schema(
    session: &Arc<Session>,
    name: &str,
    if_not_exists: bool,
    options: &[AlterDatabaseOption],
) -> Result<()> {
    let has_it = |catalog: &Catalog| catalog.database(session.identity().tenant, name).is_some();
    let is_replaced = has_it(&session.database().catalog()) && !has_it(&session.catalog());
    let first = if is_replaced {
        format!("_new_schema_{}", session.reserve_ids(1).await?)
    } else {
        name.to_owned()
    };
    let if_not_exists = if_not_exists && !is_replaced;
    ddl::define(
        session,
        &Definition::CreateDatabase {
            name: first.clone(),
            if_not_exists,
            options: options.to_vec(),
        },
    )
    .await?;
    if !is_replaced {
        return Ok(());
    }
    let (database, change) =
        (session.user_database(&first)?.id, meta::DatabaseChange::Name(name.to_owned()));
    session.submit_all(vec![Command::AlterDatabase { database, change }]).await
}

/// Refuses a name by which clients reach another database.
fn check_new_name(session: &Session, name: &str) -> Result<()> {
    tenants::check_name(name)?;
    let catalog = session.catalog();
    // A client that names no database asks for that of its user's name.
    if catalog.user(name).is_some_and(|user| user.admin) {
        session.check(Need::Administer)?;
    }
    let is_taken = [meta::POSTGRES, "template0", "template1"].contains(&name)
        || catalog.tenant(name).or_else(|| catalog.tenant(name.split_once('.')?.0)).is_some()
        || catalog
            .tenant(meta::FIRST_TENANT)
            .is_some_and(|first| catalog.database(first.id, name).is_some());
    if is_taken {
        Err(Error::new(DUPLICATE_DATABASE, format!("database \"{name}\" already exists")))
    } else {
        Ok(())
    }
}

impl<'a> Draft<'a> {
    pub(super) async fn create_database(&mut self, new: &NewDatabase) -> Result<()> {
        let owner = self.admitted(new.owner.as_ref().unwrap_or(&RoleName::Current))?;
        self.check_creates_databases("create")?;
        self.actor.check_member(owner)?;
        let first = self.actor.instance.tenant.first();
        self.commands.extend(creation(self.session, new, Some(first), owner).await?);
        match new.template.as_ref().filter(|_| self.catalog.tenant(&new.name).is_none()) {
            Some(template) => self.submit_as_copy(new, self.own_database(template)?).await,
            None => Ok(()),
        }
    }

    pub(super) async fn alter_database(
        &mut self,
        name: &str,
        changes: &[ModeChange],
    ) -> Result<()> {
        let tenant = self.own_database(name)?;
        for change in changes {
            if tenant.id == self.tenant
                && matches!(change, ModeChange::Name(_) | ModeChange::Closed(true))
            {
                return Err(Error::unsupported("renaming or closing the current database")
                    .hint("connect to another"));
            }
            if let ModeChange::Name(to) = change {
                self.check_creates_databases("rename")?;
                // The settings know an instance by this name.
                if tenant.first() == tenant.id {
                    self.session.check(Need::Administer)?;
                }
                check_new_name(self.session, to)?;
                self.wait_until_unused(tenant, false).await?;
            }
            self.commands
                .push(Command::Instance(InstanceCommand::Alter(tenant.id, change.clone())));
        }
        Ok(())
    }

    pub(super) fn comment_on_database(&mut self, name: &str, text: &str) -> Result<()> {
        let (tenant, change) =
            (self.own_database(name)?.id, TenantChange::Comment(text.to_owned()));
        self.commands.push(Command::AlterTenant { tenant, change });
        Ok(())
    }

    pub(super) async fn drop_database(
        &mut self,
        name: &str,
        if_exists: bool,
        is_forced: bool,
    ) -> Result<()> {
        if if_exists && self.database(name).is_err() {
            self.skip("database", name, "does not exist");
            return Ok(());
        }
        let tenant = self.own_database(name)?;
        if tenant.id == self.tenant {
            return Err(Error::new(OBJECT_IN_USE, "cannot drop the currently open database"));
        }
        if tenant.id == tenant.first() {
            return Err(Error::unsupported(format!(
                "dropping \"{name}\", which has the roles of the other databases,"
            )));
        }
        self.wait_until_unused(tenant, is_forced).await?;
        let files = if is_forced { tenants::Files::Delete } else { tenants::Files::Refuse };
        Box::pin(tenants::remove(self.session, tenant, files, None)).await.map(drop)
    }

    pub(super) fn store_setting(
        &mut self,
        role: Option<&RoleName>,
        database: Option<&str>,
        change: &SettingChange,
    ) -> Result<()> {
        let mut change = change.clone();
        if let SettingChange::One(name, value) = &mut change {
            (*name, *value) = self.session.settings.lock().storable(name, value.as_deref())?;
        }
        let user = role.map(|role| self.user(role)).transpose()?;
        if let Some(user) = user.filter(|user| user.id != self.actor.id) {
            self.actor.check_manages(user, "alter")?;
        }
        match (&change, user.filter(|user| !self.actor.instance.has(user))) {
            (SettingChange::One(name, _), _) if is_retired(name) => return Ok(()),
            (SettingChange::One(_, Some(_)), Some(user)) => self.check_may_enter_unasked(user)?,
            (_, Some(_)) => return Ok(()),
            _ => {}
        }
        if let Some(name) = database
            && self.database(name).is_err()
            && self.catalog.database(self.tenant, name).is_some()
        {
            return Err(Error::unsupported(format!("a stored setting of schema \"{name}\""))
                .hint("store it for a role, or for the whole tenant by its name"));
        }
        self.commands.push(Command::Instance(match (user, database) {
            (Some(user), None) => {
                InstanceCommand::AlterRole(self.tenant, user.id, RoleChange::Setting(change))
            }
            (Some(user), Some(name)) => InstanceCommand::Alter(
                self.database(name)?.id,
                ModeChange::Setting(user.id, change),
            ),
            (None, Some(name)) => InstanceCommand::Alter(
                self.own_database(name)?.id,
                ModeChange::Setting(PUBLIC_ROLE, change),
            ),
            (None, None) => {
                return Err(Error::unsupported("ALTER ROLE ALL for all databases")
                    .hint("use ALTER DATABASE"));
            }
        }));
        Ok(())
    }

    pub(super) async fn create_schema(
        &mut self,
        name: Option<&str>,
        if_not_exists: bool,
        owner: Option<&RoleName>,
        options: &[AlterDatabaseOption],
    ) -> Result<()> {
        let owner = self.grantee(owner.unwrap_or(&RoleName::Current))?;
        let name = name.or(self.catalog.role_name(owner)).unwrap_or_default().to_owned();
        self.session.check(Need::Extend)?;
        self.actor.check_member(owner)?;
        // A slash makes it a retention policy of another schema.
        if name.starts_with("pg_") || (name.contains('/') && self.session.has_separate_databases())
        {
            return Err(Error::new(RESERVED_NAME, format!("unacceptable schema name \"{name}\""))
                .hint("leave out the prefix pg_ and slashes"));
        }
        match (self.catalog.database(self.tenant, &name), if_not_exists) {
            (Some(_), true) => self.skip("schema", &name, "already exists"),
            (Some(_), false) => {
                return Err(Error::new(
                    DUPLICATE_SCHEMA,
                    format!("schema \"{name}\" already exists"),
                ));
            }
            (None, _) => {
                add_schema(self.session, &name, if_not_exists, options).await?;
                if owner != self.actor.id {
                    let acl = self.actor.instance.new_acl(meta::SecurableKind::Schema, None, owner);
                    self.commands.push(Command::Acl(
                        SecurableName::Schema(self.tenant, name),
                        AclCommand::Restore(acl),
                    ));
                }
            }
        }
        Ok(())
    }

    pub(super) async fn drop_schemas(
        &mut self,
        names: &[String],
        if_exists: bool,
        cascade: bool,
    ) -> Result<()> {
        let spelling = if cascade { DropSpelling::Cascade } else { DropSpelling::Restrict };
        for name in names {
            if if_exists && self.catalog.database(self.tenant, name).is_none() {
                self.skip("schema", name, "does not exist");
                continue;
            }
            ddl::define(
                self.session,
                &Definition::DropDatabase { name: name.clone(), if_exists, spelling, after: None },
            )
            .await?;
        }
        Ok(())
    }

    fn own_database(&self, name: &str) -> Result<&'a Tenant> {
        let tenant = self.database(name)?;
        self.actor.check_owns(Securable::Database(tenant.id)).map(|()| tenant)
    }

    fn check_creates_databases(&self, verb: &str) -> Result<()> {
        let refusal = || denied(format_args!("to {verb} database")).hint("this takes CREATEDB");
        self.actor.has(|own| own.creates_databases).then_some(()).ok_or_else(refusal)
    }

    async fn wait_until_unused(&self, tenant: &Tenant, terminates: bool) -> Result<()> {
        let (runtime, started) = (self.session.database(), tokio::time::Instant::now());
        loop {
            let pids = messages::connections(runtime, tenant.id).await;
            if pids.is_empty() {
                return Ok(());
            }
            if started.elapsed() > CLOSE_TIMEOUT {
                let message =
                    format!("database \"{}\" is being accessed by other users", tenant.name);
                return Err(Error::new(OBJECT_IN_USE, message)
                    .detail(format!("It has {} other sessions.", pids.len())));
            }
            for pid in if terminates { pids } else { Vec::new() } {
                messages::signal(runtime, self.session.identity(), pid, Signal::Terminate).await?;
            }
            tokio::time::sleep(CLOSE_PAUSE).await;
        }
    }
}
