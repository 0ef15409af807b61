//! The names under which a query reads an ordinary table by its id, in the schema [`STORED_SCHEMA`].
//!
//! A name may list rows. SKIP LOCKED reads the rows that it has locked by such a name, so that the rewritten query needs no
//! state beside its text.

use std::fmt::Write;
use std::sync::Arc;

use cluster::{Cluster, KeyRange, fence_key};
use datafusion::sql::sqlparser::ast::ObjectName;
use model::TableId;
use sql::ast::quoted;
use values::error::Result;

use crate::access::{Access, PAGE_ENTRIES};
use crate::changes::{Changes, conflict};
use crate::key::{row_key, space_prefix};
use crate::read::{OrdinaryRows, STORED_SCHEMA};
use crate::row::{RowId, StoredRow};

/// Which rows and columns of a table a name stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Selection {
    /// All rows, with the column [`sql::ast::STORED`].
    #[default]
    All,
    /// These rows, with that column.
    Candidates(Arc<[RowId]>),
    /// These rows, with the table's own columns. The commit depends on them.
    Claimed(Arc<[RowId]>),
    /// The same, but others may change them: FOR KEY SHARE.
    Referenced(Arc<[RowId]>),
}

impl Selection {
    /// Returns the name of these rows of a table.
    pub fn name(&self, table: TableId) -> ObjectName {
        let mut name = table.0.to_string();
        match self {
            Self::All => {}
            Self::Candidates(_) => name.push_str(" candidates"),
            Self::Claimed(_) => name.push_str(" claimed"),
            Self::Referenced(_) => name.push_str(" referenced"),
        }
        for id in self.ids().unwrap_or_default() {
            let number = id.bytes().iter().fold(0, |number, byte| number << 8 | u128::from(*byte));
            write!(name, " {number:x}").expect("a string takes any text");
        }
        vec![quoted(STORED_SCHEMA), quoted(&name)].into()
    }

    /// Reads the last part of what [`Self::name`] gave.
    pub fn parse(name: &str) -> Option<(TableId, Self)> {
        let mut words = name.split(' ');
        let (table, kind) = (TableId(words.next()?.parse().ok()?), words.next());
        let id = |word| {
            let bytes = u128::from_str_radix(word, 16).ok()?.to_be_bytes();
            RowId::from_bytes(&bytes[bytes.len() - size_of::<RowId>()..]).ok()
        };
        let ids = words.map(id).collect::<Option<_>>()?;
        match kind {
            None => Some((table, Self::All)),
            Some("candidates") => Some((table, Self::Candidates(ids))),
            Some("claimed") => Some((table, Self::Claimed(ids))),
            Some("referenced") => Some((table, Self::Referenced(ids))),
            Some(_) => None,
        }
    }

    pub(super) fn ids(&self) -> Option<&[RowId]> {
        match self {
            Self::All => None,
            Self::Candidates(ids) | Self::Claimed(ids) | Self::Referenced(ids) => Some(ids),
        }
    }
}

/// Makes a commit depend on the rows that its queries have claimed. Their tables may have got an index
/// or a trigger since, because such DDL does not wait for locked rows.
///
/// # Errors
/// 40001 if the rows of a table were replaced.
pub async fn depend_on_claimed(
    cluster: &Cluster,
    claimed: &Arc<Changes>,
    changes: &Arc<Changes>,
) -> Result<()> {
    let catalog = cluster.catalog();
    for (database, rows) in claimed.to_commit() {
        for condition in rows.conditions {
            let key = &condition.range.start;
            let table = key
                .first_chunk()
                .and_then(|id| catalog.table_by_id(TableId(u32::from_be_bytes(*id))));
            let table = table.filter(|table| {
                table
                    .ordinary()
                    .is_some_and(|own| key.starts_with(&space_prefix(table.id, own.rows)))
            });
            let table = table.ok_or_else(conflict)?;
            if !changes.depends_on(database, &KeyRange::key(&fence_key(table.id))) {
                // The stored fence counts, because the transaction may have dropped the table.
                let stored = Access::open(cluster, database, Arc::clone(claimed)).await?;
                stored.noting_in(Some(Arc::clone(changes))).enter(table).await?;
            }
            changes.depend_on(database, condition)?;
        }
    }
    Ok(())
}

impl OrdinaryRows {
    /// Returns the table that a name of [`STORED_SCHEMA`] stands for.
    #[must_use]
    pub fn selected(self, selection: Selection) -> Self {
        let is_claimed = matches!(selection, Selection::Claimed(_) | Selection::Referenced(_));
        Self { selection, ..if is_claimed { self } else { self.with_stored() } }
    }

    /// Reads those of some rows that still exist.
    pub(super) async fn listed_rows(
        &self,
        access: &Access,
        ids: &[RowId],
    ) -> Result<Vec<StoredRow>> {
        let mut rows = Vec::with_capacity(ids.len());
        for ids in ids.chunks(PAGE_ENTRIES) {
            let key = |id: &RowId| row_key(self.table.id, self.definition().rows, *id);
            let values = access.get(&ids.iter().map(key).collect::<Vec<_>>()).await?;
            let found = ids.iter().zip(values);
            rows.extend(found.filter_map(|(id, value)| Some(StoredRow { id: *id, value: value? })));
        }
        Ok(rows)
    }
}
