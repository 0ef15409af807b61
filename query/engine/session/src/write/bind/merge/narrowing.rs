//! Narrows the table of a MERGE to the keys of its source, so that a small source reads few rows.
//!
//! Invariant: what is added to ON follows from it.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr};
use futures::TryStreamExt;
use model::ordinary::ColumnType;
use model::points::batch_bytes;
use sql::ast::{select_from, table_as};
use sql::parser::fold;
use sql::statement::Statement;
use values::column_types::arrow_type;
use values::error::Result;
use writer::bound::Subplan;
use writer::hypertable::distinct_rows;
use writer::merge_sources;

use super::{Join, Merge};
use crate::write::bind::subplans::{Opening, SessionLink};
use crate::write::bind::{Binder, with_parameter_types};

/// More keys are named by their range.
const LISTED_KEYS_MAX: usize = 256;

/// A join that reads its source first.
struct NarrowedJoin {
    session: SessionLink,
    /// The query of the source's only relation, and the name of that.
    source: Statement,
    alias: ast::Ident,
    join: Join,
    keys: Vec<JoinKey>,
}

/// An equality of ON.
struct JoinKey {
    /// A column of the table, as ON writes it.
    column: Expr,
    column_type: ColumnType,
    source_column: String,
}

impl Binder<'_> {
    /// Returns `None` if ON equates no column of the table with one of the `source`.
    pub(super) fn bind_narrowed_join(
        &self,
        merge: &Merge<'_>,
        source: Statement,
    ) -> Option<Arc<dyn Subplan>> {
        let keys = Some(merge.pairs(&merge.join.on)).filter(|keys| !keys.is_empty())?;
        let (alias, join) = (merge.sources[0].clone(), merge.join.clone());
        Some(Arc::new(NarrowedJoin { session: self.link(), source, alias, join, keys }))
    }
}

impl Subplan for NarrowedJoin {
    fn open<'a>(&'a self, _: &'a [RecordBatch], params: &'a [ScalarValue]) -> Opening<'a> {
        Box::pin(async move {
            let rows = self.read_source(params).await?;
            let (mut on, mut values) =
                (Expr::Nested(Box::new(self.join.on.clone())), params.to_vec());
            for JoinKey { column, column_type, source_column } in &self.keys {
                if let Some(keys) = rows
                    .column_by_name(source_column)
                    .filter(|keys| is_like(column_type, keys.data_type()))
                    && let Some(bound) = among(column, keys, &mut values)?
                {
                    on = Expr::BinaryOp {
                        left: Box::new(on),
                        op: BinaryOperator::And,
                        right: Box::new(bound),
                    };
                }
            }
            // The plan keeps these rows once it has found them by their name.
            let source = self.session.get()?.hold(rows)?;
            let tables = self.join.tables_with(table_as(source.name(), self.alias.clone()), on);
            let query =
                with_parameter_types(select_from(tables, None, self.join.items.clone()), params);
            self.session.query(&query, &values).await
        })
    }
}

impl NarrowedJoin {
    async fn read_source(&self, params: &[ScalarValue]) -> Result<RecordBatch> {
        let memory = MemoryConsumer::new("changed rows")
            .register(&self.session.get()?.runtime().memory_pool);
        let (mut stream, mut batches) =
            (self.session.query(&self.source, params).await?, Vec::new());
        while let Some(batch) = stream.try_next().await? {
            memory.try_grow(batch_bytes(&batch))?;
            batches.push(batch);
        }
        Ok(merge_sources(&concat_batches(&stream.schema(), &batches)?)?.swap_remove(0))
    }
}

impl Merge<'_> {
    fn pairs(&self, condition: &Expr) -> Vec<JoinKey> {
        let [source] = self.sources.as_slice() else { return Vec::new() };
        let pair = |own: &Expr, other: &Expr| {
            let (_, column) = self.table.definition.column(&column_of(&self.alias, own)?)?;
            Some(JoinKey {
                column: own.clone(),
                column_type: column.column_type.clone(),
                source_column: column_of(source, other)?,
            })
        };
        match condition {
            Expr::Nested(inner) => self.pairs(inner),
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
                self.pairs(left).into_iter().chain(self.pairs(right)).collect()
            }
            Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
                Vec::from_iter(pair(left, right).or_else(|| pair(right, left)))
            }
            _ => Vec::new(),
        }
    }
}

/// Returns the name of an expression that may be a column of a relation.
fn column_of(relation: &ast::Ident, expression: &Expr) -> Option<String> {
    match expression {
        Expr::Identifier(name) => Some(fold(name)),
        Expr::CompoundIdentifier(parts)
            if parts.len() == 2 && fold(&parts[0]) == fold(relation) =>
        {
            Some(fold(&parts[1]))
        }
        _ => None,
    }
}

/// Returns a condition that holds if a column is one of some keys, and adds its parameters.
fn among(column: &Expr, keys: &ArrayRef, params: &mut Vec<ScalarValue>) -> Result<Option<Expr>> {
    let rows =
        distinct_rows(std::slice::from_ref(keys))?.into_iter().filter(|row| keys.is_valid(*row));
    let values =
        rows.map(|row| Ok(ScalarValue::try_from_array(keys, row)?)).collect::<Result<Vec<_>>>()?;
    let mut parameter = |value: &ScalarValue| {
        params.push(value.clone());
        Expr::value(ast::Value::Placeholder(format!("${}", params.len())))
    };
    let expr = Box::new(column.clone());
    if (1..=LISTED_KEYS_MAX).contains(&values.len()) && !keys.data_type().is_temporal() {
        return Ok(Some(Expr::InList {
            expr,
            list: values.iter().map(parameter).collect(),
            negated: false,
        }));
    }
    let least = values.iter().reduce(|one, other| if other < one { other } else { one });
    let greatest = values.iter().reduce(|one, other| if other > one { other } else { one });
    let bounds = least.zip(greatest).filter(|_| !keys.data_type().is_string());
    Ok(bounds.map(|(low, high)| Expr::Between {
        expr,
        negated: false,
        low: Box::new(parameter(low)),
        high: Box::new(parameter(high)),
    }))
}

/// Returns whether values compare with a column without a conversion that could join unequal ones.
fn is_like(column_type: &ColumnType, given: &DataType) -> bool {
    match (arrow_type(column_type), given) {
        (DataType::Timestamp(_, own), DataType::Timestamp(_, other)) => {
            own.is_some() == other.is_some()
        }
        (_, DataType::Utf8) => {
            matches!(column_type, ColumnType::Text | ColumnType::Varchar(_) | ColumnType::Uuid)
        }
        (own, _) => own.is_signed_integer() && given.is_signed_integer(),
    }
}
