//! The journal: the order of the change log. It numbers commits, and keeps cuts and readers.
//!
//! Like commit records it lies beside the catalog, so a cut raises no version and notifies no node.
//! Without a reader that is not lost it keeps nothing but its counters.
//!
//! Invariant: every cut after the position of such a reader is kept, and its position ends a cut.

mod cuts;
mod mirror;
mod queries;
mod readers;
mod removals;

use std::collections::{BTreeMap, BTreeSet};

use model::{DatabaseId, ReplicaSetId};
use serde::{Deserialize, Serialize};

use crate::catalog::{Catalog, CatalogRow, Change, Entity, Key};
use crate::command::Reply;
use crate::error::Result;

pub use cuts::{CutEntry, CutPart, NewCut, SetBounds};
pub use mirror::{CUTS_SKIPPED, Fork, Mirror, MirroredCut, PrimaryJournal};
pub(crate) use queries::{JournalAnswer, JournalQuery};
pub use queries::{JournalHead, ReaderReport, Readers};
pub use readers::{NewReader, Reader, ReaderKind, ReaderName, ReaderState, ReaderUpdate};
pub use removals::{ExpiringRows, Removals};

/// Cuts and readers that a restored catalog leaves out: they may have been made after its dump.
const NUMBERS_SKIPPED: u64 = 1 << 24;

/// A change of the journal. Each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalCommand {
    /// Adds a reader that is starting. `history` is a random number, used if there is none yet.
    CreateReader { reader: NewReader, history: u64 },
    /// Makes a reader start again, under a new id.
    RestartReader(ReaderName),
    /// Changes the reader with this id. Its first position makes it active.
    UpdateReader(u64, ReaderUpdate),
    /// Gives up the records of the reader with this id, for a reason.
    LoseReader(u64, String),
    /// The same for all readers of some databases.
    LoseReadersOf(BTreeSet<DatabaseId>, String),
    /// Removes the reader with this id.
    DropReader(u64),
    /// Notes why cuts lack acknowledged changes of some databases. Without any, they no longer do.
    NoteStall(BTreeSet<DatabaseId>, String),
    /// Tells the readers of a database that rows are about to expire.
    NoteExpiry(ExpiringRows),
    /// Adds a cut.
    Cut(NewCut),
    /// Leaves the numbers up to this one to the cluster that this is a copy of.
    SkipCuts(u64),
}

// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum JournalRow {
    Head(Head),
    Reader(Reader),
    Cut(CutEntry),
    /// How far the cuts have taken a replica set.
    Frontier(ReplicaSetId, SetBounds),
    /// A row of the catalog as it was at the last cut, if it was written since.
    Former(CatalogRow),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum JournalKey {
    Head,
    Reader(u64),
    Cut(u64),
    Frontier(ReplicaSetId),
    /// The bytes of the row's own key, as a number.
    Former(u64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    history: u64,
    last_reader: u64,
    last_cut: u64,
    last_cut_ns: i64,
    last_commit: u64,
    /// The last commit that is in a cut.
    cut_commit: u64,
    /// The last commit that also changed the catalog.
    ddl_commit: u64,
    /// The last commit of each set, if it is in no cut yet.
    committed: BTreeMap<ReplicaSetId, u64>,
    /// Since when and why cuts lack acknowledged changes.
    stall: Option<(i64, String)>,
    /// The databases of those changes.
    #[serde(default)]
    stalled: BTreeSet<DatabaseId>,
    /// The sets that the last cut lacks although they have part of a commit.
    #[serde(default)]
    lacking: BTreeSet<ReplicaSetId>,
    /// The identity of the cluster that this one has last followed.
    #[serde(default)]
    primary: u64,
    #[serde(default)]
    forks: Vec<Fork>,
}

#[derive(Debug, Default)]
pub(crate) struct Journal {
    head: Head,
    readers: BTreeMap<u64, Reader>,
    cuts: BTreeMap<u64, CutEntry>,
    frontiers: BTreeMap<ReplicaSetId, SetBounds>,
    former: BTreeMap<u64, CatalogRow>,
    /// The rows that the store does not have as they are here.
    unsaved: BTreeSet<JournalKey>,
}

impl Journal {
    pub(crate) fn load(&mut self, row: JournalRow) {
        match row {
            JournalRow::Head(head) => self.head = head,
            JournalRow::Reader(reader) => drop(self.readers.insert(reader.id, reader)),
            JournalRow::Cut(cut) => drop(self.cuts.insert(cut.number, cut)),
            JournalRow::Frontier(set, bounds) => self.frontiers.extend([(set, bounds)]),
            JournalRow::Former(row) => drop(self.former.insert(number_of(row.0.key()), row)),
        }
    }

    /// Returns what the store must write.
    pub(crate) fn take_unsaved(&mut self) -> Vec<Change> {
        let keys = std::mem::take(&mut self.unsaved);
        let change = |key| match self.row(key) {
            Some(row) => Change::Put(Box::new(Entity::Journal(row))),
            None => Change::Delete(Key::Journal(key)),
        };
        keys.into_iter().map(change).collect()
    }

    /// Applies a command. A refused one changes nothing.
    pub(crate) fn apply(&mut self, catalog: &Catalog, command: JournalCommand) -> Result<Reply> {
        match command {
            JournalCommand::Cut(cut) => return self.add_cut(catalog, cut),
            JournalCommand::CreateReader { reader, history } => {
                return self.create_reader(catalog, reader, history);
            }
            JournalCommand::RestartReader(name) => return self.restart_reader(catalog, &name),
            JournalCommand::UpdateReader(id, update) => self.update_reader(id, update)?,
            JournalCommand::LoseReader(id, reason) => self.lose(|one| one.id == id, &reason),
            JournalCommand::LoseReadersOf(databases, reason) => {
                self.lose_readers_of(catalog, &databases, &reason)
            }
            JournalCommand::NoteStall(databases, reason) => {
                let head = self.head_mut();
                let since_ns = head.stall.take().map_or(head.last_cut_ns, |(since_ns, _)| since_ns);
                head.stall = (!databases.is_empty()).then_some((since_ns, reason));
                head.stalled = databases;
            }
            JournalCommand::NoteExpiry(rows) => self.note_expiry(catalog, rows),
            JournalCommand::SkipCuts(_) if catalog.is_read_only() => {}
            JournalCommand::SkipCuts(number) => self.skip_cuts(number),
            JournalCommand::DropReader(id) => self.remove_readers(|one| one.id == id),
        }
        Ok(Reply::Done)
    }

    /// Keeps the state of a row that is about to change.
    pub(crate) fn before_change(&mut self, catalog: &Catalog, key: Key) {
        if key.is_logged() && self.is_in_use() && !self.former.contains_key(&number_of(key)) {
            self.put(JournalRow::Former(catalog.row(key)));
        }
    }

    /// Returns the number of a commit, if one of its sets records.
    pub(crate) fn number_commit(
        &mut self,
        catalog: &Catalog,
        sets: &[ReplicaSetId],
        ddl: &[Change],
    ) -> Option<u64> {
        let mut sets =
            sets.iter().filter(|set| recorded_database(catalog, **set).is_some()).peekable();
        if !self.is_in_use() || catalog.standby().is_some() || sets.peek().is_none() {
            return None;
        }
        let head = self.head_mut();
        head.last_commit += 1;
        let number = head.last_commit;
        head.committed.extend(sets.map(|set| (*set, number)));
        if !ddl.is_empty() {
            head.ddl_commit = number;
        }
        Some(number)
    }

    fn is_in_use(&self) -> bool {
        self.live_readers().next().is_some()
    }

    fn head_mut(&mut self) -> &mut Head {
        self.unsaved.insert(JournalKey::Head);
        &mut self.head
    }

    fn put(&mut self, row: JournalRow) {
        self.unsaved.insert(row.key());
        self.load(row);
    }

    fn row(&self, key: JournalKey) -> Option<JournalRow> {
        Some(match key {
            JournalKey::Head => JournalRow::Head(self.head.clone()),
            JournalKey::Reader(id) => JournalRow::Reader(self.readers.get(&id)?.clone()),
            JournalKey::Cut(number) => JournalRow::Cut(self.cuts.get(&number)?.clone()),
            JournalKey::Frontier(set) => JournalRow::Frontier(set, *self.frontiers.get(&set)?),
            JournalKey::Former(key) => JournalRow::Former(self.former.get(&key)?.clone()),
        })
    }
}

impl JournalRow {
    pub(crate) fn key(&self) -> JournalKey {
        match self {
            Self::Head(_) => JournalKey::Head,
            Self::Reader(reader) => JournalKey::Reader(reader.id),
            Self::Cut(cut) => JournalKey::Cut(cut.number),
            Self::Frontier(set, _) => JournalKey::Frontier(*set),
            Self::Former(row) => JournalKey::Former(number_of(row.0.key())),
        }
    }

    /// Returns the row for a catalog that is restored from a dump, and so lacks the later cuts.
    pub(crate) fn restored(mut self) -> Self {
        match &mut self {
            Self::Head(head) => {
                head.last_cut += NUMBERS_SKIPPED;
                head.last_reader += NUMBERS_SKIPPED;
            }
            Self::Reader(reader) => {
                reader.removals.losses += 1;
                reader.state = ReaderState::Lost("the catalog was restored from a dump".to_owned())
            }
            Self::Cut(_) | Self::Frontier(..) | Self::Former(_) => {}
        }
        self
    }
}

impl JournalKey {
    /// The first byte of all these keys.
    pub(crate) const KIND: u8 = 13;

    // FORMAT: docs/formats/meta.md, v1
    pub(crate) fn bytes(self) -> Vec<u8> {
        let (kind, id) = match self {
            Self::Head => (0, 0),
            Self::Reader(id) => (1, id),
            Self::Cut(number) => (2, number),
            Self::Frontier(set) => (3, set.0.into()),
            Self::Former(key) => (4, key),
        };
        [&[Self::KIND, kind][..], &id.to_be_bytes()].concat()
    }
}

/// The keys of the rows that cuts carry have five bytes.
fn number_of(key: Key) -> u64 {
    key.bytes().into_iter().fold(0, |number, byte| (number << 8) | u64::from(byte))
}

fn recorded_database(catalog: &Catalog, set: ReplicaSetId) -> Option<DatabaseId> {
    Some(catalog.replica_set(set)?.0.database).filter(|database| catalog.is_recorded(*database))
}
