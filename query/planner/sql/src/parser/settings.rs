//! Reads `SET` and `RESET` of a session's settings.

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::SettingChange;
use values::error::Error;
use values::quoting;

use super::{Parsed, fold, literal_string, object_name, take, take_all, word};
use crate::ast::literal_text;
use crate::statement::{ISOLATION, READ_ONLY, Statement};

/// Reads `RESET ALL | TIME ZONE | name`.
pub(super) fn reset(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    if take(p, "ALL") {
        return Ok(Statement::ResetAll);
    }
    if take_all(p, &["TIME", "ZONE"]) {
        return Ok(Statement::Set("timezone".to_owned(), None));
    }
    if take_all(p, &["SESSION", "AUTHORIZATION"]) {
        return Ok(Statement::Set("session_authorization".to_owned(), None));
    }
    Ok(Statement::Set(object_name(p)?.join("."), None))
}

pub(super) fn setting(set: ast::Set) -> Parsed<Statement> {
    // The quotes keep a comma within one name of the list.
    let is_path = matches!(&set, ast::Set::SingleAssignment { variable, .. }
        if variable.to_string().eq_ignore_ascii_case("search_path"));
    let text = |expression: &ast::Expr| match expression {
        ast::Expr::Identifier(name) if is_path && name.quote_style.is_some() => {
            quoting::name(&name.value)
        }
        ast::Expr::Value(value) => match value.value.clone().into_string() {
            Some(text) if is_path && !text.eq_ignore_ascii_case("default") => {
                format!("'{}'", text.replace('\'', "''"))
            }
            Some(text) => text,
            None => value.to_string(),
        },
        ast::Expr::Identifier(ident) => fold(ident),
        // `SET TIME ZONE INTERVAL '+02:00' HOUR TO MINUTE`.
        ast::Expr::Interval(interval) => match literal_text(&interval.value) {
            Some(text) => values::time_zone::iso_zone_setting(text),
            None => interval.to_string(),
        },
        other => other.to_string(),
    };
    let value = |text: String| (!text.eq_ignore_ascii_case("default")).then_some(text);
    Ok(match set {
        ast::Set::SingleAssignment { scope, variable, values, .. } => {
            let all: Vec<String> = values.iter().map(text).collect();
            let name = crate::ast::parts(&variable)?.join(".").to_lowercase();
            let value = value(all.join(", "));
            match scope {
                Some(ast::ContextModifier::Local) => Statement::SetLocal(name, value),
                _ if name == READ_ONLY || name == ISOLATION => Statement::SetLocal(name, value),
                _ => Statement::Set(name, value),
            }
        }
        ast::Set::SetTimeZone { local, value: zone } => {
            let (name, value) = ("timezone".to_owned(), value(text(&zone)));
            if local { Statement::SetLocal(name, value) } else { Statement::Set(name, value) }
        }
        ast::Set::SetNames { charset_name, .. } => {
            Statement::Set("client_encoding".to_owned(), Some(charset_name.value))
        }
        ast::Set::SetNamesDefault {} => Statement::Set("client_encoding".to_owned(), None),
        ast::Set::SetRole { context_modifier: Some(ast::ContextModifier::Local), role_name } => {
            Statement::SetLocal(
                "role".to_owned(),
                Some(role_name.as_ref().map_or("none".to_owned(), fold)),
            )
        }
        ast::Set::SetRole { role_name, .. } => Statement::Set(
            "role".to_owned(),
            Some(role_name.as_ref().map_or("none".to_owned(), fold)),
        ),
        ast::Set::SetSessionAuthorization(who) => {
            let user = match &who.kind {
                ast::SetSessionAuthorizationParamKind::Default => None,
                ast::SetSessionAuthorizationParamKind::User(user) => Some(fold(user)),
            };
            Statement::Set("session_authorization".to_owned(), user)
        }
        other => return Err(Error::unsupported(other).into()),
    })
}

/// Reads `SET SCHEMA 'name'`.
pub(super) fn schema(p: &mut Parser<'_>) -> Parsed<Statement> {
    take_all(p, &["SET", "SCHEMA"]);
    Ok(Statement::Set("search_path".to_owned(), Some(quoting::name(&literal_string(p)?))))
}

/// Returns whether [`clause`] comes next.
pub(super) fn is_clause(p: &Parser<'_>) -> bool {
    ["SET", "RESET"].contains(&word(p, 0).as_str())
}

/// Reads the SET or RESET of a role, a database or a function.
pub(super) fn clause(p: &mut Parser<'_>) -> Parsed<SettingChange> {
    let statement = match word(p, 0).as_str() {
        "RESET" => reset(p)?,
        "SET" if word(p, 2) == "FROM" => {
            return Err(Error::unsupported("SET … FROM CURRENT").hint("write the value").into());
        }
        "SET" if word(p, 1) == "ROLE" => {
            take_all(p, &["SET", "ROLE"]);
            take(p, "TO");
            super::skip(p, &Token::Eq);
            Statement::Set("role".to_owned(), Some(super::routines::string(p)?))
        }
        _ => super::standard(p.parse_statement()?)?,
    };
    match statement {
        Statement::Set(name, value) | Statement::SetLocal(name, value) => {
            Ok(SettingChange::One(name, value))
        }
        Statement::ResetAll => Ok(SettingChange::Reset),
        _ => Err(Error::syntax("SET or RESET is expected").into()),
    }
}
