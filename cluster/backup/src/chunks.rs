//! Chunks: pieces of files, stored under their SHA-256, or in an encrypted store under their HMAC.
//! Equal pieces are stored once, whichever backups name them.
//! Invariant: no byte that was read is used before its checksum was compared.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::blocking;
use crate::error::{Error, Result};
use crate::store::{Folder, Store};

/// The most bytes of a chunk. Each is one request, so no upload is left unfinished.
pub(crate) const CHUNK_BYTES: usize = 8 << 20;
/// Chunks that a statement has in memory at once.
pub(crate) const CHUNKS_AT_ONCE: usize = 4;

/// A SHA-256 or an HMAC-SHA-256, written in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Checksum([u8; 32]);

/// A stored piece.
// FORMAT: docs/formats/backup.md, v1
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) sha256: Checksum,
    pub(crate) bytes: u64,
}

/// Sends the chunks that a store lacks.
#[derive(Debug)]
pub(crate) struct Sender<'a> {
    store: &'a Store,
    /// The size of each chunk that is there.
    present: Mutex<BTreeMap<Checksum, u64>>,
    sent_bytes: Mutex<u64>,
    /// Taken before a chunk is read.
    pub(crate) memory: Semaphore,
}

impl Checksum {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        let mut sum = [0; 32];
        sum.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref());
        Self(sum)
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (pairs, []) = text.as_bytes().as_chunks::<2>() else { return None };
        let digit = |byte| b"0123456789abcdef".iter().position(|digit| *digit == byte);
        let bytes = pairs.iter().map(|[high, low]| Some((digit(*high)? * 16 + digit(*low)?) as u8));
        bytes.collect::<Option<Vec<u8>>>()?.try_into().ok().map(Self)
    }
}

impl fmt::Display for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl From<Checksum> for String {
    fn from(sum: Checksum) -> Self {
        sum.to_string()
    }
}

impl TryFrom<String> for Checksum {
    type Error = &'static str;

    fn try_from(text: String) -> std::result::Result<Self, Self::Error> {
        Self::parse(&text).ok_or("not a SHA-256")
    }
}

impl Chunk {
    async fn of(store: &Store, bytes: &Bytes) -> Result<Self> {
        let (keys, bytes) = (store.keys(), bytes.clone());
        blocking(move || Self {
            sha256: keys
                .map_or_else(|| Checksum::of(&bytes), |keys| Checksum(keys.name_of(&bytes))),
            bytes: bytes.len() as u64,
        })
        .await
    }

    /// Reads and checks a chunk of a backup.
    pub(crate) async fn read(self, store: &Store, backup: &str) -> Result<Bytes> {
        let name = self.sha256.to_string();
        let damaged =
            |what| Error::damaged(backup, format!("{}/{name} {what}", Folder::Chunks.name()));
        let bytes = store.get(Folder::Chunks, &name, CHUNK_BYTES + store.seal_bytes()).await?;
        let bytes = bytes.ok_or_else(|| damaged("is missing"))?;
        let checked = match store.keys() {
            Some(keys) => {
                let opened = blocking(move || keys.open(&self.sha256.to_string(), &bytes)).await?;
                opened.ok().map(|(content, _)| Bytes::from(content))
            }
            None => (Self::of(store, &bytes).await? == self).then_some(bytes),
        };
        let checked = checked.filter(|content| content.len() as u64 == self.bytes);
        checked.ok_or_else(|| damaged("has another checksum"))
    }
}

/// Returns the size of each chunk in a store.
pub(crate) async fn stored(store: &Store) -> Result<BTreeMap<Checksum, u64>> {
    let mut sizes = store.list(Folder::Chunks, Checksum::parse).await?;
    for size in sizes.values_mut() {
        *size = size.saturating_sub(store.seal_bytes() as u64);
    }
    Ok(sizes)
}

impl<'a> Sender<'a> {
    /// Finds out what is there. The caller holds the lease, so nobody removes any of it.
    pub(crate) async fn new(store: &'a Store) -> Result<Self> {
        let present = Mutex::new(stored(store).await?);
        let memory = Semaphore::new(CHUNKS_AT_ONCE);
        Ok(Self { store, present, sent_bytes: Mutex::default(), memory })
    }

    pub(crate) fn has(&self, chunk: &Chunk) -> bool {
        self.present.lock().get(&chunk.sha256) == Some(&chunk.bytes)
    }

    pub(crate) fn sent_bytes(&self) -> u64 {
        *self.sent_bytes.lock()
    }

    pub(crate) async fn send(&self, bytes: Bytes) -> Result<Chunk> {
        let chunk = Chunk::of(self.store, &bytes).await?;
        if !self.has(&chunk) {
            let object = match self.store.keys() {
                Some(keys) => {
                    blocking(move || keys.seal(&chunk.sha256.to_string(), &bytes)).await??.into()
                }
                None => bytes,
            };
            self.store.put(Folder::Chunks, &chunk.sha256.to_string(), object).await?;
            self.present.lock().insert(chunk.sha256, chunk.bytes);
            *self.sent_bytes.lock() += chunk.bytes;
        }
        Ok(chunk)
    }

    /// Asks the store anew whether it has kept these chunks.
    pub(crate) async fn confirm(self, chunks: Vec<Chunk>) -> Result<()> {
        drop(self.present);
        let listed = stored(self.store).await?;
        for chunk in chunks {
            // The listing of some stores lags behind their objects.
            let name = chunk.sha256.to_string();
            let object_bytes = chunk.bytes + self.store.seal_bytes() as u64;
            if listed.get(&chunk.sha256) != Some(&chunk.bytes)
                && self.store.size(Folder::Chunks, &name).await? != Some(object_bytes)
            {
                return Err(self.store.lost(Folder::Chunks, &name));
            }
        }
        Ok(())
    }
}
