//! Which statements run on a node that has lost its lease on the catalog.
//!
//! A client can end its transaction, and write with `consistency` `any`. An administrator can see
//! what is wrong, and rescue rows. Invariant: nobody else reads a row there.

use cluster::{Consistency, ReadFrom};
use runtime::access::Need;
use session::Session;
use sql::statement::{Show, Statement};
use sql::visit::any_relation;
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
                !reads && insert.returning.is_none() && insert.on.is_none()
            }
            Statement::Copy(copy) => !copy.to,
            _ => false,
        }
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
