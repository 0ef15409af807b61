//! Time zones in queries: an analyzer rule that reads texts as instants, and `timezone`.
//!
//! Within a session DataFusion's own zone is the session's, and times of tables are given in it: so
//! truncation, parts and casts come out right by themselves. What it reads of texts is less than what
//! PostgreSQL reads, so texts that are cast are read here. `x AT TIME ZONE z` is `timezone(z, x)`, as in
//! PostgreSQL.

use std::borrow::Cow;
use std::sync::Arc;

use chrono::DateTime;
use datafusion::arrow::array::{ArrayRef, AsArray, TimestampNanosecondArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Float64Type, Int64Type, TimeUnit, TimestampNanosecondType,
};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Between, Cast, ScalarFunction, TryCast};
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use model::schema::TIME_ZONE;

use crate::functions::CHOOSING;
use crate::functions::{OVERLAPS, no_such_call, scalar_if, session_time_type, time_type};
use crate::rules::newer_zones;
use crate::rules::walk::{columns_read, rewrite_expressions};
use crate::walk::WalkPlan;
use values::error::Error;
use values::infinity::{bound, infinity};
use values::time_zone::{Zone, parse_date, parse_wall, parse_zoned_timestamp};

/// What `to_timestamp` of one argument is: seconds since the epoch, or a text.
pub const INSTANT_OF: &str = "instant_of_time";
/// What `AT TIME ZONE` is.
pub const TIMEZONE: &str = "timezone";

/// Returns whether a zone of a type is UTC.
pub fn is_utc(zone: &str) -> bool {
    [TIME_ZONE, "UTC", "Etc/UTC"].contains(&zone)
}

/// Reads texts that are cast to instants.
pub fn read_literals(plan: LogicalPlan, options: &ConfigOptions) -> Result<LogicalPlan> {
    let zone = Zone::of_query(options);
    let now_ns = chrono::Utc::now().timestamp_nanos_opt().unwrap_or_default();
    let rewritten = plan.rewrite_up_with_subqueries(&mut |plan| {
        let schema = columns_read(&plan)?;
        let is_filter = matches!(plan, LogicalPlan::Filter(_));
        // First of all: the rewrites below hide the casts.
        let plan = rewrite_expressions(plan, |mut expr| {
            let is_read = compared_with_infinity(&mut expr);
            Ok(Transformed::new_transformed(expr, is_read))
        })?;
        plan.transform_data(|plan| {
            rewrite_expressions(plan, |expr| {
                if let Some(cast) = of_seconds(&expr, &schema) {
                    return Ok(Transformed::yes(cast));
                }
                let read = read(expr, &zone, now_ns, is_filter)?;
                if read.transformed || zone.is_utc() {
                    return Ok(read);
                }
                by_the_clock(read.data, &zone, &schema)
            })
        })
    });
    rewritten.data()
}

/// Makes a cast of a double to a timestamp read seconds, as that of an integer does. A number that is too large for
/// seconds counts in the unit of the timestamp, as it does in Arrow.
fn of_seconds(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let Expr::Cast(Cast { expr: inner, field }) = expr else { return None };
    let DataType::Timestamp(unit, _) = field.data_type() else { return None };
    if !inner.get_type(schema).ok()?.is_floating() {
        return None;
    }
    let unit_ns = match unit {
        TimeUnit::Second => 1_000_000_000,
        TimeUnit::Millisecond => 1_000_000,
        TimeUnit::Microsecond => 1_000,
        TimeUnit::Nanosecond => 1,
    };
    let seconds = Expr::Cast(Cast::new(inner.clone(), DataType::Float64));
    let instant = ScalarUDF::from(InstantOf::new(Some(unit_ns), time_type())).call(vec![seconds]);
    Some(Expr::Cast(Cast { expr: Box::new(instant), field: Arc::clone(field) }))
}

/// Reads the infinities among the operands of a comparison. Returns whether there were any.
fn compared_with_infinity(expr: &mut Expr) -> bool {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match expr {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom,
            right,
        }) => read_infinities([left.as_mut(), right.as_mut()]),
        Expr::Between(Between { expr, low, high, .. }) => {
            read_infinities([expr.as_mut(), low.as_mut(), high.as_mut()])
        }
        Expr::ScalarFunction(called) if called.name() == OVERLAPS => {
            read_infinities(&mut called.args)
        }
        _ => false,
    }
}

fn read_infinities<'a>(operands: impl IntoIterator<Item = &'a mut Expr>) -> bool {
    let mut any = false;
    for operand in operands {
        any |= read_infinity(operand);
    }
    any
}

/// Reads an infinity that is an operand, or that `coalesce` and the like choose as one.
fn read_infinity(operand: &mut Expr) -> bool {
    let value = match operand {
        Expr::ScalarFunction(called) if CHOOSING.contains(&called.name()) => {
            return read_infinities(&mut called.args);
        }
        Expr::Cast(Cast { expr, field }) => match (field.data_type(), infinity_in(expr)) {
            (DataType::Timestamp(TimeUnit::Nanosecond, zone), Some(ns)) => {
                ScalarValue::TimestampNanosecond(Some(ns), zone.clone())
            }
            (DataType::Date32, Some(ns)) => {
                ScalarValue::Date32(Some(if ns > 0 { i32::MAX } else { i32::MIN }))
            }
            _ => return false,
        },
        _ => return false,
    };
    *operand = Expr::Literal(value, None);
    true
}

/// Returns the bound for a text that is an infinity, also if it is cast to a date or a timestamp.
fn infinity_in(expr: &Expr) -> Option<i64> {
    match expr {
        Expr::Literal(literal, _) => infinity(literal.try_as_str().flatten()?),
        Expr::Cast(Cast { expr, field }) if field.data_type().is_temporal() => infinity_in(expr),
        _ => None,
    }
}

/// Makes a literal of a text that is cast to an instant. What cannot be read stays, to fail where it is
/// computed.
fn read(expr: Expr, zone: &Zone, now_ns: i64, is_filter: bool) -> Result<Transformed<Expr>> {
    let (Expr::Cast(Cast { expr: inner, field }) | Expr::TryCast(TryCast { expr: inner, field })) =
        &expr
    else {
        return Ok(Transformed::no(expr));
    };
    if let (Expr::Literal(literal, metadata), DataType::Date32) =
        (inner.as_ref(), field.data_type())
        && let Some(text) = literal.try_as_str().flatten()
        && let Ok(days) = parse_date(text, zone, now_ns)
    {
        let date = Expr::Literal(ScalarValue::Date32(Some(days)), metadata.clone());
        return Ok(Transformed::yes(date));
    }
    let (Expr::Literal(literal, metadata), DataType::Timestamp(TimeUnit::Nanosecond, of)) =
        (inner.as_ref(), field.data_type())
    else {
        return Ok(Transformed::no(expr));
    };
    let Some(text) = literal.try_as_str().flatten() else { return Ok(Transformed::no(expr)) };
    let ns = match of {
        Some(_) => parse_zoned_timestamp(text, zone, now_ns),
        None => parse_wall(text, zone, now_ns),
    };
    let ns = ns.or_else(|| bound(text).filter(|_| is_filter));
    Ok(match ns {
        Some(ns) => {
            let value = ScalarValue::TimestampNanosecond(Some(ns), of.clone());
            Transformed::yes(Expr::Literal(value, metadata.clone()))
        }
        None => Transformed::no(expr),
    })
}

/// Goes by the clocks of the session's zone where instants become wall times, dates or the other way
/// round: Arrow keeps the number in one direction, and refuses wall times that there were twice or never in
/// the other.
fn by_the_clock(expr: Expr, zone: &Zone, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let wall = || DataType::Timestamp(TimeUnit::Nanosecond, None);
    let zoned = || DataType::Timestamp(TimeUnit::Nanosecond, Some(zone.arrow().into()));
    let call = |inner: Expr| between_clocks(inner, zone);
    match expr {
        Expr::Cast(Cast { expr: inner, field }) => {
            let from = inner.get_type(schema)?;
            let made = match (&from, field.data_type()) {
                (
                    DataType::Timestamp(_, Some(_)),
                    DataType::Timestamp(TimeUnit::Nanosecond, None),
                ) => call(*inner),
                (
                    DataType::Timestamp(_, None) | DataType::Date32,
                    DataType::Timestamp(TimeUnit::Nanosecond, Some(_)),
                ) => {
                    let inner = Expr::Cast(Cast::new(inner, wall()));
                    Expr::Cast(Cast::new(Box::new(call(inner)), zoned()))
                }
                _ => {
                    let cast = Expr::Cast(Cast { expr: inner, field });
                    return newer_zones::rewrite(cast, zone, schema);
                }
            };
            Ok(Transformed::yes(made))
        }
        other => newer_zones::rewrite(other, zone, schema),
    }
}

/// Makes a wall time of an instant, or the other way round, by the clocks of a zone.
pub(crate) fn between_clocks(time: Expr, zone: &Zone) -> Expr {
    let zone = Expr::Literal(ScalarValue::from(name_of_zone(zone)), None);
    let func = Arc::new(function());
    Expr::ScalarFunction(ScalarFunction { func, args: vec![zone, time] })
}

/// Returns the function of [`INSTANT_OF`].
pub(crate) fn instant_of() -> ScalarUDF {
    ScalarUDF::from(InstantOf::new(None, time_type()))
}

/// Returns the name by which [`zone_named`] finds a zone. It reads a bare offset with the other sign.
pub fn name_of_zone(zone: &Zone) -> String {
    if zone.name().starts_with(['+', '-']) { zone.posix_name() } else { zone.name().to_owned() }
}

/// Returns the zone that [`TIMEZONE`] takes a name for.
pub fn zone_named(name: &str) -> Option<Zone> {
    Zone::named(&east(name)).or_else(|| Zone::of_abbreviation(name))
}

/// Returns a zone that is an offset as ISO 8601 writes it: here, as in POSIX, `+02` is two hours west.
fn east(name: &str) -> Cow<'_, str> {
    match name.split_at_checked(1) {
        Some(("+", rest)) if rest.starts_with(|c: char| c.is_ascii_digit()) => {
            format!("-{rest}").into()
        }
        Some(("-", rest)) if rest.starts_with(|c: char| c.is_ascii_digit()) => {
            format!("+{rest}").into()
        }
        _ => name.into(),
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct InstantOf {
    /// What a double counts that is too large for seconds; `None` if that is an error.
    large_unit_ns: Option<i64>,
    returns: DataType,
    signature: Signature,
}

impl InstantOf {
    fn new(large_unit_ns: Option<i64>, returns: DataType) -> Self {
        Self { large_unit_ns, returns, signature: Signature::user_defined(Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for InstantOf {
    fn name(&self) -> &'static str {
        INSTANT_OF
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        match found {
            [DataType::Int64 | DataType::Utf8] => Ok(found.to_vec()),
            [one] if one.is_integer() => Ok(vec![DataType::Int64]),
            [one] if one.is_numeric() || *one == DataType::Null => Ok(vec![DataType::Float64]),
            [DataType::Timestamp(..) | DataType::Date32] => Ok(vec![time_type()]),
            found => no_such_call("to_timestamp", found, "(seconds)"),
        }
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.returns.clone())
    }

    fn with_updated_config(&self, options: &ConfigOptions) -> Option<ScalarUDF> {
        Some(Self::new(self.large_unit_ns, session_time_type(options)).into())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let out_of_range = || Error::new("22008", "timestamp out of range");
        let array = &arrays[0];
        let whole = |seconds: i64| seconds.checked_mul(1_000_000_000).ok_or_else(out_of_range);
        let part = |seconds: f64| {
            // Microseconds, as PostgreSQL's: a double has no more digits.
            let microseconds = (seconds * 1e6).round();
            if microseconds.abs() < i64::MAX as f64 / 1e3 {
                return Ok(microseconds as i64 * 1_000);
            }
            let unit_ns = self.large_unit_ns.filter(|_| seconds.abs() < i64::MAX as f64);
            unit_ns.and_then(|ns| (seconds as i64).checked_mul(ns)).ok_or_else(out_of_range)
        };
        let text = |text: &str| {
            parse_zoned_timestamp(text, &Zone::default(), 0).ok_or_else(|| {
                Error::new("22007", format!("Error parsing timestamp from '{text}'"))
            })
        };
        let read: values::error::Result<TimestampNanosecondArray> = match array.data_type() {
            DataType::Int64 => array
                .as_primitive::<Int64Type>()
                .iter()
                .map(|one| one.map(whole).transpose())
                .collect(),
            DataType::Float64 => {
                let numbers = array.as_primitive::<Float64Type>().iter();
                numbers.map(|one| one.map(part).transpose()).collect()
            }
            DataType::Utf8 => {
                array.as_string::<i32>().iter().map(|one| one.map(text).transpose()).collect()
            }
            _ => Ok(array.as_primitive::<TimestampNanosecondType>().clone()),
        };
        let times = Arc::new(read?.with_data_type(args.return_type().clone())) as ArrayRef;
        scalar_if(&args.args, times)
    }
}

/// `timezone(zone, x)`: the wall time of an instant in a zone, or the instant of a wall time there.
#[derive(Debug, PartialEq, Eq, Hash)]
struct TimeZoneFunction {
    /// The type of the instants that it returns.
    instant: DataType,
    signature: Signature,
}

pub fn function() -> ScalarUDF {
    let signature = Signature::user_defined(Volatility::Immutable);
    ScalarUDF::from(TimeZoneFunction { instant: time_type(), signature })
}

impl ScalarUDFImpl for TimeZoneFunction {
    fn name(&self) -> &'static str {
        TIMEZONE
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        match found {
            [DataType::Utf8 | DataType::Null, DataType::Timestamp(_, None)] => {
                Ok(vec![DataType::Utf8, DataType::Timestamp(TimeUnit::Nanosecond, None)])
            }
            [
                DataType::Utf8 | DataType::Null,
                DataType::Timestamp(_, Some(_))
                | DataType::Date32
                | DataType::Utf8
                | DataType::Null,
            ] => Ok(vec![DataType::Utf8, time_type()]),
            found => no_such_call(TIMEZONE, found, "(zone, time)"),
        }
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(match args {
            [_, DataType::Timestamp(_, None)] => self.instant.clone(),
            _ => DataType::Timestamp(TimeUnit::Nanosecond, None),
        })
    }

    fn with_updated_config(&self, options: &ConfigOptions) -> Option<ScalarUDF> {
        let (instant, signature) = (session_time_type(options), self.signature.clone());
        Some(Self { instant, signature }.into())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_wall = matches!(
            args.arg_fields.get(1).map(|field| field.data_type()),
            Some(DataType::Timestamp(_, None))
        );
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let zones = arrays[0].as_string::<i32>();
        let wanted =
            if is_wall { DataType::Timestamp(TimeUnit::Nanosecond, None) } else { time_type() };
        let times = cast(&arrays[1], &wanted)?;
        let times = times.as_primitive::<TimestampNanosecondType>();
        let mut last: Option<(&str, Zone)> = None;
        let moved = zones.iter().zip(times).map(|(name, ns)| {
            let (Some(name), Some(ns)) = (name, ns) else { return Ok(None) };
            if last.as_ref().is_none_or(|(known, _)| *known != name) {
                let zone = zone_named(name).ok_or_else(|| {
                    Error::new("22023", format!("time zone \"{name}\" not recognized"))
                })?;
                last = Some((name, zone));
            }
            let Some((_, zone)) = &last else { return Ok(None) };
            let moved = if is_wall {
                zone.instant(&DateTime::from_timestamp_nanos(ns).naive_utc())
            } else {
                ns.checked_add(i64::from(zone.offset_at(ns)) * 1_000_000_000)
            };
            moved.map(Some).ok_or_else(|| Error::new("22008", "timestamp out of range"))
        });
        let moved = moved.collect::<values::error::Result<TimestampNanosecondArray>>()?;
        let moved = moved.with_data_type(args.return_type().clone());
        scalar_if(&args.args, Arc::new(moved) as ArrayRef)
    }
}
