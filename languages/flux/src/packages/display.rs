//! The text of values that hold others: `display` and `json.encode`.

use crate::arguments::{Arguments, Builtin, builtin};
use crate::convert::scalar_text;
use crate::error::{Result, invalid};
use crate::meter::Reservation;
use crate::value::Value;

/// `display` gives each element a line if there are more than these.
const INLINE_MAX: usize = 3;

pub(super) const JSON: &[Builtin] = &[builtin("encode", "v", |call| {
    Ok(Value::Bytes(print(call, Style::Json)?.into_bytes().into()))
})];

pub(super) fn display(call: &Arguments<'_>) -> Result<Value> {
    print(call, Style::Flux).map(Value::from)
}

#[derive(Clone, Copy, PartialEq)]
enum Style {
    Flux,
    Json,
}

struct Printer {
    style: Style,
    text: String,
    memory: Reservation,
}

fn print(call: &Arguments<'_>, style: Style) -> Result<String> {
    let mut printer = Printer { style, text: String::new(), memory: call.ctx.meter.reservation() };
    printer.value(&call.get("v")?, 0)?;
    Ok(printer.text)
}

impl Printer {
    fn push(&mut self, text: &str) -> Result<()> {
        self.memory.grow(2 * text.len()).map(|()| self.text.push_str(text))
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        let is_json = self.style == Style::Json;
        let (brackets, elements): (_, Vec<_>) = match value {
            Value::Array(array) => ("[]", array.values.iter().map(|value| (None, value)).collect()),
            Value::Record(record) => {
                let mut properties: Vec<_> =
                    record.iter().map(|(name, value)| (Some(name.to_string()), value)).collect();
                properties.sort();
                ("{}", properties)
            }
            Value::Dictionary(dictionary) if !is_json && dictionary.entries.is_empty() => {
                return self.push("[:]");
            }
            Value::Dictionary(dictionary) => (
                if is_json { "{}" } else { "[]" },
                dictionary.entries.iter().map(|(key, value)| (scalar_text(key), value)).collect(),
            ),
            _ if is_json => return self.push(&json_scalar(value)?),
            _ => return self.push(&flux_scalar(value)),
        };
        let has_lines = !is_json && elements.len() > INLINE_MAX;
        let line =
            |depth| if has_lines { format!("\n{}", "    ".repeat(depth)) } else { String::new() };
        let comma = if is_json || (has_lines && !matches!(value, Value::Dictionary(_))) {
            ","
        } else {
            ", "
        };
        self.push(&brackets[..1])?;
        for (index, (key, element)) in elements.into_iter().enumerate() {
            self.push(if index == 0 { "" } else { comma })?;
            self.push(&line(depth + 1))?;
            if let Some(key) = key {
                self.push(&if is_json { quoted(key) + ":" } else { key + ": " })?;
            }
            self.value(element, depth + 1)?;
        }
        self.push(&(line(depth) + &brackets[1..]))
    }
}

fn flux_scalar(value: &Value) -> String {
    match value {
        Value::Bytes(bytes) => {
            bytes.iter().fold("0x".to_owned(), |text, byte| text + &format!("{byte:02x}"))
        }
        Value::Float(number) if number.is_normal() && !(1e-4..1e21).contains(&number.abs()) => {
            let text = format!("{number:e}");
            let (digits, exponent) = text.split_once('e').unwrap_or_default();
            format!("{digits}e{:+03}", exponent.parse().unwrap_or(0))
        }
        _ => scalar_text(value).unwrap_or_else(|| format!("<{}>", value.type_name())),
    }
}

fn json_scalar(value: &Value) -> Result<String> {
    match (value, scalar_text(value)) {
        (Value::Null, _) => Ok("null".to_owned()),
        (Value::Time(time), _) => Ok(quoted(influxql::format_time(*time, None))),
        (Value::String(_) | Value::Duration(_) | Value::Regex(_), Some(text)) => Ok(quoted(text)),
        (Value::Bool(_), Some(text)) => Ok(text),
        (_, Some(text)) if value.as_float().is_some_and(f64::is_finite) => Ok(text),
        _ => invalid(format!(
            "this value of type {} cannot be encoded; convert it with display()",
            value.type_name()
        )),
    }
}

fn quoted(text: String) -> String {
    serde_json::Value::String(text).to_string()
}
