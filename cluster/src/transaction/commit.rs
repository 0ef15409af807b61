//! Commits a transaction: with one log entry if it is small and changes one replica set, else in two phases.
//!
//! Transactions without locks commit side by side. One that meets a conflict is aborted and tried again, at last under
//! the change locks. Invariant: after any error but `CommitUnknown` and `Partial`, nothing was applied.

mod recovery;
mod two_phase;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use meta::{Catalog, Command, Formats, NodeLoad};
use model::{DatabaseId, ReplicaSetId, TableId, TableSchema};
use rowstore::{CONTROL_TABLE, RowChanges};
use tskv::encode_transaction;

use crate::Cluster;
use crate::change_log::check_writable;
use crate::error::{Error, Result};
use crate::replicas::change_queue::ChangeScope;
use crate::transaction::change_locks::ChangeLock;
use crate::transaction::stamp_check::check_stamps;
use crate::transaction::table_set::encode_rows;
use crate::transaction::table_swap::{bucket_guards, was_replaced};
use crate::transaction::write_set::{Placed, RowChange, SetChanges, UncommittedChange, load};
use crate::write::Consistency;
use crate::write::messages::ProposeOptions;
use crate::write::schema_check::check_tables;
pub(crate) use two_phase::Coordinator;

/// The most changes to one replica set that are not spilled.
const COMMITTED_MIB_MAX: usize = 256;
/// Changes are packed into commands of about this size, which replicate within a heartbeat.
pub(crate) const PART_BYTES: usize = 1 << 20;
/// Attempts before the change locks are taken.
const UNLOCKED_ATTEMPTS: u32 = 2;
const ATTEMPTS_MAX: u32 = 8;

/// What is committed together.
#[derive(Debug, Default)]
pub struct Transaction {
    /// Changes to rows, in order.
    pub changes: Vec<UncommittedChange>,
    /// Conditions and writes of ordinary tables, once for each database. Conditions without writes are checked too.
    pub rows: Vec<(DatabaseId, RowChanges)>,
    /// The lock under which rows were read for them.
    pub lock: Option<ChangeLock>,
    /// Changes to the catalog, in order.
    pub catalog: Vec<Command>,
    /// The definitions that the changes were made for.
    pub made_for: Vec<Arc<TableSchema>>,
    /// Anything less than `All` means `Quorum`.
    pub consistency: Consistency,
    /// If it relies on table locks, the term of their keeper. It commits in no other.
    pub lock_term: Option<u64>,
    /// The tables in which it writes only new rows. If one of their keys may be taken, it fails with
    /// `ConditionFailed`. Needs [`Cluster::tests_keys`].
    pub new_rows: Vec<TableId>,
    /// Whether it fails with `Busy` instead of waiting for other writers. Its caller can then wait where a cancel and
    /// `lock_timeout` reach it, or divide a group of statements.
    pub is_impatient: bool,
}

/// What the catalog decides together with the outcome of a transaction.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Decision<'a> {
    pub(crate) ddl: &'a [Command],
    pub(crate) lock_term: Option<u64>,
}

/// The log index at which each replica set applied a transaction; missing if it has not confirmed that yet.
type Applied = Vec<(ReplicaSetId, u64)>;

impl Cluster {
    /// Returns whether a version of [`Formats`] may be used. Once it is true, older nodes cannot join.
    pub fn enable_formats(&self, version: u32) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.meta.catalog().uses_formats(version)
                || (self.all_nodes_read(version).await
                    && self.meta.submit(&Command::EnableFormats(version)).await.is_ok())
        })
    }

    /// Returns whether all leaders heed [`Transaction::new_rows`].
    pub fn tests_keys(&self) -> bool {
        self.meta.catalog().uses_formats(Formats::TESTED_KEYS)
    }

    /// Returns whether each node has said that it reads a version: lately, or else when it joined.
    async fn all_nodes_read(&self, version: u32) -> bool {
        let reports = self.meta.nodes().await.map(|(_, reports)| reports).unwrap_or_default();
        self.meta.catalog().nodes().all(|node| {
            let heard =
                reports.iter().find(|one| one.node == node.id && one.load != NodeLoad::default());
            let reads = heard.map_or(node.reads, |one| one.load.reads);
            node.id == self.config.node || reads.catalog >= version
        })
    }

    /// Applies all of a transaction or nothing, and releases its lock. It runs to its end even if the future is dropped.
    ///
    /// # Errors
    /// `LockLost`, `ConditionFailed`: read and commit again. `CommitUnknown`: it may have committed.
    pub fn commit(self: &Arc<Self>, transaction: Transaction) -> BoxFuture<'static, Result<()>> {
        let cluster = Arc::clone(self);
        let task = tokio::spawn(async move {
            Arc::clone(&cluster).run_commit(transaction).await?;
            // Other nodes must know the buckets and columns of rows that are acknowledged.
            cluster.meta.publish().await;
            Ok(())
        });
        Box::pin(
            async move { task.await.map_err(|error| Error::CommitUnknown(error.to_string()))? },
        )
    }

    async fn run_commit(self: Arc<Self>, transaction: Transaction) -> Result<()> {
        let Transaction { changes, rows, mut lock, catalog, made_for, .. } = transaction;
        let Transaction { consistency, lock_term, new_rows, is_impatient, .. } = transaction;
        let options = ProposeOptions { new_rows, is_impatient, ..ProposeOptions::default() };
        let (mut ddl, has_read) = (flatten(catalog), lock.is_some());
        if !changes.is_empty() || rows.iter().any(|(_, rows)| !rows.writes.is_empty()) {
            check_writable(&self.meta.catalog())?;
        }
        let rows = encode_rows(rows).await?;
        if changes.is_empty() && rows.is_empty() && ddl.is_empty() {
            return Ok(());
        }
        if let Some(lock) = &lock {
            let catalog = self.meta.catalog();
            if !lock.covers(&catalog) {
                return Err(Error::LockLost);
            }
            ddl.extend(bucket_guards(&catalog, &ddl));
        }
        let replaceable = replaceable_tables(&self, &changes, &ddl);
        let mut tables: BTreeSet<TableId> = changes.iter().map(UncommittedChange::table).collect();
        tables.extend(rows.first().map(|_| CONTROL_TABLE));
        let check = |catalog: &Catalog| {
            check_tables(catalog, &made_for).and_then(|()| check_stamps(catalog, &changes, &ddl))
        };
        for attempt in 1..=ATTEMPTS_MAX {
            let (catalog, mut placed) = self.place_changes(&changes).await?;
            check(&catalog)?;
            let checked = made_for.first().map(|_| self.checked_version(&catalog));
            placed
                .values_mut()
                .for_each(|one| one.options = ProposeOptions { checked, ..options.clone() });
            self.place_rows(&rows, &mut placed).await?;
            if let Some(lock) = lock.as_ref().filter(|_| !ddl.is_empty()) {
                // DDL relies on what was read until it is decided, and only a `prepare` outlasts a leader.
                lock.add_unwritten(&catalog, &mut placed);
            }
            check_size(&placed)?;
            if attempt > UNLOCKED_ATTEMPTS {
                lock = Some(self.lock_sets(&[], &placed, scope_of(&tables, &ddl), None).await?);
                // It may have waited for DDL, and under a lock no leader checks its catalog.
                self.meta.refresh().await;
                check(&self.meta.catalog())?;
            }
            // It may have waited for the transaction that replaced one of its tables.
            if replaceable.iter().any(|table| was_replaced(&self.meta.catalog(), *table)) {
                break;
            }
            let decision = Decision { ddl: &ddl, lock_term };
            match Box::pin(self.attempt(&tables, &placed, decision, lock.take())).await {
                Ok(applied) if consistency == Consistency::All => {
                    self.check_not_replaced(&replaceable).await?;
                    return self.wait_for_replicas(&placed, applied).await;
                }
                Ok(_) => return self.check_not_replaced(&replaceable).await,
                Err(Error::Ended { bucket }) => {
                    if let Some(refused) = placed.values().find(|one| one.bucket.id == bucket) {
                        self.wait_for_end(&refused.bucket).await?;
                    }
                }
                Err(Error::Busy) if is_impatient => return Err(Error::Busy),
                Err(Error::Busy | Error::LockLost) => {}
                Err(error) => return Err(error),
            }
            if has_read {
                break;
            }
        }
        Err(Error::LockLost)
    }

    pub(crate) async fn attempt(
        &self,
        tables: &BTreeSet<TableId>,
        placed: &Placed,
        decision: Decision<'_>,
        lock: Option<ChangeLock>,
    ) -> Result<Applied> {
        if let Some(lock) = &lock {
            lock.check_unwritten(placed).await?;
        }
        let _turn = self.gate.enter(self.held.lock_id(self.vnodes.session()), tables.clone()).await;
        // Waiting for one lock while holding others could deadlock; a `prepare` does not wait.
        let is_one_entry = |only: &SetChanges| {
            (only.commands.len() == 1 || only.bytes() <= PART_BYTES)
                && lock.as_ref().is_none_or(|lock| lock.holds(only.set.id))
        };
        let needs_catalog = !decision.ddl.is_empty() || decision.lock_term.is_some();
        match placed.values().next() {
            None if decision.ddl.is_empty() => Ok(Applied::new()),
            Some(only) if !needs_catalog && placed.len() == 1 && is_one_entry(only) => {
                self.commit_one_entry(only, lock.as_ref()).await
            }
            _ => self.commit_two_phases(placed, decision, lock.as_ref()).await,
        }
    }

    async fn commit_one_entry(
        &self,
        changes: &SetChanges,
        lock: Option<&ChangeLock>,
    ) -> Result<Applied> {
        let commands = load(&changes.commands).await?;
        let (id, version) = (self.vnodes.next_write(changes.set.id), self.meta.catalog().version());
        let command = encode_transaction(id, self.clock.now_ns(), version, &commands);
        let mut outcome = self.propose_under(lock, changes, command).await;
        if matches!(outcome, Err(Error::Unanswered(_))) {
            outcome = Box::pin(self.find_write(lock, changes, id)).await.unwrap_or(outcome);
        }
        match outcome {
            Ok(entry) => Ok(vec![(changes.set.id, entry.index)]),
            Err(Error::Unanswered(first) | Error::Partial { first, .. }) => {
                Err(Error::CommitUnknown(first))
            }
            Err(error) => Err(self.ended_if_gone(changes, error)),
        }
    }

    /// A bucket without rows is removed when it ends.
    fn ended_if_gone(&self, changes: &SetChanges, error: Error) -> Error {
        let bucket = changes.bucket.id;
        if self.meta.catalog().bucket(bucket).is_none() { Error::Ended { bucket } } else { error }
    }

    async fn wait_for_replicas(&self, placed: &Placed, applied: Applied) -> Result<()> {
        for changes in placed.values() {
            let Some((_, index)) = applied.iter().find(|(set, _)| *set == changes.set.id) else {
                return Err(partial(changes, "committed, but not applied there yet".to_owned()));
            };
            self.wait_for_all((&changes.bucket, &changes.set), *index).await?;
        }
        Ok(())
    }
}

/// Returns the written tables that can be replaced, except those that the transaction creates: nobody else knows them.
fn replaceable_tables(
    cluster: &Cluster,
    changes: &[UncommittedChange],
    ddl: &[Command],
) -> Vec<TableId> {
    let is_new = |table| ddl.iter().any(|command| command.creates_table(table));
    let replaceable = changes.iter().filter(|held| match &held.change {
        RowChange::Write(points) => cluster.is_replaceable(points.table, points.keyless),
        RowChange::Spilled(rows) => cluster.is_replaceable(rows.table, rows.keyless),
        RowChange::DeleteRows(_)
        | RowChange::DeleteMatching { .. }
        | RowChange::Expire { .. }
        | RowChange::Copied { .. }
        | RowChange::Fill { .. } => false,
    });
    replaceable.map(UncommittedChange::table).filter(|table| !is_new(*table)).collect()
}

fn scope_of(tables: &BTreeSet<TableId>, ddl: &[Command]) -> ChangeScope {
    if ddl.is_empty() { ChangeScope::Tables(tables.clone()) } else { ChangeScope::All }
}

fn check_size(placed: &Placed) -> Result<()> {
    if placed.values().any(|changes| changes.memory_bytes() > COMMITTED_MIB_MAX << 20) {
        return Err(Error::TransactionTooLarge { action: "commit", max_mib: COMMITTED_MIB_MAX });
    }
    Ok(())
}

fn partial(changes: &SetChanges, first: String) -> Error {
    let parts = format!("bucket {}", changes.bucket.id);
    Error::unconfirmed(parts, first)
}

fn flatten(commands: Vec<Command>) -> Vec<Command> {
    let single = commands.into_iter().flat_map(|command| match command {
        Command::All(commands) => flatten(commands),
        command => vec![command],
    });
    single.collect()
}
