//! Reads TimescaleDB's options of a table, after WITH, SET or RESET.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::hypertable::{INTEGER_NOW, UPSERT};
use model::sqlstate::INVALID_PARAMETER_VALUE;
use model::time::{DAY_NS, SECOND_NS, Span, parse_span};
use values::error::Error;

use crate::dialect::DIALECT;
use crate::parser::{Parsed, name, object_name};
use crate::statement::ordinary::HypertableOptions;

/// Options that are kept as they are written. Storage compresses all rows, and keeps them in the order of time.
const KEPT: [&str; 16] = [
    INTEGER_NOW,
    meta::View::STORED_UNTIL,
    "associated_schema",
    "associated_table_prefix",
    "columnstore",
    "compress",
    "compress_chunk_interval",
    "compress_chunk_time_interval",
    "compress_index",
    "compress_orderby",
    "compress_sparse_index",
    "create_default_indexes",
    "enable_columnstore",
    "index",
    "orderby",
    "sparse_index",
];

/// The options that series tables have too. They need no prefix.
pub(super) const OF_SERIES_TABLES: [&str; 4] = ["chunk_interval", "drop_after", "series", "ttl"];

/// What the options are read for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    With,
    Set,
    Reset,
}

/// Returns whether a list of TimescaleDB's options follows the next word.
pub(super) fn follow_next_word(p: &Parser<'_>) -> bool {
    let is_prefixed = |name: &str| {
        let prefix = name.split('.').next().unwrap_or_default();
        ["timescaledb", "tsdb", UPSERT]
            .iter()
            .chain(&OF_SERIES_TABLES)
            .any(|known| known.eq_ignore_ascii_case(prefix))
    };
    p.peek_nth_token_ref(1).token == Token::LParen
        && matches!(&p.peek_nth_token_ref(2).token, Token::Word(word) if is_prefixed(&word.value))
}

/// Reads the list of options. Returns them with the option `hypertable`, if it is among them.
pub(super) fn options(p: &mut Parser<'_>, verb: Verb) -> Parsed<(HypertableOptions, Option<bool>)> {
    let (mut options, mut is_hypertable) = (HypertableOptions::default(), None);
    p.expect_token(&Token::LParen)?;
    loop {
        // pg_dump quotes the prefix and the name as one.
        let whole = object_name(p)?.join(".");
        let option = ["timescaledb.", "tsdb."].iter().find_map(|prefix| whole.strip_prefix(prefix));
        let value = if verb == Verb::Reset { None } else { Some(value(p)?) };
        let is_bare = whole == UPSERT || OF_SERIES_TABLES.contains(&whole.as_str());
        match (option.unwrap_or(if is_bare { whole.as_str() } else { "" }), value) {
            (UPSERT, value) => {
                let is_set = value.as_deref().map_or(Ok(false), is_true)?;
                options.others.push((UPSERT.to_owned(), is_set.then(|| "true".to_owned())));
            }
            ("hypertable", Some(value)) if verb == Verb::With => {
                is_hypertable = Some(is_true(&value)?);
            }
            ("partition_column" | "partitioning_column", Some(column)) if verb == Verb::With => {
                options.time = Some(column)
            }
            ("chunk_interval" | "chunk_time_interval", Some(length)) => {
                options.chunk_interval = Some(length);
            }
            ("segmentby" | "segment_by" | "compress_segmentby", columns) => {
                options.segment_by = Some(columns.as_deref().map(column_list).transpose()?);
            }
            ("series", columns) => {
                options.series = Some(columns.as_deref().map(column_list).transpose()?);
            }
            ("indexed_series", column) if verb == Verb::With => options.indexed_series = column,
            ("drop_after", age) => options.drop_after = Some(age),
            ("ttl", age) => {
                options.drop_after = Some(age.as_deref().map_or(Ok(None), ttl_as_interval)?)
            }
            ("order_by", columns) => options.others.push(("orderby".to_owned(), columns)),
            (option, value) if KEPT.contains(&option) => {
                options.others.push((option.to_owned(), value));
            }
            ("", _) if super::ordinary::storage::is_parameter(&whole) => {}
            _ => {
                let message = format!("unrecognized parameter \"{whole}\"");
                let hint = "use tsdb.hypertable, partition_column, chunk_interval or segmentby";
                return Err(Error::new(INVALID_PARAMETER_VALUE, message).hint(hint).into());
            }
        }
        if !p.consume_token(&Token::Comma) {
            p.expect_token(&Token::RParen)?;
            return Ok((options, is_hypertable));
        }
    }
}

/// Returns the interval that a duration means as the TTL of a database, where `1M` is a month and not
/// a minute; `None` for `INF`.
fn ttl_as_interval(text: &str) -> Parsed<Option<String>> {
    Ok(match parse_span(text) {
        Ok(Span::Infinite) => None,
        Ok(Span::Ns(ns)) if ns % DAY_NS == 0 => Some(format!("{} days", ns / DAY_NS)),
        Ok(Span::Ns(ns)) => Some(format!(
            "{} days {} seconds",
            ns / DAY_NS,
            (ns % DAY_NS) as f64 / SECOND_NS as f64
        )),
        Err(message) => return Err(Error::new(INVALID_PARAMETER_VALUE, message).into()),
    })
}

/// Reads `[= value]` as a string. An option without a value is true.
fn value(p: &mut Parser<'_>) -> Parsed<String> {
    if !p.consume_token(&Token::Eq) {
        return Ok("true".to_owned());
    }
    if matches!(p.peek_token_ref().token, Token::Word(_)) {
        return name(p);
    }
    let found = p.next_token();
    match &found.token {
        Token::SingleQuotedString(text)
        | Token::EscapedStringLiteral(text)
        | Token::Number(text, _) => Ok(text.clone()),
        Token::DollarQuotedString(text) => Ok(text.value.clone()),
        _ => Err(p.expected::<()>("a value", found).into()),
    }
}

/// Reads names with commas between them.
fn column_list(text: &str) -> Parsed<Vec<String>> {
    let (mut p, mut columns) = (Parser::new(&DIALECT).try_with_sql(text)?, Vec::new());
    while p.peek_token_ref().token != Token::EOF {
        if !columns.is_empty() {
            p.expect_token(&Token::Comma)?;
        }
        columns.push(name(&mut p)?);
    }
    Ok(columns)
}

fn is_true(value: &str) -> Parsed<bool> {
    match value.to_lowercase().as_str() {
        "true" | "t" | "on" | "yes" | "1" => Ok(true),
        "false" | "f" | "off" | "no" | "0" => Ok(false),
        _ => Err(Error::new(
            INVALID_PARAMETER_VALUE,
            format!("invalid value for a boolean option: {value}"),
        )
        .into()),
    }
}
