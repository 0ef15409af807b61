//! SHOW … CARDINALITY. All counts are exact, also those that InfluxDB estimates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use influxql::{Counted, Expr, Operator, Series, Show, Value};
use session::Session;
use values::error::Result;

use super::measurements::{
    Budget, Measurements, Policies, Table, condition, readable, refuse_time, variables,
};
use super::show::{joined_tags, shown};
use super::{Defaults, invalid, listing};

/// A measurement, and the values of the tags of GROUP BY.
type Group = (String, Vec<String>);

/// Counts; the flag says whether the statement has EXACT.
pub(super) async fn count(
    session: &Arc<Session>,
    (counted, is_exact): (Counted, bool),
    show: &Show,
    defaults: &Defaults,
) -> Result<Vec<Series>> {
    let statement = match counted {
        Counted::Series => Some("SHOW SERIES EXACT CARDINALITY"),
        Counted::Measurements => Some("SHOW MEASUREMENT EXACT CARDINALITY"),
        Counted::TagKeys => Some("SHOW TAG KEY EXACT CARDINALITY"),
        Counted::FieldKeys => Some("SHOW FIELD KEY CARDINALITY"),
        Counted::TagValues => None,
    };
    statement.map_or(Ok(()), |statement| refuse_time(statement, show.condition.as_ref()))?;
    let is_total = !is_exact
        && matches!(counted, Counted::Series | Counted::Measurements)
        && *show == Show { database: show.database.clone(), ..Show::default() };
    let looked_in = if is_total { Policies::All } else { Policies::Named };
    let found = readable(session, shown(session, show, defaults, looked_in)?)?;
    let dimensions = dimensions(show, &found)?;
    let counts = counts(session, counted, show, &found, &dimensions).await?;
    if is_total {
        let total = Value::Unsigned(counts.values().sum());
        return Ok(vec![listing("", &["cardinality estimation"], [vec![total]])]);
    }
    // Each series has one row, which any OFFSET skips.
    let counts = counts.into_iter().filter(|(_, count)| *count > 0 && show.offset == 0);
    let series = counts.map(|((name, values), count)| Series {
        tags: dimensions.iter().map(|key| (*key).to_owned()).zip(values).collect(),
        ..listing(&name, &["count"], [vec![Value::Unsigned(count)]])
    });
    Ok(series.collect())
}

async fn counts(
    session: &Arc<Session>,
    counted: Counted,
    show: &Show,
    found: &Measurements,
    dimensions: &[&str],
) -> Result<BTreeMap<Group, u64>> {
    let mut condition = condition(session, show.condition.as_ref())?;
    if counted == Counted::TagValues {
        condition.rest = condition.rest.map(with_tags_present);
    }
    let mut counts = BTreeMap::new();
    for (name, tables) in found {
        let (mut groups, mut budget) = (BTreeMap::new(), Budget::default());
        for table in tables {
            let mut keys = table.tag_keys();
            keys.retain(|key| match counted {
                Counted::Series | Counted::TagKeys => true,
                Counted::TagValues => show.keys.as_ref().is_none_or(|keys| keys.matches(key)),
                Counted::Measurements | Counted::FieldKeys => false,
            });
            let read = [dimensions, &keys].concat();
            let mut add = |values: &[&str]| {
                let (group, values) = values.split_at(dimensions.len());
                let group: Vec<String> = group.iter().map(|value| (*value).to_owned()).collect();
                let distinct: &mut BTreeSet<String> = groups.entry(group).or_default();
                let mut add = |text: &str| budget.insert(distinct, text);
                let mut tags = keys.iter().zip(values).filter(|(_, value)| !value.is_empty());
                match counted {
                    Counted::Series => add(&joined_tags(&keys, values)),
                    Counted::Measurements => add(name),
                    Counted::TagKeys => tags.try_for_each(|(key, _)| add(key)),
                    Counted::TagValues => tags.try_for_each(|(_, value)| add(value)),
                    Counted::FieldKeys => table.fields().try_for_each(|(key, _)| add(key)),
                }
            };
            table.read_tags(session, &read, &condition, &mut add).await?;
        }
        let name = if counted == Counted::Measurements { "" } else { name };
        for (values, distinct) in groups {
            *counts.entry((name.to_owned(), values)).or_default() += distinct.len() as u64;
        }
    }
    Ok(counts)
}

/// Makes each comparison false for a series without its tag, as it is where InfluxDB counts tag values.
fn with_tags_present(condition: Expr) -> Expr {
    match condition {
        Expr::Paren(inner) => with_tags_present(*inner),
        Expr::Binary(left, operator @ (Operator::And | Operator::Or), right) => {
            Expr::binary(with_tags_present(*left), operator, with_tags_present(*right))
        }
        comparison => {
            variables(Some(&comparison)).into_iter().fold(comparison.clone(), |all, tag| {
                let (tag, empty) = (Expr::Variable(tag.clone()), Expr::String(String::new()));
                Expr::binary(all, Operator::And, Expr::binary(tag, Operator::NotEqual, empty))
            })
        }
    }
}

/// Returns the tag keys of GROUP BY, sorted.
fn dimensions<'a>(show: &'a Show, found: &'a Measurements) -> Result<Vec<&'a str>> {
    let all = || found.values().flatten().flat_map(Table::tag_keys);
    let mut keys = BTreeSet::new();
    for dimension in &show.dimensions {
        match dimension {
            Expr::Variable(variable) => keys.extend([variable.name.as_str()]),
            Expr::Wildcard(_) => keys.extend(all()),
            Expr::Regex(pattern) => keys.extend(all().filter(|key| pattern.is_match(key))),
            other => return Err(invalid(format!("a cardinality is grouped by tags, not {other}"))),
        }
    }
    Ok(keys.into_iter().collect())
}
