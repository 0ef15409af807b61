//! Runs an INSERT of one row for a [`Batch`] of rows: those of pipelined Executes, or of a long VALUES.
//!
//! A batch is only an attempt. If it is refused, it is undone, and its statements run as they were sent. So a
//! client gets their own errors, each at its own row.
//!
//! Invariant: nothing runs again that was cancelled, or whose rows may be stored.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Reason, sqlstate};
use runtime::database::threads::beside_the_network;
use session::Session;
use session::write::bind::has_one_row;
use sql::statement::Statement;
use sql::value_lists::{Literals, ValueLists};
use values::error::{Error, Result};
pub use writer::{Batch, BatchBuilder};
use writer::{BatchColumn, BatchTrace};

use crate::execute::{end_statement, execute, run_for};
use crate::lease::confirm_catalog_for;
use crate::output::Output;
use crate::parameters::zones::in_session_zone;
use crate::parsing::{LONG_BYTES, parse_one};
use crate::supervision::Supervision;
use crate::{downsampled, running};

/// The classes of errors that a statement has whatever its values are.
const OF_STATEMENT: [&str; 5] = ["0A", "25", "28", "3F", "42"];
/// Those of values that are refused before anything is stored.
const OF_VALUES: [&str; 4] = ["21", "22", "23", "44"];

/// The outcome of a batch.
pub enum Attempt {
    /// All its rows have run. Those at the `skipped` positions wrote nothing.
    Done { output: Output, skipped: Vec<usize> },
    /// It is undone because of some row. A batch without that row may succeed.
    Refused,
    /// It is undone, and no other batch of its statement would succeed.
    Unfit,
}

/// An INSERT of many rows of literals, of which only the shape was parsed.
pub struct LongInsert {
    /// The INSERT of one row of parameters.
    pub template: Statement,
    pub template_text: String,
    literals: Batch,
}

/// Returns whether the runs of a statement are worth gathering into a batch.
pub fn may_batch(session: &Session, statement: &Statement) -> bool {
    has_one_row(statement) && downsampled::target(session, statement).is_none()
}

/// Runs a statement that [`may_batch`] for all rows of a batch. Rows that are statements need an
/// open transaction.
///
/// # Errors
/// 57014 if it is cancelled, 55P03 and 40P01 for the lock of its table, and failures of the cluster.
pub fn execute_batch<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    mut batch: Batch,
) -> BoxFuture<'a, Result<Attempt>> {
    Box::pin(async move {
        let mut params = batch.row(0)?;
        if let Some(zoned) = in_session_zone(session, statement, &params)? {
            batch.move_to_zones(&zoned)?;
            params = zoned;
        }
        let (savepoint, notices_count) =
            (session.is_in_block().then(|| session.savepoint()), session.notices_count());
        let calls = if batch.are_statements() { batch.rows_count() as u32 } else { 1 };
        let (kind, text) = running::text_of(session, statement, &params);
        let supervision = Supervision::begin(session, kind, text)?;
        let mut admitted = 0;
        let work = async {
            supervision.admit_writes(calls).await?;
            admitted = calls;
            confirm_catalog_for(session, statement).await?;
            session.system.transaction.lock().begin_statement(session.is_in_block());
            let run = Box::pin(run_for(session, statement, &params, Some(&batch)));
            let output = session.serving_calls(run).await?;
            // A formula may have taken the error of a stop for a NULL.
            values::token::check().map(|()| output)
        };
        let outcome = supervision.run(None, Box::pin(work)).await;
        let trace = std::mem::take(&mut *batch.trace());
        let refusal = |error| refusal(error, &batch, savepoint.is_some());
        if let Some(refusal) = outcome.as_ref().err().and_then(refusal) {
            supervision.give_back_writes(admitted);
            supervision.count_writes(0);
            if let Some(savepoint) = &savepoint {
                session.start_again(savepoint).await;
            }
            session.truncate_notices(notices_count);
            take_numbers_back(session, &trace).await;
            return Ok(refusal);
        }
        supervision.count_writes(if outcome.is_ok() { calls } else { 1 });
        match &outcome {
            Ok(_) => pass_clocks(session, &trace).await,
            Err(_) => session.fail_transaction().await,
        }
        end_statement(session, outcome.is_err());
        let output = match outcome? {
            Output::Returned(tag, rows) => Output::Returned(tag, supervision.guard(rows)),
            Output::Affected(tag, count) => {
                supervision.running.outcome.add_rows(count);
                Output::Affected(tag, count)
            }
            other => other,
        };
        let skipped =
            trace.skipped.ok_or_else(|| Error::internal("a batch has reached the writer"))?;
        Ok(Attempt::Done { output, skipped })
    })
}

/// Returns what an error makes of a batch; `None` if the client gets it. Only a transaction is sure
/// to undo an error of any other class.
fn refusal(error: &Error, batch: &Batch, is_in_transaction: bool) -> Option<Attempt> {
    let is_of = |classes: &[&str]| classes.iter().any(|class| error.sqlstate.starts_with(class));
    let has_waited = is_of(&["57", sqlstate::LOCK_NOT_AVAILABLE, sqlstate::DEADLOCK_DETECTED]);
    // Each statement has its own time.
    let is_late = error.reason == Reason::TimedOut && batch.are_statements() && is_in_transaction;
    match is_late || is_of(&OF_STATEMENT) {
        true => Some(Attempt::Unfit),
        false => {
            (is_of(&OF_VALUES) || (is_in_transaction && !has_waited)).then_some(Attempt::Refused)
        }
    }
}

/// Lets the statements of a batch that is undone draw the same numbers from sequences again.
async fn take_numbers_back(session: &Session, trace: &BatchTrace) {
    let catalog = session.catalog();
    for (id, numbers) in trace.numbers.iter().rev() {
        if let Some(sequence) = catalog.table_by_id(*id) {
            session.sequences.take_back(sequence, numbers).await;
        }
    }
}

/// Waits until the next statement's `now()` is later than that of each row of a batch.
async fn pass_clocks(session: &Session, trace: &BatchTrace) {
    let ahead_ns =
        trace.last_now_ns.map(|last| last + model::time::MICROSECOND_NS - session.now_ns());
    if let Some(ahead_ns) = ahead_ns.and_then(|ns| u64::try_from(ns).ok()) {
        tokio::time::sleep(Duration::from_nanos(ahead_ns)).await;
    }
}

impl LongInsert {
    /// Returns `None` for any other text.
    pub fn read(session: &Session, text: &str) -> Option<Self> {
        let split = || ValueLists::split(text);
        let lists = if text.len() < LONG_BYTES { split() } else { beside_the_network(split) }?;
        let notices_count = session.notices_count();
        let template = parse_one(session, &lists.template).ok().flatten();
        // The whole text is parsed to tell of long names.
        let template = template.filter(|_| session.notices_count() == notices_count);
        session.truncate_notices(notices_count);
        let column = |Literals { values, are_numbers }| BatchColumn { values, are_numbers };
        let columns = lists.columns.into_iter().map(column).collect();
        Some(Self {
            template: template.filter(|template| may_batch(session, template))?,
            template_text: lists.template,
            literals: Batch::of_literals(columns, lists.rows_count),
        })
    }

    /// Does [`execute`] for the `text` that it was read from.
    ///
    /// # Errors
    /// As that.
    pub fn execute<'a>(
        &'a self,
        session: &'a Arc<Session>,
        text: &'a str,
    ) -> BoxFuture<'a, Result<Output>> {
        Box::pin(async move {
            let batch = self.literals.head(self.literals.rows_count());
            if let Attempt::Done { output, .. } =
                execute_batch(session, &self.template, batch).await?
            {
                return Ok(output);
            }
            match parse_one(session, text)? {
                Some(statement) => execute(session, &statement, &[]).await,
                None => Err(Error::internal("an INSERT is read as one")),
            }
        })
    }
}
