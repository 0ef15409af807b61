//! Background work of a node: flushes, compactions, expiry and the care of its disk.
//!
//! - `upkeep`: the tasks and their rounds
//! - `flushes`: which vnodes are flushed when
//! - `removal`: the vnodes that were dropped
//! - `compaction`: which vnodes are compacted when
//! - `turns`: which rewrites of files run at once
//! - `reclaim`: the space of what was deleted or dropped
//! - `expiry`: buckets past the TTL, dropped or downsampled
//! - `deferred_sync`: the log of databases with `WAL_SYNC 'false'`
//! - `auto_shards`: more shards for a database whose series have grown
//! - `end_bucket`: buckets that end before their time
//! - `disk_space`: room on the disk, and what is in reserve
//! - `retention_clock`: the time by which rows grow old; steps of the clock
//! - `quarantine`: vnodes that the catalog lost, put aside
//! - `stopped_log`: the log of a stopped node, and what can be saved of a damaged one
//! - `own_files`: small files of a node, replaced whole
//! - `priority`: long work that gives way to writes and queries
//! - `metrics`: metrics of this node's data
//! - `health`: what the probes of a node measure
//! - `stopping`: the hand-over of leads before a stop

mod auto_shards;
pub(crate) mod compaction;
pub(crate) mod deferred_sync;
pub(crate) mod disk_space;
pub(crate) mod end_bucket;
pub(crate) mod expiry;
mod flushes;
pub(crate) mod health;
pub(crate) mod metrics;
pub(crate) mod own_files;
pub(crate) mod priority;
pub(crate) mod quarantine;
mod reclaim;
mod removal;
pub(crate) mod retention_clock;
pub(crate) mod stopped_log;
pub(crate) mod stopping;
mod turns;
pub(crate) mod upkeep;
mod vnode_access;
