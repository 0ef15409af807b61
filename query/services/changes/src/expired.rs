//! The times at which a destination may have rows that have expired here. No delete by range is
//! sent for them.

use meta::{Catalog, Removals};
use model::TimeRange;
use session::state::hidden_rows::hidden_times;
use session::timescale::chunks::retained_from;

use crate::change::Table;

/// Returns the times at which rows of a table are removed or hidden.
pub(crate) fn expired_times(
    catalog: &Catalog,
    table: &Table,
    removals: &Removals,
    now_ns: i64,
) -> Vec<TimeRange> {
    let Table { schema, ids, .. } = table;
    let database = catalog.database_by_id(schema.database).filter(|_| schema.is_series());
    let Some(database) = database else { return Vec::new() };
    let removed = ids.iter().flat_map(|id| database.expired.removed(*id));
    let before_upgrade = removals.expired_before(database.id, ids).map(before);
    removed.chain(before_upgrade).chain(hidden_times(catalog, schema, now_ns)).collect()
}

/// Returns the times that a retention policy may have reached before the catalog had a ledger.
pub(crate) fn unrecorded_times(catalog: &Catalog, table: &Table, now_ns: i64) -> Option<TimeRange> {
    let ledger = &catalog.database_by_id(table.schema.database)?.expired;
    let end = retained_from(&table.schema, now_ns).filter(|_| !table.schema.has_integer_time())?;
    ledger.dropped(table.schema.id).is_empty().then(|| before(end))
}

/// Returns the parts of some times that lie in none of the `spared` ones, in order.
pub(crate) fn without(times: TimeRange, spared: &[TimeRange]) -> Vec<TimeRange> {
    let mut left = vec![times];
    for hole in spared.iter().filter(|hole| !hole.is_empty()) {
        let after = hole.max.checked_add(1).map(|min| TimeRange { min, max: i64::MAX });
        let sides = [before(hole.min), after.unwrap_or(TimeRange::EMPTY)];
        let parts = left.iter().flat_map(|part| sides.map(|side| part.intersect(&side)));
        left = parts.filter(|part| !part.is_empty()).collect();
    }
    left
}

fn before(end: i64) -> TimeRange {
    end.checked_sub(1).map_or(TimeRange::EMPTY, |max| TimeRange { min: i64::MIN, max })
}
