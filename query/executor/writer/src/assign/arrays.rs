//! Arrays on their way into a column. All its values have the dimensions that it was declared with, or are empty.

use std::iter::repeat_n;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, StringArray, StringBuilder, new_empty_array,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::Field;
use datafusion::common::utils::list_ndims;
use model::ordinary::ColumnType;
use values::array::parse_nested;
use values::column_types::arrow_type;
use values::error::{Error, Result};
use values::sql_type::SqlType;
use values::time_zone::Zone;

use super::{convert, read};

/// Converts lists to lists of `to`; `None` if their items have no assignment cast.
pub(super) fn of_lists(
    lists: &ListArray,
    item: Option<&SqlType>,
    to: &ColumnType,
    zone: &Zone,
) -> Result<Option<ArrayRef>> {
    let (given, wanted) = (list_ndims(lists.data_type()) as usize, to.dimensions() + 1);
    let items = if given == wanted {
        if given > 1 {
            lists.iter().flatten().try_for_each(check_rectangular)?;
        }
        convert(&items_of(lists), item, to, zone)?
    } else if items_of(lists).is_empty() {
        Some(new_empty_array(&arrow_type(to)))
    } else {
        return Err(other_dimensions(given, wanted));
    };
    items.map(|items| list_of(items, lists.offsets().lengths(), lists.nulls().cloned())).transpose()
}

/// Reads texts as arrays of the type `to`.
pub(super) fn of_texts(texts: &StringArray, to: &ColumnType, zone: &Zone) -> Result<ArrayRef> {
    let mut elements = StringBuilder::new();
    // For each dimension, the lengths of all its lists.
    let mut levels = vec![Vec::new(); to.dimensions()];
    for text in texts {
        let array = parse_nested(text.unwrap_or("{}"))?;
        if array.lengths.len() != levels.len() && !array.elements.is_empty() {
            return Err(other_dimensions(array.lengths.len(), levels.len()));
        }
        let mut lists_count = 1;
        for (level, length) in levels.iter_mut().zip(array.lengths) {
            level.extend(repeat_n(length, lists_count));
            lists_count *= length;
        }
        elements.extend(array.elements);
    }
    let mut values = read(&elements.finish(), to.element(), zone)?;
    while let Some(lengths) = levels.pop() {
        values = list_of(values, lengths, texts.nulls().filter(|_| levels.is_empty()).cloned())?;
    }
    Ok(values)
}

/// Refuses a value whose lists within differ in length, or are NULL: it has no text.
fn check_rectangular(mut items: ArrayRef) -> Result<()> {
    while let Some(lists) = items.as_list_opt::<i32>() {
        let first = lists.offsets().lengths().next();
        if lists.null_count() > 0 || lists.offsets().lengths().any(|length| Some(length) != first) {
            let message = "multidimensional arrays must have sub-arrays with matching dimensions";
            return Err(Error::new("2202E", message));
        }
        // It would be a second empty array, which a unique key takes for another value.
        if first == Some(0) {
            return Err(Error::unsupported("an array of empty arrays in a column")
                .hint("write the empty array as '{}'"));
        }
        items = items_of(lists);
    }
    Ok(())
}

fn items_of(lists: &ListArray) -> ArrayRef {
    let offsets = lists.value_offsets();
    let (start, end) = (offsets[0] as usize, offsets[offsets.len() - 1] as usize);
    lists.values().slice(start, end - start)
}

fn list_of(
    items: ArrayRef,
    lengths: impl IntoIterator<Item = usize>,
    nulls: Option<NullBuffer>,
) -> Result<ArrayRef> {
    let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), items, nulls)?))
}

fn other_dimensions(given: usize, wanted: usize) -> Error {
    let what = format!("a {given}-dimensional array in a column of {wanted}-dimensional ones");
    let hint = format!("declare the column with {} behind its type", "[]".repeat(given));
    Error::unsupported(what).hint(hint)
}
