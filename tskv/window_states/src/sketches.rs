//! Sketches: small summaries that can be merged, in the formats of Apache DataSketches.
//!
//! Percentiles are estimated by a t-digest (Dunning and Ertl, 2019), distinct counts by HyperLogLog (Flajolet et al., 2007).

use std::hash::{Hash, Hasher};

use arrow::array::{Array, AsArray};
use arrow::datatypes::{DataType, Float64Type, Int64Type, UInt64Type};
use datasketches::hll::{HllSketch, HllType, HllUnion};
use datasketches::tdigest::TDigestMut;
use model::windows::SketchKind;
use model::wire::{Decoded, Malformed, Reader};

/// The size of a t-digest: at most about twice as many centroids.
const DIGEST_K: u16 = 100;
/// 2^14 registers: a standard error of 0.8 %.
const REGISTERS_LOG2: u8 = 14;

/// Estimates percentiles of numbers. NaN and infinities are skipped.
#[derive(Clone, Debug)]
pub struct Percentiles(TDigestMut);

/// Estimates the number of distinct values.
#[derive(Clone, Debug)]
pub struct Distinct(HllUnion);

/// A sketch of either kind.
#[derive(Clone, Debug)]
pub(crate) enum Sketch {
    Percentiles(Percentiles),
    Distinct(Distinct),
}

/// Hashes as its bytes alone: stored sketches must not depend on how the standard library hashes a type.
struct RawBytes<'a>(&'a [u8]);

impl Hash for RawBytes<'_> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write(self.0);
    }
}

impl Default for Percentiles {
    fn default() -> Self {
        Self::new()
    }
}

impl Percentiles {
    /// Makes an empty sketch.
    pub fn new() -> Self {
        Self::with_size(DIGEST_K)
    }

    /// Makes an empty sketch that keeps up to about twice `size` centroids.
    pub fn with_size(size: u16) -> Self {
        Self(TDigestMut::new(size.max(10)).expect("k is at least 10"))
    }

    /// Returns how many numbers it has got.
    pub fn count(&self) -> u64 {
        self.0.total_weight()
    }

    /// Returns the rank of a value, from 0 to 1; `None` without numbers, or for NaN.
    pub fn rank(&mut self, value: f64) -> Option<f64> {
        self.0.rank(value).ok().flatten()
    }

    /// Adds a number.
    pub fn add(&mut self, value: f64) {
        self.0.update(value);
    }

    /// Adds the numbers of another sketch.
    pub fn merge(&mut self, other: &Self) {
        self.0.merge(&other.0);
    }

    /// Returns the value at a rank from 0 to 1; `None` without numbers, or for another rank.
    pub fn quantile(&mut self, rank: f64) -> Option<f64> {
        self.0.quantile(rank).ok().flatten()
    }

    /// Returns the lowest and the highest number.
    pub fn extremes(&self) -> Option<(f64, f64)> {
        self.0.min_value().zip(self.0.max_value())
    }

    /// Returns the mean and the weight of each centroid, in ascending order.
    pub fn centroids(&mut self) -> Vec<(f64, u64)> {
        /// Preamble, counts, lowest and highest value.
        const HEAD_BYTES: usize = 32;
        if let (1, Some(value)) = (self.0.total_weight(), self.0.min_value()) {
            return vec![(value, 1)];
        }
        let bytes = self.to_bytes();
        let mut reader = Reader::new(bytes.get(HEAD_BYTES..).unwrap_or_default());
        let next = || Some((f64::from_bits(reader.u64().ok()?), reader.u64().ok()?));
        std::iter::from_fn(next).collect()
    }

    /// Returns about how many bytes of memory it takes.
    pub fn size_bytes(&self) -> usize {
        self.0.estimated_size()
    }

    /// Returns its bytes.
    pub fn to_bytes(&mut self) -> Vec<u8> {
        self.0.serialize()
    }

    /// Reads what [`Self::to_bytes`] returned.
    ///
    /// # Errors
    /// Other bytes.
    pub fn from_bytes(bytes: &[u8]) -> Decoded<Self> {
        TDigestMut::deserialize(bytes).map(Self).map_err(|error| Malformed(error.to_string()))
    }

    fn add_array(&mut self, values: &dyn Array) {
        if let Some(values) = values.as_primitive_opt::<Float64Type>() {
            values.iter().flatten().for_each(|value| self.add(value));
        } else if let Some(values) = values.as_primitive_opt::<Int64Type>() {
            values.iter().flatten().for_each(|value| self.add(value as f64));
        } else if let Some(values) = values.as_primitive_opt::<UInt64Type>() {
            values.iter().flatten().for_each(|value| self.add(value as f64));
        }
    }
}

impl Default for Distinct {
    fn default() -> Self {
        Self::new()
    }
}

impl Distinct {
    /// Makes an empty sketch.
    pub fn new() -> Self {
        Self::with_registers_log2(REGISTERS_LOG2)
    }

    /// Makes an empty sketch with 2^4 to 2^21 registers.
    pub fn with_registers_log2(log2: u8) -> Self {
        Self(HllUnion::new(log2.clamp(4, 21)).expect("the size is between 4 and 21"))
    }

    /// Returns the logarithm of the number of its registers.
    pub fn registers_log2(&self) -> u8 {
        self.0.lg_max_k()
    }

    /// Adds a value by its bytes.
    pub fn add_bytes(&mut self, value: &[u8]) {
        self.0.update_value(RawBytes(value));
    }

    /// Adds the values that are not NULL. Returns false, and adds nothing, if they are not of a field's type.
    pub fn add_array(&mut self, values: &dyn Array) -> bool {
        let mut number = |bits: u64| self.add_bytes(&bits.to_le_bytes());
        match values.data_type() {
            DataType::Int64 => {
                let values = values.as_primitive::<Int64Type>().iter().flatten();
                values.for_each(|value| number(value.cast_unsigned()));
            }
            DataType::UInt64 => {
                values.as_primitive::<UInt64Type>().iter().flatten().for_each(number)
            }
            DataType::Float64 => {
                // All NaNs are one value, and so are both zeros.
                let canonical = |value: f64| if value.is_nan() { f64::NAN } else { value + 0.0 };
                let values = values.as_primitive::<Float64Type>().iter().flatten();
                values.for_each(|value| number(canonical(value).to_bits()));
            }
            DataType::Boolean => {
                values.as_boolean().iter().flatten().map(u64::from).for_each(number)
            }
            DataType::Utf8 => self.add_texts(values.as_string::<i32>().iter()),
            DataType::LargeUtf8 => self.add_texts(values.as_string::<i64>().iter()),
            DataType::Utf8View => self.add_texts(values.as_string_view().iter()),
            _ => return false,
        }
        true
    }

    fn add_texts<'a>(&mut self, texts: impl Iterator<Item = Option<&'a str>>) {
        texts.flatten().for_each(|text| self.add_bytes(text.as_bytes()));
    }

    /// Adds the values of another sketch.
    pub fn merge(&mut self, other: &Self) {
        self.0.update(&other.0.to_sketch(HllType::Hll8));
    }

    /// Returns the estimate. It does not depend on the order in which values were added or sketches merged.
    pub fn estimate(&self) -> u64 {
        self.0.composite_estimate().round() as u64
    }

    /// Returns about how many bytes of memory it takes.
    pub fn size_bytes(&self) -> usize {
        self.0.estimated_size()
    }

    /// Returns its bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.serialize(HllType::Hll4)
    }

    /// Reads what [`Self::to_bytes`] returned.
    ///
    /// # Errors
    /// Other bytes.
    pub fn from_bytes(bytes: &[u8]) -> Decoded<Self> {
        let sketch = HllSketch::deserialize(bytes).map_err(|error| Malformed(error.to_string()))?;
        let mut distinct = Self::with_registers_log2(sketch.lg_config_k());
        distinct.0.update(&sketch);
        Ok(distinct)
    }
}

impl Sketch {
    pub(crate) fn new(kind: SketchKind) -> Self {
        match kind {
            SketchKind::Percentiles => Self::Percentiles(Percentiles::new()),
            SketchKind::Distinct => Self::Distinct(Distinct::new()),
        }
    }

    pub(crate) fn add_array(&mut self, values: &dyn Array) {
        match self {
            Self::Percentiles(sketch) => sketch.add_array(values),
            Self::Distinct(sketch) => _ = sketch.add_array(values),
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        match (self, other) {
            // A copy loses nothing, whereas a merge compresses once more.
            (Self::Percentiles(sketch), Self::Percentiles(other)) if sketch.0.is_empty() => {
                sketch.clone_from(other);
            }
            (Self::Percentiles(sketch), Self::Percentiles(other)) => sketch.merge(other),
            (Self::Distinct(sketch), Self::Distinct(other)) => sketch.merge(other),
            _ => debug_assert!(false, "sketches of one kind"),
        }
    }

    pub(crate) fn encode(&mut self) -> Vec<u8> {
        match self {
            Self::Percentiles(sketch) => sketch.to_bytes(),
            Self::Distinct(sketch) => sketch.to_bytes(),
        }
    }

    pub(crate) fn decode(kind: SketchKind, bytes: &[u8]) -> Decoded<Self> {
        match kind {
            SketchKind::Percentiles => Percentiles::from_bytes(bytes).map(Self::Percentiles),
            SketchKind::Distinct => Distinct::from_bytes(bytes).map(Self::Distinct),
        }
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Float64Array, Int64Array, StringArray, StringViewArray};

    use super::*;

    #[test]
    fn merged_digests_estimate_percentiles_within_a_per_cent_of_the_rank() {
        let mut all = Percentiles::new();
        for part in 0..100 {
            let mut one = Percentiles::new();
            (0..1_000).for_each(|number| one.add(f64::from(number * 100 + part)));
            all.merge(&Percentiles::from_bytes(&one.to_bytes()).unwrap());
        }
        for rank in [0.0, 0.01, 0.5, 0.99, 1.0] {
            assert!((all.quantile(rank).unwrap() - rank * 99_999.0).abs() < 1_000.0, "{rank}");
        }
        let centroids = all.centroids();
        assert_eq!(centroids.iter().map(|(_, weight)| weight).sum::<u64>(), 100_000);
        assert!(centroids.is_sorted_by(|a, b| a.0 <= b.0));
    }

    #[test]
    fn a_digest_of_no_or_one_number_has_as_many_centroids() {
        let mut sketch = Percentiles::new();
        sketch.add(f64::NAN);
        assert_eq!((sketch.centroids(), sketch.quantile(0.5)), (vec![], None));
        sketch.add(7.0);
        assert_eq!(sketch.centroids(), [(7.0, 1)]);
    }

    #[test]
    fn merged_distinct_counts_equal_that_of_all_values() {
        let (mut merged, mut whole) = (Distinct::new(), Distinct::new());
        for part in 0..20 {
            let values = Int64Array::from_iter_values(part * 2_000..part * 2_000 + 12_000);
            let mut one = Distinct::new();
            assert!(one.add_array(&values) && whole.add_array(&values));
            merged.merge(&Distinct::from_bytes(&one.to_bytes()).unwrap());
        }
        assert_eq!(merged.estimate(), whole.estimate());
        assert!(merged.estimate().abs_diff(50_000) < 1_250, "{}", merged.estimate());
    }

    #[test]
    fn equal_values_count_once_in_any_form() {
        let mut sketch = Distinct::new();
        sketch.add_array(&Float64Array::from(vec![0.0, -0.0, f64::NAN, -f64::NAN]));
        sketch.add_array(&StringArray::from(vec![Some("a"), None, Some("")]));
        sketch.add_array(&StringViewArray::from(vec!["a", ""]));
        assert_eq!(sketch.estimate(), 4);
    }
}
