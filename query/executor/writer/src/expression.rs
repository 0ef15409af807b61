//! The typed expressions of a bound write. The analyzer and its rules have seen each as the select
//! list of a query, so it means what it means there. Parameters and `now()` are inputs of a run.
//!
//! Invariant: a compiled expression has no effects, and depends on no object of the catalog.

mod cache;

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchemaRef, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Volatility, ident};
use datafusion::physical_expr::create_physical_expr;
use execution::plan_template::slot;
use execution::plan_template::slot_expression::SlotExpression;
use expressions::functions::characters::PADDED;
use expressions::rules::float_matches::with_float_matches;
use expressions::rules::simplify::simplified;
use expressions::walk::Walk;
use sql::normalize::is_moving;
use typing::{SqlType, source_type};
use values::parameter::placeholder;

pub use self::cache::{ExpressionCache, ExpressionKey};
use crate::compiled::RANDOM;
use crate::{Clock, TypedArray, batch_of};

/// The largest constant in a compiled expression.
const CONSTANT_BYTES_MAX: usize = 2 << 10;

/// An expression of a write.
pub enum BoundExpression {
    Input(Input),
    /// Statements that differ only in their `inputs` share the `code`.
    Compiled {
        code: Arc<CompiledExpression>,
        inputs: Vec<Input>,
    },
}

/// A value that is the same for all rows of one run.
#[derive(Clone, Debug)]
pub enum Input {
    Constant(ScalarValue),
    /// The parameter at a position.
    Parameter(usize),
    /// `now()`, in a zone.
    Now(Arc<str>),
}

/// A physical expression with numbered inputs.
#[derive(Debug)]
pub struct CompiledExpression {
    logical: Expr,
    physical: SlotExpression,
    /// The columns of all relations.
    schema: SchemaRef,
    /// As in [`TypedArray`].
    ty: Option<SqlType>,
    /// The zone of `now()`, if it calls that. It is the last input.
    now_zone: Option<Arc<str>>,
    /// Whether it rounds doubles. The half of an input would go to even, that of a literal away from 0.
    rounds: bool,
}

impl BoundExpression {
    /// Gives compiled code its inputs.
    pub fn new(code: Arc<CompiledExpression>, mut inputs: Vec<Input>) -> Self {
        inputs.extend(code.now_zone.clone().map(Input::Now));
        Self::Compiled { code, inputs }
    }

    /// Computes it over relations whose timestamps are in the session's zone.
    ///
    /// Returns `None` if the outcome depends on a plan that sees the inputs as literals. That
    /// includes a failure, because a literal may get a wider type than an input.
    pub fn evaluate(
        &self,
        relations: &[RecordBatch],
        params: &[ScalarValue],
        clock: &Clock,
    ) -> Option<TypedArray> {
        let count = relations.first().map_or(1, RecordBatch::num_rows);
        let (code, inputs) = match self {
            Self::Compiled { code, inputs } => (code, inputs),
            Self::Input(input) => {
                let values = input.value(params, clock)?.to_array_of_size(count).ok()?;
                return Some(TypedArray { values, ty: None });
            }
        };
        let inputs =
            inputs.iter().map(|input| input.value(params, clock)).collect::<Option<Vec<_>>>()?;
        if inputs.iter().any(|input| code.needs_literal(input)) {
            return None;
        }
        let columns: Vec<ArrayRef> =
            relations.iter().flat_map(RecordBatch::columns).cloned().collect();
        let rows = batch_of(Arc::clone(&code.schema), columns, count).ok()?;
        let values = code.physical.evaluate(&rows, &inputs).ok()?.into_array_of_size(count).ok()?;
        Some(TypedArray { values, ty: code.ty.clone() })
    }
}

impl fmt::Display for BoundExpression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (code, inputs) = match self {
            Self::Compiled { code, inputs } => (code, inputs),
            Self::Input(input) => return write!(f, "{}", input.shown()),
        };
        let shown = code.logical.clone().transform_up(|node| {
            let Expr::Placeholder(input) = &node else { return Ok(Transformed::no(node)) };
            let input = placeholder(&input.id).and_then(|number| inputs.get(number - 1));
            Ok(Transformed::yes(input.map_or(node, Input::shown)))
        });
        write!(f, "{}", shown.as_ref().map_or(&code.logical, |shown| &shown.data))
    }
}

impl Input {
    fn value(&self, params: &[ScalarValue], clock: &Clock) -> Option<ScalarValue> {
        match self {
            Self::Constant(value) => Some(value.clone()),
            Self::Parameter(position) => params.get(*position).cloned(),
            Self::Now(zone) => Some(clock.now_in(Arc::clone(zone))),
        }
    }

    fn shown(&self) -> Expr {
        match self {
            Self::Constant(value) => Expr::Literal(value.clone(), None),
            Self::Parameter(position) => ident(format!("${}", position + 1)),
            Self::Now(_) => ident("now()"),
        }
    }
}

impl CompiledExpression {
    /// Compiles the select list of an analyzed query, which has these `columns` and so many
    /// parameters. Returns `None` if it needs more than the rows of its FROM.
    pub fn compile_list(
        plan: LogicalPlan,
        columns: &Schema,
        inputs_count: usize,
        state: &SessionState,
    ) -> Option<Vec<Self>> {
        let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {});
        let LogicalPlan::Projection(list) = plan.ok()? else { return None };
        let computes = |node: &LogicalPlan| {
            use LogicalPlan::{EmptyRelation, Join, SubqueryAlias, TableScan};
            Ok(!matches!(node, EmptyRelation(_) | Join(_) | SubqueryAlias(_) | TableScan(_)))
        };
        if list.input.exists(computes).ok()? {
            return None;
        }
        let schema = list.input.schema();
        let items = list.expr.into_iter().zip(columns.fields());
        items
            .map(|(item, column)| {
                Self::compile(item.unalias(), column, schema, inputs_count, state)
            })
            .collect()
    }

    fn compile(
        expression: Expr,
        column: &Field,
        schema: &DFSchemaRef,
        inputs_count: usize,
        state: &SessionState,
    ) -> Option<Self> {
        // `now()` becomes an input first, because the simplifier would make it a constant.
        let mut now_zone = None;
        let without_now = expression.transform_up(|node| {
            if is_call_of(&node, "now")
                && let ref form @ DataType::Timestamp(TimeUnit::Nanosecond, Some(ref zone)) =
                    node.get_type(schema)?
                && now_zone.get_or_insert_with(|| Arc::clone(zone)) == zone
            {
                let field = Arc::new(Field::new("", form.clone(), true));
                let now =
                    Placeholder::new_with_field(format!("${}", inputs_count + 1), Some(field));
                return Ok(Transformed::yes(Expr::Placeholder(now)));
            }
            Ok(Transformed::no(node))
        });
        let expression = Some(without_now.ok()?.data).filter(is_reusable)?;
        let context = SimplifyContext::builder()
            .with_schema(Arc::clone(schema))
            .with_config_options(Arc::clone(state.config_options()));
        let logical = simplified(expression, context.build()).ok().filter(is_reusable)?;
        let rounds = logical.exists(|node| Ok(is_call_of(node, "round_double"))).ok()?;
        let expression =
            with_float_matches(logical.clone(), schema).ok()?.transform_up(slot).ok()?.data;
        let planning = PhysicalPlanningContext::default();
        let physical =
            create_physical_expr(&expression, schema, state.execution_props(), &planning).ok()?;
        let (schema, ty) = (Arc::clone(schema.inner()), source_type(column));
        let physical = SlotExpression::new(&physical, &schema, state.config_options()).ok()?;
        Some(Self { logical, physical, schema, ty, now_zone, rounds })
    }

    /// Returns whether the rules treat a literal of this value otherwise than an input.
    fn needs_literal(&self, input: &ScalarValue) -> bool {
        let is_special =
            |number: f64| number.is_nan() || (self.rounds && number.fract().abs() == 0.5);
        match input {
            ScalarValue::Float64(Some(number)) => is_special(*number),
            ScalarValue::Float32(Some(number)) => is_special((*number).into()),
            ScalarValue::Utf8(Some(text)) => is_moving(text),
            _ => false,
        }
    }
}

fn is_computed_constant(node: &Expr) -> bool {
    let varies = node.exists(|part| Ok(matches!(part, Expr::Column(_) | Expr::Placeholder(_))));
    node.as_literal().is_none() && matches!(varies, Ok(false))
}

fn is_call_of(node: &Expr, name: &str) -> bool {
    matches!(node, Expr::ScalarFunction(call) if call.name() == name)
}

/// Returns whether an expression is small, has no effects, and means the same in each statement.
fn is_reusable(expression: &Expr) -> bool {
    let is_obstacle = |node: &Expr| {
        Ok(match node {
            // Only the rows of a query lose these blanks before they are written.
            Expr::ScalarFunction(call) if call.name() == PADDED => true,
            // It may come to `'now'`, which would be read only once.
            Expr::ScalarFunction(call) if call.name() == "value_of_text" => {
                call.args.iter().any(is_computed_constant)
            }
            Expr::ScalarFunction(call) => {
                let is_immutable = call.func.signature().volatility == Volatility::Immutable;
                call.func.as_async().is_some() || !(is_immutable || RANDOM.contains(&call.name()))
            }
            Expr::Literal(value, _) => value.size() > CONSTANT_BYTES_MAX,
            other => matches!(
                other,
                Expr::ScalarVariable(..)
                    | Expr::ScalarSubquery(_)
                    | Expr::Exists(_)
                    | Expr::InSubquery(_)
            ),
        })
    };
    matches!(expression.exists(is_obstacle), Ok(false))
}
