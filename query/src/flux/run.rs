//! The thread of a script. Whether it computes or waits, it stops at KILL, at its timeout, and without a client.

use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use datafusion::execution::memory_pool::MemoryConsumer;
use flux::{ErrorKind, Meter, Script};
use futures::FutureExt;
use model::sqlstate::{OUT_OF_MEMORY, PROGRAM_LIMIT_EXCEEDED, QUERY_CANCELED, SYNTAX_ERROR};
use session::Session;
use tokio::sync::mpsc;
use values::error::{Error, Result};

use super::storage::Storage;
use statements::supervision::Supervision;

/// How long a client may keep a thread waiting without reading.
const SEND_TIMEOUT: Duration = Duration::from_secs(300);
/// Only the last piece of an answer is shorter.
const PIECE_BYTES_MIN: usize = 256 << 10;

pub(super) struct Run {
    pub session: Arc<Session>,
    supervision: Supervision,
    pieces: mpsc::Sender<Bytes>,
    /// That of the read or write which has failed. Errors of the language have no SQLSTATE.
    sqlstate: OnceLock<&'static str>,
}

impl Run {
    pub(super) fn new(
        session: &Arc<Session>,
        supervision: Supervision,
        pieces: mpsc::Sender<Bytes>,
    ) -> Arc<Self> {
        Arc::new(Self {
            session: Arc::clone(session),
            supervision,
            pieces,
            sqlstate: OnceLock::new(),
        })
    }

    /// Runs a script and sends its answer, but for a short end, which it returns.
    pub(super) fn answer(self: Arc<Self>, script: &Script) -> Result<Bytes> {
        let mut unsent = Vec::new();
        let mut send = |piece: Vec<u8>| {
            let lines = memchr::memchr_iter(b'\n', &piece).count();
            self.wait(self.supervision.count_output(lines as u64, piece.len() as u64))?;
            if unsent.is_empty() {
                unsent = piece;
            } else {
                unsent.extend(piece);
            }
            if unsent.len() < PIECE_BYTES_MIN {
                return Ok(());
            }
            let sent = self.pieces.send_timeout(std::mem::take(&mut unsent).into(), SEND_TIMEOUT);
            self.wait(sent.map(|sent| {
                sent.map_err(|_| Error::new(QUERY_CANCELED, "the client has stopped reading"))
            }))
        };
        let Err(error) = script.run(Rc::new(Storage(Arc::clone(&self))), self.meter(), &mut send)
        else {
            return Ok(unsent.into());
        };
        self.supervision.running.outcome.fail();
        self.supervision.check()?;
        let sqlstate = match error.kind() {
            ErrorKind::Invalid => SYNTAX_ERROR,
            ErrorKind::Limit => PROGRAM_LIMIT_EXCEEDED,
            ErrorKind::Memory => OUT_OF_MEMORY,
            ErrorKind::Interrupted => QUERY_CANCELED,
            ErrorKind::Source => self.sqlstate.get().unwrap_or(&QUERY_CANCELED),
        };
        Err(Error::new(sqlstate, error.to_string()))
    }

    /// Blocks until some work is done, or the script has to stop.
    pub(super) fn wait<T: Send>(
        &self,
        work: impl Future<Output = Result<T>> + Send,
    ) -> flux::Result<T> {
        let work = work.boxed();
        let waiting = async {
            self.supervision.check()?;
            let abandoned = async {
                self.pieces.closed().await;
                self.supervision.running.token.cancel();
                std::future::pending().await
            };
            tokio::select! {
                biased;
                done = self.supervision.run(None, work) => done,
                never = abandoned => never,
            }
        };
        values::shares::give_up_turn();
        self.session
            .database()
            .query_threads()
            .block_on(waiting)
            .map_err(|error| self.failure(error))
    }

    pub(super) fn failure(&self, error: Error) -> flux::Error {
        let hint = error.hint.map(|hint| format!(" ({hint})")).unwrap_or_default();
        // A read that lacks memory is tried again in smaller parts.
        if error.sqlstate == OUT_OF_MEMORY {
            return flux::Error::new(ErrorKind::Memory, error.message + &hint);
        }
        self.sqlstate.get_or_init(|| error.sqlstate);
        flux::Error::new(ErrorKind::Source, error.message + &hint)
    }

    fn meter(self: &Arc<Self>) -> Meter {
        let this = Arc::clone(self);
        let memory = MemoryConsumer::new("Flux").register(&self.session.runtime().memory_pool);
        Meter::new(influxql::Meter::new(move |bytes| {
            if this.pieces.is_closed() || this.supervision.check().is_err() {
                return Err(influxql::Error::Interrupted);
            }
            memory
                .try_resize(bytes)
                .map_err(|error| influxql::Error::Memory(Error::from(error).message))
        }))
    }
}
