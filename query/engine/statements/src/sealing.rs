//! Writes the sealed states of materialized views, in the open transaction.
//!
//! `ttl` seals the buckets that the TTL is about to remove, `followers` takes states along when a
//! type or a query changes, `swaps` when the table does, and `dumps` waits for `pg_dump`.
//! `deletion` runs the DELETE of a view, `pruning` that of the oldest rows of its table, and
//! `reloading` the refresh after rows have returned.
//! `constraints` checks the hidden rows that dumps will have. Invariant: of two transactions that
//! change the states of one view, or its states and its query, only one commits.

pub(crate) mod constraints;
pub(crate) mod deletion;
pub(crate) mod dumps;
pub(crate) mod followers;
pub(crate) mod pruning;
pub(crate) mod reloading;
pub(crate) mod swaps;
pub mod ttl;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catalog::uses::read_through;
use futures::future::BoxFuture;
use meta::{Command, ExpiryCommand, View, ViewChange};
use model::{TableSchema, TimeRange, sqlstate};
use runtime::access::Need;
use session::state::hidden_rows::hidden_times;
use session::state::notice::Notice;
use session::write::aggregates::{Aggregate, aggregates_of, frozen_windows, in_zone_of, unsealed};
use session::write::ordinary::change;
use session::write::watched_times::watch;
use session::{Session, planning};
use sql::fragment::Fragment;
use sql::statement::ordinary::Ddl;
use sql::statement::{Definition, Statement};
use stored_views::sealed::{CREATE_TABLE, Edit, Expiring};
use values::error::{Error, Result};

use crate::ddl::ordinary::apply_ddl_needing;

/// How often the times of one drop are halved. The next run goes on from there.
const HALVINGS_MAX: usize = 64;
/// How long a seal waits for a dump. It may hold writers back meanwhile.
const DUMP_WAIT_MAX: Duration = Duration::from_secs(2);

/// When sealed rows leave their table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Removal {
    InCommit,
    WithBucket,
}

/// Times that are too many for one transaction, the earliest last.
#[derive(Default)]
pub(crate) struct Slices {
    open: Vec<TimeRange>,
    halvings_count: usize,
}

impl Slices {
    pub(crate) fn pop(&mut self) -> Option<TimeRange> {
        self.open.pop()
    }

    /// Adds the halves of some times that have failed, or returns the error if that cannot help.
    pub(crate) fn halve(&mut self, TimeRange { min, max }: TimeRange, error: Error) -> Result<()> {
        self.halvings_count += 1;
        if !is_too_large(&error) || min >= max || self.halvings_count > HALVINGS_MAX {
            return Err(error);
        }
        let middle = min.midpoint(max).min(max - 1);
        self.open.extend([TimeRange { min: middle + 1, max }, TimeRange { min, max: middle }]);
        Ok(())
    }
}

pub(crate) fn is_too_large(error: &Error) -> bool {
    [sqlstate::PROGRAM_LIMIT_EXCEEDED, sqlstate::OUT_OF_MEMORY].contains(&error.sqlstate)
}

/// Seals the rows that the source of a view has within some times. The caller watches these times.
pub(crate) fn seal<'a>(
    session: &'a Arc<Session>,
    view: &'a View,
    times: TimeRange,
    removal: Removal,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        dumps::exclude_dumps(session, view, Some(DUMP_WAIT_MAX)).await?;
        let _zone = in_zone_of(session, view);
        let work = async {
            // The analysis decides whose privileges its functions have, so it is part of the work.
            let aggregate = Aggregate::sealing(session, view, None).await?;
            let (frozen, now) =
                (frozen_windows(session, view).await?, aggregate.now(session).await?);
            let keeps_rows = removal == Removal::WithBucket;
            let edit = aggregate.sealed.seal(Expiring { times, keeps_rows, frozen, now }).await?;
            report_late_rows(session, view, &edit);
            write_ahead(session, &aggregate, edit).await
        };
        session.computing_view(view, Box::pin(work)).await.map_err(|error| unsealed(view, error))
    })
}

/// Removes the sealed windows of a view within a range, after the views on top of it have sealed
/// them. Returns those windows.
pub(crate) async fn drop_windows(
    session: &Arc<Session>,
    view: &View,
    mut range: TimeRange,
) -> Result<BTreeSet<i64>> {
    let above = aggregates_of(session, view.id).await?;
    if session.catalog().sealed_of(view).is_none() {
        return Ok(BTreeSet::new());
    }
    for upper in &above {
        if !upper.sealed.can_merge() {
            range.max =
                upper.ended_by(session, range.max.saturating_add(1)).await?.saturating_sub(1);
        }
    }
    session.computing_view(view, Box::pin(remove_windows(session, view, range, &above))).await
}

/// It may compute the view below, so it runs within [`Session::computing_view`].
async fn remove_windows(
    session: &Arc<Session>,
    view: &View,
    range: TimeRange,
    above: &[Aggregate],
) -> Result<BTreeSet<i64>> {
    let Some(own) = Aggregate::open(session, view).await? else { return Ok(BTreeSet::new()) };
    let mut windows = own.sealed.windows(range).await?;
    let Some((&min, &max)) = windows.first().zip(windows.last()) else { return Ok(windows) };
    watch(session, &own.table()?, own.sealed.table_times(TimeRange { min, max })).await?;
    let ranges = own.sealed.removable(&windows).await?;
    let uppers: Vec<_> = above.iter().map(|one| &one.sealed).collect();
    let edit = own.sealed.remove(&ranges, &uppers).await?;
    for range in &ranges {
        for upper in above {
            seal(session, &upper.view, *range, Removal::InCommit).await?;
        }
    }
    write(session, &own, edit).await?;
    windows.retain(|window| ranges.iter().any(|range| range.contains(*window)));
    Ok(windows)
}

fn report_late_rows(session: &Session, view: &View, edit: &Edit) {
    let Edit { skipped_count, rejected_count, .. } = *edit;
    if skipped_count + rejected_count > 0 {
        let message = format!(
            "late rows expire that materialized view \"{}\" has left out: {skipped_count} skipped as duplicates, {rejected_count} kept in \"{}\"",
            view.name,
            view.sealed_name()
        );
        tracing::warn!("{message}");
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
}

/// Applies an edit, and tells writers through the ledger which times it seals ahead.
async fn write_ahead(session: &Arc<Session>, aggregate: &Aggregate, edit: Edit) -> Result<()> {
    if let (None, Some(last)) = (&aggregate.sealed.rows().lower, edit.last_time_ahead()) {
        let (catalog, table) = (session.catalog(), aggregate.table()?);
        let hidden = hidden_times(&catalog, &table, session.database().old_by_ns());
        let mut joined = read_through(&catalog, aggregate.view.id);
        // Hidden rows have expired for the writers of joined tables.
        joined.retain(|id| {
            hidden.is_none_or(|times| times.max < last)
                && catalog.table_by_id(*id).is_some_and(|one| one.ordinary().is_some())
        });
        let note = |id| Command::Expiry(ExpiryCommand::SealAhead(id, last));
        session.submit_all(joined.into_iter().chain([table.id]).map(note).collect()).await?;
    }
    write(session, aggregate, edit).await
}

/// Applies an edit, and creates the table with the first one.
fn write<'a>(
    session: &'a Arc<Session>,
    aggregate: &'a Aggregate,
    edit: Edit,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        if edit.is_empty() {
            return Ok(());
        }
        let (view, is_sealed) = (&aggregate.view, aggregate.sealed.rows().sealed.is_some());
        let database = session
            .catalog()
            .database_by_id(view.database)
            .map(|one| one.name.clone())
            .unwrap_or_default();
        let name = Fragment::dotted([&database, &view.sealed_name()]);
        session
            .submit_all(vec![
                view.altered(ViewChange::Expect { definition: view.definition.clone(), is_sealed }),
            ])
            .await?;
        if !is_sealed {
            create_table(session, &name).await?;
            Box::pin(adopt_zone(session, aggregate)).await?;
        }
        let table = session
            .catalog()
            .sealed_of(view)
            .filter(|table| is_inert(&session.catalog(), table))
            .map(|table| table.id);
        let table = table.ok_or_else(|| {
            let message = format!("table {name} has a trigger, a check or another expression, or a foreign key refers to it");
            Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint("drop that")
        })?;
        session
            .submit_all(vec![Command::Expiry(ExpiryCommand::CountEdit(
                table,
                aggregate.edits_count,
            ))])
            .await?;
        // The caller may change the windows, and the table runs no code of users.
        let open = session.open_table(table);
        let delete = name.clause("DELETE FROM {0} WHERE id BETWEEN $1 AND $2").statement()?;
        for ids in &edit.removed {
            change(session, &delete, &[(*ids.start()).into(), (*ids.end()).into()], None).await?;
        }
        let insert =
            name.clause("INSERT INTO {0} VALUES ($1, $2, $3, $4, $5, $6, $7, $8)").statement()?;
        for row in edit.into_rows(session.database().now_ns()) {
            change(session, &insert, &row, None).await?;
        }
        drop(open);
        if !is_sealed {
            // No row may go for states that the view cannot read.
            let all = Fragment::dotted([&database, &view.name])
                .clause("SELECT * FROM {0}")
                .statement()?;
            planning::physical_plan(session, &all, Vec::new()).await?;
        }
        Ok(())
    })
}

/// Creates the table. It is a part of its view, and needs no CREATE on the schema.
async fn create_table(session: &Arc<Session>, name: &Fragment) -> Result<()> {
    if let Statement::Definition(definition) = name.clause(CREATE_TABLE).statement()?
        && let Definition::CreateTable(create) = *definition
    {
        apply_ddl_needing(session, &Ddl::CreateTable(create.table), |_| Need::See).await?;
    }
    Ok(())
}

/// Gives a view of an earlier version the session's zone, in which 0.3.0 stored its windows too.
async fn adopt_zone(session: &Session, aggregate: &Aggregate) -> Result<()> {
    let view = &aggregate.view;
    let Some(mut materialized) = view.materialized.clone().filter(|own| own.zone.is_none()) else {
        return Ok(());
    };
    let zone = session.zone().name().to_owned();
    if aggregate.follows_zone(session).await? {
        let message = format!(
            "materialized view \"{}\" keeps its expired windows in the time zone {zone} from now on",
            view.name
        );
        tracing::info!("{message}");
        session.notice(Notice::plain(message));
    }
    materialized.zone = Some(zone);
    session
        .submit_all(vec![Command::Materialize {
            database: view.database,
            name: view.name.clone(),
            materialized,
        }])
        .await
}

/// Returns whether a write to a table runs no code of its users, which would get the privileges
/// of whoever drops chunks.
fn is_inert(catalog: &meta::Catalog, table: &TableSchema) -> bool {
    catalog.referring_tables(table).next().is_none()
        && table
            .ordinary()
            .is_some_and(|own| own.triggers.is_empty() && own.expressions().next().is_none())
}
