//! SHOW SUBSCRIPTIONS ON, and the statements that create publications and subscriptions again.

use datafusion::arrow::temporal_conversions::timestamp_ns_to_datetime;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::{Catalog, Publication, ReaderReport, ReaderState, ScheduleDefinition, Tenant};
use model::DatabaseId;
use model::time::SECOND_NS;
use runtime::access::{Need, Object};
use session::Session;
use values::error::Result;
use values::quoting;

use crate::definition::{Options, Subscription};
use crate::log;
use crate::position::Note;

/// Columns of SHOW SUBSCRIPTIONS ON.
pub const COLUMNS: [&str; 15] = [
    "subscription",
    "destinations",
    "mode",
    "state",
    "lag_seconds",
    "kept_bytes",
    "gaps",
    "rejects",
    "last_error",
    "last_warning",
    "expired_before",
    "skipped_tables",
    "reader",
    "owner",
    "definition",
];

/// Lists the routes of a database's subscriptions.
pub fn lines<'a>(
    session: &'a Session,
    database: &'a str,
) -> BoxFuture<'a, Result<Vec<Vec<String>>>> {
    Box::pin(async move {
        let (catalog, database) = (session.catalog(), session.user_database(database)?.id);
        session.check(Need::Read(Object::database(database)))?;
        if catalog.subscriptions().next().is_none() {
            return Ok(Vec::new());
        }
        let (readers, mut lines) =
            (log(session).readers().await.map_err(storage_error)?.readers, Vec::new());
        for schedule in
            catalog.subscriptions().filter(|one| one.definition.database == Some(database))
        {
            let record = &schedule.definition;
            let subscription = Subscription::of(record)?;
            for route in subscription.routes(record) {
                let report = readers.iter().find(|one| one.reader.name == route.reader);
                let options = route
                    .connections(session)
                    .and_then(|all| subscription.options_for(all[0].system));
                let mut line = vec![
                    record.name.clone(),
                    route.destinations.join(","),
                    mode(&subscription).to_owned(),
                ];
                line.extend(
                    progress(&subscription, &schedule.progress, report, session.now_ns())
                        .map(Option::unwrap_or_default),
                );
                line.extend(
                    [
                        options
                            .ok()
                            .map(|it| skipped_tables(&catalog, database, &subscription, &it)),
                        Some(route.reader.name),
                        catalog.user_by_id(record.owner).map(|user| user.name.clone()),
                        subscription_statement(&catalog, record),
                    ]
                    .map(Option::unwrap_or_default),
                );
                lines.push(line);
            }
        }
        lines.sort_unstable();
        Ok(lines)
    })
}

/// Returns a time for people, in UTC.
pub fn time_text(time_ns: i64) -> String {
    format!("{}+00", timestamp_ns_to_datetime(time_ns).unwrap_or_default())
}

/// Returns ALL or ANY.
pub fn mode(subscription: &Subscription) -> &'static str {
    if subscription.is_any { "ANY" } else { "ALL" }
}

/// Returns the statements for a tenant, which may be run again, each with the owner of its object.
pub fn statements(catalog: &Catalog, tenant: &Tenant) -> Vec<(model::UserId, String)> {
    let publications = tenant
        .publications
        .iter()
        .map(|(name, one)| (one.owner, publication_statement(catalog, name, one)));
    let own =
        catalog.subscriptions().map(|one| &one.definition).filter(|one| one.tenant == tenant.id);
    let subscriptions =
        own.filter_map(|one| Some((one.owner, subscription_statement(catalog, one)?)));
    publications.chain(subscriptions).collect()
}

/// Names the tables that a subscription selects, and that its format cannot carry.
pub(crate) fn skipped_tables(
    catalog: &Catalog,
    database: DatabaseId,
    subscription: &Subscription,
    options: &Options,
) -> String {
    let skipped = catalog
        .relations(database)
        .filter(|table| subscription.selects(catalog, table) && !options.takes(table));
    list(
        skipped
            .map(|table| catalog.sent_view(table).map_or(&table.name, |view| &view.name).clone()),
    )
}

fn progress(
    subscription: &Subscription,
    scheduled: &meta::Progress,
    report: Option<&ReaderReport>,
    now_ns: i64,
) -> [Option<String>; 8] {
    let Note { position, warning, .. } = report.map(|it| Note::of(&it.reader)).unwrap_or_default();
    let state = match (report.map(|it| &it.reader), &position) {
        _ if !subscription.is_enabled() => "disabled",
        _ if scheduled.is_paused => "paused",
        (Some(reader), _) if matches!(reader.state, ReaderState::Lost(_)) => "lost",
        (Some(reader), _) if reader.last_error.is_some() => "failing",
        (Some(reader), Some(position)) if position.reader == reader.id => {
            if position.copies.is_empty() { "running" } else { "copying" }
        }
        _ => "starting",
    };
    [
        Some(state.to_owned()),
        report.map(|it| {
            (it.oldest_unread_ns.map_or(0, |ns| now_ns - ns).max(0) / SECOND_NS).to_string()
        }),
        report.map(|it| it.kept_bytes.to_string()),
        position.as_ref().map(|it| it.gaps.to_string()),
        position.map(|it| it.rejects.to_string()),
        report.and_then(|it| it.reader.last_error.clone()).or_else(|| scheduled.error.clone()),
        warning,
        report.and_then(|it| it.reader.removals.uncopied_before_ns).map(time_text),
    ]
}

fn publication_statement(catalog: &Catalog, name: &str, publication: &Publication) -> String {
    let database = |id| {
        catalog
            .database_by_id(id)
            .filter(|one| one.drop_at.is_none())
            .map(|one| quoting::name(&one.name))
    };
    let tables = publication.tables.iter().filter_map(|id| {
        let table = catalog.table_by_id(*id)?;
        let part = publication.listed_part(*id).cloned().unwrap_or_default();
        let filter = part.filter.map(|text| sql::written::with_column_names(&text, &part.tested));
        Some(format!(
            "TABLE {}.{}{}{}",
            database(table.database)?,
            quoting::name(&table.name),
            clause(" (", &list(part.columns.iter().map(|one| quoting::name(one))), ")"),
            clause(" WHERE (", &filter.unwrap_or_default(), ")")
        ))
    });
    let databases = publication
        .databases
        .iter()
        .filter_map(|id| Some(format!("TABLES IN SCHEMA {}", database(*id)?)));
    let objects = list(
        tables.chain(databases).chain(publication.has_all_tables.then(|| "ALL TABLES".to_owned())),
    );
    let operations = list(publication.operations.iter().map(|one| one.name().to_owned()));
    format!(
        "CREATE PUBLICATION IF NOT EXISTS {}{} WITH (publish = '{operations}')",
        quoting::name(name),
        clause(" FOR ", &objects, "")
    )
}

fn subscription_statement(catalog: &Catalog, record: &ScheduleDefinition) -> Option<String> {
    let it = Subscription::of(record).ok()?;
    let options = it
        .options
        .iter()
        .map(|(name, value)| format!("{} = {}", quoting::name(name), quoting::text(value)));
    Some(format!(
        "CREATE SUBSCRIPTION IF NOT EXISTS {} ON {} DESTINATIONS {} {}{}{}{}{}",
        quoting::name(&record.name),
        quoting::name(&catalog.database_by_id(record.database?)?.name),
        mode(&it),
        list(it.destinations.iter().map(|one| quoting::text(one))),
        clause(" ON ", &it.table.as_deref().map(quoting::name).unwrap_or_default(), ""),
        clause(" (", &list(it.columns.iter().map(|one| quoting::name(one))), ")"),
        clause(" FILTER_BY ", it.filter.as_deref().unwrap_or_default(), ""),
        clause(" WITH (", &list(options), ")"),
    ))
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

fn clause(before: &str, text: &str, after: &str) -> String {
    if text.is_empty() { String::new() } else { [before, text, after].concat() }
}
