//! A rule: inner joins on equal columns run in the order that keeps their results small.
//!
//! It joins the two inputs with the smallest estimated result, again and again. Estimates are rough, so the written
//! order stays unless it seems several times as costly.
//!
//! Invariant: each join of a new order but the last has a key that is unique on one side. So however wrong the
//! estimates are, none gives more rows than the largest input has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::{HashJoinExec, HashJoinExecBuilder, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use expressions::walk::Walk;

use crate::plan_nodes::{index_of, statistics};
use crate::rules::series_partitions::{leaf_column, origin};

type Plan = Arc<dyn ExecutionPlan>;
/// The number of an input, and the place of one of its columns.
type Source = (usize, usize);

/// Another order must make so many times fewer rows, and save so many.
const GAIN_MIN: f64 = 3.0;
const ROWS_SAVED_MIN: f64 = 100_000.0;
/// More inputs are joined as written.
const INPUTS_MAX: usize = 16;

/// Tells whether no value comes twice in a column of a leaf.
pub type IsUnique = fn(&Arc<dyn ExecutionPlan>, usize) -> bool;

/// Reorders inner joins.
#[derive(Debug)]
pub struct JoinOrder(pub IsUnique);

impl PhysicalOptimizerRule for JoinOrder {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let rewrite =
            |node| Ok(reordered(&node, self.0).map_or(Transformed::no(node), Transformed::yes));
        plan.transform_down(rewrite).data()
    }

    fn name(&self) -> &'static str {
        "join_order"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn reordered(node: &Plan, is_unique: IsUnique) -> Option<Plan> {
    let (mode, mut graph) = (plain_join(node)?.mode, Graph::default());
    let (written, columns) = graph.add(node)?;
    if !(3..=INPUTS_MAX).contains(&graph.inputs.len()) {
        return None;
    }
    let inputs = (0..graph.inputs.len()).map(|input| graph.estimate(input, is_unique));
    let inputs = inputs.collect::<Option<Vec<_>>>()?;
    // The last join gives the same rows in any order.
    let (before, (order, after)) = (written.estimate(&inputs)?.rows_below, greedy(inputs)?);
    if before < after.rows_below * GAIN_MIN || before - after.rows_below < ROWS_SAVED_MIN {
        return None;
    }
    let (joined, schema) = (graph.build(&order, mode)?, node.schema());
    let shown = columns.iter().zip(schema.fields());
    let shown = shown.map(|(source, field)| Some((joined.column(*source)?, field.name().clone())));
    let shown = ProjectionExec::try_new(shown.collect::<Option<Vec<_>>>()?, joined.plan).ok()?;
    (shown.schema() == schema).then(|| Arc::new(shown) as Plan)
}

fn plain_join(node: &Plan) -> Option<&HashJoinExec> {
    node.downcast_ref::<HashJoinExec>().filter(|join| {
        (join.join_type, join.null_equality) == (JoinType::Inner, NullEquality::NullEqualsNothing)
            && (join.filter.is_none() && join.projection.is_none() && join.fetch().is_none())
            && join.on.iter().all(|(left, right)| left.is::<Column>() && right.is::<Column>())
    })
}

enum Order {
    Input(usize),
    Join(Box<[Order; 2]>),
}

impl Order {
    fn estimate(&self, inputs: &[Estimate]) -> Option<Estimate> {
        match self {
            Self::Input(input) => inputs.get(*input).cloned(),
            Self::Join(sides) => sides[0].estimate(inputs)?.joined(&sides[1].estimate(inputs)?),
        }
    }
}

/// What is expected of an input or a join.
#[derive(Clone)]
struct Estimate {
    rows: f64,
    /// The rows of its largest scan, before filters.
    scanned: f64,
    /// The rows that all joins below it give, and those with its own.
    rows_below: f64,
    rows_joined: f64,
    /// At most how many values each of its keys has, before filters.
    values: BTreeMap<usize, f64>,
    /// The keys of which no value comes twice. This is certain.
    unique: BTreeSet<usize>,
}

impl Estimate {
    /// Returns whether each of its rows meets at most one of another.
    fn looks_up(&self, other: &Self) -> bool {
        other.unique.iter().any(|key| self.values.contains_key(key))
    }

    /// Returns `None` if the two share no key.
    fn joined(&self, other: &Self) -> Option<Self> {
        let (mut values, mut combinations) = (self.values.clone(), None);
        for (key, count) in &other.values {
            let shared = self.values.get(key).map(|own| own.min(*count));
            combinations = combinations.into_iter().chain(shared).reduce(|all: f64, one| all * one);
            values.insert(*key, shared.unwrap_or(*count));
        }
        let combinations = combinations?.min(self.scanned).min(other.scanned).max(1.0);
        let rows = self.rows * other.rows / combinations;
        let (scanned, rows_below) =
            (self.scanned.max(other.scanned), self.rows_joined + other.rows_joined);
        let sides = [(self, other), (other, self)].into_iter().filter(|(a, b)| a.looks_up(b));
        let unique = sides.flat_map(|(side, _)| &side.unique).copied().collect();
        Some(Self { rows, scanned, rows_below, rows_joined: rows_below + rows, values, unique })
    }
}

fn greedy(inputs: Vec<Estimate>) -> Option<(Order, Estimate)> {
    let mut parts: Vec<_> = (0..).map(Order::Input).zip(inputs).collect();
    while parts.len() > 1 {
        let pairs = (0..parts.len()).flat_map(|right| (0..right).map(move |left| (left, right)));
        let joins = pairs.filter_map(|at| {
            let (left, right) = (&parts[at.0].1, &parts[at.1].1);
            let is_safe = parts.len() == 2 || left.looks_up(right) || right.looks_up(left);
            Some((at, left.joined(right).filter(|_| is_safe)?))
        });
        let ((left, right), best) = joins.min_by(|a, b| a.1.rows.total_cmp(&b.1.rows))?;
        let mut sides = [parts.remove(right), parts.remove(left)];
        sides.sort_by(|a, b| a.1.rows.total_cmp(&b.1.rows));
        parts.push((Order::Join(Box::new(sides.map(|side| side.0))), best));
    }
    parts.pop()
}

/// The inputs of adjacent joins. A *key* is the number of a set of columns that must all be equal.
#[derive(Default)]
struct Graph {
    inputs: Vec<Plan>,
    keys: BTreeMap<Source, usize>,
}

/// A part of the new plan.
struct Built {
    plan: Plan,
    columns: Vec<Source>,
    /// For each key, its columns that no join has compared with each other.
    keys: BTreeMap<usize, Vec<Source>>,
}

impl Built {
    fn column(&self, source: Source) -> Option<Arc<dyn PhysicalExpr>> {
        let at = self.columns.iter().position(|own| *own == source)?;
        Some(Arc::new(Column::new(self.plan.schema().field(at).name(), at)))
    }
}

impl Graph {
    /// Adds the inputs and keys below a node. Returns their order, and where its columns come from.
    fn add(&mut self, node: &Plan) -> Option<(Order, Vec<Source>)> {
        if let Some(join) = plain_join(node) {
            let ((left, mut columns), (right, others)) =
                (self.add(&join.left)?, self.add(&join.right)?);
            for (one, other) in &join.on {
                self.equate([columns[index_of(one)?], others[index_of(other)?]]);
            }
            columns.extend(others);
            return Some((Order::Join(Box::new([left, right])), columns));
        }
        if let Some(projection) = node.downcast_ref::<ProjectionExec>()
            && plain_join(projection.input()).is_some()
            && projection.expr().iter().all(|one| one.expr.is::<Column>())
        {
            let (order, all) = self.add(projection.input())?;
            let kept = projection.expr().iter().filter_map(|one| index_of(&one.expr));
            return Some((order, kept.map(|at| all[at]).collect()));
        }
        let input = self.inputs.len();
        self.inputs.push(Arc::clone(node));
        Some((Order::Input(input), self.columns_of(input)))
    }

    fn equate(&mut self, columns: [Source; 2]) {
        let [kept, merged] = columns.map(|column| {
            let fresh = self.keys.len();
            *self.keys.entry(column).or_insert(fresh)
        });
        self.keys.values_mut().filter(|key| **key == merged).for_each(|key| *key = kept);
    }

    fn columns_of(&self, input: usize) -> Vec<Source> {
        (0..self.inputs[input].schema().fields().len()).map(|at| (input, at)).collect()
    }

    fn keys_of(&self, input: usize) -> impl Iterator<Item = (&Source, &usize)> {
        self.keys.range((input, 0)..(input + 1, 0))
    }

    /// Returns `None` if the size of the input is unknown.
    fn estimate(&self, input: usize, is_unique: IsUnique) -> Option<Estimate> {
        let plan = &self.inputs[input];
        let (known, scanned) = (statistics(plan)?, rows_scanned(plan)?);
        let rows = *known.num_rows.get_value()?;
        let values = self.keys_of(input).map(|((_, at), key)| {
            let tag = origin(plan, *at).filter(|(scan, at)| scan.is_tag(*at));
            let counted = known.column_statistics[*at].distinct_count.get_value().copied();
            // A filter caps the count at its own rows.
            let counted = counted.filter(|count| *count < rows);
            (*key, tag.map(|(scan, _)| scan.series()).or(counted).unwrap_or(scanned) as f64)
        });
        let (values, rows, scanned) = (values.collect(), rows as f64, scanned as f64);
        let unique = self.keys_of(input).filter_map(|((_, at), key)| {
            leaf_column(plan, *at).filter(|(leaf, at)| is_unique(leaf, *at)).map(|_| *key)
        });
        let unique = unique.collect();
        Some(Estimate { rows, scanned, rows_below: 0.0, rows_joined: 0.0, values, unique })
    }

    fn build(&self, order: &Order, mode: PartitionMode) -> Option<Built> {
        let (left, right) = match order {
            Order::Join(sides) => (self.build(&sides[0], mode)?, self.build(&sides[1], mode)?),
            Order::Input(input) => {
                let mut keys = BTreeMap::<usize, Vec<Source>>::new();
                for (column, key) in self.keys_of(*input) {
                    keys.entry(*key).or_default().push(*column);
                }
                let plan = Arc::clone(&self.inputs[*input]);
                return Some(Built { plan, columns: self.columns_of(*input), keys });
            }
        };
        let (mut on, mut keys) = (Vec::new(), left.keys.clone());
        for (key, others) in &right.keys {
            let Some(own) = keys.insert(*key, others.clone()) else { continue };
            for (one, other) in own.iter().flat_map(|one| others.iter().map(move |to| (one, to))) {
                on.push((left.column(*one)?, right.column(*other)?));
            }
            keys.insert(*key, vec![own[0]]);
        }
        let join = HashJoinExecBuilder::new(left.plan, right.plan, on, JoinType::Inner);
        let plan = join.with_partition_mode(mode).build_exec().ok()?;
        Some(Built { plan, columns: [left.columns, right.columns].concat(), keys })
    }
}

/// Returns the rows of the largest leaf.
fn rows_scanned(plan: &Plan) -> Option<usize> {
    match plan.children().as_slice() {
        [] => statistics(plan)?.num_rows.get_value().copied(),
        children => children.iter().try_fold(0, |most, child| Some(rows_scanned(child)?.max(most))),
    }
}
