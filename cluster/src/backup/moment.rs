//! Pins replica sets and the catalog at one instant, without a clock.
//!
//! A change lock is granted once nothing is prepared, and nothing is prepared under it. So while all locks are held,
//! each transaction is applied everywhere or nowhere. Writers wait from then until each set has set its memory aside for
//! a flush; the files are written afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use meta::Catalog;
use model::{ReplicaSetId, VnodeId};

use super::pins::PinnedSet;
use super::unavailable;
use crate::Cluster;
use crate::error::Result;
use crate::replicas::change_queue::ChangeScope;
use crate::transaction::write_set::{Placed, changes_of};

/// Replica sets that are asked at once.
const PINNED_AT_ONCE: usize = 32;

/// Replica sets and the catalog as they were at one instant.
#[derive(Debug)]
pub struct Moment {
    /// It may have replica sets that were created since they were listed.
    pub catalog: Arc<Catalog>,
    /// What this node's clock showed, nanoseconds.
    pub time_ns: i64,
    /// The files of each set.
    pub pinned: Vec<PinnedSet>,
}

impl Cluster {
    /// Pins replica sets, each at the vnode that is named if it can. The locks are given up after `patience`.
    ///
    /// # Errors
    /// `Unavailable` if that is not enough, or if a lock is lost: try again.
    pub fn pin_together<'a>(
        self: &'a Arc<Self>,
        sets: &'a BTreeMap<ReplicaSetId, Option<VnodeId>>,
        patience: Duration,
    ) -> BoxFuture<'a, Result<Moment>> {
        Box::pin(async move {
            let pinned = tokio::time::timeout(patience, self.pin_under_locks(sets)).await;
            pinned.map_err(|_| {
                let seconds = patience.as_secs();
                unavailable(format!("the replica sets did not all stand still within {seconds} s"))
            })?
        })
    }

    async fn pin_under_locks(
        self: &Arc<Self>,
        sets: &BTreeMap<ReplicaSetId, Option<VnodeId>>,
    ) -> Result<Moment> {
        let mut locked = Placed::new();
        for id in sets.keys() {
            let (bucket, set) = self.living_set(*id)?;
            changes_of(&mut locked, &bucket, &set);
        }
        let lock = self.lock_sets(&[], &locked, ChangeScope::All, None).await?;
        let pins: Vec<_> = sets.iter().map(|(id, vnode)| self.pin_set(*id, *vnode)).collect();
        let pinned = stream::iter(pins).buffer_unordered(PINNED_AT_ONCE).try_collect().await?;
        // After the files: they may lack rows of a table that an older catalog still has.
        let time_ns = self.clock.now_ns();
        if !self.meta.catch_up().await {
            return Err(unavailable("no meta member leads"));
        }
        let catalog = self.meta.catalog();
        lock.check_unwritten(&Placed::new()).await?;
        Ok(Moment { catalog, time_ns, pinned })
    }
}
