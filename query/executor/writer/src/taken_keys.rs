//! Finds the new keys of unique indexes that rows have already.
//!
//! Each key that is read becomes a condition of the commit. Consecutive numbers, as a sequence gives
//! them, are read as one range instead. No other key fits between them, so it conflicts with no more.

use bytes::Bytes;
use cluster::KeyRange;
use model::DatabaseId;
use ordinary_tables::access::Access;
use values::error::Result;

/// Fewer consecutive keys cost less than a scan.
const RANGE_KEYS_MIN: usize = 256;

/// Returns for each key whether it has an entry.
pub(super) async fn are_taken(access: &Access, keys: &[Bytes]) -> Result<Vec<bool>> {
    let (mut are_taken, mut start) = (Vec::with_capacity(keys.len()), 0);
    // A scan of a temporary table takes a snapshot, which the next write copies.
    if keys.len() >= RANGE_KEYS_MIN && access.database() != DatabaseId::TEMPORARY {
        while start < keys.len() {
            let pairs = keys[start..].windows(2);
            let end = start + 1 + pairs.take_while(|pair| is_next(&pair[0], &pair[1])).count();
            if end - start >= RANGE_KEYS_MIN
                && Box::pin(are_free(access, &keys[start..end])).await?
            {
                let earlier = access.get(&keys[are_taken.len()..start]).await?;
                are_taken.extend(earlier.iter().map(Option::is_some));
                are_taken.resize(end, false);
            }
            start = end;
        }
    }
    let rest = access.get(&keys[are_taken.len()..]).await?;
    are_taken.extend(rest.iter().map(Option::is_some));
    Ok(are_taken)
}

async fn are_free(access: &Access, ascending: &[Bytes]) -> Result<bool> {
    let end = KeyRange::key(&ascending[ascending.len() - 1]).end;
    Ok(access.scan(&KeyRange { start: ascending[0].clone(), end }).await?.is_empty())
}

/// Returns whether two keys differ only in their last number, by one.
fn is_next(key: &[u8], next: &[u8]) -> bool {
    key.split_last_chunk().zip(next.split_last_chunk()).is_some_and(|(key, next)| {
        u64::from_be_bytes(*key.1).checked_add(1) == Some(u64::from_be_bytes(*next.1))
            && key.0 == next.0
    })
}
