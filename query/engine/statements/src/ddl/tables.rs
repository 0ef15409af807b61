//! Tables made, changed and dropped.
//!
//! An ALTER TABLE that needs the rows is one transaction with them, so neither an error nor a crash leaves a part of it.

use std::sync::Arc;

use futures::StreamExt;
use futures::future::BoxFuture;
use meta::{AlterTable, Command, Formats, NewColumn, View, ViewChange};
use model::{Column, ColumnId, ColumnKind, DeclaredType, TableSchema, ValueType};
use sql::fragment::Fragment;
use sql::statement::definition::{AlterTableAction, ColumnDefinition, NewColumnKind, TableLike};
use sql::statement::ordinary::NewTable;
use table_definitions::define::{like_ordinary, undecided};
use values::error::{Error, Result};

use crate::ddl::comments;
use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::ordinary::has_ordinary_tables;
use crate::ddl::ordinary::{apply_ddl, in_transaction};
use crate::ddl::primary_key;
use crate::ddl::restore;
use crate::ddl::skip;
use crate::external;
use crate::materialized;
use crate::nodes::require_formats;
use crate::output::Output;
use model::sqlstate;
use runtime::access::{Need, Object};
use session::Session;
use session::planning;
use session::state::notice::Notice;
use session::state::transaction::checks::ReadingLeaders;
use session::view_changes::SourceChange;
use session::write::change;
use session::write::defaults::check_default;
use session::write::fill::fill;
use session::write::ordinary::atomically;

/// The tag of ALTER TABLE.
const ALTER: &str = "ALTER TABLE";
/// What older nodes lack.
const EXACT_TYPES: &str = "a field of this type in a series table";

/// Makes a table; `columns` are in their order, `time` first where it is not among them.
pub(super) async fn create_table(
    session: &Arc<Session>,
    (name, if_not_exists): (&[String], bool),
    columns: Vec<NewColumn>,
    (keyless, key_name): (bool, Option<String>),
    may_become: Option<&NewTable>,
) -> Result<Output> {
    let (database, table) = session.split_table(name)?;
    let database = session.user_database(&database)?;
    session.check(Need::Define(Object::database(database.id)))?;
    if if_not_exists && session.catalog().relation(database.id, table).is_some() {
        return Ok(skip(session, "relation", table, "already exists", "CREATE TABLE"));
    }
    let key_name = primary_key::checked_key_name(session, (&database, table), key_name)?;
    let has_time = columns.iter().any(|column| column.kind == ColumnKind::Time);
    let wanted = match keyless {
        _ if columns.iter().any(|column| column.declared.is_some()) => Formats::DECLARED_TYPES,
        _ if columns.iter().any(has_constraint) => Formats::CONSTRAINTS,
        true => Formats::KEYLESS,
        false => u32::from(has_time),
    };
    if columns.iter().any(|column| column.exact_type.is_some()) {
        require_formats(session, Formats::HYPERTABLES, EXACT_TYPES).await?;
    }
    if wanted > 0 {
        session.check_all_read(|reads| reads.catalog >= wanted).await?;
    }
    for column in &columns {
        check_default(session, &database, &column_of(column)).await?;
    }
    if !keyless && !has_time && columns.iter().all(|one| one.kind != ColumnKind::Tag) {
        let message = "column \"time\" is the table's key: a row replaces another of its time";
        session.notice(Notice::plain(message));
    }
    let (database, name) = (database.id, table.to_owned());
    let mut commands = vec![Command::CreateTable { database, name, columns, keyless, key_name }];
    if let Some(new) = may_become
        && has_ordinary_tables(session).await?
        // Older nodes would take a table with a key for an undecided one.
        && (keyless || !has_declared_time(new) || session.database().cluster().enable_formats(Formats::HYPERTABLES).await)
    {
        let (name, table) =
            (table.to_owned(), Box::new(undecided::definition(new, session.dialect())?));
        commands.push(Command::MarkUndecided { database, name, table });
    }
    session.submit_all(commands).await.map(|()| Output::Done("CREATE TABLE"))
}

fn has_declared_time(table: &NewTable) -> bool {
    table.columns.iter().any(|column| column.name == "time")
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
    session.check(Need::Read(Object::table(table.database, table.id)))?;
    let (database, new) = session.split_table(name.0)?;
    let full = &[database.clone(), new.to_owned()];
    let name = (&full[..], name.1);
    if name.1 && session.relation_named(name.0).is_some() {
        return Ok(skip(session, "relation", new, "already exists", "CREATE TABLE"));
    }
    let table = &table;
    if let Some(defined) = table.definition() {
        let statements = &like_ordinary(&session.catalog(), defined, name.0, like)?;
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
    let keyless = table.keyless || !like.key;
    let is_written = |(at, column): &(usize, &Column)| {
        keyless || *at > 0 || column.kind != ColumnKind::Time || column.default.is_some()
    };
    let is_integer = |column: &Column| column.declared == Some(DeclaredType::Integer);
    let columns = table.columns.iter().enumerate().filter(is_written);
    let columns = columns.map(|(_, column)| NewColumn {
        name: column.name.clone(),
        kind: match column.kind {
            ColumnKind::Tag if keyless && is_integer(column) => ColumnKind::Field(ValueType::I64),
            ColumnKind::Tag if keyless => ColumnKind::Field(ValueType::Str),
            kind => kind,
        },
        not_null: column.not_null,
        codec: column.codec,
        shape: column.shape,
        declared: column.declared.filter(|_| !(keyless && is_integer(column))),
        exact_type: column.exact_type.clone(),
        default: column.default.clone().filter(|_| like.defaults),
    });
    let created = create_table(session, name, columns.collect(), (keyless, None), None).await?;
    comments::copy(session, like, table, full).await.map(|()| created)
}

/// Drops series tables and external ones.
pub(super) async fn drop_tables(
    session: &Arc<Session>,
    names: &[Vec<String>],
    (if_exists, cascade): (bool, bool),
) -> Result<Output> {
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
                session.check(Need::Define(Object::table(database.id, table.id)))?;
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

/// Changes a table, or gives a view another name.
pub(super) async fn alter_table(
    session: &Arc<Session>,
    (name, if_exists): (&[String], bool),
    actions: &Result<Vec<AlterTableAction>>,
) -> Result<Output> {
    if if_exists && session.schema(&session.locate(name)?.0).is_err() {
        return Ok(skip(session, "relation", &name.join("."), "does not exist", ALTER));
    }
    let actions = actions.as_deref().map_err(Error::clone);
    if let (Ok([AlterTableAction::Rename(to)]), Some(view)) =
        (&actions, stored_view(session, name)?)
    {
        return rename_view(session, &view, to).await;
    }
    let (database, table) = match session.user_table(name) {
        Err(error) if if_exists && error.sqlstate == sqlstate::UNDEFINED_TABLE => {
            return Ok(skip(session, "relation", &name.join("."), "does not exist", ALTER));
        }
        found => found?,
    };
    session.check(Need::Define(Object::table(database.id, table.id)))?;
    let actions = actions?;
    if let [AlterTableAction::PrimaryKey { name: key_name, columns }] = actions {
        if restore::repeats_key(session, &table, columns) {
            return Ok(Output::Done(ALTER));
        }
        Box::pin(primary_key::add_primary_key(session, name, key_name.as_ref(), columns)).await?;
        return Ok(Output::Done(ALTER));
    }
    let mut changes = Vec::new();
    for action in actions {
        changes.extend(change_of(session, &table, action)?);
    }
    check_defaults(session, (&database, &table), &changes).await?;
    check_nodes_read(session, &changes).await?;
    let views = dropped_views(session, &table, actions).await?;
    let (first, rest): (Vec<_>, Vec<_>) = changes.into_iter().partition(needs_rows);
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async {
            if !first.is_empty() {
                require_transactions(session, "ALTER TABLE with a default or NOT NULL")?;
            }
            for cascade in &views {
                cascade.apply(session).await?;
            }
            submit_changes(session, &table, first.clone()).await?;
            fit_rows(session, (&database, &table), &first).await?;
            submit_changes(session, &table, rest.clone()).await.map(|()| Output::Done(ALTER))
        })
    };
    if views.is_empty() && first.is_empty() {
        return work().await;
    }
    atomically(session, database.id, work).await
}

/// Refuses a change that could be left half done, because the session's changes are not held until a commit.
pub(super) fn require_transactions(session: &Session, what: &str) -> Result<()> {
    if session.held().is_some() {
        return Ok(());
    }
    Err(Error::unsupported(format!("{what} while some nodes run an older version"))
        .hint("upgrade all nodes"))
}

async fn check_defaults(
    session: &Arc<Session>,
    (database, table): (&Arc<meta::Database>, &TableSchema),
    changes: &[AlterTable],
) -> Result<()> {
    for change in changes {
        let column = match change {
            AlterTable::Add(column) => column_of(column),
            AlterTable::Default { column, default } => {
                let Some(known) = table.column(column) else { continue };
                Column { default: default.clone(), ..known.clone() }
            }
            _ => continue,
        };
        check_default(session, database, &column).await?;
    }
    Ok(())
}

/// Returns the drops of the views that go with dropped columns.
async fn dropped_views(
    session: &Session,
    table: &TableSchema,
    actions: &[AlterTableAction],
) -> Result<Vec<super::dependents::Cascade>> {
    let mut all = Vec::new();
    for action in actions {
        if let AlterTableAction::DropColumn { name, cascade, .. } = action
            && table.column(name).is_some()
        {
            let change =
                Command::AlterTable { table: table.id, change: AlterTable::Drop(name.clone()) };
            all.push(
                super::dependents::Cascade::of(session, &[change], DropMode::of(*cascade)).await?,
            );
        }
    }
    Ok(all)
}

/// Refuses changes that a node of an older version would not read.
async fn check_nodes_read(session: &Session, changes: &[AlterTable]) -> Result<()> {
    let constrains = |change: &AlterTable| match change {
        AlterTable::Add(column) => has_constraint(column),
        AlterTable::NotNull { not_null, .. } => *not_null,
        AlterTable::Default { default, .. } => default.is_some(),
        _ => false,
    };
    if changes.iter().any(|change| matches!(change, AlterTable::Add(new) if new.declared.is_some()))
    {
        session.check_all_read(|reads| reads.catalog >= Formats::DECLARED_TYPES).await?;
    }
    if changes
        .iter()
        .any(|change| matches!(change, AlterTable::Add(new) if new.exact_type.is_some()))
    {
        require_formats(session, Formats::HYPERTABLES, EXACT_TYPES).await?;
    }
    if changes.iter().any(constrains) {
        session.check_all_read(|reads| reads.catalog >= Formats::CONSTRAINTS).await?;
    }
    Ok(())
}

async fn submit_changes(
    session: &Session,
    table: &TableSchema,
    changes: Vec<AlterTable>,
) -> Result<()> {
    let loss = |change: &AlterTable| match change {
        AlterTable::Drop(column) => materialized::loss_of_column(session, table, column),
        _ => None,
    };
    let warnings: Vec<_> = changes.iter().filter_map(loss).collect();
    let for_views: Vec<_> = changes.iter().filter_map(SourceChange::of).collect();
    let consequences = session.consequences(table.id, &for_views)?;
    let commands =
        changes.into_iter().map(|change| Command::AlterTable { table: table.id, change });
    consequences.submit(session, commands.collect()).await?;
    warnings.into_iter().for_each(|warning| session.notice(warning));
    Ok(())
}

/// Returns the change that an action makes, where it makes one.
fn change_of(
    session: &Session,
    table: &TableSchema,
    action: &AlterTableAction,
) -> Result<Option<AlterTable>> {
    let is_there = |name: &str| table.column(name).is_some();
    let is_time =
        |name: &str| table.column(name).is_some_and(|column| column.kind == ColumnKind::Time);
    Ok(Some(match action {
        AlterTableAction::Add { column, if_not_exists: true } if is_there(&column.name) => {
            drop(skip(session, "column", &column.name, "already exists", ALTER));
            return Ok(None);
        }
        AlterTableAction::Add { column, .. } => {
            note_widening(session, column);
            AlterTable::Add(new_column(column))
        }
        AlterTableAction::DropColumn { name, if_exists: true, .. } if !is_there(name) => {
            drop(skip(session, "column", name, "does not exist", ALTER));
            return Ok(None);
        }
        AlterTableAction::DropColumn { name, .. } => AlterTable::Drop(name.clone()),
        AlterTableAction::RenameColumn(from, to) => {
            AlterTable::RenameColumn { from: from.clone(), to: to.clone() }
        }
        AlterTableAction::DropConstraint { name, if_exists } => {
            return restore::drop_constraint(session, table, name, *if_exists).map(|()| None);
        }
        AlterTableAction::PrimaryKey { .. } => {
            return Err(Error::unsupported("ADD PRIMARY KEY beside other actions")
                .hint("give it a statement of its own"));
        }
        AlterTableAction::Rename(name) => AlterTable::Rename(name.clone()),
        AlterTableAction::Codec(column, codec) => {
            AlterTable::Codec { column: column.clone(), codec: *codec }
        }
        AlterTableAction::NotNull(column, false) if is_time(column) => {
            let message = format!("column \"{column}\" is in a primary key");
            return Err(Error::new("42P16", message));
        }
        AlterTableAction::NotNull(column, not_null) => {
            AlterTable::NotNull { column: column.clone(), not_null: *not_null }
        }
        AlterTableAction::Default(column, default) => {
            AlterTable::Default { column: column.clone(), default: default.clone() }
        }
    }))
}

/// Gives the rows that are there the defaults of columns that were added, and looks for NULL where none may be.
async fn fit_rows(
    session: &Arc<Session>,
    (database, table): (&meta::Database, &TableSchema),
    changes: &[AlterTable],
) -> Result<()> {
    let name = Fragment::dotted([&database.name, &table.name]);
    for change in changes {
        let AlterTable::Add(column) = change else { continue };
        if column.default.is_none() || fill(session, table, &column.name).await? {
            continue;
        }
        let parts = [&name, &Fragment::name(&column.name)];
        let update =
            Fragment::fill("UPDATE {0} SET {1} = DEFAULT WHERE {1} IS NULL", &parts).statement()?;
        change::backfill(session, &update).await?;
    }
    for change in changes {
        let column = match change {
            // A default is checked as it is written. Rows that others have added since then get theirs at COMMIT.
            AlterTable::Add(new) if new.not_null && new.default.is_none() => &new.name,
            AlterTable::NotNull { column, not_null: true } => column,
            _ => continue,
        };
        let _leaders = ReadingLeaders::begin(session);
        let parts = [&name, &Fragment::name(column)];
        let nulls =
            Fragment::fill("SELECT 1 FROM {0} WHERE {1} IS NULL LIMIT 1", &parts).statement()?;
        let mut rows = planning::checked::noted(session, (&nulls, &[]), true).await?;
        while let Some(batch) = rows.next().await {
            if batch?.num_rows() > 0 {
                let table = &table.name;
                let message =
                    format!("column \"{column}\" of relation \"{table}\" contains null values");
                return Err(Error::new("23502", message));
            }
        }
    }
    Ok(())
}

pub(crate) fn stored_view(session: &Session, name: &[String]) -> Result<Option<Arc<View>>> {
    let (database, name) = session.locate(name)?;
    let database = session.schema(&database)?.id;
    Ok(session.catalog().view(database, name).cloned())
}

async fn rename_view(session: &Session, view: &View, to: &str) -> Result<Output> {
    session.check(Need::Define(Object::database(view.database)))?;
    let consequences = session.consequences(view.id, &[SourceChange::Rename(to)])?;
    if session.catalog().uses_formats(Formats::VIEW_CHANGES) {
        let renamed = view.altered(ViewChange::Name(to.to_owned()));
        return consequences.submit(session, vec![renamed]).await.map(|()| Output::Done(ALTER));
    }
    let made = Command::CreateView {
        database: view.database,
        name: to.to_owned(),
        columns: view.columns.clone(),
        definition: view.definition.clone(),
        replace: false,
        external: view.external,
    };
    let mut commands = vec![made, Command::DropView { view: view.id }];
    commands.extend(comments::commands((view.database, to), &view.comments));
    if let Some(materialized) = view.materialized.clone() {
        commands.push(Command::Materialize {
            database: view.database,
            name: to.to_owned(),
            materialized,
        });
    }
    consequences.submit(session, commands).await?;
    Ok(Output::Done(ALTER))
}

/// Tells of a type that is held in a wider one.
pub(super) fn note_widening(session: &Session, column: &ColumnDefinition) {
    if let NewColumnKind::Field(value_type, true) = column.kind {
        let message = format!("column \"{}\" is held as {}", column.name, value_type.sql());
        session.notice(Notice::plain(message));
    }
}

/// Returns whether a change of a table concerns the rows that are there.
fn needs_rows(change: &AlterTable) -> bool {
    match change {
        AlterTable::Add(column) => column.default.is_some() || column.not_null,
        AlterTable::NotNull { not_null, .. } => *not_null,
        _ => false,
    }
}

/// Returns whether nodes of older versions would overlook what a column asks for.
fn has_constraint(column: &NewColumn) -> bool {
    let is_field = matches!(column.kind, ColumnKind::Field(_));
    column.default.is_some() || (column.not_null && is_field)
}

/// Returns a column that is not made yet.
fn column_of(new: &NewColumn) -> Column {
    let NewColumn { name, kind, not_null, codec, shape, declared, exact_type, default } =
        new.clone();
    Column {
        id: ColumnId(u32::MAX),
        name,
        kind,
        not_null,
        codec,
        shape,
        declared,
        exact_type,
        default,
    }
}

pub(super) fn new_column(column: &ColumnDefinition) -> NewColumn {
    let kind = match column.kind {
        NewColumnKind::Time => ColumnKind::Time,
        NewColumnKind::Tag => ColumnKind::Tag,
        NewColumnKind::Field(value_type, _) => ColumnKind::Field(value_type),
    };
    let ColumnDefinition { name, not_null, codec, shape, declared, exact_type, default, .. } =
        column.clone();
    NewColumn { name, kind, not_null, codec, shape, declared, exact_type, default }
}
