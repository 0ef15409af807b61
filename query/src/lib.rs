//! Sessions: what a statement is, who may run it, where its rows come from and go to.
//!
//! Front ends share one API and only translate: [`Session::connect`] opens a session, which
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
//!
//! What sessions share is in the crate `instance`. Text becomes a statement in `sql`; plans are run by `execution`.
//!
//! Change a statement: also touch `instance::access`, docs/sql/statements.md and sqllogictest/cases.

mod planning;
mod session;
mod statements;
mod write;

pub use datafusion::common::ScalarValue;
pub use execution::stages::worker::StageService;
pub use execution::stages::{ChannelTo, STAGE_SERVICE, StageNetwork};
pub use instance::access::public_key::{PublicKey, user_of};
pub use instance::access::scram::{Remembered, Verifier, make_verifier};
pub use instance::database::metrics::{Measure, MeasureKind};
pub use instance::database::notifications::Notification;
pub use instance::database::quotas::Admission;
pub use instance::database::usage::RouteUsage;
pub use instance::database::usage::kept::UsageKeeper;
pub use instance::database::{Database, DatabaseConfig};
pub use instance::files::rows::text::{TextForm, TextStyle};
pub use instance::files::rows::{RowFormat, RowWriter};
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
pub use values::array::{ELEMENTS_MAX, parse_array};
pub use values::bytes::numeric_text;
pub use values::error::{Error, Result};
pub use values::infinity::bound as time_bound;
pub use values::interval::in_words as spell_interval;
pub use values::pg_type::{modifier, origin, type_oid};
pub use values::quoting;
pub use values::text::{NULL_LENGTH, TypedColumn, time_of_day, typed_column, typed_columns};
pub use values::time_zone::{Zone, parse_date, parse_instant, parse_wall};
pub use values::types::NUMERIC;
pub use write::copy::{CopyFormat, CopyIn, CopyOut};
pub use write::lines::{BatchRows, RowBatch, Written};
