//! The functions of InfluxDB 3's SQL: selectors, and windows by the clocks of a zone.
//!
//! As there, `tz` puts a zone into the type of an instant, and the windows take it from that type.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, cast};
use expressions::functions::time_window::DATE_BIN_GAPFILL;
use expressions::rules::timestamps::name_of_zone;
use model::sqlstate::{INVALID_PARAMETER_VALUE, UNDEFINED_FUNCTION};
use values::error::{Error, Result};
use values::pg_type as pg;
use values::time_zone::Zone;

use super::{Arguments, Clauses};
use crate::analyzer::Analyzer;
use crate::errors::refuse;
use crate::expr::plain_cast;
use crate::expr::wide_times::is_time;
use crate::query::order::SortKey;
use crate::typed::Typed;

const SELECTORS: [&str; 4] = ["selector_first", "selector_last", "selector_min", "selector_max"];
const BIN: &str = "date_bin_wallclock";
pub(crate) const FILLED_BIN: &str = "date_bin_wallclock_gapfill";
const HOUR_NS: i64 = 3_600_000_000_000;

/// The instant at which the clocks of zone `$1` show `$2`, for a window of width `$3` with the time `$4`. Where they
/// show it twice, a short window keeps the offset of that time, and a long one begins at the earlier instant.
const START: &str =
    "CASE WHEN timezone($1, timezone($1, $2 - INTERVAL '3 hours') + INTERVAL '3 hours') = $2
    AND ($3 > INTERVAL '1 hour' OR timezone($1, $2) > $4)
    THEN timezone($1, $2 - INTERVAL '3 hours') + INTERVAL '3 hours' ELSE timezone($1, $2) END";

fn is_aggregate(name: &str) -> bool {
    SELECTORS.contains(&name)
}

pub(super) fn has_function(name: &str) -> bool {
    is_aggregate(name) || ["tz", BIN, FILLED_BIN].contains(&name)
}

fn misuse(name: &str) -> Error {
    let arguments = match name {
        "tz" => "time [, 'zone']",
        BIN | FILLED_BIN => "width, tz(time, 'zone') [, origin]",
        _ => "value, time",
    };
    Error::new(UNDEFINED_FUNCTION, format!("function {name} does not take these arguments"))
        .hint(format!("write {name}({arguments})"))
}

fn zone_of(name: &str) -> Result<Zone> {
    Zone::named(name).ok_or_else(|| {
        Error::new(INVALID_PARAMETER_VALUE, format!("time zone \"{name}\" not recognized"))
    })
}

fn in_zone(time: Typed, zone: &Zone) -> Typed {
    let [utc, form] = [Zone::default().name(), zone.name()]
        .map(|name| DataType::Timestamp(TimeUnit::Nanosecond, Some(name.into())));
    let instant = match time.ty.form {
        DataType::Timestamp(TimeUnit::Nanosecond, Some(_)) => time.expr,
        _ => plain_cast(time, &utc),
    };
    Typed::of_form(cast(instant, form.clone()), form)
}

impl Analyzer<'_> {
    /// Analyzes a call of one of these functions; `None` for any other.
    pub(super) fn influx3_call(
        &mut self,
        name: &str,
        given: &Arguments,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let has_order = !clauses.order.is_empty() || !clauses.within_group.is_empty();
        let has_filter = clauses.filter.is_some() && !is_aggregate(name);
        let has_clause = has_order || has_filter || clauses.is_distinct || clauses.window.is_some();
        refuse(&[(has_clause || !given.named.is_empty(), &format!("this form of {name}"))])?;
        let fits = |time: &Typed| is_time(time) || time.ty.is_unknown();
        match (name, given.values.as_slice()) {
            ("tz", [time, zone @ ..]) if fits(time) && zone.len() <= 1 => {
                let zone = zone.first().map_or(Some("UTC"), Typed::text);
                Ok(in_zone(time.clone(), &zone_of(zone.ok_or_else(|| misuse(name))?)?))
            }
            (BIN | FILLED_BIN, [width, time, origin @ ..]) if fits(time) && origin.len() <= 1 => {
                self.wall_clock_bin(name, width, time, origin.first())
            }
            (_, [value, time]) if is_aggregate(name) && is_time(time) => {
                self.selector(name, value, time, clauses)
            }
            _ => Err(misuse(name)),
        }
    }

    /// Returns the record of the value and the time of one row. Of equal values, the earliest counts.
    fn selector(
        &mut self,
        name: &str,
        value: &Typed,
        time: &Typed,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let keys = match name {
            "selector_first" | "selector_last" => vec![(time, name == "selector_first")],
            _ => vec![(value, name == "selector_min"), (time, true)],
        };
        let key = |(value, is_ascending): (&Typed, bool)| SortKey {
            value: value.clone(),
            is_ascending,
            has_nulls_first: false,
        };
        let filter =
            clauses.filter.iter().cloned().fold(value.expr.clone().is_not_null(), Expr::and);
        let order = keys.into_iter().map(key).collect();
        let chosen = Clauses { order, filter: Some(filter), ..Clauses::default() };
        let mut members = Vec::new();
        for (label, member) in [("value", value), ("time", time)] {
            members.push(Typed::quoted(label));
            members.push(self.overloaded("first_value", vec![member.clone()], &chosen)?);
        }
        self.function("named_struct", members)
    }

    fn wall_clock_bin(
        &mut self,
        name: &str,
        width: &Typed,
        time: &Typed,
        origin: Option<&Typed>,
    ) -> Result<Typed> {
        let zone = match &time.ty.form {
            DataType::Timestamp(_, Some(zone)) => zone_of(zone)?,
            _ => Zone::default(),
        };
        let (clocks, time) = (Typed::quoted(&name_of_zone(&zone)), in_zone(time.clone(), &zone));
        let width = self.convert(width.clone(), &self.usual(pg::INTERVAL))?;
        let origin = origin.cloned().unwrap_or_else(|| Typed::quoted("1970-01-01"));
        let origin = self.expand("$1::timestamp", vec![origin])?;
        if name == BIN {
            let arguments = vec![clocks.clone(), origin, width.clone(), time.clone()];
            let wall = self.expand("date_bin($3, timezone($1, $4), $2)", arguments)?;
            return Ok(in_zone(self.expand(START, vec![clocks, wall, width, time])?, &zone));
        }
        let divides_hour = matches!(self.evaluated(&width.expr)?,
            Some(ScalarValue::IntervalMonthDayNano(Some(span)))
                if (span.months, span.days) == (0, 0) && HOUR_NS.checked_rem(span.nanoseconds) == Some(0));
        // Such windows pass through a change of the clocks unchanged, so the repeated hour has its own.
        let (text, rest) = match divides_hour {
            true => ("timezone($1, DATE '2020-01-01' + $2::time)", None),
            false => ("timezone($1, $2)", Some(clocks.clone())),
        };
        let origin = self.expand(text, vec![clocks, origin])?;
        self.implementation(
            DATE_BIN_GAPFILL,
            [width, time, origin].into_iter().chain(rest).collect(),
        )
    }
}
