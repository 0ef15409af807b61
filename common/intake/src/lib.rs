//! Files and streams as people bring them: bytes to columns, for COPY, COPY INTO and external tables.
//!
//! What PostgreSQL reads keeps its meaning. Anything else is guessed only if one reading is possible; two readings
//! are an error that names an option. Nothing here knows a catalog, storage or async.
//!
//! | module                      | holds                                                        |
//! |-----------------------------|--------------------------------------------------------------|
//! | `options`                   | what a statement may say about its input                     |
//! | `encoding`, `bytes`, `input` | bytes to UTF-8, whole or in pieces                          |
//! | `records`, `json`, `binary` | text to fields                                               |
//! | `sample`, `examine`, `names` | the first rows; delimiter and header; fields to columns     |
//! | `margins`, `folders`        | lines of units and totals; values in the names of folders    |
//! | `workbook`                  | a sheet of Excel as CSV                                      |
//! | `numbers`, `times`, `cells` | fields to values                                             |
//! | `declared`                  | whole numbers, dates and UUIDs that are stored as texts      |
//! | `rows`, `series`            | rows of a table, by column                                   |
//! | `clock`, `replaced`         | the hour that clocks repeat; rows that replace each other    |
//! | `decoder`, `objects`        | delimited text and JSON to such rows                         |
//! | `messages`                  | the fields of a broker's message                             |
//! | `types`, `nested`           | the types of the columns of external tables                  |
//! | `batches`, `columns`        | their rows and values                                        |
//! | `tidy`                      | the table and the time within an export; a new table for it  |
//! | `proposal`                  | the table that a script gets without the option `tidy`       |
//! | `influx`                    | the files of InfluxDB 1.x; line protocol                     |
//!
//! Add an option: also touch docs/load/files.md.

pub mod batches;
mod binary;
pub mod bytes;
pub mod cells;
pub mod clock;
mod columns;
pub mod declared;
pub mod decoder;
pub mod encoding;
mod examine;
pub mod folders;
pub mod influx;
pub mod input;
mod json;
mod margins;
pub mod messages;
pub mod names;
mod nested;
mod numbers;
pub mod objects;
pub mod options;
pub mod proposal;
mod records;
pub mod replaced;
pub mod report;
pub mod rows;
mod sample;
pub mod series;
pub mod tidy;
pub mod times;
pub mod types;
pub mod workbook;

pub use model::input_error::{Error, Result};
