//! Stores metrics as the samples that remote write would send for them.

mod collisions;
mod labels;
mod translate;

use std::collections::{HashMap, HashSet};
use std::iter::once;

use model::{RowBatch, TagSet};
use opentelemetry_proto::tonic::metrics::v1::MetricsData;
use protocols::samples::Samples;
use query::Written;
use tokio::task::block_in_place;

use super::answer::{Rejected, check_written};
use super::{Export, json};
use crate::failure::Failure;
use labels::Promotion;
use translate::{Sample, SampleValue, translate};

/// The memory of a sample, and of each of its labels, beside their texts.
const SAMPLE_BYTES: usize = 96;
const LABEL_BYTES: usize = 16;

pub(super) async fn store(export: &Export<'_>) -> Result<Rejected, Failure> {
    let promote = export.option("promote").unwrap_or_default();
    let keys = promote.split([',', ' ']).filter(|key| !key.is_empty()).collect();
    let mut promotion = Promotion { keys, named_resources: HashSet::new() };
    let (mut memory, mut samples) = (export.shared.bodies.allowance(), Samples::default());
    let (request, mut outcome, collisions) = block_in_place(|| {
        let request = export.decode(json::metrics, &mut memory)?;
        let collisions =
            collisions::resolve(&request, &mut promotion, &mut |bytes| memory.add(bytes))?;
        let outcome = translate(&request, &promotion, &mut |sample| {
            let Sample { metric, tags, time_ns, value, .. } = sample;
            let labels = tags.iter().map(|(name, value)| LABEL_BYTES + name.len() + value.len());
            memory.add(SAMPLE_BYTES + metric.len() + labels.sum::<usize>())?;
            match value {
                SampleValue::Float(value) => samples.add(metric, tags, once((time_ns, value))),
                SampleValue::Histogram(value) => {
                    samples.add_histograms(metric, tags, once((time_ns, value)));
                }
            }
            Ok(())
        })?;
        Ok::<_, Failure>((request, outcome, collisions))
    })?;
    let batches = samples.into_batches();
    let written = query::write_batches(export.session, None, &batches).await?;
    export.shared.metrics.rows_in("otlp", written.kept);
    check_written(&written)?;
    if !written.refused.is_empty() {
        let rejected = &mut outcome.rejected;
        block_in_place(|| count_refused(&request, &promotion, &batches, &written, rejected))?;
    }
    export.shared.described.store(export.session, outcome.descriptions).await;
    Ok(outcome.rejected.and(collisions))
}

/// Counts the points of which a sample was refused. It translates the request again, so that the
/// usual request need not remember the point of each sample.
fn count_refused(
    request: &MetricsData,
    promotion: &Promotion<'_>,
    batches: &[RowBatch],
    written: &Written,
    rejected: &mut Rejected,
) -> Result<(), Failure> {
    let mut refused: HashMap<&str, HashMap<_, _>> = HashMap::new();
    for (part, error) in &written.refused {
        let batch = &batches[part.batch];
        let rows = part.rows.iter().map(|row| *row as usize);
        let keys =
            rows.map(|row| (&batch.series[batch.row_series[row] as usize], batch.times[row]));
        refused.entry(&batch.table).or_default().extend(keys.map(|key| (key, &error.message)));
    }
    let mut last_point = None;
    translate(request, promotion, &mut |Sample { point, metric, mut tags, time_ns, .. }| {
        tags.sort_unstable();
        let series = TagSet::new(&tags);
        if let Some(reason) = refused.get(metric).and_then(|rows| rows.get(&(&series, time_ns))) {
            let is_new = point.is_some() && point != last_point;
            rejected.add(usize::from(is_new), format_args!("{metric}: {reason}"));
            last_point = point;
        }
        Ok(())
    })
    .map(drop)
}
