//! Runs a statement: who answers it, in which time, and what is counted.

use std::pin::pin;
use std::sync::Arc;

use cluster::{Consistency, ReadFrom};
use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::future::{BoxFuture, FutureExt};
use futures::{Stream, StreamExt};
use meta::RateGroup;
use sql::parser::DISCARD_TEMP;
use sql::statement::Statement;
use sql::statement::definition::{Definition, UserAction};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use values::error::{Error, Result};

use crate::planning;
use crate::session::Session;
use crate::session::notice::Notice;
use crate::statements::output::Output;
use crate::statements::{
    channels, copy, copy_into, ddl, explain, lock, nodes, output, prepared, running, show,
    temporary, transaction, views,
};
use crate::write::{self, change, insert};
use instance::access::Need;
use instance::catalog::SYSTEM_SCHEMAS;
use instance::database::advisory_locks::Until;
use instance::database::quotas::Admission;
use instance::database::running::Running;
use instance::database::threads::caught;
use instance::database::usage::{Counted, Counters};

/// The tag of TRUNCATE.
const TRUNCATE: &str = "TRUNCATE TABLE";
/// How often a query starts again because an ordinary table was altered while it was planned.
const OUTDATED_ATTEMPTS: usize = 5;

fn canceled() -> Error {
    Error::new("57014", "canceling statement due to user request")
}

fn timed_out() -> Error {
    Error::new("57014", "canceling statement due to statement timeout")
}

/// Returns what writers are told that are to wait for less than a majority.
fn caution(consistency: Consistency) -> Option<&'static str> {
    match consistency {
        Consistency::One => Some(
            "what is written is not seen at once, and may be lost where the node that leads its replica set is lost \
             or another leads",
        ),
        Consistency::Any => Some(
            "what no majority can take at once is kept by this node, and seen once it is delivered: over \
             newer values, where there are such",
        ),
        Consistency::Quorum | Consistency::All => None,
    }
}

impl Session {
    /// Runs a statement with parameters.
    ///
    /// # Errors
    /// What PostgreSQL would say; 57014 when it is cancelled or takes too long.
    pub fn execute<'a>(
        self: &'a Arc<Self>,
        statement: &'a Statement,
        params: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<Output>> {
        Box::pin(async move {
            let was_idle = !self.is_in_block();
            let output = self.execute_in_time(statement, params).await;
            match (statement, output.is_ok()) {
                (Statement::Commit, false) => self.roll_back().await,
                // It may have started a transaction of its own.
                (Statement::CopyInto(_), true) if was_idle => self.commit_implicit().await?,
                (_, false) => self.fail_transaction().await,
                _ => {}
            }
            output
        })
    }

    async fn execute_in_time(
        self: &Arc<Self>,
        statement: &Statement,
        params: &[ScalarValue],
    ) -> Result<Output> {
        let token = CancellationToken::new();
        *self.running.lock() = token.clone();
        self.check_not_terminated()?;
        sql::time_bounds::check(statement, params)?;
        let running = self.note_running(statement, &token);
        *self.running_now.lock() = Arc::downgrade(&running);
        let timeout = self.settings.lock().statement_timeout();
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        // On the heap and without its type, which is deeper than the compiler follows.
        let run: BoxFuture<'_, Result<Output>> =
            caught(self.run_refreshed(statement, params)).boxed();
        let usage = self.usage();
        let counted = counted(statement);
        if let Some(counted) = counted {
            usage.add(counted, 1);
        }
        let admission = self.admission();
        let output = {
            let mut run = pin!(async {
                if let Some(group) = counted.and_then(rate_group) {
                    admission.statement(&running, group).await?;
                }
                run.await
            });
            let stopped = tokio::select! {
                output = &mut run => Ok(output),
                () = token.cancelled() => Err(canceled()),
                () = sleep_until(deadline) => Err(timed_out()),
            };
            match stopped {
                Ok(output) => output,
                // Half a change would be worse than a late answer.
                Err(stopped) if running.applies() => {
                    running.overdue.notify_one();
                    run.await
                        .map_err(|error| if error.sqlstate == "57014" { stopped } else { error })
                }
                Err(stopped) => Err(stopped),
            }
        };
        self.audit(statement, &output);
        Ok(match output? {
            Output::Rows(rows) => {
                Output::Rows(guarded(rows, (token, running), (usage, admission), deadline))
            }
            Output::Fetched(rows) => {
                Output::Fetched(guarded(rows, (token, running), (usage, admission), deadline))
            }
            Output::Returned(tag, rows) => {
                let rows = guarded(rows, (token, running), (usage, admission), deadline);
                Output::Returned(tag, rows)
            }
            Output::CopyIn(mut copy) => {
                copy.keep_running(running);
                Output::CopyIn(copy)
            }
            Output::CopyOut(mut copy) => {
                copy.rows = guarded(copy.rows, (token, running), (usage, admission), deadline);
                Output::CopyOut(copy)
            }
            other => other,
        })
    }

    /// Runs a statement, and once more if it names an object that another node has just created.
    async fn run_refreshed(
        self: &Arc<Self>,
        statement: &Statement,
        params: &[ScalarValue],
    ) -> Result<Output> {
        let progress = || {
            (
                self.held().map_or(0, |held| held.additions()),
                self.deferred().map(|deferred| deferred.commands_count()),
            )
        };
        let before = progress();
        let mut outcome = self.run(statement, params).await;
        for _ in 0..OUTDATED_ATTEMPTS {
            let only_reads = matches!(statement, Statement::Query(_) | Statement::Copy(_));
            if !only_reads || !outcome.as_ref().is_err_and(ordinary::is_outdated) {
                break;
            }
            self.database.meta().refresh().await;
            outcome = self.run(statement, params).await;
        }
        match outcome {
            Err(error)
                if error.names_unknown()
                    && !transaction::ends(statement)
                    && progress() == before
                    && self.database.meta().refresh().await =>
            {
                self.run(statement, params).await
            }
            other => other,
        }
    }

    async fn run(
        self: &Arc<Self>,
        statement: &Statement,
        params: &[ScalarValue],
    ) -> Result<Output> {
        if transaction::ends(statement) {
            return transaction::control(self, statement).await;
        }
        self.check_password_changed(statement)?;
        if self.is_in_block() {
            transaction::admit(self, statement).await?;
        }
        if let Some(table) = temporary::target(self, statement)? {
            return Box::pin(temporary::change(self, &table, statement, params)).await;
        }
        transaction::check_read_only(self, statement)?;
        if let Some((name, _)) = self.undecided_target(statement) {
            return self.write_undecided(&name, statement, params).await;
        }
        if write::ordinary::target(self, statement).is_some() {
            let changed = write::ordinary::change(self, statement, params).await?;
            return Ok(output::changed(output::tag_of(statement), changed));
        }
        self.run_by_kind(statement, params).await
    }

    async fn run_by_kind(
        self: &Arc<Self>,
        statement: &Statement,
        params: &[ScalarValue],
    ) -> Result<Output> {
        match statement {
            Statement::Query(_) => {
                self.check(Need::See)?;
                Ok(Output::Rows(planning::answer(self, statement, params).await?))
            }
            Statement::Insert(insert) => {
                Ok(output::changed("INSERT", insert::insert(self, insert, params).await?))
            }
            Statement::Copy(copy) => copy::copy(self, copy, params).await,
            Statement::CopyInto(copy) => Box::pin(copy_into::copy_into(self, copy)).await,
            Statement::Definition(definition) => Box::pin(ddl::define(self, definition)).await,
            Statement::Delete(_) => {
                Ok(output::changed("DELETE", change::change(self, statement, params).await?))
            }
            Statement::Update(_) => {
                Ok(output::changed("UPDATE", change::change(self, statement, params).await?))
            }
            Statement::Truncate(truncate) => {
                Box::pin(self.truncate_tables(truncate)).await.and(Ok(Output::Done(TRUNCATE)))
            }
            Statement::CreateTemporary(new) => Box::pin(temporary::create(self, new)).await,
            Statement::CreateTableAs(table) => Box::pin(views::create_table_as(self, table)).await,
            Statement::Compact(what) => show::compact(self, what).await,
            Statement::ExplainExecute(asked) => Box::pin(explain::explain(self, asked)).await,
            Statement::Lock(names) => lock::lock(self, names),
            Statement::Kill(id) => running::kill(self, *id),
            Statement::Nodes(statement) => Box::pin(nodes::change(self, statement)).await,
            Statement::Show(shown) => Box::pin(show::show(self, shown)).await,
            Statement::Prepare(name, types, statement) => {
                prepared::prepare(self, name, types, statement).await
            }
            Statement::Execute(name, arguments) => {
                let (statement, params) = prepared::to_execute(self, name, arguments).await?;
                Box::pin(self.run(&statement, &params)).await
            }
            Statement::Deallocate(name) => {
                self.kept.deallocate(name.as_deref())?;
                Ok(Output::Done(if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }))
            }
            Statement::Declare(..)
            | Statement::Fetch(..)
            | Statement::Move(..)
            | Statement::Close(_) => prepared::cursor(self, statement).await,
            Statement::DiscardAll => self.discard_all(),
            Statement::Set(..)
            | Statement::Use(_)
            | Statement::SetLocal(..)
            | Statement::ResetAll => self.change_setting(statement),
            Statement::Begin(..)
            | Statement::SetTransaction(_)
            | Statement::SetTransactionDefaults(_)
            | Statement::SetConstraints { .. }
            | Statement::Commit
            | Statement::Rollback
            | Statement::Savepoint(_) => transaction::control(self, statement).await,
            Statement::Channel(action) => channels::run(self, action),
            Statement::Discard(tag) => Ok(self.discard(tag)),
        }
    }

    /// Runs what changes nothing that is stored.
    fn discard(&self, tag: &'static str) -> Output {
        if tag == DISCARD_TEMP {
            self.temporary.clear();
        }
        Output::Done(tag)
    }

    fn discard_all(&self) -> Result<Output> {
        self.kept.close(None)?;
        self.kept.deallocate(None)?;
        self.settings.lock().reset();
        self.temporary.clear();
        self.sequences.discard();
        self.actor.mailbox.unlisten(None);
        self.actor.owner.unlock_all(Until::SessionEnds);
        Ok(Output::Done("DISCARD ALL"))
    }

    /// Refuses everything but a new password to a user who must change it.
    fn check_password_changed(&self, statement: &Statement) -> Result<()> {
        let own_password = |definition: &Definition| {
            matches!(definition, Definition::AlterUser { name, action: UserAction::Set(options) }
                if *name == self.user && options.password.is_some())
        };
        match statement {
            Statement::Definition(definition) if own_password(definition) => Ok(()),
            _ => self.check_password(),
        }
    }

    /// Runs SET, SET LOCAL, RESET.
    fn change_setting(&self, statement: &Statement) -> Result<Output> {
        match statement {
            Statement::Set(name, value) => {
                self.set(name, value.as_deref())?;
                self.warn_of_missing_rows(name);
                if name.eq_ignore_ascii_case("consistency")
                    && let Some(caution) = caution(self.consistency())
                {
                    self.notice(Notice::plain(caution));
                }
                return Ok(Output::Done(if value.is_some() { "SET" } else { "RESET" }));
            }
            Statement::Use(name) => {
                if !SYSTEM_SCHEMAS.contains(&name.as_str()) {
                    self.user_database(name)?;
                }
                self.set("search_path", Some(name))?;
                return Ok(Output::Done("SET"));
            }
            Statement::SetLocal(name, value) => {
                self.set_local(name, value.as_deref())?;
                self.warn_of_missing_rows(name);
                return Ok(Output::Done("SET"));
            }
            _ => self.settings.lock().reset(),
        }
        Ok(Output::Done("RESET"))
    }

    /// Warns who has just chosen to read replicas that nobody confirms.
    fn warn_of_missing_rows(&self, changed: &str) {
        let from = self.settings.lock().read_from();
        if changed.eq_ignore_ascii_case("read_from") && from == ReadFrom::UNCONFIRMED {
            let message = "rows may be missing: replicas are read without asking who leads them";
            self.notice(Notice::warning("01000", message));
        }
    }
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Returns what a statement is counted as.
fn counted(statement: &Statement) -> Option<Counted> {
    match statement {
        Statement::Query(_)
        | Statement::Execute(..)
        | Statement::ExplainExecute(_)
        | Statement::Declare(..)
        | Statement::CreateTemporary(_) => Some(Counted::Queries),
        Statement::Insert(_)
        | Statement::Delete(_)
        | Statement::Update(_)
        | Statement::Copy(_)
        | Statement::CopyInto(_)
        | Statement::Truncate(_)
        | Statement::CreateTableAs(_) => Some(Counted::Writes),
        _ => None,
    }
}

fn rate_group(counted: Counted) -> Option<RateGroup> {
    match counted {
        Counted::Queries => Some(RateGroup::CoordQueries),
        Counted::Writes => Some(RateGroup::CoordWrites),
        _ => None,
    }
}

/// Ends a stream when it is cancelled or out of time; until then its statement runs.
fn guarded(
    rows: SendableRecordBatchStream,
    (token, running): (CancellationToken, Arc<Running>),
    (usage, admission): (Arc<Counters>, Admission),
    deadline: Option<Instant>,
) -> SendableRecordBatchStream {
    let schema = rows.schema();
    let stream = futures::stream::unfold(Some((rows, token, running)), move |state| {
        let (usage, admission) = (Arc::clone(&usage), admission.clone());
        async move {
            let (mut rows, token, running) = state?;
            let next = tokio::select! {
                biased;
                () = token.cancelled() => Err(canceled()),
                next = caught(next_before(&mut rows, deadline)) => next,
            };
            if let Ok(Some(Ok(batch))) = &next {
                let bytes = bytes_of(batch);
                usage.add(Counted::RowsOut, batch.num_rows() as u64);
                usage.add(Counted::BytesOut, bytes);
                if let Err(error) = admission.take(RateGroup::CoordDataOut, bytes).await {
                    return Some((Err(error.into()), None));
                }
            }
            match next {
                Ok(Some(batch)) => Some((batch, Some((rows, token, running)))),
                Ok(None) => None,
                Err(error) => Some((Err(error.into()), None)),
            }
        }
    });
    let stream: std::pin::Pin<Box<dyn Stream<Item = _> + Send>> = Box::pin(stream);
    Box::pin(RecordBatchStreamAdapter::new(schema, stream))
}

/// Returns the bytes of a batch's rows, without what its arrays share with others.
fn bytes_of(batch: &RecordBatch) -> u64 {
    let bytes = |column: &ArrayRef| column.to_data().get_slice_memory_size().unwrap_or(0);
    batch.columns().iter().map(bytes).sum::<usize>() as u64
}

type Batch = datafusion::common::Result<RecordBatch>;

async fn next_before(
    rows: &mut SendableRecordBatchStream,
    deadline: Option<Instant>,
) -> Result<Option<Batch>> {
    match deadline {
        None => Ok(rows.next().await),
        Some(deadline) => timeout_at(deadline, rows.next()).await.map_err(|_| timed_out()),
    }
}
