//! BEGIN, COMMIT, ROLLBACK and savepoints, and which statements may run in a transaction.
//!
//! The state is in `session::transaction`; `write::commit` stores the changes.

use std::sync::Arc;

use cluster::Consistency;
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use sql::statement::sources::SourceAction;
use sql::statement::{CopyIntoWhat, Definition, Modes, Savepoint, Statement};
use values::error::{Error, Result};

use crate::execute;
use crate::output::Output;
use crate::sealing::dumps::begin_dump;
use session::Session;
use session::state::notice::Notice;
use session::state::transaction::TransactionState::{Explicit, Failed, Idle, Implicit};
use session::write::commit::commit;
use session::write::ordinary::set_constraints;

/// Refuses what would change something in a block that may not.
pub(crate) fn check_read_only(session: &Session, statement: &Statement) -> Result<()> {
    let catalog = session.database().catalog();
    session.settings.lock().set_hot_standby(catalog.is_read_only());
    let Some(what) = change(statement).filter(|_| !changes_temporary_rows(session, statement))
    else {
        return Ok(());
    };
    // The cluster itself refuses those of their steps that would change its data.
    let may_leave_data = matches!(
        statement,
        Statement::Nodes(_) | Statement::Compact(_) | Statement::Backup(_) | Statement::CopyInto(_)
    );
    if catalog.is_read_only() && !may_leave_data && !drops_local_schedule(&catalog, statement) {
        check_cluster_writes(&catalog, what)?;
    }
    check_transaction_writes(session, what)
}

/// Refuses a change on a standby.
pub(crate) fn check_cluster_writes(catalog: &meta::Catalog, what: &str) -> Result<()> {
    if catalog.is_read_only() {
        let message =
            format!("cannot execute {what} in a read-only cluster ({})", catalog.role().name());
        return Err(Error::new("25006", message)
            .because(model::Reason::ReadOnlyCluster)
            .hint("write to the primary"));
    }
    Ok(())
}

/// Refuses a change in a read-only transaction.
pub(crate) fn check_transaction_writes(session: &Session, what: &str) -> Result<()> {
    if !session.settings.lock().is_read_only() {
        return Ok(());
    }
    let message = format!("cannot execute {what} in a read-only transaction");
    Err(Error::new("25006", message))
}

fn drops_local_schedule(catalog: &meta::Catalog, statement: &Statement) -> bool {
    let Statement::Definition(definition) = statement else { return false };
    let Definition::DropSchedule { name, .. } = &**definition else { return false };
    catalog.schedules().any(|one| one.is_local() && one.definition.name == *name)
}

/// Returns whether a statement ends a transaction or a part of it, which is allowed even after an error.
pub(crate) fn ends(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Commit
            | Statement::Chain(_)
            | Statement::PrepareTransaction
            | Statement::Rollback
            | Statement::Savepoint(Savepoint::BackTo(_))
    )
}

/// Prepares an open transaction for a statement, or refuses the statement.
pub(crate) fn admit<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        match session.transaction_state() {
            Failed => return check_not_failed(session, statement),
            Implicit if commits_by_itself(session, statement) => {
                commit(session).await?;
                session.end_transaction();
                // The commit made the statement uncancellable.
                if let Some(running) = session.running_now().upgrade() {
                    running.token.set_applies(false);
                }
                return Ok(());
            }
            Explicit
                if let Statement::Backup(backup) = statement
                    && !backup.action.only_reads() =>
            {
                let message =
                    format!("{} cannot run inside a transaction block", backup.action.tag());
                return Err(Error::new("25001", message).hint("run it with autocommit on"));
            }
            Explicit if matches!(statement, Statement::Nodes(_)) => {
                let message = "a change of nodes, replicas or placement policies cannot run inside a transaction block";
                return Err(Error::new("25001", message).hint("run it with autocommit on"));
            }
            _ => {}
        }
        if let Some(deferred) = session.deferred() {
            deferred.applied_to(&session.database().catalog())?;
            session.check_still_allowed()?;
        }
        if change(statement).is_some() {
            if !keeps_snapshot(statement) {
                session.leave_snapshot();
            }
            session.start_holding()?;
        }
        Ok(())
    })
}

/// Returns whether a statement that changes something can do so in the snapshot of its transaction.
fn keeps_snapshot(statement: &Statement) -> bool {
    use Statement::{Compound, Copy, CreateTemporary, Delete, Insert, Lock, Update};
    matches!(
        statement,
        Insert(_) | Update(_) | Delete(_) | Compound(_) | Copy(_) | Lock(_) | CreateTemporary(_)
    )
}

/// Returns whether a statement divides a message or a pipeline: the statements before it are committed first.
pub(crate) fn commits_by_itself(session: &Session, statement: &Statement) -> bool {
    match statement {
        Statement::Compact(_) | Statement::Nodes(_) | Statement::DiscardAll => true,
        Statement::Backup(backup) => !backup.action.only_reads(),
        Statement::CopyInto(copy) => !matches!(copy.what, CopyIntoWhat::Table { .. }),
        Statement::Definition(definition) => defines_by_itself(session, definition),
        _ => false,
    }
}

fn defines_by_itself(session: &Session, definition: &Definition) -> bool {
    match definition {
        Definition::AlterDatabase { .. }
        | Definition::DropDatabase { .. }
        | Definition::RecoverDatabase { .. }
        | Definition::DropTenant { .. }
        | Definition::RecoverTenant { .. }
        | Definition::ApplyRejects(_) => true,
        Definition::Database(both) => {
            crate::ddl::meaning(session, both).is_ok_and(|meant| defines_by_itself(session, meant))
        }
        Definition::Postgres(own) => crate::postgres::divides_message(session, &own.statement),
        Definition::CreateTenant { options, .. } => options.has_separate_databases,
        Definition::Feed(feed) => feed.changes_readers(),
        Definition::Source(source) => matches!(source.action, SourceAction::Drop { .. }),
        _ => false,
    }
}

/// Runs a statement that controls transactions.
pub(crate) fn control<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        let state = session.transaction_state();
        if state == Idle && matches!(statement, Statement::Commit | Statement::Rollback) {
            session.notice(Notice::warning("25P01", "there is no transaction in progress"));
        }
        Ok(Output::Done(match statement {
            Statement::Begin(tag, _) if state == Explicit => {
                session
                    .notice(Notice::warning("25001", "there is already a transaction in progress"));
                tag
            }
            Statement::Begin(tag, modes) => {
                session.begin_implicit();
                session.transaction.lock().state = Explicit;
                let now_ns = session.now_ns();
                session.settings.lock().note_begin(now_ns);
                session.settings.lock().fix_modes(*modes);
                tag
            }
            Statement::SetTransaction(modes) => {
                if let Some(number) = modes.slot_snapshot {
                    let exported = session.database().exported_snapshots();
                    session.use_snapshot(exported.import(session.identity().tenant, number)?)?;
                } else if modes.imports_snapshot {
                    let message = "invalid snapshot identifier";
                    return Err(Error::new(model::sqlstate::INVALID_PARAMETER_VALUE, message)
                        .hint("export it in a transaction at REPEATABLE READ or SERIALIZABLE"));
                }
                settings_of(*modes, Modes::SETTINGS.map(|(own, _)| own))
                    .try_for_each(|(name, value)| set_local(session, name, Some(value)))?;
                begin_dump(session).await?;
                "SET"
            }
            Statement::SetTransactionDefaults(modes) => {
                settings_of(*modes, Modes::SETTINGS.map(|(_, default)| default))
                    .try_for_each(|(name, value)| session.set(name, Some(value)))?;
                "SET"
            }
            Statement::SetConstraints { names, is_deferred } => {
                set_constraints(session, names, *is_deferred).await?;
                "SET CONSTRAINTS"
            }
            Statement::Savepoint(action) => savepoint(session, action).await?,
            Statement::Commit if state != Failed => {
                commit(session).await?;
                session.end_transaction();
                "COMMIT"
            }
            _ => {
                session.roll_back().await;
                "ROLLBACK"
            }
        }))
    })
}

/// Ends a transaction, and starts another with the same modes.
pub(crate) async fn chain(session: &Arc<Session>, end: &Statement) -> Result<Output> {
    if matches!(session.transaction_state(), Idle | Implicit) {
        session.fail_transaction().await;
        return Err(Error::new("25P01", "AND CHAIN can only be used in transaction blocks"));
    }
    let modes = Modes::SETTINGS.map(|(name, _)| (name, session.setting(name)));
    let output = execute::execute(session, end, &[]).await?;
    control(session, &Statement::Begin("BEGIN", Modes::default())).await?;
    for (name, value) in modes {
        session.set(name, Some(&value?))?;
    }
    Ok(output)
}

/// Answers PREPARE TRANSACTION as PostgreSQL does by default. Clients rely on the end of the block.
pub(crate) async fn refuse_two_phase(session: &Arc<Session>) -> Result<Output> {
    let could_commit = matches!(session.transaction_state(), Explicit | Implicit);
    let output = execute::execute(session, &Statement::Rollback, &[]).await?;
    if could_commit {
        return Err(Error::new("55000", "prepared transactions are disabled")
            .hint("the transaction was rolled back: repeat it, and end it with COMMIT"));
    }
    Ok(output)
}

fn settings_of(modes: Modes, names: [&str; 3]) -> impl Iterator<Item = (&str, &str)> {
    names.into_iter().zip(modes.values()).filter_map(|(name, value)| Some((name, value?)))
}

async fn savepoint(session: &Session, action: &Savepoint) -> Result<&'static str> {
    if matches!(session.transaction_state(), Idle | Implicit) {
        let message = format!("{} can only be used in transaction blocks", action.tag());
        return Err(Error::new("25P01", message));
    }
    match action {
        Savepoint::Set(name) => session.set_savepoint(name).map(|()| "SAVEPOINT"),
        Savepoint::Release(name) => session.release_savepoint(name).map(|()| "RELEASE"),
        Savepoint::BackTo(name) => session.roll_back_to(name).await.map(|()| "ROLLBACK"),
    }
}

/// Commits the implicit transaction, if one is open.
///
/// # Errors
/// As COMMIT; the transaction is rolled back.
pub fn commit_implicit(session: &Arc<Session>) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        if session.transaction_state() == Implicit {
            execute::execute(session, &Statement::Commit, &[]).await?;
        }
        Ok(())
    })
}

/// Refuses a statement in a transaction that has failed.
///
/// # Errors
/// 25P02.
pub fn check_not_failed(session: &Session, statement: &Statement) -> Result<()> {
    if session.transaction_state() != Failed || ends(statement) {
        return Ok(());
    }
    let message = "current transaction is aborted, commands ignored until end of transaction block";
    Err(Error::new("25P02", message))
}

/// Makes a COPY into a series table a transaction, so that it stores all rows or none. A commit
/// needs majorities, so a session that has given those up stores its rows as they come.
pub(crate) fn begin_load(session: &Session) -> Result<()> {
    let is_weak = matches!(session.consistency(), Consistency::One | Consistency::Any);
    if is_weak || session.is_in_block() {
        return Ok(());
    }
    session.begin_implicit();
    session.start_holding()
}

pub(crate) fn set_local(session: &Session, name: &str, value: Option<&str>) -> Result<()> {
    if !session.is_in_block() {
        let message = "SET LOCAL can only be used in transaction blocks";
        session.notice(Notice::warning("25P01", message));
        return Ok(());
    }
    let has_read = session.transaction.lock().checks.queries_count > 0;
    let mut settings = session.settings.lock();
    let was_serializable = settings.is_serializable();
    settings.set_local(name, value)?;
    if has_read && settings.is_serializable() != was_serializable {
        let message = "SET TRANSACTION ISOLATION LEVEL must be called before any query";
        return Err(Error::new("25001", message));
    }
    Ok(())
}

/// Returns what a statement changes things by, if it does.
fn change(statement: &Statement) -> Option<&'static str> {
    Some(match statement {
        Statement::Insert(_) => "INSERT",
        Statement::Delete(_) => "DELETE",
        Statement::Update(_) => "UPDATE",
        Statement::Compound(query) => sql::compound::tag(query),
        Statement::Truncate(_) => "TRUNCATE TABLE",
        Statement::CopyInto(_) => "COPY INTO",
        Statement::Copy(copy) if !copy.to => "COPY FROM",
        Statement::Definition(_) => "a change of the catalog",
        Statement::Timescale(statement) => statement.text(),
        Statement::Routine(statement) if !statement.runs_body() => statement.tag(),
        Statement::CreateTableAs(_) => "CREATE TABLE AS",
        Statement::CreateTemporary(_) => "CREATE TABLE",
        Statement::Backup(backup) if !backup.action.only_reads() => backup.action.tag(),
        Statement::Compact(_) => "COMPACT",
        Statement::Lock(lock) if !lock.mode.is_weak() => "LOCK TABLE",
        Statement::Show(sql::statement::Show::Slot(_)) => "a change of a replication slot",
        Statement::Nodes(_) => "a change of nodes",
        _ => return None,
    })
}

/// Returns whether a statement changes rows of temporary tables and nothing else.
fn changes_temporary_rows(session: &Session, statement: &Statement) -> bool {
    let is_temporary = |name: &ast::ObjectName| {
        sql::ast::parts(name).is_ok_and(|name| session.is_temporary(&name))
    };
    match statement {
        _ if session.temporary.is_empty() => false,
        Statement::Truncate(truncate) => {
            truncate.table_names.iter().all(|one| is_temporary(&one.name))
        }
        Statement::Copy(copy) => {
            matches!(&copy.source, ast::CopySource::Table { table_name, .. } if is_temporary(table_name))
        }
        Statement::Compound(query) => sql::compound::targets(query).all(is_temporary),
        other => sql::ast::target_name(other).is_some_and(is_temporary),
    }
}
