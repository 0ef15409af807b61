//! Rewrites the rows that hold values of a changed type, as `ALTER COLUMN … TYPE … USING` does.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::deferred::catalog_conflict;
use datafusion::arrow::array::{ArrayRef, StringArray};
use datafusion::sql::sqlparser::ast;
use expressions::functions::record_input::REWRITE_VALUE;
use meta::{AlterTable, Catalog, Command, Dependent};
use model::ordinary::{OrdinaryTable, Relation};
use model::partitions::Bounds;
use model::{ColumnId, TableSchema};
use session::Session;
use session::write::ordinary::check_deferred;
use sql::written::read_expression;
use table_definitions::define::{RowsChange, Step, check_series_fields};
use values::error::{Error, Result};
use values::quoting;
use values::value_rewrite::ValueRewrite;

use super::TypeChange;
use crate::ddl::ordinary::apply_step_with_views;
use crate::ddl::partitions::own_rules;
use crate::table_locks::lock_whole;

/// Locks the tables whose rows will change, unless something keeps one of them from that.
pub(super) async fn lock(
    session: &Arc<Session>,
    change: &TypeChange,
    tables: &[Arc<TableSchema>],
) -> Result<()> {
    for table in tables.iter().filter(|table| !value_rewrites(change, table).is_empty()) {
        check_row_filters(change, table)?;
        lock_whole(session, table).await?;
    }
    // COMMIT would look for the old keys.
    check_deferred(session).await
}

/// Refuses a column that a publication tests, because its slots may still have rows with old values.
fn check_row_filters(change: &TypeChange, table: &TableSchema) -> Result<()> {
    let tenant = change.before.tenant_by_id(change.database.tenant);
    for (name, publication) in tenant.iter().flat_map(|tenant| &tenant.publications) {
        let parts = publication.parts.iter().filter(|part| part.table == table.id);
        let mut tested = parts.flat_map(|part| part.tested.values());
        if tested.any(|tested| change.columns(table).any(|column| column.name == *tested)) {
            let what = format!("a change of a type in the row filter of publication \"{name}\"");
            return Err(Error::unsupported(what).hint("remove the filter, and set it afterwards"));
        }
    }
    Ok(())
}

/// Converts the rows, once the catalog has the new type and the new texts of some dependents.
pub(super) async fn convert(
    session: &Arc<Session>,
    change: &TypeChange,
    rewritten: &BTreeSet<Dependent>,
) -> Result<()> {
    let mut tables = change.tables();
    tables.retain(|table| !value_rewrites(change, table).is_empty());
    let catalog = session.catalog();
    for dependent in rewritten {
        if let Dependent::Relation(id) = dependent
            && let Some((old, new)) = change.before.table_by_id(*id).zip(catalog.table_by_id(*id))
            && computed_texts(old) != computed_texts(new)
            && tables.iter().all(|table| table.id != *id)
        {
            lock_whole(session, old).await?;
            tables.push(Arc::clone(old));
        }
    }
    // The copy of a hypertable checks its foreign keys, and those that refer to it.
    tables.sort_by_key(|table| table.is_series());
    for table in &tables {
        let step = step_of(session, change, table)?;
        // The owner of a type need not own its tables.
        let _owner = (!table.id.is_temporary()).then(|| session.open_as_owner(table.id));
        let _all_rows = session.begin_maintenance();
        Box::pin(apply_step_with_views(session, step, &[])).await?;
    }
    for table in tables.iter().filter(|table| table.partitioning().is_some()) {
        let _owner = session.open_as_owner(table.id);
        Box::pin(own_rules::rebuild_all(session, table.id)).await?;
    }
    Ok(())
}

/// Returns the expressions whose results a table stores.
fn computed_texts(table: &TableSchema) -> Vec<&str> {
    let Some(table) = table.definition() else { return Vec::new() };
    let keys = table.indexes.iter().flat_map(|index| index.expressions()).map(String::as_str);
    keys.chain(table.columns.iter().filter_map(|column| column.generated())).collect()
}

/// Returns how the values of each changed column of a table change, or their elements.
fn value_rewrites(change: &TypeChange, table: &TableSchema) -> Vec<(ColumnId, ValueRewrite)> {
    let columns = change.columns(table);
    columns
        .filter_map(|own| Some((own.id, change.value_rewrite(own.column_type.element())?)))
        .collect()
}

/// Plans the rewrite of a table, which is given as it was before the change.
fn step_of(session: &Session, change: &TypeChange, before: &TableSchema) -> Result<Step> {
    let catalog = session.catalog();
    let gone = || catalog_conflict(format!("table \"{}\" was dropped", before.name));
    let old = Arc::clone(catalog.table_by_id(before.id).ok_or_else(gone)?);
    let mut relation = *old.relation.clone().ok_or_else(gone)?;
    let is_ordinary = matches!(relation, Relation::Table(_));
    let definition = relation.definition_mut().ok_or_else(gone)?;
    if old.id.is_temporary() {
        renew_borrowed_types(&catalog, change, definition)?;
    }
    if !is_ordinary {
        check_series_fields(definition)?;
    }
    let mut using = Vec::new();
    for (id, value_rewrite) in value_rewrites(change, before) {
        let column = &definition.columns[definition.position(id).ok_or_else(gone)?];
        using.push((id, rewritten_value(&column.name, &value_rewrite)?));
        rewrite_bounds(session, definition, id, &value_rewrite)?;
    }
    definition.leave_spaces();
    definition.epoch += u32::from(is_ordinary);
    let mut new = TableSchema { version: old.version + 1, ..TableSchema::clone(&old) };
    new.define(relation.clone());
    let commands = vec![
        Command::ExpectTable { table: old.id, version: old.version },
        Command::AlterTable { table: old.id, change: AlterTable::Define(Box::new(relation)) },
    ];
    let rows = Some(RowsChange::Keep(using));
    Ok(Step { old: Some(old), new: Some(new), rows, commands, keeps_references: true })
}

/// Gives a temporary table the new types. The catalog does that only for other tables.
fn renew_borrowed_types(
    catalog: &Catalog,
    change: &TypeChange,
    table: &mut OrdinaryTable,
) -> Result<()> {
    let schemas =
        [(model::DatabaseId::TEMPORARY, None), (change.database.id, Some(&*change.database.name))];
    for (id, name) in schemas {
        let types = catalog.database_by_id(id).map_or(&[][..], |schema| &schema.enums);
        table
            .resolve_types(name, types)
            .map_err(|missing| catalog_conflict(format!("type \"{missing}\" was dropped")))?;
    }
    Ok(())
}

fn rewritten_value(column: &str, value_rewrite: &ValueRewrite) -> Result<ast::Expr> {
    let (column, change) = (quoting::name(column), quoting::text(&value_rewrite.encode()));
    read_expression(&format!("{REWRITE_VALUE}({column}, {change})"))
}

/// Changes the listed values of the partitions of a table, if a column is its key.
fn rewrite_bounds(
    session: &Session,
    table: &mut OrdinaryTable,
    column: ColumnId,
    value_rewrite: &ValueRewrite,
) -> Result<()> {
    let Some(key) = table.partition_key().filter(|key| key.id == column).cloned() else {
        return Ok(());
    };
    for partition in table.partitioning.iter_mut().flat_map(|all| &mut all.partitions) {
        let Bounds::List(values) = &mut partition.bounds else { continue };
        for value in values {
            let Some(old) = value else { continue };
            let text: ArrayRef = Arc::new(StringArray::from(vec![value_rewrite.apply(&old.text)?]));
            *value = writer::partitions::bound_value(&text, &key, &session.zone())?;
        }
    }
    Ok(())
}
