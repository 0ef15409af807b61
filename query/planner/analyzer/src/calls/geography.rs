//! Calls of the functions of PostGIS, `earthdistance`, `ltree` and `hstore`.
//!
//! Some of these names are also functions of well-known texts. The types of the arguments tell
//! which is meant. Only where they cannot does the extension `postgis` decide.

use datafusion::logical_expr::Expr;
use expressions::overloads::Function;
use model::sqlstate::{INVALID_PARAMETER_VALUE, UNDEFINED_FUNCTION, WRONG_OBJECT_TYPE};
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type::{self as pg, GEOGRAPHY, GEOMETRY, GEOMETRY_ARRAY};

use super::{Arguments, Clauses};
use crate::analyzer::Analyzer;
use crate::typed::Typed;

const COLLECT_TWO: &str = "coalesce(geometry_collect($1, $2), geometry($1), geometry($2))";

/// Of a row, the name of its shape, and the decimals.
const FEATURE: &str = r#"'{"type": "Feature", "geometry": '
    || coalesce(st_asgeojson(geometry(to_jsonb($1) ->> $2::text), $3), '{"type": null}')
    || ', "properties": ' || (to_jsonb($1) - $2::text)::text || '}'"#;
const FEATURE_DECIMALS: i64 = 9;

const ONE_PAIR: &str =
    "CASE WHEN $1::text IS NOT NULL THEN hstore(ARRAY[coalesce($1::text, ''), $2::text]) END";

fn is_aggregate(name: &str) -> bool {
    matches!(name, "st_makeline" | "st_collect" | "st_extent")
}

/// Returns the functions that are declared with PostgreSQL's types, the preferred ones first.
pub fn extension_functions() -> impl Iterator<Item = &'static Function> {
    geography::functions().chain(containers::functions()).chain(text_search::functions())
}

/// Returns the signatures of a name, or of an operator's symbol.
fn named(name: &str) -> impl Iterator<Item = &'static Function> {
    extension_functions().filter(move |function| function.names.contains(&name))
}

/// Returns whether one of the [`extension_functions`] has a name.
pub fn has_function(name: &str) -> bool {
    named(name).next().is_some()
}

/// Returns how far a type is from that of a parameter; `None` if it needs a written cast.
fn distance(from: &SqlType, to: i32) -> Option<usize> {
    let is_text = from.form.is_string() && (from.extension_type().is_none() || from.is(pg::CITEXT));
    match to {
        _ if from.is_unknown() || (from.oid() == to && from.dimensions() <= 1) => Some(0),
        pg::FLOAT8 => from.is_number().then_some(0),
        pg::INT8 => from.form.is_integer().then_some(0),
        pg::TEXT => is_text.then_some(0),
        pg::TEXT_ARRAY => (from.oid() == pg::VARCHAR_ARRAY && from.dimensions() == 1).then_some(1),
        GEOMETRY | pg::LTREE | pg::LQUERY | pg::CUBE if is_text => Some(1),
        GEOMETRY => from.is(pg::BYTEA).then_some(1),
        GEOMETRY_ARRAY => (from.oid() == pg::TEXT_ARRAY && from.dimensions() == 1).then_some(1),
        GEOGRAPHY => (is_text || from.is(GEOMETRY) || from.is(pg::BYTEA)).then_some(2),
        _ => None,
    }
}

/// Chooses the nearest signature.
fn choose(name: &str, arguments: &[Typed]) -> Option<&'static Function> {
    let fits = named(name).filter(|one| one.admits(arguments.len())).filter_map(|one| {
        let each = arguments.iter().zip(one.takes).map(|(value, to)| distance(&value.ty, *to));
        Some((each.sum::<Option<usize>>()?, one))
    });
    fits.min_by_key(|(distance, _)| *distance).map(|(_, function)| function)
}

/// Returns whether a string is the box of `ST_Extent`, which is no well-known text.
fn is_extent(value: &Typed) -> bool {
    matches!(&value.expr, Expr::ScalarFunction(call) if call.name().starts_with("__st_extent"))
}

fn no_function(name: &str, arguments: &[Typed]) -> Error {
    let types: Vec<_> = arguments.iter().map(|value| value.ty.name()).collect();
    let signatures = named(name).map(|function| {
        function.takes.iter().map(|oid| SqlType::of(*oid).name()).collect::<Vec<_>>().join(", ")
    });
    Error::new(UNDEFINED_FUNCTION, format!("function {name}({}) does not exist", types.join(", ")))
        .hint(format!("it takes ({})", signatures.collect::<Vec<_>>().join(") or (")))
}

impl Analyzer<'_> {
    pub(super) fn geography_call(
        &mut self,
        name: &str,
        given: &Arguments,
        clauses: &Clauses,
    ) -> Result<Option<Typed>> {
        if self.is_call_of_texts(name, given) {
            return Ok(None);
        }
        let mut arguments = given.values.clone();
        arguments.extend(given.named.iter().map(|(_, value)| value.clone()));

        let are_shapes = arguments.iter().all(|one| distance(&one.ty, GEOMETRY).is_some());
        match arguments.as_slice() {
            [shape] if is_aggregate(name) && !shape.ty.is_array() => {
                if !are_shapes {
                    return Err(no_function(name, &arguments).hint("cast its argument to geometry"));
                }
                let shape = self.convert(shape.clone(), &self.usual(GEOMETRY))?;
                let all = self.aggregate("array_agg", vec![shape], clauses)?;
                arguments = vec![Typed::new(all.expr, SqlType::new(GEOMETRY, all.ty.form))];
            }
            _ if clauses.has_any() => {
                return Err(Error::new(
                    WRONG_OBJECT_TYPE,
                    format!("{name} is not an aggregate function"),
                ));
            }
            [text] if ["hstore", "point"].contains(&name) && text.ty.form.is_string() => {
                let ty = self.usual(if name == "point" { pg::POINT } else { pg::HSTORE });
                return self.cast_as(text.clone(), ty).map(Some);
            }
            // NULL does not make these NULL.
            [key, value] if name == "hstore" && !key.ty.is_array() && !value.ty.is_array() => {
                return self.expand(ONE_PAIR, arguments).map(Some);
            }
            [row, rest @ ..]
                if name == "st_asgeojson"
                    && rest.len() <= 2
                    && given.named.is_empty()
                    && row.ty.record_fields().is_some() =>
            {
                return self.feature(row, rest).map(Some);
            }
            [_, _] if name == "st_collect" && are_shapes => {
                return self.expand(COLLECT_TWO, arguments).map(Some);
            }
            _ => {}
        }
        let has_names = |function: &&Function| match given.named.as_slice() {
            [] => true,
            [(last, _)] => function.option == Some(last) && function.takes.len() == arguments.len(),
            _ => false,
        };
        let function = choose(name, &arguments).filter(has_names);
        self.typed_call(function.ok_or_else(|| no_function(name, &arguments))?, &arguments)
            .map(Some)
    }

    /// Analyzes `ST_AsGeoJSON(row [, column [, decimals]])`.
    fn feature(&mut self, row: &Typed, options: &[Typed]) -> Result<Typed> {
        let wanted = options.first().map_or(Some(""), Typed::text);
        let column = row.ty.record_fields().into_iter().flatten().find(|(name, ty)| match wanted {
            Some("") => ty.is(GEOMETRY) || ty.is(GEOGRAPHY),
            // A column of well-known texts may be named too.
            _ => wanted == Some(name.as_str()) && ty.form.is_string(),
        });
        let (column, _) = column.ok_or_else(|| {
            Error::new(
                INVALID_PARAMETER_VALUE,
                "the row of ST_AsGeoJSON has no known column of shapes",
            )
            .hint("name it by a constant, as in ST_AsGeoJSON(t, 'place')")
        })?;
        let decimals = options.get(1).cloned().unwrap_or_else(|| Typed::literal(FEATURE_DECIMALS));
        self.expand(FEATURE, vec![row.clone(), Typed::quoted(&column), decimals])
    }

    /// Analyzes an operator or a cast by its name; `None` if it has no such signature.
    pub(crate) fn extension_call(
        &mut self,
        name: &str,
        arguments: &[Typed],
    ) -> Result<Option<Typed>> {
        choose(name, arguments).map(|function| self.typed_call(function, arguments)).transpose()
    }

    fn typed_call(&mut self, function: &'static Function, arguments: &[Typed]) -> Result<Typed> {
        let converted = arguments
            .iter()
            .zip(function.takes)
            .map(|(value, oid)| self.convert(value.clone(), &self.usual(*oid)));
        let converted = converted.collect::<Result<_>>()?;
        let result = self.scalar(&function.implementation(), converted)?;
        Ok(result.with_type(self.usual(function.returns())))
    }

    fn is_call_of_texts(&self, name: &str, Arguments { values, named }: &Arguments) -> bool {
        let is_constructor = name.starts_with("st_geomfrom");
        let is_new = !self.state.scalar_functions().contains_key(name)
            || !named.is_empty()
            || (is_constructor && values.len() > 1)
            || values.iter().any(|value| value.ty.extension_type().is_some() || is_extent(value));
        // A column of texts keeps its results, so that older views and indexes do.
        let reads_texts = !is_constructor
            && values.iter().any(|value| value.ty.form.is_string() && value.expr.any_column_refs());
        !is_new && (reads_texts || !self.catalog.has_extension("postgis"))
    }
}
