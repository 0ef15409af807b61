//! Writes a sorted file. Invariant: when `finish` returns, the file and its name are durable.
// FORMAT: docs/formats/rows.md, v1

use std::path::Path;
use std::sync::Arc;

use disk::{Disk, DiskFile};
use model::wire::Write;

use super::{MAGIC, SpaceSize, VERSION};
use crate::entries::put_entry;
use crate::filter::{Filter, KeyHash};
use crate::layout::KeySpace;
use crate::wire::put_section;
use disk::error::{Error, Result};

/// A block ends before it exceeds this size, uncompressed. A read by key decodes one block.
const BLOCK_BYTES: usize = 8 << 10;
/// Blocks go to the disk in writes of about this size.
const BUFFER_BYTES: usize = 1 << 20;

pub(crate) struct FileWriter<'a> {
    disk: &'a dyn Disk,
    path: &'a Path,
    file: Arc<dyn DiskFile>,
    /// The bytes in the file; `buffer` follows them.
    written: u64,
    buffer: Vec<u8>,
    block: Vec<u8>,
    last_key: Vec<u8>,
    /// The directory's part about blocks, up to the first key of the open block.
    directory: Vec<u8>,
    blocks: u64,
    spaces: Vec<SpaceSize>,
    filter: Filter,
    /// The keys of the open block, which the filter lacks.
    hashes: Vec<KeyHash>,
}

impl<'a> FileWriter<'a> {
    pub(crate) fn create(disk: &'a dyn Disk, path: &'a Path, keys_max: usize) -> Result<Self> {
        Ok(Self {
            disk,
            path,
            file: disk.create(path).map_err(Error::io("create", path))?,
            written: 0,
            buffer: Vec::new(),
            block: Vec::new(),
            last_key: Vec::new(),
            directory: Vec::new(),
            blocks: 0,
            spaces: Vec::new(),
            filter: Filter::for_keys(keys_max),
            hashes: Vec::new(),
        })
    }

    pub(crate) fn push(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        assert!(self.spaces.is_empty() || *self.last_key < *key, "keys come in order");
        let (space, bytes) = (KeySpace::of(key), key.len() + value.map_or(0, <[u8]>::len));
        if self.block.len() + bytes > BLOCK_BYTES {
            self.end_block()?;
        }
        if self.block.is_empty() {
            self.directory.put_bytes(key);
        }
        put_entry(&mut self.block, key, value);
        key.clone_into(&mut self.last_key);
        self.hashes.push(KeyHash::of(key));
        let before = self.spaces.pop_if(|last| last.space == space);
        let mut size = before.unwrap_or(SpaceSize { space, entries: 0, deletes: 0, bytes: 0 });
        size.entries += 1;
        size.deletes += u64::from(value.is_none());
        size.bytes += bytes as u64;
        self.spaces.push(size);
        Ok(())
    }

    /// Returns whether there is a file: one without entries is removed.
    pub(crate) fn finish(mut self) -> Result<bool> {
        if self.spaces.is_empty() {
            return self.abandon().map(|()| false);
        }
        self.end_block()?;
        let start = self.buffer.len();
        let out = &mut self.buffer;
        out.put_varint(self.blocks);
        out.append(&mut self.directory);
        out.put_varint(self.spaces.len() as u64);
        for SpaceSize { space, entries, deletes, bytes } in &self.spaces {
            out.put_u32(space.table.0);
            out.put_u32(space.space.0);
            [entries, deletes, bytes].into_iter().for_each(|count| out.put_varint(*count));
        }
        self.filter.encode(out);
        let crc = crc32fast::hash(&out[start..]);
        out.put_u64(self.written + start as u64);
        out.put_u32(crc);
        out.put_u32(VERSION);
        out.extend_from_slice(MAGIC);
        self.write_buffer()?;
        self.file.sync().map_err(Error::io("sync", self.path))?;
        let folder = disk::parent(self.path);
        self.disk.sync_folder(folder).map_err(Error::io("sync", folder))?;
        Ok(true)
    }

    pub(crate) fn abandon(self) -> Result<()> {
        self.disk.remove(self.path).map_err(Error::io("remove", self.path))
    }

    fn end_block(&mut self) -> Result<()> {
        if self.block.is_empty() {
            return Ok(());
        }
        let start = self.buffer.len();
        put_section(&mut self.buffer, &self.block);
        self.block.clear();
        self.filter.add_all(&self.hashes);
        self.hashes.clear();
        let stored = &self.buffer[start..];
        self.directory.put_bytes(&self.last_key);
        self.directory.put_u32(u32::try_from(stored.len()).expect("a section is below 4 GiB"));
        self.directory.put_u32(crc32fast::hash(stored));
        self.blocks += 1;
        if self.buffer.len() >= BUFFER_BYTES { self.write_buffer() } else { Ok(()) }
    }

    fn write_buffer(&mut self) -> Result<()> {
        self.file.write_at(self.written, &self.buffer).map_err(Error::io("write", self.path))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}
