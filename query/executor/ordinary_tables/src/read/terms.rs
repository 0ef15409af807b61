//! The *terms* of a table, which are its columns and the expressions of its indexes, and the values
//! that one comparison leaves to a term.
//!
//! Invariant: a set includes all values for which its comparison is true.

use bytes::Bytes;
use cluster::KeyRange;
use datafusion::arrow::datatypes::{DataType, Schema, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{BinaryExpr, Expr, Like, Operator};
use execution::key_ranges::constraint::{Restriction, Term, TermSource};
use execution::key_ranges::value_set::{self, Breadth, ValueSet, all_values, null_value};
use execution::table::time_bounds::TimeColumn;
use expressions::rules::checked_arithmetic::is_unsigned_zero;
use model::extension_type::ExtensionType;
use model::ordinary::OrdinaryTable;
use values::numeric::arrays::{KEY_FUNCTION, is_free};

use crate::key::{NULL, VALUE, value_key};
use crate::read::index_expressions::IndexExpressions;

// The keys of a set are compared with those of indexes.
const _: () = assert!(VALUE == value_set::VALUE && NULL == value_set::NULL);

/// Doubles up to this size tell all integers apart.
const EXACT_DOUBLE_MAX: f64 = (1_u64 << 50) as f64;

/// Finds the terms of a table in the expressions of a query.
#[derive(Clone, Copy)]
pub(super) struct Terms<'a> {
    pub(super) table: &'a OrdinaryTable,
    /// The columns as the query sees them.
    pub(super) schema: &'a Schema,
    pub(super) expressions: &'a IndexExpressions,
}

impl TermSource for Terms<'_> {
    fn restriction(self, condition: &Expr) -> Option<Restriction> {
        let is = |operand, truth: bool| self.compare(operand, Operator::Eq, &truth.into());
        let exactly = |operand, range, breadth| {
            let values = ValueSet::new(vec![range], breadth);
            Some(Restriction { term: self.find(operand)?, values, is_exact: true })
        };
        let direct = match condition {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match right.as_literal() {
                Some(constant) => self.compare(left, *op, constant),
                None => self.compare(right, op.swap()?, left.as_literal()?),
            },
            Expr::InList(list) if !list.negated => self.among(&list.expr, &list.list),
            Expr::IsNull(operand) => exactly(operand, null_value(), Breadth::Points),
            Expr::IsNotNull(operand) => exactly(operand, all_values(), Breadth::Most),
            Expr::Like(like) => self.begins_like(like),
            Expr::IsTrue(operand) => is(operand, true),
            Expr::IsFalse(operand) | Expr::Not(operand) => is(operand, false),
            other => is(other, true),
        };
        direct.or_else(|| self.through_time_functions(condition))
    }
}

impl<'a> Terms<'a> {
    pub(super) fn data_type(self, term: Term) -> &'a DataType {
        match term {
            Term::Column(position) => self.schema.field(position).data_type(),
            Term::Expression(position) => &self.expressions.keys[position].1,
        }
    }

    pub(super) fn is_nullable(self, term: Term) -> bool {
        !matches!(term, Term::Column(position) if self.table.columns[position].not_null)
    }

    /// Returns the term whose keys are equal and sort as the values of an expression do.
    pub(super) fn find(self, expr: &Expr) -> Option<Term> {
        let column = |expr: &Expr| self.table.column(&expr.try_as_col()?.name);
        match expr {
            Expr::Column(_) => {
                let (position, column) = column(expr)?;
                let form = self.data_type(Term::Column(position));
                let is_simple = !form.is_nested()
                    && !is_free(form)
                    && !column.column_type.has_spellings()
                    && !matches!(form, DataType::Interval(_));
                is_simple.then_some(Term::Column(position))
            }
            Expr::ScalarFunction(call) if call.name() == KEY_FUNCTION => {
                let term = Term::Column(column(call.args.first()?)?.0);
                is_free(self.data_type(term)).then_some(term)
            }
            Expr::ScalarFunction(call) if is_unsigned_zero(expr) => self.find(call.args.first()?),
            Expr::Cast(cast)
                if let Some(term) = self.find(&cast.expr)
                    && keeps_keys(self.data_type(term), cast.field.data_type()) =>
            {
                Some(term)
            }
            _ if self.expressions.keys.is_empty() || !expr.any_column_refs() => None,
            _ => self.expressions.position(&unnormalize_col(expr.clone())).map(Term::Expression),
        }
    }

    /// Like [`Self::find`], but also for `lower` of a `citext`, whose index holds lower case.
    fn find_compared(self, expr: &Expr) -> Option<Term> {
        self.find(expr).or_else(|| {
            let Expr::ScalarFunction(call) = expr else { return None };
            let (position, column) = self.table.column(&call.args.first()?.try_as_col()?.name)?;
            let is_citext = column.column_type.extension_type() == Some(ExtensionType::Citext);
            (is_citext && call.name() == "lower").then_some(Term::Column(position))
        })
    }

    /// Returns the key of a constant, if it sorts among those of a term as SQL compares them.
    fn key_of(self, term: Term, constant: &ScalarValue) -> Option<KeyRange> {
        let fits = match (self.data_type(term), &constant.data_type()) {
            (own, DataType::Binary) if is_free(own) => true,
            (DataType::Timestamp(own, _), DataType::Timestamp(unit, _)) => own == unit,
            (own, other) => keeps_keys(own, other) || keeps_keys(other, own),
        };
        let constant = (fits && !constant.is_null()).then_some(constant)?;
        Some(KeyRange::prefix(&value_key(&constant.to_array().ok()?).ok()?))
    }

    fn compare(self, operand: &Expr, op: Operator, constant: &ScalarValue) -> Option<Restriction> {
        let Some(term) = self.find_compared(operand) else {
            return self.compare_integer(operand, op, constant);
        };
        if constant.is_null() && op == Operator::Eq {
            return self.among(operand, &[]);
        }
        let (key, all) = (self.key_of(term, constant)?, all_values());
        // Floats with one key may differ in their signs, so their bounds stay inclusive.
        let is_exact = !self.data_type(term).is_floating();
        let below = |end: Bytes| KeyRange { end, ..all.clone() };
        let from = |start: Bytes| KeyRange { start, ..all.clone() };
        let (ranges, breadth) = match op {
            Operator::Eq | Operator::IsNotDistinctFrom => (vec![key], Breadth::Points),
            Operator::NotEq if is_exact => (vec![below(key.start), from(key.end)], Breadth::Most),
            Operator::Lt if is_exact => (vec![below(key.start)], Breadth::Ranges),
            Operator::Gt if is_exact => (vec![from(key.end)], Breadth::Ranges),
            Operator::Lt | Operator::LtEq => (vec![below(key.end)], Breadth::Ranges),
            Operator::Gt | Operator::GtEq => (vec![from(key.start)], Breadth::Ranges),
            _ => return None,
        };
        Some(Restriction { term, values: ValueSet::new(ranges, breadth), is_exact })
    }

    fn among(self, operand: &Expr, list: &[Expr]) -> Option<Restriction> {
        let term = self.find_compared(operand)?;
        let constants = list.iter().map(Expr::as_literal);
        let constants = constants.filter(|constant| !constant.is_some_and(ScalarValue::is_null));
        let keys = constants.map(|constant| self.key_of(term, constant?)).collect::<Option<_>>()?;
        let is_exact = !self.data_type(term).is_floating();
        Some(Restriction { term, values: ValueSet::new(keys, Breadth::Points), is_exact })
    }

    /// Reads the comparison of an integer with a fraction, as in `at > extract(epoch FROM now())`.
    fn compare_integer(
        self,
        operand: &Expr,
        op: Operator,
        constant: &ScalarValue,
    ) -> Option<Restriction> {
        let Expr::Cast(cast) = operand else { return None };
        let (DataType::Float64 | DataType::Decimal128(_, 0..)) = cast.field.data_type() else {
            return None;
        };
        let term =
            self.find(&cast.expr).filter(|term| self.data_type(*term).is_signed_integer())?;
        let number: f64 = constant.cast_to(&DataType::Float64).ok()?.try_into().ok()?;
        let near = (number.abs() < EXACT_DOUBLE_MAX).then_some(number as i64)?;
        match op {
            Operator::Eq => between(term, near - 1, near + 1),
            Operator::Lt | Operator::LtEq => between(term, i64::MIN, near + 1),
            Operator::Gt | Operator::GtEq => between(term, near - 1, i64::MAX),
            _ => None,
        }
    }

    fn begins_like(self, like: &Like) -> Option<Restriction> {
        let term = self.find(&like.expr).filter(|term| self.data_type(*term).is_string())?;
        let pattern = like.pattern.as_literal()?.try_as_str()??;
        let prefix =
            pattern.split(['%', '_', '\\', '\0', like.escape_char.unwrap_or('%')]).next()?;
        let range = KeyRange::prefix(&[&[VALUE], prefix.as_bytes()].concat());
        let values = ValueSet::new(vec![range], Breadth::Ranges);
        let is_usable = !(like.negated || like.case_insensitive || prefix.is_empty());
        is_usable.then_some(Restriction { term, values, is_exact: false })
    }

    /// Reads a comparison such as `created::date = '2026-01-01'`.
    fn through_time_functions(self, condition: &Expr) -> Option<Restriction> {
        let [column] = Vec::from_iter(condition.column_refs())[..] else { return None };
        let (position, _) = self.table.column(&column.name)?;
        let field = &self.schema.fields()[position];
        let is_timestamp = matches!(
            field.data_type(),
            DataType::Timestamp(TimeUnit::Microsecond | TimeUnit::Nanosecond, _)
        );
        let times = is_timestamp.then(|| TimeColumn(field).range(condition))??;
        between(Term::Column(position), times.min, times.max)
    }
}

/// Restricts integers, or timestamps by their nanoseconds. The ends of `i64` are open.
fn between(term: Term, min: i64, max: i64) -> Option<Restriction> {
    let key = |number: i64| value_key(&ScalarValue::from(number).to_array().ok()?).ok();
    let range = KeyRange { start: key(min)?.into(), end: KeyRange::prefix(&key(max)?).end };
    Some(Restriction { term, values: ValueSet::new(vec![range], Breadth::Ranges), is_exact: false })
}

/// Returns whether a cast gives each value one with the same key, or fails.
fn keeps_keys(from: &DataType, to: &DataType) -> bool {
    from == to
        || (from.is_signed_integer() && to.is_signed_integer())
        || (from.is_string() && to.is_string())
        || (*from == DataType::Float32 && *to == DataType::Float64)
}
