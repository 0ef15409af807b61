//! Reads the statements that give a transaction its modes.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::sqlstate::UNDEFINED_OBJECT;
use values::error::Error;

use crate::parser::{Parsed, expect, literal_string, take, take_all, word};
use crate::statement::{Access, Modes, Statement};

/// Reads `PREPARE TRANSACTION 'id'`, and refuses the statements that would end such a transaction.
pub(super) fn two_phase(p: &mut Parser<'_>) -> Parsed<Statement> {
    let prepares = word(p, 0) == "PREPARE";
    p.advance_token();
    p.advance_token();
    let id = literal_string(p)?;
    if prepares {
        return Ok(Statement::PrepareTransaction);
    }
    let message = format!("prepared transaction with identifier \"{id}\" does not exist");
    Err(Error::new(UNDEFINED_OBJECT, message).into())
}

/// Reads BEGIN or START TRANSACTION.
pub(super) fn begin(p: &mut Parser<'_>) -> Parsed<Statement> {
    if take(p, "START") {
        expect(p, "TRANSACTION")?;
        return Ok(Statement::Begin("START TRANSACTION", modes(p)?));
    }
    p.advance_token();
    if ["WORK", "TRANSACTION", "TRAN"].contains(&word(p, 0).as_str()) {
        p.advance_token();
    }
    Ok(Statement::Begin("BEGIN", modes(p)?))
}

/// Returns whether SET TRANSACTION or SET SESSION CHARACTERISTICS comes next.
pub(super) fn is_set(p: &Parser<'_>) -> bool {
    let at = 1 + usize::from(["LOCAL", "SESSION"].contains(&word(p, 1).as_str()));
    ["TRANSACTION", "CHARACTERISTICS"].contains(&word(p, at).as_str())
        && p.peek_nth_token_ref(at + 1).token != Token::Period
}

pub(super) fn set(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    if !take(p, "LOCAL") {
        take(p, "SESSION");
    }
    let is_default = take_all(p, &["CHARACTERISTICS", "AS"]);
    expect(p, "TRANSACTION")?;
    if is_default {
        return modes(p).map(Statement::SetTransactionDefaults);
    }
    if take(p, "SNAPSHOT") {
        let slot_snapshot = super::feeds::slot_snapshot(&p.parse_value()?.value);
        return Ok(Statement::SetTransaction(Modes {
            imports_snapshot: true,
            slot_snapshot,
            ..Modes::default()
        }));
    }
    modes(p).map(Statement::SetTransaction)
}

fn modes(p: &mut Parser<'_>) -> Parsed<Modes> {
    let (mut found, mut is_required) = (Modes::default(), false);
    loop {
        if take_all(p, &["ISOLATION", "LEVEL"]) {
            found.isolation = Some(level(p)?);
        } else if take_all(p, &["READ", "ONLY"]) {
            found.access = Some(Access::Read);
        } else if take_all(p, &["READ", "WRITE"]) {
            found.access = Some(Access::Write);
        } else if take(p, "DEFERRABLE") {
            found.deferrable = Some("on");
        } else if take_all(p, &["NOT", "DEFERRABLE"]) {
            found.deferrable = Some("off");
        } else if is_required {
            return Ok(p.expected("transaction mode", p.peek_token())?);
        } else {
            return Ok(found);
        }
        is_required = p.consume_token(&Token::Comma);
    }
}

fn level(p: &mut Parser<'_>) -> Parsed<&'static str> {
    const LEVELS: [(&[&str], &str); 5] = [
        (&["READ", "UNCOMMITTED"], "read uncommitted"),
        (&["READ", "COMMITTED"], "read committed"),
        (&["REPEATABLE", "READ"], "repeatable read"),
        (&["SNAPSHOT"], "repeatable read"),
        (&["SERIALIZABLE"], "serializable"),
    ];
    match LEVELS.iter().find(|(words, _)| take_all(p, words)) {
        Some((_, level)) => Ok(level),
        None => Ok(p.expected("isolation level", p.peek_token())?),
    }
}

pub(super) fn abort(p: &mut Parser<'_>) -> Statement {
    p.advance_token();
    if !take(p, "WORK") {
        take(p, "TRANSACTION");
    }
    Statement::Rollback
}
