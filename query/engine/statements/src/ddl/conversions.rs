//! Checks what ALTER COLUMN … TYPE may do to the views and the subscribers of its table.

use catalog::uses::dependents;
use feeds::definition::Subscription;
use meta::{ScheduleKind, Used};
use session::Session;
use session::state::notice::Notice;
use sql::statement::ordinary::{ColumnAction, Ddl, TableAction};
use values::error::{Error, Result};

/// Returns the warnings for a statement that is about to be applied.
///
/// # Errors
/// 0A000 as in PostgreSQL if a plain view reads the column, unless that is one of a series table.
pub(super) fn warnings(session: &Session, ddl: &Ddl) -> Result<Vec<Notice>> {
    let Ddl::AlterTable { name, action } = ddl else { return Ok(Vec::new()) };
    let (TableAction::AlterColumn(column, ColumnAction::Type(change)), Some(table)) =
        (action, session.relation_named(name))
    else {
        return Ok(Vec::new());
    };
    let (catalog, mut all) = (session.catalog(), Vec::new());
    let users =
        dependents(&catalog, session.identity().tenant, Used::column(&table, column).as_slice());
    for view in users.into_iter().filter_map(|one| catalog.view_of(one)) {
        if !table.is_plain_series() && view.materialized.is_none() && view.snapshot.is_none() {
            let message = "cannot alter type of a column used by a view or rule";
            return Err(Error::new(model::sqlstate::FEATURE_NOT_SUPPORTED, message)
                .detail(format!("View \"{}\" depends on column \"{column}\".", view.name))
                .hint("drop the view, and create it again afterwards"));
        }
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
    Ok(all.into_iter().map(|text| Notice::warning(model::sqlstate::WARNING, text)).collect())
}
