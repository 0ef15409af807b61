//! INSERT into a hypertable whose only key is the stored one. Its rows are made first, so that
//! they can join a commit group, and so that COMMIT can resolve their conflicts again.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use model::TableSchema;
use model::ordinary::Index;
use sql::ast::parts;
use sql::statement::Statement;
use values::error::Result;
use writer::hypertable::check_parents;
use writer::{ChangedRows, ConflictAction, Context, insert_rows, propose};

use crate::state::Session;
use crate::write::bind::BoundStatement;
use crate::write::conflict::Proposal;
use crate::write::expired::{first_hidden_time, note_late_rows};
use crate::write::grouped;
use crate::write::series::{new_points, whole_target};

/// Returns whether [`insert`] is for a statement that fires no triggers.
pub(super) fn reads_stored_key(table: &TableSchema, insert: &ast::Insert, is_alone: bool) -> bool {
    table.hypertable().is_some_and(|table| {
        (insert.on.is_some() || (is_alone && !table.upserts())) && table.has_only_stored_key()
    })
}

/// Runs an INSERT in the open transaction.
pub(super) async fn insert(
    session: &Arc<Session>,
    ctx: &Context<'_>,
    bound: &BoundStatement,
    insert: &ast::Insert,
    params: &[ScalarValue],
) -> Result<ChangedRows> {
    let (write, table) = (&bound.write, bound.write.target.schema());
    let (rows, action) = propose(ctx, write, params).await?;
    let target = &whole_target(session, table)?;
    let may_join = ctx.is_alone
        && rows.num_rows() <= grouped::ROWS_MAX
        && ctx.row_numbers.rows_count() < 2
        && first_hidden_time(target, &rows)?.is_none();
    let resolves = matches!(action, ConflictAction::Skip | ConflictAction::Update);
    if rows.num_rows() > 0 && (resolves || (may_join && action == ConflictAction::None)) {
        let points = new_points(session, target, &rows).await?;
        let numbers = (points.len() == 1).then_some(&ctx.row_numbers);
        let proposal = Proposal { bound, insert, params, target, action, points, numbers };
        if may_join {
            let has_no_parents = table.definition().is_some_and(|own| own.foreign_keys.is_empty());
            let is_ready = proposal.is_plain()
                && (has_no_parents || check_parents(ctx, table, &rows).await.is_ok());
            if let Some(committed) = grouped::insert(session, &proposal, is_ready).await? {
                session.forget_changes();
                return Ok(committed);
            }
        }
        if resolves {
            note_late_rows(session, target, &rows).await?;
            return proposal.insert(session).await;
        }
    }
    insert_rows(ctx, write, write.on_conflict(), &rows, params).await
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
    let assignments = match statement {
        Statement::Update(update) => &update.assignments,
        Statement::Insert(insert) => match &insert.on {
            Some(ast::OnInsert::OnConflict(ast::OnConflict {
                action: ast::OnConflictAction::DoUpdate(update),
                ..
            })) => &update.assignments,
            _ => return false,
        },
        _ => return catalog.is_referenced_hypertable(table),
    };
    // Most statements leave the keys alone, and need no search of the other tables.
    let names = assignments.iter().flat_map(|one| match &one.target {
        ast::AssignmentTarget::ColumnName(name) => std::slice::from_ref(name),
        ast::AssignmentTarget::Tuple(names) => names.as_slice(),
    });
    let assigned: Vec<_> = names.flat_map(|name| parts(name).unwrap_or_default()).collect();
    let mut keys =
        own.unique_indexes().flat_map(Index::leading_columns).filter_map(|id| own.column(id));
    keys.any(|column| column.generated().is_some() || assigned.contains(&column.name))
        && catalog.is_referenced_hypertable(table)
}
