//! The privileges that an INSERT, UPDATE, DELETE or MERGE takes.
//!
//! A change reads its table with a query, but takes SELECT only if its own clauses read columns. A
//! change of a view takes the user's privileges on the view, and its owner's on what it selects from.

mod restricted;

use catalog::settings::role::Loan;
use catalog::uses::{read_by, read_through};
use meta::{Catalog, Privileges, Securable};
use model::ordinary::ColumnDefault;
use model::{TableId, TableSchema, TenantId};
use runtime::access::postgres::Actor;
use runtime::access::{Identity, Need, Object, check};
use sql::statement::Statement;
use values::error::Result;

use super::bind::outline::{NamedRelation, named_relations, privileges_of};
use super::bind::read_columns::columns_read;
use super::destination::name_of;
use crate::planning::view_owners::{lent_relations, relation_id};
use crate::state::Session;
use crate::state::loans::Borrowing;

/// The outcome of checking the privileges of a change. It holds in the context in which it was made.
#[derive(Clone, Copy, Default)]
#[must_use]
pub struct Permit {
    /// The privileges that the change runs with, unless they are those that the session has.
    loan: Option<Loan>,
    /// Whether errors must not show rows of the table.
    pub hides_rows: bool,
}

impl Permit {
    /// Gives a session the privileges of the change, for as long as the result lives.
    #[must_use]
    pub fn enter(self, session: &Session) -> Option<Borrowing<'_>> {
        self.loan.map(|loan| session.borrow_privileges(loan))
    }
}

/// Checks a statement as it was written. `of_table` is what it stands for, which differs if it names a view.
pub fn permit(session: &Session, written: &Statement, of_table: &Statement) -> Result<Permit> {
    let is_change = sql::ast::target_name(written).is_some();
    let Some(table) = is_change.then(|| session.relation_named(&name_of(of_table).ok()?)).flatten()
    else {
        return Ok(Permit::default());
    };
    let (name, object) = (name_of(written)?, Object::table(table.database, table.id));
    let view = session.relation_named(&name).is_none().then(|| session.view_named(&name)).flatten();
    let verbs = privileges_of(written);
    if let Some(view) = &view {
        let wanted = verbs | Privileges::SELECT;
        check_unlent(&session.catalog(), session.identity(), view.id, table.id, wanted)?;
    }
    let partition = session.relation_named(&name).filter(|one| one.is_partition());
    if partition.is_none()
        && let Some(permit) =
            restricted::permit(session, written, of_table, &table, view.as_deref())?
    {
        return Ok(permit);
    }
    let reading = session.check(Need::Read(object));
    if reading.is_ok() && view.is_none() && partition.is_none() {
        return session.check(Need::Hold(object, verbs)).map(|()| Permit::default());
    }
    let check_named = |wanted: Privileges| match (&partition, &view) {
        (Some(partition), _) => {
            session.check(Need::Hold(Object::table(partition.database, partition.id), wanted))
        }
        (None, Some(view)) => {
            session.check(Need::Hold(Object::table(view.database, view.id), wanted))?;
            check_owners(&session.catalog(), session.identity(), view.id, table.id, wanted)
        }
        (None, None) => session.check(Need::Hold(object, wanted)),
    };
    // Only a user without SELECT waits for the resolution of the names.
    if let Err(denied) = check_named(verbs | Privileges::SELECT) {
        let named = view.as_ref().map_or(table.id, |view| view.id);
        if columns_read(session, written, named).is_some() {
            return Err(denied);
        }
        check_named(verbs)?;
    }
    let hides_rows = reading.is_err();
    if let Some(partition) = partition {
        if hides_rows && mentions_count(session, written, table.id)? > 0 {
            reading?;
        }
        let loan = session.system.loan().with_partition(table.id, partition.id);
        return Ok(Permit { loan: Some(loan), hides_rows });
    }
    if view.is_none() && matches!(written, Statement::Insert(_)) {
        return Ok(Permit { hides_rows, ..Permit::default() });
    }
    if hides_rows && mentions_count(session, written, table.id)? > usize::from(view.is_none()) {
        reading?;
    }
    let open = session.system.loan().with_table(table.id);
    let loan = match view {
        // It also opens the relations that the view's subqueries read.
        Some(view) if check_mentions_of_lent(session, written, view.id, &table)? => {
            Loan { view: Some(view.id), ..open }
        }
        _ => open,
    };
    Ok(Permit { loan: Some(loan), hides_rows })
}

/// Does [`permit`] for a statement that is only described. The queries that describe it select
/// whole rows, but do not run.
pub fn permit_description(
    session: &Session,
    written: &Statement,
    of_table: &Statement,
) -> Result<Permit> {
    let mut permit = permit(session, written, of_table)?;
    let loan = permit.loan.unwrap_or_else(|| session.system.loan());
    if let Some(write) = loan.restricted {
        // A PIVOT in a subquery does read rows.
        let own_count =
            usize::from(write.view.is_none() && !matches!(written, Statement::Insert(_)));
        if mentions_count(session, written, write.table)? <= own_count {
            permit.loan = Some(loan.with_table(write.table));
        }
    } else if permit.hides_rows
        && permit.loan.is_none()
        && matches!(written, Statement::Insert(insert) if insert.returning.is_some())
        && let Some(table) = session.relation_named(&name_of(of_table)?)
        && mentions_count(session, written, table.id)? == 0
    {
        // Its RETURNING reads no column, or it would have been refused.
        permit.loan = Some(loan.with_table(table.id));
    }
    Ok(permit)
}

/// Returns whether the subqueries of a view read other relations than its table. These become a
/// part of the statement, so the user must be allowed to read those that its own clauses name too.
fn check_mentions_of_lent(
    session: &Session,
    written: &Statement,
    view: TableId,
    table: &TableSchema,
) -> Result<bool> {
    let catalog = session.catalog();
    let lent = lent_relations(&catalog, view, table);
    if lent.is_empty() {
        return Ok(false);
    }
    for NamedRelation { name, .. } in named_relations(written)? {
        // The analyzer tries two spellings of a name beyond ASCII.
        let meant = relation_id(session, &name).filter(|_| name.iter().all(|part| part.is_ascii()));
        for (id, _) in &lent {
            let Some((database, own)) = catalog.relation_name(*id) else { continue };
            let is_alike =
                name.last().is_some_and(|last| last.to_lowercase() == own.to_lowercase());
            if meant.map_or(is_alike, |meant| meant == *id) {
                session.check(Need::Read(Object::table(database, *id)))?;
            }
        }
    }
    Ok(true)
}

/// Refuses the numbers of a `serial` column's sequence to who may not use it. Those of an identity column are free.
pub(super) fn check_numbers(session: &Session, sequence: &TableSchema) -> Result<()> {
    let catalog = session.catalog();
    let table =
        catalog.owned_with(sequence.id).and_then(|id| catalog.table_by_id(id)?.definition());
    let mut defaults = table.iter().flat_map(|table| &table.columns).map(|column| &column.default);
    if defaults.any(|one| matches!(one, Some(ColumnDefault::Identity { sequence: id, .. }) if *id == sequence.id)) {
        return Ok(());
    }
    session
        .check(Need::Use(Securable::Relation(sequence.id), Privileges::USAGE | Privileges::UPDATE))
}

/// Checks the relations below a view for those privileges that the view does not lend, because they
/// were granted on its whole schema.
fn check_unlent(
    catalog: &Catalog,
    asking: Identity,
    view: TableId,
    table: TableId,
    wanted: Privileges,
) -> Result<()> {
    let unlent = Actor::acting(catalog, asking).map(|actor| actor.held_without_loan(view) & wanted);
    let (unlent, reader) =
        (unlent.unwrap_or(wanted), Identity::of_view(asking.user, asking.tenant));
    let lender = match catalog.view_security(view).is_invoker() {
        true => reader,
        false => owner_of(catalog, view, asking.tenant),
    };
    for lower in read_by(catalog, view) {
        let is_written = read_through(catalog, lower).contains(&table);
        let used = if is_written { wanted } else { Privileges::SELECT };
        let (own, database) = (unlent & used, catalog.relation_name(lower).map(|(id, _)| id));
        if let Some(database) = database.filter(|_| !own.is_empty()) {
            check(catalog, reader, Need::Hold(Object::table(database, lower), own))?;
        }
        for (who, held) in [(reader, own), (lender, used - own)] {
            if catalog.table_by_id(lower).is_none() && !held.is_empty() {
                check_unlent(catalog, who, lower, table, held)?;
            }
        }
    }
    Ok(())
}

/// Checks the privileges of each view's owner, on the way down to the table.
fn check_owners(
    catalog: &Catalog,
    who: Identity,
    view: TableId,
    table: TableId,
    wanted: Privileges,
) -> Result<()> {
    for upper in
        read_through(catalog, view).into_iter().filter(|id| catalog.table_by_id(*id).is_none())
    {
        let owner = owner_of(catalog, upper, who.tenant);
        let lower = read_by(catalog, upper)
            .into_iter()
            .filter(|id| read_through(catalog, *id).contains(&table));
        for (id, (database, _)) in lower.filter_map(|id| Some((id, catalog.relation_name(id)?))) {
            check(catalog, owner, Need::Hold(Object::table(database, id), wanted))?;
        }
    }
    let is_reached = read_through(catalog, view).contains(&table);
    is_reached
        .then_some(())
        .ok_or_else(|| runtime::access::postgres::denied("for the table of this view"))
}

fn owner_of(catalog: &Catalog, view: TableId, tenant: TenantId) -> Identity {
    Identity::of_view(catalog.acl(Securable::Relation(view)).owner, tenant)
}

/// Counts the items of FROM that may read a table with the user's own privileges.
fn mentions_count(session: &Session, statement: &Statement, table: TableId) -> Result<usize> {
    let may_be_table = |NamedRelation { name, is_call }: &NamedRelation| {
        let is_other = session.relation_named(name).is_some_and(|one| one.id != table)
            || session.view_named(name).is_some();
        let is_plain = !*is_call && name.iter().all(|part| part.is_ascii());
        !(is_other && is_plain)
    };
    Ok(named_relations(statement)?.into_iter().filter(may_be_table).count())
}
