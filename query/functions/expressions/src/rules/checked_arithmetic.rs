//! An analyzer rule: whole numbers that overflow are an error, casts to them round and a division by zero
//! is an error, as in PostgreSQL; texts that are put together are measured first; spans of time are
//! compared by their length; sums and the like have no order.
//!
//! DataFusion adds, subtracts and multiplies integers modulo 2^n and cuts the fraction off in casts. Both
//! would be stored in silence. `||` would end the process where memory does. Arrow compares intervals by
//! months, then days, so that 48 hours would be less than a day. The rule runs after types were
//! coerced, and puts functions in the places of these expressions; names stay as they were.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Datum, Decimal128Array, Scalar};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::concat_elements::concat_elements_utf8;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, DurationNanosecondType, Float32Type,
    Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit, TimeUnit,
};
use datafusion::arrow::error::ArrowError;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::expr::{
    AggregateFunction, AggregateFunctionParams, Between, Cast, InList, ScalarFunction, Sort,
};
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Distinct, Expr, ExprSchemable, LogicalPlan, Operator,
    ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::functions::size_limits::{Sizes, check};
use crate::functions::{checked_domain, long_texts};
use crate::registry::{self, RowOrder};
use crate::rules::float_matches::unsign_constant;
use crate::rules::opaque_casts::hidden;
use crate::rules::walk::{columns_read, rewrite_expressions};
use crate::walk::WalkPlan;
use values::error::Error;
use values::long_texts::TextUse;
use values::types::pg_name;

/// Puts checked functions in the places of what would wrap or cut.
pub fn check_arithmetic(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    plan.rewrite_up_with_subqueries(&mut rewrite_plan).data()
}

fn rewrite_plan(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = columns_read(&plan)?;
    let plan = match plan {
        LogicalPlan::Sort(mut sort) => {
            // What the last key tells apart needs no order: then storage and the heap of a LIMIT see the column itself.
            let is_stored = |key: &Sort| {
                let is_float = || key.expr.get_type(&schema).is_ok_and(|of| of.is_floating());
                matches!(&key.expr, Expr::Column(column) if is_stored(&sort.input, column))
                    && is_float()
            };
            let keys = sort.expr.len() - usize::from(sort.expr.last().is_some_and(is_stored));
            in_order(&mut sort.expr[..keys], &schema);
            LogicalPlan::Sort(sort)
        }
        LogicalPlan::Distinct(Distinct::On(mut distinct)) => {
            compared(&mut distinct.on_expr, &schema);
            if let Some(order) = &mut distinct.sort_expr {
                in_order(order, &schema);
            }
            LogicalPlan::Distinct(Distinct::On(distinct))
        }
        other => other,
    };
    // Conditions get infinities and NaN, unless the analyzer has chosen checked kernels.
    let chooses =
        matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::TableScan(_));
    rewrite_expressions(plan, |expr| match expr {
        Expr::BinaryExpr(BinaryExpr { op: Operator::Divide, .. }) if chooses => {
            Ok(Transformed::no(expr))
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) if !chooses => {
            let checked = checked_domain(&func);
            let is_checked = checked.is_some();
            let func = checked.unwrap_or(func);
            let call = Expr::ScalarFunction(ScalarFunction { func, args });
            rewrite_expr(call, &schema).map(|mut rewritten| {
                rewritten.transformed |= is_checked;
                rewritten
            })
        }
        expr => rewrite_expr(expr, &schema),
    })
}

/// Returns whether a column is one of a table, and nothing that was computed: a NaN that was may have a sign.
fn is_stored(plan: &LogicalPlan, column: &Column) -> bool {
    let input = match plan {
        LogicalPlan::TableScan(_) => return true,
        LogicalPlan::Filter(node) => return is_stored(&node.input, column),
        LogicalPlan::Limit(node) => return is_stored(&node.input, column),
        LogicalPlan::Projection(node) => &node.input,
        LogicalPlan::SubqueryAlias(node) => &node.input,
        _ => return false,
    };
    let Some(at) = plan.schema().maybe_index_of_column(column) else { return false };
    match plan {
        LogicalPlan::Projection(node) => match node.expr[at].clone().unalias() {
            Expr::Column(column) => is_stored(input, &column),
            _ => false,
        },
        _ => is_stored(input, &Column::from(input.schema().qualified_field(at))),
    }
}

/// Returns the type of an expression: of one that was put in here by the types of its arguments alone. DataFusion
/// writes out the name of each part of it for that, so that a long sum would take the cube of its length.
fn type_of(expr: &Expr, schema: &DFSchema) -> Result<DataType> {
    if let Expr::ScalarFunction(called) = expr
        && let Some(own) = called.func.inner().downcast_ref::<CheckedNumbers>()
    {
        let args = called.args.iter().map(|arg| type_of(arg, schema));
        return own.return_type(&args.collect::<Result<Vec<_>>>()?);
    }
    expr.get_type(schema)
}

fn call(function: Checked, args: Vec<Expr>) -> Expr {
    let func = Arc::new(ScalarUDF::from(CheckedNumbers::new(function)));
    Expr::ScalarFunction(ScalarFunction { func, args })
}

/// Makes one call of `a + b + c`, which is computed from the left. Nested calls take the cube of their depth to plan.
fn chained(function: Checked, mut left: Expr, right: Expr) -> Expr {
    if let Expr::ScalarFunction(called) = &mut left
        && called
            .func
            .inner()
            .downcast_ref::<CheckedNumbers>()
            .is_some_and(|own| own.function == function)
    {
        called.args.push(right);
        return left;
    }
    call(function, vec![left, right])
}

/// Returns the function that makes 0 of -0, which other nodes find by its name.
pub(crate) fn unsigned_zero_function() -> ScalarUDF {
    ScalarUDF::from(CheckedNumbers::new(Checked::UnsignedZero))
}

/// Returns the functions that replace operators and casts, for the stages of other nodes.
pub fn checked_functions() -> impl Iterator<Item = ScalarUDF> {
    use Checked as C;
    let operators = [C::Add, C::Subtract, C::Multiply, C::Divide, C::Concat];
    let signs_and_times = [C::Negate, C::NegateDouble, C::Since, C::Length];
    let casts = [C::RoundDouble, C::RoundNumeric, C::ToDouble];
    let all = operators.into_iter().chain(signs_and_times).chain(casts);
    all.map(|function| CheckedNumbers::new(function).into())
        .chain([TextUse::Decimal, TextUse::Pattern].map(long_texts::function))
}

/// Makes 0 of -0.
pub fn unsigned_zero(number: Expr) -> Expr {
    call(Checked::UnsignedZero, vec![number])
}

/// Returns the length of an interval, by which intervals are compared.
pub fn length_of(interval: Expr) -> Expr {
    call(Checked::Length, vec![interval])
}

/// Returns whether an expression is made by `unsigned_zero`.
pub fn is_unsigned_zero(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(called) if called.name() == "unsigned_zero")
}

/// Returns the function of the interval between two timestamps of one form.
pub fn since() -> Arc<ScalarUDF> {
    Arc::new(CheckedNumbers::new(Checked::Since).into())
}

/// The type of spans of time.
const SPAN: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

fn rewrite_expr(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let type_of = |expr: &Expr| type_of(expr, schema).unwrap_or(DataType::Null);
    if let Expr::AggregateFunction(found) = &mut expr {
        if ["min", "max"].contains(&found.func.name())
            && found.params.args.first().is_some_and(|arg| type_of(arg) == SPAN)
        {
            return Ok(Transformed::yes(outermost_span(found.clone())));
        }
        if rewrite_orderless(found) {
            compares_by_other(&mut expr, schema);
            return Ok(Transformed::yes(expr));
        }
    }
    if compares_by_other(&mut expr, schema) || unsign_constant(&mut expr, schema) {
        return Ok(Transformed::yes(expr));
    }
    let is_integer = |expr: &Expr| type_of(expr).is_integer();
    let is_text = |expr: &Expr| type_of(expr) == DataType::Utf8;
    let is_float = |expr: &Expr| type_of(expr).is_floating();
    let is_interval = |expr: &Expr| type_of(expr) == SPAN;
    Ok(match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right })
            if checked(op).is_some() && is_integer(&left) && is_integer(&right) =>
        {
            let function = checked(op).unwrap_or(Checked::Add);
            Transformed::yes(chained(function, *left, *right))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::StringConcat, right })
            if is_text(&left) && is_text(&right) =>
        {
            Transformed::yes(chained(Checked::Concat, *left, *right))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Divide, right })
            if is_float(&left) && is_float(&right) =>
        {
            Transformed::yes(call(Checked::Divide, vec![*left, *right]))
        }
        Expr::BinaryExpr(binary) if binary.op == Operator::BitwiseXor => Transformed::yes(
            crate::functions::xor::function().call(vec![*binary.left, *binary.right]),
        ),
        Expr::BinaryExpr(binary) => rewrite_times(binary, &type_of),
        Expr::Between(Between { expr, negated, low, high }) if is_interval(&expr) => {
            let length = |side: Box<Expr>| Box::new(call(Checked::Length, vec![*side]));
            let (expr, low, high) = (length(expr), length(low), length(high));
            Transformed::yes(Expr::Between(Between { expr, negated, low, high }))
        }
        Expr::InList(InList { expr, list, negated }) if is_interval(&expr) => {
            let length = |side: Expr| call(Checked::Length, vec![side]);
            let (expr, list) = (Box::new(length(*expr)), list.into_iter().map(length).collect());
            Transformed::yes(Expr::InList(InList { expr, list, negated }))
        }
        Expr::ScalarFunction(ScalarFunction { func, args })
            if func.name() == "round"
                && args.len() == 1
                && is_float(&args[0])
                && !matches!(args[0], Expr::Literal(..)) =>
        {
            Transformed::yes(call(Checked::RoundDouble, args))
        }
        Expr::Negative(inner) if is_float(&inner) && !matches!(*inner, Expr::Literal(..)) => {
            Transformed::yes(call(Checked::NegateDouble, vec![*inner]))
        }
        Expr::Negative(inner) if is_integer(&inner) && !matches!(*inner, Expr::Literal(..)) => {
            Transformed::yes(call(Checked::Negate, vec![*inner]))
        }
        Expr::Cast(cast) => rewrite_cast(cast, &type_of),
        other => Transformed::no(other),
    })
}

/// Drops an ORDER BY that changes nothing, and gives `corr` our accumulator. Returns whether it did either.
///
/// DataFusion gives the keys of ORDER BY to the accumulators of groups as further arguments, which ends in a panic or
/// in partial results of the wrong shape (its issue 25401).
fn rewrite_orderless(call: &mut AggregateFunction) -> bool {
    if call.func.name() == "corr" {
        call.func = crate::functions::moving::correlation();
    } else if call.params.order_by.is_empty()
        || registry::aggregate(&call.func).order != RowOrder::Irrelevant
    {
        return false;
    }
    call.params.order_by.clear();
    true
}

/// Rounds what Arrow would cut off.
fn rewrite_cast(cast: Cast, type_of: &dyn Fn(&Expr) -> DataType) -> Transformed<Expr> {
    let Cast { expr: inner, field } = cast;
    let from = type_of(&inner);
    let (to_whole, has_fraction) =
        (field.data_type().is_integer(), matches!(from, DataType::Decimal128(_, 1..)));
    let inner = if to_whole && from.is_floating() {
        // A literal with a point is a numeric in PostgreSQL, whose halves go away from zero.
        let is_literal = |expr: &Expr| matches!(expr, Expr::Literal(..));
        let literal = match &*inner {
            Expr::Negative(number) => is_literal(number),
            other => is_literal(other),
        };
        let function = if literal { Checked::RoundNumeric } else { Checked::RoundDouble };
        call(function, vec![*inner])
    } else if to_whole && has_fraction {
        let whole = DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0);
        hidden(Cast::new(inner, whole))
    } else if matches!((&from, field.data_type()), (DataType::Decimal128(_, from), DataType::Decimal128(_, to)) if to < from)
    {
        // The optimizer would take it out of a comparison, and compare the digits that it drops.
        return Transformed::yes(hidden(Cast { expr: inner, field }));
    } else if *field.data_type() == DataType::Float64 && has_fraction {
        // Arrow divides doubles that are rounded already.
        return Transformed::yes(call(Checked::ToDouble, vec![*inner]));
    } else {
        return Transformed::no(Expr::Cast(Cast { expr: inner, field }));
    };
    Transformed::yes(Expr::Cast(Cast { expr: Box::new(inner), field }))
}

/// Puts what values are compared by in their places, where that is not the values: the length of a span, a zero
/// without its sign. Returns whether there are any.
fn compared(expressions: &mut [Expr], schema: &DFSchema) -> bool {
    let mut any = false;
    for one in expressions {
        let function = match type_of(one, schema) {
            Ok(SPAN) => Checked::Length,
            Ok(found) if found.is_floating() => Checked::UnsignedZero,
            _ => continue,
        };
        *one = call(function, vec![std::mem::take(one)]);
        any = true;
    }
    any
}

/// Orders values by what they are compared by; returns whether that is ever something else.
fn in_order(order: &mut [Sort], schema: &DFSchema) -> bool {
    let mut any = false;
    for one in order {
        any |= compared(std::slice::from_mut(&mut one.expr), schema);
    }
    any
}

/// Has windows and aggregates order values, and tell them apart, by what they are compared by; returns whether that is ever
/// something else.
fn compares_by_other(expr: &mut Expr, schema: &DFSchema) -> bool {
    match expr {
        Expr::WindowFunction(window) => {
            let params = &mut window.params;
            let ordered = in_order(&mut params.order_by, schema);
            compared(&mut params.partition_by, schema) || ordered
        }
        Expr::AggregateFunction(found) => {
            let params = &mut found.params;
            let counts = params.distinct && found.func.name() == "count";
            let ordered = in_order(&mut params.order_by, schema);
            (counts && compared(&mut params.args, schema)) || ordered
        }
        _ => false,
    }
}

/// Writes the least or the greatest span as the first in order of length.
fn outermost_span(found: AggregateFunction) -> Expr {
    let AggregateFunctionParams { args, filter, .. } = found.params;
    let length = call(Checked::Length, args.clone());
    let order_by = vec![length.sort(found.func.name() == "min", false)];
    let (distinct, null_treatment) = (false, None);
    Expr::AggregateFunction(AggregateFunction {
        func: first_value_udaf(),
        params: AggregateFunctionParams { args, distinct, filter, order_by, null_treatment },
    })
}

/// Rewrites what is done with instants and spans of time.
fn rewrite_times(binary: BinaryExpr, type_of: &dyn Fn(&Expr) -> DataType) -> Transformed<Expr> {
    let is_time = |expr: &Expr| matches!(type_of(expr), DataType::Timestamp(..));
    let is_interval = |expr: &Expr| type_of(expr) == SPAN;
    let BinaryExpr { left, op, right } = binary;
    match op {
        Operator::Minus if is_time(&left) && is_time(&right) => {
            Transformed::yes(call(Checked::Since, vec![*left, *right]))
        }
        op if is_comparison(op) && is_interval(&left) && is_interval(&right) => {
            let length = |side: Expr| Box::new(call(Checked::Length, vec![side]));
            let (left, right) = (length(*left), length(*right));
            Transformed::yes(Expr::BinaryExpr(BinaryExpr { left, op, right }))
        }
        _ => Transformed::no(Expr::BinaryExpr(BinaryExpr { left, op, right })),
    }
}

fn is_comparison(op: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    [Eq, NotEq, Lt, LtEq, Gt, GtEq].contains(&op)
}

fn checked(op: Operator) -> Option<Checked> {
    Some(match op {
        Operator::Plus => Checked::Add,
        Operator::Minus => Checked::Subtract,
        Operator::Multiply => Checked::Multiply,
        _ => return None,
    })
}

/// What is computed with care.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Checked {
    Add,
    Subtract,
    Multiply,
    Negate,
    /// NaN stays as it is: one with a sign would be the least number.
    NegateDouble,
    Concat,
    /// Not by zero.
    Divide,
    /// The days and the rest between two instants.
    Since,
    /// An interval as nanoseconds, a month having 30 days.
    Length,
    /// A double, but 0 for -0 and one NaN for all, which PostgreSQL does not tell apart.
    UnsignedZero,
    /// Halves to the even neighbour, as PostgreSQL rounds double precision.
    RoundDouble,
    /// Halves away from zero, as PostgreSQL rounds numeric.
    RoundNumeric,
    /// The double that is next to a numeric.
    ToDouble,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct CheckedNumbers {
    function: Checked,
    signature: Signature,
}

impl CheckedNumbers {
    fn new(function: Checked) -> Self {
        Self { function, signature: Signature::variadic_any(Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for CheckedNumbers {
    fn name(&self) -> &'static str {
        match self.function {
            Checked::Add => "checked_add",
            Checked::Subtract => "checked_subtract",
            Checked::Multiply => "checked_multiply",
            Checked::Negate => "checked_negate",
            Checked::NegateDouble => "negate_double",
            Checked::Concat => "checked_concat",
            Checked::Divide => "checked_divide",
            Checked::Since => "time_since",
            Checked::Length => "interval_length",
            Checked::UnsignedZero => "unsigned_zero",
            Checked::RoundDouble => "round_double",
            Checked::RoundNumeric => "round_numeric",
            Checked::ToDouble => "numeric_to_double",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        Ok(match self.function {
            Checked::Since => DataType::Interval(IntervalUnit::MonthDayNano),
            Checked::Length => DataType::Decimal128(38, 0),
            Checked::ToDouble => DataType::Float64,
            _ => arguments.first().cloned().unwrap_or(DataType::Int64),
        })
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        // The optimizer tries expressions on a column without a type, to learn what they make of NULL.
        if args.args.iter().any(|arg| arg.data_type().is_null()) {
            return ScalarValue::try_from(args.return_type()).map(ColumnarValue::Scalar);
        }
        if self.function == Checked::Concat {
            let sizes = args.args.iter().map(Sizes::of).collect::<Result<Vec<_>>>()?;
            check(args.number_rows, |row| sizes.iter().map(|one| one.bytes(row)).sum())?;
            args.args = all_arrays(&args.args)?;
        }
        let all_scalar = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let computed = match args.args.as_slice() {
            [left, right, rest @ ..] => {
                let first =
                    with_datum(left, |left| with_datum(right, |right| self.two(left, right)));
                // One value is a constant, or the only row.
                let next = |left: ArrayRef, right| {
                    with_datum(right, |right| match left.len() {
                        1 if self.function != Checked::Concat => {
                            self.two(&Scalar::new(&left), right)
                        }
                        _ => self.two(&left, right),
                    })
                };
                first.and_then(|first| rest.iter().try_fold(first, next))
            }
            [one] => with_datum(one, |one| self.one(one.get().0)),
            _ => return Err(Error::internal("an argument").into()),
        };
        let array = computed.map_err(|error| match error {
            ArrowError::ArithmeticOverflow(_) => {
                let data_type = args.return_field.data_type();
                Error::new("22003", format!("{} out of range", pg_name(data_type))).into()
            }
            other => datafusion::error::DataFusionError::from(other),
        })?;
        Ok(if all_scalar {
            ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?)
        } else {
            ColumnarValue::Array(array)
        })
    }
}

type Computed = std::result::Result<ArrayRef, ArrowError>;

impl CheckedNumbers {
    fn two(&self, left: &dyn Datum, right: &dyn Datum) -> Computed {
        match self.function {
            Checked::Add => numeric::add(left, right),
            Checked::Subtract => numeric::sub(left, right),
            Checked::Divide => divide(left, right),
            Checked::Since => spans_between(left, right),
            Checked::Concat => {
                let (left, right) = (left.get().0, right.get().0);
                let (left, right) = (left.as_string::<i32>(), right.as_string::<i32>());
                Ok(Arc::new(concat_elements_utf8(left, right)?))
            }
            _ => numeric::mul(left, right),
        }
    }

    fn one(&self, array: &dyn Array) -> Computed {
        match self.function {
            Checked::Negate => numeric::neg(array),
            Checked::NegateDouble => {
                Ok(rounded(array, |value| if value.is_nan() { f64::NAN } else { -value }))
            }
            Checked::Length => {
                let intervals = array.as_primitive::<IntervalMonthDayNanoType>();
                let lengths = intervals.unary::<_, Decimal128Type>(length);
                Ok(Arc::new(lengths.with_data_type(DataType::Decimal128(38, 0))))
            }
            Checked::UnsignedZero => {
                Ok(rounded(array, |value| if value.is_nan() { f64::NAN } else { value + 0.0 }))
            }
            Checked::RoundNumeric => Ok(rounded(array, f64::round)),
            Checked::ToDouble => Ok(doubles(array.as_primitive())),
            _ => Ok(rounded(array, f64::round_ties_even)),
        }
    }
}

fn divide(left: &dyn Datum, right: &dyn Datum) -> Computed {
    let (divisors, is_scalar) = right.get();
    let dividends = left.get().0;
    let zero = |row: usize| match divisors.data_type() {
        DataType::Float32 => divisors.as_primitive::<Float32Type>().value(row) == 0.0,
        _ => divisors.as_primitive::<Float64Type>().value(row) == 0.0,
    };
    let zeros = (0..divisors.len()).filter(|row| divisors.is_valid(*row) && zero(*row));
    // NULL by zero is NULL, and NaN by zero is NaN.
    let is_number = |row: usize| {
        dividends.is_valid(row)
            && match dividends.data_type() {
                DataType::Float32 => !dividends.as_primitive::<Float32Type>().value(row).is_nan(),
                _ => !dividends.as_primitive::<Float64Type>().value(row).is_nan(),
            }
    };
    for row in zeros {
        let any_divided = if is_scalar || dividends.len() != divisors.len() {
            (0..dividends.len()).any(is_number)
        } else {
            is_number(row)
        };
        if any_divided {
            return Err(ArrowError::DivideByZero);
        }
    }
    numeric::div(left, right)
}

fn spans_between(left: &dyn Datum, right: &dyn Datum) -> Computed {
    let spans = numeric::sub(left, right)?;
    let spans = cast(&spans, &DataType::Duration(TimeUnit::Nanosecond))?;
    let spans = spans.as_primitive::<DurationNanosecondType>();
    let spans = spans.unary::<_, IntervalMonthDayNanoType>(crate::functions::interval);
    Ok(Arc::new(spans))
}

/// Returns the nanoseconds of an interval, a month having 30 days.
pub(crate) fn length(interval: IntervalMonthDayNano) -> i128 {
    let days = i128::from(interval.months) * 30 + i128::from(interval.days);
    days * 86_400_000_000_000 + i128::from(interval.nanoseconds)
}

/// Spreads scalars over all rows, unless there are only scalars.
fn all_arrays(args: &[ColumnarValue]) -> Result<Vec<ColumnarValue>> {
    if args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_))) {
        return Ok(args.to_vec());
    }
    let arrays = ColumnarValue::values_to_arrays(args)?;
    Ok(arrays.into_iter().map(ColumnarValue::Array).collect())
}

fn with_datum(value: &ColumnarValue, compute: impl FnOnce(&dyn Datum) -> Computed) -> Computed {
    match value {
        ColumnarValue::Array(array) => compute(array),
        ColumnarValue::Scalar(scalar) => {
            let array = scalar.to_array().map_err(|e| ArrowError::ComputeError(e.to_string()))?;
            compute(&Scalar::new(array))
        }
    }
}

fn doubles(numbers: &Decimal128Array) -> ArrayRef {
    /// Doubles have all whole numbers up to here, and all powers of ten up to that of [`EXACT_SCALE`].
    const EXACT: u128 = 1 << 53;
    const EXACT_SCALE: i8 = 22;
    let scale = numbers.scale();
    let power = 10_f64.powi(scale.into());
    let double = |number: i128| {
        if number.unsigned_abs() <= EXACT && (0..=EXACT_SCALE).contains(&scale) {
            return number as f64 / power;
        }
        // Written out, a number always reads as the double next to it.
        format!("{number}e{}", -i32::from(scale)).parse().unwrap_or(f64::NAN)
    };
    Arc::new(numbers.unary::<_, Float64Type>(double))
}

fn rounded(array: &dyn Array, round: impl Fn(f64) -> f64) -> ArrayRef {
    if array.data_type() == &DataType::Float32 {
        let round = |value: f32| round(f64::from(value)) as f32;
        return Arc::new(array.as_primitive::<Float32Type>().unary::<_, Float32Type>(round));
    }
    Arc::new(array.as_primitive::<Float64Type>().unary::<_, Float64Type>(round))
}

/// Rounds doubles that are to become whole numbers, as PostgreSQL does in an assignment.
pub fn round_double(array: &ArrayRef) -> ArrayRef {
    rounded(array, f64::round_ties_even)
}
