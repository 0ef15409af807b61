//! Turns the cuts of the log into named rows, and delivers them. The crate `feeds` has the definitions.
//!
//! | module             | holds                                                        |
//! |--------------------|--------------------------------------------------------------|
//! | `change`, `shape`  | changes of rows by column name, and what their table is like |
//! | `cuts`             | the changes of a cut, in an order that can be applied        |
//! | `expired`          | the times that deletes and copies spare at a destination     |
//! | `scan`             | stored rows: for copies, and for fields that a write omits   |
//! | `row_filter`       | which rows pass a condition                                  |
//! | `key_set`          | the keys that a copy of an ordinary table must not delete    |
//! | `body`             | the bytes of `POST /api/v1/changes`                          |
//! | `sender`           | runs a subscription                                          |
//! | `receiver`         | stores what another server's subscription sends              |
//! | `rejects`          | the table of rows that a destination does not take           |
//! | `replication`      | PostgreSQL's replication commands, and pgoutput              |
//!
//! Invariant: if the records of a cut cannot express a change of a table, the table is *stale*, and is
//! copied from a snapshot. No change is left out in silence.

mod body;
mod change;
mod cuts;
mod expired;
mod key_set;
pub mod receiver;
mod rejects;
pub mod replication;
mod row_filter;
mod row_ids;
mod scan;
pub mod sender;
mod shape;
mod texts;
