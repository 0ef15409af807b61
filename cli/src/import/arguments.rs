//! What is typed behind `\import`.

use std::path::Path;

use intake::options::{Options, switch};
use intake::proposal::Choices;

use crate::quoting;

const USAGE: &str = "usage: \\import FILE [TABLE] [OPTION=VALUE ...]";
/// The options of reading that apply.
const READING: &str = "delimiter, header, quote, escape, null, encoding, skip, comment, trim, names, \
    decimal_separator, thousands, dateformat, timestampformat, precision, auto_detect, normalize_names";

/// The file, the table and the options.
pub(super) struct Arguments {
    pub(super) path: String,
    /// Quoted for SQL.
    pub(super) table: String,
    pub(super) reading: Options,
    /// The options that say how times are written, which the server needs too.
    pub(super) time_options: Vec<(String, String)>,
    pub(super) choices: Choices,
    pub(super) is_preview: bool,
}

impl Arguments {
    pub(super) fn parse(typed: &str) -> Result<Self, String> {
        let mut words = split(typed, char::is_whitespace)?.into_iter().peekable();
        let path = unquoted(words.next().ok_or(USAGE)?);
        let table = match words.next_if(|word| word.starts_with('"') || !word.contains('=')) {
            Some(name) => table_name(name)?,
            None => quoting::name(&name_after(&path)),
        };
        let mut arguments = Self {
            path,
            table,
            reading: Options::default(),
            time_options: Vec::new(),
            choices: Choices::default(),
            is_preview: false,
        };
        arguments.set("normalize_names", "true")?;
        for word in words {
            let (name, value) = word.split_once('=').ok_or(USAGE)?;
            arguments.set(&name.to_ascii_lowercase(), &unquoted(value))?;
        }
        arguments.reading.check().map_err(|error| error.message)?;
        Ok(arguments)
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
            _ => {
                return Err(format!(
                    "unknown option {name}: there are time, tags, preview, {READING}"
                ));
            }
        }
        Ok(())
    }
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

/// Reads a dotted name as SQL does, and quotes its parts.
fn table_name(typed: &str) -> Result<String, String> {
    let part = |part: &str| {
        let is_quoted = part.starts_with(['"', '\'']);
        quoting::name(&if is_quoted { unquoted(part) } else { part.to_ascii_lowercase() })
    };
    let parts = split(typed, |character| character == '.')?;
    Ok(parts.into_iter().map(part).collect::<Vec<_>>().join("."))
}

/// Makes `air_2026` of `data/Air 2026.csv`.
fn name_after(path: &str) -> String {
    let stem = Path::new(path).file_stem().unwrap_or_default().to_string_lossy().to_lowercase();
    let words = stem.split(|character: char| !character.is_alphanumeric());
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}
