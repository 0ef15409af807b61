//! The objects of a store with a `key_file`. Each block is sealed by itself, so it can be read alone.
//!
//! Invariant: a block is sealed together with its object's name and its number, so it cannot stand
//! in for another.
// FORMAT: docs/formats/cold.md, v2

use std::ops::Range;

use blob_store::encryption::{Keys, OpenError, SEAL_BYTES};
use bytes::Bytes;
use tskv::cold::BLOCK_BYTES;

const SEALED_BLOCK_BYTES: u64 = BLOCK_BYTES + SEAL_BYTES as u64;
const SHA256_DIGITS: usize = 64;

/// Returns a name without the checksum, which would let anybody confirm a guess of the content.
pub(crate) fn stored_name(name: &str) -> &str {
    match name.rsplit_once('-') {
        Some((start, sum)) if sum.len() == SHA256_DIGITS => start,
        _ => name,
    }
}

/// Returns where some whole blocks lie. The last block of an object may be short.
pub(crate) fn stored_range(range: &Range<u64>) -> Range<u64> {
    assert!(range.start.is_multiple_of(BLOCK_BYTES), "objects are read by blocks");
    let stored = |offset: u64| offset + offset.div_ceil(BLOCK_BYTES) * SEAL_BYTES as u64;
    stored(range.start)..stored(range.end)
}

/// Returns the size of the content of an object.
pub(crate) fn content_bytes(stored_bytes: u64) -> u64 {
    stored_bytes.saturating_sub(stored_bytes.div_ceil(SEALED_BLOCK_BYTES) * SEAL_BYTES as u64)
}

pub(crate) fn seal(keys: &Keys, name: &str, content: &[u8]) -> blob_store::Result<Bytes> {
    let mut sealed = Vec::with_capacity(stored_range(&(0..content.len() as u64)).end as usize);
    for (number, block) in content.chunks(BLOCK_BYTES as usize).enumerate() {
        sealed.extend(keys.seal(&format!("{name} {number}"), block)?);
    }
    Ok(sealed.into())
}

/// Opens the blocks whose content begins at an offset.
pub(crate) fn open(
    keys: &Keys,
    name: &str,
    offset: u64,
    sealed: &[u8],
) -> Result<Bytes, OpenError> {
    let mut content = Vec::with_capacity(sealed.len());
    for (number, block) in (offset / BLOCK_BYTES..).zip(sealed.chunks(SEALED_BLOCK_BYTES as usize))
    {
        content.extend(keys.open(&format!("{name} {number}"), block)?.0);
    }
    Ok(content.into())
}
