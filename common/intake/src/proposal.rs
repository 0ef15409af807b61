//! Proposes the table that a script gets without the option `tidy`. docs/load/files.md states the rules.
//!
//! Scripts rely on its columns, key and times, so these rules must not change: improve [`crate::tidy`].

mod survey;
mod times;

use std::collections::HashSet;

use arrow::datatypes::{DataType, Field};
use model::input_error::{Error, Result};
use model::sqlstate;

use self::survey::{ColumnSurvey, hash_of};
pub use self::survey::{Survey, TextBatch};
use self::times::timestamp_ns;
pub use self::times::{calendar, zones};
use crate::tidy::design::{Design, DesignColumn, Role};

/// Names that say that a column holds the time, the most telling first.
const TIME_NAMES: [&str; 7] = ["time", "timestamp", "datetime", "date", "ts", "epoch", "unixtime"];
const TAGS_MAX: usize = 8;
/// How many rows are checked for a repeated key, in about 70 MiB. Beyond them the server warns of replaced rows.
const KEYS_MAX: usize = 5_000_000;

/// What the user has decided already.
#[derive(Clone, Debug, Default)]
pub struct Choices {
    /// The column of the time, empty for none; `None` to have one proposed.
    pub time: Option<String>,
    pub tags: Option<Vec<String>>,
}

/// The table for a file.
pub struct Proposal {
    pub columns: Vec<Column>,
    /// Indices of the file's columns.
    pub time: Option<usize>,
    /// The column with the time of day, if `time` has only the date.
    pub clock: Option<usize>,
    pub tags: Vec<usize>,
    /// The tags that were given up because they do not tell all rows apart.
    rejected_tags: Vec<usize>,
    fields: Vec<Field>,
}

/// A column of the proposed table.
pub struct Column {
    /// Its index in the file.
    pub source: usize,
    pub name: String,
    pub sql_type: &'static str,
}

impl Proposal {
    /// Chooses what `choices` leaves open.
    ///
    /// # Errors
    /// 22007 if a column is named as the time but holds none; 42703 and 22023 for choices that do not fit the file.
    pub fn of(survey: Survey, choices: &Choices) -> Result<Self> {
        let Survey { fields, rows, columns: surveys } = survey;
        let time = match choices.time.as_deref() {
            Some("") => None,
            Some(name) => Some(index_of(&fields, name)?),
            None => find_time(&fields, &surveys, rows)?,
        };
        let is_clock = |at: &usize| {
            let (name, survey) = (fields[*at].name().to_lowercase(), &surveys[*at]);
            (name.contains("time") || name.contains("zeit"))
                && survey.values == rows
                && !survey.has_other_than_clock
        };
        let date = time.filter(|at| *fields[*at].data_type() == DataType::Date32);
        let clock = date.and_then(|_| (0..fields.len()).find(is_clock));
        let others = (0..fields.len()).filter(|at| Some(*at) != time && Some(*at) != clock);
        let others: Vec<usize> = others.collect();
        let mut tags = Vec::new();
        if let Some(named) = &choices.tags {
            tags = named.iter().map(|tag| index_of(&fields, tag)).collect::<Result<_>>()?;
            if !tags.iter().all(|tag| time.is_some() && others.contains(tag)) {
                let message = "tags need a time, and must be other columns than it";
                return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message));
            }
        } else if time.is_some() {
            // A series table needs one field.
            let count = TAGS_MAX.min(others.len().saturating_sub(1));
            let is_tag = |at: &usize| surveys[*at].is_tag(rows) && surveys[*at].has_other_than_time;
            tags = others.iter().copied().filter(is_tag).take(count).collect();
        }
        let columns = name_columns(&fields, time, &others);
        Ok(Self { columns, time, clock, tags, rejected_tags: Vec::new(), fields })
    }

    /// Returns whether the column of the time holds dates.
    pub fn has_date_as_time(&self) -> bool {
        self.time.is_some_and(|at| *self.fields[at].data_type() == DataType::Date32)
    }

    /// Describes the table. `sources` are the columns under their names in the file.
    pub fn design(&self, sources: &[Field]) -> Design {
        let describe = |(at, field): (usize, &Field)| {
            let (source, role) = match [self.time, self.clock].contains(&Some(at)) {
                true => (self.time?, Role::Time),
                false if self.tags.contains(&at) => (at, Role::Tag),
                false => (at, Role::Field),
            };
            let Column { name, sql_type, .. } =
                self.columns.iter().find(|one| one.source == source)?;
            let (source, id) = (field.name().clone(), field.name().clone());
            Some(DesignColumn { source, id, name: name.clone(), sql_type, role, comment: None })
        };
        Design {
            columns: sources.iter().enumerate().filter_map(describe).collect(),
            has_key: !self.tags.is_empty(),
            reason: self.reason(),
            ..Design::default()
        }
    }

    /// Says in one line what was chosen.
    pub fn reason(&self) -> String {
        let list = |indices: &[usize], separator| listed(&self.fields, indices, separator);
        let key = if !self.rejected_tags.is_empty() {
            let tags = list(&self.rejected_tags, ", ");
            format!("no tags, because rows with the same time and {tags} would replace each other")
        } else if self.tags.is_empty() {
            "no tags, so each row is kept".to_owned()
        } else {
            format!("tags: {}", list(&self.tags, ", "))
        };
        let of_time: Vec<usize> = self.time.into_iter().chain(self.clock).collect();
        match self.time {
            Some(_) => format!("time: {}; {key}", list(&of_time, " and ")),
            None => "no time, so an ordinary table".to_owned(),
        }
    }
}

/// Takes the tags out of a proposal if two rows have the same time and tags.
#[derive(Default)]
pub struct KeyCheck(HashSet<u64>);

impl KeyCheck {
    /// Checks more rows. Returns whether further rows could change the outcome.
    pub fn add(&mut self, proposal: &mut Proposal, batch: &TextBatch) -> bool {
        if proposal.tags.is_empty() {
            return false;
        }
        for row in 0..batch.rows_count() {
            let cell = |at: &usize| batch.cell(row, *at).unwrap_or_default();
            let time: Vec<&str> = proposal.time.iter().chain(&proposal.clock).map(cell).collect();
            let time = time.join(" ");
            // One time can be written in several ways.
            let time = timestamp_ns(&time).map_or(time, |ns| ns.to_string());
            let key = [time.as_str()].into_iter().chain(proposal.tags.iter().map(cell));
            if !self.0.insert(hash_of(key)) {
                proposal.rejected_tags = std::mem::take(&mut proposal.tags);
                return false;
            }
        }
        self.0.len() < KEYS_MAX
    }
}

/// Finds the column that has a time in every row.
///
/// # Errors
/// If there is none, but a column is named as one.
fn find_time(columns: &[Field], surveys: &[ColumnSurvey], rows: usize) -> Result<Option<usize>> {
    let rank = |at: &usize| {
        TIME_NAMES.iter().position(|name| columns[*at].name().eq_ignore_ascii_case(name))
    };
    let has_times = |at: &usize| {
        let is_plausible = !columns[*at].data_type().is_numeric() || rank(at).is_some();
        is_plausible && surveys[*at].values == rows && !surveys[*at].has_other_than_time
    };
    let is_date = |at: &usize| *columns[*at].data_type() == DataType::Date32;
    let candidates = (0..columns.len()).filter(has_times);
    let found = candidates.min_by_key(|at| (is_date(at), rank(at).unwrap_or(usize::MAX)));
    let named = (0..columns.len()).find(|at| rank(at).is_some());
    match (found, named) {
        (None, Some(at)) => {
            let name = columns[at].name();
            let message =
                format!("column \"{name}\" does not have a time that can be read in every row");
            Err(Error::new(sqlstate::INVALID_DATETIME_FORMAT, message).hint(
                "add dateformat=DMY, dateformat=MDY or timestampformat='PATTERN', or remove lines of units \
                 and totals; for numbers add time=COLUMN with precision=s or dateformat=excel; \
                 time= makes a table without a time",
            ))
        }
        _ => Ok(found),
    }
}

/// Returns the columns of the table: the time, then the others in the order of the file.
fn name_columns(columns: &[Field], time: Option<usize>, others: &[usize]) -> Vec<Column> {
    let first = |source| Column { source, name: "time".to_owned(), sql_type: "TIMESTAMPTZ" };
    let other = |source: &usize| {
        let mut name = columns[*source].name().clone();
        if time.is_some() && name == "time" {
            while others.iter().any(|at| *columns[*at].name() == name) {
                name.push('_');
            }
        }
        let sql_type = match columns[*source].data_type() {
            DataType::Boolean => "BOOLEAN",
            DataType::Int64 => "BIGINT",
            DataType::Float64 => "DOUBLE PRECISION",
            DataType::Date32 => "DATE",
            // A series table has no second timestamp.
            DataType::Timestamp(..) if time.is_none() => "TIMESTAMPTZ",
            _ => "TEXT",
        };
        Column { source: *source, name, sql_type }
    };
    time.map(first).into_iter().chain(others.iter().map(other)).collect()
}

fn index_of(columns: &[Field], name: &str) -> Result<usize> {
    let exact = columns.iter().position(|column| column.name() == name);
    let alike = || columns.iter().position(|column| column.name().eq_ignore_ascii_case(name));
    exact.or_else(alike).ok_or_else(|| {
        let all: Vec<usize> = (0..columns.len()).collect();
        let names = listed(columns, &all, ", ");
        Error::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("the file has no column \"{name}\", but {names}"),
        )
    })
}

/// Lists names for a comment, which a line end in a name must not end.
fn listed(columns: &[Field], indices: &[usize], separator: &str) -> String {
    let names = indices.iter().map(|at| columns[*at].name().replace(char::is_control, " "));
    names.collect::<Vec<_>>().join(separator)
}
