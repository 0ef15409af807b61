//! An object that a running cluster keeps rewriting beside its backups. A restored or copied
//! cluster watches it, to find out whether its original runs.
// FORMAT: docs/formats/backup.md, v1

use std::collections::BTreeSet;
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

/// Renews for some minutes those heartbeats of the cluster and its predecessors that a store has.
pub async fn renew_heartbeats(job: &Job, store: &Store) -> Result<()> {
    let clusters: BTreeSet<u64> = job.own_identities().await?;
    for _ in 0..RENEWALS_MAX {
        for cluster in &clusters {
            if store.size(Folder::Heartbeats, &name_of(*cluster)).await?.is_some() {
                write(job, store, *cluster).await?;
            }
        }
        sleep(RENEW_INTERVAL).await;
    }
    Ok(())
}

/// Waits for the next heartbeat of a cluster, and returns whether one has come.
pub async fn hears_heartbeat(job: &Job, store: &Store, cluster: u64) -> Result<bool> {
    let is_recent = |time_ns: &i64| job.cluster.now_ns().saturating_sub(*time_ns) < AGE_NS_MAX;
    let Some(first) = read(store, cluster).await?.filter(is_recent) else { return Ok(false) };
    job.progress.begin("looking whether the original runs", 0);
    let start = Instant::now();
    while start.elapsed() < SILENCE_MAX {
        sleep(WATCH_INTERVAL).await;
        if read(store, cluster).await?.is_some_and(|time_ns| time_ns != first) {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(crate) async fn write(job: &Job, store: &Store, cluster: u64) -> Result<()> {
    let line = Bytes::from(format!("{}\n", job.cluster.now_ns()));
    store.put(Folder::Heartbeats, &name_of(cluster), line).await
}

async fn read(store: &Store, cluster: u64) -> Result<Option<i64>> {
    let line = store.get(Folder::Heartbeats, &name_of(cluster), BYTES_MAX).await?;
    Ok(line.and_then(|line| str::from_utf8(&line).ok()?.trim_end().parse().ok()))
}

fn name_of(cluster: u64) -> String {
    format!("{cluster:016x}")
}
