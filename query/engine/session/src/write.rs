//! Rows to points to the cluster.
//!
//! | module       | holds                                                                        |
//! |--------------|------------------------------------------------------------------------------|
//! | `insert`     | INSERT: literal rows without the planner, all others through it              |
//! | `change`     | DELETE, UPDATE, TRUNCATE                                                     |
//! | `copy`       | rows in PostgreSQL's formats, in and out                                     |
//! | `import`     | rows of files                                                                |
//! | `lines`      | rows that front ends decoded themselves; schemas grow as these need          |
//! | `new_buckets` | buckets for statements that load many rows                                   |
//! | `points`     | where all of these end: columns of rows to points, and points to the cluster |
//! | `defaults`   | what a new row gets where it leaves a column out                             |
//! | `fill`       | what the existing rows get for a new column                                  |
//! | `rewrite`    | rows copied into a new definition, beside writers                            |
//! | `expired`    | hidden rows: copies take them along, and late rows show them again           |
//! | `conflict`   | ON CONFLICT, and rows merged with those they update                          |
//! | `grouped`    | small INSERTs that look for their keys, and commit with other sessions       |
//! | `ordinary`   | all changes of ordinary tables: their transaction, and what they need of it  |
//! | `hypertable` | rows of hypertables to points; unique keys                                   |
//! | `commit`     | COMMIT: locks, checks of what was read, and changes to the cluster           |
//! | `returned`   | RETURNING: expressions over the rows that a statement changed                |

pub mod change;
pub mod commit;
pub mod conflict;
pub mod copy;
pub mod defaults;
pub mod expired;
pub mod fill;
pub mod first_row;
mod grouped;
pub mod hypertable;
pub mod import;
pub mod insert;
pub mod lines;
pub(crate) mod new_buckets;
pub mod ordinary;
pub mod points;
pub mod returned;
pub mod rewrite;
