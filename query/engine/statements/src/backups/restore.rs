//! RESTORE: finds the backup, stages it while it can be cancelled, and commits.

use std::collections::BTreeSet;
use std::sync::Arc;

use backup::{Backup, Choice, Job, List, NewTable, Recovery, Restore, Scope, Target};
use catalog::descriptions::time_text;
use catalog::uses::names::{in_database, renamed};
use execution::storage_error::storage_error;
use meta::{Database, Table};
use model::sqlstate;
use runtime::access::Need;
use session::Session;
use session::state::notice::Notice;
use sql::statement::backups::{BackupStatement, RestoreTarget, Restored};
use values::error::{Error, Result};
use values::time_zone::parse_zoned_timestamp;

use super::log::{archive_before_gap, live_feeds, wait_for_archives, warn_of_lost};
use super::ownership::list_paused;
use super::restored_schedules::{self, Origin};
use super::{
    Stores, backup_error, begin, check_is_no_policy, foreign_keys, jobs, may_use, missing, open,
    own_identities, owners, row_security,
};
use crate::ddl::databases::ttl;
use crate::output::Output;
use crate::sealing::swaps::Swap;

/// Where a restore reads from.
struct Source<'a> {
    session: &'a Session,
    job: Job,
    stores: Stores,
    /// The backup that the statement names.
    name: Option<&'a str>,
    target: Option<Target>,
    /// The identities of this cluster, whose backups have its ids.
    clusters: BTreeSet<u64>,
}

pub(super) async fn restore(
    session: &Arc<Session>,
    statement: &BackupStatement,
    what: &Restored,
    name: Option<&str>,
    target: Option<&RestoreTarget>,
) -> Result<Output> {
    // Definitions and files are taken as they are, and whoever can write to a store can make up a backup.
    session.check(Need::Administer)?;
    if session.catalog().is_read_only() {
        return Err(storage_error(cluster::Error::ReadOnly));
    }
    let target = target.map(|target| target_of(session, target)).transpose()?;
    let source = Source {
        session,
        target,
        stores: open(session, statement).await?,
        job: begin(session)?,
        clusters: own_identities(session).await?,
        name,
    };
    let (backup, mut staged) = match what {
        Restored::All => Box::pin(source.all()).await,
        Restored::Database(old, new) => Box::pin(source.database(old, new)).await,
        Restored::Table(old, new) => Box::pin(source.table(old, new)).await,
    }?;
    let feeds = live_feeds(session).await?;
    if matches!(what, Restored::Database(..)) {
        Box::pin(archive_before_gap(session)).await;
    }
    let turn = crate::outdated_indexes::Turn::take().await;
    // Hours may have passed.
    session.check(Need::Administer)?;
    let warnings = match (staged.excerpt_mut(), what) {
        (Some(excerpt), _) => ttl::protect_restored(session, excerpt, backup.time_ns()),
        (None, Restored::Table(old, new)) => {
            Vec::from_iter(source.rows_left_out(&backup, old, new))
        }
        (None, _) => Vec::new(),
    };
    if let Some(running) = session.running_now().upgrade() {
        running.begin_to_apply()?;
    }
    let (notices, before) = (std::mem::take(&mut staged.notices), session.database().catalog());
    Box::pin(commit(session, what, staged)).await?;
    if let Restored::Table(old, new) = what {
        let (_, saved) = source.saved_table(&backup, old).ok_or_else(lost)?;
        Box::pin(owners::give_table(session, backup.catalog(), saved.id, new)).await?;
        Box::pin(foreign_keys::restore(session, backup.catalog(), saved, new)).await?;
    }
    tell_of_origin(session, &backup);
    notices.into_iter().for_each(|notice| session.notice(Notice::plain(notice)));
    list_paused(session, |one| before.schedule_by_id(one.id).is_none());
    let warnings = warnings.into_iter().chain(turn.rebuild_now(session.database()).await);
    warnings.for_each(|text| session.notice(Notice::warning("01000", text)));
    warn_of_lost(session, |reader| feeds.contains(&reader.id)).await;
    Ok(Output::Done("RESTORE"))
}

fn tell_of_origin(session: &Session, backup: &Backup) {
    let (name, time) = (&backup.list.name, time_text(backup.list.time_ns));
    session.notice(Notice::plain(format!("restored from backup \"{name}\", taken at {time}")));
    if let Some(point) = backup.point {
        session.notice(Notice::plain(format!("the log was applied up to {point}")));
    }
}

async fn commit(session: &Arc<Session>, what: &Restored, staged: Restore) -> Result<()> {
    let is_committed = match what {
        Restored::Table(_, name) => Swap::admit_restored(session, name, &staged).await,
        Restored::All | Restored::Database(..) => Ok(false),
    };
    if matches!(is_committed, Ok(false)) {
        return staged.commit().await.map_err(backup_error);
    }
    staged.end().await;
    is_committed.map(drop)
}

impl Source<'_> {
    async fn all(&self) -> Result<(Backup, Restore)> {
        let is_all = |backup: &Backup| backup.list.scope == Scope::All;
        let backup = self.find("the whole cluster", None, &is_all).await?;
        let staged = Restore::stage(&self.job, &backup, backup.catalog().clone(), None).await;
        let mut staged = staged.map_err(backup_error)?;
        staged.pause_outbound(&backup);
        if let Some(saved) = staged.excerpt_mut() {
            owners::protect_founder(self.session, saved);
        }
        Ok((backup, staged))
    }

    async fn database(&self, old: &str, new: &str) -> Result<(Backup, Restore)> {
        [old, new].into_iter().try_for_each(check_is_no_policy)?;
        let holds = |backup: &Backup| self.saved_database(backup, old).is_some();
        let kind = self.session.catalog().database_terms(self.session.identity().tenant).database;
        let what = format!("{kind} \"{old}\"");
        let backup = self.find(&what, Some(old), &holds).await.map_err(|error| {
            match old == self.session.tenant_name() {
                true => {
                    error.hint(format!("RESTORE DATABASE takes a {kind} within it, such as public"))
                }
                false => error,
            }
        })?;
        let database = self.saved_database(&backup, old).ok_or_else(lost)?;
        owners::check_definers(self.session, backup.catalog(), database)?;
        let mut excerpt = backup.database_as(database, new);
        for table in &excerpt.tables {
            row_security::check(self.session, &excerpt, table)?;
        }
        // The copy uses its own objects wherever the original did.
        let (rename, mut failure) = (|_, path: &[String]| in_database(path, old, new), None);
        if old != new {
            excerpt.each_text(&mut |_, form, text| match renamed(&form, text, &rename) {
                Ok(own) => *text = own,
                Err(error) => failure = Some(error),
            });
        }
        failure.map_or(Ok(()), Err)?;
        let mut notices = jobs::adapt(self.session, &mut excerpt, old, new);
        let is_own_cluster = self.clusters.contains(&backup.list.original());
        let origin =
            Origin { saved: backup.catalog(), is_own_cluster, old_name: old, new_name: new };
        notices.extend(restored_schedules::adapt(self.session, &mut excerpt, &origin)?);
        let into = Some(self.session.identity().tenant);
        let staged = Restore::stage(&self.job, &backup, excerpt, into).await;
        let mut staged = staged.map_err(|error| with_remedy(backup_error(error)))?;
        staged.notices.extend(notices);
        Ok((backup, staged))
    }

    async fn table(&self, old: &[String], new: &[String]) -> Result<(Backup, Restore)> {
        let ((from, own), (into, name)) =
            (self.session.split_table(old)?, self.session.split_table(new)?);
        let new =
            NewTable { database: self.session.user_database(&into)?.id, name: name.to_owned() };
        let holds = |backup: &Backup| self.saved_table(backup, old).is_some();
        let backup = self.find(&format!("table \"{from}.{own}\""), Some(&from), &holds).await?;
        let (_, table) = self.saved_table(&backup, old).ok_or_else(lost)?;
        let protect = row_security::restore(self.session, backup.catalog(), table, &new)?;
        let staged = Restore::stage_table(&self.job, &backup, table, &new).await;
        let mut staged = staged.map_err(|error| with_remedy(backup_error(error)))?;
        // In the same commit, so that the table is never seen without its policies.
        protect.into_iter().for_each(|command| staged.push(command));
        Ok((backup, staged))
    }

    /// Returns a database of the session's tenant in a backup, where that may have had another name.
    fn saved_database<'b>(&self, backup: &'b Backup, name: &str) -> Option<&'b Database> {
        let (own, tenants) = (self.session.identity().tenant, &backup.catalog().tenants);
        backup.database(&self.session.tenant_name(), name).or_else(|| {
            let is_own = self.clusters.contains(&backup.list.original());
            backup.database(&tenants.iter().find(|one| is_own && one.id == own)?.name, name)
        })
    }

    fn saved_table<'b>(
        &self,
        backup: &'b Backup,
        name: &[String],
    ) -> Option<(&'b Database, &'b Table)> {
        let (database, table) = self.session.split_table(name).ok()?;
        let database = self.saved_database(backup, &database)?;
        Some((database, backup.table(database, table)?))
    }

    /// Returns the warning for a series table that is restored without its oldest rows.
    fn rows_left_out(&self, backup: &Backup, old: &[String], new: &[String]) -> Option<String> {
        let (from, _) = self.saved_table(backup, old).filter(|(_, table)| table.is_series())?;
        let into = self.session.user_database(&self.session.split_table(new).ok()?.0).ok()?;
        ttl::left_out_of_restore(self.session, (backup.catalog(), backup.time_ns()), from, &into)
    }

    /// Finds a backup of everything, or of `database`, that holds `what`.
    async fn find(
        &self,
        what: &str,
        database: Option<&str>,
        holds: &(dyn Fn(&Backup) -> bool + Sync),
    ) -> Result<Backup> {
        let (own, database) =
            (self.session.tenant_name(), database.and_then(|name| name.split('/').next()));
        let visible = |list: &List| {
            let is_renamed = list.tenant_id == Some(self.session.identity().tenant)
                && self.clusters.contains(&list.original());
            // Another tenant's database is restored only from a backup that is named.
            let is_meant = match &list.scope {
                Scope::Database { tenant, name } => {
                    (*tenant == own || is_renamed) && Some(name.as_str()) == database
                }
                Scope::All => true,
            };
            may_use(self.session, &list.scope) && (is_meant || self.name.is_some())
        };
        if let Some(target) = self.target {
            let is_wanted = |list: &List| {
                visible(list)
                    && (database.is_some() || list.scope == Scope::All)
                    && self.name.is_none_or(|name| name == list.name)
            };
            return Box::pin(self.recover(what, database, target, &is_wanted, holds)).await;
        }
        let choice = self.name.map_or(Choice::Newest, Choice::Named);
        let newest =
            self.stores.find(choice, &visible, holds).await?.ok_or_else(|| match self.name {
                Some(name) => missing(format!("backup \"{name}\" does not hold {what}")),
                None => missing(format!(
                    "no backup in store \"{}\" holds {what}",
                    self.stores.own.name()
                )),
            })?;
        // A trial cluster may run the schedules that it has restored, into the same store.
        if self.name.is_some() || self.clusters.contains(&newest.list.original()) {
            return Ok(newest);
        }
        let own = self.stores.find(Choice::NewestOf(&self.clusters), &visible, holds).await?;
        let Some(own) = own else { return Ok(newest) };
        let message = format!(
            "the newer backup \"{0}\" is of another cluster, and is not used: BACKUP '{0}' chooses it",
            newest.list.name
        );
        self.session.notice(Notice::warning(sqlstate::WARNING, message));
        Ok(own)
    }

    /// Brings a backup of everything, or of `database`, forward to a point that has `what`.
    async fn recover(
        &self,
        what: &str,
        database: Option<&str>,
        target: Target,
        is_wanted: &(dyn Fn(&List) -> bool + Sync),
        holds: &(dyn Fn(&Backup) -> bool + Sync),
    ) -> Result<Backup> {
        let tenant = self.session.identity().tenant;
        let list = || backup::restore_ranges(&self.stores.own, is_wanted);
        let mut ranges = list().await.map_err(backup_error)?;
        if target == Target::Latest || !ranges.iter().any(|range| target.is_within(range)) {
            wait_for_archives(self.session, |one| one.tenant == tenant).await;
            ranges = list().await.map_err(backup_error)?;
        }
        if ranges.is_empty() {
            let message = format!("store \"{}\" has no log of {what}", self.stores.own.name());
            return Err(
                missing(message).hint("BACKUP … EVERY … LOG writes one, from its first backup on")
            );
        }
        let recovery = Recovery::find(&self.job, &ranges, target).await.map_err(backup_error)?;
        let backup = recovery.backup();
        if !holds(backup) {
            let message = format!("{what} did not exist at {}+00", time_text(backup.time_ns()));
            return Err(
                missing(message).hint("SHOW RESTORE POINTS tells when it was created or dropped")
            );
        }
        let wanted = match database.and_then(|name| self.saved_database(backup, name)) {
            Some(database) => backup.database_as(database, &database.name),
            None => backup.catalog().clone(),
        };
        Box::pin(recovery.load(&self.job, &wanted)).await.map_err(backup_error)
    }
}

fn target_of(session: &Session, target: &RestoreTarget) -> Result<Target> {
    match target {
        RestoreTarget::Cut(cut) => Ok(Target::Cut(*cut)),
        RestoreTarget::Latest | RestoreTarget::Follow => Ok(Target::Latest),
        RestoreTarget::Time(text) => {
            let zone = session.settings.lock().zone();
            let time = parse_zoned_timestamp(text, &zone, session.now_ns());
            time.map(Target::Time).ok_or_else(|| {
                Error::new(
                    sqlstate::INVALID_DATETIME_FORMAT,
                    format!("TO TIME cannot read \"{text}\""),
                )
                .hint("write a time such as '2026-12-18 14:03:00+01'")
            })
        }
    }
}

fn lost() -> Error {
    Error::internal("a backup lacks what it was chosen for")
}

fn with_remedy(error: Error) -> Error {
    match error.sqlstate {
        sqlstate::DUPLICATE_SCHEMA | sqlstate::DUPLICATE_TABLE => {
            error.hint("drop it first, or restore under another name with AS")
        }
        _ => error,
    }
}
