//! Replicas that differ are made anew: those whose files are damaged, and those whose rows are not what most
//! replicas of the set have.
//!
//! Each node compares the sets it is first in from time to time, and at once those of which it found a file
//! damaged. What is wrong is told from what the replicas answer alone, never from who leads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Catalog, Command};
use model::{ErrorKind, NodeId, ReplicaSetId, VnodeId};
use tokio::time::Instant;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::maintenance::agenda::Agenda;
use crate::replicas::members::ReplicaChecksum;

/// A set with a damaged file is compared again after so long at the soonest.
const RETRY_DELAY: Duration = Duration::from_secs(600);
/// The catalog is followed so often in the time between two comparisons of a set.
const FOLLOWS_PER_PERIOD: u32 = 10_000;

/// When replica sets were compared last, and which is next.
#[derive(Debug, Default)]
pub(crate) struct Comparisons {
    agenda: Agenda<ReplicaSetId, Instant>,
    followed_at: Option<Instant>,
    /// Or first seen. It has the sets that this node is first in.
    compared_at: HashMap<ReplicaSetId, Instant>,
    /// The sets that were compared for a damaged file within [`RETRY_DELAY`].
    damaged_at: HashMap<ReplicaSetId, Instant>,
}

impl Comparisons {
    /// Compares the replicas of one set, if one is due.
    pub(crate) async fn run(&mut self, cluster: &Cluster) {
        if cluster.peers.is_none() {
            return;
        }
        let (catalog, now) = (cluster.meta.catalog(), Instant::now());
        let due = self.take_damaged(cluster, &catalog, now).or_else(|| {
            self.take_due(&catalog, cluster.node(), cluster.config.compare_after?, now)
        });
        let Some(set) = due else { return };
        match Box::pin(cluster.repair_replicas(set)).await {
            Ok(None) => {
                tracing::debug!(replica_set = %set, "replicas were compared")
            }
            Ok(Some(vnode)) => {
                tracing::warn!(replica_set = %set, %vnode, "a replica is made anew")
            }
            Err(error) => {
                tracing::warn!(replica_set = %set, %error, "replicas are not compared")
            }
        }
    }

    fn take_damaged(
        &mut self,
        cluster: &Cluster,
        catalog: &Catalog,
        now: Instant,
    ) -> Option<ReplicaSetId> {
        self.damaged_at.retain(|_, at| now.duration_since(*at) < RETRY_DELAY);
        let open = cluster.vnodes.open_now();
        let in_use = open.iter().filter(|(_, hosted)| hosted.replica.vnode.is_damaged());
        let members = in_use.map(|(member, _)| *member).chain(cluster.vnodes.damaged());
        let (_, set) = members
            .filter_map(|member| catalog.replica_set_of(VnodeId(member)))
            .find(|(_, set)| set.vnodes.len() > 1 && !self.damaged_at.contains_key(&set.id))?;
        self.damaged_at.insert(set.id, now);
        self.compared_at.entry(set.id).and_modify(|at| *at = now);
        Some(set.id)
    }

    /// Returns a set that was not compared for a period, and counts it as compared. A new one waits.
    fn take_due(
        &mut self,
        catalog: &Arc<Catalog>,
        node: NodeId,
        period: Duration,
        now: Instant,
    ) -> Option<ReplicaSetId> {
        if self.followed_at.is_none_or(|at| now.duration_since(at) >= period / FOLLOWS_PER_PERIOD) {
            self.followed_at = Some(now);
            self.agenda.follow(catalog, now);
        }
        while let Some(id) = self.agenda.first_due(now) {
            if !is_compared_by(catalog, id, node) {
                self.compared_at.remove(&id);
                self.agenda.set(id, None);
                continue;
            }
            let compared_at = self.compared_at.entry(id).or_insert(now);
            let is_due = now.duration_since(*compared_at) >= period;
            if is_due {
                *compared_at = now;
            }
            self.agenda.set(id, compared_at.checked_add(period));
            if is_due {
                return Some(id);
            }
        }
        None
    }
}

fn is_compared_by(catalog: &Catalog, id: ReplicaSetId, node: NodeId) -> bool {
    catalog.replica_set(id).is_some_and(|(_, set)| {
        // The replicas of a cold set would all download the same bytes.
        set.vnodes.len() > 1 && set.vnodes[0].node == node && catalog.current_base(id).is_none()
    })
}

impl Cluster {
    /// Compares the replicas of a set and has one that differs made anew, from the others. Returns that one.
    ///
    /// # Errors
    /// A replica set that is not there, or that nobody leads; one whose vnodes come or go just now.
    pub fn repair_replicas(&self, id: ReplicaSetId) -> BoxFuture<'_, Result<Option<VnodeId>>> {
        Box::pin(async move {
            let Some(vnode) = differing(&self.checksums(id).await?) else { return Ok(None) };
            // What is dropped meanwhile replicas forget at different times: who differs must do so twice.
            if differing(&self.checksums(id).await?) != Some(vnode) {
                return Ok(None);
            }
            self.meta.submit(&Command::RebuildVnode { vnode }).await?;
            Ok(Some(vnode))
        })
    }
}

/// Returns a replica that is damaged or differs, where it is clear which the others are to be told from, and
/// those that are sound are a majority without it.
fn differing(replicas: &[ReplicaChecksum]) -> Option<VnodeId> {
    let damaged = |error: &Error| error.kind() == ErrorKind::Corrupt;
    let silent = |one: &ReplicaChecksum| one.checksum.as_ref().is_err_and(|error| !damaged(error));
    if replicas.iter().any(silent) {
        return None;
    }
    let rows = |one: &ReplicaChecksum| one.checksum.as_ref().ok().map(|sum| (sum.rows, sum.hash));
    let known: Vec<(u64, u64)> = replicas.iter().filter_map(rows).collect();
    let count = |sum: &(u64, u64)| known.iter().filter(|one| *one == sum).count();
    let sound = known.iter().max_by_key(|sum| count(sum))?;
    // More than half of all; or half, where none says otherwise.
    let needed = if count(sound) == known.len() { replicas.len() } else { replicas.len() + 1 };
    if count(sound) * 2 < needed {
        return None;
    }
    let differs = |one: &&ReplicaChecksum| match &one.checksum {
        Ok(sum) => (sum.rows, sum.hash) != *sound,
        Err(error) => damaged(error),
    };
    replicas.iter().find(differs).map(|one| one.vnode)
}

#[cfg(test)]
mod tests {
    use model::TenantId;
    use tskv::VnodeChecksum;

    use super::*;
    use crate::maintenance::agenda::tests::{apply, with_tenants};

    #[test]
    fn each_set_is_compared_once_in_a_period_by_one_node_and_is_not_visited_in_between() {
        let (mut catalog, start) = (with_tenants(50, 2), Instant::now());
        let mut nodes = [1, 2].map(|node| (NodeId(node), Comparisons::default()));
        let mut compared_within = |catalog: &Arc<Catalog>, seconds: std::ops::Range<u64>| {
            let mut sets = Vec::new();
            for second in seconds {
                let now = start + Duration::from_secs(second);
                for (node, own) in &mut nodes {
                    sets.extend(own.take_due(catalog, *node, Duration::from_secs(100), now));
                    assert!(
                        (100..300).contains(&second) && second % 100 < 50
                            || own.agenda.due(now).is_empty()
                    );
                }
            }
            sets.sort_unstable();
            sets
        };
        let all = |catalog: &Catalog| Vec::from_iter(catalog.replica_sets().map(|(_, set)| set.id));
        assert!(compared_within(&catalog, 0..100).is_empty());
        assert_eq!(compared_within(&catalog, 100..200), all(&catalog));
        // A change of all tenants moves no deadline.
        apply(&mut catalog, &Command::EnableFormats(7));
        apply(&mut catalog, &Command::DropTenant { tenant: TenantId(9) });
        assert_eq!(compared_within(&catalog, 200..300), all(&catalog));
        assert_eq!(nodes.iter().map(|(_, own)| own.compared_at.len()).sum::<usize>(), 49);
    }

    /// Makes replicas 1, 2, …: of a hash, damaged, or without an answer.
    fn replicas(answers: &[std::result::Result<u64, ErrorKind>]) -> Vec<ReplicaChecksum> {
        let replica = |(id, answer): (u64, &std::result::Result<u64, ErrorKind>)| ReplicaChecksum {
            vnode: VnodeId(id),
            node: NodeId(id),
            checksum: answer
                .map(|hash| VnodeChecksum { index: 9, rows: 1, hash })
                .map_err(|kind| Error::of_kind(kind, String::new())),
        };
        (1..).zip(answers).map(replica).collect()
    }

    #[test]
    fn what_differs_from_most_or_is_damaged_is_made_anew_and_what_is_unclear_is_left() {
        let (damaged, silent) = (Err(ErrorKind::Corrupt), Err(ErrorKind::Unavailable));
        let cases = [
            (&[Ok(7), Ok(7), Ok(7)][..], None),
            (&[Ok(7), Ok(8), Ok(7)], Some(2)),
            (&[Ok(8), Ok(7), Ok(7)], Some(1)),
            (&[Ok(7), damaged, Ok(7)], Some(2)),
            (&[damaged, damaged, Ok(7)], None),
            (&[Ok(7), silent, damaged], None),
            (&[Ok(7), Ok(7), damaged, Ok(7), damaged], Some(3)),
            (&[Ok(7), damaged], Some(2)),
            (&[Ok(7), Ok(8)], None),
            (&[Ok(7), Ok(8), damaged], None),
            (&[Ok(7), Ok(8), silent], None),
            (&[Ok(7), Ok(7), silent], None),
            (&[damaged, damaged, damaged], None),
            (&[damaged, silent, silent], None),
        ];
        for (answers, expected) in cases {
            let found = differing(&replicas(answers));
            assert_eq!(found, expected.map(VnodeId), "{answers:?}");
        }
    }
}
