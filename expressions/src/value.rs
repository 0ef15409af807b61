//! Types, and values as people and programs write them.

pub mod array;
pub mod bytes;
pub mod date_time;
pub mod geometry;
pub mod interval;
pub mod json;
pub mod json_path;
pub mod named;
pub mod parameter;
pub mod pg_type;
pub mod quoting;
pub mod regex;
pub mod text;
pub mod time_zone;
pub mod types;
pub mod zone_rules;
