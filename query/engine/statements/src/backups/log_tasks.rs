//! Runs the archives of a primary, or the follower of a standby, on the node that leads the catalog.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backup::{Archive, Store};
use cluster::ChangeLog;
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Catalog, ClusterRole, ReaderKind, ReaderName};
use runtime::database::QueryRuntime;
use runtime::database::threads::caught;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use values::error::Result;

use super::scheduled::archive_of;
use super::{backup_error, job_of, store_in_settings};

/// How often a node checks whether it leads.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The pause before a task starts again.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long the store of a dropped archive is waited for.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Task {
    Archive(Archive),
    /// With the name of the store.
    Follow(String),
}

/// Keeps the due tasks in `tasks`, which the caller shuts down.
pub fn run<'a>(runtime: &'a Arc<QueryRuntime>, tasks: &'a mut JoinSet<()>) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let (meta, mut running) = (runtime.meta(), Vec::<(Task, AbortHandle)>::new());
        let (mut followed, mut tidied) = (None, None);
        let may_have_tasks =
            |catalog: &Arc<Catalog>| catalog.log_epoch() > 0 || !archives(catalog).is_empty();
        if meta.watch().wait_for(may_have_tasks).await.is_err() {
            return;
        }
        loop {
            let (catalog, term) = (meta.catalog(), meta.leading_term());
            if followed.replace((term, catalog.version())) != Some((term, catalog.version())) {
                let mut due = if term.is_some() { due_tasks(&catalog) } else { Vec::new() };
                running
                    .extract_if(.., |(task, _)| !due.contains(task))
                    .for_each(|(_, handle)| handle.abort());
                due.retain(|task| running.iter().all(|(other, _)| other != task));
                for task in due {
                    running
                        .push((task.clone(), tasks.spawn(keep_running(Arc::clone(runtime), task))));
                }
            }
            while tasks.try_join_next().is_some() {}
            if term.is_some() && tidied != followed && drop_unused_readers(runtime).await.is_ok() {
                tidied = followed;
            }
            sleep(LOOK_EVERY).await;
        }
    })
}

fn archives(catalog: &Catalog) -> BTreeMap<ReaderName, Archive> {
    let archives = catalog.schedules().filter_map(|schedule| archive_of(&schedule.definition));
    archives.map(|archive| (archive.reader.clone(), archive)).collect()
}

fn due_tasks(catalog: &Catalog) -> Vec<Task> {
    match catalog.role() {
        ClusterRole::Standby(standby) => vec![Task::Follow(standby.store.clone())],
        ClusterRole::Fenced => Vec::new(),
        ClusterRole::Primary | ClusterRole::Demoted => {
            archives(catalog).into_values().map(Task::Archive).collect()
        }
    }
}

async fn drop_unused_readers(runtime: &QueryRuntime) -> cluster::Result<()> {
    let changes = ChangeLog::new(runtime.cluster());
    let readers = changes.readers().await?.readers;
    // After the readers: the catalog then has the schedule of each.
    if !runtime.meta().catch_up().await {
        return Err(cluster::Error::Busy);
    }
    let archives = archives(&runtime.catalog());
    for reader in readers.into_iter().map(|one| one.reader) {
        if reader.name.kind != ReaderKind::Archive || archives.contains_key(&reader.name) {
            continue;
        }
        if let Some(archive) = Archive::of_reader(&reader)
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

async fn keep_running(runtime: Arc<QueryRuntime>, task: Task) {
    let mut told = None;
    loop {
        if let Err(error) = caught(attempt(&runtime, &task).boxed()).await {
            let (job, message) = (job_of(&runtime), error.message.clone());
            if told.replace(message.clone()).as_ref() != Some(&message) {
                tracing::warn!(?task, error = message, "the log is held up");
            }
            let noted = match &task {
                Task::Archive(archive) => archive.note_error(&job, message).await,
                Task::Follow(_) => backup::note_standby_error(&job, Some(message)).await,
            };
            if let Err(error) = noted {
                tracing::debug!(%error, "SHOW READERS does not show the last error");
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn attempt(runtime: &QueryRuntime, task: &Task) -> Result<()> {
    let job = job_of(runtime);
    let ended = match task {
        Task::Archive(archive) => {
            Box::pin(archive.run(&job, store_in_settings(runtime, &archive.store)?)).await
        }
        Task::Follow(name) => {
            let store = Store::named(store_in_settings(runtime, name)?, name).await;
            backup::follow(&job, &store.map_err(backup_error)?).await
        }
    };
    ended.map_err(backup_error)
}
