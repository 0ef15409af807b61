//! What a plan needs from a table, and how the caller may read less than all of it.

use std::sync::Arc;

use super::filter::Filter;
use super::fold::Fold;
use super::points::cast;
use super::windows::{Grid, Windows};
use crate::condition::TimeRange;
use crate::expression::{DataType, Variable};
use crate::statement::Measurement;
use crate::value::Value;

/// The schema of a measurement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// The database, as the statement's sources name it.
    pub database: String,
    /// The retention policy, as the statement's sources name it.
    pub policy: String,
    /// The name.
    pub name: String,
    /// The keys of the tags, sorted.
    pub tags: Vec<String>,
    /// The names and types of the fields, sorted by name.
    pub fields: Vec<(String, DataType)>,
}

/// The rows of one table that a plan needs.
///
/// The caller hands the rows within `times` to a `Collector`, in any order. It may leave out those
/// that fail `filter` or have none of the `required` fields.
#[derive(Clone, Debug)]
pub struct Read {
    /// The place of the table in the list that the plan was made with.
    pub table: usize,
    /// The times of the rows.
    pub times: TimeRange,
    /// The condition on the rows.
    pub filter: Filter,
    /// The tags to read.
    pub tags: Vec<String>,
    /// How many of `tags`, from the first on, the rows are grouped by.
    pub grouped_tags: usize,
    /// The fields to read.
    pub fields: Vec<String>,
    /// Places in `fields`: a row counts if one of these is not null.
    pub required: Vec<usize>,
    /// If there are any, only these aggregates of each window are needed.
    pub folds: Vec<FoldedField>,
    pub(super) windows: Windows,
    pub(super) ascending: bool,
    /// The number of rows or windows that are needed of each group, if not all.
    pub(super) limit: Option<usize>,
    /// For each tag by which the query groups, its place in `tags`.
    pub(super) group: Vec<Option<usize>>,
    /// The same for the tags of the outermost query, which make the series of the result.
    pub(super) series: Vec<Option<usize>>,
    pub(super) series_limit: usize,
    pub(super) series_offset: usize,
}

/// An aggregate of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoldedField {
    /// The aggregate.
    pub fold: Fold,
    /// The place in the read's `fields`.
    pub field: usize,
    pub(super) cast: DataType,
    pub(super) auxiliary: Vec<Cell>,
    /// Whether the value of each row is needed as the query sees it, or the row that is selected.
    pub(super) needs_rows: bool,
}

/// A way to read less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortcut {
    /// Only times up to that of the `count`th row that passes, from the oldest or the newest on.
    Rows { count: usize, ascending: bool },
    /// Only the newest row of each series, if `Collector::is_complete` says so afterwards.
    LastRows,
    /// Only the times of [`Read::leading_windows`], if `Collector::is_complete` says so afterwards.
    Windows { ascending: bool },
}

/// Where a variable's value is in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cell {
    Null,
    /// A field, or a column of a subquery, and the type that its numbers are converted to.
    Field(usize, DataType),
    /// A tag of a table, which is null where it is missing.
    Tag(usize),
    /// A tag by which a subquery groups, which is empty where it is missing.
    Key(usize),
}

impl Cell {
    pub(super) fn value(self, tags: &[Arc<str>], field: &impl Fn(usize) -> Value) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Field(index, data_type) => cast(field(index), data_type),
            Self::Tag(index) if tags[index].is_empty() => Value::Null,
            Self::Tag(index) | Self::Key(index) => Value::String(Arc::clone(&tags[index])),
        }
    }
}

impl Table {
    pub(super) fn is_named_by(&self, source: &Measurement) -> bool {
        self.database == source.database
            && self.policy == source.policy
            && source.matches(&self.name)
    }

    /// Returns the type of a field, if the table has it.
    #[must_use]
    pub fn field_type(&self, name: &str) -> Option<DataType> {
        let index = self.fields.binary_search_by(|(field, _)| field.as_str().cmp(name)).ok()?;
        Some(self.fields[index].1)
    }

    pub(super) fn has_tag(&self, name: &str) -> bool {
        self.tags.binary_search_by(|tag| tag.as_str().cmp(name)).is_ok()
    }

    /// Returns the type in which a variable has the values of a field, if it names one.
    pub(super) fn read_type(&self, variable: &Variable) -> Option<DataType> {
        match (self.field_type(&variable.name)?, variable.data_type) {
            (stored, DataType::Field | DataType::Unknown) => Some(stored),
            (stored, wanted) if stored.is_number() && wanted.is_number() => Some(wanted),
            (stored, wanted) => (stored == wanted).then_some(stored),
        }
    }
}

impl FoldedField {
    /// Returns an aggregate of a field as it is stored.
    #[must_use]
    pub fn new(fold: Fold, field: usize) -> Self {
        Self { fold, field, cast: DataType::Unknown, auxiliary: Vec::new(), needs_rows: false }
    }
}

impl Read {
    /// Returns a read of some times that has no columns and no condition yet.
    #[must_use]
    pub fn within(times: TimeRange) -> Self {
        Self {
            table: 0,
            times,
            filter: Filter::constant(true),
            tags: Vec::new(),
            grouped_tags: 0,
            fields: Vec::new(),
            required: Vec::new(),
            folds: Vec::new(),
            windows: Windows { times, interval: 0, offset: 0, zone: None },
            ascending: true,
            limit: None,
            group: Vec::new(),
            series: Vec::new(),
            series_limit: 0,
            series_offset: 0,
        }
    }

    /// Returns a grid if the caller may compute `folds` for its intervals instead of giving rows.
    #[must_use]
    pub fn grid(&self) -> Option<Grid> {
        let is_plain = !self.folds.is_empty() && self.folds.iter().all(|fold| !fold.needs_rows);
        self.windows.grid(self.times).filter(|_| is_plain)
    }

    /// Returns a way to read less, if there is one.
    #[must_use]
    pub fn shortcut(&self) -> Option<Shortcut> {
        let ascending = self.ascending;
        let needs_last_rows = match self.folds.as_slice() {
            [] => self.limit == Some(1) && !ascending,
            folds => self.windows.interval == 0 && folds.iter().all(|one| one.fold == Fold::Last),
        };
        match self.limit {
            _ if needs_last_rows && self.filter.tests_only_tags() => Some(Shortcut::LastRows),
            Some(_) if self.grouped_tags > 0 => None,
            Some(count) if self.folds.is_empty() => Some(Shortcut::Rows { count, ascending }),
            Some(_) if self.windows.interval > 0 => Some(Shortcut::Windows { ascending }),
            _ => None,
        }
    }

    /// Returns the times of as many windows as are needed, counted from that of `edge`: the time of
    /// the oldest row, or of the newest in a descending query.
    #[must_use]
    pub fn leading_windows(&self, edge: i64) -> TimeRange {
        let count = i64::try_from(self.limit.unwrap_or(usize::MAX)).unwrap_or(i64::MAX);
        let length = self.windows.interval.saturating_mul(count - 1);
        self.times.intersect(if self.ascending {
            TimeRange { max: self.windows.around(edge.saturating_add(length)).max, ..self.times }
        } else {
            TimeRange { min: self.windows.around(edge.saturating_sub(length)).min, ..self.times }
        })
    }

    /// Adds a tag to those that are read, if the table has it, and returns its place.
    pub(super) fn tag(&mut self, table: &Table, name: &str) -> Option<usize> {
        table.has_tag(name).then(|| place_of(&mut self.tags, name.to_owned()))
    }

    /// Adds what a variable names to what is read.
    pub(super) fn cell(&mut self, table: &Table, variable: &Variable) -> Cell {
        match (table.read_type(variable), variable.data_type) {
            (Some(cast), _) => Cell::Field(place_of(&mut self.fields, variable.name.clone()), cast),
            (None, DataType::Tag | DataType::Unknown) => {
                self.tag(table, &variable.name).map_or(Cell::Null, Cell::Tag)
            }
            (None, _) => Cell::Null,
        }
    }
}

/// Returns the place of an item in a list, to which it is added if it is new.
pub(super) fn place_of<T: PartialEq>(items: &mut Vec<T>, item: T) -> usize {
    items.iter().position(|known| *known == item).unwrap_or_else(|| {
        items.push(item);
        items.len() - 1
    })
}
