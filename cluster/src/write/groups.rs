//! Joins small writes to one replica set into one command, with one id, one call, and one run for their table.
//!
//! A queue is of one table, because a change lock holds back the writers of only some tables.
//!
//! Invariant: a member is written alone only if its group is sure to have stored nothing.

use std::sync::Arc;

use model::points::array_bytes;
use model::{Points, ReplicaSetId, TableId, TableSchema};
use tokio::sync::oneshot;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::write::queues::{self, GroupWriter, Place, Queues};
use crate::write::{Consistency, SetWrite};

/// Larger writes gain nothing from a group.
const MEMBER_ROWS_MAX: usize = 256;
const MEMBER_BYTES_MAX: usize = 64 << 10;

pub(crate) type WriteQueues = Queues<(ReplicaSetId, TableId), Member>;

/// A write that waits for its group.
#[derive(Debug)]
pub(crate) struct Member {
    part: Arc<SetWrite>,
    /// `None`: it is not stored, and must be written alone.
    outcome: oneshot::Sender<Option<Result<()>>>,
}

#[derive(Clone)]
struct SetWriter(Arc<Cluster>);

/// Returns whether rows are so few that they may join a group.
pub fn is_small(points: &Points) -> bool {
    let fields = points.fields.iter().map(|field| array_bytes(&field.values));
    points.rows() <= MEMBER_ROWS_MAX
        && fields.chain(points.series.iter().map(|key| key.len())).sum::<usize>()
            <= MEMBER_BYTES_MAX
}

impl Cluster {
    /// Writes the rows of one replica set, together with those of other statements if it can.
    pub(super) async fn write_in_group(
        self: &Arc<Self>,
        part: &Arc<SetWrite>,
        consistency: Consistency,
    ) -> Result<()> {
        let key = match part.batches.as_slice() {
            [only] if consistency == Consistency::Quorum && is_small(only) => {
                (part.replica_set.id, only.table)
            }
            _ => return self.write_part(part, consistency).await,
        };
        let (writer, (outcome, told)) = (SetWriter(Arc::clone(self)), oneshot::channel());
        let _lead = match queues::join(&writer, key, Member { part: Arc::clone(part), outcome }) {
            Place::Alone(lead, _) => lead,
            Place::Queued => match queues::outcome(&writer, key, told).await {
                Ok(Some(outcome)) => return outcome,
                Ok(None) => None,
                Err(_) => return Err(part.unconfirmed("the write was interrupted".to_owned())),
            },
        };
        self.write_part(part, consistency).await
    }
}

impl GroupWriter for SetWriter {
    type Key = (ReplicaSetId, TableId);
    type Member = Member;

    fn queues(&self) -> &WriteQueues {
        &self.0.write_queues
    }

    async fn write(&self, mut members: Vec<Member>) {
        members.retain(|member| !member.outcome.is_closed());
        let written = match joined(&members) {
            Some(all) => Some(self.0.write_part(&all, Consistency::Quorum).await),
            None => None,
        };
        for Member { outcome, .. } in members {
            let own = match &written {
                Some(Ok(())) => Some(Ok(())),
                Some(Err(error)) => error.concerns_all().then(|| Err(copy_of(error))),
                None => None,
            };
            drop(outcome.send(own));
        }
    }
}

/// Returns the rows of all members, in their order.
fn joined(members: &[Member]) -> Option<SetWrite> {
    let first = &members.first()?.part;
    let batches: Vec<&Points> = members.iter().flat_map(|member| &member.part.batches).collect();
    let batches = batches.chunk_by(|one, next| one.is_like(next)).map(Points::concat);
    let mut made_for: Vec<Arc<TableSchema>> = Vec::new();
    for table in members.iter().flat_map(|member| member.part.made_for.iter()) {
        if !made_for.iter().any(|known| Arc::ptr_eq(known, table)) {
            made_for.push(Arc::clone(table));
        }
    }
    Some(SetWrite {
        bucket: Arc::clone(&first.bucket),
        replica_set: first.replica_set.clone(),
        keyless: first.keyless,
        batches: batches.collect::<std::result::Result<_, _>>().ok()?,
        made_for: made_for.into(),
        is_group: true,
    })
}

/// Returns a group's error for one of its members.
fn copy_of(error: &Error) -> Error {
    let (kind, reason) = (error.kind(), error.reason());
    match error {
        Error::Unanswered(first) => Error::Unanswered(first.clone()),
        Error::Partial { parts, first, .. } => {
            Error::Partial { parts: parts.clone(), first: first.clone(), kind, reason }
        }
        Error::Overloaded { seconds } => Error::Overloaded { seconds: *seconds },
        other => Error::Remote { kind, reason, message: other.to_string() },
    }
}
