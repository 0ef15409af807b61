//! The privileges of a write that policies, grants on columns or the options of views restrict.
//!
//! Such a write does not get its table opened. It gets a [`RestrictedWrite`], by which its binding
//! marks the table in its source query and gives the writer the rules for new rows.

use catalog::settings::role::Loan;
use meta::{Catalog, Privileges, View};
use model::{TableId, TableSchema};
use runtime::access::row_security::{check_columns, policies_apply};
use runtime::access::{Identity, Need, Object, check};
use sql::access_marks::RestrictedWrite;
use sql::statement::Statement;
use values::error::{Error, Result};

use super::{Permit, check_mentions_of_lent};
use crate::planning::restrictions::writer_of;
use crate::planning::view_owners::reader_of;
use crate::state::Session;
use crate::write::bind::outline::{
    InsertedColumns, assigned_columns, inserted_columns, privileges_of,
};
use crate::write::bind::read_columns::columns_read;

/// Checks a write, unless nothing restricts it.
pub(super) fn permit(
    session: &Session,
    written: &Statement,
    of_table: &Statement,
    table: &TableSchema,
    view: Option<&View>,
) -> Result<Option<Permit>> {
    let (catalog, own, verbs) = (session.catalog(), session.identity(), privileges_of(written));
    let is_restricted = |id: &TableId| catalog.has_restrictions(*id);
    let is_needed = match view {
        Some(view) => catalog::uses::read_through(&catalog, view.id).iter().any(is_restricted),
        None => {
            let all =
                Need::Hold(Object::table(table.database, table.id), verbs | Privileges::SELECT);
            is_restricted(&table.id) && check(&catalog, own, all).is_err()
        }
    };
    if !is_needed || catalog.owned_with(table.id).is_some() {
        return Ok(None);
    }
    // A write of a view is described as that of its table.
    if view.is_none()
        && session.restricted_write(table.id).is_some_and(|write| write.view.is_some())
    {
        return Ok(Some(Permit::default()));
    }
    let named = view.map_or(table.id, |view| view.id);
    session.check(Need::Columns(object_of(&catalog, named)?, verbs))?;
    let read = columns_read(session, written, named);
    check_write(&catalog, own, named, written, read.as_ref())?;
    let mut user = own.user;
    if let Some(view) = view {
        user = check_below(session, view, table, of_table, read.is_some())?;
        check_mentions_of_lent(session, written, view.id, table)?;
    }
    let view = view.map(|view| view.id);
    let write = RestrictedWrite { table: table.id, user, view, reads_rows: read.is_some() };
    let hides_rows = policies_apply(&catalog, writer_of(session, user, view), table.id)
        || check(&catalog, own, Need::Read(object_of(&catalog, table.id)?)).is_err();
    let loan = Loan { restricted: Some(write), view, ..session.system.loan() };
    Ok(Some(Permit { loan: Some(loan), hides_rows }))
}

/// Checks the privileges of each view on the relation below it. Returns who writes the table.
fn check_below(
    session: &Session,
    view: &View,
    table: &TableSchema,
    of_table: &Statement,
    reads_rows: bool,
) -> Result<model::UserId> {
    let (catalog, own) = (session.catalog(), session.identity());
    let simple = catalog::views::simple(&catalog, view);
    let layers = simple.as_ref().map_or(&[][..], |simple| simple.layers());
    let reader = |view| Identity::of_view(reader_of(&catalog, own, view), own.tenant);
    let wanted =
        privileges_of(of_table) | if reads_rows { Privileges::SELECT } else { Privileges::NONE };
    for pair in layers.windows(2) {
        check(
            &catalog,
            reader(pair[1].view),
            Need::Filtered(object_of(&catalog, pair[0].view)?, wanted),
        )?;
    }
    let lowest =
        layers.first().ok_or_else(|| Error::internal("a view that takes writes has a table"))?;
    let (writer, read) = (reader(lowest.view), reads_rows.then(|| lowest.table_columns()));
    check_write(&catalog, writer, table.id, of_table, read.as_ref())?;
    Ok(writer.user)
}

fn check_write(
    catalog: &Catalog,
    who: Identity,
    relation: TableId,
    write: &Statement,
    read: Option<&Vec<String>>,
) -> Result<()> {
    let wanted = privileges_of(write) | read.map_or(Privileges::NONE, |_| Privileges::SELECT);
    check(catalog, who, Need::Columns(object_of(catalog, relation)?, wanted))?;
    let check_all =
        |privilege, columns: &[String]| check_columns(catalog, who, relation, privilege, columns);
    read.map_or(Ok(()), |columns| check_all(Privileges::SELECT, columns))?;
    let resolve = |targets: Vec<Vec<String>>| -> Vec<String> {
        targets.iter().flat_map(|target| columns_of(catalog, relation, target)).collect()
    };
    check_all(Privileges::UPDATE, &resolve(assigned_columns(write)))?;
    let inserted: Vec<String> = match inserted_columns(write) {
        None => return Ok(()),
        Some(InsertedColumns::Listed(targets)) => resolve(targets),
        Some(InsertedColumns::First(count)) => {
            catalog.column_names(relation).into_iter().take(count).map(str::to_owned).collect()
        }
    };
    check_all(Privileges::INSERT, &inserted)
}

fn object_of(catalog: &Catalog, relation: TableId) -> Result<Object> {
    let (schema, _) = catalog.relation_name(relation).ok_or_else(writer::stale)?;
    Ok(Object::table(schema, relation))
}

/// Returns the columns that a target may mean. The first part of a dotted one is a column of a
/// composite type, or in a series table a qualifier that is ignored.
fn columns_of(catalog: &Catalog, relation: TableId, parts: &[String]) -> Vec<String> {
    let names = catalog.column_names(relation);
    let known: Vec<String> =
        parts.iter().filter(|part| names.contains(&part.as_str())).cloned().collect();
    if known.is_empty() || names.contains(&parts.join(".").as_str()) {
        [parts.join(".")].into_iter().chain(known).collect()
    } else {
        known
    }
}
