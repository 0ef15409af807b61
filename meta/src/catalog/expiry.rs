//! The ledger of expiry: which times of a database's tables have expired, and what holds that back.
//!
//! It lies in the row of its database, so cuts, backups and standbys have it, and no definition of
//! a table changes with it. Invariant: it names times by the same commit that removes their rows.
// FORMAT: docs/formats/meta.md, v6

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::time::Span;
use model::{BucketId, ColumnId, TableId, TimeRange};
use serde::{Deserialize, Serialize};

use super::{Bucket, Catalog, Database, Schedule, ScheduleKind, StateLayers};

/// The most ranges of a table outside of its hidden chunks. Beyond that, two old ones become one.
const RANGES_MAX: usize = 16;

/// What has expired in a database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExpiryLedger {
    /// The end of the last bucket whose rows the TTL has removed.
    pub(crate) before_ns: Option<i64>,
    /// Earlier rows have expired by `MAX_SIZE`, and count as past the TTL. It is the end of a bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size_horizon_ns: Option<i64>,
    /// What keeps the TTL from removing a bucket.
    pub(crate) hold: Option<ExpiryHold>,
    /// Whether an Iceberg copy has run with `keep_expired`.
    pub has_keeping_copy: bool,
    pub(crate) tables: BTreeMap<TableId, TableExpiry>,
    /// The buckets past the TTL that views have sealed, each with such a view.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) sealed: BTreeSet<(BucketId, TableId)>,
}

/// What has expired of one table. It passes to the table that replaces it in a rewrite.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableExpiry {
    /// Its dropped chunks, in the order of their commits.
    pub dropped: Vec<DroppedTimes>,
    /// Earlier rows are dropped, but stay hidden on disk until their bucket is downsampled.
    pub hidden_before_ns: Option<i64>,
    /// Whether rows may have been written to those times since they were dropped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_late_rows: bool,
    /// The end of the grace period that its retention policy has after a restore.
    pub grace_until_ns: Option<i64>,
    /// How many commits have changed it, if it has the sealed states of a view.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub edits_count: Option<u64>,
    /// The last time that a view has sealed ahead of the removal of its rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sealed_ahead_ns: Option<i64>,
    pub(crate) hold: Option<ExpiryHold>,
    pub(crate) former: Vec<FormerTable>,
    /// The layers of its state rows, each with a range that holds their times.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) state_rows: Vec<(StateLayers, TimeRange)>,
}

/// The times of one drop. Rows that were written after it may lie there too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedTimes {
    /// Its place among the drops of its table, from 1.
    pub number: u64,
    /// The times.
    pub times: TimeRange,
}

/// What tells a row that is written to hidden chunks from the dropped ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The end of those chunks.
    pub before_ns: i64,
    /// The number of their table's last drop.
    pub number: u64,
}

/// Why rows stay that are due to expire.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiryHold {
    /// What they wait for.
    pub reason: String,
    /// Since when they wait.
    pub since_ns: i64,
}

/// A table that a rewrite has replaced, and whose windows stay in downsampled buckets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerTable {
    /// The id under which they are stored.
    pub id: TableId,
    /// The decimal places of each field that it stored as an integer.
    pub scales: BTreeMap<ColumnId, u32>,
    /// The first time of each of those buckets.
    pub(crate) buckets: BTreeSet<i64>,
}

impl ExpiryLedger {
    /// Returns all that holds back expiry: for the policy of a table, or else for the TTL.
    pub fn holds(&self) -> impl Iterator<Item = (Option<TableId>, &ExpiryHold)> {
        let tables = self.tables.keys().copied().map(Some).chain([None]);
        tables.filter_map(|table| Some((table, self.hold(table)?)))
    }

    /// Returns whether nothing is noted.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the entry of a table, if it has one.
    pub fn table(&self, table: TableId) -> Option<&TableExpiry> {
        self.tables.get(&table)
    }

    /// Returns the drops of a table, oldest first.
    pub fn dropped(&self, table: TableId) -> &[DroppedTimes] {
        self.table(table).map_or(&[], |entry| &entry.dropped)
    }

    /// Returns the times at which the TTL or a drop has removed rows of a series table.
    pub fn removed(&self, table: TableId) -> Vec<TimeRange> {
        let of_ttl =
            self.before_ns.map(|end| TimeRange { min: i64::MIN, max: end.saturating_sub(1) });
        self.dropped(table).iter().map(|one| one.times).chain(of_ttl).collect()
    }

    /// Returns the time before which the dropped rows of a table wait to be downsampled.
    pub fn hidden_before(&self, table: TableId) -> Option<i64> {
        self.table(table)?.hidden_before_ns
    }

    /// Returns the stamp that a table gives its late rows now, if it has hidden chunks.
    pub fn stamp(&self, table: TableId) -> Option<Stamp> {
        let number = self.dropped(table).last()?.number;
        Some(Stamp { before_ns: self.hidden_before(table)?, number })
    }

    /// Returns whether the hidden chunks of a table may have rows that are not dropped.
    pub fn has_late_rows(&self, table: TableId) -> bool {
        self.table(table).is_some_and(|entry| entry.has_late_rows)
    }

    /// Returns a range with the times of a table that are sealed, though their rows may exist.
    pub fn sealed_ahead(&self, table: TableId) -> Option<TimeRange> {
        Some(TimeRange { min: i64::MIN, max: self.table(table)?.sealed_ahead_ns? })
    }

    /// Returns what holds back the retention policy of a table, or else the TTL.
    pub fn hold(&self, table: Option<TableId>) -> Option<&ExpiryHold> {
        table.map_or(self.hold.as_ref(), |table| self.table(table)?.hold.as_ref())
    }

    /// Keeps the retention policy of a restored table from running for a while.
    pub fn start_grace(&mut self, table: TableId, until_ns: i64) {
        self.tables.entry(table).or_default().grace_until_ns = Some(until_ns);
    }

    /// Returns the layers in which a table may have state rows within some times, with their times.
    pub fn state_rows(&self, table: TableId, times: TimeRange) -> Vec<(StateLayers, TimeRange)> {
        let all = self.table(table).into_iter().flat_map(|entry| &entry.state_rows);
        all.filter(|(_, own)| !own.intersect(&times).is_empty()).cloned().collect()
    }

    /// Returns whether a table may have state rows.
    pub fn has_state_rows(&self, table: TableId) -> bool {
        self.table(table).is_some_and(|entry| !entry.state_rows.is_empty())
    }

    /// Returns the table under which a bucket has the windows of one, if that is an earlier one.
    pub fn former_table(&self, bucket: &Bucket, table: TableId) -> Option<&FormerTable> {
        bucket.thin.as_ref()?;
        self.table(table)?.former.iter().find(|one| one.buckets.contains(&bucket.times.min))
    }

    /// Returns the rewritten tables whose windows are kept.
    pub fn former_tables(&self) -> impl Iterator<Item = &FormerTable> {
        self.tables.values().flat_map(|entry| &entry.former)
    }

    /// Gives the tables their new ids, and forgets those without one.
    pub(crate) fn renumber(&mut self, ids: &BTreeMap<TableId, TableId>) {
        self.sealed.clear();
        for (id, mut entry) in std::mem::take(&mut self.tables) {
            entry.former.retain_mut(|one| ids.get(&one.id).map(|new| one.id = *new).is_some());
            self.tables.extend(ids.get(&id).map(|new| (*new, entry)));
        }
    }
}

impl TableExpiry {
    pub(crate) fn note_drop(&mut self, times: TimeRange) {
        let number = self.dropped.last().map_or(1, |last| last.number + 1);
        self.has_late_rows &=
            times.min > i64::MIN || Some(times.max.saturating_add(1)) < self.hidden_before_ns;
        self.dropped.retain(|earlier| !times.covers(&earlier.times));
        self.dropped.push(DroppedTimes { number, times });
        // A later number for hidden chunks would drop their late rows.
        let is_apart = |at: &usize| Some(self.dropped[*at].times.min) >= self.hidden_before_ns;
        let apart: Vec<usize> = (0..self.dropped.len()).filter(is_apart).collect();
        if apart.len() > RANGES_MAX {
            let (first, second) = (apart[0], apart[1]);
            self.dropped[second].times =
                self.dropped[second].times.hull(&self.dropped[first].times);
            self.dropped.remove(first);
        }
    }
}

impl Database {
    /// Returns the time from which queries see all stored rows of a series table.
    pub fn visible_from(&self, table: TableId, now_ns: i64) -> i64 {
        self.expired.hidden_before(table).unwrap_or(i64::MIN).max(self.ttl_start(now_ns))
    }

    /// Returns the first time at which they may see any, because late rows count too.
    pub fn first_visible(&self, table: TableId, now_ns: i64) -> i64 {
        match self.expired.has_late_rows(table) {
            true => self.ttl_start(now_ns),
            false => self.visible_from(table, now_ns),
        }
    }

    /// Returns the first time within its TTL and its `MAX_SIZE`.
    pub fn ttl_start(&self, now_ns: i64) -> i64 {
        let by_age = match self.options.ttl {
            Span::Infinite => i64::MIN,
            Span::Ns(ttl) => now_ns.saturating_sub(ttl),
        };
        by_age.max(self.expired.size_horizon_ns.unwrap_or(i64::MIN))
    }

    /// Returns that time, unless nothing has expired or will by its age.
    pub fn first_kept(&self, now_ns: i64) -> Option<i64> {
        Some(self.ttl_start(now_ns)).filter(|first| *first > i64::MIN)
    }

    /// Returns the times that new rows may have.
    pub fn writable_times(&self, now_ns: i64) -> TimeRange {
        let max = self.options.max_future_ns.map_or(i64::MAX, |ns| now_ns.saturating_add(ns));
        TimeRange { min: self.ttl_start(now_ns), max }
    }

    /// Returns whether it has a TTL or a `MAX_SIZE`.
    pub fn expires_rows(&self) -> bool {
        self.options.ttl != Span::Infinite || self.options.max_size_bytes.is_some()
    }

    /// Returns whether something that is kept up to an age may outlive the rows.
    pub fn is_outlived_by(&self, age: Span) -> bool {
        age > self.options.ttl || self.options.max_size_bytes.is_some()
    }

    /// Returns whether the rows of a bucket have expired by `MAX_SIZE`.
    pub fn is_expired_by_size(&self, bucket: &Bucket) -> bool {
        !bucket.holds_tables() && Some(bucket.times.max) < self.expired.size_horizon_ns
    }
}

impl Catalog {
    /// Returns the stamp that a table gives its late rows, if it has hidden chunks.
    pub fn late_stamp(&self, table: TableId) -> Option<Stamp> {
        self.database_by_id(self.table_by_id(table)?.database)?.expired.stamp(table)
    }

    /// Returns the regular Iceberg copies of a database that may keep expired rows.
    pub fn keeping_copies(&self, database: &Database) -> Vec<Arc<Schedule>> {
        let keeps = |schedule: &&Arc<Schedule>| {
            let definition = &schedule.definition;
            // The server writes this text. Without the option, a copy does as in its last run.
            let options = definition.text.rsplit('(').next().unwrap_or_default();
            (definition.kind, definition.database) == (ScheduleKind::Iceberg, Some(database.id))
                && (options.contains("keep_expired = true")
                    || (database.expired.has_keeping_copy && !options.contains("keep_expired")))
        };
        let own = self.schedules_of(database.tenant).filter(keeps);
        own.filter(|one| self.is_active(one)).cloned().collect()
    }

    /// Returns the table under which a bucket has the windows of one, if that is an earlier one.
    pub fn former_table(&self, bucket: &Bucket, table: TableId) -> Option<&FormerTable> {
        bucket.thin.as_ref()?;
        self.database_by_id(bucket.database)?.expired.former_table(bucket, table)
    }

    /// Returns whether a bucket must keep what it stores under the id of a replaced table.
    pub fn keeps_former_table(&self, bucket: &Bucket, id: TableId) -> bool {
        self.database_by_id(bucket.database).is_some_and(|database| {
            let mut all = database.expired.former_tables();
            all.any(|one| one.id == id && one.buckets.contains(&bucket.times.min))
        })
    }
}
