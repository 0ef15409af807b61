//! Tells whether a rewrite leaves each value as it is, so that no copy of the table must follow.

use datafusion::sql::sqlparser::ast::{BinaryOperator, DataType, ExactNumberInfo, Expr, Value};
use model::ordinary::{ColumnType, OrdinaryColumn};
use sql::marks::split_mark;
use sql::parser::fold;
use table_definitions::define::keeps_fields;

use super::Rewrite;

impl Rewrite<'_> {
    /// Returns whether two hypertables have the same columns with equal values, whichever of them
    /// are tags. A value that does not fit its new type fails the rewrite.
    pub fn keeps_values(&self) -> bool {
        let Some((old, new)) = self.old.hypertable().zip(self.new.hypertable()) else {
            return false;
        };
        let keeps = |(before, after): (&OrdinaryColumn, &OrdinaryColumn)| {
            let (from, to) = (&before.column_type, &after.column_type);
            let using = self.using.iter().find(|(id, _)| *id == after.id);
            (before.id, &before.name, before.generated())
                == (after.id, &after.name, after.generated())
                && (from == to || keeps_fields(from, to) || keeps_number(from, to))
                && !after.rounds(before)
                && using.is_none_or(|(_, value)| is_identity(value, &before.name, places_of(from)))
        };
        let (before, after) = (&old.definition.columns, &new.definition.columns);
        old.time == new.time && before.len() == after.len() && before.iter().zip(after).all(keeps)
    }
}

/// Returns whether an expression surely has the value of a column with so many decimal places.
pub fn is_identity(value: &Expr, column: &str, scale: Option<u32>) -> bool {
    use BinaryOperator::{Minus, Multiply, Plus};
    match split_mark(value).1 {
        Expr::Identifier(name) => fold(name) == column,
        Expr::Nested(inner) => is_identity(inner, column, scale),
        Expr::Cast { expr, data_type, .. } => {
            keeps_places(data_type, scale) && is_identity(expr, column, scale)
        }
        Expr::BinaryOp { left, op: op @ (Plus | Minus | Multiply), right } => {
            let Expr::Value(constant) = right.as_ref() else { return false };
            let neutral = if *op == Multiply { "1" } else { "0" };
            matches!(&constant.value, Value::Number(number, _) if number.trim_end_matches(".0") == neutral)
                && is_identity(left, column, scale)
        }
        _ => false,
    }
}

/// Returns whether a cast rounds no number with so many decimal places.
fn keeps_places(to: &DataType, scale: Option<u32>) -> bool {
    use DataType::{
        BigInt, Decimal, Double, DoublePrecision, Float8, Int, Int4, Int8, Integer, Numeric,
    };
    use ExactNumberInfo::PrecisionAndScale;
    match to {
        Double(_) | DoublePrecision | Float8 => true,
        Numeric(PrecisionAndScale(_, places)) | Decimal(PrecisionAndScale(_, places)) => {
            scale.is_some_and(|scale| i64::from(scale) <= *places)
        }
        Int(_) | Int4(_) | Int8(_) | Integer(_) | BigInt(_) | Numeric(_) | Decimal(_) => {
            scale == Some(0)
        }
        _ => false,
    }
}

fn keeps_number(from: &ColumnType, to: &ColumnType) -> bool {
    places_of(from).is_some()
        && match to {
            ColumnType::F64 => matches!(from, ColumnType::I16 | ColumnType::I32),
            ColumnType::Numeric(None) => from.is_integer(),
            ColumnType::FreeNumeric(None) | ColumnType::Text => true,
            _ => places_of(to) >= places_of(from),
        }
}

/// Returns the decimal places of a type of exact numbers.
fn places_of(column_type: &ColumnType) -> Option<u32> {
    match column_type {
        ColumnType::Numeric(Some((_, scale))) => u32::try_from(*scale).ok(),
        other => other.is_integer().then_some(0),
    }
}
