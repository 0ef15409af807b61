//! Replica sets that grow and shrink by themselves, driven by the node of the catalog's leader.
//!
//! A set grows if its database follows the cluster, or its `REPLICA` has changed, or it is a table
//! set. It shrinks only after such a change, or when a drain leaves too few nodes. So replicas that
//! were added by hand stay. Invariant: all surplus replicas leave in one change of the voters, because
//! the two that would be left in between might have no majority.

use meta::{Bucket, Catalog, Command, Database, DatabaseChange, ReplicaSet, VnodePlace};
use model::VnodeId;

use crate::Cluster;
use crate::error::Result;
use crate::replicas::lacks_majority;
use crate::replicas::members::Seen;

/// Returns whether the catalog's leader adds the replicas that the sets of a bucket lack.
pub(super) fn grows_by_itself(catalog: &Catalog, bucket: &Bucket) -> bool {
    // New buckets get a raised REPLICA, but a table set is never succeeded by another.
    bucket.holds_tables()
        || catalog.database_by_id(bucket.database).is_some_and(|database| {
            database.drop_at.is_none()
                && (database.options.is_resizing || catalog.follows_cluster(&database.options))
        })
}

impl Cluster {
    /// Takes the next step with a set that no vnode leaves. Returns whether the set needs a change.
    pub(super) async fn resize_set(
        &self,
        catalog: &Catalog,
        database: &Database,
        (bucket, set): (&Bucket, &ReplicaSet),
        seen: &mut Seen,
    ) -> Result<bool> {
        let wanted = catalog.replicas_of(database) as usize;
        let counted = set.vnodes.iter().filter(|place| place.state.counts()).count();
        let grows = counted < wanted && grows_by_itself(catalog, bucket);
        let shrinks = set.vnodes.len() > wanted && database.options.is_resizing;
        // The search for a leader would take its whole deadline, while all other sets wait.
        if !(grows || shrinks) || lacks_majority(set, |node| !seen.silent.contains_key(&node)) {
            return Ok(grows || shrinks);
        }
        if set.vnodes.len() < wanted {
            self.add_replica(bucket, set, None, seen).await?;
        }
        if shrinks || counted < set.vnodes.len() {
            // Only an open leader changes the members.
            self.ensure_led(bucket, set).await?;
        }
        if shrinks && !grows {
            self.keep_only(catalog, set, set.vnodes.iter().collect(), wanted, seen).await?;
        }
        Ok(true)
    }

    /// Lets all vnodes of a set leave, except the best `count` of `candidates`.
    pub(super) async fn keep_only(
        &self,
        catalog: &Catalog,
        set: &ReplicaSet,
        candidates: Vec<&VnodePlace>,
        count: usize,
        seen: &Seen,
    ) -> Result<()> {
        let kept = choose_kept(catalog, set, candidates, count, seen);
        let surplus =
            set.vnodes.iter().filter(|one| !one.state.leaves() && !kept.contains(&one.id));
        let commands = surplus.map(|place| Command::LeaveVnode { vnode: place.id });
        self.meta.submit(&Command::All(commands.collect())).await?;
        Ok(())
    }

    /// Notes in the catalog which databases have reached their new number of replicas.
    pub(super) async fn end_resizing(&self, catalog: &Catalog) -> Result<()> {
        // The databases of a standby change only with those of its primary.
        if catalog.is_read_only() {
            return Ok(());
        }
        for database in catalog.all_databases().filter(|one| one.options.is_resizing) {
            let count = catalog.replicas_of(database);
            let is_done = |set: &ReplicaSet| {
                set.vnodes.len() == count as usize
                    && set.vnodes.iter().all(|place| place.state.stays())
            };
            let buckets = catalog.database_buckets(database.id);
            if buckets.iter().all(|bucket| bucket.replica_sets.iter().all(is_done)) {
                let change = DatabaseChange::Resized(count);
                self.meta.submit(&Command::AlterDatabase { database: database.id, change }).await?;
            }
        }
        Ok(())
    }
}

/// Prefers vnodes that are filled, that are up, that the policy allows, and that are in zones of their own.
fn choose_kept(
    catalog: &Catalog,
    set: &ReplicaSet,
    mut candidates: Vec<&VnodePlace>,
    count: usize,
    seen: &Seen,
) -> Vec<VnodeId> {
    let policy =
        catalog.replica_set(set.id).and_then(|(bucket, _)| catalog.policy_of(bucket.database));
    let zone = |place: &VnodePlace| catalog.node(place.node).map(|node| node.zone.as_str());
    let mut kept: Vec<&VnodePlace> = Vec::new();
    while kept.len() < count {
        let rank = |place: &&VnodePlace| {
            let is_barred = policy
                .zip(catalog.node(place.node))
                .is_some_and(|(it, node)| !it.terms.allows(node));
            let shares_zone = kept.iter().any(|other| zone(other) == zone(place));
            (!place.state.counts(), !seen.is_up(catalog, place.node), is_barred, shares_zone)
        };
        let Some(best) = candidates.iter().copied().min_by_key(rank) else { break };
        candidates.retain(|place| place.id != best.id);
        kept.push(best);
    }
    kept.iter().map(|place| place.id).collect()
}
