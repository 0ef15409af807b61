//! Rewrites the SQL of the dashboards of format 1. One that changes gets format 2.
// FORMAT: docs/formats/dashboards.md, v2

use std::sync::Arc;

use analyzer::{OldQuery, OldRules};
use catalog::uses;
use datafusion::arrow::array::AsArray;
use futures::TryStreamExt;
use meta::{Catalog, Database, Dependent, StoredDialect, Used};
use model::TenantId;
use runtime::database::QueryRuntime;
use serde_json::Value;
use session::Session;
use session::planning::upgrade::{rules_of, upgraded_in_part};
use session::view_changes::DASHBOARDS_TABLE;
use sql::fragment::Fragment;
use sql::marks::Mark;
use sql::written::{read, written};
use values::error::Result;

use crate::execute::execute;

const FORMAT: u32 = 2;
/// The console's macros that have arguments. They are read as calls of unknown functions.
const MACROS: [&str; 5] =
    ["$__timeFilter", "$__timeFrom", "$__timeGroup", "$__timeGroupAlias", "$__timeTo"];

/// Upgrades the dashboards of a tenant.
pub(super) async fn store_all(runtime: &Arc<QueryRuntime>, tenant: TenantId) -> Result<()> {
    let catalog = runtime.catalog();
    let homes = catalog.databases(tenant).filter(|home| has_dashboards(&catalog, home));
    let homes: Vec<_> = homes.collect();
    for home in homes {
        if let Err(error) = store_of_database(runtime, home).await {
            if error.is_transient() {
                return Err(error);
            }
            tracing::warn!(database = home.name, %error, "old dashboards cannot be upgraded");
        }
    }
    Ok(())
}

/// A table that runs a user's code is not the console's, and that code would run as an administrator.
fn has_dashboards(catalog: &Catalog, database: &Database) -> bool {
    catalog.relation(database.id, DASHBOARDS_TABLE).is_some_and(|table| {
        let uses = uses::of(catalog, Dependent::Relation(table.id));
        table.ordinary().is_some_and(|table| table.user_types().next().is_none())
            && !uses.objects.iter().any(|(_, object)| matches!(object, Used::Function(..)))
    })
}

async fn store_of_database(runtime: &Arc<QueryRuntime>, home: &Database) -> Result<()> {
    let session = Session::of_administrator(runtime, home.id)?;
    session.set("lock_timeout", Some("500ms"))?;
    let table = Fragment::dotted([&home.name, DASHBOARDS_TABLE]);
    let old = table
        .clause(
            "SELECT definition::text FROM {0} WHERE coalesce(definition ->> 'format', '1') = '1'",
        )
        .statement()?;
    let batches: Vec<_> =
        session::planning::query(&session, &old, &[]).await?.try_collect().await?;
    let mut definitions = Vec::new();
    for batch in &batches {
        definitions.extend(batch.column(0).as_string::<i32>().iter().flatten());
    }
    for stored in definitions {
        let Ok(Value::Object(mut definition)) = serde_json::from_str(stored) else { continue };
        let mut has_changed = false;
        for (list, member) in [("charts", "text"), ("variables", "query")] {
            let parts = definition.get_mut(list).and_then(Value::as_array_mut);
            for part in parts.into_iter().flatten() {
                if let Some(text) = upgraded_text(runtime, home, part, member) {
                    (part[member], has_changed) = (text.into(), true);
                }
            }
        }
        if !has_changed {
            continue;
        }
        definition.insert("format".to_owned(), FORMAT.into());
        let (old, new) =
            (Fragment::text(stored), Fragment::text(&Value::Object(definition).to_string()));
        let update = Fragment::fill(
            "UPDATE {0} SET definition = {1}, revision = revision + 1 WHERE definition::text = {2}",
            &[&table, &new, &old],
        );
        execute(&session, &update.statement()?, &[]).await?;
    }
    Ok(())
}

/// Their queries have no marks, and ran with the default rules of their tenant.
fn rules_of_dashboards(session: &Session) -> OldRules {
    let catalog = session.catalog();
    let dialect = catalog.tenant_by_id(session.identity().tenant).and_then(|it| it.dialect);
    match rules_of(session, Mark::Postgresql) {
        OldRules::Postgresql if dialect != Some(StoredDialect::Postgresql) => OldRules::Cnosdb,
        rules => rules,
    }
}

/// Returns the query of a chart or a variable with the present rules, if it is SQL and needs a change.
fn upgraded_text(
    runtime: &Arc<QueryRuntime>,
    home: &Database,
    part: &Value,
    member: &str,
) -> Option<String> {
    let text =
        part[member].as_str().filter(|_| part["language"].as_str().is_none_or(|it| it == "sql"))?;
    let database = match part["database"].as_str().filter(|name| !name.is_empty()) {
        Some(name) => runtime.catalog().database(home.tenant, name)?.id,
        None => home.id,
    };
    let spellings = MACROS.map(|name| (format!("{name}("), format!("\"{name}\"(")));
    let old =
        read(&spellings.iter().fold(text.to_owned(), |text, (own, sql)| text.replace(own, sql)))?;
    let session = Session::of_administrator(runtime, database).ok()?;
    let new = upgraded_in_part(&session, OldQuery::new(&old, rules_of_dashboards(&session)));
    let new = new.ok().filter(|new| **new != old)?;
    Some(spellings.iter().fold(written(&new).ok()?, |text, (own, sql)| text.replace(sql, own)))
}
