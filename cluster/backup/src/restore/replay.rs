//! Applies the records of the log to an image, in a scratch vnode on this node.
//!
//! The image has all records up to its Raft index, and nothing is prepared in it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use meta::ReplicaSet;
use model::wire::Reader;
use tskv::records::decode_block;
use tskv::{CompactionRequest, Outcome, PIECE_BYTES_MAX, Progress, TableIds, Vnode, WriteId};

use super::Fetching;
use crate::blocking;
use crate::contents::SetImage;
use crate::error::{Error, Result};

/// A scratch vnode is flushed at this size.
const FLUSH_BYTES: usize = 32 << 20;
/// With more files it is compacted, because each is kept open.
const FILES_MAX: usize = 64;
/// A flush stores it, and the staged vnodes get a real one.
const RAFT_STATE: Bytes = Bytes::from_static(b"replay");

impl Fetching<'_> {
    /// Opens an image with its records applied. The caller removes the scratch vnode.
    pub(super) async fn replayed(&self, image: &SetImage) -> Result<Arc<Vnode>> {
        let scratch = self.staging.scratch();
        self.fetch_files(image, &scratch, None).await?;
        let vnode = Arc::new(self.staging.open_scratch(scratch.vnodes[0].id).await?);
        let image_index = applied(&vnode);
        let mut queue = image.replay.clone();
        while let Some(entry) = queue.pop().await? {
            let vnode = Arc::clone(&vnode);
            blocking(move || replay(&vnode, &entry, image_index)).await??;
        }
        Ok(vnode)
    }

    /// Makes an image with its records the vnodes of a replica set.
    pub(super) async fn fetch_replayed(
        &self,
        image: &SetImage,
        set: &ReplicaSet,
        ids: Option<&TableIds>,
    ) -> Result<()> {
        let vnode = self.replayed(image).await?;
        let scratch = vnode.id();
        let pinned = Arc::new(blocking(move || vnode.flush_and_pin(|| {})).await??);
        for (file, size) in tskv::image_files(&pinned.manifest)? {
            for offset in (0..size).step_by(PIECE_BYTES_MAX as usize) {
                let (pinned, len) =
                    (Arc::clone(&pinned), u32::try_from(size - offset).unwrap_or(u32::MAX));
                let bytes = blocking(move || pinned.read(file, offset, len)).await??;
                self.staging.write(set, file, offset, bytes).await?;
            }
        }
        self.staging.finish(set, pinned.manifest.clone(), ids).await?;
        Ok(self.staging.remove_scratch(scratch).await?)
    }
}

fn applied(vnode: &Vnode) -> u64 {
    vnode.progress().map_or(0, |progress| progress.applied)
}

fn replay(vnode: &Vnode, entry: &[u8], image_index: u64) -> Result<()> {
    let malformed = |error| Error::LogDamaged(format!("the log has a malformed block: {error}"));
    let mut entry = Reader::new(entry);
    let count = entry.varint().map_err(malformed)? as usize;
    let records = entry.bytes().and_then(decode_block).map_err(malformed)?;
    for record in records.iter().take(count).filter(|record| record.index > image_index) {
        // A cut may take a commit before earlier records, so their own indexes do not ascend.
        let applied = applied(vnode) + 1;
        let id = WriteId { session: 1, sequence: applied };
        let command = tskv::renumber(&record.command, id, 0).map_err(malformed)?;
        let outcomes = vnode.apply(Progress { applied, raft_state: RAFT_STATE }, &[command])?;
        if outcomes != [Outcome::Applied] {
            return Err(Error::LogDamaged(format!(
                "record {} does not fit the backup: {outcomes:?}",
                record.number
            )));
        }
        flush_if_full(vnode)?;
    }
    Ok(())
}

fn flush_if_full(vnode: &Vnode) -> Result<()> {
    if vnode.memcache_bytes() >= FLUSH_BYTES {
        vnode.flush()?;
        if vnode.size().files > FILES_MAX {
            vnode.compact(CompactionRequest::Due, &AtomicBool::new(false))?;
        }
    }
    Ok(())
}
