//! Arithmetic of numbers and of times, and the operators on bits.

use bigdecimal::{BigDecimal, Zero};
use datafusion::arrow::compute::can_cast_types;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, cast};
use expressions::functions::intervals;
use expressions::numeric::{FloatOperation, Kernel};
use expressions::rules::checked_arithmetic::{divide_numeric, since};
use typing::{Reach, SqlType};
use values::error::Result;
use values::pg_type as pg;

use super::literals::short;
use super::numerics::free_call;
use super::plain_cast;
use crate::analyzer::Analyzer;
use crate::errors::{ambiguous_operator, no_operator};
use crate::typed::{Origin, Typed};

/// The decimal that holds any integer.
const WHOLE: DataType = DataType::Decimal128(20, 0);

fn operator_of(symbol: &str) -> Option<Operator> {
    Some(match symbol {
        "+" => Operator::Plus,
        "-" => Operator::Minus,
        "*" => Operator::Multiply,
        "/" => Operator::Divide,
        "%" => Operator::Modulo,
        "&" => Operator::BitwiseAnd,
        "|" => Operator::BitwiseOr,
        "#" => Operator::BitwiseXor,
        "<<" => Operator::BitwiseShiftLeft,
        ">>" => Operator::BitwiseShiftRight,
        _ => return None,
    })
}

fn float_operation(op: Operator) -> Option<FloatOperation> {
    Some(match op {
        Operator::Plus => FloatOperation::Add,
        Operator::Minus => FloatOperation::Subtract,
        Operator::Multiply => FloatOperation::Multiply,
        Operator::Divide => FloatOperation::Divide,
        _ => return None,
    })
}

/// Returns the exact result of arithmetic on literals, if it has a short decimal form.
fn exact_result(left: &Typed, op: Operator, right: &Typed) -> Option<BigDecimal> {
    let (Origin::Number(first), Origin::Number(second)) = (&left.origin, &right.origin) else {
        return None;
    };
    let (first, second) = (first.as_ref(), second.as_ref());
    let is_whole = left.ty.form.is_integer() && right.ty.form.is_integer();
    short(match op {
        Operator::Plus => first + second,
        Operator::Minus => first - second,
        Operator::Multiply => first * second,
        Operator::Modulo if !second.is_zero() => first % second,
        Operator::Divide if is_whole && !second.is_zero() => (first / second).with_scale(0),
        Operator::Divide if !second.is_zero() => {
            Some(first / second).filter(|quotient| quotient * second == *first)?
        }
        _ => return None,
    })
}

/// Returns the product of the integer constants among the factors of an expression.
fn factor(expr: &Expr) -> i64 {
    match expr {
        Expr::Literal(ScalarValue::Int64(Some(number)), _) => *number,
        Expr::Literal(ScalarValue::Int32(Some(number)), _) => (*number).into(),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Multiply, right }) => {
            factor(left).saturating_mul(factor(right))
        }
        Expr::Cast(widened) => factor(&widened.expr),
        _ => 1,
    }
}

/// Gives a literal beside a number of 32 or 16 bits 32 bits, so that `x + 1` is as wide as `x`.
fn narrow_beside(literal: &mut Typed, other: &SqlType) {
    if let Expr::Literal(ScalarValue::Int64(Some(number)), _) = literal.expr
        && let (Ok(number), Origin::Number(_)) = (i32::try_from(number), &literal.origin)
        && literal.ty.base == pg::INT4
        && matches!(other.form, DataType::Int16 | DataType::Int32)
    {
        (literal.expr, literal.ty.form) = (Typed::literal(number).expr, DataType::Int32);
    }
}

fn is_nan(expr: &Expr) -> bool {
    match expr.as_literal() {
        Some(ScalarValue::Float64(Some(number))) => number.is_nan(),
        Some(ScalarValue::Float32(Some(number))) => number.is_nan(),
        _ => false,
    }
}

fn is_written_integer(value: &Typed) -> bool {
    value.ty.base == pg::INT4 && value.ty.reach == Reach::Written && !value.ty.is_array()
}

impl Analyzer<'_> {
    /// Gives an item of a select list 32 bits if it is made of `integer` literals, casts and lengths alone. One whose
    /// literals need more keeps 64, as `365 * 86400 * 1000` does, which PostgreSQL refuses.
    pub(crate) fn narrowed(value: Typed) -> Typed {
        if !Self::is_narrow(&value) {
            return value;
        }
        let ty = SqlType::of_form(DataType::Int32);
        Typed::new(plain_cast(value, &ty.form), ty)
    }

    pub(crate) fn is_narrow(value: &Typed) -> bool {
        let fits = match &value.origin {
            Origin::Number(number) => bigdecimal::ToPrimitive::to_i32(number.as_ref()).is_some(),
            _ => i32::try_from(factor(&value.expr)).is_ok(),
        };
        is_written_integer(value) && fits
    }

    pub(super) fn arithmetic(
        &mut self,
        left: Typed,
        symbol: &str,
        right: Typed,
    ) -> Result<Option<Typed>> {
        let Some(op) = operator_of(symbol) else { return Ok(None) };
        let (left, right) = (self.beside(left, &right.ty)?, right);
        let right = self.beside(right, &left.ty)?;
        if op.is_numerical_operators() && self.needs_free(&left.ty, symbol, &right.ty) {
            return free_call(symbol, vec![left, right]).map(Some);
        }
        let (left, right) = (Self::unfreed(left), Self::unfreed(right));
        if left.ty.form.is_temporal() || right.ty.form.is_temporal() {
            return self.of_times(left, op, right);
        }
        if !op.is_numerical_operators() {
            return self.by_arrow(left, op, right);
        }
        let exact = exact_result(&left, op, &right);
        let is_fraction =
            |value: &Typed| value.ty.base == pg::NUMERIC && value.ty.form == DataType::Float64;
        let is_literal = |value: &Typed| {
            is_fraction(value)
                || (value.ty.form.is_integer() && value.ty.reach != Reach::Nowhere)
                || value.ty.form == DataType::Int64
        };
        let has_fraction = is_fraction(&left) || is_fraction(&right);
        if let Some(exact) =
            exact.clone().filter(|_| has_fraction && is_literal(&left) && is_literal(&right))
        {
            return Ok(Some(Self::exact_double(exact)));
        }
        let is_numeric = has_fraction
            && [&left, &right]
                .iter()
                .all(|value| is_fraction(value) || !value.ty.form.is_floating());
        let (is_written, is_sum) = (
            is_written_integer(&left) && is_written_integer(&right),
            left.ty.is_sum || right.ty.is_sum,
        );
        let Some(mut value) = self.of_numbers(left, op, right)? else { return Ok(None) };
        value.ty.is_sum = is_sum && value.ty.form.is_integer();
        if is_written {
            (value.ty.base, value.ty.reach) = (pg::INT4, Reach::Written);
        } else if is_numeric {
            value.ty.base = pg::NUMERIC;
        }
        if let Some(exact) = exact.filter(|_| value.ty.form == DataType::Int64) {
            value.origin = Origin::Number(Box::new(exact));
        }
        Ok(Some(value))
    }

    /// Types an operand to which no signature of PostgreSQL gives one, as released versions do.
    fn beside(&mut self, value: Typed, other: &SqlType) -> Result<Typed> {
        match &other.form {
            DataType::Time64(_) if value.ty.is_unknown() => self.convert(value, other),
            _ if !value.ty.is_unknown() || value.ty.form.is_null() => Ok(value),
            DataType::Date32 if value.is_parameter() => self.convert(value, &self.usual(pg::INT4)),
            DataType::Date32 | DataType::Timestamp(..) => {
                self.convert(value, &self.usual(pg::INTERVAL))
            }
            number if number.is_numeric() => {
                self.convert(value, &other.clone().with_reach(Reach::Nowhere))
            }
            _ => Ok(value),
        }
    }

    fn of_numbers(
        &mut self,
        mut left: Typed,
        op: Operator,
        mut right: Typed,
    ) -> Result<Option<Typed>> {
        let is_decimal = |value: &Typed| matches!(value.ty.form, DataType::Decimal128(..));
        let are_exact =
            [&left, &right].iter().all(|value| is_decimal(value) || value.ty.form.is_integer());
        let is_numeric = |value: &Typed| is_decimal(value) || value.ty.is_sum;
        if op == Operator::Divide && are_exact && (is_numeric(&left) || is_numeric(&right)) {
            let decimal = |value: Typed| {
                if is_decimal(&value) {
                    value
                } else {
                    Typed::of_form(plain_cast(value, &WHOLE), WHOLE)
                }
            };
            return self.scalar(&divide_numeric(), vec![decimal(left), decimal(right)]).map(Some);
        }
        if let Some(operation) = float_operation(op)
            && self.is_postgresql()
            && left.ty.form.is_floating()
            && right.ty.form.is_floating()
        {
            let form = if left.ty.form == right.ty.form {
                left.ty.form.clone()
            } else {
                DataType::Float64
            };
            let call =
                Kernel::Float(operation).chain(plain_cast(left, &form), plain_cast(right, &form));
            return Ok(Some(Typed::of_form(call, form)));
        }
        // In 32 bits, `hours * 3600 * 1000000` would overflow for all but 0.
        let product = factor(&left.expr).saturating_mul(factor(&right.expr));
        if op != Operator::Multiply || i32::try_from(product).is_ok() {
            narrow_beside(&mut left, &right.ty);
            narrow_beside(&mut right, &left.ty);
        }
        self.by_arrow(left, op, right)
    }

    /// Returns a time of day as an interval.
    pub(super) fn since_midnight(&self, time: Typed) -> Typed {
        let ns = cast(plain_cast(time, &self.usual(pg::TIME).form), DataType::Int64);
        let span = cast(ns, DataType::Duration(TimeUnit::Nanosecond));
        let interval = self.usual(pg::INTERVAL);
        Typed::new(cast(span, interval.form.clone()), interval)
    }

    /// Multiplies or divides an interval. PostgreSQL rounds the result to microseconds.
    fn scaled_span(&mut self, span: Typed, op: Operator, factor: Typed) -> Result<Typed> {
        let function =
            if op == Operator::Multiply { intervals::product() } else { intervals::quotient() };
        let span = self.convert(span, &self.usual(pg::INTERVAL))?;
        let scaled = self.scalar(&function, vec![span, factor])?;
        if self.is_postgresql() {
            self.time_call(
                expressions::wide_times::Kernel::Round,
                vec![scaled.expr],
                scaled.ty.form,
            )
        } else {
            Ok(scaled)
        }
    }

    fn of_times(&mut self, left: Typed, op: Operator, right: Typed) -> Result<Option<Typed>> {
        use Operator::{Divide, Minus, Multiply, Plus};
        if let Some(value) = self.of_far_times(&left, op, &right)? {
            return Ok(Some(value));
        }
        let is_number = |value: &Typed| value.ty.form.is_numeric();
        let is_days = |value: &Typed| value.ty.form.is_integer();
        let timestamp = self.usual(pg::TIMESTAMP);
        let value = match (left.ty.oid(), op, right.ty.oid()) {
            (pg::INTERVAL, Multiply | Divide, _) if is_number(&right) => {
                self.scaled_span(left, op, right)?
            }
            (_, Multiply, pg::INTERVAL) if is_number(&left) => {
                return self.of_times(right, op, left);
            }
            (pg::INTERVAL | pg::TIME, Plus, pg::DATE) => return self.of_times(right, op, left),
            (_, Plus, pg::DATE) if is_days(&left) => return self.of_times(right, op, left),
            (pg::DATE, Plus | Minus, pg::INTERVAL) => {
                let left = self.convert(left, &timestamp)?;
                return self.by_arrow(left, op, right);
            }
            (pg::INTERVAL, Plus, pg::TIME) => return self.of_times(right, op, left),
            (pg::TIME, Plus | Minus, pg::TIME) => {
                return self.by_arrow(self.since_midnight(left), op, self.since_midnight(right));
            }
            (pg::DATE | pg::TIMESTAMP | pg::TIMESTAMPTZ | pg::INTERVAL, Plus | Minus, pg::TIME) => {
                return self.of_times(left, op, self.since_midnight(right));
            }
            (pg::TIME, Plus, pg::TIMESTAMP | pg::TIMESTAMPTZ) => {
                return self.of_times(right, op, left);
            }
            (pg::DATE, Plus | Minus, _) if is_days(&right) => {
                let days = cast(
                    cast(plain_cast(left, &DataType::Date32), DataType::Int32),
                    DataType::Int64,
                );
                let moved = binary_expr(days, op, plain_cast(right, &DataType::Int64));
                Typed::of_form(
                    cast(cast(moved, DataType::Int32), DataType::Date32),
                    DataType::Date32,
                )
            }
            (
                pg::TIMESTAMP | pg::TIMESTAMPTZ,
                Minus,
                pg::DATE | pg::TIMESTAMP | pg::TIMESTAMPTZ,
            )
            | (pg::DATE, Minus, pg::TIMESTAMP | pg::TIMESTAMPTZ) => {
                let zoned =
                    [&left, &right].into_iter().find(|value| value.ty.base == pg::TIMESTAMPTZ);
                let common = match zoned.map(|value| &value.ty.form) {
                    Some(DataType::Timestamp(_, zone)) => {
                        SqlType::of_form(DataType::Timestamp(TimeUnit::Nanosecond, zone.clone()))
                    }
                    _ => timestamp,
                };
                let both = vec![self.convert(left, &common)?, self.convert(right, &common)?];
                self.scalar(&since(), both)?
            }
            _ => return self.by_arrow(left, op, right),
        };
        Ok(Some(value))
    }

    /// Computes an operator in the forms that Arrow's kernel takes; `None` if it has none for these operands.
    pub(super) fn by_arrow(
        &self,
        left: Typed,
        op: Operator,
        right: Typed,
    ) -> Result<Option<Typed>> {
        let forms = BinaryTypeCoercer::new(&left.ty.form, &op, &right.ty.form);
        let Ok((first, second)) = forms.get_input_types() else { return Ok(None) };
        let Ok(result) = BinaryTypeCoercer::new(&first, &op, &second).get_result_type() else {
            return Ok(None);
        };
        if !can_cast_types(&left.ty.form, &first) || !can_cast_types(&right.ty.form, &second) {
            return Ok(None);
        }
        Ok(Some(Typed::of_form(
            binary_expr(plain_cast(left, &first), op, plain_cast(right, &second)),
            result,
        )))
    }

    pub(super) fn negated(&mut self, value: Typed) -> Result<Typed> {
        let form = &value.ty.form;
        match &value.origin {
            Origin::Number(number)
                if value.ty.base == pg::NUMERIC && *form == DataType::Float64 =>
            {
                Ok(Self::exact_double(-number.as_ref()))
            }
            _ if value.ty.is_free() => free_call("negate", vec![value]),
            _ if value.ty.is_unknown() && self.is_postgresql() && !value.is_parameter() => {
                Err(ambiguous_operator("- unknown"))
            }
            _ if value.ty.is_unknown() && !form.is_null() => {
                let value = self.convert(value, &self.usual(pg::FLOAT8))?;
                self.negated(value)
            }
            // Arrow would sort a NaN with a sign below all numbers.
            _ if is_nan(&value.expr) => Ok(value),
            _ if value.ty.oid() == pg::INTERVAL => self.expand("interval '0' - $1", vec![value]),
            _ if value.ty.oid() == pg::TIME => self.negated(self.since_midnight(value)),
            _ if form.is_unsigned_integer() => {
                let value = self.convert(value, &SqlType::of_form(WHOLE))?;
                self.negated(value)
            }
            _ if !form.is_numeric() && !form.is_null() => Err(no_operator(None, "-", &value.ty)),
            origin => {
                let origin = match origin {
                    Origin::Number(number) => Origin::Number(Box::new(-number.as_ref())),
                    _ => Origin::Computed,
                };
                let reach =
                    if is_written_integer(&value) { Reach::Written } else { Reach::Nowhere };
                let ty = match reach == Reach::Nowhere && value.ty.base == pg::INT4 {
                    true => SqlType::of_form(value.ty.form),
                    false => value.ty.with_reach(reach),
                };
                Ok(Typed { expr: Expr::Negative(Box::new(value.expr)), ty, origin })
            }
        }
    }
}
