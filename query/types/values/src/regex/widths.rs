//! Finds the patterns whose groups the library divides as PostgreSQL does.
//!
//! The library takes the first way that matches. PostgreSQL takes the longest match, and gives each
//! part of it in turn as much as it can. If each part tries its longer ways first, both divide the
//! same match alike. Whether the library's match is the longest one still depends on the string.

use super::tree::{Edge, Node};

/// The fewest and the most characters that a node matches.
#[derive(Clone, Copy)]
pub(super) struct Widths {
    pub(super) min: usize,
    max: usize,
}

impl Widths {
    const EMPTY: Self = Self { min: 0, max: 0 };

    fn is_fixed(self) -> bool {
        self.min == self.max
    }
}

/// Returns whether each part of a pattern tries its longer ways first.
pub(super) fn divides_alike(root: &Node) -> bool {
    match root {
        Node::Sequence(parts) => parts.iter().all(|part| descending(part).is_some()),
        other => descending(other).is_some(),
    }
}

/// Returns the widths of a node that tries longer ways first, and whose width decides its groups.
pub(super) fn descending(node: &Node) -> Option<Widths> {
    match node {
        Node::Character(_) => Some(Widths { min: 1, max: 1 }),
        Node::Edge(Edge::TextStart | Edge::TextEnd | Edge::LineStart | Edge::LineEnd) => {
            Some(Widths::EMPTY)
        }
        // The library has other letters in its words.
        Node::Edge(_) | Node::Look { .. } | Node::BackReference(..) => None,
        Node::Group(_, inner) => descending(inner),
        Node::Sequence(parts) => of_sequence(parts),
        Node::Alternatives(_) if node.any(&mut |part| matches!(part, Node::Group(..))) => None,
        Node::Alternatives(branches) => {
            let (first, rest) = branches.split_first()?;
            rest.iter().try_fold(descending(first)?, |all, branch| {
                let next = descending(branch).filter(|next| next.max <= all.min)?;
                Some(Widths { min: next.min, ..all })
            })
        }
        Node::Repeat(_, counts) if counts.is_lazy == Some(true) || counts.max == 0 => None,
        Node::Repeat(inner, counts) => {
            let round = descending(inner)
                .filter(|round| round.min > 0 && (round.is_fixed() || counts.max == 1))?;
            Some(Widths {
                min: round.min.checked_mul(counts.min)?,
                max: round.max.saturating_mul(counts.max),
            })
        }
    }
}

/// After a part that has a choice, all parts must have fixed widths.
fn of_sequence(parts: &[Node]) -> Option<Widths> {
    let (mut all, mut has_choice) = (Widths::EMPTY, false);
    for (at, part) in parts.iter().enumerate() {
        let next = descending(part).filter(|next| !has_choice || next.is_fixed())?;
        has_choice |= !next.is_fixed() && !is_delimited(&parts[at..]);
        all = Widths { min: all.min.checked_add(next.min)?, max: all.max.saturating_add(next.max) };
    }
    Some(all)
}

/// Returns whether the second part decides where the first one ends, as in `[^/]+/`.
fn is_delimited(parts: &[Node]) -> bool {
    let [Node::Repeat(inner, _), Node::Character(next), ..] = parts else { return false };
    matches!(&**inner, Node::Character(class) if next.only.is_some_and(|one| !class.contains(one)))
}
