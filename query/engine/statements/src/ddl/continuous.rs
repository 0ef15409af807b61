//! The actions of ALTER TABLE that a continuous view takes, together with its history and its sent rows.

use std::sync::Arc;

use catalog::deferred::catalog_conflict;
use meta::{View, ViewChange};
use runtime::access::Need;
use session::Session;
use session::view_changes::SourceChange;
use sql::statement::ordinary::{Ddl, Rule, TableAction};
use values::error::Result;

use super::ordinary::{apply_ddl, in_transaction};
use super::tables::rename_view;
use crate::output::Output;
use crate::snapshots::sent;

/// Returns whether a name means such a view, and an action is one of these.
pub(super) fn takes(session: &Session, name: &[String], action: &TableAction) -> bool {
    let view = session.view_named(name).filter(|view| view.materialized.is_some());
    view.is_some_and(|view| match action {
        TableAction::RenameColumn(..) => true,
        TableAction::AddConstraint(new) => matches!(new.rule, Rule::PrimaryKey(_)),
        TableAction::Rename(_) => session.catalog().sent_table(view.database, &view.name).is_some(),
        _ => false,
    })
}

pub(super) async fn alter(
    session: &Arc<Session>,
    name: &[String],
    action: &TableAction,
) -> Result<Output> {
    in_transaction(session, name, || Box::pin(apply(session, name, action))).await?;
    Ok(Output::Done("ALTER MATERIALIZED VIEW"))
}

async fn apply(session: &Arc<Session>, name: &[String], action: &TableAction) -> Result<()> {
    let view = session.view_named(name).ok_or_else(|| catalog_conflict("the view was dropped"))?;
    session.check(Need::own_view(&view))?;
    let (catalog, database) = (session.catalog(), session.locate(name)?.0);
    let mut tables =
        Vec::from_iter(catalog.sent_table(view.database, &view.name).map(|one| one.name.clone()));
    let mut action = action.clone();
    match &mut action {
        TableAction::Rename(to) => {
            rename_view(session, &view, to).await?;
            *to = View::sent_name(to);
        }
        TableAction::RenameColumn(from, to) => {
            let consequences =
                session.consequences(view.id, &[SourceChange::RenameColumn(from, to)])?;
            let change = view.altered(ViewChange::ColumnName(from.clone(), to.clone()));
            consequences.submit(session, vec![change]).await?;
            tables.extend(catalog.history_of(&view).map(|history| history.name.clone()));
            // The view may have got the column after them.
            tables.retain(|table| {
                catalog
                    .relation(view.database, table)
                    .is_some_and(|one| meta::Used::column(one, from).is_some())
            });
        }
        _ => {
            tables.extend(Box::pin(sent::provide(session, name)).await?.map(|new| new.name.clone()))
        }
    }
    for table in tables {
        let (name, action) = (vec![database.clone(), table], action.clone());
        apply_ddl(session, &Ddl::AlterTable { name, action }).await?;
    }
    Ok(())
}
