//! Opens the scans of a selected table. Their columns are the time, the tags, then the fields.

use std::ops::RangeInclusive;
use std::sync::Arc;

use cluster::{ReadOptions, Scan, ScanColumn, ScanPart, ScanRequest, SeriesFilter, TagTest};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use execution::storage_error::storage_error;
use execution::table::context::{OpenedScan, ScanContext, ScanNotices};
use futures::future::BoxFuture;
use model::schema::time_type;
use model::time::Span;
use model::{ColumnId, TimeRange};
use promql::{Matcher, Query, Test};
use values::error::Result;

use crate::promql::Scope;
use crate::promql::metrics::Selected;

pub(super) const MS_NS: i64 = 1_000_000;
/// Tables whose scans are opened at once.
pub(super) const OPENED_AT_ONCE: usize = 16;

/// A table that is ready to be read.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) selected: Arc<Selected>,
    /// The scans that have series, each with the times in which no other bucket has rows.
    pub(super) scans: Vec<(Scan, RangeInclusive<i64>)>,
}

impl Scope {
    /// Returns the context of scans that are not part of a statement of SQL.
    pub(super) fn scan_context(&self) -> ScanContext {
        ScanContext {
            notices: ScanNotices::default(),
            view: self.instance.cluster().read_view(),
            transaction: None,
        }
    }

    /// Returns the time before which rows have outlived the TTL.
    fn oldest_ns(&self, database: &meta::Database) -> i64 {
        match database.options.ttl {
            Span::Infinite => i64::MIN,
            Span::Ns(ttl) => self.instance.old_by_ns().saturating_sub(ttl),
        }
    }

    /// Returns a warning if a query reaches into times of which only downsampled history is kept.
    pub(super) fn downsampled_warning(&self, query: &Query) -> Option<String> {
        let database = self.database().ok()?;
        let start_ms = query.selections().iter().map(|it| *it.times_ms.start()).min()?;
        let is_too_old = start_ms.saturating_mul(MS_NS) < self.oldest_ns(database);
        (is_too_old && !self.catalog.retained(database.id).is_empty()).then(|| {
            "samples older than the TTL are downsampled, and PromQL does not read them".to_owned()
        })
    }

    /// Opens the scans of a table's tags, and of its metrics if samples are wanted.
    pub(super) fn open<'a>(
        &'a self,
        (selected, wants_samples): (Arc<Selected>, bool),
        times_ms: &RangeInclusive<i64>,
        context: &'a ScanContext,
    ) -> BoxFuture<'a, Result<Opened>> {
        let min = times_ms.start().saturating_mul(MS_NS);
        let max = times_ms.end().saturating_mul(MS_NS).saturating_add(MS_NS - 1);
        Box::pin(async move {
            let (database, cluster) = (self.database()?, self.instance.cluster());
            let times = TimeRange { min: min.max(self.oldest_ns(database)), max };
            if times.min > times.max {
                return Ok(Opened { selected, scans: Vec::new() });
            }
            let request = request(&selected, wants_samples, times);
            let transaction = context.transaction.as_ref();
            let held = transaction.map_or(&[][..], |transaction| &transaction.held);
            let options = ReadOptions { from: self.from, held, view: Some(&context.view) };
            let scans = cluster.scan_with(database.id, &request, options).await;
            let scans = scans.map_err(storage_error)?;
            if let Some(transaction) = transaction {
                let (database, table, mark) = (database.id, request.table, Some(scans.mark));
                transaction.observer.opened(OpenedScan { database, table, times, mark });
            }
            Ok(Opened { selected, scans: with_times(scans.parts, &request) })
        })
    }
}

fn request(selected: &Selected, wants_samples: bool, times: TimeRange) -> ScanRequest {
    let mut columns = vec![(ScanColumn::Time, time_type())];
    columns.extend(selected.tags.iter().map(|(tag, _)| (ScanColumn::Tag(*tag), DataType::Utf8)));
    for metric in selected.metrics.iter().filter(|_| wants_samples) {
        columns
            .push((ScanColumn::Field(metric.field, metric.value_type), metric.value_type.arrow()));
    }
    let field = |(at, (_, data_type)): (usize, &(_, DataType))| {
        Field::new(at.to_string(), data_type.clone(), true)
    };
    ScanRequest {
        table: selected.table.id,
        schema: Arc::new(Schema::new(columns.iter().enumerate().map(field).collect::<Vec<_>>())),
        columns: columns.into_iter().map(|(column, _)| column).collect(),
        times,
        filter: filter(&selected.matchers),
        values: Vec::new(),
        // Only samples are merged by their tags.
        order: selected.tags.iter().filter(|_| wants_samples).map(|(tag, _)| *tag).collect(),
    }
}

/// Returns whether storage answers a matcher. NULL passes none of its tests, but it can be in a list of values.
pub(super) fn is_pushed(matcher: &Matcher) -> bool {
    (matches!(matcher.test, Test::OneOf(_)) && !matcher.is_negated) || !matcher.matches("")
}

fn filter(matchers: &[(ColumnId, Matcher)]) -> SeriesFilter {
    let mut filter = SeriesFilter::default();
    for (tag, matcher) in matchers.iter().filter(|(_, matcher)| is_pushed(matcher)) {
        match (&matcher.test, matcher.is_negated) {
            (Test::OneOf(values), false) => {
                let null = matcher.matches("").then_some(None);
                filter.terms.push((*tag, values.iter().cloned().map(Some).chain(null).collect()));
            }
            (Test::OneOf(values), true) => {
                filter.tests.push((*tag, TagTest::NoneOf(values.clone())))
            }
            (Test::Matches(regex), negated) => {
                let pattern = regex.as_str().to_owned();
                filter.tests.push((*tag, TagTest::Matches { pattern, negated }));
            }
        }
    }
    filter
}

/// Returns the scans that have series, each with the whole milliseconds between its neighbouring buckets.
fn with_times(mut parts: Vec<ScanPart>, request: &ScanRequest) -> Vec<(Scan, RangeInclusive<i64>)> {
    parts.retain(|part| part.scan.counts().series > 0);
    let buckets: Vec<TimeRange> = parts.iter().map(|part| part.times).collect();
    let numbered = DataType::Dictionary(Box::new(DataType::UInt32), Box::new(DataType::Utf8));
    let fields = request.schema.fields().iter().map(|field| match field.data_type() {
        DataType::Utf8 => field.as_ref().clone().with_data_type(numbered.clone()),
        _ => field.as_ref().clone(),
    });
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let scan = |ScanPart { times, mut scan }| {
        scan.in_schema(&schema);
        let is_first = buckets.iter().all(|other| other.min >= times.min);
        let is_last = buckets.iter().all(|other| other.max <= times.max);
        let low = if is_first { i64::MIN } else { (times.min - 1).div_euclid(MS_NS) + 1 };
        let high = if is_last { i64::MAX } else { (times.max + 1).div_euclid(MS_NS) - 1 };
        (scan, low..=high)
    };
    parts.into_iter().map(scan).collect()
}
