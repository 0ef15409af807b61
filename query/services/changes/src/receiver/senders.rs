//! The table `cnosdb_senders`, which has the position of each subscription that feeds its database.
// FORMAT: docs/formats/feeds.md, v1

use std::collections::BTreeSet;
use std::sync::Arc;

use feeds::definition::SENDERS_TABLE;
use model::sqlstate;
use session::Session;
use sql::fragment::Fragment;
use values::error::{Error, Result};

use super::run;
use crate::body::{Body, Receipt, Sender, Step};

const CREATE: &str = "CREATE TABLE IF NOT EXISTS {0} (sender text PRIMARY KEY, serial bigint NOT NULL DEFAULT 0, \
    changes bigint NOT NULL DEFAULT 0, rejects bigint NOT NULL DEFAULT 0, committed_at timestamptz, \
    \"position\" text NOT NULL DEFAULT '', chain text NOT NULL) USING heap";

/// Returns the ids of all subscriptions whose changes have reached the session's database.
pub(crate) async fn upstream(session: &Arc<Session>) -> Result<BTreeSet<u64>> {
    if session.relation_named(&name(session)).is_none() {
        return Ok(BTreeSet::new());
    }
    let rows =
        run(session, Fragment::dotted(name(session)).clause("SELECT chain FROM {0}")).await?;
    Ok(rows
        .iter()
        .flatten()
        .flat_map(|chain| serde_json::from_str::<Vec<u64>>(chain).unwrap_or_default())
        .collect())
}

/// Returns the last receipt of a sender, and adds its row if it is new.
pub(super) async fn enter(session: &Arc<Session>, sender: &Sender) -> Result<Receipt> {
    if session.relation_named(&name(session)).is_none() {
        run(session, filled(session, sender, CREATE, &[])).await?;
    }
    let found = run(
        session,
        filled(
            session,
            sender,
            "SELECT serial, rejects, \"position\" FROM {0} WHERE sender = {1}",
            &[],
        ),
    )
    .await?;
    if let Some([serial, rejects, position]) = found.first().map(Vec::as_slice) {
        return Ok(Receipt {
            serial: serial.parse().map_err(Error::internal)?,
            position: position.clone(),
            rejects: rejects.parse().unwrap_or_default(),
        });
    }
    run(
        session,
        filled(
            session,
            sender,
            "INSERT INTO {0} (sender, chain) VALUES ({1}, {2}) ON CONFLICT DO NOTHING",
            &[],
        ),
    )
    .await?;
    Ok(Receipt::default())
}

/// Fails if another request has stored a body with this serial.
pub(super) async fn advance(session: &Arc<Session>, body: &Body, rejects_count: u64) -> Result<()> {
    let sql = "UPDATE {0} SET chain = {2}, serial = {3}, \"position\" = {4}, changes = changes + {5}, rejects = rejects + {6}, \
        committed_at = now() WHERE sender = {1} AND serial = {3} - 1 RETURNING serial";
    let count: usize = body
        .tables
        .iter()
        .flat_map(|table| &table.steps)
        .filter(|step| !matches!(step, Step::Displace(_)))
        .map(|step| step.rows().map_or(1, |rows| rows.num_rows()))
        .sum();
    let values = [
        Fragment::integer(body.receipt.serial),
        Fragment::text(&body.receipt.position),
        Fragment::integer(count as u64),
        Fragment::integer(rejects_count),
    ];
    if run(session, filled(session, &body.sender, sql, &values)).await?.is_empty() {
        return Err(Error::new(
            sqlstate::SERIALIZATION_FAILURE,
            "another request of this sender came first",
        ));
    }
    Ok(())
}

/// Fills in the table, the sender, its chain, and the values.
fn filled(
    session: &Session,
    sender: &Sender,
    template: &'static str,
    values: &[Fragment],
) -> Fragment {
    let own = [
        Fragment::dotted(name(session)),
        Fragment::text(&sender.name),
        Fragment::text(&serde_json::json!(sender.chain).to_string()),
    ];
    Fragment::fill(template, &own.iter().chain(values).collect::<Vec<_>>())
}

fn name(session: &Session) -> [String; 2] {
    [session.database_name(), SENDERS_TABLE.to_owned()]
}
