//! A vnode's part in cold storage. The store and the order of the steps are in the crate `cold`.
//!
//! Each replica makes a *cut*: its files, with the log indexes between which its rows were exactly
//! theirs. One replica writes its cut as a *base*. Any cut that shares an index with it has the same
//! rows under the same series ids, so a stub of the base can replace its files as a compaction would.
//! Invariant: a stub is the first file of its version.

use std::fmt::Debug;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use model::BaseId;
use serde::{Deserialize, Serialize};

use crate::compaction::TOMBSTONES_MAX;
use crate::compaction::policy::LEVEL_MAX;
use crate::disk::{Disk, DiskFile, parent};
use crate::error::{Context, Error, Result};
use crate::history::History;
use crate::summary::FileEntry;
use crate::tsm::{self, Effort, TsmFile, TsmWriter, stub};
use crate::version::{Version, VersionFile, file_path};
use crate::{CompactionRequest, TableIds, Vnode};

/// The size of the objects of a base.
pub const CHUNK_BYTES: u64 = 8 << 20;
/// The size of the ranges that are fetched, checked and cached.
pub const BLOCK_BYTES: u64 = 1 << 20;

/// Where a base lies, and the checksums of its bytes.
#[derive(Clone, Debug)]
pub struct BaseMap {
    /// Its row in the catalog.
    pub id: BaseId,
    /// The name of its store.
    pub store: String,
    /// The directory of its objects there.
    pub prefix: String,
    /// Its size.
    pub bytes: u64,
    /// The SHA-256 of each chunk.
    pub chunks: Vec<[u8; 32]>,
    /// The CRC-32 of each block.
    pub blocks: Vec<u32>,
}

/// The way to the stores, if the process has one.
pub type Bases = Option<Arc<dyn BaseSource>>;

/// Opens bases.
pub trait BaseSource: Debug + Send + Sync {
    /// Returns a reader without any request. The base is in use as long as the reader exists.
    fn open(self: Arc<Self>, map: BaseMap) -> Arc<dyn BaseReader>;
}

/// Reads one base.
pub trait BaseReader: Debug + Send + Sync {
    /// Returns some of its bytes. Blocks on the store.
    fn read(&self, range: Range<u64>, check: Check) -> Result<Vec<u8>>;
    /// Fails if no further replica may begin to use it.
    fn admit(&self) -> Result<()>;
}

/// Who checks bytes that come from the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// The caller has a checksum of its own.
    ByCaller,
    /// The reader checks whole blocks, and fetches damaged ones again.
    ByReader,
}

/// The files of a vnode at one moment. Compaction leaves them alone while this exists.
#[derive(Debug)]
pub struct Cut {
    /// What they hold.
    pub report: CutReport,
    files: Vec<FileEntry>,
}

/// What the files of a cut hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutReport {
    /// No row has changed after this log index,
    pub first_index: u64,
    /// up to this one.
    pub last_index: u64,
    /// The base that they build on.
    pub base: Option<BaseId>,
    /// The size of that base.
    pub base_bytes: u64,
    /// The size of the other files.
    pub local_bytes: u64,
    /// Whether they are at most one local file, which can be sent as it is.
    pub is_compacted: bool,
    /// Whether they still hold rows that were deleted, or those of a dropped table.
    pub has_erased_rows: bool,
    /// Whether the base lacks window states or an index, or lies under many tombstones.
    pub is_outdated: bool,
}

/// A verified TSM file that is to become a base. It stays readable when its name is removed.
#[derive(Debug)]
pub struct BaseFile(Arc<TsmFile>);

impl CutReport {
    /// Returns whether it has the rows that its replica set had from one log index to another.
    pub fn meets(&self, first_index: u64, last_index: u64) -> bool {
        self.first_index.max(first_index) <= self.last_index.min(last_index)
    }
}

impl Cut {
    /// Returns the part of a version that it stands for, unless its files are gone.
    fn within(&self, version: &Version) -> Option<Version> {
        let mut part = version.clone();
        part.files.truncate(self.files.len());
        part.tombstones.retain(|(_, one)| one.index <= self.report.last_index);
        let is_whole = part.files.iter().map(|one| &one.entry).eq(&self.files);
        (is_whole && part.closed.is_none()).then_some(part)
    }
}

impl BaseFile {
    /// Opens a file of a backup, under other ids of tables if they are given. Returns `None` if no
    /// table is left. Blocks on the disk.
    pub fn restored(disk: &dyn Disk, path: &Path, ids: Option<&TableIds>) -> Result<Option<Self>> {
        if let Some(ids) = ids
            && !tsm::renumber(disk, path, ids)?
        {
            return Ok(None);
        }
        let file = TsmFile::open(disk, path)?;
        file.verify().map(|()| Some(Self(Arc::new(file))))
    }

    /// Returns its size.
    pub fn bytes(&self) -> u64 {
        self.0.content.whole_bytes
    }

    /// Reads some of its bytes. Blocks on the disk.
    pub fn read(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        self.0.content.read(self.0.path(), offset, len, Check::ByReader)
    }

    /// Writes its stub to an empty file, and returns the size. Blocks on the disk.
    pub fn write_stub(&self, map: &BaseMap, to: &dyn DiskFile) -> Result<u64> {
        let (parts, mut crc) = (self.0.stub_parts()?, crc32fast::Hasher::new());
        let write =
            |at, bytes: &[u8]| to.write_at(at, bytes).context("write the stub of", self.0.path());
        let mut end = stub::encode_head(map, &parts, 0).len() as u64;
        for (offset, len) in parts.iter().cloned().flat_map(stub::pieces) {
            let piece = self.read(offset, len)?;
            crc.update(&piece);
            write(end, &piece)?;
            end += len as u64;
        }
        write(0, &stub::encode_head(map, &parts, crc.finalize())).map(|()| end)
    }
}

impl Vnode {
    /// Makes a cut of what is flushed. It waits for a running compaction.
    pub fn cut(&self) -> Result<Arc<Cut>> {
        let _no_compaction = self.compacting.lock();
        let (version, [first_index, last_index]) = self.durable_version()?;
        let (stubs, local): (Vec<_>, Vec<_>) =
            version.files.iter().partition(|one| one.file.content.base().is_some());
        let report = CutReport {
            first_index,
            last_index,
            base: stubs.first().and_then(|one| one.file.content.base()),
            base_bytes: stubs.iter().map(|one| one.file.content.whole_bytes).sum(),
            local_bytes: local.iter().map(|one| one.file.bytes()).sum(),
            // Window sets may stand under a retired series, which other replicas have removed.
            is_compacted: stubs.is_empty()
                && !self.series.stores_retired()
                && self.pick_among(&version, CompactionRequest::Whole).is_none(),
            has_erased_rows: !version.tombstones.is_empty() || self.holds_dropped(&version),
            is_outdated: version.tombstones.len() >= TOMBSTONES_MAX
                || stubs
                    .iter()
                    .any(|one| self.has_other_states(&one.file) || self.lacks_index(&one.file)),
        };
        let cut =
            Arc::new(Cut { report, files: version.files.iter().map(|one| one.entry).collect() });
        *self.cut.lock() = Arc::downgrade(&cut);
        Ok(cut)
    }

    /// Returns the base that the vnode builds on, and would after a power cut. Blocks on the disk.
    pub fn base(&self) -> Result<Option<BaseId>> {
        Ok(self.durable_version()?.0.files.iter().find_map(|one| one.file.content.base()))
    }

    /// Returns the rows of a cut as one file, or `None` if there are none. The vnode stays as it is.
    /// Blocks on the disk and the store.
    pub fn write_base(&self, cut: &Cut, stop: &AtomicBool) -> Result<Option<BaseFile>> {
        let _only = self.compacting.lock();
        let part = cut.within(&self.state.lock().version).ok_or_else(given_up)?;
        let merged = if cut.report.is_compacted {
            part.files.first().cloned()
        } else {
            let entry = self.entry_of(cut);
            let written = self.write_merged(part, entry, stop);
            self.discard(&file_path(&self.folder, entry.number));
            self.damage.note(written)?.ok_or_else(given_up)?
        };
        merged
            .map(|one| self.damage.note(one.file.verify()).map(|()| BaseFile(one.file)))
            .transpose()
    }

    /// Like [`Self::write_base`], but writes to an empty file that takes no space on the disk.
    pub fn stream_base(
        &self,
        cut: &Cut,
        to: Arc<dyn DiskFile>,
        stop: &AtomicBool,
    ) -> Result<Option<BaseFile>> {
        let _only = self.compacting.lock();
        let part = cut.within(&self.state.lock().version).ok_or_else(given_up)?;
        let path = Path::new("the new cold base");
        let mut writer = TsmWriter::to_file(Arc::clone(&to), path, Effort::Dense, &self.schemas);
        if !self.damage.note(self.write_tables(part, cut.report.last_index, &mut writer, stop))? {
            return Err(given_up());
        }
        if !writer.finish()? {
            return Ok(None);
        }
        let bytes = to.size().context("measure", path)?;
        let file = TsmFile::of_content(stub::Content::plain(to, bytes), path)?;
        file.verify().map(|()| Some(BaseFile(Arc::new(file))))
    }

    /// Replaces the files of a cut by the stub of a base with the same rows. Returns false if they
    /// are gone. Blocks on the disk.
    pub fn adopt(&self, cut: &Cut, base: BaseId, stub: &dyn DiskFile) -> Result<bool> {
        let _only = self.compacting.lock();
        let part = cut.within(&self.state.lock().version).filter(|part| !part.files.is_empty());
        let Some(part) = part else { return Ok(false) };
        let entry = self.entry_of(cut);
        let path = file_path(&self.folder, entry.number);
        let file = self.copy_stub(base, stub, &path).inspect_err(|_| self.discard(&path))?;
        self.install(&part.files, Some(VersionFile { entry, file: Arc::new(file) })).map(|()| true)
    }

    /// Brings the rows of the base back to the disk, if there is one. Blocks on the store.
    pub fn thaw(&self, stop: &AtomicBool) -> Result<()> {
        let _only = self.compacting.lock();
        let version = Arc::clone(&self.state.lock().version);
        if version.files.iter().any(|one| one.file.content.base().is_some()) {
            self.damage.note(self.merge_files(&version, 0..version.files.len(), stop))?;
        }
        Ok(())
    }

    /// Returns how many of the first files compaction leaves alone. Downsampling replaces them all.
    pub(crate) fn fixed_files(&self, version: &Version) -> usize {
        let cut = self.cut.lock().upgrade();
        let is_fixed = |one: &&VersionFile| {
            one.file.content.base().is_some()
                || cut.as_ref().is_some_and(|cut| cut.files.contains(&one.entry))
        };
        if version.closed.is_some() { 0 } else { version.files.iter().take_while(is_fixed).count() }
    }

    /// Returns the version, with the first and the last log index that it stands for.
    fn durable_version(&self) -> Result<(Arc<Version>, [u64; 2])> {
        let mut summary = self.summary.lock();
        summary.confirm()?;
        let (whole, state) = (summary.whole(), self.state.lock());
        if state.frozen.is_some()
            || state.version.files.iter().map(|one| &one.entry).ne(&whole.files)
        {
            return Err(Error::Stopped("a version edit has failed".to_owned()));
        }
        Ok((Arc::clone(&state.version), [History::of(whole).last_index(), whole.applied]))
    }

    fn entry_of(&self, cut: &Cut) -> FileEntry {
        FileEntry { number: self.file_number(), seen: cut.report.last_index, level: LEVEL_MAX }
    }

    fn copy_stub(&self, base: BaseId, from: &dyn DiskFile, path: &Path) -> Result<TsmFile> {
        let copy = || {
            let to = self.disk.create(path)?;
            for (offset, len) in stub::pieces(0..from.size()?) {
                to.write_at(offset, &from.read_at(offset, len)?)?;
            }
            to.sync()?;
            self.disk.sync_folder(parent(path))
        };
        copy().context("write", path)?;
        let file = TsmFile::open_with(&*self.disk, path, &self.bases)?;
        if file.content.base() != Some(base) {
            return Err(Error::corrupt(path, 0, format!("not the stub of base {base}")));
        }
        file.verify()?;
        file.content.admit().map(|()| file)
    }
}

fn given_up() -> Error {
    Error::Stopped("the files of a cut were replaced, or their merge was stopped".to_owned())
}
