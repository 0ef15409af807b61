//! Rows of a series table by their keys: read from the leaders without a query, then changed as
//! storage would change them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use cluster::{Cluster, ReadFrom, Scan, ScanColumn, ScanRequest, SeriesFilter};
use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::datatypes::TimestampNanosecondType;
use datafusion::arrow::record_batch::RecordBatch;
use execution::storage_error::storage_error;
use futures::{StreamExt, TryStreamExt, stream};
use model::points::PointsColumn;
use model::time::SECOND_NS;
use model::{Column, ColumnKind, Points, TableSchema, TimeRange, series_key};
use values::error::{Error, Result};

/// Statements whose times lie within this span share a scan.
const SHARED_SPAN_NS: i64 = SECOND_NS;
/// The most scans that are open at once.
const SCANS_AT_ONCE: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct RowKey {
    series: Box<[u8]>,
    time: i64,
}

/// One row for each key that has one.
#[derive(Debug, Default)]
pub(super) struct KeyedRows(HashMap<RowKey, Points>);

/// The keys that one scan looks for.
struct Search {
    table: Arc<TableSchema>,
    times: TimeRange,
    /// The series of each time.
    series: HashMap<i64, HashSet<Box<[u8]>>>,
}

pub(super) fn keys(points: &Points) -> impl Iterator<Item = RowKey> {
    let rows = points.row_series.iter().zip(&points.times);
    rows.map(|(series, time)| RowKey {
        series: points.series[*series as usize].clone(),
        time: *time,
    })
}

impl KeyedRows {
    /// Reads the rows that have the keys of some statements.
    pub(super) async fn read(
        cluster: &Cluster,
        table: &Arc<TableSchema>,
        wanted: Vec<&HashSet<RowKey>>,
    ) -> Result<Self> {
        let reads: Vec<_> = searches(table, wanted)
            .into_iter()
            .map(|search| Box::pin(search.run(cluster)))
            .collect();
        let (mut reads, mut rows) =
            (stream::iter(reads).buffer_unordered(SCANS_AT_ONCE), Self::default());
        while let Some(found) = reads.try_next().await? {
            rows.0.extend(found.0);
        }
        Ok(rows)
    }

    pub(super) fn of(&self, keys: &HashSet<RowKey>) -> Vec<Points> {
        keys.iter().filter_map(|key| self.0.get(key).cloned()).collect()
    }

    /// Adds rows. One that is there keeps the fields that they do not name.
    pub(super) fn write(&mut self, points: &Points) {
        for (key, number) in keys(points).zip(0..) {
            let mut row = points.select(&[number]);
            let old = self.0.remove(&key).into_iter().flat_map(|old| old.fields);
            row.fields.extend(old.filter(|old| points.fields.iter().all(|new| new.id != old.id)));
            self.0.insert(key, row);
        }
    }
}

fn searches(table: &Arc<TableSchema>, mut wanted: Vec<&HashSet<RowKey>>) -> Vec<Search> {
    let times_of = |keys: &HashSet<RowKey>| {
        keys.iter().fold(TimeRange::EMPTY, |all, key| {
            all.hull(&TimeRange { min: key.time, max: key.time })
        })
    };
    wanted.sort_by_cached_key(|keys| times_of(keys).min);
    let mut searches: Vec<Search> = Vec::new();
    for keys in wanted {
        let times = times_of(keys);
        let near = searches.pop_if(|last| {
            last.times.max.max(times.max).saturating_sub(last.times.min) <= SHARED_SPAN_NS
        });
        let mut search = near.unwrap_or_else(|| Search {
            table: Arc::clone(table),
            times,
            series: HashMap::new(),
        });
        search.times = search.times.hull(&times);
        for key in keys {
            search.series.entry(key.time).or_default().insert(key.series.clone());
        }
        searches.push(search);
    }
    searches
}

impl Search {
    async fn run(self, cluster: &Cluster) -> Result<KeyedRows> {
        let request = self.request();
        let scans = cluster
            .scan(self.table.database, &request, ReadFrom::Leader)
            .await
            .map_err(storage_error)?;
        // The whole queue would wait for the store. After an error each statement runs by itself.
        if scans.is_cold {
            return Err(Error::unsupported("a commit group with cold rows"));
        }
        let mut scans: Vec<Scan> = scans.parts.into_iter().map(|part| part.scan).collect();
        scans.retain(|scan| scan.counts().series > 0);
        if scans.iter().all(Scan::reads_little) {
            return self.read(scans);
        }
        tokio::task::spawn_blocking(move || self.read(scans)).await.map_err(Error::internal)?
    }

    fn request(&self) -> ScanRequest {
        let column = |column: &Column| match column.kind {
            ColumnKind::Time => ScanColumn::Time,
            ColumnKind::Tag => ScanColumn::Tag(column.id),
            ColumnKind::Field(value_type) => ScanColumn::Field(column.id, value_type),
        };
        let term = |tag: &Column| {
            let series = self.series.values().flatten();
            let values: BTreeSet<_> = series.map(|key| series_key::tag(key, tag.id)).collect();
            (tag.id, values.into_iter().map(|value| value.map(str::to_owned)).collect())
        };
        ScanRequest {
            table: self.table.id,
            columns: self.table.columns.iter().map(column).collect(),
            schema: self.table.arrow(),
            times: self.times,
            filter: SeriesFilter {
                terms: self.table.tags().map(term).collect(),
                tests: Vec::new(),
            },
            values: Vec::new(),
            lookups: Vec::new(),
            order: self.table.tags().map(|tag| tag.id).collect(),
        }
    }

    fn read(&self, scans: Vec<Scan>) -> Result<KeyedRows> {
        let mut found = KeyedRows::default();
        for mut scan in scans {
            while let Some(batch) = scan.next_batch().map_err(storage_error)? {
                (0..batch.num_rows())
                    .filter_map(|row| self.wanted(&batch, row))
                    .for_each(|row| found.write(&row));
            }
        }
        Ok(found)
    }

    /// Returns a row of the scan if it has one of the keys.
    fn wanted(&self, batch: &RecordBatch, row: usize) -> Option<Points> {
        let columns = || self.table.columns.iter().zip(batch.columns());
        let (_, times) = columns().find(|(column, _)| column.kind == ColumnKind::Time)?;
        let time = times.as_primitive::<TimestampNanosecondType>().value(row);
        let series = self.series.get(&time)?.iter().find(|key| {
            columns().filter(|(column, _)| column.kind == ColumnKind::Tag).all(|(tag, values)| {
                let value = values.is_valid(row).then(|| values.as_string::<i32>().value(row));
                series_key::tag(key, tag.id) == value
            })
        })?;
        let fields = columns().filter_map(|(column, values)| {
            let ColumnKind::Field(value_type) = column.kind else { return None };
            Some(PointsColumn { id: column.id, value_type, values: values.slice(row, 1) })
        });
        Some(Points {
            table: self.table.id,
            keyless: false,
            series: vec![series.clone()],
            row_series: vec![0],
            times: vec![time],
            fields: fields.collect(),
        })
    }
}
