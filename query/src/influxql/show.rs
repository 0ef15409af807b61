//! SHOW MEASUREMENTS, SERIES, TAG KEYS, TAG VALUES and FIELD KEYS. Without WHERE, names come from the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use influxql::{Condition, DataType, Expr, Operator, Series, Show, Value};
use model::ValueType;
use session::Session;
use values::error::Result;

use super::measurements::{
    Budget, Measurements, NAME, Policies, Table, condition, find, names_time, readable,
    refuse_time, variables,
};
use super::{Defaults, listing, policies};

/// The values of tags, by key.
type TagValues = BTreeMap<String, BTreeSet<String>>;

/// Finds the measurements of a SHOW statement.
pub(super) fn shown(
    session: &Session,
    show: &Show,
    defaults: &Defaults,
    looked_in: Policies,
) -> Result<Measurements> {
    let database = if show.database.is_empty() { &defaults.database } else { &show.database };
    let defaults = Defaults { database: database.clone(), policy: defaults.policy.clone() };
    find(session, &show.sources, &defaults, looked_in)
}

pub(super) async fn measurements(
    session: &Arc<Session>,
    show: &Show,
    defaults: &Defaults,
) -> Result<Vec<Series>> {
    refuse_time("SHOW MEASUREMENTS", show.condition.as_ref())?;
    // InfluxDB lists nothing for a database that does not exist.
    if policies::database(session, defaults.database_or(&show.database)?).is_err() {
        return Ok(Vec::new());
    }
    let found = shown(session, show, defaults, Policies::All)?;
    let mut names = Vec::new();
    if let Some(test) = condition(session, show.condition.as_ref())?.rest {
        let keys = variables(Some(&test));
        // One value that passes is enough for these, so the others need not be read.
        let needs_one = matches!(test, Expr::Binary(_, Operator::Equal | Operator::Matches, _));
        let read = condition(session, needs_one.then_some(&test))?;
        let is_tested = |key: &str| keys.iter().any(|variable| variable.name == key);
        for (name, tables) in readable(session, found)? {
            let budget = &mut Budget::default();
            let mut values = values_of(session, &tables, &is_tested, &read, budget).await?;
            values.entry(NAME.to_owned()).or_insert_with(|| BTreeSet::from([name.clone()]));
            if holds_for_measurement(&test, &values) {
                names.push(name);
            }
        }
    } else {
        names.extend(found.into_keys());
    }
    let rows = names.into_iter().map(|name| vec![name.into()]);
    Ok(page(show, "measurements", &["name"], rows).into_iter().collect())
}

pub(super) async fn series(
    session: &Arc<Session>,
    show: &Show,
    defaults: &Defaults,
) -> Result<Vec<Series>> {
    let clause = show.condition.as_ref();
    let looked_in = if names_time(clause) { Policies::Named } else { Policies::All };
    let found = readable(session, shown(session, show, defaults, looked_in)?)?;
    let (condition, mut budget) = (condition(session, clause)?, Budget::default());
    let mut rows = Vec::new();
    for (name, tables) in found {
        if show.limit > 0 && rows.len() >= show.offset.saturating_add(show.limit) {
            break;
        }
        let mut all = BTreeSet::new();
        for table in &tables {
            let keys = table.tag_keys();
            let mut add = |values: &[&str]| budget.insert(&mut all, &joined_tags(&keys, values));
            table.read_tags(session, &keys, &condition, &mut add).await?;
        }
        rows.extend(all.into_iter().map(|tags| vec![series_key(&name, &tags).into()]));
    }
    Ok(page(show, "", &["key"], rows).into_iter().collect())
}

/// Takes each comparison of a `::field` for true, as InfluxDB does. Grafana's builder passes all
/// conditions of a panel on.
fn tag_condition(session: &Session, show: &Show) -> Result<Condition> {
    let mut clause = show.condition.clone();
    if let Some(clause) = &mut clause {
        clause.walk_mut(&mut |expr| {
            if let Expr::Binary(left, operator, _) = expr
                && !matches!(operator, Operator::And | Operator::Or)
                && matches!(&**left, Expr::Variable(one) if !matches!(one.data_type, DataType::Tag | DataType::Unknown))
            {
                *expr = Expr::Boolean(true);
            }
        });
    }
    condition(session, clause.as_ref())
}

pub(super) async fn tag_keys(
    session: &Arc<Session>,
    show: &Show,
    defaults: &Defaults,
) -> Result<Vec<Series>> {
    let mut found = shown(session, show, defaults, Policies::All)?;
    let condition = tag_condition(session, show)?;
    if show.condition.is_some() {
        found = readable(session, found)?;
    }
    let mut series = Vec::new();
    for (name, tables) in &found {
        let mut used = BTreeSet::new();
        for table in tables {
            let keys = table.tag_keys();
            if show.condition.is_none() {
                used.extend(keys);
                continue;
            }
            let mut add = |values: &[&str]| {
                let pairs = keys.iter().zip(values).filter(|(_, value)| !value.is_empty());
                used.extend(pairs.map(|(key, _)| *key));
                Ok(())
            };
            table.read_tags(session, &keys, &condition, &mut add).await?;
        }
        series.extend(page(show, name, &["tagKey"], used.into_iter().map(|key| vec![key.into()])));
    }
    Ok(series.into_iter().skip(show.series_offset).take(at_most(show.series_limit)).collect())
}

pub(super) async fn tag_values(
    session: &Arc<Session>,
    show: &Show,
    defaults: &Defaults,
) -> Result<Vec<Series>> {
    let found = readable(session, shown(session, show, defaults, Policies::All)?)?;
    let condition = tag_condition(session, show)?;
    let is_wanted = |key: &str| show.keys.as_ref().is_none_or(|keys| keys.matches(key));
    let (mut series, mut budget) = (Vec::new(), Budget::default());
    for (name, tables) in &found {
        let values = values_of(session, tables, &is_wanted, &condition, &mut budget).await?;
        let rows = values.into_iter().flat_map(|(key, values)| {
            let key = Value::from(key);
            values.into_iter().map(move |value| vec![key.clone(), value.into()])
        });
        series.extend(page(show, name, &["key", "value"], rows));
    }
    Ok(series)
}

pub(super) fn field_keys(
    session: &Session,
    show: &Show,
    defaults: &Defaults,
) -> Result<Vec<Series>> {
    let found = shown(session, show, defaults, Policies::Named)?;
    let series = found.iter().filter_map(|(name, tables)| {
        let fields = tables.iter().flat_map(Table::fields);
        let fields: BTreeSet<_> = fields.map(|(key, kind)| (key, type_name(kind))).collect();
        let rows = fields.into_iter().map(|(key, kind)| vec![key.into(), kind.into()]);
        page(show, name, &["fieldKey", "fieldType"], rows)
    });
    Ok(series.collect())
}

/// Joins the keys and values of the tags that a series has, so that the texts sort as InfluxDB sorts series.
pub(super) fn joined_tags(keys: &[&str], values: &[&str]) -> String {
    let pairs = keys.iter().zip(values).filter(|(_, value)| !value.is_empty());
    pairs.flat_map(|(key, value)| [key, "\0", value, "\0"]).collect()
}

/// Writes the key of a series as line protocol does.
fn series_key(name: &str, joined_tags: &str) -> String {
    let mut key = name.replace(',', r"\,").replace(' ', r"\ ");
    for (text, before) in joined_tags.split_terminator('\0').zip([',', '='].into_iter().cycle()) {
        key.push(before);
        for letter in text.chars() {
            key.extend(matches!(letter, ',' | '=' | ' ').then_some('\\'));
            key.push(letter);
        }
    }
    key
}

/// Returns the values of some tags in the series that meet a condition.
async fn values_of(
    session: &Arc<Session>,
    tables: &[Table],
    is_wanted: &(dyn Fn(&str) -> bool + Sync),
    condition: &Condition,
    budget: &mut Budget,
) -> Result<TagValues> {
    let mut found = TagValues::new();
    for table in tables {
        for key in table.tag_keys().into_iter().filter(|key| is_wanted(key)) {
            let all = found.entry(key.to_owned()).or_default();
            let mut add = |values: &[&str]| match values {
                [value] if !value.is_empty() => budget.insert(all, value),
                _ => Ok(()),
            };
            table.read_tags(session, &[key], condition, &mut add).await?;
        }
    }
    Ok(found)
}

/// Tests a measurement as InfluxDB does: each comparison by itself, against all values of its tag. `=` and `=~`
/// need one value that passes, `!=` and `!~` need all to pass, and none holds without the tag.
fn holds_for_measurement(test: &Expr, values: &TagValues) -> bool {
    let holds = |test| holds_for_measurement(test, values);
    match test {
        Expr::Paren(inner) => holds(inner),
        Expr::Binary(left, Operator::And, right) => holds(left) && holds(right),
        Expr::Binary(left, Operator::Or, right) => holds(left) || holds(right),
        Expr::Binary(_, operator, _) => {
            let all = variables(Some(test)).first().and_then(|key| values.get(&key.name));
            let Some(all) = all.filter(|all| !all.is_empty()) else { return false };
            let passes = |value: &String| test.holds(&|_| value.as_str().into());
            match operator {
                Operator::NotEqual | Operator::NotMatches => all.iter().all(passes),
                _ => all.iter().any(passes),
            }
        }
        constant => *constant == Expr::Boolean(true),
    }
}

/// Makes a series of the rows that OFFSET and LIMIT leave, if they leave any.
fn page(
    show: &Show,
    name: &str,
    columns: &[&str],
    rows: impl IntoIterator<Item = Vec<Value>>,
) -> Option<Series> {
    let rows = rows.into_iter().skip(show.offset).take(at_most(show.limit));
    Some(listing(name, columns, rows)).filter(|series| !series.rows.is_empty())
}

fn at_most(limit: usize) -> usize {
    if limit == 0 { usize::MAX } else { limit }
}

fn type_name(value_type: ValueType) -> &'static str {
    match value_type {
        ValueType::F64 => "float",
        ValueType::I64 => "integer",
        ValueType::U64 => "unsigned",
        ValueType::Bool => "boolean",
        ValueType::Str => "string",
    }
}
