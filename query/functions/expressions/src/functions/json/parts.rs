//! What is read of a document: a field, an element, its keys, whether it holds another one.

use std::borrow::Cow;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, BooleanArray, StringArray, StringBuilder};
use datafusion::common::ScalarValue;

use crate::functions::by_row::{ColumnKernel, Definition, Make, Row, Takes, append};
use crate::functions::json::{
    AS_ARRAY, AS_VALUE, AT_PATH, AT_PATH_TEXT, BINARY, CHECKED, CONTAINS, ELEMENTS, ELEMENTS_TEXT,
    FIELDS, FIELDS_TEXT, GET, GET_TEXT, HAS, HAS_ALL, HAS_ANY, KEYS, ORDER_KEY, document,
};
use values::error::{Error, Result};
use values::json::{self, Json, Part, Style};
use values::token;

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
            Make::Bool(|row| json::text_contains(row.text(0), &document(row, 1)?.value).map(Some)),
        )
    },
    of_key(HAS, Make::Bool(|row| has(row.text(0), row.text(1)).map(Some))),
    of_key(HAS_ANY, Make::Bool(|row| Ok(Some(has_each(row)?.contains(&true))))),
    of_key(HAS_ALL, Make::Bool(|row| Ok(Some(!has_each(row)?.contains(&false))))),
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
fn without_quotes(value: &str) -> Result<Option<Cow<'_, str>>> {
    if value.starts_with('"')
        && let Json::Text(string) = json::parse(value)?.value
    {
        return Ok(Some(string));
    }
    Ok((value != "null").then_some(Cow::Borrowed(value)))
}

fn as_text(value: Option<&str>) -> Result<Option<String>> {
    Ok(value.map_or(Ok(None), without_quotes)?.map(Cow::into_owned))
}

/// Returns the kernel of an operator, if it has one.
pub(super) fn column_kernel(name: &str) -> Option<ColumnKernel> {
    let kernel: ColumnKernel = match name {
        GET => |texts, key| members(texts, key, false),
        GET_TEXT => |texts, key| members(texts, key, true),
        AT_PATH => |texts, path| members_at(texts, path, false),
        AT_PATH_TEXT => |texts, path| members_at(texts, path, true),
        HAS => |texts, key| {
            let key = key.try_as_str()??;
            Some(test_each(texts, |text| has(text, key)))
        },
        CONTAINS => |texts, part| {
            let part = json::parse(part.try_as_str()??).ok()?.value;
            Some(test_each(texts, |text| json::text_contains(text, &part)))
        },
        _ => return None,
    };
    Some(kernel)
}

type Column = datafusion::common::Result<ArrayRef>;

fn members(texts: &StringArray, key: &ScalarValue, unquotes: bool) -> Option<Column> {
    let key = key.try_as_str()??;
    Some(find_each(texts, unquotes, |text| json::member(text, Some(key), None)))
}

fn members_at(texts: &StringArray, path: &ScalarValue, unquotes: bool) -> Option<Column> {
    let arrays = [path.to_array().ok().filter(|_| !path.is_null())?];
    let path = Row { arrays: &arrays, row: 0 }.texts(0).ok().filter(|keys| !keys.is_empty())?;
    Some(find_each(texts, unquotes, |text| follow(text, path.iter().map(Option::as_deref))))
}

fn find_each<'a>(
    texts: &'a StringArray,
    unquotes: bool,
    find: impl Fn(&'a str) -> Result<Option<&'a str>>,
) -> Column {
    let mut members = StringBuilder::with_capacity(texts.len(), 0);
    for text in texts {
        match text.map_or(Ok(None), &find)? {
            Some(member) if unquotes => append(&mut members, without_quotes(member)?.as_deref())?,
            member => append(&mut members, member)?,
        }
    }
    Ok(Arc::new(members.finish()))
}

fn test_each(texts: &StringArray, test: impl Fn(&str) -> Result<bool>) -> Column {
    let results =
        texts.iter().map(|text| token::check().and_then(|()| text.map(&test).transpose()));
    Ok(Arc::new(results.collect::<Result<BooleanArray>>()?))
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
fn has(text: &str, key: &str) -> Result<bool> {
    let mut is_found = false;
    json::for_each_key(text, |name| is_found |= name == key)?;
    Ok(is_found)
}

/// Returns the same for each key of an array that is not NULL.
fn has_each(row: &Row<'_>) -> Result<Vec<bool>> {
    let keys: Vec<String> = row.texts(1)?.into_iter().flatten().collect();
    let mut are_found = vec![false; keys.len()];
    json::for_each_key(row.text(0), |name| {
        keys.iter().zip(&mut are_found).for_each(|(key, is_found)| *is_found |= name == key);
    })?;
    Ok(are_found)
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
type Entry<'a> = (Cow<'a, str>, Part<'a>);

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
