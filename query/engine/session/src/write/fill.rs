//! Gives the rows of a series table the default of a new column without reading them.
//!
//! Invariant: a fill is committed with its column, under the change locks of the database. So nobody has written that
//! column before, and writers that do not know it are sent back (`cluster::write::schema_check`).

use std::sync::Arc;

use cluster::{Fill, RowChange, UncommittedChange};
use model::points::PointsColumn;
use model::{Column, ColumnKind, TableSchema};
use values::error::{Error, Result};

use crate::state::Session;
use crate::write::defaults::constant_default;

/// The most bytes of a text that is filled in. A flush repeats it for each row in memory.
const TEXT_BYTES_MAX: usize = 128;

/// Returns the fill for a new column, unless its rows have to be updated one by one.
pub async fn fill_of(session: &Arc<Session>, table: &TableSchema, column: &Column) -> Option<Fill> {
    let ColumnKind::Field(value_type) = column.kind else { return None };
    let catalog = session.catalog();
    let database = catalog.database_by_id(table.database)?;
    let value = constant_default(session, table, column).await?;
    let is_long = value.try_as_str().flatten().is_some_and(|text| text.len() > TEXT_BYTES_MAX);

    if value.is_null() || is_long || catalog.has_thin_buckets(database.id) {
        return None;
    }
    Some(Fill(PointsColumn { id: column.id, value_type, values: value.to_array().ok()? }))
}

/// Adds a fill to the open transaction.
pub fn hold(session: &Session, table: &TableSchema, fill: Fill) -> Result<()> {
    let holder = session.holder().ok_or_else(|| Error::internal("no transaction is open"))?;
    let change = RowChange::Fill { table: table.id, fill };
    let change = UncommittedChange { database: table.database, change };
    holder.add(vec![change], &session.database().catalog(), session.consistency())
}
