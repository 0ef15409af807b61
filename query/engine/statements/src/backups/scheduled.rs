//! Regular backups. The text of such a schedule is its BACKUP statement, which names a store of the settings: so no key
//! enters the catalog.

use std::time::Duration;

use backup::{Archive, Removed, Wanted};
use futures::future::BoxFuture;
use meta::{Command, ReaderKind, ReaderName, Schedule, ScheduleDefinition, ScheduleKind};
use model::sqlstate::READ_ONLY_SQL_TRANSACTION;
use model::time::{MINUTE_NS, SECOND_NS, Span, exact_span};
use runtime::access::Need;
use session::Session;
use session::state::notice::Notice;
use sql::parser::parse_one;
use sql::statement::Statement;
use sql::statement::backups::{BackupAction, BackupStatement, Regularly};
use values::error::{Error, Result};
use values::quoting;

use super::{backed_up, backup_error, begin, is_name, named_store, open};
use crate::output::Output;

/// How long a run waits for another backup in its store.
const TIMEOUT: Duration = Duration::from_secs(3_600);

pub(super) async fn create(
    session: &Session,
    statement: &BackupStatement,
    database_name: Option<&str>,
    Regularly { every_ns, keep_ns, log_ns }: Regularly,
) -> Result<Output> {
    session.check(Need::Administer)?;
    let (database, store) = (backed_up(session, database_name)?, &statement.store);
    if !is_name(store) {
        let hint = "name the store in the settings of each node, as [stores.NAME]";
        return Err(Error::new("22023", "a regular backup needs a named store").hint(hint));
    }
    if let Some(log_ns) = log_ns {
        check_log(session, log_ns)?;
    }
    backup::list_names(&open(session, statement).await?.own).await.map_err(backup_error)?;
    let what =
        database_name.map_or("ALL".to_owned(), |name| format!("DATABASE {}", quoting::name(name)));
    let clause = |word: &str, ns| format!(" {word} '{}'", exact_span(Span::Ns(ns)));
    let keep = keep_ns.map(|ns| clause("KEEP", ns)).unwrap_or_default();
    let log = log_ns.map(|ns| clause("LOG", ns)).unwrap_or_default();
    let (who, prefix) = (session.identity(), name_prefix(session));
    let name = format!("{prefix}backup_{}_to_{store}", database_name.unwrap_or("all"));
    let definition = ScheduleDefinition {
        name: name.clone(),
        tenant: who.tenant,
        database,
        owner: who.user,
        kind: ScheduleKind::Backup,
        text: format!(
            "BACKUP {what} TO {}{}{keep}{log}",
            quoting::text(store),
            clause("EVERY", every_ns)
        ),
        every_ns,
        offset_ns: 0,
        delay_ns: 0,
        missed: Vec::new(),
    };
    let first = catalog::descriptions::time_text(definition.due_after(session.now_ns()));
    let old = session
        .catalog()
        .schedule(who.tenant, database, ScheduleKind::Backup, &name)
        .map(|old| old.id);
    // In one step, so that the log goes on without a gap.
    if let Some(schedule) = old.filter(|_| log_ns.is_some()) {
        let create = Command::CreateSchedule { definition, now: session.now_ns() };
        session.submit_all(vec![Command::DropSchedule { schedule }, create]).await?;
        session.notice(Notice::plain(format!("schedule \"{name}\" is replaced")));
        return Ok(Output::Done("CREATE SCHEDULE"));
    }
    session.create_schedule(definition).await?;
    let first = if log_ns.is_some() { format!("once, and the next at {first}") } else { first };
    session.notice(Notice::plain(format!("schedule \"{name}\" takes its first backup at {first}")));
    Ok(Output::Done("CREATE SCHEDULE"))
}

/// Keeps the schedules of a standby apart from those that it gets from its primary.
fn name_prefix(session: &Session) -> &'static str {
    if session.catalog().standby().is_some() { "standby_" } else { "" }
}

fn check_log(session: &Session, log_ns: i64) -> Result<()> {
    if session.catalog().standby().is_some() {
        let error = Error::new(READ_ONLY_SQL_TRANSACTION, "a standby cannot archive a log");
        return Err(error.hint("leave LOG out, or run the statement on the primary"));
    }
    if !(SECOND_NS..=MINUTE_NS).contains(&log_ns) {
        return Err(Error::new("22023", "LOG must be between one second and one minute"));
    }
    Ok(())
}

/// Returns the archive that a schedule asks for.
pub(super) fn archive_of(definition: &ScheduleDefinition) -> Option<Archive> {
    let ScheduleDefinition { kind: ScheduleKind::Backup, name, tenant, database, text, .. } =
        definition
    else {
        return None;
    };
    let Statement::Backup(statement) = parse_one(text).ok()?? else { return None };
    let BackupAction::Take(_, regularly) = statement.action else { return None };
    Some(Archive {
        reader: ReaderName {
            tenant: database.map(|_| *tenant),
            kind: ReaderKind::Archive,
            name: name.clone(),
        },
        database: *database,
        interval: Duration::from_nanos(regularly?.log_ns?.unsigned_abs()),
        store: statement.store,
    })
}

/// Takes a backup, then removes those of the schedule that are too old.
pub fn run<'a>(session: &'a Session, schedule: &'a Schedule) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let ScheduleDefinition { name, database, text, .. } = &schedule.definition;
        let broken = || Error::new("XX001", format!("schedule \"{name}\" cannot be read"));
        let Some(Statement::Backup(statement)) = parse_one(text)? else { return Err(broken()) };
        let BackupAction::Take(_, Some(regularly)) = statement.action else { return Err(broken()) };
        let (store, job) = (named_store(session, &statement.store).await?, begin(session)?);
        let archive = archive_of(&schedule.definition).map(|archive| archive.reader);
        let wanted = Wanted {
            archive,
            database: *database,
            schedule: Some(name.clone()),
            patience: TIMEOUT,
        };
        let list = backup::take(&job, &store, &wanted).await.map_err(backup_error)?;
        let Some(keep_ns) = regularly.keep_ns else { return Ok(()) };
        let before_ns = session.database().old_by_ns().saturating_sub(keep_ns);
        let removed = backup::remove_old(&store, (&list, before_ns), TIMEOUT, &job.progress);
        let Removed { kept_for, .. } = Box::pin(removed).await.map_err(backup_error)?;
        let not_freed = |error| {
            Error::new("XX001", format!("the backup was taken, but no space was freed: {error}"))
        };
        kept_for.map_or(Ok(()), |error| Err(not_freed(error)))
    })
}
