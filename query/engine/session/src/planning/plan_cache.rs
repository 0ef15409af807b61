//! Runs queries by generic plans, because planning takes longer than most queries.
//!
//! A syntax tree keeps its fingerprint and a link to its plans, so a prepared statement reaches them
//! without looking at its syntax. Other statements find the same plans in the node's cache, which
//! accounts for their memory. `build` makes a plan, `dependencies` checks it, `inputs` computes the
//! values of a run, and `reuse` opens its scans.
//!
//! Invariant: a generic plan gives the rows that a plan with literals would give. A run that does
//! not fit, or that fails while its slots are filled, is planned with literals.

mod build;
mod dependencies;
mod inputs;
mod reuse;

use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, FieldRef, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::sql::parser::Statement as DfStatement;
use execution::storage_error::storage_error;
use execution::table::context::ScanContext;
use futures::{StreamExt, stream};
use ordinary_tables::read::RowScanExec;
use runtime::database::plans::generic::{GenericPlan, QueryPlans};
use runtime::database::plans::{Description, Phase, QueryKind};
use runtime::database::threads::leave_connection_thread;
use sql::normalize::{Constant, NormalizedQuery, is_moving, normalize};
use sql::tree::Tree;
use values::error::Result;
use values::types::sql_type;

use self::reuse::Reuse;
use crate::planning::{ResultColumns, for_local_run, is_out_of_memory};
use crate::state::Session;
use crate::state::context::{ContextCell, StatementContext};

/// A longer text is not cached.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// A statement tells the cache of one in so many runs, which keeps its plans from being evicted.
const RUNS_PER_TOUCH: u32 = 16;

/// The text by which a query finds its plans.
struct Fingerprint {
    text: Arc<str>,
    parameters_count: usize,
    /// The constants that were taken out of the text.
    constants: Vec<Constant>,
    plans: ContextCell<Weak<QueryPlans>>,
    runs_count: AtomicU32,
    /// The fingerprint with the constants in their places.
    verbatim: OnceLock<Option<Arc<Fingerprint>>>,
}

/// One run of a query, with the plan that was found for it.
pub(super) struct PlanLookup {
    query: Tree<DfStatement>,
    params: Vec<ScalarValue>,
    context: Arc<StatementContext>,
    fingerprint: Arc<Fingerprint>,
    plans: Arc<QueryPlans>,
    found: Option<Arc<GenericPlan>>,
    now_ns: OnceLock<i64>,
}

/// Returns the description that a query's plan has cached, or else the result of `describe`. Nothing
/// is cached unless the text tells all that the client declared of the parameters.
pub async fn description(
    session: &Session,
    query: &Tree<DfStatement>,
    declared: &[Option<DataType>],
    describe: impl Future<Output = Result<Description>>,
) -> Result<Description> {
    let in_text = |declared: &DataType| sql_type(declared).is_some() && !declared.is_decimal();
    let find = || {
        let count = Fingerprint::from_tree(session, query)?.parameters_count;
        newest_plan(session, query)
            .filter(|_| declared.len() <= count && declared.iter().flatten().all(in_text))
    };
    let Some(plan) = find() else { return describe.await };
    if let Some(description) = plan.description.get() {
        return Ok(description.clone());
    }
    let description = describe.await?;
    Ok(plan.description.get_or_init(|| description).clone())
}

/// Returns whether a query has a generic plan, so that only the catalog decides its columns.
pub fn has_plan(session: &Session, query: &Tree<DfStatement>) -> bool {
    newest_plan(session, query).is_some()
}

fn newest_plan(session: &Session, query: &Tree<DfStatement>) -> Option<Arc<GenericPlan>> {
    let (context, fingerprint) =
        (session.statement_context(), Fingerprint::from_tree(session, query)?);
    let plan = session.database().plans().get(&fingerprint.kind(&context)?)?.newest()?;
    dependencies::are_current(&plan.dependencies, session, &context).then_some(plan)
}

impl Fingerprint {
    fn from_tree(session: &Session, query: &Tree<DfStatement>) -> Option<Arc<Self>> {
        Arc::unwrap_or_clone(query.derived(|syntax| {
            let NormalizedQuery { query, parameters, constants } = normalize(syntax)?;
            Self::new(session, &query, parameters, constants)
        }))
    }

    fn new(
        session: &Session,
        query: &DfStatement,
        parameters_count: usize,
        constants: Vec<Constant>,
    ) -> Option<Arc<Self>> {
        session.database().plans().count(Phase::Print);
        let text = sql::written::query_text(query).filter(|text| text.len() <= TEXT_BYTES_MAX)?;
        let (plans, runs_count, verbatim) = Default::default();
        Some(Arc::new(Self {
            text: text.into(),
            parameters_count,
            constants,
            plans,
            runs_count,
            verbatim,
        }))
    }

    /// Returns `None` if the query has no constants, or one such as `'today'`.
    fn verbatim(&self, session: &Session, query: &DfStatement) -> Option<Arc<Self>> {
        let moves =
            |constant: &Constant| matches!(constant, Constant::Text(text) if is_moving(text));
        if self.constants.is_empty() || self.constants.iter().any(moves) {
            return None;
        }
        self.verbatim
            .get_or_init(|| Self::new(session, query, self.parameters_count, Vec::new()))
            .clone()
    }

    fn kind(&self, context: &StatementContext) -> Option<QueryKind> {
        let (scope, text) = (context.plan_scope.clone()?, Arc::clone(&self.text));
        Some(QueryKind { scope, text, parameters: self.parameters_count })
    }

    fn plans(&self, session: &Session, context: &Arc<StatementContext>) -> Option<Arc<QueryPlans>> {
        if !self.runs_count.fetch_add(1, Ordering::Relaxed).is_multiple_of(RUNS_PER_TOUCH)
            && let Some(plans) = self.plans.get(context).and_then(|plans| plans.upgrade())
        {
            return Some(plans);
        }
        let plans = session.database().plans().get_or_insert(self.kind(context)?);
        self.plans.set(context, Arc::downgrade(&plans));
        Some(plans)
    }
}

impl PlanLookup {
    /// Looks for the plan of a run. Returns `None` if the query or the session can have none.
    pub(super) fn new(
        session: &Session,
        query: &Tree<DfStatement>,
        params: &[ScalarValue],
    ) -> Option<Self> {
        Self::in_context(session, session.statement_context(), query, params)
    }

    /// Does [`Self::new`] for a caller that has the present context.
    pub(super) fn in_context(
        session: &Session,
        context: Arc<StatementContext>,
        query: &Tree<DfStatement>,
        params: &[ScalarValue],
    ) -> Option<Self> {
        context.plan_scope.as_ref()?;
        let mut fingerprint = Fingerprint::from_tree(session, query)?;
        let params = params.get(..fingerprint.parameters_count)?.to_vec();
        let mut plans = fingerprint.plans(session, &context)?;
        // No slots can stand for the constants, but a dashboard repeats these too.
        if plans.is_backing_off()
            && let Some(verbatim) = fingerprint.verbatim(session, query)
        {
            let of_verbatim = verbatim.plans(session, &context)?;
            if of_verbatim.newest().is_none() {
                plans.count_miss();
            }
            (plans, fingerprint) = (of_verbatim, verbatim);
        }
        let mut found = plans.find(&params);
        if found
            .take_if(|plan| !dependencies::are_current(&plan.dependencies, session, &context))
            .is_some()
        {
            plans.clear();
        }
        Some(Self {
            query: query.clone(),
            params,
            context,
            fingerprint,
            plans,
            found,
            now_ns: OnceLock::new(),
        })
    }

    pub(super) fn has_plan(&self) -> bool {
        self.found.is_some()
    }

    /// Returns whether the run takes less time than handing it to another thread.
    pub(super) fn is_brief(&self) -> bool {
        self.found
            .as_ref()
            .and_then(|plan| plan.direct.as_ref())
            .is_some_and(|direct| direct.is_brief)
    }

    /// Computes a query of one value without FROM by its direct plan.
    pub(super) fn run_scalar(&self, session: &Session) -> Option<(FieldRef, ArrayRef)> {
        let plan = self
            .found
            .as_ref()
            .filter(|plan| plan.inputs.page.is_none() && !plan.calls_routines)?;
        let (direct, field) = (plan.direct.as_ref()?, plan.columns.fields().first()?);
        let value = direct.run_scalar(&self.slot_values(session, &plan.inputs)?)?.ok()?;
        if field.metadata().is_empty() {
            return Some((Arc::clone(field), value));
        }
        // The value may be an OID, which gets its name.
        let row = RecordBatch::try_new(Arc::clone(&plan.columns), vec![value]).ok()?;
        let row = ResultColumns::new(session, &self.context, &plan.columns, &plan.columns)
            .apply(row)
            .ok()?;
        Some((Arc::clone(&row.schema_ref().fields()[0]), Arc::clone(row.column(0))))
    }

    /// Computes a constant or a key lookup by its direct plan.
    pub(super) async fn run_directly(&self, session: &Session) -> Option<RecordBatch> {
        let plan = self.found.as_ref().filter(|plan| !plan.calls_routines)?;
        let direct = plan.direct.as_ref()?;
        let values = self.slot_values(session, &plan.inputs)?;
        let Some(source) = &direct.source else {
            return self.finish_directly(session, direct.one_row.clone(), &values);
        };
        let row_scans = Some(session.row_scans()).filter(|scans| scans.are_unchecked())?;
        let scans = session.scan_context(session.transaction_scans());
        let scan = source.downcast_ref::<RowScanExec>()?.reopened(&row_scans, &scans, &values, &[]);
        let rows = scan.await.ok()?.only_batch()?;
        scans.view.confirm().await.ok().filter(|is_consistent| *is_consistent)?;
        self.finish_directly(session, rows, &values)
    }

    /// Computes a query without FROM that calls users' functions, on the task that runs their bodies.
    /// They may have effects, so a run that fails is not planned again.
    pub(super) async fn run_calls(&self, session: &Session) -> Result<Option<RecordBatch>> {
        let Some(plan) = self.found.as_ref().filter(|plan| plan.calls_routines) else {
            return Ok(None);
        };
        let Some(direct) = &plan.direct else { return Ok(None) };
        let Some(values) = self.slot_values(session, &plan.inputs) else { return Ok(None) };
        if session.calls_stable_readers(&self.query) {
            let view = &session.scan_context(None).view;
            session.share_view(&self.query, view);
            while !view.confirm().await.map_err(storage_error)? {}
        }
        let config = self.context.config_with_calls(session);
        let rows = Box::pin(direct.run_with_calls(&values, config.options())).await?;
        session.database().plans().hits.fetch_add(1, Ordering::Relaxed);
        let result = ResultColumns::new(session, &self.context, rows.schema_ref(), &plan.columns);
        Ok(Some(result.apply(rows)?))
    }

    fn finish_directly(
        &self,
        session: &Session,
        source: RecordBatch,
        values: &[ScalarValue],
    ) -> Option<RecordBatch> {
        let plan = self.found.as_ref()?;
        let mut rows = plan.direct.as_ref()?.run(source, values).ok()?;
        if let Some(page) = self.page(plan) {
            let [start, end] = [page.start, page.end].map(|position| position.min(rows.num_rows()));
            rows = rows.slice(start, end - start);
        }
        session.database().plans().hits.fetch_add(1, Ordering::Relaxed);
        ResultColumns::new(session, &self.context, rows.schema_ref(), &plan.columns)
            .apply(rows)
            .ok()
    }

    fn page(&self, plan: &GenericPlan) -> Option<Range<usize>> {
        plan.inputs.page?.rows(&self.params)
    }

    /// Starts the operators of a generic plan. Returns `None` if the run needs a plan with literals.
    pub(super) async fn start(
        mut self,
        session: &Session,
        scans: &Arc<ScanContext>,
    ) -> Result<Option<(SendableRecordBatchStream, SchemaRef)>> {
        // The view limits the attempts.
        let (generic, filled) = loop {
            let Some((generic, filled)) = self.open(session, scans).await else { return Ok(None) };
            if scans.view.confirm().await.map_err(storage_error)? {
                break (generic, filled);
            }
            self.found = Some(generic);
        };
        session.tell_of_scans(scans);
        if !::stored_views::reads_little(&filled) {
            leave_connection_thread().await;
        }
        let mut plan = for_local_run(filled)?;
        if let Some(page) = self.page(&generic) {
            let input = Arc::new(CoalescePartitionsExec::new(plan));
            plan = Arc::new(GlobalLimitExec::new(input, page.start, Some(page.len())));
        }
        let columns = Arc::clone(&generic.columns);
        if generic.calls_routines {
            return Ok(Some((
                execute_stream(plan, self.context.task_with_calls(session))?,
                columns,
            )));
        }
        let mut rows = execute_stream(plan, self.context.task(session))?;
        if generic.inputs.projected.is_empty() {
            return Ok(Some((rows, columns)));
        }
        // A literal may get a wider type than a slot has, as a time after the year 2262 does.
        let (schema, first) = (rows.schema(), rows.next().await);
        if matches!(&first, Some(Err(error)) if !is_out_of_memory(error)) {
            values::token::check()?;
            return Ok(None);
        }
        let rest = first.is_some().then_some(rows);
        let rows = stream::iter(first).chain(stream::iter(rest).flatten());
        Ok(Some((Box::pin(RecordBatchStreamAdapter::new(schema, rows)), columns)))
    }

    /// Fills the plan that was found, or makes one if that is worth a try.
    pub(super) async fn open(
        &self,
        session: &Session,
        scans: &Arc<ScanContext>,
    ) -> Option<(Arc<GenericPlan>, Arc<dyn ExecutionPlan>)> {
        let cache = session.database().plans();
        let values = self.found.as_ref().and_then(|plan| self.slot_values(session, &plan.inputs));
        if let Some((plan, values)) = self.found.as_ref().zip(values.as_ref())
            && let Some(filled) =
                Reuse::new(session, self, values, scans)?.fill(&plan.layouts).await
        {
            cache.hits.fetch_add(1, Ordering::Relaxed);
            return Some((Arc::clone(plan), filled));
        }
        cache.misses.fetch_add(1, Ordering::Relaxed);
        scans.notices.take();
        // Another layout is worth another plan; values that fit no slot are not.
        let is_worth_planning = match &self.found {
            Some(plan) => values.is_some() && plan.layouts.has_room(),
            None => self.plans.count_miss(),
        };
        if !is_worth_planning {
            return None;
        }
        let (new, filled) = Box::pin(self.build(session, scans)).await?;
        Some((store(session, &self.plans, self.found.clone(), new), filled))
    }
}

/// Caches a new plan: as a further layout of the one that was found, or else by itself.
fn store(
    session: &Session,
    plans: &Arc<QueryPlans>,
    found: Option<Arc<GenericPlan>>,
    new: GenericPlan,
) -> Arc<GenericPlan> {
    let stored = if let Some(found) = found.filter(|found| found.inputs.are_like(&new.inputs)) {
        found.layouts.add(new.layouts);
        found
    } else {
        let new = Arc::new(new);
        plans.add(Arc::clone(&new));
        new
    };
    session.database().plans().put(plans);
    stored
}
