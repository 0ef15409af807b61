//! Writes the statement that creates a rule of a file. The server checks its PromQL and templates.

use std::collections::BTreeMap;

use super::LoadRules;
use super::names::Kind;
use super::yaml::{Group, Rule, check_known};
use crate::quoting;

/// The units of Prometheus' durations, in the order in which they must be written.
const UNITS: [&str; 7] = ["y", "w", "d", "h", "m", "s", "ms"];

/// Returns the statement, or what is wrong with the rule.
pub(super) fn create(
    schedule_name: &str,
    group: &Group,
    rule: &Rule,
    wanted: &LoadRules,
) -> Result<String, String> {
    check_known(&group.unknown, "a group")?;
    check_known(&rule.unknown, "a rule")?;
    let (kind, name) = rule.kind_and_name().ok_or("it has no name")?;
    let expression = rule.expr.as_deref().ok_or("it needs \"expr\"")?;
    let every = duration_clause("EVERY", group.interval.as_deref())?
        .unwrap_or_else(|| format!("EVERY {}", quoting::text(&wanted.interval)));
    let offset = group.query_offset.as_deref().unwrap_or(&wanted.query_offset);
    let (mut labels, annotations) = (rule.labels_in(group), rule.annotations());
    let word = kind.name().to_uppercase();
    let mut clauses = vec![
        Some(format!("CREATE OR REPLACE {word} {} {every}", quoting::name(schedule_name))),
        duration_clause("DELAY", Some(offset))?,
        group.limit.filter(|limit| *limit > 0).map(|limit| format!("LIMIT {limit}")),
        Some(format!("NAMED {}", quoting::text(name))),
    ];
    let waits = [
        duration_clause("FOR", rule.wait.as_deref())?,
        duration_clause("KEEP FIRING FOR", rule.keep_firing_for.as_deref())?,
    ];
    if kind == Kind::Alert {
        // Prometheus overwrites it with the name.
        labels.remove("alertname");
        clauses.extend(waits);
        clauses.extend(alert_clauses(wanted));
    } else if waits.iter().any(Option::is_some) || !annotations.is_empty() {
        return Err("only an alert has \"for\", \"keep_firing_for\" and \"annotations\"".to_owned());
    }
    clauses.extend([
        pairs_clause("LABELS", &labels),
        pairs_clause("ANNOTATIONS", &annotations),
        Some(format!("AS PROMQL {}", quoting::text(expression.trim_end()))),
    ]);
    Ok(clauses.into_iter().flatten().collect::<Vec<_>>().join("\n  "))
}

/// Returns the clauses that all alerts have.
fn alert_clauses(wanted: &LoadRules) -> [Option<String>; 4] {
    let external = wanted.external_label.iter().map(|(name, it)| (name.as_str(), it.as_str()));
    let receivers: Vec<_> = wanted.notify.iter().map(|name| quoting::name(name)).collect();
    [
        Some("LIKE PROMETHEUS".to_owned()),
        pairs_clause("EXTERNAL LABELS", &external.collect()),
        wanted.external_url.as_ref().map(|url| format!("EXTERNAL URL {}", quoting::text(url))),
        (!receivers.is_empty()).then(|| format!("NOTIFY {}", receivers.join(", "))),
    ]
}

/// Checks that a text is a duration of Prometheus. The server reads those alike, except for zero.
pub(super) fn duration(text: &str) -> Result<String, String> {
    let is_digit = |it: char| it.is_ascii_digit();
    let (mut units, mut known) = (text.split(is_digit).filter(|it| !it.is_empty()), UNITS.iter());
    let has_units = text.starts_with(is_digit)
        && !text.ends_with(is_digit)
        && units.all(|unit| known.any(|it| *it == unit));
    match has_units || text == "0" {
        true => Ok(text.to_owned()),
        false => Err(format!("invalid duration \"{text}\": write one such as 1h30m")),
    }
}

/// A duration that is missing or zero gives no clause.
fn duration_clause(words: &str, text: Option<&str>) -> Result<Option<String>, String> {
    let checked = text.map(duration).transpose()?;
    let positive = checked.filter(|text| text.contains(|it: char| ('1'..='9').contains(&it)));
    Ok(positive.map(|text| format!("{words} {}", quoting::text(&text))))
}

fn pairs_clause(words: &str, pairs: &BTreeMap<&str, &str>) -> Option<String> {
    let list: Vec<_> = pairs
        .iter()
        .map(|(name, text)| format!("{} = {}", quoting::name(name), quoting::text(text)))
        .collect();
    (!list.is_empty()).then(|| format!("{words} ({})", list.join(", ")))
}
