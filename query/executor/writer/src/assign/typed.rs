//! Computed values with their SQL types, and the methods of the table of casts for arrays.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, StringBuilder};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use expressions::functions::size_limits::check_batch;
use model::ordinary::{ColumnType, OrdinaryColumn};
use typing::{
    CastContext, CastMethod, Detail, SqlType, TypeModifier, find_cast, needs_written_cast,
    source_type,
};
use values::address::Address;
use values::error::Result;
use values::named;
use values::pg_type::BPCHAR;
use values::time_zone::Zone;

use super::{assign_from, convert_physical, is_string, mapped, mismatch, read, texts};
use crate::{Context, Table};

/// Computed values with their SQL type.
#[derive(Clone, Debug)]
pub struct TypedArray {
    pub values: ArrayRef,
    /// `None` if their physical type tells it.
    pub ty: Option<SqlType>,
}

impl TypedArray {
    pub(crate) fn from_column(rows: &RecordBatch, position: usize) -> Self {
        let ty = source_type(rows.schema_ref().field(position));
        Self { values: Arc::clone(rows.column(position)), ty }
    }

    /// Returns the first columns of some rows.
    pub(crate) fn from_columns(rows: &RecordBatch, count: usize) -> Vec<Self> {
        (0..count).map(|position| Self::from_column(rows, position)).collect()
    }

    /// Refuses strings for a strict column of another type.
    pub(crate) fn check_assignable(&self, table: &Table<'_>, at: usize) -> Result<()> {
        if !self.values.data_type().is_string() || !table.strict_columns.contains(&at) {
            return Ok(());
        }
        let column = &table.definition.columns[at];
        let from = type_of(&self.values, self.ty.as_ref());
        if needs_written_cast(&from, &SqlType::of_stored(&column.column_type)) {
            return Err(mismatch(column, &from.name()));
        }
        Ok(())
    }

    /// Converts the values to the type of a column.
    pub(crate) fn assign(&self, column: &OrdinaryColumn, zone: &Zone) -> Result<ArrayRef> {
        assign_from(&self.values, self.ty.as_ref(), column, zone)
    }
}

impl Context<'_> {
    /// Converts computed values to the type of a column, by the rules of its table.
    pub(crate) fn assign_typed(
        &self,
        table: &Table<'_>,
        at: usize,
        values: &TypedArray,
    ) -> Result<ArrayRef> {
        // A series table holds addresses as strings, and a tag must keep naming its series.
        if table.cast_column(at).is_some() {
            return self.assign(table, at, &values.values);
        }
        values.check_assignable(table, at)?;
        values.assign(&table.definition.columns[at], &self.clock.zone)
    }
}

/// Returns the type of some values, with the physical type that they have now.
pub(super) fn type_of(values: &ArrayRef, known: Option<&SqlType>) -> SqlType {
    let form = values.data_type().clone();
    match known {
        Some(known) => SqlType { form, ..known.clone() },
        None => SqlType::of_form(form),
    }
}

/// Converts values as a whole by the table of casts; `None` if that has no cast for them.
pub(super) fn apply_cast(
    values: &ArrayRef,
    from: &SqlType,
    to: &ColumnType,
    zone: &Zone,
) -> Result<Option<ArrayRef>> {
    let Some(method) = find_cast(from.oid(), SqlType::of_stored(to).oid(), CastContext::Write)
    else {
        return Ok(None);
    };
    let input = match (method, values.as_string_opt::<i32>()) {
        (CastMethod::TrimPadding, Some(strings)) => {
            mapped(strings, |text| Ok(text.trim_end_matches(' ').into()))?
        }
        (CastMethod::ShowPrefix, Some(strings)) => {
            mapped(strings, |text| Ok(Address::parse(text)?.with_prefix().into()))?
        }
        (CastMethod::TakeNetwork, Some(strings)) => {
            mapped(strings, |text| Ok(Address::parse(text)?.network().with_prefix().into()))?
        }
        (CastMethod::SpellBoolean, None) if is_string(to) => cast(values, &DataType::Utf8)?,
        _ if is_string(to) => output(values, from, zone)?,
        (_, Some(_)) => Arc::clone(values),
        (_, None) => return convert_physical(values, to, zone),
    };
    read(input.as_string(), to, zone).map(Some)
}

/// Returns the texts that a query shows of some values.
fn output(values: &ArrayRef, from: &SqlType, zone: &Zone) -> Result<ArrayRef> {
    // A `tid` is held with leading zeros, and a `tstzrange` in UTC.
    if from.element().form == DataType::Utf8 && named::reads_otherwise(from.oid()) {
        return Ok(Arc::new(named::texts(values, from.oid(), None, zone)?));
    }
    if from.form == DataType::Utf8 {
        return Ok(Arc::clone(values));
    }
    let width = match (from.base, from.detail, from.modifier) {
        (BPCHAR, Detail::Width(width), _) => Some(width),
        (BPCHAR, _, TypeModifier::Length(width)) => Some(width.unsigned_abs()),
        _ => None,
    };
    Ok(Arc::new(match width {
        Some(width) => texts(&padded(values, width as usize)?, zone)?,
        None => texts(values, zone)?,
    }))
}

/// Gives the elements of arrays of `char(n)` the padding that they are held without.
fn padded(values: &ArrayRef, width: usize) -> Result<ArrayRef> {
    if let Some(lists) = values.as_list_opt::<i32>() {
        let (item, offsets, items, nulls) = lists.clone().into_parts();
        return Ok(Arc::new(ListArray::try_new(item, offsets, padded(&items, width)?, nulls)?));
    }
    let Some(strings) = values.as_string_opt::<i32>() else { return Ok(Arc::clone(values)) };
    let mut results = StringBuilder::new();
    for text in strings {
        let padding = text.map_or(0, |text| width.saturating_sub(text.chars().count()));
        check_batch(results.values_slice().len() + padding, padding)?;
        results.append_option(text.map(|text| text.to_owned() + &" ".repeat(padding)));
    }
    Ok(Arc::new(results.finish()))
}
