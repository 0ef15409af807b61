//! The session's side of the rule for kinds of table (`table_definitions::define::storage`): what it
//! makes by default, and the empty hypertable that gives way to an ordinary table.

use std::sync::Arc;

use model::TableSchema;
use model::ordinary::{ColumnType, Relation};
use runtime::access::Need;
use session::Session;
use session::state::notice::Notice;
use session::write::aggregates::views_over;
use sql::statement::ordinary::{Constraint, Ddl, Rule, TableAction};
use table_definitions::define::implied::{as_ordinary, may_suit_ordinary};
use table_definitions::define::storage::PlainTable;
use values::error::{Error, Result};

use super::checked_rows::is_empty;
use super::replacement::{outlives_rows, replace_empty};
use crate::table_locks::lock_whole;

/// Returns what a table is whose definition names no kind.
pub(crate) fn plain_table(session: &Session) -> PlainTable {
    let defaults_to_heap = session.settings.lock().defaults_to_heap();
    if session.has_separate_databases() || defaults_to_heap {
        PlainTable::Ordinary
    } else {
        PlainTable::HypertableIfTimed
    }
}

/// Makes an implied hypertable ordinary if it is empty, and may be why a statement was refused.
/// Returns whether it did so, in the open transaction.
pub(super) async fn give_way(session: &Arc<Session>, ddl: &Ddl, refusal: &Error) -> Result<bool> {
    if !may_suit_ordinary(refusal) {
        return Ok(false);
    }
    for old in tables_in_the_way(session, ddl) {
        if let Some(new) = make_ordinary(session, &old).await? {
            tell_of_ordinary(session, &new);
            return Ok(true);
        }
    }
    Ok(false)
}

/// Makes a table ordinary in the open transaction, if it is an empty implied hypertable.
pub(super) async fn make_ordinary(
    session: &Arc<Session>,
    old: &Arc<TableSchema>,
) -> Result<Option<TableSchema>> {
    let Some(definition) = as_ordinary(old) else { return Ok(None) };
    let is_owner =
        session.check(Need::Own(old.database, meta::Securable::Relation(old.id))).is_ok();
    let has_windows = outlives_rows(session, old)
        || views_over(session, old.id).iter().any(|view| view.materialized.is_some());
    if !is_owner || has_windows {
        return Ok(None);
    }
    lock_whole(session, old).await?;
    if !is_empty(session, old).await? {
        return Ok(None);
    }
    let mut new = TableSchema::clone(old);
    new.define(Relation::Table(definition));
    Box::pin(replace_empty(session, old, &new)).await?;
    Ok(Some(new))
}

/// Returns the table that a statement changes, and then the parents of its foreign keys.
fn tables_in_the_way(session: &Session, ddl: &Ddl) -> Vec<Arc<TableSchema>> {
    let parents = |constraints: &[Constraint]| -> Vec<_> {
        let parent = |constraint: &Constraint| match &constraint.rule {
            Rule::ForeignKey(key) => session.relation_named(&key.parent),
            _ => None,
        };
        constraints.iter().filter_map(parent).collect()
    };
    let own = Vec::from_iter(session.relation_named(ddl.first_name()));
    match ddl {
        Ddl::CreateIndex(_) => own,
        Ddl::AlterTable { action, .. } => match action {
            TableAction::Options(_) => Vec::new(),
            TableAction::AddConstraint(new) => [own, parents(std::slice::from_ref(new))].concat(),
            TableAction::AddColumn { constraints, .. } => [own, parents(constraints)].concat(),
            _ => own,
        },
        Ddl::CreateHypertable(table, _) => parents(&table.constraints),
        Ddl::MakeHypertable { .. } => {
            let catalog = session.catalog();
            let keys =
                own.iter().filter_map(|one| one.definition()).flat_map(|it| &it.foreign_keys);
            keys.filter_map(|key| catalog.table_by_id(key.parent).cloned()).collect()
        }
        _ => Vec::new(),
    }
}

/// Tells what a table misses that has become an ordinary one without being asked to.
pub(crate) fn tell_of_ordinary(session: &Session, table: &TableSchema) {
    let Some(definition) = table.ordinary().filter(|_| !session.is_restoring()) else { return };
    let is_timestamp =
        |of: &ColumnType| matches!(of.narrow(), ColumnType::Timestamp | ColumnType::TimestampTz);
    let is_for_series = session
        .catalog()
        .database_by_id(table.database)
        .is_some_and(|database| database.expires_rows() || database.options.shards > 1);
    if is_for_series && definition.columns.iter().any(|one| is_timestamp(&one.column_type)) {
        session.notice(Notice::plain(format!(
            "\"{}\" is an ordinary table, to which the TTL and the shards of its database do not apply; \
             create_hypertable makes it a hypertable",
            table.name
        )));
    }
    let time = definition.column("time").filter(|_| definition.indexes.is_empty());
    if matches!(plain_table(session), PlainTable::HypertableIfTimed)
        && time
            .is_some_and(|(_, time)| matches!(time.column_type, ColumnType::Text | ColumnType::F64))
    {
        session.notice(Notice::plain(
            "the table is ordinary, because its column \"time\" is not a timestamp; in pandas, convert it with to_datetime",
        ));
    }
}
