//! Makes undecided tables ordinary tables or hypertables.
//!
//! Invariant: no row is lost. COMMIT fails if the series table has got rows since it was read, and a write that reaches
//! it afterwards fails (`cluster::replaced`).

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::sql::sqlparser::ast::{Expr, Ident};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::{AlterTable, Command};
use model::TableSchema;
use sql::fragment::Fragment;
use sql::statement::Statement;
use sql::statement::ordinary::{Ddl, HypertableOptions, TableAction};
use table_definitions::define::undecided::{self, NewKind};
use values::error::{Error, Result};

use super::replacement::{need_of_hidden_rows, outlives_rows, swap};
use crate::ddl::ordinary::apply_ddl;
use crate::ddl::ordinary::apply_step;
use crate::ddl::ordinary::in_transaction;
use crate::output::Output;
use crate::{copy, output};
use runtime::access::{Need, Object};
use session::Session;
use session::planning;
use session::state::hidden_rows::{ReadingExpired, hidden_times};
use session::state::notice::Notice;
use session::state::transaction::checks::ReadingLeaders;
use session::state::transaction::definitions::Preview;
use session::write::first_row::has_rows;
use session::write::rewrite::rows_within;

/// Returns the undecided table that a statement writes without `time` or changes by `ctid`, and its name.
pub(crate) fn undecided_target(
    session: &Session,
    statement: &Statement,
) -> Option<(Vec<String>, Arc<TableSchema>)> {
    let condition = match statement {
        Statement::Update(update) => update.selection.as_ref(),
        Statement::Delete(delete) => delete.selection.as_ref(),
        _ => None,
    };
    let by_ctid = condition.is_some_and(names_ctid);
    let name = match by_ctid {
        true => sql::ast::parts(sql::ast::target_name(statement)?).ok()?,
        false => undecided::written_without_time(statement)?,
    };
    let table = session.relation_named(&name).filter(|table| undecided::lacks_time(table))?;
    (!by_ctid || table.column("ctid").is_none()).then_some((name, table))
}

fn names_ctid(condition: &Expr) -> bool {
    let is_ctid = |name: &Ident| sql::parser::fold(name) == "ctid";
    sql::visit::visit_expressions(condition, |part| match part {
        Expr::Identifier(name) if is_ctid(name) => ControlFlow::Break(()),
        Expr::CompoundIdentifier(names) if names.last().is_some_and(is_ctid) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    })
    .is_break()
}

/// Shows the table of an INSERT as the INSERT will leave it.
pub(crate) fn preview_decision<'a>(
    session: &'a Session,
    statement: &Statement,
) -> Result<Option<Preview<'a>>> {
    let step = undecided_target(session, statement).and_then(|(_, one)| undecided::decision(&one));
    step.map(|step| session.preview(step.commands)).transpose()
}

/// Runs a write in one transaction with the change that makes its table ordinary.
pub(crate) fn write_undecided<'a>(
    session: &'a Arc<Session>,
    name: &'a [String],
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<Output>> {
    let work = move || -> BoxFuture<'a, _> {
        Box::pin(async move {
            if let Some((_, table)) = undecided_target(session, statement) {
                session.check(Need::Write(Object::table(table.database, table.id)))?;
                decide(session, name, &table).await?;
            }
            if let Statement::Copy(asked) = statement {
                return copy::copy(session, asked, params).await;
            }
            let changed = session::write::run(session, statement, params).await?;
            Ok(output::changed(output::tag_of(statement), changed))
        })
    };
    Box::pin(async move {
        if matches!(statement, Statement::Copy(_)) {
            // Its rows come later: the transaction must outlast this call.
            session.begin_implicit();
            session.start_holding()?;
        }
        in_transaction(session, name, work).await
    })
}

/// Makes an undecided table ordinary in the open transaction, unless it has rows. Returns whether it did.
pub(crate) async fn decide(
    session: &Arc<Session>,
    name: &[String],
    table: &TableSchema,
) -> Result<bool> {
    let Some(step) = undecided::decision(table) else { return Ok(false) };
    session.leave_snapshot();
    let any = Fragment::dotted(name).clause("SELECT 1 FROM {0} LIMIT 1").statement()?;
    if count_checked(session, table, &any).await? > 0 {
        return Ok(false);
    }
    check_only_rows(session, table)?;
    Box::pin(expire_hidden_rows(session, table)).await?;
    apply_step(session, step, &[]).await.map(|()| true)
}

/// Refuses to make a table ordinary that would lose downsampled times, or the windows of a view.
fn check_only_rows(session: &Session, table: &TableSchema) -> Result<()> {
    let has_views =
        session.needs_hidden_rows(table) || !session.outliving_views(table.id).is_empty();
    if !undecided::lacks_time(table) && (has_views || outlives_rows(session, table)) {
        let what = "making a table ordinary that may have downsampled times or a materialized view";
        return Err(Error::unsupported(what).hint("create it with USING heap"));
    }
    Ok(())
}

/// Counts the rows of a query of a series table. COMMIT fails if they are others by then.
pub(super) async fn count_checked(
    session: &Arc<Session>,
    table: &TableSchema,
    query: &Statement,
) -> Result<usize> {
    let _leaders = ReadingLeaders::begin(session);
    let rows = checked_rows(session, table, query).await?;
    Ok(rows.try_fold(0, |count, batch| async move { Ok(count + batch.num_rows()) }).await?)
}

/// Runs a query of a series table. COMMIT fails if its rows are others by then.
pub(super) async fn checked_rows(
    session: &Arc<Session>,
    table: &TableSchema,
    query: &Statement,
) -> Result<SendableRecordBatchStream> {
    match session.database().catalog().table_by_id(table.id) {
        Some(_) => Box::pin(planning::checked::noted(session, (query, &[]), true)).await,
        // This transaction has created it, so nobody else can write to it.
        None => planning::query(session, query, &[]).await,
    }
}

/// Refuses to give a series table PostgreSQL's types, which would round its times.
pub(super) async fn refuse_nanoseconds(
    session: &Arc<Session>,
    table: &TableSchema,
    name: &Fragment,
    what: &str,
) -> Result<()> {
    let finer =
        name.clause("SELECT 1 FROM {0} WHERE time <> date_trunc('microseconds', time) LIMIT 1");
    if count_checked(session, table, &finer.statement()?).await? == 0 {
        return Ok(());
    }
    let what = format!("{what} for \"{}\", which has nanoseconds,", table.name);
    Err(Error::unsupported(what).hint("keep the series table, with time in its key"))
}

/// Makes an empty table with `time` and without a key a hypertable. Returns whether it did.
pub(super) async fn imply_hypertable(
    session: &Arc<Session>,
    name: &[String],
    table: &TableSchema,
) -> Result<bool> {
    let is_fit = table.keyless && table.undecided().is_some() && !outlives_rows(session, table);
    if !is_fit || has_rows(session, name).await? {
        return Ok(false);
    }
    session.notice(Notice::plain(format!(
        "\"{}\" becomes a hypertable: its columns get the types that CREATE TABLE declared",
        table.name
    )));
    let ddl = Ddl::MakeHypertable { name: name.to_vec(), options: HypertableOptions::implied() };
    apply_ddl(session, &ddl).await.map(|()| true)
}

/// Replaces an undecided table by an ordinary one with its rows, in the open transaction.
async fn decide_with_rows(
    session: &Arc<Session>,
    name: &[String],
    table: &TableSchema,
) -> Result<()> {
    session.check(Need::Define(Object::database(table.database)))?;
    check_only_rows(session, table)?;
    let mut step = undecided::decision(table).ok_or_else(|| Error::internal("it is decided"))?;
    let copy = step.new.as_mut().ok_or_else(|| Error::internal("a table was planned"))?;
    (copy.id, copy.version) = (session.reserve_ids(1).await?, 1);
    copy.name = format!("__ordinary_{}", copy.id);
    let copy = copy.clone();
    step.commands = Vec::from_iter(copy.relation.clone().map(|relation| {
        let (id, database, name) = (copy.id, copy.database, copy.name.clone());
        Command::CreateRelation { id, database, name, relation }
    }));
    let columns = Fragment::names(table.columns.iter().map(|column| &column.name));
    let all = Fragment::fill("SELECT {0} FROM {1}", &[&columns, &Fragment::dotted(name)]);
    count_checked(session, table, &all.statement()?).await?;
    refuse_nanoseconds(session, table, &Fragment::dotted(name), "a key without \"time\"").await?;
    session.notice(Notice::plain(format!(
        "\"{}\" becomes an ordinary table: its values get the types that CREATE TABLE declared",
        table.name
    )));
    Box::pin(expire_hidden_rows(session, table)).await?;
    apply_step(session, step, &[]).await?;
    let into = Fragment::dotted([&session.locate(name)?.0, &copy.name]);
    let insert =
        Fragment::fill("INSERT INTO {0} ({1}) {2}", &[&into, &columns, &all]).statement()?;
    let _leaders = ReadingLeaders::begin(session);
    session::write::ordinary::change(session, &insert, &[]).await?;
    let rename =
        Command::AlterTable { table: copy.id, change: AlterTable::Rename(table.name.clone()) };
    let mut commands = vec![Command::ExpectTable { table: table.id, version: table.version }];
    commands.extend(swap(table, &TableSchema { name: table.name.clone(), ..copy }, vec![rename]));
    session.submit_all(commands).await
}

/// Warns that a table which becomes ordinary loses its rows past the TTL, or refuses that.
async fn expire_hidden_rows(session: &Arc<Session>, table: &TableSchema) -> Result<()> {
    let Some(times) = hidden_times(&session.catalog(), table, session.now_ns()) else {
        return Ok(());
    };
    let (_hidden, (from, bounds)) =
        (ReadingExpired::begin(session), rows_within(session, table, times)?);
    let any = from.clause("SELECT 1 FROM {0} LIMIT 1").statement()?;
    let found: Vec<_> = planning::query(session, &any, &bounds).await?.try_collect().await?;
    if found.iter().all(|rows| rows.num_rows() == 0) {
        return Ok(());
    }
    let loss =
        format!("an ordinary table has no TTL, so the rows of \"{}\" that are past it", table.name);
    if let Some(reason) = need_of_hidden_rows(session, table).await? {
        let message = format!("{loss} would be lost, although {reason}");
        return Err(Error::new(model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("lengthen the TTL first, to keep or to delete them"));
    }
    session.notice(Notice::warning(model::sqlstate::WARNING, format!("{loss} are removed")));
    Ok(())
}

/// Gives an undecided table the kind that some actions ask for, in the open transaction.
pub(super) async fn settle_kind(
    session: &Arc<Session>,
    name: &[String],
    actions: &[TableAction],
) -> Result<()> {
    let Some(table) = session.relation_named(name) else { return Ok(()) };
    let Some(kind) = undecided::kind_after(&table, actions) else { return Ok(()) };
    session.check(Need::Define(Object::table(table.database, table.id)))?;
    if kind == NewKind::Ordinary {
        crate::table_locks::lock_whole(session, &table).await?;
    }
    if kind == NewKind::HypertableIfEmpty {
        return imply_hypertable(session, name, &table).await.map(drop);
    }
    let is_decided = !has_rows(session, name).await? && decide(session, name, &table).await?;
    if !is_decided && kind == NewKind::Ordinary {
        Box::pin(decide_with_rows(session, name, &table)).await?;
    }
    Ok(())
}
