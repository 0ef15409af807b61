//! Stores a body of changes exactly once: its rows, its rejects and its position are one transaction,
//! which requires that the sender's row has the serial before the body's.

mod apply;
mod copies;
mod origins;
pub(crate) mod senders;
mod tables;
mod tracking;
mod types;

use std::sync::Arc;

use bytes::BytesMut;
use datafusion::arrow::array::RecordBatch;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use feeds::definition::Subscription;
use futures::FutureExt;
use futures::future::BoxFuture;
use model::sqlstate;
use runtime::access::{Need, Object};
use runtime::database::threads::{beside_the_network, caught};
use session::Session;
use sql::fragment::Fragment;
use statements::received::{SETTINGS, attempt, run};
use values::error::{Error, Result};

use self::apply::Destination;
use self::copies::CopyGuard;
use self::origins::Origins;
use self::tracking::TableHistory;
use crate::body::{Body, Receipt, Step, TableChanges};
use crate::rejects::{self, Reject};
use crate::texts::Texts;

/// Into how many parts rows are split after a refusal.
const PARTS: usize = 16;
/// So many rejects are stored at a time.
const REJECTS_MAX: usize = 4_096;
const TABLE_SAVEPOINT: &str = "table";
const STEP_SAVEPOINT: &str = "step";

/// Stores a body in the session's database, unless it is out of turn. Returns the answer in JSON.
pub fn receive<'a>(
    session: &'a Arc<Session>,
    bytes: &'a [u8],
) -> BoxFuture<'a, Result<serde_json::Value>> {
    Box::pin(async move {
        let outcome = caught(accept(session, bytes).boxed()).await;
        session.roll_back().await;
        session.take_notices();
        outcome.map(|receipt| serde_json::json!(receipt))
    })
}

async fn accept(session: &Arc<Session>, bytes: &[u8]) -> Result<Receipt> {
    let database = session.user_database(&session.database_name())?;
    session.check(Need::Define(Object::database(database.id)))?;
    SETTINGS.iter().try_for_each(|(name, value)| session.set(name, Some(value)))?;
    let memory = MemoryConsumer::new("changes").register(&session.runtime().memory_pool);
    let mut body = beside_the_network(|| Body::decode(bytes, &memory))?;
    refuse_circle(session, &database, &body.sender.chain)?;
    let stored = senders::enter(session, &body.sender).await?;
    if Some(body.receipt.serial) != stored.serial.checked_add(1) {
        return Ok(stored);
    }
    let Origins { reports: warnings, stored_count, narrowed, .. } =
        prepare(session, &database, &body.sender.name, &mut body.tables, &memory).boxed().await?;
    let mut rejects_count = stored_count + warnings.len() as u64;
    let _locks = session.lock_for_writing(database.id, table_names(&body)).await?;
    let (mut tables, mut deletes) = (Vec::new(), Vec::new());
    for (at, TableChanges { shape, steps }) in body.tables.iter().enumerate() {
        // The steps of an ordinary table have different keys, so foreign keys may choose their order.
        let are_apart = shape.time().is_none() && steps.iter().all(|step| step.rows().is_some());
        for steps in steps.chunks(if are_apart { 1 } else { usize::MAX }) {
            // A delete must not cascade to the rows that this body gives another parent.
            let waits = are_apart
                && matches!(steps, [Step::Delete(_)])
                && body.tables[at + 1..].iter().all(|later| later.shape.name != shape.name);
            let list = if waits { &mut deletes } else { &mut tables };
            list.push((Destination::find(session, &database, shape)?, steps));
        }
    }
    run(session, Fragment::sql("BEGIN")).await?;
    session.start_holding()?;
    // At COMMIT nobody could tell which row has violated one.
    run(session, Fragment::sql("SET CONSTRAINTS ALL IMMEDIATE")).await?;
    tracking::outdate_stored(session, &body.tables, &narrowed).boxed().await?;
    let mut tables = apply_whole(session, tables).boxed().await?;
    tables.extend(deletes);
    let mut refused = apply_whole(session, tables).boxed().await?;
    // Back in the body's order, a delete frees unique values for the writes after it.
    refused.sort_by_cached_key(|(destination, steps)| {
        let at = body.tables.iter().position(|one| std::ptr::eq(&one.shape, destination.sent));
        (at, !matches!(steps, [Step::Delete(_)]))
    });
    for (destination, steps) in refused {
        rejects_count += apply_parts(&destination, steps, &body).boxed().await?;
    }
    rejects::store(session, &body.sender.name, warnings).boxed().await?;
    senders::advance(session, &body, rejects_count).await?;
    run(session, Fragment::sql("COMMIT")).await?;
    Ok(Receipt { rejects: stored.rejects + rejects_count, ..body.receipt })
}

fn table_names(body: &Body) -> Vec<&str> {
    body.tables.iter().map(|changes| changes.shape.name.as_str()).collect()
}

/// Makes a body and the tables here fit each other.
async fn prepare<'a>(
    session: &'a Arc<Session>,
    database: &Arc<meta::Database>,
    sender: &'a str,
    tables: &mut Vec<TableChanges>,
    memory: &MemoryReservation,
) -> Result<Origins<'a>> {
    // Senders up to version 0.4.0 send these, which would make the alerts of this server fire.
    tables.retain(|changes| changes.shape.name != meta::TableRole::ALERT_STATES);
    let mut origins = Origins::load(session, sender, tables).boxed().await?;
    for mut changes in std::mem::take(tables) {
        origins.prepare(database, &mut changes, tables).boxed().await?;
        let TableChanges { shape, mut steps } = changes;
        let destination = Destination::find(session, database, &shape)?;
        let mut guard = CopyGuard { destination, origins: &mut origins, memory };
        if tables.iter().all(|earlier| earlier.shape.name != shape.name) {
            guard.spare_rewritten(&mut steps).boxed().await?;
        }
        let steps = guard.resolve(steps).boxed().await?;
        tables.push(TableChanges { shape, steps });
    }
    Ok(origins)
}

fn refuse_circle(session: &Session, database: &meta::Database, chain: &[u64]) -> Result<()> {
    let catalog = session.catalog();
    let mut own = catalog
        .subscriptions()
        .map(|one| &one.definition)
        .filter(|one| one.database == Some(database.id));
    own.find(|one| Subscription::of(one).is_ok_and(|it| chain.contains(&it.id))).map_or(Ok(()), |found| {
        let message = format!("the changes would go in a circle: subscription \"{}\" of \"{}\" feeds their sender", found.name, database.name);
        Err(Error::new(sqlstate::INVALID_OBJECT_DEFINITION, message).hint("drop one of the subscriptions"))
    })
}

/// Applies the tables that take all their changes, and returns the others. Those are tried again while
/// any table succeeds, because it may be the parent of their foreign key.
async fn apply_whole<'a>(
    session: &Session,
    mut tables: Vec<(Destination<'a>, &'a [Step])>,
) -> Result<Vec<(Destination<'a>, &'a [Step])>> {
    loop {
        let count = tables.len();
        for (destination, steps) in std::mem::take(&mut tables) {
            let waits = tables.iter().any(|(earlier, _)| {
                earlier.sent.name == destination.sent.name
                    && !std::ptr::eq(earlier.sent, destination.sent)
            });
            if waits || attempt(session, TABLE_SAVEPOINT, destination.apply(steps)).await?.is_some()
            {
                tables.push((destination, steps));
            }
        }
        if tables.len() == count {
            return Ok(tables);
        }
    }
}

/// Applies smaller and smaller parts, down to the rows that are refused. Returns their number.
async fn apply_parts(destination: &Destination<'_>, steps: &[Step], body: &Body) -> Result<u64> {
    let (session, mut count, mut rejects) = (destination.session, 0, Vec::new());
    let (sender, history) =
        (&body.sender.name, TableHistory::of(session, &body.tables, &destination.sent.name));
    let first = steps.first().map_or(0, |step| history.index_of(step));
    let mut left: Vec<_> =
        steps.iter().enumerate().rev().map(|(at, step)| ((first + at, 0), step.clone())).collect();
    while let Some(((index, row), step)) = left.pop() {
        tokio::task::coop::consume_budget().await;
        let Some(error) =
            attempt(session, STEP_SAVEPOINT, destination.apply(std::slice::from_ref(&step)))
                .await?
        else {
            continue;
        };
        if let Some(rows @ 2..) = step.rows().map(RecordBatch::num_rows) {
            let len = rows.div_ceil(PARTS);
            for start in (0..rows).step_by(len).rev() {
                let part =
                    step.clone().try_map(|batch| Ok(batch.slice(start, len.min(rows - start))))?;
                left.push(((index, row + start), part));
            }
            continue;
        }
        let (place, tracking) = history.track((index, row))?;
        let reject = Reject::new(destination.sent.name.clone(), error, as_json(step)?.into());
        rejects.push(Reject { place, tracking, ..reject });
        count += 1;
        if rejects.len() >= REJECTS_MAX {
            rejects::store(session, sender, std::mem::take(&mut rejects)).await?;
        }
    }
    rejects::store(session, sender, rejects).await.map(|()| count)
}

fn as_json(step: Step) -> Result<String> {
    let step = step.try_map(|row| {
        let mut text = BytesMut::new();
        Texts::of(&row)?.put_json(0, &mut text)?;
        serde_json::from_slice::<serde_json::Value>(&text).map_err(Error::internal)
    })?;
    Ok(serde_json::json!(step).to_string())
}
