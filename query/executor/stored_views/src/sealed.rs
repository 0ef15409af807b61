//! Sealed states: what a materialized view keeps of the rows that have expired.
//!
//! A *piece* is the aggregation of some rows of one group. A query merges the sealed pieces with
//! those of the rows that exist. This module only reads: it returns changes as an [`Edit`].
//! Invariant: each row counts in one piece at most, and a row that counts in none is reported.
//!
//! `table` has the rows of `_sealed_VIEW`, `measures` the columns of a piece, and `layout` their
//! identity. `merge` and `from_states` answer queries. `spans` and `late` tell which rows count
//! already. `seal` adds pieces. `retention` removes them by
//! their windows, `deletion` by their keys, and `reloaded` where their rows have returned.
//! `edges` has what stays of removed readings.

mod deletion;
mod edges;
mod from_states;
mod late;
mod layout;
mod measures;
mod merge;
mod reloaded;
mod retention;
mod seal;
mod spans;
mod table;

use std::sync::Arc;

use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use execution::table::ReadOptions;
use futures::future::BoxFuture;
use model::TimeRange;
use values::error::Result;

pub use self::layout::Change;
pub use self::reloaded::Reload;
pub use self::seal::Expiring;
pub use self::table::{CREATE_TABLE, Edit, rejected_keys};

use self::measures::Measures;
use self::table::{Entry, Kind, Table};
use crate::changes::BOTTOM;
use crate::rows::{ViewRows, physical_plan};
use crate::window::Window;

/// The sealed states of a view, in the snapshot of one statement.
pub struct Sealed {
    rows: Arc<ViewRows>,
    measures: Measures,
    table: Arc<Table>,
}

impl Sealed {
    /// Reads the directory of the states. A view that has never sealed has an empty one.
    ///
    /// # Errors
    /// XX001 for a damaged table; what the cluster says.
    pub async fn open(rows: Arc<ViewRows>, state: &SessionState) -> Result<Self> {
        let history = rows.aggregation.history.as_ref().map(|history| &history.table);
        for table in rows.series_table().iter().chain(history) {
            table.keep_snapshots(&ReadOptions::of(state.config()));
        }
        let measures = Measures::of(&rows.aggregation.node, state)?;
        let table = Arc::new(Box::pin(Table::open(&rows, state)).await?);
        Ok(Self { rows, measures, table })
    }

    /// Returns a plan with the columns of the aggregation. It is right only for the wanted windows.
    pub(crate) fn exact_plan(
        rows: Arc<ViewRows>,
        wanted: TimeRange,
        state: &SessionState,
    ) -> BoxFuture<'_, Result<LogicalPlan>> {
        Box::pin(async move { Self::open(rows, state).await?.plan(wanted).await })
    }

    /// Returns the rows of the view's aggregation.
    pub fn rows(&self) -> &Arc<ViewRows> {
        &self.rows
    }

    /// Returns whether all aggregates can merge. Otherwise only whole windows are sealed.
    pub fn can_merge(&self) -> bool {
        self.measures.can_merge()
    }

    /// Returns the key that rounds the time.
    pub fn window(&self) -> Option<&Window> {
        self.rows.aggregation.window.as_ref()
    }

    /// Returns a range with the times of some windows in the series table, below any other views.
    pub fn table_times(&self, windows: TimeRange) -> TimeRange {
        self.rows.below(BOTTOM, windows)
    }

    /// Returns whether it has pieces of some windows, or may leave out rows of these.
    pub(crate) fn reaches(&self, windows: TimeRange) -> bool {
        !(self.blocks(windows).is_empty() && self.guard_entries(self.times_of(windows)).is_empty())
    }

    fn state(&self) -> &SessionState {
        &self.table.state
    }

    /// Returns a range with the windows of some times of its source.
    pub fn windows_of(&self, times: TimeRange) -> TimeRange {
        self.window().map_or(TimeRange::ALL, |window| window.keys_of(times))
    }

    /// Returns a range with the times of some windows in its source.
    pub fn times_of(&self, windows: TimeRange) -> TimeRange {
        self.window().map_or(TimeRange::ALL, |window| window.times_of(windows))
    }

    /// Returns the blocks that may have pieces of some windows.
    fn blocks(&self, windows: TimeRange) -> Vec<Entry> {
        self.table.select(&|entry| entry.kind == Kind::States && entry.windows.overlaps(&windows))
    }

    fn run(&self, plan: LogicalPlan) -> BoxFuture<'_, Result<SendableRecordBatchStream>> {
        Box::pin(async move {
            Ok(execute_stream(physical_plan(self.state(), &plan).await?, self.state().task_ctx())?)
        })
    }
}
