//! Functions that the analyzer puts around values of enums. Each takes a text and the definition of a type.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Int32Array};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use values::enums::{metadata, position};
use values::error::Error;

/// The name of the cast to an enum.
pub const CAST: &str = "__enum";
/// The name of the function that gives the place of a label, from 0.
pub const RANK: &str = "__enum_rank";

/// What a function makes of a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Gives {
    /// A value of the type.
    Value,
    /// Its place among the labels.
    Rank,
    /// A plain text. Stages of nodes of version 0.2.0 call it.
    Text,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OfLabel {
    gives: Gives,
    signature: Signature,
}

fn function(gives: Gives) -> ScalarUDF {
    let signature = Signature::exact(vec![DataType::Utf8; 2], Volatility::Immutable);
    ScalarUDF::from(OfLabel { gives, signature })
}

pub(super) fn scalar() -> [Arc<ScalarUDF>; 3] {
    [Gives::Value, Gives::Rank, Gives::Text].map(|gives| Arc::new(function(gives)))
}

impl ScalarUDFImpl for OfLabel {
    fn name(&self) -> &'static str {
        match self.gives {
            Gives::Value => CAST,
            Gives::Rank => RANK,
            Gives::Text => "__enum_text",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(if self.gives == Gives::Rank { DataType::Int32 } else { DataType::Utf8 })
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let field = Field::new(self.name(), self.return_type(&[])?, true);
        let definition = args.scalar_arguments.get(1).and_then(|one| (*one)?.try_as_str()?);
        Ok(Arc::new(match definition.filter(|_| self.gives == Gives::Value) {
            Some(definition) => field.with_metadata(metadata(definition.to_owned())),
            None => field,
        }))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [labels, ColumnarValue::Scalar(definition)] = args.args.as_slice() else {
            return Err(Error::new("42883", "the type of an enum must be a constant").into());
        };
        if self.gives == Gives::Text {
            return Ok(labels.clone());
        }
        let definition = definition.try_as_str().flatten().unwrap_or_default();
        let texts = labels.to_array(args.number_rows)?;
        let rank = |label| position(definition, label).map(|at| at as i32);
        let ranks = texts.as_string::<i32>().iter().map(|label| label.map(rank).transpose());
        let ranks = ranks.collect::<values::error::Result<Int32Array>>()?;
        Ok(ColumnarValue::Array(if self.gives == Gives::Rank {
            Arc::new(ranks) as ArrayRef
        } else {
            texts
        }))
    }
}
