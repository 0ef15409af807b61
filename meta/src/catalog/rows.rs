//! The stored rows of the catalog, their keys, and changes to them.

use model::{
    BaseId, BucketId, DatabaseId, NodeId, PolicyId, ScheduleId, TableId, TenantId, UserId,
};
use serde::{Deserialize, Serialize};

use super::{
    Base, Bucket, Counters, Database, Job, LogState, Node, PlacementPolicy, Schedule, Table,
    Tenant, User, View,
};
use crate::commits::SessionCommits;
use crate::journal::{JournalKey, JournalRow};
use crate::receipts::Receipt;

/// One stored row of the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "entities only pass between the catalog and its rows")]
pub(crate) enum Entity {
    Tenant(Tenant),
    User(User),
    Database(Database),
    Table(Table),
    Bucket(Bucket),
    Counters(Counters),
    Node(Node),
    View(View),
    Policy(PlacementPolicy),
    Schedule(Schedule),
    Base(Base),
    Log(LogState),
    Job(Job),
    /// Stored with the catalog, but not part of `Catalog`.
    Commits(SessionCommits),
    /// The same.
    Journal(JournalRow),
    /// The same.
    Receipt(Receipt),
}

/// The key of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Key {
    Counters,
    Tenant(TenantId),
    User(UserId),
    Database(DatabaseId),
    Table(TableId),
    Bucket(BucketId),
    Node(NodeId),
    View(TableId),
    Policy(PolicyId),
    Commits(u64),
    Schedule(ScheduleId),
    Base(BaseId),
    Log,
    Journal(JournalKey),
    Job(TableId),
    Receipt(u64),
}

/// A change of the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    Put(Box<Entity>),
    Delete(Key),
}

impl Change {
    /// Returns the row it changes.
    pub(crate) fn key(&self) -> Key {
        match self {
            Self::Put(entity) => entity.key(),
            Self::Delete(key) => *key,
        }
    }
}

impl Entity {
    pub(crate) fn key(&self) -> Key {
        match self {
            Self::Counters(_) => Key::Counters,
            Self::Tenant(tenant) => Key::Tenant(tenant.id),
            Self::User(user) => Key::User(user.id),
            Self::Database(database) => Key::Database(database.id),
            Self::Table(table) => Key::Table(table.id),
            Self::Bucket(bucket) => Key::Bucket(bucket.id),
            Self::Node(node) => Key::Node(node.id),
            Self::View(view) => Key::View(view.id),
            Self::Policy(policy) => Key::Policy(policy.id),
            Self::Schedule(schedule) => Key::Schedule(schedule.id),
            Self::Base(base) => Key::Base(base.id),
            Self::Log(_) => Key::Log,
            Self::Job(job) => Key::Job(job.id),
            Self::Journal(row) => Key::Journal(row.key()),
            Self::Commits(commits) => Key::Commits(commits.session),
            Self::Receipt(receipt) => Key::Receipt(receipt.number),
        }
    }
}

impl Key {
    /// Returns the bytes the row is stored under: kind, then id, big-endian.
    // FORMAT: docs/formats/meta.md, v1
    pub(crate) fn bytes(self) -> Vec<u8> {
        let (kind, id) = match self {
            Self::Counters => (0, 0),
            Self::Tenant(id) => (1, id.0),
            Self::User(id) => (2, id.0),
            Self::Database(id) => (3, id.0),
            Self::Table(id) => (4, id.0),
            Self::Bucket(id) => (5, id.0),
            Self::Node(id) => (6, u32::try_from(id.0).unwrap_or(u32::MAX)),
            Self::View(id) => (7, id.0),
            Self::Policy(id) => (8, id.0),
            Self::Commits(session) => return [&[9][..], &session.to_be_bytes()].concat(),
            Self::Schedule(id) => (10, id.0),
            Self::Base(id) => (11, id.0),
            Self::Log => (12, 0),
            Self::Journal(key) => return key.bytes(),
            Self::Job(id) => (14, id.0),
            Self::Receipt(number) => return [&[Receipt::KIND][..], &number.to_be_bytes()].concat(),
        };
        let mut bytes = vec![kind];
        bytes.extend_from_slice(&u32::to_be_bytes(id));
        bytes
    }

    /// Reads what [`Self::bytes`] wrote for a row that can be deleted.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (kind, id) = bytes.split_first()?;
        let id = u32::from_be_bytes(id.try_into().ok()?);
        Some(match kind {
            0 => Self::Counters,
            1 => Self::Tenant(TenantId(id)),
            2 => Self::User(UserId(id)),
            3 => Self::Database(DatabaseId(id)),
            4 => Self::Table(TableId(id)),
            5 => Self::Bucket(BucketId(id)),
            6 => Self::Node(NodeId(u64::from(id))),
            7 => Self::View(TableId(id)),
            8 => Self::Policy(PolicyId(id)),
            10 => Self::Schedule(ScheduleId(id)),
            11 => Self::Base(BaseId(id)),
            14 => Self::Job(TableId(id)),
            _ => return None,
        })
    }
}
