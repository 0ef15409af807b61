//! The values of an INSERT, as the columns of a series table take them.
//!
//! Literals and parameters are read as the fields of COPY are: a number counts time in the precision
//! of its database, and keeps its digits in a string. A column with one of PostgreSQL's types also
//! reads the text of a value of another type.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type, TimeUnit};
use datafusion::common::ScalarValue;
use intake::cells::{Cell, CellBuilder, CellReader};
use model::ordinary::{ColumnType, OrdinaryColumn};
use model::sqlstate::DATATYPE_MISMATCH;
use model::{ColumnKind, DeclaredType, ValueType};
use values::column_types::arrow_type;
use values::error::Result;
use values::numeric::arrays::is_free;
use values::time_zone::Zone;

use super::series::as_declared;
use super::time_unit::check_unit;
use super::{assign, assign_numbers, texts};
use crate::cells::SeriesColumn;
use crate::{Context, TypedArray, stale};

impl Context<'_> {
    /// Converts parameters, or the strings of quoted literals.
    pub(crate) fn constants_for_series(
        &self,
        values: &ArrayRef,
        defined: &OrdinaryColumn,
        to: SeriesColumn<'_>,
    ) -> Result<ArrayRef> {
        use DataType::{Boolean, Date32, Float32, Float64, Int16, Int32, Int64, Timestamp, Utf8};
        let (form, stored) = (values.data_type(), to.stored);
        let wanted = arrow_type(&defined.column_type);
        let takes_times =
            stored.kind == ColumnKind::Time || stored.declared.is_some() || wanted.is_string();
        match (form, &stored.exact_type) {
            // Arrow prints a list as JSON has it.
            (DataType::List(_), Some(ColumnType::Json | ColumnType::Jsonb)) => {
                self.digits_for_series(&printed(values)?, defined, to)
            }
            (_, Some(_)) => {
                let values = TypedArray { values: Arc::clone(values), ty: None };
                self.computed_for_series(&values, defined, to)
            }
            _ if stored.declared.is_none() && *form == wanted => Ok(Arc::clone(values)),
            (Utf8, _) => self.read_cells(values.as_string::<i32>(), Cell::Text, to),
            (Boolean, _) => self.read_cells(values.as_boolean(), Cell::Bool, to),
            (Int16 | Int32 | Int64, _) => {
                self.read_cells(cast(values, &Int64)?.as_primitive::<Int64Type>(), Cell::I64, to)
            }
            // A cast rounds halves to even, and a field of COPY away from zero.
            (Float32 | Float64, _) if wanted.is_integer() => self.cast_for_series(values, to),
            (Float32 | Float64, _) => {
                let doubles = cast(values, &Float64)?;
                self.read_cells(doubles.as_primitive::<Float64Type>(), Cell::F64, to)
            }
            (Timestamp(TimeUnit::Nanosecond, _) | Date32, _) if !takes_times => {
                self.read_cells(cast(values, &Int64)?.as_primitive::<Int64Type>(), Cell::Time, to)
            }
            (DataType::Null | Timestamp(..) | Date32, _) => self.cast_for_series(values, to),
            _ if !form.is_numeric() && !is_free(form) => {
                self.digits_for_series(&printed(values)?, defined, to)
            }
            // It refuses a literal with a fraction, but rounds a parameter.
            _ if stored.kind == ColumnKind::Field(ValueType::U64) => {
                self.cast_for_series(values, to)
            }
            _ => self.digits_for_series(&texts(values, &self.clock.zone)?, defined, to),
        }
    }

    /// Converts the digits of number literals.
    pub(crate) fn digits_for_series(
        &self,
        digits: &StringArray,
        defined: &OrdinaryColumn,
        to: SeriesColumn<'_>,
    ) -> Result<ArrayRef> {
        match &to.stored.exact_type {
            None => self.read_cells(digits, Cell::Number, to),
            Some(exact) if exact.is_integer() => assign_numbers(digits, defined, &self.clock.zone),
            Some(_) => assign(&(Arc::new(digits.clone()) as _), defined, &self.clock.zone),
        }
    }

    /// Converts the values of expressions.
    pub(crate) fn computed_for_series(
        &self,
        values: &TypedArray,
        defined: &OrdinaryColumn,
        to: SeriesColumn<'_>,
    ) -> Result<ArrayRef> {
        if to.stored.exact_type.is_none() {
            return self.cast_for_series(&values.values, to);
        }
        assign_leniently(values, defined, &self.clock.zone)
    }

    fn read_cells<'c, T>(
        &self,
        values: impl IntoIterator<Item = Option<T>>,
        cell_of: fn(T) -> Cell<'c>,
        SeriesColumn { table, stored }: SeriesColumn<'_>,
    ) -> Result<ArrayRef> {
        let database = self.catalog.database_by_id(table.database).ok_or_else(stale)?;
        // With the time of BEGIN, the rows of a transaction at `now` would overwrite each other.
        let zone = self.clock.zone.clone().with_now(None);
        let calendar = zone.calendar(self.clock.now_ns, database.options.precision.ns());
        let is_integer = stored.declared == Some(DeclaredType::Integer);
        let mut builder = match is_integer {
            true => CellBuilder::of_type(&DataType::Int64),
            false => CellBuilder::of_column(stored),
        };
        let mut reader = CellReader::of_sql(calendar);
        for value in values {
            let cell = value.map_or(Cell::Null, cell_of);
            if stored.kind == ColumnKind::Time {
                check_unit(cell, database)?;
            }
            builder.push(cell, &mut reader)?;
        }
        if reader.landed_in_1970() {
            self.host.tell_of_number_in_1970();
        }
        if is_integer { Ok(builder.finish()) } else { as_declared(builder.finish(), stored) }
    }
}

/// Converts computed values for a column with one of PostgreSQL's types, by their text if there is no cast.
pub(crate) fn assign_leniently(
    values: &TypedArray,
    defined: &OrdinaryColumn,
    zone: &Zone,
) -> Result<ArrayRef> {
    match values.assign(defined, zone) {
        Err(error) if error.sqlstate == DATATYPE_MISMATCH => {
            let texts = match values.values.data_type() {
                // JSON does not read PostgreSQL's `t`.
                DataType::Boolean => cast(&values.values, &DataType::Utf8)?,
                _ => Arc::new(texts(&values.values, zone)?),
            };
            assign(&texts, defined, zone)
        }
        assigned => assigned,
    }
}

/// Returns values as Arrow prints them. A shape reads its bytes so.
fn printed(values: &ArrayRef) -> Result<StringArray> {
    let print = |row| {
        let value = ScalarValue::try_from_array(values, row)?;
        Ok((!value.is_null()).then(|| value.to_string()))
    };
    (0..values.len()).map(print).collect()
}
