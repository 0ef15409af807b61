//! Subqueries that run once for each distinct combination of the outer values that they read.
//!
//! DataFusion turns a correlated subquery into a join where it can. It refuses the others, and plans some of them
//! wrongly. The analyzer rule [`lower::lower_subqueries`] replaces those by [`Apply`] nodes.
//!
//! | module | holds |
//! |---|---|
//! | `lower` | the rule, for subqueries in expressions |
//! | `lateral` | the same for subqueries in FROM |
//! | `on` | the same for subqueries in the condition of a join |
//! | `joined` | which subqueries DataFusion plans rightly: those are left to it |
//! | `counted` | EXISTS and IN as counts, where only those become joins |
//! | `newest` | the newest row for each outer row, by one scan |
//! | `parameters` | outer columns of an inner query, replaced by parameters |
//! | `shared` | WITH queries that run once for all their readers |
//! | `stored_rows` | their rows, in memory and on disk |
//! | `inner` | the plan of an inner query, which is kept for all its runs |
//! | `seek` | the first rows by time for many outer rows, without a run for each |
//! | `sets` | the same for set-returning functions |
//! | `members` | members of documents, read before those functions repeat their rows |
//! | `exec` | the operator |

pub mod counted;
pub mod exec;
mod inner;
mod joined;
mod lateral;
pub mod lower;
pub mod members;
mod newest;
mod on;
pub mod parameters;
mod seek;
mod sets;
mod shared;
mod stored_rows;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::Field;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, DFSchemaRef, JoinType, Result};
use datafusion::logical_expr::builder::build_join_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore};
use datafusion::physical_plan::ExecutionPlan;
use expressions::walk::{Walk, WalkPlan};

use crate::apply::shared::SharedRows;
use crate::plan_nodes::{each_once, only, places_of};

pub use exec::plan;
pub use inner::TakesParameters;

/// Adds to each row of `input` what `inner` returns for the values of that row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Apply {
    input: LogicalPlan,
    /// No input of the node, so that no rule of DataFusion meets its parameters.
    inner: Arc<LogicalPlan>,
    /// What the parameters of `inner` stand for, over `input`.
    outer: Vec<Expr>,
    /// Whether the last of `outer` is a condition: where it is false, `inner` does not run and has no rows.
    is_guarded: bool,
    /// Set if other nodes have the same `inner`, and only one of them runs it.
    shared: Option<SharedRows>,
    output: Output,
    schema: DFSchemaRef,
}

/// What becomes of the rows of the inner query.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// Its only value, or NULL, in a column of this name; two rows are an error.
    Value(String),
    /// All its values as an array, in a column of this name.
    Array(String),
    /// Rows beside the outer row. `keeps_all` outer rows: one with NULLs where there is none.
    /// The input's last `argument_count` columns only feed parameters, and are not passed on.
    Rows { keeps_all: bool, argument_count: usize },
}

impl PartialOrd for Apply {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        let order = self.outer.partial_cmp(&other.outer)?;
        Some(order).filter(|order| order.is_ne() || self == other)
    }
}

impl Apply {
    fn try_new(
        input: LogicalPlan,
        inner: Arc<LogicalPlan>,
        outer: Vec<Expr>,
        output: Output,
    ) -> Result<Self> {
        let column = |name: &str, is_array: bool| {
            let of = inner.schema().field(0);
            let field = match is_array {
                true => {
                    Field::new_list(name, Field::new_list_field(of.data_type().clone(), true), true)
                }
                // The metadata tell of JSON, uuid and the like.
                false => of.as_ref().clone().with_name(name).with_nullable(true),
            };
            let added = DFSchema::from_unqualified_fields(vec![field].into(), HashMap::new())?;
            input.schema().join(&added)
        };
        let schema = match &output {
            Output::Value(name) => column(name, false)?,
            Output::Array(name) => column(name, true)?,
            Output::Rows { keeps_all, argument_count } => {
                let join_type = if *keeps_all { JoinType::Left } else { JoinType::Inner };
                let passed = input.schema().iter().take(passed_count(&input, &output));
                let passed = passed.map(|(table, field)| (table.cloned(), Arc::clone(field)));
                let left = match *argument_count > 0 {
                    true => &DFSchema::new_with_metadata(
                        passed.collect(),
                        input.schema().metadata().clone(),
                    )?,
                    false => input.schema().as_ref(),
                };
                build_join_schema(left, inner.schema(), &join_type)?
            }
        };
        Ok(Self {
            input,
            inner,
            outer,
            is_guarded: false,
            shared: None,
            output,
            schema: Arc::new(schema),
        })
    }

    fn width(&self) -> usize {
        passed_count(&self.input, &self.output)
    }
}

/// Returns how many columns of its input a node passes on.
fn passed_count(input: &LogicalPlan, output: &Output) -> usize {
    let all = input.schema().fields().len();
    if let Output::Rows { argument_count, .. } = output { all - argument_count } else { all }
}

impl UserDefinedLogicalNodeCore for Apply {
    fn name(&self) -> &'static str {
        "Apply"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        self.outer.clone()
    }

    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        self.schema.fields().iter().skip(self.width()).map(|field| field.name().clone()).collect()
    }

    fn necessary_children_exprs(&self, output: &[usize]) -> Option<Vec<Vec<usize>>> {
        let mut needed = places_of(self.input.schema(), &self.outer)?;
        needed.extend(output.iter().filter(|at| **at < self.width()));
        Some(vec![each_once(needed)])
    }

    fn supports_limit_pushdown(&self) -> bool {
        !matches!(self.output, Output::Rows { .. })
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outer: Vec<String> = self.outer.iter().map(ToString::to_string).collect();
        write!(
            f,
            "Apply: {}, outer=[{}], inner=[{}]",
            self.output,
            outer.join(", "),
            line(&self.inner)
        )
    }

    fn with_exprs_and_inputs(&self, exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        let made =
            Self::try_new(only(inputs)?, Arc::clone(&self.inner), exprs, self.output.clone())?;
        Ok(Self { is_guarded: self.is_guarded, shared: self.shared.clone(), ..made })
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Value(_) => "value",
            Self::Array(_) => "array",
            Self::Rows { keeps_all: false, .. } => "rows",
            Self::Rows { keeps_all: true, .. } => "rows or NULLs",
        })
    }
}

/// Returns whether a query calls a function such as `random()`, so that outer rows cannot share its result.
fn is_volatile(plan: &LogicalPlan) -> bool {
    let is_call = |expr: &Expr| Ok(expr.is_volatile_node());
    let stop_if = |found| if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue };
    let walked = plan.inspect_with_subqueries(&mut |node| {
        if let LogicalPlan::Extension(extension) = node
            && extension
                .node
                .as_any()
                .downcast_ref::<Apply>()
                .is_some_and(|apply| apply.shared.is_none() && is_volatile(&apply.inner))
        {
            return Ok(TreeNodeRecursion::Stop);
        }
        node.apply_expressions(|expr| expr.exists(is_call).map(stop_if))
    });
    matches!(walked, Ok(TreeNodeRecursion::Stop))
}

/// Writes the nodes of a plan in one line, the last one first.
fn line(plan: &LogicalPlan) -> String {
    let mut nodes = Vec::new();
    let walked = plan.apply(|node| {
        nodes.push(node.display().to_string());
        Ok(TreeNodeRecursion::Continue)
    });
    debug_assert!(walked.is_ok(), "nothing in it fails");
    nodes.join(" <- ")
}

/// Returns whether a plan has queries that are planned while it runs.
pub fn has_inner_queries(plan: &Arc<dyn ExecutionPlan>) -> bool {
    !crate::plan_template::leaves::<exec::ApplyExec>(plan).is_empty()
}
