//! The tasks that keep the archives of a primary, or follow the primary of a standby, on the catalog's leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backup::{Archive, Store};
use cluster::ChangeLog;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::{Catalog, ClusterRole, ReaderKind, ReaderName, ScheduleKind};
use runtime::database::QueryRuntime;
use runtime::database::supervisor::{Attempt, Place, Task};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use values::error::{Error, Result};

use super::scheduled::archive_of;
use super::{backup_error, job_of, store_in_settings};

/// The shortest time between two searches for the readers of dropped archives.
const TIDY_INTERVAL: Duration = Duration::from_millis(250);
/// The longest pause before a task starts again. The log falls behind meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long the store of a dropped archive is waited for.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node that starts waits for the stores of its archives, before it takes writes.
const FENCE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
enum Work {
    Archive(Archive),
    /// With the name of the store.
    Follow(String),
    DropUnusedReaders,
}

struct LogTask {
    work: Work,
    /// The last error in the server's log.
    logged: Mutex<Option<String>>,
}

/// Returns the tasks that a catalog asks for.
pub fn due(catalog: &Catalog) -> Vec<Arc<dyn Task>> {
    if catalog.doubted_original().is_some() {
        return Vec::new();
    }
    let archives = archives(catalog);
    let has_log = catalog.log_epoch() > 0 || !archives.is_empty();
    let mut all = Vec::from_iter(has_log.then_some(Work::DropUnusedReaders));
    match catalog.role() {
        ClusterRole::Standby(standby) => all.push(Work::Follow(standby.store.clone())),
        ClusterRole::Fenced => {}
        ClusterRole::Primary | ClusterRole::Demoted => {
            all.extend(archives.into_values().map(Work::Archive));
        }
    }
    all.into_iter().map(|work| Arc::new(LogTask { work, logged: Mutex::default() }) as _).collect()
}

/// Finds out whether a standby was promoted while this node was away, unless the stores do not answer in time.
pub async fn look_for_fence(runtime: &QueryRuntime) {
    let (catalog, job) = (runtime.catalog(), &job_of(runtime));
    if *catalog.role() != ClusterRole::Primary {
        return;
    }
    let look = |archive: Archive| async move {
        let look = async {
            let named = store_in_settings(runtime, &archive.store)?;
            Box::pin(archive.look_for_fence(job, named)).await.map_err(backup_error)
        };
        let found = timeout(FENCE_TIMEOUT, look).await;
        if !matches!(found, Ok(Ok(()))) {
            tracing::warn!(
                store = archive.store,
                ?found,
                "writes are taken, although a standby may have been promoted"
            );
        }
    };
    futures::future::join_all(archives(&catalog).into_values().map(look)).await;
}

impl Task for LogTask {
    fn key(&self) -> String {
        format!("{:?}", self.work)
    }

    fn place(&self) -> Place {
        Place::Leader
    }

    fn pause_max(&self) -> Duration {
        PAUSE_MAX
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        Box::pin(attempt.until_stopped(Box::pin(self.work.run(&attempt.runtime))))
    }

    fn report<'a>(
        &'a self,
        runtime: &'a QueryRuntime,
        error: Option<&'a Error>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Some(message) = error.map(|error| error.message.clone()) else { return };
            let (job, last) = (job_of(runtime), self.logged.lock().await.replace(message.clone()));
            if last.as_ref() != Some(&message) && !matches!(self.work, Work::DropUnusedReaders) {
                tracing::warn!(task = ?self.work, error = message, "the log is held up");
            }
            let noted = match &self.work {
                Work::Archive(archive) => archive.note_error(&job, message).await,
                Work::Follow(_) => backup::note_standby_error(&job, Some(message)).await,
                Work::DropUnusedReaders => Ok(()),
            };
            if let Err(error) = noted {
                tracing::debug!(%error, "SHOW READERS does not show the last error");
            }
        })
    }
}

impl Work {
    async fn run(&self, runtime: &QueryRuntime) -> Result<()> {
        let job = job_of(runtime);
        let ended = match self {
            Self::Archive(archive) => {
                Box::pin(archive.run(&job, store_in_settings(runtime, &archive.store)?)).await
            }
            Self::Follow(name) => {
                let store = Store::named(store_in_settings(runtime, name)?, name).await;
                backup::follow(&job, &store.map_err(backup_error)?).await
            }
            Self::DropUnusedReaders => {
                let mut catalogs = runtime.meta().watch();
                catalogs.mark_changed();
                while catalogs.changed().await.is_ok() {
                    drop_unused_readers(runtime).await.map_err(storage_error)?;
                    sleep(TIDY_INTERVAL).await;
                }
                Ok(())
            }
        };
        ended.map_err(backup_error)
    }
}

fn archives(catalog: &Catalog) -> BTreeMap<ReaderName, Archive> {
    let backups = catalog.schedules_of_kind(ScheduleKind::Backup);
    let running = backups.filter(|schedule| !schedule.progress.is_paused);
    let archives = running.filter_map(|schedule| archive_of(&schedule.definition));
    archives.map(|archive| (archive.reader.clone(), archive)).collect()
}

async fn drop_unused_readers(runtime: &QueryRuntime) -> cluster::Result<()> {
    let changes = ChangeLog::new(runtime.cluster());
    let readers = changes.readers().await?.readers;
    // After the readers: the catalog then has the schedule of each.
    if !runtime.meta().catch_up().await {
        return Err(cluster::Error::Busy);
    }
    let catalog = runtime.catalog();
    // A paused copy must not end the log of its original.
    let (archives, owns_log) =
        (archives(&catalog), catalog.is_successor() || catalog.is_read_only());
    for reader in readers.into_iter().map(|one| one.reader) {
        if reader.name.kind != ReaderKind::Archive || archives.contains_key(&reader.name) {
            continue;
        }
        if let Some(archive) = Archive::of_reader(&reader).filter(|_| owns_log)
            && let Ok(named) = store_in_settings(runtime, &archive.store)
        {
            let closed =
                timeout(CLOSE_TIMEOUT, Box::pin(archive.close(&job_of(runtime), named, &reader)))
                    .await;
            if !matches!(closed, Ok(Ok(()))) {
                tracing::warn!(
                    store = archive.store,
                    ?closed,
                    "the log does not show that it has ended"
                );
            }
        }
        changes.drop_reader(&reader.name).await?;
    }
    Ok(())
}
