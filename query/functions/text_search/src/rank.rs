//! How well a document fits a query: `ts_rank` and `ts_rank_cd`.
//!
//! The constants, and where single precision rounds, are PostgreSQL's, so that ranks tie as they do there.

use std::collections::BTreeSet;

use values::error::Result;
use values::text_search::{Join, Node, Occurrence, POSITION_MAX, Query, Term, Vector};
use values::token;

use crate::matching::matches;

/// The sum of all 1 / n².
const INVERSE_SQUARES: f64 = 1.644_934_066_85;
/// What a lexeme without positions counts as.
const STRIPPED: &[Occurrence] = &[Occurrence { position: POSITION_MAX, weight: 0 }];

/// The arguments of a rank.
pub(crate) struct Ranking {
    /// What D, C, B and A are worth.
    pub(crate) weights: [f32; 4],
    pub(crate) vector: Vector,
    pub(crate) query: Query,
    /// A bit for each thing that the rank is divided by.
    pub(crate) normalization: i64,
}

impl Ranking {
    pub(crate) fn by_frequency(&self) -> Result<f64> {
        let mut terms: Vec<_> = self.query.terms().collect();
        terms.sort_by_key(|term| &term.lexeme);
        terms.dedup_by_key(|term| &term.lexeme);
        if terms.is_empty() || self.vector.0.is_empty() {
            return Ok(0.0);
        }
        let rank = match self.query.0 {
            Some(Node::Pair(_, Join::And | Join::Phrase(_), _)) if terms.len() > 1 => {
                self.nearness(&terms)?
            }
            _ => self.frequency(&terms),
        };
        let divisors = self.divisors(f64::log2, 1.0);
        let rank = divisors.fold(rank, |rank, divisor| (f64::from(rank) / divisor) as f32);
        Ok(if self.is_scaled() { rank / (rank + 1.0) } else { rank }.into())
    }

    /// Adds up the shortest runs of words that match: the cover density of Clarke, Cormack and Tudhope.
    pub(crate) fn by_covers(&self) -> Result<f64> {
        let mut words = BTreeSet::new();
        for term in self.query.terms() {
            token::check()?;
            for (lexeme, all) in self.vector.find(term) {
                words.extend(
                    all.iter().filter(|one| term.admits(one.weight)).map(|one| (*one, lexeme)),
                );
            }
        }
        let words = Vec::from_iter(words);
        let (mut rest, mut rank, mut centres) = (words.as_slice(), 0.0, Vec::new());
        while let Some(head) = self.first_match((0..rest.len()).map(|last| &rest[..=last]))? {
            let tails = (0..head.len()).rev().map(|first| &head[first..]);
            let cover = self.first_match(tails)?.unwrap_or(head);
            let steps = cover.len() - 1;
            let [first, last] = [0, steps].map(|at| cover[at].0.position);
            let others = usize::from(last - first).checked_sub(steps).unwrap_or(steps / 2);
            let inverse: f64 = cover.iter().map(|(one, _)| 1.0 / f64::from(self.worth(one))).sum();
            rank += cover.len() as f64 / inverse / (1 + others) as f64;
            centres.push(f64::from(first + last) / 2.0);
            rest = &rest[head.len() - steps..];
        }
        if centres.is_empty() {
            return Ok(0.0);
        }
        let gaps = centres.windows(2).map(|pair| pair[1] - pair[0]).filter(|gap| *gap > 0.0);
        let density: f64 = gaps.map(f64::recip).sum();
        let spread = if density > 0.0 { centres.len() as f64 / density } else { 1.0 };
        let rank = self.divisors(f64::ln, spread).fold(rank, |rank, divisor| rank / divisor);
        Ok(if self.is_scaled() { rank / (rank + 1.0) } else { rank })
    }

    fn first_match<'a>(&self, runs: impl Iterator<Item = Run<'a>>) -> Result<Option<Run<'a>>> {
        for run in runs {
            token::check()?;
            let positions = |term: &Term| {
                let own = run
                    .iter()
                    .filter(|(one, lexeme)| term.names(lexeme) && term.admits(one.weight));
                Some(own.map(|(one, _)| one.position.into()).collect())
            };
            if matches(&self.query, &positions) {
                return Ok(Some(run));
            }
        }
        Ok(None)
    }

    fn worth(&self, occurrence: &Occurrence) -> f32 {
        self.weights[usize::from(occurrence.weight)]
    }

    /// The n-th occurrence of a lexeme counts 1 / n², but its best one counts in full.
    fn frequency(&self, terms: &[&Term]) -> f32 {
        let mut rank = 0.0;
        for (_, all) in terms.iter().flat_map(|term| self.vector.find(term)) {
            let (mut sum, mut best, mut best_share) = (0.0, 0.0, 0.0);
            for (at, one) in or_stripped(all).iter().enumerate() {
                let share = self.worth(one) / (at + 1).pow(2) as f32;
                sum += share;
                if self.worth(one) > best {
                    (best, best_share) = (self.worth(one), share);
                }
            }
            rank = (f64::from(rank) + f64::from(best + sum - best_share) / INVERSE_SQUARES) as f32;
        }
        rank / terms.len() as f32
    }

    /// Each pair of occurrences of two terms counts, as independent chances do.
    fn nearness(&self, terms: &[&Term]) -> Result<f32> {
        let (mut rank, mut earlier) = (None, Vec::new());
        let either =
            |one: f32, other: f32| (1.0 - (1.0 - f64::from(one)) * (1.0 - f64::from(other))) as f32;
        for term in terms {
            for (_, own) in self.vector.find(term) {
                for &other in &earlier {
                    token::check()?;
                    rank = rank.into_iter().chain(self.chances(own, other)).reduce(either);
                }
            }
            earlier.extend(self.vector.find(term).last().map(|(_, all)| all));
        }
        Ok(rank.unwrap_or(1e-20))
    }

    fn chances(&self, own: &[Occurrence], others: &[Occurrence]) -> impl Iterator<Item = f32> {
        let pairs = or_stripped(own)
            .iter()
            .flat_map(move |one| or_stripped(others).iter().map(move |other| (one, other)));
        pairs.filter_map(move |(one, other)| {
            let nearness = match one.position.abs_diff(other.position) {
                0 if !own.is_empty() && !others.is_empty() => return None,
                0 | 101.. => 1e-30,
                near => (1.005 + 0.05 * (f64::from(near) / 1.5 - 2.0).exp()).recip() as f32,
            };
            Some((self.worth(one) * self.worth(other) * nearness).sqrt())
        })
    }

    fn divisors(&self, logarithm: fn(f64) -> f64, spread: f64) -> impl Iterator<Item = f64> {
        let length = self.vector.0.values().map(|all| all.len().max(1)).sum::<usize>() as f64;
        let distinct = self.vector.0.len() as f64;
        let all = [logarithm(length + 1.0), length, spread, distinct, (distinct + 1.0).log2()];
        (0..all.len()).filter(|bit| self.normalization & (1 << bit) != 0).map(move |bit| all[bit])
    }

    fn is_scaled(&self) -> bool {
        self.normalization & 32 != 0
    }
}

/// Words of a document that a query names, in their order.
type Run<'a> = &'a [(Occurrence, &'a str)];

fn or_stripped(all: &[Occurrence]) -> &[Occurrence] {
    if all.is_empty() { STRIPPED } else { all }
}
