//! Tells which times of a table have changed between stored positions and a statement's moments.
//!
//! Invariant: whatever is in doubt counts as changed, in its whole bucket.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use model::{DatabaseId, ReplicaSetId, TableId, TimeRange};
use serde::{Deserialize, Serialize};
use tskv::{Position, join_ranges};

use crate::error::Result;
use crate::read::messages::{ReadReply, ReadRequest};
use crate::read::{OPENED_AT_ONCE, ReadOptions, Scan, Scans, Wanted, without_series};
use crate::rpc::{Response, not_answered};
use crate::{Cluster, ReadMark, UncommittedChange};

/// How long another node may take to name the changes of a scan that it has pinned.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The state of one table in each replica set.
// FORMAT: docs/formats/summary.md, v2
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Positions(BTreeMap<ReplicaSetId, SetPosition>);

/// What has changed since some positions.
#[derive(Clone, Debug)]
pub struct TableChanges {
    /// Ranges that hold all changed rows. They are in order, and do not touch.
    pub times: Vec<TimeRange>,
    /// The positions after these changes, apart from the uncommitted ones.
    pub now: Positions,
    /// What a scan of the asked times sees.
    pub mark: ReadMark,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SetPosition {
    bucket: TimeRange,
    is_thin: bool,
    /// `None` in a stored position that was taken from a node of 0.3.0.
    position: Option<Position>,
}

impl Cluster {
    /// Pins the replica sets of some times, and returns all changes of a table in them.
    /// Later scans of the same view see these changes and no others.
    ///
    /// # Errors
    /// As [`Self::scan_with`].
    pub fn changes_since<'a>(
        &'a self,
        (database, table): (DatabaseId, TableId),
        times: TimeRange,
        since: &'a Positions,
        options: ReadOptions<'a>,
    ) -> BoxFuture<'a, Result<TableChanges>> {
        Box::pin(async move {
            let (request, catalog) = (&without_series(table, times), self.meta.catalog());
            let wanted =
                Wanted { database, request, from: options.from, catalog, held: BTreeMap::new() };
            let (Scans { parts, mark, .. }, mut changed) = pin(self, &wanted, options).await?;
            let (mut now, mut gone, mut asked) = (since.clone(), since.0.clone(), Vec::new());
            for (part, set) in parts.iter().zip(&mark.sets) {
                let bucket = wanted.catalog.replica_set(set.id);
                let is_thin = bucket.is_some_and(|(bucket, _)| bucket.thin.is_some());
                let position = Some(position(&part.scan));
                let new = SetPosition { bucket: part.times, is_thin, position };
                let old = gone.remove(&set.id);
                if !old.is_some_and(|old| old.has_same_rows(&new)) {
                    now.0.insert(set.id, new);
                    asked.push(Box::pin(changes_of_set(&part.scan, old, new)));
                }
            }
            let found: Vec<Vec<TimeRange>> =
                stream::iter(asked).buffered(OPENED_AT_ONCE).try_collect().await?;
            changed.extend(found.into_iter().flatten());
            for (id, old) in gone.into_iter().filter(|(_, old)| old.bucket.overlaps(&times)) {
                now.0.remove(&id);
                changed.push(old.bucket);
            }
            let held = options.held.iter().filter(|held| held.table() == table);
            changed.extend(held.flat_map(UncommittedChange::times));
            join_ranges(&mut changed, 1);
            Ok(TableChanges { times: changed, now, mark })
        })
    }

    /// Returns the tables that the vnodes led here have changed since the last call, each
    /// with the hull of those times. An ordinary table has no times. It is only a hint.
    pub fn take_written(&self) -> Vec<(TableId, TimeRange)> {
        let catalog = self.meta.catalog();
        for (_, hosted) in self.vnodes.open_now().iter().filter(|(_, one)| one.group.leads()) {
            let vnode = &hosted.replica.vnode;
            let Some((bucket, _)) = catalog.replica_set_of(vnode.id()) else { continue };
            self.vnodes.budget.collect_written(vnode, bucket.times);
        }
        self.vnodes.budget.take_written().into_iter().collect()
    }
}

impl SetPosition {
    fn has_same_rows(&self, other: &Self) -> bool {
        let both = self.position.zip(other.position);
        self.has_same_bucket(other) && both.is_some_and(|(own, other)| own.has_same_rows(&other))
    }

    fn has_same_bucket(&self, other: &Self) -> bool {
        (self.bucket, self.is_thin) == (other.bucket, other.is_thin)
    }
}

/// Returns scans at the moments of the view, and the times that later scans may read at newer ones.
async fn pin(
    cluster: &Cluster,
    wanted: &Wanted<'_>,
    options: ReadOptions<'_>,
) -> Result<(Scans, Vec<TimeRange>)> {
    let Some(view) = options.view.filter(|view| view.is_confirmed()) else {
        let options = ReadOptions { held: &[], ..options };
        return Ok((
            cluster.scan_with(wanted.database, wanted.request, options).await?,
            Vec::new(),
        ));
    };
    if let Some(scans) = Box::pin(cluster.open_while_running(wanted, view)).await? {
        return Ok((scans, Vec::new()));
    }
    let scans = Box::pin(cluster.open_scans(wanted, wanted.buckets(), (view, None))).await?;
    let buckets = scans.parts.iter().map(|part| part.times).collect();
    Ok((scans, buckets))
}

fn position(scan: &Scan) -> Position {
    match scan {
        Scan::Here(scan) => scan.position(),
        Scan::There(scan) => scan.position(),
        Scan::Widened(scan) => position(&scan.stored),
        Scan::Decoded(scan) => position(&scan.stored),
        Scan::Sifted(scan) => position(&scan.stored),
    }
}

async fn changes_of_set(
    scan: &Scan,
    old: Option<SetPosition>,
    new: SetPosition,
) -> Result<Vec<TimeRange>> {
    if let Some(old) = old.filter(|old| old.position.is_none() || !old.has_same_bucket(&new)) {
        return Ok(vec![old.bucket, new.bucket]);
    }
    let since = old.and_then(|old| old.position);
    let changed = match scan {
        Scan::Here(scan) => scan.changed_since(since),
        Scan::There(scan) => {
            let request = ReadRequest::ChangedTimes { scan: scan.pinned().scan, since };
            let answer = scan.peers().ask(scan.node(), &request, &[], TIMEOUT).await;
            match answer.map_err(|error| not_answered(&error))?.0 {
                Response::Reply(ReadReply::Times(changed)) => changed,
                other => return Err(other.into_error()),
            }
        }
        Scan::Widened(_) | Scan::Sifted(_) | Scan::Decoded(_) => vec![TimeRange::ALL],
    };
    Ok(changed.iter().map(|times| times.intersect(&new.bucket)).collect())
}
