//! Recognizes what an expression does with a time, or with a number that is made of one.
//!
//! One operation of SQL has several forms in plans, by zone, type and stage of planning.
//! Scan bounds, window states, materialized views, gap filling and timelines all learn them here.
//! They check the operand's type themselves. A constant is `None` unless it is a valid literal.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator, ScalarUDF};
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, CastExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use values::numeric::arrays::KEY_FUNCTION;
use values::time_zone::Zone;

use crate::functions::epoch::EPOCH_OF;
use crate::functions::time_bucket::{BUCKET_OF_TIME, Buckets, TIME_BUCKET, constant_buckets};
use crate::numeric::WORDS_SUFFIX;
use crate::rules::opaque_casts::hidden_type;
use crate::rules::timestamps::{TIMEZONE, is_utc, zone_named};
use crate::wide_times::{Unit, find_zone};

/// What an expression does with its operand. Without a `zone`, that of the operand's type counts.
#[derive(Debug)]
pub enum Operation<'a> {
    /// Arrow's cast to a type.
    Cast(&'a DataType),
    /// A cast among dates and timestamps by the clocks of a zone.
    CastInZone(DataType, Zone),
    /// Any other conversion.
    Convert,
    AtZone(Option<Zone>),
    /// Adds a constant, or subtracts it.
    Shift {
        by: Option<&'a ScalarValue>,
        is_back: bool,
        zone: Option<Zone>,
    },
    Truncate {
        unit: Option<Unit>,
        zone: Option<Zone>,
    },
    /// Takes a truncated wall time back to an instant, by the offset that its time had.
    KeepOffset,
    /// `date_bin`.
    Bin {
        width: Option<&'a ScalarValue>,
        origin: Option<&'a ScalarValue>,
    },
    Bucket(Option<Box<Buckets>>),
    IntegerBucket {
        width: Option<&'a ScalarValue>,
    },
    /// `extract` of anything but the epoch.
    Part {
        unit: Unit,
        zone: Option<Zone>,
    },
    Epoch,
    /// `to_char` with a pattern.
    Format(&'a str),
    Divide(Option<&'a ScalarValue>),
    Floor,
    /// Any other rounding of a number.
    Round,
    /// Anything else that only rises or only falls.
    Monotone,
}

/// A logical or a physical expression.
pub trait Node: PartialEq + Sized {
    /// Returns its kind and its operands.
    fn shape(&self) -> Shape<'_, Self>;
    /// Returns whether it is known to have one value for all rows.
    fn is_constant(&self) -> bool;
}

/// The top of an expression.
#[derive(Debug)]
pub enum Shape<'a, N> {
    Literal(&'a ScalarValue),
    Cast(&'a N, &'a DataType),
    Binary(&'a N, Operator, &'a N),
    Call(&'a ScalarUDF, &'a [N]),
    /// The conditions of a CASE with their results, and its ELSE.
    Case(Vec<(&'a N, &'a N)>, &'a N),
    Other,
}

/// Returns what an expression does, and with which operand.
pub fn operation<N: Node>(expr: &N) -> Option<(Operation<'_>, &N)> {
    match expr.shape() {
        Shape::Cast(operand, to) => Some((Operation::Cast(to), operand)),
        Shape::Binary(left, operator, right) => of_arithmetic(left, operator, right),
        Shape::Call(function, [operand]) if let Some(to) = hidden_type(function) => {
            Some((Operation::Cast(to), operand))
        }
        Shape::Call(function, arguments) => of_time(function.name(), arguments)
            .or_else(|| of_number(function.name().trim_end_matches(WORDS_SUFFIX), arguments)),
        Shape::Case(branches, otherwise) => {
            Some((Operation::KeepOffset, truncated_wall_time(&branches, otherwise)?))
        }
        Shape::Literal(_) | Shape::Other => None,
    }
}

/// Returns the argument of `date_bin` or `date_trunc`, where each window is one range of times that begins at its key.
pub fn time_of_window(key: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    let window = key.downcast_ref::<ScalarFunctionExpr>()?;
    let is_window = match (window.name(), window.return_type()) {
        ("date_bin", _) => true,
        // Elsewhere clocks were put back across midnight.
        ("date_trunc", DataType::Timestamp(_, Some(zone))) => {
            window.args().len() == 2 && is_utc(zone)
        }
        _ => false,
    };
    let mut variables = window.args().iter().filter(|argument| !argument.is::<Literal>());
    let time = window.args().get(1)?;
    (is_window && variables.all(|argument| Arc::ptr_eq(argument, time))).then_some(time)
}

/// Returns the day, the hour or the minute within which a pattern of `to_char` gives one text; `None`
/// if it has any but the usual parts.
pub fn pattern_unit(pattern: &str) -> Option<Unit> {
    let mut units = Vec::new();
    for word in pattern.split("\"T\"").flat_map(|half| half.split([' ', '-', '/', '.', ':', ','])) {
        units.push(match word.to_ascii_uppercase().trim_start_matches("FM") {
            "YYYY" | "YY" | "IYYY" | "Q" | "MM" | "MON" | "MONTH" | "IW" | "WW" | "DD" | "DY"
            | "D" | "ID" | "DDD" | "DAY" | "YYYYMM" | "YYYYMMDD" => Unit::Day,
            "HH24" | "HH12" | "HH" | "AM" | "PM" => Unit::Hour,
            "MI" => Unit::Minute,
            _ if word.bytes().all(|byte| byte == b'0') => continue,
            _ => return None,
        });
    }
    units.into_iter().min_by_key(|unit| unit.longest_ns())
}

/// Returns the operands of `later - earlier`, if an expression is its length in nanoseconds.
pub fn length_of_difference(expr: &Expr) -> Option<(&Expr, &Expr)> {
    let Shape::Call(length, [interval, ..]) = expr.shape() else { return None };
    let Shape::Call(since, [later, earlier]) = interval.shape() else { return None };
    (length.name() == "interval_length" && since.name() == "time_since").then_some((later, earlier))
}

fn of_time<'a, N: Node>(name: &str, arguments: &'a [N]) -> Option<(Operation<'a>, &'a N)> {
    static EPOCH: ScalarValue = ScalarValue::TimestampNanosecond(Some(0), None);
    let unit_of = |name: &N| Unit::named(text(name)?).ok();
    let zone_of = |name: &N| Zone::named(text(name)?);
    let part = |unit, zone| match unit {
        Unit::Epoch => Operation::Epoch,
        _ => Operation::Part { unit, zone },
    };
    Some(match (name, arguments) {
        ("__time_cast" | "__time_bound", [to, zone, time]) => {
            (Operation::CastInZone(literal(to)?.data_type(), zone_of(zone)?), time)
        }
        ("to_date", [time, ..]) => (Operation::Convert, time),
        (TIMEZONE, [zone, time]) => (Operation::AtZone(text(zone).and_then(zone_named)), time),
        ("__time_atzone", [_, _, time, zone]) => {
            (Operation::AtZone(text(zone).and_then(|name| find_zone(name).ok())), time)
        }
        (
            "later_in_zone" | "earlier_in_zone" | "__time_plus" | "__time_minus",
            [.., zone, time, by],
        ) => {
            let is_back = matches!(name, "earlier_in_zone" | "__time_minus");
            (Operation::Shift { by: literal(by), is_back, zone: Some(zone_of(zone)?) }, time)
        }
        ("date_trunc", [unit, time]) => {
            (Operation::Truncate { unit: unit_of(unit), zone: None }, time)
        }
        ("__time_truncate", [_, zone, time, unit]) => {
            (Operation::Truncate { unit: unit_of(unit), zone: Some(zone_of(zone)?) }, time)
        }
        ("date_bin", [width, time]) => {
            (Operation::Bin { width: literal(width), origin: Some(&EPOCH) }, time)
        }
        ("date_bin", [width, time, origin]) | ("__time_bin", [_, _, time, origin, width]) => {
            (Operation::Bin { width: literal(width), origin: literal(origin) }, time)
        }
        (BUCKET_OF_TIME, [_, time, ..]) => {
            (Operation::Bucket(constant_buckets(arguments.iter().map(literal)).map(Box::new)), time)
        }
        ("date_part", [unit, time]) => (part(unit_of(unit)?, None), time),
        ("__time_part", [_, zone, time, unit]) => {
            (part(unit_of(unit)?, Some(zone_of(zone)?)), time)
        }
        (EPOCH_OF, [time]) => (Operation::Epoch, time),
        ("to_char", [time, pattern]) => (Operation::Format(text(pattern)?), time),
        ("__time_finite" | "__time_round" | "__time_plusdays", [_, _, time, ..]) => {
            (Operation::Monotone, time)
        }
        ("__time_since", [_, _, later, earlier]) => {
            (Operation::Monotone, if earlier.is_constant() { later } else { earlier })
        }
        _ => return None,
    })
}

fn of_number<'a, N: Node>(name: &str, arguments: &'a [N]) -> Option<(Operation<'a>, &'a N)> {
    let binary = |operator| of_arithmetic(arguments.first()?, operator, arguments.get(1)?);
    match (name.trim_start_matches("__numeric_"), arguments) {
        ("+" | "__float_add", _) => binary(Operator::Plus),
        ("-" | "__float_subtract", [_, _]) => binary(Operator::Minus),
        ("*" | "__float_multiply", _) => binary(Operator::Multiply),
        ("/" | "__float_divide" | "checked_divide", _) => binary(Operator::Divide),
        ("cast", [number, ..]) => Some((Operation::Convert, number)),
        ("floor", [number]) => Some((Operation::Floor, number)),
        ("ceil" | "round" | "trunc" | "div", [number, ..]) => Some((Operation::Round, number)),
        (TIME_BUCKET, [width, number, ..]) => {
            Some((Operation::IntegerBucket { width: literal(width) }, number))
        }
        ("-" | "scaled" | "to_timestamp" | "__time_ofepoch", _) => {
            Some((Operation::Monotone, arguments.iter().find(|one| !one.is_constant())?))
        }
        (_, [number]) if name == KEY_FUNCTION => Some((Operation::Monotone, number)),
        _ => None,
    }
}

fn of_arithmetic<'a, N: Node>(
    left: &'a N,
    operator: Operator,
    right: &'a N,
) -> Option<(Operation<'a>, &'a N)> {
    let is_left = right.is_constant();
    let (operand, by) = if is_left { (left, literal(right)) } else { (right, literal(left)) };
    let operation = match operator {
        Operator::Plus => Operation::Shift { by, is_back: false, zone: None },
        Operator::Minus if is_left => Operation::Shift { by, is_back: true, zone: None },
        Operator::Minus | Operator::Multiply => Operation::Monotone,
        Operator::Divide if is_left => Operation::Divide(by),
        _ => return None,
    };
    Some((operation, operand))
}

/// Returns `cut` of the form in which the analyzer truncates to the hours of a zone:
/// `CASE WHEN wall <> cut THEN time - (wall - cut) WHEN wall = cut THEN time ELSE … END`.
fn truncated_wall_time<'a, N: Node>(
    branches: &[(&'a N, &'a N)],
    otherwise: &'a N,
) -> Option<&'a N> {
    let [(differs, moved), (equals, time)] = *branches else { return None };
    let (Operation::AtZone(_), cut) = operation(otherwise)? else { return None };
    let (Operation::Truncate { .. }, wall) = operation(cut)? else { return None };
    let (Operation::AtZone(_), instant) = operation(wall)? else { return None };
    let compares = |condition: &N, wanted| {
        matches!(condition.shape(), Shape::Binary(left, operator, right)
            if operator == wanted && [(wall, cut), (cut, wall)].contains(&(left, right)))
    };
    let differs = match differs.shape() {
        Shape::Binary(is_short, Operator::And, rest) if is_short.is_constant() => rest,
        _ => differs,
    };
    let instant = match operation(instant) {
        Some((Operation::Cast(DataType::Timestamp(_, Some(_))), inner)) if inner == time => inner,
        _ => instant,
    };
    let (start, excess) = difference(moved)?;
    let fits = compares(differs, Operator::NotEq) && compares(equals, Operator::Eq);
    (fits && start == time && instant == time && difference(excess)? == (wall, cut)).then_some(cut)
}

fn difference<N: Node>(expr: &N) -> Option<(&N, &N)> {
    const NAMES: [&str; 4] = ["earlier_in_zone", "time_since", "__time_minus", "__time_since"];
    match expr.shape() {
        Shape::Binary(left, Operator::Minus, right) => Some((left, right)),
        Shape::Call(function, [.., left, right]) if NAMES.contains(&function.name()) => {
            Some((left, right))
        }
        _ => None,
    }
}

fn literal<N: Node>(expr: &N) -> Option<&ScalarValue> {
    let Shape::Literal(value) = expr.shape() else { return None };
    Some(value)
}

fn text<N: Node>(expr: &N) -> Option<&str> {
    literal(expr)?.try_as_str()?
}

impl Node for Expr {
    fn shape(&self) -> Shape<'_, Self> {
        match self {
            Self::Literal(value, _) => Shape::Literal(value),
            Self::Cast(cast) => Shape::Cast(&cast.expr, cast.field.data_type()),
            Self::BinaryExpr(binary) => Shape::Binary(&binary.left, binary.op, &binary.right),
            Self::ScalarFunction(call) => Shape::Call(&call.func, &call.args),
            Self::Case(case) if let (None, Some(otherwise)) = (&case.expr, &case.else_expr) => {
                let branches = case.when_then_expr.iter().map(|(when, then)| (&**when, &**then));
                Shape::Case(branches.collect(), otherwise)
            }
            _ => Shape::Other,
        }
    }

    fn is_constant(&self) -> bool {
        !self.any_column_refs()
    }
}

impl Node for Arc<dyn PhysicalExpr> {
    fn shape(&self) -> Shape<'_, Self> {
        if let Some(literal) = self.downcast_ref::<Literal>() {
            Shape::Literal(literal.value())
        } else if let Some(cast) = self.downcast_ref::<CastExpr>() {
            Shape::Cast(cast.expr(), cast.cast_type())
        } else if let Some(binary) = self.downcast_ref::<BinaryExpr>() {
            Shape::Binary(binary.left(), *binary.op(), binary.right())
        } else if let Some(call) = self.downcast_ref::<ScalarFunctionExpr>() {
            Shape::Call(call.fun(), call.args())
        } else if let Some(case) = self.downcast_ref::<CaseExpr>()
            && let (None, Some(otherwise)) = (case.expr(), case.else_expr())
        {
            let branches = case.when_then_expr().iter().map(|(when, then)| (when, then));
            Shape::Case(branches.collect(), otherwise)
        } else {
            Shape::Other
        }
    }

    fn is_constant(&self) -> bool {
        self.is::<Literal>()
    }
}
