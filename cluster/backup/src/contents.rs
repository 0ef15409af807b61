//! The contents of a backup: rows of the catalog, and the files of each replica set as chunks.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use cluster::SpooledQueue;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{CatalogRow, Database, Excerpt, Table};
use model::{ReplicaSetId, VnodeId};
use serde::{Deserialize, Serialize};

use crate::chunks::{CHUNKS_AT_ONCE, Checksum, Chunk};
use crate::error::{Error, Result};
use crate::list::{List, Scope, list_names, not_found, read_list};
use crate::log::ranges::RestorePoint;
use crate::log::recovery;
use crate::progress::Progress;
use crate::store::Store;

/// The most bytes of the contents, which are in memory as a whole.
pub(crate) const CONTENTS_BYTES_MAX: u64 = 256 << 20;

// FORMAT: docs/formats/backup.md, v1
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Contents {
    pub(crate) catalog: Excerpt,
    pub(crate) sets: BTreeMap<ReplicaSetId, SetImage>,
    /// The rows that the cuts of a log change. Unlike the excerpt, they have the unfinished tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) log_rows: Vec<CatalogRow>,
    /// The last cut of the change log; 0 if the cluster has had no reader.
    #[serde(default)]
    pub(crate) last_cut: u64,
}

/// Which backup is meant.
#[derive(Clone, Copy, Debug)]
pub enum Choice<'a> {
    /// That of a name.
    Named(&'a str),
    /// The newest. A damaged one is not passed over.
    Newest,
    /// The newest of some clusters. A list that cannot be read may be of another, with other keys.
    NewestOf(&'a BTreeSet<u64>),
}

/// The files of a replica set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SetImage {
    /// The vnode that they came from.
    pub(crate) vnode: VnodeId,
    /// In Base64. Empty for a set that the log has created.
    pub(crate) manifest: String,
    pub(crate) files: Vec<StoredFile>,
    /// What a recovery applies to them.
    #[serde(skip)]
    pub(crate) replay: SpooledQueue,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StoredFile {
    pub(crate) number: u64,
    /// Of its end, which has the checksums of all its parts. A copied data directory gives one number to two files.
    pub(crate) tail_sha256: Checksum,
    pub(crate) chunks: Vec<Chunk>,
}

/// A backup whose list and contents were read and checked.
#[derive(Debug)]
pub struct Backup {
    /// Its list.
    pub list: List,
    /// How far the log has brought it forward.
    pub point: Option<RestorePoint>,
    pub(crate) store: Store,
    pub(crate) contents: Contents,
}

impl StoredFile {
    pub(crate) fn bytes(&self) -> u64 {
        bytes_of(&self.chunks)
    }
}

impl SetImage {
    pub(crate) fn manifest(&self) -> Bytes {
        BASE64_STANDARD.decode(&self.manifest).unwrap_or_default().into()
    }

    pub(crate) fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.files.iter().flat_map(|file| &file.chunks)
    }
}

pub(crate) fn bytes_of<'a>(chunks: impl IntoIterator<Item = &'a Chunk>) -> u64 {
    chunks.into_iter().fold(0, |sum, chunk| sum.saturating_add(chunk.bytes))
}

impl Contents {
    pub(crate) fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.sets.values().flat_map(SetImage::chunks)
    }

    fn check(&self) -> std::result::Result<(), String> {
        self.catalog.check().map_err(|error| error.to_string())?;
        for set in self.catalog.buckets.iter().flat_map(|bucket| &bucket.replica_sets) {
            let wrong =
                || format!("the files of replica set {} are not those of its manifest", set.id);
            let image = self.sets.get(&set.id).ok_or_else(wrong)?;
            let named = tskv::image_files(&image.manifest()).map_err(|error| error.to_string())?;
            if !image.files.iter().map(|file| (file.number, file.bytes())).eq(named) {
                return Err(wrong());
            }
        }
        Ok(())
    }
}

impl Backup {
    /// Reads the contents that a list names.
    ///
    /// # Errors
    /// `Damaged`; what the store says.
    pub async fn open(store: &Store, list: List) -> Result<Self> {
        if bytes_of(&list.contents) > CONTENTS_BYTES_MAX {
            return Err(Error::damaged(&list.name, "its contents are too large"));
        }
        let mut bytes = Vec::new();
        for chunk in &list.contents {
            bytes.extend_from_slice(&chunk.read(store, &list.name).await?);
        }
        let parsed = crate::blocking(move || {
            let contents: Contents =
                serde_json::from_slice(&bytes).map_err(|error| error.to_string())?;
            contents.check().map(|()| contents)
        });
        let contents = parsed.await?.map_err(|reason| Error::damaged(&list.name, reason))?;
        Ok(Self { list, point: None, store: store.clone(), contents })
    }

    /// Opens a backup that `holds` what is wanted. Backups that are not `visible` do not exist.
    ///
    /// # Errors
    /// As [`Self::open`]; `NotFound` for a name.
    pub async fn find(
        store: &Store,
        choice: Choice<'_>,
        visible: &(dyn Fn(&List) -> bool + Sync),
        holds: &(dyn Fn(&Self) -> bool + Sync),
    ) -> Result<Option<Self>> {
        if let Choice::Named(name) = choice {
            let list = Some(read_list(store, name).await?).filter(|list| visible(list));
            let backup = Self::open(store, list.ok_or_else(|| not_found(store, name))?).await?;
            return Ok(Some(backup).filter(holds));
        }
        for name in list_names(store).await?.iter().rev() {
            let list = match (read_list(store, name).await, choice) {
                // It was dropped since the listing.
                (Err(Error::NotFound(_)), _) => continue,
                (Err(error @ Error::Store(_)), _) => return Err(error),
                (Ok(list), Choice::NewestOf(clusters)) if clusters.contains(&list.original()) => {
                    list
                }
                (_, Choice::NewestOf(_)) => continue,
                (read, _) => read?,
            };
            if visible(&list) {
                let backup = Self::open(store, list).await?;
                if holds(&backup) {
                    return Ok(Some(backup));
                }
            }
        }
        Ok(None)
    }

    /// Returns a database. A backup of everything has it in the tenant of that name.
    pub fn database(&self, tenant: &str, name: &str) -> Option<&Database> {
        let catalog = &self.contents.catalog;
        let tenant = catalog.tenants.iter().find(|one| one.name == tenant).map(|one| one.id);
        let is_it = |one: &&Database| {
            one.name == name && (self.list.scope != Scope::All || Some(one.tenant) == tenant)
        };
        catalog.databases.iter().find(is_it)
    }

    /// Returns a table of one of its databases.
    pub fn table(&self, database: &Database, name: &str) -> Option<&Table> {
        let is_it = |one: &&Table| one.database == database.id && one.name == name;
        self.contents.catalog.tables.iter().find(is_it).filter(|one| one.sequence().is_none())
    }

    /// Returns the time that it shows.
    pub fn time_ns(&self) -> i64 {
        self.point.map_or(self.list.time_ns, |point| point.time_ns)
    }

    /// Returns its rows of the catalog.
    pub fn catalog(&self) -> &Excerpt {
        &self.contents.catalog
    }

    /// Reads every chunk, and the log that follows, and compares their checksums.
    ///
    /// # Errors
    /// `Damaged`, naming the first chunk that is; what the store says.
    pub fn verify<'a>(&'a self, progress: &'a Progress) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.verify_chunks(self.contents.chunks().copied().collect(), progress).await?;
            Box::pin(recovery::verify(self, progress)).await
        })
    }

    pub(crate) async fn verify_chunks(
        &self,
        chunks: BTreeSet<Chunk>,
        progress: &Progress,
    ) -> Result<()> {
        progress.begin("verifying", bytes_of(&chunks));
        let verify = |chunk: Chunk| async move {
            chunk.read(&self.store, &self.list.name).await.map(|_| progress.add(chunk.bytes))
        };
        stream::iter(chunks).map(verify).buffer_unordered(CHUNKS_AT_ONCE).try_collect().await
    }
}
