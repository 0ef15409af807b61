//! The generic plans of one kind of query: their inputs, their dependencies, and which serves a run.
//!
//! Most queries have one. There are more if parameters come in several types or as NULL, or if one
//! shapes the plan: `date_bin($1, time)` as a key of GROUP BY gets a plan for each width.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use analyzer::{Input, Parameter};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ScalarUDF;
use execution::plan_template::direct::DirectPlan;
use model::TableSchema;
use parking_lot::Mutex;

use super::{Description, LayoutPlans, OPERATOR_BYTES, QueryKind};

/// The most generic plans of one kind of query.
const VARIANTS_MAX: usize = 16;
/// After many misses, only one in so many tries to make a generic plan.
const ATTEMPT_INTERVAL_MAX: u32 = 1_024;
/// The most elements of an array that get a slot each.
const ELEMENTS_MAX: usize = 256;
/// A page of rows that ends later gets a plan of its own.
const PAGE_END_MAX: usize = 4_096;
/// An estimate of what each input adds to a plan.
const INPUT_BYTES: usize = 512;

/// An entry of the plan cache.
#[derive(Debug)]
pub struct QueryPlans {
    pub kind: Arc<QueryKind>,
    /// The oldest comes first.
    variants: Mutex<Vec<Arc<GenericPlan>>>,
    /// The runs without a plan. It restarts at 1 when a plan is added or outdated.
    misses: AtomicU32,
}

/// A plan with slots, which serves all runs whose parameters fit its inputs.
#[derive(Debug)]
pub struct GenericPlan {
    pub inputs: PlanInputs,
    pub dependencies: Dependencies,
    /// The names and types of the columns of its rows, for clients.
    pub columns: SchemaRef,
    /// The answer to Describe.
    pub description: OnceLock<Description>,
    pub layouts: LayoutPlans,
    /// Present if it is a constant or a key lookup.
    pub direct: Option<DirectPlan>,
    pub calls_routines: bool,
}

/// The values that a run gives a plan. Slots are numbered in this order: parameters, constants of
/// the text, elements of arrays, stable calls.
#[derive(Debug, Default)]
pub struct PlanInputs {
    pub parameters: Vec<Input>,
    /// The type of each slot before those of the stable calls.
    pub types: Vec<Parameter>,
    pub stable_calls: Vec<StableCall>,
    pub page: Option<Page>,
    /// The slots from which the select list is computed.
    pub projected: BTreeSet<usize>,
    /// Whether it rounds doubles. The half of a slot would go to even, that of a literal away from 0.
    pub rounds: bool,
}

/// A call whose result stays the same for one run.
#[derive(Debug, PartialEq)]
pub enum StableCall {
    /// `now()` and its like.
    Clock(Arc<ScalarUDF>),
    /// A function that each session has its own instance of, such as `current_setting`.
    Session { name: String, arguments: Vec<ScalarValue> },
}

/// An outermost LIMIT and OFFSET with parameters. The plan gives the first `rows_max` rows, so that
/// sorts and scans stop early, and each run takes its page of these.
#[derive(Clone, Copy, Debug)]
pub struct Page {
    pub offset: RowCount,
    pub limit: RowCount,
    /// The end of the page, rounded up to a power of two.
    pub rows_max: usize,
}

/// The argument of LIMIT or OFFSET.
#[derive(Clone, Copy, Debug)]
pub enum RowCount {
    Constant(usize),
    /// The index of a parameter.
    Parameter(usize),
}

/// The objects of the catalog that a plan was made from.
#[derive(Debug, Default)]
pub struct Dependencies {
    pub tables: Vec<NamedTable>,
    /// Whether any change of the tenant's objects may change what a name means, as for a view.
    pub is_whole_catalog: bool,
    /// The last version in which the plan was valid.
    pub valid_in: Mutex<meta::TenantVersion>,
}

/// A table as a query found it.
#[derive(Debug)]
pub struct NamedTable {
    pub database: Arc<meta::Database>,
    pub table: Arc<TableSchema>,
}

impl QueryPlans {
    pub(super) fn new(kind: QueryKind) -> Self {
        Self { kind: Arc::new(kind), variants: Mutex::default(), misses: AtomicU32::new(0) }
    }

    /// Returns the plan that serves these parameters.
    pub fn find(&self, params: &[ScalarValue]) -> Option<Arc<GenericPlan>> {
        self.variants.lock().iter().rfind(|plan| plan.inputs.fit(params)).cloned()
    }

    /// Returns the newest plan.
    pub fn newest(&self) -> Option<Arc<GenericPlan>> {
        self.variants.lock().last().cloned()
    }

    /// Counts a run without a plan, and returns whether it should try to make one. The second,
    /// third, fifth, ninth … run does, because what cannot be cached now may be later.
    pub fn count_miss(&self) -> bool {
        is_attempt(self.misses.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns whether all attempts have failed, and the next run would make none.
    pub fn is_backing_off(&self) -> bool {
        let misses = self.misses.load(Ordering::Relaxed);
        misses > 1 && !is_attempt(misses) && self.variants.lock().is_empty()
    }

    /// Adds a plan. If that evicts another, attempts stay rare: the values may never repeat.
    pub fn add(&self, plan: Arc<GenericPlan>) {
        let mut variants = self.variants.lock();
        // Sessions may have planned at the same time.
        variants.retain(|other| !other.inputs.are_like(&plan.inputs));
        if variants.len() == VARIANTS_MAX {
            variants.remove(0);
        } else {
            self.misses.store(1, Ordering::Relaxed);
        }
        variants.push(plan);
    }

    /// Drops outdated plans. They show that the query repeats, so its next plan is cached at once.
    pub fn clear(&self) {
        self.variants.lock().clear();
        self.misses.store(1, Ordering::Relaxed);
    }

    pub(super) fn give_up(&self) {
        self.variants.lock().clear();
        self.misses.store(ATTEMPT_INTERVAL_MAX + 1, Ordering::Relaxed);
    }

    pub(super) fn size_bytes(&self) -> usize {
        let text = &self.kind.text;
        let of_plan = |plan: &Arc<GenericPlan>| {
            let values = plan.inputs.parameters.iter().filter_map(|input| input.value.as_ref());
            plan.layouts.size_bytes(text)
                + plan.inputs.types.len() * INPUT_BYTES
                + values.map(ScalarValue::size).sum::<usize>()
        };
        OPERATOR_BYTES + text.len() + self.variants.lock().iter().map(of_plan).sum::<usize>()
    }
}

impl PlanInputs {
    /// Returns whether two plans of one query serve the same runs.
    pub fn are_like(&self, other: &Self) -> bool {
        self.parameters == other.parameters
            && self.stable_calls == other.stable_calls
            && self.page.map(|page| page.rows_max) == other.page.map(|page| page.rows_max)
    }

    fn fit(&self, params: &[ScalarValue]) -> bool {
        let fits = |(input, param): (&Input, &ScalarValue)| {
            input.form.as_ref() == Some(&param.data_type())
                && match &input.value {
                    Some(value) => value == param,
                    None => element_slots_count(param) == Some(input.elements.len()),
                }
        };
        self.parameters.iter().zip(params).all(fits)
            && self.page.is_none_or(|page| {
                page.rows(params).is_some_and(|rows| rows.end.next_power_of_two() == page.rows_max)
            })
    }
}

impl Page {
    /// Returns the positions of a run's rows; `None` if a count is invalid, zero or too large.
    pub fn rows(&self, params: &[ScalarValue]) -> Option<Range<usize>> {
        let value = |count| match count {
            RowCount::Constant(count) => Some(count),
            RowCount::Parameter(index) => usize::try_from(match *params.get(index)? {
                ScalarValue::Int16(count) => count?.into(),
                ScalarValue::Int32(count) => count?.into(),
                ScalarValue::Int64(count) => count?,
                _ => return None,
            })
            .ok(),
        };
        let start = value(self.offset)?;
        let end = start.checked_add(value(self.limit)?)?;
        (start < end && end <= PAGE_END_MAX).then_some(start..end)
    }
}

/// Returns how many slots the elements of a parameter take: a power of two for an array, else 0.
/// Returns `None` if no slot can hold the parameter, because plans rely on slots not being NULL.
pub fn element_slots_count(param: &ScalarValue) -> Option<usize> {
    match param {
        _ if param.is_null() => None,
        ScalarValue::List(array) => {
            let elements = array.value(0);
            let is_flat = !matches!(elements.data_type(), DataType::List(_));
            (is_flat
                && (1..=ELEMENTS_MAX).contains(&elements.len())
                && elements.logical_null_count() == 0)
                .then(|| elements.len().next_power_of_two())
        }
        _ => Some(0),
    }
}

fn is_attempt(misses: u32) -> bool {
    misses.is_power_of_two() || (misses > 0 && misses.is_multiple_of(ATTEMPT_INTERVAL_MAX))
}
