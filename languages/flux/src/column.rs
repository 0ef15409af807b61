//! Typed columns. Steps share the cells that they do not change.

use std::rc::Rc;

use crate::error::{Result, invalid};
use crate::value::{Text, Value};

/// The type of a column. `Null` is that of a computed column in which no value has shown a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Null,
    Bool,
    Int,
    UInt,
    Float,
    String,
    Time,
}

#[derive(Clone)]
pub(crate) struct Column {
    pub(crate) name: Text,
    pub(crate) kind: Kind,
    /// Whether it belongs to the group key. Between steps, such a column is constant.
    pub(crate) is_key: bool,
    pub(crate) cells: Cells,
}

#[derive(Clone)]
pub(crate) enum Cells {
    Constant(Value),
    /// Integers or times, without nulls.
    Integers(Rc<Vec<i64>>),
    /// Floats without nulls.
    Floats(Rc<Vec<f64>>),
    Values(Rc<Vec<Value>>),
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool => "bool",
            Self::Int => "int",
            Self::UInt => "uint",
            Self::Float => "float",
            Self::String => "string",
            Self::Time => "time",
        }
    }

    /// Returns the type of a column that holds values of two types.
    pub(crate) fn unify(self, other: Self, column: &str) -> Result<Self> {
        if self == other || self.min(other) == Self::Null {
            return Ok(self.max(other));
        }
        let (one, other) = (self.name(), other.name());
        invalid(format!(
            "schema collision: column {column:?} is both of type {one} and {other}; convert it first, as with toFloat()"
        ))
    }

    /// Returns the type of a column that also holds `value`.
    pub(crate) fn admit(self, value: &Value, column: &str) -> Result<Self> {
        match value.kind() {
            Some(kind) => self.unify(kind, column),
            None => invalid(format!(
                "column {column:?} cannot be of type {}; convert it, as with display()",
                value.type_name()
            )),
        }
    }
}

impl Column {
    pub(crate) fn new(name: impl Into<Text>, kind: Kind, cells: Cells) -> Self {
        Self { name: name.into(), kind, is_key: false, cells }
    }

    pub(crate) fn constant(name: impl Into<Text>, value: Value) -> Self {
        Self::new(name, value.kind().unwrap_or(Kind::Null), Cells::Constant(value))
    }

    pub(crate) fn key(name: impl Into<Text>, value: Value) -> Self {
        Self { is_key: true, ..Self::constant(name, value) }
    }

    pub(crate) fn times(name: impl Into<Text>, times: Vec<i64>) -> Self {
        Self::new(name, Kind::Time, Cells::Integers(Rc::new(times)))
    }

    pub(crate) fn floats(name: &str, values: impl IntoIterator<Item = Option<f64>>) -> Self {
        Self::from_values(name, Kind::Float, values.into_iter().map(Value::from))
    }

    /// Makes a column of values that are null or of the type `kind`.
    pub(crate) fn from_values(
        name: impl Into<Text>,
        kind: Kind,
        values: impl IntoIterator<Item = Value>,
    ) -> Self {
        let values = values.into_iter();
        let (mut integers, mut floats, mut others) = (Vec::new(), Vec::new(), Vec::new());
        let integer = if kind == Kind::Time { Value::Time } else { Value::Int };
        values.for_each(|value| match value {
            _ if !others.is_empty() => others.push(value),
            Value::Int(value) | Value::Time(value) => integers.push(value),
            Value::Float(value) => floats.push(value),
            _ => others.extend(
                integers
                    .drain(..)
                    .map(integer)
                    .chain(floats.drain(..).map(Value::Float))
                    .chain([value]),
            ),
        });
        let cells = match (integers.is_empty(), floats.is_empty()) {
            (false, _) => Cells::Integers(Rc::new(integers)),
            (_, false) => Cells::Floats(Rc::new(floats)),
            _ => Cells::Values(Rc::new(others)),
        };
        Self::new(name, kind, cells)
    }

    /// Makes a column of values whose type is not known yet.
    pub(crate) fn infer(name: &str, values: Vec<Value>) -> Result<Self> {
        let kind = values.iter().try_fold(Kind::Null, |kind, value| kind.admit(value, name))?;
        Ok(Self::from_values(name, kind, values))
    }

    #[inline]
    pub(crate) fn get(&self, row: usize) -> Value {
        match &self.cells {
            Cells::Constant(value) => value.clone(),
            Cells::Integers(values) if self.kind == Kind::Time => Value::Time(values[row]),
            Cells::Integers(values) => Value::Int(values[row]),
            Cells::Floats(values) => Value::Float(values[row]),
            Cells::Values(values) => values[row].clone(),
        }
    }

    #[inline]
    pub(crate) fn float(&self, row: usize) -> Option<f64> {
        match &self.cells {
            Cells::Floats(values) => Some(values[row]),
            _ => self.get(row).as_float(),
        }
    }

    #[inline]
    pub(crate) fn time(&self, row: usize) -> Option<i64> {
        if let (Cells::Integers(times), Kind::Time) = (&self.cells, self.kind) {
            return Some(times[row]);
        }
        if let Value::Time(time) = self.get(row) { Some(time) } else { None }
    }

    pub(crate) fn as_constant(&self) -> Option<&Value> {
        if let Cells::Constant(value) = &self.cells { Some(value) } else { None }
    }

    pub(crate) fn with_cells(&self, cells: Cells) -> Self {
        Self { name: Text::clone(&self.name), cells, ..*self }
    }

    pub(crate) fn renamed(&self, name: &str) -> Self {
        Self { name: name.into(), ..self.clone() }
    }

    pub(crate) fn take(&self, rows: &[usize]) -> Self {
        fn pick<T: Clone>(values: &[T], rows: &[usize]) -> Rc<Vec<T>> {
            Rc::new(rows.iter().map(|row| values[*row].clone()).collect())
        }
        self.with_cells(match (&self.cells, rows) {
            (Cells::Constant(_), _) => self.cells.clone(),
            (_, [row]) => Cells::Constant(self.get(*row)),
            (Cells::Integers(values), _) => Cells::Integers(pick(values, rows)),
            (Cells::Floats(values), _) => Cells::Floats(pick(values, rows)),
            (Cells::Values(values), _) => Cells::Values(pick(values, rows)),
        })
    }

    /// Takes rows; where there is none, the cell is null unless it belongs to the group key.
    pub(crate) fn take_or_null(&self, rows: &[Option<usize>]) -> Self {
        if self.is_key {
            return self.clone();
        }
        let values = rows.iter().map(|row| row.map_or(Value::Null, |row| self.get(row)));
        Self::from_values(Text::clone(&self.name), self.kind, values)
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>()
            + match &self.cells {
                Cells::Constant(value) => value.shared_bytes(),
                Cells::Integers(values) => size_of_val(&values[..]),
                Cells::Floats(values) => size_of_val(&values[..]),
                Cells::Values(values) => values.iter().map(Value::shared_bytes).sum(),
            }
    }
}
