//! Keeps long texts from libraries that would overflow the stack on them, or pass the ceiling of memory.

use datafusion::arrow::array::{Array, AsArray, make_array};
use datafusion::arrow::datatypes::DataType;
use model::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;

use crate::error::{Error, Result};

/// The longest text that is cast to a decimal.
const DECIMAL_BYTES_MAX: usize = 1 << 20;
/// The memory that a pattern may take for each of its bytes, while it is compiled.
const PATTERN_BYTE_COST: usize = 400;

/// What a text is about to be read as.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TextUse {
    /// Arrow's cast recurses for every 38 digits.
    Decimal,
    /// A regular expression, or a pattern of LIKE, which may become one.
    Pattern,
}

impl TextUse {
    /// Checks one text.
    ///
    /// # Errors
    /// 22003 for a decimal, and 53200 for a pattern.
    pub fn check(self, text: &str) -> Result<()> {
        match self {
            Self::Pattern => crate::token::check_room(text.len().saturating_mul(PATTERN_BYTE_COST)),
            Self::Decimal if text.len() <= DECIMAL_BYTES_MAX => Ok(()),
            Self::Decimal => {
                let message =
                    format!("a text of {} bytes is out of range for type numeric", text.len());
                Err(Error::new(NUMERIC_VALUE_OUT_OF_RANGE, message))
            }
        }
    }

    /// Checks all texts within some values.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn check_all(self, values: &dyn Array) -> Result<()> {
        let check = |text: Option<&str>| self.check(text.unwrap_or_default());
        match values.data_type() {
            DataType::Utf8 => values.as_string::<i32>().iter().try_for_each(check),
            DataType::LargeUtf8 => values.as_string::<i64>().iter().try_for_each(check),
            DataType::Utf8View => values.as_string_view().iter().try_for_each(check),
            _ => {
                let parts = values.to_data().child_data().to_vec();
                parts.into_iter().try_for_each(|part| self.check_all(&make_array(part)))
            }
        }
    }
}

/// Returns whether a cast reads texts as decimals, also within arrays and records.
pub fn reads_decimals(from: &DataType, to: &DataType) -> bool {
    has_part(to, DataType::is_decimal) && has_part(from, DataType::is_string)
}

fn has_part(form: &DataType, is_meant: fn(&DataType) -> bool) -> bool {
    use DataType::{
        Dictionary, FixedSizeList, LargeList, LargeListView, List, ListView, Map, RunEndEncoded,
        Struct, Union,
    };
    match form {
        List(item)
        | LargeList(item)
        | ListView(item)
        | LargeListView(item)
        | FixedSizeList(item, _)
        | Map(item, _)
        | RunEndEncoded(_, item) => has_part(item.data_type(), is_meant),
        Struct(fields) => fields.iter().any(|field| has_part(field.data_type(), is_meant)),
        Union(fields, _) => fields.iter().any(|(_, field)| has_part(field.data_type(), is_meant)),
        Dictionary(_, values) => has_part(values, is_meant),
        other => is_meant(other),
    }
}
