//! Orders writes against the drops that only hide their chunks.
//!
//! A row in such chunks is visible only if its [stamp](crate::Sieve) names the last drop of its
//! time. Like a new constraint, a drop leaves its catalog version in the replica sets, so that each
//! later writer learns of it. Invariant: no row is hidden by a drop that committed before it.

use std::sync::Arc;

use arrow::array::{AsArray, UInt64Array};
use arrow::datatypes::UInt64Type;
use meta::{Catalog, Command, ExpiryCommand, Stamp};
use model::points::PointsColumn;
use model::{ColumnId, Points, TableId, TimeRange, ValueType};

use crate::Cluster;
use crate::error::{Error, Result};

/// The stamp of a dropped row that is written again only because a late row of its time has changed.
// FORMAT: docs/formats/points.md, v1
pub const PUT_BACK: u64 = 0;

/// Gives rows the number of the drop that they follow. Without one they are dropped.
pub fn add_stamp(rows: &mut Points, number: Option<u64>) {
    let values = Arc::new(UInt64Array::from(vec![number; rows.rows()]));
    rows.fields.retain(|field| field.id != ColumnId::STAMP);
    rows.fields.push(PointsColumn { id: ColumnId::STAMP, value_type: ValueType::U64, values });
}

/// Refuses a batch if a drop that it did not know would hide its rows.
pub(crate) fn check_stamp(catalog: &Catalog, rows: &Points) -> Result<()> {
    check_drops(catalog, rows.table, || (known_drop(rows), rows.time_range()))
}

/// Returns the number of the last drop that rows follow; `None` if all are meant to stay dropped.
pub(crate) fn known_drop(rows: &Points) -> Option<u64> {
    let stamps = rows.fields.iter().find(|field| field.id == ColumnId::STAMP);
    match stamps.and_then(|field| field.values.as_primitive_opt::<UInt64Type>()) {
        Some(stamps) => stamps.iter().flatten().filter(|stamp| *stamp != PUT_BACK).min(),
        None => Some(0),
    }
}

/// Makes late rows of queued ones that a drop has overtaken, because their writer cannot repeat them.
pub(crate) async fn stamp_overtaken(cluster: &Cluster, queued: &mut [Points]) -> Result<()> {
    for rows in queued {
        let catalog = cluster.meta.catalog();
        if let Err(overtaken) = check_stamp(&catalog, rows)
            && let Some(Stamp { number, .. }) = catalog.late_stamp(rows.table)
        {
            let note = Command::Expiry(ExpiryCommand::NoteLateRows(rows.table, number));
            cluster.meta.submit(&note).await.map_err(|_| overtaken)?;
            add_stamp(rows, Some(number));
        }
    }
    Ok(())
}

/// Few tables have hidden chunks, so only those ask for the known drop and the times of the `rows`.
pub(crate) fn check_drops(
    catalog: &Catalog,
    table: TableId,
    rows: impl FnOnce() -> (Option<u64>, TimeRange),
) -> Result<()> {
    if let Some(found) = catalog.table_by_id(table)
        && let Some(database) = catalog.database_by_id(found.database)
        && let Some(end) = database.expired.hidden_before(table)
        && let (Some(known), times) = rows()
        && times.min < end
        && (database.expired.dropped(table).iter())
            .any(|one| one.number > known && one.times.min < end && one.times.overlaps(&times))
    {
        return Err(Error::ChunksDropped { table: found.name.clone() });
    }
    Ok(())
}
