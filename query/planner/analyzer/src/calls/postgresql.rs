//! Checks and corrections of the functions whose implementations differ from PostgreSQL's.

use datafusion::common::ScalarValue;
use expressions::functions::float_checks::ANGLE;
use model::sqlstate::{DATATYPE_MISMATCH, INVALID_PARAMETER_VALUE};

use values::error::{Error, Result};
use values::pg_type as pg;

use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// Functions of one match of a regular expression, and the place of their flags.
const OF_ONE_MATCH: [(&str, usize); 7] = [
    ("regexp_count", 3),
    ("regexp_instr", 5),
    ("regexp_like", 2),
    ("regexp_match", 2),
    ("regexp_split_to_array", 2),
    ("regexp_split_to_table", 2),
    ("regexp_substr", 4),
];

const EXISTING_SCHEMA: &str = "CASE WHEN to_regnamespace(quote_ident(current_schema())) IS NOT NULL
    THEN current_schema() END";

/// Refuses the constant arguments that PostgreSQL refuses, and the implementations take.
pub(super) fn check_constants(name: &str, arguments: &[Typed]) -> Result<()> {
    let constant = |at: usize| arguments.get(at).and_then(|value| value.expr.as_literal());
    let flags = OF_ONE_MATCH.iter().find(|(known, _)| *known == name);
    let flags = flags.and_then(|(_, at)| constant(*at)?.try_as_str()?);
    if flags.is_some_and(|flags| flags.contains('g')) {
        let message = format!("{name}() does not support the \"global\" option");
        return Err(Error::new(INVALID_PARAMETER_VALUE, message));
    }
    match (name, constant(0), constant(1)) {
        ("array_to_string" | "to_json" | "to_jsonb", ..)
            if arguments
                .first()
                .is_some_and(|array| array.ty.is_unknown() && !array.is_parameter()) =>
        {
            Err(Error::new(
                DATATYPE_MISMATCH,
                "could not determine polymorphic type because input has type unknown",
            ))
        }
        ("date_part" | "extract" | "date_trunc" | "substr", ..)
            if arguments.get(1).is_some_and(|one| {
                matches!(one.ty.base, typing::ENUM | pg::UUID)
                    || (one.ty.base == pg::TEXT && matches!(name, "date_part" | "extract"))
            }) =>
        {
            Err(super::implementations::unfit(name))
        }
        ("make_timestamptz", ..)
            if arguments
                .get(6)
                .and_then(Typed::text)
                .is_some_and(|zone| zone.starts_with(|c: char| c.is_ascii_digit())) =>
        {
            Err(Error::new(INVALID_PARAMETER_VALUE, "a numeric time zone must begin with its sign"))
        }
        ("nth_value", _, Some(ScalarValue::Int32(Some(..1)))) => {
            Err(Error::new("22016", "argument of nth_value must be greater than zero"))
        }
        ("date_bin", Some(ScalarValue::IntervalMonthDayNano(Some(stride))), _)
            if stride.months <= 0 && stride.days <= 0 && stride.nanoseconds <= 0 =>
        {
            Err(Error::new("22008", "stride must be greater than zero"))
        }
        _ => Ok(()),
    }
}

impl Analyzer<'_> {
    /// Has arguments read and checked as PostgreSQL does.
    pub(super) fn read_strictly(&mut self, name: &str, arguments: &mut [Typed]) -> Result<()> {
        match arguments {
            [_, pattern, ..] if name.starts_with("regexp_") => {
                *pattern = self.strict_pattern(pattern.clone())?
            }
            [angle]
                if matches!(name, "cos" | "cot" | "sin" | "tan")
                    && angle.ty.oid() == pg::FLOAT8 =>
            {
                *angle = self.implementation(ANGLE, vec![angle.clone()])?
            }
            [number] if name == "to_hex" && number.ty.oid() == pg::INT4 => {
                *number = self.expand("$1::bigint & 4294967295", vec![number.clone()])?
            }
            [text, pattern]
                if name == "to_timestamp"
                    && pattern.text().is_none_or(|pattern| pattern.contains("FF")) =>
            {
                *text =
                    self.implementation("__in_microseconds", vec![text.clone(), pattern.clone()])?
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks the result of `array_agg`, if it is of arrays.
    pub(super) fn rectangular(&mut self, array: Typed) -> Result<Typed> {
        if array.ty.dimensions() < 2 {
            return Ok(array);
        }
        self.expand("CASE WHEN __is_rectangular($1) THEN $1 END", vec![array])
    }

    /// Computes such a function; `None` for any other.
    pub(super) fn as_postgresql(
        &mut self,
        name: &str,
        arguments: &[Typed],
    ) -> Result<Option<Typed>> {
        let mut all = arguments.to_vec();
        let value = match (name, arguments) {
            ("signum", [number]) if number.ty.form.is_floating() => {
                self.expand("nanvl(own.signum($1), 0.0)", all)?
            }
            ("to_char", [number, _]) if number.ty.form.is_floating() => {
                all.push(Typed::literal(number.ty.base == pg::FLOAT4));
                self.implementation("__float_by_pattern", all)?
            }
            ("format" | "quote_literal" | "quote_nullable", _)
                if all.iter().any(|one| matches!(one.ty.base, typing::RECORD | pg::TIME)) =>
            {
                for value in
                    all.iter_mut().filter(|one| matches!(one.ty.base, typing::RECORD | pg::TIME))
                {
                    *value = self.text_of(value.clone())?;
                }
                self.implementation(name, all)?
            }

            ("current_schema", []) => self.expand(EXISTING_SCHEMA, all)?,
            ("substr", [number, ..]) if number.ty.is_number() => {
                return Err(super::implementations::unfit(name));
            }
            ("log" | "pow" | "power", _) => {
                for number in all.iter_mut().filter(|one| one.ty.form.is_numeric()) {
                    *number = self.convert(number.clone(), &self.usual(pg::FLOAT8))?;
                }
                self.implementation(name, all)?
            }
            ("concat" | "concat_ws", _) => {
                for value in all.iter_mut().filter(|one| !one.ty.form.is_string()) {
                    *value = match value.ty.oid() {
                        pg::BOOL => self.expand("left($1::text, 1)", vec![value.clone()])?,
                        _ => self.text_of(value.clone())?,
                    };
                }
                self.implementation(name, all)?
            }
            ("current_time" | "current_timestamp" | "localtime" | "localtimestamp", [digits]) => {
                let Some(ScalarValue::Int32(Some(digits @ 0..))) = digits.expr.as_literal() else {
                    return Ok(None);
                };
                let now = self.function(name, Vec::new())?;
                self.round_seconds(now, digits.unsigned_abs().into())?
            }
            ("json_build_object" | "jsonb_build_object", _)
                if arguments.iter().step_by(2).any(|key| key.ty.is_array()) =>
            {
                let message = "key value must be scalar, not array, composite, or json";
                return Err(Error::new(INVALID_PARAMETER_VALUE, message));
            }
            ("date_bin", [_, time, origin])
                if self.constant(&origin.expr)?.is_some_and(|origin| origin.is_null()) =>
            {
                Typed::null_of(time.ty.clone())?
            }
            _ => return Ok(None),
        };
        Ok(Some(value))
    }
}
