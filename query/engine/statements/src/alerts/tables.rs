//! The tables that alerts write in their database: `ALERTS_STATE`, and Prometheus' metrics `ALERTS` and `ALERTS_FOR_STATE`.
//!
//! The whole state of an alert is one row, so it is stored whole or not at all. The metrics are never read back: a
//! Prometheus may write them too.

use std::collections::BTreeSet;
use std::iter::once;
use std::sync::Arc;

use alerts::{ALERT_NAME, ALERT_STATE, Alert, Instance, State, Tick};
use datafusion::arrow::array::{ArrayRef, StringArray};
use futures::TryStreamExt;
use meta::ScheduleDefinition;
use model::labels::tag_of;
use model::time::{DAY_NS, SECOND_NS};
use model::{RowBatch, TagSet};
use protocols::samples::Samples;
use session::Session;
use sql::fragment::Fragment;
use values::error::Result;
use values::text::typed_column;

use super::results::{rows, text_at};

const STATE_TABLE: &str = meta::TableRole::ALERT_STATES;
// FORMAT: docs/formats/alerts.md, v1
const STATE_FIELD: &str = "state";
/// A state is forgotten once runs are missing for this long. Looking further back would wake old buckets.
const OUTAGE_NS_MAX: i64 = DAY_NS;

/// The name and the tags of a series.
type SeriesName = (&'static str, Vec<(String, String)>);

/// Returns the last stored state of an alert; one without instances if there is none.
pub(super) async fn read_state(
    session: &Arc<Session>,
    database: &str,
    schedule: &ScheduleDefinition,
    alert: &Alert,
) -> Result<State> {
    let table = schedule.database.and_then(|id| session.catalog().table(id, STATE_TABLE).cloned());
    if table.is_none_or(|it| it.column(ALERT_NAME).and(it.column(STATE_FIELD)).is_none()) {
        return Ok(State::default());
    }
    let timestamp = |ns: i64| {
        Fragment::integer(ns).clause("arrow_cast({0}, 'Timestamp(Nanosecond, Some(\"+00:00\"))')")
    };
    // The node that runs the alert may have a clock that is ahead.
    let latest_ns = session.now_ns() + schedule.every_ns;
    let earliest_ns = session.now_ns() - schedule.delay_ns - 2 * schedule.every_ns - OUTAGE_NS_MAX;
    let query = Fragment::fill(
        "SELECT {0} FROM {1} WHERE {2} = {3} AND time >= {4} AND time <= {5} ORDER BY time DESC LIMIT 1",
        &[
            &Fragment::name(STATE_FIELD),
            &Fragment::dotted([database, STATE_TABLE]),
            &Fragment::name(ALERT_NAME),
            &Fragment::text(&schedule.name),
            &timestamp(earliest_ns.max(alert.created_ns)),
            &timestamp(latest_ns),
        ],
    );
    let batches: Vec<_> = rows(session, query.statement()?).await?.try_collect().await?;
    let Some(batch) = batches.iter().find(|batch| batch.num_rows() > 0) else {
        return Ok(State::default());
    };
    let text = text_at(&typed_column(batch.column(0), &session.zone())?, 0)?;
    // A row that somebody has changed must not silence the alert.
    Ok(State::decode(&text).unwrap_or_else(|error| {
        tracing::warn!(%error, database, alert = schedule.name, "the state of an alert is ignored");
        State::default()
    }))
}

/// Returns the row of a state.
pub(super) fn state_row(tick: Tick<'_>, state: &State) -> RowBatch {
    let text: ArrayRef = Arc::new(StringArray::from(vec![state.encode()]));
    RowBatch {
        table: STATE_TABLE.to_owned(),
        series: vec![TagSet::new(&[(ALERT_NAME, tick.name)])],
        row_series: vec![0],
        times: vec![tick.time_ns],
        fields: vec![(STATE_FIELD.to_owned(), text)],
    }
}

/// Returns the samples of both metrics, with staleness markers for the series that only the state before had.
pub(super) fn metric_rows(tick: Tick<'_>, [before, state]: [&State; 2]) -> Vec<RowBatch> {
    let mut samples = Samples::default();
    let mut ended: BTreeSet<_> = before.active().flat_map(series).map(|(name, _)| name).collect();
    for (name, value) in state.active().flat_map(series) {
        ended.remove(&name);
        samples.add(name.0, name.1, once((tick.time_ns, Some(value))));
    }
    for (metric, tags) in ended {
        samples.add(metric, tags, once((tick.time_ns, None)));
    }
    samples.into_batches()
}

pub(super) async fn write(session: &Arc<Session>, batches: &[RowBatch]) -> Result<()> {
    let written = session.write_batches(batches).await?;
    written.refused.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
}

fn series(instance: &Instance) -> [(SeriesName, f64); 2] {
    let tags = || instance.labels.iter().map(|(name, value)| (tag_of(name.clone()), value.clone()));
    let phase = (ALERT_STATE.to_owned(), instance.phase().name().to_owned());
    [
        (("ALERTS", tags().chain([phase]).collect()), 1.0),
        (("ALERTS_FOR_STATE", tags().collect()), (instance.active_ns / SECOND_NS) as f64),
    ]
}
