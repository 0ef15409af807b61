//! Removes backups: their lists first, then the chunks that no list names and the log that continues none.
//! Invariant: no chunk is removed unless every backup that stays could be read.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};

use crate::chunks::{Checksum, stored};
use crate::contents::Backup;
use crate::error::{Error, Result};
use crate::lease::Lease;
use crate::list::{List, list_names, read_list, remove_list};
use crate::log::{History, Log, LogStart};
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

/// The objects that no backup needs.
struct Garbage {
    /// Each with its size.
    chunks: BTreeMap<Checksum, u64>,
    /// The first object of each log that must stay.
    needed_from: BTreeMap<History, u64>,
}

/// Removes a backup, which may be damaged.
///
/// # Errors
/// `Busy`; what the store says.
pub async fn remove(store: &Store, name: &str, progress: &Progress) -> Result<Removed> {
    let start = match read_list(store, name).await {
        Ok(list) => list.log,
        Err(Error::Damaged { .. }) => None,
        Err(error) => return Err(error),
    };
    let lease = match Lease::take(store, Duration::ZERO, progress).await {
        Err(Error::StoreFull(_)) => Box::pin(make_room_for_lease(store, name, progress)).await?,
        taken => taken?,
    };
    let removed = async {
        remove_list(store, name).await?;
        sweep(&lease, store, start.as_slice(), progress).await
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
        let (mut starts, mut keeps_one) = (Vec::new(), newest.log.is_some());
        for name in list_names(store).await?.into_iter().rev() {
            match read_list(store, &name).await {
                // The first times that are kept are restored from the newest backup before them.
                Ok(list) if is_old(&list) && keeps_one && list.log.is_some() => keeps_one = false,
                Ok(list) if is_old(&list) => {
                    remove_list(store, &name).await?;
                    starts.extend(list.log);
                }
                Err(error @ Error::Store(_)) => return Err(error),
                // The sweep reports a list that cannot be read.
                Ok(_) | Err(_) => {}
            }
        }
        sweep(&lease, store, &starts, progress).await
    };
    let removed = removed.await;
    lease.release(removed).await
}

/// Removes the list of a backup, and then unused chunks, until a full store takes the lease.
///
/// Nobody else can take it while the store is full. Each attempt looks for a holder first, so no
/// chunk goes beside a backup that has got the lease since.
async fn make_room_for_lease(store: &Store, name: &str, progress: &Progress) -> Result<Lease> {
    remove_list(store, name).await?;
    let (mut unused, mut known_lists) = (Vec::new(), None);
    loop {
        let full = match Lease::take(store, Duration::ZERO, progress).await {
            Err(full @ Error::StoreFull(_)) => full,
            taken => return taken,
        };
        let lists = Some(list_names(store).await?);
        if lists != known_lists {
            unused = Vec::from_iter(find_garbage(store, &[]).await?.chunks);
            unused.sort_unstable_by_key(|(_, bytes)| *bytes);
            known_lists = lists;
        }
        let (largest, _) = unused.pop().ok_or(full)?;
        store.remove(Folder::Chunks, &largest.to_string()).await?;
    }
}

/// Finds what no backup needs. The logs of `removed` backups may have no other one.
async fn find_garbage(store: &Store, removed: &[LogStart]) -> Result<Garbage> {
    let mut chunks = stored(store).await?;
    let mut needed_from: BTreeMap<_, _> =
        removed.iter().map(|start| (start.history, u64::MAX)).collect();
    for name in list_names(store).await? {
        let backup = Backup::open(store, read_list(store, &name).await?).await?;
        if let Some(start) = backup.list.log {
            let first = needed_from.entry(start.history).or_insert(u64::MAX);
            *first = start.object.min(*first);
        }
        for chunk in backup.contents.chunks().chain(&backup.list.contents) {
            chunks.remove(&chunk.sha256);
        }
    }
    Ok(Garbage { chunks, needed_from })
}

async fn sweep(
    lease: &Lease,
    store: &Store,
    removed: &[LogStart],
    progress: &Progress,
) -> Result<Removed> {
    progress.begin("looking for unused chunks", 0);
    let Garbage { chunks: unused, needed_from } = match find_garbage(store, removed).await {
        Ok(garbage) => garbage,
        Err(error @ Error::Store(_)) => return Err(error),
        Err(error) => return Ok(Removed { freed_bytes: 0, kept_for: Some(error) }),
    };
    let mut freed_bytes: u64 = unused.values().sum();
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
    for (history, first) in needed_from {
        lease.confirm().await?;
        freed_bytes += Log::new(store, history).remove_before(first).await?;
    }
    let is_draft = |name: &str| name.len() == 32 && u128::from_str_radix(name, 16).is_ok();
    let drafts = store.list(Folder::Incoming, |name| is_draft(name).then(|| name.to_owned()));
    for name in drafts.await?.into_keys() {
        store.remove(Folder::Incoming, &name).await?;
    }
    Ok(Removed { freed_bytes, kept_for: None })
}
