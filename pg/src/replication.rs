//! Replication commands, and the COPY BOTH in which a slot's changes go out and confirmations come in.

use std::time::Duration;

use arrow::array::RecordBatch;
use futures::{SinkExt, stream};
use model::sqlstate::{ADMIN_SHUTDOWN, CONNECTION_FAILURE, PROTOCOL_VIOLATION};
use pgwire::api::portal::Format;
use pgwire::api::query::{send_execution_response, send_ready_for_query};
use pgwire::api::results::Tag;
use pgwire::error::PgWireResult;
use pgwire::messages::copy::{CopyBothResponse, CopyDone};
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use query::{Encoding, Error, Replication, Reply, Session, SlotStream};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::connection::{Connection, STARTUP_BYTES_MAX, Socket, fatal, wire_error};
use crate::data_rows::DataRows;
use crate::description::row_description;
use crate::encode::{Form, Style};
use crate::inbox::{Inbox, Incoming};
use crate::simple::transaction_status;

/// How often the confirmed position is stored.
const STORE_EVERY: Duration = Duration::from_secs(1);
/// A silent client is asked for its position after the first, and loses the slot after the second.
const PING_AFTER: Duration = Duration::from_secs(5);
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// How long a client may take no bytes.
const WRITE_TIMEOUT: Duration = Duration::from_secs(300);

/// Returns the text of a message, if it is a command of a replication connection.
pub(crate) fn command_of<'a>(
    connection: &Connection,
    message: &'a PgWireFrontendMessage,
) -> Option<&'a str> {
    let PgWireFrontendMessage::Query(query) = message else { return None };
    (connection.replication.get().is_some() && Replication::is_command(&query.query))
        .then_some(&query.query)
}

/// Runs such a command, up to ReadyForQuery.
pub(crate) async fn answer(
    connection: &Connection,
    text: &str,
    socket: &mut Socket,
    inbox: &mut Inbox,
) -> PgWireResult<()> {
    let session = connection.session()?;
    let replication = connection
        .replication
        .get()
        .ok_or_else(|| fatal(PROTOCOL_VIOLATION, "no replication connection"))?;
    let reply = replication.lock().await.run(text).await.map_err(wire_error)?;
    let tag = match reply {
        Reply::Done(tag, None) => tag,
        Reply::Done(tag, Some(row)) => send_row(session, row, socket).await.map(|()| tag)?,
        Reply::Stream(_) if session.client_encoding() != Encoding::Utf8 => {
            return Err(wire_error(Error::unsupported(
                "replication in another encoding than UTF8",
            )));
        }
        Reply::Stream(mut slot) => {
            socket
                .send(PgWireBackendMessage::CopyBothResponse(CopyBothResponse::new(
                    0,
                    0,
                    Vec::new(),
                )))
                .await?;
            let ended = copy_both(connection, &mut slot, socket, inbox).await;
            let stored = slot.store(ended.as_ref().ok().and_then(Option::as_ref)).await;
            ended?.map_or(stored, Err).map_err(wire_error)?;
            socket.feed(PgWireBackendMessage::CopyDone(CopyDone::new())).await?;
            send_execution_response(socket, Tag::new("COPY").with_rows(0)).await?;
            "START_REPLICATION"
        }
    };
    connection.send_asides(socket).await?;
    send_execution_response(socket, Tag::new(tag)).await?;
    send_ready_for_query(socket, transaction_status(session)).await
}

async fn send_row(session: &Session, row: RecordBatch, socket: &mut Socket) -> PgWireResult<()> {
    let forms = vec![Form::Text; row.num_columns()];
    socket
        .feed(PgWireBackendMessage::RowDescription(row_description(
            session,
            &row.schema(),
            &Format::UnifiedText,
        )))
        .await?;
    let rows = DataRows::new(stream::iter([Ok::<_, Error>(row)]), forms, Style::of(session));
    rows.send(socket).await.map(drop)
}

/// Streams until the client is done. Returns the error of the slot, if that ends it.
async fn copy_both(
    connection: &Connection,
    slot: &mut SlotStream,
    socket: &mut Socket,
    inbox: &mut Inbox,
) -> PgWireResult<Option<Error>> {
    let (mut ticks, mut heard_at) = (interval(STORE_EVERY), Instant::now());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let shut_down = || fatal(ADMIN_SHUTDOWN, "terminating connection due to administrator command");
    let timed_out =
        || fatal(CONNECTION_FAILURE, "terminating connection due to replication timeout");
    loop {
        let next = tokio::select! {
            biased;
            () = connection.shared.stop.cancelled() => return Err(shut_down()),
            () = connection.shared.drain.cancelled() => return Err(shut_down()),
            incoming = inbox.next(socket, STARTUP_BYTES_MAX, Encoding::Utf8) => match incoming.transpose()? {
                Some(Incoming::Message(PgWireFrontendMessage::CopyData(status))) => {
                    heard_at = Instant::now();
                    slot.hear(&status.data).map(|asks| asks.then(|| slot.keepalive()))
                }
                Some(Incoming::Message(PgWireFrontendMessage::CopyDone(_))) => return Ok(None),
                _ => return Err(fatal(PROTOCOL_VIOLATION, "the subscriber has left the stream")),
            },
            _ = ticks.tick() => match heard_at.elapsed() {
                silence if silence > SILENCE_MAX => return Err(timed_out()),
                silence => slot.store(None).await.map(|()| Some(if silence > PING_AFTER { slot.ping() } else { slot.keepalive() })),
            },
            piece = slot.next() => piece.map(Some),
        };
        match next {
            Err(error) => return Ok(Some(error)),
            Ok(None) => {}
            Ok(Some(bytes)) => {
                let start = Instant::now();
                socket.write_buffer_mut().extend_from_slice(&bytes);
                timeout(WRITE_TIMEOUT, socket.flush()).await.map_err(|_| timed_out())??;
                // A client that is busy with earlier messages has not seen the ping yet.
                heard_at += start.elapsed();
            }
        }
    }
}
