//! The lease of a store: one backup or removal at a time, of whichever cluster.
//!
//! Leases are numbered objects, each created only if it is not there, and the highest counts. Its holder rewrites it every
//! second. One that stays the same while a contender watches it is abandoned, so no clocks are compared.
//! In a store that ignores that condition, contenders wait for each other's writes, and the last one wins.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::error::{Error, Result};
use crate::progress::Progress;
use crate::store::{Folder, Store, random_name};

const RENEWAL: Duration = Duration::from_secs(1);
/// A lease that is not renewed for this long is taken over.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);
/// How long the write of another contender may be under way.
const CONTENTION_MAX: Duration = Duration::from_secs(3);
/// How often a contender looks.
const WATCH: Duration = Duration::from_millis(250);
// FORMAT: docs/formats/backup.md, v1
const RELEASED: &[u8] = b"released\n";
const BYTES_MAX: usize = 1_024;

/// The right to change a store. It is released when it is dropped.
#[derive(Debug)]
pub(crate) struct Lease {
    store: Store,
    number: u64,
    stop: oneshot::Sender<()>,
    renewal: JoinHandle<()>,
}

async fn numbers(store: &Store) -> Result<Vec<u64>> {
    let parse = |name: &str| name.parse().ok().filter(|number: &u64| number.to_string() == name);
    Ok(store.list(Folder::Leases, parse).await?.into_keys().collect())
}

fn busy(store: &Store) -> Error {
    Error::Busy(format!("another backup or removal is running in store \"{}\"", store.name()))
}

impl Lease {
    /// Takes the lease. A holder that is alive is waited for no longer than `patience`.
    pub(crate) async fn take(
        store: &Store,
        patience: Duration,
        progress: &Progress,
    ) -> Result<Self> {
        progress.begin("waiting for the store", 0);
        let start = Instant::now();
        loop {
            match Self::try_take(store).await? {
                Some(lease) => return Ok(lease),
                None if start.elapsed() >= patience => return Err(busy(store)),
                None => sleep(RENEWAL).await,
            }
        }
    }

    /// Fails if somebody took the lease over: this node was cut off from the store, or stood still.
    pub(crate) async fn confirm(&self) -> Result<()> {
        let is_newest = numbers(&self.store).await?.last().is_none_or(|last| *last <= self.number);
        if is_newest { Ok(()) } else { Err(busy(&self.store)) }
    }

    /// Releases it so that the next statement finds it free, and returns the outcome of this one.
    pub(crate) async fn release<T>(self, outcome: Result<T>) -> Result<T> {
        drop(self.stop);
        if !matches!(timeout(ABANDONED_AFTER, self.renewal).await, Ok(Ok(()))) {
            tracing::debug!("the lease of a store ends by itself");
        }
        outcome
    }

    async fn try_take(store: &Store) -> Result<Option<Self>> {
        let older = numbers(store).await?;
        let last = older.last().copied();
        if let Some(last) = last
            && is_alive(store, last).await?
        {
            return Ok(None);
        }
        let (number, holder) = (last.map_or(1, |last| last.saturating_add(1)), random_name()?);
        if !create_alone(store, &number.to_string(), &holder).await? {
            return Ok(None);
        }
        let (stop, stopped) = oneshot::channel();
        let renewal = tokio::spawn(renew(store.clone(), number, holder, stopped));
        let lease = Self { store: store.clone(), number, stop, renewal };
        // This number may have been used and removed since the listing.
        match lease.confirm().await {
            Err(Error::Busy(_)) => return Ok(None),
            confirmed => confirmed?,
        }
        for old in older {
            if let Err(error) = store.remove(Folder::Leases, &old.to_string()).await {
                tracing::debug!(%error, "an old lease stays");
                break;
            }
        }
        Ok(Some(lease))
    }
}

/// Creates a lease. Returns false if another contender has it.
async fn create_alone(store: &Store, name: &str, holder: &str) -> Result<bool> {
    if !store.create(Folder::Leases, name, held(holder, 0)).await? {
        return Ok(false);
    }
    // Creating it again must fail, also with other bytes.
    let probe = held(&random_name()?, 0);
    match store.create(Folder::Leases, name, probe.clone()).await {
        Ok(false) => Ok(true),
        Ok(true) => {
            sleep(CONTENTION_MAX).await;
            Ok(store.get(Folder::Leases, name, BYTES_MAX).await? == Some(probe))
        }
        Err(error) => {
            tracing::debug!(%error, "the second creation of a lease was refused");
            Ok(true)
        }
    }
}

fn held(holder: &str, renewals: u64) -> Bytes {
    format!("held {holder} {renewals}\n").into()
}

async fn is_alive(store: &Store, number: u64) -> Result<bool> {
    let name = number.to_string();
    let first = store.get(Folder::Leases, &name, BYTES_MAX).await?;
    let (since, mut now) = (Instant::now(), first.clone());
    while now.as_deref().is_some_and(|now| now != RELEASED) && since.elapsed() < ABANDONED_AFTER {
        if now != first {
            return Ok(true);
        }
        sleep(WATCH).await;
        now = store.get(Folder::Leases, &name, BYTES_MAX).await?;
    }
    Ok(now != first && now.as_deref() != Some(RELEASED))
}

async fn renew(store: Store, number: u64, holder: String, mut stopped: oneshot::Receiver<()>) {
    for renewals in 1.. {
        let is_over = timeout(RENEWAL, &mut stopped).await.is_ok();
        let bytes = if is_over { Bytes::from_static(RELEASED) } else { held(&holder, renewals) };
        if let Err(error) = store.put(Folder::Leases, &number.to_string(), bytes).await {
            tracing::debug!(%error, "the lease of a store was not written");
        }
        if is_over {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn store() -> Store {
        let store = Arc::new(object_store::memory::InMemory::new());
        Store::new(blob_store::Location { store, path: "b".into(), folder: None }, "test")
    }

    async fn take(store: &Store) -> Result<Lease> {
        Lease::take(store, Duration::ZERO, &Progress::default()).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_has_one_holder_until_it_is_dropped() {
        let store = store();
        let (first, second) = tokio::join!(take(&store), take(&store));
        assert!(first.is_ok() != second.is_ok());
        sleep(10 * ABANDONED_AFTER).await;
        assert!(matches!(take(&store).await, Err(Error::Busy(_))));
        drop((first, second));
        let start = Instant::now();
        take(&store).await.unwrap();
        assert!(start.elapsed() < RENEWAL);
        assert_eq!(numbers(&store).await.unwrap(), [2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_that_stands_still_loses_the_lease_and_notices() {
        let store = store();
        let stalled = take(&store).await.unwrap();
        stalled.renewal.abort();
        let start = Instant::now();
        let next = take(&store).await.unwrap();
        assert!(start.elapsed() >= ABANDONED_AFTER);
        assert!(matches!(stalled.confirm().await, Err(Error::Busy(_))));
        next.confirm().await.unwrap();
    }
}
