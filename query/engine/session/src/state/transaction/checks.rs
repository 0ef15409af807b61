//! What the statements of a transaction have read, and what their client was told. Not every writer heeds locks, so
//! COMMIT runs a statement again if its tables were written since (`write::commit`).

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use cluster::{ChangeLock, ReadMark, UncommittedChange};
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use execution::table::context::{OpenedScan, ScanObserver, TransactionScans};
use execution::table::key_scan::KeyScan;
use model::{Points, TableId, TableSchema, TimeRange};
use parking_lot::Mutex;
use runtime::database::row_changes::points_bytes;
use sql::statement::Statement;
use values::error::Result;
use writer::series::Replacement;
use writer::{Batch, ConflictAction};

use crate::state::Session;
use crate::state::transaction::digest::Digest;
use crate::state::transaction::held::reserve;
use crate::state::transaction::{Scope, TransactionState};

/// How long the writers of a database wait for the COMMIT of a transaction that has copied a table.
const COMMIT_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(1);
/// More scans of one table are noted as one, which counts as written since.
const SCANS_OF_TABLE_MAX: usize = 16;
/// About the memory of a check, and of a syntax tree for each byte of its text.
const CHECK_BYTES: usize = 2 << 10;
const TREE_BYTES_PER_BYTE: usize = 64;

#[derive(Debug, Default)]
pub struct Checks {
    /// In the order of their statements.
    pub(crate) all: Vec<Arc<Check>>,
    /// Serializable reads that cannot run again. Any write to their tables is a conflict.
    pub(crate) unrepeatable: Arc<ScanLog>,
    /// How many queries have started. It orders checks and unchecked reads.
    pub queries_count: u64,
    /// The last query without a check that read each table.
    last_reads: Arc<Mutex<HashMap<TableId, u64>>>,
    /// Set while a checked statement reads, with its clock.
    current: Option<(TransactionScans, i64)>,
}

/// A statement with all that it takes to run it again.
#[derive(Debug)]
pub(crate) struct Check {
    /// `None` for a lookup of keys, of which `expected` has all.
    pub statement: Option<Arc<Statement>>,
    pub params: Vec<ScalarValue>,
    pub(crate) scope: Scope,
    pub now_ns: i64,
    pub(crate) scans: Arc<ScanLog>,
    /// Its own among the held changes. It saw those before.
    pub changes: Range<usize>,
    pub(crate) expected: Expected,
    /// Whether rows that have come to match are a conflict too.
    pub(crate) is_strict: bool,
    /// Whether other parts of its statement rely on the rows that it saw.
    pub(crate) shares_view: bool,
    /// The rows that it returned.
    pub rows: Mutex<Digest>,
    queries_count: u64,
    memory: MemoryReservation,
}

/// What must stay the same beside the returned rows.
#[derive(Debug)]
pub(crate) enum Expected {
    /// Nothing: it is a query.
    Rows,
    /// The rows that an UPDATE or DELETE matched.
    Matched(Matched),
    /// How many of the proposed rows an INSERT stored.
    Inserted(Inserted),
    /// The old values of rows that a statement has replaced, which cannot run again itself.
    Unchanged(Arc<TableSchema>, Replacement),
    /// That no row has the keys which the transaction goes on to write.
    FreeKeys(NewKeys),
    /// Nothing: it fills a new column in whatever rows there are.
    Backfill,
}

/// An INSERT that has read the stored rows of its keys.
#[derive(Debug)]
pub(crate) struct Inserted {
    pub(crate) proposed: Vec<Points>,
    /// The parameters of each proposed row, if ON CONFLICT reads them.
    pub(crate) batch: Option<Batch>,
    pub(crate) action: ConflictAction,
    pub(crate) count: u64,
    /// Whether all `proposed` rows had free keys. Those that DO NOTHING has skipped are left out of them.
    pub(crate) are_new: bool,
    /// The stored rows that DO UPDATE has met, above READ COMMITTED. It must not replace others, even if its own
    /// values would be the same.
    pub(crate) met: Option<Digest>,
}

/// The rows that an UPDATE or DELETE matched.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Matched {
    /// Those that its changes name.
    Named,
    /// The time of each, in order, in a table without a key.
    Times(Vec<i64>),
    /// Only their number is known.
    Count(u64),
}

/// The scans of a statement.
#[derive(Debug, Default)]
pub(crate) struct ScanLog(Mutex<Vec<OpenedScan>>);

/// While it lives, queries read leaders with a fixed clock, and their scans are logged.
pub struct Reading<'a> {
    session: &'a Session,
    pub(crate) scans: Arc<ScanLog>,
    now_ns: i64,
    _leaders: ReadingLeaders<'a>,
}

/// While it lives, queries read leaders: a change would overwrite or miss what another replica lacks.
pub struct ReadingLeaders<'a> {
    session: &'a Session,
    before: bool,
}

/// Notes the tables that a query without a check reads: its client may have seen the transaction's changes of them.
#[derive(Debug)]
struct UncheckedQuery {
    last_reads: Arc<Mutex<HashMap<TableId, u64>>>,
    number: u64,
}

impl Checks {
    pub(super) fn truncate(&mut self, count: usize) {
        // The client still knows what these have read.
        for check in self.all.drain(count..).filter(|check| check.is_strict) {
            check.scans.all().into_iter().for_each(|scan| self.unrepeatable.opened(scan));
        }
    }

    /// Leaves only the checks of rows that were written or locked.
    pub(super) fn forget_queries(&mut self) {
        self.all.retain(|check| !(check.is_strict && matches!(check.expected, Expected::Rows)));
        self.unrepeatable = Arc::default();
    }

    /// Returns whether a query without a check has read a table after a statement.
    pub(crate) fn was_read_after(&self, table: TableId, check: &Check) -> bool {
        self.last_reads.lock().get(&table).is_some_and(|last| *last > check.queries_count)
    }

    /// Lets a query that COMMIT will not run again have effects. Its scans are planned by then.
    pub fn end_unrepeatable_reading(&mut self) {
        let log = Arc::as_ptr(&self.unrepeatable);
        self.current.take_if(|(scans, _)| std::ptr::addr_eq(Arc::as_ptr(&scans.observer), log));
    }

    /// Returns the clock of the checked statement that is reading, if one is.
    pub(crate) fn fixed_now_ns(&self) -> Option<i64> {
        self.current.as_ref().map(|(_, now_ns)| *now_ns)
    }
}

impl Check {
    /// Returns whether it holds for as long as no stored row has the key of one that it has written to a table.
    pub(crate) fn needs_only_free_keys(&self, table: TableId) -> bool {
        let has_new_rows = match &self.expected {
            Expected::FreeKeys(keys) => keys.is_stored_key && keys.table.id == table,
            Expected::Inserted(Inserted { proposed, are_new, .. }) => {
                *are_new && proposed.iter().all(|points| points.table == table && !points.keyless)
            }
            _ => false,
        };
        has_new_rows && !self.is_strict && self.scans.all().iter().all(|scan| scan.table == table)
    }

    /// Notes rows that the client is sent.
    pub(crate) fn note_rows(&self, batch: &RecordBatch) -> Result<()> {
        let mut digest = self.rows.lock();
        let before = digest.bytes();
        digest.add(batch)?;
        reserve(&self.memory, digest.bytes().saturating_sub(before))
    }
}

impl ScanLog {
    pub(crate) fn all(&self) -> Vec<OpenedScan> {
        self.0.lock().clone()
    }
}

impl ScanObserver for ScanLog {
    fn opened(&self, mut scan: OpenedScan) {
        let (mut scans, table) = (self.0.lock(), scan.table);
        let of_table = || scans.iter().filter(|known| known.table == table);
        if scan.times.is_empty() || of_table().any(|known| known.times.covers(&scan.times)) {
            return;
        }
        if of_table().count() >= SCANS_OF_TABLE_MAX {
            scans.retain(|known| known.table != table);
            (scan.times, scan.mark) = (TimeRange::ALL, None);
        }
        scans.push(scan);
    }
}

impl ScanObserver for UncheckedQuery {
    fn opened(&self, scan: OpenedScan) {
        let mut last_reads = self.last_reads.lock();
        let last = last_reads.entry(scan.table).or_default();
        *last = self.number.max(*last);
    }
}

impl Session {
    /// Makes COMMIT fail if a table was written after a mark. The lock keeps that from happening if COMMIT comes soon.
    pub(crate) fn rely_on(&self, table: &TableSchema, mark: ReadMark, lock: ChangeLock) {
        let (database, table, times) = (table.database, table.id, TimeRange::ALL);
        let mut transaction = self.transaction.lock();
        transaction.checks.unrepeatable.opened(OpenedScan {
            database,
            table,
            times,
            mark: Some(mark),
        });
        let lock = Arc::new(Mutex::new(Some(lock)));
        let expiring = Arc::downgrade(&lock);
        // Without BEGIN, the commit does not wait for the client.
        let wait =
            COMMIT_WAIT_MAX * if transaction.state == TransactionState::Explicit { 1 } else { 10 };
        transaction.series_lock = Some(lock);
        tokio::spawn(async move {
            tokio::time::sleep(wait).await;
            expiring.upgrade().map(|lock| lock.lock().take().is_some())
        });
    }

    /// Returns the transaction's part in the scans of a query that starts now.
    pub(crate) fn transaction_scans(&self) -> Option<TransactionScans> {
        let mut transaction = self.transaction.lock();
        if transaction.state == TransactionState::Idle {
            return None;
        }
        let held = match &transaction.compound {
            Some(whole) => Arc::clone(&whole.held),
            None => transaction.held.as_ref().map(|held| held.changes()).unwrap_or_default(),
        };
        let checks = &mut transaction.checks;
        checks.queries_count += 1;
        if let Some((scans, _)) = &checks.current {
            return Some(scans.clone());
        }
        let (last_reads, number) = (Arc::clone(&checks.last_reads), checks.queries_count);
        Some(TransactionScans { held, observer: Arc::new(UncheckedQuery { last_reads, number }) })
    }
}

impl<'a> Reading<'a> {
    /// Starts the first run of a statement.
    pub fn begin(session: &'a Session) -> Self {
        let held = session.held().map(|held| held.changes()).unwrap_or_default();
        Self::at(session, held, session.now_ns())
    }

    /// Starts a run that sees these changes and this time.
    pub(crate) fn at(session: &'a Session, held: Arc<Vec<UncommittedChange>>, now_ns: i64) -> Self {
        let scans = Arc::<ScanLog>::default();
        let observer = Arc::clone(&scans) as Arc<dyn ScanObserver>;
        session.transaction.lock().checks.current =
            Some((TransactionScans { held, observer }, now_ns));
        Self { session, scans, now_ns, _leaders: ReadingLeaders::begin(session) }
    }

    /// Reports the scans to another log.
    pub(crate) fn logging_to(self, observer: Arc<dyn ScanObserver>) -> Self {
        if let Some((scans, _)) = &mut self.session.transaction.lock().checks.current {
            scans.observer = observer;
        }
        self
    }

    /// Holds the changes that a statement has computed, and adds its check to the transaction.
    pub(crate) fn finish(
        self,
        (statement, params): (&Statement, &[ScalarValue]),
        expected: Expected,
        changes: Vec<UncommittedChange>,
        is_strict: bool,
    ) -> Result<Arc<Check>> {
        self.add_check((Some(statement), params), expected, changes, is_strict)
    }

    /// Does [`Self::finish`] for a lookup of keys.
    pub(crate) fn finish_lookup(
        self,
        expected: Expected,
        changes: Vec<UncommittedChange>,
    ) -> Result<()> {
        self.add_check((None, &[]), expected, changes, false).map(drop)
    }

    fn add_check(
        self,
        (statement, params): (Option<&Statement>, &[ScalarValue]),
        expected: Expected,
        changes: Vec<UncommittedChange>,
        is_strict: bool,
    ) -> Result<Arc<Check>> {
        let (session, scans, now_ns) = (self.session, Arc::clone(&self.scans), self.now_ns);
        // It shares the held changes, which would be copied.
        drop(self);
        let position = || session.held().map_or(0, |held| held.position().count);
        let start = position();
        if let Some(holder) = session.holder() {
            holder.add(changes, &session.database.catalog(), session.consistency())?;
            // Earlier changes are needed only to compute these again.
            if !matches!(expected, Expected::FreeKeys(_)) {
                holder.held.keep_in_memory();
            }
        }
        let (changes, scope) = (start..position(), session.scope());
        let shares_view = session.compound().is_some_and(|whole| whole.view.is_some());
        let pool = Arc::clone(&session.runtime().memory_pool);
        let checks = &mut session.transaction.lock().checks;
        let last = checks.all.last();
        let memory = last.map_or_else(
            || MemoryConsumer::new("transaction checks").register(&pool),
            |last| last.memory.new_empty(),
        );
        // A batch repeats one statement.
        let (statement, tree_bytes) = match (statement, last.and_then(|it| it.statement.as_ref())) {
            (None, _) => (None, 0),
            (Some(own), Some(last)) if is_same(last, own) => (Some(Arc::clone(last)), 0),
            (Some(own), _) => (Some(Arc::new(own.clone())), text_bytes(own) * TREE_BYTES_PER_BYTE),
        };
        let params_bytes: usize = params.iter().map(ScalarValue::size).sum();
        reserve(&memory, CHECK_BYTES + tree_bytes + params_bytes + expected.bytes())?;
        let digest = if is_strict { Digest::default() } else { Digest::of_each_row() };
        let check = Arc::new(Check {
            statement,
            params: params.to_vec(),
            scope,
            now_ns,
            scans,
            changes,
            expected,
            is_strict,
            shares_view,
            rows: Mutex::new(digest),
            queries_count: checks.queries_count,
            memory,
        });
        checks.all.push(Arc::clone(&check));
        Ok(check)
    }
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        self.session.transaction.lock().checks.current = None;
    }
}

impl<'a> ReadingLeaders<'a> {
    pub fn begin(session: &'a Session) -> Self {
        let before = std::mem::replace(&mut session.settings.lock().reads_leaders, true);
        Self { session, before }
    }
}

impl Drop for ReadingLeaders<'_> {
    fn drop(&mut self) {
        self.session.settings.lock().reads_leaders = self.before;
    }
}

/// Keys that a statement writes, and that no other row may have.
#[derive(Debug)]
pub(crate) struct NewKeys {
    pub(crate) columns: Vec<ArrayRef>,
    /// The keys that its rows had before.
    pub(crate) vacated: Vec<ArrayRef>,
    pub(crate) table: Arc<TableSchema>,
    /// Whether it is the time and the tags, by which storage knows a row.
    pub(crate) is_stored_key: bool,
    /// Finds the stored rows that may have them.
    pub(crate) scan: KeyScan,
}

impl Expected {
    fn bytes(&self) -> usize {
        match self {
            Self::Inserted(Inserted { proposed, batch, .. }) => {
                proposed.iter().map(points_bytes).chain(batch.iter().map(Batch::bytes)).sum()
            }
            Self::FreeKeys(keys) => keys.columns.iter().map(model::points::array_bytes).sum(),
            Self::Unchanged(_, rows) => {
                let columns = rows.new.iter().chain([&rows.old]).flat_map(RecordBatch::columns);
                columns.map(model::points::array_bytes).sum()
            }
            Self::Matched(Matched::Times(times)) => size_of_val(times.as_slice()),
            _ => 0,
        }
    }
}

fn is_same(one: &Statement, other: &Statement) -> bool {
    match (one, other) {
        (Statement::Query(one), Statement::Query(other)) => one == other,
        (Statement::Insert(one), Statement::Insert(other)) => one == other,
        (Statement::Update(one), Statement::Update(other)) => one == other,
        (Statement::Delete(one), Statement::Delete(other)) => one == other,
        _ => false,
    }
}

fn text_bytes(statement: &Statement) -> usize {
    match statement {
        Statement::Query(query) => query.to_string().len(),
        Statement::Insert(insert) => insert.to_string().len(),
        Statement::Update(update) => update.to_string().len(),
        Statement::Delete(delete) => delete.to_string().len(),
        _ => 0,
    }
}
