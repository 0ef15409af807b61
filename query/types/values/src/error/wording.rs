//! Refusals of DataFusion's optimizer and executor in PostgreSQL's words, with its SQLSTATEs. They carry nothing but text.

use std::sync::LazyLock;

use regex::{Captures, Regex};

use crate::error::{Error, pg_type};

/// What `%` matches in a pattern: a type as Arrow writes it.
const TYPE: &str = r"([A-Z]\w*(?:\(.*?\)+)?)";

/// A pattern, the SQLSTATE, and the message. In it `%1` is the first group as a type, and `$1` as it is.
const WORDINGS: &[(&str, &str, &str)] = &[
    (r"^Unsupported CAST from % to %", "42846", "cannot cast type %1 to %2"),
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
        r"^async functions should not",
        "0A000",
        "locks and signals are supported only in SELECT and WHERE",
    ),
    (r"^(Int\d+)Array overflow on abs", "22003", "%1 out of range"),
    (r"^Signed integer overflow in", "22003", "bigint out of range"),
    (r"^value of \S+ is out of range %", "22003", "%1 out of range"),
    (
        r"^Cannot cast to Decimal\d+\(.*Overflowing on -?(?:NaN|inf)",
        "0A000",
        "a numeric that is NaN or infinite is not supported",
    ),
    (r"^Cannot cast to Decimal\d+\(.*Overflowing on", "22003", "numeric field overflow"),
    (
        r"^Timestamp out of range|^Cannot cast \w+ value \S+ to Timestamp",
        "22008",
        "timestamp out of range",
    ),
    (r"^(\w+) does not support: %", "0A000", "unit \"$1\" not supported for type %2"),
    (r"^Encountered non UTF-8 data", "22021", "invalid byte sequence for encoding \"UTF8\""),
    (
        r"^There is only support Literal types",
        "0A000",
        "a count of rows that is no constant is not supported in a window function",
    ),
    (
        r"^Aggregate can not be used as a sliding accumulator.*implemented: (\w+)",
        "0A000",
        "$1 over a frame whose start moves is not supported",
    ),
    (
        r"^Nested comparison",
        "0A000",
        "this comparison of rows or of arrays within arrays is not supported",
    ),
    (r"^array_element got invalid index", "22003", "integer out of range"),
];

static PATTERNS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    let patterns = WORDINGS.iter().map(|(pattern, ..)| Regex::new(&pattern.replace('%', TYPE)));
    patterns.map(|pattern| pattern.expect("the patterns are constants")).collect()
});

/// Returns PostgreSQL's error for a message of a library, if it is a known one.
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
