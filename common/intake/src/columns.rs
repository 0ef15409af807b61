//! Gathers the values of one column of an external table, in any type. Lists and structs are read from JSON.
//!
//! Invariant: a value that does not fit its type is an error, at any depth.

use std::collections::HashMap;
use std::mem::take;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, ListArray, NullBufferBuilder, StructArray, new_null_array,
};
use arrow::buffer::OffsetBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, FieldRef, Fields};
use chrono::DateTime;
use foldhash::fast::RandomState;
use model::input_error::{Error, Result};
use model::sqlstate;

use crate::cells::{Cell, CellBuilder, CellReader, text};
use crate::json::{Child, children};
use crate::numbers::{NumberStyle, invalid, without_zero_fraction};
use crate::types::iso_date;

/// The most values of a batch, with the NULLs of absent keys. Few bytes of JSON can stand for many of these.
const VALUES_MAX: usize = 32 << 20;

/// Makes the reader of the values of a type that is neither a list nor a struct.
pub(crate) type NewReader<'a> = &'a mut dyn FnMut(&DataType) -> CellReader;

/// The values of a column, or of a part of a nested one.
pub(crate) struct ColumnBuilder {
    /// The column's name, with the keys that lead to the part.
    path: String,
    values: Values,
}

enum Values {
    Scalars(Box<Scalars>),
    Lists(Box<Lists>),
    Structs(Box<Structs>),
}

struct Scalars {
    data_type: DataType,
    /// Whether they are gathered as text and cast by the batch.
    is_cast: bool,
    builder: CellBuilder,
    reader: CellReader,
}

struct Lists {
    element: FieldRef,
    elements: ColumnBuilder,
    lengths: Vec<usize>,
    nulls: NullBufferBuilder,
}

struct Structs {
    fields: Fields,
    indexes: HashMap<String, usize, RandomState>,
    members: Vec<ColumnBuilder>,
    nulls: NullBufferBuilder,
}

impl ColumnBuilder {
    pub(crate) fn new(path: String, data_type: &DataType, new_reader: NewReader<'_>) -> Self {
        let values = match data_type {
            DataType::List(element) => Values::Lists(Box::new(Lists {
                element: Arc::clone(element),
                elements: Self::new(path.clone(), element.data_type(), new_reader),
                lengths: Vec::new(),
                nulls: NullBufferBuilder::new(0),
            })),
            DataType::Struct(fields) => {
                let names = fields.iter().map(|field| field.name().clone());
                let members = fields.iter().map(|field| {
                    Self::new(format!("{path}.{}", field.name()), field.data_type(), new_reader)
                });
                Values::Structs(Box::new(Structs {
                    fields: fields.clone(),
                    indexes: names.zip(0..).collect(),
                    members: members.collect(),
                    nulls: NullBufferBuilder::new(0),
                }))
            }
            _ => {
                let builder = CellBuilder::of_type(data_type);
                let is_cast = builder.is_text() && !data_type.is_string();
                let (data_type, reader) = (data_type.clone(), new_reader(data_type));
                Values::Scalars(Box::new(Scalars { data_type, is_cast, builder, reader }))
            }
        };
        Self { path, values }
    }

    /// Adds a value, and counts the values within it. After an error the builder is of no use.
    pub(crate) fn push(&mut self, cell: Cell<'_>, nested_count: &mut usize) -> Result<()> {
        let located = |error: Error| error.in_column(&self.path);
        match &mut self.values {
            Values::Scalars(scalars) => scalars.push(cell).map_err(located),
            Values::Lists(lists) => {
                let elements = parse(cell, '[').map_err(located)?;
                lists.nulls.append(elements.is_some());
                let elements = elements.unwrap_or_default();
                count(nested_count, elements.len()).map_err(located)?;
                lists.lengths.push(elements.len());
                elements.iter().try_for_each(|one| lists.elements.push(one.cell(), nested_count))
            }
            Values::Structs(structs) => {
                let members = parse(cell, '{').map_err(located)?;
                structs.nulls.append(members.is_some());
                count(nested_count, structs.members.len()).map_err(located)?;
                let mut cells = vec![Cell::Null; structs.members.len()];
                for member in members.iter().flatten() {
                    if let Some(index) = structs.indexes.get(&member.key) {
                        cells[*index] = member.cell();
                    }
                }
                let mut pairs = structs.members.iter_mut().zip(cells);
                pairs.try_for_each(|(member, cell)| member.push(cell, nested_count))
            }
        }
    }

    /// Returns the values, and begins again. `lines` has the line of each.
    pub(crate) fn finish(&mut self, lines: &[u64]) -> Result<ArrayRef> {
        match &mut self.values {
            Values::Scalars(scalars) => scalars.finish(&self.path, lines),
            Values::Lists(lists) => {
                let lengths = take(&mut lists.lengths);
                let repeated = |(line, length): (&u64, &usize)| std::iter::repeat_n(*line, *length);
                let lines: Vec<u64> = lines.iter().zip(&lengths).flat_map(repeated).collect();
                Ok(Arc::new(ListArray::try_new(
                    Arc::clone(&lists.element),
                    OffsetBuffer::from_lengths(lengths),
                    lists.elements.finish(&lines)?,
                    lists.nulls.finish(),
                )?))
            }
            Values::Structs(structs) => {
                let members = structs.members.iter_mut().map(|member| member.finish(lines));
                Ok(Arc::new(StructArray::try_new_with_length(
                    structs.fields.clone(),
                    members.collect::<Result<_>>()?,
                    structs.nulls.finish(),
                    lines.len(),
                )?))
            }
        }
    }
}

/// Takes a list or an object apart, which must begin with `bracket`. Returns `None` for NULL.
fn parse(cell: Cell<'_>, bracket: char) -> Result<Option<Vec<Child>>> {
    if matches!(cell, Cell::Null) {
        return Ok(None);
    }
    let written = text(cell)?;
    match written.trim() {
        "" => Ok(None),
        nested if nested.starts_with(bracket) => children(nested).map(Some),
        other => {
            let wanted = if bracket == '[' { "a list" } else { "an object" };
            let message = format!("value \"{other:.40}\" is not {wanted} of JSON");
            let error = Error::new(sqlstate::INVALID_TEXT_REPRESENTATION, message);
            Err(error.hint("list the columns of an external table, with TEXT for this one"))
        }
    }
}

fn count(nested_count: &mut usize, more: usize) -> Result<()> {
    *nested_count += more;
    if *nested_count > VALUES_MAX {
        let message = format!("the lists and objects of a row have more than {VALUES_MAX} values");
        let error = Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message);
        return Err(error.hint("list the columns of an external table, with TEXT for this one"));
    }
    Ok(())
}

impl Scalars {
    fn push(&mut self, cell: Cell<'_>) -> Result<()> {
        match cell {
            Cell::Text(text) | Cell::Number(text) if self.is_cast => {
                self.push_to_cast(cell, text.trim())
            }
            _ => self.builder.push(cell, &mut self.reader),
        }
    }

    /// Pushes a value in the form that Arrow's cast reads.
    fn push_to_cast(&mut self, cell: Cell<'_>, text: &str) -> Result<()> {
        if text.is_empty() {
            return self.builder.push(Cell::Null, &mut self.reader);
        }
        let data_type = &self.data_type;
        let is_iso = || text.get(..10).and_then(iso_date).is_some();
        let is_styled = self.reader.style != NumberStyle::PLAIN && matches!(cell, Cell::Text(_));
        let rewritten = match data_type {
            DataType::Date32 | DataType::Timestamp(..) if !is_iso() => {
                Some(DateTime::from_timestamp_nanos(self.reader.times.read(cell)?).to_rfc3339())
            }
            _ if is_styled && data_type.is_numeric() => {
                Some(self.reader.style.plain(text).ok_or_else(|| invalid("numeric", text))?)
            }
            _ => None,
        };
        let text = rewritten.as_deref().unwrap_or(text);
        let text = if data_type.is_integer() { without_zero_fraction(text) } else { text };
        self.builder.push(Cell::Text(text), &mut self.reader)
    }

    fn finish(&mut self, path: &str, lines: &[u64]) -> Result<ArrayRef> {
        let gathered = self.builder.finish();
        if self.data_type.is_null() {
            return Ok(new_null_array(&self.data_type, lines.len()));
        }
        let array = cast(&gathered, &self.data_type)?;
        if array.null_count() > gathered.null_count()
            && let Some(row) =
                (0..lines.len()).find(|row| array.is_null(*row) && gathered.is_valid(*row))
        {
            let value = gathered.as_string::<i32>().value(row);
            let message = format!("value \"{value}\" does not fit the column's type");
            let error = Error::new(sqlstate::INVALID_TEXT_REPRESENTATION, message);
            return Err(error.in_column(path).on_line(lines[row]));
        }
        Ok(array)
    }
}
