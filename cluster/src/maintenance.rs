//! Background work of a node: flushes, compactions, expiry and the care of its disk.
//!
//! - `upkeep`: the tasks and their rounds
//! - `agenda`: which objects a periodic task must visit
//! - `deadlines`: what the catalog's leader drops, expires and creates when its time comes
//! - `flushes`: which vnodes are flushed when
//! - `early_flush`: the flush of a vnode that is about to be measured
//! - `removal`: the vnodes that were dropped
//! - `compaction`: which vnodes are compacted when
//! - `turns`: which rewrites of files run at once
//! - `fair_rounds`: the order of tenants in a round of flushes or compactions
//! - `reclaim`: the space of what was deleted or dropped
//! - `expiry`: buckets past the TTL, dropped or downsampled
//! - `size_limit`: the buckets that end early and expire for `MAX_SIZE`
//! - `deferred_sync`: the log of databases with `WAL_SYNC 'false'`
//! - `auto_shards`: more shards for a database whose series have grown
//! - `end_bucket`: buckets that end before their time
//! - `disk_space`: room on the disk, and what is in reserve
//! - `retention_clock`: the time by which rows grow old; steps of the clock
//! - `quarantine`: vnodes that the catalog lost, put aside
//! - `stopped_log`: the log of a stopped node, and what can be saved of a damaged one
//! - `own_files`: small files of a node, replaced whole
//! - `priority`: long work that gives way to writes and queries
//! - `leases`: the locks, scans and files that are held for others
//! - `messages`, `host`: the requests to other nodes, and their answers
//! - `metrics`: metrics of this node's data
//! - `health`: what the probes of a node measure
//! - `stopping`: the hand-over of leads before a stop

pub(crate) mod agenda;
mod auto_shards;
pub(crate) mod compaction;
mod deadlines;
pub(crate) mod deferred_sync;
pub(crate) mod disk_space;
pub(crate) mod early_flush;
pub(crate) mod end_bucket;
pub(crate) mod expiry;
mod fair_rounds;
pub(crate) mod flushes;
pub(crate) mod health;
mod host;
pub(crate) mod leases;
pub(crate) mod messages;
pub(crate) mod metrics;
pub(crate) mod own_files;
pub(crate) mod priority;
pub(crate) mod quarantine;
mod reclaim;
mod removal;
pub(crate) mod retention_clock;
pub(crate) mod size_limit;
pub(crate) mod stopped_log;
pub(crate) mod stopping;
mod turns;
pub(crate) mod upkeep;
mod vnode_access;

use std::time::Duration;

/// A vnode nobody used for so long gets its idle compaction.
const COLD: Duration = Duration::from_secs(120);
