//! COMMIT: locks what the transaction has read, checks it (`recheck`), and hands its changes to the cluster. The keys
//! of new rows need no lock, because the leaders test them.
//!
//! Invariant: once the cluster has the changes, neither a cancel nor a lost connection stops them.

mod recheck;

use std::cell::LazyCell;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use cluster::{ChangeLock, ChangeScope, Consistency, RowChange, Transaction, UncommittedChange};
use execution::storage_error::{LOCK_LOST, storage_error};
use futures::future::BoxFuture;
use meta::{Catalog, Command};
use model::{DatabaseId, ErrorKind, TableId, TableSchema, TimeRange};
use runtime::database::row_changes::{is_write, merged, points_of};
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::transaction::TransactionState;
use crate::state::transaction::held::{WriteSet, check_unaltered};
use crate::write::expired::{check_rewritten, deletes_of_kept_windows};
use crate::write::ordinary::check_deferred;
use catalog::deferred::catalog_conflict;
use model::sqlstate;

/// How often a change is tried if its locks are lost, as they are when a leader changes.
const ATTEMPTS: usize = 10;
/// How long a change waits for locks if `lock_timeout` is not set.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Stores the changes of the session's transaction. The caller ends the transaction.
///
/// # Errors
/// 40001 for a conflict, 40003 if the outcome is unknown.
pub fn commit(session: &Arc<Session>) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        session.actor.mailbox.check_room()?;
        Box::pin(check_deferred(session)).await?;
        session.temporary.commit(|| session.catalog())?;
        let has_left = session.transaction.lock().has_left_snapshot;
        let is_checked = has_left && !session.catalog().is_read_only();
        if is_checked {
            session.start_holding()?;
        }
        let Some(held) = session.held().filter(|_| is_checked || session.has_changes()) else {
            if session.transaction.lock().snapshot.is_none() {
                session.warn_of_unrepeatable_reads().await;
            }
            return Ok(());
        };
        session.end_snapshot()?;
        session.depend_on_claimed_rows().await?;
        let (tables_term, mut attempts) = (Box::pin(session.secure_table_locks()).await?, 1);
        // Other writers wait while a leader tests keys, so it gets no large load.
        let mut may_ask_leaders = session.database().cluster().tests_keys()
            && !held.is_large()
            && session.deferred().is_none();
        loop {
            let mut transaction = session.checked_transaction(&held, may_ask_leaders).await?;
            let asks_leaders = !transaction.new_rows.is_empty();
            // Last, because the check may have waited.
            let lock_term = tables_term.or(session.actor.rows.confirm().await?);
            transaction.lock_term = lock_term;
            session.check_still_allowed()?;
            let needs_catalog = !transaction.catalog.is_empty() || lock_term.is_some();
            session.refuse_cancel()?;
            session.transaction.lock().may_be_committed = true;
            let waits = held.is_large() && session.settings.lock().lock_timeout().is_none();
            let error = match session.store_transaction(transaction).await {
                Ok(()) => {
                    held.count_usage();
                    return Ok(());
                }
                // Another load may take long to commit, and this one must not be thrown away for that.
                Err(cluster::Error::Locked { .. }) if waits => {
                    session.transaction.lock().may_be_committed = false;
                    session.allow_cancel();
                    continue;
                }
                Err(cluster::Error::LockLost) if attempts < ATTEMPTS => None,
                // Only its own lookup, under the locks, tells whether a key is really taken.
                Err(cluster::Error::ConditionFailed | cluster::Error::Busy) if asks_leaders => {
                    may_ask_leaders = false;
                    session.allow_cancel();
                    None
                }
                Err(cluster::Error::Meta(meta::Error::Refused {
                    kind: ErrorKind::Conflict | ErrorKind::NotFound | ErrorKind::AlreadyExists,
                    message,
                    ..
                })) if needs_catalog => Some(catalog_conflict(message)),
                Err(error) => Some(commit_error(error)),
            };
            let is_unknown = error
                .as_ref()
                .is_some_and(|error| error.sqlstate == sqlstate::STATEMENT_COMPLETION_UNKNOWN);
            session.transaction.lock().may_be_committed = is_unknown;
            error.map_or(Ok(()), Err)?;
            attempts += 1;
        }
    })
}

impl Session {
    /// Returns whether a statement that commits by itself starts again after an error.
    pub(super) fn may_retry(&self, error: &Error, attempts: usize) -> bool {
        error.sqlstate == LOCK_LOST && attempts < ATTEMPTS && self.held().is_none()
    }

    /// Holds back the other writers of the replica sets that are read or changed.
    pub async fn lock_sets(
        &self,
        read: &[(DatabaseId, TimeRange)],
        changes: &[UncommittedChange],
    ) -> Result<ChangeLock> {
        self.lock_within(ChangeScope::All, read, changes).await
    }

    /// Does [`Self::lock_sets`] for the writers of some tables.
    pub(super) async fn lock_within(
        &self,
        scope: ChangeScope,
        read: &[(DatabaseId, TimeRange)],
        changes: &[UncommittedChange],
    ) -> Result<ChangeLock> {
        let locked =
            self.database().cluster().lock_for_commit(read, changes, scope, self.lock_timeout());
        locked.await.map_err(storage_error)
    }

    pub(super) fn lock_timeout(&self) -> Duration {
        self.settings.lock().lock_timeout().unwrap_or(LOCK_TIMEOUT)
    }

    /// Commits the changes of one statement, computed under a lock.
    pub(super) async fn commit_statement(
        &self,
        changes: Vec<UncommittedChange>,
        lock: ChangeLock,
    ) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        self.refuse_cancel()?;
        let transaction = Transaction { changes, lock: Some(lock), ..Transaction::default() };
        self.database().cluster().commit(transaction).await.map_err(commit_error)
    }

    /// Lets the running statement go on to its end, unless it is cancelled already.
    pub fn refuse_cancel(&self) -> Result<()> {
        self.running_now().upgrade().map_or(Ok(()), |running| running.begin_to_apply())
    }

    pub fn allow_cancel(&self) {
        if let Some(running) = self.running_now().upgrade() {
            running.token.set_applies(false);
        }
    }

    /// Validates the reads of the transaction. If it `asks_leaders`, it leaves them the keys of new rows.
    async fn checked_transaction(
        self: &Arc<Self>,
        held: &WriteSet,
        asks_leaders: bool,
    ) -> Result<Transaction> {
        let mut reads = self.reads();
        if asks_leaders {
            reads.leave_keys_to_leaders();
        }
        let mut read = reads.ranges();
        let (mut changes, mut lock) =
            (self.of_live_tables(Vec::clone(&held.changes()), held)?, None);
        // A fill must reach every bucket that there is when its column comes to be.
        let fills = changes.iter().filter(|one| matches!(one.change, RowChange::Fill { .. }));
        read.extend(fills.map(|fill| (fill.database, TimeRange::ALL)));
        // It does not cover series, and waiting for theirs while holding it could deadlock.
        let tables_lock = self
            .transaction
            .lock()
            .tables_lock
            .take()
            .filter(|_| read.is_empty() && changes.is_empty());
        if !read.is_empty() {
            let all = [(read[0].0, TimeRange::ALL)];
            let taken =
                self.transaction.lock().series_lock.take().and_then(|lock| lock.lock().take());
            lock = match taken.filter(|_| read == all) {
                None => {
                    let scope = self.change_scope(&reads, &changes);
                    Some(self.lock_within(scope, &read, &changes).await?)
                }
                taken => taken,
            };
        }
        // A block may be old. A batch of INSERTs is spared the round trip, like a single one.
        if lock.is_some() || self.transaction_state() == TransactionState::Explicit {
            self.database().meta().refresh().await;
            changes =
                self.of_live_tables(self.recheck(&reads, &held.changes(), &read).await?, held)?;
            // A statement that has run again may refer to other parents.
            if lock.is_some() {
                Box::pin(check_deferred(self)).await?;
            }
        }
        let catalog = self.deferred().map(|deferred| deferred.commands()).unwrap_or_default();
        let mut made_for = held.tables();
        made_for.retain(|table| changes.iter().any(|change| change.table() == table.id));
        Ok(Transaction {
            made_for,
            changes: merged(changes)?,
            rows: self.row_changes().map(|rows| rows.to_commit()).unwrap_or_default(),
            lock: lock.or(tables_lock),
            catalog,
            consistency: held.consistency(),
            is_impatient: !reads.new_rows.is_empty(),
            new_rows: reads.new_rows,
            ..Transaction::default()
        })
    }

    /// Leaves out the changes of tables that the transaction drops.
    ///
    /// # Errors
    /// 40001 if another session has dropped a changed table, or has added a constraint that the rows may not meet.
    fn of_live_tables(
        &self,
        mut changes: Vec<UncommittedChange>,
        held: &WriteSet,
    ) -> Result<Vec<UncommittedChange>> {
        let shared = self.database().catalog();
        let changed: HashSet<TableId> = changes.iter().map(UncommittedChange::table).collect();
        for old in held.tables().iter().filter(|table| changed.contains(&table.id)) {
            if shared.table_by_id(old.id).is_none_or(|new| !new.is_series()) {
                return Err(catalog_conflict(format!("table \"{}\" was dropped", old.name)));
            }
            check_unaltered(&shared, old)?;
            check_columns_kept(&shared, old)?;
        }
        self.check_none_was_gone(&changes, &shared)?;
        if let Some(deferred) = self.deferred() {
            let is_block = self.transaction_state() == TransactionState::Explicit;
            for command in deferred.commands() {
                if let Command::CopyGrants { from, .. } = command
                    && (is_block || changed.contains(&from))
                {
                    check_rewritten(from, &held.first_catalog(), &shared)?;
                }
            }
            let own = deferred.applied_to(&shared)?;
            let tenant = own.tenant_by_id(self.identity().tenant);
            let of_windows =
                tenant.map(|it| deletes_of_kept_windows(it, &deferred.commands(), &changes));
            changes.retain(|change| {
                own.table_by_id(change.table().owner()).is_some_and(|one| one.is_series())
            });
            changes.extend(of_windows.into_iter().flatten());
        }
        Ok(changes)
    }

    /// Refuses changes of a table that another session dropped or rewrote while they were computed.
    fn check_none_was_gone(&self, changes: &[UncommittedChange], shared: &Catalog) -> Result<()> {
        let ddl = LazyCell::new(|| self.deferred().map(|own| own.commands()).unwrap_or_default());
        let is_gone = |held: &UncommittedChange| {
            shared.table_was_dropped(held.table().owner())
                && !ddl.iter().any(|command| command.creates_table(held.table().owner()))
        };
        match changes.iter().any(is_gone) {
            true => Err(catalog_conflict("a changed table was rewritten or dropped")),
            false => Ok(()),
        }
    }

    async fn store_transaction(&self, mut transaction: Transaction) -> cluster::Result<()> {
        let cluster = self.database().cluster();
        let is_conditional = !transaction.new_rows.is_empty();
        let Transaction { changes, rows, lock, catalog, consistency, made_for, lock_term, .. } =
            &mut transaction;
        if changes.is_empty() && rows.is_empty() && lock.is_none() && lock_term.is_none() {
            return Ok(self.submit_now(std::mem::take(catalog)).await?);
        }
        if matches!(consistency, Consistency::Any | Consistency::One) {
            let is_keyed_write = |change| {
                is_write(change) && points_of(change).is_some_and(|points| !points.keyless)
            };
            let only_inserts = lock.is_none()
                && !is_conditional
                && catalog.is_empty()
                && rows.is_empty()
                && changes.iter().all(is_keyed_write);
            if only_inserts && self.transaction_state() == TransactionState::Implicit {
                // The client wants its batches taken without a majority, which no atomic commit can do.
                for UncommittedChange { database, change } in std::mem::take(changes) {
                    if let RowChange::Write(points) = change {
                        let rows = (vec![Arc::unwrap_or_clone(points)], made_for.as_slice().into());
                        cluster.write_for(database, rows, *consistency).await?;
                    }
                }
                return Ok(());
            }
            *consistency = Consistency::Quorum;
        }
        cluster.commit(transaction).await
    }
}

/// Refuses rows whose table has got a column in place of another. A migration that has passed the
/// transaction may have moved the values of all other rows there.
fn check_columns_kept(shared: &Catalog, old: &TableSchema) -> Result<()> {
    let Some(new) = shared.table_by_id(old.id).filter(|new| new.version != old.version) else {
        return Ok(());
    };
    let ids = |table: &TableSchema| table.columns.iter().map(|it| it.id).collect::<HashSet<_>>();
    let (old_ids, new_ids) = (ids(old), ids(new));
    let has_new = !new_ids.is_subset(&old_ids);
    let mut dropped = old.columns.iter().filter(|column| !new_ids.contains(&column.id));
    match dropped.find(|column| has_new || new.column(&column.name).is_some()) {
        Some(column) => Err(catalog_conflict(format!(
            "column \"{}\" of table \"{}\" was replaced",
            column.name, old.name
        ))),
        None => Ok(()),
    }
}

fn commit_error(error: cluster::Error) -> Error {
    with_hint(storage_error(error))
}

/// Says what to do if the outcome of a commit is unknown.
pub(super) fn with_hint(error: Error) -> Error {
    match error {
        error if error.sqlstate == sqlstate::STATEMENT_COMPLETION_UNKNOWN => {
            error.hint("the changes may be stored: look at the rows before you repeat them")
        }
        error => error,
    }
}
