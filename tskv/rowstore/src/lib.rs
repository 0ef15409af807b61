//! An ordered map of bytes, as a log-structured merge tree. It holds the rows and indexes of ordinary tables.
//!
//! It has no log and no list of its files: the vnode that owns it (`tskv`) has both.
//!
//! | module      | holds                                                           |
//! |-------------|-----------------------------------------------------------------|
//! | `range`     | ranges of keys                                                  |
//! | `condition` | digests, and what a transaction expects of a range              |
//! | `changes`   | what a transaction commits, and its bytes in the log            |
//! | `layout`    | the table and space of a key; fences                            |
//! | `entries`   | sorted keys and values in one buffer                            |
//! | `filter`    | a Bloom filter of keys                                          |
//! | `memtable`  | what is not in a file yet                                       |
//! | `file`      | sorted files; `file/write` makes them                           |
//! | `block_cache` | how decoded blocks are kept                                   |
//! | `merge`     | the newest value of each key, from several sources              |
//! | `snapshot`  | reads by key and by range                                       |
//! | `segment`   | parts of a space with versions, for caches                      |
//! | `estimate`  | about how many entries ranges have                              |
//! | `wire`      | keys, values and pages between nodes; compressed sections       |
//!
//! Write path: `changes` → `memtable` → `file/write`. Read path: `snapshot` → `merge` → `memtable`, `file`.
//! Change a stored byte: also touch docs/formats/rows.md.

mod block_cache;
mod changes;
mod condition;
mod entries;
mod estimate;
mod file;
mod filter;
mod layout;
mod memtable;
mod merge;
mod range;
mod segment;
mod snapshot;
pub mod wire;

pub use block_cache::{BlockCache, BlockId, DecodedBlock};
pub use changes::{Batch, KeyChange, RowChanges};
pub use condition::{Condition, Digest};
pub use disk::error::{Error, Result};
pub use estimate::Estimate;
pub use file::{RowFile, SpaceSize};
pub use layout::{CONTROL_TABLE, KeySpace, VIEW_STORES, fence_key, fence_value, renumbered_key};
pub use memtable::Memtable;
pub use range::{Direction, KeyRange};
pub use segment::Segment;
pub use snapshot::{Deletes, Page, Snapshot, SpaceTotals};
