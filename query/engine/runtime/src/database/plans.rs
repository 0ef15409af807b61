//! What is kept of queries that were planned; `planning/plan_cache` fills it and asks it.

pub mod generic;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use execution::plan_template::direct::DirectPlan;
use execution::plan_template::{self, leaves, with_leaves};
use execution::rules::cached_totals;
use execution::scan::{ScanLayout, TskvScanExec};
use execution::statistics_aggregate;
use model::generations::Generations;
use ordinary_tables::read::RowScanExec;
use ordinary_tables::read::join_keys::NarrowedPlan;
use parking_lot::Mutex;
use stored_views::ViewScanExec;
use window_functions::{RankFilterExec, SortedWindowExec, with_rank_filters};

use self::generic::QueryPlans;
use crate::access::Identity;

/// Estimates of what a plan takes for each operator, for each of its columns, and for each byte of its query.
const OPERATOR_BYTES: usize = 1_024;
const COLUMN_BYTES: usize = 128;
const TEXT_FACTOR: usize = 32;
/// Plans of a kind of query, for as many layouts of its scans.
const LAYOUTS_MAX: usize = 4;
/// A plan with more scans, or more columns of a table, is not kept: it is large.
const SCANS_MAX: usize = 16;
const COLUMNS_MAX: usize = 512;
/// A query is planned again when one of its scans has so many times more or fewer rows.
const SIZE_FACTOR: usize = 10;
/// Fewer rows make no difference to a plan.
const SIZE_MIN: usize = 512;

/// What a client is told of a query.
#[derive(Clone, Debug)]
pub struct Description {
    pub parameters: Vec<DataType>,
    /// The OIDs of the types of parameters that Arrow does not tell.
    pub oids: Vec<Option<i32>>,
    pub columns: SchemaRef,
}

/// A step of preparing a statement, which a repeated Execute leaves out.
#[derive(Clone, Copy, Debug)]
pub enum Phase {
    Parse,
    Print,
    Analyze,
    Optimize,
}

/// The label of each [`Phase`] in the metrics.
const PHASES: [&str; 4] = ["parse", "print", "analyze", "optimize"];

/// An entry, with a clone of the cache's counter.
type CountedEntry = (Arc<QueryPlans>, Arc<()>);

/// The plans of a node's sessions.
#[derive(Debug)]
pub struct PlanCache {
    kinds: Mutex<Generations<Arc<QueryKind>, CountedEntry>>,
    /// Its clones tell how many entries there are.
    counter: Arc<()>,
    /// A larger entry is not cached.
    entry_bytes_max: usize,
    pub hits: AtomicU64,
    pub misses: AtomicU64,
    phases: [AtomicU64; PHASES.len()],
}

impl PlanCache {
    /// Returns what became of queries so far.
    pub(crate) fn totals(&self) -> PlanTotals {
        PlanTotals {
            kinds: Arc::strong_count(&self.counter) - 1,
            hits: self.hits.load(Ordering::Relaxed),
            misses: self.misses.load(Ordering::Relaxed),
            phases: std::array::from_fn(|index| {
                (PHASES[index], self.phases[index].load(Ordering::Relaxed))
            }),
        }
    }

    pub(super) fn new(bytes_max: usize) -> Self {
        let (counter, hits, misses, phases) = Default::default();
        let kinds = Mutex::new(Generations::new(bytes_max / 2));
        Self { kinds, counter, entry_bytes_max: bytes_max / 2, hits, misses, phases }
    }

    pub(super) fn bytes(&self) -> usize {
        self.kinds.lock().cost()
    }

    pub(super) fn forget_dropped(&self, catalog: &meta::Catalog) {
        self.kinds.lock().retain(|kind| catalog.tenant_by_id(kind.scope.identity.tenant).is_some());
    }

    /// Counts a step of preparing a statement.
    pub fn count(&self, phase: Phase) {
        self.phases[phase as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the entry of a kind of query, and marks it as recently used.
    pub fn get(&self, kind: &QueryKind) -> Option<Arc<QueryPlans>> {
        self.kinds.lock().get(kind).map(|(plans, _)| plans)
    }

    /// Does [`Self::get`], and adds an entry without plans if there is none.
    pub fn get_or_insert(&self, kind: QueryKind) -> Arc<QueryPlans> {
        self.get(&kind).unwrap_or_else(|| {
            let plans = Arc::new(QueryPlans::new(kind));
            self.put(&plans);
            plans
        })
    }

    /// Caches an entry, or notes its new size. One that is too large loses its plans.
    pub fn put(&self, plans: &Arc<QueryPlans>) {
        if plans.size_bytes() > self.entry_bytes_max {
            plans.give_up();
        }
        let (bytes, entry) = (plans.size_bytes(), (Arc::clone(plans), Arc::clone(&self.counter)));
        if bytes <= self.entry_bytes_max {
            self.kinds.lock().put(Arc::clone(&plans.kind), entry, bytes);
        }
    }
}

fn plan_bytes(plan: &Arc<dyn ExecutionPlan>) -> usize {
    let below: usize = plan.children().into_iter().map(plan_bytes).sum();
    OPERATOR_BYTES + COLUMN_BYTES * plan.schema().fields().len() + below
}

/// What became of queries that were looked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlanTotals {
    /// Kinds of queries that are known.
    pub kinds: usize,
    /// Queries whose plan was kept.
    pub hits: u64,
    /// Queries that were planned.
    pub misses: u64,
    pub phases: [(&'static str, u64); PHASES.len()],
}

/// What queries with one plan have in common.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QueryKind {
    pub scope: Arc<PlanScope>,
    /// The query without its constants.
    pub text: Arc<str>,
    /// How many of those it then has are its own parameters.
    pub parameters: usize,
}

/// The properties that sessions must have in common to share plans.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct PlanScope {
    pub identity: Identity,
    /// What it is called, which `current_user` tells.
    pub user: String,
    pub tenant: String,
    /// Those of the tenant, which change what some functions mean.
    pub extensions: Vec<String>,
    pub search_path: Vec<String>,
    pub zone: String,
    /// `MDY` or the like: constants that stay in the plan were read in this order.
    pub date_order: &'static str,
    /// Casts to text have it in the plan.
    pub interval_style: values::interval_style::IntervalStyle,
    pub bytea_output: values::bytes::ByteaOutput,
    /// Whether rows must stay in the order of their source.
    pub keeps_order: bool,
    /// The session, if it has temporary objects or uncommitted definitions.
    pub private_to: Option<i32>,
}

/// The physical plans of one logical plan, for different layouts of its scans.
#[derive(Debug)]
pub struct LayoutPlans {
    plans: Mutex<Vec<Arc<CachedPlan>>>,
}

impl LayoutPlans {
    pub fn new(first: CachedPlan) -> Self {
        Self { plans: Mutex::new(vec![Arc::new(first)]) }
    }

    fn size_bytes(&self, text: &str) -> usize {
        let plans = self.plans.lock();
        let all = plans.iter().flat_map(|one| one.subqueries.iter().chain([one.as_ref()]));
        let all = all.flat_map(|one| one.key_queries.iter().map(|it| &it.plan).chain([&one.plan]));
        all.map(plan_bytes).sum::<usize>() + plans.len() * TEXT_FACTOR * text.len()
    }

    pub fn plan_for(&self, scans: &PlanScans) -> Option<Arc<CachedPlan>> {
        self.plans.lock().iter().find(|kept| kept.fits(scans)).map(Arc::clone)
    }

    pub fn any_plan(&self) -> Option<Arc<CachedPlan>> {
        self.plans.lock().first().map(Arc::clone)
    }

    pub fn has_room(&self) -> bool {
        let plans = self.plans.lock();
        plans.len() < LAYOUTS_MAX || plans.iter().any(|plan| plan.can_be_outgrown())
    }

    /// Adds the plans of another that ask the same of storage: for one's scans the other's can be taken.
    pub fn add(&self, other: Self) {
        let mut plans = self.plans.lock();
        for plan in other.plans.into_inner() {
            let scans = PlanScans::of(&plan.plan);
            let fits =
                plans.first().is_none_or(|first| scans.ask_same_as(&PlanScans::of(&first.plan)));
            if plan.can_be_outgrown() {
                // Tables grow, so the newest plan knows best which key queries are worth their time.
                plans.truncate(if fits { LAYOUTS_MAX - 1 } else { 0 });
                plans.insert(0, plan);
            } else if fits {
                plans.push(plan);
            }
        }
    }
}

#[derive(Debug)]
pub struct CachedPlan {
    pub plan: Arc<dyn ExecutionPlan>,
    pub key_queries: Vec<CachedKeyQuery>,
    /// Their values fill the slots after those of the constants.
    pub subqueries: Vec<CachedPlan>,
    layouts: Vec<ScanLayout>,
    sizes: Vec<usize>,
    scans_count: usize,
    has_views: bool,
    /// Whether it read few rows when it was made.
    pub is_small: bool,
}

/// A key query of a cached plan.
#[derive(Debug)]
pub struct CachedKeyQuery {
    pub plan: Arc<dyn ExecutionPlan>,
    /// Present if it only filters and projects one scan.
    pub direct: Option<DirectPlan>,
}

impl CachedKeyQuery {
    fn new(plan: Arc<dyn ExecutionPlan>, options: &Arc<ConfigOptions>) -> Self {
        let is_of_scan =
            |direct: &DirectPlan| direct.source.as_ref().is_some_and(|it| it.is::<RowScanExec>());
        Self { direct: DirectPlan::new(&plan, options).ok().filter(is_of_scan), plan }
    }
}

impl CachedPlan {
    /// Returns a plan with slots without the rows that it has pinned; `None` if it cannot be kept.
    /// If the query `reads_tables`, a leaf without a table stands for their present statistics.
    pub fn of(
        NarrowedPlan { plan, key_queries }: &NarrowedPlan,
        reads_tables: bool,
        options: &Arc<ConfigOptions>,
    ) -> Option<Self> {
        let scans = PlanScans::of(plan);
        let is_wide = |scan: &TskvScanExec| scan.schema().fields().len() > COLUMNS_MAX;
        if scans.count() > SCANS_MAX || scans.series.iter().any(is_wide) || scans.need_own_plan() {
            return None;
        }
        let (plan, layouts) = emptied(plan, reads_tables)?;
        let key_queries = key_queries
            .iter()
            .map(|query| Some(CachedKeyQuery::new(emptied(query, reads_tables)?.0, options)))
            .collect::<Option<_>>()?;
        let is_small = layouts.iter().all(|layout| layout.is_small) && scans.others_read_little();
        Some(Self {
            plan,
            key_queries,
            subqueries: Vec::new(),
            layouts,
            sizes: scans.sizes(),
            scans_count: scans.count(),
            has_views: !scans.views.is_empty(),
            is_small,
        })
    }

    /// Returns whether it reads a view, or a series table and anything else. Ordinary tables share a replica set.
    pub fn reads_several_sets(&self) -> bool {
        let reads_series = |plan: &Self| !plan.layouts.is_empty();
        let has_series = reads_series(self) || self.subqueries.iter().any(reads_series);
        self.has_views || (has_series && self.scans_count + self.subqueries.len() > 1)
    }

    /// Returns whether it was made for scans like these.
    pub fn fits(&self, scans: &PlanScans) -> bool {
        let are_near =
            |(one, other): (usize, &usize)| one.max(*other) / one.min(*other) < SIZE_FACTOR;
        self.layouts.len() == scans.series.len()
            && scans.series.iter().zip(&self.layouts).all(|(scan, own)| scan.layout() == *own)
            && scans.sizes().into_iter().zip(&self.sizes).all(are_near)
    }

    fn can_be_outgrown(&self) -> bool {
        !self.sizes.is_empty() || !self.subqueries.is_empty()
    }
}

fn emptied(
    plan: &Arc<dyn ExecutionPlan>,
    reads_tables: bool,
) -> Option<(Arc<dyn ExecutionPlan>, Vec<ScanLayout>)> {
    let is_reusable = |node: &Arc<dyn ExecutionPlan>| {
        node.is::<RowScanExec>()
            || node.is::<ViewScanExec>()
            || node.is::<SortedWindowExec>()
            || node.is::<RankFilterExec>()
            || (!reads_tables && (node.is::<PlaceholderRowExec>() || node.is::<EmptyExec>()))
    };
    let layouts = plan_template::layouts(plan, is_reusable).ok()??;
    let PlanScans { series, rows, views } = PlanScans::of(plan);
    let plan =
        with_leaves(Arc::clone(plan), rows.iter().map(RowScanExec::emptied).collect()).ok()?;
    let plan = with_leaves(plan, views.iter().map(ViewScanExec::emptied).collect()).ok()?;
    Some((
        plan_template::filled(&plan, &mut series.iter().map(TskvScanExec::emptied), None).ok()?,
        layouts,
    ))
}

/// The leaves of a plan, in the order in which they stand.
#[derive(Debug)]
pub struct PlanScans {
    pub series: Vec<TskvScanExec>,
    pub rows: Vec<RowScanExec>,
    pub views: Vec<ViewScanExec>,
}

impl PlanScans {
    pub fn of(plan: &Arc<dyn ExecutionPlan>) -> Self {
        Self {
            series: plan_template::scans(plan),
            rows: leaves(plan).into_iter().cloned().collect(),
            views: leaves(plan).into_iter().cloned().collect(),
        }
    }

    /// Returns whether statistics may answer the query, or downsampled times pass through a join.
    pub fn need_own_plan(&self) -> bool {
        self.series.iter().any(|scan| {
            (scan.is_known() && !scan.is_small() && !scan.has_cached_totals())
                || (self.count() > 1 && scan.times_with_history().is_some())
        })
    }

    /// Gives a plan these scans, and its slots these constants. Then runs the rules that need them.
    pub fn fill(
        self,
        plan: &Arc<dyn ExecutionPlan>,
        constants: &[ScalarValue],
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let is_one = self.count() == 1;
        let is_small = self.series.iter().all(TskvScanExec::is_small) && self.others_read_little();
        let plan = with_leaves(with_leaves(Arc::clone(plan), self.rows)?, self.views)?;
        let series = &mut self.series.into_iter();
        let plan = plan_template::filled_by_size(&plan, series, Some(constants), is_small)?;
        let plan = cached_totals::answer(with_rank_filters(plan)?)?;
        // It adds a partition, which a join or a union above is not made for.
        if is_one { statistics_aggregate::left_out(plan) } else { Ok(plan) }
    }

    fn count(&self) -> usize {
        self.series.len() + self.rows.len() + self.views.len()
    }

    fn others_read_little(&self) -> bool {
        self.rows.iter().all(RowScanExec::reads_little)
            && self.views.iter().all(ViewScanExec::reads_little)
    }

    /// Returns about how many rows each has; nothing for one series table, whose layout tells enough.
    fn sizes(&self) -> Vec<usize> {
        let series =
            self.series.iter().filter(|_| self.count() > 1).map(TskvScanExec::rows_expected);
        let rows = self.rows.iter().map(|scan| scan.rows_expected().unwrap_or(usize::MAX));
        let views = self.views.iter().map(ViewScanExec::rows_expected);
        series.chain(rows).chain(views).map(|size| size.max(SIZE_MIN)).collect()
    }

    fn ask_same_as(&self, other: &Self) -> bool {
        let are_same = |one: &TskvScanExec, other: &TskvScanExec| {
            one.reopening()
                .zip(other.reopening())
                .is_some_and(|(one, other)| one.asks_same_as(other))
        };
        correspond(&self.series, &other.series, are_same)
            && correspond(&self.rows, &other.rows, RowScanExec::asks_same_as)
            && correspond(&self.views, &other.views, ViewScanExec::asks_same_as)
    }
}

/// Returns whether each scan is like the one in its place and like no other. The two sides of a
/// self-join could have changed places.
fn correspond<T>(these: &[T], those: &[T], are_same: impl Fn(&T, &T) -> bool) -> bool {
    these.len() == those.len()
        && these.iter().enumerate().all(|(place, one)| {
            those.iter().enumerate().all(|(at, other)| are_same(one, other) == (at == place))
        })
}
