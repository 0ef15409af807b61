//! Every rule that rewrites a plan, in the order in which it runs.
//!
//! A comment says why a rule depends on its place; what it does is in its own file. EXPLAIN VERBOSE
//! prints the plan after each rule.

use std::sync::Arc;

use datafusion::optimizer::analyzer::resolve_grouping_function::ResolveGroupingFunction;
use datafusion::optimizer::{AnalyzerRule, Optimizer, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use execution::rules::requirements::KeepSortsBelowCalls;
use expressions::rules;
use expressions::rules::guarded::guarded;

type LogicalRule = Arc<dyn OptimizerRule + Send + Sync>;
type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// DataFusion's rule that chooses the build side of a join. The rules after it rely on orderings.
const JOIN_SELECTION: &str = "join_selection";

/// DataFusion's rule that makes keys of the conditions of a join.
const EXTRACTS_KEYS: &str = "extract_equijoin_predicate";

/// DataFusion's rule that moves conditions towards the tables.
const PUSHES_FILTERS: &str = "push_down_filter";

/// DataFusion's rule that computes a repeated expression once.
const SHARES_EXPRESSIONS: &str = "common_sub_expression_eliminate";

/// Returns the rules that choose kernels and operators for the plan of the analyzer. Each runs once, and changes no type.
pub(super) fn analyzer_rules() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    vec![
        // First, so that the others see the comparisons that it makes.
        Arc::new(execution::apply::counted::CountedSubqueries),
        Arc::new(rules::ordered_inputs::OrderedInputs),
        Arc::new(ResolveGroupingFunction::new()),
        Arc::new(rules::random_once::RandomOnce),
        Arc::new(rules::nullable_subqueries::NullableSubqueries),
        // Before the next one, which would compute those casts in nanoseconds.
        Arc::new(expressions::wide_times::ReplaceWideCasts),
        Arc::new(rules::timestamps::TimestampLiterals),
        Arc::new(rules::correlated_keys::CorrelatedKeys),
        Arc::new(rules::null_lists::NullLists),
        Arc::new(rules::array_orders::ArrayOrders),
        Arc::new(rules::checked_arithmetic::CheckedArithmetic),
        Arc::new(rules::text_casts::TextCasts),
        Arc::new(expressions::functions::time_window::SlidingWindows),
        Arc::new(window_functions::FiltersAsArguments),
        Arc::new(execution::gap_fill::GapFilling),
        Arc::new(execution::first_rows::NewestRows),
        Arc::new(execution::asof_join::AsOfJoins),
        // Last: right after it, DataFusion refuses the subqueries that it cannot plan.
        Arc::new(execution::apply::lower::LowerSubqueries),
    ]
}

/// Returns DataFusion's rules for logical plans, then ours. The list runs until nothing changes.
pub(super) fn optimizer_rules() -> Vec<LogicalRule> {
    // It takes the place of DataFusion's rule of the same name.
    let sort_keys: LogicalRule = Arc::new(rules::sort_keys::DuplicatedExpressions::default());
    let replace = |rule: LogicalRule| -> LogicalRule {
        match rule.name() {
            name if name == sort_keys.name() => Arc::clone(&sort_keys),
            PUSHES_FILTERS => {
                Arc::new(execution::lazy_conditions::joins::OnTheirOwnSide(guarded(rule)))
            }
            _ => guarded(rule),
        }
    };
    let own: [LogicalRule; 6] = [
        Arc::new(rules::nested_firsts::NestedFirsts),
        // Before the next one, which looks at keys.
        Arc::new(rules::null_safe_joins::NullSafeKeys),
        Arc::new(rules::float_join_keys::FloatJoinKeys),
        // After simplification, which makes IN lists of comparisons joined by OR.
        Arc::new(rules::float_matches::FloatMatches),
        // After the rules that unwrap casts and push filters down.
        Arc::new(rules::opaque_casts::OpaqueCasts),
        // After filters and limits have been pushed down.
        Arc::new(ordinary_tables::read::FirstRowsByIndex),
    ];
    let mut all: Vec<_> = Optimizer::new().rules.into_iter().map(replace).chain(own).collect();
    let extraction = all.iter().position(|rule| rule.name() == EXTRACTS_KEYS);
    all.insert(
        extraction.map_or(0, |place| place + 1),
        Arc::new(rules::null_safe_joins::NullSafeConditions),
    );
    let sharing = all.iter().position(|rule| rule.name() == SHARES_EXPRESSIONS);
    all.insert(sharing.unwrap_or(0), Arc::new(execution::lazy_conditions::SafeTermsFirst));
    all
}

/// Returns the rules for physical plans. Each runs once.
pub(super) fn physical_rules() -> Vec<PhysicalRule> {
    // First, while an aggregate still stands directly above its scan.
    let first: PhysicalRule = Arc::new(execution::window_states::WindowStates);
    // After DataFusion's rules, because they match the final sorts, limits and partial aggregates.
    let last: Vec<PhysicalRule> = vec![
        Arc::new(execution::rules::generated_order::GeneratedOrder),
        Arc::new(execution::rules::last_rows::LastRows),
        Arc::new(execution::rules::float_keys::FloatKeys),
        Arc::new(execution::rules::far_pages::FarPages),
        // Before `RunAggregation`, which replaces the partial aggregate that it looks for.
        Arc::new(execution::statistics_aggregate::StatisticsAggregation),
        // After `StatisticsAggregation`, which adds partitions.
        Arc::new(execution::rules::series_partitions::KeepSeriesPartitions),
        // After that, because a repartition hides the order of a scan.
        Arc::new(execution::rules::first_tag_order::FirstTagOrder),
        Arc::new(execution::run_aggregate::RunAggregation),
        // After the rules that look for DataFusion's windows.
        Arc::new(window_functions::UseWindowKernels),
        Arc::new(execution::rules::retained_batches::RetainedBatches),
        Arc::new(execution::rules::early_rows::EarlyRows),
        Arc::new(execution::rules::limited_locks::StopLocksAtLimit),
        Arc::new(execution::widening::Widening),
        // After all rules that change partitions.
        Arc::new(execution::rules::keyed_recursion::DeduplicateRecursionByKey),
    ];
    std::iter::once(first).chain(datafusion_physical_rules()).chain(last).collect()
}

/// Returns DataFusion's rules for physical plans, with guards against their wrong results.
fn datafusion_physical_rules() -> Vec<PhysicalRule> {
    let mut rules = execution::rules::guarded::guarded(PhysicalOptimizer::new().rules);
    let selection = rules.iter().position(|rule| rule.name() == JOIN_SELECTION);
    let false_orders = Arc::new(execution::rules::false_orders::FalseOrders);
    rules.insert(selection.map_or(0, |place| place + 1), false_orders);
    let order =
        execution::rules::join_order::JoinOrder(ordinary_tables::read::RowScanExec::is_unique);
    rules.insert(selection.unwrap_or(0), Arc::new(order));
    rules.insert(selection.unwrap_or(0), Arc::new(execution::rules::slot_estimates::SlotEstimates));
    rules.insert(selection.unwrap_or(0), Arc::new(KeepSortsBelowCalls));
    rules
}
