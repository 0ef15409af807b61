//! Narrows the table of a MERGE to the keys of its source, so that a small source reads few rows.
//!
//! Invariant: what is added to ON follows from it.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr};
use model::ordinary::ColumnType;
use sql::ast::{select_from, table_as};
use sql::parser::fold;
use values::error::Result;

use super::Merge;
use crate::Context;
use crate::change::{carried_items, with_parameter_types};
use crate::hypertable::distinct_rows;

/// More keys are named by their range.
const LISTED_KEYS_MAX: usize = 256;

/// A column of the table as ON writes it, its position, and the column of the source that equals it.
type Pair<'a> = (&'a Expr, usize, String);

impl<'a> Merge<'a> {
    /// Returns the rows of [`Self::reading`].
    pub(super) async fn read(
        &self,
        ctx: &Context<'_>,
        params: &[ScalarValue],
    ) -> Result<RecordBatch> {
        let (typed, pairs) = (|query| with_parameter_types(query, params), self.pairs(self.on));
        if pairs.is_empty() {
            return ctx.collect(&typed(self.reading(self.joined())), params).await;
        }
        let all = select_from(self.source.clone(), None, carried_items(&self.sources).collect());
        let (alias, rows) =
            self.source_rows(&ctx.collect(&typed(all), params).await?)?.swap_remove(0);
        let (mut on, mut values) = (Expr::Nested(Box::new(self.on.clone())), params.to_vec());
        for (column, at, name) in pairs {
            if let Some(keys) =
                rows.column_by_name(&name).filter(|keys| self.is_like(at, keys.data_type()))
                && let Some(bound) = among(column, keys, &mut values)?
            {
                on = Expr::BinaryOp {
                    left: Box::new(on),
                    op: BinaryOperator::And,
                    right: Box::new(bound),
                };
            }
        }
        let (name, _held) = ctx.host.hold(rows)?;
        ctx.collect(&typed(self.reading(self.joined_with(table_as(name, alias), on))), &values)
            .await
    }

    fn pairs(&self, condition: &'a Expr) -> Vec<Pair<'a>> {
        let [source] = self.sources.as_slice() else { return Vec::new() };
        let pair = |own: &'a Expr, other: &Expr| {
            let (at, _) = self.table.definition.column(&column_of(&self.alias, own)?)?;
            Some((own, at, column_of(source, other)?))
        };
        match condition {
            Expr::Nested(inner) => self.pairs(inner),
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
                [self.pairs(left), self.pairs(right)].concat()
            }
            Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
                Vec::from_iter(pair(left, right).or_else(|| pair(right, left)))
            }
            _ => Vec::new(),
        }
    }

    /// Returns whether values compare with a column without a conversion that could join unequal ones.
    fn is_like(&self, at: usize, given: &DataType) -> bool {
        match (self.table.columns.field(at).data_type(), given) {
            (DataType::Timestamp(_, own), DataType::Timestamp(_, other)) => {
                own.is_some() == other.is_some()
            }
            (_, DataType::Utf8) => matches!(
                self.table.definition.columns[at].column_type,
                ColumnType::Text | ColumnType::Varchar(_) | ColumnType::Uuid
            ),
            (own, _) => own.is_signed_integer() && given.is_signed_integer(),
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
