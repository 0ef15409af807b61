//! Equalities that the value index of a hypertable answers.
//!
//! Invariant: equal values are stored as equal bytes. The filter stays above the scan.

use cluster::{Lookup, ValueHash};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, Operator};
use model::TableSchema;

use super::declared::stored_constant;

/// More values are looked for by a scan.
const VALUES_MAX: usize = 1_000;

/// Returns the lookup of `=`, `IN`, or an `OR` of these on one field. `shown` has the types of the table's columns.
pub(super) fn lookup(table: &TableSchema, shown: &Schema, filter: &Expr) -> Option<Lookup> {
    let lookup = match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            let (mut one, other) = (lookup(table, shown, left)?, lookup(table, shown, right)?);
            one.hashes.extend(other.hashes);
            one.integers.extend(other.integers);
            (one.column == other.column).then_some(one)
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
            let among = |one, other| among(table, shown, one, std::slice::from_ref(other));
            among(left, right).or_else(|| among(right, left))
        }
        Expr::InList(InList { expr, list, negated: false }) => among(table, shown, expr, list),
        _ => None,
    };
    lookup.filter(|lookup| lookup.hashes.len() <= VALUES_MAX)
}

fn among(table: &TableSchema, shown: &Schema, field: &Expr, values: &[Expr]) -> Option<Lookup> {
    let hypertable = table.hypertable()?;
    let (field, is_widened) = match field {
        Expr::Cast(Cast { expr, field }) if *field.data_type() == DataType::Int64 => {
            (&**expr, true)
        }
        other => (other, false),
    };
    let column = table.column(field.try_as_col()?.name())?;
    let shown = shown.field_with_name(&column.name).ok()?.data_type();
    if !hypertable.indexed_fields().contains(&column.id) || (is_widened && !shown.is_integer()) {
        return None;
    }
    let mut lookup = Lookup { column: column.id, hashes: Vec::new(), integers: Vec::new() };
    for value in values {
        let value = value.as_literal()?;
        match if is_widened { value.clone() } else { stored_constant(column, shown, value)? } {
            ScalarValue::Int64(value) => {
                lookup.hashes.extend(value.map(ValueHash::of_integer));
                lookup.integers.extend(value);
            }
            ScalarValue::Utf8(value) if *shown == DataType::Utf8 => {
                lookup.hashes.extend(value.as_deref().map(ValueHash::of_text));
            }
            _ => return None,
        }
    }
    Some(lookup)
}
