//! `generate_series` and `range` of timestamps in FROM.
//!
//! DataFusion computes the arguments of its own table functions before any analyzer rule has run, so it reads fewer
//! spellings than a select list does. It also ends a series without an error at a wall time that clocks skip or repeat.
//! Here the arguments are a query of their own, and steps go by the clocks of the zone. Rows are made as they are read.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, TimestampNanosecondArray};
use datafusion::arrow::datatypes::{Field, IntervalMonthDayNano, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan, TableType};
use datafusion::physical_plan::memory::{LazyBatchGenerator, LazyMemoryExec};
use datafusion::physical_plan::{ExecutionPlan, collect};
use expressions::rules::newer_zones::moved;
use parking_lot::RwLock;
use values::error::Error;
use values::time_zone::Zone;

use crate::plan_nodes::PlannedPlan;
use crate::scan_by;

const BATCH_ROWS: usize = 8_192;

/// Returns the table of a series. `arguments` has one row: the first timestamp, the last one and the step.
pub fn table(arguments: LogicalPlan, includes_last: bool) -> Arc<dyn TableProvider> {
    let time = arguments.schema().field(0).data_type().clone();
    let schema = Arc::new(Schema::new(vec![Field::new("value", time, false)]));
    Arc::new(TimeSeries { arguments, includes_last, schema })
}

#[derive(Debug)]
struct TimeSeries {
    /// One row: the first timestamp, the last one and the step.
    arguments: LogicalPlan,
    includes_last: bool,
    schema: SchemaRef,
}

impl TableProvider for TimeSeries {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    scan_by!(plan_scan);
}

impl TimeSeries {
    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> PlannedPlan<'a> {
        Box::pin(async move {
            let arguments = state.create_physical_plan(&self.arguments).await?;
            let rows = collect(arguments, state.task_ctx()).await?;
            let row = rows.first().ok_or_else(|| Error::internal("arguments are one row"))?;
            let steps = Arc::new(RwLock::new(self.steps(row)?));
            let exec = LazyMemoryExec::try_new(self.schema(), vec![steps])?;
            Ok(Arc::new(exec.with_projection(projection.cloned())) as Arc<dyn ExecutionPlan>)
        })
    }

    fn steps(&self, arguments: &RecordBatch) -> Result<Steps> {
        use ScalarValue::{IntervalMonthDayNano as Interval, TimestampNanosecond as Timestamp};
        let value = |at: usize| ScalarValue::try_from_array(arguments.column(at), 0);
        let (Timestamp(first, zone), Timestamp(last, _), Interval(step)) =
            (value(0)?, value(1)?, value(2)?)
        else {
            return Err(Error::internal("the arguments of a series were cast").into());
        };
        let first = first.filter(|_| last.is_some() && step.is_some());
        let step = step.unwrap_or_default();
        // As in PostgreSQL, the sign of an interval takes a month for 30 days.
        let days = i128::from(step.months) * 30 + i128::from(step.days);
        let length_ns = days * i128::from(model::time::DAY_NS) + i128::from(step.nanoseconds);
        if first.is_some() && length_ns == 0 {
            return Err(Error::new("22023", "step size cannot equal zero").into());
        }
        Ok(Steps {
            schema: self.schema(),
            zone: zone.as_deref().and_then(Zone::named).unwrap_or_default(),
            first,
            next: first,
            last: last.unwrap_or_default(),
            step,
            is_descending: length_ns < 0,
            includes_last: self.includes_last,
        })
    }
}

/// A series, and how far it has been read.
#[derive(Clone, Debug)]
struct Steps {
    schema: SchemaRef,
    zone: Zone,
    /// `None` if an argument is NULL.
    first: Option<i64>,
    next: Option<i64>,
    last: i64,
    step: IntervalMonthDayNano,
    is_descending: bool,
    includes_last: bool,
}

impl Steps {
    fn has(&self, time: i64) -> bool {
        if time == self.last {
            self.includes_last
        } else {
            (time > self.last) == self.is_descending
        }
    }
}

impl LazyBatchGenerator for Steps {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn generate_next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let mut times = Vec::new();
        while times.len() < BATCH_ROWS
            && let Some(time) = self.next.filter(|time| self.has(*time))
        {
            times.push(time);
            self.next = moved(&self.zone, time, self.step);
        }
        if times.is_empty() {
            return Ok(None);
        }
        let data_type = self.schema.field(0).data_type().clone();
        let times = TimestampNanosecondArray::from(times).with_data_type(data_type);
        Ok(Some(RecordBatch::try_new(Arc::clone(&self.schema), vec![Arc::new(times)])?))
    }

    fn reset_state(&self) -> Arc<RwLock<dyn LazyBatchGenerator>> {
        Arc::new(RwLock::new(Self { next: self.first, ..self.clone() }))
    }
}

impl fmt::Display for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = if self.includes_last { "generate_series" } else { "range" };
        write!(f, "{name}: start={}, end={}", self.first.unwrap_or_default(), self.last)
    }
}
