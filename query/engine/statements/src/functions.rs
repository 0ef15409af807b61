//! DO and CALL, the definitions of functions, and the statements that run within a function.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catalog::routines::{Answer, Invocation};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use meta::Command;
use model::routine::{Routine, Volatility};
use model::sqlstate;
use routines::{Executed, define};
use runtime::access::Need;
use session::Session;
use session::planning::uses::{keep_overloads, submit_record};
use session::state::prepared::Prepared;
use session::state::routines::Caller;
use session::state::transaction::TransactionState;
use session::write::copy::CopyOut;
use sql::statement::Statement;
use sql::statement::definition::{Definition, MaterializedView};
use sql::statement::routines::{CALLED, RoutineOption, RoutineStatement, Signature};
use sql::timescale_functions::PROVIDED;
use values::error::{Error, Result};

use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::ordinary::in_transaction;
use crate::ddl::skip;
use crate::execute::run_refreshed;
use crate::output::Output;
use crate::parameters::input::StatementClock;
use crate::{audit, extensions, transaction};

pub(crate) fn interpret<'a>(
    session: &'a Arc<Session>,
    invocation: Invocation<'a>,
) -> BoxFuture<'a, Result<Answer>> {
    match invocation {
        Invocation::Calls(callee, inputs) if callee.database == PROVIDED => {
            routines::with_stack(Box::pin(crate::timescale::calls::answer(session, callee, inputs)))
        }
        other => routines::invoke(session, run_nested, other),
    }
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
    let may_commit = session.transaction_state() != TransactionState::Explicit;
    let _nested = session.routines.nest(|own| own.may_commit = may_commit);
    let output = run_with_calls(session, statement, params).await?;
    if may_begin && session.is_in_block() {
        run_with_calls(session, &Statement::Commit, &[]).await?;
    }
    Ok(output)
}

pub(crate) fn caller_of(statement: &Statement) -> Caller {
    if matches!(statement, Statement::Query(_)) { Caller::Query } else { Caller::Other }
}

/// Rows that need a function are all computed before the statement returns.
async fn run_with_calls(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Output> {
    let _nested = session.routines.nest(|own| {
        own.may_commit &= matches!(statement, Statement::Routine(one) if one.runs_body());
        own.caller = caller_of(statement);
        own.dropped_chunks = Arc::default();
    });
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

pub(crate) fn run_nested<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
    volatility: Option<Volatility>,
) -> BoxFuture<'a, Result<Executed>> {
    Box::pin(async move {
        if matches!(statement, Statement::Commit | Statement::Rollback) {
            return Box::pin(end_transaction(session, statement)).await.map(|()| Executed::Done);
        }
        admit_nested(session, statement, volatility)?;
        // The rows that a loop writes to a series at `now()` must not overwrite each other.
        StatementClock::resume(session);
        let _nested = session.routines.nest(|own| own.volatility = volatility);
        let commands_count = session.deferred().map_or(0, |all| all.commands_count());
        let output = run_with_calls(session, statement, params).await;
        if output.is_ok()
            && is_definition(statement)
            && !matches!(statement, Statement::Definition(one) if is_refresh(session, one))
        {
            check_unused(session, commands_count)?;
        }
        audit::audit(session, statement, &output);
        Ok(match output? {
            Output::Rows(rows) | Output::Fetched(rows) | Output::Returned(_, rows) => {
                Executed::Rows(rows)
            }
            Output::Affected(_, count) => Executed::Changed(count),
            _ => Executed::Done,
        })
    })
}

/// Runs the COMMIT or ROLLBACK of a procedure or a DO block, and begins the next transaction.
async fn end_transaction(session: &Arc<Session>, statement: &Statement) -> Result<()> {
    if !session.routines.nesting().may_commit {
        return Err(Error::new(sqlstate::INVALID_TRANSACTION_TERMINATION, "invalid transaction termination")
.hint("only CALL and DO can end a transaction: outside of BEGIN, handlers, SECURITY DEFINER and SET"));
    }
    session.routines.ends_count.fetch_add(1, Ordering::Relaxed);
    run_with_calls(session, statement, &[]).await?;
    session.allow_cancel();
    session.begin_implicit();
    Ok(())
}

/// Refuses a change of a table that a running write may rely on, among the deferred commands after the first so many.
pub(crate) fn check_unused(session: &Session, known_count: usize) -> Result<()> {
    let Some((in_use, deferred)) = session.routines.nesting().in_use.zip(session.deferred()) else {
        return Ok(());
    };
    let changed =
        deferred.commands().into_iter().skip(known_count).find_map(|command| match command {
            Command::AlterTable { table, .. } | Command::DropTable { table } => {
                in_use.table_by_id(table)
            }
            Command::DropDatabase { database } => in_use.relations(database).next(),
            _ => None,
        });
    let Some(table) = changed else { return Ok(()) };
    let message = format!("cannot change \"{}\" within a statement that writes rows", table.name);
    Err(Error::new(sqlstate::OBJECT_IN_USE, message).hint("run the function by SELECT or CALL"))
}

fn is_definition(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Definition(_)
            | Statement::Routine(_)
            | Statement::Timescale(_)
            | Statement::CreateTableAs(_)
    )
}

/// Refuses a statement that cannot run in a function, a procedure or a DO block.
fn admit_nested(
    session: &Session,
    statement: &Statement,
    volatility: Option<Volatility>,
) -> Result<()> {
    use Statement as Sql;
    let truncates = matches!(statement, Sql::Truncate(_))
        && !transaction::commits_by_itself(session, statement);
    let is_write = matches!(
        statement,
        Sql::Insert(_) | Sql::Update(_) | Sql::Compound(_) | Sql::Delete(_) | Sql::Channel(_)
    );
    let is_utility = (is_definition(statement)
        || matches!(
            statement,
            Sql::Set(..)
                | Sql::SetLocal(..)
                | Sql::SetConstraints { .. }
                | Sql::Lock(..)
                | Sql::Maintain(..)
        ))
        && !transaction::commits_by_itself(session, statement);
    match statement {
        Sql::Query(_) | Sql::Show(_) | Sql::Declare(..) | Sql::Fetch(..) | Sql::Close(Some(_)) => {
            Ok(())
        }
        _ if is_utility && volatility.is_none() => Ok(()),
        _ if is_write
            || truncates
            || is_utility
            || matches!(statement, Sql::CreateTemporary(_)) =>
        {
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

        _ => Err(Error::unsupported(if volatility.is_some() {
            "this statement in a function"
        } else {
            "this statement in DO or a procedure"
        })
        .hint("run it by itself")),
    }
}

/// Returns whether a definition only refreshes a snapshot.
pub(crate) fn is_refresh(session: &Session, definition: &Definition) -> bool {
    matches!(definition, Definition::Materialized(MaterializedView::Refresh { name, .. })
        if crate::snapshots::is_named(session, name))
}

pub(crate) fn run<'a>(
    session: &'a Arc<Session>,
    statement: &'a RoutineStatement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        session.check(Need::See)?;
        let work = || -> BoxFuture<'a, _> {
            match statement {
                RoutineStatement::Call { query, .. } => Box::pin(call(session, query, params)),
                _ => Box::pin(async {
                    apply(session, statement).await.map(|()| Output::Done(statement.tag()))
                }),
            }
        };
        let may_end = match statement {
            RoutineStatement::Do(body) => routines::may_end_transaction(session, body),
            other => other.runs_body(),
        };
        if !may_end {
            let _atomic = session.routines.nest(|own| own.may_commit = false);
            // Until its body writes, the transaction keeps its snapshot.
            if statement.runs_body() && session.transaction.lock().snapshot.is_some() {
                return work().await;
            }
            return in_transaction(session, &[String::new()], work).await;
        }
        // It is not started again after a conflict, because a part may be committed.
        let was_idle = !session.is_in_block();
        session.begin_implicit();
        let output = work().await?;
        if was_idle {
            transaction::control(session, &Statement::Commit).await?;
        }
        Ok(output)
    })
}

async fn call(
    session: &Arc<Session>,
    query: &ast::Query,
    params: &[ScalarValue],
) -> Result<Output> {
    let query = &sql::ast::of_query(Box::new(query.clone()));
    let _nested = session.routines.nest(|own| own.caller = Caller::Call);
    let rows = session
        .serving_calls(Box::pin(async {
            let mut rows = session::planning::unchecked_query(session, query, params).await?;
            compute_calls(session, &mut rows).await.map(|()| rows)
        }))
        .await?;
    Ok(if has_outputs(&rows.schema()) {
        Output::Returned("CALL", rows)
    } else {
        Output::Done("CALL")
    })
}

/// Finds out the parameters and the outputs of a CALL.
pub(crate) async fn prepare_call(
    session: &Session,
    mut call: RoutineStatement,
    declared: &[Option<DataType>],
) -> Result<Prepared> {
    let RoutineStatement::Call { query, .. } = &mut call else {
        return Err(Error::internal("a CALL was expected"));
    };
    let prepared =
        crate::prepare::prepare_statement(session, sql::ast::of_query(query.clone()), declared)
            .await?;
    if let Some(typed) = prepared.statement.as_deref().and_then(sql::locking::tree) {
        **query = typed.clone();
    }
    let columns = prepared.columns.filter(|all| has_outputs(all));
    Ok(Prepared {
        statement: Some(Arc::new(Statement::Routine(Box::new(call)))),
        columns,
        ..prepared
    })
}

fn has_outputs(columns: &Schema) -> bool {
    columns.field_with_name(CALLED).is_err()
}

async fn apply(session: &Arc<Session>, statement: &RoutineStatement) -> Result<()> {
    match statement {
        RoutineStatement::Do(body) => routines::run_block(session, run_nested, body).await,
        RoutineStatement::Call { .. } => Err(Error::internal("a CALL has a result")),
        RoutineStatement::Alter(function, options)
            if sets_path_of_built_in(session, function, options) =>
        {
            skip(session, "function", &function.name.join("."), "needs no search_path", "");
            Ok(())
        }
        RoutineStatement::Alter(function, options) => {
            Box::pin(alter(session, function, |routine| {
                options.iter().for_each(|one| one.apply(routine))
            }))
            .await
        }
        RoutineStatement::Rename(function, name) => {
            Box::pin(crate::ddl::names::rename_function(session, function, name)).await
        }
        RoutineStatement::Owner(function) => define::find(session, function).map(drop),
        RoutineStatement::Create {
            name,
            routine,
            may_replace,
            has_return_body,
            noted_jobs,
            dotted_names,
        } => {
            define::check_namesakes(session, name, routine, dotted_names)?;
            let mut routine = routine.clone();
            if *has_return_body {
                routine.body = session::planning::binding::bind_body(session, &routine.body)?;
            }
            Box::pin(create_function(session, name, &routine, *may_replace)).await?;
            let Some(note) = noted_jobs else { return Ok(()) };
            Box::pin(crate::timescale::dump::restore(session, name, note)).await
        }
        RoutineStatement::Drop { functions, if_exists, cascade, tag } => {
            for function in functions {
                match drop_function(session, function, tag, *cascade).await {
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
            Ok(())
        }
        RoutineStatement::Extension(change) => Box::pin(extensions::change(session, change)).await,
        RoutineStatement::UpdateExtension(name) => extensions::update(session, name),
    }
}

/// Returns whether ALTER FUNCTION only tells a function of an extension where its others are.
fn sets_path_of_built_in(
    session: &Session,
    function: &Signature,
    options: &[RoutineOption],
) -> bool {
    matches!(options, [RoutineOption::Setting(meta::SettingChange::One(name, _))] if name == "search_path")
        && function.name.last().is_some_and(|name| analyzer::is_extension_function(name))
        && session.routines_named(&function.name).is_empty()
}

/// Changes the options or the comment of a function.
pub(crate) async fn alter(
    session: &Arc<Session>,
    function: &Signature,
    change: impl FnOnce(&mut Routine),
) -> Result<()> {
    let (database, old) = define::find(session, function)?;
    let mut new = old.clone();
    change(&mut new);
    define::check_options(session, &database, &mut new)?;
    let (old, new) = (Some(Box::new(old)), Some(Box::new(new)));
    let command = Command::DefineRoutine { database: database.id, old, new };
    crate::timescale::jobs::check_definable(session, &command)?;
    session.submit_all(with_takeover(session, command)).await
}

/// Returns a command, and the one that gives the function which it replaces to who has written it.
fn with_takeover(session: &Session, command: Command) -> Vec<Command> {
    let takeover = match &command {
        Command::DefineRoutine { database, old: Some(old), .. } if !command.is_temporary() => {
            session.takeover(meta::Securable::Function(*database, old.number))
        }
        _ => None,
    };
    [command].into_iter().chain(takeover).collect()
}

async fn create_function(
    session: &Arc<Session>,
    name: &[String],
    routine: &Routine,
    may_replace: bool,
) -> Result<()> {
    let command = define::create(session, name, routine, may_replace).await?;
    crate::timescale::jobs::check_definable(session, &command)?;
    let database = session.schema(&session.split_table(name)?.0)?;
    if matches!(command, Command::DefineRoutine { old: None, .. }) {
        keep_overloads(session, &database, &routine.name).await?;
        if !command.is_temporary() {
            extensions::keep_calls(session, &routine.name).await?;
        }
    }
    session.submit_all(with_takeover(session, command)).await?;
    submit_record(session, meta::Dependent::Functions(database.id)).await
}

pub(crate) async fn drop_function(
    session: &Arc<Session>,
    function: &Signature,
    tag: &str,
    cascade: bool,
) -> Result<()> {
    let (database, routine) = define::droppable(session, function)?;
    let (kind, other) = if routine.is_procedure {
        ("procedure", "DROP FUNCTION")
    } else {
        ("function", "DROP PROCEDURE")
    };
    if tag == other {
        let error =
            Error::new(sqlstate::WRONG_OBJECT_TYPE, format!("{} is a {kind}", routine.name));
        return Err(error.hint("use DROP ROUTINE"));
    }
    crate::timescale::jobs::drop_with_routine(session, &database, &routine, cascade).await?;
    let (database, old) = (database.id, Some(Box::new(routine)));
    let drop = Command::DefineRoutine { database, old, new: None };
    drop_objects(session, vec![drop], DropMode::of(cascade)).await
}
