//! One connection: TLS, startup, then messages until the client leaves or misbehaves.
//!
//! The loop is ours and not pgwire's, which goes on reading after a failed login.
//! Invariant: an error before the session exists is FATAL and ends the connection.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::SinkExt;
use model::sqlstate::{ADMIN_SHUTDOWN, CANNOT_CONNECT_NOW, INVALID_AUTHORIZATION_SPECIFICATION};
use parking_lot::Mutex;
use pgwire::api::auth::{
    ServerParameterProvider, finish_authentication, save_startup_parameters_to_metadata,
};
use pgwire::api::{ClientInfo, PgWireConnectionState as State, PidSecretKeyGenerator};
use pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use pgwire::messages::cancel::CancelRequest;
use pgwire::messages::response::{NoticeResponse, NotificationResponse, TransactionStatus};
use pgwire::messages::startup::{
    Authentication, NegotiateProtocolVersion, ParameterStatus, PasswordMessageFamily, Startup,
};
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage, ProtocolVersion};
use pgwire::tokio::TlsAcceptor;
use pgwire::tokio::server::{MaybeTls, PgWireMessageServerCodec, process_error};
use query::{
    CertifiedName, CopyIn, Encoding, Error, LoginMethod, LoginScope, Notice, Notification, Session,
    TOKEN_BYTES_MAX, Verifier,
};
use tokio::sync::Mutex as AsyncMutex;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout_at};
use tokio_util::codec::{Framed, FramedParts};
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::auth::{BINDING_MECHANISM, Challenge, MECHANISM, mock_verifier};
use crate::certificate::Certificate;
use crate::dispatch::dispatch;
use crate::extended::WireStatement;
use crate::inbox::{Inbox, Incoming};
use crate::outlet::Outlet;
use crate::plaintext::Plaintext;
use crate::server::Shared;
use crate::simple::transaction_status;
use crate::transport::Stream;

/// How long a client has to prove who it is.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client that does not read can delay the end of its connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest message before the login, and after it.
pub(crate) const STARTUP_BYTES_MAX: usize = 8 << 10;
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Rows are gathered to so many bytes before they are sent.
const SEND_BYTES: usize = 64 << 10;
/// How often a client that waits for its answer is looked after.
const GONE_ROUND: Duration = Duration::from_secs(1);

pub(crate) type Socket = Framed<Outlet, PgWireMessageServerCodec<WireStatement>>;

/// The state of one connection, and all its handlers.
pub(crate) struct Connection {
    pub(crate) shared: Arc<Shared>,
    peer: SocketAddr,
    /// The server's certificate when the client connected.
    certificate: Option<Arc<Certificate>>,
    /// The name in the client's certificate.
    certified: OnceLock<CertifiedName>,
    login: Mutex<Login>,
    session: OnceLock<Arc<Session>>,
    /// Set if the client has connected with `replication=database`.
    pub(crate) replication: OnceLock<AsyncMutex<query::Replication>>,
    /// Rows on their way in.
    pub(crate) copy: AsyncMutex<Option<Box<CopyIn>>>,
    /// The named statements in pgwire's store.
    pub(crate) statement_names: Mutex<HashSet<String>>,
    /// The memory of the named portals in that store.
    pub(crate) portal_memory: Mutex<HashMap<String, query::Lease>>,
    /// What a cancel request must name, while the session lives.
    key: OnceLock<(i32, Vec<u8>)>,
    permit: OnceLock<(crate::places::Place, TaskTrackerToken)>,
}

enum Login {
    Start,
    Token(Params),
    First(Params),
    Final(Params, Box<Challenge>),
    Done,
}

type Params = HashMap<String, String>;

pub(crate) fn user_error(error: Error, severity: &str) -> PgWireError {
    let message = error.message.replace('\0', "");
    let mut info = ErrorInfo::new(severity.to_owned(), error.sqlstate.to_owned(), message);
    info.severity_nonlocalized = Some(severity.to_owned());
    info.hint = error.hint;
    if let Some(details) = error.details {
        info.detail = details.text.map(|text| text.replace('\0', ""));
        info.routine = details.routine.map(str::to_owned);
        (info.table, info.column, info.constraint) =
            (details.table, details.column, details.constraint);
    }
    info.position = error.position.map(|position| position.to_string());
    PgWireError::UserError(Box::new(info))
}

/// Gives an error of a statement its form on the wire.
pub(crate) fn wire_error(error: impl Into<Error>) -> PgWireError {
    user_error(error.into(), "ERROR")
}

pub(crate) fn fatal(sqlstate: &'static str, message: impl Into<String>) -> PgWireError {
    user_error(Error::new(sqlstate, message), "FATAL")
}

impl Connection {
    pub(crate) fn new(shared: Arc<Shared>, peer: SocketAddr) -> Self {
        Self {
            certificate: shared.certificates.as_ref().map(|newest| Arc::clone(&newest.borrow())),
            shared,
            peer,
            certified: OnceLock::new(),
            login: Mutex::new(Login::Start),
            session: OnceLock::new(),
            replication: OnceLock::new(),
            copy: AsyncMutex::new(None),
            statement_names: Mutex::default(),
            key: OnceLock::new(),
            portal_memory: Mutex::default(),
            permit: OnceLock::new(),
        }
    }

    /// Returns the session of a client that has logged in.
    pub(crate) fn session(&self) -> PgWireResult<&Arc<Session>> {
        self.session.get().ok_or_else(|| fatal("08P01", "a login must come first"))
    }

    /// Does [`wire_error`], and adds the schema of the table that the error names.
    pub(crate) fn statement_error(&self, error: Error) -> PgWireError {
        let schema = error.details.as_ref().and_then(|details| {
            let (table, catalog) = (details.table_id?, self.session.get()?.catalog());
            if table.is_temporary() {
                return Some(query::TEMPORARY_SCHEMA.to_owned());
            }
            Some(catalog.database_by_id(catalog.table_by_id(table)?.database)?.name.clone())
        });
        let mut info = ErrorInfo::from(wire_error(error));
        info.schema = schema;
        PgWireError::UserError(Box::new(info))
    }

    /// Rolls back what the client left uncommitted.
    pub(crate) async fn close(&self) {
        if let Some(replication) = self.replication.get() {
            replication.lock().await.close().await;
        }
        if let Some(session) = self.session.get() {
            session.close().await;
        }
    }

    fn verifier(&self, user: &str) -> (Verifier, bool) {
        match self.shared.database.verifier(user) {
            Some(Some(verifier)) => (verifier, true),
            Some(None) | None => (mock_verifier(&self.shared.mock_secret, user), false),
        }
    }

    /// Returns whether the user may enter without a password: only from this machine.
    fn is_trusted(&self, user: &str) -> bool {
        self.peer.ip().is_loopback() && self.shared.database.is_trusted_locally(user)
    }

    /// Returns what a login can be bound to.
    fn end_point(&self, client: &Socket) -> Option<&[u8]> {
        self.certificate.as_ref()?.end_point().filter(|_| client.is_secure())
    }

    /// Refuses a client whatever user it names.
    fn check_admission(&self, client: &Socket) -> PgWireResult<()> {
        if self.shared.drain.is_cancelled() {
            return Err(fatal(CANNOT_CONNECT_NOW, "the database system is shutting down"));
        }
        if !client.is_secure() && !self.shared.plaintext.allows(self.peer.ip()) {
            let message = match self.shared.plaintext {
                Plaintext::Refused => "this server requires TLS (security.require_tls)",
                _ => "this server requires TLS from other machines (security.allow_plaintext)",
            };
            let error = Error::new(INVALID_AUTHORIZATION_SPECIFICATION, message);
            return Err(user_error(error.hint("connect with sslmode=verify-full"), "FATAL"));
        }
        Ok(())
    }

    /// Opens the session and applies what the client asked for when it connected.
    fn open_session(&self, params: &Params) -> PgWireResult<()> {
        let user = params.get("user").map(String::as_str).unwrap_or_default();
        let name = params.get("database").map_or(user, String::as_str);
        // As in PostgreSQL, a parameter of its own overrides the same setting in `options`.
        let mut settings = params.get("options").map_or(Ok(Vec::new()), |text| options(text))?;
        for (name, value) in params {
            match name.as_str() {
                "user" | "database" | "replication" | "options" => {}
                name if name.starts_with("_pq_.") => {}
                _ => settings.push((name.clone(), value.clone())),
            }
        }
        let chosen = settings.iter().position(|(name, _)| name == "tenant");
        let tenant = chosen.map(|at| settings.remove(at).1);
        let session = Session::connect(&self.shared.database, user, name, tenant.as_deref());
        let session = session.map_err(|error| user_error(error, "FATAL"))?;
        let permit =
            self.shared.places.take(&session).map_err(|error| user_error(error, "FATAL"))?;
        for (name, value) in settings {
            session.set_initial(&name, &value).map_err(|error| user_error(error, "FATAL"))?;
        }
        drop(session.take_reports());
        let permit = (permit, self.shared.open_sessions.token());
        let first = self.session.set(Arc::new(session)).is_ok() && self.permit.set(permit).is_ok();
        if first { Ok(()) } else { Err(fatal("08P01", "a second login")) }
    }

    async fn enter(&self, client: &mut Socket, params: &Params) -> PgWireResult<()> {
        self.open_session(params)?;
        let session = self.session()?;
        session.confirm_login().await.map_err(|error| user_error(error, "FATAL"))?;
        if params.get("replication").is_some_and(|kind| kind == "database") {
            let replication = query::Replication::new(Arc::clone(session));
            let replication = replication.map_err(|error| user_error(error, "FATAL"))?;
            self.replication.get_or_init(|| AsyncMutex::new(replication));
        }
        let (_, secret) = self.shared.pids.generate(client);
        let pid = session.register().map_err(|error| user_error(error, "FATAL"))?;
        client.set_pid_and_secret_key(pid, secret.clone());
        let key = (pid, secret.to_bytes().to_vec());
        self.shared.cancels.lock().insert(key.clone(), session.cancel_handle());
        if self.key.set(key).is_err() {
            return Err(fatal("08P01", "a second login"));
        }
        finish_authentication(client, &Reported(session.reported_settings())).await
    }

    /// Asks for the proof that the user's login method needs, or lets the client in.
    async fn begin_login(&self, client: &mut Socket, params: Params) -> PgWireResult<()> {
        let (database, from) = (&self.shared.database, self.peer.ip());
        let user = params.get("user").cloned().unwrap_or_default();
        let refused = |error| user_error(error, "FATAL");
        // If it cannot be confirmed, `enter` decides.
        database.meta().confirm().await;
        let (next, request) = match database.login_method(&user) {
            LoginMethod::Password if self.is_trusted(&user) => {
                database.note_login(&user, from, true);
                return self.enter(client, &params).await;
            }
            LoginMethod::Password => {
                database.check_login(&user, from).map_err(refused)?;
                let bound = self.end_point(client).map(|_| BINDING_MECHANISM.to_owned());
                let offered = bound.into_iter().chain([MECHANISM.to_owned()]);
                (Login::First(params), Authentication::SASL(offered.collect()))
            }
            LoginMethod::Token if client.is_secure() => {
                (Login::Token(params), Authentication::CleartextPassword)
            }
            LoginMethod::Token => {
                let message = format!("user \"{user}\" logs in with a token, which needs TLS");
                let error = Error::new(INVALID_AUTHORIZATION_SPECIFICATION, message);
                return Err(refused(error.hint("connect with sslmode=verify-full")));
            }
            LoginMethod::Certificate => {
                let (name, scope) = (self.certified.get(), LoginScope::Session(from));
                database.log_in_by_certificate(&user, name, scope).map_err(refused)?;
                return self.enter(client, &params).await;
            }
        };
        client.set_state(State::AuthenticationInProgress);
        *self.login.lock() = next;
        Ok(client.send(PgWireBackendMessage::Authentication(request)).await?)
    }

    /// Returns the limit for the next message of the login.
    fn login_bytes_max(&self) -> usize {
        let awaits_token = matches!(*self.login.lock(), Login::Token(_));
        STARTUP_BYTES_MAX + if awaits_token { TOKEN_BYTES_MAX } else { 0 }
    }

    /// Starts TLS if the client asks for it, and notes its certificate.
    async fn open(&self, stream: Stream) -> std::io::Result<Option<Socket>> {
        let tls = self.certificate.as_ref().map(|certificate| certificate.acceptor());
        let socket = open_socket(stream, tls).await?;
        if let Some(name) = socket.as_ref().and_then(|socket| socket.get_ref().certified_name()) {
            self.certified.get_or_init(|| name);
        }
        Ok(socket)
    }

    pub(crate) async fn login(
        &self,
        client: &mut Socket,
        message: PgWireFrontendMessage,
    ) -> PgWireResult<()> {
        // After any error the state stays `Done`, in which nothing works.
        let login = std::mem::replace(&mut *self.login.lock(), Login::Done);
        match (login, message) {
            (Login::Start, PgWireFrontendMessage::Startup(startup)) => {
                self.check_admission(client)?;
                let params = startup_params(client, &startup).await?;
                self.begin_login(client, params).await
            }
            (
                Login::Token(params),
                PgWireFrontendMessage::PasswordMessageFamily(PasswordMessageFamily::Raw(bytes)),
            ) => {
                let token = String::from_utf8_lossy(bytes.strip_suffix(&[0]).unwrap_or(&bytes));
                let (user, scope) =
                    (params.get("user").map(String::as_str), LoginScope::Session(self.peer.ip()));
                let checked = self.shared.database.log_in_by_token(token.trim(), user, scope).await;
                checked.map_err(|error| user_error(error, "FATAL"))?;
                self.enter(client, &params).await
            }
            (
                Login::First(params),
                PgWireFrontendMessage::PasswordMessageFamily(PasswordMessageFamily::Raw(bytes)),
            ) => {
                let user = params.get("user").map(String::as_str).unwrap_or_default();
                let (verifier, is_known) = self.verifier(user);
                let begun = Challenge::begin(&bytes, verifier, is_known, self.end_point(client));
                let (challenge, answer) = begun.map_err(|error| user_error(error, "FATAL"))?;
                *self.login.lock() = Login::Final(params, Box::new(challenge));
                let answer = Authentication::SASLContinue(answer.into());
                client.send(PgWireBackendMessage::Authentication(answer)).await?;
                Ok(())
            }
            (
                Login::Final(params, challenge),
                PgWireFrontendMessage::PasswordMessageFamily(PasswordMessageFamily::Raw(bytes)),
            ) => {
                let user = params.get("user").map(String::as_str).unwrap_or_default();
                let finished =
                    challenge.finish(&bytes).map_err(|error| user_error(error, "FATAL"))?;
                self.shared.database.note_login(user, self.peer.ip(), finished.is_some());
                let Some(answer) = finished else {
                    tracing::warn!(user, peer = %self.peer, "login refused");
                    let message = format!("password authentication failed for user \"{user}\"");
                    return Err(fatal("28P01", message));
                };
                let answer = Authentication::SASLFinal(answer.into());
                client.feed(PgWireBackendMessage::Authentication(answer)).await?;
                self.enter(client, &params).await
            }
            _ => Err(fatal("08P01", "unexpected message during authentication")),
        }
    }

    /// Cancels the statement of the session that has the key. A wrong key gets no answer.
    pub(crate) fn cancel(&self, request: &CancelRequest) {
        let key = (request.pid, request.secret_key.to_bytes().to_vec());
        if let Some(handle) = self.shared.cancels.lock().get(&key) {
            handle.cancel();
        }
    }

    /// Sends what the session wants to be said.
    pub(crate) async fn send_asides(&self, client: &mut Socket) -> PgWireResult<()> {
        let session = self.session()?;
        for Notice { severity, sqlstate, message } in session.take_notices() {
            let mut info = ErrorInfo::new(severity.to_owned(), sqlstate.to_owned(), message);
            info.severity_nonlocalized = Some(severity.to_owned());
            let notice = NoticeResponse::from(info);
            client.feed(PgWireBackendMessage::NoticeResponse(notice)).await?;
        }
        for (name, value) in session.take_reports() {
            let status = ParameterStatus::new(name, value);
            client.feed(PgWireBackendMessage::ParameterStatus(status)).await?;
        }
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(key) = self.key.get() {
            self.shared.cancels.lock().remove(key);
        }
        if let Some(session) = self.session.get() {
            session.cancel_handle().cancel();
        }
    }
}

struct Reported(Vec<(String, String)>);

impl ServerParameterProvider for Reported {
    fn server_parameters<C: ClientInfo>(&self, _client: &C) -> Option<HashMap<String, String>> {
        Some(self.0.iter().cloned().collect())
    }
}

/// Agrees on a version of the protocol, and tells the client which of its options for the protocol are unknown.
async fn negotiate(client: &mut Socket, startup: &Startup) -> PgWireResult<()> {
    let (major, minor) = (startup.protocol_number_major, startup.protocol_number_minor);
    let known = ProtocolVersion::from_version_number(major, minor);
    let unknown = startup.parameters.keys().filter(|name| name.starts_with("_pq_."));
    let unknown: Vec<String> = unknown.cloned().collect();
    let version = known.unwrap_or_default();
    client.set_protocol_version(version);
    if known.is_none() || !unknown.is_empty() {
        let answer = NegotiateProtocolVersion::new(version.into(), unknown);
        client.feed(PgWireBackendMessage::NegotiateProtocolVersion(answer)).await?;
    }
    Ok(())
}

async fn startup_params(client: &mut Socket, startup: &Startup) -> PgWireResult<Params> {
    negotiate(client, startup).await?;
    save_startup_parameters_to_metadata(client, startup);
    let params: Params =
        startup.parameters.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
    if params.get("user").is_none_or(String::is_empty) {
        return Err(fatal("28000", "no PostgreSQL user name specified in startup packet"));
    }
    let replication = params.get("replication").map(String::as_str);
    if !matches!(replication, None | Some("database" | "false" | "off" | "no" | "0")) {
        return Err(fatal("0A000", "physical replication is not supported"));
    }
    Ok(params)
}

/// Splits `options` at blanks. A backslash makes the next character part of the word.
fn split_words(text: &str) -> Vec<String> {
    let (mut words, mut chars) = (vec![String::new()], text.chars());
    while let Some(char) = chars.next() {
        match (char, words.last_mut()) {
            ('\\', Some(word)) => word.extend(chars.next()),
            (char, Some(word)) if !char.is_ascii_whitespace() => word.push(char),
            _ => words.push(String::new()),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

/// Reads `-c name=value`, `-cname=value` and `--name=value`.
fn options(text: &str) -> PgWireResult<Vec<(String, String)>> {
    let mut found = Vec::new();
    let words = split_words(text);
    let mut words = words.iter().map(String::as_str);
    while let Some(word) = words.next() {
        let setting = match word.strip_prefix("--") {
            Some(setting) => Some(setting),
            None => match word.strip_prefix("-c") {
                Some("") => words.next(),
                other => other,
            },
        };
        let pair = setting.and_then(|setting| setting.split_once('='));
        let Some((name, value)) = pair else {
            return Err(fatal("42601", format!("invalid command-line argument: {word}")));
        };
        found.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(found)
}

pub(crate) async fn close_fatally(socket: &mut Socket, error: PgWireError) {
    let mut info: ErrorInfo = error.into();
    info.severity = "FATAL".to_owned();
    info.severity_nonlocalized = Some("FATAL".to_owned());
    let message = PgWireBackendMessage::ErrorResponse(info.into());
    let close = async {
        socket.send(message).await?;
        socket.close().await
    };
    let closed = timeout_at(Instant::now() + CLOSE_TIMEOUT, close).await;
    if let Err(error) = closed.unwrap_or_else(|late| Err(late.into())) {
        tracing::debug!(%error, "the client is gone");
    }
}

/// Ends when the client has gone away.
async fn gone(watch: &socket2::Socket, connection: &Connection) {
    loop {
        // Looking at once would cost each write a timer that fires, and a system call.
        tokio::time::sleep(GONE_ROUND).await;
        // A commit keeps its advisory locks until it is done.
        if connection.session.get().is_some_and(|session| session.applies()) {
            continue;
        }
        match watch.peek(&mut [std::mem::MaybeUninit::uninit()]) {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Err(_) => return,
        }
    }
}

async fn until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

impl Connection {
    /// Waits for the next message of a client that has logged in, and tells it meanwhile what it listens for. Nothing
    /// comes once the connection has been closed.
    async fn next_message(
        &self,
        socket: &mut Socket,
        inbox: &mut Inbox,
        is_ready: bool,
    ) -> PgWireResult<Option<PgWireResult<Incoming>>> {
        let session = self.session()?;
        let encoding = session.client_encoding();
        socket.get_mut().set_encoding(encoding);
        self.check_not_terminated()?;
        // The messages of a request mostly arrive together, and nothing has to be waited for between them.
        if !self.shared.stop.is_cancelled()
            && !is_ready
            && let Some(incoming) = inbox.next_buffered(socket, encoding)
        {
            return Ok(Some(incoming));
        }
        let (limit, late) = session.idle_timeout().filter(|_| is_ready).unzip();
        let deadline = limit.map(|limit| Instant::now() + limit);
        let listens = is_ready && socket.transaction_status() == TransactionStatus::Idle;
        let is_idle = listens && session.transaction_state() == query::TransactionState::Idle;
        let shut_down =
            || fatal(ADMIN_SHUTDOWN, "terminating connection due to administrator command");
        loop {
            self.check_not_terminated()?;
            tokio::select! {
                () = session.terminated() => {}
                incoming = inbox.next(socket, MESSAGE_BYTES_MAX, encoding) => return Ok(incoming),
                () = self.shared.stop.cancelled() => return Err(shut_down()),
                () = self.shared.drain.cancelled(), if is_idle => return Err(shut_down()),
                () = session.notified(), if listens => {
                    let send = async {
                        self.send_notifications(socket).await?;
                        PgWireResult::Ok(socket.flush().await?)
                    };
                    tokio::select! {
                        sent = send => sent?,
                        () = session.terminated() => {}
                    }
                }
                error = session.until_idle_too_long() => return Err(user_error(error, "FATAL")),
                () = until(deadline) => {
                    return late.map_or(Ok(None), |late| Err(user_error(late, "FATAL")));
                }
            }
        }
    }

    /// Sends what other sessions told this one, unless a block of statements is open.
    pub(crate) async fn send_notifications(&self, client: &mut Socket) -> PgWireResult<()> {
        if client.transaction_status() != TransactionStatus::Idle {
            self.session()?.flush_released_locks().await;
            return Ok(());
        }
        for Notification { pid, channel, payload } in self.session()?.take_notifications() {
            let told = NotificationResponse::new(pid, channel, payload);
            client.feed(PgWireBackendMessage::NotificationResponse(told)).await?;
        }
        self.session()?.flush_released_locks().await;
        Ok(())
    }

    fn check_not_terminated(&self) -> PgWireResult<()> {
        let checked = self.session.get().map_or(Ok(()), |session| session.check_not_terminated());
        checked.map_err(|error| user_error(error, "FATAL"))
    }

    /// Fails when the session is terminated, unless it is changing rows: then it ends after that statement.
    async fn interrupted(&self) -> PgWireResult<()> {
        if let Some(session) = self.session.get() {
            session.terminated().await;
            if !session.applies() {
                return self.check_not_terminated();
            }
        }
        std::future::pending().await
    }

    /// Starts the transaction of a pipeline at its first Execute. A statement that Sync follows commits by itself.
    async fn begin_pipeline(
        &self,
        message: &PgWireFrontendMessage,
        inbox: &mut Inbox,
        socket: &mut Socket,
    ) {
        if matches!(message, PgWireFrontendMessage::Execute(_))
            && let Some(session) = self.session.get()
            && session.transaction_state() == query::TransactionState::Idle
            && !inbox.is_sync_next(socket).await
        {
            session.begin_implicit();
        }
    }

    /// Tells a client of an error. Returns whether the connection goes on.
    async fn fail(
        &self,
        socket: &mut Socket,
        error: PgWireError,
        is_extended: bool,
    ) -> std::io::Result<bool> {
        let info: ErrorInfo = self.check_not_terminated().err().unwrap_or(error).into();
        let is_fatal = info.is_fatal();
        let error = PgWireError::UserError(Box::new(info));
        if is_fatal {
            close_fatally(socket, error).await;
            return Ok(false);
        }
        drop(self.copy.lock().await.take());
        if let Some(session) = self.session.get() {
            session.fail_transaction().await;
            socket.set_transaction_status(transaction_status(session));
            self.send_asides(socket).await.map_err(std::io::Error::other)?;
        }
        if !is_extended {
            // What lasts until a block ends is over, as after Sync.
            self.send_notifications(socket).await.map_err(std::io::Error::other)?;
        }
        process_error(socket, error, is_extended).await?;
        Ok(true)
    }
}

/// Puts what recodes texts between a socket and its messages.
fn with_outlet(socket: Framed<MaybeTls, PgWireMessageServerCodec<WireStatement>>) -> Socket {
    let old = socket.into_parts();
    let mut parts = FramedParts::new(Outlet::new(old.io), old.codec);
    (parts.read_buf, parts.write_buf) = (old.read_buf, old.write_buf);
    let mut socket = Framed::from_parts(parts);
    socket.set_backpressure_boundary(SEND_BYTES);
    socket
}

/// Starts TLS if the client asks for it. Returns `None` if the connection must end.
pub(crate) async fn open_socket(
    stream: Stream,
    tls: Option<TlsAcceptor>,
) -> std::io::Result<Option<Socket>> {
    let Some(socket) = stream.negotiate::<WireStatement>(tls).await? else { return Ok(None) };
    // Bytes from before the handshake may be anybody's.
    let is_tampered = socket.is_secure() && !socket.read_buffer().is_empty();
    Ok((!is_tampered).then(|| with_outlet(socket)))
}

/// Serves one client.
///
/// # Errors
/// What the socket says.
pub(crate) async fn serve(stream: Stream, connection: Arc<Connection>) -> std::io::Result<()> {
    let watch = socket2::Socket::from(stream.as_fd().try_clone_to_owned()?);
    let deadline = Instant::now() + STARTUP_TIMEOUT;
    let Ok(opened) = timeout_at(deadline, connection.open(stream)).await else { return Ok(()) };
    let Some(mut socket) = opened? else { return Ok(()) };
    let mut inbox = Inbox::new(&mut socket);
    // Whether the client was told that it may ask, and has not begun to.
    let mut is_ready = false;
    loop {
        let in_startup =
            matches!(socket.state(), State::AwaitingStartup | State::AuthenticationInProgress);
        let incoming = if in_startup {
            let next = inbox.next(&mut socket, connection.login_bytes_max(), Encoding::Utf8);
            let Ok(incoming) = timeout_at(deadline, next).await else { return Ok(()) };
            incoming
        } else {
            let next = connection.next_message(&mut socket, &mut inbox, is_ready).await;
            next.unwrap_or_else(|error| Some(Err(error)))
        };
        let message = match incoming {
            None | Some(Ok(Incoming::Message(PgWireFrontendMessage::Terminate(_)))) => {
                return Ok(());
            }
            Some(Err(error)) => {
                close_fatally(&mut socket, error).await;
                return Ok(());
            }
            Some(Ok(Incoming::Unreadable(error, is_extended))) => {
                connection.fail(&mut socket, wire_error(error), is_extended).await?;
                is_ready = !is_extended;
                continue;
            }
            Some(Ok(Incoming::Message(message))) => message,
        };
        let is_cancel = matches!(message, PgWireFrontendMessage::CancelRequest(_));
        let is_extended = match socket.state() {
            State::CopyInProgress(extended) => *extended,
            _ => message.is_extended_query(),
        };
        let is_last = in_startup || ends_request(&message, is_extended);
        connection.begin_pipeline(&message, &mut inbox, &mut socket).await;

        let processed = tokio::select! {
            biased;
            processed = dispatch(&connection, message, &mut socket, &mut inbox) => processed,
            interrupted = connection.interrupted() => interrupted,
            // A busy statement yields only when the task has no budget left for a timer.
            () = unconstrained(gone(&watch, &connection)) => return Ok(()),
        };
        is_ready = is_last && matches!(socket.state(), State::ReadyForQuery);
        if let Err(error) = processed {
            if in_startup {
                close_fatally(&mut socket, error).await;
                return Ok(());
            }
            if !connection.fail(&mut socket, error, is_extended).await? {
                return Ok(());
            }
            is_ready = !is_extended;
        }
        if is_cancel {
            return Ok(());
        }
    }
}

/// Returns whether a client waits to be told that it may go on, once it has sent a message.
fn ends_request(message: &PgWireFrontendMessage, is_extended: bool) -> bool {
    use PgWireFrontendMessage::{CopyDone, CopyFail, Query, Sync};
    matches!(message, Query(_) | Sync(_))
        || (!is_extended && matches!(message, CopyDone(_) | CopyFail(_)))
}
