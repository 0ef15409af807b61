//! Queues of blocks on this node's disk. Each is a linked list, so its memory does not grow with it.
//!
//! They share a file that has no name, and so ends with their last reader.

use std::sync::Arc;

use bytes::Bytes;
use model::series_key::hash_bytes;
use model::wire::{Decoded, Reader, Write};
use tskv::disk::DiskFile;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::transaction::spill::blocking;

/// Each block is followed by room for the link to the next of its queue.
const LINK_BYTES: usize = size_of::<Link>();

/// Writes the blocks of several queues.
#[derive(Debug)]
pub struct Spool {
    cluster: Arc<Cluster>,
    file: Arc<dyn DiskFile>,
    end: u64,
}

/// Blocks in a spool. A clone reads them on its own.
#[derive(Clone, Debug, Default)]
pub struct SpooledQueue(Option<Ends>);

#[derive(Clone, Debug)]
struct Ends {
    file: Arc<dyn DiskFile>,
    first: Link,
    last: Link,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Link {
    offset: u64,
    len: u64,
    hash: u64,
}

impl Spool {
    /// Makes an empty one.
    pub async fn new(cluster: &Arc<Cluster>) -> Result<Self> {
        Ok(Self { cluster: Arc::clone(cluster), file: cluster.unnamed_file().await?, end: 0 })
    }

    /// Appends a block to a queue that is empty or of this spool. Fails if the disk is full.
    pub async fn push(&mut self, queue: &mut SpooledQueue, mut block: Vec<u8>) -> Result<()> {
        let link = Link { offset: self.end, len: block.len() as u64, hash: hash_bytes(&block) };
        block.extend([0; LINK_BYTES]);
        self.end += block.len() as u64;
        let _arriving = self.cluster.admit_rows(block.len())?;
        let (file, previous) = (Arc::clone(&self.file), queue.0.as_ref().map(|ends| ends.last));
        let written = blocking(move || {
            file.write_at(link.offset, &block)?;
            if let Some(previous) = previous {
                file.write_at(previous.end(), &link.encode())?;
            }
            Ok(file)
        });
        let file = written.await?;
        queue.0.get_or_insert(Ends { file, first: link, last: link }).last = link;
        Ok(())
    }
}

impl SpooledQueue {
    /// Returns whether it has no block.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Reads, checks and removes its first block.
    pub async fn pop(&mut self) -> Result<Option<Bytes>> {
        let Some(Ends { file, first, last }) = self.0.clone() else { return Ok(None) };
        let damaged = || Error::internal("the spooled log is damaged");
        let (source, len) = (Arc::clone(&file), first.len as usize);
        let mut block = blocking(move || source.read_at(first.offset, len + LINK_BYTES)).await?;
        let next = Link::decode(&block.split_off(len)).map_err(|_| damaged())?;
        let follows = next.offset > first.offset && next.end() <= last.end();
        if hash_bytes(&block) != first.hash || follows == (first == last) {
            return Err(damaged());
        }
        self.0 = follows.then_some(Ends { file, first: next, last });
        Ok(Some(block.into()))
    }
}

impl Link {
    fn end(self) -> u64 {
        self.offset.saturating_add(self.len)
    }

    fn encode(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(LINK_BYTES);
        [self.offset, self.len, self.hash].into_iter().for_each(|number| out.put_u64(number));
        out
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let mut reader = Reader::new(bytes);
        Ok(Self { offset: reader.u64()?, len: reader.u64()?, hash: reader.u64()? })
    }
}
