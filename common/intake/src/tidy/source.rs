//! The table of a file of CSV, JSON or line protocol as rows of strings.

use std::collections::{HashMap, VecDeque};

use model::calendar::ParseTime;
use model::input_error::{Error, Result};
use model::schema::COLUMNS_MAX;
use model::sqlstate;

use super::block::{self, Block, fields_of};
use super::unpivot::{Unpivot, no_periods};
use super::{FOOTER_LINES_MAX, document};
use crate::batches::TextKind;
use crate::cells::{self, Cell};
use crate::encoding::Encoding;
use crate::influx::points::{LOAD_AS_DATABASE, PointReader, is_line_protocol};
use crate::input::{self, Input};
use crate::json::{JsonRecords, Kind, Nesting, children};
use crate::margins::begins_as_value;
use crate::numbers::{NumberStyle, is_fraction};
use crate::options::Options;
use crate::records::{Dialect, Records, Syntax};
use crate::report::Report;
use crate::sample::is_number;

const SAMPLE_CELLS_MAX: usize = 500_000;
/// The parts of a point of GeoJSON.
const COORDINATES: [&str; 3] = ["geometry.longitude", "geometry.latitude", "geometry.z"];

pub(super) struct Row {
    pub(super) line: u64,
    pub(super) cells: Vec<Option<String>>,
    /// The numbers of a workbook that were given a decimal comma, because its texts have one.
    pub(super) commas: Vec<usize>,
}

pub(super) struct Source {
    parser: Parser,
    pub(super) headings: Vec<String>,
    pub(super) units: Vec<String>,
    /// What the file says about its table.
    pub(super) titles: Vec<String>,
    /// Whether a key of JSON may still add a column.
    is_sampling: bool,
    has_short_rows: bool,
    /// The last lines so far, which may be those of the option `footer`.
    last_rows: VecDeque<Row>,
    unpivot: Option<Unpivot>,
    /// The first text of a workbook that is like `1.200`.
    ambiguous_number: Option<String>,
    /// Whether another of its texts is like `1.25`, and so settles that.
    has_decimal_point: bool,
}

enum Parser {
    Csv(Records, Block),
    /// With the column of each key.
    Json(JsonRecords, HashMap<String, usize>),
    Lines(Measurement),
}

/// The points of line protocol, which must all be of one table.
struct Measurement {
    points: PointReader,
    name: Option<String>,
    /// The column of the time, and of each tag and field.
    places: HashMap<String, usize>,
    tags: Vec<usize>,
}

/// A row whose values come with their names.
struct KeyedRow<'a> {
    cells: Vec<Option<String>>,
    places: &'a mut HashMap<String, usize>,
    /// New keys are added to these, or refused without them.
    headings: Option<&'a mut Vec<String>>,
    options: &'a Options,
}

/// Returns the values of a column that are not empty.
pub(super) fn values(rows: &[Row], column: usize) -> impl Iterator<Item = &str> + Clone {
    rows.iter().map(move |row| row.text(column)).filter(|text| !text.is_empty())
}

impl Row {
    pub(super) fn text(&self, column: usize) -> &str {
        self.cells.get(column).and_then(Option::as_deref).unwrap_or_default().trim()
    }
}

impl Source {
    pub(super) fn open(
        mut kind: TextKind,
        mut input: Input,
        parse: &ParseTime,
        report: &mut Report,
    ) -> Result<Self> {
        let (mut headings, mut units, mut titles) = (Vec::new(), Vec::new(), Vec::new());
        if kind == TextKind::Json
            && let Some(table) = document::unwrap(&input, parse, report)?
        {
            (kind, titles, input) = (table.kind, table.titles, Input::of_file(Encoding::Utf8));
            input.feed(table.text.as_bytes())?;
            input.end()?;
            report.options.mark_converted();
        }
        let mut unpivot = None;
        let parser = if kind == TextKind::Json {
            let mut records = JsonRecords::new(input);
            records.nesting = Some(Nesting { takes_all: true, ..Nesting::default() });
            Parser::Json(records, HashMap::new())
        } else if has_points(&input, &report.options) {
            let (points, places) = (PointReader::new(input), HashMap::new());
            Parser::Lines(Measurement { points, name: None, places, tags: Vec::new() })
        } else {
            let mut options = Options { null: None, ..report.options.clone() };
            options.trim.get_or_insert(true);
            let mut records = Records::new(input, Dialect::new(Syntax::FileCsv, &options));
            records.dialect.has_stored_fractions = options.is_workbook;
            let Some(mut block) = block::find(&mut records, parse, report) else {
                records.restart();
                records.advance()?;
                return Err(Error::format("it has no rows"));
            };
            if options.tidy.unpivot == Some(true) {
                unpivot = Some(Unpivot::new(&mut block, report)?);
            }
            headings.append(&mut block.headings);
            units.append(&mut block.units);
            titles.append(&mut block.titles);
            check_width(headings.len())?;
            Parser::Csv(records, block)
        };
        if report.options.tidy.unpivot == Some(true) && unpivot.is_none() {
            return Err(no_periods());
        }
        match report.options.tidy.footer_lines {
            0 => {}
            1 => report.note("the last line is skipped".to_owned()),
            count => report.note(format!("the last {count} lines are skipped")),
        }
        Ok(Self {
            parser,
            headings,
            units,
            titles,
            is_sampling: true,
            has_short_rows: false,
            last_rows: VecDeque::new(),
            unpivot,
            ambiguous_number: None,
            has_decimal_point: false,
        })
    }

    pub(super) fn input(&mut self) -> &mut Input {
        match &mut self.parser {
            Parser::Csv(records, _) => &mut records.input,
            Parser::Json(records, _) => &mut records.input,
            Parser::Lines(measurement) => &mut measurement.points.input,
        }
    }

    pub(super) fn is_text(&self) -> bool {
        matches!(self.parser, Parser::Csv(..))
    }

    /// Returns the columns that are tags, if the format says so.
    pub(super) fn tags(&self) -> Option<&[usize]> {
        let Parser::Lines(measurement) = &self.parser else { return None };
        Some(&measurement.tags)
    }

    /// Returns the first rows. They give the columns of a format that has no header.
    pub(super) fn read_sample(&mut self, options: &Options) -> Result<Vec<Row>> {
        let (mut sample, mut cell_count) = (Vec::new(), 0);
        while cell_count < SAMPLE_CELLS_MAX
            && let Some(row) = self.next_row(options)?
        {
            cell_count += row.cells.len().max(1);
            sample.push(row);
        }
        self.is_sampling = false;
        Ok(sample)
    }

    /// Returns a text of a workbook that may be a fraction or an integer, if nothing tells which.
    pub(super) fn take_ambiguous_number(&mut self, options: &Options) -> Option<String> {
        let is_open = !self.has_decimal_point && options.decimal.or(options.thousands).is_none();
        self.ambiguous_number.take().filter(|_| is_open)
    }

    /// Leaves out the last lines if they lack the value that all rows have.
    pub(super) fn without_footer<'a>(&self, rows: &'a [Row]) -> &'a [Row] {
        let Parser::Csv(_, Block { anchor: Some(anchor), width, .. }) = &self.parser else {
            return rows;
        };
        // A note may have digits too, such as a link or "Exported at 09:00".
        let begins_with_value = |row: &Row| begins_as_value(row.text(*anchor));
        let has_leading_values = rows.first().is_some_and(begins_with_value);
        let is_note = |row: &&Row| {
            !row.text(*anchor).contains(char::is_numeric)
                || (has_leading_values && !begins_with_value(row))
                || row.cells.len() * 2 <= *width
        };
        &rows[..rows.len() - rows.iter().rev().take(FOOTER_LINES_MAX).take_while(is_note).count()]
    }

    /// Returns the next row; `None` if there is none, or none yet.
    pub(super) fn next_row(&mut self, options: &Options) -> Result<Option<Row>> {
        loop {
            if let Some(row) = self.unpivot.as_mut().and_then(Unpivot::pop) {
                return Ok(Some(row));
            }
            let Some(row) = self.parse_row(options)? else { return Ok(None) };
            self.last_rows.push_back(row);
            if self.last_rows.len() > options.tidy.footer_lines
                && let Some(row) = self.last_rows.pop_front()
            {
                let Some(unpivot) = &mut self.unpivot else { return Ok(Some(row)) };
                unpivot.push(&row);
            }
        }
    }

    fn parse_row(&mut self, options: &Options) -> Result<Option<Row>> {
        let headings = self.is_sampling.then_some(&mut self.headings);
        let (cells, line) = match &mut self.parser {
            Parser::Csv(records, block) => (next_record(records, block), records.line),
            Parser::Json(records, places) => {
                (next_object(records, KeyedRow::new(places, headings, options)), records.line)
            }
            Parser::Lines(lines) => (lines.next_point(headings, options), lines.points.line),
        };
        let Some(mut cells) = cells.map_err(|error| error.on_line(line))? else { return Ok(None) };
        if let Some(null) = &options.null {
            // The commas of `-99,9` and `no, data` separate nothing.
            let is_list = null.contains(',') && !null.contains(", ") && !is_number(null);
            let listed = null.split(',').map(str::trim).filter(|mark| is_list && !mark.is_empty());
            for mark in listed.chain([null.as_str()]) {
                let number = mark.parse::<f64>().ok();
                for cell in &mut cells {
                    cell.take_if(|text| {
                        text == mark || (number.is_some() && text.parse().ok() == number)
                    });
                }
            }
        }
        let mut row = Row { line, cells, commas: Vec::new() };
        if options.is_workbook {
            self.read_fractions(&mut row);
        }
        Ok(Some(row))
    }

    /// Tells the numbers of a workbook from its texts, to which alone the separators apply.
    fn read_fractions(&mut self, row: &mut Row) {
        let Parser::Csv(records, _) = &self.parser else { return };
        for (at, (cell, field)) in row.cells.iter().zip(&records.fields).enumerate() {
            let Some(text) = cell else { continue };
            if field.is_number && records.dialect.has_decimal_commas {
                row.commas.push(at);
            } else if !field.is_number && is_fraction(text.as_bytes()) {
                match NumberStyle::GROUPED_BY_POINTS.read(text) {
                    Some(_) => _ = self.ambiguous_number.get_or_insert_with(|| text.clone()),
                    None => self.has_decimal_point = true,
                }
            }
        }
    }

    /// Gives a row one cell for each heading.
    pub(super) fn fit(&mut self, row: &mut Row, report: &mut Report) -> Result<()> {
        let (found, wanted) = (row.cells.len(), self.headings.len());
        if (wanted..found).any(|at| !row.text(at).is_empty()) {
            return Err(Error::format(format!("expected {wanted} fields, found {found}")));
        }
        if let Parser::Csv(_, block) = &self.parser
            && found < block.width
            && !std::mem::replace(&mut self.has_short_rows, true)
        {
            report.warn(format!(
                "line {} has only {found} of {wanted} fields; the last columns of such rows are NULL",
                row.line
            ));
        }
        row.cells.resize(wanted, None);
        Ok(())
    }
}

impl Measurement {
    fn next_point(
        &mut self,
        headings: Option<&mut Vec<String>>,
        options: &Options,
    ) -> Result<Option<Vec<Option<String>>>> {
        let Some(point) = self.points.next_point()? else { return Ok(None) };
        let name = self.name.get_or_insert_with(|| point.measurement.clone());
        if *name != point.measurement {
            let message = format!("it has the tables \"{name}\" and \"{}\"", point.measurement);
            return Err(Error::format(message).hint(LOAD_AS_DATABASE));
        }
        let (mut row, tag_count) =
            (KeyedRow::new(&mut self.places, headings, options), point.tags.len());
        row.put("time", point.time.to_string())?;
        for (number, (key, value)) in point.tags.into_iter().chain(point.fields).enumerate() {
            let known = row.places.get(&key).copied();
            if known.is_some_and(|at| row.cells[at].is_some()) {
                let message = format!("a point has the name \"{key}\" twice");
                return Err(Error::format(message).hint(LOAD_AS_DATABASE));
            }
            row.put(&key, value)?;
            if known.is_none() && number < tag_count {
                self.tags.extend(row.places.get(&key));
            }
        }
        Ok(Some(row.cells))
    }
}

impl<'a> KeyedRow<'a> {
    fn new(
        places: &'a mut HashMap<String, usize>,
        headings: Option<&'a mut Vec<String>>,
        options: &'a Options,
    ) -> Self {
        Self { cells: vec![None; places.len()], places, headings, options }
    }

    fn put(&mut self, key: &str, value: String) -> Result<()> {
        match (self.places.get(key), &mut self.headings) {
            (Some(at), _) => self.cells[*at] = Some(value),
            (None, Some(headings)) => {
                self.places.insert(key.to_owned(), self.cells.len());
                headings.push(key.to_owned());
                self.cells.push(Some(value));
            }
            (None, None) if self.options.renamed(key) == Some("") => {}
            (None, None) => {
                let message = format!("key \"{key}\" is not in the rows that gave the columns");
                return Err(Error::new(sqlstate::UNDEFINED_COLUMN, message).hint(format!(
                    "move such a row to the start of the file, or leave the key out with names='{key}='"
                )));
            }
        }
        check_width(self.cells.len())
    }
}

/// Returns whether a file is line protocol, by its first point or by its name.
fn has_points(input: &Input, options: &Options) -> bool {
    let name = options.tidy.file_name.as_deref().unwrap_or_default();
    options.delimiter.is_none()
        && (is_line_protocol(input.rest()) || name.to_ascii_lowercase().ends_with(".lp"))
}

fn check_width(count: usize) -> Result<()> {
    if count <= COLUMNS_MAX {
        return Ok(());
    }
    let message = format!("it has more than {COLUMNS_MAX} columns");
    Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
}

fn next_record(records: &mut Records, block: &Block) -> Result<Option<Vec<Option<String>>>> {
    while records.advance()? {
        if records.is_blank() || (block.width > 1 && records.is_filler()) {
            continue;
        }
        input::text(records.text())?;
        let fields: Vec<String> = fields_of(records).collect();
        if block.anchor.is_none() || !block.header_lines.contains(&fields) {
            let cell = |(at, text): (usize, String)| {
                (!(text.is_empty() && records.fields[at].is_null)).then_some(text)
            };
            return Ok(Some(fields.into_iter().enumerate().map(cell).collect()));
        }
    }
    Ok(None)
}

fn next_object(
    records: &mut JsonRecords,
    mut row: KeyedRow<'_>,
) -> Result<Option<Vec<Option<String>>>> {
    if !records.advance()? {
        return Ok(None);
    }
    let key_of = |member: &crate::json::Member| &records.text[member.key.clone()];
    let is_feature = records.members.iter().any(|member| key_of(member) == "geometry.type");
    for member in &records.members {
        match (key_of(member), records.cell(member)) {
            (_, Cell::Null) => {}
            ("type" | "geometry.type", Cell::Text("Feature" | "Point")) if is_feature => {}
            ("geometry.coordinates", Cell::Text(list))
                if member.kind == Kind::Nested && is_point(list) =>
            {
                for (key, number) in COORDINATES.into_iter().zip(children(list)?) {
                    row.put(key, number.text)?;
                }
            }
            (key, cell) => row.put(key, cells::text(cell)?.into_owned())?,
        }
    }
    Ok(Some(row.cells))
}

fn is_point(list: &str) -> bool {
    list.matches('[').count() == 1 && list.matches(',').count() < COORDINATES.len()
}
