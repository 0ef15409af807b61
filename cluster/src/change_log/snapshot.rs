//! The state of some databases at a cut, for the first copy of a reader.
//!
//! If no replica set applies anything between two probes, then what is pinned and cut between them
//! agrees. Sets that did are locked in the next attempt, so their writers wait for that long.
//! A locked set still applies aborts and steps of sequences. Those change no table, so there it is
//! enough that the lock has lasted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Catalog, Reader, ReaderKind};
use model::{DatabaseId, ReplicaSetId};
use tokio::time::{Instant, sleep, timeout};

use super::rounds::{Probes, Round, probe_all};
use super::{ChangeLog, databases_of, sets_of, unavailable};
use crate::error::{Error, Result};
use crate::read::read_view::ReadView;
use crate::replicas::change_queue::ChangeScope;
use crate::transaction::write_set::{Placed, changes_of};

/// No attempt begins after this long.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);
/// From this attempt on, all replica sets are locked.
const ATTEMPT_OF_ALL: u32 = 5;
/// How long writers wait for one attempt. It doubles each time that it is not enough.
const LOCKED_TIMEOUT: Duration = Duration::from_secs(8);
/// The least pause after an attempt with locks.
const PAUSE_MIN: Duration = Duration::from_millis(50);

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
            let (cluster, start) = (&*self.cluster, Instant::now());
            let (mut written, mut patience) = (BTreeSet::new(), LOCKED_TIMEOUT);
            for attempt in 1.. {
                let round = self.round_for(databases).await?;
                if attempt >= ATTEMPT_OF_ALL {
                    written = sets_of(&cluster.catalog(), |id| databases.contains(&id));
                }
                let (locks, began) = (!written.is_empty(), Instant::now());
                let pinned = Box::pin(self.try_snapshot(databases, round, &mut written));
                match timeout(if locks { patience } else { Duration::MAX }, pinned).await {
                    Ok(Ok(Some(snapshot))) => return Ok(snapshot),
                    Ok(Ok(None) | Err(Error::Locked { .. } | Error::LockLost | Error::Busy)) => {}
                    Ok(Err(error)) => return Err(error),
                    Err(_) => patience *= 2,
                }
                if locks {
                    // Writers get as long to catch up as they have waited.
                    sleep(began.elapsed().clamp(PAUSE_MIN, LOCKED_TIMEOUT)).await;
                }
                if start.elapsed() >= SNAPSHOT_TIMEOUT {
                    break;
                }
            }
            let seconds = SNAPSHOT_TIMEOUT.as_secs();
            Err(unavailable(format!("no snapshot was possible within {seconds} s: try again")))
        })
    }

    /// Returns a round whose cut is whole for all who may copy these databases.
    async fn round_for(&self, databases: &[DatabaseId]) -> Result<Round> {
        let (readers, catalog) = (self.copiers_of(databases).await?, self.cluster.catalog());
        let spared = databases_of(&catalog).filter(|id| {
            !databases.contains(id) && !readers.iter().any(|one| one.scope().covers(&catalog, *id))
        });
        let round = Round { spared: spared.collect(), ..Round::default() };
        // No writer waits for a snapshot that cannot get its cut.
        let mut lacking = self.cluster.meta.journal_head(&BTreeMap::new()).await?.lacking;
        lacking.retain(|set| !round.spares(&self.cluster, *set));
        probe_all(&self.cluster, &lacking, u64::MAX).await.map(|_| round)
    }

    /// Returns the slots and subscriptions that read any of some databases.
    async fn copiers_of(&self, databases: &[DatabaseId]) -> Result<Vec<Reader>> {
        let (readers, catalog) = (self.readers().await?.readers, self.cluster.catalog());
        let copiers = readers.into_iter().map(|one| one.reader).filter(|one| {
            one.name.kind != ReaderKind::Archive
                && !one.is_lost()
                && databases.iter().any(|id| one.scope().covers(&catalog, *id))
        });
        Ok(copiers.collect())
    }

    async fn try_snapshot(
        &self,
        databases: &[DatabaseId],
        round: Round,
        written: &mut BTreeSet<ReplicaSetId>,
    ) -> Result<Option<CutSnapshot>> {
        let (cluster, known, mut locked) = (&self.cluster, self.cluster.catalog(), Placed::new());
        for (bucket, set) in written.iter().filter_map(|id| known.replica_set(*id)) {
            changes_of(&mut locked, bucket, set);
        }
        let lock = cluster.lock_sets(&[], &locked, ChangeScope::All, None).await?;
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
        let mut unlocked = before.clone();
        unlocked.retain(|set, _| !lock.holds(*set));
        // This spares a cut that would be of no use.
        if !self.stand_still(&unlocked, written).await? {
            return Ok(None);
        }
        let cut = round.covering(cluster, &before).await?;
        if !self.stand_still(&unlocked, written).await? {
            return Ok(None);
        }
        lock.check_unwritten(&Placed::new()).await?;
        let mut catalog = self.newest_catalog().await?;
        drop(lock);
        if !databases.iter().all(|id| earlier.relations(*id).eq(catalog.relations(*id))) {
            let Some(at_cut) = self.catalog_at(databases, cut).await? else { return Ok(None) };
            catalog = Arc::new(at_cut);
        }
        let is_exact = sets == sets_of(&catalog, |id| databases.contains(&id));
        Ok(is_exact.then_some(CutSnapshot { cut, catalog, view }))
    }

    /// Probes some sets again, and adds those that have applied anything to `written`.
    async fn stand_still(
        &self,
        before: &Probes,
        written: &mut BTreeSet<ReplicaSetId>,
    ) -> Result<bool> {
        let mut changed: BTreeSet<_> = before.keys().copied().collect();
        let after = probe_all(&self.cluster, &changed, u64::MAX).await?;
        changed.retain(|set| before[set].settled_at.is_none() || after.get(set) != before.get(set));
        written.extend(&changed);
        Ok(changed.is_empty())
    }

    /// Returns `None` if all readers have passed the cut.
    async fn catalog_at(&self, databases: &[DatabaseId], cut: u64) -> Result<Option<Catalog>> {
        let slowest = self.copiers_of(databases).await?.into_iter().min_by_key(|one| one.position);
        let Some(reader) = slowest else { return Ok(None) };
        match self.cluster.meta.catalog_at(&reader, cut).await {
            Err(meta::Error::Refused { .. }) => Ok(None),
            found => Ok(Some(found?)),
        }
    }
}
