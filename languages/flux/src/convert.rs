//! Conversions between the basic types. Null stays null.

use crate::column::Kind;
use crate::error::{Result, invalid};
use crate::time::{Duration, civil, parse_time};
use crate::value::Value;

pub(crate) type Conversion = fn(&Value) -> Result<Value>;

pub(crate) fn to_kind(kind: Kind) -> Conversion {
    match kind {
        Kind::Bool => to_bool,
        Kind::Int => to_int,
        Kind::UInt => to_uint,
        Kind::Float => to_float,
        Kind::Time => to_time,
        Kind::String | Kind::Null => to_string,
    }
}

pub(crate) fn to_bool(value: &Value) -> Result<Value> {
    match (value, value.as_float()) {
        (Value::Bool(_), _) => Ok(value.clone()),
        (Value::String(text), _) => text.parse().map(Value::Bool).or_else(|_| fail(value, "bool")),
        (_, Some(number @ (0.0 | 1.0))) => Ok(Value::Bool(number == 1.0)),
        _ => fail(value, "bool"),
    }
}

pub(crate) fn to_int(value: &Value) -> Result<Value> {
    Ok(Value::Int(match value {
        Value::Bool(value) => (*value).into(),
        Value::Int(value) | Value::Time(value) => *value,
        Value::UInt(value) => *value as i64,
        Value::Float(value) => *value as i64,
        Value::Duration(value) => value.approximate(),
        Value::String(text) => return text.parse().map(Value::Int).or_else(|_| fail(value, "int")),
        _ => return fail(value, "int"),
    }))
}

pub(crate) fn to_uint(value: &Value) -> Result<Value> {
    match value {
        Value::String(text) => text.parse().map(Value::UInt).or_else(|_| fail(value, "uint")),
        Value::Float(value @ 0.0..) => Ok(Value::UInt(*value as u64)),
        _ => match to_int(value) {
            Ok(Value::Int(value)) => Ok(Value::UInt(value as u64)),
            _ => fail(value, "uint"),
        },
    }
}

pub(crate) fn to_float(value: &Value) -> Result<Value> {
    let number = match value {
        Value::Bool(value) => Some(f64::from(*value)),
        Value::String(text) => text.parse().ok(),
        _ => value.as_float(),
    };
    number.map_or_else(|| fail(value, "float"), |number| Ok(Value::Float(number)))
}

pub(crate) fn to_time(value: &Value) -> Result<Value> {
    match value {
        Value::Int(time) | Value::Time(time) => Ok(Value::Time(*time)),
        Value::UInt(time) => Ok(Value::Time(*time as i64)),
        Value::String(text) => parse_time(text).map(Value::Time),
        _ => fail(value, "time"),
    }
}

pub(crate) fn to_duration(value: &Value) -> Result<Value> {
    Ok(Value::Duration(match value {
        Value::Duration(duration) => *duration,
        Value::Int(length) => Duration::fixed(*length),
        Value::UInt(length) => Duration::fixed(*length as i64),
        Value::String(text) => Duration::parse(text)?,
        _ => return fail(value, "duration"),
    }))
}

pub(crate) fn to_bytes(value: &Value) -> Result<Value> {
    match value {
        Value::Bytes(_) => Ok(value.clone()),
        Value::String(text) => Ok(Value::Bytes(text.as_bytes().into())),
        _ => fail(value, "bytes"),
    }
}

pub(crate) fn to_string(value: &Value) -> Result<Value> {
    match value {
        Value::String(_) => Ok(value.clone()),
        _ => scalar_text(value).map_or_else(|| fail(value, "string"), |text| Ok(text.into())),
    }
}

/// Returns the text of a basic value that is not null.
pub(crate) fn scalar_text(value: &Value) -> Option<String> {
    Some(match value {
        Value::Bool(value) => value.to_string(),
        Value::Int(value) => value.to_string(),
        Value::UInt(value) => value.to_string(),
        Value::Float(f64::INFINITY) => "+Inf".to_owned(),
        Value::Float(f64::NEG_INFINITY) => "-Inf".to_owned(),
        Value::Float(value) => value.to_string(),
        Value::String(text) => text.to_string(),
        Value::Time(time) => format!("{:.9}Z", civil(*time)),
        Value::Duration(duration) => duration.to_string(),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::Regex(pattern) => pattern.as_str().to_owned(),
        _ => return None,
    })
}

fn fail(value: &Value, target: &str) -> Result<Value> {
    if value.is_null() {
        return Ok(Value::Null);
    }
    let shown = scalar_text(value).map(|text| format!(" \"{text:.100}\"")).unwrap_or_default();
    invalid(format!("cannot convert {}{shown} to {target}", value.type_name()))
}
