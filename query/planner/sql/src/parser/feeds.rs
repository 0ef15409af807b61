//! Reads the statements about publications, replication slots, and subscriptions with destinations.

use datafusion::sql::sqlparser::ast::Value;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use values::error::Error;

use crate::parser::definition::{definition, if_exists, if_not_exists};
use crate::parser::files::file_options;
use crate::parser::{
    Parsed, expect, literal_string, name, object_name, skip, take, take_all, word,
};
use crate::statement::feeds::{
    ApplyRejects, FeedStatement, PublicationAction, PublishedObject, SlotCall, SubscriptionAction,
    SubscriptionClauses,
};
use crate::statement::{Definition, FileOptions, Show, Statement};
use crate::written::written_expression;

const CREATE_SLOT: &str = "PG_CREATE_LOGICAL_REPLICATION_SLOT";
const DROP_SLOT: &str = "PG_DROP_REPLICATION_SLOT";

/// Returns whether such a statement comes. A subscription without ON follows PostgreSQL, and is a source.
pub(super) fn is_next(p: &Parser<'_>, first: &str, second: &str) -> bool {
    match (first, second) {
        ("CREATE" | "ALTER" | "DROP", "PUBLICATION") | ("APPLY", "REJECTS") => true,
        ("CREATE", "SUBSCRIPTION") if word(p, 2) == "IF" => word(p, 6) == "ON",
        ("DROP", "SUBSCRIPTION") if word(p, 2) == "IF" => word(p, 5) == "ON",
        ("CREATE" | "ALTER" | "DROP", "SUBSCRIPTION") => word(p, 3) == "ON",
        ("SHOW", "SUBSCRIPTION" | "SUBSCRIPTIONS") => word(p, 2) == "ON",
        ("SELECT", CREATE_SLOT | DROP_SLOT) => true,
        ("SELECT", "") => {
            word(p, 2) == "FROM" && [CREATE_SLOT, DROP_SLOT].contains(&word(p, 3).as_str())
        }
        _ => false,
    }
}

pub(super) fn statement(p: &mut Parser<'_>) -> Parsed<Statement> {
    if take(p, "SELECT") {
        return Ok(Statement::Show(Show::Slot(slot_call(p)?)));
    }
    let (verb, noun) = (word(p, 0), word(p, 1));
    p.advance_token();
    p.advance_token();
    let statement = match (verb.as_str(), noun.as_str()) {
        ("SHOW", _) => {
            expect(p, "ON")?;
            return Ok(Statement::Show(Show::Subscriptions(name(p)?)));
        }
        ("APPLY", _) => {
            expect(p, "ON")?;
            return definition(Definition::ApplyRejects(ApplyRejects {
                database: name(p)?,
                table: take(p, "TABLE").then(|| name(p)).transpose()?,
                is_forced: take(p, "FORCE"),
                downsamples: take(p, "DOWNSAMPLE"),
            }));
        }
        (_, "SUBSCRIPTION") => subscription(p, &verb)?,
        ("CREATE", _) => FeedStatement::CreatePublication {
            if_not_exists: if_not_exists(p),
            name: name(p)?,
            objects: match take(p, "FOR") {
                true if take_all(p, &["ALL", "TABLES"]) => vec![PublishedObject::AllTables],
                true => objects(p)?,
                false => Vec::new(),
            },
            options: with(p)?,
        },
        ("ALTER", _) => {
            FeedStatement::AlterPublication { name: name(p)?, action: publication_action(p)? }
        }
        _ => {
            let (if_exists, names) = (if_exists(p), names(p)?);
            if !take(p, "CASCADE") {
                take(p, "RESTRICT");
            }
            FeedStatement::DropPublications { names, if_exists }
        }
    };
    definition(Definition::Feed(Box::new(statement)))
}

/// Returns the number in the name of a snapshot that a slot has exported.
pub(super) fn slot_snapshot(name: &Value) -> Option<u64> {
    let Value::SingleQuotedString(name) = name else { return None };
    u64::from_str_radix(name.strip_prefix("SLOT-")?, 16).ok()
}

fn slot_call(p: &mut Parser<'_>) -> Parsed<SlotCall> {
    if p.consume_token(&Token::Mul) {
        expect(p, "FROM")?;
    }
    let creates = word(p, 0) == CREATE_SLOT;
    p.advance_token();
    p.expect_token(&Token::LParen)?;
    let name = constant(p)?;
    let call = if creates {
        p.expect_token(&Token::Comma)?;
        SlotCall::Create { name, plugin: constant(p)? }
    } else {
        SlotCall::Drop { name }
    };
    p.expect_token(&Token::RParen)?;
    Ok(call)
}

fn constant(p: &mut Parser<'_>) -> Parsed<String> {
    match p.next_token().token {
        Token::SingleQuotedString(text) => Ok(text),
        _ => Err(Error::unsupported("this argument of a function for slots")
            .hint("write a string constant")
            .into()),
    }
}

fn publication_action(p: &mut Parser<'_>) -> Parsed<PublicationAction> {
    Ok(if take(p, "ADD") {
        PublicationAction::Add(objects(p)?)
    } else if take(p, "DROP") {
        PublicationAction::Remove(objects(p)?)
    } else if take_all(p, &["RENAME", "TO"]) {
        PublicationAction::Rename(name(p)?)
    } else if take_all(p, &["OWNER", "TO"]) {
        PublicationAction::Owner(if take(p, "CURRENT_USER") { None } else { Some(name(p)?) })
    } else {
        expect(p, "SET")?;
        match p.peek_token_ref().token {
            Token::LParen => PublicationAction::Set(file_options(p)?),
            _ => PublicationAction::Replace(objects(p)?),
        }
    })
}

/// Reads `TABLE a, b, TABLES IN SCHEMA c, d, …`.
fn objects(p: &mut Parser<'_>) -> Parsed<Vec<PublishedObject>> {
    let (mut objects, mut are_tables) = (Vec::new(), true);
    while objects.is_empty() || p.consume_token(&Token::Comma) {
        if take_all(p, &["TABLES", "IN", "SCHEMA"]) {
            are_tables = false;
        } else if objects.is_empty() || word(p, 0) == "TABLE" {
            expect(p, "TABLE")?;
            are_tables = true;
        }
        if !are_tables {
            objects.push(PublishedObject::Database(if take(p, "CURRENT_SCHEMA") {
                None
            } else {
                Some(name(p)?)
            }));
            continue;
        }
        take(p, "ONLY");
        let (name, mut columns, mut filter) = (object_name(p)?, Vec::new(), None);
        skip(p, &Token::Mul);
        if p.consume_token(&Token::LParen) {
            columns = names(p)?;
            p.expect_token(&Token::RParen)?;
        }
        if take(p, "WHERE") {
            p.expect_token(&Token::LParen)?;
            filter = Some(written_expression(&p.parse_expr()?)?);
            p.expect_token(&Token::RParen)?;
        }
        objects.push(PublishedObject::Table { name, columns, filter });
    }
    Ok(objects)
}

fn subscription(p: &mut Parser<'_>, verb: &str) -> Parsed<FeedStatement> {
    let (if_not_exists, if_exists) =
        (verb == "CREATE" && if_not_exists(p), verb == "DROP" && if_exists(p));
    let own = name(p)?;
    expect(p, "ON")?;
    let database = name(p)?;
    let action = match verb {
        "CREATE" => SubscriptionAction::Create { clauses: clauses(p)?, if_not_exists },
        "DROP" => SubscriptionAction::Drop { if_exists },
        _ if take(p, "ENABLE") => SubscriptionAction::Reset(vec!["enabled".to_owned()]),
        _ if take(p, "DISABLE") => {
            SubscriptionAction::Set(vec![("enabled".to_owned(), "false".to_owned())])
        }
        _ if take(p, "SET") => SubscriptionAction::Set(file_options(p)?),
        _ if take(p, "RESET") => {
            SubscriptionAction::Reset(file_options(p)?.into_iter().map(|(name, _)| name).collect())
        }
        _ => SubscriptionAction::Redefine(clauses(p)?),
    };
    Ok(FeedStatement::Subscription { name: own, database, action })
}

fn clauses(p: &mut Parser<'_>) -> Parsed<SubscriptionClauses> {
    expect(p, "DESTINATIONS")?;
    let mut clauses =
        SubscriptionClauses { is_any: take(p, "ANY"), ..SubscriptionClauses::default() };
    if !clauses.is_any {
        expect(p, "ALL")?;
    }
    // The original writes them in double quotes, without commas.
    let is_quoted = |token: &Token| match token {
        Token::Word(word) => word.quote_style.is_some(),
        other => matches!(other, Token::SingleQuotedString(_)),
    };
    while clauses.destinations.is_empty()
        || p.consume_token(&Token::Comma)
        || is_quoted(&p.peek_token_ref().token)
    {
        clauses.destinations.push(literal_string(p)?);
    }
    if take(p, "ON") {
        clauses.table = Some(name(p)?);
        if p.consume_token(&Token::LParen) {
            clauses.columns = names(p)?;
            p.expect_token(&Token::RParen)?;
        }
        if take(p, "FILTER_BY") {
            take(p, "WHERE");
            clauses.filter = Some(written_expression(&p.parse_expr()?)?);
        }
    }
    Ok(SubscriptionClauses { options: with(p)?, ..clauses })
}

fn with(p: &mut Parser<'_>) -> Parsed<FileOptions> {
    if take(p, "WITH") { file_options(p) } else { Ok(Vec::new()) }
}

fn names(p: &mut Parser<'_>) -> Parsed<Vec<String>> {
    let mut names = vec![name(p)?];
    while p.consume_token(&Token::Comma) {
        names.push(name(p)?);
    }
    Ok(names)
}
