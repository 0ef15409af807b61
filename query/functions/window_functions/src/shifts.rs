//! The kernel of `lag` and `lead`, for values of any type. It leaves out IGNORE NULLS.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, BooleanArray, Scalar, new_null_array};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::kernels::zip::zip;
use datafusion::arrow::compute::{concat, nullif};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::window::StandardWindowFunctionExpr;
use datafusion::physical_plan::windows::WindowUDFExpr;

use crate::boundaries::Boundary;
use crate::kernel::{Kernel, column};

/// The farthest row that is looked at.
const OFFSET_MAX: usize = 1 << 16;
/// The partition of the rows that stand before the first row and after the last.
const NO_PARTITION: u64 = 0;

pub(crate) struct Shift {
    argument: Arc<dyn PhysicalExpr>,
    default: Option<Scalar<ArrayRef>>,
    /// How far it looks back, or else ahead.
    back: usize,
    ahead: usize,
    /// The values that the next rows look at.
    values: VecDeque<ArrayRef>,
    /// How many of the first values no row looks at, and are still to come.
    to_skip: usize,
    /// The values of rows that do not exist.
    padding: ArrayRef,
    /// The partition of each row, from `back` rows before the next result on.
    partitions: VecDeque<u64>,
    last_partition: u64,
}

impl Shift {
    pub(crate) fn of(call: &WindowUDFExpr) -> Option<Self> {
        if !matches!(call.fun().name(), "lag" | "lead") {
            return None;
        }
        let constant = |at: usize| Some(call.args().get(at)?.downcast_ref::<Literal>()?.value());
        let offset = match constant(1) {
            Some(ScalarValue::Int64(Some(offset))) => offset.unsigned_abs() as usize,
            Some(ScalarValue::Int32(Some(offset))) => offset.unsigned_abs() as usize,
            None if call.args().len() == 1 => 1,
            _ => return None,
        };
        // Only the evaluator knows whether the planner has reversed the call, and whether it
        // ignores NULLs: then it asks for all rows on one side.
        let evaluator = call.create_evaluator().ok()?;
        let reach = evaluator.get_range(4 * OFFSET_MAX, 8 * OFFSET_MAX).ok()?.len();
        if !(1..=OFFSET_MAX).contains(&offset) || reach > offset + 1 {
            return None;
        }
        let (back, ahead) = if evaluator.is_causal() { (offset, 0) } else { (0, offset) };
        let field = call.field().ok()?;
        let default = match constant(2).filter(|default| !default.is_null()) {
            Some(default) => Some(default.cast_to(field.data_type()).ok()?.to_scalar().ok()?),
            None => None,
        };
        let padding = new_null_array(field.data_type(), offset);
        Some(Self {
            argument: call.expressions().pop()?,
            default,
            back,
            ahead,
            values: VecDeque::from([padding.slice(0, back)]),
            to_skip: ahead,
            padding,
            partitions: vec![NO_PARTITION; back].into(),
            last_partition: NO_PARTITION,
        })
    }

    fn take_values(&mut self, mut rows: usize) -> Result<ArrayRef> {
        let mut parts = Vec::new();
        while rows > 0
            && let Some(first) = self.values.pop_front()
        {
            let count = rows.min(first.len());
            parts.push(first.slice(0, count));
            if count < first.len() {
                self.values.push_front(first.slice(count, first.len() - count));
            }
            rows -= count;
        }
        Ok(concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
    }
}

impl Kernel for Shift {
    fn needs_peers(&self) -> bool {
        false
    }

    fn push(&mut self, batch: &RecordBatch, marks: &[Boundary]) -> Result<()> {
        let values = column(&self.argument, batch)?;
        let skipped = self.to_skip.min(values.len());
        self.to_skip -= skipped;
        self.values.push_back(values.slice(skipped, values.len() - skipped));
        self.partitions.extend(marks.iter().map(|mark| {
            self.last_partition += u64::from(*mark == Boundary::Partition);
            self.last_partition
        }));
        Ok(())
    }

    fn finish(&mut self) -> Result<()> {
        self.values.push_back(Arc::clone(&self.padding));
        self.partitions.extend(std::iter::repeat_n(NO_PARTITION, self.ahead));
        Ok(())
    }

    fn ready(&self) -> usize {
        self.partitions.len().saturating_sub(self.back + self.ahead)
    }

    fn take(&mut self, rows: usize) -> Result<ArrayRef> {
        let values = self.take_values(rows)?;
        let (partitions, offset) = (&self.partitions, self.back + self.ahead);
        let is_outside = |row: usize| partitions[row] != partitions[row + offset];
        let outside = BooleanArray::from(BooleanBuffer::collect_bool(rows, is_outside));
        self.partitions.drain(..rows);
        Ok(match &self.default {
            Some(default) => zip(&outside, default, &values)?,
            None => nullif(&values, &outside)?,
        })
    }

    fn size(&self) -> usize {
        self.partitions.capacity() * size_of::<u64>()
    }
}
