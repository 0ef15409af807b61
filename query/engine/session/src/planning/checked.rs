//! Queries whose rows COMMIT checks: those with FOR UPDATE, and all of a serializable transaction.

use std::sync::Arc;
use std::time::Duration;

use cluster::LockMode;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use execution::table::context::ScanObserver;
use futures::future::BoxFuture;
use futures::{TryStreamExt, stream};
use ordinary_tables::read::Locker;
use sql::locking::{Waiting, locks_rows, update_lock, whole_rows};
use sql::statement::Statement;
use values::error::Result;

use crate::planning::unchecked_query;
use crate::state::Session;
use crate::state::transaction::checks::{Expected, Reading};

/// Later queries of a serializable transaction are not kept: any write to their tables is a conflict.
const REPEATABLE_MAX: usize = 10_000;

/// While it lives, scans of ordinary tables lock their rows.
struct Locking<'a>(&'a Session);

impl<'a> Locking<'a> {
    fn begin(session: &'a Session, query: &Statement) -> Option<Self> {
        let limit = match update_lock(query)? {
            Waiting::Allowed => session.settings.lock().lock_timeout(),
            Waiting::Refused => Some(Duration::ZERO),
        };
        let owner = Arc::clone(&session.actor.owner);
        session.transaction.lock().locker = Some(Locker(Arc::new(move |keys| {
            let owner = Arc::clone(&owner);
            Box::pin(async move { owner.lock_rows(&keys, LockMode::Exclusive, limit, false).await })
        })));
        Some(Self(session))
    }
}

impl Drop for Locking<'_> {
    fn drop(&mut self) {
        self.0.transaction.lock().locker = None;
    }
}

/// Runs a query of a transaction, and notes its rows if COMMIT has to check them.
pub(super) fn query<'a>(
    session: &'a Arc<Session>,
    query: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
    Box::pin(async move {
        let (is_strict, locks) = (session.settings.lock().is_serializable(), locks_rows(query));
        let is_part_of_check = session.fixed_now_ns().is_some();
        if is_part_of_check || query.is_explain() || !(is_strict || locks) {
            return unchecked_query(session, query, params).await;
        }
        if !locks && session.transaction.lock().checks.all.len() >= REPEATABLE_MAX {
            let log = Arc::clone(&session.transaction.lock().checks.unrepeatable);
            let _reading = Reading::begin(session).logging_to(log as Arc<dyn ScanObserver>);
            return unchecked_query(session, query, params).await;
        }
        let rows = {
            let _locking = Locking::begin(session, query);
            noted(session, (query, params), is_strict).await?
        };
        // A lock protects all columns: the client may read the others with its next query.
        if let Some(whole) = whole_rows(query) {
            let mut whole = noted(session, (&whole, params), is_strict).await?;
            while whole.try_next().await?.is_some() {}
        }
        Ok(rows)
    })
}

/// Runs a query whose rows must still be there at COMMIT; if `is_strict`, no others may have come either.
pub async fn noted(
    session: &Arc<Session>,
    (query, params): (&Statement, &[ScalarValue]),
    is_strict: bool,
) -> Result<SendableRecordBatchStream> {
    let reading = Reading::begin(session);
    let rows = unchecked_query(session, query, params).await?;
    let check = reading.finish((query, params), Expected::Rows, Vec::new(), is_strict)?;
    let schema = rows.schema();
    let rows = stream::try_unfold((rows, check), |(mut rows, check)| async move {
        let Some(batch) = rows.try_next().await? else { return Ok(None) };
        check.note_rows(&batch)?;
        Ok(Some((batch, (rows, check))))
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)))
}
