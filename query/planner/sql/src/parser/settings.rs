//! Reads `SET` and `RESET` of a session's settings.

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use values::error::Error;
use values::quoting;

use super::{Parsed, fold, object_name, take, take_all};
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
        ast::Expr::Value(value) => match &value.value {
            ast::Value::SingleQuotedString(text)
                if is_path && !text.eq_ignore_ascii_case("default") =>
            {
                format!("'{}'", text.replace('\'', "''"))
            }
            ast::Value::SingleQuotedString(text) => text.clone(),
            other => other.to_string(),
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
