//! Warns of what ALTER COLUMN … TYPE may do to the views and the subscribers of its table.

use catalog::uses::dependents;
use feeds::definition::Subscription;
use meta::{ScheduleKind, Used};
use session::Session;
use session::state::notice::Notice;
use sql::statement::ordinary::{ColumnAction, Ddl, TableAction};

/// Returns the warnings for a statement that is about to be applied.
pub(super) fn warnings(session: &Session, ddl: &Ddl) -> Vec<Notice> {
    let Ddl::AlterTable { name, action } = ddl else { return Vec::new() };
    let (TableAction::AlterColumn(column, ColumnAction::Type(change)), Some(table)) =
        (action, session.relation_named(name))
    else {
        return Vec::new();
    };
    let (catalog, mut all) = (session.catalog(), Vec::new());
    let users =
        dependents(&catalog, session.identity().tenant, Used::column(&table, column).as_slice());
    for view in users.into_iter().filter_map(|one| catalog.view_of(one)) {
        all.push(format!(
            "view \"{}\" reads \"{column}\", and fails if it needs the old type",
            view.name
        ));
    }
    let changes_key = change.using.is_some() && feeds::key_names(&table).contains(column);
    for record in catalog.schedules().map(|one| &one.definition).filter(|_| changes_key) {
        if (record.kind, record.database) == (ScheduleKind::Subscription, Some(table.database))
            && Subscription::of(record).is_ok_and(|one| one.selects(&catalog, &table))
        {
            all.push(format!("subscription \"{}\" sends the rows under their new keys, and the old ones may stay there", record.name));
        }
    }
    all.into_iter().map(|text| Notice::warning(model::sqlstate::WARNING, text)).collect()
}
