//! How reads by key and seeks keep the blocks that they have decoded. The owner of the map has the memory.
//!
//! Invariant: a file never changes and no other has its id, so nothing is ever invalidated.

use std::fmt::Debug;
use std::sync::Arc;

use crate::entries::Entries;
use crate::segment::SourceId;

/// Names one block of one open file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BlockId {
    pub(crate) file: SourceId,
    pub(crate) number: usize,
}

/// The entries of a block, whose checksum was right.
#[derive(Clone, Debug)]
pub struct DecodedBlock(pub(crate) Arc<Entries>);

/// Keeps some blocks.
pub trait BlockCache: Debug + Send + Sync {
    /// Returns a block, if it is still kept.
    fn block(&self, id: BlockId) -> Option<DecodedBlock>;

    /// Offers a block that was just read.
    fn keep(&self, id: BlockId, block: DecodedBlock);
}

impl DecodedBlock {
    /// Returns the bytes of memory that it takes.
    pub fn bytes(&self) -> usize {
        self.0.bytes()
    }
}
