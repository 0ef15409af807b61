//! Rows to points to the cluster.
//!
//! | module       | holds                                                                        |
//! |--------------|------------------------------------------------------------------------------|
//! | `destination` | the table that an INSERT, UPDATE or DELETE names                            |
//! | `dispatch`   | chooses how an INSERT, UPDATE or DELETE is kept apart from other writers     |
//! | `bind`       | from the syntax of a write to the `BoundWrite` that the writer runs          |
//! | `constraint_queries` | the statements behind the constraints of hypertables                 |
//! | `insert`     | INSERT into a series table: when its rows are appended without a read        |
//! | `change`     | DELETE, UPDATE and TRUNCATE of series: their locks, and tombstones           |
//! | `series`     | the rows of the writer to changes of series; unique keys                     |
//! | `copy`       | rows in PostgreSQL's formats, in and out                                     |
//! | `import`     | rows of files                                                                |
//! | `lines`      | rows that front ends decoded themselves; schemas grow as these need          |
//! | `new_buckets` | buckets for statements that load many rows                                   |
//! | `points`     | where all of these end: columns of rows to points, and points to the cluster |
//! | `defaults`   | the writer's defaults for the rows of a load                                 |
//! | `omitted`    | rows that omit fields with defaults, which a stored row must not get         |
//! | `fill`       | what the existing rows get for a new column                                  |
//! | `rewrite`    | rows copied into a new definition, beside writers                            |
//! | `refresh`    | the result of a snapshot's query into its table                              |
//! | `expired`    | stamps for rows in dropped chunks                                            |
//! | `aggregates` | materialized views that outlive their rows                                   |
//! | `watched_times` | times of a table at which others must not write before the commit         |
//! | `state_rows` | downsampled windows that are added to a table                                |
//! | `late_rows`  | new rows that such a view leaves out                                         |
//! | `emptiness`  | whether a table has rows                                                     |
//! | `implied_time` | the hint for a time that only a hypertable refuses                         |
//! | `bounds`     | times and ages as a time column stores them                                  |
//! | `conflict`   | INSERTs that must see the stored rows: their locks                           |
//! | `grouped`    | small INSERTs that look for their keys, and commit with other sessions       |
//! | `ordinary`   | writes that need a transaction, and the session as the writer sees it        |
//! | `hypertable` | INSERT into a hypertable with a key                                          |
//! | `commit`     | COMMIT: locks, checks of what was read, and changes to the cluster           |
//! | `returned`   | points as rows again                                                         |

pub mod aggregates;
pub mod bind;
pub mod bounds;
pub mod change;
pub mod commit;
mod conflict;
pub mod constraint_queries;
pub mod copy;
pub mod defaults;
mod destination;
mod dispatch;
mod emptiness;
pub mod expired;
pub mod fill;
mod grouped;
pub mod hypertable;
pub mod implied_time;
pub mod import;
mod insert;
mod late_rows;
pub mod lines;
pub(crate) mod new_buckets;
mod omitted;
pub mod ordinary;
pub mod points;
pub mod privileges;
pub mod refresh;
pub mod returned;
pub mod rewrite;
mod series;
pub mod state_rows;
pub mod statement_now;
pub mod watched_times;

pub use destination::{names_no_table, table_of};
pub use dispatch::{bind_statement, run, run_for};
pub use emptiness::has_rows;
