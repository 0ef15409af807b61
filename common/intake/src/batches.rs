//! Reads a CSV or JSON file of an external table as batches of Arrow. Only the wanted columns are converted.

use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use model::calendar::{Calendar, DateOrder};
use model::input_error::{Error, Result};
use model::sqlstate;

use crate::cells::{Cell, CellReader};
use crate::columns::ColumnBuilder;
use crate::examine::{Examined, Margins, examine};
use crate::input::{self, Input};
use crate::json::JsonRecords;
use crate::names::{Places, listed, names_of, pair};
use crate::objects::PlacedObjects;
use crate::options::Options;
use crate::records::Records;
use crate::report::Report;
use crate::sample::{SAMPLE_ROWS, Sampled, detect_numbers};
use crate::times::{NumericDate, Source};

/// A batch ends after so many rows, so many bytes of the file, or so many values within lists and objects.
const BATCH_ROWS: usize = 8_192;
const BATCH_BYTES: usize = 8 << 20;
const BATCH_NESTED_VALUES: usize = 1 << 20;

/// The kinds of text files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextKind {
    Csv,
    Json,
}

/// How the files of a table are read.
#[derive(Clone, Debug)]
pub struct TextTable {
    pub kind: TextKind,
    pub options: Options,
    /// Returns the calendar of a zone of Arrow, or of UTC.
    pub calendar: fn(Option<&str>) -> Calendar,
}

enum Parser {
    /// With the names of the fields.
    Csv(Records, Vec<String>),
    Json(PlacedObjects),
}

/// A wanted column.
struct Output {
    /// Its index in the table.
    place: usize,
    /// Its field, if a CSV file has it.
    source: Option<usize>,
    builder: ColumnBuilder,
}

/// Reads one file.
pub struct Batches {
    parser: Parser,
    options: Options,
    schema: SchemaRef,
    outputs: Vec<Output>,
    /// The line of each row of the current batch.
    lines: Vec<u64>,
    bytes: usize,
    nested_count: usize,
    refuses_other_keys: bool,
}

impl TextTable {
    /// Begins a file, of which `input` holds a sample. `wanted` are indices of `schema`.
    ///
    /// # Errors
    /// A header that does not fit the table.
    pub fn open(&self, input: Input, schema: &Schema, wanted: &[usize]) -> Result<Batches> {
        let columns: Vec<Field> = schema.fields().iter().map(|field| Field::clone(field)).collect();
        let mut report = Report::new(self.options.clone());
        let (mut parser, sample, places) = if self.kind == TextKind::Json {
            let mut records = JsonRecords::new(input);
            let sample = records.sample(SAMPLE_ROWS)?;
            let places = pair(&names_of(&sample), &columns, &self.options);
            (
                Parser::Json(PlacedObjects::new(records, columns.clone(), &sample, &places)),
                sample,
                places,
            )
        } else {
            let parse = (self.calendar)(None).parse;
            let Examined { records, sample, doubt, .. } =
                examine(input, &columns, &parse, (SAMPLE_ROWS, Margins::Kept), &mut report)?;
            let names: Vec<String> = match self.options.has_header() && !sample.is_empty() {
                true => sample.iter().enumerate().map(|(at, found)| found.name_at(at)).collect(),
                false => columns.iter().map(|column| column.name().clone()).collect(),
            };
            let places = self.place(&names, &columns).map_err(|error| doubt.unwrap_or(error))?;
            (Parser::Csv(records, names), sample, places)
        };
        let mut options = report.options;
        detect_numbers(&sample, &places, &columns, &mut options);
        let outputs = wanted.iter().map(|place| {
            let field = &columns[*place];
            let source = places.iter().position(|other| *other == Some(*place));
            let mut new_reader = |data_type: &DataType| {
                let zone = match data_type {
                    DataType::Timestamp(_, zone) => zone.as_deref(),
                    _ => None,
                };
                let mut reader = CellReader::new((self.calendar)(zone), Source::File, &options);
                if data_type.is_temporal() && reader.times.lacks_order() {
                    reader.times.order = source.and_then(|at| parser.date_order(&sample, at));
                }
                reader
            };
            let builder =
                ColumnBuilder::new(field.name().clone(), field.data_type(), &mut new_reader);
            Output { place: *place, source, builder }
        });
        let outputs = outputs.collect();
        let schema = Arc::new(schema.project(wanted)?);
        Ok(Batches {
            parser,
            options,
            schema,
            outputs,
            lines: Vec::new(),
            bytes: 0,
            nested_count: 0,
            refuses_other_keys: false,
        })
    }

    /// Places a header by name. A table whose columns were declared under other names reads by position.
    fn place(&self, names: &[String], columns: &[Field]) -> Result<Places> {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let places = pair(&names, columns, &self.options);
        let count = places.iter().flatten().count();
        let skipped = names.iter().filter(|name| self.options.renamed(name) == Some("")).count();
        let is_by_name = self.options.union_by_name;
        if count == columns.len() || count + skipped == names.len() || (is_by_name && count > 0) {
            return Ok(places);
        }
        let is_in_order =
            places.iter().enumerate().all(|(at, place)| place.is_none_or(|place| place == at));
        if is_in_order && names.len() == columns.len() && skipped == 0 && !is_by_name {
            return Ok((0..names.len()).map(Some).collect());
        }
        let wanted = listed(columns.iter().map(|column| column.name().as_str()));
        let message =
            format!("its header has {}, but the table has {wanted}", listed(names.into_iter()));
        let hint = "the option names maps names; with union_by_name a missing column is NULL";
        Err(Error::new("42703", message).hint(hint))
    }
}

impl Parser {
    /// Finds the order of day and month in a field, if its first value leaves that open.
    fn date_order(&mut self, sample: &[Sampled], at: usize) -> Option<DateOrder> {
        NumericDate::of(sample.get(at)?.values.first()?.trim())?;
        match self {
            Self::Csv(records, ..) => records.find_date_order(at),
            Self::Json(_) => sample[at].date_order(),
        }
    }
}

impl Batches {
    /// Makes a key of JSON that has no column an error, instead of skipping it.
    pub fn refuse_other_keys(&mut self) {
        self.refuses_other_keys = true;
    }

    /// Returns where the bytes go.
    pub fn input(&mut self) -> &mut Input {
        match &mut self.parser {
            Parser::Csv(records, ..) => &mut records.input,
            Parser::Json(objects) => &mut objects.records.input,
        }
    }

    /// Returns the next batch; `None` if it needs more input, or the file has ended.
    ///
    /// # Errors
    /// An invalid row, with its column and line.
    pub fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        while self.lines.len() < BATCH_ROWS
            && self.bytes < BATCH_BYTES
            && self.nested_count < BATCH_NESTED_VALUES
        {
            let pushed = self.push_row();
            let line = match &self.parser {
                Parser::Csv(records, ..) => records.line,
                Parser::Json(objects) => objects.records.line,
            };
            if pushed.map_err(|error| error.on_line(line))? {
                self.lines.push(line);
            } else if self.input().has_ended && !self.lines.is_empty() {
                break;
            } else {
                return Ok(None);
            }
        }
        let arrays = self.outputs.iter_mut().map(|output| output.builder.finish(&self.lines));
        let arrays = arrays.collect::<Result<_>>()?;
        let rows = RecordBatchOptions::new().with_row_count(Some(self.lines.len()));
        self.lines.clear();
        (self.bytes, self.nested_count) = (0, 0);
        Ok(Some(RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays, &rows)?))
    }

    fn push_row(&mut self) -> Result<bool> {
        match &mut self.parser {
            Parser::Json(objects) => {
                if !objects.advance(&self.options)? {
                    return Ok(false);
                }
                if let Some(key) = objects.unknown_key().filter(|_| self.refuses_other_keys) {
                    let message = format!("key \"{key}\" is not in the rows that gave the columns");
                    let hint = format!(
                        "move such a row to the start of the file, or leave the key out with names='{key}='"
                    );
                    return Err(Error::new(sqlstate::UNDEFINED_COLUMN, message).hint(hint));
                }
                self.bytes += objects.records.text.len();
                for output in &mut self.outputs {
                    let cell = objects.cell(output.place, &self.options);
                    output.builder.push(cell, &mut self.nested_count)?;
                }
            }
            Parser::Csv(records, names) => {
                loop {
                    if !records.advance()? {
                        return Ok(false);
                    }
                    let is_empty = records.raw().is_empty()
                        || (records.is_empty_row() && self.options.detects());
                    if records.fields.len() == names.len() && !is_empty {
                        break;
                    }
                    if !records.is_filler() {
                        return Err(records.width_error(names));
                    }
                }
                let text = input::text(records.text())?;
                self.bytes += text.len();
                for output in &mut self.outputs {
                    let field = output.source.map(|at| records.fields[at].cell(text.as_bytes()));
                    output
                        .builder
                        .push(field.unwrap_or(Ok(Cell::Null))?, &mut self.nested_count)?;
                }
            }
        }
        Ok(true)
    }
}
