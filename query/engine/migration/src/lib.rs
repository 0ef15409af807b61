//! Moving in: copies of PostgreSQL and MySQL databases, and the following of a publication.
//!
//! This crate knows no sessions. It writes by statements of SQL, which a [`Target`] runs with the
//! privileges of its user. A change of `ledger` also changes docs/formats/copies.md.
//!
//! | module      | holds                                                                  |
//! |-------------|------------------------------------------------------------------------|
//! | `follow`    | a subscription: its slot, its first copy, and batches of changes       |
//! | `copy`      | `COPY INTO DATABASE`: create, load, complete                           |
//! | `steps`     | definitions that may be refused; functions and views in rounds         |
//! | `history`   | the stored windows that a continuous aggregate must keep               |
//! | `cut_over`  | the comparison of tables at the end of a move                          |
//! | `checksums` | the comparison of some times of a table, and their new copy            |
//! | `postgres`  | a client of PostgreSQL, its catalog, its types and pgoutput            |
//! | `mysql`     | the catalog, types and rows of MySQL and MariaDB                       |
//! | `load`      | rows in COPY's text format, stored in parts                            |
//! | `expiry`    | the rows that the database's TTL leaves out                            |
//! | `ledger`    | the tables by which a copy resumes                                     |
//! | `plan`      | the statements that recreate a database here                           |
//! | `options`, `times`, `endpoint`, `target` | what is copied, from where, and to where  |

mod checksums;
mod copy;
mod cut_over;
mod endpoint;
mod expiry;
mod follow;
mod history;
mod ledger;
mod load;
mod mysql;
mod options;
mod plan;
mod postgres;
mod steps;
mod target;
mod times;

pub use copy::Snapshot;
pub use endpoint::Endpoint;
pub use follow::subscription::{Findings, Subscription};
pub use follow::{Batch, Follower};
pub use history::attach_history;
pub use options::Options;
pub use target::{Row, Target, View};
