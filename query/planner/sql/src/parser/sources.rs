//! Reads CREATE, ALTER and DROP of a SOURCE or a SUBSCRIPTION, and TRY SOURCE.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::sqlstate;
use values::error::Error;

use crate::parser::definition::{definition, if_exists, if_not_exists};
use crate::parser::files::file_options;
use crate::parser::{Parsed, expect, literal_string, name, object_name, take, word};
use crate::statement::sources::{NewSource, QUERY, SourceAction, SourceStatement, SourceTrial};
use crate::statement::{Definition, Statement};

pub(super) fn statement(p: &mut Parser<'_>) -> Parsed<Statement> {
    let (verb, is_subscription) = (word(p, 0), word(p, 1) == "SUBSCRIPTION");
    if verb == "TRY" {
        return trial(p);
    }
    p.advance_token();
    p.advance_token();
    let (if_not_exists, if_exists) =
        (verb == "CREATE" && if_not_exists(p), verb == "DROP" && if_exists(p));
    let name = object_name(p)?;
    let action = match verb.as_str() {
        "CREATE" => {
            let mut new = if is_subscription { subscription(p)? } else { source(p)? };
            if take(p, "WITH") {
                new.options.extend(file_options(p)?);
            }
            if !is_subscription && take(p, "AS") {
                new.options.push(query(p)?);
            }
            SourceAction::Create(NewSource { if_not_exists, ..new })
        }
        "DROP" => SourceAction::Drop { if_exists },
        _ if take(p, "ENABLE") => SourceAction::Enable,
        _ if take(p, "DISABLE") => SourceAction::Disable,
        _ if take(p, "SET") => SourceAction::Set(file_options(p)?),
        _ if !is_subscription && take(p, "AS") => SourceAction::Set(vec![query(p)?]),
        _ if take(p, "RESET") => {
            SourceAction::Reset(file_options(p)?.into_iter().map(|(name, _)| name).collect())
        }
        _ => return Err(p.expected::<()>("ENABLE, DISABLE, SET or RESET", p.peek_token()).into()),
    };
    definition(Definition::Source(Box::new(SourceStatement { name, is_subscription, action })))
}

fn trial(p: &mut Parser<'_>) -> Parsed<Statement> {
    ["TRY", "SOURCE", "ON"].into_iter().try_for_each(|keyword| expect(p, keyword))?;
    let message = literal_string(p)?;
    let mut options = if take(p, "WITH") { file_options(p)? } else { Vec::new() };
    if take(p, "AS") {
        options.push(query(p)?);
    }
    Ok(Statement::TrySource(Box::new(SourceTrial { message, options })))
}

fn query(p: &mut Parser<'_>) -> Parsed<(String, String)> {
    Ok((QUERY.to_owned(), crate::written::written(&*p.parse_query()?)?))
}

/// Reads `FROM 'connection' INTO {DATABASE database | [TABLE] [database.]table}`.
fn source(p: &mut Parser<'_>) -> Parsed<NewSource> {
    let new = connection(p, "FROM")?;
    expect(p, "INTO")?;
    if take(p, "DATABASE") {
        return Ok(NewSource { database: Some(name(p)?), ..new });
    }
    take(p, "TABLE");
    let first = Some(name(p)?);
    Ok(match p.consume_token(&Token::Period) {
        true => NewSource { database: first, table: Some(name(p)?), ..new },
        false => NewSource { table: first, ..new },
    })
}

/// Reads `CONNECTION 'connection' PUBLICATION name [, …]`.
fn subscription(p: &mut Parser<'_>) -> Parsed<NewSource> {
    let new = connection(p, "CONNECTION")?;
    expect(p, "PUBLICATION")?;
    let mut names = vec![name(p)?];
    while p.consume_token(&Token::Comma) {
        names.push(name(p)?);
    }
    // Older nodes read the names that need no quotes.
    // FORMAT: docs/formats/sources.md, v1
    let listed = |name: &String| {
        let is_plain = name == name.trim() && !name.contains(',') && !name.starts_with('"');
        if is_plain { name.clone() } else { values::quoting::name(name) }
    };
    let names: Vec<String> = names.iter().map(listed).collect();
    Ok(NewSource { options: vec![("publication".to_owned(), names.join(","))], ..new })
}

fn connection(p: &mut Parser<'_>, keyword: &str) -> Parsed<NewSource> {
    expect(p, keyword)?;
    let connection = literal_string(p)?;
    // Refused here, so that a password in it reaches no message and no log.
    if connection.contains([':', '=']) {
        let message = format!("{keyword} takes the name of a connection, not an address");
        let hint = "add a section [connections.NAME] to the settings of each node";
        return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message).hint(hint).into());
    }
    Ok(NewSource {
        if_not_exists: false,
        connection,
        database: None,
        table: None,
        options: Vec::new(),
    })
}
