//! Stores the rows that a front end has decoded. A request that fires triggers runs users' code, so
//! it is supervised like a statement; any other is spared that.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::RowBatch;
use session::Session;
use session::write::lines::Written;
use values::error::Result;

use crate::supervision::Supervision;

/// Does [`Session::write_batches_to`] outside of a statement, by default in the session's database.
///
/// # Errors
/// As that; 57014 if a request with triggers is cancelled or out of time.
pub fn write_batches<'a>(
    session: &'a Arc<Session>,
    database: Option<Arc<meta::Database>>,
    batches: &'a [RowBatch],
) -> BoxFuture<'a, Result<Written>> {
    Box::pin(async move {
        let database =
            database.map_or_else(|| session.user_database(&session.database_name()), Ok)?;
        let catalog = session.catalog();
        let triggered = batches.iter().find(|batch| {
            let defined = catalog.table(database.id, &batch.table).and_then(|it| it.definition());
            defined.is_some_and(|table| !table.triggers.is_empty())
        });
        // A trigger may be created meanwhile.
        session.routines.interpreter.get_or_init(|| crate::functions::interpret);
        let work = session.write_batches_to(&database, batches);
        let Some(batch) = triggered else { return work.await };
        let text = format!("INSERT INTO {} …", values::quoting::name(&batch.table));
        let written = Supervision::begin(session, "INSERT", text)?.run(None, work).await;
        if written.is_err() {
            session.roll_back().await;
        }
        written
    })
}
