//! What the sessions of a node share: the running database, its catalog as SQL sees it, files, settings, privileges.
//!
//! A folder names itself and those below it in this table, never one above; a test in `xtask` holds it to that.
//!
//! | folder     | holds                                                                            |
//! |------------|----------------------------------------------------------------------------------|
//! | `functions` | functions that read a session's names, settings and catalog                     |
//! | `settings` | the settings that a session can have: names, defaults, checks                    |
//! | `catalog`  | databases and tables as DataFusion sees them, and the schemas that describe them |
//! | `files`    | places outside of the database, formats of rows, rows to files                   |
//! | `database` | limits, running statements, usage, audit log, cached plans                       |
//! | `access`   | who may do what; proofs of identity                                              |
//!
//! Nothing here knows a `Session` or runs a statement: that is the crate `query`.

pub mod access;
pub mod catalog;
pub mod database;
pub mod files;
pub mod functions;
pub mod settings;
