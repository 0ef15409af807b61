//! Opens a connection: to the first server of a target that takes it.

use std::error::Error as _;
use std::io;
use std::sync::Arc;

use futures::StreamExt;
use tokio::sync::mpsc;
use tokio_postgres::AsyncMessage;
use tokio_postgres::error::SqlState;

use super::Client;
use crate::errors::describe;
use crate::password::{self, Login};
use crate::server::{Channel, ConnectError};
use crate::target::Target;
use crate::tls::Encryption;
use crate::wire::{Negotiated, Status, Wire};

/// Notices that may wait to be printed; more are dropped.
const NOTICES_MAX: usize = 1_024;

/// Why a server gave no connection.
struct Refused {
    cause: Cause,
    message: String,
}

/// Of two attempts on one server, the greater cause counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// The next server is tried.
    Unavailable,
    /// It may depend on the encryption.
    NotAdmitted,
    NeedsPassword,
    Denied,
}

impl Client {
    pub(crate) async fn connect(mut target: Target) -> Result<Self, String> {
        let (mut reasons, mut second_choice) = (Vec::new(), None);
        for _ in 0..target.servers.len() {
            match Box::pin(Self::log_in(&mut target)).await {
                Ok(client) => match target.parameters.get("target_session_attrs") {
                    Some(kind) if !client.is_of_kind(kind).await => {
                        reasons.push(format!("{} is not {kind}", client.server()));
                        second_choice =
                            second_choice.or((kind == "prefer-standby").then_some(client));
                    }
                    _ => return Ok(client),
                },
                Err(Refused { cause, message }) => {
                    reasons.push(message);
                    if cause != Cause::Unavailable {
                        break;
                    }
                }
            }
            target.servers.rotate_left(1);
        }
        second_choice.ok_or_else(|| reasons.join("\n"))
    }

    /// Connects anew, to another database.
    pub(crate) async fn reconnect(&self, dbname: &str) -> Result<Self, String> {
        let mut target = self.target.clone();
        target.parameters.set("dbname", dbname);
        Self::connect(target).await
    }

    /// Connects anew, and tries the present server last.
    pub(crate) async fn fail_over(&self) -> Result<Self, String> {
        let mut target = self.target.clone();
        target.servers.rotate_left(1);
        Self::connect(target).await
    }

    /// Connects to the first server. The terminal is asked for a password only if that wants one.
    async fn log_in(target: &mut Target) -> Result<Self, Refused> {
        let (server, mut completed) = (&target.servers[0], target.clone());
        if target.parameters.get("password").is_none() {
            let login = Login {
                host: &server.host,
                is_local: server.is_default_host || server.host.starts_with('/'),
                port: server.port,
                dbname: target.dbname(),
                user: target.user(),
            };
            let known = password::known(&login, target.parameters.get("passfile"));
            completed.found_password = known.or(completed.found_password);
        }
        match Self::negotiate(&completed).await {
            Err(refused) if refused.cause == Cause::NeedsPassword && target.may_ask_password => {
                let typed = password::ask(target.user()).ok_or(refused)?;
                target.parameters.set("password", &typed);
                Self::negotiate(target).await
            }
            outcome => outcome,
        }
    }

    /// Tries the encryptions that the target allows, as long as the next one might help.
    async fn negotiate(target: &Target) -> Result<Self, Refused> {
        let timed_out = || unavailable(target, "no answer in time");
        let (mut cause, mut messages) = (Cause::Unavailable, Vec::new());
        for &encryption in target.tls.attempts() {
            let attempt = async {
                match target.servers[0].connect(target, encryption).await {
                    Ok(channel) => {
                        // Without TLS, the first attempt of `prefer` is the same as its second.
                        let has_other = channel.is_encrypted || encryption == Encryption::Plain;
                        (Box::pin(Self::open(target, channel)).await, has_other)
                    }
                    Err(error) => {
                        let has_other = matches!(error, ConnectError::Handshake(_));
                        (Err(unavailable(target, error)), has_other)
                    }
                }
            };
            let attempt = tokio::time::timeout(target.timeout, attempt).await;
            let (outcome, has_other) = attempt.map_err(|_| timed_out())?;
            match outcome {
                Err(next) if next.cause <= Cause::NotAdmitted => {
                    cause = cause.max(next.cause);
                    messages.push(next.message);
                }
                outcome => return outcome,
            }
            if !has_other {
                break;
            }
        }
        messages.dedup();
        Err(Refused { cause, message: messages.join("\n") })
    }

    async fn open(target: &Target, channel: Channel) -> Result<Self, Refused> {
        target.demands.check_channel(&channel).map_err(|reason| denied(target, reason))?;
        let mut config = target.startup();
        if let Some(password) =
            target.parameters.get("password").or(target.found_password.as_deref())
        {
            config.password(password);
        }
        let encryption =
            if channel.is_encrypted { Encryption::Required } else { Encryption::Plain };
        let status = Arc::<Status>::default();
        let wire = Wire::new(channel, Arc::clone(&status), target.demands.clone());
        let connected = config.connect_raw(wire, Negotiated).await;
        let (client, mut connection) =
            connected.map_err(|error| refusal(target, &error, &status))?;
        let version = connection.parameter("server_version").unwrap_or_default().to_owned();
        let (sender, notices) = mpsc::channel(NOTICES_MAX);
        tokio::spawn(async move {
            let mut messages =
                futures::stream::poll_fn(move |context| connection.poll_message(context));
            while let Some(Ok(message)) = messages.next().await {
                if let AsyncMessage::Notice(notice) = message {
                    let line = format!("{}:  {}", notice.severity(), notice.message());
                    drop(sender.try_send(line));
                }
            }
        });
        if target.has_nanoseconds {
            // What is exported must not lose digits. An earlier server has no such setting, and sends them all.
            drop(client.simple_query("SET timestamp_precision = 9").await);
        }
        let dbname = target.dbname().to_owned();
        Ok(Self { client, notices, status, target: target.clone(), encryption, dbname, version })
    }

    /// Returns whether the session meets `target_session_attrs`.
    async fn is_of_kind(&self, kind: &str) -> bool {
        let (query, wanted) = match kind {
            "read-write" => ("SHOW transaction_read_only", "off"),
            "read-only" => ("SHOW transaction_read_only", "on"),
            "primary" => ("SELECT pg_is_in_recovery()", "f"),
            "standby" | "prefer-standby" => ("SELECT pg_is_in_recovery()", "t"),
            _ => return true,
        };
        self.rows(query).await.is_ok_and(|rows| rows == [[Some(wanted.to_owned())]])
    }
}

fn unavailable(target: &Target, reason: impl std::fmt::Display) -> Refused {
    Refused {
        cause: Cause::Unavailable,
        message: format!("connect to {}: {reason}", target.servers[0]),
    }
}

fn denied(target: &Target, reason: impl std::fmt::Display) -> Refused {
    Refused { cause: Cause::Denied, ..unavailable(target, reason) }
}

/// Returns whether the server has gone away.
fn is_disconnect(error: &tokio_postgres::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof};
    let kind = error.source().and_then(|cause| cause.downcast_ref()).map(io::Error::kind);
    error.is_closed()
        || matches!(kind, Some(BrokenPipe | ConnectionReset | TimedOut | UnexpectedEof))
}

fn refusal(target: &Target, error: &tokio_postgres::Error, status: &Status) -> Refused {
    let cause = match error.code() {
        None if error.source().is_some_and(|cause| cause.to_string() == "password missing") => {
            let reason = "the server wants a password; set PGPASSWORD, or use ~/.pgpass";
            return Refused { cause: Cause::NeedsPassword, ..unavailable(target, reason) };
        }
        None => {
            let reason = error.source().map_or(error.to_string(), |it| format!("{error}: {it}"));
            return match status.login_request.get() {
                Some(Err(reason)) => denied(target, reason),
                // The server has not proved itself, so it gets no second try in plain text.
                Some(Ok(())) if !is_disconnect(error) => denied(target, reason),
                _ => unavailable(target, reason),
            };
        }
        Some(&SqlState::CANNOT_CONNECT_NOW | &SqlState::TOO_MANY_CONNECTIONS) => Cause::Unavailable,
        Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION) => Cause::NotAdmitted,
        Some(_) => Cause::Denied,
    };
    Refused { cause, message: describe(error, None) }
}
