//! Asks whether the server takes connections, without logging in: for health checks.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_secs(5);
/// PostgreSQL's `SSLRequest`, the one message that is answered before a user is named.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// Returns why the server is not ready, if it is not.
pub(crate) async fn check(host: &str, port: u16) -> Result<(), String> {
    let answer = async {
        let mut socket = TcpStream::connect((host, port)).await?;
        socket.write_all(&SSL_REQUEST).await?;
        socket.read_u8().await
    };
    let problem = match tokio::time::timeout(TIMEOUT, answer).await {
        Ok(Ok(b'S' | b'N')) => return Ok(()),
        Ok(Ok(_)) => "it does not speak PostgreSQL's protocol".to_owned(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} s", TIMEOUT.as_secs()),
    };
    Err(format!("{host}:{port} is not ready: {problem}"))
}
