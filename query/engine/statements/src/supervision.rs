//! What holds for a statement in any language: it is listed, counted, limited, and can be cancelled.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use meta::RateGroup;
use model::points::batch_bytes;
use model::sqlstate;
use runtime::database::quotas::Admission;
use runtime::database::running::Running;
use runtime::database::threads::caught;
use runtime::database::usage::{Counted, Counters};
use session::Session;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use values::error::{Error, Result};

/// The longest text that is kept of a statement.
const TEXT_BYTES_MAX: usize = 4_096;

/// One running statement. It is listed until this value, or the stream that it guards, is dropped.
pub struct Supervision {
    pub running: Arc<Running>,
    deadline: Option<Instant>,
    usage: Arc<Counters>,
    admission: Admission,
}

impl Supervision {
    /// Lists a statement as running and starts its `statement_timeout`. Other users may see `text`.
    pub fn begin(session: &Session, kind: &'static str, mut text: String) -> Result<Self> {
        session.routines.interpreter.get_or_init(|| crate::functions::interpret);
        let token = CancellationToken::new();
        *session.running.lock() = token.clone();
        session.check_not_terminated()?;
        if text.len() > TEXT_BYTES_MAX {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            text.push('…');
        }
        let all = session.database().running();
        let id = all.next.fetch_add(1, Ordering::Relaxed) + 1;
        let since = Instant::now();
        let running = Arc::new(Running {
            id,
            pid: session.pid(),
            text,
            kind,
            who: session.identity(),
            user: session.user_name().to_owned(),
            tenant: session.tenant_name(),
            database: session.database_name(),
            since,
            token,
            applies: AtomicBool::new(false),
            overdue: Notify::new(),
            waits: AtomicBool::new(false),
            copy: OnceLock::new(),
            progress: OnceLock::new(),
            all: Arc::downgrade(all),
        });
        all.statements.lock().insert(id, Arc::downgrade(&running));
        *session.running_now.lock() = Arc::downgrade(&running);
        let deadline = session.settings.lock().statement_timeout().map(|timeout| since + timeout);
        Ok(Self { running, deadline, usage: session.usage(), admission: session.admission() })
    }

    /// Does the statement's work within the tenant's limits, until it is cancelled or out of time.
    pub async fn run<T>(
        &self,
        counted: Option<Counted>,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        if let Some(counted) = counted {
            self.usage.add(counted, 1);
        }
        let mut run = pin!(async {
            if let Some(group) = counted.and_then(rate_group) {
                self.admission.statement(&self.running, group).await?;
            }
            caught(work).await
        });
        let stopped = tokio::select! {
            output = &mut run => return output,
            () = self.running.token.cancelled() => canceled(),
            () = sleep_until(self.deadline) => timed_out(),
        };
        if !self.running.applies() {
            return Err(stopped);
        }
        // Half a change would be worse than a late answer.
        self.running.overdue.notify_one();
        run.await.map_err(
            |error| if error.sqlstate == sqlstate::QUERY_CANCELED { stopped } else { error },
        )
    }

    /// Fails once the statement is cancelled or out of time. Work that never waits calls this regularly.
    pub fn check(&self) -> Result<()> {
        if self.running.token.is_cancelled() {
            return Err(canceled());
        }
        if self.deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            Err(timed_out())
        } else {
            Ok(())
        }
    }

    /// Counts what is sent to the client, and waits where the tenant's rate asks for it.
    pub async fn count_output(&self, rows: u64, bytes: u64) -> Result<()> {
        self.usage.add(Counted::RowsOut, rows);
        self.usage.add(Counted::BytesOut, bytes);
        self.admission.take(RateGroup::CoordDataOut, bytes).await
    }

    /// Ends a stream when it is cancelled or out of time; until then its statement runs.
    pub fn guard(self, rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let schema = rows.schema();
        let stream = futures::stream::unfold(Some((rows, self)), |state| async move {
            let (mut rows, this) = state?;
            let next = tokio::select! {
                biased;
                () = this.running.token.cancelled() => Err(canceled()),
                next = caught(next_before(&mut rows, this.deadline)) => next,
            };
            if let Ok(Some(Ok(batch))) = &next
                && let Err(error) =
                    this.count_output(batch.num_rows() as u64, batch_bytes(batch) as u64).await
            {
                return Some((Err(error.into()), None));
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

fn canceled() -> Error {
    Error::new("57014", "canceling statement due to user request")
}

fn timed_out() -> Error {
    Error::new("57014", "canceling statement due to statement timeout")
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
