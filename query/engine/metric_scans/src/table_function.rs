//! `promql(query [, time])` and `promql(query, start, end, step)` in FROM: a row for each sample of the result.
//!
//! The columns are `time`, one for each label that the result can have, `value`, and `__histogram__` if it can have native
//! histograms. The scans are opened when the statement is planned, like those of tables, so they see the same data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Float64Array, StringArray, TimestampNanosecondArray};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{Session, TableFunctionArgs, TableFunctionImpl, TableProvider};
use datafusion::common::{DataFusionError, Result as PlanResult, ScalarValue};
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use execution::plan_nodes::PlannedPlan;
use execution::scan_by;
use execution::table::context::{ScanContext, ScanNotices};
use futures::{StreamExt, TryStreamExt, stream};
use model::labels::{HISTOGRAM, HISTOGRAM_BESIDE_TAG, VALUE, label_of, tag_of};
use model::time::{DAY_NS, MILLISECOND_NS};
use promql::{Histogram, Labels, Options, Query, Steps, Value, ValueType, parse_duration};
use values::error::{Error, Result};
use values::time_zone::{Zone, parse_zoned_timestamp};

use crate::metrics::Selected;
use crate::scans::Opened;
use crate::{Scope, error};

const USAGE: &str =
    "write promql('query'), promql('query', time) or promql('query', start, end, step)";
/// A batch ends with the first series that brings it to so many rows.
const BATCH_ROWS: usize = 8_192;

/// Makes the function known to the planner of one statement.
pub fn register(state: &mut SessionState, scope: Scope, zone: Zone) {
    state.register_udtf("promql", Arc::new(PromqlFunction { scope, zone }));
}

#[derive(Debug)]
struct PromqlFunction {
    scope: Scope,
    zone: Zone,
}

impl TableFunctionImpl for PromqlFunction {
    fn call_with_args(
        &self,
        call: TableFunctionArgs<'_, '_>,
    ) -> PlanResult<Arc<dyn TableProvider>> {
        let (mut scope, mut arguments) = (self.scope.clone(), call.exprs());
        // This is how the analyzer writes `database.promql(…)`.
        if let [Expr::Literal(ScalarValue::Boolean(_), _), Expr::Literal(name, _), rest @ ..] =
            arguments
            && let Some(name) = name.try_as_str().flatten()
        {
            name.clone_into(&mut scope.database_name);
            arguments = rest;
        }
        let began = call.session().execution_props().query_execution_start_time;
        let now_ns = began.and_then(|began| began.timestamp_nanos_opt());
        let query =
            self.query(arguments, now_ns.unwrap_or_else(|| self.scope.instance.now_ns()))?;
        let selected = scope.select_all(&query)?;
        let names = |tables: &Vec<Arc<Selected>>| -> BTreeSet<String> {
            tables.iter().flat_map(|table| table.label_names()).map(str::to_owned).collect()
        };
        let labels = query.label_names(&selected.iter().map(names).collect::<Vec<_>>());
        let is_native = |tables: &Vec<Arc<Selected>>| tables.iter().any(|it| it.native.is_some());
        let has_histograms = query.has_histograms(&Vec::from_iter(selected.iter().map(is_native)));
        let histogram = if labels.contains(HISTOGRAM) { HISTOGRAM_BESIDE_TAG } else { HISTOGRAM };
        let mut fields = vec![Field::new("time", self.time_type(), false)];
        fields.extend(labels.into_iter().map(|it| Field::new(tag_of(it), DataType::Utf8, true)));
        fields.push(Field::new(VALUE, DataType::Float64, has_histograms));
        fields.extend(has_histograms.then(|| Field::new(histogram, DataType::Utf8, true)));
        let schema = Arc::new(Schema::new(fields));
        Ok(Arc::new(PromqlTable { scope, query: Arc::new(query), selected, schema }))
    }
}

impl PromqlFunction {
    fn time_type(&self) -> DataType {
        DataType::Timestamp(TimeUnit::Nanosecond, Some(self.zone.arrow().into()))
    }

    fn query(&self, arguments: &[Expr], now_ns: i64) -> Result<Query> {
        let constant = |argument: &Expr| match argument {
            Expr::Literal(value, _) if !value.is_null() => Ok(value.clone()),
            _ => Err(invalid("the arguments of promql() must be constants other than NULL")),
        };
        let arguments = arguments.iter().map(constant).collect::<Result<Vec<_>>>()?;
        let time_ms = |time| self.time_ms(time, now_ns);
        let steps = match arguments.as_slice() {
            [_] => Steps::instant(now_ns.div_euclid(MILLISECOND_NS)),
            [_, time] => Steps::instant(time_ms(time)?),
            [_, start, end, step] => Steps::range(time_ms(start)?..=time_ms(end)?, step_ms(step)?)
                .map_err(|problem| invalid(problem.to_string()))?,
            _ => return Err(invalid("promql() takes 1, 2 or 4 arguments")),
        };
        let text = arguments[0].try_as_str().flatten();
        let text = text.ok_or_else(|| invalid("the first argument of promql() must be text"))?;
        let query = Query::new(text, steps, Options::default()).map_err(error)?;
        if query.value_type() == ValueType::Text {
            return Err(invalid("the query of promql() gives a string, which has no rows"));
        }
        Ok(query)
    }

    fn time_ms(&self, time: &ScalarValue, now_ns: i64) -> Result<i64> {
        let time_ns = match (time.try_as_str().flatten(), time.data_type()) {
            (Some(text), _) => parse_zoned_timestamp(text, &self.zone, now_ns),
            (_, DataType::Timestamp(..) | DataType::Date32) => {
                match time.cast_to(&self.time_type())? {
                    ScalarValue::TimestampNanosecond(time_ns, _) => time_ns,
                    _ => None,
                }
            }
            _ => None,
        };
        let time_ns = time_ns.ok_or_else(|| invalid(format!("\"{time}\" is not a timestamp")))?;
        Ok(time_ns.div_euclid(MILLISECOND_NS))
    }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new("22023", message).hint(USAGE)
}

fn step_ms(step: &ScalarValue) -> Result<i64> {
    let of_interval = |(months, days, ns): (i32, i32, i64)| {
        (months == 0).then(|| i64::from(days) * (DAY_NS / MILLISECOND_NS) + ns / MILLISECOND_NS)
    };
    let step_ms = match (step, step.try_as_str().flatten()) {
        (ScalarValue::IntervalMonthDayNano(Some(it)), _) => {
            of_interval((it.months, it.days, it.nanoseconds))
        }
        (_, Some(text)) => {
            parse_duration(text).or_else(|| of_interval(values::interval::parse(text)?))
        }
        _ => None,
    };
    step_ms
        .ok_or_else(|| invalid(format!("the step \"{step}\" is not an interval of fixed length")))
}

#[derive(Debug)]
struct PromqlTable {
    scope: Scope,
    query: Arc<Query>,
    selected: Vec<Vec<Arc<Selected>>>,
    schema: SchemaRef,
}

impl TableProvider for PromqlTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    scan_by!(plan_scan);
}

impl PromqlTable {
    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        limit: Option<usize>,
    ) -> PlannedPlan<'a> {
        Box::pin(async move {
            let context = state.config().get_extension::<ScanContext>();
            let context = context.unwrap_or_else(|| Arc::new(self.scope.scan_context()));
            let opened = self.scope.open_all(&self.query, &self.selected, &context).await?.into();
            let (scope, query, schema) =
                (self.scope.clone(), Arc::clone(&self.query), self.schema());
            let rows: Arc<dyn PartitionStream> = Arc::new(PromqlRows {
                scope,
                query,
                opened,
                schema,
                notices: context.notices.clone(),
            });
            let plan = StreamingTableExec::try_new(
                self.schema(),
                vec![rows],
                projection,
                [],
                false,
                limit,
            )?;
            Ok(Arc::new(plan) as Arc<dyn ExecutionPlan>)
        })
    }
}

#[derive(Clone, Debug)]
struct PromqlRows {
    scope: Scope,
    query: Arc<Query>,
    opened: Arc<[Vec<Opened>]>,
    schema: SchemaRef,
    notices: ScanNotices,
}

impl PartitionStream for PromqlRows {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let Self { scope, query, opened, schema, notices } = self.clone();
        let batches = async move {
            let steps = query.steps();
            let evaluated = scope.read(query, opened).await?;
            evaluated
                .answer()
                .warnings
                .iter()
                .cloned()
                .for_each(|warning| notices.add_late(warning));
            let mut next = 0;
            let batches = std::iter::from_fn(move || {
                let value = &evaluated.answer().value;
                let (mut series, mut rows) = (Vec::new(), 0);
                while let Some(one) = series_at(value, next, steps).filter(|_| rows < BATCH_ROWS) {
                    (rows, next) = (rows + one.samples.len(), next + 1);
                    series.push(one);
                }
                (rows > 0).then(|| batch(&schema, &series))
            });
            Ok::<_, DataFusionError>(stream::iter(batches))
        };
        let batches = stream::once(batches).try_flatten().boxed();
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}

/// The rows of one series.
struct Rows<'a> {
    /// A scalar has none.
    labels: Option<&'a Labels>,
    samples: Vec<(i64, f64)>,
    /// The native histograms among the samples, by time.
    histograms: BTreeMap<i64, &'a Histogram>,
}

fn series_at(value: &Value, index: usize, steps: Steps) -> Option<Rows<'_>> {
    match value {
        Value::Scalar(value) if index == 0 => {
            let samples = vec![(steps.time_ms(0), *value)];
            Some(Rows { labels: None, samples, histograms: BTreeMap::new() })
        }
        Value::Scalar(_) | Value::Text(_) => None,
        Value::Series(all) => all.get(index).map(|series| Rows {
            labels: Some(&series.labels),
            samples: series.points().map(|(step, value)| (steps.time_ms(step), value)).collect(),
            histograms: series.histograms().map(|(at, it)| (steps.time_ms(at), &**it)).collect(),
        }),
        Value::Samples(all) => all.get(index).map(|series| {
            let mut samples = series.samples.clone();
            samples.extend(series.histograms.iter().map(|(time_ms, _)| (*time_ms, f64::NAN)));
            samples.sort_by_key(|(time_ms, _)| *time_ms);
            let histograms = series.histograms.iter().map(|(time_ms, it)| (*time_ms, &**it));
            Rows { labels: Some(&series.labels), samples, histograms: histograms.collect() }
        }),
    }
}

fn batch(schema: &SchemaRef, all: &[Rows<'_>]) -> PlanResult<RecordBatch> {
    let samples = || all.iter().flat_map(|rows| &rows.samples);
    let histograms =
        || all.iter().flat_map(|rows| rows.samples.iter().map(|it| rows.histograms.get(&it.0)));
    let column = |field: &Arc<Field>| -> ArrayRef {
        match field.data_type() {
            DataType::Float64 if field.is_nullable() => {
                let floats = samples()
                    .zip(histograms())
                    .map(|(it, native)| native.is_none().then_some(it.1));
                Arc::new(floats.collect::<Float64Array>())
            }
            DataType::Float64 => Arc::new(Float64Array::from_iter_values(samples().map(|it| it.1))),
            DataType::Utf8 if schema.fields().last() == Some(field) => Arc::new(
                histograms().map(|it| it.map(ToString::to_string)).collect::<StringArray>(),
            ),
            DataType::Utf8 => {
                let texts = all.iter().flat_map(|Rows { labels, samples, .. }| {
                    let text = labels.map(|labels| labels.get(label_of(field.name())));
                    std::iter::repeat_n(text.filter(|text| !text.is_empty()), samples.len())
                });
                Arc::new(texts.collect::<StringArray>())
            }
            time => {
                let times = samples().map(|(time_ms, _)| time_ms.saturating_mul(MILLISECOND_NS));
                Arc::new(
                    TimestampNanosecondArray::from_iter_values(times).with_data_type(time.clone()),
                )
            }
        }
    };
    Ok(RecordBatch::try_new(Arc::clone(schema), schema.fields().iter().map(column).collect())?)
}
