//! Asks whether the server takes connections, without logging in: for health checks.

use std::time::Duration;

use model::sqlstate::CANNOT_CONNECT_NOW;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::server::{ConnectError, Server};
use crate::target::Target;
use crate::tls::Encryption;

const TIMEOUT: Duration = Duration::from_secs(5);
/// A `StartupMessage` without a user. Every server refuses it, and the SQLSTATE tells why.
const STARTUP: &[u8] = b"\0\0\0\x19\0\x03\0\0database\0cnosdb\0\0";
/// The most bytes of the refusal that are read.
const ANSWER_BYTES_MAX: u64 = 4_096;

/// Returns why no server is ready, if none is.
pub(crate) async fn check_any(target: &Target) -> Result<(), String> {
    let mut problems = Vec::new();
    for server in &target.servers {
        let Err(problem) = check(server, target).await else { return Ok(()) };
        problems.push(problem);
    }
    Err(problems.join("\n"))
}

async fn check(server: &Server, target: &Target) -> Result<(), String> {
    let answer = async {
        let mut socket = server.connect(target, Encryption::Plain).await?.socket;
        socket.write_all(STARTUP).await?;
        let mut answer = Vec::new();
        socket.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await?;
        Ok::<_, ConnectError>(answer)
    };
    let problem = match tokio::time::timeout(TIMEOUT, answer).await {
        Ok(Ok(answer)) => match sqlstate_of(&answer) {
            Some(code) if code == CANNOT_CONNECT_NOW.as_bytes() => {
                "it is starting or stopping".to_owned()
            }
            Some(_) => return Ok(()),
            None => "it does not speak PostgreSQL's protocol".to_owned(),
        },
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} s", TIMEOUT.as_secs()),
    };
    Err(format!("{server} is not ready: {problem}"))
}

/// Returns the SQLSTATE of an `ErrorResponse`: its type, its length, and then fields that end in 0.
fn sqlstate_of(message: &[u8]) -> Option<&[u8]> {
    let fields = message.strip_prefix(b"E")?.get(4..)?;
    fields.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"C"))
}
