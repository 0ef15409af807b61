//! Keeps rows from being lost while a series table is replaced by a copy, or an undecided table
//! becomes an ordinary one.
//!
//! The transaction that drops the table has checked its rows under the change locks. Two kinds of writers escape that
//! check: those that make a new bucket before it commits, and those that reach the old table afterwards.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use meta::{AlterTable, Catalog, Command, ExpiryCommand};
use model::{ErrorKind, Points, TableId, TableSchema, TimeRange};
use tskv::{CommitStep, commit_step, rows_written};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::vnodes::HostedVnode;
use crate::rpc::Response;

/// How long a writer whose catalog is too old waits for the newest.
pub(crate) const CATALOG_TIMEOUT: Duration = Duration::from_secs(1);

/// The version that a writer names whose catalog is too old, and which cannot get a newer one.
// FORMAT: docs/formats/rpc.md, v1
pub(crate) const STALE_CATALOG: u64 = u64::MAX;

/// Returns commands that refuse a transaction if the database of such a table, or of one that comes to refuse
/// NULL, to have a column with a default or to hide rows, gets a bucket that `locked` has not.
pub(crate) fn bucket_guards(locked: &Catalog, ddl: &[Command]) -> Vec<Command> {
    let guard = |command: &Command| {
        let replaced = match command {
            Command::DropTable { table } => {
                // A key alone spares the check unless a copy takes the table's place.
                let is_copied = |one: &&Arc<TableSchema>| {
                    one.relation.is_some() || ddl.iter().any(|other| replaces(other, *table))
                };
                locked
                    .table_by_id(*table)
                    .filter(|one| one.is_series() && (one.keyless || is_copied(one)))
            }
            Command::AlterTable { table, change: AlterTable::Define(_) | AlterTable::Rules(_) } => {
                locked.table_by_id(*table).filter(|one| one.is_series())
            }
            Command::AlterTable { table, change: AlterTable::Add(new) }
                if new.default.is_some() =>
            {
                locked.table_by_id(*table)
            }
            Command::AlterTable {
                table,
                change: AlterTable::NotNull { column, not_null: true },
            } => {
                let takes_null =
                    |one: &&Arc<TableSchema>| one.column(column).is_some_and(|one| !one.not_null);
                locked.table_by_id(*table).filter(takes_null)
            }
            Command::Expiry(ExpiryCommand::Hide(table, _)) => locked.table_by_id(*table),
            Command::Expiry(ExpiryCommand::Drop(table, _)) => {
                locked.late_stamp(*table).and(locked.table_by_id(*table))
            }
            _ => None,
        };
        let database = replaced?.database;
        let newest = locked.buckets(database, TimeRange::ALL).iter().map(|bucket| bucket.id).max();
        Some(Command::ExpectBuckets { database, newest })
    };
    ddl.iter().filter_map(guard).collect()
}

fn replaces(command: &Command, table: TableId) -> bool {
    matches!(command, Command::CopyGrants { from, .. } if *from == table)
}

/// Returns the table of some rows, if it has lost one of their fields and got a newer column.
fn with_replaced_field<'a>(catalog: &'a Catalog, rows: &Points) -> Option<&'a TableSchema> {
    let table = catalog.table_by_id(rows.table)?;
    let ids = || table.columns.iter().map(|column| column.id);
    let newest = ids().max()?;
    let is_dropped = |id| id < newest && ids().all(|known| known != id);
    let written = || rows.fields.iter().map(|field| field.id);
    (written().any(is_dropped) && written().all(|id| id != newest)).then_some(table)
}

/// Returns whether a table is gone as a series table.
pub(crate) fn was_replaced(catalog: &Catalog, table: TableId) -> bool {
    catalog
        .table_by_id(table)
        .map_or_else(|| catalog.table_was_dropped(table), |one| !one.is_series())
}

impl Cluster {
    /// Returns whether the table of some rows can be replaced while they are written.
    pub(crate) fn is_replaceable(&self, table: TableId, keyless: bool) -> bool {
        keyless || self.meta.catalog().table_by_id(table).is_some_and(|one| one.relation.is_some())
    }

    /// Returns the answer to a proposal. It tells the writer whether its catalog may be too old.
    pub(crate) fn proposed<T>(&self, outcome: u8, index: u64) -> Response<T> {
        let catalog_version = self.committed_catalog.load(Ordering::Acquire);
        Response::Proposed { outcome, index, catalog_version, stamp: None }
    }

    pub(crate) fn note_answer<T>(&self, response: &Response<T>) {
        if let Response::Proposed { catalog_version, .. } = response {
            self.note_catalog_version(*catalog_version);
        }
    }

    pub(crate) fn note_catalog_version(&self, version: u64) {
        self.committed_catalog.fetch_max(version, Ordering::AcqRel);
    }

    /// Refuses rows of a table that was dropped after their writer's catalog, of version `checked`.
    /// A writer that cannot get the catalog has no table lock, so its columns are checked too.
    pub(crate) async fn refuse_dropped_tables(
        &self,
        hosted: &HostedVnode,
        command: &[u8],
        checked: Option<u64>,
    ) -> Result<()> {
        if checked == Some(STALE_CATALOG) {
            Box::pin(self.require_catalog_of(hosted)).await?;
        }
        let catalog = self.meta.catalog();
        // A prepared transaction may create its tables.
        if checked.is_none_or(|checked| (catalog.version()..STALE_CATALOG).contains(&checked))
            || commit_step(command) == Some(CommitStep::Prepare)
        {
            return Ok(());
        }
        let rows = rows_written(command).map_err(Error::internal)?;
        if checked == Some(STALE_CATALOG)
            && let Some(table) = rows.iter().find_map(|rows| with_replaced_field(&catalog, rows))
        {
            let message = format!(
                "a column of \"{}\" was replaced meanwhile: send the rows to another node",
                table.name
            );
            return Err(Error::of_kind(ErrorKind::Conflict, message));
        }
        match rows.iter().find(|rows| catalog.table_was_dropped(rows.table)) {
            None => Ok(()),
            Some(rows) => Err(Error::of_kind(
                ErrorKind::Conflict,
                format!("table {} was dropped meanwhile: send the rows again", rows.table),
            )),
        }
    }

    /// Fails if a vnode has applied a transaction whose catalog this node cannot get: it may have
    /// been a migration.
    async fn require_catalog_of(&self, hosted: &HostedVnode) -> Result<()> {
        let is_recent = self.meta.catalog().version() >= hosted.replica.vnode.catalog_version();
        if is_recent
            || tokio::time::timeout(CATALOG_TIMEOUT, self.meta.catch_up()).await.unwrap_or(false)
        {
            return Ok(());
        }
        let message = format!(
            "node {} has missed a change of the catalog and reaches no leader of it: send the rows to another node",
            self.config.node
        );
        Err(Error::of_kind(ErrorKind::Unavailable, message))
    }

    /// Fails a write that is applied if one of its replaceable tables is gone: the copy may lack its rows.
    pub(crate) async fn check_not_replaced(&self, tables: &[TableId]) -> Result<()> {
        if tables.is_empty() {
            return Ok(());
        }
        // The replacing transaction left its version in every replica set before this write was applied.
        let is_recent =
            self.meta.catalog().version() >= self.committed_catalog.load(Ordering::Acquire);
        let is_newest = is_recent
            || Box::pin(tokio::time::timeout(CATALOG_TIMEOUT, self.meta.catch_up()))
                .await
                .unwrap_or(false);
        let catalog = self.meta.catalog();
        match tables.iter().find(|table| !is_newest || was_replaced(&catalog, **table)) {
            None => Ok(()),
            Some(table) => Err(Error::Partial {
                parts: format!("table {table}"),
                first: "it may have been dropped, given a primary key or made ordinary meanwhile"
                    .to_owned(),
                kind: ErrorKind::Conflict,
                reason: model::Reason::Other,
            }),
        }
    }
}
