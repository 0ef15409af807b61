//! Casts, operators and functions of `time with time zone`, by way of its text.

use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type::{DATE, INTERVAL, TIME, TIMESTAMPTZ, TIMETZ};

use crate::analyzer::Analyzer;
use crate::typed::Typed;

const OFFSET: &str = "regexp_replace($1::text, '^[^-+]*', '')";

impl Analyzer<'_> {
    /// Converts between it and other times; `None` for any other types.
    pub(super) fn convert_time_tz(&mut self, value: &Typed, to: &SqlType) -> Result<Option<Typed>> {
        if !matches!((value.ty.oid(), to.oid()), (TIME | TIMESTAMPTZ, TIMETZ) | (TIMETZ, TIME)) {
            return Ok(None);
        }
        let text = self.text_of(value.clone())?;
        self.convert(text, to).map(Some)
    }

    pub(super) fn round_time_tz(&mut self, value: Typed, digits: u64) -> Result<Typed> {
        self.expand(&format!("($1::time({digits})::text || {OFFSET})::timetz"), vec![value])
    }

    pub(super) fn time_tz_operator(
        &mut self,
        left: &Typed,
        symbol: &str,
        right: &Typed,
    ) -> Result<Option<Typed>> {
        let text = match (left.ty.oid(), symbol, right.ty.oid()) {
            (DATE | INTERVAL, "+", TIMETZ) => return self.time_tz_operator(right, symbol, left),
            (TIMETZ, "+", DATE) => "($2::text || ' ' || $1::text)::timestamptz".to_owned(),
            (TIMETZ, "+" | "-", INTERVAL) => {
                format!("(($1::time {symbol} $2)::text || {OFFSET})::timetz")
            }
            _ => return Ok(None),
        };
        self.expand(&text, vec![left.clone(), right.clone()]).map(Some)
    }

    /// Computes a function whose second argument has this type; `None` if it takes any type.
    pub(super) fn time_tz_call(
        &mut self,
        name: &str,
        arguments: &[Typed],
    ) -> Result<Option<Typed>> {
        let field = arguments[0].text().unwrap_or_default().to_lowercase();
        let is_of_clock =
            ["hour", "min", "sec", "milli", "micro"].iter().any(|one| field.starts_with(one));
        match name {
            "extract" | "date_part" if is_of_clock => {
                let time = self.convert(arguments[1].clone(), &self.usual(TIME))?;
                self.function(name, vec![arguments[0].clone(), time]).map(Some)
            }
            "extract" | "date_part" | "timezone" => {
                Err(Error::unsupported(format!("this {name} of a time with time zone"))
                    .hint("add a date to it"))
            }
            _ => Ok(None),
        }
    }
}
