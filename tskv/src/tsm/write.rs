//! Makes a TSM file from sorted runs.
//! Invariant: the file and its name are durable when `finish` returns.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use encodings::{ColumnEncoder, Effort, PAGE_ROWS_MAX};
use model::TimeRange;
use model::points::encode_array;
use model::wire::Write;
use model::{ColumnId, TableId, ValueType};
use runs::{Columns, Run, RunColumn, merge};
use window_states::States;

use super::footer::{self, ColumnPages, HEADER_BYTES, MAGIC, PAGES_VERSION, Page, RowGroup};
use super::last_rows;
use super::layers::{StateGroup, TableStates};
use super::page_list::{GroupPages, PageList};
use super::value_index::{IndexPage, OpenSection, SECTION_GROUPS, Section};
use crate::disk::{Disk, DiskFile, parent};
use crate::error::{Context, Result};
use crate::schemas::{Schemas, TableStatus};
use crate::wide;

/// A row group may end at the end of a series once it has so many rows.
const GROUP_ROWS_FEW: usize = PAGE_ROWS_MAX / 2;
/// A row group ends once it has so many bytes of text.
const GROUP_TEXT_BYTES: usize = 8 << 20;
/// The last rows of series are kept apart where there are so many times as many rows.
const LAST_ROWS_SHARE: usize = 64;
/// Bytes gathered before they are written.
const BUFFER_BYTES: usize = 1 << 20;

/// Writes one file.
pub(crate) struct TsmWriter {
    /// `None` if the file has no name on a disk.
    disk: Option<Arc<dyn Disk>>,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    buffer: Vec<u8>,
    /// Offset in the file of the buffer's first byte.
    flushed: u64,
    groups: Vec<RowGroup>,
    states: Vec<TableStates>,
    effort: Effort,
    schemas: Schemas,
    table: Option<TableId>,
    /// What the catalog says of the present table.
    fate: TableStatus,
    /// For its columns; `None` for light pages, and while some node cannot read version 5.
    encoders: Option<HashMap<ColumnId, ColumnEncoder>>,
    /// The value index of its last row groups.
    section: OpenSection,
    /// Rows of the present table that wait for more, in order.
    pending: Vec<Run>,
    pending_rows: usize,
    pending_columns: BTreeSet<ColumnId>,
    pending_text_bytes: usize,
}

impl TsmWriter {
    /// Starts a file that must not be there yet.
    pub(crate) fn create(
        disk: Arc<dyn Disk>,
        path: &Path,
        effort: Effort,
        schemas: &Schemas,
    ) -> Result<Self> {
        let file = disk.create(path).context("create", path)?;
        Ok(Self { disk: Some(disk), ..Self::to_file(file, path, effort, schemas) })
    }

    /// Starts an empty file, which is written from front to back. Errors call it `path`.
    pub(crate) fn to_file(
        file: Arc<dyn DiskFile>,
        path: &Path,
        effort: Effort,
        schemas: &Schemas,
    ) -> Self {
        let mut buffer = MAGIC.to_vec();
        buffer.put_u32(PAGES_VERSION);
        buffer.put_u32(crc32fast::hash(&buffer));
        assert_eq!(buffer.len() as u64, HEADER_BYTES, "the header has a fixed length");
        Self {
            disk: None,
            path: path.to_path_buf(),
            file,
            buffer,
            flushed: 0,
            groups: Vec::new(),
            states: Vec::new(),
            effort,
            schemas: schemas.clone(),
            table: None,
            fate: TableStatus::Unknown,
            encoders: None,
            section: OpenSection::default(),
            pending: Vec::new(),
            pending_rows: 0,
            pending_columns: BTreeSet::new(),
            pending_text_bytes: 0,
        }
    }

    /// Appends rows of a table. Tables must come in order of id, the rows of each in order of (series,
    /// time).
    pub(crate) fn write_rows(&mut self, table: TableId, run: Run) -> Result<()> {
        if self.table != Some(table) {
            self.end_table()?;
            self.end_section()?;
            assert!(self.groups.last().is_none_or(|last| last.table < table), "tables in order");
            self.table = Some(table);
            self.fate = self.schemas.table(table);
            self.section = OpenSection::of(self.fate.indexed_fields());
            let is_new = self.effort == Effort::Dense && self.schemas.windows(table).is_some();
            self.encoders = is_new.then(HashMap::new);
        }
        if run.rows() == 0 {
            return Ok(());
        }
        let run = wide::narrowed(run);
        let ids = run.columns.iter().map(|column| column.id);
        let added = ids.clone().filter(|id| !self.pending_columns.contains(id)).count();
        if wide::is_too_large(self.pending_rows + run.rows(), self.pending_columns.len() + added) {
            self.end_table()?;
        }
        self.pending_columns.extend(ids);
        self.pending_rows += run.rows();
        self.pending_text_bytes += run.text_bytes(0, run.rows());
        self.pending.push(run);
        if self.pending_rows < 2 * PAGE_ROWS_MAX && self.pending_text_bytes < GROUP_TEXT_BYTES {
            return Ok(());
        }
        // The rest stays, so that the next rows fill the last group.
        let run = self.take_pending();
        let mut start = 0;
        while run.rows() - start > PAGE_ROWS_MAX {
            let end = group_end(&run, start);
            self.write_group(table, &run.slice(start, end))?;
            start = end;
        }
        if start < run.rows() {
            self.pending_rows = run.rows() - start;
            self.pending_text_bytes = run.text_bytes(start, run.rows());
            self.pending_columns.extend(run.columns.iter().map(|column| column.id));
            self.pending.push(run.slice(start, run.rows()));
        }
        if self.pending_text_bytes >= GROUP_TEXT_BYTES {
            self.end_table()?;
        }
        Ok(())
    }

    /// Writes the pages of sorted states, of which there must be one.
    pub(crate) fn write_states(&mut self, states: &mut States) -> Result<StateGroup> {
        let pages = states.encode().into_iter().map(|page| self.write_page(&page));
        let pages = pages.collect::<Result<_>>()?;
        let times = states.first_times().iter().zip(states.last_times());
        let times = times.map(|(min, max)| TimeRange { min: *min, max: *max });
        Ok(StateGroup {
            states: states.len() as u32,
            rows: states.rows().iter().sum(),
            series: (states.series()[0], states.series()[states.len() - 1]),
            times: times.fold(TimeRange::EMPTY, |all, more| all.hull(&more)),
            pages,
        })
    }

    /// Adds the layers of a table to the map. Tables must come in order of id.
    pub(crate) fn add_layers(&mut self, states: TableStates) {
        assert!(self.states.last().is_none_or(|last| last.table < states.table), "tables in order");
        self.states.push(states);
    }

    /// Writes what is pending of the present table.
    fn end_table(&mut self) -> Result<()> {
        let Some(table) = self.table else { return Ok(()) };
        let run = self.take_pending();
        let mut start = 0;
        while start < run.rows() {
            let end = group_end(&run, start);
            self.write_group(table, &run.slice(start, end))?;
            start = end;
        }
        Ok(())
    }

    fn take_pending(&mut self) -> Run {
        let pending = std::mem::take(&mut self.pending);
        self.pending_columns.clear();
        (self.pending_rows, self.pending_text_bytes) = (0, 0);
        let pending: Vec<&Run> = pending.iter().collect();
        merge(&pending, &Columns::All)
    }

    fn write_group(&mut self, table: TableId, run: &Run) -> Result<()> {
        let series: Vec<i64> = run.series.iter().map(|series| i64::from(*series)).collect();
        let stretches: Vec<usize> = run.series_rows().map(|(_, start, end)| end - start).collect();
        let series_page =
            self.write_page(&encodings::encode_keys(&series, &stretches, self.effort))?;
        let time_page =
            self.write_page(&encodings::encode_keys(&run.times, &stretches, self.effort))?;
        let mut columns = Vec::with_capacity(run.columns.len());
        for column in &run.columns {
            if column.written.as_ref().is_none_or(|written| written.count_set_bits() > 0) {
                columns.push(self.write_column(column, stretches.len())?);
            }
        }
        let last_rows = self.write_last_rows(run, stretches.len())?;
        let mut times = TimeRange { min: i64::MAX, max: i64::MIN };
        for time in &run.times {
            times.min = times.min.min(*time);
            times.max = times.max.max(*time);
        }
        self.groups.push(RowGroup {
            table,
            rows: run.rows() as u32,
            series_count: stretches.len() as u32,
            series: (run.series[0], run.series[run.rows() - 1]),
            times,
            keyless: run.keyless,
            pages: PageList::InMemory(Box::new(GroupPages {
                series: series_page,
                times: time_page,
                columns: columns.into(),
                last_rows,
                index: None,
            })),
        });
        if !self.section.fields.is_empty() {
            self.section.add(run);
        }
        if usize::from(self.section.groups) == SECTION_GROUPS {
            self.end_section()?;
        }
        Ok(())
    }

    /// Writes the value index of the row groups that have none yet.
    fn end_section(&mut self) -> Result<()> {
        let next = OpenSection::of(self.section.fields.iter().map(|(id, _)| *id).collect());
        let OpenSection { groups, fields } = std::mem::replace(&mut self.section, next);
        if groups == 0 {
            return Ok(());
        }
        let mut section = Section { groups, fields: Vec::new() };
        for (id, mut entries) in fields {
            entries.sort_unstable();
            let mut pages = Vec::new();
            for part in entries.chunks(PAGE_ROWS_MAX) {
                let page =
                    self.write_page(&encodings::encode_keys(part, &[part.len()], self.effort))?;
                pages.push(IndexPage { first: part[0], entries: part.len() as u32, page });
            }
            section.fields.push((id, pages));
        }
        let first = self.groups.len() - usize::from(groups);
        if let PageList::InMemory(pages) = &mut self.groups[first].pages {
            pages.index = Some(Box::new(section));
        }
        Ok(())
    }

    fn write_column(&mut self, column: &RunColumn, series: usize) -> Result<ColumnPages> {
        let codec = self.fate.codec(column.id);
        let mut encode =
            || match self.encoders.as_mut().map(|all| all.entry(column.id).or_default()) {
                Some(encoder) => encoder.encode(&column.values, column.value_type, codec),
                None => encodings::encode(&column.values, column.value_type, self.effort, codec),
            };
        // Only nodes that read TSM 6 know hypertables.
        let uuids = self.fate.is_hypertable().then(|| encodings::encode_uuids(&column.values));
        let (is_of_uuids, values) = match uuids.flatten() {
            Some(uuids) if encodings::are_random_uuids(&column.values) => (true, uuids),
            Some(uuids) => {
                std::cmp::min_by_key((false, encode()), (true, uuids), |(_, page)| page.len())
            }
            None => (false, encode()),
        };
        let (has_vectors, is_of_steps) =
            (encodings::has_vectors(&values), encodings::is_of_steps(&values));
        let values = self.write_page(&values)?;
        let written = match &column.written {
            None => None,
            Some(written) => {
                let bits: ArrayRef = Arc::new(BooleanArray::new(written.clone(), None));
                let mut bytes = Vec::new();
                encode_array(&bits, ValueType::Bool, &mut bytes);
                Some(self.write_page(&bytes)?)
            }
        };
        Ok(ColumnPages {
            id: column.id,
            value_type: column.value_type,
            values,
            has_vectors,
            is_of_steps,
            is_of_uuids,
            written,
            nulls: column.values.null_count() as u32,
            text_bytes: text_bytes(column),
            extremes: footer::extremes(&column.values, column.value_type),
            ends: if series == 1 { footer::ends(&column.values, column.value_type) } else { None },
        })
    }

    /// Writes the last row of each series once more, so that the newest values are found without
    /// decoding all.
    fn write_last_rows(&mut self, run: &Run, series: usize) -> Result<Option<Page>> {
        if series * LAST_ROWS_SHARE > run.rows() {
            return Ok(None);
        }
        let picks: Vec<u32> = run.series_rows().map(|(_, _, end)| end as u32 - 1).collect();
        let series = picks.iter().map(|row| run.series[*row as usize]).collect();
        let bytes = last_rows::encode_run(&run.pick(&picks, series));
        self.write_page(&bytes).map(Some)
    }

    fn write_page(&mut self, bytes: &[u8]) -> Result<Page> {
        let offset = self.flushed + self.buffer.len() as u64;
        let len = u32::try_from(bytes.len()).expect("a page is below 4 GiB: its batch was");
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush_buffer()?;
        }
        Ok(Page { offset, len, crc: crc32fast::hash(bytes) })
    }

    fn flush_buffer(&mut self) -> Result<()> {
        self.file.write_at(self.flushed, &self.buffer).context("write", &self.path)?;
        self.flushed += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// Writes the footer and makes file and name durable. Returns false where there is no row and no state: the
    /// file is then of no use.
    pub(crate) fn finish(mut self) -> Result<bool> {
        self.end_table()?;
        self.end_section()?;
        if self.groups.is_empty() && self.states.is_empty() {
            return Ok(false);
        }
        let offset = self.flushed + self.buffer.len() as u64;
        self.buffer.extend(footer::with_trailer(&self.groups, &self.states, offset));
        self.flush_buffer()?;
        self.file.sync().context("sync", &self.path)?;
        let folder = parent(&self.path);
        if let Some(disk) = &self.disk {
            disk.sync_folder(folder).context("sync", folder)?;
        }
        Ok(true)
    }
}

fn text_bytes(column: &RunColumn) -> u32 {
    match column.value_type {
        ValueType::Str => {
            let offsets = column.values.as_string::<i32>().value_offsets();
            offsets.last().zip(offsets.first()).map_or(0, |(last, first)| last.abs_diff(*first))
        }
        ValueType::I64 | ValueType::U64 | ValueType::F64 | ValueType::Bool => 0,
    }
}

/// Returns where the row group that begins at `start` ends: full, or at the end of a series once it
/// is half full, so that long series share no pages and short ones share many.
fn group_end(run: &Run, start: usize) -> usize {
    let mut full = (start + PAGE_ROWS_MAX).min(run.rows());
    while full > start + 1 && run.text_bytes(start, full) > GROUP_TEXT_BYTES {
        full = start + (full - start) / 2;
    }
    if full == run.rows() || full < start + GROUP_ROWS_FEW {
        return full;
    }
    let few = start + GROUP_ROWS_FEW;
    let boundary = (few..full).rev().find(|row| run.series[*row - 1] != run.series[*row]);
    boundary.unwrap_or(full)
}
