//! Reads cuts as changes of named rows.
//!
//! A cut comes set by set, and a delete by time and tags is in each of its sets. Repeated at a receiver,
//! it would remove what the sets before had written after it. So `outline` looks through a cut first:
//! such deletes are sent once, at the start, and the rows that they would have removed are left out.
//! A small cut is kept in memory meanwhile, and a large one is read twice.

mod ordinary;
mod outline;
mod tables;

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cluster::{ChangeLog, Cluster, Cut, CutStream, RecordedChange, changes_of};
use execution::storage_error::storage_error;
use meta::{Catalog, Reader, ReaderUpdate};
use model::{Points, ReplicaSetId};
use session::write::expired::{are_late, without_put_back};
use session::write::returned::rows_of;
use values::error::{Error, Result};

use self::outline::Outline;
use self::tables::{CutTables, Findings};
use crate::change::{Action, Change, RowOperation, Rows, Selection, Table, project};
use crate::scan::{complete, neighbours};
use crate::shape::TableKind;

/// The largest cut that is read only once.
const HELD_BYTES_MAX: u64 = 16 << 20;

/// A cut whose changes are being read.
pub(crate) struct OpenCut {
    pub(crate) number: u64,
    pub(crate) time_ns: i64,
    pub(crate) before: Arc<Catalog>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) findings: Findings,
}

/// After an error, or a dropped future, it must not be used again.
pub(crate) struct CutReader {
    cluster: Arc<Cluster>,
    reader: Reader,
    stream: CutStream,
    reached: u64,
    /// A cut that has come before it was asked for.
    early: Option<Cut>,
    tables: CutTables,
    outline: Outline,
    records: VecDeque<(ReplicaSetId, RecordedChange)>,
    /// Whether the stream has more records of the open cut.
    has_more: bool,
    records_count: usize,
    next_seq: u64,
    ready: VecDeque<Change>,
}

impl CutReader {
    pub(crate) async fn open(
        cluster: &Arc<Cluster>,
        reader: &Reader,
        after: u64,
        selection: Selection,
    ) -> Result<Box<Self>> {
        let stream = ChangeLog::new(cluster).read(reader, after).await.map_err(storage_error)?;
        Ok(Box::new(Self {
            cluster: Arc::clone(cluster),
            reader: reader.clone(),
            tables: CutTables::new(stream.catalog(), selection, reader.removals.clone()),
            stream,
            reached: after,
            early: None,
            outline: Outline::default(),
            records: VecDeque::new(),
            has_more: false,
            records_count: 0,
            next_seq: 0,
            ready: VecDeque::new(),
        }))
    }

    /// Returns the last cut that was opened or passed over.
    pub(crate) fn reached(&self) -> u64 {
        self.reached
    }

    /// Returns the catalog at that cut.
    pub(crate) fn catalog(&self) -> &Catalog {
        &self.tables.catalog
    }

    /// Opens the next cut, unless it is after `last` or takes longer than `wait`. All changes of the
    /// previous one must have been read.
    pub(crate) async fn next_cut(&mut self, last: u64, wait: Duration) -> Result<Option<OpenCut>> {
        if self.early.is_none() {
            self.early = self.stream.next_cut(wait).await.map_err(storage_error)?;
        }
        let Some(cut) = self.early.take_if(|cut| cut.number <= last) else {
            self.reached = self.stream.reached().min(last);
            return Ok(None);
        };
        self.tables.enter(&cut);
        (self.outline, self.records_count, self.has_more) =
            (Outline::default(), 0, cut.bytes > HELD_BYTES_MAX);
        while let Some(records) = self.fetch().await? {
            // Without a ledger, expiry is a delete of which only the reader's row tells.
            if !cut.before.has_expiry_ledger()
                && records
                    .iter()
                    .any(|(_, one)| matches!(one, RecordedChange::DeleteMatching { .. }))
            {
                let log = ChangeLog::new(&self.cluster);
                let now = Box::pin(log.reader(&self.reader.name)).await.map_err(storage_error)?;
                self.tables.removals = now.map(|reader| reader.removals).unwrap_or_default();
            }
            records.iter().for_each(|(set, change)| {
                self.outline.note(*set, change, cut.time_ns, &mut self.tables)
            });
            if !self.has_more {
                self.records.extend(records);
            }
        }
        if self.has_more {
            Box::pin(self.rewind(cut.number)).await?;
        }
        self.ready = self.outline.finish(&mut self.tables).into();
        (self.reached, self.next_seq) = (cut.number, self.outline.first_row_seq());
        Ok(Some(OpenCut {
            number: cut.number,
            time_ns: cut.time_ns,
            before: cut.before,
            catalog: cut.catalog,
            findings: std::mem::take(&mut self.tables.findings),
        }))
    }

    /// Returns the next change of the open cut. Deletes of ranges come first.
    pub(crate) async fn next_change(&mut self) -> Result<Option<Change>> {
        while self.ready.is_empty() {
            if let Some((set, change)) = self.records.pop_front() {
                self.name(set, change).await?;
                self.records_count += 1;
                tokio::task::coop::consume_budget().await;
            } else if self.has_more
                && let Some(records) = self.fetch().await?
            {
                self.records.extend(records);
            } else {
                self.has_more = false;
                break;
            }
        }
        Ok(self.ready.pop_front())
    }

    async fn fetch(&mut self) -> Result<Option<Vec<(ReplicaSetId, RecordedChange)>>> {
        let Some(found) = Box::pin(self.stream.next_records()).await.map_err(storage_error)? else {
            return Ok(None);
        };
        let mut all = Vec::new();
        for record in &found.records {
            all.extend(
                changes_of(record)
                    .map_err(storage_error)?
                    .into_iter()
                    .map(|change| (found.set, change)),
            );
        }
        Ok(Some(all))
    }

    async fn rewind(&mut self, number: u64) -> Result<()> {
        self.stream = ChangeLog::new(&self.cluster)
            .read(&self.reader, self.reached)
            .await
            .map_err(storage_error)?;
        match self.stream.next_cut(Duration::from_secs(10)).await.map_err(storage_error)? {
            Some(cut) if cut.number == number => Ok(()),
            _ => Err(Error::internal(format!("cut {number} cannot be read again"))),
        }
    }

    async fn name(&mut self, set: ReplicaSetId, change: RecordedChange) -> Result<()> {
        let seq = self.next_seq;
        match change {
            RecordedChange::Keys(keys) => {
                self.next_seq += ordinary::SEQS_PER_KEY * keys.len() as u64;
                self.ready.extend(ordinary::changes(&keys, seq, &mut self.tables)?);
            }
            RecordedChange::DeleteRows(mut points) => {
                self.next_seq += points.rows() as u64;
                let Some(table) = self.tables.get(points.table) else { return Ok(()) };
                let operation = delete_operation(&self.tables.catalog, &table, &points);
                self.outline.fill_deleted(set, self.records_count, &mut points)?;
                let runs = Box::pin(deleted(&self.cluster, &table, points, operation)).await?;
                if runs.iter().any(|(_, rows)| !rows.operation.deletes()) {
                    Box::pin(self.note_look_ahead(&table)).await?;
                }
                self.push_runs(&table, seq, runs);
            }
            RecordedChange::Write { mut points, mut is_new } => {
                self.next_seq += points.rows() as u64;
                let Some(table) = self.tables.get(points.table) else { return Ok(()) };
                if self.outline.is_copied(set, self.records_count, points.table) {
                    return Ok(());
                }
                self.outline.anticipate(set, self.records_count, &mut points, &mut is_new)?;
                let may_be_kept = may_be_kept(&self.tables.catalog, &table, &points);
                let mut runs = Box::pin(written(&self.cluster, &table, points, is_new)).await?;
                if may_be_kept || (merges_rows(&table) && self.reached <= self.reader.ahead) {
                    runs.iter_mut().for_each(|(_, rows)| rows.is_new.fill(false));
                }
                self.push_runs(&table, seq, runs);
            }
            RecordedChange::DeleteMatching { .. }
            | RecordedChange::Fill { .. }
            | RecordedChange::Expire { .. }
            | RecordedChange::Copied { .. } => {}
        }
        Ok(())
    }

    /// Stores that a row of the present was sent early, so that no row up to now counts as new.
    async fn note_look_ahead(&mut self, table: &Table) -> Result<()> {
        let log = ChangeLog::new(&self.cluster);
        self.reader.ahead = log.cut_now(&[table.schema.database]).await.map_err(storage_error)?;
        let update = ReaderUpdate { ahead: Some(self.reader.ahead), ..ReaderUpdate::default() };
        log.update_reader(&self.reader, update).await.map_err(storage_error)
    }

    fn push_runs(&mut self, table: &Arc<Table>, first_seq: u64, runs: Vec<(usize, Rows)>) {
        self.ready.extend(runs.into_iter().map(|(start, rows)| Change {
            table: Arc::clone(table),
            seq: first_seq + start as u64,
            action: Action::Rows(rows),
        }));
    }
}

/// Returns how to send deleted rows. At expired times, the destination has others that must stay.
fn delete_operation(catalog: &Catalog, table: &Table, rows: &Points) -> RowOperation {
    let has_values = table.schema.keyless && !table.wanted.is_postgres && !rows.fields.is_empty();
    match catalog.database_by_id(table.schema.database) {
        Some(database) if has_values && are_late(database, rows) => RowOperation::DeleteEqual,
        _ => RowOperation::Delete,
    }
}

/// Returns whether the reader inserts and deletes one row for all of a series in a microsecond.
fn merges_rows(Table { wanted, shape, .. }: &Table) -> bool {
    wanted.is_postgres
        && wanted.inserts
        && wanted.deletes_rows
        && shape.kind == TableKind::Series
        && !shape.is_keyless
}

/// Returns whether PostgreSQL may still have the keys of new rows, because they have only expired
/// here. They return when chunks are loaded again, or a partition is attached again.
fn may_be_kept(catalog: &Catalog, table: &Table, rows: &Points) -> bool {
    let Table { wanted, shape, schema, .. } = table;
    let dropped = catalog.database_by_id(schema.database).map(|one| one.expired.dropped(schema.id));
    wanted.is_postgres
        && wanted.inserts
        && wanted.updates
        && wanted.deletes_rows
        && !shape.is_keyless
        && dropped.unwrap_or_default().iter().any(|one| one.times.overlaps(&rows.time_range()))
}

/// Returns deleted rows in runs, each after the index of its first. PostgreSQL has one row for all
/// of a microsecond, so that is replaced if another of them is left.
async fn deleted(
    cluster: &Cluster,
    table: &Table,
    points: Points,
    operation: RowOperation,
) -> Result<Vec<(usize, Rows)>> {
    let left = if merges_rows(table) {
        neighbours(cluster, &table.schema, &points).await?
    } else {
        Vec::new()
    };
    let all = Rows::new(operation, rows_of(&table.schema, &[points])?);
    let (mut runs, mut start) = (Vec::new(), 0);
    for (row, batch) in left {
        runs.push((start, all.slice(start, row - start)));
        runs.push((row, Rows::new(RowOperation::Upsert, batch)));
        start = row + 1;
    }
    runs.push((start, all.slice(start, all.len() - start)));
    Ok(runs)
}

/// Returns the rows of a write in runs, each after the index of its first.
async fn written(
    cluster: &Cluster,
    table: &Table,
    mut points: Points,
    is_new: Vec<bool>,
) -> Result<Vec<(usize, Rows)>> {
    let schema = &table.schema;
    if schema.keyless {
        let points = without_put_back(points);
        if points.rows() == 0 {
            return Ok(Vec::new());
        }
        return Ok(vec![(0, Rows::new(RowOperation::Insert, rows_of(schema, &[points])?))]);
    }
    let is_named = |id| points.fields.iter().any(|field| field.id == id);
    let omitted: HashSet<_> = schema
        .fields()
        .filter(|(field, _)| !is_named(field.id))
        .map(|(field, _)| &field.name)
        .collect();
    let is_partial = match table.wanted.whole_rows {
        true => complete(cluster, schema, &mut points, &is_new).await?,
        false => vec![true; points.rows()],
    };
    let all = Rows { operation: RowOperation::Upsert, batch: rows_of(schema, &[points])?, is_new };
    let (mut runs, mut start) = (Vec::new(), 0);
    for run in is_partial.chunk_by(|a, b| a == b) {
        let rows = all.slice(start, run.len());
        if !run[0] {
            runs.push((start, rows));
        } else if !(table.wanted.whole_rows && gets_all_removals(cluster, table)) {
            runs.push((
                start,
                Rows { batch: project(&rows.batch, |name| !omitted.contains(name))?, ..rows },
            ));
        }
        start += run.len();
    }
    Ok(runs)
}

/// Returns whether the reader will get the delete of each row that is gone, and so needs no earlier write of it.
fn gets_all_removals(cluster: &Cluster, table: &Table) -> bool {
    let (catalog, wanted) = (cluster.catalog(), table.wanted);
    wanted.deletes_rows
        && wanted.deletes_ranges
        && wanted.truncates
        && catalog
            .database_by_id(table.schema.database)
            .is_some_and(|it| !it.expires_rows() && it.expired.removed(table.schema.id).is_empty())
        && catalog.table_by_id(table.schema.id).is_some_and(|now| now.drop_after().is_none())
}
