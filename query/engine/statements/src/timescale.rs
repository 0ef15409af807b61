//! TimescaleDB's extension and functions. What CnosDB has no use for is accepted, and says so.

use std::sync::Arc;

use catalog::timescale::{RETENTION, job_id};
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::{Command, Formats, ScheduleKind, TenantChange};
use model::hypertable::INTEGER_NOW;
use model::{TableSchema, sqlstate};
use runtime::access::{Need, Object};
use session::state::notice::Notice;
use session::state::prepared::Prepared;
use session::timescale::arguments::{Arguments, query_of};
use session::timescale::chunks::{Selection, integer_now, schedule_retention};
use session::timescale::results::{Answer, Row, over_rows};
use session::write::first_row::has_rows;
use session::{Session, planning};
use sql::fragment::Fragment;
use sql::statement::Statement;
use sql::statement::ordinary::{Ddl, HypertableOptions, TableAction};
use sql::statement::timescale::{Call, Function, Timescale, chunk_length};
use table_definitions::define::not_hypertable;
use values::error::{Error, Result};
use values::time_zone::parse_zoned_timestamp;

use crate::ddl::ordinary::{apply_ddl, in_transaction};
use crate::ddl::skip;
use crate::expiry;
use crate::nodes::require_formats;
use crate::output::{self, Output};
use crate::prepare::prepare_statement;

pub(crate) async fn run(
    session: &Arc<Session>,
    statement: &Timescale,
    params: &[ScalarValue],
) -> Result<Output> {
    session.check(Need::See)?;
    let call = match statement {
        Timescale::CreateExtension { if_not_exists } => {
            return create_extension(session, *if_not_exists).await;
        }
        Timescale::DropExtension { if_exists } => return drop_extension(session, *if_exists).await,
        Timescale::Call(call) => call,
    };
    // A query around the call that is wrong must fail before the call has its effect.
    answer(session, call, &[], params).await?;
    let mut rows = Vec::new();
    for arguments in Arguments::of(session, call, params).await? {
        rows.extend(rows_of(session, call, &arguments).await?);
    }
    Ok(answer(session, call, &rows, params).await?.map_or(Output::Done("CALL"), output::rows))
}

/// Describes a statement. Its parameters are those of the arguments.
pub(super) async fn prepare(
    session: &Session,
    statement: Box<Timescale>,
    declared: &[Option<DataType>],
) -> Result<Prepared> {
    let mut prepared = Prepared::default();
    if let Timescale::Call(call) = statement.as_ref() {
        prepared.parameters =
            prepare_statement(session, query_of(call), declared).await?.parameters;
        prepared.columns = match over_rows(session, call, &[])? {
            Answer::Nothing => None,
            Answer::Rows(rows) => Some(rows.schema()),
            Answer::Query(query, _held) => prepare_statement(session, query, &[]).await?.columns,
        };
    }
    Ok(Prepared { statement: Some(Arc::new(Statement::Timescale(statement))), ..prepared })
}

/// Returns what a statement makes of the rows of its function; `None` after CALL.
async fn answer(
    session: &Arc<Session>,
    call: &Call,
    rows: &[Row],
    params: &[ScalarValue],
) -> Result<Option<RecordBatch>> {
    Ok(match over_rows(session, call, rows)? {
        Answer::Nothing => None,
        Answer::Rows(rows) => Some(rows),
        Answer::Query(query, _held) => {
            let rows = planning::query(session, &query, params).await?;
            Some(concat_batches(&rows.schema(), &rows.try_collect::<Vec<_>>().await?)?)
        }
    })
}

fn has_extension(session: &Session) -> bool {
    session.catalog().tenant_by_id(session.identity().tenant).is_some_and(|one| one.has_timescale)
}

async fn create_extension(session: &Session, if_not_exists: bool) -> Result<Output> {
    const TAG: &str = "CREATE EXTENSION";
    match has_extension(session) {
        true if if_not_exists => {
            return Ok(skip(session, "extension", "timescaledb", "already exists", TAG));
        }
        true => {
            return Err(Error::new(
                sqlstate::DUPLICATE_OBJECT,
                "extension \"timescaledb\" already exists",
            ));
        }
        // Migrations begin with it, and need nothing of it.
        false if if_not_exists && session.check(Need::Extend).is_err() => {
            let reason = "works without it, and only an owner of the tenant can list it";
            return Ok(skip(session, "extension", "timescaledb", reason, TAG));
        }
        false => set_extension(session, true).await?,
    }
    session.notice(Notice::plain(
        "CnosDB implements the interface of TimescaleDB itself, in one version",
    ));
    Ok(Output::Done(TAG))
}

async fn drop_extension(session: &Session, if_exists: bool) -> Result<Output> {
    const TAG: &str = "DROP EXTENSION";
    match has_extension(session) {
        false if if_exists => Ok(skip(session, "extension", "timescaledb", "does not exist", TAG)),
        false => {
            Err(Error::new(sqlstate::UNDEFINED_OBJECT, "extension \"timescaledb\" does not exist"))
        }
        true => set_extension(session, false).await.map(|()| Output::Done(TAG)),
    }
}

async fn set_extension(session: &Session, is_created: bool) -> Result<()> {
    session.check(Need::Extend)?;
    require_formats(session, Formats::HYPERTABLES, "the extension timescaledb").await?;
    let (tenant, change) = (session.identity().tenant, TenantChange::Timescale(is_created));
    session.submit_all(vec![Command::AlterTenant { tenant, change }]).await
}

async fn rows_of(session: &Arc<Session>, call: &Call, arguments: &Arguments) -> Result<Vec<Row>> {
    let is_view = arguments.view(session).is_some();
    let value: ScalarValue = match call.function {
        Function::CreateHypertable | Function::CreateByRange => {
            return Ok(vec![create_hypertable(session, call.function, arguments).await?]);
        }
        Function::SetChunkInterval if is_view => {
            needless(session, call, arguments).map(|()| "".into())?
        }
        Function::ShowChunks | Function::DropChunks => {
            let Some(chunks) = Box::pin(Selection::of_call(session, arguments)).await? else {
                return Ok(Vec::new());
            };
            let times = match call.function {
                Function::DropChunks => expiry::drop_chunks(session, &chunks).await?,
                _ => chunks.occupied(session).await?,
            };
            return Ok(chunks.names(&times).into_iter().map(|name| vec![name.into()]).collect());
        }
        Function::SetChunkInterval => {
            let chunk_interval = Some(arguments.required("chunk_time_interval")?.to_owned());
            let options = HypertableOptions { chunk_interval, ..Default::default() };
            set_options(session, arguments, options).await?;
            "".into()
        }
        Function::SetIntegerNow => set_integer_now(session, arguments).await.map(|()| "".into())?,
        Function::AddRetention => add_retention(session, arguments).await?.into(),
        Function::RemoveRetention => {
            remove_retention(session, arguments).await.map(|()| "".into())?
        }
        Function::RowCount => {
            let count = Fragment::dotted(arguments.name()?).clause("SELECT count(*) FROM {0}");
            let row = planning::query(session, &count.statement()?, &[]).await?.try_next().await?;
            ScalarValue::try_from_array(
                row.ok_or_else(|| Error::internal("a count has a row"))?.column(0),
                0,
            )?
        }
        Function::DetailedSize => {
            let table = arguments.table(session)?;
            session.check(Need::Read(Object::table(table.database, table.id)))?;
            let bytes = session.database().cluster().table_bytes_here(table.id).cast_signed();
            let sizes = [bytes, 0, 0, bytes].map(ScalarValue::from);
            return Ok(vec![sizes.into_iter().chain([ScalarValue::Utf8(None)]).collect()]);
        }
        Function::AddNeedlessJob => needless(session, call, arguments).map(|()| (-1).into())?,
        Function::RemoveNeedlessJob => needless(session, call, arguments).map(|()| true.into())?,
        Function::NeedlessColumn => {
            return needless(session, call, arguments)
                .map(|()| vec![vec![(-1).into(), false.into()]]);
        }
    };
    Ok(vec![vec![value]])
}

async fn create_hypertable(
    session: &Arc<Session>,
    function: Function,
    arguments: &Arguments,
) -> Result<Row> {
    let (name, time) = (&arguments.name()?, arguments.required("time_column_name")?);
    let chunk_interval = arguments.text("chunk_time_interval").map(str::to_owned);
    let options =
        HypertableOptions { time: Some(time.to_owned()), chunk_interval, ..Default::default() };
    let ddl = &Ddl::MakeHypertable { name: name.clone(), options };
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            let table = arguments.table(session)?;
            session.check(Need::Define(Object::table(table.database, table.id)))?;
            // CREATE TABLE or CREATE INDEX may have made it one, for the sake of a type or a constraint.
            let is_implied = table.hypertable().is_some_and(|table| table.is_implied);
            if table.hypertable().is_some() && !is_implied {
                if !arguments.is_set("if_not_exists") {
                    let message = format!("table \"{}\" is already a hypertable", table.name);
                    return Err(Error::new(sqlstate::DUPLICATE_OBJECT, message)
                        .hint("add if_not_exists => true"));
                }
                return Ok(skip(session, "table", &table.name, "is already a hypertable", ""))
                    .map(|_| false);
            }
            if !arguments.is_set("migrate_data") && has_rows(session, name).await? {
                let error = Error::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("table \"{}\" is not empty", table.name),
                );
                return Err(error.hint("add migrate_data => true, which copies its rows"));
            }
            apply_ddl(session, ddl).await.map(|()| true)
        })
    };
    let is_created = in_transaction(session, name, work).await?;
    if arguments.text("partitioning_column").is_some() {
        session.notice(Notice::plain(
            "partitioning_column changes nothing: SHARD of the database spreads the series",
        ));
    }
    let table = arguments.table(session)?;
    let mut row: Row = vec![table.id.0.cast_signed().into(), is_created.into()];
    if function == Function::CreateHypertable {
        row.splice(1..1, [session.locate(name)?.0.into(), table.name.as_str().into()]);
    }
    Ok(row)
}

async fn set_options(
    session: &Arc<Session>,
    arguments: &Arguments,
    options: HypertableOptions,
) -> Result<()> {
    let name = arguments.name()?;
    let ddl = &Ddl::AlterTable { name: name.clone(), action: TableAction::Options(options) };
    series_table(session, arguments)?;
    in_transaction(session, &name, || apply_ddl(session, ddl)).await
}

/// Returns the series table or the hypertable of a call, if the user may change it.
fn series_table(session: &Session, arguments: &Arguments) -> Result<Arc<TableSchema>> {
    let table = arguments.table(session)?;
    session.check(Need::Define(Object::table(table.database, table.id)))?;
    if table.is_series() { Ok(table) } else { Err(not_hypertable(&table.name)) }
}

async fn set_integer_now(session: &Arc<Session>, arguments: &Arguments) -> Result<()> {
    let table = series_table(session, arguments)?;
    let is_set = table.hypertable().is_some_and(|table| table.options.contains_key(INTEGER_NOW));
    if is_set && !arguments.is_set("replace_if_exists") {
        let message = format!("hypertable \"{}\" has an integer_now function", table.name);
        return Err(
            Error::new(sqlstate::DUPLICATE_OBJECT, message).hint("add replace_if_exists => true")
        );
    }
    let mut name = sql::parser::timescale::table_name(arguments.required(INTEGER_NOW)?)?;
    if session.routines_named(&name).first().is_some_and(|(of, _)| of.id != table.database) {
        let error = Error::unsupported("an integer_now function in another schema than its table");
        return Err(error.hint("create the function beside the table"));
    }
    integer_now(session, &name).await?;
    let others = vec![(INTEGER_NOW.to_owned(), name.pop())];
    set_options(session, arguments, HypertableOptions { others, ..Default::default() }).await
}

/// Returns the id of the job, or -1 if the table has a policy already.
async fn add_retention(session: &Arc<Session>, arguments: &Arguments) -> Result<i32> {
    let table = series_table(session, arguments)?;
    // A restored database has its policies, but not their schedule.
    let (tenant, database) = (session.identity().tenant, Some(table.database));
    let kind = ScheduleKind::Retention;
    if table.drop_after().is_some()
        && session.catalog().schedule(tenant, database, kind, RETENTION).is_some()
    {
        let message = format!("retention policy already exists for hypertable \"{}\"", table.name);
        if !arguments.is_set("if_not_exists") {
            return Err(Error::new(sqlstate::DUPLICATE_OBJECT, message)
                .hint("call remove_retention_policy first"));
        }
        session.notice(Notice::plain(format!("{message}, skipping")));
        return Ok(-1);
    }
    let now_ns = session.now_ns();
    let has_come = |start| {
        parse_zoned_timestamp(start, &session.zone(), now_ns).is_some_and(|ns| ns <= now_ns)
    };
    if !arguments.text("initial_start").is_none_or(has_come) {
        let error = Error::unsupported("a retention policy whose initial_start is in the future");
        return Err(error.hint("add the policy when it is to begin"));
    }
    let every_ns = arguments.text("schedule_interval").map(chunk_length).transpose()?;
    let drop_after = Some(Some(arguments.required("drop_after")?.to_owned()));
    set_options(session, arguments, HypertableOptions { drop_after, ..Default::default() }).await?;
    // A restored table has this policy already.
    expiry::reset_policy(session, &table).await?;
    schedule_retention(session, table.database, every_ns).await.map(|()| job_id(&table))
}

async fn remove_retention(session: &Arc<Session>, arguments: &Arguments) -> Result<()> {
    let table = series_table(session, arguments)?;
    if table.drop_after().is_some() {
        return set_options(
            session,
            arguments,
            HypertableOptions { drop_after: Some(None), ..Default::default() },
        )
        .await;
    }
    let message = format!("retention policy not found for hypertable \"{}\"", table.name);
    if !arguments.is_set("if_exists") {
        return Err(Error::new(sqlstate::UNDEFINED_OBJECT, message));
    }
    session.notice(Notice::plain(format!("{message}, skipping")));
    Ok(())
}

/// Accepts a call that has nothing to do, for a hypertable or a view.
fn needless(session: &Session, call: &Call, arguments: &Arguments) -> Result<()> {
    if session.view_named(&arguments.name()?).is_none() {
        series_table(session, arguments)?;
    }
    session.notice(Notice::plain(format!(
        "{} changes nothing: CnosDB compresses all rows, and finds them by time and series",
        call.name
    )));
    Ok(())
}
