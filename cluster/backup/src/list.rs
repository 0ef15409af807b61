//! The list of a backup: a small object that is written last, and names all the rest.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use blob_store::encryption::{KeyId, OpenError};
use bytes::Bytes;
use chrono::{DateTime, NaiveDateTime};
use model::TenantId;
use serde::{Deserialize, Serialize};

use crate::chunks::{Checksum, Chunk};
use crate::error::{Error, Result};
use crate::log::LogStart;
use crate::store::{Folder, Store};

const PLAIN_VERSION: u32 = 1;
const ENCRYPTED_VERSION: u32 = 2;
const BYTES_MAX: usize = 1 << 20;
/// A name is a time in UTC, so names sort by age.
const NAME_FORMAT: &str = "%Y%m%dT%H%M%S%.3fZ";
const EXTENSION: &str = ".json";

/// What a backup is of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// The whole cluster.
    All,
    /// One database.
    Database {
        /// The name of its tenant.
        tenant: String,
        /// Its name.
        name: String,
    },
}

/// What is known of a backup without reading its chunks.
// FORMAT: docs/formats/backup.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct List {
    /// Its name, unique in its store.
    pub name: String,
    /// What it is of.
    pub scope: Scope,
    /// Its moment by the clock of the node that took it, nanoseconds.
    pub time_ns: i64,
    /// The cluster that it is of.
    pub cluster: u64,
    /// The primary of that cluster, if it was a standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<u64>,
    /// The id of the tenant of its database, if it has separate databases and so may be renamed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant_id: Option<TenantId>,
    /// The schedule that took it.
    pub schedule: Option<String>,
    /// The number of its files.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The bytes that it added to the store.
    pub sent_bytes: u64,
    pub(crate) contents: Vec<Chunk>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) log: Option<LogStart>,
    /// The key that sealed it and all its chunks.
    #[serde(skip)]
    pub(crate) key: Option<KeyId>,
}

/// An encrypted list.
// FORMAT: docs/formats/backup.md, v2
#[derive(Serialize, Deserialize)]
struct Envelope {
    /// In Base64.
    sealed: String,
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    cnosdb_backup: u32,
    #[serde(flatten)]
    list: T,
}

fn time_ms_of(name: &str) -> Option<i64> {
    let time = NaiveDateTime::parse_from_str(name, NAME_FORMAT).ok()?;
    Some(time.and_utc().timestamp_millis()).filter(|time_ms| name_of(*time_ms) == name)
}

fn name_of(time_ms: i64) -> String {
    DateTime::from_timestamp_millis(time_ms).unwrap_or_default().format(NAME_FORMAT).to_string()
}

/// Returns the name of a new backup. It sorts after all others, even if the clock was set back.
pub(crate) fn next_name(time_ns: i64, names: &[String]) -> String {
    let after = names.last().and_then(|last| time_ms_of(last)).map_or(0, |last| last + 1);
    name_of(after.max(time_ns / 1_000_000))
}

/// Returns the names of the backups in a store, the oldest first.
///
/// # Errors
/// What the store says.
pub async fn list_names(store: &Store) -> Result<Vec<String>> {
    let parse = |file: &str| time_ms_of(file.strip_suffix(EXTENSION)?);
    Ok(store.list(Folder::Lists, parse).await?.into_keys().map(name_of).collect())
}

/// Reads the list of a backup.
///
/// # Errors
/// `NotFound`, `Damaged`, `Newer`, `WrongKey`; what the store says.
pub async fn read_list(store: &Store, name: &str) -> Result<List> {
    let file = format!("{name}{EXTENSION}");
    let bytes = match time_ms_of(name) {
        Some(_) => store.get(Folder::Lists, &file, BYTES_MAX).await?,
        None => None,
    };
    let bytes = bytes.ok_or_else(|| not_found(store, name))?;
    let damaged =
        |what: &str| Error::damaged(name, format!("{}/{file} {what}", Folder::Lists.name()));
    let line = bytes.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
    if with_checksum(line) != bytes {
        return Err(damaged("has another checksum"));
    }
    let malformed = |error: serde_json::Error| damaged(&format!("is malformed: {error}"));
    let head: Versioned<serde::de::IgnoredAny> = serde_json::from_slice(line).map_err(malformed)?;
    let wrong_key = |what: &str| {
        Error::WrongKey(format!("backup \"{name}\" in store \"{}\" {what}", store.name()))
    };
    let list: List = match (head.cnosdb_backup, store.keys()) {
        (PLAIN_VERSION, None) => serde_json::from_slice(line).map_err(malformed)?,
        // Anybody who can write to the store could have made it.
        (PLAIN_VERSION, Some(_)) => return Err(wrong_key("is not encrypted")),
        (ENCRYPTED_VERSION, None) => return Err(wrong_key("is encrypted")),
        (ENCRYPTED_VERSION, Some(keys)) => {
            let Envelope { sealed } = serde_json::from_slice(line).map_err(malformed)?;
            let sealed = BASE64_STANDARD.decode(sealed).unwrap_or_default();
            let (text, key) = keys.open(name, &sealed).map_err(|error| match error {
                OpenError::UnknownKey => wrong_key("is encrypted with another key"),
                OpenError::Changed => damaged("was changed"),
            })?;
            List { key: Some(key), ..serde_json::from_slice(&text).map_err(malformed)? }
        }
        (newer, _) => return Err(Error::Newer(name.to_owned(), newer)),
    };
    if list.name == name { Ok(list) } else { Err(damaged("is the list of another backup")) }
}

pub(crate) fn not_found(store: &Store, name: &str) -> Error {
    Error::NotFound(format!("backup \"{name}\" does not exist in store \"{}\"", store.name()))
}

pub(crate) async fn remove_list(store: &Store, name: &str) -> Result<()> {
    store.remove(Folder::Lists, &format!("{name}{EXTENSION}")).await
}

/// Appends a second line with the checksum of the first.
fn with_checksum(line: &[u8]) -> Bytes {
    [line, format!("{}\n", Checksum::of(line)).as_bytes()].concat().into()
}

impl List {
    /// Returns the cluster that has written its rows, and ran its schedules.
    pub fn original(&self) -> u64 {
        self.primary.unwrap_or(self.cluster)
    }

    /// Makes the backup exist.
    pub(crate) async fn write(&self, store: &Store) -> Result<()> {
        let line = match store.keys() {
            None => serde_json::to_string(&Versioned { cnosdb_backup: PLAIN_VERSION, list: self }),
            Some(keys) => {
                let text = serde_json::to_vec(self).map_err(Error::internal)?;
                let list =
                    Envelope { sealed: BASE64_STANDARD.encode(keys.seal(&self.name, &text)?) };
                serde_json::to_string(&Versioned { cnosdb_backup: ENCRYPTED_VERSION, list })
            }
        };
        let bytes = with_checksum(format!("{}\n", line.map_err(Error::internal)?).as_bytes());
        if store.create(Folder::Lists, &format!("{}{EXTENSION}", self.name), bytes).await? {
            return Ok(());
        }
        Err(Error::Busy(format!("store \"{}\" has a backup \"{}\"", store.name(), self.name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_name_sorts_last_although_the_clock_went_back() {
        let first = next_name(1_798_234_778_123_456_789, &[]);
        assert_eq!(first, "20261225T213938.123Z");
        assert_eq!(next_name(5, &[first]), "20261225T213938.124Z");
        assert_eq!(time_ms_of("../20261225T213938.123Z"), None);
    }
}
