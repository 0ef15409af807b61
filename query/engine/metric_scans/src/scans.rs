//! Opens the scans of a selected table. Their columns are the time, the tags, any native histograms, then the fields.

use std::ops::RangeInclusive;
use std::sync::Arc;

use cluster::state_rows::{SourcePlace, StateSource};
use cluster::{ReadOptions, Scan, ScanColumn, ScanPart, ScanRequest, SeriesFilter, TagTest};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use execution::storage_error::storage_error;
use execution::table::context::{OpenedScan, ScanContext, ScanNotices, StoredRows};
use execution::window_states::history::{self, History};
use futures::future::BoxFuture;
use model::schema::time_type;
use model::time::DAY_NS;
use model::time::MILLISECOND_NS;
use model::windows::{WindowSet, window_of};
use model::{ColumnId, TableSchema, TimeRange, ValueType};
use promql::{Matcher, Test};
use values::error::Result;

use crate::Scope;
use crate::history::HistoryScan;
use crate::metrics::Selected;

/// Tables whose scans are opened at once.
pub(super) const OPENED_AT_ONCE: usize = 16;

/// A table that is ready to be read.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) selected: Arc<Selected>,
    /// The scans that have series, each with the times in which no other bucket has rows.
    pub(super) scans: Vec<(Scan, RangeInclusive<i64>)>,
    pub(super) history: Vec<HistoryScan>,
}

impl Scope {
    /// Returns the context of scans that are not part of a statement of SQL.
    pub(super) fn scan_context(&self) -> ScanContext {
        ScanContext {
            notices: ScanNotices::default(),
            view: self.instance.cluster().read_view_from(self.from).into(),
            transaction: None,
            stored_rows: StoredRows::Visible,
            has_pinned_states: false.into(),
        }
    }

    /// Opens the scans of a table's tags, and of its metrics if samples are wanted.
    pub(super) fn open<'a>(
        &'a self,
        (selected, wants_samples): (Arc<Selected>, bool),
        times_ms: &RangeInclusive<i64>,
        context: &'a ScanContext,
    ) -> BoxFuture<'a, Result<Opened>> {
        let min = times_ms.start().saturating_mul(MILLISECOND_NS);
        let max = times_ms.end().saturating_mul(MILLISECOND_NS).saturating_add(MILLISECOND_NS - 1);
        Box::pin(async move {
            let oldest_ns =
                self.database()?.visible_from(selected.table.id, self.instance.old_by_ns());
            let request =
                request(&selected, wants_samples, TimeRange { min: min.max(oldest_ns), max });
            let mut parts = self.scan(&request, context).await?;
            let count = parts.len();
            parts.retain(|part| history::kept_in(&self.catalog, &selected.table, part).is_none());
            let mut old = Vec::new();
            if min < oldest_ns || parts.len() < count {
                let asked = ScanRequest { times: TimeRange { min, max }, ..request.clone() };
                old = Box::pin(self.open_history(&selected.table, &asked, oldest_ns, context))
                    .await?;
            }
            parts.retain(|part| part.scan.counts().series > 0);
            parts.iter_mut().for_each(|part| part.times.min = part.times.min.max(oldest_ns));
            let all = parts.iter().chain(old.iter().map(|(part, _)| part));
            let neighbours = Neighbours::new(all.map(|part| part.times).collect(), &request);
            let scans = parts.into_iter().map(|part| neighbours.with_times(part)).collect();
            let history = old.into_iter().map(|(part, step_ns)| {
                let (scan, complete_ms) = neighbours.with_times(part);
                HistoryScan { scan, complete_ms, step_ns }
            });
            Ok(Opened { selected, scans, history: history.collect() })
        })
    }

    /// Opens the times of a request that have only window states. Returns each scan with the step that it can give.
    async fn open_history(
        &self,
        table: &TableSchema,
        request: &ScanRequest,
        oldest_ns: i64,
        context: &ScanContext,
    ) -> Result<Vec<(ScanPart, Option<i64>)>> {
        // A window is read only if it starts within the times, and every step divides a day.
        let asked = TimeRange { min: window_of(request.times.min, DAY_NS).min, ..request.times };
        let expired = TimeRange { max: asked.max.min(oldest_ns.saturating_sub(1)), ..asked };
        let bands = match asked.min < oldest_ns {
            true => history::bands(&self.catalog, table, expired, self.instance.old_by_ns()),
            false => Vec::new(),
        };
        let mut thin = Vec::new();
        if self.catalog.has_thin_buckets(table.database) {
            let times = TimeRange { min: asked.min.max(oldest_ns), ..asked };
            thin = self.scan(&ScanRequest { times, ..request.clone() }, context).await?;
            thin.retain(|part| history::kept_in(&self.catalog, table, part).is_some());
            thin.iter_mut().for_each(|part| part.times.min = part.times.min.max(oldest_ns));
        }
        let state_rows = history::state_rows(
            &self.catalog,
            self.database()?,
            table,
            asked,
            self.instance.old_by_ns(),
        );
        let Some(mut history) =
            History::new(&self.catalog, (table, asked), &bands, thin, state_rows)
        else {
            return Ok(Vec::new());
        };
        for band in &bands {
            let parts =
                self.scan(&ScanRequest { times: band.times, ..request.clone() }, context).await?;
            history.add(&self.catalog, table, Some(band), parts);
        }
        if let Some(table) = self.catalog.table_by_id(table.id) {
            let options = ReadOptions { view: Some(&context.view), ..Default::default() };
            let source = StateSource {
                table,
                place: SourcePlace::Cluster(self.instance.cluster(), options),
            };
            history.open_state_rows(source, request).await.map_err(storage_error)?;
        }
        Ok(history.in_finest_steps(table.id, &set_of(request)))
    }

    /// Pins the scans of a request, and tells the transaction of them.
    async fn scan(&self, request: &ScanRequest, context: &ScanContext) -> Result<Vec<ScanPart>> {
        if request.times.is_empty() {
            return Ok(Vec::new());
        }
        let (database, transaction) = (self.database()?.id, context.transaction.as_ref());
        let held = transaction.map_or(&[][..], |transaction| &transaction.held);
        let options = ReadOptions { from: self.from, held, view: Some(&context.view) };
        let scans = self.instance.cluster().scan_with(database, request, options).await;
        let scans = scans.map_err(storage_error)?;
        if let Some(transaction) = transaction {
            let (table, times, mark) = (request.table, request.times, Some(scans.mark));
            transaction.observer.opened(OpenedScan { database, table, times, mark });
        }
        Ok(scans.parts)
    }
}

/// Returns the tags and fields that states must have for a request. The step is left open.
fn set_of(request: &ScanRequest) -> WindowSet {
    let SeriesFilter { terms, tests } = &request.filter;
    let tested = terms.iter().map(|term| term.0).chain(tests.iter().map(|test| test.0));
    let mut set = WindowSet {
        step_ns: DAY_NS,
        tags: tested.collect(),
        fields: Vec::new(),
        sketches: Vec::new(),
    };
    for column in &request.columns {
        match column {
            ScanColumn::Tag(id) => set.tags.push(*id),
            // States keep no native histograms.
            ScanColumn::Time | ScanColumn::Field(_, ValueType::Str) => {}
            ScanColumn::Field(id, value_type) => set.fields.push((*id, *value_type)),
        }
    }
    set
}

fn request(selected: &Selected, wants_samples: bool, times: TimeRange) -> ScanRequest {
    let mut columns = vec![(ScanColumn::Time, time_type())];
    columns.extend(selected.tags.iter().map(|(tag, _)| (ScanColumn::Tag(*tag), DataType::Utf8)));
    if let Some((field, _)) = selected.native.filter(|_| wants_samples) {
        columns.push((ScanColumn::Field(field, ValueType::Str), DataType::Utf8));
    }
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
        lookups: Vec::new(),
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

/// The times of all scans of a table.
struct Neighbours {
    times: Vec<TimeRange>,
    /// The schema of the scans, with tags as dictionaries.
    schema: SchemaRef,
}

impl Neighbours {
    fn new(times: Vec<TimeRange>, request: &ScanRequest) -> Self {
        let numbered = DataType::Dictionary(Box::new(DataType::UInt32), Box::new(DataType::Utf8));
        let fields = request.schema.fields().iter().zip(&request.columns);
        let fields = fields.map(|(field, column)| match column {
            ScanColumn::Tag(_) => field.as_ref().clone().with_data_type(numbered.clone()),
            _ => field.as_ref().clone(),
        });
        Self { times, schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())) }
    }

    /// Returns a scan with the whole milliseconds between its neighbours.
    fn with_times(&self, ScanPart { times, mut scan }: ScanPart) -> (Scan, RangeInclusive<i64>) {
        scan.in_schema(&self.schema);
        let is_first = self.times.iter().all(|other| other.min >= times.min);
        let is_last = self.times.iter().all(|other| other.max <= times.max);
        let low = if is_first { i64::MIN } else { (times.min - 1).div_euclid(MILLISECOND_NS) + 1 };
        let high = if is_last { i64::MAX } else { (times.max + 1).div_euclid(MILLISECOND_NS) - 1 };
        (scan, low..=high)
    }
}
