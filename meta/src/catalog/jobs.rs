//! Jobs: changes of tables that commit rows ahead of the commit that publishes them.
//!
//! Invariant: a job ends once, by that commit or by an undo, and the catalog's log decides which came first. Backups and
//! the change log leave jobs out, so a copy without a job is abandoned.

use std::sync::Arc;

use model::{DatabaseId, NodeId, TableId};
use serde::{Deserialize, Serialize};

use super::Catalog;

/// A change of a table that has not been published.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// A reserved id. If the job fills a copy, the copy has it too.
    pub id: TableId,
    /// What it does.
    pub kind: JobKind,
    /// The database of its table.
    pub database: DatabaseId,
    /// The name of the table that it changes or creates.
    pub table: String,
    /// The node that runs it.
    pub node: NodeId,
    /// The session of that node, which is another after each start.
    pub session: u64,
    /// How far its owner has last said that it is.
    pub progress: JobProgress,
}

/// What a job does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobKind {
    /// It writes the rows or the indexes of a table anew.
    Alter,
    /// It fills a table from a backup.
    Restore,
}

/// How far a job is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobProgress {
    /// What it does now.
    pub phase: JobPhase,
    /// The rows that it has written. One that is copied again counts again.
    pub rows: u64,
}

/// The steps of a job, in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobPhase {
    /// It copies the rows that were there.
    #[default]
    Copying,
    /// It copies what was written meanwhile.
    CatchingUp,
    /// It waits for the end of its transaction.
    Staged,
}

impl Catalog {
    /// Returns the jobs, oldest first.
    pub fn jobs(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.jobs.values()
    }

    /// Returns a job that has not ended.
    pub fn job(&self, id: TableId) -> Option<&Arc<Job>> {
        self.jobs.get(&id)
    }
}
