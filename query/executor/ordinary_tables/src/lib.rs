//! Ordinary tables: rows and indexes on top of the ordered map that a database's table set keeps.
//!
//! | module      | holds                                                               |
//! |-------------|---------------------------------------------------------------------|
//! | `row`       | rows as bytes                                                       |
//! | `key`       | the keys of rows, index entries and sequences                        |
//! | `changes`   | what a transaction has written and read                             |
//! | `access`    | a snapshot under a transaction's own writes                         |
//! | `temporary` | the map of a session's temporary tables                             |
//! | `sequences` | the numbers of sequences                                            |
//! | `relocation` | the keys of a table, for its successor in another database         |
//! | `read`      | tables and sequences as DataFusion sees them; the choice of an index |
//!
//! Nothing here knows sessions. Invariant: whatever a write depends on is a condition of its commit.

pub mod access;
pub mod changes;
pub mod key;
pub mod read;
pub mod relocation;
pub mod row;
pub mod sequences;
pub mod temporary;

pub use read::STORED_SCHEMA;
