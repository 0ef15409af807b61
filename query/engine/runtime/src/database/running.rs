//! The statements that run now: who runs what since when, and how to stop them.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use meta::Catalog;
use parking_lot::Mutex;
use tokio::time::Instant;
use values::error::Result;
use values::token::StatementToken;

use crate::access::{Identity, may_signal, may_watch};
use crate::database::QueryRuntime;
use crate::database::history::slow::SlowStatements;
use crate::database::statistics::TenantStatistics;
use crate::database::statistics::normalize::{Language, normalize};
use crate::database::usage::Counters;

/// Stands for the text of a statement that is not shown.
pub const HIDDEN_TEXT: &str = "…";
/// The longest text that is kept of a statement.
const TEXT_BYTES_MAX: usize = 4_096;
/// The upper bounds of the buckets in which durations are counted.
pub(crate) const BUCKET_SECONDS: [f64; 11] =
    [0.001, 0.004, 0.016, 0.064, 0.25, 1.0, 4.0, 16.0, 64.0, 256.0, f64::INFINITY];

/// A statement that runs.
#[derive(Debug)]
pub struct Running {
    pub id: u64,
    /// The number that clients know its connection by.
    pub pid: i32,
    pub text: StatementText,
    pub kind: &'static str,
    pub who: Identity,
    pub client: Arc<Client>,
    pub since: Instant,
    pub token: Arc<StatementToken>,
    /// Its `statement_timeout`.
    pub timeout: Option<Duration>,
    /// Whether it waits for new buckets.
    pub waits: AtomicBool,
    /// Whether it has sent a write that may be applied even if the statement is stopped.
    pub has_sent_rows: AtomicBool,
    /// How far it is, where it copies rows.
    pub copy: OnceLock<Arc<CopyProgress>>,
    /// How far it is, where it is a backup or a restore.
    pub progress: OnceLock<Arc<dyn Described>>,
    pub start_ns: i64,
    /// It enters the history if it takes so long.
    pub slow_after: Duration,
    /// Where it is counted when it ends, unless statements are not tracked.
    pub statistics: Option<Arc<TenantStatistics>>,
    pub outcome: Outcome,
    pub all: Weak<AllRunning>,
}

/// The session that runs a statement. Its statements share this record until a name in it may have changed.
#[derive(Debug)]
pub struct Client {
    pub user: String,
    pub tenant: String,
    pub database: String,
    /// The counters of that user in that database.
    pub usage: Arc<Counters>,
}

/// The text that is shown of a statement. All runs of a prepared statement share it.
#[derive(Clone, Debug)]
pub struct StatementText {
    pub shown: Arc<str>,
    /// The text without its constants, once a run has been recorded.
    normalized: Arc<OnceLock<String>>,
}

impl StatementText {
    /// Returns the text of a statement that differs from this one only in its constants.
    #[must_use]
    pub fn with_constants(&self, text: String) -> Self {
        Self { normalized: Arc::clone(&self.normalized), ..text.into() }
    }
}

impl From<String> for StatementText {
    fn from(mut text: String) -> Self {
        if text.len() > TEXT_BYTES_MAX {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            text.push('…');
        }
        Self { shown: text.into(), normalized: Arc::default() }
    }
}

/// What a statement has done so far.
#[derive(Debug, Default)]
pub struct Outcome {
    rows: AtomicU64,
    /// Set for a batch.
    calls: OnceLock<u32>,
    has_failed: AtomicBool,
    tag: OnceLock<&'static str>,
}

impl Outcome {
    /// Counts rows that it has returned or changed.
    pub fn add_rows(&self, count: u64) {
        self.rows.fetch_add(count, Ordering::Relaxed);
    }

    /// Has it counted as so many statements, which share its time. A batch that is undone has none.
    pub fn set_calls(&self, count: u32) {
        self.calls.get_or_init(|| count);
    }

    /// Notes that it has ended with an error.
    pub fn fail(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    /// Notes its command tag, which is recorded instead of a hidden text.
    pub fn set_tag(&self, tag: &'static str) {
        self.tag.get_or_init(|| tag);
    }

    pub(crate) fn rows(&self) -> u64 {
        self.rows.load(Ordering::Relaxed)
    }

    pub(crate) fn calls(&self) -> u32 {
        self.calls.get().copied().unwrap_or(1)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}

/// What says in words how far it is.
pub trait Described: Display + Debug + Send + Sync {}

impl<T: Display + Debug + Send + Sync> Described for T {}

/// How far a copy is.
#[derive(Debug)]
pub struct CopyProgress {
    /// As PostgreSQL's pg_stat_progress_copy calls it.
    pub command: &'static str,
    pub kind: &'static str,
    /// The bytes there are to copy; 0 where nobody knows.
    pub bytes_total: u64,
    pub bytes: AtomicU64,
    pub rows: AtomicU64,
}

impl CopyProgress {
    pub fn add_bytes(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn add_rows(&self, rows: u64) {
        self.rows.fetch_add(rows, Ordering::Relaxed);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.token.end();
        if let Some(all) = self.all.upgrade() {
            all.statements.lock().remove(&self.id);
            let calls = self.outcome.calls();
            let Some(duration) = self.since.elapsed().checked_div(calls) else { return };
            self.record(&all.slow, duration);
            let mut ended = all.ended.lock();
            let totals = ended.entry(self.kind).or_default();
            totals.count += u64::from(calls);
            let seconds = duration.as_secs_f64();
            totals.seconds += seconds * f64::from(calls);
            let bucket = BUCKET_SECONDS.partition_point(|bound| *bound < seconds);
            totals.buckets[bucket] += u64::from(calls);
        }
    }
}

/// All statements that run on this node.
#[derive(Debug, Default)]
pub struct AllRunning {
    pub next: AtomicU64,
    pub statements: Mutex<BTreeMap<u64, Weak<Running>>>,
    ended: Mutex<BTreeMap<&'static str, Ended>>,
    pub slow: SlowStatements,
}

/// Statements of a kind that have ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ended {
    pub count: u64,
    /// How long they took.
    pub seconds: f64,
    /// How many fell into each of `BUCKET_SECONDS`.
    pub buckets: [u64; BUCKET_SECONDS.len()],
}

impl AllRunning {
    /// Returns how many there are.
    pub fn count(&self) -> usize {
        self.statements.lock().len()
    }

    /// Returns how many are backups or restores.
    pub fn count_with_progress(&self) -> usize {
        // One that ends here must not be dropped under the lock it then takes.
        let all: Vec<_> = self.statements.lock().values().filter_map(Weak::upgrade).collect();
        all.iter().filter(|one| one.progress.get().is_some()).count()
    }

    /// Returns how many of a statement's tenant began before it that read or write rows.
    pub(crate) fn count_before(&self, catalog: &Catalog, running: &Running) -> usize {
        let others =
            self.of(|other| catalog.quota_id(other.tenant) == catalog.quota_id(running.who.tenant));
        let is_counted = |kind| kind != "OTHER" && kind != "DEFINITION";
        others.iter().filter(|one| one.id < running.id && is_counted(one.kind)).count()
    }

    /// Returns what has ended since the start, by kind.
    pub(crate) fn ended(&self) -> BTreeMap<&'static str, Ended> {
        self.ended.lock().clone()
    }

    fn visible(&self, catalog: &Catalog, who: Identity) -> Vec<Arc<Running>> {
        self.of(|other| may_watch(catalog, who, other))
    }

    /// Lists the statements that a user may see.
    pub(crate) fn lines(&self, catalog: &Catalog, who: Identity) -> Vec<Vec<String>> {
        let state = |one: &Running| {
            if one.token.is_cancelled() {
                "canceled".to_owned()
            } else if one.waits.load(Ordering::Acquire) {
                "waiting for new buckets".to_owned()
            } else {
                one.progress.get().map_or_else(|| "running".to_owned(), ToString::to_string)
            }
        };
        self.visible(catalog, who).iter().map(|one| one.told(&state(one))).collect()
    }

    /// Cancels a statement that a user may see. Returns whether there is one with that id.
    pub fn kill(&self, catalog: &Catalog, who: Identity, id: u64) -> bool {
        let found = self.visible(catalog, who).into_iter().find(|one| one.id == id);
        // A monitor sees statements that it may not cancel.
        let found = found.filter(|one| may_signal(catalog, who, one.who));
        found.inspect(|one| one.token.cancel()).is_some()
    }

    /// Returns those of some users, the oldest first.
    fn of(&self, is_wanted: impl Fn(Identity) -> bool) -> Vec<Arc<Running>> {
        // Upgraded all at once: one that ends here must not be dropped under the lock it then takes.
        let all: Vec<Arc<Running>> =
            self.statements.lock().values().filter_map(Weak::upgrade).collect();
        all.into_iter().filter(|one| is_wanted(one.who)).collect()
    }
}

/// What is shown of each statement.
pub const COLUMNS: [&str; 8] = [
    "query_id",
    "query_type",
    "query_text",
    "user_name",
    "tenant_name",
    "database_name",
    "state",
    "duration",
];

impl Running {
    /// Fails where somebody stopped it.
    pub fn check(&self) -> Result<()> {
        self.token.reason().cloned().map_or(Ok(()), Err)
    }

    /// Does the work on a piece of the rows of a COPY, under the statement's token. Each piece has the whole timeout,
    /// because the client decides when the next one comes.
    ///
    /// # Errors
    /// Those of the work, which fails once the token is stopped.
    pub async fn piece<T>(&self, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        self.token.set_deadline(self.timeout.map(|timeout| Instant::now() + timeout));
        let output = self.token.scope(work).await;
        self.token.set_deadline(None);
        output.inspect_err(|_| self.outcome.fail())
    }

    /// Notes that rows are changed from now on.
    ///
    /// # Errors
    /// 57014 where somebody stopped it before.
    pub fn begin_to_apply(&self) -> Result<()> {
        self.check()?;
        self.token.set_applies(true);
        Ok(())
    }

    /// Returns whether it changes rows, so that nobody can stop it.
    pub fn applies(&self) -> bool {
        self.token.applies()
    }

    fn record(&mut self, slow: &SlowStatements, duration: Duration) {
        let is_slow = duration >= self.slow_after;
        if !is_slow && self.statistics.is_none() {
            return;
        }
        if let Some(tag) = self.outcome.tag.get().filter(|_| &*self.text.shown == HIDDEN_TEXT) {
            self.text = (*tag).to_owned().into();
        }
        let StatementText { shown, normalized } = &self.text;
        let normalized = normalized.get_or_init(|| normalize(shown, Language::of_kind(self.kind)));
        if let Some(statistics) = &self.statistics {
            statistics.statements.record(self, normalized, duration);
        }
        if is_slow {
            slow.record(self, normalized.clone(), duration);
        }
    }

    /// Tells of the statement, as people see it.
    fn told(&self, state: &str) -> Vec<String> {
        vec![
            self.id.to_string(),
            self.kind.to_owned(),
            self.text.shown.to_string(),
            self.client.user.clone(),
            self.client.tenant.clone(),
            self.client.database.clone(),
            state.to_owned(),
            format!("{:.3}", self.since.elapsed().as_secs_f64()),
        ]
    }
}

/// Returns the statements of the tenant that a user may see and stop: an owner all, others their own.
pub fn visible(database: &QueryRuntime, who: Identity) -> Vec<Arc<Running>> {
    database.running().visible(&database.catalog(), who)
}

/// Lists the copies a user may see: the numbers of their connections, and how far they are.
pub fn copies(database: &QueryRuntime, who: Identity) -> Vec<(i32, Arc<CopyProgress>)> {
    let copy = |one: &Arc<Running>| Some((one.pid, Arc::clone(one.copy.get()?)));
    visible(database, who).iter().filter_map(copy).collect()
}

/// Lists the statements a user may see.
pub fn lines(database: &QueryRuntime, who: Identity) -> Vec<Vec<String>> {
    database.running().lines(&database.catalog(), who)
}
