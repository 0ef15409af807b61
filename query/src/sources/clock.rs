//! The times of rows that have none. Brokers count milliseconds, so these are set a microsecond apart,
//! which a hypertable still tells apart. Otherwise rows of one series would replace each other.
//! A batch may end within a millisecond, so the last ones of each partition are committed with the position.
//! One partition may be read far ahead of another, so each also adds its own number of nanoseconds.

use std::collections::BTreeMap;
use std::sync::Arc;

use connectors::{Message, MessageId};
use model::generations::Generations;
use model::time::{MICROSECOND_NS, MILLISECOND_NS};
use serde_json::{Value as Json, json};

/// At least so many milliseconds are remembered in all, and so many of each partition across restarts.
const RECENT_MILLISECONDS: usize = 4_096;
const COMMITTED_MILLISECONDS: usize = 16;
/// More nanoseconds would round to the next microsecond.
const LANES: usize = 500;
// FORMAT: docs/formats/sources.md, v1
const BROKER_KEY: &str = "@broker";
const TIMES_KEY: &str = "@times";

/// Milliseconds, each with the number of microseconds that are used from its start on. The newest is last.
type UsedTimes = Vec<(i64, u32)>;

pub(super) struct RowClock {
    /// The time of messages that have none either.
    pub(super) arrival_ns: i64,
    /// For each millisecond the next free time, which may lie in a later one.
    free_ns: Generations<i64, i64>,
    /// By topic and partition: its lane, in the order of first use, and its times.
    /// All topics of MQTT count as one.
    used: BTreeMap<(Arc<str>, i32), (usize, UsedTimes)>,
}

impl RowClock {
    /// Splits a stored position into the clock and the broker's position.
    pub(super) fn resume(position: &str) -> (Self, String) {
        let mut clock = Self {
            arrival_ns: 0,
            free_ns: Generations::new(RECENT_MILLISECONDS),
            used: BTreeMap::new(),
        };
        let stored: Json = serde_json::from_str(position).unwrap_or_default();
        let Ok(partitions) =
            serde_json::from_value::<Vec<(String, i32, UsedTimes)>>(stored[TIMES_KEY].clone())
        else {
            return (clock, position.to_owned());
        };
        for (lane, (topic, partition, times)) in partitions.into_iter().enumerate() {
            for &(first_ms, used_us) in &times {
                let end_ns = end_ns(first_ms, used_us);
                for ms in (first_ms..=end_ns / MILLISECOND_NS).rev().take(RECENT_MILLISECONDS) {
                    let known_ns = clock.free_ns.get(&ms).unwrap_or(end_ns);
                    clock.free_ns.put(ms, end_ns.max(known_ns), 1);
                }
            }
            clock.used.insert((topic.into(), partition), (lane, times));
        }
        (clock, stored[BROKER_KEY].to_string())
    }

    /// Returns the position to store. It is the broker's own as long as all rows have had a time.
    pub(super) fn position(&self, of_broker: &str) -> String {
        if self.used.is_empty() {
            return of_broker.to_owned();
        }
        let by_lane: BTreeMap<_, _> = self
            .used
            .iter()
            .map(|((topic, partition), (lane, times))| (lane, (&**topic, partition, times)))
            .collect();
        let times: Vec<_> = by_lane.into_values().collect();
        let broker: Json =
            serde_json::from_str(of_broker).expect("a consumer writes its position as JSON");
        json!({ BROKER_KEY: broker, TIMES_KEY: times }).to_string()
    }

    /// Returns the first unused time from the millisecond of a message on.
    pub(super) fn next_ns(&mut self, message: &Message) -> i64 {
        let own_ms = message.time_ns.unwrap_or(self.arrival_ns) / MILLISECOND_NS;
        let next_lane = self.used.len();
        let (lane, used) =
            self.used.entry(partition_of(message)).or_insert((next_lane, Vec::new()));
        let used_us =
            used.iter().rposition(|(ms, _)| *ms == own_ms).map_or(0, |at| used.remove(at).1);
        let mut time_ns = end_ns(own_ms, used_us);
        while let Some(later_ns) =
            self.free_ns.get(&(time_ns / MILLISECOND_NS)).filter(|ns| *ns > time_ns)
        {
            time_ns = later_ns;
        }
        let free_ns = time_ns.saturating_add(MICROSECOND_NS);
        for ms in [own_ms, time_ns / MILLISECOND_NS] {
            self.free_ns.put(ms, free_ns, 1);
        }
        if used.len() >= COMMITTED_MILLISECONDS {
            used.remove(0);
        }
        let used_us = (free_ns - own_ms * MILLISECOND_NS) / MICROSECOND_NS;
        used.push((own_ms, used_us.try_into().unwrap_or(u32::MAX)));
        time_ns.saturating_add((*lane % LANES) as i64)
    }
}

fn partition_of(message: &Message) -> (Arc<str>, i32) {
    match message.id {
        MessageId::Kafka { partition, .. } => (Arc::clone(&message.topic), partition),
        MessageId::Pulsar { .. } => (Arc::clone(&message.topic), 0),
        MessageId::None => Default::default(),
    }
}

fn end_ns(ms: i64, used_us: u32) -> i64 {
    ms.saturating_mul(MILLISECOND_NS).saturating_add(i64::from(used_us) * MICROSECOND_NS)
}
