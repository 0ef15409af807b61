//! Readers: named positions in the change log. They decide which databases record.

use std::collections::BTreeSet;

use model::schema::NAME_BYTES_MAX;
use model::{DatabaseId, ErrorKind, TenantId};
use serde::{Deserialize, Serialize};

use super::{Journal, JournalKey, JournalRow, Removals};
use crate::catalog::{Catalog, LogScope};
use crate::command::{Formats, Reply};
use crate::error::{Error, Result};

/// The most readers of a tenant.
const READERS_MAX: usize = 64;
const NOTE_BYTES_MAX: usize = 64 << 10;
/// A name may be made of those of several objects.
const READER_NAME_BYTES_MAX: usize = 4 * NAME_BYTES_MAX;
/// A longer error is cut off.
const ERROR_CHARS_MAX: usize = 1_024;
/// Commits are numbered from the catalog's version times this. A restored catalog skips versions,
/// and so the commits that records may still name.
const COMMITS_OF_VERSION: u64 = 1 << 20;
const RESTORED: &str = "a database was restored";

/// What a reader is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReaderKind {
    /// It writes the log to a store.
    Archive,
    /// It is a replication slot of PostgreSQL's protocol.
    Slot,
    /// It feeds a destination of a subscription.
    Subscription,
}

/// What tells readers apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReaderName {
    /// `None` for a reader of the whole cluster.
    pub tenant: Option<TenantId>,
    /// What it is for.
    pub kind: ReaderKind,
    /// The name of its schedule, slot or subscription.
    pub name: String,
}

/// A reader to be created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewReader {
    /// Its name.
    pub name: ReaderName,
    /// `None`: all of its tenant, also future ones.
    pub databases: Option<BTreeSet<DatabaseId>>,
    /// What its owner keeps with the position.
    pub note: String,
}

/// Whether a reader can read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReaderState {
    /// Not all of its replica sets are known to record yet.
    Starting,
    /// Everything after its position is kept.
    Active,
    /// Changes that it has not read are gone, for this reason.
    Lost(String),
}

/// A reader.
// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reader {
    /// New with each start, so a reader has no gap under one id.
    pub id: u64,
    /// Its name.
    pub name: ReaderName,
    /// `None`: all of its tenant, also future ones.
    pub databases: Option<BTreeSet<DatabaseId>>,
    /// What its owner keeps with the position.
    pub note: String,
    /// The last cut that it has consumed.
    pub position: u64,
    /// A cut that it may reach without consuming any, if that is after its position.
    pub ahead: u64,
    /// Whether it can read.
    pub state: ReaderState,
    /// Why its owner does not go on.
    pub last_error: Option<String>,
    /// Whether its owner has said, since its start, that no copy of stored rows is pending.
    #[serde(default)]
    pub has_copied: bool,
    /// What has expired or was lost. It outlasts a restart.
    #[serde(default)]
    pub removals: Box<Removals>,
    /// Whether it is an archive with a gap ahead. It sees no later cut, and is lost once it has
    /// stored the earlier ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_ending: bool,
}

/// A change of a reader. What is `None` stays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReaderUpdate {
    /// A later position.
    pub position: Option<u64>,
    /// A later cut that it may reach.
    pub ahead: Option<u64>,
    /// Whether no copy is pending.
    pub has_copied: Option<bool>,
    /// Another note.
    pub note: Option<String>,
    /// Another error, or none.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub last_error: Option<Option<String>>,
}

/// Reads `null` as `Some(None)`.
fn present<'de, D: serde::Deserializer<'de>>(
    from: D,
) -> std::result::Result<Option<Option<String>>, D::Error> {
    Option::deserialize(from).map(Some)
}

impl ReaderKind {
    /// Returns the word that people read.
    pub fn name(self) -> &'static str {
        match self {
            Self::Archive => "archive",
            Self::Slot => "slot",
            Self::Subscription => "subscription",
        }
    }
}

impl ReaderState {
    /// Returns the word that people read.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Active => "active",
            Self::Lost(_) => "lost",
        }
    }
}

impl Reader {
    /// Returns its databases. An archive has their retention policies too, as a backup does.
    pub fn scope(&self) -> LogScope {
        let mut scope = LogScope::default();
        self.widen(&mut scope);
        scope
    }

    /// Returns whether changes that it has not read are gone.
    pub fn is_lost(&self) -> bool {
        matches!(self.state, ReaderState::Lost(_))
    }

    pub(super) fn reads_any(&self, catalog: &Catalog, databases: &BTreeSet<DatabaseId>) -> bool {
        databases.iter().any(|id| self.scope().covers(catalog, *id))
    }

    fn widen(&self, scope: &mut LogScope) {
        match (&self.databases, self.name.tenant) {
            (None, None) => scope.is_all = true,
            (None, Some(tenant)) => scope.tenants.extend([tenant]),
            (Some(databases), _) => scope.databases.extend(databases),
        }
        if self.name.kind == ReaderKind::Archive {
            scope.parents.extend(self.databases.iter().flatten());
        }
    }

    fn is_orphan(&self, catalog: &Catalog) -> bool {
        let are_gone =
            |ids: &BTreeSet<DatabaseId>| ids.iter().all(|id| catalog.database_by_id(*id).is_none());
        self.name.tenant.is_some_and(|tenant| catalog.tenant_by_id(tenant).is_none())
            || self.databases.as_ref().is_some_and(are_gone)
    }
}

impl Journal {
    /// Drops what has lost its purpose, and returns the databases that must record.
    pub(crate) fn settle(&mut self, catalog: &Catalog) -> LogScope {
        self.remove_readers(|reader| reader.is_orphan(catalog));
        self.lose_ended_archives();
        self.prune();
        let mut scope = LogScope::default();
        self.live_readers().for_each(|reader| reader.widen(&mut scope));
        scope
    }

    /// Drops all readers, so that the next one begins another history.
    pub(crate) fn end_history(&mut self) {
        self.remove_readers(|_| true);
        self.head_mut().history = 0;
        self.head_mut().forks.clear();
    }

    pub(crate) fn lose_readers_of(
        &mut self,
        catalog: &Catalog,
        databases: &BTreeSet<DatabaseId>,
        reason: &str,
    ) {
        let is_meant = |one: &Reader| one.reads_any(catalog, databases);
        self.note_loss(is_meant);
        self.lose(is_meant, reason);
    }

    /// The same for restored databases. A slot reads all of its tenant, but sends only published tables.
    pub(crate) fn lose_readers_of_restored(
        &mut self,
        catalog: &Catalog,
        databases: &BTreeSet<DatabaseId>,
    ) {
        let is_published =
            databases.iter().filter_map(|id| catalog.database_by_id(*id)).any(|of| {
                let tenant = catalog.tenant_by_id(of.tenant);
                let mut publications = tenant.into_iter().flat_map(|one| one.publications.values());
                publications.any(|one| catalog.relations(of.id).any(|table| one.has(table)))
            });
        let spares_slots = !is_published && catalog.uses_formats(Formats::MIRRORS);
        let is_meant = |one: &Reader| {
            one.reads_any(catalog, databases)
                && !(spares_slots && one.name.kind == ReaderKind::Slot)
        };
        self.note_loss(is_meant);
        for reader in self.readers.values_mut().filter(|one| is_meant(one)) {
            // A restore makes an urgent cut first, which an archive stores unless its store is away.
            reader.is_ending |= reader.name.kind == ReaderKind::Archive
                && reader.state == ReaderState::Active
                && catalog.uses_formats(Formats::LASTING_HISTORY)
                && self.cuts.range(reader.position + 1..).any(|(_, cut)| cut.is_urgent);
        }
        self.lose(|one| is_meant(one) && !one.is_ending, RESTORED);
        self.lose_ended_archives();
    }

    /// Marks the gap of the archives that have stored all cuts before it.
    fn lose_ended_archives(&mut self) {
        let has_unread = |reader: &Reader| {
            self.cuts.range(reader.position + 1..).any(|(_, cut)| cut.is_shown_to(reader))
        };
        let ended = self.live_readers().filter(|one| one.is_ending && !has_unread(one));
        let ended: Vec<u64> = ended.map(|one| one.id).collect();
        self.lose(|one| ended.contains(&one.id), RESTORED);
    }

    pub(super) fn live_readers(&self) -> impl Iterator<Item = &Reader> {
        self.readers.values().filter(|reader| !reader.is_lost())
    }

    /// Refuses with `NotFound` a reader that cannot go on.
    pub(super) fn live_reader(&self, id: u64) -> Result<&Reader> {
        let message = match self.readers.get(&id) {
            None => "the reader was dropped or started again".to_owned(),
            Some(Reader { state: ReaderState::Lost(reason), name, .. }) => {
                format!("{} \"{}\" has missed changes: {reason}", name.kind.name(), name.name)
            }
            Some(reader) => return Ok(reader),
        };
        Err(Error::refused(ErrorKind::NotFound, message))
    }

    pub(super) fn create_reader(
        &mut self,
        catalog: &Catalog,
        new: NewReader,
        history: u64,
    ) -> Result<Reply> {
        let name = &new.name;
        // One that is still starting may have lost its creator.
        if self.readers.values().any(|one| one.name == *name && one.state != ReaderState::Starting)
        {
            return Err(Error::exists(name.kind.name(), &name.name));
        }
        let others =
            self.readers.values().filter(|one| one.name.tenant == name.tenant && one.name != *name);
        if others.count() >= READERS_MAX {
            let message =
                format!("a tenant has at most {READERS_MAX} readers: SHOW READERS lists them");
            return Err(Error::refused(ErrorKind::LimitReached, message));
        }
        check_length("name", &name.name, READER_NAME_BYTES_MAX)?;
        check_length("note", &new.note, NOTE_BYTES_MAX)?;
        if self.head.history == 0 {
            self.head_mut().history = history.max(1);
        }
        Ok(self.start(catalog, new, Box::default()))
    }

    pub(super) fn restart_reader(&mut self, catalog: &Catalog, name: &ReaderName) -> Result<Reply> {
        let found = self.readers.values().find(|one| one.name == *name).cloned();
        let Reader { name, databases, note, position, mut removals, .. } =
            found.ok_or_else(|| Error::not_found(name.kind.name(), &name.name))?;
        removals.give_up_records(position);
        Ok(self.start(catalog, NewReader { name, databases, note }, removals))
    }

    pub(super) fn update_reader(&mut self, id: u64, update: ReaderUpdate) -> Result<()> {
        let mut reader = self.live_reader(id)?.clone();
        if let Some(position) = update.position {
            reader.position = self.check_boundary(&reader, position.max(reader.position))?;
            reader.state = ReaderState::Active;
        }
        reader.ahead = reader.ahead.max(update.ahead.unwrap_or(0).min(self.head.last_cut));
        reader.has_copied = update.has_copied.unwrap_or(reader.has_copied);
        if let Some(note) = update.note {
            check_length("note", &note, NOTE_BYTES_MAX)?;
            reader.note = note;
        }
        if let Some(error) = update.last_error {
            reader.last_error = error.map(|text| text.chars().take(ERROR_CHARS_MAX).collect());
        }
        self.put(JournalRow::Reader(reader));
        Ok(())
    }

    /// Returns the number of a cut after which a reader can go on.
    pub(super) fn check_boundary(&self, reader: &Reader, cut: u64) -> Result<u64> {
        let is_shown = self.cuts.get(&cut).is_some_and(|cut| cut.is_shown_to(reader));
        if cut == reader.position || (cut > reader.position && is_shown) {
            return Ok(cut);
        }
        let Reader { name: ReaderName { kind, name, .. }, position, .. } = reader;
        let message = format!(
            "{} \"{name}\" is at cut {position}, and cannot go on from cut {cut}",
            kind.name()
        );
        Err(Error::refused(ErrorKind::InvalidInput, message))
    }

    pub(super) fn lose(&mut self, is_meant: impl Fn(&Reader) -> bool, reason: &str) {
        for reader in self.readers.values_mut().filter(|one| !one.is_lost() && is_meant(one)) {
            reader.state = ReaderState::Lost(reason.to_owned());
            self.unsaved.insert(JournalKey::Reader(reader.id));
        }
    }

    pub(super) fn remove_readers(&mut self, is_meant: impl Fn(&Reader) -> bool) {
        let removed = self.readers.extract_if(.., |_, reader| is_meant(reader));
        self.unsaved.extend(removed.map(|(id, _)| JournalKey::Reader(id)));
    }

    fn start(
        &mut self,
        catalog: &Catalog,
        NewReader { name, databases, note }: NewReader,
        removals: Box<Removals>,
    ) -> Reply {
        self.remove_readers(|one| one.name == name);
        if !self.is_in_use() {
            self.prune();
            let head = self.head_mut();
            head.last_commit = (head.last_commit + COMMITS_OF_VERSION)
                .max(catalog.version().saturating_mul(COMMITS_OF_VERSION));
            // This refuses the rounds that began before.
            (head.last_cut, head.cut_commit) = (head.last_cut + 1, head.last_commit);
        }
        self.head_mut().last_reader += 1;
        let (id, position, state) =
            (self.head.last_reader, self.head.last_cut, ReaderState::Starting);
        self.put(JournalRow::Reader(Reader {
            id,
            name,
            databases,
            note,
            position,
            state,
            ahead: 0,
            last_error: None,
            has_copied: false,
            removals,
            is_ending: false,
        }));
        Reply::Reader(id)
    }
}

fn check_length(what: &str, text: &str, bytes_max: usize) -> Result<()> {
    if text.len() <= bytes_max {
        return Ok(());
    }
    let message = format!("the {what} of a reader has at most {bytes_max} bytes");
    Err(Error::refused(ErrorKind::LimitReached, message))
}
