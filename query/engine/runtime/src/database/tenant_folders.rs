//! The folders of tenants, and their deletion. Each node has its own, unless the nodes share one.
//!
//! `DROP TENANT … CASCADE` leaves a *mark* on each node that answers. A node deletes a folder once its
//! tenant is gone and any node has its mark, so one that was down catches up.
//! Invariant: a folder without a mark is never deleted, because it may hold the only backup.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use meta::{Catalog, Tenant};
use model::{NodeId, TenantId, sqlstate};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use values::error::{Error, Result};

use crate::database::supervisor::{Attempt, Place, Task};
use crate::database::{QueryRuntime, messages};

/// The folder of the marks, beside those of tenants.
// FORMAT: docs/formats/backup.md, v1
const MARKS_FOLDER: &str = "_dropped";
/// How long a statement waits for the deletion, which goes on after that.
const DELETION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);

/// A question about the folder of a name. The answer is yes or no, or the text of an error.
// FORMAT: docs/formats/rpc.md, v1
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum FolderRequest {
    HasFiles(String),
    Mark(String),
    IsMarked(String),
}

/// What the nodes say of the folder of a tenant.
#[derive(Debug)]
pub struct TenantFolder {
    /// Its name below `files.folder`.
    pub name: String,
    /// The nodes on which it has files.
    pub holders: Vec<NodeId>,
    /// The nodes that did not say.
    pub silent: Vec<NodeId>,
}

/// Deletes the marked folders of the tenants that are gone.
#[derive(Debug)]
pub struct DeleteFoldersTask;

impl TenantFolder {
    /// Asks all nodes.
    pub async fn find(runtime: &QueryRuntime, tenant: &Tenant) -> Self {
        let name = folder_of(tenant);
        let (holders, silent) = ask_all(runtime, FolderRequest::HasFiles(name.clone())).await;
        Self { name, holders, silent }
    }

    /// Has it deleted once its tenant is gone.
    ///
    /// # Errors
    /// 58030 if no node can note that.
    pub async fn mark(&self, runtime: &QueryRuntime) -> Result<()> {
        if !ask_all(runtime, FolderRequest::Mark(self.name.clone())).await.0.is_empty() {
            return Ok(());
        }
        let message = format!("no node can note that folder \"{}\" is to be deleted", self.name);
        Err(Error::new(sqlstate::IO_ERROR, message).hint("make files.folder writable"))
    }

    /// Waits for a while until the nodes that answer have deleted it.
    pub async fn wait_until_deleted(&self, runtime: &QueryRuntime) {
        let (start, request) = (Instant::now(), FolderRequest::HasFiles(self.name.clone()));
        while start.elapsed() < DELETION_TIMEOUT
            && !ask_all(runtime, request.clone()).await.0.is_empty()
        {
            sleep(POLL).await;
        }
    }
}

impl FolderRequest {
    /// Answers for this node, whose folder of files is `root`.
    pub(crate) fn answer(
        &self,
        root: &Path,
        catalog: &Catalog,
    ) -> std::result::Result<bool, String> {
        let marks = root.join(MARKS_FOLDER).join(format!("{:016x}", catalog.identity()));
        let answer = match self {
            Self::HasFiles(name) => has_files(root.join(name)),
            Self::Mark(name) => write_mark(&marks.join(name)).map(|()| true),
            Self::IsMarked(name) => marks.join(name).try_exists(),
        };
        answer.map_err(|error| format!("{}: {error}", root.display()))
    }
}

impl Task for DeleteFoldersTask {
    fn key(&self) -> String {
        "folders of dropped tenants".to_owned()
    }

    fn place(&self) -> Place {
        Place::Everywhere
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        let runtime = &attempt.runtime;
        Box::pin(attempt.until_stopped(Box::pin(async move {
            let (mut catalogs, mut known) = (runtime.meta().watch(), runtime.catalog());
            delete_marked(runtime).await?;
            loop {
                let catalog = runtime.catalog();
                let changed = known.tenants_changed_in(&catalog);
                if changed.iter().any(|id| catalog.tenant_by_id(*id).is_none()) {
                    delete_marked(runtime).await?;
                }
                known = catalog;
                catalogs.changed().await.map_err(Error::internal)?;
            }
        })))
    }
}

/// Returns the folder of a tenant. A name may come again once its tenant is dropped; the first is never.
pub(crate) fn folder_of(tenant: &Tenant) -> String {
    if tenant.name == meta::FIRST_TENANT {
        return tenant.name.clone();
    }
    // A separate database can be renamed.
    format!(
        "{}.{}",
        if tenant.has_separate_databases() { meta::POSTGRES } else { &tenant.name },
        tenant.id
    )
}

/// Returns the nodes that say yes, and those that do not answer.
async fn ask_all(runtime: &QueryRuntime, request: FolderRequest) -> (Vec<NodeId>, Vec<NodeId>) {
    let nodes: Vec<_> = runtime.catalog().nodes().map(|node| node.id).collect();
    let asked: Vec<_> =
        nodes.iter().map(|node| messages::ask_folder(runtime, *node, request.clone())).collect();
    let (mut affirming, mut silent) = (Vec::new(), Vec::new());
    for (node, answer) in nodes.iter().zip(join_all(asked).await) {
        match answer {
            Ok(true) => affirming.push(*node),
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(%node, %error, ?request, "a node says nothing of a folder");
                silent.push(*node);
            }
        }
    }
    (affirming, silent)
}

/// Fails if it has to be repeated, because a node that does not answer may have a mark.
async fn delete_marked(runtime: &QueryRuntime) -> Result<()> {
    let root = runtime.files().folder.clone();
    let listed = root.clone();
    let mut folders = on_disk(move || tenant_folders(&listed)).await?;
    let is_gone = |(id, _): &(TenantId, String)| runtime.catalog().tenant_by_id(*id).is_none();
    folders.retain(is_gone);
    // An old catalog lacks the tenants that are newer.
    let mut is_decided = folders.is_empty() || runtime.meta().catch_up().await;
    folders.retain(|folder| is_decided && is_gone(folder));
    for (_, name) in folders {
        let (marking, silent) = ask_all(runtime, FolderRequest::IsMarked(name.clone())).await;
        if marking.is_empty() {
            is_decided &= silent.is_empty();
            continue;
        }
        let folder = root.join(name);
        tracing::info!(folder = %folder.display(), "the files of a dropped tenant are deleted");
        let deleted = on_disk(move || unless_missing(fs::remove_dir_all(folder)).map(drop)).await;
        deleted.inspect_err(|error| tracing::warn!(%error, "they cannot be deleted"))?;
    }
    let undecided = || Error::new(sqlstate::CANNOT_CONNECT_NOW, "not all nodes answer");
    is_decided.then_some(()).ok_or_else(undecided)
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await.map_err(Error::internal)?;
    done.map_err(|error| Error::new(sqlstate::IO_ERROR, error.to_string()))
}

fn unless_missing<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Lists the folders whose names end with the id of a tenant.
fn tenant_folders(root: &Path) -> io::Result<BTreeSet<(TenantId, String)>> {
    let mut folders = BTreeSet::new();
    for entry in unless_missing(fs::read_dir(root))?.into_iter().flatten() {
        let Ok(name) = entry?.file_name().into_string() else { continue };
        let id = name.rsplit_once('.').and_then(|(_, id)| id.parse().ok());
        folders.extend(id.map(|id| (TenantId(id), name)));
    }
    Ok(folders)
}

/// Stops at the first file.
fn has_files(folder: PathBuf) -> io::Result<bool> {
    let mut pending = vec![folder];
    while let Some(folder) = pending.pop() {
        for entry in unless_missing(fs::read_dir(folder))?.into_iter().flatten() {
            let entry = entry?;
            if !entry.file_type()?.is_dir() {
                return Ok(true);
            }
            pending.push(entry.path());
        }
    }
    Ok(false)
}

fn write_mark(mark: &Path) -> io::Result<()> {
    mark.parent().map_or(Ok(()), fs::create_dir_all)?;
    File::create(mark)?;
    // The mark, the folder of the cluster, that of the marks, and that of files.
    mark.ancestors().take(4).try_for_each(|path| File::open(path)?.sync_all())
}
