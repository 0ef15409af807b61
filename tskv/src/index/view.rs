//! The series that one scan sees: those of the index, and those that only its transaction's held changes have.
//!
//! Held series get the ids that follow the index. The index may give the same ids to other series meanwhile; those have
//! no rows in what the scan pinned before, and the view hides them.

use std::sync::Arc;

use model::TableId;

use super::fresh::FreshSeries;
use super::{LiveSeries, Postings, Salt, SeriesFilter, SeriesIndex};
use crate::error::{Error, Result};

#[derive(Debug)]
pub(crate) struct SeriesView {
    index: Arc<SeriesIndex>,
    held: FreshSeries,
    /// The salt of the index when the rows were pinned.
    salt: Salt,
}

impl SeriesView {
    /// Must be called after the rows are pinned.
    pub(crate) fn new(index: &Arc<SeriesIndex>, salt: Salt) -> Self {
        let end = index.parts.read().fresh.end();
        Self { index: Arc::clone(index), held: FreshSeries::new(end), salt }
    }

    pub(crate) fn salt(&self) -> Salt {
        self.index.salt()
    }

    /// Returns whether ids mean the same to other scans, so that they can share a cache.
    pub(crate) fn is_shared(&self) -> bool {
        self.held.keys().is_empty()
    }

    /// Returns the ids of keys, giving temporary ones to new keys.
    pub(crate) fn give_ids(&mut self, keys: &[Box<[u8]>]) -> Result<Vec<u32>> {
        let first = self.held.first();
        let ids = keys.iter().zip(self.index.find(keys)?).map(|(key, found)| {
            found
                .filter(|id| *id < first)
                .unwrap_or_else(|| self.held.give_id(key, &Postings::default()).0)
        });
        Ok(ids.collect())
    }

    /// Returns the series of a table that a filter keeps, in order of id.
    pub(crate) fn matching(
        &self,
        table: TableId,
        filter: &SeriesFilter,
        live: LiveSeries<'_, '_>,
    ) -> Result<Vec<u32>> {
        let mut ids = self.index.matching_among(table, filter, live)?;
        ids.truncate(ids.partition_point(|id| *id < self.held.first()));
        ids.extend(self.held.matching(table, filter, live));
        self.check_not_replaced().map(|()| ids)
    }

    /// Returns the keys of ascending ids.
    pub(crate) fn keys(&self, ids: &[u32]) -> Result<Vec<Arc<[u8]>>> {
        let first = self.held.first();
        let (stored, held) = ids.split_at(ids.partition_point(|id| *id < first));
        let mut keys = self.index.keys(stored)?;
        keys.extend(held.iter().map(|id| Arc::clone(&self.held.keys()[(id - first) as usize])));
        self.check_not_replaced().map(|()| keys)
    }

    /// The index of another replica may have removed series that have pinned rows.
    fn check_not_replaced(&self) -> Result<()> {
        let parts = self.index.parts.read();
        if parts.salt != self.salt && !parts.retired.is_empty() {
            return Err(Error::Stopped("the replica was rebuilt during the scan".to_owned()));
        }
        Ok(())
    }
}
