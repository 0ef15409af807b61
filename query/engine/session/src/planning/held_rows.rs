//! Queries over rows that a statement has in memory, such as RETURNING over those that it changes.
//!
//! The rows are not stored yet when the expressions are evaluated, so that a statement whose RETURNING fails changes
//! nothing. They are kept under names that no table can have, where an ordinary query reads them.

use std::ops::ControlFlow;
use std::sync::Arc;

use catalog::held_rows::HeldTable;
use datafusion::arrow::array::{Array, AsArray, UInt64Array};
use datafusion::arrow::compute::{cast, concat_batches};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::sql::sqlparser::ast::{self, Visitor};
use futures::StreamExt;
use model::points::array_bytes;
use sql::ast::{ROW_NUMBER, joined, quoted, select_from_all};
use sql::visit::{SyntaxNode, visit};
use values::error::{Error, Result};
use writer::check_returned_bytes;

use crate::planning;
use crate::state::Session;

/// Rows under the name that expressions call them by.
pub type Relation = (ast::Ident, RecordBatch);

impl Session {
    /// Makes a table of rows whose names may repeat. Its columns are called by their positions.
    pub fn hold_by_position(&self, rows: &RecordBatch) -> Result<HeldTable> {
        let (mut fields, mut columns) = (Vec::new(), Vec::new());
        for (at, (field, values)) in
            rows.schema_ref().fields().iter().zip(rows.columns()).enumerate()
        {
            let is_named = values::named::is_named(values.data_type());
            let values = if is_named { values::named::parts(values.as_struct()).0 } else { values };
            fields.push(
                Field::new(at.to_string(), values.data_type().clone(), true)
                    .with_metadata(field.metadata().clone()),
            );
            columns.push(Arc::clone(values));
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
        self.hold(in_zone(
            self,
            &RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?,
        )?)
    }

    /// Refuses aggregate and window functions outside of subqueries.
    pub(crate) fn refuse_aggregates(&self, node: &impl SyntaxNode, clause: &str) -> Result<()> {
        let aggregates = self.database().template().aggregate_functions();
        let is_aggregate = |name: &str| {
            aggregates.contains_key(name)
                && !planning::binding::prefers_routine(self, &[name.to_owned()])
        };
        visit(node, &mut OfRows { is_aggregate, clause, queries: 0 })
            .break_value()
            .map_or(Ok(()), Err)
    }

    /// Evaluates expressions over rows. Those of several relations stand side by side. `row_types` has
    /// the OID of the whole row of each, where clients are told one.
    pub async fn returned(
        self: &Arc<Self>,
        relations: Vec<Relation>,
        row_types: &[Option<i32>],
        items: &[ast::SelectItem],
        params: &[ScalarValue],
    ) -> Result<RecordBatch> {
        items.iter().try_for_each(|item| self.refuse_aggregates(item, "RETURNING"))?;
        let pool = Arc::clone(&self.runtime().memory_pool);
        let is_alone = relations.len() == 1;
        let items = if is_alone { items.to_vec() } else { spelt(items, &relations)? };
        let (mut held, mut from) = (Vec::new(), Vec::new());
        for (name, rows) in relations {
            let rows = in_zone(self, &rows)?;
            let table = self.hold(if is_alone { rows } else { numbered(&rows)? })?;
            table.set_row_type(row_types.get(held.len()).copied().flatten());
            from.push((table.name(), name));
            held.push(table);
        }
        let query = select_from_all(joined(from, ROW_NUMBER), None, items);
        let mut stream = planning::answer(self, &query, params).await?;
        let (schema, mut batches) = (stream.schema(), Vec::new());
        let memory = MemoryConsumer::new("RETURNING").register(&pool);
        while let Some(batch) = stream.next().await {
            let batch = batch?;
            let bytes: usize = batch.columns().iter().map(array_bytes).sum();
            check_returned_bytes(memory.size() + bytes)?;
            memory.try_grow(bytes)?;
            batches.push(batch);
        }
        Ok(concat_batches(&schema, &batches)?)
    }
}

/// Returns rows whose instants are in the session's zone.
fn in_zone(session: &Session, rows: &RecordBatch) -> Result<RecordBatch> {
    let schema = catalog::in_zone(&rows.schema(), &session.zone());
    if Arc::ptr_eq(&schema, rows.schema_ref()) {
        return Ok(rows.clone());
    }
    let columns = rows.columns().iter().zip(schema.fields());
    let columns = columns.map(|(values, field)| cast(values, field.data_type()));
    let columns = columns.collect::<std::result::Result<_, _>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
    Ok(RecordBatch::try_new_with_options(schema, columns, &options)?)
}

/// Refuses functions of several rows; subqueries may have them.
struct OfRows<'a, F> {
    is_aggregate: F,
    clause: &'a str,
    /// How many queries are around the place that the walk is at.
    queries: usize,
}

impl<F: Fn(&str) -> bool> Visitor for OfRows<'_, F> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &ast::Query) -> ControlFlow<Error> {
        self.queries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &ast::Query) -> ControlFlow<Error> {
        self.queries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expression: &ast::Expr) -> ControlFlow<Error> {
        let ast::Expr::Function(function) = expression else { return ControlFlow::Continue(()) };
        let name = function.name.to_string().to_lowercase();
        let refused = |sqlstate, what| {
            Error::new(sqlstate, format!("{what} functions are not allowed in {}", self.clause))
        };
        match self.queries {
            0 if function.over.is_some() => ControlFlow::Break(refused("42P20", "window")),
            0 if (self.is_aggregate)(&name) => ControlFlow::Break(refused("42803", "aggregate")),
            _ => ControlFlow::Continue(()),
        }
    }
}

/// Writes out the columns that wildcards mean, as each relation has its rows' numbers beside them.
fn spelt(items: &[ast::SelectItem], relations: &[Relation]) -> Result<Vec<ast::SelectItem>> {
    let columns = |(name, rows): &Relation| {
        let schema = rows.schema();
        let column = |field: &Arc<Field>| {
            let column = vec![name.clone(), quoted(field.name())];
            ast::SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(column))
        };
        schema.fields().iter().map(column).collect::<Vec<_>>()
    };
    let mut all = Vec::with_capacity(items.len());
    for item in items {
        match item {
            ast::SelectItem::Wildcard(_) => all.extend(relations.iter().flat_map(columns)),
            ast::SelectItem::QualifiedWildcard(
                ast::SelectItemQualifiedWildcardKind::ObjectName(name),
                _,
            ) => {
                let name = sql::ast::parts(name)?.pop().unwrap_or_default();
                let named = relations.iter().find(|(own, _)| sql::parser::fold(own) == name);
                let missing = || {
                    let message = format!("missing FROM-clause entry for table \"{name}\"");
                    Error::new("42P01", message)
                };
                all.extend(columns(named.ok_or_else(missing)?));
            }
            other => all.push(other.clone()),
        }
    }
    Ok(all)
}

fn numbered(rows: &RecordBatch) -> Result<RecordBatch> {
    let (mut fields, mut columns) = (rows.schema().fields().to_vec(), rows.columns().to_vec());
    fields.push(Arc::new(Field::new(ROW_NUMBER, DataType::UInt64, false)));
    columns.push(Arc::new(UInt64Array::from_iter_values(0..rows.num_rows() as u64)));
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
}
