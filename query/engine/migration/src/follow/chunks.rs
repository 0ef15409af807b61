//! Notices the changes of chunks and partitions that PostgreSQL does not send: deletes of whole
//! batches, `TRUNCATE` of a part, and dropped chunks.
//!
//! Times whose files have changed are counted on both servers. If the counts differ, they are *due*:
//! the stream starts again, after they were copied. Invariant: a change is skipped exactly if a copy
//! of its time has its transaction.
//!
//! Unless drops are followed, the rows of dropped chunks are *kept*, also of those that no survey has
//! seen. Version 0.3.0 noted no chunks, so its rows are *unproven*: if the publisher lacks any, they are kept.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sql::fragment::Fragment;
use tokio::time::Instant;
use values::error::Result;

use crate::checksums::Selection;
use crate::ledger::{ChunkEntry, ChunkState, Ledger};
use crate::options::Options;
use crate::plan::Table;
use crate::postgres::chunks::{Files, have_only_grown, lack_a_chunk, oids_in};
use crate::postgres::client::{Client, malformed};
use crate::postgres::log_end;
use crate::postgres::pgoutput::{Change, Lsn, Relation};
use crate::target::{Row, Target};
use crate::times::Times;

/// The most unproven rows of a chunk that are searched at the publisher. More are kept.
const SEARCHED_ROWS_MAX: i64 = 1_000_000;

/// What the ledger has of the chunks of one table.
pub(super) struct Chunks {
    target: Arc<dyn Target>,
    table: String,
    /// Whether the rows of dropped chunks stay.
    keeps_dropped: bool,
    entries: BTreeMap<Times, ChunkEntry>,
    /// The times whose copy is ahead of the stream.
    ahead: Vec<(Times, Lsn)>,
    counts: BTreeMap<Times, Count>,
    has_due: bool,
    /// The chunks that the ledger or a survey has had.
    seen: BTreeSet<u32>,
    /// The times of the rows that other chunks have got, if drops are not followed.
    unseen: BTreeMap<u32, Times>,
}

/// The publisher's number of rows in some times.
struct Count {
    rows_count: i64,
    selection: Selection,
    /// As they were before the count.
    files: String,
    /// It has only transactions that committed before this.
    until: Lsn,
}

impl Chunks {
    pub(super) async fn open(
        target: &Arc<dyn Target>,
        table: &Table,
        options: &Options,
    ) -> Result<Self> {
        let mut entries = BTreeMap::new();
        if table.has_parts() {
            entries = Ledger(target.as_ref()).chunks(&table.name).await?;
        }
        Ok(Self {
            target: Arc::clone(target),
            table: table.name.clone(),
            keeps_dropped: table.is_hypertable && !options.everything,
            ahead: entries.iter().map(|(times, entry)| (*times, entry.from)).collect(),
            seen: entries.values().flat_map(|entry| oids_in(&entry.files)).collect(),
            unseen: BTreeMap::new(),
            entries,
            counts: BTreeMap::new(),
            has_due: false,
        })
    }

    /// Returns whether some times have become due since it was opened.
    pub(super) fn has_due(&self) -> bool {
        self.has_due
    }

    /// Returns whether all rows that some times have here belong to the publisher's present chunks.
    pub(super) fn is_proven(&self, times: Times) -> bool {
        !self.overlap(times, ChunkState::Unproven)
    }

    fn overlap(&self, times: Times, state: ChunkState) -> bool {
        self.entries.iter().any(|(own, entry)| entry.state == state && own.overlaps(times))
    }

    /// Returns whether the open transaction needs a survey, which tells if its new chunks still exist.
    pub(super) fn has_unseen(&self) -> bool {
        !self.unseen.is_empty()
    }

    /// Takes note of a row that a chunk has got.
    pub(super) fn note_row(&mut self, table: &Table, chunk: u32, relation: &Relation, row: &Row) {
        if self.keeps_dropped && chunk != table.oid && !self.seen.contains(&chunk) {
            let own = time_of(table, relation, row).map_or(Times::ALL, |at| Times::through(at, at));
            let times = self.unseen.entry(chunk).or_insert(own);
            *times = Times { start: times.start.min(own.start), end: times.end.max(own.end) };
        }
    }

    /// Notes the rows of a table that was followed without a ledger of chunks, in the open transaction.
    pub(super) async fn adopt(&mut self, table: &Table, present: &Files) -> Result<()> {
        if !self.keeps_dropped || !self.entries.is_empty() {
            return Ok(());
        }
        let (mut start, mut gaps) = (Times::ALL.start, Vec::new());
        for &times in present.keys() {
            gaps.push(Times { start, end: times.start });
            start = start.max(times.end);
            if self.rows_within(table, times).await?.is_some() {
                self.mark(times, ChunkState::Unproven).await?;
            }
        }
        gaps.push(Times { start, ..Times::ALL });
        gaps.retain(|gap| gap.start < gap.end);
        for gap in gaps {
            if let Some(times) = self.rows_within(table, gap).await? {
                self.mark(times, ChunkState::Kept).await?;
            }
        }
        Ok(())
    }

    /// Returns the times from the first to the last row that is here within some.
    async fn rows_within(&self, table: &Table, times: Times) -> Result<Option<Times>> {
        let list = match &table.time {
            Some(time) => Fragment::name(&time.name).clause("min({0})::text, max({0})::text"),
            None => Fragment::sql("min(1)::text"),
        };
        let selection = Selection::new(self.target.as_ref(), table, times);
        let row = selection.row(&self.target, table, &list).await?;
        let ends: Vec<_> =
            row.iter().flatten().map(|end| table.time.as_ref()?.parse(end)).collect();
        Ok(match ends[..] {
            [] => None,
            [Some(first), Some(last)] => Some(Times::through(first, last)),
            _ => Some(times),
        })
    }

    /// Returns the times that must be copied, the oldest first.
    pub(super) fn due(&self) -> Vec<Times> {
        let due = self.entries.iter().filter(|(_, entry)| entry.state == ChunkState::Due);
        due.map(|(times, _)| *times).collect()
    }

    /// Returns what is left of a change for times that were copied later.
    pub(super) fn uncopied(
        &mut self,
        table: &Table,
        relation: &Relation,
        commit: Lsn,
        change: Change,
    ) -> Option<Change> {
        self.ahead.retain(|(_, from)| commit < *from);
        if self.ahead.is_empty() {
            return Some(change);
        }
        let is_copied = |row: &Row| {
            let is_ahead = |time| self.ahead.iter().rev().any(|(times, _)| times.contains(time));
            table.time.is_none() || time_of(table, relation, row).is_some_and(is_ahead)
        };
        match change {
            Change::Update { old: Some(old), new, unchanged } => {
                match (is_copied(&old), is_copied(&new)) {
                    (true, true) => None,
                    (false, true) => Some(Change::Delete(old)),
                    (true, false) if unchanged.is_empty() => Some(Change::Insert(new)),
                    _ => Some(Change::Update { old: Some(old), new, unchanged }),
                }
            }
            Change::Insert(ref row)
            | Change::Delete(ref row)
            | Change::Update { new: ref row, .. }
                if is_copied(row) =>
            {
                None
            }
            change => Some(change),
        }
    }

    /// Makes the copies that are ahead of the stream due, because they lack a new column.
    pub(super) async fn repeat_ahead(&mut self, commit: Lsn) -> Result<()> {
        for (times, from) in self.ahead.clone() {
            if commit < from {
                self.mark(times, ChunkState::Due).await?;
            }
        }
        Ok(())
    }

    /// Forgets all copies, after a `TRUNCATE` has removed their rows.
    pub(super) async fn clear(&mut self) -> Result<()> {
        self.ahead.clear();
        self.counts.clear();
        self.unseen.clear();
        if std::mem::take(&mut self.entries).is_empty() {
            return Ok(());
        }
        Ledger(self.target.as_ref()).forget_chunks(&self.table).await
    }

    /// Notes new and dropped chunks. Returns the times whose rows may have changed unsent, with their files.
    pub(super) async fn survey(&mut self, present: &Files) -> Result<Files> {
        self.seen.extend(present.values().flat_map(|files| oids_in(files)));
        for (chunk, times) in std::mem::take(&mut self.unseen) {
            if !self.seen.contains(&chunk) {
                self.mark(times, ChunkState::Kept).await?;
            }
        }
        let mut changed = present.clone();
        for (times, entry) in &self.entries {
            if matches!(entry.state, ChunkState::Due | ChunkState::Kept)
                || *changed.entry(*times).or_default() == entry.files
            {
                changed.remove(times);
            }
        }
        let mut doubtful = Files::new();
        for (times, files) in changed {
            if self.overlap(times, ChunkState::Kept) {
                continue;
            }
            let old = self.entries.get(&times).map_or("", |entry| &entry.files);
            let was_counted = !old.is_empty() || self.is_proven(times);
            if was_counted && have_only_grown(old, &files) {
                self.note_files(times, files).await?;
                continue;
            }
            if self.keeps_dropped && lack_a_chunk(old, &files) {
                if !present.keys().any(|other| *other != times && other.overlaps(times)) {
                    self.mark(times, ChunkState::Kept).await?;
                    continue;
                }
                // It was merged, or else dropped before a chunk with other bounds was created.
                self.mark(times, ChunkState::Unproven).await?;
            }
            doubtful.insert(times, files);
        }
        Ok(doubtful)
    }

    /// Counts the publisher's rows in doubtful times. What a deadline leaves is found again.
    pub(super) async fn count(
        &mut self,
        client: &mut Client,
        table: &Table,
        doubtful: Files,
        deadline: Instant,
    ) -> Result<()> {
        for (times, files) in doubtful {
            if Instant::now() < deadline && !self.counts.contains_key(&times) {
                let selection = Selection::new(self.target.as_ref(), table, times);
                let rows_count = count_there(client, table, &selection).await?;
                let until = log_end(client).await?;
                self.counts.insert(times, Count { rows_count, selection, files, until });
            }
        }
        Ok(())
    }

    /// Compares the counts that the stream has reached with those here.
    pub(super) async fn compare(
        &mut self,
        client: &mut Client,
        table: &Table,
        received: Lsn,
    ) -> Result<()> {
        let reached: Vec<_> =
            self.counts.extract_if(.., |_, count| count.until <= received).collect();
        for (times, Count { rows_count: before, selection, files, .. }) in reached {
            let ours =
                number(selection.row(&self.target, table, &Fragment::sql("count(*)")).await?)?;
            let after = if ours == before {
                before
            } else {
                count_there(client, table, &selection).await?
            };
            let entry = self.entries.get(&times).cloned().unwrap_or_default();
            if entry.state == ChunkState::Due || self.overlap(times, ChunkState::Kept) {
                continue;
            }
            if ours == after {
                self.store(times, ChunkEntry { state: ChunkState::Copied, files, ..entry }).await?;
            } else if ours.abs_diff(before) > 2 * after.abs_diff(before) {
                // Writes between the two counts do not explain it. If they may, a later survey decides.
                let may_copy = self.is_proven(times)
                    || (ours < before.min(SEARCHED_ROWS_MAX)
                        && Box::pin(selection.are_all_there(&self.target, client, table)).await?);
                if !may_copy && ours < before {
                    self.target.warn(format!(
                        "a chunk of \"{}\" lacks rows, and is not copied again because it may have kept ones",
                        table.name
                    ));
                }
                self.mark(times, if may_copy { ChunkState::Due } else { ChunkState::Kept }).await?;
            } else if have_only_grown(&entry.files, &files) {
                // An unproven chunk under steady writes is counted again when its files change.
                self.note_files(times, files).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn mark(&mut self, times: Times, state: ChunkState) -> Result<()> {
        self.has_due |= state == ChunkState::Due;
        let entry = self.entries.get(&times).cloned().unwrap_or_default();
        self.store(times, ChunkEntry { state, ..entry }).await
    }

    pub(super) async fn store(&mut self, times: Times, entry: ChunkEntry) -> Result<()> {
        Ledger(self.target.as_ref()).set_chunk(&self.table, times, &entry).await?;
        self.entries.insert(times, entry);
        Ok(())
    }

    async fn note_files(&mut self, times: Times, files: String) -> Result<()> {
        let entry = self.entries.get(&times).cloned().unwrap_or_default();
        self.store(times, ChunkEntry { files, ..entry }).await
    }
}

fn time_of(table: &Table, relation: &Relation, row: &Row) -> Option<i64> {
    let column = table.time.as_ref()?;
    let at = relation.names.iter().position(|name| *name == column.name)?;
    column.parse(row.get(at)?.as_deref()?)
}

async fn count_there(client: &mut Client, table: &Table, selection: &Selection) -> Result<i64> {
    let query = selection.query(table, &Fragment::sql("count(*)"));
    number(client.query(&query).await?.pop().ok_or_else(malformed)?)
}

fn number(mut row: Row) -> Result<i64> {
    row.pop().flatten().and_then(|count| count.parse().ok()).ok_or_else(malformed)
}
