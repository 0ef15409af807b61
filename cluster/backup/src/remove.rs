//! Removes backups: their lists first, then the chunks that no list names.
//! Invariant: no chunk is removed unless every backup that stays could be read.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};

use crate::chunks::{Checksum, stored};
use crate::contents::Backup;
use crate::error::{Error, Result};
use crate::lease::Lease;
use crate::list::{List, list_names, read_list, remove_list};
use crate::progress::Progress;
use crate::store::{Folder, Store};

/// Chunks that are removed between two confirmations of the lease.
const REMOVED_AT_ONCE: usize = 32;

/// What a removal did.
#[derive(Debug, Default)]
pub struct Removed {
    /// The bytes of the chunks that were removed.
    pub freed_bytes: u64,
    /// Why all chunks were kept: another backup cannot be read.
    pub kept_for: Option<Error>,
}

/// Removes a backup, which may be damaged.
///
/// # Errors
/// `Busy`; what the store says.
pub async fn remove(store: &Store, name: &str, progress: &Progress) -> Result<Removed> {
    let lease = Lease::take(store, Duration::ZERO, progress).await?;
    let removed = async {
        match read_list(store, name).await {
            Ok(_) | Err(Error::Damaged { .. }) => remove_list(store, name).await?,
            Err(error) => return Err(error),
        }
        sweep(&lease, store, progress).await
    };
    let removed = removed.await;
    lease.release(removed).await
}

/// Removes the backups that the cluster and the schedule of `newest` took before a time, but not `newest`.
///
/// # Errors
/// `Busy` after `patience`; what the store says.
pub async fn remove_old(
    store: &Store,
    (newest, before_ns): (&List, i64),
    patience: Duration,
    progress: &Progress,
) -> Result<Removed> {
    let lease = Lease::take(store, patience, progress).await?;
    let is_old = |list: &List| {
        (list.cluster, &list.scope, &list.schedule)
            == (newest.cluster, &newest.scope, &newest.schedule)
            && list.time_ns < before_ns
            && list.name < newest.name
    };
    let removed = async {
        for name in list_names(store).await? {
            match read_list(store, &name).await {
                Ok(list) if is_old(&list) => remove_list(store, &name).await?,
                Err(error @ Error::Store(_)) => return Err(error),
                // The sweep reports a list that cannot be read.
                Ok(_) | Err(_) => {}
            }
        }
        sweep(&lease, store, progress).await
    };
    let removed = removed.await;
    lease.release(removed).await
}

async fn sweep(lease: &Lease, store: &Store, progress: &Progress) -> Result<Removed> {
    progress.begin("looking for unused chunks", 0);
    let mut unused = stored(store).await?;
    for name in list_names(store).await? {
        let opened = async { Backup::open(store, read_list(store, &name).await?).await };
        let backup = match opened.await {
            Ok(backup) => backup,
            Err(error @ Error::Store(_)) => return Err(error),
            Err(error) => return Ok(Removed { freed_bytes: 0, kept_for: Some(error) }),
        };
        for chunk in backup.contents.chunks().chain(&backup.list.contents) {
            unused.remove(&chunk.sha256);
        }
    }
    let freed_bytes = unused.values().sum();
    progress.begin("removing chunks", freed_bytes);
    let remove = |(sha256, bytes): (Checksum, u64)| async move {
        store.remove(Folder::Chunks, &sha256.to_string()).await.map(|()| progress.add(bytes))
    };
    let mut batches = stream::iter(unused).chunks(REMOVED_AT_ONCE);
    while let Some(batch) = batches.next().await {
        lease.confirm().await?;
        let removed = stream::iter(batch).map(remove).buffer_unordered(REMOVED_AT_ONCE);
        removed.try_collect::<()>().await?;
    }
    let is_draft = |name: &str| name.len() == 32 && u128::from_str_radix(name, 16).is_ok();
    let drafts = store.list(Folder::Incoming, |name| is_draft(name).then(|| name.to_owned()));
    for name in drafts.await?.into_keys() {
        store.remove(Folder::Incoming, &name).await?;
    }
    Ok(Removed { freed_bytes, kept_for: None })
}
