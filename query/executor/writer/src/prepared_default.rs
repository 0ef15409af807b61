//! The default of a column of series for a load, which builds its rows without a [`Context`].
//!
//! It is bound, compiled and converted as for an INSERT. An expression is evaluated once, as `now()`
//! is, or for each row if it is volatile, as `gen_random_uuid()` is.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::ScalarValue;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use model::Column;
use model::ordinary::OrdinaryColumn;
use values::error::Result;

use crate::assign::series::{cast_leniently, in_column, in_stored_form};
use crate::assign::series_values::assign_leniently;
use crate::bound::{BoundDefault, BoundValue};
use crate::compiled::Planned;
use crate::{Clock, Context, Styles, Table, TableExpression, TypedArray, batch_of, stale};

/// A default that gives the values of its column in the physical type that stores them.
#[derive(Debug)]
pub struct PreparedDefault(Source);

#[derive(Debug)]
enum Source {
    Constant(ScalarValue),
    Volatile(Box<VolatileDefault>),
}

/// A volatile expression, and all that the conversion of its values depends on.
#[derive(Debug)]
struct VolatileDefault {
    expression: Planned,
    defined: OrdinaryColumn,
    stored: Column,
    clock: Clock,
    /// The unit of a time that is an integer.
    unit_ns: i64,
}

impl Context<'_> {
    /// Prepares the default of a stored column. Returns `None` if only a query can compute it.
    ///
    /// # Errors
    /// Those of its expression, and a value that the column does not take.
    pub async fn prepare_default(
        &self,
        table: &Table<'_>,
        stored: &Column,
        default: &BoundDefault,
    ) -> Result<Option<PreparedDefault>> {
        let to = table.destination(table.column(&stored.name)?);
        let value = match default {
            BoundDefault::Sequence(_) => return Ok(None),
            BoundDefault::Value(BoundValue::Null) => {
                let null = ScalarValue::try_from(stored.arrow().data_type())?;
                return Ok(Some(PreparedDefault(Source::Constant(null))));
            }
            BoundDefault::Value(value) => self.repeat_value(value, to, 1, &[])?,
            BoundDefault::Expression { text, .. } => {
                let planned = self.plan(None, TableExpression::Stored(text), Styles::Session);
                let Some(expression) = planned.await? else { return Ok(None) };
                if is_volatile(&expression.expression) {
                    let database = self.catalog.database_by_id(table.schema.database);
                    let volatile = VolatileDefault {
                        expression,
                        defined: to.column.clone(),
                        stored: stored.clone(),
                        clock: self.clock.clone(),
                        unit_ns: database.ok_or_else(stale)?.options.precision.ns(),
                    };
                    return Ok(Some(PreparedDefault(Source::Volatile(Box::new(volatile)))));
                }
                self.assign_computed(&evaluate(&expression, 1)?, to)?
            }
        };
        let value = ScalarValue::try_from_array(&in_stored_form(&value, stored)?, 0)?;
        Ok(Some(PreparedDefault(Source::Constant(value))))
    }
}

impl PreparedDefault {
    /// Returns the values of so many rows.
    ///
    /// # Errors
    /// Those of a volatile expression; 53200 for values that take too much memory.
    pub fn values(&self, count: usize) -> Result<ArrayRef> {
        match &self.0 {
            Source::Constant(value) => {
                values::token::check_room(value.size().saturating_mul(count))?;
                Ok(value.to_array_of_size(count)?)
            }
            Source::Volatile(default) => {
                let computed = evaluate(&default.expression, count)?;
                default.convert(&computed).map_err(|error| in_column(error, &default.stored))
            }
        }
    }

    /// Returns its value, if that is the same for all rows.
    pub fn into_constant(self) -> Option<ScalarValue> {
        match self.0 {
            Source::Constant(value) => Some(value),
            Source::Volatile(_) => None,
        }
    }
}

impl VolatileDefault {
    fn convert(&self, computed: &TypedArray) -> Result<ArrayRef> {
        if self.stored.exact_type.is_none() {
            return cast_leniently(&computed.values, &self.stored, &self.clock, self.unit_ns);
        }
        in_stored_form(&assign_leniently(computed, &self.defined, &self.clock.zone)?, &self.stored)
    }
}

/// Evaluates an expression without columns for so many rows.
fn evaluate(expression: &Planned, count: usize) -> Result<TypedArray> {
    expression.evaluate(&batch_of(Arc::new(Schema::empty()), Vec::new(), count)?)
}
