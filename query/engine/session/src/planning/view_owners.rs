//! Finds the owners with whose privileges a write through a view reads the view's subqueries.

use catalog::uses::{read_by, read_through};
use meta::{Catalog, Securable};
use model::{TableId, TableSchema, UserId};
use runtime::access::{Identity, Need, Object, check};

use crate::state::Session;

/// Returns the other relations that the views above a table read, each with the owner of such a view.
pub(crate) fn lent_relations(
    catalog: &Catalog,
    view: TableId,
    table: &TableSchema,
) -> Vec<(TableId, UserId)> {
    let mut lent = Vec::new();
    for upper in read_through(catalog, view) {
        let lends = upper != table.id && !catalog.view_security(upper).is_invoker();
        if lends && read_through(catalog, upper).contains(&table.id) {
            let owner = catalog.acl(Securable::Relation(upper)).owner;
            let others = read_by(catalog, upper).into_iter().filter(|id| *id != table.id);
            lent.extend(others.map(|id| (id, owner)));
        }
    }
    lent
}

/// Returns the user with whose privileges a view reads its relations.
pub(crate) fn reader_of(catalog: &Catalog, current: Identity, view: TableId) -> UserId {
    match catalog.view_security(view).is_invoker() {
        true => current.user,
        false => catalog.acl(Securable::Relation(view)).owner,
    }
}

/// During a write through a view, returns the owner with whose privileges a relation is read.
pub(super) fn lender_of(session: &Session, name: &[String]) -> Option<UserId> {
    let loan = session.system.loan();
    let (view, id, catalog) = (loan.view?, relation_id(session, name)?, session.catalog());
    let need = Need::Read(Object::table(catalog.relation_name(id)?.0, id));
    let target = loan.restricted.map(|write| write.table).or(loan.target)?;
    let lent = lent_relations(&catalog, view, catalog.table_by_id(target)?);
    let owners = lent.into_iter().filter(|(lent, _)| *lent == id).map(|(_, owner)| owner);
    // Each of several owners needs the privilege, so one who lacks it decides.
    owners.min_by_key(|owner| {
        check(&catalog, Identity::of_view(*owner, session.identity().tenant), need).is_ok()
    })
}

pub(crate) fn relation_id(session: &Session, name: &[String]) -> Option<TableId> {
    let view = session.view_named(name).or_else(|| Some(session.external(name)?.1));
    view.map(|view| view.id).or_else(|| Some(session.relation_named(name)?.id))
}
