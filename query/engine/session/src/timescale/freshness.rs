//! Tells the reader of a continuous aggregate that it has more than TimescaleDB's refreshed windows,
//! and a session that removes rows that the aggregate loses them.
//!
//! A session hears it once for each aggregate, because dashboards repeat their queries. The names
//! come from the statement, because a kept plan is not analyzed again.

use catalog::pg_catalog::ShownSettings;
use catalog::uses::read_through;
use meta::{Catalog, View};
use model::{TableId, TableSchema};
use sql::statement::Statement;

use crate::state::Session;
use crate::state::context::ContextCell;
use crate::state::notice::{Notice, Topic};
use crate::write::aggregates::views_over;

/// Marks the context in which the names of a query were last looked at.
#[derive(Default)]
struct CheckedNames(ContextCell<()>);

/// Gives the notice for each such view that a query names, or reads through others.
pub fn tell(session: &Session, statement: &Statement) {
    let Some(query) = sql::locking::tree(statement) else { return };
    let (checked, context) =
        (statement.derived(CheckedNames::default), session.statement_context());
    if checked.0.get(&context).is_some() {
        return;
    }
    checked.0.set(&context, ());
    let catalog = session.catalog();
    let is_aggregate =
        |id| catalog.view_by_id(id).is_some_and(|view| expects_timescale(&catalog, view));
    sql::relations::each_name(query, &mut |name| {
        if let Some(view) = session.view_named(name)
            && session.told.add(Topic::CurrentAggregate(view.id))
            && read_through(&catalog, view.id).into_iter().any(is_aggregate)
            && !session.settings.is_dumping()
        {
            session.notice(Notice::plain(format!(
                "\"{}\" shows each write and DELETE at once: unlike in TimescaleDB, a continuous aggregate waits for no refresh, even with materialized_only",
                view.name
            )));
        }
    });
}

/// Tells at a session's first DELETE from a table that its aggregates lose the rows.
pub fn tell_of_delete(session: &Session, table: &TableSchema) {
    if table.is_series() && session.told.add(Topic::DeleteUnderAggregate(table.id)) {
        tell_of_removal(session, table);
    }
}

/// Does so each time, as TRUNCATE needs. It names no view, because the session may not see it.
pub fn tell_of_removal(session: &Session, table: &TableSchema) {
    let catalog = session.catalog();
    if table.is_series()
        && views_over(session, table.id).iter().any(|view| expects_timescale(&catalog, view))
    {
        session.notice(Notice::plain(format!(
            "the continuous aggregates of \"{}\" lose these rows at once, unlike in TimescaleDB: drop_chunks keeps their windows, and so does a DELETE of the oldest rows under the option keep_pruned",
            table.name
        )));
    }
}

/// The author of a view does not expect TimescaleDB if the view has one of our options, or reads no
/// table that was declared a hypertable.
fn expects_timescale(catalog: &Catalog, view: &View) -> bool {
    let is_declared = |id: TableId| {
        let table = catalog.table_by_id(id).and_then(|table| table.hypertable());
        table.is_some_and(|table| !table.is_implied)
    };
    view.materialized.as_ref().is_some_and(|own| own.ttl.is_none() && own.late_rows.is_none())
        && read_through(catalog, view.id).into_iter().any(is_declared)
}
