//! Upserts that only count: `DO UPDATE SET n = t.n + 1, high = greatest(t.high, excluded.high)`.
//!
//! A member of a commit group computes these on its points, because for a few rows the writer's
//! batches cost more than the log does.
//! Invariant: the result is what the writer would store, or nothing. It reports no errors: the
//! caller then runs the writer.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Float64Array, Int64Array};
use datafusion::arrow::datatypes::{Float64Type, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr};
use model::ordinary::ColumnType;
use model::points::PointsColumn;
use model::{Column, ColumnId, ColumnKind, Points, TableSchema, ValueType};
use sql::parser::fold;
use values::parameter::placeholder;
use writer::series::is_key;

use crate::write::change::keys;
use crate::write::hypertable::has_row_constraints;

/// The deepest expression.
const DEPTH_MAX: usize = 8;

/// The fields that DO UPDATE assigns, and what each gets.
pub(super) struct Counters<'a>(Vec<(&'a Column, Term)>);

/// An expression whose columns all have the type of the assigned one.
enum Term {
    Stored(ColumnId),
    Proposed(ColumnId),
    Constant(Number),
    Pair(Operation, Box<[Term; 2]>),
}

#[derive(Clone, Copy, PartialEq)]
enum Operation {
    Add,
    Subtract,
    Greatest,
    Least,
    Coalesce,
}

#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Number {
    Null,
    Integer(i32),
    Bigint(i64),
    Double(f64),
}

/// What the names and constants of one assignment mean.
struct Scope<'a> {
    table: &'a TableSchema,
    alias: &'a str,
    params: &'a [ScalarValue],
    column_type: &'a ColumnType,
}

impl<'a> Counters<'a> {
    /// Reads an INSERT. Returns `None` if it does anything else on a conflict, or has a fault.
    pub(super) fn of(
        insert: &ast::Insert,
        table: &'a TableSchema,
        params: &[ScalarValue],
    ) -> Option<Self> {
        let Some(ast::OnInsert::OnConflict(ast::OnConflict {
            conflict_target: Some(ast::ConflictTarget::Columns(key)),
            action: ast::OnConflictAction::DoUpdate(ast::DoUpdate { assignments, selection: None }),
        })) = &insert.on
        else {
            return None;
        };
        let alias = insert.table_alias.as_ref().map(|alias| fold(&alias.alias));
        let alias = alias.as_deref().unwrap_or(&table.name);
        if insert.returning.is_some()
            || alias == "excluded"
            || !is_stored_key(table, key)
            || !table.checks().is_empty()
            || has_row_constraints(table)
        {
            return None;
        }
        let mut all: Vec<(&Column, Term)> = Vec::with_capacity(assignments.len());
        for ast::Assignment { target, value } in assignments {
            let ast::AssignmentTarget::ColumnName(name) = target else { return None };
            let [name] = name.0.as_slice() else { return None };
            let column = table.column(&fold(name.as_ident()?))?;
            let scope = Scope { table, alias, params, column_type: number_type(table, column)? };
            let place = all.binary_search_by_key(&column.id, |(other, _)| other.id).err()?;
            all.insert(place, (column, scope.term(value, DEPTH_MAX)?));
        }
        Some(Self(all))
    }

    /// Returns whether a field gets anything but its proposed value.
    pub(super) fn computes(&self) -> bool {
        self.0.iter().any(|(_, term)| matches!(term, Term::Pair(..)))
    }

    /// Returns what to store for some rows. Each of `present` is the row of one of their keys.
    pub(super) fn apply(&self, proposed: &Points, present: &[Points]) -> Option<Vec<Points>> {
        let (mut free, mut taken, mut owners) = (Vec::new(), Vec::new(), Vec::new());
        for (row, key) in keys(proposed).enumerate() {
            if keys(proposed).take(row).any(|earlier| earlier == key) {
                return None;
            }
            let owner = present.iter().find(|stored| keys(stored).next() == Some(key));
            if owner.is_some() { &mut taken } else { &mut free }.push(row as u32);
            owners.extend(owner);
        }
        let mut written = Vec::new();
        if !taken.is_empty() {
            let field = |(column, term): &(&Column, Term)| {
                let rows = owners.iter().zip(&taken);
                let values =
                    rows.map(|(stored, row)| term.value(column, stored, proposed, *row as usize));
                field_of(column, &values.collect::<Option<Vec<_>>>()?)
            };
            let fields = self.0.iter().map(field).collect::<Option<_>>()?;
            let rows = if free.is_empty() { proposed.clone() } else { proposed.select(&taken) };
            written.push(Points { fields, ..rows });
        }
        if !free.is_empty() {
            written.push(proposed.select(&free));
        }
        Some(written)
    }
}

impl Scope<'_> {
    fn term(&self, expression: &Expr, depth_left: usize) -> Option<Term> {
        let inner = |part| self.term(part, depth_left.checked_sub(1)?);
        let pair = |operation, left, right| match [inner(left)?, inner(right)?] {
            // Without a column, they would be computed in their own types.
            [Term::Constant(_), Term::Constant(_)] => None,
            both => Some(Term::Pair(operation, Box::new(both))),
        };
        match expression {
            Expr::Nested(part) => inner(part),
            Expr::CompoundIdentifier(names) => self.column(names),
            Expr::Value(value) => self.constant(&value.value).map(Term::Constant),
            Expr::BinaryOp { left, op: BinaryOperator::Plus, right } => {
                pair(Operation::Add, left, right)
            }
            Expr::BinaryOp { left, op: BinaryOperator::Minus, right } => {
                pair(Operation::Subtract, left, right)
            }
            Expr::Function(function) => {
                let (name, arguments) = sql::ast::call(function)?;
                match (name.as_str(), arguments.as_slice()) {
                    ("greatest", [left, right]) => pair(Operation::Greatest, left, right),
                    ("least", [left, right]) => pair(Operation::Least, left, right),
                    ("coalesce", [left, right]) => pair(Operation::Coalesce, left, right),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    fn column(&self, names: &[ast::Ident]) -> Option<Term> {
        let [relation, name] = names else { return None };
        let column = self.table.column(&fold(name))?;
        match fold(relation).as_str() {
            _ if number_type(self.table, column)? != self.column_type => None,
            "excluded" => Some(Term::Proposed(column.id)),
            other => (other == self.alias).then_some(Term::Stored(column.id)),
        }
    }

    /// Reads a constant that both dialects convert to the column's type without rounding.
    fn constant(&self, value: &ast::Value) -> Option<Number> {
        let integer: i32 = match value {
            ast::Value::Number(digits, false) => digits.parse().ok()?,
            ast::Value::Placeholder(name) => match self.params.get(placeholder(name)? - 1)? {
                ScalarValue::Int16(Some(number)) => (*number).into(),
                ScalarValue::Int32(Some(number)) => *number,
                ScalarValue::Int64(Some(number)) => (*number).try_into().ok()?,
                ScalarValue::Float64(Some(number)) if *self.column_type == ColumnType::F64 => {
                    return double(*number);
                }
                _ => return None,
            },
            _ => return None,
        };
        Some(match self.column_type {
            ColumnType::I32 => Number::Integer(integer),
            ColumnType::I64 => Number::Bigint(integer.into()),
            _ => Number::Double(integer.into()),
        })
    }
}

impl Term {
    fn value(&self, to: &Column, stored: &Points, proposed: &Points, row: usize) -> Option<Number> {
        match self {
            Self::Stored(id) => read(stored, *id, 0, to),
            Self::Proposed(id) => read(proposed, *id, row, to),
            Self::Constant(number) => Some(*number),
            Self::Pair(operation, both) => {
                let [left, right] = both.each_ref().map(|one| one.value(to, stored, proposed, row));
                operation.apply(left?, right?)
            }
        }
    }
}

impl Operation {
    /// Returns `None` for an overflow.
    fn apply(self, left: Number, right: Number) -> Option<Number> {
        use Number::{Bigint, Double, Integer, Null};
        match (self, left, right) {
            (Self::Add, Integer(left), Integer(right)) => left.checked_add(right).map(Integer),
            (Self::Add, Bigint(left), Bigint(right)) => left.checked_add(right).map(Bigint),
            (Self::Add, Double(left), Double(right)) => double(left + right),
            (Self::Subtract, Integer(left), Integer(right)) => left.checked_sub(right).map(Integer),
            (Self::Subtract, Bigint(left), Bigint(right)) => left.checked_sub(right).map(Bigint),
            (Self::Subtract, Double(left), Double(right)) => double(left - right),
            (Self::Add | Self::Subtract, ..) => Some(Null),
            (_, Null, only) | (_, only, Null) | (Self::Coalesce, only, _) => Some(only),
            (Self::Greatest, ..) => Some(if left < right { right } else { left }),
            (Self::Least, ..) => Some(if right < left { right } else { left }),
        }
    }
}

/// Leaves NaN, the infinities and -0 to the writer, because SQL has its own rules for them.
fn double(number: f64) -> Option<Number> {
    let is_negative_zero = number == 0.0 && number.is_sign_negative();
    (number.is_finite() && !is_negative_zero).then_some(Number::Double(number))
}

fn is_stored_key(table: &TableSchema, names: &[ast::Ident]) -> bool {
    let names: Vec<_> = names.iter().map(fold).collect();
    let key = || table.columns.iter().filter(|column| is_key(column));
    !table.keyless && key().count() == names.len() && key().all(|one| names.contains(&one.name))
}

/// Returns the type of a field that stores any `integer`, `bigint` or `double precision` as it is.
fn number_type<'a>(table: &TableSchema, column: &'a Column) -> Option<&'a ColumnType> {
    let stored = match column.kind {
        ColumnKind::Field(ValueType::I64) => &ColumnType::I64,
        ColumnKind::Field(ValueType::F64) => &ColumnType::F64,
        _ => return None,
    };
    let own = column.exact_type.as_ref().unwrap_or(stored);
    let domain = table.hypertable().and_then(|table| table.column(column.id)?.domain.as_ref());
    let is_number = matches!(own, ColumnType::I32 | ColumnType::I64 | ColumnType::F64);
    (is_number && domain.is_none() && !column.codec.is_lossy()).then_some(own)
}

/// Reads a field that has the type of the column `like`. One that the rows do not name is NULL.
fn read(rows: &Points, id: ColumnId, row: usize, like: &Column) -> Option<Number> {
    let field = rows.fields.iter().find(|field| field.id == id && field.values.is_valid(row));
    let Some(PointsColumn { values, .. }) = field else { return Some(Number::Null) };
    if let Some(doubles) = values.as_primitive_opt::<Float64Type>() {
        return double(doubles.value(row));
    }
    let number = values.as_primitive_opt::<Int64Type>()?.value(row);
    match like.exact_type {
        Some(ColumnType::I32) => number.try_into().ok().map(Number::Integer),
        _ => Some(Number::Bigint(number)),
    }
}

/// Returns `None` for a NULL that the column refuses.
fn field_of(column: &Column, numbers: &[Number]) -> Option<PointsColumn> {
    let ColumnKind::Field(value_type) = column.kind else { return None };
    if column.not_null && numbers.contains(&Number::Null) {
        return None;
    }
    let as_double = |number: &Number| match number {
        Number::Double(number) => Some(*number),
        _ => None,
    };
    let as_bigint = |number: &Number| match number {
        Number::Integer(number) => Some(i64::from(*number)),
        Number::Bigint(number) => Some(*number),
        _ => None,
    };
    let values: ArrayRef = match value_type {
        ValueType::F64 => Arc::new(numbers.iter().map(as_double).collect::<Float64Array>()),
        _ => Arc::new(numbers.iter().map(as_bigint).collect::<Int64Array>()),
    };
    Some(PointsColumn { id: column.id, value_type, values })
}
