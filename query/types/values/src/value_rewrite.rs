//! How the text of a value changes when `ALTER TYPE` renames a label or adds a field.
//!
//! Tables and stored SQL hold such values as their texts. A new label `fine` for `ok` turns
//! `{"(1,ok)"}` into `{"(1,fine)"}`.

use std::sync::Arc;

use bytes::BytesMut;
use datafusion::arrow::array::{ArrayRef, ListArray, StringArray};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::Field;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use serde_json::{Value, json};

use crate::array::{ArrayText, parse_nested};
use crate::error::{Error, Result};
use crate::record;
use crate::text::put_list;
use crate::time_zone::Zone;

/// A change of the texts of one type. Applying it twice gives the same as applying it once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueRewrite {
    /// An enum has a new name for one label.
    Label { from: String, to: String },
    /// Each element of an array changes.
    Elements(Box<Self>),
    /// The change of each field of a record, if it has one. Fields that a text lacks become NULL.
    Fields(Vec<Option<Self>>),
}

impl ValueRewrite {
    /// Returns the new text of a value.
    ///
    /// # Errors
    /// 22P02 for a malformed array or record.
    pub fn apply(&self, text: &str) -> Result<String> {
        match self {
            Self::Label { from, to } => Ok(if text == from { to } else { text }.to_owned()),
            Self::Elements(change) => {
                let mut array = parse_nested(text)?;
                for element in array.elements.iter_mut().flatten() {
                    *element = change.apply(element)?;
                }
                array_text(array)
            }
            Self::Fields(changes) => {
                let mut fields = record::parse_padded(text, changes.len())?;
                for (field, change) in fields.iter_mut().zip(changes) {
                    if let (Some(field), Some(change)) = (field, change) {
                        *field = change.apply(field)?;
                    }
                }
                Ok(format!("({})", record::joined(fields.iter().map(Option::as_deref))))
            }
        }
    }

    /// Returns it as the argument of a function.
    pub fn encode(&self) -> String {
        self.to_json().to_string()
    }

    /// Undoes [`Self::encode`].
    ///
    /// # Errors
    /// 22023 for any other text.
    pub fn decode(text: &str) -> Result<Self> {
        let decoded = serde_json::from_str(text).ok().and_then(|json| Self::from_json(&json));
        decoded.ok_or_else(|| Error::new(INVALID_PARAMETER_VALUE, "invalid change of a type"))
    }

    fn to_json(&self) -> Value {
        match self {
            Self::Label { from, to } => json!({ "from": from, "to": to }),
            Self::Elements(change) => json!({ "elements": change.to_json() }),
            Self::Fields(changes) => {
                changes.iter().map(|change| change.as_ref().map(Self::to_json)).collect()
            }
        }
    }

    fn from_json(json: &Value) -> Option<Self> {
        if let Some(changes) = json.as_array() {
            return Some(Self::Fields(changes.iter().map(Self::from_json).collect()));
        }
        if let Some(change) = json.get("elements") {
            return Some(Self::Elements(Box::new(Self::from_json(change)?)));
        }
        let label = |key: &str| Some(json.get(key)?.as_str()?.to_owned());
        Some(Self::Label { from: label("from")?, to: label("to")? })
    }
}

fn array_text(ArrayText { lengths, elements }: ArrayText) -> Result<String> {
    let mut items: ArrayRef = Arc::new(StringArray::from(elements));
    for length in lengths.iter().skip(1).rev() {
        let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
        let rows_count = items.len().checked_div(*length).unwrap_or(0);
        let offsets = OffsetBuffer::from_repeated_length(*length, rows_count);
        items = Arc::new(ListArray::try_new(item, offsets, items, None).map_err(Error::internal)?);
    }
    let mut text = BytesMut::new();
    put_list(&items, &Zone::default(), &mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}
