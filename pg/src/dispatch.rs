//! Chooses the handler of a message, by the state of the connection.
//!
//! pgwire's handler traits are not used: their methods are generic over the client, so the compiler
//! proves for each of them again that a session is `Send`, which takes minutes.

use std::sync::Arc;

use futures::SinkExt;
use model::sqlstate::PROTOCOL_VIOLATION;
use pgwire::api::query::send_ready_for_query;
use pgwire::api::{ClientInfo, PgWireConnectionState as State};
use pgwire::error::PgWireResult;
use pgwire::messages::PgWireFrontendMessage as Message;
use query::Error;

use crate::connection::{Connection, Socket, wire_error};
use crate::inbox::Inbox;
use crate::pipeline::Pace;
use crate::replication;

/// Answers one message. The caller reports an error, and sets the state that follows it.
pub(crate) async fn dispatch(
    connection: &Arc<Connection>,
    message: Message,
    socket: &mut Socket,
    inbox: &mut Inbox,
) -> PgWireResult<()> {
    if matches!(socket.state(), State::ReadyForQuery)
        && let Some(text) = replication::command_of(connection, &message)
    {
        return Box::pin(replication::answer(connection, text, socket, inbox)).await;
    }
    match (socket.state(), message) {
        (_, Message::CancelRequest(request)) => {
            connection.cancel(&request);
            Ok(socket.close().await?)
        }
        (State::AwaitingStartup | State::AuthenticationInProgress, message) => {
            Box::pin(connection.login(socket, message)).await
        }
        (&State::CopyInProgress(is_extended), message) => {
            Box::pin(during_copy(connection, message, socket, inbox, is_extended)).await
        }
        (_, Message::Sync(_)) => {
            inbox.pace = Pace::default();
            connection.on_sync(socket).await?;
            socket.set_state(State::ReadyForQuery);
            Ok(())
        }
        // After an error, the rest of a pipeline is discarded.
        (State::AwaitingSync, _) => Ok(()),
        (_, Message::Query(query)) => connection.on_query(socket, query).await,
        (_, Message::Parse(parse)) => connection.on_parse(socket, parse).await,
        (_, Message::Bind(bind)) => connection.on_bind(socket, bind).await,
        (_, Message::Describe(describe)) => connection.on_describe(socket, describe).await,
        (_, Message::Execute(execute)) => connection.on_execute(socket, inbox, execute).await,
        (_, Message::Close(close)) => connection.on_close(socket, close).await,
        (_, Message::Flush(_)) => Ok(socket.flush().await?),
        // Such as the remaining rows of a COPY that has failed.
        _ => Ok(()),
    }
}

async fn during_copy(
    connection: &Connection,
    message: Message,
    socket: &mut Socket,
    inbox: &mut Inbox,
    is_extended: bool,
) -> PgWireResult<()> {
    match message {
        Message::CopyData(data) => connection.on_copy_data(data).await,
        Message::CopyDone(_) => {
            let ends_request = !is_extended || inbox.is_sync_next(socket).await;
            connection.on_copy_done(socket, ends_request).await?;
            socket.set_state(State::ReadyForQuery);
            if is_extended {
                // The pipeline goes on until its Sync.
                return Ok(());
            }
            let status = socket.transaction_status();
            send_ready_for_query(socket, status).await
        }
        Message::CopyFail(fail) => Err(connection.on_copy_fail(fail).await),
        // A client may send these after Execute, before it knows that the statement is a COPY.
        Message::Flush(_) | Message::Sync(_) => Ok(()),
        _ => {
            let error = Error::new(PROTOCOL_VIOLATION, "unexpected message type during COPY");
            Err(wire_error(error))
        }
    }
}
