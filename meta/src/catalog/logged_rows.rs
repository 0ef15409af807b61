//! The rows of the catalog that cuts carry: all but those that describe this cluster's own nodes and files.

use std::sync::Arc;

use model::{DatabaseId, TableId, TableSchema};
use serde::{Deserialize, Serialize};

use super::{Bucket, Catalog, Change, Database, Entity, Key, LogScope, Schedule};

/// A row of the catalog, or its absence.
// FORMAT: docs/formats/log.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogRow(pub(crate) Change);

impl Key {
    pub(crate) fn is_logged(self) -> bool {
        if let Self::Schedule(id) = self {
            return id < Schedule::FIRST_LOCAL_ID;
        }
        !matches!(
            self,
            Self::Node(_)
                | Self::Base(_)
                | Self::Commits(_)
                | Self::Log
                | Self::Journal(_)
                | Self::Job(_)
                | Self::Receipt(_)
        )
    }
}

impl CatalogRow {
    /// Returns the database that it defines.
    pub fn database_mut(&mut self) -> Option<&mut Database> {
        let Change::Put(entity) = &mut self.0 else { return None };
        if let Entity::Database(database) = &mut **entity { Some(database) } else { None }
    }

    /// Returns the bucket that it defines.
    pub fn bucket_mut(&mut self) -> Option<&mut Bucket> {
        let Change::Put(entity) = &mut self.0 else { return None };
        if let Entity::Bucket(bucket) = &mut **entity { Some(bucket) } else { None }
    }

    /// Returns the table that it is about, with its definition unless it is absent.
    pub fn table(&self) -> Option<(TableId, Option<&TableSchema>)> {
        match &self.0 {
            Change::Delete(Key::Table(id)) => Some((*id, None)),
            Change::Delete(_) => None,
            Change::Put(entity) => match &**entity {
                Entity::Table(table) => Some((table.id, Some(table))),
                _ => None,
            },
        }
    }

    /// Returns the last state of each row among some changes.
    pub fn latest(rows: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut latest = std::collections::BTreeMap::new();
        latest.extend(rows.into_iter().map(|row| (row.0.key(), row)));
        latest.into_values().collect()
    }

    /// Returns whether a log of some databases needs this change of the catalog that is `after` it.
    pub fn concerns(&self, scope: &LogScope, after: &Catalog) -> bool {
        // An absence tells nothing but an id.
        let Change::Put(entity) = &self.0 else { return true };
        scope.is_all
            || matches!(**entity, Entity::Counters(_) | Entity::Policy(_))
            || after.database_of_row(entity.key()).is_some_and(|id| scope.covers(after, id))
    }

    /// Says what it changed between two catalogs, if a user did that to an object of the scope.
    pub fn describe(&self, scope: &LogScope, before: &Catalog, after: &Catalog) -> Option<String> {
        let key = self.0.key();
        let stated = |catalog: &Catalog| {
            let mut row = catalog.row(key);
            if let Some(database) = row.database_mut() {
                (database.bucket_minute, database.expired) = Default::default();
            }
            row
        };
        let (verb, name, catalog) = match (before.name_of_row(key), after.name_of_row(key)) {
            (None, Some(name)) => ("create", name, after),
            (Some(name), None) => ("drop", name, before),
            (Some(name), Some(_)) if stated(before) != stated(after) => ("alter", name, before),
            _ => return None,
        };
        catalog.row(key).concerns(scope, catalog).then(|| format!("{verb} {name}"))
    }
}

impl Catalog {
    /// Returns all rows that cuts carry.
    pub fn logged_rows(&self) -> Vec<CatalogRow> {
        self.logged_keys().map(|key| self.row(key)).collect()
    }

    /// Returns a copy in which these rows, each named once, replace its own.
    #[must_use]
    pub fn with_rows(&self, rows: &[CatalogRow]) -> Self {
        let (mut copy, rows) = (self.clone(), rows.iter().filter(|row| row.0.key().is_logged()));
        // First all are removed, because rows may have swapped their names or times.
        rows.clone().for_each(|row| copy.delete(row.0.key()));
        rows.for_each(|row| copy.absorb(&row.0));
        copy
    }

    pub(crate) fn logged_keys(&self) -> impl Iterator<Item = Key> {
        std::iter::once(Key::Counters)
            .chain(self.tenants.keys().copied().map(Key::Tenant))
            .chain(self.users.keys().copied().map(Key::User))
            .chain(self.databases.keys().copied().map(Key::Database))
            .chain(self.tables.keys().copied().map(Key::Table))
            .chain(self.buckets.keys().copied().map(Key::Bucket))
            .chain(self.views.keys().copied().map(Key::View))
            .chain(self.uses.records.keys().copied().map(Key::Uses))
            .chain(self.acls.keys().copied().map(Key::Acl))
            .chain(self.policies.keys().copied().map(Key::Policy))
            .chain(self.schedules.keys().copied().map(Key::Schedule).filter(|key| key.is_logged()))
    }

    /// Returns the present state of a row that cuts carry. A new kind belongs in `logged_keys` too.
    pub(crate) fn row(&self, key: Key) -> CatalogRow {
        fn owned<T: Clone>(row: Option<&Arc<T>>) -> Option<T> {
            row.map(|row| T::clone(row))
        }
        let entity = match key {
            Key::Counters => Some(Entity::Counters(self.counters)),
            Key::Tenant(id) => owned(self.tenants.get(&id)).map(Entity::Tenant),
            Key::User(id) => owned(self.users.get(&id)).map(Entity::User),
            Key::Database(id) => owned(self.databases.get(&id)).map(Entity::Database),
            Key::Table(id) => owned(self.tables.get(&id)).map(Entity::Table),
            Key::Bucket(id) => owned(self.buckets.get(&id)).map(Entity::Bucket),
            Key::View(id) => owned(self.views.get(&id)).map(Entity::View),
            Key::Uses(of) => owned(self.uses(of)).map(|uses| Entity::Uses(of, uses)),
            Key::Acl(of) => owned(self.acls.get(&of)).map(|acl| Entity::Acl(of, acl)),
            Key::Policy(id) => owned(self.policies.get(&id)).map(Entity::Policy),
            Key::Schedule(id) => owned(self.schedules.get(&id)).map(Entity::Schedule),
            Key::Node(_)
            | Key::Base(_)
            | Key::Commits(_)
            | Key::Log
            | Key::Journal(_)
            | Key::Job(_)
            | Key::Receipt(_) => None,
        };
        CatalogRow(entity.map_or(Change::Delete(key), |entity| Change::Put(Box::new(entity))))
    }

    pub(crate) fn database_of_row(&self, key: Key) -> Option<DatabaseId> {
        match key {
            Key::Database(id) => Some(id),
            Key::Table(id) => Some(self.tables.get(&id)?.database),
            Key::Bucket(id) => Some(self.buckets.get(&id)?.database),
            Key::View(id) => Some(self.views.get(&id)?.database),
            Key::Acl(object) => self.schema_of(object),
            Key::Uses(dependent) => Some(self.home_of(dependent)?.id),
            Key::Schedule(id) => self.schedules.get(&id)?.definition.database,
            _ => None,
        }
    }

    fn name_of_row(&self, key: Key) -> Option<String> {
        let database = || self.databases.get(&self.database_of_row(key)?);
        Some(match key {
            Key::Tenant(id) => format!("tenant {}", self.tenants.get(&id)?.name),
            Key::User(id) => format!("user {}", self.users.get(&id)?.name),
            Key::Database(_) => {
                format!("database {}", database().filter(|one| one.drop_at.is_none())?.name)
            }
            Key::View(id) => format!("view {}.{}", database()?.name, self.views.get(&id)?.name),
            Key::Table(id) => {
                let table = self.tables.get(&id).filter(|table| !table.is_copy())?;
                let kind = if table.sequence().is_some() { "sequence" } else { "table" };
                format!("{kind} {}.{}", database()?.name, table.name)
            }
            _ => return None,
        })
    }
}
