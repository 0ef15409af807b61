//! A window state with the names of its columns, and the parts of a field as text.

// FORMAT: docs/formats/state_rows.md, v1

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BinaryArray, StringArray};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::ColumnId;
use model::windows::SketchKind;
use serde::{Deserialize, Serialize};
use tskv::StatePart;

/// The member of a field's parts that has the decimal places of its integers, unless they are 0.
pub(super) const SCALE: &str = "scale";

/// The parts of a field that has values, by their names.
pub(super) type Parts = BTreeMap<String, String>;

/// The state of one series or group in one window, which any table with such columns can take.
///
/// ```text
/// {"layers":[{"step_ns":3600000000000}],"layer":0,"tags":{"host":"db1"},"first_ns":0,"last_ns":9,
///  "rows":2,"fields":{"note":{"count":"2"}}}
/// ```
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WindowRecord {
    /// All layers that have its rows, and the position of its own among them.
    pub(super) layers: Vec<NamedLayer>,
    pub(super) layer: usize,
    /// Whether a call has dropped its rows, which may be loaded again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_return: bool,
    pub(super) tags: BTreeMap<String, String>,
    /// The time of its first row.
    pub first_ns: i64,
    pub(super) last_ns: i64,
    pub(super) rows: i64,
    pub(super) fields: BTreeMap<String, Parts>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NamedLayer {
    pub(super) step_ns: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) set: Option<NamedSet>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NamedSet {
    pub(super) tags: Vec<String>,
    pub(super) fields: Vec<String>,
    pub(super) sketches: Vec<(String, SketchKind)>,
}

/// The value of [`ColumnId::STATE`]. The row itself has the tags and the first time.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredState {
    pub(super) last_ns: i64,
    pub(super) rows: i64,
    pub(super) fields: BTreeMap<ColumnId, Parts>,
}

pub(super) fn part_name(part: StatePart) -> &'static str {
    match part {
        StatePart::Count => "count",
        StatePart::Sum => "sum",
        StatePart::Min => "min",
        StatePart::Max => "max",
        StatePart::First => "first",
        StatePart::FirstTime => "first_ns",
        StatePart::Last => "last",
        StatePart::LastTime => "last_ns",
        StatePart::Sketch(SketchKind::Percentiles) => "percentiles",
        StatePart::Sketch(SketchKind::Distinct) => "distinct",
        StatePart::Numeric(_) => "numeric",
    }
}

/// Returns the values of a part as text that reads back to the same values.
pub(super) fn to_texts(values: &ArrayRef) -> Result<StringArray, ArrowError> {
    Ok(match values.data_type() {
        DataType::Binary => {
            values.as_binary::<i32>().iter().map(|bytes| Some(STANDARD.encode(bytes?))).collect()
        }
        DataType::Timestamp(..) => to_texts(&cast(values, &DataType::Int64)?)?,
        _ => cast(values, &DataType::Utf8)?.as_string::<i32>().clone(),
    })
}

/// Reads what [`to_texts`] wrote.
pub(super) fn from_texts(texts: &StringArray, to: &DataType) -> Result<ArrayRef, ArrowError> {
    match to {
        DataType::Binary => {
            let bytes = texts.iter().map(|text| text.map(|text| STANDARD.decode(text)).transpose());
            let bytes: Result<BinaryArray, _> = bytes.collect();
            Ok(Arc::new(bytes.map_err(|error| ArrowError::ParseError(error.to_string()))?))
        }
        DataType::Timestamp(..) => cast(&from_texts(texts, &DataType::Int64)?, to),
        _ => cast_with_options(texts, to, &CastOptions { safe: false, ..CastOptions::default() }),
    }
}
