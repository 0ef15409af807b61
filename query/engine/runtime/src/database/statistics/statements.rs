//! Adds up the runs of a tenant's statements that differ only in their constants.

use std::collections::HashMap;
use std::time::Duration;

use model::UserId;
use model::series_key::hash_bytes;
use parking_lot::Mutex;

use super::normalize::Language;
use crate::database::running::Running;

/// Each shard has a lock of its own.
const SHARDS: usize = 8;
/// The memory of a shard. A tenant keeps about 2,500 short statements, or 250 of the longest.
const SHARD_BYTES_MAX: usize = 128 << 10;

/// The statements of a tenant.
#[derive(Debug, Default)]
pub struct StatementStatistics([Mutex<Shard>; SHARDS]);

/// All runs of one statement by one user in one database. Failed runs count too.
#[derive(Clone, Debug)]
pub struct StatementTotals {
    /// A hash of the text, the database and the language. It is the same on all nodes.
    pub id: i64,
    pub user: UserId,
    pub database: String,
    pub language: Language,
    /// The statement without its constants.
    pub text: String,
    pub calls: u64,
    pub errors: u64,
    pub rows: u64,
    pub total_ms: f64,
    pub min_ms: f64,
    pub max_ms: f64,
    /// When the last run began.
    pub last_ns: i64,
    /// The sum of the squared distances from the mean, by Welford's method.
    squares: f64,
}

#[derive(Debug, Default)]
struct Shard {
    statements: HashMap<(i64, UserId), StatementTotals>,
    bytes: usize,
    /// When its last run began.
    last_ns: i64,
}

impl StatementStatistics {
    /// Counts a run that has ended. `duration` is that of each of its calls.
    pub(crate) fn record(&self, run: &Running, normalized: &str, duration: Duration) {
        let (language, user) = (Language::of_kind(run.kind), run.who.user);
        let hash = hash_bytes(normalized.as_bytes())
            ^ hash_bytes(run.client.database.as_bytes()).rotate_left(1)
            ^ language as u64;
        let (id, mut shard) = (hash.cast_signed(), self.0[hash as usize % SHARDS].lock());
        shard.last_ns = run.start_ns;
        if let Some(totals) = shard.statements.get_mut(&(id, user)) {
            return totals.add(run, duration);
        }
        let mut totals = StatementTotals {
            id,
            user,
            database: run.client.database.clone(),
            language,
            text: normalized.to_owned(),
            calls: 0,
            errors: 0,
            rows: 0,
            total_ms: 0.0,
            min_ms: f64::INFINITY,
            max_ms: 0.0,
            last_ns: 0,
            squares: 0.0,
        };
        totals.add(run, duration);
        if shard.bytes + totals.bytes() > SHARD_BYTES_MAX {
            shard.evict();
        }
        shard.bytes += totals.bytes();
        shard.statements.insert((id, user), totals);
    }

    /// Returns all statements, in no order.
    pub fn all(&self) -> Vec<StatementTotals> {
        self.0
            .iter()
            .flat_map(|shard| Vec::from_iter(shard.lock().statements.values().cloned()))
            .collect()
    }

    /// Returns the memory of all statements, and when the last run began.
    pub(super) fn bytes_and_last_ns(&self) -> (usize, i64) {
        let shards = self.0.iter().map(Mutex::lock);
        shards.fold((0, i64::MIN), |(bytes, last), one| (bytes + one.bytes, last.max(one.last_ns)))
    }

    /// Forgets some statements.
    pub fn reset(&self, is_chosen: impl Fn(&StatementTotals) -> bool) {
        self.0.iter().for_each(|shard| shard.lock().remove(&is_chosen));
    }
}

impl StatementTotals {
    /// Returns the mean duration.
    pub fn mean_ms(&self) -> f64 {
        self.total_ms / self.calls.max(1) as f64
    }

    /// Returns the standard deviation of the durations.
    pub fn deviation_ms(&self) -> f64 {
        (self.squares.max(0.0) / self.calls.max(1) as f64).sqrt()
    }

    fn add(&mut self, run: &Running, duration: Duration) {
        let (ms, old_mean) = (duration.as_secs_f64() * 1e3, self.mean_ms());
        let calls = run.outcome.calls();
        self.calls += u64::from(calls);
        self.errors += u64::from(run.outcome.has_failed());
        self.rows += run.outcome.rows();
        self.total_ms += ms * f64::from(calls);
        self.squares += (ms - old_mean) * (ms - self.mean_ms()) * f64::from(calls);
        (self.min_ms, self.max_ms) = (self.min_ms.min(ms), self.max_ms.max(ms));
        self.last_ns = self.last_ns.max(run.start_ns);
    }

    /// A hash table may be half empty.
    fn bytes(&self) -> usize {
        2 * size_of::<Self>() + self.text.len() + self.database.len()
    }
}

impl Shard {
    /// Removes a quarter of the statements: of the half that ran longest ago, those that took least time.
    fn evict(&mut self) {
        let mut all: Vec<_> =
            self.statements.values().map(|one| (one.last_ns, one.total_ms, one.id)).collect();
        all.sort_unstable_by_key(|one| one.0);
        all.truncate(all.len().div_ceil(2));
        all.sort_unstable_by(|a, b| a.1.total_cmp(&b.1));
        all.truncate(all.len().div_ceil(2));
        self.remove(|one| {
            all.iter().any(|(last_ns, _, id)| (*last_ns, *id) == (one.last_ns, one.id))
        });
    }

    fn remove(&mut self, is_chosen: impl Fn(&StatementTotals) -> bool) {
        self.statements.retain(|_, one| !is_chosen(one));
        self.statements.shrink_to(2 * self.statements.len());
        self.bytes = self.statements.values().map(StatementTotals::bytes).sum();
    }
}
