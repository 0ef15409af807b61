//! Arrow Flight: the calls of Flight SQL, and the tickets of InfluxDB 3.
//!
//! Invariant: the server keeps nothing between two calls. Tickets and handles hold their statement,
//! so any node answers them, and they grant nothing: each call runs with its caller's privileges.

mod decode;
mod encode;
mod ingest;
mod metadata;
pub(crate) mod parameters;
mod statement;
pub(crate) mod types;

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use arrow_flight::sql::{
    ActionCreatePreparedStatementRequest, Any, Command, DoPutPreparedStatementResult,
    DoPutUpdateResult, ProstMessageExt, TicketStatementQuery,
};
use arrow_flight::{
    Action, ActionType, CancelFlightInfoResult, CancelStatus, FlightData, FlightDescriptor,
    FlightEndpoint, FlightInfo, HandshakeResponse, PutResult, SchemaResult, Ticket,
};
use axum::extract::{FromRequest, Request, State};
use axum::http::Uri;
use axum::http::header::{AUTHORIZATION, USER_AGENT};
use axum::response::Response;
use bytes::Bytes;
use prost::Message;
use query::Error;

use crate::call::Shared;
use crate::failure::Failure;
use crate::grpc::{self, GrpcCall};
use crate::influx3;
use crate::sql::ResultRows;
use encode::schema_bytes;
use statement::Handle;

const CREATE_STATEMENT: &str = "CreatePreparedStatement";
const CLOSE_STATEMENT: &str = "ClosePreparedStatement";
const CLOSE_SESSION: &str = "CloseSession";
/// A `CloseSessionResult` with the status CLOSED. `arrow-flight` lacks this message.
const SESSION_CLOSED: &[u8] = &[0x08, 0x01];

/// Checks a login, and returns in a header what later calls send instead of the password.
pub(crate) async fn handshake(
    State(shared): State<Arc<Shared>>,
    request: Request,
) -> Result<Response, Failure> {
    shared.database.meta().confirm().await;
    // Signed first: if the password changes during the check, the token is that of the old one.
    let bearer = shared.doorkeeper.bearer_for(request.headers());
    let mut call = GrpcCall::from_request(request, &shared).await?;
    // The password may have become a token meanwhile, which logs in its own user.
    let bearer =
        bearer.filter(|bearer| shared.doorkeeper.may_have(call.session.user_name(), bearer));
    let answer = call.next().await?.map(|_| HandshakeResponse::default());
    let mut response = grpc::reply(answer.as_slice());
    response.headers_mut().extend(bearer.map(|bearer| (AUTHORIZATION, bearer)));
    Ok(response)
}

/// Returns the ticket of a command. Nothing runs yet.
pub(crate) async fn get_flight_info(mut call: GrpcCall) -> Result<Response, Failure> {
    let descriptor: FlightDescriptor = call.request().await?;
    let command = command_of(&descriptor.cmd)?;
    let (ticket, schema) = match Handle::of(&command, &call.session)? {
        None => (descriptor.cmd.clone(), Some(metadata::schema(command)?)),
        Some(handle) => {
            // Given a schema, ADBC's `execute` returns before the statement has run, and the next
            // one cancels it. Without one it waits for the first message.
            let agent = call.head.headers.get(USER_AGENT);
            let is_adbc = agent.is_some_and(|agent| agent.as_bytes().starts_with(b"ADBC"));
            let schema = if is_adbc {
                None
            } else {
                handle.bind(&call.session, &call.shared).await?.query_columns()
            };
            let ticket = TicketStatementQuery { statement_handle: handle.encode_to_vec().into() };
            (ticket.as_any().encode_to_vec().into(), schema)
        }
    };
    Ok(grpc::reply(&[FlightInfo {
        schema: schema.as_deref().map(schema_bytes).transpose()?.unwrap_or_default(),
        flight_descriptor: Some(descriptor),
        endpoint: vec![FlightEndpoint::new().with_ticket(Ticket { ticket })],
        ..FlightInfo::new()
    }]))
}

pub(crate) async fn get_schema(mut call: GrpcCall) -> Result<Response, Failure> {
    let command = command_of(&call.request::<FlightDescriptor>().await?.cmd)?;
    let schema: SchemaRef = match Handle::of(&command, &call.session)? {
        None => metadata::schema(command)?,
        Some(handle) => handle.bind(&call.session, &call.shared).await?.columns(),
    };
    Ok(grpc::reply(&[SchemaResult { schema: schema_bytes(&schema)? }]))
}

/// Runs what a ticket holds. If the client goes away, the statement is dropped and so cancelled.
pub(crate) async fn do_get(mut call: GrpcCall) -> Result<Response, Failure> {
    let Ticket { ticket } =
        grpc::decode(call.next_uncounted().await?.ok_or_else(grpc::no_message)?)?;
    let rows = if ticket.starts_with(b"{") {
        call.session.confirm_catalog().await?;
        let query = influx3::Query::of_json(&ticket)?;
        query.use_database(&call.session)?;
        call.count().await?;
        Box::pin(query.run(&call.shared, &call.session)).await?
    } else {
        call.count().await?;
        let command = command_of(&ticket)?;
        match Handle::of(&command, &call.session)? {
            None => ResultRows::of_batch(Box::pin(metadata::rows(&call.session, command)).await?),
            Some(handle) => {
                handle.bind(&call.session, &call.shared).await?.query(&call.session).await?
            }
        }
    };
    Ok(grpc::respond(encode::messages(rows).await?))
}

/// Takes rows to load, or the parameters of a statement.
pub(crate) async fn do_put(mut call: GrpcCall) -> Result<Response, Failure> {
    let result = put(&mut call).await;
    if result.is_err() {
        call.fail().await;
    }
    Ok(grpc::reply(&[PutResult { app_metadata: result?.into() }]))
}

async fn put(call: &mut GrpcCall) -> Result<Vec<u8>, Failure> {
    // Without a batch, ADBC does not even name the table, so it can be neither created nor replaced.
    let empty = || Failure::bad_request("the call has no message: send a batch, even an empty one");
    let mut first: FlightData = grpc::decode(call.next().await?.ok_or_else(empty)?)?;
    let command = command_of(&first.flight_descriptor.take().unwrap_or_default().cmd)?;
    let counted = |count: u64| DoPutUpdateResult { record_count: count as i64 }.encode_to_vec();
    match (Handle::of(&command, &call.session)?, command) {
        (_, Command::CommandStatementIngest(command)) => {
            Box::pin(ingest::run(call, command, first)).await.map(counted)
        }
        (Some(handle), Command::CommandStatementUpdate(_)) => {
            handle.run_script(&call.session).await.map(counted)
        }
        (Some(handle), Command::CommandPreparedStatementUpdate(_)) => {
            Box::pin(handle.run_for_each_row(call, first)).await.map(counted)
        }
        (Some(handle), Command::CommandPreparedStatementQuery(_)) => {
            let handle = handle.with_parameters(call, first).await?;
            let prepared_statement_handle = Some(handle.encode_to_vec().into());
            Ok(DoPutPreparedStatementResult { prepared_statement_handle }.encode_to_vec())
        }
        (_, other) => Err(unsupported(&other)),
    }
}

pub(crate) async fn do_action(mut call: GrpcCall) -> Result<Response, Failure> {
    let action: Action = call.request().await?;
    let body = match action.r#type.as_str() {
        CREATE_STATEMENT => {
            let request: ActionCreatePreparedStatementRequest =
                grpc::decode(grpc::decode::<Any>(action.body)?.value)?;
            refuse_transaction(request.transaction_id.as_ref())?;
            let handle = Handle::new(&request.query, &call.session);
            Some(handle.describe(&call.session, &call.shared).await?.as_any().encode_to_vec())
        }
        CLOSE_STATEMENT => None,
        CLOSE_SESSION => Some(SESSION_CLOSED.to_vec()),
        "CancelFlightInfo" => {
            Some(CancelFlightInfoResult::new(CancelStatus::NotCancellable).encode_to_vec())
        }
        other => return Err(Error::unsupported(format!("the action {other}")).into()),
    };
    Ok(grpc::reply(body.map(arrow_flight::Result::new).as_slice()))
}

pub(crate) async fn list_actions(_: GrpcCall) -> Response {
    let action = |name: &str| ActionType { r#type: name.to_owned(), description: String::new() };
    grpc::reply(&[CREATE_STATEMENT, CLOSE_STATEMENT, CLOSE_SESSION].map(action))
}

/// Refuses the other calls of Flight.
pub(crate) async fn other(uri: Uri) -> Failure {
    Error::unsupported(format!("the call {}", uri.path())).into()
}

fn command_of(bytes: &Bytes) -> Result<Command, Failure> {
    let any = Any::decode(bytes.clone()).ok().filter(|any| !any.type_url.is_empty());
    let command = any.and_then(|any| Command::try_from(any).ok());
    command.ok_or_else(|| Failure::bad_request("expected a command or a ticket of Flight SQL"))
}

fn unsupported(command: &Command) -> Failure {
    Error::unsupported(format!("{} in this call", command.type_url())).into()
}

fn refuse_transaction(id: Option<&Bytes>) -> Result<(), Failure> {
    if id.is_none_or(Bytes::is_empty) {
        return Ok(());
    }
    Err(Error::unsupported("a transaction over Flight").hint("use a PostgreSQL driver").into())
}
