//! EXPLAIN in PostgreSQL's one column: of a prepared statement, by which sqlx checks a query, and of any query in
//! PostgreSQL mode, where postgres_fdw reads the estimate. `writes` explains the statements that change rows.

pub(crate) mod writes;

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, StringArray};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::common::format::ExplainFormat;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::sql::parser::{ExplainStatement, Statement as DfStatement};
use execution::plan_nodes::statistics;
use futures::TryStreamExt;
use sql::statement::{Explain, Statement};
use values::error::Result;
use values::pg_type::{JSON, TEXT, pg_field};

use crate::output::Output;
use crate::prepared::to_execute;
use runtime::access::Need;
use session::Session;
use session::planning;

/// What is assumed where a plan has no estimate: PostgreSQL's rows of a function, and its width of a text.
const ROWS_UNKNOWN: usize = 1_000;
const WIDTH_UNKNOWN: usize = 32;
/// PostgreSQL's `cpu_tuple_cost`.
const ROW_COST: f64 = 0.01;

pub(super) fn schema(explain: &Explain) -> SchemaRef {
    column(is_json(explain))
}

fn column(is_json: bool) -> SchemaRef {
    Arc::new(Schema::new(vec![pg_field("QUERY PLAN", if is_json { JSON } else { TEXT }, true)]))
}

/// Returns the EXPLAIN that a statement is in PostgreSQL mode, and its column.
pub(super) fn in_postgres_mode<'a>(
    session: &Session,
    statement: &'a Statement,
) -> Option<(&'a ExplainStatement, SchemaRef)> {
    let Statement::Query(query) = statement else { return None };
    let DfStatement::Explain(asked) = &**query else { return None };
    let is_json = asked.options.format == Some(ExplainFormat::PostgresJSON);
    session.is_postgres_mode().then(|| (asked, column(is_json)))
}

/// Gives a plan as one JSON document, or as a row for each line, below one with its estimate.
pub(super) async fn lines(
    session: &Arc<Session>,
    (asked, schema): (&ExplainStatement, SchemaRef),
    params: &[ScalarValue],
) -> Result<Output> {
    let (mut asked, mut lines) = (asked.clone(), Vec::new());
    let is_json = asked.options.format == Some(ExplainFormat::PostgresJSON);
    // It would add the plan after each rule.
    asked.options.verbose = false;
    let query = Statement::Query(asked.statement.as_ref().clone().into());
    let explain = Statement::Query(DfStatement::Explain(asked).into());
    let plans: Vec<_> = planning::query(session, &explain, params).await?.try_collect().await?;
    let last = plans.iter().flat_map(|batch| batch.column(1).as_string::<i32>()).flatten().last();
    let last = last.unwrap_or_default();
    if is_json {
        lines.push(last.to_owned());
    } else {
        lines.push(estimate(&planning::physical_plan(session, &query, params.to_vec()).await?));
        lines.extend(last.lines().map(|line| format!("  {line}")));
    }
    let batch =
        RecordBatch::try_new(Arc::clone(&schema), vec![Arc::new(StringArray::from(lines))])?;
    Ok(Output::Rows(Box::pin(MemoryStream::try_new(vec![batch], schema, None)?)))
}

/// Writes the first line of a plan. Its cost counts the rows that are read and those that are returned.
fn estimate(plan: &Arc<dyn ExecutionPlan>) -> String {
    let rows_of = |plan| {
        statistics(plan)
            .and_then(|known| known.num_rows.get_value().copied())
            .unwrap_or(ROWS_UNKNOWN)
    };
    let (rows, mut read, mut waiting) = (rows_of(plan).max(1), 0.0, vec![plan]);
    while let Some(node) = waiting.pop() {
        let children = node.children();
        if children.is_empty() {
            read += rows_of(node) as f64;
        }
        waiting.extend(children);
    }
    let schema = plan.schema();
    let width: usize = schema
        .fields()
        .iter()
        .map(|field| field.data_type().primitive_width().unwrap_or(WIDTH_UNKNOWN))
        .sum();
    let cost = (read + rows as f64) * ROW_COST;
    format!("Result  (cost=0.00..{cost:.2} rows={rows} width={width})")
}

pub(super) async fn explain(
    session: &Arc<Session>,
    explain: &Explain,
    params: &[ScalarValue],
) -> Result<Output> {
    session.check(Need::See)?;
    let Statement::Execute(name, arguments) = &explain.statement else {
        return writes::explain(session, explain, &explain.statement, params).await;
    };
    let (statement, params) = to_execute(session, name, arguments).await?;
    let plans: Vec<ArrayRef> = match statement.as_ref() {
        Statement::Query(query) => {
            let mut options = explain.options.clone();
            // A plan in JSON always has its details.
            options.verbose &= options.format.is_none();
            let query = DfStatement::Explain(ExplainStatement {
                options,
                statement: Box::new(query.as_ref().clone()),
            });
            let rows = planning::query(session, &Statement::Query(query.into()), &params).await?;
            rows.map_ok(|batch| Arc::clone(batch.column(1))).try_collect().await?
        }
        // sqlx asks so with NULL for each parameter, also as a user who may not write.
        Statement::Insert(_)
        | Statement::Update(_)
        | Statement::Compound(_)
        | Statement::Delete(_)
            if is_json(explain) && !explain.options.analyze =>
        {
            vec![Arc::new(StringArray::from(vec![r#"[{"Plan": {"Node Type": "ModifyTable"}}]"#]))]
        }
        write => return writes::explain(session, explain, write, &params).await,
    };
    let schema = schema(explain);
    let batches =
        plans.into_iter().map(|plan| Ok(RecordBatch::try_new(Arc::clone(&schema), vec![plan])?));
    Ok(Output::Rows(Box::pin(MemoryStream::try_new(
        batches.collect::<Result<_>>()?,
        schema,
        None,
    )?)))
}

fn is_json(explain: &Explain) -> bool {
    explain.options.format == Some(ExplainFormat::PostgresJSON)
}
