//! InfluxDB 2's deletes: a bucket, two times, and a predicate such as `_measurement="cpu" AND host="a"`.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use influxql::{Condition, DataType, Expr, Operator, TimeRange, Variable, format_time};
use model::sqlstate::SYNTAX_ERROR;
use runtime::access::{Need, Object};
use runtime::database::usage::Counted;
use session::Session;
use values::error::{Error, Result};

use super::{KIND, buckets};
use crate::influxql::measurements::Table;
use statements::supervision::Supervision;

/// The most comparisons of a predicate.
const TERMS_MAX: usize = 100;

/// A key compared with a string.
struct Term {
    key: String,
    is_equal: bool,
    value: String,
}

/// Deletes the rows of a bucket that match a predicate. Both ends of `times` are included.
///
/// # Errors
/// 42601 for an invalid predicate; what DELETE says.
pub fn delete<'a>(
    session: &'a Arc<Session>,
    bucket: &'a str,
    times: TimeRange,
    predicate: &'a str,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let (names, tags): (Vec<_>, Vec<_>) =
            parse(predicate)?.into_iter().partition(|term| term.key == "_measurement");
        let work = async {
            session.check(Need::See)?;
            // A table that this node does not know yet would keep its rows.
            session.database().meta().refresh().await;
            let (database, catalog) = (buckets::holder(session, bucket).await?, session.catalog());
            let is_chosen = |name: &str| names.iter().all(|term| term.passes(name));
            for Term { value: name, .. } in names.iter().filter(|term| is_chosen(&term.value)) {
                if let Some(table) = session::partitions::measurement(&catalog, database.id, name)?
                {
                    values::declared::check_instants(table, "InfluxDB's API")?;
                }
            }
            let chosen = catalog.measurements(database.id).filter(|table| is_chosen(&table.name));
            let tables: Vec<_> = chosen.map(|schema| Table::new(&database, schema)).collect();
            if tables.is_empty() {
                session.check(Need::Write(Object::database(database.id)))?;
            }
            tables.iter().try_for_each(|table| {
                session.check(Need::Hold(table.object(), meta::Privileges::DELETE))
            })?;
            refuse_fields(&tables, &tags)?;
            for table in &tables {
                if let Some(condition) = condition(table, &tags, times) {
                    crate::influxql::delete::matching(session, table, &condition).await?;
                }
            }
            Ok(())
        };
        let [start, stop] = [times.min, times.max].map(|time| format_time(time, None));
        let text = format!("delete from {bucket}, {start} to {stop}: {predicate}");
        Supervision::begin(session, KIND, text)?.run(Some(Counted::Writes), work.boxed()).await
    })
}

impl Term {
    fn passes(&self, value: &str) -> bool {
        (self.value == value) == self.is_equal
    }

    fn to_expr(&self) -> Expr {
        let compared = |operator, value: &str| {
            let tag = Expr::Variable(Variable { name: self.key.clone(), data_type: DataType::Tag });
            Expr::Binary(Box::new(tag), operator, Box::new(Expr::String(value.to_owned())))
        };
        let operator = if self.is_equal { Operator::Equal } else { Operator::NotEqual };
        both(compared(operator, &self.value), compared(Operator::NotEqual, ""))
    }
}

/// Returns the condition for a table that has all the tags. A series that lacks one never matches, so a
/// misspelt key deletes nothing.
fn condition(table: &Table, tags: &[Term], times: TimeRange) -> Option<Condition> {
    let rest = tags.iter().map(Term::to_expr).reduce(both);
    let times = times.intersect(TimeRange::ALL);
    tags.iter().all(|term| table.tag(&term.key).is_some()).then_some(Condition { times, rest })
}

fn both(one: Expr, other: Expr) -> Expr {
    Expr::Binary(Box::new(one), Operator::And, Box::new(other))
}

fn refuse_fields(tables: &[Table], tags: &[Term]) -> Result<()> {
    for Term { key, .. } in tags {
        let is_column = tables.iter().any(|table| table.schema.column(key).is_some());
        let is_tag = tables.iter().any(|table| table.tag(key).is_some());
        if matches!(key.as_str(), "_field" | "_value" | "_time") || (is_column && !is_tag) {
            let hint =
                "a predicate tests _measurement and tags; use SQL's DELETE or UPDATE for fields";
            return Err(Error::unsupported(format!("deleting by {key}")).hint(hint));
        }
    }
    Ok(())
}

/// There is only AND, so parentheses need only be balanced.
fn parse(predicate: &str) -> Result<Vec<Term>> {
    let expected = |what: &str, rest: &str| {
        let position = predicate.chars().count() - rest.chars().count() + 1;
        Error::new(
            SYNTAX_ERROR,
            format!("invalid predicate: expected {what} at position {position}"),
        )
        .hint("write key=\"value\", and join several by AND")
    };
    let (mut rest, mut terms, mut depth) = (predicate.trim_start(), Vec::new(), 0_usize);
    while !rest.is_empty() || depth > 0 {
        if terms.len() == TERMS_MAX {
            return Err(expected("no more comparisons", rest));
        }
        let before = rest;
        if !terms.is_empty()
            && !word(&mut rest).is_some_and(|word| word.eq_ignore_ascii_case("and"))
        {
            return Err(expected(if depth > 0 { "AND or )" } else { "AND" }, before));
        }
        while skip(&mut rest, "(") {
            depth += 1;
        }
        let key = word(&mut rest).ok_or_else(|| expected("a key", rest))?;
        let is_equal = skip(&mut rest, "=");
        if !is_equal && !skip(&mut rest, "!=") {
            return Err(expected("= or !=", rest));
        }
        let value = word(&mut rest).ok_or_else(|| expected("a value", rest))?;
        terms.push(Term { key, is_equal, value });
        while depth > 0 && skip(&mut rest, ")") {
            depth -= 1;
        }
    }
    Ok(terms)
}

fn skip(rest: &mut &str, sign: &str) -> bool {
    rest.strip_prefix(sign).map(|after| *rest = after.trim_start()).is_some()
}

/// Takes a plain word, or a string in double quotes.
fn word(rest: &mut &str) -> Option<String> {
    let Some(quoted) = rest.strip_prefix('"') else {
        let after =
            rest.trim_start_matches(|one: char| one.is_alphanumeric() || "_.-".contains(one));
        let word = rest[..rest.len() - after.len()].to_owned();
        *rest = after.trim_start();
        return Some(word).filter(|word| !word.is_empty());
    };
    let (mut chars, mut word) = (quoted.chars(), String::new());
    loop {
        word.push(match chars.next()? {
            '"' => break,
            '\\' => match chars.next()? {
                'n' => '\n',
                escaped @ ('\\' | '"' | '\'') => escaped,
                _ => return None,
            },
            plain => plain,
        });
    }
    *rest = chars.as_str().trim_start();
    Some(word)
}
