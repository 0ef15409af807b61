//! Writes the SQL for a read. Times and strings are parameters, so a dashboard's queries use cached plans.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use influxql::{
    Filter, Fold, Grid, Operator, Pattern, Read, TagTest, TimeRange, Value, format_time,
};
use values::quoting;

use super::tables::StoredTable;

/// A filter with more tests or values is left to the evaluator, as SQL limits both.
const TESTS_MAX: usize = 200;
const PARAMETERS_MAX: usize = 20_000;
const MILLISECOND: i64 = 1_000_000;

/// A query whose columns are the time, `tags` tags, and values.
pub(super) struct Query {
    pub(super) text: String,
    pub(super) parameters: Vec<ScalarValue>,
    pub(super) tags: usize,
}

/// How the time of `first` and `last` is found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EndTimes {
    /// As that of the first or last row, which storage knows; null if the field has nulls.
    OfRows,
    /// Among the rows that have the field.
    OfValues,
}

pub(super) struct Writer<'a> {
    table: &'a StoredTable,
    read: &'a Read,
    /// The zone of the session's timestamps.
    zone: Arc<str>,
    /// The filter as far as SQL can test it, and its parameters.
    filter: Option<String>,
    parameters: Vec<ScalarValue>,
    tests: usize,
    /// Whether `filter` passes no more rows than the read's.
    pub(super) is_exact: bool,
}

impl<'a> Writer<'a> {
    pub(super) fn new(table: &'a StoredTable, read: &'a Read, zone: &str, filter: &Filter) -> Self {
        let (zone, parameters) = (zone.into(), Vec::new());
        let mut writer =
            Self { table, read, zone, filter: None, parameters, tests: 0, is_exact: true };
        writer.filter = writer.condition(filter);
        writer
    }

    /// Returns the query for all rows.
    pub(super) fn rows(&self, times: TimeRange) -> Query {
        self.query(&format!("SELECT {}", self.row_columns()), times, "", self.read.tags.len())
    }

    /// Returns the query for the newest row of each series.
    pub(super) fn last_rows(&self, times: TimeRange) -> Query {
        let (tags, columns) = (self.table.all_tags().join(", "), self.row_columns());
        let (head, tail) = if tags.is_empty() {
            (format!("SELECT {columns}"), " ORDER BY time DESC LIMIT 1".to_owned())
        } else {
            (
                format!("SELECT DISTINCT ON ({tags}) {columns}"),
                format!(" ORDER BY {tags}, time DESC"),
            )
        };
        self.query(&head, times, &tail, self.read.tags.len())
    }

    /// Returns the query for the time of the `count`th row that has a required field.
    pub(super) fn time_of_row(&self, count: usize, ascending: bool) -> Query {
        let fields =
            self.read.required.iter().map(|field| format!("{} IS NOT NULL", self.field(*field)));
        let fields = fields.take(TESTS_MAX).collect::<Vec<_>>().join(" OR ");
        let direction = if ascending { "ASC" } else { "DESC" };
        let is_unbounded = self.filter.is_none() && self.read.times == TimeRange::ALL;
        let keyword = if is_unbounded { "WHERE" } else { "AND" };
        let tail =
            format!(" {keyword} ({fields}) ORDER BY time {direction} LIMIT 1 OFFSET {}", count - 1);
        self.query("SELECT time", self.read.times, &tail, 0)
    }

    /// Returns the query for the time of the oldest or the newest row.
    pub(super) fn edge(&self, ascending: bool) -> Query {
        self.query(
            if ascending { "SELECT min(time)" } else { "SELECT max(time)" },
            self.read.times,
            "",
            0,
        )
    }

    /// Returns whether SQL can write the intervals of a grid.
    pub(super) fn has_windows_for(grid: Grid) -> bool {
        grid.step % MILLISECOND == 0 && grid.origin % MILLISECOND == 0
    }

    /// Returns the query for the read's folds, by its tags and the intervals of a grid.
    pub(super) fn aggregates(&self, times: TimeRange, grid: Grid, end_times: EndTimes) -> Query {
        let tags = &self.read.tags[..self.read.grouped_tags];
        let tags: Vec<_> = tags.iter().map(|key| self.table.tag(key)).collect();
        // Where series have values for the same time, the evaluator chooses among them.
        let has_ends =
            self.read.folds.iter().any(|one| matches!(one.fold, Fold::First | Fold::Last));
        let mut keys = if has_ends { self.table.all_tags() } else { tags.clone() };
        let time = if grid.step == 0 {
            "min(time)".to_owned()
        } else {
            let (step, origin) = (grid.step / MILLISECOND, format_time(grid.origin, None));
            let window =
                format!("date_bin(INTERVAL '{step} milliseconds', time, TIMESTAMPTZ '{origin}')");
            keys.push(window.clone());
            window
        };
        let values = self
            .read
            .folds
            .iter()
            .flat_map(|one| aggregate(one.fold, &self.field(one.field), end_times));
        let columns = numbered([time].into_iter().chain(tags).chain(values));
        let tail =
            if keys.is_empty() { String::new() } else { format!(" GROUP BY {}", keys.join(", ")) };
        self.query(&format!("SELECT {columns}"), times, &tail, self.read.grouped_tags)
    }

    fn field(&self, field: usize) -> String {
        self.table.field(&self.read.fields[field])
    }

    fn row_columns(&self) -> String {
        let tags = self.read.tags.iter().map(|key| self.table.tag(key));
        let fields = self.read.fields.iter().map(|key| self.table.field(key));
        ["time".to_owned()].into_iter().chain(tags).chain(fields).collect::<Vec<_>>().join(", ")
    }

    fn query(&self, head: &str, times: TimeRange, tail: &str, tags: usize) -> Query {
        let mut parameters = self.parameters.clone();
        let mut conditions = Vec::from_iter(self.filter.clone());
        for (operator, time, open) in
            [(">=", times.min, TimeRange::ALL.min), ("<=", times.max, TimeRange::ALL.max)]
        {
            if time != open {
                parameters.push(ScalarValue::TimestampNanosecond(
                    Some(time),
                    Some(Arc::clone(&self.zone)),
                ));
                conditions.push(format!("time {operator} ${}", parameters.len()));
            }
        }
        let keyword = if conditions.is_empty() { "" } else { " WHERE " };
        let condition = conditions.join(" AND ");
        Query {
            text: format!("{head} FROM {}{keyword}{condition}{tail}", self.table.name()),
            parameters,
            tags,
        }
    }

    /// Returns a condition that all rows pass which pass the filter; nothing stands for true.
    fn condition(&mut self, filter: &Filter) -> Option<String> {
        self.tests += 1;
        let before = self.parameters.len();
        let written = match filter {
            _ if self.tests > TESTS_MAX => None,
            Filter::All(parts) => {
                let parts: Vec<_> = parts.iter().filter_map(|part| self.condition(part)).collect();
                return (!parts.is_empty()).then(|| format!("({})", parts.join(" AND ")));
            }
            Filter::Any(parts) if parts.is_empty() => Some("false".to_owned()),
            Filter::Any(parts) => {
                let parts: Option<Vec<_>> = parts.iter().map(|part| self.condition(part)).collect();
                parts.map(|parts| format!("({})", parts.join(" OR ")))
            }
            Filter::Tag { tag, test, negated } => self.tag_test(*tag, test, *negated),
            Filter::Field { field, operator, value } => self.comparison(*field, *operator, value),
            Filter::Computed(_) => None,
        };
        if written.is_none() {
            self.is_exact = false;
            self.parameters.truncate(before);
        }
        written
    }

    fn tag_test(&mut self, tag: usize, test: &TagTest, negated: bool) -> Option<String> {
        let column = self.table.tag(&self.read.tags[tag]);
        let written = match test {
            TagTest::OneOf(values) => {
                let values: Vec<_> =
                    values.iter().map(|value| self.parameter(value)).collect::<Option<_>>()?;
                match values.as_slice() {
                    [value] => format!("{column} {} {value}", if negated { "<>" } else { "=" }),
                    _ => format!(
                        "{column} {} ({})",
                        if negated { "NOT IN" } else { "IN" },
                        values.join(", ")
                    ),
                }
            }
            TagTest::Matches(pattern) => {
                format!(
                    "{column} {} {}",
                    if negated { "!~" } else { "~" },
                    quoting::text(&in_sql(pattern)?)
                )
            }
        };
        let passes_missing = test.passes("") != negated;
        Some(if passes_missing { format!("({written} OR {column} IS NULL)") } else { written })
    }

    fn comparison(&mut self, field: usize, operator: Operator, value: &Value) -> Option<String> {
        let value = match value {
            Value::Float(value) if value.is_finite() => format!("{value:e}::double precision"),
            Value::Integer(value) => value.to_string(),
            Value::Unsigned(value) => value.to_string(),
            Value::Boolean(value) => value.to_string(),
            Value::String(text) => self.parameter(text)?,
            _ => return None,
        };
        Some(format!("{} {} {value}", self.field(field), operator.symbol()))
    }

    fn parameter(&mut self, text: &str) -> Option<String> {
        (self.parameters.len() < PARAMETERS_MAX).then(|| {
            self.parameters.push(text.into());
            format!("${}", self.parameters.len())
        })
    }
}

/// Returns a regular expression in PostgreSQL's syntax, if it uses only what means the same there.
fn in_sql(pattern: &Pattern) -> Option<String> {
    let text = pattern.translated();
    let (flags, text) = text.strip_prefix("(?i)").map_or(("(?p)", text), |rest| ("(?pi)", rest));
    let (mut chars, mut in_class) = (text.chars(), false);
    while let Some(char) = chars.next() {
        match char {
            '\\' if chars.next()?.is_ascii_punctuation() => {}
            '\\' | '\0' => return None,
            '(' if chars.as_str().starts_with('?') => return None,
            '[' if in_class || chars.as_str().trim_start_matches('^').starts_with(']') => {
                return None;
            }
            '[' | ']' => in_class = char == '[',
            _ => {}
        }
    }
    Some(format!("{flags}{text}"))
}

/// Returns the columns of a fold.
fn aggregate(fold: Fold, field: &str, end_times: EndTimes) -> Vec<String> {
    let (function, end) = match fold {
        Fold::Count => return vec![format!("count({field})")],
        Fold::Sum => return vec![format!("sum({field})")],
        Fold::Min => return vec![format!("min({field})")],
        Fold::Max => return vec![format!("max({field})")],
        Fold::First => ("first_value", "min"),
        Fold::Last => ("last_value", "max"),
    };
    let (value, time) = (format!("{function}({field} ORDER BY time)"), format!("{end}(time)"));
    match end_times {
        EndTimes::OfRows => {
            vec![value, format!("CASE WHEN count({field}) IN (0, count(*)) THEN {time} END")]
        }
        // With FILTER instead, DataFusion's `last_value` overflows where no row passes.
        EndTimes::OfValues => vec![
            format!("{value} IGNORE NULLS"),
            format!("{time} FILTER (WHERE {field} IS NOT NULL)"),
        ],
    }
}

/// Gives columns names of their own, as several may be the same expression.
fn numbered(columns: impl Iterator<Item = String>) -> String {
    let columns = columns.enumerate().map(|(number, column)| format!("{column} AS \"#{number}\""));
    columns.collect::<Vec<_>>().join(", ")
}
