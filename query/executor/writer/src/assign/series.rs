//! Assignments to the columns of series tables, which take whatever a cast takes.

use std::sync::Arc;

use chrono::DateTime;
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, StringArray, TimestampNanosecondArray, new_null_array,
};
use datafusion::arrow::compute::{CastOptions, cast, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Int64Type, TimeUnit, TimestampNanosecondType};
use datafusion::arrow::util::display::FormatOptions;
use expressions::functions::stored::to_stored;
use expressions::rules::checked_arithmetic::round_double;
use intake::declared::spelling;
use model::schema::{TIME_ZONE, time_type};
use model::{Column, ColumnKind, TableSchema};
use values::declared;
use values::error::{Error, Result};
use values::numeric::arrays::{self as numerics, is_free};
use values::time_zone::parse_zoned_timestamp;

use super::{Clock, assign, cast_if_needed};
use crate::cells::SeriesColumn;
use crate::{Context, Table, stale};

impl Context<'_> {
    /// Converts values to the type of a column, by the rules of its table.
    pub(crate) fn assign(
        &self,
        table: &Table<'_>,
        at: usize,
        values: &ArrayRef,
    ) -> Result<ArrayRef> {
        let Some(stored) = table.cast_column(at) else {
            return assign(values, &table.definition.columns[at], &self.clock.zone);
        };
        let converted = self.cast_for_series(values, SeriesColumn { table: table.schema, stored });
        converted.map_err(|error| in_column(error, stored))
    }

    pub(super) fn cast_for_series(
        &self,
        values: &ArrayRef,
        SeriesColumn { table, stored }: SeriesColumn<'_>,
    ) -> Result<ArrayRef> {
        let database = self.catalog.database_by_id(table.database).ok_or_else(stale)?;
        let unit_ns = database.options.precision.ns();
        as_declared(series_cast(values, table, stored, &self.clock, unit_ns)?, stored)
    }
}

/// Converts the stored strings of a column to its declared type.
pub(super) fn as_declared(stored: ArrayRef, column: &Column) -> Result<ArrayRef> {
    if column.declared.is_none() {
        return Ok(stored);
    }
    let spell = |text| spelling(column.declared, text);
    let texts = stored.as_string::<i32>().iter().map(|text| text.map(spell).transpose());
    let texts = texts.collect::<intake::Result<StringArray>>()?;
    Ok(cast(&texts, declared::field(column).data_type())?)
}

/// Names the column in an error that names none.
pub fn in_column(mut error: Error, column: &Column) -> Error {
    if !error.message.contains("column \"") {
        error.message = format!("{} (column \"{}\")", error.message, column.name);
    }
    error
}

/// Converts values to the type that a column is stored in. An integer for a time counts `unit_ns`.
///
/// # Errors
/// Values that the column does not take.
pub fn series_cast(
    array: &ArrayRef,
    table: &TableSchema,
    column: &Column,
    clock: &Clock,
    unit_ns: i64,
) -> Result<ArrayRef> {
    if column.exact_type.is_some() {
        let mut typed = column.as_defined();
        typed.second_digits =
            table.hypertable().and_then(|own| own.column(column.id)?.second_digits);
        return Ok(to_stored(&assign(array, &typed, &clock.zone)?, &stored_type(column))?);
    }
    cast_leniently(array, column, clock, unit_ns)
}

/// Does [`series_cast`] for values that have the type of their column already.
///
/// # Errors
/// 22008 for a date that is not within the range of times.
pub fn in_stored_form(values: &ArrayRef, column: &Column) -> Result<ArrayRef> {
    let stored = stored_type(column);
    if column.exact_type.is_none() {
        return cast_if_needed(values, &stored);
    }
    Ok(to_stored(values, &stored)?)
}

/// Returns the type of [`Column::arrow`], without the allocation of a field.
fn stored_type(column: &Column) -> DataType {
    match column.kind {
        ColumnKind::Time => time_type(),
        ColumnKind::Tag => DataType::Utf8,
        ColumnKind::Field(value_type) => value_type.arrow(),
    }
}

/// Does [`series_cast`] for a column that has none of PostgreSQL's types.
pub(crate) fn cast_leniently(
    array: &ArrayRef,
    column: &Column,
    clock: &Clock,
    unit_ns: i64,
) -> Result<ArrayRef> {
    let converted =
        |array: &ArrayRef, to: &DataType| converted_to(array, column, to.clone(), clock, unit_ns);
    if column.declared.is_none() || *array.data_type() == DataType::Utf8 {
        return converted(array, &stored_type(column));
    }
    converted(&converted(array, declared::field(column).data_type())?, &DataType::Utf8)
}

fn converted_to(
    array: &ArrayRef,
    column: &Column,
    wanted: DataType,
    clock: &Clock,
    unit_ns: i64,
) -> Result<ArrayRef> {
    if array.data_type() == &wanted {
        return Ok(Arc::clone(array));
    }
    if is_free(array.data_type()) && !wanted.is_numeric() && !wanted.is_string() {
        return match column.kind {
            ColumnKind::Time => time_array(&numerics::cast(array, &DataType::Int64)?, clock),
            _ => Ok(cast(&numerics::cast(array, &DataType::Float64)?, &wanted)?),
        };
    }
    let options = CastOptions { safe: false, format_options: FormatOptions::default() };
    if column.kind == ColumnKind::Time && array.data_type().is_integer() {
        let numbers = cast_with_options(array, &DataType::Int64, &options)?;
        let numbers = numbers.as_primitive::<Int64Type>();
        let scaled = numbers.try_unary::<_, Int64Type, _>(|number| {
            number.checked_mul(unit_ns).ok_or_else(|| {
                datafusion::arrow::error::ArrowError::ArithmeticOverflow(
                    "time out of range".to_owned(),
                )
            })
        })?;
        return Ok(cast_with_options(&scaled, &wanted, &options)?);
    }
    if column.kind == ColumnKind::Time && *array.data_type() != DataType::Null {
        return time_array(array, clock);
    }
    if array.data_type() == &DataType::Null {
        return Ok(new_null_array(&wanted, array.len()));
    }
    // As a number, a timestamp counts nanoseconds in either form.
    if wanted.is_numeric() && values::moment::is_wide(array.data_type()) {
        let form = values::moment::narrow_form(array.data_type());
        let narrow = values::moment::convert(array, &form, &clock.zone)?;
        return converted_to(&narrow, column, wanted, clock, unit_ns);
    }
    if is_free(array.data_type()) {
        return numerics::cast(array, &wanted);
    }
    if wanted.is_integer() && array.data_type().is_floating() {
        return Ok(cast_with_options(&round_double(array), &wanted, &options)?);
    }
    if wanted.is_integer() && matches!(array.data_type(), DataType::Decimal128(..)) {
        // Rounded first: Arrow cuts the fraction off.
        let whole = cast_with_options(array, &DataType::Decimal128(38, 0), &options)?;
        return Ok(cast_with_options(&whole, &wanted, &options)?);
    }
    Ok(cast_with_options(array, &wanted, &options)?)
}

/// Makes instants: what has no zone is meant in the session's.
fn time_array(array: &ArrayRef, clock: &Clock) -> Result<ArrayRef> {
    let invalid = |text: &str| {
        let message = format!("invalid input syntax for type timestamp with time zone: \"{text}\"");
        Error::new("22007", message)
    };
    // With the time of BEGIN, the rows of a transaction at `now` would overwrite each other.
    let zone = clock.zone.clone().with_now(None);
    let read = |text: Option<&str>| {
        let instant =
            |text| parse_zoned_timestamp(text, &zone, clock.now_ns).ok_or_else(|| invalid(text));
        text.map(instant).transpose()
    };
    let times: TimestampNanosecondArray = match array.as_string_opt::<i32>() {
        Some(texts) => texts.iter().map(read).collect::<Result<_>>()?,
        None => {
            let has_zone = matches!(array.data_type(), DataType::Timestamp(_, Some(_)));
            let form =
                DataType::Timestamp(TimeUnit::Nanosecond, has_zone.then(|| TIME_ZONE.into()));
            let options = CastOptions { safe: false, format_options: FormatOptions::default() };
            let times = cast_with_options(array, &form, &options).map_err(|error| {
                match array.data_type() {
                    DataType::Timestamp(..) | DataType::Date32 => {
                        values::moment::out_of_range(&form)
                    }
                    _ => error.into(),
                }
            })?;
            let times = times.as_primitive::<TimestampNanosecondType>();
            let out_of_range = || Error::new("22008", "timestamp out of range");
            let of_wall = |wall: i64| {
                let wall = DateTime::from_timestamp_nanos(wall).naive_utc();
                clock.zone.instant(&wall).ok_or_else(out_of_range)
            };
            if has_zone || clock.zone.is_utc() {
                times.clone()
            } else {
                times.try_unary(of_wall)?
            }
        }
    };
    Ok(Arc::new(times.with_timezone(TIME_ZONE)))
}
