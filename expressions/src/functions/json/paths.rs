//! SQL/JSON paths: `jsonb_path_query` and the like, `@?` and `@@`.

use crate::functions::by_row::{Definition, Make, Row, Takes};
use crate::functions::json::{HOLDS_AT_PATH, IS_AT_PATH, PATH_ROWS, document};
use crate::functions::regex::is_match;
use values::error::{Error, Result};
use values::json::{BYTES_MAX, Json, Style, sorted, too_large, written};
use values::json_path::{Path, Value, Walk, is_mismatch, parse};

pub(super) const ALL: &[Definition] = &[
    of_path("jsonb_path_exists", Make::Bool(|row| exists(row, row.flag(3, false)))),
    of_path(IS_AT_PATH, Make::Bool(|row| exists(row, true))),
    of_path("jsonb_path_match", Make::Bool(|row| holds(row, row.flag(3, false)))),
    of_path(HOLDS_AT_PATH, Make::Bool(|row| holds(row, true))),
    of_path("jsonb_path_query_first", Make::Document(|row| Ok(found(row, 1)?.pop()))),
    of_path(
        "jsonb_path_query_array",
        Make::Document(|row| Ok(Some(format!("[{}]", found(row, usize::MAX)?.join(", "))))),
    ),
    of_path(
        PATH_ROWS,
        Make::Texts(|row| Ok(found(row, usize::MAX)?.into_iter().map(Some).collect())),
    ),
];

/// It takes a document, a path, an object of variables, and whether errors are silent.
const fn of_path(name: &'static str, make: Make) -> Definition {
    Definition { name, takes: Takes::Key(2, 4), make }
}

/// Reads the arguments. Their errors are never silent.
fn with_path<T>(row: &Row<'_>, run: impl FnOnce(&Path, &Walk<'_>) -> Result<T>) -> Result<T> {
    let root = sorted(document(row, 0)?.value)?;
    let variables =
        if row.has(2) { sorted(document(row, 2)?.value)? } else { Json::Object(Vec::new()) };
    if !matches!(variables, Json::Object(_)) {
        return Err(Error::new("22023", "\"vars\" argument is not an object"));
    }
    run(&parse(row.text(1))?, &Walk { root: &root, variables: &variables, matches: is_match })
}

/// Calls `look` with what a path leads to; if errors are silent, with what it led to before one.
fn follow<T>(
    row: &Row<'_>,
    is_silent: bool,
    look: impl FnOnce(&[Value<'_>]) -> Result<T>,
) -> Result<T> {
    with_path(row, |path, walk| {
        let mut found = Vec::new();
        silenced(path.follow(walk, &mut found), is_silent)?;
        look(&found)
    })
}

fn silenced<T>(found: Result<T>, is_silent: bool) -> Result<Option<T>> {
    match found {
        Err(error) if is_silent && is_mismatch(&error) => Ok(None),
        found => found.map(Some),
    }
}

fn exists(row: &Row<'_>, is_silent: bool) -> Result<Option<bool>> {
    with_path(row, |path, walk| silenced(path.exists(walk), is_silent))
}

fn holds(row: &Row<'_>, is_silent: bool) -> Result<Option<bool>> {
    follow(row, is_silent, |found| match (found.first().map(AsRef::as_ref), found.len()) {
        (Some(Json::Bool(holds)), 1) => Ok(Some(*holds)),
        (Some(Json::Null), 1) => Ok(None),
        _ => silenced(Err(Error::new("22038", "single boolean result is expected")), is_silent),
    })
}

fn found(row: &Row<'_>, count_max: usize) -> Result<Vec<String>> {
    let mut bytes = 0;
    let text = |value: &Value<'_>| {
        let text = written(value, Style::Spaced);
        bytes += text.len();
        if bytes > BYTES_MAX { Err(too_large()) } else { Ok(text) }
    };
    follow(row, row.flag(3, false), |found| found.iter().take(count_max).map(text).collect())
}
