//! What storage may ask of the catalog, outside of apply: whether rows are still wanted, and how they
//! are to be stored.
//!
//! The answer may be old: a table or column that the catalog does not know yet is kept.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::windows::WindowWishes;
use model::{Codec, ColumnId, TableId, TableSchema};

/// What the catalog knows of a table.
#[derive(Clone, Debug)]
pub enum TableStatus {
    /// It is there.
    Live(Arc<TableSchema>),
    /// Its id was handed out, and the catalog does not have it: its rows are not wanted.
    Dropped {
        /// The version of that catalog.
        catalog_version: u64,
    },
    /// The catalog at hand may be older than the table.
    Unknown,
}

type Lookup = dyn Fn(TableId) -> TableStatus + Send + Sync;
type OlderLookup = dyn Fn(TableId) -> Option<Arc<TableSchema>> + Send + Sync;
type WindowLookup = dyn Fn(TableId) -> Option<WindowWishes> + Send + Sync;

/// Asks the catalog about tables.
#[derive(Clone)]
pub struct Schemas {
    lookup: Arc<Lookup>,
    older: Arc<OlderLookup>,
    windows: Arc<WindowLookup>,
    /// The newest version of the catalog that a transaction of the vnode names; 0 without transactions.
    committed: Arc<AtomicU64>,
    /// The catalog knows the tables of all rows up to this log index.
    current_until: Arc<AtomicU64>,
}

impl Schemas {
    /// Asks through `lookup`.
    pub fn new(lookup: impl Fn(TableId) -> TableStatus + Send + Sync + 'static) -> Self {
        Self {
            lookup: Arc::new(lookup),
            older: Arc::new(|_| None),
            windows: Arc::new(|_| None),
            committed: Arc::default(),
            current_until: Arc::new(u64::MAX.into()),
        }
    }

    /// Asks `lookup` which window states a table shall have. It returns `None` for an unknown table:
    /// then compaction writes neither states nor steps, and rewrites no file because of states.
    #[must_use]
    pub fn with_windows(
        self,
        lookup: impl Fn(TableId) -> Option<WindowWishes> + Send + Sync + 'static,
    ) -> Self {
        Self { windows: Arc::new(lookup), ..self }
    }

    /// Asks `lookup` for the oldest definition of a table that a snapshot may read. Its rows and columns are kept.
    #[must_use]
    pub fn with_snapshots(
        self,
        lookup: impl Fn(TableId) -> Option<Arc<TableSchema>> + Send + Sync + 'static,
    ) -> Self {
        Self { older: Arc::new(lookup), ..self }
    }

    pub(crate) fn windows(&self, table: TableId) -> Option<WindowWishes> {
        (self.windows)(table).map(WindowWishes::normalized)
    }

    /// Knows nothing, so that everything is kept.
    pub fn unknown() -> Self {
        Self::new(|_| TableStatus::Unknown)
    }

    /// Returns what must be kept of a table.
    pub(crate) fn table(&self, table: TableId) -> TableStatus {
        // The catalog is asked first: a snapshot that is taken later has a newer one.
        let present = self.present_table(table);
        match (self.older)(table.owner()) {
            None => present,
            Some(_) if table.is_of_state_rows() => TableStatus::Unknown,
            Some(older) => TableStatus::Live(older),
        }
    }

    /// Returns what the catalog says of a table now, on which replicas agree.
    pub(crate) fn present_table(&self, table: TableId) -> TableStatus {
        match (self.lookup)(table.owner()) {
            // State rows go with their table, but have other fields.
            TableStatus::Live(_) if table.is_of_state_rows() => TableStatus::Unknown,
            // A transaction reserves the id before it creates the table, and its rows may arrive before the catalog does.
            TableStatus::Dropped { catalog_version }
                if catalog_version < self.committed_version() =>
            {
                TableStatus::Unknown
            }
            fate => fate,
        }
    }

    /// Returns what the catalog knows of a table whose rows were written up to a log index.
    pub(crate) fn table_until(&self, table: TableId, index: u64) -> TableStatus {
        match self.table(table) {
            TableStatus::Dropped { .. } if index > self.current_until.load(Ordering::Acquire) => {
                TableStatus::Unknown
            }
            fate => fate,
        }
    }

    pub(crate) fn trust_until(&self, index: u64) {
        self.current_until.store(index, Ordering::Release);
    }

    pub(crate) fn committed_version(&self) -> u64 {
        self.committed.load(Ordering::Acquire)
    }

    /// Must be called before the rows of a transaction can be flushed or compacted.
    pub(crate) fn note_commit(&self, catalog_version: u64) {
        self.committed.fetch_max(catalog_version, Ordering::AcqRel);
    }
}

impl TableStatus {
    /// Returns whether values of a column are still wanted.
    pub(crate) fn keeps(&self, column: ColumnId) -> bool {
        match self {
            Self::Live(schema) => {
                column.0 >= schema.next_column
                    || schema.columns.iter().any(|known| known.id == column)
            }
            Self::Dropped { .. } => false,
            Self::Unknown => true,
        }
    }

    pub(crate) fn is_hypertable(&self) -> bool {
        matches!(self, Self::Live(schema) if schema.hypertable().is_some())
    }

    /// Returns the fields that get a value index.
    pub(crate) fn indexed_fields(&self) -> Vec<ColumnId> {
        let Self::Live(schema) = self else { return Vec::new() };
        schema.hypertable().map(|table| table.indexed_fields()).unwrap_or_default()
    }

    /// Returns which encodings pages of a column may have.
    pub(crate) fn codec(&self, column: ColumnId) -> Codec {
        let Self::Live(schema) = self else { return Codec::Default };
        let known = schema.columns.iter().find(|known| known.id == column);
        known.map_or(Codec::Default, |known| known.codec)
    }
}

impl fmt::Debug for Schemas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Schemas")
    }
}
