//! Opens the scans of a cached plan for another query, and fills its slots.
//!
//! The changed windows of its materialized views are kinds of queries too, with the same constants.
//! Invariant: all these plans read the same snapshots.

use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::physical_plan::ExecutionPlan;
use execution::plan_template::{self, leaves, with_leaves};
use execution::scan::TskvScanExec;
use execution::table::context::ScanContext;
use execution::table::key_filter::JoinKeys;
use execution::table::{BoundValues, ReadOptions};
use futures::future::BoxFuture;
use ordinary_tables::read::{RowScanExec, RowScans, compared_subqueries, join_keys};
use runtime::database::plans::generic::{Dependencies, GenericPlan, PlanInputs};
use runtime::database::plans::{
    CachedKeyQuery, CachedPlan, LayoutPlans, Phase, PlanScans, QueryKind,
};
use runtime::database::threads::leave_connection_thread;
use stored_views::{ChangedWindows, Reading, ViewScanExec, WindowPlans, reads_little};
use values::error::Result;

use super::build::physical_template;
use super::{PlanLookup, store};
use crate::state::Session;

type Plan = Arc<dyn ExecutionPlan>;

/// One query that runs by cached plans. Its methods return `None` if it must be planned after all.
pub(super) struct Reuse<'a> {
    session: &'a Session,
    lookup: &'a PlanLookup,
    values: &'a [ScalarValue],
    context: &'a Arc<ScanContext>,
    options: ReadOptions,
    row_scans: OnceLock<Arc<RowScans>>,
}

impl<'a> Reuse<'a> {
    pub(super) fn new(
        session: &'a Session,
        lookup: &'a PlanLookup,
        values: &'a [ScalarValue],
        context: &'a Arc<ScanContext>,
    ) -> Option<Self> {
        let stage_rows_min = session.stage_rows_min().ok()?.unwrap_or(usize::MAX);
        let options = ReadOptions {
            context: Some(Arc::clone(context)),
            from: session.settings.lock().read_from(),
            partitions_wanted: session.database().template().config().target_partitions(),
            stage_rows_min,
            is_only_shown: false,
        };
        Some(Self { session, lookup, values, context, options, row_scans: OnceLock::new() })
    }

    /// Fills the plan whose scans have the layout that these constants give them.
    pub(super) async fn fill(&self, kept: &LayoutPlans) -> Option<Plan> {
        let any = kept.any_plan()?;
        if !any.is_small {
            leave_connection_thread().await;
        }
        if any.reads_several_sets() {
            self.context.view.expect_several_sets();
        }
        if !any.subqueries.is_empty() {
            return Box::pin(self.fill_after_subqueries(kept, &any)).await;
        }
        let scans = self.open(&any).await?;
        let found = kept.plan_for(&scans)?;
        scans.fill(&found.plan, self.values).ok()
    }

    /// Runs the subqueries first, under the conditions of [`compared_subqueries::find`].
    async fn fill_after_subqueries(&self, kept: &LayoutPlans, any: &CachedPlan) -> Option<Plan> {
        self.row_scans().filter(|_| !self.context.view.is_repeated())?;
        let mut values = self.values.to_vec();
        for subquery in &any.subqueries {
            let scans = self.open(subquery).await.filter(|scans| subquery.fits(scans))?;
            let plan = scans.fill(&subquery.plan, self.values).ok()?;
            if !reads_little(&plan) {
                leave_connection_thread().await;
            }
            let value =
                compared_subqueries::read_value(plan, self.lookup.context.task(self.session)).await;
            values.push(value.ok()?.filter(|value| !value.is_null())?);
        }
        let (options, row_scans) = (self.options.clone(), self.row_scans.clone());
        let scans = Reuse { values: &values, options, row_scans, ..*self }.open(any).await?;
        let has_history = scans.series.iter().any(|scan| scan.times_with_history().is_some());
        let found = kept.plan_for(&scans).filter(|_| !has_history)?;
        scans.fill(&found.plan, &values).ok()
    }

    async fn open(&self, any: &CachedPlan) -> Option<PlanScans> {
        let (views, mut keys) = (self.open_views(&any.plan).await?, Vec::new());
        let mut opened = Vec::new();
        for query in &any.key_queries {
            let scans = self.open_rows(&query.plan, &keys, &opened).await?;
            keys.push(self.read_keys(query, &scans).await.ok()?);
            opened.extend(scans);
        }
        let rows = self.open_rows(&any.plan, &keys, &opened).await?;
        let series = self.open_series(&any.plan, &keys).await?;
        Some(PlanScans { series, rows, views }).filter(|scans| !scans.need_own_plan())
    }

    async fn read_keys(
        &self,
        query: &CachedKeyQuery,
        scans: &[RowScanExec],
    ) -> Result<Option<Vec<ArrayRef>>> {
        if let (Some(direct), [scan]) = (&query.direct, scans)
            && scan.reads_little()
            && let Some(rows) = scan.only_batch()
        {
            return Ok(direct.run(rows, self.values).ok().as_ref().and_then(join_keys::keys_of));
        }
        let plan = with_leaves(Arc::clone(&query.plan), scans.to_vec())?;
        if !reads_little(&plan) {
            leave_connection_thread().await;
        }
        let context = self.lookup.context.task(self.session);
        Ok(join_keys::read_keys(&plan, Some(self.values), context).await?)
    }

    /// Scans of ordinary tables lock their rows only when they are planned.
    fn row_scans(&self) -> Option<&Arc<RowScans>> {
        Some(self.row_scans.get_or_init(|| self.session.row_scans()))
            .filter(|all| all.are_unchecked())
    }

    async fn open_views(&self, plan: &Plan) -> Option<Vec<ViewScanExec>> {
        let (views, mut opened) = (leaves::<ViewScanExec>(plan), Vec::new());
        if views.is_empty() {
            return Some(opened);
        }
        let make_state = || Ok(self.session.state_to_run(&BoundValues::default())?);
        let (config, rows) = (self.session.database().template().config(), self.row_scans()?);
        let reading = Reading::new(config, self.options.clone(), Arc::clone(rows), &make_state);
        for view in views {
            opened.push(view.reopened(&reading, self.values, self).await.ok()?);
        }
        Some(opened)
    }

    /// Takes the rows of the `earlier` scans of key queries where they are the same.
    async fn open_rows(
        &self,
        plan: &Plan,
        keys: &JoinKeys,
        earlier: &[RowScanExec],
    ) -> Option<Vec<RowScanExec>> {
        let mut opened = Vec::new();
        for scan in leaves::<RowScanExec>(plan) {
            opened.push(match earlier.iter().find_map(|other| scan.with_rows_of(other)) {
                Some(scan) => scan,
                None => {
                    scan.reopened(self.row_scans()?, self.context, self.values, keys).await.ok()?
                }
            });
        }
        Some(opened)
    }

    /// Storage may not answer a filter with these constants, or other nodes had better do a part.
    async fn open_series(&self, plan: &Plan, keys: &JoinKeys) -> Option<Vec<TskvScanExec>> {
        let (cluster, mut all) = (self.session.database().cluster(), Vec::new());
        for scan in plan_template::scans(plan) {
            let read = scan.reopening()?.with_keys(keys);
            let opened = scan.like(read.open(cluster, &self.options, self.values).await.ok()??);
            all.push(opened.filter(|one| one.rows_elsewhere() < self.options.stage_rows_min)?);
        }
        Some(all)
    }

    /// The view is analyzed again, because its tables must know the constants of this query.
    async fn plan_windows(
        &self,
        changed: ChangedWindows<'_>,
    ) -> Result<Option<(GenericPlan, Plan)>> {
        let Some(row_scans) = self.row_scans() else { return Ok(None) };
        let bound = BoundValues::default();
        let mut state = self.session.state_to_run(&bound)?;
        state.config_mut().set_extension(Arc::clone(self.context));
        state.config_mut().set_extension(Arc::clone(row_scans));
        let Some(rows) = self.session.view_rows(changed.view(), &state).await? else {
            return Ok(None);
        };
        bound.set(self.values.to_vec());
        let Some(query) = changed.query(rows, &state).await? else { return Ok(None) };
        self.session.database().plans().count(Phase::Optimize);
        let template = physical_template(state.optimize(&query)?, &state, &bound).await?;
        let Some((cached, filled)) = template else { return Ok(None) };
        // Its name belongs to the plan around it, whose inputs and dependencies it shares.
        let generic = GenericPlan {
            inputs: PlanInputs::default(),
            dependencies: Dependencies::default(),
            columns: filled.schema(),
            description: OnceLock::new(),
            layouts: LayoutPlans::new(cached),
            direct: None,
            calls_routines: false,
        };
        Ok(Some((generic, filled)))
    }
}

impl WindowPlans for Reuse<'_> {
    fn plan<'a>(&'a self, changed: ChangedWindows<'a>) -> BoxFuture<'a, Option<Plan>> {
        Box::pin(async move {
            let kind = QueryKind {
                text: changed.name().into(),
                ..QueryKind::clone(&self.lookup.plans.kind)
            };
            let plans = self.session.database().plans().get_or_insert(kind);
            let found = plans.newest();
            if let Some(found) = &found
                && let Some(plan) = self.fill(&found.layouts).await
            {
                return Some(plan);
            }
            leave_connection_thread().await;
            if found.as_ref().map_or_else(|| plans.count_miss(), |found| found.layouts.has_room())
                && let Ok(Some((new, filled))) = Box::pin(self.plan_windows(changed)).await
            {
                store(self.session, &plans, found, new);
                return Some(filled);
            }
            if found.is_some() {
                // The windows have outgrown their plans, so further attempts become rare.
                plans.clear();
            }
            None
        })
    }
}
