//! Creates and drops views, and turns their writes into writes of tables.
//!
//! The tables of a view are named with their databases when it is made, so that a search path does not change what it
//! reads.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use meta::{Command, TEMPORARY_SCHEMA};
use sql::ast::{of_query, quoted, selects_all};
use sql::marks::{self, Mark};
use sql::relations::each_source;
use sql::simple_view::qualifiers::scope_queries;
use sql::statement::Statement;
use sql::written::written;
use values::error::{Error, Result};
use values::quoting;

use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::ordinary::in_transaction;
use crate::ddl::skip;
use crate::output::Output;
use crate::sealing::followers::Followers;
use crate::sealing::swaps::{left_tables, move_view};
use crate::{prepare, upgrade};
use runtime::access::Need;
use session::Session;
use session::planning::uses::record;
use session::state::notice::Notice;

/// Returns the columns that casts to some types give.
pub(crate) async fn fields_of(session: &Session, types: Vec<ast::DataType>) -> Result<SchemaRef> {
    let casts: Vec<_> = types
        .into_iter()
        .map(|to| sql::ast::cast_to(ast::Expr::value(ast::Value::Null), to))
        .collect();
    columns_of_statement(session, sql::ast::select_values(&casts)).await
}

pub(crate) async fn create_view(
    session: &Arc<Session>,
    (name, columns): (&[String], &[String]),
    replace: bool,
    security: meta::ViewSecurity,
    query: &ast::Query,
    mark: Option<Mark>,
) -> Result<Output> {
    let query = &*upgrade::query_of_statement(session, (name, columns), query, mark).await?;
    let mut name = name.to_vec();
    if let [bare] = name.as_slice()
        && qualify(session, &mut query.clone(), None)?
    {
        session.notice(Notice::plain(format!("view \"{bare}\" will be a temporary view")));
        name.insert(0, TEMPORARY_SCHEMA.to_owned());
    }
    let name = name.as_slice();
    let mut commands = view_commands(session, (name, columns), replace, query).await?;
    let options = crate::postgres::options_of_view(session, &commands, security)?;
    commands.extend(options);
    let commands = &commands;
    let old = session.view_named(name).filter(|_| replace);
    let left = &old.as_ref().map(|old| left_tables(session, old, commands)).unwrap_or_default();
    match old.filter(|old| !left.is_empty() || Followers::exist(session, old.id)) {
        None => submit_view(session, commands.clone()).await?,
        Some(old) => {
            let work = || -> BoxFuture<'_, _> {
                Box::pin(async {
                    Box::pin(move_view(session, &old, left)).await?;
                    let followers = Followers::of(session, old.id).await?;
                    submit_view(session, commands.clone()).await?;
                    followers.follow(session).await
                })
            };
            in_transaction(session, name, work).await?;
        }
    }
    Ok(Output::Done("CREATE VIEW"))
}

/// Submits the commands that create a view, with the record of what it uses.
pub(super) async fn submit_view(session: &Session, mut commands: Vec<Command>) -> Result<()> {
    if let Some(create @ Command::CreateView { database, name, .. }) = commands.first()
        && !create.is_temporary()
        && let Ok(after) = session.catalog().with(&Command::All(commands.clone())).map(Box::new)
        && let Some(view) = after.view(*database, name)
    {
        commands.extend(record(session, &after, meta::Dependent::Relation(view.id)).await);
    }
    session.submit_all(commands).await
}

/// Checks the query of a view, and returns the commands that create it.
pub(super) async fn view_commands(
    session: &Session,
    (name, columns): (&[String], &[String]),
    replace: bool,
    query: &ast::Query,
) -> Result<Vec<Command>> {
    let (database, name) = session.split_table(name)?;
    let is_temporary = database == TEMPORARY_SCHEMA;
    let database = session.schema(&database)?.id;
    session.check(Need::Create(database))?;
    if let Some(old) = session.catalog().view(database, name).filter(|_| replace) {
        session.check(Need::own_view(old))?;
    }
    session::planning::files::refuse_in_view(query)?;
    session::planning::pivots::refuse_in_view(query)?;
    let mut query = query.clone();
    if qualify(session, &mut query, None)? && !is_temporary {
        return Err(
            Error::unsupported("a lasting view of a temporary object").hint("use CREATE TEMP VIEW")
        );
    }
    session::planning::binding::bind_names(session, &mut query)?;
    if let Some(old) = session.catalog().view(database, name) {
        session.refuse_recursion(&query, old)?;
    }
    let found = columns_of(session, query.clone()).await?;
    Box::pin(session::planning::fixed_times::fix_times(session, &mut query)).await?;
    let (mut definition, has_star) = (written(&query)?, selects_all(&query.body));
    if columns.len() > found.fields().len() {
        return Err(Error::syntax("CREATE VIEW names more columns than the query has"));
    }
    let mut named = Vec::new();
    for (at, field) in found.fields().iter().enumerate() {
        let name = columns.get(at).unwrap_or(field.name()).clone();
        if named.iter().any(|(other, _)| *other == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(Error::new("42701", message));
        }
        named.push((name, field.data_type().to_string()));
    }
    if has_star {
        // Columns that tables get later are none of the view's.
        let names = found.fields().iter().map(|field| quoting::name(field.name()));
        let names = names.collect::<Vec<_>>().join(", ");
        definition = format!("SELECT {names} FROM ({definition}) AS {}", quoting::name(name));
    }
    let ownership = if is_temporary { None } else { Some(session.ownership(database, name)?) };
    let (name, definition) = (name.to_owned(), marks::marked(&definition));
    let create = Command::CreateView {
        database,
        name,
        columns: named,
        definition,
        replace,
        external: false,
    };
    Ok([create].into_iter().chain(ownership).collect())
}

/// Returns the write of a table that a write of a view stands for; `None` for any other statement.
pub(crate) fn write_of_table(
    session: &Session,
    statement: &Statement,
) -> Result<Option<Statement>> {
    if let Some(write) = session::partitions::redirect(session, statement)? {
        return Ok(Some(write));
    }
    let name = sql::ast::target_name(statement);
    let view = name.and_then(|name| session.view_named(&sql::ast::parts(name).ok()?));
    let Some(view) = view.filter(|view| view.materialized.is_none()) else { return Ok(None) };
    if sql::current_of::cursor_of(statement).is_some() {
        return Err(session::write::bind::current_row::refusal_for_view());
    }
    let simple = catalog::views::simple(&session.catalog(), &view).ok_or_else(|| {
        let message = format!("cannot write to view \"{}\"", view.name);
        let hint = "only a view that selects rows of one table takes writes";
        Error::new(model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(hint)
    })?;
    match simple.rewrite(&view.name, statement.clone()) {
        // Most writes need no analysis to tell which columns are the view's.
        Err(error) if error.sqlstate == model::sqlstate::FEATURE_NOT_SUPPORTED => {
            simple.rewrite(&view.name, qualify_columns(session, statement)?).map(Some)
        }
        rewritten => rewritten.map(Some),
    }
}

/// Returns a write with the relation before each column that the analyzer resolves.
fn qualify_columns(session: &Session, write: &Statement) -> Result<Statement> {
    let mut qualified = write.clone();
    for query in scope_queries(write).unwrap_or_default() {
        let Statement::Query(query) = query else { continue };
        match session::planning::uses::find_qualifiers(session, &query) {
            Ok(qualifiers) => qualifiers.apply(&mut qualified),
            // No privilege is checked yet, so the error must not suggest the names of columns.
            Err(error)
                if [model::sqlstate::AMBIGUOUS_COLUMN, model::sqlstate::UNDEFINED_COLUMN]
                    .contains(&error.sqlstate) =>
            {
                return Err(Error { hint: None, ..error });
            }
            // The names stay as they are, and the rewrite refuses them.
            Err(_) => {}
        }
    }
    Ok(qualified)
}

/// Returns the columns of a query, which must have no parameters.
async fn columns_of(session: &Session, query: ast::Query) -> Result<SchemaRef> {
    columns_of_statement(session, of_query(Box::new(query))).await
}

/// Returns the columns of a query as a statement, which must have no parameters.
pub(crate) async fn columns_of_statement(session: &Session, query: Statement) -> Result<SchemaRef> {
    let prepared = prepare::prepare_statement(session, query, &[]).await?;
    if !prepared.parameters.is_empty() {
        return Err(Error::new("42P02", "there is no parameter here"));
    }
    prepared.columns.ok_or_else(|| Error::internal("a query has columns"))
}

pub(crate) async fn drop_views(
    session: &Arc<Session>,
    names: &[Vec<String>],
    (if_exists, cascade): (bool, bool),
) -> Result<Output> {
    let mut commands = Vec::new();
    for parts in names {
        let (database, name) = session.locate(parts)?;
        let view = match session.schema(&database) {
            Ok(database) => session.catalog().view(database.id, name).cloned(),
            Err(_) if if_exists => None,
            Err(error) => return Err(error),
        };
        match view {
            Some(view) if view.external => {
                let error = Error::new("42809", format!("\"{name}\" is not a view"));
                return Err(error.hint("DROP TABLE"));
            }
            Some(view) if view.materialized.is_some() => {
                let error = Error::new("42809", format!("\"{name}\" is not a view"));
                return Err(error.hint("DROP MATERIALIZED VIEW"));
            }
            Some(view) => {
                session.check_drop(Need::own_view(&view), view.database)?;
                commands.push(Command::DropView { view: view.id });
            }
            None if crate::snapshots::is_named(session, parts) => {
                let error = Error::new("42809", format!("\"{name}\" is not a view"));
                return Err(error.hint("DROP MATERIALIZED VIEW"));
            }
            None if if_exists => {
                drop(skip(session, "view", &parts.join("."), "does not exist", "DROP VIEW"));
            }
            None => {
                let message = format!("view \"{}\" does not exist", parts.join("."));
                return Err(Error::new("42P01", message));
            }
        }
    }
    drop_objects(session, commands, DropMode::of(cascade)).await?;
    Ok(Output::Done("DROP VIEW"))
}

/// Names the tables of a query with their database, and without their tenant: a dump may be restored into another.
/// Returns whether one of them, or a function that it calls, is temporary. A `database` takes the place of the search path.
pub(crate) fn qualify(
    session: &Session,
    query: &mut ast::Query,
    database: Option<&str>,
) -> Result<bool> {
    let (tenants, mut has_temporary) = (session.tenant_names(), false);
    each_source(query, |found, factor| {
        has_temporary |= session.is_temporary(found);
        if let [table] = found
            && let ast::TableFactor::Table { name, .. } = factor
            && !session.has_relation(sql::parser::PG_CATALOG, table)
        {
            let located = session.locate(found)?.0;
            *name =
                ast::ObjectName::from(vec![quoted(database.unwrap_or(&located)), quoted(table)]);
        }
        if let [tenant, database, table] = found
            && let ast::TableFactor::Table { name, .. } = factor
            && tenants.contains(tenant)
        {
            *name = ast::ObjectName::from(vec![quoted(database), quoted(table)]);
        }
        Ok(())
    })?;
    Ok(has_temporary || sql::visit::visit(&*query, &mut TemporaryCalls).is_break())
}

/// Stops at a function of `pg_temp`, which is always called with that schema.
struct TemporaryCalls;

impl ast::Visitor for TemporaryCalls {
    type Break = ();

    fn pre_visit_relation(&mut self, name: &ast::ObjectName) -> ControlFlow<()> {
        match sql::ast::parts(name).as_deref() {
            Ok([.., schema, _]) if schema == TEMPORARY_SCHEMA => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        let ast::TableFactor::Function { name, .. } = factor else {
            return ControlFlow::Continue(());
        };
        self.pre_visit_relation(name)
    }

    fn pre_visit_expr(&mut self, expression: &ast::Expr) -> ControlFlow<()> {
        let ast::Expr::Function(call) = expression else { return ControlFlow::Continue(()) };
        self.pre_visit_relation(&call.name)
    }
}

/// Names one table of a query with the database that it is found in now.
pub(crate) fn qualify_name(session: &Session, query: &mut ast::Query, table: &str) -> Result<()> {
    sql::relations::each_table(query, |found, factor| {
        if found == [table]
            && let ast::TableFactor::Table { name, .. } = factor
        {
            *name = vec![quoted(&session.locate(found)?.0), quoted(table)].into();
        }
        Ok(())
    })
}
