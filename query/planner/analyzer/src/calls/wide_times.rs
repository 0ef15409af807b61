//! Functions of times that may lie beyond the narrow form. Any other function gets that form, or fails with 22008.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::lit;
use expressions::wide_times::{Kernel, Unit};
use typing::SqlType;
use values::error::Result;
use values::moment::{Moment, is_wide, is_zoned, narrow_form, wide_form};
use values::numeric::arrays::free_form;
use values::pg_type as pg;

use super::times::EXTRACTED_DIGITS;
use crate::analyzer::Analyzer;
use crate::expr::plain_cast;
use crate::expr::wide_times::{common_wide_form, is_time};
use crate::typed::Typed;

impl Analyzer<'_> {
    /// Computes such a function; `None` if the usual implementation does.
    pub(super) fn of_wide_time(
        &mut self,
        name: &str,
        arguments: &[Typed],
    ) -> Result<Option<Typed>> {
        let is_far = |value: &Typed| is_time(value) && self.may_be_far(value);
        let text = |value: &Typed| plain_cast(value.clone(), &DataType::Utf8);
        let (kernel, arguments, form) = match (name, arguments) {
            ("isfinite", [time]) if is_time(time) => {
                (Kernel::IsFinite, vec![self.far_literal(time.clone())?.expr], DataType::Boolean)
            }
            ("extract" | "date_part", [unit, time]) if is_far(time) => {
                return self.wide_part(name, unit, time);
            }
            ("to_char", [time, pattern]) if is_wide(&time.ty.form) => {
                (Kernel::ToChar, vec![time.expr.clone(), text(pattern)], DataType::Utf8)
            }
            ("date_trunc", [unit, time]) if matches!(time.ty.form, DataType::Timestamp(..)) => {
                let is_long = unit
                    .text()
                    .is_some_and(|unit| Unit::named(unit).is_ok_and(|unit| unit >= Unit::Century));
                if !(is_far(time) || is_long) {
                    return Ok(None);
                }
                (Kernel::Truncate, vec![time.expr.clone(), text(unit)], wide_form(&time.ty.form))
            }
            ("date_bin", [_, _, ..]) if arguments.iter().any(|one| is_wide(&one.ty.form)) => {
                return self.wide_bin(arguments).map(Some);
            }
            ("timezone", [zone, time]) if is_wide(&time.ty.form) && zone.ty.form.is_string() => {
                let other = self.usual(if is_zoned(&time.ty.form) {
                    pg::TIMESTAMP
                } else {
                    pg::TIMESTAMPTZ
                });
                (Kernel::AtZone, vec![time.expr.clone(), text(zone)], wide_form(&other.form))
            }
            _ if self.is_in_template() => return Ok(None),
            ("date_trunc", [unit, time, zone]) => {
                return self.truncated_in_zone(unit, time, zone).map(Some);
            }
            ("age", [time]) if is_time(time) => {
                let today = self.function("current_date", Vec::new())?;
                return self.function(name, vec![today, time.clone()]).map(Some);
            }
            ("age", [later, earlier]) if is_time(later) && later.ty.oid() == earlier.ty.oid() => (
                Kernel::Age,
                vec![later.expr.clone(), earlier.expr.clone()],
                self.usual(pg::INTERVAL).form,
            ),
            _ => return self.made_wide_time(name, arguments),
        };
        self.time_call(kernel, arguments, form).map(Some)
    }

    /// Computes a function that makes a timestamp, unless that is a constant of the narrow form.
    fn made_wide_time(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        let form = |oid| wide_form(&self.usual(oid).form);
        let (wall, instant) = (form(pg::TIMESTAMP), form(pg::TIMESTAMPTZ));
        let all = || arguments.iter().map(|one| one.expr.clone()).collect();
        let time = match (name, arguments) {
            ("to_timestamp", [seconds]) if seconds.ty.form == DataType::Float64 => {
                self.time_call(Kernel::OfEpoch, all(), instant)?
            }
            ("to_timestamp", [_, _])
                if arguments.iter().all(|one| one.ty.form == DataType::Utf8) =>
            {
                self.time_call(Kernel::OfPattern, all(), instant)?
            }
            ("make_timestamp" | "make_timestamptz", [_, _, _, _, _, _]) => {
                let day = self.implementation("make_date", arguments[..3].to_vec())?;
                let clock = self.expand(
                    "make_timestamp(1970, 1, 1, $4, $5, $6) - timestamp 'epoch'",
                    arguments.to_vec(),
                )?;
                let time = self.time_call(Kernel::Plus, vec![day.expr, clock.expr], wall)?;
                if name.ends_with("tz") {
                    self.time_call(Kernel::Cast, vec![time.expr], instant)?
                } else {
                    time
                }
            }
            _ => return Ok(None),
        };
        let known = self.peek(&time.expr).ok().flatten().as_ref().and_then(Moment::of_scalar);
        Ok(known
            .and_then(|known| known.count(&narrow_form(&time.ty.form)))
            .is_none()
            .then_some(time))
    }

    fn wide_part(&mut self, name: &str, unit: &Typed, time: &Typed) -> Result<Option<Typed>> {
        let Some((text, Ok(known))) = unit.text().map(|text| (text, Unit::named(text))) else {
            return Ok(None);
        };
        let is_double = name == "date_part";
        let from = if is_double { common_wide_form([time]) } else { time.ty.form.clone() };
        let form = match known.scale(&from)? {
            _ if is_double => DataType::Float64,
            _ if known.grows() => free_form(),
            scale => DataType::Decimal128(EXTRACTED_DIGITS, scale),
        };
        self.time_call(Kernel::Part, vec![plain_cast(time.clone(), &from), lit(text)], form)
            .map(Some)
    }

    /// `date_bin`. Only PostgreSQL's own form of the call, of a wide time, takes far times.
    fn wide_bin(&mut self, arguments: &[Typed]) -> Result<Typed> {
        if let [stride, time, origin] = arguments
            && time.ty.oid() == origin.ty.oid()
            && !matches!(stride.expr.as_literal(), Some(ScalarValue::IntervalMonthDayNano(Some(span))) if span.months != 0)
        {
            let stride = self.convert(stride.clone(), &self.usual(pg::INTERVAL))?;
            return self.time_call(
                Kernel::Bin,
                vec![time.expr.clone(), origin.expr.clone(), stride.expr],
                time.ty.form.clone(),
            );
        }
        let mut checked = arguments.to_vec();
        for time in checked.iter_mut().filter(|one| is_wide(&one.ty.form)) {
            let narrow =
                self.convert(time.clone(), &SqlType::of_form(narrow_form(&time.ty.form)))?;
            time.expr = plain_cast(narrow, &time.ty.form);
        }
        self.implementation("date_bin", checked)
    }

    /// `date_trunc` with a zone. Below a day the offset stays, also in the hour that clocks repeat.
    fn truncated_in_zone(&mut self, unit: &Typed, time: &Typed, zone: &Typed) -> Result<Typed> {
        let wall = self.function("timezone", vec![zone.clone(), time.clone()])?;
        let cut = self.function("date_trunc", vec![unit.clone(), wall.clone()])?;
        let instant = self.function("timezone", vec![zone.clone(), cut.clone()])?;
        let is_long =
            unit.text().is_some_and(|unit| Unit::named(unit).is_ok_and(|unit| unit >= Unit::Day));
        if is_long || time.expr.is_volatile() {
            return Ok(instant);
        }
        let text = "CASE WHEN $1 ~* '^(h|min|s|millis|micro|ms|us)' AND $3 <> $4 THEN $2 - ($3 - $4) WHEN $3 = $4 THEN $2 ELSE $5 END";
        self.expand(text, vec![unit.clone(), time.clone(), wall, cut, instant])
    }
}
