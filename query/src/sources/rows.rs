//! Turns messages of JSON and CSV into rows of text, and loads them by COPY. So every kind of table takes
//! them, with its own types, defaults and constraints.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;

use connectors::wildcard_values;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::temporal_conversions::timestamp_ns_to_datetime;
use intake::messages::{Object, Value, csv_records, json_objects};
use intake::objects::array_literal;
use model::ordinary::ColumnType;
use model::sqlstate;
use protocols::lines::Precision;
use session::Session;
use sql::fragment::Fragment;
use statements::execute::execute;
use statements::output::Output;
use statements::sources::options::{BrokerOptions, Format, SKIPPED, Target};

use values::error::{Error, Result};

/// Objects that lie deeper are not searched for columns.
const DEPTH_MAX: usize = 8;
/// The rows of one COPY take about this much.
const COPY_BYTES: usize = 1 << 20;

/// The start of 1980. The unit of an earlier number is not guessed: it may be an uptime, a date such as
/// 20240315, or a spreadsheet's count of days.
const GUESSED_NS_MIN: i64 = 3_652 * model::time::DAY_NS;

/// The text or NULL of each column that a message gives, by the column's index.
pub(super) type Row = BTreeMap<usize, Option<String>>;

/// Makes rows of one table.
#[derive(Clone, Copy)]
pub(super) struct RowMaker<'a> {
    pub(super) target: &'a Target,
    pub(super) options: &'a BrokerOptions,
}

/// How a member of a message has found its column. Of two that find the same, the greater wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    InnerKey,
    Path,
    Named,
    Selected,
}

/// The members of a message that have columns.
struct Members {
    values: Vec<(usize, Match, Value)>,
    /// The path of an array of objects that has none.
    skipped_rows: Option<String>,
}

/// Rows in COPY's text format.
#[derive(Default)]
pub(super) struct CopyText(Vec<u8>);

impl RowMaker<'_> {
    pub(super) fn names(&self, columns: &[usize]) -> Fragment {
        Fragment::names(columns.iter().map(|index| self.target.columns.field(*index).name()))
    }

    /// Makes a row of the values that a query has selected, and of the members of an object.
    pub(super) fn row(
        &self,
        selected: impl IntoIterator<Item = (usize, Value)>,
        object: Object,
        topic: &str,
    ) -> Result<Row> {
        let values = selected.into_iter().map(|(column, value)| (column, Match::Selected, value));
        let mut members = Members { values: values.collect(), skipped_rows: None };
        self.add_members(&mut members, object, "", 0)?;
        let row = self.best_matches(members.values)?;
        let is_time = |at: &usize| {
            matches!(self.target.columns.field(*at).data_type(), DataType::Timestamp(..))
        };
        if let Some(path) = members.skipped_rows.filter(|_| row.keys().all(is_time)) {
            let message = format!(
                "the values of the message are in the array \"{path}\", which has no column: unpack it by a query"
            );
            return Err(Error::new(sqlstate::UNDEFINED_COLUMN, message));
        }
        if row.is_empty() {
            return Err(Error::new(
                sqlstate::UNDEFINED_COLUMN,
                "the message has no value for any column",
            ));
        }
        self.with_topic(row, topic)
    }

    pub(super) fn with_topic(&self, mut row: Row, topic: &str) -> Result<Row> {
        if self.options.topic_columns.is_empty() {
            return Ok(row);
        }
        let parts =
            self.options.topics.names.iter().find_map(|filter| wildcard_values(filter, topic));
        let parts = parts.filter(|parts| !parts.is_empty()).unwrap_or_else(|| vec![topic]);
        if parts.len() != self.options.topic_columns.len() {
            return Err(Error::new(
                sqlstate::DATA_EXCEPTION,
                "the topic matches no filter of the source",
            ));
        }
        for (name, part) in
            self.options.topic_columns.iter().zip(parts).filter(|(name, _)| *name != SKIPPED)
        {
            row.insert(self.target.require(name)?, Some(part.to_owned()));
        }
        Ok(row)
    }

    pub(super) fn objects(
        &self,
        payload: &[u8],
    ) -> Result<Box<dyn Iterator<Item = Result<Object>> + Send>> {
        let options = self.options;
        if options.format != Format::Csv {
            return Ok(Box::new(json_objects(payload)?.map(|object| Ok(object?))));
        }
        let mut records = csv_records(payload, &options.text)?.peekable();
        let header =
            if options.text.header == Some(true) { records.next().transpose()? } else { None };
        if header.is_some() && records.peek().is_none() {
            return Err(Error::new(
                sqlstate::BAD_COPY_FILE_FORMAT,
                "the message has no record after its header",
            ));
        }
        let names: Vec<String> = match header {
            _ if !options.columns.is_empty() => options.columns.clone(),
            Some(header) => header
                .into_iter()
                .map(|name| text_of(name).unwrap_or_default().trim().to_owned())
                .collect(),
            None => {
                let all = self.target.columns.fields().iter().map(|field| field.name());
                let of_topic: Vec<_> =
                    options.topic_columns.iter().map(|name| self.target.index_of(name)).collect();
                all.filter(|name| !of_topic.contains(&self.target.index_of(name)))
                    .cloned()
                    .collect()
            }
        };
        Ok(Box::new(records.map(move |values| {
            let values = values?;
            if values.len() != names.len() {
                let message = format!(
                    "a record has {} fields for the columns {}",
                    values.len(),
                    names.join(", ")
                );
                return Err(Error::new(sqlstate::BAD_COPY_FILE_FORMAT, message));
            }
            Ok(names.iter().cloned().zip(values).filter(|(name, _)| name != SKIPPED).collect())
        })))
    }

    /// A member goes to the column that the option `names` gives it, else to that of its path, else of its key.
    fn add_members(
        &self,
        found: &mut Members,
        object: Object,
        prefix: &str,
        depth: usize,
    ) -> Result<()> {
        for (key, value) in object {
            let path = [prefix, &key].concat();
            let column = match self.options.text.names.iter().find(|(from, _)| *from == path) {
                Some((_, to)) if to.is_empty() => continue,
                Some((_, to)) => Some((self.target.require(to)?, Match::Named)),
                None => (self.target.index_of(&path).map(|at| (at, Match::Path)))
                    .or_else(|| self.target.index_of(&key).map(|at| (at, Match::InnerKey))),
            };
            match (column, value) {
                (Some((column, how)), value) => found.values.push((column, how, value)),
                (None, Value::Nested(json)) if json.starts_with('{') && depth < DEPTH_MAX => {
                    for inner in json_objects(json.as_bytes())? {
                        self.add_members(found, inner?, &format!("{path}."), depth + 1)?;
                    }
                }
                (None, Value::Null) => {}
                (None, _) if !self.options.ignores_unknown_keys => {
                    return self.target.require(&path).map(drop);
                }
                (None, Value::Nested(json)) if json[1..].trim_start().starts_with('{') => {
                    found.skipped_rows = Some(path);
                }
                (None, _) => {}
            }
        }
        Ok(())
    }

    fn best_matches(&self, mut values: Vec<(usize, Match, Value)>) -> Result<Row> {
        values.sort_by_key(|(column, how, _)| (*column, Reverse(*how)));
        let (mut row, mut best) = (Row::new(), None);
        for (column, how, value) in values {
            if best == Some((column, how)) {
                let name = self.target.columns.field(column).name();
                let message = format!("two keys mean column \"{name}\"");
                return Err(Error::new(sqlstate::DUPLICATE_COLUMN, message));
            }
            if best.is_none_or(|(taken, _)| taken != column) {
                row.insert(column, self.text(column, value)?);
                best = Some((column, how));
            }
        }
        Ok(row)
    }

    fn text(&self, column: usize, value: Value) -> Result<Option<String>> {
        let is_json = self
            .target
            .definition(column)
            .is_some_and(|it| matches!(it.column_type, ColumnType::Json | ColumnType::Jsonb));
        let value = match value {
            // Only Debezium writes documents as strings.
            Value::Text(text) if is_json && self.options.format != Format::Debezium => {
                return Ok(Some(serde_json::Value::String(text).to_string()));
            }
            Value::Text(text) => Value::Scalar(text),
            other => other,
        };
        let converted = match (self.target.columns.field(column).data_type(), &value) {
            // Some writers of CSV quote every field.
            (other, Value::Scalar(text))
                if text.is_empty()
                    && self.options.format == Format::Csv
                    && (other.is_primitive() || *other == DataType::Boolean) =>
            {
                return Ok(None);
            }
            (DataType::Timestamp(..), Value::Scalar(number))
                if number.parse::<i64>().is_ok()
                    || number.trim().parse().is_ok_and(f64::is_finite) =>
            {
                time_text(checked_epoch_ns(number.trim(), self.options.precision)?)
            }
            (DataType::List(_), Value::Nested(list)) => array_literal(list),
            // Many languages write every number as a double.
            (other, Value::Scalar(number)) if other.is_integer() => number
                .strip_suffix('0')
                .and_then(|rest| rest.trim_end_matches('0').strip_suffix('.'))
                .map(str::to_owned),
            _ => None,
        };
        Ok(converted.or_else(|| text_of(value)))
    }
}

impl CopyText {
    pub(super) fn is_full(&self) -> bool {
        self.0.len() >= COPY_BYTES
    }

    pub(super) fn push_row<'a>(&mut self, fields: impl Iterator<Item = Option<&'a str>>) {
        for (index, field) in fields.enumerate() {
            self.0.extend((index > 0).then_some(b'\t'));
            let Some(text) = field else {
                self.0.extend(br"\N");
                continue;
            };
            if text.bytes().all(|byte| byte >= b' ' && byte != b'\\') {
                self.0.extend_from_slice(text.as_bytes());
                continue;
            }
            for byte in text.bytes() {
                match byte {
                    b'\\' | b'\t' | b'\n' | b'\r' => self.0.extend(byte.escape_ascii()),
                    _ => self.0.push(byte),
                }
            }
        }
        self.0.push(b'\n');
    }

    /// Loads the rows, and is empty afterwards.
    pub(super) async fn store(
        &mut self,
        session: &Arc<Session>,
        table: &Fragment,
        columns: &Fragment,
    ) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let copy = Fragment::fill(
            "COPY {0} ({1}) FROM STDIN (HEADER false, AUTO_DETECT false)",
            &[table, columns],
        );
        let Output::CopyIn(mut copy) = execute(session, &copy.statement()?, &[]).await? else {
            return Err(Error::internal("COPY FROM takes rows"));
        };
        copy.push(&std::mem::take(&mut self.0)).await?;
        copy.finish().await.map(drop)
    }
}

pub(super) fn text_of(value: Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::Scalar(text) | Value::Text(text) | Value::Nested(text) => Some(text),
    }
}

pub(super) fn time_text(ns: i64) -> Option<String> {
    let mut text = String::with_capacity("1970-01-01 00:00:00.123456789+00".len());
    write!(text, "{}+00", timestamp_ns_to_datetime(ns)?).ok().map(|()| text)
}

fn checked_epoch_ns(number: &str, precision: Precision) -> Result<i64> {
    let is_sure = |ns: &i64| *ns >= GUESSED_NS_MIN || !matches!(precision, Precision::Auto);
    epoch_ns(number, precision).filter(is_sure).ok_or_else(|| {
        let message =
            format!("{number} is no likely time since 1970: set the option precision to its unit");
        Error::new(sqlstate::INVALID_DATETIME_FORMAT, message)
    })
}

/// Reads a time that is a number, with or without a fraction.
fn epoch_ns(number: &str, precision: Precision) -> Option<i64> {
    if let Ok(whole) = number.parse::<i64>() {
        return whole.checked_mul(precision.unit_ns(whole));
    }
    // Java writes a large double with an exponent.
    if number.contains(['e', 'E']) {
        return epoch_ns(&number.parse::<f64>().ok()?.to_string(), precision);
    }
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let whole: i64 = whole.parse().ok()?;
    let unit_ns = precision.unit_ns(whole);
    let mut digit_ns = if number.starts_with('-') { -unit_ns } else { unit_ns };
    fraction.chars().try_fold(whole.checked_mul(unit_ns)?, |ns, digit| {
        digit_ns /= 10;
        ns.checked_add(i64::from(digit.to_digit(10)?) * digit_ns)
    })
}
