//! Hypertables: series tables that have the definition of an ordinary table, and follow its rules.
//!
//! The definition is the truth. The columns of the series table are derived from it and from the layout.
// FORMAT: docs/formats/meta.md, v5

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ValueType;
use crate::codec::Codec;
use crate::ids::ColumnId;
use crate::ordinary::{ColumnDefault, ColumnType, Index, IndexKey, OrdinaryColumn, OrdinaryTable};
use crate::schema::{Column, ColumnKind, DeclaredType};
use crate::time::DAY_NS;

/// The length of a chunk unless another is given, as in TimescaleDB.
pub const DEFAULT_CHUNK_NS: i64 = 7 * DAY_NS;

/// The option by which a new row replaces the one with its key.
pub const UPSERT: &str = "upsert";

/// The option that names the function whose result is the present of an integer time.
pub const INTEGER_NOW: &str = "integer_now_func";

/// What precedes the name of a materialized view in that of its history.
pub const HISTORY_PREFIX: &str = "_history_";

/// Returns the name of the hypertable that has the final rows of a materialized view.
pub fn history_name(view: &str) -> String {
    format!("{HISTORY_PREFIX}{view}")
}

/// A hypertable. An integer time is stored as so many nanoseconds, and its chunks and its
/// retention count in that unit. It needs version 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hypertable {
    /// Its columns, constraints and indexes. It has no rows in their spaces.
    pub definition: OrdinaryTable,
    /// The column of the definition that is the time of a row.
    pub time: ColumnId,
    /// Whether no statement has asked for a hypertable, so that `create_hypertable` may follow.
    pub is_implied: bool,
    /// How its rows are stored.
    pub layout: Layout,
    /// The columns of `segmentby`; `None` if that is not set.
    pub segment_by: Option<Vec<ColumnId>>,
    /// The columns of the option `series`, which name a device.
    // FORMAT: docs/formats/meta.md, version 7
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub series: Option<Vec<ColumnId>>,
    /// The length of a chunk, which is only a name for an interval with rows.
    pub chunk_ns: i64,
    /// The interval after which its retention policy drops a chunk.
    pub drop_after: Option<String>,
    /// Its other options, kept for dumps. Only `orderby`, [`UPSERT`] and [`INTEGER_NOW`] have an effect.
    pub options: BTreeMap<String, String>,
}

/// Which columns of a hypertable name its series. Another layout needs a copy of the rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// In the order of their ids.
    pub tags: Vec<ColumnId>,
    /// Whether the time and the tags are a unique key, so that storage keeps one row for each.
    pub is_keyed: bool,
}

impl Hypertable {
    /// Returns a hypertable with default settings, whose layout is not chosen yet.
    pub fn new(definition: OrdinaryTable, time: ColumnId) -> Self {
        let (layout, options) = Default::default();
        Self {
            definition,
            time,
            is_implied: false,
            layout,
            segment_by: None,
            series: None,
            chunk_ns: DEFAULT_CHUNK_NS,
            drop_after: None,
            options,
        }
    }

    /// Returns the columns of the series table, in the order of the definition.
    pub fn columns(&self) -> Vec<Column> {
        self.definition.columns.iter().map(|column| self.series_column(column)).collect()
    }

    fn series_column(&self, column: &OrdinaryColumn) -> Column {
        let (id, kind) = match column.id {
            id if id == self.time => (ColumnId::TIME, ColumnKind::Time),
            id if self.layout.tags.contains(&id) => (id, ColumnKind::Tag),
            id => (id, ColumnKind::Field(column.column_type.stored())),
        };
        let declared = match column.column_type {
            _ if kind != ColumnKind::Tag => None,
            ColumnType::I16 | ColumnType::I32 | ColumnType::I64 => Some(DeclaredType::Integer),
            ColumnType::Uuid => Some(DeclaredType::Uuid),
            _ => None,
        };
        let default = match &column.default {
            Some(ColumnDefault::Expression(text)) => Some(text.clone()),
            _ => None,
        };
        Column {
            id,
            name: column.name.clone(),
            kind,
            not_null: column.not_null,
            codec: Codec::Default,
            shape: None,
            declared,
            exact_type: Some(column.column_type.clone()),
            default,
        }
    }

    /// Returns whether its time is a number, which says nothing of a row's age.
    pub fn has_integer_time(&self) -> bool {
        self.column(self.time).is_some_and(|time| time.column_type.is_integer())
    }

    /// Returns the length of a chunk that TimescaleDB chooses for the type of its time.
    pub fn default_chunk(&self) -> i64 {
        match self.column(self.time).map(|time| &time.column_type) {
            Some(ColumnType::I16) => 10_000,
            Some(ColumnType::I32) => 100_000,
            Some(ColumnType::I64) => 1_000_000,
            _ => DEFAULT_CHUNK_NS,
        }
    }

    /// Returns whether a new row replaces the one with its key.
    pub fn upserts(&self) -> bool {
        self.options.contains_key(UPSERT)
    }

    /// Returns whether it has a key, and no other than the time and the tags.
    pub fn has_only_stored_key(&self) -> bool {
        self.layout.is_keyed && self.unique_indexes().all(|key| self.is_key_of(key, &self.layout))
    }

    /// Returns the indexes that refuse duplicates.
    pub fn unique_indexes(&self) -> impl Iterator<Item = &Index> {
        self.definition.indexes.iter().filter(|index| index.is_unique())
    }

    /// Returns the fields that have a value index: the first of each index, and of `orderby`.
    pub fn indexed_fields(&self) -> Vec<ColumnId> {
        let is_field = |id: &ColumnId| *id != self.time && !self.layout.tags.contains(id);
        let of_indexes =
            self.definition.indexes.iter().map(|index| index.leading_columns().find(is_field));
        let orders = self.options.iter().filter(|(name, _)| name.ends_with("orderby"));
        let of_orders = orders.map(|(_, list)| {
            let names = list.split(',').filter_map(|item| item.split_whitespace().next());
            let named = |name: &str| {
                self.definition.column(name.trim_matches('"')).map(|(_, column)| column.id)
            };
            names.filter_map(named).find(is_field)
        });
        let is_hashed = |id: &ColumnId| {
            self.column(*id).is_some_and(|one| {
                one.column_type.fits_tag() || one.column_type.stored() == ValueType::I64
            })
        };
        let mut fields: Vec<_> = of_indexes.chain(of_orders).flatten().filter(is_hashed).collect();
        fields.sort_unstable();
        fields.dedup();
        fields
    }

    /// Returns whether an index has just the time and the tags of a keyed layout.
    pub fn is_key_of(&self, index: &Index, layout: &Layout) -> bool {
        layout.is_keyed && self.others_in(index) == layout.tags
    }

    /// Returns the layout that suits its keys and `segmentby`.
    pub fn best_layout(&self) -> Layout {
        let segment_by = self.segment_by.as_deref();
        let primary_first = self.definition.primary_key().into_iter().chain(self.unique_indexes());
        let mut keys = primary_first.map(|index| self.others_in(index));
        let names_series = |id: &ColumnId| self.column(*id).is_some_and(repeats);
        // A row needs a field.
        let leaves_field = |tags: &[ColumnId]| tags.len() + 1 < self.definition.columns.len();
        let key = keys.find(|tags| tags.iter().all(names_series) && leaves_field(tags));
        if let Some(tags) = key.filter(|tags| tags.is_empty() || segment_by != Some(&[])) {
            return Layout { tags, is_keyed: true };
        }
        let can_be_tag = |id: &&ColumnId| {
            let given = self.column(**id).filter(|one| one.generated().is_none());
            **id != self.time && given.is_some_and(|one| one.column_type.fits_tag())
        };
        let mut tags: Vec<_> =
            segment_by.into_iter().flatten().filter(can_be_tag).copied().collect();
        tags.sort_unstable();
        tags.dedup();
        Layout { tags: if leaves_field(&tags) { tags } else { Vec::new() }, is_keyed: false }
    }

    /// Returns whether rows that are stored in a layout can stay so under this definition.
    pub fn allows(&self, layout: &Layout) -> bool {
        let columns = || layout.tags.iter().map(|id| self.column(*id));
        let is_key = self.unique_indexes().any(|index| self.is_key_of(index, layout))
            && columns().flatten().all(|column| column.not_null);
        columns().all(|column| column.is_some_and(|column| column.column_type.fits_tag()))
            && layout.tags.len() + 1 < self.definition.columns.len()
            && (is_key || !layout.is_keyed)
    }

    /// Returns whether rows that were made for an older definition may break this one, checks aside.
    pub(crate) fn is_stricter_than(&self, old: &Self) -> bool {
        let (new, before) = (&self.definition, &old.definition);
        let is_stricter = |column: &OrdinaryColumn| match old.column(column.id) {
            Some(old) => column.not_null && !old.not_null,
            None => column.not_null || column.default.is_some(),
        };
        new.columns.iter().any(is_stricter)
            || new.has_lost_partitions(before)
            || new.triggers.iter().any(|new| new.is_enabled && !before.triggers.contains(new))
            || self.unique_indexes().any(|new| old.unique_indexes().all(|old| old.id != new.id))
            || new
                .foreign_keys
                .iter()
                .any(|new| before.foreign_keys.iter().all(|old| old.id != new.id))
    }

    /// Returns the column of an id of the definition.
    pub fn column(&self, id: ColumnId) -> Option<&OrdinaryColumn> {
        self.definition.columns.iter().find(|column| column.id == id)
    }

    /// Returns the names of some columns of the definition.
    pub fn names(&self, ids: &[ColumnId]) -> Vec<&str> {
        ids.iter().filter_map(|id| self.column(*id)).map(|column| column.name.as_str()).collect()
    }

    /// Returns the columns of an index but the time, in the order of their ids.
    fn others_in(&self, index: &Index) -> Vec<ColumnId> {
        let columns = index.keys.iter().filter_map(|key| match key {
            IndexKey::Column(id, _) => Some(*id).filter(|id| *id != self.time),
            IndexKey::Expression(_) => None,
        });
        let mut columns: Vec<ColumnId> = columns.collect();
        columns.sort_unstable();
        columns.dedup();
        columns
    }
}

/// Returns whether a column of a key can name series. One that is numbered or computed for each row
/// would make a series for each, and NULLs are all different to a key.
fn repeats(column: &OrdinaryColumn) -> bool {
    let is_generated = match &column.default {
        None => false,
        Some(ColumnDefault::Expression(text)) => text.contains('('),
        Some(_) => true,
    };
    column.not_null && !is_generated && column.column_type.fits_tag()
}
