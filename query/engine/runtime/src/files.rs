//! Files outside of the database: rows read from them and written to them, on this machine's disk below one
//! folder, in S3, Google Cloud Storage or Azure.
//!
//! | module     | holds                                      |
//! |------------|--------------------------------------------|
//! | `location` | where the files of a tenant are            |
//! | `without_backups` | what a tenant sees of a store       |
//! | `format`   | how rows are written in them               |
//! | `listing`  | files as a table, read by DataFusion       |
//! | `int96`    | the unit of Parquet's oldest type of times |
//! | `text`     | CSV and JSON as a table, read by `intake`  |
//! | `export`   | rows to files                              |
//! | `rows`     | batches in the form that a reader asks for |
//! | `computed_numerics` | numerics in Arrow and Parquet     |
//!
//! The stores themselves, and what the configuration lets in, are in the crate `objects`.

pub mod computed_numerics;
pub mod export;
pub mod format;
mod int96;
pub mod listing;
pub mod location;
pub mod rows;
pub mod text;
mod without_backups;
