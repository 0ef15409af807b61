//! The table of a CSV or JSON file as rows of strings.

use std::collections::HashMap;

use model::calendar::ParseTime;
use model::input_error::{Error, Result};
use model::schema::COLUMNS_MAX;
use model::sqlstate;

use super::block::{self, Block, fields_of};
use super::{FOOTER_LINES_MAX, document};
use crate::batches::TextKind;
use crate::cells::{self, Cell};
use crate::encoding::Encoding;
use crate::input::{self, Input};
use crate::json::{JsonRecords, Kind, Nesting, children};
use crate::margins::begins_as_value;
use crate::options::Options;
use crate::records::{Dialect, Records, Syntax};
use crate::report::Report;

/// The parts of a point of GeoJSON.
const COORDINATES: [&str; 3] = ["geometry.longitude", "geometry.latitude", "geometry.z"];

pub(super) struct Row {
    pub(super) line: u64,
    pub(super) cells: Vec<Option<String>>,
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
}

enum Parser {
    Csv(Records, Block),
    /// With the column of each key.
    Json(JsonRecords, HashMap<String, usize>),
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
        let parser = if kind == TextKind::Json {
            let mut records = JsonRecords::new(input);
            records.nesting = Some(Nesting { takes_all: true, ..Nesting::default() });
            Parser::Json(records, HashMap::new())
        } else {
            let mut options = Options { null: None, ..report.options.clone() };
            options.trim.get_or_insert(true);
            let mut records = Records::new(input, Dialect::new(Syntax::FileCsv, &options));
            let Some(mut block) = block::find(&mut records, parse, report) else {
                records.restart();
                records.advance()?;
                return Err(Error::format("it has no rows"));
            };
            headings.append(&mut block.headings);
            units.append(&mut block.units);
            titles.append(&mut block.titles);
            check_width(headings.len())?;
            Parser::Csv(records, block)
        };
        Ok(Self { parser, headings, units, titles, is_sampling: true, has_short_rows: false })
    }

    pub(super) fn input(&mut self) -> &mut Input {
        match &mut self.parser {
            Parser::Csv(records, _) => &mut records.input,
            Parser::Json(records, _) => &mut records.input,
        }
    }

    pub(super) fn is_text(&self) -> bool {
        matches!(self.parser, Parser::Csv(..))
    }

    pub(super) fn end_sample(&mut self) {
        self.is_sampling = false;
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
        let (cells, line) = match &mut self.parser {
            Parser::Csv(records, block) => (next_record(records, block), records.line),
            Parser::Json(records, places) => {
                let headings = self.is_sampling.then_some(&mut self.headings);
                (next_object(records, places, headings, options), records.line)
            }
        };
        let Some(mut cells) = cells.map_err(|error| error.on_line(line))? else { return Ok(None) };
        if let Some(null) = &options.null {
            let number = null.parse::<f64>().ok();
            for cell in &mut cells {
                cell.take_if(|text| {
                    text == null || (number.is_some() && text.parse().ok() == number)
                });
            }
        }
        Ok(Some(Row { line, cells }))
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

/// Reads an object. New keys are added to `headings`, or refused without them.
fn next_object(
    records: &mut JsonRecords,
    places: &mut HashMap<String, usize>,
    mut headings: Option<&mut Vec<String>>,
    options: &Options,
) -> Result<Option<Vec<Option<String>>>> {
    if !records.advance()? {
        return Ok(None);
    }
    let mut row = vec![None; places.len()];
    let mut put = |key: &str, value: String| {
        match (places.get(key), &mut headings) {
            (Some(at), _) => row[*at] = Some(value),
            (None, Some(headings)) => {
                places.insert(key.to_owned(), row.len());
                headings.push(key.to_owned());
                row.push(Some(value));
            }
            (None, None) if options.renamed(key) == Some("") => {}
            (None, None) => {
                let message = format!("key \"{key}\" is not in the rows that gave the columns");
                return Err(Error::new(sqlstate::UNDEFINED_COLUMN, message).hint(format!(
                    "move such a row to the start of the file, or leave the key out with names='{key}='"
                )));
            }
        }
        check_width(row.len())
    };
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
                    put(key, number.text)?;
                }
            }
            (key, cell) => put(key, cells::text(cell)?.into_owned())?,
        }
    }
    Ok(Some(row))
}

fn is_point(list: &str) -> bool {
    list.matches('[').count() == 1 && list.matches(',').count() < COORDINATES.len()
}
