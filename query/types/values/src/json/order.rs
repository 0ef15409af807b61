//! The order of `jsonb`: by kind, then by size, then by content. Numbers compare by their values.

use super::{Json, digits, parse, sorted};
use crate::error::Result;

/// The first byte of a key, in ascending order.
enum Kind {
    Null,
    Text,
    Negative,
    Zero,
    Positive,
    Bool,
    Array,
    Object,
}

/// Returns bytes that compare as a document does.
pub fn order_key(text: &str) -> Result<Vec<u8>> {
    let (document, mut key) = (sorted(parse(text)?.value)?, Vec::with_capacity(text.len()));
    // PostgreSQL sorts an empty array before everything, unless it is nested.
    if document != Json::Array(Vec::new()) {
        put(&document, &mut key);
    }
    Ok(key)
}

/// Returns whether a document has a number such as 1.0, which equals a shorter one.
pub fn has_trailing_zeros(value: &Json<'_>) -> bool {
    match value {
        Json::Number(number) => number.contains('.') && number.ends_with('0'),
        Json::Array(elements) => elements.iter().any(|element| has_trailing_zeros(&element.value)),
        Json::Object(fields) => fields.iter().any(|(_, field)| has_trailing_zeros(&field.value)),
        _ => false,
    }
}

fn put(value: &Json<'_>, key: &mut Vec<u8>) {
    match value {
        Json::Null => key.push(Kind::Null as u8),
        Json::Text(text) => put_text(text, key),
        Json::DateTime(time) => put_text(&time.to_string(), key),
        Json::Number(number) => {
            let (is_negative, digits, point) = digits(number);
            let (kind, mask) = match is_negative {
                _ if digits.is_empty() => (Kind::Zero, 0),
                true => (Kind::Negative, u8::MAX),
                false => (Kind::Positive, 0),
            };
            let size =
                (point ^ i64::MIN).to_be_bytes().into_iter().chain(digits.bytes()).chain([0]);
            key.push(kind as u8);
            key.extend(size.map(|byte| byte ^ mask));
        }
        Json::Bool(value) => key.extend([Kind::Bool as u8, u8::from(*value)]),
        Json::Array(elements) => {
            key.push(Kind::Array as u8);
            key.extend((elements.len() as u32).to_be_bytes());
            elements.iter().for_each(|element| put(&element.value, key));
        }
        Json::Object(fields) => {
            key.push(Kind::Object as u8);
            key.extend((fields.len() as u32).to_be_bytes());
            for (name, field) in fields {
                put_text(name, key);
                put(&field.value, key);
            }
        }
    }
}

/// A string of a document has no zero byte, so that can end it.
fn put_text(text: &str, key: &mut Vec<u8>) {
    key.push(Kind::Text as u8);
    key.extend(text.bytes().chain([0]));
}
