//! Reads GRANT and REVOKE of privileges, and ALTER DEFAULT PRIVILEGES.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::{Level, Privileges, SecurableKind};
use values::error::Error;

use super::{head, role_name};
use crate::parser::definition::{cascade, names};
use crate::parser::routines::{list, signature};
use crate::parser::{Parsed, expect, name, skip, take, take_all, word};
use crate::statement::postgres::{Grant, Granted, PostgresStatement};

pub(super) fn on_objects(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    let (revoke, mut parts) = (verb(p)?, Vec::new());
    loop {
        let mut grant = before_objects(p, revoke)?;
        parts.push((objects(p, &mut grant)?, grant));
        if !begins_part(p) {
            break;
        }
        skip(p, &Token::Comma);
    }
    let Some((_, first)) = parts.first() else { return Ok(PostgresStatement::Grant(parts)) };
    let Grant { grantees, is_of_option, cascade, .. } = after_objects(p, first.clone())?;
    for (_, grant) in &mut parts {
        (grant.is_of_option, grant.cascade) = (is_of_option, cascade);
        grant.grantees.clone_from(&grantees);
    }
    Ok(PostgresStatement::Grant(parts))
}

/// Returns whether a comma and another level follow, as in `READ ON a, WRITE ON b`.
fn begins_part(p: &Parser<'_>) -> bool {
    p.peek_token_ref().token == Token::Comma
        && ["READ", "WRITE", "ALL"].contains(&word(p, 1).as_str())
        && ["ON", "PRIVILEGES"].contains(&word(p, 2).as_str())
}

fn objects(p: &mut Parser<'_>, grant: &mut Grant) -> Parsed<Granted> {
    grant.is_on_relations = take_all(p, &["ALL", "RELATIONS", "IN"]);
    if grant.is_on_relations && word(p, 0) != "DATABASE" {
        expect(p, "SCHEMA")?;
        grant.kind = SecurableKind::Schema;
    } else if take(p, "ALL") {
        let procedures =
            ["FUNCTIONS", "PROCEDURES"].iter().position(|one| word(p, 0) == *one).map(|at| at == 1);
        grant.kind = plural(p)?;
        expect(p, "IN")?;
        expect(p, "SCHEMA")?;
        return Ok(Granted::InSchemas { schemas: list(p, name)?, procedures });
    // A table may have the name of a kind.
    } else if matches!(p.peek_nth_token_ref(1).token, Token::Word(_))
        && !["TO", "FROM"].contains(&word(p, 1).as_str())
    {
        grant.kind = kind(&name(p)?)?;
    }
    let mut named = vec![signature(p)?];
    while !begins_part(p) && p.consume_token(&Token::Comma) {
        named.push(signature(p)?);
    }
    Ok(Granted::Named(named))
}

pub(super) fn by_default(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    head(p);
    expect(p, "PRIVILEGES")?;
    let (mut roles, mut schemas) = (Vec::new(), Vec::new());
    loop {
        if take_all(p, &["FOR", "ROLE"]) || take_all(p, &["FOR", "USER"]) {
            roles = list(p, role_name)?;
        } else if take_all(p, &["IN", "SCHEMA"]) {
            schemas = list(p, name)?;
        } else {
            break;
        }
    }
    let revoke = verb(p)?;
    let mut grant = before_objects(p, revoke)?;
    grant.kind = plural(p)?;
    Ok(PostgresStatement::DefaultPrivileges { roles, schemas, grant: after_objects(p, grant)? })
}

fn kind(word: &str) -> Parsed<SecurableKind> {
    Ok(match word {
        "database" => SecurableKind::Database,
        "schema" => SecurableKind::Schema,
        "table" => SecurableKind::Table,
        "sequence" => SecurableKind::Sequence,
        "function" | "procedure" | "routine" => SecurableKind::Function,
        "domain" | "type" => SecurableKind::Type,
        other => {
            return Err(
                Error::unsupported(format!("a privilege on {}", other.to_uppercase())).into()
            );
        }
    })
}

fn plural(p: &mut Parser<'_>) -> Parsed<SecurableKind> {
    match name(p)?.strip_suffix('s') {
        Some(word) if word != "database" => kind(word),
        _ => {
            Err(Error::syntax("TABLES, SEQUENCES, FUNCTIONS, TYPES or SCHEMAS is expected").into())
        }
    }
}

/// Takes GRANT or REVOKE, and returns whether it is the second.
fn verb(p: &mut Parser<'_>) -> Parsed<bool> {
    let revoke = take(p, "REVOKE");
    if !revoke {
        expect(p, "GRANT")?;
    }
    Ok(revoke)
}

fn before_objects(p: &mut Parser<'_>, revoke: bool) -> Parsed<Grant> {
    let is_of_option = revoke && take_all(p, &["GRANT", "OPTION", "FOR"]);
    let is_all = take_all(p, &["ALL", "PRIVILEGES"]) || take(p, "ALL");
    let (mut listed, mut level) = (Vec::new(), None);
    if is_all {
        listed.push((Privileges::OF_COLUMNS, column_list(p)?));
    }
    let mut has_more = !is_all;
    while has_more {
        match [Level::Read, Level::Write].into_iter().find(|one| take(p, one.sql())) {
            Some(one) => level = level.max(Some(one)),
            None => listed.push((privilege(p)?, column_list(p)?)),
        }
        has_more = p.consume_token(&Token::Comma);
    }
    let (whole, columns): (Vec<_>, Vec<_>) =
        listed.into_iter().partition(|(_, names)| names.is_empty());
    let privileges = whole.into_iter().map(|(privilege, _)| privilege).collect();
    let privileges = (!is_all || !columns.is_empty()).then_some(privileges);
    expect(p, "ON")?;
    Ok(Grant {
        kind: SecurableKind::Table,
        privileges,
        level,
        is_on_relations: false,
        columns,
        grantees: Vec::new(),
        revoke,
        is_of_option,
        cascade: false,
    })
}

fn column_list(p: &mut Parser<'_>) -> Parsed<Vec<String>> {
    if p.peek_token_ref().token == Token::LParen { names(p) } else { Ok(Vec::new()) }
}

fn privilege(p: &mut Parser<'_>) -> Parsed<Privileges> {
    let name = name(p)?;
    Privileges::named(&name)
        .ok_or_else(|| Error::syntax(format!("unrecognized privilege type \"{name}\"")).into())
}

fn after_objects(p: &mut Parser<'_>, mut grant: Grant) -> Parsed<Grant> {
    expect(p, if grant.revoke { "FROM" } else { "TO" })?;
    grant.grantees = list(p, role_name)?;
    grant.is_of_option |= !grant.revoke && take_all(p, &["WITH", "GRANT", "OPTION"]);
    take_all(p, &["GRANTED", "BY", "CURRENT_USER"]);
    grant.cascade = cascade(p);
    Ok(grant)
}
