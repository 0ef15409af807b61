//! Whether a query matches a document, or a part of one.

use std::collections::BTreeSet;

use values::text_search::{Join, Node, Query, Term, Vector};

/// Gives the positions of a term; `None` if it occurs, but its positions were stripped.
type Lookup<'a> = &'a dyn Fn(&Term) -> Option<BTreeSet<i32>>;

/// Where a part of a phrase matches.
#[derive(Default)]
struct Matches {
    /// The positions of its last word.
    ends: BTreeSet<i32>,
    /// Whether it matches everywhere but there.
    is_inverse: bool,
    /// The distance from its first word to its last.
    width: i32,
}

pub(crate) fn matches_vector(query: &Query, vector: &Vector) -> bool {
    matches(query, &|term| {
        let mut positions = BTreeSet::new();
        for (_, all) in vector.find(term) {
            all.first()?;
            let admitted = all.iter().filter(|one| term.admits(one.weight));
            positions.extend(admitted.map(|one| i32::from(one.position)));
        }
        Some(positions)
    })
}

pub(crate) fn matches(query: &Query, lookup: Lookup<'_>) -> bool {
    query.0.as_ref().is_some_and(|root| holds(root, lookup))
}

fn holds(node: &Node, lookup: Lookup<'_>) -> bool {
    match node {
        Node::Term(term) => lookup(term).is_none_or(|positions| !positions.is_empty()),
        Node::Not(inner) => !holds(inner, lookup),
        Node::Pair(left, Join::And, right) => holds(left, lookup) && holds(right, lookup),
        Node::Pair(left, Join::Or, right) => holds(left, lookup) || holds(right, lookup),
        Node::Pair(..) => locate(node, lookup).is_some_and(|found| !found.is_empty()),
    }
}

/// Returns `None` if the answer needs positions that were stripped.
fn locate(node: &Node, lookup: Lookup<'_>) -> Option<Matches> {
    match node {
        Node::Term(term) => Some(Matches { ends: lookup(term)?, ..Matches::default() }),
        Node::Not(inner) => {
            locate(inner, lookup).map(|own| Matches { is_inverse: !own.is_inverse, ..own })
        }
        Node::Pair(left, join, right) => {
            let (left, right) = (locate(left, lookup), locate(right, lookup));
            if *join != Join::Or && left.iter().chain(&right).any(Matches::is_empty) {
                return Some(Matches::default());
            }
            Some(left?.joined(*join, &right?))
        }
    }
}

impl Matches {
    fn is_empty(&self) -> bool {
        self.ends.is_empty() && !self.is_inverse
    }

    fn joined(&self, join: Join, right: &Self) -> Self {
        let [own, other] = [self, right].map(|side| if side.is_empty() { 0 } else { side.width });
        // The sides of `&` and `|` begin at the same word.
        let (width, right_shift) = match join {
            Join::Phrase(distance) => (own + i32::from(distance) + other, 0),
            _ => (own.max(other), own.max(other) - other),
        };
        let sides = [(self, width - own), (right, right_shift)];
        let both =
            |[one, other]: [bool; 2]| if join == Join::Or { one || other } else { one && other };
        let is_inverse = both([self.is_inverse, right.is_inverse]);
        let listed =
            sides.iter().flat_map(|(side, shift)| side.ends.iter().map(move |end| end + shift));
        let ends = listed.filter(|end| {
            both(sides.map(|(side, shift)| side.ends.contains(&(end - shift)) != side.is_inverse))
                != is_inverse
        });
        Self { ends: ends.collect(), is_inverse, width }
    }
}
