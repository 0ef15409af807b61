//! The check at COMMIT, under the change locks: statements whose tables were written since they read them run again.
//!
//! A statement's new changes replace its old ones if the client cannot tell the difference: the same rows match, the
//! same rows are returned, and no later query has read the table. So concurrent `SET n = n + 1` all succeed. Rows that
//! have come to match meanwhile are left alone, as in PostgreSQL.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::{ChangeScope, ReadMark, UncommittedChange};
use datafusion::common::ScalarValue;
use execution::storage_error::storage_error;
use execution::table::context::OpenedScan;
use futures::TryStreamExt;
use model::{DatabaseId, Points, TableId, TimeRange, sqlstate};
use runtime::database::row_changes::{is_write, points_of, with_points};
use sql::statement::Statement;
use tokio::time::Instant;
use values::error::{Error, Result};
use writer::{Batch, ConflictAction, needs_single_rows};

use crate::planning;
use crate::state::Session;
use crate::state::hidden_rows::ReadingExpired;
use crate::state::notice::Notice;
use crate::state::transaction::TransactionState;
use crate::state::transaction::checks::{Check, Expected, Inserted, Matched, Reading};
use crate::state::transaction::digest::Digest;
use crate::write::bind::{Binder, Triggers};
use crate::write::change::{Computed, compute_unlocked, keys};
use crate::write::conflict::Proposal;
use crate::write::destination::table_of;
use crate::write::points::times_of;
use crate::write::series::changes_if_unchanged;
use crate::write::statement_now::StatementNow;
use catalog::deferred::catalog_conflict;

/// Other writers wait during the check. Beyond so many statements, it gives up before their patience ends.
const UNTIMED_STATEMENTS: usize = 100;
const RECHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The reads of a transaction, by who validates them.
pub(super) struct Reads {
    /// The tables in which it needs nothing but free keys for its rows. The leaders test that as they take its changes.
    pub(super) new_rows: Vec<TableId>,
    /// The checks of all other tables.
    checks: Vec<Arc<Check>>,
    unrepeatable: Vec<OpenedScan>,
}

/// The present marks of tables, so that a batch of statements asks once.
#[derive(Default)]
struct Marks {
    /// For each table, the times that any statement depends on. If nobody wrote them, one answer serves all.
    hulls: HashMap<TableId, TimeRange>,
    known: HashMap<(TableId, i64, i64), ReadMark>,
}

impl Marks {
    fn of<'a>(scans: impl IntoIterator<Item = &'a OpenedScan>) -> Self {
        let mut marks = Self::default();
        for scan in scans {
            let hull = marks.hulls.entry(scan.table).or_insert(scan.times);
            *hull = hull.hull(&scan.times);
        }
        marks
    }
}

impl Reads {
    /// Leaves the checks of the tables that need only free keys to the leaders.
    pub(super) fn leave_keys_to_leaders(&mut self) {
        let mut needs_only_keys: HashMap<TableId, bool> = HashMap::new();
        for check in &self.checks {
            for OpenedScan { table, .. } in check.scans.all() {
                *needs_only_keys.entry(table).or_insert(true) &= check.needs_only_free_keys(table);
            }
        }
        needs_only_keys.extend(self.unrepeatable.iter().map(|scan| (scan.table, false)));
        needs_only_keys.retain(|_, needs_only_keys| *needs_only_keys);
        let is_left = |scan: &OpenedScan| needs_only_keys.contains_key(&scan.table);
        self.checks.retain(|check| !check.scans.all().iter().any(is_left));
        self.new_rows = needs_only_keys.into_keys().collect();
    }

    fn scans(&self) -> impl Iterator<Item = OpenedScan> {
        let checked = self.checks.iter().flat_map(|check| check.scans.all());
        checked.chain(self.unrepeatable.iter().cloned())
    }

    /// Returns, for each database, the times that the session must check.
    pub(super) fn ranges(&self) -> Vec<(DatabaseId, TimeRange)> {
        let mut ranges: Vec<(DatabaseId, TimeRange)> = Vec::new();
        for OpenedScan { database, times, .. } in self.scans() {
            match ranges.iter_mut().find(|(known, _)| *known == database) {
                Some((_, all)) => *all = all.hull(&times),
                None => ranges.push((database, times)),
            }
        }
        ranges
    }
}

impl Session {
    pub(super) fn reads(&self) -> Reads {
        let checks = &self.transaction.lock().checks;
        let (checks, unrepeatable) = (checks.all.clone(), checks.unrepeatable.all());
        Reads { new_rows: Vec::new(), checks, unrepeatable }
    }

    /// Returns the tables whose writers must wait during the check and the commit.
    pub(super) fn change_scope(&self, reads: &Reads, changes: &[UncommittedChange]) -> ChangeScope {
        if self.deferred().is_some() {
            return ChangeScope::All;
        }
        let read = reads.scans().map(|scan| scan.table);
        ChangeScope::Tables(read.chain(changes.iter().map(UncommittedChange::table)).collect())
    }

    /// Warns a serializable transaction without changes if its queries may have seen different states.
    pub(super) async fn warn_of_unrepeatable_reads(&self) {
        let checks = self.transaction.lock().checks.all.clone();
        let scans = checks.iter().filter(|check| check.is_strict).map(|check| check.scans.all());
        let scans: Vec<Vec<OpenedScan>> = scans.filter(|scans| !scans.is_empty()).collect();
        let mut marks = Marks::of(scans.iter().flatten());
        if scans.len() > 1
            && !matches!(self.first_written(&scans.concat(), &mut marks).await, Ok(None))
        {
            let message = "tables were written while the transaction read them: its queries may have seen different rows";
            self.notice(Notice::warning("01000", message));
        }
    }

    /// Returns the changes to commit.
    ///
    /// # Errors
    /// 40001 if the client was told something that no longer holds.
    pub(super) async fn recheck(
        self: &Arc<Self>,
        Reads { checks, unrepeatable, .. }: &Reads,
        held: &[UncommittedChange],
        locked: &[(DatabaseId, TimeRange)],
    ) -> Result<Vec<UncommittedChange>> {
        let started = Instant::now();
        let scans: Vec<_> = checks.iter().map(|check| decisive_scans(check, held)).collect();
        let mut marks = Marks::of(scans.iter().flatten().chain(unrepeatable));
        if let Some(table) = self.first_written(unrepeatable, &mut marks).await? {
            return Err(self.conflict(table));
        }
        let (scope, notifications) = (self.scope(), self.actor.mailbox.unsent_count());
        let (mut changes, mut taken) = (Arc::new(Vec::new()), 0);
        // The tables whose changes differ from those that later statements saw.
        let mut revised: HashSet<TableId> = HashSet::new();
        for (index, (check, scans)) in checks.iter().zip(scans).enumerate() {
            let changed_nothing =
                check.changes.is_empty() && matches!(check.expected, Expected::Matched(_));
            if changed_nothing && !check.is_strict && revised.is_empty() {
                continue;
            }
            let table = match scans.iter().find(|scan| revised.contains(&scan.table)) {
                Some(scan) => Some(scan.table),
                None => self.first_written(&scans, &mut marks).await?,
            };
            let Some(table) = table else { continue };
            if index >= UNTIMED_STATEMENTS && started.elapsed() > RECHECK_TIMEOUT {
                let hint = "checking its statements takes too long: commit more often";
                return Err(self.conflict(table).hint(hint));
            }
            Arc::make_mut(&mut changes).extend_from_slice(&held[taken..check.changes.start]);
            taken = check.changes.end;
            let old = &held[check.changes.clone()];
            self.enter_scope(&check.scope);
            let _borrowed = self.borrow_privileges(check.scope.loan);
            let _hidden = ReadingExpired::only(self, check.scope.stored_rows);
            let _now = check.scope.ignores_begin.then(|| StatementNow::begin(self));
            let reading = Reading::at(self, Arc::clone(&changes), check.now_ns);
            let again = self.run_again(check, old, !revised.is_empty()).await;
            let again = again.map_err(|error| self.as_conflict(error, table))?;
            let is_locked = |scan: &OpenedScan| {
                locked.iter().any(|(database, times)| {
                    *database == scan.database && times.covers(&scan.times)
                })
            };
            let again = again.filter(|_| reading.scans.all().iter().all(is_locked));
            drop(reading);
            let new = again.ok_or_else(|| self.conflict(table))?;
            if let Some(table) = new.first().or(old.first()).map(UncommittedChange::table)
                && !Digest::of_changes(old)?.equals(&Digest::of_changes(&new)?)
            {
                let was_seen = self.transaction.lock().checks.was_read_after(table, check);
                // These differ only by the rows of other sessions.
                let is_same = match check.expected {
                    Expected::Backfill | Expected::Unchanged(..) => true,
                    Expected::Inserted(Inserted { action, .. }) => {
                        action == ConflictAction::None && !check.is_strict
                    }
                    _ => false,
                };
                if (was_seen || check.is_strict) && !is_same {
                    return Err(self.conflict(table));
                }
                revised.insert(table);
            }
            Arc::make_mut(&mut changes).extend(new);
        }
        // After an error the rollback restores these.
        self.enter_scope(&scope);
        self.actor.mailbox.truncate_unsent(notifications);
        let mut changes = Arc::unwrap_or_clone(changes);
        changes.extend_from_slice(&held[taken..]);
        Ok(changes)
    }

    /// Returns the first table that may have been written since it was scanned.
    async fn first_written(
        &self,
        scans: &[OpenedScan],
        marks: &mut Marks,
    ) -> Result<Option<TableId>> {
        let cluster = self.database().cluster();
        'scans: for OpenedScan { table, times, mark, .. } in scans {
            let Some(mark) = mark else { return Ok(Some(*table)) };
            for asked in [marks.hulls[table], *times] {
                let now = match marks.known.entry((*table, asked.min, asked.max)) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(free) => {
                        free.insert(cluster.mark_again(mark, asked).await.map_err(storage_error)?)
                    }
                };
                if !mark.is_outdated_by(now, *times) {
                    continue 'scans;
                }
            }
            return Ok(Some(*table));
        }
        Ok(None)
    }

    /// Runs a statement again. Returns its changes, or `None` if its answer would be another.
    ///
    /// After a revised statement, rows that have come to match may be the transaction's own, and are a conflict.
    async fn run_again(
        self: &Arc<Self>,
        check: &Check,
        old: &[UncommittedChange],
        follows_revision: bool,
    ) -> Result<Option<Vec<UncommittedChange>>> {
        let (statement, params) = (check.statement.as_deref(), check.params.as_slice());
        let is_strict = check.is_strict || follows_revision;
        let mut rows = if is_strict { Digest::default() } else { Digest::of_each_row() };
        let changes = match (&check.expected, statement) {
            (Expected::Backfill, Some(statement)) => {
                Some(compute_unlocked(self, statement, params, None).await?.changes)
            }
            (Expected::FreeKeys(keys), _) => keys.first_taken(self).await?.is_none().then(Vec::new),
            (Expected::Unchanged(table, rows), _) => {
                Some(Box::pin(changes_if_unchanged(self, table, rows)).await?)
            }
            (Expected::Inserted(inserted), _) if inserted.proposed.is_empty() => {
                (!is_strict).then(Vec::new)
            }
            (Expected::Inserted(inserted), Some(statement @ Statement::Insert(_))) => {
                let again = self.insert_again(inserted, statement, params);
                let Some(new) = Box::pin(again).await? else { return Ok(None) };
                new.rows.returned.iter().try_for_each(|batch| rows.add(batch))?;
                Some(new.changes)
            }
            (Expected::Matched(matched), Some(statement)) => {
                let new = compute_unlocked(self, statement, params, Some(check)).await?;
                new.rows.returned.iter().try_for_each(|batch| rows.add(batch))?;
                // A client without BEGIN expects no 40001 because rows keep coming in.
                let takes_new_rows = !is_strict
                    && !check.shares_view
                    && new.rows.returned.is_none()
                    && self.transaction_state() == TransactionState::Implicit;
                let grown = Matched::Count(new.rows.count);
                let matched = match matched {
                    Matched::Count(count) if takes_new_rows && *count <= new.rows.count => &grown,
                    matched => matched,
                };
                let has_others = new.rows.count != matched_count(matched, old);
                of_same_rows(new, matched, old).filter(|_| !(is_strict && has_others))
            }
            (_, None) => return Err(Error::internal("a check lacks its statement")),
            (_, Some(statement)) => {
                let mut stream = planning::query(self, statement, params).await?;
                while let Some(batch) = stream.try_next().await? {
                    rows.add(&batch)?;
                }
                Some(Vec::new())
            }
        };
        Ok(changes.filter(|_| check.rows.lock().is_within(&rows)))
    }

    /// Resolves the rows of an INSERT again. Returns `None` if it would store another number of rows, or replace
    /// rows that its transaction must not see.
    async fn insert_again(
        self: &Arc<Self>,
        Inserted { proposed, batch, action, count, met, .. }: &Inserted,
        statement: &Statement,
        params: &[ScalarValue],
    ) -> Result<Option<Computed>> {
        let table = table_of(self, statement)?;
        if !table.is_series() || proposed.iter().any(|points| points.table != table.id) {
            return Ok(None);
        }
        let binder = Binder::new(self, params);
        let bound = &binder.bind(&table, Triggers::Skip, statement).await?;
        let (target, action, points) = (&bound.inserted_target(self)?, *action, proposed.clone());
        let (batch, numbers) = (batch.as_ref().map(Batch::with_one_clock), None);
        let proposal =
            Proposal { bound, statement, params, batch, target, action, points, numbers };
        let again = match proposal.resolve(self, None).await {
            // Its statements cannot run one by one any more.
            Err(error) if error.message == needs_single_rows().message => return Ok(None),
            resolved => resolved?,
        };
        let has_met_others = match met {
            Some(first) => !first.equals(&Digest::of_rows(&again.met)?),
            None => false,
        };
        Ok(Some(again.computed).filter(|new| new.rows.count == *count && !has_met_others))
    }

    /// Turns the error of a second run into a conflict, if another session has caused it.
    fn as_conflict(&self, error: Error, table: TableId) -> Error {
        match error.sqlstate {
            sqlstate::UNIQUE_VIOLATION => self.conflict(table),
            _ if error.names_unknown() => catalog_conflict(error.message),
            _ => error,
        }
    }

    fn conflict(&self, table: TableId) -> Error {
        let name = self.catalog().table_by_id(table).map(|table| format!(" of \"{}\"", table.name));
        let message = format!(
            "could not serialize access due to concurrent update{}",
            name.unwrap_or_default()
        );
        Error::new("40001", message).hint("run the transaction again")
    }
}

/// Returns the scans of a statement with the times that decide its outcome. Rows that have come to match an UPDATE or
/// DELETE are left alone, so only the times of the rows that it changed count.
fn decisive_scans(check: &Check, held: &[UncommittedChange]) -> Vec<OpenedScan> {
    let (mut scans, own) = (check.scans.all(), &held[check.changes.clone()]);
    let names_rows =
        matches!(check.expected, Expected::Matched(Matched::Named | Matched::Times(_)));
    let rows: Option<Vec<&Points>> = own.iter().map(points_of).collect();
    if let (Some(rows), [scan]) = (rows, scans.as_mut_slice())
        && names_rows
        && !check.is_strict
        && rows.first().is_some_and(|first| first.table == scan.table)
    {
        let changed = times_of(rows);
        if scan.times.covers(&changed) {
            scan.times = changed;
        }
    }
    scans
}

fn matched_count(matched: &Matched, changes: &[UncommittedChange]) -> u64 {
    match matched {
        Matched::Named => {
            changes.iter().filter_map(points_of).map(Points::rows).sum::<usize>() as u64
        }
        Matched::Times(times) => times.len() as u64,
        Matched::Count(count) => *count,
    }
}

fn deleted_keys(changes: &[UncommittedChange]) -> HashSet<(&[u8], i64)> {
    let deletes = changes.iter().filter(|change| !is_write(change));
    deletes.filter_map(points_of).flat_map(keys).collect()
}

/// Returns the new changes of the rows that matched at first; `None` if one of them matches no longer.
fn of_same_rows(
    new: Computed,
    matched: &Matched,
    old: &[UncommittedChange],
) -> Option<Vec<UncommittedChange>> {
    let Some(table) = old.first().map(UncommittedChange::table) else { return Some(Vec::new()) };
    if new.changes.iter().any(|change| change.table() != table) {
        return None;
    }
    if let Matched::Count(_) = matched {
        // Rows that move are known by the places that they leave.
        let are_same = deleted_keys(old).is_subset(&deleted_keys(&new.changes));
        return (new.matched == *matched && are_same).then_some(new.changes);
    }
    let named: HashSet<(&[u8], i64)> = old.iter().filter_map(points_of).flat_map(keys).collect();
    let mut kept = Vec::new();
    for change in &new.changes {
        let points = points_of(change)?;
        let rows = keys(points).zip(0..).filter(|(key, _)| named.contains(key));
        let rows: Vec<u32> = rows.map(|(_, row)| row).collect();
        if !rows.is_empty() {
            kept.push(with_points(change, points.select(&rows)));
        }
    }
    let are_same = match (matched, &new.matched) {
        (Matched::Times(old), Matched::Times(new)) => {
            new.iter().filter(|time| old.binary_search(time).is_ok()).eq(old)
        }
        _ => matched_count(&Matched::Named, &kept) == matched_count(matched, old),
    };
    are_same.then_some(kept)
}
