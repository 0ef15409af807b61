//! Sparkplug B. Each metric of a birth, of data or of a death becomes a document.
//!
//! A birth gives the metrics their aliases and types, until the next birth or a death. Data that
//! needs a birth which is not known is rejected, and its node is asked for a rebirth. A bad metric
//! is left out alone.
//!
//! A birth may give a metric the time of its last change, which lies before the last death. Such a
//! value is repeated after the death, so that the newest row of a living metric has its value.

mod wire;

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use model::time::{MILLISECOND_NS, SECOND_NS};
use prost::Message;
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::wire::{Metric, Payload, Value};
use super::{
    DEPTH_MAX, Documents, Effects, GZIP_MAGIC, SourceContext, SparkplugOptions, check_size,
    malformed,
};
use crate::compression::Codec;
use crate::consumer::MESSAGE_BYTES_MAX;
use crate::{Error, Result};

const NAMESPACE: &str = "spBv1.0";
const COMPRESSED: &str = "SPBV1.0_COMPRESSED";
/// The metric that pairs the death of a node with its birth.
const SESSION: &str = "bdSeq";
const PAYLOAD_BYTES_MAX: usize = 4 << 20;
const TOPIC_BYTES_MAX: usize = 512;
/// The births of one source, as they are stored, take this part of the memory of queries.
const BIRTHS_SHARE: usize = 8;
const BIRTHS_BYTES_MIN: usize = 64 << 20;
const BIRTHS_BYTES_MAX: usize = 1 << 30;
/// One of them must fit into a row.
const BIRTH_BYTES_MAX: usize = 3 << 20;
const NODES_MAX: usize = 100_000;
/// The most ended births that are remembered.
const ENDS_MAX: usize = 100_000;
/// The documents of one message take this part of that memory. A node's death covers all its devices.
const DOCUMENTS_SHARE: usize = 32;
const DOCUMENTS_BYTES_MAX: usize = 128 << 20;
const REBIRTH_PAUSE_NS: i64 = 10 * SECOND_NS;

#[derive(Default)]
pub(super) struct Sparkplug {
    options: SparkplugOptions,
    /// By group and name.
    nodes: HashMap<(String, String), Node>,
    births_bytes: usize,
    /// By the topic of each ended birth: the first millisecond that its death does not hide, or 0.
    ends: HashMap<String, u64>,
    has_lost_ends: bool,
    pub(super) context: SourceContext,
    pub(super) partial_fault: Option<Error>,
    pub(super) effects: Effects,
}

#[derive(Default)]
struct Node {
    /// By device; `None` is the node itself.
    births: BTreeMap<Option<String>, Birth>,
    next_sequence: Option<u8>,
    /// Whether no sequence number is missing since a message that belongs to the present births.
    is_in_sequence: bool,
    asked_ns: Option<i64>,
}

// FORMAT: docs/formats/sources.md, v2
#[derive(Default, Serialize, Deserialize)]
struct Birth {
    time_ms: Option<u64>,
    session: Option<u64>,
    /// The name is empty if the alias stands for no single metric.
    aliases: BTreeMap<u64, String>,
    types: BTreeMap<String, u32>,
    #[serde(skip)]
    stored_bytes: usize,
    /// The time of its repeated values, if the death before it arrived after `time_ms`.
    #[serde(skip)]
    repeated_ms: Option<u64>,
}

/// The documents of one message, and the first reason to leave something out.
struct Output {
    documents: Documents,
    bytes_max: usize,
    gives_flags: bool,
    fault: Option<Error>,
    fault_count: usize,
}

#[derive(Clone, Copy)]
struct Topic<'a> {
    group: &'a str,
    /// Without the letter for a node or a device.
    kind: &'a str,
    node: &'a str,
    device: Option<&'a str>,
}

impl Sparkplug {
    pub(super) fn new(options: SparkplugOptions) -> Self {
        Self { options, ..Self::default() }
    }

    pub(super) fn recall(&mut self, topic: &str, stored: &[u8]) -> Result<()> {
        let birth = serde_json::from_slice(stored).map_err(malformed)?;
        self.remember(Topic::parse(topic)?, Birth { stored_bytes: stored.len(), ..birth })
    }

    pub(super) fn read(&mut self, topic: &str, bytes: Bytes, now_ns: i64) -> Result<Documents> {
        if topic.starts_with("spBv1.0/STATE/") || topic.starts_with("STATE/") {
            return Ok(Documents::default());
        }
        let topic = Topic::parse(topic)?;
        match topic.kind {
            "CMD" => return Ok(Documents::default()),
            // Even a birth that cannot be read ends the aliases of the last one.
            "BIRTH" => {
                for (device, birth) in self.forget(topic)? {
                    self.note_end(
                        Topic { device: device.as_deref(), ..topic },
                        birth.repeated_ms.unwrap_or(0),
                    );
                }
            }
            _ => {}
        }
        let mut output = Output::new(self.context, self.options);
        let (payload, node) = (unpack(bytes)?, self.node(topic)?);
        let mut has_gap = false;
        if let Some(sequence) = payload.sequence.map(|number| number as u8) {
            let expected = node.next_sequence.replace(sequence.wrapping_add(1));
            has_gap =
                expected != Some(sequence) && (topic.device.is_some() || topic.kind == "DATA");
        }
        let begins_session = topic.kind == "BIRTH" && topic.device.is_none();
        node.is_in_sequence = begins_session || node.is_in_sequence && !has_gap;
        let outcome = match topic.kind {
            "BIRTH" => self.read_birth(topic, &payload, &mut output),
            "DEATH" => self.read_death(topic, &payload, now_ns, &mut output),
            _ => read_data(topic, &payload, node.birth_of_data(topic, &payload), &mut output),
        };
        if self.options.asks_for_rebirths && (has_gap || topic.kind == "DATA" && outcome.is_err()) {
            self.ask_for_rebirth(topic, now_ns)?;
        }
        outcome?;
        match output.take_fault() {
            Some(fault) if output.documents.0.is_empty() => return Err(fault),
            fault => self.partial_fault = fault,
        }
        Ok(output.documents)
    }

    fn read_birth(
        &mut self,
        topic: Topic<'_>,
        payload: &Payload,
        output: &mut Output,
    ) -> Result<()> {
        let (time_ms, key) = (payload.time_ms, topic.of_birth());
        let may_have_died = self.context.is_resumed || self.has_lost_ends;
        let visible_ms = self.ends.get(&key).copied().or(time_ms.filter(|_| may_have_died));
        let repeated_ms = time_ms.and(visible_ms).filter(|_| visible_ms > time_ms);
        let mut birth =
            Birth { time_ms, session: session(payload), repeated_ms, ..Birth::default() };
        let oldest_ms =
            self.context.oldest_ns.and_then(|ns| u64::try_from(ns / MILLISECOND_NS).ok());
        walk(payload, &mut |metric| {
            if let Err(fault) = birth.define(metric) {
                output.note_fault(&metric.name, fault);
            }
            if metric.name.is_empty() {
                return Ok(());
            }
            if metric.time_ms < oldest_ms {
                metric.time_ms = time_ms;
            }
            if output.write(topic, metric, metric.time_ms)
                && metric.time_ms.is_some()
                && metric.time_ms < visible_ms
            {
                output.write(topic, metric, repeated_ms.or(time_ms));
            }
            Ok(())
        })?;
        self.ends.remove(&key);
        let stored = Bytes::from(serde_json::to_vec(&birth).map_err(malformed)?);
        let bytes_max =
            (self.context.memory_bytes / BIRTHS_SHARE).clamp(BIRTHS_BYTES_MIN, BIRTHS_BYTES_MAX);
        if stored.len() > BIRTH_BYTES_MAX || self.births_bytes + stored.len() > bytes_max {
            output.fault = Some(malformed(format!(
                "its aliases are not kept: a birth takes at most {} MiB, and all of a source {} MiB",
                BIRTH_BYTES_MAX >> 20,
                bytes_max >> 20
            )));
            return Ok(());
        }
        self.remember(topic, Birth { stored_bytes: stored.len(), ..birth })?;
        self.effects.births.insert(key, Some(stored));
        Ok(())
    }

    fn read_death(
        &mut self,
        topic: Topic<'_>,
        payload: &Payload,
        now_ns: i64,
        output: &mut Output,
    ) -> Result<()> {
        let living = self.node(topic)?.births.get(&None).and_then(|birth| birth.session);
        // The broker may notice the end of a session only after the next one has begun.
        if living.zip(session(payload)).is_some_and(|(living, dead)| living != dead) {
            return Ok(());
        }
        // A node writes its death when it connects, so that time means nothing.
        let sent_ms = topic.device.and(payload.time_ms);
        let died_ms = sent_ms.unwrap_or((now_ns / MILLISECOND_NS).unsigned_abs());
        for (device, birth) in self.forget(topic)? {
            let topic = Topic { device: device.as_deref(), ..topic };
            let died_ms = died_ms.max(birth.repeated_ms.map_or(0, |ms| ms.saturating_add(1)));
            if wire::time(died_ms).is_ok() {
                self.note_end(topic, died_ms.saturating_add(1));
            }
            // The rows of a node without a clock get their times from the source, in their order.
            let time_ms = sent_ms.or(birth.time_ms).and(Some(died_ms));
            for name in birth.types.into_keys() {
                output.write(topic, &Metric { name, ..Metric::default() }, time_ms);
            }
        }
        Ok(())
    }

    fn note_end(&mut self, topic: Topic<'_>, visible_ms: u64) {
        if self.ends.len() >= ENDS_MAX {
            self.ends.clear();
            self.has_lost_ends = true;
        }
        self.ends.insert(topic.of_birth(), visible_ms);
    }

    fn node(&mut self, topic: Topic<'_>) -> Result<&mut Node> {
        let key = (topic.group.to_owned(), topic.node.to_owned());
        if self.nodes.len() >= NODES_MAX && !self.nodes.contains_key(&key) {
            return Err(malformed(format!("a source follows at most {NODES_MAX} nodes")));
        }
        Ok(self.nodes.entry(key).or_default())
    }

    fn remember(&mut self, topic: Topic<'_>, birth: Birth) -> Result<()> {
        self.births_bytes += birth.stored_bytes;
        self.node(topic)?.births.insert(topic.device.map(str::to_owned), birth);
        Ok(())
    }

    /// Removes the birth of a device, or those of a node and all its devices.
    fn forget(&mut self, topic: Topic<'_>) -> Result<BTreeMap<Option<String>, Birth>> {
        let births = &mut self.node(topic)?.births;
        let ended = match topic.device {
            Some(device) => births.remove_entry(&Some(device.to_owned())).into_iter().collect(),
            None => std::mem::take(births),
        };
        for (device, birth) in &ended {
            self.births_bytes -= birth.stored_bytes;
            self.effects
                .births
                .insert(Topic { device: device.as_deref(), ..topic }.of_birth(), None);
        }
        Ok(ended)
    }

    fn ask_for_rebirth(&mut self, topic: Topic<'_>, now_ns: i64) -> Result<()> {
        let asked_ns = &mut self.node(topic)?.asked_ns;
        if asked_ns.is_some_and(|asked_ns| (0..REBIRTH_PAUSE_NS).contains(&(now_ns - asked_ns))) {
            return Ok(());
        }
        *asked_ns = Some(now_ns);
        let time_ms = u64::try_from(now_ns / MILLISECOND_NS).ok();
        let metric = Metric {
            name: "Node Control/Rebirth".to_owned(),
            time_ms,
            data_type: wire::BOOLEAN,
            value: Some(Value::Boolean(true)),
            ..Metric::default()
        };
        let command =
            Payload { time_ms, metrics: vec![metric.encode_to_vec().into()], ..Payload::default() };
        let topic = format!("{NAMESPACE}/{}/NCMD/{}", topic.group, topic.node);
        self.effects.commands.push((topic, command.encode_to_vec().into()));
        Ok(())
    }
}

impl Node {
    /// Returns the birth that data belongs to. A broker may repeat data from before the last birth,
    /// when an alias meant something else. In an unbroken sequence, the node's clock was set back.
    fn birth_of_data(&mut self, topic: Topic<'_>, payload: &Payload) -> Option<&Birth> {
        let birth = self.births.get(&topic.device.map(str::to_owned))?;
        let is_later = payload.time_ms.is_none() || payload.time_ms >= birth.time_ms;
        self.is_in_sequence = is_later || self.is_in_sequence && payload.sequence.is_some();
        self.is_in_sequence.then_some(birth)
    }
}

impl Birth {
    /// Notes the alias and the type of a metric.
    fn define(&mut self, metric: &Metric) -> Result<()> {
        let aliased = metric
            .alias
            .map(|alias| self.aliases.entry(alias).or_insert_with(|| metric.name.clone()));
        let is_ambiguous =
            aliased.filter(|name| **name != metric.name).map(std::mem::take).is_some();
        if metric.name.is_empty() {
            return Err(malformed("a metric of a birth has no name"));
        }
        if is_stored(metric) {
            self.types.insert(metric.name.clone(), metric.data_type);
        }
        if is_ambiguous { Err(malformed("a metric has the alias of another")) } else { Ok(()) }
    }
}

impl Output {
    fn new(context: SourceContext, options: SparkplugOptions) -> Self {
        let bytes_max =
            (context.memory_bytes / DOCUMENTS_SHARE).clamp(MESSAGE_BYTES_MAX, DOCUMENTS_BYTES_MAX);
        Self {
            documents: Documents::default(),
            bytes_max,
            gives_flags: options.gives_flags,
            fault: None,
            fault_count: 0,
        }
    }

    /// Returns whether the metric got a document.
    fn write(&mut self, topic: Topic<'_>, metric: &Metric, time_ms: Option<u64>) -> bool {
        if !is_stored(metric) {
            return false;
        }
        let text = &mut self.documents.0;
        let written = check_size(text.len(), self.bytes_max)
            .and_then(|()| topic.document(metric, time_ms))
            .map(|mut document| {
                if self.gives_flags {
                    document["is_historical"] = metric.is_historical.into();
                    document["is_transient"] = metric.is_transient.into();
                }
                text.extend((!text.is_empty()).then_some('\n'));
                text.push_str(&document.to_string());
            });
        written.map_err(|fault| self.note_fault(&metric.name, fault)).is_ok()
    }

    fn note_fault(&mut self, metric: &str, fault: Error) {
        self.fault_count += 1;
        self.fault.get_or_insert_with(|| {
            Error::new(fault.sqlstate, format!("{fault}, in metric \"{metric:.200}\""))
        });
    }

    fn take_fault(&mut self) -> Option<Error> {
        let fault = self.fault.take()?;
        Some(match self.fault_count {
            0 | 1 => fault,
            count => Error::new(fault.sqlstate, format!("{fault}; {count} metrics have faults")),
        })
    }
}

impl<'a> Topic<'a> {
    fn parse(text: &'a str) -> Result<Self> {
        let wrong = || malformed("its topic is not spBv1.0/GROUP/TYPE/NODE[/DEVICE]");
        let (group, kind, node, device) = match text.split('/').collect::<Vec<_>>()[..] {
            _ if text.len() > TOPIC_BYTES_MAX || text.contains('\0') => return Err(wrong()),
            [NAMESPACE, group, kind, node] => (group, kind.strip_prefix('N'), node, None),
            [NAMESPACE, group, kind, node, device] => {
                (group, kind.strip_prefix('D'), node, Some(device))
            }
            _ => return Err(wrong()),
        };
        let kind = kind.filter(|kind| ["BIRTH", "DATA", "DEATH", "CMD"].contains(kind));
        Ok(Self { group, kind: kind.ok_or_else(wrong)?, node, device })
    }

    fn of_birth(self) -> String {
        match self.device {
            Some(device) => format!("{NAMESPACE}/{}/DBIRTH/{}/{device}", self.group, self.node),
            None => format!("{NAMESPACE}/{}/NBIRTH/{}", self.group, self.node),
        }
    }

    fn document(self, metric: &Metric, time_ms: Option<u64>) -> Result<serde_json::Value> {
        let (key, value) = metric.member()?;
        let mut document = json!({
            "time": time_ms.map(wire::time).transpose()?,
            "group_id": self.group,
            "node": self.node,
            "device": self.device,
            "metric": metric.name,
            "event": self.kind.to_ascii_lowercase(),
            "value": null,
            "text": null,
            "quality": metric.quality(),
        });
        document[key] = value;
        Ok(document)
    }
}

fn read_data(
    topic: Topic<'_>,
    payload: &Payload,
    birth: Option<&Birth>,
    output: &mut Output,
) -> Result<()> {
    walk(payload, &mut |metric| {
        if metric.name.is_empty() {
            let alias = metric.alias.ok_or_else(|| malformed("a metric has no name or alias"))?;
            let name = birth.and_then(|birth| birth.aliases.get(&alias).cloned());
            metric.name = name.ok_or_else(|| {
                malformed(format!("no earlier birth is known with alias {alias}"))
            })?;
            if metric.name.is_empty() {
                output.note_fault("", malformed(format!("alias {alias} names no single metric")));
                return Ok(());
            }
        }
        if metric.data_type == 0 && is_stored(metric) {
            let known = birth.and_then(|birth| birth.types.get(&metric.name));
            metric.data_type = *known.ok_or_else(|| {
                malformed(format!("no earlier birth is known with metric \"{}\"", metric.name))
            })?;
        }
        // The repeated value of the birth must not hide a newer one.
        if output.write(topic, metric, metric.time_ms)
            && let Some(birth) = birth
            && (birth.time_ms..birth.repeated_ms).contains(&metric.time_ms)
        {
            output.write(topic, metric, birth.repeated_ms);
        }
        Ok(())
    })
}

/// Visits the metrics in their order. The members of a template follow it, and inherit its name
/// as the visitor has left it, its time and its flags.
fn walk(payload: &Payload, visit: &mut dyn FnMut(&mut Metric) -> Result<()>) -> Result<()> {
    let root = Metric { time_ms: payload.time_ms, ..Metric::default() };
    let mut levels = vec![(root, payload.metrics.clone().into_iter())];
    let mut names_bytes = 0;
    while let Some((inherited, rest)) = levels.last_mut() {
        let Some(bytes) = rest.next() else {
            levels.pop();
            continue;
        };
        let mut metric = Metric::decode(bytes).map_err(malformed)?;
        metric.time_ms = metric.time_ms.or(inherited.time_ms);
        metric.is_historical |= inherited.is_historical;
        metric.is_transient |= inherited.is_transient;
        if !metric.name.is_empty() {
            metric.name.insert_str(0, &inherited.name);
        }
        visit(&mut metric)?;
        names_bytes += metric.name.len();
        check_size(names_bytes, MESSAGE_BYTES_MAX)?;
        if let Some(Value::Template(template)) = metric.value.take()
            && !template.is_definition
            && !metric.name.is_empty()
        {
            if levels.len() >= DEPTH_MAX {
                return Err(malformed("it is nested too deeply"));
            }
            metric.name.push('/');
            levels.push((metric, template.metrics.into_iter()));
        }
    }
    Ok(())
}

/// Returns whether a metric is a measurement, and not a part of the protocol.
fn is_stored(metric: &Metric) -> bool {
    let is_control =
        ["Node Control/", "Device Control/"].iter().any(|it| metric.name.starts_with(it));
    !(is_control || metric.name == SESSION || matches!(metric.value, Some(Value::Template(_))))
}

fn session(payload: &Payload) -> Option<u64> {
    let mut metrics = payload.metrics.iter().flat_map(|bytes| Metric::decode(bytes.clone()));
    metrics.find(|metric| metric.name == SESSION)?.integer()
}

fn unpack(bytes: Bytes) -> Result<Payload> {
    let decode = |bytes: Bytes| {
        check_size(bytes.len(), PAYLOAD_BYTES_MAX)?;
        Payload::decode(bytes).map_err(malformed)
    };
    let payload = decode(bytes)?;
    if payload.uuid != COMPRESSED {
        return Ok(payload);
    }
    let codec = if payload.body.starts_with(&GZIP_MAGIC) { Codec::Gzip } else { Codec::Zlib };
    decode(codec.unpack(&payload.body).map_err(malformed)?)
}
