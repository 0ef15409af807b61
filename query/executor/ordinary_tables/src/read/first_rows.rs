//! `ORDER BY … LIMIT`, `min` and `max`: the scan reads an index from one end, and stops when it has enough rows.
//!
//! Invariant: such a scan leaves out only rows that cannot be among the first. The sort and the filter stay above it.

use std::collections::HashMap;
use std::sync::Arc;

use cluster::KeyRange;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result as PlanResult};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, SortExpr, TableScan};
use datafusion::optimizer::OptimizerConfig;
use datafusion::physical_expr::PhysicalExpr;
use expressions::functions::extremes::End;
use expressions::registry::{self, PartialState};
use expressions::walk::Walk as _;
use model::ColumnId;
use model::ordinary::Index;
use values::error::{Error, Result};

use crate::access::{Access, PAGE_ENTRIES};
use crate::key::{NULL, index_prefixes, space_prefix};
use crate::read::OrdinaryRows;
use crate::read::lookup::{
    self, BYTES_MAX, ColumnBounds, Found, ROWS_AT_ONCE, ROWS_MAX, joined, key_part,
};
use crate::row::{RowId, StoredRow, decode_columns};
use values::column_types::arrow_type;

/// The first read takes at least this many entries.
const STEP_MIN: usize = 8;

/// The rows that a query wants of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FirstRows {
    /// The first keys of the order, as far as they are columns.
    keys: Vec<SortKey>,
    /// Whether the order has further keys.
    has_more_keys: bool,
    count: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SortKey {
    column: ColumnId,
    is_descending: bool,
    has_nulls_first: bool,
}

/// How an index gives rows in order.
#[derive(Debug)]
pub(super) struct Walk<'a> {
    index: &'a Index,
    /// How many of its first columns have one value.
    equal: usize,
    /// How many columns after those are keys of the order.
    sorted: usize,
    /// Whether the order tells rows apart that are equal in these columns.
    has_ties: bool,
    is_backward: bool,
    ranges: Vec<KeyRange>,
    count: usize,
}

/// Tells scans which rows come first.
pub fn read_first_rows_by_index(
    plan: LogicalPlan,
    _: &dyn OptimizerConfig,
) -> PlanResult<Transformed<LogicalPlan>> {
    let wanted = match &plan {
        LogicalPlan::Sort(sort) => sort.fetch.map(|count| (sort.expr.clone(), count)),
        LogicalPlan::Aggregate(aggregate) => extreme(aggregate).map(|key| (vec![key], 1)),
        _ => None,
    };
    let Some((keys, count)) = wanted.filter(|(_, count)| (1..=ROWS_MAX).contains(count)) else {
        return Ok(Transformed::no(plan));
    };
    plan.map_children(|input| tell_scan(input, &keys, count))
}

/// Returns the order whose first row decides an aggregation that is one `min` or `max`.
fn extreme(aggregate: &Aggregate) -> Option<SortExpr> {
    let ([], [only]) = (aggregate.group_expr.as_slice(), aggregate.aggr_expr.as_slice()) else {
        return None;
    };
    let Expr::AggregateFunction(call) = only.clone().unalias() else { return None };
    let PartialState::Extreme(end) = registry::aggregate(&call.func).state else { return None };
    let ([value], None) = (call.params.args.as_slice(), &call.params.filter) else { return None };
    Some(value.clone().sort(end == End::Least, false))
}

/// Passes the order down to a scan, through nodes that keep all its rows or only repeat its filters.
fn tell_scan(
    plan: LogicalPlan,
    keys: &[SortExpr],
    count: usize,
) -> PlanResult<Transformed<LogicalPlan>> {
    let is_passed = match &plan {
        LogicalPlan::TableScan(scan) => {
            return Ok(match with_first_rows(scan, keys, count) {
                Some(scan) => Transformed::yes(LogicalPlan::TableScan(scan)),
                None => Transformed::no(plan),
            });
        }
        LogicalPlan::Filter(filter) => match filter.input.as_ref() {
            LogicalPlan::TableScan(scan) => split_conjunction(&filter.predicate)
                .into_iter()
                .all(|part| scan.filters.contains(part)),
            _ => false,
        },
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => true,
        _ => false,
    };
    if !is_passed {
        return Ok(Transformed::no(plan));
    }
    let below = |column: &Column| {
        let at = plan.schema().maybe_index_of_column(column)?;
        match &plan {
            LogicalPlan::Projection(node) => Some(node.expr[at].clone().unalias()),
            other => Some(Expr::from(other.inputs().first()?.schema().qualified_field(at))),
        }
    };
    let key_below = |key: &SortExpr| match key.expr.try_as_col() {
        Some(column) => below(column).map(|expr| key.with_expr(expr)),
        None => Some(key.clone()),
    };
    match keys.iter().map(key_below).collect::<Option<Vec<_>>>() {
        Some(keys) => plan.map_children(|input| tell_scan(input, &keys, count)),
        None => Ok(Transformed::no(plan)),
    }
}

fn with_first_rows(scan: &TableScan, order: &[SortExpr], count: usize) -> Option<TableScan> {
    let provider = source_as_provider(&scan.source).ok().filter(|_| scan.fetch.is_none())?;
    let table = provider.downcast_ref::<OrdinaryRows>().filter(|table| table.first.is_none())?;
    let sort_key = |key: &SortExpr| {
        let (_, column) = table.definition().column(&key.expr.try_as_col()?.name)?;
        let kind = arrow_type(&column.column_type);
        // SQL orders these as indexes do.
        let is_simple = !kind.is_nested()
            && !column.column_type.has_spellings()
            && !matches!(kind, DataType::Interval(_));
        is_simple.then_some(SortKey {
            column: column.id,
            is_descending: !key.asc,
            // Without NULLs, any place of them is as good as that in an index.
            has_nulls_first: if column.not_null { !key.asc } else { key.nulls_first },
        })
    };
    let keys: Vec<_> = order.iter().map_while(sort_key).collect();
    let first = FirstRows { has_more_keys: keys.len() < order.len(), keys, count };
    let table = OrdinaryRows { first: Some(first), ..table.clone() };
    Some(TableScan { source: provider_as_source(Arc::new(table)), ..scan.clone() })
}

impl OrdinaryRows {
    /// Returns the best way to read the first rows from an index; `None` if the filters find their rows sooner.
    pub(super) fn walk(&self, filters: &[Expr]) -> Option<Walk<'_>> {
        let (first, table) = (self.first.as_ref()?, self.definition());
        let known = lookup::known(table, filters);
        let whole = table.indexes.iter().filter(|index| index.predicate.is_none());
        let walks = whole.filter_map(|index| self.walk_of(index, first, &known));
        let walk = walks.max_by_key(|walk| (walk.equal, walk.sorted))?;
        let lookup = lookup::choose(self.table.id, table, filters);
        lookup.is_none_or(|lookup| lookup.worth / 2 <= walk.equal).then_some(walk)
    }

    fn walk_of<'a>(
        &self,
        index: &'a Index,
        first: &FirstRows,
        known: &HashMap<ColumnId, ColumnBounds>,
    ) -> Option<Walk<'a>> {
        let one_value = |column: ColumnId| match known.get(&column)?.values.as_deref()? {
            [value] => key_part(value),
            _ => None,
        };
        let values: Vec<_> = index.leading_columns().map_while(one_value).collect();
        let prefix = joined(&space_prefix(self.table.id, index.space), &values.concat());
        let keys: Vec<_> =
            first.keys.iter().filter(|key| one_value(key.column).is_none()).collect();
        let leading = **keys.first()?;
        let follows = |(at, (column, key)): &(usize, (ColumnId, &&SortKey))| {
            let has_same_way = key.is_descending == leading.is_descending
                && key.has_nulls_first == key.is_descending;
            *column == key.column && (*at == 0 || has_same_way)
        };
        let pairs = index.leading_columns().skip(values.len()).zip(&keys);
        let sorted = pairs.enumerate().take_while(follows).count();
        let unbounded = ColumnBounds::default();
        let bounds = known.get(&leading.column);
        let mut ranges = vec![lookup::within(&prefix, bounds.unwrap_or(&unbounded))?];
        if bounds.is_none() {
            let nulls = KeyRange::prefix(&joined(&prefix, &[NULL]));
            ranges.insert(usize::from(!leading.has_nulls_first), nulls);
        }
        (sorted > 0).then_some(Walk {
            index,
            equal: values.len(),
            sorted,
            has_ties: sorted < keys.len() || first.has_more_keys,
            is_backward: leading.is_descending,
            ranges,
            count: first.count,
        })
    }
}

impl<'a> Walk<'a> {
    /// Returns the first rows that pass a condition; `None` if too many others come before them.
    pub(super) async fn rows(
        &self,
        (access, table): (&Access, &OrdinaryRows),
        condition: Option<&Arc<dyn PhysicalExpr>>,
    ) -> Result<Option<Found<'a>>> {
        let (mut rows, mut seen, mut bytes) = (Vec::new(), 0, 0);
        let mut step = self.count.clamp(STEP_MIN, ROWS_AT_ONCE);
        for range in &self.ranges {
            let cursor = access.cursor(range);
            let mut cursor = if self.is_backward { cursor.backward() } else { cursor };
            while rows.len() < self.count
                && let Some(entries) = cursor.next_entries(step).await?
            {
                if seen > PAGE_ENTRIES + 2 * self.count || bytes > BYTES_MAX {
                    return Ok(None);
                }
                let ids = entries.iter().map(|(_, id)| RowId::from_bytes(id));
                let ids = ids.collect::<Result<Vec<_>>>()?;
                let Some(found) = lookup::by_ids(access, &table.table, &ids).await? else {
                    return Ok(None);
                };
                for (_, row) in table.passing(&found, condition)? {
                    bytes += row.value.len();
                    rows.push(row.clone());
                }
                seen += ids.len();
                step = if ids.is_empty() { step } else { ROWS_AT_ONCE.min(4 * step) };
            }
        }
        rows.truncate(self.count);
        if let Some(last) = rows.get(self.count - 1).filter(|_| self.has_ties) {
            let range = self.ties(table, last)?;
            let Some(ties) = lookup::rows_in(access, &table.table, range).await? else {
                return Ok(None);
            };
            rows.extend(ties);
        }
        rows.sort_unstable_by_key(|row| row.id);
        rows.dedup_by_key(|row| row.id);
        Ok(Some(Found { index: self.index, rows }))
    }

    /// Returns the entries whose order the index does not tell from that of a row.
    fn ties(&self, table: &OrdinaryRows, row: &StoredRow) -> Result<KeyRange> {
        let defined = table.definition();
        let columns = self.index.leading_columns().take(self.equal + self.sorted);
        let positions: Vec<_> = columns.filter_map(|column| defined.position(column)).collect();
        let values = decode_columns(defined, &positions, std::slice::from_ref(row))?;
        let prefix = index_prefixes(table.table.id, self.index.space, &values)?.pop();
        Ok(KeyRange::prefix(&prefix.ok_or_else(|| Error::internal("a row has a key"))?.bytes))
    }
}
