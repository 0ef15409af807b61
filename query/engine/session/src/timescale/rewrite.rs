//! Copies the rows of a table into a hypertable while others write to it. Those of an ordinary table wait.
//!
//! The copy is a table of its own, and is filled by many commits. Then the times that were written meanwhile are copied
//! again, in rounds. Only the last round holds the change locks; it is committed with the swap of the tables.
//!
//! Invariant: no row is lost. That commit fails if the table was written after the last round began.

use std::sync::Arc;
use std::time::Duration;

use cluster::{RowChange, SeriesFilter, UncommittedChange};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use execution::coalesce::coalesce_batches;
use execution::storage_error::storage_error;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{AlterTable, Command};
use model::hypertable::Hypertable;
use model::ordinary::{ColumnType, OrdinaryColumn, Relation};
use model::{ColumnId, TableId, TableSchema, TimeRange};
use ordinary_tables::write::hypertable::while_copied;
use ordinary_tables::write::hypertable::written_times::WrittenTimes;
use sql::fragment::Fragment;
use sql::statement::Statement;
use tokio::time::Instant;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::unfinished::{Unfinished, copy_name};
use crate::timescale::chunks::bound_of;
use crate::write::commit::commit;
use crate::write::ordinary::{copy_rows, paused_rows};

/// The rows of one commit take about this much memory.
const PART_BYTES: usize = 8 << 20;
/// A round that is this short is followed by the last one. So is the last of `ROUNDS_MAX`.
const SHORT_ROUND: Duration = Duration::from_millis(500);
const ROUNDS_MAX: usize = 10;
/// So many ranges of times share their commits.
const RANGES_AT_ONCE: usize = 16;

/// A hypertable and what it is to become.
#[derive(Clone, Copy, Debug)]
pub struct Rewrite<'a> {
    pub old: &'a TableSchema,
    pub new: &'a TableSchema,
    /// The columns that are computed from the old row.
    pub using: &'a [(ColumnId, ast::Expr)],
}

impl Rewrite<'_> {
    /// Returns the query of what the rows of a series table, with this name, give the columns of its new definition.
    pub fn selection(&self, from: &Fragment) -> Result<Statement> {
        let columns = self.new.definition().into_iter().flat_map(|table| &table.columns);
        let item = |column: &OrdinaryColumn| {
            let computed = self.using.iter().find(|(id, _)| *id == column.id);
            let name = sql::ast::quoted(&column.name);
            let stored =
                || self.old.column(&column.name).map(|_| ast::Expr::Identifier(name.clone()));
            let expr = computed.map(|(_, value)| value.clone()).or_else(stored)?;
            Some(ast::SelectItem::ExprWithAlias { expr, alias: name })
        };
        let mut query = from.clause("SELECT 1 FROM {0}").query()?;
        if let ast::SetExpr::Select(select) = query.body.as_mut() {
            select.projection = columns.filter_map(item).collect();
        }
        Ok(sql::ast::of_query(query))
    }

    /// Returns whether each row of a series table keeps its time and its parents.
    fn keeps_places(&self, new: &Hypertable) -> bool {
        let type_in = |table: &Hypertable, id| {
            table.column(id).map(|one| (one.column_type.clone(), one.second_digits))
        };
        let Some(old) = self.old.hypertable() else {
            return self.new.time_name() == self.old.time_name()
                && type_in(new, new.time) == Some((ColumnType::TimestampTz, None));
        };
        let stays = |id: &ColumnId| {
            type_in(old, *id) == type_in(new, *id)
                && self.using.iter().all(|(other, _)| other != id)
        };
        let keys = &new.definition.foreign_keys;
        old.time == new.time
            && *keys == old.definition.foreign_keys
            && keys.iter().flat_map(|key| &key.columns).chain([&new.time]).all(stays)
    }

    /// Makes the copy, and leaves its last round in the open transaction. Returns its id, and the commands that give it
    /// its definition and its name once the old table is dropped; `None` if it has to be made within the transaction.
    pub async fn copy(&self, session: &Arc<Session>) -> Result<Option<(TableId, Vec<Command>)>> {
        let new = self.new.hypertable().ok_or_else(|| Error::internal("a hypertable"))?;
        let is_committed = session.database().catalog().table_by_id(self.old.id).is_some();
        let paused =
            if self.old.is_series() { None } else { paused_rows(session, self.old).await? };
        if paused.is_none() && !(self.old.is_series() && is_committed && self.keeps_places(new)) {
            return Ok(None);
        }
        let id = session.reserve_ids(1).await?;
        let (database, name) = (self.old.database, copy_name(session.database().cluster(), id));
        let mut hidden = Hypertable { drop_after: None, ..while_copied(new) };
        // The old table sees to its foreign keys until the swap.
        hidden.definition.foreign_keys.clear();

        let renamed = hidden.definition.indexes.iter_mut().map(|index| {
            let own = format!("{name}_{}_", index.id);
            (own.clone(), std::mem::replace(&mut index.name, own))
        });
        let names: Vec<_> = renamed.chain([(name.clone(), self.new.name.clone())]).collect();
        let create = Command::CreateRelation {
            id,
            database,
            name,
            relation: Box::new(Relation::Hypertable(hidden)),
        };
        // It may need a type that the transaction has created.
        if session.database().catalog().with(&create).is_err() {
            return Ok(None);
        }
        let unfinished = Unfinished::new(session.database().meta(), id);
        session.system.own_copy(id);
        session.release_change_locks();
        session.stop_clock();
        session.submit_now(vec![create]).await.map_err(storage_error)?;
        let copy = session
            .catalog()
            .table_by_id(id)
            .cloned()
            .ok_or_else(|| Error::internal("it was created"))?;
        let copied = match paused {
            Some(rows) => self.copy_ahead(session, &copy, &[], rows).await.map(drop),
            None => self.copy_in_rounds(session, &copy).await,
        };
        copied.map_err(|mut error| {
            let named =
                error.details.iter_mut().flat_map(|all| [&mut all.table, &mut all.constraint]);
            for text in named.flatten().chain([&mut error.message]) {
                names.iter().for_each(|(own, real)| *text = text.replace(own, real));
            }
            error
        })?;
        session.transaction.lock().unfinished.push(unfinished);
        let changes = [
            AlterTable::Define(Box::new(Relation::Hypertable(new.clone()))),
            AlterTable::Rename(self.new.name.clone()),
        ];
        let mut commands = vec![Command::ExpectTable { table: id, version: copy.version }];
        commands.extend(changes.map(|change| Command::AlterTable { table: id, change }));
        Ok(Some((id, commands)))
    }

    /// Commits rows to the copy in parts, in the place of those that it has at the `replaced` times. Returns their number.
    async fn copy_ahead(
        &self,
        session: &Arc<Session>,
        copy: &TableSchema,
        mut replaced: &[TimeRange],
        mut rows: BoxStream<'static, Result<RecordBatch>>,
    ) -> Result<usize> {
        let (mut has_more, mut count) = (true, 0);
        while has_more {
            let (_aside, mut bytes) = (session.aside(), 0);
            for times in std::mem::take(&mut replaced) {
                delete(session, copy, *times)?;
            }
            while bytes < PART_BYTES
                && let Some(batch) = rows.try_next().await?
            {
                bytes += batch.get_array_memory_size();
                count += batch.num_rows();
                copy_rows(session, self.old, copy, Some(stream::iter([Ok(batch)]).boxed())).await?;
            }
            has_more = bytes >= PART_BYTES;
            let _shared = session.without_deferred();
            commit(session).await?;
            session.allow_cancel();
        }
        Ok(count)
    }

    async fn copy_in_rounds(&self, session: &Arc<Session>, copy: &TableSchema) -> Result<()> {
        let (cluster, database) = (session.database().cluster(), self.old.database);
        let mut written =
            WrittenTimes::begin(cluster, database, self.old.id).await.map_err(storage_error)?;
        let (mut table_rows, mut last) = (0, Duration::MAX);
        for round in 0..ROUNDS_MAX {
            let begun = Instant::now();
            let ranges = if round == 0 {
                vec![TimeRange::ALL]
            } else {
                written.take(table_rows).await.map_err(storage_error)?
            };
            let copied = async {
                for ranges in ranges.chunks(RANGES_AT_ONCE) {
                    let mut all = Vec::new();
                    for times in ranges {
                        all.push(self.rows(session, *times).await?);
                    }
                    let (replaced, rows) =
                        (if round > 0 { ranges } else { &[] }, stream::select_all(all).boxed());
                    table_rows =
                        table_rows.max(self.copy_ahead(session, copy, replaced, rows).await?);
                }
                Ok::<_, Error>(())
            };
            tokio::select! {
            copied = copied => copied?,
            error = written.follow() => return Err(storage_error(error)),
            }
            // Rounds that get no shorter never catch up.
            if begun.elapsed() < SHORT_ROUND || begun.elapsed() >= last {
                break;
            }
            last = begun.elapsed();
        }
        let lock = session.lock_sets(&[(database, TimeRange::ALL)], &[]).await?;
        for times in written.take(table_rows).await.map_err(storage_error)? {
            delete(session, copy, times)?;
            copy_rows(session, self.old, copy, Some(self.rows(session, times).await?)).await?;
        }
        session.rely_on(self.old, written.into_mark(), lock);
        Ok(())
    }

    async fn rows(
        &self,
        session: &Arc<Session>,
        times: TimeRange,
    ) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let (query, params) = self.rows_within(session, times)?;
        Ok(coalesce_batches(planning::query(session, &query, &params).await?).err_into().boxed())
    }

    fn rows_within(
        &self,
        session: &Session,
        times: TimeRange,
    ) -> Result<(Statement, Vec<ScalarValue>)> {
        let catalog = session.catalog();
        let found = catalog.table_by_id(self.old.id).filter(|now| now.version == self.old.version);
        let altered = || {
            catalog::deferred::catalog_conflict(format!("table \"{}\" was altered", self.old.name))
        };
        let database = found.and(catalog.database_by_id(self.old.database)).ok_or_else(altered)?;
        let time = Fragment::name(self.old.time_name());
        let (mut terms, mut params) = (vec![Fragment::sql("true")], Vec::new());
        let first = (times.min > TimeRange::ALL.min).then_some(("{0} >= {1}", times.min));
        let after = (times.max < TimeRange::ALL.max).then(|| ("{0} < {1}", times.max + 1));
        for (test, bound) in first.into_iter().chain(after) {
            params.push(bound_of(self.old, bound));
            terms.push(Fragment::fill(test, &[&time, &Fragment::parameter(params.len())]));
        }
        let name = Fragment::dotted([&database.name, &self.old.name]);
        let from = Fragment::fill("{0} WHERE {1}", &[&name, &Fragment::join(" AND ", terms)]);
        Ok((self.selection(&from)?, params))
    }
}

fn delete(session: &Session, copy: &TableSchema, times: TimeRange) -> Result<()> {
    let Some(holder) = session.holder() else { return Ok(()) };
    let change =
        RowChange::DeleteMatching { table: copy.id, filter: SeriesFilter::default(), times };
    let delete = vec![UncommittedChange { database: copy.database, change }];
    holder.add(delete, &session.database().catalog(), session.consistency()).map(drop)
}
