//! EXPLAIN of INSERT, UPDATE, DELETE and MERGE: the bound write, above the plan of its source. It
//! needs the privileges of the write. With ANALYZE the write runs too.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::common::format::ExplainFormat;
use datafusion::physical_plan::displayable;
use datafusion::sql::sqlparser::ast;
use execution::table::early_reads::EarlyReads;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use session::planning::hidden_counts::visible_plan;
use session::state::prepared::Prepared;
use session::write::bind::BoundStatement;
use session::{Session, write};
use sql::compound::{Part, Parts};
use sql::statement::{Explain, Statement};
use tokio::time::Instant;
use values::error::{Error, Result};
use writer::Explanation;

use crate::output::Output;
use crate::prepare::prepare_statement;
use crate::{compound, execute, views};

/// A write, or a query beside the writes of a WITH.
struct PlanNode {
    /// The name of the table, and what is done to it.
    write: Option<(String, Explanation)>,
    /// The lines of the query's plan.
    source: Vec<String>,
}

/// What ANALYZE has measured.
struct Measurement {
    rows_count: u64,
    elapsed_ms: f64,
}

/// Describes an EXPLAIN, which has the parameters of its write.
pub(crate) fn prepare<'a>(
    session: &'a Session,
    explain: Box<Explain>,
    declared: &'a [Option<DataType>],
) -> BoxFuture<'a, Result<Prepared>> {
    Box::pin(async move {
        let write =
            Box::pin(prepare_statement(session, explain.statement.clone(), declared)).await?;
        let columns = Some(super::schema(&explain));
        Ok(Prepared { statement: Some(Arc::new(Statement::Explain(explain))), columns, ..write })
    })
}

pub(super) fn explain<'a>(
    session: &'a Arc<Session>,
    explain: &'a Explain,
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        if !matches!(statement, Statement::Compound(_))
            && sql::ast::target_name(statement).is_none()
        {
            return Err(Error::unsupported("EXPLAIN of a statement that is no query and no write"));
        }
        if matches!(explain.options.format, Some(ExplainFormat::Tree | ExplainFormat::Graphviz)) {
            return Err(Error::unsupported("EXPLAIN of a write in this format")
                .hint("leave FORMAT out, or use JSON"));
        }
        // Subplans are analyzed only when they run, so this reports their unknown names.
        let types: Vec<_> = params.iter().map(|value| Some(value.data_type())).collect();
        Box::pin(prepare_statement(session, statement.clone(), &types)).await?;
        let analyzes = explain.options.analyze;
        let nodes = match statement {
            Statement::Compound(query) => {
                Box::pin(explain_parts(session, query, params, analyzes)).await?
            }
            single => vec![Box::pin(explain_statement(session, single, params, analyzes)).await?],
        };
        let measured = match analyzes {
            true => Some(measure(session, statement, params).await?),
            false => None,
        };
        let lines = if super::is_document(explain) {
            vec![super::notation::write(&as_document(nodes, measured), explain.notation)]
        } else {
            as_lines(nodes, measured)
        };
        super::column_of(super::schema(explain), lines)
    })
}

/// Explains the parts of a statement in the order in which they run, each over no rows of the earlier ones.
async fn explain_parts(
    session: &Arc<Session>,
    query: &ast::Query,
    params: &[ScalarValue],
    analyzes: bool,
) -> Result<Vec<PlanNode>> {
    let types: Vec<_> = params.iter().map(|value| Some(value.data_type())).collect();
    let (mut parts, mut tables, mut nodes) = (Parts::of(query)?, Vec::new(), Vec::new());
    for position in parts.order()? {
        match parts.part(position)? {
            Part::Merge(merge) => {
                let bound = Box::pin(compound::bind_merge(session, query, &merge, params)).await?;
                nodes.push(PlanNode::new(
                    &bound,
                    plan_lines(session, bound.source.as_ref(), params, analyzes).await?,
                )?);
            }
            Part::Statement(statement) => {
                nodes.push(
                    Box::pin(explain_statement(session, &statement, params, analyzes)).await?,
                );
                if position != parts.main() {
                    let columns =
                        Box::pin(prepare_statement(session, statement, &types)).await?.columns;
                    tables.extend(compound::replace(
                        session,
                        &mut parts,
                        position,
                        columns.map(RecordBatch::new_empty),
                    )?);
                }
            }
        }
    }
    Ok(nodes)
}

async fn explain_statement(
    session: &Arc<Session>,
    written: &Statement,
    params: &[ScalarValue],
    analyzes: bool,
) -> Result<PlanNode> {
    if let Statement::Query(_) = written {
        return Ok(PlanNode {
            write: None,
            source: plan_lines(session, Some(written), params, analyzes).await?,
        });
    }
    let of_table = views::write_of_table(session, written)?;
    let statement = of_table.as_ref().unwrap_or(written);
    let permit = write::privileges::permit(session, written, statement)?;
    let _loan = permit.enter(session);
    let bound = write::bind_statement(session, statement, params).await?;
    // A plan may show keys that it has read.
    let source = bound.source.as_ref().filter(|_| !permit.hides_rows);
    PlanNode::new(&bound, plan_lines(session, source, params, analyzes).await?)
}

async fn plan_lines(
    session: &Session,
    query: Option<&Statement>,
    params: &[ScalarValue],
    analyzes: bool,
) -> Result<Vec<String>> {
    let Some(query) = query else { return Ok(Vec::new()) };
    let planned = visible_plan(session, query, params, EarlyReads::of_explain(analyzes));
    let Some(plan) = planned.await? else { return Ok(Vec::new()) };
    let text = displayable(plan.as_ref()).indent(false).to_string();
    Ok(text.lines().map(str::to_owned).collect())
}

async fn measure(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Measurement> {
    let (started, mut rows_count) = (Instant::now(), 0);
    match Box::pin(execute::run(session, statement, params)).await? {
        Output::Rows(mut rows) | Output::Returned(_, mut rows) => {
            while let Some(batch) = rows.try_next().await? {
                rows_count += batch.num_rows() as u64;
            }
        }
        Output::Affected(_, count) => rows_count = count,
        _ => return Err(Error::internal("a write tells its count")),
    }
    Ok(Measurement { rows_count, elapsed_ms: started.elapsed().as_secs_f64() * 1e3 })
}

impl PlanNode {
    fn new(bound: &BoundStatement, source: Vec<String>) -> Result<Self> {
        Ok(Self {
            write: Some((bound.write.target.schema().name.clone(), bound.write.explain()?)),
            source,
        })
    }

    fn into_json(self) -> Value {
        let mut node = json!({ "Node Type": "Result" });
        if let Some((table, Explanation { operation, details })) = self.write {
            let details: Vec<_> =
                details.iter().map(|(label, text)| format!("{label}: {text}")).collect();
            node = json!({ "Node Type": "ModifyTable", "Operation": operation, "Relation Name": table, "Details": details });
        }
        node["Source"] = self.source.into();
        node
    }
}

fn as_lines(nodes: Vec<PlanNode>, measured: Option<Measurement>) -> Vec<String> {
    let mut lines = Vec::new();
    for PlanNode { write, source } in nodes {
        match write {
            Some((table, Explanation { operation, details })) => {
                lines.push(format!("{operation} on {table}"));
                lines.extend(details.iter().map(|(label, text)| format!("  {label}: {text}")));
            }
            None => lines.push("Result".to_owned()),
        }
        lines.extend((!source.is_empty()).then(|| "  Source:".to_owned()));
        lines.extend(source.iter().map(|line| format!("    {line}")));
    }
    if let Some(Measurement { rows_count, elapsed_ms }) = measured {
        lines.extend([
            format!("Actual Rows: {rows_count}"),
            format!("Execution Time: {elapsed_ms:.3} ms"),
        ]);
    }
    lines
}

/// The part that runs last is the root, and the others are its `Plans`.
fn as_document(nodes: Vec<PlanNode>, measured: Option<Measurement>) -> Value {
    let mut nodes: Vec<Value> = nodes.into_iter().map(PlanNode::into_json).collect();
    let mut root = json!({ "Plan": nodes.pop() });
    if !nodes.is_empty() {
        root["Plan"]["Plans"] = nodes.into();
    }
    if let Some(Measurement { rows_count, elapsed_ms }) = measured {
        root["Plan"]["Actual Rows"] = rows_count.into();
        root["Plan"]["Actual Total Time"] = elapsed_ms.into();
        root["Plan"]["Actual Loops"] = 1.into();
        root["Execution Time"] = elapsed_ms.into();
    }
    json!([root])
}
