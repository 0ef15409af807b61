//! Which statements run on a node that has lost its lease on the catalog.
//!
//! A client can end its transaction, and write with `consistency` `any`. An administrator can see
//! what is wrong, and rescue rows. Invariant: nobody else reads a row there.

use std::ops::ControlFlow;

use cluster::{Consistency, ReadFrom};
use datafusion::sql::sqlparser::ast::{CopySource, Expr, ObjectName, TableObject};
use runtime::access::Need;
use session::Session;
use sql::statement::{Show, Statement};
use sql::visit::{any_relation, visit_expressions};
use values::error::Result;

/// Waits until the catalog is known to be current, if a statement depends on it.
///
/// # Errors
/// 57P03 if the statement cannot run without a lease.
pub(crate) async fn confirm_catalog_for(session: &Session, statement: &Statement) -> Result<()> {
    if !needs_catalog(session, statement) {
        return Ok(());
    }
    let is_exempt = || is_queued_write(session, statement) || is_rescue(session, statement);
    session.database().confirm_catalog(is_exempt).await
}

fn needs_catalog(session: &Session, statement: &Statement) -> bool {
    if matches!(statement, Statement::Commit) {
        return session.held().is_some() || session.deferred().is_some();
    }
    !matches!(
        statement,
        Statement::Set(..)
            | Statement::SetLocal(..)
            | Statement::ResetAll
            | Statement::Begin(..)
            | Statement::Rollback
            | Statement::Savepoint(_)
            | Statement::Close(_)
            | Statement::Deallocate(_)
            | Statement::DiscardAll
            | Statement::Show(Show::Nodes)
    )
}

/// Returns whether a statement only adds rows, which this node may keep until it can deliver them.
fn is_queued_write(session: &Session, statement: &Statement) -> bool {
    // After BEGIN, `any` means `quorum`.
    session.consistency() == Consistency::Any
        && !session.is_in_block()
        && match statement {
            Statement::Insert(insert) => {
                let reads =
                    insert.source.as_deref().is_some_and(|rows| any_relation(rows, &|_| true));
                !reads
                    && insert.returning.is_none()
                    && insert.on.is_none()
                    && matches!(&insert.table, TableObject::TableName(name) if lacks_triggers(session, name))
                    && !calls_routine(session, statement)
            }
            Statement::Copy(copy) => {
                !copy.to
                    && copy.filter.is_none()
                    && matches!(&copy.source, CopySource::Table { table_name, .. } if lacks_triggers(session, table_name))
            }
            _ => false,
        }
}

/// Returns whether a name can only mean tables without triggers, which could read rows.
fn lacks_triggers(session: &Session, name: &ObjectName) -> bool {
    let (catalog, name) = (session.catalog(), last_part(name));
    let schemas = catalog.schemas(session.identity().tenant);
    let mut tables = schemas.filter_map(|schema| catalog.relation(schema.id, &name)).peekable();
    tables.peek().is_some()
        && tables.all(|table| table.definition().is_none_or(|it| it.triggers.is_empty()))
}

/// Returns whether a statement may call a stored function, which could read rows.
fn calls_routine(session: &Session, statement: &Statement) -> bool {
    let (catalog, tenant) = (session.catalog(), session.identity().tenant);
    let is_stored = |name: String| {
        catalog.schemas(tenant).flat_map(|schema| &schema.routines).any(|one| one.name == name)
    };
    let found = visit_expressions(statement, |expression| match expression {
        Expr::Function(call) if is_stored(last_part(&call.name)) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

fn last_part(name: &ObjectName) -> String {
    sql::ast::parts(name).ok().and_then(|mut parts| parts.pop()).unwrap_or_default()
}

/// Returns whether an administrator reads what this node has, and knows that rows may be missing.
fn is_rescue(session: &Session, statement: &Statement) -> bool {
    let reads = match statement {
        Statement::Copy(copy) => copy.to,
        Statement::Commit => session.deferred().is_none(),
        Statement::Query(_)
        | Statement::CopyInto(_)
        | Statement::Show(_)
        | Statement::Use(_)
        | Statement::Declare(..)
        | Statement::Fetch(..)
        | Statement::Move(..) => true,
        _ => false,
    };
    let read_from = session.settings.lock().read_from();
    reads && read_from == ReadFrom::UNCONFIRMED && session.check(Need::Administer).is_ok()
}
