//! Makes a commit depend on a range of a table's times, which no query of the transaction has read.

use execution::storage_error::storage_error;
use execution::table::context::{OpenedScan, ScanObserver};
use model::{TableSchema, TimeRange};
use values::error::Result;

use crate::state::Session;

/// Makes COMMIT fail if others write to some times of a table from now on.
///
/// # Errors
/// What storage says.
pub async fn watch(session: &Session, table: &TableSchema, times: TimeRange) -> Result<()> {
    let (database, table) = (table.database, table.id);
    let mark = session.database().cluster().mark(database, table).await.map_err(storage_error)?;
    let scan = OpenedScan { database, table, times, mark: Some(mark) };
    session.transaction.lock().checks.unrepeatable.opened(scan);
    Ok(())
}
