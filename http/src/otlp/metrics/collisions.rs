//! Keeps the points of different resources in different series.
//!
//! A resource without `service.instance.id`, such as a host or a pod, gets its names and ids as
//! further labels, unless the option `promote` says which attributes tell it from others. So do
//! resources of one request whose points would replace each other.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::{MetricsData, ResourceMetrics};

use super::labels::{Promotion, SharedLabels, attributes_of, has_instance};
use super::translate::{Sample, translate};
use crate::failure::Failure;
use crate::otlp::answer::Rejected;

/// The memory that the search takes for each sample.
const ENTRY_BYTES: usize = 48;

/// Counts memory against the limit of the request.
type Charge<'a> = &'a mut dyn FnMut(usize) -> Result<(), Failure>;

/// What a search has found.
#[derive(Default)]
struct Collisions {
    resources: HashSet<usize>,
    /// The numbers of the points that are replaced.
    points: HashSet<usize>,
}

/// Tells the resources apart, and reports the points which are replaced all the same.
pub(super) fn resolve(
    request: &MetricsData,
    promotion: &mut Promotion<'_>,
    charge: Charge<'_>,
) -> Result<Rejected, Failure> {
    let (mut report, resources) = (Rejected::default(), &request.resource_metrics);
    if promotion.keys.is_empty() {
        let is_anonymous = |position: &usize| !has_instance(attributes_of(&resources[*position]));
        promotion.named_resources.extend((0..resources.len()).filter(is_anonymous));
    }
    if !has_namesakes(resources, promotion) {
        return Ok(report);
    }
    let colliding = search(request, promotion, charge)?.resources;
    if colliding.is_empty() {
        return Ok(report);
    }
    promotion.named_resources.extend(colliding);
    // The second search reuses the memory of the first.
    let replaced = search(request, promotion, &mut |_| Ok(()))?.points.len();
    if replaced > 0 {
        let cause = "resources with the same labels replace each other's points";
        let remedy = "name the attributes that tell them apart in the option promote";
        report.add(replaced, format_args!("{cause}: {remedy}"));
    }
    Ok(report)
}

fn has_namesakes(resources: &[ResourceMetrics], promotion: &Promotion<'_>) -> bool {
    let mut first_with = HashMap::new();
    resources.iter().map(attributes_of).enumerate().any(|(at, own)| {
        let labels = SharedLabels::of_resource(own, |key| promotion.takes(at, key));
        differ(first_with.entry(labels).or_insert(own), own)
    })
}

/// Compares the attributes of two resources, whose order means nothing.
fn differ(one: &[KeyValue], other: &[KeyValue]) -> bool {
    fn by_key(attributes: &[KeyValue]) -> Vec<&KeyValue> {
        let mut sorted: Vec<_> = attributes.iter().collect();
        sorted.sort_by(|a, b| a.key.cmp(&b.key));
        sorted
    }
    one != other && by_key(one) != by_key(other)
}

fn search(
    request: &MetricsData,
    promotion: &Promotion<'_>,
    charge: Charge<'_>,
) -> Result<Collisions, Failure> {
    let (mut found, mut last_of, hasher) =
        (Collisions::default(), HashMap::new(), RandomState::new());
    let attributes = |at: usize| attributes_of(&request.resource_metrics[at]);
    translate(request, promotion, &mut |sample| {
        let Sample {
            resource, point: Some(point), is_delta: false, metric, mut tags, time_ns, ..
        } = sample
        else {
            return Ok(());
        };
        charge(ENTRY_BYTES)?;
        tags.sort_unstable();
        if let Some((other, replaced)) =
            last_of.insert(hasher.hash_one((metric, tags, time_ns)), (resource, point))
            && other != resource
            && differ(attributes(other), attributes(resource))
        {
            found.resources.extend([other, resource]);
            found.points.insert(replaced);
        }
        Ok(())
    })?;
    Ok(found)
}
