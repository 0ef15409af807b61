//! Scans that a subquery or a function opens after their view has sealed more rows.
//!
//! A seal moves rows to the states. If the two are read on different sides of it, those rows count twice or not at all.
//! So such a scan reads both anew, unless its query has pinned them together.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use datafusion::common::{Result, ScalarValue};
use execution::storage_error::storage_error;
use execution::table::ReadOptions;
use execution::table::context::ScanContext;
use model::sqlstate;
use values::error::Error;

use super::{Reading, Request, ViewScanExec};
use crate::rows::ViewRows;

impl ViewRows {
    /// Returns whether a scan that was just opened may have read the states and the rows on different sides of a seal.
    pub(super) fn may_be_torn(&self, options: &ReadOptions) -> bool {
        let late = options.context.as_ref().filter(|context| context.view.is_confirmed());
        let Some((context, table)) = late.and_then(|late| Some((late, self.series_table()?)))
        else {
            return false;
        };
        let (then, now) = (context.view.catalog(), table.cluster().catalog());
        let is_pinned = context.view.has_whole(table.definition())
            || (self.sealed.is_some() && context.has_pinned_states.load(Ordering::Acquire));
        !is_pinned && then.sealed_edits_count(&self.view) != now.sealed_edits_count(&self.view)
    }
}

impl ViewScanExec {
    /// Opens a scan in a read view of its own.
    pub(super) async fn open_anew(
        request: Arc<Request>,
        reading: &Reading<'_>,
        values: &[ScalarValue],
    ) -> Result<Self> {
        let rows = &request.view;
        let both = rows.series_table().zip(reading.options.context.as_ref());
        let Some((table, earlier)) = both.filter(|_| rows.sealed.is_some()) else {
            // Its plan knows of no states.
            let message = format!(
                "the first rows of materialized view \"{}\" expired meanwhile: run the statement again",
                rows.view.name
            );
            return Err(Error::new(sqlstate::SERIALIZATION_FAILURE, message).into());
        };
        let context = Arc::new(ScanContext {
            view: table.cluster().read_view().into(),
            transaction: earlier.transaction.clone(),
            notices: earlier.notices.clone(),
            stored_rows: earlier.stored_rows,
            has_pinned_states: false.into(),
        });
        // The read view limits the attempts.
        loop {
            let options =
                ReadOptions { context: Some(Arc::clone(&context)), ..reading.options.clone() };
            let scans = Arc::new(reading.rows.renewed());
            let reading = Reading::new(reading.config, options, scans, reading.make_state);
            let scan = Self::open_once(Arc::clone(&request), &reading, values, None).await?;
            if context.view.confirm().await.map_err(storage_error)? {
                return Ok(scan);
            }
        }
    }
}
