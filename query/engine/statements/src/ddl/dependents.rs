//! The views and defaults that a DROP would break. In the dialect `postgresql` they prevent it, or go
//! too after CASCADE. The dialect `cnosdb` leaves them, because programs swap tables under views.

use std::sync::Arc;

use meta::{Catalog, Command, View};
use model::sqlstate::{DEPENDENT_OBJECTS_STILL_EXIST, INSUFFICIENT_PRIVILEGE};
use model::{DatabaseId, Dialect, TableSchema};
use runtime::access::{Need, Object};
use session::Session;
use session::planning::uses::Used;
use session::planning::views::columns_read;
use session::state::notice::Notice;
use sql::statement::ordinary::{ColumnAction, Ddl, TableAction};
use sql::view_sources::later_columns::is_hidden;
use sql::view_sources::{mentions, reading};
use values::error::{Error, Result};

use crate::ddl::ordinary::apply_ddl;
use crate::ddl::restore::is_restoring;

/// Returns drops of tables and views, after those of all views that read them.
pub(crate) fn with_readers(
    session: &Session,
    mut drops: Vec<Command>,
    cascade: bool,
) -> Result<Vec<Command>> {
    if session.dialect() != Dialect::Postgresql {
        return Ok(drops);
    }
    let (catalog, mut waiting) = (session.catalog(), drops.clone());
    while let Some(command) = waiting.pop() {
        let dropped = match command {
            Command::DropView { view } => {
                catalog.view_by_id(view).map(|one| ("view", one.database, &one.name))
            }
            Command::DropTable { table } => {
                catalog.table_by_id(table).map(|one| ("table", one.database, &one.name))
            }
            _ => None,
        };
        let Some((kind, database, name)) = dropped else { continue };
        for view in readers(&catalog, database, name) {
            if !drops.contains(&Command::DropView { view: view.id }) {
                let command = drop_dependent(session, &view, &format!("{kind} {name}"), cascade)?;
                drops.insert(0, command.clone());
                waiting.push(command);
            }
        }
    }
    Ok(drops)
}

/// Returns the drops of the views and published tables that need a column, which `change` removes.
pub(super) async fn of_column(
    session: &Session,
    (table, column): (&TableSchema, &str),
    change: Vec<Command>,
    cascade: bool,
) -> Result<Vec<Command>> {
    let (mut drops, dropped) = (Vec::new(), format!("column {column} of table {}", table.name));
    for (name, command) in feeds::publications::using_column(session, table.id, column) {
        let dependent = format!("publication of table {} in publication {name}", table.name);
        cascade_to(session, &dependent, &dropped, cascade)?;
        drops.push(command);
    }
    if session.dialect() != Dialect::Postgresql {
        return Ok(drops);
    }
    for view in readers(&session.catalog(), table.database, &table.name) {
        if is_later(&view, table, column) {
            continue;
        }
        let is_needed = match Box::pin(columns_read(session, &view)).await {
            // Without the column, a name of the view may come to mean another.
            Ok(before) => {
                let _preview = session.preview(change.clone())?;
                Box::pin(columns_read(session, &view)).await.ok() != Some(before)
            }
            // Any other error means that the view is broken already.
            Err(error) => error.sqlstate == INSUFFICIENT_PRIVILEGE && mentions(&view, column),
        };
        if is_needed {
            drops.push(drop_dependent(session, &view, &dropped, cascade)?);
        }
    }
    with_readers(session, drops, cascade)
}

/// Returns the drops of the views that use a function, an enum or a sequence.
pub(crate) async fn of_object(
    session: &Session,
    used: Used<'_>,
    cascade: bool,
) -> Result<Vec<Command>> {
    let mut drops = Vec::new();
    if session.dialect() == Dialect::Postgresql {
        for view in used.views(session).await? {
            drops.push(drop_dependent(session, &view, &used.to_string(), cascade)?);
        }
    }
    with_readers(session, drops, cascade)
}

/// Drops the views and the defaults that use an object, in the open transaction.
pub(crate) async fn drop_dependents(
    session: &Arc<Session>,
    used: Used<'_>,
    cascade: bool,
) -> Result<()> {
    if session.dialect() != Dialect::Postgresql {
        return Ok(());
    }
    session.submit_all(of_object(session, used, cascade).await?).await?;
    for (name, column) in used.defaults(session).await? {
        let dependent = format!("default value for column {column} of table {}", name.join("."));
        cascade_to(session, &dependent, &used.to_string(), cascade)?;
        let action = TableAction::AlterColumn(column, ColumnAction::Default(None));
        apply_ddl(session, &Ddl::AlterTable { name, action }).await?;
    }
    Ok(())
}

/// Drops the views and the defaults that name a sequence which a statement drops.
///
/// # Errors
/// 2BP01 without CASCADE; 0A000 if the statement renames such a sequence.
pub(super) async fn of_sequences(session: &Arc<Session>, ddl: &Ddl) -> Result<()> {
    let names = match ddl {
        // `pg_dump --clean` does not know of these uses, so it may drop the sequence first.
        _ if session.dialect() != Dialect::Postgresql || is_restoring(session) => return Ok(()),
        Ddl::Drop { names, .. } => names.as_slice(),
        Ddl::RenameSequence { name, .. }
        | Ddl::AlterTable { name, action: TableAction::Rename(_) } => std::slice::from_ref(name),
        _ => return Ok(()),
    };
    for name in names {
        let found = session.relation_named(name).filter(|one| one.sequence().is_some());
        let Some(sequence) = found else { continue };
        session.check(Need::Define(Object::table(sequence.database, sequence.id)))?;
        let used = Used::Sequence(sequence.database, &sequence.name);
        if let Ddl::Drop { cascade, .. } = ddl {
            drop_dependents(session, used, *cascade).await?;
        } else if !(used.views(session).await?.is_empty()
            && used.defaults(session).await?.is_empty())
        {
            let what = format!("renaming {used}, which a view or a computed default names,");
            return Err(Error::unsupported(what).hint("drop that first, and create it afterwards"));
        }
    }
    Ok(())
}

/// Returns the drops of the views of other databases that read one which is dropped.
pub(super) fn of_database(session: &Session, database: DatabaseId) -> Result<Vec<Command>> {
    let catalog = session.catalog();
    let tables = catalog.relations(database).map(|one| Command::DropTable { table: one.id });
    let views = catalog.views(database).map(|one| Command::DropView { view: one.id });
    let own: Vec<_> = tables.chain(views).collect();
    let own_count = own.len();
    let mut all = with_readers(session, own, true)?;
    all.truncate(all.len() - own_count);
    Ok(all)
}

/// Returns whether a column was added after a view, and is hidden from it.
fn is_later(view: &View, table: &TableSchema, column: &str) -> bool {
    let notes = view.renamed.iter().filter(|note| note.new == table.name);
    notes.flat_map(|note| &note.columns).any(|(old, new)| new == column && is_hidden(old))
}

fn readers(catalog: &Catalog, database: DatabaseId, name: &str) -> Vec<Arc<View>> {
    let Some(database) = catalog.database_by_id(database) else { return Vec::new() };
    // The test of the text spares parsing most views.
    let may_read = |view: &&Arc<View>| {
        !view.external
            && view
                .definition
                .to_lowercase()
                .contains(&database.name.to_lowercase().replace('"', "\"\""))
    };
    let views = catalog.views_of_tenant(database.tenant).filter(may_read);
    views
        .filter(|view| !reading(catalog, view, (&database.name, name)).is_empty())
        .cloned()
        .collect()
}

fn drop_dependent(session: &Session, view: &View, dropped: &str, cascade: bool) -> Result<Command> {
    cascade_to(session, &format!("view {}", view.name), dropped, cascade)?;
    Ok(Command::DropView { view: view.id })
}

fn cascade_to(session: &Session, dependent: &str, dropped: &str, cascade: bool) -> Result<()> {
    if !cascade {
        let message = format!("cannot drop {dropped} because other objects depend on it");
        return Err(Error::new(DEPENDENT_OBJECTS_STILL_EXIST, message)
            .detail(format!("{dependent} depends on {dropped}"))
            .hint("use DROP … CASCADE to drop the dependent objects too"));
    }
    session.notice(Notice::plain(format!("drop cascades to {dependent}")));
    Ok(())
}
