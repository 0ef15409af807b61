//! The columns and rows of a change that a subscription asks for, with its tags added.
//! A row that no longer passes the filter is sent as a delete.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::array::StringArray;
use datafusion::sql::sqlparser::ast::Expr;
use feeds::definition::{Options, Subscription};
use model::TableId;
use session::Session;
use values::error::Result;

use crate::body::Step;
use crate::change::{
    Action, Change, RangeDelete, RowOperation, Rows, Table, project, rename_columns, take_rows,
    times, with_column,
};
use crate::row_filter::passing;
use crate::shape::{Origin, TableKind, TableShape, column_ids};

const SHAPES_MAX: usize = 4_096;

/// A change as it is sent.
pub(super) struct Item {
    pub(super) shape: Arc<TableShape>,
    pub(super) step: Step,
    pub(super) operation: RowOperation,
    /// The number of each row within its cut.
    pub(super) seqs: Vec<u64>,
}

pub(super) struct Choice {
    columns: Vec<String>,
    filter: Option<Box<Expr>>,
    /// The columns that the filter reads.
    tested: Vec<String>,
    tags: BTreeMap<String, String>,
    /// That of each [`Origin`]. It is set before the first change.
    pub(super) epoch: u64,
    shapes: HashMap<TableId, (Arc<Table>, Arc<TableShape>)>,
}

impl Choice {
    pub(super) fn new(subscription: &Subscription, options: &Options) -> Result<Self> {
        let (filter, mut tested) = (
            subscription.filter.as_deref().map(sql::written::read_expression).transpose()?,
            Vec::new(),
        );
        let ControlFlow::Continue(()) = sql::visit::visit_expressions(&filter, |expression| {
            match expression {
                Expr::Identifier(name) => tested.push(sql::parser::fold(name)),
                Expr::CompoundIdentifier(parts) => {
                    tested.extend(parts.last().map(sql::parser::fold))
                }
                _ => {}
            }
            ControlFlow::<std::convert::Infallible>::Continue(())
        });
        Ok(Self {
            columns: subscription.columns.clone(),
            filter: filter.map(Box::new),
            tested,
            tags: options.tags.clone(),
            epoch: 0,
            shapes: HashMap::new(),
        })
    }

    /// Returns what is sent of a change. Rows from `uncopied_from` on are not written.
    pub(super) async fn items(
        &mut self,
        session: &Arc<Session>,
        change: Change,
        uncopied_from: Option<i64>,
    ) -> Result<Vec<Item>> {
        let Change { table, seq, action } = change;
        let rows = match action {
            Action::DeleteRange(delete) => {
                return Ok(vec![self.range_item(&table, seq, delete, Step::DeleteRange)]);
            }
            Action::Rows(rows) => rows,
        };
        let shape = self.shape(&table);
        let mut chosen = self.choose(session, &table, &rows).await?;
        if let Some(from_ns) = uncopied_from {
            let times = times(&table.shape, &rows.batch)?;
            chosen.retain(|(row, operation)| {
                operation.deletes() || times.get(*row as usize).is_some_and(|time| *time < from_ns)
            });
        }
        chosen.retain(|(_, operation)| table.wanted.deletes_rows || !operation.deletes());
        let mut items = Vec::new();
        for run in chosen.chunk_by(|a, b| a.1 == b.1) {
            let operation = run[0].1;
            let is_sent = |name: &String| {
                shape.key.contains(&self.sent_name(name))
                    || (has_field(&table, operation, name) && self.lists(name))
            };
            let mut batch = project(&rows.batch, is_sent)?;
            // A write of only other fields changes nothing there.
            if operation == RowOperation::Upsert
                && batch.num_columns() == table.shape.key.len()
                && shape.columns.len() > shape.key.len()
                && batch.num_columns() < rows.batch.num_columns()
            {
                continue;
            }
            if run.len() < rows.len() {
                batch = take_rows(&batch, run.iter().map(|(row, _)| *row).collect())?;
            }
            batch = rename_columns(&batch, |name| self.sent_name(name))?;
            for (name, value) in &self.tags {
                batch = with_column(
                    &batch,
                    name,
                    Arc::new(StringArray::from(vec![value.as_str(); run.len()])),
                )?;
            }
            let step = if operation.deletes() { Step::Delete(batch) } else { Step::Write(batch) };
            items.push(Item {
                shape: Arc::clone(&shape),
                step,
                operation,
                seqs: run.iter().map(|(row, _)| seq + u64::from(*row)).collect(),
            });
        }
        Ok(items)
    }

    /// Confines a step to the rows with the subscription's tags.
    pub(super) fn range_item(
        &mut self,
        table: &Arc<Table>,
        seq: u64,
        mut range: RangeDelete,
        step: fn(RangeDelete) -> Step,
    ) -> Item {
        range.terms =
            range.terms.into_iter().map(|(name, values)| (self.sent_name(&name), values)).collect();
        range.terms.extend(
            self.tags.iter().map(|(name, value)| (name.clone(), vec![Some(value.clone())])),
        );
        Item {
            shape: self.shape(table),
            step: step(range),
            operation: RowOperation::Delete,
            seqs: vec![seq],
        }
    }

    /// Returns the name of a column at the destination. It gives way to an added tag by one more underscore.
    fn sent_name(&self, column: &str) -> String {
        let clashes = self.tags.contains_key(column.trim_end_matches('_'));
        [column, if clashes { "_" } else { "" }].concat()
    }

    fn lists(&self, column: &String) -> bool {
        self.columns.is_empty() || self.columns.contains(column)
    }

    pub(super) fn shape(&mut self, table: &Arc<Table>) -> Arc<TableShape> {
        if let Some((_, shape)) =
            self.shapes.get(&table.schema.id).filter(|(known, _)| Arc::ptr_eq(known, table))
        {
            return Arc::clone(shape);
        }
        let mut shape = table.shape.clone();
        if shape.kind == TableKind::Ordinary && shape.is_keyless {
            shape.key.retain(|name| self.lists(name));
        }
        shape.origin = Some(Origin {
            epoch: self.epoch,
            ids: table.ids.clone(),
            key: column_ids(&table.schema, &shape.key),
            tags: self.tags.clone(),
        });
        shape.columns.retain(|column| self.lists(&column.name) || shape.key.contains(&column.name));
        for name in shape.columns.iter_mut().map(|column| &mut column.name).chain(&mut shape.key) {
            *name = self.sent_name(name);
        }
        self.tags.keys().for_each(|name| shape.add_tag(name));
        if self.shapes.len() >= SHAPES_MAX {
            self.shapes.clear();
        }
        let shape = Arc::new(shape);
        self.shapes.insert(table.schema.id, (Arc::clone(table), Arc::clone(&shape)));
        shape
    }

    /// Returns the rows that are sent, each with what it is sent as.
    async fn choose(
        &self,
        session: &Arc<Session>,
        table: &Table,
        rows: &Rows,
    ) -> Result<Vec<(u32, RowOperation)>> {
        // The row is gone here, and with it a field that the filter needs.
        if self.tested.iter().any(|name| {
            table.shape.column(name).is_some() && rows.batch.column_by_name(name).is_none()
        }) {
            return Ok(Vec::new());
        }
        let tests_only_key = self.tested.iter().all(|name| table.shape.key.contains(name));
        // The delete of a series row has no fields to test.
        let can_test = !rows.operation.deletes() || tests_only_key || !table.schema.is_series();
        let passes = match self.filter.as_ref().filter(|_| can_test) {
            Some(filter) => passing(session, &table.shape.name, &rows.batch, filter).await?,
            None => vec![true; rows.len()],
        };
        let may_have_passed =
            |row: usize| !(rows.is_new[row] || tests_only_key || rows.operation.deletes());
        let operation = |row: usize| {
            if passes[row] {
                Some(rows.operation)
            } else {
                may_have_passed(row).then_some(RowOperation::Delete)
            }
        };
        Ok((0..rows.len()).filter_map(|row| Some((row as u32, operation(row)?))).collect())
    }
}

/// Returns whether a change is sent with a column that is not in the key.
fn has_field(table: &Table, operation: RowOperation, name: &str) -> bool {
    use model::ordinary::ColumnType::{Array, Json};
    if operation != RowOperation::DeleteEqual {
        return !operation.deletes();
    }
    // The receiver compares with `=`, which some types lack.
    table
        .schema
        .column(name)
        .is_some_and(|one| one.shape.is_none() && !matches!(one.exact_type, Some(Json | Array(_))))
}
