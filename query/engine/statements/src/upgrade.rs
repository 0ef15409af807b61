//! Stores the SQL of old releases in its rewritten form, so that readers need not rewrite it each time.
//!
//! The expressions of indexes and domains stay as they are: an index keeps the settings of its
//! entries by its old mark, and `ON CONFLICT` names it by its text.
//! Invariant: a text that cannot be rewritten is kept. `cluster_schema.problems` lists such views.

mod dashboards;

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use analyzer::{OldQuery, OldRules};
use catalog::uses;
use datafusion::sql::sqlparser::ast;
use meta::{
    Catalog, Command, Dependent, LateRows, Materialized, Part, StoredText, TextForm, View,
    ViewChange,
};
use model::{TableLockMode, TableSchema, TenantId, sqlstate};
use runtime::database::QueryRuntime;
use session::Session;
use session::planning::binding::bind_names;
use session::planning::upgrade::{query_of_view, rules_of, upgraded};
use session::state::table_locks::LockPurpose;
use session::view_changes::schedules::renamed_query;
use session::write::aggregates::views_over;
use sql::fragment::Fragment;
use sql::marks::{self, Mark};
use sql::written::{read_expression, written};
use values::error::{Error, Result};

/// Returns the rules of the query of a client's statement, if they are those of an old release, as in its dumps.
pub(crate) fn old_rules(session: &Session, mark: Option<Mark>) -> Option<OldRules> {
    let mark = mark.or_else(|| session.restores_old_dump().then_some(Mark::Old))?;
    (mark != Mark::Current).then(|| rules_of(session, mark))
}

/// Returns the query of a new view with the present rules.
pub(crate) async fn query_of_statement<'a>(
    session: &Session,
    (name, columns): (&[String], &[String]),
    query: &'a ast::Query,
    mark: Option<Mark>,
) -> Result<Cow<'a, ast::Query>> {
    let Some(rules) = old_rules(session, mark) else { return Ok(Cow::Borrowed(query)) };
    // A dump creates the table of the sealed states before their view.
    let (database, name) = session.split_table(name)?;
    let sealed = View { name: name.to_owned(), ..View::default() }.sealed_name();
    let keeps_states = session.has_relation(&database, &sealed);
    let old = OldQuery { query, rules, columns, keeps_states };
    Ok(Cow::Owned(*Box::pin(upgraded(session, old)).await?))
}

/// Returns the query of a stored alert with the present rules.
pub(crate) async fn query_of_alert(session: &Session, stored: &str) -> Result<Box<ast::Query>> {
    let query = uses::names::query_of(&TextForm::Query, stored)?;
    let Some(mark) = marks::outdated_mark(stored) else { return Ok(Box::new(query)) };
    Box::pin(upgraded(session, OldQuery::new(&query, rules_of(session, mark)))).await
}

/// Rewrites the old texts of a tenant. Lower views come first, because their ids are lower.
///
/// Returns false if a table was in use, so that another round is needed.
pub(crate) async fn store_all(runtime: &Arc<QueryRuntime>, tenant: TenantId) -> Result<bool> {
    let catalog = runtime.catalog();
    let has_old_text = |dependent: &Dependent| {
        catalog.texts(*dependent).iter().any(|text| is_due(&catalog, *dependent, text))
    };
    let mut due: Vec<_> = catalog.definitions(tenant).filter(has_old_text).collect();
    due.sort_unstable();
    let mut is_done = true;
    for dependent in due {
        let Some(home) = catalog.home_of(dependent) else { continue };
        let Ok(session) = Session::of_administrator(runtime, home.id) else { continue };
        match Box::pin(store(&session, dependent)).await {
            Ok(()) => {}
            Err(error) if error.sqlstate == sqlstate::LOCK_NOT_AVAILABLE => is_done = false,
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => {
                let object = catalog.describe_part(dependent, &Part::Whole);
                let (tenant, database) = (session.tenant_name(), &home.name);
                tracing::warn!(tenant, database, object, %error, "an old definition cannot be upgraded");
            }
        }
    }
    Box::pin(dashboards::store_all(runtime, tenant)).await?;
    Ok(is_done)
}

/// Rewrites the old texts of one definition.
///
/// A table is locked, since its change would fail a running COPY, as in the restore of an old dump.
/// The request does not wait, because writers would queue behind it.
async fn store(session: &Session, dependent: Dependent) -> Result<()> {
    let find = || -> Result<Vec<Arc<TableSchema>>> {
        Ok(match dependent {
            Dependent::Relation(id) => Vec::from_iter(session.catalog().table_by_id(id).cloned()),
            _ => Vec::new(),
        })
    };
    let purpose = LockPurpose::Explicit { mode: TableLockMode::AccessExclusive, is_nowait: true };
    let _locks = session.lock_tables(purpose, &find).await?;
    session.submit_all(commands_for(session, dependent).await?).await
}

/// Returns whether a text has the old rules, and is to be stored with the present ones.
fn is_due(catalog: &Catalog, dependent: Dependent, text: &StoredText) -> bool {
    match (dependent, &text.form, &text.part) {
        (Dependent::Relation(_) | Dependent::Schedule(_), TextForm::Query, _) => {
            marks::is_outdated(&text.text)
        }
        (Dependent::Relation(_), TextForm::Expression, Part::Check(_) | Part::Generated(_)) => {
            is_outdated_expression(&text.text)
        }
        // The default of a plain series table has no mark, because it had the rules of each writer.
        (Dependent::Relation(id), TextForm::Expression, Part::Default(_)) => {
            let is_plain = catalog.table_by_id(id).is_none_or(|table| table.definition().is_none());
            !(is_plain && marks::is_old(&text.text)) && is_outdated_expression(&text.text)
        }
        _ => false,
    }
}

fn is_outdated_expression(stored: &str) -> bool {
    if marks::is_old(stored) { marks::needs_upgrade(stored) } else { marks::is_outdated(stored) }
}

async fn commands_for(session: &Session, dependent: Dependent) -> Result<Vec<Command>> {
    let catalog = session.catalog();
    if let Some(view) = catalog.view_of(dependent) {
        return commands_for_view(session, &catalog, view).await;
    }
    let mut new = HashMap::new();
    let mut texts = catalog.texts(dependent);
    texts.retain(|text| is_due(&catalog, dependent, text));
    for text in texts {
        let rewritten = match dependent {
            Dependent::Schedule(id) => {
                let alert = catalog.schedule_by_id(id).map(|schedule| &schedule.definition);
                let renamed = alert.and_then(|alert| renamed_query(&catalog, alert));
                let query = query_of_alert(session, renamed.as_ref().unwrap_or(&text.text)).await?;
                marks::marked(&written(&query)?)
            }
            Dependent::Relation(id) if let Some(table) = catalog.table_by_id(id) => {
                expression_of(session, table, &text.text).await?
            }
            _ => continue,
        };
        new.insert(text.text, rewritten);
    }
    let rewrite = uses::rewrite(&catalog, dependent, &|text| {
        let rewritten = new.get(&text.text).filter(|_| is_due(&catalog, dependent, text));
        Ok(rewritten.unwrap_or(&text.text).clone())
    })?;
    Ok(Vec::from_iter(rewrite))
}

/// The new text has the present names, so the view loses its notes of renames.
async fn commands_for_view(
    session: &Session,
    catalog: &Catalog,
    view: &View,
) -> Result<Vec<Command>> {
    let is_sealed = catalog.sealed_of(view).is_some();
    let mut query = query_of_view(session, catalog, view, is_sealed).await?;
    bind_names(session, &mut query)?;
    if let Some(table) = catalog.table_by_id(view.id) {
        query = crate::snapshots::with_stored_types(session, table, query).await?;
    }
    let (definition, columns) = (marks::marked(&written(&query)?), view.columns.clone());
    let mut commands = vec![
        view.altered(ViewChange::Expect { definition: view.definition.clone(), is_sealed }),
        view.altered(ViewChange::Replace { definition, columns }),
    ];
    commands.extend(merging_late_rows(session, catalog, view));
    Ok(commands)
}

/// Returns the command by which a view goes on merging the late rows of a table without a key.
fn merging_late_rows(session: &Session, catalog: &Catalog, view: &View) -> Option<Command> {
    let options = view.materialized.clone().filter(|options| options.late_rows.is_none())?;
    let is_keyless_source = |table: &&Arc<TableSchema>| {
        table.keyless
            && table.hypertable().is_none_or(|own| own.unique_indexes().next().is_none())
            && views_over(session, table.id).iter().any(|over| over.id == view.id)
    };
    let read = uses::read_through(catalog, view.id);
    read.into_iter().filter_map(|id| catalog.table_by_id(id)).find(is_keyless_source)?;
    let materialized = Materialized { late_rows: Some(LateRows::Merge), ..options };
    let (database, name) = (view.database, view.name.clone());
    (rules_of(session, marks::outdated_mark(&view.definition)?) != OldRules::Timescale)
        .then_some(Command::Materialize { database, name, materialized })
}

/// Returns an expression of a table as it is stored with the present rules.
async fn expression_of(session: &Session, table: &TableSchema, stored: &str) -> Result<String> {
    let from = Fragment::dotted([&session.database_name(), &table.name]);
    let mut query = from.clause("SELECT 1 FROM {0} WHERE true").query()?;
    let condition = |query: &mut ast::Query, new| match &mut *query.body {
        ast::SetExpr::Select(select) => std::mem::replace(&mut select.selection, new),
        _ => None,
    };
    // Not in the select list, whose rules would change a literal that is assigned to a column.
    let is_null = ast::Expr::IsNull(Box::new(read_expression(stored)?));
    condition(&mut query, Some(is_null));
    let mark = marks::outdated_mark(stored).unwrap_or(Mark::Old);
    let old = OldQuery::new(&query, rules_of(session, mark));
    match condition(&mut *upgraded(session, old).await?, None) {
        Some(ast::Expr::IsNull(expression)) => marks::stored_text(&expression),
        _ => Err(Error::internal("no rule replaces IS NULL")),
    }
}
