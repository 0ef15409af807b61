//! The entries of an index that a constraint allows: single values of its first keys, and ranges of
//! the next.

use cluster::KeyRange;
use execution::key_ranges::constraint::{Region, Term};
use execution::key_ranges::value_set::{Breadth, behind, merge_overlaps};
use model::TableId;
use model::ordinary::{Index, IndexKey};

use crate::key::space_prefix;
use crate::read::terms::Terms;

/// The most ranges that the lists of one region are multiplied into.
pub(super) const RANGES_MAX: usize = 1_024;
/// The most ranges of all regions, and the most whole keys of a unique index.
pub(super) const KEYS_MAX: usize = 50_000;

/// An index that has all rows which a scan needs.
#[derive(Clone, Debug)]
pub(super) struct UsableIndex<'a> {
    pub(super) table: TableId,
    pub(super) index: &'a Index,
    /// Its first keys, as far as they are terms.
    pub(super) keys: Vec<Term>,
}

/// How far a constraint narrows an index. Greater is better.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fit {
    /// Whether each range is one key of a unique index.
    pub(super) is_unique: bool,
    /// How many of the first keys have single values.
    pub(super) equal: usize,
    /// Whether the next key has ranges.
    pub(super) has_range: bool,
    pub(super) is_partial: bool,
}

impl Fit {
    pub(super) fn narrows(self) -> bool {
        self != Self::default()
    }

    pub(super) fn key_count(self) -> usize {
        self.equal + usize::from(self.has_range)
    }
}

impl<'a> UsableIndex<'a> {
    pub(super) fn new(table: TableId, index: &'a Index, terms: Terms<'_>) -> Self {
        let term = |(number, key): (usize, &IndexKey)| match key {
            IndexKey::Column(id, _) => terms.table.position(*id).map(Term::Column),
            IndexKey::Expression(_) => {
                terms.expressions.positions.get(&(index.id, number)).copied().map(Term::Expression)
            }
        };
        Self { table, index, keys: index.keys.iter().enumerate().map_while(term).collect() }
    }

    /// Returns the worst fit among some regions.
    pub(super) fn fit(&self, regions: &[Region]) -> Fit {
        regions.iter().map(|region| self.fit_of(region, regions.len())).min().unwrap_or_default()
    }

    /// The regions of a constraint share the limit of ranges evenly.
    pub(super) fn fit_of(&self, region: &Region, region_count: usize) -> Fit {
        let mut fit = Fit { is_partial: self.index.predicate.is_some(), ..Fit::default() };
        let (mut within_limit, mut count, mut has_null) = (fit, 1_usize, false);
        let share = KEYS_MAX / region_count;
        for values in self.keys.iter().map_while(|term| region.values(*term)) {
            count = count.saturating_mul(values.ranges.len().max(1));
            has_null |= values.has_null();
            fit.equal += usize::from(values.breadth == Breadth::Points);
            fit.has_range = values.breadth == Breadth::Ranges;
            if count <= share.min(RANGES_MAX) {
                within_limit = fit;
            }
            if values.breadth != Breadth::Points {
                break;
            }
        }
        fit.is_unique = self.index.is_unique() && fit.equal == self.index.keys.len() && !has_null;
        if fit.is_unique && count <= share { fit } else { within_limit }
    }

    /// Returns the entries of some regions, in order.
    pub(super) fn ranges(&self, regions: &[Region]) -> Vec<KeyRange> {
        let (whole, mut all) =
            (KeyRange::prefix(&space_prefix(self.table, self.index.space)), Vec::new());
        for region in regions.iter().filter(|region| !region.is_empty()) {
            let keys = &self.keys[..self.fit_of(region, regions.len()).key_count()];
            let mut ranges = vec![whole.clone()];
            // Each round multiplies the prefixes so far with the values of the next key.
            for values in keys.iter().filter_map(|term| region.values(*term)) {
                let longer = ranges.iter().flat_map(|prefix| {
                    values.ranges.iter().map(move |range| behind(&prefix.start, range))
                });
                ranges = longer.collect();
            }
            all.append(&mut ranges);
        }
        merge_overlaps(all)
    }
}
