//! Window functions that need to know their own row: frames with `EXCLUDE` or with computed bounds,
//! and counts that differ from row to row.
//!
//! They see a whole partition, and are asked for its rows in order. An aggregate keeps the states of blocks of rows,
//! and of blocks of blocks, so a frame costs the logarithm of its length.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, make_comparator};
use datafusion::arrow::compute::{SortOptions, filter, partition};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Float64Type, Int64Type, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::{Column, Literal};
use values::error::Error;

/// The rows of a block, and the blocks of the next larger one.
const BLOCK: usize = 32;

/// A call. Its arguments: those of the function, its FILTER, those of a [`KeyRange`], and the keys of the window's order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ByRow {
    pub computes: Computes,
    /// How many arguments the function has.
    pub argument_count: usize,
    pub excludes_row: bool,
    pub excludes_ties: bool,
    pub returns: DataType,
    pub range: Option<KeyRange>,
}

/// A frame that three arguments give: the key of the order, and its first and last value in the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct KeyRange {
    pub order: SortOptions,
    pub has_start: bool,
    pub has_end: bool,
}

/// What such a call computes. A count is the second argument, and a `bigint`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Computes {
    Aggregate(Arc<AggregateUDF>),
    First,
    Last,
    Nth,
    Lag,
    Lead,
}

impl ByRow {
    /// Returns its function, for a call that is written with a name.
    pub fn function(self, name: &str) -> WindowUDF {
        let name = format!(
            "{name}_by_row_{}{}",
            u8::from(self.excludes_row),
            u8::from(self.excludes_ties)
        );
        let name = self.range.iter().fold(name, |name, own| {
            format!("{name}_{}{}", u8::from(own.has_start), u8::from(own.has_end))
        });
        Function { call: self, name, signature: Signature::variadic_any(Volatility::Immutable) }
            .into()
    }
}

impl KeyRange {
    /// Returns the frame of each row of a partition.
    fn frames(self, arguments: &[ArrayRef; 3]) -> Result<Vec<Range<usize>>> {
        let [keys, first, last] = arguments.each_ref().map(|own| -> ArrayRef {
            let Some(floats) = own.as_primitive_opt::<Float64Type>() else {
                return Arc::clone(own);
            };
            // Arrow tells -0 from 0, and one NaN from another.
            Arc::new(
                floats.unary::<_, Float64Type>(|x| if x.is_nan() { f64::NAN } else { x + 0.0 }),
            )
        });
        let to_first = make_comparator(&keys, &first, self.order)?;
        let to_last = make_comparator(&keys, &last, self.order)?;
        let rows = Vec::from_iter(0..keys.len());
        let frame = |&row| {
            let start = rows.partition_point(|at| self.has_start && to_first(*at, row).is_lt());
            start..rows.partition_point(|at| !self.has_end || to_last(*at, row).is_le())
        };
        Ok(rows.iter().map(frame).collect())
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function {
    call: ByRow,
    name: String,
    signature: Signature,
}

impl WindowUDFImpl for Function {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(Field::new(args.name(), self.call.returns.clone(), true)))
    }

    fn partition_evaluator(
        &self,
        args: PartitionEvaluatorArgs<'_>,
    ) -> Result<Box<dyn PartitionEvaluator>> {
        let blocks = match &self.call.computes {
            Computes::Aggregate(function) => {
                Some(Blocks::new(function, &args, self.call.argument_count)?)
            }
            _ => None,
        };
        Ok(Box::new(Evaluator {
            call: self.call.clone(),
            width: args.input_exprs().len(),
            blocks,
            row: 0,
            peers: Vec::new(),
            frames: Vec::new(),
        }))
    }
}

#[derive(Debug)]
struct Evaluator {
    call: ByRow,
    /// How many of the values that it gets are those of the call. DataFusion adds the keys of its sort.
    width: usize,
    blocks: Option<Blocks>,
    row: usize,
    peers: Vec<Range<usize>>,
    /// Those of a [`KeyRange`].
    frames: Vec<Range<usize>>,
}

impl Evaluator {
    /// Returns the parts of a row's frame that are not excluded, in their order.
    fn parts(&self, row: usize, frame: &Range<usize>) -> [Range<usize>; 3] {
        let own = row..row + usize::from(!self.call.excludes_row);
        let gap = match self.call.excludes_ties {
            // Without an order, all rows are peers.
            true => self
                .peers
                .get(self.peers.partition_point(|peers| peers.end <= row))
                .cloned()
                .unwrap_or(0..usize::MAX),
            false => row..row + 1,
        };
        [0..gap.start, own, gap.end..usize::MAX]
            .map(|part| part.start.max(frame.start)..part.end.min(frame.end))
    }
}

impl PartitionEvaluator for Evaluator {
    fn uses_window_frame(&self) -> bool {
        true
    }

    fn evaluate(&mut self, values: &[ArrayRef], frame: &Range<usize>) -> Result<ScalarValue> {
        let ((arguments, mut keys), row) =
            (values[..self.width].split_at(self.call.argument_count + 1), self.row);
        if let (0, Some(range), Some((own, rest))) =
            (row, self.call.range, keys.split_first_chunk())
        {
            (self.frames, keys) = (range.frames(own)?, rest);
        }
        if row == 0 && self.call.excludes_ties && !keys.is_empty() {
            self.peers = partition(keys)?.ranges();
        }
        self.row += 1;
        let [before, own, after] = self.parts(row, self.frames.get(row).unwrap_or(frame));
        if let Some(blocks) = &mut self.blocks {
            return blocks.value(arguments, [before, own, after]);
        }
        let counts = arguments[1].as_primitive_opt::<Int64Type>();
        let count =
            counts.filter(|counts| counts.is_valid(row)).map(|counts| counts.value(row) as isize);
        let mut rows = before.chain(own).chain(after);
        let found = match (&self.call.computes, count) {
            (Computes::First, _) => rows.next(),
            (Computes::Last, _) => rows.next_back(),
            (Computes::Nth, Some(..1)) => {
                return Err(
                    Error::new("22016", "argument of nth_value must be greater than zero").into()
                );
            }
            (Computes::Nth, Some(count)) => rows.nth(count.unsigned_abs() - 1),
            (Computes::Lag, Some(count)) => row.checked_add_signed(count.saturating_neg()),
            (Computes::Lead, Some(count)) => row.checked_add_signed(count),
            _ => None,
        };
        match found.filter(|at| *at < arguments[0].len()) {
            Some(at) => ScalarValue::try_from_array(&arguments[0], at),
            None if count.is_some() && self.call.argument_count == 3 => {
                ScalarValue::try_from_array(&arguments[2], row)
            }
            None => ScalarValue::try_new_null(&self.call.returns),
        }
    }
}

/// An aggregate over any rows of a partition.
#[derive(Debug)]
struct Blocks {
    function: AggregateFunctionExpr,
    /// The arguments with the FILTER, then the states of ever larger blocks. Each level is made when it is first needed.
    levels: Vec<Vec<ArrayRef>>,
}

impl Blocks {
    fn new(
        function: &Arc<AggregateUDF>,
        args: &PartitionEvaluatorArgs<'_>,
        count: usize,
    ) -> Result<Self> {
        let fields = &args.input_fields()[..count];
        let argument = |(at, field): (usize, &FieldRef)| -> Arc<dyn PhysicalExpr> {
            let given = &args.input_exprs()[at];
            if given.downcast_ref::<Literal>().is_some() {
                Arc::clone(given)
            } else {
                Arc::new(Column::new(field.name(), at))
            }
        };
        let builder = AggregateExprBuilder::new(
            Arc::clone(function),
            fields.iter().enumerate().map(argument).collect(),
        );
        let function = builder
            .schema(Arc::new(Schema::new(fields.to_vec())))
            .alias(function.name())
            .build()?;
        Ok(Self { function, levels: Vec::new() })
    }

    fn value(&mut self, arguments: &[ArrayRef], parts: [Range<usize>; 3]) -> Result<ScalarValue> {
        if self.levels.is_empty() {
            self.levels.push(arguments.to_vec());
        }
        let mut state = self.function.create_accumulator()?;
        for part in parts.into_iter().filter(|part| !part.is_empty()) {
            self.add(state.as_mut(), 0, part)?;
        }
        state.evaluate()
    }

    /// Adds some entries of a level, by way of the next level where they fill its blocks.
    fn add(
        &mut self,
        state: &mut dyn Accumulator,
        level: usize,
        range: Range<usize>,
    ) -> Result<()> {
        if range.len() < 2 * BLOCK {
            return self.add_each(state, level, range);
        }
        if self.levels.len() == level + 1 {
            self.levels.push(self.summarized(level)?);
        }
        let blocks = range.start.div_ceil(BLOCK)..range.end / BLOCK;
        self.add_each(state, level, range.start..blocks.start * BLOCK)?;
        self.add(state, level + 1, blocks.clone())?;
        self.add_each(state, level, blocks.end * BLOCK..range.end)
    }

    fn add_each(
        &self,
        state: &mut dyn Accumulator,
        level: usize,
        range: Range<usize>,
    ) -> Result<()> {
        let mut columns: Vec<_> = self.levels[level]
            .iter()
            .map(|column| column.slice(range.start, range.len()))
            .collect();
        if let Some(kept) = columns.pop_if(|_| level == 0) {
            for column in &mut columns {
                *column = filter(column.as_ref(), kept.as_boolean())?;
            }
        }
        match level {
            _ if columns[0].is_empty() => Ok(()),
            0 => state.update_batch(&columns),
            _ => state.merge_batch(&columns),
        }
    }

    /// Returns the states of the whole blocks of a level.
    fn summarized(&self, level: usize) -> Result<Vec<ArrayRef>> {
        let mut columns: Vec<Vec<ScalarValue>> = Vec::new();
        for block in 0..self.levels[level][0].len() / BLOCK {
            let mut state = self.function.create_accumulator()?;
            self.add_each(state.as_mut(), level, block * BLOCK..(block + 1) * BLOCK)?;
            let values = state.state()?;
            columns.resize_with(values.len(), Vec::new);
            columns.iter_mut().zip(values).for_each(|(column, value)| column.push(value));
        }
        columns.into_iter().map(ScalarValue::iter_to_array).collect()
    }
}
