//! Runs a query that computes a batch only when it is asked for one.
//!
//! Other queries read ahead. The source of an INSERT must not, if it shares a sequence with the
//! defaults or with RETURNING, which are computed between its rows, or if its functions must see the
//! rows written so far.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::error::DataFusionError;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::parser::Statement;
use execution::cancellation::unless_stopped;
use futures::{TryStreamExt, stream};
use runtime::database::threads::run_inline_first;
use sql::tree::Tree;
use values::error::Result;

use crate::state::Session;

/// Plans a query, without the cache of plans, and returns its rows.
pub(super) async fn run(
    session: &Arc<Session>,
    query: &Tree<Statement>,
    params: &[ScalarValue],
) -> Result<SendableRecordBatchStream> {
    let threads = session.database().query_threads().clone();
    let (session, query, params) = (Arc::clone(session), query.clone(), params.to_vec());
    let start = async move { Box::pin(session.start_query(&query, params, None)).await };
    let rows = unless_stopped(run_inline_first(&threads, start).await?);
    let schema = rows.schema();
    let next = move |mut rows: SendableRecordBatchStream| {
        let threads = threads.clone();
        async move {
            let fetch = async move { Ok(rows.try_next().await?.map(|batch| (batch, rows))) };
            run_inline_first(&threads, fetch).await.map_err(DataFusionError::from)
        }
    };
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::try_unfold(rows, next))))
}
