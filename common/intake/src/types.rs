//! The columns of an external table, found from samples of its files.
//!
//! A column gets a type only if all its sampled values have it and lose nothing by it: `007` stays a text.

use std::sync::Arc;

use arrow::compute::kernels::cast_utils::Parser;
use arrow::datatypes::{DataType, Date32Type, Field, TimeUnit};
use model::calendar::Calendar;
use model::input_error::{Error, Result};
use model::sqlstate;

use crate::batches::TextKind;
use crate::cells::Cell;
use crate::examine::{Margins, examine};
use crate::input::Input;
use crate::json::{JsonRecords, KEYS_MAX};
use crate::names::folded;
use crate::nested::nested_type;
use crate::numbers::{NumberStyle, detect_style, is_digits};
use crate::options::Options;
use crate::report::Report;
use crate::sample::{Sampled, is_number, is_time};
use crate::times::TimeReader;

/// How many rows of all files together are sampled.
const ROWS_MAX: usize = 20_480;
/// How much of their text is kept. Beyond that only a column without values gets one.
const BYTES_MAX: usize = 16 << 20;
const SEPARATORS_REMEDY: &str =
    "the options decimal_separator and thousands say how to read its numbers";

/// Gathers the columns of files by name.
pub struct Inference {
    kind: TextKind,
    calendar: Calendar,
    rows_per_file: usize,
    columns: Vec<Sampled>,
    bytes: usize,
    /// How much of each file of JSON is worth reading.
    bytes_per_file: usize,
    report: Report,
}

impl Inference {
    /// Begins to sample a number of files.
    pub fn new(kind: TextKind, options: Options, calendar: Calendar, files: usize) -> Self {
        let rows_per_file = ROWS_MAX.div_ceil(files.max(1));
        Self {
            kind,
            calendar,
            rows_per_file,
            columns: Vec::new(),
            bytes: 0,
            bytes_per_file: BYTES_MAX / files.max(1),
            report: Report::new(options),
        }
    }

    /// Returns whether it would look at more of a file than `input` holds. In JSON, any row may bring a new column.
    pub fn wants_more(&self, input: &Input) -> bool {
        self.kind == TextKind::Json
            && !input.holds(self.bytes_per_file)
            && memchr::memchr_iter(b'\n', input.rest()).count() < self.rows_per_file
    }

    /// Adds a file, of which `input` holds a sample.
    ///
    /// # Errors
    /// A file that has no readable start, or a name twice.
    pub fn add(&mut self, input: Input) -> Result<()> {
        let sample = self.sample(input)?;
        let options = &self.report.options;
        let mut used = vec![false; self.columns.len()];
        let keys: Vec<String> = self.columns.iter().map(|column| folded(&column.name)).collect();
        for (at, found) in sample.into_iter().enumerate() {
            let name = match options.renamed(&found.name) {
                Some("") => continue,
                Some(name) => name.to_owned(),
                None if found.is_unnamed() && found.values.is_empty() => continue,
                None if options.normalize_names => folded(&found.name_at(at)),
                None if options.detects() => found.name_at(at).trim().to_owned(),
                None => found.name_at(at),
            };
            let key = folded(&name);
            let alike =
                || (0..keys.len()).find(|at| options.detects() && !used[*at] && keys[*at] == key);
            let place = self.columns.iter().position(|column| column.name == name).or_else(alike);
            let place = place.unwrap_or_else(|| {
                self.columns.push(Sampled::named(&name));
                used.push(false);
                used.len() - 1
            });
            if std::mem::replace(&mut used[place], true) {
                return Err(Error::new(
                    "42701",
                    format!("column \"{name}\" specified more than once"),
                ));
            }
            if used.len() > KEYS_MAX {
                return Err(Error::new(
                    "54000",
                    format!("the files have more than {KEYS_MAX} columns"),
                ));
            }
            let column = &mut self.columns[place];
            if let Some(data_type) = found.data_type {
                column.widen(data_type);
            }
            for value in found.values {
                if self.bytes < BYTES_MAX || column.values.is_empty() {
                    self.bytes += value.len() + size_of::<String>();
                    column.values.push(value);
                }
            }
        }
        Ok(())
    }

    fn sample(&mut self, input: Input) -> Result<Vec<Sampled>> {
        if self.kind == TextKind::Json {
            let mut records = JsonRecords::new(input);
            let mut sample = records.sample(self.rows_per_file)?;
            let is_nested = |key: &Sampled| key.data_type.as_ref().is_some_and(DataType::is_nested);
            self.report.is_nested_document |=
                !records.is_line_delimited && sample.iter().any(is_nested);
            // Keys have no order.
            sample.sort_by(|one, other| one.name.cmp(&other.name));
            return Ok(sample);
        }
        let mut report = Report::new(self.report.options.clone());
        let file = examine(
            input,
            &[],
            &self.calendar.parse,
            (self.rows_per_file, Margins::Kept),
            &mut report,
        )?;
        self.report.notices.append(&mut report.notices);
        match file.doubt {
            Some(doubt) if doubt.sqlstate == sqlstate::CHARACTER_NOT_IN_REPERTOIRE => {
                return Err(doubt);
            }
            doubt => self.report.warnings.extend(doubt.map(|doubt| doubt.message)),
        }
        Ok(file.sample)
    }

    /// Returns the columns, and a report with the options that the table must keep. Instants get `zone`.
    pub fn finish(mut self, zone: &str) -> (Vec<Field>, Report) {
        let options = &mut self.report.options;
        if self.kind == TextKind::Csv {
            options.union_by_name = options.has_header();
            let numeric = self.columns.iter().filter(|column| column.all(is_number));
            detect_style(
                numeric.flat_map(|column| &column.values).map(String::as_str).collect(),
                options,
            );
            if options.detects() && options.date_order.is_none() {
                let mut dated =
                    self.columns.iter().filter(|column| has_dates(column, &self.calendar));
                options.date_order = dated.find_map(Sampled::date_order);
            }
        }
        let points_may_group =
            options.decimal.is_none() && self.columns.iter().any(has_decimal_commas);
        let mut fields = Vec::new();
        for column in std::mem::take(&mut self.columns) {
            let data_type = match column.data_type.clone() {
                Some(data_type) if data_type.is_nested() => {
                    let data_type = nested_type(&column.values);
                    self.report.is_nested_document |= !data_type.is_nested();
                    data_type
                }
                Some(data_type) => data_type,
                None if points_may_group && has_grouping_points(&column) => {
                    self.keep_text(&column, SEPARATORS_REMEDY)
                }
                None => self.type_of(&column, zone),
            };
            let is_named_time =
                ["time", "date", "timestamp"].contains(&folded(&column.name).as_str());
            if is_named_time && data_type.is_numeric() {
                let remedy = "list the columns, with TIMESTAMPTZ for it, to read times";
                self.report
                    .notices
                    .push(format!("column \"{}\" is read as numbers: {remedy}", column.name));
            }
            fields.push(Field::new(column.name, data_type, true));
        }
        (fields, self.report)
    }

    fn type_of(&mut self, column: &Sampled, zone: &str) -> DataType {
        let options = &self.report.options;
        let style = NumberStyle::of(options);
        let mut times = TimeReader::of_file(self.calendar.clone(), options);
        let is_dated = !options.time_patterns.is_empty() || has_dates(column, &self.calendar);
        if column.all(|value| ["true", "false"].iter().any(|word| word.eq_ignore_ascii_case(value)))
        {
            return DataType::Boolean;
        }
        if column.all(|value| iso_date(value).is_some()) {
            return DataType::Date32;
        }
        if is_dated && column.all(|value| times.read(Cell::Text(value)).is_ok()) {
            // Only a date can take a time of day, and only a time without a zone can take an offset.
            let mut takes = |more: &str| {
                column.all(|value| times.read(Cell::Text(&format!("{value} {more}"))).is_ok())
            };
            return match (takes("+01"), takes("01:00")) {
                (true, true) => DataType::Date32,
                (is_wall, _) => {
                    DataType::Timestamp(TimeUnit::Nanosecond, (!is_wall).then(|| Arc::from(zone)))
                }
            };
        }
        let numbers = column.values.iter().map(|value| number_type(&style.plain(value)?));
        match numbers.collect::<Option<Vec<_>>>() {
            Some(types) if types.contains(&DataType::Float64) => return DataType::Float64,
            Some(types) if !types.is_empty() => return DataType::Int64,
            _ => {}
        }
        let remedy = if has_dates(column, &self.calendar) {
            "the option dateformat says how to read its dates"
        } else if column.all(is_number) && !column.all(|value| style.read(value).is_some()) {
            SEPARATORS_REMEDY
        } else if !options.has_header()
            && matches!(&column.values[..], [first, rest @ ..] if !is_number(first) && !rest.is_empty() && rest.iter().all(|value| is_number(value)))
        {
            "add WITH HEADER ROW if the first line names the columns"
        } else {
            let odd = odd_value(column, is_number).map(|value| (value, "number")).or_else(|| {
                Some((odd_value(column, |value| is_date(value, &self.calendar))?, "time"))
            });
            if let Some((value, kind)) = odd {
                let name = &column.name;
                self.report.notices.push(format!(
                    "column \"{name}\" is read as text, because \"{value:.40}\" is not a {kind}"
                ));
            }
            return DataType::Utf8;
        };
        self.keep_text(column, remedy)
    }

    fn keep_text(&mut self, column: &Sampled, remedy: &str) -> DataType {
        self.report.notices.push(format!("column \"{}\" is read as text: {remedy}", column.name));
        DataType::Utf8
    }
}

/// Returns the first value that fails a test which most values pass.
fn odd_value(column: &Sampled, test: impl Fn(&str) -> bool) -> Option<&String> {
    let odd: Vec<_> = column.values.iter().filter(|value| !test(value.trim())).collect();
    odd.first().copied().filter(|_| odd.len() * 2 < column.values.len())
}

/// Returns whether a column has numbers such as `21,5`, whose comma cannot separate thousands.
fn has_decimal_commas(column: &Sampled) -> bool {
    column.all(|value| NumberStyle::GROUPED_BY_POINTS.read(value).is_some())
        && !column.all(|value| NumberStyle::GROUPED_BY_COMMAS.read(value).is_some())
}

/// Returns whether a column has numbers such as `1.200`, and none whose point must be decimal.
fn has_grouping_points(column: &Sampled) -> bool {
    column.all(|value| NumberStyle::GROUPED_BY_POINTS.read(value).is_some())
        && column.values.iter().any(|value| value.contains('.'))
}

/// Reads `2024-01-31`, also for years that no instant has.
pub(crate) fn iso_date(text: &str) -> Option<i32> {
    matches!(text.as_bytes(), [_, _, _, _, b'-', _, _, b'-', _, _])
        .then(|| Date32Type::parse(text))?
}

fn has_dates(column: &Sampled, calendar: &Calendar) -> bool {
    column.all(|value| is_date(value, calendar))
}

/// Returns whether a value is a time with a full year or a time of day, so not a version such as `1.2.10`.
fn is_date(value: &str, calendar: &Calendar) -> bool {
    let has_year = value.as_bytes().windows(4).any(|four| four.iter().all(u8::is_ascii_digit));
    (has_year || value.contains([':', '/'])) && is_time(value, &calendar.parse)
}

fn number_type(text: &str) -> Option<DataType> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    match digits.as_bytes() {
        [b'+', ..] | [b'0', b'0'..=b'9', ..] if !digits.contains('.') => None,
        _ if is_digits(digits) => text.parse::<i64>().ok().map(|_| DataType::Int64),
        _ => text.parse::<f64>().ok().map(|_| DataType::Float64),
    }
}
