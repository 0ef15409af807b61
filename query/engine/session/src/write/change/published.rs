//! What deletes record for the readers of changes.
//!
//! PostgreSQL's subscribers delete only row by row, so a DELETE in a published table names its rows.
//! That only saves work: a slot that meets another delete sends the whole table again.

use cluster::{RowChange, SeriesFilter, UncommittedChange};
use meta::Operation;
use model::time::DAY_NS;
use model::{TableSchema, TimeRange};

use crate::state::Session;

/// The most rows that such a DELETE names.
const NAMED_ROWS_MAX: u64 = 1_000_000;
const MONTH_DAYS_MIN: i64 = 28;

/// Returns the time before which the retention policy of a hypertable may have deleted rows.
pub fn retained_from(table: &TableSchema, now_ns: i64) -> Option<i64> {
    let (months, days, ns) = values::interval::parse(table.hypertable()?.drop_after.as_deref()?)?;
    let days = i64::from(months) * MONTH_DAYS_MIN + i64::from(days);
    Some(now_ns.saturating_sub(days.saturating_mul(DAY_NS).saturating_add(ns)))
}

/// Returns whether a delete does what the table's retention policy does. Like the TTL, that is never sent.
pub fn is_retention(
    table: &TableSchema,
    filter: &SeriesFilter,
    times: TimeRange,
    now_ns: i64,
) -> bool {
    filter.is_empty()
        && times.min == i64::MIN
        && retained_from(table, now_ns).is_some_and(|time| times.max < time)
}

/// Returns whether a publication sends the deletes of a table.
pub fn is_published(session: &Session, table: &TableSchema) -> bool {
    let catalog = session.catalog();
    catalog.tenant_by_id(session.identity().tenant).is_some_and(|tenant| {
        tenant
            .publications
            .values()
            .any(|one| one.has(table) && one.operations.contains(&Operation::Delete))
    })
}

/// Returns whether a delete of so many rows should name them; `None` if readers do not care.
pub(super) fn names_rows(
    session: &Session,
    table: &TableSchema,
    tombstone: &UncommittedChange,
    count: u64,
) -> Option<bool> {
    match &tombstone.change {
        RowChange::DeleteMatching { filter, times, .. }
            if is_retention(table, filter, *times, session.now_ns()) =>
        {
            Some(false)
        }
        _ => (count <= NAMED_ROWS_MAX && is_published(session, table)).then_some(true),
    }
}
