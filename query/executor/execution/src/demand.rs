//! The rows of a plan that can affect the result of its query, and their way down to the scans.
//!
//! | query | demand |
//! |---|---|
//! | `ORDER BY at DESC LIMIT 10` | 10 rows in that order |
//! | `min(at), max(id)` | one row in each of two orders |
//! | `DISTINCT ON (device) … ORDER BY device, at DESC` | one row in that order for each device |
//! | `DISTINCT device`; `EXISTS (… WHERE device = d.id)` | any row for each device |
//!
//! A filter or a join on the way treats two rows alike if they agree in what it tests. So the first
//! rows for each combination of the tested values are enough. A table may also leave such a demand
//! to [`crate::widening`].
//!
//! | module    | holds                                              |
//! |-----------|----------------------------------------------------|
//! | `rule`    | the optimizer rule, and the way through each node  |
//! | `sources` | the nodes that state a demand                      |
//! | `extreme` | joins with the greatest or least value of a group  |
//! | `origins` | where the columns of a plan come from              |
//!
//! Invariant: a scan may yield any further rows, because all nodes above it stay.

mod extreme;
mod origins;
mod rule;
mod sources;

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Expr, SortExpr, TableScan};
use model::TableId;

use crate::table::bound;

pub use rule::pass_demands;
pub(crate) use rule::with_demand;

/// The first `count` rows of each order within each group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    pub source: Source,
    pub groups: Vec<Expr>,
    pub orders: Vec<Order>,
    pub count: usize,
    /// A constant or a parameter that replaces `count`.
    pub count_input: Option<Expr>,
    /// Whether it is a LIMIT without an order, whose pages must fit together.
    pub is_page: bool,
    /// All that decides whether a row reaches the source. `None` if more does, as below a grouping.
    pub tests: Option<Vec<Test>>,
}

/// The node that has stated a demand. A table may have a faster way for some.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source {
    /// `ORDER BY … LIMIT`.
    Sort { is_joined: bool },
    /// `LIMIT` alone.
    Limit,
    /// Aggregates without groups.
    Totals,
    /// Aggregates with groups, and `DISTINCT`.
    Groups,
    /// One of several steps of [`crate::widening`].
    Step,
    #[default]
    Other,
}

/// One order of a demand. Without keys and ties, any rows will do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Order {
    pub keys: Vec<SortExpr>,
    /// Whether the rows that equal the last one in these keys are needed too.
    pub with_ties: bool,
}

/// A value by which a filter or a join chooses rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Test {
    pub operand: Expr,
    /// Set if it is only compared with a bound: whether the small values pass, or else the large ones.
    passes_small: Option<bool>,
}

/// A table that can find the first rows of some orders without reading the others.
pub trait OrderedTable {
    /// Returns an id that is the same for two scans only if they read the same rows.
    fn rows_id(&self) -> Option<TableId>;

    /// Returns whether it counts only rows that pass the filters of its scan, also if those stay above it.
    fn tests_filters(&self) -> bool;

    /// Returns the table that serves one of some demands, each of which is enough; `None` to stay as
    /// it is. The demand of the nearest node comes first.
    fn serving(&self, demands: &[Demand]) -> Option<Arc<dyn TableProvider>>;
}

/// Returns the table of a scan, if it is of one kind.
pub type TableKind = fn(&TableScan) -> Option<Box<dyn OrderedTable>>;

/// The [`TableKind`] of a type.
pub fn table_kind<T: TableProvider + OrderedTable + Clone>(
    scan: &TableScan,
) -> Option<Box<dyn OrderedTable>> {
    Some(Box::new(source_as_provider(&scan.source).ok()?.downcast_ref::<T>()?.clone()))
}

fn table_of(scan: &TableScan, kinds: &[TableKind]) -> Option<Box<dyn OrderedTable>> {
    kinds.iter().find_map(|kind| kind(scan))
}

/// Computes the `count_input` of a demand for the parameters of one run.
pub fn count_of(input: &Expr, values: &[ScalarValue]) -> Option<u32> {
    u32::try_from(bound(input, values).ok()?.as_literal()?.cast_to(&DataType::UInt32).ok()?).ok()
}

impl Demand {
    /// Asks for the first row of one order in each group, with its ties unless it has no keys.
    pub(crate) fn first_of_groups(groups: &[Expr], keys: &[SortExpr]) -> Self {
        let groups = Vec::from_iter(groups.iter().map(|group| group.clone().unalias()));
        let orders = vec![Order::within(&groups, keys, !keys.is_empty())];
        Self { groups, orders, count: 1, tests: Some(Vec::new()), ..Self::default() }
    }

    /// Returns whether each row of the scan reaches the source.
    pub fn is_direct(&self) -> bool {
        self.tests.as_ref().is_some_and(Vec::is_empty)
    }

    /// Returns the direct demand that includes this one: each tested value becomes a group.
    ///
    /// A bound is the exception. `at > x` passes the first rows by `at DESC` if it passes any, so it
    /// needs no group if the demand has that order, or can take it.
    pub fn settled(mut self, can_order: &dyn Fn(&Expr) -> bool) -> Option<Self> {
        for Test { operand, passes_small } in self.tests.replace(Vec::new())? {
            let fits = |asc: &bool| {
                let leads = |key: &SortExpr| key.expr == operand && key.asc == *asc;
                let fits = |order: &Order| order.keys.first().map_or(!order.with_ties, leads);
                can_order(&operand) && self.orders.iter().all(fits)
            };
            let Some(asc) = passes_small.filter(fits) else {
                self.groups.push(operand);
                continue;
            };
            for Order { keys, .. } in &mut self.orders {
                // No NULL passes a bound.
                keys.splice(..keys.len().min(1), [operand.clone().sort(asc, false)]);
            }
        }
        Some(self)
    }

    fn add_test(&mut self, operand: Expr, passes_small: Option<bool>) {
        let test = Test { operand, passes_small };
        if let Some(tests) = self.tests.as_mut().filter(|tests| !tests.contains(&test)) {
            tests.push(test);
        }
    }
}

impl Order {
    /// Leaves out the keys that have one value in each group.
    fn within(groups: &[Expr], keys: &[SortExpr], with_ties: bool) -> Self {
        let keys = keys.iter().map(|key| key.with_expr(key.expr.clone().unalias()));
        Self { keys: keys.filter(|key| !groups.contains(&key.expr)).collect(), with_ties }
    }
}
