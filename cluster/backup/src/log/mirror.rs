//! Carries slots and subscriptions to a standby: each object of the log lists the primary's readers.
//!
//! Invariant: each archived record becomes one record of the standby, in the same order. So their
//! counts tell where the primary's cuts end there.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{ChangeLog, Record};
use meta::{
    Command, Mirror, MirroredCut, PrimaryJournal, Reader, ReaderKind, RoleCommand, Standby,
};
use model::ReplicaSetId;
use serde_json::{Map, Value};

use super::ranges::RestoreRange;
use super::{Block, LogObject};
use crate::Job;
use crate::error::Result;

/// A new standby goes back by at most so many objects for a reader: five hours at `LOG '1s'`.
pub(super) const BACKLOG_OBJECTS_MAX: u64 = 18_000;

/// The records of an object, by cut and replica set.
#[derive(Debug, Default)]
pub(super) struct RecordCounts(BTreeMap<u64, BTreeMap<ReplicaSetId, RecordCount>>);

#[derive(Debug, Default)]
struct RecordCount {
    records: u64,
    bytes: u64,
}

/// Returns what the standbys of this cluster need of its journal.
pub(super) async fn primary_journal(job: &Job) -> Result<PrimaryJournal> {
    let all = job.meta.readers().await?;
    Ok(PrimaryJournal {
        cluster: job.meta.catalog().identity(),
        history: all.history,
        forks: all.forks,
        readers: all.readers.into_iter().filter_map(|one| portable(one.reader)).collect(),
    })
}

/// Returns the journal of an object without its cuts.
pub(super) fn of_readers(object: &LogObject) -> Box<Mirror> {
    Box::new(Mirror { primary: object.journal.clone().unwrap_or_default(), ..Mirror::default() })
}

/// Returns the cut that a new standby loads, so that it applies and records what readers still need.
/// It is the last one of an object. `None`: no reader gains from an earlier start.
pub(super) async fn backlog_start(range: &RestoreRange) -> Result<Option<u64>> {
    let (start, last) = (range.backups[0].0, &range.last);
    let readers = last.journal.iter().flat_map(|journal| &journal.readers);
    // The primary lets rows expire once a reader has passed the first backup, so it counts from there.
    let positions: BTreeSet<_> =
        readers.filter(|one| !one.is_lost()).map(|one| one.position.max(start.cut)).collect();
    for position in positions.into_iter().filter(|cut| *cut < last.last_cut) {
        let first = (start.object + 1).max(last.number.saturating_sub(BACKLOG_OBJECTS_MAX));
        let (mut left, mut found) = (first..last.number, None);
        while !left.is_empty() {
            let object = range.log.read(left.start.midpoint(left.end)).await?;
            if object.last_cut <= position {
                (left.start, found) = (object.number + 1, object.journal.map(|_| object.last_cut));
            } else {
                left.end = object.number;
            }
        }
        if found >= Some(start.cut) {
            return Ok(found);
        }
    }
    Ok(None)
}

impl RecordCounts {
    pub(super) fn add(&mut self, set: ReplicaSetId, block: &Block, records: &[Record]) {
        let mut records = records.iter();
        for (cut, count) in &block.cuts {
            let sum = self.0.entry(*cut).or_default().entry(set).or_default();
            for record in records.by_ref().take(*count) {
                sum.records += 1;
                sum.bytes += record.command.len() as u64;
            }
        }
    }

    /// Returns the journal of an object that is about to be applied. `probed_epoch` is the last log
    /// epoch under which the journal has got the bounds of all sets.
    pub(super) async fn mirror(
        mut self,
        job: &Job,
        standby: &Standby,
        object: &LogObject,
        probed_epoch: &mut u64,
    ) -> Result<Box<Mirror>> {
        let mut mirror = of_readers(object);
        if mirror.primary.readers.iter().all(Reader::is_lost) {
            return Ok(mirror);
        }
        start_new_readers(job, standby, &mirror).await?;
        let written: BTreeSet<_> = self.0.values().flat_map(BTreeMap::keys).copied().collect();
        let epoch = job.meta.catalog().log_epoch();
        let only = (std::mem::replace(probed_epoch, epoch) == epoch).then_some(&written);
        mirror.before = ChangeLog::new(&job.cluster).record_bounds(only).await?;
        let mut reached = mirror.before.clone();
        for cut in &object.cuts {
            let mut sets = BTreeMap::new();
            for (set, count) in self.0.remove(&cut.number).unwrap_or_default() {
                let Some(bounds) = reached.get_mut(&set) else { continue };
                bounds.last += count.records;
                (bounds.upto, bounds.total_bytes) = (bounds.last, bounds.total_bytes + count.bytes);
                sets.insert(set, *bounds);
            }
            let (number, time_ns, rows) = (cut.number, cut.time_ns, cut.rows.clone());
            mirror.cuts.push(MirroredCut { number, time_ns, rows, sets });
        }
        Ok(mirror)
    }
}

/// Makes the databases of new readers record, before the object in which those readers begin.
async fn start_new_readers(job: &Job, standby: &Standby, mirror: &Mirror) -> Result<()> {
    let own = job.meta.readers().await?.readers;
    let is_known = |id| own.iter().any(|one| one.reader.id == id && !one.reader.is_lost());
    if mirror.primary.readers.iter().any(|one| !one.is_lost() && !is_known(one.id)) {
        let step = RoleCommand::Advance {
            from: meta::ClusterRole::Standby(standby.clone()),
            to: standby.clone(),
            rows: Vec::new(),
            mirror: Some(Box::new(mirror.clone())),
        };
        job.meta.submit(&Command::Role(step)).await?;
    }
    Ok(())
}

/// Leaves out what names the nodes or replica sets of this cluster, and marks a slot as inherited.
// FORMAT: docs/formats/feeds.md, v1
fn portable(mut reader: Reader) -> Option<Reader> {
    if reader.name.kind == ReaderKind::Archive {
        return None;
    }
    if let Ok(mut note) = serde_json::from_str::<Map<String, Value>>(&reader.note) {
        if note.get("temporary").is_some_and(|node| !node.is_null()) {
            return None;
        }
        note.remove("checkpoint");
        if reader.name.kind == ReaderKind::Slot {
            note.insert("inherited".to_owned(), "Unread".into());
        }
        reader.note = Value::Object(note).to_string();
    }
    Some(Reader { last_error: None, ..reader })
}
