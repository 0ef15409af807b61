//! Reads the statements about roles, grants, owners, policies, partitions, databases and schemas.

mod databases;
mod grants;
mod partitions;
pub(super) mod policies;
mod roles;

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::SecurableKind;
use values::error::Error;

use super::definition::{self, cascade, definition, if_exists};
use super::routines::{list, signature};
use super::upkeep::{self, comment_text};
use super::{Parsed, ends_with_name_after, expect, go_to, name, take, take_all, word};
use crate::statement::definition::DatabaseReadings;
use crate::statement::postgres::{PostgresDefinition, PostgresStatement, RoleName, RoleOptions};
use crate::statement::{Definition, Statement, UserOptions};

type Reader = fn(&mut Parser<'_>) -> Parsed<PostgresStatement>;

/// The words after ALTER whose objects have an owner, with their tags.
const OWNED: [(&str, SecurableKind, &str); 11] = [
    ("DATABASE", SecurableKind::Database, "ALTER DATABASE"),
    ("SCHEMA", SecurableKind::Schema, "ALTER SCHEMA"),
    ("TABLE", SecurableKind::Table, "ALTER TABLE"),
    ("VIEW", SecurableKind::Table, "ALTER VIEW"),
    ("MATERIALIZED", SecurableKind::Table, "ALTER MATERIALIZED VIEW"),
    ("SEQUENCE", SecurableKind::Sequence, "ALTER SEQUENCE"),
    ("FUNCTION", SecurableKind::Function, "ALTER FUNCTION"),
    ("PROCEDURE", SecurableKind::Function, "ALTER PROCEDURE"),
    ("ROUTINE", SecurableKind::Function, "ALTER ROUTINE"),
    ("TYPE", SecurableKind::Type, "ALTER TYPE"),
    ("DOMAIN", SecurableKind::Type, "ALTER DOMAIN"),
];

/// Reads the next statement if it is one of them.
pub(super) fn statement(p: &mut Parser<'_>, text: &str) -> Parsed<Option<Statement>> {
    let (first, second) = (word(p, 0), word(p, 1));
    let of_database = |p: &mut Parser<'_>, as_schema, tag, as_separate| {
        readings(p, text, as_schema, tag, as_separate).map(Some)
    };
    let (tag, read): (_, Reader) = match (first.as_str(), second.as_str()) {
        ("ALTER", what)
            if let Some((.., tag)) = OWNED.iter().find(|one| one.0 == what)
                && ends_with_name_after(p, ["OWNER", "TO"]) =>
        {
            (*tag, owner)
        }
        ("CREATE", "POLICY") => ("CREATE POLICY", policies::policy),
        ("ALTER", "POLICY") => ("ALTER POLICY", policies::policy),
        ("DROP", "POLICY") => ("DROP POLICY", policies::policy),
        ("ALTER", "TABLE") if policies::is_switch(p) => ("ALTER TABLE", policies::alter),
        ("ALTER", "MATERIALIZED") if policies::is_switch(p) => {
            ("ALTER MATERIALIZED VIEW", policies::alter)
        }
        ("ALTER", "VIEW") if policies::has_options(p) => ("ALTER VIEW", policies::alter),
        ("CREATE", "TABLE" | "UNLOGGED") if partitions::is_next(p) => {
            ("CREATE TABLE", partitions::statement)
        }
        ("ALTER", "TABLE") if partitions::is_next(p) => ("ALTER TABLE", partitions::statement),
        ("ALTER", "INDEX") if partitions::is_next(p) => ("ALTER INDEX", partitions::statement),
        (_, "USER") if word(p, 2) == "MAPPING" => return Ok(None),
        ("CREATE", "ROLE" | "USER" | "GROUP") => ("CREATE ROLE", roles::create),
        ("ALTER", "ROLE" | "USER" | "GROUP") => ("ALTER ROLE", roles::alter),
        ("DROP", "ROLE" | "USER" | "GROUP") => ("DROP ROLE", roles::drop_roles),
        ("GRANT", _) if has_word(p, "ON") => ("GRANT", grants::on_objects),
        ("REVOKE", _) if has_word(p, "ON") => ("REVOKE", grants::on_objects),
        ("GRANT", _) => ("GRANT ROLE", roles::grant),
        ("REVOKE", _) => ("REVOKE ROLE", roles::grant),
        ("ALTER", "DEFAULT") => ("ALTER DEFAULT PRIVILEGES", grants::by_default),
        ("REASSIGN", "OWNED") => ("REASSIGN OWNED", owned),
        ("DROP", "OWNED") => ("DROP OWNED", owned),
        ("CREATE", "DATABASE") => {
            return of_database(p, definition::create, "CREATE DATABASE", databases::create);
        }
        ("ALTER", "DATABASE") => {
            return of_database(p, definition::alter, "ALTER DATABASE", databases::alter);
        }
        ("DROP", "DATABASE") => {
            return of_database(
                p,
                definition::drop_object,
                "DROP DATABASE",
                databases::drop_database,
            );
        }
        ("CREATE", "SCHEMA") => ("CREATE SCHEMA", databases::create_schema),
        ("DROP", "SCHEMA") if !has_word(p, "AFTER") => ("DROP SCHEMA", databases::drop_schemas),
        ("COMMENT", "ON") if word(p, 2) == "DATABASE" => {
            return of_database(p, upkeep::comment, "COMMENT", comment);
        }
        ("COMMENT", "ON") if word(p, 2) == "ROLE" => ("COMMENT", comment),
        _ => return Ok(None),
    };
    tagged(p, tag, read).map(Some)
}

/// Reads a statement about a `DATABASE` in both ways, because only its tenant tells which is meant.
/// With an option that only PostgreSQL's databases have, it means one of those in every tenant.
fn readings(
    p: &mut Parser<'_>,
    text: &str,
    as_schema: fn(&mut Parser<'_>) -> Parsed<Statement>,
    tag: &'static str,
    as_separate: Reader,
) -> Parsed<Statement> {
    let start = p.index();
    let mut whole = |read: &dyn Fn(&mut Parser<'_>) -> Parsed<Statement>| {
        go_to(p, start);
        let outcome = read(p).and_then(|statement| match statement {
            Statement::Definition(definition) if is_end(p) => Ok(*definition),
            _ => Err(p.expected::<()>("end of statement", p.peek_token()).into()),
        });
        outcome.map_err(|failure| failure.into_error(text))
    };
    let (as_schema, as_separate) = (whole(&as_schema), whole(&|p| tagged(p, tag, as_separate)));
    go_to(p, start);
    let means_separate = databases::POSTGRESQL_OPTIONS.iter().any(|option| has_word(p, option))
        || (word(p, 0) == "ALTER" && as_separate.is_ok());
    let as_schema = match as_schema {
        Err(_) if means_separate => as_separate.clone().map(in_new_instance),
        other => other,
    };
    if let (Err(error), Err(_)) = (&as_schema, &as_separate) {
        return Err(error.clone().into());
    }
    while !is_end(p) {
        p.advance_token();
    }
    definition(Definition::Database(Box::new(DatabaseReadings { as_schema, as_separate })))
}

/// Makes `CREATE DATABASE` begin an instance, because a tenant without separate databases cannot
/// share its roles with one.
fn in_new_instance(mut definition: Definition) -> Definition {
    if let Definition::Postgres(own) = &mut definition
        && let PostgresStatement::CreateDatabase(new) = &mut own.statement
    {
        new.begins_instance = true;
    }
    definition
}

fn tagged(p: &mut Parser<'_>, tag: &'static str, read: Reader) -> Parsed<Statement> {
    let mut is_secret = false;
    let shown = super::rest(p).map(|token| {
        let text = match token {
            Token::Word(_) if !is_secret => token.to_string(),
            Token::Number(..)
            | Token::Comma
            | Token::Period
            | Token::LParen
            | Token::RParen
            | Token::Eq => return token.to_string(),
            _ => "'…'".to_owned(),
        };
        is_secret = text.to_ascii_uppercase().ends_with("PASSWORD");
        text
    });
    let summary = shown.collect::<Vec<_>>().join(" ").replace(" . ", ".").replace(" ,", ",");
    definition(Definition::Postgres(Box::new(PostgresDefinition {
        tag,
        summary,
        statement: read(p)?,
    })))
}

fn has_word(p: &Parser<'_>, wanted: &str) -> bool {
    super::rest(p).any(|token| matches!(token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted)))
}

fn is_end(p: &Parser<'_>) -> bool {
    super::rest(p).next().is_none()
}

/// Takes the first two words of a statement, and returns the second.
fn head(p: &mut Parser<'_>) -> String {
    let second = word(p, 1);
    p.advance_token();
    p.advance_token();
    second
}

fn role_name(p: &mut Parser<'_>) -> Parsed<RoleName> {
    let ends = ["", "TO", "FROM", "WITH", "CASCADE", "RESTRICT", "GRANTED"];
    let has_name = matches!(&p.peek_nth_token_ref(1).token, Token::Word(next) if next.quote_style.is_some())
        || !ends.contains(&word(p, 1).as_str());
    if has_name && ["GROUP", "ROLE", "USER"].contains(&word(p, 0).as_str()) {
        p.advance_token();
    }
    if take(p, "CURRENT_USER") || take(p, "CURRENT_ROLE") {
        return Ok(RoleName::Current);
    }
    if take(p, "SESSION_USER") {
        return Ok(RoleName::Session);
    }
    name(p).map(|name| if name == "public" { RoleName::Public } else { RoleName::Named(name) })
}

/// Reads the number after CONNECTION LIMIT; -1 is none.
fn connection_limit(p: &mut Parser<'_>) -> Parsed<Option<u32>> {
    super::skip(p, &Token::Eq);
    match (p.consume_token(&Token::Minus), i32::try_from(p.parse_literal_uint()?)) {
        (true, Ok(1)) => Ok(None),
        (false, Ok(most)) => Ok(Some(most.unsigned_abs())),
        _ => Err(Error::new(model::sqlstate::INVALID_PARAMETER_VALUE, "invalid connection limit")
            .hint("-1 means none")
            .into()),
    }
}

fn owner(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    let what = head(p);
    if what == "MATERIALIZED" {
        expect(p, "VIEW")?;
    }
    let kind = OWNED.iter().find(|one| one.0 == what).map_or(SecurableKind::Table, |one| one.1);
    let (if_exists, object) = (if_exists(p), signature(p)?);
    if !take_all(p, &["OWNER", "TO"]) {
        return Err(Error::unsupported("OWNER TO beside other changes")
            .hint("make it a statement of its own")
            .into());
    }
    Ok(PostgresStatement::Owner { kind, object, if_exists, role: role_name(p)? })
}

fn owned(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    let is_drop = word(p, 0) == "DROP";
    head(p);
    expect(p, "BY")?;
    let roles = list(p, role_name)?;
    if is_drop {
        return Ok(PostgresStatement::DropOwned { roles, cascade: cascade(p) });
    }
    expect(p, "TO")?;
    Ok(PostgresStatement::ReassignOwned(roles, role_name(p)?))
}

fn comment(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    head(p);
    let (what, name, text) = (name(p)?, name(p)?, comment_text(p)?.unwrap_or_default());
    if what == "database" {
        return Ok(PostgresStatement::CommentOnDatabase(name, text));
    }
    let user = UserOptions { comment: Some(text), ..UserOptions::default() };
    Ok(PostgresStatement::AlterRole(
        RoleName::Named(name),
        RoleOptions { user, count: 1, ..RoleOptions::default() },
    ))
}
