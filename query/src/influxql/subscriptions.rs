//! InfluxQL's spelling of subscriptions. As in InfluxDB, they send only the rows that come later.

use std::sync::Arc;

use feeds::definition::Subscription;
use influxql::{Series, Value};
use runtime::access::{Need, Object};
use session::Session;
use sql::statement::feeds::{FeedStatement, SubscriptionAction, SubscriptionClauses};
use statements::ddl::retention::resolve;
use values::error::Result;

use super::listing;

/// Runs CREATE SUBSCRIPTION.
pub(super) async fn create(
    session: &Arc<Session>,
    named: &influxql::Subscription,
    mode: &str,
    destinations: &[String],
) -> Result<()> {
    let options = vec![("copy_data".to_owned(), "false".to_owned())];
    let clauses = SubscriptionClauses {
        is_any: mode == "ANY",
        destinations: destinations.to_vec(),
        options,
        ..SubscriptionClauses::default()
    };
    define(session, named, SubscriptionAction::Create { clauses, if_not_exists: false }).await
}

/// Runs DROP SUBSCRIPTION.
pub(super) async fn remove(session: &Arc<Session>, named: &influxql::Subscription) -> Result<()> {
    define(session, named, SubscriptionAction::Drop { if_exists: false }).await
}

/// Runs SHOW SUBSCRIPTIONS: a series for each database that has any.
pub(super) fn list(session: &Session) -> Vec<Series> {
    let (catalog, mut all) = (session.catalog(), Vec::new());
    for database in
        catalog.databases(session.identity().tenant).filter(|one| !one.is_retention_policy())
    {
        let mut rows = Vec::new();
        for policy in catalog.retention_policies(database) {
            let id = policy.database.id;
            let own = catalog
                .subscriptions()
                .map(|one| &one.definition)
                .filter(|one| one.database == Some(id));
            rows.extend(
                own.filter(|_| session.check(Need::Read(Object::database(id))).is_ok()).filter_map(
                    |record| {
                        let it = Subscription::of(record).ok()?;
                        Some(
                            [
                                policy.name,
                                &record.name,
                                feeds::listing::mode(&it),
                                &it.destinations.join("\n"),
                            ]
                            .map(Value::from)
                            .to_vec(),
                        )
                    },
                ),
            );
        }
        all.extend(
            (!rows.is_empty()).then(|| listing(&database.name, &super::SUBSCRIPTION_COLUMNS, rows)),
        );
    }
    all
}

async fn define(
    session: &Arc<Session>,
    named: &influxql::Subscription,
    action: SubscriptionAction,
) -> Result<()> {
    let database = resolve(session, &named.database, Some(&named.policy))?.name.clone();
    feeds::define(
        session,
        &FeedStatement::Subscription { name: named.name.clone(), database, action },
    )
    .await
}
