//! CREATE, ALTER and DROP SUBSCRIPTION with DESTINATIONS.
//!
//! The catalog changes first, then the readers. If a node dies between the two, the runner creates
//! the readers that are missing, and drops those that are left over.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use execution::storage_error::storage_error;
use meta::{
    Command, Database, NewReader, ReaderUpdate, Schedule, ScheduleDefinition, ScheduleKind,
};
use model::{DatabaseId, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use session::state::notice::Notice;
use sql::fragment::Fragment;
use sql::statement::feeds::{SubscriptionAction, SubscriptionClauses};
use values::error::{Error, Result};

use crate::definition::{Route, Subscription};
use crate::listing::skipped_tables;
use crate::position::{CopyReason, Note, Position};
use crate::{duplicate, invalid, log, missing, skip};

const KIND: &str = "subscription";
const DESTINATIONS_MAX: usize = 16;

pub(crate) async fn define(
    session: &Arc<Session>,
    name: &str,
    database: &str,
    action: &SubscriptionAction,
) -> Result<()> {
    let database = session.user_database(database)?;
    session.check(Need::Define(Object::database(database.id)))?;
    if session.is_in_block() {
        let message =
            "a subscription cannot be created, altered or dropped inside a transaction block";
        return Err(
            Error::new(sqlstate::ACTIVE_SQL_TRANSACTION, message).hint("run it with autocommit on")
        );
    }
    let old = session
        .catalog()
        .schedule(database.tenant, Some(database.id), ScheduleKind::Subscription, name)
        .cloned();
    match (action, old) {
        (SubscriptionAction::Create { clauses, .. }, None) => {
            let empty = Subscription {
                id: RandomState::new().hash_one(session.now_ns()),
                skips_histories: true,
                ..Subscription::default()
            };
            let new = with_clauses(empty, clauses);
            let owner = session.new_owner()?;
            let record = ScheduleDefinition { owner, ..record_of(session, name, &database, &new) };
            check(session, &database, &record).await?;
            replace(session, None, Some(&record)).await?;
        }
        (SubscriptionAction::Create { if_not_exists: true, .. }, _) => {
            skip(session, &duplicate(KIND, name))
        }
        (SubscriptionAction::Create { .. }, _) => return Err(duplicate(KIND, name)),
        (SubscriptionAction::Drop { if_exists: true }, None) => skip(session, &missing(KIND, name)),
        (_, None) => return Err(missing(KIND, name)),
        (SubscriptionAction::Drop { .. }, Some(old)) => {
            replace(session, Some(&old.definition), None).await?
        }
        (_, Some(old)) => Box::pin(alter(session, &database, &old, action)).await?,
    }
    Ok(())
}

async fn alter(
    session: &Session,
    database: &Database,
    old: &Schedule,
    action: &SubscriptionAction,
) -> Result<()> {
    let before = Subscription::of(&old.definition)?;
    let mut new = before.clone();
    match action {
        SubscriptionAction::Redefine(clauses) => new = with_clauses(new, clauses),
        SubscriptionAction::Set(options) => new.options.extend(options.iter().cloned()),
        SubscriptionAction::Reset(names) => new.options.retain(|name, _| !names.contains(name)),
        SubscriptionAction::Create { .. } | SubscriptionAction::Drop { .. } => {}
    }
    if new.options.get("tags") != before.options.get("tags") || new.is_any != before.is_any {
        return Err(invalid("the tags of a subscription, and ALL or ANY, cannot change")
            .hint("create another one"));
    }
    if (&new.table, &new.columns, &new.filter) != (&before.table, &before.columns, &before.filter) {
        session.notice(Notice::plain(
            "the new selection applies to the changes that are not sent yet",
        ));
    }
    let mut record = record_of(session, &old.definition.name, database, &new);
    let (only_switches, restates_filter) = match action {
        SubscriptionAction::Set(options) => (
            options.iter().all(|(name, value)| {
                name == "enabled" && intake::options::switch(name, value).is_ok()
            }),
            false,
        ),
        SubscriptionAction::Reset(names) => (names.iter().all(|name| name == "enabled"), false),
        other => (
            false,
            matches!(other, SubscriptionAction::Redefine(clauses) if clauses.table.is_some()),
        ),
    };
    // After other changes the user is the owner: otherwise one could send to the connections of another.
    if only_switches {
        record.owner = old.definition.owner;
    } else if record.owner != old.definition.owner && new.filter.is_some() && !restates_filter {
        let error = Error::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            "another user's filter would run with your privileges",
        );
        return Err(error
            .hint("take the subscription over by repeating its DESTINATIONS, ON and FILTER_BY"));
    } else {
        check(session, database, &record).await?;
    }
    for route in routes_only_of(Some(&old.definition), Some(&record))? {
        let message =
            format!("the unsent changes for \"{}\" are given up", route.destinations.concat());
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
    if old.progress.is_paused && only_switches && new.is_enabled() {
        let commands = vec![
            Command::DropSchedule { schedule: old.id },
            Command::CreateSchedule { definition: record, now: old.progress.passed },
            Command::Ownership(meta::OwnershipCommand::ResumeNewest),
        ];
        return session.submit_all(commands).await;
    }
    replace(session, Some(&old.definition), Some(&record)).await
}

fn with_clauses(mut old: Subscription, clauses: &SubscriptionClauses) -> Subscription {
    let SubscriptionClauses { is_any, destinations, table, columns, filter, options } =
        clauses.clone();
    old.options.extend(options);
    // Leaving ON out must not send the whole database.
    if table.is_none() {
        return Subscription { is_any, destinations, ..old };
    }
    Subscription { is_any, destinations, table, columns, filter, ..old }
}

fn record_of(
    session: &Session,
    name: &str,
    database: &Database,
    subscription: &Subscription,
) -> ScheduleDefinition {
    ScheduleDefinition {
        name: name.to_owned(),
        tenant: database.tenant,
        database: Some(database.id),
        owner: session.identity().user,
        kind: ScheduleKind::Subscription,
        text: serde_json::json!(subscription).to_string(),
        every_ns: model::time::SECOND_NS,
        offset_ns: 0,
        delay_ns: 0,
        missed: Vec::new(),
    }
}

/// Checks a definition. No destination needs to be up.
async fn check(session: &Session, database: &Database, record: &ScheduleDefinition) -> Result<()> {
    let new = Subscription::of(record)?;
    let all = &new.destinations;
    if all.len() > DESTINATIONS_MAX || (0..all.len()).any(|at| all[..at].contains(&all[at])) {
        return Err(invalid(format!(
            "a subscription has up to {DESTINATIONS_MAX} different destinations"
        )));
    }
    for route in new.routes(record) {
        let options = new.options_for(route.connections(session)?[0].system)?;
        let skipped = skipped_tables(&session.catalog(), database.id, &new, &options);
        if !skipped.is_empty() {
            let message = format!(
                "not sent: {skipped}; an ordinary table or a view has no line protocol, and needs a primary key with row_ids = false"
            );
            if new.table.is_some() {
                return Err(Error::new(sqlstate::WRONG_OBJECT_TYPE, message));
            }
            session.notice(Notice::warning(sqlstate::WARNING, message));
        }
    }
    let Some(table) = &new.table else { return Ok(()) };
    let catalog = session.catalog();
    if !catalog.sent_table(database.id, table).is_some_and(|table| new.selects(&catalog, table)) {
        return Err(Error::new(
            sqlstate::UNDEFINED_TABLE,
            format!("database \"{}\" has no table \"{table}\" to send", database.name),
        ));
    }
    let parts = [
        &Fragment::names(&new.columns).clause(", {0}"),
        &Fragment::dotted([&database.name, table]),
    ];
    let mut query = Fragment::fill("SELECT 1 {0} FROM {1}", &parts).query()?;
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        select.selection = new.filter.as_deref().map(sql::written::read_expression).transpose()?;
    }
    session
        .describe(&DfStatement::Statement(Box::new(ast::Statement::Query(query))), &[])
        .await
        .map(drop)
}

/// Replaces a record and its readers. If a reader is refused, the old record comes back.
async fn replace(
    session: &Session,
    old: Option<&ScheduleDefinition>,
    new: Option<&ScheduleDefinition>,
) -> Result<()> {
    swap_records(session, old, new).await?;
    if let Some(record) = new {
        for route in routes_only_of(new, old)? {
            if let Err(error) = Box::pin(start_reader(session, record, &route)).await {
                swap_records(session, new, old).await?;
                return drop_readers(session, routes_only_of(new, old)?).await.and(Err(error));
            }
        }
    }
    drop_readers(session, routes_only_of(old, new)?).await
}

async fn swap_records(
    session: &Session,
    old: Option<&ScheduleDefinition>,
    new: Option<&ScheduleDefinition>,
) -> Result<()> {
    let catalog = session.catalog();
    let old = catalog.subscriptions().find(|one| Some(&one.definition) == old);
    let mut commands = Vec::from_iter(old.map(|one| Command::DropSchedule { schedule: one.id }));
    commands.extend(
        new.cloned()
            .map(|definition| Command::CreateSchedule { definition, now: session.now_ns() }),
    );
    session.submit_all(commands).await
}

fn routes_only_of(
    one: Option<&ScheduleDefinition>,
    other: Option<&ScheduleDefinition>,
) -> Result<Vec<Route>> {
    let routes = |record: Option<&ScheduleDefinition>| {
        record.map_or(Ok(Vec::new()), |it| Subscription::of(it).map(|found| found.routes(it)))
    };
    let (mut own, others) = (routes(one)?, routes(other)?);
    own.retain(|route| others.iter().all(|other| other.reader != route.reader));
    Ok(own)
}

async fn start_reader(session: &Session, record: &ScheduleDefinition, route: &Route) -> Result<()> {
    let (log, database): (_, DatabaseId) = (log(session), record.database.unwrap_or_default());
    let options = Subscription::of(record)?.options_for(route.connections(session)?[0].system)?;
    let new = NewReader {
        name: route.reader.clone(),
        databases: Some([database].into()),
        note: String::new(),
    };
    let reader = log.create_reader(new).await.map_err(storage_error)?;
    let mut position = Position::of(&reader, log.readers().await.map_err(storage_error)?.history);
    position.has_row_ids = options.sends_row_ids;
    if options.copies_data {
        session.database().meta().catch_up().await;
        position.copy_all(&session.catalog(), database, CopyReason::First);
    }
    let note = Some(Note { position: Some(position), ..Note::default() }.encode());
    let has_copied = Some(!options.copies_data);
    log.update_reader(&reader, ReaderUpdate { note, has_copied, ..ReaderUpdate::default() })
        .await
        .map_err(storage_error)
}

async fn drop_readers(session: &Session, routes: Vec<Route>) -> Result<()> {
    for route in routes {
        log(session).drop_reader(&route.reader).await.map_err(storage_error)?;
    }
    Ok(())
}
