//! Parameters as front ends get them: values that are texts, placeholders that have names, and InfluxDB 3's SQL.

pub(crate) mod declared;
pub mod input;
pub(crate) mod places;
pub(crate) mod zones;

use datafusion::sql::sqlparser::tokenizer::{Location, Span, Token, Tokenizer, Word};
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use session::Session;
use sql::dialect::Postgres;
use values::error::{Error, Result};
use values::quoting;

/// The longest query whose placeholders are numbered.
const QUERY_BYTES_MAX: usize = 1 << 20;
const IOX: &str = "iox";

/// A column's type by Arrow's name. Only unsigned fields are `numeric` in tables of line protocol.
const ARROW_TYPE: &str = "CASE data_type WHEN 'double precision' THEN 'Float64' WHEN 'bigint' THEN 'Int64' \
    WHEN 'numeric' THEN 'UInt64' WHEN 'boolean' THEN 'Boolean' WHEN 'text' THEN 'Utf8' \
    WHEN 'timestamp with time zone' THEN 'Timestamp(Nanosecond, None)' ELSE data_type END AS data_type";

/// Replaces placeholders such as `$host` by `$1`, `$2` and so on. Returns the new text, and the name
/// for each number.
///
/// # Errors
/// 42601 for a string that does not end, 54000 for a query that is too long.
pub fn number_placeholders(text: &str) -> Result<(String, Vec<String>)> {
    if text.len() > QUERY_BYTES_MAX {
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, "statement is longer than 1 MiB"));
    }
    let tokens = Tokenizer::new(&Postgres, text).tokenize_with_location();
    let tokens = tokens.map_err(|error| Error::parser(&error.into(), text))?;
    let placeholders = || {
        tokens.iter().filter_map(|token| match &token.token {
            Token::Placeholder(name) => Some((name.strip_prefix('$')?, token.span)),
            _ => None,
        })
    };
    let mut names: Vec<&str> = placeholders().map(|(name, _)| name).collect();
    names.sort_unstable();
    names.dedup();
    let number = |name: &str| format!("${}", names.partition_point(|other| *other <= name));
    let numbered = with_edits(text, placeholders().map(|(name, span)| (span, number(name))));
    Ok((numbered, names.into_iter().map(str::to_owned).collect()))
}

/// Puts the session's database where a query names `iox`, the one schema of InfluxDB 3: before the name of a table,
/// and in `table_schema = 'iox'`. A database of that name keeps its meaning.
pub fn without_iox(session: &Session, text: &str) -> String {
    if text.len() > QUERY_BYTES_MAX || !text.contains(IOX) || session.user_database(IOX).is_ok() {
        return text.to_owned();
    }
    let mut tokens = Tokenizer::new(&Postgres, text).tokenize_with_location().unwrap_or_default();
    tokens.retain(|one| !matches!(one.token, Token::Whitespace(_)));
    let is = |word: &Word, wanted: &str| word.value.eq_ignore_ascii_case(wanted);
    let (database, mut edits) = (session.database_name(), Vec::new());
    // `extract(hour FROM iox.time)` reads a table or an alias of that name.
    let is_iox = |token: &Token| matches!(token, Token::Word(word) if is(word, IOX));
    let follows = |at: usize| tokens.get(at + 1).map(|next| &next.token);
    let is_alias = (0..tokens.len())
        .any(|at| is_iox(&tokens[at].token) && follows(at) != Some(&Token::Period));
    for [first, second, third] in tokens.array_windows() {
        match (&first.token, &second.token, &third.token) {
            (_, schema, Token::Period) if is_iox(schema) && !is_alias => {
                edits.push((second.span, quoting::name(&database)));
            }
            (Token::Word(column), Token::Eq, Token::SingleQuotedString(value))
                if is(column, "table_schema") && value == IOX =>
            {
                edits.push((third.span, quoting::text(&database)));
            }
            _ => {}
        }
    }
    with_edits(text, edits.into_iter())
}

/// Gives two forms of Grafana's queries their meaning in InfluxDB 3: a string that is cast to
/// `timestamp` keeps its offset, and `information_schema.columns` lists Arrow's types.
pub fn with_influxdb3_types(text: &str) -> String {
    if text.len() > QUERY_BYTES_MAX {
        return text.to_owned();
    }
    let mut tokens = Tokenizer::new(&Postgres, text).tokenize_with_location().unwrap_or_default();
    tokens.retain(|one| !matches!(one.token, Token::Whitespace(_)));
    let is = |token: &Token, wanted: &str| matches!(token, Token::Word(word) if word.value.eq_ignore_ascii_case(wanted));
    let edits = tokens.array_windows().filter_map(|[first, second, third, fourth]| {
        match (&first.token, &second.token, &third.token, &fourth.token) {
            (Token::SingleQuotedString(_), cast, name, Token::RParen)
                if is(cast, "as") && is(name, "timestamp") =>
            {
                Some((third.span, "timestamptz".to_owned()))
            }
            (Token::Comma, column, from, schema)
                if is(column, "data_type")
                    && is(from, "from")
                    && is(schema, "information_schema") =>
            {
                Some((second.span, ARROW_TYPE.to_owned()))
            }
            _ => None,
        }
    });
    with_edits(text, edits)
}

/// Replaces some spans of a text, which are in order.
fn with_edits(text: &str, edits: impl Iterator<Item = (Span, String)>) -> String {
    let (mut edited, mut at) = (String::with_capacity(text.len()), Location::new(1, 1));
    let mut ahead = edits.peekable();
    for letter in text.chars() {
        ahead.next_if(|(span, _)| span.end <= at);
        match ahead.peek() {
            Some((span, new)) if span.start == at => edited.push_str(new),
            Some((span, _)) if span.start < at => {}
            _ => edited.push(letter),
        }
        at = match letter {
            '\n' => Location::new(at.line + 1, 1),
            _ => Location::new(at.line, at.column + 1),
        };
    }
    edited
}
