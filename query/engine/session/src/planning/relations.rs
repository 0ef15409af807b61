//! The tables, views and types that the analyzer finds through a session.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use analyzer::{
    Analyzed, Callable, Catalog, Parameters, PivotValues, PlannedView, Relation, Resolved,
    Restricted, TimeSteps, Usage,
};
use catalog::routines::Callee;
use datafusion::catalog::{CatalogProviderList, SchemaProvider, TableProvider};
use datafusion::common::TableReference;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast;
use execution::table::TskvTable;
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Privileges, View};
use model::routine::Routine;
use model::sqlstate::{INVALID_CATALOG_NAME, INVALID_SCHEMA_NAME, UNDEFINED_TABLE};
use model::user_type::UserType;
use model::{DatabaseId, UserId};
use ordinary_tables::read::OrdinaryRows;
use parking_lot::Mutex;
use runtime::access::postgres::Actor;
use runtime::access::{Identity, Need, Object, check};
use sql::parser::{PG_CATALOG, fold};
use stored_views::ViewRows;
use values::error::{Error, Result};

use crate::partitions;
use crate::planning::domains::column_domains;
use crate::planning::files::FILES;
use crate::planning::pivots::{self, PivotQueries};
use crate::planning::restrictions::{self, Restriction, restriction_of};
use crate::planning::uses::Report;
use crate::planning::views;
use crate::state::Session;

type Found = Arc<dyn TableProvider>;
/// The path of a table, and whose rights it is read with if not those of the session.
type Key = ([String; 3], Option<UserId>);
type Lookup = BoxFuture<'static, datafusion::error::Result<Option<Found>>>;

/// What one statement has looked up.
///
/// The analyzer does not wait, but a few system tables ask other nodes. Such a lookup ends the analysis, which begins
/// again after [`Self::wait`].
pub(super) struct Relations<'a> {
    session: &'a Session,
    catalogs: &'a dyn CatalogProviderList,
    found: Mutex<HashMap<Key, Found>>,
    pending: Mutex<Option<(Key, Lookup)>>,
    pivots: PivotQueries,
    /// The histories of its materialized views. They need no privilege: the query of each view is checked.
    histories: Mutex<Vec<[String; 3]>>,
    /// Whether ordinary tables show `ctid`.
    has_ctid: AtomicBool,
    /// Whether policies limit the rows of a relation that was found.
    pub(super) has_policies: AtomicBool,
    /// Present while a stored definition is bound. That reads no rows, and needs no privileges.
    pub(super) report: Option<Mutex<Report>>,
    /// Present if the rows of the outermost materialized view are asked for.
    pub(super) view_rows: Option<Mutex<Option<Arc<ViewRows>>>>,
}

/// Returns a name with only its ASCII letters folded, and with all.
fn spellings(name: &[ast::Ident]) -> (Vec<String>, Vec<String>) {
    let in_ascii = |part: &ast::Ident| {
        part.quote_style.map_or_else(|| part.value.to_ascii_lowercase(), |_| part.value.clone())
    };
    name.iter().map(|part| (in_ascii(part), fold(part))).unzip()
}

fn missing(name: &[String]) -> Error {
    Error::new(UNDEFINED_TABLE, format!("relation \"{}\" does not exist", name.join(".")))
}

impl<'a> Relations<'a> {
    pub(super) fn new(session: &'a Session, catalogs: &'a dyn CatalogProviderList) -> Self {
        Self {
            session,
            catalogs,
            found: Mutex::default(),
            pending: Mutex::default(),
            pivots: PivotQueries::default(),
            histories: Mutex::default(),
            has_ctid: AtomicBool::new(false),
            has_policies: AtomicBool::new(false),
            report: None,
            view_rows: None,
        }
    }

    pub(super) async fn analyze(
        &self,
        state: &SessionState,
        query: &Statement,
        parameters: Parameters<'_>,
    ) -> Result<Analyzed> {
        // Each round finds one more table or the values of a PIVOT, and both have a limit.
        loop {
            let error = match analyzer::analyze(query, (state, self), parameters) {
                Ok(analyzed) => return Ok(analyzed),
                Err(error) => error,
            };
            if !self.add_ctid(&error)
                && !self.wait().await?
                && !self.pivots.run_pending(self.session).await?
            {
                return Err(error);
            }
        }
    }

    /// Gives ordinary tables their `ctid`, if an analysis has failed without it. Returns whether it has.
    pub(super) fn add_ctid(&self, error: &Error) -> bool {
        error.sqlstate == model::sqlstate::UNDEFINED_COLUMN
            && error.message.contains("ctid")
            && !self.has_ctid.swap(true, Ordering::Relaxed)
    }

    /// Finishes the lookup that has ended an analysis. Returns whether there was one.
    pub(super) async fn wait(&self) -> Result<bool> {
        let Some((key, lookup)) = self.pending.lock().take() else { return Ok(false) };
        let table = lookup.await?.ok_or_else(|| missing(&key.0))?;
        self.found.lock().insert(key, table);
        Ok(true)
    }

    fn database(&self, tenant: &str, database: &str) -> Result<Arc<dyn SchemaProvider>> {
        let no_tenant =
            || Error::new(INVALID_CATALOG_NAME, format!("tenant \"{tenant}\" does not exist"));
        let found = self.catalogs.catalog(tenant).ok_or_else(no_tenant)?.schema(database);
        found.ok_or_else(|| {
            Error::new(INVALID_SCHEMA_NAME, format!("database \"{database}\" does not exist"))
        })
    }

    fn rows(&self, written: &[String], key: Key) -> Result<Found> {
        if let Some(found) = self.found.lock().get(&key) {
            return Ok(Arc::clone(found));
        }
        let ([tenant, database, name], reader) = key.clone();
        let mut database = catalog::read_by(self.database(&tenant, &database)?, reader);
        if reader.is_some() && self.report.is_none() {
            database = catalog::confined(database);
        }
        if !database.table_exist(&name) {
            let names = database.table_names();
            let hint = self.session.hint_of_missing(&name, names.iter().map(String::as_str));
            return Err(Error { hint, ..missing(written) });
        }
        let mut lookup = async move { database.table(&name).await }.boxed();
        let Some(found) = (&mut lookup).now_or_never() else {
            *self.pending.lock() = Some((key, lookup));
            return Err(Error::internal("a table is still being looked up"));
        };
        let found = found?.ok_or_else(|| missing(written))?;
        self.found.lock().insert(key, Arc::clone(&found));
        Ok(found)
    }

    /// Returns whose privileges the query of a view reads with. `reader` is that of the query which names it.
    fn reader_within(&self, view: &View, reader: Option<UserId>) -> Result<Option<UserId>> {
        let (catalog, own) = (self.session.catalog(), self.session.identity());
        let asking = reader.map_or(own, |user| Identity::of_view(user, own.tenant));
        if self.report.is_none() {
            check(&catalog, asking, Need::Read(Object::table(view.database, view.id)))?;
        }
        let unlent = Actor::acting(&catalog, asking).map(|it| it.held_without_loan(view.id));
        Ok(Some(match unlent {
            _ if catalog.view_security(view.id).is_invoker() => own.user,
            Some(held) if held.contains(Privileges::SELECT) => asking.user,
            // Such a dump gives the owners of views their privileges only at its end.
            _ if self.session.restores_old_dump() && self.session.login_governs() => own.user,
            _ => self.session.owner_of(view.id),
        }))
    }

    fn callable(&self, database: DatabaseId, routine: Routine, is_in_from: bool) -> Callable {
        let catalog = self.session.catalog();
        let callee = Callee::of(&catalog, database, &routine);
        let row_columns = callee.row_types.keys().filter_map(|name| {
            Some((
                name.clone(),
                catalog::routines::table_columns(&catalog, database, name)?.to_vec(),
            ))
        });
        let columns = callee.columns.clone();
        Callable {
            routine,
            qualified: callee.routine.clone(),
            database,
            columns,
            row_columns: row_columns.collect(),
            row_types: callee.row_types.clone(),
            function: self.session.routines.calls.function(callee, is_in_from),
        }
    }

    fn named(&self, written: &[String], reader: Option<UserId>) -> Result<Relation> {
        let session = self.session;
        let parts = match written {
            [table] if session.is_temporary(written) => {
                vec![meta::TEMPORARY_SCHEMA.to_owned(), table.clone()]
            }
            _ => written.to_vec(),
        };
        let (name, mut path) = match parts.clone().as_slice() {
            [table] => (
                TableReference::bare(table.as_str()),
                [session.tenant_name(), session.locate(written)?.0, table.clone()],
            ),
            [database, table] => (
                TableReference::partial(database.as_str(), table.as_str()),
                [session.tenant_name(), database.clone(), table.clone()],
            ),
            [tenant, database, table] => (
                TableReference::full(tenant.as_str(), database.as_str(), table.as_str()),
                [tenant.clone(), database.clone(), table.clone()],
            ),
            _ => {
                return Err(Error::syntax(format!("improper qualified name: {}", parts.join("."))));
            }
        };
        let reader = reader.or_else(|| super::view_owners::lender_of(session, &parts));
        if let Some(view) = session.view_named(&parts) {
            let (catalog, reader) = (session.catalog(), self.reader_within(&view, reader)?);
            if let Some(history) = catalog.history_of(&view) {
                self.histories.lock().push([
                    path[0].clone(),
                    path[1].clone(),
                    history.name.clone(),
                ]);
            }
            return Ok(Relation::View(views::analyzed(&catalog, &view, path.into(), reader)?));
        }
        let administrator = || session.catalog().user(meta::FIRST_USER).map(|user| user.id);
        let is_open = self.report.is_some() || self.histories.lock().contains(&path);
        let reader = if is_open { administrator() } else { reader };
        let mut rows = self.rows(written, (path.clone(), reader))?;
        if let Some(table) = session.relation_named(&parts).filter(|_| self.report.is_none())
            && let Some(view) = partitions::view_of(session, &table, &path)?
        {
            return Ok(Relation::View(view));
        }
        if self.has_ctid.load(Ordering::Relaxed)
            && let Some(ordinary) = rows.downcast_ref::<OrdinaryRows>()
        {
            rows = Arc::new(ordinary.clone().with_ctid());
        }
        if let Some(series) = rows.downcast_ref::<TskvTable>()
            && session.dumps_hidden_rows(series.definition())
        {
            rows = Arc::new(series.clone().with_hidden_rows());
        }
        let key =
            rows.downcast_ref::<OrdinaryRows>().map(OrdinaryRows::primary_key).unwrap_or_default();
        let ignores_case = path[0] == FILES || session.external(&parts).is_some();
        if parts.len() == 1 && path[2].starts_with("pg_") && key.is_empty() {
            PG_CATALOG.clone_into(&mut path[1]);
        }
        let is_hypertable =
            session.relation_named(&parts).is_some_and(|one| one.hypertable().is_some());
        Ok(Relation::Table { name, path: path.into(), rows, key, ignores_case, is_hypertable })
    }
}

impl Catalog for Relations<'_> {
    /// Line protocol makes tables whose names keep capital letters beyond ASCII, which our DDL folds.
    fn relation(&self, name: &[ast::Ident], reader: Option<UserId>) -> Result<Relation> {
        let (exact, folded) = spellings(name);
        if name.first().is_some_and(sql::partitions::follows_only) {
            partitions::refuse_only(self.session, &folded)?;
        }
        match self.named(&exact, reader) {
            Err(error) if error.names_unknown() && exact != folded => self.named(&folded, reader),
            other => other,
        }
    }

    fn restricted(&self, name: &[ast::Ident], usage: Usage) -> Result<Option<Restricted>> {
        let session = self.session;
        if self.report.is_some() {
            return Ok(None);
        }
        let (exact, folded) = spellings(name);
        let is_exact =
            exact == folded || super::view_owners::relation_id(session, &exact).is_some();
        let written = if is_exact { &exact } else { &folded };
        let Some(Restriction { id, filters, columns }) = restriction_of(session, written, usage)?
        else {
            return Ok(None);
        };
        if name.first().is_some_and(sql::partitions::follows_only) {
            partitions::refuse_only(session, &folded)?;
        }
        let relation = self.named(written, Some(meta::FIRST_USER_ID))?;
        let description = restrictions::describe(session, id);
        self.has_policies.fetch_or(filters.iter().any(|one| one.are_policies), Ordering::Relaxed);
        Ok(Some(Restricted { relation, id, description, filters, columns }))
    }

    fn report(&self, resolved: &Resolved<'_>) {
        self.report.iter().for_each(|report| report.lock().add(resolved));
    }

    fn stored(&self, view: PlannedView, state: &SessionState) -> Result<(LogicalPlan, bool)> {
        match (&self.report, &self.view_rows) {
            (Some(_), _) => {}
            (_, Some(asked)) if !view.is_nested => {
                *asked.lock() = self.session.rows_of_view(&view, state)?
            }
            _ => return self.session.stored_plan(view, state),
        }
        Ok((view.plan, false))
    }

    fn has_long_name(&self, name: &str) -> bool {
        self.session.long_names().contains(name)
    }

    /// Views and defaults name their types without a database, so a name that the search path lacks means the
    /// only type of the tenant that has it.
    fn user_type(&self, name: &[String]) -> Option<UserType> {
        let (catalog, tenant) = (self.session.catalog(), self.session.identity().tenant);
        let bare = name.last()?.as_str();
        let of =
            |database: &meta::Database| database.enums.iter().find(|one| one.name == bare).cloned();
        // With the empty path of a restore, that of `public` comes first.
        let own = || {
            catalog
                .database(tenant, &self.session.database_name())
                .filter(|_| name.len() == 1)
                .cloned()
        };
        self.session.database_of_enum(name).or_else(own).and_then(|database| of(&database)).or_else(
            || {
                let mut all = catalog.databases(tenant).filter_map(|database| of(database));
                all.next().filter(|_| name.len() == 1 && all.next().is_none())
            },
        )
    }

    fn columns(&self, path: &[String]) -> Vec<model::ordinary::OrdinaryColumn> {
        let table = self.session.relation_named(path);
        table.and_then(|table| Some(table.definition()?.columns.clone())).unwrap_or_default()
    }

    fn domains(&self, path: &[String], rows: &dyn TableProvider) -> Vec<(String, UserType)> {
        if let Some(ordinary) = rows.downcast_ref::<OrdinaryRows>() {
            return column_domains(self.session, ordinary.table());
        }
        if let Some(series) = rows.downcast_ref::<TskvTable>() {
            return column_domains(self.session, series.definition());
        }
        // The rows of RETURNING.
        let written = self.row_type_oid(path).and_then(|oid| self.table_of_row_type(oid));
        let table = written.and_then(|path| self.session.relation_named(&path));
        table.map(|table| column_domains(self.session, &table)).unwrap_or_default()
    }

    fn routines(&self, name: &[String], is_in_from: bool) -> Vec<Callable> {
        let found = self.session.routines_named(name).into_iter();
        found.map(|(database, routine)| self.callable(database.id, routine, is_in_from)).collect()
    }

    fn provided(&self, routine: Routine, as_rows: bool) -> Option<Callable> {
        Some(self.callable(sql::timescale_functions::PROVIDED, routine, as_rows))
    }

    fn admit(&self, chosen: Callable, is_in_from: bool, is_in_view: bool) -> Result<Callable> {
        let Callable { database, routine, .. } = chosen;
        if self.report.is_none() {
            self.session.check_execute(database, &routine, !is_in_view)?;
        }
        Ok(self.callable(database, routine, is_in_from))
    }

    fn table_of_row_type(&self, oid: i32) -> Option<Vec<String>> {
        let catalog = self.session.catalog();
        let table = catalog.table_by_object_id(catalog::pg_catalog::objects::object_id(oid))?;
        Some(vec![catalog.database_by_id(table.database)?.name.clone(), table.name.clone()])
    }

    fn row_type_oid(&self, path: &[String]) -> Option<i32> {
        if let [.., schema, name] = path
            && schema == sql::ast::HELD_SCHEMA
        {
            return self.session.held_row_type(name);
        }
        let table = self.session.relation_named(path)?;
        Some(catalog::pg_catalog::objects::row_type_oid(&table))
    }

    fn may_be_stored(&self) -> bool {
        self.report.is_some() || self.session.may_run_stored_sql()
    }

    fn old_rules(&self, mark: sql::marks::Mark) -> analyzer::OldRules {
        super::upgrade::rules_of(self.session, mark)
    }

    fn has_extension(&self, name: &str) -> bool {
        let catalog = self.session.catalog();
        let tenant = catalog.tenant_by_id(self.session.identity().tenant);
        tenant.is_some_and(|tenant| tenant.extensions.iter().any(|one| one == name))
    }

    fn series_key(&self, table: &dyn TableProvider, time: &[&str]) -> Vec<String> {
        if let Some(series) = table.downcast_ref::<TskvTable>() {
            let mut tags = Vec::from_iter(series.definition().tags());
            tags.sort_by_key(|tag| tag.id);
            return tags.into_iter().map(|tag| tag.name.clone()).collect();
        }
        if let Some(view) = table.downcast_ref::<ViewRows>() {
            let keys = &table.schema().fields[..view.aggregation.node.group_expr.len()];
            return keys.iter().map(|key| key.name().clone()).collect();
        }
        let Some(rows) = table.downcast_ref::<OrdinaryRows>() else { return Vec::new() };
        let (times, others): (Vec<_>, Vec<_>) =
            rows.primary_key().into_iter().partition(|name| time.contains(&name.as_str()));
        // A sequence or a function gives each row a value of its own.
        let mut columns = rows.table().ordinary().into_iter().flat_map(|table| &table.columns);
        let is_generated = columns.any(|one| one.default.is_some() && others.contains(&one.name));
        if times.is_empty() || is_generated { Vec::new() } else { others }
    }

    fn declared_series(&self, table: &dyn TableProvider) -> Option<Vec<String>> {
        table.downcast_ref::<TskvTable>()?.definition().declared_series()
    }

    fn stored_order(&self, table: &dyn TableProvider) -> Option<Vec<String>> {
        let table = table.downcast_ref::<TskvTable>()?.definition();
        let tags = table.tags().map(|tag| tag.name.as_str());
        Some(tags.chain([table.time_name()]).map(str::to_owned).collect())
    }

    fn pivot_values(&self, pivot: String, query: LogicalPlan) -> Result<PivotValues> {
        match self.report {
            Some(_) => Err(pivots::in_definition()),
            None => self.pivots.values(pivot, query),
        }
    }

    fn time_steps(&self, steps: TimeSteps) -> Found {
        execution::time_series::table(steps.arguments, steps.includes_last)
    }
}

impl Session {
    /// Returns the external table that a dotted name means, and its database.
    pub fn external(&self, name: &[String]) -> Option<(Arc<meta::Database>, Arc<View>)> {
        let (database, table) = self.locate(name).ok()?;
        let catalog = self.catalog();
        let database = catalog.database(self.identity().tenant, &database)?;
        let view = catalog.view(database.id, table).filter(|view| view.external)?;
        Some((Arc::clone(database), Arc::clone(view)))
    }
}
