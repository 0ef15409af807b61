//! `first` and `last` over a window. Of the rows with the same key, both take the earliest of the frame.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};

/// Takes a value and a key, and gives the value with the least key.
pub const FIRST_OF_FRAME: &str = "__first_of_frame";
/// The same for the greatest key.
pub const LAST_OF_FRAME: &str = "__last_of_frame";

pub(super) fn aggregates() -> [Arc<AggregateUDF>; 2] {
    [(FIRST_OF_FRAME, Ordering::Less), (LAST_OF_FRAME, Ordering::Greater)].map(|(name, better)| {
        let signature = Signature::any(2, Volatility::Immutable);
        Arc::new(AggregateUDF::from(FrameEnd { name, better, signature }))
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FrameEnd {
    name: &'static str,
    better: Ordering,
    signature: Signature,
}

/// The rows that no later one beats, in their order. So the best comes first.
#[derive(Debug)]
struct Candidates {
    better: Ordering,
    /// Whether rows may leave the frame. Otherwise only the best is kept.
    slides: bool,
    rows: VecDeque<Candidate>,
    added_count: usize,
    removed_count: usize,
    null: ScalarValue,
}

#[derive(Debug)]
struct Candidate {
    index: usize,
    key: ScalarValue,
    value: ScalarValue,
}

impl FrameEnd {
    fn candidates(&self, args: &AccumulatorArgs<'_>) -> Result<Candidates> {
        Ok(Candidates {
            better: self.better,
            slides: false,
            rows: VecDeque::new(),
            added_count: 0,
            removed_count: 0,
            null: ScalarValue::try_new_null(args.return_type())?,
        })
    }
}

impl AggregateUDFImpl for FrameEnd {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(args.first().cloned().unwrap_or(DataType::Null))
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(self.candidates(&args)?))
    }

    fn create_sliding_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Candidates { slides: true, ..self.candidates(&args)? }))
    }
}

impl Accumulator for Candidates {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let [values, keys] = columns else { return internal_err!("a value comes with a key") };
        for at in 0..keys.len() {
            let key = ScalarValue::try_from_array(keys, at)?;
            if key.is_null() {
                continue;
            }
            while let Some(last) = self.rows.back()
                && key.try_cmp(&last.key)? == self.better
            {
                self.rows.pop_back();
            }
            if self.slides || self.rows.is_empty() {
                let value = ScalarValue::try_from_array(values, at)?;
                self.rows.push_back(Candidate { index: self.added_count + at, key, value });
            }
        }
        self.added_count += keys.len();
        Ok(())
    }

    fn retract_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        self.removed_count += columns.first().map_or(0, |values| values.len());
        while self.rows.front().is_some_and(|row| row.index < self.removed_count) {
            self.rows.pop_front();
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.slides
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(self.rows.front().map_or(&self.null, |best| &best.value).clone())
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.rows.capacity() * size_of::<Candidate>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a frame has no partial results")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a frame has no partial results")
    }
}
