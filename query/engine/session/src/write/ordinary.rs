//! Changes of ordinary tables: the transaction that a statement runs in, and the session as `writer` sees it.
//!
//! A statement that finds its rows or its tables changed starts again within its transaction. One that commits by
//! itself also starts again if its commit fails, at last while all other writers of the database wait.

pub mod load;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::routines::{Answer, Invocation};
use catalog::settings::SavedSettings;
use cluster::{ReadView, RowChanges, RowLockMode, RunningJob, Transaction};
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryConsumer;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, TryStreamExt};
use meta::Catalog;
use model::ordinary::{ForeignKey, KeySettings, OrdinaryColumn};
use model::routine::Event;
use model::{Backoff, Column, DatabaseId, Points, Reason, TableId, TableSchema};
use ordinary_tables::changes::Changes;
use parking_lot::Mutex;
use table_definitions::define::{RowsChange, Step};
use writer::bound::{BoundDefault, Projection};
use writer::hypertable::ChildAction;
use writer::series::{SeriesStore, check_rows};

use sql::statement::Statement;
use values::error::{Error, Result};
use writer::{
    AnalyzedExpression, AppendedRows, Batch, Clock, Context, Firing, Host, Styles, Table,
    TableDefinition, TableExpression,
};

use crate::state::Session;
use crate::state::notice::Notice;
use crate::state::table_locks::LockPurpose;
use crate::state::transaction::checks::ReadingLeaders;
use crate::state::transaction::compound::Compound;
use crate::state::transaction::snapshot::ReadingNewest;
use crate::write::bind::table_expressions::analyze_table_expression;
use crate::write::bind::{Binder, BoundStatement, Triggers, bind_checked};
use crate::write::commit::commit;
use crate::write::destination::{Destination, name_of};
use crate::write::late_rows::{check_joined, is_joined_ahead};
use crate::write::points::WriteContext;
use crate::write::returned::{ChangedRows, rows_of};
use crate::write::series::{self, InTransaction};
use crate::write::{constraint_queries, grouped, hypertable, privileges};
use model::sqlstate;
use runtime::access::{Need, Object};

/// How often a statement starts within one transaction.
const STARTS_MAX: usize = 32;
/// How often a statement that commits by itself is tried beside other writers, and in all.
const UNLOCKED_ATTEMPTS: u32 = 3;
const ATTEMPTS_MAX: u32 = 10;
/// The pauses between those attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_micros(700), Duration::from_millis(200));

/// A session for one run of a statement.
pub(super) struct Writing<'a> {
    session: &'a Arc<Session>,
    series: InTransaction<'a>,
    catalog: Arc<Catalog>,
    /// Whether the statement is a transaction by itself.
    is_alone: bool,
}

/// While it lives, a session has the settings of an index or of a view.
pub(crate) struct ImposedSettings<'a>(&'a Session, SavedSettings);

impl<'a> ImposedSettings<'a> {
    pub(crate) fn begin(session: &'a Session, settings: &KeySettings) -> Self {
        Self(session, session.settings.lock().impose(settings))
    }
}

impl Drop for ImposedSettings<'_> {
    fn drop(&mut self) {
        self.0.settings.lock().restore(&self.1);
    }
}

/// Returns the relation of a dotted name, if its new rows follow PostgreSQL's rules.
pub fn table_named(session: &Session, name: &[String]) -> Option<Arc<TableSchema>> {
    session.relation_named(name).filter(|relation| !relation.is_plain_series())
}

/// Checks points that are written without a read: by the CHECK constraints, and by sealed views.
pub async fn check_points(
    session: &Arc<Session>,
    table: &TableSchema,
    points: &[Points],
) -> Result<()> {
    crate::write::late_rows::check(session, table, points).await?;
    if table.checks().is_empty() {
        return Ok(());
    }
    let (writing, definition) = (Writing::of(session), TableDefinition::of(table)?);
    let ctx = writing.series_context();
    for points in points {
        let is_unknown = |column: &Column| {
            !table.keyless && points.fields.iter().all(|field| field.id != column.id)
        };
        let rows = rows_of(table, std::slice::from_ref(points))?;
        check_rows(&ctx, &definition, &rows, &is_unknown).boxed().await?;
    }
    Ok(())
}

/// Checks that the keys which a hypertable refers to have parents.
pub async fn check_foreign_key(
    session: &Arc<Session>,
    table: &TableSchema,
    key: &ForeignKey,
    mut keys: SendableRecordBatchStream,
) -> Result<()> {
    let writing = Writing::of(session);
    while let Some(keys) = keys.try_next().await? {
        writer::hypertable::check_keys(&writing.context()?, table, key, &keys).await?;
    }
    Ok(())
}

/// Copies the rows of a table into the hypertable that replaces it. `selected` are those of a series table.
pub async fn copy_rows(
    session: &Arc<Session>,
    from: &TableSchema,
    to: &TableSchema,
    selected: Option<BoxStream<'static, Result<RecordBatch>>>,
) -> Result<()> {
    let writing = Writing::of(session);
    writer::hypertable::copy_rows(&writing.context()?, from, to, selected).await
}

/// Runs an INSERT, UPDATE or DELETE that needs a transaction.
pub fn change<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
    batch: Option<&'a Batch>,
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let destination = find_destination(session, statement)?;
        change_at(session, &destination, statement, params, batch).await
    })
}

/// Does [`change`] for a caller that has just looked up its destination.
pub(super) fn change_at<'a>(
    session: &'a Arc<Session>,
    destination: &Destination,
    statement: &'a Statement,
    params: &'a [ScalarValue],
    batch: Option<&'a Batch>,
) -> BoxFuture<'a, Result<ChangedRows>> {
    let is_alone = !session.is_in_block();
    // Only a new start looks the table up again.
    let first = Mutex::new(Some(destination.clone()));
    let work = move || -> BoxFuture<'a, _> {
        let known = first.lock().take();
        Box::pin(async move {
            let writing = Writing { is_alone, ..Writing::of(session) };
            let Destination { table, triggers, .. } = match known {
                Some(destination) => destination,
                None => find_destination(session, statement)?,
            };
            let bound = bind_checked(session, &table, triggers, statement, params).await?;
            let ctx =
                Context { batch: bound.admit(session, statement, batch)?, ..writing.context()? };
            if let (Statement::Insert(_), Triggers::Skip) = (statement, triggers)
                && !bound.write.target.has_rules()
                && !bound.write.writes_row_by_row()
                && hypertable::reads_stored_key(&bound.write, is_alone)
            {
                return Box::pin(hypertable::insert(session, &ctx, &bound, statement, params))
                    .await;
            }
            writer::run(&ctx, &bound.write, params).await
        })
    };
    atomically(session, destination.table.database, work)
}

/// Returns the present destination of a statement, if it needs a transaction.
fn find_destination(session: &Session, statement: &Statement) -> Result<Destination> {
    let found = Destination::of(session, statement).ok();
    found.filter(|found| found.needs_transaction).ok_or_else(|| {
        let name = name_of(statement).unwrap_or_default().join(".");
        Error::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
    })
}

/// Runs a DELETE in the open transaction, and fires no triggers. The caller checks privileges.
pub async fn delete_without_triggers(
    session: &Arc<Session>,
    table: &TableSchema,
    delete: &Statement,
) -> Result<()> {
    if table.is_series() {
        return super::change::change(session, delete, &[]).await.map(drop);
    }
    let (binder, table) = (Binder::new(session, &[]), Arc::new(table.clone()));
    let bound = binder.bind(&table, Triggers::Skip, delete).await?;
    writer::run(&Writing::of(session).context()?, &bound.write, &[]).await.map(drop)
}

/// Runs a bound MERGE as a part of a statement.
pub fn merge<'a>(
    session: &'a Arc<Session>,
    bound: &'a BoundStatement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let merged = writer::run(&Writing::of(session).context()?, &bound.write, params).await;
        merged.map_err(|mut error| {
            // The details of a violated constraint may show a row that policies hide.
            if let Some(details) = error.details.as_mut().filter(|_| bound.write.target.has_rules())
            {
                details.text = None;
            }
            error
        })
    })
}

/// Checks the foreign keys of all parts of a statement, and runs their AFTER triggers.
pub async fn finish(session: &Arc<Session>, whole: &Compound) -> Result<()> {
    whole.unfinished.finish(&Writing::of(session).context()?).await
}

/// Runs `work` in the session's transaction, or in one of its own that is committed, and started again after a conflict
/// or an outdated catalog.
pub fn atomically<'a, T: Send + 'a>(
    session: &'a Arc<Session>,
    database: DatabaseId,
    work: impl Fn() -> BoxFuture<'a, Result<T>> + Send + Sync + 'a,
) -> BoxFuture<'a, Result<T>> {
    Box::pin(async move {
        // A part reads the same rows each time, so only its whole statement can start again.
        if session.compound().is_some() {
            return work().await;
        }
        if session.is_in_block() {
            return until_current(session, database, &work).await;
        }
        let (notices, mut attempt, mut backoff) = (session.notices_count(), 1, BACKOFF);
        loop {
            session.begin_implicit();

            let outcome = async {
                if attempt > UNLOCKED_ATTEMPTS
                    && ![DatabaseId::TEMPORARY, DatabaseId::default()].contains(&database)
                {
                    let lock = session
                        .database()
                        .cluster()
                        .lock_tables(database, session.lock_timeout())
                        .await;
                    session.transaction.lock().tables_lock = Some(lock.map_err(storage_error)?);
                }
                let result = until_current(session, database, &work).await?;
                commit(session).await?;
                session.end_transaction();
                Ok::<T, Error>(result)
            };
            let error = match outcome.await {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            session.roll_back().await;
            if error.sqlstate != sqlstate::SERIALIZATION_FAILURE || attempt == ATTEMPTS_MAX {
                return Err(error);
            }
            session.truncate_notices(notices);
            session.allow_cancel();
            tokio::time::sleep(backoff.next_pause()).await;
            session.database().meta().refresh().await;
            attempt += 1;
        }
    })
}

/// Runs `work` until the rows and the definitions that it has read are still the present ones when it writes.
async fn until_current<'a, T>(
    session: &Session,
    database: DatabaseId,
    work: &(dyn Fn() -> BoxFuture<'a, Result<T>> + Send + Sync + 'a),
) -> Result<T> {
    match database {
        DatabaseId::TEMPORARY => session.start_row_changes(),
        _ => session.start_holding()?,
    }
    let (savepoint, notices, mut starts) = (session.savepoint(), session.notices_count(), 1);
    let (_leaders, is_strict) =
        (ReadingLeaders::begin(session), session.settings.lock().is_serializable());
    loop {
        let error = match work().await {
            Ok(result) => return Ok(result),
            Err(error) => error,
        };
        let is_outdated = error.reason == Reason::OutdatedDefinition;
        // Also after other errors: the statement runs again if it names what another node has just created.
        session.start_again(&savepoint).await;
        if starts == STARTS_MAX
            || !(is_outdated || (error.reason == Reason::StaleRow && !is_strict))
        {
            return Err(error);
        }
        session.truncate_notices(notices);
        if is_outdated {
            session.database().meta().refresh().await;
        }
        starts += 1;
    }
}

/// The rows' side of a change of definition. It is called inside [`atomically`], before the step's commands are submitted.
pub fn redefine<'a>(session: &'a Arc<Session>, step: &'a mut Step) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let writing = Writing::of(session);
        let truncated =
            step.old.clone().filter(|_| matches!(step.rows, Some(RowsChange::Truncate)));
        if let Some(warning) = truncated.as_deref().and_then(|old| writing.warn_of_change(old)) {
            warning.await?;
        }
        writer::redefine(&writing.context()?, step).await
    })
}

/// Does [`Context::settings_of_entries`].
pub async fn settings_of_entries(
    session: &Arc<Session>,
    table: &TableSchema,
    index: &model::ordinary::Index,
) -> Result<Option<KeySettings>> {
    let writing = Writing::of(session);
    writing.series_context().settings_of_entries(table, index).await
}

/// Runs the BEFORE or the AFTER triggers of TRUNCATE.
pub async fn fire_for_truncate(
    session: &Arc<Session>,
    tables: &[TableId],
    is_before: bool,
) -> Result<()> {
    for table in tables {
        Writing::of(session)
            .context()?
            .fire_for_statement(*table, Event::Truncate, &[], is_before)
            .await?;
    }
    Ok(())
}

/// Makes the other writers of an ordinary table wait until the open transaction ends.
pub async fn pause_writers(session: &Arc<Session>, table: &TableSchema) -> Result<()> {
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async {
            let writing = Writing::of(session);
            // It may have been altered while the lock was waited for.
            let table = writing.catalog.table_by_id(table.id).map_or(table, AsRef::as_ref);
            writer::pause_writers(&writing.context()?, table).await
        })
    };
    atomically(session, table.database, work).await
}

/// Checks the rows of a partition against its own rules, and fills their indexes.
pub async fn build_own_rules(
    session: &Arc<Session>,
    parent: &TableSchema,
    partition: &TableSchema,
) -> Result<()> {
    writer::partition_rules::build(&Writing::of(session).context()?, parent, partition.id).await
}

/// Pauses the writers of a large ordinary table, and returns its rows.
pub(crate) async fn paused_rows(
    session: &Arc<Session>,
    table: &TableSchema,
) -> Result<Option<BoxStream<'static, Result<RecordBatch>>>> {
    writer::hypertable::paused_rows(&Writing::of(session).context()?, table).await
}

/// Checks the deferred foreign keys of a transaction that commits.
pub async fn check_deferred(session: &Arc<Session>) -> Result<()> {
    if session.transaction.lock().postponed.is_empty() {
        return Ok(());
    }
    let writing = Writing::of(session);
    writer::check_postponed(&writing.context()?).await
}

/// Runs SET CONSTRAINTS; no names mean all.
pub async fn set_constraints(
    session: &Arc<Session>,
    names: &[Vec<String>],
    is_deferred: bool,
) -> Result<()> {
    session.check(Need::See)?;
    if !session.is_in_block() {
        session.notice(Notice::warning(
            "25P01",
            "SET CONSTRAINTS can only be used in transaction blocks",
        ));
        return Ok(());
    }
    let mut found = Vec::with_capacity(names.len());
    for name in names {
        let has_it = |table: &Arc<TableSchema>| {
            let [name] = name.as_slice() else { return false };
            let mut keys = table.definition().into_iter().flat_map(|table| &table.foreign_keys);
            keys.any(|key| key.name == *name) || writer::has_constraint_trigger(table, name)
        };
        let searched = session.databases_searched(name).into_iter().map(|one| one.id);
        let mut searched = [DatabaseId::TEMPORARY].into_iter().chain(searched);
        if let Some(database) = searched.find(|id| session.catalog().relations(*id).any(has_it)) {
            found.push((database, name.concat()));
            continue;
        }
        let (database, name) = session.split_table(name)?;
        found.push((session.user_database(&database)?.id, name.to_owned()));
    }
    session.start_row_changes();
    let writing = Writing::of(session);
    writer::set_constraints(&writing.context()?, &found, is_deferred).await
}

impl<'a> Writing<'a> {
    pub(super) fn of(session: &'a Arc<Session>) -> Self {
        Self {
            session,
            series: InTransaction(session),
            catalog: session.catalog(),
            is_alone: false,
        }
    }

    /// Returns the context of a write in the open transaction.
    pub(super) fn context(&self) -> Result<Context<'_>> {
        if self.session.row_changes().is_none() {
            let message = "ordinary tables need transactions, which the cluster cannot start now";
            return Err(Error::new("57P03", message).hint("look at SHOW NODES, and try again"));
        }
        Ok(self.series_context())
    }

    /// Returns the context of a write of series. Only their foreign keys need a transaction.
    pub(super) fn series_context(&self) -> Context<'_> {
        self.context_over(&self.series)
    }

    /// Does [`Self::series_context`] with another store.
    pub(super) fn context_over<'c>(&'c self, series: &'c dyn SeriesStore) -> Context<'c> {
        let session = self.session;
        let pool = &session.runtime().memory_pool;
        let changes = session.row_changes().unwrap_or_else(|| Arc::new(Changes::new(pool)));
        let postponed = Arc::clone(&session.transaction.lock().postponed);
        Context {
            host: self,
            series,
            cluster: session.database().cluster(),
            catalog: &self.catalog,
            compiled: &session.compiled,
            changes,
            postponed,
            temporary: &session.temporary.rows,
            unfinished: session.compound().map(|whole| Arc::clone(&whole.unfinished)),
            announced: Default::default(),
            row_numbers: Default::default(),
            clock: Clock::new(session.zone(), session.now_ns()),
            memory: MemoryConsumer::new("changed rows").register(pool),
            is_alone: self.is_alone,
            rows_bound: None,
            batch: None,
        }
    }
}

impl Host for Writing<'_> {
    fn is_restoring(&self) -> bool {
        self.session.is_restoring()
    }

    fn is_replica(&self) -> bool {
        self.session.settings.lock().is_replica()
    }

    fn tell_of_number_in_1970(&self) {
        if self.session.is_first_number_in_1970() {
            self.session.notice(Notice::plain(
                "a time lies in 1970: numbers count in the database's precision; to_timestamp(n) reads seconds",
            ));
        }
    }

    fn bind_default(&self, column: &OrdinaryColumn) -> Result<BoundDefault> {
        Binder::new(self.session, &[]).bind_default(column)
    }

    fn bind_check(&self, table: &Table<'_>, condition: &str) -> Result<Projection> {
        Binder::new(self.session, &[]).bind_check(table, condition)
    }

    fn may_skip_query(&self, table: &TableSchema) -> bool {
        let is_serializable = self.session.settings.lock().is_serializable();
        !is_serializable
            && self.session.compound().is_none()
            && self.session.check(Need::Read(Object::table(table.database, table.id))).is_ok()
    }

    fn plan<'a>(
        &'a self,
        relation: Option<(&'a str, RecordBatch)>,
        expression: TableExpression<'a>,
        styles: Styles,
    ) -> BoxFuture<'a, Result<AnalyzedExpression>> {
        Box::pin(analyze_table_expression(self.session, relation, expression, styles))
    }

    fn child_keys<'a>(
        &'a self,
        child: &'a TableSchema,
        foreign_key: &'a ForeignKey,
        firsts: ArrayRef,
    ) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
        Box::pin(async move {
            let _newest = ReadingNewest::begin(self.session);
            constraint_queries::child_keys(self.session, child, foreign_key, firsts).await
        })
    }

    fn change_children<'a>(&'a self, action: ChildAction<'a>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let _newest = ReadingNewest::begin(self.session);
            constraint_queries::change_children(self.session, action).await
        })
    }

    fn may_see_writes(&self, table: &TableSchema, functions: &[String]) -> bool {
        self.session.may_see_writes(table, functions)
    }

    fn pin_reads(&self) -> Box<dyn Send + '_> {
        Box::new(self.session.pin_reads())
    }

    fn named_partition(&self) -> Option<TableId> {
        self.session.system.loan().partition
    }

    fn numbers<'a>(
        &'a self,
        sequence: &'a TableSchema,
        count: usize,
    ) -> BoxFuture<'a, Result<Vec<i64>>> {
        Box::pin(async move {
            privileges::check_numbers(self.session, sequence)?;
            self.session.sequences.next(sequence, count).await
        })
    }

    fn current_numbers(&self) -> writer::Numbers {
        self.session.sequences.current()
    }

    fn set_current_numbers(&self, numbers: &[(TableId, i64)]) {
        self.session.sequences.set_current(numbers);
    }

    fn open(&self, table: &TableSchema) -> Box<dyn Send + '_> {
        Box::new(self.session.open_as_owner(table.id))
    }

    fn lock<'a>(
        &'a self,
        keys: &'a [Bytes],
        mode: RowLockMode,
        is_alone: bool,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.session.lock_written(keys.to_vec(), mode, is_alone))
    }

    fn locked_keys_count(&self) -> usize {
        self.session.actor.rows.keys_count()
    }

    fn locks_count(&self) -> usize {
        self.session.actor.rows.count()
    }

    fn narrow_locks<'a>(&'a self, count: usize, keys: &'a [Bytes]) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.session.actor.rows.narrow_after(count, keys))
    }

    fn snapshot(&self) -> Option<Arc<ReadView>> {
        self.session.transaction.lock().snapshot.clone()
    }

    fn has_serializable_reads(&self) -> bool {
        self.session.has_serializable_reads()
    }

    fn check_in_snapshot<'a>(
        &'a self,
        table: &'a TableSchema,
        rows: &'a RecordBatch,
    ) -> BoxFuture<'a, Result<()>> {
        match self.snapshot() {
            Some(_) => Box::pin(series::check_in_snapshot(self.session, table, rows)),
            None => Box::pin(std::future::ready(Ok(()))),
        }
    }

    fn lock_child<'a>(&'a self, table: &'a TableSchema) -> BoxFuture<'a, Result<()>> {
        self.session.lock_found(table, LockPurpose::Write)
    }

    fn warn_of_change<'a>(&'a self, table: &'a TableSchema) -> Option<BoxFuture<'a, Result<()>>> {
        is_joined_ahead(&self.catalog, table).then(|| check_joined(self.session, table).boxed())
    }

    fn fire<'a>(&'a self, firing: &'a Firing<'a>) -> BoxFuture<'a, Result<Option<Vec<ArrayRef>>>> {
        Box::pin(async move {
            self.pause().await?;
            let answer = self.session.invoke(Invocation::Trigger(firing)).await?;
            let space = |table: &TableSchema| table.ordinary().map(|own| own.rows);
            if firing.trigger.is_before
                && self.session.catalog().table_by_id(firing.table.id).and_then(|now| space(now))
                    != space(firing.table)
            {
                let message = format!(
                    "table \"{}\" was truncated or replaced while its trigger ran",
                    firing.table.name
                );
                return Err(Error::new(sqlstate::SERIALIZATION_FAILURE, message));
            }
            Ok(if let Answer::Row(row) = answer { row } else { None })
        })
    }

    fn lock_fence<'a>(&'a self, fence: &'a Bytes) -> BoxFuture<'a, Result<()>> {
        self.session.release_change_locks();
        self.lock(std::slice::from_ref(fence), RowLockMode::Update, false)
    }

    fn begin_job<'a>(&'a self, table: &'a TableSchema) -> BoxFuture<'a, Result<Arc<RunningJob>>> {
        Box::pin(async move {
            let id = self.session.reserve_ids(1).await?;
            self.session.begin_job(id, table, None).await
        })
    }

    fn may_append(&self, table: &TableSchema) -> bool {
        !is_joined_ahead(&self.catalog, table)
            && grouped::may_append_ordinary(self.session, table.database)
    }

    fn append<'a>(
        &'a self,
        table: &'a Arc<TableSchema>,
        rows: AppendedRows,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(grouped::append_ordinary(self.session, table, rows))
    }

    fn commit_ahead(&self, rows: Vec<(DatabaseId, RowChanges)>) -> BoxFuture<'_, Result<()>> {
        let committed = self
            .session
            .database()
            .cluster()
            .commit(Transaction { rows, ..Transaction::default() });
        Box::pin(async move { committed.await.map_err(storage_error) })
    }

    fn reserve_spaces<'a>(
        &'a self,
        table: &'a TableSchema,
        next_space: u32,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.session.reserve_spaces(table, next_space))
    }

    fn account(
        &self,
        database: DatabaseId,
        table: TableId,
        rows: usize,
        bytes: usize,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if rows > 0 {
                let mut context = WriteContext::of(self.session);
                // Rows cannot expire before their views have sealed them, so no quota stops that.
                context.admission.take_if(|_| self.session.is_sealing_into(database, table));
                context.account(database, vec![(rows as u64, bytes as u64)]).await?;
            }
            if rows != 1 {
                tokio::task::yield_now().await;
            }
            self.session.running_now().upgrade().map_or(Ok(()), |running| running.check())
        })
    }
}
