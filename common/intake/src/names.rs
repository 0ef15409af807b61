//! Which column each name of a file means. A rule counts only if it gives exactly one pair.

use std::collections::{HashMap, HashSet};

use arrow::datatypes::{Field, Schema};
use model::calendar::Calendar;
use model::input_error::{Error, Result};
use model::{Column, ColumnKind};

use crate::clock::LocalClock;
use crate::folders::FolderValue;
use crate::numbers::is_digits;
use crate::options::Options;
use crate::report::Report;
use crate::sample::Sampled;

/// How many names an error lists.
const LISTED_MAX: usize = 20;
/// The words that name the two ends of a period.
const STARTS: [&str; 10] =
    ["from", "start", "begin", "starttime", "von", "beginn", "début", "debut", "desde", "van"];
const ENDS: [&str; 10] =
    ["to", "end", "until", "stop", "endtime", "bis", "ende", "fin", "hasta", "tot"];

/// The table that files are loaded into.
#[derive(Clone)]
pub struct Destination {
    /// Its name.
    pub table: String,
    /// The columns that may be loaded.
    pub columns: Vec<Column>,
    /// Whether the statement lists them. Other columns of a file are then skipped.
    pub is_listed: bool,
    /// Whether a row replaces another with the same time and tags.
    pub has_key: bool,
    /// What its times mean.
    pub calendar: Calendar,
    /// The zone of local times, if its clocks may go back.
    pub clock: Option<LocalClock>,
    /// What the folders of the file say; see [`Destination::of_file`].
    pub folders: Vec<FolderValue>,
    /// The folders that name a column, but do not fill it unless the statement lists it.
    pub unused_folders: Vec<FolderValue>,
}

/// For each column of a file, the index of the column it goes to.
pub type Places = Vec<Option<usize>>;

/// Returns a name in lower case, with `_` between its words.
pub fn folded(name: &str) -> String {
    let lower = name.to_lowercase();
    let words = lower.split(|c: char| c.is_whitespace() || "-._".contains(c));
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

/// Drops brackets at the end of a name, or a last word such as `%`, `°C` or `m/s`.
fn without_unit(name: &str) -> &str {
    let name = name.trim();
    let cut = match name.ends_with([')', ']', '）']) {
        true => name.rsplit_once(['(', '[', '（']),
        false => {
            name.rsplit_once(' ').filter(|(_, unit)| unit.contains(['%', '°', '/', 'µ', '²', '³']))
        }
    };
    cut.map_or(name, |(name, _)| name)
}

/// Pairs names with columns: by the option `names`, as written, in any case, without a unit.
pub(crate) fn pair(names: &[&str], columns: &[Field], options: &Options) -> Places {
    type Key = fn(&str) -> String;
    let letters: Key = |name| folded(name).replace(['_', '(', ')', '[', ']'], "");
    let rules: [(Key, Key); 4] = [
        (str::to_owned, str::to_owned),
        (folded, folded),
        (letters, letters),
        (|name| folded(without_unit(name)).replace('_', ""), letters),
    ];
    let given = |name: &&str| {
        let to = options.renamed(name).filter(|to| !to.is_empty())?;
        columns.iter().position(|column| column.name() == to)
    };
    let mut places: Places = names.iter().map(given).collect();
    let rule_count = if options.detects() || options.normalize_names { rules.len() } else { 1 };
    for (of_name, of_column) in &rules[..rule_count] {
        let mut groups: HashMap<String, [Vec<usize>; 2]> = HashMap::new();
        let mut is_taken = vec![false; columns.len()];
        for (at, name) in names.iter().enumerate() {
            match places[at] {
                Some(place) => is_taken[place] = true,
                None if options.renamed(name).is_some() => {}
                None => groups.entry(of_name(name)).or_default()[0].push(at),
            }
        }
        for (at, column) in columns.iter().enumerate().filter(|(at, _)| !is_taken[*at]) {
            groups.entry(of_column(column.name())).or_default()[1].push(at);
        }
        for [names, columns] in groups.values() {
            if let ([name], [column]) = (&names[..], &columns[..]) {
                places[*name] = Some(*column);
            }
        }
    }
    places
}

pub(crate) fn names_of(sample: &[Sampled]) -> Vec<&str> {
    sample.iter().map(|found| found.name.as_str()).collect()
}

/// Writes names for an error.
pub(crate) fn listed<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let mut quoted: Vec<_> =
        names.by_ref().take(LISTED_MAX).map(|name| format!("\"{name:.64}\"")).collect();
    quoted.extend(names.next().map(|_| "...".to_owned()));
    quoted.join(", ")
}

/// Leaves out a column of the file that says nothing of its own.
pub(crate) fn skip(name: &str, report: &mut Report) {
    report.options.names.push((name.trim().to_owned(), String::new()));
    report.notices.push(format!("\"{name}\" is skipped"));
}

fn only(mut found: impl Iterator<Item = usize>) -> Option<usize> {
    found.next().filter(|_| found.next().is_none())
}

impl Destination {
    /// Finds the places of the columns of a Parquet or Avro file.
    ///
    /// # Errors
    /// 42703 for a name that no column has, and for a listed column that the file lacks.
    pub fn place_schema(&self, schema: &Schema, report: &mut Report) -> Result<Places> {
        let sample = schema.fields().iter().map(|field| Sampled {
            data_type: Some(field.data_type().clone()),
            ..Sampled::named(field.name())
        });
        let sample: Vec<_> = sample.collect();
        let mut places = self.pair(&sample, &report.options)?;
        self.find_time(&sample, &mut places, report);
        self.check(&sample, &places, report)?;
        if self.is_listed
            && let Some(name) = self.missing(&places).next()
        {
            return Err(Error::new("42703", format!("the file has no column \"{name}\"")));
        }
        Ok(places)
    }

    pub(crate) fn fields(&self) -> Vec<Field> {
        self.columns.iter().map(Column::arrow).collect()
    }

    pub(crate) fn time(&self) -> Option<usize> {
        self.columns.iter().position(|column| column.kind == ColumnKind::Time)
    }

    pub(crate) fn pair(&self, sample: &[Sampled], options: &Options) -> Result<Places> {
        let is_known = |to: &str| to.is_empty() || self.columns.iter().any(|one| one.name == to);
        if let Some((_, to)) = options.names.iter().find(|(_, to)| !is_known(to)) {
            let message =
                format!("the option names refers to \"{to}\", which is not a column to be loaded");
            return Err(Error::new("42703", message));
        }
        Ok(pair(&names_of(sample), &self.fields(), options))
    }

    /// Finds a date and a time of day in two columns, and gives both the place of the time. Returns the date's index.
    pub(crate) fn join_date(
        &self,
        sample: &[Sampled],
        rows: &[Vec<String>],
        places: &mut Places,
        report: &mut Report,
    ) -> Option<usize> {
        let (time, parse) =
            (self.time().filter(|_| report.options.detects())?, &self.calendar.parse);
        let open = || {
            (0..sample.len()).filter(|at| match places[*at] {
                Some(place) => place == time,
                None => report.options.renamed(&sample[*at].name).is_none(),
            })
        };
        let clocks: Vec<usize> = open().filter(|at| sample[*at].has_times_of_day(parse)).collect();
        let is_date =
            |found: &Sampled| found.all(|value| !value.contains(':')) && found.has_times(parse);
        let dates: Vec<usize> = open().filter(|at| is_date(&sample[*at])).collect();
        let placed = |all: &[usize]| only(all.iter().copied().filter(|at| places[*at].is_some()));
        let date = only(dates.iter().copied()).or_else(|| placed(&dates))?;
        let named = |words: [&str; 10]| {
            let is_named =
                |at: &usize| folded(&sample[*at].name).split('_').any(|word| words.contains(&word));
            only(clocks.iter().copied().filter(is_named))
        };
        let is_tag = |at: &usize| {
            places[*at].is_some_and(|place| self.columns[place].kind == ColumnKind::Tag)
        };
        let key: Vec<usize> = (0..sample.len()).filter(is_tag).chain([date]).collect();
        let count_keys = |clock: Option<usize>| {
            let keys =
                rows.iter().map(|row| key.iter().chain(&clock).map(|at| &row[*at]).collect());
            keys.collect::<HashSet<Vec<&String>>>().len()
        };
        let days = count_keys(None);
        let repeats_dates = days < rows.len();
        // With one row a day for each series, apart from corrections, the date is the time.
        let saves_rows = |start: &usize| {
            self.has_key && repeats_dates && count_keys(Some(*start)) * 2 >= days * 3
        };
        let clock = only(clocks.iter().copied()).or_else(|| placed(&clocks));
        let clock = clock.or_else(|| named(STARTS).filter(saves_rows));
        let first = &sample[date].name;
        let Some(clock) = clock else {
            let other = &sample[*clocks.first().filter(|_| repeats_dates)?].name;
            report.notices.push(format!(
                "several columns hold times of day; the option names = '{first}=time, {other}=time' adds one to the date"
            ));
            return None;
        };
        if places[clock].is_none() && places.contains(&Some(time)) {
            return None;
        }
        (places[clock], places[date]) = (Some(time), Some(time));
        let second = &sample[clock].name;
        report.notices.push(format!("\"{first}\" and \"{second}\" are read together as the time"));
        if let Some(end) = named(ENDS).filter(|end| places[*end].is_none()) {
            skip(&sample[end].name, report);
        }
        Some(date)
    }

    /// Gives the time to the only unplaced column that holds times, if no name matched it.
    pub(crate) fn find_time(&self, sample: &[Sampled], places: &mut Places, report: &mut Report) {
        let (time, options) = (self.time(), &report.options);
        if time.is_none() || places.contains(&time) || !options.detects() {
            return;
        }
        let open = (0..sample.len())
            .filter(|at| places[*at].is_none() && options.renamed(&sample[*at].name).is_none());
        if let Some(at) = only(open.filter(|at| sample[*at].has_times(&self.calendar.parse))) {
            places[at] = time;
            report.notices.push(format!("\"{}\" is read as the time", sample[at].name));
        }
    }

    /// Reports the places, and refuses names that have none and may not be skipped.
    pub(crate) fn check(
        &self,
        sample: &[Sampled],
        places: &Places,
        report: &mut Report,
    ) -> Result<()> {
        self.describe(sample, places, report);
        let skips_others = self.is_listed && self.missing(places).next().is_none();
        for (at, found) in sample.iter().enumerate().filter(|(at, _)| places[*at].is_none()) {
            if skips_others || report.options.renamed(&found.name).is_some() {
                continue;
            }
            let is_filler = match &found.data_type {
                Some(data_type) => data_type.is_integer(),
                None => found.values.is_empty() || (at == 0 && found.all(is_digits)),
            };
            if found.is_unnamed() && is_filler && report.options.detects() {
                report.notices.push(format!("column {} has no name and is skipped", at + 1));
                continue;
            }
            if self.columns.iter().any(|one| one.name == found.name) {
                let message = format!("column \"{}\" specified more than once", found.name);
                return Err(Error::new("42701", message));
            }
            return Err(self.unknown(&found.name, &names_of(sample), places));
        }
        if places.iter().all(Option::is_none) {
            return Err(Error::new("42703", "the file has no column to be loaded"));
        }
        Ok(())
    }

    pub(crate) fn describe(&self, sample: &[Sampled], places: &Places, report: &mut Report) {
        let columns = places.iter().map(|place| place.map(|at| self.columns[at].name.clone()));
        report.columns = sample.iter().map(|found| found.name.clone()).zip(columns).collect();
        report.columns.extend(self.folder_values(places).map(|folder| {
            (format!("{}=", folder.name), Some(self.columns[folder.place].name.clone()))
        }));
        self.report_folders(|place| !places.contains(&Some(place)), report);
    }

    /// Returns the error of a name that has no place.
    pub(crate) fn unknown(&self, name: &str, names: &[&str], places: &Places) -> Error {
        let missing = self.missing(places).next();
        let message = match missing.filter(|_| self.is_listed) {
            Some(missing) => format!("the file has no column \"{missing}\""),
            None => format!("column \"{name:.255}\" of relation \"{}\" does not exist", self.table),
        };
        let skip = format!("names = '{name:.255}=' skips it");
        Error::new("42703", message).hint(match missing {
            None => format!("add the column to the table, or the option {skip}"),
            Some(first) => format!(
                "the file has {} and lacks {}; the option names = '{name:.255}={first}' maps a name, {skip}",
                listed(names.iter().copied()),
                listed(self.missing(places)),
            ),
        })
    }

    pub(crate) fn missing<'a>(&'a self, places: &'a Places) -> impl Iterator<Item = &'a str> {
        let is_given = |at: usize| {
            places.contains(&Some(at)) || self.folders.iter().any(|folder| folder.place == at)
        };
        let missing = self.columns.iter().enumerate().filter(move |(at, _)| !is_given(*at));
        missing.map(|(_, column)| column.name.as_str())
    }
}
