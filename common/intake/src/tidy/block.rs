//! Finds the regular block of rows in a text file, and then its header among the lines above.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use model::calendar::ParseTime;

use super::fields::is_missing;
use super::headings::{TIME_WORDS, has_word};
use super::time::{is_clock, is_dated};
use crate::options::Options;
use crate::records::{DELIMITERS, Records};
use crate::report::Report;
use crate::sample::is_number;

/// How many lines and fields are examined.
const LINES_MAX: usize = 600;
const CELLS_MAX: usize = 100_000;
/// So many rows in a run begin the block, even if a longer run follows.
const RUN_ROWS: usize = 3;
/// How many lines above the block may be its header.
const HEADER_LINES_MAX: usize = 12;

/// Where the table of a file is.
#[derive(Default)]
pub(super) struct Block {
    pub(super) headings: Vec<String>,
    pub(super) units: Vec<String>,
    /// The lines above the header.
    pub(super) titles: Vec<String>,
    /// The header and the lines of units, which joined exports repeat.
    pub(super) header_lines: Vec<Vec<String>>,
    /// The usual number of fields of a row.
    pub(super) width: usize,
    /// A field that has a time or a number in each row.
    pub(super) anchor: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Missing,
    Number,
    Time,
    Text,
}

struct Line {
    number: u64,
    fields: Vec<String>,
    classes: Vec<Class>,
}

/// The first lines under one delimiter, and what most of them look like.
struct Lines {
    delimiter: u8,
    lines: Vec<Line>,
    width: usize,
    time: Option<usize>,
    numbers: Vec<usize>,
}

/// Finds the table, and leaves `records` before its first row.
pub(super) fn find(records: &mut Records, parse: &ParseTime, report: &mut Report) -> Option<Block> {
    let options = &report.options;
    let delimiters = options.delimiter.map_or(DELIMITERS.to_vec(), |given| vec![given]);
    let all = delimiters.into_iter().map(|delimiter| Lines::read(records, delimiter, parse));
    let mut best = all.min_by_key(|lines| Reverse(lines.score()))?;
    if options.delimiter.is_none() && best.regular().count() * 2 <= best.lines.len() {
        let by_blanks = Lines::read(records, b' ', parse);
        if !by_blanks.numbers.is_empty() && by_blanks.score() > best.score() {
            best = by_blanks;
        }
    }
    let last = best.lines.last()?.number;
    let (header, start) = best.locate(options);
    best.explain(header, start, report);
    (records.dialect.delimiter, report.options.delimiter) = (best.delimiter, Some(best.delimiter));
    records.dialect.skip = best.lines.get(start).map_or(last, |line| line.number - 1);
    records.restart();
    Some(best.block(header, start, report))
}

/// Returns the fields of the current record. Blanks that align columns count as one delimiter.
pub(super) fn fields_of(records: &Records) -> impl Iterator<Item = String> {
    let is_aligned = records.dialect.delimiter == b' ';
    records.values().filter(move |value| !(is_aligned && value.is_empty())).map(String::from)
}

impl Line {
    fn class(&self, at: usize) -> Class {
        self.classes.get(at).copied().unwrap_or(Class::Missing)
    }

    fn values(&self) -> impl Iterator<Item = &String> {
        let is_value = |at: &usize| matches!(self.classes[*at], Class::Number | Class::Time);
        (0..self.fields.len()).filter(is_value).map(|at| &self.fields[at])
    }

    fn has_value(&self) -> bool {
        self.values().next().is_some()
    }

    fn filled(&self) -> usize {
        self.classes.iter().filter(|class| **class != Class::Missing).count()
    }
}

impl Lines {
    fn read(records: &mut Records, delimiter: u8, parse: &ParseTime) -> Self {
        records.dialect.delimiter = delimiter;
        records.restart();
        let class = |field: &String| match field {
            _ if is_missing(field) => Class::Missing,
            _ if is_number(field) || is_clock(field) => Class::Number,
            _ if is_dated(field, parse) => Class::Time,
            _ => Class::Text,
        };
        let (mut lines, mut cell_count) = (Vec::new(), 0);
        while lines.len() < LINES_MAX && cell_count < CELLS_MAX && records.advance() == Ok(true) {
            let mut fields: Vec<_> = fields_of(records).map(|one| one.trim().to_owned()).collect();
            if delimiter == b' ' && fields.len() > 1 && fields[0] == "#" {
                fields.remove(0);
            }
            if !records.is_blank() && !fields.is_empty() {
                cell_count += fields.len();
                let classes = fields.iter().map(class).collect();
                lines.push(Line { number: records.line, fields, classes });
            }
        }
        let mut widths = BTreeMap::<usize, (usize, usize)>::new();
        for line in &lines {
            let (values, count) = widths.entry(line.fields.len()).or_default();
            (*values, *count) = (*values + line.values().count(), *count + 1);
        }
        let usual = widths.into_iter().max_by_key(|(_, (values, count))| (values * count, *count));
        let width = usual.map_or(1, |(width, _)| width);
        let mut found = Self { delimiter, lines, width, time: None, numbers: Vec::new() };
        let valued =
            found.lines.iter().filter(|line| line.fields.len() == width && line.has_value());
        let valued: Vec<&Line> = valued.collect();
        // Descriptions may be as wide as rows, but they come first.
        let later = &valued[valued.len() / 3..];
        let mostly = |at: usize, class| {
            let count = later.iter().filter(|line| line.class(at) == class).count();
            count > 0 && count * 2 >= later.len()
        };
        found.time = (0..width).find(|at| mostly(*at, Class::Time));
        let is_numeric = |at: &usize| mostly(*at, Class::Number);
        let has_values = valued.len() * 2 >= found.lines.len() || valued.len() >= RUN_ROWS;
        found.numbers = (0..width).filter(is_numeric).filter(|_| has_values).collect();
        found
    }

    fn regular(&self) -> impl Iterator<Item = &Line> {
        self.lines.iter().filter(|line| self.width > 1 && line.fields.len() == self.width)
    }

    /// The right delimiter leaves the most characters in times and numbers.
    fn score(&self) -> (usize, usize) {
        (self.regular().flat_map(Line::values).map(String::len).sum(), self.regular().count())
    }

    fn is_row(&self, line: &Line) -> bool {
        let count = |class| self.numbers.iter().filter(|at| line.class(**at) == class).count();
        match (self.time, self.numbers.first()) {
            _ if line.fields.len() * 2 <= self.width => false,
            (Some(time), _) => line.class(time) == Class::Time,
            (None, Some(first)) => {
                line.class(*first) != Class::Text && count(Class::Number) > count(Class::Text)
            }
            (None, None) => false,
        }
    }

    /// Returns the indices of the header and of the first row.
    fn locate(&self, options: &Options) -> (Option<usize>, usize) {
        let is_row: Vec<bool> = self.lines.iter().map(|line| self.is_row(line)).collect();
        let run = |at: &usize| is_row[*at..].iter().take(RUN_ROWS).take_while(|row| **row).count();
        let starts = (0..is_row.len()).filter(|at| is_row[*at]);
        let Some(block) = starts.min_by_key(|at| Reverse(run(at))) else {
            let first = self.lines.iter().position(|line| line.fields.len() == self.width);
            let first = first.filter(|_| options.skip.is_none()).unwrap_or(0);
            return if options.has_header() { (Some(first), first + 1) } else { (None, first) };
        };
        let first_row = is_row.iter().position(|row| *row).unwrap_or(block);
        let header = match (options.header, options.skip) {
            (Some(false), Some(_)) => return (None, 0),
            (Some(false), None) => None,
            (Some(true), Some(_)) => Some(0),
            (None, Some(_)) => (!is_row[0]).then_some(0),
            (given, None) => self.header_above(block).or(given.map(|_| first_row)),
        };
        let Some(header) = header else { return (None, first_row) };
        // Only a time tells units from a row of strings, and a line with values may be a damaged row.
        let has_units = self.time.is_some() || self.numbers.first() == Some(&0);
        let is_units = |line: &&Line| {
            let label = self.time.and_then(|at| line.fields.get(at));
            let is_label = |text: &String| !is_missing(text) && !text.contains(char::is_numeric);
            let is_mark = |text: &String| is_missing(text) && text.contains(char::is_alphabetic);
            has_units
                && !label.is_some_and(is_mark)
                && !options.tidy.is_converted
                && (!line.has_value() || label.is_some_and(is_label))
        };
        (Some(header), header + 1 + self.lines[header + 1..].iter().take_while(is_units).count())
    }

    /// Returns the line that names most columns. Among equals it is the first, because units follow names.
    fn header_above(&self, block: usize) -> Option<usize> {
        let fits = |at: &usize| {
            let line = &self.lines[*at];
            !self.is_row(line)
                && line.fields.len() * 2 > self.width
                && line.filled() * 2 >= self.lines[block].filled()
        };
        let has_text =
            |line: &Line, at: usize| line.fields.get(at).is_some_and(|one| !one.is_empty());
        let is_used: Vec<bool> = (0..self.width)
            .map(|at| self.lines[block..].iter().any(|line| has_text(line, at)))
            .collect();
        let score = |at: &usize| {
            let line = &self.lines[*at];
            let below = &self.lines[at + 1..block];
            let is_apart = below.iter().any(|line| line.has_value() && !self.is_row(line));
            // A table of descriptions above the rows may be wider than they are.
            let is_description = is_apart || line.has_value();
            let texts = (0..self.width)
                .filter(|at| line.class(*at) == Class::Text && (!is_description || is_used[*at]));
            let names: HashSet<&String> = texts.map(|at| &line.fields[at]).collect();
            let time = line.fields.get(self.time.unwrap_or(0));
            let signs = [
                time.is_some_and(|heading| has_word(heading, TIME_WORDS)),
                line.fields.len() == self.width,
                !line.fields[0].ends_with(':'),
                !is_apart,
            ];
            let is_adjacent = self.lines[at + 1].number == line.number + 1;
            let weight = 2.max(self.width / 3);
            (names.len() + weight * signs.into_iter().filter(|sign| *sign).count(), is_adjacent)
        };
        let best = (0..block).rev().filter(fits).take(HEADER_LINES_MAX).max_by_key(score)?;
        self.lines.iter().position(|line| line.fields == self.lines[best].fields)
    }

    fn explain(&self, header: Option<usize>, start: usize, report: &mut Report) {
        let top = header.unwrap_or(start);
        let is_like_row = |line: &&Line| {
            self.is_row(line) && line.fields.len() == self.width && line.filled() * 2 > self.width
        };
        let mut skipped = self.lines[..top].iter().filter(is_like_row);
        let mut valued = self.lines[top..start]
            .iter()
            .skip(1)
            .filter(|line| line.has_value() || self.time.is_none());
        if let Some(Line { number, .. }) = skipped.next().or_else(|| valued.next()) {
            report.warn(format!(
                "line {number} may be a row, but is skipped; the options skip and header say where the table begins"
            ));
        }
        if let Some(Line { number, .. }) = self.lines.get(top).filter(|_| top > 0) {
            report.note(format!("the table begins on line {number}; the lines above are skipped"));
        }
        if start > top + 1 {
            let number = self.lines[start - 1].number;
            report
                .note(format!("the lines below the header are read as units, up to line {number}"));
        }
        if header.is_none() && report.options.header.is_none() {
            report.warn("no header was found, so the columns are numbered; the option header=false confirms that, and names='column_2=temp' names one");
        }
    }

    fn block(&self, header: Option<usize>, start: usize, report: &mut Report) -> Block {
        let (titles, above) = self.lines[..start].split_at(header.unwrap_or(start));
        let mut headings = above.first().map(|line| line.fields.clone()).unwrap_or_default();
        let rows = || self.lines[start..].iter().filter(|line| line.fields.len() == self.width);
        let has_more =
            |line: &Line| line.fields.iter().skip(headings.len()).any(|one| !one.is_empty());
        if header.is_some() && rows().any(has_more) {
            // R writes the numbers of rows without a heading.
            if rows().zip(1_u64..).all(|(line, number)| line.fields[0].parse() == Ok(number)) {
                headings.insert(0, String::new());
            } else {
                report.warn("the rows have more fields than the header has names; check the options delimiter and skip");
            }
        }
        headings.resize(headings.len().max(self.width), String::new());
        let unit = |at: usize| {
            let parts = above.iter().skip(1).filter_map(|line| line.fields.get(at));
            parts.filter(|part| !part.is_empty()).cloned().collect::<Vec<_>>().join(", ")
        };
        Block {
            units: (0..headings.len()).map(unit).collect(),
            headings,
            titles: titles.iter().map(|line| line.fields.join(" ")).collect(),
            header_lines: above.iter().map(|line| line.fields.clone()).collect(),
            width: self.width,
            anchor: self.time.or(self.numbers.first().copied()),
        }
    }
}
