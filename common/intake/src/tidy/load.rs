//! Loads the rows of a file into a table, whose types decide how the values are read.

use std::collections::HashMap;

use model::comments::Commented;
use model::input_error::{Error, Result};
use model::ordinary::ColumnType;
use model::{Column, ColumnKind, DeclaredType, TableSchema, ValueType, sqlstate};

use super::fields::{FieldType, is_missing};
use super::headings::{FILE_TAG, OCCURRENCE, may_number_rows, plain_name, without_remark};
use super::key::hash_of;
use super::source::Row;
use super::zones::Zones;
use super::{FileColumn, Reader};
use crate::batches::TextKind;
use crate::cells::{Cell, CellReader};
use crate::decoder::Decoder;
use crate::input::Input;
use crate::names::{Destination, Places, pair};
use crate::objects::Objects;
use crate::options::Options;
use crate::report::Report;
use crate::rows::Rows;

/// How many keys are counted for the tag `occurrence`. Beyond them the count begins again.
const OCCURRENCES_MAX: usize = 1_500_000;

/// A file and the table that it is for.
pub struct FileLoad<'a> {
    pub kind: TextKind,
    pub table: &'a TableSchema,
    pub to: &'a Destination,
    pub zones: &'a Zones,
}

/// Pushes the rows of a [`Reader`].
pub(crate) struct TidyRows {
    pub(crate) reader: Reader,
    targets: Vec<Target>,
    /// The columns of the file that are skipped because they have neither a name nor values.
    unnamed: Vec<usize>,
    occurrences: HashMap<u64, i64>,
}

struct Target {
    column: Column,
    wanted: FieldType,
    origin: Origin,
    has_told_of_mark: bool,
}

#[derive(Clone, Copy)]
enum Origin {
    Time,
    Column(usize),
    Occurrence,
}

impl FileLoad<'_> {
    /// Returns a decoder that tidies the file, unless it is to be read as it is written. Without the
    /// option `tidy`, that is so if its header and first row fit the table, or if tidying leaves a doubt.
    ///
    /// # Errors
    /// A file that must be tidied, and does not fit the table.
    pub fn decoder(&self, input: &Input, report: &mut Report) -> Result<Option<Decoder>> {
        let options = &report.options;
        if options.tidy.is_asked() {
            let decoder = self.tidied(input, options);
            // Only the reader of objects leaves a stored value alone where a key is absent.
            let is_same = |literal: Report| {
                let tidy = decoder.as_ref().map(Decoder::report);
                let agrees = |tidy: Report| {
                    tidy.columns.iter().all(|pair| literal.columns.contains(pair))
                        && tidy.notices.is_empty()
                        && literal.warnings.is_empty()
                        && tidy.options.date_order.is_none()
                };
                tidy.is_ok_and(agrees)
            };
            let keeps_values = self.kind == TextKind::Json
                && self.to.has_key
                && options.tidy.timezone.is_none()
                && self.try_literally(input, options, usize::MAX).is_ok_and(is_same);
            return if keeps_values { Ok(None) } else { decoder.map(Some) };
        }
        if options.tidy.is_on == Some(false) || !options.detects() {
            return Ok(None);
        }
        match self.try_literally(input, options, 1) {
            Ok(literal) => {
                self.advise(&literal, report);
                return Ok(None);
            }
            Err(error) if !self.is_about_layout(&error) => return Ok(None),
            Err(_) => {}
        }
        let is_clear = self.tidied(input, options).is_ok_and(|mut trial| {
            let mut rows = Rows::new(self.table.id, trial.columns(), &[]);
            trial.next_row(&mut rows) == Ok(true) && trial.report().warnings.is_empty()
        });
        is_clear.then(|| self.tidied(input, options)).transpose()
    }

    /// Returns whether tidying may remove an error. One about a value or an open choice must stand.
    fn is_about_layout(&self, error: &Error) -> bool {
        match error.sqlstate {
            sqlstate::UNDEFINED_COLUMN | sqlstate::BAD_COPY_FILE_FORMAT => true,
            sqlstate::DUPLICATE_COLUMN => self.kind == TextKind::Csv,
            sqlstate::INVALID_DATETIME_FORMAT => !error.needs_option,
            _ => false,
        }
    }

    /// Warns where tidying would store other times or tags.
    fn advise(&self, literal: &Report, report: &mut Report) {
        for column in &self.to.columns {
            let name = &column.name;
            let mut sources = literal.columns.iter().filter(|(_, to)| to.as_ref() == Some(name));
            if type_of(column, self.table) == FieldType::Timestamp {
                report
                    .warnings
                    .extend(sources.filter_map(|(heading, _)| self.zones.ignored_in(heading)));
            } else if column.kind == ColumnKind::Tag
                && [FILE_TAG, OCCURRENCE].contains(&name.as_str())
                && sources.next().is_none()
            {
                report.warn(format!(
                    "the file has no column for the tag \"{name}\"; the option tidy=true fills it"
                ));
            }
        }
    }

    /// Reads the header, the first row of CSV, and up to `object_count` objects of JSON.
    fn try_literally(
        &self,
        input: &Input,
        options: &Options,
        object_count: usize,
    ) -> Result<Report> {
        let mut report = Report::new(options.clone());
        if self.kind == TextKind::Csv {
            let mut decoder = Decoder::of_file(input.clone(), self.to, &mut report)?;
            decoder.next_row(&mut Rows::new(self.table.id, decoder.columns(), &[]))?;
            return Ok(report);
        }
        let mut objects = Objects::new(input.clone(), self.to, &mut report)?;
        if self.to.time().is_none() {
            objects.read_as_texts(vec![false; self.to.columns.len()]);
        }
        for _ in 0..object_count {
            if !objects.advance()? {
                break;
            }
            let written = self.to.columns.iter().zip(objects.written()).filter(|pair| *pair.1);
            let columns: Vec<Column> = written.map(|(column, _)| column.clone()).collect();
            objects.push(&mut Rows::new(self.table.id, &columns, &[]))?;
        }
        Ok(objects.report())
    }

    fn tidied(&self, input: &Input, options: &Options) -> Result<Decoder> {
        let (to, mut options) = (self.to, options.clone());
        let types: Vec<FieldType> = to.columns.iter().map(|one| type_of(one, self.table)).collect();
        if !types.contains(&FieldType::Timestamp) {
            options.tidy.time = Some(String::new());
        }
        let mut reader = Reader::open(self.kind, input.clone(), self.zones, options)?;
        let mut places = self.place(&reader)?;
        let time = self.place_time(&mut reader, &mut places, &types)?;
        let (mut targets, mut added) = (Vec::new(), Vec::new());
        for (place, (column, wanted)) in to.columns.iter().zip(types).enumerate() {
            let folder = to.folders.iter().find(|folder| folder.place == place);
            let (is_tag, options) = (column.kind == ColumnKind::Tag, &reader.report.options);
            let constant = match folder {
                Some(folder) => folder.value.clone(),
                None if is_tag && column.name == FILE_TAG => Some(options.tidy.file_value()?),
                None => None,
            };
            let origin = match (places.iter().position(|own| *own == Some(place)), constant) {
                _ if time == Some(place) => Origin::Time,
                (Some(at), _) => Origin::Column(at),
                (None, Some(value)) => {
                    reader.add_constant(column.name.clone(), value, self.zones)?;
                    places.push(Some(place));
                    Origin::Column(places.len() - 1)
                }
                _ if is_tag && column.name == OCCURRENCE => {
                    added.push((OCCURRENCE.to_owned(), Some(OCCURRENCE.to_owned())));
                    Origin::Occurrence
                }
                _ => {
                    self.check_absent(column, &mut reader.report)?;
                    continue;
                }
            };
            targets.push(Target {
                column: column.clone(),
                wanted,
                origin,
                has_told_of_mark: false,
            });
        }
        let unnamed = self.check_unplaced(&mut reader, &places)?;
        let placed = reader.columns.iter().zip(&places);
        let doubts = placed.filter_map(|(column, place)| self.other_meaning(column, (*place)?));
        reader.report.warnings.extend(doubts);
        let pairs = reader.columns.iter().zip(&places).map(|(column, place)| {
            (column.heading.clone(), place.map(|at| to.columns[at].name.clone()))
        });
        reader.report.columns = pairs.chain(added).collect();
        let columns = targets.iter().map(|target| target.column.clone()).collect();
        let rows = TidyRows { reader, targets, unnamed, occurrences: HashMap::new() };
        Ok(Decoder::of_tidy_rows(rows, columns, to.calendar.clone()))
    }

    /// Pairs columns by the option `names`, by their headings as written, by the table's comments, by
    /// their plain names, and then by the looser rules for headings.
    fn place(&self, reader: &Reader) -> Result<Places> {
        let (options, columns) = (&reader.report.options, &reader.columns);
        self.to.pair(&[], options)?;
        let named = |name: &str| self.to.columns.iter().position(|column| column.name == name);
        let headings: Vec<&str> = columns.iter().map(|column| &*column.heading).collect();
        let loose = pair(&headings, &self.to.fields(), &Options::default());
        let mut places: Places =
            columns.iter().map(|column| named(column.renamed(options)?)).collect();
        let rules: [&dyn Fn(usize) -> Option<usize>; 5] = [
            &|at| named("time_2").filter(|_| columns[at].name == "time" && !reader.is_of_time(at)),
            &|at| named(&columns[at].heading).filter(|_| plain_name(headings[at]) != headings[at]),
            &|at| {
                let own = columns[at].comment(&plain_name(headings[at]))?;
                let found = self.comments().find(|(_, comment)| *comment == own);
                named(found.filter(|_| !reader.is_of_time(at))?.0)
            },
            &|at| named(&columns[at].name),
            &|at| loose[at],
        ];
        for rule in rules {
            for at in (0..columns.len()).filter(|at| columns[*at].renamed(options).is_none()) {
                places[at] =
                    places[at].or_else(|| rule(at).filter(|place| !places.contains(&Some(*place))));
            }
        }
        let own_count = reader.source.headings.len();
        let free: Places =
            (0..self.to.columns.len()).map(Some).filter(|place| !places.contains(place)).collect();
        if !options.has_header()
            && free.len() == own_count
            && places[..own_count].iter().all(Option::is_none)
        {
            places[..own_count].copy_from_slice(&free);
        }
        Ok(places)
    }

    /// Returns the names of the table's columns that have a comment, each with it.
    fn comments(&self) -> impl Iterator<Item = (&str, &str)> {
        self.table.comments.iter().filter_map(|(subject, comment)| match subject {
            Commented::Column(name) => Some((name.as_str(), comment.as_str())),
            _ => None,
        })
    }

    /// Warns if a column of the table was made for a similar heading, such as one with another unit.
    fn other_meaning(&self, column: &FileColumn, place: usize) -> Option<String> {
        let (name, stem) = (&self.to.columns[place].name, plain_name(&column.heading));
        let (own, (_, stored)) =
            (column.comment(&stem)?, self.comments().find(|one| one.0 == name)?);
        // Between `temp` and `temp_2`, only the remarks decide.
        let has_twin = self.to.columns.iter().any(|one| one.name.strip_suffix("_2") == Some(&stem));
        let meaning = |text: &str| {
            let text = if has_twin { text } else { without_remark(text) };
            text.replace(|sign: char| !sign.is_alphanumeric() && !"+-%".contains(sign), "")
        };
        (plain_name(stored).starts_with(&stem) && meaning(stored) != meaning(&own)).then(|| {
            format!(
                "\"{own}\" is stored in the column \"{name}\", which was made for \"{stored}\"; the option names='{}=…' chooses another",
                column.name
            )
        })
    }

    /// Returns the column of the table that gets the time of the rows.
    fn place_time(
        &self,
        reader: &mut Reader,
        places: &mut Places,
        types: &[FieldType],
    ) -> Result<Option<usize>> {
        let Some(time) = &reader.time else { return Ok(None) };
        let parts: Vec<usize> = time.columns().collect();
        let is_timestamp = |place: &usize| types[*place] == FieldType::Timestamp;
        let own = parts.iter().filter_map(|at| places[*at]).find(is_timestamp);
        let free =
            (0..types.len()).filter(is_timestamp).filter(|place| !places.contains(&Some(*place)));
        let lacks_place = parts.iter().any(|at| places[*at].is_none());
        let free =
            free.filter(|_| lacks_place).min_by_key(|place| self.to.columns[*place].name != "time");
        // In an ordinary table, a line without a timestamp is a row like any other.
        let is_optional = !self.table.is_series() && !lacks_place;
        let Some(place) = self.to.time().or(own).or(free).filter(|_| !is_optional) else {
            reader.time = None;
            return Ok(None);
        };
        if let Some(other) =
            (0..places.len()).find(|at| places[*at] == Some(place) && !parts.contains(at))
        {
            let (found, other) = (&reader.columns[parts[0]].name, &reader.columns[other].name);
            let message = format!("both \"{found}\" and \"{other}\" may be the time");
            return Err(Error::new(sqlstate::DUPLICATE_COLUMN, message)
                .hint(format!("use the option time={other}, or names='{other}='")));
        }
        parts.into_iter().for_each(|at| _ = places[at].get_or_insert(place));
        Ok(Some(place))
    }

    fn check_absent(&self, column: &Column, report: &mut Report) -> Result<()> {
        let name = &column.name;
        if self.to.is_listed || (column.kind == ColumnKind::Time && column.default.is_none()) {
            let error = Error::new(
                sqlstate::UNDEFINED_COLUMN,
                format!("the file has no column \"{name}\""),
            );
            return Err(Error { hint: report.warnings.pop(), ..error });
        }
        if column.kind == ColumnKind::Tag && column.default.is_none() {
            report.warn(format!(
                "the file has no column for the tag \"{name}\"; the option file_tag={name} or constants='{name}=…' fills it"
            ));
        }
        Ok(())
    }

    /// Refuses columns that have no place and may not be skipped. Returns those that must stay empty.
    fn check_unplaced(&self, reader: &mut Reader, places: &Places) -> Result<Vec<usize>> {
        let mut unnamed = Vec::new();
        for (at, column) in
            reader.columns.iter().enumerate().filter(|(at, _)| places[*at].is_none())
        {
            let (name, first) =
                (&column.name, reader.sample.front().map_or("", |row| row.text(at)));
            if column.renamed(&reader.report.options).is_some()
                || (self.to.is_listed && column.constant.is_none())
            {
                continue;
            }
            if column.heading.is_empty() && is_missing(first) {
                unnamed.push(at);
            } else if may_number_rows(name, at) && counts_rows(reader, at) {
                reader.report.note(format!("column {} numbers the rows, and is skipped", at + 1));
            } else {
                let names: Vec<&str> = reader.columns.iter().map(|column| &*column.name).collect();
                let error = self.to.unknown(name, &names, places);
                return Err(match column.constant {
                    Some(_) => error.hint(format!("add it with ALTER TABLE … ADD TAG {name}")),
                    None => error,
                });
            }
        }
        if places.iter().all(Option::is_none) {
            return Err(Error::new(
                sqlstate::UNDEFINED_COLUMN,
                "the file has no column to be loaded",
            ));
        }
        Ok(unnamed)
    }
}

fn counts_rows(reader: &Reader, column: usize) -> bool {
    let mut numbers = reader.sample.iter().map(|row| row.text(column).parse::<u64>().ok());
    let first = numbers.next().flatten();
    // A line between the rows may be a note.
    let second = numbers.flatten().next();
    first.is_some_and(|first| second.is_none() || second == first.checked_add(1))
}

impl TidyRows {
    /// Pushes the cells of the next row. Returns false if there is none, or none yet.
    pub(crate) fn next_row(&mut self, rows: &mut Rows, cells: &mut CellReader) -> Result<bool> {
        while let Some((time, row)) = self.reader.next_row()? {
            let Err(error) = self.push(time.unwrap_or_default(), &row, rows, cells) else {
                rows.note_repeat(cells);
                return Ok(true);
            };
            rows.drop_partial_row();
            self.reader.report.reject(error, row.line)?;
        }
        Ok(false)
    }

    pub(crate) fn report(&self) -> Report {
        let mut report = self.reader.report.clone();
        self.reader.time.iter().for_each(|time| time.reader.report(&mut report));
        report
    }

    fn push(
        &mut self,
        time: i64,
        row: &Row,
        rows: &mut Rows,
        cells: &mut CellReader,
    ) -> Result<()> {
        if let Some(at) = self.unnamed.iter().find(|at| !is_missing(row.text(**at))) {
            let error = Error::format(format!("column {} has a value, but no name", at + 1));
            return Err(error.needs(&format!("the option names='column_{}=' skips it", at + 1)));
        }
        cells.times.repeat = self.reader.time.as_ref().and_then(|time| time.reader.repeat);
        for at in 0..self.targets.len() {
            let pushed = match (self.targets[at].origin, &self.reader.time) {
                (Origin::Time, Some(own)) if self.targets[at].column.kind != ColumnKind::Time => {
                    rows.push(at, Cell::Text(&own.zone.local(time).to_rfc3339()), cells)
                }
                (Origin::Time, _) => rows.push(at, Cell::Time(time), cells),
                // The order of the rows tells a repeated hour apart, within one series.
                (Origin::Occurrence, _) if cells.times.repeat.is_some() => {
                    rows.push(at, Cell::I64(1), cells)
                }
                (Origin::Occurrence, _) => {
                    rows.push(at, Cell::I64(self.occurrence(time, row)), cells)
                }
                (Origin::Column(source), _) => self.value(at, source, row).and_then(|value| {
                    rows.push(at, value.as_deref().map_or(Cell::Null, Cell::Text), cells)
                }),
            };
            pushed.map_err(|error| error.in_column(&self.targets[at].column.name))?;
        }
        Ok(())
    }

    fn value<'a>(
        &mut self,
        at: usize,
        source: usize,
        row: &'a Row,
    ) -> Result<Option<std::borrow::Cow<'a, str>>> {
        let (target, text) = (&mut self.targets[at], row.text(source));
        let value = if target.wanted == FieldType::Text {
            let has_comma = row.commas.contains(&source);
            let text = row.cells[source].as_deref();
            text.map(|text| if has_comma { text.replace(',', ".").into() } else { text.into() })
        } else if is_missing(text) {
            if !text.is_empty() && !std::mem::replace(&mut target.has_told_of_mark, true) {
                self.reader.report.note(format!("\"{text}\" is read as a missing value"));
            }
            None
        } else {
            Some(self.reader.columns[source].values.read(text, target.wanted)?)
        };
        if value.is_none() && target.column.not_null {
            return Err(Error::null(&target.column.name));
        }
        Ok(value)
    }

    fn occurrence(&mut self, time: i64, row: &Row) -> i64 {
        let key = self.targets.iter().fold(hash_of(time), |key, target| match target.origin {
            Origin::Column(at) if target.column.kind == ColumnKind::Tag => {
                hash_of((key, row.text(at)))
            }
            _ => key,
        });
        if self.occurrences.len() >= OCCURRENCES_MAX {
            self.occurrences.clear();
        }
        *self.occurrences.entry(key).and_modify(|count| *count += 1).or_insert(1)
    }
}

fn type_of(column: &Column, table: &TableSchema) -> FieldType {
    let defined = table
        .definition()
        .and_then(|table| table.columns.iter().find(|own| own.name == column.name));
    let exact = defined.map(|own| &own.column_type).or(column.exact_type.as_ref());
    match (exact.map(ColumnType::narrow), column.declared, column.kind) {
        (Some(ColumnType::Timestamp | ColumnType::TimestampTz), ..) | (_, _, ColumnKind::Time) => {
            FieldType::Timestamp
        }
        (Some(ColumnType::Date), ..) | (_, Some(DeclaredType::Date), _) => FieldType::Date,
        (Some(ColumnType::Bool), ..) | (None, _, ColumnKind::Field(ValueType::Bool)) => {
            FieldType::Boolean
        }
        (Some(ColumnType::F32 | ColumnType::F64), ..)
        | (Some(ColumnType::Numeric(_) | ColumnType::FreeNumeric(_)), ..)
        | (None, _, ColumnKind::Field(ValueType::F64)) => FieldType::Double,
        (Some(exact), ..) if exact.is_integer() => FieldType::Integer,
        (_, Some(DeclaredType::Integer), _)
        | (None, _, ColumnKind::Field(ValueType::I64 | ValueType::U64)) => FieldType::Integer,
        _ => FieldType::Text,
    }
}
