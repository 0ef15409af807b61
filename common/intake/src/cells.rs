//! Values as they were written, to columns of Arrow.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, BooleanArray, Float64Array, Int64Array, NullBufferBuilder, StringArray,
    TimestampNanosecondArray, UInt64Array,
};
use arrow::buffer::{Buffer, OffsetBuffer};
use arrow::datatypes::{DataType, TimeUnit};
use model::calendar::Calendar;
use model::input_error::{Error, Result};
use model::schema::TIME_ZONE;
use model::sqlstate;
use model::{Column, ColumnKind, ValueType};

use crate::numbers::{
    NumberStyle, boolean, float, integer, invalid, remedy, short_decimal, unsigned,
    without_zero_fraction,
};
use crate::options::Options;
use crate::times::{Source, TimeReader};

/// A value as it was written.
#[derive(Clone, Copy, Debug)]
pub enum Cell<'a> {
    Null,
    /// In quotes, or a field of COPY.
    Text(&'a str),
    /// A number's digits.
    Number(&'a str),
    Bool(bool),
    I64(i64),
    F64(f64),
    /// An instant, nanoseconds.
    Time(i64),
}

/// The rules by which the cells of one statement or file are read.
pub struct CellReader {
    source: Source,
    pub(crate) style: NumberStyle,
    /// Whether numbers are tried as they are, before the style is applied.
    is_plain: bool,
    pub(crate) times: TimeReader,
}

/// Gathers the values of a column. Unlike Arrow's builders it can cheaply drop those of a refused row.
pub struct CellBuilder {
    values: Values,
    nulls: NullBufferBuilder,
}

enum Values {
    Time(Vec<i64>, Option<Arc<str>>),
    I64(Vec<i64>),
    U64(Vec<u64>),
    F64(Vec<f64>),
    Bool(Vec<bool>),
    /// All texts, and their offsets from 0 on.
    Str(Vec<u8>, Vec<i32>),
}

impl CellReader {
    /// Reads literals and parameters.
    pub fn of_sql(calendar: Calendar) -> Self {
        Self::new(calendar, Source::Sql, &Options::default())
    }

    pub(crate) fn new(calendar: Calendar, source: Source, options: &Options) -> Self {
        let (style, times) = (NumberStyle::of(options), TimeReader::new(calendar, source, options));
        Self { source, style, is_plain: style == NumberStyle::PLAIN, times }
    }

    /// Returns whether a number was read as a time in 1970, which suggests a wrong unit.
    pub fn landed_in_1970(&self) -> bool {
        self.times.landed_in_1970
    }

    #[inline]
    fn number<T>(&self, cell: Cell<'_>, name: &str, read: fn(Cell<'_>) -> Result<T>) -> Result<T> {
        let Cell::Text(text) = cell else { return read(cell) };
        if self.is_plain
            && let Ok(number) = read(cell)
        {
            return Ok(number);
        }
        self.styled_number(text, name, read)
    }

    #[inline(never)]
    fn styled_number<T>(
        &self,
        text: &str,
        name: &str,
        read: fn(Cell<'_>) -> Result<T>,
    ) -> Result<T> {
        if self.source == Source::Sql {
            return read(Cell::Text(text));
        }
        match self.style.plain(text).map(|plain| read(Cell::Text(without_zero_fraction(&plain)))) {
            Some(Ok(number)) => Ok(number),
            Some(Err(error)) if error.sqlstate == sqlstate::NUMERIC_VALUE_OUT_OF_RANGE => {
                Err(error)
            }
            _ => Err(Error { hint: remedy(text, self.style), ..invalid(name, text) }),
        }
    }

    /// Reads a whole number. SQL rounds a fraction; in a file it is an error.
    #[inline]
    pub(crate) fn whole<T>(
        &self,
        cell: Cell<'_>,
        name: &str,
        read: fn(Cell<'_>) -> Result<T>,
    ) -> Result<T> {
        match cell {
            Cell::Number(text) if self.source != Source::Sql && text.contains(['.', 'e', 'E']) => {
                if text.parse().is_ok_and(|number: f64| number.fract() != 0.0) {
                    return Err(Error::new("22P02", format!("{text} is no whole number")));
                }
                read(Cell::Number(without_zero_fraction(text)))
            }
            _ => self.number(cell, name, read),
        }
    }
}

impl CellBuilder {
    /// Begins the values of a column of a table.
    pub fn of_column(column: &Column) -> Self {
        Self::of_type(&match column.kind {
            ColumnKind::Time => DataType::Timestamp(TimeUnit::Nanosecond, Some(TIME_ZONE.into())),
            ColumnKind::Tag => ValueType::Str.arrow(),
            // The writer reads these by PostgreSQL's rules.
            ColumnKind::Field(_) if column.exact_type.is_some() => ValueType::Str.arrow(),
            ColumnKind::Field(value_type) => value_type.arrow(),
        })
    }

    /// Begins values of a type. A type that tables do not have is gathered as text.
    pub fn of_type(data_type: &DataType) -> Self {
        let values = match data_type {
            DataType::Timestamp(TimeUnit::Nanosecond, zone) => {
                Values::Time(Vec::new(), zone.clone())
            }
            DataType::Int64 => Values::I64(Vec::new()),
            DataType::UInt64 => Values::U64(Vec::new()),
            DataType::Float64 => Values::F64(Vec::new()),
            DataType::Boolean => Values::Bool(Vec::new()),
            _ => Values::Str(Vec::new(), vec![0]),
        };
        Self { values, nulls: NullBufferBuilder::new(0) }
    }

    pub(crate) fn is_text(&self) -> bool {
        matches!(self.values, Values::Str(..))
    }

    pub(crate) fn times(&mut self) -> Option<&mut [i64]> {
        let Values::Time(times, _) = &mut self.values else { return None };
        Some(times)
    }

    /// Adds a double that is a few plain digits, or a string of ASCII. Returns whether it was one.
    #[inline]
    pub(crate) fn push_short(&mut self, text: &[u8], reader: &CellReader) -> bool {
        match &mut self.values {
            Values::F64(values) if reader.is_plain => {
                let Some(value) = short_decimal(text) else { return false };
                values.push(value);
            }
            Values::Str(bytes, offsets) => {
                let Ok(end) = i32::try_from(bytes.len() + text.len()) else { return false };
                match text {
                    // Flags and small numbers are not worth a call of memcpy.
                    [byte] if byte.is_ascii() => bytes.push(*byte),
                    _ if text.is_ascii() => bytes.extend_from_slice(text),
                    _ => return false,
                }
                offsets.push(end);
            }
            _ => return false,
        }
        self.nulls.append_non_null();
        true
    }

    /// Makes room for a few more strings than another builder has.
    pub(crate) fn reserve_like(&mut self, other: &Self) {
        if let (Values::Str(bytes, offsets), Values::Str(its_bytes, its_offsets)) =
            (&mut self.values, &other.values)
        {
            bytes.reserve_exact(its_bytes.len() * 9 / 8);
            offsets.reserve_exact(its_offsets.len() * 9 / 8);
        }
    }

    /// Adds a value.
    ///
    /// # Errors
    /// A value that is not of the column's type; nothing is added then.
    pub fn push(&mut self, cell: Cell<'_>, reader: &mut CellReader) -> Result<()> {
        let is_null = match cell {
            Cell::Text(text) => {
                reader.source == Source::File
                    && text.bytes().all(|byte| byte == b' ')
                    && !self.is_text()
            }
            _ => matches!(cell, Cell::Null),
        };
        if is_null {
            self.resize(self.nulls.len() + 1);
            self.nulls.append_null();
            return Ok(());
        }
        match &mut self.values {
            Values::Time(values, _) => values.push(reader.times.read(cell)?),
            Values::I64(values) => values.push(reader.whole(cell, "bigint", integer)?),
            Values::U64(values) => values.push(reader.whole(cell, "bigint unsigned", unsigned)?),
            Values::F64(values) => values.push(reader.number(cell, "double precision", float)?),
            Values::Bool(values) => values.push(boolean(cell)?),
            Values::Str(bytes, offsets) => {
                let text = text(cell)?;
                let end = i32::try_from(bytes.len() + text.len());
                offsets.push(
                    end.map_err(|_| Error::new("54000", "the texts of a column exceed 2 GiB"))?,
                );
                bytes.extend_from_slice(text.as_bytes());
            }
        }
        self.nulls.append_non_null();
        Ok(())
    }

    /// Returns the values, and begins anew.
    pub fn finish(&mut self) -> ArrayRef {
        use std::mem::{replace, take};
        let nulls = self.nulls.finish().filter(|nulls| nulls.null_count() > 0);
        match &mut self.values {
            Values::Time(values, zone) => Arc::new(
                TimestampNanosecondArray::new(take(values).into(), nulls)
                    .with_timezone_opt(zone.clone()),
            ),
            Values::I64(values) => Arc::new(Int64Array::new(take(values).into(), nulls)),
            Values::U64(values) => Arc::new(UInt64Array::new(take(values).into(), nulls)),
            Values::F64(values) => Arc::new(Float64Array::new(take(values).into(), nulls)),
            Values::Bool(values) => Arc::new(BooleanArray::new(take(values).into(), nulls)),
            Values::Str(bytes, offsets) => {
                let offsets = OffsetBuffer::new(replace(offsets, vec![0]).into());
                Arc::new(StringArray::new(offsets, Buffer::from_vec(take(bytes)), nulls))
            }
        }
    }

    /// Keeps the first `rows` values.
    pub(crate) fn truncate(&mut self, rows: usize) {
        if self.nulls.len() > rows {
            self.nulls.truncate(rows);
            self.resize(rows);
        }
    }

    fn resize(&mut self, rows: usize) {
        match &mut self.values {
            Values::Time(values, _) | Values::I64(values) => values.resize(rows, 0),
            Values::U64(values) => values.resize(rows, 0),
            Values::F64(values) => values.resize(rows, 0.0),
            Values::Bool(values) => values.resize(rows, false),
            Values::Str(bytes, offsets) => {
                offsets.resize(rows + 1, bytes.len() as i32);
                bytes.truncate(offsets[rows] as usize);
            }
        }
    }
}

pub(crate) fn mismatch(wanted: &str, given: &str) -> Error {
    Error::new("42804", format!("column is of type {wanted} but expression is of type {given}"))
}

pub(crate) fn text(cell: Cell<'_>) -> Result<Cow<'_, str>> {
    Ok(match cell {
        Cell::Text(text) | Cell::Number(text) => Cow::Borrowed(text),
        Cell::Bool(value) => Cow::Borrowed(if value { "true" } else { "false" }),
        Cell::I64(value) => Cow::Owned(value.to_string()),
        Cell::F64(value) => Cow::Owned(value.to_string()),
        Cell::Time(_) | Cell::Null => return Err(mismatch("text", "timestamp with time zone")),
    })
}
