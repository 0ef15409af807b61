//! Reads GRANT and REVOKE of privileges, and ALTER DEFAULT PRIVILEGES.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::{Privileges, SecurableKind};
use values::error::Error;

use super::{head, role_name};
use crate::parser::definition::{cascade, names};
use crate::parser::routines::{list, signature};
use crate::parser::{Parsed, expect, name, take, take_all, word};
use crate::statement::postgres::{Grant, Granted, PostgresStatement};

pub(super) fn on_objects(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    let mut grant = before_objects(p)?;
    let granted = if take(p, "ALL") {
        let procedures =
            ["FUNCTIONS", "PROCEDURES"].iter().position(|one| word(p, 0) == *one).map(|at| at == 1);
        grant.kind = plural(p)?;
        expect(p, "IN")?;
        expect(p, "SCHEMA")?;
        Granted::InSchemas { schemas: list(p, name)?, procedures }
    } else {
        // A table may have the name of a kind.
        if matches!(p.peek_nth_token_ref(1).token, Token::Word(_))
            && !["TO", "FROM"].contains(&word(p, 1).as_str())
        {
            grant.kind = kind(&name(p)?)?;
        }
        Granted::Named(list(p, signature)?)
    };
    Ok(PostgresStatement::Grant(granted, after_objects(p, grant)?))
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
    let mut grant = before_objects(p)?;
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

fn before_objects(p: &mut Parser<'_>) -> Parsed<Grant> {
    let revoke = take(p, "REVOKE");
    if !revoke {
        expect(p, "GRANT")?;
    }
    let is_of_option = revoke && take_all(p, &["GRANT", "OPTION", "FOR"]);
    let is_all = take_all(p, &["ALL", "PRIVILEGES"]) || take(p, "ALL");
    let listed = match is_all {
        true => vec![(Privileges::OF_COLUMNS, column_list(p)?)],
        false => list(p, |p| Ok((privilege(p)?, column_list(p)?)))?,
    };
    let (whole, columns): (Vec<_>, Vec<_>) =
        listed.into_iter().partition(|(_, names)| names.is_empty());
    let privileges = whole.into_iter().map(|(privilege, _)| privilege).collect();
    let privileges = (!is_all || !columns.is_empty()).then_some(privileges);
    expect(p, "ON")?;
    Ok(Grant {
        kind: SecurableKind::Table,
        privileges,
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
