//! Keeps DataFusion from skipping parts of a Parquet file that have matching rows.
//!
//! Writers leave NaN out of the bounds of row groups and pages. So the bounds of a float may only decide a condition
//! that NaN cannot meet: they decide `v < 5` and `v BETWEEN 1 AND 5`, but not `v > 5`. DataFusion prunes by a
//! *snapshot* of each condition, which has the current value of the filters of TopK and of joins. [`Guard`] leaves out
//! of that snapshot what the bounds cannot decide.
//!
//! Invariant: a scan's conditions only prune, and a filter above it tests each row. So a weaker snapshot is safe.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, Literal, TryCastExpr, lit,
};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{
    DynamicFilterTracking, PhysicalExpr, ScalarFunctionExpr, split_conjunction,
};
use datafusion::physical_expr_adapter::PhysicalExprAdapter;
use expressions::walk::Walk;

use crate::files::listing::columns::UNSIGNED_NAN;

type Expression = Arc<dyn PhysicalExpr>;

/// Adapts the expressions of a scan to one file, and guards the conditions among them.
#[derive(Debug)]
pub(super) struct GuardingAdapter {
    pub(super) adapter: Arc<dyn PhysicalExprAdapter>,
    /// The columns as the file has them.
    pub(super) file: SchemaRef,
}

impl PhysicalExprAdapter for GuardingAdapter {
    fn rewrite(&self, expression: Expression) -> Result<Expression> {
        let adapted = self.adapter.rewrite(expression)?;
        if !matches!(adapted.data_type(&self.file), Ok(DataType::Boolean)) {
            return Ok(adapted);
        }
        let bounds = Bounds { file: Arc::clone(&self.file), without_nan: Vec::new() };
        bounds.under(&adapted).guard(adapted)
    }
}

/// What is known of the bounds of a file's columns.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Bounds {
    file: SchemaRef,
    /// The floats that are not NaN in any matching row, so that their bounds decide all conditions.
    without_nan: Vec<Column>,
}

impl Bounds {
    /// Adds what is known of the rows that meet a condition.
    fn under(&self, condition: &Expression) -> Self {
        let mut known = self.clone();
        for part in split_conjunction(condition) {
            if !DynamicFilterTracking::classify(part).contains_dynamic_filter()
                && let [column] = self.floats(part).as_slice()
                && self.refuses_nan(part, column)
            {
                known.without_nan.push(column.clone());
            }
        }
        known
    }

    /// Guards each operand of AND by itself, because pages are pruned by one column at a time.
    fn guard(&self, condition: Expression) -> Result<Expression> {
        if operator(&condition) == Some(Operator::And) {
            return Ok(condition.map_children(|part| self.guard(part).map(Transformed::yes))?.data);
        }
        if self.floats(&condition).is_empty()
            && !condition.exists(|one| Ok(cast_type(one).is_some()))?
        {
            return Ok(condition);
        }
        Ok(Arc::new(Guard { condition, bounds: self.clone() }))
    }

    /// Returns a condition that all matching rows meet, and that the bounds decide rightly.
    fn weaken(&self, condition: Expression) -> Result<Expression> {
        if matches!(operator(&condition), Some(Operator::And | Operator::Or)) {
            let known = self.under(&condition);
            return Ok(condition
                .map_children(|part| known.weaken(part).map(Transformed::yes))?
                .data);
        }
        if let Some(test) = condition.downcast_ref::<IsNullExpr>() {
            // DataFusion finds no count of NULLs for a cast, such as that to the session's zone.
            return Ok(Arc::new(IsNullExpr::new(Arc::clone(without_casts(test.arg())))));
        }
        if let Some(test) = condition.downcast_ref::<IsNotNullExpr>() {
            return Ok(Arc::new(IsNotNullExpr::new(Arc::clone(without_casts(test.arg())))));
        }
        let floats = self.floats(&condition);
        let is_decided = |column: &Column| {
            self.without_nan.contains(column) || self.refuses_nan(&condition, column)
        };
        if !floats.iter().all(is_decided) || condition.exists(|one| Ok(breaks_order(one)))? {
            return Ok(lit(true));
        }
        Ok(if floats.is_empty() { condition } else { with_zero_as_range(condition) })
    }

    fn floats(&self, condition: &Expression) -> Vec<Column> {
        let is_float = |column: &Column| {
            self.data_type(column).is_some_and(|data_type| match data_type {
                DataType::Dictionary(_, value) => value.is_floating(),
                other => other.is_floating(),
            })
        };
        collect_columns(condition).into_iter().filter(is_float).collect()
    }

    fn data_type(&self, column: &Column) -> Option<&DataType> {
        self.file.field_with_name(column.name()).ok().map(|field| field.data_type())
    }

    /// Returns whether a condition is false or NULL where a column is NaN, whatever the other columns are.
    fn refuses_nan(&self, condition: &Expression, column: &Column) -> bool {
        let outcome = || -> Result<ScalarValue> {
            let data_type = self.data_type(column).unwrap_or(&DataType::Float64);
            let nan = lit(ScalarValue::from(f64::NAN).cast_to(data_type)?);
            let constant = without_unsigned_nan(Arc::clone(condition))?.transform_up(|part| {
                let is_column = part.downcast_ref::<Column>() == Some(column);
                Ok(if is_column {
                    Transformed::yes(Arc::clone(&nan))
                } else {
                    Transformed::no(part)
                })
            })?;
            // A function may have effects, and DataFusion does not prune through one.
            let is_open =
                |part: &Expression| Ok(part.is::<ScalarFunctionExpr>() || part.is::<Column>());
            if constant.data.exists(is_open)? {
                return Ok(ScalarValue::from(true));
            }
            let one_row = RecordBatchOptions::new().with_row_count(Some(1));
            let row =
                RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &one_row)?;
            ScalarValue::try_from_array(&constant.data.evaluate(&row)?.into_array(1)?, 0)
        };
        matches!(outcome(), Ok(ScalarValue::Boolean(Some(false) | None)))
    }
}

fn operator(expression: &Expression) -> Option<Operator> {
    expression.downcast_ref::<BinaryExpr>().map(|binary| *binary.op())
}

fn cast_type(expression: &Expression) -> Option<&DataType> {
    let to = expression.downcast_ref::<CastExpr>().map(CastExpr::cast_type);
    to.or_else(|| expression.downcast_ref::<TryCastExpr>().map(TryCastExpr::cast_type))
}

/// Returns whether this is a cast that does not keep the order of values, although DataFusion casts their bounds.
fn breaks_order(expression: &Expression) -> bool {
    let to = cast_type(expression);
    matches!(to, Some(DataType::Boolean | DataType::Time32(_) | DataType::Time64(_)))
}

/// Returns the operand of casts, which is NULL if and only if their result is.
fn without_casts(expression: &Expression) -> &Expression {
    let cast = expression.downcast_ref::<CastExpr>().filter(|cast| !cast.cast_options().safe);
    cast.map_or(expression, |cast| without_casts(cast.expr()))
}

/// Removes the calls that drop the sign of NaN. They change no bound.
fn without_unsigned_nan(expression: Expression) -> Result<Expression> {
    let bare = expression.transform_up(|part| {
        let call = part.downcast_ref::<ScalarFunctionExpr>();
        let argument = call.filter(|call| call.name() == UNSIGNED_NAN).map(|call| &call.args()[0]);
        Ok(argument.cloned().map_or(Transformed::no(part), Transformed::yes))
    })?;
    Ok(bare.data)
}

/// Keeps a test for zero from Bloom filters, which tell 0 from -0.
fn with_zero_as_range(condition: Expression) -> Expression {
    let is_zero = |value: &Expression| {
        let literal = value.downcast_ref::<Literal>().map(Literal::value);
        let number = literal.and_then(|number| number.cast_to(&DataType::Float64).ok());
        matches!(number, Some(ScalarValue::Float64(Some(number))) if number == 0.0)
    };
    if let Some(list) = condition.downcast_ref::<InListExpr>() {
        return if list.list().iter().any(is_zero) { lit(true) } else { condition };
    }
    let Some(test) = condition.downcast_ref::<BinaryExpr>() else { return condition };
    if *test.op() != Operator::Eq || !(is_zero(test.left()) || is_zero(test.right())) {
        return condition;
    }
    let compare = |operator| -> Expression {
        Arc::new(BinaryExpr::new(Arc::clone(test.left()), operator, Arc::clone(test.right())))
    };
    Arc::new(BinaryExpr::new(compare(Operator::GtEq), Operator::And, compare(Operator::LtEq)))
}

/// Has the value of its condition, but a weaker snapshot.
#[derive(Debug, Eq)]
struct Guard {
    condition: Expression,
    bounds: Bounds,
}

impl PartialEq for Guard {
    fn eq(&self, other: &Self) -> bool {
        self.condition.eq(&other.condition) && self.bounds == other.bounds
    }
}

impl std::hash::Hash for Guard {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.condition.hash(state);
    }
}

impl fmt::Display for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.condition, f)
    }
}

impl PhysicalExpr for Guard {
    fn return_field(&self, input: &Schema) -> Result<FieldRef> {
        self.condition.return_field(input)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        self.condition.evaluate(batch)
    }

    fn children(&self) -> Vec<&Expression> {
        vec![&self.condition]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Expression>) -> Result<Expression> {
        Ok(Arc::new(Self { condition: Arc::clone(&children[0]), bounds: self.bounds.clone() }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.condition.fmt_sql(f)
    }

    /// DataFusion has replaced the dynamic filters below by their snapshots already.
    fn snapshot(&self) -> Result<Option<Expression>> {
        self.bounds.weaken(without_unsigned_nan(Arc::clone(&self.condition))?).map(Some)
    }
}
