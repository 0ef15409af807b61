//! Runs the Executes that a pipeline repeats for one INSERT as a batch, as JDBC and psycopg send them.
//!
//! Later messages are only looked at until their batch has succeeded. Those of a batch that is
//! refused stay in the inbox, and get their own answers one by one.

mod messages;

use std::time::Duration;

use bytes::BytesMut;
use futures::stream::BoxStream;
use futures::{SinkExt, StreamExt, TryStreamExt};
use pgwire::api::portal::{Portal, PortalExecutionState};
use pgwire::api::results::Tag;
use pgwire::api::{ClientInfo, DEFAULT_NAME};
use pgwire::error::PgWireResult;
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::data::{DataRow, NoData};
use pgwire::messages::extendedquery::{BindComplete, ParseComplete};
use query::{
    Attempt, Batch, BatchBuilder, Output, ScalarValue, Session, Statement, StatementClock,
};
use tokio::time::Instant;

use self::messages::{Next, Repetition};
use crate::connection::{Connection, Socket, wire_error};
use crate::data_rows::DataRows;
use crate::decode::{self, InputSettings};
use crate::description::{check_described, row_description};
use crate::encode::Style;
use crate::extended::{WireStatement, result_forms};
use crate::inbox::Inbox;
use crate::simple::transaction_status;

/// The most Executes of a batch, and the bytes after which it takes no more.
const ROWS_MAX: usize = 1_024;
const BYTES_MAX: usize = 512 << 10;
/// How long a batch waits for further Executes. Their client expects no answer before its Sync or Flush.
const GATHER_TIMEOUT: Duration = Duration::from_millis(10);
/// A batch that is refused is halved down to so many rows.
const HALVED_ROWS_MIN: usize = 4;

/// How a pipeline goes on after refusals, so that these cost little beside its single statements.
pub(crate) struct Pace {
    rows_max: usize,
    /// How many Executes run alone before the next attempt, and how many will after the next failure.
    singles_left: usize,
    singles_after_failure: usize,
}

/// The answers that all Executes of a batch share, as they are sent.
struct Answers {
    parsed: BytesMut,
    bound: BytesMut,
    described: BytesMut,
    /// The tags of no row and of one.
    completed: [BytesMut; 2],
}

impl Default for Pace {
    fn default() -> Self {
        Self { rows_max: ROWS_MAX, singles_left: 0, singles_after_failure: HALVED_ROWS_MIN }
    }
}

impl Pace {
    fn is_attempt_due(&mut self) -> bool {
        let is_due = self.singles_left == 0;
        self.singles_left = self.singles_left.saturating_sub(1);
        is_due
    }

    fn note_success(&mut self, rows_count: usize, was_halved: bool) {
        let rows_max = if was_halved { rows_count } else { 2 * self.rows_max };
        *self = Self { rows_max: rows_max.min(ROWS_MAX), ..Self::default() };
    }

    fn note_failure(&mut self) {
        (self.rows_max, self.singles_left) = (2 * HALVED_ROWS_MIN, self.singles_after_failure - 1);
        self.singles_after_failure = ROWS_MAX.min(2 * self.singles_after_failure);
    }
}

impl Connection {
    /// Runs a portal together with the Executes that repeat it. Returns false if it must run alone.
    pub(crate) async fn run_pipelined(
        &self,
        client: &mut Socket,
        inbox: &mut Inbox,
        portal: &Portal<WireStatement>,
        rows_max: usize,
    ) -> PgWireResult<bool> {
        let (session, own) = (self.session()?, &portal.statement.statement);
        let Some(statement) = own.prepared.statement.as_deref() else { return Ok(false) };
        let may_repeat = matches!(inbox.unread().first(), None | Some(b'B' | b'P'))
            && portal.name == DEFAULT_NAME
            && (own.prepared.columns.is_none() || rows_max == 0)
            && own.unnamed.as_ref().is_none_or(|unnamed| unnamed.long.is_none())
            && session.is_in_block()
            && query::may_batch(session, statement)
            && matches!(*portal.state.lock().await, PortalExecutionState::Initial);
        if !may_repeat || !inbox.pace.is_attempt_due() {
            return Ok(false);
        }
        Box::pin(self.run_batch(client, inbox, portal, statement)).await
    }

    async fn run_batch(
        &self,
        client: &mut Socket,
        inbox: &mut Inbox,
        portal: &Portal<WireStatement>,
        statement: &Statement,
    ) -> PgWireResult<bool> {
        if !self.is_still_prepared(client, portal) {
            return Ok(false);
        }
        let (session, repetitions) = (self.session()?, gather(client, inbox, portal).await);
        if repetitions.is_empty() {
            return Ok(false);
        }
        let Some(batch) = read_batch(session, statement, portal, &repetitions, inbox.unread())
        else {
            inbox.pace.note_failure();
            return Ok(false);
        };
        let mut rows_count = batch.rows_count();
        let (output, skipped) = loop {
            let attempt = query::execute_batch(session, statement, batch.head(rows_count)).await;
            client.set_transaction_status(transaction_status(session));
            match attempt.map_err(|error| self.statement_error(error))? {
                Attempt::Done { output, skipped } => break (output, skipped),
                Attempt::Refused if rows_count >= 2 * HALVED_ROWS_MIN => rows_count /= 2,
                Attempt::Refused => {
                    inbox.pace.note_failure();
                    return Ok(false);
                }
                Attempt::Unfit => {
                    inbox.pace.singles_left = rows_count - 1;
                    return Ok(false);
                }
            }
        };
        *portal.state.lock().await = PortalExecutionState::Finished;
        let repetitions = &repetitions[..rows_count - 1];
        inbox.skip(repetitions.last().map_or(0, |last| last.end));
        inbox.pace.note_success(rows_count, rows_count < batch.rows_count());
        self.send_asides(client).await?;
        let returned = returned_rows(session, portal, output)?;
        answer(client, &Answers::of(session, portal)?, repetitions, &skipped, returned).await?;
        Ok(true)
    }
}

/// Finds the messages that run the statement of a portal again, up to the first other one.
async fn gather(
    client: &mut Socket,
    inbox: &mut Inbox,
    portal: &Portal<WireStatement>,
) -> Vec<Repetition> {
    let (mut all, mut end, deadline) = (Vec::new(), 0, Instant::now() + GATHER_TIMEOUT);
    while all.len() + 1 < inbox.pace.rows_max && end < BYTES_MAX {
        match Repetition::at(inbox.unread(), end, portal) {
            Next::Found(repetition) => {
                end = repetition.end;
                all.push(repetition);
            }
            Next::Incomplete
                if inbox.unread().len() < BYTES_MAX && inbox.read_more(client, deadline).await => {}
            Next::Incomplete | Next::Other => break,
        }
    }
    all
}

/// Reads the parameters of a portal and of its repetitions, up to the first that must run alone.
fn read_batch(
    session: &Session,
    statement: &Statement,
    portal: &Portal<WireStatement>,
    repetitions: &[Repetition],
    unread: &[u8],
) -> Option<Batch> {
    let (own, settings) = (&portal.statement.statement, InputSettings::of(session, statement));
    let read = |at: usize, bytes: Option<&[u8]>, is_binary: bool| {
        let types = (own.prepared.parameters.get(at)?, own.parameters.get(at)?);
        let reads_clock =
            !is_binary && bytes.is_some_and(|text| StatementClock::is_read_by(text, types.0));
        decode::parameter(bytes, is_binary, types, &settings).ok().filter(|_| !reads_clock)
    };
    let first = portal.parameters.iter().enumerate();
    let first =
        first.map(|(at, it)| read(at, it.as_deref(), portal.parameter_format.is_binary(at)));
    let mut row: Vec<ScalarValue> = first.collect::<Option<_>>()?;
    let mut builder = BatchBuilder::new(row.len(), repetitions.len() + 1);
    let mut later = repetitions.iter();
    while builder.push(&mut row)
        && let Some(next) = later.next()
        && next.read_values(unread, portal, &mut row, &read).is_some()
    {}
    builder.finish()
}

/// Returns the rows of RETURNING, one for each statement that has written one.
fn returned_rows(
    session: &Session,
    portal: &Portal<WireStatement>,
    output: Output,
) -> PgWireResult<Option<BoxStream<'static, PgWireResult<DataRow>>>> {
    let Output::Returned(_, rows) = output else { return Ok(None) };
    check_described(&portal.statement.statement.prepared, &rows.schema()).map_err(wire_error)?;
    let forms = result_forms(session, portal, &rows.schema());
    Ok(Some(DataRows::new(rows, forms, Style::of(session)).into_stream().boxed()))
}

/// Answers the Execute of the portal, and then all messages of its repetitions.
async fn answer(
    client: &mut Socket,
    answers: &Answers,
    repetitions: &[Repetition],
    skipped: &[usize],
    mut returned: Option<BoxStream<'static, PgWireResult<DataRow>>>,
) -> PgWireResult<()> {
    let mut skipped = skipped.iter().peekable();
    for (row, repetition) in std::iter::once(None).chain(repetitions.iter().map(Some)).enumerate() {
        if let Some(Repetition { has_parse, has_describe, .. }) = repetition {
            let before = [
                (*has_parse, &answers.parsed),
                (true, &answers.bound),
                (*has_describe, &answers.described),
            ];
            for (_, answer) in before.into_iter().filter(|(is_asked, _)| *is_asked) {
                client.write_buffer_mut().extend_from_slice(answer);
            }
        }
        let has_written = skipped.next_if_eq(&&row).is_none();
        if let Some(rows) = returned.as_mut().filter(|_| has_written)
            && let Some(own) = rows.try_next().await?
        {
            client.feed(PgWireBackendMessage::DataRow(own)).await?;
        }
        client.write_buffer_mut().extend_from_slice(&answers.completed[usize::from(has_written)]);
    }
    if client.write_buffer().len() >= client.backpressure_boundary() {
        client.flush().await?;
    }
    Ok(())
}

impl Answers {
    fn of(session: &Session, portal: &Portal<WireStatement>) -> PgWireResult<Self> {
        use PgWireBackendMessage as Message;
        let encoded = |message: Message| {
            let mut bytes = BytesMut::new();
            message.encode(&mut bytes).map(|()| bytes)
        };
        let tag =
            |rows| Message::CommandComplete(Tag::new("INSERT").with_oid(0).with_rows(rows).into());
        let description = match &portal.statement.statement.prepared.columns {
            Some(columns) => Message::RowDescription(row_description(
                session,
                columns,
                &portal.result_column_format,
            )),
            None => Message::NoData(NoData::new()),
        };
        Ok(Self {
            parsed: encoded(Message::ParseComplete(ParseComplete::new()))?,
            bound: encoded(Message::BindComplete(BindComplete::new()))?,
            described: encoded(description)?,
            completed: [encoded(tag(0))?, encoded(tag(1))?],
        })
    }
}
