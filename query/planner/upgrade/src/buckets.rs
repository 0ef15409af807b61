//! `time_bucket` and gap filling.
//!
//! CnosDB's own `time_bucket` and `time_bucket_gapfill` had the rules that `date_bin` and
//! `date_bin_gapfill` have today, but counted their windows from 2000 instead of 1970:
//!
//! ```text
//! time_bucket('1 hour', t, 'Europe/Berlin')   date_bin('1 hour', t, NULL, 'Europe/Berlin')
//! time_bucket_gapfill('1 week', t)            date_bin_gapfill('1 week', t, timezone('UTC', TIMESTAMP '2000-01-03'))
//! ```
//!
//! A `time_bucket` stays where TimescaleDB's finds the same windows.

use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano as Interval};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{Expr, FunctionArguments};
use model::time::DAY_NS;
use sql::ast::literal_text;
use values::pg_type as pg;

use crate::queries::is_constant;
use crate::tree::{
    called_of_extension, cast, digits_of, fill, is_null, name_of, operands, with_operands,
};
use crate::{OldRules, Rewriter};

const OF_BUCKETS: [&str; 5] = ["bucket_width", "ts", "timezone", "origin", "offset"];
const OF_FILLED_BUCKETS: [&str; 5] = ["bucket_width", "ts", "timezone", "start", "finish"];

/// The arguments of an old call, in the order of their names.
struct Call {
    width: Expr,
    time: Expr,
    /// The zone, then the origin and the offset, or the start and the finish.
    options: [Option<Expr>; 3],
    /// Whether an option was NULL, which counted as left out.
    has_null: bool,
}

impl Rewriter<'_> {
    pub(crate) fn of_buckets(&mut self, node: &Expr) -> Option<Expr> {
        let name = called_of_extension(node)?;
        if self.facts.rules == OldRules::Timescale {
            return self
                .scope
                .enclosing_select()
                .has_own_windows
                .then(|| self.filler(&name, node))?;
        }
        match name.as_str() {
            "time_bucket" => {
                let call = self.arguments(node, OF_BUCKETS, Self::place_of_bucket_option)?;
                match self.counts_integers(&call) {
                    true => self.bucket_of_integer(&call),
                    false => self.bucket_of_time(&call),
                }
            }
            "time_bucket_gapfill" => {
                let call = self.arguments(node, OF_FILLED_BUCKETS, Self::place_of_filled_option)?;
                Some(self.filled_bin(&call))
            }
            // The scope still sees the old call that fills the gaps, beside which they would keep their type.
            "interpolate" => with_operands(node, |at, value| {
                (at == 0 && self.kept_type(value).is_some()).then(|| cast(value, "float8"))
            }),
            _ => None,
        }
    }

    /// Gives `locf` and `interpolate` TimescaleDB's default and types beside CnosDB's own gap filling.
    fn filler(&mut self, name: &str, node: &Expr) -> Option<Expr> {
        let arguments = operands(node);
        if name == "interpolate" {
            return Some(cast(node, &self.kept_type(arguments.first()?)?));
        }
        let mut new = (name == "locf").then(|| node.clone())?;
        let template = fill("locf(treat_null_as_missing => false)", &[]);
        let (Expr::Function(call), Expr::Function(template)) = (&mut new, template) else {
            return None;
        };
        let (FunctionArguments::List(list), FunctionArguments::List(flag)) =
            (&mut call.args, template.args)
        else {
            return None;
        };
        let has_flag = list.args.iter().enumerate().any(|(at, argument)| {
            name_of(argument).map_or(at == 2, |name| name == "treat_null_as_missing")
        });
        list.args.extend(flag.args);
        (!has_flag).then_some(new)
    }

    /// Returns the type of a value, if TimescaleDB's `interpolate` keeps it.
    fn kept_type(&mut self, value: &Expr) -> Option<String> {
        let ty = self.type_of(value);
        [pg::INT2, pg::INT4, pg::INT8, pg::FLOAT4]
            .into_iter()
            .any(|oid| ty.is(oid))
            .then(|| ty.name())
    }

    /// Sorts the arguments of a call. `place_of` finds the first option among fewer than three without names.
    fn arguments(
        &mut self,
        node: &Expr,
        names: [&str; 5],
        place_of: fn(&mut Self, &[Expr]) -> usize,
    ) -> Option<Call> {
        let Expr::Function(function) = node else { return None };
        let FunctionArguments::List(list) = &function.args else { return None };
        let (values, written) = (operands(node), Vec::from_iter(list.args.iter().map(name_of)));
        let is_short = matches!(values.len(), 3 | 4) && written.iter().all(Option::is_none);
        let skipped = if is_short { place_of(self, &values) } else { 0 };
        let (mut places, mut has_null) = ([const { None }; 5], false);
        for (at, (value, name)) in values.into_iter().zip(written).enumerate() {
            let at = match name {
                Some(name) => names.iter().position(|known| *known == name)?,
                None if at < 2 => at,
                None => at + skipped,
            };
            let is_left_out = at >= 2 && is_null(&value);
            has_null |= is_left_out;
            *places.get_mut(at)? = (!is_left_out).then_some(value);
        }
        let [width, time, options @ ..] = places;
        Some(Call { width: width?, time: time?, options, has_null })
    }

    fn place_of_bucket_option(&mut self, values: &[Expr]) -> usize {
        let is_of_integers = values[..2].iter().any(|one| self.type_of(one).form.is_integer());
        match self.type_of(&values[2]).form {
            _ if is_of_integers => 2,
            DataType::Interval(_) => 2,
            DataType::Timestamp(..) | DataType::Date32 => 1,
            _ => 0,
        }
    }

    fn place_of_filled_option(&mut self, values: &[Expr]) -> usize {
        let is_of_integers = values[..2].iter().any(|one| self.type_of(one).form.is_integer());
        let is_zone = match literal_text(&values[2]) {
            _ if is_of_integers => false,
            Some(_) => self.scope.value_of(&cast(&values[2], "timestamptz")).is_none(),
            None => values.len() == 3 && self.type_of(&values[2]).form == DataType::Utf8,
        };
        usize::from(!is_zone)
    }

    fn counts_integers(&mut self, call: &Call) -> bool {
        [&call.width, &call.time].into_iter().any(|one| self.type_of(one).form.is_integer())
    }

    /// The windows were `bigint`. Their offset could have a fraction, or be NULL.
    fn bucket_of_integer(&mut self, call: &Call) -> Option<Expr> {
        let is_wide = [&call.width, &call.time].into_iter().any(|it| self.type_of(it).is(pg::INT8));
        let time = if is_wide { call.time.clone() } else { cast(&call.time, "bigint") };
        let is_integer = |offset| digits_of(offset).is_some_and(|it| it.parse::<i64>().is_ok());
        let template = match &call.options[2] {
            offset if is_wide && !call.has_null && offset.as_ref().is_none_or(is_integer) => {
                return None;
            }
            None => return Some(fill("time_bucket($1, $2)", &[&call.width, &time])),
            Some(offset) if is_integer(offset) => "time_bucket($1, $2, $3)",
            Some(_) => "time_bucket($1, $2, coalesce($3::bigint, 0))",
        };
        Some(fill(template, &[&call.width, &time, call.options[2].as_ref()?]))
    }

    fn bucket_of_time(&mut self, call: &Call) -> Option<Expr> {
        let width = self.interval(&call.width);
        if self.is_alike(call, width) {
            return None;
        }
        let [zone, mut origin, mut offset] = call.options.clone();
        if origin.is_none() && !width.is_some_and(is_aligned) {
            match (&zone, width) {
                // A view finds its windows only if no other argument names the zone's column.
                (Some(zone), Some(width)) if !is_constant(zone) => {
                    let since = if width.months == 0 { "10959 days" } else { "30 years" };
                    let since = fill(&format!("INTERVAL '{since}'"), &[]);
                    let plus = |offset| fill("$1 + $2::interval", &[&since, &offset]);
                    offset = Some(offset.map_or_else(|| since.clone(), plus));
                }
                _ => {
                    let ty = self.type_of(&call.time);
                    let is_local = zone.is_none() && (ty.is(pg::TIMESTAMP) || ty.is(pg::DATE));
                    let wall = old_origin(&call.width, width);
                    origin = Some(if is_local { wall } else { in_zone(&wall, zone.as_ref()) });
                }
            }
        }
        let options = [origin, zone, offset];
        let count = if options[2].is_some() { 3 } else { 2 };
        Some(call_of("date_bin", call, &options[..count]))
    }

    /// Returns whether TimescaleDB's `time_bucket` finds the same windows. `width` is known if it is constant.
    fn is_alike(&mut self, call: &Call, width: Option<Interval>) -> bool {
        let time = self.type_of(&call.time);
        let is_negative = |it: Interval| it.months < 0 || it.days < 0 || it.nanoseconds < 0;
        let splits_days = |it: Interval| time.is(pg::DATE) && it.nanoseconds % DAY_NS != 0;
        if call.has_null || width.is_some_and(|width| is_negative(width) || splits_days(width)) {
            return false;
        }
        let is_even = !time.is(pg::DATE) && width.is_some_and(|width| width.months == 0);
        match &call.options {
            [None, None, None] => true,
            [Some(zone), None, None] => {
                literal_text(zone).is_some_and(|name| name.eq_ignore_ascii_case("utc"))
            }
            [None, Some(origin), None] => {
                is_even
                    && self.type_of(origin).oid() == time.oid()
                    && self.scope.value_of(origin).is_some_and(|origin| !origin.is_null())
            }
            [None, None, Some(offset)] => {
                is_even && self.interval(offset).is_some_and(|it| (it.months, it.days) == (0, 0))
            }
            _ => false,
        }
    }

    fn filled_bin(&mut self, call: &Call) -> Expr {
        let [zone, start, finish] = call.options.clone();
        let width = self.interval(&call.width);
        let has_origin = !self.counts_integers(call) && !width.is_some_and(is_aligned);
        let origin = has_origin.then(|| in_zone(&old_origin(&call.width, width), zone.as_ref()));
        let options = [origin, zone, start, finish];
        let count = match options.iter().rposition(Option::is_some) {
            Some(2) => 4,
            last => last.map_or(0, |last| last + 1),
        };
        call_of("date_bin_gapfill", call, &options[..count])
    }

    fn interval(&mut self, constant: &Expr) -> Option<Interval> {
        match self.scope.value_of(&cast(constant, "interval"))? {
            ScalarValue::IntervalMonthDayNano(span) => span,
            _ => None,
        }
    }
}

/// Returns whether the windows of a width are the same from any first of January and any Monday.
fn is_aligned(width: Interval) -> bool {
    let length_ns = i128::from(width.days) * i128::from(DAY_NS) + i128::from(width.nanoseconds);
    match width.months {
        0 => i128::from(DAY_NS).checked_rem(length_ns) == Some(0),
        months => 12 % months == 0,
    }
}

/// Returns the wall time from which windows were counted. `width` is known if it is constant.
fn old_origin(written: &Expr, width: Option<Interval>) -> Expr {
    let template = match width {
        Some(Interval { months: 0, .. }) => "TIMESTAMP '2000-01-03'",
        Some(_) => "TIMESTAMP '2000-01-01'",
        None => {
            "CASE WHEN date_part('year', $1::interval) = 0 AND date_part('month', $1::interval) = 0 \
             THEN TIMESTAMP '2000-01-03' ELSE TIMESTAMP '2000-01-01' END"
        }
    };
    fill(template, &[written])
}

fn in_zone(wall: &Expr, zone: Option<&Expr>) -> Expr {
    fill("timezone($1, $2)", &[zone.unwrap_or(&sql::ast::text("UTC")), wall])
}

/// Returns a call with the width and the time of an old one. An option that is left out is NULL.
fn call_of(name: &str, old: &Call, options: &[Option<Expr>]) -> Expr {
    let null = fill("NULL", &[]);
    let options = options.iter().map(|option| option.as_ref().unwrap_or(&null));
    let arguments: Vec<_> = [&old.width, &old.time].into_iter().chain(options).collect();
    let places: Vec<_> = (1..=arguments.len()).map(|number| format!("${number}")).collect();
    fill(&format!("{name}({})", places.join(", ")), &arguments)
}
