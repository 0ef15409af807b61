//! Ascending ids as runs of neighbours: all series of a table are one run, whatever their number.
#![deny(clippy::indexing_slicing)]

use std::ops::Range;

use model::wire::{Decoded, Reader, Write, malformed};

/// The range of lists that belong to no one segment.
pub(crate) const ALL_IDS: Range<u32> = 0..u32::MAX;

/// Ascending ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Postings(Vec<Range<u32>>);

impl FromIterator<u32> for Postings {
    fn from_iter<I: IntoIterator<Item = u32>>(ascending: I) -> Self {
        let mut postings = Self::default();
        ascending.into_iter().for_each(|id| postings.push(id));
        postings
    }
}

impl Postings {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, id: u32) -> bool {
        let at = self.0.partition_point(|run| run.end <= id);
        self.0.get(at).is_some_and(|run| run.start <= id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = u32> {
        self.0.iter().cloned().flatten()
    }

    /// Returns the ids that are in any of some lists.
    pub(crate) fn union<'a>(lists: impl IntoIterator<Item = &'a Self>) -> Self {
        Self::from_ranges(lists.into_iter().flat_map(|list| &list.0).cloned().collect())
    }

    /// Returns the ids that are in any of some ranges, none of which is empty.
    pub(crate) fn from_ranges(mut runs: Vec<Range<u32>>) -> Self {
        runs.sort_by_key(|run| run.start);
        runs.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            if touches {
                last.end = last.end.max(next.end);
            }
            touches
        });
        Self(runs)
    }

    pub(crate) fn ranges(&self) -> &[Range<u32>] {
        &self.0
    }

    /// Returns the ids that lie in some ascending ranges.
    pub(crate) fn within(&self, ranges: &[Range<u32>]) -> Self {
        let parts = ranges.iter().flat_map(|range| {
            let later = self.0.iter().skip(self.0.partition_point(|run| run.end <= range.start));
            later
                .take_while(|run| run.start < range.end)
                .map(|run| run.start.max(range.start)..run.end.min(range.end))
        });
        Self(parts.collect())
    }

    pub(super) fn without(self, other: &Self) -> Self {
        if other.is_empty() {
            return self;
        }
        self.ids().filter(|id| !other.contains(*id)).collect()
    }

    /// Adds an id that is above all that are there.
    pub(super) fn push(&mut self, id: u32) {
        match self.0.last_mut() {
            Some(last) if last.end == id => last.end += 1,
            _ => self.0.push(id..id + 1),
        }
    }

    /// Adds ids that are above all that are there.
    pub(super) fn append(&mut self, above: Self) {
        for run in above.0 {
            match self.0.last_mut() {
                Some(last) if last.end == run.start => last.end = run.end,
                _ => self.0.push(run),
            }
        }
    }

    /// Returns the number of ids.
    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|run| run.len()).sum()
    }

    /// Appends the ids to a list.
    pub(super) fn extend_into(&self, ids: &mut Vec<u32>) {
        ids.reserve(self.len());
        for run in &self.0 {
            ids.extend(run.clone());
        }
    }

    /// Writes the ids, which are all in `within`: for each run the ids left out before it and its length
    /// less one, as varints.
    // FORMAT: docs/formats/series_segment.md, v2
    pub(crate) fn encode(&self, within: &Range<u32>) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut end = within.start;
        for run in &self.0 {
            bytes.put_varint(u64::from(run.start - end));
            bytes.put_varint(u64::from(run.end - run.start - 1));
            end = run.end;
        }
        bytes
    }

    /// Reads what [`Postings::encode`] wrote.
    pub(crate) fn decode(bytes: &[u8], within: &Range<u32>) -> Decoded<Self> {
        let mut reader = Reader::new(bytes);
        let (mut runs, mut end) = (Vec::new(), u64::from(within.start));
        while reader.remaining() > 0 {
            let start = end.saturating_add(reader.varint()?);
            end = start.saturating_add(reader.varint()?).saturating_add(1);
            if end > u64::from(within.end) {
                return malformed("postings beyond the segment");
            }
            runs.push(start as u32..end as u32);
        }
        Ok(Self(runs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(ids: &[u32]) -> Postings {
        ids.iter().copied().collect()
    }

    #[test]
    fn ids_survive_a_round_trip_and_ids_elsewhere_are_refused() {
        for ids in [vec![], vec![5], vec![5, 6, 7, 9], vec![5, 7, 9, 14], (5..15).collect()] {
            let encoded = of(&ids).encode(&(5..15));
            let mut found = Vec::new();
            Postings::decode(&encoded, &(5..15)).unwrap().extend_into(&mut found);
            assert_eq!(found, ids);
            assert!(ids.is_empty() || Postings::decode(&encoded, &(5..5)).is_err());
        }
        assert!(Postings::decode(&[0xff; 9], &(0..15)).is_err());
    }

    #[test]
    fn lists_are_joined() {
        for (below, above) in [(vec![], vec![3, 5]), (vec![1], vec![]), (vec![1, 2], vec![3, 5])] {
            let mut joined = of(&below);
            joined.append(of(&above));
            assert_eq!(joined, of(&[below, above].concat()));
        }
    }
}
