//! Takes a backup of a running cluster.
//!
//! 1. Each replica set is flushed and sent by itself, while nobody waits.
//! 2. Those that were written since are pinned together, with the catalog. That is the moment of the backup.
//! 3. The others must still be at the index that was sent; else step 2 is repeated with them.
//! 4. What is new of the pinned sets is sent, then the contents, then the list.
//!
//! If a node is lost, it goes on at step 1 with the sets that are missing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use cluster::PinnedSet;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{Catalog, Excerpt, LogScope, ReaderName};
use model::{DatabaseId, ErrorKind, ReplicaSetId, VnodeId};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::chunks::{CHUNK_BYTES, CHUNKS_AT_ONCE, Checksum, Chunk, Sender};
use crate::contents::{Backup, CONTENTS_BYTES_MAX, Contents, SetImage, StoredFile, bytes_of};
use crate::error::{Error, Result};
use crate::lease::Lease;
use crate::list::{List, Scope, list_names, next_name, read_list, remove_list};
use crate::log::archive::ArchivePosition;
use crate::store::Store;
use crate::{Job, SETS_AT_ONCE};

const ATTEMPTS_MAX: u32 = 10;
/// From this attempt on, all replica sets are pinned together.
const ATTEMPT_OF_ALL: u32 = 6;
/// How long attempts that send nothing may take together.
const TIMEOUT: Duration = Duration::from_secs(40);
/// Between attempts, so that writers catch up and leaders are elected.
const PAUSE: Duration = Duration::from_millis(500);
/// Writers wait one second longer at each attempt, up to this.
const LOCKED_SECONDS_MAX: u32 = 8;
/// Replica sets that are asked for their index at once.
const ASKED_AT_ONCE: usize = 32;
// FORMAT: docs/formats/backup.md, v1
const TAIL_BYTES: u64 = 16 << 10;
/// So many of the newest backups are searched for one to build on.
const EARLIER_MAX: usize = 1_000;

/// What is to be backed up.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// `None`: everything.
    pub database: Option<DatabaseId>,
    /// The schedule that asks for it.
    pub schedule: Option<String>,
    /// How long to wait for another backup in the store.
    pub patience: Duration,
    /// The archive whose log continues it.
    pub archive: Option<ReaderName>,
}

struct Taking<'a> {
    job: &'a Job,
    wanted: &'a Wanted,
    sender: Sender<'a>,
    log_scope: Option<LogScope>,
    /// The newest image of each set in the store, with its log index if this backup sent it and nothing was prepared.
    images: Mutex<BTreeMap<ReplicaSetId, (SetImage, Option<u64>)>>,
    /// The sets that step 1 is done with.
    sent: Mutex<BTreeSet<ReplicaSetId>>,
}

/// Takes a backup, and returns its list.
///
/// # Errors
/// `Busy`; what the store says; a replica set that stays without a leader. There is no new backup then.
pub fn take<'a>(job: &'a Job, store: &'a Store, wanted: &'a Wanted) -> BoxFuture<'a, Result<List>> {
    Box::pin(async move {
        let lease = Lease::take(store, wanted.patience, &job.progress).await?;
        let taken = Box::pin(take_under(&lease, job, store, wanted)).await;
        lease.release(taken).await
    })
}

async fn take_under(lease: &Lease, job: &Job, store: &Store, wanted: &Wanted) -> Result<List> {
    let (names, catalog) = (list_names(store).await?, job.meta.catalog());
    let (cluster, scope) = (catalog.identity(), excerpt(&catalog, wanted)?.0);
    let earlier = earlier_images(store, &names, (cluster, &scope)).await?;
    let images = Mutex::new(earlier.into_iter().map(|(id, one)| (id, (one, None))).collect());
    let sender = Sender::new(store).await?;
    let archive = ArchivePosition::of(job, wanted.archive.as_ref()).await?;
    let log_scope = archive.as_ref().map(|archive| archive.reader.scope());
    let taking = Taking { job, wanted, log_scope, sender, images, sent: Mutex::default() };
    let (time_ns, contents) = taking.send_all().await?;

    let log = match archive {
        Some(archive) => archive.join(job).await?,
        None => None,
    };
    job.progress.begin("writing the list", 0);
    let text = Bytes::from(serde_json::to_vec(&contents).map_err(Error::internal)?);
    if text.len() as u64 > CONTENTS_BYTES_MAX {
        let message =
            "the catalog and the names of all files exceed 256 MiB: back up each database";
        return Err(Error::of_cluster(ErrorKind::LimitReached, message));
    }
    let mut chunks = Vec::new();
    for piece in text.chunks(CHUNK_BYTES) {
        chunks.push(taking.sender.send(text.slice_ref(piece)).await?);
    }
    let catalog = job.meta.catalog();
    let tenant = wanted.database.and_then(|id| Some(catalog.database_by_id(id)?.tenant));
    let list = List {
        name: next_name(time_ns, &names),
        scope,
        time_ns,
        cluster,
        primary: job.meta.readers().await?.primary,
        tenant_id: tenant
            .filter(|id| catalog.tenant_by_id(*id).is_some_and(|it| it.has_separate_databases())),
        schedule: wanted.schedule.clone(),
        files: contents.sets.values().map(|image| image.files.len() as u64).sum(),
        bytes: bytes_of(contents.chunks()),
        sent_bytes: taking.sender.sent_bytes(),
        contents: chunks.clone(),
        log,
        key: store.keys().map(|keys| keys.id()),
    };
    chunks.extend(contents.chunks());
    taking.sender.confirm(chunks).await?;
    lease.confirm().await?;
    list.write(store).await?;
    // Whoever took the lease over meanwhile may be removing chunks of this backup.
    if let Err(error) = lease.confirm().await {
        remove_list(store, &list.name).await?;
        return Err(error);
    }
    Ok(list)
}

/// Returns the images of the newest readable backup that covers this one. Without one, all files are read again.
/// Fails if the store's keys do not fit its newest backup, so that a node with wrong settings adds none.
async fn earlier_images(
    store: &Store,
    names: &[String],
    (cluster, scope): (u64, &Scope),
) -> Result<BTreeMap<ReplicaSetId, SetImage>> {
    let key = store.keys().map(|keys| keys.id());
    for (age, name) in names.iter().rev().take(EARLIER_MAX).enumerate() {
        let opened = match read_list(store, name).await {
            Err(error @ Error::WrongKey(_)) if age == 0 => return Err(error),
            // A backup that shared its chunks would need the older key for ever.
            Ok(list) if list.key != key => continue,
            Ok(list) if list.cluster == cluster && [scope, &Scope::All].contains(&&list.scope) => {
                Backup::open(store, list).await
            }
            Ok(_) => continue,
            Err(error) => Err(error),
        };
        match opened {
            Ok(backup) => return Ok(backup.contents.sets),
            Err(error @ Error::Store(_)) => return Err(error),
            Err(error) => tracing::warn!(%error, "a backup does not build on an earlier one"),
        }
    }
    Ok(BTreeMap::new())
}

fn excerpt(catalog: &Catalog, wanted: &Wanted) -> Result<(Scope, Excerpt)> {
    let Some(id) = wanted.database else { return Ok((Scope::All, catalog.excerpt())) };
    let found = catalog.database_by_id(id).filter(|database| database.drop_at.is_none());
    let found = found.and_then(|database| Some((catalog.tenant_by_id(database.tenant)?, database)));
    let dropped = || Error::of_cluster(ErrorKind::NotFound, "the database was dropped");
    let (tenant, database) = found.ok_or_else(dropped)?;
    let scope = Scope::Database { tenant: tenant.name.clone(), name: database.name.clone() };
    Ok((scope, catalog.database_excerpt(database)))
}

pub(crate) fn sets_of(excerpt: &Excerpt) -> BTreeSet<ReplicaSetId> {
    excerpt.buckets.iter().flat_map(|bucket| &bucket.replica_sets).map(|set| set.id).collect()
}

impl Taking<'_> {
    /// Returns the time of the moment, and what was there.
    async fn send_all(&self) -> Result<(i64, Contents)> {
        let (mut attempt, mut wasted) = (1, Duration::ZERO);
        loop {
            let (start, sent_bytes) = (Instant::now(), self.sender.sent_bytes());
            let version = self.job.meta.catalog().version();
            let error = match Box::pin(self.attempt(attempt)).await {
                Err(Error::Cluster(error)) => error,
                outcome => return outcome,
            };
            if self.sender.sent_bytes() == sent_bytes {
                wasted += start.elapsed();
            }
            // A replica set that is dropped meanwhile fails in many ways.
            let may_pass = error.kind() == ErrorKind::Unavailable
                || self.job.meta.catalog().version() != version;
            if !may_pass || attempt == ATTEMPTS_MAX || wasted > TIMEOUT {
                return Err(error.into());
            }
            tracing::info!(attempt, %error, "a backup goes on");
            attempt += 1;
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn attempt(&self, attempt: u32) -> Result<(i64, Contents)> {
        let Job { cluster, progress, .. } = self.job;
        progress.begin("sending files", 0);
        let missing = &self.present_sets().await? - &self.sent.lock();
        let send_alone = |id| self.send_alone(id);
        let sent = stream::iter(missing).map(send_alone).buffer_unordered(SETS_AT_ONCE);
        sent.try_collect::<()>().await?;

        progress.begin("fixing the moment", 0);
        let mut written = self.present_sets().await?;
        if attempt < ATTEMPT_OF_ALL {
            written = self.changed(written).await?;
        }
        let preferred = written.iter().map(|id| (*id, self.vnode_of(*id))).collect();
        let patience = Duration::from_secs((attempt + 1).min(LOCKED_SECONDS_MAX).into());
        let moment = cluster.pin_together(&preferred, patience).await?;
        let (_, catalog) = excerpt(&moment.catalog, self.wanted)?;
        let sets = sets_of(&catalog);
        if !self.changed(&sets - &written).await?.is_empty() {
            let message = "further replica sets were written at each attempt";
            return Err(Error::of_cluster(ErrorKind::Unavailable, message));
        }

        progress.begin("sending the newest files", 0);
        let send_pinned = |pinned: PinnedSet| async move {
            let index = self.send_set(&pinned).await?;
            index.map(drop).ok_or_else(|| Error::internal("a transaction is prepared under a lock"))
        };
        let sent = stream::iter(moment.pinned).map(send_pinned).buffer_unordered(SETS_AT_ONCE);
        sent.try_collect::<()>().await?;
        let last_cut = self.job.meta.readers().await?.last_cut;
        let mut images = std::mem::take(&mut *self.images.lock());
        images.retain(|id, _| sets.contains(id));
        let sets = images.into_iter().map(|(id, (image, _))| (id, image)).collect();
        let mut log_rows = Vec::new();
        if let Some(scope) = &self.log_scope {
            log_rows = moment.catalog.logged_rows();
            log_rows.retain(|row| row.concerns(scope, &moment.catalog));
        }
        Ok((moment.time_ns, Contents { catalog, sets, log_rows, last_cut }))
    }

    async fn present_sets(&self) -> Result<BTreeSet<ReplicaSetId>> {
        self.job.meta.refresh().await;
        Ok(sets_of(&excerpt(&self.job.meta.catalog(), self.wanted)?.1))
    }

    /// Returns the vnode whose files are in the store. Those of other replicas differ.
    fn vnode_of(&self, id: ReplicaSetId) -> Option<VnodeId> {
        self.images.lock().get(&id).map(|(image, _)| image.vnode)
    }

    /// Returns the sets whose images are missing, or lack something that they hold now.
    async fn changed(&self, sets: BTreeSet<ReplicaSetId>) -> Result<BTreeSet<ReplicaSetId>> {
        let if_changed = |id: ReplicaSetId| async move {
            let sent = self.images.lock().get(&id).and_then(|(_, index)| *index);
            let is_same = match sent {
                Some(index) => self.job.cluster.acknowledged_index(id).await? == index,
                None => false,
            };
            Ok::<_, Error>((!is_same).then_some(id))
        };
        let asked = stream::iter(sets).map(if_changed).buffer_unordered(ASKED_AT_ONCE);
        Ok(asked.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
    }

    async fn send_alone(&self, id: ReplicaSetId) -> Result<()> {
        // It may have expired while others were sent.
        if self.job.meta.catalog().replica_set(id).is_some() {
            self.send_set(&self.job.cluster.pin_set(id, self.vnode_of(id)).await?).await?;
        }
        Ok(())
    }

    /// Sends the files that are new. Returns their log index, unless a transaction was prepared there.
    async fn send_set(&self, pinned: &PinnedSet) -> Result<Option<u64>> {
        let (image, vnode) = (pinned.image().await?, pinned.place.id);
        let earlier = self.images.lock().get(&pinned.set).map(|(image, _)| image.clone());
        let earlier = earlier.filter(|image| image.vnode == vnode).map(|image| image.files);
        let mut files = Vec::new();
        for (number, bytes) in tskv::image_files(&image.manifest)? {
            let tail_bytes = bytes.min(TAIL_BYTES);
            let tail = pinned.read(number, bytes - tail_bytes, tail_bytes as usize).await?;
            let tail_sha256 = Checksum::of(&tail);
            let known = earlier.iter().flatten().find(|file| {
                (file.number, file.bytes(), file.tail_sha256) == (number, bytes, tail_sha256)
                    && file.chunks.iter().all(|chunk| self.sender.has(chunk))
            });
            let chunks = match known {
                Some(file) => file.chunks.clone(),
                None => self.send_file(pinned, number, bytes).await?,
            };
            files.push(StoredFile { number, tail_sha256, chunks });
        }
        let index = (!image.has_prepared).then_some(image.index);
        let manifest = BASE64_STANDARD.encode(&image.manifest);
        self.images.lock().insert(
            pinned.set,
            (SetImage { vnode, manifest, files, ..SetImage::default() }, index),
        );
        self.sent.lock().insert(pinned.set);
        Ok(index)
    }

    async fn send_file(&self, pinned: &PinnedSet, number: u64, bytes: u64) -> Result<Vec<Chunk>> {
        let send = |offset: u64| async move {
            let _memory = self.sender.memory.acquire().await.map_err(Error::internal)?;
            let len = (bytes - offset).min(CHUNK_BYTES as u64);
            let chunk = self.sender.send(pinned.read(number, offset, len as usize).await?).await?;
            self.job.progress.add(len);
            Ok(chunk)
        };
        let offsets = stream::iter((0..bytes).step_by(CHUNK_BYTES));
        offsets.map(send).buffered(CHUNKS_AT_ONCE).try_collect().await
    }
}
