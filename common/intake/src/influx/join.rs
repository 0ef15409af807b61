//! Joins the fields of series by time, and gathers the rows into batches.
//!
//! Invariant: a batch has no NULL, which would overwrite a stored value. Rows with other fields go into another
//! batch. A value that was added later comes in the same or a later group of batches, so the last one wins.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, Float64Array, Int64Array, StringArray, UInt64Array};
use foldhash::fast::RandomState;
use model::ValueType;
use model::input_error::Result;

use super::cursor::Decoded;
use super::field::{FieldValues, Value};
use super::keys::{Series, lossy};

/// Batches are handed over once they take so much memory.
const BATCHES_BYTES: usize = 4 << 20;
/// Values that come in any order are joined once they take so much memory.
const UNSORTED_BYTES: usize = 32 << 20;
/// About what a series, a field or a batch takes in memory besides its names and values.
const OVERHEAD_BYTES: usize = 256;
/// The most rows that are joined at once.
pub(super) const STEP_ROWS: usize = 4_096;
/// With more sets of timestamps among the fields of a series, each set is written by itself and storage joins
/// them: every combination would need a batch.
const TIME_SETS_MAX: usize = 5;

/// Rows of one table that have the same fields.
#[derive(Debug)]
pub struct TableRows {
    /// The measurement.
    pub table: String,
    /// The tag sets: names and values.
    pub series: Vec<Vec<(String, String)>>,
    /// For each row, its index in `series`.
    pub row_series: Vec<u32>,
    /// For each row, nanoseconds since the epoch.
    pub times: Vec<i64>,
    /// Names and values of the fields.
    pub fields: Vec<(String, ArrayRef)>,
}

/// What was read, but not as it stands in the files.
#[derive(Debug, Default)]
pub struct Remarks {
    /// How many names, tags and strings were not UTF-8.
    pub invalid_texts: u64,
    /// Whether a measurement or tag has two backslashes in a row, which HTTP routes may read as one.
    pub has_double_backslash: bool,
    /// Segments of the WAL that end within an entry, and the offset of that entry.
    pub torn_tails: Vec<(String, u64)>,
}

/// A field's name and its values.
pub(super) type Field = (Vec<u8>, FieldValues);
/// A measurement, and the names and types of some of its fields.
type Shape = (String, Vec<(Vec<u8>, ValueType)>);

/// Takes values and hands over groups of batches.
pub struct Joiner<'a> {
    /// What the user should be told.
    pub remarks: Remarks,
    hand_over: &'a mut dyn FnMut(Vec<TableRows>) -> Result<()>,
    batches: Vec<Batch>,
    shapes: HashMap<Shape, usize, RandomState>,
    batches_bytes: usize,
    unsorted: Vec<Unsorted>,
    numbers: HashMap<Vec<u8>, usize, RandomState>,
    unsorted_bytes: usize,
}

/// A series whose values come in any order.
struct Unsorted {
    series: Series,
    fields: Vec<Field>,
    /// The field that got the last value.
    last: usize,
}

struct Batch {
    rows: TableRows,
    /// Without their times.
    fields: Vec<Field>,
}

impl<'a> Joiner<'a> {
    /// Begins without values. Groups of batches must be stored in the order in which they are handed over.
    pub fn new(hand_over: &'a mut dyn FnMut(Vec<TableRows>) -> Result<()>) -> Self {
        Self {
            remarks: Remarks::default(),
            hand_over,
            batches: Vec::new(),
            shapes: HashMap::default(),
            batches_bytes: 0,
            unsorted: Vec::new(),
            numbers: HashMap::default(),
            unsorted_bytes: 0,
        }
    }

    /// Hands over all that was added.
    ///
    /// # Errors
    /// What the receiver says.
    pub fn flush(&mut self) -> Result<()> {
        self.numbers.clear();
        self.unsorted_bytes = 0;
        for Unsorted { series, fields, .. } in std::mem::take(&mut self.unsorted) {
            let fields = fields.into_iter().map(|(name, values)| (name, values.sorted()));
            self.join(&series, fields.collect())?;
        }
        self.hand_over_batches()
    }

    pub(super) fn flush_if_full(&mut self) -> Result<()> {
        if self.unsorted_bytes < UNSORTED_BYTES { Ok(()) } else { self.flush() }
    }

    /// Returns the number of a series, which is valid until the next flush.
    pub(super) fn series(&mut self, key: &[u8]) -> Decoded<usize> {
        if let Some(number) = self.numbers.get(key) {
            return Ok(*number);
        }
        let series = Series::parse(key, &mut self.remarks)?;
        // Lines may give the same tags in another order.
        let sorted_key = format!(",{series:?}").into_bytes();
        self.unsorted_bytes += key.len() + sorted_key.len() + series.size_bytes() + OVERHEAD_BYTES;
        let number = *self.numbers.entry(sorted_key).or_insert(self.unsorted.len());
        if number == self.unsorted.len() {
            self.unsorted.push(Unsorted { series, fields: Vec::new(), last: 0 });
        }
        self.numbers.insert(key.to_vec(), number);
        Ok(number)
    }

    pub(super) fn push(
        &mut self,
        series: usize,
        (name, value_type): (&[u8], ValueType),
        time: i64,
        value: Value<'_>,
    ) {
        let Unsorted { fields, last, .. } = &mut self.unsorted[series];
        // It is mostly the same field as before, or the next.
        let mut candidates = (*last..fields.len()).chain(0..*last);
        let found =
            candidates.find(|at| fields[*at].0 == name && fields[*at].1.value_type == value_type);
        *last = found.unwrap_or_else(|| {
            self.unsorted_bytes += name.len() + OVERHEAD_BYTES;
            fields.push((name.to_vec(), FieldValues::new(value_type)));
            fields.len() - 1
        });
        let values = &mut fields[*last].1;
        let before = values.size_bytes();
        values.push(time, value);
        self.unsorted_bytes += values.size_bytes() - before;
    }

    /// Adds the rows of fields whose times ascend.
    pub(super) fn join(&mut self, series: &Series, mut fields: Vec<Field>) -> Result<()> {
        fields.retain(|(_, values)| values.len() > 0);
        fields.sort_by(|one, other| one.0.cmp(&other.0));
        let mut sets: Vec<Vec<&Field>> = Vec::new();
        for field in &fields {
            match sets.iter_mut().find(|set| set[0].1.times == field.1.times) {
                Some(set) => set.push(field),
                None => sets.push(vec![field]),
            }
        }
        if !(2..=TIME_SETS_MAX).contains(&sets.len()) {
            return sets.iter().try_for_each(|set| self.add_rows(series, set));
        }
        for indexes in rows_by_sets(&sets).into_values() {
            let mut selected = Vec::new();
            for (set, indexes) in sets.iter().zip(indexes).filter(|(_, rows)| !rows.is_empty()) {
                let select =
                    |field: &&Field| (field.0.clone(), field.1.select(indexes.iter().copied()));
                selected.extend(set.iter().map(select));
            }
            selected.sort_by(|one, other| one.0.cmp(&other.0));
            self.add_rows(series, &selected.iter().collect::<Vec<_>>())?;
        }
        Ok(())
    }

    /// Adds the rows of fields that have the same times.
    fn add_rows(&mut self, series: &Series, fields: &[&Field]) -> Result<()> {
        let count = fields[0].1.len();
        let size_bytes: usize = fields.iter().map(|(_, values)| values.size_bytes()).sum();
        let step = count.div_ceil(size_bytes.div_ceil(BATCHES_BYTES));
        for start in (0..count).step_by(step) {
            self.add_range(series, fields, start..count.min(start + step));
            if self.batches_bytes >= BATCHES_BYTES {
                self.hand_over_batches()?;
            }
        }
        Ok(())
    }

    fn add_range(&mut self, series: &Series, fields: &[&Field], range: Range<usize>) {
        let names = fields.iter().map(|(name, values)| (name.clone(), values.value_type));
        let shape = (series.measurement.clone(), names.collect());
        let number = *self.shapes.entry(shape).or_insert_with_key(|shape| {
            self.batches_bytes += (shape.1.len() + 1) * OVERHEAD_BYTES;
            self.batches.push(Batch::new(shape));
            self.batches.len() - 1
        });
        let Batch { rows, fields: columns } = &mut self.batches[number];
        if rows.series.last() != Some(&series.tags) {
            self.batches_bytes += series.size_bytes();
            rows.series.push(series.tags.clone());
        }
        rows.times.extend_from_slice(&fields[0].1.times[range.clone()]);
        rows.row_series.resize(rows.times.len(), rows.series.len() as u32 - 1);
        self.batches_bytes += range.len() * 12;
        for ((_, column), (_, values)) in columns.iter_mut().zip(fields) {
            let before = column.text.len();
            column.extend_values(values, range.clone());
            self.batches_bytes += range.len() * 8 + column.text.len() - before;
        }
    }

    fn hand_over_batches(&mut self) -> Result<()> {
        self.shapes.clear();
        self.batches_bytes = 0;
        let invalid_texts = &mut self.remarks.invalid_texts;
        let batches: Vec<_> = self.batches.drain(..).map(|one| one.finish(invalid_texts)).collect();
        if batches.is_empty() { Ok(()) } else { (self.hand_over)(batches) }
    }
}

/// Merges sets of timestamps. Returns, for each combination of sets that rows have, the indexes of these rows in each set.
fn rows_by_sets(sets: &[Vec<&Field>]) -> BTreeMap<u32, Vec<Vec<usize>>> {
    let times: Vec<&[i64]> = sets.iter().map(|set| set[0].1.times.as_slice()).collect();
    let (mut next, mut found) = (vec![0; sets.len()], BTreeMap::new());
    while let Some(time) = times.iter().zip(&next).filter_map(|(set, at)| set.get(*at)).min() {
        let has_row = |set: &usize| times[*set].get(next[*set]) == Some(time);
        let combination = (0..sets.len()).filter(has_row).fold(0, |bits, set| bits | 1 << set);
        let indexes = found.entry(combination).or_insert_with(|| vec![Vec::new(); sets.len()]);
        for set in (0..sets.len()).filter(|set| combination & 1 << set != 0) {
            indexes[set].push(next[set]);
            next[set] += 1;
        }
    }
    found
}

impl Batch {
    fn new((table, fields): &Shape) -> Self {
        let rows = TableRows {
            table: table.clone(),
            series: Vec::new(),
            row_series: Vec::new(),
            times: Vec::new(),
            fields: Vec::new(),
        };
        let column = |(name, of): &(Vec<u8>, ValueType)| (name.clone(), FieldValues::new(*of));
        Self { rows, fields: fields.iter().map(column).collect() }
    }

    fn finish(mut self, invalid_texts: &mut u64) -> TableRows {
        for (name, values) in self.fields {
            let name = lossy(&name, invalid_texts).into_owned();
            self.rows.fields.push((name, array(values, invalid_texts)));
        }
        self.rows
    }
}

fn array(values: FieldValues, invalid_texts: &mut u64) -> ArrayRef {
    let words = values.words.iter().copied();
    match values.value_type {
        ValueType::F64 => Arc::new(Float64Array::from_iter_values(words.map(f64::from_bits))),
        ValueType::I64 => Arc::new(Int64Array::from_iter_values(words.map(u64::cast_signed))),
        ValueType::U64 => Arc::new(UInt64Array::from(values.words)),
        ValueType::Bool => {
            Arc::new(BooleanArray::from(words.map(|word| word != 0).collect::<Vec<_>>()))
        }
        ValueType::Str => {
            let starts = std::iter::once(0).chain(words.clone());
            let texts =
                words.zip(starts).map(|(end, start)| &values.text[start as usize..end as usize]);
            let texts: Vec<_> = texts.map(|text| lossy(text, invalid_texts)).collect();
            Arc::new(StringArray::from_iter_values(texts))
        }
    }
}
