//! Reading PostgreSQL and TimescaleDB.

pub(crate) mod catalog;
pub(crate) mod chunks;
pub(crate) mod client;
mod definitions;
mod objects;
pub(crate) mod pgoutput;
pub(crate) mod revision;
mod roles;
pub(crate) mod timescale;
pub(crate) mod transaction;

use std::time::Duration;

use postgres_protocol::escape::escape_literal;
use values::error::Result;

use self::client::{Client, malformed};
use self::pgoutput::Lsn;
use crate::endpoint::{LOGIN_TIMEOUT, within};

pub(crate) const BEGIN: &str = "BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ";
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const LOG_END: &str = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END";

/// Returns the position up to which the log can be streamed.
pub(crate) async fn log_end(client: &mut Client) -> Result<Lsn> {
    Lsn::parse(&within(LOGIN_TIMEOUT, client.value(LOG_END)).await??.ok_or_else(malformed)?)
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

fn oid_array(oids: &[u32]) -> String {
    let oids: Vec<_> = oids.iter().map(u32::to_string).collect();
    format!("'{{{}}}'::pg_catalog.oid[]", oids.join(","))
}

fn name_array(names: &[String]) -> String {
    let names: Vec<_> = names.iter().map(|name| escape_literal(name)).collect();
    format!("ARRAY[{}]::name[]", names.join(", "))
}
