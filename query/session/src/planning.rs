//! A query to its rows.
//!
//! What changes a query on its way, in this order, which later passes rely on:
//!
//! | on         | by                                                                                             |
//! |------------|------------------------------------------------------------------------------------------------|
//! | its tokens | `sql::parser`: limits, LATEST ON         |
//! | its tree   | `skip_locked`: the rows that SKIP LOCKED has locked, in the place of their table               |
//! |            | `sql::parameters`: types that a client declared                                                |
//! |            | `files`: tables in the place of `read_csv` and its like                                        |
//! |            | `sql::refused`, names of temporary tables, views, how many relations, how deep, `= ANY`        |
//! |            | `sql::rewriting`: pg_catalog, names of columns, spellings, how deep once more                  |
//! |            | names that are not there                                                                       |
//! | its plan   | analyzer rules, optimizer rules, physical rules, in the order of `database::template`          |
//! |            | the cut into stages (`execution::stages`), then `execution::cancellation`                                                                      |
//!
//! A plan that is kept takes the place of all between the declared types and the cancellation (`plan_cache`).

pub mod checked;
mod external_names;
pub mod files;
pub mod integers;
mod missing_functions;
mod oid_arrays;
mod origins;
mod parameters;
pub mod plan_cache;
mod skip_locked;
pub mod views;

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::{ParamValues, ScalarValue, TableReference};
use datafusion::error::DataFusionError;
use datafusion::execution::context::SQLOptions;
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::{LogicalPlan, Volatility};
use datafusion::physical_plan::stream::{
    RecordBatchReceiverStreamBuilder, RecordBatchStreamAdapter,
};
use datafusion::physical_plan::{EmptyRecordBatchStream, ExecutionPlan, execute_stream};
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::planner::object_name_to_table_reference;
use datafusion::sql::sqlparser::ast::ObjectName;
use execution::cancellation::interruptible;
use execution::stages;
use execution::storage_error::storage_error;
use execution::table::BoundValues;
use execution::table::context::{ScanContext, ScanNotices, TransactionScans};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use model::ordinary::EnumType;
use sql::column_names::{names, renamed};
use sql::desugar::{any_all, with_once};
use sql::locking::skip::skips_locked;
use sql::nesting;
use sql::parameters::with_types;
use sql::refused::refuse_misread;
use sql::relations::check_relations;
use sql::rewriting::rewrite_query;
use sql::statement::Statement;
use tokio_util::sync::CancellationToken;
use values::error::{Error, Result, nearest};
use values::named::NamedColumns;
use values::pg_type::{OID, type_oid};
use values::types::NUMERIC;

use crate::planning::missing_functions::with_stand_in;
use crate::planning::parameters::parameters_of;
use crate::state::Session;
use crate::state::notice::Notice;
use catalog::settings::STAGE_ROWS;
use runtime::database::threads::{leave_connection_thread, run_inline_first};

/// Batches a query may be ahead of its client.
const BATCHES_AHEAD: usize = 2;

/// A query whose parameters are not known yet.
pub struct PlannedQuery {
    plan: LogicalPlan,
    /// The type of each parameter.
    pub parameters: Vec<DataType>,
    /// The numbers of those that are arrays whose elements the plan compares with.
    arrays: BTreeSet<usize>,
}

impl PlannedQuery {
    /// Returns "oid" in the place of each parameter that is compared with an OID; to Arrow that is an integer.
    pub fn oid_parameters(&self) -> Vec<Option<&'static str>> {
        if !self.parameters.contains(&DataType::Int32) {
            return Vec::new();
        }
        let fields = self.plan.get_parameter_fields().unwrap_or_default();
        let name = |(at, read_as): (usize, &DataType)| {
            let field = fields.get(&format!("${}", at + 1))?.as_ref()?;
            (*read_as == DataType::Int32 && type_oid(field) == OID).then_some("oid")
        };
        self.parameters.iter().enumerate().map(name).collect()
    }
}

/// Returns a table's columns, and the primary key of an ordinary one. The planner reports a table that is missing or may not be read.
fn columns_and_key(state: &SessionState, table: &ObjectName) -> Option<(SchemaRef, Vec<String>)> {
    let reference = object_name_to_table_reference(table.clone(), true).ok()?;
    let database = state.schema_for_ref(reference.clone()).ok()?;
    let table = database.table(reference.table()).now_or_never()?.ok()??;
    let key =
        table.downcast_ref::<ordinary_tables::read::OrdinaryRows>().map(|rows| rows.primary_key());
    Some((table.schema(), key.unwrap_or_default()))
}

fn is_volatile(state: &SessionState, function: &str) -> bool {
    let scalar = state.scalar_functions().get(function).map(|found| found.signature());
    let signature = scalar.or_else(|| Some(state.aggregate_functions().get(function)?.signature()));
    signature.is_some_and(|signature| signature.volatility == Volatility::Volatile)
}

fn is_out_of_memory(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::ResourcesExhausted(_))
}

/// Runs a query whose rows go to the client.
pub async fn answer(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<SendableRecordBatchStream> {
    let rows = query(session, statement, params).await?;
    let Statement::Query(query) = statement else { return Ok(rows) };
    Ok(integers::narrowed_rows(query, rows))
}

/// Runs a query with parameters; what may take long on the threads of queries: one that never yields holds
/// up other queries, but no connection, no cancel and no write.
pub fn query<'a>(
    session: &'a Arc<Session>,
    query: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
    if let Some(skipping) = sql::locking::tree(query).filter(|query| skips_locked(query)) {
        return skip_locked::query(session, skipping, params);
    }
    if session.is_in_block() {
        return checked::query(session, query, params);
    }
    unchecked_query(session, query, params)
}

fn unchecked_query<'a>(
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
    let threads = session.database().query_threads();
    let (session, query, params) = (Arc::clone(session), query.clone(), params.to_vec());
    let interrupt = CancellationToken::new();
    let stopped_unread = interrupt.clone().drop_guard();
    let run = async move {
        let mut rows = session.start_query(&query, params, &interrupt).await?;
        // Most answers are one batch, and need no task of their own to come through.
        let mut first: Vec<_> = rows.next().await.into_iter().collect();
        let over = first.last().is_none_or(|batch| batch.is_err());
        let second = if over { Some(None) } else { rows.next().now_or_never() };
        let ended = matches!(second, Some(None));
        first.extend(second.flatten());
        Ok((first, rows, ended))
    };
    let (first, mut rows, ended) = run_inline_first(threads, run).await?;
    let schema = rows.schema();
    let first = stream::iter(first);
    if ended {
        return Ok(Box::pin(RecordBatchStreamAdapter::new(schema, first)));
    }
    let mut builder = RecordBatchReceiverStreamBuilder::new(rows.schema(), BATCHES_AHEAD);
    let sender = builder.tx();
    builder.spawn_on(
        async move {
            while let Some(batch) = rows.next().await {
                if sender.send(batch).await.is_err() {
                    break;
                }
            }
            Ok(())
        },
        threads,
    );
    let rows = first.chain(builder.build()).inspect(move |_| {
        let _until_dropped = &stopped_unread;
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)))
}

/// Plans a query without running it.
pub async fn physical_plan(
    session: &Session,
    query: &Statement,
    params: Vec<ScalarValue>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let Statement::Query(query) = query else {
        return Err(Error::internal("a query was expected"));
    };
    session.physical_plan_in(&session.state()?, query, params, &mut Vec::new()).await
}

/// Plans a query whose parameters are not known yet. Returns their types too.
pub async fn plan_with_parameters(
    session: &Session,
    query: &DfStatement,
    declared: &[Option<DataType>],
) -> Result<PlannedQuery> {
    let (plan, arrays) = session.plan_in(&session.state()?, query, None).await?;
    let mut parameters = parameters_of(&plan, declared)?;
    for number in &arrays {
        if let Some(found) = parameters.get_mut(number - 1)
            && !matches!(found, DataType::List(_))
        {
            *found = DataType::new_list(found.clone(), true);
        }
    }
    Ok(PlannedQuery { plan, parameters, arrays })
}

impl Session {
    async fn start_query(
        self: &Arc<Self>,
        query: &DfStatement,
        params: Vec<ScalarValue>,
        interrupt: &CancellationToken,
    ) -> Result<SendableRecordBatchStream> {
        let mut modifiers = Vec::new();
        let rows = self.rows(query, params, interrupt, &mut modifiers).await?;
        let schema = origins::with_modifiers(renamed(&rows.schema(), &names(query)), &modifiers);
        let named = NamedColumns::of(&schema);
        let schema = named.schema(&schema);
        let objects = self.names();
        let relabel = Arc::clone(&schema);
        let rows = rows.map(move |batch| {
            let batch = batch?;
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            let mut columns = batch.columns().to_vec();
            named.name(&mut columns, objects.as_ref())?;
            Ok(RecordBatch::try_new_with_options(Arc::clone(&relabel), columns, &options)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)))
    }

    /// Plans a query and begins to run it. Where a stage on another node fails before it gave a row (the
    /// node may be lost), all rows are read from here instead: what is wrong then is told as it is.
    async fn rows(
        self: &Arc<Self>,
        query: &DfStatement,
        params: Vec<ScalarValue>,
        interrupt: &CancellationToken,
        modifiers: &mut Vec<Option<i32>>,
    ) -> Result<SendableRecordBatchStream> {
        let transaction = self.transaction_scans();
        let scans = self.scan_context(transaction.clone());
        while let Some((plan, kept_modifiers)) = self.kept_plan(query, &params, &scans).await {
            if !scans.view.confirm().await.map_err(storage_error)? {
                continue;
            }
            self.tell_of_scans(&scans);
            if !plan_cache::reads_little(&plan) {
                leave_connection_thread().await;
            }
            *modifiers = kept_modifiers;
            return Ok(execute_stream(interruptible(plan, interrupt)?, self.context_to_run())?);
        }
        let (mut state, notices) =
            (self.state_to_run(&BoundValues::default())?, scans.notices.clone());
        let plan = self.consistent_plan(&mut state, (query, &params), scans, modifiers).await?;
        if !stages::has_stages(&plan)? {
            return Ok(self.telling(
                notices,
                execute_stream(interruptible(plan, interrupt)?, state.task_ctx())?,
            ));
        }
        let plan = interruptible(stages::finished(plan, &mut state).await?, interrupt)?;
        let mut rows = self.telling(notices, execute_stream(plan, state.task_ctx())?);
        let schema = rows.schema();
        match rows.next().await {
            // What found no memory would find none again.
            Some(Err(error)) if is_out_of_memory(&error) => return Err(error.into()),
            Some(Err(error)) => tracing::info!(%error, "a query is done once more, without stages"),
            Some(Ok(first)) => {
                let rows = stream::once(async { Ok(first) }).chain(rows);
                return Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)));
            }
            None => return Ok(Box::pin(EmptyRecordBatchStream::new(schema))),
        }
        let (mut state, scans) = (self.state()?, self.scan_context(transaction));
        let notices = scans.notices.clone();
        let plan = self.consistent_plan(&mut state, (query, &params), scans, modifiers).await?;
        Ok(self
            .telling(notices, execute_stream(interruptible(plan, interrupt)?, state.task_ctx())?))
    }

    fn scan_context(&self, transaction: Option<TransactionScans>) -> Arc<ScanContext> {
        Arc::new(ScanContext {
            view: self.database().cluster().read_view(),
            transaction,
            notices: ScanNotices::default(),
        })
    }

    /// Plans a query so that its scans see each transaction of others whole or not at all.
    async fn consistent_plan(
        &self,
        state: &mut SessionState,
        (query, params): (&DfStatement, &[ScalarValue]),
        scans: Arc<ScanContext>,
        modifiers: &mut Vec<Option<i32>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        state.config_mut().set_extension(Arc::clone(&scans));
        // The view limits the attempts.
        loop {
            let opened =
                state.config().get_extension::<ScanContext>().unwrap_or_else(|| Arc::clone(&scans));
            // Those of a kept plan that did not fit.
            opened.notices.take();
            let plan = self.physical_plan_in(state, query, params.to_vec(), modifiers).await?;
            if scans.view.confirm().await.map_err(storage_error)? {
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
        let mut state = self.state_with(bound)?;
        if let Some(rows_min) = self.stage_rows_min()? {
            let from = self.settings.lock().read_from();
            stages::allow(&mut state, self.identity().tenant, rows_min, from)?;
        }
        Ok(state)
    }

    /// Returns from how many rows on other nodes those work on what they read; `None` where there are no
    /// others.
    pub(crate) fn stage_rows_min(&self) -> Result<Option<usize>> {
        if !self.database().has_stages() {
            return Ok(None);
        }
        let rows = self.settings.lock().get(STAGE_ROWS)?;
        Ok(rows.parse().ok())
    }

    /// Returns the columns of a plan as they will be sent: coercion may change their types. NULLs of
    /// the parameters' types stand for the parameters.
    pub fn coerced(&self, planned: &PlannedQuery) -> Result<SchemaRef> {
        let state = self.state()?;
        let stands_for = |(at, found): (usize, &DataType)| match found {
            // It is compared with its elements.
            DataType::List(item) if planned.arrays.contains(&(at + 1)) => {
                ScalarValue::try_new_null(item.data_type())
            }
            found => ScalarValue::try_new_null(found),
        };
        let nulls = planned.parameters.iter().enumerate().map(stands_for);
        let nulls = nulls.collect::<datafusion::common::Result<Vec<_>>>()?;
        let plan = planned.plan.clone();
        let plan = plan.replace_params_with_values(&ParamValues::from(nulls))?;
        let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
        let schema = oid_arrays::declared(&planned.plan, plan.schema().inner());
        Ok(origins::noted(self, &planned.plan, &schema))
    }

    /// Plans a query to be run. `modifiers` gets the type modifiers of its columns.
    async fn physical_plan_in(
        &self,
        state: &SessionState,
        query: &DfStatement,
        params: Vec<ScalarValue>,
        modifiers: &mut Vec<Option<i32>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (mut plan, _) = self.plan_in(state, query, Some(&params)).await?;
        if !params.is_empty() || !plan.get_parameter_names()?.is_empty() {
            plan = plan.replace_params_with_values(&ParamValues::from(params))?;
        }
        *modifiers = origins::modifiers(self, &plan);
        Ok(ordinary_tables::read::join_keys::physical_plan(state, &plan).await?)
    }

    /// Plans a query. Returns the numbers of parameters that are arrays, too.
    pub(crate) async fn plan_in(
        &self,
        state: &SessionState,
        query: &DfStatement,
        params: Option<&[ScalarValue]>,
    ) -> Result<(LogicalPlan, BTreeSet<usize>)> {
        leave_connection_thread().await;
        let opened = if files::reads_files(query) {
            Some(Box::pin(self.open_files(state, query, params.is_some())).await?)
        } else {
            None
        };
        let (state, query) =
            opened.as_ref().map_or((state, query), |opened| (&opened.state, &opened.query));
        let (rewritten, arrays) = self.rewritten(state, query, params)?;
        let plan = match state.statement_to_plan(rewritten).await {
            Ok(plan) => plan,
            Err(error) => {
                match Box::pin(self.plan_in_lower_case(state, &error, query, params)).await {
                    Some(plan) => plan,
                    None => return Err(self.with_types_of_call(state, error, query, params).await),
                }
            }
        };
        let options = SQLOptions::new();
        let options =
            options.with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
        options.verify_plan(&plan)?;
        Ok((plan, arrays))
    }

    /// Writes a query as the planner reads it. Returns the numbers of parameters that are arrays, too.
    fn rewritten(
        &self,
        state: &SessionState,
        query: &DfStatement,
        params: Option<&[ScalarValue]>,
    ) -> Result<(DfStatement, BTreeSet<usize>)> {
        refuse_misread(query)?;
        let mut query = query.clone();
        self.temporary.qualify(&mut query)?;
        self.expand_all(&mut query)?;
        let catalog = self.catalog();
        if catalog.databases(self.identity().tenant).any(|database| !database.enums.is_empty()) {
            sql::enum_casts::rewrite(&mut query, &|name| self.enum_named(&catalog, name));
        }
        let arrays = any_all::expand(&mut query, params, &|name| is_volatile(state, name))?;
        let mut query = rewrite_query(query, &|table| columns_and_key(state, table))?;
        with_once::mark(&mut query, &|name| is_volatile(state, name));
        self.check_names(state, &query)?;
        Ok((query, arrays))
    }

    /// Finds the type of a cast. Views and defaults name theirs without a database, so a name that the session's database
    /// lacks means the only type of the tenant that has it.
    fn enum_named(&self, catalog: &meta::Catalog, name: &[String]) -> Option<EnumType> {
        let (database, bare) = self.split_table(name).ok()?;
        let of =
            |database: &meta::Database| database.enums.iter().find(|one| one.name == bare).cloned();
        let tenant = self.identity().tenant;
        catalog.database(tenant, &database).and_then(|database| of(database)).or_else(|| {
            let mut all = catalog.databases(tenant).filter_map(|database| of(database));
            all.next().filter(|_| name.len() == 1 && all.next().is_none())
        })
    }

    /// Adds to the error of a function that does not exist how it was called.
    async fn with_types_of_call(
        &self,
        state: &SessionState,
        mut error: DataFusionError,
        query: &DfStatement,
        params: Option<&[ScalarValue]>,
    ) -> Error {
        let mut stood_in = with_stand_in(state, &error);
        while let Some(state) = stood_in {
            let Ok((rewritten, _)) = self.rewritten(&state, query, params) else { break };
            let Err(told) = state.statement_to_plan(rewritten).await else { break };
            stood_in = with_stand_in(&state, &told);
            error = told;
        }
        error.into()
    }

    fn expand_all(&self, query: &mut DfStatement) -> Result<()> {
        match query {
            DfStatement::Statement(statement) => {
                self.expand_views(statement)?;
                check_relations(statement)?;
                nesting::check(statement)
            }
            DfStatement::Explain(explain) => self.expand_all(&mut explain.statement),
            _ => Ok(()),
        }
    }

    /// Gives a missing tenant, database or table its own error: the planner would only say that the
    /// table is not found.
    fn check_names(&self, state: &SessionState, query: &DfStatement) -> Result<()> {
        for reference in state.resolve_table_references(query)? {
            let (catalog, schema, table) = match &reference {
                TableReference::Bare { table } => (None, None, table),
                TableReference::Partial { schema, table } => (None, Some(schema), table),
                TableReference::Full { catalog, schema, table } => {
                    (Some(catalog), Some(schema), table)
                }
            };
            if catalog.is_none()
                && schema.is_none()
                && state.table_functions().contains_key(&**table)
            {
                continue;
            }
            let catalog = catalog.map_or_else(|| self.tenant_name(), |name| name.to_string());
            let Some(found) = state.catalog_list().catalog(&catalog) else {
                return Err(Error::new("3D000", format!("tenant \"{catalog}\" does not exist")));
            };
            let schema = schema.map_or_else(|| self.database_name(), |name| name.to_string());
            let Some(found) = found.schema(&schema) else {
                return Err(Error::new("3F000", format!("database \"{schema}\" does not exist")));
            };
            if !found.table_exist(table) {
                let error = Error::new("42P01", format!("relation \"{reference}\" does not exist"));
                let names = found.table_names();
                return Err(match nearest(table, names.iter().map(String::as_str)) {
                    Some(near) => error.hint(format!("perhaps you meant \"{near}\"")),
                    None => error,
                });
            }
        }
        Ok(())
    }

    /// Decides how parameters are read that are declared as numerics: exactly where they meet whole numbers, else
    /// as doubles.
    pub async fn with_numerics(
        &self,
        query: &DfStatement,
        mut declared: Vec<Option<DataType>>,
    ) -> Vec<Option<DataType>> {
        let is_numeric = |declared: &Option<DataType>| *declared == Some(NUMERIC);
        if !declared.iter().any(is_numeric) {
            return declared;
        }
        let open: Vec<_> =
            declared.iter().map(|one| one.clone().filter(|one| *one != NUMERIC)).collect();
        let typed = with_types(query.clone(), &open);
        // What is wrong with the query is told when it is planned for good.
        let inferred = plan_with_parameters(self, &typed, &open).await;
        let inferred = inferred.map(|planned| planned.parameters).unwrap_or_default();
        let is_exact =
            |found: &DataType| found.is_integer() || matches!(found, DataType::Decimal128(..));
        for (at, one) in declared.iter_mut().enumerate().filter(|(_, one)| is_numeric(one)) {
            if !inferred.get(at).is_some_and(is_exact) {
                *one = Some(DataType::Float64);
            }
        }
        declared
    }
}
