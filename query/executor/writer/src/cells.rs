//! Makes a column of single values: the literals, parameters and computed cells of a statement.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, BooleanArray, StringArray, StringBuilder, new_empty_array,
};
use datafusion::arrow::compute::{interleave, take};
use datafusion::common::ScalarValue;
use model::ordinary::OrdinaryColumn;
use model::schema::TIME_ZONE;
use values::column_types::arrow_type;
use values::error::{Error, Result};

use crate::assign::{assign, assign_numbers};
use crate::bound::BoundValue;
use crate::{Context, TypedArray, indices};

/// What a [`BoundValue`] is in one run.
pub(super) enum Cell<'a> {
    Null,
    Default,
    /// Read as the column's type.
    Text(&'a str),
    /// The digits of a literal.
    Number(&'a str),
    /// An array of one value, whose physical type tells its SQL type.
    Typed(ArrayRef),
    /// One value, unless a function has returned a set.
    Computed(&'a TypedArray),
}

impl Context<'_> {
    /// Puts the inputs of this run into a value.
    pub(super) fn cell<'v>(
        &self,
        value: &'v BoundValue,
        computed: &'v [TypedArray],
        params: &'v [ScalarValue],
    ) -> Result<Cell<'v>> {
        Ok(match value {
            BoundValue::Null => Cell::Null,
            BoundValue::Default => Cell::Default,
            BoundValue::Text(text) => Cell::Text(text),
            BoundValue::Number(digits) => Cell::Number(digits),
            BoundValue::Boolean(value) => Cell::Typed(Arc::new(BooleanArray::from(vec![*value]))),
            BoundValue::Now => Cell::Typed(self.clock.now_in(TIME_ZONE.into()).to_array()?),
            BoundValue::Parameter(position) => match &params[*position] {
                value if value.is_null() => Cell::Null,
                ScalarValue::Utf8(Some(text)) => Cell::Text(text),
                value => Cell::Typed(value.to_array()?),
            },
            BoundValue::Computed(position) => Cell::Computed(&computed[*position]),
            BoundValue::Column { .. } => {
                return Err(Error::internal("a column is no single value"));
            }
        })
    }

    /// Returns a literal, a parameter or `now()` for so many rows.
    pub(super) fn repeat_value(
        &self,
        value: &BoundValue,
        column: &OrdinaryColumn,
        count: usize,
        params: &[ScalarValue],
    ) -> Result<ArrayRef> {
        let single = self.column_of(&[self.cell(value, &[], params)?], column, None)?;
        if count == 1 {
            return Ok(single);
        }
        Ok(take(&single, &indices(std::iter::repeat_n(0, count)), None)?)
    }

    /// Converts cells to a column. `defaults` has a value for each [`Cell::Default`].
    pub(super) fn column_of(
        &self,
        cells: &[Cell<'_>],
        column: &OrdinaryColumn,
        defaults: Option<ArrayRef>,
    ) -> Result<ArrayRef> {
        match cells {
            [Cell::Typed(only)] => assign(only, column, &self.clock.zone),
            [Cell::Computed(only)] => only.assign(column, &self.clock.zone),
            [Cell::Text(only)] => {
                let text: ArrayRef = Arc::new(StringArray::from_iter_values([only]));
                assign(&text, column, &self.clock.zone)
            }
            _ => {
                let no_defaults = || new_empty_array(&arrow_type(&column.column_type));
                self.gathered(cells, column, defaults.unwrap_or_else(no_defaults))
            }
        }
    }

    /// Converts the values of each kind together, and puts them back in order.
    fn gathered(
        &self,
        values: &[Cell<'_>],
        column: &OrdinaryColumn,
        defaults: ArrayRef,
    ) -> Result<ArrayRef> {
        const DEFAULTS: usize = 0;
        const TEXTS: usize = 1;
        const NUMBERS: usize = 2;
        let zone = &self.clock.zone;
        let builder = || StringBuilder::with_capacity(values.len(), values.len() * 8);
        let (mut texts, mut numbers) = (builder(), builder());
        let mut sources = vec![defaults; 3];
        let (mut places, mut counts) = (Vec::with_capacity(values.len()), [0; 3]);
        for value in values {
            let source = match value {
                Cell::Default => DEFAULTS,
                Cell::Null => {
                    texts.append_null();
                    TEXTS
                }
                Cell::Text(text) => {
                    texts.append_value(text);
                    TEXTS
                }
                Cell::Number(digits) => {
                    numbers.append_value(digits);
                    NUMBERS
                }
                Cell::Typed(value) => {
                    places.push((sources.len(), 0));
                    sources.push(assign(value, column, zone)?);
                    continue;
                }
                Cell::Computed(value) => {
                    places.push((sources.len(), 0));
                    sources.push(value.assign(column, zone)?);
                    continue;
                }
            };
            places.push((source, counts[source]));
            counts[source] += 1;
        }
        if counts[TEXTS] > 0 {
            sources[TEXTS] = assign(&(Arc::new(texts.finish()) as ArrayRef), column, zone)?;
        }
        if counts[NUMBERS] > 0 {
            sources[NUMBERS] = assign_numbers(&numbers.finish(), column, zone)?;
        }
        if let Some(only) = counts.iter().position(|count| *count == values.len()) {
            return Ok(sources.swap_remove(only));
        }
        let sources: Vec<&dyn Array> = sources.iter().map(AsRef::as_ref).collect();
        Ok(interleave(&sources, &places)?)
    }
}
