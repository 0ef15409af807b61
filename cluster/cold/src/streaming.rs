//! Merges a cut straight into the store, for a disk that has no room for the merged file.
//!
//! The merge writes to a file whose chunks are objects. The check of its pages and its stub read
//! them back, so this costs more requests than `upload`, and holds up compactions meanwhile.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use cluster::{Error, Result};
use meta::Base;
use model::generations::Generations;
use model::{ReplicaSetId, VnodeId};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tskv::cold::{CHUNK_BYTES, Cut};
use tskv::disk::DiskFile;

use crate::store::chunk_name;
use crate::upload::{self, ChunkSums, SentBase};
use crate::{ColdTier, internal};

/// Up to twice so many chunks stay in memory, because pages are not read quite in order.
const RECENT_CHUNKS: usize = 2;

/// A request of the merging thread.
#[derive(Debug)]
struct Transfer {
    name: String,
    direction: Direction,
    done: oneshot::Sender<Bytes>,
}

#[derive(Debug)]
enum Direction {
    Put(Bytes),
    Get { bytes: u64 },
}

/// A file that is written from front to back, synced once, and then read.
#[derive(Debug)]
struct StoreFile {
    prefix: String,
    transfers: mpsc::Sender<Transfer>,
    chunks: Mutex<Chunks>,
}

#[derive(Debug)]
struct Chunks {
    sent: Vec<ChunkSums>,
    unsent: Vec<u8>,
    size_bytes: u64,
    recent: Generations<u64, Bytes>,
}

/// Makes a cut a base. Returns `None` if it has no rows.
pub(crate) async fn send(
    tier: &ColdTier,
    store: &str,
    set: ReplicaSetId,
    vnode: VnodeId,
    cut: Arc<Cut>,
) -> Result<Option<SentBase>> {
    let (base, sent) = upload::begin(tier, store, Some(set)).await?;
    let (transfers, requests) = mpsc::channel(1);
    let recent = Generations::new(RECENT_CHUNKS);
    let chunks = Mutex::new(Chunks { sent: Vec::new(), unsent: Vec::new(), size_bytes: 0, recent });
    let objects = Arc::new(StoreFile { prefix: base.prefix.clone(), transfers, chunks });
    let sending = async {
        let to = Arc::clone(&objects);
        let merged = tier
            .cluster
            .rewrite_vnode(vnode, 0, move |vnode, stop| vnode.stream_base(&cut, to, stop));
        let Some(file) = merged.await? else { return Ok(None) };
        let sums = objects.chunks.lock().sent.clone();
        upload::send_stub(tier, Arc::clone(&base), sent, Arc::new(file), sums).await.map(Some)
    };
    tokio::select! {
        error = serve(tier, &base, requests) => Err(error),
        sent = sending => sent,
    }
}

/// Runs transfers until one fails.
async fn serve(tier: &ColdTier, base: &Base, mut requests: mpsc::Receiver<Transfer>) -> Error {
    while let Some(Transfer { name, direction, done }) = requests.recv().await {
        let answer = match direction {
            Direction::Put(bytes) => {
                upload::put_checked(tier, base, &name, bytes).await.map(|()| Bytes::new())
            }
            Direction::Get { bytes } => {
                tier.bases.cache.stores.get(&base.store, &name, 0..bytes).await.map_err(Error::from)
            }
        };
        match answer {
            Ok(bytes) => drop(done.send(bytes)),
            Err(error) => return error,
        }
    }
    internal("the file of a new base was closed early")
}

impl StoreFile {
    fn transfer(&self, number: u64, sums: &ChunkSums, direction: Direction) -> io::Result<Bytes> {
        let (done, answer) = oneshot::channel();
        let name = chunk_name(&self.prefix, number, &sums.sha256);
        self.transfers
            .blocking_send(Transfer { name, direction, done })
            .map_err(io::Error::other)?;
        answer.blocking_recv().map_err(io::Error::other)
    }

    /// Sends chunks as long as so many bytes are unsent.
    fn send_chunks(&self, chunks: &mut Chunks, bytes_min: usize) -> io::Result<()> {
        while chunks.unsent.len() >= bytes_min {
            let rest = chunks.unsent.split_off(chunks.unsent.len().min(CHUNK_BYTES as usize));
            let chunk = std::mem::replace(&mut chunks.unsent, rest);
            let sums = ChunkSums::of(&chunk);
            self.transfer(chunks.sent.len() as u64, &sums, Direction::Put(chunk.into()))?;
            chunks.sent.push(sums);
        }
        Ok(())
    }

    fn chunk(&self, number: u64) -> io::Result<Bytes> {
        let mut chunks = self.chunks.lock();
        if let Some(chunk) = chunks.recent.get(&number) {
            return Ok(chunk);
        }
        let sums = chunks.sent.get(number as usize).ok_or(io::ErrorKind::UnexpectedEof)?;
        let bytes = CHUNK_BYTES.min(chunks.size_bytes - number * CHUNK_BYTES);
        let chunk = self.transfer(number, sums, Direction::Get { bytes })?;
        if ChunkSums::of(&chunk).sha256 != sums.sha256 {
            return Err(io::Error::other(format!("chunk {number} is not what was written")));
        }
        chunks.recent.put(number, chunk.clone(), 1);
        Ok(chunk)
    }
}

impl DiskFile for StoreFile {
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let (mut bytes, end) = (Vec::with_capacity(len), offset + len as u64);
        for number in offset / CHUNK_BYTES..end.div_ceil(CHUNK_BYTES) {
            let start = number * CHUNK_BYTES;
            let part = offset.saturating_sub(start) as usize..CHUNK_BYTES.min(end - start) as usize;
            bytes.extend_from_slice(
                self.chunk(number)?.get(part).ok_or(io::ErrorKind::UnexpectedEof)?,
            );
        }
        Ok(bytes)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut chunks = self.chunks.lock();
        assert_eq!(offset, chunks.size_bytes, "a base is written from front to back");
        chunks.size_bytes += bytes.len() as u64;
        chunks.unsent.extend_from_slice(bytes);
        self.send_chunks(&mut chunks, CHUNK_BYTES as usize)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.chunks.lock().size_bytes)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        self.send_chunks(&mut self.chunks.lock(), 1)
    }
}
