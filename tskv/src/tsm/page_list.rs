//! Where the pages of a row group lie. These lists are most of a footer, so those of a stub stay on the
//! disk until a scan needs them: a node may have stubs for many times the rows that its disk could hold.
//! So do those of a local file that is opened while the [`FooterBudget`] is used up.

use std::collections::HashMap;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::generations::Generations;
use model::wire::Reader;
use model::{ColumnId, TableId, ValueType};
use parking_lot::Mutex;

use super::footer::{ColumnPages, Page, RowGroup, take_pages};
use super::stub::Content;
use super::value_index::Section;
use crate::cold::Check;
use crate::error::{Error, Result};

/// A file keeps the lists of up to twice so many row groups, because a scan asks for each several times.
const RECENT_LISTS: usize = 8;

/// A decoded footer takes about so many times its bytes on disk.
const DECODED_FACTOR: usize = 2;

/// Bounds the memory of the page lists of all local files that share it.
#[derive(Debug)]
pub struct FooterBudget {
    free_bytes: AtomicUsize,
}

/// The part of the budget that one file holds until it is dropped.
#[derive(Debug)]
pub(super) struct FooterReservation {
    budget: Arc<FooterBudget>,
    bytes: usize,
}

/// The pages of one row group.
#[derive(Clone, Debug)]
pub(super) struct GroupPages {
    pub(super) series: Page,
    pub(super) times: Page,
    pub(super) columns: Box<[ColumnPages]>,
    /// The last row of each series, where that is much less than all rows.
    pub(super) last_rows: Option<Page>,
    /// The value index of this row group and the next ones.
    pub(super) index: Option<Box<Section>>,
}

/// The pages of one row group, or the way to them.
#[derive(Clone, Debug)]
pub(super) enum PageList {
    InMemory(Box<GroupPages>),
    OnDisk {
        shape: Arc<Shape>,
        /// The encoded list within the footer.
        encoded: Page,
    },
}

/// A decoded list.
pub(super) enum DecodedList<'a> {
    Borrowed(&'a GroupPages),
    Shared(Arc<GroupPages>),
}

/// What stays in memory of a list on disk. Row groups with the same columns and no index share one.
#[derive(Debug)]
pub(super) struct Shape {
    types: Box<[(ColumnId, ValueType)]>,
    index: Option<Box<Section>>,
    footer: Arc<StoredFooter>,
}

#[derive(Debug)]
struct StoredFooter {
    path: PathBuf,
    content: Arc<Content>,
    offset: u64,
    recent: Mutex<Generations<u64, Arc<GroupPages>>>,
}

/// The statistics of a column over all row groups of a table.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ColumnTotal {
    pub(super) values_count: usize,
    pub(super) range: Option<(u64, u64)>,
    pub(super) has_nan: bool,
}

/// The sums over the lists of a stub, which spare reading them all.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) columns: HashMap<(TableId, ColumnId), ColumnTotal>,
    pub(super) pages_bytes: HashMap<TableId, u64>,
}

/// Keeps the lists of a file out of memory while its footer is decoded.
pub(super) struct ListUnloader {
    footer: Arc<StoredFooter>,
    shapes: HashMap<Vec<(ColumnId, u8)>, Arc<Shape>>,
    /// Only a stub has them. With many small tables, they would be as large as the lists.
    pub(super) totals: Option<Totals>,
}

impl FooterBudget {
    /// Makes a budget of so many bytes.
    pub fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self { free_bytes: AtomicUsize::new(bytes) })
    }

    pub(super) fn reserve(self: &Arc<Self>, footer_bytes: usize) -> Option<FooterReservation> {
        let bytes = footer_bytes.saturating_mul(DECODED_FACTOR);
        let take = |free: usize| free.checked_sub(bytes);
        self.free_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, take).ok()?;
        Some(FooterReservation { budget: Arc::clone(self), bytes })
    }
}

impl Drop for FooterReservation {
    fn drop(&mut self) {
        self.budget.free_bytes.fetch_add(self.bytes, Ordering::Relaxed);
    }
}

impl GroupPages {
    pub(super) fn find(&self, id: ColumnId) -> Option<&ColumnPages> {
        self.columns.iter().find(|column| column.id == id)
    }

    pub(super) fn index_pages(&self) -> impl Iterator<Item = Page> {
        self.index.iter().flat_map(|section| section.pages()).map(|one| one.page)
    }

    pub(super) fn bytes(&self) -> u64 {
        let of_columns = self.columns.iter().flat_map(|one| [Some(one.values), one.written]);
        let pages = [self.series, self.times].into_iter().chain(self.last_rows);
        pages
            .chain(of_columns.flatten())
            .chain(self.index_pages())
            .map(|page| u64::from(page.len))
            .sum()
    }
}

impl PageList {
    /// Returns the pages. Blocks on the disk, but never on the store.
    pub(super) fn decoded(&self) -> Result<DecodedList<'_>> {
        match self {
            Self::InMemory(pages) => Ok(DecodedList::Borrowed(pages)),
            Self::OnDisk { shape, encoded } => shape.footer.read(*encoded).map(DecodedList::Shared),
        }
    }

    /// Returns the pages of a footer that is being written.
    pub(super) fn local(&self) -> &GroupPages {
        match self {
            Self::InMemory(pages) => pages,
            Self::OnDisk { .. } => {
                unreachable!("lists are loaded before their footer is written again")
            }
        }
    }

    pub(super) fn index(&self) -> Option<&Section> {
        match self {
            Self::InMemory(pages) => pages.index.as_deref(),
            Self::OnDisk { shape, .. } => shape.index.as_deref(),
        }
    }

    pub(super) fn types(&self) -> impl Iterator<Item = (ColumnId, ValueType)> {
        let (columns, types) = match self {
            Self::InMemory(pages) => (&pages.columns[..], &[][..]),
            Self::OnDisk { shape, .. } => (&[][..], &shape.types[..]),
        };
        columns.iter().map(|column| (column.id, column.value_type)).chain(types.iter().copied())
    }
}

impl Deref for DecodedList<'_> {
    type Target = GroupPages;

    fn deref(&self) -> &GroupPages {
        match self {
            Self::Borrowed(pages) => pages,
            Self::Shared(pages) => pages,
        }
    }
}

impl ListUnloader {
    /// Begins the footer that starts at `offset` of a file or of its base.
    pub(super) fn new(path: &Path, content: &Arc<Content>, offset: u64) -> Self {
        let recent = Mutex::new(Generations::new(RECENT_LISTS));
        let footer =
            StoredFooter { path: path.to_owned(), content: Arc::clone(content), offset, recent };
        Self {
            footer: Arc::new(footer),
            shapes: HashMap::new(),
            totals: content.base().map(|_| Totals::default()),
        }
    }

    /// Replaces the list of a row group, which is `encoded` at `start` of the footer.
    pub(super) fn unload(&mut self, group: &mut RowGroup, start: usize, encoded: &[u8]) {
        let PageList::InMemory(pages) = &group.pages else { return };
        if let Some(totals) = &mut self.totals {
            *totals.pages_bytes.entry(group.table).or_default() += pages.bytes();
            for column in &pages.columns {
                let total = totals.columns.entry((group.table, column.id)).or_default();
                total.values_count += group.rows.saturating_sub(column.nulls) as usize;
                total.has_nan |= column.has_nan(group.rows);
                total.range = column.widen(total.range);
            }
        }
        let make = || {
            let (types, index) = (group.pages.types().collect(), pages.index.clone());
            Arc::new(Shape { types, index, footer: Arc::clone(&self.footer) })
        };
        let shape = if pages.index.is_some() {
            make()
        } else {
            let key = pages.columns.iter().map(|column| (column.id, column.value_type.code()));
            Arc::clone(self.shapes.entry(key.collect()).or_insert_with(make))
        };
        let (offset, crc) = (self.footer.offset + start as u64, crc32fast::hash(encoded));
        group.pages =
            PageList::OnDisk { shape, encoded: Page { offset, len: encoded.len() as u32, crc } };
    }
}

impl StoredFooter {
    fn read(&self, Page { offset, len, crc }: Page) -> Result<Arc<GroupPages>> {
        if let Some(pages) = self.recent.lock().get(&offset) {
            return Ok(pages);
        }
        let bytes = self.content.read(&self.path, offset, len as usize, Check::ByCaller)?;
        if crc32fast::hash(&bytes) != crc {
            return Err(Error::corrupt(&self.path, offset, "footer checksum"));
        }
        let (pages, _flags) = take_pages(&mut Reader::new(&bytes), self.offset)
            .map_err(|error| Error::corrupt(&self.path, offset, error))?;
        let pages = Arc::new(pages);
        self.recent.lock().put(offset, Arc::clone(&pages), 1);
        Ok(pages)
    }
}
