//! The instances of an alert, and how a run changes them.
//!
//! Invariant: repeating a run with the same results changes nothing, so a new leader may repeat the last one.

use std::collections::{BTreeMap, BTreeSet};

use model::time::{DAY_NS, MINUTE_NS};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::alert::{ALERT_NAME, Alert, Labels, RESERVED};
use crate::results::{Capacity, Results};
use crate::template::{Expansion, Lookups, Template, plain_number};

/// If runs are missing for longer than this, pending instances begin again: the condition may not have held.
const GAP_NS_MAX: i64 = 5 * MINUTE_NS;
/// How long a resolved instance waits for a receiver.
const RESOLVED_AGE_NS_MAX: i64 = DAY_NS;

/// One run of an alert.
#[derive(Clone, Copy, Debug)]
pub struct Tick<'a> {
    /// The name of the alert's schedule.
    pub name: &'a str,
    /// When the run was due.
    pub time_ns: i64,
    /// The interval between runs.
    pub every_ns: i64,
}

/// The instances of an alert.
// FORMAT: docs/formats/alerts.md, v2
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// When the last run was due whose query succeeded.
    pub evaluated_ns: i64,
    /// The pending and firing instances, by their labels; then the resolved ones.
    pub instances: Vec<Instance>,
    /// How many results of that run found no room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_out: Option<usize>,
}

/// What became of the results that have certain labels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Its labels, with the name of the alert.
    pub labels: Labels,
    /// Its annotations, as of the last result.
    pub annotations: Labels,
    /// The value of that result. It is a string, because JSON has no NaN.
    pub value: String,
    /// Since when each run has had the result.
    pub active_ns: i64,
    /// When it began to fire.
    pub fired_ns: Option<i64>,
    /// When it stopped.
    pub resolved_ns: Option<i64>,
    /// The receivers that know of its present phase.
    pub told: BTreeSet<String>,
    /// Since when runs have lacked the result, while it is kept firing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_ns: Option<i64>,
}

/// How far an instance has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The condition holds, but not yet for long enough.
    Pending,
    /// It has held for long enough.
    Firing,
    /// It fired, and the condition no longer holds.
    Resolved,
}

impl Phase {
    /// Returns the name that Prometheus has for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Firing => "firing",
            Self::Resolved => "resolved",
        }
    }
}

impl State {
    /// Reads a stored state.
    ///
    /// # Errors
    /// The text is not a state.
    pub fn decode(text: &str) -> Result<Self, Error> {
        serde_json::from_str(text)
            .map_err(|error| Error::Invalid(format!("invalid state of an alert: {error}")))
    }

    /// Returns the text that is stored.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }

    /// Returns the pending and firing instances.
    pub fn active(&self) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(|instance| instance.phase() != Phase::Resolved)
    }

    /// Returns the state after a run whose query gave these labels and values.
    ///
    /// # Errors
    /// No result fits, they exceed the alert's own limit, or two of them have the same labels.
    pub fn after(
        &self,
        alert: &Alert,
        tick: Tick<'_>,
        results: Results,
        lookups: &Lookups,
    ) -> Result<Self, Error> {
        let now = tick.time_ns;
        let has_gap = now.saturating_sub(self.evaluated_ns) > tick.every_ns + GAP_NS_MAX;
        let before: BTreeMap<_, _> = self.active().map(|it| (&it.labels, it)).collect();
        let (result_count, capacity) = (results.count, results.capacity);
        let mut instances = new_instances(alert, tick, results, lookups)?;
        for instance in &mut instances {
            let old = before.get(&instance.labels);
            if let Some(old) = old.filter(|old| old.phase() == Phase::Firing || !has_gap) {
                (instance.active_ns, instance.fired_ns) = (old.active_ns, old.fired_ns);
                instance.told.clone_from(&old.told);
            }
            if now.saturating_sub(instance.active_ns) >= alert.for_ns {
                instance.fired_ns.get_or_insert(now);
            }
        }
        let mut left_out = None;
        if instances.len() < result_count {
            instances = self.prefer_firing(instances, capacity);
            left_out = Some(result_count.saturating_sub(instances.len()).max(1));
        } else {
            self.keep_firing(alert, now, capacity, &mut instances);
        }
        // A webhook gets only news, so one instance is sent again with the higher number.
        if left_out > self.left_out
            && let Some(first) = instances.iter_mut().find(|it| it.phase() == Phase::Firing)
        {
            first.told.clear();
        }
        let firing = instances.iter().filter(|instance| instance.phase() == Phase::Firing);
        let firing: BTreeSet<_> = firing.map(|instance| &instance.labels).collect();
        let ended = self.instances.iter().filter(|old| !firing.contains(&old.labels));
        let mut resolved: Vec<_> = ended.filter_map(|old| old.resolved(now)).collect();
        resolved.sort_by_key(|instance| std::cmp::Reverse(instance.resolved_ns));
        let mut room = capacity;
        instances.extend(resolved.into_iter().filter(|instance| room.take(instance.size_bytes())));
        let mut next = Self { evaluated_ns: now, instances, left_out };
        next.forget_delivered(alert);
        Ok(next)
    }

    /// Returns the sorted instances of a run that has left results out. Those that fired before go on,
    /// because their results may be among these. New ones get the room that remains.
    fn prefer_firing(&self, found: Vec<Instance>, mut room: Capacity) -> Vec<Instance> {
        let mut found: BTreeMap<_, _> =
            found.into_iter().map(|it| (it.labels.clone(), it)).collect();
        let firing = self.instances.iter().filter(|old| old.phase() == Phase::Firing);
        let mut instances: Vec<_> =
            firing.map(|old| found.remove(&old.labels).unwrap_or_else(|| old.clone())).collect();
        let firing_count = instances.len();
        instances.extend(found.into_values());
        let mut kept = Vec::new();
        for (index, mut instance) in instances.into_iter().enumerate() {
            if room.take(instance.size_bytes()) {
                kept.push(instance);
            } else if index < firing_count {
                // Annotations have grown, or this node has less memory. That resolves nothing.
                instance.annotations.clear();
                kept.push(instance);
                room.bytes = 0;
            }
        }
        kept.sort_by(|one, other| one.labels.cmp(&other.labels));
        kept
    }

    /// Adds to the sorted instances of a run those that fire although it lacks them, within the limits.
    fn keep_firing(
        &self,
        alert: &Alert,
        now: i64,
        mut room: Capacity,
        instances: &mut Vec<Instance>,
    ) {
        let (found_count, keep_ns) = (instances.len(), alert.options.keep_firing_ns);
        for instance in instances.iter() {
            room.take(instance.size_bytes());
        }
        for old in self.instances.iter().filter(|it| keep_ns > 0 && it.phase() == Phase::Firing) {
            let missing_ns = old.missing_ns.unwrap_or(now);
            if now.saturating_sub(missing_ns) < keep_ns
                && instances[..found_count]
                    .binary_search_by(|it| it.labels.cmp(&old.labels))
                    .is_err()
                && room.take(old.size_bytes())
            {
                instances.push(Instance { missing_ns: Some(missing_ns), ..old.clone() });
            }
        }
        instances.sort_by(|one, other| one.labels.cmp(&other.labels));
    }

    /// Notes that a receiver has taken the message about this state.
    pub fn note_delivery(&mut self, alert: &Alert, receiver: &str) {
        for instance in self.instances.iter_mut().filter(|it| it.phase() != Phase::Pending) {
            instance.told.insert(receiver.to_owned());
        }
        self.forget_delivered(alert);
    }

    fn forget_delivered(&mut self, alert: &Alert) {
        let is_awaited = |instance: &Instance| !alert.receivers.is_subset(&instance.told);
        self.instances.retain(|it| it.phase() != Phase::Resolved || is_awaited(it));
    }
}

impl Instance {
    /// Returns how far it has come.
    pub fn phase(&self) -> Phase {
        match (self.fired_ns, self.resolved_ns) {
            (_, Some(_)) => Phase::Resolved,
            (Some(_), None) => Phase::Firing,
            (None, None) => Phase::Pending,
        }
    }

    /// Returns what is left of it after a run in which it does not fire.
    fn resolved(&self, now: i64) -> Option<Self> {
        self.fired_ns?;
        match self.resolved_ns {
            None => Some(Self { resolved_ns: Some(now), told: BTreeSet::new(), ..self.clone() }),
            Some(at) => (now.saturating_sub(at) <= RESOLVED_AGE_NS_MAX).then(|| self.clone()),
        }
    }

    fn size_bytes(&self) -> usize {
        self.labels.iter().chain(&self.annotations).map(|(name, it)| name.len() + it.len()).sum()
    }
}

/// Returns a pending instance for each result that fits, sorted by labels.
fn new_instances(
    alert: &Alert,
    tick: Tick<'_>,
    results: Results,
    lookups: &Lookups,
) -> Result<Vec<Instance>, Error> {
    if let Some(limit) = alert.options.limit.filter(|limit| results.count > *limit as usize) {
        return Err(Error::OwnLimit(limit));
    }
    let (label_templates, annotation_templates) =
        (parsed(&alert.labels)?, parsed(&alert.annotations)?);
    let mut expansion = Expansion::new(alert, tick.time_ns, lookups);
    let (mut instances, mut room, mut obstacle) = (Vec::new(), results.capacity, Error::Limit);
    for (mut labels, value) in results.samples {
        expansion.begin(&labels, value);
        let (value, mut bytes_left) = (plain_number(value), room.bytes);
        let own = filled(&mut expansion, &label_templates, &mut bytes_left);
        // The text of the error would make a new instance, and resolve the one that fires.
        if expansion.take_has_unanswered() {
            let message = "the queries in the labels are too many, or take too long";
            obstacle = Error::Invalid(message.to_owned());
            continue;
        }
        let annotations = filled(&mut expansion, &annotation_templates, &mut bytes_left);
        expansion.take_has_unanswered();
        let (Ok(own), Ok(annotations)) = (own, annotations) else { continue };
        labels.extend(own);
        labels.retain(|name, value| !value.is_empty() && !RESERVED.contains(&name.as_str()));
        for (name, value) in alert.options.external_labels.iter().filter(|it| !it.1.is_empty()) {
            labels.entry(name.clone()).or_insert_with(|| value.clone());
        }
        labels.insert(ALERT_NAME.to_owned(), alert.name(tick.name).to_owned());
        let instance =
            Instance { labels, annotations, value, active_ns: tick.time_ns, ..Instance::default() };
        if room.take(instance.size_bytes()) {
            instances.push(instance);
        }
    }
    if instances.is_empty() && results.count > 0 {
        return Err(obstacle);
    }
    instances.sort_by(|one, other| one.labels.cmp(&other.labels));
    match instances.windows(2).find(|pair| pair[0].labels == pair[1].labels) {
        Some(pair) => Err(Error::Duplicate(format!("{:?}", pair[0].labels))),
        None => Ok(instances),
    }
}

fn parsed(templates: &Labels) -> Result<Vec<(&String, Template<'_>)>, Error> {
    templates.iter().map(|(name, text)| Ok((name, Template::parse(text)?))).collect()
}

fn filled(
    expansion: &mut Expansion<'_>,
    templates: &[(&String, Template<'_>)],
    bytes_left: &mut usize,
) -> Result<Labels, Error> {
    let mut texts = Labels::new();
    for (name, template) in templates {
        texts.insert(String::clone(name), expansion.fill(template, bytes_left)?);
    }
    Ok(texts)
}
