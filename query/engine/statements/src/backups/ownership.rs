//! Keeps a restored or copied cluster from doing the work of an original that still runs.
//!
//! The evidence is a heartbeat in a named store, or the lock of the directory that was copied.
//! Without evidence the cluster takes the original's place, and warns.

use std::fs::{File, TryLockError};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use backup::{Backup, Job, Restore, Store, hears_heartbeat};
use execution::storage_error::storage_error;
use futures::future::{BoxFuture, join_all};
use meta::{Catalog, ClusterRole, Command, DataDirectory, Formats, OwnershipCommand};
use runtime::database::QueryRuntime;
use runtime::database::supervisor::{Attempt, Place, Task};
use session::Session;
use sql::statement::backups::Schedules;
use tokio::time::timeout;
use values::error::{Error, Result};

use super::{backup_error, job_of, store_in_settings};
use crate::nodes::require_formats;
use crate::output::Output;

/// A store that takes longer gives no evidence.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(40);
/// The longest pause before a task starts again. No heartbeat is written meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
enum Work {
    Register(DataDirectory),
    LookForOriginal,
    /// With the name of the store, and that of the cluster's role.
    Heartbeat(String, &'static str),
}

/// Describes a data directory by its file `format`, which is written once. Blocks on the disk.
pub fn data_directory(path: &Path) -> io::Result<DataDirectory> {
    let file = path.join("format").metadata()?;
    let created = file.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    Ok(DataDirectory {
        path: path.canonicalize()?.to_string_lossy().into_owned(),
        fingerprint: created.map_or(file.ino(), |time| time.as_nanos() as u64),
    })
}

/// Returns the tasks that a catalog asks for, of a node that runs in `own`.
pub fn due(runtime: &QueryRuntime, catalog: &Catalog, own: &DataDirectory) -> Vec<Arc<dyn Task>> {
    let (node, mut all) = (runtime.cluster().node(), Vec::new());
    let is_member = catalog.node(node).is_some_and(|node| node.roles.meta);
    let is_needed = catalog.uses_formats(Formats::OWNERSHIP)
        || catalog.reaches_out()
        || catalog.has_readers()
        || catalog.bases().next().is_some();
    match catalog.data_directory(node) {
        Some(known) if known != own => return vec![Arc::new(Work::Register(own.clone()))],
        None if is_needed && is_member => all.push(Work::Register(own.clone())),
        _ => {}
    }
    if catalog.may_be_copy() {
        all.push(Work::LookForOriginal);
    } else if let role @ (ClusterRole::Primary | ClusterRole::Standby(_)) = catalog.role()
        && catalog.reaches_out()
    {
        let stores = runtime.files().stores.keys();
        all.extend(stores.map(|store| Work::Heartbeat(store.clone(), role.name())));
    }
    all.into_iter().map(|work| Arc::new(work) as _).collect()
}

/// Runs ALTER SYSTEM RESUME.
pub(crate) async fn resume(session: &Session) -> Result<Output> {
    require_formats(session, Formats::OWNERSHIP, "ALTER SYSTEM RESUME").await?;
    submit(session.database(), OwnershipCommand::Resume).await?;
    Ok(Output::Done("ALTER SYSTEM"))
}

/// Decides whether the schedules of a restored cluster run. Returns the warning that says so.
pub(super) async fn protect_original(
    job: &Job,
    store: &Store,
    backup: &Backup,
    staged: &mut Restore,
    wanted: Schedules,
) -> Result<Option<String>> {
    const WHAT: &str = "sources, subscriptions, alerts, backups and Iceberg copies";
    let mut schedules = backup.catalog().schedules.iter();
    if !schedules.any(|one| one.definition.kind.reaches_out() && !one.progress.is_paused) {
        return Ok(None);
    }
    let reason = if wanted == Schedules::Paused {
        ""
    } else if job.cluster.enable_formats(Formats::OWNERSHIP).await
        && hears_heartbeat(job, store, backup.list.cluster).await.map_err(backup_error)?
    {
        ", because the original cluster still runs"
    } else {
        return Ok(Some(format!(
            "{WHAT} run here now, and compete with the original cluster if that runs too: RESTORE ALL … PAUSED is for trials"
        )));
    };
    staged.pause_schedules();
    Ok(Some(format!("{WHAT} are paused{reason}: ALTER SYSTEM RESUME starts them")))
}

impl Task for Work {
    fn key(&self) -> String {
        match self {
            Self::Register(_) => "the data directory".to_owned(),
            Self::LookForOriginal => "the original cluster".to_owned(),
            Self::Heartbeat(store, role) => format!("heartbeat of a {role} in {store}"),
        }
    }

    fn place(&self) -> Place {
        if matches!(self, Self::Register(_)) { Place::Everywhere } else { Place::Leader }
    }

    fn pause_max(&self) -> Duration {
        PAUSE_MAX
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        let runtime = &*attempt.runtime;
        Box::pin(attempt.until_stopped(match self {
            Self::Register(own) => Box::pin(register(runtime, own)),
            Self::LookForOriginal => Box::pin(look_for_original(runtime)),
            Self::Heartbeat(name, _) => Box::pin(async move {
                let (job, store) = (job_of(runtime), open(runtime, name).await?);
                backup::renew_heartbeats(&job, &store).await.map_err(backup_error)?;
                attempt.note_progress();
                Ok(())
            }),
        }))
    }
}

async fn register(runtime: &QueryRuntime, own: &DataDirectory) -> Result<()> {
    if !runtime.cluster().enable_formats(Formats::OWNERSHIP).await {
        return Err(backup_error(backup::Error::NotUpgraded));
    }
    let (catalog, node) = (runtime.catalog(), runtime.cluster().node());
    let mut commands = vec![OwnershipCommand::Start(node, own.clone())];
    // The copy of one node among several would tell this to the catalog of the original.
    if let Some(before) = catalog.data_directory(node).cloned()
        && catalog.nodes().count() == 1
        && !catalog.is_read_only()
    {
        let own = own.clone();
        let is_used = tokio::task::spawn_blocking(move || is_in_use(&before, &own));
        if is_used.await.map_err(Error::internal)?.unwrap_or(false) {
            commands.push(become_copy(runtime));
        }
    }
    let all = Command::All(commands.into_iter().map(Command::Ownership).collect());
    runtime.meta().submit(&all).await.map(drop).map_err(storage_error)
}

/// Returns whether another process of this machine runs in the directory that was copied.
fn is_in_use(original: &DataDirectory, own: &DataDirectory) -> io::Result<bool> {
    let path = Path::new(&original.path);
    let lock = File::open(path.join("lock"))?;
    let (theirs, ours) = (lock.metadata()?, Path::new(&own.path).join("lock").metadata()?);
    Ok((theirs.dev(), theirs.ino()) != (ours.dev(), ours.ino())
        && data_directory(path)? == *original
        && matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

async fn look_for_original(runtime: &QueryRuntime) -> Result<()> {
    let (job, identity) = (&job_of(runtime), runtime.catalog().identity());
    let listen = |name: String| async move {
        let store = open(runtime, &name).await?;
        // The first may be a late one of this cluster.
        Ok::<_, Error>(
            hears_heartbeat(job, &store, identity).await.map_err(backup_error)?
                && hears_heartbeat(job, &store, identity).await.map_err(backup_error)?,
        )
    };
    let stores = runtime.files().stores.keys();
    let asked: Vec<_> =
        stores.map(|name| timeout(EVIDENCE_TIMEOUT, listen(name.clone()))).collect();
    if join_all(asked).await.iter().any(|heard| matches!(heard, Ok(Ok(true)))) {
        return submit(runtime, become_copy(runtime)).await;
    }
    tracing::warn!(
        "a data directory was copied, and takes the original's place: do not start that again. \
         Cold rows from before stay in their store until ALTER SYSTEM RESUME"
    );
    submit(runtime, OwnershipCommand::Moved).await
}

fn become_copy(runtime: &QueryRuntime) -> OwnershipCommand {
    tracing::warn!(
        "this is a copy of a cluster that still runs: it drops its slots, and pauses what affects \
         other systems until ALTER SYSTEM RESUME"
    );
    OwnershipCommand::Copied(RandomState::new().hash_one(runtime.now_ns()))
}

async fn open(runtime: &QueryRuntime, name: &str) -> Result<Store> {
    Store::named(store_in_settings(runtime, name)?, name).await.map_err(backup_error)
}

async fn submit(runtime: &QueryRuntime, command: OwnershipCommand) -> Result<()> {
    runtime.meta().submit(&Command::Ownership(command)).await.map(drop).map_err(storage_error)
}
