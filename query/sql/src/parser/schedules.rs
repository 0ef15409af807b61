//! Reads CREATE RULE, DROP RULE and DROP SCHEDULE.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::time::{Span, parse_span};
use values::error::Error;

use crate::parser::definition::{definition, if_exists, if_not_exists};
use crate::parser::{Parsed, expect, name, object_name, take, word};
use crate::statement::definition::NewRule;
use crate::statement::{Definition, Statement};

/// Reads `CREATE RULE [IF NOT EXISTS] name EVERY 'interval' [DELAY 'interval'] AS PROMQL 'expression'`.
pub(super) fn create_rule(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    p.advance_token();
    let (if_not_exists, name) = (if_not_exists(p), object_name(p)?);
    if word(p, 0) == "AS" && word(p, 1) == "ON" || word(p, 0) == "ON" {
        let hint = "a rule here records PromQL: CREATE RULE name EVERY '1m' AS PROMQL '…'";
        return Err(Error::unsupported("a rewrite rule").hint(hint).into());
    }
    expect(p, "EVERY")?;
    let every_ns = duration(p, "EVERY")?;
    let delay_ns = if take(p, "DELAY") { duration(p, "DELAY")? } else { 0 };
    expect(p, "AS")?;
    expect(p, "PROMQL")?;
    let expression = p.parse_literal_string()?;
    let rule = NewRule { name, if_not_exists, every_ns, delay_ns, expression };
    definition(Definition::CreateRule(rule))
}

/// Reads `DROP RULE [IF EXISTS] [database.]name`.
pub(super) fn drop_rule(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    p.advance_token();
    let (if_exists, name) = (if_exists(p), object_name(p)?);
    definition(Definition::DropRule { name, if_exists })
}

/// Reads `DROP SCHEDULE [IF EXISTS] [database.]name`.
pub(super) fn drop_schedule(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    p.advance_token();
    let (if_exists, first) = (if_exists(p), name(p)?);
    let (database, name) = match p.consume_token(&Token::Period) {
        true => (Some(first), name(p)?),
        false => (None, first),
    };
    definition(Definition::DropSchedule { database, name, if_exists })
}

pub(super) fn duration(p: &mut Parser<'_>, clause: &str) -> Parsed<i64> {
    let text = p.parse_literal_string()?;
    // Elsewhere a bare number means days, which nobody expects of a rule.
    let has_unit = text.contains(|letter: char| letter.is_ascii_alphabetic());
    match parse_span(&text).map_err(|message| Error::new("22023", message))? {
        Span::Ns(ns) if has_unit => Ok(ns),
        _ => {
            let message = format!("{clause} needs a finite duration with a unit, such as '30s'");
            Err(Error::new("22023", message).into())
        }
    }
}
