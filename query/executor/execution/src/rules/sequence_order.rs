//! A rule: in `SELECT nextval('s'), currval('s') FROM t`, each row reads its own number.
//!
//! Operators compute one call for a whole batch before the next call. So the operators from the
//! first call of a sequence function up to the last become one, which runs them for one row at a time.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::async_scalar_function::AsyncFuncExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::projection::update_expr;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr, ScalarFunctionExpr};
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning,
    PlanProperties, collect, replace_children_if_necessary,
};
use expressions::registry::{self, Role};
use expressions::walk::Walk;
use futures::lock::Mutex;
use futures::{TryStreamExt, stream};

use crate::plan_nodes::only;

type Plan = Arc<dyn ExecutionPlan>;
/// Returns `None` for a function whose order does not matter.
type ReadCall = fn(&ScalarFunctionExpr) -> Option<Call>;

/// A call of a sequence function.
struct Call {
    is_read: bool,
    /// Its sequence, if that is a constant.
    sequence: Option<ScalarValue>,
}

/// Computes row by row the calls that use a sequence which others beside them advance.
pub fn keep_order(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    if !plan.exists(|node| Ok(node.is::<AsyncFuncExec>()))? {
        return Ok(plan);
    }
    let shows_order = |calls: &[Call]| {
        let meet = |one: &Call, other: &Call| {
            !(one.is_read && other.is_read) && one.may_share_sequence(other)
        };
        calls.iter().enumerate().any(|(at, call)| calls[..at].iter().any(|other| meet(call, other)))
    };
    plan.transform_down(|node| fused(node, Call::of, &shows_order)).data()
}

/// Computes all calls of sequence functions and of users' functions row by row, for a reader that
/// uses sequences or writes between the rows.
///
/// # Errors
/// None of its own.
pub fn all_row_by_row(plan: Plan) -> Result<Plan> {
    let plan = plan.transform_down(|node| fused(node, Call::of_any, &|_| true))?.data;
    merge_before_calls(plan, None)?.transform_up(without_repeated_sort).data()
}

/// Merges the partitions below the last calls of a plan, because a merge above them reads ahead.
/// `order` has the keys of the sort or the merge above `node`.
fn merge_before_calls(node: Plan, order: Option<&LexOrdering>) -> Result<Plan> {
    if let Some(rows) = node.downcast_ref::<RowByRowExec>() {
        let input = Arc::clone(&rows.input);
        let merged: Plan = match order {
            _ if input.output_partitioning().partition_count() == 1 => return Ok(node),
            None => Arc::new(CoalescePartitionsExec::new(input)),
            Some(order) => match rows.input_order(order)?.and_then(LexOrdering::new) {
                Some(keys) => Arc::new(SortPreservingMergeExec::new(keys, input)),
                None => return Ok(node),
            },
        };
        return replace_children_if_necessary(node, vec![merged]);
    }
    let order = if let Some(merge) = node.downcast_ref::<SortPreservingMergeExec>() {
        Some(merge.expr())
    } else if let Some(sort) = node.downcast_ref::<SortExec>() {
        Some(sort.expr())
    } else if node.is::<GlobalLimitExec>()
        || node.is::<LocalLimitExec>()
        || node.is::<CoalescePartitionsExec>()
        || (node.is::<ProjectionExec>() && order.is_none())
    {
        order
    } else {
        return Ok(node);
    };
    let input = merge_before_calls(Arc::clone(node.children()[0]), order)?;
    replace_children_if_necessary(node, vec![input])
}

/// Drops a sort whose rows were sorted before their calls too. It would read all rows ahead.
fn without_repeated_sort(node: Plan) -> Result<Transformed<Plan>> {
    if let Some(sort) = node.downcast_ref::<SortExec>()
        && let Some(rows) = sort.input().downcast_ref::<RowByRowExec>()
        && rows.input.output_partitioning().partition_count() == 1
        && rows.input_order(sort.expr())?.is_some()
    {
        let input = Arc::clone(sort.input());
        return Ok(Transformed::yes(match sort.fetch() {
            Some(fetch) => Arc::new(GlobalLimitExec::new(input, 0, Some(fetch))) as Plan,
            None => input,
        }));
    }
    Ok(Transformed::no(node))
}

/// Returns the only input of a node, from below an exchange that only spreads one partition.
fn input_of(node: &Plan) -> Plan {
    let input = node.children()[0];
    let spreads = input.downcast_ref::<RepartitionExec>().is_some_and(|exchange| {
        matches!(exchange.partitioning(), Partitioning::RoundRobinBatch(_))
            && exchange.input().output_partitioning().partition_count() == 1
    });
    if spreads { input_of(input) } else { Arc::clone(input) }
}

fn fused(
    top: Plan,
    read_call: ReadCall,
    shows_order: &dyn Fn(&[Call]) -> bool,
) -> Result<Transformed<Plan>> {
    let is_step = |node: &Plan| {
        node.fetch().is_none()
            && (node.is::<ProjectionExec>()
                || node.is::<FilterExec>()
                || node.is::<AsyncFuncExec>())
    };
    let first = Some(Arc::clone(&top)).filter(is_step);
    let mut steps: Vec<Plan> =
        std::iter::successors(first, |node| Some(input_of(node)).filter(is_step)).collect();
    let calls = steps.iter().map(|step| calls_of(step, read_call)).collect::<Result<Vec<_>>>()?;
    let Some(lowest) = calls.iter().rposition(|own| !own.is_empty()) else {
        return Ok(Transformed::no(top));
    };
    let input = input_of(&steps[lowest]);
    if input.is::<PlaceholderRowExec>()
        || !shows_order(&Vec::from_iter(calls.into_iter().flatten()))
    {
        return Ok(Transformed::no(top));
    }
    steps.truncate(lowest + 1);
    let properties = Arc::clone(stacked(&steps, Arc::clone(&input))?.properties());
    let node = RowByRowExec { input, steps: steps.into(), properties, turn: Arc::default() };
    Ok(Transformed::yes(Arc::new(node)))
}

fn calls_of(node: &Plan, read_call: ReadCall) -> Result<Vec<Call>> {
    let mut calls = Vec::new();
    node.apply_expressions(&mut |root| {
        let root = root.downcast_ref::<AsyncFuncExpr>().map_or(root, |call| &call.func);
        root.apply(|part| {
            calls.extend(part.downcast_ref::<ScalarFunctionExpr>().and_then(read_call));
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(calls)
}

/// Puts operators, of which the first is the highest, on another input.
fn stacked(steps: &[Plan], input: Plan) -> Result<Plan> {
    let above = |plan, step: &Plan| replace_children_if_necessary(Arc::clone(step), vec![plan]);
    steps.iter().rev().try_fold(input, above)
}

impl Call {
    fn of(call: &ScalarFunctionExpr) -> Option<Self> {
        let is_read = match registry::scalar(call.fun()).role? {
            Role::SequenceReader => true,
            Role::SequenceAdvancer | Role::SequenceSetter => false,
            _ => return None,
        };
        let constant = call.args().first().and_then(|first| first.downcast_ref::<Literal>());
        Some(Self { is_read, sequence: constant.map(|constant| constant.value().clone()) })
    }

    /// Does [`Self::of`], and takes a user's function for one that may advance any sequence.
    fn of_any(call: &ScalarFunctionExpr) -> Option<Self> {
        let of_routine = |_| Self { is_read: false, sequence: None };
        registry::routine_name(call.fun()).map(of_routine).or_else(|| Self::of(call))
    }

    /// A sequence is named by its OID, or by a string with or without its schema and quotes.
    fn may_share_sequence(&self, other: &Self) -> bool {
        let (Some(own), Some(other)) = (&self.sequence, &other.sequence) else { return true };
        let name = |value: &ScalarValue| {
            let name = value.try_as_str()??.rsplit('.').next()?.trim().trim_matches('"');
            name.parse::<u32>().is_err().then(|| name.to_lowercase())
        };
        match name(own).zip(name(other)) {
            Some((own, other)) => own == other,
            None => {
                own == other || own.try_as_str().is_some() || own.data_type() != other.data_type()
            }
        }
    }
}

#[derive(Clone, Debug)]
struct RowByRowExec {
    input: Plan,
    /// The operators, from the highest down. Their own inputs never run.
    steps: Arc<[Plan]>,
    properties: Arc<PlanProperties>,
    /// Keeps the calls of one row together, while several partitions run.
    turn: Arc<Mutex<()>>,
}

impl RowByRowExec {
    /// Returns sort keys in terms of its input, if each partition of that has their order.
    fn input_order(&self, keys: &[PhysicalSortExpr]) -> Result<Option<Vec<PhysicalSortExpr>>> {
        let mut keys = keys.to_vec();
        for step in self.steps.iter() {
            if let Some(projection) = step.downcast_ref::<ProjectionExec>() {
                for key in &mut keys {
                    let Some(below) = update_expr(&key.expr, projection.expr(), true)? else {
                        return Ok(None);
                    };
                    key.expr = below;
                }
            } else if step.is::<FilterExec>() && step.schema() != step.children()[0].schema() {
                return Ok(None);
            }
        }
        Ok(self.input.equivalence_properties().ordering_satisfy(keys.clone())?.then_some(keys))
    }

    async fn compute(self, row: RecordBatch, context: Arc<TaskContext>) -> Result<RecordBatch> {
        let input = MemorySourceConfig::try_new_exec(&[vec![row]], self.input.schema(), None)?;
        let plan = stacked(&self.steps, input)?;
        let _turn = self.turn.lock().await;
        Ok(concat_batches(&self.schema(), &collect(plan, context).await?)?)
    }
}

impl DisplayAs for RowByRowExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.name())?;
        self.steps.iter().try_for_each(|step| write!(f, "; ").and_then(|()| step.fmt_as(format, f)))
    }
}

impl ExecutionPlan for RowByRowExec {
    fn name(&self) -> &'static str {
        "RowByRowExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.steps.iter().try_fold(TreeNodeRecursion::Continue, |before, step| {
            before.visit_sibling(|| step.apply_expressions(&mut *visit))
        })
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let input = only(children)?;
        let properties = Arc::clone(stacked(&self.steps, Arc::clone(&input))?.properties());
        Ok(Arc::new(Self { input, properties, ..Self::clone(&self) }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let rows_of = |batch: RecordBatch| {
            stream::iter((0..batch.num_rows()).map(move |row| Result::<_>::Ok(batch.slice(row, 1))))
        };
        let rows =
            self.input.execute(partition, Arc::clone(&context))?.map_ok(rows_of).try_flatten();
        let node = self.clone();
        let rows = rows.and_then(move |row| node.clone().compute(row, Arc::clone(&context)));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
