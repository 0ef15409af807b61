//! Copies the rows of a table into a new series table while others write to it. Those of an ordinary table wait.
//!
//! A job fills the copy, which is a table of its own, by many commits. Then the times that were written meanwhile are copied
//! again, in rounds. Only the last round holds the table's lock and the change locks; it is committed with the swap of the tables.
//!
//! Invariant: no row is lost. That commit fails if the table was written after the last round began.

mod cold;
mod same_values;
mod series;

use std::sync::Arc;
use std::time::Duration;

use cluster::{RowChange, RunningJob, UncommittedChange};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use execution::coalesce::coalesce_batches;
use execution::storage_error::storage_error;
use execution::table::context::StoredRows;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{AlterTable, Command, JobPhase, NewColumn, Stamp};
use model::hypertable::Hypertable;
use model::ordinary::{ColumnType, Relation};
use model::{ColumnId, TableId, TableLockMode, TableSchema, TimeRange};
use sql::fragment::Fragment;
use sql::statement::Statement;
use table_definitions::define::UsingClauses;
use tokio::time::Instant;
use values::error::{Error, Result};
use writer::hypertable::while_copied;
use writer::hypertable::written_times::WrittenTimes;

use crate::planning;
use crate::state::Session;
use crate::state::hidden_rows::{ReadingExpired, kinds_of_rows};
use crate::state::table_locks::LockPurpose;
use crate::write::commit::commit;
use crate::write::expired::Stamping;
use crate::write::ordinary::{copy_rows, paused_rows};
use crate::write::points::bound_of;
use catalog::deferred::catalog_conflict;

/// The rows of one commit take about this much memory.
const PART_BYTES: usize = 8 << 20;
/// A round that is this short is followed by the last one. So is the last of `ROUNDS_MAX`.
const SHORT_ROUND: Duration = Duration::from_millis(500);
const ROUNDS_MAX: usize = 10;
/// How long the last round waits for a cut of the change log.
const CUT_TIMEOUT: Duration = Duration::from_secs(5);
/// So many ranges of times share their commits.
const RANGES_AT_ONCE: usize = 16;

/// A table, and the hypertable or the series table that it is to become.
#[derive(Clone, Copy, Debug)]
pub struct Rewrite<'a> {
    pub old: &'a TableSchema,
    pub new: &'a TableSchema,
    /// The columns that are computed from the old row.
    pub using: UsingClauses<'a>,
}

/// A copy and the job that fills it.
struct Staged<'a> {
    table: &'a TableSchema,
    job: &'a RunningJob,
}

/// The number of some copied rows, and their size in memory.
struct CopySize {
    count: usize,
    bytes: u64,
}

/// Some rows of the old table.
pub struct CopiedRows {
    batch: RecordBatch,
    /// What keeps those in hidden chunks visible; `None` if they are dropped.
    stamp: Option<Stamp>,
}

impl Rewrite<'_> {
    /// Returns the rows of a query of the old table, which is opened once for each kind of rows.
    pub async fn read<'a>(
        &self,
        session: &Session,
        open: impl Fn() -> BoxFuture<'a, Result<SendableRecordBatchStream>>,
    ) -> Result<BoxStream<'static, Result<CopiedRows>>> {
        let (own, mut parts) = (session.catalog().late_stamp(self.old.id), Vec::new());
        for kind in kinds_of_rows(session, self.old) {
            let _kind = ReadingExpired::only(session, kind);
            let stamp = own.filter(|_| kind != StoredRows::Dropped);
            let rows = coalesce_batches(open().await?).err_into::<Error>();
            parts.push(rows.map_ok(move |batch| CopiedRows { batch, stamp }).boxed());
        }
        if parts.len() > 1 && session.catalog().late_stamp(self.old.id) != own {
            return Err(catalog_conflict(format!("chunks of \"{}\" were dropped", self.old.name)));
        }
        Ok(stream::iter(parts).flatten().boxed())
    }

    /// Returns the query of what the rows of a series table, with this name, give the columns of its new definition.
    pub fn selection(&self, from: &Fragment) -> Result<Statement> {
        self.using.select(from, self.old, self.new)
    }

    /// Returns the command that creates the new table under a name, as it must be while it gets its rows.
    pub fn create(&self, id: TableId, name: String) -> Command {
        let TableSchema { database, columns, keyless, key_name, .. } = self.new.clone();
        let Some(new) = self.new.hypertable() else {
            let columns = columns.into_iter().map(NewColumn::from).collect();
            let create = Command::CreateTable { database, name, columns, keyless, key_name };
            return Command::WithId { id, create: Box::new(create) };
        };
        let relation = Box::new(Relation::Hypertable(while_copied(new)));
        Command::CreateRelation { id, database, name, relation }
    }

    /// Returns the commands that complete the new table, once that has its rows and its name.
    pub fn complete(&self, id: TableId) -> Vec<Command> {
        let change = match self.new.is_plain_series() {
            true => Some(self.new.rules.clone()).filter(|it| !it.is_empty()).map(AlterTable::Rules),
            false => self.new.relation.clone().map(AlterTable::Define),
        };
        Vec::from_iter(change.map(|change| Command::AlterTable { table: id, change }))
    }

    /// Adds rows of [`Self::selection`] to the copy, in the open transaction. Returns their number.
    pub async fn store(
        &self,
        session: &Arc<Session>,
        copy: &TableSchema,
        mut rows: BoxStream<'static, Result<CopiedRows>>,
    ) -> Result<usize> {
        let mut count = 0;
        while let Some(CopiedRows { batch, stamp }) = rows.try_next().await? {
            let _stamping = Stamping::begin(session, stamp);
            count += batch.num_rows();
            match copy.hypertable() {
                Some(_) => copy_rows(session, self.old, copy, Some(single(batch))).await?,
                None => self.store_points(session, copy, &batch).await?,
            }
        }
        Ok(count)
    }

    /// Returns whether each row of a series table keeps its time and its parents.
    fn keeps_places(&self) -> bool {
        let Some(new) = self.new.hypertable() else { return true };
        let type_in = |table: &Hypertable, id| {
            table.column(id).map(|one| (one.column_type.clone(), one.second_digits))
        };
        let Some(old) = self.old.hypertable() else {
            return self.new.time_name() == self.old.time_name()
                && type_in(new, new.time) == Some((ColumnType::TimestampTz, None));
        };
        let stays =
            |id: &ColumnId| type_in(old, *id) == type_in(new, *id) && !self.using.converts(*id);
        let keys = &new.definition.foreign_keys;
        old.time == new.time
            && *keys == old.definition.foreign_keys
            && keys.iter().flat_map(|key| &key.columns).chain([&new.time]).all(stays)
    }

    /// Makes the copy, and leaves its last round in the open transaction. Returns its id, and the commands that give it
    /// its name and its definition once the old table is dropped; `None` if it has to be made within the transaction.
    pub async fn copy(&self, session: &Arc<Session>) -> Result<Option<(TableId, Vec<Command>)>> {
        let cluster = session.database().cluster();
        let is_committed = session.database().catalog().table_by_id(self.old.id).is_some();
        let paused =
            if self.old.is_series() { None } else { paused_rows(session, self.old).await? };
        if paused.is_none() && !(self.old.is_series() && is_committed && self.keeps_places()) {
            return Ok(None);
        }
        let id = session.reserve_ids(1).await?;
        let mut create = self.create(id, cluster.copy_name(id));
        let mut names = hide(&mut create);
        names.push((cluster.copy_name(id), self.new.name.clone()));
        // It may need a type that the transaction has created.
        let shared = session.database().catalog();
        let is_typed = with_committed_types(&shared, &mut create).is_some();
        let (true, Ok(created)) = (is_typed, shared.with(&create)) else { return Ok(None) };
        session.system.own_copy(id);
        session.release_change_locks();
        session.stop_clock();
        let job = session.begin_job(id, self.old, Some(create)).await?;
        // Its rows have the types as the transaction has changed them.
        let own = session.catalog();
        let table = own.table_by_id(id).or_else(|| created.table_by_id(id));
        let table = table.ok_or_else(|| Error::internal("it was created"))?;
        let copy = Staged { table, job: &job };
        let copied = job.stage(Box::pin(async {
            match paused {
                Some(rows) => {
                    let rows = rows.map_ok(|batch| CopiedRows { batch, stamp: None }).boxed();
                    self.copy_ahead(session, &copy, &[], rows).await.map(drop)
                }
                None => self.copy_in_rounds(session, &copy).await,
            }
        }));
        copied.await.map_err(storage_error)?.map_err(|mut error| {
            let named =
                error.details.iter_mut().flat_map(|all| [&mut all.table, &mut all.constraint]);
            for text in named.flatten().chain([&mut error.message]) {
                names.iter().for_each(|(own, real)| *text = text.replace(own, real));
            }
            error
        })?;
        let mut commands = vec![
            Command::ExpectTable { table: id, version: table.version },
            Command::AlterTable { table: id, change: AlterTable::Rename(self.new.name.clone()) },
        ];
        commands.extend(self.complete(id).into_iter().chain([job.finish()]));
        Ok(Some((id, commands)))
    }

    /// Commits rows to the copy in parts, in the place of those that it has at the `replaced` times.
    async fn copy_ahead(
        &self,
        session: &Arc<Session>,
        copy: &Staged<'_>,
        mut replaced: &[TimeRange],
        mut rows: BoxStream<'static, Result<CopiedRows>>,
    ) -> Result<CopySize> {
        let (mut has_more, mut count, mut all_bytes) = (true, 0, 0);
        while has_more {
            let (_aside, mut bytes) = (session.aside(), 0);
            for times in std::mem::take(&mut replaced) {
                delete(session, copy.table, *times)?;
            }
            while bytes < PART_BYTES
                && let Some(part) = rows.try_next().await?
            {
                bytes += part.batch.get_array_memory_size();
                copy.job.add_rows(part.batch.num_rows());
                count += self.store(session, copy.table, single(part)).await?;
            }
            has_more = bytes >= PART_BYTES;
            all_bytes += bytes as u64;
            let _shared = session.without_deferred();
            commit(session).await?;
            session.allow_cancel();
        }
        Ok(CopySize { count, bytes: all_bytes })
    }

    async fn copy_in_rounds(&self, session: &Arc<Session>, copy: &Staged<'_>) -> Result<()> {
        let (cluster, database) = (session.database().cluster(), self.old.database);
        self.check_delivered(session).await?;
        let mut written =
            WrittenTimes::begin(cluster, database, self.old.id).await.map_err(storage_error)?;
        let (mut table_rows, mut last) = (0, Duration::MAX);
        for round in 0..ROUNDS_MAX {
            let begun = Instant::now();
            let ranges = if round == 0 {
                cold::first_ranges(&cluster.catalog(), database)
            } else {
                written.take(table_rows).await.map_err(storage_error)?
            };
            let copied = async {
                for ranges in ranges.chunks(if round == 0 { 1 } else { RANGES_AT_ONCE }) {
                    let mut all = Vec::new();
                    for times in ranges {
                        all.push(self.rows(session, *times).await?);
                    }
                    let (replaced, rows) =
                        (if round > 0 { ranges } else { &[] }, stream::select_all(all).boxed());
                    let CopySize { count, bytes } =
                        self.copy_ahead(session, copy, replaced, rows).await?;
                    self.check_keys(session, copy.table, ranges, count).await?;
                    if round == 0 {
                        table_rows += count;
                        cold::move_copied(session, copy.table, ranges[0], bytes).await;
                    }
                    table_rows = table_rows.max(count);
                }
                Ok::<_, Error>(())
            };
            tokio::select! {
            copied = copied => copied?,
            error = written.follow() => return Err(storage_error(error)),
            }
            copy.job.enter(JobPhase::CatchingUp);
            // Rounds that get no shorter never catch up.
            if begun.elapsed() < SHORT_ROUND || begun.elapsed() >= last {
                break;
            }
            last = begun.elapsed();
        }
        let whole = LockPurpose::Define(TableLockMode::AccessExclusive);
        tokio::select! {
            locked = session.lock_found(self.old, whole) => locked?,
            error = written.follow() => return Err(storage_error(error)),
        }
        let lock = session.lock_sets(&[(database, TimeRange::ALL)], &[]).await?;
        for times in written.take(table_rows).await.map_err(storage_error)? {
            delete(session, copy.table, times)?;
            let count = self.store(session, copy.table, self.rows(session, times).await?).await?;
            self.check_keys(session, copy.table, &[times], count).await?;
        }
        self.tell_slots(session, copy.table).await?;
        session.rely_on(self.old, written.into_mark(), lock);
        Ok(())
    }

    /// Refuses a table for which nodes may have queued rows. During its job they queue none.
    async fn check_delivered(&self, session: &Session) -> Result<()> {
        if self.old.keyless || self.old.hypertable().is_some_and(|old| !old.upserts()) {
            return Ok(());
        }
        let (queues, catalog) =
            (session.database().cluster().handed_off().await, session.catalog());
        let mut sets = queues.iter().filter_map(|queue| catalog.replica_set(queue.replica_set));
        if sets.any(|(bucket, _)| bucket.database == self.old.database) {
            let message =
                format!("writes of consistency \"any\" may still wait for \"{}\"", self.old.name);
            return Err(Error::new(model::sqlstate::OBJECT_IN_USE, message)
                .hint("try again once cluster_schema.hand_off is empty"));
        }
        Ok(())
    }

    /// Spares slots a copy of a published table whose rows all stay as they are. Its writers must wait.
    async fn tell_slots(&self, session: &Session, copy: &TableSchema) -> Result<()> {
        let (catalog, database) = (session.database().catalog(), copy.database);
        let tenant = catalog.tenant_by_id(session.identity().tenant);
        let is_read = catalog.is_recorded(database)
            && tenant.is_some_and(|it| it.publications.values().any(|one| one.has(self.old)));
        let keeps_rows = self.keeps_values();
        let Some(holder) = session.holder().filter(|_| is_read && keeps_rows) else {
            return Ok(());
        };
        // The transaction's own changes of the table are in no record but those of the copy.
        if holder.held.changes().iter().any(|change| change.table() == self.old.id) {
            return Ok(());
        }
        // Within a cut, the records of two replica sets have no order.
        let log = cluster::ChangeLog::new(session.database().cluster());
        if !matches!(tokio::time::timeout(CUT_TIMEOUT, log.cut_now(&[database])).await, Ok(Ok(_))) {
            tracing::warn!(
                table = self.old.name,
                "no cut precedes a rewrite, so slots may send the table again"
            );
        }
        let copied = UncommittedChange { database, change: RowChange::Copied { table: copy.id } };
        holder.add(vec![copied], &catalog, session.consistency())
    }

    async fn rows(
        &self,
        session: &Arc<Session>,
        times: TimeRange,
    ) -> Result<BoxStream<'static, Result<CopiedRows>>> {
        if session
            .catalog()
            .table_by_id(self.old.id)
            .is_none_or(|now| now.version != self.old.version)
        {
            return Err(catalog_conflict(format!("table \"{}\" was altered", self.old.name)));
        }
        let (from, params) = rows_within(session, self.old, times)?;
        let query = self.selection(&from)?;
        self.read(session, || Box::pin(planning::query(session, &query, &params))).await
    }
}

/// Keeps a hypertable that is about to be created as a copy from acting like the real one. Returns the names that
/// its indexes get, each with the real one.
fn hide(create: &mut Command) -> Vec<(String, String)> {
    let Command::CreateRelation { name, relation, .. } = create else { return Vec::new() };
    let Relation::Hypertable(table) = relation.as_mut() else { return Vec::new() };
    table.drop_after = None;
    // The old table sees to its foreign keys until the swap.
    table.definition.foreign_keys.clear();
    let renamed = table.definition.indexes.iter_mut().map(|index| {
        let own = format!("{name}_{}_", index.id);
        (own.clone(), std::mem::replace(&mut index.name, own))
    });
    renamed.collect()
}

/// Gives a hypertable that is about to be created its types as all sessions see them. Returns `None`
/// if one does not exist for them.
fn with_committed_types(shared: &meta::Catalog, create: &mut Command) -> Option<()> {
    let Command::CreateRelation { database, relation, .. } = create else { return Some(()) };
    for id in shared.referring_databases(*database) {
        let schema = shared.database_by_id(id)?;
        let place = (id != *database).then_some(schema.name.as_str());
        relation.definition_mut()?.resolve_types(place, &schema.enums).ok()?;
    }
    Some(())
}

fn single<T: Send + 'static>(rows: T) -> BoxStream<'static, Result<T>> {
    stream::iter([Ok(rows)]).boxed()
}

/// Returns what follows FROM in a query of some times of a table, under its present name, and its parameters.
pub fn rows_within(
    session: &Session,
    table: &TableSchema,
    times: TimeRange,
) -> Result<(Fragment, Vec<ScalarValue>)> {
    let catalog = session.catalog();
    let found = catalog.database_by_id(table.database).zip(catalog.table_by_id(table.id));
    let dropped = || catalog_conflict(format!("table \"{}\" was dropped", table.name));
    let (database, now) = found.ok_or_else(dropped)?;
    let time = Fragment::name(table.time_name());
    let (mut terms, mut params) = (vec![Fragment::sql("true")], Vec::new());
    let first = (times.min > TimeRange::ALL.min).then_some(("{0} >= {1}", times.min));
    let after = (times.max < TimeRange::ALL.max).then(|| ("{0} < {1}", times.max + 1));
    for (test, bound) in first.into_iter().chain(after) {
        params.push(bound_of(table, bound));
        terms.push(Fragment::fill(test, &[&time, &Fragment::parameter(params.len())]));
    }
    let name = Fragment::dotted([&database.name, &now.name]);
    Ok((Fragment::fill("{0} WHERE {1}", &[&name, &Fragment::join(" AND ", terms)]), params))
}

fn delete(session: &Session, copy: &TableSchema, times: TimeRange) -> Result<()> {
    let Some(holder) = session.holder() else { return Ok(()) };
    // A downsampled bucket would refuse a delete, and has no rows of the copy.
    let change = RowChange::Expire { table: copy.id, times };
    let delete = vec![UncommittedChange { database: copy.database, change }];
    holder.add(delete, &session.database().catalog(), session.consistency())
}
