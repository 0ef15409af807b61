//! What an aggregate keeps of its rows, and how its results over parts of a group merge.
//!
//! An aggregate of our own states this in its file, with [`declare`](super::declare). Those that
//! have DataFusion's names are in one table here, because DataFusion's rules create their own instances.
// FORMAT: docs/formats/sealed.md, v1. Views store the measures of a merge, under their stored names.

use datafusion::logical_expr::{AggregateUDF, Expr};

use super::declared::Declared;
use crate::functions::extremes::End;
use crate::functions::moving::Statistic;

/// All that rules know of an aggregate. For example, `avg` has the state [`PartialState::Mean`], and
/// merges from the measures `count(x)` and `sum(x)`.
#[derive(Clone, Copy, Debug)]
pub struct AggregateProperties {
    /// Its partial result, which statistics, window states and folds may supply in its place.
    pub state: PartialState,
    /// How a materialized view combines its results over sealed and live rows.
    pub merge: Merge,
    /// Whether a view of a view gets no late rows of dropped windows, although it could merge them.
    pub blocks_backfill: bool,
    pub order: RowOrder,
    /// Whether a scan below it may yield its files without merging them by time.
    pub allows_unordered_scan: bool,
    /// Whether it holds on to the batches that it is given.
    pub retains_batches: bool,
    /// Whether it reads neither the session's time zone nor its styles of output.
    pub ignores_settings: bool,
}

/// A partial result that rules know. A rule that supplies one also checks the types of its columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartialState {
    /// Only the aggregate's accumulator can make it.
    Opaque,
    /// The number of values that are not NULL, which is also the result.
    Count,
    /// The sum of the values, which is also the result.
    Sum,
    /// The count and the sum of the values.
    Mean,
    /// The least or the greatest value, which is also the result.
    Extreme(End),
    /// The value in the first or the last row of the call's order, which is also the result. The
    /// keys of that row follow, and whether there is a row.
    Edge { is_last: bool },
    /// The exact count, sum and sum of squares of numerics. The aggregate reads its argument with a
    /// `NumericReader`, so it also takes stored texts and machine words.
    NumericMoments { is_sum: bool, needs_squares: bool },
    /// The sketch of distinct values that window states store.
    DistinctSketch,
    /// DataFusion's t-digest. It has the stored size in a call with so many arguments.
    Digest { argument_count: usize },
    /// The summary of readings of the crate `timelines`.
    Readings,
}

/// How the result of a group follows from results over disjoint parts of its rows.
#[derive(Clone, Copy, Debug)]
pub enum Merge {
    /// It does not.
    Never,
    /// It is the `sum` of the results.
    Add,
    /// It is the same aggregate of the results.
    Repeat,
    /// The same, and a value may count twice. So calls with DISTINCT merge too.
    Idempotent,
    /// It is the aggregate of this name of the results.
    By(&'static str),
    /// It is the result of the part whose chosen row comes first or last in the call's order.
    Choose,
    /// Other aggregates of each part are the columns of a partial result, which the accumulator merges.
    FromMeasures {
        /// Returns these aggregates for the arguments of a call. The first is a count.
        measures: fn(&[Expr]) -> Vec<Measure>,
        /// The aggregate whose accumulator takes them, if that is another one.
        merger: Option<&'static str>,
    },
}

/// A call of an aggregate whose result is one column of another aggregate's partial result.
#[derive(Clone, Debug)]
pub struct Measure {
    pub function: &'static str,
    pub arguments: Vec<Expr>,
}

/// What the order of its rows means to an aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowOrder {
    /// It changes at most the rounding, so an ORDER BY in a call is dropped.
    Irrelevant,
    /// It may change the result.
    Relevant,
    /// The result lists the values in that order.
    Collected,
}

impl AggregateProperties {
    /// Those of an aggregate of which nothing is known.
    pub const UNKNOWN: Self = Self {
        state: PartialState::Opaque,
        merge: Merge::Never,
        blocks_backfill: false,
        order: RowOrder::Relevant,
        allows_unordered_scan: false,
        retains_batches: false,
        ignores_settings: false,
    };

    /// Those of an aggregate of which only [`RowOrder::Irrelevant`] is known.
    pub const ORDERLESS: Self = Self { order: RowOrder::Irrelevant, ..Self::UNKNOWN };

    fn is_sum(self) -> bool {
        matches!(self.state, PartialState::Sum | PartialState::NumericMoments { is_sum: true, .. })
    }
}

impl Measure {
    /// Makes a call of the aggregate that sessions know by a name.
    pub fn new(function: &'static str, arguments: &[Expr]) -> Self {
        Self { function, arguments: arguments.to_vec() }
    }
}

/// Returns the properties of an aggregate.
pub fn aggregate(function: &AggregateUDF) -> AggregateProperties {
    if let Some(declared) = function.inner().downcast_ref::<Declared>() {
        return declared.properties;
    }
    let name = function.name();
    let row = STANDARD.iter().find(|(known, _)| *known == name);
    row.map_or(AggregateProperties::UNKNOWN, |(_, properties)| *properties)
}

/// Returns whether `upper` of the results of `lower` stays the same if a group of `lower` comes in parts.
pub fn merges_results_of(upper: &AggregateUDF, lower: &AggregateUDF) -> bool {
    let properties = aggregate(lower);
    match properties.merge {
        _ if properties.blocks_backfill => false,
        Merge::Add => aggregate(upper).is_sum(),
        // Sums of different types may follow each other.
        Merge::Repeat if properties.is_sum() => aggregate(upper).is_sum(),
        Merge::Repeat | Merge::Idempotent => upper.name() == lower.name(),
        Merge::By(name) => upper.name() == name,
        Merge::Never | Merge::Choose | Merge::FromMeasures { .. } => false,
    }
}

/// Returns the name under which a view stores the results of an aggregate. It is the same for all types.
pub fn stored_name(function: &AggregateUDF) -> &str {
    // What follows a blank tells how this version computes the function.
    let name = function.name().split(' ').next().unwrap_or_default();
    name.trim_start_matches(crate::numeric::AGGREGATE_PREFIX)
}

const ORDERLESS: AggregateProperties = AggregateProperties::ORDERLESS;
const COLLECTING: AggregateProperties =
    AggregateProperties { order: RowOrder::Collected, ..AggregateProperties::UNKNOWN };
const REGRESSION: AggregateProperties = statistic(|pair| Statistic::Slope.measures(pair), None);
const VARIANCE: AggregateProperties = statistic(|value| Statistic::VarPop.measures(value), None);
const COVARIANCE: AggregateProperties = statistic(|pair| Statistic::CovarPop.measures(pair), None);

#[rustfmt::skip]
static STANDARD: &[(&str, AggregateProperties)] = &[
    ("count", AggregateProperties { ignores_settings: true, ..basic(PartialState::Count, Merge::Add) }),
    ("sum", basic(PartialState::Sum, Merge::Add)),
    ("avg", basic(PartialState::Mean, Merge::FromMeasures { measures: count_and_sum, merger: None })),
    ("min", extreme(End::Least)),
    ("max", extreme(End::Greatest)),
    ("first_value", edge(PartialState::Edge { is_last: false })),
    ("last_value", edge(PartialState::Edge { is_last: true })),

    ("bool_and", AggregateProperties { merge: Merge::Idempotent, ..ORDERLESS }),
    ("bool_or", AggregateProperties { merge: Merge::Idempotent, ..ORDERLESS }),
    ("bit_and", without_backfill(Merge::Idempotent)),
    ("bit_or", without_backfill(Merge::Idempotent)),
    ("bit_xor", without_backfill(Merge::Repeat)),

    ("var", VARIANCE),
    ("var_pop", VARIANCE),
    ("stddev", VARIANCE),
    ("stddev_pop", VARIANCE),
    ("covar_pop", COVARIANCE),
    ("covar_samp", COVARIANCE),
    // The groups of `corr` have DataFusion's partial results, which are raw sums.
    ("corr", statistic(|pair| Statistic::Corr.measures(pair), Some("__corr"))),
    ("regr_count", without_backfill(Merge::Add)),
    ("regr_avgx", REGRESSION),
    ("regr_avgy", REGRESSION),
    ("regr_intercept", REGRESSION),
    ("regr_r2", REGRESSION),
    ("regr_slope", REGRESSION),
    ("regr_sxx", REGRESSION),
    ("regr_sxy", REGRESSION),
    ("regr_syy", REGRESSION),

    ("median", ORDERLESS),
    ("approx_median", AggregateProperties { state: PartialState::Digest { argument_count: 1 }, ..ORDERLESS }),
    // A third argument asks for another size of digest. The order gives the direction.
    ("approx_percentile_cont", AggregateProperties { state: PartialState::Digest { argument_count: 2 }, ..AggregateProperties::UNKNOWN }),
    ("array_agg", AggregateProperties { retains_batches: true, ..COLLECTING }),
    ("string_agg", COLLECTING),
];

const fn basic(state: PartialState, merge: Merge) -> AggregateProperties {
    AggregateProperties { state, merge, allows_unordered_scan: true, ..ORDERLESS }
}

const fn extreme(end: End) -> AggregateProperties {
    let state = PartialState::Extreme(end);
    AggregateProperties { ignores_settings: true, ..basic(state, Merge::Idempotent) }
}

const fn edge(state: PartialState) -> AggregateProperties {
    let merge = Merge::Choose;
    AggregateProperties { state, merge, ignores_settings: true, ..AggregateProperties::UNKNOWN }
}

const fn statistic(
    measures: fn(&[Expr]) -> Vec<Measure>,
    merger: Option<&'static str>,
) -> AggregateProperties {
    AggregateProperties { merge: Merge::FromMeasures { measures, merger }, ..ORDERLESS }
}

/// Stored views above these aggregates may be sealed as not additive.
const fn without_backfill(merge: Merge) -> AggregateProperties {
    AggregateProperties { merge, blocks_backfill: true, ..ORDERLESS }
}

fn count_and_sum(value: &[Expr]) -> Vec<Measure> {
    vec![Measure::new("count", value), Measure::new("sum", value)]
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn named(name: &str) -> Arc<AggregateUDF> {
        let all = [crate::functions::aggregate(), crate::numeric::aggregates()].concat();
        let found = all.into_iter().rfind(|function| function.name() == name);
        found.unwrap_or_else(|| panic!("no aggregate is named {name}"))
    }

    #[test]
    fn each_row_is_the_only_statement_about_an_aggregate_that_exists() {
        for (name, _) in STANDARD {
            assert!(named(name).inner().downcast_ref::<Declared>().is_none(), "{name}");
            assert_eq!(STANDARD.iter().filter(|(other, _)| other == name).count(), 1, "{name}");
        }
    }

    #[test]
    fn only_sums_of_totals_and_repeated_extremes_take_groups_in_parts() {
        let cases = [
            ("sum", "count", true),
            ("__numeric_sum", "sum", true),
            ("sum", "__numeric_sum", true),
            ("max", "max", true),
            ("bool_or", "bool_or", true),
            ("count", "count", false),
            ("min", "max", false),
            ("avg", "avg", false),
            ("__numeric_avg", "sum", false),
            ("last_value", "last_value", false),
            ("bit_or", "bit_or", false),
        ];
        for (upper, lower, merges) in cases {
            let found = merges_results_of(&named(upper), &named(lower));
            assert_eq!(found, merges, "{upper} of {lower}");
        }
    }
}
