//! The `id` by which `.keyvalue()` tells objects apart: the number of their document times 10¹⁰,
//! plus the offset that they have in PostgreSQL's binary `jsonb`.

use std::cell::OnceCell;
use std::collections::HashMap;

use crate::json::Json;

const IDS_OF_A_DOCUMENT: u64 = 10_000_000_000;
/// The bytes of a header and of an entry, and the alignment of numbers, arrays and objects.
const WORD_BYTES: usize = 4;

/// The documents that a path can reach: its own, its variables, and the pairs that it has made.
pub(super) struct Documents<'a> {
    root: &'a Json<'a>,
    number: u64,
    earlier: Option<&'a Documents<'a>>,
    /// The offsets of the objects in `root`, by their addresses.
    offsets: OnceCell<HashMap<usize, usize>>,
}

impl<'a> Documents<'a> {
    pub(super) fn new(root: &'a Json<'a>, number: u64, earlier: Option<&'a Self>) -> Self {
        Self { root, number, earlier, offsets: OnceCell::new() }
    }

    /// Returns the id of an object that is borrowed from one of them.
    pub(super) fn id(&self, object: &Json<'_>) -> Option<u64> {
        let offsets = self.offsets.get_or_init(|| {
            let mut offsets = HashMap::new();
            lay_out(self.root, 0, &mut offsets);
            offsets
        });
        match offsets.get(&std::ptr::from_ref(object).addr()) {
            Some(offset) => Some(self.number * IDS_OF_A_DOCUMENT + *offset as u64),
            None => self.earlier?.id(object),
        }
    }
}

/// Returns where a value ends that is put at `start`, and notes the offsets of its objects.
fn lay_out(value: &Json<'_>, start: usize, offsets: &mut HashMap<usize, usize>) -> usize {
    let body = start.next_multiple_of(WORD_BYTES) + WORD_BYTES;
    match value {
        Json::Null | Json::Bool(_) | Json::DateTime(_) => start,
        Json::Text(text) => start + text.len(),
        Json::Number(digits) => body + numeric_bytes(digits),
        Json::Array(all) => all
            .iter()
            .fold(body + WORD_BYTES * all.len(), |at, part| lay_out(&part.value, at, offsets)),
        Json::Object(all) => {
            offsets.insert(std::ptr::from_ref(value).addr(), body - WORD_BYTES);
            let keys: usize = all.iter().map(|(key, _)| 2 * WORD_BYTES + key.len()).sum();
            all.iter().fold(body + keys, |at, (_, part)| lay_out(&part.value, at, offsets))
        }
    }
}

/// A `numeric` has two bytes for four digits, and a header that is short up to a scale and a weight of 63.
fn numeric_bytes(number: &str) -> usize {
    let digits = number.trim_start_matches('-');
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let groups = whole.as_bytes().rchunks(4).rev().chain(fraction.as_bytes().chunks(4));
    let mut used = groups.enumerate().filter(|(_, group)| group.iter().any(|digit| *digit != b'0'));
    let count =
        used.next().map_or(0, |(first, _)| used.last().map_or(0, |(last, _)| last - first) + 1);
    let is_long = fraction.len() > 63 || whole.len() > 64 * 4;
    2 * (1 + usize::from(is_long) + count)
}
