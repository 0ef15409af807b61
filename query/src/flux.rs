//! Flux, the query language of InfluxDB 2: runs a script in a session, with the privileges and limits of SQL.
//!
//! A script may need rows in its middle, so it has a blocking thread, which waits for its reads and its client.
//!
//! | module | holds |
//! |---|---|
//! | `run` | that thread: waiting, stopping, and sending the answer |
//! | `storage` | reads and writes, by the SQL and the batches of InfluxQL |
//! | `buckets`, `organizations`, `delete` | the other requests of InfluxDB 2's clients |

pub mod buckets;
pub mod delete;
pub mod organizations;
mod run;
mod storage;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use runtime::access::Need;
use runtime::database::quotas::TenantPlaces;
use runtime::database::usage::Counted;
use session::Session;
use tokio::sync::{Semaphore, mpsc};
use values::error::{Error, Result};

use self::run::Run;
pub use flux::{Bucket, Dialect, Duration, External, STACK_BYTES, Script};
pub use influxql::TimeRange;
use statements::supervision::Supervision;

/// The setting whose value `off` leaves all but times, tables and fields to the interpreter.
pub const PUSHDOWN: &str = "flux.pushdown";

const KIND: &str = "FLUX";
/// Scans need threads of the same pool, which has 512. Scripts that held them all would wait for ever.
const SCRIPTS_MAX: usize = 128;
/// A tenant whose clients do not read leaves the other threads to others.
const TENANT_SCRIPTS_MAX: usize = SCRIPTS_MAX / 2;
/// Pieces of an answer that may wait for the client.
const PIECES_AHEAD: usize = 2;

/// The threads on which a node runs scripts.
pub struct ScriptThreads {
    all: Arc<Semaphore>,
    tenants: TenantPlaces,
}

/// Annotated CSV.
pub struct Answer {
    /// Its beginning.
    pub first: Bytes,
    /// What follows, unless the script has ended. An error is its last table. Dropping it stops the script.
    pub rest: Option<BoxStream<'static, Bytes>>,
}

impl Default for ScriptThreads {
    fn default() -> Self {
        let all = Arc::new(Semaphore::new(SCRIPTS_MAX));
        Self { all, tenants: TenantPlaces::new(TENANT_SCRIPTS_MAX) }
    }
}

impl ScriptThreads {
    /// Runs a script until the first piece of its answer is there.
    ///
    /// # Errors
    /// 42601 for a script that is wrong; what its reads and writes say.
    pub fn run<'a>(
        &'a self,
        session: &'a Arc<Session>,
        script: Script,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            session.check(Need::See)?;
            let supervision = Supervision::begin(session, KIND, script.text.clone())?;
            let thread = async {
                let own = self.tenants.of(session.quota_id()).acquire_owned().await;
                let shared = Arc::clone(&self.all).acquire_owned().await;
                Ok([own.map_err(Error::internal)?, shared.map_err(Error::internal)?])
            };
            let thread = supervision.run(Some(Counted::Queries), thread.boxed()).await?;
            let (sender, mut pieces) = mpsc::channel(PIECES_AHEAD);
            let token = Arc::clone(&supervision.running.token);
            let (run, dialect) = (Run::new(session, supervision, sender), script.dialect.clone());
            let ended = session.database().query_threads().spawn_blocking(move || {
                let _until_ended = thread;
                token.enter(|| run.answer(&script))
            });
            let last = ended.map(|ended| ended.map_err(Error::internal)?);
            let Some(first) = pieces.recv().await else {
                return Ok(Answer { first: last.await?, rest: None });
            };
            let last = last.map(move |last| {
                last.unwrap_or_else(|error| dialect.error_table(&error.message).into())
            });
            let rest =
                stream::poll_fn(move |context| pieces.poll_recv(context)).chain(stream::once(last));
            Ok(Answer { first, rest: Some(rest.boxed()) })
        })
    }
}
