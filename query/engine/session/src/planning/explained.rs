//! The last lines of EXPLAIN ANALYZE: how long planning took, whether the query alone is spared that, and how long
//! the run read before its operators started.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use datafusion::arrow::array::{AsArray, StringArray};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::common::format::ExplainFormat;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::parser::{ExplainStatement, Statement};
use execution::table::early_reads::EarlyReads;
use futures::StreamExt;
use tokio::time::Instant;

use crate::planning::plan_cache::PlanLookup;
use crate::state::Session;

pub(super) struct Planning {
    is_cached: bool,
    began: Instant,
    early_reads: Arc<EarlyReads>,
    /// The time until the operators started, and that of the early reads within it.
    took: OnceLock<(Duration, Duration)>,
}

impl Planning {
    /// Returns `None` unless the statement is an EXPLAIN ANALYZE in plain text.
    pub(super) fn begin(
        session: &Session,
        query: &Statement,
        params: &[ScalarValue],
    ) -> Option<Self> {
        let Statement::Explain(ExplainStatement { options, statement }) = query else {
            return None;
        };
        (options.analyze && matches!(options.format, None | Some(ExplainFormat::Indent))).then(
            || Self {
                is_cached: PlanLookup::new(session, &statement.as_ref().clone().into(), params)
                    .is_some_and(|lookup| lookup.has_plan()),
                began: Instant::now(),
                early_reads: EarlyReads::of_explain(true),
                took: OnceLock::new(),
            },
        )
    }

    pub(super) fn early_reads(&self) -> Arc<EarlyReads> {
        Arc::clone(&self.early_reads)
    }

    pub(super) fn end(&self) {
        self.took.get_or_init(|| (self.began.elapsed(), self.early_reads.time()));
    }

    /// Appends its lines to the plan in the first row.
    pub(super) fn added_to(self, rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let (all, reading) = self.took.get().copied().unwrap_or_default();
        let [planning, reading] =
            [all.saturating_sub(reading), reading].map(|time| time.as_secs_f64() * 1e3);
        let mut lines = format!(
            "Planning Time: {planning:.3} ms\nPlan Cached: {}\nLookup Time: {reading:.3} ms\n",
            self.is_cached
        );
        let schema = rows.schema();
        let rows = rows.map(move |batch| {
            let (schema, mut columns, _) = batch?.into_parts();
            let plans = columns[1].as_string::<i32>().iter();
            let plans: StringArray =
                plans.map(|plan| Some(plan?.to_owned() + &std::mem::take(&mut lines))).collect();
            columns[1] = Arc::new(plans);
            Ok(RecordBatch::try_new(schema, columns)?)
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, rows))
    }
}
