//! A series with a value for each step, and one with its samples as they are stored.

use std::collections::hash_map::Entry;

use foldhash::{HashMap, HashMapExt};

use crate::error::{Error, Result};
use crate::labels::Labels;

/// Prometheus' staleness marker, a NaN of certain bits. As a sample it ends a series; at a step it means "no value".
pub const STALE: f64 = f64::from_bits(0x7ff0_0000_0000_0002);

/// Returns whether there is a value, which may be any other NaN.
#[inline]
pub(crate) fn is_present(value: f64) -> bool {
    value.to_bits() != STALE.to_bits()
}

/// A series with a place for each step.
#[derive(Clone, Debug)]
pub struct Series {
    /// Its labels.
    pub labels: Labels,
    pub(crate) values: Vec<f64>,
    /// Whether the metric name is still to be removed.
    pub(crate) drops_name: bool,
}

/// A series with its samples.
#[derive(Clone, Debug)]
pub struct RawSeries {
    /// Its labels.
    pub labels: Labels,
    /// Times in milliseconds, ascending, and values.
    pub samples: Vec<(i64, f64)>,
}

impl Series {
    pub(crate) fn new(labels: Labels, values: Vec<f64>) -> Self {
        Self { labels, values, drops_name: false }
    }

    /// Returns the steps that have a value, and the values.
    pub fn points(&self) -> impl Iterator<Item = (usize, f64)> {
        self.values.iter().copied().enumerate().filter(|(_, value)| is_present(*value))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.points().next().is_none()
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.labels.size_bytes() + size_of_val(self.values.as_slice())
    }

    /// Replaces each value by a function of its step and itself.
    pub(crate) fn map(&mut self, function: impl Fn(usize, f64) -> f64) {
        for (step, value) in self.values.iter_mut().enumerate() {
            if is_present(*value) {
                *value = function(step, *value);
            }
        }
    }
}

/// Copies the values of a row into another. Returns the first step at which both have one.
pub(crate) fn overlay(into: &mut [f64], from: &[f64]) -> Option<usize> {
    let mut conflict = None;
    for (step, (into, from)) in into.iter_mut().zip(from).enumerate() {
        if is_present(*from) {
            conflict = conflict.or(is_present(*into).then_some(step));
            *into = *from;
        }
    }
    conflict
}

/// Joins series of equal labels, in the place of the first. Fails if two of them have a value at one step.
pub(crate) fn merge_equal(mut all: Vec<Series>) -> Result<Vec<Series>> {
    let mut firsts = HashMap::with_capacity(all.len());
    let mut repeated = Vec::new();
    for (index, series) in all.iter().enumerate() {
        match firsts.entry(&series.labels) {
            Entry::Occupied(first) => repeated.push((*first.get(), index)),
            Entry::Vacant(place) => drop(place.insert(index)),
        }
    }
    for (first, index) in repeated {
        let values = std::mem::take(&mut all[index].values);
        if overlay(&mut all[first].values, &values).is_some() {
            let message = "vector cannot contain metrics with the same labelset";
            return Err(Error::Execution(message.to_owned()));
        }
    }
    all.retain(|series| !series.is_empty());
    Ok(all)
}

/// Groups items by a key. Groups and their members keep the order of the items.
pub(crate) fn grouped<T>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> Labels,
) -> Vec<(Labels, Vec<T>)> {
    let mut places = HashMap::new();
    let mut groups: Vec<(Labels, Vec<T>)> = Vec::new();
    for item in items {
        let place = *places.entry(key(&item)).or_insert_with_key(|key| {
            groups.push((key.clone(), Vec::new()));
            groups.len() - 1
        });
        groups[place].1.push(item);
    }
    groups
}
