//! Restores old buckets straight to their cold store, so that a backup larger than the disks fits.
//! One file at a time passes through this node's disk, and the replicas get only its stub.

use cold::{ColdTier, SentBase};
use futures::{StreamExt, TryStreamExt, stream};
use meta::{COMMANDS_MAX, Excerpt, ReplicaSet};
use model::VnodeId;
use tskv::TableIds;

use super::Fetching;
use crate::Job;
use crate::chunks::CHUNKS_AT_ONCE;
use crate::error::Result;

/// Turns cold storage off in the databases whose store this node lacks, and returns notices of that.
pub(super) async fn check_stores(job: &Job, excerpt: &mut Excerpt) -> Result<Vec<String>> {
    let mut notices = Vec::new();
    for database in &mut excerpt.databases {
        let Some(store) = &database.cold.store else { continue };
        match job.cold.as_ref().filter(|tier| tier.has_store(store)) {
            Some(tier) => tier.check_store(store).await?,
            None => {
                let name = &database.name;
                notices.push(format!("database \"{name}\" has all its rows on the disks: there is no cold store \"{store}\""));
                database.cold = Default::default();
            }
        }
    }
    Ok(notices)
}

impl Fetching<'_> {
    /// Stages the sets that belong in a cold store. Returns their bases, and all other sets.
    pub(super) async fn fetch_cold(
        &self,
        excerpt: &Excerpt,
        ids: Option<&TableIds>,
    ) -> Result<(Vec<(VnodeId, SentBase)>, Vec<ReplicaSet>)> {
        let (mut bases, mut others, now) = (Vec::new(), Vec::new(), self.job.cluster.old_by_ns());
        for bucket in &excerpt.buckets {
            let database = excerpt.databases.iter().find(|one| one.id == bucket.database);
            let due =
                database.and_then(|one| one.cold.due(bucket)).filter(|(_, due_ns)| *due_ns <= now);
            for set in &bucket.replica_sets {
                // Each base adds a command to the commit.
                if let Some((tier, (store, _))) = self.job.cold.as_ref().zip(due)
                    && bases.len() + 1 < COMMANDS_MAX
                    && let Some(base) = Box::pin(self.fetch_as_base(tier, store, set, ids)).await?
                {
                    bases.push((set.vnodes[0].id, base));
                } else {
                    others.push(set.clone());
                }
            }
        }
        Ok((bases, others))
    }

    /// Stages nothing if the set has no file that can be a base.
    async fn fetch_as_base(
        &self,
        tier: &ColdTier,
        store: &str,
        set: &ReplicaSet,
        ids: Option<&TableIds>,
    ) -> Result<Option<SentBase>> {
        let mut image = self.backup.contents.sets[&set.id].clone();
        let first = tskv::first_tsm_file(&image.manifest()).filter(|_| image.replay.is_empty());
        let Some(at) = image.files.iter().position(|file| Some(file.number) == first) else {
            return Ok(None);
        };
        let (file, scratch, mut offset) = (image.files.remove(at), tier.scratch_file().await?, 0);
        let read = stream::iter(file.chunks)
            .map(|chunk| chunk.read(&self.backup.store, &self.backup.list.name));
        let mut chunks = read.buffered(CHUNKS_AT_ONCE);
        while let Some(bytes) = chunks.try_next().await? {
            let len = bytes.len() as u64;
            scratch.write(offset, bytes).await?;
            offset += len;
        }
        let Some(mut base) = tier.send_restored(store, scratch, ids.cloned()).await? else {
            return Ok(None);
        };
        self.job.progress.add(offset);
        let mut stub = base.take_stub();
        while let Some((offset, bytes)) = stub.try_next().await? {
            self.staging.write(set, file.number, offset, bytes).await?;
        }
        self.fetch(&image, set, ids).await?;
        Ok(Some(base))
    }
}
