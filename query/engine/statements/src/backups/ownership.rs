//! Keeps a restored or copied cluster from doing the work of its original.
//!
//! A restore pauses the tasks that affect other systems, until ALTER SYSTEM RESUME. So does a start
//! on copied data directories, unless they are those of an older release, which is being upgraded.

use std::fs::{self, File, TryLockError};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::{Catalog, Command, DataDirectory, OwnershipCommand, Schedule};
use runtime::database::QueryRuntime;
use runtime::database::supervisor::{Attempt, Place, Task};
use session::Session;
use session::state::notice::Notice;
use values::error::{Error, Result};

use super::{backup_error, job_of};
use crate::output::Output;

/// The longest pause before a task starts again. No schedule runs meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The fingerprint that the directory had when its cluster was last known to be no new copy.
// FORMAT: docs/formats/data_directory.md, v1
const SETTLED_FILE: &str = "settled";

#[derive(Debug)]
enum Work {
    Register(DataDirectory),
    /// With the identity of the original.
    EndDoubt(u64, DataDirectory),
    NoteSettled(DataDirectory),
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
    match catalog.data_directory(node) {
        Some(known) if known != own => return vec![Arc::new(Work::Register(own.clone()))],
        None if is_member => all.push(Work::Register(own.clone())),
        _ => {}
    }
    all.push(match catalog.doubted_original() {
        Some(original) => Work::EndDoubt(original, own.clone()),
        None => Work::NoteSettled(own.clone()),
    });
    all.into_iter().map(|work| Arc::new(work) as _).collect()
}

/// Runs ALTER SYSTEM RESUME.
pub(crate) async fn resume(session: &Session) -> Result<Output> {
    Box::pin(crate::sources::add_missing_positions(session)).await;
    submit(session.database(), OwnershipCommand::Resume).await?;
    Ok(Output::Done("ALTER SYSTEM"))
}

/// Sends a notice for each of some schedules that is paused.
pub(super) fn list_paused(session: &Session, is_meant: impl Fn(&Schedule) -> bool) {
    let catalog = session.database().catalog();
    for schedule in catalog.schedules().filter(|one| one.progress.is_paused && is_meant(one)) {
        let own = &schedule.definition;
        let tenant = catalog.tenant_by_id(own.tenant).map(|one| one.name.as_str());
        let database = own.database.and_then(|id| catalog.database_by_id(id));
        let place = Vec::from_iter(tenant.into_iter().chain(database.map(|one| one.name.as_str())));
        session.notice(Notice::plain(format!(
            "{} \"{}\" of {} is paused until ALTER SYSTEM RESUME",
            own.kind.name(),
            own.name,
            place.join(".")
        )));
    }
}

impl Task for Work {
    fn key(&self) -> String {
        match self {
            Self::Register(_) => "the data directory".to_owned(),
            Self::EndDoubt(original, _) => format!("the original cluster {original:x}"),
            Self::NoteSettled(_) => "the settled data directory".to_owned(),
        }
    }

    fn place(&self) -> Place {
        if matches!(self, Self::EndDoubt(..)) { Place::Leader } else { Place::Everywhere }
    }

    fn pause_max(&self) -> Duration {
        PAUSE_MAX
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        let runtime = &*attempt.runtime;
        Box::pin(attempt.until_stopped(match self {
            Self::Register(own) => Box::pin(register(runtime, own)),
            Self::EndDoubt(original, own) => Box::pin(end_doubt(runtime, *original, own)),
            Self::NoteSettled(own) => Box::pin(async move {
                on_disk(own, note_settled).await?;
                futures::future::pending().await
            }),
        }))
    }
}

async fn register(runtime: &QueryRuntime, own: &DataDirectory) -> Result<()> {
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

async fn on_disk<T: Send + 'static>(
    own: &DataDirectory,
    work: fn(&DataDirectory) -> io::Result<T>,
) -> Result<T> {
    let own = own.clone();
    let done = tokio::task::spawn_blocking(move || work(&own)).await;
    done.map_err(Error::internal)?.map_err(Error::internal)
}

/// Returns whether a directory has been copied since it was settled; `None` if it never was.
fn is_new_copy(own: &DataDirectory) -> io::Result<Option<bool>> {
    match fs::read_to_string(Path::new(&own.path).join(SETTLED_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        line => Ok(Some(line?.trim_end() != own.fingerprint.to_string())),
    }
}

fn note_settled(own: &DataDirectory) -> io::Result<()> {
    if is_new_copy(own)? == Some(false) {
        return Ok(());
    }
    let mut file = File::create(Path::new(&own.path).join(SETTLED_FILE))?;
    writeln!(file, "{}", own.fingerprint)?;
    file.sync_all()
}

/// Runs on the leader. If that is no new copy, the copied node has only rejoined its own cluster.
async fn end_doubt(runtime: &QueryRuntime, original: u64, own: &DataDirectory) -> Result<()> {
    let catalog = runtime.catalog();
    // With another identity, a node of 0.5.0 has restored or promoted this cluster.
    let is_copy = original != catalog.identity() || on_disk(own, is_new_copy).await? == Some(true);
    if is_copy && catalog.reaches_out() {
        tracing::warn!(
            "this cluster is a copy: what affects other systems is paused until ALTER SYSTEM RESUME"
        );
        return submit(runtime, OwnershipCommand::Derived { original, is_trial: true }).await;
    }
    tracing::warn!(
        "a data directory was copied, and takes the original's place: do not start that again. \
         Cold rows from before stay in their store until ALTER SYSTEM RESUME"
    );
    submit(runtime, OwnershipCommand::Alone).await
}

fn become_copy(runtime: &QueryRuntime) -> OwnershipCommand {
    tracing::warn!(
        "this is a copy of a cluster that still runs: it drops its slots, and pauses what affects \
         other systems until ALTER SYSTEM RESUME"
    );
    OwnershipCommand::Copied(RandomState::new().hash_one(runtime.now_ns()))
}

async fn submit(runtime: &QueryRuntime, command: OwnershipCommand) -> Result<()> {
    runtime.meta().submit(&Command::Ownership(command)).await.map(drop).map_err(storage_error)
}
