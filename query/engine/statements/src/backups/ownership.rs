//! Keeps a restored or copied cluster from doing the work of an original that still runs.
//!
//! The evidence is a heartbeat in a named store, the lease of a subscription at its receiver, or the
//! lock of the directory that was copied.
//! Without evidence the cluster takes the original's place, and warns.

use std::fs::{File, TryLockError};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use backup::{Backup, Beat, Job, Restore, Store, has_heartbeat, hears_heartbeat};
use execution::storage_error::storage_error;
use futures::future::{BoxFuture, ready};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use meta::{Catalog, Command, DataDirectory, Formats, OwnershipCommand, ScheduleKind};
use runtime::database::QueryRuntime;
use runtime::database::supervisor::{Attempt, Place, Task};
use session::Session;
use sql::statement::backups::Schedules;
use tokio::time::{Instant, timeout, timeout_at};
use values::error::{Error, Result};

use super::{backup_error, is_name, job_of, store_in_settings};
use crate::nodes::require_formats;
use crate::output::Output;

/// A store that takes longer gives no evidence.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(20);
/// A receiver that takes longer gives none.
const LEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// RESTORE waits so long for its cluster to look for the original.
const DOUBT_TIMEOUT: Duration = Duration::from_secs(45);
/// The longest pause before a task starts again. No heartbeat is written meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Returns whether another cluster sends as one of the subscriptions. A higher crate has those.
pub type LeaseWatch = fn(&Arc<QueryRuntime>) -> BoxFuture<'_, bool>;

#[derive(Debug)]
enum Work {
    Register(DataDirectory),
    /// With its identity.
    LookForOriginal(u64, LeaseWatch),
    Heartbeat {
        store: String,
        is_successor: bool,
    },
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
pub fn due(
    runtime: &QueryRuntime,
    catalog: &Catalog,
    own: &DataDirectory,
    leases: LeaseWatch,
) -> Vec<Arc<dyn Task>> {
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
    if let Some(original) = catalog.doubted_original() {
        all.push(Work::LookForOriginal(original, leases));
    } else if !catalog.is_read_only() && catalog.reaches_out() {
        let (stores, is_successor) = (runtime.files().stores.keys(), catalog.is_successor());
        all.extend(stores.map(|store| Work::Heartbeat { store: store.clone(), is_successor }));
    }
    all.into_iter().map(|work| Arc::new(work) as _).collect()
}

/// Runs ALTER SYSTEM RESUME.
pub(crate) async fn resume(session: &Session) -> Result<Output> {
    require_formats(session, Formats::OWNERSHIP, "ALTER SYSTEM RESUME").await?;
    submit(session.database(), OwnershipCommand::Resume).await?;
    Ok(Output::Done("ALTER SYSTEM"))
}

/// Decides whether the schedules of a restored cluster run, or leaves that to the time after the
/// commit. Returns whether any affects other systems.
pub(super) async fn protect_original(
    runtime: &QueryRuntime,
    job: &Job,
    store: &Store,
    backup: &Backup,
    staged: &mut Restore,
    wanted: Schedules,
) -> bool {
    let running = backup.catalog().schedules.iter().filter(|one| !one.progress.is_paused);
    let kinds: Vec<_> = running.map(|one| one.definition.kind).collect();
    let reaches_out = kinds.iter().any(|kind| kind.reaches_out());
    if !(reaches_out && job.cluster.enable_formats(Formats::OWNERSHIP).await) {
        return reaches_out;
    }
    let original = backup.list.original();
    let beats = [Beat::Own, Beat::Successor].map(|beat| beat(original));
    let is_trial =
        wanted == Schedules::Paused || hears_any(runtime, job, Some(store), &beats).await;
    staged.derive_from(backup, is_trial);
    if !is_trial
        && kinds.contains(&ScheduleKind::Subscription)
        && !has_heartbeat(store, original).await.unwrap_or(false)
    {
        staged.doubt(backup);
    }
    true
}

/// Returns the warning that says whether those schedules run, once that is decided.
pub(super) async fn fate_of_schedules(runtime: &QueryRuntime, wanted: Schedules) -> String {
    let mut catalogs = runtime.meta().watch();
    let decided = async { catalogs.wait_for(|now| now.doubted_original().is_none()).await.is_ok() };
    let is_decided = timeout(DOUBT_TIMEOUT, decided).await.unwrap_or(false);
    let fate = match wanted {
        Schedules::Paused => "are paused: ALTER SYSTEM RESUME starts them",
        Schedules::Automatic if !is_decided => "wait while the cluster looks for its original",
        Schedules::Automatic if !runtime.catalog().is_successor() => {
            "are paused, because the original cluster still runs: ALTER SYSTEM RESUME starts them"
        }
        Schedules::Automatic => {
            "run here now, and compete with the original cluster if that runs too: \
             RESTORE ALL … PAUSED is for trials"
        }
    };
    format!("sources, subscriptions, alerts, backups and Iceberg copies {fate}")
}

impl Task for Work {
    fn key(&self) -> String {
        match self {
            Self::Register(_) => "the data directory".to_owned(),
            Self::LookForOriginal(original, _) => format!("the original cluster {original:x}"),
            Self::Heartbeat { store, is_successor } => format!("heartbeat {store} {is_successor}"),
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
            Self::LookForOriginal(original, leases) => {
                Box::pin(look_for_original(&attempt.runtime, *original, *leases))
            }
            Self::Heartbeat { store: name, .. } => Box::pin(async move {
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
    if catalog.data_directory(node).is_some_and(|known| known.fingerprint != own.fingerprint) {
        let job = job_of(runtime);
        let last_cut = job.meta.readers().await.map_err(storage_error)?.last_cut;
        backup::skip_cuts(&job, last_cut, catalog.registered_ns()).await.map_err(backup_error)?;
    }
    let mut commands = vec![OwnershipCommand::Start(node, own.clone(), runtime.now_ns())];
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

async fn look_for_original(
    runtime: &Arc<QueryRuntime>,
    original: u64,
    leases: LeaseWatch,
) -> Result<()> {
    let (job, own) = (job_of(runtime), Beat::Own(original));
    let is_copy = original == runtime.catalog().identity();
    let in_stores = async {
        if !is_copy {
            return hears_any(runtime, &job, None, &[own, Beat::Successor(original)]).await;
        }
        // The first may be a late one of this cluster.
        let has_heard = hears_any(runtime, &job, None, &[own]).await;
        has_heard && hears_any(runtime, &job, None, &[own]).await
    };
    let at_receivers = async { timeout(LEASE_TIMEOUT, leases(runtime)).await.unwrap_or(false) };
    let signs = FuturesUnordered::from_iter([in_stores.boxed(), at_receivers.boxed()]);
    let does_run = signs.any(ready).await;
    if does_run && is_copy {
        return submit(runtime, become_copy(runtime)).await;
    }
    if does_run {
        tracing::warn!(
            "the original still runs: what affects other systems is paused until ALTER SYSTEM RESUME"
        );
        return submit(runtime, OwnershipCommand::Derived { original, is_trial: true }).await;
    }
    if !is_copy {
        return submit(runtime, OwnershipCommand::Alone).await;
    }
    tracing::warn!(
        "a data directory was copied, and takes the original's place: do not start that again. \
         Cold rows from before stay in their store until ALTER SYSTEM RESUME"
    );
    submit(runtime, OwnershipCommand::Alone).await
}

/// Returns whether one of some heartbeats is renewed in a store of the settings, or in a further one.
async fn hears_any(
    runtime: &QueryRuntime,
    job: &Job,
    further: Option<&Store>,
    beats: &[Beat],
) -> bool {
    let mut asked = FuturesUnordered::<BoxFuture<'_, Option<bool>>>::new();
    for &beat in beats {
        for name in runtime.files().stores.keys() {
            asked.push(Box::pin(async move {
                hears_heartbeat(job, &open(runtime, name).await.ok()?, beat).await.ok()
            }));
        }
        if let Some(store) = further.filter(|store| !is_name(store.name())) {
            asked.push(Box::pin(async move { hears_heartbeat(job, store, beat).await.ok() }));
        }
    }
    let deadline = Instant::now() + EVIDENCE_TIMEOUT;
    while let Ok(Some(heard)) = timeout_at(deadline, asked.next()).await {
        if heard == Some(true) {
            return true;
        }
    }
    false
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
