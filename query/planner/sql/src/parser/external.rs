//! Reads CREATE EXTERNAL TABLE, as DataFusion writes it.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use values::error::{Error, Result};

use crate::parser::definition::{if_not_exists, names};
use crate::parser::{Parsed, expect, literal_string, name, object_name, skip, take_all, word};
use crate::statement::definition::{Definition, NewExternal};
use crate::statement::{FileOptions, Statement};

/// The options that say how CSV and JSON are read.
const READING: [&str; 17] = [
    "delimiter",
    "quote",
    "escape",
    "null",
    "encoding",
    "skip",
    "comment",
    "trim",
    "names",
    "decimal_separator",
    "thousands",
    "dateformat",
    "timestampformat",
    "precision",
    "auto_detect",
    "union_by_name",
    "normalize_names",
];

/// Reads what stands behind CREATE EXTERNAL.
pub(super) fn create(p: &mut Parser<'_>) -> Parsed<Statement> {
    expect(p, "TABLE")?;
    let if_not_exists = if_not_exists(p);
    let name = object_name(p)?;
    let (columns, constraints) = p.parse_columns()?;
    if !constraints.is_empty() {
        return Err(Error::unsupported("a constraint of an external table").into());
    }
    let (mut format, mut url, mut partitions) = (Vec::new(), None, Vec::new());
    let (mut header, mut reached) = ("false".to_owned(), Vec::new());
    loop {
        let put = |name: &str, value: String| (name.to_owned(), value);
        if take_all(p, &["STORED", "AS"]) {
            format.push(put("type", self::name(p)?));
        } else if take_all(p, &["LOCATION"]) {
            url = Some(literal_string(p)?);
        } else if take_all(p, &["WITH", "HEADER", "ROW"]) {
            "true".clone_into(&mut header);
        } else if take_all(p, &["DELIMITER"]) {
            format.push(put("delimiter", literal_string(p)?));
        } else if take_all(p, &["COMPRESSION", "TYPE"]) {
            format.push(put("file_compression_type", self::name(p)?));
        } else if take_all(p, &["PARTITIONED", "BY"]) {
            partitions = names(p)?;
        } else if take_all(p, &["OPTIONS"]) {
            options(p, (&mut format, &mut reached), &mut header)?;
        } else if word(p, 0) == "WITH" {
            return Err(Error::unsupported("WITH ORDER").into());
        } else {
            break;
        }
    }
    if !format.iter().any(|(name, _)| name == "type") {
        return Err(Error::syntax("CREATE EXTERNAL TABLE needs STORED AS").into());
    }
    let url = url.ok_or_else(|| Error::syntax("CREATE EXTERNAL TABLE needs LOCATION"))?;
    format.push(("with_header".to_owned(), header));
    let options = reached;
    let new = NewExternal { name, if_not_exists, columns, url, format, partitions, options };
    Ok(Statement::Definition(Box::new(Definition::CreateExternal(new))))
}

/// Reads `('name' 'value', …)`.
fn options(
    p: &mut Parser<'_>,
    (format, reached): (&mut FileOptions, &mut FileOptions),
    header: &mut String,
) -> Parsed<()> {
    p.expect_token(&Token::LParen)?;
    while !p.consume_token(&Token::RParen) {
        let is_word = matches!(p.peek_token_ref().token, Token::Word(_));
        let option = if is_word { name(p)? } else { literal_string(p)? };
        skip(p, &Token::Eq);
        let value = literal_string(p)?;
        add_option(&option, value, format, reached, header)?;
        skip(p, &Token::Comma);
    }
    Ok(())
}

/// Sorts an option of an external table into those of its format and those of its store.
///
/// # Errors
/// 0A000 for an unknown option.
pub fn add_option(
    option: &str,
    value: String,
    format: &mut FileOptions,
    store: &mut FileOptions,
    header: &mut String,
) -> Result<()> {
    match option.strip_prefix("format.").unwrap_or(option) {
        "has_header" | "with_header" | "header" => *header = value.to_ascii_lowercase(),
        name if READING.contains(&name) => format.push((name.to_owned(), value)),
        "compression" => format.push(("file_compression_type".to_owned(), value)),
        "region" | "endpoint_url" | "gcs_base_url" | "account" => {
            store.push((option.to_owned(), value));
        }
        _ => {
            let message = format!("option '{option}' of an external table");
            let hint = format!(
                "options are header, compression, {}, region, endpoint_url, gcs_base_url, account; keys are not kept",
                READING.join(", ")
            );
            return Err(Error::unsupported(message).hint(hint));
        }
    }
    Ok(())
}
