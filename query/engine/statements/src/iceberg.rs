//! `COPY INTO … FILE_FORMAT = (type = 'ICEBERG')`: privileges, options, destinations and schedules.
//! `copy` brings one table up to date, `source` reads it, and `listing` serves the REST catalog.

mod copy;
pub mod listing;
mod source;

use std::sync::Arc;

use cluster::ReadFrom;
use futures::future::BoxFuture;
use intake::options::switch;
use lake::Directory;
use meta::{Database, Schedule, ScheduleDefinition, ScheduleKind, TableRole};
use model::time::{DAY_NS, Span, exact_span};
use model::{TableSchema, TimeRange, sqlstate};
use runtime::access::{Need, Object};
use runtime::files::location::{files_error, locate, unencrypted_store};
use session::Session;
use session::state::notice::Notice;
use session::write::ordinary::table_named;
use sql::parser::parse_one;
use sql::statement::{CopyInto, CopyIntoWhat, IcebergCopy, LinesOf, Statement};
use values::error::{Error, Result};
use values::quoting;

use crate::backups::own_identities;
use crate::ddl::replacement::committed_table;
use crate::output::Output;
use crate::supervision::owner_session;

const TABLES_MAX: usize = 1_000;
/// How often a copy is tried for the sake of expiry.
const ATTEMPTS_MAX: u32 = 5;

/// The part that one table has in a regular copy.
pub(crate) struct KeepingCopy {
    pub(crate) schedule: Arc<Schedule>,
    statement: CopyInto,
}

#[derive(Clone, Copy, Default)]
struct Options {
    /// `None`: as in the last run.
    keep_expired: Option<bool>,
    /// Whether the copy of another database or cluster may be taken over.
    overwrite: bool,
    /// The times whose chunks are dropped after this run.
    expiring: Option<TimeRange>,
}

pub(crate) async fn copy_into(
    session: &Arc<Session>,
    statement: &CopyInto,
    what: &IcebergCopy,
) -> Result<Output> {
    Box::pin(run(session, statement, what, None)).await
}

async fn run(
    session: &Arc<Session>,
    statement: &CopyInto,
    what: &IcebergCopy,
    expiring: Option<TimeRange>,
) -> Result<Output> {
    session.check(if what.is_store { Need::Administer } else { Need::Govern })?;
    check_session(session)?;
    let options = Options { expiring, ..Options::of(statement)? };
    let (database, tables) = tables_of(session, &what.of)?;
    let directory = if what.is_store {
        tenant_directory(session, &statement.url).await?.child(&database.name)
    } else {
        let CopyInto { url, connection, .. } = statement;
        Directory::new(
            locate(session.database(), session.identity(), url, connection).await?,
            url,
            connection,
        )
    };
    if let Some(every_ns) = what.every_ns {
        if options.keep_expired == Some(true) {
            check_kept_ttl(&database, every_ns)?;
        }
        directory.existing(Vec::new()).await.map_err(lake_error)?;
        let table = tables.first().filter(|_| matches!(what.of, LinesOf::Table(_)));
        let table = table.map(|table| table.name.as_str());
        return create_schedule(session, &statement.url, &database, table, options, every_ns).await;
    }
    let (progress, mut rows, mut failure) = (session.begin_copy(("COPY TO", "FILE"), 0), 0, None);
    for table in tables {
        let directory = directory.child(&table.name);
        // Version 0.3.0 copied histories, and those copies stay up to date.
        if (matches!(what.of, LinesOf::Database(_)) || expiring.is_some())
            && session.catalog().role_of(&table) == TableRole::History
            && directory.newest().await.map_err(lake_error)?.is_none()
        {
            continue;
        }
        match Box::pin(copy::update(session, &table, directory, options, &progress)).await {
            Ok(written) => rows += written,
            Err(error) if error.sqlstate == sqlstate::IO_ERROR => return Err(error),
            // One table must not keep all later ones out of date.
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    failure.map_or(Ok(Output::Affected("COPY", rows)), Err)
}

/// Runs the statement of a schedule once.
pub fn run_scheduled<'a>(
    session: &'a Arc<Session>,
    schedule: &'a Schedule,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        crate::copy_into::copy_into(session, &statement_of(schedule)?).await.map(drop)
    })
}

/// Returns the regular copies of a committed table that may keep its expired rows.
pub(crate) fn keeping_copies(session: &Session, table: &TableSchema) -> Result<Vec<KeepingCopy>> {
    let (catalog, mut copies) = (session.database().catalog(), Vec::new());
    let found = catalog.database_by_id(table.database).zip(committed_table(session, table));
    let Some((database, table)) = found else { return Ok(copies) };
    for schedule in catalog.keeping_copies(database) {
        let mut statement = statement_of(&schedule)?;
        let name = vec![database.name.clone(), table.name.clone()];
        if let CopyIntoWhat::Iceberg(what) = &mut statement.what
            && !matches!(&what.of, LinesOf::Table(other) if *other != name)
        {
            what.of = LinesOf::Table(name);
            copies.push(KeepingCopy { schedule, statement });
        }
    }
    Ok(copies)
}

impl KeepingCopy {
    /// Brings it up to date now, as the owner of its schedule.
    pub(crate) async fn update(&self, session: &Session, expiring: TimeRange) -> Result<()> {
        let CopyIntoWhat::Iceberg(what) = &self.statement.what else { return Ok(()) };
        if session.database().catalog().is_paused(&self.schedule) {
            return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "it is paused"));
        }
        let owner = Arc::new(owner_session(session.database(), &self.schedule.definition)?);
        let mut attempt = 1;
        loop {
            match Box::pin(run(&owner, &self.statement, what, Some(expiring))).await {
                // The schedule may run at the same time.
                Err(error)
                    if error.sqlstate == sqlstate::SERIALIZATION_FAILURE
                        && attempt < ATTEMPTS_MAX =>
                {
                    attempt += 1
                }
                outcome => return outcome.map(drop),
            }
        }
    }
}

/// Returns the statement of one run of a schedule.
fn statement_of(schedule: &Schedule) -> Result<CopyInto> {
    let ScheduleDefinition { name, text, .. } = &schedule.definition;
    let broken =
        || Error::new(sqlstate::DATA_CORRUPTED, format!("schedule \"{name}\" cannot be read"));
    let Some(Statement::CopyInto(mut statement)) = parse_one(text)? else { return Err(broken()) };
    let CopyIntoWhat::Iceberg(what) = &mut statement.what else { return Err(broken()) };
    what.every_ns = None;
    Ok(*statement)
}

impl Options {
    fn of(statement: &CopyInto) -> Result<Self> {
        let mut options = Self::default();
        for (name, value) in statement.format.iter().chain(&statement.options) {
            match name.as_str() {
                "type" => {}
                "keep_expired" => options.keep_expired = Some(switch(name, value)?),
                "overwrite" => options.overwrite = switch(name, value)?,
                _ => {
                    let message = format!("unknown option of an Iceberg copy: {name}");
                    return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
                        .hint("options are type, keep_expired, overwrite"));
                }
            }
        }
        Ok(options)
    }
}

/// Later runs build on this one, so it must see exactly what is committed.
fn check_session(session: &Session) -> Result<()> {
    if session.is_in_block() {
        let message = "an Iceberg copy cannot run inside a transaction block";
        return Err(
            Error::new(sqlstate::ACTIVE_SQL_TRANSACTION, message).hint("run it with autocommit on")
        );
    }
    if matches!(session.settings.lock().read_from(), ReadFrom::Any { stale } if !stale.is_zero()) {
        let message = "an Iceberg copy cannot read stale replicas";
        return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("SET read_from = 'leader'"));
    }
    Ok(())
}

/// Refuses a TTL under which a day would begin to expire before a run has seen all of it.
fn check_kept_ttl(database: &Database, every_ns: i64) -> Result<()> {
    if database.options.max_size_bytes.is_some() {
        return Err(crate::ddl::databases::size::keeping_copy_error(database).hint("use a TTL"));
    }
    let needed = Span::Ns(every_ns.max(DAY_NS).saturating_add(DAY_NS));
    if database.options.ttl < needed {
        let (needed, name) = (exact_span(needed), &database.name);
        let message = format!("keep_expired needs a TTL of at least {needed} in \"{name}\"");
        return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    Ok(())
}

fn tables_of(session: &Session, of: &LinesOf) -> Result<(Arc<Database>, Vec<Arc<TableSchema>>)> {
    let (database, tables) = match of {
        LinesOf::Table(name) if session.is_temporary(name) => {
            return Err(Error::unsupported("an Iceberg copy of a temporary table"));
        }
        LinesOf::Table(name) => match table_named(session, name)
            .or_else(|| source::table_of(&session.catalog(), session.view_named(name)?.id))
        {
            Some(table) => {
                writer::partitions::refuse_partition(&table, "an Iceberg copy")?;
                (session.user_database(&session.locate(name)?.0)?, vec![table])
            }
            None => session.user_table(name).map(|(database, table)| (database, vec![table]))?,
        },
        LinesOf::Database(name) => {
            let (database, catalog) = (session.user_database(name)?, session.catalog());
            let tables = catalog.relations(database.id).filter(|table| {
                table.sequence().is_none()
                    && catalog.role_of(table) != TableRole::OfView
                    && !table.is_partition()
            });
            (database, tables.cloned().collect())
        }
    };
    if tables.len() > TABLES_MAX {
        let message = format!("database \"{}\" has more than {TABLES_MAX} tables", database.name);
        return Err(
            Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).hint("copy them one by one")
        );
    }
    for table in &tables {
        session.check(Need::Read(Object::table(database.id, table.id)))?;
    }
    Ok((database, tables))
}

/// Returns the directory of the session's tenant in a store of the settings.
async fn tenant_directory(session: &Session, store: &str) -> Result<Directory> {
    let named = unencrypted_store(session.database(), store)?;
    let location = named.locate().await.map_err(files_error)?;
    let read = Arc::clone(&named.connection);
    let connection = tokio::task::spawn_blocking(move || read()).await.map_err(Error::internal)?;
    let connection = connection.map_err(|why| Error::new(sqlstate::IO_ERROR, why))?;
    Ok(Directory::new(location, &named.url, &connection).child(&session.tenant_name()))
}

/// Returns what tells the copies of a database from all others. The name of a tenant may be reused.
fn origin(cluster: u64, database: &Database) -> String {
    format!("{cluster:x}/{}/{}", database.tenant, database.name)
}

/// Returns whether a copy is of a database, here or in a primary that this cluster has replaced.
async fn is_copy_of(session: &Session, database: &Database, found: &str) -> Result<bool> {
    let is_of = |cluster| origin(cluster, database) == found;
    Ok(is_of(session.catalog().identity()) || own_identities(session).await?.into_iter().any(is_of))
}

async fn create_schedule(
    session: &Session,
    store: &str,
    database: &Database,
    table: Option<&str>,
    options: Options,
    every_ns: i64,
) -> Result<Output> {
    // A restored cluster runs the schedule too, and would replace the original's copy.
    if options.overwrite {
        let error =
            Error::new(sqlstate::INVALID_PARAMETER_VALUE, "a regular copy cannot overwrite");
        return Err(error.hint("run the statement once without EVERY"));
    }
    let source = match table {
        Some(table) => format!("{}.{}", quoting::name(&database.name), quoting::name(table)),
        None => format!("DATABASE {}", quoting::name(&database.name)),
    };
    let keep =
        options.keep_expired.map(|keep| format!(", keep_expired = {keep}")).unwrap_or_default();

    let (into, every) = (quoting::text(store), exact_span(Span::Ns(every_ns)));
    let format = format!("FILE_FORMAT = (type = 'ICEBERG'{keep})");
    let name = format!("iceberg_{}_to_{store}", table.unwrap_or(&database.name));
    let definition = ScheduleDefinition {
        name: name.clone(),
        tenant: database.tenant,
        database: Some(database.id),
        owner: session.identity().user,
        kind: ScheduleKind::Iceberg,
        text: format!("COPY INTO STORE {into} FROM {source} {format} EVERY '{every}'"),
        every_ns,
        offset_ns: 0,
        delay_ns: 0,
        missed: Vec::new(),
    };
    let first = catalog::descriptions::time_text(definition.due_after(session.now_ns()));
    session.create_schedule(definition).await?;
    session.notice(Notice::plain(format!("schedule \"{name}\" first runs at {first}")));
    Ok(Output::Done("CREATE SCHEDULE"))
}

fn lake_error(error: lake::Error) -> Error {
    let message = error.to_string();
    match error {
        lake::Error::Store(error) => files_error(error),
        lake::Error::Foreign { .. } => {
            Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("remove that directory, or copy to another location")
        }
        lake::Error::Conflict(_) => {
            Error::new(sqlstate::SERIALIZATION_FAILURE, message).hint("run it again")
        }
        lake::Error::Encoding(_) => Error::internal(message),
    }
}
