//! Documents made of values. Numbers, booleans, arrays and rows are such in JSON, all else is a text.

use bytes::BytesMut;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Fields};
use values::numeric::arrays::is_free;

use crate::functions::by_row::{Definition, Make, Row, Takes, marked};
use crate::functions::json::{
    AS_VALUE, BINARY_OF_PAIRS, BINARY_OF_VALUES, OF_PAIRS, OF_VALUES, OWN_NAME,
};
use values::error::{Error, Result};
use values::json::{Json, Part, canonical, parse, put_text};
use values::text::typed_column;
use values::time_zone::Zone;

const MANY: usize = usize::MAX;

pub(super) const ALL: &[Definition] = &[
    of_any("to_json", (1, 1), |row| whole(row, 0)),
    of_any("to_jsonb", (1, 1), |row| binary(whole(row, 0)?)),
    of_any("array_to_json", (1, 2), |row| whole(row, 0)),
    of_any("row_to_json", (1, 2), |row| whole(row, 0)),
    Definition { name: "__json_lines", takes: Takes::Texts(1, 1), make: Make::Document(in_lines) },
    of_any("json_build_array", (0, MANY), |row| built_array(row).map(Some)),
    of_any("jsonb_build_array", (0, MANY), |row| binary(Some(built_array(row)?))),
    of_any("json_build_object", (0, MANY), |row| built_object(row).map(Some)),
    of_any("jsonb_build_object", (0, MANY), |row| binary(Some(built_object(row)?))),
    of_any("__json_build_array", (1, 1), |row| of_elements(row, built_array)),
    of_any("__json_build_object", (1, 1), |row| of_elements(row, built_object)),
    of_any(OF_VALUES, (1, 1), of_values),
    of_any(BINARY_OF_VALUES, (1, 1), |row| binary(of_values(row)?)),
    of_any(OF_PAIRS, (2, 2), of_pairs),
    of_any(BINARY_OF_PAIRS, (2, 2), |row| binary(of_pairs(row)?)),
    of_texts("json_object", object_of_texts),
    of_texts("jsonb_object", |row| binary(object_of_texts(row)?)),
];

type MakeDocument = fn(&Row<'_>) -> Result<Option<String>>;

const fn of_any(name: &'static str, count: (usize, usize), make: MakeDocument) -> Definition {
    Definition { name, takes: Takes::Any(count.0, count.1), make: Make::Document(make) }
}

const fn of_texts(name: &'static str, make: MakeDocument) -> Definition {
    Definition { name, takes: Takes::Any(1, 2), make: Make::Document(make) }
}

fn binary(document: Option<String>) -> Result<Option<String>> {
    document.map(|text| canonical(&text)).transpose()
}

fn whole(row: &Row<'_>, at: usize) -> Result<Option<String>> {
    if row.is_null(at) { Ok(None) } else { json_of(&row.arrays[at], row.row).map(Some) }
}

/// Gives each element or field of a document a line, as the flag `pretty` does.
fn in_lines(row: &Row<'_>) -> Result<Option<String>> {
    let field = |name: &str, part: &Part<'_>| {
        let mut key = String::new();
        put_text(name, &mut key);
        format!("{key}:{}", part.text)
    };
    let (open, lines, close): (_, Vec<String>, _) = match parse(row.text(0))?.value {
        Json::Array(parts) => ('[', parts.iter().map(|part| part.text.to_owned()).collect(), ']'),
        Json::Object(fields) => {
            ('{', fields.iter().map(|(name, part)| field(name, part)).collect(), '}')
        }
        _ => return Ok(Some(row.text(0).to_owned())),
    };
    Ok(Some(format!("{open}{}{close}", lines.join(",\n "))))
}

/// Builds a document of the elements of an array, as VARIADIC asks for.
fn of_elements(row: &Row<'_>, build: fn(&Row<'_>) -> Result<String>) -> Result<Option<String>> {
    let Some(lists) = row.arrays[0].as_list_opt::<i32>().filter(|_| row.has(0)) else {
        return Ok(None);
    };
    let items = lists.value(row.row);
    let arrays: Vec<_> = (0..items.len()).map(|at| items.slice(at, 1)).collect();
    build(&Row { arrays: &arrays, row: 0 }).map(Some)
}

fn built_array(row: &Row<'_>) -> Result<String> {
    let values = row.arrays.iter().map(|array| json_of(array, row.row));
    Ok(format!("[{}]", values.collect::<Result<Vec<_>>>()?.join(", ")))
}

fn built_object(row: &Row<'_>) -> Result<String> {
    if !row.arrays.len().is_multiple_of(2) {
        let hint = "the arguments are keys and values in turn";
        return Err(
            Error::new("22023", "argument list must have even number of elements").hint(hint)
        );
    }
    let field = |(at, pair): (usize, &[ArrayRef])| {
        let if_null = format!("argument {} cannot be null", 2 * at + 1);
        let key = key_of(&pair[0], row.row, &if_null)?;
        Ok(format!("{key} : {}", json_of(&pair[1], row.row)?))
    };
    let fields = row.arrays.chunks(2).enumerate().map(field).collect::<Result<Vec<_>>>()?;
    Ok(format!("{{{}}}", fields.join(", ")))
}

/// Returns a value in quotes, as the key of a field.
fn key_of(array: &ArrayRef, row: usize, if_null: &str) -> Result<String> {
    if *array.data_type() == DataType::Null || array.is_null(row) {
        return Err(Error::new("22023", if_null).hint("object keys should be text"));
    }
    if matches!(array.data_type(), DataType::Struct(_)) && !is_free(array.data_type()) {
        let message = "key value must be scalar, not array, composite, or json";
        return Err(Error::new("22023", message).hint("cast it to text, or use ->> instead of ->"));
    }
    let mut key = String::new();
    put_text(&text_of(array, row)?, &mut key);
    Ok(key)
}

/// Makes an array of those that an aggregate collected: NULL of none.
fn of_values(row: &Row<'_>) -> Result<Option<String>> {
    if row.is_null(0) {
        return Ok(None);
    }
    let items = row.arrays[0].as_list::<i32>().value(row.row);
    let is_of_rows =
        matches!(items.data_type(), DataType::Struct(fields) if *fields != marked(AS_VALUE));
    let between = if is_of_rows && !is_free(items.data_type()) { ", \n " } else { ", " };
    let values = (0..items.len()).map(|item| json_of(&items, item)).collect::<Result<Vec<_>>>()?;
    Ok(Some(format!("[{}]", values.join(between))))
}

/// Makes an object of keys and values that an aggregate collected.
fn of_pairs(row: &Row<'_>) -> Result<Option<String>> {
    if row.is_null(0) || row.is_null(1) {
        return Ok(None);
    }
    let (keys, values) = (&row.arrays[0], &row.arrays[1]);
    let (keys, values) =
        (keys.as_list::<i32>().value(row.row), values.as_list::<i32>().value(row.row));
    let field = |item: usize| {
        let key = key_of(&keys, item, "field name must not be null")?;
        Ok(format!("{key} : {}", json_of(&values, item)?))
    };
    let fields = (0..keys.len()).map(field).collect::<Result<Vec<_>>>()?;
    Ok(Some(format!("{{ {} }}", fields.join(", "))))
}

/// Returns the first argument of `json_object`. If it is the only one, it may be an array of pairs.
fn keys_and_values(row: &Row<'_>) -> Result<Vec<Option<String>>> {
    let lists = row.arrays[0].as_list_opt::<i32>().filter(|_| row.arrays.len() == 1);
    let items = lists.map(|lists| lists.value(row.row));
    let Some(pairs) = items.filter(|items| items.as_list_opt::<i32>().is_some()) else {
        return row.texts(0);
    };
    let arrays = [pairs];
    let pair = |at: usize| match (Row { arrays: &arrays, row: at }).texts(0)? {
        pair if pair.len() == 2 => Ok(pair),
        _ => Err(Error::new("2202E", "array must have two columns")),
    };
    Ok((0..arrays[0].len()).map(pair).collect::<Result<Vec<_>>>()?.concat())
}

/// `json_object`: of keys and values in turn, or of an array of each.
fn object_of_texts(row: &Row<'_>) -> Result<Option<String>> {
    if (0..row.arrays.len()).any(|at| row.is_null(at)) {
        return Ok(None);
    }
    let first = keys_and_values(row)?;
    let pairs: Vec<(Option<String>, Option<String>)> = if row.arrays.len() == 2 {
        let second = row.texts(1)?;
        if first.len() != second.len() {
            return Err(Error::new("2202E", "mismatched array dimensions"));
        }
        first.into_iter().zip(second).collect()
    } else if first.len().is_multiple_of(2) {
        first.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect()
    } else {
        return Err(Error::new("2202E", "array must have even number of elements"));
    };
    let field = |(key, value): (Option<String>, Option<String>)| {
        let no_key = || Error::new("22004", "null value not allowed for object key");
        let mut field = String::new();
        put_text(&key.ok_or_else(no_key)?, &mut field);
        field.push_str(" : ");
        match value {
            Some(value) => put_text(&value, &mut field),
            None => field.push_str("null"),
        }
        Ok(field)
    };
    let fields = pairs.into_iter().map(field).collect::<Result<Vec<_>>>()?;
    Ok(Some(format!("{{{}}}", fields.join(", "))))
}

/// Writes a value as JSON.
fn json_of(array: &ArrayRef, row: usize) -> Result<String> {
    if *array.data_type() == DataType::Null || array.is_null(row) {
        return Ok("null".to_owned());
    }
    let quoted = |text: &str| {
        let mut quoted = String::new();
        put_text(text, &mut quoted);
        quoted
    };
    Ok(match array.data_type() {
        DataType::Boolean => array.as_boolean().value(row).to_string(),
        found if found.is_numeric() || is_free(found) => {
            let text = text_of(array, row)?;
            // NaN and infinity are no numbers there.
            if text.ends_with(|c: char| c.is_ascii_digit()) { text } else { quoted(&text) }
        }
        DataType::Struct(fields) => {
            let columns = array.as_struct().columns();
            if *fields == marked(AS_VALUE) {
                return Ok(columns[0].as_string::<i32>().value(row).to_owned());
            }
            let values = columns.iter().map(|column| json_of(column, row));
            let named = names(fields).into_iter().zip(values);
            let fields = named.map(|(name, value)| Ok(format!("{}:{}", quoted(&name), value?)));
            format!("{{{}}}", fields.collect::<Result<Vec<_>>>()?.join(","))
        }
        DataType::List(_) => {
            let items = array.as_list::<i32>().value(row);
            let values = (0..items.len()).map(|item| json_of(&items, item));
            format!("[{}]", values.collect::<Result<Vec<_>>>()?.join(","))
        }
        DataType::Timestamp(_, zone) => {
            let text = text_of(array, row)?.replacen(' ', "T", 1);
            // Hours alone are an offset in PostgreSQL's texts, not in those of JSON.
            let (time, era) = text.split_at(text.find(' ').unwrap_or(text.len()));
            let is_short = zone.is_some() && matches!(time.as_bytes()[time.len() - 3], b'+' | b'-');
            quoted(&format!("{time}{}{era}", if is_short { ":00" } else { "" }))
        }
        _ => quoted(&text_of(array, row)?),
    })
}

/// Returns the names of a row's fields; those without a name are f1, f2 and so on.
fn names(fields: &Fields) -> Vec<String> {
    let is_unnamed = fields.iter().enumerate().all(|(at, field)| {
        *field.name() == format!("c{at}") && !field.metadata().contains_key(OWN_NAME)
    });
    let name = |(at, name): (usize, &String)| {
        if is_unnamed { format!("f{}", at + 1) } else { name.clone() }
    };
    fields.iter().map(|field| field.name()).enumerate().map(name).collect()
}

fn text_of(array: &ArrayRef, row: usize) -> Result<String> {
    let zone = match array.data_type() {
        DataType::Timestamp(_, Some(zone)) => Zone::named(zone).unwrap_or_default(),
        _ => Zone::default(),
    };
    let mut text = BytesMut::new();
    typed_column(&array.slice(row, 1), &zone)?.put_text(0, &mut text)?;
    String::from_utf8(text.to_vec()).map_err(Error::internal)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::{Float64Array, TimestampNanosecondArray};

    use super::*;

    #[test]
    fn values_are_written_as_to_json_writes_them() {
        let number =
            |value: f64| json_of(&(Arc::new(Float64Array::from(vec![value])) as ArrayRef), 0);
        assert_eq!(number(1.5).unwrap(), "1.5");
        assert_eq!(number(f64::NAN).unwrap(), "\"NaN\"");
        let time = TimestampNanosecondArray::from(vec![500_000_000]);
        let zoned = Arc::new(time.clone().with_timezone("+00:00")) as ArrayRef;
        assert_eq!(json_of(&zoned, 0).unwrap(), "\"1970-01-01T00:00:00.5+00:00\"");
        assert_eq!(json_of(&(Arc::new(time) as ArrayRef), 0).unwrap(), "\"1970-01-01T00:00:00.5\"");
    }
}
