//! Functions and aggregates of `numeric` that need its free form.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit};
use expressions::numeric::Kernel;
use typing::{SqlType, resolve_function};
use values::error::Result;
use values::numeric::arrays::{free_form, has_free, replace_free};
use values::pg_type as pg;

use super::Clauses;
use crate::analyzer::Analyzer;
use crate::expr::numerics::{digits, fixed, free_call, freed, is_exact};
use crate::expr::plain_cast;
use crate::typed::Typed;

/// Functions that look for their second argument among the elements of the first.
const SEARCHING: [&str; 4] = [
    "array_position",
    "array_positions",
    "array_replace_all",
    expressions::functions::arrays::WITHOUT,
];
/// Functions that put their arguments into one array.
const JOINING: [&str; 4] = ["array_append", "array_cat", "array_concat", "array_prepend"];
/// The digits that a sum may have beyond those of its values.
const SUM_DIGITS: i16 = 10;

impl Analyzer<'_> {
    /// Computes a scalar function of numerics; `None` if the usual implementation does.
    pub(super) fn of_numerics(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        let name = if name == "pow" { "power" } else { name };
        if expressions::numeric::function(name).is_none() {
            return Ok(None);
        }
        let types: Vec<i32> = arguments.iter().map(|one| one.ty.oid()).collect();
        let resolved = resolve_function(if name == "signum" { "sign" } else { name }, &types).ok();
        let Some(resolved) = resolved
            .filter(|found| found.arguments[0] == pg::NUMERIC || found.returns == pg::NUMERIC)
        else {
            return Ok(None);
        };
        if arguments.iter().any(|one| one.ty.is_array())
            || (name == "abs" && !arguments[0].ty.is_free())
        {
            return Ok(None);
        }
        let scale = match arguments.get(1).map(|scale| scale.expr.as_literal()) {
            None => Some(0),
            Some(Some(ScalarValue::Int32(Some(scale @ 0..=38)))) => Some(*scale as i16),
            Some(_) => None,
        };
        let form = digits(&arguments[0].ty.form)
            .zip(scale)
            .and_then(|((whole, _), scale)| fixed(whole + 1, scale));
        let value = free_call(name, arguments.to_vec())?;
        match (name, form.map(SqlType::of_form)) {
            ("round", Some(ty)) => {
                self.convert(arguments[0].clone(), &ty).map(|rounded| Typed::new(rounded.expr, ty))
            }
            ("ceil" | "floor" | "signum" | "trunc", Some(ty)) => self.convert(value, &ty),
            _ => self.as_declared(value, resolved.returns, &[]),
        }
        .map(Some)
    }

    /// Gives the arguments of a function of arrays the free form, if their scales may differ.
    pub(crate) fn with_own_scales(&self, name: &str, arguments: &mut [Typed]) {
        if !SEARCHING.contains(&name) && !JOINING.contains(&name) {
            return;
        }
        let count = if name == "array_position" { arguments.len().min(2) } else { arguments.len() };
        let values = &mut arguments[..count];
        let differ = |one: &Typed| {
            one.ty.base == pg::NUMERIC && one.ty.element().form != values[0].ty.element().form
        };
        if !values.iter().all(|one| is_exact(&one.ty) || one.is_null())
            || !values.iter().any(|one| has_free(&one.ty.form) || differ(one))
        {
            return;
        }
        values.iter_mut().for_each(|value| *value = freed(value.clone()));
        if let (true, [array, sought, ..]) = (SEARCHING.contains(&name), &mut *values) {
            array.expr = Kernel::Align.call(vec![array.expr.clone(), sought.expr.clone()]);
            // Now equal elements have equal texts, which Arrow can compare.
            for value in values {
                let form = replace_free(&value.ty.form, &DataType::Utf8);
                *value = Typed::of_form(plain_cast(value.clone(), &form), form);
            }
        }
    }

    /// Returns the array of a series of numerics; `None` for other arguments.
    pub(crate) fn numeric_series(arguments: &[Typed]) -> Option<Typed> {
        let types: Vec<i32> = arguments.iter().map(|one| one.ty.oid()).collect();
        resolve_function("generate_series", &types)
            .ok()
            .filter(|found| found.returns == pg::NUMERIC)?;
        if arguments.iter().all(|one| one.ty.form.is_integer()) {
            return None;
        }
        let all = arguments.iter().cloned().chain([Typed::literal(1)]).take(3);
        Some(Typed::of_form(
            Kernel::Series.call(all.map(|one| freed(one).expr).collect()),
            DataType::new_list(free_form(), true),
        ))
    }

    /// Computes an aggregate that chooses one of its values.
    fn of_bytes(&mut self, name: &str, value: Typed, clauses: &Clauses) -> Result<Expr> {
        let bytes = Typed::of_form(Kernel::ToBytes.call(vec![value.expr]), DataType::Binary);
        Ok(Kernel::FromBytes.call(vec![self.aggregate(name, vec![bytes], clauses)?.expr]))
    }

    /// Computes an aggregate of numerics; `None` if the usual implementation does.
    pub(super) fn numeric_aggregate(
        &mut self,
        name: &str,
        arguments: &[Typed],
        clauses: &Clauses,
    ) -> Result<Option<Typed>> {
        let [value] = arguments else { return Ok(None) };
        if name == "count" && clauses.is_distinct {
            let key = self.equality_key(value.clone())?;
            return self.library_aggregate(name, vec![key], clauses).map(Some);
        }
        if matches!(name, "sum" | "avg")
            && clauses.is_distinct
            && clauses.window.is_none()
            && matches!(value.ty.form, DataType::Interval(_))
        {
            return self.of_distinct_spans(name, value, clauses).map(Some);
        }
        if !(value.ty.is_free() || (value.ty.is_number() && is_exact(&value.ty))) {
            return Ok(None);
        }
        let unordered = Clauses { order: Vec::new(), ..clauses.clone() };
        // The 28 digits of the usual fixed form are no declared size.
        let is_short = digits(&value.ty.form).is_some_and(|(whole, scale)| {
            (whole, scale) == (28, 10) || fixed(whole + SUM_DIGITS, scale).is_some()
        });
        let expr = match (name, expressions::numeric::aggregate_name(name)) {
            ("min" | "max", _) if value.ty.is_free() => {
                self.of_bytes(name, value.clone(), clauses)?
            }
            ("mode", _) if value.ty.is_free() => {
                let trimmed = free_call("trim_scale", vec![value.clone()])?;
                self.of_bytes(name, trimmed, clauses)?
            }
            ("sum", _) if is_short => return Ok(None),
            ("avg", _) if is_short => {
                let sum = self.aggregate("sum", vec![value.clone()], clauses)?;
                free_call("/", vec![sum, self.aggregate("count", vec![value.clone()], clauses)?])?
                    .expr
            }
            (_, Some(own)) if clauses.is_distinct => {
                let all = self.library_aggregate(
                    "array_agg",
                    vec![freed(value.clone())],
                    &Clauses { is_distinct: false, ..unordered },
                )?;
                Kernel::Summary.call(vec![Kernel::Unique.call(vec![all.expr]), lit(own)])
            }
            (_, Some(own)) => {
                self.library_aggregate(own, vec![freed(value.clone())], &unordered)?.expr
            }
            (_, None) => return Ok(None),
        };
        Ok(Some(Typed::of_form(expr, free_form())))
    }
}
