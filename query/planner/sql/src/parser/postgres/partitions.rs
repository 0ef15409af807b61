//! Reads PARTITION BY, PARTITION OF, ATTACH PARTITION and DETACH PARTITION.

use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::partitions::Strategy;
use model::sqlstate::{INVALID_OBJECT_DEFINITION, INVALID_TABLE_DEFINITION};
use values::error::Error;

use crate::parser::definition::{if_exists, if_not_exists};
use crate::parser::ordinary::{elements, refused};
use crate::parser::{
    Parsed, attempt, expect, name, object_name, rest, tables, take, take_all, word,
};
use crate::statement::partitions::{NewBounds, NewParent, ParentColumns, PartitionStatement};
use crate::statement::postgres::PostgresStatement;

/// Returns whether the next CREATE or ALTER is about partitions.
pub(super) fn is_next(p: &Parser<'_>) -> bool {
    let (mut depth, mut words) = (0_usize, Vec::new());
    for token in rest(p) {
        match token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            Token::Word(word) if depth == 0 && word.quote_style.is_none() => {
                words.push(word.value.to_ascii_uppercase())
            }
            _ => {}
        }
    }
    let words: Vec<_> = words.iter().map(String::as_str).take_while(|word| *word != "AS").collect();
    words.windows(2).any(|pair| match words[0] {
        "CREATE" => matches!(pair, ["PARTITION", "BY" | "OF"]),
        _ => matches!(pair, ["ATTACH" | "DETACH", "PARTITION"]),
    })
}

pub(super) fn statement(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    let statement = if take(p, "CREATE") { create(p)? } else { alter(p)? };
    Ok(PostgresStatement::Partition(Box::new(statement)))
}

fn create(p: &mut Parser<'_>) -> Parsed<PartitionStatement> {
    take(p, "UNLOGGED");
    expect(p, "TABLE")?;
    let (if_not_exists, name) = (if_not_exists(p), object_name(p)?);
    if take_all(p, &["PARTITION", "OF"]) {
        let parent = object_name(p)?;
        if p.consume_token(&Token::LParen) {
            return Err(refused(
                "a partition's own default or constraint",
                "put it on the partitioned table",
            ));
        }
        let bounds = bounds(p)?;
        if word(p, 0) == "PARTITION" {
            return Err(refused("a sub-partition", "partition by one column"));
        }
        tables::using(p)?;
        tables::refuse_clauses(p)?;
        return Ok(PartitionStatement::Create { name, if_not_exists, parent, bounds });
    }
    p.expect_token(&Token::LParen)?;
    // The note of a dump puts the storage before PARTITION BY.
    let (kind, columns) = if word(p, 0) == "LIKE" {
        (None, ParentColumns::Like(tables::like(p)?))
    } else {
        let table = elements(p, name.clone())?;
        let table = tables::with_storage(p, table)?;
        (table.kind, ParentColumns::Listed(Box::new(table)))
    };
    let (strategy, key) = key(p)?;
    let kind = tables::using(p)?.or(kind);
    tables::refuse_clauses(p)?;
    Ok(PartitionStatement::CreateParent(NewParent {
        name,
        if_not_exists,
        columns,
        kind,
        strategy,
        key,
    }))
}

fn key(p: &mut Parser<'_>) -> Parsed<(Strategy, String)> {
    expect(p, "PARTITION")?;
    expect(p, "BY")?;
    let strategy = match name(p)?.as_str() {
        "range" => Strategy::Range,
        "list" => Strategy::List,
        other => {
            return Err(refused(
                format!("PARTITION BY {}", other.to_uppercase()),
                "use RANGE or LIST",
            ));
        }
    };
    p.expect_token(&Token::LParen)?;
    match attempt(p, name) {
        Ok(column) if p.consume_token(&Token::RParen) => Ok((strategy, column)),
        _ => Err(refused(
            "a partition key with several columns, an expression or options",
            "name one column",
        )),
    }
}

fn alter(p: &mut Parser<'_>) -> Parsed<PartitionStatement> {
    let is_index = super::head(p) == "INDEX";
    let (if_exists, parent) = (if_exists(p), object_name(p)?);
    if !is_index && take_all(p, &["DETACH", "PARTITION"]) {
        let name = object_name(p)?;
        if !take(p, "CONCURRENTLY") && take(p, "FINALIZE") {
            return Err(refused(
                "DETACH PARTITION … FINALIZE",
                "leave it out: no DETACH is left half done",
            ));
        }
        return Ok(PartitionStatement::Alter { parent, if_exists, name, bounds: None });
    }
    expect(p, "ATTACH")?;
    expect(p, "PARTITION")?;
    let name = object_name(p)?;
    Ok(match is_index {
        true => PartitionStatement::AttachIndex { parent, name },
        false => PartitionStatement::Alter { parent, if_exists, name, bounds: Some(bounds(p)?) },
    })
}

fn bounds(p: &mut Parser<'_>) -> Parsed<NewBounds> {
    if take(p, "DEFAULT") {
        return Ok(NewBounds::Default);
    }
    expect(p, "FOR")?;
    expect(p, "VALUES")?;
    if take(p, "WITH") {
        return Err(refused("a hash partition", "use RANGE or LIST"));
    }
    if take(p, "IN") {
        p.expect_token(&Token::LParen)?;
        let values = p.parse_comma_separated(Parser::parse_expr)?;
        p.expect_token(&Token::RParen)?;
        return Ok(NewBounds::List(values));
    }
    Ok(NewBounds::Range(limit(p, "FROM", "MINVALUE")?, limit(p, "TO", "MAXVALUE")?))
}

/// Reads one end of a range.
fn limit(p: &mut Parser<'_>, keyword: &str, unlimited: &str) -> Parsed<Option<Box<Expr>>> {
    expect(p, keyword)?;
    p.expect_token(&Token::LParen)?;
    let value = if take(p, unlimited) {
        None
    } else if take(p, "MINVALUE") || take(p, "MAXVALUE") {
        let error =
            Error::new(INVALID_OBJECT_DEFINITION, "empty range bound specified for partition");
        return Err(error.hint(format!("write {keyword} ({unlimited})")).into());
    } else {
        Some(Box::new(p.parse_expr()?))
    };
    if p.consume_token(&Token::Comma) {
        let message = format!("{keyword} must specify exactly one value per partitioning column");
        return Err(Error::new(INVALID_TABLE_DEFINITION, message).into());
    }
    p.expect_token(&Token::RParen)?;
    Ok(value)
}
