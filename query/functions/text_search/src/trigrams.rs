//! The functions of `pg_trgm`, which compare strings by their trigrams.
//!
//! A word is a run of letters and digits. Its trigrams are its groups of three characters in lower
//! case, with two blanks before it and one after it. The analyzer writes the operators with these.

use std::collections::{BTreeSet, HashMap};

use expressions::overloads::Make::{Real, Texts};
use expressions::overloads::{Function, Row, function};
use values::error::Result;
use values::pg_type::TEXT;
use values::token;

const TWO: &[i32] = &[TEXT; 2];

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["similarity"], TWO, Real(similarity)),
    function(&["word_similarity"], TWO, Real(|row| best_extent(row, Edges::Trigrams))),
    function(&["strict_word_similarity"], TWO, Real(|row| best_extent(row, Edges::Words))),
    function(&["show_trgm"], &[TEXT], Texts(|row| {
        Ok(Some(distinct(row.text(0))?.into_iter().map(|one| Some(shown(one))).collect()))
    })),
];

/// Three ASCII characters, or else a hash. The bytes are signed because PostgreSQL sorts them so.
type Trigram = [i8; 3];

/// A trigram at its place in a string.
struct Occurrence {
    trigram: Trigram,
    begins_word: bool,
    ends_word: bool,
}

/// Where a part of a string may begin and end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Edges {
    Trigrams,
    Words,
}

/// The trigrams from a position up to the current one.
#[derive(Clone, Copy, Default)]
struct Extent {
    start: usize,
    distinct_count: usize,
    /// How many of the distinct ones are sought.
    shared_count: usize,
}

/// Returns whether a character is a letter or a digit. Signs such as `²`, `½` and `①` are neither.
fn is_in_word(c: char) -> bool {
    let is_sign = matches!(c, '²'..='¾' | '⁰'..='₉' | '⅐'..='⅟' | '↉'..='➓' | '㆒'..='㊿');
    c.is_alphabetic() || (c.is_numeric() && !is_sign)
}

fn occurrences(text: &str) -> Result<Vec<Occurrence>> {
    let mut all = Vec::new();
    for word in text.split(|c: char| !is_in_word(c)).filter(|word| !word.is_empty()) {
        token::check()?;
        let lower = word.chars().filter_map(|c| c.to_lowercase().next());
        let padded: Vec<char> = [' ', ' '].into_iter().chain(lower).chain([' ']).collect();
        token::check_room(padded.len() * size_of::<Occurrence>())?;
        all.extend(padded.array_windows().enumerate().map(|(at, three)| Occurrence {
            trigram: packed(*three),
            begins_word: at == 0,
            ends_word: at + 3 == padded.len(),
        }));
    }
    Ok(all)
}

fn distinct(text: &str) -> Result<BTreeSet<Trigram>> {
    Ok(occurrences(text)?.into_iter().map(|one| one.trigram).collect())
}

/// Hashes other characters than ASCII as PostgreSQL does: by a CRC-32 that shifts to the left,
/// although its table is the reflected one.
fn packed(three: [char; 3]) -> Trigram {
    const POLYNOMIAL: u32 = 0xEDB8_8320;
    if three.iter().all(char::is_ascii) {
        return three.map(|c| (c as u8).cast_signed());
    }
    let entry = |index: u32| (0..8).fold(index, |bits, _| (bits >> 1) ^ ((bits & 1) * POLYNOMIAL));
    let step = |crc: u32, byte: u8| entry((crc >> 24) ^ u32::from(byte)) ^ (crc << 8);
    let [a, b, c, _] = (!String::from_iter(three).bytes().fold(u32::MAX, step)).to_le_bytes();
    [a, b, c].map(u8::cast_signed)
}

fn shown(trigram: Trigram) -> String {
    let bytes @ [a, b, c] = trigram.map(i8::cast_unsigned);
    if bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b' ') {
        return bytes.into_iter().map(char::from).collect();
    }
    format!("0x{a:02x}{b:02x}{c:02x}")
}

/// Returns the share of the trigrams of two sets that are in both.
fn share(shared_count: usize, counts: [usize; 2]) -> f32 {
    shared_count as f32 / (counts[0] + counts[1] - shared_count).max(1) as f32
}

fn similarity(row: &Row<'_>) -> Result<Option<f32>> {
    let (left, right) =
        (row.prepared(0, usize::MAX, distinct)?, row.prepared(1, usize::MAX, distinct)?);
    Ok(Some(share(left.intersection(&right).count(), [left.len(), right.len()])))
}

/// Returns the greatest similarity of the first string to a part of the second.
///
/// The search is greedy, as PostgreSQL's is: at each possible end, the start moves to the place that
/// is best for this end, and it never moves back.
fn best_extent(row: &Row<'_>, edges: Edges) -> Result<Option<f32>> {
    let (sought, all) = (row.prepared(0, usize::MAX, distinct)?, occurrences(row.text(1))?);
    let is_sought = |one: &Occurrence| sought.contains(&one.trigram);
    let score = |part: Extent| share(part.shared_count, [sought.len(), part.distinct_count]);
    let first = if edges == Edges::Words { Some(0) } else { all.iter().position(is_sought) };
    let Some(first) = first else { return Ok(Some(0.0)) };
    let (mut extent, mut best) = (Extent { start: first, ..Extent::default() }, 0.0_f32);
    let mut last_places = HashMap::new();
    for (end, one) in all.iter().enumerate().skip(first) {
        if last_places.insert(one.trigram, end).is_none_or(|last| last < extent.start) {
            extent.distinct_count += 1;
            extent.shared_count += usize::from(is_sought(one));
        }
        let may_end = if edges == Edges::Words { one.ends_word } else { is_sought(one) };
        if !may_end {
            continue;
        }
        token::check()?;
        let mut shorter = extent;
        for (start, left) in all[..=end].iter().enumerate().skip(extent.start) {
            if (edges == Edges::Trigrams || left.begins_word) && score(shorter) > score(extent) {
                extent = Extent { start, ..shorter };
            }
            if last_places.get(&left.trigram) == Some(&start) {
                shorter.distinct_count -= 1;
                shorter.shared_count -= usize::from(is_sought(left));
            }
        }
        best = best.max(score(extent));
    }
    Ok(Some(best))
}
