//! Keeps the expired windows of materialized views that move to the table which has taken the name of their source.
//! A view moves when it is replaced; one that is not upgraded yet, as soon as the name is taken.
//!
//! Invariant: they keep what the former table hid, and count no sealed row again.

use std::collections::BTreeMap;
use std::sync::Arc;

use backup::Restore;
use catalog::uses::read_through;
use futures::future::BoxFuture;
use meta::{Command, Renamed, View, ViewChange};
use model::{DatabaseId, TableSchema, sqlstate};
use session::Session;
use session::state::hidden_rows::hidden_times;
use session::timescale::drops::{has_downsampled_windows, outliving_states, serves};
use session::write::aggregates::{Aggregate, views_over};
use session::write::ordinary::atomically;
use sql::relations::tables_of;
use sql::view_sources::{self, followed, prefers_names};
use table_definitions::define::Step;
use values::error::{Error, Result};

use super::{Removal, seal};
use crate::materialized::move_set;

/// The views that are about to read another table.
#[derive(Default)]
pub(crate) struct Swap(Vec<Arc<View>>);

/// A materialized view whose query has a free name.
struct Reader {
    view: Arc<View>,
    /// The renamed table that it reads instead, unless that is dropped.
    former: Option<Arc<TableSchema>>,
}

impl Swap {
    /// Prepares for a step, if that renames a series table.
    pub(crate) async fn of_step(session: &Arc<Session>, step: &Step) -> Result<Self> {
        let both = step.old.as_deref().zip(step.new.as_ref());
        let Some((old, new)) = both.filter(|(old, new)| old.name != new.name && new.is_series())
        else {
            return Ok(Self::default());
        };
        let mut readers = readers_of(session, new.database, &new.name);
        readers.retain(|one| !read_through(&session.catalog(), one.view.id).contains(&old.id));
        Box::pin(Self::prepare(session, &readers)).await
    }

    /// Adapts the views that will read a restored table, or refuses it. Returns whether the same
    /// transaction has given the table its name.
    pub(crate) async fn admit_restored(
        session: &Arc<Session>,
        name: &[String],
        staged: &Restore,
    ) -> Result<bool> {
        let (database, name) = session.split_table(name)?;
        let database = session.user_database(&database)?.id;
        if readers_of(session, database, name).is_empty() {
            return Ok(false);
        }
        let work = || -> BoxFuture<'_, _> {
            Box::pin(async move {
                let swap = Self::prepare(session, &readers_of(session, database, name)).await?;
                // An ordinary table has a commit of its own, and changes no sealed states.
                let _preview = match (staged.is_of_series(), staged.commands().to_vec()) {
                    (true, commands) => session.submit_all(commands).await.map(|()| None)?,
                    (false, commands) => Some(session.preview(commands)?),
                };
                swap.follow(session).await.map_err(|error| match error.is_transient() {
                    true => error,
                    false => error.hint(
                        "restore it under another name, and rename it once it fits its views",
                    ),
                })
            })
        };
        atomically(session, database, work).await.map(|()| staged.is_of_series())
    }

    /// Adapts the views, once the new table has its name.
    pub(crate) async fn follow(&self, session: &Arc<Session>) -> Result<()> {
        for view in &self.0 {
            let catalog = session.catalog();
            let Some(view) = catalog.view_by_id(view.id) else { continue };
            if view.materialized.as_ref().is_some_and(|own| own.set.is_some() && own.ttl.is_some())
            {
                Box::pin(move_set(session, view)).await?;
            }
            // This refuses a table that does not fit the sealed states.
            if catalog.sealed_of(view).is_some() {
                Aggregate::sealing(session, view, None).await?;
            }
        }
        Ok(())
    }

    async fn prepare(session: &Arc<Session>, readers: &[Reader]) -> Result<Self> {
        for reader in readers {
            Box::pin(reader.leave_former(session)).await?;
        }
        Ok(Self(readers.iter().map(|reader| Arc::clone(&reader.view)).collect()))
    }
}

impl Reader {
    /// Seals the hidden rows of the former table.
    async fn leave_former(&self, session: &Arc<Session>) -> Result<()> {
        let Some(former) = &self.former else { return Ok(()) };
        match Aggregate::open(session, &self.view).await {
            Ok(Some(old)) if is_source(&old, former) => {}
            Ok(_) => return Ok(()),
            Err(error) if error.is_transient() => return Err(error),
            // The new table may repair it, as after a dropped column.
            Err(_) => {}
        }
        seal_hidden_rows(session, &self.view, former).await
    }
}

/// Returns the notes of the renamed tables of a view whose old names, and so other tables, a replacement reads instead.
pub(crate) fn left_tables(session: &Session, view: &View, replacement: &[Command]) -> Vec<Renamed> {
    let Some(Command::CreateView { definition, .. }) = replacement.first() else {
        return Vec::new();
    };
    let read = tables_of(definition);
    let is_left = |note: &&Renamed| {
        let [old, new] =
            [&note.old, &note.new].map(|name| vec![note.database.clone(), name.clone()]);
        read.contains(&old) && !read.contains(&new) && session.relation_named(&old).is_some()
    };
    view.renamed.iter().filter(is_left).cloned().collect()
}

/// Lets the present query of a view read the tables that have the old names of the `left` ones.
pub(crate) async fn move_view(session: &Arc<Session>, view: &View, left: &[Renamed]) -> Result<()> {
    let catalog = session.catalog();
    let Some(view) = catalog.view_by_id(view.id).filter(|_| !left.is_empty()) else {
        return Ok(());
    };
    let (mut moved, mut readers) = (View::clone(view), Vec::new());
    for note in moved.renamed.iter_mut().filter(|note| left.contains(note)) {
        let database = session.schema(&note.database)?.id;
        let former = catalog.relation(database, &note.new).cloned();
        readers.extend(
            materialized_from(session, view)
                .into_iter()
                .map(|view| Reader { view, former: former.clone() }),
        );
        note.new = note.old.clone();
    }
    let swap = Swap::prepare(session, &readers).await?;
    let definition = view_sources::definition(&catalog, &moved).into_owned();
    let change = ViewChange::Replace { definition, columns: view.columns.clone() };
    session.submit_all(vec![view.altered(change)]).await?;
    swap.follow(session).await
}

/// Returns a view if it is materialized, and otherwise the materialized ones that read it.
fn materialized_from(session: &Session, view: &Arc<View>) -> Vec<Arc<View>> {
    match view.materialized {
        Some(_) => vec![Arc::clone(view)],
        None => views_over(session, view.id),
    }
}

/// Returns whether a view aggregates a table, and does not only join it.
fn is_source(view: &Aggregate, table: &TableSchema) -> bool {
    view.sealed.rows().aggregation.source_id() == Some(table.id)
}

/// Returns the materialized views that will read the table which takes a free name.
fn readers_of(session: &Session, database: DatabaseId, name: &str) -> Vec<Reader> {
    let (catalog, mut all) = (session.catalog(), BTreeMap::new());
    let Some(database) = catalog.database_by_id(database) else { return Vec::new() };
    let has_name = |view: &&Arc<View>| {
        !view.external
            && prefers_names(view)
            && tables_of(&view.definition)
                .iter()
                .any(|path| *path == [database.name.as_str(), name])
    };
    for naming in catalog.views_of_tenant(database.tenant).filter(has_name) {
        let former = followed(&catalog, naming, (&database.name, name))
            .and_then(|note| catalog.relation(database.id, &note.new));
        for view in materialized_from(session, naming) {
            all.insert(view.id, Reader { view, former: former.cloned() });
        }
    }
    all.into_values().collect()
}

/// Seals what a view shows of the expired rows of a table, because a copy of the table lacks them.
async fn seal_hidden_rows(session: &Arc<Session>, view: &View, table: &TableSchema) -> Result<()> {
    let catalog = session.catalog();
    if has_downsampled_windows(&catalog, view) {
        let message = format!(
            "materialized view \"{}\" would lose its downsampled windows, which belong to \"{}\"",
            view.name, table.name
        );
        return Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .hint("copy the rows into that table instead, or drop it first to give them up"));
    }
    let shows_them = catalog.sealed_age(view).is_some()
        || outliving_states(&catalog, table).iter().any(|one| serves(&one.states, view));
    let hidden = hidden_times(&catalog, table, session.database().old_by_ns());
    let Some(times) = hidden.filter(|_| shows_them) else { return Ok(()) };
    seal(session, view, times, Removal::WithBucket).await
}
