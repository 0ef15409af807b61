//! The state of some databases at a cut, for the first copy of a reader.
//!
//! If no replica set applies anything between two probes, then what is pinned and cut between them
//! agrees. Sets that did are locked in the next attempt, so their writers wait for that long.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::Catalog;
use model::{DatabaseId, ReplicaSetId};

use super::rounds::{Round, probe_all};
use super::{ChangeLog, sets_of, unavailable};
use crate::error::{Error, Result};
use crate::read::read_view::ReadView;
use crate::transaction::write_set::{Placed, changes_of};

const ATTEMPTS_MAX: u32 = 24;
/// From this attempt on, all replica sets are locked.
const ATTEMPT_OF_ALL: u32 = 5;
/// The longest that writers wait for one attempt.
const LOCKED_TIMEOUT: Duration = Duration::from_secs(8);

/// Databases as they are at the end of a cut.
#[derive(Clone, Debug)]
pub struct CutSnapshot {
    /// The cut.
    pub cut: u64,
    /// Has their tables as they are there.
    pub catalog: Arc<Catalog>,
    /// Reads their rows, for any number of statements.
    pub view: Arc<ReadView>,
}

impl ChangeLog {
    /// Pins databases that have an active reader.
    pub fn snapshot<'a>(
        &'a self,
        databases: &'a [DatabaseId],
    ) -> BoxFuture<'a, Result<CutSnapshot>> {
        Box::pin(async move {
            let mut written = BTreeSet::new();
            for attempt in 1..=ATTEMPTS_MAX {
                if attempt >= ATTEMPT_OF_ALL {
                    written = sets_of(&self.cluster.catalog(), |id| databases.contains(&id));
                }
                let patience = if written.is_empty() { Duration::MAX } else { LOCKED_TIMEOUT };
                let pinned = Box::pin(self.try_snapshot(databases, &mut written));
                let Ok(pinned) = tokio::time::timeout(patience, pinned).await else { break };
                if let Some(snapshot) = pinned? {
                    return Ok(snapshot);
                }
            }
            Err(unavailable("the replica sets did not stand still for a snapshot: try again"))
        })
    }

    async fn try_snapshot(
        &self,
        databases: &[DatabaseId],
        written: &mut BTreeSet<ReplicaSetId>,
    ) -> Result<Option<CutSnapshot>> {
        let (cluster, known, mut locked) = (&self.cluster, self.cluster.catalog(), Placed::new());
        for (bucket, set) in written.iter().filter_map(|id| known.replica_set(*id)) {
            changes_of(&mut locked, bucket, set);
        }
        let _lock = cluster.lock_sets(&[], &locked, None).await?;
        let earlier = self.newest_catalog().await?;
        if !databases
            .iter()
            .all(|id| earlier.is_recorded(*id) || earlier.database_by_id(*id).is_none())
        {
            return Err(Error::ReaderLost("the database has no reader any more".to_owned()));
        }
        let sets = sets_of(&earlier, |id| databases.contains(&id));
        let before = probe_all(cluster, &sets, u64::MAX).await?;
        let view = Arc::new(ReadView::fixed(cluster, databases).await?);
        let cut = Round::default().covering(cluster, &before).await?;
        let after = probe_all(cluster, &sets, u64::MAX).await?;
        let catalog = self.newest_catalog().await?;
        let changed = before
            .iter()
            .filter(|(set, probe)| probe.settled_at.is_none() || after.get(set) != Some(probe));
        let changed: Vec<_> = changed.map(|(set, _)| *set).collect();
        written.extend(&changed);
        let is_exact = changed.is_empty()
            && sets == sets_of(&catalog, |id| databases.contains(&id))
            && databases.iter().all(|id| earlier.relations(*id).eq(catalog.relations(*id)));
        Ok(is_exact.then_some(CutSnapshot { cut, catalog, view }))
    }
}
