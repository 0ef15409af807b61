//! Scans that a subquery or a function opens after their view has sealed more rows.
//!
//! A seal moves rows to the states. If the two are read on different sides of it, those rows count twice or not at all.
//! So such a scan reads both anew, unless its query has pinned them together.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use datafusion::common::{Result, ScalarValue};
use execution::storage_error::storage_error;
use execution::table::context::ScanContext;
use execution::table::unsealed::first_seal;
use execution::table::{ReadOptions, TskvTable};
use meta::{Bucket, Catalog};
use model::TimeRange;

use super::{Reading, Request, ViewScanExec};
use crate::rows::ViewRows;

impl ViewRows {
    /// Returns whether this node knows already that a scan would be torn.
    pub(super) fn would_be_torn(&self, options: &ReadOptions) -> bool {
        self.late_read(options).is_some_and(|(context, table)| {
            self.is_torn_in(context, &table, &table.cluster().catalog())
        })
    }

    /// Returns whether a scan that was just opened may have read the states and the rows on different sides of a seal.
    pub(super) async fn may_be_torn(&self, options: &ReadOptions) -> bool {
        let Some((context, table)) = self.late_read(options) else { return false };
        let now = context.view.newest_catalog(table.cluster()).await;
        self.is_torn_in(context, &table, &now)
    }

    /// Returns the context and the table of a scan that opens while its statement runs, outside of a snapshot.
    fn late_read<'a>(&self, options: &'a ReadOptions) -> Option<(&'a ScanContext, TskvTable)> {
        let context = options.context.as_deref().filter(|context| context.view.is_confirmed())?;
        let table = self.series_table()?;
        (!context.view.has_database(table.definition().database)).then_some((context, table))
    }

    fn is_torn_in(&self, context: &ScanContext, table: &TskvTable, now: &Catalog) -> bool {
        let (then, database) = (context.view.catalog(), table.definition().database);
        if !now.has_sealed_since(&then, &self.view) {
            return false;
        }
        // A scan takes no rows from a downsampled bucket, even if it has pinned them.
        let was_downsampled = |old: &Arc<Bucket>| {
            old.thin.is_none() && now.bucket(old.id).is_some_and(|new| new.thin.is_some())
        };
        self.sealed.is_none()
            || !context.has_pinned_states.load(Ordering::Acquire)
            || then.buckets(database, TimeRange::ALL).iter().any(was_downsampled)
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
            return Err(first_seal(&rows.view).into());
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
                let (now, id) = (table.cluster().catalog(), table.definition().id);
                earlier.view.check_not_replaced(&now, id).map_err(storage_error)?;
                return Ok(scan);
            }
        }
    }
}
