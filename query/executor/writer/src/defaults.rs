//! Completes new rows with defaults and generated columns.
//!
//! Defaults are computed column by column, unless a client could tell that from PostgreSQL's order,
//! which is row by row.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Int64Array, new_null_array};
use datafusion::arrow::datatypes::FieldRef;
use datafusion::arrow::record_batch::RecordBatch;
use model::ordinary::OrdinaryColumn;
use values::column_types::arrow_type;
use values::error::Result;

use crate::bound::{BoundDefault, BoundValue};
use crate::cells::Destination;
use crate::projection::join_rows;
use crate::{Context, Table, stale};

impl BoundDefault {
    /// The default of a column that has none, or needs none.
    pub const NULL: Self = Self::Value(BoundValue::Null);

    /// Returns the names of the functions that it calls.
    pub fn functions(&self) -> &[String] {
        match self {
            Self::Value(_) | Self::Sequence(_) => &[],
            Self::Expression { functions, .. } => functions,
        }
    }

    /// Returns whether the order of some defaults shows: one reads a sequence, or two advance the same.
    pub fn depend_on_order<'a>(defaults: impl IntoIterator<Item = &'a Self>) -> bool {
        let mut advanced = HashSet::new();
        defaults.into_iter().any(|default| match default {
            Self::Value(_) => false,
            Self::Sequence(id) => !advanced.insert(*id),
            Self::Expression { sequences, .. } => {
                sequences.reads_current
                    || sequences.advanced.iter().flatten().any(|id| !advanced.insert(*id))
            }
        })
    }
}

impl Context<'_> {
    /// Binds the default of a column, and returns it for so many rows.
    pub(super) async fn defaults(&self, column: &OrdinaryColumn, count: usize) -> Result<ArrayRef> {
        self.default_values(&self.host.bind_default(column)?, column.into(), count).await
    }

    /// Returns a default for so many rows.
    pub(super) async fn default_values(
        &self,
        default: &BoundDefault,
        to: Destination<'_>,
        count: usize,
    ) -> Result<ArrayRef> {
        let nulls = || Ok(new_null_array(&arrow_type(&to.column.column_type), count));
        match default {
            _ if count == 0 => nulls(),
            BoundDefault::Value(BoundValue::Null) => nulls(),
            BoundDefault::Value(value) => self.repeat_value(value, to, count, &[]),
            BoundDefault::Sequence(id) => {
                let sequence = self.catalog.table_by_id(*id).ok_or_else(stale)?;
                let numbers = self.host.numbers(sequence, count).await?;
                if let Some(run) = self.batch {
                    run.batch.trace().numbers.push((*id, numbers.clone()));
                }
                self.assign_constants(&(Arc::new(Int64Array::from(numbers)) as _), to)
            }
            BoundDefault::Expression { text, subplan, .. } => {
                let values = Box::pin(self.repeat(text, &**subplan, count)).await?;
                self.assign_computed(&values, to)
            }
        }
    }

    /// Does [`Self::with_bound_defaults`] for a write that has not bound them.
    pub(super) async fn with_defaults(
        &self,
        table: &Table<'_>,
        given: Vec<Option<ArrayRef>>,
        count: usize,
    ) -> Result<RecordBatch> {
        self.with_bound_defaults(table, &self.bind_defaults(table, &given)?, given, count).await
    }

    /// Binds the defaults of the columns that are not given.
    pub(super) fn bind_defaults(
        &self,
        table: &Table<'_>,
        given: &[Option<ArrayRef>],
    ) -> Result<Vec<BoundDefault>> {
        let bind = |(values, column): (&Option<ArrayRef>, &OrdinaryColumn)| match values {
            Some(_) => Ok(BoundDefault::NULL),
            None => self.host.bind_default(column),
        };
        given.iter().zip(&table.definition.columns).map(bind).collect()
    }

    /// Returns whether the default of a column that is not given must see the rows before its own.
    pub(super) fn defaults_see_writes(
        &self,
        table: &Table<'_>,
        defaults: &[BoundDefault],
        given: &[Option<ArrayRef>],
    ) -> bool {
        defaults.iter().zip(given).any(|(default, values)| {
            values.is_none() && self.host.may_see_writes(table.schema, default.functions())
        })
    }

    /// Makes rows of the columns that are given, and the defaults of the others. Generated columns are NULL.
    pub(super) async fn with_bound_defaults(
        &self,
        table: &Table<'_>,
        defaults: &[BoundDefault],
        mut given: Vec<Option<ArrayRef>>,
        count: usize,
    ) -> Result<RecordBatch> {
        self.fill_defaults(table, defaults, &mut given, count).await?;
        let or_nulls = |(values, field): (Option<ArrayRef>, &FieldRef)| {
            values.unwrap_or_else(|| new_null_array(field.data_type(), count))
        };
        table.batch(given.into_iter().zip(table.columns.fields()).map(or_nulls).collect(), count)
    }

    /// Gives the columns without values their defaults, unless these are NULL.
    pub(super) async fn fill_defaults(
        &self,
        table: &Table<'_>,
        defaults: &[BoundDefault],
        given: &mut [Option<ArrayRef>],
        count: usize,
    ) -> Result<()> {
        let is_computed =
            |at: &usize| given[*at].is_none() && !matches!(defaults[*at], BoundDefault::Value(_));
        let computed: Vec<usize> = (0..given.len()).filter(is_computed).collect();
        if count > 1
            && computed.len() > 1
            && BoundDefault::depend_on_order(computed.iter().map(|at| &defaults[*at]))
        {
            let mut rows = vec![Vec::new(); count];
            for row in &mut rows {
                self.host.pause().await?;
                for at in &computed {
                    let to = table.destination(*at);
                    row.push(Some(self.default_values(&defaults[*at], to, 1).await?));
                }
            }
            computed.iter().zip(join_rows(&rows)?).for_each(|(at, values)| given[*at] = values);
        }
        for (at, (values, default)) in given.iter_mut().zip(defaults).enumerate() {
            if values.is_none() && !matches!(default, BoundDefault::Value(BoundValue::Null)) {
                *values = Some(self.default_values(default, table.destination(at), count).await?);
            }
        }
        Ok(())
    }

    /// Computes the generated columns of rows.
    pub(super) async fn generated(
        &self,
        table: &Table<'_>,
        rows: RecordBatch,
    ) -> Result<RecordBatch> {
        let mut columns = None;
        for (at, column) in table.definition.columns.iter().enumerate() {
            let Some(text) = column.generated() else { continue };
            let expression = Box::pin(self.expression(table, text)).await?;
            let values = expression.evaluate(&self.in_zone(&rows)?)?;
            columns.get_or_insert_with(|| rows.columns().to_vec())[at] =
                values.assign(column, &self.clock.zone)?;
        }
        let count = rows.num_rows();
        columns.map_or(Ok(rows), |columns| table.batch(columns, count))
    }
}
