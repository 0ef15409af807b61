//! Matches a tree by the rules of section 9.7.3.5 of PostgreSQL's manual.
//!
//! First it finds all places where a match may end, and takes the preferred one. Then it divides the match among the
//! groups, the earlier ones first. Only a back reference can make a division fail.

use std::cell::Cell;
use std::collections::{BTreeSet, HashSet};
use std::ops::Range;

use super::Groups;
use super::tree::{Counts, Edge, Node, Tree};
use crate::error::{Error, Result};

/// Offsets in the text, ascending and distinct.
type Places = Vec<usize>;

/// How a node is followed through the text.
#[derive(Clone, Copy)]
struct Course {
    is_forward: bool,
    /// The offset at which it stops.
    limit: usize,
    /// Whether it stands for a back reference, for which edges and look-around always hold.
    is_copy: bool,
}

impl Course {
    fn up_to(limit: usize) -> Self {
        Self { is_forward: true, limit, is_copy: false }
    }

    fn back_to(limit: usize) -> Self {
        Self { is_forward: false, limit, is_copy: false }
    }
}

pub(super) struct Search<'a> {
    pub(super) tree: &'a Tree,
    pub(super) text: &'a str,
    pub(super) steps_left: &'a Cell<usize>,
}

fn ordered(mut places: Places) -> Places {
    places.sort_unstable();
    places.dedup();
    places
}

/// Puts the preferred place first.
fn by_preference(mut places: Places, node: &Node) -> Places {
    if node.is_lazy() != Some(true) {
        places.reverse();
    }
    places
}

fn has_groups(node: &Node) -> bool {
    node.any(&mut |node| matches!(node, Node::Group(..) | Node::BackReference(..)))
}

fn clear(node: &Node, groups: &mut Groups) {
    node.any(&mut |node| {
        if let Node::Group(number, _) = node {
            groups[*number] = None;
        }
        false
    });
}

impl Search<'_> {
    /// Returns the match that begins at the start of a range, and ends within it.
    pub(super) fn within(&self, range: Range<usize>) -> Result<Option<Groups>> {
        let root = &self.tree.root;
        for end in
            by_preference(self.ends(root, vec![range.start], Course::up_to(range.end))?, root)
        {
            let mut groups = vec![None; self.tree.group_count + 1];
            groups[0] = Some(range.start..end);
            if self.divide(root, range.start..end, &mut groups)? {
                return Ok(Some(groups));
            }
        }
        Ok(None)
    }

    /// Returns whether a match is the longest of those with its start.
    pub(super) fn is_longest(&self, found: &Range<usize>) -> Result<bool> {
        let rest = found.start..self.text.len();
        Ok(*found == rest || self.ends_within(&self.tree.root, &rest)?.last() == Some(&found.end))
    }

    /// Returns the first match that begins at one of some places.
    pub(super) fn first(&self, starts: &[usize]) -> Result<Option<Groups>> {
        for (tried, &start) in starts.iter().enumerate() {
            if let Some(groups) = self.within(start..self.text.len())? {
                return Ok((start < self.text.len() || self.tries_end(&starts[..tried])?)
                    .then_some(groups));
            }
        }
        Ok(None)
    }

    /// Returns where matches may begin, by one pass from the end of the text.
    pub(super) fn starts(&self) -> Result<Places> {
        let all = self.text.char_indices().map(|(at, _)| at).chain([self.text.len()]);
        // Look-around is left to `within`: here it would be tested at each place.
        self.ends(&self.tree.root, all.collect(), Course { is_copy: true, ..Course::back_to(0) })
    }

    /// Returns whether PostgreSQL tries a pattern at the very end of the text, after all `failed` starts.
    ///
    /// With back references it searches in rounds. Each finds the first place where a match may end, and tries the starts
    /// up to there. The next round begins one character later, unless that is the end.
    fn tries_end(&self, failed: &[usize]) -> Result<bool> {
        let root = &self.tree.root;
        if !root.any(&mut |node| matches!(node, Node::BackReference(..))) {
            return Ok(true);
        }
        let mut round_end: Option<usize> = None;
        for &start in failed {
            if let Some(&end) = self.ends_within(root, &(start..self.text.len()))?.first() {
                round_end =
                    Some(round_end.filter(|open| start <= *open).map_or(end, |open| open.min(end)));
            }
        }
        Ok(round_end.is_none_or(|end| self.text[end..].chars().count() != 1))
    }

    fn charge(&self, steps: usize) -> Result<()> {
        crate::token::check()?;
        let left = self.steps_left.get().checked_sub(steps);
        self.steps_left.set(left.ok_or_else(|| {
            Error::new("54000", "a regular expression takes too many steps")
                .hint("anchor it, or use fewer back references and look-arounds")
        })?);
        Ok(())
    }

    fn ends(&self, node: &Node, mut places: Places, course: Course) -> Result<Places> {
        if places.is_empty() {
            return Ok(places);
        }
        self.charge(places.len())?;
        match node {
            Node::Character(class) => {
                places.retain_mut(|at| self.advance(at, course).is_some_and(|c| class.contains(c)))
            }
            Node::Edge(_) | Node::Look { .. } if course.is_copy => {}
            Node::Edge(edge) => places.retain(|at| self.is_at(*edge, *at)),
            Node::Look { is_ahead, is_negated, inner } => {
                let course =
                    if *is_ahead { Course::up_to(self.text.len()) } else { Course::back_to(0) };
                for at in std::mem::take(&mut places) {
                    if self.ends(inner, vec![at], course)?.is_empty() == *is_negated {
                        places.push(at);
                    }
                }
            }
            Node::Group(_, inner) => return self.ends(inner, places, course),
            Node::BackReference(_, inner) => {
                return self.ends(inner, places, Course { is_copy: true, ..course });
            }
            Node::Sequence(parts) => {
                let next = |places, part| self.ends(part, places, course);
                return if course.is_forward {
                    parts.iter().try_fold(places, next)
                } else {
                    parts.iter().try_rfold(places, next)
                };
            }
            Node::Alternatives(branches) => {
                let add = |mut all: Places, branch| {
                    all.extend(self.ends(branch, places.clone(), course)?);
                    Ok(ordered(all))
                };
                return branches.iter().try_fold(Vec::new(), add);
            }
            Node::Repeat(inner, counts) => return self.repeated(inner, *counts, places, course),
        }
        Ok(places)
    }

    fn repeated(
        &self,
        inner: &Node,
        counts: Counts,
        mut places: Places,
        course: Course,
    ) -> Result<Places> {
        for _ in 0..counts.min {
            places = self.ends(inner, places, course)?;
        }
        if let (Node::Character(class), usize::MAX) = (inner, counts.max) {
            let mut all = Vec::new();
            for mut at in places.iter().copied() {
                all.push(at);
                // A run that reaches another start goes on from there.
                while self.advance(&mut at, course).is_some_and(|c| class.contains(c))
                    && places.binary_search(&at).is_err()
                {
                    all.push(at);
                }
            }
            return self.charge(all.len()).map(|()| ordered(all));
        }
        let mut all: BTreeSet<usize> = places.iter().copied().collect();
        for _ in counts.min..counts.max {
            places = self.ends(inner, places, course)?;
            places.retain(|at| all.insert(*at));
            if places.is_empty() {
                break;
            }
        }
        Ok(all.into_iter().collect())
    }

    /// Passes over one character, and returns it.
    fn advance(&self, at: &mut usize, course: Course) -> Option<char> {
        match course.is_forward {
            true => self.text[*at..course.limit].chars().next().inspect(|c| *at += c.len_utf8()),
            false => {
                self.text[course.limit..*at].chars().next_back().inspect(|c| *at -= c.len_utf8())
            }
        }
    }

    fn is_at(&self, edge: Edge, at: usize) -> bool {
        let (before, after) = (self.text[..at].chars().next_back(), self.text[at..].chars().next());
        let is_word = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
        match edge {
            Edge::TextStart => before.is_none(),
            Edge::TextEnd => after.is_none(),
            Edge::LineStart => matches!(before, None | Some('\n')),
            Edge::LineEnd => matches!(after, None | Some('\n')),
            Edge::WordStart => !is_word(before) && is_word(after),
            Edge::WordEnd => is_word(before) && !is_word(after),
            Edge::Word => is_word(before) != is_word(after),
            Edge::NoWord => is_word(before) == is_word(after),
        }
    }

    fn ends_within(&self, node: &Node, range: &Range<usize>) -> Result<Places> {
        self.ends(node, vec![range.start], Course::up_to(range.end))
    }

    /// Sets the groups of a node that spans a range, and returns whether its back references hold.
    fn divide(&self, node: &Node, range: Range<usize>, groups: &mut Groups) -> Result<bool> {
        self.charge(1)?;
        clear(node, groups);
        match node {
            Node::Group(number, inner) => {
                groups[*number] = Some(range.clone());
                self.divide(inner, range, groups)
            }
            Node::BackReference(number, _) => {
                let fold = |c: char| {
                    c.to_lowercase().next().filter(|_| self.tree.ignores_case).unwrap_or(c)
                };
                let letters = |range: Range<usize>| self.text[range].chars().map(fold);
                Ok(groups[*number].clone().is_some_and(|group| letters(group).eq(letters(range))))
            }
            Node::Sequence(parts) => self.divide_sequence(parts, range, groups),
            Node::Alternatives(branches) if has_groups(node) => {
                for branch in branches {
                    if self.ends_within(branch, &range)?.last() == Some(&range.end)
                        && self.divide(branch, range.clone(), groups)?
                    {
                        return Ok(true);
                    }
                    clear(branch, groups);
                }
                Ok(false)
            }
            Node::Repeat(inner, counts) if counts.max > 0 && has_groups(inner) => {
                if counts.min == 0 || inner.any(&mut |node| matches!(node, Node::BackReference(..)))
                {
                    return self.divide_rounds(inner, *counts, range, groups);
                }
                // Only the last round sets the groups, and those before it choose first.
                let before = Counts { min: counts.min - 1, max: counts.max - 1, ..*counts };
                let mut middles =
                    self.repeated(inner, before, vec![range.start], Course::up_to(range.end))?;
                let starts = self.ends(inner, vec![range.end], Course::back_to(range.start))?;
                middles.retain(|at| starts.binary_search(at).is_ok());
                by_preference(middles, node)
                    .first()
                    .map_or(Ok(false), |at| self.divide(inner, *at..range.end, groups))
            }
            _ => Ok(true),
        }
    }

    fn divide_sequence(
        &self,
        parts: &[Node],
        range: Range<usize>,
        groups: &mut Groups,
    ) -> Result<bool> {
        let ([first, rest @ ..], true) = (parts, parts.iter().any(has_groups)) else {
            return Ok(true);
        };
        let mut middles = self.ends_within(first, &range)?;
        if middles.len() > 1 {
            let starts = rest.iter().try_rfold(vec![range.end], |places, part| {
                self.ends(part, places, Course::back_to(range.start))
            })?;
            middles.retain(|at| starts.binary_search(at).is_ok());
        }
        for middle in by_preference(middles, first) {
            if self.divide(first, range.start..middle, groups)?
                && self.divide_sequence(rest, middle..range.end, groups)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Divides a range into the rounds of a repetition, depth first.
    fn divide_rounds(
        &self,
        inner: &Node,
        counts: Counts,
        range: Range<usize>,
        groups: &mut Groups,
    ) -> Result<bool> {
        let may_skip = range.is_empty() && counts.min == 0;
        if may_skip && inner.is_lazy() == Some(true) {
            return Ok(true);
        }
        let (mut pending, mut seen) = (vec![(0, range.start..range.start)], HashSet::new());
        while let Some((count, round)) = pending.pop() {
            if count > 0 && !self.divide(inner, round.clone(), groups)? {
                continue;
            }
            let (at, needs_more) = (round.end, count < counts.min.max(1));
            if at == range.end && !needs_more {
                return Ok(true);
            }
            let state = if counts.max == usize::MAX { count.min(counts.min) } else { count };
            if count < counts.max && seen.insert((state, at)) {
                let ends = by_preference(self.ends_within(inner, &(at..range.end))?, inner)
                    .into_iter()
                    .rev();
                pending.extend(
                    ends.filter(|end| *end > at || needs_more).map(|end| (count + 1, at..end)),
                );
            }
        }
        clear(inner, groups);
        Ok(may_skip)
    }
}
