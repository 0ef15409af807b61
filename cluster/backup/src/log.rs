//! The log in a store: numbered objects with the cuts of one archive, each created only if absent.
//!
//! - `archive` writes them, and `draft` collects one
//! - `ranges` tells which times can be restored
//! - `recovery` brings a backup forward to a cut
//! - `standby` follows the log, and ends it with the fence
//! - `mirror` gives a standby the slots and subscriptions
//! - `rejoin` lets an old primary follow without a backup
//!
//! Invariant: the objects of one span have every change in order. A gap begins another span.
// FORMAT: docs/formats/log.md, v1

pub(crate) mod archive;
mod draft;
mod mirror;
pub(crate) mod ranges;
pub(crate) mod recovery;
mod rejoin;
pub(crate) mod standby;

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use blob_store::encryption::OpenError;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{CatalogRow, PrimaryJournal, ReaderName};
use model::BucketId;
use model::series_key::hash_bytes;
use model::wire::{Decoded, Reader, Write, malformed};
use serde::{Deserialize, Serialize};
use tskv::sealed;

use crate::blocking;
use crate::error::{Error, Result};
use crate::store::{Folder, Store};

const MAGIC: &[u8; 8] = b"CNOSLOG\0";
const VERSION: u32 = 1;
/// No object or piece is larger.
const BYTES_MAX: usize = 512 << 20;
/// Objects that are read or removed at once.
const OBJECTS_AT_ONCE: usize = 16;
/// One removal takes so many objects and pieces, those of 12 days at `LOG '1s'`. The next takes more.
const REMOVED_MAX: usize = 2 << 20;

/// Names the log of one archive of one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct History(pub(crate) u64);

/// Where a backup joins a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogStart {
    pub(crate) history: History,
    pub(crate) reader: u64,
    /// All that the backup lacks is in later objects.
    pub(crate) object: u64,
    /// This cut has all that the backup has. It is the first that can be restored.
    pub(crate) cut: u64,
    pub(crate) time_ns: i64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct LogObject {
    number: u64,
    /// The id of the reader that wrote this span; 0 where the archive was closed.
    reader: u64,
    /// The number of the span's first object, which has no cuts.
    span_start: u64,
    /// The last object before this one that has events; 0 if the span has none.
    previous_events: u64,
    last_cut: u64,
    /// No later cut has an earlier time.
    until_ns: i64,
    /// Set in the end marker: the cluster that was promoted.
    ended_by: Option<u64>,
    cuts: Vec<LoggedCut>,
    pieces: Vec<Piece>,
    /// In the log of a whole cluster: its readers after these cuts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    journal: Option<PrimaryJournal>,
    /// The bytes of the piece without a name.
    #[serde(skip)]
    inline: Bytes,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct LoggedCut {
    number: u64,
    time_ns: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    rows: Vec<CatalogRow>,
    /// Its DDL, in words.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    events: Vec<String>,
    /// The buckets that were dropped before their records were archived.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    incomplete: Vec<BucketId>,
}

/// Blocks that are stored together.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Piece {
    name: Option<String>,
    blocks: Vec<Block>,
}

/// Compressed records of one shard.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Block {
    bucket: BucketId,
    shard: usize,
    bytes: usize,
    /// The cuts that they belong to, in order, each with the number of its records.
    cuts: Vec<(u64, usize)>,
}

/// One history in a store.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    store: Store,
    history: History,
}

impl History {
    /// Derives it from the number of the journal, so that it outlasts a reader.
    fn of(journal: u64, reader: &ReaderName) -> Self {
        let tenant = reader.tenant.unwrap_or_default();
        Self(hash_bytes(format!("{journal} {tenant} {}", reader.name).as_bytes()))
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl LogObject {
    /// Returns an empty object that continues this one.
    fn next(&self) -> Self {
        let has_events = self.cuts.iter().any(|cut| !cut.events.is_empty());
        Self {
            number: self.number.saturating_add(1),
            previous_events: if has_events { self.number } else { self.previous_events },
            cuts: Vec::new(),
            pieces: Vec::new(),
            journal: None,
            inline: Bytes::new(),
            ..*self
        }
    }
}

fn name_of(number: u64) -> String {
    format!("{number:020}")
}

impl Log {
    pub(crate) fn new(store: &Store, history: History) -> Self {
        Self { store: store.clone(), history }
    }

    /// Removes the objects before one, with their pieces, but never the last. Returns their bytes.
    pub(crate) async fn remove_before(&self, number: u64) -> Result<u64> {
        let last = self.store.highest_number(self.folder(), &name_of(0)).await?.unwrap_or(0);
        let left = AtomicUsize::new(REMOVED_MAX);
        let if_old = |name: &str| {
            name.split('.').next()?.parse::<u64>().ok().filter(|own| *own < number.min(last))?;
            left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).ok()?;
            Some(name.to_owned())
        };
        let names = self.store.list(self.folder(), if_old).await?;
        let bytes = names.values().sum();
        let remove = |name: String| async move { self.store.remove(self.folder(), &name).await };
        let removed = stream::iter(names.into_keys()).map(remove).buffered(OBJECTS_AT_ONCE);
        removed.try_collect::<()>().await.map(|()| bytes)
    }

    /// Returns the last object. A number that is known to exist shortens the listing.
    async fn last(&self, known: u64) -> Result<Option<LogObject>> {
        for before in [known.saturating_sub(1), 0] {
            let number = self.store.highest_number(self.folder(), &name_of(before)).await?;
            if let Some(number) = number {
                return self.read(number).await.map(Some);
            }
        }
        Ok(None)
    }

    /// Returns whether the store has objects or pieces of these names.
    async fn has_all(&self, names: &[&str]) -> Result<bool> {
        for name in names {
            if self.store.size(self.folder(), name).await?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn read(&self, number: u64) -> Result<LogObject> {
        self.read_if_there(number)
            .await?
            .ok_or_else(|| self.damaged(&name_of(number), "is missing"))
    }

    async fn read_if_there(&self, number: u64) -> Result<Option<LogObject>> {
        let name = name_of(number);
        let Some(bytes) = self.get(&name).await? else { return Ok(None) };
        let mut reader = Reader::new(&bytes);
        match reader.bytes().ok().and_then(|head| serde_json::from_slice::<LogObject>(head).ok()) {
            Some(head)
                if head.number == number
                    && head.previous_events < number
                    && (1..=number).contains(&head.span_start) =>
            {
                Ok(Some(LogObject { inline: bytes.slice(reader.position()..), ..head }))
            }
            _ => Err(self.damaged(&name, "is malformed")),
        }
    }

    /// Reads objects in order, which must all be of one reader's span.
    fn read_span(
        &self,
        reader: u64,
        numbers: RangeInclusive<u64>,
    ) -> BoxStream<'_, Result<LogObject>> {
        let read = move |number| async move {
            let object = Some(self.read(number).await?).filter(|object| object.reader == reader);
            object.ok_or_else(|| self.damaged(&name_of(number), "does not continue the backup"))
        };
        stream::iter(numbers).map(read).buffered(OBJECTS_AT_ONCE).boxed()
    }

    /// Returns the bytes of each block of a piece.
    async fn read_blocks(&self, object: &LogObject, piece: &Piece) -> Result<Vec<Bytes>> {
        let bytes = match &piece.name {
            Some(name) => self.get(name).await?.ok_or_else(|| self.damaged(name, "is missing"))?,
            None => object.inline.clone(),
        };
        let mut reader = Reader::new(&bytes);
        let blocks =
            piece.blocks.iter().map(|block| Ok(bytes.slice_ref(reader.take(block.bytes)?)));
        let blocks: Decoded<_> = blocks.collect();
        blocks.map_err(|_| self.damaged(&name_of(object.number), "names more blocks than it has"))
    }

    /// Returns `false` if another object has its number.
    async fn append(&self, object: &LogObject) -> Result<bool> {
        let (name, mut body) = (name_of(object.number), Vec::new());
        body.put_bytes(&serde_json::to_vec(object).map_err(Error::internal)?);
        body.extend_from_slice(&object.inline);
        self.store.create(self.folder(), &name, self.seal(&name, body).await?).await
    }

    async fn put_piece(&self, name: &str, body: Vec<u8>) -> Result<()> {
        self.store.put(self.folder(), name, self.seal(name, body).await?).await
    }

    async fn seal(&self, name: &str, body: Vec<u8>) -> Result<Bytes> {
        let (keys, path) = (self.store.keys(), self.path(name));
        let sealed = blocking(move || {
            let mut out = sealed::begin(MAGIC, VERSION);
            out.put_bytes(path.as_bytes());
            out.put_u8(keys.is_some().into());
            out.extend(match keys {
                Some(keys) => keys.seal(&path, &body)?,
                None => body,
            });
            let out = Some(sealed::seal(out)).filter(|out| out.len() <= BYTES_MAX);
            out.map(Bytes::from)
                .ok_or_else(|| Error::internal(format!("{path} would be too large")))
        });
        sealed.await?
    }

    async fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let Some(bytes) = self.store.get(self.folder(), name, BYTES_MAX).await? else {
            return Ok(None);
        };
        let (log, name) = (self.clone(), name.to_owned());
        blocking(move || log.open(&name, &bytes).map(Some)).await?
    }

    fn open(&self, name: &str, bytes: &Bytes) -> Result<Bytes> {
        let path = self.path(name);
        let parts = sealed::open(bytes, MAGIC, VERSION).and_then(|mut reader| {
            if reader.str()? != path {
                return malformed("it was written under another name");
            }
            Ok((reader.u8()? != 0, reader.take(reader.remaining())?))
        });
        let (is_encrypted, body) =
            parts.map_err(|error| self.damaged(name, &format!("cannot be read: {error}")))?;
        let wrong_key =
            |what| Error::WrongKey(format!("{path} in store \"{}\" {what}", self.store.name()));
        match (is_encrypted, self.store.keys()) {
            (false, None) => Ok(bytes.slice_ref(body)),
            (false, Some(_)) => Err(wrong_key("is not encrypted")),
            (true, None) => Err(wrong_key("is encrypted")),
            (true, Some(keys)) => match keys.open(&path, body) {
                Ok((content, _)) => Ok(content.into()),
                Err(OpenError::UnknownKey) => Err(wrong_key("is encrypted with another key")),
                Err(OpenError::Changed) => Err(self.damaged(name, "was changed")),
            },
        }
    }

    fn folder(&self) -> Folder {
        Folder::Log(self.history)
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{}/{name}", self.folder().name(), self.history)
    }

    fn damaged(&self, name: &str, what: &str) -> Error {
        Error::LogDamaged(format!("{} in store \"{}\" {what}", self.path(name), self.store.name()))
    }
}
