//! The extended query protocol: parse, bind, describe, execute.
//!
//! pgwire's own handlers gather all rows before they send the first, and trust the counts that
//! clients send; these do neither.

use std::sync::Arc;

use futures::{SinkExt, StreamExt};
use model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
use pgwire::api::portal::{Format, Portal, PortalExecutionState};
use pgwire::api::query::{send_execution_response, send_ready_for_query};
use pgwire::api::results::{QueryResponse, Tag};
use pgwire::api::stmt::StoredStatement;
use pgwire::api::store::{Entry, PortalStore};
use pgwire::api::{ClientInfo, ClientPortalStore, DEFAULT_NAME};
use pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete,
    PortalSuspended, TARGET_TYPE_BYTE_STATEMENT,
};
use pgwire::messages::response::{EmptyQueryResponse, TransactionStatus};
use query::wire_type::{Codec, WireType};
use query::{Error, FetchCount, LongInsert, Output, Prepared, ScalarValue, Session, Statement};

use crate::connection::{Connection, Socket, wire_error};
use crate::data_rows::DataRows;
use crate::description::{Revalidation, check_described, row_description};
use crate::encode::{Form, Style};
use crate::inbox::Inbox;
use crate::simple::{copying, tag, tag_of_rows};
use crate::{copy, decode};

/// A prepared statement, as pgwire keeps it.
#[derive(Clone)]
pub(crate) struct WireStatement {
    pub(crate) prepared: Arc<Prepared>,
    pub(crate) parameters: Vec<WireType>,
    /// `None` for a statement without rows, and for one of PREPARE.
    revalidation: Option<Arc<Revalidation>>,
    /// Present for an INSERT without a name.
    pub(crate) unnamed: Option<Arc<UnnamedInsert>>,
}

/// The part that is kept of the Parse of an INSERT without a name.
pub(crate) struct UnnamedInsert {
    /// A pipeline may send it again for each row.
    pub(crate) message: Parse,
    /// Present if only the shape of its rows is prepared.
    pub(crate) long: Option<LongInsert>,
}

fn missing_statement(name: &str) -> PgWireError {
    wire_error(query::missing_statement(name))
}

fn missing_portal(name: &str) -> PgWireError {
    wire_error(Error::new("34000", format!("portal \"{name}\" does not exist")))
}

fn check_bind(bind: &Bind, statement: &WireStatement) -> PgWireResult<()> {
    let refuse = |message: String| Err(wire_error(Error::new("08P01", message)));
    let (given, wanted) = (bind.parameters.len(), statement.parameters.len());
    if given != wanted {
        return refuse(format!(
            "bind message supplies {given} parameters, but the statement requires {wanted}"
        ));
    }
    let formats = bind.parameter_format_codes.len();
    if formats > 1 && formats != wanted {
        return refuse(format!(
            "bind message has {formats} parameter formats but {wanted} parameters"
        ));
    }
    let columns = statement.prepared.columns.as_ref().map_or(0, |schema| schema.fields().len());
    let formats = bind.result_column_format_codes.len();
    if formats > 1 && formats != columns {
        return refuse(format!(
            "bind message has {formats} result formats but query has {columns} columns"
        ));
    }
    let mut codes = bind.parameter_format_codes.iter().chain(&bind.result_column_format_codes);
    if codes.any(|code| !matches!(code, 0 | 1)) {
        return Err(wire_error(Error::new("22023", "unsupported format code")));
    }
    Ok(())
}

impl Connection {
    pub(crate) async fn on_parse(&self, client: &mut Socket, message: Parse) -> PgWireResult<()> {
        let session = self.session()?;
        let declared: Vec<_> = message
            .type_oids
            .iter()
            .map(|oid| session.wire_type_of_oid(oid.cast_signed()))
            .collect();
        let types: Vec<_> = declared.iter().map(|ty| ty.as_ref()?.declared_form()).collect();
        let version = session.catalog_version();
        let (prepared, long) = match prepare_long_insert(session, &message).await {
            Some((prepared, long)) => (Ok(prepared), Some(long)),
            None => {
                (query::prepare(session, &message.query, &types, &message.type_oids).await, None)
            }
        };
        let prepared =
            prepared.map_err(|error| wire_error(query::located(error, &message.query)))?;
        let source = || query::PreparedBy::Protocol {
            text: message.query.as_str().into(),
            declared: types.clone(),
            oids: message.type_oids.clone(),
        };
        let revalidation = prepared.columns.is_some().then(|| Revalidation::new(source(), version));
        let prepared = match &message.name {
            None => Arc::new(prepared),
            Some(name) => {
                let kept = session.keep_prepared(name, prepared, source()).map_err(wire_error)?;
                self.statement_names.lock().insert(name.to_owned());
                kept
            }
        };
        let parameters = parameter_types(session, &prepared, &declared);
        let (name, revalidation) = (message.name.clone(), revalidation.map(Arc::new));
        let is_insert = matches!(prepared.statement.as_deref(), Some(Statement::Insert(_)));
        let unnamed =
            (is_insert && name.is_none()).then(|| Arc::new(UnnamedInsert { message, long }));
        put_statement(
            client,
            name.as_deref(),
            WireStatement { prepared, parameters, revalidation, unnamed },
        );
        client.feed(PgWireBackendMessage::ParseComplete(ParseComplete::new())).await?;
        Ok(())
    }

    pub(crate) async fn on_bind(&self, client: &mut Socket, message: Bind) -> PgWireResult<()> {
        let portal_name = message.portal_name.as_deref().unwrap_or(DEFAULT_NAME);
        match self.statement(client, message.statement_name.as_deref())? {
            Entry::Value(mut statement) => {
                check_bind(&message, &statement.statement)?;
                let WireStatement { prepared, revalidation, .. } = &statement.statement;
                if let Some(revalidation) = revalidation {
                    revalidation.check(self.session()?, prepared).await.map_err(wire_error)?;
                }
                if prepared.source.is_some() {
                    let prepared = query::with_tree(self.session()?, Arc::clone(prepared)).await;
                    let prepared = prepared.map_err(wire_error)?;
                    statement = stored(
                        &statement.id,
                        WireStatement { prepared, ..statement.statement.clone() },
                    );
                }
                if let Some(name) = &message.portal_name {
                    let values = message.parameters.iter().flatten().map(|value| value.len());
                    let bytes = values.sum::<usize>() + statement.statement.prepared.size_bytes();
                    let lease = self.session()?.system.memory.lease(bytes + 2 * name.len());
                    self.portal_memory.lock().insert(name.clone(), lease.map_err(wire_error)?);
                }
                let portal = Portal::try_new(&message, statement)?;
                client.portal_store().put_portal(Arc::new(portal));
            }
            Entry::Empty => client.portal_store().put_empty_portal(portal_name),
        }
        client.feed(PgWireBackendMessage::BindComplete(BindComplete::new())).await?;
        Ok(())
    }

    pub(crate) async fn on_describe(
        &self,
        client: &mut Socket,
        message: Describe,
    ) -> PgWireResult<()> {
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        let mut of_cursor = None;
        let (statement, format) = if message.target_type == TARGET_TYPE_BYTE_STATEMENT {
            let found = match self.statement(client, message.name.as_deref())? {
                Entry::Value(statement) => Some(statement.statement.clone()),
                Entry::Empty => None,
            };
            let parameters = found.as_ref().map(|statement| statement.parameters.as_slice());
            let oids =
                parameters.unwrap_or_default().iter().map(|ty| ty.oid.cast_unsigned()).collect();
            let description = ParameterDescription::new(oids);
            client.feed(PgWireBackendMessage::ParameterDescription(description)).await?;
            (found, Format::UnifiedText)
        } else {
            match client.portal_store().get_portal(name) {
                Some(Entry::Value(portal)) => {
                    (Some(portal.statement.statement.clone()), portal.result_column_format.clone())
                }
                Some(Entry::Empty) => (None, Format::UnifiedText),
                None => {
                    // A cursor of DECLARE is a portal.
                    of_cursor = self.session()?.cursor_columns(name);
                    if of_cursor.is_none() {
                        return Err(missing_portal(name));
                    }
                    (None, Format::UnifiedText)
                }
            }
        };
        let columns = statement.and_then(|statement| statement.prepared.columns.clone());
        let columns = columns.or(of_cursor);
        let answer = match columns {
            None => PgWireBackendMessage::NoData(NoData::new()),
            Some(schema) => PgWireBackendMessage::RowDescription(row_description(
                self.session()?,
                &schema,
                &format,
            )),
        };
        client.feed(answer).await?;
        Ok(())
    }

    pub(crate) async fn on_execute(
        &self,
        client: &mut Socket,
        inbox: &mut Inbox,
        message: Execute,
    ) -> PgWireResult<()> {
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        let portal = match client.portal_store().get_portal(name) {
            Some(Entry::Value(portal)) => portal,
            Some(Entry::Empty) => {
                let empty = PgWireBackendMessage::EmptyQueryResponse(EmptyQueryResponse::new());
                client.feed(empty).await?;
                return Ok(());
            }
            None => return self.fetch(client, name, message.max_rows).await,
        };
        if let Some(statement) = &portal.statement.statement.prepared.statement {
            query::check_not_failed(self.session()?, statement).map_err(wire_error)?;
        }
        // Zero and below: all rows.
        let rows_max = usize::try_from(message.max_rows).unwrap_or(0);
        let outcome = match self.run_pipelined(client, inbox, &portal, rows_max).await {
            Ok(false) => self.run_portal(client, &portal, rows_max).await,
            ran => ran.map(drop),
        };
        if outcome.is_err() {
            *portal.state.lock().await = failed(name);
        }
        outcome
    }

    async fn run_portal(
        &self,
        client: &mut Socket,
        portal: &Portal<WireStatement>,
        rows_max: usize,
    ) -> PgWireResult<()> {
        let mut state = portal.state.lock().await;
        if matches!(*state, PortalExecutionState::Initial) {
            *state = PortalExecutionState::Finished;
            let Some(rows) = self.start(client, portal).await? else { return Ok(()) };
            if rows_max == 0 {
                let sent = rows.send(client).await?;
                return send_execution_response(client, self.tag_of(portal, sent)?).await;
            }
            *state = suspended(rows);
        }
        let PortalExecutionState::Suspended(rows) = &mut *state else {
            return send_execution_response(client, Tag::new("SELECT").with_rows(0)).await;
        };
        match send_rows(client, rows, rows_max).await? {
            (_, true) => {
                let suspended = PgWireBackendMessage::PortalSuspended(PortalSuspended::new());
                client.feed(suspended).await?;
                Ok(())
            }
            (sent, false) => {
                let tag = self.tag_of(portal, sent)?;
                *state = PortalExecutionState::Finished;
                send_execution_response(client, tag).await
            }
        }
    }

    fn tag_of(&self, portal: &Portal<WireStatement>, sent: usize) -> PgWireResult<Tag> {
        Ok(match &portal.statement.statement.prepared.statement {
            Some(statement) => tag_of_rows(self.session()?, statement, sent),
            None => Tag::new("SELECT").with_rows(sent),
        })
    }

    pub(crate) async fn on_close(&self, client: &mut Socket, message: Close) -> PgWireResult<()> {
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        // What is not there is closed already.
        if message.target_type == TARGET_TYPE_BYTE_STATEMENT {
            self.drop_statement(client, name);
            self.session()?.forget_prepared(name);
        } else {
            client.portal_store().rm_portal(name);
            self.portal_memory.lock().remove(name);
            self.session()?.close_cursor(name);
        }
        client.feed(PgWireBackendMessage::CloseComplete(CloseComplete::new())).await?;
        Ok(())
    }

    pub(crate) async fn on_sync(&self, client: &mut Socket) -> PgWireResult<()> {
        if let Err(error) = self.commit_implicit(client).await {
            // Sent here: after an error that is returned, the connection waits for another Sync.
            client.feed(PgWireBackendMessage::ErrorResponse(ErrorInfo::from(error).into())).await?;
        }
        let status = client.transaction_status();
        if status == TransactionStatus::Idle {
            // Portals end with the block of statements that they are of.
            client.portal_store().clear_portals();
            self.portal_memory.lock().clear();
        }
        self.send_notifications(client).await?;
        send_ready_for_query(client, status).await
    }
}

/// Prepares only the shape of a long INSERT without a name or parameters. Errors are left to its whole text.
async fn prepare_long_insert(
    session: &Arc<Session>,
    message: &Parse,
) -> Option<(Prepared, LongInsert)> {
    let is_bare = message.name.is_none() && message.type_oids.is_empty();
    let long = is_bare.then(|| LongInsert::read(session, &message.query))??;
    let template = query::prepare(session, &long.template_text, &[], &[]).await.ok()?;
    Some((Prepared { parameters: Vec::new(), oids: Vec::new(), ..template }, long))
}

/// Returns the type of each parameter: the declared one, or else that of its place.
fn parameter_types(
    session: &Session,
    prepared: &Prepared,
    declared: &[Option<WireType>],
) -> Vec<WireType> {
    let ty = |(at, oid): (usize, i32)| match declared.get(at).cloned().flatten() {
        Some(ty) => ty,
        None => session.wire_type_of_oid(oid).unwrap_or(WireType::TEXT),
    };
    prepared.parameter_oids().enumerate().map(ty).collect()
}

/// Keeps a statement for the messages to come.
fn put_statement(client: &mut Socket, name: Option<&str>, statement: WireStatement) {
    let name = name.unwrap_or(DEFAULT_NAME);
    match statement.prepared.is_empty() {
        true => client.portal_store().put_empty_statement(name),
        false => client.portal_store().put_statement(stored(name, statement)),
    }
}

fn stored(name: &str, statement: WireStatement) -> Arc<StoredStatement<WireStatement>> {
    Arc::new(StoredStatement::new(name.to_owned(), statement, Vec::new()))
}

impl Connection {
    /// Drops what pgwire keeps of deallocated statements, whose memory is no longer counted.
    pub(crate) fn drop_deallocated(&self, client: &Socket, session: &Session, done: &Statement) {
        let mut names = self.statement_names.lock();
        if matches!(done, Statement::Deallocate(_) | Statement::DiscardAll)
            || names.len() > session.kept.prepared.lock().len()
        {
            for gone in names.extract_if(|name| session.kept_prepared(name).is_none()) {
                client.portal_store().rm_statement(&gone);
            }
        }
    }

    fn drop_statement(&self, client: &Socket, name: &str) {
        self.statement_names.lock().remove(name);
        client.portal_store().rm_statement(name);
    }

    /// Returns a prepared statement. What has a name is the session's: PREPARE and DEALLOCATE know it too.
    fn statement(
        &self,
        client: &mut Socket,
        name: Option<&str>,
    ) -> PgWireResult<Entry<StoredStatement<WireStatement>>> {
        let Some(name) = name else {
            let found = client.portal_store().get_statement(DEFAULT_NAME);
            return found.ok_or_else(|| missing_statement(""));
        };
        let Some(kept) = self.session()?.kept_prepared(name) else {
            self.drop_statement(client, name);
            return Err(missing_statement(name));
        };
        let is_same = match client.portal_store().get_statement(name) {
            Some(Entry::Value(found)) => Arc::ptr_eq(&found.statement.prepared, &kept),
            Some(Entry::Empty) => kept.is_empty(),
            None => false,
        };
        if !is_same {
            self.statement_names.lock().insert(name.to_owned());
            let parameters = parameter_types(self.session()?, &kept, &[]);
            put_statement(
                client,
                Some(name),
                WireStatement { prepared: kept, parameters, revalidation: None, unnamed: None },
            );
        }
        client.portal_store().get_statement(name).ok_or_else(|| missing_statement(name))
    }

    /// Returns whether a Bind that names the statement of a portal would find the same one.
    pub(crate) fn is_still_prepared(
        &self,
        client: &mut Socket,
        portal: &Portal<WireStatement>,
    ) -> bool {
        let name = Some(portal.statement.id.as_str()).filter(|name| *name != DEFAULT_NAME);
        matches!(self.statement(client, name), Ok(Entry::Value(found)) if Arc::ptr_eq(&found, &portal.statement))
    }

    /// Passes over rows of a portal, or closes it, where a statement names one as if it were a cursor.
    pub(crate) async fn use_as_cursor(
        &self,
        client: &mut Socket,
        statement: &Statement,
    ) -> PgWireResult<Option<Tag>> {
        let (Statement::Move(name, _) | Statement::Close(Some(name))) = statement else {
            return Ok(None);
        };
        let Some(Entry::Value(portal)) = client.portal_store().get_portal(name) else {
            return Ok(None);
        };
        query::check_not_failed(self.session()?, statement).map_err(wire_error)?;
        let left = match statement {
            Statement::Move(_, FetchCount::Rows(rows)) => *rows,
            Statement::Move(_, FetchCount::All) => usize::MAX,
            Statement::Move(..) => return Ok(None),
            _ => {
                client.portal_store().rm_portal(name);
                self.portal_memory.lock().remove(name);
                return Ok(Some(Tag::new("CLOSE CURSOR")));
            }
        };
        let mut state = portal.state.lock().await;
        // An error leaves it failed.
        let mut current = std::mem::replace(&mut *state, failed(name));
        if matches!(current, PortalExecutionState::Initial) {
            let Some(rows) = self.start(client, &portal).await? else { return Ok(None) };
            current = suspended(rows);
        }
        let mut passed = 0;
        if let PortalExecutionState::Suspended(rows) = &mut current {
            while passed < left && rows.data_rows.next().await.transpose()?.is_some() {
                passed += 1;
            }
        }
        *state = current;
        Ok(Some(Tag::new("MOVE").with_rows(passed)))
    }

    /// Sends rows of a cursor of DECLARE, which is a portal.
    async fn fetch(&self, client: &mut Socket, name: &str, rows_max: i32) -> PgWireResult<()> {
        let session = self.session()?;
        if session.cursor_columns(name).is_none() {
            return Err(missing_portal(name));
        }
        let wanted = usize::try_from(rows_max).ok().filter(|rows| *rows > 0);
        let statement =
            Statement::Fetch(name.to_owned(), wanted.map_or(FetchCount::All, FetchCount::Rows));
        let output = self.execute(client, &statement, &[], "").await?;
        let (Output::Rows(rows) | Output::Fetched(rows)) = output else {
            return Err(missing_portal(name));
        };
        let forms = vec![Form::Text; rows.schema().fields().len()];
        let sent = DataRows::new(rows, forms, Style::of(session)).send(client).await?;
        if wanted == Some(sent) {
            let suspended = PgWireBackendMessage::PortalSuspended(PortalSuspended::new());
            client.feed(suspended).await?;
            return Ok(());
        }
        send_execution_response(client, Tag::new("SELECT").with_rows(sent)).await
    }

    /// Runs a portal's statement. Answers by itself where there are no rows.
    async fn start(
        &self,
        client: &mut Socket,
        portal: &Portal<WireStatement>,
    ) -> PgWireResult<Option<DataRows>> {
        let prepared = &portal.statement.statement.prepared;
        let Some(statement) = &prepared.statement else { return Ok(None) };
        let session = self.session()?;
        let _clock =
            portal.parameters.iter().zip(&prepared.parameters).find_map(|(text, wanted)| {
                query::StatementClock::for_parameter(session, text.as_deref()?, wanted)
            });
        let settings = decode::InputSettings::of(session, statement);
        let types = prepared.parameters.iter().zip(&portal.statement.statement.parameters);
        let params = portal.parameters.iter().zip(types).enumerate().map(|(at, (bytes, types))| {
            let is_binary = portal.parameter_format.is_binary(at);
            let value = decode::parameter(bytes.as_deref(), is_binary, types, &settings);
            value.map_err(|mut error| {
                error.message = format!("{} (parameter ${})", error.message, at + 1);
                wire_error(error)
            })
        });
        let params: Vec<ScalarValue> = params.collect::<PgWireResult<_>>()?;
        let output = match portal.statement.statement.unnamed.as_deref() {
            Some(UnnamedInsert { message, long: Some(long) }) => {
                self.execute_long(client, long, &message.query).await
            }
            _ => self.execute(client, statement, &params, "").await,
        };
        // Notices belong to the statement that gave them, also where it failed.
        self.send_asides(client).await?;
        let output = output?;
        match output {
            Output::Rows(rows) | Output::Fetched(rows) | Output::Returned(_, rows) => {
                check_described(prepared, &rows.schema()).map_err(wire_error)?;
                let forms = result_forms(session, portal, &rows.schema());
                // What was set by the statement itself holds for its rows.
                let style = Style::of(self.session()?);
                Ok(Some(DataRows::new(rows, forms, style)))
            }
            Output::CopyIn(rows) => {
                copy::begin(client, &rows, true).await?;
                *self.copy.lock().await = Some(rows);
                copying(client, true);
                Ok(None)
            }
            Output::CopyOut(rows) => {
                copy::send(client, rows, self.session()?).await?;
                Ok(None)
            }
            other => {
                if let Some(tag) = tag(&other) {
                    send_execution_response(client, tag).await?;
                }
                Ok(None)
            }
        }
    }
}

/// Returns how the columns of a portal are written.
pub(crate) fn result_forms(
    session: &Session,
    portal: &Portal<WireStatement>,
    columns: &arrow::datatypes::Schema,
) -> Vec<Form> {
    let described = portal.statement.statement.prepared.columns.as_deref().unwrap_or(columns);
    let form = |at: usize| {
        if !portal.result_column_format.is_binary(at) {
            return Form::Text;
        }
        // A row is computed as a text, so only the description tells how the client reads it.
        let [told, computed] = [described, columns].map(|all| session.wire_type(all.field(at)));
        let is_row = |ty: &WireType| matches!(ty.element().codec, Codec::Record(_));
        Form::binary(if is_row(&told) || is_row(&computed) { told } else { computed })
    };
    (0..columns.fields().len()).map(form).collect()
}

/// Returns the state of a portal after an error. It outlives a rollback to a savepoint.
fn failed(name: &str) -> PortalExecutionState {
    let error =
        Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, format!("portal \"{name}\" cannot be run"));
    let errors = futures::stream::repeat(error).map(|error| Err(wire_error(error)));
    PortalExecutionState::Suspended(QueryResponse::new(Arc::default(), errors))
}

fn suspended(rows: DataRows) -> PortalExecutionState {
    PortalExecutionState::Suspended(QueryResponse::new(Arc::default(), rows.into_stream()))
}

/// Sends up to `rows_max` rows, all where it is 0. Returns how many, and whether there may be more.
async fn send_rows(
    client: &mut Socket,
    rows: &mut QueryResponse,
    rows_max: usize,
) -> PgWireResult<(usize, bool)> {
    let mut sent = 0;
    loop {
        if rows_max != 0 && sent >= rows_max {
            return Ok((sent, true));
        }
        match rows.data_rows.next().await {
            Some(row) => {
                client.feed(PgWireBackendMessage::DataRow(row?)).await?;
                sent += 1;
            }
            None => return Ok((sent, false)),
        }
    }
}
