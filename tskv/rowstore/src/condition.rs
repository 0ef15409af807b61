//! Conditions: what a transaction has read must be unchanged when it commits.
// FORMAT: docs/formats/rows.md, v1

use twox_hash::XxHash3_128;

use crate::range::KeyRange;

/// A hash of the entries of a range. The default is that of no entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Digest(pub(crate) [u8; 16]);

/// Says that the entries of a range have a digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The keys that were read.
    pub range: KeyRange,
    /// The digest of their entries.
    pub digest: Digest,
}

impl Digest {
    /// Adds an entry. Entries must come in key order.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        let hash = |bytes: &[u8]| XxHash3_128::oneshot(bytes).to_le_bytes();
        self.0 = hash([self.0, hash(key), hash(value)].as_flattened());
    }
}

impl Condition {
    /// Returns the condition that a key has a value, or is absent.
    pub fn key(key: &[u8], value: Option<&[u8]>) -> Self {
        let mut digest = Digest::default();
        if let Some(value) = value {
            digest.add(key, value);
        }
        Self { range: KeyRange::key(key), digest }
    }
}
