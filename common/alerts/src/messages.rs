//! The JSON that receivers get: that of Alertmanager's API 2, and that of its webhooks in version 4.

use chrono::{DateTime, SecondsFormat};
use model::time::MINUTE_NS;
use serde_json::{Value, json};

use crate::alert::{ALERT_NAME, Labels};
use crate::receivers::ReceiverKind;
use crate::state::{Instance, Phase, State, Tick};

/// Alertmanager resolves an instance by itself after so many intervals without news, as it does for Prometheus.
const VALID_INTERVALS: i64 = 4;
/// Shorter intervals count as this long, so that a change of leader resolves nothing.
const VALID_INTERVAL_NS_MIN: i64 = MINUTE_NS;

/// The run that a message comes from.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    /// The tenant of the alert.
    pub tenant: &'a str,
    /// Its database.
    pub database: &'a str,
    /// The run.
    pub tick: Tick<'a>,
    /// When the message is sent.
    pub now_ns: i64,
}

/// Returns a time as Prometheus writes it. None is Go's zero time.
pub fn rfc3339(time_ns: Option<i64>) -> String {
    let text = |ns| DateTime::from_timestamp_nanos(ns).to_rfc3339_opts(SecondsFormat::AutoSi, true);
    time_ns.map_or_else(|| "0001-01-01T00:00:00Z".to_owned(), text)
}

impl ReceiverKind {
    /// Returns the message for a receiver of this kind and name, if there is anything to tell it.
    pub fn message(self, receiver: &str, state: &State, origin: Origin<'_>) -> Option<Value> {
        let is_due = |instance: &&Instance| match instance.phase() {
            Phase::Pending => false,
            Phase::Firing if self == Self::Alertmanager => true,
            Phase::Firing | Phase::Resolved => !instance.told.contains(receiver),
        };
        let due: Vec<_> = state.instances.iter().filter(is_due).collect();
        (!due.is_empty()).then(|| match self {
            Self::Alertmanager => {
                due.iter().map(|it| for_alertmanager(it, state, origin)).collect()
            }
            Self::Webhook if due.iter().any(is_firing) => {
                for_webhook(receiver, &due, state, origin)
            }
            // The status is that of the whole alert, and a receiver closes its incident on `resolved`.
            Self::Webhook => {
                let all: Vec<_> = state.instances.iter().filter(is_firing).chain(due).collect();
                for_webhook(receiver, &all, state, origin)
            }
        })
    }
}

fn is_firing(instance: &&Instance) -> bool {
    instance.phase() == Phase::Firing
}

fn for_alertmanager(instance: &Instance, state: &State, origin: Origin<'_>) -> Value {
    let mut annotations = with_plain_names(&instance.annotations);
    annotations
        .extend(state.left_out.map(|count| ("truncated_alerts".to_owned(), count.to_string())));
    let valid_ns = VALID_INTERVALS * origin.tick.every_ns.max(VALID_INTERVAL_NS_MIN);
    json!({
        "labels": with_plain_names(&instance.labels),
        "annotations": annotations,
        "startsAt": rfc3339(instance.fired_ns),
        "endsAt": rfc3339(instance.resolved_ns.or(Some(origin.now_ns.saturating_add(valid_ns)))),
    })
}

/// Replaces the characters for which Alertmanager refuses a name. Different names stay different.
fn with_plain_names(labels: &Labels) -> Labels {
    let mut renamed = Labels::new();
    for (name, value) in labels {
        let mut plain = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        if !plain.starts_with(|first: char| !first.is_ascii_digit()) {
            plain.insert(0, '_');
        }
        while plain != *name && (labels.contains_key(&plain) || renamed.contains_key(&plain)) {
            plain.push('_');
        }
        renamed.insert(plain, value.clone());
    }
    renamed
}

fn for_webhook(
    receiver: &str,
    instances: &[&Instance],
    state: &State,
    origin: Origin<'_>,
) -> Value {
    let alerts = instances.iter().map(|instance| {
        json!({
            "status": instance.phase().name(),
            "labels": instance.labels,
            "annotations": instance.annotations,
            "startsAt": rfc3339(instance.fired_ns),
            "endsAt": rfc3339(instance.resolved_ns),
            "generatorURL": "",
            "fingerprint": format!("{:016x}", fingerprint(&instance.labels)),
        })
    });
    let common = |of: fn(&Instance) -> &Labels| {
        let mut pairs = of(instances[0]).clone();
        pairs.retain(|name, value| instances.iter().all(|it| of(it).get(name) == Some(&*value)));
        pairs
    };
    let phase = if instances.iter().any(is_firing) { Phase::Firing } else { Phase::Resolved };
    let Origin { tenant, database, tick: Tick { name, .. }, .. } = origin;
    json!({
        "version": "4",
        "groupKey": format!("{{tenant={tenant:?},database={database:?}}}:{{{ALERT_NAME}={name:?}}}"),
        "truncatedAlerts": state.left_out.unwrap_or(0),
        "status": phase.name(),
        "receiver": receiver,
        "groupLabels": { ALERT_NAME: instances[0].labels.get(ALERT_NAME) },
        "commonLabels": common(|instance| &instance.labels),
        "commonAnnotations": common(|instance| &instance.annotations),
        "externalURL": "",
        "alerts": alerts.collect::<Value>(),
    })
}

/// Returns the hash by which Alertmanager knows a set of labels: FNV-1a.
fn fingerprint(labels: &Labels) -> u64 {
    let texts = labels.iter().flat_map(|(name, value)| [name, value]);
    let bytes = texts.flat_map(|text| text.bytes().chain([0xff]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, it| {
        (hash ^ u64::from(it)).wrapping_mul(0x100_0000_01b3)
    })
}
