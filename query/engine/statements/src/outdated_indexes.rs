//! Rebuilds the indexes of expressions whose entries an earlier version has computed.
//!
//! The catalog says which these are, so any node can do it, and goes on where another has stopped.
//! Invariant: no row is removed. Rows that turn out to share a unique key stay, and are reported.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Catalog, Formats};
use model::{DatabaseId, TableId, TenantId, sqlstate};
use runtime::database::QueryRuntime;
use runtime::database::supervisor::{Attempt, Place, Task};
use session::Session;
use sql::statement::ordinary::{Ddl, ObjectKind, ReindexCause};
use sql::statement::{Definition, Statement};
use tokio::sync::{Mutex, MutexGuard, Notify};
use values::error::{Error, Result};

use crate::execute::execute;

/// The pause before a node repeats a rebuild.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// How often a node tries to rebuild an index between two starts, if its error may pass.
const ATTEMPTS_MAX: u32 = 30;

/// Held by whoever rebuilds in this process.
static TURN: Mutex<()> = Mutex::const_new(());

/// Keeps the task of this node from rebuilding, which would leave its messages only in the log.
pub(crate) struct Turn {
    _held: MutexGuard<'static, ()>,
}

/// An index to rebuild.
struct OutdatedIndex {
    id: TableId,
    database: DatabaseId,
    name: String,
}

/// How often the rebuild of each index has failed.
type Failures = HashMap<TableId, u32>;

/// The task that rebuilds outdated indexes whenever the catalog has some. It notifies after each round.
#[derive(Debug)]
pub struct RebuildTask(pub Arc<Notify>);

impl Task for RebuildTask {
    fn key(&self) -> String {
        "outdated indexes".to_owned()
    }

    fn place(&self) -> Place {
        Place::Everywhere
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        let runtime = &attempt.runtime;
        Box::pin(attempt.until_stopped(Box::pin(async move {
            let (mut failures, mut catalogs) = (Failures::new(), runtime.meta().watch());
            // The tenants that have changed, or have an index left.
            let (mut known, mut tenants) = (Arc::<Catalog>::default(), BTreeSet::new());
            loop {
                catalogs.mark_unchanged();
                let catalog = runtime.catalog();
                // Nodes of the previous release might compute other entries.
                if catalog.uses_formats(Formats::OWN.catalog) {
                    tenants.extend(known.tenants_changed_in(&catalog));
                    known = catalog;
                }
                let turn = Turn::take().await;
                rebuild_all(runtime, &tenants, &mut failures).await;
                drop(turn);
                self.0.notify_one();
                tenants.retain(|id| !outdated(&runtime.catalog(), *id, &failures).is_empty());
                if tenants.is_empty() {
                    catalogs.changed().await.map_err(Error::internal)?;
                }
                tokio::time::sleep(RETRY_AFTER).await;
            }
        })))
    }
}

impl Turn {
    pub(crate) async fn take() -> Self {
        Self { _held: TURN.lock().await }
    }

    /// Tries once to rebuild each outdated index. Returns a message for each that needs its owner's attention.
    pub(crate) fn rebuild_now(self, runtime: &Arc<QueryRuntime>) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let tenants = runtime.catalog().tenants().map(|tenant| tenant.id).collect();
            let problems = rebuild_all(runtime, &tenants, &mut Failures::new()).await;
            drop(self);
            problems
        })
    }
}

fn outdated(catalog: &Catalog, tenant: TenantId, failures: &Failures) -> Vec<OutdatedIndex> {
    let is_there = catalog.tenant_by_id(tenant).is_some_and(|tenant| tenant.drop_at.is_none());
    let databases = catalog.databases(tenant).filter(|_| is_there);
    let mut all = Vec::new();
    for database in databases.filter(|_| !catalog.is_read_only()) {
        let tables = catalog.relations(database.id).filter_map(|table| table.ordinary());
        let old = tables.flat_map(|table| &table.indexes).filter(|index| {
            index.is_outdated() && failures.get(&index.id).is_none_or(|count| *count < ATTEMPTS_MAX)
        });
        all.extend(old.map(|index| OutdatedIndex {
            id: index.id,
            database: database.id,
            name: index.name.clone(),
        }));
    }
    all
}

async fn rebuild_all(
    runtime: &Arc<QueryRuntime>,
    tenants: &BTreeSet<TenantId>,
    failures: &mut Failures,
) -> Vec<String> {
    let (catalog, mut problems) = (runtime.catalog(), Vec::new());
    let all: Vec<_> = tenants.iter().flat_map(|id| outdated(&catalog, *id, failures)).collect();
    for index in all {
        let Ok(session) = Session::of_administrator(runtime, index.database) else { continue };
        let name = [session.database_name(), index.name];
        let (tenant, shown) = (session.tenant_name(), name.join("."));
        let rebuilt = match take_settings_of_writers(&session, index.database, index.id).await {
            Ok(()) => rebuild(&session, &name).await,
            Err(error) => Err(error),
        };
        if let Some(notice) = session.take_notices().pop().filter(|_| rebuilt.is_ok()) {
            tracing::warn!(tenant, index = shown, "{}", notice.message);
            problems.push(notice.message);
        }
        let problem = match rebuilt {
            Ok(None) => {
                tracing::info!(tenant, index = shown, "an index of an earlier version was rebuilt");
                continue;
            }
            Ok(Some(duplicate)) => format!(
                "unique index \"{shown}\" has duplicates, which stay: {duplicate} Change these rows, and run REINDEX INDEX"
            ),
            Err(error) => {
                let may_pass = error.is_transient() || error.sqlstate == sqlstate::UNDEFINED_OBJECT;
                let count = failures.entry(index.id).or_default();
                // An open transaction says nothing about the index, however long it lasts.
                let is_counted = error.sqlstate != sqlstate::LOCK_NOT_AVAILABLE;
                *count = if may_pass { *count + u32::from(is_counted) } else { ATTEMPTS_MAX };
                if *count < ATTEMPTS_MAX {
                    tracing::warn!(tenant, index = shown, %error, "an index is rebuilt later");
                    continue;
                }
                format!(
                    "index \"{shown}\" keeps the entries of an earlier version: {}. Run REINDEX INDEX with the settings of its writers",
                    error.message
                )
            }
        };
        tracing::error!(tenant, "{problem}");
        problems.push(problem);
    }
    problems
}

/// Gives a session the settings of an index's entries, unless the index stores them.
async fn take_settings_of_writers(
    session: &Arc<Session>,
    database: DatabaseId,
    id: TableId,
) -> Result<()> {
    let catalog = session.catalog();
    let found = catalog.relations(database).find_map(|table| {
        let index = table.ordinary()?.indexes.iter().find(|index| index.id == id)?;
        index.key_rules.is_none().then_some((table, index))
    });
    let Some((table, index)) = found else { return Ok(()) };
    let settings = session::write::ordinary::settings_of_entries(session, table, index).await?;
    let settings = settings.ok_or_else(|| {
        Error::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "no single DateStyle gives all of them",
        )
    })?;
    // The session ends with the rebuild, so its own settings are not restored.
    drop(session.settings.lock().impose(&settings));
    Ok(())
}

/// Rebuilds an index. Returns the first key that rows share, if it is unique and there is one.
async fn rebuild(session: &Arc<Session>, name: &[String]) -> Result<Option<String>> {
    // The table's writers, and the indexes of other tenants, would queue behind a longer wait.
    session.set("lock_timeout", Some("500ms"))?;
    let reindex = |cause| {
        let ddl = Ddl::Reindex { kind: ObjectKind::Index, name: name.to_vec(), cause };
        Statement::Definition(Box::new(Definition::Ordinary(ddl)))
    };
    let duplicate = match execute(session, &reindex(ReindexCause::Upgrade), &[]).await.map(drop) {
        Err(error) if error.sqlstate == sqlstate::UNIQUE_VIOLATION => error,
        other => return other.map(|()| None),
    };
    execute(session, &reindex(ReindexCause::UpgradeWithDuplicates), &[]).await?;
    Ok(Some(duplicate.details.and_then(|details| details.text).unwrap_or(duplicate.message)))
}
