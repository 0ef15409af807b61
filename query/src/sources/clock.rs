//! The times of rows that have none. Brokers count milliseconds, so these are set a microsecond apart,
//! which a hypertable still tells apart. Otherwise rows of one series would replace each other.

use connectors::Message;
use model::generations::Generations;
use model::time::{MICROSECOND_NS, MILLISECOND_NS};

/// At least so many milliseconds are remembered.
const RECENT_MILLISECONDS: usize = 4_096;

pub(super) struct RowClock {
    /// The time of messages that have none either.
    pub(super) arrival_ns: i64,
    /// For each millisecond the next free time, which may lie in a later one.
    free_ns: Generations<i64, i64>,
}

impl RowClock {
    pub(super) fn new() -> Self {
        Self { arrival_ns: 0, free_ns: Generations::new(RECENT_MILLISECONDS) }
    }

    /// Returns the first unused time from the millisecond of a message on.
    pub(super) fn next_ns(&mut self, message: &Message) -> i64 {
        let own_ms = message.time_ns.unwrap_or(self.arrival_ns) / MILLISECOND_NS;
        let mut time_ns = own_ms * MILLISECOND_NS;
        while let Some(later_ns) =
            self.free_ns.get(&(time_ns / MILLISECOND_NS)).filter(|ns| *ns > time_ns)
        {
            time_ns = later_ns;
        }
        for ms in [own_ms, time_ns / MILLISECOND_NS] {
            self.free_ns.put(ms, time_ns.saturating_add(MICROSECOND_NS), 1);
        }
        time_ns
    }
}
