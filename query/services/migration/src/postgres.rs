//! Reading PostgreSQL and TimescaleDB.

pub(crate) mod catalog;
pub(crate) mod client;
mod definitions;
pub(crate) mod pgoutput;
pub(crate) mod revision;

use std::time::Duration;

use model::sqlstate::SERIALIZATION_FAILURE;
use values::error::{Error, Result};
use values::quoting::name;

use self::client::Client;
use crate::endpoint::{LOGIN_TIMEOUT, within};
use crate::plan::Table;

pub(crate) const BEGIN: &str = "BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ";
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Keeps tables from being truncated or rewritten, after which a snapshot would find them empty.
pub(crate) async fn lock(client: &mut Client, tables: &[&Table]) -> Result<()> {
    for Table { oid, schema, name: table, .. } in tables {
        let table = format!("{}.{}", name(schema), name(table));
        // The snapshot has the old file of a table, and the function returns the present one.
        let query = format!(
            "LOCK TABLE {table} IN ACCESS SHARE MODE; SELECT 1 FROM pg_class \
             WHERE oid IN (SELECT {oid}::oid UNION SELECT inhrelid FROM pg_inherits WHERE inhparent = {oid}) \
             AND relkind = 'r' AND relfilenode IS DISTINCT FROM pg_relation_filenode(oid)"
        );
        if client.value(&query).await?.is_some() {
            let message = format!("table {table} was rewritten while the copy began");
            return Err(Error::new(SERIALIZATION_FAILURE, message).hint("run the copy again"));
        }
    }
    Ok(())
}

/// Waits until queries see a transaction. It is streamed earlier, above all if it waits for a standby.
pub(crate) async fn wait_until_visible(client: &mut Client, transaction_id: u32) -> Result<()> {
    let query = format!("SELECT 1 FROM pg_locks WHERE transactionid = '{transaction_id}'");
    let wait = async {
        while client.value(&query).await?.is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    within(LOGIN_TIMEOUT, wait).await?
}
