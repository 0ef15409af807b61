//! Sessions: what a statement is, who may run it, where its rows come from and go to.
//!
//! Front ends share one API and only translate: [`Database::connect`] gives a [`Session`], which
//! prepares and executes; what comes back is an [`Output`].
//!
//! A folder names itself and those below it in this table, never one above; a test in `xtask` holds it to that.
//!
//! | folder       | holds                                                                                  |
//! |--------------|----------------------------------------------------------------------------------------|
//! | `statements` | running and preparing a statement, and a file for each that is no query                |
//! | `write`      | rows to points to the cluster: INSERT, COPY, UPDATE, DELETE, line protocol, files read |
//! | `planning`   | a query to its rows: the order of passes, views, the use of kept plans                 |
//! | `session`    | one client's state: who, where, settings, what it keeps by name; connecting            |
//! | `catalog`    | databases and tables as DataFusion sees them, and the schemas that describe them       |
//! | `files`      | places outside of the database, formats of rows, rows to files                         |
//! | `database`   | what all sessions share: limits, running statements, usage, audit log, kept plans      |
//! | `access`     | who may do what; proofs of identity                                                    |
//!
//! Text becomes a statement in the crate `sql`, plans run by `execution`, values and functions are in `expressions`.
//!
//! Change a statement: also touch `access`, docs/sql/statements.md and sqllogictest/cases.

mod access;
mod catalog;
mod database;
mod files;
mod planning;
mod session;
mod statements;
mod write;

pub use access::public_key::{PublicKey, user_of};
pub use access::scram::{Remembered, Verifier, make_verifier};
pub use database::metrics::{Measure, MeasureKind};
pub use database::notifications::Notification;
pub use database::quotas::Admission;
pub use database::usage::RouteUsage;
pub use database::usage::kept::UsageKeeper;
pub use database::{Database, DatabaseConfig};
pub use datafusion::common::ScalarValue;
pub use execution::stages::worker::StageService;
pub use execution::stages::{ChannelTo, STAGE_SERVICE, StageNetwork};
pub use expressions::error::{Error, Result};
pub use expressions::value::array::{ELEMENTS_MAX, parse_array};
pub use expressions::value::interval::in_words as spell_interval;
pub use expressions::value::pg_type::{origin, type_oid};
pub use expressions::value::quoting;
pub use expressions::value::text::{TypedColumn, time_of_day, typed_column, typed_columns};
pub use expressions::value::time_zone::{Zone, parse_date, parse_instant, parse_wall};
pub use expressions::value::types::NUMERIC;
pub use files::rows::text::{TextForm, TextStyle};
pub use files::rows::{RowFormat, RowWriter};
pub use intake::bytes::clean_text;
pub use intake::encoding::{Encoding, utf8};
pub use objects::FilesConfig;
pub use session::notice::Notice;
pub use session::prepared::Prepared;
pub use session::transaction::TransactionState;
pub use session::{CancelHandle, Session};
pub use sql::desugar::casts::uuid;
pub use sql::parser::parse;
pub use sql::position::located;
pub use sql::statement::{FetchCount, Statement};
pub use statements::output::Output;
pub use write::copy::{CopyFormat, CopyIn, CopyOut};
pub use write::lines::{BatchRows, RowBatch, Written};
