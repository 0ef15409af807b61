//! Decides whether an INSERT of one row may run for all rows of a batch at once.
//!
//! Invariant: if such a run succeeds, its rows would have had the same outcome one after another. It
//! has no effect that a rollback does not undo, but for the numbers that it takes from sequences.

use datafusion::logical_expr::Volatility;
use datafusion::sql::sqlparser::ast;
use model::ordinary::{Index, OrdinaryTable};
use sql::marks::read_stored;
use sql::normalize::{is_moving, is_still};
use sql::statement::Statement;
use sql::visit::called_functions;
use values::error::{Error, Result};
use writer::bound::{
    BoundAction, BoundConflict, BoundDefault, BoundValue, InsertSource, Projection, Returning,
};
use writer::{Batch, BatchRun, RANDOM, Table};

use super::BoundStatement;
use super::describe::mentioned;
use crate::state::Session;

/// The functions that give the time of the transaction.
const TRANSACTION_TIMES: [&str; 5] =
    ["now", "current_timestamp", "transaction_timestamp", "localtimestamp", "current_date"];

/// Returns whether a statement is an INSERT of one row of VALUES.
pub fn has_one_row(statement: &Statement) -> bool {
    let Statement::Insert(insert) = statement else { return false };
    insert.source.as_ref().is_some_and(
        |source| matches!(&*source.body, ast::SetExpr::Values(values) if values.rows.len() == 1),
    )
}

impl BoundStatement {
    /// Returns how a batch runs, if there is one.
    ///
    /// # Errors
    /// 0A000 if the rows of this statement may depend on each other.
    pub(in crate::write) fn admit<'a>(
        &self,
        session: &Session,
        statement: &Statement,
        batch: Option<&'a Batch>,
    ) -> Result<Option<BatchRun<'a>>> {
        let Some(batch) = batch else { return Ok(None) };
        let has_own_clocks = batch.are_statements() && session.zone().now_ns().is_none();
        let (BoundAction::Insert(bound), Statement::Insert(insert)) =
            (&self.write.action, statement)
        else {
            return Err(Error::internal("a batch is of an INSERT"));
        };
        let table = self.write.target.table()?;
        let has_plain_values = matches!(&bound.source, InsertSource::Values(values)
            if values.rows_count == 1
                && values.row_order.is_none()
                && values.computed.iter().all(is_compiled));
        let are_independent = has_plain_values
            && self.write.returning.as_ref().is_none_or(Returning::is_plain)
            && (batch.are_statements() || mentioned(&insert.on).is_empty())
            && mentioned(&insert.returning).is_empty()
            && (!has_own_clocks || is_still(&insert.source))
            && bound.on_conflict.as_ref().is_none_or(|conflict| stays_in_place(&table, conflict))
            && !BoundDefault::depend_on_order(&bound.defaults)
            && bound.defaults.iter().all(|default| is_harmless(session, default, has_own_clocks))
            && has_independent_rows(session, &table)?;
        match are_independent {
            true => Ok(Some(BatchRun { batch, has_own_clocks })),
            false => Err(Error::unsupported("a batch of this INSERT")),
        }
    }
}

/// A compiled expression calls nothing that reads or writes.
fn is_compiled(projection: &Projection) -> bool {
    projection.expressions.is_some()
}

/// Returns whether ON CONFLICT leaves keys alone, and computes only with the two rows at hand.
fn stays_in_place(table: &Table<'_>, conflict: &BoundConflict) -> bool {
    let is_plain = |(at, value): &(usize, BoundValue)| {
        !table.is_in_key(*at) && !matches!(value, BoundValue::Default)
    };
    conflict.condition.iter().all(is_compiled)
        && conflict.update.iter().all(|update| {
            has_plain_keys(table.definition)
                && update.values.iter().all(is_plain)
                && update.computed.iter().all(is_compiled)
        })
}

/// Returns whether only the columns of a key decide whether two rows of a table may both be there.
fn has_plain_keys(table: &OrdinaryTable) -> bool {
    let is_generated =
        |id| table.position(id).is_some_and(|at| table.columns[at].generated().is_some());
    let is_computed = |index: &Index| {
        index.expressions().next().is_some() || index.leading_columns().any(is_generated)
    };
    !table.indexes.iter().any(|it| it.is_exclusion() || (it.is_unique() && is_computed(it)))
}

/// Returns whether a default gives many rows at once what it would give each of them.
fn is_harmless(session: &Session, default: &BoundDefault, has_own_clocks: bool) -> bool {
    let built_in = session.database().template().scalar_functions();
    let is_known = |name: &String| {
        let name = name.as_str();
        RANDOM.contains(&name)
            || (!has_own_clocks && TRANSACTION_TIMES.contains(&name))
            || built_in
                .get(name)
                .is_some_and(|it| it.signature().volatility == Volatility::Immutable)
    };
    match default {
        BoundDefault::Value(BoundValue::Text(text)) => !(has_own_clocks && is_moving(text)),
        BoundDefault::Value(_) | BoundDefault::Sequence(_) => true,
        BoundDefault::Expression { text, functions, .. } => {
            functions.iter().all(is_known)
                && !(has_own_clocks && is_moving(text))
                && !has_routine(session, functions)
        }
    }
}

/// Returns whether no trigger, policy or constraint of a table could see a later row of a batch.
fn has_independent_rows(session: &Session, table: &Table<'_>) -> Result<bool> {
    let mut called = Vec::new();
    for check in &table.definition.checks {
        called.extend(called_functions(&read_stored(&check.condition)?));
    }
    Ok(table.rules.is_none()
        && table.definition.triggers.is_empty()
        && table.definition.foreign_keys.iter().all(|key| key.parent != table.schema.id)
        && !has_routine(session, &called))
}

/// Returns whether one of some names may be that of a user's function.
fn has_routine(session: &Session, names: &[String]) -> bool {
    let catalog = session.catalog();
    let schemas = catalog.schemas(session.identity().tenant);
    !names.is_empty() && schemas.flat_map(|one| &one.routines).any(|one| names.contains(&one.name))
}
