//! Runs a function for its calls, a trigger for a row, or a DO block.

use std::sync::Arc;

use catalog::routines::{Answer, Callee, Invocation, TextRow};
use catalog::settings::role::Loan;
use datafusion::arrow::array::{ArrayRef, AsArray, ListBuilder, StringBuilder};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast;
use futures::future::{BoxFuture, poll_fn};
use model::routine::{Language, VOID, Volatility};
use model::sqlstate;
use session::Session;
use sql::tree::Tree;
use values::error::{Error, Result};
use writer::Firing;

use crate::compiled::{self, Body, named_type};
use crate::conditions::NO_RETURN;
use crate::control::Flow;
use crate::environment::Environment;
use crate::frame::{Executor, Frame};
use crate::parser::{self, only_expression};
use crate::variables::{Content, Fields, Value};

/// The stack that a nested statement may need, and how much is added if less is left.
const STACK_BYTES_MIN: usize = 1 << 20;
const STACK_STEP_BYTES: usize = 8 << 20;

/// An argument that each call gives a value.
struct InputArgument<'c> {
    /// The position of its variable.
    variable: usize,
    /// The name and the type of each field, if it is the row of a table.
    columns: Option<&'c [(String, String)]>,
    domains: Vec<Option<Value>>,
}

/// Polls nested work with enough stack, however deep it is.
pub fn with_stack<'a, T: 'a>(mut work: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
    Box::pin(poll_fn(move |context| {
        // A statement of the function may be as deep as any other.
        let left_min = recursive::get_minimum_stack_size().max(STACK_BYTES_MIN);
        let step = recursive::get_stack_allocation_size().max(STACK_STEP_BYTES);
        stacker::maybe_grow(left_min, step, || work.as_mut().poll(context))
    }))
}

/// A place in a body means nothing in the client's statement.
pub(crate) fn without_place(mut error: Error) -> Error {
    (error.position, error.place) = (None, None);
    error
}

/// Returns whether the body of DO has COMMIT, ROLLBACK or the CALL of a procedure.
pub fn may_end_transaction(session: &Session, body: &str) -> bool {
    parser::parse(session, body, None).is_ok_and(|block| block.may_end_transaction)
}

/// Runs the body of DO in the open transaction.
pub fn run_block<'a>(
    session: &'a Arc<Session>,
    execute: Executor,
    body: &'a str,
) -> BoxFuture<'a, Result<()>> {
    with_stack(Box::pin(async move {
        let block = parser::parse(session, body, None).map_err(without_place)?;
        Frame::new(session, execute, None).block(&block).await.map(drop).map_err(without_place)
    }))
}

/// Runs a function or a trigger.
pub fn invoke<'a>(
    session: &'a Arc<Session>,
    execute: Executor,
    invocation: Invocation<'a>,
) -> BoxFuture<'a, Result<Answer>> {
    with_stack(Box::pin(async move {
        match invocation {
            Invocation::Calls(callee, arguments) => {
                let _environment = Environment::enter(session, callee.database, &callee.routine)?;
                calls(session, execute, callee, arguments).await.map(Answer::Results)
            }
            Invocation::Trigger(firing) => {
                // PostgreSQL 15 runs AFTER triggers once the action of a foreign key has ended.
                let loan = session.system.loan();
                let definer = if firing.trigger.is_before { loan.user() } else { loan.definer };
                let _closed = session.borrow_privileges(Loan {
                    definer,
                    is_in_routine: true,
                    ..Loan::default()
                });
                fire(session, execute, firing).await.map(Answer::Row)
            }
        }
        .map_err(without_place)
    }))
}

/// The first of the `arguments` is NULL for the rows that do not reach the call.
async fn calls(
    session: &Arc<Session>,
    execute: Executor,
    callee: &Callee,
    arguments: &[ArrayRef],
) -> Result<Vec<Vec<TextRow>>> {
    let routine = &callee.routine;
    let compiled = compiled::routine(session, callee.database, routine, None)?;
    let columns = callee.columns.iter().filter(|_| routine.returns != VOID);
    // All calls share one frame, whose variables get their first values again for each.
    let mut frame =
        Frame::new(session, execute, (!routine.is_procedure).then_some(routine.volatility));
    frame.columns = columns.map(|(_, name)| named_type(session, name)).collect::<Result<_>>()?;
    frame.returns_set = routine.returns_set;
    frame.result_domains = domains(session, callee, &routine.returns)?;
    let inputs = declare_arguments(&mut frame, callee, &compiled.argument_types).await?;
    let initial =
        Vec::from_iter(frame.variables.all.iter().map(|variable| variable.content.clone()));
    let checked = if routine.is_strict { arguments } else { &arguments[..1] };
    let mut results = Vec::with_capacity(arguments[0].len());
    for row in 0..arguments[0].len() {
        if checked.iter().any(|values| values.is_null(row)) {
            results.push(Vec::new());
            continue;
        }
        for (variable, content) in frame.variables.all.iter_mut().zip(&initial) {
            variable.content.clone_from(content);
        }
        frame.cursors.clear();
        for (input, values) in inputs.iter().zip(&arguments[1..]) {
            let array = values.slice(row, 1);
            if let Some(columns) = input.columns {
                let value = Value::new(array, None);
                let record =
                    Box::pin(row_argument(&frame, &value, columns, &input.domains)).await?;
                frame.variables.all[input.variable].content = record;
            } else if let Content::Scalar(value) = &mut frame.variables.all[input.variable].content
            {
                value.array = array;
            }
        }
        run_body(&mut frame, &compiled.body).await?;
        if routine.returns == VOID {
            let value = (routine.language != Language::Sql).then(String::new);
            frame.rows = Vec::from_iter((!routine.returns_set).then(|| vec![value]));
        }
        results.push(std::mem::take(&mut frame.rows));
    }
    Ok(results)
}

/// Adds a variable without a value for each argument of a function, and returns the inputs.
async fn declare_arguments<'c>(
    frame: &mut Frame<'_>,
    callee: &'c Callee,
    types: &[ast::DataType],
) -> Result<Vec<InputArgument<'c>>> {
    let (routine, mut inputs) = (&callee.routine, Vec::new());
    frame.variables.prefers_columns = routine.language == Language::Sql;
    for (argument, ty) in routine.arguments.iter().zip(types) {
        let (variable, mut content) =
            (frame.variables.all.len(), Content::Scalar(frame.null_of(ty)?));
        if argument.is_input() {
            let columns = callee.row_types.get(&argument.type_name).map(Vec::as_slice);
            let domains = columns.map(|_| domains(frame.session, callee, &argument.type_name));
            inputs.push(InputArgument {
                variable,
                columns,
                domains: domains.transpose()?.unwrap_or_default(),
            });
        } else if routine.language == Language::Sql {
            continue;
        } else if let Some(table) = frame.table_of(ty) {
            let fields = Box::pin(frame.row_type(&table)).await?;
            content = Content::Record { fields, is_null: true, is_typed: true };
        }
        frame.variables.numbered.push(variable);
        frame.outputs.extend((argument.mode != model::routine::Mode::In).then_some(variable));
        frame.variables.add(&argument.name, content);
    }
    frame.variables.labels.push((routine.name.clone(), frame.variables.all.len()));
    Ok(inputs)
}

/// Returns a NULL of each column's domain, if a type is the row of a table.
fn domains(session: &Session, callee: &Callee, type_name: &str) -> Result<Vec<Option<Value>>> {
    let catalog = session.catalog();
    let home = catalog.database_by_id(callee.database);
    let columns = catalog::routines::table_columns(&catalog, callee.database, type_name);
    let nulls = columns
        .into_iter()
        .flatten()
        .map(|one| one.domain.as_ref().and(home).map(|home| Value::of_column(one, home)));
    nulls.map(Option::transpose).collect()
}

/// Returns an argument that is the row of a table, by the names and the types of its columns.
async fn row_argument(
    frame: &Frame<'_>,
    row: &Value,
    columns: &[(String, String)],
    domains: &[Option<Value>],
) -> Result<Content> {
    let given = row.array.as_struct_opt().filter(|_| !row.is_null());
    let field = |(name, ty): &(String, String)| {
        let (array, ty) =
            (given.and_then(|row| row.column_by_name(name)), Some(named_type(frame.session, ty)?));
        let array = array.cloned().unwrap_or_else(|| Value::null(None).array);
        Ok((name.clone(), Value::new(array, ty)))
    };
    let mut fields = columns.iter().map(field).collect::<Result<_>>()?;
    frame.apply_domains(&mut fields, domains).await?;
    Ok(Content::Record { fields, is_null: given.is_none(), is_typed: true })
}

async fn run_body(frame: &mut Frame<'_>, body: &Body) -> Result<()> {
    let statements = match body {
        Body::Sql(statements) => statements,
        Body::Plpgsql(block) => {
            frame.block(block).await?;
            let is_done = frame.returns_set || frame.columns.is_empty() || !frame.rows.is_empty();
            return if is_done {
                Ok(())
            } else if frame.outputs.is_empty() {
                Err(no_return())
            } else {
                frame.emit(None).await
            };
        }
    };
    let (before, last) = statements
        .split_at(statements.len().saturating_sub(usize::from(!frame.columns.is_empty())));
    for statement in before {
        frame.run_statement(statement, &frame.variables, 0).await?;
    }
    let [last] = last else { return Ok(()) };
    let only = last.derived(|last| {
        sql::locking::tree(last).and_then(only_expression).cloned().map(Tree::from)
    });
    if !frame.returns_set
        && frame.columns.len() == 1
        && let Some(only) = only.as_ref()
    {
        return frame.emit(Some(only)).await;
    }
    let outcome = frame
        .run_statement(last, &frame.variables, if frame.returns_set { u64::MAX } else { 1 })
        .await?;
    frame.emit_rows(&outcome).await
}

fn no_return() -> Error {
    Error::new(NO_RETURN, "control reached end of function without RETURN")
}

/// Returns the row that goes on to be written; `None` if the trigger skips it.
async fn fire(
    session: &Arc<Session>,
    execute: Executor,
    firing: &Firing<'_>,
) -> Result<Option<Vec<ArrayRef>>> {
    let Firing { table, trigger, event, old, new } = firing;
    let catalog = session.catalog();
    let schema = catalog.database_by_id(table.database).map_or("", |one| &one.name);
    let missing = || {
        Error::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!(
                "function {}() of trigger \"{}\" does not exist",
                trigger.function, trigger.name
            ),
        )
    };
    let (database, routine) =
        catalog.trigger_function(table.database, trigger).ok_or_else(missing)?;
    let mut frame = Frame::new(session, execute, Some(Volatility::Volatile));
    let compiled = compiled::trigger(session, firing)?;
    frame.variables.add("old", record(compiled.null_row.clone(), old.as_ref()));
    frame.variables.add("new", record(compiled.null_row.clone(), new.as_ref()));
    if let Some(condition) = &compiled.condition
        && !frame.holds(condition).await?
    {
        return Ok(new.as_ref().or(old.as_ref()).map(|row| row.columns().to_vec()));
    }
    for (name, text) in [
        ("tg_name", trigger.name.as_str()),
        ("tg_when", if trigger.is_before { "BEFORE" } else { "AFTER" }),
        ("tg_level", trigger.level()),
        ("tg_op", event.sql()),
        ("tg_table_name", &table.name),
        ("tg_relname", &table.name),
        ("tg_table_schema", schema),
    ] {
        frame.variables.add_value(name, Value::text(text));
    }
    let mut arguments = ListBuilder::new(StringBuilder::new());
    arguments.append_value(trigger.arguments.iter().map(Some));
    frame.variables.add_value(
        "tg_argv",
        Value::new(Arc::new(arguments.finish()), Some(named_type(session, "text[]")?)),
    );
    frame.variables.add_value(
        "tg_nargs",
        Value::integer(trigger.arguments.len().try_into().unwrap_or(i32::MAX)),
    );
    frame.volatility = Some(routine.volatility);
    let _environment = Environment::enter(session, database.id, routine)?;
    frame.forget_session_state();
    let function = compiled::routine(session, database.id, routine, Some(table.id))?;
    let Body::Plpgsql(block) = &function.body else { return Err(missing()) };
    let Flow::Return(row) = frame.block(block).await? else {
        return Err(no_return());
    };
    Ok(row.map(|row| row.into_iter().map(|(_, value)| value.array).collect()))
}

fn record(mut fields: Fields, row: Option<&RecordBatch>) -> Content {
    for ((_, value), array) in fields.iter_mut().zip(row.map_or(&[][..], RecordBatch::columns)) {
        value.array = Arc::clone(array);
    }
    Content::Record { fields, is_null: row.is_none(), is_typed: true }
}
