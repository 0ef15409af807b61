//! Commit records: the outcomes of two-phase commits.
//!
//! They are kept beside the catalog, one row per writer session, so a commit without DDL copies no catalog and notifies
//! no node. Each commit lists the unfinished transactions of its session, and the records of all others are dropped.
//! Invariant: an outcome never changes while a replica set may still need it, however commands are repeated or delayed.

use std::collections::BTreeMap;

use model::{ReplicaSetId, TransactionId};
use serde::{Deserialize, Serialize};

use crate::apply::apply;
use crate::catalog::{Catalog, Change, Entity};
use crate::command::{Command, Reply};
use crate::error::Result;
use crate::journal::Journal;

/// A request to commit a transaction that all its replica sets have prepared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    /// The transaction.
    pub transaction: TransactionId,
    /// Its DDL. If any is refused, the transaction stays undecided.
    pub catalog: Vec<Command>,
    /// The number that the session's next transaction will get.
    pub next: u64,
    /// The lower numbers that are neither aborted nor resolved everywhere, ascending.
    pub unfinished: Vec<u64>,
    /// The replica sets that have prepared it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sets: Vec<ReplicaSetId>,
    /// The term of the leader that keeps its table locks; a leader of another term refuses it. It is
    /// not logged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_term: Option<u64>,
}

/// The records of one session.
// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionCommits {
    pub(crate) session: u64,
    /// Lower numbers without a record are finished.
    next: u64,
    records: BTreeMap<u64, Record>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Record {
    Undecided,
    Committed,
    CommittedAs(u64),
    Aborted,
}

/// The records of all sessions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Commits(BTreeMap<u64, SessionCommits>);

impl Commits {
    pub(crate) fn put(&mut self, entity: &Entity) {
        if let Entity::Commits(commits) = entity {
            self.0.insert(commits.session, commits.clone());
        }
    }

    /// Returns whether a transaction has a commit record; `None` if it is undecided.
    pub(crate) fn is_committed(&self, id: TransactionId) -> Option<bool> {
        match self.0.get(&id.session)?.record(id.number) {
            Record::Undecided => None,
            record => Some(record != Record::Aborted),
        }
    }

    /// Records a commit that only a replica set remembers.
    pub(crate) fn force_commit(&mut self, id: TransactionId) {
        let empty = SessionCommits { session: id.session, ..SessionCommits::default() };
        self.0.entry(id.session).or_insert(empty).records.insert(id.number, Record::Committed);
    }

    pub(crate) fn into_rows(self) -> impl Iterator<Item = Entity> {
        self.0.into_values().map(Entity::Commits)
    }

    /// Returns what any command does to the records and the catalog.
    pub(crate) fn apply(
        &self,
        catalog: &Catalog,
        journal: &mut Journal,
        command: Command,
    ) -> Result<(Vec<Change>, Reply)> {
        let (id, commit) = match command {
            Command::Commit(commit) => (commit.transaction, Some(commit)),
            Command::Settle(id) => (id, None),
            other => return apply(catalog, other),
        };
        let empty = SessionCommits { session: id.session, ..SessionCommits::default() };
        let mut session = self.0.get(&id.session).cloned().unwrap_or(empty);
        let mut changes = Vec::new();
        let (record, reply) = match (session.record(id.number), commit) {
            (Record::Committed, _) => return Ok((changes, Reply::Committed)),
            (Record::CommittedAs(number), _) => return Ok((changes, Reply::CommittedAs(number))),
            (Record::Aborted, _) => return Ok((changes, Reply::Aborted)),
            (Record::Undecided, None) => (Record::Aborted, Reply::Aborted),
            (Record::Undecided, Some(commit)) => {
                session.forget_finished(&commit);
                if !commit.catalog.is_empty() {
                    changes = apply(catalog, Command::All(commit.catalog))?.0;
                }
                match journal.number_commit(catalog, &commit.sets, &changes) {
                    Some(number) => (Record::CommittedAs(number), Reply::CommittedAs(number)),
                    None => (Record::Committed, Reply::Committed),
                }
            }
        };
        session.records.insert(id.number, record);
        changes.push(Change::Put(Box::new(Entity::Commits(session))));
        Ok((changes, reply))
    }
}

impl SessionCommits {
    fn record(&self, number: u64) -> Record {
        let missing = if number < self.next { Record::Aborted } else { Record::Undecided };
        self.records.get(&number).copied().unwrap_or(missing)
    }

    fn forget_finished(&mut self, Commit { next, unfinished, .. }: &Commit) {
        self.records.retain(|number, _| number >= next || unfinished.binary_search(number).is_ok());
        for number in unfinished.iter().filter(|number| **number >= self.next) {
            self.records.entry(*number).or_insert(Record::Undecided);
        }
        self.next = self.next.max(*next);
    }
}
