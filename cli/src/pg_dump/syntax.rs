//! Names and lists as pg_dump writes them: keywords in upper case, and relations with their schema.

use std::fmt;

use crate::quoting;

/// The name of a relation. It is displayed as SQL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) schema: String,
    pub(super) relation: String,
}

impl Name {
    /// Splits off the name that a text begins with.
    pub(super) fn split(text: &str) -> Option<(Self, &str)> {
        let (schema, rest) = identifier(text)?;
        let (relation, rest) = identifier(rest.strip_prefix('.')?)?;
        Some((Self { schema, relation }, rest))
    }

    /// Splits off the name that follows one of some beginnings.
    pub(super) fn after<'a>(text: &'a str, beginnings: &[&str]) -> Option<(Self, &'a str)> {
        beginnings.iter().find_map(|beginning| Self::split(text.strip_prefix(beginning)?))
    }

    pub(super) fn is_internal(&self) -> bool {
        is_internal(&self.schema)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", quoting::name(&self.schema), quoting::name(&self.relation))
    }
}

/// Returns whether a schema is one of TimescaleDB's own.
pub(super) fn is_internal(schema: &str) -> bool {
    schema.starts_with("_timescaledb_")
}

pub(super) fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | '$')
}

/// Splits off the identifier that a text begins with.
pub(super) fn identifier(text: &str) -> Option<(String, &str)> {
    let end = unquoted(text).find(|(_, character)| !is_in_word(*character));
    let (word, rest) = text.split_at(end.map_or(text.len(), |(at, _)| at));
    let name = match word.strip_prefix('"') {
        Some(quoted) => quoted.strip_suffix('"')?.replace("\"\"", "\""),
        None => word.to_owned(),
    };
    (!name.is_empty()).then_some((name, rest))
}

/// Returns the characters outside of strings and quoted names, with their positions.
pub(super) fn unquoted(text: &str) -> impl Iterator<Item = (usize, char)> {
    let mut open = None;
    text.char_indices().filter(move |(_, character)| {
        match open {
            None if matches!(character, '\'' | '"') => open = Some(*character),
            None => return true,
            Some(quote) if quote == *character => open = None,
            Some(_) => {}
        }
        false
    })
}

/// Returns where one of some keywords first stands outside of quotes.
pub(super) fn find(text: &str, keywords: &[&str]) -> Option<usize> {
    let begins_one = |at: &usize| keywords.iter().any(|word| text[*at..].starts_with(word));
    unquoted(text).map(|(at, _)| at).find(begins_one)
}

/// Splits off the items of the list in parentheses that a text begins with.
pub(super) fn list(text: &str) -> Option<(Vec<String>, &str)> {
    let text = text.trim_start().strip_prefix('(')?;
    let (mut items, mut start, mut depth) = (Vec::new(), 0, 0_usize);
    for (at, character) in unquoted(text) {
        match character {
            ',' | ')' if depth == 0 => {
                items.extend(Some(text[start..at].trim().to_owned()).filter(|one| !one.is_empty()));
                start = at + 1;
                if character == ')' {
                    return Some((items, text[start..].trim_start()));
                }
            }
            '(' | '[' => depth += 1,
            ')' | ']' => depth = depth.checked_sub(1)?,
            _ => {}
        }
    }
    None
}

/// Returns the elements of an array of strings.
pub(super) fn elements(array: &str) -> Vec<String> {
    let (mut all, mut element, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut characters = array.chars().skip(1);
    while let Some(character) = characters.next() {
        match character {
            '\\' => element.extend(characters.next()),
            '"' => is_quoted = !is_quoted,
            ',' | '}' if !is_quoted => all.push(std::mem::take(&mut element)),
            _ => element.push(character),
        }
    }
    all.retain(|element| !element.is_empty());
    all
}

/// Reads a field of COPY's text format. NULL becomes the empty string.
pub(super) fn field(text: &str) -> String {
    let (mut value, mut characters) = (String::new(), text.chars());
    while let Some(character) = characters.next() {
        value.extend(match (character, (character == '\\').then(|| characters.next()).flatten()) {
            (_, Some('N')) => None,
            (_, Some('n')) => Some('\n'),
            (_, Some('r')) => Some('\r'),
            (_, Some('t')) => Some('\t'),
            (_, Some(plain)) | (plain, None) => Some(plain),
        });
    }
    value
}
