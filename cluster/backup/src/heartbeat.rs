//! An object that a running cluster keeps rewriting beside its backups. A restored or copied
//! cluster watches it, to find out whether its original runs.
// FORMAT: docs/formats/backup.md, v1

use std::time::Duration;

use bytes::Bytes;
use model::time::MINUTE_NS;
use tokio::time::{Instant, sleep};

use crate::Job;
use crate::error::Result;
use crate::store::{Folder, Store};

const RENEW_INTERVAL: Duration = Duration::from_secs(5);
/// After so many renewals the store is opened again, with the credentials that it has then.
const RENEWALS_MAX: usize = 60;
/// A heartbeat that stays the same for so long has stopped.
const SILENCE_MAX: Duration = Duration::from_secs(12);
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// An older one is not watched. The clocks of two clusters may differ by this much.
const AGE_NS_MAX: i64 = 15 * MINUTE_NS;
const BYTES_MAX: usize = 32;

/// Whose heartbeat is meant, by the identity of a cluster.
#[derive(Clone, Copy, Debug)]
pub enum Beat {
    /// That cluster's own.
    Own(u64),
    /// That of a cluster which has taken its place.
    Successor(u64),
}

/// Renews for some minutes the heartbeats for those of the cluster and its predecessors that a store knows.
pub async fn renew_heartbeats(job: &Job, store: &Store) -> Result<()> {
    let (catalog, mut clusters) = (job.meta.catalog(), job.own_identities().await?);
    clusters.extend(catalog.replaced_original());
    for _ in 0..RENEWALS_MAX {
        for &cluster in &clusters {
            let own = Beat::Own(cluster);
            if has_heartbeat(store, cluster).await? {
                let beat =
                    if cluster == catalog.identity() { own } else { Beat::Successor(cluster) };
                store.put(Folder::Heartbeats, &beat.name(), line(job)).await?;
            }
        }
        sleep(RENEW_INTERVAL).await;
    }
    Ok(())
}

/// Returns whether a store knows a cluster, which then renews its heartbeat there while it runs.
pub async fn has_heartbeat(store: &Store, cluster: u64) -> Result<bool> {
    Ok(store.size(Folder::Heartbeats, &Beat::Own(cluster).name()).await?.is_some())
}

/// Waits for the next heartbeat, and returns whether one has come.
pub async fn hears_heartbeat(job: &Job, store: &Store, beat: Beat) -> Result<bool> {
    let is_recent = |time_ns: &i64| job.cluster.now_ns().saturating_sub(*time_ns) < AGE_NS_MAX;
    let Some(first) = read(store, beat).await?.filter(is_recent) else { return Ok(false) };
    job.progress.begin("looking whether the original runs", 0);
    let start = Instant::now();
    while start.elapsed() < SILENCE_MAX {
        sleep(WATCH_INTERVAL).await;
        if read(store, beat).await?.is_some_and(|time_ns| time_ns != first) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Makes a store know a cluster. It renews nothing, because a standby does this for its primary.
pub(crate) async fn create(job: &Job, store: &Store, cluster: u64) -> Result<()> {
    store.create(Folder::Heartbeats, &Beat::Own(cluster).name(), line(job)).await.map(drop)
}

impl Beat {
    fn name(self) -> String {
        match self {
            Self::Own(cluster) => format!("{cluster:016x}"),
            Self::Successor(cluster) => format!("{cluster:016x}-successor"),
        }
    }
}

fn line(job: &Job) -> Bytes {
    format!("{}\n", job.cluster.now_ns()).into()
}

async fn read(store: &Store, beat: Beat) -> Result<Option<i64>> {
    let line = store.get(Folder::Heartbeats, &beat.name(), BYTES_MAX).await?;
    Ok(line.and_then(|line| str::from_utf8(&line).ok()?.trim_end().parse().ok()))
}
