//! Makes a column of single values: the literals, parameters and computed cells of a statement.

use std::borrow::Cow;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, StringArray, TimestampNanosecondArray, new_empty_array,
};
use datafusion::arrow::compute::{interleave, take};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use model::ordinary::OrdinaryColumn;
use model::schema::TIME_ZONE;
use model::{Column, TableSchema};
use values::column_types::arrow_type;
use values::error::{Error, Result};

use crate::assign::{assign, assign_numbers};
use crate::bound::BoundValue;
use crate::{Context, TypedArray, in_column, indices};

/// A [`BoundValue`] in one run.
pub(super) enum Cell<'a> {
    Null,
    Default,
    Now,
    /// Read as the column's type.
    Text(&'a str),
    /// The digits of a literal.
    Number(&'a str),
    /// A value whose physical type tells its SQL type.
    Typed(Cow<'a, ScalarValue>),
    /// One value, unless a function has returned a set.
    Computed(&'a TypedArray),
}

/// A column that values are converted for.
#[derive(Clone, Copy)]
pub(crate) struct Destination<'a> {
    pub(crate) column: &'a OrdinaryColumn,
    /// Present if it follows the rules of a series table.
    pub(crate) series: Option<SeriesColumn<'a>>,
}

/// A column of a series table, as it is stored.
#[derive(Clone, Copy)]
pub(crate) struct SeriesColumn<'a> {
    pub(crate) table: &'a TableSchema,
    pub(crate) stored: &'a Column,
}

/// The cells of a column that are converted together.
enum Group<'a> {
    Defaults,
    Now,
    Texts(Vec<Option<&'a str>>),
    Numbers(Vec<&'a str>),
    Typed(DataType, Vec<ScalarValue>),
}

impl<'a> From<&'a OrdinaryColumn> for Destination<'a> {
    /// Returns it with PostgreSQL's rules.
    fn from(column: &'a OrdinaryColumn) -> Self {
        Self { column, series: None }
    }
}

impl<'a> Cell<'a> {
    /// Puts the inputs of a run into a value.
    pub(super) fn of(
        value: &'a BoundValue,
        computed: &'a [TypedArray],
        params: &'a [ScalarValue],
    ) -> Result<Self> {
        Ok(match value {
            BoundValue::Null => Self::Null,
            BoundValue::Default => Self::Default,
            BoundValue::Now => Self::Now,
            BoundValue::Text(text) => Self::Text(text),
            BoundValue::Number(digits) => Self::Number(digits),
            BoundValue::Boolean(value) => Self::Typed(Cow::Owned((*value).into())),
            BoundValue::Parameter(position) => match &params[*position] {
                value if value.is_null() => Self::Null,
                ScalarValue::Utf8(Some(text)) => Self::Text(text),
                value => Self::Typed(Cow::Borrowed(value)),
            },
            BoundValue::Computed(position) => Self::Computed(&computed[*position]),
            BoundValue::Column { .. } => {
                return Err(Error::internal("a column is no single value"));
            }
        })
    }
}

impl<'a> Group<'a> {
    /// Returns the empty group of a cell; `None` for a computed one, which is converted by itself.
    fn like(cell: &Cell<'_>) -> Option<Self> {
        Some(match cell {
            Cell::Default => Self::Defaults,
            Cell::Now => Self::Now,
            Cell::Null | Cell::Text(_) => Self::Texts(Vec::new()),
            Cell::Number(_) => Self::Numbers(Vec::new()),
            Cell::Typed(value) => Self::Typed(value.data_type(), Vec::new()),
            Cell::Computed(_) => return None,
        })
    }

    /// Adds a cell, if it belongs here.
    fn take(&mut self, cell: &Cell<'a>) -> bool {
        match (self, cell) {
            (Self::Defaults, Cell::Default) | (Self::Now, Cell::Now) => {}
            (Self::Texts(texts), Cell::Null) => texts.push(None),
            (Self::Texts(texts), Cell::Text(text)) => texts.push(Some(text)),
            (Self::Numbers(numbers), Cell::Number(digits)) => numbers.push(digits),
            (Self::Typed(form, values), Cell::Typed(value)) if value.data_type() == *form => {
                values.push(ScalarValue::clone(value));
            }
            _ => return false,
        }
        true
    }
}

impl Context<'_> {
    /// Returns a literal, a parameter or `now()` for so many rows.
    pub(super) fn repeat_value(
        &self,
        value: &BoundValue,
        to: Destination<'_>,
        count: usize,
        params: &[ScalarValue],
    ) -> Result<ArrayRef> {
        if let BoundValue::Now = value {
            return self.assign_now(to, count);
        }
        let single = self.column_of(&[Cell::of(value, &[], params)?], to, None)?;
        if count == 1 {
            return Ok(single);
        }
        values::token::check_room(single.to_data().get_slice_memory_size()?.saturating_mul(count))?;
        Ok(take(&single, &indices(std::iter::repeat_n(0, count)), None)?)
    }

    /// Converts cells to a column. `defaults` has a value for each [`Cell::Default`].
    pub(super) fn column_of(
        &self,
        cells: &[Cell<'_>],
        to: Destination<'_>,
        defaults: Option<ArrayRef>,
    ) -> Result<ArrayRef> {
        match cells {
            [] => Ok(new_empty_array(&arrow_type(&to.column.column_type))),
            [Cell::Typed(only)] => self.assign_constants(&only.to_array()?, to),
            [Cell::Computed(only)] => self.assign_computed(only, to),
            [Cell::Text(only)] => {
                self.assign_constants(&(Arc::new(StringArray::from_iter_values([only])) as _), to)
            }
            _ => self.gathered(cells, to, defaults),
        }
    }

    /// Converts the values of each kind together, and puts them back in order.
    fn gathered(
        &self,
        cells: &[Cell<'_>],
        to: Destination<'_>,
        mut defaults: Option<ArrayRef>,
    ) -> Result<ArrayRef> {
        // Each group has the position of its source, and its number of cells.
        let mut groups: Vec<(Group<'_>, usize, usize)> = Vec::new();
        let (mut sources, mut places) = (Vec::new(), Vec::with_capacity(cells.len()));
        for cell in cells {
            if let Some(at) = groups.iter_mut().position(|(group, ..)| group.take(cell)) {
                let (_, source, count) = &mut groups[at];
                places.push((*source, *count));
                *count += 1;
                continue;
            }
            places.push((sources.len(), 0));
            if let Some(mut group) = Group::like(cell) {
                group.take(cell);
                groups.push((group, sources.len(), 1));
            }
            sources.push(match cell {
                Cell::Computed(value) => Some(self.assign_computed(value, to)?),
                _ => None,
            });
        }
        for (group, source, count) in groups {
            sources[source] = match group {
                Group::Defaults => defaults.take(),
                Group::Now => Some(self.assign_now(to, count)?),
                Group::Texts(texts) => {
                    Some(self.assign_constants(&(Arc::new(StringArray::from(texts)) as _), to)?)
                }
                Group::Numbers(digits) => Some(self.assign_digits(&digits.into(), to)?),
                Group::Typed(_, values) => {
                    Some(self.assign_constants(&ScalarValue::iter_to_array(values)?, to)?)
                }
            };
        }
        let sources: Option<Vec<ArrayRef>> = sources.into_iter().collect();
        match sources.ok_or_else(|| Error::internal("DEFAULT has its values"))?.as_slice() {
            [only] => Ok(Arc::clone(only)),
            all => {
                let all: Vec<&dyn Array> = all.iter().map(AsRef::as_ref).collect();
                Ok(interleave(&all, &places)?)
            }
        }
    }

    /// Converts parameters, or the strings of quoted literals.
    pub(super) fn assign_constants(
        &self,
        values: &ArrayRef,
        to: Destination<'_>,
    ) -> Result<ArrayRef> {
        let Some(series) = to.series else { return assign(values, to.column, &self.clock.zone) };
        let converted = self.constants_for_series(values, to.column, series);
        converted.map_err(|error| in_column(error, series.stored))
    }

    /// Converts the digits of number literals.
    pub(super) fn assign_digits(
        &self,
        digits: &StringArray,
        to: Destination<'_>,
    ) -> Result<ArrayRef> {
        let Some(series) = to.series else {
            return assign_numbers(digits, to.column, &self.clock.zone);
        };
        let converted = self.digits_for_series(digits, to.column, series);
        converted.map_err(|error| in_column(error, series.stored))
    }

    /// Converts the values of expressions.
    pub(super) fn assign_computed(
        &self,
        values: &TypedArray,
        to: Destination<'_>,
    ) -> Result<ArrayRef> {
        let Some(series) = to.series else { return values.assign(to.column, &self.clock.zone) };
        let converted = self.computed_for_series(values, to.column, series);
        converted.map_err(|error| in_column(error, series.stored))
    }

    /// Returns `now()` for so many rows.
    fn assign_now(&self, to: Destination<'_>, count: usize) -> Result<ArrayRef> {
        let times = match self.batch {
            Some(run) => {
                run.note_clocks(&self.clock);
                (0..count).map(|row| run.now_of(&self.clock, row)).collect()
            }
            None => vec![self.clock.now_in_microseconds(); count],
        };
        // The casts of a series table take the zone from the type.
        let zone = if to.series.is_some() { self.clock.zone.arrow() } else { TIME_ZONE };
        let values = Arc::new(TimestampNanosecondArray::from(times).with_timezone(zone));
        self.assign_computed(&TypedArray { values, ty: None }, to)
    }
}
