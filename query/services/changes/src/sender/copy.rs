//! Copies tables from a snapshot, while the position stays at the snapshot's cut.
//!
//! A run that ends meanwhile goes on with a later snapshot, at the start of the range that it was in.
//! Rows with a key may thus come twice, and replace themselves. Rows without one are sent in ranges
//! so small that each is one delivery.

use std::sync::Arc;

use cluster::CutSnapshot;
use datafusion::arrow::array::RecordBatch;
use execution::storage_error::storage_error;
use feeds::definition::Format;
use feeds::position::{CopyReason, PendingCopy};
use futures::FutureExt;
use model::points::batch_bytes;
use model::time::DAY_NS;
use model::{TableId, TimeRange};
use values::error::Result;

use super::Sender;
use super::choice::Item;
use crate::body::Step;
use crate::change::{
    Action, Change, RangeDelete, RowOperation, Rows, Table, joined, take_rows, time_range, times,
};
use crate::expired::{expired_times, unrecorded_times, without};
use crate::key_set::{HASH_BYTES, KeySet, key_hashes};
use crate::scan::TableScan;

/// The numbers of copied rows follow those of any cut.
const FIRST_SEQ: u64 = 1 << 40;

struct Copier<'a> {
    sender: &'a mut Sender,
    snapshot: &'a CutSnapshot,
    next_seq: u64,
    /// The last table whose late rows have caused a warning.
    warned: Option<TableId>,
}

pub(super) async fn copy_all(sender: &mut Sender, snapshot: &CutSnapshot) -> Result<()> {
    let mut copier = Copier { sender, snapshot, next_seq: FIRST_SEQ, warned: None };
    while let Some(&pending) = copier.sender.position.copies.first() {
        for table in copier.tables(pending) {
            let id = table.schema.id;
            let from_ns = if id == pending.next { pending.from_ns } else { i64::MIN };
            copier.copy_table(&table, PendingCopy { next: id, from_ns, ..pending }).boxed().await?;
        }
        copier.sender.position.copies.remove(0);
    }
    copier.sender.flush().await
}

impl Copier<'_> {
    fn tables(&self, pending: PendingCopy) -> Vec<Arc<Table>> {
        let catalog = &self.snapshot.catalog;
        let chosen = catalog
            .relations(self.sender.database)
            .filter(|table| (pending.next..=pending.last).contains(&table.id));
        let mut tables: Vec<_> = chosen
            .filter_map(|table| Table::select(catalog, table, &self.sender.selection))
            .collect();
        tables.sort_unstable_by_key(|table| table.schema.id);
        tables
    }

    async fn copy_table(&mut self, table: &Arc<Table>, pending: PendingCopy) -> Result<()> {
        let wanted = TimeRange { min: pending.from_ns, max: i64::MAX };
        let sent = self
            .sender
            .position
            .oldest_ns
            .map_or(TimeRange::EMPTY, |min| TimeRange { min, max: i64::MAX });
        let may_lack_deletes = matches!(pending.reason, CopyReason::Stale | CopyReason::Gap);
        let mut left = self.ranges(table, pending.reason, wanted).await?;
        left.reverse();
        while let Some(range) = left.pop() {
            let mut scan = self.scan(table, range).await?;
            let (first_rows, split) = self.read_ahead(table, &mut scan, range).await?;
            if let Some(middle) = split {
                left.extend([
                    TimeRange { min: middle + 1, ..range },
                    TimeRange { max: middle, ..range },
                ]);
                continue;
            }
            if may_lack_deletes && table.wanted.deletes_ranges {
                self.clear(table, range.intersect(&sent)).boxed().await?;
            }
            if table.shape.is_keyless {
                self.avoid_doubles(table, pending.reason, &first_rows, sent).boxed().await?;
            }
            for batch in first_rows {
                self.send(table, batch).await?;
            }
            while let Some(batch) = scan.next().await? {
                self.send(table, batch).await?;
            }
            self.sender.position.copies[0] = match range.max.checked_add(1) {
                Some(from_ns) => PendingCopy { from_ns, ..pending },
                None => {
                    PendingCopy { next: TableId(pending.next.0 + 1), from_ns: i64::MIN, ..pending }
                }
            };
            if self.sender.is_full() {
                self.sender.flush().await?;
            }
        }
        Ok(())
    }

    async fn scan(&mut self, table: &Table, range: TimeRange) -> Result<TableScan> {
        let cluster = self.sender.session.database().cluster();
        let mut scan = TableScan::open(cluster, &self.snapshot.view, &table.schema, range).await?;
        scan.has_row_ids = table.wanted.row_ids;
        Ok(scan)
    }

    /// Returns those of some times that no TTL and no drop of chunks has reached.
    fn kept_times(&self, table: &Table, times: TimeRange) -> Vec<TimeRange> {
        let (catalog, now_ns) = (&self.snapshot.catalog, self.sender.session.now_ns());
        let mut spared =
            expired_times(catalog, table, &self.sender.progress.reader.removals, now_ns);
        spared.extend(unrecorded_times(catalog, table, now_ns));
        without(times, &spared)
    }

    /// Returns the times to copy, in order. None spans two buckets.
    async fn ranges(
        &mut self,
        table: &Table,
        reason: CopyReason,
        wanted: TimeRange,
    ) -> Result<Vec<TimeRange>> {
        if !table.schema.is_series() {
            return Ok(vec![TimeRange::ALL]);
        }
        let (catalog, cluster, database) = (
            &self.snapshot.catalog,
            self.sender.session.database().cluster(),
            self.sender.database,
        );
        let mut changed = vec![wanted];
        if reason == CopyReason::Gap
            && let Some(since) = self.sender.progress.mark(catalog, table.schema.id)
        {
            let now = cluster.mark(database, table.schema.id).await.map_err(storage_error)?;
            let days = cluster.written_days(Some(&since), &now).await.map_err(storage_error)?;
            let times = |day: i64| TimeRange {
                min: day.saturating_mul(DAY_NS),
                max: day.saturating_mul(DAY_NS).saturating_add(DAY_NS - 1),
            };
            changed = joined(days.into_iter().map(|day| times(day).intersect(&wanted)).collect());
        }
        let mut ranges = Vec::new();
        for bucket in
            catalog.buckets(database, TimeRange::ALL).iter().filter(|bucket| bucket.thin.is_none())
        {
            ranges.extend(
                changed
                    .iter()
                    .map(|range| range.intersect(&bucket.times))
                    .filter(|range| !range.is_empty()),
            );
        }
        ranges.sort_unstable_by_key(|range| range.min);
        Ok(ranges)
    }

    /// Removes the rows of some times whose deletes the destination may have missed.
    async fn clear(&mut self, table: &Arc<Table>, range: TimeRange) -> Result<()> {
        if table.schema.is_series() || !self.is_for_cnosdb() {
            let mut kept = self.kept_times(table, range).into_iter();
            return kept.try_for_each(|times| self.add_range(table, times, Step::Clear));
        }
        // Deleting a row that comes again would cascade to others that do not.
        let mut next = Some(KeySet::first());
        while let Some(mut keys) = next {
            let mut scan = self.scan(table, TimeRange::ALL).await?;
            while let Some(batch) = scan.next().await? {
                for item in self.items(table, Rows::new(RowOperation::Copy, batch)).await? {
                    if let Step::Write(rows) = &item.step {
                        keys.add(
                            key_hashes(&item.shape, rows)?,
                            self.sender.bytes_max / HASH_BYTES,
                        );
                    }
                }
            }
            // The receiver compares the keys with the rows that it has committed.
            if self.sender.batch.has(&table.shape.name) {
                self.sender.flush().await?;
            }
            next = keys.following();
            let delete = RangeDelete { spared: Some(keys), ..RangeDelete::default() };
            self.add_step(table, delete, Step::Clear)?;
        }
        Ok(())
    }

    /// Keeps rows without a key from being there twice. Those of the times `sent` may be there.
    async fn avoid_doubles(
        &mut self,
        table: &Arc<Table>,
        reason: CopyReason,
        rows: &[RecordBatch],
        sent: TimeRange,
    ) -> Result<()> {
        let may_displace = table.wanted.deletes_ranges && self.is_for_cnosdb();
        // An earlier subscription may have sent them. Only tags tell its rows from those of others.
        let owns_tags =
            !self.sender.options.tags.is_empty() && self.sender.subscription.filter.is_none();
        if may_displace && (reason != CopyReason::First || owns_tags) {
            for batch in rows {
                self.displace(table, batch, reason).await?;
            }
        } else if reason != CopyReason::First {
            let step = if table.wanted.deletes_ranges { Step::Clear } else { Step::ExpectEmpty };
            self.add_range(table, time_range(&table.shape, rows)?.intersect(&sent), step)?;
        }
        Ok(())
    }

    /// Replaces all rows of the times of some. Where rows have expired here, it replaces only equal ones.
    async fn displace(
        &mut self,
        table: &Arc<Table>,
        batch: &RecordBatch,
        reason: CopyReason,
    ) -> Result<()> {
        let database = self.snapshot.catalog.database_by_id(self.sender.database);
        let expired = database.map(|one| one.expired.removed(table.schema.id)).unwrap_or_default();
        let times = times(&table.shape, batch)?;
        let is_late = |row: &u32| {
            times
                .get(*row as usize)
                .is_some_and(|time| expired.iter().any(|one| one.contains(*time)))
        };
        let (late, others): (Vec<u32>, Vec<u32>) = (0..batch.num_rows() as u32).partition(is_late);
        if !late.is_empty() && reason != CopyReason::First && self.warned != Some(table.schema.id) {
            self.warned = Some(table.schema.id);
            let message = format!(
                "table \"{}\" has no key, so late rows of expired times may stay beside their changed copies",
                table.schema.name
            );
            self.sender.progress.warn(&message).await?;
        }
        for (operation, rows) in [(RowOperation::DeleteEqual, late), (RowOperation::Delete, others)]
        {
            if rows.is_empty() {
                continue;
            }
            for item in self.items(table, Rows::new(operation, take_rows(batch, rows)?)).await? {
                if let Step::Delete(keys) = item.step {
                    self.sender
                        .add(self.snapshot.cut, Item { step: Step::Displace(keys), ..item })?;
                }
            }
        }
        Ok(())
    }

    async fn items(&mut self, table: &Arc<Table>, rows: Rows) -> Result<Vec<Item>> {
        let change = Change { table: Arc::clone(table), seq: 0, action: Action::Rows(rows) };
        self.sender.choice.items(&self.sender.session, change, None).boxed().await
    }

    /// Adds a step for some times, or for all of an ordinary table.
    fn add_range(
        &mut self,
        table: &Arc<Table>,
        range: TimeRange,
        step: fn(RangeDelete) -> Step,
    ) -> Result<()> {
        let is_series = table.schema.is_series();
        if is_series && range.is_empty() {
            return Ok(());
        }
        let delete = RangeDelete {
            times: Vec::from_iter(is_series.then_some(range)),
            is_truncate: !is_series,
            ..RangeDelete::default()
        };
        self.add_step(table, delete, step)
    }

    fn add_step(
        &mut self,
        table: &Arc<Table>,
        delete: RangeDelete,
        step: fn(RangeDelete) -> Step,
    ) -> Result<()> {
        let item = self.sender.choice.range_item(table, self.next_seq, delete, step);
        self.next_seq += 1;
        self.sender.add(self.snapshot.cut, item)
    }

    fn is_for_cnosdb(&self) -> bool {
        self.sender.options.format == Format::Body
    }

    async fn send(&mut self, table: &Arc<Table>, batch: RecordBatch) -> Result<()> {
        let (seq, rows) = (self.next_seq, Rows::new(RowOperation::Copy, batch));
        self.next_seq += rows.len() as u64;
        let must_be_whole = table.schema.keyless && self.is_for_cnosdb();
        for part in self
            .sender
            .parts(Change { table: Arc::clone(table), seq, action: Action::Rows(rows) }, 0)
        {
            if self.sender.is_full() && !must_be_whole {
                self.sender.flush().await?;
            }
            self.sender.gather(self.snapshot.cut, part, None).await?;
        }
        Ok(())
    }

    /// Reads the rows of a table without a key. If they are too many, returns the time after which to split them.
    async fn read_ahead(
        &mut self,
        table: &Table,
        scan: &mut TableScan,
        range: TimeRange,
    ) -> Result<(Vec<RecordBatch>, Option<i64>)> {
        let (mut batches, mut bytes, mut seen) = (Vec::new(), 0, Vec::new());
        while table.schema.keyless
            && let Some(batch) = scan.next().await?
        {
            bytes += batch_bytes(&batch);
            seen.extend(times(&table.shape, &batch)?);
            batches.push(batch);
            if range.min == range.max && !seen.is_empty() && !self.is_for_cnosdb() {
                break;
            }
            if range.min < range.max && bytes > self.sender.bytes_max / 2 {
                let half = seen.len() / 2;
                return Ok((
                    Vec::new(),
                    Some((range.max - 1).min(*seen.select_nth_unstable(half).1)),
                ));
            }
        }
        Ok((batches, None))
    }
}
