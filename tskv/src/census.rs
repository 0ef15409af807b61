//! Measures each table of a vnode, open or not: rows, series, bytes and times.
//!
//! It reads directories of files and a bounded number of blocks, and nothing of a cold store. A row
//! that was written again counts twice until a compaction merges both.
//! Invariant: each file is divided whole among its tables, so their bytes add up to those on disk.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use model::ordinary::SpaceId;
use model::{ColumnId, TableId, TimeRange};
use runs::Run;
use serde::{Deserialize, Serialize};

use crate::disk::Disk;
use crate::error::Result;
use crate::index::SeriesIndex;
use crate::reader::survivors;
use crate::snapshot::Sources;
use crate::tombstone::Masks;
use crate::tsm::TsmFile;
use crate::vnode::Vnode;
use crate::{image, inspect, rows};

/// Deletes are tried on so many row groups of a table in one file. The others count whole.
const GROUPS_READ_MAX: usize = 64;

/// The sizes in a vnode. An ordinary table has one for each of its spaces.
pub type VnodeCensus = HashMap<(TableId, Option<SpaceId>), TableSize>;

/// The size of a table, or of a part of it.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableSize {
    /// An estimate of its rows.
    pub rows_count: u64,
    /// Its series.
    pub series_count: u64,
    /// Its share of the local files of rows.
    pub data_bytes: u64,
    /// Its share of the indexes.
    pub index_bytes: u64,
    /// Its share of the files in cold stores.
    pub cold_bytes: u64,
    /// The size of its rows that no file has yet.
    pub memory_bytes: u64,
    /// The times of its first and last row.
    pub times: Option<TimeRange>,
    /// The most values that each tag has in one part of an index.
    pub tag_values: BTreeMap<ColumnId, u64>,
}

impl TableSize {
    /// Adds another part of the table.
    pub fn add(&mut self, other: &Self) {
        self.combine(other, u64::saturating_add);
    }

    /// Takes the larger of each number, as for two replicas of the same rows.
    pub fn widen(&mut self, other: &Self) {
        self.combine(other, u64::max);
    }

    /// Returns the bytes of its rows, wherever they are.
    pub fn rows_bytes(&self) -> u64 {
        self.data_bytes + self.cold_bytes + self.memory_bytes
    }

    /// Returns the bytes of its rows and indexes, wherever they are.
    pub fn total_bytes(&self) -> u64 {
        self.rows_bytes() + self.index_bytes
    }

    /// Returns its bytes in data directories.
    pub fn disk_bytes(&self) -> u64 {
        self.data_bytes + self.index_bytes
    }

    fn combine(&mut self, other: &Self, both: fn(u64, u64) -> u64) {
        self.rows_count = both(self.rows_count, other.rows_count);
        self.series_count = both(self.series_count, other.series_count);
        self.data_bytes = both(self.data_bytes, other.data_bytes);
        self.index_bytes = both(self.index_bytes, other.index_bytes);
        self.cold_bytes = both(self.cold_bytes, other.cold_bytes);
        self.memory_bytes = both(self.memory_bytes, other.memory_bytes);
        other.times.iter().for_each(|times| self.add_rows(0, *times));
        for (tag, count) in &other.tag_values {
            let most = self.tag_values.entry(*tag).or_default();
            *most = (*most).max(*count);
        }
    }

    fn add_rows(&mut self, count: u64, times: TimeRange) {
        self.rows_count += count;
        self.times = Some(self.times.map_or(times, |own| own.hull(&times)));
    }

    fn add_survivors(&mut self, keys: &Run, masks: &Masks) {
        let left = survivors(keys, masks);
        let left = left.as_ref().unwrap_or(keys);
        if left.rows() > 0 {
            self.add_rows(left.rows() as u64, left.place().times);
        }
    }

    fn add_file(&mut self, file: &TsmFile, table: TableId, masks: &Masks) -> Result<()> {
        if file.is_thin() {
            file.layers(table).iter().for_each(|layer| self.add_rows(0, layer.times));
        }
        let mut reads_left = if file.content.base().is_some() { 0 } else { GROUPS_READ_MAX };
        for group in &file.groups()[file.groups_of(table)] {
            if masks.iter().any(|one| one.covers(group.times)) {
                continue;
            }
            if reads_left > 0 && masks.iter().any(|one| one.touches(group.series, &group.times)) {
                reads_left -= 1;
                self.add_survivors(&file.read(group, &[])?, masks);
            } else {
                self.add_rows(group.rows.into(), group.times);
            }
        }
        Ok(())
    }
}

/// Measures an open vnode. Blocks on the disk.
pub fn of_vnode(vnode: &Vnode) -> Result<VnodeCensus> {
    let (sources, map) = {
        let state = vnode.state.lock();
        (Sources::of(&state), state.pin_rows())
    };
    vnode.damage.note(measure(&sources, &map, &vnode.series))
}

/// Measures the files of a vnode that is not open. Also returns the last log index that they hold.
pub fn of_directory(disk: &dyn Disk, directory: &Path) -> Result<(VnodeCensus, u64)> {
    let whole = inspect::whole(disk, directory)?;
    let (version, index) = image::load_uncached(disk, directory, &whole)?;
    let map = rowstore::Snapshot::new(rows::files::open_files(&version.row_files), []);
    Ok((measure(&Sources::of_files(version), &map, &index)?, whole.applied))
}

/// Returns the part of some bytes that corresponds to a weight.
pub(crate) fn share(bytes: u64, weight: u64, total_weight: u64) -> u64 {
    (u128::from(bytes) * u128::from(weight) / u128::from(total_weight.max(1))) as u64
}

fn measure(
    sources: &Sources,
    map: &rowstore::Snapshot,
    index: &SeriesIndex,
) -> Result<VnodeCensus> {
    let mut census = VnodeCensus::new();
    for (table, size) in index.sizes()? {
        census.entry((table, None)).or_default().add(&size);
    }
    for table in sources.tables() {
        let (pinned, size) = (sources.pin(table), census.entry((table, None)).or_default());
        for one in &pinned.version.files {
            size.add_file(&one.file, table, &pinned.file_masks(&one.entry, table))?;
        }
        for one in &pinned.runs {
            size.memory_bytes += one.run.bytes() as u64;
            match pinned.run_masks(one.order) {
                masks if masks.is_empty() => size.add_rows(one.run.rows() as u64, one.extent.times),
                masks => size.add_survivors(&one.run.keys(0..one.run.rows()), &masks),
            }
        }
    }
    for file in sources.version.files.iter().map(|one| &one.file) {
        let weights: Vec<_> = file.tables().map(|(id, _)| (id, file.bytes_of_table(id))).collect();
        let total = weights.iter().map(|(_, weight)| weight).sum();
        let cold_bytes = file.content.base().map_or(0, |_| file.content.whole_bytes);
        for (table, weight) in weights {
            let size = census.entry((table, None)).or_default();
            size.data_bytes += share(file.bytes(), weight, total);
            size.cold_bytes += share(cold_bytes, weight, total);
        }
    }
    for (space, totals) in map.totals()? {
        let size = census.entry((space.table, Some(space.space))).or_default();
        (size.rows_count, size.memory_bytes) = (totals.keys_count, totals.memory_bytes);
    }
    for (_, file) in &sources.version.row_files {
        let weights: Vec<_> = file.spaces().iter().map(|one| file.stored_bytes(one)).collect();
        let total = weights.iter().sum();
        for (one, weight) in file.spaces().iter().zip(weights) {
            let size = census.entry((one.space.table, Some(one.space.space))).or_default();
            size.data_bytes += share(file.bytes(), weight, total);
        }
    }
    Ok(census)
}
