//! Makes the foreign keys that refer to a hypertable refer to the copy that replaces it.
//!
//! Each child gets a new definition and a new fence in the transaction of the swap. Invariant: no
//! writer that has found a parent in the old storage commits after the swap.

use std::sync::Arc;

use meta::{AlterTable, Catalog, Command};
use model::ordinary::{ForeignKey, Index, Relation};
use model::{ColumnId, TableId, TableSchema};
use session::Session;
use session::write::ordinary::redefine;
use session::write::rewrite::Rewrite;
use table_definitions::define::{RowsChange, Step};
use values::error::{Error, Result};

/// Refuses a table that a partition refers to, because a partition's rows lie behind another fence.
pub(super) fn refuse_partitions(catalog: &Catalog, parent: &TableSchema) -> Result<()> {
    let Some(child) = catalog.referring_tables(parent).find(|child| child.is_partition()) else {
        return Ok(());
    };
    let (parent, child) = (&parent.name, &child.name);
    let what = format!("a change that copies \"{parent}\", to which partition \"{child}\" refers,");
    Err(Error::unsupported(what).hint("drop the foreign key, and add it afterwards"))
}

/// Redefines the children of a table that the open transaction has swapped for a copy.
///
/// # Errors
/// 23503 if the rewrite has changed a key that a row refers to.
pub(super) async fn follow(
    session: &Arc<Session>,
    rewrite: Rewrite<'_>,
    copy: TableId,
) -> Result<()> {
    let children: Vec<_> = session.catalog().referring_tables(rewrite.old).cloned().collect();
    for child in children {
        let mut step = redirection(&child, rewrite, copy)?;
        redefine(session, &mut step).await?;
        session.submit_all(step.commands).await?;
    }
    Ok(())
}

/// Returns the step that makes a child refer to the copy.
fn redirection(child: &TableSchema, rewrite: Rewrite<'_>, copy: TableId) -> Result<Step> {
    let not_ordinary = || Error::internal("the child of a hypertable is an ordinary table");
    let mut before = child.ordinary().ok_or_else(not_ordinary)?.clone();
    let mut after = before.clone();
    after.epoch += 1;
    for (old, new) in before.foreign_keys.iter_mut().zip(&mut after.foreign_keys) {
        if old.parent == rewrite.old.id {
            new.parent = copy;
            // The step then validates the key against the rows of the copy.
            old.is_unvalidated |= changes_parents(rewrite, old);
        }
    }
    let defined_as = |definition| {
        let mut table = child.clone();
        table.define(Relation::Table(definition));
        table
    };
    let change = AlterTable::Define(Box::new(Relation::Table(after.clone())));
    Ok(Step {
        old: Some(Arc::new(defined_as(before))),
        new: Some(defined_as(after)),
        rows: Some(RowsChange::Keep(Vec::new())),
        commands: vec![
            Command::ExpectTable { table: child.id, version: child.version },
            Command::AlterTable { table: child.id, change },
        ],
        keeps_references: false,
    })
}

/// Returns whether the keys that a foreign key refers to may have other values in the copy.
fn changes_parents(rewrite: Rewrite<'_>, key: &ForeignKey) -> bool {
    let type_in = |table: &TableSchema, id: ColumnId| {
        let column = table.hypertable()?.column(id)?;
        Some((column.column_type.clone(), column.second_digits))
    };
    let indexes = rewrite.old.definition().into_iter().flat_map(|table| &table.indexes);
    let referenced = indexes.filter(|index| index.id == key.parent_index);
    referenced.flat_map(Index::leading_columns).any(|id| {
        rewrite.using.converts(id) || type_in(rewrite.old, id) != type_in(rewrite.new, id)
    })
}
