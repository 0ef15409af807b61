//! The tracks of one group as bytes: the partial and the final result of the aggregate.
// FORMAT: docs/formats/readings.md, v1

use std::collections::HashMap;

use model::sqlstate::DATA_CORRUPTED;
use values::error::{Error, Result};

use crate::curve::Reading;
use crate::run::Run;
use crate::track::Track;

/// The tag by which an import numbers the rows of one series that have the same time.
pub const OCCURRENCE: &str = "occurrence";
/// What stands for any value of that tag in the name of a series, so that other tags keep their places.
pub const FIRST_OCCURRENCE: &str = "1";

const VERSION: u8 = 1;
/// The same bytes and a time, of a window that the retention of its view has removed.
const VERSION_OF_EDGE: u8 = 2;
const READING_BYTES: usize = 16;
const RUN_BYTES: usize = 2 * READING_BYTES + 24;

/// One series within a summary.
pub struct Entry<'a> {
    /// What tells it from the other series of its group.
    pub series: &'a [u8],
    /// Whether two different readings had one time.
    pub has_ties: bool,
    /// If its window is gone, and it stays only as the neighbour of later ones: the time at which
    /// these begin, as a time column stores it.
    pub removed_before: Option<i64>,
    readings: &'a [u8],
    runs: &'a [u8],
    /// The whole entry.
    bytes: &'a [u8],
}

/// Appends a closed track to a summary, unless it is empty.
pub(crate) fn write(series: &[u8], track: &Track, out: &mut Vec<u8>) {
    if track.readings.is_empty() && track.runs.is_empty() {
        return;
    }
    let reading = |one: &Reading| [one.time.to_le_bytes(), one.value.to_le_bytes()];
    let counts = [series.len(), track.readings.len(), track.runs.len()];
    out.extend_from_slice(&[VERSION, u8::from(track.has_ties)]);
    out.extend_from_slice(counts.map(|count| (count as u64).to_le_bytes()).as_flattened());
    out.extend_from_slice(series);
    for one in &track.readings {
        out.extend_from_slice(reading(one).as_flattened());
    }
    for run in &track.runs {
        out.extend_from_slice(reading(&run.first).as_flattened());
        out.extend_from_slice(reading(&run.last).as_flattened());
        let numbers = [run.amount, run.peak, run.mark.unwrap_or(f64::NAN)];
        out.extend_from_slice(numbers.map(f64::to_le_bytes).as_flattened());
    }
}

/// Returns the entries of a summary. Damage gives XX001, and ends them.
pub fn entries(mut summary: &[u8]) -> impl Iterator<Item = Result<Entry<'_>>> {
    std::iter::from_fn(move || {
        let entry = (!summary.is_empty()).then(|| Entry::take(&mut summary))?;
        Some(entry.ok_or_else(|| {
            summary = &[];
            Error::new(
                DATA_CORRUPTED,
                "a stored summary of readings is damaged, or of a later version",
            )
        }))
    })
}

/// Returns a summary whose entries are all edges.
///
/// # Errors
/// XX001 for a damaged summary.
pub fn as_edge(summary: &[u8], removed_before: i64) -> Result<Vec<u8>> {
    let mut edge = Vec::with_capacity(summary.len());
    for entry in entries(summary) {
        let entry = entry?;
        let end = entry.bytes.len() - entry.removed_before.map_or(0, |time| size_of_val(&time));
        edge.push(VERSION_OF_EDGE);
        edge.extend_from_slice(&entry.bytes[1..end]);
        edge.extend(removed_before.to_le_bytes());
    }
    Ok(edge)
}

/// Returns a summary without the series that version 0.4.0 made of later occurrences. Their times
/// are those of a first occurrence, whose series stays. `place` is that of the tag in the names.
///
/// # Errors
/// XX001 for a damaged summary.
pub fn without_later_occurrences(summary: &[u8], place: u32) -> Result<Vec<u8>> {
    let entries = entries(summary).collect::<Result<Vec<_>>>()?;
    let named = entries.iter().filter_map(|entry| Some((split_name(entry.series, place)?, entry)));
    let by_name: HashMap<_, _> = named.collect();
    let repeats_first = |entry: &Entry<'_>| {
        let ([before, value, after], first) =
            (split_name(entry.series, place)?, FIRST_OCCURRENCE.as_bytes());
        let first = by_name.get(&[before, first, after]).filter(|_| value != first)?;
        let times = first.runs().next()?.first.time..=first.runs().last()?.last.time;
        Some(
            entry
                .runs()
                .all(|run| times.contains(&run.first.time) && times.contains(&run.last.time)),
        )
    };
    let kept = entries.iter().filter(|entry| repeats_first(entry) != Some(true));
    Ok(kept.flat_map(|entry| entry.bytes).copied().collect())
}

/// Returns the part of a name before one column, the text of that column, and the part after it.
fn split_name(name: &[u8], place: u32) -> Option<[&[u8]; 3]> {
    let mut rest = name;
    loop {
        let before = &name[..name.len() - rest.len()];
        let header = rest.split_off(..8)?.as_chunks().0;
        let text = rest.split_off(..u32::from_le_bytes(header[1]) as usize)?;
        if u32::from_le_bytes(header[0]) == place {
            return Some([before, text, rest]);
        }
    }
}

fn reading(words: &[[u8; 8]]) -> Reading {
    Reading { time: i64::from_le_bytes(words[0]), value: f64::from_le_bytes(words[1]) }
}

impl<'a> Entry<'a> {
    fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        let all = *bytes;
        let &[version @ (VERSION | VERSION_OF_EDGE), ties] = bytes.split_off(..2)? else {
            return None;
        };
        let counts = bytes.split_off(..24)?.as_chunks().0;
        let mut part = |at: usize, each_bytes: usize| {
            let count = usize::try_from(u64::from_le_bytes(counts[at])).ok()?;
            bytes.split_off(..count.checked_mul(each_bytes)?)
        };
        let (series, readings, runs) = (part(0, 1)?, part(1, READING_BYTES)?, part(2, RUN_BYTES)?);
        let removed_before = match version {
            VERSION_OF_EDGE => Some(i64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?)),
            _ => None,
        };
        Some(Self {
            series,
            has_ties: ties != 0,
            removed_before,
            readings,
            runs,
            bytes: &all[..all.len() - bytes.len()],
        })
    }

    /// A final result has none.
    pub(crate) fn readings(&self) -> impl Iterator<Item = Reading> {
        self.readings
            .as_chunks::<READING_BYTES>()
            .0
            .iter()
            .map(|bytes| reading(bytes.as_chunks().0))
    }

    pub fn runs(&self) -> impl ExactSizeIterator<Item = Run> {
        self.runs.as_chunks::<RUN_BYTES>().0.iter().map(|bytes| {
            let words = bytes.as_chunks().0;
            let [amount, peak, mark] = [4, 5, 6].map(|at| f64::from_le_bytes(words[at]));
            let mark = (!mark.is_nan()).then_some(mark);
            Run { first: reading(words), last: reading(&words[2..]), amount, peak, mark }
        })
    }
}
