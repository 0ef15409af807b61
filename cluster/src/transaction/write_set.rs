//! The changes that a transaction holds, split by replica set and encoded when they are read or committed.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use meta::{Bucket, Catalog, ReplicaSet};
use model::{DatabaseId, Points, ReplicaSetId, TableId, TimeRange};
use tskv::{
    Fill, Move, ScanRequest, SeriesFilter, WriteId, encode_copied, encode_delete_matching,
    encode_delete_rows, encode_expire, encode_fill, encode_move, encode_write,
};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::transaction::spill::{SpilledPart, SpilledRows};
use crate::write::messages::ProposeOptions;
use crate::write::router::{missing_bucket, split};

/// The most held changes that a scan takes to one replica set.
const SCANNED_MIB_MAX: usize = 32;
/// The most that it reads back from disk, for all replica sets.
const SCANNED_SPILLED_MIB_MAX: usize = 256;
/// After a batch of this many rows, other tasks get their turn.
const ROWS_MANY: usize = 1_024;
/// The command that contains a change has the id.
pub(crate) const NO_ID: WriteId = WriteId { session: 0, sequence: 0 };

/// An uncommitted change.
#[derive(Clone, Debug)]
pub struct UncommittedChange {
    /// The database of its table.
    pub database: DatabaseId,
    /// What it does.
    pub change: RowChange,
}

/// A change to the rows of one table.
#[derive(Clone, Debug)]
pub enum RowChange {
    /// Writes rows.
    Write(Arc<Points>),
    /// Writes rows that wait on disk.
    Spilled(Arc<SpilledRows>),
    /// Deletes the rows that a batch without fields names by series and time.
    DeleteRows(Arc<Points>),
    /// Deletes the rows of some series within some times.
    DeleteMatching {
        /// The table.
        table: TableId,
        /// The series, by values of tags only.
        filter: SeriesFilter,
        /// The times.
        times: TimeRange,
    },
    /// Removes the rows within some times, but no downsampled windows. Readers do not send it.
    Expire {
        /// The table.
        table: TableId,
        /// The times.
        times: TimeRange,
    },
    /// Tells readers that a table has so far got just the rows of the one that it replaces.
    Copied {
        /// The table.
        table: TableId,
    },
    /// Gives all rows a value for a field that the transaction adds.
    Fill {
        /// The table.
        table: TableId,
        /// The field and its value.
        fill: Fill,
    },
}

/// Encoded changes by replica set.
pub(crate) type Placed = BTreeMap<ReplicaSetId, SetChanges>;

/// The changes to one replica set, in order.
#[derive(Debug)]
pub(crate) struct SetChanges {
    pub(crate) bucket: Arc<Bucket>,
    pub(crate) set: ReplicaSet,
    pub(crate) commands: Vec<Encoded>,
    pub(crate) options: ProposeOptions,
    /// The rows that the last command deletes, if that is all it does.
    deleted: Option<Points>,
}

/// A command without an id.
#[derive(Debug)]
pub(crate) enum Encoded {
    Memory(Bytes),
    Spilled(SpilledPart),
}

impl Encoded {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Memory(command) => command.len(),
            Self::Spilled(part) => part.len,
        }
    }
}

/// Returns the bytes of commands.
pub(crate) async fn load(commands: &[Encoded]) -> Result<Vec<Bytes>> {
    let mut loaded = Vec::with_capacity(commands.len());
    for command in commands {
        loaded.push(match command {
            Encoded::Memory(command) => command.clone(),
            Encoded::Spilled(part) => part.read().await?,
        });
    }
    Ok(loaded)
}

impl UncommittedChange {
    /// Returns the table that it changes.
    pub fn table(&self) -> TableId {
        match &self.change {
            RowChange::Write(points) | RowChange::DeleteRows(points) => points.table,
            RowChange::Spilled(rows) => rows.table,
            RowChange::DeleteMatching { table, .. } | RowChange::Fill { table, .. } => *table,
            RowChange::Expire { table, .. } | RowChange::Copied { table } => *table,
        }
    }

    /// Returns ranges that hold all rows which it changes.
    pub(crate) fn times(&self) -> Vec<TimeRange> {
        match &self.change {
            RowChange::Write(points) | RowChange::DeleteRows(points) => {
                tskv::ranges_of(&points.times)
            }
            RowChange::Spilled(rows) => rows.parts.iter().map(|part| part.times).collect(),
            RowChange::DeleteMatching { times, .. } | RowChange::Expire { times, .. } => {
                vec![*times]
            }
            RowChange::Copied { .. } => Vec::new(),
            RowChange::Fill { .. } => vec![TimeRange::ALL],
        }
    }

    fn touches(&self, request: &ScanRequest) -> bool {
        let wanted = request.times;
        let may_match = |key: &[u8]| {
            request.filter.terms.iter().all(|(tag, values)| {
                let own = model::series_key::tag(key, *tag).unwrap_or_default();
                values.iter().any(|value| value.as_deref().unwrap_or_default() == own)
            })
        };
        match &self.change {
            RowChange::Write(points) | RowChange::DeleteRows(points) => {
                points.times.iter().any(|time| wanted.contains(*time))
                    && (points.rows() >= ROWS_MANY
                        || points.series.iter().any(|key| may_match(key)))
            }
            RowChange::Spilled(rows) => rows.parts.iter().any(|part| part.times.overlaps(&wanted)),
            RowChange::DeleteMatching { times, .. } | RowChange::Expire { times, .. } => {
                times.overlaps(&wanted)
            }
            RowChange::Copied { .. } => false,
            RowChange::Fill { .. } => true,
        }
    }
}

impl SetChanges {
    pub(crate) fn bytes(&self) -> usize {
        self.commands.iter().map(Encoded::len).sum()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let in_memory = self.commands.iter().filter(|one| matches!(one, Encoded::Memory(_)));
        in_memory.map(Encoded::len).sum()
    }

    fn write(&mut self, written: &Points) {
        // As a move, storage frees the replaced rows of a table without a key early.
        let command = match self.deleted.take().filter(|deleted| deleted.table == written.table) {
            Some(deleted) => {
                self.commands.pop();
                encode_move(NO_ID, 0, &Move { deleted: &deleted, written })
            }
            None => encode_write(NO_ID, 0, std::slice::from_ref(written)),
        };
        self.commands.push(Encoded::Memory(command));
    }
}

impl Cluster {
    /// Splits and encodes changes, creating the buckets that they need. Also returns the catalog that it went by.
    pub(crate) async fn place_changes(
        &self,
        changes: &[UncommittedChange],
    ) -> Result<(Arc<Catalog>, Placed)> {
        let mut changes = Cow::Borrowed(changes);
        let (catalog, mut placed) = (self.make_buckets_of(&mut changes).await?, Placed::new());
        for held in changes.iter() {
            place(&catalog, held, &mut placed)?;
            if matches!(&held.change, RowChange::Write(points) if points.rows() >= ROWS_MANY) {
                tokio::task::yield_now().await;
            }
        }
        Ok((catalog, placed))
    }

    /// Returns one catalog that has all the buckets, although some may end while others are created.
    async fn make_buckets_of(
        &self,
        changes: &mut Cow<'_, [UncommittedChange]>,
    ) -> Result<Arc<Catalog>> {
        loop {
            let (catalog, mut has_all) = (self.meta.catalog(), true);
            for at in 0..changes.len() {
                let database = changes[at].database;
                match &changes[at].change {
                    RowChange::Write(points) | RowChange::DeleteRows(points)
                        if missing_bucket(&catalog, database, &points.times).is_some() =>
                    {
                        let rows = std::slice::from_ref::<Points>(points);
                        Box::pin(crate::quotas::check_new_buckets(self, database, rows)).await?;
                        self.make_missing(database, points).await?;
                    }
                    RowChange::Spilled(rows) if !rows.is_placed_in(&catalog) => {
                        let rows = Box::pin(self.spill_again(database, rows)).await?;
                        changes.to_mut()[at].change = RowChange::Spilled(Arc::new(rows));
                    }
                    _ => continue,
                }
                has_all = false;
            }
            if has_all {
                return Ok(catalog);
            }
        }
    }

    /// Like [`Self::place_changes`], for those that a scan may see.
    pub(crate) async fn place_for_scan(
        &self,
        held: &[UncommittedChange],
        request: &ScanRequest,
    ) -> Result<(Arc<Catalog>, BTreeMap<ReplicaSetId, Vec<Bytes>>)> {
        let is_seen =
            |held: &&UncommittedChange| held.table() == request.table && held.touches(request);
        let seen: Vec<UncommittedChange> = held.iter().filter(is_seen).cloned().collect();
        let (catalog, placed) = self.place_changes(&seen).await?;
        let (mut loaded, mut spilled_bytes) = (BTreeMap::new(), 0);
        for (set, mut changes) in placed {
            changes.commands.retain(|command| match command {
                Encoded::Memory(_) => true,
                Encoded::Spilled(part) => part.times.overlaps(&request.times),
            });
            spilled_bytes += changes.bytes() - changes.memory_bytes();
            if changes.bytes() > SCANNED_MIB_MAX << 20 {
                return Err(Error::TransactionTooLarge {
                    action: "read",
                    max_mib: SCANNED_MIB_MAX,
                });
            }
            if spilled_bytes > SCANNED_SPILLED_MIB_MAX << 20 {
                let (action, max_mib) = ("read", SCANNED_SPILLED_MIB_MAX);
                return Err(Error::TransactionTooLarge { action, max_mib });
            }
            loaded.insert(set, load(&changes.commands).await?);
        }
        Ok((catalog, loaded))
    }
}

fn place(catalog: &Catalog, held: &UncommittedChange, placed: &mut Placed) -> Result<()> {
    match &held.change {
        RowChange::Write(points) | RowChange::DeleteRows(points) if points.rows() == 0 => {}
        RowChange::Write(points) => {
            for part in split(catalog, held.database, Points::clone(points))? {
                changes_of(placed, &part.bucket, &part.replica_set).write(&part.points);
            }
        }
        RowChange::Spilled(rows) => {
            for part in &rows.parts {
                let found = catalog.replica_set(part.set);
                let (bucket, set) =
                    found.ok_or_else(|| Error::internal("rows without a bucket"))?;
                let changes = changes_of(placed, bucket, set);
                changes.commands.push(Encoded::Spilled(part.clone()));
                changes.deleted = None;
            }
        }
        RowChange::DeleteRows(points) => {
            for part in split(catalog, held.database, Points::clone(points))? {
                let changes = changes_of(placed, &part.bucket, &part.replica_set);
                changes.commands.push(Encoded::Memory(encode_delete_rows(NO_ID, 0, &part.points)));
                changes.deleted = Some(part.points);
            }
        }
        RowChange::DeleteMatching { table, filter, times } => {
            for bucket in catalog.buckets(held.database, *times) {
                let stored = catalog.former_table(&bucket, *table).map_or(*table, |one| one.id);
                let command = encode_delete_matching(NO_ID, 0, stored, (filter, *times));
                place_in_all(&[bucket], &command, placed);
            }
        }
        RowChange::Expire { table, times } => {
            let mut buckets = catalog.buckets(held.database, *times);
            buckets.retain(|bucket| bucket.thin.is_none());
            place_in_all(&buckets, &encode_expire(NO_ID, 0, *table, *times), placed);
        }
        RowChange::Copied { table } => {
            let command = encode_copied(NO_ID, 0, *table);
            place_in_all(&catalog.buckets(held.database, TimeRange::ALL), &command, placed);
        }
        RowChange::Fill { table, fill } => {
            let command = encode_fill(NO_ID, 0, *table, fill);
            place_in_all(&catalog.buckets(held.database, TimeRange::ALL), &command, placed);
        }
    }
    Ok(())
}

fn place_in_all(buckets: &[Arc<Bucket>], command: &Bytes, placed: &mut Placed) {
    for bucket in buckets {
        for set in &bucket.replica_sets {
            let changes = changes_of(placed, bucket, set);
            changes.commands.push(Encoded::Memory(command.clone()));
            changes.deleted = None;
        }
    }
}

pub(crate) fn changes_of<'a>(
    placed: &'a mut Placed,
    bucket: &Arc<Bucket>,
    set: &ReplicaSet,
) -> &'a mut SetChanges {
    placed.entry(set.id).or_insert_with(|| SetChanges {
        bucket: Arc::clone(bucket),
        set: set.clone(),
        commands: Vec::new(),
        options: ProposeOptions::default(),
        deleted: None,
    })
}
