//! COPY INTO DATABASE from PostgreSQL or MySQL, the run of a subscription, and ATTACH HISTORY.
//!
//! The crate `migration` does the work. This file checks privileges, and gives it a session.

use std::sync::Arc;

use catalog::uses::read_through;
use connectors::{Source, System};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use intake::options::switch;
use migration::{Endpoint, Follower, Options, Row, Snapshot, Subscription, Target, View};
use model::TableSchema;
use model::sqlstate::{ACTIVE_SQL_TRANSACTION, INVALID_PARAMETER_VALUE, UNDEFINED_TABLE, WARNING};
use runtime::access::{Need, Object};
use runtime::database::running::CopyProgress;
use session::Session;
use session::state::notice::Notice;
use sql::fragment::Fragment;
use sql::statement::{CopyInto, Statement};
use values::error::{Error, Result};

use crate::execute::execute;
use crate::output::{Output, rows};
use crate::sources::connection;
use crate::sources::run::{Advance, SourceRun};

/// Other tasks of the thread run after each so many bytes that are parsed.
const PIECE_BYTES: usize = 64 << 10;
/// Values are compared as strings, so the defaults of a role must not change their spelling.
const SETTINGS: [(&str, &str); 6] = [
    ("timezone", "UTC"),
    ("IntervalStyle", "postgres"),
    ("bytea_output", "hex"),
    ("extra_float_digits", "1"),
    ("check_function_bodies", "off"),
    ("statement_timeout", "0"),
];

struct TargetSession {
    session: Arc<Session>,
    /// The session that waits for the work, and gets its notices.
    client: Option<Arc<Session>>,
    progress: Option<Arc<CopyProgress>>,
    memory: MemoryReservation,
}

/// Returns whether a statement names another database, by its URL or its connection.
pub(crate) fn reads_database(session: &Session, copy: &CopyInto) -> bool {
    Endpoint::is_url(&copy.url)
        || connection(session, &copy.url)
            .is_ok_and(|named| matches!(named.system, System::Postgres | System::Mysql))
}

/// Returns the columns of a preview, if the statement asks for one.
pub(crate) fn preview_columns(copy: &CopyInto) -> Result<Option<SchemaRef>> {
    let Some((name, value)) = copy.options.iter().find(|(name, _)| name == "preview") else {
        return Ok(None);
    };
    let fields =
        ["table_name", "statement", "notice"].map(|name| Field::new(name, DataType::Utf8, true));
    Ok(switch(name, value)?.then(|| Arc::new(Schema::new(fields.to_vec()))))
}

/// Runs COPY INTO DATABASE.
pub(crate) fn copy<'a>(
    client: &'a Arc<Session>,
    copy: &'a CopyInto,
    name: &'a str,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        let database = client.user_database(name).ok();
        client.check(
            database.as_ref().map_or(Need::Govern, |one| Need::Define(Object::database(one.id))),
        )?;
        let mut options = Options::for_database(name);
        for (name, value) in
            copy.options.iter().filter(|(name, _)| name != "preview").chain(&copy.format)
        {
            options.set(name, value)?;
        }
        let preview = preview_columns(copy)?;
        if client.is_in_block() && preview.is_none() {
            let message = "COPY INTO DATABASE cannot run inside a transaction block";
            return Err(
                Error::new(ACTIVE_SQL_TRANSACTION, message).hint("run it with autocommit on")
            );
        }
        let snapshot = Snapshot::open(&endpoint(client, copy).await?, &options).await?;
        if let Some(schema) = preview {
            let lines = snapshot.preview();
            let column = |index: usize| -> ArrayRef {
                Arc::new(lines.iter().map(|line| line[index].as_deref()).collect::<StringArray>())
            };
            let columns = (0..schema.fields().len()).map(column).collect();
            return Ok(rows(RecordBatch::try_new(schema, columns)?));
        }
        // Its own session, so that neither settings nor a transaction stay with the client.
        let session = session_in(client, name)?;
        let progress = client.begin_copy(("COPY FROM", "PROGRAM"), 0);
        let target = TargetSession::open(&session, Some(Arc::clone(client)), Some(progress))?;
        if database.is_none() {
            target
                .execute(
                    Fragment::name(name).clause("CREATE SCHEMA IF NOT EXISTS {0}").statement()?,
                )
                .await?;
        }
        let copied = snapshot.copy_into(target).await;
        session.roll_back().await;
        Ok(Output::Affected("COPY", copied?))
    })
}

/// Runs ALTER MATERIALIZED VIEW … ATTACH HISTORY.
pub(crate) fn attach_history<'a>(
    client: &'a Arc<Session>,
    name: &'a [String],
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let view = client.view_named(name).filter(|view| view.materialized.is_some());
        let view = view.ok_or_else(|| {
            let message = format!("materialized view \"{}\" does not exist", name.join("."));
            Error::new(UNDEFINED_TABLE, message)
        })?;
        client.check(Need::own_view(&view))?;
        if client.is_in_block() {
            let message = "ATTACH HISTORY cannot run inside a transaction block";
            return Err(
                Error::new(ACTIVE_SQL_TRANSACTION, message).hint("run it with autocommit on")
            );
        }
        let session = session_in(client, &client.locate(name)?.0)?;
        let target = TargetSession::open(&session, Some(Arc::clone(client)), None)?;
        let attached = migration::attach_history(&target, &view.name).await;
        session.roll_back().await;
        attached
    })
}

/// Opens a session of the same user in a database.
fn session_in(client: &Session, name: &str) -> Result<Arc<Session>> {
    let tenant = client.tenant_names().pop();
    let session =
        Arc::new(Session::connect(client.database(), client.user_name(), name, tenant.as_deref())?);
    session.set("search_path", Some(&values::quoting::name(name)))?;
    Ok(session)
}

async fn endpoint(session: &Session, copy: &CopyInto) -> Result<Endpoint> {
    if Endpoint::is_url(&copy.url) {
        session.check(Need::Govern)?;
        return Endpoint::of_url(&copy.url, &copy.connection, &session.database().files().urls)
            .await;
    }
    if !copy.connection.is_empty() {
        let message = format!("connection \"{}\" takes its login from the settings", copy.url);
        return Err(Error::new(INVALID_PARAMETER_VALUE, message));
    }
    Endpoint::of_connection(connection(session, &copy.url)?).await
}

/// Checks a subscription's options, and its publisher unless it is disabled.
pub(crate) async fn check(session: &Session, name: &str, source: &Source) -> Result<()> {
    let connection = connection(session, &source.connection)?;
    let subscription = Subscription::new(name, source, connection, Options::default()).await?;
    if source.is_enabled {
        let findings = subscription.check().await?;
        findings.notices.into_iter().for_each(|notice| session.notice(Notice::plain(notice)));
        findings.warnings.into_iter().for_each(|one| session.notice(Notice::warning(WARNING, one)));
    }
    Ok(())
}

/// Follows PostgreSQL until something fails.
pub fn follow(run: &SourceRun) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let (connection, options) = (Arc::clone(&run.connection), Options::default());
        let subscription = Subscription::new(&run.name, &run.source, connection, options).await?;
        let target = TargetSession::open(&run.session, None, None)?;
        let mut position = run.position.clone();
        if position.is_empty() {
            position = subscription.create_slot().await?;
            run.commit(Advance { position: position.clone(), ..Advance::default() }).await?;
        }
        loop {
            let mut follower =
                Follower::start(&subscription, Arc::clone(&target), position.clone()).await?;
            loop {
                follower.wait().await?;
                run.begin().await?;
                let Some(batch) = follower.write_batch().await? else { break };
                position.clone_from(&batch.position);
                let (messages, lag) = (batch.changes_count, Some(batch.lag_bytes));
                run.commit(Advance { position: batch.position, messages, rejects: 0, lag }).await?;
                follower.confirm().await?;
            }
            run.session.roll_back().await;
        }
    })
}

impl TargetSession {
    fn open(
        session: &Arc<Session>,
        client: Option<Arc<Session>>,
        progress: Option<Arc<CopyProgress>>,
    ) -> Result<Arc<dyn Target>> {
        SETTINGS.iter().try_for_each(|(name, value)| session.set(name, Some(value)))?;
        let memory = MemoryConsumer::new("rows of another database")
            .register(&session.runtime().memory_pool);
        Ok(Arc::new(Self { session: Arc::clone(session), client, progress, memory }))
    }
}

impl Target for TargetSession {
    fn another(&self) -> Result<Arc<dyn Target>> {
        let session = session_in(&self.session, &self.session.database_name())?;
        Self::open(&session, self.client.clone(), self.progress.clone())
    }

    fn execute(&self, statement: Statement) -> BoxFuture<'_, Result<Vec<Row>>> {
        Box::pin(async move {
            let output = execute(&self.session, &statement, &[]).await;
            self.session.take_notices();
            let (Output::Rows(mut batches) | Output::Returned(_, mut batches)) = output? else {
                return Ok(Vec::new());
            };
            let mut rows = Vec::new();
            while let Some(batch) = batches.try_next().await? {
                let columns =
                    batch.columns().iter().map(|column| Ok(cast(column, &DataType::Utf8)?));
                let columns: Vec<_> = columns.collect::<Result<_>>()?;
                for index in 0..batch.num_rows() {
                    let value = |column: &ArrayRef| {
                        column
                            .is_valid(index)
                            .then(|| column.as_string::<i32>().value(index).to_owned())
                    };
                    rows.push(columns.iter().map(value).collect());
                }
            }
            Ok(rows)
        })
    }

    fn copy<'a>(&'a self, statement: Statement, rows: &'a [u8]) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let Output::CopyIn(mut copy) = execute(&self.session, &statement, &[]).await? else {
                return Err(Error::internal("COPY takes no rows"));
            };
            for piece in rows.chunks(PIECE_BYTES) {
                copy.push(piece).await?;
                tokio::task::yield_now().await;
            }
            let count = copy.finish().await?;
            if let Some(progress) = &self.progress {
                progress.add_rows(count);
                progress.add_bytes(rows.len() as u64);
            }
            Ok(count)
        })
    }

    fn relation(&self, name: &str) -> Option<Arc<TableSchema>> {
        self.session.relation_named(&[name.to_owned()])
    }

    fn view(&self, name: &str) -> Option<View> {
        let view = self
            .session
            .view_named(&[name.to_owned()])
            .filter(|view| view.materialized.is_some())?;
        let catalog = self.session.catalog();
        let tables =
            read_through(&catalog, view.id).into_iter().filter_map(|id| catalog.table_by_id(id));
        let columns = view.columns.iter().map(|(name, _)| name.clone()).collect();
        Some(View { columns, tables: tables.cloned().collect() })
    }

    fn is_referenced(&self, name: &str) -> bool {
        let Some(parent) = self.relation(name) else { return false };
        self.session.catalog().referring_tables(&parent).next().is_some()
    }

    fn has_subscription(&self, slot: &str) -> bool {
        let database =
            self.session.user_database(&self.session.database_name()).ok().map(|one| one.id);
        self.session.catalog().sources().map(|record| &record.definition).any(|record| {
            record.database == database
                && Source::decode(&record.text)
                    .is_ok_and(|source| source.client_name(&record.name) == slot)
        })
    }

    fn oldest_kept_ns(&self) -> Option<i64> {
        let database = self.session.user_database(&self.session.database_name()).ok()?;
        database.first_kept(self.session.database().now_ns())
    }

    fn reserve(&self, bytes: usize) -> Result<()> {
        Ok(self.memory.try_resize(bytes)?)
    }

    fn notice(&self, message: String) {
        if let Some(client) = &self.client {
            client.notice(Notice::plain(message));
        }
    }

    fn warn(&self, message: String) {
        match &self.client {
            Some(client) => client.notice(Notice::warning(WARNING, message)),
            None => tracing::warn!("{message}"),
        }
    }
}
