//! RESTORE ALL … FOLLOW, ALTER SYSTEM DEMOTE and ALTER SYSTEM PROMOTE.

use std::sync::Arc;
use std::time::Duration;

use backup::{Archive, StandbyStart};
use cluster::ChangeLog;
use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use execution::storage_error::storage_error;
use meta::{
    ClusterRole, Command, OwnershipCommand, ReaderKind, ReaderReport, ReaderState, RoleCommand,
    Standby,
};
use model::sqlstate::{INVALID_PARAMETER_VALUE, OBJECT_NOT_IN_PREREQUISITE_STATE, WARNING};
use runtime::access::Need;
use session::Session;
use session::state::notice::Notice;
use sql::statement::backups::{BackupStatement, Promotion};
use tokio::time::{Instant, sleep};
use values::error::{Error, Result};

use super::log::warn_of_lost;
use super::ownership::list_paused;
use super::{backup_error, begin, is_name, job_of, named_store, open};
use crate::output::{Output, rows};

const POLL: Duration = Duration::from_millis(50);
/// How long a statement waits for an archive or a standby that reports an error.
const ERROR_TIMEOUT: Duration = Duration::from_secs(10);
/// How long DEMOTE lets slots and subscriptions catch up, while writes go on.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const FORCE_HINT: &str =
    "ALTER SYSTEM PROMOTE FORCE goes on with what this cluster has, and stops no other primary";

pub(super) async fn follow(
    session: &Session,
    statement: &BackupStatement,
    backup: Option<&str>,
) -> Result<Output> {
    session.check(Need::Administer)?;
    if !is_name(&statement.store) {
        let hint = "name the store in the settings of each node, as [stores.NAME]";
        return Err(Error::new(INVALID_PARAMETER_VALUE, "a standby needs a named store").hint(hint));
    }
    let (store, job) = (open(session, statement).await?.own, begin(session)?);
    if matches!(session.catalog().role(), ClusterRole::Demoted | ClusterRole::Fenced) {
        check_all_archived(session).await?;
    }
    let (start, last) = backup::stage_standby(&job, &store, backup).await.map_err(backup_error)?;
    session.check(Need::Administer)?;
    if let Some(running) = session.running_now().upgrade() {
        running.begin_to_apply()?;
    }
    match start {
        StandbyStart::Load(mut staged) => {
            let notices = std::mem::take(&mut staged.notices);
            Box::pin(staged.commit()).await.map_err(backup_error)?;
            notices.into_iter().for_each(|notice| session.notice(Notice::plain(notice)));
        }
        StandbyStart::Rejoin(step) => {
            submit(session, *step).await?;
            job.meta.publish().await;
            session.notice(Notice::plain(
                "the log continues the data of this cluster: no backup is loaded",
            ));
        }
    }
    session.notice(Notice::plain(
        "this cluster is a standby now, with the users and passwords of its primary",
    ));
    if let Err(error) = wait_for_standby(session, |standby| standby.object >= last).await {
        session.notice(Notice::warning(WARNING, error.message));
    }
    Ok(Output::Done("RESTORE"))
}

pub(crate) async fn demote(session: &Session) -> Result<Output> {
    let role = session.catalog().role().clone();
    if !matches!(role, ClusterRole::Primary | ClusterRole::Demoted) {
        return Err(wrong_state(format!("this cluster is no primary ({})", role.name())));
    }
    if archives(session).await?.is_empty() {
        let error = wrong_state("this cluster has no archive that a standby could follow");
        return Err(error.hint("run BACKUP ALL TO 'store' EVERY '1 day' LOG '1s' first"));
    }
    if role == ClusterRole::Primary {
        wait_for_feeds(session).await?;
    }
    submit(session, RoleCommand::Demote).await?;
    let hint =
        "the cluster is read-only: repeat the statement, or undo it with ALTER SYSTEM PROMOTE";
    drain(session).await.map_err(|error| error.hint(hint))?;
    warn_of_last_copies(session).await?;
    if !session.database().cluster().handed_off().await.is_empty() {
        return Err(wrong_state(
            "acknowledged writes wait in a hand-off queue, and are not archived",
        )
        .hint("run ALTER SYSTEM PROMOTE, and demote again when they are delivered"));
    }
    Ok(Output::Done("ALTER SYSTEM"))
}

pub(crate) async fn promote(session: &Session, how: Promotion) -> Result<Output> {
    let from = session.catalog().role().clone();
    match &from {
        ClusterRole::Primary => return Err(wrong_state("this cluster is a primary already")),
        _ if how == Promotion::Forced => {
            let meta = session.database().meta();
            let primary = meta.readers().await.map_err(storage_error)?.primary;
            let mut commands = vec![Command::Role(RoleCommand::ForcePromote)];
            // The primary may still run, as in a drill. A demoted cluster is that primary itself.
            if from != ClusterRole::Demoted {
                let original = primary.unwrap_or_else(|| session.catalog().identity());
                let derived = OwnershipCommand::Derived { original, is_trial: true };
                commands.push(Command::Ownership(derived));
            }
            meta.submit(&Command::All(commands)).await.map_err(storage_error)?;
            session.notice(Notice::warning(
                WARNING,
                "no fence was set: make sure that no other primary takes writes",
            ));
            list_paused(session, |_| true);
        }
        ClusterRole::Standby(standby) => {
            take_over(session, standby).await.map_err(|error| error.hint(FORCE_HINT))?
        }
        ClusterRole::Demoted | ClusterRole::Fenced => {
            // An archive that can append has met no end marker.
            drain(session).await.map_err(|error| error.hint(FORCE_HINT))?;
            submit(session, RoleCommand::Promote { from }).await?;
        }
    }
    warn_of_lost(session, |reader| reader.name.kind != ReaderKind::Archive).await;
    if how != Promotion::Function {
        return Ok(Output::Done("ALTER SYSTEM"));
    }
    Ok(rows(RecordBatch::try_new(
        promoted_columns(),
        vec![Arc::new(BooleanArray::from(vec![true]))],
    )?))
}

/// Returns the columns of `SELECT pg_promote()`.
pub(crate) fn promoted_columns() -> SchemaRef {
    Arc::new(Schema::new(vec![Field::new("pg_promote", DataType::Boolean, true)]))
}

async fn take_over(session: &Session, standby: &Standby) -> Result<()> {
    let (store, job) = (named_store(session, &standby.store).await?, job_of(session.database()));
    // A standby that is held up must not stop the primary.
    let Some(standby) = wait_for_standby(session, |standby| standby.error.is_none()).await? else {
        return Ok(());
    };
    Box::pin(backup::end_log(&job, &store, &standby)).await.map_err(backup_error)?;
    wait_for_standby(session, |_| false).await?;
    job.meta.publish().await;
    Ok(())
}

/// Returns `None` once the cluster is no standby.
async fn wait_for_standby(
    session: &Session,
    is_ready: impl Fn(&Standby) -> bool,
) -> Result<Option<Standby>> {
    let mut healthy_at = Instant::now();
    loop {
        let standby = session.database().catalog().standby().cloned();
        match standby.as_ref().filter(|standby| !is_ready(standby)).map(|standby| &standby.error) {
            None => return Ok(standby),
            Some(None) => healthy_at = Instant::now(),
            Some(Some(error)) if healthy_at.elapsed() >= ERROR_TIMEOUT => {
                return Err(wrong_state(format!(
                    "the standby cannot apply the rest of the log: {error}"
                )));
            }
            Some(Some(_)) => {}
        }
        sleep(POLL).await;
    }
}

/// Lets readers reach the present, because a standby that has just begun lacks the earlier records.
async fn wait_for_feeds(session: &Session) -> Result<()> {
    let (start, mut present) = (Instant::now(), None);
    while start.elapsed() < CATCH_UP_TIMEOUT {
        let all = session.database().meta().readers().await.map_err(storage_error)?;
        let cut = *present.get_or_insert(all.last_cut);
        let is_coming = |ReaderReport { reader, .. }: &ReaderReport| {
            reader.name.kind != ReaderKind::Archive
                && !reader.is_lost()
                && reader.last_error.is_none()
                && reader.position < cut
        };
        if !all.readers.iter().any(is_coming) {
            break;
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// Warns of the unsent rows that expired before the archive began, while the switch can be undone.
async fn warn_of_last_copies(session: &Session) -> Result<()> {
    let reports = session.database().meta().readers().await.map_err(storage_error)?.readers;
    for reader in ChangeLog::behind_standbys(&reports).filter(|one| one.has_last_copy()) {
        let message = format!(
            "subscription \"{}\" may have unsent rows that no standby has: to keep them, run ALTER SYSTEM PROMOTE here, and switch once it has caught up",
            reader.name.name
        );
        session.notice(Notice::warning(WARNING, message));
    }
    Ok(())
}

/// Waits until the archives of the whole cluster have stored a new cut with all that was acknowledged.
async fn drain(session: &Session) -> Result<()> {
    archive_a_cut(session).await?;
    // A backup that has ended meanwhile joins the log at a later cut, and is of no use without it.
    archive_a_cut(session).await
}

/// Makes a cut, and waits until each archive has it and a backup.
async fn archive_a_cut(session: &Session) -> Result<()> {
    let (cut, mut healthy_at) = (cut_everything(session).await?, Instant::now());
    loop {
        if *session.database().catalog().role() == ClusterRole::Fenced {
            return Err(wrong_state("a standby of this cluster was promoted"));
        }
        let mut readers = archives(session).await?.into_iter().map(|one| one.reader);
        let Some(behind) = readers.find(|one| one.position < cut || !Archive::is_restorable(one))
        else {
            return Ok(());
        };
        let error = if let ReaderState::Lost(reason) = behind.state {
            Some(reason)
        } else {
            behind.last_error
        };
        match error {
            None => healthy_at = Instant::now(),
            Some(error) if healthy_at.elapsed() >= ERROR_TIMEOUT => {
                return Err(wrong_state(format!(
                    "archive \"{}\" is behind: {error}",
                    behind.name.name
                )));
            }
            Some(_) => {}
        }
        sleep(POLL).await;
    }
}

/// Refuses to replace rows that exist nowhere else.
async fn check_all_archived(session: &Session) -> Result<()> {
    // Only the end marker proves that a standby has applied the whole log.
    let drained = drain(session).await;
    cut_everything(session).await?;
    if *session.database().catalog().role() != ClusterRole::Fenced {
        drained?;
        return Err(wrong_state("no standby has taken over the log of this cluster")
            .hint("promote one without FORCE, or begin the standby with empty data directories"));
    }
    let is_whole =
        |one: &ReaderReport| Archive::is_restorable(&one.reader) && one.oldest_unread_ns.is_none();
    if archives(session).await?.iter().any(is_whole)
        && session.database().cluster().handed_off().await.is_empty()
    {
        return Ok(());
    }
    Err(wrong_state("this cluster has changes that are in no archive")
        .hint("save them with BACKUP or COPY, and begin the standby with empty data directories"))
}

async fn cut_everything(session: &Session) -> Result<u64> {
    let archive =
        archives(session).await?.pop().ok_or_else(|| wrong_state("this cluster has no archive"))?;
    ChangeLog::new(session.database().cluster())
        .urgent_cut(&archive.reader)
        .await
        .map_err(storage_error)
}

async fn archives(session: &Session) -> Result<Vec<ReaderReport>> {
    let mut readers = session.database().meta().readers().await.map_err(storage_error)?.readers;
    readers.retain(|one| {
        one.reader.name.kind == ReaderKind::Archive && one.reader.databases.is_none()
    });
    Ok(readers)
}

async fn submit(session: &Session, command: RoleCommand) -> Result<()> {
    session.database().meta().submit(&Command::Role(command)).await.map(drop).map_err(storage_error)
}

fn wrong_state(message: impl Into<String>) -> Error {
    Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message.into())
}
