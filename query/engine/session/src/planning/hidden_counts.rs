//! EXPLAIN for a role that policies limit.
//!
//! A physical plan tells of hidden rows: it has the series and the keys that its scans have found, estimates, and with
//! ANALYZE the rows before each filter. Such a role gets the logical plan, which no stored row has shaped.

use std::sync::Arc;

use analyzer::Parameters;
use datafusion::common::ScalarValue;
use datafusion::common::format::ExplainFormat;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, lit};
use datafusion::physical_plan::ExecutionPlan;
use execution::table::early_reads::EarlyReads;
use futures::future::BoxFuture;
use model::sqlstate::INSUFFICIENT_PRIVILEGE;
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::state::Session;

/// Returns the physical plan of a query, to be shown. It is `None` if policies limit the rows that the query reads.
pub fn visible_plan<'a>(
    session: &'a Session,
    query: &'a Statement,
    params: &'a [ScalarValue],
    early_reads: Arc<EarlyReads>,
) -> BoxFuture<'a, Result<Option<Arc<dyn ExecutionPlan>>>> {
    Box::pin(async move {
        let Statement::Query(query) = query else {
            return Err(Error::internal("a query was expected"));
        };
        let (mut state, params) = (session.state()?, Parameters::Values(params));
        state.config_mut().set_extension(early_reads);
        match session.analyze_with_policies(&state, query, params).await? {
            (_, true) => Ok(None),
            (analyzed, false) => Ok(Some(session.optimize(&state, analyzed).await?.0)),
        }
    })
}

/// Replaces an EXPLAIN by the row of its logical plan, and refuses EXPLAIN ANALYZE. Other plans stay.
pub(super) fn restrict_explain(state: &SessionState, plan: LogicalPlan) -> Result<LogicalPlan> {
    let explain = match plan {
        LogicalPlan::Explain(explain) => explain,
        LogicalPlan::Analyze(_) => {
            let message = "EXPLAIN ANALYZE would count rows that row-level security hides";
            return Err(Error::new(INSUFFICIENT_PRIVILEGE, message)
                .hint("leave ANALYZE out, or use a role with BYPASSRLS"));
        }
        other => return Ok(other),
    };
    let optimized = state.optimize(&explain.plan)?;
    let text = match explain.explain_format {
        ExplainFormat::PostgresJSON => optimized.display_pg_json().to_string(),
        ExplainFormat::Graphviz => optimized.display_graphviz().to_string(),
        ExplainFormat::Indent | ExplainFormat::Tree => optimized.display_indent().to_string(),
    };
    let row = [lit("logical_plan"), lit(text)].into_iter().zip(explain.schema.fields());
    let columns = row.map(|(value, field)| value.alias(field.name()));
    Ok(LogicalPlanBuilder::empty(true).project(columns)?.build()?)
}
