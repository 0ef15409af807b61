//! A snapshot of a database's ordinary tables under the writes of one transaction.
//!
//! What writers read here becomes a condition of their commit. Queries read without conditions unless they lock rows.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use cluster::{
    Cluster, Condition, Digest, Direction, Estimate, KeyRange, Segment, TableSnapshot, fence_key,
    fence_value,
};
use execution::storage_error::storage_error;
use model::ordinary::SpaceId;
use model::{DatabaseId, TableId, TableSchema};
use values::error::{Error, Result};

use crate::changes::{Changes, Earlier, Written};
use crate::key::space_prefix;
use crate::row::RowId;
use crate::temporary::TemporaryRows;

/// Entries that are read at once.
pub(crate) const PAGE_ENTRIES: usize = 8_192;

/// Reads and writes for a transaction.
#[derive(Clone, Debug)]
pub struct Access {
    database: DatabaseId,
    store: Store,
    changes: Arc<Changes>,
    /// Hides the latest of the changes.
    earlier: Option<Arc<Earlier>>,
    /// Whether reads become conditions.
    is_checked: bool,
    /// Takes those conditions in the place of `changes`.
    read_set: Option<Arc<Changes>>,
}

#[derive(Clone, Debug)]
enum Store {
    Committed(TableSnapshot),
    /// It has no fences and leaves no conditions, because no other session sees it.
    Temporary(Arc<TemporaryRows>),
}

/// The entries of a range, page by page, with the transaction's writes as they were when it began.
#[derive(Clone, Debug)]
pub struct Cursor {
    access: Access,
    /// `None` at the end.
    rest: Option<KeyRange>,
    direction: Direction,
    own: VecDeque<Written>,
}

pub fn outdated(table: &TableSchema) -> Error {
    let message = format!("table \"{}\" was altered or dropped meanwhile", table.name);
    Error::new("40001", message)
        .because(model::Reason::OutdatedDefinition)
        .hint("run the transaction again")
}

/// The empty replica set that replaces a lost one looks the same as a dropped table.
fn without_fence(table: &TableSchema) -> Error {
    outdated(table).hint(
        "run the transaction again; if a recovery has lost the table, drop it and load it from a backup",
    )
}

// FORMAT: docs/formats/ordinary.md, v2
/// Returns a fence of the same epoch that pauses writers. No two pauses have the same `token`.
pub fn paused_fence(fence: &[u8], token: RowId) -> Bytes {
    let epoch = fence.iter().take(fence_value(0).len());
    epoch.chain(token.bytes()).copied().collect()
}

/// Returns whether a fence pauses writers; `None` if it is not that of this definition.
fn pauses(fence: Option<&[u8]>, table: &TableSchema) -> Option<bool> {
    match (fence, table.ordinary()) {
        (Some(fence), Some(table)) => {
            Some(!fence.strip_prefix(&fence_value(table.epoch)[..])?.is_empty())
        }
        (None, None) => Some(false),
        _ => None,
    }
}

impl Access {
    /// Takes a snapshot that has all acknowledged commits.
    pub async fn open(
        cluster: &Cluster,
        database: DatabaseId,
        changes: Arc<Changes>,
    ) -> Result<Self> {
        let snapshot = cluster.table_snapshot(database, None).await.map_err(storage_error)?;
        Ok(Self::of(database, snapshot, changes))
    }

    /// Reads a snapshot that was taken before.
    pub fn of(database: DatabaseId, snapshot: TableSnapshot, changes: Arc<Changes>) -> Self {
        Self {
            database,
            store: Store::Committed(snapshot),
            changes,
            earlier: None,
            read_set: None,
            is_checked: true,
        }
    }

    /// Takes a snapshot of another database, which is read as this one is.
    pub async fn beside(&self, cluster: &Cluster, database: DatabaseId) -> Result<Self> {
        let other = Self::open(cluster, database, Arc::clone(&self.changes)).await?;
        Ok(Self { is_checked: self.is_checked || self.is_temporary(), ..other })
    }

    /// Returns the database whose rows it has.
    pub fn database(&self) -> DatabaseId {
        self.database
    }

    pub fn temporary(rows: &Arc<TemporaryRows>, changes: Arc<Changes>) -> Self {
        let (database, store) = (DatabaseId::TEMPORARY, Store::Temporary(Arc::clone(rows)));
        Self { database, store, changes, earlier: None, read_set: None, is_checked: false }
    }

    /// Hides what the transaction has written since a position of its changes.
    pub(crate) fn before(self, position: usize) -> Self {
        Self { earlier: Some(Arc::new(self.changes.since(position))), ..self }
    }

    /// Returns a view of a table that later writes of the transaction cannot change; `None` if it has
    /// written rows or entries of that table.
    pub(crate) fn committed_only(&self, table: TableId) -> Option<Self> {
        let ends = [0, u32::MAX].map(|space| space_prefix(table, SpaceId(space)));
        (!self.changes.has_written_among(self.database, &ends)).then(|| self.clone().before(0))
    }

    /// Returns a view of a table that later writes of the transaction cannot change. It has a copy of the earlier
    /// ones; `None` if there is no memory for that.
    pub(crate) fn frozen(&self, table: TableId) -> Option<Self> {
        let [first, last] =
            [0, u32::MAX].map(|it| KeyRange::prefix(&space_prefix(table, SpaceId(it))));
        let own = self.changes.written_in(self.database, &KeyRange { end: last.end, ..first });
        let visible = own.into_iter().filter_map(|own| self.visible(own));
        let changes = Arc::new(self.changes.copy_of(self.database, visible)?);
        let read_set = Some(Arc::clone(self.read_set.as_ref().unwrap_or(&self.changes)));
        Some(Self { changes, earlier: None, read_set, ..self.clone() })
    }

    /// Keeps the conditions of its reads apart from those of the commit.
    pub(crate) fn noting_in(self, read_set: Option<Arc<Changes>>) -> Self {
        Self { read_set, ..self }
    }

    fn depend_on(&self, condition: Condition) -> Result<()> {
        self.read_set.as_ref().unwrap_or(&self.changes).depend_on(self.database, condition)
    }

    fn is_temporary(&self) -> bool {
        matches!(self.store, Store::Temporary(_))
    }

    fn visible(&self, own: Written) -> Option<Written> {
        match &self.earlier {
            Some(earlier) => earlier.of(self.database, own),
            None => Some(own),
        }
    }

    /// Returns the session's own write of a key.
    pub fn written(&self, key: &Bytes) -> Option<Written> {
        match &self.store {
            Store::Temporary(rows) => Some((key.clone(), rows.get(key))),
            Store::Committed(_) => self.visible(self.changes.written(self.database, key)?),
        }
    }

    fn write(&self, (key, value): Written) -> Result<()> {
        match &self.store {
            Store::Temporary(rows) => rows.write(&key, value.as_deref()),
            Store::Committed(_) => self.changes.write(self.database, (key, value)),
        }
    }

    pub(crate) fn is_checked(&self) -> bool {
        self.is_checked
    }

    /// Returns the same view, whose reads leave no conditions.
    #[must_use]
    pub fn unchecked(&self) -> Self {
        Self { is_checked: false, ..self.clone() }
    }

    /// Checks that the keys of a table are those of this definition. Returns whether its writers are paused.
    ///
    /// # Errors
    /// 40001, with the reason `OutdatedDefinition`.
    pub async fn enter(&self, table: &TableSchema) -> Result<bool> {
        if self.is_temporary() {
            return Ok(false);
        }
        let key = fence_key(table.id);
        // The transaction's own rows are of the definition that it met first.
        let is_checked =
            self.is_checked || self.changes.depends_on(self.database, &KeyRange::key(&key));
        let is_own = self.changes.written(self.database, &key).is_some();
        let fence = self.unchecked().get(std::slice::from_ref(&key)).await?.pop().flatten();
        let is_paused = pauses(fence.as_deref(), table)
            .ok_or_else(|| if fence.is_some() { outdated(table) } else { without_fence(table) })?;
        if is_checked && !is_own {
            self.depend_on(Condition::key(&key, fence.as_deref()))?;
        }
        Ok(is_paused)
    }

    /// Returns whether the writers of this definition are paused. It leaves no condition.
    pub async fn is_paused(&self, table: &TableSchema) -> Result<bool> {
        let fence = self.unchecked().get(&[fence_key(table.id)]).await?.pop().flatten();
        Ok(pauses(fence.as_deref(), table) == Some(true))
    }

    /// Writes the epoch of a table; `None` if it is dropped.
    pub fn set_fence(&self, table: TableId, epoch: Option<u32>) -> Result<()> {
        if self.is_temporary() {
            return Ok(());
        }
        let value = epoch.map(fence_value);
        self.changes.write(self.database, (fence_key(table), value))
    }

    /// Returns the value of each key.
    pub async fn get(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let mut values = Vec::with_capacity(keys.len());
        let (mut places, mut asked) = (Vec::new(), Vec::new());
        // The keys of a load often lie beyond all that it has written.
        let may_be_own = keys.len() < 2
            || self.is_temporary()
            || self.changes.has_written_among(self.database, keys);
        for (at, key) in keys.iter().enumerate() {
            let own = may_be_own.then(|| self.written(key)).flatten();
            if own.is_none() {
                places.push(at);
                asked.push(key.clone());
            }
            values.push(own.and_then(|(_, value)| value));
        }
        let (Store::Committed(snapshot), false) = (&self.store, asked.is_empty()) else {
            return Ok(values);
        };
        let found = snapshot.get(&asked).await.map_err(storage_error)?;
        for (at, value) in places.into_iter().zip(found) {
            if self.is_checked {
                self.depend_on(Condition::key(&keys[at], value.as_deref()))?;
            }
            values[at] = value;
        }
        Ok(values)
    }

    /// Returns all entries of a range, in order.
    pub async fn scan(&self, range: &KeyRange) -> Result<Vec<(Bytes, Bytes)>> {
        let (mut cursor, mut entries) = (self.cursor(range), Vec::new());
        while let Some(page) = cursor.next_page().await? {
            entries.extend(page);
        }
        Ok(entries)
    }

    /// Divides the committed entries of a space. `None` if reads become conditions, for which all
    /// entries must be seen, or if the table is temporary.
    pub(crate) async fn segments(&self, space: &KeyRange) -> Result<Option<Vec<Segment>>> {
        let (Store::Committed(snapshot), false) = (&self.store, self.is_checked) else {
            return Ok(None);
        };
        snapshot.segments(space).await.map(Some).map_err(storage_error)
    }

    /// Estimates the committed entries of some ranges without reading any. `None` if the leader cannot.
    pub(crate) async fn estimate(&self, ranges: &[KeyRange]) -> Result<Option<Estimate>> {
        let Store::Committed(snapshot) = &self.store else { return Ok(None) };
        snapshot.estimate(ranges).await.map_err(storage_error)
    }

    /// Returns about how many entries the [segments](Self::segments) of a space have.
    pub(crate) async fn entries_about(&self, space: KeyRange) -> Result<Option<usize>> {
        let estimate = if self.is_checked { None } else { self.estimate(&[space]).await? };
        Ok(estimate.map(|estimate| estimate.about as usize))
    }

    pub fn cursor(&self, range: &KeyRange) -> Cursor {
        let mut access = self.clone();
        if let Store::Temporary(rows) = &mut access.store {
            *rows = rows.snapshot();
        }
        let own = self.changes.written_in(self.database, range).into_iter();
        Cursor {
            access,
            rest: (range.start < range.end).then(|| range.clone()),
            direction: Direction::Forward,
            own: own.filter_map(|own| self.visible(own)).collect(),
        }
    }

    /// Makes the commit depend on a value that a query has read, unless the transaction wrote it itself.
    pub fn expect(&self, key: &Bytes, value: &[u8]) -> Result<()> {
        if self.is_temporary() || self.changes.written(self.database, key).is_some() {
            return Ok(());
        }
        self.depend_on(Condition::key(key, Some(value)))
    }

    /// Writes a value.
    ///
    /// # Errors
    /// 54000 or 53200 if the transaction is too large.
    pub fn put(&self, key: Bytes, value: Bytes) -> Result<()> {
        self.write((key, Some(value)))
    }

    /// Deletes a key.
    ///
    /// # Errors
    /// As [`Self::put`].
    pub fn delete(&self, key: Bytes) -> Result<()> {
        self.write((key, None))
    }
}

impl Cursor {
    /// Turns a cursor that has read nothing around, so that it begins at the end.
    pub(crate) fn backward(self) -> Self {
        Self { direction: Direction::Backward, own: self.own.into_iter().rev().collect(), ..self }
    }

    /// Returns the keys that are still to come.
    pub fn rest(&self) -> Option<&KeyRange> {
        self.rest.as_ref()
    }

    /// Returns how many writes of the transaction are still to come.
    pub(crate) fn own_count(&self) -> usize {
        self.own.len()
    }

    /// Returns how many entries its whole space has, if that is known.
    pub(crate) fn space_count(&self) -> Option<usize> {
        let Store::Temporary(rows) = &self.access.store else { return None };
        Some(rows.count(&self.rest.as_ref()?.start))
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.rest.is_none()
    }

    /// Returns the next entries, perhaps none; `None` at the end.
    pub async fn next_page(&mut self) -> Result<Option<Vec<(Bytes, Bytes)>>> {
        self.next_entries(PAGE_ENTRIES).await
    }

    /// Like [`Self::next_page`], with at most so many committed entries.
    pub async fn next_entries(&mut self, most: usize) -> Result<Option<Vec<(Bytes, Bytes)>>> {
        let Some(rest) = self.rest.take() else { return Ok(None) };
        let Access { store, is_checked, .. } = &self.access;
        let direction = self.direction;
        let page = match store {
            Store::Committed(snapshot) => {
                snapshot.scan_in((&rest, direction), most).await.map_err(storage_error)?
            }
            Store::Temporary(rows) => rows.scan(&rest, direction, most),
        };
        let last = page.entries.last().filter(|_| !page.is_last);
        self.rest = last.map(|(key, _)| match direction {
            Direction::Forward => rest.after(key),
            Direction::Backward => rest.before(key),
        });
        if *is_checked {
            let mut digest = Digest::default();
            let add = |(key, value): &(Bytes, Bytes)| digest.add(key, value);
            match direction {
                Direction::Forward => page.entries.iter().for_each(add),
                Direction::Backward => page.entries.iter().rev().for_each(add),
            }
            // A condition for each page: a query with LIMIT reads no further.
            let range = match (&self.rest, direction) {
                (None, _) => rest,
                (Some(next), Direction::Forward) => KeyRange { end: next.start.clone(), ..rest },
                (Some(next), Direction::Backward) => KeyRange { start: next.end.clone(), ..rest },
            };
            self.access.depend_on(Condition { range, digest })?;
        }
        let mut entries = Vec::with_capacity(page.entries.len());
        for (key, value) in page.entries {
            let mut value = Some(value);
            while let Some((own, new)) =
                self.own.pop_front_if(|(own, _)| direction.compare(own, &key).is_le())
            {
                if own == key { value = new } else { entries.extend(new.map(|new| (own, new))) }
            }
            entries.extend(value.map(|value| (key, value)));
        }
        if self.rest.is_none() {
            entries.extend(self.own.drain(..).filter_map(|(key, value)| Some((key, value?))));
        }
        Ok(Some(entries))
    }
}
