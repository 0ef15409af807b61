//! Tables made, changed and dropped.
//!
//! An ALTER TABLE that needs the rows is one transaction with them, so neither an error nor a crash leaves a part of it.

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::{AlterTable, Command, View, ViewChange};
use model::ColumnKind;
use sql::statement::definition::TableLike;
use sql::statement::ordinary::{CreateTable, Ddl, HypertableOptions, TableAction};
use table_definitions::define::implied::NULLABLE_TIME;
use table_definitions::define::old_dumps::as_dumped;
use table_definitions::define::storage::{self, NewSeries, PlainTable, Storage};
use table_definitions::define::{
    alterations, bare_additions, key_name, like_ordinary, like_series,
};
use values::error::{Error, Result};

use crate::ddl::comments;
use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::kinds::{plain_table, tell_of_ordinary};
use crate::ddl::ordinary::{apply_ddl, define_ordinary, in_transaction};
use crate::ddl::series::check_columns;
use crate::ddl::skip;
use crate::external;
use crate::output::Output;
use crate::table_locks::lock_exclusively;
use model::sqlstate;
use runtime::access::{Need, Object};
use session::Session;
use session::state::notice::Notice;
use session::state::table_locks::StatementLocks;
use session::view_changes::SourceChange;
use session::write::ordinary::atomically;

/// The tag of ALTER TABLE.
const ALTER: &str = "ALTER TABLE";

/// Makes a table of the kind that its definition asks for.
pub(super) async fn create_table(session: &Arc<Session>, create: &CreateTable) -> Result<Output> {
    let mut create = crate::extensions::in_table(session, create);
    if session.restores_old_dump() {
        create = as_dumped(create);
    }
    match storage::choose(&create, plain_table(session))? {
        Storage::Defined(ddl) => {
            let find = || session.relation_named(&create.table.name);
            // A statement that names the kind needs no advice. The server's own statements do so.
            let needs_advice = create.kind.is_none() && find().is_none();
            let output = define_ordinary(session, &ddl).await?;
            if let Some(table) = find().filter(|_| needs_advice) {
                tell_of_ordinary(session, &table);
            }
            Ok(output)
        }
        Storage::Series(new) => {
            create_series(session, (&create.table.name, create.table.if_not_exists), &new).await
        }
    }
}

async fn create_series(
    session: &Arc<Session>,
    (name, if_not_exists): (&[String], bool),
    new: &NewSeries,
) -> Result<Output> {
    let (database, table) = session.split_table(name)?;
    let database = session.user_database(&database)?;
    session.check(Need::Create(database.id))?;
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async {
            if if_not_exists && session.catalog().relation(database.id, table).is_some() {
                return Ok(skip(session, "relation", table, "already exists", "CREATE TABLE"));
            }
            session.submit_all(series_commands(session, database.id, table, new).await?).await?;
            for action in &new.actions {
                let name = vec![database.name.clone(), table.to_owned()];
                apply_ddl(session, &Ddl::AlterTable { name, action: action.clone() }).await?;
            }
            Ok(Output::Done("CREATE TABLE"))
        })
    };
    if new.actions.is_empty() { work().await } else { atomically(session, database.id, work).await }
}

/// Checks a new series table, and returns the commands that create it.
async fn series_commands(
    session: &Arc<Session>,
    database: model::DatabaseId,
    table: &str,
    new: &NewSeries,
) -> Result<Vec<Command>> {
    let keyless = new.keyless;
    new.notices.iter().for_each(|text| session.notice(Notice::plain(text.clone())));
    let key_name = key_name(&session.catalog(), database, table, new.key_name.as_ref())?;
    let has = |kind| new.columns.iter().any(|column| column.kind == kind);
    if !(keyless || has(ColumnKind::Time) || has(ColumnKind::Tag)) {
        let message = "column \"time\" is the table's key: a row replaces another of its time";
        session.notice(Notice::plain(message));
    }
    check_columns(session, database, &new.columns).await?;
    let (name, columns) = (table.to_owned(), new.columns.iter().cloned().map(Into::into).collect());
    Ok(vec![Command::CreateTable { database, name, columns, keyless, key_name }])
}

/// Makes a table with the columns of another.
pub(super) async fn create_table_like(
    session: &Arc<Session>,
    name: (&[String], bool),
    like: &TableLike,
) -> Result<Output> {
    let table =
        match session.relation_named(&like.table).filter(|table| table.definition().is_some()) {
            Some(table) => table,
            None => session.user_table(&like.table)?.1,
        };
    session
        .check(Need::Filtered(Object::table(table.database, table.id), meta::Privileges::SELECT))?;
    let (database, new) = session.split_table(name.0)?;
    let full = &[database.clone(), new.to_owned()];
    let name = (&full[..], name.1);
    if name.1 && session.relation_named(name.0).is_some() {
        return Ok(skip(session, "relation", new, "already exists", "CREATE TABLE"));
    }
    let table = &table;
    if let Some(defined) = table.definition() {
        let mut statements =
            like_ordinary(&session.catalog(), (table.database, defined), name.0, like)?;
        if let Some(hypertable) = table.hypertable().filter(|own| own.is_implied)
            && table.time_name() == "time"
            && plain_table(session) == PlainTable::HypertableIfTimed
            && let Some(first) = statements.first_mut()
            && let Ddl::CreateTable(mut new) = first.clone()
        {
            for time in new.columns.iter_mut().filter(|column| column.name == "time") {
                time.not_null = !hypertable.options.contains_key(NULLABLE_TIME);
            }
            *first = Ddl::CreateHypertable(new, HypertableOptions::implied());
        }
        let statements = &statements;
        let work = || -> BoxFuture<'_, _> {
            Box::pin(async move {
                for statement in statements {
                    apply_ddl(session, statement).await?;
                }
                comments::copy(session, like, table, full).await
            })
        };
        return in_transaction(session, name.0, work).await.map(|()| Output::Done("CREATE TABLE"));
    }
    let created = create_series(session, name, &like_series(table, like)?).await?;
    comments::copy(session, like, table, full).await.map(|()| created)
}

/// Drops series tables and external ones.
pub(super) async fn drop_tables(
    session: &Arc<Session>,
    names: &[Vec<String>],
    (if_exists, cascade): (bool, bool),
) -> Result<Output> {
    let _locks = lock_exclusively(session, names, |session, table| {
        session.check_drop(Need::Define(Object::table(table.database, table.id)), table.database)
    })
    .await?;
    let there = |name: &[String]| session.external(name).is_some();
    // All are there before the first is dropped.
    for name in names.iter().filter(|name| !if_exists && !there(name)) {
        session.user_table(name)?;
    }
    let mut commands: Vec<Command> = Vec::new();
    for name in names {
        if let Some(dropped) = external::drop_external(session, name)? {
            commands.push(dropped);
            continue;
        }
        match session.user_table(name) {
            Ok((database, table)) => {
                session
                    .check_drop(Need::Define(Object::table(database.id, table.id)), database.id)?;
                for view in session.catalog().views_with_sets(table.id) {
                    let dependent = format!("materialized view {}", view.name);
                    if !cascade {
                        let message = format!(
                            "cannot drop table {} because {dependent} depends on it",
                            table.name
                        );
                        return Err(Error::new("2BP01", message)
                            .hint("use DROP TABLE ... CASCADE to drop it too"));
                    }
                    session.notice(Notice::plain(format!("drop cascades to {dependent}")));
                    commands.push(Command::DropView { view: view.id });
                }
                commands.push(Command::DropTable { table: table.id });
            }
            Err(_) if if_exists => {
                drop(skip(session, "table", &name.join("."), "does not exist", "DROP TABLE"));
            }
            Err(error) => return Err(error),
        }
    }
    // One that is named twice is dropped once.
    let twice = |at: &usize| !commands[..*at].contains(&commands[*at]);
    let commands: Vec<Command> =
        (0..commands.len()).filter(twice).map(|at| commands[at].clone()).collect();
    drop_objects(session, commands, DropMode::of(cascade)).await?;
    Ok(Output::Done("DROP TABLE"))
}

/// Changes a table of any kind, or gives a view another name.
pub(super) async fn alter_table(
    session: &Arc<Session>,
    name: &[String],
    if_exists: bool,
    actions: &[TableAction],
) -> Result<Output> {
    let skipped = || Ok(skip(session, "relation", &name.join("."), "does not exist", ALTER));
    if if_exists && session.schema(&session.locate(name)?.0).is_err() {
        return skipped();
    }
    if let [action] = actions
        && super::continuous::takes(session, name, action)
    {
        return Box::pin(super::continuous::alter(session, name, action)).await;
    }
    let tag =
        if crate::snapshots::is_named(session, name) { "ALTER MATERIALIZED VIEW" } else { ALTER };
    if let ([TableAction::Rename(to)], Some(view)) = (actions, stored_view(session, name)?) {
        return rename_view(session, &view, to).await;
    }
    let find = || -> Result<_> {
        session.relation_named(name).map_or_else(|| Ok(session.user_table(name)?.1), Ok)
    };
    let _locks = lock_for_additions(session, name, actions).await?;
    let table = match find() {
        Err(error) if if_exists && error.sqlstate == sqlstate::UNDEFINED_TABLE => return skipped(),
        found => found?,
    };
    // Programs add columns side by side, as line protocol does. Transactions would conflict.
    if let Some(plan) = bare_additions(&table, actions)? {
        session.check(Need::Define(Object::table(table.database, table.id)))?;
        plan.notices.into_iter().for_each(|text| session.notice(Notice::plain(text)));
        check_columns(session, table.database, &plan.columns).await?;
        let changes = plan.columns.into_iter().map(|new| AlterTable::Add(new.into()));
        let commands =
            changes.map(|change| Command::AlterTable { table: table.id, change }).collect();
        return session.submit_all(commands).await.map(|()| Output::Done(ALTER));
    }
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async {
            let table = find()?;
            for ddl in alterations(&table, name, actions)? {
                let warnings = super::conversions::warnings(session, &ddl)?;
                apply_ddl(session, &ddl).await?;
                warnings.into_iter().for_each(|warning| session.notice(warning));
            }
            Ok(Output::Done(tag))
        })
    };
    atomically(session, table.database, work).await
}

/// Locks a table that only gets bare columns. That takes no steps which would lock it.
async fn lock_for_additions(
    session: &Session,
    name: &[String],
    actions: &[TableAction],
) -> Result<StatementLocks> {
    let table = session.relation_named(name);
    let only_adds =
        table.is_some_and(|table| matches!(bare_additions(&table, actions), Ok(Some(_))));
    if !only_adds {
        return Ok(StatementLocks::default());
    }
    lock_exclusively(session, &[name.to_vec()], |session, table| {
        session.check(Need::Define(Object::table(table.database, table.id)))
    })
    .await
}

pub(crate) fn stored_view(session: &Session, name: &[String]) -> Result<Option<Arc<View>>> {
    let (database, name) = session.locate(name)?;
    let database = session.schema(&database)?.id;
    Ok(session.catalog().view(database, name).cloned())
}

pub(super) async fn rename_view(session: &Session, view: &View, to: &str) -> Result<Output> {
    session.check(Need::own_view(view))?;
    let consequences = session.consequences(view.id, &[SourceChange::Rename(to)])?;
    let renamed = view.altered(ViewChange::Name(to.to_owned()));
    consequences.submit(session, vec![renamed]).await.map(|()| Output::Done(ALTER))
}
