//! Keeps the rows that a table has dropped in files of their own, beside those of its present rows.
//!
//! A day can so go on changing after some of it has expired. A file is read back only if a drop
//! divides it, or if late rows lie within its times.

use std::collections::{BTreeSet, HashSet};

use arrow::array::{ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchReader};
use arrow::compute::{cast, filter_record_batch};
use arrow::datatypes::{DataType, TimeUnit, TimestampNanosecondType};
use arrow::row::{RowConverter, SortField};
use model::TimeRange;
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use parquet::arrow::arrow_reader::ParquetRecordBatchReader;

use crate::Result;
use crate::data::parquet_writer;
use crate::state::DataFile;
use crate::table::Run;

const BATCH_ROWS: usize = 8_192;
/// The most keys of late rows that are compared at a time.
const KEYS_MAX: usize = 1 << 19;

/// The bytes of a row's key; `None` if it has a NULL, which equals nothing unless the key is the whole row.
type Key = Option<Box<[u8]>>;

impl Run {
    /// Marks the rows within some times as expired. Returns the days whose other rows must be written again.
    ///
    /// # Errors
    /// A file that cannot be read; what the store says.
    pub async fn expire(&mut self, ranges: &[TimeRange]) -> Result<BTreeSet<i64>> {
        let mut days = BTreeSet::new();
        for mut file in std::mem::take(&mut self.state.files) {
            let times = file.times.map(|(_, times)| times).filter(|_| !file.is_expired());
            let Some(times) = times.filter(|times| ranges.iter().any(|one| one.overlaps(times)))
            else {
                self.state.files.push(file);
                continue;
            };
            days.insert(file.day);
            file.expired = Some(file.version);
            let is_within = |time: &i64| Some(ranges.iter().any(|one| one.contains(*time)));
            let kept = match ranges.iter().any(|one| one.covers(&times)) {
                true => Some(file),
                false => {
                    self.filtered(file, &|_, times| Ok(times.iter().map(is_within).collect()))
                        .await?
                }
            };
            self.state.files.extend(kept);
        }
        Ok(days)
    }

    /// Removes the expired rows that equal a row of this run in the columns at some places.
    ///
    /// # Errors
    /// As [`Self::expire`].
    pub async fn replace_expired(&mut self, key: &[usize]) -> Result<()> {
        let files = &self.state.files;
        let new = files.iter().filter(|file| file.version == self.version && !file.is_expired());
        let late: Vec<_> =
            new.filter(|new| files.iter().any(|old| is_late_for(new, old))).cloned().collect();
        for late in late {
            let met =
                Vec::from_iter(self.state.files.extract_if(.., |old| is_late_for(&late, old)));
            for old in met {
                let kept = self.without_rows_of(old, &late, key).await?;
                self.state.files.extend(kept);
            }
        }
        Ok(())
    }

    async fn without_rows_of(
        &self,
        mut old: DataFile,
        late: &DataFile,
        key: &[usize],
    ) -> Result<Option<DataFile>> {
        let (is_row, mut key) = (key.len() == self.schema.fields().len(), key.to_vec());
        if is_row {
            // A row is the same one with a column that was added since.
            let fields = RecordBatch::new_empty(self.read(&old).await?.schema());
            key.retain(|at| column_of(&fields, self.fields[*at].id).is_some());
        }
        let (mut batches, mut keys) = (self.read(late).await?.peekable(), HashSet::new());
        while let Some(batch) = batches.next() {
            keys.extend(self.keys_of(&batch?, &key, is_row)?.into_iter().flatten());
            if keys.len() < KEYS_MAX && batches.peek().is_some() {
                continue;
            }
            let keys = std::mem::take(&mut keys);
            let stays = |own: Key| Some(own.is_none_or(|own| !keys.contains(&own)));
            let staying = |rows: &RecordBatch, _: &[i64]| {
                Ok(self.keys_of(rows, &key, is_row)?.into_iter().map(stays).collect())
            };
            let Some(kept) = self.filtered(old, &staying).await? else { return Ok(None) };
            old = kept;
        }
        Ok(Some(old))
    }

    /// Returns the keys of the rows of a file, in the present types of their fields.
    fn keys_of(&self, rows: &RecordBatch, key: &[usize], is_row: bool) -> Result<Vec<Key>> {
        let mut columns = Vec::new();
        for at in key {
            let Some(values) = column_of(rows, self.fields[*at].id) else {
                return Ok(vec![None; rows.num_rows()]);
            };
            columns.push(cast(values, self.schema.field(*at).data_type())?);
        }
        let types = columns.iter().map(|values| SortField::new(values.data_type().clone()));
        let keys = RowConverter::new(types.collect())?.convert_columns(&columns)?;
        let is_whole = |row: usize| is_row || columns.iter().all(|values| values.is_valid(row));
        Ok((0..rows.num_rows())
            .map(|row| is_whole(row).then(|| keys.row(row).as_ref().into()))
            .collect())
    }

    /// Returns a file with the chosen rows of another, if there are any.
    async fn filtered(&self, file: DataFile, choose: &Choice<'_>) -> Result<Option<DataFile>> {
        let Some((time_field, _)) = file.times else { return Ok(Some(file)) };
        let batches = self.read(&file).await?;
        let (mut writer, mut rows, mut range) =
            (parquet_writer(&batches.schema())?, 0, TimeRange::EMPTY);
        for batch in batches {
            let batch = batch?;
            let timeless = || self.directory.foreign(format!("{} has no time column", file.name));
            let times = column_of(&batch, time_field).ok_or_else(timeless)?;
            let times = cast(times, &DataType::Timestamp(TimeUnit::Nanosecond, None))?;
            let times = times.as_primitive::<TimestampNanosecondType>().values();
            let chosen = choose(&batch, times)?;
            for row in chosen.values().set_indices() {
                range = range.hull(&TimeRange { min: times[row], max: times[row] });
                rows += 1;
            }
            writer.write(&filter_record_batch(&batch, &chosen)?)?;
        }
        if rows == 0 || rows == file.rows {
            return Ok((rows > 0).then_some(file));
        }
        let (content, name) = (writer.into_inner()?, self.next_file_name());
        let (bytes, times) = (content.len() as u64, Some((time_field, range)));
        self.directory.put(&name, content).await?;
        Ok(Some(DataFile { rows, bytes, name, version: self.version, times, ..file }))
    }

    async fn read(&self, file: &DataFile) -> Result<ParquetRecordBatchReader> {
        Ok(ParquetRecordBatchReader::try_new(self.directory.get(&file.name).await?, BATCH_ROWS)?)
    }
}

/// Tells of each row of a batch, given with its times, whether it stays.
type Choice<'a> = dyn Fn(&RecordBatch, &[i64]) -> Result<BooleanArray> + Sync + 'a;

fn is_late_for(new: &DataFile, old: &DataFile) -> bool {
    old.is_expired() && new.times.zip(old.times).is_some_and(|(new, old)| new.1.overlaps(&old.1))
}

fn column_of(rows: &RecordBatch, field: i64) -> Option<&ArrayRef> {
    let id = field.to_string();
    let mut fields = rows.schema_ref().fields().iter();
    Some(
        rows.column(
            fields.position(|one| one.metadata().get(PARQUET_FIELD_ID_META_KEY) == Some(&id))?,
        ),
    )
}
