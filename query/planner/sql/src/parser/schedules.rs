//! Reads the statements that create and drop rules and alerts, and DROP SCHEDULE.

use std::collections::BTreeMap;

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::schema::NAME_BYTES_MAX;
use model::sqlstate;
use model::time::{Span, parse_span};
use values::error::Error;

use crate::parser::definition::{definition, if_exists, if_not_exists};
use crate::parser::{
    Parsed, count, expect, literal_string, name, object_name, take, take_all, word,
};
use crate::statement::definition::{AlertQuery, NewAlert, NewRule};
use crate::statement::{Definition, Statement};

/// Reads `CREATE [OR REPLACE] RULE [IF NOT EXISTS] name EVERY 'interval' clauses AS PROMQL 'expression'`.
pub(super) fn create_rule(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let replace = take_all(p, &["OR", "REPLACE"]);
    expect(p, "RULE")?;
    let (if_not_exists, name) = (!replace && if_not_exists(p), object_name(p)?);
    if word(p, 0) == "AS" && word(p, 1) == "ON" || word(p, 0) == "ON" {
        let hint = "a rule here records PromQL: CREATE RULE name EVERY '1m' AS PROMQL '…'";
        return Err(Error::unsupported("a rewrite rule").hint(hint).into());
    }
    expect(p, "EVERY")?;
    let every_ns = duration(p, "EVERY")?;
    let (mut delay_ns, mut named, mut labels, mut limit) = (None, None, None, None);
    loop {
        if delay_ns.is_none() && take(p, "DELAY") {
            delay_ns = Some(duration(p, "DELAY")?);
        } else if named.is_none() && take(p, "NAMED") {
            named = Some(public_name(p)?);
        } else if labels.is_none() && take(p, "LABELS") {
            labels = Some(pairs(p)?);
        } else if limit.is_none() && take(p, "LIMIT") {
            limit = Some(count(p, "LIMIT")?);
        } else {
            break;
        }
    }
    expect(p, "AS")?;
    expect(p, "PROMQL")?;
    definition(Definition::CreateRule(Box::new(NewRule {
        name,
        if_not_exists,
        replace,
        every_ns,
        delay_ns: delay_ns.unwrap_or(0),
        named,
        labels: labels.unwrap_or_default(),
        limit,
        expression: literal_string(p)?,
    })))
}

/// Returns whether the CREATE statement ahead is that of a `RULE`, or of an `ALERT`.
pub(super) fn creates(p: &Parser<'_>, kind: &str) -> bool {
    word(p, if word(p, 1) == "OR" { 3 } else { 1 }) == kind
}

/// Reads `CREATE [OR REPLACE] ALERT [IF NOT EXISTS] name EVERY 'interval' clauses AS query`. The clauses have any order.
pub(super) fn create_alert(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let replace = take_all(p, &["OR", "REPLACE"]);
    expect(p, "ALERT")?;
    let (if_not_exists, name) = (!replace && if_not_exists(p), object_name(p)?);
    expect(p, "EVERY")?;
    let every_ns = duration(p, "EVERY")?;
    let (mut delay_ns, mut for_ns, mut receivers) = (None, None, None);
    let (mut labels, mut annotations) = (None, None);
    let (mut named, mut keep_firing_ns, mut limit) = (None, None, None);
    let (mut is_like_prometheus, mut external_labels, mut external_url) = (false, None, None);
    loop {
        if delay_ns.is_none() && take(p, "DELAY") {
            delay_ns = Some(duration(p, "DELAY")?);
        } else if for_ns.is_none() && take(p, "FOR") {
            for_ns = Some(duration(p, "FOR")?);
        } else if labels.is_none() && take(p, "LABELS") {
            labels = Some(pairs(p)?);
        } else if annotations.is_none() && take(p, "ANNOTATIONS") {
            annotations = Some(pairs(p)?);
        } else if receivers.is_none() && take(p, "NOTIFY") {
            receivers = Some(receiver_names(p)?);
        } else if named.is_none() && take(p, "NAMED") {
            named = Some(public_name(p)?);
        } else if keep_firing_ns.is_none() && take_all(p, &["KEEP", "FIRING", "FOR"]) {
            keep_firing_ns = Some(duration(p, "KEEP FIRING FOR")?);
        } else if limit.is_none() && take(p, "LIMIT") {
            limit = Some(count(p, "LIMIT")?);
        } else if !is_like_prometheus && take_all(p, &["LIKE", "PROMETHEUS"]) {
            is_like_prometheus = true;
        } else if external_labels.is_none() && take_all(p, &["EXTERNAL", "LABELS"]) {
            external_labels = Some(pairs(p)?);
        } else if external_url.is_none() && take_all(p, &["EXTERNAL", "URL"]) {
            external_url = Some(literal_string(p)?);
        } else {
            break;
        }
    }
    expect(p, "AS")?;
    let mark = crate::marks::named_ahead(p);
    let query = match take(p, "PROMQL") {
        true => AlertQuery::Promql(literal_string(p)?),
        false => AlertQuery::Sql { mark, query: p.parse_query()? },
    };
    definition(Definition::CreateAlert(Box::new(NewAlert {
        name,
        if_not_exists,
        replace,
        every_ns,
        delay_ns: delay_ns.unwrap_or(0),
        for_ns: for_ns.unwrap_or(0),
        labels: labels.unwrap_or_default(),
        annotations: annotations.unwrap_or_default(),
        receivers: receivers.unwrap_or_default(),
        named,
        keep_firing_ns: keep_firing_ns.unwrap_or(0),
        limit,
        is_like_prometheus,
        external_labels: external_labels.unwrap_or_default(),
        external_url: external_url.unwrap_or_default(),
        query,
    })))
}

/// Reads the string after `NAMED`.
fn public_name(p: &mut Parser<'_>) -> Parsed<String> {
    let name = literal_string(p)?;
    if name.trim().is_empty() || name.len() > NAME_BYTES_MAX {
        let message = format!("NAMED needs a name of 1 to {NAME_BYTES_MAX} bytes");
        return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message).into());
    }
    Ok(name)
}

/// Reads `(name = 'text', …)`.
fn pairs(p: &mut Parser<'_>) -> Parsed<BTreeMap<String, String>> {
    p.expect_token(&Token::LParen)?;
    let mut all = BTreeMap::new();
    while all.is_empty() || p.consume_token(&Token::Comma) {
        let key = name(p)?;
        p.expect_token(&Token::Eq)?;
        if all.insert(key.clone(), literal_string(p)?).is_some() {
            return Err(Error::syntax(format!("\"{key}\" specified more than once")).into());
        }
    }
    p.expect_token(&Token::RParen)?;
    Ok(all)
}

fn receiver_names(p: &mut Parser<'_>) -> Parsed<Vec<String>> {
    let mut names = vec![name(p)?];
    while p.consume_token(&Token::Comma) {
        names.push(name(p)?);
    }
    Ok(names)
}

/// Reads `DROP {RULE | ALERT | SCHEDULE} [IF EXISTS] [database.]name`, given its second word.
pub(super) fn drop(p: &mut Parser<'_>, kind: &str) -> Parsed<Statement> {
    p.advance_token();
    p.advance_token();
    let if_exists = if_exists(p);
    let first = match kind {
        "RULE" => return definition(Definition::DropRule { name: object_name(p)?, if_exists }),
        "ALERT" => return definition(Definition::DropAlert { name: object_name(p)?, if_exists }),
        _ => name(p)?,
    };
    let (database, name) = match p.consume_token(&Token::Period) {
        true => (Some(first), name(p)?),
        false => (None, first),
    };
    definition(Definition::DropSchedule { database, name, if_exists })
}

pub(super) fn duration(p: &mut Parser<'_>, clause: &str) -> Parsed<i64> {
    let text = literal_string(p)?;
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
