//! The operators of `pg_trgm`, which are written with its functions.
//!
//! They exist only after `CREATE EXTENSION pg_trgm`, because `'5' % '2'` has another meaning without it.

use values::error::Result;

use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// For each function: the operators that compare it with its threshold, and those that give its
/// distance. The second of a pair swaps the operands.
const OPERATORS: [(&str, [&str; 2], [&str; 2]); 3] = [
    ("similarity", ["%", "%"], ["<->", "<->"]),
    ("word_similarity", ["<%", "%>"], ["<<->", "<->>"]),
    ("strict_word_similarity", ["<<%", "%>>"], ["<<<->", "<->>>"]),
];

impl Analyzer<'_> {
    /// Computes such an operator; `None` for any other.
    pub(super) fn trigram_operator(
        &mut self,
        left: &Typed,
        symbol: &str,
        right: &Typed,
    ) -> Result<Option<Typed>> {
        let is_text = |value: &Typed| value.ty.is_unknown() || value.ty.form.is_string();
        let found = OPERATORS
            .iter()
            .find(|(_, tests, distances)| tests.contains(&symbol) || distances.contains(&symbol))
            .filter(|_| is_text(left) && is_text(right) && self.catalog.has_extension("pg_trgm"));
        let Some((function, tests, distances)) = found else { return Ok(None) };
        let operands = if [tests[0], distances[0]].contains(&symbol) { "$1, $2" } else { "$2, $1" };
        let text = if tests.contains(&symbol) {
            let threshold = format!("current_setting('pg_trgm.{function}_threshold')::float8");
            format!("{function}({operands})::float8 >= {threshold}")
        } else {
            format!("(1::float8 - {function}({operands})::float8)::real")
        };
        self.expand(&text, vec![left.clone(), right.clone()]).map(Some)
    }
}
