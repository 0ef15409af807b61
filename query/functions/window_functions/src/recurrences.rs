//! Window functions whose result follows from their row and from a small state of the rows before.
//!
//! One [`State`] serves our operator a batch at a time, and DataFusion's where that stays in a plan.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Float64Array, Int64Array, new_empty_array,
};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, Float64Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::window::StandardWindowFunctionExpr;
use datafusion::physical_plan::windows::WindowUDFExpr;
use expressions::gap_fill::finite_times;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::Error;

use crate::boundaries::{Boundary, KeyChanges};
use crate::kernel::{Kernel, column};

/// Such a function. Its numbers are doubles, and its distances decimals in nanoseconds, or in the
/// unit of an integer time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Recurrence {
    /// `run_number(state)`.
    Run,
    /// `session_number(time, gap)`.
    Session,
    /// `ema(x, alpha)`.
    AverageByRows,
    /// `ema(time, x, half_life)`.
    AverageByTime,
}

impl Recurrence {
    /// Returns its function.
    pub fn function(self) -> WindowUDF {
        Function { kind: self, signature: Signature::variadic_any(Volatility::Immutable) }.into()
    }

    /// Returns the type of its results.
    pub fn returns(self) -> DataType {
        match self {
            Self::Run | Self::Session => DataType::Int64,
            Self::AverageByRows | Self::AverageByTime => DataType::Float64,
        }
    }
}

/// Returns the kernel of a call, if it is one of these.
pub(crate) fn kernel(call: &WindowUDFExpr) -> Option<Box<dyn Kernel>> {
    let function: &dyn std::any::Any = call.fun().inner().as_ref();
    let state = State::new(function.downcast_ref::<Function>()?.kind);
    Some(Box::new(Batches { state, arguments: call.expressions(), results: VecDeque::new() }))
}

/// What is left of the earlier rows of a partition.
#[derive(Debug, Default)]
struct Past {
    number: i64,
    time: Option<i128>,
    average: Option<f64>,
    /// The sum of the weights in the average, at `time`.
    weight: f64,
}

fn invalid(message: &str) -> Error {
    Error::new(INVALID_PARAMETER_VALUE, message)
}

impl Past {
    /// Forgets everything if a partition begins.
    fn at(&mut self, mark: Boundary) -> &mut Self {
        if mark == Boundary::Partition {
            *self = Self::default();
        }
        self
    }

    fn run(&mut self, has_changed: bool) -> i64 {
        self.number += i64::from(has_changed || self.number == 0);
        self.number
    }

    fn session(&mut self, time: Option<i128>, gap: Option<i128>) -> Result<Option<i64>> {
        let gap = gap.filter(|gap| *gap >= 0);
        let gap = gap.ok_or_else(|| invalid("the gap of session_number must be 0 or more"))?;
        let distance = time.map(|time| self.move_to(time));
        Ok(distance.map(|distance| self.run(distance > gap)))
    }

    fn by_rows(&mut self, value: Option<f64>, alpha: Option<f64>) -> Result<Option<f64>> {
        let alpha = alpha.filter(|alpha| *alpha > 0.0 && *alpha <= 1.0);
        let alpha =
            alpha.ok_or_else(|| invalid("the alpha of ema must be above 0, and at most 1"))?;
        if let Some(value) = value {
            self.blend(value, alpha);
        }
        Ok(self.average)
    }

    fn by_time(
        &mut self,
        reading: Option<(i128, f64)>,
        half_life: Option<i128>,
    ) -> Result<Option<f64>> {
        let half_life = half_life.filter(|length| *length > 0);
        let half_life = half_life.ok_or_else(|| invalid("the half-life of ema must be above 0"))?;
        if let Some((time, value)) = reading {
            let halvings = self.move_to(time) as f64 / half_life as f64;
            self.weight = self.weight * (-halvings).exp2() + 1.0;
            self.blend(value, self.weight.recip());
        }
        Ok(self.average)
    }

    /// Returns the distance from the last time.
    fn move_to(&mut self, time: i128) -> i128 {
        self.time.replace(time).map_or(0, |last| (time - last).abs())
    }

    fn blend(&mut self, value: f64, share: f64) {
        // Rounding must not move the average of a constant.
        let other = self.average.filter(|average| *average != value);
        self.average = Some(other.map_or(value, |average| (1.0 - share) * average + share * value));
    }
}

/// Leaves out NaN and the infinities, which would stay in an average for ever.
fn numbers(column: &ArrayRef) -> impl Iterator<Item = Option<f64>> {
    column.as_primitive::<Float64Type>().iter().map(|value| value.filter(|value| value.is_finite()))
}

fn distances(column: &ArrayRef) -> impl Iterator<Item = Option<i128>> {
    column.as_primitive::<Decimal128Type>().iter()
}

#[derive(Debug)]
struct State {
    kind: Recurrence,
    changes: KeyChanges,
    past: Past,
}

impl State {
    fn new(kind: Recurrence) -> Self {
        Self { kind, changes: KeyChanges::new(Vec::new(), Boundary::Peers), past: Past::default() }
    }

    /// Returns the results of the next rows.
    fn advance(&mut self, arguments: &[ArrayRef], marks: &[Boundary]) -> Result<ArrayRef> {
        let past = &mut self.past;
        Ok(match (self.kind, arguments) {
            _ if marks.is_empty() => new_empty_array(&self.kind.returns()),
            (Recurrence::Run, _) => {
                let mut changes = vec![Boundary::None; marks.len()];
                self.changes.mark_values(arguments, &mut changes)?;
                let rows = changes.into_iter().zip(marks);
                let runs = rows.map(|(change, mark)| past.at(*mark).run(change != Boundary::None));
                Arc::new(Int64Array::from_iter_values(runs))
            }
            (Recurrence::Session, [times, gaps]) => {
                let rows = finite_times(times)?.into_iter().zip(distances(gaps)).zip(marks);
                let sessions = rows.map(|((time, gap), mark)| past.at(*mark).session(time, gap));
                Arc::new(sessions.collect::<Result<Int64Array>>()?)
            }
            (Recurrence::AverageByRows, [values, alphas]) => {
                let rows = numbers(values).zip(numbers(alphas)).zip(marks);
                let means = rows.map(|((value, alpha), mark)| past.at(*mark).by_rows(value, alpha));
                Arc::new(means.collect::<Result<Float64Array>>()?)
            }
            (Recurrence::AverageByTime, [times, values, half_lives]) => {
                let readings = finite_times(times)?.into_iter().zip(numbers(values));
                let rows = readings.zip(distances(half_lives)).zip(marks);
                let means = rows.map(|(((time, value), half_life), mark)| {
                    past.at(*mark).by_time(time.zip(value), half_life)
                });
                Arc::new(means.collect::<Result<Float64Array>>()?)
            }
            _ => return Err(Error::internal("a window function lacks arguments").into()),
        })
    }
}

impl PartitionEvaluator for State {
    fn is_causal(&self) -> bool {
        true
    }

    fn supports_bounded_execution(&self) -> bool {
        true
    }

    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        self.advance(values, &vec![Boundary::None; rows])
    }

    fn evaluate(&mut self, values: &[ArrayRef], row: &Range<usize>) -> Result<ScalarValue> {
        let own: Vec<_> = values.iter().map(|column| column.slice(row.start, 1)).collect();
        ScalarValue::try_from_array(&self.advance(&own, &[Boundary::None])?, 0)
    }
}

/// The kernel. Results are taken in the batches in which their rows came.
struct Batches {
    state: State,
    arguments: Vec<Arc<dyn PhysicalExpr>>,
    results: VecDeque<ArrayRef>,
}

impl Kernel for Batches {
    fn needs_peers(&self) -> bool {
        false
    }

    fn push(&mut self, batch: &RecordBatch, marks: &[Boundary]) -> Result<()> {
        let arguments: Result<Vec<_>> =
            self.arguments.iter().map(|one| column(one, batch)).collect();
        self.results.push_back(self.state.advance(&arguments?, marks)?);
        Ok(())
    }

    fn ready(&self) -> usize {
        self.results.front().map_or(0, Array::len)
    }

    fn take(&mut self, rows: usize) -> Result<ArrayRef> {
        let first = self.results.pop_front().filter(|first| first.len() == rows);
        Ok(first.ok_or_else(|| Error::internal("results are taken by batches"))?)
    }

    fn size(&self) -> usize {
        self.results.iter().map(Array::get_array_memory_size).sum()
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function {
    kind: Recurrence,
    signature: Signature,
}

impl WindowUDFImpl for Function {
    fn name(&self) -> &'static str {
        match self.kind {
            Recurrence::Run => "run_number",
            Recurrence::Session => "session_number",
            Recurrence::AverageByRows | Recurrence::AverageByTime => "ema",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(Field::new(args.name(), self.kind.returns(), true)))
    }

    fn partition_evaluator(
        &self,
        _: PartitionEvaluatorArgs<'_>,
    ) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(State::new(self.kind)))
    }
}
