//! `date_bin` with a zone, and `date_bin_gapfill` of integers or with a range of its own.
//!
//! Their windows follow the clocks of the zone, so an hour that clocks repeat is one window.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit, when};
use expressions::functions::time_window::DATE_BIN_GAPFILL;
use expressions::functions::{session_time_type, time_bucket, time_type};
use expressions::gap_fill::marker;
use values::error::Result;
use values::pg_type as pg;

use super::{Options, TIMES, counts_integers, given, is_text, misuse, widest};
use crate::analyzer::Analyzer;
use crate::calls::times::is_zone;
use crate::expr::plain_cast;
use crate::expr::wide_times::is_time;
use crate::typed::Typed;

pub(super) const DATE_BIN: &str = "date_bin";

/// Returns the arguments of `date_bin` behind the time; `None` if they are those of PostgreSQL's call.
fn options_of(rest: &[Typed]) -> Option<Options> {
    let option = |at| given(rest, at).cloned();
    match rest {
        [zone] if zone.text().map_or(zone.ty.is(pg::TEXT) && !zone.is_parameter(), is_zone) => {
            Some(Options { zone: option(0), ..Options::default() })
        }
        [_, _] | [_, _, _] => {
            Some(Options { origin: option(0), zone: option(1), offset: option(2) })
        }
        _ => None,
    }
}

impl Analyzer<'_> {
    /// Analyzes a call of `date_bin` that has a place for a zone; `None` for any other call.
    pub(in crate::calls) fn bin_in_zone(
        &mut self,
        name: &str,
        arguments: &mut [Typed],
    ) -> Result<Option<Typed>> {
        if name != DATE_BIN {
            return Ok(None);
        }
        self.name_own_zone(name, arguments);
        let [width, time, rest @ ..] = &*arguments else { return Ok(None) };
        options_of(rest).map(|options| self.bin_of_time(width, time, &options)).transpose()
    }

    fn bin_of_time(&mut self, width: &Typed, time: &Typed, options: &Options) -> Result<Typed> {
        let Options { zone, origin, offset } = options;
        let time = self.windowed_time(DATE_BIN, time)?;
        let fits = zone.as_ref().is_none_or(is_text)
            && origin.as_ref().is_none_or(|origin| is_text(origin) || is_time(origin));
        if !fits {
            return Err(misuse(DATE_BIN));
        }
        let oid = if zone.is_some() { pg::TIMESTAMPTZ } else { widest(TIMES, [&time]) };
        let origin = match origin {
            Some(origin) => {
                let oid = if oid == pg::DATE { pg::TIMESTAMP } else { oid };
                self.argument_as(DATE_BIN, origin, &self.time_form(origin, oid))?
            }
            // 1970 begins one window, by the clocks of the zone.
            None => lit(ScalarValue::TimestampNanosecond(Some(0), None)),
        };
        let offset = match offset {
            Some(offset) => self.width(DATE_BIN, offset)?,
            None => lit(ScalarValue::IntervalMonthDayNano(None)),
        };
        let zone = zone.as_ref().map_or(Ok(lit("UTC")), |zone| self.zone_or_utc(zone))?;
        let (form, width) = (self.time_form(&time, oid), self.width(DATE_BIN, width)?);
        let time = self.argument_as(DATE_BIN, &time, &form)?;
        Ok(Typed::of_form(time_bucket::call(time, vec![width, zone, origin, offset]), form))
    }

    /// A constant that is NULL means UTC. A row without a zone has no window.
    fn zone_or_utc(&mut self, zone: &Typed) -> Result<Expr> {
        let zone = self.argument_as(DATE_BIN, zone, &DataType::Utf8)?;
        Ok(match zone.as_literal() {
            Some(name) if name.is_null() => lit("UTC"),
            None if !zone.any_column_refs() => {
                when(zone.clone().is_null(), lit("UTC")).otherwise(zone)?
            }
            _ => zone,
        })
    }

    /// `date_bin_gapfill(width, time, origin, zone, start, finish)`. Integers have no origin and no zone.
    pub(super) fn filled_bin(
        &mut self,
        width: &Typed,
        time: &Typed,
        rest: &[Typed],
    ) -> Result<Typed> {
        const NAME: &str = DATE_BIN_GAPFILL;
        let [origin, zone, start, finish] = [0, 1, 2, 3].map(|at| given(rest, at));
        let (mut all, form) = if counts_integers(width, time) {
            if rest.len() > 4 || origin.or(zone).is_some() {
                return Err(misuse(NAME));
            }
            // Without a cast, conditions on the column bound the windows.
            let own = if is_text(time) { self.integer(NAME, time)? } else { time.expr.clone() };
            let width = self.integer(NAME, width)?;
            (vec![width, own, Expr::default(), Expr::default()], DataType::Int64)
        } else {
            if !(is_text(time) || is_time(time)) || !zone.is_none_or(is_text) {
                return Err(misuse(NAME));
            }
            let origin = match origin {
                Some(origin) => self.argument_as(NAME, origin, &time_type())?,
                None => lit(ScalarValue::TimestampNanosecond(Some(0), None)),
            };
            let zone = zone.map(|zone| self.argument_as(NAME, zone, &DataType::Utf8));
            let (width, own) = (self.width(NAME, width)?, plain_cast(time.clone(), &time_type()));
            let all = vec![width, own, origin, zone.transpose()?.unwrap_or_default()];
            (all, session_time_type(self.state.config_options()))
        };
        let cast = if time.ty.is(pg::TIMESTAMP) { "$1::timestamp" } else { "$1::timestamptz" };
        for bound in [start, finish] {
            all.push(match bound {
                None => Expr::default(),
                Some(bound) if form.is_integer() => self.integer(NAME, bound)?,
                Some(bound) => plain_cast(self.expand(cast, vec![bound.clone()])?, &time_type()),
            });
        }
        Ok(Typed::of_form(marker(NAME, form.clone()).call(all), form))
    }
}
