//! The task that gives a kind to the *undecided* tables of 0.5.0 and earlier, also to restored ones.
//!
//! Such a table is a series table that was to become ordinary at its first INSERT without `time`. It
//! becomes ordinary if it declares no `time` and is empty. Any other stays a series table.
//!
//! Invariant: no row is lost. COMMIT fails if the table has got rows since it was read, and a write
//! that reaches it afterwards fails (`cluster::table_swap`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{AlterTable, Catalog, Command};
use model::ordinary::{ColumnType, OrdinaryColumn, OrdinaryTable, Relation};
use model::{ColumnId, TableSchema, TenantId};
use runtime::database::supervisor::{Attempt, Place, Task};
use session::Session;
use session::write::aggregates::views_over;
use session::write::ordinary::atomically;
use table_definitions::define::{RowsChange, Step};
use values::error::{Error, Result};

use crate::ddl::checked_rows::is_empty;
use crate::ddl::ordinary::apply_step;
use crate::ddl::replacement::outlives_rows;

/// The pause after a round, so that many changes of the catalog share the next one.
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// Does a round after each change of the catalog, for the tenants that have changed.
#[derive(Debug)]
pub struct KindTask;

impl Task for KindTask {
    fn key(&self) -> String {
        "undecided tables".to_owned()
    }

    fn place(&self) -> Place {
        Place::Leader
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        Box::pin(attempt.until_stopped(Box::pin(async move {
            let (mut catalogs, mut known) =
                (attempt.runtime.meta().watch(), Arc::<Catalog>::default());
            loop {
                catalogs.mark_unchanged();
                let (catalog, mut outcome) = (attempt.runtime.catalog(), Ok(()));
                for table in undecided_tables(&catalog, known.tenants_changed_in(&catalog)) {
                    let session = &Session::of_administrator(&attempt.runtime, table.database)?;
                    let work = || -> BoxFuture<'_, _> { Box::pin(decide(session, &table)) };
                    // One table that cannot be read must not hold up the others.
                    outcome = outcome.and(atomically(session, table.database, work).await);
                }
                outcome?;
                known = catalog;
                tokio::time::sleep(ROUND_PAUSE).await;
                catalogs.changed().await.map_err(Error::internal)?;
            }
        })))
    }
}

fn undecided_tables(catalog: &Catalog, tenants: BTreeSet<TenantId>) -> Vec<Arc<TableSchema>> {
    let databases = tenants.into_iter().flat_map(|tenant| catalog.databases(tenant));
    let tables = databases.flat_map(|database| catalog.relations(database.id));
    tables.filter(|table| table.declared().is_some()).cloned().collect()
}

/// Adds `time` as the last column, because the table may have had rows, and programs may name it.
fn with_time(mut table: OrdinaryTable) -> OrdinaryTable {
    table.columns.push(OrdinaryColumn {
        id: ColumnId(table.next_column),
        name: "time".to_owned(),
        column_type: ColumnType::WideTimestampTz,
        not_null: false,
        default: None,
        missing: None,
        domain: None,
        second_digits: None,
        collation: None,
    });
    table.next_column += 1;
    table
}

/// Gives a table its kind in the open transaction. It keeps its id, and so its grants.
async fn decide(session: &Arc<Session>, found: &TableSchema) -> Result<()> {
    let Some(table) = session.catalog().table_by_id(found.id).cloned() else { return Ok(()) };
    let Some(declared) = table.declared() else { return Ok(()) };
    let alter = |change| {
        let expect = Command::ExpectTable { table: table.id, version: table.version };
        vec![expect, Command::AlterTable { table: table.id, change }]
    };
    let may_be_ordinary = declared.column("time").is_none()
        && table.rules.is_empty()
        && !outlives_rows(session, &table)
        && views_over(session, table.id).is_empty();
    if may_be_ordinary && is_empty(session, &table).await? {
        let relation = Relation::Table(with_time(declared.clone()));
        let commands = alter(AlterTable::Define(Box::new(relation.clone())));
        let mut new = TableSchema { version: table.version + 1, ..TableSchema::clone(&table) };
        new.define(relation);
        let rows = Some(RowsChange::Keep(Vec::new()));
        return apply_step(
            session,
            Step { new: Some(new), rows, commands, ..Step::default() },
            &[],
        )
        .await;
    }
    // Only series tables have codecs, so the catalog forgets the declared columns when one is set.
    let Some(column) = table.columns.last() else { return Ok(()) };
    let (column, codec) = (column.name.clone(), column.codec);
    session.submit_all(alter(AlterTable::Codec { column, codec })).await
}
