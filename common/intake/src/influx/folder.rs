//! Finds the shards among the files of InfluxDB: `database/policy/shard/file`, below both `data` and `wal`.

use std::collections::BTreeMap;

use model::input_error::{Error, Result};

use super::source::File;

/// The files that hold one time range of one retention policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shard {
    /// Its database; empty if the paths are too short to name it.
    pub database: String,
    /// Its retention policy; empty if the paths are too short to name it.
    pub policy: String,
    /// Its id, which is the name of its folders.
    pub id: u64,
    /// TSM files, oldest first, each with its tombstones.
    pub tsm: Vec<(File, Option<File>)>,
    /// Segments of the WAL, oldest first.
    pub wal: Vec<File>,
}

/// What a file of a shard is, by its name. The numbers tell its age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShardFile {
    /// `generation-sequence.tsm`.
    Tsm(u64, u64),
    /// `generation-sequence.tombstone`.
    Tombstones(u64, u64),
    /// `_number.wal`.
    Wal(u64),
}

impl Shard {
    /// Returns the length of all its files.
    pub fn size_bytes(&self) -> u64 {
        let tsm = self.tsm.iter().flat_map(|(file, tombstones)| [Some(file), tombstones.as_ref()]);
        tsm.flatten().chain(&self.wal).map(|file| file.size_bytes).sum()
    }
}

/// Returns the shard and the kind of a file that holds values or deletes. Indexes and temporary files hold none.
pub fn shard_file(path: &str) -> Option<(u64, ShardFile)> {
    let mut parts = path.rsplit('/');
    let (stem, ending) = parts.next()?.rsplit_once('.')?;
    let numbers = || {
        let (generation, sequence) = stem.split_once('-')?;
        generation.parse().ok().zip(sequence.parse().ok())
    };
    let kind = match ending {
        "tsm" => numbers().map(|(generation, sequence)| ShardFile::Tsm(generation, sequence)),
        "tombstone" => {
            numbers().map(|(generation, sequence)| ShardFile::Tombstones(generation, sequence))
        }
        "wal" => stem.strip_prefix('_')?.parse().ok().map(ShardFile::Wal),
        _ => None,
    };
    parts.next()?.parse().ok().zip(kind)
}

/// Sorts files into shards, by database, policy and id. Other files are ignored.
///
/// # Errors
/// 22023 if the files are of several installations.
pub fn shards(files: Vec<File>) -> Result<Vec<Shard>> {
    let mut found: BTreeMap<(String, String, u64), BTreeMap<ShardFile, File>> = BTreeMap::new();
    for file in files {
        let Some((id, kind)) = shard_file(&file.path) else { continue };
        let mut folders = file.path.rsplit('/').skip(2).map(str::to_owned);
        let policy = folders.next().unwrap_or_default();
        let key = (folders.next().unwrap_or_default(), policy, id);
        let path = file.path.clone();
        if let Some(other) = found.entry(key).or_default().insert(kind, file) {
            let message = format!("\"{path}\" and \"{}\" are the same file of a shard", other.path);
            return Err(Error::new("22023", message).hint("name the folder of one installation"));
        }
    }
    let shard = |((database, policy, id), files): (_, BTreeMap<ShardFile, File>)| {
        let mut shard = Shard { database, policy, id, ..Shard::default() };
        for (kind, file) in &files {
            match *kind {
                ShardFile::Tsm(generation, sequence) => {
                    let tombstones = files.get(&ShardFile::Tombstones(generation, sequence));
                    shard.tsm.push((file.clone(), tombstones.cloned()));
                }
                ShardFile::Tombstones(..) => {}
                ShardFile::Wal(_) => shard.wal.push(file.clone()),
            }
        }
        shard
    };
    Ok(found.into_iter().map(shard).collect())
}
