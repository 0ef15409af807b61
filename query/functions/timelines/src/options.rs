//! The arguments of the aggregate that makes summaries. Two of them are constants.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use values::error::{Error, Result};

use crate::run::Rule;

/// The places of the arguments. The columns that name a series come last.
pub const TIME: usize = 0;
pub const VALUE: usize = 1;
pub const RULE: usize = 2;
pub const INPUT: usize = 3;
pub const SERIES: usize = 4;

/// Where rows lie that are outside the range of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Side {
    Before,
    After,
}

/// What is known of the rows that the aggregate gets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Input {
    /// Sorted times that no run may cross.
    pub cuts: Vec<i64>,
    /// Whether an accumulator gets all readings that a series has between two cuts, and in order.
    /// Otherwise it must keep each of them.
    pub is_ordered: bool,
    /// Present if only the readings next to the range matter.
    pub side: Option<Side>,
    /// Present if a series may move between groups. It has the columns of the table that decide this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moves_by: Option<Vec<String>>,
    /// Whether it may also return to a group. A run then has only readings that came one after the
    /// other, so each reading that is out of order is a run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_return: bool,
}

/// Returns the first of some sorted times that lies after another.
pub(crate) fn first_after(times: &[i64], time: i64) -> Option<i64> {
    times.get(times.partition_point(|one| *one <= time)).copied()
}

/// An aggregate gets its constants once for each row, which a dictionary makes cheap.
fn dictionary(value: ScalarValue) -> ScalarValue {
    ScalarValue::Dictionary(Box::new(DataType::UInt8), Box::new(value))
}

impl Rule {
    /// Returns it as an argument.
    pub fn constant(&self) -> ScalarValue {
        dictionary(ScalarValue::Utf8(serde_json::to_string(self).ok()))
    }
}

impl Input {
    /// Returns it as an argument. EXPLAIN shows only the start of bytes.
    pub fn constant(&self) -> ScalarValue {
        dictionary(ScalarValue::Binary(serde_json::to_vec(self).ok()))
    }
}

/// Reads a [`Rule`] or an [`Input`].
///
/// # Errors
/// 22023 for any other argument.
pub fn read<T: DeserializeOwned>(constant: Option<&ScalarValue>) -> Result<T> {
    let bytes = match constant {
        Some(ScalarValue::Dictionary(_, value)) => return read(Some(value)),
        Some(ScalarValue::Utf8(Some(text))) => text.as_bytes(),
        Some(ScalarValue::Binary(Some(bytes))) => bytes,
        _ => &[],
    };
    serde_json::from_slice(bytes).map_err(|_| misuse())
}

/// Returns the error of a call that the analyzer has not written.
pub fn misuse() -> Error {
    Error::new(INVALID_PARAMETER_VALUE, "the summaries of readings cannot be called directly")
        .hint("call consumption, time_avg, time_integral or time_in")
}
