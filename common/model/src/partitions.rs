//! Declarative partitions: names for ranges or lists of the values of one column.
//!
//! Invariant: all rows are stored in the partitioned table, and each is within the bounds of exactly
//! one partition. A partition is an empty ordinary table with the same columns.

// FORMAT: docs/formats/meta.md, version 6

use serde::{Deserialize, Serialize};

use crate::ids::{ColumnId, TableId};
use crate::ordinary::{Index, IndexKey, IndexKind, OrdinaryColumn, OrdinaryTable};
use crate::schema::TableSchema;

/// The most partitions of a table. Its definition holds all their bounds.
pub const PARTITIONS_MAX: usize = 4_000;

/// The key and the partitions of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partitioning {
    /// The column whose value decides the partition of a row.
    pub column: ColumnId,
    /// The kind of its bounds.
    pub strategy: Strategy,
    /// In the order in which they were attached.
    pub partitions: Vec<Partition>,
}

/// The kind of bounds that the partitions of a table have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Strategy {
    /// `PARTITION BY RANGE`.
    Range,
    /// `PARTITION BY LIST`.
    List,
}

/// One partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    /// The empty table that gives it a name. It may be in another database of the tenant.
    pub table: TableId,
    /// The values of its rows.
    pub bounds: Bounds,
}

/// The values that a partition takes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Bounds {
    /// From the first value on, and before the second; `None` is no limit.
    Range(Option<BoundValue>, Option<BoundValue>),
    /// These values; `None` is NULL.
    List(Vec<Option<BoundValue>>),
    /// All that no other partition takes.
    Default,
}

/// A value in the bounds of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundValue {
    /// Its bytes in the key of an index, which have the order of the values.
    pub key: Vec<u8>,
    /// Its text, in the default styles and UTC.
    pub text: String,
}

impl Bounds {
    /// Returns whether a range or a list has a key; `None` is NULL.
    pub fn contains(&self, key: Option<&[u8]>) -> bool {
        match (self, key) {
            (Self::Range(from, to), Some(key)) => {
                from.as_ref().is_none_or(|from| from.key.as_slice() <= key)
                    && to.as_ref().is_none_or(|to| key < to.key.as_slice())
            }
            (Self::List(values), _) => values.iter().any(|one| key_of(one.as_ref()) == key),
            (Self::Range(..), None) | (Self::Default, _) => false,
        }
    }

    /// Returns whether a value could be within both.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Range(from, to), Self::Range(other_from, other_to)) => {
                [(from, other_to), (other_from, to)].iter().all(|(from, to)| {
                    from.as_ref().zip(to.as_ref()).is_none_or(|(from, to)| from.key < to.key)
                })
            }
            (Self::List(values), _) => {
                values.iter().any(|one| other.contains(key_of(one.as_ref())))
            }
            _ => self == other,
        }
    }
}

fn key_of(value: Option<&BoundValue>) -> Option<&[u8]> {
    value.map(|value| value.key.as_slice())
}

impl Partitioning {
    /// Returns the partition that a table stands for.
    pub fn partition(&self, table: TableId) -> Option<&Partition> {
        self.partitions.iter().find(|one| one.table == table)
    }

    /// Returns the default partition.
    pub fn default_partition(&self) -> Option<&Partition> {
        self.partitions.iter().find(|one| one.bounds == Bounds::Default)
    }

    /// Returns the partition of a key. New rows mostly belong to the last ones.
    pub fn route(&self, key: Option<&[u8]>) -> Option<&Partition> {
        let bounded = self.partitions.iter().rfind(|one| one.bounds.contains(key));
        bounded.or_else(|| self.default_partition())
    }
}

impl OrdinaryTable {
    /// Returns its partitions; none if it is not partitioned.
    pub fn partitions(&self) -> &[Partition] {
        self.partitioning.as_ref().map_or(&[], |own| &own.partitions)
    }

    /// Returns the column that it is partitioned by.
    pub fn partition_key(&self) -> Option<&OrdinaryColumn> {
        self.columns.get(self.position(self.partitioning.as_ref()?.column)?)
    }

    /// Returns whether a partition of an older definition was dropped or detached.
    pub fn has_lost_partitions(&self, old: &Self) -> bool {
        !self.partitions().starts_with(old.partitions())
    }

    /// Pairs each of its listed indexes with the one of a partition that has the same definition.
    pub fn index_pairs<'a>(&'a self, partition: &'a Self) -> Vec<(&'a Index, Option<&'a Index>)> {
        let mut unpaired: Vec<_> = partition.indexes.iter().collect();
        let pair = |own: &'a Index| {
            let at = unpaired.iter().position(|other| {
                (own.kind, &own.predicate) == (other.kind, &other.predicate)
                    && own.nulls_are_equal == other.nulls_are_equal
                    && self.index_parts(own).eq(partition.index_parts(other))
                    && own.ordered_keys().map(|key| key.1).eq(other.ordered_keys().map(|key| key.1))
            });
            (own, at.map(|at| unpaired.remove(at)))
        };
        self.indexes.iter().filter(|one| one.kind != IndexKind::Hidden).map(pair).collect()
    }

    /// Returns the names of the columns of an index, and its expressions.
    fn index_parts<'a>(&'a self, index: &'a Index) -> impl Iterator<Item = Option<&'a String>> {
        let name = move |id: &ColumnId| self.position(*id).map(|at| &self.columns[at].name);
        let keys = index.keys.iter().map(move |key| match key {
            IndexKey::Column(id, _) => name(id),
            IndexKey::Expression(text) => Some(text),
        });
        keys.chain(index.included.iter().map(name))
    }
}

impl TableSchema {
    /// Returns its key and its partitions, if it is partitioned.
    pub fn partitioning(&self) -> Option<&Partitioning> {
        self.definition()?.partitioning.as_deref()
    }

    /// Returns whether its name stands for some rows of a partitioned table.
    pub fn is_partition(&self) -> bool {
        self.ordinary().is_some_and(|table| table.is_partition)
    }
}
