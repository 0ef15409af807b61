//! Applies the commands of one log entry to the catalog and to the state beside it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::split_rows::SplitRows;
use crate::apply::ownership::OwnershipCommand;
use crate::apply::standby::{RoleCommand, check_allowed};
use crate::catalog::{Catalog, Change, ClusterRole, Counters, Entity, Key, LogState};
use crate::command::{Command, Formats, Reply};
use crate::commits::Commits;
use crate::error::Result;
use crate::journal::{Journal, JournalCommand, Mirror};
use crate::receipts::{Receipts, Ticket};

/// The state that is stored with the catalog, but that nodes do not cache.
#[derive(Debug, Default)]
pub(super) struct SideState {
    pub(super) commits: Commits,
    pub(super) journal: Journal,
    pub(super) receipts: Receipts,
    pub(super) split_rows: SplitRows,
}

/// An entry that is being applied.
pub(super) struct Entry<'a> {
    pub(super) catalog: Arc<Catalog>,
    pub(super) changes: Vec<Change>,
    side: &'a mut SideState,
    records: BTreeMap<Key, Change>,
}

/// What a command means for readers, beyond the rows that it changes.
#[derive(PartialEq, Eq)]
enum Effect {
    /// It may drop a bucket, and can wait until that is read.
    Expiry,
    /// Rows come or go without records, for this reason.
    Gap(&'static str),
    /// What follows does not continue the log.
    NewHistory,
    /// Databases come with rows that have no records.
    Restore,
    /// The cluster begins anew as a standby.
    Load(Box<Mirror>),
    /// A standby takes a step.
    Follow(Box<Mirror>),
    /// A standby takes over after this cut.
    Promotion(u64),
}

impl<'a> Entry<'a> {
    pub(super) fn new(catalog: Arc<Catalog>, side: &'a mut SideState) -> Self {
        Self { catalog, changes: Vec::new(), side, records: BTreeMap::new() }
    }

    /// Applies a command, unless its request has a receipt.
    pub(super) fn apply_once(&mut self, ticket: Option<Ticket>, command: Command) -> Result<Reply> {
        let Some(ticket) = ticket else { return self.apply(command) };
        if let Some(answer) = self.side.receipts.answer(ticket) {
            return answer;
        }
        let version = self.catalog.version();
        let outcome = self.apply(command);
        let changes = self.side.receipts.add(ticket, version, outcome.clone());
        self.records.extend(changes.into_iter().map(|change| (change.key(), change)));
        outcome
    }

    fn apply(&mut self, command: Command) -> Result<Reply> {
        check_allowed(&self.catalog, &command)?;
        let (known, is_of_journal) = (self.changes.len(), matches!(command, Command::Journal(_)));
        let reply = match command {
            // A cut ends at a version of the catalog, and this entry's is not complete.
            Command::Journal(JournalCommand::Cut(_)) if known > 0 => Reply::Aborted,
            Command::Journal(command) => self.side.journal.apply(&self.catalog, command)?,
            command => self.change_catalog(command)?,
        };
        if is_of_journal || self.changes.len() > known {
            let recorded = self.side.journal.settle(&self.catalog);
            if recorded != self.catalog.log.recorded {
                let epoch = self.catalog.version() + 1;
                let state = LogState { epoch, recorded, ..LogState::clone(&self.catalog.log) };
                self.absorb(Change::Put(Box::new(Entity::Log(state))));
            }
        }
        Ok(reply)
    }

    /// Raises the version if the catalog has changed. Returns the changes beside the catalog.
    pub(super) fn finish(&mut self) -> Vec<Change> {
        if !self.changes.is_empty() {
            let counters =
                Counters { version: self.catalog.version() + 1, ..self.catalog.counters };
            self.absorb(Change::Put(Box::new(Entity::Counters(counters))));
        }
        let records = std::mem::take(&mut self.records).into_values();
        records.chain(self.side.journal.take_unsaved()).collect()
    }

    fn change_catalog(&mut self, command: Command) -> Result<Reply> {
        let (effect, SideState { commits, journal, .. }) =
            (effect_of(&self.catalog, &command), &mut *self.side);
        let (changes, reply) = commits.apply(&self.catalog, journal, command)?;
        let is_unread = |change: &Change| matches!(change, Change::Delete(Key::Bucket(id)) if journal.needs_bucket(&self.catalog, *id));
        if changes.is_empty() || (effect == Some(Effect::Expiry) && changes.iter().any(is_unread)) {
            return Ok(reply);
        }
        let known = self.changes.len();
        changes.into_iter().for_each(|change| self.absorb(change));
        let (catalog, journal) = (&*self.catalog, &mut self.side.journal);
        let keys = self.changes[known..].iter().map(Change::key);
        let databases =
            || keys.filter_map(|key| catalog.database_of_row(key)).collect::<BTreeSet<_>>();
        match effect {
            Some(Effect::Gap(reason)) => journal.lose_readers_of(catalog, &databases(), reason),
            Some(Effect::Restore) => journal.lose_readers_of_restored(catalog, &databases()),
            Some(Effect::NewHistory) => journal.end_history(),
            Some(Effect::Load(mirror)) => journal.begin_mirror(catalog, *mirror),
            Some(Effect::Follow(mirror)) => journal.mirror(catalog, *mirror),
            Some(Effect::Promotion(last_cut)) => journal.fork(catalog, last_cut),
            Some(Effect::Expiry) | None => {}
        }
        Ok(reply)
    }

    fn absorb(&mut self, change: Change) {
        if let (key @ Key::Commits(_), Change::Put(entity)) = (change.key(), &change) {
            self.side.commits.put(entity);
            self.records.insert(key, change);
            return;
        }
        self.side.journal.before_change(&self.catalog, change.key());
        Arc::make_mut(&mut self.catalog).absorb(&change);
        self.changes.push(change);
    }
}

fn effect_of(catalog: &Catalog, command: &Command) -> Option<Effect> {
    let first_of = |commands: &[Command]| {
        commands.iter().filter_map(|one| effect_of(catalog, one)).find(|one| *one != Effect::Expiry)
    };
    match command {
        Command::All(commands) => first_of(commands),
        Command::Commit(commit) => first_of(&commit.catalog),
        Command::DropBucket { .. } | Command::ExpireBucket { .. } => Some(Effect::Expiry),
        Command::ResetReplicaSet { .. } => Some(Effect::Gap("a replica set was destroyed")),
        Command::Restore { excerpt, .. } if !excerpt.buckets.is_empty() => Some(Effect::Restore),
        Command::Role(RoleCommand::Load { mirror, .. }) => {
            Some(mirror.clone().map_or(Effect::NewHistory, Effect::Load))
        }
        Command::Role(RoleCommand::Advance { mirror, .. }) => mirror.clone().map(Effect::Follow),
        Command::Ownership(OwnershipCommand::Copied(_)) => Some(Effect::NewHistory),
        Command::Role(RoleCommand::ForcePromote) if *catalog.role() == ClusterRole::Fenced => {
            Some(Effect::NewHistory)
        }
        Command::Role(RoleCommand::Promote { .. } | RoleCommand::ForcePromote) => {
            let standby = catalog.standby().filter(|_| catalog.uses_formats(Formats::MIRRORS));
            standby.map(|standby| Effect::Promotion(standby.cut))
        }
        _ => None,
    }
}
