//! The patterns of `to_char`, `to_timestamp` and `to_number`.

pub mod datetime_format;
pub mod datetime_parse;
pub mod number_format;
