//! The stored rows of the catalog, their keys, and changes to them.

use std::sync::Arc;

use model::{
    BaseId, BucketId, DatabaseId, NodeId, PolicyId, ScheduleId, TableId, TenantId, UserId,
};
use serde::{Deserialize, Serialize};

use super::lookups::IndexChange;
use super::uses::{Dependent, Uses};
use super::{
    Acl, Base, Bucket, Catalog, Counters, Database, Job, LogState, Node, PlacementPolicy, Schedule,
    Securable, Table, Tenant, User, View,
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
    Uses(Dependent, Uses),
    Acl(Securable, Acl),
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
    Uses(Dependent),
    Acl(Securable),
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
            Self::Acl(object, _) => Key::Acl(*object),
            Self::Uses(dependent, _) => Key::Uses(*dependent),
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
            Self::Acl(object) => return object.bytes(),
            Self::Uses(Dependent::Relation(id)) => (16, id.0),
            Self::Uses(Dependent::Functions(id)) => (17, id.0),
            Self::Uses(Dependent::Schedule(id)) => (18, id.0),
            // No row has this key, because policies have no record.
            Self::Uses(Dependent::Policies(id)) => (u8::MAX, id.0),
            Self::Receipt(number) => return [&[Receipt::KIND][..], &number.to_be_bytes()].concat(),
        };
        let mut bytes = vec![kind];
        bytes.extend_from_slice(&u32::to_be_bytes(id));
        bytes
    }

    /// Reads what [`Self::bytes`] wrote for a row that can be deleted.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (kind, id) = bytes.split_first()?;
        if *kind == Securable::KIND {
            return Securable::from_bytes(bytes).map(Self::Acl);
        }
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
            16 => Self::Uses(Dependent::Relation(TableId(id))),
            17 => Self::Uses(Dependent::Functions(DatabaseId(id))),
            18 => Self::Uses(Dependent::Schedule(ScheduleId(id))),
            _ => return None,
        })
    }
}

impl Catalog {
    /// Returns the number of rows of the kinds that can be many.
    pub(crate) fn rows_count(&self) -> usize {
        let owners = self.tenants.len() + self.users.len() + self.databases.len();
        let relations = self.tables.len() + self.views.len() + self.acls.len();
        owners + relations + self.buckets.len() + self.schedules.len()
    }

    /// Makes a change, in memory only.
    pub(crate) fn absorb(&mut self, change: &Change) {
        match change {
            Change::Put(entity) => self.put((**entity).clone()),
            Change::Delete(key) => self.delete(*key),
        }
    }

    pub(crate) fn put(&mut self, entity: Entity) {
        let key = entity.key();
        self.renew_versions_for(&entity);
        let named = self.users_named_by(key);
        self.remove_row(key);
        self.insert_row(entity);
        self.index_row(key, IndexChange::Insert);
        self.index_users(key, &named);
        self.renew_versions(key);
    }

    pub(super) fn delete(&mut self, key: Key) {
        self.renew_versions_without(key);
        let named = self.users_named_by(key);
        self.remove_row(key);
        self.index_users(key, &named);
    }

    fn insert_row(&mut self, entity: Entity) {
        match entity {
            Entity::Counters(counters) => self.counters = counters,
            Entity::Log(state) => self.log = Arc::new(state),
            Entity::Commits(_) | Entity::Journal(_) | Entity::Receipt(_) => {}
            Entity::Tenant(tenant) => {
                self.tenants.insert(tenant.id, Arc::new(tenant));
            }
            Entity::User(user) => {
                for token in &user.tokens {
                    self.token_users.insert(token.hash.clone(), user.id);
                }
                self.users.insert(user.id, Arc::new(user));
            }
            Entity::Database(database) => {
                if database.id != DatabaseId::TEMPORARY {
                    self.database_names
                        .insert((database.tenant, database.name.clone()), database.id);
                }
                self.databases.insert(database.id, Arc::new(database));
            }
            Entity::Table(table) => {
                self.table_names.insert((table.database, table.name.clone()), table.id);
                for name in table.index_names() {
                    self.index_names.insert((table.database, name.to_owned()), table.id);
                }
                if let Some(first_id) = table.first_id {
                    self.storage_ids.insert(first_id, table.id);
                }
                self.tables.insert(table.id, Arc::new(table));
            }
            Entity::Job(job) => drop(self.jobs.insert(job.id, Arc::new(job))),
            Entity::Uses(dependent, uses) => self.uses.put(dependent, uses),
            Entity::Acl(object, acl) => drop(self.acls.insert(object, Arc::new(acl))),
            Entity::Base(base) => self.put_base(base),
            Entity::Bucket(bucket) => self.put_bucket(bucket),
            Entity::Node(node) => {
                self.nodes.insert(node.id, Arc::new(node));
            }
            Entity::View(view) => {
                self.views.insert(view.id, Arc::new(view));
            }
            Entity::Policy(policy) => {
                self.policies.insert(policy.id, Arc::new(policy));
            }
            Entity::Schedule(one) => drop(self.schedules.insert(one.id, Arc::new(one))),
        }
    }

    fn remove_row(&mut self, key: Key) {
        self.index_row(key, IndexChange::Remove);
        match key {
            Key::Counters | Key::Commits(_) | Key::Log | Key::Journal(_) | Key::Receipt(_) => {}
            Key::Tenant(id) => drop(self.tenants.remove(&id)),
            Key::User(id) => {
                if let Some(old) = self.users.remove(&id) {
                    self.unindex_tokens(&old);
                }
            }
            Key::Database(id) => {
                if let Some(old) = self.databases.remove(&id) {
                    let name = (old.tenant, old.name.clone());
                    if self.database_names.get(&name) == Some(&id) {
                        self.database_names.remove(&name);
                    }
                }
            }
            Key::Table(id) => {
                if let Some(old) = self.tables.remove(&id) {
                    // Changes made together come in order of id: another table may have taken the name already.
                    let name = (old.database, old.name.clone());
                    if self.table_names.get(&name) == Some(&id) {
                        self.table_names.remove(&name);
                    }
                    if self.storage_ids.get(&old.object_id()) == Some(&id) {
                        self.storage_ids.remove(&old.object_id());
                    }
                    for index in old.index_names() {
                        let name = (old.database, index.to_owned());
                        if self.index_names.get(&name) == Some(&id) {
                            self.index_names.remove(&name);
                        }
                    }
                }
            }
            Key::Job(id) => drop(self.jobs.remove(&id)),
            Key::Uses(dependent) => self.uses.delete(dependent),
            Key::Acl(object) => drop(self.acls.remove(&object)),
            Key::Base(id) => self.delete_base(id),
            Key::Bucket(id) => self.delete_bucket(id),
            Key::Node(id) => drop(self.nodes.remove(&id)),
            Key::View(id) => drop(self.views.remove(&id)),
            Key::Policy(id) => drop(self.policies.remove(&id)),
            Key::Schedule(id) => drop(self.schedules.remove(&id)),
        }
    }
}
