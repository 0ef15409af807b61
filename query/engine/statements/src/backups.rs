//! BACKUP, SHOW BACKUPS, VERIFY BACKUP and DROP BACKUP: rights, stores and answers. The work is in the crate `backup`.
//!
//! A backup exists for administrators, and that of a database also for who owns it or its tenant.

mod foreign_keys;
mod jobs;
pub(crate) mod log;
pub mod log_tasks;
mod owners;
pub mod ownership;
mod restore;
mod restored_schedules;
mod row_security;
pub mod scheduled;
pub(crate) mod standby;

use std::collections::BTreeSet;
use std::sync::Arc;

use backup::{Backup, Choice, Job, List, Progress, Removed, Scope, Store, Wanted};
use blob_store::NamedStore;
use catalog::descriptions::time_text;
use datafusion::arrow::datatypes::SchemaRef;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use model::DatabaseId;
use model::sqlstate;
use runtime::access::{Need, Object};
use runtime::database::QueryRuntime;
use runtime::files::location::{files_error, locate_backups, locate_cluster_backups};
use session::Session;
use session::state::notice::Notice;
use sql::statement::backups::{BackupAction, BackupStatement, RestoreTarget};
use values::error::{Error, Result};

use crate::ddl::skip;
use crate::nodes::text_rows;
use crate::output::Output;
use crate::show::text_schema;

const COLUMNS: [&str; 9] = [
    "backup_name",
    "taken_at",
    "tenant_name",
    "database_name",
    "schedule_name",
    "files",
    "bytes",
    "sent_bytes",
    "error",
];
/// Statements that a node runs on stores at once; each has its chunks in memory.
const RUNNING_MAX: usize = 4;

/// The stores that the location in a statement stands for.
struct Stores {
    own: Store,
    /// Where an administrator's `BACKUP ALL` goes instead of a tenant's folder.
    of_cluster: Option<Store>,
}

impl Stores {
    fn all(&self) -> Vec<&Store> {
        self.of_cluster.iter().chain([&self.own]).collect()
    }

    /// Returns the one that has the backup of a name, if any has.
    async fn holding(&self, name: &str) -> Result<&Store> {
        let Some(store) = &self.of_cluster else { return Ok(&self.own) };
        let names = backup::list_names(store).await.map_err(backup_error)?;
        Ok(if names.iter().any(|one| one == name) { store } else { &self.own })
    }

    /// Does [`Backup::find`] in all of them.
    async fn find(
        &self,
        choice: Choice<'_>,
        visible: &(dyn Fn(&List) -> bool + Sync),
        holds: &(dyn Fn(&Backup) -> bool + Sync),
    ) -> Result<Option<Backup>> {
        let stores = match choice {
            Choice::Named(name) => vec![self.holding(name).await?],
            Choice::Newest | Choice::NewestOf(_) => self.all(),
        };
        let mut found = Vec::new();
        for store in stores {
            found.extend(Backup::find(store, choice, visible, holds).await.map_err(backup_error)?);
        }
        Ok(found.into_iter().max_by_key(|backup| backup.list.time_ns))
    }
}

/// Returns the columns of a statement that gives rows.
pub(crate) fn columns(statement: &BackupStatement) -> Option<SchemaRef> {
    if statement.action == BackupAction::ShowPoints {
        return Some(text_schema(&log::POINT_COLUMNS));
    }
    let has_rows =
        statement.action.only_reads() || matches!(statement.action, BackupAction::Take(_, None));
    has_rows.then(|| text_schema(&COLUMNS))
}

pub(crate) fn run<'a>(
    session: &'a Arc<Session>,
    statement: &'a BackupStatement,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        let lines = match &statement.action {
            BackupAction::Take(name, Some(regularly)) => {
                return scheduled::create(session, statement, name.as_deref(), *regularly).await;
            }
            BackupAction::ShowPoints => {
                return text_rows(
                    &log::POINT_COLUMNS,
                    &Box::pin(log::point_lines(session, statement)).await?,
                );
            }
            BackupAction::Restore(_, name, Some(RestoreTarget::Follow)) => {
                return Box::pin(standby::follow(session, statement, name.as_deref())).await;
            }
            BackupAction::Restore(what, name, target) => {
                return Box::pin(restore::restore(
                    session,
                    statement,
                    what,
                    name.as_deref(),
                    target.as_ref(),
                ))
                .await;
            }
            BackupAction::Drop { backup, if_exists } => {
                return Box::pin(drop_backup(session, statement, backup, *if_exists)).await;
            }
            BackupAction::Take(name, None) => {
                vec![line(&Box::pin(take(session, statement, name.as_deref())).await?)]
            }
            BackupAction::Verify(name) => {
                vec![line(&Box::pin(verify(session, statement, name.as_deref())).await?)]
            }
            BackupAction::Show => show(session, statement).await?,
        };
        text_rows(&COLUMNS, &lines)
    })
}

async fn take(session: &Session, statement: &BackupStatement, name: Option<&str>) -> Result<List> {
    let database = backed_up(session, name)?;
    let Stores { own, of_cluster } = open(session, statement).await?;
    let store = of_cluster.filter(|_| database.is_none()).unwrap_or(own);
    let wanted = Wanted { database, ..Wanted::default() };
    let job = begin(session)?;
    backup::take(&job, &store, &wanted).await.map_err(backup_error)
}

async fn show(session: &Session, statement: &BackupStatement) -> Result<Vec<Vec<String>>> {
    let (stores, mut lines) = (open(session, statement).await?, Vec::new());
    for store in stores.all() {
        for name in backup::list_names(store).await.map_err(backup_error)? {
            match backup::read_list(store, &name).await {
                Ok(list) if may_use(session, &list.scope) => lines.push(line(&list)),
                Ok(_) | Err(backup::Error::NotFound(_)) => {}
                Err(error @ backup::Error::Store(_)) => return Err(backup_error(error)),
                Err(error) => {
                    let unknown = vec![String::new(); COLUMNS.len() - 2];
                    lines.push([vec![name], unknown, vec![error.to_string()]].concat());
                }
            }
        }
    }
    // A name is the time of its backup.
    lines.sort_unstable();
    Ok(lines)
}

async fn verify(
    session: &Session,
    statement: &BackupStatement,
    name: Option<&str>,
) -> Result<List> {
    let (stores, job) = (open(session, statement).await?, begin(session)?);
    let choice = name.map_or(Choice::Newest, Choice::Named);
    let found = stores.find(choice, &|list| may_use(session, &list.scope), &|_| true).await?;
    let none = || missing(format!("store \"{}\" has no backup", statement.store));
    let backup = found.ok_or_else(none)?;
    backup.verify(&job.progress).await.map_err(backup_error)?;
    Ok(backup.list)
}

async fn drop_backup(
    session: &Session,
    statement: &BackupStatement,
    name: &str,
    if_exists: bool,
) -> Result<Output> {
    let (stores, tag) = (open(session, statement).await?, statement.action.tag());
    let store = stores.holding(name).await?;
    let exists = match backup::read_list(store, name).await {
        Ok(list) => may_use(session, &list.scope),
        Err(backup::Error::NotFound(_)) => false,
        // Nobody can tell whose it was.
        Err(backup::Error::Damaged { .. }) => session.check(Need::Administer).map(|()| true)?,
        Err(error) => return Err(backup_error(error)),
    };
    if !exists {
        let message = format!("backup \"{name}\" does not exist in store \"{}\"", store.name());
        let skipped = if_exists.then(|| skip(session, "backup", name, "does not exist", tag));
        return skipped.ok_or_else(|| missing(message));
    }
    let progress = begin(session)?.progress;
    let removed = backup::remove(store, name, &progress).await;
    if let Removed { kept_for: Some(error), .. } = removed.map_err(backup_error)? {
        session.notice(Notice::warning("01000", format!("no space was freed, because {error}")));
    }
    Ok(Output::Done(tag))
}

/// Checks the right to back up a database, or everything.
fn backed_up(session: &Session, name: Option<&str>) -> Result<Option<DatabaseId>> {
    let Some(name) = name else { return session.check(Need::Administer).map(|()| None) };
    let database = session.user_database(name)?;
    session.check(Need::own_schema(database.id))?;
    session.check(Need::Read(Object::database(database.id))).map_err(|error| {
        error.hint("a backup has all tables of its schema: ask for SELECT, or for pg_read_all_data")
    })?;
    check_is_no_policy(name)?;
    let catalog = session.catalog();
    for partition in catalog.relations(database.id).filter(|one| one.is_partition()) {
        if catalog.parent_of(partition).is_some_and(|parent| parent.database != database.id) {
            let what = format!(
                "a backup of partition \"{}\" without the schema of its table, which has the rows,",
                partition.name
            );
            return Err(Error::unsupported(what).hint("use BACKUP ALL or pg_dump"));
        }
    }
    Ok(Some(database.id))
}

fn check_is_no_policy(name: &str) -> Result<()> {
    let Some((database, _)) = name.split_once('/') else { return Ok(()) };
    let message = format!("\"{name}\" names a retention policy");
    Err(Error::new("42809", message)
        .hint(format!("it is backed up and restored with database \"{database}\"")))
}

fn may_use(session: &Session, scope: &Scope) -> bool {
    let may = |need| session.check(need).is_ok();
    match scope {
        _ if may(Need::Administer) => true,
        Scope::Database { tenant, name } if *tenant == session.tenant_name() => {
            let found = session.user_database(name);
            may(found.map_or(Need::Govern, |one| Need::own_schema(one.id)))
        }
        Scope::All | Scope::Database { .. } => false,
    }
}

/// Returns whether a store is meant by its name in the settings.
fn is_name(store: &str) -> bool {
    !store.contains('/')
}

/// Opens the stores of a statement, unless no backup can exist for the session.
async fn open(session: &Session, statement: &BackupStatement) -> Result<Stores> {
    let BackupStatement { store, connection, .. } = statement;
    let (who, catalog) = (session.identity(), session.catalog());

    let owns = |id| session.check(Need::own_schema(id)).is_ok();
    if !catalog.databases(who.tenant).any(|database| owns(database.id)) {
        session.check(Need::Govern).map_err(|error| match error.sqlstate {
            sqlstate::INSUFFICIENT_PRIVILEGE => {
                Error::new(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for backups")
                    .hint("this takes ALL on a database")
            }
            _ => error,
        })?;
    }
    if !is_name(store) {
        let location = locate_backups(session.database(), who, store, connection).await?;
        let of_cluster = match session.check(Need::Administer) {
            Ok(()) => locate_cluster_backups(session.database(), &location).await?,
            Err(_) => None,
        };
        let of_cluster = of_cluster.map(|location| Store::new(location, store));
        return Ok(Stores { own: Store::new(location, store), of_cluster });
    }
    if !connection.is_empty() {
        let message = format!("store \"{store}\" takes its CONNECTION from the settings");
        return Err(Error::new("22023", message));
    }
    Ok(Stores { own: named_store(session, store).await?, of_cluster: None })
}

async fn named_store(session: &Session, name: &str) -> Result<Store> {
    session.check(Need::Administer).map_err(|error| {
        error.hint(
            "named stores are for administrators: write a URL, or a folder such as 'backups/'",
        )
    })?;
    Store::named(store_in_settings(session.database(), name)?, name).await.map_err(backup_error)
}

fn store_in_settings<'a>(runtime: &'a QueryRuntime, name: &str) -> Result<&'a NamedStore> {
    runtime.files().stores.get(name).ok_or_else(|| {
        let node = runtime.cluster().node();
        Error::new("42704", format!("store \"{name}\" does not exist on node {node}"))
            .hint(format!("name it in the settings, or write the folder as '{name}/'"))
    })
}

/// Lets the list of running statements show how far this one is.
pub(crate) fn begin(session: &Session) -> Result<Job> {
    let (database, progress) = (session.database(), Arc::<Progress>::default());
    if let Some(running) = session.running_now().upgrade() {
        running.progress.get_or_init(|| Arc::<Progress>::clone(&progress));
    }
    if database.running().count_with_progress() > RUNNING_MAX {
        let message = format!("{RUNNING_MAX} backups and restores are running on this node");
        return Err(Error::new("55P03", message).hint("SHOW QUERIES lists them"));
    }
    Ok(Job { progress, ..job_of(database) })
}

/// Returns the identity of the cluster, and for a primary those of the clusters that it has replaced.
pub(crate) async fn own_identities(session: &Session) -> Result<BTreeSet<u64>> {
    job_of(session.database()).own_identities().await.map_err(backup_error)
}

fn job_of(database: &QueryRuntime) -> Job {
    Job {
        cluster: Arc::clone(database.cluster()),
        meta: database.meta().clone(),
        cold: Some(Arc::clone(database.cold())),
        progress: Arc::default(),
    }
}

fn line(list: &List) -> Vec<String> {
    let (tenant, database) = match &list.scope {
        Scope::All => Default::default(),
        Scope::Database { tenant, name } => (tenant.clone(), name.clone()),
    };
    let schedule = list.schedule.clone().unwrap_or_default();
    let texts = [list.name.clone(), time_text(list.time_ns), tenant, database, schedule];
    let numbers = [list.files, list.bytes, list.sent_bytes].map(|number| number.to_string());
    texts.into_iter().chain(numbers).chain([String::new()]).collect()
}

fn missing(message: String) -> Error {
    Error::new("42704", message).hint("SHOW BACKUPS lists what a store has")
}

pub(crate) fn backup_error(error: backup::Error) -> Error {
    let message = error.to_string();
    let (sqlstate, hint) = match error {
        backup::Error::Store(error) => return files_error(error),
        backup::Error::Cluster(error) => return storage_error(error),
        backup::Error::NotFound(_) => return missing(message),
        backup::Error::StoreFull(_) => ("53100", "make room: what was sent is not sent again"),
        backup::Error::Damaged { .. } => ("XX001", "name another backup: SHOW BACKUPS lists them"),
        backup::Error::LogDamaged(_) => {
            ("XX001", "restore to an earlier time, or from a later backup")
        }
        backup::Error::OutsideLog(_) => ("55000", "SHOW RESTORE POINTS lists what a store has"),
        backup::Error::Newer(..) => ("0A000", "upgrade this node"),
        backup::Error::WrongKey(_) => (
            "55000",
            "give the store the key_file that the backup was made with, or use another url",
        ),
        backup::Error::Busy(_) => ("55P03", "try again when it has ended"),
        backup::Error::NotUpgraded => ("55000", "start all nodes, in the same version"),
    };
    Error::new(sqlstate, message).hint(hint)
}
