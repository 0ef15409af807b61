//! One client's session: its state and transaction, how its queries are planned, how its rows are written.
//!
//! A folder names itself and those below it in this table, never one above; a test in `xtask` holds it to that.
//!
//! | folder     | holds                                                                                  |
//! |------------|----------------------------------------------------------------------------------------|
//! | `timescale` | the arguments of TimescaleDB's functions; chunks and retention; ONLY                  |
//! | `view_changes` | what renames mean to the views that read a relation; who owns a view             |
//! | `partitions` | reads and writes of a partition go to its partitioned table                          |
//! | `owners`   | who owns what the session creates                                                      |
//! | `write`    | rows to points to the cluster: INSERT, COPY, UPDATE, DELETE, line protocol, files read |
//! | `planning` | a query to its rows: the order of passes, views, the use of kept plans                 |
//! | `state`    | who the client is, its settings and transaction, what it keeps by name; connecting     |
//!
//! What sessions share is in the crate `instance`. Statements are run by `query`.

pub mod owners;
pub mod partitions;
pub mod planning;
pub mod state;
pub mod timescale;
pub mod view_changes;
pub mod write;

pub use state::Session;
