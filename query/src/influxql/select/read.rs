//! Reads what a plan needs of one table, by the cheapest way that gives the same result as all rows.

use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::datatypes::TimestampNanosecondType;
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use influxql::{
    Batch, Collector, DataType, Filter, Fold, FoldedField, Grid, Meter, Read, Shortcut, TimeRange,
    format_time,
};
use model::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;
use model::time::DAY_NS;
use session::Session;
use values::error::{Error, Result};

use super::batch::ArrowBatch;
use super::sql::{EndTimes, Query, Writer};
use super::tables::Tables;
use super::{OUT_OF_MEMORY, error};

/// With `off`, SQL tests only the time, and the evaluator does all else.
const PUSHDOWN: &str = "influxql.pushdown";
/// With a higher limit, finding its last row costs more than it saves.
const PROBED_ROWS_MAX: usize = 1_000_000;
/// The most folds of one query. DataFusion's time to plan grows with the square of their number.
const FOLDS_MAX: usize = 64;
/// Windows that are multiples of every step of downsampling. The evaluator merges them to a total.
const YEARS: Grid = Grid { step: 365 * DAY_NS, origin: 0 };

pub(super) struct Reader<'a> {
    session: &'a Arc<Session>,
    read: &'a Read,
    sql: Writer<'a>,
    /// The intervals by which SQL aggregates, if it does.
    grid: Option<Grid>,
    /// Whether some of its times are downsampled, and so have no rows.
    has_history: bool,
    shortcut: Option<Shortcut>,
    /// Reading rows fails once the statement holds more.
    bytes_max: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(session: &'a Arc<Session>, tables: &'a Tables, read: &'a Read) -> Self {
        let pushes_down = session.own_setting(PUSHDOWN).is_none_or(|value| value != "off");
        let (table, everything) = (&tables.stored[read.table], Filter::All(Vec::new()));
        let filter = if pushes_down { &read.filter } else { &everything };
        let sql = Writer::new(table, read, session.zone().arrow(), filter);
        let is_exact = pushes_down && sql.is_exact;
        let fits = |fold: Fold, field: usize| match (
            fold,
            tables.schemas[read.table].field_type(&read.fields[field]),
        ) {
            // SQL's sum does not tell whether it is unsigned.
            (Fold::Sum, Some(DataType::Unsigned)) => false,
            (Fold::First | Fold::Last, _) => table.has_key(),
            _ => true,
        };
        let all_fit = read.folds.iter().all(|one| fits(one.fold, one.field));
        let grid = read.grid().filter(|grid| is_exact && all_fit && Writer::has_windows_for(*grid));
        // SQL reads downsampled times only by windows. Shortcuts look at rows, and so would miss those times.
        let has_history = grid.is_some() && table.has_history(session, read.times);
        let grid = grid.map(|grid| if has_history && grid.step == 0 { YEARS } else { grid });
        let shortcut = read.shortcut().filter(|shortcut| match shortcut {
            _ if has_history => false,
            Shortcut::Rows { count, .. } => is_exact && *count <= PROBED_ROWS_MAX,
            Shortcut::LastRows => is_exact && table.has_key(),
            Shortcut::Windows { .. } => pushes_down,
        });
        Self { session, read, sql, grid, has_history, shortcut, bytes_max: usize::MAX }
    }

    pub(super) fn at_most(self, bytes_max: usize) -> Self {
        Self { bytes_max, ..self }
    }

    /// Returns the times of the oldest and the newest row, if there are any.
    pub(super) async fn span(&self) -> Result<Option<TimeRange>> {
        let (min, max) =
            (self.time(self.sql.edge(true)).await?, self.time(self.sql.edge(false)).await?);
        Ok(min.zip(max).map(|(min, max)| TimeRange { min, max }))
    }

    /// Returns the lines that EXPLAIN shows.
    pub(super) fn describe(&self) -> Vec<String> {
        let times = self.read.times;
        let first = match self.shortcut {
            Some(Shortcut::LastRows) => Some(("TRY FIRST", self.sql.last_rows(times))),
            Some(Shortcut::Rows { count, ascending }) => {
                Some(("LAST TIME", self.sql.time_of_row(count, ascending)))
            }
            Some(Shortcut::Windows { ascending }) => {
                Some(("FIRST WINDOW", self.sql.edge(ascending)))
            }
            None => None,
        };
        let whole = match self.grid {
            Some(grid) => {
                let query = |folds| self.sql.aggregates(folds, times, grid, EndTimes::OfRows);
                let parts = self.read.folds.chunks(FOLDS_MAX);
                parts.map(|folds| ("AGGREGATES", query(folds))).collect()
            }
            None => vec![("ROWS", self.sql.rows(times))],
        };
        let shown = |value: &ScalarValue| match value {
            ScalarValue::TimestampNanosecond(Some(time), _) => format_time(*time, None),
            other => other.to_string(),
        };
        let line = |(purpose, query): (&str, Query)| {
            let parameters: Vec<_> = query.parameters.iter().map(shown).collect();
            format!("{purpose}: {} {parameters:?}", query.sql)
        };
        first.into_iter().chain(whole).map(line).collect()
    }

    pub(super) async fn collect(&self, meter: &mut Meter) -> Result<Collector> {
        let (mut times, before) = (self.read.times, meter.bytes());
        if times.min > times.max || self.read.filter.as_constant() == Some(false) {
            return Ok(Collector::new(self.read));
        }
        let attempt = match self.shortcut {
            Some(Shortcut::LastRows) => Some(self.rows(self.sql.last_rows(times), meter).await?),
            Some(Shortcut::Windows { ascending }) => {
                match self.time(self.sql.edge(ascending)).await? {
                    Some(edge) => Some(self.within(self.read.leading_windows(edge), meter).await?),
                    None => None,
                }
            }
            Some(Shortcut::Rows { count, ascending }) => {
                let end = if ascending { &mut times.max } else { &mut times.min };
                *end = self.time(self.sql.time_of_row(count, ascending)).await?.unwrap_or(*end);
                None
            }
            None => None,
        };
        if let Some(collector) = attempt.filter(Collector::is_complete) {
            return Ok(collector);
        }
        meter.release_to(before);
        self.within(times, meter).await
    }

    async fn within(&self, times: TimeRange, meter: &mut Meter) -> Result<Collector> {
        if let Some(grid) = self.grid {
            let before = meter.bytes();
            match self.aggregates(times, grid, meter).await {
                // SQL refuses a sum of doubles that overflows, whereas InfluxQL's is infinite.
                Err(error) if error.sqlstate == NUMERIC_VALUE_OUT_OF_RANGE && !self.has_history => {
                    meter.release_to(before);
                }
                collected => return collected,
            }
        }
        self.rows(self.sql.rows(times), meter).await
    }

    async fn aggregates(
        &self,
        times: TimeRange,
        grid: Grid,
        meter: &mut Meter,
    ) -> Result<Collector> {
        let before = meter.bytes();
        'attempts: for end_times in [EndTimes::OfRows, EndTimes::OfValues] {
            meter.release_to(before);
            let mut collector = Collector::new(self.read);
            for (part, folds) in self.read.folds.chunks(FOLDS_MAX).enumerate() {
                let query = self.sql.aggregates(folds, times, grid, end_times);
                let places = part * FOLDS_MAX..part * FOLDS_MAX + folds.len();
                let mut batches = query.start(self.session).await?;
                while let Some(batch) = batches.try_next().await? {
                    // Without rows, an aggregate without groups gives one of nulls.
                    if batch.num_rows() == 0 || batch.column(0).is_null(0) {
                        continue;
                    }
                    let batch = ArrowBatch::new(&batch, query.tags)?;
                    if end_times == EndTimes::OfRows && Self::lacks_end_times(folds, &batch) {
                        continue 'attempts;
                    }
                    collector.push_aggregates(&batch, places.clone(), meter).map_err(error)?;
                }
            }
            return Ok(collector);
        }
        Err(Error::internal("the last way to aggregate was given up"))
    }

    fn lacks_end_times(folds: &[FoldedField], batch: &ArrowBatch) -> bool {
        let mut column = 0;
        folds.iter().any(|one| {
            let is_end = matches!(one.fold, Fold::First | Fold::Last);
            column += 1 + usize::from(is_end);
            is_end && (0..batch.times().len()).any(|row| batch.value(column - 1, row).is_null())
        })
    }

    async fn rows(&self, query: Query, meter: &mut Meter) -> Result<Collector> {
        let (mut collector, mut batches) =
            (Collector::new(self.read), query.start(self.session).await?);
        while let Some(batch) = batches.try_next().await? {
            if batch.num_rows() > 0 {
                collector.push_rows(&ArrowBatch::new(&batch, query.tags)?, meter).map_err(error)?;
            }
            if meter.bytes() > self.bytes_max {
                return Err(Error::new(OUT_OF_MEMORY, "the rows do not fit into one slice"));
            }
        }
        Ok(collector)
    }

    /// Runs a query for one time.
    async fn time(&self, query: Query) -> Result<Option<i64>> {
        let batches: Vec<_> = query.start(self.session).await?.try_collect().await?;
        let times = batches
            .iter()
            .filter_map(|batch| batch.column(0).as_primitive_opt::<TimestampNanosecondType>());
        Ok(times.flatten().flatten().next())
    }
}
