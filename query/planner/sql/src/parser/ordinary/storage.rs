//! Reads advice for PostgreSQL's heap, vacuum and statistics. Migrations have it, and it means nothing here.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use values::error::Error;

use super::is_at_parenthesis;
use crate::parser::{Parsed, hypertables, name, object_name, take, take_all, word};

/// What the names of the parameters of tables, columns and indexes begin with.
const PARAMETERS: [&str; 11] = [
    "autosummarize",
    "autovacuum_",
    "deduplicate_items",
    "fastupdate",
    "fillfactor",
    "log_autovacuum_",
    "n_distinct",
    "pages_per_range",
    "parallel_workers",
    "toast_tuple_target",
    "vacuum_",
];

/// Returns whether an option only tunes PostgreSQL's storage.
pub(in crate::parser) fn is_parameter(name: &str) -> bool {
    PARAMETERS.iter().any(|known| name.trim_start_matches("toast.").starts_with(known))
}

/// Reads `verb (name [= value], …)`, if it comes next and is not TimescaleDB's. Returns the names.
pub(in crate::parser) fn parameters(p: &mut Parser<'_>, verb: &str) -> Parsed<Vec<String>> {
    let mut names = Vec::new();
    if !is_at_parenthesis(p, 1) || hypertables::follow_next_word(p) || !take(p, verb) {
        return Ok(names);
    }
    p.advance_token();
    while names.is_empty() || p.consume_token(&Token::Comma) {
        let name = object_name(p)?.join(".");
        let is_without_oids = name == "oids" && word(p, 1) == "FALSE";
        if !is_without_oids && !is_parameter(&name) {
            return Err(Error::unsupported(format!("the parameter \"{name}\""))
                .hint(if name == "ttl" { crate::parser::habits::RETENTION } else { "leave it out" })
                .into());
        }
        if p.consume_token(&Token::Eq) && p.next_token().token == Token::Minus {
            p.advance_token();
        }
        names.push(name);
    }
    p.expect_token(&Token::RParen)?;
    Ok(names)
}

/// Reads `TABLESPACE pg_default`, if it comes next. There is no other tablespace.
pub(in crate::parser) fn tablespace(p: &mut Parser<'_>) -> Parsed<()> {
    if !take(p, "TABLESPACE") {
        return Ok(());
    }
    match name(p)?.as_str() {
        "pg_default" => Ok(()),
        other => Err(Error::unsupported(format!("the tablespace \"{other}\""))
            .hint("use pg_default, or leave it out")
            .into()),
    }
}

/// Takes such an action of ALTER TABLE, if one comes next.
pub(in crate::parser) fn action(p: &mut Parser<'_>) -> Parsed<bool> {
    const PLAIN: [&[&str]; 5] = [
        &["SET", "TABLESPACE", "PG_DEFAULT"],
        &["SET", "LOGGED"],
        &["SET", "UNLOGGED"],
        &["SET", "WITHOUT", "CLUSTER"],
        &["SET", "WITHOUT", "OIDS"],
    ];
    let verb = 2 + usize::from(word(p, 1) == "COLUMN");
    let is_of_column = word(p, 0) == "ALTER"
        && ["SET", "RESET"].contains(&word(p, verb).as_str())
        && (is_at_parenthesis(p, verb + 1)
            || ["COMPRESSION", "STATISTICS", "STORAGE"].contains(&word(p, verb + 1).as_str()));
    if is_of_column {
        (0..verb).for_each(|_| p.advance_token());
        if take_all(p, &["SET", "STATISTICS"]) {
            p.parse_number()?;
            return Ok(true);
        }
        if take_all(p, &["SET", "STORAGE"]) || take_all(p, &["SET", "COMPRESSION"]) {
            return name(p).map(|_| true);
        }
    }
    if take_all(p, &["CLUSTER", "ON"]) {
        return name(p).map(|_| true);
    }
    Ok(PLAIN.iter().any(|words| take_all(p, words))
        || !parameters(p, "SET")?.is_empty()
        || !parameters(p, "RESET")?.is_empty())
}
