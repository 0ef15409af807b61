//! Finds rows of system tables by a name or an OID, so that a query for one table reads only its rows.
//!
//! A lookup may yield more rows than the condition keeps, because the condition stays in the plan.

use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::{DataType, Int32Type, Int64Type, Schema, SchemaRef, UInt32Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, Session, TableProvider};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, Operator, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::BoxFuture;

/// The endings of the columns that hold names and OIDs.
const KEY_ENDINGS: [&str; 3] = ["name", "id", "ev_class"];
/// Deeper ORs are left to the filter.
const OR_DEPTH_MAX: usize = 8;

/// A name or an OID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LookupKey<'a> {
    Integer(i64),
    Text(&'a str),
}

/// A condition that holds only where a column has one of some values: `attrelid = 16384`.
#[derive(Debug)]
struct Lookup<'a> {
    column: usize,
    keys: Vec<LookupKey<'a>>,
}

/// The rows of a system table. Each column gets its index when it is first searched.
#[derive(Debug)]
pub(super) struct IndexedTable {
    schema: SchemaRef,
    batches: Vec<IndexedBatch>,
}

#[derive(Debug)]
struct IndexedBatch {
    rows: RecordBatch,
    /// For each column, the positions of the rows in the order of its values.
    indexes: Vec<OnceLock<Vec<u32>>>,
}

/// Tells DataFusion to pass a scan those of its conditions that are lookups.
pub(crate) fn pushdown(schema: &Schema, filters: &[&Expr]) -> Vec<TableProviderFilterPushDown> {
    let support = |filter: &&Expr| match Lookup::from_filter(schema, filter, 0) {
        Some(_) => TableProviderFilterPushDown::Inexact,
        None => TableProviderFilterPushDown::Unsupported,
    };
    filters.iter().map(support).collect()
}

/// Returns the only values that some conditions allow in a column of strings, if they name any.
pub(crate) fn allowed_names<'a>(
    schema: &Schema,
    filters: &'a [Expr],
    column: &str,
) -> Option<Vec<&'a str>> {
    let column = schema.index_of(column).ok()?;
    let mut lookups = filters.iter().filter_map(|filter| Lookup::from_filter(schema, filter, 0));
    let keys = lookups.find(|lookup| lookup.column == column)?.keys.into_iter();
    keys.map(|key| if let LookupKey::Text(name) = key { Some(name) } else { None }).collect()
}

impl<'a> Lookup<'a> {
    fn from_filter(schema: &Schema, filter: &'a Expr, depth: usize) -> Option<Self> {
        match filter {
            Expr::BinaryExpr(both) if both.op == Operator::Eq => {
                Self::new(schema, &both.left, [&*both.right])
                    .or_else(|| Self::new(schema, &both.right, [&*both.left]))
            }
            Expr::BinaryExpr(both) if both.op == Operator::Or && depth < OR_DEPTH_MAX => {
                let mut left = Self::from_filter(schema, &both.left, depth + 1)?;
                let right = Self::from_filter(schema, &both.right, depth + 1)?;
                left.keys.extend(right.keys);
                (left.column == right.column).then_some(left)
            }
            Expr::InList(list) if !list.negated => Self::new(schema, &list.expr, &list.list),
            _ => None,
        }
    }

    /// Accepts only a bare column and constants of its very type, whose equality is that of keys.
    fn new(
        schema: &Schema,
        operand: &Expr,
        values: impl IntoIterator<Item = &'a Expr>,
    ) -> Option<Self> {
        let Expr::Column(column) = operand else { return None };
        let is_key = KEY_ENDINGS.iter().any(|ending| column.name.ends_with(ending));
        let (column, field) = schema.column_with_name(&column.name).filter(|_| is_key)?;
        let key = |value: &'a Expr| match value {
            Expr::Literal(value, _) if value.data_type() == *field.data_type() => match value {
                ScalarValue::Int32(number) => number.map(i64::from).map(LookupKey::Integer),
                ScalarValue::UInt32(number) => number.map(i64::from).map(LookupKey::Integer),
                ScalarValue::Int64(number) => number.map(LookupKey::Integer),
                ScalarValue::Utf8(text) => text.as_deref().map(LookupKey::Text),
                _ => None,
            },
            _ => None,
        };
        let keys: Vec<_> = values.into_iter().map(key).collect::<Option<_>>()?;
        (!keys.is_empty()).then_some(Self { column, keys })
    }
}

impl IndexedTable {
    pub(super) fn new(schema: SchemaRef, batches: Vec<RecordBatch>) -> Self {
        let indexed = |rows: RecordBatch| IndexedBatch {
            indexes: rows.columns().iter().map(|_| OnceLock::new()).collect(),
            rows,
        };
        Self { schema, batches: batches.into_iter().map(indexed).collect() }
    }

    fn rows(&self, filters: &[Expr]) -> Result<Vec<RecordBatch>> {
        let lookups: Vec<_> = filters
            .iter()
            .filter_map(|filter| Lookup::from_filter(&self.schema, filter, 0))
            .collect();
        let found = |batch: &IndexedBatch| -> Result<RecordBatch> {
            match lookups.iter().map(|lookup| batch.positions(lookup)).min_by_key(Vec::len) {
                Some(positions) => {
                    Ok(take_record_batch(&batch.rows, &UInt32Array::from(positions))?)
                }
                None => Ok(batch.rows.clone()),
            }
        };
        self.batches.iter().map(found).collect()
    }

    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
        Box::pin(async move {
            let rows: Arc<dyn TableProvider> =
                Arc::new(MemTable::try_new(self.schema(), vec![self.rows(filters)?])?);
            rows.scan(state, projection, &[], limit).await
        })
    }
}

impl IndexedBatch {
    /// Returns the rows that have one of the keys, in the order of the table.
    fn positions(&self, lookup: &Lookup<'_>) -> Vec<u32> {
        let column = self.rows.column(lookup.column);
        let index = self.indexes[lookup.column].get_or_init(|| {
            let mut all: Vec<u32> = (0..).take(column.len()).collect();
            all.sort_by_key(|row| key_at(column, *row));
            all
        });
        let mut positions = Vec::new();
        for key in lookup.keys.iter().copied().map(Some) {
            let rest = &index[index.partition_point(|row| key_at(column, *row) < key)..];
            positions.extend(rest.iter().take_while(|row| key_at(column, **row) == key));
        }
        positions.sort_unstable();
        positions.dedup();
        positions
    }
}

impl TableProvider for IndexedTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(pushdown(&self.schema, filters))
    }

    execution::scan_by!(plan_scan);
}

fn key_at(column: &ArrayRef, row: u32) -> Option<LookupKey<'_>> {
    let row = Some(row as usize).filter(|row| column.is_valid(*row))?;
    Some(match column.data_type() {
        DataType::Int32 => LookupKey::Integer(column.as_primitive::<Int32Type>().value(row).into()),
        DataType::UInt32 => {
            LookupKey::Integer(column.as_primitive::<UInt32Type>().value(row).into())
        }
        DataType::Int64 => LookupKey::Integer(column.as_primitive::<Int64Type>().value(row)),
        _ => LookupKey::Text(column.as_string_opt::<i32>()?.value(row)),
    })
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{Int32Array, StringArray};
    use datafusion::logical_expr::{col, lit};

    use super::*;

    #[test]
    fn a_lookup_yields_the_rows_of_its_keys_in_order_and_other_conditions_yield_all() {
        let oids: ArrayRef = Arc::new(Int32Array::from(vec![30, 10, 40, 20]));
        let names: ArrayRef =
            Arc::new(StringArray::from(vec![Some("b"), None, Some("a"), Some("b")]));
        let rows = RecordBatch::try_from_iter([("oid", oids), ("relname", names)]).unwrap();
        let table = IndexedTable::new(rows.schema(), vec![rows]);
        let (oid, name) = (|| col("oid"), || col("relname"));
        let cases: [(Vec<Expr>, &[i32]); 8] = [
            (vec![name().eq(lit("b"))], &[30, 20]),
            (vec![name().eq(lit(""))], &[]),
            (vec![name().eq(lit("b")), lit(20).eq(oid())], &[20]),
            (vec![oid().in_list(vec![lit(20), lit(30), lit(20), lit(5)], false)], &[30, 20]),
            (vec![oid().eq(lit(40)).or(oid().eq(lit(10)))], &[10, 40]),
            (vec![oid().eq(lit(40)).or(name().eq(lit("b")))], &[30, 10, 40, 20]),
            (vec![oid().in_list(vec![lit(20)], true)], &[30, 10, 40, 20]),
            (vec![oid().eq(lit("20"))], &[30, 10, 40, 20]),
        ];
        for (filters, expected) in cases {
            let found = table.rows(&filters).unwrap();
            assert_eq!(
                found[0].column(0).as_primitive::<Int32Type>().values().to_vec(),
                expected,
                "{filters:?}"
            );
        }
    }
}
