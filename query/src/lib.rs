//! The API of the query layer, the languages other than SQL, and schedules.
//!
//! Front ends share one API and only translate: [`Session::connect`] opens a session, [`prepare`] and
//! [`execute`] run statements in it, and what comes back is an [`Output`].
//!
//! A folder names itself and those below it in this table, never one above; a test in `xtask` holds it to that.
//!
//! | folder        | holds                                                                          |
//! |---------------|--------------------------------------------------------------------------------|
//! | `background`  | the list of the tasks that the supervisor runs                                 |
//! | `sources`     | reading brokers into tables, exactly once; starting subscriptions              |
//! | `schedules`   | running recording rules, continuous queries and regular backups when they are due |
//! | `flux`        | scripts of Flux, and InfluxDB 2's buckets and deletes                          |
//! | `influxql`    | the statements of InfluxQL                                                     |
//!
//! Statements of SQL run in the crate `statements`. Planning and writing are in `session`.

mod background;
pub mod flux;
pub mod influxql;
mod schedules;
mod sources;

pub use background::start_background_tasks;
pub use blob_store::{FilesConfig, NamedStore};
pub use changes::receiver::receive as receive_changes;
pub use changes::replication::stream::SlotStream;
pub use changes::replication::{Replication, Reply, copy_from_snapshot};
pub use connectors::{ConnectionConfig, Connections};
pub use datafusion::common::ScalarValue;
pub use execution::stages::worker::StageService;
pub use execution::stages::{ChannelTo, STAGE_SERVICE, StageNetwork};
pub use intake::bytes::clean_text;
pub use intake::encoding::{Encoding, utf8};
pub use meta::{LoginMethod, TEMPORARY_SCHEMA, TenantVersion};
pub use runtime::access::client_certificate::CertifiedName;
pub use runtime::access::jwt::TOKEN_BYTES_MAX;
pub use runtime::access::oidc::{OidcConfig, OidcIssuer};
pub use runtime::access::profile::Profile;
pub use runtime::access::public_key::{PublicKey, user_of};
pub use runtime::access::scram::{Remembered, Verifier, make_verifier};
pub use runtime::database::backends::CancelHandle;
pub use runtime::database::logins::LoginScope;
pub use runtime::database::metrics::{Metric, MetricKind};
pub use runtime::database::notifications::Notification;
pub use runtime::database::quotas::{Admission, TenantPlaces};
pub use runtime::database::session_memory::Lease;
pub use runtime::database::supervisor::Supervisor;
pub use runtime::database::usage::RouteUsage;
pub use runtime::database::usage::kept::UsageKeeper;
pub use runtime::database::{DatabaseConfig, QueryRuntime, Tracking};
pub use runtime::files::computed_numerics::arrow_schema as readable_schema;
pub use runtime::files::rows::text::{TextForm, TextStyle};
pub use runtime::files::rows::{RowFormat, RowWriter};
pub use session::state::Session;
pub use session::state::notice::Notice;
pub use session::state::prepared::Prepared;
pub use session::state::prepared::{PreparedBy, missing_statement};
pub use session::state::transaction::TransactionState;
pub use session::write::copy::{CopyFormat, CopyIn, CopyOut};
pub use session::write::lines::{BatchRows, Written};
pub use sql::compound::tag as compound_tag;
pub use sql::fragment::Fragment;
pub use sql::parser::parse as parse_without_session;
pub use sql::position::located;
pub use sql::statement::{ChannelAction, FetchCount, Statement};
pub use statements::alerts;
pub use statements::backups::ownership::data_directory;
pub use statements::batches::write_batches;
pub use statements::columns::{relation_columns, tag_columns};
pub use statements::event_tables::EventTable;
pub use statements::execute::execute;
pub use statements::iceberg::listing as iceberg;
pub use statements::ingest::{IfExists, Ingest, IngestTarget};
pub use statements::insert_batches::{
    Attempt, Batch, BatchBuilder, LongInsert, execute_batch, may_batch,
};
pub use statements::output::Output;
pub use statements::parameters::input::{
    StatementClock, array_parameter, parameter_of_text, parameter_of_value, parameter_zone,
};
pub use statements::parameters::{number_placeholders, with_influxdb3_types, without_iox};
pub use statements::parsing::parse;
pub use statements::prepare::prepare;
pub use statements::prepared::with_tree;
pub use statements::promql;
pub use statements::templates::{Script, read_script};
pub use statements::transaction::{check_not_failed, commit_implicit};
pub use statements::upload::{Upload, UploadTarget};
pub use values::bytes::{NEGATIVE_SIGN, numeric_text, put_digits, put_numeric_text};
pub use values::declared::uuid;
pub use values::error::{Error, Result};
pub use values::long_texts::TextUse;
pub use values::moment::{Moment, wide_form, wire_count};
pub use values::named::readable;
pub use values::pg_type::{PG_TYPE, modifier, origin, type_oid};
pub use values::quoting;
pub use values::sql_type::SqlType;
pub use values::text::{NULL_LENGTH, TypedColumn, time_of_day, typed_column, typed_columns};
pub use values::time_zone::{Zone, iso_zone_setting, parse_zoned_timestamp};
pub use values::types::{NUMERIC, pg_name};
pub use values::{pg_type, record, wire_type};
