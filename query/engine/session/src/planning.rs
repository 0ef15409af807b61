//! A query to its rows.
//!
//! What changes a query on its way, in this order, which later passes rely on:
//!
//! | on         | by                                                                               |
//! |------------|----------------------------------------------------------------------------------|
//! | its tokens | `sql::parser`: limits, and the clauses that sqlparser lacks                      |
//! | its tree   | `locked_rows`: the rows that a query has locked, in the place of their table     |
//! |            | `analyzer`: casts to the types of parameters                                     |
//! |            | `files`: tables in the place of `read_csv` and its like                          |
//! |            | `analyzer`: names and types, with the tables and views of `relations`            |
//! |            | `analyzer`: the policies and the grants on columns that `restrictions` finds     |
//! | its plan   | the rules of `runtime::database::rules`                                          |
//! |            | the cut into stages (`execution::stages`), then `execution::cancellation`        |
//!
//! A plan that is kept takes the place of all between the declared types and the cancellation (`plan_cache`).

pub mod binding;
pub mod checked;
pub mod domains;
mod explained;
pub mod files;
pub mod fixed_times;
pub mod held_rows;
pub mod hidden_counts;
mod locked_rows;
pub mod measurement;
mod on_demand;
mod origins;
pub mod parameters;
pub mod pivots;
pub mod plan_cache;
mod relations;
pub(crate) mod restrictions;
pub mod stored_views;
pub mod type_uses;
pub mod upgrade;
pub mod uses;
pub(crate) mod view_owners;
pub mod views;
mod wire_types;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ::stored_views::ViewRows;
use analyzer::{Analyzed, Parameters};
use cluster::ReadView;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{FieldRef, Schema, SchemaRef};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::source_as_provider;
use datafusion::error::DataFusionError;
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::stream::{
    RecordBatchReceiverStreamBuilder, RecordBatchStreamAdapter,
};
use datafusion::physical_plan::{EmptyRecordBatchStream, ExecutionPlan, execute_stream};
use datafusion::sql::parser::Statement as DfStatement;
use execution::cancellation::{interruptible, unless_stopped};
use execution::rules::empty_strings::test_lengths;
use execution::rules::json_prefilters::search_bytes_first;
use execution::rules::late_fields::filter_in_scans;
use execution::rules::sequence_order::all_row_by_row;
use execution::scan::turns::with_shared_reading;
use execution::stages;
use execution::storage_error::storage_error;
use execution::table::context::{ScanContext, ScanNotices, TransactionScans};
use execution::table::early_reads::EarlyReads;
use execution::table::{BoundValues, TskvTable};
use expressions::functions::characters::without_blanks;
use expressions::walk::WalkPlan;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use model::{Reason, sqlstate};
use ordinary_tables::read::{RowScans, with_build_keys};
use sql::statement::Statement;
use tokio::runtime::Handle;
use values::error::{Error, Result};
use values::named::{NamedColumns, as_stored, is_stored_otherwise};
use values::time_zone::Zone;
use values::token::{CancelOnDrop, StatementToken};

use crate::planning::plan_cache::PlanLookup;
use crate::planning::relations::Relations;
use crate::state::Session;
use crate::state::context::StatementContext;
use crate::state::notice::Notice;
use catalog::pg_catalog::names::CatalogNames;
use catalog::settings::{SHUFFLE_ROWS, STAGE_ROWS};
use runtime::database::plans::Phase;
use runtime::database::threads::{begin_here, caught, leave_connection_thread};

/// Batches a query may be ahead of its client.
const BATCHES_AHEAD: usize = 2;
/// A query whose first batches take more is only one batch ahead.
const AHEAD_BYTES_MAX: usize = 4 << 20;
/// An answer of no more rows needs no task of its own, which would wait behind long queries.
const ANSWER_ROWS_FEW: usize = 8_192;

/// A plan, and the names and types of its columns for clients.
type Ready = (Arc<dyn ExecutionPlan>, SchemaRef);

/// Turns the batches of a plan into those of its result, which also have the names of objects.
struct ResultColumns {
    schema: SchemaRef,
    named: NamedColumns,
    objects: Arc<CatalogNames>,
    zone: Zone,
}

impl ResultColumns {
    fn new(
        session: &Session,
        context: &StatementContext,
        computed: &Schema,
        columns: &SchemaRef,
    ) -> Self {
        let schema = labelled(computed, columns);
        let named = NamedColumns::of(&schema);
        Self {
            schema: named.schema(&schema),
            named,
            objects: Arc::clone(&context.names),
            zone: session.zone(),
        }
    }

    fn apply(&self, batch: RecordBatch) -> datafusion::common::Result<RecordBatch> {
        let (_, mut columns, rows_count) = batch.into_parts();
        let options = RecordBatchOptions::new().with_row_count(Some(rows_count));
        self.named.name(&mut columns, self.objects.as_ref(), &self.zone)?;
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?)
    }
}

fn stream_of(batch: RecordBatch) -> SendableRecordBatchStream {
    let schema = batch.schema();
    Box::pin(RecordBatchStreamAdapter::new(
        schema,
        stream::iter((batch.num_rows() > 0).then_some(Ok(batch))),
    ))
}

/// Returns the columns of some rows under the names and types that the analyzer has found.
fn labelled(computed: &Schema, columns: &SchemaRef) -> SchemaRef {
    let pairs = computed.fields().iter().zip(columns.fields());
    if pairs.len() == columns.fields().len()
        && pairs.clone().all(|(own, told)| {
            own.data_type() == told.data_type() && own.is_nullable() == told.is_nullable()
        })
    {
        return Arc::clone(columns);
    }
    let fields = pairs.map(|(own, told)| {
        told.as_ref()
            .clone()
            .with_data_type(own.data_type().clone())
            .with_nullable(own.is_nullable())
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

fn is_out_of_memory(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::ResourcesExhausted(_))
}

/// Computes a query of one value without FROM on this thread. Returns `None` if it has no direct plan
/// yet or fails, and must run as a statement.
pub fn constant_value(
    session: &Session,
    context: Arc<StatementContext>,
    query: &Statement,
    params: &[ScalarValue],
) -> Option<(FieldRef, ArrayRef)> {
    let Statement::Query(query) = query else { return None };
    PlanLookup::in_context(session, context, query, params)?.run_scalar(session)
}

/// Runs a query with parameters; what may take long on the threads of queries: one that never yields holds
/// up other queries, but no connection, no cancel and no write.
pub fn query<'a>(
    session: &'a Arc<Session>,
    query: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
    answer(session, query, params).map(|rows| stored_rows(rows?).map(trimmed_rows)).boxed()
}

fn stored_rows(rows: SendableRecordBatchStream) -> Result<SendableRecordBatchStream> {
    if !rows.schema().fields().iter().any(|field| is_stored_otherwise(field)) {
        return Ok(rows);
    }
    let schema = as_stored(&RecordBatch::new_empty(rows.schema()))?.schema();
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows.map(|batch| Ok(as_stored(&batch?)?)))))
}

fn trimmed_rows(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(
        rows.schema(),
        rows.map(|batch| Ok(without_blanks(batch?)?)),
    ))
}

/// Runs a query whose rows go to the client. Computed `char` values keep their padding.
pub fn answer<'a>(
    session: &'a Arc<Session>,
    query: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
    if let Err(error) = checked::check_may_lock(session, query) {
        return Box::pin(std::future::ready(Err(error)));
    }
    if sql::locking::locks_rows(query) {
        return locked_rows::query(session, query, params);
    }
    unclaimed_query(session, query, params)
}

/// Runs a query whose rows are not locked before.
fn unclaimed_query<'a>(
    session: &'a Arc<Session>,
    query: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
    if session.is_in_block() {
        return checked::query(session, query, params);
    }
    unchecked_query(session, query, params)
}

pub fn unchecked_query<'a>(
    session: &'a Arc<Session>,
    query: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
    Box::pin(run_query(session, query, params))
}

async fn run_query(
    session: &Arc<Session>,
    query: &Statement,
    params: &[ScalarValue],
) -> Result<SendableRecordBatchStream> {
    let Statement::Query(query) = query else {
        return Err(Error::internal("a query was expected"));
    };
    if session.transaction.lock().is_on_demand {
        return Box::pin(on_demand::run(session, query, params)).await;
    }
    let catalog_version = session.database().catalog().version();
    let lookup = PlanLookup::new(session, query, params);
    if let Some(lookup) = lookup.as_ref().filter(|lookup| lookup.is_brief())
        && let Some(batch) = lookup.run_directly(session).await
    {
        return Ok(stream_of(batch));
    }
    if let Some(lookup) = &lookup
        && let Some(batch) = lookup.run_calls(session).await?
    {
        return Ok(stream_of(batch));
    }
    Box::pin(run_on_query_threads(session, query, params, lookup, catalog_version)).await
}

/// Starts a query here, and goes on with it on the threads of queries once it waits or is planned.
async fn run_on_query_threads(
    session: &Arc<Session>,
    query: &sql::tree::Tree<DfStatement>,
    params: &[ScalarValue],
    lookup: Option<PlanLookup>,
    catalog_version: u64,
) -> Result<SendableRecordBatchStream> {
    let runtime = session.database();
    let threads = runtime.query_threads();
    let needs_planning = !lookup.as_ref().is_some_and(PlanLookup::has_plan);
    let (session, query, params) = (Arc::clone(session), query.clone(), params.to_vec());
    let token = StatementToken::of_part();
    let stopped_unread = CancelOnDrop(Arc::clone(&token));
    let run = async move {
        if needs_planning {
            leave_connection_thread().await;
        }
        let mut rows = unless_stopped(session.start_query(&query, params, lookup).await?);
        let (mut first, mut count, mut next) = (Vec::new(), 0, Some(rows.next().await));
        let ended = loop {
            let Some(ready) = next else { break false };
            let Some(batch) = ready else { break true };
            let added = batch.as_ref().ok().map(RecordBatch::num_rows);
            first.push(batch);
            let Some(added) = added else { break true };
            count += added;
            if count > ANSWER_ROWS_FEW || first.len() > 2 * BATCHES_AHEAD || is_large(&first) {
                break false;
            }
            next = rows.next().now_or_never();
        };
        Ok((first, rows, ended))
    };
    let run = Box::pin(token.scope(caught(run).boxed()));
    let (mut first, rows, ended) = begin_here(threads, run, needs_planning).await?;
    if matches!(first[..], [Err(_)])
        && runtime.catalog().version() != catalog_version
        && let Some(Err(error)) = first.pop()
    {
        // Queries take no locks, so a column may have got a wider type and new values meanwhile.
        let error = Error::from(error);
        return Err(match error.sqlstate == sqlstate::NUMERIC_VALUE_OUT_OF_RANGE {
            true => error.because(Reason::OutdatedDefinition),
            false => error,
        });
    }
    let schema = rows.schema();
    let batches_ahead = if !ended && is_large(&first) { 1 } else { BATCHES_AHEAD + 1 };
    let first = stream::iter(first);
    if ended {
        return Ok(Box::pin(RecordBatchStreamAdapter::new(schema, first)));
    }
    let rows = first.chain(read_ahead(rows, batches_ahead, &token, threads)).inspect(move |_| {
        let _until_dropped = &stopped_unread;
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)))
}

fn is_large(batches: &[datafusion::common::Result<RecordBatch>]) -> bool {
    let bytes = batches.iter().flatten().map(model::points::batch_bytes);
    bytes.sum::<usize>() > AHEAD_BYTES_MAX
}

/// Computes the next batches on the threads of queries. If the statement is stopped, its operators
/// free their memory at once, also while nobody reads.
fn read_ahead(
    mut rows: SendableRecordBatchStream,
    batches_ahead: usize,
    token: &Arc<StatementToken>,
    threads: &Handle,
) -> SendableRecordBatchStream {
    let mut builder = RecordBatchReceiverStreamBuilder::new(rows.schema(), batches_ahead);
    let (sender, own) = (builder.tx(), Arc::clone(token));
    let send = async move {
        while let Ok(place) = sender.reserve().await
            && let Some(batch) = rows.next().await
        {
            place.send(batch);
        }
    };
    let task = async move {
        let stopped = own.statement().cancelled();
        tokio::select! {
            () = send => Ok(()),
            Some(reason) = stopped.map(|reason| (!own.statement().applies()).then_some(reason)) => {
                Err(DataFusionError::from(reason))
            }
        }
    };
    token.enter(|| builder.spawn_on(task, threads));
    builder.build()
}

/// Opens the scans of a query's generic plan without running it; `None` if it has none for this run.
pub(crate) fn generic_plan<'a>(
    session: &'a Session,
    query: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Option<Arc<dyn ExecutionPlan>>> {
    Box::pin(async move {
        let Statement::Query(query) = query else { return None };
        let scans = session.pinning_scan_context(session.transaction_scans());
        Some(PlanLookup::new(session, query, params)?.open(session, &scans).await?.1)
    })
}

/// Plans a query without running it.
pub fn physical_plan<'a>(
    session: &'a Session,
    query: &'a Statement,
    params: Vec<ScalarValue>,
) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
    Box::pin(async move {
        let Statement::Query(query) = query else {
            return Err(Error::internal("a query was expected"));
        };
        Ok(session.physical_plan_in(&session.state()?, query, &params).await?.0)
    })
}

impl Session {
    async fn start_query(
        self: &Arc<Self>,
        query: &sql::tree::Tree<DfStatement>,
        params: Vec<ScalarValue>,
        lookup: Option<PlanLookup>,
    ) -> Result<SendableRecordBatchStream> {
        if let Some(lookup) = lookup.as_ref().filter(|lookup| !lookup.is_brief())
            && let Some(batch) = lookup.run_directly(self).await
        {
            return Ok(stream_of(batch));
        }
        let explained = explained::Planning::begin(self, query, &params);
        let (mut rows, columns) = self.rows(query, params, lookup, explained.as_ref()).await?;
        if let Some(explained) = explained {
            rows = explained.added_to(rows);
        }
        let result = ResultColumns::new(self, &self.statement_context(), &rows.schema(), &columns);
        let schema = Arc::clone(&result.schema);
        let rows = rows.map(move |batch| result.apply(batch?));
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)))
    }

    /// Plans a query and begins to run it. Where a stage on another node fails before it gave a row (the
    /// node may be lost), all rows are read from here instead: what is wrong then is told as it is.
    async fn rows(
        self: &Arc<Self>,
        query: &sql::tree::Tree<DfStatement>,
        params: Vec<ScalarValue>,
        lookup: Option<PlanLookup>,
        mut explained: Option<&explained::Planning>,
    ) -> Result<(SendableRecordBatchStream, SchemaRef)> {
        let transaction = self.transaction_scans();
        let mut scans = self.scan_context(transaction.clone());
        self.share_view(query, &scans.view);
        if let Some(lookup) = lookup
            && let Some(started) = lookup.start(self, &scans).await?
        {
            return Ok(started);
        }
        let (mut state, mut may_shuffle) = (self.state_to_run(&BoundValues::default())?, true);
        // At most three attempts: with shuffles, with other stages, and with none.
        loop {
            let notices = scans.notices.clone();
            if let Some(explained) = explained {
                state.config_mut().set_extension(explained.early_reads());
            } else if matches!(query.as_ref(), DfStatement::Explain(asked) if !asked.options.analyze)
            {
                state.config_mut().set_extension(EarlyReads::of_explain(false));
            }
            let (mut plan, columns) =
                self.consistent_plan(&mut state, (query.as_ref(), &params), scans).await?;
            if self.transaction.lock().is_on_demand {
                plan = all_row_by_row(plan)?;
            }
            if let Some(explained) = explained.take() {
                explained.end();
            }
            if !stages::has_stages(&plan)? {
                let rows = execute_stream(for_local_run(plan)?, state.task_ctx())?;
                return Ok((self.telling(notices, rows), columns));
            }
            let plan = interruptible(stages::finished(plan, &mut state).await?)?;
            let mut rows = self.telling(notices, execute_stream(plan, state.task_ctx())?);
            let schema = rows.schema();
            match rows.next().await {
                // What found no memory would find none again.
                Some(Err(error)) if is_out_of_memory(&error) => return Err(error.into()),
                Some(Err(error)) if may_shuffle && stages::is_refused_shuffle(&error) => {
                    tracing::info!(%error, "a query is done once more, without shuffles");
                    (state, may_shuffle) =
                        (self.state_with_stages(&BoundValues::default(), Some(0))?, false);
                }
                Some(Err(error)) => {
                    tracing::info!(%error, "a query is done once more, without stages");
                    state = self.state()?;
                }
                Some(Ok(first)) => {
                    let rest = rows.map(|batch| batch.map_err(stages::explain_lost_node));
                    let rows = stream::once(async { Ok(first) }).chain(rest);
                    return Ok((Box::pin(RecordBatchStreamAdapter::new(schema, rows)), columns));
                }
                None => return Ok((Box::pin(EmptyRecordBatchStream::new(schema)), columns)),
            }
            scans = self.scan_context(transaction.clone());
            self.share_view(query, &scans.view);
        }
    }

    pub(crate) fn scan_context(&self, transaction: Option<TransactionScans>) -> Arc<ScanContext> {
        let from = self.settings.lock().read_from();
        self.scan_context_with(transaction, || self.database().cluster().read_view_from(from))
    }

    /// Returns a context for work that takes locks between its scans, or keeps the position of each replica set.
    pub(crate) fn pinning_scan_context(
        &self,
        transaction: Option<TransactionScans>,
    ) -> Arc<ScanContext> {
        self.scan_context_with(transaction, || self.database().cluster().pinning_view())
    }

    fn scan_context_with(
        &self,
        transaction: Option<TransactionScans>,
        new_view: impl FnOnce() -> ReadView,
    ) -> Arc<ScanContext> {
        Arc::new(ScanContext {
            view: self.fixed_view().unwrap_or_else(|| new_view().into()),
            transaction,
            notices: ScanNotices::default(),
            stored_rows: self.settings.lock().stored_rows,
            has_pinned_states: false.into(),
        })
    }

    /// Plans a query so that its scans see the same commits.
    async fn consistent_plan(
        &self,
        state: &mut SessionState,
        (query, params): (&DfStatement, &[ScalarValue]),
        scans: Arc<ScanContext>,
    ) -> Result<Ready> {
        state.config_mut().set_extension(Arc::clone(&scans));
        // The view limits the attempts.
        loop {
            let opened =
                state.config().get_extension::<ScanContext>().unwrap_or_else(|| Arc::clone(&scans));
            // Those of a kept plan that did not fit.
            opened.notices.take();
            let plan = self.physical_plan_in(state, query, params).await?;
            if scans.view.confirm().await.map_err(storage_error)? {
                self.check_dump(query)?;
                self.tell_of_scans(&opened);
                return Ok(plan);
            }
            state.config_mut().set_extension(self.row_scans());
        }
    }

    fn tell_of_scans(&self, scans: &ScanContext) {
        scans.notices.take().into_iter().for_each(|text| self.notice(Notice::incomplete(text)));
    }

    /// Passes on the notices of scans that are opened while rows are computed, as subqueries do for each outer row.
    fn telling(
        self: &Arc<Self>,
        notices: ScanNotices,
        mut rows: SendableRecordBatchStream,
    ) -> SendableRecordBatchStream {
        let (session, schema) = (Arc::downgrade(self), rows.schema());
        let told = stream::poll_fn(move |context| {
            let next = rows.poll_next_unpin(context);
            for text in notices.take_late() {
                session.upgrade().inspect(|session| session.notice(Notice::incomplete(text)));
            }
            next
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, told))
    }

    /// Makes the state of a query that other nodes may do a part of.
    pub(crate) fn state_to_run(&self, bound: &BoundValues) -> Result<SessionState> {
        // The default, -1, is no count.
        let shuffle_rows_min = self.settings.lock().get(SHUFFLE_ROWS)?.parse().ok();
        self.state_with_stages(bound, shuffle_rows_min)
    }

    fn state_with_stages(
        &self,
        bound: &BoundValues,
        shuffle_rows_min: Option<usize>,
    ) -> Result<SessionState> {
        let mut state = self.state_with(bound)?;
        if let Some(rows_min) = self.stage_rows_min()? {
            let from = self.settings.lock().read_from();
            let thresholds = stages::StageThresholds { rows_min, shuffle_rows_min };
            stages::allow(&mut state, self.identity().tenant, thresholds, from)?;
        }
        Ok(state)
    }

    /// Returns from how many rows on other nodes those work on what they read; `None` where there are no
    /// others.
    pub(crate) fn stage_rows_min(&self) -> Result<Option<usize>> {
        if !self.database().has_stages() || !self.settings.lock().optimizes() {
            return Ok(None);
        }
        let rows = self.settings.lock().get(STAGE_ROWS)?;
        Ok(rows.parse().ok())
    }

    /// Plans a query to be run.
    async fn physical_plan_in(
        &self,
        state: &SessionState,
        query: &DfStatement,
        params: &[ScalarValue],
    ) -> Result<Ready> {
        let (mut analyzed, has_policies) =
            self.analyze_with_policies(state, query, Parameters::Values(params)).await?;
        if has_policies {
            analyzed.plan = hidden_counts::restrict_explain(state, analyzed.plan)?;
        }
        self.optimize(state, analyzed).await
    }

    async fn optimize(&self, state: &SessionState, analyzed: Analyzed) -> Result<Ready> {
        let Analyzed { plan, columns, .. } = analyzed;
        let columns = origins::noted(self, &plan, &columns);
        self.database().plans().count(Phase::Optimize);
        let scans = state.config().get_extension::<ScanContext>();
        if let Some(scans) = &scans
            && may_read_several_sets(&plan)?
        {
            scans.view.expect_several_sets();
        }
        let physical = ordinary_tables::read::join_keys::physical_plan(state, &plan).await?.plan;
        if let Some(scans) = scans.filter(|_| execution::apply::has_inner_queries(&physical)) {
            let has_snapshot = scans.view.expect_late_scans(self.identity().tenant);
            // Scans that share earlier ordinary tables read the states anew.
            let rows = state.config().get_extension::<RowScans>();
            let are_own = rows.is_some_and(|rows| rows.are_of_one_query());
            scans.has_pinned_states.store(has_snapshot && are_own, Ordering::Release);
        }
        Ok((physical, columns))
    }

    /// The one way from a syntax tree to a plan.
    pub(crate) async fn analyze(
        &self,
        state: &SessionState,
        query: &DfStatement,
        parameters: Parameters<'_>,
    ) -> Result<Analyzed> {
        Ok(self.analyze_with_policies(state, query, parameters).await?.0)
    }

    /// Also returns whether policies limit the rows that the query reads.
    async fn analyze_with_policies(
        &self,
        state: &SessionState,
        query: &DfStatement,
        parameters: Parameters<'_>,
    ) -> Result<(Analyzed, bool)> {
        leave_connection_thread().await;
        self.database().plans().count(Phase::Analyze);
        let opened = if files::reads_files(query) {
            Some(
                Box::pin(self.open_files(
                    state,
                    query,
                    matches!(parameters, Parameters::Values(_)),
                ))
                .await?,
            )
        } else {
            None
        };
        let (state, query) =
            opened.as_ref().map_or((state, query), |opened| (&opened.state, &opened.query));
        let relations = Relations::new(self, state.catalog_list().as_ref());
        let mut analyzed = relations.analyze(state, query, parameters).await?;
        if let Some(warning) = analyzed.warning.take() {
            // A cached plan would not warn other sessions.
            analyzed.is_specific = true;
            self.warn_once(warning);
        }
        // Each cast to a domain makes a plan specific.
        if analyzed.is_specific {
            let plan = self.without_repeated_checks(analyzed.plan, state, query, parameters);
            analyzed.plan = Box::pin(plan).await?;
        }
        Ok((analyzed, relations.has_policies.into_inner()))
    }
}

/// Returns whether a plan is likely to need a snapshot. Ordinary tables share a replica set, but late scans need one.
fn may_read_several_sets(plan: &LogicalPlan) -> Result<bool> {
    let (mut count, mut has_series, mut has_view, mut is_correlated) = (0, false, false, false);
    plan.inspect_with_subqueries(&mut |node| {
        match node {
            LogicalPlan::TableScan(scan) => {
                count += 1;
                if let Ok(table) = source_as_provider(&scan.source) {
                    has_series |= table.downcast_ref::<TskvTable>().is_some();
                    has_view |= table.downcast_ref::<ViewRows>().is_some();
                }
            }
            LogicalPlan::Subquery(inner) => is_correlated |= !inner.outer_ref_columns.is_empty(),
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(has_view || is_correlated || (count > 1 && has_series))
}

/// Makes the changes to a plan without stages that hold for one run.
fn for_local_run(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let plan = with_shared_reading(search_bytes_first(test_lengths(plan)?)?)?;
    Ok(interruptible(with_build_keys(filter_in_scans(plan)?)?)?)
}
