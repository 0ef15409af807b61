//! The files of `influxd backup -portable`: manifests, the meta file, and an archive for each shard.

use std::io::{self, Read, Write};

use model::input_error::{Error, Result};
use serde_json::Value;

use super::cursor::Cursor;
use super::folder::{Shard, shard_file};
use super::meta_db::{Database, read_meta_bytes};
use super::source::File;

/// The most files of one shard.
const SHARD_FILES_MAX: usize = 100_000;

/// What one run of `influxd backup` wrote.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// The name of the file with the databases and their policies.
    pub meta: String,
    /// The shards, still without files, each with the name of its archive.
    pub archives: Vec<(Shard, String)>,
}

impl Manifest {
    /// Reads a file that ends in `.manifest`.
    ///
    /// # Errors
    /// 22P04 if it is not one of InfluxDB 1.x.
    pub fn read(bytes: &[u8]) -> Result<Self> {
        let manifest = serde_json::from_slice(bytes).ok().and_then(|json| Self::of(&json));
        manifest.ok_or_else(|| {
            Error::format("it is not the manifest of a portable backup of InfluxDB 1.x")
                .hint("of InfluxDB 2, name the folder that has influxd.bolt, or export each bucket with influxd inspect export-lp")
        })
    }

    fn of(json: &Value) -> Option<Self> {
        let text = |object: &Value, key: &str| Some(object.get(key)?.as_str()?.to_owned());
        let archive = |file: &Value| {
            let (database, policy) = (text(file, "database")?, text(file, "policy")?);
            let shard =
                Shard { database, policy, id: file.get("shardID")?.as_u64()?, ..Shard::default() };
            Some((shard, text(file, "fileName")?))
        };
        let archives = match json.get("files")? {
            Value::Null => Vec::new(),
            files => files.as_array()?.iter().map(archive).collect::<Option<_>>()?,
        };
        Some(Self { meta: text(json.get("meta")?, "fileName")?, archives })
    }
}

/// Reads the databases of the meta file: a protocol buffer whose first field is a `meta.db`.
///
/// # Errors
/// 22P04 if it is damaged.
pub fn read_backup_meta(path: &str, bytes: &[u8]) -> Result<Vec<Database>> {
    let meta = bytes.strip_prefix(b"\x0a").and_then(|rest| Cursor(rest).counted().ok());
    let meta = meta.ok_or_else(|| {
        Error::format(format!("file \"{path}\" is not the meta file of a backup of InfluxDB 1.x"))
    })?;
    read_meta_bytes(path, meta)
}

/// Copies the values and deletes of a shard from its tar archive to `out`, one file after another.
/// Returns these files, each with its offset there. Their paths are only names: none is opened.
///
/// # Errors
/// What reading or writing says; an archive that ends early.
pub fn unpack_shard(archive: impl Read, out: &mut impl Write) -> io::Result<Vec<(File, u64)>> {
    let (mut archive, mut files, mut offset) = (tar::Archive::new(archive), Vec::new(), 0);
    // Raw, because tar would hold an extended header of any size in memory.
    let mut long_path = None;
    for entry in archive.entries()?.raw(true) {
        let mut entry = entry?;
        let kind = entry.header().entry_type();
        if kind.is_pax_local_extensions() || kind.is_gnu_longname() {
            long_path = extended_path(&mut entry, kind)?;
            continue;
        }
        let path = long_path.take().unwrap_or_else(|| entry.header().path_bytes().into_owned());
        let path = String::from_utf8_lossy(&path).into_owned();
        if !kind.is_file() || shard_file(&path).is_none() {
            continue;
        }
        if files.len() == SHARD_FILES_MAX {
            return Err(io::Error::other(format!("it has more than {SHARD_FILES_MAX} files")));
        }
        let size_bytes = io::copy(&mut entry, out)?;
        if size_bytes != entry.size() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        files.push((File { path, size_bytes }, offset));
        offset += size_bytes;
    }
    // The checksum of gzip follows the end of the archive.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    out.flush()?;
    Ok(files)
}

/// Reads a header that gives the next file a path that is long, or not ASCII.
fn extended_path(header: &mut impl Read, kind: tar::EntryType) -> io::Result<Option<Vec<u8>>> {
    const HEADER_BYTES_MAX: u64 = 4 << 10;
    let mut bytes = Vec::new();
    header.take(HEADER_BYTES_MAX).read_to_end(&mut bytes)?;
    if kind.is_gnu_longname() {
        return Ok(bytes.split(|byte| *byte == 0).next().map(<[u8]>::to_vec));
    }
    let path = tar::PaxExtensions::new(&bytes).flatten().find(|one| one.key_bytes() == b"path");
    Ok(path.map(|path| path.value_bytes().to_vec()))
}
