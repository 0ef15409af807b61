//! Assignment casts from the types that Arrow holds as strings, whose result is not that string.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::arrow::record_batch::RecordBatch;
use model::extension_type::ExtensionType;
use model::ordinary::ColumnType;
use values::address::Address;
use values::error::Result;
use values::export::array_of;
use values::named;
use values::pg_type as pg;
use values::sql_type::SqlType;
use values::time_zone::Zone;

use super::{is_text, mapped};
use crate::{Context, Table};

/// Computed values with their SQL type.
#[derive(Clone, Debug)]
pub struct TypedArray {
    pub values: ArrayRef,
    /// The type of the values or of their elements; `None` if their physical type tells it.
    pub type_oid: Option<i32>,
}

impl TypedArray {
    pub(crate) fn from_column(rows: &RecordBatch, position: usize) -> Self {
        let type_oid = noted_type(rows.schema_ref().field(position));
        Self { values: Arc::clone(rows.column(position)), type_oid }
    }

    /// Returns the first columns of some rows.
    pub(crate) fn from_columns(rows: &RecordBatch, count: usize) -> Vec<Self> {
        (0..count).map(|position| Self::from_column(rows, position)).collect()
    }

    /// Returns the values as the input of a column's type.
    pub(crate) fn input_for(&self, to: &ColumnType, zone: &Zone) -> Result<ArrayRef> {
        match self.type_oid {
            Some(from @ (pg::BPCHAR | pg::INET | pg::TID | pg::TSTZRANGE)) => {
                cast_strings(&self.values, from, to, zone)
            }
            _ => Ok(Arc::clone(&self.values)),
        }
    }
}

impl Context<'_> {
    /// Converts computed values to the type of a column.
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
        let to = &table.definition.columns[at].column_type;
        self.assign(table, at, &values.input_for(to, &self.clock.zone)?)
    }
}

/// Returns [`TypedArray::type_oid`] for a column of a query.
pub(crate) fn noted_type(field: &Field) -> Option<i32> {
    (!field.metadata().is_empty()).then(|| SqlType::of_field(field).base)
}

fn cast_strings(values: &ArrayRef, from: i32, to: &ColumnType, zone: &Zone) -> Result<ArrayRef> {
    if let (Some(lists), ColumnType::Array(element)) = (values.as_list_opt::<i32>(), to) {
        let (_, offsets, elements, nulls) = lists.clone().into_parts();
        let elements = cast_strings(&elements, from, element, zone)?;
        let item = Arc::new(Field::new_list_field(elements.data_type().clone(), true));
        return Ok(Arc::new(ListArray::try_new(item, offsets, elements, nulls)?));
    }
    let is_string = is_text(to) || *to == ColumnType::Extension(ExtensionType::Citext);
    // A `tid` is held with leading zeros, and a `tstzrange` in UTC.
    let shown = match values.data_type() {
        DataType::Utf8 => Some(from),
        DataType::List(item) if *item.data_type() == DataType::Utf8 => array_of(from),
        _ => None,
    };
    if let Some(shown) = shown.filter(|oid| is_string && named::reads_otherwise(*oid)) {
        return Ok(Arc::new(named::texts(values, shown, None, zone)?));
    }
    let Some(strings) = values.as_string_opt::<i32>() else { return Ok(Arc::clone(values)) };
    match from {
        pg::BPCHAR if is_string => mapped(strings, |text| Ok(text.trim_end_matches(' ').into())),
        pg::INET if is_string => {
            mapped(strings, |text| Ok(Address::parse(text)?.with_prefix().into()))
        }
        pg::INET if *to == ColumnType::Cidr => {
            mapped(strings, |text| Ok(Address::parse(text)?.network().with_prefix().into()))
        }
        _ => Ok(Arc::clone(values)),
    }
}
