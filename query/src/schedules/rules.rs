//! Recording rules: the result of a PromQL expression becomes samples of a metric, as if remote write had sent them.
//!
//! A run keeps no state. It finds the series that have vanished by reading the metric itself, and
//! leaves alone those that another rule of the same metric still gives.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;
use std::sync::Arc;

use meta::{Run, Schedule, ScheduleDefinition, ScheduleKind};
use model::labels::tag_of;
use model::sqlstate;
use model::time::MILLISECOND_NS;
use protocols::samples::Samples;
use session::Session;
use values::error::{Error, Result};

use statements::alerts::RecordingRule;
use statements::promql::{NAME, Sample, instant};

type Labels = BTreeMap<String, String>;

pub(super) async fn run(session: &Arc<Session>, run: &Run) -> Result<()> {
    let (schedule, due_ms) = (&run.schedule.definition, run.due.div_euclid(MILLISECOND_NS));
    let rule = RecordingRule::decode(&schedule.text);
    let (metric, time) = (rule.metric(&schedule.name), due_ms * MILLISECOND_NS);
    let (mut samples, mut seen) = (Samples::default(), BTreeSet::new());
    let results = evaluate(session, &rule, due_ms).await?;
    if let Some(limit) = rule.limit.filter(|limit| results.len() > *limit as usize) {
        let message = format!("exceeded the limit of {limit} with {} series", results.len());
        return Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    for (labels, sample) in results {
        let tags = tags_of(&labels);
        if !seen.insert(labels) {
            let message =
                "vector contains metrics with the same labelset after applying rule labels";
            return Err(Error::new("21000", message));
        }
        match sample {
            Sample::Float(value) => samples.add(metric, tags, once((time, Some(value)))),
            Sample::Native(histogram) => {
                let stored = Arc::unwrap_or_clone(histogram).storable();
                let stored = stored.map_err(|problem| Error::new("22000", problem.to_string()))?;
                samples.add_histograms(metric, tags, once((time, Some(&stored))));
            }
        }
    }
    let mut vanished = recorded(session, schedule, metric, due_ms).await?;
    vanished.retain(|labels| !seen.contains(labels) && may_give(&rule, labels));
    Box::pin(spare_series_of_others(session, run, metric, &mut vanished)).await;
    for labels in &vanished {
        samples.add(metric, tags_of(labels), once((time, None)));
    }
    let written = session.write_batches(&samples.into_batches()).await?;
    written.refused.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
}

/// Returns the results of a rule, with its labels.
async fn evaluate(
    session: &Session,
    rule: &RecordingRule,
    time_ms: i64,
) -> Result<Vec<(Labels, Sample)>> {
    let found = instant(session, &rule.expression, time_ms).await?;
    Ok(found.into_iter().map(|(labels, it)| (merged(labels.iter(), &rule.labels), it)).collect())
}

/// Returns the series of a rule's metric that a query would still see, if their last sample is from one of its runs.
/// Others may write the same metric.
async fn recorded(
    session: &Session,
    schedule: &ScheduleDefinition,
    metric: &str,
    due_ms: i64,
) -> Result<BTreeSet<Labels>> {
    let name = serde_json::Value::from(metric);
    let found = instant(session, &format!("timestamp({{__name__={name}}})"), due_ms).await?;
    let is_of_run = |seconds: f64| {
        let time = ((seconds * 1e3).round() as i64).saturating_mul(MILLISECOND_NS);
        schedule.due_after(time.saturating_sub(1)).saturating_sub(time) < MILLISECOND_NS
    };
    let of_runs = found.iter().filter(|(_, seconds)| is_of_run(seconds.value()));
    Ok(of_runs.map(|(labels, _)| merged(labels.iter(), &Labels::new())).collect())
}

/// Removes the series that the other rules of a metric give in their latest runs up to this one.
async fn spare_series_of_others(
    session: &Session,
    run: &Run,
    metric: &str,
    vanished: &mut BTreeSet<Labels>,
) {
    if vanished.is_empty() {
        return;
    }
    for (other, rule) in other_rules(session, &run.schedule, metric) {
        if !vanished.iter().any(|labels| may_give(&rule, labels)) {
            continue;
        }
        let due = other.definition.due_after(run.due) - other.definition.every_ns;
        match evaluate(session, &rule, due.div_euclid(MILLISECOND_NS)).await {
            Ok(results) => {
                for (labels, _) in results {
                    vanished.remove(&labels);
                }
            }
            // That rule reports its own failure, and a run that fails ends no series.
            Err(_) => vanished.retain(|labels| !may_give(&rule, labels)),
        }
    }
}

fn other_rules(
    session: &Session,
    own: &Schedule,
    metric: &str,
) -> Vec<(Arc<Schedule>, RecordingRule)> {
    let (catalog, place) = (session.catalog(), (ScheduleKind::Rule, own.definition.database));
    let others = catalog
        .schedules()
        .filter(|it| it.id != own.id && (it.definition.kind, it.definition.database) == place);
    let rules = others.map(|it| (Arc::clone(it), RecordingRule::decode(&it.definition.text)));
    rules.filter(|(it, rule)| rule.metric(&it.definition.name) == metric).collect()
}

/// Returns whether a series has the labels that a rule sets.
fn may_give(rule: &RecordingRule, labels: &Labels) -> bool {
    rule.labels.iter().all(|(name, value)| labels.get(name).map_or("", String::as_str) == value)
}

fn merged<'a>(labels: impl Iterator<Item = (&'a str, &'a str)>, added: &Labels) -> Labels {
    let mut all: Labels = labels.map(|(name, it)| (name.to_owned(), it.to_owned())).collect();
    all.extend(added.clone());
    all.retain(|name, value| name != NAME && !value.is_empty());
    all
}

fn tags_of(labels: &Labels) -> Vec<(String, String)> {
    labels.iter().map(|(name, value)| (tag_of(name.clone()), value.clone())).collect()
}
