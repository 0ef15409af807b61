//! Checks the rows of a transaction against the drops that only hide their chunks.

use meta::{Catalog, Command};

use crate::error::Result;
use crate::transaction::write_set::{RowChange, UncommittedChange};
use crate::write::stamps::{check_drops, check_stamp};

/// Refuses the writes of a transaction if a drop that they did not know would hide their rows.
pub(crate) fn check_stamps(
    catalog: &Catalog,
    changes: &[UncommittedChange],
    ddl: &[Command],
) -> Result<()> {
    for held in changes {
        let checked = match &held.change {
            RowChange::Write(rows) => check_stamp(catalog, rows),
            RowChange::Spilled(rows) => (rows.parts.iter()).try_for_each(|part| {
                check_drops(catalog, rows.table, || (rows.known_drop, part.times))
            }),
            _ => Ok(()),
        };
        let shows_chunks = |after: Catalog| {
            after.table_by_id(held.table()).is_some() && after.late_stamp(held.table()).is_none()
        };
        if checked.is_err() && !catalog.with(&Command::All(ddl.to_vec())).is_ok_and(shows_chunks) {
            return checked;
        }
    }
    Ok(())
}
