//! The options that choose tables and their form. Names are written as the other database has them.

use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::{Error, Result};

/// What a copy or a subscription asks for.
#[derive(Debug, Default)]
pub struct Options {
    /// Patterns of `table` or `schema.table`; none means all.
    pub(crate) tables: Vec<String>,
    /// Patterns of `table.column`.
    as_text: Vec<String>,
    /// Patterns of tables whose number of rows may differ at the end of a move.
    pub(crate) uncounted: Vec<String>,
    pub(crate) series: Vec<(String, Series)>,
    /// Whether functions, views, triggers, jobs and roles come too, and dropped chunks go.
    pub(crate) everything: bool,
    /// Whether a copy ends by comparing checksums.
    pub(crate) verify: bool,
    /// The receiving database.
    pub(crate) destination: String,
}

/// What makes a table a hypertable.
#[derive(Clone, Debug, serde::Deserialize)]
pub(crate) struct Series {
    pub(crate) time: String,
    pub(crate) tags: Vec<String>,
    pub(crate) chunk_interval: Option<String>,
    /// Whether an ordinary table will do, because the user has not asked for a hypertable.
    #[serde(default)]
    pub(crate) is_optional: bool,
}

impl Options {
    /// Returns the defaults of a copy into a database.
    pub fn for_database(name: &str) -> Self {
        Self { destination: name.to_owned(), ..Self::default() }
    }

    /// Takes one option.
    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        match name {
            "tables" if list(value).is_empty() => return Err(invalid("tables names no table")),
            "tables" => self.tables = list(value),
            "as_text" => self.as_text = list(value),
            "uncounted" => self.uncounted = list(value),
            "everything" => self.everything = switch(name, value)?,
            "verify" => self.verify = switch(name, value)?,
            "series" => {
                let all = value.trim().split_inclusive(')').map(series).collect::<Option<_>>();
                self.series = all.ok_or_else(|| {
                    invalid(format!("series cannot be \"{value}\""))
                        .hint("write series = 'table(time; tag, tag), other(time)'")
                })?;
            }
            _ => {
                return Err(invalid(format!("unknown option: {name}")).hint(
                    "options are tables, series, as_text, everything and, for a copy, preview, verify and uncounted",
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn selects(&self, schema: &str, name: &str) -> bool {
        self.tables.is_empty() || self.tables.iter().any(|pattern| names(pattern, schema, name))
    }

    pub(crate) fn wants_text(&self, table: &str, column: &str) -> bool {
        self.as_text.iter().any(|pattern| matches(pattern, &format!("{table}.{column}")))
    }

    pub(crate) fn series_of(&self, table: &str) -> Option<Series> {
        self.series.iter().find(|(name, _)| name == table).map(|(_, series)| series.clone())
    }
}

pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::new(INVALID_PARAMETER_VALUE, message)
}

fn switch(name: &str, value: &str) -> Result<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(invalid(format!("{name} must be true or false, not \"{value}\""))),
    }
}

pub(crate) fn list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// Returns whether a pattern of the option `tables` names a table.
pub(crate) fn names(pattern: &str, schema: &str, name: &str) -> bool {
    matches(pattern, name)
        || (pattern.contains('.') && matches(pattern, &format!("{schema}.{name}")))
}

fn series(text: &str) -> Option<(String, Series)> {
    let (table, columns) =
        text.trim_start_matches([',', ' ']).strip_suffix(')')?.split_once('(')?;
    let (time, tags) = columns.split_once(';').unwrap_or((columns, ""));
    let series = Series {
        time: time.trim().to_owned(),
        tags: list(tags),
        chunk_interval: None,
        is_optional: false,
    };
    Some((table.trim().to_owned(), series))
}

/// Matches a pattern in which `*` stands for any characters.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once('*') else { return pattern == text };
    let (middle, end) = pattern.rsplit_once('*').unwrap_or(("", pattern));
    let text = text.strip_prefix(start).and_then(|text| text.strip_suffix(end));
    text.and_then(|text| {
        middle.split('*').try_fold(text, |rest, part| Some(rest.split_once(part)?.1))
    })
    .is_some()
}
