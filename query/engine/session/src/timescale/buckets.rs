//! Refuses a continuous aggregate whose `time_bucket` could place no row.

use datafusion::arrow::array::RecordBatch;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{ColumnarValue, Expr, LogicalPlan};
use expressions::functions::time_bucket::check_call;
use expressions::walk::Walk;
use sql::statement::Statement;
use values::error::Result;

use crate::state::Session;

/// Checks the calls that a query groups by.
///
/// # Errors
/// The query is invalid, or a constant width, zone or origin is.
pub async fn check(session: &Session, query: &Statement) -> Result<()> {
    let Statement::Query(query) = query else { return Ok(()) };
    let (state, parameters) = (session.state()?, analyzer::Parameters::Values(&[]));
    let plan = session.analyze(&state, query, session.dialect(), parameters).await?.plan;
    let no_columns = DFSchema::empty();
    let no_rows = RecordBatch::new_empty(no_columns.as_arrow().clone().into());
    let constant = |expr: &Expr| {
        let expr = state.create_physical_expr(expr.clone(), &no_columns).ok()?;
        match expr.evaluate(&no_rows).ok()? {
            ColumnarValue::Scalar(value) => Some(value),
            ColumnarValue::Array(_) => None,
        }
    };
    plan.apply(|node| {
        if let LogicalPlan::Aggregate(aggregate) = node {
            for key in &aggregate.group_expr {
                key.apply(|expr| check_call(expr, constant).map(|()| TreeNodeRecursion::Continue))?;
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}
