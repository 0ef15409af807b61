//! What a statement may say about its input: one list for COPY, FILE_FORMAT and external tables.

use chrono::format::StrftimeItems;
use model::calendar::DateOrder;
use model::input_error::{Error, Result};

use crate::encoding::Encoding;
use crate::tidy::options::TidyOptions;
use crate::times::UNITS;

/// The names that [`Options::set`] knows.
pub const NAMES: &str = "delimiter, header, quote, escape, null, encoding, skip, comment, trim, names, \
    decimal_separator, thousands, dateformat, timestampformat, precision, on_error, reject_limit, \
    auto_detect, union_by_name, normalize_names";

/// Options of reading; `None` is detected or has its default. docs/load/files.md describes each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub delimiter: Option<u8>,
    pub header: Option<bool>,
    pub quote: Option<u8>,
    pub escape: Option<u8>,
    pub null: Option<String>,
    pub encoding: Encoding,
    pub date_order: Option<DateOrder>,
    pub auto_detect: Option<bool>,
    pub(crate) skip: Option<u64>,
    pub(crate) comment: Option<u8>,
    pub trim: Option<bool>,
    /// Names in the file, and their columns; an empty column skips the name.
    pub names: Vec<(String, String)>,
    pub(crate) decimal: Option<char>,
    pub(crate) thousands: Option<char>,
    pub(crate) time_patterns: Vec<String>,
    pub(crate) has_day_numbers: bool,
    pub(crate) unit_ns: Option<i64>,
    pub(crate) ignores_errors: bool,
    pub(crate) reject_limit: Option<u64>,
    pub(crate) union_by_name: bool,
    pub(crate) normalize_names: bool,
    /// Whether the file is of a logger of Campbell Scientific. This is only ever detected.
    pub(crate) is_toa5: bool,
    /// Whether the CSV was made of a workbook, so that the style of its numbers is known.
    pub(crate) is_workbook: bool,
    /// Only loads take these, so [`Options::set`] does not know them.
    pub tidy: TidyOptions,
}

/// Reads the value of an option that is on or off.
///
/// # Errors
/// 22023 for any other value.
pub fn switch(name: &str, value: &str) -> Result<bool> {
    crate::numbers::truth(value).ok_or_else(|| invalid(name, value, "true or false"))
}

pub(crate) fn invalid(name: &str, value: &str, wanted: &str) -> Error {
    Error::new("22023", format!("{name} must be {wanted}, not \"{value}\""))
}

impl Options {
    /// Sets an option. Returns whether there is one of that name.
    ///
    /// # Errors
    /// 22023 for a value that the option cannot have.
    pub fn set(&mut self, name: &str, value: &str) -> Result<bool> {
        let wrong = |wanted: &str| invalid(name, value, wanted);
        let character = || match value.as_bytes() {
            b"\\t" => Ok(Some(b'\t')),
            [one] if !matches!(one, b'\n' | b'\r') => Ok(Some(*one)),
            _ => Err(wrong("one character")),
        };
        let sign = |signs: &str, wanted: &str| {
            let sign = value.parse().ok().filter(|sign: &char| signs.contains(*sign));
            sign.map(Some).ok_or_else(|| wrong(wanted))
        };
        let count = || value.parse().map(Some).map_err(|_| wrong("a whole number"));
        let lower = value.to_ascii_lowercase();
        match name {
            "delimiter" => self.delimiter = character()?,
            "quote" => self.quote = character()?,
            "escape" => self.escape = character()?,
            "comment" => self.comment = character()?,
            "header" | "with_header" => self.header = Some(switch(name, value)?),
            "trim" => self.trim = Some(switch(name, value)?),
            "auto_detect" => self.auto_detect = Some(switch(name, value)?),
            "union_by_name" => self.union_by_name = switch(name, value)?,
            "normalize_names" => {
                self.normalize_names = switch(name, value)?;
                self.tidy.keeps_names = !self.normalize_names;
            }
            "null" => self.null = Some(value.to_owned()),
            "skip" => self.skip = count()?,
            "reject_limit" => self.reject_limit = count()?,
            "decimal_separator" => self.decimal = sign(".,", "a point or a comma")?,
            "thousands" => self.thousands = sign(".,' ", "a point, comma, apostrophe or space")?,
            "encoding" => {
                let wanted = "UTF8, WIN1252, LATIN1 or LATIN9 (UTF-16 needs no option)";
                self.encoding = Encoding::spelt(value).ok_or_else(|| wrong(wanted))?;
            }
            "precision" => {
                let unit = UNITS.iter().find(|unit| unit.name == lower);
                self.unit_ns = Some(unit.ok_or_else(|| wrong("s, ms, us or ns"))?.ns);
            }
            "on_error" if lower == "stop" || lower == "ignore" => {
                self.ignores_errors = lower == "ignore";
            }
            "on_error" => return Err(wrong("stop or ignore")),
            "names" => {
                self.names = pairs(value).ok_or_else(|| wrong("like 'Date=time, T=temp'"))?
            }
            "dateformat" | "timestampformat" => match DateOrder::named(value) {
                Some(order) => self.date_order = Some(order),
                None if lower == "excel" => self.has_day_numbers = true,
                None if is_pattern(value) => self.time_patterns.push(value.to_owned()),
                None => return Err(wrong("DMY, MDY, YMD, excel or a pattern like '%d.%m.%Y'")),
            },
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns whether an option says how numbers or times are written, or what happens to bad values.
    pub fn is_about_values(&self) -> bool {
        let has_numbers = self.decimal.is_some() || self.thousands.is_some();
        let has_times =
            !self.time_patterns.is_empty() || self.has_day_numbers || self.unit_ns.is_some();
        has_numbers || has_times || self.ignores_errors || self.date_order.is_some()
    }

    /// Checks the options against each other.
    ///
    /// # Errors
    /// 22023 for options that contradict each other.
    pub fn check(&self) -> Result<()> {
        let message = if self.delimiter == Some(self.quote.unwrap_or(b'"')) {
            "delimiter and quote must be different"
        } else if self.decimal.is_some() && self.decimal == self.thousands {
            "decimal_separator and thousands must be different"
        } else if self.reject_limit.is_some() && !self.ignores_errors {
            "reject_limit needs on_error = 'ignore'"
        } else {
            return Ok(());
        };
        Err(Error::new("22023", message))
    }

    /// Returns the options that can be detected and have a value, as [`Options::set`] reads them.
    pub fn detectable(&self) -> Vec<(&'static str, String)> {
        let unit = UNITS.iter().find(|unit| Some(unit.ns) == self.unit_ns);
        let all = [
            (
                "delimiter",
                self.delimiter.map(|byte| char::from(byte).to_string().replace('\t', "\\t")),
            ),
            ("skip", self.skip.filter(|lines| *lines > 0).map(|lines| lines.to_string())),
            ("trim", self.trim.map(|trim| trim.to_string())),
            ("decimal_separator", self.decimal.map(String::from)),
            ("thousands", self.thousands.map(String::from)),
            ("dateformat", self.date_order.map(|order| order.name().to_owned())),
            ("precision", unit.map(|unit| unit.name.to_owned())),
            ("auto_detect", (!self.detects()).then(|| "false".to_owned())),
            ("union_by_name", self.union_by_name.then(|| "true".to_owned())),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    /// Sets the options by which the CSV is read that was made of another format.
    pub fn mark_converted(&mut self) {
        (self.delimiter, self.quote, self.escape, self.comment) = (Some(b','), None, None, None);
        (self.skip, self.encoding, self.tidy.is_converted) = (Some(0), Encoding::Utf8, true);
    }

    pub(crate) fn detects(&self) -> bool {
        self.auto_detect != Some(false)
    }

    pub(crate) fn has_header(&self) -> bool {
        self.header != Some(false)
    }

    /// Returns the column that the option `names` gives a name of the file.
    pub(crate) fn renamed(&self, name: &str) -> Option<&str> {
        let pair = self.names.iter().find(|(from, _)| from == name.trim());
        pair.map(|(_, to)| to.as_str())
    }
}

/// Reads `a=b, c=d`. The name before `=` may contain commas.
pub(crate) fn pairs(mut text: &str) -> Option<Vec<(String, String)>> {
    let mut pairs = Vec::new();
    while !text.trim().is_empty() {
        let (from, rest) = text.split_once('=')?;
        let (to, rest) = rest.split_once(',').unwrap_or((rest, ""));
        pairs.push((from.trim().to_owned(), to.trim().to_owned()));
        text = rest;
    }
    Some(pairs)
}

fn is_pattern(text: &str) -> bool {
    // chrono would drop the zone that `%Z` matches.
    text.contains('%') && !text.contains("%Z") && StrftimeItems::new(text).parse().is_ok()
}
