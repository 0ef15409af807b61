//! EXPLAIN in PostgreSQL's one column: of a query, whose first line has the estimate that postgres_fdw
//! reads, of a prepared statement, by which sqlx checks a query, and in YAML or XML. `writes` explains
//! the statements that change rows.

mod estimates;
mod notation;
pub(crate) mod writes;

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, StringArray};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::common::format::{ExplainFormat, ExplainStatementOptions};
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::sql::parser::{ExplainStatement, Statement as DfStatement};
use execution::table::early_reads::EarlyReads;
use futures::TryStreamExt;
use model::sqlstate::STATEMENT_TOO_COMPLEX;
use serde_json::{Value, json};
use sql::statement::{Explain, Notation, Statement};
use tokio::time::Instant;
use values::error::{Error, Result};
use values::pg_type::{JSON, TEXT, pg_field};

use crate::explain::estimates::{Estimate, add_estimates, complete_measures, milliseconds};
use crate::output::{self, Output};
use crate::prepared::to_execute;
use runtime::access::Need;
use session::Session;
use session::planning;
use session::planning::hidden_counts::visible_plan;

pub(super) fn schema(explain: &Explain) -> SchemaRef {
    column(is_document(explain) && explain.notation == Notation::Json)
}

fn column(is_json: bool) -> SchemaRef {
    Arc::new(Schema::new(vec![pg_field("QUERY PLAN", if is_json { JSON } else { TEXT }, true)]))
}

/// Returns the EXPLAIN of a query that a statement is, and its column.
pub(super) fn of_query(statement: &Statement) -> Option<(&ExplainStatement, SchemaRef)> {
    let Statement::Query(query) = statement else { return None };
    let DfStatement::Explain(asked) = &**query else { return None };
    let is_json = asked.options.format == Some(ExplainFormat::PostgresJSON);
    Some((asked, column(is_json)))
}

/// Gives a plan as one JSON document, or as a row for each line, below one with its estimate.
/// A drawing has no such row.
pub(super) async fn lines(
    session: &Arc<Session>,
    (asked, schema): (&ExplainStatement, SchemaRef),
    params: &[ScalarValue],
) -> Result<Output> {
    let ExplainStatement { options, statement } = asked;
    if options.format == Some(ExplainFormat::PostgresJSON) {
        let plan = document(session, options, statement, Notation::Json, params).await?;
        return column_of(schema, vec![plan]);
    }
    let plan = last_plan(session, options, statement, params).await?;
    if matches!(options.format, Some(ExplainFormat::Tree | ExplainFormat::Graphviz)) {
        return column_of(schema, plan.lines().map(str::to_owned).collect());
    }
    let mut lines = vec!["Result".to_owned()];
    if options.show_statistics != Some(false) {
        let query = Statement::Query(statement.as_ref().clone().into());
        // The estimate reads no keys, which ANALYZE has just read.
        let planned = visible_plan(session, &query, params, EarlyReads::of_explain(false)).await?;
        let Estimate { rows, width, cost } =
            planned.as_ref().map_or(Estimate::UNKNOWN, Estimate::new);
        lines[0] = format!("Result  (cost=0.00..{cost:.2} rows={rows} width={width})");
    }
    lines.extend(plan.lines().map(|line| format!("  {line}")));
    column_of(schema, lines)
}

fn column_of(schema: SchemaRef, lines: Vec<String>) -> Result<Output> {
    Ok(output::rows(RecordBatch::try_new(schema, vec![Arc::new(StringArray::from(lines))])?))
}

/// Returns the last of the plans that DataFusion shows for a query.
async fn last_plan(
    session: &Arc<Session>,
    options: &ExplainStatementOptions,
    query: &DfStatement,
    params: &[ScalarValue],
) -> Result<String> {
    // VERBOSE would add the plan after each rule.
    let options = ExplainStatementOptions { verbose: false, ..options.clone() };
    let asked = ExplainStatement { options, statement: Box::new(query.clone()) };
    let explain = Statement::Query(DfStatement::Explain(asked).into());
    let plans: Vec<_> = planning::query(session, &explain, params).await?.try_collect().await?;
    let last = plans.iter().flat_map(|batch| batch.column(1).as_string::<i32>()).flatten().last();
    Ok(last.unwrap_or_default().to_owned())
}

/// Returns the plan of a query as a document with PostgreSQL's keys.
async fn document(
    session: &Arc<Session>,
    options: &ExplainStatementOptions,
    query: &DfStatement,
    notation: Notation,
    params: &[ScalarValue],
) -> Result<String> {
    let (statement, started) = (Statement::Query(query.clone().into()), Instant::now());
    let early_reads = EarlyReads::of_explain(options.analyze);
    let planned = visible_plan(session, &statement, params, Arc::clone(&early_reads)).await?;
    let planning_ms = started.elapsed().saturating_sub(early_reads.time()).as_secs_f64() * 1e3;
    let started = Instant::now();
    let text = last_plan(session, options, query, params).await?;
    let execution_ms = started.elapsed().as_secs_f64() * 1e3;
    let parsed = serde_json::from_str::<Value>(&text).ok();
    let Some(mut plan) = parsed.and_then(|mut all| all.pointer_mut("/0/Plan").map(Value::take))
    else {
        // The reader of JSON follows only 128 levels.
        let error = Error::new(STATEMENT_TOO_COMPLEX, "the plan is too deep for this format");
        return if notation == Notation::Json { Ok(text) } else { Err(error.hint("use JSON")) };
    };
    if options.show_statistics != Some(false) {
        add_estimates(&mut plan, planned.as_ref());
    }
    let mut root = json!({});
    if options.analyze {
        complete_measures(&mut plan, planned.as_ref());
        root["Planning Time"] = milliseconds(planning_ms);
        root["Execution Time"] = milliseconds(execution_ms);
        root["Triggers"] = json!([]);
    }
    root["Plan"] = plan;
    Ok(notation::write(&json!([root]), notation))
}

pub(super) async fn explain(
    session: &Arc<Session>,
    explain: &Explain,
    params: &[ScalarValue],
) -> Result<Output> {
    session.check(Need::See)?;
    let Explain { options, notation, statement } = explain;
    let (statement, params) = match statement {
        Statement::Execute(name, arguments) => to_execute(session, name, arguments).await?,
        Statement::Query(_) => (Arc::new(statement.clone()), params.to_vec()),
        write => return writes::explain(session, explain, write, params).await,
    };
    let plans: Vec<ArrayRef> = match statement.as_ref() {
        Statement::Query(query) if *notation != Notation::Json => {
            let plan = document(session, options, query, *notation, &params).await?;
            return column_of(schema(explain), vec![plan]);
        }
        Statement::Query(query) => {
            let mut options = options.clone();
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
            if is_document(explain) && *notation == Notation::Json && !options.analyze =>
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

fn is_document(explain: &Explain) -> bool {
    explain.options.format == Some(ExplainFormat::PostgresJSON)
}
