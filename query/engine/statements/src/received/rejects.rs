//! APPLY REJECTS: stores the rows of `cnosdb_changes_rejects` that their tables take now.
//!
//! Invariant: a reject leaves that table in the transaction that applies it. The receiver changes the
//! same row when it outdates the reject, so an old value never replaces a newer one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use feeds::definition::REJECTS_TABLE;
use futures::FutureExt;
use futures::future::BoxFuture;
use model::sqlstate;
use runtime::access::{Need, Object};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use session::Session;
use session::state::notice::Notice;
use session::state::transaction::TransactionState;
use session::write::state_rows::add_expired_rows;
use sql::fragment::Fragment;
use sql::statement::feeds::ApplyRejects;
use values::error::{Error, Result};

use super::{SETTINGS, VALUES_MAX, attempt, key_conditions, run, upsert};
use crate::output::Output;

/// The `tracking` of a reject of which nothing is left to apply. Its `place` is NULL.
pub const OUTDATED: &str = "outdated";
/// About so many rejects are one transaction.
const BATCH_ROWS: u32 = 1_024;
/// The tables are tried again while any row succeeds, because it may be the parent of another.
const PASSES_MAX: usize = 16;
/// A batch that conflicts with the receiver is tried so often.
const ATTEMPTS_MAX: usize = 8;
const SAVEPOINT: &str = "reject";

/// The column `tracking` of a reject that is still to be applied.
// FORMAT: docs/formats/feeds.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tracking {
    /// The values of the row's key that are not NULL, by the id of their column.
    pub key: BTreeMap<u32, String>,
    /// Those ids, by the names in the message.
    pub ids: BTreeMap<String, u32>,
    /// The hash by which a copy spares this key of an ordinary table.
    pub sent_hash: Option<u64>,
    /// The fields that no later change has written; `None` for a delete.
    pub fields: Option<BTreeSet<String>>,
    /// The other fields of the row.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub replaced: BTreeSet<String>,
}

#[derive(Deserialize)]
enum Message {
    Write(BTreeMap<String, Value>),
    Delete(BTreeMap<String, Value>),
}

/// A row that was taken out of the table of rejects.
struct Reject {
    /// `rejected_at`, `position`, `message`, `place` and `tracking`, to put it back.
    stored: Vec<String>,
    is_delete: bool,
    key_ids: BTreeMap<String, u32>,
    names: Vec<String>,
    values: Vec<Option<String>>,
}

/// The rejects of one table, either those that are tracked or the others.
struct Backlog<'a> {
    session: &'a Arc<Session>,
    table: &'a str,
    condition: Fragment,
    /// The column by which they are taken in batches.
    order: Fragment,
    /// Whether rows past the TTL go into the windows of the table.
    downsamples: bool,
}

/// Returns the name of the table of rejects in the session's database.
pub fn table_name(session: &Session) -> [String; 2] {
    [session.database_name(), REJECTS_TABLE.to_owned()]
}

/// Returns whether that table exists, and has the columns that track its rows.
pub fn is_tracked(session: &Session) -> bool {
    let table = session.relation_named(&table_name(session));
    table.is_some_and(|table| table.ordinary().is_some_and(|it| it.column("tracking").is_some()))
}

/// Adds these columns, unless it has them.
pub async fn start_tracking(session: &Arc<Session>) -> Result<()> {
    if !is_tracked(session) {
        on_rejects(
            session,
            "ALTER TABLE {0} ADD COLUMN place bigint, ADD COLUMN tracking text",
            &[],
        )
        .await?;
        on_rejects(session, "CREATE INDEX ON {0} (topic, place)", &[]).await?;
    }
    Ok(())
}

/// Returns the id of each column of a table in the session's database.
pub fn column_ids(session: &Session, table: &str) -> BTreeMap<String, u32> {
    let Some(table) = session.relation_named(&[session.database_name(), table.to_owned()]) else {
        return BTreeMap::new();
    };
    match table.definition() {
        Some(it) => it.columns.iter().map(|one| (one.name.clone(), one.id.0)).collect(),
        None => table.columns.iter().map(|one| (one.name.clone(), one.id.0)).collect(),
    }
}

/// Runs a statement in which `{0}` is the table of rejects, and the values follow.
pub async fn on_rejects(
    session: &Arc<Session>,
    template: &'static str,
    values: &[&Fragment],
) -> Result<Vec<Vec<String>>> {
    let table = Fragment::dotted(table_name(session));
    run(session, Fragment::fill(template, &[&[&table], values].concat())).await
}

/// Runs the statement, in a session of its own that has the settings of the receiver.
pub(crate) fn apply<'a>(
    client: &'a Arc<Session>,
    statement: &'a ApplyRejects,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        if client.transaction_state() == TransactionState::Explicit {
            let message = "APPLY REJECTS cannot run inside a transaction block";
            return Err(Error::new(sqlstate::ACTIVE_SQL_TRANSACTION, message)
                .hint("run it with autocommit on"));
        }
        let (catalog, database) = (client.catalog(), client.user_database(&statement.database)?);
        client.check(Need::Define(Object::database(database.id)))?;
        if let Some(table) =
            statement.table.as_ref().filter(|name| catalog.relation(database.id, name).is_none())
        {
            return Err(missing_table(table));
        }
        let owner =
            catalog.user_by_id(client.identity().user).zip(catalog.tenant_by_id(database.tenant));
        let (user, tenant) = owner.ok_or_else(|| Error::internal("the user was dropped"))?;
        let session = Arc::new(Session::of_owner(client.database(), user, tenant, &database.name)?);
        SETTINGS.iter().try_for_each(|(name, value)| session.set(name, Some(value)))?;
        if session.relation_named(&table_name(&session)).is_some() {
            let outcome = apply_all(&session, statement).boxed().await;
            session.roll_back().await;
            client.notice(outcome?);
        }
        Ok(Output::Done("APPLY REJECTS"))
    })
}

async fn apply_all(session: &Arc<Session>, statement: &ApplyRejects) -> Result<Notice> {
    start_tracking(session).await?;
    let chosen = statement
        .table
        .as_deref()
        .map_or(Fragment::sql("true"), |name| Fragment::text(name).clause("topic = {0}"));
    let tables =
        on_rejects(session, "SELECT DISTINCT topic FROM {0} WHERE {1} ORDER BY 1", &[&chosen])
            .await?
            .concat();
    let mut kinds = vec![(Fragment::sql("place IS NOT NULL"), "place")];
    if statement.is_forced {
        kinds.insert(0, (is_row().clause("tracking IS NULL AND {0}"), "rejected_at"));
    }
    let mut applied = 0;
    for _ in 0..PASSES_MAX {
        let before = applied;
        for table in &tables {
            for (kind, order) in &kinds {
                let condition =
                    Fragment::fill("topic = {0} AND {1}", &[&Fragment::text(table), kind]);
                applied += Backlog {
                    session,
                    table,
                    condition,
                    order: Fragment::name(order),
                    downsamples: statement.downsamples,
                }
                .apply()
                .boxed()
                .await?;
            }
        }
        if applied == before {
            break;
        }
    }
    let outdated = on_rejects(
        session,
        "DELETE FROM {0} WHERE {1} AND tracking = {2} RETURNING 1",
        &[&chosen, &Fragment::text(OUTDATED)],
    )
    .await?
    .len();
    let count =
        "SELECT count(*), count(*) - count(tracking) FROM {0} WHERE {1} AND sqlstate <> '01000'";
    let done = format!("rejects applied: {applied}; dropped as outdated: {outdated}");
    Ok(match on_rejects(session, count, &[&chosen]).await?.concat().as_slice() {
        [left, untracked] if left != "0" => {
            let advice = match untracked == "0" || statement.is_forced {
                true => String::new(),
                false => format!(
                    ", of which {untracked} may be outdated and were not tried without FORCE"
                ),
            };
            Notice::warning(
                sqlstate::WARNING,
                format!("{done}; left in {REJECTS_TABLE}: {left}{advice}"),
            )
        }
        _ => Notice::plain(done),
    })
}

impl Backlog<'_> {
    /// Returns how many were applied.
    async fn apply(&self) -> Result<usize> {
        let Self { session, condition, order, .. } = self;
        // Rejects that arrive meanwhile must not keep it going.
        let ends = "SELECT DISTINCT o FROM (SELECT {2} AS o, row_number() OVER (ORDER BY {2} DESC) AS n \
            FROM {0} WHERE {1} AND {2} IS NOT NULL) AS numbered WHERE n % {3} = 1 ORDER BY o";
        let ends =
            on_rejects(session, ends, &[condition, order, &Fragment::integer(BATCH_ROWS)]).await?;
        let (mut rest, mut applied) = (condition.clone(), 0);
        for end in ends.concat() {
            let end = Fragment::text(&end);
            let batch = Fragment::fill("{0} AND {1} <= {2}", &[&rest, order, &end]);
            let mut outcome = self.apply_batch(&batch).boxed().await;
            for _ in 1..ATTEMPTS_MAX {
                if outcome
                    .as_ref()
                    .is_err_and(|error| error.sqlstate == sqlstate::SERIALIZATION_FAILURE)
                {
                    session.roll_back().await;
                    outcome = self.apply_batch(&batch).boxed().await;
                }
            }
            applied += outcome?;
            rest = Fragment::fill("{0} AND {1} > {2}", &[condition, order, &end]);
        }
        Ok(applied)
    }

    async fn apply_batch(&self, condition: &Fragment) -> Result<usize> {
        let session = self.session;
        run(session, Fragment::sql("BEGIN")).await?;
        session.start_holding()?;
        run(session, Fragment::sql("SET CONSTRAINTS ALL IMMEDIATE")).await?;
        let take = "DELETE FROM {0} WHERE {1} RETURNING rejected_at, \"position\", message, place, tracking";
        let mut rejects: Vec<_> =
            on_rejects(session, take, &[condition]).await?.into_iter().map(Reject::read).collect();
        rejects.sort_by(|a, b| a.stored.first().cmp(&b.stored.first()));
        let alike = |a: &Reject, b: &Reject| {
            (a.is_delete, &a.names, &a.key_ids) == (b.is_delete, &b.names, &b.key_ids)
        };
        let (mut left, mut refused) = (rejects.chunk_by(alike).rev().collect::<Vec<_>>(), 0);
        while let Some(part) = left.pop() {
            match (attempt(session, SAVEPOINT, self.store(part).boxed()).await?, part) {
                (None, _) => {}
                (Some(error), [one]) => {
                    self.put_back(one, &error).await?;
                    refused += 1;
                }
                (Some(_), _) => left.extend(part.chunks(part.len().isqrt()).rev()),
            }
        }
        run(session, Fragment::sql("COMMIT")).await?;
        Ok(rejects.len() - refused)
    }

    /// Writes or deletes rows that have the same columns.
    async fn store(&self, rejects: &[Reject]) -> Result<()> {
        let (session, name) = (self.session, [self.session.database_name(), self.table.to_owned()]);
        let Some(first) = rejects.first().filter(|first| !first.names.is_empty()) else {
            return Err(Error::new(
                sqlstate::DATA_EXCEPTION,
                "the message is no whole row in JSON",
            ));
        };
        let Some(table) = session.relation_named(&name) else {
            return Err(Error::new(sqlstate::UNDEFINED_OBJECT, missing_table(self.table).message));
        };
        let present = first.present_names(&column_ids(session, self.table))?;
        let generated = |name: &str| table.definition()?.column(name)?.1.generated();
        let mut places: Vec<usize> = (0..first.names.len()).collect();
        places.retain(|at| first.is_delete || generated(&present[*at]).is_none());
        let names: Vec<_> = places.iter().map(|at| present[*at].clone()).collect();
        let name = Fragment::dotted(name);
        for part in rejects.chunks(VALUES_MAX.div_ceil(first.names.len())) {
            let row = |one: &Reject| places.iter().map(|at| one.values[*at].clone()).collect();
            let rows: Vec<Vec<_>> = part.iter().map(row).collect();
            if first.is_delete {
                for keys in key_conditions(&names, &rows) {
                    run(session, Fragment::fill("DELETE FROM {0} WHERE {1}", &[&name, &keys]))
                        .await?;
                }
            } else if !(self.downsamples
                && table.is_series()
                && add_expired_rows(session, &table, &names, &rows).boxed().await?)
            {
                run(session, upsert(&name, &table, &names, rows)).await?;
            }
        }
        Ok(())
    }

    async fn put_back(&self, reject: &Reject, error: &Error) -> Result<()> {
        let insert = "INSERT INTO {0} (rejected_at, \"position\", message, place, tracking, topic, sqlstate, error) VALUES ({1})";
        let reason = error.message.replace('\0', "");
        let texts =
            reject.stored.iter().map(String::as_str).chain([self.table, error.sqlstate, &reason]);
        let values = Fragment::join(
            ", ",
            texts.map(
                |text| if text.is_empty() { Fragment::sql("NULL") } else { Fragment::text(text) },
            ),
        );
        on_rejects(self.session, insert, &[&values]).await.map(drop)
    }
}

impl Reject {
    /// One whose message cannot be read has no columns.
    fn read(stored: Vec<String>) -> Self {
        let (hex, tracking) = (&stored[2], &stored[4]);
        let bytes = (2..hex.len())
            .step_by(2)
            .map_while(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok());
        let (is_delete, mut row) = match serde_json::from_slice(&bytes.collect::<Vec<_>>()) {
            Ok(Message::Write(row)) => (false, row),
            Ok(Message::Delete(key)) => (true, key),
            Err(_) => (false, BTreeMap::new()),
        };
        let mut key_ids = BTreeMap::new();
        if let Ok(Tracking { replaced, ids, .. }) = serde_json::from_str(tracking) {
            key_ids = ids;
            row.retain(|name, _| !replaced.contains(name));
        }
        let text = |value| match value {
            Value::Null => None,
            Value::String(text) => Some(text),
            other => Some(other.to_string()),
        };
        let (names, values) = row.into_iter().map(|(name, value)| (name, text(value))).unzip();
        Self { stored, is_delete, key_ids, names, values }
    }

    /// Returns what its columns are called now. Those of the key may have been renamed.
    fn present_names(&self, ids: &BTreeMap<String, u32>) -> Result<Vec<String>> {
        let present = |name: &String| {
            let Some(id) = self.key_ids.get(name) else { return Ok(name.clone()) };
            let found = ids.iter().find(|(_, other)| *other == id).map(|(now, _)| now.clone());
            found.filter(|now| now == name || !ids.contains_key(name)).ok_or_else(|| {
            let message = format!("column \"{name}\" was replaced, so the reject may be outdated: set its place and tracking to NULL, and use FORCE");
            Error::new(sqlstate::UNDEFINED_COLUMN, message)
        })
        };
        self.names.iter().map(present).collect()
    }
}

/// Tells the rows of another CnosDB from warnings, lines, and deletes of ranges.
fn is_row() -> Fragment {
    let starts = ["{\"Write\":", "{\"Delete\""].map(Fragment::text);
    Fragment::join(", ", starts)
        .clause("sqlstate <> '01000' AND substr(encode(message, 'escape'), 1, 9) IN ({0})")
}

fn missing_table(name: &str) -> Error {
    Error::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
}
