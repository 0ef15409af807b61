//! The owner's side of a job: it records the job and its progress in the catalog, and undoes it unless it was finished.
//!
//! A node also undoes the jobs of its earlier starts. The catalog's leader undoes those of lost nodes.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Command, Job, JobCommand, JobKind, JobPhase, JobProgress, MetaClient};
use model::{Backoff, DatabaseId, TableId, TableSchema};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::Cluster;
use crate::error::{Error, Result};

/// Each record of progress is a change of the catalog, which all nodes must follow.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The pauses between the attempts to undo a job.
const UNDO_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(30));
/// How long [`RunningJob::end`] waits for the undo.
const END_TIMEOUT: Duration = Duration::from_secs(10);

/// A job of this node. Dropping it undoes the job, unless [`Self::finish`] has been committed.
#[derive(Debug)]
pub struct RunningJob {
    meta: MetaClient,
    id: TableId,
    progress: watch::Sender<JobProgress>,
    keeper: JoinHandle<()>,
}

impl Cluster {
    /// Returns the name of the copy that a job of this node fills.
    pub fn copy_name(&self, id: TableId) -> String {
        TableSchema::copy_name(id, self.node(), self.row_session())
    }

    /// Begins a job with a reserved id, for the table of this database and name. `create` makes its copy.
    ///
    /// # Errors
    /// The catalog refuses that, or is unavailable.
    pub fn begin_job<'a>(
        &'a self,
        id: TableId,
        kind: JobKind,
        (database, table): (DatabaseId, &'a str),
        create: Option<Command>,
    ) -> BoxFuture<'a, Result<RunningJob>> {
        Box::pin(async move {
            let (node, session, table) = (self.node(), self.vnodes.session(), table.to_owned());
            let job =
                Job { id, kind, database, table, node, session, progress: JobProgress::default() };
            let (progress, followed) = watch::channel(job.progress);
            let record = Command::Job(JobCommand::Begin(job));
            let begin = Command::All(create.into_iter().chain([record]).collect());
            let (meta, (report, begun)) = (self.meta.clone(), oneshot::channel());
            // In one task, so that the undo follows the beginning even if the caller is cancelled.
            let keeper = tokio::spawn(async move {
                if report.send(meta.submit(&begin).await).is_ok() {
                    record_progress(&meta, id, followed).await;
                }
                undo(&meta, id).await;
            });
            begun.await.map_err(Error::internal)??;
            Ok(RunningJob { meta: self.meta.clone(), id, progress, keeper })
        })
    }

    /// Undoes the jobs that an earlier start of this node has left.
    pub(crate) async fn undo_jobs_of_earlier_starts(&self) {
        let catalog = self.meta.catalog();
        let is_left =
            |job: &&Arc<Job>| job.node == self.node() && job.session != self.vnodes.session();
        for id in catalog.jobs().filter(is_left).map(|job| job.id).collect::<Vec<_>>() {
            undo(&self.meta, id).await;
        }
    }
}

impl RunningJob {
    /// Notes the step that the job has reached.
    pub fn enter(&self, phase: JobPhase) {
        self.progress.send_modify(|progress| progress.phase = phase);
    }

    /// Counts rows that the job has written.
    pub fn add_rows(&self, count: usize) {
        self.progress.send_modify(|progress| progress.rows += count as u64);
    }

    /// Runs the work that stages its rows, and returns its outcome.
    ///
    /// # Errors
    /// `JobUndone`, also in the place of the error that the loss of its copy has caused.
    pub async fn stage<T, E>(
        &self,
        work: BoxFuture<'_, std::result::Result<T, E>>,
    ) -> Result<std::result::Result<T, E>> {
        let mut catalogs = self.meta.watch();
        let undone =
            async { catalogs.wait_for(|catalog| catalog.job(self.id).is_none()).await.is_ok() };
        let outcome = tokio::select! {
            outcome = work => outcome,
            true = undone => return Err(Error::JobUndone),
        };
        if outcome.is_err() {
            self.meta.refresh().await;
            self.meta.catalog().job(self.id).ok_or(Error::JobUndone)?;
        }
        self.enter(JobPhase::Staged);
        Ok(outcome)
    }

    /// Returns the command that must be committed with those that publish its work.
    pub fn finish(&self) -> Command {
        Command::Job(JobCommand::Finish(self.id))
    }

    /// Drops it, and waits a while for its undo.
    pub async fn end(self) {
        drop(self.progress);
        if timeout(END_TIMEOUT, self.keeper).await.is_err() {
            tracing::warn!(job = %self.id, "a job is undone once the catalog takes changes");
        }
    }
}

/// Records the progress of a job from time to time, until its owner has dropped it.
async fn record_progress(
    meta: &MetaClient,
    id: TableId,
    mut followed: watch::Receiver<JobProgress>,
) {
    loop {
        let dropped = async { while followed.changed().await.is_ok() {} };
        if timeout(PROGRESS_INTERVAL, dropped).await.is_ok() {
            return;
        }
        let progress = *followed.borrow();
        if meta.catalog().job(id).is_some_and(|job| job.progress != progress)
            && let Err(error) = meta.submit(&Command::Job(JobCommand::Advance(id, progress))).await
        {
            tracing::debug!(%error, job = %id, "the progress of a job is recorded later");
        }
    }
}

/// Removes a job and its copy, if the catalog still has them.
async fn undo(meta: &MetaClient, id: TableId) {
    let mut backoff = UNDO_BACKOFF;
    loop {
        let is_current = meta.catch_up().await;
        let catalog = meta.catalog();
        let has_copy = catalog.table_by_id(id).is_some_and(|table| table.is_copy());
        if is_current && !has_copy && catalog.job(id).is_none() {
            return;
        }
        let Err(error) = meta.submit(&Command::Job(JobCommand::Undo(id))).await else { return };
        tracing::debug!(%error, job = %id, "a job is undone later");
        sleep(backoff.next_pause()).await;
    }
}
