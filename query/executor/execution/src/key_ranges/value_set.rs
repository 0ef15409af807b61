//! Sets of values of one column or expression, as ranges of their sort keys.
//!
//! Invariant: the ranges are in order, not empty, and do not overlap. They may touch, so that each
//! single value keeps a range of its own.

use std::sync::Arc;

use bytes::Bytes;
use cluster::KeyRange;

/// Begins the key of a value.
pub const VALUE: u8 = 1;
/// The key of NULL.
pub const NULL: u8 = 2;

/// The keys of all values but NULL.
pub fn all_values() -> KeyRange {
    KeyRange { start: Bytes::from_static(&[VALUE]), end: Bytes::from_static(&[NULL]) }
}

/// The range of NULL.
pub fn null_value() -> KeyRange {
    KeyRange { start: Bytes::from_static(&[NULL]), end: Bytes::from_static(&[NULL + 1]) }
}

/// How much a set leaves out. It follows from the operators of a condition and not from its
/// constants, so it holds for all runs of a cached plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Breadth {
    /// Each range is one value, whose key is its start.
    Points,
    /// Ranges of values.
    Ranges,
    /// All but a few values, as of `<>`. It narrows no index.
    Most,
}

/// The values that a term may have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueSet {
    /// Their keys.
    pub ranges: Arc<[KeyRange]>,
    /// The kind of those ranges.
    pub breadth: Breadth,
}

impl ValueSet {
    /// Takes ranges in any order.
    pub fn new(ranges: Vec<KeyRange>, breadth: Breadth) -> Self {
        Self { ranges: merge_overlaps(ranges).into(), breadth }
    }

    pub(super) fn union<'a>(sets: impl IntoIterator<Item = &'a Self>) -> Self {
        let (mut ranges, mut breadth) = (Vec::new(), Breadth::Points);
        for set in sets {
            ranges.extend_from_slice(&set.ranges);
            breadth = breadth.max(set.breadth);
        }
        Self::new(ranges, breadth)
    }

    pub(super) fn intersect(&self, other: &Self) -> Self {
        let ranges = self.ranges.iter().flat_map(|bounds| clip(&other.ranges, bounds)).collect();
        Self { ranges, breadth: self.breadth.min(other.breadth) }
    }

    pub(super) fn is_within(&self, other: &Self) -> bool {
        self.intersect(other).ranges == self.ranges
    }

    /// Returns whether it has at most one value.
    pub fn is_one_value(&self) -> bool {
        self.breadth == Breadth::Points && self.ranges.len() <= 1
    }

    /// Returns whether it has NULL.
    pub fn has_null(&self) -> bool {
        self.ranges.last().is_some_and(|range| range.contains(&[NULL]))
    }

    /// Returns the range from the least value to the greatest, without NULL.
    pub fn hull(&self) -> Option<KeyRange> {
        let values = clip(&self.ranges, &all_values());
        Some(KeyRange { start: values.first()?.start.clone(), end: values.last()?.end.clone() })
    }
}

/// Sorts ranges, drops the empty ones, and joins those that overlap.
pub fn merge_overlaps(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.retain(|range| range.start < range.end);
    ranges.sort_unstable();
    ranges.dedup_by(|next, kept| {
        let overlaps = next.start < kept.end;
        if overlaps && next.end > kept.end {
            kept.end = std::mem::take(&mut next.end);
        }
        overlaps
    });
    ranges
}

/// Returns the parts of sorted ranges that lie within bounds.
pub fn clip(ranges: &[KeyRange], bounds: &KeyRange) -> Vec<KeyRange> {
    let first = ranges.partition_point(|range| range.end <= bounds.start);
    let part = |range: &KeyRange| KeyRange {
        start: std::cmp::max(&range.start, &bounds.start).clone(),
        end: std::cmp::min(&range.end, &bounds.end).clone(),
    };
    ranges[first..].iter().take_while(|range| range.start < bounds.end).map(part).collect()
}

/// Returns the keys that begin with a prefix and go on within a range.
pub fn behind(prefix: &[u8], range: &KeyRange) -> KeyRange {
    let [start, end] = [&range.start, &range.end].map(|rest| [prefix, rest].concat().into());
    KeyRange { start, end }
}
