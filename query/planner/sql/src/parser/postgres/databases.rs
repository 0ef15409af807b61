//! Reads CREATE, ALTER and DROP of databases and schemas.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::ModeChange;
use values::error::Error;

use super::{connection_limit, head, is_end, role_name};
use crate::parser::definition::{
    DATABASE_OPTIONS, boolean, cascade, database_option, database_options, if_exists, if_not_exists,
};
use crate::parser::routines::{list, string};
use crate::parser::{Parsed, expect, name, settings, skip, take, take_all, word};
use crate::statement::postgres::{NewDatabase, PostgresStatement};

/// The options that ask for a database of PostgreSQL, and not for a schema.
pub(super) const POSTGRESQL_OPTIONS: [&str; 11] = [
    "OWNER",
    "TEMPLATE",
    "ENCODING",
    "LOCALE",
    "LC_COLLATE",
    "LC_CTYPE",
    "ICU_LOCALE",
    "LOCALE_PROVIDER",
    "CONNECTION",
    "ALLOW_CONNECTIONS",
    "TABLESPACE",
];

pub(super) fn create(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    head(p);
    let mut new =
        NewDatabase { if_not_exists: if_not_exists(p), name: name(p)?, ..NewDatabase::default() };
    take(p, "WITH");
    while !is_end(p) {
        if DATABASE_OPTIONS.contains(&word(p, 0).as_str()) {
            new.schema_options.push(database_option(p)?);
        } else if take(p, "OWNER") {
            skip(p, &Token::Eq);
            new.owner = if take(p, "DEFAULT") { None } else { Some(role_name(p)?) };
        } else {
            option(p, &mut new)?;
        }
        skip(p, &Token::Comma);
    }
    Ok(PostgresStatement::CreateDatabase(new))
}

fn option(p: &mut Parser<'_>, new: &mut NewDatabase) -> Parsed<()> {
    if take_all(p, &["CONNECTION", "LIMIT"]) {
        return connection_limit(p).map(|most| new.options.push(ModeChange::Connections(most)));
    }
    let option = name(p)?;
    skip(p, &Token::Eq);
    if option == "allow_connections" {
        return boolean(p).map(|allows| new.options.push(ModeChange::Closed(!allows)));
    }
    if option == "template" {
        let is_string = matches!(p.peek_token_ref().token, Token::SingleQuotedString(_));
        let template = if is_string { string(p)? } else { name(p)? };
        let is_empty =
            ["template0", "template1", "default"].contains(&template.to_ascii_lowercase().as_str());
        new.template = (!is_empty).then_some(template);
        return Ok(());
    }
    let value = string(p)?;
    match (option.as_str(), value.to_ascii_lowercase().as_str()) {
        ("encoding", "utf8" | "utf-8" | "unicode" | "default")
        | ("tablespace", "pg_default" | "default")
        | ("is_template", "false")
        | ("locale" | "lc_collate", "c" | "posix" | "c.utf-8" | "c.utf8" | "default")
        | ("lc_ctype" | "locale_provider" | "strategy", _) => {}
        ("locale" | "lc_collate" | "icu_locale", _) => new.collation = Some(value),
        _ => {
            return Err(Error::unsupported(format!(
                "the database option {} {value}",
                option.to_uppercase()
            ))
            .into());
        }
    }
    Ok(())
}

pub(super) fn alter(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    head(p);
    let own = name(p)?;
    if take_all(p, &["RENAME", "TO"]) {
        return Ok(PostgresStatement::AlterDatabase(own, vec![ModeChange::Name(name(p)?)]));
    }
    if DATABASE_OPTIONS.contains(&word(p, 1).as_str()) {
        let error = Error::unsupported(format!("{} in ALTER DATABASE", word(p, 1)));
        return Err(error.hint("each schema has its own: use ALTER SCHEMA name SET").into());
    }
    if settings::is_clause(p) {
        return Ok(PostgresStatement::Setting {
            role: None,
            database: Some(own),
            change: settings::clause(p)?,
        });
    }
    take(p, "WITH");
    let mut changed = NewDatabase::default();
    while ["CONNECTION", "ALLOW_CONNECTIONS", "IS_TEMPLATE"].contains(&word(p, 0).as_str()) {
        option(p, &mut changed)?;
    }
    Ok(PostgresStatement::AlterDatabase(own, changed.options))
}

pub(super) fn drop_database(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    head(p);
    let (if_exists, name) = (if_exists(p), name(p)?);
    take(p, "WITH");
    let is_forced = p.consume_token(&Token::LParen);
    if is_forced {
        expect(p, "FORCE")?;
        p.expect_token(&Token::RParen)?;
    }
    Ok(PostgresStatement::DropDatabase { name, if_exists, is_forced })
}

pub(super) fn create_schema(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    head(p);
    let if_not_exists = if_not_exists(p);
    let name = (word(p, 0) != "AUTHORIZATION").then(|| name(p)).transpose()?;
    let owner = take(p, "AUTHORIZATION").then(|| role_name(p)).transpose()?;
    Ok(PostgresStatement::CreateSchema {
        name,
        if_not_exists,
        owner,
        options: database_options(p)?,
    })
}

pub(super) fn drop_schemas(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    head(p);
    Ok(PostgresStatement::DropSchemas {
        if_exists: if_exists(p),
        names: list(p, name)?,
        cascade: cascade(p),
    })
}
