//! Cuts: which records and which changes of the catalog belong together. Old ones are merged.
//!
//! Invariant: a cut that lacks a set of one of its commits is hidden from the readers of that set's
//! database. They get it as a part of the next cut that is whole for them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use model::{BucketId, DatabaseId, ErrorKind, ReplicaSetId};
use serde::{Deserialize, Serialize};

use super::{Journal, JournalKey, JournalRow, Reader, recorded_database};
use crate::catalog::{Catalog, CatalogRow, Key};
use crate::command::Reply;
use crate::error::{Error, Result};

/// So many cuts after a reader's position are not merged, and the reader gets no later ones.
const WINDOW_CUTS: usize = 1_000;
/// So many of the newest cuts are not merged.
const UNMERGED_CUTS: u64 = 2_000;
const MERGED_BYTES_MAX: u64 = 16 << 20;
const MERGED_ROWS_MAX: usize = 1_024;
/// With more cuts, the reader that is furthest behind is lost.
const CUTS_MAX: usize = 100_000;

/// How far the records of a replica set go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetBounds {
    /// The number before the first record of a later commit than the cut's.
    pub upto: u64,
    /// The number of the last record.
    pub last: u64,
    /// The bytes of all records that the set ever made.
    pub total_bytes: u64,
}

/// The result of a round.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewCut {
    /// The last cut when the round began.
    pub previous: u64,
    /// The last commit then.
    pub commit: u64,
    /// The time after all sets had answered, nanoseconds.
    pub time_ns: i64,
    /// The version of the catalog when the round began, if it must still have that.
    pub catalog_version: Option<u64>,
    /// The answers.
    pub sets: BTreeMap<ReplicaSetId, SetBounds>,
    /// The sets that have part of a commit, and gave no answer.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lacking: BTreeSet<ReplicaSetId>,
    /// Whether somebody waits until it is archived.
    pub is_urgent: bool,
}

/// A cut, as the journal keeps it.
// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutEntry {
    /// Its number. Merged cuts have that of the last.
    pub number: u64,
    /// Nothing in it was committed later, nanoseconds.
    pub time_ns: i64,
    /// The numbers of its commits.
    pub commits: std::ops::Range<u64>,
    /// Where its records are.
    pub sets: BTreeMap<ReplicaSetId, CutPart>,
    /// The rows of the catalog that were written, as they are at its end.
    pub rows: Vec<CatalogRow>,
    /// Whether somebody waits until it is archived.
    pub is_urgent: bool,
    /// The same rows before it.
    pub(super) former: Vec<CatalogRow>,
    /// The readers for which it ends within a transaction.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) hidden_from: BTreeSet<u64>,
}

/// The records of a cut in one replica set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutPart {
    /// The set's database.
    pub database: DatabaseId,
    /// All have higher numbers.
    pub after: u64,
    /// Those without a commit go up to this number.
    pub upto: u64,
    /// Those of its commits go up to this number.
    pub last: u64,
    /// About how large they are.
    pub bytes: u64,
}

impl CutEntry {
    /// Returns whether it changes neither rows nor objects.
    pub fn is_empty(&self) -> bool {
        self.sets.is_empty() && self.rows.iter().all(|row| row.0.key() == Key::Counters)
    }

    pub(super) fn is_shown_to(&self, reader: &Reader) -> bool {
        !self.hidden_from.contains(&reader.id)
    }
}

impl Journal {
    /// Answers `Aborted` if the catalog has changed during the round.
    pub(super) fn add_cut(&mut self, catalog: &Catalog, new: NewCut) -> Result<Reply> {
        if !self.is_in_use() || catalog.standby().is_some() {
            return Ok(Reply::Cut(self.head.last_cut));
        }
        if new.previous != self.head.last_cut || new.commit < self.head.ddl_commit {
            return Err(Error::refused(ErrorKind::Conflict, "another cut or commit came first"));
        }
        if new.catalog_version.is_some_and(|version| version != catalog.version()) {
            return Ok(Reply::Aborted);
        }
        let sets = self.advance_frontiers(catalog, &new.sets);
        let former = self.take_former();
        if !former.is_empty() {
            self.keep_frontiers(|set| recorded_database(catalog, set).is_some());
        }
        let rows = former.iter().map(|row| catalog.row(row.0.key())).collect();
        let torn = new.lacking.iter().filter_map(|set| recorded_database(catalog, *set)).collect();
        let waiting =
            self.live_readers().filter(|one| one.is_ending || one.reads_any(catalog, &torn));
        let hidden_from = waiting.map(|one| one.id).collect();
        let head = self.head_mut();
        head.lacking = new.lacking;
        head.lacking.retain(|set| recorded_database(catalog, *set).is_some());
        let commits = head.cut_commit + 1..new.commit + 1;
        head.committed.retain(|set, commit| *commit > new.commit || head.lacking.contains(set));
        (head.last_cut, head.cut_commit) = (head.last_cut + 1, new.commit);
        head.last_cut_ns = head.last_cut_ns.max(new.time_ns);
        let (number, time_ns, is_urgent) = (head.last_cut, head.last_cut_ns, new.is_urgent);
        self.put(JournalRow::Cut(CutEntry {
            number,
            time_ns,
            commits,
            sets,
            rows,
            is_urgent,
            former,
            hidden_from,
        }));
        self.limit_cuts(number);
        Ok(Reply::Cut(number))
    }

    /// Makes room after the cut of this number was added.
    pub(super) fn limit_cuts(&mut self, number: u64) {
        self.merge_into(number.saturating_sub(UNMERGED_CUTS));
        if self.cuts.len() > CUTS_MAX {
            let oldest = self.oldest_position();
            self.lose(
                |one| Some(one.position) == oldest,
                &format!("it was {CUTS_MAX} cuts behind"),
            );
        }
    }

    /// Returns whether a reader has yet to read records of a bucket.
    pub(crate) fn needs_bucket(&self, catalog: &Catalog, id: BucketId) -> bool {
        catalog.bucket(id).iter().flat_map(|bucket| &bucket.replica_sets).any(|set| {
            let last = self.frontiers.get(&set.id).map_or(0, |bounds| bounds.last);
            self.head.committed.contains_key(&set.id) || self.read_upto(catalog, set.id) < last
        })
    }

    /// Returns the number up to which no reader needs the records of a set.
    pub(super) fn read_upto(&self, catalog: &Catalog, set: ReplicaSetId) -> u64 {
        let Some(database) = recorded_database(catalog, set) else { return u64::MAX };
        let readers = self.live_readers().filter(|one| one.scope().covers(catalog, database));
        let Some(position) = readers.map(|one| one.position).min() else { return u64::MAX };
        match self.cuts_after(position).find_map(|cut| cut.sets.get(&set)) {
            Some(part) => part.after,
            None => self.frontiers.get(&set).map_or(0, |bounds| bounds.upto),
        }
    }

    pub(super) fn cuts_after(&self, position: u64) -> impl DoubleEndedIterator<Item = &CutEntry> {
        self.cuts.range((Excluded(position), Unbounded)).map(|(_, cut)| cut)
    }

    /// Returns the first cut that a reader may not see yet, because it may still be merged.
    pub(super) fn window_end(&self, reader: &Reader) -> u64 {
        self.cuts_after(reader.position.max(reader.ahead))
            .filter(|cut| cut.is_shown_to(reader))
            .nth(WINDOW_CUTS)
            .map_or(u64::MAX, |cut| cut.number)
    }

    /// Drops what no reader needs any more.
    pub(super) fn prune(&mut self) {
        let oldest = self.oldest_position();
        while let Some(first) = self.cuts.first_entry()
            && oldest.is_none_or(|position| *first.key() <= position)
        {
            self.unsaved.insert(JournalKey::Cut(first.remove().number));
        }
        if oldest.is_none() {
            self.take_former();
            self.keep_frontiers(|_| false);
            if !self.head.committed.is_empty() {
                self.head_mut().committed.clear();
                self.head_mut().lacking.clear();
            }
        }
    }

    fn oldest_position(&self) -> Option<u64> {
        self.live_readers().map(|reader| reader.position).min()
    }

    pub(super) fn take_former(&mut self) -> Vec<CatalogRow> {
        self.unsaved.extend(self.former.keys().copied().map(JournalKey::Former));
        std::mem::take(&mut self.former).into_values().collect()
    }

    pub(super) fn keep_frontiers(&mut self, keeps: impl Fn(ReplicaSetId) -> bool) {
        let removed = self.frontiers.extract_if(.., |set, _| !keeps(*set));
        self.unsaved.extend(removed.map(|(set, _)| JournalKey::Frontier(set)));
    }

    pub(super) fn advance_frontiers(
        &mut self,
        catalog: &Catalog,
        answers: &BTreeMap<ReplicaSetId, SetBounds>,
    ) -> BTreeMap<ReplicaSetId, CutPart> {
        let mut parts = BTreeMap::new();
        for (set, new) in answers {
            let old = self.frontiers.get(set).copied().unwrap_or_default();
            let Some(database) = recorded_database(catalog, *set) else { continue };
            if new.last < old.last {
                let reason = format!("replica set {set} has lost records");
                self.lose_readers_of(catalog, &BTreeSet::from([database]), &reason);
            } else if new.last == old.upto {
                continue;
            }
            let bytes = new.total_bytes.saturating_sub(old.total_bytes);
            parts.insert(
                *set,
                CutPart { database, after: old.upto, upto: new.upto, last: new.last, bytes },
            );
            self.put(JournalRow::Frontier(*set, *new));
        }
        parts
    }

    /// Joins the cut before this one to it, unless a reader may have seen the boundary.
    fn merge_into(&mut self, number: u64) {
        let mut older = self.cuts.range(..=number).rev().map(|(_, cut)| cut);
        let (Some(second), Some(first)) = (older.next(), older.next()) else { return };
        let may_be_seen = |reader: &Reader| {
            first.is_shown_to(reader)
                && (reader.position..self.window_end(reader)).contains(&first.number)
        };
        // Records are decoded with the definitions at the end of their cut.
        let redefines = |row: &CatalogRow| matches!(row.0.key(), Key::Table(_) | Key::Tenant(_));
        let bytes: u64 =
            first.sets.values().chain(second.sets.values()).map(|part| part.bytes).sum();
        if second.number != number
            || bytes > MERGED_BYTES_MAX
            || first.rows.len() > MERGED_ROWS_MAX
            || self.live_readers().any(may_be_seen)
            || first.rows.iter().chain(&second.rows).any(redefines)
        {
            return;
        }
        let (gone, merged) = (first.number, merged(first, second));
        self.cuts.remove(&gone);
        self.unsaved.insert(JournalKey::Cut(gone));
        self.put(JournalRow::Cut(merged));
    }
}

pub(super) fn merged(first: &CutEntry, second: &CutEntry) -> CutEntry {
    let mut sets = first.sets.clone();
    for (set, part) in &second.sets {
        let extend = |old: &mut CutPart| {
            *old = CutPart { after: old.after, bytes: old.bytes + part.bytes, ..*part }
        };
        sets.entry(*set).and_modify(extend).or_insert(*part);
    }
    CutEntry {
        commits: first.commits.start..second.commits.end,
        sets,
        rows: CatalogRow::latest(first.rows.iter().chain(&second.rows).cloned()),
        former: CatalogRow::latest(second.former.iter().chain(&first.former).cloned()),
        hidden_from: second.hidden_from.clone(),
        ..*second
    }
}
