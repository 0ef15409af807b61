//! The writes that are not in a file yet, as immutable sorted runs. A clone is a snapshot.

use std::ops::Range;
use std::sync::Arc;

use crate::changes::Batch;
use crate::entries::{Entries, EntriesWriter};
use crate::filter::{Filter, KeyHash};
use crate::merge::{Cursor, Merge};
use crate::range::{Direction, KeyRange};
use crate::segment::SourceId;

/// Runs are not merged beyond this size, which bounds the time that one merge takes.
const RUN_BYTES_MAX: usize = 16 << 20;

/// Runs, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Memtable {
    pub(crate) runs: Vec<Arc<Run>>,
}

#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) id: SourceId,
    pub(crate) entries: Arc<Entries>,
    pub(crate) filter: Filter,
    /// How many of the entries are deletes.
    pub(crate) deletes: u64,
}

impl Memtable {
    /// Adds the writes of a batch. Returns the bytes of memory that they take.
    pub fn push(&mut self, batch: &Batch) -> usize {
        if !batch.has_writes() {
            return 0;
        }
        let run = Run::new(Arc::clone(&batch.writes));
        let bytes = run.entries.bytes() + run.filter.bytes();
        self.runs.push(Arc::new(run));
        bytes
    }

    /// Returns whether it has no writes.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Returns the size of the run that new writes of so many bytes would be merged into.
    pub fn bytes_merged_with(&self, mut bytes: usize) -> usize {
        for older in self.runs.iter().rev().map(|run| run.entries.bytes()) {
            if !are_merged(older, bytes) {
                break;
            }
            bytes += older;
        }
        bytes
    }

    /// Returns the same writes with neighbouring runs of similar size merged, so that there are only logarithmically many.
    pub fn merged(&self) -> Self {
        let mut groups: Vec<(Range<usize>, usize)> = Vec::new();
        for (at, run) in self.runs.iter().enumerate() {
            let (mut start, mut bytes) = (at, run.entries.bytes());
            while let Some((older, older_bytes)) =
                groups.pop_if(|(_, older)| are_merged(*older, bytes))
            {
                (start, bytes) = (older.start, older_bytes + bytes);
            }
            groups.push((start..at + 1, bytes));
        }
        Self { runs: groups.into_iter().map(|(group, _)| merge(&self.runs[group])).collect() }
    }
}

impl Run {
    fn new(entries: Arc<Entries>) -> Self {
        let mut filter = Filter::for_keys(entries.len());
        filter.add_all(&Vec::from_iter((0..entries.len()).map(|at| KeyHash::of(entries.key(at)))));
        let deletes = (0..entries.len()).filter(|at| entries.value(*at).is_none()).count() as u64;
        Self { id: SourceId::fresh(), entries, filter, deletes }
    }
}

fn are_merged(older_bytes: usize, newer_bytes: usize) -> bool {
    older_bytes < 2 * newer_bytes && older_bytes + newer_bytes <= RUN_BYTES_MAX
}

fn merge(runs: &[Arc<Run>]) -> Arc<Run> {
    if let [only] = runs {
        return Arc::clone(only);
    }
    let mut out = EntriesWriter::sized_for(runs.iter().map(|run| &*run.entries));
    let whole = |run: &Arc<Run>| {
        Cursor::in_memory(Arc::clone(&run.entries), &KeyRange::ALL, Direction::Forward)
    };
    let mut merge = Merge::new(runs.iter().map(whole));
    while let Some((entries, places)) = merge.skip_stretch() {
        out.copy(entries, places);
        merge.advance().expect("runs in memory read no file");
    }
    Arc::new(Run::new(Arc::new(out.finish())))
}
