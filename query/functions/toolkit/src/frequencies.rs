//! `mcv_agg`: the most common values, by the Space-Saving algorithm of Metwally et al., 2005.
//!
//! Invariant: the true count of each value lies between its bounds.

use std::collections::BTreeMap;

use values::error::Result;

use crate::aggregate::{State, aggregate, check_same, rollup};
use crate::cells::{Cell, Row};
use crate::encoding::encode_fields;
use crate::function::Type::{Integer, Number, Record, Set, Summary, Text};
use crate::function::{Function, Parameter, Type, accessor, invalid, scalar};
use crate::states::Label;

const USUAL_SKEW: f64 = 1.1;
const CAPACITY_MIN: usize = 256;
const CAPACITY_MAX: usize = 100_000;
const MIN_FREQ: Parameter = ("min_freq", Number);
const MAX_FREQ: Parameter = ("max_freq", Number);
const OPTIONS: &str = "the count and skew of mcv_agg";

#[derive(Clone, Copy, Debug)]
struct Count {
    min: f64,
    max: f64,
}
encode_fields!(Count: min, max);

#[derive(Debug, Default)]
struct Frequencies {
    /// How many values are asked for, and how many are counted to find them.
    wanted: usize,
    capacity: usize,
    total: f64,
    /// The greatest count that a value can have which is not listed.
    unlisted: f64,
    counts: BTreeMap<Label, Count>,
}
encode_fields!(Frequencies: wanted, capacity, total, unlisted, counts);

pub(crate) fn functions() -> Vec<Function> {
    let texts = &Record(&[("value", Text), MIN_FREQ, MAX_FREQ]);
    let integers = &Record(&[("value", Integer), MIN_FREQ, MAX_FREQ]);
    let mut all = of_type("spacesavingtextaggregate", &Text, texts);
    all.extend(of_type("spacesavingbigintaggregate", &Integer, integers));
    all
}

fn of_type(kind: &'static str, ty: &'static Type, record: &'static Type) -> Vec<Function> {
    let (summary, count, value) = (("agg", Summary(kind)), ("count", Integer), ("value", *ty));
    let frequency = |name, bound: fn(Count) -> f64| {
        scalar(name, &[summary, value], Number, move |row| {
            let it: Frequencies = row.summary(0)?;
            Ok(bound(it.count_of(&Label::of(row, 1))) / it.total)
        })
    };
    vec![
        aggregate("mcv_agg", &[count, value], summary.1, |state, row| add(state, row, USUAL_SKEW)),
        aggregate("mcv_agg", &[count, ("skew", Number), value], summary.1, |state, row| {
            add(state, row, row.number(1))
        }),
        rollup::<Frequencies>("rollup", summary),
        frequency("min_frequency", |count| count.min),
        frequency("max_frequency", |count| count.max),
        scalar("topn", &[summary, ("n = NULL", Integer)], Set(ty), top),
        accessor("into_values", summary, Set(record), |it: &Frequencies| {
            Cell::of(it.ranked().into_iter().map(|(value, Count { min, max })| {
                Cell::of([Cell::from(&value), (min / it.total).into(), (max / it.total).into()])
            }))
        }),
    ]
}

fn add(state: &mut Option<Frequencies>, row: Row<'_>, skew: f64) -> Result<()> {
    let wanted = row.size(0, 1..=CAPACITY_MAX)?;
    if skew.is_nan() || skew <= 1.0 {
        return Err(row.must(1, "greater than 1"));
    }
    // By Zipf's law, the values after the n-th are together n / (skew - 1) times as common as it.
    let capacity = (wanted as f64 * (1.0 + 1.0 / (skew - 1.0))).ceil() as usize;
    let capacity = capacity.clamp(CAPACITY_MIN, CAPACITY_MAX);
    let it = state.get_or_insert(Frequencies { wanted, capacity, ..Frequencies::default() });
    let value = Label::of(row, row.columns.len() - 1);
    let count = it.counts.entry(value).or_insert(Count { min: 0.0, max: it.unlisted });
    *count = Count { min: count.min + 1.0, max: count.max + 1.0 };
    it.total += 1.0;
    if it.counts.len() > 2 * capacity {
        it.settle();
    }
    check_same(OPTIONS, (it.wanted, it.capacity), (wanted, capacity))
}

fn top(row: Row<'_>) -> Result<Cell> {
    let it: Frequencies = row.summary(0)?;
    let mut ranked = it.ranked();
    ranked.truncate(if row.has(1) { row.size(1, 0..=it.wanted)? } else { it.wanted });
    if ranked.iter().any(|(_, count)| count.min < it.unlisted) {
        return Err(invalid("the values are spread too evenly for topn")
            .hint("give mcv_agg a greater count, or a skew that is closer to 1"));
    }
    Ok(Cell::of(ranked.iter().map(|(value, _)| value)))
}

impl Frequencies {
    fn count_of(&self, value: &Label) -> Count {
        self.counts.get(value).copied().unwrap_or(Count { min: 0.0, max: self.unlisted })
    }

    /// Returns the values, the most common first.
    fn ranked(&self) -> Vec<(Label, Count)> {
        let mut all = Vec::from_iter(self.counts.clone());
        all.sort_by(|(_, one), (_, other)| other.max.total_cmp(&one.max));
        all
    }
}

impl State for Frequencies {
    fn merge(&mut self, other: Self) -> Result<()> {
        for value in other.counts.keys() {
            self.counts.insert(value.clone(), self.count_of(value));
        }
        for (value, count) in &mut self.counts {
            let added = other.count_of(value);
            *count = Count { min: count.min + added.min, max: count.max + added.max };
        }
        self.total += other.total;
        self.unlisted += other.unlisted;
        self.settle();
        check_same(OPTIONS, (self.wanted, self.capacity), (other.wanted, other.capacity))
    }

    fn settle(&mut self) {
        if self.counts.len() > self.capacity {
            let ranked = self.ranked();
            self.unlisted = self.unlisted.max(ranked[self.capacity].1.max);
            self.counts = ranked.into_iter().take(self.capacity).collect();
        }
    }
}
