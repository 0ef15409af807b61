//! Annotated CSV, the text of streams.

pub(crate) mod read;
pub(crate) mod write;

use crate::column::Kind;

/// The words of the annotation `datatype`.
const DATATYPES: [(Kind, &str); 6] = [
    (Kind::Bool, "boolean"),
    (Kind::Int, "long"),
    (Kind::UInt, "unsignedLong"),
    (Kind::Float, "double"),
    (Kind::String, "string"),
    (Kind::Time, "dateTime:RFC3339"),
];
