//! Refuses rows whose table has got a constraint, or was replaced, while they were on their way.
//!
//! The statement that adds the constraint leaves its catalog version in every replica set, before it releases their change
//! locks. A leader sends a writer with an older catalog back, which then checks its rows against the newer one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use meta::Catalog;
use model::{Column, ColumnKind, Points, TableId, TableSchema, series_key};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::vnodes::HostedVnode;
use crate::transaction::table_swap::{CATALOG_TIMEOUT, STALE_CATALOG, was_replaced};
use crate::write::stamps::check_stamp;

/// In the place of an outcome's code: nothing was proposed, because the writer's catalog is too old.
pub(crate) const OUTDATED: u8 = u8::MAX - 1;

/// Refuses changes that were made for these definitions, if one of them is replaced or stricter.
pub(crate) fn check_tables(catalog: &Catalog, made_for: &[Arc<TableSchema>]) -> Result<()> {
    check(catalog, made_for, |_, _| true)
}

/// Refuses rows that were made for these definitions, if they have NULL where that is refused now,
/// if their table has a new constraint, or if a new drop would hide them.
pub(crate) fn check_rows(
    catalog: &Catalog,
    made_for: &[Arc<TableSchema>],
    rows: &[Points],
) -> Result<()> {
    if !made_for.is_empty() {
        rows.iter().try_for_each(|rows| check_stamp(catalog, rows))?;
    }
    check(catalog, made_for, |table, column| {
        column.not_null && rows.iter().any(|rows| rows.table == table.id && may_break(rows, column))
    })
}

fn check(
    catalog: &Catalog,
    made_for: &[Arc<TableSchema>],
    is_violated: impl Fn(&TableSchema, &Column) -> bool,
) -> Result<()> {
    for old in made_for {
        // Only a catalog that records successors rewrites a table with TAGS, so its drop can be told apart.
        let has_tags = old.relation.is_none() && !old.keyless;
        if was_replaced(catalog, old.id) && (!has_tags || has_successor(catalog, old.id)) {
            return Err(Error::Replaced { table: old.name.clone() });
        }
        if let Some(new) = catalog.table_by_id(old.id)
            && let Some(column) = new.stricter_than(old).find(|column| is_violated(new, column))
        {
            return Err(Error::Altered { table: new.name.clone(), column: column.name.clone() });
        }
    }
    Ok(())
}

pub(super) fn has_successor(catalog: &Catalog, table: TableId) -> bool {
    catalog.table_was_dropped(table) && catalog.tenants().any(|one| one.successor(table) != table)
}

fn may_break(rows: &Points, column: &Column) -> bool {
    match column.kind {
        ColumnKind::Time => true,
        ColumnKind::Tag => rows.series.iter().any(|key| series_key::tag(key, column.id).is_none()),
        ColumnKind::Field(_) => {
            let field = rows.fields.iter().find(|field| field.id == column.id);
            field.is_none_or(|field| field.values.null_count() > 0)
        }
    }
}

impl Cluster {
    /// Returns the version that a writer names, which has checked its rows against a catalog.
    pub(crate) fn checked_version(&self, catalog: &Catalog) -> u64 {
        let has_missed = catalog.version() < self.missed_catalog.load(Ordering::Acquire);
        if has_missed { STALE_CATALOG } else { catalog.version() }
    }

    /// Returns whether a vnode has applied a change of the catalog that a writer has not seen.
    pub(crate) fn is_outdated(&self, hosted: &HostedVnode, checked: Option<u64>) -> bool {
        let applied = hosted.replica.vnode.catalog_version();
        self.note_catalog_version(applied);
        checked.is_some_and(|checked| checked < applied)
    }

    /// Gets the catalog that a leader asked for. If it cannot be had, writes go on without it.
    pub(crate) async fn follow_leaders_catalog(&self) {
        let wanted = self.committed_catalog.load(Ordering::Acquire);
        let is_behind = || self.meta.catalog().version() < wanted;
        if is_behind() {
            let answered = tokio::time::timeout(CATALOG_TIMEOUT, self.meta.catch_up()).await;
            if is_behind() {
                tracing::warn!(wanted, ?answered, "writes go on with an older catalog");
                self.missed_catalog.fetch_max(wanted, Ordering::AcqRel);
            }
        }
    }
}
