//! What tells `citext` from `text`, whose casts, operators and functions it has otherwise.

use datafusion::logical_expr::lit;
use datafusion::sql::sqlparser::ast;
use values::error::{Error, Result};
use values::pg_type::{CITEXT, TEXT};

use crate::analyzer::Analyzer;
use crate::calls::Clauses;
use crate::typed::Typed;

/// The functions that ignore case, each with the number of its arguments before the flags.
const WITH_FLAGS: [(&str, usize); 5] = [
    ("regexp_match", 2),
    ("regexp_matches", 2),
    ("regexp_replace", 3),
    ("regexp_split_to_array", 2),
    ("regexp_split_to_table", 2),
];

/// Returns whether a function compares its arguments, and so tells a `citext` from a `text`.
pub(crate) fn compares_strings(function: &str) -> bool {
    matches!(
        function,
        "greatest" | "least" | "nullif" | "replace" | "split_part" | "strpos" | "translate"
    ) || WITH_FLAGS.iter().any(|(name, _)| *name == function)
}

impl Analyzer<'_> {
    /// Returns what a `citext` is compared by, which an index of its column holds too.
    pub(super) fn lower_case(&self, value: Typed) -> Result<Typed> {
        match value.text() {
            Some(text) => Ok(Typed::new(lit(text.to_lowercase()), self.usual(TEXT))),
            None => Ok(self.implementation("lower", vec![value])?.with_type(self.usual(TEXT))),
        }
    }

    /// Analyzes `position(part IN whole)`, which unlike `strpos` minds the case.
    pub(super) fn written_position(&mut self, whole_and_part: [&ast::Expr; 2]) -> Result<Typed> {
        let mut both = self.exprs(whole_and_part)?;
        if both[0].ty.is(CITEXT) {
            both[0].ty = self.usual(TEXT);
        }
        self.function("strpos", both)
    }

    /// Computes a function that ignores the case of its first argument; `None` for any other.
    pub(super) fn citext_call(
        &mut self,
        name: &str,
        arguments: &[Typed],
        clauses: &Clauses,
    ) -> Result<Option<Typed>> {
        let flags = WITH_FLAGS.iter().find(|(own, _)| *own == name).map(|(_, count)| *count);
        Ok(Some(match (name, arguments) {
            ("min" | "max", [value]) => self.outermost_by_key(name, value, clauses)?,
            (_, [_, second, ..]) if !second.ty.is(CITEXT) && !second.ty.is_unknown() => {
                return Ok(None);
            }
            ("strpos", [_, _]) => self
                .expand("strpos(lower($1::text), lower($2::text))::integer", arguments.to_vec())?,
            ("replace" | "split_part" | "translate", _) => {
                return Err(Error::unsupported(format!("{name} of a citext"))
                    .hint("use regexp_replace, or cast it to text, whose case counts"));
            }
            _ if let Some(count) =
                flags.filter(|count| (*count..=count + 1).contains(&arguments.len())) =>
            {
                let mut texts = arguments
                    .iter()
                    .map(|one| self.text_of(one.clone()))
                    .collect::<Result<Vec<_>>>()?;
                let given = texts.split_off(count).pop().unwrap_or_else(|| Typed::literal(""));
                texts.push(match given.text() {
                    Some(own) => Typed::quoted(&format!("i{own}")),
                    None => self.expand("'i' || $1", vec![given])?,
                });
                self.function(name, texts)?
            }
            _ => return Ok(None),
        }))
    }
}
