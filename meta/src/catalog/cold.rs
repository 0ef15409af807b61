//! Cold storage in the catalog: the options of a database, and a row for each base.
//! Invariant: the row exists before the first object of its base, and until the last one is removed.

use std::sync::Arc;

use imbl::ordmap::DiffItem;
use model::{BaseId, ReplicaSetId};
use serde::{Deserialize, Serialize};

use super::{Bucket, Catalog};

/// When and where the buckets of a database become cold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdOptions {
    /// How long after its end a bucket moves; `None`: all rows are on the disks.
    pub after_ns: Option<i64>,
    /// The name of a store in the settings.
    pub store: Option<String>,
}

/// A TSM file in an object store, which the replicas of one set share.
// FORMAT: docs/formats/cold.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// Its id.
    pub id: BaseId,
    /// Its replica set, which may have been dropped; `None` until its restore commits.
    pub set: Option<ReplicaSetId>,
    /// The name of its store.
    pub store: String,
    /// The directory of its objects, which no other base has.
    pub prefix: String,
    /// Where it is in its life.
    pub state: BaseState,
    /// When it got there.
    pub since_ns: i64,
    /// Counts the changes of its state, so that a decision about an earlier one has no effect.
    pub step: u32,
    /// Known once all objects are written and verified.
    pub contents: Option<BaseContents>,
}

/// The states of a base, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BaseState {
    /// Its objects are being written.
    Sending,
    /// Replicas adopt it.
    Current,
    /// It is not wanted any more, but replicas may still use it.
    Retired,
    /// No replica was found to use it, and none may begin to.
    Unused,
    /// Its objects are being removed.
    Removing,
}

/// What a base holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaseContents {
    /// The size of its TSM file.
    pub bytes: u64,
    /// The size of its stub.
    pub stub_bytes: u64,
    /// The first and the last log index at which its set had these rows; `None` after a restore.
    pub indexes: Option<(u64, u64)>,
}

impl ColdOptions {
    /// Returns whether nothing was set.
    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the store of a bucket and the time from which it belongs there, if it ever does.
    pub fn due(&self, bucket: &Bucket) -> Option<(&str, i64)> {
        let due = (self.store.as_deref()?, bucket.times.max.saturating_add(self.after_ns?));
        (!bucket.holds_tables() && bucket.thin.is_none()).then_some(due)
    }
}

impl Base {
    /// Returns the size of all its objects, or 0 if it was never finished.
    pub fn stored_bytes(&self) -> u64 {
        self.contents.map_or(0, |one| one.bytes + one.stub_bytes)
    }
}

impl BaseState {
    /// Returns the word that people read.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sending => "sending",
            Self::Current => "cold",
            Self::Retired => "retired",
            Self::Unused => "unused",
            Self::Removing => "removing",
        }
    }
}

impl Catalog {
    /// Returns all bases, oldest first.
    pub fn bases(&self) -> impl Iterator<Item = &Arc<Base>> {
        self.bases.values()
    }

    /// Returns the bases that another catalog has added, changed or removed. It visits no other.
    pub fn bases_changed_in(&self, other: &Self) -> Vec<BaseId> {
        let ids = self.bases.diff(&other.bases).map(|item| match item {
            DiffItem::Add(id, _) | DiffItem::Remove(id, _) => *id,
            DiffItem::Update { new: (id, _), .. } => *id,
        });
        ids.collect()
    }

    /// Returns a base by id.
    pub fn base(&self, id: BaseId) -> Option<&Arc<Base>> {
        self.bases.get(&id)
    }

    /// Returns the bases of a replica set, oldest first.
    pub fn bases_of(&self, set: ReplicaSetId) -> impl Iterator<Item = &Arc<Base>> {
        let ids = self.set_bases.range((set, BaseId(0))..=(set, BaseId(u32::MAX)));
        ids.filter_map(|(_, id)| self.bases.get(id))
    }

    /// Returns the base that the replicas of a set should use.
    pub fn current_base(&self, set: ReplicaSetId) -> Option<&Arc<Base>> {
        self.bases_of(set).find(|base| base.state == BaseState::Current)
    }

    /// Returns whether a replica may begin to use a base. A missing row means that it was removed,
    /// unless this catalog is too old to know it or was restored from a dump.
    pub fn admits_base(&self, id: BaseId) -> bool {
        match self.base(id) {
            Some(base) => !matches!(base.state, BaseState::Unused | BaseState::Removing),
            None => id.0 > self.counters.base || self.counters.vnodes_skipped.is_some(),
        }
    }

    pub(super) fn put_base(&mut self, base: Base) {
        self.set_bases.extend(base.set.map(|set| (set, base.id)));
        self.bases.insert(base.id, Arc::new(base));
    }

    pub(super) fn delete_base(&mut self, id: BaseId) {
        if let Some(set) = self.bases.remove(&id).and_then(|base| base.set) {
            self.set_bases.remove(&(set, id));
        }
    }
}
