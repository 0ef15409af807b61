//! Finds the objects that a plan depends on, and checks them after a change of the catalog.
//!
//! A tenant's version changes with each of its new buckets, so a plan outlives changes that leave its
//! own tables and the privileges on them as they were.

use std::sync::Arc;

use datafusion::common::TableReference;
use datafusion::sql::parser::Statement as DfStatement;
use meta::Catalog;
use ordinary_tables::STORED_SCHEMA;
use ordinary_tables::read::Selection;
use runtime::access::{Need, Object, check};
use runtime::database::plans::generic::{Dependencies, NamedTable};

use crate::planning::{files, views};
use crate::state::Session;
use crate::state::context::StatementContext;

/// Finds what a query names; `None` if one is a file, or no table or view of the tenant.
pub(super) fn find(
    session: &Session,
    context: &StatementContext,
    query: &DfStatement,
) -> Option<Dependencies> {
    let catalog = session.catalog();
    let version = catalog.tenant_version(session.identity().tenant);
    if version != context.version || files::reads_files(query) {
        return None;
    }
    let references = session.database().template().resolve_table_references(query).ok()?;
    // A constant is cheap to plan again, and a new type or function may change its meaning.
    let (mut tables, mut is_whole_catalog) = (Vec::new(), references.is_empty());
    let mut may_lock = false;
    for reference in references {
        match (find_table(session, &catalog, &reference), session.view_named(&reference.to_vec())) {
            (Some(named), None) => {
                // A new table earlier in the search path would hide it.
                is_whole_catalog |=
                    reference.schema().is_none() && named.database.name != session.database_name();
                may_lock |= named.table.ordinary().is_some();
                // Policies depend on roles, and may read other tables.
                if catalog.has_restrictions(named.table.id)
                    || session.system.loan().restricted.is_some()
                {
                    (is_whole_catalog, may_lock) = (true, true);
                }
                tables.push(named);
            }
            (_, Some(view))
                if session.temporary.is_empty() && views::is_still(session, &view).ok()? =>
            {
                (is_whole_catalog, may_lock) = (true, true);
            }
            _ => return None,
        }
    }
    // Scans of ordinary tables lock their rows when they are planned.
    (!may_lock || session.row_scans().are_unchecked()).then(|| Dependencies {
        tables,
        is_whole_catalog,
        valid_in: version.into(),
    })
}

/// Returns whether the tables of a plan are what they were, and may still be read.
pub(super) fn are_current(
    dependencies: &Dependencies,
    session: &Session,
    context: &StatementContext,
) -> bool {
    if *dependencies.valid_in.lock() == context.version {
        return true;
    }
    let (catalog, identity) = (session.catalog(), session.identity());
    let is_current = |NamedTable { database, table }: &NamedTable| {
        let need = Need::Read(Object::table(database.id, table.id));
        !session.temporary.contains(&table.name)
            && catalog
                .database(identity.tenant, &database.name)
                .is_some_and(|now| Arc::ptr_eq(now, database))
            && catalog.relation(database.id, &table.name).is_some_and(|now| Arc::ptr_eq(now, table))
            && check(&catalog, identity, need).is_ok()
            && catalog::uses::check_sources(&catalog, identity, table).is_ok()
    };
    let are_current = !dependencies.is_whole_catalog && dependencies.tables.iter().all(is_current);
    if are_current {
        *dependencies.valid_in.lock() = catalog.tenant_version(identity.tenant);
    }
    are_current
}

fn find_table(
    session: &Session,
    catalog: &Catalog,
    reference: &TableReference,
) -> Option<NamedTable> {
    if reference.schema() == Some(STORED_SCHEMA) {
        let (id, Selection::All) = Selection::parse(reference.table())? else {
            return None;
        };
        let table = Arc::clone(catalog.table_by_id(id).filter(|_| !id.is_temporary())?);
        return Some(NamedTable {
            database: Arc::clone(catalog.database_by_id(table.database)?),
            table,
        });
    }
    let is_own = reference.catalog().is_none_or(|name| name == session.tenant_name());
    let schema = session.locate(&reference.to_vec()).ok()?.0;
    let found = catalog.database(session.identity().tenant, &schema).filter(|_| is_own)?;
    let (database, table) = (Arc::clone(found), catalog.relation(found.id, reference.table())?);
    let is_hidden = session.temporary.contains(&table.name);
    let is_kept = table.ordinary().is_some() || catalog.table(found.id, &table.name).is_some();
    (is_kept && !is_hidden && !table.is_partition())
        .then(|| NamedTable { database, table: Arc::clone(table) })
}
