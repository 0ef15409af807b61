//! The changes of rows that a transaction holds until COMMIT: in the memory of queries, and large loads on disk.
//!
//! Invariant: changes of one table keep their order, and those before a `Position` never move.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use catalog::deferred::catalog_conflict;
use cluster::{Cluster, Consistency, RowChange, SpillFile, UncommittedChange};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use execution::storage_error::storage_error;
use model::sqlstate::OUT_OF_MEMORY;
use model::{DatabaseId, Points, TableId, TableSchema};
use parking_lot::{Mutex, MutexGuard};
use runtime::database::row_changes::{bytes_of, merged, points_of};
use runtime::database::usage::WriteUsage;
use values::error::{Error, Result};

/// The most bytes that a transaction holds in memory.
const HELD_BYTES_MAX: usize = 1 << 30;
/// Above this, inserted rows go to disk.
const UNSPILLED_BYTES_MAX: usize = 16 << 20;
/// They go in portions of at least this size.
const SPILLED_BYTES_MIN: usize = 1 << 20;
/// Small batches are merged whenever so many have come.
const UNMERGED_MAX: usize = 256;
/// Arrow's builders allocate room for so many rows at least.
const BUILDER_ROWS: usize = 1_024;
/// The hint for a transaction that is too large.
const SMALLER: &str = "commit more often";

#[derive(Debug)]
pub struct WriteSet(Mutex<State>);

#[derive(Debug)]
struct State {
    /// Shared with running queries, and copied on write.
    changes: Arc<Vec<UncommittedChange>>,
    /// Changes from here on may be merged.
    sealed: Position,
    memory: MemoryReservation,
    /// Changes from this index on may be spilled: no check at COMMIT looks at them.
    spillable_from: usize,
    spillable_bytes: usize,
    spill_file: Option<Arc<SpillFile>>,
    /// How often changes were added.
    additions: u64,
    /// Counts the rollbacks.
    epoch: u64,
    /// The committed schema of each table when the transaction first changed it.
    tables: HashMap<TableId, Arc<TableSchema>>,
    /// The committed catalog before the first change.
    first_catalog: Arc<meta::Catalog>,
    /// The strongest setting of any change.
    consistency: Consistency,
    /// The inserted rows and their bytes, which count as usage once they are committed.
    inserted: Vec<(WriteUsage, DatabaseId, (u64, u64))>,
}

/// A place in the list of changes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    pub count: usize,
    inserted_count: usize,
}

/// A statement's right to add changes. It ends with a rollback, which a task of a failed COPY may outlive.
#[derive(Clone, Debug)]
pub struct Holder {
    pub(crate) held: Arc<WriteSet>,
    epoch: u64,
    /// Whether the transaction had no changes before the statement.
    pub(crate) is_first: bool,
}

impl WriteSet {
    pub(super) fn new(pool: &Arc<dyn MemoryPool>, first_catalog: Arc<meta::Catalog>) -> Self {
        Self(Mutex::new(State {
            changes: Arc::default(),
            sealed: Position::default(),
            memory: MemoryConsumer::new("transaction").register(pool),
            spillable_from: 0,
            spillable_bytes: 0,
            spill_file: None,
            additions: 0,
            epoch: 0,
            tables: HashMap::new(),
            first_catalog,
            consistency: Consistency::default(),
            inserted: Vec::new(),
        }))
    }

    pub(crate) fn changes(&self) -> Arc<Vec<UncommittedChange>> {
        Arc::clone(&self.0.lock().changes)
    }

    pub fn tables(&self) -> Vec<Arc<TableSchema>> {
        self.0.lock().tables.values().cloned().collect()
    }

    pub(crate) fn first_catalog(&self) -> Arc<meta::Catalog> {
        Arc::clone(&self.0.lock().first_catalog)
    }

    pub fn consistency(&self) -> Consistency {
        self.0.lock().consistency
    }

    pub fn additions(&self) -> u64 {
        self.0.lock().additions
    }

    /// Returns whether it has reached the size at which inserted rows go to disk.
    pub(crate) fn is_large(&self) -> bool {
        let state = self.0.lock();
        state.spill_file.is_some() || state.memory.size() > UNSPILLED_BYTES_MAX
    }

    pub(crate) fn position(&self) -> Position {
        self.0.lock().seal()
    }

    pub(super) fn rows(&self) -> usize {
        let rows = |change: &UncommittedChange| match &change.change {
            RowChange::Spilled(rows) => rows.rows(),
            _ => points_of(change).map_or(0, Points::rows),
        };
        self.changes().iter().map(rows).sum()
    }

    /// Keeps the changes so far from being spilled.
    pub(super) fn keep_in_memory(&self) {
        let mut state = self.0.lock();
        (state.spillable_from, state.spillable_bytes) = (state.changes.len(), 0);
    }

    pub(super) fn truncate(&self, position: Position) {
        let mut state = self.0.lock();
        state.truncate(position);
        state.inserted.truncate(position.inserted_count);
        state.epoch += 1;
    }

    /// Counts the inserted rows of a transaction that has committed.
    pub(crate) fn count_usage(&self) {
        let inserted = std::mem::take(&mut self.0.lock().inserted);
        inserted.into_iter().for_each(|(usage, database, size)| usage.count(database, size));
    }
}

impl State {
    fn seal(&mut self) -> Position {
        self.sealed = Position { count: self.changes.len(), inserted_count: self.inserted.len() };
        self.sealed
    }

    fn truncate(&mut self, position: Position) -> Vec<UncommittedChange> {
        let tail = Arc::make_mut(&mut self.changes).split_off(position.count);
        let bytes = tail.iter().map(bytes_of).sum();
        self.memory.shrink(bytes);
        self.sealed = position;
        self.spillable_from = self.spillable_from.min(position.count);
        self.spillable_bytes = self.spillable_bytes.saturating_sub(bytes);
        tail
    }

    fn push(&mut self, new: Vec<UncommittedChange>) {
        self.spillable_bytes += new.iter().map(bytes_of).sum::<usize>();
        Arc::make_mut(&mut self.changes).extend(new);
    }

    fn is_spill_due(&self) -> bool {
        self.memory.size() > UNSPILLED_BYTES_MAX && self.spillable_bytes >= SPILLED_BYTES_MIN
    }

    /// Returns the indexes of the changes that may be spilled, and are not yet.
    fn take_spillable(&mut self) -> Range<usize> {
        let end = self.seal().count;
        self.spillable_bytes = 0;
        std::mem::replace(&mut self.spillable_from, end)..end
    }

    fn reserve(&self, bytes: usize) -> Result<()> {
        if self.memory.size() + bytes > HELD_BYTES_MAX {
            let message =
                format!("a transaction holds {} MiB of changes at most", HELD_BYTES_MAX >> 20);
            return Err(Error::new("54000", message).hint(SMALLER));
        }
        reserve(&self.memory, bytes)
    }
}

impl Holder {
    pub(super) fn new(held: Arc<WriteSet>) -> Self {
        let state = held.0.lock();
        let (epoch, is_first) = (state.epoch, state.changes.is_empty());
        drop(state);
        Self { held, epoch, is_first }
    }

    /// Notes inserted rows and their bytes for [`WriteSet::count_usage`].
    pub(crate) fn note_usage(
        &self,
        usage: &WriteUsage,
        database: DatabaseId,
        size: (u64, u64),
    ) -> Result<()> {
        let state = &mut *self.state()?;
        match state.inserted.get_mut(state.sealed.inserted_count..).and_then(<[_]>::last_mut) {
            Some((last, of, sum)) if (last.user, *of) == (usage.user, database) => {
                *sum = (sum.0 + size.0, sum.1 + size.1);
            }
            _ => state.inserted.push((usage.clone(), database, size)),
        }
        Ok(())
    }

    /// Adds changes; `shared` is the committed catalog.
    ///
    /// # Errors
    /// 54000 or 53200 if there is no room.
    pub(crate) fn add(
        &self,
        new: Vec<UncommittedChange>,
        shared: &meta::Catalog,
        consistency: Consistency,
    ) -> Result<()> {
        let state = &mut *self.state()?;
        state.additions += 1;
        state.reserve(new.iter().map(bytes_of).sum())?;
        for table in new.iter().filter_map(|change| shared.table_by_id(change.table())) {
            state.tables.entry(table.id).or_insert_with(|| Arc::clone(table));
        }
        if state.changes.is_empty() || strength(consistency) > strength(state.consistency) {
            state.consistency = consistency;
        }
        state.push(new);
        if state.changes.len() - state.sealed.count >= UNMERGED_MAX {
            let tail = merged(state.truncate(state.sealed))?;
            state.memory.grow(tail.iter().map(bytes_of).sum());
            state.push(tail);
            state.seal();
        }
        Ok(())
    }

    /// Does [`Self::add`] for inserted rows. They go to disk if memory has no room for them.
    pub(crate) async fn add_inserted(
        &self,
        cluster: &Cluster,
        new: Vec<UncommittedChange>,
        shared: &meta::Catalog,
        consistency: Consistency,
    ) -> Result<()> {
        match self.add(new.clone(), shared, consistency) {
            Err(error) if error.sqlstate == OUT_OF_MEMORY => {}
            added => return added,
        }
        self.spill_all(cluster).await?;
        let file = self.spill_file(cluster).await?;
        self.add(spilled(cluster, &file, new).await?, shared, consistency)
    }

    /// Moves inserted rows to disk if the transaction takes much memory.
    pub(crate) async fn spill(&self, cluster: &Cluster) -> Result<()> {
        let is_due = self.state()?.is_spill_due();
        if is_due { self.spill_all(cluster).await } else { Ok(()) }
    }

    /// Moves the inserted rows that no check looks at to disk. Each change keeps its index.
    async fn spill_all(&self, cluster: &Cluster) -> Result<()> {
        let due = self.state()?.take_spillable();
        for index in due {
            let held = self.state()?.changes[index].clone();
            if !matches!(held.change, RowChange::Write(_)) {
                continue;
            }
            let file = self.spill_file(cluster).await?;
            let on_disk = spill_change(cluster, &file, &held).await?;
            let mut state = self.state()?;
            state.memory.shrink(bytes_of(&held));
            state.memory.grow(bytes_of(&on_disk));
            Arc::make_mut(&mut state.changes)[index] = on_disk;
        }
        Ok(())
    }

    async fn spill_file(&self, cluster: &Cluster) -> Result<Arc<SpillFile>> {
        let existing = self.state()?.spill_file.clone();
        if let Some(file) = existing {
            return Ok(file);
        }
        let file = cluster.spill_file().await.map_err(storage_error)?;
        self.state()?.spill_file = Some(Arc::clone(&file));
        Ok(file)
    }

    fn state(&self) -> Result<MutexGuard<'_, State>> {
        let state = self.held.0.lock();
        if state.epoch != self.epoch {
            return Err(Error::new("57014", "the statement was rolled back"));
        }
        Ok(state)
    }
}

/// Moves the written rows of some changes to a file, and frees their memory one by one.
pub(crate) async fn spilled(
    cluster: &Cluster,
    file: &Arc<SpillFile>,
    changes: Vec<UncommittedChange>,
) -> Result<Vec<UncommittedChange>> {
    let mut on_disk = Vec::with_capacity(changes.len());
    for change in changes {
        on_disk.push(spill_change(cluster, file, &change).await?);
    }
    Ok(on_disk)
}

async fn spill_change(
    cluster: &Cluster,
    file: &Arc<SpillFile>,
    held: &UncommittedChange,
) -> Result<UncommittedChange> {
    let RowChange::Write(points) = &held.change else { return Ok(held.clone()) };
    let rows = cluster.spill(file, held.database, Points::clone(points)).await;
    let change = RowChange::Spilled(Arc::new(rows.map_err(storage_error)?));
    Ok(UncommittedChange { database: held.database, change })
}

/// Refuses rows that were made for a definition which has become stricter since.
///
/// COMMIT compares with the table as it was at [`Holder::add`], so a statement calls this for the time before.
pub(crate) fn check_unaltered(shared: &meta::Catalog, old: &TableSchema) -> Result<()> {
    match shared.table_by_id(old.id).and_then(|new| new.stricter_than(old).next()) {
        Some(_) => Err(catalog_conflict(format!("table \"{}\" was altered", old.name))),
        None => Ok(()),
    }
}

fn strength(consistency: Consistency) -> u8 {
    match consistency {
        Consistency::Any => 0,
        Consistency::One => 1,
        Consistency::Quorum => 2,
        Consistency::All => 3,
    }
}

/// Takes memory for a transaction.
pub(super) fn reserve(memory: &MemoryReservation, bytes: usize) -> Result<()> {
    let message = "out of memory for uncommitted transactions";
    memory.try_grow(bytes).map_err(|_| Error::new(OUT_OF_MEMORY, message).hint(SMALLER))
}

/// Returns the changes that write rows.
pub(crate) fn writes(database: DatabaseId, points: Vec<Points>) -> Vec<UncommittedChange> {
    changes_of(database, points, RowChange::Write)
}

/// Returns the changes that delete rows by series and time.
pub(crate) fn deletes(database: DatabaseId, points: Vec<Points>) -> Vec<UncommittedChange> {
    changes_of(database, points, RowChange::DeleteRows)
}

fn changes_of(
    database: DatabaseId,
    points: Vec<Points>,
    kind: fn(Arc<Points>) -> RowChange,
) -> Vec<UncommittedChange> {
    let points = points.into_iter().filter(|points| points.rows() > 0);
    points
        .map(|points| UncommittedChange { database, change: kind(Arc::new(shrunk(points))) })
        .collect()
}

/// Gives up the spare room of a small batch.
pub(crate) fn shrunk(points: Points) -> Points {
    if points.rows() >= BUILDER_ROWS {
        return points;
    }
    points.select(&(0..points.rows() as u32).collect::<Vec<_>>())
}
