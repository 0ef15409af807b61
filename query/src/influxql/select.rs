//! SELECT: the crate `influxql` plans and evaluates it, and SQL reads what the plan needs.
//!
//! What was read is held until its last series is returned, and counts against the tenant's memory.

pub(crate) mod batch;
mod read;
mod slices;
pub(crate) mod sql;
pub(crate) mod tables;

use std::sync::Arc;

use datafusion::execution::memory_pool::MemoryConsumer;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use influxql::{Answer, Meter, Plan, Select, Series, Value};
use runtime::database::threads::{leave_connection_thread, run_inline_first};
use session::Session;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use values::error::{Error, Result};

use self::read::Reader;
use self::tables::Tables;

/// With more data than this, a statement is evaluated on the threads of queries.
const INLINE_BYTES_MAX: usize = 1 << 20;
/// Series are evaluated until they have this many values, and then handed on.
const STEP_VALUES: usize = 50_000;
/// Rows that take more than this are read in slices of time, where the statement allows it.
const SLICE_BYTES_MAX: usize = 64 << 20;
const OUT_OF_MEMORY: &str = "53200";

type Pieces = BoxStream<'static, Result<Series>>;

/// A statement that is being answered.
struct Query {
    session: Arc<Session>,
    select: Select,
    now: i64,
    tables: Tables,
}

/// Reads what a statement needs and returns its series, long ones in several pieces.
///
/// The sources must name their databases and retention policies.
pub(crate) async fn run(session: &Arc<Session>, select: &Select, now: i64) -> Result<Pieces> {
    let tables = Tables::find(session, select).await?;
    let plan = Plan::new(select, now, &tables.schemas).map_err(error)?;
    let query =
        Arc::new(Query { session: Arc::clone(session), select: select.clone(), now, tables });
    if !plan.is_divisible(select) {
        return query.answer(plan, usize::MAX).await;
    }
    match query.answer(plan, SLICE_BYTES_MAX).await {
        Err(error) if error.sqlstate == OUT_OF_MEMORY => slices::answer(query).await,
        answer => answer,
    }
}

impl Query {
    fn plan(&self) -> Result<Plan> {
        Plan::new(&self.select, self.now, &self.tables.schemas).map_err(error)
    }

    /// Reads what a plan needs, unless that is more than `bytes_max`, and starts to evaluate it.
    async fn answer(self: &Arc<Self>, plan: Plan, bytes_max: usize) -> Result<Pieces> {
        let abandoned = CancellationToken::new();
        let until_dropped = abandoned.clone().drop_guard();
        let mut meter = meter(&self.session, abandoned);
        let (query, threads) = (Arc::clone(self), self.session.database().query_threads().clone());
        let read = async move {
            let mut collectors = Vec::new();
            for read in plan.reads() {
                let reader = Reader::new(&query.session, &query.tables, read).at_most(bytes_max);
                collectors.push(reader.collect(&mut meter).await?);
            }
            let is_light = meter.bytes() <= INLINE_BYTES_MAX && !plan.forecasts();
            step(Answer::new(plan, collectors, meter), is_light).await
        };
        let (first, rest) = run_inline_first(&threads, read).await?;
        let later = stream::try_unfold(rest, move |rest| {
            let (threads, _until_dropped) = (threads.clone(), &until_dropped);
            async move {
                let Some(answer) = rest else { return Ok(None) };
                run_inline_first(&threads, step(answer, false)).await.map(Some)
            }
        });
        let steps = stream::once(async { Ok::<_, Error>(first) }).chain(later);
        Ok(steps.map_ok(|series| stream::iter(series).map(Ok)).try_flatten().boxed())
    }
}

/// Returns the SQL that a statement reads with. With `analyze` it also runs the statement.
pub(crate) async fn explain(
    session: &Arc<Session>,
    select: &Select,
    now: i64,
    analyze: bool,
) -> Result<Series> {
    let tables = Tables::find(session, select).await?;
    let plan = Plan::new(select, now, &tables.schemas).map_err(error)?;
    let reads = plan.reads().iter();
    let mut lines: Vec<_> =
        reads.flat_map(|read| Reader::new(session, &tables, read).describe()).collect();
    if analyze {
        let start = Instant::now();
        let count = |rows, series: Series| async move { Ok(rows + series.rows.len()) };
        let rows = run(session, select, now).await?.try_fold(0, count).await?;
        lines.extend([format!("ROWS: {rows}"), format!("TIME: {:?}", start.elapsed())]);
    }
    Ok(Series {
        columns: vec![if analyze { "EXPLAIN ANALYZE" } else { "QUERY PLAN" }.to_owned()],
        rows: lines.into_iter().map(|line| vec![Value::from(line)]).collect(),
        ..Series::default()
    })
}

/// Gives an error of the language its SQLSTATE.
pub(crate) fn error(error: influxql::Error) -> Error {
    let sqlstate = match error {
        influxql::Error::Invalid(_) => "42601",
        influxql::Error::Limit(_) => "54000",
        influxql::Error::Memory(_) => OUT_OF_MEMORY,
        influxql::Error::Interrupted => "57014",
    };
    Error::new(sqlstate, error.to_string())
}

fn meter(session: &Session, abandoned: CancellationToken) -> Meter {
    let killed = session.cancel_handle().token();
    let memory = MemoryConsumer::new("InfluxQL").register(&session.runtime().memory_pool);
    Meter::new(move |bytes| {
        if abandoned.is_cancelled()
            || killed.as_ref().is_some_and(|token| token.is_cancelled())
            || values::token::check().is_err()
        {
            return Err(influxql::Error::Interrupted);
        }
        let refused = |error| influxql::Error::Memory(Error::from(error).message);
        memory.try_resize(bytes).map_err(refused)
    })
}

/// Evaluates some series. Returns the answer too, unless it has no more.
async fn step(mut answer: Answer, is_light: bool) -> Result<(Vec<Series>, Option<Answer>)> {
    if !is_light {
        leave_connection_thread().await;
    }
    let (mut all, mut values) = (Vec::new(), 0);
    while values < STEP_VALUES {
        let Some(series) = answer.next_series().map_err(error)? else { return Ok((all, None)) };
        values += (series.rows.len() + 1) * series.columns.len();
        all.push(series);
    }
    Ok((all, Some(answer)))
}
