//! Copies the rows of a hypertable into its new definition while others write to it.
//!
//! The copy is a table of its own, and is filled by many commits. Then the times that were written meanwhile are copied
//! again, in rounds. Only the last round holds the change locks; it is committed with the swap of the tables.
//!
//! Invariant: no row is lost. That commit fails if the table was written after the last round began.

use std::sync::Arc;
use std::time::Duration;

use cluster::{ReadMark, RowChange, SeriesFilter, UncommittedChange};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use execution::storage_error::storage_error;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{AlterTable, Command};
use model::hypertable::Hypertable;
use model::ordinary::{OrdinaryColumn, Relation};
use model::{ColumnId, TableId, TableSchema, TimeRange};
use sql::fragment::Fragment;
use sql::statement::Statement;
use tokio::time::Instant;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::unfinished::{Unfinished, copy_name};
use crate::timescale::chunks::bound_of;
use crate::write::coalesce::coalesce_batches;
use crate::write::commit::commit_part;
use crate::write::ordinary::copy_rows;

/// The rows of one commit take about this much memory.
const PART_BYTES: usize = 8 << 20;
/// A round that is this short is followed by the last one. So is the last of `ROUNDS_MAX`.
const SHORT_ROUND: Duration = Duration::from_millis(500);
const ROUNDS_MAX: usize = 10;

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

    /// Returns whether the rows can be copied beside writers: the statement may commit parts, and each row keeps its
    /// time and its parents.
    pub fn is_online(&self, session: &Session) -> bool {
        let Some((old, new)) = self.old.hypertable().zip(self.new.hypertable()) else {
            return false;
        };
        let type_in = |table: &Hypertable, id| table.column(id).map(|one| one.column_type.clone());
        let stays = |id: &ColumnId| {
            type_in(old, *id) == type_in(new, *id)
                && self.using.iter().all(|(other, _)| other != id)
        };
        let keys = &new.definition.foreign_keys;
        session.may_commit_parts()
            && old.time == new.time
            && *keys == old.definition.foreign_keys
            && keys.iter().flat_map(|key| &key.columns).chain([&new.time]).all(stays)
    }

    /// Makes the copy, and leaves its last round in the open transaction. Returns its id, and the commands that give it
    /// its definition and its name once the old table is dropped.
    pub async fn copy(&self, session: &Arc<Session>) -> Result<(TableId, Vec<Command>)> {
        let id = session.reserve_ids(1).await?;
        let (database, name) = (self.old.database, copy_name(session.database().cluster(), id));
        let mut hidden =
            self.new.hypertable().cloned().ok_or_else(|| Error::internal("a hypertable"))?;
        let relation = Box::new(Relation::Hypertable(hidden.clone()));
        // The old table sees to these until the swap.
        hidden.definition.foreign_keys.clear();
        hidden.drop_after = None;
        hidden
            .definition
            .indexes
            .iter_mut()
            .for_each(|index| index.name = format!("{name}_{}_", index.id));
        let names = self.new.definition().into_iter().flat_map(|table| &table.indexes);
        let names = hidden
            .definition
            .indexes
            .iter()
            .zip(names)
            .map(|(own, real)| (own.name.clone(), real.name.clone()));
        let names: Vec<_> = names.chain([(name.clone(), self.new.name.clone())]).collect();
        let unfinished = Unfinished::new(session.database().meta(), id);
        let hidden = Box::new(Relation::Hypertable(hidden));
        session
            .submit_all(vec![Command::CreateRelation { id, database, name, relation: hidden }])
            .await?;
        commit_part(session).await?;
        let copy = session.catalog().table_by_id(id).cloned();
        let copy = copy.ok_or_else(|| Error::internal("it was created"))?;
        self.copy_in_rounds(session, &copy).await.map_err(|mut error| {
            let named =
                error.details.iter_mut().flat_map(|all| [&mut all.table, &mut all.constraint]);
            for text in named.flatten().chain([&mut error.message]) {
                names.iter().for_each(|(own, real)| *text = text.replace(own, real));
            }
            error
        })?;
        session.transaction.lock().unfinished = Some(unfinished);
        let changes = [AlterTable::Define(relation), AlterTable::Rename(self.new.name.clone())];
        let changes = changes.map(|change| Command::AlterTable { table: id, change });
        Ok((
            id,
            [Command::ExpectTable { table: id, version: copy.version }]
                .into_iter()
                .chain(changes)
                .collect(),
        ))
    }

    async fn copy_in_rounds(&self, session: &Arc<Session>, copy: &TableSchema) -> Result<()> {
        let mut mark = None;
        for _ in 0..ROUNDS_MAX {
            let begun = Instant::now();
            mark = Some(self.copy_round(session, copy, mark.as_ref(), true).await?);
            commit_part(session).await?;
            if begun.elapsed() < SHORT_ROUND {
                break;
            }
        }
        let lock = session.lock_sets(&[(self.old.database, TimeRange::ALL)], &[]).await?;
        let mark = self.copy_round(session, copy, mark.as_ref(), false).await?;
        session.rely_on(self.old, mark, lock);
        Ok(())
    }

    /// Copies what was written since a mark, or all. Returns the mark for the next round.
    async fn copy_round(
        &self,
        session: &Arc<Session>,
        copy: &TableSchema,
        since: Option<&ReadMark>,
        commits_parts: bool,
    ) -> Result<ReadMark> {
        let (cluster, database) = (session.database().cluster(), self.old.database);
        let mark = cluster.mark(database, self.old.id).await.map_err(storage_error)?;
        let written = match since {
            Some(since) => cluster.written_times(since).await.map_err(storage_error)?,
            None => vec![TimeRange::ALL],
        };
        for times in written {
            if let Some(holder) = session.holder().filter(|_| since.is_some()) {
                let filter = SeriesFilter::default();
                let change = RowChange::DeleteMatching { table: copy.id, filter, times };
                let delete = vec![UncommittedChange { database, change }];
                holder.add(delete, &session.database().catalog(), session.consistency())?;
            }
            let (query, params) = self.rows_within(session, times)?;
            let mut rows = coalesce_batches(planning::query(session, &query, &params).await?);
            let mut bytes = 0;
            while let Some(batch) = rows.try_next().await? {
                bytes += batch.get_array_memory_size();
                copy_rows(session, self.old, copy, Some(stream::iter([Ok(batch)]).boxed())).await?;
                if commits_parts && bytes >= PART_BYTES {
                    commit_part(session).await?;
                    bytes = 0;
                }
            }
        }
        Ok(mark)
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
