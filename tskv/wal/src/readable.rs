//! Reads all that can be read of a log, past what is damaged. Nothing is changed.
//!
//! Each batch says where the one before it ended. So damage in front of a whole batch was durable once; a bad last batch
//! is a write that was never acknowledged, and is left out.

use std::path::{Path, PathBuf};

use model::VnodeId;
use model::wire::Reader;

use crate::format::{
    BATCH_ALIGNMENT, BATCH_HEADER_BYTES, BatchHeader, Place, RECORD_HEADER_BYTES, Record,
    SEGMENT_HEADER_BYTES, check_segment_header,
};
use crate::recovery::open_files;
use crate::segments::{Position, path_of};
use disk::error::{Error, Result};
use disk::{Disk, DiskFile};

/// A disk that cannot read a segment is asked for pieces of this size.
const PIECE_BYTES: usize = 4_096;

/// What a log holds, in its order.
pub(super) enum Found {
    /// A whole record, where it stands, and the number of its batch.
    Record(Record, Position, u64),
    /// Something that cannot be read.
    Damage(LogDamage),
}

/// A part of a log that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDamage {
    /// The segment.
    pub path: PathBuf,
    /// Where in it.
    pub offset: u64,
    /// What is wrong there.
    pub reason: String,
    /// The vnode and the index of the entry that seems to stand there, if only one record is damaged.
    pub entry: Option<(VnodeId, u64)>,
}

struct Reading<'a> {
    folder: &'a Path,
    visit: &'a mut dyn FnMut(Found),
    /// Where the last batch ended; `None` before the first.
    end: Option<Place>,
    next_batch: u64,
    /// What the last batch holds: whether damage in it is a torn write is known once the next one comes.
    last: Vec<Found>,
}

/// Visits all records of a log that can be read, and all damage.
///
/// # Errors
/// What the disk says of the folder.
pub(super) fn read_all(disk: &dyn Disk, folder: &Path, visit: &mut dyn FnMut(Found)) -> Result<()> {
    let mut reading = Reading { folder, visit, end: None, next_batch: 0, last: Vec::new() };
    let mut next_segment = None;
    let files = open_files(disk, folder)?;
    let newest = files.keys().next_back().copied();
    for (segment, file) in files {
        if let Some(missing) = next_segment.filter(|next| *next != segment) {
            reading.confirm();
            reading.damage(Place { segment: missing, offset: 0 }, "segment is missing");
            reading.end = None;
        }
        next_segment = Some(segment + 1);
        let bytes = bytes_of(&*file, &path_of(folder, segment))?;
        let header_damage = check_segment_header(&bytes, segment).err();
        let has_batches = reading.next(&bytes, Place { segment, offset: SEGMENT_HEADER_BYTES });
        // The newest segment may have been made when the process ended.
        if let Some(error) =
            header_damage.filter(|_| has_batches.is_some() || Some(segment) != newest)
        {
            reading.confirm();
            reading.damage(Place { segment, offset: 0 }, &error.to_string());
        }
        reading.segment(segment, &bytes);
    }
    if !reading.last.iter().any(|found| matches!(found, Found::Damage(_))) {
        reading.confirm();
    }
    Ok(())
}

/// Reads a file; what the disk cannot read is zeros.
fn bytes_of(file: &dyn DiskFile, path: &Path) -> Result<Vec<u8>> {
    let len =
        usize::try_from(file.size().map_err(Error::io("measure", path))?).unwrap_or(usize::MAX);
    if let Ok(bytes) = file.read_at(0, len) {
        return Ok(bytes);
    }
    let mut bytes = Vec::with_capacity(len);
    while bytes.len() < len {
        let piece = PIECE_BYTES.min(len - bytes.len());
        let read = file.read_at(bytes.len() as u64, piece);
        bytes.extend(read.unwrap_or_else(|_| vec![0; piece]));
    }
    Ok(bytes)
}

impl Reading<'_> {
    /// Passes on what the last batch holds: it was acknowledged.
    fn confirm(&mut self) {
        self.last.drain(..).for_each(&mut *self.visit);
    }

    fn damage(&mut self, at: Place, reason: &str) {
        let path = path_of(self.folder, at.segment);
        let damage = LogDamage { path, offset: at.offset, reason: reason.to_owned(), entry: None };
        (self.visit)(Found::Damage(damage));
    }

    fn segment(&mut self, segment: u64, bytes: &[u8]) {
        let mut at = Place { segment, offset: SEGMENT_HEADER_BYTES };
        while let Some((start, header)) = self.next(bytes, at) {
            self.confirm();
            let end = self.end.unwrap_or(at);
            if header.durable > end {
                self.damage(end, "unreadable batch");
            }
            let path = path_of(self.folder, segment);
            self.last = records_of(bytes, (&path, start), &header);
            let len = BATCH_HEADER_BYTES as u64 + u64::from(header.len);
            at.offset = start.offset + len.next_multiple_of(BATCH_ALIGNMENT as u64);
            self.end = Some(at);
            self.next_batch = header.number + 1;
        }
    }

    /// Finds the next batch of the log in a segment; one with a lower number was left behind by an older tail.
    fn next(&self, bytes: &[u8], mut at: Place) -> Option<(Place, BatchHeader)> {
        while let Some(rest) = bytes.get(usize::try_from(at.offset).ok()?..)
            && rest.len() >= BATCH_HEADER_BYTES
        {
            if let Ok(header) = BatchHeader::decode(rest, at)
                && header.number >= self.next_batch
            {
                return Some((at, header));
            }
            at.offset += BATCH_ALIGNMENT as u64;
        }
        None
    }
}

/// Reads the records of a batch. A damaged one is passed over if a whole record, or the end of the batch, follows it.
fn records_of(bytes: &[u8], (path, batch): (&Path, Place), header: &BatchHeader) -> Vec<Found> {
    let start = batch.offset + BATCH_HEADER_BYTES as u64;
    let body = usize::try_from(start).ok().and_then(|start| bytes.get(start..));
    let body = body.unwrap_or_default();
    let len = header.len as usize;
    let is_cut = body.len() < len;
    let body = &body[..len.min(body.len())];
    let mut found = Vec::new();
    let mut at = 0;
    let damage = |at: usize, reason: String, entry| {
        let (path, offset) = (path.to_path_buf(), start + at as u64);
        Found::Damage(LogDamage { path, offset, reason, entry })
    };
    while at < body.len() {
        let rest = &body[at..];
        let mut reader = Reader::new(rest);
        let error = match Record::decode(&mut reader) {
            Ok(record) => {
                let len = (reader.position() - RECORD_HEADER_BYTES) as u32;
                let (segment, offset) = (batch.segment, start + at as u64);
                found.push(Found::Record(record, Position { segment, offset, len }, header.number));
                at += reader.position();
                continue;
            }
            Err(error) => error,
        };
        let len = Reader::new(rest).u32().map_or(usize::MAX, |len| len as usize);
        let next = len.checked_add(RECORD_HEADER_BYTES).and_then(|len| rest.get(len..));
        let follows = |next: &&[u8]| {
            (next.is_empty() && !is_cut) || Record::decode(&mut Reader::new(next)).is_ok()
        };
        let Some(next) = next.filter(follows) else {
            found.push(damage(at, error.to_string(), None));
            return found;
        };
        found.push(damage(at, error.to_string(), entry_of(rest)));
        at = body.len() - next.len();
    }
    if is_cut {
        found.push(damage(at, "batch is cut off".to_owned(), None));
    }
    found
}

/// Returns the vnode and index that a damaged record names, if it names an entry.
fn entry_of(record: &[u8]) -> Option<(VnodeId, u64)> {
    let mut body = Reader::new(record.get(RECORD_HEADER_BYTES..)?);
    let (kind, vnode, index) = (body.u8().ok()?, body.u64().ok()?, body.u64().ok()?);
    (kind == 1).then_some((VnodeId(vnode), index))
}
