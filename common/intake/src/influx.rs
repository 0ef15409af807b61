//! The files of InfluxDB 1.x and 2 as rows, and rows as line protocol.
//!
//! InfluxDB stores and exports one field after another. The readers here join the fields of a series by time.
//! Their memory does not grow with the size of the files.
//!
//! | module              | holds                                                              |
//! |---------------------|--------------------------------------------------------------------|
//! | `folder`, `meta_db` | which files belong to which shard; databases and retention policies |
//! | `buckets`, `bolt`   | the names of InfluxDB 2's buckets; the B+tree that holds them      |
//! | `backup`            | manifests and archives of portable backups                         |
//! | `source`, `cursor`  | reading ranges of files; big-endian values and errors with offsets |
//! | `shard`             | the TSM files of a shard, merged; then its WAL                     |
//! | `tsm`, `blocks`     | the index of a TSM file; the encodings of its blocks               |
//! | `deletes`, `wal`    | tombstone files; segments of the write-ahead log                   |
//! | `text`              | line protocol, with the headers of `influx_inspect export`         |
//! | `points`            | line protocol as strings, for a load into one table                |
//! | `keys`              | escapes in series keys and names                                   |
//! | `field`, `join`     | values of one field; fields to batches of rows                     |
//! | `lines`             | rows to line protocol                                              |

mod backup;
mod blocks;
mod bolt;
mod buckets;
mod cursor;
mod deletes;
mod field;
mod folder;
mod join;
mod keys;
mod lines;
mod meta_db;
pub(crate) mod points;
mod shard;
mod source;
mod text;
mod tsm;
mod wal;

pub use backup::{Manifest, read_backup_meta, unpack_shard};
pub use buckets::Buckets;
pub use folder::{Shard, ShardFile, shard_file, shards};
pub use join::{Joiner, Remarks, TableRows};
pub use lines::{LeftOut, LineWriter, export_context, export_header};
pub use meta_db::{Database, Policy, read_meta};
pub use shard::read_shard;
pub use source::{File, Source};
pub use text::{TextEvent, TextReader};
