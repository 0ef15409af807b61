//! The map of a TSM file: its row groups, their key and time ranges, their pages and statistics.
#![deny(clippy::indexing_slicing, clippy::cast_possible_truncation)]

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{Float64Type, Int64Type, UInt64Type};
use encodings::{PAGE_ROWS_MAX, vectors};
use model::wire::{Decoded, Reader, Write, malformed};
use model::{ColumnId, TableId, TimeRange, ValueType};
use runs::ValueTest;

use super::layers::{self, TableStates};
use super::page_list::{GroupPages, ListUnloader, PageList};
use super::value_index::Section;

/// First bytes of a file.
pub(super) const MAGIC: &[u8; 8] = b"CNOSTSM\0";
/// The newest version that is read, and the oldest: its columns have no ends, and no vectors.
pub(super) const VERSION: u32 = 6;
pub(super) const VERSION_READ_MIN: u32 = 2;
/// The version of a file without a value index and without pages of UUIDs.
const STATES_VERSION: u32 = 5;
/// The version in a file's header, which is written first; the trailer tells what a reader needs.
pub(super) const PAGES_VERSION: u32 = 4;
/// What of a row group follows in the map, and what it is.
const HAS_LAST_ROWS: u8 = 1;
const IS_KEYLESS: u8 = 2;
const HAS_INDEX: u8 = 4;
/// What of a column follows in the map.
const HAS_WRITTEN: u8 = 1;
const HAS_EXTREMES: u8 = 2;
const HAS_ENDS: u8 = 4;
const HAS_VECTORS: u8 = 8;
const IS_OF_STEPS: u8 = 16;
const IS_OF_UUIDS: u8 = 32;
/// Smaller pages are soon decoded, for each vector again.
const SMALL_PAGE_BYTES: u32 = 1_536;
const SMALL_TEXT_BYTES: u32 = 64 << 10;
/// Magic, version, checksum of both.
pub(super) const HEADER_BYTES: u64 = 16;
/// Footer's offset, length and checksum, version, then the checksum of these.
pub(super) const TRAILER_BYTES: u64 = 28;

/// Where a page stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Page {
    pub(super) offset: u64,
    pub(super) len: u32,
    pub(super) crc: u32,
}

/// What is known of a page's values without reading it. Numbers are bits of the column's type;
/// `sum` wraps. None where the page has no value that is a number, or has a NaN.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Extremes {
    pub(crate) min: u64,
    pub(crate) max: u64,
    pub(crate) sum: u64,
}

/// The first and the last value of a page whose rows are of one series, as bits of their type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ends {
    pub(crate) first: u64,
    pub(crate) last: u64,
}

/// What is known of a column of a row group that has it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ColumnStatistics {
    pub(crate) value_type: ValueType,
    pub(crate) nulls: usize,
    pub(crate) extremes: Option<Extremes>,
    pub(crate) ends: Option<Ends>,
}

/// A column of a row group.
#[derive(Clone, Debug)]
pub(super) struct ColumnPages {
    pub(super) id: ColumnId,
    pub(super) value_type: ValueType,
    pub(super) values: Page,
    /// Whether vectors of the values can be decoded by themselves.
    pub(super) has_vectors: bool,
    /// Whether the values have an encoding of version 5.
    pub(super) is_of_steps: bool,
    /// Whether they have the encoding of version 6.
    pub(super) is_of_uuids: bool,
    /// Which rows wrote the column; `None` where all did.
    pub(super) written: Option<Page>,
    pub(super) nulls: u32,
    /// Bytes of text, beyond eight for each value.
    pub(super) text_bytes: u32,
    pub(super) extremes: Option<Extremes>,
    /// `None` where one of them is NULL or a text, or where rows are of several series.
    pub(super) ends: Option<Ends>,
}

/// Rows that are read together.
#[derive(Clone, Debug)]
pub(crate) struct RowGroup {
    pub(crate) table: TableId,
    pub(crate) rows: u32,
    /// Number of distinct series.
    pub(crate) series_count: u32,
    /// Lowest and highest series.
    pub(crate) series: (u32, u32),
    pub(crate) times: TimeRange,
    /// Whether the table has no key, so that each row is kept.
    pub(crate) keyless: bool,
    pub(super) pages: PageList,
}

// The memory of cold rows is mostly this.
const _: () = assert!(size_of::<RowGroup>() <= 64);

impl ColumnPages {
    /// Returns whether one of its `rows` may be a NaN, which has no order.
    pub(super) fn has_nan(&self, rows: u32) -> bool {
        // Text and booleans have no extremes; neither have pages without a number.
        let has_order = !matches!(self.value_type, ValueType::Bool | ValueType::Str);
        self.extremes.is_none() && has_order && self.nulls != rows
    }

    /// Returns the lowest and highest of its values and of a range, as bits.
    pub(super) fn widen(&self, range: Option<(u64, u64)>) -> Option<(u64, u64)> {
        hull(self.value_type, range, self.extremes.map(|found| (found.min, found.max)))
    }
}

/// If the columns of a stub cannot be read, these methods know nothing. Reading the rows then reports the error.
impl RowGroup {
    /// Returns about how many bytes the named columns take once decoded.
    pub(crate) fn value_bytes(&self, columns: &[(ColumnId, ValueType)]) -> usize {
        let mut bytes = self.rows as usize * 8 * columns.len();
        let is_number =
            |value_type| matches!(value_type, ValueType::I64 | ValueType::U64 | ValueType::F64);
        if !columns.iter().all(|(_, value_type)| is_number(*value_type))
            && let Ok(own) = self.pages.decoded()
        {
            let wanted = own.columns.iter().filter(|column| {
                column.text_bytes > 0 && columns.iter().any(|(id, _)| *id == column.id)
            });
            bytes += wanted.map(|column| column.text_bytes as usize).sum::<usize>();
        }
        bytes
    }

    /// Adds what is known of a column: its NULLs, lowest and highest value, as bits. `None` where a
    /// value may be a NaN, which has no order.
    pub(crate) fn fold_column(
        &self,
        id: ColumnId,
        (nulls, range): (usize, Option<(u64, u64)>),
    ) -> Option<(usize, Option<(u64, u64)>)> {
        match self.pages.decoded().ok()?.find(id) {
            None => Some((nulls + self.rows as usize, range)),
            Some(column) if column.has_nan(self.rows) => None,
            Some(column) => Some((nulls + column.nulls as usize, column.widen(range))),
        }
    }

    /// Returns whether any row has a column.
    pub(crate) fn has_column(&self, id: ColumnId) -> bool {
        self.pages.types().any(|(own, _)| own == id)
    }

    /// Returns what is known of a column.
    pub(crate) fn statistics(&self, id: ColumnId) -> Option<ColumnStatistics> {
        let &ColumnPages { value_type, nulls, extremes, ends, .. } =
            self.pages.decoded().ok()?.find(id)?;
        Some(ColumnStatistics { value_type, nulls: nulls as usize, extremes, ends })
    }

    /// Returns whether no row can pass a test.
    pub(crate) fn fails(&self, test: &ValueTest) -> bool {
        let Ok(columns) = self.pages.decoded() else { return false };
        let Some(column) = columns.find(test.column) else { return true };
        if column.value_type != test.number.value_type() {
            return false;
        }
        let is_empty = column.nulls == self.rows;
        is_empty || column.extremes.is_some_and(|found| test.fails_within(found.min, found.max))
    }

    /// Returns how many vectors its rows are.
    pub(crate) fn vectors(&self) -> usize {
        vectors(self.rows as usize)
    }

    /// Returns whether a vector of the named columns takes much less to decode than all of them.
    pub(crate) fn has_vectors(&self, columns: &[(ColumnId, ValueType)]) -> bool {
        let wanted = |column: &&ColumnPages| columns.iter().any(|(id, _)| *id == column.id);
        let Ok(own) = self.pages.decoded() else { return false };
        let mut wanted = own.columns.iter().filter(wanted);
        let is_small = |column: &ColumnPages| {
            column.values.len <= SMALL_PAGE_BYTES && column.text_bytes <= SMALL_TEXT_BYTES
        };
        self.vectors() > 1
            && wanted.clone().any(|column| column.has_vectors)
            && wanted.all(|column| column.has_vectors || is_small(column))
    }

    /// Returns every column the group has.
    pub(crate) fn column_types(&self) -> impl Iterator<Item = (ColumnId, ValueType)> {
        self.pages.types()
    }
}

/// Returns the range that includes two ranges of values, as bits.
pub(super) fn hull(
    value_type: ValueType,
    a: Option<(u64, u64)>,
    b: Option<(u64, u64)>,
) -> Option<(u64, u64)> {
    a.into_iter()
        .chain(b)
        .reduce(|a, b| (least(value_type, a.0, b.0), greatest(value_type, a.1, b.1)))
}

fn least(value_type: ValueType, a: u64, b: u64) -> u64 {
    let a_is_less = match value_type {
        ValueType::I64 => a.cast_signed() < b.cast_signed(),
        ValueType::F64 => f64::from_bits(a) < f64::from_bits(b),
        ValueType::U64 | ValueType::Bool | ValueType::Str => a < b,
    };
    if a_is_less { a } else { b }
}

fn greatest(value_type: ValueType, a: u64, b: u64) -> u64 {
    if least(value_type, a, b) == a { b } else { a }
}

/// Like [`RowGroup::fold_column`], for values in memory.
pub(crate) fn fold_values(
    values: &ArrayRef,
    value_type: ValueType,
    (nulls, range): (usize, Option<(u64, u64)>),
) -> Option<(usize, Option<(u64, u64)>)> {
    let own = extremes(values, value_type).map(|found| (found.min, found.max));
    let has_nan =
        own.is_none() && value_type == ValueType::F64 && values.null_count() < values.len();
    (!has_nan).then(|| (nulls + values.null_count(), hull(value_type, range, own)))
}

/// Computes a page's statistics.
pub(super) fn extremes(values: &ArrayRef, value_type: ValueType) -> Option<Extremes> {
    match value_type {
        ValueType::I64 => {
            let values = || values.as_primitive::<Int64Type>().iter().flatten();
            let sum = values().fold(0_i64, i64::wrapping_add);
            let bits = i64::cast_unsigned;
            Some(Extremes {
                min: bits(values().min()?),
                max: bits(values().max()?),
                sum: bits(sum),
            })
        }
        ValueType::U64 => {
            let values = || values.as_primitive::<UInt64Type>().iter().flatten();
            let sum = values().fold(0_u64, u64::wrapping_add);
            Some(Extremes { min: values().min()?, max: values().max()?, sum })
        }
        ValueType::F64 => {
            let values = values.as_primitive::<Float64Type>();
            if values.null_count() == 0 {
                extremes_of_doubles(values.values().iter().copied())
            } else {
                extremes_of_doubles(values.iter().flatten())
            }
        }
        ValueType::Bool | ValueType::Str => None,
    }
}

/// Returns the first and the last of the values of one series.
pub(super) fn ends(values: &ArrayRef, value_type: ValueType) -> Option<Ends> {
    let bits = |row: usize| {
        let is_there = row < values.len() && values.is_valid(row);
        is_there.then(|| match value_type {
            ValueType::I64 => Some(values.as_primitive::<Int64Type>().value(row).cast_unsigned()),
            ValueType::U64 => Some(values.as_primitive::<UInt64Type>().value(row)),
            ValueType::F64 => Some(values.as_primitive::<Float64Type>().value(row).to_bits()),
            ValueType::Bool => Some(u64::from(values.as_boolean().value(row))),
            ValueType::Str => None,
        })?
    };
    Some(Ends { first: bits(0)?, last: bits(values.len().checked_sub(1)?)? })
}

fn extremes_of_doubles(values: impl Iterator<Item = f64> + Clone) -> Option<Extremes> {
    let sum = values.clone().sum::<f64>();
    // Any NaN makes the sum one; so do infinities of both signs.
    if sum.is_nan() && values.clone().any(f64::is_nan) {
        return None;
    }
    let min = values.clone().reduce(f64::min)?.to_bits();
    let max = values.reduce(f64::max)?.to_bits();
    Some(Extremes { min, max, sum: sum.to_bits() })
}

/// Returns the version of a map: the oldest that can say what it has to, so that older programs read what they can.
pub(super) fn version_of(groups: &[RowGroup], states: &[TableStates]) -> u32 {
    let is_new = |group: &RowGroup| {
        group.keyless || group.pages.local().columns.iter().any(|one| one.is_of_steps)
    };
    let has_uuids =
        |group: &RowGroup| group.pages.local().columns.iter().any(|one| one.is_of_uuids);
    if groups.iter().any(|group| group.pages.index().is_some() || has_uuids(group)) {
        return VERSION;
    }
    if !states.is_empty() || groups.iter().any(is_new) { STATES_VERSION } else { PAGES_VERSION }
}

/// Returns the end of a file whose pages end at `offset`: the footer and the trailer.
pub(super) fn with_trailer(groups: &[RowGroup], states: &[TableStates], offset: u64) -> Vec<u8> {
    let mut footer = encode(groups, states);
    let mut trailer = Vec::new();
    trailer.put_u64(offset);
    trailer.put_u64(footer.len() as u64);
    trailer.put_u32(crc32fast::hash(&footer));
    trailer.put_u32(version_of(groups, states));
    trailer.put_u32(crc32fast::hash(&trailer));
    footer.extend(trailer);
    footer
}

/// Encodes the map.
// FORMAT: docs/formats/tsm.md, v6
pub(super) fn encode(groups: &[RowGroup], states: &[TableStates]) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_varint(groups.len() as u64);
    for group in groups {
        out.put_u32(group.table.0);
        out.put_u32(group.rows);
        out.put_u32(group.series_count);
        out.put_u32(group.series.0);
        out.put_u32(group.series.1);
        out.put_i64(group.times.min);
        out.put_i64(group.times.max);
        let pages = group.pages.local();
        put_page(pages.series, &mut out);
        put_page(pages.times, &mut out);
        let flag = |is_there: bool, flag: u8| if is_there { flag } else { 0 };
        out.put_u8(
            flag(pages.last_rows.is_some(), HAS_LAST_ROWS)
                | flag(group.keyless, IS_KEYLESS)
                | flag(pages.index.is_some(), HAS_INDEX),
        );
        if let Some(page) = pages.last_rows {
            put_page(page, &mut out);
        }
        if let Some(section) = &pages.index {
            section.encode(&mut out);
        }
        out.put_varint(pages.columns.len() as u64);
        for column in &pages.columns {
            out.put_u32(column.id.0);
            out.put_u8(column.value_type.code());
            out.put_u32(column.nulls);
            out.put_u32(column.text_bytes);
            out.put_u8(
                flag(column.written.is_some(), HAS_WRITTEN)
                    | flag(column.extremes.is_some(), HAS_EXTREMES)
                    | flag(column.ends.is_some(), HAS_ENDS)
                    | flag(column.has_vectors, HAS_VECTORS)
                    | flag(column.is_of_steps, IS_OF_STEPS)
                    | flag(column.is_of_uuids, IS_OF_UUIDS),
            );
            put_page(column.values, &mut out);
            if let Some(page) = column.written {
                put_page(page, &mut out);
            }
            if let Some(extremes) = column.extremes {
                out.put_u64(extremes.min);
                out.put_u64(extremes.max);
                out.put_u64(extremes.sum);
            }
            if let Some(ends) = column.ends {
                out.put_u64(ends.first);
                out.put_u64(ends.last);
            }
        }
    }
    if !states.is_empty() {
        layers::encode(states, &mut out);
    }
    out
}

/// Decodes the map of a file whose pages end at `pages_end`.
pub(super) fn decode(
    bytes: &[u8],
    pages_end: u64,
    mut unloader: Option<&mut ListUnloader>,
) -> Decoded<(Vec<RowGroup>, Vec<TableStates>)> {
    let mut reader = Reader::new(bytes);
    let count = reader.count(70)?;
    let mut groups = Vec::with_capacity(count);
    for _ in 0..count {
        let table = TableId(reader.u32()?);
        let rows = reader.u32()?;
        if rows == 0 || usize::try_from(rows).unwrap_or(usize::MAX) > PAGE_ROWS_MAX {
            return malformed(format!("row group of {rows} rows"));
        }
        let series_count = reader.u32()?;
        let series = (reader.u32()?, reader.u32()?);
        let times = TimeRange { min: reader.i64()?, max: reader.i64()? };
        let start = bytes.len() - reader.remaining();
        let (pages, flags) = take_pages(&mut reader, pages_end)?;
        let (pages, keyless) = (PageList::InMemory(Box::new(pages)), flags & IS_KEYLESS != 0);
        let mut group = RowGroup { table, rows, series_count, series, times, keyless, pages };
        if let Some(unloader) = &mut unloader {
            let encoded = bytes.get(start..bytes.len() - reader.remaining()).unwrap_or_default();
            unloader.unload(&mut group, start, encoded);
        }
        groups.push(group);
    }
    let states =
        if reader.remaining() > 0 { layers::decode(&mut reader, pages_end)? } else { Vec::new() };
    reader.finish()?;
    Ok((groups, states))
}

/// Returns the pages of a row group, and its flags, which stand between them.
pub(super) fn take_pages(reader: &mut Reader<'_>, pages_end: u64) -> Decoded<(GroupPages, u8)> {
    let (series, times) = (take_page(reader, pages_end)?, take_page(reader, pages_end)?);
    let flags = reader.u8()?;
    if flags > HAS_LAST_ROWS | IS_KEYLESS | HAS_INDEX {
        return malformed(format!("row group flags {flags}"));
    }
    let last_rows =
        (flags & HAS_LAST_ROWS != 0).then(|| take_page(reader, pages_end)).transpose()?;
    let index = (flags & HAS_INDEX != 0).then(|| Section::decode(reader, pages_end));
    let index = index.transpose()?.map(Box::new);
    let count = reader.count(30)?;
    let mut columns = Vec::with_capacity(count);
    for _ in 0..count {
        columns.push(take_column(reader, pages_end)?);
    }
    Ok((GroupPages { series, times, columns: columns.into(), last_rows, index }, flags))
}

fn take_column(reader: &mut Reader<'_>, pages_end: u64) -> Decoded<ColumnPages> {
    let id = ColumnId(reader.u32()?);
    let code = reader.u8()?;
    let Some(value_type) = ValueType::from_code(code) else {
        return malformed(format!("value type {code}"));
    };
    let nulls = reader.u32()?;
    let text_bytes = reader.u32()?;
    let flags = reader.u8()?;
    if flags > HAS_WRITTEN | HAS_EXTREMES | HAS_ENDS | HAS_VECTORS | IS_OF_STEPS | IS_OF_UUIDS {
        return malformed(format!("column flags {flags}"));
    }
    let has = |flag: u8| flags & flag != 0;
    let values = take_page(reader, pages_end)?;
    let written = if has(HAS_WRITTEN) { Some(take_page(reader, pages_end)?) } else { None };
    let extremes = if has(HAS_EXTREMES) {
        Some(Extremes { min: reader.u64()?, max: reader.u64()?, sum: reader.u64()? })
    } else {
        None
    };
    let ends =
        if has(HAS_ENDS) { Some(Ends { first: reader.u64()?, last: reader.u64()? }) } else { None };
    Ok(ColumnPages {
        id,
        value_type,
        values,
        has_vectors: has(HAS_VECTORS),
        is_of_steps: has(IS_OF_STEPS),
        is_of_uuids: has(IS_OF_UUIDS),
        written,
        nulls,
        text_bytes,
        extremes,
        ends,
    })
}

pub(super) fn put_page(page: Page, out: &mut Vec<u8>) {
    out.put_u64(page.offset);
    out.put_u32(page.len);
    out.put_u32(page.crc);
}

pub(super) fn take_page(reader: &mut Reader<'_>, pages_end: u64) -> Decoded<Page> {
    let page = Page { offset: reader.u64()?, len: reader.u32()?, crc: reader.u32()? };
    let end = page.offset.checked_add(u64::from(page.len));
    if page.offset < HEADER_BYTES || end.is_none_or(|end| end > pages_end) {
        return malformed("page outside the file");
    }
    Ok(page)
}
