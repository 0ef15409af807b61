//! OpenTSDB's lines on a port of their own: `put metric time value tag=value …`. A line that was taken is
//! answered with nothing, one that was not with why, as OpenTSDB does. Whoever reaches the port writes as
//! the user the settings name: the protocol knows no passwords.
//!
//! collectd never reads its answers. So lines never wait for them, and refusals are also logged.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use protocols::opentsdb::add_line;
use protocols::samples::Samples;
use query::{QueryRuntime, Session};
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::ReadHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::sockets::{Admission, Port, accept};

/// The longest line that is waited for.
const LINE_BYTES_MAX: usize = 16 << 10;
/// The most bytes that are read, and the lines among them stored, at once.
const READ_BYTES: usize = 256 << 10;
/// How long a connection may say nothing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// While so many bytes of answers wait for the sender, further ones are dropped.
const UNSENT_BYTES_MAX: usize = 256 << 10;
/// How long the last answers of a connection wait for the sender.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the refusals of one connection are logged.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);
/// How requests of HTTP begin: a page in somebody's browser must not write here.
const HTTP: [&str; 6] = ["GET", "POST", "PUT", "HEAD", "OPTIONS", "DELETE"];

/// Who the port writes as, and where.
#[derive(Clone)]
pub struct TelnetConfig {
    /// The user.
    pub user: String,
    /// The tenant.
    pub tenant: String,
    /// The database.
    pub database: String,
    /// Connections at once.
    pub connections_max: usize,
}

/// The running port.
pub struct TelnetServer(Port);

impl TelnetServer {
    /// Serves senders of `listener` until it is closed.
    pub fn start(listener: TcpListener, database: Arc<QueryRuntime>, config: TelnetConfig) -> Self {
        Self(Port::open(|stop| serve(listener, database, Arc::new(config), stop)))
    }

    /// Takes no more lines, and waits for those that are being stored.
    pub async fn close(self) {
        self.0.close().await;
    }
}

async fn serve(
    listener: TcpListener,
    database: Arc<QueryRuntime>,
    config: Arc<TelnetConfig>,
    stop: CancellationToken,
) {
    let connections = TaskTracker::new();
    let admission = Admission {
        connections_max: config.connections_max,
        wait_max: Duration::ZERO,
        runtime: Some(Arc::clone(&database)),
    };
    accept(listener, admission, &stop, |tcp, peer, slot| {
        // Lines are not acknowledged, so a sender would lose some if it had to give up its slot.
        let busy = slot.mark_busy();
        let (database, config, stop) = (Arc::clone(&database), Arc::clone(&config), stop.clone());
        connections.track_future(async move {
            let _busy = busy;
            if let Err(error) = connection(tcp, peer, &database, &config, stop).await {
                tracing::debug!(%peer, %error, "a connection ended early");
            }
        })
    })
    .await;
    connections.close();
    connections.wait().await;
}

/// Takes the lines of a connection until it ends, or the server does.
async fn connection(
    mut tcp: TcpStream,
    peer: SocketAddr,
    database: &Arc<QueryRuntime>,
    config: &TelnetConfig,
    stop: CancellationToken,
) -> std::io::Result<()> {
    let session = Session::of_request(database, &config.user, &config.tenant).map(Arc::new);
    let session = session.and_then(|session| {
        crate::auth::use_database(&session, &config.database)?;
        Ok(session)
    });
    let session = match session {
        Ok(session) => session,
        Err(error) => {
            tracing::warn!(%peer, error = error.message, "lines of OpenTSDB are refused");
            return tcp.write_all(format!("error: {}\n", error.message).as_bytes()).await;
        }
    };
    let (reader, mut writer) = tcp.split();
    let (mut buffer, mut unsent) = (BytesMut::new(), BytesMut::new());
    let (mut last_read, mut next_warning) = (Instant::now(), Instant::now());
    loop {
        let read = tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            written = writer.write_buf(&mut unsent), if !unsent.is_empty() => {
                // A sender that is gone may have left lines to read.
                if written.is_err() {
                    unsent.clear();
                }
                continue;
            }
            read = timeout_at(last_read + IDLE_TIMEOUT, read_more(&reader, &mut buffer)) => read,
        };
        if !matches!(read, Ok(Ok(bytes)) if bytes > 0) {
            break;
        }
        last_read = Instant::now();
        let whole = memchr::memrchr(b'\n', &buffer).map_or(0, |end| end + 1);
        let mut answer = Box::pin(take(&session, &buffer[..whole])).await;
        buffer = BytesMut::from(&buffer[whole..]);
        // The protocol has no place for them, and the session lives long.
        session.take_notices();
        if buffer.len() > LINE_BYTES_MAX {
            answer.text.push_str("error: the line is too long\n");
            answer.ends = true;
        }
        if last_read >= next_warning
            && let Some(reason) =
                answer.text.lines().rev().find_map(|line| line.strip_prefix("put: "))
        {
            tracing::warn!(%peer, error = format!("{reason:.300}"), "lines of OpenTSDB are refused");
            next_warning = last_read + WARNING_INTERVAL;
        }
        if unsent.len() < UNSENT_BYTES_MAX {
            unsent.extend_from_slice(answer.text.as_bytes());
        }
        if answer.ends {
            break;
        }
    }
    tokio::select! {
        () = stop.cancelled() => Ok(()),
        written = timeout(CLOSE_TIMEOUT, writer.write_all(&unsent)) => written?,
    }
}

/// Appends the next bytes, and returns their number. A sender that waits holds no spare memory.
async fn read_more(reader: &ReadHalf<'_>, buffer: &mut BytesMut) -> std::io::Result<usize> {
    loop {
        reader.readable().await?;
        // `readable` never yields while a sender keeps the socket full.
        tokio::task::coop::consume_budget().await;
        let mut bytes = Vec::with_capacity(READ_BYTES);
        match reader.try_read_buf(&mut bytes) {
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            read => return read.inspect(|_| buffer.extend_from_slice(&bytes)),
        }
    }
}

/// What a sender is told.
struct Answer {
    text: String,
    ends: bool,
}

/// Stores lines that came together.
async fn take(session: &Arc<Session>, lines: &[u8]) -> Answer {
    let (mut samples, mut text, mut ends) = (Samples::default(), String::new(), false);
    for line in lines.split(|byte| *byte == b'\n') {
        let Ok(line) = std::str::from_utf8(line) else {
            text.push_str("put: not UTF-8\n");
            continue;
        };
        let line = line.trim_start_matches('\u{feff}').trim();
        match line.split_ascii_whitespace().next() {
            None => {}
            Some("put") => {
                if let Err(reason) = add_line(&mut samples, line, None) {
                    text.push_str(&format!("put: {reason}: {line}\n"));
                }
            }
            Some("version") => text.push_str(concat!("CnosDB ", env!("CARGO_PKG_VERSION"), "\n")),
            Some("exit" | "quit") => ends = true,
            Some(word) if HTTP.contains(&word) => ends = true,
            Some(other) => text.push_str(&format!("unknown command: {other}\n")),
        }
        if ends {
            break;
        }
    }
    let stored = async {
        session.confirm_write().await?;
        query::write_batches(session, None, &samples.into_batches()).await
    };
    let failed = match stored.await {
        Ok(written) => written.refused.into_iter().next().map(|(_, error)| error),
        Err(error) => Some(error),
    };
    if let Some(error) = failed {
        text.push_str(&format!("put: {}\n", error.message));
    }
    Answer { text, ends }
}
