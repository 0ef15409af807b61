//! Materialized views that outlive the rows of their source, as expiry sees them.
//!
//! Invariant: rows expire only under views that can seal them, and sealed states lie only where
//! those who can change their table may read the rows.

use std::sync::Arc;

use analyzer::Parameters;
use catalog::uses::{in_order, read_by, read_through};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::LogicalPlan;
use execution::plan_template::is_immutable;
use futures::future::BoxFuture;
use meta::{Catalog, Command, View};
use model::hypertable::{Hypertable, INTEGER_NOW};
use model::ordinary::{OrdinaryColumn, OrdinaryTable, Relation};
use model::{ColumnId, TableId, TableSchema, TimeRange, sqlstate};
use runtime::access::{Identity, Need, Object, check};
use sql::fragment::Fragment;
use sql::relations::tables_of;
use sql::statement::Statement;
use sql::view_sources::definition;
use sql::windowed::takes_backfill;
use stored_views::sealed::{Edit, Sealed};
use table_definitions::define::column_of_query;
use values::error::{Error, Result};

use crate::planning;
use crate::planning::views::{query_of, stored_until};
use crate::state::Session;
use crate::state::notice::Notice;
use crate::write::bounds::{bound_in, time_in, time_of};
use crate::write::ordinary::ImposedSettings;

/// The time column of a history that only carries a retention policy.
const WINDOW_COLUMN: ColumnId = ColumnId(1);
/// No zone shares its hours or its days with this one.
const ODD_ZONE: &str = "+11:43";

/// A materialized view with its sealed states, in its own zone and in the open transaction.
pub struct Aggregate {
    /// The view.
    pub view: Arc<View>,
    /// Its states.
    pub sealed: Sealed,
    /// How many commits had changed them before they were read.
    pub edits_count: u64,
}

/// Returns the materialized views that read a table or another one, but not through a third.
pub fn views_over(session: &Session, source: TableId) -> Vec<Arc<View>> {
    let catalog = session.catalog();
    let views = catalog.views_of_tenant(session.identity().tenant);
    views.filter(|view| view.id != source && reads(&catalog, view, source)).cloned().collect()
}

fn reads(catalog: &Catalog, view: &View, source: TableId) -> bool {
    let below = |id| match catalog.view_by_id(id) {
        Some(inner) if inner.materialized.is_some() && id != view.id => Vec::new(),
        _ => read_by(catalog, id),
    };
    view.materialized.is_some() && in_order(vec![view.id], &below).contains(&source)
}

fn table_or_history(catalog: &Catalog, relation: TableId) -> Option<&Arc<TableSchema>> {
    catalog.table_by_id(relation).or_else(|| catalog.history_of(catalog.view_by_id(relation)?))
}

/// Opens the materialized views that must seal the expiring rows of a table or of another view.
///
/// # Errors
/// 0A000 for one that cannot; those of its query.
pub async fn aggregates_of(session: &Session, source: TableId) -> Result<Vec<Aggregate>> {
    let mut all = Vec::new();
    for view in views_over(session, source) {
        all.push(Aggregate::sealing(session, &view, Some(source)).await?);
    }
    Ok(all)
}

/// Warns of the retention policies that a new materialized view stops.
pub async fn warn_of_stopped_retention(session: &Session, view: &Arc<View>) {
    let catalog = session.catalog();
    for id in read_through(&catalog, view.id) {
        if let Some((_, name)) = catalog.relation_name(id)
            && table_or_history(&catalog, id).is_some_and(|table| table.drop_after().is_some())
            && id != view.id
            && reads(&catalog, view, id)
            && let Err(error) = Aggregate::sealing(session, view, Some(id)).await
        {
            let message =
                format!("the retention policy of \"{name}\" fails from now on: {}", error.message);
            session.notice(Notice::warning(sqlstate::WARNING, message));
        }
    }
}

/// Returns what gives a session the zone of a view while it lives.
pub fn in_zone_of<'a>(session: &'a Session, view: &View) -> impl Sized + use<'a> {
    let mut settings = session.settings.lock().for_keys();
    view.materialized.as_ref().and_then(|own| own.zone.clone()).map(|zone| {
        settings.time_zone = zone;
        ImposedSettings::begin(session, &settings)
    })
}

/// Returns the windows that a view takes from its history alone.
///
/// # Errors
/// What storage says.
pub async fn frozen_windows(session: &Arc<Session>, view: &View) -> Result<TimeRange> {
    let catalog = session.catalog();
    let found = catalog.database_by_id(view.database).zip(catalog.history_of(view));
    let Some((database, history)) = found else { return Ok(TimeRange::EMPTY) };
    let Some(until) = stored_until(history) else { return Ok(TimeRange::EMPTY) };
    let mut frozen = TimeRange {
        max: bound_in(session, history, until).await?.saturating_sub(1),
        ..TimeRange::ALL
    };
    if takes_backfill(&*query_of(&catalog, view)?) {
        let parts = [
            &Fragment::name(history.time_name()),
            &Fragment::dotted([&database.name, &history.name]),
        ];
        let first = Fragment::fill("SELECT min({0}) FROM {1}", &parts).statement()?;
        frozen.min =
            time_in(planning::query(session, &first, &[]).await?).await?.unwrap_or(i64::MIN);
    }
    Ok(frozen)
}

/// Returns the first of some windows in the history of a view that still has rows in its source.
pub(crate) async fn first_frozen_with_rows(
    session: &Arc<Session>,
    view: &View,
    windows: TimeRange,
) -> Result<Option<i64>> {
    let windows = frozen_windows(session, view).await?.intersect(&windows);
    let work = async {
        let Some(Aggregate { sealed, .. }) = Aggregate::open(session, view).await? else {
            return Ok(None);
        };
        let times = sealed.times_with_rows(sealed.times_of(windows)).await?;
        Ok((!times.is_empty()).then(|| sealed.windows_of(times).min))
    };
    session.computing_view(view, Box::pin(work)).await
}

impl Aggregate {
    /// Opens a view. Returns `None` if it aggregates no series table and no other view.
    ///
    /// # Errors
    /// Those of a query that reads it.
    pub fn open<'a>(session: &'a Session, view: &'a View) -> BoxFuture<'a, Result<Option<Self>>> {
        Box::pin(async move {
            let (edits_count, _zone) =
                (session.catalog().sealed_edits_count(view), in_zone_of(session, view));
            let mut state = session.state()?;
            state
                .config_mut()
                .set_extension(session.pinning_scan_context(session.transaction_scans()));
            let Some(rows) = session.view_rows(view, &state).await? else { return Ok(None) };
            let (view, sealed) = (Arc::clone(&rows.view), Sealed::open(rows, &state).await?);
            Ok(Some(Self { view, sealed, edits_count }))
        })
    }

    /// Opens a view that is to seal the rows of a relation, or else of whatever its source is.
    ///
    /// # Errors
    /// 0A000 if it cannot; those of a query that reads it.
    pub async fn sealing(session: &Session, view: &View, source: Option<TableId>) -> Result<Self> {
        let found =
            Self::open(session, view).await.map_err(|error| unsealed(view, error))?.filter(|one| {
                let own = &one.sealed.rows().aggregation;
                own.is_alone
                    && own.time().is_some()
                    && (source.is_none() || source == own.source_id())
            });
        let reason = match found.map(|one| (one.obstacle(session), one)) {
            Some((None, found)) => return Ok(found),
            Some((Some(reason), _)) => reason,
            None => "it must read them once, and aggregate them without ROLLUP, after nothing but filters and joins that they drive".to_owned(),
        };
        let message =
            format!("materialized view \"{}\" cannot outlive the rows: {reason}", view.name);
        Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .hint("change the view, or make it a plain one"))
    }

    /// Returns the series table below it.
    ///
    /// # Errors
    /// None that is known.
    pub fn table(&self) -> Result<TableSchema> {
        let table =
            self.sealed.rows().series_table().map(|table| TableSchema::clone(table.definition()));
        table.ok_or_else(|| Error::internal("a view has a table"))
    }

    /// Returns the present as a time of its source; `None` if that is an integer.
    ///
    /// # Errors
    /// None that is known.
    pub async fn now(&self, session: &Arc<Session>) -> Result<Option<i64>> {
        let form = self.sealed.rows().aggregation.time().map(|time| time.data_type());
        let Some(form) = form.filter(|form| !form.is_integer()) else { return Ok(None) };
        time_of(session, "0 seconds", matches!(form, DataType::Timestamp(_, Some(_))))
            .await
            .map(Some)
    }

    /// Returns the end of the last window that has ended by a time of its source, and by now.
    ///
    /// # Errors
    /// None that is known.
    pub async fn ended_by(&self, session: &Arc<Session>, time: i64) -> Result<i64> {
        let Some(window) = self.sealed.window() else { return Ok(time) };
        Ok(window.start_of(self.now(session).await?.map_or(time, |now| now.min(time))))
    }

    /// Returns whether its windows or groups are others in another time zone.
    ///
    /// # Errors
    /// Those of a query that reads it.
    pub async fn follows_zone(&self, session: &Session) -> Result<bool> {
        let mut view = View::clone(&self.view);
        view.materialized.get_or_insert_default().zone = Some(ODD_ZONE.to_owned());
        let elsewhere =
            Self::open(session, &view).await?.and_then(|one| one.sealed.sampled_windows());
        Ok(elsewhere != self.sealed.sampled_windows() || self.sealed.has_local_groups())
    }

    /// Returns the edit that deletes the sealed groups for which a query of the view selects true,
    /// and their number.
    ///
    /// # Errors
    /// Those of the query; 0A000 if it reads more than the keys of the groups.
    pub async fn delete_groups(
        &self,
        session: &Session,
        query: &Statement,
        params: &[ScalarValue],
    ) -> Result<(Edit, u64)> {
        let Statement::Query(query) = query else {
            return Err(Error::internal("a query was expected"));
        };
        let mut state = session.state()?;
        state.config_mut().set_extension(session.pinning_scan_context(session.transaction_scans()));
        let analyzed = session.analyze(&state, query, Parameters::Values(params));
        let plan = Box::pin(analyzed).await?.plan;
        Box::pin(self.sealed.delete_groups(&plan, &state)).await
    }

    /// Returns why it cannot seal.
    fn obstacle(&self, session: &Session) -> Option<String> {
        let (catalog, tenant, view) = (session.catalog(), session.identity().tenant, &self.view);
        let plan = LogicalPlan::Aggregate(self.sealed.rows().aggregation.node.clone());
        if self.sealed.window().is_none()
            && !(self.sealed.can_merge() && is_immutable(&plan).unwrap_or(false))
        {
            return Some("without a window of time, its aggregates must merge and its functions be IMMUTABLE".to_owned());
        }
        let read = read_through(&catalog, view.id);
        let queries =
            read.iter().filter_map(|id| catalog.view_by_id(*id)).filter(|one| !one.external);
        let mut names = queries.flat_map(|one| tables_of(&definition(&catalog, one)));
        // What these show depends on who asks.
        if let Some(name) = names.find(|name| {
            session.relation_named(name).is_none() && session.view_named(name).is_none()
        }) {
            return Some(format!(
                "it reads \"{}\", which is no table of a database",
                name.join(".")
            ));
        }
        let may = |user, need| check(&catalog, Identity::of(user, tenant), need).is_ok();
        let states = Object {
            database: view.database,
            table: catalog.sealed_of(view).map(|table| table.id),
        };
        let instance = catalog.instance(tenant)?;
        let closed = read.iter().filter_map(|id| catalog.table_by_id(*id)).find(|table| {
            let rows = Object::table(table.database, table.id);
            table.database != view.database
                && instance.users().any(|user| {
                    may(user.id, Need::Write(states)) && !may(user.id, Need::Read(rows))
                })
        })?;
        Some(format!("a user who may write to its database may not read \"{}\"", closed.name))
    }

    /// Returns an empty history, which gives the sealed windows their chunks and their retention
    /// policy. It has the id of the view until it is created. A view without windows has none.
    pub(crate) fn new_history(&self) -> Result<Option<TableSchema>> {
        let (Some(window), source) = (self.sealed.window(), self.table()?) else { return Ok(None) };
        let key = self.sealed.rows().aggregation.node.schema.field(window.key);
        let start = OrdinaryColumn {
            id: WINDOW_COLUMN,
            name: "window_start".to_owned(),
            column_type: column_of_query(key, &[])?.column_type.narrow(),
            not_null: true,
            default: None,
            missing: None,
            domain: None,
            second_digits: None,
            collation: None,
        };
        // A hypertable needs a column beside its time.
        let id = ColumnId(WINDOW_COLUMN.0 + 1);
        let columns = vec![
            start.clone(),
            OrdinaryColumn { id, name: "window_end".to_owned(), not_null: false, ..start },
        ];
        let mut table =
            OrdinaryTable { epoch: 1, next_column: id.0 + 1, columns, ..Default::default() };
        table.rows = table.new_space();
        let mut table = Hypertable::new(table, WINDOW_COLUMN);
        table.options.insert(View::STORED_UNTIL.to_owned(), String::new());
        table.chunk_ns = source.chunk_ns();
        let beside = source.hypertable().filter(|_| source.database == self.view.database);
        let now = beside.and_then(|own| own.options.get(INTEGER_NOW));
        table.options.extend(now.map(|function| (INTEGER_NOW.to_owned(), function.clone())));
        let (id, database, name) = (self.view.id, self.view.database, self.view.history_name());
        let mut history = TableSchema { id, database, name, ..source };
        history.define(Relation::Hypertable(table));
        Ok(Some(history))
    }
}

/// Adds to an error of a view that expiry waits for it.
pub fn unsealed(view: &View, mut error: Error) -> Error {
    if !error.message.starts_with(&view.unsealed_reason()) {
        error.message = format!("{}: {}", view.unsealed_reason(), error.message);
    }
    error
}

/// Creates the history of a materialized view, if it has windows and no history.
pub(crate) async fn create_history(session: &Session, view: &View) -> Result<()> {
    if session.catalog().history_of(view).is_some() {
        return Ok(());
    }
    session.check(Need::own_view(view))?;
    let history = Aggregate::sealing(session, view, None).await?.new_history()?;
    let Some(TableSchema { database, name, relation: Some(relation), .. }) = history else {
        return Ok(());
    };
    let id = session.reserve_ids(1).await?;
    session.submit_all(vec![Command::CreateRelation { id, database, name, relation }]).await
}
