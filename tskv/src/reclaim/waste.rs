//! Estimates how many bytes of a local file are dead.
//!
//! The footer tells what is dropped. Deletes are tried on the keys of some row groups, because the
//! ranges of a row group do not say how its rows are spread.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::TableId;

use super::Urgency;
use crate::compaction::policy::{COLD_BYTES, COLD_SHARE};
use crate::error::Result;
use crate::reader::survivors;
use crate::schemas::TableStatus;
use crate::tombstone::{Masks, Tombstone};
use crate::tsm::{RowGroup, TsmFile};

/// A file of a busy vnode is rewritten once this part of it is dead.
const BUSY_SHARE: u64 = 4;
/// Smaller deletes do not count there, because each rewrite needs a flush.
const BUSY_DELETED_BYTES_MIN: u64 = 1 << 20;
/// The keys of so many row groups of a file are read.
const SAMPLES_MAX: usize = 32;
/// Its multiples spread evenly, and fall in step with no pattern of series and times.
const GOLDEN_FRACTION: f64 = 0.618_034;

/// The size of some pages, and of their dead parts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Waste {
    pub(crate) bytes: u64,
    pub(crate) dropped_bytes: u64,
    pub(crate) deleted_bytes: u64,
}

/// A file, with the status and the deletes of each of its tables.
pub(super) struct FileGauge<'a> {
    file: &'a TsmFile,
    tables: BTreeMap<TableId, (TableStatus, Masks)>,
}

impl Waste {
    pub(super) fn live_bytes(self) -> u64 {
        self.bytes.saturating_sub(self.dropped_bytes + self.deleted_bytes)
    }

    /// Returns the dead bytes if they are worth a rewrite, and otherwise 0.
    pub(super) fn worth_freeing(self, urgency: Urgency) -> u64 {
        let dead = self.dropped_bytes + self.deleted_bytes;
        let is_worth = match urgency {
            Urgency::Busy if dead < BUSY_DELETED_BYTES_MIN => {
                self.dropped_bytes * BUSY_SHARE >= self.bytes
            }
            Urgency::Busy => dead * BUSY_SHARE >= self.bytes,
            Urgency::Idle => {
                dead * COLD_SHARE >= self.bytes
                    || (self.dropped_bytes > 0 && self.bytes <= COLD_BYTES)
            }
            Urgency::Demanded => true,
        };
        if is_worth { dead } else { 0 }
    }
}

impl<'a> FileGauge<'a> {
    pub(super) fn new<'t>(
        file: &'a TsmFile,
        tombstones: impl Iterator<Item = &'t Arc<Tombstone>>,
        status: impl Fn(TableId) -> TableStatus,
    ) -> Self {
        let mut deletes: BTreeMap<TableId, Vec<_>> = BTreeMap::new();
        for one in tombstones.filter(|one| one.fill().is_none()) {
            deletes.entry(one.table).or_default().push(Arc::clone(one));
        }
        let tables = file.tables().map(|(table, _)| {
            (table, (status(table), deletes.remove(&table).unwrap_or_default().into()))
        });
        Self { file, tables: tables.collect() }
    }

    pub(super) fn waste(&self) -> Result<Waste> {
        if self.file.is_thin() {
            let is_dirty = self.tables.values().any(|(status, deletes)| {
                matches!(status, TableStatus::Dropped { .. })
                    || deletes.iter().any(|one| self.file.touched_by(one))
            });
            let bytes = self.file.bytes();
            return Ok(Waste {
                bytes,
                dropped_bytes: 0,
                deleted_bytes: bytes * u64::from(is_dirty),
            });
        }
        let (mut waste, mut touched, mut touched_bytes) = (Waste::default(), Vec::new(), 0);
        for group in self.file.groups() {
            let (bytes, wanted) = (group.bytes(), self.wanted_bytes(group));
            waste.bytes += bytes;
            waste.dropped_bytes += bytes - wanted;
            if wanted > 0 && self.is_touched(group) {
                touched_bytes += wanted;
                touched.push((touched_bytes, group));
            }
        }
        if touched.len() <= SAMPLES_MAX {
            for (_, group) in touched {
                waste.deleted_bytes += self.deleted_part(group, self.wanted_bytes(group))?;
            }
            return Ok(waste);
        }
        for sample in 0..SAMPLES_MAX {
            let byte = ((sample as f64 * GOLDEN_FRACTION).fract() * touched_bytes as f64) as u64;
            let (_, group) = touched[touched.partition_point(|(end, _)| *end < byte)];
            waste.deleted_bytes += self.deleted_part(group, touched_bytes / SAMPLES_MAX as u64)?;
        }
        Ok(waste)
    }

    /// Returns the first row group of the longest tail whose live rows fit, or else the last one.
    pub(super) fn tail_within(&self, room_bytes: u64) -> Result<usize> {
        if self.file.bytes() <= room_bytes {
            return Ok(0);
        }
        let (groups, mut live) = (self.file.groups(), 0);
        for (number, group) in groups.iter().enumerate().rev() {
            let wanted = self.wanted_bytes(group);
            live += wanted - self.deleted_part(group, wanted)?;
            if live > room_bytes {
                return Ok((number + 1).min(groups.len() - 1));
            }
        }
        Ok(0)
    }

    fn wanted_bytes(&self, group: &RowGroup) -> u64 {
        group.wanted_bytes(&self.tables[&group.table].0)
    }

    fn is_touched(&self, group: &RowGroup) -> bool {
        self.tables[&group.table].1.iter().any(|one| one.touches(group.series, &group.times))
    }

    /// Returns the part of `bytes` that corresponds to the deleted rows of a row group.
    fn deleted_part(&self, group: &RowGroup, bytes: u64) -> Result<u64> {
        if bytes == 0 || !self.is_touched(group) {
            return Ok(0);
        }
        let keys = self.file.read(group, &[])?;
        let Some(left) = survivors(&keys, &self.tables[&group.table].1) else { return Ok(0) };
        Ok((bytes * (keys.rows() - left.rows()) as u64).div_ceil(keys.rows() as u64))
    }
}
