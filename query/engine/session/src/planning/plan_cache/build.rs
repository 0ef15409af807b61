//! Makes the generic plan of a query.
//!
//! 1. The query is analyzed with a placeholder for each parameter, constant and element of an array.
//! 2. Stable calls become further placeholders, and the outermost LIMIT gets an upper bound.
//! 3. The plan is optimized. If the value of a parameter turns out to shape it, that parameter
//!    becomes a literal, and the steps start again. The plan then serves only this value of it.
//! 4. The physical plan is made with the scans of this run, and is cached without them.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use analyzer::{Analyzed, Input, Parameters};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Volatility, lit};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::sql::parser::Statement as DfStatement;
use execution::lazy_conditions::may_fail;
use execution::plan_template::ParameterPlaces;
use execution::plan_template::direct::DirectPlan;
use execution::table::BoundValues;
use execution::table::context::ScanContext;
use expressions::rules::walk::{for_each_expression, rewrite_expressions};
use expressions::walk::{Walk, WalkPlan};
use ordinary_tables::read::{RowScanExec, compared_subqueries, join_keys};
use runtime::database::plans::generic::{
    GenericPlan, Page, PlanInputs, RowCount, StableCall, element_slots_count,
};
use runtime::database::plans::{CachedPlan, LayoutPlans, Phase, PlanScans};
use sql::normalize::{is_moving, normalize};
use values::error::Result;
use values::parameter::placeholder;

use super::{PlanLookup, dependencies};
use crate::planning::{labelled, origins};
use crate::state::Session;

/// How often a query is analyzed to find the parameters that shape its plan.
const ROUNDS_MAX: usize = 4;
/// The largest literal of a cached plan.
const LITERAL_BYTES_MAX: usize = 16 << 10;
/// The stable functions that depend only on the time of the statement.
const CLOCKS: [&str; 3] = ["now", "statement_timestamp", "current_date"];
/// The volatile functions that depend on neither the statement nor the session.
const RANDOM: [&str; 3] = ["random", "uuid", "gen_random_uuid"];

type Plan = Arc<dyn ExecutionPlan>;

/// The result of one round.
enum Round {
    Optimized(Box<(Analyzed, PlanInputs)>),
    /// The numbers of the parameters that must become literals.
    NeedsValues(BTreeSet<usize>),
}

/// The properties of a plan's expressions that decide how it is cached.
#[derive(Default)]
struct ExpressionFacts {
    parameters: BTreeSet<usize>,
    calls_routines: bool,
    is_random: bool,
    rounds: bool,
    /// Whether one depends on more than the inputs of the plan, or is too large.
    bars_caching: bool,
}

impl PlanLookup {
    /// Returns a generic plan, and the same filled for this run; `None` if none can be cached.
    /// Errors are left to the planning with literals that follows then.
    pub(super) async fn build(
        &self,
        session: &Session,
        scans: &Arc<ScanContext>,
    ) -> Option<(GenericPlan, Plan)> {
        let mut dependencies = dependencies::find(session, &self.context, &self.query)?;
        let normalized = if self.fingerprint.constants.is_empty() {
            None
        } else {
            Some(normalize(&self.query)?.query)
        };
        let query = normalized.as_ref().unwrap_or(&self.query);
        let mut literals = BTreeSet::new();
        for _ in 0..ROUNDS_MAX {
            let bound = BoundValues::default();
            let mut state = session.state_to_run(&bound).ok()?;
            state.config_mut().set_extension(Arc::clone(scans));
            let (analyzed, inputs) =
                match self.optimize(session, &state, query, &literals, &bound).await? {
                    Round::Optimized(optimized) => *optimized,
                    Round::NeedsValues(numbers) => {
                        numbers.last().filter(|last| **last <= self.params.len())?;
                        literals.extend(numbers);
                        continue;
                    }
                };
            let facts =
                ExpressionFacts::find(&analyzed.plan).filter(|facts| !facts.bars_caching)?;
            let (cached, filled) =
                physical_template(analyzed.plan, &state, &bound).await.ok()??;
            dependencies.is_whole_catalog |= analyzed.names_routines;
            let generic = GenericPlan {
                inputs: PlanInputs { rounds: facts.rounds, ..inputs },
                dependencies,
                columns: labelled(&filled.schema(), &analyzed.columns),
                description: OnceLock::new(),
                direct: direct_plan(&cached, &state, bound.known()?)
                    .filter(|direct| !facts.calls_routines || direct.source.is_none()),
                layouts: LayoutPlans::new(cached),
                calls_routines: facts.calls_routines,
            };
            // Only now is it known which values the plan cannot take.
            return self.slot_values(session, &generic.inputs).map(|_| (generic, filled));
        }
        None
    }

    /// Does steps 1 to 3 once.
    async fn optimize(
        &self,
        session: &Session,
        state: &SessionState,
        query: &DfStatement,
        literals: &BTreeSet<usize>,
        bound: &BoundValues,
    ) -> Option<Round> {
        let mut parameters = self.declare_inputs(literals)?;
        let open = (1..=self.params.len()).filter(|number| parameters[number - 1].value.is_none());
        let open: BTreeSet<usize> = open.collect();
        let analyzed = session.analyze(state, query, Parameters::Inputs(&parameters));
        let Ok(mut analyzed) = analyzed.await else { return Some(Round::NeedsValues(open)) };
        let types = std::mem::take(&mut analyzed.parameters);
        // A parameter that was read but is not in the plan was replaced by a stand-in.
        let planned = ExpressionFacts::find(&analyzed.plan)?.parameters;
        let needs_value = |number: &usize| {
            let (found, input) = (&types[number - 1], &parameters[number - 1]);
            let is_planned = planned.contains(number) || planned.contains(&input.elements.start);
            found.needs_value || (found.is_local.is_some() && !is_planned)
        };
        let needed: BTreeSet<usize> = open.iter().copied().filter(needs_value).collect();
        if analyzed.is_specific || !needed.is_empty() {
            return Some(Round::NeedsValues(if needed.is_empty() { open } else { needed }));
        }
        parameters.truncate(self.params.len());
        let mut inputs = PlanInputs { parameters, types, ..PlanInputs::default() };
        analyzed.columns = origins::noted(session, &analyzed.plan, &analyzed.columns);
        let mut plan = self.extract_stable_calls(session, analyzed.plan, &mut inputs).ok()?;
        let facts = ExpressionFacts::find(&plan)?;
        if facts.bars_caching || (facts.is_random && reads_tables(&plan).ok()?) {
            return None;
        }
        if !facts.calls_routines {
            inputs.page = extract_page(&mut plan, &self.params);
        }
        bound.set(self.slot_values(session, &inputs)?);
        session.database().plans().count(Phase::Optimize);
        analyzed.plan = state.optimize(&plan).ok()?;
        let ParameterPlaces { mut structural, projected, beside_casts } =
            ParameterPlaces::find(&analyzed.plan).ok()?;
        structural.extend(beside_casts.range(inputs.types.len() + 1..));
        if !structural.is_empty() {
            let whole_array = |number: usize| {
                let array =
                    inputs.parameters.iter().position(|input| input.elements.contains(&number));
                array.map_or(number, |index| index + 1)
            };
            return Some(Round::NeedsValues(structural.into_iter().map(whole_array).collect()));
        }
        Some(Round::Optimized(Box::new((analyzed, PlanInputs { projected, ..inputs }))))
    }

    /// Tells the analyzer of each slot. Returns `None` if a literal cannot stay in a cached plan.
    fn declare_inputs(&self, literals: &BTreeSet<usize>) -> Option<Vec<Input>> {
        let mut inputs =
            vec![Input::default(); self.params.len() + self.fingerprint.constants.len()];
        for (index, param) in self.params.iter().enumerate() {
            inputs[index].form = Some(param.data_type());
            match (element_slots_count(param).filter(|_| !literals.contains(&(index + 1))), param) {
                (None, _) if param.size() > LITERAL_BYTES_MAX || is_moving(&param.to_string()) => {
                    return None;
                }
                (None, _) => inputs[index].value = Some(param.clone()),
                (Some(count), ScalarValue::List(array)) => {
                    let element = Input { form: Some(array.value_type()), ..Input::default() };
                    inputs[index].elements = inputs.len() + 1..inputs.len() + 1 + count;
                    inputs.resize(inputs.len() + count, element);
                }
                (Some(_), _) => {}
            }
        }
        Some(inputs)
    }

    fn extract_stable_calls(
        &self,
        session: &Session,
        plan: LogicalPlan,
        inputs: &mut PlanInputs,
    ) -> Result<LogicalPlan> {
        let mut extract = |expr: Expr| {
            let Some(call) = self.stable_call(session, &expr) else {
                return Ok(Transformed::no(expr));
            };
            let calls = &mut inputs.stable_calls;
            let index = calls.iter().position(|known| *known == call).unwrap_or(calls.len());
            calls.extend((index == calls.len()).then_some(call));
            let name = format!("${}", inputs.types.len() + index + 1);
            let (_, field) = expr.to_field(&DFSchema::empty())?;
            Ok(Transformed::yes(Expr::Placeholder(Placeholder::new_with_field(name, Some(field)))))
        };
        let rewritten = plan.rewrite_up_with_subqueries(&mut |node| match node {
            LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::Join(_) => {
                rewrite_expressions(node, &mut extract)
            }
            other => Ok(Transformed::no(other)),
        });
        Ok(rewritten?.data)
    }

    fn stable_call(&self, session: &Session, expr: &Expr) -> Option<StableCall> {
        let Expr::ScalarFunction(call) = expr else { return None };
        if call.func.signature().volatility != Volatility::Stable {
            return None;
        }
        if CLOCKS.contains(&call.name()) && call.args.is_empty() {
            return Some(StableCall::Clock(Arc::clone(&call.func)));
        }
        let name = self.context.function(session, call.name())?.name().to_owned();
        let arguments = call.args.iter().map(|argument| argument.as_literal().cloned());
        Some(StableCall::Session { name, arguments: arguments.collect::<Option<_>>()? })
    }
}

impl ExpressionFacts {
    fn find(plan: &LogicalPlan) -> Option<Self> {
        let mut facts = Self::default();
        for_each_expression(plan, |expr| facts.add(expr)).ok()?;
        Some(facts)
    }

    fn add(&mut self, expr: &Expr) {
        match expr {
            Expr::Placeholder(parameter) => self.parameters.extend(placeholder(&parameter.id)),
            Expr::ScalarFunction(call) if catalog::routines::is_routine(&call.func) => {
                self.calls_routines = true
            }
            Expr::ScalarFunction(call) if RANDOM.contains(&call.name()) => self.is_random = true,
            Expr::ScalarFunction(call) => {
                self.rounds |= call.name() == "round_double";
                self.bars_caching |= call.func.signature().volatility != Volatility::Immutable
                    || call.func.as_async().is_some();
            }
            // A computed string may come to `'now'`, which the optimizer would read only once.
            Expr::Cast(cast) if cast.field.data_type().is_temporal() => {
                let is_input = |part: &Expr| Ok(matches!(part, Expr::Placeholder(_)));
                self.bars_caching |= cast.expr.as_literal().is_none()
                    && cast.expr.get_type(&DFSchema::empty()).is_ok_and(|form| form.is_string())
                    && !cast.expr.any_column_refs()
                    && !cast.expr.is_volatile()
                    && !cast.expr.exists(is_input).unwrap_or(false);
            }
            Expr::Literal(value, _) => self.bars_caching |= value.size() > LITERAL_BYTES_MAX,
            Expr::ScalarVariable(..) => self.bars_caching = true,
            _ => {}
        }
    }
}

/// Replaces an outermost LIMIT with parameters by an upper bound.
fn extract_page(plan: &mut LogicalPlan, params: &[ScalarValue]) -> Option<Page> {
    // The rows outside of the page are computed too, and must raise no error.
    let computes_unsafely = |node: &LogicalPlan| {
        Ok(
            matches!(node, LogicalPlan::Projection(list) if list.expr.iter().any(|column| may_fail(column, list.input.schema()))),
        )
    };
    if plan.exists(computes_unsafely).ok()? {
        return None;
    }
    let node = match plan {
        LogicalPlan::Limit(node) => node,
        LogicalPlan::Projection(list) => {
            return extract_page(Arc::make_mut(&mut list.input), params);
        }
        _ => return None,
    };
    let offset = node.skip.as_deref().map_or(Some(RowCount::Constant(0)), row_count)?;
    let limit = row_count(node.fetch.as_deref()?)?;
    if matches!((offset, limit), (RowCount::Constant(_), RowCount::Constant(_))) {
        return None;
    }
    let mut page = Page { offset, limit, rows_max: 0 };
    page.rows_max = page.rows(params)?.end.next_power_of_two();
    (node.skip, node.fetch) = (None, Some(Box::new(lit(i64::try_from(page.rows_max).ok()?))));
    Some(page)
}

fn row_count(expr: &Expr) -> Option<RowCount> {
    match expr {
        Expr::Literal(ScalarValue::Int64(Some(count)), _) => {
            usize::try_from(*count).ok().map(RowCount::Constant)
        }
        Expr::Placeholder(parameter) => Some(RowCount::Parameter(placeholder(&parameter.id)? - 1)),
        Expr::Cast(cast) if cast.field.data_type().is_integer() => row_count(&cast.expr),
        _ => None,
    }
}

fn reads_tables(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    plan.inspect_with_subqueries(&mut |node| {
        found |= matches!(node, LogicalPlan::TableScan(_) | LogicalPlan::Extension(_));
        Ok(datafusion::common::tree_node::TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// Returns the direct form of a constant or of a key lookup.
fn direct_plan(
    cached: &CachedPlan,
    state: &SessionState,
    values: &[ScalarValue],
) -> Option<DirectPlan> {
    let direct = DirectPlan::new(&cached.plan, state.config_options()).ok()?;
    let is_lookup = |source: &Plan| {
        source.downcast_ref::<RowScanExec>().is_some_and(|scan| scan.is_key_lookup(values))
    };
    (cached.subqueries.is_empty() && direct.source.as_ref().is_none_or(is_lookup)).then_some(direct)
}

/// Does step 4 for an optimized plan. The subqueries that columns are compared with run first, and
/// their values get further slots.
pub(super) async fn physical_template(
    mut plan: LogicalPlan,
    state: &SessionState,
    bound: &BoundValues,
) -> Result<Option<(CachedPlan, Plan)>> {
    let constants = bound.known().unwrap_or_default();
    let found = compared_subqueries::find(state, &plan)?;
    if !found.is_empty() && !compared_subqueries::can_be_parameters(&plan)? {
        return Ok(None);
    }
    let (mut subqueries, mut values, mut parameters) = (Vec::new(), Vec::new(), Vec::new());
    for subquery in found {
        let query = compared_subqueries::value_query(subquery)?;
        let field = Arc::clone(&query.schema().fields()[0]);
        let Some((kept, filled)) = cached_and_filled(query, state, constants).await? else {
            return Ok(None);
        };
        let value = compared_subqueries::read_value(filled, state.task_ctx()).await?;
        let Some(value) = value.filter(|value| !value.is_null()) else { return Ok(None) };
        subqueries.push(kept);
        values.push(value);
        let name = format!("${}", constants.len() + values.len());
        parameters
            .push((subquery, Expr::Placeholder(Placeholder::new_with_field(name, Some(field)))));
    }
    let values = bound.extend(&values);
    if !parameters.is_empty() {
        plan = compared_subqueries::replace(state, &plan, &parameters)?;
    }
    let Some((mut kept, filled)) = cached_and_filled(plan, state, values).await? else {
        return Ok(None);
    };
    kept.subqueries = subqueries;
    Ok(Some((kept, filled)))
}

/// Returns the plan with slots of an optimized query, and the same filled with these values.
async fn cached_and_filled(
    plan: LogicalPlan,
    state: &SessionState,
    values: &[ScalarValue],
) -> Result<Option<(CachedPlan, Plan)>> {
    let reads_tables = reads_tables(&plan)?;
    let narrowed = join_keys::of_optimized(state, plan, Some(values)).await?;
    let Some(kept) = CachedPlan::of(&narrowed, reads_tables, state.config_options()) else {
        return Ok(None);
    };
    Ok(Some((kept, PlanScans::of(&narrowed.plan).fill(&narrowed.plan, values)?)))
}
