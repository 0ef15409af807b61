//! The commands of a connection with `replication=database`. The crate `pg` moves the bytes.
//!
//! | module     | holds                                                      |
//! |------------|------------------------------------------------------------|
//! | `command`  | their syntax                                               |
//! | `stream`   | cuts as transactions, and the positions that are confirmed |
//! | `start`    | the cut that a client goes on from                         |
//! | `copies`   | which tables are sent again, and which are emptied first   |
//! | `parts`    | column lists and row filters                               |
//! | `pgoutput` | the bytes of the messages                                  |
//! | `keys`     | the keys of series rows, as PostgreSQL can store them      |

mod command;
mod copies;
mod keys;
mod parts;
mod pgoutput;
mod start;
pub mod stream;

use std::sync::Arc;
use std::time::Duration;

use cluster::ReadView;
use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use execution::storage_error::storage_error;
use feeds::slots::{self, Lifetime, RELEASE_WAIT};
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Reader, ReaderUpdate};
use model::sqlstate;
use runtime::access::{Need, Object};
use runtime::database::slots::{Lsn, PLUGIN};
use session::Session;
use session::state::transaction::TransactionState;
use session::write::copy::CopyOut;
use sql::ast::quoted;
use sql::statement::Statement;
use statements::output::Output;
use values::error::{Error, Result};

use self::command::{Command, NewSlot, SnapshotUse};
use self::stream::SlotStream;
use crate::shape::TableShape;

/// How long `DROP_REPLICATION_SLOT … WAIT` waits.
const DROP_WAIT: Duration = Duration::from_secs(120);

/// What a replication connection has besides its session.
pub struct Replication {
    session: Arc<Session>,
    /// It can be imported until the next command.
    exported: Option<Arc<ReadView>>,
    temporary_slots: Vec<Reader>,
}

/// The answer to a command.
pub enum Reply {
    /// A command tag, after a row if there is one.
    Done(&'static str, Option<RecordBatch>),
    Stream(Box<SlotStream>),
}

impl Replication {
    /// Checks that the user may replicate.
    pub fn new(session: Arc<Session>) -> Result<Self> {
        slots::check(&session)?;
        // JDBC finds no tables under another name, and Debezium's snapshot would be empty in silence.
        if session.names().system.alias.get().is_some() {
            let error = Error::new(
                sqlstate::INVALID_CATALOG_NAME,
                "a replication connection must name the tenant as its database",
            );
            return Err(error.hint(format!("connect with dbname={}", session.tenant_name())));
        }
        Ok(Self { session, exported: None, temporary_slots: Vec::new() })
    }

    /// Returns whether a query is a replication command instead of SQL.
    pub fn is_command(text: &str) -> bool {
        command::is_command(text)
    }

    /// Runs a command.
    pub fn run<'a>(&'a mut self, text: &'a str) -> BoxFuture<'a, Result<Reply>> {
        Box::pin(async move {
            self.exported = None;
            let session = Arc::clone(&self.session);
            session.confirm_catalog().await?;
            slots::check(&session)?;
            Ok(match Command::parse(text)? {
                Command::Identify => {
                    Reply::Done("IDENTIFY_SYSTEM", Some(identify(&session).await?))
                }
                Command::Create(new) => {
                    Reply::Done("CREATE_REPLICATION_SLOT", Some(self.create(&new).boxed().await?))
                }
                Command::Drop { slot, waits } => {
                    slots::remove(&session, &slot, if waits { DROP_WAIT } else { RELEASE_WAIT })
                        .boxed()
                        .await?;
                    Reply::Done("DROP_REPLICATION_SLOT", None)
                }
                Command::Start { slot, lsn, publications } => Reply::Stream(
                    SlotStream::start(session, &slot, lsn, publications).boxed().await?,
                ),
            })
        })
    }

    /// Drops the connection's temporary slots.
    pub fn close(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let log = feeds::log(&self.session);
            for slot in std::mem::take(&mut self.temporary_slots) {
                if log.reader(&slot.name).await.ok().flatten().is_some_and(|now| now.id == slot.id)
                    && let Err(error) = log.drop_reader(&slot.name).await
                {
                    tracing::warn!(%error, slot = slot.name.name, "a temporary slot stays until this node restarts");
                }
            }
        })
    }

    async fn create(&mut self, new: &NewSlot) -> Result<RecordBatch> {
        let session = Arc::clone(&self.session);
        if new.snapshot == SnapshotUse::Use
            && session.transaction_state() != TransactionState::Explicit
        {
            return Err(Error::new(
                sqlstate::NO_ACTIVE_SQL_TRANSACTION,
                "a slot's snapshot can be used only inside a transaction",
            ));
        }
        let slot = slots::create(&session, &new.name, &new.plugin, new.lifetime).await?;
        self.temporary_slots.extend((new.lifetime == Lifetime::Connection).then(|| slot.clone()));
        let (cut, name) = match self.pin(&slot, new.snapshot).await {
            Ok(pinned) => pinned,
            Err(error) => {
                return feeds::log(&session)
                    .drop_reader(&slot.name)
                    .await
                    .map_err(storage_error)
                    .and(Err(error));
            }
        };
        row([
            ("slot_name", Some(new.name.clone())),
            ("consistent_point", Some(Lsn::after(cut).to_string())),
            ("snapshot_name", name),
            ("output_plugin", Some(PLUGIN.to_owned())),
        ])
    }

    /// Moves a new slot to a snapshot. Returns its position, and the name of an exported snapshot.
    async fn pin(&mut self, slot: &Reader, purpose: SnapshotUse) -> Result<(u64, Option<String>)> {
        if purpose == SnapshotUse::Nothing {
            return Ok((slot.position, None));
        }
        let (log, tenant) = (feeds::log(&self.session), self.session.identity().tenant);
        let databases: Vec<_> =
            self.session.database().catalog().databases(tenant).map(|one| one.id).collect();
        let snapshot = log.snapshot(&databases).await.map_err(storage_error)?;
        log.update_reader(
            slot,
            ReaderUpdate { position: Some(snapshot.cut), ..ReaderUpdate::default() },
        )
        .await
        .map_err(storage_error)?;
        if purpose == SnapshotUse::Use {
            return self.session.use_snapshot(snapshot.view).map(|()| (snapshot.cut, None));
        }
        let name = self
            .session
            .database()
            .exported_snapshots()
            .export(tenant, self.exported.insert(snapshot.view));
        Ok((snapshot.cut, Some(name)))
    }
}

/// Runs a statement, if it copies a table from a slot's snapshot. Its rows then have the keys that
/// the slot will send. A table that was truncated since is empty, as in PostgreSQL.
pub fn copy_from_snapshot<'a>(
    session: &'a Arc<Session>,
    statement: &Statement,
) -> Option<BoxFuture<'a, Result<Output>>> {
    let view =
        session.transaction.lock().snapshot.clone().filter(|view| !view.is_of_transaction())?;
    let (mut statement, filter) = keys::split_filter(statement);
    if filter
        .as_ref()
        .is_some_and(|it| feeds::published_parts::tested_columns(session, it).is_err())
    {
        return None;
    }
    let name = keys::copied_table(&mut statement)?;
    let table =
        feeds::publications::sent_table(session, &sql::ast::parts(name).ok()?).filter(|table| {
            table.sequence().is_none() && !table.id.is_temporary() && !table.is_partition()
        })?;
    // The snapshot that is sent for a view has columns and types of its own.
    let catalog = session.catalog();
    if catalog.sent_view(&table).is_some() {
        let database = catalog.database_by_id(table.database)?;
        *name = vec![quoted(&database.name), quoted(&table.name)].into();
    }
    let (shape, statement) = (TableShape::of(&table), Box::new(keys::without_rows(&statement)));
    Some(Box::pin(async move {
        // It chooses the columns and the format.
        let mut output = statements::execute::execute(session, &statement, &[]).await?;
        if let Output::Rows(rows) | Output::CopyOut(CopyOut { rows, .. }) = &mut output {
            session.check(Need::Read(Object::table(table.database, table.id)))?;
            // A `tstzrange` is sent as it is stored, in UTC.
            let schema = values::named::as_stored(&RecordBatch::new_empty(rows.schema()))?.schema();
            if let Some(other) =
                schema.fields().iter().find(|field| shape.column(field.name()).is_none())
            {
                return Err(Error::unsupported(format!(
                    "\"{}\" in a copy from a slot's snapshot",
                    other.name()
                )));
            }
            *rows = keys::copied_rows(Arc::clone(session), view, table, schema, filter);
        }
        Ok(output)
    }))
}

async fn identify(session: &Session) -> Result<RecordBatch> {
    let catalog = session.catalog();
    let last_cut = feeds::log(session).readers().await.map_err(storage_error)?.last_cut;
    row([
        ("systemid", Some((catalog.cluster() >> 1).to_string())),
        ("timeline", Some("1".to_owned())),
        ("xlogpos", Some(Lsn::after(last_cut).to_string())),
        ("dbname", Some(session.tenant_name())),
    ])
}

fn row(values: [(&str, Option<String>); 4]) -> Result<RecordBatch> {
    let columns = values
        .map(|(name, value)| -> (_, ArrayRef) { (name, Arc::new(StringArray::from(vec![value]))) });
    Ok(RecordBatch::try_from_iter(columns)?)
}
