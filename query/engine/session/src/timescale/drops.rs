//! Drops chunks in the open transaction. The caller waits for the readers that need their rows.
//!
//! It also has the materialized views seal the rows first. Under DOWNSAMPLE, a policy or a view
//! only hides the rows, as the TTL does, because their bucket still has to make its windows of them.
//! Any other drop stores their windows as state rows, and frees their space.

use std::sync::Arc;

use catalog::timescale::Chunk;
use cluster::{RowChange, UncommittedChange};
use execution::storage_error::storage_error;
use meta::{Catalog, Command, ExpiryCommand, Retained, StateLayers, States, View};
use model::windows::window_of;
use model::{DatabaseId, TableSchema, TimeRange, sqlstate};
use runtime::access::{Need, Object};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::hidden_rows::ReadingExpired;
use crate::state::notice::Notice;
use crate::timescale::chunks::Selection;
use crate::write::aggregates::{aggregates_of, first_frozen_with_rows};
use crate::write::bounds::time_in;
use crate::write::state_rows::keep_dropped;

/// Chunks that are about to be dropped.
pub struct ChunkDrop {
    /// Their table.
    pub table: Arc<TableSchema>,
    /// The first time of each that `show_chunks` lists.
    pub starts: Vec<i64>,
    /// Their times.
    pub times: TimeRange,
    /// Earlier rows are not removed: the ledger alone drops the late rows of hidden chunks.
    removed_from_ns: i64,
    views: Vec<Arc<View>>,
    /// The states that are still to be made of their rows.
    kept: Vec<Retained>,
}

/// Returns the states that will outlive the rows of a table.
pub fn outliving_states(catalog: &Catalog, table: &TableSchema) -> Vec<Retained> {
    let Some(database) = catalog.database_by_id(table.database) else { return Vec::new() };
    // Hidden chunks count in windows already, and a longer TTL must not end that.
    let has_hidden = database.expired.hidden_before(table.id).is_some();
    let mut kept = catalog.retained(table.database);
    kept.retain(|one| {
        one.states.are_of(table.id) && (has_hidden || database.is_outlived_by(one.keep))
    });
    kept
}

/// Returns the states in the downsampled buckets of a database.
pub fn downsampled_states(catalog: &Catalog, database: DatabaseId) -> Vec<States> {
    let buckets = catalog.buckets(database, TimeRange::ALL);
    buckets.iter().filter_map(|bucket| bucket.thin.as_ref()).flat_map(States::all_of).collect()
}

/// Returns whether some states give the windows of a view.
pub fn serves(states: &States, view: &View) -> bool {
    view.window_set().is_some_and(|(table, set)| states.cover(&States::Set(*table, set.clone())))
}

/// Returns whether a view reads windows from downsampled buckets. From its first seal on it does not.
pub fn has_downsampled_windows(catalog: &Catalog, view: &View) -> bool {
    let mut all = downsampled_states(catalog, view.database);
    if let Some((database, (table, _))) =
        catalog.database_by_id(view.database).zip(view.window_set())
    {
        all.extend(
            database
                .expired
                .state_rows(*table, TimeRange::ALL)
                .iter()
                .flat_map(|(layers, _)| layers.states(*table)),
        );
    }
    catalog.sealed_of(view).is_none() && all.iter().any(|states| serves(states, view))
}

impl ChunkDrop {
    /// Returns the chunks to drop, without those of windows that a materialized view has not ended.
    ///
    /// # Errors
    /// 0A000 if a materialized view would lose windows.
    pub async fn plan(session: &Arc<Session>, mut chosen: Selection) -> Result<Option<Self>> {
        let (catalog, now_ns) = (session.catalog(), session.database().old_by_ns());
        let dropped = || catalog::deferred::catalog_conflict("the table was dropped");
        let table = catalog.table(chosen.table.database, &chosen.table.name).ok_or_else(dropped)?;
        session.check(Need::Write(Object::table(table.database, table.id)))?;
        chosen.table = Arc::clone(table);
        let mut aggregates = aggregates_of(session, table.id).await?;
        // The rows of a history are windows of its view.
        if let Some(view) = catalog.view_kept_in(table) {
            aggregates.extend(aggregates_of(session, view.id).await?);
            // The view would compute such a window again, and those on top would take it for late.
            if !aggregates.is_empty() {
                let first = Box::pin(first_frozen_with_rows(session, view, chosen.times())).await?;
                chosen.older_than = chosen.older_than.into_iter().chain(first).min();
            }
        }
        let (asked, mut views) = (chosen.older_than, Vec::new());
        for aggregate in aggregates {
            if let (Some(asked), None) = (asked, chosen.newer_than) {
                chosen.older_than =
                    chosen.older_than.min(Some(aggregate.ended_by(session, asked).await?));
            }
            views.push(aggregate.view);
        }
        // A program may load the chunks of a call again, so only a view makes their rows stay.
        let keeps_windows = chosen.is_of_policy || !views.is_empty();
        // Hiding cannot spare earlier chunks.
        let hides = keeps_windows && chosen.newer_than.is_none();
        let kept = if hides { outliving_states(&catalog, table) } else { Vec::new() };
        chosen.database = Arc::clone(catalog.database_by_id(table.database).ok_or_else(dropped)?);
        let unneeded_end = unneeded_hidden_end(&catalog, &chosen).filter(|_| views.is_empty());
        let removed_from_ns = match unneeded_end {
            Some(_) => i64::MIN,
            None => chosen.database.visible_from(table.id, now_ns),
        };
        // Hiding reaches all earlier times.
        let only_removes = kept.is_empty() && !chosen.database.expired.has_late_rows(table.id);
        let first = if only_removes { removed_from_ns } else { i64::MIN };
        let chunks = droppable_chunks(session, &chosen, asked).await?;
        let length = table.chunk_ns();
        let start_of = |time: i64| window_of(time, length).min;
        let next_start = |time: i64| start_of(time.saturating_add(length - 1));
        // Readers spare expired times from deletes, so these reach no further than they must.
        let end = chunks
            .last()
            .map(|chunk| chunk.end_ns)
            .max(end_of_own_rows(session, table).map(next_start));
        let Some(end) = end.max(unneeded_end) else { return Ok(None) };
        let latest = if table.has_integer_time() { end } else { end.max(start_of(now_ns)) };
        let end = chosen.older_than.map_or(end, |time| start_of(time).min(latest));
        let min = chosen.newer_than.map_or(first, |time| first.max(next_start(time)));
        let times = TimeRange { min, max: end.saturating_sub(1) };
        let chunks = chosen.changed_chunks(session).await?.unwrap_or(chunks);
        let starts = chunks.iter().map(|chunk| chunk.start_ns).collect();
        let planned = Self { table: chosen.table, starts, times, removed_from_ns, views, kept };
        Ok((!times.is_empty()).then_some(planned))
    }

    /// Returns the drop of the rows that a partition has in its table, also of hidden ones. `source`
    /// is that table with the condition of a range of times.
    ///
    /// # Errors
    /// 0A000 if a materialized view would lose windows.
    pub async fn of_partition(
        session: &Arc<Session>,
        table: &Arc<TableSchema>,
        source: &Fragment,
    ) -> Result<Option<Self>> {
        let mut ends = Vec::new();
        for end in ["SELECT min({0}) FROM {1}", "SELECT max({0}) FROM {1}"] {
            let _hidden = ReadingExpired::begin(session);
            let query = Fragment::fill(end, &[&Fragment::name(table.time_name()), source]);
            ends.extend(time_in(planning::query(session, &query.statement()?, &[]).await?).await?);
        }
        // Readers spare expired times from deletes, so these reach no further than the rows.
        let [min, max] = ends[..] else { return Ok(None) };
        let views = aggregates_of(session, table.id).await?;
        Ok(Some(Self {
            table: Arc::clone(table),
            starts: Vec::new(),
            times: TimeRange { min, max },
            removed_from_ns: i64::MIN,
            views: views.into_iter().map(|one| one.view).collect(),
            kept: Vec::new(),
        }))
    }

    /// Returns the times whose rows leave storage, unless all are hidden.
    pub fn removed_times(&self) -> TimeRange {
        TimeRange { min: self.times.min.max(self.removed_from_ns), ..self.times }
    }

    /// Returns whether the ledger drops rows that stay stored, so that no log orders it against writers.
    pub fn hides_rows(&self) -> bool {
        !self.kept.is_empty() || self.times.min < self.removed_from_ns
    }

    /// Returns the materialized views that must seal their rows.
    pub fn sealing_views(&self) -> &[Arc<View>] {
        if self.kept.is_empty() && !self.removed_times().is_empty() { &self.views } else { &[] }
    }

    /// Returns the reason if those cannot seal yet.
    pub fn sealing_hold(&self, session: &Session) -> Option<String> {
        let catalog = session.catalog();
        let view =
            self.sealing_views().iter().find(|view| has_downsampled_windows(&catalog, view))?;
        Some(format!(
            "materialized view \"{}\" has downsampled windows, which it cannot seal",
            view.name
        ))
    }

    /// Returns the reason if downsampling needs their rows, and these cannot be hidden meanwhile.
    pub fn downsampling_hold(&self, session: &Session) -> Option<String> {
        self.kept.first()?;
        let catalog = session.catalog();
        let is_kept = |view: &View| {
            catalog.sealed_age(view).is_some()
                || self.kept.iter().any(|one| serves(&one.states, view))
        };
        let view = &self.views.iter().find(|view| !is_kept(view))?.name;
        Some(format!(
            "DOWNSAMPLE needs the rows until the TTL, and its steps do not serve the materialized view \"{view}\""
        ))
    }

    /// Does [`watch`](crate::write::watched_times::watch), and holds the writers of the database back for some seconds.
    ///
    /// # Errors
    /// What storage says.
    pub async fn lock(&self, session: &Session) -> Result<()> {
        let (cluster, table) = (session.database().cluster(), &self.table);
        session.release_change_locks();
        let lock = session.lock_sets(&[(table.database, TimeRange::ALL)], &[]).await?;
        let mark = cluster.mark(table.database, table.id).await.map_err(storage_error)?;
        session.rely_on(table, mark, lock);
        Ok(())
    }

    /// Returns the layers in which the windows of removed rows are to stay.
    pub fn layers(&self, catalog: &Catalog) -> Option<StateLayers> {
        let states: Vec<_> =
            outliving_states(catalog, &self.table).into_iter().map(|one| one.states).collect();
        let layers = StateLayers::covering(self.table.id, &states)
            .filter(|_| !self.table.has_integer_time())?;
        Some(StateLayers { may_return: true, ..layers })
    }

    /// Keeps those windows as state rows. A disk that refuses writes must still get its space.
    async fn downsample(&self, session: &Session) -> Result<()> {
        let Some(layers) = self.layers(&session.catalog()) else { return Ok(()) };
        if !cluster::ChangeLog::new(session.database().cluster()).is_expiry_urgent() {
            return keep_dropped(session, &self.table, &layers, self.removed_times()).await;
        }
        let message = format!(
            "these chunks of \"{}\" leave no windows, because the disk is filling: a retention policy would keep those",
            self.table.name
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
        Ok(())
    }

    /// Removes the rows, or else hides them.
    ///
    /// # Errors
    /// What the catalog says.
    pub async fn remove(&self, session: &Arc<Session>) -> Result<()> {
        let (database, table, times) = (self.table.database, self.table.id, self.times);
        if !self.kept.is_empty() {
            let both =
                [ExpiryCommand::Drop(table, times), ExpiryCommand::Hide(table, times.max + 1)];
            return session.submit_all(both.map(Command::Expiry).into()).await;
        }
        if self.removed_times().is_empty() {
            return session
                .submit_all(vec![Command::Expiry(ExpiryCommand::Drop(table, times))])
                .await;
        }
        let catalog = session.database().catalog();
        Box::pin(self.downsample(session)).await?;
        let mut notes = vec![ExpiryCommand::Drop(table, times)];
        if self.removed_times().min == i64::MIN {
            notes.push(ExpiryCommand::Unhide(table, times.max + 1));
        }
        session.submit_all(notes.into_iter().map(Command::Expiry).collect()).await?;
        let change = RowChange::Expire { table, times: self.removed_times() };
        let holder = session.holder().ok_or_else(|| Error::internal("a transaction is open"))?;
        holder.add(vec![UncommittedChange { database, change }], &catalog, session.consistency())
    }
}

/// Returns the chosen chunks, and tells of those that a call has asked for in vain.
async fn droppable_chunks(
    session: &Session,
    chosen: &Selection,
    asked_older_than: Option<i64>,
) -> Result<Vec<Chunk>> {
    let mut asked = chosen.clone();
    asked.older_than = asked_older_than;
    let asked = asked.chunks(session).await?;
    let (asked_count, chunks) = (asked.len(), chosen.among(asked));
    if chunks.len() < asked_count && !chosen.is_of_policy {
        session.notice(Notice::plain(format!(
            "\"{}\" keeps {} of these chunks, because a window of a materialized view ends after older_than or in the future",
            chosen.table.name,
            asked_count - chunks.len()
        )));
    }
    Ok(chunks)
}

/// Returns the end of a table's hidden chunks, if all are chosen and no window will be made of them.
fn unneeded_hidden_end(catalog: &Catalog, chosen: &Selection) -> Option<i64> {
    let table = &chosen.table;
    chosen.database.expired.hidden_before(table.id).filter(|end| {
        chosen.newer_than.is_none()
            && chosen.older_than.is_none_or(|time| window_of(time, table.chunk_ns()).min >= *end)
            && outliving_states(catalog, table).is_empty()
    })
}

/// Returns a time after all rows that the open transaction has written to a table.
fn end_of_own_rows(session: &Session, table: &TableSchema) -> Option<i64> {
    let changes = session.held()?.changes();
    let last_times =
        changes.iter().filter(|one| one.table() == table.id).filter_map(|one| match &one.change {
            RowChange::Write(points) => Some(points.time_range().max),
            RowChange::Spilled(_) => {
                Some(session.catalog().buckets(table.database, TimeRange::ALL).last()?.times.max)
            }
            _ => None,
        });
    last_times.max().map(|last| last.saturating_add(1))
}
