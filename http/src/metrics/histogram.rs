//! Writes histograms that were counted elsewhere. The library's own type can only count them itself.

use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use crate::metrics::Labels;

/// The histograms of one name.
#[derive(Debug, Default)]
pub(super) struct Histograms(pub(super) Vec<CountedHistogram>);

#[derive(Debug)]
pub(super) struct CountedHistogram {
    pub(super) labels: Labels,
    pub(super) sum: f64,
    /// Upper bounds, with counts that are not cumulative.
    pub(super) buckets: Vec<(f64, u64)>,
}

impl EncodeMetric for Histograms {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> std::fmt::Result {
        for CountedHistogram { labels, sum, buckets } in &self.0 {
            let count = buckets.iter().map(|(_, count)| count).sum();
            let mut family = encoder.encode_family(labels)?;
            family.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}
