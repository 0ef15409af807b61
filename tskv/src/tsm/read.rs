//! Reads a TSM file: the footer once, then the pages a scan asks for.
#![deny(clippy::indexing_slicing)]

mod parts;

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arrow::array::{Array, AsArray};
use model::points::decode_array;
use model::wire::{Malformed, Reader};
use model::{ColumnId, TableId, ValueType};
use runs::{PackedKeys, Run, RunColumn};
use window_states::{FieldLayout, States};

use super::footer::{
    self, HEADER_BYTES, MAGIC, Page, RowGroup, TRAILER_BYTES, VERSION, VERSION_READ_MIN,
};
use super::layers::{Layer, StateGroup, TableStates};
use super::page_list::{FooterBudget, FooterReservation, ListUnloader, Totals};
use super::stub::Content;
use super::value_index::{GROUPS_FOR_PAGE, IndexPage, Lookup, SECTION_GROUPS, group_of};
use super::{last_rows, vector_rows};
use crate::cold::{Bases, Check};
use crate::decoded::FileMark;
use crate::disk::Disk;
use crate::error::{Error, Result};
use crate::tombstone::Tombstone;

/// A stub holds at least so much of the end of its base. Backups recognize a file by these bytes.
const STUB_TAIL_BYTES: u64 = 16 << 10;
/// A stub holds the keys of a row group if they are at most this part of it, as evenly spaced times are.
const STUB_KEYS_SHARE: u64 = 64;

/// An open file.
#[derive(Debug)]
pub(crate) struct TsmFile {
    path: PathBuf,
    pub(crate) content: Arc<Content>,
    /// Only a stub has them.
    totals: Option<Totals>,
    groups: Vec<RowGroup>,
    states: Vec<TableStates>,
    mark: FileMark,
    _reservation: Option<FooterReservation>,
}

/// What a page is, for people.
pub(crate) struct PageInfo {
    pub(crate) kind: &'static str,
    pub(crate) column: Option<ColumnId>,
    pub(crate) value_type: Option<ValueType>,
    /// Its first byte.
    pub(crate) encoding: Option<u8>,
    pub(crate) bytes: u32,
    pub(crate) nulls: u32,
}

impl TsmFile {
    /// Opens a file and checks header, trailer and footer.
    pub(crate) fn open(disk: &dyn Disk, path: &Path) -> Result<Self> {
        Self::open_with(disk, path, &None)
    }

    /// Opens a file that may be a stub whose rows will be read.
    pub(crate) fn open_with(disk: &dyn Disk, path: &Path, bases: &Bases) -> Result<Self> {
        Self::of_content(Content::open(disk, path, bases)?, path)
    }

    /// Opens a file of a version. Its page lists stay on the disk if they exceed the budget.
    pub(crate) fn open_within(
        disk: &dyn Disk,
        path: &Path,
        bases: &Bases,
        budget: &Arc<FooterBudget>,
    ) -> Result<Self> {
        Self::read_footer(Content::open(disk, path, bases)?, path, budget)
    }

    pub(crate) fn of_content(content: Content, path: &Path) -> Result<Self> {
        Self::read_footer(content, path, &FooterBudget::new(usize::MAX))
    }

    fn read_footer(content: Content, path: &Path, budget: &Arc<FooterBudget>) -> Result<Self> {
        let content = Arc::new(content);
        let (bytes, read) =
            (content.whole_bytes, |at, len| content.read(path, at, len, Check::ByCaller));
        if bytes < HEADER_BYTES + TRAILER_BYTES {
            return Err(Error::corrupt(path, 0, "shorter than a header and a trailer"));
        }
        let header = read(0, HEADER_BYTES as usize)?;
        check_header(&header).map_err(|error| Error::corrupt(path, 0, error))?;
        let at = bytes - TRAILER_BYTES;
        let trailer = read(at, TRAILER_BYTES as usize)?;
        let (offset, len, crc) =
            check_trailer(&trailer, at).map_err(|error| Error::corrupt(path, at, error))?;
        let footer = read(offset, len)?;
        if crc32fast::hash(&footer) != crc {
            return Err(Error::corrupt(path, offset, "footer checksum"));
        }
        let reservation = content.base().is_none().then(|| budget.reserve(len)).flatten();
        let mut unloader = reservation.is_none().then(|| ListUnloader::new(path, &content, offset));
        let (groups, states) = footer::decode(&footer, offset, unloader.as_mut())
            .map_err(|error| Error::corrupt(path, offset, error))?;
        let (mark, totals) = (FileMark::fresh(), unloader.and_then(|unloader| unloader.totals));
        Ok(Self {
            path: path.to_path_buf(),
            content,
            totals,
            groups,
            states,
            mark,
            _reservation: reservation,
        })
    }

    /// Returns the row groups, in order of table, series and time.
    pub(crate) fn groups(&self) -> &[RowGroup] {
        &self.groups
    }

    /// Returns the numbers of a table's row groups.
    pub(crate) fn groups_of(&self, table: TableId) -> Range<usize> {
        let start = self.groups.partition_point(|group| group.table < table);
        let end = self.groups.partition_point(|group| group.table <= table);
        start..end
    }

    /// Returns whether [`Self::fold_total`] answers.
    pub(crate) fn has_totals(&self) -> bool {
        self.totals.is_some()
    }

    /// Like [`RowGroup::fold_column`], for all row groups of a table.
    pub(crate) fn fold_total(
        &self,
        table: TableId,
        (id, value_type): (ColumnId, ValueType),
        (nulls, range): (usize, Option<(u64, u64)>),
    ) -> Option<(usize, Option<(u64, u64)>)> {
        let total = self.totals.as_ref()?.columns.get(&(table, id)).copied().unwrap_or_default();
        let nulls = nulls + (self.rows_of_table(table) as usize).checked_sub(total.values_count)?;
        (!total.has_nan).then(|| (nulls, footer::hull(value_type, range, total.range)))
    }

    /// Returns each table with its number of rows.
    pub(crate) fn rows_by_table(&self) -> impl Iterator<Item = (TableId, u64)> {
        let tables = self.groups.chunk_by(|a, b| a.table == b.table);
        tables.filter_map(|groups| {
            let rows = groups.iter().map(|group| u64::from(group.rows)).sum();
            Some((groups.first()?.table, rows))
        })
    }

    /// Returns each table with the number of rows that it has, or had before the file became thin.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (TableId, u64)> {
        let thin = self.states.iter().filter(|_| self.is_thin());
        self.rows_by_table().chain(thin.map(|one| (one.table, self.rows_of_table(one.table))))
    }

    /// Returns the number of rows that a table has, or had before the file became thin.
    pub(crate) fn rows_of_table(&self, table: TableId) -> u64 {
        self.layers(table).first().map(|layer| layer.rows).unwrap_or_else(|| {
            let groups = self.groups.get(self.groups_of(table)).unwrap_or_default();
            groups.iter().map(|group| u64::from(group.rows)).sum()
        })
    }

    /// Returns the bytes of the pages of a table's rows and states.
    pub(crate) fn bytes_of_table(&self, table: TableId) -> u64 {
        let groups = self.groups.get(self.groups_of(table)).unwrap_or_default();
        let of_rows = match &self.totals {
            Some(totals) => totals.pages_bytes.get(&table).copied().unwrap_or(0),
            None => groups.iter().map(RowGroup::bytes).sum(),
        };
        of_rows + self.layers(table).iter().map(Layer::bytes).sum::<u64>()
    }

    /// Returns whether it has window states only, in layers or as state rows, which come last.
    pub(crate) fn is_thin(&self) -> bool {
        self.groups.first().is_none_or(|group| group.table.is_of_state_rows())
    }

    /// Returns the window states of all tables, in order of table.
    pub(crate) fn table_states(&self) -> &[TableStates] {
        &self.states
    }

    pub(crate) fn states_of(&self, table: TableId) -> Option<&TableStates> {
        self.states.get(self.states.binary_search_by_key(&table, |one| one.table).ok()?)
    }

    pub(crate) fn layers(&self, table: TableId) -> &[Layer] {
        self.states_of(table).map_or(&[], |states| &states.layers)
    }

    /// Returns whether a tombstone may delete rows or states of the file.
    pub(crate) fn touched_by(&self, tombstone: &Tombstone) -> bool {
        let groups = self.groups.get(self.groups_of(tombstone.table)).unwrap_or_default();
        let mut states = self.layers(tombstone.table).iter().flat_map(Layer::groups);
        groups.iter().any(|group| tombstone.touches(group.series, &group.times))
            || self.is_thin() && states.any(|group| tombstone.touches(group.series, &group.times))
    }

    /// Returns what no other open file has.
    pub(crate) fn mark(&self) -> FileMark {
        self.mark
    }

    /// Returns the file's path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the size of the file on disk.
    pub(crate) fn bytes(&self) -> u64 {
        self.content.disk_bytes
    }

    /// Returns the ranges that a stub repeats: all but the pages of values, and large ones of keys.
    pub(crate) fn stub_parts(&self) -> Result<Vec<Range<u64>>> {
        let (end, at) = (self.content.whole_bytes, self.content.whole_bytes - TRAILER_BYTES);
        let trailer = self.content.read(&self.path, at, TRAILER_BYTES as usize, Check::ByCaller)?;
        let (footer, ..) =
            check_trailer(&trailer, at).map_err(|error| Error::corrupt(&self.path, at, error))?;
        let states = self.states.iter().flat_map(|states| &states.layers).flat_map(Layer::groups);
        let mut pages: Vec<Page> = states.flat_map(|group| &group.pages).copied().collect();
        for group in &self.groups {
            let own = group.pages.decoded()?;
            pages.extend(own.index_pages().chain(own.last_rows));
            if (u64::from(own.series.len) + u64::from(own.times.len)) * STUB_KEYS_SHARE
                <= own.bytes()
            {
                pages.extend([own.series, own.times]);
            }
        }
        let mut parts = vec![0..HEADER_BYTES, footer.min(end.saturating_sub(STUB_TAIL_BYTES))..end];
        parts.extend(pages.iter().map(|page| page.offset..page.offset + u64::from(page.len)));
        parts.sort_unstable_by_key(|part| part.start);
        parts.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            if touches {
                last.end = last.end.max(next.end);
            }
            touches
        });
        Ok(parts)
    }

    /// Reads the named columns of a row group; those it does not have are left out.
    pub(crate) fn read(&self, group: &RowGroup, columns: &[(ColumnId, ValueType)]) -> Result<Run> {
        let (rows, own) = (group.rows as usize, group.pages.decoded()?);
        let series = self.keys(own.series, rows)?;
        let series = series.into_iter().map(|s| s as u32).collect();
        let times = self.keys(own.times, rows)?.into();
        let columns = self.read_columns(group, columns, 0..group.vectors())?;
        Ok(Run { series, times, columns, keyless: group.keyless })
    }

    /// Reads the keys of a row group without a loop over its rows; `None` unless each series has evenly spaced times.
    pub(crate) fn read_even_keys(&self, group: &RowGroup) -> Result<Option<PackedKeys>> {
        let own = group.pages.decoded()?;
        let even =
            |page| Ok::<_, Error>(encodings::even_keys(&self.page(page)?, group.rows as usize));
        let Some(times) = even(own.times)? else { return Ok(None) };
        Ok(even(own.series)?.and_then(|series| PackedKeys::of_stretches(&series, &times)))
    }

    /// Reads some vectors of the named columns of a row group; columns it does not have are left out.
    pub(crate) fn read_columns(
        &self,
        group: &RowGroup,
        columns: &[(ColumnId, ValueType)],
        vectors: Range<usize>,
    ) -> Result<Vec<RunColumn>> {
        let rows = group.rows as usize;
        let are_all = vectors == (0..group.vectors());
        let wanted = vector_rows(vectors.start, rows).start..vector_rows(vectors.end, rows).start;
        let (mut read, own) = (Vec::with_capacity(columns.len()), group.pages.decoded()?);
        for (id, value_type) in columns {
            let Some(pages) = own.find(*id) else {
                continue;
            };
            if pages.value_type != *value_type {
                let reason = format!("column {id} has another type than its table says");
                return Err(Error::corrupt(&self.path, pages.values.offset, reason));
            }
            let bytes = self.page(pages.values)?;
            let values = match are_all {
                true => encodings::decode(&bytes, *value_type, rows),
                false => encodings::decode_vectors(&bytes, *value_type, rows, vectors.clone()),
            };
            let values = values.map_err(|error| self.malformed(pages.values, error))?;
            let written = match pages.written {
                None => None,
                Some(page) => {
                    let bytes = self.page(page)?;
                    let bits = decode_array(&mut Reader::new(&bytes), ValueType::Bool, rows)
                        .map_err(|error| self.malformed(page, error))?;
                    Some(bits.as_boolean().values().slice(wanted.start, wanted.len()))
                }
            };
            debug_assert!(!are_all || values.null_count() == pages.nulls as usize);
            read.push(RunColumn { id: *id, value_type: *value_type, values, written });
        }
        Ok(read)
    }

    /// Reads the last row of each series of a row group, where they are kept apart.
    pub(crate) fn read_last(
        &self,
        group: &RowGroup,
        columns: &[(ColumnId, ValueType)],
    ) -> Result<Option<Run>> {
        let Some(page) = group.pages.decoded()?.last_rows else { return Ok(None) };
        let bytes = self.page(page)?;
        let run = last_rows::decode_run(&bytes, columns);
        let run = run.map_err(|error| self.malformed(page, error))?;
        Ok(Some(Run { keyless: group.keyless, ..run }))
    }

    /// Reads the wanted parts of a state group; fields that its layer does not have are left out.
    pub(crate) fn read_states(
        &self,
        layer: &Layer,
        group: &StateGroup,
        wanted: &[FieldLayout],
    ) -> Result<States> {
        let mut pages = group.pages.iter().copied();
        let mut next = || pages.next().expect("the map has the pages of the layer's fields");
        let keys = next();
        let states = States::decode_keys(&self.page(keys)?, group.states as usize, layer.step_ns);
        let mut states = states.map_err(|error| self.malformed(keys, error))?;
        for field in &layer.fields {
            let (page, wanted) = (next(), wanted.iter().find(|wanted| wanted.id == field.id));
            if let Some(wanted) = wanted {
                if wanted.value_type != field.value_type {
                    let reason =
                        format!("column {} has another type than its table says", field.id);
                    return Err(Error::corrupt(&self.path, page.offset, reason));
                }
                let decoded = states.decode_field(&self.page(page)?, wanted);
                decoded.map_err(|error| self.malformed(page, error))?;
            }
            for kind in field.sketches() {
                let page = next();
                if wanted.is_some_and(|wanted| wanted.sketches().any(|other| other == kind)) {
                    let decoded = states.decode_sketches(&self.page(page)?, kind);
                    decoded.map_err(|error| self.malformed(page, error))?;
                }
            }
        }
        Ok(states)
    }

    /// Returns whether the rows of a table have a value index of a field.
    pub(crate) fn has_index(&self, table: TableId, column: ColumnId) -> bool {
        let section =
            self.groups.get(self.groups_of(table).start).and_then(|first| first.pages.index());
        section.is_some_and(|section| section.pages_of(column).is_some())
    }

    /// Returns those of some row groups that may have a value of a lookup. Their numbers ascend.
    pub(crate) fn groups_with_values(
        &self,
        among: &[usize],
        lookup: &Lookup,
    ) -> Result<HashSet<usize>> {
        let (mut found, mut rest) = (HashSet::new(), among);
        while let Some(number) = rest.first().copied() {
            let mut before = (number.saturating_sub(SECTION_GROUPS - 1)..=number).rev();
            let section = before.find_map(|at| Some((at, self.groups.get(at)?.pages.index()?)));
            let indexed = section.and_then(|(first, section)| {
                let end = Some(first + usize::from(section.groups)).filter(|end| number < *end)?;
                Some((first, end, section.pages_of(lookup.column)?))
            });
            let end = indexed.map_or(number + 1, |(_, end, _)| end);
            let (covered, later) = rest.split_at(rest.partition_point(|other| *other < end));
            if let Some((first, _, pages)) = indexed
                && let Some(entries) = self.entries_of(pages, lookup, covered.len())?
            {
                let groups = entries.into_iter().map(|entry| first + group_of(entry));
                found.extend(groups.filter(|group| covered.binary_search(group).is_ok()));
            } else {
                found.extend(covered);
            }
            rest = later;
        }
        Ok(found)
    }

    /// Returns the entries with the values of a lookup; `None` if so many row groups are sooner tested.
    fn entries_of(
        &self,
        pages: &[IndexPage],
        lookup: &Lookup,
        groups_count: usize,
    ) -> Result<Option<Vec<i64>>> {
        let mut asked: BTreeMap<usize, Vec<Range<i64>>> = BTreeMap::new();
        for wanted in lookup.hashes.iter().map(|hash| hash.entries()) {
            let from = pages.partition_point(|page| page.first <= wanted.start).saturating_sub(1);
            for at in from..pages.partition_point(|page| page.first < wanted.end) {
                asked.entry(at).or_default().push(wanted.clone());
            }
        }
        let is_cheap = !lookup.integers.is_empty() && self.content.base().is_none();
        if is_cheap && groups_count < asked.len() * GROUPS_FOR_PAGE {
            return Ok(None);
        }
        let mut found = Vec::new();
        for (page, ranges) in
            asked.iter().filter_map(|(at, ranges)| Some((pages.get(*at)?, ranges)))
        {
            let entries = self.keys(page.page, page.entries as usize)?;
            for wanted in ranges {
                let from = entries.partition_point(|entry| *entry < wanted.start);
                let later = entries.get(from..).unwrap_or_default().iter();
                found.extend(later.take_while(|entry| **entry < wanted.end));
            }
        }
        Ok(Some(found))
    }

    /// Reads and checks every page that is on disk.
    pub(crate) fn verify(&self) -> Result<()> {
        if self.content.base().is_some() {
            return self.content.verify_stub(&self.path);
        }
        for group in &self.groups {
            let columns: Vec<_> = group.column_types().collect();
            self.read(group, &columns)?;
            self.read_last(group, &columns)?;
            for page in group.pages.index().into_iter().flat_map(|section| section.pages()) {
                self.keys(page.page, page.entries as usize)?;
            }
        }
        for layer in self.states.iter().flat_map(|states| &states.layers) {
            for group in layer.groups() {
                self.read_states(layer, group, &layer.fields)?;
            }
        }
        Ok(())
    }

    /// Returns the pages of a row group: keys, then columns, with the encoding of each.
    pub(crate) fn pages(&self, group: &RowGroup) -> Result<Vec<PageInfo>> {
        let info = |kind, page: Page| -> Result<PageInfo> {
            let is_local = self.content.base().is_none();
            let encoding = if is_local { self.page(page)?.first().copied() } else { None };
            Ok(PageInfo {
                kind,
                column: None,
                value_type: None,
                encoding,
                bytes: page.len,
                nulls: 0,
            })
        };
        let own = group.pages.decoded()?;
        let mut pages = vec![info("series", own.series)?, info("time", own.times)?];
        for column in &own.columns {
            pages.push(PageInfo {
                column: Some(column.id),
                value_type: Some(column.value_type),
                nulls: column.nulls,
                ..info("column", column.values)?
            });
        }
        for (id, of_index) in own.index.iter().flat_map(|section| &section.fields) {
            for page in of_index {
                pages.push(PageInfo { column: Some(*id), ..info("index", page.page)? });
            }
        }
        Ok(pages)
    }

    fn keys(&self, page: Page, rows: usize) -> Result<Vec<i64>> {
        let bytes = self.page(page)?;
        encodings::decode_keys(&bytes, rows).map_err(|error| self.malformed(page, error))
    }

    fn page(&self, page: Page) -> Result<Vec<u8>> {
        for check in [Check::ByCaller, Check::ByReader] {
            let bytes = self.content.read(&self.path, page.offset, page.len as usize, check)?;
            if crc32fast::hash(&bytes) == page.crc {
                return Ok(bytes);
            }
        }
        Err(Error::corrupt(&self.path, page.offset, "page checksum"))
    }

    fn malformed(&self, page: Page, error: Malformed) -> Error {
        Error::corrupt(&self.path, page.offset, error)
    }
}

fn check_header(header: &[u8]) -> std::result::Result<(), Malformed> {
    let mut reader = Reader::new(header);
    let magic = reader.take(8)?;
    let version = reader.u32()?;
    let crc = reader.u32()?;
    if magic != MAGIC || crc != crc32fast::hash(header.get(..12).unwrap_or_default()) {
        return Err(Malformed("not a tsm file".to_owned()));
    }
    check_version(version)
}

fn check_version(version: u32) -> std::result::Result<(), Malformed> {
    if (VERSION_READ_MIN..=VERSION).contains(&version) {
        return Ok(());
    }
    let read = format!("this program reads {VERSION_READ_MIN} to {VERSION}");
    Err(Malformed(format!("tsm version {version}; {read}")))
}

pub(super) fn check_trailer(
    trailer: &[u8],
    at: u64,
) -> std::result::Result<(u64, usize, u32), Malformed> {
    let mut reader = Reader::new(trailer);
    let (offset, len, crc) = (reader.u64()?, reader.u64()?, reader.u32()?);
    check_version(reader.u32()?)?;
    if reader.u32()? != crc32fast::hash(trailer.get(..24).unwrap_or_default()) {
        return Err(Malformed("trailer checksum".to_owned()));
    }
    if offset < HEADER_BYTES || offset.checked_add(len) != Some(at) {
        return Err(Malformed("footer outside the file".to_owned()));
    }
    Ok((offset, len as usize, crc))
}

#[cfg(test)]
#[allow(clippy::indexing_slicing, reason = "bytes of a test")]
mod tests {
    use arrow::array::{ArrayRef, BooleanArray, Float64Array, Int64Array, StringArray};
    use arrow::buffer::ScalarBuffer;

    use super::*;
    use crate::disk::{OsDisk, read_file, write_new_file};
    use crate::schemas::Schemas;
    use crate::tsm::{Effort, Ends, TsmWriter};

    fn column(id: u32, value_type: ValueType, values: ArrayRef) -> RunColumn {
        RunColumn { id: ColumnId(id), value_type, values, written: None }
    }

    /// Writes a file of two tables, the rows of the first of one series, and returns its path.
    fn write(folder: &Path) -> PathBuf {
        let path = folder.join("1.tsm");
        let disk: Arc<dyn Disk> = Arc::new(OsDisk);
        let schemas = Schemas::unknown();
        let mut writer = TsmWriter::create(disk, &path, Effort::Light, &schemas).unwrap();
        let doubles = Float64Array::from(vec![1.5, f64::NAN, -0.0]);
        let whole = Int64Array::from(vec![None, Some(7), Some(8)]);
        let columns = vec![
            column(1, ValueType::F64, Arc::new(doubles)),
            column(2, ValueType::I64, Arc::new(whole)),
            column(3, ValueType::Bool, Arc::new(BooleanArray::from(vec![true, false, false]))),
            column(4, ValueType::Str, Arc::new(StringArray::from(vec!["a", "b", "c"]))),
        ];
        let (series, times): (_, ScalarBuffer<i64>) = (vec![1; 3].into(), vec![10, 20, 30].into());
        let one = Run { series, times: times.clone(), columns: columns.clone(), keyless: false };
        writer.write_rows(TableId(1), one).unwrap();
        let several = Run { series: vec![1, 1, 2].into(), times, columns, keyless: false };
        writer.write_rows(TableId(2), several).unwrap();
        assert!(writer.finish().unwrap());
        path
    }

    #[test]
    fn the_ends_of_one_series_are_told_where_they_have_bits() {
        let folder = tempfile::tempdir().unwrap();
        let file = TsmFile::open(&OsDisk, &write(folder.path())).unwrap();
        let ends = |table, id| {
            let number = file.groups_of(TableId(table)).start;
            file.groups()[number].statistics(ColumnId(id)).unwrap().ends
        };
        let [first, last] = [1.5_f64, -0.0].map(f64::to_bits);
        assert_eq!(ends(1, 1), Some(Ends { first, last }));
        assert_eq!(ends(1, 2), None, "the first is NULL");
        assert_eq!(ends(1, 3), Some(Ends { first: 1, last: 0 }));
        assert_eq!(ends(1, 4), None, "texts");
        assert!((1..=4).all(|id| ends(2, id).is_none()), "two series");
    }

    /// What package version 0.2.0 wrote.
    #[test]
    fn a_file_of_rows_without_a_key_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keyless.tsm");
        let bytes = include_bytes!("../../tests/fixtures/keyless.tsm");
        write_new_file(&OsDisk, &path, bytes).unwrap();
        let file = TsmFile::open(&OsDisk, &path).unwrap();
        let [group] = file.groups() else { panic!("one row group") };
        let run = file.read(group, &[(ColumnId(1), ValueType::I64)]).unwrap();
        assert!(run.keyless);
        assert_eq!(run.times.to_vec(), [10, 10, 10, 20]);
        let values = run.columns[0].values.as_primitive::<arrow::datatypes::Int64Type>();
        assert_eq!(values.values().to_vec(), [7, 7, 5, 6]);
    }

    /// Returns two series of a narrow walk of decimals, and of a wide one of whole numbers with NULLs.
    fn walks() -> Run {
        let (rows, mut noise, mut sum) = (0..3_000_i64, 1_u64, 0);
        let walk = rows.clone().map(|row| {
            noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            sum += i64::from((noise >> 58).count_ones()) - 3;
            (row, sum + row / 2_000 * 70_000, noise >> 54)
        });
        let walk: Vec<(i64, i64, u64)> = walk.collect();
        let narrow = walk.iter().map(|(_, sum, _)| *sum as f64 / 10.0);
        let wide =
            walk.iter().map(|(row, sum, low)| (row % 50 > 0).then_some(sum * 1_024 + *low as i64));
        let columns = vec![
            column(1, ValueType::F64, Arc::new(Float64Array::from_iter_values(narrow))),
            column(2, ValueType::I64, Arc::new(Int64Array::from_iter(wide))),
        ];
        let series = rows.clone().map(|row| row as u32 / 2_000).collect();
        Run { series, times: rows.collect(), columns, keyless: false }
    }

    /// The stored file is what package version 0.2.0 wrote.
    #[test]
    fn steps_are_written_only_for_readers_of_version_5_and_stored_ones_are_read() {
        let (folder, run) = (tempfile::tempdir().unwrap(), walks());
        let paths = ["old", "new", "stored"].map(|name| folder.path().join(name));
        let new = Schemas::unknown().with_windows(|_| Some(Default::default()));
        for (path, schemas) in paths.iter().zip([Schemas::unknown(), new]) {
            let mut writer =
                TsmWriter::create(Arc::new(OsDisk), path, Effort::Dense, &schemas).unwrap();
            writer.write_rows(TableId(1), run.clone()).unwrap();
            writer.finish().unwrap();
        }
        let stored = include_bytes!("../../tests/fixtures/steps.tsm");
        write_new_file(&OsDisk, &paths[2], stored).unwrap();
        for (path, expected) in paths.iter().zip([(4, [15, 14]), (5, [17, 16]), (5, [17, 16])]) {
            let (file, bytes) =
                (TsmFile::open(&OsDisk, path).unwrap(), read_file(&OsDisk, path).unwrap());
            let (group, pages) = (&file.groups()[0], file.pages(&file.groups()[0]).unwrap());
            let encodings = [2, 3].map(|at| pages[at].encoding.unwrap());
            assert_eq!((bytes[bytes.len() - 8], encodings), expected);
            let read = file.read(group, &group.column_types().collect::<Vec<_>>()).unwrap();
            assert!(read.columns.iter().zip(&run.columns).all(|(a, b)| *a.values == *b.values));
        }
    }

    #[test]
    fn files_of_versions_2_and_3_are_read_and_one_of_version_1_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = write(folder.path());
        let bytes = read_file(&OsDisk, &path).unwrap();
        let with_version = |version: u32| {
            let path = folder.path().join(format!("version_{version}.tsm"));
            let mut bytes = bytes.clone();
            let trailer = bytes.len() - TRAILER_BYTES as usize;
            for (version_at, from, crc_at) in [(8, 0, 12), (trailer + 20, trailer, trailer + 24)] {
                bytes[version_at..version_at + 4].copy_from_slice(&version.to_le_bytes());
                let crc = crc32fast::hash(&bytes[from..crc_at]);
                bytes[crc_at..crc_at + 4].copy_from_slice(&crc.to_le_bytes());
            }
            write_new_file(&OsDisk, &path, &bytes).unwrap();
            TsmFile::open(&OsDisk, &path).map(|file| file.verify())
        };
        assert!(
            (VERSION_READ_MIN..VERSION).all(|version| matches!(with_version(version), Ok(Ok(()))))
        );
        let refused = with_version(1).unwrap_err().to_string();
        assert!(refused.contains("tsm version 1; this program reads 2 to 6"), "{refused}");
    }
}
