//! PostgreSQL's types, its values as people and programs write them, and its errors.
//!
//! | module                                             | holds                                            |
//! |----------------------------------------------------|--------------------------------------------------|
//! | `error`                                            | errors with a SQLSTATE, for every crate above    |
//! | `token`                                            | whether the running statement has to stop        |
//! | `shares`                                           | the turns of tenants on the processors           |
//! | `sql_type`                                         | the one description of a type                    |
//! | `export`                                           | the rows of PostgreSQL 15's own catalog          |
//! | `types`, `pg_type`, `named`, `parameter`           | Arrow's types under PostgreSQL's names and OIDs  |
//! | `wire_type`                                        | the types of the protocol, and their formats     |
//! | `column_types`, `declared`                         | the types that tables store for columns          |
//! | `text`, `array`, `bytes`, `quoting`                | values as text                                   |
//! | `address`                                          | `inet`, `cidr` and `macaddr`                     |
//! | `extension_types`, `spatial`, `cube`, `ltree`      | the types of PostGIS and of other extensions     |
//! | `range`, `multirange`                              | ranges and their sets, held as their strings     |
//! | `bits`, `point`, `time_tz`, `hstore`, `record`     | further types that are held as their strings     |
//! | `value_rewrite`                                    | the new texts of values whose type has changed   |
//! | `text_search`                                      | `tsvector` and `tsquery`                         |
//! | `numeric`                                          | numerics with any number of digits               |
//! | `patterns`                                         | times and numbers by the patterns of `to_char`   |
//! | `strict`                                           | literals that PostgreSQL refuses                 |
//! | `long_texts`                                       | texts that are too long for Arrow's parsers      |
//! | `floats`                                           | one NaN for all that is stored                   |
//! | `date_time`, `interval`, `time_zone`, `zone_rules` | times                                            |
//! | `date_style`, `interval_style`, `infinity`         | a session's styles; times beyond the range       |
//! | `moment`                                           | dates and timestamps in PostgreSQL's whole range |
//! | `session_option`                                   | how such values reach a query's functions        |
//! | `json`, `json_path`, `regex`, `geometry`           | documents, patterns and shapes                   |
//!
//! Nothing here knows functions, plans, tables or sessions.

pub mod address;
pub mod array;
pub mod bits;
pub mod bytes;
pub mod column_types;
pub mod cube;
pub mod date_style;
pub mod date_time;
pub mod declared;
pub mod enums;
pub mod error;
pub mod export;
pub mod extension_types;
pub mod floats;
pub mod geometry;
pub mod hstore;
pub mod infinity;
pub mod interval;
pub mod interval_style;
pub mod json;
pub mod json_path;
pub mod long_texts;
pub mod ltree;
pub mod moment;
pub mod multirange;
pub mod named;
pub mod numeric;
pub mod parameter;
pub mod patterns;
pub mod pg_type;
pub mod point;
pub mod quoting;
pub mod range;
pub mod record;
pub mod regex;
mod session_option;
pub mod shares;
pub mod spatial;
pub mod sql_type;
pub mod strict;
pub mod text;
pub mod text_search;
pub mod tid;
pub mod time_tz;
pub mod time_zone;
pub mod token;
pub mod types;
pub mod value_rewrite;
pub mod wire_type;
pub mod zone_rules;
