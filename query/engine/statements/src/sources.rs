//! CREATE, ALTER and DROP SOURCE. The crate `query` runs the sources.
//!
//! The catalog has a source's definition and its last error, as a schedule without runs. Its position is a row
//! of its database, because that is committed with the messages.

mod births;
pub(crate) mod listing;
pub mod options;
mod positions;
pub mod query;
pub mod run;
pub(crate) mod trial;

use std::sync::Arc;
use std::time::Duration;

use catalog::settings::stored::OuterSettings;
use connectors::{Connection, Source, System, overlapping_filters};
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Command, Schedule, ScheduleDefinition, ScheduleKind};
use migration::Subscription;
use model::sqlstate;
use runtime::access::{Need, Object};
use session::Session;
use session::state::notice::Notice;
use session::write::ordinary::atomically;
use sql::fragment::Fragment;
use sql::statement::sources::{NewSource, SourceAction, SourceStatement};
use values::error::{Error, Result};

use self::births::Births;
use self::options::{BrokerOptions, Format};
use self::positions::PositionRow;
use crate::ddl::skip;
use crate::execute::run_refreshed;
use crate::moving_in;
use crate::output::Output;

/// The most sources of a tenant.
const SOURCES_MAX: usize = 64;
/// The other system may not have noticed yet that the reader of a dropped source is gone.
const RELEASE_ATTEMPTS: u32 = 4;
const RELEASE_PAUSE: Duration = Duration::from_millis(250);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// A source that a statement names, in a database that its user may define.
struct Named<'a> {
    session: &'a Arc<Session>,
    database: Arc<meta::Database>,
    name: &'a str,
}

/// While it lives, a session looks names up as a source does: in one database.
struct SearchPath<'a>(&'a Session, Option<OuterSettings>);

/// Converts the error of a connector.
pub fn error(error: connectors::Error) -> Error {
    Error::new(error.sqlstate, error.message)
}

/// Returns a connection that is open to the session's tenant. Administrators may use all.
pub fn connection(session: &Session, name: &str) -> Result<Arc<Connection>> {
    let tenant = session.configured_tenant();
    let is_allowed =
        |it: &&Arc<Connection>| it.is_open_to(&tenant) || session.check(Need::Administer).is_ok();
    session.database().sources().connection(name).filter(is_allowed).cloned().ok_or_else(|| {
        let node = session.database().cluster().node();
        let message = format!("node {node} has no connection \"{name}\" for tenant \"{tenant}\"");
        Error::new(sqlstate::UNDEFINED_OBJECT, message).hint(
            "the settings of each node need a section [connections.NAME] with url and tenants",
        )
    })
}

/// Returns the name of a source's table of rejects, which it creates if it is missing.
pub async fn rejects_table(
    session: &Arc<Session>,
    database: &str,
    source: &str,
) -> Result<Fragment> {
    let columns = "rejected_at timestamptz DEFAULT now(), topic text, \"position\" text, sqlstate text, error text, message bytea";
    let name = [database.to_owned(), format!("{source}_rejects")];
    ensure_table(session, &name, columns).await.map(|()| Fragment::dotted(name))
}

/// Gives a position to each paused source whose dump was restored without it.
pub(crate) async fn add_missing_positions(session: &Session) {
    let (runtime, catalog) = (session.database(), session.catalog());
    for record in catalog.sources().filter(|one| one.progress.is_paused && !catalog.is_read_only())
    {
        let (source, database) = (&record.definition.name, record.definition.database);
        let Some(database) = database.and_then(|id| catalog.database_by_id(id)) else { continue };
        let insert = async {
            let owner = Arc::new(crate::supervision::owner_session(runtime, &record.definition)?);
            PositionRow { session: &owner, database: &database.name, source }.insert().await
        };
        // Its runs would fail in the same way, and must not keep the others from starting.
        if let Err(error) = insert.boxed().await {
            let message = format!("source \"{source}\" cannot run: {}", error.message);
            session.notice(Notice::warning(sqlstate::WARNING, message));
        }
    }
}

pub(crate) fn define<'a>(
    session: &'a Arc<Session>,
    statement: &'a SourceStatement,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        let (named, tag) = (Named::find(session, statement)?, statement.tag());
        let (tenant, name) = (session.identity().tenant, named.name);
        let old = session
            .catalog()
            .schedule(tenant, Some(named.database.id), ScheduleKind::Source, name)
            .cloned();
        match (&statement.action, old) {
            (SourceAction::Create(new), None) => named.create(new).boxed().await?,
            (SourceAction::Create(new), Some(_)) if new.if_not_exists => {
                return Ok(skip(session, "source", name, "already exists", tag));
            }
            (SourceAction::Create(_), Some(_)) => {
                return Err(Error::new(
                    sqlstate::DUPLICATE_OBJECT,
                    format!("source \"{name}\" already exists"),
                ));
            }
            (SourceAction::Drop { if_exists: true }, None) => {
                return Ok(skip(session, "source", name, "does not exist", tag));
            }
            (_, None) => {
                return Err(Error::new(
                    sqlstate::UNDEFINED_OBJECT,
                    format!("source \"{name}\" does not exist"),
                )
                .hint("SHOW SOURCES lists them"));
            }
            (SourceAction::Drop { .. }, Some(old)) => named.remove(&old).boxed().await?,
            (change, Some(old)) => named.alter(&old, change).boxed().await?,
        }
        Ok(Output::Done(tag))
    })
}

impl<'a> SearchPath<'a> {
    fn enter(session: &'a Session, database: &str) -> Result<Self> {
        let path = [("search_path".to_owned(), values::quoting::name(database))];
        Ok(Self(session, Some(session.settings.lock().enter_function(&path)?)))
    }
}

impl Drop for SearchPath<'_> {
    fn drop(&mut self) {
        if let Some(outer) = self.1.take() {
            self.0.settings.lock().leave_function(outer);
        }
    }
}

impl<'a> Named<'a> {
    /// A name without a database means that of INTO, or the only source of this name that the user may define.
    fn find(session: &'a Arc<Session>, statement: &'a SourceStatement) -> Result<Self> {
        let ((mut database, name), catalog) =
            (session.split_table(&statement.name)?, session.catalog());
        let is_qualified = statement.name.len() > 1;
        match &statement.action {
            SourceAction::Create(NewSource { database: Some(into), .. }) => {
                if is_qualified && *into != database {
                    let message =
                        format!("a source of database \"{database}\" cannot write to \"{into}\"");
                    return Err(Error::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
                }
                database.clone_from(into);
            }
            SourceAction::Create(_) | SourceAction::Drop { if_exists: true } => {}
            _ => {
                let all = listing::allowed(session, &catalog, Need::Define);
                let same: Vec<_> =
                    all.iter().filter(|(source, _)| source.definition.name == name).collect();
                if let ([(_, only)], false) = (same.as_slice(), is_qualified) {
                    database.clone_from(&only.name);
                }
            }
        }
        let database = session.user_database(&database)?;
        session.check(Need::Define(Object::database(database.id)))?;
        Ok(Self { session, database, name })
    }

    fn row(&self) -> PositionRow<'_> {
        PositionRow { session: self.session, database: &self.database.name, source: self.name }
    }

    async fn create(&self, new: &NewSource) -> Result<()> {
        let (session, tenant) = (self.session, self.session.identity().tenant);
        if session.catalog().sources().filter(|it| it.definition.tenant == tenant).count()
            >= SOURCES_MAX
        {
            let message = format!("a tenant has at most {SOURCES_MAX} sources");
            return Err(Error::new(sqlstate::CONFIGURATION_LIMIT_EXCEEDED, message)
                .hint("one source can read several topics"));
        }
        let mut source = Source {
            connection: new.connection.clone(),
            table: new.table.clone(),
            options: new.options.iter().cloned().collect(),
            is_enabled: true,
            created_ns: session.now_ns(),
        };
        if let Some(value) = source.options.remove("enabled") {
            source.is_enabled = intake::options::switch("enabled", &value)?;
        }
        self.check(&source).boxed().await?;
        // The rows of a dump bring its position.
        if !session.restores_ddl() && !self.row().insert().await? {
            let message = format!(
                "source \"{}\" goes on from the position that {} has for its name",
                self.name,
                positions::TABLE
            );
            session.notice(Notice::plain(message));
        }
        session.submit_all(vec![self.record(&source, session.new_owner()?)]).await
    }

    /// Replaces the record, so that the source starts again at its position.
    async fn alter(&self, old: &Schedule, change: &SourceAction) -> Result<()> {
        let mut source = Source::decode(&old.definition.text).map_err(error)?;
        match change {
            SourceAction::Set(options) => source.options.extend(options.iter().cloned()),
            SourceAction::Reset(names) => source.options.retain(|name, _| !names.contains(name)),
            _ => source.is_enabled = *change == SourceAction::Enable,
        }
        let mut owner = old.definition.owner;
        // Otherwise a user could read other topics with the rights of the owner.
        if *change != SourceAction::Disable {
            self.check(&source).boxed().await?;
            owner = self.session.identity().user;
        }
        let mut commands =
            vec![Command::DropSchedule { schedule: old.id }, self.record(&source, owner)];
        if old.progress.is_paused && *change == SourceAction::Enable {
            self.row().insert().await?;
            commands.push(Command::Ownership(meta::OwnershipCommand::ResumeNewest));
        }
        self.session.submit_all(commands).await?;
        if source.is_enabled { Ok(()) } else { self.row().unclaim().await }
    }

    async fn remove(&self, old: &Schedule) -> Result<()> {
        let session = self.session;
        if session.is_in_block() {
            let message = "a source or subscription cannot be dropped inside a transaction block";
            return Err(Error::new(sqlstate::ACTIVE_SQL_TRANSACTION, message)
                .hint("run it with autocommit on"));
        }
        let work = || {
            async move {
                self.row().delete().await?;
                Births(self.row()).delete().await?;
                session.submit_all(vec![Command::DropSchedule { schedule: old.id }]).await
            }
            .boxed()
        };
        atomically(session, self.database.id, work).await?;
        // The slot or the session at the other system is that of the original cluster.
        if session.catalog().is_paused(old) {
            return Ok(());
        }
        if let Some(error) = &old.progress.error {
            let message = format!("\"{}\" was failing, so rows may be missing: {error}", self.name);
            session.notice(Notice::warning(sqlstate::WARNING, message));
        }
        let (source, mut reason) =
            (Source::decode(&old.definition.text).map_err(error)?, "it does not answer".to_owned());
        for attempt in 0..RELEASE_ATTEMPTS {
            tokio::time::sleep(RELEASE_PAUSE * attempt).await;
            match tokio::time::timeout(RELEASE_TIMEOUT, self.release(&source).boxed()).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => reason = error.message,
                Err(_) => break,
            }
        }
        let client = source
            .options
            .get("client_id")
            .cloned()
            .unwrap_or_else(|| source.client_name(self.name));
        let message = format!(
            "\"{}\" may go on keeping data for \"{client}\", so remove that there: {reason}",
            source.connection
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
        Ok(())
    }

    fn record(&self, source: &Source, owner: model::UserId) -> Command {
        let definition = ScheduleDefinition {
            name: self.name.to_owned(),
            tenant: self.session.identity().tenant,
            database: Some(self.database.id),
            owner,
            kind: ScheduleKind::Source,
            text: source.encode(),
            every_ns: model::time::SECOND_NS,
            offset_ns: 0,
            delay_ns: 0,
            missed: Vec::new(),
        };
        Command::CreateSchedule { definition, now: self.session.now_ns() }
    }

    /// Checks a definition, and creates its table of rejects. A broker need not be up.
    async fn check(&self, source: &Source) -> Result<()> {
        let connection = connection(self.session, &source.connection)?;
        let options = match connection.system {
            System::Postgres => return moving_in::check(self.session, self.name, source).await,
            System::Cnosdb | System::Http => {
                return Err(Error::unsupported("a source that reads over HTTP")
                    .hint("create a subscription with DESTINATIONS at the sender"));
            }
            System::Mysql => {
                return Err(Error::unsupported("following MySQL")
                    .hint("COPY INTO DATABASE copies it, and a source reads Debezium's messages"));
            }
            system => BrokerOptions::read(self.name, source, system)?,
        };
        if connection.system == System::Mqtt
            && let Some([one, other]) = overlapping_filters(&options.topics.names)
        {
            let message = format!(
                "a broker may send a message twice if it matches both \"{one}\" and \"{other}\": name filters that do not overlap"
            );
            self.session.notice(Notice::warning(sqlstate::WARNING, message));
        }
        // With the name of another client, a source could take that one's messages.
        if let Some(name) = ["client_id", "primary_host"]
            .into_iter()
            .find(|name| source.options.contains_key(*name))
        {
            self.session
                .check(Need::Administer)
                .map_err(|error| error.hint(format!("only administrators set {name}")))?;
        }
        options.decoding.decoder(self.session)?;
        if options.decoding.has_births() {
            Births(self.row()).create().await?;
        }
        if let Some(table) = &source.table {
            let table =
                options::Target::find(self.session, source, &self.database.name, table).await?;
            options.check_columns(&table)?;
            let path = SearchPath::enter(self.session, &self.database.name)?;
            options.check_query(self.session, &table).await?;
            drop(path);
            if options.format == Format::Debezium || options.upserts {
                table.key()?;
            }
        }
        rejects_table(self.session, &self.database.name, self.name).await.map(drop)
    }

    /// Removes what the other system keeps for a source.
    async fn release(&self, source: &Source) -> Result<()> {
        let connection = connection(self.session, &source.connection)?;
        match connection.system {
            System::Postgres => {
                let options = migration::Options::default();
                Subscription::new(self.name, source, connection, options).await?.drop_slot().await
            }
            system => BrokerOptions::read(self.name, source, system)?
                .topics
                .release(&connection)
                .await
                .map_err(error),
        }
    }
}

async fn ensure_table(
    session: &Arc<Session>,
    name: &[String],
    columns: &'static str,
) -> Result<()> {
    if session.relation_named(name).is_some() {
        return Ok(());
    }
    let parts = [&Fragment::dotted(name), &Fragment::sql(columns)];
    run_within(session, Fragment::fill("CREATE TABLE IF NOT EXISTS {0} ({1}) USING heap", &parts))
        .await
        .map(drop)
}

/// Runs SQL as a part of the present statement.
fn run_within(session: &Arc<Session>, sql: Fragment) -> BoxFuture<'_, Result<Output>> {
    Box::pin(async move { run_refreshed(session, &sql.statement()?, &[]).await })
}
