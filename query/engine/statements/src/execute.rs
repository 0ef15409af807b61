//! Runs a statement of SQL: which module answers it.

use std::sync::Arc;

use cluster::{Consistency, ReadFrom};
use datafusion::common::ScalarValue;
use futures::future::{BoxFuture, FutureExt};
use model::sqlstate;
use sql::normalize::is_still;
use sql::parser::DISCARD_TEMP;
use sql::statement::Statement;
use sql::statement::definition::Definition;
use values::error::Result;
use writer::Batch;

use crate::backups;
use crate::ddl::ordinary::truncate_tables;
use crate::functions;
use crate::lease::confirm_catalog_for;
use crate::output::Output;
use crate::parameters::input::StatementClock;
use crate::parameters::places::check_infinite;
use crate::parameters::zones::in_session_zone;
use crate::supervision::Supervision;
use crate::table_as::create_table_as;
use crate::{audit, downsampled};
use crate::{
    channels, copy, copy_into, cursors, ddl, explain, lock, nodes, prepared, running, show,
    temporary, timescale, transaction, writes,
};
use catalog::SYSTEM_SCHEMAS;
use runtime::access::Need;
use runtime::database::advisory_locks::Until;
use runtime::database::usage::Counted;
use session::Session;
use session::planning;
use session::state::notice::Notice;
use session::write;

/// The tag of TRUNCATE.
const TRUNCATE: &str = "TRUNCATE TABLE";
/// How often a query starts again because an ordinary table was altered while it was planned.
const OUTDATED_ATTEMPTS: usize = 5;

/// The errors of a definition whose name another object has.
const NAME_IS_TAKEN: [&str; 5] = [
    sqlstate::DUPLICATE_TABLE,
    sqlstate::DUPLICATE_COLUMN,
    sqlstate::DUPLICATE_OBJECT,
    sqlstate::DUPLICATE_SCHEMA,
    sqlstate::DUPLICATE_DATABASE,
];

/// Returns what writers are told that are to wait for less than a majority.
fn caution(consistency: Consistency) -> Option<&'static str> {
    match consistency {
        Consistency::One => Some(
            "what is written is not seen at once, and may be lost where the node that leads its replica set is lost \
             or another leads",
        ),
        Consistency::Any => Some(
            "what no majority can take at once is kept by this node, and seen once it is delivered: over \
             newer values, where there are such",
        ),
        Consistency::Quorum | Consistency::All => None,
    }
}

/// Runs a statement with parameters.
///
/// # Errors
/// What PostgreSQL would say; 57014 when it is cancelled or takes too long.
pub fn execute<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        match statement {
            Statement::Chain(end) => return transaction::chain(session, end).await,
            Statement::PrepareTransaction => return transaction::refuse_two_phase(session).await,
            _ => {}
        }
        let was_idle = !session.is_in_block();
        let output = execute_supervised(session, statement, params).await;
        match (statement, output.is_ok()) {
            (Statement::Commit, false) => session.roll_back().await,
            // It may have started a transaction of its own.
            (Statement::CopyInto(_), true) if was_idle => {
                transaction::commit_implicit(session).await?
            }
            (_, false) => session.fail_transaction().await,
            _ => {}
        }
        end_statement(session, matches!(output, Err(_) | Ok(Output::Done("ROLLBACK"))));
        output
    })
}

/// Ends what lasts for a statement, and counts its transaction if that has ended too.
pub(crate) fn end_statement(session: &Session, is_undone: bool) {
    session.settings.lock().end_statement();
    if !session.is_in_block() {
        let statistics = &session.system.statistics;
        let ended = if is_undone { &statistics.rollbacks } else { &statistics.commits };
        ended.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    }
}

async fn execute_supervised(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Output> {
    let (kind, text) = running::text_of(session, statement, params);
    let supervision = Supervision::begin(session, kind, text)?;
    // On the heap and without its type, which is deeper than the compiler follows.
    let work = async {
        confirm_catalog_for(session, statement).await?;
        check_infinite(session, statement, params).await?;
        let output = functions::run_outermost(session, statement, params).await?;
        if matches!(statement, Statement::Definition(_) | Statement::Timescale(_)) {
            // With IF EXISTS it may have relied on a change that is not acknowledged yet.
            session.database.meta().publish().await;
        }
        Ok(output)
    };
    let work = work.boxed();
    let output = supervision.run(counted(statement), work).await;
    audit::audit(session, statement, &output);
    match &output {
        Ok(Output::Affected(_, count)) => supervision.running.outcome.add_rows(*count),
        Ok(Output::Done(tag)) => supervision.running.outcome.set_tag(tag),
        _ => {}
    }
    Ok(match output? {
        Output::Rows(rows) => Output::Rows(supervision.guard(rows)),
        Output::Fetched(rows) => Output::Fetched(supervision.guard(rows)),
        Output::Returned(tag, rows) => Output::Returned(tag, supervision.guard(rows)),
        Output::CopyIn(mut copy) => {
            copy.keep_running(Arc::clone(&supervision.running));
            Output::CopyIn(copy)
        }
        Output::CopyOut(mut copy) => {
            copy.rows = supervision.guard(copy.rows);
            Output::CopyOut(copy)
        }
        other => other,
    })
}

/// Runs a statement, and once more if it names an object that another session has just created.
pub fn run_refreshed<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        let progress = || {
            (
                session.held().map_or(0, |held| held.additions()),
                session.deferred().map(|deferred| deferred.commands_count()),
                session.routines.ends_count.load(std::sync::atomic::Ordering::Relaxed),
            )
        };
        let before = progress();
        let defines = matches!(statement, Statement::Definition(_) | Statement::CreateTableAs(_));
        let first_version = defines.then(|| session.database.catalog().version());
        let mut outcome = run(session, statement, params).await;
        for _ in 0..OUTDATED_ATTEMPTS {
            let only_reads = matches!(statement, Statement::Query(_) | Statement::Copy(_));
            if !only_reads
                || !outcome
                    .as_ref()
                    .is_err_and(|error| error.reason == model::Reason::OutdatedDefinition)
            {
                break;
            }
            session.database.meta().refresh().await;
            outcome = run(session, statement, params).await;
        }
        match outcome {
            Err(error)
                if error.names_unknown()
                    && !transaction::ends(statement)
                    && progress() == before
                    && session.database.meta().refresh().await =>
            {
                run(session, statement, params).await
            }
            // Another session may have taken the name after IF NOT EXISTS found it free.
            Err(error)
                if defines && NAME_IS_TAKEN.contains(&error.sqlstate) && progress() == before =>
            {
                session.database.meta().refresh().await;
                if first_version == Some(session.database.catalog().version()) {
                    return Err(error);
                }
                run(session, statement, params).await
            }
            other => other,
        }
    })
}

pub(crate) async fn run(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Output> {
    run_for(session, statement, params, None).await
}

/// Runs a statement, for all rows of a batch if there is one.
pub(crate) async fn run_for(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
    batch: Option<&Batch>,
) -> Result<Output> {
    if transaction::ends(statement) {
        return transaction::control(session, statement).await;
    }
    check_password_changed(session, statement)?;
    if session.is_in_block() {
        transaction::admit(session, statement).await?;
    }
    let zoned = in_session_zone(session, statement, params)?;
    let params = zoned.as_deref().unwrap_or(params);
    if sql::ast::target_name(statement).is_none() {
        return run_other(session, statement, params).await;
    }
    let positioned = match sql::current_of::cursor_of(statement) {
        Some(cursor) => {
            let resolved = write::bind::current_row::resolve(session, statement, cursor, params);
            Some(Box::pin(resolved).await?)
        }
        None => None,
    };
    writes::run(session, positioned.as_deref().unwrap_or(statement), params, batch).await
}

/// Runs any statement but a plain INSERT, UPDATE or DELETE of a named relation.
async fn run_other(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Output> {
    if let Some(name) = downsampled::target(session, statement)
        && let Some(output) = Box::pin(downsampled::run(session, &name, statement, params)).await?
    {
        return Ok(output);
    }
    let narrowed = session::timescale::only::narrowed(session, statement)?;
    let statement = narrowed.as_deref().unwrap_or(statement);
    let _locks = crate::table_locks::lock_targets(session, statement).await?;
    session::partitions::check_only(session, statement)?;
    transaction::check_read_only(session, statement)?;
    let output = run_by_kind(session, statement, params).await;
    output.map_err(|error| writes::with_hint_of_implied_time(session, statement, error))
}

/// Whether an owner's statement works on all rows, although row-level security is forced.
fn is_maintenance(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Definition(_)
            | Statement::Timescale(_)
            | Statement::Truncate(_)
            | Statement::Maintain(..)
    )
}

/// While it lives, a session runs the stored query of a view for REFRESH.
struct RefreshGuard<'a> {
    session: &'a Session,
    was_refreshing: bool,
}

impl<'a> RefreshGuard<'a> {
    /// Returns `None` for any other statement.
    fn enter(session: &'a Session, statement: &Statement) -> Option<Self> {
        let Statement::Definition(definition) = statement else { return None };
        functions::is_refresh(session, definition).then(|| {
            let was_refreshing =
                std::mem::replace(&mut session.settings.lock().is_refreshing, true);
            Self { session, was_refreshing }
        })
    }
}

impl Drop for RefreshGuard<'_> {
    fn drop(&mut self) {
        self.session.settings.lock().is_refreshing = self.was_refreshing;
    }
}

async fn run_by_kind(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Output> {
    let _all_rows = is_maintenance(statement).then(|| session.begin_maintenance());
    let _refresh = RefreshGuard::enter(session, statement);
    match statement {
        Statement::Query(_) => {
            session.check(Need::See)?;
            if let Some(asked) = explain::of_query(statement) {
                return Box::pin(explain::lines(session, asked, params)).await;
            }
            let rows = planning::answer(session, statement, params).await?;
            session::timescale::freshness::tell(session, statement);
            Ok(Output::Rows(rows))
        }
        Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) => {
            Err(write::names_no_table())
        }
        Statement::Copy(copy) => copy::copy(session, copy, params).await,
        Statement::CopyInto(copy) => Box::pin(copy_into::copy_into(session, copy)).await,
        Statement::Definition(definition) => ddl::define(session, definition).await,
        Statement::Compound(query) => crate::compound::run(session, query, params).await,
        Statement::Truncate(truncate) => {
            Box::pin(session::timescale::only::check_truncate(session, statement)).await?;
            Box::pin(truncate_tables(session, truncate)).await.and(Ok(Output::Done(TRUNCATE)))
        }
        Statement::CreateTemporary(new) => Box::pin(temporary::create(session, new)).await,
        Statement::CreateTableAs(table) => Box::pin(create_table_as(session, table)).await,
        Statement::Timescale(statement) => Box::pin(timescale::run(session, *statement)).await,
        Statement::Routine(statement) => functions::run(session, statement, params).await,
        Statement::Backup(statement) => backups::run(session, statement).await,
        Statement::Compact(what) => show::compact(session, what).await,
        Statement::Explain(asked) => Box::pin(explain::explain(session, asked, params)).await,
        Statement::TrySource(trial) => Box::pin(crate::sources::trial::run(session, trial)).await,
        Statement::Lock(asked) => Box::pin(lock::lock(session, asked)).await,
        Statement::Maintain(tag, names) => lock::maintain(session, tag, names),
        Statement::Kill(id, None) => running::kill(session, *id),
        Statement::Kill(id, Some(node)) => Box::pin(running::kill_on(session, *id, *node)).await,
        Statement::Nodes(statement) => Box::pin(nodes::change(session, statement)).await,
        Statement::Show(shown) => Box::pin(show::show(session, shown)).await,
        Statement::Prepare(name, types, statement, text) => {
            prepared::prepare(session, name, types, statement, text).await
        }
        Statement::Execute(name, arguments) => {
            let _clock = (!arguments.iter().all(is_still)).then(|| StatementClock::stop(session));
            let (statement, params) = prepared::to_execute(session, name, arguments).await?;
            let _nested =
                session.routines.nest(|own| own.caller = functions::caller_of(&statement));
            Box::pin(run(session, &statement, &params)).await
        }
        Statement::Deallocate(name) => prepared::deallocate(session, name.as_deref()),
        Statement::Declare(..)
        | Statement::Fetch(..)
        | Statement::Move(..)
        | Statement::Close(_) => Box::pin(cursors::run(session, statement, params)).await,
        Statement::DiscardAll => discard_all(session),
        Statement::Set(..) | Statement::Use(_) | Statement::SetLocal(..) | Statement::ResetAll => {
            change_setting(session, statement)
        }
        Statement::Begin(..)
        | Statement::SetTransaction(_)
        | Statement::SetTransactionDefaults(_)
        | Statement::SetConstraints { .. }
        | Statement::Commit
        | Statement::Rollback
        | Statement::Chain(_)
        | Statement::PrepareTransaction
        | Statement::Savepoint(_) => transaction::control(session, statement).await,
        Statement::Channel(action) => channels::run(session, action),
        Statement::Discard(tag) => Ok(discard(session, tag)),
    }
}

/// Runs what changes nothing that is stored.
fn discard(session: &Session, tag: &'static str) -> Output {
    if tag == DISCARD_TEMP {
        session.temporary.clear();
    }
    Output::Done(tag)
}

fn discard_all(session: &Session) -> Result<Output> {
    session.kept.close(None)?;
    prepared::deallocate(session, None)?;
    session.settings.lock().reset();
    session.temporary.clear();
    session.sequences.discard();
    session.set("session_authorization", None)?;
    session.set("role", None)?;
    session.actor.mailbox.unlisten(None);
    session.actor.owner.unlock_all(Until::SessionEnds);
    Ok(Output::Done("DISCARD ALL"))
}

/// Refuses a user who must change the password even the statements that need no privilege.
fn check_password_changed(session: &Session, statement: &Statement) -> Result<()> {
    let own_password = |definition: &Definition| matches!(definition, Definition::Postgres(own) if crate::postgres::sets_own_password(session, own));
    match statement {
        Statement::Definition(definition) if own_password(definition) => Ok(()),
        _ => runtime::access::check_password(&session.catalog(), session.identity()),
    }
}

/// Runs SET, SET LOCAL, RESET.
fn change_setting(session: &Session, statement: &Statement) -> Result<Output> {
    match statement {
        Statement::Set(name, value) => {
            session.set(name, value.as_deref())?;
            warn_of_missing_rows(session, name);
            if name.eq_ignore_ascii_case("consistency")
                && let Some(caution) = caution(session.consistency())
            {
                session.notice(Notice::plain(caution));
            }
            return Ok(Output::Done(if value.is_some() { "SET" } else { "RESET" }));
        }
        Statement::Use(name) => {
            if !SYSTEM_SCHEMAS.contains(&name.as_str()) {
                session.user_database(name)?;
            }
            session.set("search_path", Some(&values::quoting::name(name)))?;
            session.note_use();
            return Ok(Output::Done("SET"));
        }
        Statement::SetLocal(name, value) => {
            transaction::set_local(session, name, value.as_deref())?;
            warn_of_missing_rows(session, name);
            return Ok(Output::Done("SET"));
        }
        _ => session.settings.lock().reset(),
    }
    Ok(Output::Done("RESET"))
}

/// Warns who has just chosen to read replicas that nobody confirms.
fn warn_of_missing_rows(session: &Session, changed: &str) {
    let from = session.settings.lock().read_from();
    if changed.eq_ignore_ascii_case("read_from") && from == ReadFrom::UNCONFIRMED {
        let message = "rows may be missing: replicas are read without asking who leads them";
        session.notice(Notice::warning("01000", message));
    }
}

/// Returns what a statement is counted as.
fn counted(statement: &Statement) -> Option<Counted> {
    match statement {
        Statement::Query(_)
        | Statement::Execute(..)
        | Statement::Explain(_)
        | Statement::TrySource(_)
        | Statement::Declare(..)
        | Statement::CreateTemporary(_) => Some(Counted::Queries),
        Statement::Routine(routine) if routine.runs_body() => Some(Counted::Queries),
        Statement::Insert(_)
        | Statement::Delete(_)
        | Statement::Update(_)
        | Statement::Copy(_)
        | Statement::Compound(_)
        | Statement::CopyInto(_)
        | Statement::Truncate(_)
        | Statement::CreateTableAs(_) => Some(Counted::Writes),
        _ => None,
    }
}
