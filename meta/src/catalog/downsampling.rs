//! What outlives the TTL: the steps of DOWNSAMPLE, the window sets of views with a `ttl`, and the fate of old buckets.
//!
//! Invariant: a downsampled bucket never loses states that the present settings can still use.

use std::fmt;

use model::time::{DAY_NS, SECOND_NS};
use model::time::{Span, exact_span, parse_span};
use model::windows::{KeptStates, WindowSet, WindowWishes, window_of};
use model::{DatabaseId, TableId, TableSchema, TimeRange};
use serde::{Deserialize, Serialize};

use crate::catalog::{Bucket, Catalog, Change, Database, Entity};
use crate::command::Formats;

/// The most steps of a database.
const TIERS_MAX: usize = 4;

/// One step of DOWNSAMPLE.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tier {
    /// The length of its windows.
    pub step_ns: i64,
    /// The age up to which they are kept.
    pub keep: Span,
}

/// The steps of a database, finest first. Each is a multiple of the one before, and is kept longer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downsample([Option<Tier>; TIERS_MAX]);

/// A kind of window states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum States {
    /// Those of every series and field, in windows of this length.
    Step(i64),
    /// Those of a window set.
    Set(TableId, WindowSet),
}

/// The kinds of states in which the same rows are stored as state rows. A query reads one of them.
// FORMAT: docs/formats/state_rows.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateLayers {
    /// The step of the states of each series.
    pub step_ns: Option<i64>,
    /// The window sets that cannot be made of those.
    pub sets: Vec<WindowSet>,
    /// Whether the rows were dropped within the TTL, so that a program may load them again.
    pub may_return: bool,
}

/// States that outlive their rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retained {
    /// Which.
    pub states: States,
    /// Up to which age.
    pub keep: Span,
}

/// What is due for a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// Only these states remain.
    Thin(KeptStates),
    /// Nothing remains.
    Drop,
}

impl Downsample {
    /// Reads `'5m:1y, 1h:10y'`, or `'off'`.
    ///
    /// # Errors
    /// Says what is wrong with the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.trim().eq_ignore_ascii_case("off") {
            return Ok(Self::default());
        }
        let mut tiers = text.split(',').map(Tier::parse).collect::<Result<Vec<_>, _>>()?;
        if tiers.len() > TIERS_MAX {
            return Err(format!("DOWNSAMPLE has more than {TIERS_MAX} steps"));
        }
        tiers.sort_by_key(|tier| tier.step_ns);
        for (finer, coarser) in tiers.iter().zip(&tiers[1..]) {
            let [fine, coarse] = [finer, coarser].map(|tier| exact_span(Span::Ns(tier.step_ns)));
            if finer.step_ns == coarser.step_ns {
                return Err(format!("DOWNSAMPLE names the step {fine} twice"));
            }
            if coarser.step_ns % finer.step_ns != 0 {
                return Err(format!("DOWNSAMPLE step {coarse} is not a multiple of {fine}"));
            }
            if coarser.keep <= finer.keep {
                return Err(format!("DOWNSAMPLE step {coarse} must be kept longer than {fine}"));
            }
        }
        Ok(Self(std::array::from_fn(|at| tiers.get(at).copied())))
    }

    /// Returns whether there are no steps.
    pub fn is_off(&self) -> bool {
        self.0[0].is_none()
    }

    /// Returns the steps, finest first.
    pub fn tiers(&self) -> impl Iterator<Item = Tier> {
        self.0.into_iter().flatten()
    }

    /// Returns the age up to which the coarsest step is kept.
    pub fn longest(&self) -> Option<Span> {
        self.tiers().last().map(|tier| tier.keep)
    }
}

impl fmt::Display for Downsample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |tier: Tier| {
            format!("{}:{}", exact_span(Span::Ns(tier.step_ns)), exact_span(tier.keep))
        };
        let tiers: Vec<String> = self.tiers().map(text).collect();
        if tiers.is_empty() { f.write_str("off") } else { f.write_str(&tiers.join(", ")) }
    }
}

impl Tier {
    fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let Some((step, keep)) = text.split_once(':') else {
            return Err(format!(
                "invalid DOWNSAMPLE step \"{text}\": write STEP:AGE as in '5m:1y, 1h:10y', or 'off'"
            ));
        };
        let (step_ns, keep) = match (parse_span(step)?, parse_span(keep)?) {
            (Span::Ns(ns), keep) if ns % SECOND_NS == 0 && DAY_NS % ns == 0 => (ns, keep),
            _ => {
                let step = step.trim();
                return Err(format!(
                    "DOWNSAMPLE step {step} must be whole seconds and divide a day"
                ));
            }
        };
        if keep < Span::Ns(step_ns) {
            return Err(format!("DOWNSAMPLE step \"{text}\" is kept for less than its length"));
        }
        Ok(Self { step_ns, keep })
    }
}

impl States {
    /// Returns all that a downsampled bucket has.
    pub fn all_of(kept: &KeptStates) -> Vec<Self> {
        let sets = kept.sets.iter().map(|(table, set)| Self::Set(*table, set.clone()));
        kept.steps_ns.iter().copied().map(Self::Step).chain(sets).collect()
    }

    /// Returns the length of the windows.
    pub fn step_ns(&self) -> i64 {
        match self {
            Self::Step(step_ns) => *step_ns,
            Self::Set(_, set) => set.step_ns,
        }
    }

    /// Returns whether they hold anything of a table.
    pub fn are_of(&self, table: TableId) -> bool {
        !matches!(self, Self::Set(other, _) if *other != table)
    }

    /// Returns whether other states can be computed from these.
    pub fn cover(&self, other: &Self) -> bool {
        let has_parts = match (self, other) {
            (Self::Step(_), Self::Step(_)) => true,
            (Self::Step(_), Self::Set(_, wanted)) => wanted.sketches.is_empty(),
            (Self::Set(..), Self::Step(_)) => false,
            (Self::Set(table, set), Self::Set(of, wanted)) => {
                table == of
                    && wanted.tags.iter().all(|tag| set.tags.contains(tag))
                    && wanted.fields.iter().all(|field| set.fields.contains(field))
                    && wanted.sketches.iter().all(|sketch| set.sketches.contains(sketch))
            }
        };
        has_parts && other.step_ns() % self.step_ns() == 0
    }

    /// Returns what these have of a window set with further fields or sketches, if they have any of its fields.
    pub fn part_of(&self, other: &Self) -> Option<WindowSet> {
        let (Self::Set(_, set), Self::Set(table, wanted)) = (self, other) else { return None };
        let mut part = wanted.clone();
        part.fields.retain(|field| set.fields.contains(field));
        part.sketches.retain(|sketch| set.sketches.contains(sketch));
        (!part.fields.is_empty() && self.cover(&Self::Set(*table, part.clone()))).then_some(part)
    }

    /// Returns what a downsampled bucket must keep of the states it has, where these are wanted.
    fn best_of(self, there: &[Self]) -> Option<Self> {
        let steps = there.iter().filter(|one| matches!(one, Self::Step(_)));
        let covering = there.iter().filter(|one| one.cover(&self));
        match (&self, covering.max_by_key(|one| (matches!(one, Self::Set(..)), one.step_ns()))) {
            (Self::Step(_), Some(_)) => Some(self),
            // More detail is wanted than is left: that is no reason to lose the rest.
            (Self::Step(_), None) => steps.min_by_key(|one| one.step_ns()).cloned(),
            (Self::Set(..), _) if there.contains(&self) => Some(self),
            (Self::Set(..), covering) => covering.cloned(),
        }
    }
}

impl StateLayers {
    /// Returns the fewest layers from which some states of a table can be computed, if it has any.
    pub fn covering(table: TableId, states: &[States]) -> Option<Self> {
        let steps = states.iter().filter(|one| matches!(one, States::Step(_)));
        let mut layers = Self { step_ns: steps.map(States::step_ns).min(), ..Self::default() };
        for wanted in states {
            if let States::Set(of, set) = wanted
                && *of == table
                && !layers.states(table).iter().any(|known| known.cover(wanted))
            {
                layers.sets.push(set.clone());
            }
        }
        (layers != Self::default()).then_some(layers)
    }

    /// Returns each layer, in the order in which queries try them.
    pub fn states(&self, table: TableId) -> Vec<States> {
        let sets = self.sets.iter().map(|set| States::Set(table, set.clone()));
        self.step_ns.map(States::Step).into_iter().chain(sets).collect()
    }
}

impl Retained {
    /// Returns the earliest time that is kept at `now`, rounded down to a multiple of `unit_ns`.
    pub fn oldest(&self, now: i64, unit_ns: i64) -> i64 {
        let Span::Ns(keep) = self.keep else { return i64::MIN };
        let oldest = now.saturating_sub(keep);
        oldest.saturating_sub(oldest.rem_euclid(unit_ns))
    }
}

impl Catalog {
    /// Returns the states that compaction writes for a table; `None` if the table is unknown.
    pub fn window_wishes(&self, table: TableId) -> Option<WindowWishes> {
        if self.database_by_id(self.table_by_id(table)?.database)?.options.windows_off {
            return Some(WindowWishes::default());
        }
        let mut sets: Vec<WindowSet> = Vec::new();
        for (_, set) in self.views_with_sets(table).filter_map(|view| view.window_set()) {
            if !sets.contains(set) {
                sets.push(set.clone());
            }
        }
        Some(WindowWishes { automatic: true, steps_ns: Vec::new(), sets })
    }

    /// Returns the states that outlive the rows of a database.
    pub fn retained(&self, database: DatabaseId) -> Vec<Retained> {
        let Some(found) = self.database_by_id(database) else { return Vec::new() };
        let steps = found.options.downsample.tiers();
        let steps =
            steps.map(|tier| Retained { states: States::Step(tier.step_ns), keep: tier.keep });
        let sets = self.views_with_sets_in(database).filter_map(|view| {
            let keep = view.materialized.as_ref()?.ttl?;
            let (table, set) = view.window_set()?;
            Some(Retained { states: States::Set(*table, set.clone()), keep })
        });
        steps.chain(sets).collect()
    }

    /// Returns the layers that a table keeps at `now` of expired rows up to a time.
    pub fn layers_for(&self, table: &TableSchema, last_ns: i64, now: i64) -> Option<StateLayers> {
        let retained = self.retained(table.database).into_iter();
        let wanted =
            retained.filter(|one| last_ns >= one.oldest(now, DAY_NS)).map(|one| one.states);
        StateLayers::covering(table.id, &wanted.collect::<Vec<_>>())
    }

    /// Returns the earliest time of which a table keeps rows or states at `now`.
    pub fn history_start(&self, table: &TableSchema, now: i64) -> i64 {
        let of_rows =
            self.database_by_id(table.database).map_or(i64::MIN, |one| one.ttl_start(now));
        let retained =
            self.retained(table.database).into_iter().filter(|one| one.states.are_of(table.id));
        retained.map(|one| one.oldest(now, one.states.step_ns())).fold(of_rows, i64::min)
    }

    /// Returns a catalog that also shows some tables which are not stored.
    #[must_use]
    pub fn showing(&self, tables: Vec<TableSchema>) -> Self {
        let mut shown = self.clone();
        for table in tables {
            shown.absorb(&Change::Put(Box::new(Entity::Table(table))));
        }
        shown
    }

    /// Returns whether a database has a downsampled bucket.
    pub fn has_thin_buckets(&self, database: DatabaseId) -> bool {
        let ends = self.bucket_ends.range((database, i64::MIN)..=(database, i64::MAX));
        ends.filter_map(|(_, id)| self.buckets.get(id)).any(|bucket| bucket.thin.is_some())
    }

    /// Returns the first time from `now` on at which [`Self::expiry`] may find something due in a
    /// database, unless the catalog changes. Change both together.
    pub fn next_expiry(&self, database: &Database, now: i64) -> Option<i64> {
        let passes = |last: i64, age: Span| match age {
            Span::Ns(age_ns) => Some(last.saturating_add(age_ns).saturating_add(1)),
            Span::Infinite => None,
        };
        let (first_kept, retained) = (database.ttl_start(now), self.retained(database.id));
        let mut kept = self.bucket_ends(database.id, TimeRange { min: first_kept, max: i64::MAX });
        let mut next = kept.next().and_then(|last| passes(last, database.options.ttl));
        for bucket in self.buckets(database.id, TimeRange { min: i64::MIN, max: first_kept }) {
            if self.expiry(&bucket, now).is_some() {
                return Some(now);
            }
            let last = window_of(bucket.times.max, DAY_NS).max;
            let ends = retained.iter().filter_map(|one| passes(last, one.keep));
            next = ends.filter(|end| *end > now).chain(next).min();
        }
        next
    }

    /// Returns what is due for a bucket at `now`; `None` if it stays as it is.
    pub fn expiry(&self, bucket: &Bucket, now: i64) -> Option<Expiry> {
        let first_kept = self.database_by_id(bucket.database)?.ttl_start(now);
        if bucket.holds_tables() || bucket.times.max >= first_kept {
            return None;
        }
        // Queries round the oldest time down to a step, and every step divides a day.
        let retained = self.retained(bucket.database).into_iter();
        let wanted = retained.filter(|one| bucket.times.max >= one.oldest(now, DAY_NS));
        let there = bucket.thin.as_ref().map(States::all_of);
        let keeps_parts = self.uses_formats(Formats::PARTIAL_SETS);
        let states = wanted.flat_map(|Retained { states, .. }| {
            let Some(there) = &there else { return vec![states] };
            // A view that got a further field keeps the history of its other fields.
            let parts = there.iter().filter(|one| keeps_parts && one.part_of(&states).is_some());
            states
                .clone()
                .best_of(there)
                .map_or_else(|| parts.cloned().collect(), |best| vec![best])
        });
        let mut kept = KeptStates { times: bucket.times, steps_ns: Vec::new(), sets: Vec::new() };
        let mut unique = Vec::new();
        for one in states {
            if !unique.contains(&one) {
                unique.push(one);
            }
        }
        if unique.is_empty() {
            return Some(Expiry::Drop);
        }
        let is_same = |there: Vec<States>| {
            there.len() == unique.len() && there.iter().all(|one| unique.contains(one))
        };
        if bucket.ending.is_some() || there.is_some_and(is_same) {
            return None;
        }
        for one in unique {
            match one {
                States::Step(step_ns) => kept.steps_ns.push(step_ns),
                States::Set(table, set) => kept.sets.push((table, set)),
            }
        }
        kept.steps_ns.sort_unstable();
        Some(Expiry::Thin(kept))
    }
}
