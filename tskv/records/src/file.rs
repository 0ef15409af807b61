//! The records of one flush: compressed blocks, then their index. A file is open only while it is read.
// FORMAT: docs/formats/changes.md, v1

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::error::{Error, Result};
use disk::{Disk, DiskFile, parent};
use model::wire::{Decoded, Reader, Write, malformed};

use crate::record::{Record, checked, decode_block, encode_block};

/// The magic and the version.
const HEADER: &[u8; 12] = b"CNOSCHG\0\x01\0\0\0";
const TRAILER_BYTES: usize = size_of::<u64>();
/// A block, or one read from memory, ends with the record that reaches this size.
pub(crate) const BLOCK_BYTES: usize = 512 << 10;

/// A file, as the summary names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFile {
    /// Its number among the files of its vnode.
    pub number: u64,
    pub(crate) last: u64,
    pub(crate) commit_max: u64,
    pub(crate) bytes: u64,
}

pub(crate) struct Block {
    offset: u64,
    len: u64,
    pub(crate) last: u64,
    pub(crate) commit_max: u64,
}

struct OpenFile<'a> {
    path: &'a Path,
    file: Arc<dyn DiskFile>,
    blocks: Vec<Block>,
}

/// Returns the path of a file in a vnode's directory.
pub fn file_path(folder: &Path, number: u64) -> PathBuf {
    folder.join("tsm").join(format!("{number:016x}.changes"))
}

/// Returns whether a vnode's directory has such files.
pub fn has_files(disk: &dyn Disk, folder: &Path) -> bool {
    disk.list(&folder.join("tsm"))
        .is_ok_and(|names| names.iter().any(|name| name.ends_with(".changes")))
}

/// Reads and checks every record of a file.
pub fn read_all(disk: &dyn Disk, path: &Path, mut each: impl FnMut(Record)) -> Result<()> {
    let open = OpenFile::open(disk, path)?;
    for block in &open.blocks {
        open.read(block)?.into_iter().for_each(&mut each);
    }
    Ok(())
}

impl RecordFile {
    /// Writes records to a new file, durably.
    pub fn write(disk: &dyn Disk, folder: &Path, number: u64, records: &[Record]) -> Result<Self> {
        let path = file_path(folder, number);
        let write = || {
            let file = disk.create(&path)?;
            file.write_at(0, HEADER)?;
            let (mut end, mut index, mut rest) = (HEADER.len() as u64, Vec::new(), records);
            while !rest.is_empty() {
                let (some, later) = rest.split_at(one_block(rest.iter()).count());
                let block = encode_block(some)?;
                file.write_at(end, &block)?;
                index.put_varint(block.len() as u64);
                index.put_varint(last_of(some));
                index.put_varint(commit_max_of(some));
                (end, rest) = (end + block.len() as u64, later);
            }
            index.put_u32(crc32fast::hash(&index));
            index.put_u64(end);
            file.write_at(end, &index)?;
            file.sync()?;
            disk.sync_folder(parent(&path)).map(|()| end + index.len() as u64)
        };
        let bytes = write().map_err(Error::io("write", &path))?;
        Ok(Self { number, last: last_of(records), commit_max: commit_max_of(records), bytes })
    }

    /// Reads the first block that is wanted.
    pub(crate) fn read_block(
        &self,
        disk: &dyn Disk,
        folder: &Path,
        is_wanted: impl Fn(&Block) -> bool,
    ) -> Result<Vec<Record>> {
        let path = file_path(folder, self.number);
        let open = OpenFile::open(disk, &path)?;
        let block = open.blocks.iter().find(|block| is_wanted(block));
        open.read(block.ok_or_else(|| Error::corrupt(&path, 0, "not the file of the summary"))?)
    }
}

/// Returns the first records, as many as a block takes.
pub(crate) fn one_block<'a>(
    records: impl Iterator<Item = &'a Record>,
) -> impl Iterator<Item = &'a Record> {
    let mut bytes = 0;
    records.take_while(move |record| {
        let has_room = bytes < BLOCK_BYTES;
        bytes += record.bytes();
        has_room
    })
}

impl<'a> OpenFile<'a> {
    fn open(disk: &dyn Disk, path: &'a Path) -> Result<Self> {
        let file = disk.open(path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => Error::corrupt(path, 0, "the file is missing"),
            _ => Error::io("open", path)(error),
        })?;
        let read = |offset, len| file.read_at(offset, len).map_err(Error::io("read", path));
        let size = file.size().map_err(Error::io("measure", path))?;
        if size < (HEADER.len() + TRAILER_BYTES) as u64 || read(0, HEADER.len())? != HEADER {
            return Err(Error::corrupt(path, 0, "not a file of records of version 1"));
        }
        let end = size - TRAILER_BYTES as u64;
        let start = Reader::new(&read(end, TRAILER_BYTES)?).u64().unwrap_or(end).min(end);
        let blocks = decode_index(&read(start, (end - start) as usize)?, start);
        let blocks = blocks.map_err(|error| Error::corrupt(path, start, error))?;
        Ok(Self { path, file, blocks })
    }

    fn read(&self, block: &Block) -> Result<Vec<Record>> {
        let bytes = self.file.read_at(block.offset, block.len as usize);
        decode_block(&bytes.map_err(Error::io("read", self.path))?)
            .map_err(|error| Error::corrupt(self.path, block.offset, error))
    }
}

fn decode_index(bytes: &[u8], blocks_end: u64) -> Decoded<Vec<Block>> {
    let (mut reader, mut blocks) = (Reader::new(checked(bytes)?), Vec::new());
    let mut offset = HEADER.len() as u64;
    while reader.remaining() > 0 {
        let len = reader.varint()?;
        blocks.push(Block { offset, len, last: reader.varint()?, commit_max: reader.varint()? });
        offset = offset.saturating_add(len);
    }
    if offset == blocks_end { Ok(blocks) } else { malformed("the blocks do not end at the index") }
}

fn last_of(records: &[Record]) -> u64 {
    records.last().map_or(0, |record| record.number)
}

fn commit_max_of(records: &[Record]) -> u64 {
    records.iter().map(|record| record.commit).max().unwrap_or(0)
}
