//! The statements about snapshots: materialized views that store the result of their query at REFRESH.
//!
//! A snapshot is an ordinary table with a query, so reads, indexes and grants are those of tables.
//! `sent` has the snapshots by which continuous views reach subscribers.

mod refresh;
pub(crate) mod sent;

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use meta::{Command, Dependent, Schedule, ScheduleDefinition, ScheduleKind, View, ViewChange};
use model::sqlstate;
use model::time::Span;
use runtime::access::{Need, Object};
use session::Session;
use session::planning::uses::submit_record;
use session::state::notice::Notice;
use session::state::transaction::compound::tables_read;
use session::timescale::buckets::groups_by_time;
use session::write::refresh::{InZone, Reader};
use sql::marks::Mark;
use sql::statement::definition::{MaterializedView, ViewOptions};
use sql::statement::ordinary::{Ddl, NewTable};
use values::error::{Error, Result};
use writer::Refill;

pub(crate) use self::refresh::{is_subscribed, with_stored_types};
use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::ordinary::{apply_ddl, in_transaction};
use crate::ddl::restore::NotedOwner;
use crate::ddl::skip;
use crate::materialized;
use crate::output::Output;
use crate::upgrade::query_of_statement;
use crate::views::view_commands;

const CREATE: &str = "CREATE MATERIALIZED VIEW";

/// A snapshot to be created.
struct NewSnapshot<'a> {
    /// With its database.
    name: [String; 2],
    columns: &'a [String],
    options: &'a ViewOptions,
    query: &'a ast::Query,
    with_data: bool,
}

/// Runs a statement about materialized views, and hands those about continuous ones on.
pub(crate) async fn define(session: &Arc<Session>, statement: &MaterializedView) -> Result<Output> {
    match statement {
        MaterializedView::Create { name, or_replace: true, .. } if is_named(session, name) => {
            return Err(Error::unsupported("OR REPLACE of a snapshot").hint("drop it first"));
        }
        MaterializedView::Create {
            name,
            columns,
            if_not_exists,
            with_data,
            options,
            mark,
            owner,
            query,
            ..
        } if Box::pin(is_snapshot(session, name, options, *mark, query)).await? => {
            let _owner = NotedOwner::begin(session, owner.as_deref())?;
            let (database, own) = session.split_table(name)?;
            session.check(Need::Create(session.user_database(&database)?.id))?;
            if *if_not_exists && session.has_relation(&database, own) {
                return Ok(skip(session, "relation", own, "already exists", CREATE));
            }
            let query = &*query_of_statement(session, (name, columns), query, *mark).await?;
            let name = [database, own.to_owned()];
            let new = NewSnapshot { name, columns, options, query, with_data: *with_data };
            return Box::pin(new.create(session)).await;
        }
        MaterializedView::Refresh { name, is_concurrent, with_data, .. }
            if is_named(session, name) =>
        {
            let how = if *is_concurrent { Refill::Difference } else { Refill::Whole };
            in_transaction(session, name, || {
                Box::pin(async move {
                    let view = find(session, name)?;
                    if *is_concurrent {
                        refresh::check_concurrent(session, &view, *with_data)?;
                    }
                    refresh::run(session, &view, how, *with_data).await
                })
            })
            .await?;
        }
        MaterializedView::Alter { name, options, .. } if is_named(session, name) => {
            in_transaction(session, name, || Box::pin(set_options(session, name, options))).await?;
        }
        MaterializedView::Alter { name, options: ViewOptions { refresh: Some(_), .. }, .. }
            if session.view_named(name).is_some() =>
        {
            let message = format!("\"{}\" is not a snapshot, and needs no refresh", name.join("."));
            return Err(Error::new(sqlstate::WRONG_OBJECT_TYPE, message)
                .hint("create a snapshot that reads it"));
        }
        MaterializedView::Drop { names, if_exists, cascade }
            if names.iter().any(|name| is_named(session, name)) =>
        {
            let work = || -> BoxFuture<'_, _> {
                Box::pin(drop_all(session, names, *if_exists, DropMode::of(*cascade)))
            };
            in_transaction(session, &names[0], work).await?;
        }
        _ => return Box::pin(materialized::define(session, statement)).await,
    }
    Ok(Output::Done(statement.tag()))
}

/// Refreshes the snapshot of a schedule once.
pub fn run_scheduled<'a>(
    session: &'a Arc<Session>,
    schedule: &'a Schedule,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let name = &[session.database_name(), schedule.definition.name.clone()];
        in_transaction(session, name, || {
            Box::pin(async move {
                refresh::run(session, &*find(session, name)?, Refill::Difference, true).await
            })
        })
        .await
    })
}

/// Decides whether a new materialized view is a snapshot. Nothing else does.
async fn is_snapshot(
    session: &Session,
    name: &[String],
    options: &ViewOptions,
    mark: Option<Mark>,
    query: &ast::Query,
) -> Result<bool> {
    if options.refresh.is_some() {
        return Ok(true);
    }
    let asks_for_continuous = options.is_continuous
        || options.ttl.is_some()
        || options.late_rows.is_some()
        || options.keep_pruned.is_some();
    // Dumps of old releases name the refresh of each snapshot, and nothing for a continuous view.
    if asks_for_continuous || mark.is_some() || session.restores_old_dump() {
        return Ok(false);
    }
    // A continuous view stays one when it is replaced.
    let (database, own) = session.split_table(name)?;
    if session.view_named(&[database, own.to_owned()]).is_some_and(|old| old.materialized.is_some())
    {
        return Ok(false);
    }
    Ok(session.has_separate_databases()
        || !tables_read(session, query)?.iter().any(|table| table.is_series())
        || !groups_by_time(session, query).await?)
}

/// Returns whether a dotted name means a snapshot.
pub(crate) fn is_named(session: &Session, name: &[String]) -> bool {
    session.relation_named(name).is_some_and(|table| session.catalog().snapshot(table.id).is_some())
}

/// Returns a snapshot that the user may change.
fn find(session: &Session, name: &[String]) -> Result<Arc<View>> {
    let view =
        session.relation_named(name).and_then(|one| session.catalog().snapshot(one.id).cloned());
    let view = view.ok_or_else(|| {
        let message = format!("materialized view \"{}\" does not exist", name.join("."));
        Error::new(sqlstate::UNDEFINED_TABLE, message)
    })?;
    session.check(Need::Define(Object::table(view.database, view.id))).map(|()| view)
}

impl NewSnapshot<'_> {
    async fn create(&self, session: &Arc<Session>) -> Result<Output> {
        let output =
            in_transaction(session, &self.name, || Box::pin(self.define_and_fill(session))).await?;
        // The author of a view of a series table may expect it to be continuous.
        let reads_plain_series =
            tables_read(session, self.query)?.iter().any(|table| table.is_plain_series());
        if reads_plain_series && self.options.refresh.is_none() {
            session.notice(Notice::plain(format!(
                "materialized view \"{}\" is a snapshot, which changes only at a refresh",
                self.name[1]
            )));
        }
        Ok(output)
    }

    async fn define_and_fill(&self, session: &Arc<Session>) -> Result<Output> {
        let owner = Some(session.new_owner()?);
        let reader =
            self.with_data.then(|| Reader::of(session, &self.name[1], owner)).transpose()?;
        let mut commands =
            view_commands(session, (&self.name, self.columns), false, self.query).await?;
        let Command::CreateView { database, name, columns, definition, .. } = commands.remove(0)
        else {
            return Err(Error::internal("the first command creates the view"));
        };
        let mut stored = refresh::columns_of(session, database, self.query).await?;
        stored
            .iter_mut()
            .zip(&columns)
            .for_each(|(column, (name, _))| column.name.clone_from(name));
        let table = NewTable {
            name: self.name.to_vec(),
            if_not_exists: false,
            columns: stored,
            constraints: Vec::new(),
        };
        apply_ddl(session, &Ddl::CreateTable(table)).await?;
        commands.insert(
            0,
            Command::AlterView { database, name, change: ViewChange::Query(columns, definition) },
        );
        session.submit_all(commands).await?;
        set_options(session, &self.name, self.options).await?;
        let view = find(session, &self.name)?;
        submit_record(session, Dependent::Relation(view.id)).await?;
        let Some(reader) = reader else { return Ok(Output::Done(CREATE)) };
        let count = Box::pin(refresh::fill(session, &view, Refill::First, Some(&reader))).await?;
        Ok(Output::Affected("SELECT", count))
    }
}

async fn set_options(session: &Session, name: &[String], options: &ViewOptions) -> Result<()> {
    let (view, catalog) = (find(session, name)?, session.catalog());
    if options.is_continuous
        || options.ttl.is_some()
        || options.late_rows.is_some()
        || options.keep_pruned.is_some()
    {
        let what = format!("an option of continuous views for the snapshot \"{}\"", view.name);
        return Err(Error::unsupported(what)
            .hint("a continuous view reads a series table, and has no option refresh"));
    }
    drop(InZone::begin(session, options.zone.as_deref())?);
    let (mut snapshot, mut commands) = (view.snapshot.clone().unwrap_or_default(), Vec::new());
    snapshot.zone = options.zone.clone().or(snapshot.zone);
    // A refresh that commits meanwhile may change whether it is populated.
    commands.extend(
        catalog
            .table_by_id(view.id)
            .map(|one| Command::ExpectTable { table: one.id, version: one.version }),
    );
    let replaced = options.refresh.and(catalog.refresh_schedule(&view));
    commands.extend(replaced.map(|old| Command::DropSchedule { schedule: old.id }));
    if let Some(Span::Ns(every_ns)) = options.refresh {
        snapshot.zone.get_or_insert(session.setting("TimeZone")?);
        let definition = ScheduleDefinition {
            name: view.name.clone(),
            tenant: session.identity().tenant,
            database: Some(view.database),
            owner: view.owner.unwrap_or(session.identity().user),
            kind: ScheduleKind::Refresh,
            text: String::new(),
            every_ns,
            offset_ns: 0,
            delay_ns: 0,
            missed: Vec::new(),
        };
        commands.push(Command::CreateSchedule { definition, now: session.now_ns() });
    }
    commands.push(view.altered(ViewChange::Snapshot(snapshot)));
    session.submit_all(commands).await
}

/// Drops snapshots, and then the continuous views that are named with them.
async fn drop_all(
    session: &Arc<Session>,
    names: &[Vec<String>],
    if_exists: bool,
    mode: DropMode,
) -> Result<()> {
    let (own, names): (Vec<_>, Vec<_>) =
        names.iter().cloned().partition(|name| is_named(session, name));
    let drops = own.iter().map(|name| Ok(Command::DropView { view: find(session, name)?.id }));
    drop_objects(session, drops.collect::<Result<_>>()?, mode).await?;
    let others = MaterializedView::Drop { names, if_exists, cascade: mode == DropMode::Cascade };
    Box::pin(materialized::define(session, &others)).await.map(drop)
}
