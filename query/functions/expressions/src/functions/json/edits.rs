//! Changed documents, in the form of `jsonb`: fields and elements set, inserted and taken away, documents put together.

use crate::functions::by_row::{Definition, Make, Row, Takes};
use crate::functions::json::{MERGED, WITHOUT, WITHOUT_PATH, document};
use values::error::{Error, Result};
use values::json::{self, Json, Part, Style, place};

pub(super) const ALL: &[Definition] = &[
    Definition {
        name: MERGED,
        takes: Takes::Texts(2, 2),
        make: Make::Document(|row| {
            finished(merged(document(row, 0)?.value, document(row, 1)?.value))
        }),
    },
    Definition { name: WITHOUT, takes: Takes::Key(2, 2), make: Make::Document(without) },
    Definition {
        name: WITHOUT_PATH,
        takes: Takes::Key(2, 2),
        make: Make::Document(|row| changed(row, &Change::Delete)),
    },
    Definition {
        name: "jsonb_set",
        takes: Takes::Key(3, 4),
        make: Make::Document(|row| {
            changed(row, &Change::Set { to: document(row, 2)?.value, create: row.flag(3, true) })
        }),
    },
    Definition {
        name: "jsonb_insert",
        takes: Takes::Key(3, 4),
        make: Make::Document(|row| {
            changed(
                row,
                &Change::Insert { new: document(row, 2)?.value, after: row.flag(3, false) },
            )
        }),
    },
    Definition {
        name: "jsonb_set_lax",
        takes: Takes::KeyOrNull(3, 5),
        make: Make::Document(set_lax),
    },
];

/// What is done at the end of a path.
enum Change<'a> {
    Set { to: Json<'a>, create: bool },
    Insert { new: Json<'a>, after: bool },
    Delete,
}

fn finished(document: Json<'_>) -> Result<Option<String>> {
    Ok(Some(json::written(&json::sorted(document)?, Style::Spaced)))
}

/// Puts documents together as `||` does: the keys of objects, else the elements of arrays.
fn merged<'a>(left: Json<'a>, right: Json<'a>) -> Json<'a> {
    let elements = |value: Json<'a>| match value {
        Json::Array(elements) => elements,
        other => vec![other.into()],
    };
    match (left, right) {
        (Json::Object(mut left), Json::Object(right)) => {
            left.extend(right);
            Json::Object(left)
        }
        (left, right) => Json::Array([elements(left), elements(right)].concat()),
    }
}

/// Takes keys, texts or one element away, as `-` does.
fn without(row: &Row<'_>) -> Result<Option<String>> {
    let whole = document(row, 0)?.value;
    let refused = |what: &str| Err(Error::new("22023", format!("cannot delete from {what}")));
    if let Some(number) = row.whole(1) {
        return match whole {
            Json::Array(mut elements) => {
                if let Some(at) = place(number, elements.len()) {
                    elements.remove(at);
                }
                finished(Json::Array(elements))
            }
            Json::Object(_) => refused("object using integer index"),
            _ => refused("scalar"),
        };
    }
    let keys = match row.arrays[1].data_type() {
        datafusion::arrow::datatypes::DataType::List(_) => row.texts(1)?,
        _ => vec![Some(row.text(1).to_owned())],
    };
    let is_kept = |text: &str| !keys.iter().flatten().any(|key| key == text);
    match whole {
        Json::Array(mut elements) => {
            elements.retain(|part| !matches!(&part.value, Json::Text(text) if !is_kept(text)));
            finished(Json::Array(elements))
        }
        Json::Object(mut fields) => {
            fields.retain(|(key, _)| is_kept(key));
            finished(Json::Object(fields))
        }
        _ => refused("scalar"),
    }
}

fn changed(row: &Row<'_>, change: &Change<'_>) -> Result<Option<String>> {
    let whole = document(row, 0)?.value;
    let path = row.texts(1)?;
    let of_null = |at| Error::new("22004", format!("path element at position {} is null", at + 1));
    let keys: Vec<&str> = path
        .iter()
        .enumerate()
        .map(|(at, key)| key.as_deref().ok_or_else(|| of_null(at)))
        .collect::<Result<_>>()?;
    if !matches!(whole, Json::Array(_) | Json::Object(_)) {
        let what = if matches!(change, Change::Delete) { "delete path" } else { "set path" };
        return Err(Error::new("22023", format!("cannot {what} in scalar")));
    }
    if matches!(change, Change::Delete | Change::Set { create: false, .. })
        && whole == Json::Array(Vec::new())
    {
        return finished(whole);
    }
    finished(at_path(whole, &keys, 1, change)?)
}

/// Changes what stands at a path; where that is not there, nothing.
fn at_path<'a>(
    value: Json<'a>,
    path: &[&str],
    depth: usize,
    change: &Change<'a>,
) -> Result<Json<'a>> {
    let [key, rest @ ..] = path else { return Ok(value) };
    match value {
        Json::Object(mut fields) => {
            // Of equal keys the last counts.
            let at = fields.iter().rposition(|(name, _)| name == key);
            match (at, rest, change) {
                (Some(at), [], Change::Delete) => {
                    fields.remove(at);
                }
                (Some(at), [], Change::Set { to, .. }) => fields[at].1 = to.clone().into(),
                (Some(_), [], Change::Insert { .. }) => {
                    let hint = "use jsonb_set to replace a value";
                    return Err(Error::new("22023", "cannot replace existing key").hint(hint));
                }
                (Some(at), _, _) => {
                    let inner = std::mem::replace(&mut fields[at].1, Json::Null.into());
                    fields[at].1 = at_path(inner.value, rest, depth + 1, change)?.into();
                }
                (None, [], Change::Set { to: new, create: true } | Change::Insert { new, .. }) => {
                    fields.push(((*key).to_owned().into(), new.clone().into()));
                }
                (None, ..) => {}
            }
            Ok(Json::Object(fields))
        }
        Json::Array(elements) => {
            let number = key.trim().parse().map_err(|_| {
                let message =
                    format!("path element at position {depth} is not an integer: \"{key}\"");
                Error::new("22P02", message)
            })?;
            in_array(elements, number, (rest, depth), change).map(Json::Array)
        }
        other => Ok(other),
    }
}

fn in_array<'a>(
    mut elements: Vec<Part<'a>>,
    number: i64,
    (rest, depth): (&[&str], usize),
    change: &Change<'a>,
) -> Result<Vec<Part<'a>>> {
    match (place(number, elements.len()), rest, change) {
        (Some(at), [], Change::Delete) => {
            elements.remove(at);
        }
        (Some(at), [], Change::Set { to, .. }) => elements[at] = to.clone().into(),
        (Some(at), [], Change::Insert { new, after }) => {
            elements.insert(at + usize::from(*after), new.clone().into());
        }
        (Some(at), _, _) => {
            let inner = std::mem::replace(&mut elements[at], Json::Null.into());
            elements[at] = at_path(inner.value, rest, depth + 1, change)?.into();
        }
        // Before the first, or behind the last.
        (None, [], Change::Set { to: new, create: true } | Change::Insert { new, .. }) => {
            let at = if number < 0 { 0 } else { elements.len() };
            elements.insert(at, new.clone().into());
        }
        (None, ..) => {}
    }
    Ok(elements)
}

/// `jsonb_set`, of which the fifth argument says what NULL as the new value means.
fn set_lax(row: &Row<'_>) -> Result<Option<String>> {
    if row.is_null(0) || row.is_null(1) || (row.arrays.len() > 3 && row.is_null(3)) {
        return Ok(None);
    }
    let create = row.flag(3, true);
    if row.has(2) {
        return changed(row, &Change::Set { to: document(row, 2)?.value, create });
    }
    match if row.arrays.len() > 4 { row.text(4) } else { "use_json_null" } {
        "use_json_null" => changed(row, &Change::Set { to: Json::Null, create }),
        "delete_key" => changed(row, &Change::Delete),
        "return_target" => finished(document(row, 0)?.value),
        "raise_exception" => Err(Error::new("22004", "JSON value must not be null")),
        _ => {
            let message = "null_value_treatment must be \"delete_key\", \"return_target\", \
                \"use_json_null\", or \"raise_exception\"";
            Err(Error::new("22023", message))
        }
    }
}
