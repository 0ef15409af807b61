//! Copies tables from a snapshot, while the position stays at the snapshot's cut.
//!
//! A run that ends meanwhile goes on with a later snapshot, at the start of the range that it was in.
//! Rows with a key may thus come twice, and replace themselves. Rows without one are sent in ranges
//! so small that each is one delivery.

use std::sync::Arc;

use cluster::CutSnapshot;
use datafusion::arrow::array::RecordBatch;
use execution::storage_error::storage_error;
use feeds::position::{CopyReason, PendingCopy};
use futures::FutureExt;
use model::points::batch_bytes;
use model::time::{DAY_NS, Span};
use model::{TableId, TimeRange};
use session::write::change::published::retained_from;
use values::error::Result;

use super::Sender;
use crate::body::Step;
use crate::change::{Action, Change, RangeDelete, RowOperation, Rows, Table, joined, times};
use crate::scan::TableScan;

/// The numbers of copied rows follow those of any cut.
const FIRST_SEQ: u64 = 1 << 40;

struct Copier<'a> {
    sender: &'a mut Sender,
    snapshot: &'a CutSnapshot,
    next_seq: u64,
}

pub(super) async fn copy_all(sender: &mut Sender, snapshot: &CutSnapshot) -> Result<()> {
    let mut copier = Copier { sender, snapshot, next_seq: FIRST_SEQ };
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
        let (kept, sent_from) = (self.kept_times(table), self.sender.position.oldest_ns);
        let mut wanted = TimeRange { min: pending.from_ns, max: i64::MAX };
        if matches!(pending.reason, CopyReason::Stale | CopyReason::Gap) && table.schema.keyless {
            wanted = wanted.intersect(&kept);
        }
        // The destination may have older rows than this database, which must stay.
        let cleared = sent_from
            .map_or(TimeRange::EMPTY, |min| kept.intersect(&TimeRange { min, max: i64::MAX }));
        let mut left = self.ranges(table, pending.reason, wanted).await?;
        left.reverse();
        while let Some(range) = left.pop() {
            let mut scan = TableScan::open(
                self.sender.session.database().cluster(),
                &self.snapshot.view,
                &table.schema,
                range,
            )
            .await?;
            let (first_rows, split) =
                read_ahead(table, &mut scan, range, self.sender.bytes_max / 2).await?;
            if let Some(middle) = split {
                left.extend([
                    TimeRange { min: middle + 1, ..range },
                    TimeRange { max: middle, ..range },
                ]);
                continue;
            }
            match pending.reason {
                CopyReason::Stale | CopyReason::Gap => {
                    self.clear(table, range.intersect(&cleared))?
                }
                // Only so that these rows are not there twice.
                CopyReason::Redefined if table.shape.is_keyless => {
                    self.clear(table, times_of(table, &first_rows)?)?
                }
                CopyReason::Redefined | CopyReason::First => {}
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

    /// Returns the times of which neither the TTL nor a retention policy has removed rows.
    fn kept_times(&self, table: &Table) -> TimeRange {
        let now_ns = self.sender.session.now_ns();
        let by_ttl = match self
            .snapshot
            .catalog
            .database_by_id(self.sender.database)
            .map(|it| it.options.ttl)
        {
            Some(Span::Ns(ttl)) => now_ns.saturating_sub(ttl),
            _ => i64::MIN,
        };
        TimeRange {
            min: retained_from(&table.schema, now_ns).map_or(by_ttl, |time| time.max(by_ttl)),
            max: i64::MAX,
        }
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

    /// Removes what the destination has of some times, if the subscription may.
    fn clear(&mut self, table: &Arc<Table>, range: TimeRange) -> Result<()> {
        let is_series = table.schema.is_series();
        let step = match table.wanted.deletes_ranges {
            _ if is_series && range.is_empty() => return Ok(()),
            true => Step::DeleteRange,
            false if table.shape.is_keyless => Step::ExpectEmpty,
            false => return Ok(()),
        };
        let delete = RangeDelete {
            times: Vec::from_iter(is_series.then_some(range)),
            is_truncate: !is_series,
            ..RangeDelete::default()
        };
        let item = self.sender.choice.range_item(table, self.next_seq, delete, step);
        self.next_seq += 1;
        self.sender.add(self.snapshot.cut, item)
    }

    async fn send(&mut self, table: &Arc<Table>, batch: RecordBatch) -> Result<()> {
        let (seq, rows) = (self.next_seq, Rows::new(RowOperation::Copy, batch));
        self.next_seq += rows.len() as u64;
        let must_be_whole =
            table.schema.keyless && self.sender.options.format == feeds::definition::Format::Body;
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
}

/// Reads the rows of a table without a key. If they are too many, returns the time after which to split them.
async fn read_ahead(
    table: &Table,
    scan: &mut TableScan,
    range: TimeRange,
    bytes_max: usize,
) -> Result<(Vec<RecordBatch>, Option<i64>)> {
    let (mut batches, mut bytes, mut seen) = (Vec::new(), 0, Vec::new());
    while table.schema.keyless
        && let Some(batch) = scan.next().await?
    {
        bytes += batch_bytes(&batch);
        seen.extend(times(&table.shape, &batch)?);
        batches.push(batch);
        if range.min == range.max && !seen.is_empty() {
            break;
        }
        if bytes > bytes_max {
            let half = seen.len() / 2;
            return Ok((Vec::new(), Some((range.max - 1).min(*seen.select_nth_unstable(half).1))));
        }
    }
    Ok((batches, None))
}

fn times_of(table: &Table, batches: &[RecordBatch]) -> Result<TimeRange> {
    batches.iter().try_fold(TimeRange::EMPTY, |all, batch| {
        Ok(times(&table.shape, batch)?
            .into_iter()
            .fold(all, |all, time| TimeRange { min: all.min.min(time), max: all.max.max(time) }))
    })
}
