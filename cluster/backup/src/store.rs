//! The objects of a store, in a few folders below its location.
//! Invariant: an object is seen whole or not at all. On a disk, all earlier ones are durable before a list is seen.

use std::collections::BTreeMap;
use std::io;
use std::path::Path as FilePath;
use std::sync::Arc;

use blob_store::encryption::{Keys, SEAL_BYTES};
use blob_store::{Cause, Location, NamedStore};
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutMode};
use ring::rand::{SecureRandom, SystemRandom};
use tskv::disk::{Disk, OsDisk, parent};

use crate::blocking;
use crate::error::{Error, Result};
use crate::log::History;

/// The most objects of a folder: 64 TiB in whole chunks.
const OBJECTS_MAX: usize = 8 << 20;

/// A place that holds backups.
#[derive(Clone, Debug)]
pub struct Store {
    location: Location,
    name: String,
    /// Set if the backups are encrypted.
    keys: Option<Arc<Keys>>,
}

/// A folder of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Folder {
    Lists,
    Chunks,
    Leases,
    Log(History),
    /// On a disk: files that are not whole yet.
    Incoming,
}

impl Folder {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Lists => "backups",
            Self::Chunks => "chunks",
            Self::Leases => "leases",
            Self::Log(_) => "log",
            Self::Incoming => "incoming",
        }
    }
}

/// Returns a name that nobody else chooses.
pub(crate) fn random_name() -> Result<String> {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).map_err(|_| Error::internal("no randomness"))?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
}

impl Store {
    /// Uses a location, which messages call `name`.
    pub fn new(location: Location, name: &str) -> Self {
        Self { location, name: name.to_owned(), keys: None }
    }

    /// Uses a store of the settings, with the keys that its key file has now.
    ///
    /// # Errors
    /// A location or a key file that cannot be used.
    pub async fn named(named: &NamedStore, name: &str) -> Result<Self> {
        let (store, named) = (Self::new(named.locate().await?, name), named.clone());
        let secrets = blocking(move || named.encryption_keys()).await?;
        let secrets = secrets.map_err(|why| store.error(Cause::Store, why))?;
        Ok(Self { keys: Keys::derive(&secrets).map(Arc::new), ..store })
    }

    pub(crate) fn keys(&self) -> Option<Arc<Keys>> {
        self.keys.clone()
    }

    /// Returns by how many bytes the object of a chunk is longer than the chunk.
    pub(crate) fn seal_bytes(&self) -> usize {
        if self.keys.is_some() { SEAL_BYTES } else { 0 }
    }

    /// Returns what messages call it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Writes an object, over one of that name.
    pub(crate) async fn put(&self, folder: Folder, name: &str, bytes: Bytes) -> Result<()> {
        self.write(folder, name, bytes, PutMode::Overwrite).await
    }

    /// Writes an object unless there is one of that name. Returns whether the store now has these bytes there.
    pub(crate) async fn create(&self, folder: Folder, name: &str, bytes: Bytes) -> Result<bool> {
        self.write(folder, name, bytes.clone(), PutMode::Create).await?;
        // A request that was repeated meets its own object.
        match self.get(folder, name, bytes.len()).await? {
            Some(found) => Ok(found == bytes),
            None => Err(self.lost(folder, name)),
        }
    }

    /// Reads an object; one that is longer than `bytes_max` reads as empty.
    pub(crate) async fn get(
        &self,
        folder: Folder,
        name: &str,
        bytes_max: usize,
    ) -> Result<Option<Bytes>> {
        match self.location.store.get(&self.path(folder, name)).await {
            Ok(found) if found.meta.size > bytes_max as u64 => Ok(Some(Bytes::new())),
            Ok(found) => Ok(Some(found.bytes().await.map_err(|error| self.failed(error))?)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed(error)),
        }
    }

    /// Returns the size of an object.
    pub(crate) async fn size(&self, folder: Folder, name: &str) -> Result<Option<u64>> {
        match self.location.store.head(&self.path(folder, name)).await {
            Ok(found) => Ok(Some(found.size)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed(error)),
        }
    }

    /// Returns the size of each object of a folder whose name `parse` understands.
    pub(crate) async fn list<T: Ord>(
        &self,
        folder: Folder,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<BTreeMap<T, u64>> {
        let (prefix, mut found) = (self.path(folder, ""), BTreeMap::new());
        let mut listed = self.location.store.list(Some(&prefix));
        while let Some(object) = listed.try_next().await.map_err(|error| self.failed(error))? {
            let name = object
                .location
                .filename()
                .filter(|name| self.path(folder, name) == object.location);
            found.extend(name.and_then(&parse).map(|name| (name, object.size)));
            if found.len() > OBJECTS_MAX {
                return Err(self.error(Cause::TooLarge, format!("more than {OBJECTS_MAX} objects")));
            }
        }
        Ok(found)
    }

    /// Returns the highest number among the names of a folder that sort after one.
    pub(crate) async fn highest_number(&self, folder: Folder, after: &str) -> Result<Option<u64>> {
        let (prefix, offset, mut highest) = (self.path(folder, ""), self.path(folder, after), None);
        let mut listed = self.location.store.list_with_offset(Some(&prefix), &offset);
        while let Some(object) = listed.try_next().await.map_err(|error| self.failed(error))? {
            highest =
                highest.max(object.location.filename().and_then(|name| name.parse::<u64>().ok()));
        }
        Ok(highest)
    }

    /// Removes an object, which need not be there.
    pub(crate) async fn remove(&self, folder: Folder, name: &str) -> Result<()> {
        let path = self.path(folder, name);
        match self.location.store.delete(&path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
            Err(error) => return Err(self.failed(error)),
        }
        // A list must not come back after a power cut, when its chunks are gone.
        let Some(root) = self.location.folder.as_ref().filter(|_| folder == Folder::Lists) else {
            return Ok(());
        };
        let file = root.join(path.as_ref());
        blocking(move || OsDisk.sync_folder(parent(&file)))
            .await?
            .map_err(|error| self.failed_io(&error))
    }

    /// Makes the error of an object that the store has acknowledged and does not have.
    pub(crate) fn lost(&self, folder: Folder, name: &str) -> Error {
        self.error(Cause::Store, format!("{}/{name} was written, and is not there", folder.name()))
    }

    async fn write(&self, folder: Folder, name: &str, bytes: Bytes, mode: PutMode) -> Result<()> {
        let path = self.path(folder, name);
        let Some(root) = &self.location.folder else {
            return match self.location.store.put_opts(&path, bytes.into(), mode.into()).await {
                Ok(_) | Err(object_store::Error::AlreadyExists { .. }) => Ok(()),
                Err(error) => Err(self.failed(error)),
            };
        };
        // object_store does not sync files.
        // These are written without the lease, so a removal must not take their drafts.
        let is_unleased = matches!(folder, Folder::Log(_));
        let draft = random_name()? + if is_unleased { ".log" } else { "" };
        let [to, draft, chunks] =
            [path, self.path(Folder::Incoming, &draft), self.path(Folder::Chunks, "")]
                .map(|path| root.join(path.as_ref()));
        let written = blocking(move || {
            if folder == Folder::Lists {
                OsDisk.sync_folder(&chunks)?;
            }
            let mut written = write_file(&draft, &to, &bytes, &mode);
            if matches!(folder, Folder::Log(_)) && mode == PutMode::Overwrite {
                written = written.and_then(|()| OsDisk.sync_folder(parent(&to)));
            }
            if let Err(error) = OsDisk.remove(&draft) {
                tracing::trace!(%error, "the draft has its final name");
            }
            written
        });
        written.await?.map_err(|error| self.failed_io(&error))
    }

    fn path(&self, folder: Folder, name: &str) -> Path {
        let history =
            if let Folder::Log(history) = folder { Some(history.to_string().into()) } else { None };
        self.location
            .path
            .parts()
            .chain([folder.name().into()])
            .chain(history)
            .chain([name.into()])
            .collect()
    }

    fn error(&self, cause: Cause, reason: impl std::fmt::Display) -> Error {
        let message = format!("store \"{}\": {reason}", self.name);
        blob_store::Error { cause, message, hint: None }.into()
    }

    fn full(&self, reason: impl std::fmt::Display) -> Error {
        Error::StoreFull(format!("store \"{}\" has no space left: {reason}", self.name))
    }

    fn failed(&self, error: object_store::Error) -> Error {
        let blob_store::Error { cause, message, .. } = error.into();
        // object_store tells the status of most failed requests only in words.
        let says = |words: &[&str]| words.iter().any(|word| message.contains(word));
        if says(&["507 Insufficient Storage", "QuotaExceeded"]) {
            return self.full(message);
        }
        let is_denied = says(&["401 Unauthorized", "403 Forbidden", "Permission denied"]);
        self.error(if is_denied { Cause::Denied } else { cause }, message)
    }

    fn failed_io(&self, error: &io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => self.full(error),
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                self.error(Cause::Denied, error)
            }
            _ => self.error(Cause::Store, error),
        }
    }
}

fn write_file(draft: &FilePath, to: &FilePath, bytes: &[u8], mode: &PutMode) -> io::Result<()> {
    OsDisk.make_folders(parent(draft))?;
    OsDisk.make_folders(parent(to))?;
    let file = OsDisk.create(draft)?;
    file.write_at(0, bytes)?;
    file.sync()?;
    if *mode != PutMode::Create {
        return OsDisk.rename(draft, to);
    }
    match std::fs::hard_link(draft, to) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        linked => linked.and_then(|()| OsDisk.sync_folder(parent(to))),
    }
}
