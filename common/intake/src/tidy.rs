//! Reads an export as it comes from a logger, a meter or a portal, for a new table or an existing one.
//!
//! The values decide where the table is and what its time is. docs/load/files.md states the rules.
//! Invariant: a line is never skipped, and a guess never made, without a notice or a warning.
//!
//! | module     | holds                                               |
//! |------------|-----------------------------------------------------|
//! | `options`  | what a statement may say about it                   |
//! | `block`    | the header and the rows within a text file          |
//! | `document` | the rows within JSON                                |
//! | `source`   | these, or line protocol, as rows of strings         |
//! | `unpivot`  | a row for each column that is a period of the day   |
//! | `totals`   | a last row that sums up the others                  |
//! | `headings` | plain names, and what headings and file names say   |
//! | `time`     | the columns that make up the time                   |
//! | `zones`    | the zone of times without an offset                 |
//! | `fields`   | the other values, in the form that SQL reads        |
//! | `units`    | numbers with units such as `W` and `kW`             |
//! | `design`   | a new table for the rows                            |
//! | `key`      | the tags of that table                              |
//! | `load`     | the rows for a table                                |

mod block;
pub mod design;
mod document;
mod fields;
pub mod headings;
mod key;
pub mod load;
pub mod options;
mod source;
mod time;
mod totals;
mod units;
mod unpivot;
pub mod zones;

use std::collections::VecDeque;

use arrow::array::{Array, RecordBatch};
use arrow::datatypes::Schema;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use model::input_error::{Error, Result};

use self::fields::FieldReader;
use self::source::{Row, Source};
use self::time::RowTime;
use self::totals::TotalCheck;
use self::zones::Zones;
use crate::batches::TextKind;
use crate::input::{Input, ROW_BYTES_MAX};
use crate::margins::{begins_as_value, is_total};
use crate::options::Options;
use crate::records::push_record;
use crate::report::Report;
use crate::sample::is_number;

/// How much of a file is read before its first row is returned.
const SAMPLE_BYTES: usize = 4 << 20;
const FOOTER_LINES_MAX: usize = 50;

/// Reads the rows of one file, each with its time.
pub struct Reader {
    source: Source,
    /// The rows that were examined and not returned yet.
    sample: VecDeque<Row>,
    /// The columns of the file, then those that options add.
    columns: Vec<FileColumn>,
    time: Option<RowTime>,
    /// Lines without a time. They are a footer if no row follows.
    timeless: Vec<(u64, Error)>,
    /// The start of the first of them, and whether it may be a damaged row.
    footer: Option<(String, bool)>,
    totals: TotalCheck,
    /// The line of the last row or error.
    pub(crate) line: u64,
    pub(crate) report: Report,
}

struct FileColumn {
    heading: String,
    /// What the lines below the header say.
    unit: String,
    /// Its plain name, which no other column has.
    name: String,
    /// Its value in all rows, if an option adds it.
    constant: Option<String>,
    values: FieldReader,
}

/// Returns whether `input` holds enough of a file to open it.
pub fn has_sample(kind: TextKind, input: &Input, options: &Options) -> bool {
    let rest = input.rest();
    input.holds(if options.tidy.is_asked() { SAMPLE_BYTES } else { crate::input::SAMPLE_BYTES })
        && (kind == TextKind::Csv || input.holds(ROW_BYTES_MAX) || document::has_rows(rest))
}

/// Returns the header of a Parquet or Avro file as CSV; see [`Options::mark_converted`].
pub fn header_as_csv(schema: &Schema) -> String {
    let mut csv = String::new();
    push_record(&mut csv, schema.fields().iter().map(|field| Some(field.name())));
    csv
}

/// Returns the rows of such a file as CSV.
///
/// # Errors
/// A value that has no text form.
pub fn rows_as_csv(batch: &RecordBatch) -> Result<String> {
    let (mut csv, mut columns) = (String::new(), Vec::new());
    for array in batch.columns() {
        columns
            .push((ArrayFormatter::try_new(array, &FormatOptions::new())?, array.logical_nulls()));
    }
    for row in 0..batch.num_rows() {
        let mut cells = Vec::new();
        for (values, nulls) in &columns {
            let is_valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
            cells.push(is_valid.then(|| values.value(row).try_to_string()).transpose()?);
        }
        push_record(&mut csv, cells.into_iter());
    }
    Ok(csv)
}

impl Reader {
    /// Examines the start of a file; see [`has_sample`].
    ///
    /// # Errors
    /// A file without a table, or one whose reading needs an option.
    pub fn open(
        mut kind: TextKind,
        mut input: Input,
        zones: &Zones,
        options: Options,
    ) -> Result<Self> {
        let mut report = Report::new(options);
        if input.fall_back_to_windows()? {
            report.warn(
                "the file is not UTF-8, and is read as WIN1252; the option encoding names another",
            );
        }
        let start = input.rest().iter().filter(|byte| !byte.is_ascii_whitespace()).take(2);
        if report.options.delimiter.is_none()
            && matches!(start.collect::<Vec<_>>()[..], [b'{', b'"'] | [b'[', b'{'])
        {
            kind = TextKind::Json;
        }
        let mut source = Source::open(kind, input, &zones.session.calendar.parse, &mut report)?;
        let sample = source.read_sample(&report.options)?;
        let rows = source.without_footer(&sample);
        let names = headings::plain_names(&source.headings, kind);
        let readers = FieldReader::of_columns(rows, names.len(), kind, zones, &mut report);
        let describe = |(at, (name, values)): (usize, _)| FileColumn {
            heading: source.headings[at].clone(),
            unit: source.units.get(at).cloned().unwrap_or_default(),
            name,
            constant: None,
            values,
        };
        let mut columns: Vec<_> =
            names.into_iter().zip(readers).enumerate().map(describe).collect();
        let time = RowTime::find(&columns, rows, &source.titles, zones, &mut report)?;
        let zone = time.as_ref().map_or(&zones.session, |time| &time.zone);
        for (at, column) in columns.iter_mut().enumerate() {
            if !column.values.unit.is_empty() {
                report.note(format!(
                    "\"{}\" is read as numbers in {}",
                    column.name,
                    column.values.unit.trim()
                ));
            }
            let own = zones.of_heading(&column.heading).map(|(_, zone)| zone);
            // A heading that names a zone says nothing about a column of local times beside it.
            let is_local = column.name.contains("local") && report.options.tidy.timezone.is_none();
            let zone = own.as_ref().unwrap_or(if is_local { &zones.session } else { zone });
            column.values.read_times(zone, source::values(rows, at), &report.options);
        }
        let is_value = |at: &usize| time.iter().flat_map(RowTime::columns).all(|own| own != *at);
        let totals = TotalCheck::new((0..columns.len()).filter(is_value), &columns, rows);
        let (sample, timeless) = (sample.into(), Vec::new());
        let footer = None;
        let mut reader =
            Self { source, sample, columns, time, timeless, footer, totals, line: 1, report };
        for (name, value) in reader.report.options.tidy.added_columns()? {
            reader.add_constant(name, value, zones)?;
        }
        Ok(reader)
    }

    /// Returns where the bytes go.
    pub fn input(&mut self) -> &mut Input {
        self.source.input()
    }

    fn add_constant(&mut self, name: String, value: String, zones: &Zones) -> Result<()> {
        if self.columns.iter().any(|column| column.name == name) {
            let message = format!("the file already has a column \"{name}\"");
            return Err(Error::new(model::sqlstate::DUPLICATE_COLUMN, message)
                .hint("give the option file_tag or constants another name"));
        }
        let (heading, unit, values) = (name.clone(), String::new(), FieldReader::plain(zones));
        self.columns.push(FileColumn { heading, unit, name, constant: Some(value), values });
        Ok(())
    }

    fn is_of_time(&self, column: usize) -> bool {
        self.time.as_ref().is_some_and(|time| time.columns().any(|at| at == column))
    }

    /// Returns the next row with a cell for each column; `None` if there is none, or none yet.
    fn next_row(&mut self) -> Result<Option<(Option<i64>, Row)>> {
        loop {
            let row = match self.sample.pop_front() {
                Some(row) => Some(row),
                None => self.source.next_row(&self.report.options)?,
            };
            let Some(mut row) = row else {
                if self.input().has_ended() {
                    self.warn_at_end();
                    self.skip_footer();
                }
                return Ok(None);
            };
            let time = self.time.as_mut().map(|time| time.read(&row)).transpose();
            if let Err(error) = &time
                && self.may_be_footer(&row)
            {
                self.timeless.push((row.line, error.clone()));
                continue;
            }
            self.footer = None;
            for (line, error) in std::mem::take(&mut self.timeless) {
                self.line = line;
                self.report.reject(error, line)?;
            }
            self.line = row.line;
            match self.source.fit(&mut row, &mut self.report).and(time) {
                Ok(time) => {
                    if let Some(time) = time {
                        self.totals.add(time, &row, &self.columns);
                    }
                    let added = &self.columns[row.cells.len()..];
                    row.cells.extend(added.iter().map(|column| column.constant.clone()));
                    return Ok(Some((time, row)));
                }
                Err(error) => self.report.reject(error, row.line)?,
            }
        }
    }

    fn may_be_footer(&mut self, row: &Row) -> bool {
        let first = self.time.as_ref().and_then(|time| time.columns().next()).unwrap_or(0);
        let is_possible = self.source.is_text()
            && self.timeless.len() < FOOTER_LINES_MAX
            && !begins_as_value(row.text(first));
        if is_possible && self.footer.is_none() {
            let cells: Vec<&str> = row.cells.iter().flatten().map(String::as_str).collect();
            let is_doubtful = cells.iter().any(|cell| is_number(cell))
                && !cells.iter().any(|cell| is_total(cell));
            self.footer = Some((format!("{:.80}", cells.join(" ")), is_doubtful));
        }
        is_possible
    }

    /// Gives the warnings that must not keep a file from being tidied without the option `tidy`.
    fn warn_at_end(&mut self) {
        if let Some((line, at)) = self.totals.total.take().filter(|_| self.source.is_text()) {
            let count = self.report.options.tidy.footer_lines + self.timeless.len() + 1;
            self.report.warn(format!(
                "line {line} may be a total, because its \"{}\" is the sum of the rows above; the option footer={count} skips it",
                self.columns[at].name
            ));
        }
        if let Some(text) = self.source.take_ambiguous_number(&self.report.options) {
            self.report.warn(fields::read_as_fraction(&text));
        }
    }

    fn skip_footer(&mut self) {
        let (Some((start, is_doubtful)), Some((line, _))) =
            (self.footer.take(), self.timeless.first())
        else {
            return;
        };
        let list = if is_doubtful { &mut self.report.warnings } else { &mut self.report.notices };
        list.push(format!("the lines from {line} on have no time, and are skipped: {start}"));
    }
}

impl FileColumn {
    /// Returns its heading and unit, if they say more than a name does.
    fn comment(&self, name: &str) -> Option<String> {
        let unit = [&self.unit, self.values.unit.trim()].into_iter().find(|unit| !unit.is_empty());
        let text =
            unit.map_or_else(|| self.heading.clone(), |unit| format!("{} ({unit})", self.heading));
        (!text.is_empty() && text.to_lowercase().replace(' ', "_") != name).then_some(text)
    }

    /// Returns the name that the option `names` gives it; an empty one leaves it out.
    fn renamed<'a>(&self, options: &'a Options) -> Option<&'a str> {
        options.renamed(&self.name).or_else(|| {
            // Of two columns with one heading, a plain name means only the first.
            let is_plain = headings::plain_name(&self.heading) == self.heading;
            options.renamed(&self.heading).filter(|_| !is_plain)
        })
    }
}

/// Finds the column that an option names by its plain name or its heading.
fn column_named(columns: &[FileColumn], name: &str) -> Result<usize> {
    let name = name.trim();
    let by_name = |name: &str| columns.iter().position(|column| column.name == name);
    let found = by_name(name).or_else(|| columns.iter().position(|column| column.heading == name));
    found.or_else(|| by_name(&headings::plain_name(name))).ok_or_else(|| {
        let all = crate::names::listed(columns.iter().map(|column| column.name.as_str()));
        let message = format!("the file has no column \"{name}\", but {all}");
        Error::new(model::sqlstate::UNDEFINED_COLUMN, message)
    })
}
