//! The value index of a TSM file: which row groups have a value, by its hash.
//!
//! A section covers up to [`SECTION_GROUPS`] row groups of one table. For each field it has a sorted list of
//! (hash, row group), in pages whose first entries are in the footer. So a lookup reads one page of each section.
// FORMAT: docs/formats/tsm.md, v6
#![deny(clippy::indexing_slicing, clippy::cast_possible_truncation)]

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use encodings::PAGE_ROWS_MAX;
use model::wire::{Decoded, Reader, Write, malformed};
use model::{ColumnId, ValueType};
use runs::Run;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use super::footer::{Page, put_page, take_page};

/// The bits of an entry that number its row group within the section.
const GROUP_BITS: u32 = 7;
/// The most row groups of a section.
pub(super) const SECTION_GROUPS: usize = 1 << GROUP_BITS;
/// Reading a page of the index takes as long as testing the integers of so many row groups.
pub(super) const GROUPS_FOR_PAGE: usize = 2;

/// Values of a field that a scan looks for. Rows with other values may be left out, or come incomplete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lookup {
    /// The field.
    pub column: ColumnId,
    /// Of the values.
    pub hashes: Vec<ValueHash>,
    /// The values themselves, if they are integers.
    pub integers: Vec<i64>,
}

/// What the index knows of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ValueHash(u32);

impl ValueHash {
    /// Returns that of a string.
    pub fn of_text(text: &str) -> Self {
        Self::of(text.as_bytes())
    }

    /// Returns that of an integer.
    pub fn of_integer(value: i64) -> Self {
        Self::of(&value.to_le_bytes())
    }

    fn of(bytes: &[u8]) -> Self {
        Self((XxHash3_64::oneshot(bytes) >> 32) as u32)
    }

    /// Returns the least entry with this hash, and the least above all of them.
    pub(super) fn entries(self) -> std::ops::Range<i64> {
        i64::from(self.0) << GROUP_BITS..(i64::from(self.0) + 1) << GROUP_BITS
    }
}

/// The index of some row groups. The first of them has it.
#[derive(Clone, Debug)]
pub(super) struct Section {
    pub(super) groups: u8,
    pub(super) fields: Vec<(ColumnId, Vec<IndexPage>)>,
}

/// A part of the entries of a field.
#[derive(Clone, Copy, Debug)]
pub(super) struct IndexPage {
    pub(super) first: i64,
    pub(super) entries: u32,
    pub(super) page: Page,
}

/// The entries of a section that is being written.
#[derive(Default)]
pub(super) struct OpenSection {
    pub(super) groups: u8,
    pub(super) fields: Vec<(ColumnId, Vec<i64>)>,
}

impl OpenSection {
    pub(super) fn of(fields: Vec<ColumnId>) -> Self {
        Self { groups: 0, fields: fields.into_iter().map(|id| (id, Vec::new())).collect() }
    }

    /// Adds the values of the next row group.
    pub(super) fn add(&mut self, run: &Run) {
        for (id, entries) in &mut self.fields {
            let Some(column) = run.column(*id) else { continue };
            let mut hashes: Vec<ValueHash> = match column.value_type {
                ValueType::Str => column
                    .values
                    .as_string::<i32>()
                    .iter()
                    .flatten()
                    .map(ValueHash::of_text)
                    .collect(),
                ValueType::I64 => {
                    let values = column.values.as_primitive::<Int64Type>();
                    values.iter().flatten().map(ValueHash::of_integer).collect()
                }
                ValueType::U64 | ValueType::F64 | ValueType::Bool => continue,
            };
            hashes.sort_unstable();
            hashes.dedup();
            entries.extend(hashes.iter().map(|hash| hash.entries().start + i64::from(self.groups)));
        }
        self.groups += 1;
    }
}

/// Returns the row group of an entry, counted from the first of its section.
pub(super) fn group_of(entry: i64) -> usize {
    usize::try_from(entry).unwrap_or_default() % SECTION_GROUPS
}

impl Section {
    pub(super) fn pages_of(&self, column: ColumnId) -> Option<&[IndexPage]> {
        self.fields.iter().find(|(id, _)| *id == column).map(|(_, pages)| pages.as_slice())
    }

    pub(super) fn pages(&self) -> impl Iterator<Item = &IndexPage> {
        self.fields.iter().flat_map(|(_, pages)| pages)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(self.groups);
        out.put_varint(self.fields.len() as u64);
        for (id, pages) in &self.fields {
            out.put_u32(id.0);
            out.put_varint(pages.len() as u64);
            for page in pages {
                out.put_i64(page.first);
                out.put_u32(page.entries);
                put_page(page.page, out);
            }
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>, pages_end: u64) -> Decoded<Self> {
        let groups = reader.u8()?;
        if !(1..=SECTION_GROUPS).contains(&usize::from(groups)) {
            return malformed(format!("value index of {groups} row groups"));
        }
        let mut fields = Vec::new();
        for _ in 0..reader.count(5)? {
            let (id, mut pages) = (ColumnId(reader.u32()?), Vec::new());
            for _ in 0..reader.count(28)? {
                let (first, entries) = (reader.i64()?, reader.u32()?);
                if entries as usize > PAGE_ROWS_MAX {
                    return malformed(format!("index page of {entries} entries"));
                }
                pages.push(IndexPage { first, entries, page: take_page(reader, pages_end)? });
            }
            fields.push((id, pages));
        }
        Ok(Self { groups, fields })
    }
}
