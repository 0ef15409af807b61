//! Ranges of keys, in the order of their bytes.

use std::cmp::Ordering;

use bytes::Bytes;

/// The keys from `start` on and below `end`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KeyRange {
    /// The lowest key.
    pub start: Bytes,
    /// The first key beyond the range. Empty if the range has no end.
    pub end: Bytes,
}

/// The order in which the keys of a range are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ascending.
    Forward,
    /// Descending.
    Backward,
}

impl Direction {
    /// Returns `Less` if `one` is read before `other`.
    pub fn compare(self, one: &[u8], other: &[u8]) -> Ordering {
        match self {
            Self::Forward => one.cmp(other),
            Self::Backward => other.cmp(one),
        }
    }
}

impl KeyRange {
    /// All keys.
    pub const ALL: Self = Self { start: Bytes::new(), end: Bytes::new() };

    /// Returns the range of exactly one key.
    pub fn key(key: &[u8]) -> Self {
        let end = Bytes::from([key, &[0]].concat());
        Self { start: end.slice(..key.len()), end }
    }

    /// Returns the range of all keys that begin with `prefix`.
    pub fn prefix(prefix: &[u8]) -> Self {
        let kept = prefix.iter().rposition(|byte| *byte != u8::MAX).map_or(0, |at| at + 1);
        let mut end = prefix[..kept].to_vec();
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        Self { start: Bytes::copy_from_slice(prefix), end: end.into() }
    }

    /// Returns whether a key is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.ends_after(key)
    }

    /// Returns the rest of the range after one of its keys: where the next page begins.
    pub fn after(&self, key: &[u8]) -> Self {
        Self { start: [key, &[0]].concat().into(), end: self.end.clone() }
    }

    /// Returns the rest of the range before one of its keys, which is not empty: the next page of a backward scan.
    pub fn before(&self, key: &[u8]) -> Self {
        Self { start: self.start.clone(), end: Bytes::copy_from_slice(key) }
    }

    pub(crate) fn ends_after(&self, key: &[u8]) -> bool {
        self.end.is_empty() || *key < *self.end
    }

    pub(crate) fn is_one_key(&self) -> bool {
        self.end.split_last() == Some((&0, &self.start))
    }
}
