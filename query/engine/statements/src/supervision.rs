//! What holds for a statement in any language: it is listed, counted, limited, and can be cancelled.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use catalog::pg_catalog::SystemCatalog;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use meta::RateGroup;
use model::points::batch_bytes;
use model::sqlstate;
use runtime::database::QueryRuntime;
use runtime::database::quotas::Admission;
use runtime::database::running::{Outcome, Running, StatementText};
use runtime::database::threads::caught;
use runtime::database::usage::Counted;
use session::Session;
use tokio::time::{Instant, timeout_at};
use values::error::{Error, Result};
use values::token::{self, StatementToken, timed_out};

/// The least time for parsing or describing, so that a tiny `statement_timeout` can be reset.
const PREPARATION_TIMEOUT_MIN: Duration = Duration::from_millis(250);

/// One running statement. It is listed until this value, or the stream that it guards, is dropped.
pub struct Supervision {
    pub running: Arc<Running>,
    deadline: Option<Instant>,
    admission: Admission,
    system: Arc<SystemCatalog>,
}

impl Drop for Supervision {
    fn drop(&mut self) {
        self.system.unpin();
    }
}

impl Supervision {
    /// Lists a statement as running and starts its `statement_timeout`. Other users may see `text`.
    pub fn begin(
        session: &Session,
        kind: &'static str,
        text: impl Into<StatementText>,
    ) -> Result<Self> {
        session.routines.interpreter.get_or_init(|| crate::functions::interpret);
        let token = new_token(session);
        session.cancel_handle().replace(Arc::downgrade(&token));
        session.check_not_terminated()?;
        let all = session.database().running();
        let id = all.next.fetch_add(1, Ordering::Relaxed) + 1;
        let (since, timeout) = (Instant::now(), session.settings.lock().statement_timeout());
        let tracking = session.database().tracking;
        let slow_after = tracking.slow_after.min(session.settings.lock().slow_after());
        let running = Arc::new(Running {
            id,
            pid: session.pid(),
            text: text.into(),
            kind,
            who: session.identity(),
            client: session.client(),
            since,
            token,
            timeout,
            waits: AtomicBool::new(false),
            has_sent_rows: AtomicBool::new(false),
            copy: OnceLock::new(),
            progress: OnceLock::new(),
            start_ns: session.database().now_ns(),
            slow_after,
            statistics: tracking.counts_statements.then(|| Arc::clone(&session.system.statistics)),
            outcome: Outcome::default(),
            all: Arc::downgrade(all),
        });
        all.statements.lock().insert(id, Arc::downgrade(&running));
        *session.running_now.lock() = Arc::downgrade(&running);
        let deadline = timeout.map(|timeout| since + timeout);
        let admission = session.admission();
        Ok(Self { running, deadline, admission, system: Arc::clone(&session.system) })
    }

    fn count(&self, counted: Counted, amount: u64) {
        self.running.client.usage.add(counted, amount);
    }

    /// Does the statement's work within the tenant's limits, until it is cancelled or out of time.
    pub async fn run<T>(
        &self,
        counted: Option<Counted>,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        self.run_until_stopped(counted, work).await.map_err(|error| {
            self.running.outcome.fail();
            self.with_unknown_outcome(error)
        })
    }

    /// Turns a cancel or a timeout into 40003 if the statement's rows were already on their way.
    fn with_unknown_outcome(&self, error: Error) -> Error {
        let has_sent_rows = self.running.has_sent_rows.load(Ordering::Acquire);
        if !has_sent_rows || error.sqlstate != sqlstate::QUERY_CANCELED {
            return error;
        }
        Error::new(sqlstate::STATEMENT_COMPLETION_UNKNOWN, error.message)
            .hint("the rows may be stored: look at them before you repeat the statement")
    }

    async fn run_until_stopped<T>(
        &self,
        counted: Option<Counted>,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        if let Some(counted) = counted {
            self.count(counted, 1);
        }
        let token = &self.running.token;
        // Work that does not yield keeps the timer below from being polled.
        let _deadline = WatchedDeadline::set(token, self.deadline);
        let run = pin!(async {
            if let Some(group) = counted.and_then(rate_group) {
                self.admission.statement(&self.running, group).await?;
            }
            let output = caught(work).await?;
            // A formula may have taken the error of a stop for a NULL. Its rows must not be committed.
            counted.map_or(Ok(()), |_| token::check())?;
            Ok(output)
        });
        let mut run = token.scope(run);
        let stopped = tokio::select! {
            biased;
            output = &mut run => return with_reason(token, output),
            reason = token.cancelled() => reason,
            () = sleep_until(self.deadline) => timed_out(),
        };
        if !self.running.applies() {
            token.stop(stopped.clone());
            return Err(stopped);
        }
        // Half a change would be worse than a late answer.
        run.await.map_err(
            |error| if error.sqlstate == sqlstate::QUERY_CANCELED { stopped } else { error },
        )
    }

    /// Admits a batch of so many writes, which [`Self::run`] does not count.
    pub(crate) async fn admit_writes(&self, count: u32) -> Result<()> {
        self.admission.statement(&self.running, RateGroup::CoordWrites).await?;
        let others = self.admission.take(RateGroup::CoordWrites, u64::from(count) - 1).await;
        others.inspect_err(|_| self.give_back_writes(1))
    }

    /// Undoes [`Self::admit_writes`].
    pub(crate) fn give_back_writes(&self, count: u32) {
        self.admission.give_back(RateGroup::CoordWrites, count.into());
    }

    /// Counts it as so many statements.
    pub(crate) fn count_writes(&self, count: u32) {
        self.count(Counted::Writes, count.into());
        self.running.outcome.set_calls(count);
    }

    /// Fails once the statement is cancelled or out of time. Work that never waits calls this regularly.
    pub fn check(&self) -> Result<()> {
        self.running.check()?;
        if self.deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            Err(timed_out())
        } else {
            Ok(())
        }
    }

    /// Counts what is sent to the client, and waits where the tenant's rate asks for it.
    pub async fn count_output(&self, rows: u64, bytes: u64) -> Result<()> {
        self.running.outcome.add_rows(rows);
        self.count(Counted::RowsOut, rows);
        self.count(Counted::BytesOut, bytes);
        self.admission.take(RateGroup::CoordDataOut, bytes).await
    }

    /// Ends a stream when it is cancelled or out of time; until then its statement runs.
    pub fn guard(self, rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let schema = rows.schema();
        let stream = futures::stream::unfold(Some((rows, self)), |state| async move {
            let (mut rows, this) = state?;
            let next = tokio::select! {
                biased;
                reason = this.running.token.cancelled() => Err(reason),
                next = async {
                    let next = pin!(caught(next_before(&mut rows, this.deadline)));
                    this.running.token.scope(next).await
                } => next,
            };
            if let Ok(Some(Ok(batch))) = &next
                && let Err(error) =
                    this.count_output(batch.num_rows() as u64, batch_bytes(batch) as u64).await
            {
                return Some((Err(error.into()), None));
            }
            if matches!(next, Err(_) | Ok(Some(Err(_)))) {
                this.running.outcome.fail();
            }
            match next {
                Ok(Some(batch)) => Some((batch, Some((rows, this)))),
                Ok(None) => None,
                Err(error) => Some((Err(error.into()), None)),
            }
        });
        let stream: Pin<Box<dyn Stream<Item = _> + Send>> = Box::pin(stream);
        Box::pin(RecordBatchStreamAdapter::new(schema, stream))
    }
}

/// Parsing or describing a statement before it runs. That is not listed, but stops like a statement.
pub(crate) struct Preparation<'a> {
    session: &'a Session,
    token: Arc<StatementToken>,
    /// That of a portal which may go on afterwards.
    previous: Weak<StatementToken>,
}

impl<'a> Preparation<'a> {
    /// Returns `None` within a statement or another preparation, whose token serves.
    pub(crate) fn begin(session: &'a Session) -> Option<Self> {
        if token::current().is_some() {
            return None;
        }
        let token = new_token(session);
        let timeout = session.settings.lock().statement_timeout();
        token.set_deadline(timeout.map(|time| Instant::now() + time.max(PREPARATION_TIMEOUT_MIN)));
        let previous = session.cancel_handle().replace(Arc::downgrade(&token));
        Some(Self { session, token, previous })
    }

    pub(crate) fn compute<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        with_reason(&self.token, self.token.enter(work))
    }

    pub(crate) async fn run<T>(&self, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        tokio::select! {
            output = self.token.scope(work) => with_reason(&self.token, output),
            reason = self.token.cancelled() => Err(reason),
        }
    }
}

impl Drop for Preparation<'_> {
    fn drop(&mut self) {
        self.session.cancel_handle().replace(std::mem::take(&mut self.previous));
        self.session.system.unpin();
    }
}

/// Has the watchdog enforce a deadline until it is dropped. A cursor outlives that of its DECLARE.
struct WatchedDeadline<'a>(&'a StatementToken);

impl<'a> WatchedDeadline<'a> {
    fn set(token: &'a StatementToken, deadline: Option<Instant>) -> Self {
        token.set_deadline(deadline);
        Self(token)
    }
}

impl Drop for WatchedDeadline<'_> {
    fn drop(&mut self) {
        self.0.set_deadline(None);
    }
}

fn new_token(session: &Session) -> Arc<StatementToken> {
    let runtime = session.database();
    runtime.watchdog().token(&runtime.catalog(), session.system.identity.tenant)
}

/// Reports why work was stopped, instead of the error that it has made of that.
fn with_reason<T>(token: &StatementToken, output: Result<T>) -> Result<T> {
    output.map_err(|error| token.reason().filter(|_| !token.applies()).cloned().unwrap_or(error))
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

fn rate_group(counted: Counted) -> Option<RateGroup> {
    match counted {
        Counted::Queries => Some(RateGroup::CoordQueries),
        Counted::Writes => Some(RateGroup::CoordWrites),
        _ => None,
    }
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

/// Returns a new session of the owner of a schedule.
///
/// # Errors
/// The owner, its membership or the database is gone.
pub fn owner_session(
    database: &Arc<QueryRuntime>,
    definition: &meta::ScheduleDefinition,
) -> Result<Session> {
    let catalog = database.catalog();
    let owner = catalog.user_by_id(definition.owner);
    let owner =
        owner.ok_or_else(|| Error::new("28000", "the owner of the schedule was dropped"))?;
    let dropped = || Error::new("3D000", "the tenant or database of the schedule was dropped");
    let tenant = catalog.tenant_by_id(definition.tenant).ok_or_else(dropped)?;
    let name = match definition.database {
        Some(id) => &catalog.database_by_id(id).ok_or_else(dropped)?.name,
        None => meta::FIRST_DATABASE,
    };
    Session::of_owner(database, owner, tenant, name).map_err(|_| {
        let message = format!("the owner \"{}\" is not a member of the tenant", owner.name);
        Error::new("42501", message)
    })
}
