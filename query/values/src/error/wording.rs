//! Messages of DataFusion's planner in PostgreSQL's words, with its SQLSTATEs. The planner's errors carry nothing but text.

use std::sync::LazyLock;

use regex::{Captures, Regex};

use crate::error::{Error, pg_type};

/// What `%` matches in a pattern: a type as Arrow writes it.
const TYPE: &str = r"([A-Z]\w*(?:\(.*?\)+)?)";

/// A pattern, the SQLSTATE, and the message. In it `%1` is the first group as a type, and `$1` as it is.
const WORDINGS: &[(&str, &str, &str)] = &[
    (
        r"logical boolean operation % (\w+) %",
        "42804",
        "arguments of $2 must be type boolean, not %1 and %3",
    ),
    (
        r"^Cannot (?:coerce|infer|get result).*? (?:expression|operation) % (\S+|IS .*FROM) %",
        "42883",
        "operator does not exist: %1 $2 %3",
    ),
    (r"common type to coerce % and % in (\w+)", "42883", "operator does not exist: %1 $3 %2"),
    (r"compatible types to compare % with \[%", "42883", "operator does not exist: %1 = %2"),
    (r"coerce types % and % in BETWEEN", "42883", "operator does not exist: %1 >= %2"),
    (r"^Unary operator '(.)' only", "42883", "operator $1 needs a number or an interval"),
    (
        r"^Unary operator 'NOT' .* got %",
        "42804",
        "argument of NOT must be type boolean, not type %1",
    ),
    (
        r"non-boolean predicate .* returning %",
        "42804",
        "argument of WHERE must be type boolean, not type %1",
    ),
    (r"argument types 'coalesce\(%, %[,)]", "42804", "COALESCE types %1 and %2 cannot be matched"),
    (r"coerce then \(%[,)].* else \(%\) to", "42804", "CASE types %2 and %1 cannot be matched"),
    (
        r"inputs for Union: .* type %, but .* type %",
        "42804",
        "UNION types %1 and %2 cannot be matched",
    ),
    (r"^Unsupported CAST from % to %", "42846", "cannot cast type %1 to %2"),
    (
        r"^Aggregate functions are not allowed in the (\w+)",
        "42803",
        "aggregate functions are not allowed in $1",
    ),
    (
        r"^Aggregate function calls cannot be nested",
        "42803",
        "aggregate function calls cannot be nested",
    ),
    (
        r"support logical expression WindowFunction",
        "42P20",
        "window functions are allowed only in SELECT and ORDER BY",
    ),
    (
        r"support logical expression (\w+)",
        "0A000",
        "this kind of expression ($1) is not supported in this clause",
    ),
    (
        r"^Correlated scalar subquery can only",
        "0A000",
        "a subquery that reads both sides of an outer join is not supported",
    ),
    (
        r"^Order by column out of bounds, specified: (\d+)",
        "42P10",
        "ORDER BY position $1 is not in select list",
    ),
    (
        r"^Cannot find column with position (\d+)",
        "42P10",
        "GROUP BY position $1 is not in select list",
    ),
    (
        r"^For SELECT DISTINCT, ORDER BY",
        "42P10",
        "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
    ),
    (
        r"^async functions should not",
        "0A000",
        "locks and signals are supported only in SELECT and WHERE",
    ),
    (r"^LIMIT must be >= ?0", "2201W", "LIMIT must not be negative"),
    (r"^OFFSET must be >= ?0", "2201X", "OFFSET must not be negative"),
];

static PATTERNS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    let patterns = WORDINGS.iter().map(|(pattern, ..)| Regex::new(&pattern.replace('%', TYPE)));
    patterns.map(|pattern| pattern.expect("the patterns are constants")).collect()
});

/// Returns PostgreSQL's error for a message of the planner, if it is a known one.
pub(super) fn reworded(message: &str) -> Option<Error> {
    PATTERNS.iter().zip(WORDINGS).find_map(|(pattern, &(_, sqlstate, wording))| {
        Some(Error::new(sqlstate, filled(wording, &pattern.captures(message)?)))
    })
}

fn filled(wording: &str, groups: &Captures<'_>) -> String {
    let mut message = wording.to_owned();
    for at in 1..groups.len() {
        message = message.replace(&format!("%{at}"), &pg_type(&groups[at]));
        message = message.replace(&format!("${at}"), &groups[at]);
    }
    message
}
