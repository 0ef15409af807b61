//! A sorted file: compressed blocks of entries, a directory, a footer. Checksums cover every byte.
//!
//! The directory, with the filter, stays in memory. Blocks are small, so that a read by key decodes little.
// FORMAT: docs/formats/rows.md, v1

pub(crate) mod write;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use disk::{Disk, DiskFile};
use model::TableId;
use model::ordinary::SpaceId;
use model::wire::{Decoded, Reader, malformed};

use crate::block_cache::{BlockCache, BlockId, DecodedBlock};
use crate::entries::Entries;
use crate::filter::{Filter, KeyHash};
use crate::layout::KeySpace;
use crate::range::KeyRange;
use crate::segment::SourceId;
use crate::wire::take_section;
use disk::error::{Error, Result};

const MAGIC: &[u8; 8] = b"CNOSROW\0";
const VERSION: u32 = 1;
/// Offset and checksum of the directory, version, magic.
const FOOTER_BYTES: usize = 24;

/// An open file.
#[derive(Debug)]
pub struct RowFile {
    pub(crate) id: SourceId,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    bytes: u64,
    directory: Directory,
}

/// What a file holds of one space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpaceSize {
    /// The space.
    pub space: KeySpace,
    /// Its entries, deletes included.
    pub entries: u64,
    /// Its deletes.
    pub deletes: u64,
    /// Bytes of its keys and values before compression.
    pub bytes: u64,
}

#[derive(Debug)]
struct Directory {
    blocks: Vec<Block>,
    spaces: Vec<SpaceSize>,
    filter: Filter,
}

#[derive(Debug)]
struct Block {
    first: Box<[u8]>,
    last: Box<[u8]>,
    offset: u64,
    len: u32,
    crc: u32,
}

impl RowFile {
    /// Opens a file and reads its directory.
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn open(disk: &dyn Disk, path: &Path) -> Result<Self> {
        let file = disk.open(path).map_err(Error::io("open", path))?;
        let bytes = file.size().map_err(Error::io("measure", path))?;
        let Some(end) = bytes.checked_sub(FOOTER_BYTES as u64) else {
            return Err(Error::corrupt(path, 0, "shorter than a footer"));
        };
        let footer = file.read_at(end, FOOTER_BYTES).map_err(Error::io("read", path))?;
        let (offset, crc) =
            decode_footer(&footer, end).map_err(|error| Error::corrupt(path, end, error))?;
        let directory = read_checked(&*file, path, offset..end, crc)?;
        let directory = Directory::decode(&directory, offset)
            .map_err(|error| Error::corrupt(path, offset, error))?;
        Ok(Self { id: SourceId::fresh(), path: path.to_path_buf(), file, bytes, directory })
    }

    /// Returns where it was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns its size on disk.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns what it holds, in key order.
    pub fn spaces(&self) -> &[SpaceSize] {
        &self.directory.spaces
    }

    /// Returns about the compressed size of a space. A small one shares its block with others.
    pub fn stored_bytes(&self, space: &SpaceSize) -> u64 {
        self.bytes_of(&space.space.range()).min(space.bytes)
    }

    /// Reads and checks every block.
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn verify(&self) -> Result<()> {
        (0..self.directory.blocks.len()).try_for_each(|block| self.read_block(block).map(drop))
    }

    /// Returns the block that may have a key.
    pub(crate) fn block_of(&self, key: &[u8], hash: KeyHash) -> Option<usize> {
        let Directory { blocks, filter, .. } = &self.directory;
        if !filter.may_have(hash) {
            return None;
        }
        let at = blocks.partition_point(|block| *block.last < *key);
        blocks.get(at).is_some_and(|block| *block.first <= *key).then_some(at)
    }

    /// Returns the blocks that may have keys of a range.
    pub(crate) fn blocks_of(&self, range: &KeyRange) -> Range<usize> {
        let blocks = &self.directory.blocks;
        blocks.partition_point(|block| *block.last < *range.start)
            ..blocks.partition_point(|block| range.ends_after(&block.first))
    }

    pub(crate) fn first_key(&self, block: usize) -> &[u8] {
        &self.directory.blocks[block].first
    }

    pub(crate) fn last_key(&self, block: usize) -> &[u8] {
        &self.directory.blocks[block].last
    }

    pub(crate) fn bytes_of(&self, range: &KeyRange) -> u64 {
        self.blocks_of(range).map(|at| u64::from(self.directory.blocks[at].len)).sum()
    }

    /// Like [`Self::read_block`], through a cache if there is one.
    pub(crate) fn cached_block(
        &self,
        number: usize,
        cache: Option<&dyn BlockCache>,
    ) -> Result<Arc<Entries>> {
        let id = BlockId { file: self.id, number };
        if let Some(DecodedBlock(entries)) = cache.and_then(|cache| cache.block(id)) {
            return Ok(entries);
        }
        let entries = Arc::new(self.read_block(number)?);
        if let Some(cache) = cache {
            cache.keep(id, DecodedBlock(Arc::clone(&entries)));
        }
        Ok(entries)
    }

    /// Returns the entries of a block; there is at least one.
    pub(crate) fn read_block(&self, at: usize) -> Result<Entries> {
        let block = &self.directory.blocks[at];
        let place = block.offset..block.offset + u64::from(block.len);
        let bytes = read_checked(&*self.file, &self.path, place, block.crc)?;
        block.decode(&bytes).map_err(|error| Error::corrupt(&self.path, block.offset, error))
    }
}

impl Block {
    fn decode(&self, bytes: &[u8]) -> Decoded<Entries> {
        let mut reader = Reader::new(bytes);
        let entries = Entries::decode(Bytes::from(take_section(&mut reader)?))?;
        reader.finish()?;
        match entries.len().checked_sub(1) {
            Some(last) if *entries.key(0) == *self.first && *entries.key(last) == *self.last => {
                Ok(entries)
            }
            _ => malformed("a block has other keys than the directory says"),
        }
    }
}

impl Directory {
    /// The blocks must fill the file up to `end`.
    fn decode(bytes: &[u8], end: u64) -> Decoded<Self> {
        let (mut reader, mut offset) = (Reader::new(bytes), 0_u64);
        let mut blocks: Vec<Block> = Vec::new();
        for _ in 0..reader.count(10)? {
            let (first, last): (Box<[u8]>, Box<[u8]>) =
                (reader.bytes()?.into(), reader.bytes()?.into());
            if first > last || blocks.last().is_some_and(|before| before.last >= first) {
                return malformed("blocks out of order");
            }
            let (len, crc) = (reader.u32()?, reader.u32()?);
            blocks.push(Block { first, last, offset, len, crc });
            offset = offset.saturating_add(len.into());
        }
        if offset != end {
            return malformed("the blocks do not end where the directory begins");
        }
        let spaces = (0..reader.count(11)?).map(|_| {
            let space = KeySpace { table: TableId(reader.u32()?), space: SpaceId(reader.u32()?) };
            let (entries, deletes, bytes) = (reader.varint()?, reader.varint()?, reader.varint()?);
            // LZ4 shrinks nothing to less than a 255th.
            if entries.max(deletes).max(bytes) > end.saturating_mul(255) {
                return malformed("a space is larger than its file");
            }
            Ok(SpaceSize { space, entries, deletes, bytes })
        });
        let spaces = spaces.collect::<Decoded<_>>()?;
        let filter = Filter::decode(&mut reader)?;
        reader.finish()?;
        Ok(Self { blocks, spaces, filter })
    }
}

/// Returns the offset and the checksum of the directory.
fn decode_footer(footer: &[u8], end: u64) -> Decoded<(u64, u32)> {
    let mut reader = Reader::new(footer);
    let (offset, crc, version) = (reader.u64()?, reader.u32()?, reader.u32()?);
    if reader.take(MAGIC.len())? != MAGIC || version != VERSION {
        return malformed(format!("not a file of rows, of version {VERSION}"));
    }
    if offset > end {
        return malformed("the directory begins after its end");
    }
    Ok((offset, crc))
}

fn read_checked(file: &dyn DiskFile, path: &Path, place: Range<u64>, crc: u32) -> Result<Vec<u8>> {
    let len = (place.end - place.start) as usize;
    let bytes = file.read_at(place.start, len).map_err(|error| match error.kind() {
        std::io::ErrorKind::UnexpectedEof => Error::corrupt(path, place.start, "cut short"),
        _ => Error::io("read", path)(error),
    })?;
    if crc32fast::hash(&bytes) != crc {
        return Err(Error::corrupt(path, place.start, "checksum"));
    }
    Ok(bytes)
}
