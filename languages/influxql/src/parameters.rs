//! Bound parameters: each `$name` becomes one token, so a value can never change a statement's structure.

use std::collections::HashMap;

use serde_json::Value as Json;

use crate::error::{Result, invalid};
use crate::scanner::Kind;
use crate::time::format_duration;

/// The values of a request's `$name`s.
#[derive(Clone, Debug, Default)]
pub struct Parameters(HashMap<String, std::result::Result<(Kind, String), String>>);

impl Parameters {
    /// Reads the JSON object of the request parameter `params`.
    ///
    /// A value that cannot be bound is an error only where a statement uses it.
    pub fn from_json(text: &str) -> Result<Self> {
        match serde_json::from_str::<HashMap<String, Json>>(text) {
            Ok(values) => {
                Ok(Self(values.into_iter().map(|(name, value)| (name, bind(&value))).collect()))
            }
            Err(error) => invalid(format!("error parsing query parameters: {error}")),
        }
    }

    /// Returns the kind and the text of the token that a parameter stands for.
    pub(crate) fn token(&self, name: &str) -> std::result::Result<(Kind, String), String> {
        match self.0.get(name) {
            _ if name.is_empty() => Err("empty bound parameter".to_owned()),
            Some(token) => token.clone(),
            None => Err(format!("missing parameter: {name}")),
        }
    }
}

fn bind(value: &Json) -> std::result::Result<(Kind, String), String> {
    match value {
        Json::String(text) => Ok((Kind::String, text.clone())),
        Json::Bool(true) => Ok((Kind::Word("TRUE"), String::new())),
        Json::Bool(false) => Ok((Kind::Word("FALSE"), String::new())),
        Json::Number(number) if number.is_f64() => Ok((Kind::Float, number.to_string())),
        Json::Number(number) => Ok((Kind::Integer, number.to_string())),
        Json::Null => Err("unable to bind parameter with type <nil>".to_owned()),
        Json::Array(_) => Err("unable to bind parameter with type []interface {}".to_owned()),
        Json::Object(entries) => match entries.iter().next() {
            Some((kind, value)) if entries.len() == 1 => bind_typed(kind, value),
            _ => Err("bound object parameter value must have exactly one entry".to_owned()),
        },
    }
}

fn bind_typed(kind: &str, value: &Json) -> std::result::Result<(Kind, String), String> {
    let text = value.as_str().map(str::to_owned);
    let (kind, text, complaint) = match kind {
        "ident" | "identifier" => (Kind::Identifier, text, "identifier must be a string value"),
        "regex" => (Kind::Regex, text, "regex literal must be a string value"),
        "string" => (Kind::String, text, "string literal must be a string value"),
        "float" | "number" => {
            let text = value.as_f64().map(|number| number.to_string());
            (Kind::Float, text, "number literal must be a float value")
        }
        "int" | "integer" => {
            let text = value.as_i64().map(|number| number.to_string());
            (Kind::Integer, text, "integer literal must be an integer value")
        }
        "duration" => {
            let text = text.or_else(|| value.as_i64().map(format_duration));
            (Kind::Duration, text, "duration literal must be a string or integer value")
        }
        _ => return Err(format!("unknown bind object type: {kind}")),
    };
    text.map(|text| (kind, text)).ok_or_else(|| complaint.to_owned())
}
