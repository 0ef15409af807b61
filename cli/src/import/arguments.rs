//! What is typed behind `\import`.

use std::path::Path;

use intake::options::{Options, switch};
use intake::proposal::Choices;
use intake::tidy::options::{NAMES, TidyOptions};

use crate::quoting;

const USAGE: &str = "usage: \\import FILE... [TABLE] [OPTION=VALUE ...]";
/// The options that only the server's reader has, beside those of tidying.
const OF_SERVER: &str = "type, sheet, file_compression_type, on_error, reject_limit";
/// The endings of files that only the server reads.
const PACKED: [&str; 9] =
    [".parquet", ".avro", ".xlsx", ".geojson", ".lp", ".gz", ".bz2", ".xz", ".zst"];
/// The options of reading that both have.
const READING: &str = "delimiter, header, quote, escape, null, encoding, skip, comment, trim, names, \
    decimal_separator, thousands, dateformat, timestampformat, precision, auto_detect, normalize_names";

/// The files, the table and the options.
pub(super) struct Arguments {
    /// At least one.
    pub(super) paths: Vec<String>,
    pub(super) table_parts: Vec<String>,
    /// Quoted for SQL.
    pub(super) table: String,
    /// The options as typed, for the server.
    pub(super) options: Vec<(String, String)>,
    pub(super) reading: Options,
    /// The options that say how times are written, which the server needs too.
    pub(super) time_options: Vec<(String, String)>,
    pub(super) choices: Choices,
    pub(super) is_preview: bool,
}

impl Arguments {
    pub(super) fn parse(typed: &str) -> Result<Self, String> {
        let mut words = split(typed, char::is_whitespace)?.into_iter().peekable();
        let first = unquoted(words.next().ok_or(USAGE)?);
        let mut paths = files_named(&first)?;
        while let Some(word) = words.next_if(|word| names_files(word)) {
            paths.extend(files_named(&unquoted(word))?);
        }
        let table_parts = match words.next_if(|word| word.starts_with('"') || !word.contains('=')) {
            Some(name) => table_name(name)?,
            None => vec![Some(name_after(&first)).filter(|name| !name.is_empty()).ok_or(USAGE)?],
        };
        let mut arguments = Self {
            paths,
            table: table_parts.iter().map(|part| quoting::name(part)).collect::<Vec<_>>().join("."),
            table_parts,
            options: Vec::new(),
            reading: Options::default(),
            time_options: Vec::new(),
            choices: Choices::default(),
            is_preview: false,
        };
        arguments.set("normalize_names", "true")?;
        for word in words {
            let (name, value) = word.split_once('=').ok_or(USAGE)?;
            let (name, value) = (name.to_ascii_lowercase(), unquoted(value));
            arguments.set(&name, &value)?;
            arguments.options.extend((name != "preview").then_some((name, value)));
        }
        arguments.reading.check().map_err(|error| error.message)?;
        Ok(arguments)
    }

    /// Gives the server an option, unless it was typed. Returns whether it was not.
    pub(super) fn set_default(&mut self, name: &str, value: &str) -> bool {
        let is_open = self.options.iter().all(|(typed, _)| typed != name);
        self.options.extend(is_open.then(|| (name.to_owned(), value.to_owned())));
        is_open
    }

    /// Returns the value of the option `tidy`.
    pub(super) fn tidies(&self) -> Option<bool> {
        let (name, value) = self.options.iter().rfind(|(name, _)| name == "tidy")?;
        switch(name, value).ok()
    }

    /// Returns whether this client could read the file itself, with these options.
    pub(super) fn may_be_literal(&self) -> bool {
        let [path] = &self.paths[..] else { return false };
        let is_own = |name: &str| {
            READING.split(", ").chain(["time", "tags", "tidy"]).any(|known| known == name)
        };
        self.options.iter().all(|(name, _)| is_own(name))
            && !PACKED.iter().any(|ending| path.to_ascii_lowercase().ends_with(ending))
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        match name {
            "time" => self.choices.time = Some(value.to_owned()),
            "tags" => {
                let tags = value.split(',').map(str::trim).filter(|tag| !tag.is_empty());
                self.choices.tags = Some(tags.map(str::to_owned).collect());
            }
            "preview" => self.is_preview = switch(name, value).map_err(|error| error.message)?,
            _ if READING.split(", ").any(|known| known == name) => {
                self.reading.set(name, value).map_err(|error| error.message)?;
                if ["dateformat", "timestampformat", "precision"].contains(&name) {
                    self.time_options.push((name.to_owned(), value.to_owned()));
                }
            }
            _ if TidyOptions::has(name) => {
                _ = TidyOptions::default().set(name, value).map_err(|error| error.message)?
            }
            _ if OF_SERVER.split(", ").any(|known| known == name) => {}
            _ => {
                return Err(format!(
                    "unknown option {name}: there are preview, {NAMES}, {READING}, {OF_SERVER}"
                ));
            }
        }
        Ok(())
    }
}

/// Returns whether a word after the first names files, and not the table or an option.
fn names_files(word: &str) -> bool {
    let is_pattern = word.contains(['*', '/']) && !word.contains(['=', '"', '\'']);
    is_pattern || (word.contains('.') && Path::new(&unquoted(word)).is_file())
}

/// Expands `~` and wildcards, unless a file has that very name.
fn files_named(word: &str) -> Result<Vec<String>, String> {
    let path = match (word.strip_prefix("~/"), std::env::home_dir()) {
        (Some(rest), Some(home)) if !Path::new(word).is_file() => {
            home.join(rest).display().to_string()
        }
        _ => word.to_owned(),
    };
    let missing = match std::fs::metadata(&path) {
        Ok(metadata) if metadata.is_file() => return Ok(vec![path]),
        Ok(_) => {
            return Err(format!(
                "{path}: not a regular file, which \\import needs to read it twice"
            ));
        }
        Err(error) => format!("{path}: {error}"),
    };
    let options =
        glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
    let mut files = Vec::new();
    for found in glob::glob_with(&path, options).map_err(|_| missing.clone())? {
        let found = found.map_err(|error| error.to_string())?;
        files.extend(found.is_file().then(|| found.display().to_string()));
    }
    if files.is_empty() { Err(missing) } else { Ok(files) }
}

/// Splits a text at separators that are not in quotes.
fn split(text: &str, is_separator: impl Fn(char) -> bool) -> Result<Vec<&str>, String> {
    let mut open = None;
    let words = text.split(|character: char| {
        match open {
            None if matches!(character, '\'' | '"') => open = Some(character),
            Some(quote) if quote == character => open = None,
            _ => {}
        }
        open.is_none() && is_separator(character)
    });
    let words = words.filter(|word| !word.is_empty()).collect();
    open.map_or(Ok(words), |quote| Err(format!("a quote ({quote}) is not closed; {USAGE}")))
}

fn unquoted(word: &str) -> String {
    let inside = |quote: &str| {
        let inside = word.strip_prefix(quote)?.strip_suffix(quote)?;
        Some(inside.replace(&quote.repeat(2), quote))
    };
    inside("'").or_else(|| inside("\"")).unwrap_or_else(|| word.to_owned())
}

/// Reads a dotted name as SQL does.
fn table_name(typed: &str) -> Result<Vec<String>, String> {
    let part = |part: &str| {
        let is_quoted = part.starts_with(['"', '\'']);
        if is_quoted { unquoted(part) } else { part.to_ascii_lowercase() }
    };
    let parts = split(typed, |character| character == '.')?;
    Ok(parts.into_iter().map(part).collect())
}

/// Makes `air_2026` of `data/Air 2026.csv`.
fn name_after(path: &str) -> String {
    let stem = Path::new(path).file_stem().unwrap_or_default().to_string_lossy().to_lowercase();
    let words = stem.split(|character: char| !character.is_alphanumeric());
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}
