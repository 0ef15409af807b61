//! What is read of a document: a field, an element, its keys, whether it holds another one.

use crate::functions::by_row::{Definition, Make, Row, Takes};
use crate::functions::json::{
    AS_ARRAY, AS_VALUE, AT_PATH, AT_PATH_TEXT, BINARY, CHECKED, CONTAINS, ELEMENTS, ELEMENTS_TEXT,
    FIELDS, FIELDS_TEXT, GET, GET_TEXT, HAS, HAS_ALL, HAS_ANY, KEYS, ORDER_KEY, document,
};
use values::error::{Error, Result};
use values::json::{self, Json, Part, Style};

const MANY: usize = usize::MAX;

pub(super) const ALL: &[Definition] = &[
    of_key(GET, Make::Document(|row| Ok(got(row)?.map(str::to_owned)))),
    of_key(GET_TEXT, Make::Text(|row| as_text(got(row)?))),
    of_key(AT_PATH, Make::Document(|row| Ok(at(row)?.map(str::to_owned)))),
    of_key(AT_PATH_TEXT, Make::Text(|row| as_text(at(row)?))),
    extracting("json_extract_path", Make::Document(|row| Ok(along(row)?.map(str::to_owned)))),
    extracting(
        "jsonb_extract_path",
        Make::Document(|row| along(row)?.map(json::canonical).transpose()),
    ),
    extracting("json_extract_path_text", Make::Text(|row| as_text(along(row)?))),
    extracting("jsonb_extract_path_text", Make::Text(|row| as_text(along(row)?))),
    // As it was written.
    of_one(
        CHECKED,
        Make::Document(|row| {
            json::member(row.text(0), None, None).map(|_| Some(row.text(0).to_owned()))
        }),
    ),
    of_one(BINARY, Make::Document(|row| json::canonical(row.text(0)).map(Some))),
    of_one(ORDER_KEY, Make::Bytes(|row| json::order_key(row.text(0)).map(Some))),
    of_one(
        AS_ARRAY,
        Make::Document(|row| {
            let text = row.text(0);
            Ok(Some(if text.starts_with(['[', '{']) {
                text.to_owned()
            } else {
                format!("[{text}]")
            }))
        }),
    ),
    of_one(AS_VALUE, Make::Marked(AS_VALUE)),
    of_one("json_array_length", Make::Integer(array_length)),
    of_one("jsonb_array_length", Make::Integer(array_length)),
    of_one(
        "json_typeof",
        Make::Text(|row| Ok(Some(document(row, 0)?.value.type_name().to_owned()))),
    ),
    of_one(
        "jsonb_typeof",
        Make::Text(|row| Ok(Some(document(row, 0)?.value.type_name().to_owned()))),
    ),
    of_one(
        "json_strip_nulls",
        Make::Document(|row| {
            Ok(Some(json::written(&without_nulls(document(row, 0)?.value), Style::Compact)))
        }),
    ),
    of_one(
        "jsonb_strip_nulls",
        Make::Document(|row| {
            let stripped = json::sorted(without_nulls(document(row, 0)?.value))?;
            Ok(Some(json::written(&stripped, Style::Spaced)))
        }),
    ),
    of_one(
        "jsonb_pretty",
        Make::Text(|row| json::pretty(&json::sorted(document(row, 0)?.value)?).map(Some)),
    ),
    Definition {
        takes: Takes::Texts(2, 2),
        ..of_one(
            CONTAINS,
            Make::Bool(|row| {
                Ok(Some(json::contains(&document(row, 0)?.value, &document(row, 1)?.value)))
            }),
        )
    },
    of_key(HAS, Make::Bool(|row| Ok(Some(has(&document(row, 0)?.value, row.text(1)))))),
    of_key(
        HAS_ANY,
        Make::Bool(|row| {
            let whole = document(row, 0)?.value;
            Ok(Some(row.texts(1)?.iter().flatten().any(|key| has(&whole, key))))
        }),
    ),
    of_key(
        HAS_ALL,
        Make::Bool(|row| {
            let whole = document(row, 0)?.value;
            Ok(Some(row.texts(1)?.iter().flatten().all(|key| has(&whole, key))))
        }),
    ),
    of_one(
        ELEMENTS,
        Make::Texts(|row| {
            Ok(elements(&document(row, 0)?)?.iter().map(|one| Some(raw(one))).collect())
        }),
    ),
    of_one(
        ELEMENTS_TEXT,
        Make::Texts(|row| Ok(elements(&document(row, 0)?)?.iter().map(unquoted).collect())),
    ),
    of_one(
        KEYS,
        Make::Texts(|row| {
            let whole = document(row, 0)?;
            Ok(fields(&whole)?.iter().map(|(key, _)| Some(key.to_string())).collect())
        }),
    ),
    of_one(
        FIELDS,
        Make::Pairs(|row| {
            let whole = document(row, 0)?;
            Ok(fields(&whole)?
                .iter()
                .map(|(key, part)| (key.to_string(), Some(raw(part))))
                .collect())
        }),
    ),
    of_one(
        FIELDS_TEXT,
        Make::Pairs(|row| {
            let whole = document(row, 0)?;
            Ok(fields(&whole)?
                .iter()
                .map(|(key, part)| (key.to_string(), unquoted(part)))
                .collect())
        }),
    ),
];

const fn of_one(name: &'static str, make: Make) -> Definition {
    Definition { name, takes: Takes::Texts(1, 1), make }
}

const fn of_key(name: &'static str, make: Make) -> Definition {
    Definition { name, takes: Takes::Key(2, 2), make }
}

const fn extracting(name: &'static str, make: Make) -> Definition {
    Definition { name, takes: Takes::Texts(2, MANY), make }
}

fn raw(part: &Part<'_>) -> String {
    part.text.to_owned()
}

/// Returns a text without its quotes and escapes, and NULL for `null`.
pub(super) fn unquoted(part: &Part<'_>) -> Option<String> {
    match &part.value {
        Json::Null => None,
        Json::Text(text) => Some(text.to_string()),
        _ => Some(part.text.to_owned()),
    }
}

/// The same for the text of a value that was checked.
fn as_text(value: Option<&str>) -> Result<Option<String>> {
    Ok(match value {
        Some(quoted) if quoted.starts_with('"') => unquoted(&json::parse(quoted)?),
        other => other.filter(|text| *text != "null").map(str::to_owned),
    })
}

fn got<'a>(row: &Row<'a>) -> Result<Option<&'a str>> {
    let number = row.whole(1);
    json::member(row.text(0), number.is_none().then(|| row.text(1)), number)
}

fn at<'a>(row: &Row<'a>) -> Result<Option<&'a str>> {
    match &row.texts(1)?[..] {
        [] => Ok(Some(document(row, 0)?.text)),
        path => follow(row.text(0), path.iter().map(Option::as_deref)),
    }
}

fn along<'a>(row: &Row<'a>) -> Result<Option<&'a str>> {
    follow(row.text(0), (1..row.arrays.len()).map(|at| Some(row.text(at))))
}

fn follow<'k>(
    mut value: &str,
    path: impl Iterator<Item = Option<&'k str>>,
) -> Result<Option<&str>> {
    for key in path {
        let number = key.and_then(|key| key.trim().parse().ok());
        let Some(member) = json::member(value, key, number)? else { return Ok(None) };
        value = member;
    }
    Ok(Some(value))
}

/// Returns whether a text is a key of an object, an element of an array, or the document.
fn has(document: &Json<'_>, key: &str) -> bool {
    let is_key = |value: &Json<'_>| matches!(value, Json::Text(text) if text == key);
    match document {
        Json::Array(elements) => elements.iter().any(|element| is_key(&element.value)),
        Json::Object(_) => document.field(key).is_some(),
        plain => is_key(plain),
    }
}

fn refused(what: &str, found: &Json<'_>) -> Error {
    let of = match found {
        Json::Array(_) => "an array",
        Json::Object(_) => "an object",
        _ => "a scalar",
    };
    Error::new("22023", format!("cannot {what} {of}"))
}

fn elements<'a, 'b>(document: &'b Part<'a>) -> Result<&'b [Part<'a>]> {
    match &document.value {
        Json::Array(elements) => Ok(elements),
        other => Err(refused("extract elements from", other)),
    }
}

/// A key and its value.
type Entry<'a> = (std::borrow::Cow<'a, str>, Part<'a>);

fn fields<'a, 'b>(document: &'b Part<'a>) -> Result<&'b [Entry<'a>]> {
    match &document.value {
        Json::Object(fields) => Ok(fields),
        other => Err(refused("deconstruct", other)),
    }
}

fn array_length(row: &Row<'_>) -> Result<Option<i32>> {
    match document(row, 0)?.value {
        Json::Array(elements) => Ok(i32::try_from(elements.len()).ok()),
        other => Err(refused("get array length of", &other)),
    }
}

/// Takes fields that are null out of all objects.
fn without_nulls(value: Json<'_>) -> Json<'_> {
    match value {
        Json::Object(fields) => {
            let kept = fields.into_iter().filter(|(_, part)| part.value != Json::Null);
            Json::Object(kept.map(|(key, part)| (key, without_nulls(part.value).into())).collect())
        }
        Json::Array(elements) => {
            Json::Array(elements.into_iter().map(|part| without_nulls(part.value).into()).collect())
        }
        other => other,
    }
}
