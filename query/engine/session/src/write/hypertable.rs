//! INSERT into a hypertable whose only key is the stored one. Its rows are made first, so that
//! they can join a commit group, and so that COMMIT can resolve their conflicts again.

use std::slice;
use std::sync::Arc;

use cluster::Consistency;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use foldhash::HashSet;
use meta::Privileges;
use model::ordinary::Index;
use model::{Column, TableSchema};
use runtime::database::commit_groups::KeyRule;
use sql::statement::Statement;
use values::error::Result;
use writer::bound::{BoundWrite, Returning};
use writer::hypertable::check_parents;
use writer::{ChangedRows, ConflictAction, Context, insert_rows, propose};

use crate::state::Session;
use crate::write::bind::BoundStatement;
use crate::write::bind::outline::{assigned_columns, privileges_of};
use crate::write::change::keys;
use crate::write::conflict::{Proposal, action_of};
use crate::write::expired::{first_hidden_time, note_late_rows, stamped};
use crate::write::grouped;
use crate::write::points::store;
use crate::write::series::new_points;

/// Returns whether [`insert`] is for a statement that fires no triggers.
pub(super) fn reads_stored_key(write: &BoundWrite, is_alone: bool) -> bool {
    let has_clause = write.on_conflict().is_some();
    write.target.schema().hypertable().is_some_and(|table| {
        (has_clause || (is_alone && !table.upserts())) && table.has_only_stored_key()
    })
}

/// Runs an INSERT in the open transaction.
pub(super) async fn insert(
    session: &Arc<Session>,
    ctx: &Context<'_>,
    bound: &BoundStatement,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<ChangedRows> {
    let write = &bound.write;
    let (rows, action) = propose(ctx, write, params).await?;
    let target = &bound.inserted_target(session)?;
    let is_late = first_hidden_time(target, &rows)?.is_some();
    let may_join = ctx.is_alone && !is_late && rows.num_rows() <= grouped::APPENDED_ROWS_MAX;
    let resolves = matches!(action, ConflictAction::Skip | ConflictAction::Update);
    if rows.num_rows() == 0 || !(resolves || (may_join && action == ConflictAction::None)) {
        return insert_rows(ctx, write, write.on_conflict(), &rows, params).await;
    }
    let points = new_points(session, target, &rows).await?;
    let (batch, numbers) = (ctx.batch, (points.len() == 1).then_some(&ctx.row_numbers));
    let proposal = Proposal { bound, statement, params, batch, target, action, points, numbers };
    if !is_late && replaces_whole_rows(session, &proposal) {
        return overwrite(session, ctx, proposal, &rows).await;
    }
    if may_join && let Some(committed) = commit_in_group(session, ctx, &proposal, &rows).await? {
        session.forget_changes();
        return Ok(committed);
    }
    if !resolves {
        return insert_rows(ctx, write, None, &rows, params).await;
    }
    note_late_rows(session, target, &rows).await?;
    proposal.insert(session).await
}

/// Commits a statement that is a transaction by itself. Returns `None` if it must run alone.
async fn commit_in_group(
    session: &Arc<Session>,
    ctx: &Context<'_>,
    proposal: &Proposal<'_>,
    rows: &RecordBatch,
) -> Result<Option<ChangedRows>> {
    let table = &proposal.target.table;
    let has_no_parents = table.definition().is_some_and(|own| own.foreign_keys.is_empty());
    if proposal.action != ConflictAction::Update
        && has_plain_returning(proposal)
        // These errors count only for the rows whose keys are free.
        && (has_no_parents || check_parents(ctx, table, rows).await.is_ok())
        && let Ok(changed) = all_written(ctx, proposal, rows).await
        && grouped::append(session, proposal, KeyRule::Free).await?
    {
        return Ok(Some(changed));
    }
    match proposal.action != ConflictAction::None && ctx.row_numbers.rows_count() < 2 {
        true => grouped::resolve(session, proposal).await,
        false => Ok(None),
    }
}

/// Returns whether the outcome of an upsert is the same with and without a stored row.
fn replaces_whole_rows(session: &Session, proposal: &Proposal<'_>) -> bool {
    let Proposal { bound, target, action, points, .. } = proposal;
    let (table, ledger) = (&target.table, &target.database.expired);
    let is_stored_as_given = |column: &Column| !column.codec.is_lossy() && column.shape.is_none();
    let have_own_keys = || {
        let keys: HashSet<_> = points.iter().flat_map(keys).collect();
        keys.len() == proposal.rows_count()
    };
    *action == ConflictAction::Update
        && matches!(action_of(session, bound, target), Ok(ConflictAction::None))
        && has_plain_returning(proposal)
        && !has_row_constraints(table)
        && table.columns.iter().all(is_stored_as_given)
        && matches!(target.intake.consistency, Consistency::Quorum | Consistency::All)
        && ledger.sealed_ahead(table.id).is_none()
        && have_own_keys()
}

/// Writes rows in the place of those with their keys, without a read.
async fn overwrite(
    session: &Arc<Session>,
    ctx: &Context<'_>,
    proposal: Proposal<'_>,
    rows: &RecordBatch,
) -> Result<ChangedRows> {
    let changed = all_written(ctx, &proposal, rows).await?;
    if ctx.is_alone && grouped::append(session, &proposal, KeyRule::Any).await? {
        session.forget_changes();
        return Ok(changed);
    }
    proposal.lock(session, ctx.is_alone).await?;
    let Proposal { target, points, .. } = proposal;
    store(session.database(), target, stamped(session, target, points)).await?;
    Ok(changed)
}

/// Returns whether RETURNING, if there is one, can be computed twice without any effect.
fn has_plain_returning(proposal: &Proposal<'_>) -> bool {
    proposal.bound.write.returning.as_ref().is_none_or(Returning::is_plain)
}

/// Returns the outcome of a statement whose rows are all written as they are proposed.
async fn all_written(
    ctx: &Context<'_>,
    Proposal { bound, params, .. }: &Proposal<'_>,
    rows: &RecordBatch,
) -> Result<ChangedRows> {
    let returned = ctx.returned(bound.write.returning.as_ref(), slice::from_ref(rows), params);
    Ok(ChangedRows::new(rows.num_rows() as u64, Box::pin(returned).await?))
}

/// Returns whether a table is a hypertable whose rows must pass the writer whole.
pub fn has_row_constraints(table: &TableSchema) -> bool {
    table.hypertable().map(|table| &table.definition).is_some_and(|table| {
        !(table.checks.is_empty() && table.foreign_keys.is_empty() && table.triggers.is_empty())
            || table.partitioning.is_some()
            || table.columns.iter().any(|column| column.generated().is_some())
    })
}

/// Returns whether a statement may remove keys of a hypertable that a foreign key refers to.
pub(super) fn may_orphan(
    catalog: &meta::Catalog,
    table: &TableSchema,
    statement: &Statement,
) -> bool {
    let Some(own) = table.hypertable() else { return false };
    let verbs = privileges_of(statement);
    if !verbs.contains(Privileges::UPDATE) {
        return verbs.contains(Privileges::DELETE) && catalog.is_referenced_hypertable(table);
    }
    // Most statements leave the keys alone, and need no search of the other tables.
    let assigned: Vec<String> = assigned_columns(statement).into_iter().flatten().collect();
    let mut keys =
        own.unique_indexes().flat_map(Index::leading_columns).filter_map(|id| own.column(id));
    keys.any(|column| column.generated().is_some() || assigned.contains(&column.name))
        && catalog.is_referenced_hypertable(table)
}
