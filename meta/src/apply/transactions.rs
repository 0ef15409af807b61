//! DDL that a transaction defers to its commit: reserved ids, guards, and the private copy of the catalog.

use model::{BucketId, DatabaseId, ErrorKind, TableId, TimeRange};

use super::{Changes, apply, dispatch, nested};
use crate::catalog::Catalog;
use crate::command::{Command, Reply};
use crate::error::{Error, Result};

impl Catalog {
    /// Returns a private copy with a command applied. It keeps this catalog's version.
    ///
    /// # Errors
    /// The command is refused.
    pub fn with(&self, command: &Command) -> Result<Self> {
        let (changes, _) = apply(self, command.clone())?;
        let mut copy = self.clone();
        changes.iter().for_each(|change| copy.absorb(change));
        Ok(copy)
    }
}

pub(super) fn reserve_table(changes: &mut Changes) -> Reply {
    changes.counters.table += 1;
    Reply::Table(TableId(changes.counters.table))
}

pub(super) fn create_with_id(
    catalog: &Catalog,
    id: TableId,
    create: Command,
    changes: &mut Changes,
) -> Result<()> {
    if !matches!(create, Command::CreateTable { .. } | Command::CreateView { .. }) {
        return Err(nested());
    }
    let last = changes.counters.table;
    if !(1..=last).contains(&id.0) || catalog.table_by_id(id).is_some() {
        return Err(Error::refused(ErrorKind::Conflict, format!("table id {id} is not reserved")));
    }
    // Both commands take the id after the counter.
    changes.counters.table = id.0 - 1;
    dispatch(catalog, create, changes)?;
    changes.counters.table = last;
    Ok(())
}

pub(super) fn expect_table(catalog: &Catalog, id: TableId, version: u32) -> Result<()> {
    let message = match catalog.table_by_id(id) {
        Some(table) if table.version == version => return Ok(()),
        Some(table) => format!("table \"{}\" was changed by another session", table.name),
        None => format!("table {id} was dropped by another session"),
    };
    Err(Error::refused(ErrorKind::Conflict, message))
}

pub(super) fn expect_buckets(
    catalog: &Catalog,
    database: DatabaseId,
    newest: Option<BucketId>,
) -> Result<()> {
    if catalog.buckets(database, TimeRange::ALL).iter().all(|bucket| Some(bucket.id) <= newest) {
        return Ok(());
    }
    Err(Error::refused(ErrorKind::Conflict, "another session has written to a new bucket"))
}
