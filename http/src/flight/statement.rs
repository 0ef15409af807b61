//! Statements of Flight SQL: their handles, their parameters, and how they run.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow_flight::FlightData;
use arrow_flight::sql::{ActionCreatePreparedStatementResult, Command};
use futures::TryStreamExt;
use model::sqlstate;
use prost::Message;
use query::{ChannelAction, Error, Output, Prepared, ScalarValue, Session, Statement};

use super::decode::BatchDecoder;
use super::encode::schema_bytes;
use super::types::{conform_all, plain_schema, without_numerics};
use super::{parameters, refuse_transaction};
use crate::auth::use_database;
use crate::call::Shared;
use crate::failure::Failure;
use crate::grpc::{self, GrpcCall};
use crate::sql::ResultRows;

/// The most bytes of a query's parameters. A client gets them back twice in one message.
const PARAMETERS_BYTES_MAX: usize = 1 << 20;
/// The errors that other types of parameters may remove.
const TYPE_ERRORS: [&str; 3] =
    [sqlstate::UNDEFINED_FUNCTION, sqlstate::AMBIGUOUS_FUNCTION, sqlstate::DATATYPE_MISMATCH];

/// What a ticket or the handle of a prepared statement holds.
// FORMAT: docs/formats/flight_handle.md, v1
#[derive(Message)]
pub(super) struct Handle {
    #[prost(string, tag = "1")]
    sql: String,
    #[prost(string, tag = "2")]
    tenant: String,
    #[prost(string, tag = "3")]
    database: String,
    /// The messages that bound the parameters, each behind its length.
    #[prost(bytes = "bytes", tag = "4")]
    parameters: bytes::Bytes,
}

/// A prepared statement with one row of parameters.
pub(super) struct BoundStatement {
    prepared: Prepared,
    values: Vec<ArrayRef>,
    /// Chooses the types in which its result is sent.
    sent_schema: fn(&SchemaRef) -> SchemaRef,
}

impl Handle {
    pub(super) fn new(sql: &str, session: &Session) -> Self {
        let (tenant, database) = (session.tenant_name(), session.database_name());
        Self { sql: query::without_iox(session, sql), tenant, database, ..Self::default() }
    }

    /// Returns the statement of a command, if it has one, and makes its database the session's.
    pub(super) fn of(command: &Command, session: &Session) -> Result<Option<Self>, Failure> {
        let new = |sql, id| refuse_transaction(id).map(|()| Some(Self::new(sql, session)));
        let bytes = match command {
            Command::CommandStatementQuery(it) => {
                return new(&it.query, it.transaction_id.as_ref());
            }
            Command::CommandStatementUpdate(it) => {
                return new(&it.query, it.transaction_id.as_ref());
            }
            Command::CommandPreparedStatementQuery(it) => &it.prepared_statement_handle,
            Command::CommandPreparedStatementUpdate(it) => &it.prepared_statement_handle,
            Command::TicketStatementQuery(it) => &it.statement_handle,
            _ => return Ok(None),
        };
        let handle: Self = grpc::decode(bytes.clone())?;
        if handle.tenant != session.tenant_name() {
            return Err(Failure::bad_request("the handle is of another tenant than the call"));
        }
        use_database(session, &handle.database)?;
        Ok(Some(handle))
    }

    /// Returns the text and the types that are meant for a user.
    fn meaning(&self, session: &Session, shared: &Shared) -> (String, fn(&SchemaRef) -> SchemaRef) {
        match shared.influxdb3_users.iter().any(|user| user == session.user_name()) {
            true => (query::with_influxdb3_types(&self.sql), without_numerics),
            false => (self.sql.clone(), plain_schema),
        }
    }

    /// Prepares the statement, and returns its columns and the types of its parameters.
    pub(super) async fn describe(
        &self,
        session: &Arc<Session>,
        shared: &Shared,
    ) -> Result<ActionCreatePreparedStatementResult, Failure> {
        let prepared_statement_handle = self.encode_to_vec().into();
        let (sql, sent_schema) = self.meaning(session, shared);
        let bound = match query::prepare(session, &sql, &[], &[]).await {
            // `now() - $1` has a type only once its value is bound.
            Err(error) if TYPE_ERRORS.contains(&error.sqlstate) && self.sql.contains("$1") => {
                let undescribed = ActionCreatePreparedStatementResult::default();
                return Ok(ActionCreatePreparedStatementResult {
                    prepared_statement_handle,
                    ..undescribed
                });
            }
            prepared => BoundStatement { prepared: prepared?, values: Vec::new(), sent_schema },
        };
        let field = |(wanted, number): (&DataType, usize)| {
            Field::new(format!("${number}"), wanted.clone(), true)
        };
        let parameters: Vec<_> = bound.prepared.parameters.iter().zip(1..).map(field).collect();
        Ok(ActionCreatePreparedStatementResult {
            prepared_statement_handle,
            dataset_schema: schema_bytes(&bound.columns())?,
            parameter_schema: schema_bytes(&plain_schema(&Arc::new(Schema::new(parameters))))?,
        })
    }

    /// Replaces the parameters by those that a call sends.
    pub(super) async fn with_parameters(
        self,
        call: &mut GrpcCall,
        first: FlightData,
    ) -> Result<Self, Failure> {
        let mut all = first.encode_length_delimited_to_vec();
        while let Some(message) = call.next().await? {
            if all.len() + message.len() > PARAMETERS_BYTES_MAX {
                let message = format!("the parameters have more than {PARAMETERS_BYTES_MAX} bytes");
                let error = Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message);
                return Err(error.hint("run it as an update, or ingest the values").into());
            }
            let data = FlightData { flight_descriptor: None, ..grpc::decode(message)? };
            all.extend(data.encode_length_delimited_to_vec());
        }
        Ok(Self { parameters: all.into(), ..self })
    }

    /// Prepares the statement for the types of the parameters that it holds.
    pub(super) async fn bind(
        &self,
        session: &Arc<Session>,
        shared: &Shared,
    ) -> Result<BoundStatement, Failure> {
        let (mut decoder, mut rest, mut values) =
            (BatchDecoder::new(), self.parameters.clone(), Vec::new());
        while !rest.is_empty() {
            let data = FlightData::decode_length_delimited(&mut rest);
            let data = data.map_err(|error| Failure::bad_request(error.to_string()))?;
            match decoder.decode(&data, &shared.bodies)?.filter(|rows| rows.num_rows() > 0) {
                None => {}
                Some(row) if row.num_rows() == 1 && values.is_empty() => {
                    values = row.columns().to_vec();
                }
                Some(_) => {
                    let error = Error::unsupported("a query with several rows of parameters");
                    return Err(error.hint("run it as an update, or once for each row").into());
                }
            }
        }
        let (sql, sent_schema) = self.meaning(session, shared);
        let prepared = parameters::prepare(session, &sql, &values).await?;
        Ok(BoundStatement { prepared, values, sent_schema })
    }

    /// Runs the statements of the text in one transaction. Returns how many rows they changed.
    pub(super) async fn run_script(&self, session: &Arc<Session>) -> Result<u64, Failure> {
        let (statements, mut count) = (query::parse(session, &self.sql)?, 0);
        statements.iter().try_for_each(check_stateless)?;
        for statement in &statements {
            if statements.len() > 1 {
                session.begin_implicit();
            }
            count += update(session, statement, &[]).await?;
        }
        query::commit_implicit(session).await?;
        Ok(count)
    }

    /// Runs the statement for each row of parameters that a call sends, all in one transaction.
    pub(super) async fn run_for_each_row(
        &self,
        call: &mut GrpcCall,
        first: FlightData,
    ) -> Result<u64, Failure> {
        let (mut batches, mut count) = (BatchDecoder::open(call, first).await?, 0);
        let session = &Arc::clone(&call.session);
        if batches.plain.fields().is_empty() {
            return self.run_script(session).await;
        }
        let none = RecordBatch::new_empty(Arc::clone(&batches.plain));
        let prepared = parameters::prepare(session, &self.sql, none.columns()).await?;
        let Some(statement) = &prepared.statement else { return Ok(0) };
        check_stateless(statement)?;
        session.begin_implicit();
        while let Some(batch) = batches.next(call).await? {
            for row in 0..batch.num_rows() {
                let values = parameters::bind(session, &prepared, batch.columns(), row)?;
                count += update(session, statement, &values).await?;
                // A statement whose rows wait for the commit never yields by itself.
                tokio::task::coop::consume_budget().await;
            }
        }
        query::commit_implicit(session).await?;
        Ok(count)
    }
}

impl BoundStatement {
    /// Returns the columns of the result, which are none for a statement without rows.
    pub(super) fn columns(&self) -> SchemaRef {
        self.prepared.columns.as_ref().map_or_else(|| Arc::new(Schema::empty()), self.sent_schema)
    }

    /// Returns the columns, unless the statement changes something: its client must wait for it.
    pub(super) fn query_columns(&self) -> Option<SchemaRef> {
        let statement = self.prepared.statement.as_deref();
        matches!(statement, Some(Statement::Query(_) | Statement::Show(_))).then(|| self.columns())
    }

    /// Runs the statement. What it changes is committed when this returns.
    pub(super) async fn query(&self, session: &Arc<Session>) -> Result<ResultRows, Failure> {
        let Some(statement) = &self.prepared.statement else {
            return Ok(ResultRows::of_output(Output::Empty));
        };
        check_stateless(statement)?;
        let values = parameters::bind(session, &self.prepared, &self.values, 0)?;
        let rows = ResultRows::of_output(query::execute(session, statement, &values).await?);
        query::commit_implicit(session).await?;
        Ok(conform_all((self.sent_schema)(&rows.schema), rows))
    }
}

async fn update(
    session: &Arc<Session>,
    statement: &Statement,
    values: &[ScalarValue],
) -> query::Result<u64> {
    let batches = match query::execute(session, statement, values).await? {
        Output::Affected(_, count) => return Ok(count),
        other => ResultRows::of_output(other).batches,
    };
    batches.try_fold(0, |count, batch| async move { Ok(count + batch.num_rows() as u64) }).await
}

/// Refuses a statement whose effect would be gone by the next call, so that nobody relies on it.
fn check_stateless(statement: &Statement) -> query::Result<()> {
    const DRIVER: &str = "use a PostgreSQL driver";
    let (what, remedy) = match statement {
        Statement::Begin(..)
        | Statement::Commit
        | Statement::Chain(_)
        | Statement::PrepareTransaction
        | Statement::Rollback
        | Statement::SetTransaction(_) => ("a transaction", DRIVER),
        Statement::Set(..) | Statement::Use(_) | Statement::SetTransactionDefaults(_) => {
            ("SET or USE", "send the header database, timezone or consistency")
        }
        Statement::Copy(_) => ("COPY", "use bulk ingestion or a query"),
        Statement::CreateTemporary(_) => ("a temporary table", DRIVER),
        Statement::Prepare(..) | Statement::Declare(..) => ("PREPARE or DECLARE", DRIVER),
        Statement::Channel(ChannelAction::Listen(_)) => ("LISTEN", DRIVER),
        _ => return Ok(()),
    };
    Err(Error::unsupported(format!("{what} over Flight")).hint(remedy))
}
