//! Sets of ranges.
//!
//! Invariant: the ranges are in order, none is empty, and no two overlap or touch.

use model::extension_type::RangeKind;
use model::sqlstate::INVALID_TEXT_REPRESENTATION;

use crate::error::{Error, Result};
use crate::extension_types::{put_part, take_part};
use crate::range::{Cut, Range};
use crate::time_zone::Zone;

#[derive(Clone)]
pub struct Multirange {
    kind: RangeKind,
    ranges: Vec<Range>,
}

impl Multirange {
    /// Makes the union of any ranges.
    pub fn new(kind: RangeKind, mut parts: Vec<Range>) -> Self {
        parts.sort_by(|one, other| one.cuts().cmp(&other.cuts()));
        let mut ranges: Vec<Range> = Vec::new();
        for part in parts {
            let Some([start, end]) = part.cuts() else { continue };
            match ranges.last().and_then(Range::cuts) {
                Some([first, last]) if start <= last => {
                    let joined = part.between(first, end.max(last));
                    ranges.pop();
                    ranges.push(joined);
                }
                _ => ranges.push(part),
            }
        }
        Self { kind, ranges }
    }

    /// Reads one, with times as the clocks of a zone show them.
    pub fn parse(text: &str, kind: RangeKind, zone: &Zone) -> Result<Self> {
        let inner = text.trim_ascii().strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
        let parts = inner.and_then(range_texts).ok_or_else(|| {
            let message = format!("malformed multirange literal: \"{text}\"");
            Error::new(INVALID_TEXT_REPRESENTATION, message).hint("write {[lower,upper), …}, or {}")
        })?;
        let parts = parts.into_iter().map(|part| Range::parse(part, kind, zone));
        Ok(Self::new(kind, parts.collect::<Result<_>>()?))
    }

    /// Reads the stored string of a multirange or of a range.
    pub fn of_stored(text: &str, kind: RangeKind) -> Result<Self> {
        match text.starts_with('{') {
            true => Self::parse(text, kind, &Zone::default().with_now(Some(0))),
            false => Ok(Self::new(kind, vec![Range::of_stored(text, kind)?])),
        }
    }

    pub fn ranges(&self) -> &[Range] {
        &self.ranges
    }

    /// Returns the smallest range that contains it.
    pub fn hull(&self) -> Range {
        let [first, last] = [self.ranges.first(), self.ranges.last()].map(|end| end?.cuts());
        let empty = Range::empty(self.kind);
        first.zip(last).map_or(empty.clone(), |([start, _], [_, end])| empty.between(start, end))
    }

    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        Self::new(self.kind, [self.ranges(), other.ranges()].concat())
    }

    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.complement().union(&other.complement()).complement()
    }

    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        self.complement().union(other).complement()
    }

    fn complement(&self) -> Self {
        let inner = self.ranges.iter().filter_map(Range::cuts).flatten();
        let cuts: Vec<&Cut> = [&Cut::Start].into_iter().chain(inner).chain([&Cut::End]).collect();
        let empty = Range::empty(self.kind);
        Self::new(self.kind, cuts.chunks(2).map(|gap| empty.between(gap[0], gap[1])).collect())
    }

    /// Returns bytes that sort as it does.
    // FORMAT: docs/formats/ordinary.md, v3
    pub fn key(&self) -> Vec<u8> {
        self.ranges.iter().filter_map(Range::keys).flatten().flatten().collect()
    }

    pub fn stored(&self) -> String {
        self.text(&Zone::default())
    }

    pub fn text(&self, zone: &Zone) -> String {
        let texts: Vec<_> = self.ranges.iter().map(|range| range.text(zone)).collect();
        format!("{{{}}}", texts.join(","))
    }

    pub(crate) fn to_binary(&self) -> Vec<u8> {
        let mut bytes = (self.ranges.len() as u32).to_be_bytes().to_vec();
        self.ranges.iter().for_each(|range| put_part(Some(&range.to_binary()), &mut bytes));
        bytes
    }

    pub(crate) fn from_binary(bytes: &[u8], kind: RangeKind) -> Option<Self> {
        let (count, mut rest) = bytes.split_first_chunk()?;
        let parts = (0..u32::from_be_bytes(*count))
            .map(|_| Range::from_binary(take_part(&mut rest)?, kind))
            .collect::<Option<_>>()?;
        rest.is_empty().then(|| Self::new(kind, parts))
    }
}

/// Splits a list at the commas between its ranges; `None` if it is no such list.
fn range_texts(list: &str) -> Option<Vec<&str>> {
    let (mut texts, mut rest) = (Vec::new(), list.trim_ascii());
    while !rest.is_empty() {
        if !texts.is_empty() {
            rest = rest.strip_prefix(',')?.trim_ascii_start();
        }
        // No bound of these kinds contains a bracket.
        let length = match rest.get(..5) {
            Some(word) if word.eq_ignore_ascii_case("empty") => word.len(),
            _ => rest.strip_prefix(['[', '('])?.find([']', ')'])? + 2,
        };
        let (text, after) = rest.split_at(length);
        texts.push(text);
        rest = after.trim_ascii_start();
    }
    Some(texts)
}
