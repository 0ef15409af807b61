//! Designs a table for the rows of a file: plain names, types that hold all values, and a key.

use std::collections::HashSet;

use model::input_error::{Error, Result};
use model::sqlstate;
use serde_json::{Value, json};

use super::fields::{FieldType, is_missing, is_word};
use super::headings::{
    IDENTITY_WORDS, LABEL_WORDS, OCCURRENCE, STATE_WORDS, has_word, is_among, may_number_rows,
    unused,
};
use super::key::{self, Candidate, Claim, hash_of};
use super::time::NO_TIME;
use super::units::Unit;
use super::unpivot::has_periods;
use super::zones::BY_FILE;
use super::{FileColumn, Reader, column_named};
use crate::input::Input;
use crate::report::Report;
use crate::sample::is_number;

/// How many rows are shown, and how many characters of a value.
pub const SHOWN_ROWS_MAX: usize = 20;
pub const SHOWN_CHARS_MAX: usize = 200;
/// How many times and values are kept to check the key. Beyond them, a load warns of replaced rows.
const HASHES_MAX: usize = 4_000_000;
const TAG_BYTES_MAX: usize = 128;
/// A double holds all integers of so many digits.
const EXACT_DIGITS_MAX: usize = 15;
/// How many words are proposed for the option `null`.
const WORDS_MAX: usize = 4;
/// Numbers that usually stand for a missing value.
const SENTINELS: [f64; 7] = [-999.0, -9_999.0, -99_999.0, -99.99, -999.9, -999.99, 9_999.9];

/// A table for a file.
#[derive(Clone, Debug, Default)]
pub struct Design {
    /// The columns of the file in its order, then those that are added.
    pub columns: Vec<DesignColumn>,
    /// Whether the time and the tags are its key.
    pub has_key: bool,
    /// Whether the file must be loaded with the option `tidy`.
    pub is_tidy: bool,
    /// The first rows.
    pub rows: Vec<Vec<Option<String>>>,
    /// How many rows the design rests on.
    pub examined_rows: usize,
    /// What was chosen, in one line.
    pub reason: String,
    /// What is doubtful about the table. A load repeats only the warnings of `report`.
    pub doubts: Vec<String>,
    pub report: Report,
}

/// A column of a file, and what is proposed for it.
#[derive(Clone, Debug)]
pub struct DesignColumn {
    /// Its heading in the file.
    pub source: String,
    /// Its name in options.
    pub id: String,
    /// Its name in the table.
    pub name: String,
    pub sql_type: &'static str,
    pub role: Role,
    /// Its heading and unit, if they say more than its name.
    pub comment: Option<String>,
}

/// What a column of a file becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The time, or a part of it.
    Time,
    Tag,
    /// A field, or a column of an ordinary table.
    Field,
    Skip,
}

/// Gathers what the rows of a file are like.
pub struct Survey {
    reader: Reader,
    columns: Vec<ColumnSurvey>,
    times: Vec<u64>,
    hash_count: usize,
    design: Design,
}

#[derive(Clone, Default)]
struct ColumnSurvey {
    found: Option<FieldType>,
    value_count: usize,
    number_count: usize,
    /// The first value that is no number.
    odd: Option<String>,
    /// The first values that may stand for a missing number.
    words: Vec<String>,
    /// The first unit after a number, and how many values have it with any prefix.
    unit: Option<(Unit, usize)>,
    /// The first of those values that has another prefix.
    rescaled: Option<String>,
    sentinel: Option<f64>,
    has_mark: bool,
    longest: usize,
    last_integer: Option<i64>,
    /// Whether an integer was not the one before it plus one.
    has_jump: bool,
    /// Bit `n` is set if a value is written as `n.9` is, and if one is written `n.10`.
    short_versions: u64,
    tenth_versions: u64,
    /// A hash for each row, as long as it may be a tag.
    hashes: Vec<u64>,
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Self::Time => "time",
            Self::Tag => "tag",
            Self::Field => "field",
            Self::Skip => "skip",
        }
    }
}

impl Design {
    /// Returns the columns of the table: the time once, then the others.
    pub fn stored(&self) -> impl Iterator<Item = &DesignColumn> {
        let others =
            self.columns.iter().filter(|column| matches!(column.role, Role::Tag | Role::Field));
        self.with_role(Role::Time).take(1).chain(others)
    }

    pub fn with_role(&self, role: Role) -> impl Iterator<Item = &DesignColumn> {
        self.columns.iter().filter(move |column| column.role == role)
    }

    /// Returns what follows `USING`.
    pub fn storage(&self) -> &'static str {
        let has_time = self.with_role(Role::Time).next().is_some();
        if has_time && self.stored().count() > 1 { "series" } else { "heap" }
    }

    /// Returns the warning that no time was found. A load into the table cannot repeat it.
    pub fn missing_time(&self) -> Option<&String> {
        self.report.warnings.iter().find(|warning| warning.starts_with(NO_TIME))
    }

    /// Reads the table and the doubts of what [`Design::to_json`] wrote.
    pub fn from_json(json: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let column = |json: &Value| {
            Some(DesignColumn {
                source: text(&json["source"])?,
                id: text(&json["id"])?,
                name: text(&json["name"])?,
                sql_type: FieldType::ALL
                    .map(FieldType::sql)
                    .into_iter()
                    .find(|sql| json["type"] == *sql)?,
                role: [Role::Time, Role::Tag, Role::Field, Role::Skip]
                    .into_iter()
                    .find(|role| json["role"] == role.name())?,
                comment: text(&json["comment"]),
            })
        };
        Some(Self {
            columns: json["columns"].as_array()?.iter().map(column).collect::<Option<_>>()?,
            has_key: json["has_key"].as_bool()?,
            reason: text(&json["reason"])?,
            doubts: json["doubts"].as_array()?.iter().filter_map(text).collect(),
            ..Self::default()
        })
    }

    /// Returns the `preview` of docs/reference/http.md.
    pub fn to_json(&self) -> Value {
        let column = |DesignColumn { source, id, name, sql_type, role, comment }: &DesignColumn| {
            let role = role.name();
            json!({ "source": source, "id": id, "name": name, "type": sql_type, "role": role, "comment": comment })
        };
        let detected = self.report.options.detectable().into_iter();
        json!({
            "columns": self.columns.iter().map(column).collect::<Vec<_>>(),
            "has_key": self.has_key,
            "tidy": self.is_tidy,
            "rows": self.rows,
            "examined_rows": self.examined_rows,
            "reason": self.reason,
            "detected": Value::from_iter(detected.filter(|(name, _)| *name != "union_by_name")),
            "doubts": self.report.warnings.iter().chain(&self.doubts).collect::<Vec<_>>(),
            "notices": self.report.notices,
        })
    }

    /// Returns the warning for a table that was made without the option `tidy`, if this one is better.
    pub fn advice(&self, literal: &Self) -> Option<String> {
        let of_role = |design: &Self, role| {
            let sources =
                design.with_role(role).map(|one| super::headings::plain_name(&one.source));
            sources.collect::<HashSet<_>>()
        };
        let other = |own: &DesignColumn| literal.stored().find(|other| other.name == own.name);
        let is_typed = |own: &DesignColumn| {
            own.sql_type != "TEXT" && other(own).is_some_and(|other| other.sql_type == "TEXT")
        };
        let is_label = |own: &DesignColumn| {
            own.sql_type == "TEXT"
                && other(own).is_some_and(|other| other.sql_type == FieldType::Double.sql())
        };
        let gains = [
            (of_role(self, Role::Time) != of_role(literal, Role::Time), "another time"),
            (
                self.report.notices.iter().any(|notice| notice.ends_with(BY_FILE)),
                "times in the zone that the file names",
            ),
            (self.stored().any(is_typed), "numbers or times instead of strings"),
            (self.stored().any(is_label), "labels such as 1.10 instead of numbers"),
            (self.stored().any(|own| other(own).is_none()), "plain names"),
            (of_role(self, Role::Tag) != of_role(literal, Role::Tag), "other tags"),
            (self.has_key && !literal.has_key, "a key, so that a second export doubles no rows"),
        ];
        let gains: Vec<&str> = gains.into_iter().filter(|gain| gain.0).map(|gain| gain.1).collect();
        (!gains.is_empty())
            .then(|| format!("the option tidy=true gives {} ({})", gains.join("; "), self.reason))
    }
}

impl Survey {
    pub fn new(reader: Reader) -> Self {
        let columns = vec![ColumnSurvey::default(); reader.columns.len()];
        let design = Design { is_tidy: true, ..Design::default() };
        Self { reader, columns, times: Vec::new(), hash_count: 0, design }
    }

    /// Returns where the bytes go.
    pub fn input(&mut self) -> &mut Input {
        self.reader.input()
    }

    /// Reads the rows that have arrived.
    ///
    /// # Errors
    /// A row that no table could take, with its line.
    pub fn read(&mut self) -> Result<()> {
        loop {
            let row =
                self.reader.next_row().map_err(|error| match error.message.contains(", line ") {
                    true => error,
                    false => error.on_line(self.reader.line),
                });
            let Some((time, row)) = row? else { return Ok(()) };
            let checks_key = time.is_some() && self.hash_count < HASHES_MAX;
            for (at, survey) in self.columns.iter_mut().enumerate() {
                if self.reader.is_of_time(at) {
                    continue;
                }
                survey.add(row.text(at), &mut self.reader.columns[at]);
                let may_be_tag = survey.found != Some(FieldType::Double)
                    || self.reader.report.options.tidy.tags.is_some()
                    || self.reader.source.tags().is_some_and(|tags| tags.contains(&at));
                if checks_key && (may_be_tag || self.reader.columns[at].constant.is_some()) {
                    survey.hashes.push(hash_of(row.text(at)));
                    self.hash_count += 1;
                }
            }
            if let Some(time) = time.filter(|_| checks_key) {
                self.add_time(time);
            }
            if self.design.rows.len() < SHOWN_ROWS_MAX {
                let shown =
                    |cell: &Option<String>| Some(format!("{:.SHOWN_CHARS_MAX$}", cell.as_ref()?));
                self.design.rows.push(row.cells.iter().map(shown).collect());
            }
            self.design.examined_rows += 1;
        }
    }

    fn add_time(&mut self, time: i64) {
        // The load tells the two hours apart when clocks go back.
        let is_twice = self.reader.time.as_ref().is_some_and(|time| time.reader.repeat.is_some());
        self.times.push(hash_of((time, is_twice.then_some(self.times.len()))));
        self.hash_count += 1;
    }

    /// Returns the table for the rows that were read.
    ///
    /// # Errors
    /// A file without rows, or tags that it does not have.
    pub fn finish(mut self) -> Result<Design> {
        let mut design = std::mem::take(&mut self.design);
        if design.examined_rows == 0 || self.columns.is_empty() {
            return Err(Error::format("there are no rows to find the types from"));
        }
        design.report = self.reader.report.clone();
        let mut taken = self.reader.time.iter().map(|_| "time".to_owned()).collect();
        for at in 0..self.columns.len() {
            let column = self.column(at, &mut taken);
            if column.role == Role::Field && self.reader.columns[at].constant.is_none() {
                let (survey, own) = (&self.columns[at], &self.reader.columns[at]);
                design.doubts.extend(survey.doubt_of_units(own).or_else(|| survey.doubt(own)));
            }
            design.columns.push(column);
        }
        if design.report.options.tidy.unpivot.is_none()
            && self.reader.source.is_text()
            && has_periods(&self.reader.source.headings)
        {
            design.doubts.push("each period of the day has a column; the option unpivot=true gives each a row with its own time".to_owned());
        }
        if let Some(time) = &self.reader.time {
            time.reader.report(&mut design.report);
            self.choose_key(&mut design)?;
        } else if design.report.options.tidy.tags.as_ref().is_some_and(|tags| !tags.is_empty()) {
            return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, "tags need a time"));
        }
        let list = |role| design.with_role(role).map(|one| &*one.id).collect::<Vec<_>>().join(", ");
        let reason = match (list(Role::Time), list(Role::Tag)) {
            (time, _) if time.is_empty() => "no time, so an ordinary table".to_owned(),
            (time, _) if !design.has_key => format!("time: {time}; no key, so each row is kept"),
            (time, tags) if tags.is_empty() => format!("time: {time}; one row for each time"),
            (time, tags) => format!("time: {time}; tags: {tags}"),
        };
        Ok(Design { reason: reason.replace(char::is_control, " "), ..design })
    }

    fn column(&self, at: usize, taken: &mut HashSet<String>) -> DesignColumn {
        let (column, survey) = (&self.reader.columns[at], &self.columns[at]);
        let (options, has_time) = (&self.reader.report.options, self.reader.time.is_some());
        let is_counter = has_time
            && may_number_rows(&column.name, at)
            && self.times.iter().any(|time| *time != self.times[0])
            && survey.found == Some(FieldType::Integer)
            && survey.value_count > 1
            && !survey.has_jump;
        let is_filler = is_counter || (column.heading.is_empty() && survey.found.is_none());
        let own = if options.tidy.keeps_names && !column.heading.is_empty() {
            &column.heading
        } else {
            &column.name
        };
        let (role, name) = match column.renamed(options) {
            _ if self.reader.is_of_time(at) => (Role::Time, "time".to_owned()),
            Some("") => (Role::Skip, own.clone()),
            None if is_filler => (Role::Skip, own.clone()),
            given => (Role::Field, unused(given.unwrap_or(own).to_owned(), taken)),
        };
        let is_exact = !has_time || survey.longest > EXACT_DIGITS_MAX || is_identity(column);
        let found = match survey.found.filter(|_| column.constant.is_none()) {
            _ if role == Role::Time => FieldType::Timestamp,
            // The next export may have fractions.
            Some(FieldType::Integer) if !is_exact => FieldType::Double,
            None if survey.has_mark && column.constant.is_none() => FieldType::Double,
            found => found.unwrap_or(FieldType::Text),
        };
        let comment = column.comment(&name).filter(|_| role != Role::Time);
        DesignColumn {
            source: if column.heading.is_empty() { &column.name } else { &column.heading }.clone(),
            id: column.name.clone(),
            name,
            sql_type: found.sql(),
            role,
            comment,
        }
    }

    fn candidates(&self, design: &Design) -> Result<Vec<Candidate<'_>>> {
        let find = |tag: &String| {
            let renamed = design.columns.iter().position(|column| column.name == *tag);
            let at = renamed.map_or_else(|| column_named(&self.reader.columns, tag), Ok)?;
            let message =
                format!("\"{tag}\" cannot be a tag, because it is the time or is left out");
            let error = Error::new(sqlstate::INVALID_PARAMETER_VALUE, message);
            (design.columns[at].role == Role::Field).then_some(at).ok_or(error)
        };
        let given = design.report.options.tidy.tags.as_ref();
        let given: Option<Vec<usize>> =
            given.map(|tags| tags.iter().map(find).collect()).transpose()?;
        let given = given.or_else(|| self.reader.source.tags().map(<[usize]>::to_vec));
        let claim = |at: usize| {
            let (column, survey) = (&self.reader.columns[at], &self.columns[at]);
            if column.constant.is_some() || given.as_ref().is_some_and(|given| given.contains(&at))
            {
                return Some(Claim::Given);
            }
            let is_possible = given.is_none()
                && survey.value_count * 10 >= design.examined_rows * 9
                && survey.longest <= TAG_BYTES_MAX
                && survey.hashes.len() == self.times.len();
            match survey.found.filter(|_| is_possible)? {
                FieldType::Text if has_word(&column.heading, STATE_WORDS) => Some(Claim::State),
                FieldType::Text | FieldType::Integer if is_identity(column) => {
                    Some(Claim::Identity)
                }
                FieldType::Text if survey.doubt(column).is_none() => Some(Claim::Text),
                FieldType::Integer => Some(Claim::Integer),
                _ => None,
            }
        };
        let fields = (0..self.columns.len()).filter(|at| design.columns[*at].role == Role::Field);
        let candidate = |column| {
            Some(Candidate { column, claim: claim(column)?, values: &self.columns[column].hashes })
        };
        Ok(fields.filter_map(candidate).collect())
    }

    fn choose_key(&self, design: &mut Design) -> Result<()> {
        let (mut candidates, field_count) =
            (self.candidates(design)?, design.with_role(Role::Field).count());
        // A series table needs one field.
        if candidates.len() == field_count {
            let last = candidates.iter().rposition(|candidate| candidate.claim != Claim::Given);
            let Some(last) = last else { return Ok(()) };
            candidates.remove(last);
        }
        let (tags, repeat_count) = key::choose(&self.times, candidates);
        let options = &design.report.options.tidy;
        let is_wanted = options.key.or(options.tags.as_ref().map(|tags| !tags.is_empty()));
        let is_rare = repeat_count * if tags.is_empty() { 10 } else { 3 } <= self.times.len();
        let can_number = is_rare && design.columns.iter().all(|column| column.name != OCCURRENCE);
        design.has_key = is_wanted.unwrap_or(repeat_count == 0 || can_number);
        for at in tags.into_iter().filter(|_| design.has_key) {
            let is_integer = self.columns[at].found == Some(FieldType::Integer)
                && self.reader.columns[at].constant.is_none();
            design.columns[at].role = Role::Tag;
            design.columns[at].sql_type =
                if is_integer { FieldType::Integer } else { FieldType::Text }.sql();
        }
        if repeat_count == 0 || is_wanted.is_some() {
            return Ok(());
        }
        let outcome =
            if can_number { "the tag \"occurrence\" numbers them" } else { "the table has no key" };
        design.doubts.push(format!(
            "{repeat_count} of the rows repeat the time and tags of another, so {outcome}; the option tags names \
             what tells them apart, timezone a zone whose clocks go back, and key=true keeps only the last"
        ));
        let name = || OCCURRENCE.to_owned();
        design.columns.extend(can_number.then(|| DesignColumn {
            source: name(),
            id: name(),
            name: name(),
            sql_type: FieldType::Integer.sql(),
            role: Role::Tag,
            comment: Some("Numbers the rows of a file that have the same time and tags".to_owned()),
        }));
        Ok(())
    }
}

/// Returns whether a heading names a device or a place. `Room temperature` and `Sensor 1` do not.
fn is_identity(column: &FileColumn) -> bool {
    let mut words =
        column.name.rsplit('_').skip_while(|word| is_among(word, "name no nr number code key"));
    has_word(&column.heading, "id")
        || words.next().is_some_and(|word| is_among(word, IDENTITY_WORDS))
}

impl ColumnSurvey {
    fn add(&mut self, text: &str, column: &mut FileColumn) {
        if is_missing(text) {
            self.has_mark |= text.contains(char::is_alphabetic);
            return;
        }
        let found = match self.found {
            Some(FieldType::Text) => FieldType::Text,
            _ => column.values.type_of(text),
        };
        // The ids `12E3` and `1.10` are no numbers.
        let is_code = found == FieldType::Double
            && column.name.rsplit('_').next().is_some_and(|word| is_among(word, LABEL_WORDS));
        let found = if is_code { FieldType::Text } else { found };
        self.found = Some(self.found.map_or(found, |own| own.widened(found)));
        self.note_version(text);
        self.note_unit(text);
        self.value_count += 1;
        self.longest = self.longest.max(text.len());
        match column.values.number(text).and_then(|number| number.parse::<f64>().ok()) {
            Some(number) => {
                self.number_count += 1;
                self.sentinel = self.sentinel.or(SENTINELS.contains(&number).then_some(number));
                let last = self.last_integer.replace(number as i64);
                self.has_jump |= last.is_some_and(|last| last.checked_add(1) != self.last_integer);
            }
            None => {
                self.odd.get_or_insert_with(|| format!("{text:.40}"));
                if self.words.len() < WORDS_MAX
                    && is_word(text)
                    && self.words.iter().all(|word| word != text)
                {
                    self.words.push(text.to_owned());
                }
            }
        }
    }

    fn note_unit(&mut self, text: &str) {
        if !text.ends_with(char::is_alphabetic) {
            return;
        }
        let Some((_, unit)) = Unit::split(text).filter(|one| is_number(one.0)) else { return };
        let (first, count) = self.unit.get_or_insert((unit, 0));
        *count += usize::from(first.is_like(unit));
        if first.is_like(unit) && *first != unit {
            self.rescaled.get_or_insert_with(|| format!("{text:.40}"));
        }
    }

    /// Warns of a column with values such as `950 W` and `1.20 kW`.
    fn doubt_of_units(&self, column: &FileColumn) -> Option<String> {
        let ((unit, count), other) = self.unit.zip(self.rescaled.as_ref())?;
        let is_open = self.found == Some(FieldType::Text) && !column.values.converts();
        (is_open && count * 2 > self.value_count).then(|| format!(
            "column \"{}\" holds strings, because \"{other}\" is not in {1} as other values are; the option units={1} converts them all",
            column.name,
            unit.name()
        ))
    }

    fn note_version(&mut self, text: &str) {
        let Some((major, minor)) = text.split_once('.') else { return };
        let bit = || major.parse().ok().and_then(|major| 1_u64.checked_shl(major)).unwrap_or(0);
        match minor.as_bytes() {
            [_] => self.short_versions |= bit(),
            [b'1'..=b'9', b'0'] => self.tenth_versions |= bit(),
            _ => {}
        }
    }

    fn doubt(&self, column: &FileColumn) -> Option<String> {
        let name = &column.name;
        // A device writes either all last zeros or none.
        let has_versions = self.short_versions & self.tenth_versions != 0;
        match (&self.odd, self.sentinel) {
            _ if has_versions && self.found == Some(FieldType::Double) => Some(format!(
                "column \"{name}\" holds numbers, so 1.10 is 1.1; if they are labels, name it in the option tags, or create the table first"
            )),
            _ if is_identity(column) => None,
            (Some(odd), _) if is_number(odd) || self.number_count * 10 >= self.value_count => {
                let remedy = match is_word(odd) {
                    true => Some(column.values.null_remedy(&self.words)),
                    false => column.values.remedy(odd),
                };
                let remedy =
                    remedy.unwrap_or_else(|| column.values.null_remedy(std::slice::from_ref(odd)));
                Some(format!(
                    "column \"{name}\" holds strings, because \"{odd}\" is not read as a number; {remedy}"
                ))
            }
            (None, Some(number)) => Some(format!(
                "column \"{name}\" has the value {number}; if that means a missing value, use the option null={number}"
            )),
            _ => None,
        }
    }
}
