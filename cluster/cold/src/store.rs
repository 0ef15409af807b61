//! The objects of the stores that the settings name. Every request has a timeout.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use blob_store::encryption::{Keys, OpenError};
use blob_store::{Cause, Location, NamedStore};
use bytes::Bytes;
use futures::TryStreamExt;
use model::Reason;
use object_store::{ObjectStoreExt, PutMode};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};
use tskv::cold::{BLOCK_BYTES, BaseMap, CHUNK_BYTES};

use crate::sealing;

/// A client is used for this long. The next one has the keys that its file holds then.
const CLIENT_AGE_MAX: Duration = Duration::from_secs(300);

type Result<T> = std::result::Result<T, StoreError>;

/// The failure of a store.
#[derive(Clone, Debug)]
pub struct StoreError(Reason, String);

/// Object stores by name: real ones, or simulated ones.
#[async_trait]
pub trait Stores: Debug + Send + Sync {
    /// Fails unless the store is known and can hold bases. Sends no request.
    fn check(&self, store: &str) -> Result<()>;
    /// Returns whether the objects of a store are encrypted.
    fn is_encrypted(&self, _store: &str) -> bool {
        false
    }
    /// Returns whether processes outside of the cluster can reach the stores.
    fn are_shared(&self) -> bool {
        false
    }
    /// Writes an object durably.
    async fn put(&self, store: &str, name: &str, bytes: Bytes) -> Result<()>;
    /// Reads whole blocks of an object.
    async fn get(&self, store: &str, name: &str, range: Range<u64>) -> Result<Bytes>;
    /// Returns the names and sizes of the objects in a directory.
    async fn list(&self, store: &str, prefix: &str) -> Result<Vec<(String, u64)>>;
    /// Removes an object, which need not exist.
    async fn remove(&self, store: &str, name: &str) -> Result<()>;
}

/// The stores of a node's settings.
#[derive(Debug)]
pub struct NamedStores {
    stores: BTreeMap<String, NamedStore>,
    block_timeout: Duration,
    clients: Mutex<BTreeMap<String, Client>>,
}

/// Requests that start together share the making of it, which reads all the system's certificates.
#[derive(Debug)]
struct Client {
    since: Instant,
    location: Arc<OnceCell<Location>>,
}

impl StoreError {
    /// Makes the error of a store that cannot be reached.
    pub fn unavailable(store: &str, reason: impl Display) -> Self {
        Self(Reason::StoreUnavailable, format!("cold store \"{store}\" is unavailable: {reason}"))
    }

    /// Makes the error of an object that is missing, or is not what was written.
    pub fn damaged(store: &str, reason: impl Display) -> Self {
        Self(Reason::StoreDamaged, format!("cold store \"{store}\" is damaged: {reason}"))
    }

    fn of(store: &str, blob_store::Error { cause, message, .. }: blob_store::Error) -> Self {
        // object_store tells the status of most failed requests only in words.
        let says = |words: &[&str]| words.iter().any(|word| message.contains(word));
        if cause == Cause::Denied || says(&["401 Unauthorized", "403 Forbidden"]) {
            Self(Reason::StoreDenied, format!("cold store \"{store}\" denies access: {message}"))
        } else if cause == Cause::NotFound && !says(&["NoSuchBucket", "ContainerNotFound"]) {
            Self::damaged(store, message)
        } else {
            Self::unavailable(store, message)
        }
    }
}

impl From<StoreError> for tskv::Error {
    fn from(error: StoreError) -> Self {
        Self::Cold(error.0, error.1)
    }
}

impl From<StoreError> for cluster::Error {
    fn from(error: StoreError) -> Self {
        Self::Storage(error.into())
    }
}

impl NamedStores {
    /// Uses stores that get `timeout_seconds` for each block of a request.
    pub fn new(stores: BTreeMap<String, NamedStore>, timeout_seconds: u32) -> Self {
        Self { stores, block_timeout: crate::seconds(timeout_seconds), clients: Mutex::default() }
    }

    async fn request<T, F: Future<Output = blob_store::Result<T>>>(
        &self,
        store: &str,
        bytes: u64,
        send: impl FnOnce(Location) -> F,
    ) -> Result<T> {
        self.check(store)?;
        let limit = self.block_timeout * bytes.div_ceil(BLOCK_BYTES).max(1) as u32;
        let error = match timeout(limit, async { send(self.client(store).await?).await }).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => StoreError::of(store, error),
            Err(_) => StoreError::unavailable(
                store,
                format_args!("no answer within {} s", limit.as_secs()),
            ),
        };
        self.clients.lock().remove(store);
        Err(error)
    }

    async fn get_stored(&self, store: &str, name: &str, range: Range<u64>) -> Result<Bytes> {
        self.request(store, range.end - range.start, |at| async move {
            Ok(at.store.get_range(&at.below(name), range).await?)
        })
        .await
    }

    /// Runs work with the keys that the file of an encrypted store holds now.
    async fn with_keys<T: Send + 'static>(
        &self,
        store: &str,
        work: impl FnOnce(&Keys) -> T + Send + 'static,
    ) -> Result<T> {
        let named = self.stores[store].clone();
        let done = tokio::task::spawn_blocking(move || {
            let keys = Keys::derive(&named.encryption_keys()?).ok_or("it has no key_file")?;
            Ok(work(&keys))
        });
        let done = done.await.unwrap_or_else(|error| Err(error.to_string()));
        done.map_err(|reason: String| StoreError::unavailable(store, reason))
    }

    async fn client(&self, store: &str) -> blob_store::Result<Location> {
        let location = {
            let mut clients = self.clients.lock();
            clients.retain(|_, client| client.since.elapsed() < CLIENT_AGE_MAX);
            let new = || Client { since: Instant::now(), location: Arc::default() };
            Arc::clone(&clients.entry(store.to_owned()).or_insert_with(new).location)
        };
        location.get_or_try_init(|| self.stores[store].locate()).await.cloned()
    }
}

#[async_trait]
impl Stores for NamedStores {
    fn check(&self, store: &str) -> Result<()> {
        match self.stores.contains_key(store) {
            true => Ok(()),
            false => Err(StoreError::unavailable(store, "the settings of the node do not name it")),
        }
    }

    fn are_shared(&self) -> bool {
        true
    }

    fn is_encrypted(&self, store: &str) -> bool {
        self.stores.get(store).is_some_and(|named| named.key_file.is_some())
    }

    async fn put(&self, store: &str, name: &str, mut bytes: Bytes) -> Result<()> {
        if self.is_encrypted(store) {
            let name = name.to_owned();
            let sealed =
                self.with_keys(store, move |keys| sealing::seal(keys, &name, &bytes)).await?;
            bytes = sealed.map_err(|error| StoreError::of(store, error))?;
        }
        let name = if self.is_encrypted(store) { sealing::stored_name(name) } else { name };
        self.request(store, bytes.len() as u64, |at| async move {
            at.put_durably(&at.below(name), bytes, PutMode::Overwrite).await
        })
        .await
    }

    async fn get(&self, store: &str, name: &str, range: Range<u64>) -> Result<Bytes> {
        if !self.is_encrypted(store) {
            return self.get_stored(store, name, range).await;
        }
        let (stored, name) = (sealing::stored_name(name), name.to_owned());
        let sealed = self.get_stored(store, stored, sealing::stored_range(&range)).await?;
        let opened =
            self.with_keys(store, move |keys| sealing::open(keys, &name, range.start, &sealed));
        opened.await?.map_err(|error| match error {
            OpenError::UnknownKey => StoreError::unavailable(
                store,
                format_args!("its key_file lacks the key of {stored}"),
            ),
            OpenError::Changed => StoreError::damaged(store, format_args!("{stored} was changed")),
        })
    }

    async fn list(&self, store: &str, prefix: &str) -> Result<Vec<(String, u64)>> {
        self.request(store, 0, |at| async move {
            let listed = at.store.list(Some(&at.below(prefix)));
            let named = listed.map_ok(|one| {
                let bytes = if self.is_encrypted(store) {
                    sealing::content_bytes(one.size)
                } else {
                    one.size
                };
                (format!("{prefix}/{}", one.location.filename().unwrap_or_default()), bytes)
            });
            Ok(named.try_collect().await?)
        })
        .await
    }

    async fn remove(&self, store: &str, name: &str) -> Result<()> {
        self.request(store, 0, |at| async move {
            let path = at.below(name);
            match at.store.delete(&path).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(error.into()),
            }
            if let Some(file) = at.folder.map(|root| root.join(path.as_ref()))
                && let Err(error) = tokio::fs::remove_dir(tskv::disk::parent(&file)).await
            {
                tracing::trace!(%error, "the directory has further objects");
            }
            Ok(())
        })
        .await
    }
}

// FORMAT: docs/formats/cold.md, v1
pub(crate) fn chunk_name(prefix: &str, number: u64, sha256: &[u8; 32]) -> String {
    format!("{prefix}/{number:06}-{}", sha256.map(|byte| format!("{byte:02x}")).concat())
}

pub(crate) fn stub_name(prefix: &str, number: u64) -> String {
    format!("{prefix}/stub-{number:06}")
}

/// Returns the directory of the marker of the cluster that a prefix belongs to.
pub(crate) fn marker_directory(prefix: &str) -> String {
    format!("{}/store", prefix.rsplit_once('/').map_or(prefix, |(cluster, _)| cluster))
}

/// Fails unless the store has the marker that `COLD_STORE` wrote. A directory that is not mounted,
/// or a wrong URL, looks like an empty store that works.
pub(crate) async fn check_marker(stores: &dyn Stores, store: &str, prefix: &str) -> Result<()> {
    let directory = marker_directory(prefix);
    if stores.list(store, &directory).await?.is_empty() {
        let reason = format!("it lacks {directory}/marker: check its url, and that it is mounted");
        return Err(StoreError::unavailable(store, reason));
    }
    Ok(())
}

/// Fails if the store has got or lost its `key_file` since a base was written.
pub(crate) async fn check_sealing(stores: &dyn Stores, store: &str, prefix: &str) -> Result<()> {
    let (objects, first) = (stores.list(store, prefix).await?, format!("{prefix}/000000"));
    let chunk = objects.iter().find(|(name, _)| sealing::stored_name(name) == first);
    let reason = match (chunk.map(|(name, _)| *name == first), stores.is_encrypted(store)) {
        (Some(true), false) => "its rows are encrypted, but it has no key_file",
        (Some(false), true) => "it has a key_file, but its rows are plain: take the key_file out",
        _ => return Ok(()),
    };
    Err(StoreError::unavailable(store, reason))
}

/// Fetches some blocks of one chunk in one request, and checks each.
pub(crate) async fn get_blocks(
    stores: &dyn Stores,
    map: &BaseMap,
    blocks: Range<u64>,
) -> Result<Vec<Result<Bytes>>> {
    let offset = blocks.start * BLOCK_BYTES;
    let (chunk, start) = (offset / CHUNK_BYTES, offset % CHUNK_BYTES);
    let (name, len) = (
        chunk_name(&map.prefix, chunk, &map.chunks[chunk as usize]),
        map.bytes.min(blocks.end * BLOCK_BYTES) - offset,
    );
    let bytes = stores.get(&map.store, &name, start..start + len).await;
    if bytes.as_ref().is_err_and(|error| error.0 == Reason::StoreDamaged) {
        check_marker(stores, &map.store, &map.prefix).await?;
        check_sealing(stores, &map.store, &map.prefix).await?;
    }
    let mut rest = bytes?;
    let checked = blocks.map(|block| {
        let len = BLOCK_BYTES.min(map.bytes - block * BLOCK_BYTES) as usize;
        let bytes = rest.split_to(len.min(rest.len()));
        if bytes.len() != len || crc32fast::hash(&bytes) != map.blocks[block as usize] {
            return Err(StoreError::damaged(
                &map.store,
                format_args!("{name} has another checksum"),
            ));
        }
        Ok(bytes)
    });
    Ok(checked.collect())
}
