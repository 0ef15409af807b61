//! Functions that return sets. Each is the array of its rows under `Expr::Unnest`, which `query::set_returning` replaces.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Unnest;
use expressions::functions::json;
use expressions::functions::regex::ALL_MATCHES;
use expressions::rules::newer_zones::series_at_zone;
use expressions::walk::Walk;
use model::sqlstate::FEATURE_NOT_SUPPORTED;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::implementations::unfit;
use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// A function that returns a set, and the one that returns its rows in an array.
const ARRAYS: [(&str, &str); 15] = [
    ("_pg_expandarray", "_pg_expandarray"),
    ("json_array_elements", json::ELEMENTS),
    ("json_array_elements_text", json::ELEMENTS_TEXT),
    ("json_each", json::FIELDS),
    ("json_each_text", json::FIELDS_TEXT),
    ("json_object_keys", json::KEYS),
    ("jsonb_array_elements", json::ELEMENTS),
    ("jsonb_array_elements_text", json::ELEMENTS_TEXT),
    ("jsonb_each", json::FIELDS),
    ("jsonb_each_text", json::FIELDS_TEXT),
    ("jsonb_object_keys", json::KEYS),
    ("jsonb_path_query", json::PATH_ROWS),
    ("regexp_matches", ALL_MATCHES),
    ("regexp_split_to_table", "regexp_split_to_array"),
    ("string_to_table", "string_to_array"),
];

/// Returns whether a call of a function may repeat the row that it stands in.
pub fn returns_set(name: &str) -> bool {
    matches!(
        name,
        "unnest"
            | "unnest_outer"
            | "generate_series"
            | "generate_subscripts"
            | "skeys"
            | "svals"
            | "each"
    ) || ARRAYS.iter().any(|(own, _)| *own == name)
        || super::toolkit::returns_set(name)
}

pub(crate) fn has_set(expr: &Expr) -> bool {
    expr.exists(|part| Ok(matches!(part, Expr::Unnest(_)))).unwrap_or(false)
}

impl Analyzer<'_> {
    /// Computes such a function; `None` for any other.
    pub(super) fn set_returning(
        &mut self,
        name: &str,
        arguments: &[Typed],
    ) -> Result<Option<Typed>> {
        let array = match (name, arguments) {
            // A call that returns rows needs no `unnest`, but may have one.
            ("unnest", [rows]) if matches!(rows.expr, Expr::Unnest(_)) && !rows.ty.is_array() => {
                return Ok(Some(rows.clone()));
            }
            ("unnest" | "unnest_outer", [array]) => {
                let mut array = array.clone();
                while array.ty.dimensions() > 1 && !array.ty.has_vectors() {
                    array = Self::inherit(
                        self.implementation("flatten", vec![array.clone()])?,
                        &array.ty,
                    );
                }
                array
            }
            ("generate_series", [_, _, _, zone]) if zone.ty.form.is_string() || zone.is_null() => {
                self.series_at_zone(arguments)?
            }
            ("generate_series", _) => {
                if let Some(array) = Self::numeric_series(arguments) {
                    return self.rows_of(array, name).map(Some);
                }
                let arguments = self.series_arguments(name, arguments.to_vec())?;
                self.implementation(name, arguments)?
            }
            ("generate_subscripts", [_, _]) => self.expand(
                "own.generate_series(array_lower($1, $2)::bigint, array_upper($1, $2)::bigint)",
                arguments.to_vec(),
            )?,
            _ => {
                let Some((_, function)) = ARRAYS.iter().find(|(known, _)| *known == name) else {
                    return Ok(None);
                };
                let mut arguments = arguments.to_vec();
                if let Some(document) = arguments.first_mut().filter(|_| name.starts_with("jsonb_"))
                {
                    *document = self.convert(document.clone(), &self.usual(pg::JSONB))?;
                }
                self.implementation(function, arguments)?
            }
        };
        let rows = self.rows_of(array, name)?;
        Ok(Some(self.with_json_types(name, rows)))
    }

    /// Returns the array of `generate_series(first, last, step, zone)`.
    fn series_at_zone(&mut self, arguments: &[Typed]) -> Result<Typed> {
        if arguments.iter().any(|one| one.ty.is_number()) {
            return Err(unfit("generate_series"));
        }
        let types = [pg::TIMESTAMPTZ, pg::TIMESTAMPTZ, pg::INTERVAL, pg::TEXT];
        let mut typed = Vec::new();
        for (value, oid) in arguments.iter().zip(types) {
            typed.push(self.convert_exactly(value.clone(), &self.usual(oid))?);
        }
        typed.rotate_right(1);
        self.scalar(&series_at_zone().into(), typed)
    }

    /// Tells which of the strings in the rows of a function are documents.
    fn with_json_types(&self, name: &str, mut rows: Typed) -> Typed {
        if name.ends_with("_each") {
            let value = self.usual(if name == "json_each" { pg::JSON } else { pg::JSONB });
            rows.ty.fields = Some([self.usual(pg::TEXT), value].into());
        }
        if name.ends_with("_elements") || name == "jsonb_path_query" {
            rows.ty.base = if name.starts_with("jsonb") { pg::JSONB } else { pg::JSON };
        }
        rows
    }

    /// Returns the items of an array as rows.
    pub(crate) fn rows_of(&mut self, array: Typed, name: &str) -> Result<Typed> {
        let item = array.ty.item().ok_or_else(|| unfit(name))?;
        let clause = self.level()?.clause;
        if !clause.allows_sets() {
            return Err(Error::new(
                FEATURE_NOT_SUPPORTED,
                format!("set-returning functions are not allowed in {}", clause.name()),
            ));
        }
        Ok(Typed::new(
            Expr::Unnest(Unnest { expr: Box::new(array.expr), outer: name == "unnest_outer" }),
            item,
        ))
    }

    /// Gives the parameters of a series of `integer` that type.
    pub(crate) fn infer_integer_bounds(&mut self, name: &str, arguments: Vec<Typed>) -> Vec<Typed> {
        let types: Vec<i32> = arguments.iter().map(|argument| argument.ty.oid()).collect();
        let is_integer = |resolved: typing::Resolved| resolved.returns == pg::INT4;
        if !typing::resolve_function(name, &types).is_ok_and(is_integer) {
            return arguments;
        }
        let integer = self.usual(pg::INT4);
        arguments.into_iter().map(|argument| self.infer(argument, &integer)).collect()
    }

    /// Gives the bounds of a series their common type, and its step the type that goes with it.
    pub(crate) fn series_arguments(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
    ) -> Result<Vec<Typed>> {
        let is_span = |step: &Typed| {
            step.ty.oid() == pg::INTERVAL
                || (step.is_quoted()
                    && step.text().is_some_and(|text| text.contains(char::is_alphabetic)))
        };
        let time = arguments
            .iter()
            .take(2)
            .find(|bound| matches!(bound.ty.base, pg::DATE | pg::TIMESTAMP | pg::TIMESTAMPTZ));
        let types = match time.map(|bound| bound.ty.base) {
            None if !arguments.get(2).is_some_and(is_span) => [pg::INT8; 3],
            Some(pg::TIMESTAMP) => [pg::TIMESTAMP, pg::TIMESTAMP, pg::INTERVAL],
            _ => [pg::TIMESTAMPTZ, pg::TIMESTAMPTZ, pg::INTERVAL],
        };
        let is_whole = types[0] == pg::INT8;
        let fits = |value: &Typed| match &value.ty.form {
            DataType::Null => true,
            form => {
                form.is_string() || if is_whole { form.is_integer() } else { form.is_temporal() }
            }
        };
        if !arguments.iter().all(fits)
            || !(if is_whole { 1 } else { 3 }..=3).contains(&arguments.len())
        {
            return Err(unfit(name).hint(format!(
                "write {name}(first, last [, step]) of integers, or of timestamps and an interval"
            )));
        }
        arguments
            .into_iter()
            .zip(types)
            .map(|(value, oid)| self.convert_exactly(value, &self.usual(oid)))
            .collect()
    }
}
