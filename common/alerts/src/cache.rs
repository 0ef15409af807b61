//! The latest state of each alert, on the node that runs schedules. It spares each run a read, and keeps alerts firing
//! while their state cannot be stored, as on a full disk.
//!
//! Invariant: it is emptied when the node stops leading, because another node may then change the states.

use std::collections::BTreeMap;

use model::ScheduleId;
use parking_lot::Mutex;

use crate::state::{Phase, State};

/// The most bytes of all states. Further ones are read from their tables.
const CACHE_BYTES_MAX: usize = 32 << 20;

/// The latest states, by the schedules of their alerts.
#[derive(Debug, Default)]
pub struct StateCache(Mutex<BTreeMap<ScheduleId, Entry>>);

#[derive(Debug)]
struct Entry {
    /// The encoded state, if there was room for it.
    text: Option<String>,
    is_stored: bool,
    counts: [(Phase, usize); 2],
}

impl StateCache {
    /// Returns a state, and whether its table has it too.
    pub fn get(&self, schedule: ScheduleId) -> Option<(State, bool)> {
        let (text, is_stored) =
            self.0.lock().get(&schedule).map(|it| (it.text.clone(), it.is_stored))?;
        Some((State::decode(&text?).ok()?, is_stored))
    }

    /// Replaces a state.
    pub fn put(&self, schedule: ScheduleId, state: &State, is_stored: bool) {
        let count = |phase| (phase, state.active().filter(|it| it.phase() == phase).count());
        let (text, counts) = (state.encode(), [Phase::Pending, Phase::Firing].map(count));
        let mut all = self.0.lock();
        all.remove(&schedule);
        let used: usize = all.values().filter_map(|it| it.text.as_ref()).map(String::len).sum();
        let text = (used + text.len() <= CACHE_BYTES_MAX).then_some(text);
        all.insert(schedule, Entry { text, is_stored, counts });
    }

    /// Returns how many instances of an alert are pending and firing, if it runs on this node.
    pub fn counts(&self, schedule: ScheduleId) -> Option<[(Phase, usize); 2]> {
        self.0.lock().get(&schedule).map(|entry| entry.counts)
    }

    /// Forgets the states of all other schedules than those that pass a test.
    pub fn retain(&self, keeps: impl Fn(ScheduleId) -> bool) {
        self.0.lock().retain(|schedule, _| keeps(*schedule));
    }
}
