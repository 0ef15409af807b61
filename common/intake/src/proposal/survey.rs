//! Gathers what the values of each column of a file are like.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use arrow::array::{Array, AsArray, RecordBatch, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Schema};
use model::input_error::Result;

use crate::proposal::times::wall_time_ns;

/// Smaller numbers are neither dates such as 20240131 nor plausible times since 1970.
const TIME_NUMBER_MIN: f64 = 19_000_101.0;
/// How many rows decide whether texts are times.
const TIME_ROWS_MAX: usize = 1_000;
const TAG_VALUES_MAX: usize = 50_000;
const TAG_BYTES_MAX: usize = 128;
/// In so few rows, the values of a tag need not repeat.
const FEW_ROWS_MAX: usize = 10;

/// Rows as strings that the server reads, by column.
pub struct TextBatch(Vec<StringArray>);

impl TextBatch {
    /// Returns the schema to read a CSV or JSON file with, so that its timestamps stay as they are written.
    pub fn schema_for(columns: &[Field]) -> Schema {
        let as_read = |column: &Field| match column.data_type() {
            DataType::Timestamp(..) | DataType::Null => {
                Field::new(column.name(), DataType::Utf8, true)
            }
            _ => column.clone(),
        };
        Schema::new(columns.iter().map(as_read).collect::<Vec<_>>())
    }

    /// Converts all columns of a batch to strings.
    ///
    /// # Errors
    /// A type that has no text form.
    pub fn of(batch: &RecordBatch) -> Result<Self> {
        let mut texts = Vec::new();
        for column in batch.columns() {
            texts.push(cast(column, &DataType::Utf8)?.as_string::<i32>().clone());
        }
        Ok(Self(texts))
    }

    pub fn rows_count(&self) -> usize {
        self.0.first().map_or(0, Array::len)
    }

    pub fn cell(&self, row: usize, column: usize) -> Option<&str> {
        let values = &self.0[column];
        values.is_valid(row).then(|| values.value(row))
    }
}

/// What the rows read so far are like.
pub struct Survey {
    pub(super) fields: Vec<Field>,
    pub(super) rows: usize,
    pub(super) columns: Vec<ColumnSurvey>,
}

impl Survey {
    pub fn new(fields: &[Field]) -> Self {
        let columns = vec![ColumnSurvey::default(); fields.len()];
        Self { fields: fields.to_vec(), rows: 0, columns }
    }

    pub fn add(&mut self, batch: &TextBatch) {
        for (at, (survey, field)) in self.columns.iter_mut().zip(&self.fields).enumerate() {
            let values = (0..batch.rows_count()).filter_map(|row| batch.cell(row, at));
            values.filter(|value| !value.is_empty()).for_each(|value| survey.add(field, value));
        }
        self.rows += batch.rows_count();
    }

    pub fn rows_count(&self) -> usize {
        self.rows
    }
}

/// What all values of a column are like.
#[derive(Clone, Default)]
pub(super) struct ColumnSurvey {
    pub(super) values: usize,
    /// Hashes, up to one more than a tag may have.
    distinct: HashSet<u64>,
    has_long_value: bool,
    pub(super) has_other_than_time: bool,
    pub(super) has_other_than_clock: bool,
}

impl ColumnSurvey {
    fn add(&mut self, column: &Field, value: &str) {
        if self.values < TIME_ROWS_MAX {
            self.has_other_than_time |= !match column.data_type() {
                number if number.is_numeric() => {
                    value.parse().is_ok_and(|n: f64| n >= TIME_NUMBER_MIN)
                }
                other => other.is_temporal() || wall_time_ns(value).is_some(),
            };
            self.has_other_than_clock |=
                !value.contains(':') || wall_time_ns(&format!("2000-01-01 {value}")).is_none();
        }
        self.values += 1;
        self.has_long_value |= value.len() > TAG_BYTES_MAX;
        if may_be_tag(column) && self.distinct.len() <= TAG_VALUES_MAX {
            self.distinct.insert(hash_of([value]));
        }
    }

    pub(super) fn is_tag(&self, rows: usize) -> bool {
        let repeats = self.distinct.len() * 2 <= rows || rows <= FEW_ROWS_MAX;
        let is_bounded = (1..=TAG_VALUES_MAX).contains(&self.distinct.len());
        self.values == rows && repeats && is_bounded && !self.has_long_value
    }
}

/// Texts can be tags, and whole numbers that are named as identifiers.
fn may_be_tag(column: &Field) -> bool {
    let name = column.name().to_lowercase();
    match column.data_type() {
        DataType::Int64 => name == "id" || name.ends_with("_id"),
        other => *other == DataType::Utf8,
    }
}

pub(super) fn hash_of<'a>(values: impl IntoIterator<Item = &'a str>) -> u64 {
    let mut hasher = DefaultHasher::new();
    values.into_iter().for_each(|value| value.hash(&mut hasher));
    hasher.finish()
}
