//! Tells the reader of a continuous aggregate that it has more than TimescaleDB's refreshed windows.
//!
//! A session hears it once for each aggregate, because dashboards repeat their queries. The names
//! come from the statement, because a kept plan is not analyzed again.

use catalog::pg_catalog::ShownSettings;
use catalog::uses::read_through;
use sql::statement::Statement;

use crate::state::Session;
use crate::state::notice::{Notice, Topic};

/// In PostgreSQL mode, gives the notice for each such view that a query names, or reads through others.
pub fn tell(session: &Session, statement: &Statement) {
    let Some(query) = sql::locking::tree(statement).filter(|_| session.is_postgres_mode()) else {
        return;
    };
    let catalog = session.catalog();
    // The author of a view with one of our options does not expect TimescaleDB.
    let is_aggregate = |id| {
        let options = catalog.view_by_id(id).and_then(|view| view.materialized.as_ref());
        options.is_some_and(|own| own.ttl.is_none() && own.late_rows.is_none())
    };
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
