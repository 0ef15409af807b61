//! The table locks of a session: how long it waits for them, and what its COMMIT checks.
//!
//! A session locks as PostgreSQL does, but gives way to *appends*: new rows of series tables and
//! hypertables. A request that they are queued behind fails, and an idle holder is ended.
//!
//! Invariant: a transaction that has locked a table against writers commits only if none has stored
//! rows beside it.

mod witness;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::{APPEND_DELAY_MAX, Confirmation, LockOutcome, LockedTable, TableLock, TableRequest};
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::{Catalog, Command, Privileges};
use model::{ColumnId, TableId, TableLockMode, TableSchema, sqlstate};
use runtime::access::{Need, Object, check};
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::table_locks::witness::{Coverage, Witness};

/// A session keeps its change locks for so long while it waits. The holder may need one to commit.
const CHANGE_LOCKS_KEPT: Duration = Duration::from_millis(100);
/// How often the tables of a statement are looked up because the catalog has changed meanwhile.
const LOOKUPS_MAX: usize = 16;

/// Why a table is locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LockPurpose {
    /// A statement only adds rows, unless they conflict.
    Append,
    /// A statement writes rows in any other way.
    Write,
    /// DDL changes the table.
    Define(TableLockMode),
    /// LOCK TABLE asks for it.
    Explicit { mode: TableLockMode, is_nowait: bool },
}

/// Finds the tables to lock in the present catalog, and checks the privileges for that.
pub type FindTables<'a> = dyn Fn() -> Result<Vec<Arc<TableSchema>>> + Send + Sync + 'a;

/// The locks of a statement that commits by itself. They are released when this is dropped.
#[derive(Debug, Default)]
#[must_use]
pub struct StatementLocks {
    held: HashMap<(TableId, LockPurpose), HeldLock>,
    /// Whether any lock was not granted at once.
    has_waited: bool,
}

/// The locks of a transaction.
#[derive(Debug, Default)]
pub(crate) struct TransactionLocks {
    /// In the order in which they were taken.
    held: Vec<HeldLock>,
    keys: HashSet<(TableId, LockPurpose)>,
    /// Whether a statement may have stored values that it has read in another table.
    may_have_copied: bool,
}

#[derive(Clone, Debug)]
struct HeldLock {
    /// As it was committed when it was locked.
    table: Arc<TableSchema>,
    purpose: LockPurpose,
    request: TableRequest,
    lock: Arc<TableLock>,
    witness: Option<Witness>,
}

impl LockPurpose {
    fn writes(self) -> bool {
        matches!(self, Self::Append | Self::Write)
    }

    fn is_explicit(self) -> bool {
        matches!(self, Self::Explicit { .. })
    }

    /// Returns the key of a lock. All writes of a table share one lock.
    fn key(self, table: &TableSchema) -> (TableId, Self) {
        (table.object_id(), if self.writes() { Self::Write } else { self })
    }
}

impl HeldLock {
    fn key(&self) -> (TableId, LockPurpose) {
        self.purpose.key(&self.table)
    }
}

impl TransactionLocks {
    pub(super) fn count(&self) -> usize {
        self.held.len()
    }

    /// Releases the locks that were taken after the first so many.
    pub(super) fn truncate(&mut self, count: usize) {
        for released in self.held.drain(count.min(self.held.len())..) {
            self.keys.remove(&released.key());
        }
    }

    fn may_have_copied(&self, table: &TableSchema) -> bool {
        self.may_have_copied || self.keys.contains(&LockPurpose::Write.key(table))
    }

    fn push(&mut self, lock: HeldLock) {
        self.keys.insert(lock.key());
        self.held.push(lock);
    }
}

impl Session {
    /// Waits until the open transaction has been idle for too long while appends wait for it, and
    /// returns the error that ends it. Its own idle timeout takes the place of this limit.
    pub async fn until_idle_too_long(&self) -> Error {
        if !self.is_in_block() {
            return std::future::pending().await;
        }
        let own_limit = self.settings.lock().idle_timeout();
        tokio::time::sleep(own_limit.unwrap_or(APPEND_DELAY_MAX)).await;
        self.database.cluster().table_locks().until_overdue(self.actor.owner.id()).await;
        let message = "terminating connection because its idle transaction holds up writes";
        let seconds = APPEND_DELAY_MAX.as_secs();
        Error::new("25P03", message)
            .detail(format!(
                "New rows of a series table or hypertable have waited {seconds} s for its locks."
            ))
            .hint(
                "commit sooner, or set idle_in_transaction_session_timeout to allow a longer pause",
            )
    }

    /// Returns whether the user may write to a relation. Nobody else may lock it as a writer.
    pub fn may_write(&self, relation: Object) -> bool {
        let (catalog, who) = (self.catalog(), self.identity());
        [Privileges::INSERT, Privileges::UPDATE, Privileges::DELETE]
            .into_iter()
            .any(|privilege| check(&catalog, who, Need::Columns(relation, privilege)).is_ok())
    }

    /// Notes that a statement of the transaction stores the result of a query.
    pub fn note_copy(&self) {
        let mut transaction = self.transaction.lock();
        if transaction.held.is_some() {
            transaction.table_locks.may_have_copied = true;
        }
    }

    /// Takes the writers' lock of some tables, as far as they exist and the user may write to them.
    ///
    /// # Errors
    /// As `lock_tables`.
    pub fn lock_for_writing<'a>(
        &'a self,
        database: model::DatabaseId,
        names: Vec<&'a str>,
    ) -> BoxFuture<'a, Result<StatementLocks>> {
        Box::pin(async move {
            let find = || -> Result<Vec<Arc<TableSchema>>> {
                let catalog = self.catalog();
                let tables = names.iter().filter_map(|name| catalog.relation(database, name));
                let tables =
                    tables.filter(|table| self.may_write(Object::table(database, table.id)));
                Ok(tables.cloned().collect())
            };
            self.lock_tables(LockPurpose::Append, &find).await
        })
    }

    /// Locks tables, and looks them up again if the catalog has changed meanwhile. In a transaction
    /// they stay locked until it ends; otherwise, until the result is dropped.
    ///
    /// # Errors
    /// 55P03 after `lock_timeout` or in the way of appends, 40P01 in a deadlock, 57P03 without a leader
    /// of the catalog.
    pub fn lock_tables<'a>(
        &'a self,
        purpose: LockPurpose,
        find: &'a FindTables<'a>,
    ) -> BoxFuture<'a, Result<StatementLocks>> {
        Box::pin(async move {
            let mut locks = StatementLocks::default();
            for _ in 0..LOOKUPS_MAX {
                let version = self.database.catalog().version();
                for table in find()? {
                    self.lock_one(&table, purpose, &mut locks).await?;
                }
                if self.database.catalog().version() == version {
                    break;
                }
            }
            Ok(locks)
        })
    }

    /// Locks a table that a statement of the open transaction has found.
    ///
    /// # Errors
    /// As `lock_tables`. If the table was altered during the wait, the statement must start again.
    pub fn lock_found<'a>(
        &'a self,
        table: &'a TableSchema,
        purpose: LockPurpose,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (before, mut locks) = (self.database.catalog(), StatementLocks::default());
            if before.table_by_id(table.id).is_none() {
                return Ok(());
            }
            self.lock_one(table, purpose, &mut locks).await?;
            let after = self.database.catalog();
            let is_altered = |id: TableId| {
                let version = |catalog: &Catalog| catalog.table_by_id(id).map(|it| it.version);
                version(&before) != version(&after)
            };
            // A writer has taken its snapshot before the wait.
            let is_outdated = (locks.has_waited && purpose.writes())
                || is_altered(table.id)
                || before.parent_of(table).is_some_and(|parent| is_altered(parent.id));
            if is_outdated { Err(ordinary_tables::access::outdated(table)) } else { Ok(()) }
        })
    }

    /// Notes the state of the tables that the transaction has closed to writers: after LOCK TABLE,
    /// and before a statement that may copy their values.
    ///
    /// # Errors
    /// 57P03 if their rows are unavailable.
    pub async fn witness_locked_tables(&self) -> Result<()> {
        let next = || {
            let locks = &self.transaction.lock().table_locks;
            let mut held = locks.held.iter().enumerate();
            let due = held.find(|(_, held)| {
                held.request.mode.excludes_writers()
                    && held.witness.is_none()
                    && (held.purpose.is_explicit() || locks.may_have_copied(&held.table))
            });
            due.map(|(position, held)| (position, held.table.object_id()))
        };
        while let Some((position, object_id)) = next() {
            let witness = Box::pin(Witness::take(self, object_id)).await?;
            self.transaction.lock().table_locks.held[position].witness = Some(witness);
        }
        Ok(())
    }

    /// Gives the locks of a statement to the transaction that it has begun, if there is one.
    pub fn keep_until_commit(&self, mut locks: StatementLocks) -> StatementLocks {
        if self.is_in_block() {
            let mut transaction = self.transaction.lock();
            locks.held.drain().for_each(|(_, lock)| transaction.table_locks.push(lock));
        }
        locks
    }

    async fn lock_one(
        &self,
        table: &TableSchema,
        purpose: LockPurpose,
        locks: &mut StatementLocks,
    ) -> Result<()> {
        if table.id.is_temporary() || table.sequence().is_some() {
            return Ok(());
        }
        // The rows of a partition are stored in its partitioned table.
        let parent = table.is_partition().then(|| self.catalog().parent_of(table).map(|it| it.id));
        let id = parent.flatten().unwrap_or(table.id);
        let Some(table) = self.database.catalog().table_by_id(id).cloned() else {
            // Only this transaction knows it.
            if purpose.writes() {
                self.note_copy();
            }
            return Ok(());
        };
        let (key, is_in_block) = (purpose.key(&table), self.is_in_block());
        if locks.held.contains_key(&key) || self.transaction.lock().table_locks.keys.contains(&key)
        {
            return Ok(());
        }
        let request = self.request_of(&table, purpose, is_in_block);
        let lock = self.acquire(&table, purpose, request).await?;
        locks.has_waited |= !lock.lock.is_immediate();
        if is_in_block {
            self.transaction.lock().table_locks.push(lock);
        } else {
            locks.held.insert(key, lock);
        }
        Ok(())
    }

    fn request_of(
        &self,
        table: &TableSchema,
        purpose: LockPurpose,
        is_in_block: bool,
    ) -> TableRequest {
        let mode = match purpose {
            LockPurpose::Append | LockPurpose::Write => TableLockMode::RowExclusive,
            LockPurpose::Define(mode) | LockPurpose::Explicit { mode, .. } => mode,
        };
        let deadlock_timeout = self.settings.lock().deadlock_timeout();
        TableRequest {
            table: LockedTable { tenant: self.identity.tenant, object_id: table.object_id() },
            mode,
            owner: self.actor.owner.id(),
            deadlock_timeout,
            is_firm: true,
            is_append: purpose == LockPurpose::Append && table.is_series(),
            is_storing: purpose.writes() && !is_in_block,
            is_nowait: matches!(purpose, LockPurpose::Explicit { is_nowait: true, .. }),
        }
    }

    async fn acquire(
        &self,
        table: &Arc<TableSchema>,
        purpose: LockPurpose,
        request: TableRequest,
    ) -> Result<HeldLock> {
        let lock = Arc::new(self.database.cluster().table_locks().request(request));
        if !lock.is_immediate() {
            Box::pin(self.wait_for(&lock, table, purpose)).await?;
        }
        Ok(HeldLock { table: Arc::clone(table), purpose, request, lock, witness: None })
    }

    async fn wait_for(
        &self,
        lock: &TableLock,
        table: &TableSchema,
        purpose: LockPurpose,
    ) -> Result<()> {
        let is_nowait = matches!(purpose, LockPurpose::Explicit { is_nowait: true, .. });
        let limit = self.settings.lock().lock_timeout();
        let mut waiting = lock.wait(if is_nowait { Some(Duration::ZERO) } else { limit });
        let outcome = match tokio::time::timeout(CHANGE_LOCKS_KEPT, &mut waiting).await {
            Ok(outcome) => outcome,
            Err(_) => {
                self.release_change_locks();
                waiting.await
            }
        };
        let name = &table.name;
        match outcome.map_err(storage_error)? {
            LockOutcome::Granted => Ok(()),
            LockOutcome::Deadlock => {
                Err(Error::new(sqlstate::DEADLOCK_DETECTED, "deadlock detected")
                    .detail(format!(
                        "The sessions that lock relation \"{name}\" wait for this one."
                    ))
                    .hint("lock tables in the same order in all transactions"))
            }
            LockOutcome::Busy | LockOutcome::Full if is_nowait => Err(not_available(table)),
            LockOutcome::Busy | LockOutcome::Full if lock.is_overdue() => {
                let seconds = APPEND_DELAY_MAX.as_secs();
                Err(not_available(table)
                    .detail(format!("New rows have waited {seconds} s behind this request."))
                    .hint("end the transactions that pg_locks shows for the table, and try again"))
            }
            LockOutcome::Busy | LockOutcome::Full => {
                let message = "canceling statement due to lock timeout";
                Err(Error::new(sqlstate::LOCK_NOT_AVAILABLE, message)
                    .detail(format!("Another session has locked relation \"{name}\".")))
            }
        }
    }

    /// Makes the locks of a transaction ready for its commit. Returns the term of the catalog's
    /// leader in which it must commit, if it relies on one.
    ///
    /// # Errors
    /// 40001 if a lock that it relies on has not kept writers out.
    pub(crate) async fn secure_table_locks(&self) -> Result<Option<u64>> {
        let held = self.transaction.lock().table_locks.held.clone();
        // The keeper drops the locks of a node that is cut off, so a writer asks again.
        for writer in held.iter().filter(|it| it.purpose.writes()) {
            if !writer.request.is_storing {
                let request = TableRequest { is_storing: true, ..writer.request };
                let lock = self.acquire(&writer.table, writer.purpose, request).await?;
                self.transaction.lock().table_locks.push(lock);
            }
        }
        let needed: Vec<&HeldLock> = held.iter().filter(|it| !it.request.mode.is_weak()).collect();
        if needed.is_empty() {
            return Ok(None);
        }
        for held in &needed {
            let Some(witness) = &held.witness else { continue };
            if self.may_lose_values(held) {
                Box::pin(witness.require_unchanged(self, Coverage::AllRows)).await?;
            } else if held.purpose.is_explicit() {
                Box::pin(witness.require_unchanged(self, Coverage::ChangedSegments)).await?;
            }
        }
        let locks: Vec<_> = needed.iter().map(|held| Arc::clone(&held.lock)).collect();
        let confirmed = self.database.cluster().table_locks().confirm(&locks).await;
        let (position, what) = match confirmed.map_err(storage_error)? {
            Confirmation::Intact(term) => return Ok(term),
            Confirmation::Breached(position) => {
                (position, "was written by a node that could not learn of its lock")
            }
            Confirmation::Lost(position) => (
                position,
                "has lost its lock, because the leader of the catalog changed or was unreachable",
            ),
        };
        let message = format!("table \"{}\" {what}", needed[position].table.name);
        Err(Error::new(sqlstate::SERIALIZATION_FAILURE, message).hint("run the transaction again"))
    }

    /// Returns whether the transaction drops a table or a column whose values it may have copied.
    fn may_lose_values(&self, held: &HeldLock) -> bool {
        let old = &*held.table;
        let may_have_copied = self.transaction.lock().table_locks.may_have_copied(old);
        let Some(deferred) = self.deferred().filter(|_| may_have_copied) else { return false };
        match self.catalog().table_by_id(old.id) {
            Some(new) => !column_ids(old).is_subset(&column_ids(new)),
            // The commit of a rewrite checks by itself that it has all rows.
            None => !deferred.commands().iter().any(
                |command| matches!(command, Command::CopyGrants { from, .. } if *from == old.id),
            ),
        }
    }
}

fn not_available(table: &TableSchema) -> Error {
    let message = format!("could not obtain lock on relation \"{}\"", table.name);
    Error::new(sqlstate::LOCK_NOT_AVAILABLE, message)
}

fn column_ids(table: &TableSchema) -> HashSet<ColumnId> {
    match table.definition() {
        Some(definition) => definition.columns.iter().map(|column| column.id).collect(),
        None => table.columns.iter().map(|column| column.id).collect(),
    }
}
