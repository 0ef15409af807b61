//! Explains syntax errors that come from the habits of other time-series databases, or from SQL/XML.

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

/// The functions of SQL/XML whose arguments have a syntax of their own.
const XML_FORMS: [&str; 7] =
    ["xmlelement", "xmlexists", "xmlforest", "xmlparse", "xmlpi", "xmlroot", "xmlserialize"];

/// Says what to write instead, if a syntax error lies in a duration such as `1h`, or in SQL/XML.
pub(super) fn explained(error: Error, text: &str) -> Error {
    if let Some(form) = xml_form(text) {
        return Error::unsupported(form).hint("keep XML as text, or use jsonb");
    }
    match error.position.and_then(|position| hint(text, position)) {
        Some(hint) => error.hint(hint),
        None => error,
    }
}

fn xml_form(text: &str) -> Option<String> {
    let mut tokens = super::tokens(text).ok()?;
    tokens.retain(|one| !matches!(one.token, Token::Whitespace(_)));
    let is = |token: &Token, name: &str| matches!(token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(name));
    tokens.array_windows().find_map(|[first, second]| {
        if is(&first.token, "is") && is(&second.token, "document") {
            return Some("IS DOCUMENT".to_owned());
        }
        let form = XML_FORMS.iter().find(|form| is(&first.token, form))?;
        (second.token == Token::LParen).then(|| form.to_uppercase())
    })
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
