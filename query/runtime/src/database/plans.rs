//! What is kept of queries that were planned; `planning/plan_cache` fills it and asks it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::physical_plan::ExecutionPlan;
use execution::plan_template;
use execution::scan::ScanLayout;
use model::TableSchema;
use model::generations::Generations;
use parking_lot::Mutex;

use crate::access::Identity;

/// Kinds of queries that are known at most, about.
const KINDS_MAX: usize = 512;
/// Plans of a kind of query, for as many layouts of its scans.
const LAYOUTS_MAX: usize = 4;

/// The types of a query's parameters, and the columns of its rows.
pub type Description = (Vec<DataType>, SchemaRef);

/// The plans of a node's sessions.
#[derive(Debug)]
pub struct PlanCache {
    pub kinds: Mutex<Generations<Arc<QueryKind>, CacheEntry>>,
    pub hits: AtomicU64,
    pub misses: AtomicU64,
}

impl PlanCache {
    /// Returns what became of queries so far.
    pub(crate) fn totals(&self) -> PlanTotals {
        PlanTotals {
            kinds: self.kinds.lock().cost(),
            hits: self.hits.load(Ordering::Relaxed),
            misses: self.misses.load(Ordering::Relaxed),
        }
    }

    pub fn put(&self, kind: &Arc<QueryKind>, known: CacheEntry) {
        self.kinds.lock().put(Arc::clone(kind), known, 1);
    }
}

impl Default for PlanCache {
    fn default() -> Self {
        let kinds = Mutex::new(Generations::new(KINDS_MAX / 2));
        Self { kinds, hits: AtomicU64::new(0), misses: AtomicU64::new(0) }
    }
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
}

/// What queries with one plan have in common.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct QueryKind {
    pub identity: Identity,
    /// What it is called, which `current_user` tells.
    pub user: String,
    pub tenant: String,
    pub database: String,
    pub zone: String,
    /// `MDY` or the like: constants that stay in the plan were read in this order.
    pub date_order: &'static str,
    /// Casts to text have it in the plan.
    pub interval_style: values::interval_style::IntervalStyle,
    /// The name of the dialect in which it was analyzed.
    pub dialect: &'static str,
    /// The query without its constants.
    pub text: String,
    /// How many of those it then has are its own parameters.
    pub parameters: usize,
}

/// What is known of a kind of query.
#[derive(Clone, Debug)]
pub enum CacheEntry {
    /// It came so often.
    Seen(u32),
    Cached(Arc<CachedQuery>),
}

#[derive(Debug)]
pub struct CachedQuery {
    pub tables: Vec<NamedTable>,
    /// The type of each parameter and constant.
    pub types: Vec<DataType>,
    /// The names and types of the columns of its rows, for clients.
    pub columns: SchemaRef,
    /// What a client that asks is told.
    pub described: OnceLock<Description>,
    pub plans: Mutex<Vec<Arc<CachedPlan>>>,
}

impl CachedQuery {
    pub fn plan_for(&self, layouts: &[ScanLayout]) -> Option<Arc<CachedPlan>> {
        let plans = self.plans.lock();
        plans.iter().find(|kept| kept.layouts == layouts).map(Arc::clone)
    }

    pub fn any_plan(&self) -> Option<Arc<CachedPlan>> {
        self.plans.lock().first().map(Arc::clone)
    }

    pub fn has_room(&self) -> bool {
        self.plans.lock().len() < LAYOUTS_MAX
    }

    /// Adds the plans of another that ask the same of storage: for one's scans the other's can be taken.
    pub fn add(&self, other: Self) {
        let mut plans = self.plans.lock();
        let ask_the_same = |one: &CachedPlan, other: &CachedPlan| {
            let (one, other) = (plan_template::scans(&one.plan), plan_template::scans(&other.plan));
            let mut both = one.iter().zip(&other);
            one.len() == other.len()
                && both.all(|(one, other)| match (one.reopening(), other.reopening()) {
                    (Some(one), Some(other)) => one.asks_same_as(other),
                    _ => false,
                })
        };
        for plan in other.plans.into_inner() {
            if plans.first().is_none_or(|first| ask_the_same(first, &plan)) {
                plans.push(plan);
            }
        }
    }
}

/// A table as a query found it.
#[derive(Debug)]
pub struct NamedTable {
    pub database: Arc<meta::Database>,
    pub table: Arc<TableSchema>,
}

#[derive(Debug)]
pub struct CachedPlan {
    pub plan: Arc<dyn ExecutionPlan>,
    pub layouts: Vec<ScanLayout>,
    /// Whether it read few rows when it was made.
    pub is_small: bool,
}
