//! Chooses the time, the tags and the types for a file, from all of its rows. docs/cli.md states the rules.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use arrow::datatypes::{DataType, Field};

use crate::import::arguments::Arguments;
use crate::import::source::{Batch, Source};
use crate::import::times::{timestamp_ns, wall_time_ns};
use crate::quoting;

/// Names that say that a column holds the time, the most telling first.
const TIME_NAMES: [&str; 7] = ["time", "timestamp", "datetime", "date", "ts", "epoch", "unixtime"];
/// Smaller numbers are neither dates such as 20240131 nor plausible times since 1970.
const TIME_NUMBER_MIN: f64 = 19_000_101.0;
/// How many rows decide whether texts are times.
const TIME_ROWS_MAX: usize = 1_000;
const TAGS_MAX: usize = 8;
const TAG_VALUES_MAX: usize = 50_000;
const TAG_BYTES_MAX: usize = 128;
/// In so few rows, the values of a tag need not repeat.
const FEW_ROWS_MAX: usize = 10;
/// How many rows are checked for a repeated key, in about 70 MiB. Beyond them the server warns of replaced rows.
const KEYS_MAX: usize = 5_000_000;

/// The table for a file.
pub(super) struct Proposal {
    columns: Vec<Column>,
    /// Indices of the file's columns.
    time: Option<usize>,
    /// The column with the time of day, if `time` has only the date.
    clock: Option<usize>,
    tags: Vec<usize>,
    /// Says in one line what was chosen.
    pub(super) reason: String,
    /// The WITH clause of COPY, or nothing.
    pub(super) copy_options: String,
}

struct Column {
    /// Its index in the file.
    source: usize,
    name: String,
    sql_type: &'static str,
}

/// What all values of a column are like.
#[derive(Clone, Default)]
struct Survey {
    values: usize,
    /// Hashes, up to one more than a tag may have.
    distinct: HashSet<u64>,
    has_long_value: bool,
    has_other_than_time: bool,
    has_other_than_clock: bool,
}

impl Survey {
    fn add(&mut self, column: &Field, value: &str) {
        if self.values < TIME_ROWS_MAX {
            self.has_other_than_time |= !match column.data_type() {
                number if number.is_numeric() => {
                    value.parse().is_ok_and(|n: f64| n >= TIME_NUMBER_MIN)
                }
                other => other.is_temporal() || wall_time_ns(value).is_some(),
            };
            self.has_other_than_clock |=
                !value.contains(':') || wall_time_ns(&format!("2000-01-01 {value}")).is_none();
        }
        self.values += 1;
        self.has_long_value |= value.len() > TAG_BYTES_MAX;
        if may_be_tag(column) && self.distinct.len() <= TAG_VALUES_MAX {
            self.distinct.insert(hash_of([value]));
        }
    }

    fn is_tag(&self, rows: usize) -> bool {
        let repeats = self.distinct.len() * 2 <= rows || rows <= FEW_ROWS_MAX;
        let is_bounded = (1..=TAG_VALUES_MAX).contains(&self.distinct.len());
        self.values == rows && repeats && is_bounded && !self.has_long_value
    }
}

impl Proposal {
    /// Reads the whole file, and a second time if there are tags to check.
    pub(super) async fn of(source: &mut Source, arguments: &Arguments) -> Result<Self, String> {
        let (rows, surveys) = loop {
            match survey(source).await {
                Err(failure) if source.widen(&failure) => {}
                surveyed => break surveyed?,
            }
        };
        let columns = &source.columns;
        let time = match arguments.time.as_deref() {
            Some("") => None,
            Some(name) => Some(index_of(columns, name)?),
            None => find_time(columns, &surveys, rows)?,
        };
        let is_clock = |at: &usize| {
            let (name, survey) = (columns[*at].name().to_lowercase(), &surveys[*at]);
            (name.contains("time") || name.contains("zeit"))
                && survey.values == rows
                && !survey.has_other_than_clock
        };
        let date = time.filter(|at| *columns[*at].data_type() == DataType::Date32);
        let clock = date.and_then(|_| (0..columns.len()).find(is_clock));
        let others = (0..columns.len()).filter(|at| Some(*at) != time && Some(*at) != clock);
        let others: Vec<usize> = others.collect();
        let mut proposal = Self {
            columns: Vec::new(),
            time,
            clock,
            tags: Vec::new(),
            reason: String::new(),
            copy_options: copy_options(source, arguments, date.is_some()),
        };
        let mut key = "no tags, so each row is kept".to_owned();
        if let Some(tags) = &arguments.tags {
            proposal.tags =
                tags.iter().map(|tag| index_of(columns, tag)).collect::<Result<_, _>>()?;
            if !proposal.tags.iter().all(|tag| time.is_some() && others.contains(tag)) {
                return Err("tags need a time, and must be other columns than it".to_owned());
            }
        } else if time.is_some() {
            // A series table needs one field.
            let count = TAGS_MAX.min(others.len().saturating_sub(1));
            let is_tag = |at: &usize| surveys[*at].is_tag(rows) && surveys[*at].has_other_than_time;
            proposal.tags = others.iter().copied().filter(is_tag).take(count).collect();
        }
        if !proposal.tags.is_empty() {
            key = format!("tags: {}", listed(columns, &proposal.tags, ", "));
            if arguments.tags.is_none() && proposal.repeats_key(source).await? {
                let tags = listed(columns, &std::mem::take(&mut proposal.tags), ", ");
                key = format!(
                    "no tags, because rows with the same time and {tags} would replace each other"
                );
            }
        }
        let of_time: Vec<usize> = time.into_iter().chain(clock).collect();
        proposal.reason = match time {
            Some(_) => format!("time: {}; {key}", listed(columns, &of_time, " and ")),
            None => "no time, so an ordinary table".to_owned(),
        };
        proposal.columns = name_columns(columns, time, &others);
        Ok(proposal)
    }

    pub(super) fn create_table(&self, table: &str) -> String {
        let define =
            |column: &Column| format!("{} {}", quoting::name(&column.name), column.sql_type);
        let mut lines: Vec<String> = self.columns.iter().map(define).collect();
        if !self.tags.is_empty() {
            let tags = self.columns.iter().filter(|column| self.tags.contains(&column.source));
            let tags: Vec<String> = tags.map(|column| quoting::name(&column.name)).collect();
            lines.push(format!("PRIMARY KEY ({}, \"time\")", tags.join(", ")));
        }
        let kind = if self.time.is_some() && self.columns.len() > 1 { "series" } else { "heap" };
        format!("CREATE TABLE {table} (\n  {}\n) USING {kind}", lines.join(",\n  "))
    }

    /// Returns the quoted names of the columns.
    pub(super) fn names(&self) -> String {
        let names = self.columns.iter().map(|column| quoting::name(&column.name));
        names.collect::<Vec<_>>().join(", ")
    }

    /// Writes rows in the text format of COPY.
    pub(super) fn copy_text(&self, batch: &Batch) -> String {
        let mut text = String::new();
        for row in 0..batch.rows_count() {
            for (at, column) in self.columns.iter().enumerate() {
                if at > 0 {
                    text.push('\t');
                }
                let value = batch.cell(row, column.source);
                match value.filter(|value| column.sql_type == "TEXT" || !value.is_empty()) {
                    Some(value) => push_escaped(&mut text, value),
                    None => text.push_str("\\N"),
                }
                if let (0, Some(clock)) = (at, self.clock.and_then(|at| batch.cell(row, at))) {
                    text.push(' ');
                    push_escaped(&mut text, clock);
                }
            }
            text.push('\n');
        }
        text
    }

    async fn repeats_key(&self, source: &Source) -> Result<bool, String> {
        let mut keys = HashSet::new();
        for batch in source.batches()? {
            let batch = batch?;
            for row in 0..batch.rows_count() {
                let cell = |at: &usize| batch.cell(row, *at).unwrap_or_default();
                let time =
                    self.time.iter().chain(&self.clock).map(cell).collect::<Vec<_>>().join(" ");
                // One time can be written in several ways.
                let time = timestamp_ns(&time).map_or(time, |ns| ns.to_string());
                if !keys
                    .insert(hash_of([time.as_str()].into_iter().chain(self.tags.iter().map(cell))))
                {
                    return Ok(true);
                }
            }
            if keys.len() >= KEYS_MAX {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok(false)
    }
}

/// Returns the number of rows, and what each column is like.
async fn survey(source: &Source) -> Result<(usize, Vec<Survey>), String> {
    let (mut rows, mut surveys) = (0, vec![Survey::default(); source.columns.len()]);
    for batch in source.batches()? {
        let batch = batch?;
        for (at, (survey, column)) in surveys.iter_mut().zip(&source.columns).enumerate() {
            let values = (0..batch.rows_count()).filter_map(|row| batch.cell(row, at));
            values.filter(|value| !value.is_empty()).for_each(|value| survey.add(column, value));
        }
        rows += batch.rows_count();
        // Lets Ctrl-C be noticed.
        tokio::task::yield_now().await;
    }
    if rows == 0 {
        return Err("the file has no rows to find the types from".to_owned());
    }
    Ok((rows, surveys))
}

/// Finds the column that has a time in every row.
///
/// # Errors
/// If there is none, but a column is named as one.
fn find_time(columns: &[Field], surveys: &[Survey], rows: usize) -> Result<Option<usize>, String> {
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
        (None, Some(at)) => Err(format!(
            "ERROR:  22007: column \"{}\" does not have a time that can be read in every row\n\
             HINT:  add dateformat=DMY, dateformat=MDY or timestampformat='PATTERN', or remove lines of units \
             and totals; for numbers add time=COLUMN with precision=s or dateformat=excel; \
             time= makes a table without a time",
            columns[at].name()
        )),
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

/// Tells the server how times are written. Dates are sent in ISO form, whatever the file has.
fn copy_options(source: &Source, arguments: &Arguments, time_is_date: bool) -> String {
    let given = arguments.time_options.iter();
    let mut options: Vec<String> =
        given.map(|(name, value)| format!("{name} {}", quoting::text(value))).collect();
    if let Some(order) =
        source.table.options.date_order.filter(|_| arguments.reading.date_order.is_none())
        && arguments.time_options.iter().all(|(name, _)| name != "dateformat")
    {
        options.push(format!("dateformat {}", quoting::text(order.name())));
    }
    if options.is_empty() || time_is_date {
        return String::new();
    }
    format!(" WITH ({})", options.join(", "))
}

/// Texts can be tags, and whole numbers that are named as identifiers.
fn may_be_tag(column: &Field) -> bool {
    let name = column.name().to_lowercase();
    match column.data_type() {
        DataType::Int64 => name == "id" || name.ends_with("_id"),
        other => *other == DataType::Utf8,
    }
}

fn index_of(columns: &[Field], name: &str) -> Result<usize, String> {
    let exact = columns.iter().position(|column| column.name() == name);
    let alike = || columns.iter().position(|column| column.name().eq_ignore_ascii_case(name));
    exact.or_else(alike).ok_or_else(|| {
        let all: Vec<usize> = (0..columns.len()).collect();
        format!(
            "ERROR:  42703: the file has no column \"{name}\", but {}",
            listed(columns, &all, ", ")
        )
    })
}

/// Lists names for a comment, which a line end in a name must not end.
fn listed(columns: &[Field], indices: &[usize], separator: &str) -> String {
    let names = indices.iter().map(|at| columns[*at].name().replace(char::is_control, " "));
    names.collect::<Vec<_>>().join(separator)
}

fn hash_of<'a>(values: impl IntoIterator<Item = &'a str>) -> u64 {
    let mut hasher = DefaultHasher::new();
    values.into_iter().for_each(|value| value.hash(&mut hasher));
    hasher.finish()
}

fn push_escaped(text: &mut String, value: &str) {
    for character in value.chars() {
        match character {
            '\\' => text.push_str("\\\\"),
            '\t' => text.push_str("\\t"),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            other => text.push(other),
        }
    }
}
