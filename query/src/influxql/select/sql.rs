//! Writes the SQL for a read. Times and strings are parameters, so a dashboard's queries use cached plans.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use influxql::{
    Filter, Fold, FoldedField, Grid, Operator, Pattern, Read, TagTest, TimeRange, Value,
    format_time,
};
use model::time::MILLISECOND_NS;
use session::Session;
use sql::fragment::Fragment;
use values::error::Result;

use super::tables::StoredTable;

/// A filter with more tests or values is left to the evaluator, as SQL limits both.
const TESTS_MAX: usize = 200;
const PARAMETERS_MAX: usize = 20_000;

/// A query whose columns are the time, `tags` tags, and values.
pub(crate) struct Query {
    pub(super) sql: Fragment,
    pub(super) parameters: Vec<ScalarValue>,
    pub(crate) tags: usize,
}

/// How the time of `first` and `last` is found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndTimes {
    /// As that of the first or last row, which storage knows; null if the field has nulls.
    OfRows,
    /// Among the rows that have the field.
    OfValues,
}

pub(crate) struct Writer<'a> {
    table: &'a StoredTable,
    read: &'a Read,
    /// The zone of the session's timestamps.
    zone: Arc<str>,
    /// The filter as far as SQL can test it, and its parameters.
    filter: Option<Fragment>,
    parameters: Vec<ScalarValue>,
    tests: usize,
    /// Whether `filter` passes no more rows than the read's.
    pub(crate) is_exact: bool,
}

impl Query {
    pub(crate) async fn start(&self, session: &Arc<Session>) -> Result<SendableRecordBatchStream> {
        session::planning::query(session, &self.sql.statement()?, &self.parameters).await
    }
}

impl<'a> Writer<'a> {
    pub(crate) fn new(table: &'a StoredTable, read: &'a Read, zone: &str, filter: &Filter) -> Self {
        let (zone, parameters) = (zone.into(), Vec::new());
        let mut writer =
            Self { table, read, zone, filter: None, parameters, tests: 0, is_exact: true };
        writer.filter = writer.condition(filter);
        writer
    }

    /// Returns the query for all rows.
    pub(crate) fn rows(&self, times: TimeRange) -> Query {
        self.query(&self.row_columns(), times, &Fragment::default(), self.read.tags.len())
    }

    /// Returns the query for the newest row of each series.
    pub(crate) fn last_rows(&self, times: TimeRange) -> Query {
        let (tags, columns) = (self.table.all_tags(), self.row_columns());
        let (head, tail) = if tags.is_empty() {
            (columns, Fragment::sql(" ORDER BY time DESC LIMIT 1"))
        } else {
            let tags = Fragment::join(", ", tags);
            let head = Fragment::fill("DISTINCT ON ({0}) {1}", &[&tags, &columns]);
            (head, tags.clause(" ORDER BY {0}, time DESC"))
        };
        self.query(&head, times, &tail, self.read.tags.len())
    }

    /// Returns the query for the time of the `count`th row that has a required field.
    pub(super) fn time_of_row(&self, count: usize, ascending: bool) -> Query {
        let fields =
            self.read.required.iter().map(|field| self.field(*field).clause("{0} IS NOT NULL"));
        let fields = Fragment::join(" OR ", fields.take(TESTS_MAX));
        let direction = Fragment::sql(if ascending { "ASC" } else { "DESC" });
        let is_unbounded = self.filter.is_none() && self.read.times == TimeRange::ALL;
        let keyword = Fragment::sql(if is_unbounded { "WHERE" } else { "AND" });
        let tail = Fragment::fill(
            " {0} ({1}) ORDER BY time {2} LIMIT 1 OFFSET {3}",
            &[&keyword, &fields, &direction, &Fragment::integer(count as u64 - 1)],
        );
        self.query(&Fragment::sql("time"), self.read.times, &tail, 0)
    }

    /// Returns the query for the time of the oldest or the newest row.
    pub(super) fn edge(&self, ascending: bool) -> Query {
        let edge = Fragment::sql(if ascending { "min(time)" } else { "max(time)" });
        self.query(&edge, self.read.times, &Fragment::default(), 0)
    }

    /// Returns whether SQL can write the intervals of a grid.
    pub(super) fn has_windows_for(grid: Grid) -> bool {
        grid.step % MILLISECOND_NS == 0 && grid.origin % MILLISECOND_NS == 0
    }

    /// Returns the query for some of the read's folds, by its tags and the intervals of a grid.
    pub(crate) fn aggregates(
        &self,
        folds: &[FoldedField],
        times: TimeRange,
        grid: Grid,
        end_times: EndTimes,
    ) -> Query {
        let tags = &self.read.tags[..self.read.grouped_tags];
        let tags: Vec<_> = tags.iter().map(|key| self.table.tag(key)).collect();
        // Where series have values for the same time, the evaluator chooses among them.
        let has_ends = folds.iter().any(|one| matches!(one.fold, Fold::First | Fold::Last));
        let mut keys = if has_ends { self.table.all_tags() } else { tags.clone() };
        let time = if grid.step == 0 {
            Fragment::sql("min(time)")
        } else {
            let step = Fragment::text(&format!("{} milliseconds", grid.step / MILLISECOND_NS));
            let origin = Fragment::text(&format_time(grid.origin, None));
            let window =
                Fragment::fill("date_bin(INTERVAL {0}, time, TIMESTAMPTZ {1})", &[&step, &origin]);
            keys.push(window.clone());
            window
        };
        let values =
            folds.iter().flat_map(|one| aggregate(one.fold, &self.field(one.field), end_times));
        let columns = numbered([time].into_iter().chain(tags).chain(values));
        let tail = Fragment::join(", ", keys).clause(" GROUP BY {0}");
        self.query(&columns, times, &tail, self.read.grouped_tags)
    }

    fn field(&self, field: usize) -> Fragment {
        self.table.field(&self.read.fields[field])
    }

    fn row_columns(&self) -> Fragment {
        let tags = self.read.tags.iter().map(|key| self.table.tag(key));
        let fields = self.read.fields.iter().map(|key| self.table.field(key));
        Fragment::join(", ", [Fragment::sql("time")].into_iter().chain(tags).chain(fields))
    }

    fn query(&self, columns: &Fragment, times: TimeRange, tail: &Fragment, tags: usize) -> Query {
        let mut parameters = self.parameters.clone();
        let mut conditions = Vec::from_iter(self.filter.clone());
        for (bound, time, open) in [
            ("time >= {0}", times.min, TimeRange::ALL.min),
            ("time <= {0}", times.max, TimeRange::ALL.max),
        ] {
            if time != open {
                parameters.push(ScalarValue::TimestampNanosecond(
                    Some(time),
                    Some(Arc::clone(&self.zone)),
                ));
                conditions.push(Fragment::parameter(parameters.len()).clause(bound));
            }
        }
        let condition = Fragment::join(" AND ", conditions).clause(" WHERE {0}");
        let parts = [columns, &self.table.name(), &condition, tail];
        Query { sql: Fragment::fill("SELECT {0} FROM {1}{2}{3}", &parts), parameters, tags }
    }

    /// Returns a condition that all rows pass which pass the filter; nothing stands for true.
    fn condition(&mut self, filter: &Filter) -> Option<Fragment> {
        self.tests += 1;
        let before = self.parameters.len();
        let written = match filter {
            _ if self.tests > TESTS_MAX => None,
            Filter::All(parts) => {
                let parts: Vec<_> = parts.iter().filter_map(|part| self.condition(part)).collect();
                return (!parts.is_empty()).then(|| Fragment::join(" AND ", parts).clause("({0})"));
            }
            Filter::Any(parts) if parts.is_empty() => Some(Fragment::sql("false")),
            Filter::Any(parts) => {
                let parts: Option<Vec<_>> = parts.iter().map(|part| self.condition(part)).collect();
                parts.map(|parts| Fragment::join(" OR ", parts).clause("({0})"))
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

    fn tag_test(&mut self, tag: usize, test: &TagTest, negated: bool) -> Option<Fragment> {
        let column = self.table.tag(&self.read.tags[tag]);
        let ([plain, negation], operand) = match test {
            TagTest::OneOf(values) => {
                let values: Vec<_> =
                    values.iter().map(|value| self.parameter(value)).collect::<Option<_>>()?;
                let tests = match values.len() {
                    1 => ["{0} = {1}", "{0} <> {1}"],
                    _ => ["{0} IN ({1})", "{0} NOT IN ({1})"],
                };
                (tests, Fragment::join(", ", values))
            }
            TagTest::Matches(pattern) => {
                (["{0} ~ {1}", "{0} !~ {1}"], Fragment::text(&in_sql(pattern)?))
            }
        };
        let written = Fragment::fill(if negated { negation } else { plain }, &[&column, &operand]);
        if test.passes("") == negated {
            return Some(written);
        }
        Some(Fragment::fill("({0} OR {1} IS NULL)", &[&written, &column]))
    }

    fn comparison(&mut self, field: usize, operator: Operator, value: &Value) -> Option<Fragment> {
        let value = match value {
            Value::Float(value) if value.is_finite() => Fragment::double(*value),
            Value::Integer(value) => Fragment::integer(*value),
            Value::Unsigned(value) => Fragment::integer(*value),
            Value::Boolean(value) => Fragment::sql(if *value { "true" } else { "false" }),
            Value::String(text) => self.parameter(text)?,
            _ => return None,
        };
        Some(Fragment::join(" ", [self.field(field), Fragment::sql(operator.symbol()), value]))
    }

    fn parameter(&mut self, text: &str) -> Option<Fragment> {
        (self.parameters.len() < PARAMETERS_MAX).then(|| {
            self.parameters.push(text.into());
            Fragment::parameter(self.parameters.len())
        })
    }
}

/// Returns a regular expression in PostgreSQL's syntax, if it uses only what means the same there.
fn in_sql(pattern: &Pattern) -> Option<String> {
    let text = pattern.regex().ok()?.as_str();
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
fn aggregate(fold: Fold, field: &Fragment, end_times: EndTimes) -> Vec<Fragment> {
    let (value, time) = match fold {
        Fold::Count => return vec![field.clause("count({0})")],
        Fold::Sum => return vec![field.clause("sum({0})")],
        Fold::Min => return vec![field.clause("min({0})")],
        Fold::Max => return vec![field.clause("max({0})")],
        Fold::First => ("first_value({0} ORDER BY time)", "min(time)"),
        Fold::Last => ("last_value({0} ORDER BY time)", "max(time)"),
    };
    let (value, parts) = (field.clause(value), [field, &Fragment::sql(time)]);
    match end_times {
        EndTimes::OfRows => {
            vec![
                value,
                Fragment::fill("CASE WHEN count({0}) IN (0, count(*)) THEN {1} END", &parts),
            ]
        }
        // With FILTER instead, DataFusion's `last_value` overflows where no row passes.
        EndTimes::OfValues => vec![
            value.clause("{0} IGNORE NULLS"),
            Fragment::fill("{1} FILTER (WHERE {0} IS NOT NULL)", &parts),
        ],
    }
}

/// Gives columns names of their own, as several may be the same expression.
fn numbered(columns: impl Iterator<Item = Fragment>) -> Fragment {
    let named = |(number, column): (usize, Fragment)| {
        Fragment::join(" AS ", [column, Fragment::name(&format!("#{number}"))])
    };
    Fragment::join(", ", columns.enumerate().map(named))
}
