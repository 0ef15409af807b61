//! Brings the values of a column into the form that SQL reads.

use std::borrow::Cow;

use model::input_error::Result;

use super::headings::is_among;
use super::source::{Row, values};
use super::time::{is_dated, respelled};
use super::units::Unit;
use super::zones::{LocalZone, Zones};
use crate::batches::TextKind;
use crate::cells::Cell;
use crate::numbers::{
    NumberStyle, detect_style, invalid, is_digits, remedy, without_zero_fraction,
};
use crate::options::Options;
use crate::report::Report;
use crate::sample::{SAMPLE_ROWS, is_number};
use crate::times::{NumericDate, TimeReader};
use crate::types::iso_date;

/// What exports write for a missing number or time, in lower case.
const MARKS: &str = "na n/a n.a. n/e nan nat null none nil missing #n/a #nv \\n";
const MARK_BYTES_MAX: usize = 8;
/// The longest word that is proposed for the option `null`.
const WORD_BYTES_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FieldType {
    Boolean,
    Integer,
    Double,
    Date,
    Timestamp,
    Text,
}

pub(super) struct FieldReader {
    style: NumberStyle,
    /// What follows each number, as in `21.5 °C`.
    pub(super) unit: String,
    /// The unit that the option `units` has its numbers converted to.
    converted_to: Option<Unit>,
    /// The value of the option `null`.
    null: Option<String>,
    times: TimeReader,
    zone: LocalZone,
}

/// Returns whether a text stands for NULL in a column that does not hold strings.
pub(super) fn is_missing(text: &str) -> bool {
    text.len() <= MARK_BYTES_MAX
        && !text.contains(|sign: char| sign.is_ascii_digit())
        && (text.chars().all(|sign| "-–—.?*".contains(sign))
            || is_among(&text.to_ascii_lowercase(), MARKS))
}

/// Returns whether a text among numbers may stand for a missing one, as `unavailable` does.
pub(super) fn is_word(text: &str) -> bool {
    text.len() <= WORD_BYTES_MAX && !text.contains(|sign: char| sign.is_numeric() || sign == ',')
}

/// Returns the warning for a number such as `1.200`.
pub(super) fn read_as_fraction(text: &str) -> String {
    format!(
        "\"{text:.40}\" is read as a fraction; the option thousands='.' reads it as an integer, and decimal_separator='.' confirms the fraction"
    )
}

impl FieldType {
    pub(super) const ALL: [Self; 6] =
        [Self::Boolean, Self::Integer, Self::Double, Self::Date, Self::Timestamp, Self::Text];

    pub(super) fn sql(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::Integer => "BIGINT",
            Self::Double => "DOUBLE PRECISION",
            Self::Date => "DATE",
            Self::Timestamp => "TIMESTAMPTZ",
            Self::Text => "TEXT",
        }
    }

    /// Returns the type that holds the values of both.
    pub(super) fn widened(self, other: Self) -> Self {
        match (self, other) {
            _ if self == other => self,
            (Self::Integer | Self::Double, Self::Integer | Self::Double) => Self::Double,
            (Self::Date | Self::Timestamp, Self::Date | Self::Timestamp) => Self::Timestamp,
            _ => Self::Text,
        }
    }
}

impl FieldReader {
    pub(super) fn plain(zones: &Zones) -> Self {
        let zone = zones.session.clone();
        let times = TimeReader::of_file(zone.calendar.clone(), &Options::default());
        Self {
            style: NumberStyle::PLAIN,
            unit: String::new(),
            converted_to: None,
            null: None,
            times,
            zone,
        }
    }

    /// Detects how numbers are written. Columns share one style, unless one clearly has decimal points.
    pub(super) fn of_columns(
        rows: &[Row],
        width: usize,
        kind: TextKind,
        zones: &Zones,
        report: &mut Report,
    ) -> Vec<Self> {
        let (mut readers, mut styled) = (Vec::new(), Vec::new());
        for at in 0..width {
            let present = values(rows, at).filter(|text| !is_missing(text));
            let first = present.clone().take(SAMPLE_ROWS);
            let converted_to = wanted_unit(first.clone(), &report.options.tidy.units);
            let unit = common_unit(first).unwrap_or_default();
            let bare = present.map(|text| match converted_to.and_then(|_| Unit::split(text)) {
                Some((number, _)) => number,
                None => text.strip_suffix(unit).unwrap_or(text),
            });
            let telling: Vec<&str> =
                bare.filter(|text| !is_digits(text)).take(SAMPLE_ROWS).collect();
            let has_point = |text: &&str| {
                kind == TextKind::Json || NumberStyle::GROUPED_BY_POINTS.read(text).is_none()
            };
            let is_plain = telling.iter().all(|text| text.parse::<f64>().is_ok())
                && telling.iter().any(has_point);
            if !is_plain
                && telling.iter().filter(|text| is_number(text)).count() * 2 > telling.len()
            {
                styled.extend(telling);
            }
            let unit = converted_to.map_or_else(|| unit.to_owned(), Unit::name);
            let null = report.options.null.clone();
            readers.push((is_plain, Self { unit, converted_to, null, ..Self::plain(zones) }));
        }
        let grouped = styled
            .iter()
            .copied()
            .find(|text| text.contains('.') && NumberStyle::GROUPED_BY_POINTS.read(text).is_some());
        detect_style(styled, &mut report.options);
        let style = NumberStyle::of(&report.options);
        // Semicolons mostly go with decimal commas.
        if let Some(text) = grouped
            && style == NumberStyle::PLAIN
            && (report.options.delimiter, report.options.decimal) == (Some(b';'), None)
            && !readers.iter().any(|(is_plain, _)| *is_plain)
        {
            report.warn(read_as_fraction(text));
        }
        let styled = |(is_plain, reader)| {
            if is_plain && style.decimal == ',' { reader } else { Self { style, ..reader } }
        };
        readers.into_iter().map(styled).collect()
    }

    /// Sets how dates and timestamps are read.
    pub(super) fn read_times<'a>(
        &mut self,
        zone: &LocalZone,
        sample: impl Iterator<Item = &'a str>,
        options: &Options,
    ) {
        let own = sample.map_while(NumericDate::of).find_map(|date| date.order());
        let options = Options { date_order: options.date_order.or(own), ..options.clone() };
        (self.times, self.zone) =
            (TimeReader::of_file(zone.calendar.clone(), &options), zone.clone());
    }

    /// Returns the narrowest type that loses nothing of a value: `007` is a string.
    pub(super) fn type_of(&mut self, text: &str) -> FieldType {
        if let Some(number) = self.number(text) {
            let digits = number.trim_start_matches(['-', '+']);
            return match is_digits(digits) {
                false => FieldType::Double,
                true if number.len() > 1 && number.starts_with('0') => FieldType::Text,
                true => number.parse::<i64>().map_or(FieldType::Text, |_| FieldType::Integer),
            };
        }
        if ["true", "false"].iter().any(|word| word.eq_ignore_ascii_case(text)) {
            return FieldType::Boolean;
        }
        let is_time = is_time_of(text, &self.zone) && self.times.read(Cell::Text(text)).is_ok();
        match is_time || iso_date(text).is_some() {
            true if text.contains([':', 'T']) => FieldType::Timestamp,
            true => FieldType::Date,
            false => FieldType::Text,
        }
    }

    pub(super) fn number<'a>(&self, text: &'a str) -> Option<Cow<'a, str>> {
        if let Some(to) = self.converted_to
            && let Some((number, from)) = Unit::split(text)
        {
            return to.convert(&self.bare_number(number)?, from).map(Cow::Owned);
        }
        self.bare_number(text.strip_suffix(&self.unit).unwrap_or(text))
    }

    fn bare_number<'a>(&self, text: &'a str) -> Option<Cow<'a, str>> {
        let plain = match self.style == NumberStyle::PLAIN && text.is_ascii() {
            true => Cow::Borrowed(text),
            false => Cow::Owned(self.style.plain(text)?),
        };
        plain.parse::<f64>().is_ok().then_some(plain)
    }

    /// Returns whether the option `units` applies to the column.
    pub(super) fn converts(&self) -> bool {
        self.converted_to.is_some()
    }

    /// Returns the options that would read a value as a number.
    pub(super) fn remedy(&self, text: &str) -> Option<String> {
        match Unit::split(text).filter(|(number, _)| is_number(number)) {
            Some((number, _)) if self.converted_to.is_some() => remedy(number, self.style),
            Some((_, unit)) => {
                let own = Unit::named(self.unit.trim()).filter(|own| own.is_like(unit));
                let name = own.unwrap_or(unit).name();
                Some(format!("the option units={name} reads it as a number in {name}"))
            }
            _ if is_word(text) && !is_number(text) => Some(self.null_remedy(&[text.to_owned()])),
            _ => remedy(text, self.style),
        }
    }

    /// Returns the option that reads some words as NULL, beside those that it names already.
    pub(super) fn null_remedy(&self, words: &[String]) -> String {
        let all: Vec<&str> = self.null.iter().chain(words).map(String::as_str).collect();
        let object = if words.len() > 1 { "them" } else { "it" };
        format!("the option null '{}' reads {object} as NULL", all.join(","))
    }

    /// Rewrites a value that is not missing.
    pub(super) fn read<'a>(&mut self, text: &'a str, wanted: FieldType) -> Result<Cow<'a, str>> {
        match wanted {
            FieldType::Text | FieldType::Boolean => Ok(text.into()),
            FieldType::Date if iso_date(text).is_some() => Ok(text.into()),
            FieldType::Date | FieldType::Timestamp => {
                let text = if self.times.has_patterns() { text.into() } else { respelled(text) };
                let time = self.zone.local(self.times.read(Cell::Text(&text))?);
                Ok(match wanted {
                    FieldType::Date => time.date_naive().to_string().into(),
                    _ => time.to_rfc3339().into(),
                })
            }
            FieldType::Integer | FieldType::Double => match self.number(text) {
                Some(number) if wanted == FieldType::Double => Ok(number),
                Some(number) => Ok(without_zero_fraction(&number).to_owned().into()),
                None => {
                    let error = invalid(&wanted.sql().to_lowercase(), text);
                    Err(crate::Error { hint: self.remedy(text), ..error })
                }
            },
        }
    }
}

/// Returns whether a text is one date or timestamp, and not a period.
fn is_time_of(text: &str, zone: &LocalZone) -> bool {
    is_dated(text, &zone.calendar.parse) && respelled(text) == text
}

/// Returns the one of some units that most values have, with any prefix.
fn wanted_unit<'a>(values: impl Iterator<Item = &'a str> + Clone, units: &[Unit]) -> Option<Unit> {
    units.iter().copied().find(|wanted| {
        let found = values.clone().filter_map(Unit::split);
        let fitting = found.filter(|(number, unit)| unit.is_like(*wanted) && is_number(number));
        fitting.count() * 2 > values.clone().count()
    })
}

/// Returns the unit that all values have after their number.
fn common_unit<'a>(mut values: impl Iterator<Item = &'a str> + Clone) -> Option<&'a str> {
    const UNITS: &str = "% ℃ ℉ W kW MW Wh kWh MWh V mV mA Hz hPa kPa Pa mbar bar ppm mm cm km in mph km/h m/s kg W/m² w/m²";
    let first = values.clone().next()?;
    let unit = &first[first.rfind(|sign: char| sign.is_ascii_digit())? + 1..];
    let is_unit = is_among(unit.trim(), UNITS) || is_among(unit.trim(), "° °C °F");
    (is_unit && values.all(|text| text.strip_suffix(unit).is_some_and(is_number))).then_some(unit)
}
