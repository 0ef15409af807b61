//! EXPLAIN EXECUTE: the plan of a prepared statement, in PostgreSQL's one column. sqlx asks for it to check a query.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, StringArray};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::format::ExplainFormat;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::sql::parser::{ExplainStatement, Statement as DfStatement};
use futures::TryStreamExt;
use sql::statement::{ExplainExecute, Statement};
use values::error::{Error, Result};
use values::pg_type::{JSON, TEXT, pg_field};

use crate::output::Output;
use crate::prepared::to_execute;
use runtime::access::Need;
use session::Session;
use session::planning;

pub(super) fn schema(explain: &ExplainExecute) -> SchemaRef {
    Arc::new(Schema::new(vec![pg_field(
        "QUERY PLAN",
        if is_json(explain) { JSON } else { TEXT },
        true,
    )]))
}

pub(super) async fn explain(session: &Arc<Session>, explain: &ExplainExecute) -> Result<Output> {
    session.check(Need::See)?;
    let (statement, params) = to_execute(session, &explain.name, &explain.arguments).await?;
    let plans: Vec<ArrayRef> = match statement.as_ref() {
        Statement::Query(query) => {
            let mut options = explain.options.clone();
            // A plan in JSON always has its details.
            options.verbose &= options.format.is_none();
            let query =
                DfStatement::Explain(ExplainStatement { options, statement: query.clone() });
            let rows =
                planning::query(session, &Statement::Query(Box::new(query)), &params).await?;
            rows.map_ok(|batch| Arc::clone(batch.column(1))).try_collect().await?
        }
        // A write has no plan beyond itself.
        Statement::Insert(_)
        | Statement::Update(_)
        | Statement::Compound(_)
        | Statement::Delete(_)
            if is_json(explain) && !explain.options.analyze =>
        {
            vec![Arc::new(StringArray::from(vec![r#"[{"Plan": {"Node Type": "ModifyTable"}}]"#]))]
        }
        _ => return Err(Error::unsupported("EXPLAIN of a statement that is no query")),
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

fn is_json(explain: &ExplainExecute) -> bool {
    explain.options.format == Some(ExplainFormat::PostgresJSON)
}
