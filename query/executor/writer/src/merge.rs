//! MERGE: one query joins the source with the table, each clause takes its share of the rows, and all are written.
//!
//! Invariant: a condition or a value is computed only for the rows that reach it, and before any is written.

use std::collections::HashSet;

use cluster::RowLockMode;
use datafusion::arrow::array::Array;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use model::routine::Event;
use ordinary_tables::read::in_schema;
use ordinary_tables::row::{StoredRow, stored_rows};
use values::error::{Error, Result};

use crate::batch::Parameters;
use crate::bound::{BoundAssignments, BoundMerge, MergeAction, MergeClause, divide};
use crate::change::{unchanged, unless_outdated};
use crate::rows::{Found, Writer};
use crate::{ConflictAction, Context, Table, take_rows};

/// One run of a MERGE.
pub(super) struct MergeRun<'a> {
    pub(super) table: &'a Table<'a>,
    pub(super) merge: &'a BoundMerge,
}

/// The rows that one clause updates or deletes.
struct Replacement<'a> {
    /// Empty for series.
    stored: Vec<StoredRow>,
    old: RecordBatch,
    new: Option<(RecordBatch, &'a BoundAssignments)>,
}

/// Takes the relations of the source out of a query's rows, without the columns whose names are ambiguous.
///
/// # Errors
/// As [`divide`].
pub fn merge_sources(found: &RecordBatch) -> Result<Vec<RecordBatch>> {
    let mut relations = divide(found)?;
    for rows in &mut relations {
        let schema = rows.schema();
        let is_unique = |at: &usize| {
            schema.fields().iter().filter(|one| one.name() == schema.field(*at).name()).count() == 1
        };
        *rows = rows.project(&(0..rows.num_columns()).filter(is_unique).collect::<Vec<_>>())?;
    }
    Ok(relations)
}

impl<'a> MergeRun<'a> {
    /// Returns how many rows it has inserted, updated and deleted.
    pub(super) async fn run(self, ctx: &'a Context<'a>, params: &[ScalarValue]) -> Result<u64> {
        let table = self.table;
        let (mut replaced, inserted) = Box::pin(self.compute(ctx, params)).await?;
        self.announce(ctx).await?;
        // Deletes free their keys first.
        replaced.sort_by_key(|one| one.new.is_some());
        let writer = match table.schema.is_series() {
            true => Box::pin(open_series(ctx, table, &replaced)).await?,
            false => Box::pin(lock(ctx, table, &replaced, &inserted)).await?,
        };
        Box::pin(write(writer, table, &replaced, inserted)).await
    }

    /// Runs the statement triggers of all its clauses, whether or not a row reaches them.
    async fn announce(&self, ctx: &Context<'_>) -> Result<()> {
        let (mut events, mut assigned) = (Vec::new(), Vec::new());
        for clause in &self.merge.clauses {
            match &clause.action {
                MergeAction::Nothing => {}
                MergeAction::Insert(_) => events.push(Event::Insert),
                MergeAction::Delete => events.push(Event::Delete),
                MergeAction::Update(all) => {
                    events.push(Event::Update);
                    assigned.extend(all.columns(self.table));
                }
            }
        }
        for event in [Event::Insert, Event::Update, Event::Delete] {
            if events.contains(&event) {
                ctx.announce(self.table, event, &assigned).await?;
            }
        }
        Ok(())
    }

    /// Returns the rows to update or delete, and those to insert.
    async fn compute(
        &self,
        ctx: &'a Context<'a>,
        params: &[ScalarValue],
    ) -> Result<(Vec<Replacement<'_>>, RecordBatch)> {
        let (table, found) = (self.table, ctx.collect(&*self.merge.join, &[], params).await?);
        let (mut matched, mut unmatched): (Vec<_>, Vec<_>) =
            (0..found.num_rows()).partition(|row| found.column(0).is_valid(*row));
        let (mut replaced, mut inserted) = (Vec::new(), Vec::new());
        for clause in &self.merge.clauses {
            let left = if clause.is_matched { &mut matched } else { &mut unmatched };
            let mut rows = std::mem::take(left);
            if let Some(condition) = &clause.condition {
                let (_, relations) =
                    unless_outdated(ctx, table, self.relations(clause, &found, &rows)).await?;
                let holds = ctx.test(condition, &relations, Parameters::Shared(params)).await?;
                let mut holds = holds.iter();
                (rows, *left) =
                    rows.iter().copied().partition(|_| holds.next() == Some(Some(true)));
            }
            let (stored, relations) =
                unless_outdated(ctx, table, self.relations(clause, &found, &rows)).await?;
            let old = relations[0].clone();
            match &clause.action {
                MergeAction::Nothing => {}
                MergeAction::Delete => {
                    ctx.check_rules(table, |rules| &rules.deleted, &old).await?;
                    replaced.push(Replacement { stored, old, new: None });
                }
                MergeAction::Update(all) => {
                    ctx.check_rules(table, |rules| &rules.overwritten, &old).await?;
                    let new = Some((
                        ctx.updated(table, all, &relations, &[], Parameters::Shared(params))
                            .await?,
                        all,
                    ));
                    replaced.push(Replacement { stored, old, new });
                }
                MergeAction::Insert(all) => {
                    let given = ctx
                        .assigned(table, all, &relations, &[], Parameters::Shared(params))
                        .await?;
                    let new = ctx.with_defaults(table, given, rows.len()).await?;
                    inserted.push(ctx.finished(table, new, &all.values).await?);
                }
            }
        }
        Ok((replaced, concat_batches(&table.columns, &inserted)?))
    }

    /// Returns what a clause sees of some rows of the join. The table comes first, if they are matched.
    fn relations(
        &self,
        clause: &MergeClause,
        found: &RecordBatch,
        rows: &[usize],
    ) -> Result<(Vec<StoredRow>, Vec<RecordBatch>)> {
        let found = take_rows(found, rows.iter().copied())?;
        let (mut stored, mut relations) = (Vec::new(), merge_sources(&found)?);
        if clause.is_matched {
            let own = if self.table.schema.is_series() {
                in_schema(&self.table.columns, &found.columns()[1..], rows.len())?
            } else {
                stored = stored_rows(found.column(0))?;
                self.table.decode(&stored)?.rows
            };
            relations.insert(0, own);
        }
        Ok((stored, relations))
    }
}

/// The store checks that the rows of series are still as the query saw them.
async fn open_series<'a>(
    ctx: &'a Context<'a>,
    table: &Table<'a>,
    replaced: &[Replacement<'_>],
) -> Result<Writer<'a>> {
    let old = concat_batches(&table.columns, replaced.iter().map(|one| &one.old))?;
    if ctx.stored_once(table, &old).await?.len() < old.num_rows() {
        return Err(affected_twice());
    }
    let mut writer = Writer::of(ctx, table).await?;
    writer.moves_as_new = true;
    Ok(writer)
}

async fn lock<'a>(
    ctx: &'a Context<'a>,
    table: &Table<'a>,
    replaced: &[Replacement<'_>],
    inserted: &RecordBatch,
) -> Result<Writer<'a>> {
    let stored: Vec<StoredRow> = replaced.iter().flat_map(|one| one.stored.clone()).collect();
    let (ids, mut seen): (Vec<_>, _) = (stored.iter().map(|row| row.id).collect(), HashSet::new());
    if ids.iter().any(|id| !seen.insert(*id) || ctx.is_written(table, *id)) {
        return Err(affected_twice());
    }
    let (keys, indexes): (_, Vec<_>) = (table.row_keys(&ids), table.unique_indexes().collect());
    let only_deletes = replaced.iter().all(|one| one.new.is_none() || one.stored.is_empty());
    ctx.lock(if only_deletes { RowLockMode::Update } else { RowLockMode::NoKeyUpdate }, &keys)
        .await?;
    ctx.lock_inserted(table, &indexes, inserted, ConflictAction::Skip).await?;
    for Replacement { stored, old, new } in replaced {
        let old = Found { ids: stored.iter().map(|row| row.id).collect(), rows: old.clone() };
        if new.is_none() {
            ctx.lock(RowLockMode::Update, &table.row_keys(&old.ids)).await?;
        }
        ctx.lock_changed_keys(table, &old, new.as_ref().map(|(rows, _)| rows)).await?;
    }
    unchanged(ctx, table, (&keys, &stored)).await
}

async fn write<'a>(
    mut writer: Writer<'a>,
    table: &Table<'a>,
    replaced: &[Replacement<'_>],
    inserted: RecordBatch,
) -> Result<u64> {
    let mut count = 0;
    // Rows of series may swap their keys across clauses. Triggers must see each clause's own columns.
    let joins = table.schema.is_series() && table.definition.triggers.is_empty();
    for clauses in replaced.chunk_by(|one, next| joins && one.new.is_some() == next.new.is_some()) {
        let ids = clauses.iter().flat_map(|one| &one.stored).map(|row| row.id).collect();
        let rows = concat_batches(&table.columns, clauses.iter().map(|one| &one.old))?;
        let updates = || clauses.iter().filter_map(|one| one.new.as_ref());
        let new = concat_batches(&table.columns, updates().map(|(rows, _)| rows))?;
        writer.assigned = updates().flat_map(|(_, all)| all.columns(table)).collect();
        let new = clauses[0].new.is_some().then_some(&new);
        count += writer.replace_each(table, &Found { ids, rows }, new).await?.0.len();
    }
    count += writer.insert_each(table, inserted).await?.num_rows();
    writer.finish().await.map(|()| count as u64)
}

fn affected_twice() -> Error {
    Error::new("21000", "MERGE command cannot affect row a second time")
        .hint("Ensure that not more than one source row matches any one target row.")
}
