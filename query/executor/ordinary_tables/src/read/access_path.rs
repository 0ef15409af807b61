//! Chooses how a scan uses the indexes of its table.
//!
//! There are no statistics of values, so the candidates compete: each may read a few entries, then
//! more, until one of them has all rows. A lookup drops out once the directories of the files show
//! that it has too many, and otherwise limits what its rivals may waste. A wrong first guess thus
//! costs a bounded multiple of the best index. The same request in the same snapshot always finds
//! the same rows.

use std::cmp::Reverse;

use cluster::Segment;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use execution::demand::{Demand, Source};
use execution::key_ranges::constraint::{Constraint, Region};
use model::TableId;
use model::ordinary::Index;
use values::error::Result;

use crate::access::PAGE_ENTRIES;
use crate::read::index_ranges::{Fit, UsableIndex};
use crate::read::lookup::{IndexReader, Lookup, LookupResult, ROWS_MAX};
use crate::read::ordered_scan::{OrderedScan, ScanGoal};
use crate::read::terms::Terms;
use crate::row::StoredRow;

/// How many entries a candidate may read in the rounds before the last.
const BUDGETS: [usize; 2] = [128, 2_048];
/// The most lookups that compete, and the most ordered scans.
const CANDIDATES_MAX: usize = 3;

/// The indexes that can serve some filters.
pub(super) struct AccessPaths<'a> {
    terms: Terms<'a>,
    constraint: Constraint,
    /// The best fit comes first.
    indexes: Vec<(Fit, UsableIndex<'a>)>,
}

/// Rows, and the indexes that found them.
#[derive(Debug, Default)]
pub(super) struct IndexedRows<'a> {
    pub(super) indexes: Vec<&'a Index>,
    pub(super) rows: Vec<StoredRow>,
    /// Takes the place of the rows, if the reader allows that.
    pub(super) segments: Option<Vec<Segment>>,
    /// Takes their place if the reader only estimates.
    pub(super) estimate: Option<usize>,
    /// Whether a lookup has found them. Unless they are a page, they are then all that pass the filters.
    pub(super) is_lookup: bool,
}

#[derive(Clone, Copy)]
enum Candidate<'c, 'a> {
    Lookup(&'c Lookup),
    Ordered(&'c OrderedScan<'a>),
    /// An ordered scan that a small table is not worth.
    Costly(&'c OrderedScan<'a>),
}

impl<'a> AccessPaths<'a> {
    pub(super) fn new(table: TableId, terms: Terms<'a>, filters: &[Expr]) -> Self {
        let constraint = Constraint::derive(terms, filters);
        let is_implied = |condition: &Expr| {
            constraint.implies(terms, condition)
                || filters.iter().any(|filter| unnormalize_col(filter.clone()) == *condition)
        };
        let has_all_rows = |index: &&Index| {
            let predicate = || terms.expressions.predicates.get(&index.id);
            !index.is_exclusion()
                && !index.has_duplicates()
                && (index.predicate.is_none()
                    || predicate().is_some_and(|all| all.iter().all(is_implied)))
        };
        let usable = terms.table.indexes.iter().rev().filter(has_all_rows);
        let usable = usable.map(|index| UsableIndex::new(table, index, terms));
        let mut indexes = Vec::from_iter(usable.map(|one| (one.fit(&constraint.regions), one)));
        indexes.sort_by_key(|(fit, _)| Reverse(*fit));
        Self { terms, constraint, indexes }
    }

    /// Returns how far the best index is narrowed.
    pub(super) fn fit(&self) -> Fit {
        self.indexes.first().map(|(fit, _)| *fit).unwrap_or_default()
    }

    /// Returns the index of a demand's first order, if all orders have one without a search for partitions.
    pub(super) fn ordered_index(&self, demand: &Demand) -> Option<&Index> {
        let hull = self.constraint.hull();
        let index = |scans: &Vec<OrderedScan<'_>>| {
            let scan = scans.iter().find(|scan| scan.sorted_keys() > 0 && !scan.is_skip_scan())?;
            self.index(scan.index.index.id)
        };
        let all = self.ordered_scans(demand, &hull)?.iter().map(index).collect::<Option<Vec<_>>>();
        all?.first().copied()
    }

    /// Returns the rows that pass the filters, or the demanded ones, and perhaps others. `None` if
    /// the whole table had better be read.
    pub(super) async fn rows<'s>(
        &'s self,
        reader: &IndexReader<'_>,
        demand: Option<&Demand>,
    ) -> Result<Option<IndexedRows<'s>>> {
        let (lookups, hull) = (self.lookups(), demand.map(|_| self.constraint.hull()));
        let scans = demand.zip(hull.as_ref()).filter(|_| !self.fit().is_unique);
        let scans = scans.and_then(|(demand, hull)| self.ordered_scans(demand, hull));
        let page_rows = demand.filter(|demand| demand.is_page).map(|demand| demand.count);
        let mut found = IndexedRows::default();
        'orders: for scans in &scans.unwrap_or_else(|| vec![Vec::new()]) {
            for (candidate, mut budget) in
                attempts(&lookups, scans, demand, reader.access.is_checked())
            {
                let scan = match candidate {
                    Candidate::Lookup(lookup) => {
                        let mut all = IndexedRows { is_lookup: true, ..IndexedRows::default() };
                        match lookup.rows(reader, budget, page_rows).await? {
                            Some(LookupResult::Rows(rows)) => all.rows = rows,
                            Some(LookupResult::Segments(segments)) => all.segments = Some(segments),
                            Some(LookupResult::Estimate(rows)) => all.estimate = Some(rows),
                            None => continue,
                        }
                        all.indexes.extend(lookup.indexes().filter_map(|own| self.index(own)));
                        return Ok(Some(all));
                    }
                    Candidate::Costly(_) if !reader.has_large_table().await? => continue,
                    Candidate::Ordered(scan) | Candidate::Costly(scan) => scan,
                };
                let rows = if reader.only_estimates {
                    let ranges = scan.index.ranges(&self.constraint.regions);
                    let entries = Box::pin(reader.access.estimate(&ranges)).await?;
                    let most = entries.map_or(usize::MAX, |entries| entries.about.max(1) as usize);
                    let count = demand.map_or(0, |demand| demand.count.min(most));
                    *found.estimate.get_or_insert(0) += count;
                    Some(Vec::new())
                } else {
                    for lookup in lookups.iter().filter(|_| page_rows.is_none()) {
                        let worthwhile = lookup.rival_budget(reader.access).await?;
                        budget = budget.min(worthwhile.max(BUDGETS[0]));
                    }
                    Box::pin(scan.rows(reader, &self.constraint.regions, budget)).await?
                };
                if let Some(rows) = rows {
                    found.rows.extend(rows);
                    found.indexes.extend(self.index(scan.index.index.id));
                    continue 'orders;
                }
            }
            return Ok(None);
        }
        if page_rows.is_none() {
            found.rows.sort_unstable_by_key(|row| row.id);
            found.rows.dedup_by_key(|row| row.id);
        }
        found.indexes.dedup_by_key(|index| index.id);
        Ok(Some(found))
    }

    fn index(&self, id: TableId) -> Option<&Index> {
        self.terms.table.indexes.iter().find(|index| index.id == id)
    }

    /// Leaves out an index if a better one is narrowed by all of its terms.
    fn lookups(&self) -> Vec<Lookup> {
        let regions = &self.constraint.regions;
        let mut lookups = Vec::from_iter(self.union_of_indexes());
        let mut covered = Vec::new();
        for (fit, index) in self.indexes.iter().take_while(|(fit, _)| fit.narrows()) {
            let terms = &index.keys[..fit.key_count()];
            if fit.is_unique {
                return vec![Lookup::new([(index, regions.as_slice())])];
            } else if fit.is_partial || !terms.iter().all(|term| covered.contains(term)) {
                covered.extend_from_slice(terms);
                lookups.push(Lookup::new([(index, regions.as_slice())]));
            }
        }
        lookups.truncate(CANDIDATES_MAX);
        lookups
    }

    /// Returns the lookup of each region in its best index, as for `id = 1 OR name = 'a'`; `None`
    /// if that is the same for all.
    fn union_of_indexes(&self) -> Option<Lookup> {
        let regions = Some(&self.constraint.regions).filter(|regions| regions.len() > 1)?;
        let mut shares = vec![Vec::new(); self.indexes.len()];
        let common = self.constraint.hull();
        for region in regions.iter().filter(|region| !region.is_empty()) {
            // The indexes of the terms that all regions restrict compete anyway.
            let rank = |(at, fit): &(usize, Fit)| {
                let terms = &self.indexes[*at].1.keys[..fit.key_count()];
                Reverse((
                    fit.is_unique,
                    terms.iter().any(|term| common.values(*term).is_none()),
                    *fit,
                ))
            };
            let fits = self.indexes.iter().map(|(_, index)| index.fit_of(region, regions.len()));
            let (best, fit) = fits.enumerate().min_by_key(rank)?;
            shares[best].push(fit.narrows().then(|| region.clone())?);
        }
        let parts = self.indexes.iter().zip(&shares).filter(|(_, share)| !share.is_empty());
        let parts = parts.map(|((_, index), share)| (index, share.as_slice()));
        (shares.iter().any(|share| !share.is_empty()) && shares[0].len() < regions.len())
            .then(|| Lookup::new(parts))
    }

    /// Returns the candidates for each order; `None` if one has none.
    fn ordered_scans<'s>(
        &'s self,
        demand: &'s Demand,
        hull: &'s Region,
    ) -> Option<Vec<Vec<OrderedScan<'s>>>> {
        let scans = |order| {
            let goal = ScanGoal::new(demand, order, self.terms, hull)?;
            let scans = self.indexes.iter().filter_map(|(fit, index)| goal.scan_of(index, *fit));
            // Each step would read its rows of every partition again.
            let scans = scans.filter(|scan| demand.source != Source::Step || !scan.is_skip_scan());
            let mut scans = Vec::from_iter(scans);
            scans.sort_by_key(|it| (it.is_skip_scan(), Reverse((it.fit.equal, it.sorted_keys()))));
            scans.truncate(if goal.is_unordered() { 1 } else { CANDIDATES_MAX });
            Some(scans).filter(|scans| !scans.is_empty())
        };
        demand.orders.iter().map(scans).collect()
    }
}

/// Returns the candidates with their budgets, in the order in which they are tried.
fn attempts<'c, 'a>(
    lookups: &'c [Lookup],
    scans: &'c [OrderedScan<'a>],
    demand: Option<&Demand>,
    is_checked: bool,
) -> Vec<(Candidate<'c, 'a>, usize)> {
    let is_page = demand.is_some_and(|demand| demand.is_page);
    let has_groups = demand.is_some_and(|demand| !demand.groups.is_empty());
    let (costly, cheap): (Vec<_>, Vec<_>) =
        scans.iter().partition(|scan| is_page || has_groups || scan.is_skip_scan());
    let cheap = cheap.into_iter().map(|scan| (scan.fit.equal, Candidate::Ordered(scan)));
    let lookups = lookups.iter().map(|lookup| (lookup.fit().equal, Candidate::Lookup(lookup)));
    let mut rivals = Vec::from_iter(cheap.chain(lookups));
    rivals.sort_by_key(|(equal, _)| Reverse(*equal));
    let budgets: &[usize] = match rivals.len() + costly.len() {
        // All that a loser has read would be a condition of the commit.
        count if count <= 1 || is_checked => &[],
        // A lookup yields the order of the table, which pages of one batch can rely on.
        _ if is_page => &[BUDGETS[0], PAGE_ENTRIES],
        _ => &BUDGETS,
    };
    let round = |budget: usize| rivals.iter().map(move |(_, candidate)| (*candidate, budget));
    let costly = costly.into_iter().map(|scan| (Candidate::Costly(scan), ROWS_MAX));
    let (before, after) =
        budgets.split_at(if is_page { budgets.len() } else { budgets.len().min(1) });
    let later_rounds = after.iter().copied().chain([ROWS_MAX]).flat_map(round);
    before.iter().copied().flat_map(round).chain(costly).chain(later_rounds).collect()
}

#[cfg(test)]
mod tests {
    use datafusion::common::ScalarValue;
    use datafusion::logical_expr::{col, lit};
    use model::ColumnId;
    use model::ordinary::{
        ColumnType, IndexKey, IndexKind, OrdinaryColumn, OrdinaryTable, SpaceId,
    };

    use super::*;
    use crate::key::index_prefixes;
    use crate::read::index_expressions::IndexExpressions;

    fn table() -> OrdinaryTable {
        let column = |id, name: &str| OrdinaryColumn {
            id: ColumnId(id),
            name: name.to_owned(),
            column_type: ColumnType::I64,
            not_null: false,
            default: None,
            missing: None,
            domain: None,
            second_digits: None,
            collation: None,
        };
        let keys = vec![IndexKey::Column(ColumnId(1), false), IndexKey::Column(ColumnId(2), false)];
        let index =
            Index::new(TableId(2), "key".to_owned(), SpaceId(1), IndexKind::PrimaryKey, keys);
        OrdinaryTable {
            columns: vec![column(1, "a"), column(2, "b")],
            indexes: vec![index],
            ..OrdinaryTable::default()
        }
    }

    /// Returns which of the rows (0, 0) to (2, 2) an index finds, as tens and ones.
    fn found(filters: &[Expr]) -> Option<Vec<i64>> {
        let (table, expressions) = (&table(), &IndexExpressions::default());
        let schema = &values::column_types::schema(table);
        let paths = AccessPaths::new(TableId(1), Terms { table, schema, expressions }, filters);
        let ranges =
            paths.fit().narrows().then(|| paths.indexes[0].1.ranges(&paths.constraint.regions))?;
        let is_found = |row: &i64| {
            let values =
                [row / 10, row % 10].map(|value| ScalarValue::from(value).to_array().unwrap());
            let key = index_prefixes(TableId(1), SpaceId(1), &values).unwrap().remove(0).bytes;
            ranges.iter().any(|range| range.contains(&key))
        };
        Some([0, 1, 2, 10, 11, 12, 20, 21, 22].into_iter().filter(is_found).collect())
    }

    #[test]
    fn an_index_is_read_as_narrowly_as_the_filters_allow() {
        let (a, b) = (|| col("a"), || col("b"));
        assert_eq!(
            found(&[a().eq(lit(1_i64)), b().eq(lit(0_i64)).or(b().eq(lit(2_i64)))]),
            Some(vec![10, 12])
        );
        assert_eq!(
            found(&[a().in_list(vec![lit(0_i64), lit(2_i64)], false), lit(1_i64).lt_eq(b())]),
            Some(vec![1, 2, 21, 22])
        );
        assert_eq!(found(&[a().lt_eq(lit(0_i64))]), Some(vec![0, 1, 2]));
        let after = a().gt(lit(1_i64)).or(a().eq(lit(1_i64)).and(b().gt(lit(1_i64))));
        assert_eq!(found(&[after]), Some(vec![12, 20, 21, 22]));
        assert_eq!(found(&[b().eq(lit(1_i64))]), None);
        assert_eq!(found(&[a().eq(lit(1_i64)).or(b().eq(lit(1_i64)))]), None);
        assert_eq!(found(&[a().eq(lit(1.0))]), None);
    }
}
