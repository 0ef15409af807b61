//! A stub stands in the place of a TSM file that lies in an object store, its base. It has the same
//! kind of name, so summaries and images need not know. It names the base, and repeats the parts
//! that must be read without the store.

#![deny(clippy::indexing_slicing)]

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use model::BaseId;
use model::wire::{Decoded, Reader, Write, malformed};

use super::stub_parts::StubParts;
use crate::cold::{BLOCK_BYTES, BaseMap, BaseReader, Bases, CHUNK_BYTES, Check};
use crate::disk::{Disk, DiskFile};
use crate::error::{Context, Error, Result};
use crate::sealed;

const MAGIC: &[u8; 8] = b"CNOSSTB\0";
const VERSION: u32 = 1;
/// The magic, the version, and the length of the head.
const START_BYTES: usize = 16;

/// The bytes of a file, wherever they lie.
#[derive(Debug)]
pub(crate) struct Content {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) disk_bytes: u64,
    /// The size of the file, or of its base.
    pub(crate) whole_bytes: u64,
    stub: Option<Box<Stub>>,
}

#[derive(Debug)]
struct Stub {
    base: BaseId,
    /// `None` in a tool that reaches no store.
    reader: Option<Arc<dyn BaseReader>>,
    parts: StubParts,
    head_bytes: u64,
    parts_crc: u32,
}

impl Content {
    pub(crate) fn open(disk: &dyn Disk, path: &Path, bases: &Bases) -> Result<Self> {
        let file = disk.open(path).context("open", path)?;
        let bytes = file.size().context("measure", path)?;
        let start =
            file.read_at(0, bytes.min(START_BYTES as u64) as usize).context("read", path)?;
        let plain = Self::plain(file, bytes);
        let Some(head_bytes) = start.strip_prefix(MAGIC).and_then(<[u8]>::last_chunk) else {
            return Ok(plain);
        };
        let head_bytes = bytes.min(u32::from_le_bytes(*head_bytes).into());
        let head = plain.file.read_at(0, head_bytes as usize).context("read", path)?;
        let (map, mut stub) =
            decode(&head, bytes).map_err(|error| Error::corrupt(path, 0, error))?;
        let whole_bytes = map.bytes;
        stub.reader = bases.as_ref().map(|bases| Arc::clone(bases).open(map));
        Ok(Self { whole_bytes, stub: Some(Box::new(stub)), ..plain })
    }

    /// Wraps a file that is no stub.
    pub(crate) fn plain(file: Arc<dyn DiskFile>, bytes: u64) -> Self {
        Self { file, disk_bytes: bytes, whole_bytes: bytes, stub: None }
    }

    pub(crate) fn base(&self) -> Option<BaseId> {
        self.stub.as_ref().map(|stub| stub.base)
    }

    /// Fails if the file is a stub that no version may take up any more.
    pub(crate) fn admit(&self) -> Result<()> {
        self.stub.as_ref().map_or(Ok(()), |stub| stub.reader()?.admit())
    }

    pub(crate) fn read(
        &self,
        path: &Path,
        offset: u64,
        len: usize,
        check: Check,
    ) -> Result<Vec<u8>> {
        let Some(stub) = &self.stub else {
            return self.file.read_at(offset, len).context("read", path);
        };
        let end = offset.saturating_add(len as u64);
        match stub.parts.find(offset..end) {
            Some(at) => self.file.read_at(stub.head_bytes + at, len).context("read", path),
            None if end > self.whole_bytes => {
                Err(Error::corrupt(path, offset, "a read beyond the base"))
            }
            None => stub.reader()?.read(offset..end, check),
        }
    }

    /// Checks every byte of a stub, and none of its base.
    pub(crate) fn verify_stub(&self, path: &Path) -> Result<()> {
        let Some(stub) = &self.stub else { return Ok(()) };
        let mut crc = crc32fast::Hasher::new();
        for (offset, len) in pieces(stub.head_bytes..self.disk_bytes) {
            crc.update(&self.file.read_at(offset, len).context("read", path)?);
        }
        if crc.finalize() != stub.parts_crc {
            return Err(Error::corrupt(path, stub.head_bytes, "stub checksum"));
        }
        Ok(())
    }
}

impl Stub {
    fn reader(&self) -> Result<&Arc<dyn BaseReader>> {
        self.reader.as_ref().ok_or_else(|| {
            Error::Cold(
                model::Reason::Other,
                "the rows lie in a cold store, which only a running node reads".to_owned(),
            )
        })
    }
}

/// Returns the offset and the length of each piece in which a range is read.
pub(crate) fn pieces(range: Range<u64>) -> impl Iterator<Item = (u64, usize)> {
    let end = range.end;
    range
        .step_by(BLOCK_BYTES as usize)
        .map(move |offset| (offset, BLOCK_BYTES.min(end - offset) as usize))
}

/// Encodes the head of a stub. The bytes of the parts follow it.
// FORMAT: docs/formats/cold.md, v1
pub(crate) fn encode_head(map: &BaseMap, parts: &[Range<u64>], parts_crc: u32) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_u32(map.id.0);
    body.put_bytes(map.store.as_bytes());
    body.put_bytes(map.prefix.as_bytes());
    body.put_u64(map.bytes);
    body.put_bytes(map.chunks.as_flattened());
    body.put_varint(map.blocks.len() as u64);
    map.blocks.iter().for_each(|crc| body.put_u32(*crc));
    body.put_varint(parts.len() as u64);
    for part in parts {
        body.put_varint(part.start);
        body.put_varint(part.end - part.start);
    }
    body.put_u32(parts_crc);
    let mut head = sealed::begin(MAGIC, VERSION);
    head.put_u32((START_BYTES + body.len() + size_of::<u32>()) as u32);
    head.extend(body);
    sealed::seal(head)
}

fn decode(head: &[u8], stub_bytes: u64) -> Decoded<(BaseMap, Stub)> {
    let mut reader = sealed::open(head, MAGIC, VERSION)?;
    let head_bytes = u64::from(reader.u32()?);
    let map = decode_map(&mut reader)?;
    let mut parts = StubParts::default();
    for _ in 0..reader.count(2)? {
        let start = reader.varint()?;
        let end = start.saturating_add(reader.varint()?);
        if end > map.bytes || parts.push(start..end).is_none() {
            return malformed("part outside the base");
        }
    }
    parts.shrink_to_fit();
    let stub = Stub { base: map.id, reader: None, parts, head_bytes, parts_crc: reader.u32()? };
    reader.finish()?;
    if head_bytes.saturating_add(stub.parts.bytes()) != stub_bytes {
        return malformed("the stub is not as long as its parts");
    }
    Ok((map, stub))
}

fn decode_map(reader: &mut Reader<'_>) -> Decoded<BaseMap> {
    let map = BaseMap {
        id: BaseId(reader.u32()?),
        store: reader.str()?.to_owned(),
        prefix: reader.str()?.to_owned(),
        bytes: reader.u64()?,
        chunks: reader.bytes()?.as_chunks().0.to_vec(),
        blocks: (0..reader.count(4)?).map(|_| reader.u32()).collect::<Decoded<_>>()?,
    };
    let counts = [map.chunks.len() as u64, map.blocks.len() as u64];
    if counts != [CHUNK_BYTES, BLOCK_BYTES].map(|size| map.bytes.div_ceil(size)) {
        return malformed("the chunks do not cover the base");
    }
    Ok(map)
}
