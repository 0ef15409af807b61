//! The options of tidying. docs/load/files.md describes each.

use model::input_error::{Error, Result};
use model::sqlstate;

use super::FOOTER_LINES_MAX;
use super::headings::file_label;
use super::units::Unit;
use crate::options::{invalid, pairs, switch};

/// The names that [`TidyOptions::set`] knows.
pub const NAMES: &str = "tidy, time, timezone, rows, file_tag, file_pattern, constants, footer, unpivot, units, tags, tag, key";

/// What a statement says about tidying; `None` is detected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TidyOptions {
    pub is_on: Option<bool>,
    /// The columns of the time, with commas; empty for none.
    pub time: Option<String>,
    pub tags: Option<Vec<String>>,
    pub file_tag: Option<String>,
    /// The name of the file that is read. No option sets it.
    pub file_name: Option<String>,
    pub(super) timezone: Option<String>,
    pub(super) rows: Option<String>,
    pub(super) key: Option<bool>,
    /// How many last lines are skipped.
    pub(super) footer_lines: usize,
    pub(super) unpivot: Option<bool>,
    /// The units that numbers with other prefixes are converted to.
    pub(super) units: Vec<Unit>,
    file_pattern: Option<String>,
    constants: Vec<(String, String)>,
    /// Whether `normalize_names` is turned off.
    pub(crate) keeps_names: bool,
    /// Whether the CSV was made of another format, so that it has neither titles nor units.
    pub(crate) is_converted: bool,
}

impl TidyOptions {
    /// Returns whether there is an option of that name.
    pub fn has(name: &str) -> bool {
        NAMES.split(", ").any(|known| known == name)
    }

    /// Sets an option. Returns whether there is one of that name.
    ///
    /// # Errors
    /// 22023 for a value that the option cannot have.
    pub fn set(&mut self, name: &str, value: &str) -> Result<bool> {
        let text = Some(value.to_owned());
        match name {
            "tidy" => self.is_on = Some(switch(name, value)?),
            "key" => self.key = Some(switch(name, value)?),
            "unpivot" => self.unpivot = Some(switch(name, value)?),
            "footer" => {
                let count = value.parse().ok().filter(|count| *count <= FOOTER_LINES_MAX);
                let wanted = format!("a number of lines up to {FOOTER_LINES_MAX}");
                self.footer_lines = count.ok_or_else(|| invalid(name, value, &wanted))?;
            }
            "units" => {
                let units = value.split(',').map(|unit| Unit::named(unit.trim()));
                self.units = units
                    .collect::<Option<_>>()
                    .ok_or_else(|| invalid(name, value, "like 'W' or 'kWh, V'"))?;
            }
            "time" => self.time = text,
            "timezone" => self.timezone = text,
            "rows" => self.rows = text,
            "file_tag" => self.file_tag = text,
            "file_pattern" if value.matches("{}").count() == 1 => self.file_pattern = text,
            "file_pattern" => {
                return Err(invalid(name, value, "like 'site_{}_', where {} is the tag"));
            }
            "constants" => {
                self.constants =
                    pairs(value).ok_or_else(|| invalid(name, value, "like 'site=north, hall=2'"))?
            }
            "tag" => self.tags.get_or_insert_default().extend(text.filter(|tag| !tag.is_empty())),
            "tags" => {
                let tags = value.split(',').map(str::trim).filter(|tag| !tag.is_empty());
                self.tags = Some(tags.map(str::to_owned).collect());
            }
            _ => return Ok(false),
        }
        if self.is_on == Some(false) && self.changes_rows() {
            return Err(Error::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("tidy=false excludes the other options among {NAMES}"),
            ));
        }
        Ok(true)
    }

    /// Returns whether a file must be tidied.
    pub fn is_asked(&self) -> bool {
        self.is_on == Some(true) || self.changes_rows()
    }

    /// Returns whether an option is given that only tidying can follow.
    pub fn changes_rows(&self) -> bool {
        let texts = [&self.time, &self.timezone, &self.rows, &self.file_tag, &self.file_pattern];
        texts.iter().any(|text| text.is_some())
            || !self.constants.is_empty()
            || !self.units.is_empty()
            || self.footer_lines > 0
            || self.unpivot == Some(true)
    }

    /// Returns the names and values of the columns that the options add to each row.
    pub(super) fn added_columns(&self) -> Result<Vec<(String, String)>> {
        let mut columns = self.constants.clone();
        let implied = self.file_pattern.as_ref().map(|_| super::headings::FILE_TAG);
        if let Some(tag) = self.file_tag.as_deref().or(implied).filter(|tag| !tag.is_empty()) {
            columns.push((tag.to_owned(), self.file_value()?));
        }
        Ok(columns)
    }

    /// Returns the tag that the name of the file gives.
    pub(super) fn file_value(&self) -> Result<String> {
        let path = self.file_name.as_deref().unwrap_or_default();
        let Some((before, after)) = self.file_pattern.as_ref().and_then(|one| one.split_once("{}"))
        else {
            return Ok(file_label(path));
        };
        let rest = path.rsplit('/').next().and_then(|name| name.split_once(before));
        let value = rest.and_then(|(_, rest)| match after {
            "" => Some(rest.rsplit_once('.').map_or(rest, |(stem, _)| stem)),
            _ => Some(rest.split_once(after)?.0),
        });
        let message = format!("its name does not fit file_pattern '{before}{{}}{after}'");
        value
            .map(str::to_owned)
            .ok_or_else(|| Error::new(sqlstate::INVALID_PARAMETER_VALUE, message))
    }
}
