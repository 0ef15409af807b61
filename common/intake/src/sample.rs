//! The first values of each column of a file, and what they look like.

use arrow::datatypes::{DataType, Field};
use model::calendar::{DateOrder, ParseTime};

use crate::numbers::{STYLES, detect_style, is_digits};
use crate::options::Options;
use crate::times::{NumericDate, split_number, unit_by_size};

/// How many rows are examined before a file is read.
pub(crate) const SAMPLE_ROWS: usize = 1_000;

/// A column of a file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sampled {
    pub(crate) name: String,
    /// Without NULLs and blanks.
    pub(crate) values: Vec<String>,
    /// The type, where the file's syntax shows it.
    pub(crate) data_type: Option<DataType>,
}

impl Sampled {
    pub(crate) fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// Returns its name, or else one by its index.
    pub(crate) fn name_at(&self, at: usize) -> String {
        if self.name.trim().is_empty() { format!("column_{}", at + 1) } else { self.name.clone() }
    }

    /// Widens the type so that it holds values of another.
    pub(crate) fn widen(&mut self, other: DataType) {
        self.data_type = Some(match self.data_type.take() {
            Some(own) if own == other || own.is_nested() => own,
            Some(own) if own.is_numeric() && other.is_numeric() => DataType::Float64,
            Some(_) if !other.is_nested() => DataType::Utf8,
            _ => other,
        });
    }

    /// Returns whether there are values, and all pass a test.
    pub(crate) fn all(&self, mut test: impl FnMut(&str) -> bool) -> bool {
        !self.values.is_empty() && self.values.iter().all(|value| test(value.trim()))
    }

    /// Returns whether it has no name, or one that pandas made up.
    pub(crate) fn is_unnamed(&self) -> bool {
        let made_up = self.name.strip_prefix("Unnamed: ").is_some_and(is_digits);
        made_up || self.name.trim().is_empty() || self.name == "__index_level_0__"
    }

    /// Returns whether it holds dates or instants. Numbers count only under a name that says so.
    pub(crate) fn has_times(&self, parse: &ParseTime) -> bool {
        let name = self.name.trim().to_lowercase();
        let is_named =
            ["ts", "timestamp", "date", "datetime", "epoch", "unixtime"].contains(&name.as_str());
        let is_epoch = |value: &str| {
            let whole = split_number(value).and_then(|(whole, _)| whole.parse().ok());
            whole.and_then(unit_by_size).is_some() || parse(value).is_some()
        };
        match &self.data_type {
            Some(DataType::Timestamp(..) | DataType::Date32 | DataType::Date64) => true,
            Some(_) if self.values.is_empty() => is_named,
            _ => self.all(|value| is_time(value, parse) || (is_named && is_epoch(value))),
        }
    }

    pub(crate) fn has_times_of_day(&self, parse: &ParseTime) -> bool {
        self.all(|value| value.contains(':') && parse(&format!("2000-01-01 {value}")).is_some())
    }

    pub(crate) fn date_order(&self) -> Option<DateOrder> {
        self.values.iter().find_map(|value| NumericDate::of(value.trim())?.order())
    }
}

/// Returns whether a text is a date or an instant, in any order of day and month. Numbers and `now` are not.
pub(crate) fn is_time(text: &str, parse: &ParseTime) -> bool {
    match NumericDate::of(text) {
        Some(date) => [DateOrder::DayFirst, DateOrder::MonthFirst]
            .into_iter()
            .any(|order| parse(&date.iso(order)).is_some()),
        None => {
            let numbers = text.split(|c: char| !c.is_ascii_digit()).filter(|part| !part.is_empty());
            numbers.count() > 1 && split_number(text).is_none() && parse(text).is_some()
        }
    }
}

/// Returns whether a text is a number in any style.
pub(crate) fn is_number(text: &str) -> bool {
    text.parse::<f64>().is_ok() || STYLES.iter().any(|style| style.read(text).is_some())
}

/// Detects the style of numbers from the texts that go to numeric columns.
pub(crate) fn detect_numbers(
    sample: &[Sampled],
    places: &[Option<usize>],
    columns: &[Field],
    options: &mut Options,
) {
    let numeric = sample.iter().zip(places).filter(|(found, place)| {
        place.is_some_and(|at| columns[at].data_type().is_numeric())
            && found.data_type.as_ref().is_none_or(DataType::is_string)
    });
    detect_style(
        numeric.flat_map(|(found, _)| &found.values).map(String::as_str).collect(),
        options,
    );
}
