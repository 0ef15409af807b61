//! Files with the commands of a prepared transaction. They are checked whole when a vnode opens; a commit reads one
//! command at a time.
// FORMAT: docs/formats/prepared.md, v1

use std::path::Path;

use bytes::Bytes;
use model::wire::{Decoded, Write, malformed};

use crate::command::{Change, Command};
use crate::disk::{Disk, parent, read_file};
use crate::error::{Context, Error, Result};
use crate::sealed;
use crate::version::prepared_path;

const MAGIC: &[u8; 8] = b"CNOSPRE\0";
const VERSION: u32 = 1;

/// Where a command lies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stored {
    pub(super) file: u64,
    offset: u64,
    len: usize,
    crc: u32,
}

impl Stored {
    fn new(file: u64, offset: u64, command: &[u8]) -> Self {
        Self { file, offset, len: command.len(), crc: crc32fast::hash(command) }
    }

    pub(super) fn read(&self, disk: &dyn Disk, folder: &Path) -> Result<Bytes> {
        let path = prepared_path(folder, self.file);
        let read = disk.open(&path).and_then(|file| file.read_at(self.offset, self.len));
        let command = read.context("read", &path)?;
        if crc32fast::hash(&command) != self.crc {
            return Err(Error::corrupt(&path, self.offset, "checksum"));
        }
        Ok(command.into())
    }
}

/// Writes commands to a new, durable file, without a copy of them in memory.
pub(crate) fn write(
    disk: &dyn Disk,
    folder: &Path,
    number: u64,
    commands: &[Bytes],
) -> Result<Vec<Stored>> {
    let path = prepared_path(folder, number);
    let file = disk.create(&path).context("create", &path)?;
    let (mut head, mut seal) = (sealed::begin(MAGIC, VERSION), crc32fast::Hasher::new());
    head.put_varint(commands.len() as u64);
    let (mut end, mut stored) = (0, Vec::with_capacity(commands.len()));
    for command in commands {
        head.put_varint(command.len() as u64);
        stored.push(Stored::new(number, end + head.len() as u64, command));
        for bytes in [&std::mem::take(&mut head)[..], command] {
            file.write_at(end, bytes).context("write", &path)?;
            seal.update(bytes);
            end += bytes.len() as u64;
        }
    }
    file.write_at(end, &seal.finalize().to_le_bytes()).context("write", &path)?;
    file.sync().and_then(|()| disk.sync_folder(parent(&path))).context("sync", &path)?;
    Ok(stored)
}

/// Reads and checks a whole file.
pub(crate) fn verify(disk: &dyn Disk, path: &Path) -> Result<()> {
    read(disk, path, 0, |_, _, _| {})
}

/// Passes the place, length and change of each command to `each`.
pub(super) fn read(
    disk: &dyn Disk,
    path: &Path,
    number: u64,
    each: impl FnMut(Stored, usize, Change),
) -> Result<()> {
    let bytes = read_file(disk, path).context("read", path)?;
    decode(&bytes, number, each).map_err(|error| Error::corrupt(path, 0, error))
}

pub(crate) fn decode(
    bytes: &[u8],
    number: u64,
    mut each: impl FnMut(Stored, usize, Change),
) -> Decoded<()> {
    let mut reader = sealed::open(bytes, MAGIC, VERSION)?;
    for _ in 0..reader.count(1)? {
        let command = reader.bytes()?;
        let change = Command::decode(command)?.change;
        if !matches!(change, Change::Prepare { .. } | Change::Resolve(_)) {
            return malformed("neither a prepare nor a resolve command");
        }
        let offset = (reader.position() - command.len()) as u64;
        each(Stored::new(number, offset, command), command.len(), change);
    }
    reader.finish()
}
