//! Which tables a statement locks, and in which of PostgreSQL's modes. Plain queries lock none.
//!
//! Invariant: a lock is asked for only after a check of privileges, and before any row is read.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use model::{TableLockMode, TableSchema};
use runtime::access::Object;
use session::Session;
use session::state::table_locks::{LockPurpose, StatementLocks};
use sql::ast::{parts, target_name};
use sql::statement::Statement;
use sql::statement::ordinary::{Ddl, Rule, TableAction};
use sql::statement::routines::TriggerAction;
use table_definitions::define::Step;
use values::error::Result;

use crate::ddl::series::may_copy;
use crate::writes::Route;

/// Takes the writers' lock of the tables that an INSERT, UPDATE, DELETE, MERGE or WITH changes.
pub(crate) async fn lock_targets(
    session: &Session,
    statement: &Statement,
) -> Result<StatementLocks> {
    if session.is_in_block() && stores_query(statement) {
        session.note_copy();
        session.witness_locked_tables().await?;
    }
    if !matches!(statement, Statement::Compound(_)) && target_name(statement).is_none() {
        return Ok(StatementLocks::default());
    }
    let find = || -> Result<Vec<Arc<TableSchema>>> {
        Ok(match statement {
            Statement::Compound(query) => sql::compound::targets(query)
                .filter_map(|name| writable(session, &parts(name).ok()?))
                .collect(),
            _ => Vec::from_iter(match Route::of(session, statement) {
                Ok(route) => route.locked.clone(),
                // The holder of the lock may still grant it the privileges.
                Err(_) => written_table(session, statement, statement),
            }),
        })
    };
    let is_insert = matches!(statement, Statement::Insert(_));
    let purpose = if is_insert { LockPurpose::Append } else { LockPurpose::Write };
    let locks = session.lock_tables(purpose, &find).await?;
    session.witness_locked_tables().await.map(|()| locks)
}

/// Takes the writers' lock of the table that a COPY loads.
pub(crate) async fn lock_loaded(session: &Session, name: &[String]) -> Result<StatementLocks> {
    let find = || -> Result<Vec<Arc<TableSchema>>> { Ok(Vec::from_iter(writable(session, name))) };
    session.lock_tables(LockPurpose::Append, &find).await
}

/// Locks the tables of a statement that needs no transaction. `check` asks for its privilege.
pub(crate) async fn lock_exclusively(
    session: &Session,
    names: &[Vec<String>],
    check: fn(&Session, &TableSchema) -> Result<()>,
) -> Result<StatementLocks> {
    let find = || -> Result<Vec<Arc<TableSchema>>> {
        let tables = names.iter().filter_map(|name| session.relation_named(name));
        // The statement itself says why it is refused.
        Ok(tables.filter(|table| check(session, table).is_ok()).collect())
    };
    session.lock_tables(LockPurpose::Define(TableLockMode::AccessExclusive), &find).await
}

/// Locks a table that DDL has found against all other sessions, until the transaction ends.
pub(crate) async fn lock_whole(session: &Session, table: &TableSchema) -> Result<()> {
    session.lock_found(table, LockPurpose::Define(TableLockMode::AccessExclusive)).await
}

/// Locks the tables that some steps of a statement change. A table that is copied beside its
/// writers is locked only against other DDL: it is returned with the lock that it needs afterwards.
pub(crate) async fn lock_steps(
    session: &Session,
    ddl: &Ddl,
    steps: &[Step],
) -> Result<Vec<(Arc<TableSchema>, LockPurpose)>> {
    let mut later = Vec::new();
    for step in steps {
        let Some(old) = &step.old else { continue };
        let mut mode = mode_of(ddl);
        if may_copy(step) {
            later.push((Arc::clone(old), LockPurpose::Define(mode)));
            mode = TableLockMode::ShareUpdateExclusive;
        } else if !old.is_series() && step.rows.is_some() {
            // Its new fence would fail the transactions that have written to it.
            mode = mode.max(TableLockMode::Share);
        }
        session.lock_found(old, LockPurpose::Define(mode)).await?;
    }
    Ok(later)
}

fn mode_of(ddl: &Ddl) -> TableLockMode {
    match ddl {
        Ddl::CreateIndex(index) if index.is_concurrent && !index.is_unique => {
            TableLockMode::ShareUpdateExclusive
        }
        Ddl::CreateIndex(_) | Ddl::Reindex { .. } => TableLockMode::Share,
        Ddl::RenameIndex { .. } => TableLockMode::ShareUpdateExclusive,
        // These change the parents of their foreign keys.
        Ddl::CreateTable(_) | Ddl::CreateHypertable(..) => TableLockMode::ShareRowExclusive,
        Ddl::AlterTable { action, .. } => match action {
            TableAction::Options(_)
            | TableAction::Storage
            | TableAction::Owner
            | TableAction::ValidateConstraint(_) => TableLockMode::ShareUpdateExclusive,
            TableAction::Trigger(TriggerAction::Create { .. } | TriggerAction::Enable { .. }) => {
                TableLockMode::ShareRowExclusive
            }
            TableAction::AddConstraint(new) if matches!(new.rule, Rule::ForeignKey(_)) => {
                TableLockMode::ShareRowExclusive
            }
            _ => TableLockMode::AccessExclusive,
        },
        _ => TableLockMode::AccessExclusive,
    }
}

/// Returns whether a statement may store values that it reads in another table.
fn stores_query(statement: &Statement) -> bool {
    match statement {
        Statement::Insert(insert) => {
            let source = insert.source.as_deref();
            source.is_some_and(|query| !matches!(*query.body, ast::SetExpr::Values(_)))
        }
        Statement::Update(update) => {
            let has_query = |value: &ast::Expr| {
                let found = sql::visit::visit_expressions(value, |part| match part {
                    ast::Expr::Subquery(_) => std::ops::ControlFlow::Break(()),
                    _ => std::ops::ControlFlow::Continue(()),
                });
                found.is_break()
            };
            update.from.is_some() || update.assignments.iter().any(|it| has_query(&it.value))
        }
        Statement::Compound(_) | Statement::CreateTableAs(_) | Statement::CreateTemporary(_) => {
            true
        }
        _ => false,
    }
}

fn writable(session: &Session, name: &[String]) -> Option<Arc<TableSchema>> {
    let table = session.relation_named(name);
    table.filter(|table| session.may_write(Object::table(table.database, table.id)))
}

/// Returns the table that a write names, or that is behind the view that it names, if the user may write there.
/// `of_table` is the statement that it stands for.
pub(crate) fn written_table(
    session: &Session,
    written: &Statement,
    of_table: &Statement,
) -> Option<Arc<TableSchema>> {
    let name = parts(target_name(written)?).ok()?;
    writable(session, &name).or_else(|| {
        let view = session.view_named(&name)?;
        let table = session.relation_named(&parts(target_name(of_table)?).ok()?)?;
        let objects = [(view.database, view.id), (table.database, table.id)];
        let mut objects = objects.into_iter().map(|(database, id)| Object::table(database, id));
        objects.any(|object| session.may_write(object)).then_some(table)
    })
}
