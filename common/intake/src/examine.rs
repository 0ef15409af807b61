//! Finds the delimiter and the header of a CSV file, and samples its first rows.
//!
//! The table decides: the header is the line that names most of its columns. Only if no line names any, or there is
//! no table yet, the number of fields in the first lines decides. A line that could be a row is never skipped.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use arrow::datatypes::Field;
use model::calendar::ParseTime;
use model::input_error::{Error, Result};

use crate::input::{self, Input};
use crate::margins::{FOOTER_LINES_MAX, RowShape, UNIT_LINES_MAX};
use crate::names::pair;
use crate::options::Options;
use crate::records::{DELIMITERS, Dialect, FIELDS_MAX, Records, Syntax, TOA5_NULL};
use crate::report::Report;
use crate::sample::{Sampled, is_number, is_time};

/// The most lines above a header that are detected.
const TITLE_LINES_MAX: usize = 50;
/// A TOA5 file has a line of units and one of aggregations below its header.
const TOA5_UNIT_LINES: usize = 2;

/// What becomes of lines of units and of a footer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Margins {
    /// They are skipped, and the report says so.
    Skipped,
    /// They are left to the reader of rows: a scan of an external table gives no notices.
    Kept,
}

/// A CSV file, ready for its first row.
pub(crate) struct Examined {
    pub(crate) records: Records,
    /// Empty if the file is.
    pub(crate) sample: Vec<Sampled>,
    /// The rows of the sample, with all their fields.
    pub(crate) rows: Vec<Vec<String>>,
    /// Why the header may not be one, in case its names are refused.
    pub(crate) doubt: Option<Error>,
    /// Known if the rows have a time.
    pub(crate) shape: Option<RowShape>,
    margins: Margins,
    /// How many lines between the header and the rows were passed.
    unit_lines: usize,
}

/// A record that is not empty.
struct Line {
    /// How many lines stand above it.
    above: u64,
    /// Whether it begins with a quote.
    is_quoted: bool,
    fields: Vec<String>,
}

/// The first lines under one delimiter.
struct Reading {
    delimiter: u8,
    lines: Vec<Line>,
}

/// Examines the start of a file that should have `columns`, none if they are unknown. Findings go to the report.
pub(crate) fn examine(
    input: Input,
    columns: &[Field],
    parse: &ParseTime,
    (rows, margins): (usize, Margins),
    report: &mut Report,
) -> Result<Examined> {
    let options = &mut report.options;
    let mut records = Records::new(input, Dialect::new(Syntax::FileCsv, options));
    let toa5 = find_toa5(records.input.rest()).filter(|(_, skips)| {
        margins == Margins::Skipped
            && options.detects()
            && options.has_header()
            && options.skip.is_none_or(|given| skips.contains(&given))
    });
    if let Some((delimiter, skips)) = toa5 {
        let skip = *skips.end();
        (options.is_toa5, options.delimiter, options.skip) = (true, Some(delimiter), Some(skip));
        options.null.get_or_insert_with(|| TOA5_NULL.to_owned());
    } else if options.detects() {
        let (delimiter, skip) = find_start(&mut records, columns, parse, options);
        if options.skip.is_none() && skip > 0 {
            report.notices.push(format!(
                "the table begins on line {}; the lines above are skipped",
                skip + 1
            ));
        }
        (options.delimiter, options.skip) = (Some(delimiter), Some(skip));
    }
    let mut file = Examined {
        records,
        sample: Vec::new(),
        rows: Vec::new(),
        doubt: None,
        shape: None,
        margins,
        unit_lines: 0,
    };
    file.read_sample(columns, options, parse, rows)?;
    let is_padded = |text: &String| text.starts_with(' ') || text.ends_with(' ');
    let has_padding = |found: &Sampled| {
        let is_exact = || columns.iter().any(|column| *column.name() == found.name);
        is_padded(&found.name) && !is_exact() && found.values.iter().all(is_padded)
    };
    if options.detects() && options.trim.is_none() && file.sample.iter().any(has_padding) {
        options.trim = Some(true);
        file.read_sample(columns, options, parse, rows)?;
    }
    if file.unit_lines > 0 {
        let line = file.records.line;
        report.notices.push(format!(
            "the lines below the header hold no values, and are skipped up to line {line}"
        ));
    }
    Ok(file)
}

impl Examined {
    fn read_sample(
        &mut self,
        columns: &[Field],
        options: &Options,
        parse: &ParseTime,
        rows: usize,
    ) -> Result<()> {
        let records = &mut self.records;
        records.dialect = Dialect::new(Syntax::FileCsv, options);
        records.restart();
        let mut names = Vec::new();
        while options.has_header() && names.is_empty() {
            if !records.advance().map_err(|error| error.on_line(records.line))? {
                let error = Error::new("54000", "there is no header in the first 1 MiB");
                return if records.input.has_ended { Ok(()) } else { Err(error) };
            }
            if records.fields.len() > FIELDS_MAX {
                return Err(Error::new(
                    "54000",
                    format!("the header has more than {FIELDS_MAX} fields"),
                ));
            }
            if !records.is_blank() {
                names = records.values().map(Cow::into_owned).collect();
                self.doubt =
                    input::text(records.raw()).err().map(|error| error.on_line(records.line));
            }
        }
        if self.doubt.is_none() && names.iter().any(|name| is_time(name.trim(), parse)) {
            let error = Error::new("42703", "the first line looks like a row, not like a header");
            self.doubt = Some(error.hint("the option header = false reads columns by position"));
        }
        let mut lines = records.peek(|records| read_lines(records, rows + UNIT_LINES_MAX));
        let is_whole = records.input.has_ended && lines.len() < rows + UNIT_LINES_MAX;
        let shape_of = |line: &Line| RowShape::of(&line.fields, &names, columns, options, parse);
        if self.margins == Margins::Skipped {
            self.shape = lines.iter().take(UNIT_LINES_MAX + 1).find_map(shape_of);
        }
        self.unit_lines = count_unit_lines(&lines, self.shape.as_ref(), options);
        read_lines(records, self.unit_lines);
        lines.drain(..self.unit_lines);
        if let Some(shape) = self.shape.as_ref().filter(|_| is_whole) {
            drop_footer(&mut lines, shape);
        }
        lines.truncate(rows);
        if !options.has_header() {
            let width = lines.first().map_or(0, |line| line.fields.len());
            names = (1..=width).map(|number| format!("column_{number}")).collect();
        } else if options.detects()
            && !lines.is_empty()
            && lines.iter().all(|line| line.fields.len() == names.len() + 1)
        {
            if lines.iter().all(|line| line.fields[names.len()].is_empty()) {
                names.push(String::new());
            } else if is_numbered(&lines) {
                names.insert(0, String::new());
            }
        }
        self.sample = names.into_iter().map(Sampled::named).collect();
        let width = self.sample.len();
        self.rows =
            lines.into_iter().map(|line| line.fields).filter(|row| row.len() == width).collect();
        for row in &self.rows {
            for (found, value) in self.sample.iter_mut().zip(row) {
                if !value.trim().is_empty() && value.as_bytes() != records.dialect.null {
                    found.values.push(value.clone());
                }
            }
        }
        Ok(())
    }
}

/// Finds the line with which a logger of Campbell Scientific describes itself. Returns the
/// delimiter, and the numbers of lines that lead from the start to the header.
fn find_toa5(start: &[u8]) -> Option<(u8, RangeInclusive<u64>)> {
    let line_end = if start.contains(&b'\n') { b'\n' } else { b'\r' };
    let lines = start.split(|byte| *byte == line_end).take(TITLE_LINES_MAX);
    let is_text = |byte: &u8| !(DELIMITERS.contains(byte) || b" \r\"".contains(byte));
    let lines: Vec<(&[u8], u64)> = lines
        .map(|line| line.strip_prefix(b"\"").unwrap_or(line))
        .zip(0..)
        .filter(|(line, _)| line.iter().any(is_text))
        .collect();
    lines.windows(2).find_map(|pair| {
        let ((first, above_first), (header, above_header)) = (pair[0], pair[1]);
        let rest = first.strip_prefix(b"TOA5").filter(|_| header.starts_with(b"TIMESTAMP"))?;
        let delimiter = *rest.strip_prefix(b"\"").unwrap_or(rest).first()?;
        DELIMITERS.contains(&delimiter).then_some((delimiter, above_first + 1..=above_header))
    })
}

/// Returns how many of the lines below the header describe the columns.
fn count_unit_lines(lines: &[Line], shape: Option<&RowShape>, options: &Options) -> usize {
    if options.is_toa5 {
        // They may be blank, or have been removed. A row begins with its time.
        let has_no_time = |line: &&Line| !line.fields[0].contains(|c: char| c.is_ascii_digit());
        return lines.iter().take(TOA5_UNIT_LINES).take_while(has_no_time).count();
    }
    let Some(shape) = shape.filter(|_| options.has_header()) else { return 0 };
    let count = lines.iter().take_while(|line| shape.is_units(&line.fields)).count();
    if lines[..count].iter().all(Line::is_comment) { 0 } else { count }
}

fn drop_footer(lines: &mut Vec<Line>, shape: &RowShape) {
    let fields: Vec<&[String]> = lines.iter().map(|line| &line.fields[..]).collect();
    let mut starts = lines.len().saturating_sub(FOOTER_LINES_MAX)..lines.len();
    if let Some(start) = starts.find(|start| shape.is_footer(&fields[*start..])) {
        lines.truncate(start);
    }
}

/// Returns whether the first fields count from 1 in quotes, as the row names of R do, which have no name in the header.
fn is_numbered(lines: &[Line]) -> bool {
    lines.len() > 1
        && lines
            .iter()
            .zip(1_u64..)
            .all(|(line, number)| line.is_quoted && line.fields[0].parse() == Ok(number))
}

/// Reads lines up to the first error, which the reader of the rows will report.
fn read_lines(records: &mut Records, count: usize) -> Vec<Line> {
    let mut lines = Vec::new();
    while lines.len() < count && records.advance() == Ok(true) {
        if !records.is_blank() {
            let fields = records.values().take(FIELDS_MAX).map(Cow::into_owned).collect();
            lines.push(Line {
                above: records.line - 1,
                is_quoted: records.raw().starts_with(b"\""),
                fields,
            });
        }
    }
    lines
}

/// Returns the delimiter, and the number of lines above the table.
fn find_start(
    records: &mut Records,
    columns: &[Field],
    parse: &ParseTime,
    options: &Options,
) -> (u8, u64) {
    let mut delimiter = options.delimiter;
    let start = records.input.rest();
    if let [b's', b'e', b'p', b'=', named @ 0..=0x7f, b'\r' | b'\n' | b'"', ..] =
        start.strip_prefix(b"\"").unwrap_or(start)
    {
        delimiter.get_or_insert(*named);
        records.dialect.skip = options.skip.unwrap_or(1);
    }
    let plain = (delimiter.unwrap_or(b','), records.dialect.skip);
    let titles = if options.skip.is_some() { 0 } else { TITLE_LINES_MAX };
    let mut readings = Vec::new();
    let (mut best, mut best_count) = (None, 0);
    for delimiter in delimiter.map_or(DELIMITERS.to_vec(), |given| vec![given]) {
        records.dialect.delimiter = delimiter;
        records.restart();
        let reading = Reading { delimiter, lines: read_lines(records, 2 * TITLE_LINES_MAX) };
        let candidates = if options.has_header() && !columns.is_empty() { titles + 1 } else { 0 };
        for (at, line) in reading.lines.iter().enumerate().take(candidates) {
            let names: Vec<&str> = line.fields.iter().map(String::as_str).collect();
            let count = pair(&names, columns, options).iter().flatten().count();
            if at == 0 && (count == columns.len() || (count > 1 && count == names.len())) {
                return (delimiter, line.above);
            }
            if count > best_count
                && (at == 0 || (names.len() > 1 && reading.has_titles_above(at, parse)))
            {
                (best, best_count) = (Some((delimiter, line.above)), count);
            }
        }
        readings.push(reading);
    }
    best.or_else(|| {
        let starts = readings.iter().filter_map(|reading| {
            let at = reading.find_table(options, parse).filter(|at| *at <= titles)?;
            let line = &reading.lines[at];
            let misfits = line.fields.len() != columns.len();
            let skip = if at == 0 { plain.1 } else { line.above };
            Some(((misfits, at, reading.splits_numbers()), (reading.delimiter, skip)))
        });
        starts.min_by_key(|(rank, _)| *rank).filter(|_| columns.len() != 1).map(|(_, start)| start)
    })
    .unwrap_or(plain)
}

impl Line {
    fn is_comment(&self) -> bool {
        self.fields[0].starts_with('#')
    }

    fn filled(&self) -> usize {
        self.fields.iter().filter(|field| !field.trim().is_empty()).count()
    }

    fn has_value(&self, parse: &ParseTime) -> bool {
        self.fields.iter().any(|field| is_value(field, parse))
    }
}

fn is_value(field: &str, parse: &ParseTime) -> bool {
    is_number(field.trim()) || is_time(field.trim(), parse)
}

impl Reading {
    /// Returns whether a line can be a header, with nothing above it that could be a row or another header.
    fn has_titles_above(&self, at: usize, parse: &ParseTime) -> bool {
        let header = &self.lines[at];
        let width = header.fields.len();
        let is_title = |line: &Line| {
            // Spreadsheets pad a title, or a label and its value, with empty fields.
            let is_padded =
                line.filled() < header.filled().min(3) && !is_value(&line.fields[0], parse);
            line.is_comment() || line.fields.len() != width || is_padded
        };
        !header.has_value(parse) && self.lines[..at].iter().all(is_title)
    }

    /// Returns the index of the line with which rows of one width begin, or their header.
    fn find_table(&self, options: &Options, parse: &ParseTime) -> Option<usize> {
        let widths =
            || self.lines.iter().filter(|line| !line.is_comment()).map(|line| line.fields.len());
        let count = |width: &usize| widths().filter(|other| other == width).count();
        let width = widths()
            .filter(|width| *width > 1)
            .max_by_key(|width| (count(width) > 1, count(width) * width))?;
        let first = self.lines.iter().position(|line| line.fields.len() == width)?;
        if count(&width) * 2 <= self.lines[first..].iter().filter(|line| !line.is_comment()).count()
        {
            return None;
        }
        if !options.has_header() {
            return self.lines[..first].iter().all(Line::is_comment).then_some(first);
        }
        let is_header = |at: &usize| {
            let line = &self.lines[*at];
            let has_rows = self.lines.get(at + 1).is_some_and(|next| next.has_value(parse));
            line.fields.len() == width
                && line.filled() * 2 > width
                && has_rows
                && self.has_titles_above(*at, parse)
        };
        let is_one_short = width > 2 && self.lines[0].fields.len() + 1 == width;
        (first..self.lines.len()).find(is_header).or((first == 0 || is_one_short).then_some(0))
    }

    /// Returns whether the delimiter may be a decimal comma: it stands only between digits.
    fn splits_numbers(&self) -> bool {
        let is_digit = |c: char| c.is_ascii_digit();
        let mut pairs = self.lines.iter().flat_map(|line| line.fields.windows(2));
        self.delimiter == b','
            && pairs.all(|pair| pair[0].ends_with(is_digit) && pair[1].starts_with(is_digit))
    }
}
