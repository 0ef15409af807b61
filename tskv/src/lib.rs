//! Storage of vnodes on one node: write-ahead log, memcache, TSM files, summary, scans.
//!
//! It knows no SQL, no Raft and no network. Who owns what:
//!
//! | module       | holds                                                                     |
//! |--------------|---------------------------------------------------------------------------|
//! | `command`    | the bytes of a write or delete                                            |
//! | `vnode`      | one replica: open, apply                                                  |
//! | `reopening`  | what a vnode keeps in memory between two openings                         |
//! | `brief`      | entries that are applied without a thread that may block                  |
//! | `free_keys`  | the test of new rows' keys, before their command enters the log           |
//! | `memcache`   | rows not yet in a file                                                    |
//! | `tombstone`  | recorded deletes                                                          |
//! | `series_ranges` | time ranges by series, for deletes and for replaced rows               |
//! | `fill`       | the value of a new field in older rows                                    |
//! | `index`      | series key to id and back, tag values to ids: its own segments            |
//! | `sessions`   | which writes were applied already                                         |
//! | `prepared`   | transactions that wait for their outcome                                  |
//! | `recording`  | what took effect, for readers, in a log of the crate `records`            |
//! | `held`       | uncommitted changes, shown to the scans of their transaction              |
//! | `commit_times` | when transactions last changed each table                               |
//! | `history`    | the `changed_times` of each table since a position                        |
//! | `rows`       | the rows of ordinary tables, in a map of the crate `rowstore`             |
//! | `tsm`        | column files                                                              |
//! | `sealed`     | small files with a checksum at their end                                  |
//! | `version`    | the files and tombstones valid together                                   |
//! | `summary`    | the log of version edits                                                  |
//! | `flush`      | memcache to file                                                          |
//! | `wide`       | how many rows of a wide, sparse table are merged at once                  |
//! | `compaction` | files to fewer files                                                      |
//! | `read_cost`  | the time that scans lose for want of a flush or a merge                   |
//! | `reclaim`    | the space of deleted rows and of series without rows                      |
//! | `census`     | the rows, series, bytes and times of each table                           |
//! | `windows`    | the window states that flush and compaction write                         |
//! | `closed`     | vnodes that keep window states instead of rows                            |
//! | `cold`       | files whose rows lie in an object store                                   |
//! | `checksum`   | one number of all rows, to compare replicas by                            |
//! | `damage`     | whether a file was found damaged                                          |
//! | `image`      | a full copy of a vnode, given and taken                                   |
//! | `inspect`    | what files say, for people                                                |
//! | `repair`     | damaged files of a stopped vnode                                          |
//! | `schemas`    | what may be asked of the catalog                                          |
//! | `reader`     | merged rows out of files and memory, or their window states               |
//! | `decoded`    | what was read of files and decoded, kept in memory                        |
//! | `live_series` | the series that may have rows within the times of a scan                 |
//! | `ordered`    | series in the order of their tags                                         |
//! | `snapshot`   | all tables at one moment, shared by the scans of a statement              |
//! | `scan`       | Arrow batches of them                                                     |
//! | `seek`       | requests for only the newest or oldest rows of series                     |
//!
//! Write path: `wal` → (Raft) → `vnode::apply` → `runs` → `memcache` → `flush` → `tsm`, `summary`.
//! Read path: `vnode::scan` → `index` → `reader` (`tsm`, `memcache`, `tombstone`, `runs`) → Arrow.
//! Change a stored byte: also touch docs/formats and the fixtures of tests/released.

mod brief;
pub mod census;
mod changed_times;
mod checksum;
mod closed;
pub mod cold;
mod command;
mod commit_times;
mod compaction;
mod damage;
mod decoded;
mod error;
mod fill;
mod flush;
mod free_keys;
#[cfg(test)]
mod fuzz;
mod held;
mod history;
mod image;
mod index;
pub mod inspect;
mod live_series;
mod memcache;
mod ordered;
mod prepared;
mod read_cost;
mod reader;
pub mod reclaim;
mod recording;
pub mod reopening;
pub mod repair;
mod rows;
mod scan;
mod schemas;
pub mod sealed;
mod seek;
mod series_ranges;
mod sessions;
mod snapshot;
mod summary;
mod tombstone;
mod tsm;
mod version;
mod vnode;
mod wide;
mod windows;

pub use changed_times::{join_ranges, ranges_of};
pub use checksum::VnodeChecksum;
pub use command::{
    CommitStep, Move, Outcome, Prepare, RecordedChange, Resolve, RowCommit, adds_rows, commit_step,
    encode_checksum, encode_close, encode_copied, encode_delete_matching, encode_delete_rows,
    encode_end, encode_expire, encode_fill, encode_log_switch, encode_move, encode_prepare,
    encode_resolve, encode_rows, encode_transaction, encode_write, is_plain_write,
    recorded_changes, renumber, resolved_transaction, row_bytes, row_commit, rows_written,
    tables_changed,
};
pub use commit_times::SeenCommits;
pub use compaction::{CompactionReport, CompactionRequest, CompactionTotals};
pub use decoded::DecodedCache;
pub use disk;
pub use error::{Error, Result};
pub use fill::Fill;
pub use free_keys::{Blocking, Candidate};
pub use history::Position;
pub use image::backup::{
    PinnedFiles, StagedImage, TableIds, first_tsm_file, image_files, reopened,
};
pub use image::{MissingPiece, PIECE_BYTES_MAX};
pub use index::{SeriesCache, SeriesCacheTotals, SeriesFilter, TagTest};
pub use prepared::in_doubt::{CommitStamp, Ending, InDoubt};
pub use reader::ScanCounts;
pub use reader::exact::ExactCounts;
pub use reader::known::{FieldStatistics, NumberStatistics, RowGroupStatistics};
pub use reader::row_filter::{RowCondition, RowFilter, ValueBound};
pub use reader::top_times::TopTimes;
pub use reader::turns::Turn;
pub use reclaim::series::UnusedSeries;
pub use records;
pub use rows::RowSnapshot;
pub use runs::{Comparison, Number, ValueTest};
pub use scan::{ScanColumn, ScanRequest, VnodeScan};
pub use schemas::{Schemas, TableStatus};
pub use seek::{Ends, Probes, Seek};
pub use sessions::{SESSION_WINDOW, WriteId};
pub use snapshot::Snapshot;
pub use tsm::{FooterBudget, Lookup, ValueHash};
pub use vnode::{MemcacheGauge, Progress, Vnode, VnodeConfig, VnodeSize};
pub use wal;
pub use window_states::{
    Distinct, NumericPart, Percentiles, StatePart, StateRequest, States as StateList,
};
