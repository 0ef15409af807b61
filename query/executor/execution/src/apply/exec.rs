//! The operator that runs an inner query for the values of each outer row. Rows with equal values share a run, unless it
//! is volatile. Seeks or sets take the place of the runs where the query allows that.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, RecordBatchOptions, UInt32Array, new_null_array,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{concat, concat_batches, take, take_arrays};
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::catalog::Session;
use datafusion::common::tree_node::{TreeNodeIterator, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::physical_expr::{
    Distribution, EquivalenceProperties, PhysicalExpr, create_physical_expr,
};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{
    Count, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, Partitioning,
    PlanProperties, ReplaceChildrenOptions,
};
use expressions::functions::size_limits::with_batch_limit;
use futures::{StreamExt, TryStreamExt, stream};
use model::points::{array_bytes, batch_bytes};
use tokio::task::coop::consume_budget;
use values::error::Error;

use crate::apply::inner::InnerQuery;
use crate::apply::sets::InnerRows;
use crate::apply::shared::SharedRows;
use crate::apply::stored_rows::StoredRows;
use crate::apply::{Apply, Output};
use crate::lazy_conditions::lazy_value;
use crate::plan_nodes::{only, recomputed};

/// What earlier runs gave is dropped once it takes more memory.
const ANSWERS_BYTES_MAX: usize = 64 << 20;
/// About what an array takes beside its values.
const ARRAY_BYTES: usize = 192;
/// Rows of the inner query are given in batches of about so many.
const ROWS_WANTED: usize = 8_192;
/// Each has a copy of its outer row, which may be a large document. Those of a batch take about this much at most.
const COPIES_BYTES_MAX: usize = 16 << 20;
/// An outer row with more copies is measured. The others count as much as the mean one.
const COPIES_FEW: usize = 16;
/// Sets are computed for at most so many outer rows at once, and for fewer if the last ones took more than these bytes.
const SETS_MAX: usize = 256;
const SETS_BYTES_WANTED: usize = 1 << 20;
/// Long series may follow short ones. Those of several outer rows are refused beyond these bytes, before they are made.
const SETS_BYTES_MAX: usize = 16 << 20;

/// Makes the physical node.
///
/// # Errors
/// Expressions that cannot be computed, and an inner query that cannot be planned.
pub fn plan(
    node: &Apply,
    input: Arc<dyn ExecutionPlan>,
    session: &dyn Session,
    context: &PhysicalPlanningContext,
) -> Result<Arc<dyn ExecutionPlan>> {
    let schema = node.input.schema();
    let props = session.execution_props();
    let outer = node.outer.iter().map(|expr| {
        create_physical_expr(&lazy_value(expr.clone(), schema)?, schema, props, context)
    });
    let properties = PlanProperties::new(
        EquivalenceProperties::new(Arc::clone(node.schema.inner())),
        Partitioning::UnknownPartitioning(1),
        EmissionType::Incremental,
        Boundedness::Bounded,
    );
    Ok(Arc::new(ApplyExec {
        input,
        width: node.width(),
        outer: outer.collect::<Result<_>>()?,
        inner: Arc::new(InnerQuery::new(node, session)?),
        is_guarded: node.is_guarded,
        shared: node.shared.clone(),
        output: node.output.clone(),
        properties: Arc::new(properties),
        metrics: ExecutionPlanMetricsSet::new(),
    }))
}

/// Adds what an inner query gives to each row.
#[derive(Clone, Debug)]
pub(crate) struct ApplyExec {
    input: Arc<dyn ExecutionPlan>,
    /// How many columns of the input it passes on.
    width: usize,
    outer: Vec<Arc<dyn PhysicalExpr>>,
    inner: Arc<InnerQuery>,
    is_guarded: bool,
    shared: Option<SharedRows>,
    output: Output,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl ApplyExec {
    /// Returns the rows of an inner query that other nodes read too. The first reader runs it.
    ///
    /// `input` has one row without columns, or none if a condition without columns was pushed into it.
    fn read_shared(
        &self,
        shared: SharedRows,
        mut input: SendableRecordBatchStream,
        context: Arc<TaskContext>,
    ) -> SendableRecordBatchStream {
        let (inner, schema) = (Arc::clone(&self.inner), self.schema());
        let rows = stream::once(async move {
            let mut is_wanted = false;
            while let Some(batch) = input.try_next().await? {
                is_wanted |= batch.num_rows() > 0;
            }
            if !is_wanted {
                return Ok(stream::empty().boxed());
            }
            let run = || async {
                let rows = inner.stream(Arc::clone(&context)).await?;
                StoredRows::collect(rows, schema, &context).await
            };
            shared.0.get_or_try_init(run).await?.read()
        });
        Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten().boxed()))
    }
}

impl DisplayAs for ApplyExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outer: Vec<String> = self.outer.iter().map(ToString::to_string).collect();
        let seeks = if self.inner.seeks.is_some() { ", seeks" } else { "" };
        let sets = if self.inner.sets.is_some() { ", sets" } else { "" };
        write!(f, "ApplyExec: {}, outer=[{}]{seeks}{sets}", self.output, outer.join(", "))
    }
}

impl ExecutionPlan for ApplyExec {
    fn name(&self) -> &'static str {
        "ApplyExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        // It does, but it declares no order of its own.
        vec![false]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.outer.iter().apply_until_stop(visit)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: only(children)?, ..Self::clone(&self) }))
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, recomputed())
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, Arc::clone(&context))?;
        let schema = self.schema();
        if let Some(shared) = &self.shared {
            return Ok(self.read_shared(shared.clone(), input, context));
        }
        let read =
            self.outer.iter().map(|outer| outer.data_type(&input.schema()).map(SortField::new));
        let converter = RowConverter::new(read.collect::<Result<_>>()?)?;
        let memory = MemoryConsumer::new("ApplyExec").register(context.memory_pool());
        let added = schema.fields().iter().skip(self.width);
        let added: Vec<_> = added.map(|field| field.as_ref().clone().with_nullable(true)).collect();
        let count = |name: &'static str| MetricBuilder::new(&self.metrics).counter(name, partition);
        let runs = Runs {
            node: self.clone(),
            schema: Arc::clone(&schema),
            context,
            converter,
            memory,
            known: HashMap::new(),
            runs: 0,
            added: Arc::new(Schema::new(added)),
            sought: Some(HashMap::new()),
            set_count: self.inner.sets.as_ref().map(|_| 1),
            inner_runs: count("inner_runs"),
            rows_sought: count("rows_sought"),
            current: None,
        };
        let rows = stream::try_unfold((input, runs), |(mut input, mut runs)| async move {
            let next = runs.next(&mut input).await?;
            Ok(next.map(|batch| (batch, (input, runs))))
        });
        let batches = MetricBuilder::new(&self.metrics).output_batches(partition);
        let rows = rows.inspect_ok(move |_| batches.add(1));
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows.boxed())))
    }
}

/// Outer rows that are worked on.
struct OuterRows {
    batch: RecordBatch,
    outer: Vec<ArrayRef>,
    /// The values of each row as bytes, if it needs a run.
    keys: Vec<Box<[u8]>>,
    /// The first row that is not answered yet.
    next: usize,
    /// What is left of the answers before it, if a batch has ended within those.
    rest: Option<InnerRows>,
}

/// What a run gave, and its number.
#[derive(Clone)]
struct Answer {
    run: usize,
    rows: RecordBatch,
}

/// The runs of an inner query, and what they gave.
struct Runs {
    node: ApplyExec,
    schema: SchemaRef,
    context: Arc<TaskContext>,
    converter: RowConverter,
    memory: MemoryReservation,
    /// What was given for which outer values.
    known: HashMap<Box<[u8]>, Answer>,
    runs: usize,
    /// The columns that outer rows get.
    added: SchemaRef,
    /// What seeks have found for the next outer values; `None` once they have failed.
    sought: Option<HashMap<Box<[u8]>, RecordBatch>>,
    /// For how many outer rows sets are computed next; `None` if the query has none, or they have failed.
    set_count: Option<usize>,
    inner_runs: Count,
    rows_sought: Count,
    current: Option<OuterRows>,
}

impl Runs {
    async fn next(&mut self, input: &mut SendableRecordBatchStream) -> Result<Option<RecordBatch>> {
        loop {
            let rows = match self.current.take() {
                Some(rows) => rows,
                None => match input.try_next().await? {
                    Some(batch) if batch.num_rows() == 0 => continue,
                    Some(batch) => self.outer_rows(batch)?,
                    None => return Ok(None),
                },
            };
            if self.memory.size() > ANSWERS_BYTES_MAX && rows.rest.is_none() {
                self.forget();
            }
            let made = match self.node.output {
                Output::Value(_) | Output::Array(_) => self.column(rows).await?,
                Output::Rows { keeps_all, .. } => self.rows_of(rows, keeps_all).await?,
            };
            if made.num_rows() > 0 {
                return Ok(Some(made));
            }
        }
    }

    fn forget(&mut self) {
        self.known.clear();
        self.memory.free();
    }

    fn outer_rows(&self, batch: RecordBatch) -> Result<OuterRows> {
        let count = batch.num_rows();
        let outer = self.node.outer.iter().map(|outer| outer.evaluate(&batch)?.into_array(count));
        let mut outer: Vec<Result<ArrayRef>> = outer.collect();
        // A row that the guard fails on needs no run: its choice fails too, unless an AND spares it.
        if let (true, Some(guard), Some(reached @ Err(_))) =
            (self.node.is_guarded, self.node.outer.last(), outer.last_mut())
        {
            let of_row = |row| {
                ScalarValue::try_from_array(
                    &guard.evaluate(&batch.slice(row, 1))?.into_array(1)?,
                    0,
                )
            };
            let or_false = |row| match of_row(row).map_err(Error::from) {
                Err(error) if error.is_transient() => Err(error),
                value => Ok(value.unwrap_or_else(|_| false.into())),
            };
            *reached = ScalarValue::iter_to_array(
                (0..count).map(or_false).collect::<Result<Vec<_>, _>>()?,
            );
            values::token::check()?;
        }
        let outer = outer.into_iter().collect::<Result<Vec<_>>>()?;
        let keys = if self.set_count.is_some() { Vec::new() } else { self.keys(&outer, count)? };
        Ok(OuterRows { batch, outer, keys, next: 0, rest: None })
    }

    fn keys(&self, outer: &[ArrayRef], count: usize) -> Result<Vec<Box<[u8]>>> {
        if outer.is_empty() {
            return Ok(vec![Box::default(); count]);
        }
        Ok(self.converter.convert_columns(outer)?.iter().map(|row| row.as_ref().into()).collect())
    }

    /// Returns the answer for a row, after a run if there is none yet.
    async fn answer(&mut self, rows: &OuterRows, at: usize) -> Result<Answer> {
        if let Some(answer) = self.known.get(&rows.keys[at]) {
            return Ok(answer.clone());
        }
        // A run may read memory alone, and so never wait.
        consume_budget().await;
        values::token::check()?;
        let (rows_given, bytes) = match self.seek(rows, at).await? {
            // They are a slice of the rows of many outer values.
            Some(found) => {
                let kept = self.kept(&[found])?;
                let bytes = batch_bytes(&kept) + kept.num_columns() * ARRAY_BYTES;
                (kept, bytes)
            }
            None => {
                let kept = self.kept(&self.run(rows, at).await?)?;
                let bytes = kept.get_array_memory_size();
                (kept, bytes)
            }
        };
        let bytes = bytes + rows.keys[at].len();
        if self.memory.try_grow(bytes).is_err() {
            self.forget();
            self.memory.try_grow(bytes)?;
        }
        self.runs += 1;
        let answer = Answer { run: self.runs, rows: rows_given };
        if rows.outer.is_empty() || !self.node.inner.is_volatile {
            self.known.insert(rows.keys[at].clone(), answer.clone());
        }
        Ok(answer)
    }

    /// Returns whether a row passes the guard.
    fn is_reached(&self, rows: &OuterRows, at: usize) -> bool {
        let guard = rows.outer.last().and_then(AsArray::as_boolean_opt);
        !self.node.is_guarded || guard.is_some_and(|guard| guard.is_valid(at) && guard.value(at))
    }

    async fn run(&self, rows: &OuterRows, at: usize) -> Result<Vec<RecordBatch>> {
        if !self.is_reached(rows, at) {
            return Ok(Vec::new());
        }
        let values = rows.outer.iter().map(|column| ScalarValue::try_from_array(column, at));
        let values = values.collect::<Result<Vec<_>>>()?;
        let rows_max = if matches!(self.node.output, Output::Value(_)) { 2 } else { usize::MAX };
        self.inner_runs.add(1);
        self.node.inner.rows(values, rows_max, Arc::clone(&self.context)).await
    }

    /// Returns the inner rows of a row if seeks find them. These look for the next rows too.
    async fn seek(&mut self, rows: &OuterRows, at: usize) -> Result<Option<RecordBatch>> {
        let inner = &self.node.inner;
        let (true, Some(seeks), Some(sought)) =
            (self.is_reached(rows, at), &inner.seeks, &mut self.sought)
        else {
            return Ok(None);
        };
        if let Some(found) = sought.remove(&rows.keys[at]) {
            return Ok(Some(found));
        }
        let mut seen = HashSet::new();
        let unknown = (at..rows.keys.len()).filter(|row| {
            let key = &rows.keys[*row];
            self.is_reached(rows, *row) && !self.known.contains_key(key) && seen.insert(key)
        });
        let unknown: UInt32Array = unknown.take(seeks.batch_size()).map(|row| row as u32).collect();
        let outer = take_arrays(&rows.outer, &unknown, None)?;
        let found = seeks.rows(outer, &inner.state, &self.context, &self.rows_sought);
        let found = Box::pin(found).await;
        inner.pass_notices_on();
        values::token::check()?;
        let keys = unknown.values().iter().map(|row| rows.keys[*row as usize].clone());
        self.sought = found
            .inspect_err(|error| tracing::debug!(%error, "a subquery runs without seeks"))
            .map(|found| keys.zip(found).collect())
            .ok();
        Ok(self.sought.as_mut().and_then(|sought| sought.remove(&rows.keys[at])))
    }

    /// Returns what of the rows of a run is added to outer rows.
    fn kept(&self, given: &[RecordBatch]) -> Result<RecordBatch> {
        let schema = Arc::clone(&self.added);
        let count: usize = given.iter().map(RecordBatch::num_rows).sum();
        match &self.node.output {
            Output::Value(_) if count > 1 => {
                let message = "more than one row returned by a subquery used as an expression";
                Err(Error::new("21000", message).into())
            }
            Output::Value(_) => {
                let found = given.iter().find(|batch| batch.num_rows() > 0);
                let value = match found {
                    Some(batch) => Arc::clone(batch.column(0)),
                    None => new_null_array(schema.field(0).data_type(), 1),
                };
                Ok(RecordBatch::try_new(schema, vec![value])?)
            }
            Output::Array(_) => {
                let DataType::List(item) = schema.field(0).data_type() else {
                    return Err(Error::internal("an array is a list").into());
                };
                let values: Vec<&dyn Array> =
                    given.iter().map(|batch| batch.column(0).as_ref()).collect();
                let values = match values.is_empty() {
                    true => new_null_array(item.data_type(), 0),
                    false => concat(&values)?,
                };
                let offsets = OffsetBuffer::from_lengths([values.len()]);
                let list = ListArray::try_new(Arc::clone(item), offsets, values, None)?;
                Ok(RecordBatch::try_new(schema, vec![Arc::new(list)])?)
            }
            Output::Rows { .. } => {
                let batches = given.iter().map(|batch| {
                    let columns = batch.columns().to_vec();
                    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
                    RecordBatch::try_new_with_options(Arc::clone(&schema), columns, &options)
                });
                let batches = batches.collect::<std::result::Result<Vec<_>, _>>()?;
                Ok(concat_batches(&schema, &batches)?)
            }
        }
    }

    /// Adds a column of one value for each outer row.
    async fn column(&mut self, rows: OuterRows) -> Result<RecordBatch> {
        // The answers that this batch needs, each once.
        let (mut places, mut picked) = (HashMap::new(), Vec::new());
        let mut indices = Vec::with_capacity(rows.keys.len());
        for at in 0..rows.keys.len() {
            let answer = self.answer(&rows, at).await?;
            let place = *places.entry(answer.run).or_insert_with(|| {
                picked.push(Arc::clone(answer.rows.column(0)));
                picked.len() as u32 - 1
            });
            indices.push(place);
        }
        let picked: Vec<&dyn Array> = picked.iter().map(AsRef::as_ref).collect();
        let column = take(&concat(&picked)?, &UInt32Array::from(indices), None)?;
        let columns = rows.batch.columns().iter().cloned().chain([column]).collect();
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }

    /// Returns outer rows beside the rows of the inner query, at most [`ROWS_WANTED`].
    async fn rows_of(&mut self, mut rows: OuterRows, keeps_all: bool) -> Result<RecordBatch> {
        consume_budget().await;
        values::token::check()?;
        let all = match rows.rest.take() {
            Some(rest) => rest,
            None => {
                let first = rows.next as u32;
                let found = match self.rows_of_sets(&mut rows)? {
                    Some(found) => found,
                    None => self.rows_of_runs(&mut rows).await?,
                };
                if keeps_all { found.padded(first..rows.next as u32)? } else { found }
            }
        };
        let passed = &rows.batch.columns()[..self.node.width];
        let count = copies_that_fit(passed, all.owners.values());
        let (now, rest) = (all.slice(0, count), all.slice(count, all.owners.len() - count));
        let columns = [take_arrays(passed, &now.owners, None)?, now.columns].concat();
        rows.rest = Some(rest).filter(|rest| !rest.owners.is_empty());
        if rows.rest.is_some() || rows.next < rows.batch.num_rows() {
            self.current = Some(rows);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(count));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?)
    }

    /// Answers the next outer rows together, if the query allows that.
    fn rows_of_sets(&mut self, rows: &mut OuterRows) -> Result<Option<InnerRows>> {
        let (Some(sets), Some(wanted)) = (&self.node.inner.sets, self.set_count) else {
            return Ok(None);
        };
        let count = wanted.min(rows.batch.num_rows() - rows.next);
        let owners = (rows.next as u32..).take(count).collect();
        let limit_bytes = if count > 1 { SETS_BYTES_MAX } else { usize::MAX };
        match with_batch_limit(limit_bytes, || sets.rows(&rows.outer, owners, &self.memory)) {
            Ok(found) => {
                let fitting = count * SETS_BYTES_WANTED / self.memory.size().max(1);
                self.set_count = Some(fitting.clamp(1, SETS_MAX.min(2 * wanted)));
                rows.next += count;
                Ok(Some(found))
            }
            Err(_) if count > 1 => {
                self.set_count = Some(1);
                self.rows_of_sets(rows)
            }
            Err(error) => {
                tracing::debug!(%error, "a function in FROM runs for each row");
                self.memory.free();
                self.set_count = None;
                rows.keys = self.keys(&rows.outer, rows.batch.num_rows())?;
                Ok(None)
            }
        }
    }

    /// Answers the next outer rows one by one, until they fill a batch.
    async fn rows_of_runs(&mut self, rows: &mut OuterRows) -> Result<InnerRows> {
        let (mut owners, mut answers) = (Vec::new(), Vec::new());
        while rows.next < rows.keys.len() && owners.len() < ROWS_WANTED {
            let answer = self.answer(rows, rows.next).await?.rows;
            owners.resize(owners.len() + answer.num_rows(), rows.next as u32);
            answers.push(answer);
            rows.next += 1;
        }
        let columns = concat_batches(&self.added, &answers)?.columns().to_vec();
        Ok(InnerRows { owners: owners.into(), columns })
    }
}

/// Returns how many inner rows make a batch, if each gets a copy of the outer row that `owners` names.
fn copies_that_fit(outer: &[ArrayRef], owners: &[u32]) -> usize {
    let mean_bytes: usize = outer.iter().map(|column| array_bytes(column) / column.len()).sum();
    let bytes_of = |column: &ArrayRef, row| match column.as_list_opt::<i32>() {
        Some(lists) => array_bytes(&lists.value(row)),
        None => array_bytes(&column.slice(row, 1)),
    };
    let (mut count, mut room) = (0, COPIES_BYTES_MAX);
    for copies in owners[..owners.len().min(ROWS_WANTED)].chunk_by(PartialEq::eq) {
        let bytes = match copies.len() > COPIES_FEW {
            true => outer.iter().map(|column| bytes_of(column, copies[0] as usize)).sum(),
            false => mean_bytes,
        };
        if copies.len() * bytes >= room {
            return count + room.div_ceil(bytes);
        }
        (count, room) = (count + copies.len(), room - copies.len() * bytes);
    }
    count
}
