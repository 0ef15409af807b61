//! Changed windows as the plan cache sees them. Under steady writes each query computes the same ones.
//!
//! Invariant: two that have the same name have the same query.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use futures::future::BoxFuture;
use meta::View;
use model::TimeRange;

use super::{Reading, Request};
use crate::rows::ViewRows;
use crate::sealed::Sealed;

/// The plans that are cached for changed windows.
pub trait WindowPlans: Sync {
    /// Returns a plan whose scans are open and whose slots are filled, if one is at hand.
    fn plan<'a>(
        &'a self,
        changed: ChangedWindows<'a>,
    ) -> BoxFuture<'a, Option<Arc<dyn ExecutionPlan>>>;
}

/// A range of windows that the scan of a cached plan must compute.
pub struct ChangedWindows<'a> {
    request: &'a Request,
    windows: TimeRange,
    /// The version of the table of sealed states.
    sealed: u128,
}

impl<'a> ChangedWindows<'a> {
    /// Returns `None` if the sealed states have no version.
    pub(super) async fn of(
        request: &'a Request,
        windows: TimeRange,
        reading: &Reading<'_>,
    ) -> Result<Option<Self>> {
        let version = match &request.view.sealed {
            Some(rows) => rows.version(&reading.rows, reading.options.context.as_deref()).await?,
            None => Some(0),
        };
        Ok(version.map(|sealed| Self { request, windows, sealed }))
    }

    /// Returns their view.
    pub fn view(&self) -> &View {
        &self.request.view.view
    }

    /// Returns a name that is no SQL.
    pub fn name(&self) -> String {
        format!("{:x} {:x} {:?}", self.request.id, self.sealed, self.windows)
    }

    /// Returns their query, with the parameters of the scan, over a new analysis of the view. `None` if
    /// that differs from the scan's, or if sealed states have a part in them.
    ///
    /// # Errors
    /// What the cluster or the planner says.
    pub async fn query(
        &self,
        rows: Arc<ViewRows>,
        state: &SessionState,
    ) -> Result<Option<LogicalPlan>> {
        let Self { request, windows, .. } = *self;
        if rows.storable()?.0.fingerprint != request.view.storable()?.0.fingerprint
            || (rows.sealed.is_some()
                && Sealed::open(Arc::clone(&rows), state).await?.reaches(windows))
        {
            return Ok(None);
        }
        request.projected(rows.computing(windows, &request.filters, state).await?).map(Some)
    }
}
