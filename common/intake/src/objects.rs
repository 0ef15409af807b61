//! Reads rows of a table from JSON objects, each of which may have other keys.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use arrow::datatypes::{DataType, Field};
use foldhash::fast::RandomState;
use model::ColumnKind;
use model::input_error::{Error, Result};

use crate::binary::is_text;
use crate::cells::{Cell, CellReader, text};
use crate::input::Input;
use crate::json::{JsonRecords, KEYS_MAX, Kind, Member, Nesting};
use crate::names::{Destination, Places, pair};
use crate::options::Options;
use crate::report::Report;
use crate::rows::Rows;
use crate::sample::{SAMPLE_ROWS, Sampled, detect_numbers};
use crate::times::Source;

/// The longest key whose column is remembered.
const KEY_BYTES_MAX: usize = 1_024;

/// Objects with their members by column.
pub(crate) struct PlacedObjects {
    pub(crate) records: JsonRecords,
    columns: Vec<Field>,
    /// The column of each key seen so far.
    places: HashMap<String, Option<usize>, RandomState>,
    /// The column that each last part of a skipped path would mean.
    ends: HashMap<String, Option<usize>, RandomState>,
    /// For each column its member in the current object.
    members: Places,
    /// A member of the current object that has no column, and is not skipped by an option.
    unknown: Option<usize>,
    /// For each column the value that the file's folders give it.
    constants: Vec<Option<String>>,
}

impl PlacedObjects {
    pub(crate) fn new(
        records: JsonRecords,
        columns: Vec<Field>,
        sample: &[Sampled],
        places: &Places,
    ) -> Self {
        let known = sample.iter().zip(places).filter(|(_, place)| place.is_some());
        let places = known.map(|(found, place)| (found.name.clone(), *place)).collect();
        let (members, constants) = (vec![None; columns.len()], vec![None; columns.len()]);
        let ends = HashMap::default();
        Self { records, members, columns, places, ends, unknown: None, constants }
    }

    /// Returns the first key of the current object that has no column.
    pub(crate) fn unknown_key(&self) -> Option<&str> {
        self.unknown.map(|at| &self.records.text[self.records.members[at].key.clone()])
    }

    pub(crate) fn advance(&mut self, options: &Options) -> Result<bool> {
        if !self.records.advance()? {
            return Ok(false);
        }
        self.members.fill(None);
        self.unknown = None;
        let key_of = |at: usize| &self.records.text[self.records.members[at].key.clone()];
        for at in 0..self.records.members.len() {
            let key = key_of(at);
            let place = self.places.get(key).copied().unwrap_or_else(|| {
                // A column that has a key already takes only its name in another case, and not beside that key.
                let is_path = self.records.nesting.is_some() && options.renamed(key).is_none();
                let by_end = || {
                    pair(
                        &[last_part(key).filter(|_| is_path && options.detects())?],
                        &self.columns,
                        options,
                    )[0]
                };
                let place =
                    pair(&[key], &self.columns, options)[0].or_else(by_end).filter(|place| {
                        let name = self.columns[*place].name();
                        let is_present =
                            (0..self.records.members.len()).any(|other| key_of(other) == name);
                        let is_free = !self.places.values().any(|other| *other == Some(*place));
                        options.renamed(key).is_some()
                            || key == name
                            || (!is_present && (is_free || key.eq_ignore_ascii_case(name)))
                    });
                if self.places.len() < KEYS_MAX && key.len() <= KEY_BYTES_MAX {
                    self.places.insert(key.to_owned(), place);
                }
                place
            });
            let Some(place) = place else {
                // A null within an object may stand for an object, whose members have columns.
                let is_null_path = self.records.nesting.is_some()
                    && self.records.members[at].kind == Kind::Null
                    && key.contains('.');
                if !is_null_path && options.renamed(key).is_none() {
                    self.unknown.get_or_insert(at);
                }
                continue;
            };
            if let Some(other) =
                self.members[place].replace(at).map(key_of).filter(|other| *other != key)
            {
                let message = format!("keys \"{other}\" and \"{key}\" mean the same column");
                return Err(Error::new("42701", message)
                    .hint(format!("the option names = '{key}=' skips one")));
            }
        }
        Ok(true)
    }

    /// Returns a warning if `f.kwh` is skipped in an object that has no other value for the column `kwh`.
    fn doubtful_path(&mut self, options: &Options) -> Option<String> {
        let Self { records, columns, places, ends, members, constants, .. } = self;
        let is_absent = |place: &usize| members[*place].is_none() && constants[*place].is_none();
        if !(0..columns.len()).any(|place| is_absent(&place)) {
            return None;
        }
        for (at, member) in records.members.iter().enumerate() {
            let key = &records.text[member.key.clone()];
            let is_path = records.nesting.is_some() && key.contains('.');
            let may_hide = member.kind == Kind::Nested || (is_path && member.kind != Kind::Null);
            let is_placed =
                || places.get(key).map_or_else(|| members.contains(&Some(at)), Option::is_some);
            if !may_hide || is_placed() || options.renamed(key).is_some() {
                continue;
            }
            let paths = records.paths_within(member);
            let paths = paths.iter().map(String::as_str).chain(is_path.then_some(key));
            for path in paths.filter(|path| !is_skipped(path, options)) {
                let end = last_part(path).unwrap_or(path);
                let place = ends.get(end).copied().unwrap_or_else(|| {
                    let place = pair(&[end], columns, options)[0];
                    if ends.len() < KEYS_MAX && end.len() <= KEY_BYTES_MAX {
                        ends.insert(end.to_owned(), place);
                    }
                    place
                });
                if let Some(place) = place.filter(is_absent) {
                    let column = columns[place].name();
                    return Some(format!(
                        "\"{path:.255}\" is skipped, but may mean column \"{column}\": the option \
                         names = '{path:.255}={column}' loads it, names = '{path:.255}=' skips it silently"
                    ));
                }
            }
        }
        None
    }

    fn member(&self, column: usize) -> Option<&Member> {
        self.members[column].map(|at| &self.records.members[at])
    }

    pub(crate) fn cell(&self, column: usize, options: &Options) -> Cell<'_> {
        match self.member(column).map(|member| self.records.cell(member)) {
            Some(Cell::Text(text)) if options.null.as_deref() == Some(text) => Cell::Null,
            Some(cell) => cell,
            None => self.constants[column].as_deref().map_or(Cell::Null, Cell::Text),
        }
    }
}

/// Reads one JSON file.
pub struct Objects {
    objects: PlacedObjects,
    to: Destination,
    /// For each column whether the current row writes it.
    written: Vec<bool>,
    /// See [`Objects::read_as_texts`].
    arrays: Option<Vec<bool>>,
    reader: CellReader,
    report: Report,
    /// The warning about the first skipped member that may mean a column.
    doubt: Option<String>,
}

impl Objects {
    /// Begins a file, of which `input` holds a sample. Findings go to the report, also if it fails.
    ///
    /// # Errors
    /// Keys that do not fit the table, or a file that is not JSON.
    pub fn new(input: Input, to: &Destination, report: &mut Report) -> Result<Self> {
        let mut records = JsonRecords::new(input);
        let mut sample = records.sample(SAMPLE_ROWS)?;
        let mut places = to.pair(&sample, &report.options)?;
        let notice_count = report.notices.len();
        to.find_time(&sample, &mut places, report);
        records.nesting = nesting(&sample, &places, to, &report.options);
        if records.nesting.is_some() {
            let time = places.iter().position(|place| place.is_some() && *place == to.time());
            let time = time.map(|at| sample[at].name.clone());
            sample = records.sample(SAMPLE_ROWS)?;
            places = place_paths(&sample, time.as_deref(), to, &report.options)?;
            let is_kept = |(found, place): (&Sampled, &Option<usize>)| {
                time.as_ref() == Some(&found.name) && *place == to.time()
            };
            if !sample.iter().zip(&places).any(is_kept) {
                report.notices.truncate(notice_count);
            }
            to.find_time(&sample, &mut places, report);
        }
        to.describe(&sample, &places, report);
        if to.is_listed && !sample.is_empty() {
            to.check(&sample, &places, report)?;
        }
        let fields = to.fields();
        detect_numbers(&sample, &places, &fields, &mut report.options);
        let mut reader = CellReader::new(to.calendar.clone(), Source::File, &report.options);
        reader.times.watch(to.clock.clone());
        if reader.times.lacks_order() {
            let time = places.iter().position(|place| place.is_some() && *place == to.time());
            reader.times.order = time.and_then(|at| sample[at].date_order());
        }
        let written = vec![false; fields.len()];
        let mut objects = PlacedObjects::new(records, fields, &sample, &places);
        for folder in to.folder_values(&places) {
            objects.constants[folder.place].clone_from(&folder.value);
        }
        Ok(Self {
            objects,
            to: to.clone(),
            written,
            arrays: None,
            reader,
            report: report.clone(),
            doubt: None,
        })
    }

    /// Reads for an ordinary table, whose columns are all texts here: numbers, objects and lists stay as they are written,
    /// and a missing key is NULL unless its column has a default. `arrays` tells the columns whose lists become arrays of SQL.
    pub fn read_as_texts(&mut self, arrays: Vec<bool>) {
        self.arrays = Some(arrays);
    }

    /// Returns where the bytes go.
    pub fn input(&mut self) -> &mut Input {
        &mut self.objects.records.input
    }

    /// Returns the line on which the current object begins.
    pub fn line(&self) -> u64 {
        self.objects.records.line
    }

    /// Returns how the file was read so far.
    pub fn report(&self) -> Report {
        let mut report = self.report.clone();
        self.reader.times.report(&mut report);
        report.warnings.extend(self.doubt.clone());
        report
    }

    /// Reads the next object. Returns false if there is none, or none yet.
    ///
    /// # Errors
    /// Invalid JSON, or a key that no column has.
    pub fn advance(&mut self) -> Result<bool> {
        if !self
            .objects
            .advance(&self.report.options)
            .map_err(|error| error.on_line(self.line()))?
        {
            return Ok(false);
        }
        if self.to.is_listed
            && self.objects.unknown.is_some()
            && self.doubt.is_none()
            && self.report.options.detects()
        {
            let doubt = self.objects.doubtful_path(&self.report.options);
            self.doubt = doubt.map(|doubt| format!("line {}: {doubt}", self.line()));
        }
        let PlacedObjects { records, members, unknown, constants, .. } = &self.objects;
        if let Some(at) = unknown.filter(|_| !self.to.is_listed) {
            let keys: Vec<_> =
                records.members.iter().map(|one| &records.text[one.key.clone()]).collect();
            let places = members.iter().enumerate().map(|(place, member)| member.and(Some(place)));
            return Err(self.to.unknown(keys[at], &keys, &places.collect()).on_line(records.line));
        }
        for (at, (written, column)) in self.written.iter_mut().zip(&self.to.columns).enumerate() {
            let is_given = members[at].is_some() || constants[at].is_some();
            let is_always = self.arrays.is_some() || !matches!(column.kind, ColumnKind::Field(_));
            *written = is_given || (is_always && column.default.is_none());
        }
        Ok(true)
    }

    /// Returns for each column of the destination whether the current row writes it.
    pub fn written(&self) -> &[bool] {
        &self.written
    }

    /// Returns a hash of the time and the tags of the current row.
    pub fn key_hash(&mut self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for (at, column) in self.to.columns.iter().enumerate() {
            match (column.kind, self.objects.cell(at, &self.report.options)) {
                (ColumnKind::Field(_), _) | (_, Cell::Null) => {}
                (ColumnKind::Time, cell) => self.reader.times.read(cell).ok().hash(&mut hasher),
                (ColumnKind::Tag, cell) => text(cell).ok().hash(&mut hasher),
            }
        }
        hasher.finish()
    }

    /// Pushes the cells of the current row, which the caller ends. Returns false if the row is skipped.
    ///
    /// # Errors
    /// An invalid value, with its column and line.
    pub fn push(&mut self, rows: &mut Rows) -> Result<bool> {
        let Err(error) = self.push_cells(rows) else {
            if self.to.time().is_some_and(|time| self.written[time]) {
                rows.note_repeat(&self.reader);
            }
            return Ok(true);
        };
        rows.drop_partial_row();
        let line = self.line();
        self.report.reject(error, line).map(|()| false).map_err(|error| error.on_line(line))
    }

    fn push_cells(&mut self, rows: &mut Rows) -> Result<()> {
        let written = self.to.columns.iter().enumerate().filter(|(place, _)| self.written[*place]);
        for (at, (place, column)) in written.enumerate() {
            let is_nested = self.objects.member(place).is_some_and(|one| one.kind == Kind::Nested);
            let is_verbatim = self.arrays.is_some() || column.exact_type.is_some();
            let is_array = self.arrays.as_ref().is_some_and(|all| all[place])
                || matches!(column.exact_type, Some(model::ordinary::ColumnType::Array(_)));
            if is_nested && !is_verbatim {
                let message = format!("column \"{}\" holds an object or a list", column.name);
                return Err(Error::new("42804", message));
            }
            let pushed = match self.objects.cell(place, &self.report.options) {
                Cell::Null if column.not_null => return Err(Error::null(&column.name)),
                Cell::Text(list) if is_nested && is_array => {
                    let array = array_literal(list);
                    rows.push(at, Cell::Text(array.as_deref().unwrap_or(list)), &mut self.reader)
                }
                Cell::Number(digits) if is_verbatim => {
                    rows.push(at, Cell::Text(digits), &mut self.reader)
                }
                // 1.50 and 1.5 are the same tag.
                Cell::Number(digits) if is_text(column) && digits.contains(['.', 'e', 'E']) => {
                    let number = digits.parse::<serde_json::Number>().map(|one| one.to_string());
                    rows.push(at, Cell::Text(number.as_deref().unwrap_or(digits)), &mut self.reader)
                }
                cell => rows.push(at, cell, &mut self.reader),
            };
            pushed.map_err(|error| error.in_column(&column.name))?;
        }
        Ok(())
    }
}

/// Returns which objects within rows are taken apart: those without a column, if columns still need a key,
/// and those into which the option `names` has a path.
fn nesting(
    sample: &[Sampled],
    places: &Places,
    to: &Destination,
    options: &Options,
) -> Option<Nesting> {
    let is_parent = |(found, place): &(&Sampled, &Option<usize>)| {
        let has_objects = found.data_type.as_ref().is_some_and(DataType::is_nested);
        has_objects && place.is_none() && options.renamed(&found.name).is_none()
    };
    let parents = sample.iter().zip(places).filter(is_parent).map(|(found, _)| found.name.clone());
    let paths = options.names.iter().map(|(path, _)| path.as_str());
    let named = paths
        .filter(|path| sample.iter().all(|found| found.name.trim() != *path))
        .flat_map(|path| path.match_indices('.').map(|(at, _)| &path[..at]))
        .filter(|key| options.renamed(key).is_none());
    let parents = parents.chain(named.map(str::to_owned));
    let whole = options.names.iter().map(|(path, _)| path.clone());
    let nesting = Nesting { parents: parents.collect(), whole: whole.collect(), takes_all: false };
    let is_needed =
        to.missing(places).next().is_some() || nesting.whole.iter().any(|path| path.contains('.'));
    (is_needed && !nesting.parents.is_empty()).then_some(nesting)
}

/// Places keys and paths by their names, then paths by their last parts. `time` is the key that
/// was found for the time before objects were taken apart.
fn place_paths(
    sample: &[Sampled],
    time: Option<&str>,
    to: &Destination,
    options: &Options,
) -> Result<Places> {
    let mut places = to.pair(sample, options)?;
    let guess = sample.iter().position(|found| Some(found.name.as_str()) == time);
    let guess = guess.filter(|_| !places.contains(&to.time()));
    if let Some(at) = guess {
        places[at] = to.time();
    }
    let is_open =
        |at: &usize| places[*at].is_none() && options.renamed(&sample[*at].name).is_none();
    let open = (0..sample.len()).filter(is_open).filter(|_| options.detects());
    let (paths, ends): (Vec<usize>, Vec<&str>) =
        open.filter_map(|at| Some((at, last_part(&sample[at].name)?))).unzip();
    for (at, place) in paths.into_iter().zip(pair(&ends, &to.fields(), options)) {
        // Under this name, numbers count as times too.
        let as_times = || Sampled { name: "timestamp".to_owned(), ..sample[at].clone() };
        if let (Some(guess), Some(column)) = (guess, place.filter(|_| place == to.time()))
            && as_times().has_times(&to.calendar.parse)
        {
            let (key, path, column) =
                (&sample[guess].name, &sample[at].name, &to.columns[column].name);
            let message = format!("both \"{key}\" and \"{path}\" may be the time");
            return Err(Error::new("42701", message).hint(format!(
                "the option names = '{path}={column}' or names = '{key}={column}' chooses one"
            )));
        }
        if !places.contains(&place) {
            places[at] = place;
        }
    }
    Ok(places)
}

/// Returns whether the option `names` skips a path, or an object on it.
fn is_skipped(path: &str, options: &Options) -> bool {
    let mut ends = path.match_indices('.').map(|(at, _)| at).chain([path.len()]);
    ends.any(|end| options.renamed(&path[..end]) == Some(""))
}

fn last_part(path: &str) -> Option<&str> {
    path.rsplit_once('.').map(|(_, last)| last)
}

/// Writes a list of JSON as SQL writes an array.
pub fn array_literal(list: &str) -> Option<String> {
    let element = |value: serde_json::Value| {
        let text = match value {
            serde_json::Value::Null => return "NULL".to_owned(),
            serde_json::Value::String(text) => text,
            other => other.to_string(),
        };
        format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
    };
    let elements: Vec<serde_json::Value> = serde_json::from_str(list).ok()?;
    Some(format!("{{{}}}", elements.into_iter().map(element).collect::<Vec<_>>().join(",")))
}
