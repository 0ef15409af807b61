//! The connection: statements out, rows and errors back.

mod connect;

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::TryStreamExt;
use tokio::sync::mpsc;
use tokio_postgres::{CancelToken, SimpleQueryMessage};

use crate::errors::describe;
use crate::interrupt;
use crate::output::print_error;
use crate::progress::Progress;
use crate::rows::Rows;
use crate::server::{CONNECT_TIMEOUT, Server};
use crate::target::Target;
use crate::tls::Encryption;
use crate::wire::{Negotiated, Status, Wire};

/// How often one looks how far a COPY INTO is.
const WATCH_PAUSE: Duration = Duration::from_millis(300);
/// Rows are read from a file in pieces of so many bytes.
pub(crate) const COPY_BYTES: usize = 256 << 10;

/// An open connection and what it was opened with.
pub(crate) struct Client {
    client: tokio_postgres::Client,
    notices: mpsc::Receiver<String>,
    status: Arc<Status>,
    /// Its first server is the present one.
    pub(crate) target: Target,
    encryption: Encryption,
    pub(crate) dbname: String,
    pub(crate) version: String,
}

/// The whole result of a statement, of any size.
pub(crate) struct Outcome {
    pub(crate) rows: Option<Rows>,
    /// Such as `INSERT 0 1`; empty for an empty statement.
    pub(crate) tag: String,
    /// The rows that it returned or changed.
    pub(crate) count: u64,
}

/// What a statement gave.
pub(crate) enum Answer {
    /// Columns and rows.
    Rows(Vec<String>, Vec<Vec<Option<String>>>),
    /// No rows.
    Done,
}

/// Cancels the statement that a connection runs.
pub(crate) struct Canceller {
    token: CancelToken,
    target: Box<Target>,
    encryption: Encryption,
}

impl Canceller {
    async fn cancel(&self) -> Result<(), String> {
        let opened = self.target.servers[0].connect(&self.target, self.encryption);
        let opened = tokio::time::timeout(CONNECT_TIMEOUT, opened).await;
        let channel =
            opened.map_err(|_| "no answer in time")?.map_err(|error| error.to_string())?;
        let wire = Wire::new(channel, Arc::default(), self.target.demands.clone());
        self.token.cancel_query_raw(wire, Negotiated).await.map_err(|error| error.to_string())
    }
}

impl Client {
    /// Returns who is connected to what.
    pub(crate) fn told(&self) -> String {
        let (Server { host, port, .. }, user, dbname) = (self.server(), self.user(), &self.dbname);
        format!("You are connected to \"{dbname}\" as \"{user}\" on {host}, port {port}.")
    }

    pub(crate) fn user(&self) -> &str {
        self.target.user()
    }

    pub(crate) fn server(&self) -> &Server {
        &self.target.servers[0]
    }

    pub(crate) fn canceller(&self) -> Canceller {
        Canceller {
            token: self.client.cancel_token(),
            target: Box::new(self.target.clone()),
            encryption: self.encryption,
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Returns whether a transaction was open when the server was last ready for a statement.
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.status.in_transaction.load(Ordering::Relaxed)
    }

    /// Returns whether the connection still works.
    pub(crate) async fn answers(&self) -> bool {
        let answer = self.client.simple_query("").await;
        answer
            .err()
            .is_none_or(|error| error.as_db_error().is_some_and(|db| db.severity() == "ERROR"))
    }

    /// Returns what the server said besides.
    pub(crate) fn notices(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.notices.try_recv().ok()).collect()
    }

    /// Sends statements as one request, and adds the outcome of each that succeeds.
    pub(crate) async fn run_all(
        &self,
        statements: &str,
        outcomes: &mut Vec<Outcome>,
    ) -> Result<(), String> {
        self.status.tags().clear();
        let failed = |error| describe(&error, Some(statements));
        let messages = self.client.simple_query_raw(statements).await.map_err(failed)?;
        let (mut messages, mut rows) = (std::pin::pin!(messages), None);
        while let Some(message) = messages.try_next().await.map_err(failed)? {
            match (message, &mut rows) {
                (SimpleQueryMessage::RowDescription(described), _) => {
                    rows = Some(Rows::new(
                        described.iter().map(|column| column.name().to_owned()).collect(),
                    ));
                }
                (SimpleQueryMessage::Row(row), Some(rows)) => {
                    let cells = (0..row.len()).map(|at| row.try_get(at));
                    rows.push(cells).map_err(|_| "a value is not UTF-8: RESET client_encoding")?;
                }
                (SimpleQueryMessage::CommandComplete(count), _) => {
                    outcomes.push(Outcome { rows: rows.take(), tag: self.take_tag(), count });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns the next tag of the last request.
    fn take_tag(&self) -> String {
        self.status.tags().pop_front().unwrap_or_default()
    }

    /// Runs one statement whose rows fit into memory.
    pub(crate) async fn run(&self, statement: &str) -> Result<Answer, String> {
        let mut outcomes = Vec::new();
        self.run_all(statement, &mut outcomes).await?;
        Ok(match outcomes.into_iter().rev().find_map(|outcome| outcome.rows) {
            Some(rows) => Answer::Rows(
                rows.columns.clone(),
                rows.to_vec().map_err(|error| error.to_string())?,
            ),
            None => Answer::Done,
        })
    }

    /// Runs a query, and returns its rows.
    pub(crate) async fn rows(&self, query: &str) -> Result<Vec<Vec<Option<String>>>, String> {
        Ok(match self.run(query).await? {
            Answer::Rows(_, rows) => rows,
            Answer::Done => Vec::new(),
        })
    }

    /// Runs a COPY INTO, and shows how far it is.
    pub(crate) async fn run_copy(
        &self,
        statement: &str,
        outcomes: &mut Vec<Outcome>,
    ) -> Result<(), String> {
        let mut progress = Progress::new(None);
        if !progress.is_seen() {
            return self.run_all(statement, outcomes).await;
        }
        // Who cannot be watched is run all the same.
        let Ok(watcher) = self.reconnect(&self.dbname).await else {
            return self.run_all(statement, outcomes).await;
        };
        let mut run = std::pin::pin!(self.run_all(statement, outcomes));
        let done = loop {
            tokio::select! {
                done = &mut run => break done,
                () = tokio::time::sleep(WATCH_PAUSE) => {
                    let seen = tokio::time::timeout(WATCH_PAUSE, watcher.copied()).await;
                    if let Ok(Some((bytes, total))) = seen {
                        progress.of(total);
                        progress.moved(bytes);
                    }
                }
            }
        };
        progress.end();
        done
    }

    /// Returns the bytes that the user's newest copy has moved, and those there are.
    async fn copied(&self) -> Option<(u64, u64)> {
        let query = "SELECT bytes_processed, bytes_total FROM pg_stat_progress_copy \
                     WHERE type = 'FILE' ORDER BY pid DESC LIMIT 1";
        let Ok(Answer::Rows(_, rows)) = self.run(query).await else { return None };
        let number = |at: usize| rows.first()?.get(at)?.as_ref()?.parse().ok();
        Some((number(0)?, number(1)?))
    }

    /// Sends a file's bytes to a COPY FROM STDIN.
    pub(crate) async fn copy_in(&self, statement: &str, path: &str) -> Result<u64, String> {
        use futures::SinkExt;
        use tokio::io::AsyncReadExt;
        let file = tokio::fs::File::open(path).await.map_err(|error| format!("{path}: {error}"))?;
        let total = file.metadata().await.ok().map(|metadata| metadata.len());
        let mut progress = Progress::new(total);
        let mut moved = 0;
        let mut file = tokio::io::BufReader::new(file);
        let sink = self.client.copy_in::<_, bytes::Bytes>(statement).await;
        let sink = sink.map_err(|error| describe(&error, Some(statement)))?;
        let mut sink = std::pin::pin!(sink);
        loop {
            let mut piece = vec![0; COPY_BYTES];
            let read = file.read(&mut piece).await.map_err(|error| format!("{path}: {error}"))?;
            if read == 0 {
                break;
            }
            piece.truncate(read);
            moved += read as u64;
            progress.moved(moved);
            // A refused row closes the sink: the reason comes with `finish`.
            if sink.send(piece.into()).await.is_err() {
                break;
            }
        }
        progress.end();
        sink.as_mut().finish().await.map_err(|error| describe(&error, None))
    }

    /// Sends pieces of text to a COPY FROM STDIN; returns the rows.
    pub(crate) async fn copy_pieces(
        &self,
        statement: &str,
        pieces: impl Iterator<Item = Result<bytes::Bytes, String>>,
    ) -> Result<u64, String> {
        use futures::SinkExt;
        let sink = self.client.copy_in::<_, bytes::Bytes>(statement).await;
        let sink = sink.map_err(|error| describe(&error, Some(statement)))?;
        let mut sink = std::pin::pin!(sink);
        for piece in pieces {
            // A refused row closes the sink: the reason comes with `finish`.
            if sink.send(piece?).await.is_err() {
                break;
            }
        }
        sink.as_mut().finish().await.map_err(|error| describe(&error, None))
    }

    /// Writes the bytes of a COPY TO STDOUT, and returns their number. `open` is called once the
    /// server has taken the statement.
    pub(crate) async fn copy_out<W: Write>(
        &self,
        statement: &str,
        open: impl FnOnce() -> Result<W, String>,
        shows_progress: bool,
    ) -> Result<u64, String> {
        let stream = self.client.copy_out(statement).await;
        let mut stream = std::pin::pin!(stream.map_err(|error| describe(&error, Some(statement)))?);
        let mut out = std::io::BufWriter::with_capacity(COPY_BYTES, open()?);
        let (mut bytes, mut progress) = (0, Progress::new(None));
        while let Some(piece) = stream.try_next().await.map_err(|error| describe(&error, None))? {
            bytes += piece.len() as u64;
            if shows_progress {
                progress.moved(bytes);
            }
            out.write_all(&piece).map_err(|error| error.to_string())?;
        }
        progress.end();
        out.flush().map_err(|error| error.to_string())?;
        Ok(bytes)
    }

    /// Returns the tag of a COPY TO STDOUT, whose stream ends before that has come.
    pub(crate) async fn tag_of_copy(&self) -> String {
        self.answers().await;
        self.take_tag()
    }
}

/// Ends a running statement when Ctrl-C is pressed.
pub(crate) async fn until_interrupted<T>(canceller: Canceller, work: impl Future<Output = T>) -> T {
    interrupt::listen();
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return done,
            pressed = tokio::signal::ctrl_c() => {
                if pressed.is_ok()
                    && let Err(error) = canceller.cancel().await
                {
                    print_error(format_args!("cancel: {error}"));
                }
            }
        }
    }
}
