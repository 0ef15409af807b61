//! Turns the encodings of Kafka Connect and Debezium into the text that SQL reads.
//! Without a schema in the message, the type of the column decides.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::{BigInt, BigUint};
use connectors::bytea_text;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::arrow::temporal_conversions::{
    date32_to_datetime, time64ns_to_time, timestamp_ms_to_datetime, timestamp_ns_to_datetime,
    timestamp_us_to_datetime,
};
use intake::messages::{Object, Value};
use model::sqlstate;
use model::time::{DAY_NS, MICROSECOND_NS, MILLISECOND_NS};
use protocols::lines::Precision;
use serde_json::Value as Json;
use statements::sources::options::is_json;
use values::error::{Error, Result};
use values::pg_type;
use values::spatial::ewkb::{self, Flavour};
use values::spatial::ewkt;

use crate::sources::rows::RowMaker;

/// Stands for a large value of PostgreSQL that an update has not changed. A column has it in its own type.
const UNAVAILABLE: &str = "__debezium_unavailable_value";
const UNAVAILABLE_BASE64: &str = "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==";
const UNAVAILABLE_UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";
/// No array or map that stands for it is longer.
const UNAVAILABLE_BYTES_MAX: usize = 4_096;
/// The longest encoded decimal. PostgreSQL's precision of 1,000 digits takes 556 bytes.
const DECIMAL_BYTES_MAX: usize = 1_024;

/// The days that stand for infinite dates, in a snapshot and in the stream. They have overflowed.
const INFINITE_DAYS: [(i64, &str); 4] = [
    (-622_191_234, "infinity"),
    (-625_821_272, "-infinity"),
    (-2_147_472_692, "infinity"),
    (-2_147_472_691, "-infinity"),
];
/// From here on, a timestamp of either sign is infinite.
const INFINITE_US: i64 = 9_223_372_036_825_200_000;
/// MySQL writes the latitude of this reference system first.
const WGS_84: i32 = 4326;
/// No double has more digits after its point.
const ALL_DECIMALS: usize = 340;

/// The schema of the last message, which most messages repeat.
#[derive(Default)]
pub(super) struct Types {
    /// The kind of database that it is from.
    pub(super) connector: String,
    schema: Option<String>,
    encodings: HashMap<String, Encoding>,
}

enum Encoding {
    Days,
    Timestamp {
        unit_ns: i64,
    },
    Time {
        unit_ns: i64,
    },
    Microseconds,
    Decimal {
        scale: i16,
    },
    ScaledDecimal,
    Base64,
    /// Without a length if that varies.
    Bits {
        len: Option<u16>,
    },
    Boolean,
    /// `is_plain` tells a point from the shapes of PostGIS.
    Shape {
        is_plain: bool,
    },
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
        (self.schema, self.encodings) = (schema, encodings);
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
            let renamed = maker.options.text.names.iter().find(|(from, _)| from == name);
            let column = maker.target.index_of(renamed.map_or(name.as_str(), |(_, to)| to));
            let Some(column) = column.map(|index| maker.target.columns.field(index)) else {
                continue;
            };
            let implied = match self.schema {
                Some(_) => None,
                None => Encoding::implied(column, maker.options.precision, name, text)?,
            };
            let keeps_json = |encoding: &Encoding| {
                matches!(encoding, Encoding::Shape { .. })
                    && !maker.options.writes_shapes_as_text
                    && matches!(pg_type::type_oid(column), pg_type::TEXT | pg_type::VARCHAR)
            };
            if let Some(encoding) = self.encodings.get(name).or(implied.as_ref())
                && !keeps_json(encoding)
            {
                *text = self.as_copied(encoding, text, column).ok_or_else(|| invalid(name))?;
            }
        }
        Ok(row)
    }

    /// Returns a value as COPY INTO DATABASE writes it, if its column has the type that a copy gives.
    fn as_copied(&self, encoding: &Encoding, text: &str, column: &Field) -> Option<String> {
        let is_text = *column.data_type() == DataType::Utf8 && !is_json(column);
        let is_number = column.data_type().is_numeric();
        let bits = || match text.parse::<bool>() {
            Ok(bit) => Some(BigUint::from(bit)),
            Err(_) => STANDARD.decode(text).ok().map(|bytes| BigUint::from_bytes_le(&bytes)),
        };
        Some(match encoding {
            Encoding::Boolean | Encoding::Bits { .. } if is_number => {
                u64::try_from(bits()?).ok()?.to_string()
            }
            Encoding::Bits { len } if is_text => {
                format!("{:01$b}", bits()?, len.map_or(0, usize::from))
            }
            Encoding::Time { unit_ns } if matches!(column.data_type(), DataType::Interval(_)) => {
                format!(
                    "{} microseconds",
                    text.parse::<i64>().ok()?.checked_mul(*unit_ns)? / MICROSECOND_NS
                )
            }
            Encoding::Shape { is_plain }
                if is_text
                    && (self.connector == "postgresql"
                        || pg_type::type_oid(column) == pg_type::TEXT) =>
            {
                self.shape(text, *is_plain).unwrap_or_else(|| text.to_owned())
            }
            _ => encoding.decode(text)?,
        })
    }

    /// Returns `None` where the order of the axes is not known.
    fn shape(&self, text: &str, is_plain: bool) -> Option<String> {
        let parts: Json = serde_json::from_str(text).ok()?;
        let mut shape = ewkb::read(&STANDARD.decode(parts["wkb"].as_str()?).ok()?).ok()?;
        shape.srid = parts["srid"].as_i64().unwrap_or(0).try_into().ok()?;
        match (self.connector.as_str(), shape.srid) {
            ("postgresql", _) if is_plain => {
                return Some(format!("({},{})", parts["x"].as_f64()?, parts["y"].as_f64()?));
            }
            ("postgresql", _) => return shape.stored().ok(),
            ("mysql", WGS_84) => shape.figure.change(&|[x, y, z]| [y, x, z]),
            ("mysql", 0) | ("mariadb", _) => {}
            _ => return None,
        }
        Some(ewkt::write(&shape, Flavour::Standard, ALL_DECIMALS))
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
            "bytes" => Self::Base64,
            "Bits" => Self::Bits {
                len: field["parameters"]["length"].as_str().and_then(|len| len.parse().ok()),
            },
            "boolean" if field["parameters"]["__debezium.source.column.type"] == "BIT" => {
                Self::Bits { len: Some(1) }
            }
            "boolean" => Self::Boolean,
            "Point" => Self::Shape { is_plain: true },
            "Geometry" | "Geography" => Self::Shape { is_plain: false },
            "array" => Self::List(Box::new(
                Self::declared(&field["items"])
                    .filter(|item| !matches!(item, Self::Boolean | Self::Shape { .. }))?,
            )),
            _ => return None,
        })
    }

    fn implied(
        column: &Field,
        precision: Precision,
        key: &str,
        text: &str,
    ) -> Result<Option<Self>> {
        Ok(match (column.data_type(), text.parse::<i64>()) {
            // Its size tells no unit: a table has birthdays as well as recent times.
            (DataType::Timestamp(..), Ok(_)) if matches!(precision, Precision::Auto) => {
                return Err(unknown_unit(key));
            }
            (DataType::Date32, Ok(_)) => Some(Self::Days),
            (DataType::Time64(_), Ok(_)) => Some(Self::Time { unit_ns: MICROSECOND_NS }),
            (DataType::Interval(_), Ok(_)) => Some(Self::Microseconds),
            (other, _) if other.is_integer() && text.parse::<bool>().is_ok() => Some(Self::Boolean),
            (DataType::Binary, _) => Some(Self::Base64),
            _ => None,
        })
    }

    fn decode(&self, text: &str) -> Option<String> {
        let number = || text.parse::<i64>().ok();
        Some(match self {
            Self::Days => match INFINITE_DAYS.iter().find(|(days, _)| Some(*days) == number()) {
                Some((_, word)) => (*word).to_owned(),
                None => with_era(&date32_to_datetime(text.parse().ok()?)?.date().to_string())?,
            },
            Self::Timestamp { unit_ns }
                if number()?.saturating_abs().saturating_mul(unit_ns / MICROSECOND_NS)
                    >= INFINITE_US =>
            {
                (if number()? < 0 { "-infinity" } else { "infinity" }).to_owned()
            }
            Self::Boolean | Self::Shape { .. } => text.to_owned(),
            Self::Bits { len: Some(1) } if text.parse::<bool>().is_ok() => text.to_owned(),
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
            Self::Base64 | Self::Bits { .. } => bytea_text(&STANDARD.decode(text).ok()?),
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

/// Turns a date of ISO 8601, whose year may have a sign and may be 0, into one of SQL.
fn with_era(date: &str) -> Option<String> {
    let (year, rest) = date.split_at(date.len() - "-01-01".len());
    let year: i32 = year.parse().ok()?;
    Some(if year > 0 { format!("{year:04}{rest}") } else { format!("{:04}{rest} BC", 1 - year) })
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
