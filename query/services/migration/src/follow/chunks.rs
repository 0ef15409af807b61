//! Notices the changes of chunks and partitions that PostgreSQL does not send: deletes of whole
//! batches, `TRUNCATE` of a part, and dropped chunks.
//!
//! Times whose files have changed are counted on both servers. If the counts differ, they are *due*:
//! the stream starts again, after they were copied. Invariant: a change is skipped exactly if a copy
//! of its time has its transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use sql::fragment::Fragment;
use tokio::time::Instant;
use values::error::Result;

use crate::checksums::Selection;
use crate::ledger::{ChunkEntry, ChunkState, Ledger};
use crate::plan::Table;
use crate::postgres::chunks::{Files, have_only_grown, lack_a_chunk};
use crate::postgres::client::{Client, malformed};
use crate::postgres::log_end;
use crate::postgres::pgoutput::{Change, Lsn, Relation};
use crate::target::{Row, Target};
use crate::times::Times;

/// What the ledger has of the chunks of one table.
pub(super) struct Chunks {
    target: Arc<dyn Target>,
    table: String,
    entries: BTreeMap<Times, ChunkEntry>,
    /// The times whose copy is ahead of the stream.
    ahead: Vec<(Times, Lsn)>,
    counts: BTreeMap<Times, Count>,
    has_due: bool,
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
    pub(super) async fn open(target: &Arc<dyn Target>, table: &Table) -> Result<Self> {
        let mut entries = BTreeMap::new();
        if table.has_parts() {
            entries = Ledger(target.as_ref()).chunks(&table.name).await?;
        }
        Ok(Self {
            target: Arc::clone(target),
            table: table.name.clone(),
            ahead: entries.iter().map(|(times, entry)| (*times, entry.from)).collect(),
            entries,
            counts: BTreeMap::new(),
            has_due: false,
        })
    }

    /// Returns whether some times have become due since it was opened.
    pub(super) fn has_due(&self) -> bool {
        self.has_due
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
            let Some(column) = &table.time else { return true };
            let at = relation.names.iter().position(|name| *name == column.name);
            let time = at.and_then(|at| column.parse(row.get(at)?.as_deref()?));
            time.is_some_and(|time| self.ahead.iter().rev().any(|(times, _)| times.contains(time)))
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
        if std::mem::take(&mut self.entries).is_empty() {
            return Ok(());
        }
        Ledger(self.target.as_ref()).forget_chunks(&self.table).await
    }

    /// Notes new and dropped chunks. Returns the times whose rows may have changed unsent, with their files.
    pub(super) async fn survey(&mut self, present: &Files, follows_drops: bool) -> Result<Files> {
        let mut changed = present.clone();
        for (times, entry) in &self.entries {
            if entry.state != ChunkState::Copied
                || *changed.entry(*times).or_default() == entry.files
            {
                changed.remove(times);
            }
        }
        let mut doubtful = Files::new();
        for (times, files) in changed {
            let is_kept = |(kept, entry): (&Times, &ChunkEntry)| {
                entry.state == ChunkState::Kept && kept.overlaps(times)
            };
            if self.entries.iter().any(is_kept) {
                continue;
            }
            let old = self.entries.get(&times).map_or("", |entry| &entry.files);
            let is_merged = || present.keys().any(|other| *other != times && other.overlaps(times));
            if have_only_grown(old, &files) {
                self.note_files(times, files).await?;
            } else if !follows_drops
                && times != Times::ALL
                && lack_a_chunk(old, &files)
                && !is_merged()
            {
                self.mark(times, ChunkState::Kept).await?;
            } else {
                doubtful.insert(times, files);
            }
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
            if ours == after {
                self.note_files(times, files).await?;
            } else if ours.abs_diff(before) > 2 * after.abs_diff(before) {
                // Writes between the two counts do not explain it. If they may, a later survey decides.
                self.mark(times, ChunkState::Due).await?;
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

async fn count_there(client: &mut Client, table: &Table, selection: &Selection) -> Result<i64> {
    let query = selection.query(table, &Fragment::sql("count(*)"));
    number(client.query(&query).await?.pop().ok_or_else(malformed)?)
}

fn number(mut row: Row) -> Result<i64> {
    row.pop().flatten().and_then(|count| count.parse().ok()).ok_or_else(malformed)
}
