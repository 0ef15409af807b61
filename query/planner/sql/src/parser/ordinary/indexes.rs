//! Reads CREATE INDEX, ALTER INDEX and REINDEX.

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::calendar::DateOrder;
use model::ordinary::{KeyOrder, KeySettings};
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::Error;
use values::interval_style::IntervalStyle;
use values::time_zone::Zone;

use super::{collation, is_at_parenthesis, refused, storage};
use crate::marks::{named_ahead, with_mark};
use crate::parser::definition::{if_exists, if_not_exists, names, ordinary};
use crate::parser::{Parsed, expect, literal_string, name, object_name, take, take_all, word};
use crate::statement::Statement;
use crate::statement::ordinary::{Ddl, Exclusion, NewIndex, ObjectKind, ReindexCause};

/// Reads what follows CREATE INDEX or CREATE UNIQUE INDEX.
pub(in crate::parser) fn create(p: &mut Parser<'_>, is_unique: bool) -> Parsed<Statement> {
    let is_concurrent = take(p, "CONCURRENTLY");
    let if_not_exists = if_not_exists(p);
    let name = if word(p, 0) == "ON" && !if_not_exists { None } else { Some(name(p)?) };
    expect(p, "ON")?;
    take(p, "ONLY");
    let table = object_name(p)?;
    let method = if take(p, "USING") { method(p, is_unique)? } else { None };
    p.expect_token(&Token::LParen)?;
    let (mut keys, mut classes) = (Vec::new(), Vec::new());
    while keys.is_empty() || p.consume_token(&Token::Comma) {
        let (key, class, order) = key(p)?;
        keys.push((key, order));
        classes.push(class);
    }
    p.expect_token(&Token::RParen)?;
    let included = included(p)?;
    let nulls_are_equal = nulls_are_equal(p);
    let settings = settings(p)?;
    transaction_per_chunk(p)?;
    storage_options(p)?;
    let predicate = if take(p, "WHERE") { Some(super::marked_expression(p)?) } else { None };
    ordinary(Ddl::CreateIndex(NewIndex {
        method,
        name,
        if_not_exists,
        table,
        is_unique,
        is_concurrent,
        keys,
        classes,
        nulls_are_equal,
        included,
        predicate,
        settings,
    }))
}

/// Reads `EXCLUDE [USING method] (key WITH operator, …) [WHERE (condition)]`.
pub(super) fn exclusion(p: &mut Parser<'_>) -> Parsed<Exclusion> {
    p.advance_token();
    if take(p, "USING") {
        method(p, false)?;
    }
    p.expect_token(&Token::LParen)?;
    let (mut keys, mut overlap) = (Vec::new(), None);
    while keys.is_empty() || p.consume_token(&Token::Comma) {
        keys.push(key(p)?.0);
        expect(p, "WITH")?;
        match p.next_token().token {
            Token::Eq => {}
            Token::Overlap if overlap.is_none() => overlap = Some(keys.len() - 1),
            other => {
                return Err(refused(
                    format!("this {other} in an exclusion constraint"),
                    "use = for all keys, or && for one range",
                ));
            }
        }
    }
    p.expect_token(&Token::RParen)?;
    storage_options(p)?;
    let mut predicate = None;
    if take(p, "WHERE") {
        p.expect_token(&Token::LParen)?;
        predicate = Some(super::marked_expression(p)?);
        p.expect_token(&Token::RParen)?;
    }
    if super::timing(p)? != model::ordinary::Timing::NotDeferrable {
        return Err(refused("a deferrable exclusion constraint", "leave DEFERRABLE out"));
    }
    Ok(Exclusion { keys, overlap, predicate })
}

/// Takes TimescaleDB's `WITH (timescaledb.transaction_per_chunk)`, which concerns only its locks.
fn transaction_per_chunk(p: &mut Parser<'_>) -> Parsed<()> {
    if is_at_parenthesis(p, 1) && word(p, 4) == "TRANSACTION_PER_CHUNK" && take(p, "WITH") {
        p.parse_expr()?;
    }
    Ok(())
}

/// Reads `WITH (cnosdb.setting = 'value', …)`, if it comes next. The others have their defaults.
fn settings(p: &mut Parser<'_>) -> Parsed<Option<KeySettings>> {
    if !(is_at_parenthesis(p, 1) && word(p, 2) == "CNOSDB" && take(p, "WITH")) {
        return Ok(None);
    }
    p.advance_token();
    let mut settings = KeySettings::default();
    loop {
        let option = object_name(p)?.join(".");
        p.expect_token(&Token::Eq)?;
        let value = literal_string(p)?;
        let (setting, checked) = match option.as_str() {
            "cnosdb.time_zone" => {
                (&mut settings.time_zone, Zone::named(&value).map(|zone| zone.arrow().to_owned()))
            }
            "cnosdb.date_order" => {
                (&mut settings.date_order, DateOrder::named(&value).map(|it| it.name().to_owned()))
            }
            "cnosdb.interval_style" => {
                (&mut settings.interval_style, IntervalStyle::named(&value).map(|_| value.clone()))
            }
            _ => {
                let hint = "use cnosdb.time_zone, cnosdb.date_order or cnosdb.interval_style";
                return Err(refused(format!("the parameter \"{option}\""), hint));
            }
        };
        let invalid = format!("invalid value for parameter \"{option}\": \"{value}\"");
        *setting = checked.ok_or_else(|| Error::new(INVALID_PARAMETER_VALUE, invalid))?;
        if !p.consume_token(&Token::Comma) {
            p.expect_token(&Token::RParen)?;
            return Ok(Some(settings));
        }
    }
}

/// Reads `REINDEX {INDEX | TABLE} [CONCURRENTLY] name`.
pub(in crate::parser) fn reindex(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let kind = match word(p, 0).as_str() {
        "INDEX" => ObjectKind::Index,
        "TABLE" => ObjectKind::Table,
        _ => return Err(refused("this form of REINDEX", "write REINDEX INDEX or REINDEX TABLE")),
    };
    p.advance_token();
    take(p, "CONCURRENTLY");
    ordinary(Ddl::Reindex { kind, name: object_name(p)?, cause: ReindexCause::Statement })
}

/// Reads the method of an index. Returns it unless a B-tree does its work.
fn method(p: &mut Parser<'_>, is_unique: bool) -> Parsed<Option<String>> {
    match name(p)?.as_str() {
        "btree" => Ok(None),
        "hash" | "brin" if !is_unique => Ok(None),
        method @ ("gin" | "gist" | "spgist") if !is_unique => Ok(Some(method.to_owned())),
        other => Err(refused(format!("index method {other}"), "use btree, or leave USING out")),
    }
}

/// Reads a key with its operator class and its order.
fn key(p: &mut Parser<'_>) -> Parsed<(ast::Expr, Option<String>, KeyOrder)> {
    let key = if is_at_parenthesis(p, 0) || is_at_parenthesis(p, 1) {
        let mark = named_ahead(p);
        with_mark(p.parse_prefix()?, mark)
    } else if p.peek_nth_token_ref(1).token == Token::Period && is_at_parenthesis(p, 3) {
        let (mark, function) = (named_ahead(p), p.parse_object_name(false)?);
        with_mark(p.parse_function(function)?, mark)
    } else {
        ast::Expr::Identifier(p.parse_identifier()?)
    };
    collation(p)?;
    let is_word = matches!(p.peek_token_ref().token, Token::Word(_));
    let has_class = is_word && !["ASC", "DESC", "NULLS", "WITH"].contains(&word(p, 0).as_str());
    let class = if has_class { object_name(p)?.pop() } else { None };
    if let Some(class) = &class {
        if !class.ends_with("_ops") {
            let message =
                format!("operator class \"{class}\" does not exist for access method \"btree\"");
            return Err(Error::new("42704", message).into());
        }
        // Such as the `(siglen = 32)` of `gist_trgm_ops`.
        if p.consume_token(&Token::LParen) {
            p.parse_comma_separated(Parser::parse_sql_option)?;
            p.expect_token(&Token::RParen)?;
        }
    }
    let is_descending = !take(p, "ASC") && take(p, "DESC");
    let has_nulls_first =
        take_all(p, &["NULLS", "FIRST"]) || (!take_all(p, &["NULLS", "LAST"]) && is_descending);
    Ok((key, class, KeyOrder { is_descending, has_nulls_first }))
}

/// Reads `NULLS [NOT] DISTINCT`, if it comes next. Returns whether it has NOT.
pub(super) fn nulls_are_equal(p: &mut Parser<'_>) -> bool {
    !take_all(p, &["NULLS", "DISTINCT"]) && take_all(p, &["NULLS", "NOT", "DISTINCT"])
}

/// Reads `INCLUDE (column, …)`, if it comes next.
pub(super) fn included(p: &mut Parser<'_>) -> Parsed<Vec<String>> {
    if take(p, "INCLUDE") { names(p) } else { Ok(Vec::new()) }
}

/// Takes the advice for PostgreSQL's storage that may follow the columns of an index.
pub(super) fn storage_options(p: &mut Parser<'_>) -> Parsed<()> {
    storage::parameters(p, "WITH")?;
    if word(p, 2) == "TABLESPACE" {
        take_all(p, &["USING", "INDEX"]);
    }
    storage::tablespace(p)
}

/// Reads what follows ALTER INDEX.
pub(in crate::parser) fn alter(p: &mut Parser<'_>) -> Parsed<Statement> {
    let (if_exists, index) = (if_exists(p), object_name(p)?);
    if !take_all(p, &["RENAME", "TO"]) {
        return Err(refused("ALTER INDEX without RENAME TO", "drop the index and create it again"));
    }
    ordinary(Ddl::RenameIndex { name: index, if_exists, to: name(p)? })
}
