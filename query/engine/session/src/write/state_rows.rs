//! Adds downsampled windows to a table as [state rows](cluster::state_rows), in the open transaction.
//!
//! They come from a dump, from chunks that a call drops, from rows that are too late for the TTL, and
//! from the table that a rewrite replaces. The callers check privileges.

use std::sync::Arc;

use catalog::deferred::catalog_conflict;
use cluster::state_rows::{Export, SourcePlace, StateRows, StateSource, WindowRecord, fold_points};
use cluster::{ReadOptions, RowChange, SeriesFilter, UncommittedChange};
use datafusion::arrow::array::{ArrayRef, StringArray};
use execution::storage_error::storage_error;
use meta::{Catalog, Database, StateLayers};
use model::time::DAY_NS;
use model::windows::window_of;
use model::{TableSchema, TimeRange, sqlstate};
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::notice::Notice;
use crate::write::points::convert;
use crate::write::points::{Target, WriteContext};
use crate::write::watched_times::watch;

/// The most bytes of states that one transaction makes of dropped chunks.
const DROPPED_BYTES_MAX: usize = 128 << 20;

/// Adds windows to a table. Returns their size.
///
/// # Errors
/// 22023 for one that does not fit the table.
pub async fn add(
    session: &Session,
    table: &Arc<TableSchema>,
    records: &[WindowRecord],
) -> Result<usize> {
    if records.is_empty() {
        return Ok(0);
    }
    values::token::check()?;
    let rows = StateRows::from_records(table, records).map_err(storage_error)?;
    let cluster = session.database().cluster();
    if cluster.catalog().database_by_id(table.database).is_some() {
        while let Some(pause) =
            cluster.make_buckets(table.database, &rows.points.times).await.map_err(storage_error)?
        {
            tokio::time::sleep(pause).await;
        }
    }
    session.start_holding()?;
    session.submit_all(rows.notes(&*database_of(session, table)?)).await?;
    hold(session, table, RowChange::Write(rows.points.into()))?;
    Ok(rows.size_bytes)
}

/// Adds rows of text to the windows of a table, if all are past its TTL and within its history.
/// Returns whether they are. No default, constraint or trigger applies.
///
/// # Errors
/// Those of an INSERT for a value that does not fit its column.
pub async fn add_expired_rows(
    session: &Session,
    table: &Arc<TableSchema>,
    names: &[String],
    rows: &[Vec<Option<String>>],
) -> Result<bool> {
    let (database, now_ns) = (database_of(session, table)?, session.now_ns());
    let history = session.catalog().history_start(table, now_ns)..database.ttl_start(now_ns);
    let target = Target::new(database, Arc::clone(table), names, WriteContext::of(session))?;
    let columns = target.columns.iter().take(names.len()).enumerate().map(|(position, column)| {
        let texts: ArrayRef =
            Arc::new(rows.iter().map(|row| row[position].as_deref()).collect::<StringArray>());
        convert(&texts, column, &target)
    });
    // At the earliest of all times, no row is too old.
    let batches = target.points(&columns.collect::<Result<Vec<_>>>()?, i64::MIN)?;
    let times = || batches.iter().flat_map(|points| &points.times);
    let layers = times().max().and_then(|last| session.catalog().layers_for(table, *last, now_ns));
    let Some(layers) = layers.filter(|_| times().all(|time| history.contains(time))) else {
        return Ok(false);
    };
    for points in &batches {
        add(session, table, &fold_points(table, &layers, points).map_err(storage_error)?).await?;
    }
    Ok(true)
}

/// Pins the state rows of a table within some times, and makes COMMIT fail if others change them.
///
/// # Errors
/// What storage says.
pub async fn export(
    session: &Session,
    table: &Arc<TableSchema>,
    times: TimeRange,
) -> Result<Export> {
    let (database, mut export) = (database_of(session, table)?, Export::default());
    if !database.expired.state_rows(table.id, times).is_empty() {
        watch(
            session,
            &TableSchema { id: table.id.state_rows(), ..TableSchema::clone(table) },
            times,
        )
        .await?;
        let held = held_changes(session);
        export
            .add_state_rows(source(session, table, &held), &database, times)
            .await
            .map_err(storage_error)?;
    }
    Ok(export)
}

/// Keeps the windows of rows that the transaction is about to drop. The caller watches their times.
pub(crate) async fn keep_dropped(
    session: &Session,
    table: &Arc<TableSchema>,
    layers: &StateLayers,
    times: TimeRange,
) -> Result<()> {
    if !Box::pin(fit_transaction(session, table, layers, times)).await? {
        let message = format!(
            "these chunks of \"{}\" leave no windows, because those exceed {} MiB: a retention policy would keep them",
            table.name,
            DROPPED_BYTES_MAX >> 20
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
        return Ok(());
    }
    let (held, mut rows) = (held_changes(session), Export::default());
    rows.add_rows(source(session, table, &held), layers, times, None)
        .await
        .map_err(storage_error)?;
    let (mut days, mut earlier) = (TimeRange::EMPTY, Vec::new());
    while let Some(records) = rows.next_records().await.map_err(storage_error)? {
        let reach =
            records.iter().fold(days, |all, record| all.hull(&window_of(record.first_ns, DAY_NS)));
        // A state that these rows have replaced would count again once they are gone. So the state
        // rows of their days are written anew, and that leaves it out.
        for new in beyond(reach, days) {
            if !database_of(session, table)?.expired.state_rows(table.id, new).is_empty() {
                earlier.push(export(session, table, new).await?);
                let filter = SeriesFilter::default();
                hold(
                    session,
                    table,
                    RowChange::DeleteMatching { table: table.id.state_rows(), filter, times: new },
                )?;
            }
        }
        days = reach;
        add(session, table, &records).await?;
    }
    for mut states in earlier {
        while let Some(records) = states.next_records().await.map_err(storage_error)? {
            add(session, table, &records).await?;
        }
    }
    Ok(())
}

/// Returns whether one transaction can hold the windows of some rows.
async fn fit_transaction(
    session: &Session,
    table: &Arc<TableSchema>,
    layers: &StateLayers,
    times: TimeRange,
) -> Result<bool> {
    let (held, mut rows, mut size_bytes) = (held_changes(session), Export::default(), 0);
    rows.add_rows(source(session, table, &held), layers, times, None)
        .await
        .map_err(storage_error)?;
    while size_bytes <= DROPPED_BYTES_MAX
        && let Some(records) = rows.next_records().await.map_err(storage_error)?
    {
        if !records.is_empty() {
            size_bytes +=
                StateRows::from_records(table, &records).map_err(storage_error)?.size_bytes;
        }
    }
    Ok(size_bytes <= DROPPED_BYTES_MAX)
}

/// Returns the delete of the state rows whose windows a delete of rows covers whole, if there may be any.
pub(super) fn delete_beside(
    catalog: &Catalog,
    delete: &UncommittedChange,
) -> Option<UncommittedChange> {
    let RowChange::DeleteMatching { table, filter, times } = &delete.change else { return None };
    let ledger = &catalog.database_by_id(delete.database)?.expired;
    let step_at = |time: i64| {
        let layers = ledger.state_rows(*table, TimeRange { min: time, max: time });
        let steps: Vec<_> = layers
            .iter()
            .flat_map(|(one, _)| one.states(*table))
            .map(|one| one.step_ns())
            .collect();
        let longest = steps.iter().copied().max().unwrap_or(1);
        if steps.iter().all(|step| longest % step == 0) { longest } else { DAY_NS }
    };
    let [first, last] = [times.min, times.max].map(|time| window_of(time, step_at(time)));
    let times = TimeRange {
        min: if first.min == times.min { times.min } else { first.max.saturating_add(1) },
        max: if last.max == times.max { times.max } else { last.min.saturating_sub(1) },
    };
    ledger.state_rows(*table, times).first()?;
    let change =
        RowChange::DeleteMatching { table: table.state_rows(), filter: filter.clone(), times };
    Some(UncommittedChange { database: delete.database, change })
}

/// Returns what a range has beyond another one within it.
fn beyond(outer: TimeRange, inner: TimeRange) -> Vec<TimeRange> {
    if inner.is_empty() {
        return vec![outer];
    }
    vec![
        TimeRange { max: inner.min.saturating_sub(1), ..outer },
        TimeRange { min: inner.max.saturating_add(1), ..outer },
    ]
}

fn source<'a>(
    session: &'a Session,
    table: &'a Arc<TableSchema>,
    held: &'a [UncommittedChange],
) -> StateSource<'a> {
    let options = ReadOptions { held, ..ReadOptions::default() };
    StateSource { table, place: SourcePlace::Cluster(session.database().cluster(), options) }
}

fn held_changes(session: &Session) -> Arc<Vec<UncommittedChange>> {
    session.held().map(|held| held.changes()).unwrap_or_default()
}

fn database_of(session: &Session, table: &TableSchema) -> Result<Arc<Database>> {
    session
        .catalog()
        .database_by_id(table.database)
        .cloned()
        .ok_or_else(|| catalog_conflict("the database was dropped"))
}

fn hold(session: &Session, table: &TableSchema, change: RowChange) -> Result<()> {
    let holder = session.holder().ok_or_else(|| Error::internal("a transaction is open"))?;
    let changes = vec![UncommittedChange { database: table.database, change }];
    holder.add(changes, &session.database().catalog(), session.consistency())
}
