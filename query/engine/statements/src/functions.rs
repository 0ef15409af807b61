//! DO, the definitions of functions and extensions, and the statements that run within a function.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catalog::routines::{Answer, Invocation};
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{Command, Formats, TenantChange};
use model::routine::{Routine, Volatility};
use model::sqlstate;
use routines::{Executed, define};
use runtime::access::Need;
use session::Session;
use session::planning::uses::{keep_overloads, submit_record};
use session::write::copy::CopyOut;
use sql::statement::Statement;
use sql::statement::definition::{Definition, MaterializedView};
use sql::statement::routines::{RoutineStatement, Signature};
use values::error::{Error, Result};

use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::ordinary::in_transaction;
use crate::ddl::skip;
use crate::execute::run_refreshed;
use crate::nodes::require_formats;
use crate::output::Output;
use crate::{audit, transaction};

pub(crate) fn interpret<'a>(
    session: &'a Arc<Session>,
    invocation: Invocation<'a>,
) -> BoxFuture<'a, Result<Answer>> {
    routines::invoke(session, run_nested, invocation)
}

/// Runs a client's statement with the functions that it calls.
pub(crate) async fn run_outermost(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Output> {
    session.system.transaction.lock().begin_statement(session.is_in_block());
    let may_begin = matches!(statement, Statement::Query(_)) && !session.is_in_block();
    session.routines.may_begin.store(may_begin, Ordering::Relaxed);
    let output = run_with_calls(session, statement, params).await?;
    if may_begin && session.is_in_block() {
        run_with_calls(session, &Statement::Commit, &[]).await?;
    }
    Ok(output)
}

/// Rows that need a function are all computed before the statement returns.
async fn run_with_calls(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Output> {
    session
        .serving_calls(Box::pin(async move {
            let mut output = run_refreshed(session, statement, params).await?;
            if let Output::Rows(rows) | Output::CopyOut(CopyOut { rows, .. }) = &mut output {
                compute_calls(session, rows).await?;
            }
            Ok(output)
        }))
        .await
}

/// Computes all rows of a query that calls users' functions, which run only within its statement.
pub(crate) async fn compute_calls(
    session: &Session,
    rows: &mut SendableRecordBatchStream,
) -> Result<()> {
    if !session.routines.calls.are_planned() {
        return Ok(());
    }
    let memory =
        MemoryConsumer::new("rows with functions").register(&session.runtime().memory_pool);
    let mut batches = Vec::new();
    while let Some(batch) = rows.try_next().await? {
        memory.try_grow(batch.get_array_memory_size())?;
        batches.push(batch);
    }
    let batches = stream::iter(batches).map(move |batch| {
        memory.shrink(batch.get_array_memory_size());
        Ok(batch)
    });
    *rows = Box::pin(RecordBatchStreamAdapter::new(rows.schema(), batches));
    Ok(())
}

fn run_nested<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
    volatility: Option<Volatility>,
) -> BoxFuture<'a, Result<Executed>> {
    Box::pin(async move {
        admit_nested(session, statement, volatility)?;
        let output = run_with_calls(session, statement, params).await;
        audit::audit(session, statement, &output);
        Ok(match output? {
            Output::Rows(rows) | Output::Returned(_, rows) => Executed::Rows(rows),
            Output::Affected(_, count) => Executed::Changed(count),
            _ => Executed::Done,
        })
    })
}

/// Returns whether a statement creates or drops temporary tables, and nothing else.
fn defines_temporary(session: &Session, statement: &Statement) -> bool {
    let Statement::Definition(definition) = statement else {
        return matches!(statement, Statement::CreateTemporary(_));
    };
    let Definition::DropTable { names, if_exists, .. } = definition.as_ref() else {
        return false;
    };
    names.iter().all(|name| {
        session.is_temporary(name)
            || (*if_exists
                && session.relation_named(name).is_none()
                && session.view_named(name).is_none())
    })
}

/// A function changes no lasting definitions: its statement relies on them, and its author may have fewer privileges than its caller.
fn admit_nested(
    session: &Session,
    statement: &Statement,
    volatility: Option<Volatility>,
) -> Result<()> {
    use Statement as Sql;
    let truncates = matches!(statement, Sql::Truncate(_))
        && !transaction::commits_by_itself(session, statement);
    let refreshes = matches!(statement, Sql::Definition(one) if is_refresh(session, one));
    let is_write = matches!(
        statement,
        Sql::Insert(_) | Sql::Update(_) | Sql::Compound(_) | Sql::Delete(_) | Sql::Channel(_)
    );
    match statement {
        Sql::Query(_) | Sql::Show(_) => Ok(()),
        _ if is_write || truncates || refreshes || defines_temporary(session, statement) => {
            if volatility.is_some_and(|one| one != Volatility::Volatile) {
                return Err(Error::unsupported("a write in a function that is not VOLATILE"));
            }
            if session.fixed_now_ns().is_some() {
                let error = Error::unsupported(
                    "a function that writes in a statement that COMMIT may run again",
                );
                return Err(
                    error.hint("call it in a SELECT without FOR UPDATE, under READ COMMITTED")
                );
            }
            session.begin_for_routine();
            session.is_in_block().then_some(()).ok_or_else(|| {
                Error::new(
                    sqlstate::NO_ACTIVE_SQL_TRANSACTION,
                    "a function that writes needs a transaction block here",
                )
            })
        }
        Sql::Definition(_)
        | Sql::Routine(_)
        | Sql::Timescale(_)
        | Sql::CreateTableAs(_)
        | Sql::Set(..)
        | Sql::SetLocal(..)
        | Sql::SetConstraints { .. }
        | Sql::Lock(_)
        | Sql::Maintain(..)
            if volatility.is_none() && !transaction::commits_by_itself(session, statement) =>
        {
            Ok(())
        }
        _ => Err(Error::unsupported(if volatility.is_some() {
            "this statement in a function"
        } else {
            "this statement in DO"
        })
        .hint("run it by itself")),
    }
}

/// Returns whether a definition only refreshes a snapshot.
fn is_refresh(session: &Session, definition: &Definition) -> bool {
    matches!(definition, Definition::Materialized(MaterializedView::Refresh { name, .. })
        if crate::snapshots::is_named(session, name))
}

pub(crate) fn run<'a>(
    session: &'a Arc<Session>,
    statement: &'a RoutineStatement,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        session.check(Need::See)?;
        let work = || -> BoxFuture<'a, _> { Box::pin(apply(session, statement)) };
        in_transaction(session, &[String::new()], work)
            .await
            .map(|()| Output::Done(statement.tag()))
    })
}

async fn apply(session: &Arc<Session>, statement: &RoutineStatement) -> Result<()> {
    let command = match statement {
        RoutineStatement::Do(body) => return routines::run_block(session, run_nested, body).await,
        RoutineStatement::Owner(function) => return define::find(session, function).map(drop),
        RoutineStatement::Create { name, routine, may_replace } => {
            return Box::pin(create_function(session, name, routine, *may_replace)).await;
        }
        RoutineStatement::Drop { functions, if_exists, cascade } => {
            for function in functions {
                match drop_function(session, function, *cascade).await {
                    Err(error)
                        if *if_exists
                            && (error.sqlstate == sqlstate::UNDEFINED_FUNCTION
                                || error.names_unknown()) =>
                    {
                        skip(session, "function", &function.name.join("."), "does not exist", "");
                    }
                    other => other?,
                }
            }
            return Ok(());
        }
        RoutineStatement::Extension { name, is_created, may_skip } => {
            let tenant = session.identity().tenant;
            let exists = name == "plpgsql"
                || session
                    .catalog()
                    .tenant_by_id(tenant)
                    .is_some_and(|one| one.extensions.contains(name));
            let (sqlstate, state) = if exists {
                (sqlstate::DUPLICATE_OBJECT, "already exists")
            } else {
                (sqlstate::UNDEFINED_OBJECT, "does not exist")
            };
            match (exists == *is_created, may_skip) {
                (true, false) => {
                    return Err(Error::new(sqlstate, format!("extension \"{name}\" {state}")));
                }
                (true, true) => {
                    skip(session, "extension", name, state, "");
                    return Ok(());
                }
                _ if name == "plpgsql" => return Err(Error::unsupported("dropping plpgsql")),
                _ => session.check(Need::Govern)?,
            }
            Command::AlterTenant {
                tenant,
                change: TenantChange::Extension(name.clone(), *is_created),
            }
        }
    };
    require_formats(session, Formats::HYPERTABLES, statement.tag()).await?;
    session.submit_all(vec![command]).await
}

async fn create_function(
    session: &Arc<Session>,
    name: &[String],
    routine: &Routine,
    may_replace: bool,
) -> Result<()> {
    let command = define::create(session, name, routine, may_replace).await?;
    let database = session.schema(&session.split_table(name)?.0)?;
    if !command.is_temporary() {
        require_formats(session, Formats::HYPERTABLES, "CREATE FUNCTION").await?;
    }
    if matches!(command, Command::DefineRoutine { old: None, .. }) {
        keep_overloads(session, &database, &routine.name).await?;
    }
    session.submit_all(vec![command]).await?;
    submit_record(session, meta::Dependent::Functions(database.id)).await
}

async fn drop_function(session: &Arc<Session>, function: &Signature, cascade: bool) -> Result<()> {
    let (database, routine) = define::find(session, function)?;
    let (database, old) = (database.id, Some(Box::new(routine)));
    let drop = Command::DefineRoutine { database, old, new: None };
    drop_objects(session, vec![drop], DropMode::of(cascade)).await
}
