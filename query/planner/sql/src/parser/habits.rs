//! Hints for syntax errors that come from the habits of other time-series databases.

use datafusion::sql::sqlparser::tokenizer::Token;
use values::error::Error;

const UNITS: [(&str, &str); 8] = [
    ("ns", "nanosecond"),
    ("us", "microsecond"),
    ("ms", "millisecond"),
    ("s", "second"),
    ("m", "minute"),
    ("h", "hour"),
    ("d", "day"),
    ("w", "week"),
];

/// How to keep rows only for some time.
pub(super) const RETENTION: &str = "write ALTER TABLE name SET (ttl = '7d'), which is the same as \
    add_retention_policy, or set the TTL of the database by ALTER DATABASE name SET TTL '7d'";

/// Says what to write instead, if a syntax error lies in a duration such as `1h`.
pub(super) fn explained(error: Error, text: &str) -> Error {
    match error.position.and_then(|position| hint(text, position)) {
        Some(hint) => error.hint(hint),
        None => error,
    }
}

fn hint(text: &str, position: usize) -> Option<String> {
    let mut rest = text.char_indices().skip(position.checked_sub(1)?);
    let end = rest.find(|(_, one)| !one.is_ascii_alphanumeric()).map_or(text.len(), |(at, _)| at);
    let tokens = super::tokens(&text[..end]).ok()?;
    let mut backwards = tokens.iter().rev().map(|one| &one.token);
    let (Token::Word(unit), Token::Number(count, _)) = (backwards.next()?, backwards.next()?)
    else {
        return None;
    };
    let (_, unit) = UNITS.iter().find(|(short, _)| *short == unit.value)?;
    let span = format!("'{count} {unit}{}'", if count == "1" { "" } else { "s" });
    let mut before = backwards.filter(|token| !matches!(token, Token::Whitespace(_)));
    let lead = before.nth(1).map(|token| token.to_string().to_ascii_lowercase());
    let is_grouping = lead.as_deref() == Some("sample")
        || (lead.as_deref() == Some("time") && text[end..].trim_start().starts_with([')', ',']));
    Some(match is_grouping {
        true => format!("select time_bucket({span}, time), and GROUP BY it"),
        false => format!("write INTERVAL {span}"),
    })
}
