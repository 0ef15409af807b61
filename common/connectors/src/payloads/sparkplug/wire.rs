//! The fields of Sparkplug B's payload that a reader needs, and the meaning of their data types.
//! Long lists stay bytes until an item is read, because an empty item is far larger in memory.

use bytes::Bytes;
use prost::Message;
use serde_json::{Value as Json, json};

use crate::Result;
use crate::payloads::{
    TREE_BYTES_MAX, bytea_text, check_size, double, float, malformed, timestamp,
};

const INT8: u32 = 1;
const INT16: u32 = 2;
const INT32: u32 = 3;
const INT64: u32 = 4;
const UINT8: u32 = 5;
const UINT16: u32 = 6;
const UINT32: u32 = 7;
const FLOAT: u32 = 9;
const DOUBLE: u32 = 10;
pub(super) const BOOLEAN: u32 = 11;
const STRING: u32 = 12;
const DATE_TIME: u32 = 13;
/// The type of an array is that of its items plus this.
const ARRAY_OF: u32 = 21;

#[derive(Message)]
pub(super) struct Payload {
    #[prost(uint64, optional, tag = "1")]
    pub(super) time_ms: Option<u64>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) metrics: Vec<Bytes>,
    #[prost(uint64, optional, tag = "3")]
    pub(super) sequence: Option<u64>,
    #[prost(string, tag = "4")]
    pub(super) uuid: String,
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) body: Bytes,
}

#[derive(Message)]
pub(super) struct Metric {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint64, optional, tag = "2")]
    pub(super) alias: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    pub(super) time_ms: Option<u64>,
    #[prost(uint32, tag = "4")]
    pub(super) data_type: u32,
    #[prost(bool, tag = "5")]
    pub(super) is_historical: bool,
    #[prost(bool, tag = "6")]
    pub(super) is_transient: bool,
    #[prost(bool, tag = "7")]
    pub(super) is_null: bool,
    #[prost(message, optional, tag = "9")]
    pub(super) properties: Option<Properties>,
    #[prost(oneof = "Value", tags = "10, 11, 12, 13, 14, 15, 16, 17, 18")]
    pub(super) value: Option<Value>,
}

#[derive(prost::Oneof)]
pub(super) enum Value {
    #[prost(uint32, tag = "10")]
    Int(u32),
    #[prost(uint64, tag = "11")]
    Long(u64),
    #[prost(float, tag = "12")]
    Float(f32),
    #[prost(double, tag = "13")]
    Double(f64),
    #[prost(bool, tag = "14")]
    Boolean(bool),
    #[prost(string, tag = "15")]
    Text(String),
    #[prost(bytes = "bytes", tag = "16")]
    Bytes(Bytes),
    #[prost(bytes = "bytes", tag = "17")]
    DataSet(Bytes),
    #[prost(message, tag = "18")]
    Template(Template),
}

#[derive(Message)]
pub(super) struct Template {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) metrics: Vec<Bytes>,
    #[prost(bool, tag = "5")]
    pub(super) is_definition: bool,
}

#[derive(Message)]
pub(super) struct Properties {
    #[prost(string, repeated, tag = "1")]
    keys: Vec<String>,
    #[prost(message, repeated, tag = "2")]
    values: Vec<Property>,
}

#[derive(Message)]
struct Property {
    #[prost(int32, optional, tag = "3")]
    int: Option<i32>,
}

#[derive(Message)]
struct DataSet {
    #[prost(string, repeated, tag = "2")]
    columns: Vec<String>,
    #[prost(uint32, repeated, tag = "3")]
    types: Vec<u32>,
    #[prost(message, repeated, tag = "4")]
    rows: Vec<Row>,
}

#[derive(Message)]
struct Row {
    #[prost(message, repeated, tag = "1")]
    cells: Vec<Cell>,
}

#[derive(Message)]
struct Cell {
    #[prost(uint64, optional, tag = "1")]
    int: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    long: Option<u64>,
    #[prost(float, optional, tag = "3")]
    float: Option<f32>,
    #[prost(double, optional, tag = "4")]
    double: Option<f64>,
    #[prost(bool, optional, tag = "5")]
    boolean: Option<bool>,
    #[prost(string, optional, tag = "6")]
    text: Option<String>,
}

impl Metric {
    pub(super) fn quality(&self) -> Option<i32> {
        let Properties { keys, values } = self.properties.as_ref()?;
        values.get(keys.iter().position(|key| key == "Quality")?)?.int
    }

    pub(super) fn integer(&self) -> Option<u64> {
        match self.value {
            Some(Value::Int(bits)) => Some(bits.into()),
            Some(Value::Long(bits)) => Some(bits),
            _ => None,
        }
    }

    /// Returns the value after its key in a document: `value` for a number, else `text`.
    pub(super) fn member(&self) -> Result<(&'static str, Json)> {
        let item_type = self.data_type.saturating_sub(ARRAY_OF);
        Ok(match self.value.as_ref().filter(|_| !self.is_null) {
            None | Some(Value::Template(_)) => ("value", Json::Null),
            Some(Value::Long(ms)) if self.data_type == DATE_TIME => ("text", time(*ms)?),
            Some(Value::Int(bits)) => ("value", integer((*bits).into(), self.data_type)),
            Some(Value::Long(bits)) => ("value", integer(*bits, self.data_type)),
            Some(Value::Float(value)) => ("value", float(*value)),
            Some(Value::Double(value)) => ("value", double(*value)),
            Some(Value::Boolean(value)) => ("value", u8::from(*value).into()),
            Some(Value::Text(text)) => ("text", text.as_str().into()),
            Some(Value::Bytes(bytes)) if (INT8..=DATE_TIME).contains(&item_type) => {
                ("text", array(bytes, item_type)?)
            }
            Some(Value::Bytes(bytes)) => ("text", bytea_text(bytes).into()),
            Some(Value::DataSet(bytes)) => ("text", data_set(bytes)?),
        })
    }
}

pub(super) fn time(ms: u64) -> Result<Json> {
    timestamp(ms.cast_signed().saturating_mul(1_000))
}

/// Signed integers travel in unsigned fields, with or without their sign extended.
fn integer(bits: u64, data_type: u32) -> Json {
    match data_type {
        INT8 => (bits as i8).into(),
        INT16 => (bits as i16).into(),
        INT32 => (bits as i32).into(),
        INT64 => bits.cast_signed().into(),
        _ => bits.into(),
    }
}

fn array(bytes: &[u8], item_type: u32) -> Result<Json> {
    check_size(bytes.len() * if item_type == BOOLEAN { 8 } else { 1 }, TREE_BYTES_MAX)?;
    let cut = || malformed("an array ends within an item");
    let item_bytes = match item_type {
        STRING => {
            return Ok(str::from_utf8(bytes).map_err(malformed)?.split_terminator('\0').collect());
        }
        BOOLEAN => {
            let (count, bits) = bytes.split_first_chunk().ok_or_else(cut)?;
            let bit = |at: usize| Ok(bits.get(at / 8).ok_or_else(cut)? & (0x80 >> (at % 8)) != 0);
            return (0..u32::from_le_bytes(*count) as usize).map(bit).collect();
        }
        INT8 | UINT8 => 1,
        INT16 | UINT16 => 2,
        INT32 | UINT32 | FLOAT => 4,
        _ => 8,
    };
    let item = |bytes: &[u8]| {
        let bits = bytes.iter().rfold(0, |bits, byte| bits << 8 | u64::from(*byte));
        match item_type {
            _ if bytes.len() < item_bytes => Err(cut()),
            FLOAT => Ok(float(f32::from_bits(bits as u32))),
            DOUBLE => Ok(double(f64::from_bits(bits))),
            DATE_TIME => time(bits),
            _ => Ok(integer(bits, item_type)),
        }
    };
    bytes.chunks(item_bytes).map(item).collect()
}

fn data_set(bytes: &[u8]) -> Result<Json> {
    check_size(bytes.len(), TREE_BYTES_MAX)?;
    let DataSet { columns, types, rows } = DataSet::decode(bytes).map_err(malformed)?;
    if rows.iter().any(|row| row.cells.len() != types.len()) {
        return Err(malformed("a row of a data set does not fit its types"));
    }
    let cell = |(cell, data_type): (Cell, &u32)| {
        (cell.int.or(cell.long).map(|bits| integer(bits, *data_type)))
            .or(cell.float.map(float))
            .or(cell.double.map(double))
            .or(cell.boolean.map(Json::from))
            .unwrap_or(cell.text.into())
    };
    let row = |row: Row| row.cells.into_iter().zip(&types).map(cell).collect::<Json>();
    Ok(json!({"columns": columns, "rows": rows.into_iter().map(row).collect::<Json>()}))
}
