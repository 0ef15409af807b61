//! The task that keeps the stores of materialized views up to date, and the wait of REFRESH.
//!
//! Nothing polls: a view is due on the node that has applied a write to one of its tables, or whose query had to
//! compute windows. A hint that is lost only makes one query slower.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use catalog::uses::{in_order, read_by, read_through};
use cluster::{LockKey, LockMode, view_store_prefix};
use futures::future::BoxFuture;
use meta::{Catalog, Securable, View};
use model::series_key::hash_bytes;
use model::{TableId, TenantId, TimeRange, sqlstate};
use runtime::database::QueryRuntime;
use runtime::database::advisory_locks::{IfBusy, Until};
use runtime::database::supervisor::{Attempt, Place, Task};
use runtime::database::threads::begin_here;
use session::Session;
use session::planning::stored_views::{needs_store, zone_of};
use session::state::notice::Notice;
use stored_views::{NodeViews, Store};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};
use values::error::{Error, Result};

use crate::supervision::Supervision;

/// How often the task takes its hints. A view runs once its tables have had no write for one such round.
const ROUND: Duration = Duration::from_secs(1);
/// Under steady writes it runs after this time.
const DELAY_MAX: Duration = Duration::from_secs(10);
/// After a run, a view rests so many times as long.
const REST_FACTOR: u32 = 8;
/// The longest rest, and that after an error.
const REST_MAX: Duration = Duration::from_secs(30);

/// The next view waits for a run no longer than this.
const PATIENCE: Duration = Duration::from_secs(10);
/// The most runs of a node at a time.
const RUNS_MAX: usize = 4;

/// Runs the views that are due on this node.
#[derive(Debug)]
pub struct StoreTask;

struct Turn {
    /// The times that may have changed, and since when.
    due: Option<(TimeRange, Instant)>,
    rests_until: Instant,
    run: Option<AbortHandle>,
}

#[derive(Default)]
struct Turns {
    views: BTreeMap<TableId, Turn>,
    runs: JoinSet<Ended>,
    /// The catalog of the last round.
    catalog: Arc<Catalog>,
    /// The tenants with a view that is due or runs. Others are visited only after a change or a hint.
    busy_tenants: BTreeSet<TenantId>,
}

/// A view, the end of its rest, and the times that are still due.
type Ended = (TableId, Instant, Option<TimeRange>);

impl StoreTask {
    /// Returns the task, if a catalog has work for it.
    pub fn due(catalog: &Catalog) -> Option<Arc<dyn Task>> {
        catalog
            .materialized_views()
            .any(|view| is_stored(catalog, view))
            .then(|| Arc::new(Self) as _)
    }
}

fn is_stored(catalog: &Catalog, view: &View) -> bool {
    let database = catalog.database_by_id(view.database).filter(|it| it.drop_at.is_none());
    let tenant = database.and_then(|database| catalog.tenant_by_id(database.tenant));
    tenant.is_some_and(|tenant| tenant.drop_at.is_none())
        && view.materialized.is_some()
        && view.snapshot.is_none()
        && needs_store(catalog, view)
}

/// Returns those of some views, and of the views that they read, which have stores. Each follows what it reads.
fn from_below(catalog: &Catalog, views: Vec<TableId>) -> Vec<&Arc<View>> {
    let all = in_order(views, &|id| read_by(catalog, id)).into_iter();
    all.filter_map(|id| catalog.view_by_id(id)).filter(|view| needs_store(catalog, view)).collect()
}

impl Task for StoreTask {
    fn key(&self) -> String {
        "stores of materialized views".to_owned()
    }

    fn place(&self) -> Place {
        Place::Everywhere
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        Box::pin(attempt.until_stopped(Box::pin(async move {
            let mut turns = Turns::default();
            loop {
                sleep(ROUND).await;
                turns.round(&attempt.runtime).await?;
            }
        })))
    }
}

impl Turn {
    fn add(&mut self, times: TimeRange) {
        let (all, _) = self.due.get_or_insert((times, Instant::now()));
        *all = all.hull(&times);
    }
}

impl Turns {
    async fn round(&mut self, runtime: &Arc<QueryRuntime>) -> Result<()> {
        let written = BTreeMap::from_iter(runtime.cluster().take_written());
        let catalog = runtime.catalog();
        let computed = NodeViews::of(runtime.template().config())?.take_computed();
        self.wait_for_run(Duration::ZERO).await?;
        let mut tenants = self.follow(&catalog);
        tenants.append(&mut self.busy_tenants);
        let hinted = written.keys().chain(computed.keys());
        tenants.extend(hinted.filter_map(|id| catalog.tenant_of(Securable::Relation(*id))));
        for tenant in tenants {
            let stored = catalog.views_of_tenant(tenant).filter(|view| is_stored(&catalog, view));
            let ids = stored.map(|view| view.id).collect();
            for view in from_below(&catalog, ids) {
                let (now, read) = (Instant::now(), read_through(&catalog, view.id));
                let is_running = |id| self.views.get(id).is_some_and(|turn| turn.run.is_some());
                let is_free = self.runs.len() < RUNS_MAX && !read.iter().any(is_running);
                let first =
                    Turn { due: Some((TimeRange::EMPTY, now)), rests_until: now, run: None };
                let (turn, mut is_quiet) = (self.views.entry(view.id).or_insert(first), true);
                let tables = read.iter().filter(|id| catalog.table_by_id(**id).is_some());
                for times in tables.filter_map(|id| written.get(id)) {
                    turn.add(*times);
                    is_quiet = false;
                }
                computed.get(&view.id).into_iter().for_each(|times| turn.add(*times));
                if turn.due.is_some() || turn.run.is_some() {
                    self.busy_tenants.insert(tenant);
                }
                if is_free
                    && turn.rests_until <= now
                    && let Some((times, _)) =
                        turn.due.take_if(|(_, since)| is_quiet || since.elapsed() >= DELAY_MAX)
                {
                    let run = take_turn(Arc::clone(runtime), Arc::clone(view), times);
                    turn.run = Some(self.runs.spawn(run));
                    self.wait_for_run(PATIENCE).await?;
                }
            }
        }
        Ok(())
    }

    /// Ends the runs of the views that were dropped. Returns the tenants that have changed.
    fn follow(&mut self, catalog: &Arc<Catalog>) -> BTreeSet<TenantId> {
        let older = std::mem::replace(&mut self.catalog, Arc::clone(catalog));
        let changed = older.tenants_changed_in(catalog);
        let former = changed.iter().flat_map(|tenant| older.views_of_tenant(*tenant));
        let dropped = former.filter(|view| catalog.view_by_id(view.id).is_none());
        dropped.filter_map(|view| self.views.remove(&view.id)?.run).for_each(|run| run.abort());
        changed
    }

    async fn wait_for_run(&mut self, limit: Duration) -> Result<()> {
        let Ok(Some(ended)) = timeout(limit, self.runs.join_next()).await else { return Ok(()) };
        let (view, rests_until, left) = match ended {
            Err(error) if error.is_cancelled() => return Ok(()),
            other => other.map_err(Error::internal)?,
        };
        if let Some(turn) = self.views.get_mut(&view) {
            (turn.rests_until, turn.run) = (rests_until, None);
            left.into_iter().for_each(|times| turn.add(times));
        }
        Ok(())
    }
}

async fn take_turn(runtime: Arc<QueryRuntime>, view: Arc<View>, times: TimeRange) -> Ended {
    let began = Instant::now();
    let (is_done, rest) = match run(&runtime, &view, times, IfBusy::GiveUp).await {
        Ok(true) => (true, REST_MAX.min(began.elapsed() * REST_FACTOR)),
        Ok(false) => (false, Duration::ZERO),
        Err(error) => {
            tracing::debug!(view = view.name, %error, "a materialized view is not stored");
            (!error.is_transient(), REST_MAX)
        }
    };
    (view.id, Instant::now() + rest, (!is_done).then_some(times))
}

/// Waits until the stores of a view and of those below it have what was committed. A view that fails shows that
/// in its status, and to its readers.
pub(crate) async fn catch_up(session: &Session, view: &View) -> Result<()> {
    let (runtime, catalog) = (session.database(), session.database().catalog());
    for view in from_below(&catalog, vec![view.id]) {
        loop {
            match run(runtime, view, TimeRange::ALL, IfBusy::Wait(None)).await {
                Ok(true) => break,
                Ok(false) => {}
                Err(error) => {
                    let message = format!(
                        "materialized view \"{}\" is not stored: {}",
                        view.name, error.sqlstate
                    );
                    session.notice(Notice::warning(sqlstate::WARNING, message));
                    break;
                }
            }
        }
    }
    values::token::check()
}

/// Does one run as a statement of its own. Returns false if another one is needed.
async fn run(
    runtime: &Arc<QueryRuntime>,
    view: &Arc<View>,
    times: TimeRange,
    if_busy: IfBusy,
) -> Result<bool> {
    let (session, view) = (Session::of_administrator(runtime, view.database)?, Arc::clone(view));
    session.set("TimeZone", Some(&values::time_zone::iso_zone_setting(zone_of(&view))))?;
    session.set(sql::statement::READ_ONLY_DEFAULT, Some("on"))?;
    let key = LockKey::Row(hash_bytes(&view_store_prefix(view.id)));
    let owner = session.actor.owner.another();
    if !owner.lock(key, LockMode::Exclusive, Until::SessionEnds, if_busy).await? {
        return Ok(false);
    }
    let work = async move {
        let text = format!("REFRESH MATERIALIZED VIEW {}", values::quoting::name(&view.name));
        let supervision = Supervision::begin(&session, "REFRESH", text)?;
        let refresh = session.computing_view(&view, session.refresh_store(&view, times));
        let outcome = supervision.run(None, Box::pin(refresh)).await;
        if let Err(error) = &outcome
            && error.sqlstate != sqlstate::SERIALIZATION_FAILURE
        {
            let (cluster, text) =
                (session.database().cluster(), format!("{}: {}", error.sqlstate, error.message));
            Store::open(cluster, &view).await?.note_error(cluster, text).await?;
        }
        outcome
    };
    begin_here(runtime.query_threads(), Box::pin(work), false).await
}
