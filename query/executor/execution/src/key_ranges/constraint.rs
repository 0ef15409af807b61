//! What the filters of a scan say of the table's terms, in disjunctive normal form.
//!
//! `(device, at) > (3, 50) AND kind IN ('a', 'b')` becomes two regions:
//!
//! ```text
//! device > 3            kind in {a, b}
//! device = 3  at > 50   kind in {a, b}
//! ```
//!
//! Invariant: each row that passes the filters lies in a region.

use std::collections::BTreeMap;

use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

use crate::key_ranges::value_set::ValueSet;

/// If AND would make more regions, its side with fewer is replaced by one region around them.
const PRODUCT_MAX: usize = 256;

/// A column of a table, or an expression that it has an index of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Term {
    /// By its position in the table.
    Column(usize),
    /// By its position among those expressions.
    Expression(usize),
}

/// The values that a comparison leaves to a term.
#[derive(Debug)]
pub struct Restriction {
    /// What is compared.
    pub term: Term,
    /// All values for which the comparison is true, and perhaps others.
    pub values: ValueSet,
    /// Whether the comparison is true for all of them.
    pub is_exact: bool,
}

/// A table that finds its terms in the conditions of a query.
pub trait TermSource: Copy {
    /// Reads a condition without AND and OR.
    fn restriction(self, condition: &Expr) -> Option<Restriction>;
}

/// The rows in which each of some terms has a value of its set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Region(Vec<(Term, ValueSet)>);

/// The rows of any of its regions. It has at least one, which may be empty.
#[derive(Debug)]
pub struct Constraint {
    /// They may overlap.
    pub regions: Vec<Region>,
}

impl Region {
    /// Returns the smallest region that includes some others; all rows if there are none.
    pub fn hull<'a>(regions: impl Iterator<Item = &'a Self> + Clone) -> Self {
        let in_all = |(term, _): &(Term, ValueSet)| {
            let sets = regions.clone().map(|region| region.values(*term));
            let mut sets = sets.collect::<Option<Vec<_>>>()?;
            // The regions of a product share long lists.
            sets.dedup_by_key(|values| (values.ranges.as_ptr(), values.breadth));
            Some((*term, if let [only] = sets[..] { only.clone() } else { ValueSet::union(sets) }))
        };
        Self(regions.clone().take(1).flat_map(Self::sets).filter_map(in_all).collect())
    }

    /// Returns the wider region that restricts only some of the terms.
    #[must_use]
    pub fn filtered(&self, keeps: impl Fn(Term, &ValueSet) -> bool) -> Self {
        Self(self.0.iter().filter(|(term, values)| keeps(*term, values)).cloned().collect())
    }

    /// Returns the values of a term; `None` if it may have any.
    pub fn values(&self, term: Term) -> Option<&ValueSet> {
        self.0.iter().find(|(own, _)| *own == term).map(|(_, values)| values)
    }

    /// Returns the terms that it restricts.
    pub fn sets(&self) -> &[(Term, ValueSet)] {
        &self.0
    }

    /// Returns whether no row can lie in it.
    pub fn is_empty(&self) -> bool {
        self.0.iter().any(|(_, values)| values.ranges.is_empty())
    }

    fn intersect(&mut self, other: &Self) {
        for (term, values) in &other.0 {
            match self.0.iter_mut().find(|(own, _)| own == term) {
                Some((_, own)) => *own = own.intersect(values),
                None => self.0.push((*term, values.clone())),
            }
        }
    }
}

impl Constraint {
    /// Derives the constraint of filters that must all be true.
    pub fn derive<'e>(terms: impl TermSource, filters: impl IntoIterator<Item = &'e Expr>) -> Self {
        let derive_one = |condition: &Expr| match condition {
            Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => {
                Self::derive(terms, split_conjunction(condition))
            }
            Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => {
                let branches = split_binary(condition, Operator::Or).into_iter();
                Self::union(branches.flat_map(|one| Self::derive(terms, [one]).regions).collect())
            }
            _ => {
                let set = terms.restriction(condition).map(|found| (found.term, found.values));
                Self { regions: vec![Region(Vec::from_iter(set))] }
            }
        };
        filters.into_iter().map(derive_one).reduce(Self::intersect).unwrap_or_else(Self::all_rows)
    }

    fn all_rows() -> Self {
        Self { regions: vec![Region::default()] }
    }

    /// Joins the regions that restrict one and the same term, so `a = 1 OR a = 2` is one.
    fn union(mut regions: Vec<Region>) -> Self {
        if regions.iter().any(|region| region.0.is_empty()) {
            return Self::all_rows();
        }
        let mut by_term: BTreeMap<Term, Vec<ValueSet>> = BTreeMap::new();
        let singles = regions.extract_if(.., |region| region.0.len() == 1);
        for (term, values) in singles.flat_map(|region| region.0) {
            by_term.entry(term).or_default().push(values);
        }
        let joined =
            by_term.iter().map(|(term, sets)| Region(vec![(*term, ValueSet::union(sets))]));
        regions.extend(joined);
        Self { regions }
    }

    fn intersect(self, other: Self) -> Self {
        let (mut fewer, more) =
            if self.regions.len() <= other.regions.len() { (self, other) } else { (other, self) };
        if fewer.regions.len() * more.regions.len() > PRODUCT_MAX {
            fewer.regions = vec![fewer.hull()];
        }
        let mut regions = Vec::new();
        let copies = std::iter::repeat_n(more.regions, fewer.regions.len());
        for (mut copy, bounds) in copies.zip(&fewer.regions) {
            copy.iter_mut().for_each(|region| region.intersect(bounds));
            regions.append(&mut copy);
        }
        Self { regions }
    }

    /// Returns the smallest region that includes all.
    pub fn hull(&self) -> Region {
        Region::hull(self.regions.iter())
    }

    /// Returns whether a condition without AND is known to be true for all its rows.
    pub fn implies(&self, terms: impl TermSource, condition: &Expr) -> bool {
        let branches = split_binary(condition, Operator::Or).into_iter();
        let exact =
            branches.filter_map(|branch| terms.restriction(branch)).filter(|it| it.is_exact);
        let region = |Restriction { term, values, .. }| Region(vec![(term, values)]);
        let allowed = Self::union(exact.map(region).collect()).regions;
        self.regions.iter().all(|region| {
            let mut sets = allowed.iter().flat_map(Region::sets);
            sets.any(|(term, values)| region.values(*term).is_some_and(|own| own.is_within(values)))
        })
    }
}
