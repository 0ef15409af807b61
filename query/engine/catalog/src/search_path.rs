//! The setting `search_path`: its text, and the schemas in which it has bare names looked up.

use std::sync::{Arc, Weak};

use expressions::functions::postgres::quoted_ident;
use meta::{Catalog, TEMPORARY_SCHEMA};
use model::sqlstate::INVALID_PARAMETER_VALUE;
use runtime::access::Identity;
use sql::parser::PG_CATALOG;
use values::error::{Error, Result};

/// The path if none is set.
pub(crate) const DEFAULT: &str = "public";
/// Stands for the name of the current role.
const USER: &str = "$user";
/// The most names in a path.
const NAMES_MAX: usize = 256;

/// Where a session looks for names without a schema.
#[derive(Clone, Debug)]
pub struct SearchPath(Arc<[String]>);

/// The last path that a session has read, because each statement looks up several names.
#[derive(Clone, Debug, Default)]
pub(crate) struct ParsedPath {
    text: String,
    role: String,
    path: Option<SearchPath>,
}

/// The schemas of a path that a user could use when that was last checked.
#[derive(Debug)]
pub(crate) struct UsablePath {
    written: SearchPath,
    catalog: Weak<Catalog>,
    who: Identity,
    usable: SearchPath,
}

impl UsablePath {
    /// Returns the schemas that are usable. It asks again only if the path, the catalog or the user is another.
    pub(crate) fn get(
        last: &mut Option<Self>,
        written: SearchPath,
        (catalog, who): (&Arc<Catalog>, Identity),
        is_usable: impl FnMut(&&String) -> bool,
    ) -> SearchPath {
        last.take_if(|last| {
            !Arc::ptr_eq(&last.written.0, &written.0)
                || last.catalog.as_ptr() != Arc::as_ptr(catalog)
                || last.who != who
        });
        let check = || {
            let usable = SearchPath(written.0.iter().filter(is_usable).cloned().collect());
            Self { written, catalog: Arc::downgrade(catalog), who, usable }
        };
        last.get_or_insert_with(check).usable.clone()
    }
}

impl ParsedPath {
    /// Reads the setting for the current role.
    pub(crate) fn get(&mut self, text: &str, role: &str) -> SearchPath {
        if self.text != text || self.role != role {
            *self = Self { text: text.to_owned(), role: role.to_owned(), path: None };
        }
        self.path.get_or_insert_with(|| SearchPath::parse(text, role)).clone()
    }
}

impl SearchPath {
    fn parse(text: &str, role: &str) -> Self {
        let mut all = Vec::new();
        for name in names(text).unwrap_or_default() {
            let name = if name == USER { role.to_owned() } else { name };
            if !all.contains(&name) {
                all.push(name);
            }
        }
        Self(all.into())
    }

    /// Returns the schemas that the setting names.
    pub fn named(&self) -> &[String] {
        &self.0
    }

    /// Returns the schema of new objects.
    pub fn current(&self) -> Option<&str> {
        self.named().first().map(String::as_str)
    }

    /// Returns the schemas of relations and types. `pg_temp` and `pg_catalog` come first unless
    /// the setting gives them a place.
    pub fn searched(&self) -> impl Iterator<Item = &str> {
        let named = || self.named().iter().map(String::as_str);
        let implicit = [TEMPORARY_SCHEMA, PG_CATALOG].into_iter();
        implicit.filter(move |schema| named().all(|name| name != *schema)).chain(named())
    }

    /// Returns the schemas of functions, which never include `pg_temp`.
    pub fn lasting(&self) -> impl Iterator<Item = &str> {
        self.named().iter().map(String::as_str).filter(|name| *name != TEMPORARY_SCHEMA)
    }
}

/// Refuses a text that is no list of names.
pub(crate) fn check(text: &str) -> Result<()> {
    names(text).map(drop).ok_or_else(|| {
        let message = format!("invalid value for parameter \"search_path\": \"{text}\"");
        Error::new(INVALID_PARAMETER_VALUE, message)
            .hint(format!("list at most {NAMES_MAX} names, with commas between them"))
    })
}

/// Returns the setting as SHOW writes it.
pub(crate) fn shown(text: &str) -> String {
    let Some(names) = names(text).filter(|_| text.contains(['"', '\''])) else {
        return text.to_owned();
    };
    names.iter().map(|name| quoted_ident(name)).collect::<Vec<_>>().join(", ")
}

/// Returns the first name in the setting, or `public` if that is missing or `$user`.
pub(crate) fn first_name(text: &str) -> String {
    let first = names(text).into_iter().flatten().next();
    first.filter(|name| !name.is_empty() && name != USER).unwrap_or_else(|| DEFAULT.to_owned())
}

/// Splits a list, and folds the names without quotes. The strings of SET arrive in single quotes.
pub fn names(text: &str) -> Option<Vec<String>> {
    let (mut names, mut rest) = (Vec::new(), text.trim());
    while !rest.is_empty() && names.len() < NAMES_MAX {
        let (name, after) = match rest.chars().next()? {
            ',' => return None,
            quote @ ('"' | '\'') => in_quotes(rest, quote)?,
            _ => {
                let end = rest.find(|c: char| c == ',' || c.is_whitespace());
                let (name, after) = rest.split_at(end.unwrap_or(rest.len()));
                (name.to_lowercase(), after)
            }
        };
        names.push(name);
        rest = match after.trim_start() {
            "" => "",
            more => more.strip_prefix(',').filter(|next| !next.is_empty())?.trim_start(),
        };
    }
    rest.is_empty().then_some(names)
}

/// Returns the quoted name that a text begins with, and the rest.
fn in_quotes(text: &str, quote: char) -> Option<(String, &str)> {
    let (mut name, mut rest) = (String::new(), text.strip_prefix(quote)?);
    loop {
        let (part, after) = rest.split_once(quote)?;
        name.push_str(part);
        let Some(more) = after.strip_prefix(quote) else { return Some((name, after)) };
        name.push(quote);
        rest = more;
    }
}
