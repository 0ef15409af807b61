//! Turns the encodings of Kafka Connect and Debezium into the text that SQL reads.
//! Without a schema in the message, the type of the column decides.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::temporal_conversions::{
    date32_to_datetime, time64ns_to_time, timestamp_ms_to_datetime, timestamp_ns_to_datetime,
    timestamp_us_to_datetime,
};
use intake::messages::{Object, Value};
use model::sqlstate;
use model::time::{DAY_NS, MICROSECOND_NS, MILLISECOND_NS};
use protocols::lines::Precision;
use serde_json::Value as Json;
use values::error::{Error, Result};

use crate::sources::rows::{RowMaker, bytea_text};

/// Stands for a large value of PostgreSQL that an update has not changed. A column has it in its own type.
const UNAVAILABLE: &str = "__debezium_unavailable_value";
const UNAVAILABLE_BASE64: &str = "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==";
const UNAVAILABLE_UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";
/// No array or map that stands for it is longer.
const UNAVAILABLE_BYTES_MAX: usize = 4_096;
/// The longest encoded decimal. PostgreSQL's precision of 1,000 digits takes 556 bytes.
const DECIMAL_BYTES_MAX: usize = 1_024;

/// The schema of the last message, which most messages repeat.
#[derive(Default)]
pub(super) struct Types {
    schema: Option<String>,
    encodings: HashMap<String, Encoding>,
}

enum Encoding {
    Days,
    Timestamp { unit_ns: i64 },
    Time { unit_ns: i64 },
    Microseconds,
    Decimal { scale: i16 },
    ScaledDecimal,
    Base64,
    List(Box<Encoding>),
}

impl Types {
    pub(super) fn follow(&mut self, schema: Option<String>) -> Result<()> {
        if schema == self.schema {
            return Ok(());
        }
        let envelope: Json = serde_json::from_str(schema.as_deref().unwrap_or("null"))
            .map_err(|_| invalid("schema"))?;
        let row = fields(&envelope).filter(|part| part["field"] == "after").flat_map(fields);
        let encodings = row
            .filter_map(|field| {
                Some((field["field"].as_str()?.to_owned(), Encoding::declared(field)?))
            })
            .collect();
        *self = Self { schema, encodings };
        Ok(())
    }

    pub(super) fn is_unavailable(&self, name: &str, value: &Value) -> bool {
        let (Value::Scalar(text) | Value::Text(text) | Value::Nested(text)) = value else {
            return false;
        };
        if !text.starts_with(['[', '{']) || text.len() > UNAVAILABLE_BYTES_MAX {
            return [UNAVAILABLE, UNAVAILABLE_BASE64].contains(&text.as_str());
        }
        // An array of numbers or times has one for each byte.
        let number = |item: &Json| match (item, self.encodings.get(name)) {
            (Json::String(bytes), Some(Encoding::List(decimal))) => {
                decimal.decode(bytes)?.parse().ok()
            }
            (Json::String(digits), _) => digits.parse().ok(),
            (Json::Object(_), _) => Encoding::ScaledDecimal.decode(&item.to_string())?.parse().ok(),
            _ => item.as_f64(),
        };
        match serde_json::from_str(text) {
            Ok(Json::Array(items)) => match items.as_slice() {
                [only] => [UNAVAILABLE, UNAVAILABLE_BASE64, UNAVAILABLE_UUID]
                    .iter()
                    .any(|form| only == form),
                all => {
                    all.iter().map(number).eq(UNAVAILABLE.bytes().map(|byte| Some(f64::from(byte))))
                }
            },
            Ok(Json::Object(pairs)) => {
                pairs.get(UNAVAILABLE).is_some_and(|value| value == UNAVAILABLE)
            }
            _ => false,
        }
    }

    /// Decodes the values of a row, and leaves out those that are unavailable.
    pub(super) fn decode(&self, mut row: Object, maker: RowMaker<'_>) -> Result<Object> {
        row.retain(|(name, value)| !self.is_unavailable(name, value));
        for (name, value) in &mut row {
            let (Value::Scalar(text) | Value::Text(text) | Value::Nested(text)) = value else {
                continue;
            };
            let implied =
                if self.schema.is_none() { Encoding::implied(maker, name, text)? } else { None };
            if let Some(encoding) = self.encodings.get(name).or(implied.as_ref()) {
                *text = encoding.decode(text).ok_or_else(|| invalid(name))?;
            }
        }
        Ok(row)
    }
}

impl Encoding {
    fn declared(field: &Json) -> Option<Self> {
        let name = field["name"].as_str().and_then(|name| name.rsplit('.').next());
        Some(match name.or(field["type"].as_str())? {
            "Date" => Self::Days,
            "Timestamp" => Self::Timestamp { unit_ns: MILLISECOND_NS },
            "MicroTimestamp" => Self::Timestamp { unit_ns: MICROSECOND_NS },
            "NanoTimestamp" => Self::Timestamp { unit_ns: 1 },
            "Time" => Self::Time { unit_ns: MILLISECOND_NS },
            "MicroTime" => Self::Time { unit_ns: MICROSECOND_NS },
            "NanoTime" => Self::Time { unit_ns: 1 },
            "MicroDuration" => Self::Microseconds,
            "Decimal" => {
                Self::Decimal { scale: field["parameters"]["scale"].as_str()?.parse().ok()? }
            }
            "VariableScaleDecimal" => Self::ScaledDecimal,
            "bytes" | "Bits" => Self::Base64,
            "array" => Self::List(Box::new(Self::declared(&field["items"])?)),
            _ => return None,
        })
    }

    fn implied(
        RowMaker { target, options }: RowMaker<'_>,
        key: &str,
        text: &str,
    ) -> Result<Option<Self>> {
        let renamed = options.text.names.iter().find(|(from, _)| from == key);
        let Some(column) = target.index_of(renamed.map_or(key, |(_, to)| to)) else {
            return Ok(None);
        };
        Ok(match (target.columns.field(column).data_type(), text.parse::<i64>()) {
            // Its size tells no unit: a table has birthdays as well as recent times.
            (DataType::Timestamp(..), Ok(_)) if matches!(options.precision, Precision::Auto) => {
                return Err(unknown_unit(key));
            }
            (DataType::Date32, Ok(_)) => Some(Self::Days),
            (DataType::Time64(_), Ok(_)) => Some(Self::Time { unit_ns: MICROSECOND_NS }),
            (DataType::Interval(_), Ok(_)) => Some(Self::Microseconds),
            (DataType::Binary, _) => Some(Self::Base64),
            _ => None,
        })
    }

    fn decode(&self, text: &str) -> Option<String> {
        let number = || text.parse::<i64>().ok();
        Some(match self {
            Self::Days => date32_to_datetime(text.parse().ok()?)?.date().to_string(),
            Self::Timestamp { unit_ns: MILLISECOND_NS } => {
                format!("{}+00", timestamp_ms_to_datetime(number()?)?)
            }
            Self::Timestamp { unit_ns: MICROSECOND_NS } => {
                format!("{}+00", timestamp_us_to_datetime(number()?)?)
            }
            Self::Timestamp { .. } => format!("{}+00", timestamp_ns_to_datetime(number()?)?),
            Self::Time { unit_ns } => time64ns_to_time(
                number()?.checked_mul(*unit_ns).filter(|ns| (0..DAY_NS).contains(ns))?,
            )?
            .to_string(),
            Self::Microseconds => format!("{} microseconds", number()?),
            Self::Decimal { .. } if text.len() > DECIMAL_BYTES_MAX => return None,
            Self::Decimal { scale } => BigDecimal::new(
                BigInt::from_signed_bytes_be(&STANDARD.decode(text).ok()?),
                (*scale).into(),
            )
            .to_plain_string(),
            Self::ScaledDecimal => {
                let parts: Json = serde_json::from_str(text).ok()?;
                Self::Decimal { scale: parts["scale"].as_i64()?.try_into().ok()? }
                    .decode(parts["value"].as_str()?)?
            }
            Self::Base64 => bytea_text(&STANDARD.decode(text).ok()?),
            Self::List(item) => {
                let items =
                    serde_json::from_str::<Vec<Json>>(text).ok()?.into_iter().map(
                        |json| match json {
                            Json::Null => Some(Json::Null),
                            Json::String(text) => item.decode(&text).map(Json::String),
                            other => item.decode(&other.to_string()).map(Json::String),
                        },
                    );
                items.collect::<Option<Json>>()?.to_string()
            }
        })
    }
}

fn fields(schema: &Json) -> impl Iterator<Item = &Json> {
    schema["fields"].as_array().into_iter().flatten()
}

fn unknown_unit(name: &str) -> Error {
    let message = format!("an event without a schema does not tell the unit of \"{name}\"");
    Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .hint("have the schemas sent, or set the option precision if all timestamps have one unit")
}

fn invalid(name: &str) -> Error {
    Error::new(
        sqlstate::INVALID_TEXT_REPRESENTATION,
        format!("\"{name}\" is not encoded as Debezium's type says"),
    )
}
