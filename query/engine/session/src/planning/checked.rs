//! Queries whose rows COMMIT checks: those with FOR UPDATE, and all of a serializable transaction.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use execution::table::context::ScanObserver;
use futures::future::BoxFuture;
use futures::{TryStreamExt, stream};
use meta::{Catalog, Privileges};
use model::{TableSchema, sqlstate};
use ordinary_tables::read::Locker;
use runtime::access::{Identity, Need, Object, check};
use runtime::database::row_locks::LockedRows;
use sql::locking::{LockingClause, Strength, locked_relations, locks_rows, whole_rows};
use sql::statement::Statement;
use values::error::Result;

use crate::planning::unchecked_query;
use crate::state::Session;
use crate::state::transaction::checks::{Expected, Reading};

/// Later queries of a serializable transaction are not kept: any write to their tables is a conflict.
const REPEATABLE_MAX: usize = 10_000;
/// The most rows of a page for which a user waits who may not lock them.
const AWAITED_ROWS_MAX: usize = 64;

/// While it lives, scans of ordinary tables lock their rows.
struct Locking<'a>(&'a Session);

impl<'a> Locking<'a> {
    fn begin(session: &'a Session, locker: Locker) -> Self {
        session.transaction.lock().locker = Some(locker);
        Self(session)
    }
}

impl Drop for Locking<'_> {
    fn drop(&mut self) {
        self.0.transaction.lock().locker = None;
    }
}

/// Returns what locks the rows of a query that ends with a locking clause.
fn locker_of(session: &Session, query: &Statement) -> Option<Locker> {
    let clause = LockingClause::of_query(query)?;
    // COMMIT compares whole rows, so no update may pass.
    let strength = clause.strength.max(Strength::Share);
    let options = session.clause_locking(LockingClause { strength, ..clause });
    let (rows, catalog, who) =
        (Arc::clone(&session.actor.rows), session.catalog(), session.identity());
    Some(Locker(Arc::new(move |table, keys| {
        let (rows, may_hold) = (Arc::clone(&rows), may_hold_rows(&catalog, who, table));
        Box::pin(async move {
            if may_hold {
                return rows.lock(LockedRows::Keys(&keys), options, &|| {}).await.map(drop);
            }
            // It waits for the writers of each row, but no writer waits for it.
            for key in keys.chunks(1).take(AWAITED_ROWS_MAX) {
                let count = rows.count();
                rows.lock(LockedRows::Keys(key), options, &|| {}).await?;
                rows.unlock_after(count);
            }
            Ok(())
        })
    })))
}

/// Returns whether a user's locks on the rows of a table may hold up its writers.
pub(super) fn may_hold_rows(catalog: &Catalog, who: Identity, table: &TableSchema) -> bool {
    check(catalog, who, Need::Columns(Object::table(table.database, table.id), Privileges::UPDATE))
        .is_ok()
}

/// Refuses a locking clause for a relation that the user may not write.
pub(super) fn check_may_lock(session: &Session, query: &Statement) -> Result<()> {
    for name in locked_relations(query) {
        let view = session.view_named(&name).map(|view| Object::table(view.database, view.id));
        let table = || session.relation_named(&name).map(|one| Object::table(one.database, one.id));
        view.or_else(table)
            .map_or(Ok(()), |object| session.check(Need::Columns(object, Privileges::UPDATE)))?;
    }
    Ok(())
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
        session.take_snapshot().await?;
        if is_part_of_check || query.is_explain() || !(is_strict || locks) {
            return unchecked_query(session, query, params).await;
        }
        // A transaction that cannot write has nothing for COMMIT to check.
        let has_snapshot = session
            .transaction
            .lock()
            .snapshot
            .as_ref()
            .is_some_and(|view| view.is_of_transaction());
        if has_snapshot && !locks && session.settings.lock().is_read_only() {
            return unchecked_query(session, query, params).await;
        }
        let is_full = session.transaction.lock().checks.all.len() >= REPEATABLE_MAX;
        if !locks && (is_full || sql::timescale_functions::is_called_in(query)) {
            let log = Arc::clone(&session.transaction.lock().checks.unrepeatable);
            let _reading = Reading::begin(session).logging_to(log as Arc<dyn ScanObserver>);
            return unchecked_query(session, query, params).await;
        }
        locked_and_noted(session, query, params).await
    })
}

fn locked_and_noted<'a>(
    session: &'a Arc<Session>,
    query: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
    Box::pin(async move {
        let is_strict = session.settings.lock().is_serializable();
        let rows = {
            let _locking = locker_of(session, query).map(|locker| Locking::begin(session, locker));
            noted(session, (query, params), is_strict).await?
        };
        // A lock protects all columns: the client may read the others with its next query.
        if let Some(whole) = whole_rows(query) {
            match noted(session, (&whole, params), is_strict).await {
                Ok(mut whole) => while whole.try_next().await?.is_some() {},
                // It has grants on only some columns, and can read no others later.
                Err(error) if error.sqlstate == sqlstate::INSUFFICIENT_PRIVILEGE => {}
                Err(error) => return Err(error),
            }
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
