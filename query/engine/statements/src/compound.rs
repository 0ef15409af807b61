//! MERGE, and statements with changes within their WITH: `sql::compound` divides them, and this runs the parts.
//!
//! Invariant: all parts are in one transaction, and none reads what another has written.

use std::sync::Arc;

use catalog::held_rows::HeldTable;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::points::array_bytes;
use model::{DatabaseId, TableSchema};
use runtime::access::Need;
use session::state::prepared::Prepared;
use session::state::transaction::compound::Compound;
use session::write::bind::describe::describe_merge;
use session::write::bind::{self, BoundStatement, with_parameter_types};
use session::write::ordinary::{self, atomically};
use session::write::returned::ChangedRows;
use session::write::statement_now::StatementNow;
use session::{Session, planning};
use sql::ast::parts;
use sql::compound::shared_columns::spell_shared_columns;
use sql::compound::{Part, Parts, is_change, tag, target, targets};
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::output::{self, Output};
use crate::parameters::places;
use crate::prepare::prepare_statement;
use crate::{describe_rows, execute};

pub(crate) fn run<'a>(
    session: &'a Arc<Session>,
    query: &'a ast::Query,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<Output>> {
    let database = changed_tables(session, query)
        .map(|table| table.database)
        .min()
        .unwrap_or(DatabaseId::TEMPORARY);
    atomically(session, database, move || Box::pin(run_parts(session, query, params)))
}

fn changed_tables(session: &Session, query: &ast::Query) -> impl Iterator<Item = Arc<TableSchema>> {
    targets(query).filter_map(|name| session.relation_named(&parts(name).ok()?))
}

async fn run_parts(
    session: &Arc<Session>,
    query: &ast::Query,
    params: &[ScalarValue],
) -> Result<Output> {
    session.check(Need::See)?;
    session.start_holding()?;
    let _now =
        changed_tables(session, query).find_map(|table| StatementNow::of_table(session, &table));
    let (mut all, mut held, mut output) = (Parts::of(query)?, Vec::new(), Output::Empty);
    let order = all.order()?;
    let whole = Compound::begin(session, query, order.len()).await?;
    for at in order {
        let is_main = at == all.main();
        let changed = match all.part(at)? {
            Part::Merge(statement) => {
                whole.run(session, Box::pin(merge(session, query, &statement, params))).await?
            }
            Part::Statement(statement) => {
                whole.run(session, Box::pin(collect(session, statement, params, is_main))).await?
            }
        };
        match changed.returned {
            Some(rows) if is_main && !is_change(query) => output = output::rows(rows),
            _ if is_main => output = output::changed(tag(query), changed),
            rows => held.extend(replace(session, &mut all, at, rows)?),
        }
    }
    Box::pin(ordinary::finish(session, &whole)).await.map(|()| output)
}

/// Runs a part to its end.
async fn collect(
    session: &Arc<Session>,
    statement: Statement,
    params: &[ScalarValue],
    is_main: bool,
) -> Result<ChangedRows> {
    let mut rows = match &with_parameter_types(statement, params) {
        query @ Statement::Query(_) if !is_main => planning::query(session, query, params).await?,
        other => match Box::pin(execute::run(session, other, params)).await? {
            Output::Rows(rows) | Output::Returned(_, rows) => rows,
            Output::Affected(_, count) => return Ok(ChangedRows::counted(count)),
            _ => return Err(Error::internal("a query or a change of rows was expected")),
        },
    };
    let (memory, mut batches) =
        (MemoryConsumer::new("WITH").register(&session.runtime().memory_pool), Vec::new());
    while let Some(batch) = rows.try_next().await? {
        memory.try_grow(batch.columns().iter().map(array_bytes).sum())?;
        batches.push(batch);
    }
    let rows = concat_batches(&rows.schema(), &batches)?;
    Ok(ChangedRows::new(rows.num_rows() as u64, Some(rows)))
}

/// Lets the name of a part stand for its rows, until what is returned is dropped.
pub(crate) fn replace(
    session: &Session,
    all: &mut Parts,
    at: usize,
    rows: Option<RecordBatch>,
) -> Result<Option<HeldTable>> {
    let Some(rows) = rows else { return all.check_unread(at).map(|()| None) };
    let table = session.hold_by_position(&rows)?;
    all.replace(
        at,
        table.name(),
        rows.schema_ref().fields().iter().map(|field| field.name().as_str()),
    );
    Ok(Some(table))
}

async fn merge(
    session: &Arc<Session>,
    query: &ast::Query,
    statement: &ast::Merge,
    params: &[ScalarValue],
) -> Result<ChangedRows> {
    let bound = bind_merge(session, query, statement, params).await?;
    ordinary::merge(session, &bound, params).await
}

/// Checks the privileges of the MERGE that ends a statement, and binds it.
pub(crate) async fn bind_merge(
    session: &Arc<Session>,
    query: &ast::Query,
    statement: &ast::Merge,
    params: &[ScalarValue],
) -> Result<BoundStatement> {
    let (table, mut statement) = (merge_target(session, query)?, Box::new(statement.clone()));
    spell_shared_columns(&mut statement, |name| {
        table.column(name).is_some()
            || table.definition().is_some_and(|own| own.column(name).is_some())
    })?;
    bind::bind_merge(session, table, &statement, params).await
}

fn merge_target(session: &Session, query: &ast::Query) -> Result<Arc<TableSchema>> {
    let name = parts(target(query).ok_or_else(|| Error::syntax("MERGE changes a table"))?)?;
    match session.relation_named(&name) {
        Some(table) => Ok(table),
        None => Ok(session.user_table(&name)?.1),
    }
}

/// Returns the queries in which the expressions of all parts are analyzed.
pub(crate) fn queries_of(
    session: &Session,
    query: &ast::Query,
    known: &[Option<DataType>],
) -> Vec<Statement> {
    let Ok(all) = Parts::of(query) else { return Vec::new() };
    let of_part = |at: usize| -> Result<Vec<Statement>> {
        Ok(match all.part(at)? {
            Part::Statement(statement) => places::queries_of(session, &statement, known),
            Part::Merge(statement) => {
                let table = merge_target(session, query)?;
                describe_merge(&table, &statement, known)?.into_queries()
            }
        })
    };
    all.order().into_iter().flatten().flat_map(of_part).flatten().collect()
}

/// Finds the parameters and columns of a statement: each part is described over the columns of those before it.
/// `declared` has an entry for each parameter.
pub(crate) fn prepare<'a>(
    session: &'a Session,
    query: Box<ast::Query>,
    declared: &'a [Option<DataType>],
) -> BoxFuture<'a, Result<Prepared>> {
    Box::pin(async move {
        let mut known = declared.to_vec();
        let (mut all, mut held) = (Parts::of(&query)?, Vec::new());
        let (mut oids, mut columns) = (vec![None; known.len()], None);
        for at in all.order()? {
            let found = match all.part(at)? {
                Part::Statement(statement) => {
                    Box::pin(prepare_statement(session, statement, &known)).await?
                }
                Part::Merge(statement) => {
                    let description =
                        describe_merge(&*merge_target(session, &query)?, &statement, &known)?;
                    describe_rows::complete(session, description).await?
                }
            };
            for (known, found) in known.iter_mut().zip(found.parameters) {
                // A text is also what a parameter without a place is.
                if known.is_none() && found != DataType::Utf8 {
                    *known = Some(found);
                }
            }
            oids.iter_mut().zip(found.oids).for_each(|(oid, found)| *oid = found.or(*oid));
            match at == all.main() {
                true => columns = found.columns,
                false => held.extend(replace(
                    session,
                    &mut all,
                    at,
                    found.columns.map(RecordBatch::new_empty),
                )?),
            }
        }
        let parameters = known.into_iter().map(|known| known.unwrap_or(DataType::Utf8)).collect();
        Ok(Prepared {
            statement: Some(Arc::new(Statement::Compound(query))),
            source: None,
            parameters,
            oids,
            columns,
        })
    })
}
