//! Finds the rows of series that an UPDATE or DELETE changes, by one query.

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use analyzer::returns_set;
use datafusion::arrow::array::{BooleanArray, new_null_array};
use datafusion::arrow::compute::{concat_batches, filter_record_batch};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Expr};
use execution::coalesce::coalesce_batches;
use futures::TryStreamExt;
use model::ordinary::OrdinaryTable;
use ordinary_tables::key::series_keys;
use ordinary_tables::read::in_schema;
use sql::assignments::is_default;
use sql::ast::{cast_to, makes_rows, parts, quoted, select_from_all};
use sql::dialect_marks::read_marked;
use sql::statement::Statement;
use sql::visit::visit_expressions;
use values::error::{Error, Result};
use values::types::sql_type;

use super::{Change, Matches, SetValues, carried_items, divided};
use crate::describe::parameter;
use crate::returning::numbered_items;
use crate::rows::{Found, Writer};
use crate::series::{Gathered, is_key};
use crate::{ChangedRows, Context, Table, TableDefinition, take_rows};

/// What a caller must know of an UPDATE or DELETE of series to lock its rows.
pub struct Matching {
    /// The query of the times of the rows.
    pub times: Statement,
    /// The query of all their columns.
    pub rows: Statement,
    /// Whether it is a DELETE without RETURNING and USING.
    pub is_plain_delete: bool,
    /// Whether it assigns the time.
    pub moves_in_time: bool,
}

impl Matching {
    /// Reads a statement.
    ///
    /// # Errors
    /// Columns that the table does not have.
    pub fn of(table: &TableDefinition<'_>, statement: &Statement) -> Result<Self> {
        let table = table.table();
        let (change, time) =
            (Change::of(&table, statement)?, table.column(table.schema.time_name())?);
        Ok(Self {
            times: change.series_reading(&[], &[time], &[]),
            rows: change.reading(&[], &[]),
            is_plain_delete: change.assignments.is_none()
                && change.returning.is_none()
                && change.others.is_empty(),
            moves_in_time: change.assigns(time),
        })
    }
}

impl Table<'_> {
    /// Returns the expression that computes what a column is assigned. One that takes casts gets
    /// its default for DEFAULT, and a parameter in its type.
    pub(crate) fn bound_value(&self, at: usize, value: Expr) -> Result<Expr> {
        if self.schema.is_series() && matches!(&value, Expr::Function(call) if makes_rows(call)) {
            return Err(Error::unsupported("a function that chooses rows, in UPDATE"));
        }
        let Some(column) = self.cast_column(at) else { return Ok(value) };
        if is_default(&value) {
            return column
                .default
                .as_deref()
                .map_or(Ok(Expr::value(ast::Value::Null)), read_marked);
        }
        Ok(match parameter(&value).and_then(|_| sql_type(self.columns.field(at).data_type())) {
            Some(own) => cast_to(value, own),
            None => value,
        })
    }
}

impl<'a> Change<'a> {
    /// Returns the definition of just the key and the assigned fields, if nothing needs whole rows.
    pub(super) fn narrow_definition(&self) -> Option<OrdinaryTable> {
        let Table { schema, definition, .. } = self.table;
        if !schema.is_series() || schema.keyless || self.returning.is_some() {
            return None;
        }
        let reads_other_fields = !definition.checks.is_empty()
            || !definition.foreign_keys.is_empty()
            || definition.columns.iter().any(|column| column.generated().is_some())
            || self.assigned().iter().any(|(at, _)| self.table.is_in_key(*at));
        if !definition.triggers.is_empty() || (self.assignments.is_some() && reads_other_fields) {
            return None;
        }
        let needed = (0..schema.columns.len())
            .filter(|at| is_key(&schema.columns[*at]) || self.assigns(*at));
        let columns = needed.map(|at| definition.columns[at].clone()).collect();
        Some(OrdinaryTable { columns, ..OrdinaryTable::default() })
    }

    fn assigns(&self, column: usize) -> bool {
        self.assigned().iter().any(|(at, _)| *at == column)
    }

    /// Returns the columns whose old values are needed.
    pub(super) fn columns_read(&self) -> Vec<usize> {
        let all = 0..self.table.definition.columns.len();
        all.filter(|at| !(self.is_narrow && self.assigns(*at))).collect()
    }

    /// Returns the query of some new values, some columns, and all columns of some other tables.
    pub(super) fn series_reading(
        &self,
        computed: &[&Expr],
        columns: &[usize],
        carried: &[ast::Ident],
    ) -> Statement {
        let column = |at: &usize| match quoted(&self.table.definition.columns[*at].name) {
            name if self.others.is_empty() => Expr::Identifier(name),
            name => Expr::CompoundIdentifier(vec![self.alias.clone(), name]),
        };
        let columns: Vec<_> = columns.iter().map(column).collect();
        let mut items = numbered_items(computed.iter().copied().chain(&columns));
        items.extend(carried_items(carried));
        let from = [std::slice::from_ref(self.relation), self.others].concat();
        select_from_all(from, self.selection.cloned(), items)
    }

    /// Narrow rows go to the store as they come, because it keeps them until the statement ends.
    pub(super) async fn run_on_series(
        &self,
        ctx: &'a Context<'a>,
        set: &SetValues<'_>,
        params: &[ScalarValue],
    ) -> Result<ChangedRows> {
        let (table, is_joined) =
            (self.table, !self.others.is_empty() || set.computed.iter().any(|one| has_set(one)));
        let stream = ctx.host.query(&self.reading(&set.computed, &self.carried()), params).await?;
        let (schema, mut stream) = (stream.schema(), coalesce_batches(stream));
        let (mut size, mut seen) = (Gathered::default(), HashSet::new());
        let (mut batches, mut count) = (Vec::new(), 0);
        while let Some(mut found) = stream.try_next().await? {
            size.add(&found, "a change")?;
            if is_joined && !table.schema.keyless {
                found = filter_record_batch(
                    &found,
                    &self.unseen(&self.old_rows(set, &found)?, &mut seen)?,
                )?;
            }
            match self.is_narrow {
                true => count += self.write_series(ctx, set, &found, params).await?.count,
                false => batches.push(found),
            }
        }
        if self.is_narrow {
            return Ok(ChangedRows::counted(count));
        }
        let mut found = concat_batches(&schema, &batches)?;
        drop((stream, batches));
        if is_joined && table.schema.keyless {
            found = take_rows(&found, ctx.stored_once(table, &self.old_rows(set, &found)?).await?)?;
        }
        ctx.announce_change(table, self.assignments.as_ref()).await?;
        self.write_series(ctx, set, &found, params).await
    }

    /// Tells the first match of each key: a join may find a row several times.
    fn unseen(&self, rows: &RecordBatch, seen: &mut HashSet<Box<[u8]>>) -> Result<BooleanArray> {
        let key = self.table.schema.columns.iter().filter(|column| is_key(column));
        let key: Vec<_> =
            key.filter_map(|column| rows.column_by_name(&column.name).cloned()).collect();
        Ok(series_keys(&key, true)?.iter().map(|key| Some(seen.insert(key?.into()))).collect())
    }

    /// Takes the table's rows out of those of the query. Columns that it has not read are NULL.
    fn old_rows(&self, set: &SetValues<'_>, found: &RecordBatch) -> Result<RecordBatch> {
        let (read, count) = (self.columns_read(), found.num_rows());
        let column = |at: usize| match read.binary_search(&at) {
            Ok(place) => Arc::clone(found.column(set.computed.len() + place)),
            Err(_) => new_null_array(self.table.columns.field(at).data_type(), count),
        };
        let columns: Vec<_> = (0..self.table.definition.columns.len()).map(column).collect();
        in_schema(&self.table.columns, &columns, count)
    }

    async fn write_series(
        &self,
        ctx: &'a Context<'a>,
        set: &SetValues<'_>,
        found: &RecordBatch,
        params: &[ScalarValue],
    ) -> Result<ChangedRows> {
        let matches = Matches {
            stored: Vec::new(),
            old: Found::of_series(self.old_rows(set, found)?),
            values: found.columns()[..set.computed.len()].to_vec(),
            others: divided(found, self.carried())?,
            writer: Some(Writer::of(ctx, self.table).await?),
        };
        let new = self.new_rows(ctx, set, &matches).await?;
        if !ctx.series.may_repeat() {
            ctx.lock_series(self.table, &matches.old.rows).await?;
        }
        Box::pin(self.write(ctx, matches, new, params)).await
    }
}

/// Returns whether an expression calls a function that repeats its row, as a join does.
fn has_set(value: &Expr) -> bool {
    let is_set = |name: &String| returns_set(name);
    let found = visit_expressions(value, |part| match part {
        Expr::Function(call) if parts(&call.name).is_ok_and(|all| all.iter().any(is_set)) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}
