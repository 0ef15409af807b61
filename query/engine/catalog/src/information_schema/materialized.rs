//! `materialized_views`: what each view has stored, and how far that is behind.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Int64Array, StringArray, TimestampNanosecondArray};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use runtime::access::{Need, Object, check};
use stored_views::{Status, Store};

use crate::SessionCatalogs;
use crate::uses::read_through;

struct Row {
    database: String,
    name: String,
    stores: &'static str,
    changed_windows: Option<u64>,
    status: Status,
}

/// Lists the views of which the user may read all tables, because an error may quote a row.
pub(super) async fn rows(session: &SessionCatalogs) -> Result<RecordBatch> {
    let (catalog, cluster, mut all) =
        (session.system.catalog(), session.database.cluster(), Vec::new());
    let may_read = |id| {
        let need =
            catalog.relation_name(id).map(|(database, _)| Need::Read(Object::table(database, id)));
        need.is_some_and(|need| check(&catalog, session.identity, need).is_ok())
    };
    for database in Vec::from_iter(catalog.databases(session.identity.tenant)) {
        let mut views = Vec::from_iter(catalog.views(database.id));
        views.retain(|view| {
            view.materialized.is_some() && read_through(&catalog, view.id).into_iter().all(may_read)
        });
        for view in views {
            let store = Store::open(cluster, view).await?;
            let changed_windows = store.changed_windows(cluster).await?;
            let stores = match (changed_windows, view.window_set()) {
                (Some(_), _) => "results",
                (None, Some(_)) => "window states",
                (None, None) => "nothing",
            };
            let (database, name) = (database.name.clone(), view.name.clone());
            all.push(Row {
                database,
                name,
                stores,
                changed_windows,
                status: store.status().clone(),
            });
        }
    }
    let texts = |of: fn(&Row) -> Option<&str>| {
        Arc::new(StringArray::from_iter(all.iter().map(of))) as ArrayRef
    };
    let counts = |of: fn(&Row) -> Option<u64>| {
        let count = |row| of(row).map(|count| i64::try_from(count).unwrap_or(i64::MAX));
        Arc::new(Int64Array::from_iter(all.iter().map(count))) as ArrayRef
    };
    let last_runs =
        TimestampNanosecondArray::from_iter(all.iter().map(|row| row.status.last_run_ns));
    let columns = [
        ("database_name", texts(|row| Some(&row.database))),
        ("view_name", texts(|row| Some(&row.name))),
        ("stores", texts(|row| Some(row.stores))),
        ("stored_rows", counts(|row| Some(row.status.rows))),
        ("stored_bytes", counts(|row| Some(row.status.bytes))),
        ("changed_windows", counts(|row| row.changed_windows)),
        ("computed_windows", counts(|row| Some(row.status.computed_windows))),
        ("last_run", Arc::new(last_runs.with_timezone(session.zone.arrow()))),
        ("last_error", texts(|row| row.status.last_error.as_deref())),
    ];
    Ok(RecordBatch::try_from_iter_with_nullable(
        columns.map(|(name, values)| (name, values, true)),
    )?)
}
