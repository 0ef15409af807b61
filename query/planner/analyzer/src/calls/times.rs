//! Functions of times whose meaning depends on a unit or a zone among their arguments.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use expressions::functions::time_window::DATE_BIN_GAPFILL;
use expressions::gap_fill::TIME_BUCKET_GAPFILL;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use typing::SqlType;
use values::error::{Error, Result};
use values::infinity::infinity;
use values::moment::Moment;
use values::pg_type as pg;
use values::time_zone::{Zone, parse_zoned_timestamp};

use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// The parts of a time that the implementation lacks or reads otherwise.
const PARTS: [(&[&str], &str); 11] = [
    (&["second", "seconds"], "__ns_of_minute($1) / 1e9"),
    (&["millisecond", "milliseconds"], "__ns_of_minute($1) / 1e6"),
    (&["microsecond", "microseconds"], "__ns_of_minute($1) / 1e3"),
    (&["epoch"], "__epoch_of($1)"),
    (&["timezone"], "__zone_seconds($1)"),
    (&["timezone_hour"], "__zone_seconds($1) / 3600"),
    (&["timezone_minute"], "__zone_seconds($1) / 60 % 60"),
    (
        &["decade", "decades"],
        "(own.date_part('year', $1) - CASE WHEN own.date_part('year', $1) < 0 THEN 8 ELSE 0 END::integer) / 10",
    ),
    (
        &["century", "centuries"],
        "(own.date_part('year', $1) + CASE WHEN own.date_part('year', $1) > 0 THEN 99 ELSE -99 END::integer) / 100",
    ),
    (
        &["millennium", "millennia"],
        "(own.date_part('year', $1) + CASE WHEN own.date_part('year', $1) > 0 THEN 999 ELSE -999 END::integer) / 1000",
    ),
    // The Julian day that begins at midnight.
    (&["julian"], "__epoch_of($1) / 86400 + 2440588"),
];

/// Units longer than a year: the year in which the first one began, and their length.
const LONG_UNITS: [(&[&str], i64, i64); 3] = [
    (&["decade", "decades"], 0, 10),
    (&["century", "centuries"], 1, 100),
    (&["millennium", "millennia"], 1, 1000),
];

const TAKE_A_ZONE: [&str; 7] = [
    "timezone",
    "date_bin",
    "generate_series",
    "date_trunc",
    "time_bucket",
    TIME_BUCKET_GAPFILL,
    DATE_BIN_GAPFILL,
];

/// The digits that `extract` has as a `numeric`.
pub(super) const EXTRACTED_DIGITS: u8 = 24;

/// Returns whether an argument of gap filling is a zone, and no time.
pub(super) fn is_zone(text: &str) -> bool {
    let is_name = text.starts_with(char::is_alphabetic) && !text.contains(' ');
    parse_zoned_timestamp(text, &Zone::default(), 0).is_none()
        && (is_name || Zone::named(text).is_some())
}

/// The parts that are infinite if their time is, and those that are NULL then.
const GROWING: [&str; 7] =
    ["century", "decade", "epoch", "isoyear", "julian", "millennium", "year"];
const CYCLING: [&str; 7] = ["day", "dow", "doy", "isodow", "month", "quarter", "week"];

/// Returns the text of an expression that is `'infinity'` or `'-infinity'` of some type.
fn infinite(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Cast(cast) => infinite(&cast.expr),
        Expr::Literal(ScalarValue::Date32(Some(days)), _) => {
            Moment::of_count((*days).into(), &DataType::Date32).infinity()
        }
        other => other.as_literal()?.try_as_str()?.filter(|text| infinity(text).is_some()),
    }
}

impl Analyzer<'_> {
    /// Names the session's zone where a function gets it from `current_setting`. That may show
    /// `+02:00` for two hours ahead of UTC, which these functions read as two hours behind.
    pub(super) fn name_own_zone(&mut self, function: &str, arguments: &mut [Typed]) {
        if !TAKE_A_ZONE.contains(&function) || !self.zone.name().starts_with(['+', '-']) {
            return;
        }
        for argument in arguments {
            if let Expr::ScalarFunction(call) = &argument.expr
                && call.name() == "current_setting"
            {
                let setting = call.args.first().and_then(|name| name.as_literal()?.try_as_str()?);
                self.is_specific |= setting.is_none();
                if setting.is_some_and(|name| name.eq_ignore_ascii_case("timezone")) {
                    *argument = Typed::literal(self.zone.posix_name());
                }
            }
        }
    }

    /// Computes such a function; `None` for any other.
    pub(super) fn of_time(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        Ok(Some(match (name, arguments) {
            ("extract" | "date_part", [unit, time]) => self.part(name, unit, time.clone())?,
            ("date_trunc", [_, day]) if day.ty.base == pg::DATE => {
                self.expand("date_trunc($1, $2::timestamptz)", arguments.to_vec())?
            }
            ("date_trunc", [_, span]) if span.ty.oid() == pg::INTERVAL => {
                self.implementation(name, arguments.to_vec())?
            }
            ("date_trunc", [unit, time]) => {
                let Some(unit) = unit.text().map(str::to_ascii_lowercase) else { return Ok(None) };
                let Some((_, first, length)) =
                    LONG_UNITS.iter().find(|(names, ..)| names.contains(&unit.as_str()))
                else {
                    let unit = Typed::literal(
                        unit.strip_suffix('s').filter(|unit| unit.len() > 2).unwrap_or(&unit),
                    );
                    return self.implementation(name, vec![unit, time.clone()]).map(Some);
                };
                let text = "own.date_trunc('year', $1) - make_interval((own.date_part('year', $1) - $2) % $3)";
                self.expand(
                    text,
                    vec![time.clone(), Typed::literal(*first), Typed::literal(*length)],
                )?
            }

            ("age", [id]) if id.ty.base == pg::XID => {
                self.implementation("xid_age", vec![id.clone()])?
            }
            ("age", [time]) => self.expand("age(current_date, $1)", vec![time.clone()])?,
            (DATE_BIN_GAPFILL, [width, time, zone]) if zone.text().is_some_and(is_zone) => self
                .implementation(
                    name,
                    vec![width.clone(), time.clone(), Typed::null(), zone.clone()],
                )?,
            _ => return self.of_buckets(name, arguments),
        }))
    }

    fn part(&mut self, name: &str, unit: &Typed, time: Typed) -> Result<Typed> {
        let double = self.usual(pg::FLOAT8);
        let Some(text) = unit.text() else {
            if unit.is_constant() {
                self.need_value(unit);
                return Typed::null_of(double);
            }
            return Err(Error::new(
                INVALID_PARAMETER_VALUE,
                format!("the unit of {name} must be a constant"),
            ));
        };
        let text = text.to_ascii_lowercase();
        let is_named = |names: &[&str]| names.contains(&text.as_str());
        if text == "quarter" && time.ty.oid() == pg::INTERVAL {
            return self.expand("own.date_part('month', $1) / 3 + 1", vec![time]);
        }
        match infinite(&time.expr) {
            Some(sign) if is_named(&GROWING) => return self.input(sign, &double),
            Some(_) if is_named(&CYCLING) => return Typed::null_of(double),
            _ => {}
        }
        let scale = match text.trim_end_matches('s') {
            _ if time.ty.base == pg::DATE => 0,
            "microsecond" => 0,
            "millisecond" => 3,
            _ => 6,
        };
        let of_span =
            LONG_UNITS.iter().find(|unit| time.ty.oid() == pg::INTERVAL && is_named(unit.0));
        let value = match (of_span, PARTS.iter().find(|(names, _)| is_named(names))) {
            (Some((.., years)), _) => {
                let years = self.number(&years.to_string())?;
                self.expand("own.date_part('year', $1) / $2", vec![time, years])?
            }
            (None, Some((_, definition))) => self.expand(definition, vec![time])?,
            (None, None) => self.implementation("date_part", vec![unit.clone(), time])?,
        };
        let value = Typed::of_form(value.expr, value.ty.form);
        if unit.is_parameter() {
            // Its type must be known before the unit is.
            return self.convert(value, &double);
        }
        if name == "extract" && value.ty.form.is_floating() {
            let ty = SqlType::of_form(DataType::Decimal128(EXTRACTED_DIGITS, scale));
            return Ok(Typed::new(crate::expr::plain_cast(value, &ty.form), ty));
        }
        Ok(value)
    }
}
