//! The journal of a standby, which has the cuts and readers of its primary under their numbers.
//!
//! Invariant: a reader is active only if this cluster has each record after its position. No cut
//! after a promotion has a number that the old primary has used.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use model::ReplicaSetId;
use model::series_key::hash_bytes;
use serde::{Deserialize, Serialize};

use super::{
    CutEntry, Journal, JournalKey, JournalRow, NUMBERS_SKIPPED, Reader, ReaderState, SetBounds,
    recorded_database,
};
use crate::catalog::{Catalog, CatalogRow, Key};

/// The numbers that a cluster leaves to the one that it replaces: those of nine days of writes.
pub const CUTS_SKIPPED: u64 = 1 << 22;
/// So many promotions are remembered.
const FORKS_MAX: usize = 16;
/// A standby merges cuts only beyond this count, because the primary may have kept their boundaries.
const UNMERGED_CUTS_MAX: usize = 50_000;
const BEHIND: &str = "the standby lacks changes that it has not read";

/// Where the log of a primary has ended for the standby that took over.
// FORMAT: docs/formats/log.md, v1
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The identity of that primary.
    pub cluster: u64,
    /// The history of its journal.
    pub history: u64,
    /// The last cut that both have.
    pub last_cut: u64,
}

/// What a primary tells its standbys of its journal.
// FORMAT: docs/formats/log.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryJournal {
    /// The identity of the primary; 0 if it is not known.
    pub cluster: u64,
    /// The history of its journal.
    pub history: u64,
    /// The promotions that have led to it, oldest first.
    pub forks: Vec<Fork>,
    /// Its slots and subscriptions.
    pub readers: Vec<Reader>,
}

/// What a step of a standby adds to its journal.
// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// The primary's journal after these cuts.
    pub primary: PrimaryJournal,
    /// How far the records of some sets went before the step.
    pub before: BTreeMap<ReplicaSetId, SetBounds>,
    /// The cuts of the step.
    pub cuts: Vec<MirroredCut>,
}

/// A cut of the primary, in the replica sets of the standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredCut {
    /// Its number.
    pub number: u64,
    /// Its time, nanoseconds.
    pub time_ns: i64,
    /// The rows that it has written in the primary's catalog.
    pub rows: Vec<CatalogRow>,
    /// How far the records of the written sets go at its end.
    pub sets: BTreeMap<ReplicaSetId, SetBounds>,
}

impl Fork {
    /// Returns the numbers that only the old primary may have used.
    pub fn skipped_cuts(&self) -> Range<u64> {
        self.last_cut + 1..self.last_cut + CUTS_SKIPPED
    }
}

impl Journal {
    /// Begins the journal of a standby that has loaded a backup, and so has no records yet.
    pub(crate) fn begin_mirror(&mut self, catalog: &Catalog, mirror: Mirror) {
        self.end_history();
        self.prune();
        self.mirror(catalog, mirror.clone());
        // New sets need no probe, so their readers need not wait for the next step.
        self.mirror(catalog, mirror);
    }

    /// Follows a step that the catalog has taken.
    pub(crate) fn mirror(&mut self, catalog: &Catalog, Mirror { primary, before, cuts }: Mirror) {
        let Some(standby) = catalog.standby() else { return };
        self.rewind(standby.cut);
        if self.is_in_use() {
            for (set, bounds) in before {
                self.put(JournalRow::Frontier(set, bounds));
            }
            self.mirror_cuts(catalog, cuts);
        }
        let PrimaryJournal { cluster, history, forks, readers } = primary;
        let head = self.head_mut();
        (head.last_cut, head.last_cut_ns) = (standby.cut, standby.time_ns);
        (head.stall, head.stalled) = (None, BTreeSet::new());
        head.last_reader = readers.iter().map(|one| one.id).fold(head.last_reader, u64::max);
        if cluster != 0 {
            (head.primary, head.history, head.forks) = (cluster, history, forks);
        }
        self.remove_readers(|own| readers.iter().all(|one| one.id != own.id));
        readers.into_iter().for_each(|reader| self.mirror_reader(reader));
    }

    /// Begins a history that continues the primary's after its cut `last_cut`.
    pub(crate) fn fork(&mut self, catalog: &Catalog, last_cut: u64) {
        self.lose(|one| one.state == ReaderState::Starting, BEHIND);
        let head = self.head_mut();
        head.forks.push(Fork { cluster: head.primary, history: head.history, last_cut });
        head.forks.drain(..head.forks.len().saturating_sub(FORKS_MAX));
        let seed = format!("{} {} {}", head.history, catalog.identity(), catalog.version());
        head.history = hash_bytes(seed.as_bytes()).max(1);
        head.last_reader += NUMBERS_SKIPPED;
        head.cut_commit = head.last_commit;
        self.skip_cuts(last_cut + CUTS_SKIPPED);
    }

    /// Goes on with an empty cut of this number, if it is a later one.
    pub(super) fn skip_cuts(&mut self, number: u64) {
        if number > self.head.last_cut {
            self.head_mut().last_cut = number;
            let last = self.cuts.values().next_back();
            let hidden_from = last.map(|cut| cut.hidden_from.clone()).unwrap_or_default();
            let cut = CutEntry { hidden_from, ..self.empty_cut(number, self.head.last_cut_ns) };
            self.put(JournalRow::Cut(cut));
        }
    }

    /// Drops the empty cuts that an old primary has made after the last one of its log.
    fn rewind(&mut self, last_cut: u64) {
        let later = self.cuts.split_off(&(last_cut + 1));
        self.unsaved.extend(later.into_keys().map(JournalKey::Cut));
        for reader in self.readers.values_mut().filter(|one| one.position > last_cut) {
            reader.position = last_cut;
            self.unsaved.insert(JournalKey::Reader(reader.id));
        }
    }

    /// A standby numbers no commits, so each cut has a plain range of the records of a set.
    fn mirror_cuts(&mut self, catalog: &Catalog, cuts: Vec<MirroredCut>) {
        let former = self.take_former();
        let mut keys: BTreeSet<Key> = former.iter().map(|row| row.0.key()).collect();
        let mut reached = catalog.with_rows(&former);
        for MirroredCut { number, time_ns, mut rows, sets } in cuts {
            rows.retain_mut(|row| adopt(row, catalog, &reached));
            keys.extend(rows.iter().map(|row| row.0.key()));
            let former = rows.iter().map(|row| reached.row(row.0.key())).collect();
            reached = reached.with_rows(&rows);
            let sets = self.advance_frontiers(catalog, &sets);
            let cut = CutEntry { sets, rows, former, ..self.empty_cut(number, time_ns) };
            self.put(JournalRow::Cut(cut));
            if self.cuts.len() > UNMERGED_CUTS_MAX {
                self.limit_cuts(number);
            }
        }
        // What differs here, such as the number of replicas, enters the first cut after a promotion.
        for key in keys.into_iter().filter(|key| reached.row(*key) != catalog.row(*key)) {
            self.put(JournalRow::Former(reached.row(key)));
        }
        self.keep_frontiers(|set| recorded_database(catalog, set).is_some());
    }

    /// A reader whose position is no cut here is starting: it keeps the later cuts until it reaches one.
    fn mirror_reader(&mut self, mut reader: Reader) {
        let last_cut = self.head.last_cut;
        let own = self.live_reader(reader.id).ok();
        // An old primary may have heard from a destination after its last object.
        if let Some(own) = own
            && own.state == ReaderState::Active
            && own.position > reader.position
        {
            (reader.position, reader.note) = (own.position, own.note.clone());
        }
        let own = own.map(|own| own.position);
        let wanted = reader.position.min(last_cut);
        let found = self.cuts.range(..=wanted).next_back().map_or(0, |(number, _)| *number);
        reader.position = own.map_or(last_cut, |own| own.max(found));
        if reader.state == ReaderState::Active && (own.is_none() || reader.position != wanted) {
            (reader.state, reader.last_error) = (ReaderState::Starting, Some(BEHIND.to_owned()));
            reader.removals.give_up_records(wanted);
        }
        if self.readers.get(&reader.id) != Some(&reader) {
            self.put(JournalRow::Reader(reader));
        }
    }

    fn empty_cut(&self, number: u64, time_ns: i64) -> CutEntry {
        let next_commit = self.head.cut_commit + 1;
        CutEntry { number, time_ns, commits: next_commit..next_commit, ..CutEntry::default() }
    }
}

/// Gives a bucket of the primary its replica sets here. Returns whether a row has a meaning here.
fn adopt(row: &mut CatalogRow, now: &Catalog, earlier: &Catalog) -> bool {
    let Some(bucket) = row.bucket_mut() else { return row.0.key() != Key::Counters };
    let Some(own) = now.bucket(bucket.id).or(earlier.bucket(bucket.id)) else { return false };
    bucket.replica_sets.clone_from(&own.replica_sets);
    true
}
