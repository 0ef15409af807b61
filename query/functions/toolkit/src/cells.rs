//! The arguments of one row, and its result.
//!
//! Invariant: arguments have the forms of their parameters, which [`Function::takes`] has checked.

use std::ops::RangeInclusive;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, Float64Array, Int64Array,
    IntervalMonthDayNanoArray, ListArray, StringArray, StructArray, TimestampNanosecondArray,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Float64Type, Int64Type, IntervalMonthDayNano,
    IntervalMonthDayNanoType, TimestampNanosecondType,
};
use model::schema::TIME_ZONE;
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use model::time::DAY_NS;
use timelines::curve::Reading;
use values::error::{Error, Result};

use crate::encoding::{self, Encoded};
use crate::function::{Function, Type, invalid};

/// The most bytes that the results of one batch take. Arrow's offsets have 31 bits.
const RESULT_BYTES_MAX: usize = 1 << 30;

/// The arguments of one call. A column with one value stands for all rows.
#[derive(Clone, Copy)]
pub(crate) struct Row<'a> {
    pub(crate) function: &'a Function,
    pub(crate) columns: &'a [ArrayRef],
    pub(crate) index: usize,
}

/// A result. Its declared type tells what an integer means, and a list from a record.
pub(crate) enum Cell {
    Null,
    Boolean(bool),
    /// Also a time or a duration in nanoseconds.
    Integer(i128),
    Number(f64),
    Text(String),
    Bytes(Vec<u8>),
    Items(Vec<Cell>),
}

impl Function {
    /// Returns whether arguments have the forms of its parameters. Times may have any zone.
    pub(crate) fn takes<'a>(&self, forms: impl ExactSizeIterator<Item = &'a DataType>) -> bool {
        fn fits(form: &DataType, wanted: &DataType) -> bool {
            match (form, wanted) {
                (DataType::Timestamp(unit, _), DataType::Timestamp(wanted, _)) => unit == wanted,
                (DataType::List(item), DataType::List(wanted)) => {
                    fits(item.data_type(), wanted.data_type())
                }
                _ => form == wanted,
            }
        }
        forms.len() == self.types.len()
            && forms.zip(&self.types).all(|(form, ty)| fits(form, &ty.form(TIME_ZONE)))
    }
}

impl<'a> Row<'a> {
    /// Returns whether NULL stands only where the function takes it.
    pub(crate) fn is_complete(self) -> bool {
        let mut places = self.function.takes_null.iter().enumerate();
        places.all(|(at, takes_null)| *takes_null || self.has(at))
    }

    /// Returns whether an argument is not NULL.
    pub(crate) fn has(self, at: usize) -> bool {
        let (column, index) = self.place(at);
        column.is_valid(index)
    }

    /// Reads an argument that may be NULL.
    pub(crate) fn optional<T>(self, at: usize, read: fn(Self, usize) -> T) -> Option<T> {
        self.has(at).then(|| read(self, at))
    }

    pub(crate) fn number(self, at: usize) -> f64 {
        self.primitive::<Float64Type>(at)
    }

    pub(crate) fn integer(self, at: usize) -> i64 {
        self.primitive::<Int64Type>(at)
    }

    pub(crate) fn time(self, at: usize) -> i64 {
        self.primitive::<TimestampNanosecondType>(at)
    }

    /// Returns a time with the number that follows it.
    pub(crate) fn reading(self, at: usize) -> Reading {
        Reading { time: self.time(at), value: self.number(at + 1) }
    }

    /// Returns the nanoseconds of an interval, in which a month has 30 days.
    pub(crate) fn duration(self, at: usize) -> i64 {
        let interval = self.primitive::<IntervalMonthDayNanoType>(at);
        let days = i64::from(interval.months) * 30 + i64::from(interval.days);
        days.saturating_mul(DAY_NS).saturating_add(interval.nanoseconds)
    }

    pub(crate) fn text(self, at: usize) -> &'a str {
        let (column, index) = self.place(at);
        column.as_string::<i32>().value(index)
    }

    pub(crate) fn items<T: ArrowPrimitiveType>(self, at: usize) -> Vec<Option<T::Native>> {
        let (column, index) = self.place(at);
        column.as_list::<i32>().value(index).as_primitive::<T>().iter().collect()
    }

    /// Returns an integer that must lie in a range.
    pub(crate) fn size(self, at: usize, range: RangeInclusive<usize>) -> Result<usize> {
        let size = usize::try_from(self.integer(at)).ok().filter(|size| range.contains(size));
        size.ok_or_else(|| self.must(at, &format!("between {} and {}", range.start(), range.end())))
    }

    /// Returns the meaning of a word. Each choice has its spellings, with blanks between them.
    pub(crate) fn choice<T: Copy>(self, at: usize, choices: &[(&str, T)]) -> Result<T> {
        let given = self.text(at).trim();
        let has_word = |words: &str| words.split(' ').any(|word| word.eq_ignore_ascii_case(given));
        choices.iter().find(|(words, _)| has_word(words)).map(|found| found.1).ok_or_else(|| {
            let usual = choices.iter().filter_map(|(words, _)| words.split(' ').next());
            self.must(at, &format!("'{}'", usual.collect::<Vec<_>>().join("' or '")))
        })
    }

    pub(crate) fn summary<S: Encoded>(self, at: usize) -> Result<S> {
        let (column, index) = self.place(at);
        let summaries = column.as_struct();
        let bytes = summaries.column(0).as_binary::<i32>().value(index);
        encoding::decode(summaries.fields()[0].name(), bytes)
    }

    pub(crate) fn optional_summary<S: Encoded>(self, at: usize) -> Result<Option<S>> {
        self.optional(at, Self::summary).transpose()
    }

    /// Returns the error that says what an argument must be.
    pub(crate) fn must(self, at: usize, be: &str) -> Error {
        let parameter = self.function.parameters.split(", ").nth(at);
        let name = parameter.and_then(|text| text.split(' ').next()).unwrap_or_default();
        invalid(format!("argument \"{name}\" of {} must be {be}", self.function.name))
    }

    fn primitive<T: ArrowPrimitiveType>(self, at: usize) -> T::Native {
        let (column, index) = self.place(at);
        column.as_primitive::<T>().value(index)
    }

    fn place(self, at: usize) -> (&'a ArrayRef, usize) {
        let column = &self.columns[at];
        (column, if column.len() == 1 { 0 } else { self.index })
    }
}

impl Cell {
    /// Makes a summary of a type.
    pub(crate) fn summary(ty: Type, summary: &impl Encoded) -> Self {
        Self::Items(vec![Self::Bytes(encoding::encode(ty.name(), summary))])
    }

    /// Makes an array, a set or a record.
    pub(crate) fn of<T: Into<Self>>(items: impl IntoIterator<Item = T>) -> Self {
        Self::Items(items.into_iter().map(Into::into).collect())
    }

    fn size_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Text(text) => text.len(),
                Self::Bytes(bytes) => bytes.len(),
                Self::Items(items) => items.iter().map(Self::size_bytes).sum(),
                _ => 0,
            }
    }

    fn items(&self) -> &[Self] {
        if let Self::Items(items) = self { items } else { &[] }
    }
}

macro_rules! cell_from {
    ($($from:ty => $variant:ident),*) => {$(
        impl From<$from> for Cell {
            fn from(value: $from) -> Self {
                Self::$variant(value.into())
            }
        }
    )*};
}

cell_from!(bool => Boolean, i64 => Integer, u64 => Integer, f64 => Number, &str => Text);

impl<T: Into<Self>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

/// Collects results into an array of their declared form.
pub(crate) fn column(
    results: impl IntoIterator<Item = Result<Cell>>,
    form: &DataType,
) -> Result<ArrayRef> {
    let (mut cells, mut size_bytes) = (Vec::new(), 0);
    for result in results {
        values::token::check()?;
        let cell = result?;
        size_bytes += cell.size_bytes();
        if size_bytes > RESULT_BYTES_MAX {
            let message = format!("summaries or their rows exceed {RESULT_BYTES_MAX} bytes");
            return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("summarize fewer rows"));
        }
        cells.push(cell);
    }
    array(&cells.iter().collect::<Vec<_>>(), form)
}

fn array(cells: &[&Cell], form: &DataType) -> Result<ArrayRef> {
    macro_rules! each {
        ($variant:ident($value:ident) => $converted:expr) => {
            cells.iter().map(|cell| match cell {
                Cell::$variant($value) => Some($converted),
                _ => None,
            })
        };
    }
    let nulls = || NullBuffer::from_iter(cells.iter().map(|cell| !matches!(cell, Cell::Null)));
    Ok(match form {
        DataType::Boolean => Arc::new(BooleanArray::from_iter(each!(Boolean(it) => *it))),
        DataType::Int64 => Arc::new(Int64Array::from_iter(each!(Integer(it) => *it as i64))),
        DataType::Float64 => Arc::new(Float64Array::from_iter(each!(Number(it) => one_nan(*it)))),
        DataType::Utf8 => Arc::new(StringArray::from_iter(each!(Text(it) => it))),
        DataType::Binary => Arc::new(BinaryArray::from_iter(each!(Bytes(it) => it))),
        DataType::Timestamp(_, zone) => Arc::new(
            TimestampNanosecondArray::from_iter(each!(Integer(it) => *it as i64))
                .with_timezone_opt(zone.clone()),
        ),
        DataType::Interval(_) => {
            Arc::new(IntervalMonthDayNanoArray::from_iter(each!(Integer(it) => in_days(*it))))
        }
        DataType::List(item) => {
            let offsets = OffsetBuffer::from_lengths(cells.iter().map(|cell| cell.items().len()));
            let items: Vec<_> = cells.iter().flat_map(|cell| cell.items()).collect();
            let items = array(&items, item.data_type())?;
            Arc::new(ListArray::try_new(Arc::clone(item), offsets, items, Some(nulls()))?)
        }
        DataType::Struct(fields) => {
            let columns = fields.iter().enumerate().map(|(at, field)| {
                let parts = cells.iter().map(|cell| cell.items().get(at).unwrap_or(&Cell::Null));
                array(&parts.collect::<Vec<_>>(), field.data_type())
            });
            let columns = columns.collect::<Result<_>>()?;
            Arc::new(StructArray::try_new(fields.clone(), columns, Some(nulls()))?)
        }
        other => return Err(Error::internal(format!("no function of the Toolkit gives {other}"))),
    })
}

/// Removes the sign of a NaN, by which it would sort below all numbers.
pub(crate) fn one_nan(number: f64) -> f64 {
    if number.is_nan() { f64::NAN } else { number }
}

/// Makes an interval of a duration, which may exceed `i64::MAX`.
fn in_days(duration_ns: i128) -> IntervalMonthDayNano {
    let day = i128::from(DAY_NS);
    IntervalMonthDayNano::new(0, (duration_ns / day) as i32, (duration_ns % day) as i64)
}
