//! The alerts of a database as Prometheus lists its alerting rules. Each is a group of its own.

use model::time::SECOND_NS;
use query::alerts::{AlertStatus, Condition, Instance, Phase, rfc3339};
use serde_json::{Value, json};

use super::parameters::{Parameters, invalid};
use crate::failure::Failure;

/// Returns the groups that pass the filters of a request.
pub(super) fn groups(all: &[AlertStatus], parameters: &Parameters) -> Result<Value, Failure> {
    match parameters.get("type").map(str::to_ascii_lowercase).as_deref() {
        None | Some("alert") => {}
        Some("record") => return Ok(json!([])),
        Some(other) => return Err(invalid("type", format!("not supported value {other:?}"))),
    }
    let passes = |filter, value: &str| {
        parameters.get(filter).is_none() || parameters.all(filter).any(|wanted| wanted == value)
    };
    let wanted = all.iter().filter(|status| {
        let name = status.schedule.definition.name.as_str();
        passes("rule_name[]", status.alert.name(name))
            && passes("rule_group[]", name)
            && passes("file[]", &status.database)
    });
    let instances_max =
        if parameters.get("exclude_alerts") == Some("true") { 0 } else { usize::MAX };
    Ok(wanted.map(|status| group(status, instances_max)).collect())
}

pub(super) fn instance(instance: &Instance) -> Value {
    json!({
        "labels": instance.labels,
        "annotations": instance.annotations,
        "state": instance.phase().name(),
        "activeAt": rfc3339(Some(instance.active_ns)),
        "value": instance.value,
    })
}

fn group(
    AlertStatus { schedule, database, alert, state }: &AlertStatus,
    instances_max: usize,
) -> Value {
    let (definition, progress) = (&schedule.definition, &schedule.progress);
    let (Condition::Sql(query) | Condition::Promql(query)) = &alert.condition;
    let seconds = |ns: i64| ns as f64 / SECOND_NS as f64;
    let phase = state.active().map(Instance::phase).max_by_key(|phase| *phase == Phase::Firing);
    let evaluated_ns = progress.succeeded.max(phase.map(|_| state.evaluated_ns));
    let health = match (&progress.error, evaluated_ns) {
        (Some(_), _) => "err",
        (None, Some(_)) => "ok",
        (None, None) => "unknown",
    };
    let mut rule = json!({
        "type": "alerting",
        "name": alert.name(&definition.name),
        "query": query,
        "duration": seconds(alert.for_ns),
        "keepFiringFor": match alert.options.keep_firing_ns {
            0 => json!(0),
            ns => json!(seconds(ns)),
        },
        "labels": alert.labels,
        "annotations": alert.annotations,
        "state": phase.map_or("inactive", Phase::name),
        "alerts": state.active().take(instances_max).map(instance).collect::<Value>(),
        "health": health,
        "evaluationTime": 0,
        "lastEvaluation": rfc3339(evaluated_ns),
    });
    if let Some(error) = &progress.error {
        rule["lastError"] = error.as_str().into();
    }
    json!({
        "name": definition.name,
        "file": database,
        "interval": seconds(definition.every_ns),
        "limit": alert.options.limit.unwrap_or(0),
        "evaluationTime": 0,
        "lastEvaluation": rfc3339(evaluated_ns),
        "rules": [rule],
    })
}
