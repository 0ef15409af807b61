//! Every rule that rewrites a plan, in the order in which it runs, and every option of DataFusion's optimizer.
//!
//! These lists allow: a rule that a new DataFusion adds is off until it is named here, and a new option does not compile.
//! A comment says why a rule depends on its place; what it does is in its own file. EXPLAIN VERBOSE prints the plan after
//! each rule. Between the logical and the physical rules, `execution::extension_planner` prepares the conditions.
//!
//! Left out, because they give wrong results or change no plan of ours: `EliminateDuplicatedExpr`, `FilterNullJoinKeys`,
//! `UnionsToFilter`, `ExtractLeafExpressions`, `PushDownLeafProjections`, `TopKAggregation`, `WindowTopN` and
//! `HashJoinBuffering`.

mod functions;
mod listed;

use std::sync::Arc;

use datafusion::config::OptimizerOptions;
use datafusion::optimizer::analyzer::resolve_grouping_function::ResolveGroupingFunction;
use datafusion::optimizer::optimizer::ApplyOrder::{BottomUp, TopDown};
use datafusion::optimizer::{self as logical, AnalyzerRule, OptimizerRule};
use datafusion::physical_optimizer::filter_pushdown::FilterPushdown;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_optimizer::{self as physical, PhysicalOptimizerRule};
use execution::demand::{pass_demands, table_kind};
use execution::lazy_conditions::joins::OnTheirOwnSide;
use execution::range_join::implied_bounds::add_bounds;
use execution::rules::false_orders::FalseOrders;
use execution::rules::filters_first::FiltersFirst;
use execution::rules::guarded::{self, Only};
use execution::scan::TskvScanExec;
use execution::table::TskvTable;
use execution::widening::{scan_kind, widen_scans};
use execution::window_states::history::KeepAggregates;
use expressions::rules;
use expressions::rules::guarded::{PushFiltersDown, SingleDistinct};
use ordinary_tables::read::{OrdinaryRows, RowScanExec};

use self::functions::{Logical, Physical, once};
use self::listed::{faster, needed, unoptimized};

/// Returns the rules that choose kernels and operators for the plan of the analyzer. Each runs once, and changes no type.
pub(super) fn analyzer_rules() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    vec![
        // First, so that the others see the comparisons that it makes.
        once("counted_subqueries", execution::apply::counted::count_subqueries),
        once("ordered_inputs", rules::ordered_inputs::order_inputs),
        Arc::new(ResolveGroupingFunction::new()),
        once("random_once", rules::random_once::compute_once),
        // Before the next one, which would compute those casts in nanoseconds.
        once("wide_casts", expressions::wide_times::replace_wide_casts),
        once("instants", rules::timestamps::read_literals),
        once("correlated_keys", rules::correlated_keys::rewrite_keys),
        once("null_lists", rules::null_lists::rewrite_lists),
        once("array_orders", rules::array_orders::order_by_keys),
        once("exact_numbers", rules::checked_arithmetic::check_arithmetic),
        once("text_casts", rules::text_casts::replace_text_casts),
        once("sliding_windows", expressions::functions::time_window::expand_sliding_windows),
        once("filters_as_arguments", window_functions::move_filters),
        once("newest_rows", execution::first_rows::plan_newest_rows),
        once("as_of_joins", execution::asof_join::plan_asof_joins),
        // Last: right after it, DataFusion refuses the subqueries that it cannot plan.
        once("lower_subqueries", execution::apply::lower::lower_subqueries),
    ]
}

/// Returns the rules for logical plans. The list runs until nothing changes, three times at most.
pub(super) fn optimizer_rules() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    vec![
        needed(logical::rewrite_set_comparison::RewriteSetComparison::new()),
        faster(logical::optimize_unions::OptimizeUnions::new()),
        faster(rules::simplify::Simplify::default()),
        unoptimized(Logical("expand_calls", None, rules::simplify::expand_calls)),
        needed(logical::replace_distinct_aggregate::ReplaceDistinctWithAggregate::new()),
        faster(logical::eliminate_join::EliminateJoin::new()),
        needed(logical::decorrelate_predicate_subquery::DecorrelatePredicateSubquery::new()),
        needed(logical::scalar_subquery_to_join::ScalarSubqueryToJoin::new()),
        needed(rules::lateral_joins::LateralJoins::default()),
        // The join of NOT IN must have a key.
        needed(logical::extract_equijoin_predicate::ExtractEquijoinPredicate::new()),
        needed(Logical(
            "null_safe_conditions",
            Some(BottomUp),
            rules::null_safe_joins::keys_to_conditions,
        )),
        needed(Logical("limit_empty_sorts", Some(TopDown), rules::empty_sorts::limit_empty_sorts)),
        faster(logical::eliminate_filter::EliminateFilter::new()),
        faster(logical::eliminate_cross_join::EliminateCrossJoin::new()),
        faster(logical::eliminate_limit::EliminateLimit::new()),
        faster(logical::propagate_empty_relation::PropagateEmptyRelation::new()),
        faster(logical::eliminate_outer_join::EliminateOuterJoin::new()),
        faster(logical::push_down_limit::PushDownLimit::new()),
        faster(OnTheirOwnSide(Arc::new(PushFiltersDown::default()))),
        // After the terms of WHERE have moved into their joins.
        faster(Logical("bounds_of_ranges", Some(BottomUp), |plan, _| {
            add_bounds(plan, &[containers::join_bounds::extents, geography::join_bounds::extents])
        })),
        faster(SingleDistinct::default()),
        faster(logical::eliminate_group_by_constant::EliminateGroupByConstant::new()),
        faster(Logical(
            "safe_terms_first",
            Some(TopDown),
            execution::lazy_conditions::put_safe_terms_first,
        )),
        faster(Logical(
            "members_first",
            Some(TopDown),
            execution::apply::members::read_members_first,
        )),
        // These three come before those that change the calls that they look for: words and common subexpressions.
        faster(Logical(
            "epoch_windows",
            Some(BottomUp),
            expressions::numeric::group_by_window_number,
        )),
        faster(Logical(
            "constants_last",
            Some(BottomUp),
            execution::rules::constants_last::apply_constants_last,
        )),
        faster(Logical(
            "quotient_sums",
            Some(BottomUp),
            expressions::numeric::divide_in_aggregates,
        )),
        // Before the next one, so that shared parts are words too.
        faster(Logical("numeric_words", Some(BottomUp), expressions::numeric::pass_words)),
        faster(logical::common_subexpr_eliminate::CommonSubexprEliminate::new()),
        faster(KeepAggregates(Arc::new(logical::optimize_projections::OptimizeProjections::new()))),
        faster(Logical("nested_firsts", Some(BottomUp), rules::nested_firsts::replace_firsts)),
        faster(Logical(
            "null_safe_keys",
            Some(BottomUp),
            rules::null_safe_joins::conditions_to_keys,
        )),
        // After simplification, which makes IN lists of comparisons joined by OR.
        needed(Logical("float_matches", Some(BottomUp), rules::float_matches::match_zeros)),
        // After the rules that unwrap casts.
        needed(Logical("lossy_casts", Some(BottomUp), rules::opaque_casts::hide_casts)),
        // After filters and limits have been pushed down.
        faster(Logical("demands", None, |plan, _| {
            pass_demands(plan, &[table_kind::<TskvTable>, table_kind::<OrdinaryRows>])
        })),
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
        needed(Physical("window_states", execution::window_states::use_states)),
        faster(Physical("cached_totals", own::cached_totals::mark_scan)),
        needed(OutputRequirements::new_add_mode()),
        faster(Only::new(statistics, |plan| {
            guarded::has_plain_totals(plan)
                && guarded::has_ordered_extremes(plan)
                && !own::cached_totals::is_marked(plan)
        })),
        needed(Physical("sorts_below_limits", own::requirements::keep_sorts_below_limits)),
        needed(Physical("sorts_below_calls", own::requirements::keep_sorts_below_calls)),
        needed(Physical("ordered_unions", own::ordered_unions::append_branches)),
        faster(Physical("slot_estimates", own::slot_estimates::estimate_filters)),
        faster(own::join_order::JoinOrder(RowScanExec::is_unique)),
        needed(physical::join_selection::JoinSelection::new()),
        // After the sides of joins are chosen, and before the rules that rely on orders.
        faster(FalseOrders::Doubtful),
        unoptimized(FalseOrders::All),
        faster(physical::limited_distinct_aggregation::LimitedDistinctAggregation::new()),
        faster(Only::new(FilterPushdown::new(), guarded::can_filter_files)),
        needed(Physical("EnsureRequirements", own::sorts_and_exchanges::place)),
        faster(physical::combine_partial_final_agg::CombinePartialFinalAggregate::new()),
        needed(physical::update_aggr_exprs::OptimizeAggregateOrder::new()),
        faster(projections()),
        needed(OutputRequirements::new_remove_mode()),
        faster(Physical("top_groups", own::top_groups::limit_groups)),
        faster(Only::new(window_limits, guarded::has_lone_windows)),
        faster(physical::limit_pushdown::LimitPushdown::new()),
        faster(physical::topk_repartition::TopKRepartition::new()),
        faster(Only::new(projections(), guarded::has_distinct_names)),
        faster(physical::pushdown_sort::PushdownSort::new()),
        // After the last pushdown of projections, which could undo it.
        faster(Physical("top_rows_first", own::top_rows_first::sort_before_computing)),
        needed(physical::ensure_coop::EnsureCooperative::new()),
        faster(Only::new(FilterPushdown::new_post_optimization(), guarded::can_filter_files)),
        // After the last rule that pushes filters or projections down.
        needed(Physical("security_barriers", execution::barrier::remove_barriers)),
        needed(own::requirements::RestoreRequirements::default()),
        // The rest matches the final sorts, limits and partial aggregates.
        needed(Physical("generated_order", own::generated_order::keep_order)),
        faster(Physical("far_pages", own::far_pages::spill_large_offset)),
        // Before the rules that remove exchanges, because it changes the number of partitions.
        faster(Physical("fold_readings", execution::timelines::ordered::fold_readings)),
        // Before `aggregate_runs`, which replaces the partial aggregate that it looks for.
        faster(Physical("known_groups", execution::statistics_aggregate::use_statistics)),
        // After `use_statistics`, which adds partitions.
        faster(Physical("series_partitions", own::series_partitions::keep_partitions)),
        // After that, because a repartition hides the order of a scan.
        faster(Physical("first_tag_order", own::first_tag_order::use_tag_order)),
        // After the rules that answer sums of casts from statistics and states.
        faster(Physical("scaled_integers", own::scaled_integers::fuse_arithmetic)),
        // Before the next one, which replaces the aggregate that it looks for.
        faster(Physical("summed_numerics", own::summed_numerics::pass_texts)),
        faster(Physical("stretches", execution::run_aggregate::aggregate_runs)),
        faster(Physical("unordered_scans", own::unordered_scans::allow_any_order)),
        // After the rules that look for DataFusion's windows. Only it has frames by a zone's calendar.
        needed(Physical("window_kernels", window_functions::use_kernels)),
        needed(Physical("held_rows", own::retained_batches::tell_scans)),
        faster(Physical("early_rows", own::early_rows::pass_rows_early)),
        needed(Physical("stop_locks_at_limit", own::limited_locks::stop_at_limit)),
        // After the rules that look for DataFusion's joins.
        faster(Physical("range_joins", |plan, _| execution::range_join::search_ranges(plan))),
        faster(Physical("widening", |plan, _| {
            widen_scans(plan, &[scan_kind::<TskvScanExec>, scan_kind::<RowScanExec>])
        })),
        needed(Physical("loop_joins", |plan, _| execution::loop_join::bound_loop_joins(plan))),
        // After all rules that change partitions.
        needed(Physical("deduplicate_recursion_by_key", own::keyed_recursion::deduplicate)),
        // Last, because it hides operators from other rules.
        needed(Physical("sequence_order", own::sequence_order::keep_order)),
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
