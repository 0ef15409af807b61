//! `uddsketch` and `percentile_agg`: I. Epicoco et al., "UDDSketch: Accurate Tracking of Quantiles
//! in Data Streams", 2020.
//!
//! Values are counted in buckets whose edges are the powers of a base. While there are too many,
//! neighbours collapse, which squares the base. The buckets do not depend on the order of the rows.

use std::collections::BTreeMap;

use values::error::Result;

use super::{Sketch, shared_functions};
use crate::aggregate::{State, aggregate, check_same};
use crate::encoding::encode_fields;
use crate::function::Type::{Integer, Number, Summary};
use crate::function::{Function, Parameter, accessor, invalid};

const SUMMARY: Parameter = ("sketch", Summary("uddsketch"));
const USUAL: Accuracy = Accuracy { buckets_max: 200, first_error: 0.001 };
const BUCKETS_MAX: usize = 1_000_000;
const ERROR_MIN: f64 = 1e-12;
/// After so many collapses even the least error has become 1.
const COLLAPSES_MAX: u64 = 48;
const OPTIONS: &str = "the size and max_error of uddsketch";

#[derive(Clone, Copy, Debug, PartialEq)]
struct Accuracy {
    buckets_max: usize,
    first_error: f64,
}
encode_fields!(Accuracy: buckets_max, first_error);

/// Sorts as its values do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Bucket {
    /// The sign of a finite value, twice that of an infinity, or 3 for NaN.
    class: i64,
    /// The exponent of its edge that is farther from zero, times the sign.
    place: i64,
}
encode_fields!(Bucket: class, place);

#[derive(Debug)]
struct UddSketch {
    accuracy: Accuracy,
    collapses: u64,
    counts: BTreeMap<Bucket, u64>,
    sum: f64,
}
encode_fields!(UddSketch: accuracy, collapses, counts, sum);

pub(super) fn functions() -> Vec<Function> {
    let (mut all, value) = (shared_functions::<UddSketch>(SUMMARY), ("value", Number));
    let parameters = [("size", Integer), ("max_error", Number), value];
    all.extend([
        aggregate("percentile_agg", &[value], SUMMARY.1, |state, row| {
            add(state, USUAL, row.number(0))
        }),
        aggregate("uddsketch", &parameters, SUMMARY.1, |state, row| {
            let (buckets_max, first_error) = (row.size(0, 1..=BUCKETS_MAX)?, row.number(1));
            if !(ERROR_MIN..1.0).contains(&first_error) {
                return Err(row.must(1, &format!("at least {ERROR_MIN:e} and less than 1")));
            }
            add(state, Accuracy { buckets_max, first_error }, row.number(2))
        }),
        accessor("error", SUMMARY, Number, UddSketch::error),
    ]);
    all
}

fn add(state: &mut Option<UddSketch>, accuracy: Accuracy, value: f64) -> Result<()> {
    let empty = || UddSketch { accuracy, collapses: 0, counts: BTreeMap::new(), sum: 0.0 };
    let sketch = state.get_or_insert_with(empty);
    check_same(OPTIONS, sketch.accuracy, accuracy)?;
    *sketch.counts.entry(sketch.bucket_of(value)).or_default() += 1;
    sketch.sum += value;
    sketch.shrink()
}

fn base_of(error: f64) -> f64 {
    (1.0 + error) / (1.0 - error)
}

impl Bucket {
    /// Halves the exponent some times, and rounds it up.
    fn collapsed(self, times: u64) -> Self {
        let times = times.min(COLLAPSES_MAX);
        let rounding = if self.class > 0 { (1 << times) - 1 } else { 0 };
        Self { place: self.place.saturating_add(rounding) >> times, ..self }
    }

    /// Returns the number that is within the relative error of all its values.
    fn value(self, error: f64) -> f64 {
        let sign = self.class as f64;
        match self.class {
            0 => 0.0,
            -1 | 1 => sign * base_of(error).powf(sign * self.place as f64 - 1.0) * (1.0 + error),
            -2 | 2 => sign * f64::INFINITY,
            _ => f64::NAN,
        }
    }
}

impl UddSketch {
    fn error(&self) -> f64 {
        let collapsed = |error: f64, _| 2.0 * error / (1.0 + error * error);
        (0..self.collapses.min(COLLAPSES_MAX)).fold(self.accuracy.first_error, collapsed)
    }

    fn bucket_of(&self, value: f64) -> Bucket {
        let sign = value.signum();
        let (class, place) = match value {
            0.0 => (0.0, 0.0),
            _ if value.is_nan() => (3.0, 0.0),
            _ if value.is_infinite() => (2.0 * sign, 0.0),
            _ => (sign, sign * value.abs().log(base_of(self.accuracy.first_error)).ceil()),
        };
        Bucket { class: class as i64, place: place as i64 }.collapsed(self.collapses)
    }

    /// Adds counts whose buckets have collapsed some times, but not more often than its own.
    fn absorb(&mut self, counts: BTreeMap<Bucket, u64>, collapses: u64) {
        for (bucket, count) in counts {
            let own = self.counts.entry(bucket.collapsed(self.collapses - collapses)).or_default();
            *own = own.saturating_add(count);
        }
    }

    fn collapse_to(&mut self, collapses: u64) {
        let (counts, before) = (std::mem::take(&mut self.counts), self.collapses);
        self.collapses = collapses;
        self.absorb(counts, before);
    }

    fn shrink(&mut self) -> Result<()> {
        while self.counts.len() > self.accuracy.buckets_max {
            self.collapse_to(self.collapses.saturating_add(1));
            if self.collapses >= COLLAPSES_MAX || self.error() >= 1.0 {
                return Err(invalid("a uddsketch has too few buckets for its values")
                    .hint("write uddsketch(size, max_error, value) with a greater size"));
            }
        }
        Ok(())
    }
}

impl Sketch for UddSketch {
    fn value_at(&mut self, rank: f64) -> Option<f64> {
        let (wanted, mut passed) = (rank * self.count(), 0.0);
        let found = self.counts.iter().find(|(_, count)| {
            passed += **count as f64;
            wanted < passed
        });
        found.or(self.counts.last_key_value()).map(|(bucket, _)| bucket.value(self.error()))
    }

    fn rank_of(&mut self, value: f64) -> Option<f64> {
        let bucket = self.bucket_of(value);
        let below: f64 = self.counts.range(..bucket).map(|(_, count)| *count as f64).sum();
        let within = self.counts.get(&bucket).map_or(0.0, |count| *count as f64);
        Some((below + within / 2.0) / self.count())
    }

    fn count(&self) -> f64 {
        self.counts.values().map(|count| *count as f64).sum()
    }

    fn sum(&self) -> f64 {
        self.sum
    }
}

impl State for UddSketch {
    fn merge(&mut self, other: Self) -> Result<()> {
        check_same(OPTIONS, self.accuracy, other.accuracy)?;
        if self.collapses < other.collapses {
            self.collapse_to(other.collapses);
        }
        self.absorb(other.counts, other.collapses);
        self.sum += other.sum;
        self.shrink()
    }
}
