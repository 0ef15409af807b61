//! Catalog changes of a session: submitted at once, or deferred until COMMIT.
//!
//! Databases, tenants and users are created at once even in a transaction, because buckets and later commands need
//! their ids. A rollback drops them again.

use std::sync::Arc;

use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::{Catalog, Command, InstanceCommand, Reply};
use model::ordinary::{OrdinaryTable, Relation};
use model::{DatabaseId, TableId, TableSchema, TenantId, UserId};
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::notice::Notice;
use catalog::deferred::{Deferred, catalog_conflict};
use catalog::temporary::{SavedTemporary, Temporary};

/// An object that a transaction has created at once.
#[derive(Clone, Copy, Debug)]
pub(super) enum Created {
    Database(DatabaseId),
    Tenant(TenantId),
    User(UserId),
}

/// Shows the session a catalog with more commands applied, until it is dropped.
pub struct Preview<'a> {
    session: &'a Session,
    before: Option<Arc<Deferred>>,
    temporary: Option<SavedTemporary>,
}

impl Drop for Preview<'_> {
    fn drop(&mut self) {
        self.session.system.set_deferred(self.before.take());
        if let Some(saved) = &self.temporary {
            self.session.temporary.restore(saved);
        }
    }
}

impl Session {
    pub fn preview(&self, commands: Vec<Command>) -> Result<Preview<'_>> {
        let (own, commands): (Vec<_>, Vec<_>) = commands.into_iter().partition(Temporary::takes);
        let commands = self.with_owners(commands)?;
        let temporary = (!own.is_empty()).then(|| self.temporary.save());
        let preview = Preview { session: self, before: self.deferred(), temporary };
        let shown =
            Deferred::extended(preview.before.as_deref(), &self.database.catalog(), commands)?;
        self.system.set_deferred(Some(Arc::new(shown)));
        self.temporary.apply(&self.catalog(), own, Some(self.identity().user)).map(|()| preview)
    }

    pub fn deferred(&self) -> Option<Arc<Deferred>> {
        self.system.deferred()
    }

    /// Applies all commands or none. In a transaction only this session sees them until COMMIT.
    pub fn submit_all(&self, commands: Vec<Command>) -> BoxFuture<'_, Result<()>> {
        use Command::{CreateDatabase, CreateTenant, CreateUser};
        Box::pin(async move {
            let (own, commands): (Vec<_>, Vec<_>) =
                commands.into_iter().partition(Temporary::takes);
            let warnings = self.warnings_of_views(&commands);
            let is_alone = commands.len() == 1;
            let commands = self.with_owners(self.with_pauses(commands).await?)?;
            match commands.as_slice() {
                [] => Ok(()),
                _ if self.held().is_none() => {
                    self.submit_now(commands).await.map_err(storage_error)
                }
                [
                    create @ (CreateDatabase { .. }
                    | CreateTenant { .. }
                    | CreateUser(_)
                    | Command::Instance(InstanceCommand::CreateRole { .. })),
                    ..,
                ] if is_alone => self.create_now(create, &commands).await,
                _ => self.defer(commands).await,
            }?;
            warnings.into_iter().for_each(|warning| self.notice(warning));
            self.temporary.apply(&self.catalog(), own, Some(self.identity().user))
        })
    }

    /// Returns the first of so many ids for relations. A rollback does not give them back.
    pub async fn reserve_ids(&self, count: u32) -> Result<TableId> {
        let reply = self.database.meta().submit(&Command::ReserveIds { count }).await;
        match reply.map_err(storage_error)? {
            Reply::Table(first) => Ok(first),
            _ => Err(Error::internal("the catalog reserved no ids")),
        }
    }

    /// Begins a job with a reserved id that changes a table, and ends with the transaction. `create` makes its copy.
    pub(crate) async fn begin_job(
        &self,
        id: TableId,
        table: &TableSchema,
        create: Option<Command>,
    ) -> Result<Arc<cluster::RunningJob>> {
        let (cluster, table) = (self.database.cluster(), (table.database, table.name.as_str()));
        let job = cluster.begin_job(id, meta::JobKind::Alter, table, create).await;
        let job = Arc::new(job.map_err(storage_error)?);
        self.transaction.lock().jobs.push(Arc::clone(&job));
        Ok(job)
    }

    /// Reserves spaces of an ordinary table at once, ahead of the transaction's deferred commands.
    pub(crate) async fn reserve_spaces(&self, table: &TableSchema, next_space: u32) -> Result<()> {
        let (shared, deferred, id) = (self.database.catalog(), self.deferred(), table.id);
        let own = deferred
            .as_ref()
            .map_or_else(|| Ok(Arc::clone(&shared)), |one| one.applied_to(&shared))?;
        let is_current = own.table_by_id(id).is_some_and(|own| own.version == table.version);
        let found = shared
            .table_by_id(id)
            .filter(|_| is_current)
            .and_then(|one| Some((one.version, one.ordinary()?.clone())));
        let (version, committed) = found
            .ok_or_else(|| catalog_conflict(format!("table \"{}\" was altered", table.name)))?;
        let change = meta::AlterTable::Define(Box::new(Relation::Table(OrdinaryTable {
            next_space,
            ..committed
        })));
        let commands = vec![
            Command::ExpectTable { table: id, version },
            Command::AlterTable { table: id, change },
        ];
        self.submit_now(commands).await.map_err(catalog_conflict)?;
        let followed = |deferred: &Arc<Deferred>| {
            let mut commands = deferred.commands();
            table_definitions::define::follow_reservation(&mut commands, id, next_space);
            Deferred::extended(None, &self.database.catalog(), commands).map(Arc::new)
        };
        self.system.set_deferred(deferred.as_ref().map(followed).transpose()?);
        for (_, saved) in &mut self.transaction.lock().savepoints {
            saved.scope.deferred = saved.scope.deferred.as_ref().map(followed).transpose()?;
        }
        Ok(())
    }

    /// Shows the session the shared catalog alone.
    pub(crate) fn without_deferred(&self) -> Preview<'_> {
        let before = self.deferred();
        self.system.set_deferred(None);
        Preview { session: self, before, temporary: None }
    }

    /// Creates a schedule; its first run is due after now. The caller checks the rights.
    pub async fn create_schedule(&self, definition: meta::ScheduleDefinition) -> Result<()> {
        self.submit_all(vec![Command::CreateSchedule { definition, now: self.now_ns() }]).await
    }

    /// Applies all commands or none to the shared catalog.
    pub(crate) async fn submit_now(&self, commands: Vec<Command>) -> meta::Result<()> {
        let command = <[Command; 1]>::try_from(commands).map_or_else(Command::All, |[only]| only);
        self.database.meta().submit(&command).await.map(drop)
    }

    async fn defer(&self, commands: Vec<Command>) -> Result<()> {
        let (catalog, mut all) = (self.catalog(), Vec::new());
        // Held rows name new columns by their ids, which depend on the table as it is now.
        if let Some(Command::AlterTable { table, .. }) = commands.first()
            && let Some(table) = catalog.table_by_id(*table)
        {
            all.push(Command::ExpectTable { table: table.id, version: table.version });
        }
        if let Some(Command::AlterUser { user, .. }) = commands.first()
            && let Some(user) = self.database.catalog().user_by_id(*user)
        {
            let altered = &mut self.transaction.lock().altered_users;
            if !altered.contains(user) {
                altered.push(Arc::clone(user));
            }
        }
        for command in commands {
            if !matches!(command, Command::CreateTable { .. } | Command::CreateView { .. }) {
                all.push(command);
                continue;
            }
            let reserved = self.database.meta().submit(&Command::ReserveTable).await;
            let Reply::Table(id) = reserved.map_err(storage_error)? else {
                return Err(Error::internal("the catalog reserved no table id"));
            };
            all.push(Command::WithId { id, create: Box::new(command) });
        }
        let deferred =
            Deferred::extended(self.deferred().as_deref(), &self.database.catalog(), all)?;
        self.system.set_deferred(Some(Arc::new(deferred)));
        Ok(())
    }

    /// `commands` are `create`, and the one that gives its object an owner.
    async fn create_now(&self, create: &Command, commands: &[Command]) -> Result<()> {
        self.catalog().with(create).map_err(storage_error)?;
        if self.deferred().is_some() && Created::find(create, &self.database.catalog()).is_some() {
            let message =
                "a database, tenant or user cannot be dropped and created again in one transaction";
            return Err(Error::new("25001", message).hint("COMMIT after the DROP"));
        }
        self.submit_now(commands.to_vec()).await.map_err(storage_error)?;
        self.transaction.lock().created.extend(Created::find(create, &self.database.catalog()));
        Ok(())
    }

    /// Drops what a transaction has created, unless other sessions have put tables there.
    pub(super) async fn drop_created(&self, created: Vec<Created>) {
        for object in created.into_iter().rev() {
            let meta = self.database.meta();
            meta.refresh().await;
            let reason = match object.drop_command(&meta.catalog()) {
                None => "another session has created tables in it".to_owned(),
                Some(command) => match meta.submit(&command).await {
                    Ok(_) => continue,
                    Err(error) => error.to_string(),
                },
            };
            let message = "a database, tenant or user that the transaction created was not dropped";
            tracing::warn!(?object, reason, "{message}");
            self.notice(Notice::warning("25000", format!("{message}: {reason}")));
        }
    }
}

impl Created {
    /// Finds the object with the name that a command creates.
    fn find(create: &Command, catalog: &Catalog) -> Option<Self> {
        Some(match create {
            Command::CreateDatabase { tenant, name, .. } => {
                Self::Database(catalog.database(*tenant, name)?.id)
            }
            Command::CreateTenant { name, .. } => Self::Tenant(catalog.tenant(name)?.id),
            Command::Instance(InstanceCommand::CreateRole {
                tenant,
                name,
                is_scoped: true,
                ..
            }) => Self::User(catalog.scoped_role(catalog.quota_id(*tenant), name)?.id),
            Command::Instance(InstanceCommand::CreateRole { name, .. }) => {
                Self::User(catalog.user(name)?.id)
            }
            Command::CreateUser(user) => Self::User(catalog.user(&user.name)?.id),
            _ => return None,
        })
    }

    fn drop_command(self, catalog: &Catalog) -> Option<Command> {
        let is_empty =
            |id| catalog.relations(id).next().is_none() && catalog.views(id).next().is_none();
        match self {
            Self::Database(database) => {
                is_empty(database).then_some(Command::DropDatabase { database })
            }
            Self::Tenant(tenant) => {
                let are_empty = catalog.databases(tenant).all(|database| is_empty(database.id));
                are_empty.then_some(Command::DropTenant { tenant })
            }
            Self::User(user) => Some(Command::DropUser { user }),
        }
    }
}
