//! Runs statements of SQL in the session of a client.
//!
//! | module        | holds                                                                    |
//! |---------------|--------------------------------------------------------------------------|
//! | `prepare`     | finding a statement's parameters and columns                             |
//! | `templates`   | repeated texts of the simple protocol, as prepared statements            |
//! | `execute`     | running a statement                                                      |
//! | `writes`      | the route of an INSERT, UPDATE or DELETE to its table                    |
//! | `insert_batches` | running an INSERT of one row for many: a pipeline, or a long VALUES   |
//! | `supervision` | listing, counting, limits and cancelling, for statements of any language |
//! | `promql`      | the requests of PromQL, and the check of a rule                          |
//! | `parameters`, `columns` | what front ends need to bind values and to describe tables     |
//! | `ingest`, `event_tables` | tables for Arrow batches, and for log records and spans       |
//! | `outdated_indexes` | the rebuild of the indexes of an earlier version                    |
//! | `view_stores`      | the task that stores the results of materialized views              |
//! | `unbound`     | the task that records what older and restored definitions use            |
//! | `old_kinds`   | the task that gives undecided tables of earlier versions their kind      |
//! | `batches`     | rows that a front end has decoded                                        |
//! | `received`    | rows of another server as statements; APPLY REJECTS                      |
//! | `sealing`     | what materialized views keep of expired rows                             |
//! | `table_locks` | which tables a statement locks, and in which modes                       |
//! | `lease`       | which statements run without a lease on the catalog                      |
//! | `secrets`     | the text of a statement without keys                                     |
//! | the others    | one kind of statement each                                               |
//!
//! Change a statement: also touch `runtime::access`, docs/sql/statements.md and sqllogictest/cases.

pub mod alerts;
mod audit;
pub mod backups;
pub mod batches;
mod channels;
mod cold;
pub mod columns;
mod compound;
mod copy;
mod copy_into;
mod cursors;
pub mod ddl;
mod describe_rows;
mod downsampled;
mod dump;
pub mod event_tables;
pub mod execute;
pub mod expiry;
mod explain;
mod extensions;
mod external;
mod functions;
pub mod iceberg;
pub mod ingest;
pub mod insert_batches;
mod jobs;
mod lease;
mod lock;
mod materialized;
pub mod moving_in;
mod nodes;
pub mod old_kinds;
pub mod outdated_indexes;
pub mod output;
pub mod parameters;
pub mod parsing;
mod policies;
pub mod postgres;
pub mod prepare;
pub mod prepared;
pub mod promql;
pub mod received;
pub mod running;
mod schedules;
pub mod sealing;
mod secrets;
pub mod series;
mod show;
pub mod snapshots;
pub mod sources;
pub mod supervision;
mod table_as;
mod table_locks;
pub mod templates;
mod temporary;
pub mod timescale;
pub mod transaction;
pub mod unbound;
mod upgrade;
pub mod upload;
pub mod view_stores;
mod views;
mod writes;
