//! Moving in: copies of PostgreSQL and MySQL databases, and the following of a publication.
//!
//! This crate knows no sessions. It writes by statements of SQL, which a [`Target`] runs with the
//! privileges of its user. A change of `ledger` also changes docs/formats/copies.md.
//!
//! | module     | holds                                                                   |
//! |------------|-------------------------------------------------------------------------|
//! | `follow`   | a subscription: its slot, its first copy, and batches of changes        |
//! | `copy`     | `COPY INTO DATABASE`: create, load, complete                            |
//! | `cut_over` | the comparison of followed tables at the end of a move                  |
//! | `postgres` | a client of PostgreSQL, its catalog, its types and pgoutput             |
//! | `mysql`    | the catalog, types and rows of MySQL and MariaDB                        |
//! | `load`     | rows in COPY's text format, stored in parts                             |
//! | `expiry`   | the rows that the database's TTL leaves out                             |
//! | `ledger`   | the table `cnosdb_copies`, by which a copy resumes                      |
//! | `plan`     | the statements that recreate tables here                                |
//! | `options`, `endpoint`, `target` | what is copied, from where, and to where           |

mod copy;
mod cut_over;
mod endpoint;
mod expiry;
mod follow;
mod ledger;
mod load;
mod mysql;
mod options;
mod plan;
mod postgres;
mod target;

pub use copy::Snapshot;
pub use endpoint::Endpoint;
pub use follow::subscription::Subscription;
pub use follow::{Batch, Follower};
pub use options::Options;
pub use target::{Row, Target};
