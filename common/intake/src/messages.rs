//! The fields of one message of a broker, as JSON or CSV. Nothing is detected, because a message must
//! mean the same whichever others come with it.

use model::input_error::Result;

use crate::cells::{Cell, text};
use crate::input::Input;
use crate::json::{JsonRecords, Kind};
use crate::options::Options;
use crate::records::{Dialect, Records, Syntax};

/// A value as it is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Null,
    /// A number, a boolean, or a field of CSV.
    Scalar(String),
    /// A string of JSON.
    Text(String),
    /// An object or an array of JSON.
    Nested(String),
}

/// The keys and values of an object.
pub type Object = Vec<(String, Value)>;

/// Reads one object, several, or an array of them.
///
/// # Errors
/// 22P02 for anything else.
pub fn json_objects(message: &[u8]) -> Result<impl Iterator<Item = Result<Object>> + use<>> {
    // The serializer of a schema registry begins with a zero and the id of its schema. A string of C ends with NUL.
    let message = match message {
        [0, _, _, _, _, b'{' | b'[', ..] => &message[5..],
        _ => message,
    };
    let message = message.strip_suffix(b"\0").unwrap_or(message);
    let mut records = JsonRecords::new(input(message, &Options::default())?);
    let mut next = move || -> Result<Option<Object>> {
        if !records.advance()? {
            return Ok(None);
        }
        let members = records.members.iter().map(|member| {
            let value = match value(records.cell(member))? {
                Value::Scalar(json) if member.kind == Kind::Nested => Value::Nested(json),
                Value::Scalar(text) if member.kind == Kind::Text => Value::Text(text),
                other => other,
            };
            Ok((records.text[member.key.clone()].to_owned(), value))
        });
        members.collect::<Result<_>>().map(Some)
    };
    Ok(std::iter::from_fn(move || next().transpose()))
}

/// Reads the records of CSV that are not blank.
///
/// # Errors
/// An open quote, or bytes of another encoding.
pub fn csv_records(
    message: &[u8],
    options: &Options,
) -> Result<impl Iterator<Item = Result<Vec<Value>>> + use<>> {
    let mut records =
        Records::new(input(message, options)?, Dialect::new(Syntax::FileCsv, options));
    let mut next = move || -> Result<Option<Vec<Value>>> {
        while records.advance()? {
            if !records.is_blank() {
                let fields = records.fields.iter().map(|field| value(field.cell(records.text())?));
                return fields.collect::<Result<_>>().map(Some);
            }
        }
        Ok(None)
    };
    Ok(std::iter::from_fn(move || next().transpose()))
}

fn input(message: &[u8], options: &Options) -> Result<Input> {
    let mut input = Input::of_file(options.encoding);
    input.feed(message)?;
    input.end().map(|()| input)
}

fn value(cell: Cell<'_>) -> Result<Value> {
    Ok(match cell {
        Cell::Null => Value::Null,
        Cell::Text(written) | Cell::Number(written) => Value::Scalar(written.to_owned()),
        other => Value::Scalar(text(other)?.into()),
    })
}
