//! Reads stored rows by the ids of their table and columns, so that later DDL does not matter.
//! The caller checks privileges.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::Arc;

use cluster::{
    Cluster, KeyRange, ReadFrom, ReadOptions, ReadView, Scan, ScanColumn, ScanRequest,
    SeriesFilter, TableSnapshot,
};
use datafusion::arrow::array::{Array, AsArray, RecordBatch, new_null_array};
use datafusion::arrow::compute::interleave;
use datafusion::arrow::datatypes::TimestampNanosecondType;
use execution::storage_error::storage_error;
use expressions::functions::stored::from_stored;
use model::points::PointsColumn;
use model::time::MICROSECOND_NS;
use model::{Column, ColumnKind, Points, SeriesKey, TableSchema, TimeRange, series_key};
use ordinary_tables::key::space_prefix;
use ordinary_tables::row::{StoredRow, decode_rows};
use runtime::database::threads::beside_the_network;
use session::write::change::keys;
use values::error::Result;

use crate::change::{column, take_rows};
use crate::row_ids;

const PAGE_ROWS: usize = 8_192;

/// The batch and the row of each series and time. Batch 0 means that there is none.
type Places = HashMap<(Vec<u8>, i64), (usize, usize)>;

/// The rows of a table in a snapshot. Those of a series come together, in the order of time.
pub(crate) struct TableScan {
    table: Arc<TableSchema>,
    series: VecDeque<Scan>,
    ordinary: Option<(TableSnapshot, KeyRange)>,
    /// Whether the rows of an ordinary table come with their ids.
    pub(crate) has_row_ids: bool,
}

impl TableScan {
    pub(crate) async fn open(
        cluster: &Cluster,
        view: &ReadView,
        table: &Arc<TableSchema>,
        times: TimeRange,
    ) -> Result<Self> {
        let mut scan = Self {
            table: Arc::clone(table),
            series: VecDeque::new(),
            ordinary: None,
            has_row_ids: false,
        };
        if let Some(ordinary) = table.ordinary() {
            let snapshot =
                cluster.table_snapshot(table.database, Some(view)).await.map_err(storage_error)?;
            scan.ordinary =
                Some((snapshot, KeyRange::prefix(&space_prefix(table.id, ordinary.rows))));
        } else {
            scan.series =
                open_series(cluster, Some(view), table, times, SeriesFilter::default()).await?;
        }
        Ok(scan)
    }

    pub(crate) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        if let Some(((snapshot, range), definition)) =
            self.ordinary.take().zip(self.table.ordinary())
        {
            let page = snapshot.scan(&range, PAGE_ROWS).await.map_err(storage_error)?;
            self.ordinary = page
                .entries
                .last()
                .filter(|_| !page.is_last)
                .map(|(key, _)| (snapshot, range.after(key)));
            let rows =
                page.entries.into_iter().map(StoredRow::of_entry).collect::<Result<Vec<_>>>()?;
            let decoded = decode_rows(definition, &rows)?;
            return Ok(Some(if self.has_row_ids {
                row_ids::add_column(&decoded, &rows)?
            } else {
                decoded
            }));
        }
        next_stored(&mut self.series).await?.map(|rows| declared(&self.table, &rows)).transpose()
    }
}

/// Adds the fields that a write does not name, as the table has them now. If they have changed since,
/// a later change sends them again. New rows get NULL. Returns for each row whether it is gone.
pub(crate) async fn complete(
    cluster: &Cluster,
    table: &TableSchema,
    points: &mut Points,
    is_new: &[bool],
) -> Result<Vec<bool>> {
    let is_named = |column: &Column| points.fields.iter().any(|field| field.id == column.id);
    let missing: Vec<_> = table.fields().filter(|(column, _)| !is_named(column)).collect();
    if missing.is_empty() || is_new.iter().all(|is_new| *is_new) {
        return Ok(vec![false; points.rows()]);
    }
    let old = points.select(
        &(0..)
            .zip(is_new)
            .filter(|(_, is_new)| !**is_new)
            .map(|(row, _)| row)
            .collect::<Vec<u32>>(),
    );
    let mut places: Places =
        keys(&old).map(|(series, time)| ((series.to_vec(), time), (0, 0))).collect();
    let (mut scans, mut found) = (
        open_series(cluster, None, table, old.time_range(), filter_of(table, &old)).await?,
        Vec::new(),
    );
    while let Some(batch) = next_stored(&mut scans).await? {
        found.extend(pick(table, &batch, found.len() + 1, &mut places, |_, time| Some(time))?);
    }
    let places: Vec<_> = keys(points)
        .map(|(series, time)| places.get(&(series.to_vec(), time)).copied().unwrap_or_default())
        .collect();
    for (field, value_type) in missing {
        let null = new_null_array(&value_type.arrow(), 1);
        let arrays =
            [Ok(&null)].into_iter().chain(found.iter().map(|batch| column(batch, &field.name)));
        let arrays =
            arrays.map(|array| array.map(AsRef::as_ref)).collect::<Result<Vec<&dyn Array>>>()?;
        points.fields.push(PointsColumn {
            id: field.id,
            value_type,
            values: interleave(&arrays, &places)?,
        });
    }
    Ok(places.iter().zip(is_new).map(|((batch, _), is_new)| *batch == 0 && !is_new).collect())
}

/// Returns the indexes of those deleted rows whose series has another row in their microsecond now,
/// each with the last such row.
pub(crate) async fn neighbours(
    cluster: &Cluster,
    table: &TableSchema,
    deleted: &Points,
) -> Result<Vec<(usize, RecordBatch)>> {
    let start = |time: i64| time.saturating_sub(time.rem_euclid(MICROSECOND_NS));
    let own: HashSet<_> = keys(deleted).collect();
    let mut places: Places =
        keys(deleted).map(|(series, time)| ((series.to_vec(), start(time)), (0, 0))).collect();
    let TimeRange { min, max } = deleted.time_range();
    let times = TimeRange { min: start(min), max: max.saturating_add(MICROSECOND_NS) };
    let (mut scans, mut found) =
        (open_series(cluster, None, table, times, filter_of(table, deleted)).await?, Vec::new());
    while let Some(batch) = next_stored(&mut scans).await? {
        // A row with a deleted key was written later, and comes with its own cut.
        let time_of_key =
            |series: &[u8], time| (!own.contains(&(series, time))).then(|| start(time));
        if let Some(rows) = pick(table, &batch, found.len() + 1, &mut places, time_of_key)? {
            found.push(declared(table, &rows)?);
        }
    }
    let rows = keys(deleted).enumerate().filter_map(|(at, (series, time))| {
        let (batch, row) = *places.get(&(series.to_vec(), start(time)))?;
        Some((at, found[batch.checked_sub(1)?].slice(row, 1)))
    });
    Ok(rows.collect())
}

/// Gives stored rows the types that queries give.
fn declared(table: &TableSchema, stored: &RecordBatch) -> Result<RecordBatch> {
    let schema = values::declared::schema(table);
    let columns = stored
        .columns()
        .iter()
        .zip(schema.fields())
        .map(|(values, field)| Ok(from_stored(values, field.data_type())?));
    let columns = columns.collect::<Result<_>>()?;
    Ok(RecordBatch::try_new(schema, columns)?)
}

/// Returns a filter that passes at least the series of some rows.
fn filter_of(table: &TableSchema, points: &Points) -> SeriesFilter {
    let terms = table.tags().map(|tag| {
        let values: BTreeSet<_> = points
            .series
            .iter()
            .map(|key| series_key::tag(key, tag.id).map(str::to_owned))
            .collect();
        (tag.id, values.into_iter().collect())
    });
    SeriesFilter { terms: terms.collect(), tests: Vec::new() }
}

/// Returns the stored rows whose keys are wanted, and notes their places.
fn pick(
    table: &TableSchema,
    batch: &RecordBatch,
    number: usize,
    places: &mut Places,
    time_of_key: impl Fn(&[u8], i64) -> Option<i64>,
) -> Result<Option<RecordBatch>> {
    let tags = table.tags().map(|tag| Ok((tag.id, column(batch, &tag.name)?.as_string::<i32>())));
    let mut tags = tags.collect::<Result<Vec<_>>>()?;
    tags.sort_unstable_by_key(|(id, _)| *id);
    let times = column(batch, table.time_name())?.as_primitive::<TimestampNanosecondType>();
    let (mut key, mut rows) = ((Vec::new(), 0), Vec::new());
    for (row, time) in times.values().iter().enumerate() {
        key.0.clear();
        SeriesKey::encode_into(
            &mut key.0,
            table.id,
            tags.iter().map(|(id, texts)| (*id, texts.is_valid(row).then(|| texts.value(row)))),
        );
        let Some(time) = time_of_key(&key.0, *time) else { continue };
        key.1 = time;
        if let Some(place) = places.get_mut(&key) {
            *place = (number, rows.len());
            rows.push(row as u32);
        }
    }
    (!rows.is_empty()).then(|| take_rows(batch, rows)).transpose()
}

async fn open_series(
    cluster: &Cluster,
    view: Option<&ReadView>,
    table: &TableSchema,
    times: TimeRange,
    filter: SeriesFilter,
) -> Result<VecDeque<Scan>> {
    let columns = table.columns.iter().map(|column| match column.kind {
        ColumnKind::Time => ScanColumn::Time,
        ColumnKind::Tag => ScanColumn::Tag(column.id),
        ColumnKind::Field(value_type) => ScanColumn::Field(column.id, value_type),
    });
    let request = ScanRequest {
        table: table.id,
        columns: columns.collect(),
        schema: table.arrow(),
        times,
        filter,
        values: Vec::new(),
        lookups: Vec::new(),
        order: table.tags().map(|tag| tag.id).collect(),
    };
    let options = ReadOptions { from: ReadFrom::Leader, held: &[], view };
    let scans =
        cluster.scan_with(table.database, &request, options).await.map_err(storage_error)?;
    Ok(scans.parts.into_iter().map(|part| part.scan).collect())
}

async fn next_stored(scans: &mut VecDeque<Scan>) -> Result<Option<RecordBatch>> {
    tokio::task::yield_now().await;
    while let Some(scan) = scans.front_mut() {
        match beside_the_network(|| scan.next_batch()).map_err(storage_error)? {
            None => drop(scans.pop_front()),
            batch => return Ok(batch),
        }
    }
    Ok(None)
}
