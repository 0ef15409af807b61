//! Tables, and streams of them. No two tables of a stream have the same group key.

use std::ops::Range;

use crate::column::{Column, Kind};
use crate::error::{Error, Result, invalid};
use crate::value::{Text, Value};

/// Columns are found by a linear search, which must stay short.
pub(crate) const COLUMNS_MAX: usize = 10_000;

/// Tables that are computed as they are asked for. Nothing is asked for after an error.
pub(crate) type Tables = Box<dyn Iterator<Item = Result<Table>>>;

/// The columns of a group key with their values, sorted by name.
pub(crate) type Key = Vec<(Text, Value)>;

#[derive(Clone, Default)]
pub(crate) struct Table {
    pub(crate) columns: Vec<Column>,
    pub(crate) rows: usize,
}

impl Table {
    pub(crate) fn find(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| *column.name == *name)
    }

    pub(crate) fn column(&self, name: &str) -> Result<&Column> {
        self.find(name).ok_or_else(|| Error::invalid(format!("column {name:?} does not exist")))
    }

    pub(crate) fn times(&self, name: &str) -> Result<&Column> {
        self.typed(name, &[Kind::Time], "times")
    }

    pub(crate) fn numbers(&self, name: &str) -> Result<&Column> {
        self.typed(name, &[Kind::Int, Kind::UInt, Kind::Float], "numbers")
    }

    pub(crate) fn floats(&self, name: &str) -> Result<impl Iterator<Item = Option<f64>>> {
        let column = self.numbers(name)?;
        Ok((0..self.rows).map(|row| column.float(row)))
    }

    pub(crate) fn ascending_times(&self, name: &str) -> Result<Vec<i64>> {
        let column = self.times(name)?;
        match (0..self.rows).map(|row| column.time(row)).collect::<Option<Vec<_>>>() {
            Some(times) if times.is_sorted() => Ok(times),
            Some(_) => {
                invalid(format!("found out-of-order times; call sort(columns: [{name:?}]) first"))
            }
            None => {
                invalid(format!("found a null time in column {name:?}; remove it with filter()"))
            }
        }
    }

    fn typed(&self, name: &str, kinds: &[Kind], expected: &str) -> Result<&Column> {
        let column = self.column(name)?;
        if column.kind != Kind::Null && !kinds.contains(&column.kind) {
            return invalid(format!(
                "column {name:?} is of type {}, but {expected} are needed; filter or convert it",
                column.kind.name()
            ));
        }
        Ok(column)
    }

    pub(crate) fn is_key(&self, name: &str) -> bool {
        self.find(name).is_some_and(|column| column.is_key)
    }

    pub(crate) fn key_columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.is_key)
    }

    pub(crate) fn key(&self) -> Key {
        let mut key: Key =
            self.key_columns().map(|column| (Text::clone(&column.name), column.get(0))).collect();
        key.sort();
        key
    }

    /// Returns a time of the group key.
    pub(crate) fn key_time(&self, name: &str) -> Option<i64> {
        self.find(name).filter(|column| column.is_key)?.time(0)
    }

    /// Makes a table of this one's group key and other columns.
    pub(crate) fn summary(
        &self,
        rows: usize,
        columns: impl IntoIterator<Item = Column>,
    ) -> Result<Self> {
        let mut table = Self { columns: self.key_columns().cloned().collect(), rows };
        columns.into_iter().try_for_each(|column| table.replace(column))?;
        Ok(table)
    }

    /// Adds a column, or puts it in the place of its namesake, also in the group key.
    pub(crate) fn set(&mut self, column: Column) {
        match self.columns.iter_mut().find(|own| own.name == column.name) {
            Some(own) => *own = Column { is_key: own.is_key || column.is_key, ..column },
            None => self.columns.push(column),
        }
    }

    /// Sets a column that must not belong to the group key.
    pub(crate) fn replace(&mut self, column: Column) -> Result<()> {
        if self.is_key(&column.name) {
            return invalid(format!(
                "column {:?} is part of the group key; take it out with group()",
                column.name
            ));
        }
        self.set(column);
        Ok(())
    }

    pub(crate) fn take(&self, rows: &[usize]) -> Self {
        if rows.iter().copied().eq(0..self.rows) {
            return self.clone();
        }
        Self {
            columns: self.columns.iter().map(|column| column.take(rows)).collect(),
            rows: rows.len(),
        }
    }

    /// Returns those rows of a range that exist.
    pub(crate) fn slice(&self, rows: Range<usize>) -> Self {
        self.take(&(rows.start..rows.end.min(self.rows)).collect::<Vec<_>>())
    }

    pub(crate) fn retain(&self, mut keeps: impl FnMut(usize) -> bool) -> Self {
        self.take(&(0..self.rows).filter(|row| keeps(*row)).collect::<Vec<_>>())
    }

    pub(crate) fn record(&self, row: usize) -> Value {
        Value::record(
            self.columns.iter().map(|column| (Text::clone(&column.name), column.get(row))),
        )
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.columns.iter().map(Column::bytes).sum::<usize>()
    }
}
