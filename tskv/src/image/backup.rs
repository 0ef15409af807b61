//! Images for backups: one that is pinned at an exact place of the log, and a new vnode made of a stored one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use model::{ColumnId, SeriesKey, TableId};
use rowstore::Snapshot;

use super::{
    ImageFile, Manifest, PIECE_BYTES_MAX, decode, encode, files_of, load_uncached, paths_of,
};
use crate::cold::Check;
use crate::disk::Disk;
use crate::error::{Context, Error, Result};
use crate::index::{SegmentKeys, SeriesCache, SeriesIndex, segment_path, write_segment};
use crate::summary::{self, Summary, VersionEdit};
use crate::tombstone::{self, Tombstone};
use crate::tsm::stub::Content;
use crate::version::{Lineage, file_path, remove_orphans, row_file_path, tombstone_path};
use crate::vnode::Vnode;
use crate::{rows, tsm};

/// The most series whose keys are in memory while they are renumbered.
const SEGMENT_SERIES_MAX: usize = 1 << 17;

/// The new ids of tables, in the order of the old ones. Rows of tables that it lacks are left out.
pub type TableIds = BTreeMap<TableId, TableId>;

/// The files of an image, readable as long as this exists.
#[derive(Debug)]
pub struct PinnedFiles {
    /// Names the files; it has no sessions and no Raft state.
    pub manifest: Bytes,
    /// The log index that it stands for.
    pub applied: u64,
    /// Whether a transaction was prepared there.
    pub has_prepared: bool,
    folder: PathBuf,
    /// A stub reads as its base, so a backup needs no cold store.
    files: Vec<(u64, Content)>,
    _lineage: Lineage,
}

/// A folder in which the files of an image become a vnode.
#[derive(Clone, Debug)]
pub struct StagedImage {
    /// Where it is.
    pub disk: Arc<dyn Disk>,
    /// The folder.
    pub folder: PathBuf,
}

/// Returns the number and the size in bytes of each file of a manifest.
///
/// # Errors
/// Bytes that are no manifest.
pub fn image_files(manifest: &[u8]) -> Result<Vec<(u64, u64)>> {
    let manifest = decode(manifest).map_err(Error::Command)?;
    Ok(manifest.files.iter().map(|file| (file.number, file.bytes)).collect())
}

/// Returns the number of the TSM file of a manifest that a stub may stand for.
pub fn first_tsm_file(manifest: &[u8]) -> Option<u64> {
    let whole = decode(manifest).ok()?.whole;
    whole.files.first().filter(|_| whole.closed.is_none()).map(|entry| entry.number)
}

/// Returns the manifest of the same files, for a vnode that takes rows of any time.
pub fn reopened(manifest: &[u8]) -> Result<Bytes> {
    let mut manifest = decode(manifest).map_err(Error::Command)?;
    manifest.whole.until = None;
    Ok(encode(&manifest))
}

impl Vnode {
    /// Flushes and pins all files. Nothing that is applied after `frozen` was called is in them. Blocks on the disk.
    ///
    /// # Errors
    /// What the disk says. After a failed flush all later ones fail too.
    pub fn flush_and_pin(&self, frozen: impl FnOnce()) -> Result<PinnedFiles> {
        let mut summary = self.summary.lock();
        let flushed = self.flush_into(&mut summary, frozen);
        flushed.inspect_err(|_| self.state.lock().is_halfway = true)?;
        let mut whole = summary.whole().clone();
        // They mean nothing in another replica set.
        (whole.raft_state, whole.sessions, whole.catalog_version, whole.changed) =
            Default::default();
        (whole.records, whole.history) = (None, None);
        let has_prepared = !std::mem::take(&mut whole.prepared).is_empty();
        let (mut named, mut files) = (Vec::new(), Vec::new());
        for (kind, number) in files_of(&whole) {
            let path = kind.path(&self.folder, number);
            let file = Content::open(&*self.disk, &path, &self.bases)?;
            named.push(ImageFile { kind, number, bytes: file.whole_bytes });
            files.push((number, file));
        }
        let (applied, folder) = (whole.applied, self.folder.clone());
        let manifest = encode(&Manifest { origin: self.id().0, whole, files: named });
        let lineage = self.state.lock().version.lineage.clone();
        Ok(PinnedFiles { manifest, applied, has_prepared, folder, files, _lineage: lineage })
    }
}

impl PinnedFiles {
    /// Reads a piece of a file, of [`PIECE_BYTES_MAX`] at most. Blocks on the disk.
    ///
    /// # Errors
    /// A file that the image lacks; what the disk says.
    pub fn read(&self, number: u64, offset: u64, len: u32) -> Result<Bytes> {
        let found = self.files.iter().find(|(known, _)| *known == number);
        let (_, file) = found.ok_or_else(|| Error::Stopped(format!("no file {number}")))?;
        let len = len.min(PIECE_BYTES_MAX) as usize;
        Ok(file.read(&self.folder, offset, len, Check::ByReader)?.into())
    }
}

impl StagedImage {
    /// Writes a piece of a file; pieces come in any order. Blocks on the disk.
    ///
    /// # Errors
    /// What the disk says.
    pub fn write(&self, number: u64, offset: u64, bytes: &[u8]) -> Result<()> {
        let (folder, path) = (self.folder.join("incoming"), self.incoming(number));
        let file = self.disk.open(&path).or_else(|_| {
            self.disk.make_folders(&folder)?;
            // Another piece may have created it meanwhile.
            self.disk.create(&path).or_else(|error| self.disk.open(&path).or(Err(error)))
        });
        file.context("create", &path)?.write_at(offset, bytes).context("write", &path)
    }

    /// Makes the folder a durable vnode. `raft_state` gets the log index that the image stands for. Blocks on the disk.
    ///
    /// # Errors
    /// A file that is missing or damaged; what the disk says.
    pub fn finish(
        &self,
        manifest: &[u8],
        ids: Option<&TableIds>,
        raft_state: impl FnOnce(u64) -> Bytes,
    ) -> Result<()> {
        let Manifest { mut whole, files, .. } = decode(manifest).map_err(Error::Command)?;
        let folders = ["tsm", "index"].map(|part| self.folder.join(part));
        for folder in &folders {
            self.disk.make_folders(folder).context("make", folder)?;
        }
        for ImageFile { kind, number, .. } in files {
            let from = self.incoming(number);
            self.disk.open(&from).and_then(|file| file.sync()).context("sync", &from)?;
            self.disk.rename(&from, &kind.path(&self.folder, number)).context("rename", &from)?;
        }
        let cache = Arc::new(SeriesCache::new(0));
        if let Some(ids) = ids {
            self.renumber_series(&mut whole, ids, &cache)?;
            self.renumber_files(&mut whole, ids)?;
        }
        for folder in &folders {
            remove_orphans(&*self.disk, folder, &paths_of(&self.folder, &whole))?;
            self.disk.sync_folder(folder).context("sync", folder)?;
        }
        load_uncached(&*self.disk, &self.folder, &whole)?;
        whole.raft_state = raft_state(whole.applied);
        Summary::open(Arc::clone(&self.disk), &self.folder.join(summary::NAME))?.append(whole)
    }

    fn incoming(&self, number: u64) -> PathBuf {
        self.folder.join("incoming").join(format!("{number:016x}"))
    }

    /// Hands out a file number, and returns it with its path.
    fn new_file(&self, whole: &mut VersionEdit, path: fn(&Path, u64) -> PathBuf) -> (u64, PathBuf) {
        let number = whole.next_file;
        whole.next_file = number.saturating_add(1);
        (number, path(&self.folder, number))
    }

    /// Each series keeps its id. Those of dropped tables get keys of table 0, which nobody reads.
    fn renumber_series(
        &self,
        whole: &mut VersionEdit,
        ids: &TableIds,
        cache: &Arc<SeriesCache>,
    ) -> Result<()> {
        let segments = std::mem::take(&mut whole.segments);
        let index = SeriesIndex::open(&*self.disk, &self.folder, &segments, Arc::clone(cache))?;
        let renumbered = |(series, key): (&u32, Arc<[u8]>)| -> Arc<[u8]> {
            let parts = key.split_first_chunk();
            match parts
                .and_then(|(id, tags)| Some((ids.get(&TableId(u32::from_le_bytes(*id)))?, tags)))
            {
                Some((table, tags)) => [&table.0.to_le_bytes(), tags].concat().into(),
                None if key.is_empty() => key,
                None => {
                    let unique = series.to_string();
                    let tags = [(ColumnId(1), Some(unique.as_str()))].into_iter();
                    SeriesKey::encode(TableId(0), tags).as_bytes().into()
                }
            }
        };
        let mut retired = index.retired().as_ref().clone();
        for first in (0..index.len() as u32).step_by(SEGMENT_SERIES_MAX) {
            let series: Vec<u32> = (first..index.len() as u32).take(SEGMENT_SERIES_MAX).collect();
            let keys: Vec<_> = series.iter().zip(index.keys(&series)?).map(renumbered).collect();
            let (number, path) = self.new_file(whole, segment_path);
            let retired = std::mem::take(&mut retired);
            write_segment(&self.disk, &path, &SegmentKeys { first, keys, retired })?;
            whole.segments.push(number);
        }
        Ok(())
    }

    fn renumber_files(&self, whole: &mut VersionEdit, ids: &TableIds) -> Result<()> {
        let disk = &*self.disk;
        if let Some(kept) = whole.closed.as_mut().map(Arc::make_mut) {
            kept.sets.retain_mut(|(table, _)| ids.get(table).map(|id| *table = *id).is_some());
        }
        for entry in std::mem::take(&mut whole.files) {
            if tsm::renumber(disk, &file_path(&self.folder, entry.number), ids)? {
                whole.files.push(entry);
            }
        }
        for old in std::mem::take(&mut whole.tombstones) {
            let read = tombstone::read(disk, &tombstone_path(&self.folder, old))?;
            let renumbered = |one: &Arc<Tombstone>| {
                Some(Tombstone { table: *ids.get(&one.table)?, ..Tombstone::clone(one) })
            };
            let kept: Vec<Tombstone> = read.iter().filter_map(renumbered).collect();
            if !kept.is_empty() {
                let (number, path) = self.new_file(whole, tombstone_path);
                tombstone::write(disk, &path, &kept)?;
                whole.tombstones.push(number);
            }
        }
        if !whole.row_files.is_empty() {
            let old = rows::files::load(disk, &self.folder, &whole.row_files)?;
            let (number, path) = self.new_file(whole, row_file_path);
            let map = Snapshot::new(rows::files::open_files(&old), []);
            let has_keys = map.write_renumbered((disk, &path), ids)?;
            whole.row_files = Vec::from_iter(has_keys.then_some(number));
        }
        Ok(())
    }
}
