//! SQL/JSON paths: `jsonb_path_query` and the like, `@?` and `@@`.

use crate::functions::by_row::{Definition, Make, Row, Takes};
use crate::functions::json::{HOLDS_AT_PATH, IS_AT_PATH, PATH_ROWS, document};
use values::error::{Error, Result};
use values::json::{BYTES_MAX, Json, Style, sorted, too_large, written};
use values::json_path::{Path, Value, Walk, is_mismatch, parse};
use values::time_zone::Zone;

pub(super) const ALL: &[Definition] = &[
    Definition {
        name: "__jsonpath",
        takes: Takes::Texts(1, 1),
        make: Make::Text(|row| {
            Ok(Some(values::json_path::parse_checked(row.text(0))?.to_string()))
        }),
    },
    of_path("jsonb_path_exists", Make::Bool(|row| exists(row, Caller::Function))),
    of_path(IS_AT_PATH, Make::Bool(|row| exists(row, Caller::Operator))),
    of_path("jsonb_path_match", Make::Bool(|row| holds(row, Caller::Function))),
    of_path(HOLDS_AT_PATH, Make::Bool(|row| holds(row, Caller::Operator))),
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

/// Operators have no variables, and their errors are silent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    Function,
    Operator,
}

impl Caller {
    fn is_silent(self, row: &Row<'_>) -> bool {
        self == Self::Operator || row.flag(3, false)
    }
}

/// It takes a document, a path, an object of variables, and whether errors are silent. The analyzer may add the
/// prefix of regular expressions, and a zone.
const fn of_path(name: &'static str, make: Make) -> Definition {
    Definition { name, takes: Takes::Key(2, 6), make }
}

/// Reads the arguments. Their errors are never silent.
fn with_path<T>(
    row: &Row<'_>,
    caller: Caller,
    run: impl FnOnce(&Path, &Walk<'_>) -> Result<T>,
) -> Result<T> {
    let root = sorted(document(row, 0)?.value)?;
    let variables =
        if row.has(2) { sorted(document(row, 2)?.value)? } else { Json::Object(Vec::new()) };
    if !matches!(variables, Json::Object(_)) {
        return Err(Error::new("22023", "\"vars\" argument is not an object"));
    }
    let variables = if caller == Caller::Operator { Json::Null } else { variables };
    let zone = row.has(5).then(|| Zone::named(row.text(5))).flatten();
    let local =
        zone.map(|zone| (zone, chrono::Utc::now().timestamp_nanos_opt().unwrap_or_default()));
    run(
        &parse(row.text(1))?,
        &Walk { root: &root, variables: &variables, regex_prefix: row.text(4), local },
    )
}

/// Calls `look` with what a path leads to; if errors are silent, with what it led to before one.
fn follow<T>(
    row: &Row<'_>,
    caller: Caller,
    look: impl FnOnce(&[Value<'_>]) -> Result<T>,
) -> Result<T> {
    with_path(row, caller, |path, walk| {
        let mut found = Vec::new();
        silenced(path.follow(walk, &mut found), caller.is_silent(row))?;
        look(&found)
    })
}

fn silenced<T>(found: Result<T>, is_silent: bool) -> Result<Option<T>> {
    match found {
        Err(error) if is_silent && is_mismatch(&error) => Ok(None),
        found => found.map(Some),
    }
}

fn exists(row: &Row<'_>, caller: Caller) -> Result<Option<bool>> {
    with_path(row, caller, |path, walk| silenced(path.exists(walk), caller.is_silent(row)))
}

fn holds(row: &Row<'_>, caller: Caller) -> Result<Option<bool>> {
    let is_silent = caller.is_silent(row);
    follow(row, caller, |found| match (found.first().map(AsRef::as_ref), found.len()) {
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
    follow(row, Caller::Function, |found| found.iter().take(count_max).map(text).collect())
}
