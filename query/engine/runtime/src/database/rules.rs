//! Every rule that rewrites a plan, in the order in which it runs, and every option of DataFusion's optimizer.
//!
//! These lists allow: a rule that a new DataFusion adds is off until it is named here, and a new option does not compile.
//! A comment says why a rule depends on its place; what it does is in its own file. EXPLAIN VERBOSE prints the plan after
//! each rule. Between the logical and the physical rules, `execution::extension_planner` prepares the conditions.
//!
//! Left out, because they give wrong results or change no plan of ours: `EliminateDuplicatedExpr`, `FilterNullJoinKeys`,
//! `UnionsToFilter`, `ExtractLeafExpressions`, `PushDownLeafProjections`, `TopKAggregation`, `WindowTopN` and
//! `HashJoinBuffering`.

mod listed;

use std::sync::Arc;

use datafusion::config::OptimizerOptions;
use datafusion::optimizer::analyzer::resolve_grouping_function::ResolveGroupingFunction;
use datafusion::optimizer::{self as logical, AnalyzerRule, OptimizerRule};
use datafusion::physical_optimizer::filter_pushdown::FilterPushdown;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_optimizer::{self as physical, PhysicalOptimizerRule};
use execution::lazy_conditions::joins::OnTheirOwnSide;
use execution::rules::false_orders::FalseOrders;
use execution::rules::filters_first::FiltersFirst;
use execution::rules::guarded::{self, Only};
use execution::window_states::history::KeepAggregates;
use expressions::rules;
use expressions::rules::guarded::{PushFiltersDown, SingleDistinct};

use self::listed::{faster, needed, unoptimized};

/// Returns the rules that choose kernels and operators for the plan of the analyzer. Each runs once, and changes no type.
pub(super) fn analyzer_rules() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    vec![
        // First, so that the others see the comparisons that it makes.
        Arc::new(execution::apply::counted::CountedSubqueries),
        Arc::new(rules::ordered_inputs::OrderedInputs),
        Arc::new(ResolveGroupingFunction::new()),
        Arc::new(rules::random_once::RandomOnce),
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
        Arc::new(execution::first_rows::NewestRows),
        Arc::new(execution::asof_join::AsOfJoins),
        // Last: right after it, DataFusion refuses the subqueries that it cannot plan.
        Arc::new(execution::apply::lower::LowerSubqueries),
    ]
}

/// Returns the rules for logical plans. The list runs until nothing changes, three times at most.
pub(super) fn optimizer_rules() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    vec![
        needed(logical::rewrite_set_comparison::RewriteSetComparison::new()),
        faster(logical::optimize_unions::OptimizeUnions::new()),
        faster(rules::simplify::Simplify::default()),
        unoptimized(rules::simplify::ExpandCalls),
        needed(logical::replace_distinct_aggregate::ReplaceDistinctWithAggregate::new()),
        faster(logical::eliminate_join::EliminateJoin::new()),
        needed(logical::decorrelate_predicate_subquery::DecorrelatePredicateSubquery::new()),
        needed(logical::scalar_subquery_to_join::ScalarSubqueryToJoin::new()),
        needed(rules::lateral_joins::LateralJoins::default()),
        // The join of NOT IN must have a key.
        needed(logical::extract_equijoin_predicate::ExtractEquijoinPredicate::new()),
        needed(rules::null_safe_joins::NullSafeConditions),
        needed(rules::empty_sorts::LimitEmptySorts),
        faster(logical::eliminate_filter::EliminateFilter::new()),
        faster(logical::eliminate_cross_join::EliminateCrossJoin::new()),
        faster(logical::eliminate_limit::EliminateLimit::new()),
        faster(logical::propagate_empty_relation::PropagateEmptyRelation::new()),
        faster(logical::eliminate_outer_join::EliminateOuterJoin::new()),
        faster(logical::push_down_limit::PushDownLimit::new()),
        faster(OnTheirOwnSide(Arc::new(PushFiltersDown::default()))),
        faster(SingleDistinct::default()),
        faster(logical::eliminate_group_by_constant::EliminateGroupByConstant::new()),
        faster(execution::lazy_conditions::SafeTermsFirst),
        faster(logical::common_subexpr_eliminate::CommonSubexprEliminate::new()),
        faster(KeepAggregates(Arc::new(logical::optimize_projections::OptimizeProjections::new()))),
        faster(rules::nested_firsts::NestedFirsts),
        faster(rules::null_safe_joins::NullSafeKeys),
        // After simplification, which makes IN lists of comparisons joined by OR.
        needed(rules::float_matches::FloatMatches),
        // After the rules that unwrap casts.
        needed(rules::opaque_casts::OpaqueCasts),
        // After filters and limits have been pushed down.
        faster(ordinary_tables::read::FirstRowsByIndex),
    ]
}

/// Returns the rules for physical plans. Each runs once.
pub(super) fn physical_rules() -> Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> {
    use execution::rules as own;
    let projections = || {
        Only::new(
            FiltersFirst(Arc::new(ProjectionPushdown::new())),
            guarded::has_shallow_projections,
        )
    };
    let statistics = physical::aggregate_statistics::AggregateStatistics::new();
    let window_limits = physical::limit_pushdown_past_window::LimitPushPastWindows::new();
    vec![
        // First, while an aggregate still stands directly above its scan. Only it reads downsampled times.
        needed(execution::window_states::WindowStates),
        needed(OutputRequirements::new_add_mode()),
        faster(Only::new(statistics, guarded::has_plain_totals)),
        needed(own::requirements::KeepSortsBelowCalls),
        faster(own::slot_estimates::SlotEstimates),
        faster(own::join_order::JoinOrder(ordinary_tables::read::RowScanExec::is_unique)),
        needed(physical::join_selection::JoinSelection::new()),
        // After the sides of joins are chosen, and before the rules that rely on orders.
        faster(FalseOrders::Doubtful),
        unoptimized(FalseOrders::All),
        faster(physical::limited_distinct_aggregation::LimitedDistinctAggregation::new()),
        faster(Only::new(FilterPushdown::new(), guarded::can_filter_files)),
        needed(own::sorts_and_exchanges::PlaceSortsAndExchanges),
        faster(physical::combine_partial_final_agg::CombinePartialFinalAggregate::new()),
        needed(physical::update_aggr_exprs::OptimizeAggregateOrder::new()),
        faster(projections()),
        needed(OutputRequirements::new_remove_mode()),
        faster(own::top_groups::TopGroups),
        faster(Only::new(window_limits, guarded::has_lone_windows)),
        faster(physical::limit_pushdown::LimitPushdown::new()),
        faster(physical::topk_repartition::TopKRepartition::new()),
        faster(Only::new(projections(), guarded::has_distinct_names)),
        faster(physical::pushdown_sort::PushdownSort::new()),
        needed(physical::ensure_coop::EnsureCooperative::new()),
        faster(Only::new(FilterPushdown::new_post_optimization(), guarded::can_filter_files)),
        needed(own::requirements::RestoreRequirements::default()),
        // The rest matches the final sorts, limits and partial aggregates.
        needed(own::generated_order::GeneratedOrder),
        faster(own::last_rows::LastRows),
        faster(own::far_pages::FarPages),
        // Before `RunAggregation`, which replaces the partial aggregate that it looks for.
        faster(execution::statistics_aggregate::StatisticsAggregation),
        // After `StatisticsAggregation`, which adds partitions.
        faster(own::series_partitions::KeepSeriesPartitions),
        // After that, because a repartition hides the order of a scan.
        faster(own::first_tag_order::FirstTagOrder),
        faster(execution::run_aggregate::RunAggregation),
        // After the rules that look for DataFusion's windows. Only it has frames by a zone's calendar.
        needed(window_functions::UseWindowKernels),
        needed(own::retained_batches::RetainedBatches),
        faster(own::early_rows::EarlyRows),
        needed(own::limited_locks::StopLocksAtLimit),
        faster(execution::widening::Widening),
        // After all rules that change partitions.
        needed(own::keyed_recursion::DeduplicateRecursionByKey),
    ]
}

/// Returns the options of DataFusion's rules and of its physical planner.
pub(super) fn options() -> OptimizerOptions {
    OptimizerOptions {
        max_passes: 3,
        skip_failed_rules: false,
        // Switches within the rules of the lists.
        enable_distinct_aggregation_soft_limit: true,
        enable_window_limits: true,
        enable_topk_repartition: true,
        enable_sort_pushdown: true,
        enable_physical_uncorrelated_scalar_subquery: true,
        // Those of rules that are left out.
        enable_topk_aggregation: false,
        enable_window_topn: false,
        enable_leaf_expression_pushdown: false,
        enable_unions_to_filter: false,
        filter_null_join_keys: false,
        expand_views_at_output: false,
        // Only scans of files take filters that change while a query runs. That of a join tells 0 from -0.
        enable_dynamic_filter_pushdown: true,
        enable_topk_dynamic_filter_pushdown: true,
        enable_join_dynamic_filter_pushdown: false,
        enable_aggregate_dynamic_filter_pushdown: false,
        hash_join_inlist_pushdown_max_size: 0,
        hash_join_inlist_pushdown_max_distinct_values: 0,
        // Joins. `FalseOrders` knows those by hash and by nested loops.
        prefer_hash_join: true,
        enable_piecewise_merge_join: false,
        allow_symmetric_joins_without_pruning: false,
        join_reordering: true,
        top_down_join_key_reordering: true,
        hash_join_single_partition_threshold: 1 << 20,
        hash_join_single_partition_threshold_rows: 128 << 10,
        // Estimates.
        use_statistics_registry: false,
        default_filter_selectivity: 20,
        // Partitions.
        enable_round_robin_repartition: true,
        repartition_aggregations: true,
        repartition_joins: true,
        repartition_windows: true,
        repartition_sorts: true,
        repartition_file_scans: true,
        repartition_file_min_size: 1 << 20,
        preserve_file_partitions: 0,
        subset_repartition_threshold: 4,
        prefer_existing_sort: true,
        prefer_existing_union: false,
    }
}
