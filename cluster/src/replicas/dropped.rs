//! Work on a bucket that leaves the catalog meanwhile, by expiry or with its database.
//!
//! Each node removes its replica when it hears of that. A replica that is still in use then has no majority, so
//! whatever waits for one must end by the catalog, and not by its timeout.

use std::sync::Arc;
use std::time::Duration;

use meta::Catalog;
use model::BucketId;

use crate::Cluster;
use crate::error::{Error, Result};

/// How long work may go on after the drop. What needs no other node still ends, and its outcome is known.
const GRACE_TIME: Duration = Duration::from_secs(1);

impl Cluster {
    /// Refuses a bucket that the caller has from an older catalog, and that is gone.
    pub(crate) fn check_not_dropped(&self, bucket: BucketId) -> Result<()> {
        self.meta.catalog().bucket(bucket).map(drop).ok_or(Error::BucketDropped { bucket })
    }

    /// Returns a catalog that has a bucket: the present one, or else that of a snapshot which may still read it.
    pub(crate) fn catalog_with(&self, bucket: BucketId) -> Result<Arc<Catalog>> {
        let now = self.meta.catalog();
        if now.bucket(bucket).is_some() {
            return Ok(now);
        }
        self.versions.retaining_bucket(&now, bucket).ok_or(Error::BucketDropped { bucket })
    }

    /// Awaits work on a bucket until that is dropped. `BucketDropped` then replaces any other error.
    pub(crate) async fn unless_dropped<T>(
        &self,
        bucket: BucketId,
        work: impl Future<Output = Result<T>> + Unpin,
    ) -> Result<T> {
        let dropped = async {
            let mut catalogs = self.meta.watch();
            let is_dropped = catalogs.wait_for(|now| now.bucket(bucket).is_none()).await.is_ok();
            // On the heap, because every write has this future.
            Box::pin(tokio::time::sleep(GRACE_TIME)).await;
            is_dropped
        };
        tokio::select! {
            biased;
            done = work => done.or_else(|error| self.check_not_dropped(bucket).and(Err(error))),
            true = dropped => Err(Error::BucketDropped { bucket }),
        }
    }

    /// Does that for work that a dropped bucket does not need.
    pub(crate) async fn skip_if_dropped(
        &self,
        bucket: BucketId,
        work: impl Future<Output = Result<()>> + Unpin,
    ) -> Result<()> {
        let Err(error) = self.unless_dropped(bucket, work).await else { return Ok(()) };
        // Another node may have heard of it first.
        self.meta.refresh().await;
        self.meta.catalog().bucket(bucket).map_or(Ok(()), |_| Err(error))
    }
}
