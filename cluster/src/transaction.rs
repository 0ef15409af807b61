//! Transactions: their uncommitted changes, their locks and their commit.
//!
//! - `commit`: one entry or two phases; recovery
//! - `commit_gate`: commits paused for such scans
//! - `write_set`: uncommitted changes, split by replica set
//! - `jobs`: changes of tables that commit rows ahead, and their undo
//! - `spill`: rows of a large transaction on disk
//! - `stamp_check`: its rows checked against a drop that would hide them
//! - `change_locks`: change locks
//! - `messages`, `host`: the requests to other nodes, and their answers
//! - `table_swap`: a table that a transaction replaces
//! - `table_set`: the replica set of a database's ordinary tables
//! - `view_stores`: the keys of materialized views in that replica set

pub(crate) mod change_locks;
pub(crate) mod commit;
pub(crate) mod commit_gate;
mod host;
pub(crate) mod jobs;
pub(crate) mod messages;
pub(crate) mod spill;
mod stamp_check;
pub(crate) mod table_set;
pub(crate) mod table_swap;
pub(crate) mod view_stores;
pub(crate) mod write_set;
