//! The statistics that a scan gives the planner, from the footers of its files.

use std::sync::Arc;

use cluster::{ExactCounts, Scan, ScanColumn, ScanRequest};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::stats::Precision;
use datafusion::common::{ScalarValue, Statistics};
use expressions::functions::stored::from_stored;
use model::ValueType;

use super::TskvScanExec;

impl TskvScanExec {
    /// Returns the scan with exact statistics, if rows in memory or a few overlaps were in their way.
    /// It reads those, so it is for plans that statistics answer.
    pub(crate) fn with_totals(&self) -> Option<Self> {
        let is_whole = self.limit.is_none() && !self.last_rows && !self.has_left_out;
        if !is_whole || self.is_of_states() || self.is_known() || self.is_small() {
            return None;
        }
        let totals = self.partitions.iter().flatten().map(|scan| match scan {
            Scan::Here(scan) => scan.totals(),
            _ => None,
        });
        let totals: Vec<ExactCounts> = totals.collect::<Option<_>>()?;
        let statistics = exact_statistics(&self.request, &self.schema, &totals);
        Some(Self { statistics, ..self.clone() })
    }
}

/// Tells what is exactly known of all rows, so that counts and extremes need no reading; else about how
/// many rows there are, so that few are not given to many threads.
pub(super) fn statistics(
    request: &ScanRequest,
    schema: &SchemaRef,
    scans: &[Scan],
    limit: Option<usize>,
) -> Arc<Statistics> {
    let mut statistics = Statistics::new_unknown(schema);
    let exact: Option<Vec<ExactCounts>> = scans.iter().map(Scan::exact).collect();
    let Some(exact) = exact else {
        let expected: Option<usize> = scans.iter().map(Scan::rows_expected).sum();
        if let Some(expected) = expected {
            let most = limit.unwrap_or(usize::MAX);
            statistics.num_rows = Precision::Inexact(expected.min(most));
        }
        return Arc::new(statistics);
    };
    exact_statistics(request, schema, &exact)
}

fn exact_statistics(
    request: &ScanRequest,
    schema: &SchemaRef,
    exact: &[ExactCounts],
) -> Arc<Statistics> {
    let mut statistics = Statistics::new_unknown(schema);
    let rows = exact.iter().map(|one| one.rows).sum();
    statistics.num_rows = Precision::Exact(rows);
    let mut field = 0;
    let columns = request.columns.iter().zip(schema.fields());
    for ((column, shown), found) in columns.zip(&mut statistics.column_statistics) {
        match column {
            ScanColumn::Time => {
                let times = exact.iter().filter_map(|one| one.times);
                let time = |ns| {
                    extreme(&ScalarValue::TimestampNanosecond(Some(ns), None), shown.data_type())
                };
                found.null_count = Precision::Exact(0);
                if let Some(low) = times.clone().map(|times| times.min).min() {
                    found.min_value = time(low);
                }
                if let Some(high) = times.map(|times| times.max).max() {
                    found.max_value = time(high);
                }
            }
            ScanColumn::Tag(_) => {}
            ScanColumn::Field(_, value_type) => {
                let nulls = exact.iter().map(|one| one.columns[field].0).sum();
                found.null_count = Precision::Exact(nulls);
                let ranges = exact.iter().filter_map(|one| one.columns[field].1);
                let values = ranges.flat_map(|(low, high)| [low, high]);
                let values: Vec<ScalarValue> =
                    values.filter_map(|bits| scalar(bits, *value_type)).collect();
                let least = values.iter().min_by(|a, b| order(a, b));
                let greatest = values.iter().max_by(|a, b| order(a, b));
                if let (Some(least), Some(greatest)) = (least, greatest) {
                    found.min_value = extreme(least, shown.data_type());
                    found.max_value = extreme(greatest, shown.data_type());
                }
                field += 1;
            }
        }
    }
    Arc::new(statistics)
}

/// Returns a stored minimum or maximum in the type of its column, which has the same order.
fn extreme(stored: &ScalarValue, shown: &DataType) -> Precision<ScalarValue> {
    let array = stored.to_array().and_then(|stored| from_stored(&stored, shown));
    let value = array.and_then(|array| ScalarValue::try_from_array(&array, 0));
    value.map_or(Precision::Absent, Precision::Exact)
}

fn order(a: &ScalarValue, b: &ScalarValue) -> std::cmp::Ordering {
    a.partial_cmp(b).unwrap_or(std::cmp::Ordering::Equal)
}

fn scalar(bits: u64, value_type: ValueType) -> Option<ScalarValue> {
    match value_type {
        ValueType::I64 => Some(ScalarValue::Int64(Some(bits.cast_signed()))),
        ValueType::U64 => Some(ScalarValue::UInt64(Some(bits))),
        ValueType::F64 => Some(ScalarValue::Float64(Some(f64::from_bits(bits)))),
        ValueType::Bool | ValueType::Str => None,
    }
}
