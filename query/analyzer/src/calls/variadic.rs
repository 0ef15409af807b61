//! `f(a, VARIADIC array)`: the elements of an array as the last arguments of a call.

use datafusion::sql::sqlparser::ast;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::Clauses;
use crate::analyzer::Analyzer;
use crate::errors::wrong_argument;
use crate::typed::Typed;

/// Each variadic function, how many arguments come before its array, and what it is of a computed array.
const FUNCTIONS: [(&str, usize, Option<&str>); 13] = [
    ("concat", 0, Some("array_to_string($1::text[], '')")),
    ("concat_ws", 1, Some("array_to_string($2::text[], $1)")),
    ("format", 1, None),
    ("json_build_array", 0, None),
    ("json_build_object", 0, None),
    ("json_extract_path", 1, Some("$1::json #> $2")),
    ("json_extract_path_text", 1, Some("$1::json #>> $2")),
    ("jsonb_build_array", 0, Some("to_jsonb($1)")),
    ("jsonb_build_object", 0, None),
    ("jsonb_extract_path", 1, Some("$1::jsonb #> $2")),
    ("jsonb_extract_path_text", 1, Some("$1::jsonb #>> $2")),
    ("num_nonnulls", 0, Some("cardinality(array_remove($1, NULL))")),
    ("num_nulls", 0, Some("(cardinality($1) - cardinality(array_remove($1, NULL)))::integer")),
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
        match (Self::elements(&array), computed) {
            (Some(elements), _) if !elements.is_empty() || computed.is_none() => {
                self.function(called, [arguments, elements].concat())
            }
            (_, Some(text)) if array.ty.dimensions() == 1 && array.ty.base != pg::BOOL => {
                arguments.push(array);
                self.expand(text, arguments)
            }
            _ if array.is_null() && called == "format" => self.function(called, arguments),
            _ if array.is_null() => Typed::null_of(self.function(called, arguments)?.ty),
            _ => Err(Error::unsupported(format!("{called} with VARIADIC of this computed array"))),
        }
        .map(Some)
    }
}
