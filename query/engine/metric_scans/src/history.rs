//! Downsampled times for PromQL: window states become the samples that a function can work with.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use cluster::{Scan, StatePart, StateRequest};
use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array, UInt32Array};
use datafusion::arrow::compute::kernels::cmp::eq;
use datafusion::arrow::compute::{interleave, nullif, take};
use datafusion::arrow::datatypes::Int64Type;
use datafusion::arrow::record_batch::RecordBatch;
use model::time::MILLISECOND_NS;
use model::time::{Span, exact_span};
use promql::{Fold, Summary};
use values::error::Result;

use crate::metrics::Selected;

/// Behind its tags a state has its first time, its last time and its number of rows, and then the parts.
const STATE_COLUMNS: usize = 3;

/// A scan of times that have only window states.
#[derive(Debug)]
pub(super) struct HistoryScan {
    pub(super) scan: Scan,
    /// The times in which no other scan has rows of its series.
    pub(super) complete_ms: RangeInclusive<i64>,
    /// The shortest step in which it has all selected tags and fields, if there is one.
    pub(super) step_ns: Option<i64>,
}

/// What an answer says about downsampled times.
#[derive(Debug, Default)]
pub(super) struct Remarks {
    pub(super) warnings: BTreeSet<String>,
    pub(super) infos: BTreeSet<String>,
}

impl HistoryScan {
    /// Returns the scan of the states that a fold can use, and notes what that means for the answer.
    pub(super) fn for_fold(
        &self,
        selected: &Selected,
        fold: &Fold<'_>,
        remarks: &mut Remarks,
    ) -> Option<Scan> {
        let mut leave_out = |why: &str| {
            remarks.warnings.insert(format!(
                "samples older than the TTL are downsampled, and are left out: {why}"
            ));
            None
        };
        if selected.native.is_some() {
            leave_out("native histograms are not kept there");
        }
        let Some(step_ns) = self.step_ns else {
            return leave_out("what is kept of them lacks labels or fields of the metric");
        };
        let Some(summary) = fold.summary() else {
            return leave_out(
                "use rate, increase, delta, or avg, min, max, sum, count, first or last_over_time",
            );
        };
        let step = exact_span(Span::Ns(step_ns));
        if summary != Summary::Edges
            && fold.window_ms().saturating_mul(MILLISECOND_NS) % step_ns != 0
        {
            return leave_out(&format!("use a range that is a multiple of {step}"));
        }
        let parts = selected.metrics.iter().flat_map(|metric| {
            parts_of(summary).iter().map(|part| (metric.field, metric.value_type, *part))
        });
        let request = StateRequest::new(Some(step_ns), parts.collect());
        let has_sums =
            selected.metrics.iter().all(|one| StatePart::Sum.data_type(one.value_type).is_some());
        if matches!(summary, Summary::Sum | Summary::Count) && !has_sums {
            return leave_out("booleans have no sums and counts there");
        }
        let Some(scan) = self.states(&request) else {
            return leave_out("storage cannot read their states");
        };
        let said = "samples older than the TTL are downsampled";
        match summary {
            Summary::Edges => remarks
                .warnings
                .insert(format!("{said}: only the first and the last of each {step} are read")),
            _ => remarks.infos.insert(format!(
                "{said}: each {step} counts whole, at the time of its last sample"
            )),
        };
        Some(scan)
    }

    /// Returns a scan with one state of each series.
    pub(super) fn of_series(&self) -> Option<Scan> {
        self.step_ns.and_then(|_| self.states(&StateRequest::new(None, Vec::new())))
    }

    fn states(&self, request: &StateRequest) -> Option<Scan> {
        self.scan.state_share(request).map(|_| self.scan.clone().only_states(request))
    }
}

fn parts_of(summary: Summary) -> &'static [StatePart] {
    match summary {
        Summary::Edges => &[StatePart::First, StatePart::Last],
        Summary::Min => &[StatePart::Min],
        Summary::Max => &[StatePart::Max],
        Summary::Sum => &[StatePart::Sum],
        Summary::Count => &[StatePart::Count],
    }
}

/// Returns states with so many tags as rows: the time, the tags, then a value for each metric.
pub(super) fn as_rows(states: &RecordBatch, tags: usize, summary: Summary) -> Result<RecordBatch> {
    let (tags, rest) = states.columns().split_at(tags);
    let (times, parts) = rest.split_at(STATE_COLUMNS);
    let mut columns: Vec<ArrayRef> = Vec::new();
    if summary == Summary::Edges {
        let pairs: Vec<_> = (0..states.num_rows()).flat_map(|row| [(0, row), (1, row)]).collect();
        let twice = UInt32Array::from_iter_values(pairs.iter().map(|(_, row)| *row as u32));
        let edges = |pair: &[ArrayRef]| interleave(&[pair[0].as_ref(), pair[1].as_ref()], &pairs);
        columns.push(edges(times)?);
        for tag in tags {
            columns.push(take(tag, &twice, None)?);
        }
        for pair in parts.chunks(2) {
            columns.push(edges(pair)?);
        }
    } else {
        columns.push(Arc::clone(&times[1]));
        columns.extend_from_slice(tags);
        for part in parts {
            columns.push(match part.as_primitive_opt::<Int64Type>() {
                // A window without values is no sample.
                Some(counts) if summary == Summary::Count => {
                    nullif(counts, &eq(counts, &Int64Array::new_scalar(0))?)?
                }
                _ => Arc::clone(part),
            });
        }
    }
    let named = columns.into_iter().enumerate().map(|(at, column)| (at.to_string(), column));
    Ok(RecordBatch::try_from_iter(named)?)
}
