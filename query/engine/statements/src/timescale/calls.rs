//! Answers the calls of TimescaleDB's management functions that a plan sends to its statement.
//!
//! Invariant: a function or a change of rows has their effects only for a client or a job, because the
//! server's own sessions may have more privileges than its author.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catalog::routines::{Answer, Callee, TextRow, row_bytes};
use catalog::settings::role::Loan;
use datafusion::arrow::array::ArrayRef;
use datafusion::execution::memory_pool::MemoryConsumer;
use futures::future::BoxFuture;
use model::routine::{VOID, Volatility};
use model::sqlstate;
use runtime::access::Need;
use session::Session;
use session::state::notice::Notice;
use session::state::routines::Caller;
use session::timescale::arguments::Arguments;
use sql::timescale_functions::{Declared, Function};
use values::error::{Error, Result};

use super::{dimensions, dump, jobs, policies, sizes, tables};
use crate::functions::check_unused;
use crate::transaction::{check_cluster_writes, check_transaction_writes};

/// The longest text of a call in the audit log.
const AUDITED_BYTES_MAX: usize = 4_096;

/// The values of a row by the names of their columns. A single column has no name, and a missing one is NULL.
pub(super) type Row = Vec<(&'static str, String)>;

/// Returns the result of a function with one value.
pub(super) fn single(value: impl ToString) -> Vec<Row> {
    vec![vec![("", value.to_string())]]
}

/// Writes a boolean as PostgreSQL does.
pub(super) fn truth(value: bool) -> String {
    if value { "t" } else { "f" }.to_owned()
}

/// Runs a function for each row of its inputs. The first of these is NULL for the rows that do not reach it.
pub(crate) async fn answer(
    session: &Arc<Session>,
    callee: &Callee,
    inputs: &[ArrayRef],
) -> Result<Answer> {
    let declared = Declared::numbered(callee.routine.number);
    let declared = declared.ok_or_else(|| Error::internal("a planned function exists"))?;
    let _own = session.borrow_privileges(Loan {
        target: None,
        partition: None,
        restricted: None,
        is_maintaining: true,
        ..session.system.loan()
    });
    session.check(Need::See)?;
    let memory =
        MemoryConsumer::new("results of a function").register(&session.runtime().memory_pool);
    let (columns, mut results) = (declared.columns(), Vec::new());
    for at in 0..inputs[0].len() {
        values::token::check()?;
        let mut rows = Vec::new();
        if inputs[0].is_valid(at) {
            let arguments = Arguments::of_row(session, &callee.routine, &inputs[1..], at)?;
            rows = match declared.function.has_effects() {
                true => Box::pin(change(session, declared, &arguments)).await?,
                false => rows_of(session, declared, &arguments).await?,
            };
            sizes::tell_of_storage(session, declared, &arguments);
        }
        let rows: Vec<_> = rows.iter().map(|row| shaped(callee, &columns, row)).collect();
        memory.try_grow(rows.iter().map(|row| row_bytes(row)).sum())?;
        results.push(rows);
    }
    if declared.function == Function::NeedlessForChunks
        && results.iter().any(|rows| !rows.is_empty())
    {
        tell_needless(session, declared);
    }
    Ok(Answer::Results(results))
}

/// Says that a function has nothing to do.
pub(super) fn tell_needless(session: &Session, declared: &Declared) {
    session.notice(Notice::plain(format!(
        "{} changes nothing: CnosDB compresses all rows, and finds them by time and series",
        declared.name
    )));
}

/// Runs a function with effects. Outside of a transaction, one that changes a table commits by itself,
/// because it may have to start again or to commit in parts.
async fn change(
    session: &Arc<Session>,
    declared: &Declared,
    arguments: &Arguments,
) -> Result<Vec<Row>> {
    let outcome = async {
        admit(session, declared)?;
        let is_written = session.routines.nesting().caller == Caller::Other;
        let _nested = session.routines.nest(|own| {
            own.in_use = is_written.then(|| session.catalog()).or(own.in_use.take());
        });
        let commands_count = session.deferred().map_or(0, |all| all.commands_count());
        let rows = rows_of(session, declared, arguments).await?;
        check_unused(session, commands_count)?;
        if !session.is_in_block() {
            session.routines.ends_count.fetch_add(1, Ordering::Relaxed);
            // With `if_not_exists` it may have relied on a change that is not acknowledged yet.
            session.database().meta().publish().await;
        }
        Ok::<_, Error>(rows)
    };
    let outcome = outcome.await;
    let mut text = format!("SELECT {}({})", declared.name, arguments.written());
    text.truncate(text.floor_char_boundary(AUDITED_BYTES_MAX));
    session.audit_event(&text, outcome.as_ref().err().map_or("ok", |error| error.sqlstate));
    outcome
}

fn admit(session: &Arc<Session>, declared: &Declared) -> Result<()> {
    use Function::{AddJob, AlterJob, DeleteJob, RunJob};
    let (name, nesting) = (declared.name, session.routines.nesting());
    check_cluster_writes(&session.database().catalog(), name)?;
    check_transaction_writes(session, name)?;
    let is_direct =
        nesting.caller != Caller::Other && nesting.in_use.is_none() && nesting.volatility.is_none();
    let acts_for_user = session.system.identity.is_client || nesting.is_job;
    if !(is_direct || acts_for_user) {
        return Err(Error::unsupported(format!("{name} within a function or a change of rows"))
            .hint("call it in a SELECT, a procedure or a DO block"));
    }
    if nesting.volatility.is_some_and(|one| one != Volatility::Volatile) {
        return Err(Error::unsupported(format!("{name} in a function that is not VOLATILE")));
    }
    session.transaction.lock().checks.end_unrepeatable_reading();
    if session.fixed_now_ns().is_some() {
        return Err(Error::unsupported(format!("{name} in a statement that COMMIT may run again"))
            .hint("call it in a SELECT without FOR UPDATE"));
    }
    if !is_direct || matches!(declared.function, AddJob | AlterJob | DeleteJob | RunJob) {
        session.begin_for_routine();
    }
    session.leave_snapshot();
    match session.is_in_block() {
        true => session.start_holding(),
        false if is_direct => Ok(()),
        false => Err(Error::new(
            sqlstate::NO_ACTIVE_SQL_TRANSACTION,
            format!("{name} needs a transaction block here"),
        )),
    }
}

fn rows_of<'a>(
    session: &'a Arc<Session>,
    declared: &'a Declared,
    arguments: &'a Arguments,
) -> BoxFuture<'a, Result<Vec<Row>>> {
    match declared.function {
        _ if sizes::is_without_result(session, declared, arguments) => {
            Box::pin(async { Ok(Vec::new()) })
        }
        Function::CreateHypertable => Box::pin(tables::create_hypertable(session, arguments)),
        Function::Dimension(kind) => Box::pin(async move { dimensions::describe(kind, arguments) }),
        Function::SetChunkInterval => {
            Box::pin(tables::set_chunk_interval(session, declared, arguments))
        }
        Function::SetIntegerNow => Box::pin(tables::set_integer_now(session, arguments)),
        Function::ShowChunks | Function::DropChunks => {
            Box::pin(tables::chunks(session, declared.function, arguments))
        }
        Function::RefreshView => Box::pin(async move {
            Box::pin(crate::sealing::reloading::take_reloaded(session, arguments)).await?;
            policies::refresh(session, arguments.name()?).await.map(|()| single(""))
        }),
        Function::AddPolicy(policy) => {
            Box::pin(policies::add(session, declared, policy, arguments))
        }
        Function::RemovePolicy(policy) => Box::pin(policies::remove(session, policy, arguments)),
        Function::AddJob => Box::pin(jobs::add(session, arguments)),
        Function::AlterJob => Box::pin(jobs::alter(session, arguments)),
        Function::DeleteJob => Box::pin(jobs::delete(session, arguments)),
        Function::RunJob => Box::pin(jobs::run(session, arguments)),
        Function::RowCount => Box::pin(sizes::row_count(session, arguments)),
        Function::TableSize => Box::pin(async move { sizes::of_table(session, arguments) }),
        Function::IndexSize => Box::pin(async move { sizes::of_index(session, arguments) }),
        Function::TableCompression => Box::pin(sizes::compression(session, arguments)),
        Function::ChunkSizes => Box::pin(sizes::of_chunks(session, arguments)),
        Function::ShowTablespaces => {
            Box::pin(async move { arguments.table(session).map(|_| Vec::new()) })
        }
        Function::AddDimension => Box::pin(dimensions::add(session, arguments)),
        Function::SetPartitions => Box::pin(dimensions::resize(session, arguments)),
        Function::NeedlessForTable => {
            Box::pin(async move { tables::needless(session, declared, arguments) })
        }
        Function::NeedlessForChunks => {
            Box::pin(async move { tables::same_chunks(session, declared, arguments) })
        }
        Function::BeginRestore => Box::pin(async move {
            let message = "changes nothing: restored jobs wait for timescaledb_post_restore anyway";
            session.notice(Notice::plain(format!("{} {message}", declared.name)));
            Ok(single(truth(true)))
        }),
        Function::EndRestore => {
            Box::pin(
                async move { dump::start_restored(session).await.map(|()| single(truth(true))) },
            )
        }
        Function::ChunkAsTable => Box::pin(async move {
            Err(Error::unsupported(declared.name)
                .hint("a chunk is no table here: move its rows with INSERT … SELECT and DELETE"))
        }),
    }
}

/// Returns a row as its call takes it: as nothing, or as its columns.
fn shaped(callee: &Callee, columns: &[(&str, &str)], row: &Row) -> TextRow {
    let value = |(name, _): &(&str, &str)| {
        row.iter().find(|(own, _)| own == name).map(|(_, value)| value.clone())
    };
    if callee.routine.returns == VOID { vec![None] } else { columns.iter().map(value).collect() }
}
