//! The segment files: preallocated, one in reserve, appended to in batches, deleted oldest first.
//! Invariant: a segment's name is durable before its first batch is written.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use model::wire::Reader;
use parking_lot::Mutex;

use crate::format::{
    self, BATCH_ALIGNMENT, BATCH_HEADER_BYTES, BatchHeader, Place, RECORD_HEADER_BYTES, Record,
    SEGMENT_HEADER_BYTES,
};
use disk::error::{Error, Result};
use disk::{Disk, DiskFile};

/// A payload of this size is written from where it lies, because a copy takes longer than a system call.
pub(super) const UNCOPIED_BYTES_MIN: usize = 128 << 10;

/// Where a record stands: its header's offset and the length of its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) segment: u64,
    pub(super) offset: u64,
    pub(super) len: u32,
}

/// The open segments by number. They have a lock of their own, so that no reader waits for an fsync.
#[derive(Clone)]
pub(super) struct SegmentFiles(Arc<Mutex<BTreeMap<u64, Arc<dyn DiskFile>>>>);

impl SegmentFiles {
    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }

    pub(super) fn oldest(&self) -> Option<u64> {
        self.0.lock().keys().next().copied()
    }

    fn newest(&self) -> Option<u64> {
        self.0.lock().keys().next_back().copied()
    }

    pub(super) fn get(&self, folder: &Path, segment: u64) -> Result<Arc<dyn DiskFile>> {
        match self.0.lock().get(&segment) {
            Some(file) => Ok(Arc::clone(file)),
            None => Err(Error::corrupt(&path_of(folder, segment), 0, "segment is gone")),
        }
    }
}

/// The files of the log and the place where the next batch goes.
pub(super) struct Segments {
    disk: Arc<dyn Disk>,
    folder: PathBuf,
    segment_bytes: u64,
    pub(super) files: SegmentFiles,
    end: Place,
    next_batch: u64,
    /// Whether the last batch holds nothing but the end of the one before it.
    is_closed: bool,
}

/// Where a log that was read back goes on.
pub(super) struct Resume {
    /// Where the next batch goes.
    pub(super) end: Place,
    /// The number of the next batch.
    pub(super) next_batch: u64,
    /// Whether the log was closed.
    pub(super) is_closed: bool,
}

/// Returns the path of a segment.
pub(super) fn path_of(folder: &Path, segment: u64) -> PathBuf {
    folder.join(format!("{segment:016x}.wal"))
}

impl Segments {
    /// Takes over files found at start; the next batch goes into a file of `files`.
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        folder: &Path,
        segment_bytes: u64,
        files: BTreeMap<u64, Arc<dyn DiskFile>>,
        Resume { end, next_batch, is_closed }: Resume,
    ) -> Self {
        let folder = folder.to_path_buf();
        let files = SegmentFiles(Arc::new(Mutex::new(files)));
        Self { disk, folder, segment_bytes, files, end, next_batch, is_closed }
    }

    pub(super) fn current(&self) -> u64 {
        self.end.segment
    }

    pub(super) fn oldest(&self) -> u64 {
        self.files.oldest().unwrap_or(self.end.segment)
    }

    pub(super) fn count(&self) -> usize {
        self.files.count()
    }

    pub(super) fn has_reserve(&self) -> bool {
        self.files.newest().is_some_and(|last| last > self.end.segment)
    }

    /// Makes the next segment, so that the log can go on when the current one is full.
    pub(super) fn make_reserve(&mut self) -> Result<()> {
        if self.has_reserve() {
            return Ok(());
        }
        let number = self.files.newest().map_or(1, |last| last + 1);
        let path = path_of(&self.folder, number);
        let file = self.disk.create(&path).map_err(Error::io("create", &path))?;
        let made = self.prepare(&*file, number);
        if let Err(source) = made {
            // Half made it would be refused at the next start; the space is wanted back too.
            self.disk.remove(&path).map_err(Error::io("remove half-made", &path))?;
            return Err(Error::Io { context: format!("prepare {}", path.display()), source });
        }
        self.files.0.lock().insert(number, file);
        Ok(())
    }

    fn prepare(&self, file: &dyn DiskFile, number: u64) -> std::io::Result<()> {
        file.allocate(self.segment_bytes)?;
        file.write_at(0, &format::segment_header(number))?;
        file.sync()?;
        self.disk.sync_folder(&self.folder)
    }

    /// Appends records as one batch and makes it durable. Returns where each stands.
    pub(super) fn append<'a>(
        &mut self,
        records: impl Iterator<Item = &'a Record> + Clone,
    ) -> Result<Vec<Position>> {
        let (durable, body_bytes) = (self.end, records.clone().map(Record::size).sum::<usize>());
        let padded = (BATCH_HEADER_BYTES + body_bytes).next_multiple_of(BATCH_ALIGNMENT) as u64;
        if self.end.offset + padded > self.segment_bytes && self.end.offset > SEGMENT_HEADER_BYTES {
            self.rotate()?;
        }
        let at = self.end;
        let len = u32::try_from(body_bytes).expect("a batch is far below 4 GiB");
        let mut batch = BatchHeader { number: self.next_batch, durable, len }.encode(at);
        batch.reserve(body_bytes.min(UNCOPIED_BYTES_MIN));
        let file = self.files.get(&self.folder, at.segment)?;
        let write = |offset: u64, bytes: &[u8]| {
            file.write_at(offset, bytes).map_err(|source| self.io_error("append to", source))?;
            Ok::<_, Error>(offset + bytes.len() as u64)
        };
        let (mut positions, mut written) = (Vec::new(), at.offset);
        for record in records {
            let (offset, len) = (written + batch.len() as u64, record.size() - RECORD_HEADER_BYTES);
            positions.push(Position { segment: at.segment, offset, len: len as u32 });
            let payload = record.encode_head(&mut batch);
            if payload.len() < UNCOPIED_BYTES_MIN {
                batch.extend_from_slice(payload);
            } else {
                written = write(write(written, &batch)?, payload)?;
                batch.clear();
            }
        }
        if !batch.is_empty() {
            written = write(written, &batch)?;
        }
        let batch_bytes = (BATCH_HEADER_BYTES + body_bytes) as u64;
        assert_eq!(written - at.offset, batch_bytes, "records know their size");
        file.sync().map_err(|source| self.io_error("sync", source))?;
        self.next_batch += 1;
        self.end.offset += padded;
        self.is_closed = len == 0;
        Ok(positions)
    }

    /// Names the current segment in an error. Its path is built only then, because that is costly.
    fn io_error(&self, doing: &str, source: std::io::Error) -> Error {
        let path = path_of(&self.folder, self.end.segment);
        Error::Io { context: format!("{doing} {}", path.display()), source }
    }

    /// Writes a batch without records, which says that the one before it was durable: damage to that one is then
    /// no torn write.
    pub(super) fn close(&mut self) -> Result<()> {
        if !self.is_closed {
            self.append(std::iter::empty())?;
        }
        Ok(())
    }

    fn rotate(&mut self) -> Result<()> {
        self.make_reserve()?;
        let next = self.end.segment + 1;
        assert!(self.files.0.lock().contains_key(&next), "segments are numbered without gaps");
        self.end = Place { segment: next, offset: SEGMENT_HEADER_BYTES };
        if let Err(error) = self.make_reserve() {
            tracing::warn!(%error, "no wal segment in reserve: writes are refused until there is one");
        }
        Ok(())
    }

    /// Deletes the oldest segment, which must not be the current one.
    pub(super) fn delete_oldest(&mut self) -> Result<()> {
        let oldest = self.oldest();
        assert!(oldest < self.end.segment, "the current segment is never deleted");
        let path = path_of(&self.folder, oldest);
        self.disk.remove(&path).map_err(Error::io("remove", &path))?;
        // Closing it frees its blocks, which may take long, so that happens outside the lock.
        let file = self.files.0.lock().remove(&oldest);
        drop(file);
        self.disk.sync_folder(&self.folder).map_err(Error::io("sync", &self.folder))
    }
}

/// Reads an entry's payload back and checks it.
pub(super) fn read_entry(path: &Path, file: &dyn DiskFile, at: Position) -> Result<Bytes> {
    let len = RECORD_HEADER_BYTES + at.len as usize;
    let bytes = file.read_at(at.offset, len).map_err(Error::io("read", path))?;
    match Record::decode(&mut Reader::new(&bytes)) {
        Ok(Record::Entry { payload, .. }) => Ok(payload),
        Ok(_) => Err(Error::corrupt(path, at.offset, "another record than was written here")),
        Err(error) => Err(Error::corrupt(path, at.offset, error)),
    }
}
