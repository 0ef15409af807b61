//! The types of the arguments and results of `time_bucket` and of the calls that fill gaps, which
//! are chosen as TimescaleDB's overloads do. [`bins`] has the calls that only CnosDB has.

mod bins;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit, when};
use expressions::functions::as_number;
use expressions::functions::time_bucket::{self, TIME_BUCKET};
use expressions::functions::time_window::DATE_BIN_GAPFILL;
use expressions::gap_fill::{INTERPOLATE, LOCF, TIME_BUCKET_GAPFILL, marker};
use expressions::rules::timestamps::name_of_zone;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use typing::SqlType;
use values::error::{Error, Result};
use values::moment::{is_wide, is_zoned, narrow_form};
use values::numeric::arrays::can_cast;
use values::pg_type as pg;

use self::bins::DATE_BIN;
use super::implementations::unfit;
use super::times::is_zone;
use crate::analyzer::Analyzer;
use crate::expr::wide_times::is_time;
use crate::expr::{Choice, plain_cast};
use crate::typed::Typed;

/// Types in the order in which they are widened without a cast.
const INTEGERS: [i32; 3] = [pg::INT2, pg::INT4, pg::INT8];
const TIMES: [i32; 3] = [pg::DATE, pg::TIMESTAMP, pg::TIMESTAMPTZ];

/// The arguments of `time_bucket` behind the time.
#[derive(Default)]
struct Options {
    zone: Option<Typed>,
    origin: Option<Typed>,
    offset: Option<Typed>,
}

fn misuse(name: &str) -> Error {
    let arguments = match name {
        TIME_BUCKET => "width, time [, zone | origin | offset]",
        TIME_BUCKET_GAPFILL => "width, time [, zone] [, start, finish]",
        DATE_BIN => "width, time [, origin] [, zone [, offset]]",
        DATE_BIN_GAPFILL => "width, time [, origin] [, zone [, start, finish]]",
        LOCF => {
            "value [, prev | lookback => interval] [, treat_null_as_missing] [, max_gap => interval] [, backward => true]"
        }
        _ => "value [, prev [, next] | lookback => interval] [, max_gap => interval]",
    };
    unfit(name).hint(format!("write {name}({arguments})"))
}

/// Returns whether a value is a string or NULL, which is read as its place demands.
fn is_text(value: &Typed) -> bool {
    matches!(value.ty.form, DataType::Utf8 | DataType::Null)
}

/// Returns an argument, unless it is missing or is the NULL that stands for one that is left out.
fn given(arguments: &[Typed], at: usize) -> Option<&Typed> {
    arguments.get(at).filter(|one| one.ty.form != DataType::Null || one.is_parameter())
}

fn counts_integers(width: &Typed, time: &Typed) -> bool {
    let is_integer = |one: &Typed| one.ty.form.is_integer();
    (is_integer(width) || is_integer(time))
        && [width, time].into_iter().all(|one| is_integer(one) || one.ty.is_unknown())
}

/// Returns the last type of a list that one of some values has.
fn widest<'t>(types: [i32; 3], values: impl IntoIterator<Item = &'t Typed>) -> i32 {
    let places = values.into_iter().filter_map(|one| types.iter().position(|oid| one.ty.is(*oid)));
    types[places.max().unwrap_or(types.len() - 1)]
}

/// Returns a width that is NULL where another argument is.
fn strict_in(width: Expr, other: Option<&Expr>) -> Result<Expr> {
    match other {
        Some(other) if other.as_literal().is_none_or(ScalarValue::is_null) => {
            Ok(when(other.clone().is_not_null(), width).end()?)
        }
        _ => Ok(width),
    }
}

impl Analyzer<'_> {
    /// Analyzes a call of one of these functions; `None` for any other.
    pub(super) fn of_buckets(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        let value = match (name, arguments) {
            (TIME_BUCKET, [width, time, rest @ ..]) if counts_integers(width, time) => {
                self.bucket_of_integer(width, time, rest)
            }
            (TIME_BUCKET, [width, time, rest @ ..]) => self.bucket_of_time(width, time, rest),
            (TIME_BUCKET_GAPFILL, [width, time, rest @ ..]) if rest.len() <= 3 => {
                self.filled_bucket(width, time, rest)
            }
            (DATE_BIN_GAPFILL, [width, time, rest @ ..])
                if rest.len() == 4 || counts_integers(width, time) =>
            {
                self.filled_bin(width, time, rest)
            }
            (LOCF, [value, rest @ ..]) if rest.len() <= 5 => self.carried(value, rest),
            (INTERPOLATE, [value, rest @ ..]) if rest.len() <= 4 => self.interpolated(value, rest),
            (TIME_BUCKET | TIME_BUCKET_GAPFILL | LOCF | INTERPOLATE, _) => Err(misuse(name)),
            _ => return Ok(None),
        };
        value.map(Some)
    }

    /// Gives an argument a form.
    fn argument_as(&mut self, name: &str, value: &Typed, form: &DataType) -> Result<Expr> {
        if value.ty.form != *form && !value.ty.is_free() && !can_cast(&value.ty.form, form) {
            return Err(misuse(name));
        }
        if value.ty.form == *form {
            return Ok(value.expr.clone());
        }
        Ok(self.convert(value.clone(), &SqlType::of_form(form.clone()))?.expr)
    }

    fn width(&mut self, name: &str, width: &Typed) -> Result<Expr> {
        if !is_text(width) && !matches!(width.ty.form, DataType::Interval(_)) {
            return Err(misuse(name));
        }
        self.argument_as(name, width, &self.usual(pg::INTERVAL).form)
    }

    fn integer(&mut self, name: &str, value: &Typed) -> Result<Expr> {
        if !is_text(value) && !value.ty.form.is_integer() {
            return Err(misuse(name));
        }
        self.argument_as(name, value, &DataType::Int64)
    }

    /// Returns the form that a value has as a date or a timestamp of some type.
    fn time_form(&self, value: &Typed, oid: i32) -> DataType {
        match &value.ty.form {
            wide if value.ty.is(oid) && is_wide(wide) => wide.clone(),
            own if value.ty.is(oid) => narrow_form(own),
            _ => self.wide_enough(self.usual(oid), value).form,
        }
    }

    /// Returns the type of the windows of some integers. Those of unsigned ones are `bigint`.
    fn integer_type<'t>(&self, values: impl Iterator<Item = &'t Typed> + Clone) -> SqlType {
        let is_unsigned = values.clone().any(|one| one.ty.form == DataType::UInt64);
        self.usual(if is_unsigned { pg::INT8 } else { widest(INTEGERS, values) })
    }

    fn bucket_of_integer(&mut self, width: &Typed, time: &Typed, rest: &[Typed]) -> Result<Typed> {
        let offset = match rest {
            [] | [_] => rest.first(),
            [_, _, _] if given(rest, 0).or(given(rest, 1)).is_none() => given(rest, 2),
            _ => return Err(misuse(TIME_BUCKET)),
        };
        let ty = self.integer_type([width, time].into_iter().chain(offset));
        let mut integer = |value: &Typed| {
            let value = self.infer(value.clone(), &ty);
            self.integer(TIME_BUCKET, &value)
        };
        let (width, time) = (integer(width)?, integer(time)?);
        let offset = offset.map(integer).transpose()?;
        let width = strict_in(width, offset.as_ref())?;
        let call =
            time_bucket::of_integers().call([width, time].into_iter().chain(offset).collect());
        let bucket = Typed::of_form(call, DataType::Int64);
        if ty.form == DataType::Int64 { Ok(bucket) } else { self.convert(bucket, &ty) }
    }

    fn bucket_options(&self, rest: &[Typed]) -> Result<Options> {
        let (zone, origin, offset) = match rest {
            [] => (None, None, None),
            [zone] if is_text(zone) => (Some(zone), None, None),
            [origin] if is_time(origin) => (None, Some(origin), None),
            [offset] if matches!(offset.ty.form, DataType::Interval(_)) => {
                (None, None, Some(offset))
            }
            [zone, _] | [zone, _, _] if is_text(zone) => {
                (given(rest, 0), given(rest, 1), given(rest, 2))
            }
            _ => return Err(misuse(TIME_BUCKET)),
        };
        Ok(Options { zone: zone.cloned(), origin: origin.cloned(), offset: offset.cloned() })
    }

    /// Returns the argument that is cut into windows: a time, or that of a UUID.
    fn windowed_time(&mut self, name: &str, time: &Typed) -> Result<Typed> {
        match time.ty.is(pg::UUID) {
            true => self.time_of_uuid("__uuid_required_millisecond", time),
            false if is_time(time) || is_text(time) => Ok(time.clone()),
            false => Err(misuse(name)),
        }
    }

    fn bucket_of_time(&mut self, width: &Typed, time: &Typed, rest: &[Typed]) -> Result<Typed> {
        let time = self.windowed_time(TIME_BUCKET, time)?;
        let (width, options) = (self.width(TIME_BUCKET, width)?, self.bucket_options(rest)?);
        let times = [&time, options.origin.as_ref().unwrap_or(&time)];
        let oid = if options.zone.is_some() { pg::TIMESTAMPTZ } else { widest(TIMES, times) };
        let [form, origin_form] = times.map(|value| self.time_form(value, oid));
        let interval = self.usual(pg::INTERVAL).form;
        let mut as_form = |value: Option<&Typed>, form: &DataType| {
            value.map(|value| self.argument_as(TIME_BUCKET, value, form)).transpose()
        };
        let time = as_form(Some(&time), &form)?.unwrap_or_default();
        let zone = as_form(options.zone.as_ref(), &DataType::Utf8)?;
        let origin = as_form(options.origin.as_ref(), &origin_form)?;
        let offset = as_form(options.offset.as_ref(), &interval)?;
        let has_days = offset.as_ref().is_some_and(|offset| match offset.as_literal() {
            Some(ScalarValue::IntervalMonthDayNano(span)) => {
                span.is_some_and(|span| (span.months, span.days) != (0, 0))
            }
            _ => true,
        });
        let (width, zone) = match zone {
            Some(zone) => (width, zone),
            None => (strict_in(strict_in(width, origin.as_ref())?, offset.as_ref())?, lit("UTC")),
        };
        let origin = origin.unwrap_or(lit(ScalarValue::try_new_null(&origin_form)?));
        let offset = offset.unwrap_or(lit(ScalarValue::IntervalMonthDayNano(None)));
        let own_zone = (has_days && is_zoned(&form)).then(|| name_of_zone(&self.zone));
        let shape = vec![width, zone, origin, offset, lit(ScalarValue::Utf8(own_zone))];
        Ok(Typed::of_form(time_bucket::call(time, shape), form))
    }

    /// `time_bucket_gapfill`.
    fn filled_bucket(&mut self, width: &Typed, time: &Typed, rest: &[Typed]) -> Result<Typed> {
        const NAME: &str = TIME_BUCKET_GAPFILL;
        let is_integer = counts_integers(width, time);
        let has_zone = match rest {
            [_, _, _] => true,
            _ if is_integer => false,
            [zone] => is_text(zone) && zone.text().is_none_or(is_zone),
            [zone, _] => zone.text().is_some_and(|text| is_zone(text) && text != "infinity"),
            _ => false,
        };
        let (zone, range) = rest.split_at(usize::from(has_zone));
        let zone = zone.first();
        let range = [given(range, 0), given(range, 1)];
        let bounds = || range.into_iter().flatten();
        let fits = |one: &Typed| is_text(one) || is_time(one);
        let (width, operand, form) = match is_integer {
            true if zone.is_none() => {
                let ty = self.integer_type([width, time].into_iter().chain(bounds()));
                // Without a cast, conditions on the column bound the windows.
                let own = if is_text(time) { self.integer(NAME, time)? } else { time.expr.clone() };
                (self.integer(NAME, width)?, own, ty.form)
            }
            false if fits(time) && zone.is_none_or(is_text) => {
                let all = std::iter::once(time).chain(bounds());
                let oid = if zone.is_some() { pg::TIMESTAMPTZ } else { widest(TIMES, all) };
                let form = self.time_form(time, oid);
                (self.width(NAME, width)?, self.argument_as(NAME, time, &form)?, form)
            }
            _ => return Err(misuse(NAME)),
        };
        let zone = zone.map(|zone| self.argument_as(NAME, zone, &DataType::Utf8)).transpose()?;
        let mut all = vec![width, operand, zone.unwrap_or_default()];
        for bound in range {
            let bound = bound.map(|bound| self.range_end(bound, &form)).transpose()?;
            all.push(bound.unwrap_or_default());
        }
        Ok(Typed::of_form(marker(NAME, form.clone()).call(all), form))
    }

    /// Returns the start or the finish of gap filling, whose windows have a form.
    fn range_end(&mut self, bound: &Typed, form: &DataType) -> Result<Expr> {
        if form.is_integer() {
            return self.integer(TIME_BUCKET_GAPFILL, bound);
        }
        let own = self.time_form(bound, SqlType::of_form(form.clone()).base);
        self.argument_as(TIME_BUCKET_GAPFILL, bound, &own)
    }

    /// Returns the lookback of `locf` or `interpolate`. It takes the place of their first `point_count` options.
    fn lookback(&mut self, name: &str, options: &[Typed], point_count: usize) -> Result<Expr> {
        match given(options, 2) {
            None => Ok(Expr::default()),
            Some(_) if (0..point_count).any(|at| given(options, at).is_some()) => Err(misuse(name)),
            Some(reach) => {
                Ok(self.distance_of_times("lookback", reach.clone(), &reach.ty.form)?.expr)
            }
        }
    }

    /// Returns the `max_gap` of `locf` or `interpolate`: a `bigint` for integers, or else a duration.
    fn longest_outage(&mut self, options: &[Typed]) -> Result<Expr> {
        let Some(gap) = given(options, 3) else { return Ok(Expr::default()) };
        let length = self.constant_length("max_gap", gap.clone(), &gap.ty.form)?;
        Ok(match length.map(|length| i64::try_from(length).unwrap_or(i64::MAX)) {
            None => Expr::default(),
            Some(count) if gap.ty.form.is_integer() => lit(count),
            ns => lit(ScalarValue::DurationNanosecond(ns)),
        })
    }

    /// Returns the `backward` of `locf`, which is false while the statement is only described.
    fn is_backward(&mut self, options: &[Typed]) -> Result<bool> {
        let Some(flag) = given(options, 4) else { return Ok(false) };
        if flag.ty.form.is_numeric() || flag.expr.any_column_refs() {
            return Err(misuse(LOCF));
        }
        let flag = self.convert(flag.clone(), &self.usual(pg::BOOL))?.expr;
        self.is_specific |= flag.as_literal().is_none();
        Ok(self.evaluated(&flag)? == Some(true.into()))
    }

    /// `locf`.
    fn carried(&mut self, value: &Typed, rest: &[Typed]) -> Result<Typed> {
        let (value, earlier) = match given(rest, 0) {
            // Each keeps its digits.
            Some(earlier) if value.ty.is(pg::NUMERIC) && earlier.ty.is(pg::NUMERIC) => {
                let both = vec![value.clone(), earlier.clone()];
                let mut both = self.unify(both, Choice::List(LOCF))?.0;
                (both.remove(0), both.remove(0))
            }
            Some(earlier) => (value.clone(), self.convert(earlier.clone(), &value.ty)?),
            None => (value.clone(), Typed::null()),
        };
        if earlier.ty.form != DataType::Null && earlier.ty.form != value.ty.form {
            return Err(misuse(LOCF));
        }
        let fills_nulls = match given(rest, 1) {
            Some(flag) if flag.ty.form.is_numeric() => return Err(misuse(LOCF)),
            Some(flag) => {
                let flag = self.convert(flag.clone(), &self.usual(pg::BOOL))?.expr;
                self.evaluated(&flag)?.map_or(flag, lit)
            }
            None => lit(self.has_own_windows()),
        };
        let form = value.ty.form.clone();
        let mut all = vec![value.expr.clone(), earlier.expr, fills_nulls];
        let is_backward = self.is_backward(rest)?;
        if given(rest, 0).is_some() && (is_backward || given(rest, 3).is_some()) {
            return Err(
                unfit(LOCF).hint("with backward or max_gap, write lookback instead of prev")
            );
        }
        all.push(lit(is_backward));
        all.extend([self.longest_outage(rest)?, self.lookback(LOCF, rest, 1)?]);
        let call = marker(LOCF, form.clone()).call(all);
        Ok(Self::inherit(Typed::of_form(call, form), &value.ty))
    }

    /// `interpolate`.
    fn interpolated(&mut self, value: &Typed, points: &[Typed]) -> Result<Typed> {
        if as_number(&value.ty.form).is_none() && !value.ty.is_free() {
            return Err(misuse(INTERPOLATE));
        }
        let keeps_type = !self.has_own_windows()
            && INTEGERS.into_iter().chain([pg::FLOAT4]).any(|oid| value.ty.is(oid));
        let ty = self.usual(if keeps_type { value.ty.base } else { pg::FLOAT8 });
        let form = if ty.form.is_integer() { DataType::Int64 } else { ty.form.clone() };
        let mut all = vec![plain_cast(value.clone(), &form)];
        for point in [given(points, 0), given(points, 1)] {
            let Some(point) = point else {
                all.extend([Expr::default(), Expr::default()]);
                continue;
            };
            let fields = self.named_fields(point).unwrap_or_default();
            let [(_, time), (_, value)] = fields.as_slice() else {
                let message = "interpolate RECORD arguments must have 2 elements";
                let error = Error::new(INVALID_PARAMETER_VALUE, message);
                return Err(error.hint("write (SELECT (time, value) FROM … LIMIT 1)"));
            };
            if form.is_integer() && value.ty.form.is_floating() {
                let message = format!(
                    "interpolate of {} would round a point of type {}",
                    ty.name(),
                    value.ty.name()
                );
                return Err(Error::new(model::sqlstate::DATATYPE_MISMATCH, message)
                    .hint("cast both to one type"));
            }
            all.extend([time.expr.clone(), self.argument_as(INTERPOLATE, value, &form)?]);
        }
        all.extend([self.longest_outage(points)?, self.lookback(INTERPOLATE, points, 2)?]);
        let line = Typed::of_form(marker(INTERPOLATE, form.clone()).call(all), form);
        if line.ty.form == ty.form { Ok(line) } else { self.convert(line, &ty) }
    }
}
