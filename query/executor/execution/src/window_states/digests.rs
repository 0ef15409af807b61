//! Stored t-digests as the partial results of DataFusion's `approx_percentile_cont` and `approx_median`.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Float64Array, Float64Builder, ListBuilder};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::lit;
use values::error::Error;
use window_states::Percentiles;

use crate::window_states::Expression;

/// The size of DataFusion's digests if a query names none.
const CENTROIDS_MAX: u64 = 100;

/// The columns of a partial result after the first, which is its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Part {
    Sum,
    Count,
    Max,
    Min,
    /// Means and weights in turn.
    Centroids,
}

const PARTS: [Part; 5] = [Part::Sum, Part::Count, Part::Max, Part::Min, Part::Centroids];

#[derive(Debug, PartialEq, Eq, Hash)]
struct DigestPart {
    part: Part,
    signature: Signature,
}

/// Returns the types of a partial result.
pub(super) fn types() -> Vec<DataType> {
    std::iter::once(DataType::UInt64).chain(PARTS.map(Part::data_type)).collect()
}

/// Returns the columns of the partial result of a column of sketches.
pub(super) fn partial_result(sketch: &Expression, schema: &Schema) -> Result<Vec<Expression>> {
    let mut columns = vec![lit(CENTROIDS_MAX)];
    for part in PARTS {
        let signature = Signature::exact(vec![DataType::Binary], Volatility::Immutable);
        let function = Arc::new(ScalarUDF::from(DigestPart { part, signature }));
        let call =
            ScalarFunctionExpr::try_new(function, vec![Arc::clone(sketch)], schema, Arc::default());
        columns.push(Arc::new(call?));
    }
    Ok(columns)
}

impl Part {
    fn data_type(self) -> DataType {
        match self {
            Self::Centroids => DataType::new_list(DataType::Float64, true),
            Self::Sum | Self::Count | Self::Max | Self::Min => DataType::Float64,
        }
    }

    fn numbers(self, mut sketch: Percentiles) -> Vec<f64> {
        let (min, max) = sketch.extremes().unwrap_or((f64::NAN, f64::NAN));
        let mut centroids =
            || sketch.centroids().into_iter().map(|(mean, weight)| (mean, weight as f64));
        match self {
            Self::Sum => vec![centroids().map(|(mean, weight)| mean * weight).sum()],
            Self::Count => vec![centroids().map(|(_, weight)| weight).sum()],
            Self::Max => vec![max],
            Self::Min => vec![min],
            Self::Centroids => centroids().flat_map(|(mean, weight)| [mean, weight]).collect(),
        }
    }
}

impl ScalarUDFImpl for DigestPart {
    fn name(&self) -> &'static str {
        match self.part {
            Part::Sum => "digest_sum",
            Part::Count => "digest_count",
            Part::Max => "digest_max",
            Part::Min => "digest_min",
            Part::Centroids => "digest_centroids",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.part.data_type())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let sketches = args.args[0].to_array(args.number_rows)?;
        let mut lists = ListBuilder::new(Float64Builder::new());
        let mut numbers = Vec::new();
        for bytes in sketches.as_binary::<i32>() {
            let sketch = bytes.map(Percentiles::from_bytes).transpose();
            let sketch = sketch.map_err(|error| {
                Error::new("XX001", format!("a stored t-digest is damaged: {error}"))
            })?;
            let found = self.part.numbers(sketch.unwrap_or_default());
            match self.part {
                Part::Centroids => lists.append_value(found.into_iter().map(Some)),
                _ => numbers.extend(found),
            }
        }
        let column: ArrayRef = match self.part {
            Part::Centroids => Arc::new(lists.finish()),
            _ => Arc::new(Float64Array::from(numbers)),
        };
        Ok(ColumnarValue::Array(column))
    }
}
