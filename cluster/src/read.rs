//! The read path below the query layer: prune buckets, find who leads, pin scans.
//!
//! - `messages`, `host`: the requests to a replica, and what the replica does with them
//! - `read_any`: the scans of any replica, the first that answers
//! - `read_view`: scans of a statement that see the same commits
//! - `snapshot`: one state of all replica sets of a tenant
//! - `moments`: scans of one replica set that see the same state of it
//! - `ages`: the check of scans that have no snapshot
//! - `pinned_memory`: the limit on what the snapshots of transactions keep
//! - `read_mark`: whether a table was written since it was read
//! - `remote_scan`: a scan on another node
//! - `sieve`: the late rows among dropped ones that are still stored
//! - `state_rows`: downsampled windows as rows
//! - `wire_batch`: its rows on their way
//! - `written_times`: which times were written since a scan
//! - `table_changes`: which times have changed since stored positions
//! - `table_snapshot`: reads of ordinary tables, here or on another node

mod ages;
pub(crate) mod former_windows;
pub(crate) mod host;
pub(crate) mod messages;
pub(crate) mod moments;
pub(crate) mod pinned_memory;
pub(crate) mod read_any;
pub(crate) mod read_mark;
pub(crate) mod read_view;
pub(crate) mod remote_scan;
pub(crate) mod sieve;
pub(crate) mod snapshot;
pub mod state_rows;
pub(crate) mod states;
pub(crate) mod table_changes;
pub(crate) mod table_snapshot;
pub(crate) mod wire_batch;
mod written_times;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arrow::array::ArrayRef;
use arrow::datatypes::{Schema, SchemaRef};
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{Bucket, Catalog, ReplicaSet};
use model::wire::Write;
use model::{ColumnId, DatabaseId, ErrorKind, NodeId, ReplicaSetId, TableId, TimeRange};
use tskv::{
    Ends, ExactCounts, RowGroupStatistics, ScanCounts, ScanRequest, Seek, SeenCommits,
    SeriesFilter, TopTimes, VnodeScan,
};

use crate::Cluster;
use crate::census::Activity;
use crate::error::{Error, Result};
use crate::read::messages::{PinnedScan, ReadReply, ReadRequest, WireScan};
use crate::read::read_mark::{MarkedSet, ReadMark};
use crate::read::read_view::{ReadView, outdated};
use crate::read::remote_scan::RemoteScan;
use crate::read::snapshot::Snapshot;
use crate::replicas::leader::{Leader, Search};
use crate::rpc::Response;
use crate::transaction::write_set::{NO_ID, UncommittedChange};

/// Replica sets whose scans are opened at once.
const OPENED_AT_ONCE: usize = 16;
/// How often a scan begins again because one of its buckets has expired.
const REOPENINGS_MAX: u32 = 32;
/// So few series are found sooner than another thread begins.
const SERIES_FEW: usize = 10_000;
/// The same for decoding held changes.
const HELD_BYTES_FEW: usize = 16 << 10;

/// A scan of one vnode.
#[derive(Debug)]
pub struct ScanPart {
    /// The times its bucket holds.
    pub times: TimeRange,
    /// The pinned scan.
    pub scan: Scan,
}

/// The scans that together yield every row asked for, once.
#[derive(Debug)]
pub struct Scans {
    /// In order of bucket, then shard.
    pub parts: Vec<ScanPart>,
    /// Buckets of the database, whether or not they are read.
    pub buckets_all: usize,
    /// Buckets that are read.
    pub buckets: usize,
    /// Whether some of the rows lie in a cold store.
    pub is_cold: bool,
    /// What the scans see.
    pub mark: ReadMark,
}

/// A scan of a vnode, wherever it is. A clone begins where it was pinned.
#[derive(Clone, Debug)]
pub enum Scan {
    /// Of this node.
    Here(Box<VnodeScan>),
    /// Of another.
    There(Box<RemoteScan>),
    /// Of downsampled windows that are stored in narrower types.
    Widened(Box<former_windows::WidenedScan>),
    /// Of the late rows in hidden chunks, or of the dropped ones.
    Sifted(Box<sieve::SiftedScan>),
    /// Of state rows.
    Decoded(Box<state_rows::DecodedScan>),
}

impl Scan {
    fn seen_commits(&self) -> SeenCommits {
        match self {
            Self::Here(scan) => scan.seen_commits(),
            Self::There(scan) => scan.seen_commits(),
            Self::Widened(scan) => scan.stored.seen_commits(),
            Self::Sifted(scan) => scan.stored.seen_commits(),
            Self::Decoded(scan) => scan.stored.seen_commits(),
        }
    }

    /// Splits the scan by series into about `parts` scans; read one after another they yield what this
    /// one would.
    pub fn split(self, parts: usize) -> Vec<Self> {
        match self {
            Self::Here(scan) => {
                scan.split(parts).into_iter().map(|scan| Self::Here(Box::new(scan))).collect()
            }
            Self::There(scan) => {
                scan.split(parts).into_iter().map(|scan| Self::There(Box::new(scan))).collect()
            }
            Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => vec![self],
        }
    }

    /// Returns the node that reads, where it is another one, and what it knows the scan by. It is pinned
    /// there as long as a clone of this scan lives.
    pub fn elsewhere(&self) -> Option<(NodeId, PinnedScan)> {
        match self {
            Self::Here(_) | Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => None,
            Self::There(scan) => Some((scan.node(), scan.pinned())),
        }
    }

    /// Returns whether [`Self::elsewhere`] names a node.
    pub fn is_elsewhere(&self) -> bool {
        matches!(self, Self::There(_))
    }

    /// Returns whether rows come by tag values, then time.
    pub fn is_ordered(&self) -> bool {
        match self {
            Self::Here(scan) => scan.is_ordered(),
            Self::There(scan) => scan.is_ordered(),
            Self::Widened(scan) => scan.stored.is_ordered(),
            Self::Sifted(scan) => scan.stored.is_ordered(),
            Self::Decoded(_) => false,
        }
    }

    /// Returns what is known of the rows without reading them; `None` where only reading tells.
    pub fn exact(&self) -> Option<ExactCounts> {
        match self {
            Self::Here(scan) => scan.exact(),
            Self::There(scan) => scan.exact(),
            Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => None,
        }
    }

    /// Returns about how many rows lie in row groups that need perhaps not be read, of whatever series.
    pub fn rows_known_about(&self) -> usize {
        match self {
            Self::Here(scan) => scan.rows_known_about(),
            Self::There(_) | Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => 0,
        }
    }

    /// Returns whether little has to be decoded for it, and nothing has to be fetched from another node.
    pub fn reads_little(&self) -> bool {
        match self {
            Self::Here(scan) => scan.reads_little(),
            Self::There(scan) => scan.has_arrived(),
            Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => false,
        }
    }

    /// Returns row groups that an aggregate need not read, `most` of them at most, in the order of their rows.
    pub fn known_groups(&self, most: usize) -> Vec<RowGroupStatistics> {
        match self {
            Self::Here(scan) => scan.known_groups(most),
            Self::There(_) | Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => Vec::new(),
        }
    }

    /// Returns the tags asked for of row groups this scan knows, in order: a value for each group.
    pub fn tags_of(&self, known: &[RowGroupStatistics]) -> Vec<ArrayRef> {
        match self {
            Self::Here(scan) => scan.tags_of(known),
            Self::There(_) | Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => Vec::new(),
        }
    }

    /// Has the scan leave out row groups it knows.
    pub fn leave_out(&mut self, known: &[RowGroupStatistics]) {
        match self {
            Self::Here(scan) => scan.leave_out(known),
            Self::There(_) | Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => {}
        }
    }

    /// Has the answer come in a schema that differs in which tags are dictionaries; what another node reads comes
    /// as before.
    pub fn in_schema(&mut self, schema: &SchemaRef) {
        match self {
            Self::Here(scan) => scan.in_schema(schema),
            Self::There(_) | Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => {}
        }
    }

    /// Makes the scan yield only the last row of each series.
    pub fn only_last_rows(mut self) -> Self {
        self.seek(&Arc::new(Ends::LAST_ROW.into()));
        self
    }

    /// Lets a scan that has not begun leave out the rows that a seek does not ask for.
    pub fn seek(&mut self, seek: &Arc<Seek>) {
        match self {
            Self::Here(scan) => scan.seek(Arc::clone(seek)),
            Self::There(scan) => scan.seek(Arc::clone(seek)),
            Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => {}
        }
    }

    /// Returns times that include all its rows, maybe none; `None` for a scan that cannot be narrowed.
    pub fn times_held(&self) -> Option<TimeRange> {
        match self {
            Self::Here(scan) => Some(scan.times_held().unwrap_or(TimeRange::EMPTY)),
            Self::There(scan) => Some(scan.times_held()),
            Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => None,
        }
    }

    /// Returns a scan that has not begun without its rows of other times, if it can leave them out.
    pub fn within(mut self, times: TimeRange) -> Option<Self> {
        match &mut self {
            Self::Here(scan) => scan.narrow(times),
            Self::There(scan) => scan.narrow(times),
            Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => return None,
        }
        Some(self)
    }

    /// Lets the scan leave out the rows that are not among the first by time.
    pub fn only_top_times(&mut self, wanted: TopTimes) {
        match self {
            Self::Here(scan) => scan.only_top_times(wanted),
            Self::There(scan) => scan.only_top_times(wanted),
            Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => {}
        }
    }

    /// Tells the scan that no more rows than these are wanted; it may yield more.
    pub fn limit(&mut self, rows: usize) {
        match self {
            Self::Here(scan) => scan.limit(rows),
            Self::There(_) | Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => {}
        }
    }

    /// Returns about how many rows lie in what has to be read.
    pub fn rows_about(&self) -> usize {
        match self {
            Self::Here(scan) => scan.rows_about(),
            Self::There(scan) => scan.rows_about(),
            Self::Widened(scan) => scan.stored.rows_about(),
            Self::Sifted(scan) => scan.stored.rows_about(),
            Self::Decoded(scan) => scan.stored.rows_about(),
        }
    }

    /// Returns about how many rows will come; `None` if there is no estimate.
    pub fn rows_expected(&self) -> Option<usize> {
        match self {
            Self::Here(scan) => Some(scan.rows_expected()),
            Self::There(scan) => scan.rows_expected(),
            Self::Widened(_) | Self::Sifted(_) | Self::Decoded(_) => None,
        }
    }

    /// Returns what was read so far.
    pub fn counts(&self) -> ScanCounts {
        match self {
            Self::Here(scan) => scan.counts(),
            Self::There(scan) => scan.counts(),
            Self::Widened(scan) => scan.stored.counts(),
            Self::Sifted(scan) => scan.stored.counts(),
            Self::Decoded(scan) => scan.stored.counts(),
        }
    }

    /// Returns the next rows; `None` at the end. Blocks on disk or network: for async threads only where it
    /// reads little, or all of them have such work and give way in between.
    ///
    /// # Errors
    /// A damaged file; a node that is gone.
    pub fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        match self {
            Self::Here(scan) => Ok(scan.next_batch()?),
            Self::There(scan) => scan.next_batch(),
            Self::Widened(scan) => scan.next_batch(),
            Self::Sifted(scan) => scan.next_batch(),
            Self::Decoded(scan) => scan.next_batch(),
        }
    }
}

/// However old rows may be.
pub(crate) const UNCONFIRMED: Duration = Duration::from_millis(u64::MAX);

/// Which members are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadFrom {
    /// Those that lead: all that was acknowledged is seen.
    #[default]
    Leader,
    /// Any, the one of this node first: what was acknowledged longer ago than this is seen; where it is
    /// nothing, all.
    Any {
        /// How old what is seen may be.
        stale: Duration,
    },
}

impl ReadFrom {
    /// Any, as it is, without asking who leads: rows that were acknowledged may be missing. For what is left of replica
    /// sets that have lost their majority.
    pub const UNCONFIRMED: Self = Self::Any { stale: UNCONFIRMED };

    /// Returns whether rows that were acknowledged may be missing.
    pub fn may_lag(self) -> bool {
        matches!(self, Self::Any { stale } if !stale.is_zero())
    }
}

/// How a statement reads.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions<'a> {
    /// Which members are read.
    pub from: ReadFrom,
    /// The uncommitted changes of its transaction, to any table.
    pub held: &'a [UncommittedChange],
    /// Shared by scans that must see the same transactions.
    pub view: Option<&'a ReadView>,
}

/// What one replica set is asked to read.
#[derive(Clone, Copy)]
pub(crate) struct SetScan<'a> {
    pub(crate) request: &'a ScanRequest,
    /// Encoded changes that only this scan sees.
    pub(crate) held: &'a [Bytes],
}

impl SetScan<'_> {
    /// Returns whether an async thread may open it, in a vnode with so many series.
    pub(crate) fn opens_quickly(&self, series: usize) -> bool {
        series <= SERIES_FEW && self.held.iter().map(Bytes::len).sum::<usize>() <= HELD_BYTES_FEW
    }
}

/// Returns a request that reads nothing, but pins the replica sets of some times.
pub(crate) fn without_series(table: TableId, times: TimeRange) -> ScanRequest {
    // A term without values matches no series.
    let terms = vec![(ColumnId::TIME, Vec::new())];
    ScanRequest {
        table,
        columns: Vec::new(),
        schema: Arc::new(Schema::empty()),
        times,
        filter: SeriesFilter { terms, tests: Vec::new() },
        values: Vec::new(),
        lookups: Vec::new(),
        order: Vec::new(),
    }
}

impl Cluster {
    /// Opens the scans of a table's rows.
    ///
    /// # Errors
    /// A vnode that does not open; a replica set nobody leads.
    pub fn scan<'a>(
        &'a self,
        database: DatabaseId,
        request: &'a ScanRequest,
        from: ReadFrom,
    ) -> BoxFuture<'a, Result<Scans>> {
        self.scan_with(database, request, ReadOptions { from, ..ReadOptions::default() })
    }

    /// Opens the scans of a table's rows. Together they see each transaction as a whole or not at all.
    ///
    /// # Errors
    /// As [`Self::scan`]; a prepared transaction whose outcome cannot be found out; too many held changes.
    pub fn scan_with<'a>(
        &'a self,
        database: DatabaseId,
        request: &'a ScanRequest,
        options: ReadOptions<'a>,
    ) -> BoxFuture<'a, Result<Scans>> {
        let kind =
            if request.filter.is_empty() { Activity::FullScans } else { Activity::IndexScans };
        self.activity.add(self.meta.catalog().object_id(request.table), kind, 1);
        Box::pin(async move {
            let mut reopenings = 0;
            loop {
                match self.scan_current_buckets(database, request, options).await {
                    // Without its database, it would look like an empty table.
                    Err(Error::BucketDropped { .. })
                        if reopenings < REOPENINGS_MAX
                            && self.meta.catalog().database_by_id(database).is_some() =>
                    {
                        reopenings += 1;
                    }
                    scans => return scans,
                }
            }
        })
    }

    async fn scan_current_buckets(
        &self,
        database: DatabaseId,
        request: &ScanRequest,
        options: ReadOptions<'_>,
    ) -> Result<Scans> {
        let (catalog, held) = match options.held {
            [] => (self.meta.catalog(), Default::default()),
            held => Box::pin(self.place_for_scan(held, request)).await?,
        };
        let mut wanted = Wanted { database, request, from: options.from, catalog, held };
        if let Some(view) = options.view {
            if !view.is_confirmed() {
                return self.open_first_scans(&wanted, view).await;
            }
            if let Some(scans) = Box::pin(self.open_while_running(&wanted, view)).await? {
                return Ok(scans);
            }
            view.check_not_replaced(&self.meta.catalog(), request.table)?;
        }
        let view = self.read_view_from(options.from);
        loop {
            wanted.catalog = self.meta.catalog();
            let scans = self.open_first_scans(&wanted, &view).await?;
            if view.confirm().await? {
                return Ok(scans);
            }
        }
    }

    /// Opens scans before the confirmation of their view.
    async fn open_first_scans(&self, wanted: &Wanted<'_>, view: &ReadView) -> Result<Scans> {
        let buckets = wanted.buckets();
        let sets = Vec::from_iter(buckets.iter().flat_map(|it| &it.replica_sets).map(|set| set.id));
        let Some(snapshot) = view.snapshot_for(self, wanted.database, &sets).await? else {
            return self.open_scans(wanted, buckets, (view, None)).await;
        };
        if snapshot.catalog.version() == wanted.catalog.version() {
            return self.open_scans(wanted, buckets, (view, Some(&snapshot))).await;
        }
        let wanted = &Wanted { catalog: self.meta.catalog(), ..wanted.clone() };
        // Its statement may have been planned again since the snapshot was taken.
        let expired = |it: &Catalog| Some(it.database_by_id(wanted.database)?.expired.clone());
        if !wanted.dropped_since(&snapshot.catalog).is_empty()
            || view.shared().precedes_rewrite(&wanted.catalog, wanted.request.table)
            || expired(&wanted.catalog) != expired(&snapshot.catalog)
        {
            view.spoil();
        }
        Box::pin(self.open_in_older_buckets(wanted, wanted.buckets(), view, &snapshot)).await
    }

    /// Opens the scans of those buckets that a snapshot has. In a newer one, a transaction sees only its own rows.
    async fn open_in_older_buckets(
        &self,
        wanted: &Wanted<'_>,
        mut buckets: Vec<Arc<Bucket>>,
        view: &ReadView,
        snapshot: &Snapshot,
    ) -> Result<Scans> {
        buckets.retain(|bucket| {
            snapshot.catalog.bucket(bucket.id).is_some()
                || bucket.replica_sets.iter().any(|set| wanted.held.contains_key(&set.id))
        });
        let (wanted, hidden) = wanted.hiding(&buckets, &snapshot.catalog);
        let mut scans = self.open_scans(&wanted, buckets, (view, Some(snapshot))).await?;
        scans.mark.sets.retain(|set| !hidden.contains(&set.id));
        Ok(scans)
    }

    /// Opens scans after the confirmation of their view. Returns `None` if they must be read in a newer one.
    async fn open_while_running(
        &self,
        wanted: &Wanted<'_>,
        view: &ReadView,
    ) -> Result<Option<Scans>> {
        let (shared, &ScanRequest { table, times, .. }) = (view.shared(), wanted.request);
        shared.check_repeatable(&wanted.catalog, wanted.database, table, times)?;
        if shared.precedes_rewrite(&wanted.catalog, table) {
            return Ok(None);
        }
        let scans = match shared.snapshot_of(&wanted.catalog, wanted.database) {
            Some(snapshot) => self.open_late_in_snapshot(wanted, view, &snapshot).await.map(Some),
            None => self.open_late_at_moments(wanted, view).await,
        };
        shared.check_not_evicted().inspect_err(|_| shared.moments.clear()).and(scans)
    }

    async fn open_late_in_snapshot(
        &self,
        wanted: &Wanted<'_>,
        view: &ReadView,
        snapshot: &Snapshot,
    ) -> Result<Scans> {
        let (shared, then) = (view.shared(), &snapshot.catalog);
        if then.version() != shared.catalog.version() {
            // The statement was planned with an older catalog, whose tables storage may have removed.
            view.check_not_replaced(then, wanted.request.table)?;
            shared.has_late_moments.store(true, Ordering::Release);
        }
        let mut buckets = wanted.buckets();
        let is_held = |set: &ReplicaSet| wanted.held.contains_key(&set.id);
        buckets.retain(|it| then.bucket(it.id).is_some() || it.replica_sets.iter().any(is_held));
        for dropped in wanted.dropped_since(then) {
            let place = free_place(&buckets, &dropped);
            buckets.insert(place.ok_or_else(|| outdated(then, wanted.request.table))?, dropped);
        }
        self.open_in_older_buckets(wanted, buckets, view, snapshot).await
    }

    /// Opens scans at the moments of a view without a snapshot; a replica set without one gets it now.
    /// Returns `None` if those moments may disagree about a transaction.
    async fn open_late_at_moments(
        &self,
        wanted: &Wanted<'_>,
        view: &ReadView,
    ) -> Result<Option<Scans>> {
        let (shared, mut buckets) = (view.shared(), wanted.buckets());
        let has_several_sets = buckets.iter().flat_map(|bucket| &bucket.replica_sets).count() > 1;
        let is_read = |set: &ReplicaSet| shared.moments.has(set.id, wanted.request.table);
        let is_needed = |set: &ReplicaSet| is_read(set) || wanted.held.contains_key(&set.id);
        buckets.retain(|bucket| {
            shared.catalog.bucket(bucket.id).is_some() || bucket.replica_sets.iter().any(is_needed)
        });
        // Moments outlive an expired bucket, and the sealed states that the statement has pinned lack its rows.
        for expired in wanted.dropped_since(&shared.catalog) {
            if let Some(place) = free_place(&buckets, &expired)
                && expired.replica_sets.iter().all(is_read)
            {
                buckets.insert(place, expired);
            }
        }
        if !buckets.iter().flat_map(|bucket| &bucket.replica_sets).all(is_read) {
            view.check_not_replaced(&wanted.catalog, wanted.request.table)?;
            shared.has_late_moments.store(true, Ordering::Release);
        }
        let (wanted, hidden) = match view.is_of_transaction() {
            true => wanted.hiding(&buckets, &shared.catalog),
            false => (Cow::Borrowed(wanted), Vec::new()),
        };
        let mut scans = self.open_scans(&wanted, buckets, (view, None)).await?;
        scans.mark.sets.retain(|set| !hidden.contains(&set.id));
        let may_be_torn = |part: &ScanPart| {
            let seen = part.scan.seen_commits();
            let is_new = seen.two_phase.is_some_and(|age| age <= shared.began.elapsed());
            is_new && (has_several_sets || seen.catalog_version > shared.catalog.version())
        };
        let is_late = shared.has_late_moments.load(Ordering::Acquire)
            && !shared.has_whole(wanted.database, wanted.request.table);
        Ok(Some(scans).filter(|scans| !is_late || !scans.parts.iter().any(may_be_torn)))
    }

    async fn open_scans(
        &self,
        wanted: &Wanted<'_>,
        buckets: Vec<Arc<Bucket>>,
        (view, snapshot): (&ReadView, Option<&Snapshot>),
    ) -> Result<Scans> {
        let &Wanted { database, request, from, ref catalog, ref held } = wanted;
        let sets = buckets.iter().flat_map(|bucket| {
            bucket.replica_sets.iter().map(move |replica_set| (bucket, replica_set))
        });
        view.note_table(database, request.table, request.times);
        let shared = view.shared();
        let moments = &shared.moments;

        let scans = sets.map(|(bucket, replica_set)| async move {
            let held = held.get(&replica_set.id).map_or(&[][..], Vec::as_slice);
            let former = catalog.former_table(bucket, request.table);
            let of_former =
                former.map(|one| Box::new(ScanRequest { table: one.id, ..request.clone() }));
            let asked = SetScan { request: of_former.as_deref().unwrap_or(request), held };
            let snapshot = snapshot.filter(|it| it.catalog.bucket(bucket.id).is_some());
            let open_now = self.open_in_view((bucket, replica_set), asked, from, (view, snapshot));
            let mut scan = moments.open(replica_set.id, asked, open_now).await?;
            if let Some(former) = former
                && let Some(table) = catalog.table_by_id(request.table)
            {
                scan = former_windows::widened(scan, former, table);
            }
            // A replica that may lag cannot be waited for.
            if !from.may_lag() || snapshot.is_some() {
                view.note_scan(scan.seen_commits());
            }
            Ok::<_, Error>(ScanPart { times: bucket.times, scan })
        });
        // On the heap, as they are many.
        let scans = stream::iter(scans.map(Box::pin).collect::<Vec<_>>()).buffered(OPENED_AT_ONCE);
        let parts: Vec<ScanPart> = scans.try_collect().await?;
        let ids = buckets.iter().flat_map(|bucket| &bucket.replica_sets).map(|set| set.id);
        let marked = |(id, part): (_, &ScanPart)| MarkedSet {
            id,
            times: part.times,
            seen: part.scan.seen_commits(),
        };
        let is_cold = ids.clone().any(|set| catalog.bases_of(set).next().is_some());
        let sets = ids.zip(&parts).map(marked).collect();
        let mark = ReadMark { database, table: request.table, times: request.times, sets };
        let buckets_all = catalog.bucket_ends(database, TimeRange::ALL).count();
        Ok(Scans { parts, buckets_all, buckets: buckets.len(), is_cold, mark })
    }

    /// Opens a scan in a snapshot. If that is lost, a first scan reads what is there, and its view begins again.
    async fn open_in_view(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        request: SetScan<'_>,
        from: ReadFrom,
        (view, snapshot): (&ReadView, Option<&Snapshot>),
    ) -> Result<Scan> {
        if let Some(snapshot) = snapshot {
            let opening = Box::pin(self.scan_in_snapshot((bucket, set), snapshot, request, from));
            if view.is_confirmed() {
                return opening.await;
            }
            match self.unless_dropped(bucket.id, opening).await {
                Err(Error::SnapshotLost) if view.spoil() => {}
                opened => return opened,
            }
        }
        self.unless_dropped(bucket.id, Box::pin(self.open_scan((bucket, set), request, from))).await
    }

    async fn open_scan(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        request: SetScan<'_>,
        from: ReadFrom,
    ) -> Result<Scan> {
        if let ReadFrom::Any { stale } = from
            && let Some(scan) = self.scan_any((bucket, set), request, stale).await?
        {
            return Ok(scan);
        }
        if from == ReadFrom::UNCONFIRMED {
            let message = format!("no replica of replica set {} answers", set.id);
            return Err(Error::of_kind(ErrorKind::Unavailable, message));
        }
        self.scan_replica_set(bucket, set, request).await
    }

    /// Pins a scan where the replica set is led: all that was acknowledged is there.
    async fn scan_replica_set(
        &self,
        bucket: &Bucket,
        set: &ReplicaSet,
        request: SetScan<'_>,
    ) -> Result<Scan> {
        let mut search = Search::new(self, bucket, set);
        loop {
            match Box::pin(search.next()).await? {
                Leader::Here(hosted) => match self.open_scan_here(&hosted, request).await {
                    Ok(scan) => return Ok(Scan::Here(Box::new(scan))),
                    Err(Error::Replication(replication::Error::NotLeader { leader })) => {
                        search.not_leader(leader.map(|(_, node)| node)).await;
                    }
                    Err(error) => return Err(error),
                },
                Leader::There(place) => {
                    let (scan, schema) = wire(request)?;
                    let open = ReadRequest::OpenScan { vnode: place.id, scan, stale_ms: None };
                    let Some((response, rows)) = search.ask(place, &open, &schema).await? else {
                        continue;
                    };
                    let Response::Reply(ReadReply::Scan(info)) = response else {
                        return Err(response.into_error());
                    };
                    let peers = self.peers.clone();
                    let peers = peers.ok_or_else(|| Error::internal("there are no other nodes"))?;
                    let scan = RemoteScan::new(peers, place.node, *info, &rows);
                    return Ok(Scan::There(Box::new(scan)));
                }
            }
        }
    }
}

/// A request for the rows of a table, with the changes of its transaction placed.
#[derive(Clone)]
struct Wanted<'a> {
    database: DatabaseId,
    request: &'a ScanRequest,
    from: ReadFrom,
    catalog: Arc<Catalog>,
    held: BTreeMap<ReplicaSetId, Vec<Bytes>>,
}

impl Wanted<'_> {
    fn buckets(&self) -> Vec<Arc<Bucket>> {
        self.catalog.buckets(self.database, self.request.times)
    }

    /// Hides the stored rows of the buckets that an older catalog lacks. Also returns their replica sets.
    fn hiding(
        &self,
        buckets: &[Arc<Bucket>],
        older: &Catalog,
    ) -> (Cow<'_, Self>, Vec<ReplicaSetId>) {
        let new = buckets.iter().filter(|bucket| older.bucket(bucket.id).is_none());
        let hidden = Vec::from_iter(new.flat_map(|bucket| &bucket.replica_sets).map(|set| set.id));
        let mut wanted = Cow::Borrowed(self);
        for set in &hidden {
            let all = (&SeriesFilter::default(), TimeRange::ALL);
            let delete = tskv::encode_delete_matching(NO_ID, 0, self.request.table, all);
            wanted.to_mut().held.entry(*set).or_default().insert(0, delete);
        }
        (wanted, hidden)
    }

    /// Returns the buckets of its times that an older catalog has, and its own lacks.
    fn dropped_since(&self, older: &Catalog) -> Vec<Arc<Bucket>> {
        if older.version() == self.catalog.version() {
            return Vec::new();
        }
        let mut buckets = older.buckets(self.database, self.request.times);
        buckets.retain(|bucket| self.catalog.bucket(bucket.id).is_none());
        buckets
    }
}

/// Returns where a dropped bucket belongs among others, unless one of them has taken its times.
fn free_place(buckets: &[Arc<Bucket>], dropped: &Bucket) -> Option<usize> {
    let place = buckets.partition_point(|other| other.times.max < dropped.times.min);
    buckets.get(place).is_none_or(|next| dropped.times.max < next.times.min).then_some(place)
}

pub(crate) fn wire(SetScan { request, held }: SetScan<'_>) -> Result<(WireScan, Vec<u8>)> {
    let scan = WireScan {
        table: request.table,
        columns: request.columns.clone(),
        times: request.times,
        filter: request.filter.clone(),
        values: request.values.clone(),
        lookups: request.lookups.clone(),
        order: request.order.clone(),
        held: held.len(),
    };
    let schema = Arc::clone(&request.schema);
    let mut payload = Vec::new();
    held.iter().for_each(|change| payload.put_bytes(change));
    let writer = StreamWriter::try_new(payload, &schema).map_err(Error::internal)?;
    Ok((scan, writer.into_inner().map_err(Error::internal)?))
}
