//! The commands that begin, advance and end a job.

use model::{ErrorKind, TableId};
use serde::{Deserialize, Serialize};

use super::Changes;
use super::tables::drop_table;
use crate::catalog::{Catalog, Entity, Job, JobProgress, Key};
use crate::error::{Error, Result};

/// The most jobs of a cluster.
const JOBS_MAX: usize = 10_000;

/// A step of a job.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobCommand {
    /// Records a job, together with the creation of its copy.
    Begin(Job),
    /// Records its progress. Does nothing once it has ended.
    Advance(TableId, JobProgress),
    /// Ends it, together with the commands that publish its work. Refused if it was undone.
    Finish(TableId),
    /// Ends it, and drops the copy of this id. Does nothing once it is finished.
    Undo(TableId),
}

pub(super) fn apply(catalog: &Catalog, command: JobCommand, changes: &mut Changes) -> Result<()> {
    match command {
        JobCommand::Begin(job) => {
            if catalog.jobs().count() >= JOBS_MAX {
                let message = format!("at most {JOBS_MAX} tables are rewritten at once");
                return Err(Error::refused(ErrorKind::LimitReached, message));
            }
            changes.put(Entity::Job(job));
        }
        JobCommand::Advance(id, progress) => {
            if let Some(job) = catalog.job(id) {
                changes.put(Entity::Job(Job { progress, ..Job::clone(job) }));
            }
        }
        JobCommand::Finish(id) if catalog.job(id).is_some() => changes.delete(Key::Job(id)),
        JobCommand::Finish(id) => {
            return Err(Error::refused(ErrorKind::Conflict, format!("job {id} was undone")));
        }
        JobCommand::Undo(id) => {
            if catalog.job(id).is_some() {
                changes.delete(Key::Job(id));
            }
            if catalog.table_by_id(id).is_some_and(|table| table.is_copy()) {
                drop_table(catalog, id, changes)?;
            }
        }
    }
    Ok(())
}
