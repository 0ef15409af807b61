//! The scans that answer one batch of probes.
//!
//! Storage counts rows whether or not they meet a condition on fields. So a probe with too few
//! passing rows seeks deeper, and at last takes part in one pass over all rows of its keys. Each
//! round reads from the near end of the times, and stops once no probe can use further rows.

use std::sync::Arc;

use cluster::{Ends, Probes, Seek};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, Int64Array, RecordBatch, RecordBatchOptions,
    UInt32Array, new_null_array,
};
use datafusion::arrow::compute::{cast, filter_record_batch, take_arrays};
use datafusion::arrow::datatypes::{DataType, Field, Fields, Int64Type, Schema};
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::catalog::TableProvider;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{HashMap, Result, ScalarValue};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, ident, lit};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::Count;
use futures::TryStreamExt;
use model::points::array_bytes;
use model::time::DAY_NS;
use model::{ColumnId, TimeRange};

use super::candidates::{Candidates, KeyProbes, Probe, ScannedRows, hull, interleaved};
use super::{Expression, SeekQuery, pushdown};
use crate::plan_nodes::only;
use crate::plan_template::scans;
use crate::scan::TskvScanExec;
use crate::table::pushdown::range;

/// With a condition on fields, the rounds seek so many times the wanted rows.
const DEPTHS: [usize; 2] = [8, 256];
/// A round that would seek more rows is left out.
const ROUND_ROWS_MAX: usize = 1 << 19;
/// The keys of one pass if some are fields: as many as the value index looks up.
const FIELD_KEYS_MAX: usize = 1_000;
/// A pass first reads about so many rows of each series.
const FIRST_SLICE_ROWS: usize = 8_192;
/// Each further slice of time is so many times as long.
const SLICE_GROWTH: u64 = 4;
/// The place of a row of NULLs among the found rows.
const NO_ROW: (usize, usize) = (0, 0);

/// How a round reads.
#[derive(Clone, Copy, PartialEq)]
enum Round {
    /// So many rows of each probe.
    Seek(usize),
    /// All rows that meet the condition.
    Pass,
}

struct Search<'a> {
    query: &'a SeekQuery,
    state: &'a SessionState,
    context: &'a Arc<TaskContext>,
    rows_read: &'a Count,
    /// The keys of the outer rows, in the types of the table.
    keys: Vec<ArrayRef>,
    found: Vec<Vec<ArrayRef>>,
    memory: MemoryReservation,
    /// For each outer row, the places of its rows in `found`.
    picks: Vec<Vec<(usize, usize)>>,
}

impl SeekQuery {
    /// Returns the rows of the inner query for each row of outer values.
    pub(in crate::apply) async fn rows(
        &self,
        outer: Vec<ArrayRef>,
        state: &SessionState,
        context: &Arc<TaskContext>,
        rows_read: &Count,
    ) -> Result<Vec<RecordBatch>> {
        let (read, of_outer) = self.schema.fields().split_at(self.projection.len());
        let outer = RecordBatch::try_new(Arc::new(Schema::new(of_outer.to_vec())), outer)?;
        // An integer that the column cannot hold becomes NULL.
        let keys = self.keys.iter();
        let keys =
            keys.map(|key| Ok(cast(&values(&key.outer, &outer)?, read[key.at].data_type())?));
        let mut search = Search {
            query: self,
            state,
            context,
            rows_read,
            keys: keys.collect::<Result<_>>()?,
            found: vec![read.iter().map(|field| new_null_array(field.data_type(), 1)).collect()],
            memory: MemoryConsumer::new("seeks").register(context.memory_pool()),
            picks: vec![Vec::new(); outer.num_rows()],
        };
        let mut open = search.probes(&outer)?;
        let are_tags = self.keys.iter().all(|key| key.tag.is_some());
        let depths: &[usize] = if self.condition.is_some() { &DEPTHS } else { &[1] };
        for depth in depths {
            let probes: usize = open.iter().map(|key| key.probes.len()).sum();
            let count = depth * self.wanted.end;
            if are_tags && (1..=ROUND_ROWS_MAX).contains(&(probes * count)) {
                open = search.round(&open, Round::Seek(count)).await?;
            }
        }
        for keys in open.chunks(if are_tags { usize::MAX } else { FIELD_KEYS_MAX }) {
            search.round(keys, Round::Pass).await?;
        }
        search.results(&outer)
    }

    /// Returns the field whose ends answer probes. They must all begin at one time.
    fn dividing_field(&self, all: &[KeyProbes], times: TimeRange) -> Option<ColumnId> {
        let mut fields = self.keys.iter().filter(|key| key.tag.is_none());
        let field = self.table.dividing_field(self.schema.field(fields.next()?.at).name())?;
        let near = |times: TimeRange| if self.is_backward { times.max } else { times.min };
        let mut probes = all.iter().flat_map(|key| &key.probes);
        let are_aligned = probes.all(|probe| near(probe.times) == near(times));
        (are_aligned && fields.next().is_none() && self.condition.is_none()).then_some(field)
    }

    /// Prepares a batch that comes after `rows_before` other rows.
    fn scanned_rows(
        &self,
        mut batch: RecordBatch,
        round: Round,
        rows_before: usize,
    ) -> Result<ScannedRows> {
        let mut passing = None;
        if let Some(condition) = &self.condition {
            let passes = as_boolean_array(&values(condition, &batch)?)?.clone();
            match round {
                Round::Seek(_) => passing = Some(passes),
                Round::Pass => batch = filter_record_batch(&batch, &passes)?,
            }
        }
        let (mut fields, mut ties) = (Vec::new(), Vec::new());
        for sort in &self.ties {
            let tie = values(&sort.expr, &batch)?;
            fields.push(SortField::new_with_options(tie.data_type().clone(), sort.options));
            ties.push(tie);
        }
        if self.prefers_later {
            let arrivals = (0..batch.num_rows()).map(|row| -((rows_before + row) as i64));
            fields.push(SortField::new(DataType::Int64));
            ties.push(Arc::new(Int64Array::from_iter_values(arrivals)));
        }
        let ties = match ties.is_empty() {
            true => BinaryArray::new_null(batch.num_rows()),
            false => RowConverter::new(fields)?.convert_columns(&ties)?.try_into_binary()?,
        };
        let keys: Vec<_> = self.keys.iter().map(|key| Arc::clone(batch.column(key.at))).collect();
        let times = stored_times(batch.column(self.time))?.values().to_vec();
        let columns = batch.columns().iter().cloned().chain([Arc::new(ties) as ArrayRef]).collect();
        Ok(ScannedRows { columns, keys: key_bytes(&keys)?, times, passing })
    }
}

impl Search<'_> {
    /// Returns the probes of the outer rows that can have rows.
    fn probes(&self, outer: &RecordBatch) -> Result<Vec<KeyProbes>> {
        let mut ranges = vec![TimeRange::ALL; outer.num_rows()];
        for (op, bound) in &self.query.bounds {
            for (times, at) in ranges.iter_mut().zip(&stored_times(&values(bound, outer)?)?) {
                let allowed = at.and_then(|at| range(*op, at));
                *times = times.intersect(&allowed.unwrap_or(TimeRange::EMPTY));
            }
        }
        let (keys, mut all) = (key_bytes(&self.keys)?, Vec::new());
        let mut places: HashMap<&[u8], usize> = HashMap::default();
        for (outer_row, times) in ranges.into_iter().enumerate() {
            if times.is_empty() || self.keys.iter().any(|key| key.is_null(outer_row)) {
                continue;
            }
            let key = keys.as_ref().map_or(&[][..], |keys| keys.row(outer_row).data());
            let at = *places.entry(key).or_insert_with(|| {
                all.push(KeyProbes { key: key.into(), probes: Vec::new() });
                all.len() - 1
            });
            all[at].probes.push(Probe { outer_row, times });
        }
        Ok(all)
    }

    /// Reads for some probes, and returns those that need more rows.
    async fn round(&mut self, all: &[KeyProbes], round: Round) -> Result<Vec<KeyProbes>> {
        let query = self.query;
        let times = hull(all.iter().flat_map(|key| &key.probes).map(|probe| probe.times));
        let count = if let Round::Seek(count) = round { count } else { query.wanted.end };
        let ends = Ends {
            is_backward: query.is_backward,
            count: count as u32,
            has_ties: query.table.definition().keyless,
            by: query.dividing_field(all, times),
        };
        let filters = self.filters(all, times, round)?;
        let plan = query.table.scan(self.state, Some(&query.projection), &filters, None).await?;
        let mut candidates = Candidates::new(all, ends, self.memory.new_empty());
        let mut vnodes: Vec<_> = only(scans(&plan))?.of_each_vnode().collect();
        if query.is_backward {
            vnodes.reverse();
        }
        for (scan, held) in vnodes {
            let is_sliced = round == Round::Pass && ends.by.is_none() && held != TimeRange::ALL;
            for times in if is_sliced { slices(&scan, held, ends) } else { vec![held] } {
                let open = (0..all.len()).map(|key| candidates.open_ranges(key, times));
                let open: Vec<Vec<TimeRange>> = open.collect();
                let times = times.intersect(&hull(open.iter().flatten().copied()));
                let scan = match round {
                    _ if times.is_empty() => continue,
                    Round::Seek(_) => {
                        scan.clone().seeking(Seek { ends, probes: Some(self.of_tags(all, open)) })
                    }
                    Round::Pass if ends.by.is_some() => scan.clone().seeking(ends.into()),
                    Round::Pass => scan.within(times).unwrap_or_else(|| scan.clone()),
                };
                self.read(&scan, round, &mut candidates).await?;
            }
        }
        self.take_answers(all, candidates, count)
    }

    async fn read(
        &self,
        scan: &TskvScanExec,
        round: Round,
        candidates: &mut Candidates<'_>,
    ) -> Result<()> {
        let mut batches = scan.execute(0, Arc::clone(self.context))?;
        while let Some(batch) = batches.try_next().await? {
            values::token::check()?;
            let rows_before = self.rows_read.value();
            self.rows_read.add(batch.num_rows());
            candidates.add(self.query.scanned_rows(batch, round, rows_before)?)?;
        }
        candidates.settle()
    }

    /// Returns the filters that storage gets.
    fn filters(&self, all: &[KeyProbes], times: TimeRange, round: Round) -> Result<Vec<Expr>> {
        let SeekQuery { table, schema, keys, time, exact_terms, other_terms, .. } = self.query;
        let mut filters = if round == Round::Pass { other_terms.clone() } else { Vec::new() };
        for (key, outer) in keys.iter().zip(&self.keys) {
            let rows = all.iter().map(|one| one.probes[0].outer_row);
            let list = rows.map(|row| ScalarValue::try_from_array(outer, row).map(lit));
            let list = list.collect::<Result<_>>()?;
            filters.push(ident(schema.field(key.at).name()).in_list(list, false));
        }
        filters.retain(|one| pushdown(table, one) != TableProviderFilterPushDown::Unsupported);
        filters.extend(exact_terms.iter().cloned());
        let time = schema.field(*time);
        let shown = |at: i64| match time.data_type() {
            DataType::Timestamp(_, zone) => {
                ScalarValue::TimestampNanosecond(Some(at), zone.clone())
            }
            DataType::Date32 => ScalarValue::Date32(Some(at.div_euclid(DAY_NS) as i32)),
            _ => ScalarValue::Int64(Some(at)),
        };
        let column = || ident(time.name());
        filters.extend(times.min.checked_sub(1).map(|before| column().gt(lit(shown(before)))));
        filters.push(column().lt_eq(lit(shown(times.max))));
        Ok(filters)
    }

    /// Returns the open ranges of each key as storage takes them.
    fn of_tags(&self, all: &[KeyProbes], open: Vec<Vec<TimeRange>>) -> Probes {
        let SeekQuery { table, schema, keys, .. } = self.query;
        let open = all.iter().zip(open).filter(|(_, ranges)| !ranges.is_empty());
        let ranges = open.filter_map(|(one, ranges)| {
            let texts = keys.iter().zip(&self.keys).map(|(key, outer)| {
                let value = ScalarValue::try_from_array(outer, one.probes[0].outer_row).ok()?;
                table.tag_text(schema.field(key.at).name(), &value)
            });
            Some((texts.collect::<Option<_>>()?, ranges))
        });
        Probes { tags: keys.iter().filter_map(|key| key.tag).collect(), ranges: ranges.collect() }
    }

    /// Answers the probes that have enough rows, or fewer than the `count` that was looked for.
    /// Returns the others.
    fn take_answers(
        &mut self,
        all: &[KeyProbes],
        candidates: Candidates<'_>,
        count: usize,
    ) -> Result<Vec<KeyProbes>> {
        let (wanted, batch, mut open) = (&self.query.wanted, self.found.len(), all.to_vec());
        for (key, one) in open.iter_mut().enumerate() {
            one.probes.retain(|probe| {
                let first = candidates.first(key, probe.times);
                let passing = || first.iter().filter(|one| one.passes).take(wanted.end);
                self.picks[probe.outer_row] =
                    passing().skip(wanted.start).map(|one| (batch, one.row)).collect();
                first.len() == count && passing().count() < wanted.end
            });
        }
        open.retain(|one| !one.probes.is_empty());
        if let Some(columns) = candidates.into_columns() {
            self.memory.try_grow(columns.iter().map(array_bytes).sum())?;
            self.found.push(columns);
        }
        Ok(open)
    }

    fn results(mut self, outer: &RecordBatch) -> Result<Vec<RecordBatch>> {
        let mut owners = Vec::new();
        for (row, picks) in self.picks.iter_mut().enumerate() {
            if picks.is_empty() && self.query.is_aggregate {
                picks.push(NO_ROW);
            }
            owners.resize(owners.len() + picks.len(), row as u32);
        }
        let mut columns = interleaved(&self.found, &self.picks.concat())?;
        columns.extend(take_arrays(outer.columns(), &UInt32Array::from(owners), None)?);
        let rows = RecordBatch::try_new(Arc::clone(&self.query.schema), columns)?;
        let columns = self.query.columns.iter().map(|column| values(column, &rows));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let fields = columns.iter().map(|column| Field::new("", column.data_type().clone(), true));
        let schema = Arc::new(Schema::new(fields.collect::<Fields>()));
        let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
        let (all, mut end) = (RecordBatch::try_new_with_options(schema, columns, &options)?, 0);
        let of_each = self.picks.iter().map(|picks| {
            end += picks.len();
            all.slice(end - picks.len(), picks.len())
        });
        Ok(of_each.collect())
    }
}

/// Cuts the times of a scan into ranges that grow from the near end.
fn slices(scan: &TskvScanExec, mut rest: TimeRange, ends: Ends) -> Vec<TimeRange> {
    let parts = scan.rows_expected() / scan.series().max(1) / FIRST_SLICE_ROWS;
    let mut length = (rest.min.abs_diff(rest.max) / parts.max(1) as u64).max(1);
    let mut slices = Vec::new();
    while length < rest.min.abs_diff(rest.max) {
        let mut slice = rest;
        if ends.is_backward {
            slice.min = rest.max.saturating_sub_unsigned(length);
            rest.max = slice.min - 1;
        } else {
            slice.max = rest.min.saturating_add_unsigned(length);
            rest.min = slice.max + 1;
        }
        slices.push(slice);
        length = length.saturating_mul(SLICE_GROWTH);
    }
    slices.push(rest);
    slices
}

fn values(expr: &Expression, rows: &RecordBatch) -> Result<ArrayRef> {
    expr.evaluate(rows)?.into_array(rows.num_rows())
}

/// Returns times as storage has them. A date beyond its range becomes the nearest end of that.
fn stored_times(times: &ArrayRef) -> Result<Int64Array> {
    let unit = if *times.data_type() == DataType::Date32 { DAY_NS } else { 1 };
    let times = cast(times, &DataType::Int64)?;
    Ok(times.as_primitive::<Int64Type>().unary(|time| time.saturating_mul(unit)))
}

fn key_bytes(keys: &[ArrayRef]) -> Result<Option<Rows>> {
    let fields = keys.iter().map(|key| SortField::new(key.data_type().clone())).collect();
    Ok((!keys.is_empty()).then(|| RowConverter::new(fields)?.convert_columns(keys)).transpose()?)
}
