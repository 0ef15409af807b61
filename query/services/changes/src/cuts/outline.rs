//! The changes of a cut that name no rows: deletes by time and tags, the values of new columns, and DDL.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use cluster::RecordedChange;
use datafusion::arrow::array::UInt32Array;
use datafusion::arrow::compute::take;
use model::points::PointsColumn;
use model::{ColumnId, Points, ReplicaSetId, TableId, TimeRange, series_key};
use session::state::hidden_rows::hidden_times;
use session::write::change::keys;
use values::error::Result;

use super::tables::CutTables;
use crate::change::{Action, Change, RangeDelete, Table, joined};
use crate::expired::{expired_times, unrecorded_times, without};

#[derive(Default)]
pub(super) struct Outline {
    records_count: usize,
    /// Counts deletes and redefined tables, whether or not they are wanted.
    seqs_count: u64,
    written: HashSet<TableId>,
    /// The tables of which rows are deleted.
    deleted: HashSet<TableId>,
    /// The number of each delete, and its part in each replica set.
    deletes: HashMap<Arc<Matching>, (u64, Vec<DeletePart>)>,
    /// The times that have expired so far in this cut.
    expired: HashMap<(ReplicaSetId, TableId), Vec<TimeRange>>,
    /// The index up to which a table has got only the rows of its original.
    copied: HashMap<(ReplicaSetId, TableId), usize>,
    /// What becomes of the rows of records before some index.
    later: HashMap<(ReplicaSetId, TableId), Vec<(usize, Effect)>>,
}

#[derive(PartialEq, Eq, Hash)]
struct Matching {
    table: TableId,
    terms: Vec<(ColumnId, Vec<Option<String>>)>,
    times: TimeRange,
}

/// One record of a delete.
struct DeletePart {
    /// Its times within the bucket, without the expired ones.
    times: Vec<TimeRange>,
    /// Whether the table has expired times that it must spare.
    spares: bool,
}

enum Effect {
    /// A delete, with the times for which it is sent.
    Delete(Arc<Matching>, Vec<TimeRange>),
    Fill(PointsColumn),
}

impl Outline {
    /// Takes the next record of the cut.
    pub(super) fn note(
        &mut self,
        set: ReplicaSetId,
        change: &RecordedChange,
        time_ns: i64,
        tables: &mut CutTables,
    ) {
        let index = self.records_count;
        self.records_count += 1;
        match change {
            RecordedChange::Write { points, .. } => _ = self.written.insert(points.table),
            RecordedChange::DeleteRows(points) => {
                self.deleted.insert(points.table);
                let Some(table) = tables.get(points.table) else { return };
                if !table.wanted.deletes_rows {
                    tables.findings.trimmed.insert(points.table);
                } else if points.fields.is_empty()
                    && table.schema.keyless
                    && table.wanted.is_postgres
                {
                    // Without their fields, nothing tells how many rows these were.
                    tables.mark_stale(points.table);
                }
            }
            RecordedChange::Keys(keys) => {
                let control =
                    keys.iter().take_while(|one| one.key.starts_with(&[0; size_of::<TableId>()]));
                self.written.extend(control.filter(|one| one.former.is_none()).filter_map(|one| {
                    Some(TableId(u32::from_be_bytes(*one.key.last_chunk()?)))
                        .filter(|id| one.key == cluster::fence_key(*id))
                }));
            }
            RecordedChange::Fill { table, fill } => {
                self.later
                    .entry((set, *table))
                    .or_default()
                    .push((index, Effect::Fill(fill.0.clone())));
                if tables.get(*table).is_some_and(|it| !it.wanted.is_postgres) {
                    tables.mark_redefined(*table);
                }
            }
            RecordedChange::DeleteMatching { table, filter, times } => {
                self.seqs_count += 1;
                self.deleted.insert(*table);
                let matching =
                    Matching { table: *table, terms: filter.terms.clone(), times: *times };
                self.note_delete(set, Arc::new(matching), time_ns, tables);
            }
            RecordedChange::Expire { table, times } => {
                self.expired.entry((set, *table)).or_default().push(*times);
                tables.findings.trimmed.insert(*table);
            }
            RecordedChange::Copied { table } => {
                self.copied.insert((set, *table), index);
                // So far it has lost only rows that were then copied again.
                self.expired.remove(&(set, *table));
            }
        }
    }

    fn note_delete(
        &mut self,
        set: ReplicaSetId,
        matching: Arc<Matching>,
        time_ns: i64,
        tables: &mut CutTables,
    ) {
        let (id, index) = (matching.table, self.records_count - 1);
        let table = tables.get(id).filter(|it| match matching.is_all() {
            true => it.wanted.truncates,
            false => it.wanted.deletes_ranges,
        });
        let Some(table) = table else {
            tables.findings.trimmed.insert(id);
            return;
        };
        let mut spared = Vec::new();
        // PostgreSQL has asked for each TRUNCATE, and can spare nothing.
        if !(table.wanted.is_postgres && matching.is_all()) {
            spared = expired_times(&tables.before, &table, &tables.removals, time_ns);
            spared.extend(self.expired.get(&(set, id)).into_iter().flatten());
            if matching.terms.is_empty() && matching.times.min == i64::MIN {
                spared.extend(hidden_times(&tables.catalog, &table.schema, time_ns));
                spared.extend(unrecorded_times(&tables.catalog, &table, time_ns));
            }
        }
        let bucket = tables.catalog.replica_set(set).or(tables.before.replica_set(set));
        let reached =
            bucket.map_or(matching.times, |(bucket, _)| bucket.times.intersect(&matching.times));
        let times = without(reached, &spared);
        if times != [reached] {
            tables.findings.trimmed.insert(id);
        }
        let effect = Effect::Delete(Arc::clone(&matching), times.clone());
        self.later.entry((set, id)).or_default().push((index, effect));
        let (_, parts) = self.deletes.entry(matching).or_insert((self.seqs_count - 1, Vec::new()));
        parts.push(DeletePart { times, spares: !spared.is_empty() });
    }

    /// Returns whether the record at an index only brings a table the rows of its original.
    pub(super) fn is_copied(&self, set: ReplicaSetId, index: usize, table: TableId) -> bool {
        self.copied.get(&(set, table)).is_some_and(|end| index < *end)
    }

    /// Returns whether the cut rewrites a table without any change that the reader would miss.
    fn keeps_rows(&self, table: &Table, tables: &CutTables) -> bool {
        let is_unchanged = |old| !self.written.contains(&old) && !self.deleted.contains(&old);
        self.copied.keys().any(|(_, id)| *id == table.schema.id)
            && tables.equal_original(table).is_some_and(is_unchanged)
    }

    /// Returns the changes that come before all rows, and marks the tables that are stale.
    pub(super) fn finish(&mut self, tables: &mut CutTables) -> Vec<Change> {
        let mut changes = Vec::new();
        for id in tables.redefined() {
            if let Some(table) = tables.get(id)
                && !self.keeps_rows(&table, tables)
                && tables.compare(&table, self.written.contains(&id))
                && table.wanted.truncates
            {
                let action = Action::DeleteRange(RangeDelete {
                    is_truncate: true,
                    ..RangeDelete::default()
                });
                changes.push(Change { table, seq: self.seqs_count, action });
            }
            self.seqs_count += 1;
        }
        for (matching, (seq, parts)) in self.deletes.drain() {
            let Some(table) = tables.get(matching.table) else { continue };
            match matching.named(&table, &parts, tables) {
                Some(delete) if delete.times.is_empty() => {}
                Some(delete) if delete.is_truncate || !table.wanted.is_postgres => {
                    changes.push(Change { table, seq, action: Action::DeleteRange(delete) })
                }
                _ => tables.mark_stale(matching.table),
            }
        }
        changes.sort_unstable_by_key(|change| change.seq);
        changes
    }

    pub(super) fn first_row_seq(&self) -> u64 {
        self.seqs_count
    }

    /// Does to the rows of the record at an index what later deletes and fills of its set do.
    pub(super) fn anticipate(
        &self,
        set: ReplicaSetId,
        index: usize,
        points: &mut Points,
        is_new: &mut Vec<bool>,
    ) -> Result<()> {
        for (_, effect) in
            self.later.get(&(set, points.table)).into_iter().flatten().filter(|(at, _)| *at > index)
        {
            match effect {
                Effect::Delete(matching, times)
                    if matching.times.overlaps(&points.time_range()) =>
                {
                    let is_sent = |time| times.iter().any(|range| range.contains(time));
                    let staying = (0..)
                        .zip(keys(points))
                        .filter(|(_, (series, time))| !(is_sent(*time) && matching.has(series)));
                    let rows: Vec<u32> = staying.map(|(row, _)| row).collect();
                    *is_new = rows.iter().map(|row| is_new[*row as usize]).collect();
                    *points = points.select(&rows);
                }
                Effect::Delete(..) => {}
                Effect::Fill(field) => fill(points, field)?,
            }
        }
        Ok(())
    }

    /// Gives deleted rows the values of the columns that are added later in the cut. A subscriber has
    /// filled those already, and finds a row without a key by all its values.
    pub(super) fn fill_deleted(
        &self,
        set: ReplicaSetId,
        index: usize,
        points: &mut Points,
    ) -> Result<()> {
        for (at, effect) in self.later.get(&(set, points.table)).into_iter().flatten() {
            if let Effect::Fill(field) = effect
                && *at > index
            {
                fill(points, field)?;
            }
        }
        Ok(())
    }
}

impl Matching {
    fn is_all(&self) -> bool {
        self.terms.is_empty() && self.times == TimeRange::ALL
    }

    fn has(&self, series: &[u8]) -> bool {
        self.terms.iter().all(|(tag, values)| {
            let own = series_key::tag(series, *tag);
            values.iter().any(|value| value.as_deref() == own)
        })
    }

    /// Returns `None` if one of its tags is gone.
    fn named(
        &self,
        table: &Table,
        parts: &[DeletePart],
        tables: &CutTables,
    ) -> Option<RangeDelete> {
        let times = joined(parts.iter().flat_map(|part| part.times.clone()).collect());
        // A bucket that came while the statement ran has kept its rows.
        let buckets = tables.before.buckets(table.schema.database, TimeRange::ALL);
        let is_truncate = self.is_all()
            && parts.iter().all(|part| !part.spares)
            && buckets.iter().all(|bucket| times.iter().any(|range| range.overlaps(&bucket.times)));
        let mut delete = RangeDelete { times, is_truncate, ..RangeDelete::default() };
        for (id, values) in &self.terms {
            let name = &table.schema.tags().find(|tag| tag.id == *id)?.name;
            delete
                .terms
                .entry(name.clone())
                .or_insert_with(|| values.clone())
                .retain(|value| values.contains(value));
        }
        Some(delete)
    }
}

fn fill(points: &mut Points, field: &PointsColumn) -> Result<()> {
    let values = take(&field.values, &UInt32Array::from_value(0, points.rows()), None)?;
    points.fields.push(PointsColumn { values, ..field.clone() });
    Ok(())
}
