//! Turns data points into Prometheus' samples. A point that is invalid gives no sample at all.

use std::collections::{BTreeMap, HashMap};

use histogram::{Exponential, Histogram};
use model::TagSet;
use model::series_key::TAG_VALUE_BYTES_MAX;
use model::time::{MILLISECOND_NS, SECOND_NS};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::exponential_histogram_data_point::Buckets;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, DataPointFlags, ExponentialHistogramDataPoint, HistogramDataPoint,
    Metric, MetricsData, NumberDataPoint, SummaryDataPoint,
};

use super::labels::{IDENTIFYING, Label, Promotion, SharedLabels, attributes_of};
use crate::failure::Failure;
use crate::otlp::answer::Rejected;
use crate::otlp::attributes::without_nul;
use crate::otlp::names::{Suffix, metric_name, unit_name};
use crate::prometheus::metadata::Description;

/// `target_info` gets a sample in each such interval with points, so that PromQL can join them all.
const TARGET_INTERVAL_NS: i64 = 120 * SECOND_NS;
/// The longest name and unit of a metric together.
const NAME_BYTES_MAX: usize = 1_024;
/// The types of metrics, by their numbers in remote write.
const UNKNOWN: i32 = 0;
const COUNTER: i32 = 1;
const GAUGE: i32 = 2;
const HISTOGRAM: i32 = 3;
const SUMMARY: i32 = 5;

pub(super) struct Sample<'a> {
    /// The place of its resource in the request.
    pub(super) resource: usize,
    /// The number of its point in the request; `None` for `target_info`.
    pub(super) point: Option<usize>,
    pub(super) metric: &'a str,
    /// Names are distinct, and values are not empty.
    pub(super) tags: Vec<(&'a str, &'a str)>,
    pub(super) time_ns: i64,
    pub(super) value: SampleValue<'a>,
    /// Whether its value is the sum of all so far that have its series and time.
    pub(super) is_delta: bool,
}

/// `None` is a staleness marker.
pub(super) enum SampleValue<'a> {
    Float(Option<f64>),
    Histogram(Option<&'a Histogram>),
}

/// What a request holds beside samples.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) rejected: Rejected,
    pub(super) descriptions: Vec<Description>,
}

type Sink<'a> = &'a mut dyn FnMut(Sample<'_>) -> Result<(), Failure>;

/// Gives all samples of a request to `sink`, in the same order each time.
pub(super) fn translate(
    request: &MetricsData,
    promotion: &Promotion<'_>,
    sink: Sink<'_>,
) -> Result<Outcome, Failure> {
    let (outcome, first_times, deltas) = Default::default();
    let mut translator =
        Translator { sink, outcome, resource: 0, points_count: 0, first_times, deltas };
    for (at, resource) in request.resource_metrics.iter().enumerate() {
        translator.resource = at;
        let attributes = attributes_of(resource);
        let labels = SharedLabels::of_resource(attributes, |key| promotion.takes(at, key));
        for scope in &resource.scope_metrics {
            let labels = labels.with_scope(scope);
            scope.metrics.iter().try_for_each(|metric| translator.metric(metric, &labels))?;
        }
        translator.target_info(attributes)?;
    }
    Ok(translator.outcome)
}

struct Translator<'a> {
    sink: Sink<'a>,
    outcome: Outcome,
    resource: usize,
    points_count: usize,
    /// The earliest time of the present resource in each interval.
    first_times: BTreeMap<i64, i64>,
    /// The sums of the deltas so far, by metric, series and time.
    deltas: HashMap<(String, TagSet, i64), f64>,
}

/// What the points of a metric share.
struct Family<'a> {
    /// `None` if the name is invalid.
    name: Option<String>,
    labels: &'a SharedLabels<'a>,
    is_delta: bool,
    /// The label that tells the samples of one point apart, or nothing.
    part_label: &'static str,
}

/// What the samples of a point share.
struct Point<'a> {
    name: &'a str,
    labels: Vec<Label<'a>>,
    time_ns: i64,
    is_stale: bool,
    is_delta: bool,
}

/// Why a point is not translated.
enum Fault {
    Invalid(String),
    /// The whole request fails.
    Fatal(Failure),
}

impl From<&str> for Fault {
    fn from(reason: &str) -> Self {
        Self::Invalid(reason.to_owned())
    }
}

impl Translator<'_> {
    fn metric(&mut self, metric: &Metric, labels: &SharedLabels<'_>) -> Result<(), Failure> {
        const DELTA: i32 = AggregationTemporality::Delta as i32;
        let Some(data) = &metric.data else { return Ok(()) };
        let (kind, temporality, part_label) = match data {
            Data::Gauge(_) => (GAUGE, 0, ""),
            Data::Sum(sum) if sum.is_monotonic => (COUNTER, sum.aggregation_temporality, ""),
            Data::Sum(sum) => (GAUGE, sum.aggregation_temporality, ""),
            Data::Histogram(all) => (HISTOGRAM, all.aggregation_temporality, "le"),
            Data::ExponentialHistogram(all) => (HISTOGRAM, all.aggregation_temporality, ""),
            Data::Summary(_) => (SUMMARY, 0, "quantile"),
        };
        let kind = if temporality == DELTA { UNKNOWN } else { kind };
        let suffix = match data {
            Data::Gauge(_) if metric.unit == "1" => Suffix::Ratio,
            _ if kind == COUNTER => Suffix::Total,
            _ => Suffix::None,
        };
        let is_short = metric.name.len() + metric.unit.len() <= NAME_BYTES_MAX;
        let name = is_short.then(|| metric_name(&metric.name, &metric.unit, suffix)).flatten();
        if let Some(name) = &name {
            let texts = [&*without_nul(&metric.description), &unit_name(&metric.unit)];
            self.outcome.descriptions.extend(Description::new(name, kind, texts));
        }
        let family = &Family { name, labels, is_delta: temporality == DELTA, part_label };
        match data {
            Data::Gauge(all) => self.each(family, &all.data_points, Self::number),
            Data::Sum(all) => self.each(family, &all.data_points, Self::number),
            Data::Histogram(all) => self.each(family, &all.data_points, Self::histogram),
            Data::ExponentialHistogram(all) => self.each(family, &all.data_points, Self::native),
            Data::Summary(all) => self.each(family, &all.data_points, Self::summary),
        }
    }

    fn each<P>(
        &mut self,
        family: &Family<'_>,
        points: &[P],
        translate: fn(&mut Self, &Family<'_>, &P) -> Result<(), Fault>,
    ) -> Result<(), Failure> {
        let name = family.name.as_deref().unwrap_or("a metric");
        for point in points {
            self.points_count += 1;
            match translate(self, family, point) {
                Ok(()) => {}
                Err(Fault::Invalid(why)) => {
                    self.outcome.rejected.add(1, format_args!("{name}: {why}"))
                }
                Err(Fault::Fatal(failure)) => return Err(failure),
            }
        }
        Ok(())
    }

    fn point<'a>(
        &mut self,
        family: &'a Family<'a>,
        attributes: &'a [KeyValue],
        time_ns: u64,
        flags: u32,
    ) -> Result<Point<'a>, Fault> {
        let name = family.name.as_deref().ok_or("its name is empty or too long")?;
        let exact_ns = i64::try_from(time_ns).ok().filter(|time| *time > 0);
        let exact_ns = exact_ns.ok_or("the time is missing or out of range")?;
        let rounded_ns = exact_ns - exact_ns % MILLISECOND_NS;
        let first = self.first_times.entry(rounded_ns / TARGET_INTERVAL_NS).or_insert(rounded_ns);
        *first = rounded_ns.min(*first);
        Ok(Point {
            name,
            labels: family.labels.of_point(attributes.iter(), family.part_label),
            // One delta must not replace another of the same millisecond.
            time_ns: if family.is_delta { exact_ns } else { rounded_ns },
            is_delta: family.is_delta,
            is_stale: flags & DataPointFlags::NoRecordedValueMask as u32 != 0,
        })
    }

    fn number(&mut self, family: &Family<'_>, sent: &NumberDataPoint) -> Result<(), Fault> {
        let point = self.point(family, &sent.attributes, sent.time_unix_nano, sent.flags)?;
        let value = match sent.value {
            Some(Value::AsDouble(value)) => value,
            Some(Value::AsInt(value)) => value as f64,
            None if point.is_stale => 0.0,
            None => return Err("the value is missing".into()),
        };
        self.emit(&point, point.name, None, point.float(value))
    }

    fn histogram(&mut self, family: &Family<'_>, sent: &HistogramDataPoint) -> Result<(), Fault> {
        let point = self.point(family, &sent.attributes, sent.time_unix_nano, sent.flags)?;
        let (bounds, counts) = (&sent.explicit_bounds, &sent.bucket_counts);
        if !(point.is_stale || bounds.is_empty() || counts.len() == bounds.len() + 1) {
            return Err("a histogram needs one more bucket than bounds".into());
        }
        if !bounds.is_sorted_by(|one, next| one < next) || bounds.iter().any(|one| one.is_nan()) {
            return Err("the bounds of a histogram must increase".into());
        }
        let (name, mut below) = ([point.name, "_bucket"].concat(), 0.0);
        for (at, bound) in bounds.iter().enumerate().filter(|(_, bound)| **bound < f64::INFINITY) {
            below += counts.get(at).map_or(0.0, |count| *count as f64);
            let bound = if bound.is_finite() { bound.to_string() } else { "-Inf".to_owned() };
            self.emit(&point, &name, Some(("le", &bound)), point.float(below))?;
        }
        self.emit(&point, &name, Some(("le", "+Inf")), point.float(sent.count as f64))?;
        self.totals(&point, sent.sum.or(point.is_stale.then_some(0.0)), sent.count)
    }

    fn summary(&mut self, family: &Family<'_>, sent: &SummaryDataPoint) -> Result<(), Fault> {
        let point = self.point(family, &sent.attributes, sent.time_unix_nano, sent.flags)?;
        for one in &sent.quantile_values {
            let quantile = one.quantile.to_string();
            self.emit(&point, point.name, Some(("quantile", &quantile)), point.float(one.value))?;
        }
        self.totals(&point, Some(sent.sum), sent.count)
    }

    fn native(
        &mut self,
        family: &Family<'_>,
        sent: &ExponentialHistogramDataPoint,
    ) -> Result<(), Fault> {
        fn side(buckets: Option<&Buckets>) -> (i32, &[u64]) {
            buckets.map_or((0, &[]), |buckets| (buckets.offset, &buckets.bucket_counts))
        }
        let point = self.point(family, &sent.attributes, sent.time_unix_nano, sent.flags)?;
        let exponential = Exponential {
            scale: sent.scale,
            count: sent.count,
            sum: sent.sum.unwrap_or(0.0),
            zero_count: sent.zero_count,
            zero_threshold: sent.zero_threshold,
            positive: side(sent.positive.as_ref()),
            negative: side(sent.negative.as_ref()),
            is_delta: family.is_delta,
        };
        let histogram = (!point.is_stale).then(|| Histogram::try_from(exponential)).transpose();
        let histogram = histogram.map_err(|error| Fault::Invalid(error.to_string()))?;
        self.emit(&point, point.name, None, SampleValue::Histogram(histogram.as_ref()))
    }

    fn totals(&mut self, point: &Point<'_>, sum: Option<f64>, count: u64) -> Result<(), Fault> {
        if let Some(sum) = sum {
            self.emit(point, &[point.name, "_sum"].concat(), None, point.float(sum))?;
        }
        self.emit(point, &[point.name, "_count"].concat(), None, point.float(count as f64))
    }

    fn emit(
        &mut self,
        point: &Point<'_>,
        metric: &str,
        part: Option<(&str, &str)>,
        mut value: SampleValue<'_>,
    ) -> Result<(), Fault> {
        let mut tags: Vec<(&str, &str)> = tags_of(&point.labels).chain(part).collect();
        let time_ns = point.time_ns;
        if point.is_delta && !point.is_stale {
            // The last row of a series and time replaces the others, so it gets their sum.
            tags.sort_unstable();
            let key = (metric.to_owned(), TagSet::new(&tags), time_ns);
            if let SampleValue::Float(Some(delta)) = &mut value {
                let sum = self.deltas.entry(key).or_insert(0.0);
                *sum += *delta;
                *delta = *sum;
            } else if self.deltas.insert(key, 0.0).is_some() {
                return Err("another delta has the same labels and time".into());
            }
        }
        let (resource, is_delta, point) = (self.resource, point.is_delta, Some(self.points_count));
        let sample = Sample { resource, point, metric, tags, time_ns, value, is_delta };
        (self.sink)(sample).map_err(Fault::Fatal)
    }

    /// Describes a resource that has `job` or `instance`, and further attributes.
    fn target_info(&mut self, attributes: &[KeyValue]) -> Result<(), Failure> {
        let times = std::mem::take(&mut self.first_times);
        let others = attributes.iter().filter(|pair| !IDENTIFYING.contains(&pair.key.as_str()));
        let resource = SharedLabels::of_resource(attributes, |_| false);
        if !resource.identifies() || others.clone().next().is_none() {
            return Ok(());
        }
        let mut labels = resource.of_point(others, "");
        // A command line can be longer than a tag.
        for (_, value) in labels.iter_mut().filter(|(_, value)| value.len() > TAG_VALUE_BYTES_MAX) {
            let end = value.floor_char_boundary(TAG_VALUE_BYTES_MAX);
            value.to_mut().truncate(end);
        }
        times.into_values().try_for_each(|time_ns| {
            let (tags, value) = (tags_of(&labels).collect(), SampleValue::Float(Some(1.0)));
            (self.sink)(Sample {
                resource: self.resource,
                point: None,
                metric: "target_info",
                tags,
                time_ns,
                value,
                is_delta: false,
            })
        })
    }
}

impl Point<'_> {
    fn float(&self, value: f64) -> SampleValue<'static> {
        SampleValue::Float((!self.is_stale).then_some(value))
    }
}

fn tags_of<'a>(labels: &'a [Label<'_>]) -> impl Iterator<Item = (&'a str, &'a str)> {
    labels.iter().map(|(name, value)| (name.as_ref(), value.as_ref()))
}
