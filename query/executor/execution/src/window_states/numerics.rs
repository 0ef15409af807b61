//! `sum`, `avg`, `min` and `max` of a `numeric` without a precision, from states that hold texts.
//!
//! Storage folds these states from rows and caches them. So they never outlive their rows, and no
//! view has a window set for them.

use std::sync::Arc;

use cluster::{NumericPart, ScanColumn};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::Result;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::lit;
use expressions::numeric::Kernel;
use expressions::registry::{self, PartialState};
use model::{ColumnId, ValueType};
use values::numeric::arrays::{free_form, is_free};
use values::numeric::columns::Layout;

use crate::plan_nodes::index_of;
use crate::scan::TskvScanExec;
use crate::table::declared::from_stored;
use crate::window_states::Expression;

/// Returns the field and the part that answer a function, whose argument is over the columns of a scan.
pub(super) fn part_for(
    function: &AggregateFunctionExpr,
    argument: &Expression,
    scan: &TskvScanExec,
) -> Option<((ColumnId, ValueType), NumericPart)> {
    let (column, part) = match registry::aggregate(function.fun()).state {
        PartialState::NumericMoments { needs_squares: false, .. } => (argument, NumericPart::Sum),
        PartialState::Extreme(end) => {
            let call = argument.downcast_ref::<ScalarFunctionExpr>();
            let call = call.filter(|call| Kernel::ToBytes.is(call.fun()))?;
            (call.args().first()?, end.of((NumericPart::Min, NumericPart::Max)))
        }
        _ => return None,
    };
    let at = index_of(column).filter(|at| scan.declared_type(*at).is_some_and(is_free))?;
    let &ScanColumn::Field(id, of @ ValueType::Str) = scan.request().columns.get(at)? else {
        return None;
    };
    function.order_bys().is_empty().then_some(((id, of), part))
}

/// Returns the columns of a partial result, from the count of a state and the text of its part.
pub(super) fn partial_result(
    part: NumericPart,
    count: &Expression,
    text: &Expression,
) -> Result<Vec<Expression>> {
    let field = |form| Arc::new(Field::new("state", form, true));
    let value = from_stored(Arc::clone(text), &field(free_form()))?;
    if part == NumericPart::Sum {
        // Only variances look at the sum of squares.
        return Ok(vec![Arc::clone(count), value, from_stored(lit("0"), &field(free_form()))?]);
    }
    let function = Arc::new(Kernel::ToBytes.function(Layout::Sortable));
    // The argument is a call, which knows its type without a schema.
    let bytes =
        ScalarFunctionExpr::try_new(function, vec![value], &Schema::empty(), Arc::default());
    Ok(vec![Arc::new(bytes?)])
}
