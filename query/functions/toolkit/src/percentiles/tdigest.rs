//! `tdigest`, by the sketch that window states have. NaN is skipped, and an infinity refused.

use model::wire::{Decoded, Reader, Write};
use values::error::Result;
use window_states::Percentiles;

use super::{Sketch, shared_functions};
use crate::aggregate::{State, aggregate};
use crate::cells::Row;
use crate::encoding::{Encoded, encode_fields};
use crate::function::Type::{Integer, Number, Summary};
use crate::function::{Function, Parameter, accessor, invalid};

const SUMMARY: Parameter = ("digest", Summary("tdigest"));
const SIZE_MAX: usize = u16::MAX as usize;

#[derive(Debug)]
struct Digest {
    sketch: Percentiles,
    sum: f64,
}
encode_fields!(Digest: sketch, sum);

pub(super) fn functions() -> Vec<Function> {
    let mut all = shared_functions::<Digest>(SUMMARY);
    all.extend([
        aggregate("tdigest", &[("size", Integer), ("value", Number)], SUMMARY.1, add),
        accessor("min_val", SUMMARY, Number, |it: &Digest| Some(it.sketch.extremes()?.0)),
        accessor("max_val", SUMMARY, Number, |it: &Digest| Some(it.sketch.extremes()?.1)),
    ]);
    all
}

fn add(state: &mut Option<Digest>, row: Row<'_>) -> Result<()> {
    let (size, value) = (row.size(0, 1..=SIZE_MAX)? as u16, row.number(1));
    if value.is_infinite() {
        return Err(row.must(1, "finite").hint("percentile_agg takes infinities"));
    }
    if !value.is_nan() {
        let empty = || Digest { sketch: Percentiles::with_size(size), sum: 0.0 };
        let digest = state.get_or_insert_with(empty);
        digest.sketch.add(value);
        digest.sum += value;
    }
    Ok(())
}

impl Sketch for Digest {
    /// Draws lines between the middles of the centroids. The library's own estimate has steps
    /// between single values, which the Toolkit's has not.
    fn value_at(&mut self, rank: f64) -> Option<f64> {
        let ((min, max), count) = (self.sketch.extremes()?, self.count());
        let (wanted, mut passed, mut lower) = (rank * count, 0.0, (0.0, min));
        for (mean, weight) in self.sketch.centroids().into_iter().chain([(max, 0)]) {
            let middle = passed + weight as f64 / 2.0;
            if wanted < middle {
                return Some(lower.1 + (mean - lower.1) * (wanted - lower.0) / (middle - lower.0));
            }
            (passed, lower) = (passed + weight as f64, (middle, mean));
        }
        Some(max)
    }

    fn rank_of(&mut self, value: f64) -> Option<f64> {
        self.sketch.rank(value)
    }

    fn count(&self) -> f64 {
        self.sketch.count() as f64
    }

    fn sum(&self) -> f64 {
        self.sum
    }
}

impl State for Digest {
    fn merge(&mut self, other: Self) -> Result<()> {
        if self.sketch.count().checked_add(other.sketch.count()).is_none() {
            return Err(invalid("a tdigest counts fewer than 2^64 values"));
        }
        self.sketch.merge(&other.sketch);
        self.sum += other.sum;
        Ok(())
    }
}

impl Encoded for Percentiles {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_bytes(&self.clone().to_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        Self::from_bytes(reader.bytes()?)
    }

    fn heap_bytes(&self) -> usize {
        self.size_bytes()
    }
}
