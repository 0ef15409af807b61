//! Reads CREATE, ALTER and DROP POLICY, the switches of row-level security, and the options of views.

use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::{CheckOption, Privileges, ViewSecurity};
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::Error;

use super::{head, role_name};
use crate::parser::definition::{cascade, if_exists};
use crate::parser::routines::list;
use crate::parser::{Parsed, expect, name, object_name, rest, take, take_all, word};
use crate::statement::policies::{PolicyClauses, ProtectAction, ProtectRelation};
use crate::statement::postgres::PostgresStatement;

const SWITCHED: [&str; 3] = ["ROW", "LEVEL", "SECURITY"];

/// Returns whether the next statement switches row-level security.
pub(super) fn is_switch(p: &Parser<'_>) -> bool {
    has_words(p, &SWITCHED)
}

/// Returns whether the next ALTER VIEW has a list of options.
pub(super) fn has_options(p: &Parser<'_>) -> bool {
    has_words(p, &["SET", "("]) || has_words(p, &["RESET", "("])
}

pub(super) fn policy(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    let verb = word(p, 0);
    head(p);
    let if_exists = verb == "DROP" && if_exists(p);
    let own = name(p)?;
    expect(p, "ON")?;
    let relation = object_name(p)?;
    let action = match verb.as_str() {
        "DROP" => {
            cascade(p);
            ProtectAction::DropPolicy(own)
        }
        "ALTER" if take_all(p, &["RENAME", "TO"]) => {
            ProtectAction::RenamePolicy { old: own, new: name(p)? }
        }
        "ALTER" => ProtectAction::AlterPolicy { name: own, clauses: clauses(p)? },
        _ => {
            let is_permissive = !take_all(p, &["AS", "RESTRICTIVE"]);
            take_all(p, &["AS", "PERMISSIVE"]);
            let command = if take(p, "FOR") && !take(p, "ALL") { Some(command(p)?) } else { None };
            ProtectAction::CreatePolicy { name: own, is_permissive, command, clauses: clauses(p)? }
        }
    };
    Ok(PostgresStatement::Protect(ProtectRelation { relation, if_exists, actions: vec![action] }))
}

/// Reads ALTER TABLE, ALTER VIEW or ALTER MATERIALIZED VIEW.
pub(super) fn alter(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    if head(p) == "MATERIALIZED" {
        expect(p, "VIEW")?;
    }
    let if_exists = if_exists(p);
    take(p, "ONLY");
    let (relation, actions) = (object_name(p)?, list(p, action)?);
    Ok(PostgresStatement::Protect(ProtectRelation { relation, if_exists, actions }))
}

/// Reads `(security_barrier, check_option = local, …)`.
pub(in crate::parser) fn view_options(p: &mut Parser<'_>) -> Parsed<ViewSecurity> {
    p.expect_token(&Token::LParen)?;
    let mut options = ViewSecurity::default();
    for (option, value) in list(p, option)? {
        let invalid = |value: &str| {
            Error::new(
                INVALID_PARAMETER_VALUE,
                format!("invalid value for option \"{option}\": {value}"),
            )
        };
        let switch = || match value.as_deref() {
            None | Some("true" | "t" | "on" | "yes" | "y" | "1") => Ok(Some(true)),
            Some("false" | "f" | "off" | "no" | "n" | "0") => Ok(Some(false)),
            Some(other) => Err(invalid(other).hint("use true or false")),
        };
        match (option.as_str(), value.as_deref()) {
            ("security_barrier", _) => options.barrier = switch()?,
            ("security_invoker", _) => options.invoker = switch()?,
            ("check_option", Some("local")) => options.check = Some(CheckOption::Local),
            ("check_option", None | Some("cascaded")) => {
                options.check = Some(CheckOption::Cascaded)
            }
            ("check_option", Some(other)) => {
                return Err(invalid(other).hint("use local or cascaded").into());
            }
            _ => {
                return Err(Error::new(
                    INVALID_PARAMETER_VALUE,
                    format!("unrecognized parameter \"{option}\""),
                )
                .hint("a view has the options security_barrier, security_invoker and check_option")
                .into());
            }
        }
    }
    p.expect_token(&Token::RParen)?;
    Ok(options)
}

/// Reads `WITH [LOCAL | CASCADED] CHECK OPTION`, if that is next.
pub(in crate::parser) fn check_option(p: &mut Parser<'_>) -> Option<CheckOption> {
    if take_all(p, &["WITH", "LOCAL", "CHECK", "OPTION"]) {
        return Some(CheckOption::Local);
    }
    (take_all(p, &["WITH", "CASCADED", "CHECK", "OPTION"])
        || take_all(p, &["WITH", "CHECK", "OPTION"]))
    .then_some(CheckOption::Cascaded)
}

fn has_words(p: &Parser<'_>, wanted: &[&str]) -> bool {
    let words: Vec<String> = rest(p).map(|token| token.to_string().to_ascii_uppercase()).collect();
    words.windows(wanted.len()).any(|part| part == wanted)
}

fn action(p: &mut Parser<'_>) -> Parsed<ProtectAction> {
    let action = match name(p)?.as_str() {
        "set" if p.peek_token_ref().token == Token::LParen => {
            return view_options(p).map(ProtectAction::SetOptions);
        }
        "reset" => return view_options(p).map(ProtectAction::ResetOptions),
        "enable" => Some(ProtectAction::Enable(true)),
        "disable" => Some(ProtectAction::Enable(false)),
        "force" => Some(ProtectAction::Force(true)),
        "no" if take(p, "FORCE") => Some(ProtectAction::Force(false)),
        _ => None,
    };
    action.filter(|_| take_all(p, &SWITCHED)).ok_or_else(|| {
        Error::unsupported("ROW LEVEL SECURITY or the options of a view beside other changes")
            .hint("make it a statement of its own")
            .into()
    })
}

fn option(p: &mut Parser<'_>) -> Parsed<(String, Option<String>)> {
    let option = name(p)?;
    let value = p.consume_token(&Token::Eq).then(|| match p.next_token().token {
        Token::Word(word) => word.value,
        Token::SingleQuotedString(text) => text,
        other => other.to_string(),
    });
    Ok((option, value.map(|value| value.to_lowercase())))
}

fn command(p: &mut Parser<'_>) -> Parsed<Privileges> {
    let named = Privileges::named(&name(p)?);
    named
        .filter(|one| (Privileges::SELECT | Privileges::WRITE).contains(*one))
        .ok_or_else(|| Error::syntax("ALL, SELECT, INSERT, UPDATE or DELETE is expected").into())
}

fn clauses(p: &mut Parser<'_>) -> Parsed<Box<PolicyClauses>> {
    let roles = if take(p, "TO") { list(p, role_name)? } else { Vec::new() };
    let using = take(p, "USING").then(|| condition(p)).transpose()?;
    let check = take_all(p, &["WITH", "CHECK"]).then(|| condition(p)).transpose()?;
    Ok(Box::new(PolicyClauses { roles, using, check }))
}

fn condition(p: &mut Parser<'_>) -> Parsed<Expr> {
    p.expect_token(&Token::LParen)?;
    let condition = p.parse_expr()?;
    p.expect_token(&Token::RParen)?;
    Ok(condition)
}
