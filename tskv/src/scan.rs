//! Reads a table out of one vnode as Arrow batches of rows or of window states, series in the order of their tags.
//!
//! Order: where [`VnodeScan::is_ordered`] says so, rows come by tag values (NULLs last), then time.

use std::sync::Arc;

use arrow::array::{ArrayRef, TimestampNanosecondArray};
use arrow::buffer::ScalarBuffer;
use arrow::datatypes::{DataType, Field, FieldRef, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use model::{ColumnId, TableId, TimeRange, ValueType};
use runs::{Run, RunColumn, ValueTest};
use serde::{Deserialize, Serialize};
use window_states::StateRequest;

use crate::commit_times::{LastCommits, SeenCommits};
use crate::decoded::DecodedCache;
use crate::error::{Error, Result};
use crate::index::{SeriesFilter, SeriesView};
use crate::ordered::{OrderedSeries, SeriesAsked};
use crate::reader::exact::ExactCounts;
use crate::reader::known::RowGroupStatistics;
use crate::reader::row_filter::RowFilter;
use crate::reader::seek::OpenSeek;
use crate::reader::states::{StateQuery, StateReader, rows_in_states};
use crate::reader::top_times::{TopTimes, TopTimesFilter};
use crate::reader::turns::Turn;
use crate::reader::{RowReader, RowRequest, ScanCounts};
use crate::seek::{Ends, Seek};
use crate::snapshot::Snapshot;
use crate::tsm::Lookup;
use crate::version::SuperVersion;

/// Rows of a batch.
const BATCH_ROWS: usize = 8_192;
/// Above this many series, rows in order of tags are given only where series are long.
const ORDERED_SERIES_MAX: usize = 16_384;
/// So many rows make a series long.
const ROWS_LONG: usize = 1_024;
/// The key in the metadata of a tag's field that makes it sort as an integer.
// FORMAT: docs/formats/rpc.md, v1
const INTEGER_ORDER: &str = "cnosdb.integer_order";

/// A column of the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScanColumn {
    /// The time.
    Time,
    /// A tag.
    Tag(ColumnId),
    /// A field.
    Field(ColumnId, ValueType),
}

/// What to read.
#[derive(Clone, Debug)]
pub struct ScanRequest {
    /// The table.
    pub table: TableId,
    /// The columns of the answer, in order.
    pub columns: Vec<ScanColumn>,
    /// The schema of the answer: one field for each of `columns`. A tag that is a dictionary there comes as one,
    /// in which each series of the scan has its place; two places may have the same text.
    pub schema: SchemaRef,
    /// Rows outside are not returned.
    pub times: TimeRange,
    /// Series it does not keep are not returned.
    pub filter: SeriesFilter,
    /// Rows that fail one of these may be left out; the fields are among the columns.
    pub values: Vec<ValueTest>,
    /// Who asks must keep only the rows that have a value of each of these.
    pub lookups: Vec<Lookup>,
    /// All tags of the table, in the order rows are to come by.
    pub order: Vec<ColumnId>,
}

impl ScanRequest {
    /// Returns whether rows may be left out for their fields.
    pub fn tests_fields(&self) -> bool {
        !self.values.is_empty() || !self.lookups.is_empty()
    }

    /// Marks the field of a tag whose strings spell integers, so that 9 comes before 10.
    pub fn in_integer_order(tag: Field) -> Field {
        tag.with_metadata([(INTEGER_ORDER.to_owned(), "true".to_owned())].into())
    }

    fn integer_tags(&self) -> Vec<ColumnId> {
        let tags = self.tags().into_iter().zip(self.tag_fields());
        let marked = tags.filter(|(_, field)| field.metadata().contains_key(INTEGER_ORDER));
        marked.map(|(id, _)| id).collect()
    }

    /// Returns the tags of the answer, in order.
    fn tags(&self) -> Vec<ColumnId> {
        let tags = self.columns.iter().filter_map(|column| match column {
            ScanColumn::Tag(id) => Some(*id),
            ScanColumn::Time | ScanColumn::Field(..) => None,
        });
        tags.collect()
    }

    /// Returns the schema's fields of these tags.
    fn tag_fields(&self) -> impl Iterator<Item = &FieldRef> {
        let fields = self.columns.iter().zip(self.schema.fields());
        fields.filter(|(column, _)| matches!(column, ScanColumn::Tag(_))).map(|(_, field)| field)
    }

    /// Returns which states answer it.
    fn state_query(&self, request: &StateRequest) -> StateQuery {
        let mut tags = self.tags();
        tags.extend(self.filter.terms.iter().map(|(tag, _)| *tag));
        tags.extend(self.filter.tests.iter().map(|(tag, _)| *tag));
        let step_ns = request.step_ns.map(|step| step.max(1));
        // The states of a window set have lost the order of their series.
        let tags = (!request.breaks_ties).then_some(tags);
        StateQuery { step_ns, layout: request.layout(), tags }
    }
}

/// A scan under way. It sees what was visible when it was opened; a clone starts where it stands.
#[derive(Clone)]
pub struct VnodeScan {
    request: ScanRequest,
    pinned: Arc<SuperVersion>,
    reader: RowReader,
    /// Reads instead of `reader` if states are asked for.
    states: Option<Box<OpenStates>>,
    tags: Tags,
    ordered: bool,
    seek: Option<OpenSeek>,
    index: Arc<SeriesView>,
    rows_about: usize,
    /// What is left of the last run.
    open: Option<OpenRun>,
    top_times: Option<TopTimesFilter>,
    snapshot: Arc<Snapshot>,
    commits: LastCommits,
}

/// The tags of the series.
#[derive(Clone)]
enum Tags {
    /// All of them, in visiting order.
    Known(Arc<OrderedSeries>),
    /// Where they are looked up as rows come.
    Within(Arc<SeriesView>),
}

impl std::fmt::Debug for VnodeScan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VnodeScan").field("counts", &self.counts()).finish_non_exhaustive()
    }
}

/// A run that is given out batch by batch.
#[derive(Clone)]
struct OpenRun {
    series: ScalarBuffer<u32>,
    times: ArrayRef,
    columns: Vec<RunColumn>,
    /// The first row of the next batch.
    next: usize,
}

/// States that are given out batch by batch.
#[derive(Clone)]
struct OpenStates {
    request: StateRequest,
    reader: StateReader,
    /// What is left of the last unit: the places of the series, and the other columns.
    series: ScalarBuffer<u32>,
    columns: Vec<ArrayRef>,
}

impl OpenRun {
    fn new(run: Run) -> Self {
        let Run { series, times, columns, .. } = run;
        let times = TimestampNanosecondArray::new(times, None);
        let times = times.with_timezone(model::schema::TIME_ZONE);
        Self { series, times: Arc::new(times), columns, next: 0 }
    }
}

impl VnodeScan {
    pub(crate) fn new(
        pinned: SuperVersion,
        (mut ids, index): (Vec<u32>, SeriesView),
        request: ScanRequest,
        snapshot: Arc<Snapshot>,
        commits: LastCommits,
    ) -> Result<Self> {
        let index = Arc::new(index);
        let (mut rows_about, decoded) = (rows_about(&pinned, &request), &snapshot.decoded);
        let keeps_keys = ids.len() <= ORDERED_SERIES_MAX || rows_about / ids.len() >= ROWS_LONG;
        // Without the first of them nobody can tell that rows come in the order of their tags.
        let first = request.order.first().map(|first| ScanColumn::Tag(*first));
        let ordered = keeps_keys && first.is_none_or(|first| request.columns.contains(&first));
        let tags = if ordered || (keeps_keys && !request.tags().is_empty()) {
            let order = if ordered { request.order.clone() } else { Vec::new() };
            let asked = SeriesAsked::new(&index, request.table, &ids, (order, request.tags()));
            let asked = asked.with_integers(request.integer_tags());
            let series = ordered_series(&index, ids, asked, decoded)?;
            ids = series.ids.clone();
            Tags::Known(series)
        } else {
            Tags::Within(Arc::clone(&index))
        };
        let fields = request.columns.iter().filter_map(|column| match column {
            ScanColumn::Field(id, value_type) => Some((*id, *value_type)),
            ScanColumn::Time | ScanColumn::Tag(_) => None,
        });
        let rows = RowRequest {
            table: request.table,
            times: request.times,
            fields: fields.collect(),
            series: ids,
            tests: request.values.clone(),
        };
        let mut reader = RowReader::new(&pinned, rows).with_cache(Arc::clone(decoded));
        for lookup in &request.lookups {
            rows_about -= snapshot.damage.note(reader.look_up(lookup))?;
        }
        Ok(Self {
            reader,
            pinned: Arc::new(pinned),
            states: None,
            tags,
            ordered,
            seek: None,
            index,
            rows_about,
            open: None,
            top_times: None,
            request,
            snapshot,
            commits,
        })
    }

    /// Returns how long ago the newest transactions that the scan sees were applied.
    pub fn seen_commits(&self) -> SeenCommits {
        self.commits.seen_now()
    }

    /// Returns the moment that the scan reads.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.snapshot)
    }

    /// Returns what is read.
    pub fn request(&self) -> &ScanRequest {
        &self.request
    }

    /// Has the answer come in a schema that differs in which tags are dictionaries.
    pub fn in_schema(&mut self, schema: &SchemaRef) {
        self.request.schema = Arc::clone(schema);
    }

    /// Splits the scan by series into about `parts` scans; read one after another they yield what this
    /// one would.
    pub fn split(self, parts: usize) -> Vec<Self> {
        let series = self.reader.series().len();
        let parts = parts.clamp(1, series.max(1));
        let part = |number: usize| {
            let mut scan = self.clone();
            let (start, end) = (series * number / parts, series * (number + 1) / parts);
            scan.reader.restrict(start, end);
            if let Some(states) = &mut scan.states {
                states.reader.restrict(start, end);
            }
            scan
        };
        (0..parts).map(part).collect()
    }

    /// Returns a copy of a scan that has not begun, which yields a subsequence of its rows. All turns
    /// together yield each row once, unless they are restricted further. `None` for seeks and states.
    pub fn in_turn(&self, turn: Turn) -> Option<Self> {
        let has_all_rows = self.states.is_none() && self.seek.is_none() && self.top_times.is_none();
        let mut scan = has_all_rows.then(|| self.clone())?;
        scan.reader.take_turn(turn);
        Some(scan)
    }

    /// Returns whether rows come by tag values, then time.
    pub fn is_ordered(&self) -> bool {
        self.ordered
    }

    /// Returns whether rows come by the first tag, then time: no two series have the same value there.
    pub fn first_tag_is_unique(&self) -> bool {
        matches!(&self.tags, Tags::Known(series) if series.first_is_unique)
    }

    /// Returns times that include all its rows; `None` where it has none.
    pub fn times_held(&self) -> Option<TimeRange> {
        match &self.pinned.closed {
            Some(kept) => Some(kept.times.intersect(&self.request.times)).filter(|t| !t.is_empty()),
            None => self.reader.times_held(),
        }
    }

    /// Leaves out the rows outside of some times. The scan must not have begun.
    pub fn narrow(&mut self, times: TimeRange) {
        self.request.times = self.request.times.intersect(&times);
        self.reader.narrow(times);
        if let Some(open) = &mut self.states {
            let query = self.request.state_query(&open.request);
            open.reader = StateReader::instead_of(&self.reader, &self.pinned, query);
        }
    }

    /// Returns what is known of the rows without reading them; `None` where only reading tells.
    pub fn exact(&self) -> Option<ExactCounts> {
        self.has_all_rows().then(|| self.reader.exact())?
    }

    /// Does the same for a scan that has not begun, with a look at the values in memory and at the keys of a
    /// few row groups. Of the parts of a split scan, the first answers for all.
    pub fn totals(&self) -> Option<ExactCounts> {
        self.has_all_rows().then(|| self.reader.totals())?
    }

    fn has_all_rows(&self) -> bool {
        self.request.filter.is_empty() && !self.request.tests_fields() && self.states.is_none()
    }

    /// Returns about how many rows lie in row groups that need perhaps not be read, of whatever series.
    pub fn rows_known_about(&self) -> usize {
        if self.knows_groups() { self.reader.rows_of_single_series() } else { 0 }
    }

    fn knows_groups(&self) -> bool {
        let has_tags = matches!(self.tags, Tags::Known(_)) || self.request.tags().is_empty();
        has_tags && !self.request.tests_fields() && self.seek.is_none() && self.states.is_none()
    }

    /// Returns row groups that an aggregate need not read, `most` of them at most, in the order of their rows.
    pub fn known_groups(&self, most: usize) -> Vec<RowGroupStatistics> {
        if self.knows_groups() { self.reader.known_groups(most) } else { Vec::new() }
    }

    /// Returns the tags asked for of row groups this scan knows, in order: a value for each group.
    pub fn tags_of(&self, known: &[RowGroupStatistics]) -> Vec<ArrayRef> {
        let Tags::Known(series) = &self.tags else { return Vec::new() };
        let places: Vec<u32> = known.iter().map(|group| group.series).collect();
        (0..self.request.tags().len()).map(|number| series.texts(number, &places)).collect()
    }

    /// Has the scan leave out row groups it knows.
    pub fn leave_out(&mut self, known: &[RowGroupStatistics]) {
        self.reader.leave_out(known);
        self.rows_about -= known.iter().map(|group| group.rows).sum::<usize>();
    }

    /// Makes the scan yield only the last row of each series.
    pub fn only_last_rows(mut self) -> Self {
        self.seek(Arc::new(Ends::LAST_ROW.into()));
        self
    }

    /// Lets a scan that has not begun leave out the rows that a seek does not ask for.
    pub fn seek(&mut self, seek: Arc<Seek>) {
        self.seek = Some(OpenSeek::new(seek));
    }

    /// Makes a scan that has not begun yield window states of all its rows instead, in the schema of
    /// [`StateRequest::schema`]: at most one for each series and window, or several neighbours if they have numerics.
    /// Its fields and tests of values are ignored.
    /// The state of a window set comes under the tags of one of its series.
    #[must_use]
    pub fn only_states(mut self, request: &StateRequest) -> Self {
        let query = self.request.state_query(request);
        self.states = Some(Box::new(OpenStates {
            request: request.clone(),
            reader: StateReader::instead_of(&self.reader, &self.pinned, query),
            series: Vec::new().into(),
            columns: Vec::new(),
        }));
        self
    }

    /// Returns about how many rows stored states would spare a scan of states, with those that thin files once had.
    pub fn rows_in_states(&self, request: &StateRequest) -> usize {
        let asked = (self.request.table, self.request.times);
        let (rows, thin) = rows_in_states(&self.pinned, asked, &self.request.state_query(request));
        if rows == 0 {
            return thin;
        }
        // `rows` are those of all series within the times.
        let wanted = self.reader.rows_expected() as f64 / self.reader.rows_of_all().max(1) as f64;
        (rows as f64 * wanted.min(1.0)) as usize + thin
    }

    /// Tells the scan that no more rows than these are wanted; it may yield more.
    pub fn limit(&mut self, rows: usize) {
        self.reader.limit(rows);
    }

    /// Lets the scan leave out rows that are not among the first by time.
    pub fn only_top_times(&mut self, wanted: TopTimes) {
        self.top_times = Some(TopTimesFilter::new(wanted));
    }

    /// Lets a scan of all rows leave out those that fail a filter. It then also yields empty batches.
    pub fn filter_rows(&mut self, filter: Arc<RowFilter>) {
        if self.seek.is_none() && self.states.is_none() {
            self.reader.filter_rows(filter);
        }
    }

    /// Lets a scan of rows without tags yield them in any order, also within a series.
    pub fn allow_any_order(&mut self) {
        if !self.ordered && self.request.tags().is_empty() {
            self.reader.allow_any_order();
        }
    }

    /// Returns about how many rows lie in what has to be read.
    pub fn rows_about(&self) -> usize {
        self.rows_about
    }

    /// Returns about how many rows will come.
    pub fn rows_expected(&self) -> usize {
        match &self.states {
            Some(states) => states.reader.states_expected(self.reader.rows_expected()),
            None => {
                let seek = self.seek.as_ref().map(|open| &open.seek);
                let sought = seek.and_then(|seek| seek.rows_expected(self.counts().series));
                sought.unwrap_or_else(|| self.reader.rows_expected())
            }
        }
    }

    /// Returns whether little has to be decoded for it.
    pub fn reads_little(&self) -> bool {
        let may_be_thin = self.states.is_some() && self.pinned.closed.is_some();
        !may_be_thin && self.reader.reads_little()
    }

    /// Returns what was read so far.
    pub fn counts(&self) -> ScanCounts {
        self.states.as_ref().map_or_else(|| self.reader.counts(), |states| states.reader.counts())
    }

    /// Returns the next rows; `None` at the end. Blocks on the disk.
    ///
    /// # Errors
    /// `Corrupt`, naming file and offset; what the disk says.
    pub fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let next = if self.states.is_some() { self.read_states() } else { self.read_batch() };
        self.snapshot.damage.note(next)
    }

    fn read_states(&mut self) -> Result<Option<RecordBatch>> {
        let Some(open) = &mut self.states else { return Ok(None) };
        if open.series.is_empty() {
            let Some(states) = open.reader.next_states()? else { return Ok(None) };
            self.snapshot.read_cost.add(open.reader.take_lost_time());
            open.series = states.series().to_vec().into();
            open.columns = states.into_arrays(&open.request.parts);
        }
        let count = BATCH_ROWS.min(open.series.len());
        let left = open.series.len() - count;
        let places = open.series.slice(0, count);
        open.series = open.series.slice(count, left);
        let cut = |column: &mut ArrayRef| {
            std::mem::replace(column, column.slice(count, left)).slice(0, count)
        };
        let columns: Vec<ArrayRef> = open.columns.iter_mut().map(cut).collect();
        let schema = open.request.schema(self.request.tag_fields().cloned());
        let columns = self.tag_columns(&places)?.into_iter().chain(columns).collect();
        let batch = RecordBatch::try_new(schema, columns);
        batch.map(Some).map_err(|error| Error::Stopped(format!("scan: {error}")))
    }

    fn read_batch(&mut self) -> Result<Option<RecordBatch>> {
        let mut open = match self.open.take() {
            Some(open) => open,
            None => match self.next_run()? {
                Some(run) if run.rows() == 0 => {
                    return Ok(Some(RecordBatch::new_empty(Arc::clone(&self.request.schema))));
                }
                Some(run) => OpenRun::new(run),
                None => return Ok(None),
            },
        };
        let batch = self.batch(&open)?;
        open.next += BATCH_ROWS;
        self.open = (open.next < open.series.len()).then_some(open);
        Ok(Some(batch))
    }

    /// Returns the next run. It has rows, unless a row filter has left out those of a unit.
    fn next_run(&mut self) -> Result<Option<Run>> {
        loop {
            let run = if let Some(seek) = &mut self.seek {
                seek.next_run(&mut self.reader, &self.index)?
            } else if let Some(top_times) = &mut self.top_times {
                top_times.next_run(&mut self.reader)?
            } else {
                self.reader.next_run()?
            };
            if run.as_ref().is_none_or(|run| run.rows() > 0) || self.reader.has_row_filter() {
                return Ok(run);
            }
        }
    }

    /// Makes the next batch of a run; those of one share its columns.
    fn batch(&self, open: &OpenRun) -> Result<RecordBatch> {
        let start = open.next;
        let count = BATCH_ROWS.min(open.series.len() - start);
        let mut tags = self.tag_columns(&open.series.slice(start, count))?.into_iter();
        let columns = self.request.columns.iter().map(|column| match column {
            ScanColumn::Time => open.times.slice(start, count),
            ScanColumn::Tag(_) => tags.next().expect("one for each tag asked for"),
            ScanColumn::Field(id, _) => {
                let column = open.columns.iter().find(|column| column.id == *id);
                column.expect("a merge yields every field asked for").values.slice(start, count)
            }
        });
        let columns = columns.collect();
        let options = RecordBatchOptions::new().with_row_count(Some(count));
        let schema = Arc::clone(&self.request.schema);
        RecordBatch::try_new_with_options(schema, columns, &options)
            .map_err(|error| Error::Stopped(format!("scan: {error}")))
    }

    /// Builds the columns of the tags asked for.
    fn tag_columns(&self, places: &ScalarBuffer<u32>) -> Result<Vec<ArrayRef>> {
        let wanted = self.request.tags();
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        // A run numbers series by their places in the scan.
        let (series, places) = match &self.tags {
            Tags::Known(series) => (Arc::clone(series), places.clone()),
            Tags::Within(index) => {
                let stretches = || places.chunk_by(|a, b| a == b);
                let distinct: Vec<u32> = stretches().map(|rows| rows[0]).collect();
                let mut numbers = Vec::with_capacity(places.len());
                for (number, rows) in stretches().enumerate() {
                    numbers.resize(numbers.len() + rows.len(), number as u32);
                }
                (Arc::new(self.reader.tags_at(index, &distinct, &wanted)?), numbers.into())
            }
        };
        let tags = self.request.tag_fields().enumerate();
        // Making a dictionary checks every key, so all tags share those of the first.
        let mut first = None;
        let columns = tags.map(|(number, field)| match field.data_type() {
            DataType::Dictionary(..) => {
                let first = first.get_or_insert_with(|| series.dictionary(number, &places));
                series.dictionary_like(number, first)
            }
            _ => series.texts(number, &places),
        });
        Ok(columns.collect())
    }
}

/// Returns series in the order of their tags, those that were asked for lately where they are the same.
fn ordered_series(
    index: &SeriesView,
    ids: Vec<u32>,
    asked: SeriesAsked,
    decoded: &DecodedCache,
) -> Result<Arc<OrderedSeries>> {
    let is_cached = asked.are_many() && index.is_shared();
    let kept = if is_cached { decoded.series(&asked) } else { None };
    if let Some(kept) = kept.filter(|kept| kept.are(&ids)) {
        return Ok(kept);
    }
    let series = Arc::new(OrderedSeries::read(index, ids, &asked)?);
    if is_cached {
        decoded.put_series(asked, &series);
    }
    Ok(series)
}

/// Returns about how many rows of the table lie within the times.
fn rows_about(pinned: &SuperVersion, request: &ScanRequest) -> usize {
    let runs = pinned.runs.iter().filter(|one| one.extent.times.overlaps(&request.times));
    let in_memory: usize = runs.map(|one| one.run.rows()).sum();
    let in_files = pinned.version.files.iter().flat_map(|one| {
        let groups = &one.file.groups()[one.file.groups_of(request.table)];
        let inside = groups.iter().filter(|group| group.times.overlaps(&request.times));
        inside.map(|group| group.rows as usize)
    });
    in_memory + in_files.sum::<usize>()
}
