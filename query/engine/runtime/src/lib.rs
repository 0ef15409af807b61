//! What the sessions of a node share: the query runtime, files and privileges.
//!
//! A folder names itself and those below it in this table, never one above; a test in `xtask` holds it to that.
//!
//! | folder     | holds                                                                            |
//! |------------|----------------------------------------------------------------------------------|
//! | `files`    | places outside of the database, formats of rows, rows to files                   |
//! | `database` | limits, running statements, usage, audit log, cached plans                       |
//! | `access`   | who may do what; proofs of identity                                              |
//!
//! Nothing here knows a `Session` or runs a statement: that is the crate `query`.

pub mod access;
pub mod database;
pub mod files;
