//! The simple query protocol: a text of statements, answers in text.

use std::sync::Arc;

use futures::SinkExt;
use pgwire::api::portal::Format;
use pgwire::api::query::{send_execution_response, send_ready_for_query};
use pgwire::api::results::Tag;
use pgwire::api::{ClientInfo, PgWireConnectionState as State};
use pgwire::error::PgWireResult;
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::response::{EmptyQueryResponse, TransactionStatus};
use pgwire::messages::simplequery::Query;
use query::{Error, LongInsert, Output, Script, Session, Statement, TransactionState};

use crate::connection::{Connection, Socket, wire_error};
use crate::copy;
use crate::data_rows::DataRows;
use crate::description::row_description;
use crate::encode::{Form, Style};

impl Connection {
    pub(crate) async fn on_query(&self, client: &mut Socket, query: Query) -> PgWireResult<()> {
        let text = query.query.as_str();
        let long_insert = LongInsert::read(self.session()?, text);
        let Script { statements, params } = match &long_insert {
            Some(insert) => {
                Script { statements: vec![insert.template.clone()], params: Vec::new() }
            }
            None => query::read_script(self.session()?, text).await.map_err(wire_error)?,
        };
        if statements.is_empty() {
            let empty = PgWireBackendMessage::EmptyQueryResponse(EmptyQueryResponse::new());
            client.feed(empty).await?;
        }
        let last = statements.len();
        for (at, statement) in statements.iter().enumerate() {
            if last > 1 {
                self.session()?.begin_implicit();
            }
            if let Some(tag) = self.use_as_cursor(client, statement).await? {
                send_execution_response(client, tag).await?;
                continue;
            }
            let output = match &long_insert {
                Some(insert) => self.execute_long(client, insert, text).await,
                None => self.execute(client, statement, &params, text).await,
            };
            // Notices belong to the statement that gave them, also where it failed.
            self.send_asides(client).await?;
            let output = output?;
            let is_last = at + 1 == last;
            if let Output::CopyIn(rows) = output {
                if !is_last {
                    let message = "COPY FROM STDIN must be the last statement";
                    return Err(wire_error(Error::new("0A000", message)));
                }
                copy::begin(client, &rows, false).await?;
                *self.copy.lock().await = Some(rows);
                // The answer follows the rows.
                return Ok(());
            }
            let tag = self.answer(client, statement, output).await?;
            if is_last {
                // Before the tag, so that the client sees either success or an error.
                self.commit_implicit(client).await?;
            }
            if let Some(tag) = tag {
                send_execution_response(client, tag).await?;
            }
        }
        self.commit_implicit(client).await?;
        self.send_notifications(client).await?;
        let status = client.transaction_status();
        send_ready_for_query(client, status).await
    }

    /// Runs a statement. `text` is where errors are looked for.
    pub(crate) async fn execute(
        &self,
        client: &mut Socket,
        statement: &Statement,
        params: &[query::ScalarValue],
        text: &str,
    ) -> PgWireResult<Output> {
        let session = self.session()?;
        let copy = query::copy_from_snapshot(session, statement);
        let output = copy.unwrap_or_else(|| query::execute(session, statement, params)).await;
        client.set_transaction_status(transaction_status(session));
        self.drop_deallocated(client, session, statement);
        output.map_err(|error| self.statement_error(query::located(error, text)))
    }

    /// Does [`Self::execute`] for an INSERT that was read from `text`.
    pub(crate) async fn execute_long(
        &self,
        client: &mut Socket,
        insert: &LongInsert,
        text: &str,
    ) -> PgWireResult<Output> {
        let session = self.session()?;
        let output = insert.execute(session, text).await;
        client.set_transaction_status(transaction_status(session));
        output.map_err(|error| self.statement_error(query::located(error, text)))
    }

    /// Commits the statements of a message or a pipeline, unless they are in a transaction block.
    pub(crate) async fn commit_implicit(&self, client: &mut Socket) -> PgWireResult<()> {
        let session = self.session()?;
        if session.transaction_state() != TransactionState::Implicit {
            return Ok(());
        }
        let committed = query::commit_implicit(session).await;
        self.send_asides(client).await?;
        committed.map_err(|error| self.statement_error(error))
    }

    /// Sends the rows of a statement. Returns the command tag that is still to be sent.
    async fn answer(
        &self,
        client: &mut Socket,
        statement: &Statement,
        output: Output,
    ) -> PgWireResult<Option<Tag>> {
        match output {
            Output::Rows(rows) | Output::Fetched(rows) | Output::Returned(_, rows) => {
                let described =
                    row_description(self.session()?, &rows.schema(), &Format::UnifiedText);
                client.feed(PgWireBackendMessage::RowDescription(described)).await?;
                let forms = vec![Form::Text; rows.schema().fields().len()];
                let sent =
                    DataRows::new(rows, forms, Style::of(self.session()?)).send(client).await?;
                Ok(Some(tag_of_rows(self.session()?, statement, sent)))
            }
            Output::CopyOut(rows) => {
                copy::send(client, rows, self.session()?).await?;
                Ok(None)
            }
            other => Ok(tag(&other)),
        }
    }
}

/// Returns what ReadyForQuery reports of a session.
pub(crate) fn transaction_status(session: &Session) -> TransactionStatus {
    match session.transaction_state() {
        TransactionState::Idle | TransactionState::Implicit => TransactionStatus::Idle,
        TransactionState::Explicit => TransactionStatus::Transaction,
        TransactionState::Failed => TransactionStatus::Error,
    }
}

/// Returns the tag of a statement that gave rows.
pub(crate) fn tag_of_rows(session: &Session, statement: &Statement, sent: usize) -> Tag {
    let executed = match statement {
        Statement::Execute(name, _) => session.kept_prepared(name).and_then(|kept| {
            let parse = || session.parse(kept.source.as_ref()?.text()).ok()?.pop().map(Arc::new);
            kept.statement.clone().or_else(parse)
        }),
        _ => None,
    };
    match executed.as_deref().unwrap_or(statement) {
        Statement::Prepare(_, _, inner, _) => tag_of_rows(session, inner, sent),
        Statement::Show(_) => Tag::new("SHOW"),
        Statement::Routine(call) => Tag::new(call.tag()),
        Statement::Backup(backup) => Tag::new(backup.action.tag()),
        statement if statement.generates_token() => Tag::new("CREATE TOKEN"),
        statement if statement.is_explain() => Tag::new("EXPLAIN"),
        Statement::Fetch(..) => Tag::new("FETCH").with_rows(sent),
        Statement::Compound(query) => match query::compound_tag(query) {
            "INSERT" => Tag::new("INSERT").with_oid(0).with_rows(sent),
            other => Tag::new(other).with_rows(sent),
        },
        Statement::Insert(_) => Tag::new("INSERT").with_oid(0).with_rows(sent),
        Statement::Update(_) => Tag::new("UPDATE").with_rows(sent),
        Statement::Delete(_) => Tag::new("DELETE").with_rows(sent),
        _ => Tag::new("SELECT").with_rows(sent),
    }
}

/// Returns the tag of an output without rows.
pub(crate) fn tag(output: &Output) -> Option<Tag> {
    match output {
        Output::Affected("INSERT", rows) => {
            Some(Tag::new("INSERT").with_oid(0).with_rows(*rows as usize))
        }
        Output::Affected(tag, rows) => Some(Tag::new(tag).with_rows(*rows as usize)),
        Output::Done(tag) => Some(Tag::new(tag)),
        Output::Rows(_)
        | Output::Fetched(_)
        | Output::Returned(..)
        | Output::CopyIn(_)
        | Output::CopyOut(_)
        | Output::Empty => None,
    }
}

/// Puts the connection into COPY's state.
pub(crate) fn copying(client: &mut Socket, extended: bool) {
    client.set_state(State::CopyInProgress(extended));
}
