//! One run that brings the store of a view up to date. All its batches read the same snapshots.
//!
//! It first records the new positions, with the changed windows as pending. Each batch then replaces some of these.

use std::sync::Arc;
use std::time::Duration;

use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{LogicalPlan, Sort};
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::future::BoxFuture;
use model::TimeRange;
use tokio::time::Instant;
use values::error::Error;

use crate::aggregation::{column_at, filtered};
use crate::changes::{BOTTOM, Changes};
use crate::rows::{ViewRows, physical_plan};
use crate::scan::{Reading, rows_read};
use crate::store::Store;
use crate::store::write::Writer;

/// A batch that reads more rows is halved, if its halves read little twice.
const BATCH_ROWS: usize = 4 << 20;
/// A run begins no batch after this time, so that it does not pin old files for long.
const RUN_TIME_MAX: Duration = Duration::from_secs(60);

/// What a run has to do.
pub struct Refresh {
    rows: Arc<ViewRows>,
    store: Store,
    changes: Changes,
}

/// Some windows, and the plan that computes them in order.
struct Batch(TimeRange, Arc<dyn ExecutionPlan>);

impl Refresh {
    /// Finds what has changed at some times, and pins all that this needs. Other buckets may stay asleep.
    ///
    /// # Errors
    /// What the cluster says.
    pub fn plan(
        rows: Arc<ViewRows>,
        times: TimeRange,
        state: &SessionState,
    ) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            let make_state = || Ok(state.clone());
            let reading = Reading::of(state, &make_state)?;
            let (store, mut wanted) = (reading.store(&rows).await?, rows.above(BOTTOM, times));
            let is_own = store.head.fingerprint == rows.storable()?.0.fingerprint;
            rows.storable()?.0.table.keep_snapshots(&reading.options);
            // Each round reaches further buckets.
            loop {
                let changes = rows.changes(&store, wanted, &reading).await?;
                let is_partial = is_own && changes.sides.is_empty();
                let needed = if is_partial { changes.windows.hull() } else { TimeRange::ALL };
                if wanted.covers(&needed) {
                    return Ok(Self { rows, store, changes });
                }
                wanted = wanted.hull(&needed);
            }
        })
    }

    /// Stores the changed windows. Returns whether it had time for all.
    ///
    /// # Errors
    /// The first error of a batch. If that is one of the view's query, the other batches are stored all the same.
    pub fn run(self, state: &SessionState) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let (rows, began) = (Arc::clone(&self.rows), Instant::now());
            let (mut writer, mut failure) = (self.begin().await?, None);
            let layout = (&rows.schema, rows.storable()?.1.key);
            let mut open: Vec<_> = writer.store.head.pending.iter().rev().collect();
            while let Some(windows) = open.pop_if(|_| began.elapsed() < RUN_TIME_MAX) {
                let mut batch = Batch::of(&rows, windows, state).await?;
                while let Some([first, second]) = batch.halves(&rows, state).await? {
                    open.push(second.0);
                    batch = first;
                }
                let results = execute_stream(batch.1, state.task_ctx())?;
                match writer.replace(batch.0, results, layout).await.map_err(Error::from) {
                    Ok(()) => {}
                    Err(error) if error.is_transient() => return Err(error.into()),
                    Err(error) => {
                        failure.get_or_insert(error);
                        writer.reopen().await?;
                    }
                }
            }
            if let Some(error) = failure {
                return Err(error.into());
            }
            if writer.store.head.status.last_error.take().is_some() {
                writer.commit().await?;
            }
            Ok(open.is_empty())
        })
    }

    /// Records the changes as pending.
    async fn begin(self) -> Result<Writer> {
        let (Self { rows, store, changes }, mut is_new) = (self, false);
        let (definition, window) = rows.storable()?;
        let mut writer = Writer::new(store, definition.table.cluster());
        if writer.store.head.fingerprint != definition.fingerprint {
            writer.clear().await?;
            is_new = true;
        }
        if !is_new && changes.windows.is_empty() && changes.sides.is_empty() {
            return Ok(writer);
        }
        for (side, content) in &changes.sides {
            writer.put_side(*side, content)?;
        }
        let head = &mut writer.store.head;
        (head.fingerprint, head.width) = (definition.fingerprint, window.width);
        head.table = Some(definition.table.definition().id);
        (head.positions, head.pending) = (changes.positions, changes.windows);
        writer.commit().await?;
        Ok(writer)
    }
}

impl Batch {
    async fn of(rows: &ViewRows, windows: TimeRange, state: &SessionState) -> Result<Self> {
        let mut input = rows.computing(windows, &[], state).await?;
        let key = column_at(&input, rows.storable()?.1.key);
        if rows.aggregation.zoned_key.is_some() {
            input = filtered(input, key.clone().is_not_null())?;
        }
        let (input, expr) = (Arc::new(input), vec![key.sort(true, true)]);
        Ok(Self(
            windows,
            physical_plan(state, &LogicalPlan::Sort(Sort { expr, input, fetch: None })).await?,
        ))
    }

    /// Divides a large batch. One that stays large spills like any query.
    async fn halves(&self, rows: &ViewRows, state: &SessionState) -> Result<Option<[Self; 2]>> {
        let (TimeRange { min, max }, size, window) =
            (self.0, rows_read(&self.1), rows.storable()?.1);
        let starts = [min.midpoint(max), min].into_iter().filter(|_| size > BATCH_ROWS);
        let start = starts.filter_map(|at| window.after(at)).find(|start| *start <= max);
        let Some(start) = start else { return Ok(None) };
        let first = Self::of(rows, TimeRange { min, max: start - 1 }, state).await?;
        let second = Self::of(rows, TimeRange { min: start, max }, state).await?;
        Ok((rows_read(&first.1) + rows_read(&second.1) <= size + size / 3)
            .then_some([first, second]))
    }
}
