//! The body of a query: the script, the dialect of its answer, and values from outside.
//!
//! Values are handed to the script as values, and never become part of its text.

use axum::http::header::CONTENT_TYPE;
use query::flux::{Dialect, Duration, External, Script};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{json_body, time};
use crate::call::AuthenticatedRequest;
use crate::failure::Failure;

/// How clients in Go write a time that is not set.
const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

#[derive(Default, Deserialize)]
struct Request {
    query: String,
    r#type: Option<String>,
    dialect: Option<RequestedDialect>,
    now: Option<String>,
    params: Option<Map<String, Value>>,
    #[serde(default)]
    r#extern: Value,
}

#[derive(Default, Deserialize)]
struct RequestedDialect {
    header: Option<bool>,
    delimiter: Option<String>,
    annotations: Option<Vec<Annotation>>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Annotation {
    Datatype,
    Group,
    Default,
}

pub(super) fn script(call: &AuthenticatedRequest) -> Result<Script, Failure> {
    let content_type =
        call.headers.get(CONTENT_TYPE).map(|value| value.as_bytes().to_ascii_lowercase());
    let request = if content_type.is_some_and(|name| name.starts_with(b"application/vnd.flux")) {
        Request { query: call.text()?.to_owned(), ..Request::default() }
    } else if call.text()?.trim_start().starts_with('{') {
        json_body(call)?
    } else {
        return Err(Failure::bad_request(
            "send a JSON object, or a script with Content-Type: application/vnd.flux",
        ));
    };
    if !matches!(request.r#type.as_deref(), None | Some("" | "flux")) {
        return Err(Failure::bad_request("type must be \"flux\"; InfluxQL goes to /query"));
    }
    let now = match request.now.as_deref() {
        None | Some(ZERO_TIME) => call.session.now_ns(),
        Some(text) => time("now", text)?,
    };
    let mut options =
        Vec::from_iter(request.params.map(|all| ("params".to_owned(), of_json(all.into()))));
    for (index, statement) in list(&request.r#extern["body"]).enumerate() {
        options.push(assignment(statement, now).ok_or_else(|| {
            let wanted = "an assignment of literals, arrays, records or now()";
            Failure::bad_request(format!("statement {} of extern is not {wanted}", index + 1))
        })?);
    }
    Ok(Script {
        text: request.query,
        now,
        options,
        dialect: request.dialect.unwrap_or_default().checked()?,
    })
}

impl RequestedDialect {
    fn checked(self) -> Result<Dialect, Failure> {
        let delimiter =
            self.delimiter.filter(|text| !text.is_empty()).map_or(Ok(','), |text| text.parse());
        let delimiter = delimiter.ok().filter(|sign| !matches!(sign, '"' | '\r' | '\n' | '\0'));
        let annotations = self.annotations.unwrap_or_default();
        Ok(Dialect {
            header: self.header.unwrap_or(true),
            delimiter: delimiter.ok_or_else(|| {
                Failure::bad_request(
                    "the delimiter must be one character, and no quote or line break",
                )
            })?,
            datatype: annotations.contains(&Annotation::Datatype),
            group: annotations.contains(&Annotation::Group),
            default: annotations.contains(&Annotation::Default),
        })
    }
}

fn of_json(value: Value) -> External {
    match value {
        Value::Null => External::Null,
        Value::Bool(value) => External::Bool(value),
        Value::Number(number) => {
            let integer =
                number.as_i64().map(External::Int).or(number.as_u64().map(External::UInt));
            integer.unwrap_or(External::Float(number.as_f64().unwrap_or(f64::NAN)))
        }
        Value::String(text) => External::String(text),
        Value::Array(all) => External::Array(all.into_iter().map(of_json).collect()),
        Value::Object(all) => {
            External::Record(all.into_iter().map(|(name, one)| (name, of_json(one))).collect())
        }
    }
}

fn assignment(statement: &Value, now: i64) -> Option<(String, External)> {
    let assignment = statement.get("assignment").unwrap_or(statement);
    Some((assignment["id"]["name"].as_str()?.to_owned(), of_syntax(&assignment["init"], now)?))
}

/// The parser of JSON limits the depth of the tree.
fn of_syntax(node: &Value, now: i64) -> Option<External> {
    let value = &node["value"];
    Some(match node["type"].as_str()? {
        "BooleanLiteral" => External::Bool(value.as_bool()?),
        "Identifier" => External::Bool(node["name"].as_str()?.parse().ok()?),
        "IntegerLiteral" => External::Int(digits(value).parse().ok()?),
        "UnsignedIntegerLiteral" => External::UInt(digits(value).parse().ok()?),
        "FloatLiteral" => External::Float(digits(value).parse().ok()?),
        "StringLiteral" => External::String(value.as_str()?.to_owned()),
        "RegexpLiteral" => External::Regex(value.as_str()?.to_owned()),
        "DateTimeLiteral" => External::Time(time("a literal", value.as_str()?).ok()?),
        "DurationLiteral" => {
            let parts = list(&node["values"])
                .map(|part| Some(digits(&part["magnitude"]) + part["unit"].as_str()?));
            External::Duration(Duration::parse(&parts.collect::<Option<String>>()?).ok()?)
        }
        "CallExpression" if node["callee"]["name"] == "now" => External::Time(now),
        "ParenExpression" => of_syntax(&node["expression"], now)?,
        "UnaryExpression" if node["operator"] == "+" => of_syntax(&node["argument"], now)?,
        "UnaryExpression" if node["operator"] == "-" => match of_syntax(&node["argument"], now)? {
            External::Int(value) => External::Int(value.checked_neg()?),
            External::Float(value) => External::Float(-value),
            External::Duration(Duration { months, nanoseconds }) => External::Duration(Duration {
                months: months.checked_neg()?,
                nanoseconds: nanoseconds.checked_neg()?,
            }),
            _ => return None,
        },
        "ArrayExpression" => External::Array(
            list(&node["elements"]).map(|one| of_syntax(one, now)).collect::<Option<_>>()?,
        ),
        "ObjectExpression" if node["with"].is_null() => {
            let property = |one: &Value| {
                let name = one["key"]["name"].as_str().or(one["key"]["value"].as_str())?;
                Some((name.to_owned(), of_syntax(&one["value"], now)?))
            };
            External::Record(list(&node["properties"]).map(property).collect::<Option<_>>()?)
        }
        _ => return None,
    })
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Clients write a number as such, or as a string.
fn digits(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
