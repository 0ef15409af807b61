//! Materialized views in plans: what they have stored takes the place of their aggregation.

use std::sync::Arc;

use analyzer::{Parameters, PlannedView};
use catalog::uses::read_through;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use execution::plan_template::is_immutable;
use execution::storage_error::storage_error;
use execution::table::BoundValues;
use execution::table::unsealed::guard_scans;
use futures::future::BoxFuture;
use meta::{Catalog, LateRows, View};
use model::{TimeRange, sqlstate};
use ordinary_tables::read::{OrdinaryRows, RowScans};
use parking_lot::Mutex;
use sql::ast::select_all;
use sql::statement::Statement;
use stored_views::{Aggregation, Definition, Refresh, Store, ViewRows};
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::planning::relations::Relations;
use crate::planning::views::is_still;
use crate::state::Session;
use crate::state::hidden_rows::ReadingExpired;
use crate::state::routines::mentions;

/// Returns whether a view is to store its results. One that a window set serves needs none,
/// unless it has sealed states or reads another materialized view.
pub fn needs_store(catalog: &Catalog, view: &View) -> bool {
    let is_lower =
        |id| id != view.id && catalog.view_by_id(id).is_some_and(|one| one.materialized.is_some());
    view.materialized.is_some()
        && (view.window_set().is_none()
            || catalog.sealed_of(view).is_some()
            || read_through(catalog, view.id).into_iter().any(is_lower))
        && !catalog.is_read_only()
}

/// Returns the zone in which a view is stored.
pub fn zone_of(view: &View) -> &str {
    view.materialized.as_ref().and_then(|own| own.zone.as_deref()).unwrap_or("UTC")
}

/// Returns whether a view has more rows than its query gives.
fn has_expired_rows(catalog: &Catalog, view: &View) -> bool {
    catalog.sealed_of(view).is_some() || catalog.sealed_age(view).is_some()
}

impl Session {
    /// Does [`analyzer::Catalog::stored`].
    pub(super) fn stored_plan(
        &self,
        planned: PlannedView,
        state: &SessionState,
    ) -> Result<(LogicalPlan, bool)> {
        let catalog = self.catalog();
        let view = catalog.view_by_id(planned.id);
        let is_needed =
            planned.is_nested || view.is_some_and(|view| has_expired_rows(&catalog, view));
        let view = view.filter(|view| is_needed || needs_store(&catalog, view));
        if let Some(database) = view.and_then(|view| catalog.database_by_id(view.database))
            && let Some(rows) = self.rows_of_view(&planned, state)?
            && (rows.has_store || is_needed)
        {
            let mut scan = Arc::clone(&rows).into_plan(&database.name)?;
            if planned.is_nested && rows.aggregation.needs_copy(&planned.plan) {
                scan = rows.aggregation.copy_of(scan, state)?;
            }
            return Ok((
                rows.aggregation.replace_in(planned.plan, scan)?,
                !is_immutable(&LogicalPlan::Aggregate(rows.aggregation.node.clone()))?,
            ));
        }
        Ok((guard_scans(planned.plan, planned.id)?, false))
    }

    pub(super) fn rows_of_view(
        &self,
        planned: &PlannedView,
        state: &SessionState,
    ) -> Result<Option<Arc<ViewRows>>> {
        let catalog = self.catalog();
        let Some(view) = catalog.view_by_id(planned.id) else { return Ok(None) };
        // It needs no privilege: the query of the view is checked.
        let sealed = catalog.sealed_of(view).and_then(|table| {
            let (schema, cluster) =
                (values::column_types::schema(table.ordinary()?), self.database().cluster());
            Some(OrdinaryRows::new(
                Arc::clone(table),
                schema,
                Arc::clone(cluster),
                BoundValues::default(),
            ))
        });
        let mut aggregation = match Aggregation::find(&planned.plan, state) {
            Some(found) if found.is_alone || sealed.is_none() => found,
            None if sealed.is_none() => return Ok(None),
            _ => {
                let message = format!(
                    "the query of \"{}\" no longer fits its states in \"{}\"",
                    view.name,
                    view.sealed_name()
                );
                return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .hint("it must aggregate the rows of its source, and read that once"));
            }
        };
        // Without a TTL, only dropped chunks are hidden, and the view outlives those.
        let source = aggregation.source_id().and_then(|id| catalog.table_by_id(id));
        let expires_rows = source
            .and_then(|table| catalog.database_by_id(table.database))
            .map(|one| one.expires_rows());
        if catalog.sealed_age(view).is_some() || (sealed.is_some() && expires_rows == Some(false)) {
            aggregation = aggregation.with_hidden_rows()?;
        }
        let read =
            read_through(&catalog, view.id).into_iter().filter_map(|id| catalog.view_by_id(id));
        let option = view.materialized.as_ref().and_then(|own| own.late_rows).map(LateRows::name);
        let queries: Vec<_> = read.map(|view| view.definition.as_str()).chain(option).collect();
        let routines = catalog.databases(self.identity().tenant).flat_map(|one| &one.routines);
        let mut definition = Definition::of(
            &aggregation,
            &queries,
            (routines.collect(), &|routine| self.names_relation(&routine.body)),
            sealed.clone(),
            &self.zone(),
        );
        if definition.is_ok() && !is_still(self, view)? {
            definition = Err("it has a text such as 'today', whose meaning changes".to_owned());
        }
        // A commit may have to check the rows of the joined tables.
        let may_store = needs_store(&catalog, view)
            && definition.as_ref().is_ok_and(|own| !own.follows_zone || self.is_in_zone_of(view))
            && self.settings.lock().optimizes()
            && state
                .config()
                .get_extension::<RowScans>()
                .is_some_and(|scans| scans.are_unchecked());
        Ok(Some(ViewRows::new(Arc::clone(view), aggregation, sealed, definition, may_store)))
    }

    fn is_in_zone_of(&self, view: &View) -> bool {
        Zone::named(zone_of(view)).is_none_or(|zone| zone.arrow() == self.zone().arrow())
    }

    fn names_relation(&self, text: &str) -> bool {
        let catalog = self.catalog();
        mentions(text, "from")
            && catalog.databases(self.identity().tenant).any(|database| {
                let tables = catalog.relations(database.id).map(|table| &table.name);
                tables
                    .chain(catalog.views(database.id).map(|view| &view.name))
                    .any(|name| mentions(text, name))
            })
    }

    /// Analyzes a materialized view. Returns `None` if it has no aggregation.
    ///
    /// # Errors
    /// Those of a query that reads it.
    pub fn view_rows<'a>(
        &'a self,
        view: &'a View,
        state: &'a SessionState,
    ) -> BoxFuture<'a, Result<Option<Arc<ViewRows>>>> {
        Box::pin(async move {
            let database = self.catalog().database_by_id(view.database).map(|one| one.name.clone());
            let Some(Statement::Query(all)) =
                select_all(&[database.unwrap_or_default(), view.name.clone()])
            else {
                return Err(Error::internal("a view has a name"));
            };
            let mut relations = Relations::new(self, state.catalog_list().as_ref());
            relations.view_rows = Some(Mutex::default());
            relations.analyze(state, &all, Parameters::Values(&[])).await?;
            Ok(relations.view_rows.and_then(Mutex::into_inner))
        })
    }

    /// Returns the reason if a materialized view cannot store its results.
    ///
    /// # Errors
    /// Those of a query that reads it.
    pub fn why_unstored<'a>(&'a self, view: &'a View) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            Ok(match self.view_rows(view, &self.state()?).await? {
                Some(rows) => rows.definition.as_ref().err().cloned(),
                None => Some(Definition::NO_WINDOW.to_owned()),
            })
        })
    }

    /// Stores the windows of a view that have changed at some times. Returns whether one run was enough.
    ///
    /// # Errors
    /// Those of its query; what the cluster says.
    pub fn refresh_store<'a>(
        &'a self,
        view: &'a Arc<View>,
        times: TimeRange,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            // So what is stored does not depend on the clock.
            let _expired = ReadingExpired::begin(self);
            let (scans, cluster) = (self.pinning_scan_context(None), self.database().cluster());
            // The read view limits the attempts.
            loop {
                let mut state = self.state()?;
                state.config_mut().set_extension(Arc::clone(&scans));
                let Some(rows) = self.view_rows(view, &state).await?.filter(|rows| rows.has_store)
                else {
                    Store::open(cluster, view).await?.discard(cluster).await?;
                    return Ok(true);
                };
                let refresh = Refresh::plan(rows, times, &state).await?;
                if scans.view.confirm().await.map_err(storage_error)? {
                    return Ok(refresh.run(&state).await?);
                }
            }
        })
    }

    /// Does work that computes a view. The users' functions in it run with the privileges of the
    /// view's owner, who has chosen them, and not with those of this session.
    ///
    /// # Errors
    /// Those of the work.
    pub async fn computing_view<T>(
        self: &Arc<Self>,
        view: &View,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let (catalog, who) = (self.catalog(), self.identity());
        let runner = match view.owner.and_then(|id| catalog.user_by_id(id)) {
            Some(owner) if owner.id != who.user => self.for_functions_of(owner).ok(),
            None if !who.is_client => None,
            _ => Some(Arc::clone(self)),
        };
        let mut runner = runner.ok_or_else(|| {
            let message =
                format!("view \"{}\" calls a function, and has no owner in this tenant", view.name);
            Error::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)
                .hint("GRANT it to a role: that makes you its owner")
        });
        // The functions get no rows that their owner may no longer read.
        if let Ok(owner) = &runner
            && owner.identity().user != who.user
            && let Err(error) = owner.why_unstored(view).await
            && error.sqlstate == sqlstate::INSUFFICIENT_PRIVILEGE
        {
            runner = Err(error);
        }
        self.serving_calls_in(runner.as_ref(), work).await
    }
}
