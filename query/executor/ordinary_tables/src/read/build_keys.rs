//! Hands the keys of a hash join's build side to large scans and aggregations on its probe side.
//! An ordinary table may look few keys up in an index. By integers, scans also drop rows before the
//! nodes in between see them, and ordinary tables skip segments.
//!
//! Unlike a key query this reads nothing twice, so the keys may come from series too.
//! Invariant: the keys belong to one run of a plan, and a scan that begins before they are
//! complete does without them.

mod exec;
mod probe;

use std::iter::repeat;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, BooleanBufferBuilder, new_empty_array,
};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::{cast, concat, filter_record_batch};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::PartitionMode;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::{ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions};
use execution::plan_nodes::passes_all_rows;
use execution::range_join::as_hash_join;
use execution::rules::false_orders::AnyOrderExec;
use execution::scan::TskvScanExec;
use execution::widening::is_widening;
use expressions::walk::Walk;

use crate::read::RowScanExec;
use crate::read::build_keys::exec::BuildKeysExec;
use crate::read::build_keys::probe::ProbeKeysExec;

/// The size of a filter in bits. Keys that are further apart may share one.
const BITS_MAX: u64 = 1 << 21;
/// The keys of more rows are not listed.
const LISTED_ROWS_MAX: usize = 8_192;

type Plan = Arc<dyn ExecutionPlan>;

/// What is known of the keys of a build side.
#[derive(Debug)]
pub(super) struct KeySet {
    /// All of them, if they are few.
    pub(super) listed: Option<ArrayRef>,
    integers: Option<IntegerSet>,
}

/// A set that includes all keys.
#[derive(Debug)]
struct IntegerSet {
    range: RangeInclusive<i64>,
    /// A bit for the low bits of each key. Their number is a power of two.
    bits: BooleanBuffer,
}

/// The keys that a column of a scan is joined with.
#[derive(Clone, Debug)]
pub(super) struct BuildKeys {
    pub(super) column: usize,
    pub(super) keys: Arc<OnceLock<KeySet>>,
}

/// Connects the joins of a plan with its scans, for one run on this node.
///
/// # Errors
/// None that planning has not shown before.
pub fn with_build_keys(plan: Plan) -> Result<Plan> {
    if !reads_much(&plan) {
        return Ok(plan);
    }
    let connect = |node: Plan| {
        // Their inputs run again and again, perhaps with other keys.
        if node.is::<RecursiveQueryExec>() || is_widening(&node) {
            return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
        }
        Ok(connected(&node).map_or_else(|| Transformed::no(node), Transformed::yes))
    };
    plan.transform_down(connect).data()
}

fn reads_much(plan: &Plan) -> bool {
    plan.downcast_ref::<RowScanExec>().is_some_and(|scan| scan.rows_read().is_none())
        || plan.downcast_ref::<TskvScanExec>().is_some_and(|scan| !scan.is_small())
        || plan.children().into_iter().any(reads_much)
}

impl KeySet {
    fn new(data_type: &DataType, batches: &[ArrayRef]) -> Result<Self> {
        let arrays = Vec::from_iter(batches.iter().map(AsRef::as_ref));
        let listed = match arrays.iter().map(|keys: &&dyn Array| keys.len()).sum() {
            0 => Some(new_empty_array(data_type)),
            1..=LISTED_ROWS_MAX => Some(concat(&arrays)?),
            _ => None,
        };
        if !data_type.is_signed_integer() {
            return Ok(Self { listed, integers: None });
        }
        let mut integers = Vec::new();
        for keys in batches {
            let keys = cast(keys, &DataType::Int64)?;
            integers.extend(keys.as_primitive::<Int64Type>().iter().flatten());
        }
        Ok(Self { listed, integers: Some(IntegerSet::new(&integers)) })
    }

    /// Returns the least and the greatest key, if they are integers.
    pub(super) fn range(&self) -> Option<&RangeInclusive<i64>> {
        self.integers.as_ref().map(|set| &set.range)
    }
}

impl IntegerSet {
    fn new(keys: &[i64]) -> Self {
        let (least, greatest) = keys.iter().min().zip(keys.iter().max()).unwrap_or((&1, &0));
        let count = (greatest.abs_diff(*least).min(BITS_MAX - 1) + 1).next_power_of_two() as usize;
        let mut bits = BooleanBufferBuilder::new(count);
        bits.append_n(count, false);
        keys.iter().for_each(|key| bits.set_bit(*key as usize & (count - 1), true));
        Self { range: *least..=*greatest, bits: bits.finish() }
    }

    fn may_have(&self, key: i64) -> bool {
        self.range.contains(&key) & self.bits.value(key as usize & (self.bits.len() - 1))
    }
}

impl BuildKeys {
    /// Drops the rows that have no partner, if these are so many that the copy pays.
    pub(super) fn filter(&self, rows: RecordBatch) -> Result<RecordBatch> {
        let half = rows.num_rows() / 2;
        self.filter_to(rows, half)
    }

    /// Drops the rows that have no partner, if at most so many are left.
    fn filter_to(&self, rows: RecordBatch, left_max: usize) -> Result<RecordBatch> {
        let Some(keys) = self.keys.get().and_then(|keys| keys.integers.as_ref()) else {
            return Ok(rows);
        };
        let values = cast(rows.column(self.column), &DataType::Int64)?;
        let passes =
            BooleanArray::from_unary(values.as_primitive::<Int64Type>(), |key| keys.may_have(key));
        Ok(if passes.true_count() > left_max { rows } else { filter_record_batch(&rows, &passes)? })
    }
}

fn connected(node: &Plan) -> Option<Plan> {
    use JoinType::{Inner, Left, LeftAnti, LeftSemi, RightSemi};
    let join = as_hash_join(node)?;
    let drops_unmatched = matches!(join.join_type, Inner | Left | LeftSemi | LeftAnti | RightSemi)
        && join.null_equality == NullEquality::NullEqualsNothing
        && !join.null_aware;
    if !drops_unmatched || join.mode != PartitionMode::CollectLeft {
        return None;
    }
    // A key that an index finds is worth more than one that only drops rows.
    let mut attempts = [true, false].into_iter().flat_map(|it| join.on.iter().zip(repeat(it)));
    attempts.find_map(|((built, probed), needs_index)| {
        let (column, keys) = (key_column(built, &join.left)?, Arc::default());
        let is_integer = join.left.schema().field(column).data_type().is_signed_integer();
        let probed = key_column(probed, &join.right)?;
        if !(if needs_index { has_index(&join.right, probed) } else { is_integer }) {
            return None;
        }
        let right = narrowed(&join.right, probed, &keys)?;
        let left =
            BuildKeysExec { input: Arc::clone(&join.left), target: BuildKeys { column, keys } };
        with_children(node, vec![Arc::new(left), right])
    })
}

/// Returns the column whose values an expression has, perhaps as integers of another width. `None`
/// unless equal values of its type have equal bytes.
fn key_column(expr: &Arc<dyn PhysicalExpr>, input: &Plan) -> Option<usize> {
    use DataType::{Date32, Timestamp, Utf8};
    let data_type = expr.data_type(&input.schema()).ok()?;
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        let from = cast.expr().data_type(&input.schema()).ok()?;
        let keeps_values = from.is_signed_integer() && data_type.is_signed_integer();
        return key_column(cast.expr(), input).filter(|_| keeps_values);
    }
    let is_key =
        data_type.is_signed_integer() || matches!(data_type, Utf8 | Date32 | Timestamp(..));
    expr.downcast_ref::<Column>().map(Column::index).filter(|_| is_key)
}

/// Returns whether a column comes from a scan that could look its values up.
fn has_index(node: &Plan, column: usize) -> bool {
    if let Some(scan) = node.downcast_ref::<RowScanExec>() {
        return scan.can_look_up(column);
    }
    let mut inputs =
        node.children().into_iter().zip(columns_below(node, column).unwrap_or_default());
    inputs.any(|(input, column)| column.is_some_and(|column| has_index(input, column)))
}

/// Gives keys to the scans or aggregations that a column comes from; `None` if there is no large one.
fn narrowed(node: &Plan, column: usize, keys: &Arc<OnceLock<KeySet>>) -> Option<Plan> {
    let is_integer = node.schema().field(column).data_type().is_signed_integer();
    let own = || reads_much(node).then(|| BuildKeys { column, keys: Arc::clone(keys) });
    if let Some(scan) = node.downcast_ref::<RowScanExec>() {
        return Some(Arc::new(scan.joined_with(own()?)));
    } else if node.is::<TskvScanExec>() && is_integer {
        return Some(Arc::new(ProbeKeysExec::of_rows(Arc::clone(node), own()?)));
    } else if node.is::<AggregateExec>() && is_integer {
        return with_fewer_groups(node, own()?);
    }
    let (mut children, mut is_narrowed): (Vec<Plan>, _) =
        (node.children().into_iter().cloned().collect(), false);
    for (child, column) in children.iter_mut().zip(columns_below(node, column)?) {
        if let Some(narrow) = column.and_then(|column| narrowed(child, column, keys)) {
            (*child, is_narrowed) = (narrow, true);
        }
    }
    is_narrowed.then(|| with_children(node, children))?
}

/// Drops the rows of whole groups below the first phase of an aggregation.
fn with_fewer_groups(node: &Plan, mut keys: BuildKeys) -> Option<Plan> {
    let input = *node.children().first()?;
    if !passes_all_rows(node) {
        let groups = node.downcast_ref::<AggregateExec>()?;
        if !groups.group_expr().is_single() || groups.limit_options().is_some() {
            return None;
        }
        keys.column = key_column(&groups.group_expr().expr().get(keys.column)?.0, input)?;
        if groups.mode().input_mode() == AggregateInputMode::Raw {
            let input = ProbeKeysExec::of_groups(Arc::clone(input), keys);
            return with_children(node, vec![Arc::new(input)]);
        }
    }
    with_children(node, vec![with_fewer_groups(input, keys)?])
}

/// Returns, for each input of a node, the column that has the values of one of its own.
fn columns_below(node: &Plan, column: usize) -> Option<[Option<usize>; 2]> {
    let projected = |kept: Option<&[usize]>| kept.map_or(column, |kept| kept[column]);
    if node.fetch().is_some() {
        return None;
    } else if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        return Some([key_column(&projection.expr()[column].expr, projection.input()), None]);
    } else if let Some(filter) = node.downcast_ref::<FilterExec>() {
        return Some([Some(projected(filter.projection().as_deref())), None]);
    } else if passes_all_rows(node) || node.is::<AnyOrderExec>() || node.is::<ProbeKeysExec>() {
        return Some([Some(column), None]);
    }
    let join = as_hash_join(node).filter(|join| join.join_type == JoinType::Inner)?;
    let column = projected(join.projection.as_deref());
    let (side, column) = column
        .checked_sub(join.left.schema().fields().len())
        .map_or((0, column), |column| (1, column));
    let mut alone = [None; 2];
    alone[side] = Some(column);
    let mut keys = join
        .on
        .iter()
        .map(|(left, right)| [key_column(left, &join.left), key_column(right, &join.right)]);
    Some(keys.find(|pair| pair[side] == alone[side]).unwrap_or(alone))
}

fn with_children(node: &Plan, children: Vec<Plan>) -> Option<Plan> {
    Arc::clone(node)
        .replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep))
        .ok()
}
