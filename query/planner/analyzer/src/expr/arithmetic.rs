//! Arithmetic of numbers and of times, and the operators on bits.

use datafusion::arrow::compute::can_cast_types;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::{Expr, Operator, binary_expr, cast};
use expressions::functions::intervals;
use expressions::numeric::{FloatOperation, Kernel};
use expressions::rules::checked_arithmetic::since;
use typing::SqlType;
use values::error::Result;
use values::pg_type as pg;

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

fn is_nan(expr: &Expr) -> bool {
    match expr.as_literal() {
        Some(ScalarValue::Float64(Some(number))) => number.is_nan(),
        Some(ScalarValue::Float32(Some(number))) => number.is_nan(),
        _ => false,
    }
}

impl Analyzer<'_> {
    pub(super) fn arithmetic(
        &mut self,
        left: Typed,
        symbol: &str,
        right: Typed,
    ) -> Result<Option<Typed>> {
        let Some(op) = operator_of(symbol) else { return Ok(None) };
        let (left, right) = (self.beside(left, &right.ty)?, right);
        let right = self.beside(right, &left.ty)?;
        if op.is_numerical_operators() && Self::needs_free(&left.ty, symbol, &right.ty) {
            return free_call(symbol, vec![left, right]).map(Some);
        }
        let (left, right) = (Self::unfreed(left), Self::unfreed(right));
        if left.ty.form.is_temporal() || right.ty.form.is_temporal() {
            return self.of_times(left, op, right);
        }
        if !op.is_numerical_operators() {
            return self.by_arrow(left, op, right);
        }
        self.of_numbers(left, op, right)
    }

    /// Types an operand to which no signature of PostgreSQL gives one.
    fn beside(&mut self, value: Typed, other: &SqlType) -> Result<Typed> {
        match &other.form {
            DataType::Time64(_) if value.ty.is_unknown() => self.convert(value, other),
            _ if !value.ty.is_unknown() || value.ty.form.is_null() => Ok(value),
            DataType::Date32 if value.is_parameter() => self.convert(value, &self.usual(pg::INT4)),
            DataType::Date32 | DataType::Timestamp(..) => {
                self.convert(value, &self.usual(pg::INTERVAL))
            }
            number if number.is_numeric() => self.convert(value, other),
            _ => Ok(value),
        }
    }

    fn of_numbers(&self, left: Typed, op: Operator, right: Typed) -> Result<Option<Typed>> {
        if let Some(operation) = float_operation(op)
            && !self.is_in_template()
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
        self.time_call(expressions::wide_times::Kernel::Round, vec![scaled.expr], scaled.ty.form)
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
            _ if value.ty.is_free() => free_call("negate", vec![value]),
            _ if value.ty.is_unknown() && !value.is_parameter() => {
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
                Ok(Typed { expr: Expr::Negative(Box::new(value.expr)), ty: value.ty, origin })
            }
        }
    }
}
