//! Parameters of an inner query: they stand for columns of the query around it.
//!
//! In the logical plan a parameter is a placeholder, which rules of DataFusion treat as a constant that they do not
//! know. In the physical plan it is a call that reads the value of the current run.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::logical_expr::expr::{Case, Placeholder, ScalarFunction};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Volatility, cast, ident, lit,
};
use expressions::rules::walk::rewrite_expressions;
use expressions::walk::Walk;
use parking_lot::Mutex;
use values::error::Error;

/// What a placeholder is called, with its number behind it. The numbers of a client's parameters follow the `$`.
const PREFIX: &str = "$outer_";
/// The column that numbers the rows of VALUES.
const ROW_NUMBER: &str = "__values_row";

/// Collects what the parameters of an inner query stand for.
#[derive(Debug)]
pub(super) struct Parameters<'a> {
    /// The plan whose rows are the outer rows.
    input: &'a LogicalPlan,
    /// What each parameter stands for, over `input` or a query further out.
    pub(super) outer: Vec<Expr>,
}

impl<'a> Parameters<'a> {
    pub(super) fn of(input: &'a LogicalPlan) -> Self {
        Self { input, outer: Vec::new() }
    }

    /// Replaces the outer columns of an inner query by parameters.
    pub(super) fn bind(&mut self, inner: LogicalPlan) -> Result<LogicalPlan> {
        let bound = inner.transform_down(|node| {
            // Its outer columns are those of its neighbour in FROM.
            if matches!(node, LogicalPlan::Subquery(_)) {
                return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
            }
            rewrite_expressions(node, |expr| match expr {
                Expr::OuterReferenceColumn(field, column) => {
                    let outer = self.outer_column(&field, column)?;
                    Ok(Transformed::yes(self.parameter(outer, field)))
                }
                other => Ok(Transformed::no(other)),
            })
        });
        bound.data()?.transform_up(computed_in_each_run).data()
    }

    /// Returns the parameter for an expression over the outer row.
    pub(super) fn value(&mut self, outer: Expr) -> Result<Expr> {
        let (_, field) = outer.to_field(self.input.schema().as_ref())?;
        Ok(self.parameter(outer, field))
    }

    fn parameter(&mut self, outer: Expr, field: FieldRef) -> Expr {
        let at = self.outer.iter().position(|known| *known == outer).unwrap_or_else(|| {
            self.outer.push(outer);
            self.outer.len() - 1
        });
        let field = Arc::new(field.as_ref().clone().with_nullable(true));
        Expr::Placeholder(Placeholder::new_with_field(parameter_name(at), Some(field)))
    }

    /// Returns a column of the outer row, or one that a query further out binds.
    fn outer_column(&self, field: &FieldRef, column: Column) -> Result<Expr> {
        if self.input.schema().has_column(&column) {
            return Ok(Expr::Column(column));
        }
        if is_lost(self.input, &column) {
            let message = format!("subquery uses ungrouped column \"{column}\" from outer query");
            return Err(Error::new("42803", message).into());
        }
        Ok(Expr::OuterReferenceColumn(Arc::clone(field), column))
    }
}

/// Moves the cells of VALUES into a projection if they may differ between runs. DataFusion computes VALUES while it
/// makes the physical plan, which later runs share.
fn computed_in_each_run(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let varies = |cell: &Expr| reads_parameters(cell) || cell.is_volatile();
    let values = match &plan {
        LogicalPlan::Values(values) if values.values.iter().flatten().any(varies) => values,
        _ => return Ok(Transformed::no(plan)),
    };
    let numbers = || (0_u64..).take(values.values.len()).map(lit);
    let rows = LogicalPlanBuilder::values(numbers().map(|number| vec![number]).collect())?;
    let rows = rows.project([ident("column1").alias(ROW_NUMBER)])?;
    let column = |(at, field): (usize, &FieldRef)| {
        let cells =
            values.values.iter().map(|row| cast(row[at].clone(), field.data_type().clone()));
        let branches = numbers().map(Box::new).zip(cells.map(Box::new)).collect();
        Expr::Case(Case::new(Some(Box::new(ident(ROW_NUMBER))), branches, None)).alias(field.name())
    };
    let columns = values.schema.fields().iter().enumerate().map(column);
    rows.project(columns)?.build().map(Transformed::yes)
}

/// Returns whether the query around a subquery had a column, and does not give it: the name must not be taken for that of
/// a query further out.
fn is_lost(plan: &LogicalPlan, column: &Column) -> bool {
    plan.schema().has_column(column)
        || !matches!(plan, LogicalPlan::SubqueryAlias(_))
            && plan.inputs().into_iter().any(|input| is_lost(input, column))
}

/// Returns the name of the parameter for the outer value at a place.
pub(super) fn parameter_name(at: usize) -> String {
    format!("{PREFIX}{}", at + 1)
}

/// Returns the number of a parameter.
pub(super) fn number(placeholder: &Placeholder) -> Option<usize> {
    placeholder.id.strip_prefix(PREFIX)?.parse().ok()
}

/// Returns whether an expression reads parameters.
pub fn reads_parameters(expr: &Expr) -> bool {
    let reads = |expr: &Expr| matches!(expr, Expr::Placeholder(one) if number(one).is_some());
    expr.exists(|expr| Ok(reads(expr))).unwrap_or(true)
}

/// Replaces parameters by values; without values, by some value of their type.
///
/// # Errors
/// A parameter without a value.
pub fn with_values(expr: Expr, values: Option<&[ScalarValue]>) -> Result<Expr> {
    let put = |expr| {
        let Expr::Placeholder(one) = &expr else { return Ok(Transformed::no(expr)) };
        let (Some(number), Some(field)) = (number(one), &one.field) else {
            return Ok(Transformed::no(expr));
        };
        let value = match values {
            Some(values) => values.get(number - 1).cloned(),
            None => ScalarValue::new_default(field.data_type()).ok(),
        };
        let value = value.ok_or_else(|| Error::internal("a parameter has a value"))?;
        Ok(Transformed::yes(Expr::Literal(value, None)))
    };
    expr.transform_up(put).data()
}

/// The values of the parameters in the current run. They are an extension of the inner query's configuration.
#[derive(Clone, Debug, Default)]
pub struct OuterValues(Arc<Mutex<Vec<ScalarValue>>>);

impl OuterValues {
    pub(super) fn set(&self, values: Vec<ScalarValue>) {
        *self.0.lock() = values;
    }

    /// Returns them by their numbers.
    pub fn get(&self) -> Vec<ScalarValue> {
        self.0.lock().clone()
    }

    /// Replaces the parameters of one node by calls that read these values.
    pub(super) fn read_by(&self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        rewrite_expressions(node, |expr| {
            let Expr::Placeholder(one) = &expr else { return Ok(Transformed::no(expr)) };
            let (Some(number), Some(field)) = (number(one), &one.field) else {
                return Ok(Transformed::no(expr));
            };
            let signature = Signature::exact(Vec::new(), Volatility::Volatile);
            let data_type = field.data_type().clone();
            let func = OuterValue { number, data_type, values: self.clone(), signature };
            let func = Arc::new(ScalarUDF::from(func));
            Ok(Transformed::yes(Expr::ScalarFunction(ScalarFunction { func, args: Vec::new() })))
        })
    }
}

/// `outer_value()`: the value of a parameter in the current run.
#[derive(Debug)]
struct OuterValue {
    number: usize,
    data_type: DataType,
    values: OuterValues,
    signature: Signature,
}

/// Returns whether a function stands for a value of the outer row.
pub(crate) fn is_outer_value(function: &ScalarUDF) -> bool {
    function.inner().downcast_ref::<OuterValue>().is_some()
}

impl PartialEq for OuterValue {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number && Arc::ptr_eq(&self.values.0, &other.values.0)
    }
}

impl Eq for OuterValue {}

impl std::hash::Hash for OuterValue {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.number.hash(state);
    }
}

impl ScalarUDFImpl for OuterValue {
    fn name(&self) -> &'static str {
        "outer_value"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.data_type.clone())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let value = self.values.0.lock().get(self.number - 1).cloned();
        let value = value.ok_or_else(|| Error::internal("a parameter has a value"))?;
        Ok(ColumnarValue::Scalar(value))
    }
}
