//! The columns of a row group. They are nine tenths of a footer, so those of a stub stay on the disk
//! until a scan needs them: a node may have stubs for many times the rows that its disk could hold.

use std::collections::HashMap;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::generations::Generations;
use model::wire::Reader;
use model::{ColumnId, TableId, ValueType};
use parking_lot::Mutex;

use super::footer::{ColumnPages, Page, RowGroup, take_columns};
use super::stub::Content;
use crate::cold::Check;
use crate::error::{Error, Result};

/// A stub keeps the lists of up to twice so many row groups, because a scan asks for each several times.
const RECENT_LISTS: usize = 8;

/// The columns of one row group.
#[derive(Clone, Debug)]
pub(super) enum ColumnList {
    InMemory(Box<[ColumnPages]>),
    InStub {
        shape: Arc<Shape>,
        /// The encoded list within the footer.
        encoded: Page,
        pages_bytes: u64,
    },
}

/// A decoded list.
pub(super) enum DecodedList<'a> {
    Borrowed(&'a [ColumnPages]),
    Shared(Arc<[ColumnPages]>),
}

/// What the row groups of a stub share that have the same columns.
#[derive(Debug)]
pub(super) struct Shape {
    types: Box<[(ColumnId, ValueType)]>,
    stub: Arc<StubFooter>,
}

#[derive(Debug)]
struct StubFooter {
    path: PathBuf,
    content: Arc<Content>,
    offset: u64,
    recent: Mutex<Generations<u64, Arc<[ColumnPages]>>>,
}

/// The statistics of a column over all row groups of a table.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ColumnTotal {
    pub(super) values_count: usize,
    pub(super) range: Option<(u64, u64)>,
    pub(super) has_nan: bool,
}

/// The totals of a stub. Each scan of a whole table asks for them.
pub(super) type ColumnTotals = HashMap<(TableId, ColumnId), ColumnTotal>;

/// Drops the lists of a stub from memory while its footer is decoded.
pub(super) struct ListUnloader {
    stub: Arc<StubFooter>,
    shapes: HashMap<Vec<(ColumnId, u8)>, Arc<Shape>>,
    pub(super) totals: ColumnTotals,
}

impl ColumnList {
    /// Returns the columns. Blocks on the disk, but never on the store.
    pub(super) fn decoded(&self) -> Result<DecodedList<'_>> {
        match self {
            Self::InMemory(columns) => Ok(DecodedList::Borrowed(columns)),
            Self::InStub { shape, encoded, .. } => {
                shape.stub.read(*encoded).map(DecodedList::Shared)
            }
        }
    }

    /// Returns the columns of a footer that is about to be written.
    pub(super) fn written(&self) -> &[ColumnPages] {
        match self {
            Self::InMemory(columns) => columns,
            Self::InStub { .. } => unreachable!("the footer of a stub is never written again"),
        }
    }

    pub(super) fn types(&self) -> impl Iterator<Item = (ColumnId, ValueType)> {
        let (columns, types) = match self {
            Self::InMemory(columns) => (&columns[..], &[][..]),
            Self::InStub { shape, .. } => (&[][..], &shape.types[..]),
        };
        columns.iter().map(|column| (column.id, column.value_type)).chain(types.iter().copied())
    }

    pub(super) fn pages_bytes(&self) -> u64 {
        match self {
            Self::InMemory(columns) => {
                let pages = columns.iter().flat_map(|one| [Some(one.values), one.written]);
                pages.flatten().map(|page| u64::from(page.len)).sum()
            }
            Self::InStub { pages_bytes, .. } => *pages_bytes,
        }
    }
}

impl DecodedList<'_> {
    pub(super) fn find(&self, id: ColumnId) -> Option<&ColumnPages> {
        self.iter().find(|column| column.id == id)
    }
}

impl Deref for DecodedList<'_> {
    type Target = [ColumnPages];

    fn deref(&self) -> &[ColumnPages] {
        match self {
            Self::Borrowed(columns) => columns,
            Self::Shared(columns) => columns,
        }
    }
}

impl ListUnloader {
    /// Begins the footer that starts at `offset` of a base.
    pub(super) fn new(path: &Path, content: &Arc<Content>, offset: u64) -> Self {
        let recent = Mutex::new(Generations::new(RECENT_LISTS));
        let stub =
            StubFooter { path: path.to_owned(), content: Arc::clone(content), offset, recent };
        Self { stub: Arc::new(stub), shapes: HashMap::new(), totals: HashMap::new() }
    }

    /// Replaces the list of a row group, which is `encoded` at `start` of the footer.
    pub(super) fn unload(&mut self, group: &mut RowGroup, start: usize, encoded: &[u8]) {
        let ColumnList::InMemory(columns) = &group.columns else { return };
        for column in columns {
            let total = self.totals.entry((group.table, column.id)).or_default();
            total.values_count += group.rows.saturating_sub(column.nulls) as usize;
            total.has_nan |= column.has_nan(group.rows);
            total.range = column.widen(total.range);
        }
        let key = columns.iter().map(|column| (column.id, column.value_type.code())).collect();
        let shape = self.shapes.entry(key).or_insert_with(|| {
            Arc::new(Shape { types: group.columns.types().collect(), stub: Arc::clone(&self.stub) })
        });
        let (offset, crc) = (self.stub.offset + start as u64, crc32fast::hash(encoded));
        group.columns = ColumnList::InStub {
            shape: Arc::clone(shape),
            encoded: Page { offset, len: encoded.len() as u32, crc },
            pages_bytes: group.columns.pages_bytes(),
        };
    }
}

impl StubFooter {
    fn read(&self, Page { offset, len, crc }: Page) -> Result<Arc<[ColumnPages]>> {
        if let Some(columns) = self.recent.lock().get(&offset) {
            return Ok(columns);
        }
        let bytes = self.content.read(&self.path, offset, len as usize, Check::ByCaller)?;
        if crc32fast::hash(&bytes) != crc {
            return Err(Error::corrupt(&self.path, offset, "footer checksum"));
        }
        let columns = take_columns(&mut Reader::new(&bytes), self.offset);
        let columns =
            Arc::from(columns.map_err(|error| Error::corrupt(&self.path, offset, error))?);
        self.recent.lock().put(offset, Arc::clone(&columns), 1);
        Ok(columns)
    }
}
