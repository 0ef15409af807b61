//! The nouns of the database: ids, schema, series keys, points, time, placement, errors, the clock.
//!
//! Invariant: `model` does no IO, knows no async runtime and no SQL.
//!
//! | module       | holds                                                             |
//! |--------------|-------------------------------------------------------------------|
//! | `ids`        | newtypes of every id                                              |
//! | `wire`       | bounded reading and writing of little-endian bytes                |
//! | `schema`     | columns and tables                                                |
//! | `ordinary`   | tables without `time`, their constraints, sequences               |
//! | `hypertable` | series tables with such a definition, and their layout            |
//! | `partitions` | the key and the bounds of a partitioned table                     |
//! | `codec`      | the encodings a column's pages may have                           |
//! | `lossy`      | codecs that change values within a bound                          |
//! | `series_key` | the canonical bytes of a series                                   |
//! | `points`     | the columnar batch that is sent, logged and applied               |
//! | `row_batch`  | decoded rows that name their table and columns                    |
//! | `tag_set`    | the names and values of the tags of one series                    |
//! | `labels`     | the columns of a metric's samples and labels                      |
//! | `time`       | time ranges and durations as people write them                    |
//! | `windows`    | windows of time, and which window states a table shall have       |
//! | `extension_type` | ranges, `point`, and the types of extensions                  |
//! | `user_type`      | enums, domains and composite types                            |
//! | `shape`      | what a column of geometries holds                                 |
//! | `size`       | sizes in bytes as people write them                               |
//! | `placement`  | buckets and shards                                                |
//! | `error`      | the kinds every crate's error maps to, and their reasons          |
//! | `backoff`    | the pauses between attempts                                       |
//! | `generations` | a cache of what was asked for lately                             |
//! | `calendar`   | how a session reads times                                         |
//! | `declared`   | the stored spelling of UUIDs and dates                            |
//! | `lock_mode`  | the modes of table locks, and their conflicts                     |
//! | `input_error` | why input is refused                                              |
//! | `sqlstate`   | the names of SQLSTATEs                                            |
//! | `clock`      | wall time, system or set by a test                                |
//!
//! Change a column type here: also touch `points`, `tskv::tsm` and `values::types`.

pub mod backoff;
pub mod calendar;
pub mod clock;
pub mod codec;
pub mod comments;
pub mod declared;
pub mod error;
pub mod extension_type;
pub mod generations;
pub mod hypertable;
pub mod ids;
pub mod input_error;
pub mod labels;
pub mod lock_mode;
pub mod lossy;
pub mod ordinary;
pub mod partitions;
pub mod placement;
pub mod points;
pub mod routine;
pub mod row_batch;
pub mod schema;
pub mod series_key;
pub mod shape;
pub mod size;
pub mod sqlstate;
pub mod tag_set;
pub mod time;
pub mod user_type;
pub mod windows;
pub mod wire;

pub use backoff::Backoff;
pub use clock::{Clock, SystemClock};
pub use codec::Codec;
pub use error::{ErrorKind, Reason};
pub use ids::{
    BaseId, BucketId, ColumnId, DatabaseId, NodeId, PolicyId, ReplicaSetId, ScheduleId, SeriesId,
    TableId, TenantId, TransactionId, UserId, VnodeId,
};
pub use lock_mode::TableLockMode;
pub use points::Points;
pub use row_batch::RowBatch;
pub use schema::{Column, ColumnKind, DeclaredType, TableSchema, ValueType};
pub use series_key::SeriesKey;
pub use shape::Shape;
pub use tag_set::TagSet;
pub use time::TimeRange;
