//! Finds a range of a base in its stub. A stub has a part for nearly each row group, so the list is
//! kept as varints, in about six bytes a part.

use std::ops::Range;

use model::wire::{Reader, Write};

/// A search decodes at most so many parts.
const PARTS_PER_MARK: usize = 16;

/// Ascending ranges of a base, which lie one after another in the stub.
#[derive(Debug, Default)]
pub(super) struct StubParts {
    marks: Vec<Mark>,
    /// For each part, its distance from the one before and its length.
    varints: Vec<u8>,
    count: usize,
    end: Mark,
}

/// The end of a part, and so the place where a search for later ones starts.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    in_base: u64,
    in_stub: u64,
    in_varints: usize,
}

impl StubParts {
    /// Adds a part. Returns `None` unless it lies after all others.
    pub(super) fn push(&mut self, part: Range<u64>) -> Option<()> {
        let (gap, len) = (part.start.checked_sub(self.end.in_base)?, part.end - part.start);
        if self.count.is_multiple_of(PARTS_PER_MARK) {
            self.marks.push(self.end);
        }
        self.varints.put_varint(gap);
        self.varints.put_varint(len);
        self.count += 1;
        self.end = Mark {
            in_base: part.end,
            in_stub: self.end.in_stub + len,
            in_varints: self.varints.len(),
        };
        Some(())
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.marks.shrink_to_fit();
        self.varints.shrink_to_fit();
    }

    /// Returns the length of all parts.
    pub(super) fn bytes(&self) -> u64 {
        self.end.in_stub
    }

    /// Returns where a range starts among the bytes of the parts, if one of them holds it whole.
    pub(super) fn find(&self, range: Range<u64>) -> Option<u64> {
        let before = self.marks.partition_point(|mark| mark.in_base < range.end);
        let Mark { mut in_base, mut in_stub, in_varints } =
            *self.marks.get(before.saturating_sub(1))?;
        let mut varints = Reader::new(&self.varints[in_varints..]);
        loop {
            let (start, len) = (in_base + varints.varint().ok()?, varints.varint().ok()?);
            if range.end <= start + len {
                return Some(in_stub + range.start.checked_sub(start)?);
            }
            (in_base, in_stub) = (start + len, in_stub + len);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_found_only_within_one_part() {
        let mut parts = StubParts::default();
        (0..40).for_each(|number| parts.push(200 * number..200 * number + 5).unwrap());
        assert_eq!(parts.push(0..1), None);
        for start in 0..8_400 {
            let (number, within) = (start / 200, start % 200);
            let expected = (number < 40 && within <= 3).then_some(5 * number + within);
            assert_eq!(parts.find(start..start + 2), expected, "{start}");
        }
    }
}
