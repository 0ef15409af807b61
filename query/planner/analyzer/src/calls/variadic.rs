//! `f(a, VARIADIC array)`: the elements of an array as the last arguments of a call.

use datafusion::sql::sqlparser::ast;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::Clauses;
use crate::analyzer::Analyzer;
use crate::errors::wrong_argument;
use crate::typed::Typed;

/// Each variadic function, how many arguments come before its array, and what it is of a computed array.
const FUNCTIONS: [(&str, usize, &str); 13] = [
    ("concat", 0, "array_to_string($1::text[], '')"),
    ("concat_ws", 1, "array_to_string($2::text[], $1)"),
    ("format", 1, "__format_array($1, $2::text[])"),
    ("json_build_array", 0, "__json_build_array($1)::json"),
    ("json_build_object", 0, "__json_build_object($1)::json"),
    ("json_extract_path", 1, "$1::json #> $2"),
    ("json_extract_path_text", 1, "$1::json #>> $2"),
    ("jsonb_build_array", 0, "to_jsonb($1)"),
    ("jsonb_build_object", 0, "__json_build_object($1)::jsonb"),
    ("jsonb_extract_path", 1, "$1::jsonb #> $2"),
    ("jsonb_extract_path_text", 1, "$1::jsonb #>> $2"),
    ("num_nonnulls", 0, "cardinality(array_remove($1, NULL))"),
    ("num_nulls", 0, "(cardinality($1) - cardinality(array_remove($1, NULL)))::integer"),
];

impl Analyzer<'_> {
    /// Analyzes such a call; `None` for any other.
    pub(super) fn variadic_call(
        &mut self,
        called: &str,
        list: &[ast::FunctionArg],
    ) -> Result<Option<Typed>> {
        let [before @ .., last] = list else { return Ok(None) };
        let Some(ast::Expr::Prefixed { prefix, value }) = sql::ast::plain(last) else {
            return Ok(None);
        };
        let found = FUNCTIONS.iter().find(|known| {
            (known.0, known.1) == (called, before.len()) && prefix.value == "VARIADIC"
        });
        let (.., computed) = found
            .ok_or_else(|| Error::unsupported(format!("{prefix} at this place of {called}")))?;
        let (mut arguments, mut array) =
            (self.arguments(called, before, &mut Clauses::default())?, self.expr(value)?);
        if array.ty.is_unknown() {
            array = self.convert(array, &self.usual(pg::TEXT_ARRAY))?;
        }
        if !array.ty.is_array() {
            return Err(wrong_argument("VARIADIC", "array", &array.ty));
        }
        self.is_specific = true;
        match Self::elements(&array) {
            Some(elements) if !elements.is_empty() => {
                self.function(called, [arguments, elements].concat())
            }
            _ if array.ty.dimensions() == 1 && array.ty.base != pg::BOOL => {
                arguments.push(if called.contains("_build_") {
                    self.as_document_value(array)?
                } else {
                    self.padded(array)?
                });
                self.expand(computed, arguments)
            }
            _ if array.is_null() && called == "format" => self.function(called, arguments),
            _ if array.is_null() => Typed::null_of(self.function(called, arguments)?.ty),
            _ => Err(Error::unsupported(format!("{called} with VARIADIC of this computed array"))),
        }
        .map(Some)
    }
}
