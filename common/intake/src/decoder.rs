//! Reads rows of a table from COPY's formats and from CSV files, as their bytes arrive.
//! Invariant: the cells of a row are pushed all or, with an error, not at all.

use std::borrow::Cow;
use std::ops::Range;

use model::calendar::Calendar;
use model::input_error::{Error, Result};
use model::sqlstate;
use model::{Column, ColumnKind};

use crate::binary;
use crate::cells::{Cell, CellReader};
use crate::clock::LocalClock;
use crate::encoding::Encoding;
use crate::examine::{Examined, Margins, examine};
use crate::input::{self, Input, Origin};
use crate::margins::{Next, RowShape};
use crate::names::{Destination, Places, folded, pair, skip};
use crate::options::Options;
use crate::records::{Dialect, Records, Syntax};
use crate::report::Report;
use crate::rows::Rows;
use crate::sample::{SAMPLE_ROWS, detect_numbers};
use crate::tidy::load::TidyRows;
use crate::times::{NumericDate, Source};

/// How far ahead a day above 12 is looked for.
const LOOK_AHEAD_BYTES: usize = 4 << 20;

/// The format of a COPY.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Text,
    Csv,
    Binary,
}

/// Options that only COPY has. A list has a flag for each column, or is empty.
#[derive(Clone, Debug, Default)]
pub struct CopyRules {
    /// Whether the header must name the columns as they are.
    pub matches_header: bool,
    /// Columns in which the mark of NULL is NULL also in quotes.
    pub null_in_quotes: Vec<bool>,
    /// Columns in which the mark of NULL is a text.
    pub never_null: Vec<bool>,
}

/// Turns a binary value into text; `None` if the bytes are malformed.
pub type BinaryReader = Box<dyn Fn(&[u8]) -> Option<String> + Send + Sync>;

/// What comes next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Header,
    FirstRow,
    LookAhead,
    Rows,
}

/// Reads one stream or file.
pub struct Decoder {
    records: Records,
    format: Format,
    stage: Stage,
    rules: CopyRules,
    /// The names of the fields.
    names: Vec<String>,
    columns: Vec<Column>,
    /// For each column that the rows hold its field, ascending.
    sources: Vec<usize>,
    /// The values of the further columns, from the names of folders.
    constants: Vec<Option<String>>,
    /// Tells a footer from rows.
    shape: Option<RowShape>,
    /// The field of the date, if the time's own field has only the time of day.
    date: Option<usize>,
    /// The columns of the tags, if their fields stand together.
    tags: Option<Range<usize>>,
    /// Says that COPY's header has another order than its columns: the likely cause of an invalid value.
    misplaced: Option<String>,
    reader: CellReader,
    /// For columns whose binary values are of a type that series do not have.
    binary_readers: Vec<Option<BinaryReader>>,
    report: Report,
    /// Gives the rows instead of `records`, if the file is tidied.
    tidy: Option<Box<TidyRows>>,
}

impl Decoder {
    /// Begins COPY FROM STDIN: fields are taken by position, and the form is as given.
    pub fn of_client(
        format: Format,
        options: Options,
        rules: CopyRules,
        columns: Vec<Column>,
        calendar: Calendar,
    ) -> Self {
        let has_header = format == Format::Binary || options.has_header();
        let begins_with_text = !has_header && columns.first().is_some_and(binary::is_text);
        let input = match format {
            Format::Binary => Input::new(Origin::Verbatim, Encoding::Utf8),
            Format::Text if begins_with_text => Input::new(Origin::Verbatim, options.encoding),
            _ => Input::new(Origin::Client, options.encoding),
        };
        let (syntax, source) = match format {
            Format::Csv => (Syntax::CopyCsv, Source::File),
            _ => (Syntax::Text, Source::Program),
        };
        let sources: Vec<usize> = (0..columns.len()).collect();
        Self {
            records: Records::new(input, Dialect::new(syntax, &options)),
            format,
            stage: if has_header { Stage::Header } else { Stage::FirstRow },
            rules,
            names: columns.iter().map(|column| column.name.clone()).collect(),
            tags: adjacent_tags(&columns, &sources),
            columns,
            sources,
            constants: Vec::new(),
            shape: None,
            date: None,
            misplaced: None,
            reader: CellReader::new(calendar, source, &options),
            binary_readers: Vec::new(),
            report: Report::new(options),
            tidy: None,
        }
    }

    /// Begins a CSV file, of which `input` holds a sample. Findings go to the report, also if it fails.
    ///
    /// # Errors
    /// A header that does not fit the table.
    pub fn of_file(input: Input, to: &Destination, report: &mut Report) -> Result<Self> {
        let fields = to.fields();
        let Examined { records, mut sample, rows, doubt, shape, .. } =
            examine(input, &fields, &to.calendar.parse, (SAMPLE_ROWS, Margins::Skipped), report)?;
        let (mut places, mut date): (Places, _) = ((0..fields.len()).map(Some).collect(), None);
        if !report.options.has_header() {
            if sample.len() + to.folders.len() == fields.len() {
                places.retain(|place| to.folders.iter().all(|folder| Some(folder.place) != *place));
            }
            sample.resize_with(places.len(), Default::default);
            for (found, place) in sample.iter_mut().zip(places.iter().flatten()) {
                found.name.clone_from(fields[*place].name());
            }
            to.describe(&sample, &places, report);
        } else if sample.is_empty() {
            return Err(Error::format("it is empty: it has no header"));
        } else {
            places = to.pair(&sample, &report.options)?;
            // A logger numbers its rows.
            let counter = sample.iter().position(|found| found.name == "RECORD");
            if report.options.is_toa5 && counter.is_some_and(|at| places[at].is_none()) {
                skip("RECORD", report);
            }
            date = to.join_date(&sample, &rows, &mut places, report);
            if doubt.as_ref().is_none_or(|doubt| doubt.sqlstate != sqlstate::UNDEFINED_COLUMN) {
                to.find_time(&sample, &mut places, report);
            }
            to.check(&sample, &places, report).map_err(|error| doubt.unwrap_or(error))?;
        }
        detect_numbers(&sample, &places, &fields, &mut report.options);
        let placed = places.iter().enumerate().filter(|(at, _)| Some(*at) != date);
        let (sources, mut columns): (Vec<_>, Vec<_>) =
            placed.filter_map(|(at, place)| Some((at, to.columns[(*place)?].clone()))).unzip();
        let tags = adjacent_tags(&columns, &sources);
        columns.extend(to.folder_values(&places).map(|folder| to.columns[folder.place].clone()));
        let mut reader = CellReader::new(to.calendar.clone(), Source::File, &report.options);
        reader.times.watch(to.clock.clone());
        Ok(Self {
            records,
            format: Format::Csv,
            stage: Stage::FirstRow,
            rules: CopyRules::default(),
            names: sample.into_iter().map(|found| found.name).collect(),
            tags,
            columns,
            sources,
            constants: to.folder_values(&places).map(|folder| folder.value.clone()).collect(),
            shape,
            date,
            misplaced: None,
            reader,
            binary_readers: Vec::new(),
            report: report.clone(),
            tidy: None,
        })
    }

    pub(crate) fn of_tidy_rows(rows: TidyRows, columns: Vec<Column>, calendar: Calendar) -> Self {
        let plain = Self::of_client(
            Format::Csv,
            Options::default(),
            CopyRules::default(),
            columns,
            calendar,
        );
        Self { tidy: Some(Box::new(rows)), ..plain }
    }

    /// Returns the columns that [`Rows`] must have.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Has the binary values of text columns read by these functions, one or none for each column.
    pub fn read_binary_with(&mut self, readers: Vec<Option<BinaryReader>>) {
        self.binary_readers = readers;
    }

    /// Has the two hours that have the same local times told apart by the order of the rows.
    pub fn watch_clock(&mut self, clock: Option<LocalClock>) {
        self.reader.times.watch(clock);
    }

    /// Returns where the bytes go.
    pub fn input(&mut self) -> &mut Input {
        self.tidy.as_mut().map_or(&mut self.records.input, |tidy| tidy.reader.input())
    }

    /// Returns whether the format is binary.
    pub fn is_binary(&self) -> bool {
        self.format == Format::Binary
    }

    /// Returns how many lines (rows, in binary) were read.
    pub fn lines(&self) -> u64 {
        self.tidy.as_ref().map_or(self.records.lines, |tidy| tidy.reader.line)
    }

    /// Returns the line on which the row that failed begins.
    pub fn failed_line(&self) -> u64 {
        self.tidy.as_ref().map_or(self.records.line, |tidy| tidy.reader.line)
    }

    /// Returns how the input was read so far.
    pub fn report(&self) -> Report {
        if let Some(tidy) = &self.tidy {
            return tidy.report();
        }
        let mut report = self.report.clone();
        self.reader.times.report(&mut report);
        report
    }

    /// Pushes the cells of the next row, which the caller ends. Returns false if there is none, or none yet.
    ///
    /// # Errors
    /// An invalid row, with its column; [`Decoder::failed_line`] has its line.
    pub fn next_row(&mut self, rows: &mut Rows) -> Result<bool> {
        if let Some(tidy) = &mut self.tidy {
            return tidy.next_row(rows, &mut self.reader);
        }
        if self.is_binary() {
            return self.next_binary(rows);
        }
        if self.stage != Stage::Rows && !self.begin()? {
            return Ok(false);
        }
        while self.records.advance()? {
            if let Some(shape) = &self.shape {
                match shape.check(&mut self.records)? {
                    Next::Row => {}
                    Next::Unknown => break,
                    Next::Footer(notice) => {
                        self.report.notices.push(notice);
                        break;
                    }
                }
            }
            // A row of a table without columns is an empty line.
            let has_no_fields = self.names.is_empty() && self.records.raw().is_empty();
            if self.records.fields.len() != self.names.len() && !has_no_fields {
                if self.is_filler() {
                    continue;
                }
                return Err(self.records.width_error(&self.names));
            }
            if self.records.is_empty_row() && self.report.options.detects() {
                continue;
            }
            self.force_nulls();
            let Err(error) = self.push_fields(rows) else {
                rows.note_repeat(&self.reader);
                return Ok(true);
            };
            rows.drop_partial_row();
            if !self.is_filler() {
                let error = Error { hint: self.misplaced.clone().or(error.hint), ..error };
                self.report.reject(error, self.records.line)?;
            }
        }
        Ok(false)
    }

    fn is_filler(&self) -> bool {
        self.names.len() > 1 && self.report.options.detects() && self.records.is_filler()
    }

    /// Passes the header and looks for the order of day and month. Returns whether rows can be read.
    fn begin(&mut self) -> Result<bool> {
        if self.stage == Stage::Header {
            if !self.records.advance()? {
                return Ok(false);
            }
            self.check_header()?;
            self.stage = Stage::FirstRow;
        }
        let time = self.columns.iter().position(|column| column.kind == ColumnKind::Time);
        let field = self.date.or(time.map(|at| self.sources[at]));
        if let Some(field) = field.filter(|_| self.reader.times.lacks_order()) {
            while self.stage == Stage::FirstRow {
                if !self.records.advance()? {
                    return Ok(false);
                }
                if !self.is_filler() {
                    let value = self.records.values().nth(field).unwrap_or_default();
                    let is_open =
                        NumericDate::of(value.trim()).is_some_and(|date| date.order().is_none());
                    self.stage = if is_open { Stage::LookAhead } else { Stage::Rows };
                    self.records.unread();
                }
            }
            if self.stage == Stage::LookAhead {
                if !self.records.input.holds(LOOK_AHEAD_BYTES) {
                    return Ok(false);
                }
                self.reader.times.order = self.records.find_date_order(field);
            }
        }
        self.stage = Stage::Rows;
        Ok(true)
    }

    fn check_header(&mut self) -> Result<()> {
        let found: Vec<_> = self.records.values().take(self.names.len() + 1).collect();
        let found: Vec<&str> = found.iter().map(Cow::as_ref).collect();
        if found == self.names {
            return Ok(());
        }
        if self.rules.matches_header {
            let differs = found.iter().zip(&self.names).position(|(found, name)| found != name);
            return Err(match differs.filter(|_| found.len() == self.names.len()) {
                Some(at) => Error::format(format!(
                    "column name mismatch in header line field {}: got \"{}\", expected \"{}\"",
                    at + 1,
                    found[at],
                    self.names[at],
                )),
                None => self.records.width_error(&self.names),
            });
        }
        let fields: Vec<_> = self.columns.iter().map(Column::arrow).collect();
        let places = pair(&found, &fields, &self.report.options);
        if let Some(at) = (0..places.len().min(fields.len()))
            .find(|at| places[*at].is_some_and(|place| place != *at))
        {
            self.misplaced = Some(format!(
                "COPY reads by position: \"{}\" of the header goes to column \"{}\"; list the columns in the file's order",
                found[at], self.names[at],
            ));
            self.report.warnings.extend(self.misplaced.clone());
        }
        let is_padded = |(found, column): &(&&str, &Column)| {
            binary::is_text(column) && found.trim() != **found && **found != column.name
        };
        if self.format == Format::Csv
            && self.report.options.trim.is_none()
            && let Some((found, _)) = found.iter().zip(&self.columns).find(is_padded)
        {
            self.report.warnings.push(format!(
                "the header has blanks around \"{found:.64}\": COPY keeps them around texts, unless the option trim is given"
            ));
        }
        Ok(())
    }

    fn force_nulls(&mut self) {
        let CopyRules { never_null, null_in_quotes, .. } = &self.rules;
        for at in 0..never_null.len().max(null_in_quotes.len()) {
            let field = self.records.fields[at];
            self.records.fields[at].is_null = match field.is_null {
                true => never_null.get(at) != Some(&true),
                false => {
                    null_in_quotes.get(at) == Some(&true)
                        && self.records.text()[field.start..field.end] == self.records.dialect.null
                }
            };
        }
    }

    fn push_fields(&mut self, rows: &mut Rows) -> Result<()> {
        let pushed = self.push_columns(rows);
        // Each field that is read is UTF-8, or fails. A wrong encoding is the likelier cause, and has a remedy.
        if pushed.is_err() || self.sources.len() < self.names.len() {
            input::text(self.records.text())?;
        }
        pushed
    }

    fn push_columns(&mut self, rows: &mut Rows) -> Result<()> {
        let (bytes, fields) = (self.records.text(), &self.records.fields[..]);
        // As they were sent, the delimiters between them tell them apart.
        let known = self.tags.clone().filter(|tags| {
            let (first, last) =
                (fields[self.sources[tags.start]], fields[self.sources[tags.end - 1]]);
            self.records.is_plain && rows.take_sent_tags(&bytes[first.start..last.end])
        });
        let known = known.unwrap_or(0..0);
        let (reader, date) = (&mut self.reader, self.date.map(|date| fields[date]));
        for range in [0..known.start, known.end..self.sources.len()] {
            for (at, source) in range.clone().zip(&self.sources[range]) {
                let field = fields[*source];
                if !field.is_null && rows.push_short(at, &bytes[field.start..field.end], reader) {
                    continue;
                }
                let (column, cell) = (&self.columns[at], field.cell(bytes)?);
                let pushed = match (cell, date) {
                    (Cell::Null, _) if column.not_null => return Err(Error::null(&column.name)),
                    (Cell::Text(""), _)
                        if column.kind == ColumnKind::Time && self.format == Format::Csv =>
                    {
                        return Err(Error::null(&column.name));
                    }
                    (Cell::Text(clock) | Cell::Number(clock), Some(date))
                        if column.kind == ColumnKind::Time =>
                    {
                        let date = input::text(&bytes[date.start..date.end])?;
                        rows.push(at, Cell::Text(&format!("{} {clock}", date.trim())), reader)
                    }
                    _ => rows.push(at, cell, reader),
                };
                pushed.map_err(|error| refused(error, cell, column))?;
            }
        }
        for (at, value) in (self.sources.len()..).zip(&self.constants) {
            let pushed = rows.push(at, value.as_deref().map_or(Cell::Null, Cell::Text), reader);
            pushed.map_err(|error| error.in_column(&self.columns[at].name))?;
        }
        Ok(())
    }

    fn next_binary(&mut self, rows: &mut Rows) -> Result<bool> {
        let Records { input, lines, line, fields, .. } = &mut self.records;
        *line = *lines + 1;
        if self.stage == Stage::Header && !binary::pass_header(input)? {
            return Ok(false);
        }
        self.stage = Stage::Rows;
        if !binary::split(input, self.columns.len(), fields)? {
            return Ok(false);
        }
        for (at, (column, field)) in self.columns.iter().zip(fields).enumerate() {
            let bytes = &input.buffer[field.start..field.end];
            let mut push = |cell: Cell<'_>| rows.push(at, cell, &mut self.reader);
            let pushed = if field.is_null {
                push(Cell::Null)
            } else if let Some(Some(read)) = self.binary_readers.get(at) {
                let text =
                    read(bytes).ok_or_else(|| Error::new("22P03", "incorrect binary data format"));
                text.and_then(|text| push(Cell::Text(&text)))
            } else if let Some(declared) = column.declared {
                crate::declared::binary(declared, bytes).and_then(|text| push(Cell::Text(&text)))
            } else if binary::is_text(column) {
                self.report.options.encoding.decode(bytes).and_then(|text| push(Cell::Text(&text)))
            } else {
                binary::cell(bytes, column).and_then(push)
            };
            if let Err(error) = pushed {
                rows.drop_partial_row();
                return Err(error.in_column(&column.name));
            }
        }
        *lines += 1;
        Ok(true)
    }
}

#[cold]
fn refused(error: Error, cell: Cell<'_>, column: &Column) -> Error {
    let error = error.in_column(&column.name);
    match cell {
        Cell::Text(text) if folded(text) == folded(&column.name) => {
            error.hint("the line looks like a header: see the options header and skip")
        }
        _ => error,
    }
}

fn adjacent_tags(columns: &[Column], sources: &[usize]) -> Option<Range<usize>> {
    let is_tag = |column: &Column| column.kind == ColumnKind::Tag;
    let (first, last) = (columns.iter().position(is_tag)?, columns.iter().rposition(is_tag)?);
    let are_adjacent =
        columns[first..last].iter().all(is_tag) && sources[last] - sources[first] == last - first;
    are_adjacent.then_some(first..last + 1)
}
