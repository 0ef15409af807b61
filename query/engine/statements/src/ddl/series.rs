//! The rows' side of a change of a series table or a hypertable: they are checked, filled in, or copied.
//!
//! Invariant: no row is lost. The statement's COMMIT fails if others have changed the rows that it has read;
//! `session::write::rewrite` keeps that from happening. A write to a replaced table fails (`cluster::table_swap`).

use std::collections::HashMap;
use std::sync::Arc;

use cluster::Fill;
use futures::TryStreamExt;
use meta::Command;
use model::hypertable::{Hypertable, INTEGER_NOW};
use model::ordinary::{OrdinaryColumn, Relation};
use model::{Column, DatabaseId, TableSchema};
use runtime::access::Need;
use session::Session;
use session::state::hidden_rows::{ReadingExpired, kinds_of_rows};
use session::state::notice::Notice;
use session::state::transaction::checks::ReadingLeaders;
use session::timescale::chunks::schedule_retention;
use session::write::aggregates::aggregates_of;
use session::write::change;
use session::write::constraint_queries::{keys_query, violations_of};
use session::write::defaults::check_default;
use session::write::fill::{self, fill_of};
use session::write::ordinary::check_foreign_key;
use session::write::rewrite::Rewrite;
use sql::fragment::Fragment;
use table_definitions::define::indexed_tag;
use table_definitions::define::{RowsChange, Step, UsingClauses, define_as, keeps_fields};
use values::error::{Error, Result};

use super::checked_rows::{checked_rows, count_checked};
use super::replacement::{self, EXPIRED_ROWS_COUNT, name_of, outlives_rows};
use crate::timescale::has_privileges_of;
use crate::{expiry, materialized};

/// The most rows that are updated with the default of a new column.
const UPDATED_ROWS_MAX: u32 = 500_000;

/// Applies a step that creates, changes or drops a table whose rows are series.
pub(super) async fn apply(session: &Arc<Session>, step: Step) -> Result<()> {
    let Step { old, new, rows, commands, keeps_references: _ } = step;
    let Some(mut new) = new else { return session.submit_all(commands).await };
    check_definition(session, old.as_deref(), &new).await?;
    if let Some(old) = old.as_deref().filter(|_| new.has_integer_time()) {
        check_integer_now(session, old, &new)?;
    }
    if new.drop_after().is_some()
        && new.drop_after() != old.as_deref().and_then(TableSchema::drop_after)
    {
        let source = session.catalog().view_kept_in(&new).map_or(new.id, |view| view.id);
        aggregates_of(session, source).await?;
        schedule_retention(session, new.database).await?;
        expiry::tell_of_downsampling(session, &new);
    }
    let Some(old) = old else {
        tell_layout(session, &new);
        return session.submit_all(commands).await;
    };
    if new.drop_after() != old.drop_after() {
        expiry::reset_policy(session, &old).await?;
    }
    let using = match rows {
        Some(RowsChange::Truncate) => {
            let truncate = name_of(session, &old)?.clause("TRUNCATE {0}").statement()?;
            change::change(session, &truncate, &[]).await?;
            return session.submit_all(commands).await;
        }
        Some(RowsChange::Keep(using)) => using,
        None => Vec::new(),
    };
    let using = UsingClauses::new(&using);
    if !(using.is_empty() && keeps_values(&old, &new)) {
        return replace(session, &old, &new, using).await;
    }
    let added = filled_column(&old, &new);
    let fill = match added {
        Some(added) => fill_of(session, &new, added).await,
        None => None,
    };
    if added.is_some() && fill.is_none() && updates_many(session, &old).await? {
        return replace(session, &old, &new, using).await;
    }
    let layout = |table: &TableSchema| table.hypertable().map(|table| table.layout.clone());
    if layout(&old) != layout(&new) {
        let kept = new.hypertable().zip(layout(&old)).filter(|(new, old)| new.allows(old));
        let Some((hypertable, layout)) = kept.filter(|_| outlives_rows(session, &old)) else {
            return replace(session, &old, &new, using).await;
        };
        session.notice(Notice::plain(format!(
            "the series of \"{}\" stay as they are, because a copy would lose its windows",
            old.name
        )));
        new.define(Relation::Hypertable(Hypertable { layout, ..hypertable.clone() }));
    }
    alter_in_place(session, &old, &new, fill, commands).await
}

/// Returns whether a step may copy the rows of a series table beside its writers.
pub(crate) fn may_copy(step: &Step) -> bool {
    let Some((old, new)) = step.old.as_deref().zip(step.new.as_ref()) else { return false };
    let layouts = [old, new].map(|table| table.hypertable().map(|table| &table.layout));
    old.is_series()
        && new.is_series()
        && !matches!(step.rows, Some(RowsChange::Truncate))
        && (matches!(&step.rows, Some(RowsChange::Keep(using)) if !using.is_empty())
            || !keeps_values(old, new)
            || filled_column(old, new).is_some()
            || layouts[0] != layouts[1])
}

/// Refuses new or changed columns of a series table that have a bad default.
pub(super) async fn check_columns(
    session: &Arc<Session>,
    database: DatabaseId,
    columns: &[Column],
) -> Result<()> {
    let Some(database) = session.catalog().database_by_id(database).cloned() else { return Ok(()) };
    for column in columns {
        check_default(session, &database, column).await?;
    }
    Ok(())
}

async fn check_definition(
    session: &Arc<Session>,
    old: Option<&TableSchema>,
    new: &TableSchema,
) -> Result<()> {
    if new.definition().is_some() {
        return Ok(());
    }
    let before: HashMap<_, _> =
        old.iter().flat_map(|old| &old.columns).map(|one| (one.id, one)).collect();
    let mut changed = new.columns.clone();
    changed.retain(|new| before.get(&new.id).is_none_or(|old| old.name == new.name && *old != new));
    check_columns(session, new.database, &changed).await
}

/// Returns the column that a step adds, if the rows get values for it. It adds one at most.
fn filled_column<'a>(old: &TableSchema, new: &'a TableSchema) -> Option<&'a Column> {
    let at = old.columns.len();
    new.columns.get(at).filter(|added| {
        added.default.is_some()
            || new.definition().is_some_and(|new| new.columns[at].generated().is_some())
    })
}

/// Returns whether the stored values of a table are those of its new definition too.
fn keeps_values(old: &TableSchema, new: &TableSchema) -> bool {
    if new.is_plain_series() {
        return old.keyless == new.keyless;
    }
    let Some((old, new)) = old.hypertable().zip(new.hypertable()) else { return false };
    let keeps = |column: &OrdinaryColumn| {
        let Some(before) = old.column(column.id) else {
            return column.default.as_ref().is_none_or(|default| default.sequence().is_none());
        };
        keeps_fields(&before.column_type, &column.column_type) && !column.rounds(before)
    };
    old.time == new.time && new.definition.columns.iter().all(keeps)
}

/// Returns whether the default of a new column is to update so many rows that a copy, which is kept on disk, serves better.
async fn updates_many(session: &Arc<Session>, old: &TableSchema) -> Result<bool> {
    if old.is_plain_series() || outlives_rows(session, old) {
        return Ok(false);
    }
    let _hidden = with_needed_rows(session, old);
    let parts = [&name_of(session, old)?, &Fragment::integer(UPDATED_ROWS_MAX)];
    let beyond = Fragment::fill("SELECT 1 FROM {0} LIMIT 1 OFFSET {1}", &parts).statement()?;
    let rows: Vec<_> = session::planning::query(session, &beyond, &[]).await?.try_collect().await?;
    Ok(rows.iter().any(|batch| batch.num_rows() > 0))
}

/// Shows the hidden rows that a view needs. They are dumped and copied, so they must fit a new definition.
fn with_needed_rows<'a>(session: &'a Session, table: &TableSchema) -> Option<ReadingExpired<'a>> {
    session.needs_hidden_rows(table).then(|| ReadingExpired::begin(session))
}

/// Changes the catalog, gives new columns their defaults, and checks new constraints.
async fn alter_in_place(
    session: &Arc<Session>,
    old: &TableSchema,
    new: &TableSchema,
    fill: Option<Fill>,
    mut commands: Vec<Command>,
) -> Result<()> {
    define_as(&mut commands, new);
    let dropped = old
        .columns
        .iter()
        .enumerate()
        .find(|(at, old)| new.columns.get(*at).is_none_or(|new| new.id != old.id));
    let loss =
        dropped.and_then(|(_, column)| materialized::loss_of_column(session, old, &column.name));
    let (name, added) = (name_of(session, new)?, filled_column(old, new));
    // A default is checked as it is written. Rows that others add meanwhile get theirs at COMMIT.
    let violations = violations_of(&name, (old, new), added.map(|one| one.id).as_slice())?;
    let hidden = with_needed_rows(session, old);
    let explained = |error: Error| match hidden.is_some() && error.sqlstate.starts_with("23") {
        true => error.hint(EXPIRED_ROWS_COUNT),
        false => error,
    };
    session.submit_all(commands).await?;
    loss.into_iter().for_each(|warning| session.notice(warning));
    if let Some(fill) = fill {
        fill::hold(session, new, fill)?;
    } else if let Some(column) = added {
        let parts = [&name, &Fragment::name(&column.name)];
        let update = Fragment::fill("UPDATE {0} SET {1} = DEFAULT WHERE {1} IS NULL", &parts);
        for kind in kinds_of_rows(session, old) {
            let _kind = ReadingExpired::only(session, kind);
            change::backfill(session, &update.statement()?).await?;
        }
    }
    for violation in violations {
        if count_checked(session, new, &violation.query).await? > 0 {
            return Err(explained(violation.error));
        }
    }
    let Some((before, definition)) = old.definition().zip(new.definition()) else { return Ok(()) };
    for key in definition.foreign_keys.iter().filter(|key| definition.validates(before, key.id)) {
        let _leaders = ReadingLeaders::begin(session);
        let keys = checked_rows(session, new, &keys_query(&name, new, key)?).await?;
        check_foreign_key(session, new, key, keys).await.map_err(explained)?;
    }
    Ok(())
}

/// Replaces a table of any kind by a copy with its rows.
async fn replace(
    session: &Arc<Session>,
    old: &TableSchema,
    new: &TableSchema,
    using: UsingClauses<'_>,
) -> Result<()> {
    session.check(Need::Own(old.database, meta::Securable::Relation(old.id)))?;
    if new.is_plain_series() {
        return Box::pin(replacement::replace(session, Rewrite { old, new, using })).await;
    }
    if old.is_plain_series() {
        refuse_nanoseconds(session, old).await?;
    }
    Box::pin(replacement::replace(session, Rewrite { old, new, using })).await?;
    tell_layout(session, new);
    Ok(())
}

/// Refuses to make a hypertable of a series table whose times it would round.
async fn refuse_nanoseconds(session: &Arc<Session>, table: &TableSchema) -> Result<()> {
    const FINER: &str = "SELECT 1 FROM {0} WHERE time <> date_trunc('microseconds', time) LIMIT 1";
    let finer = name_of(session, table)?.clause(FINER).statement()?;
    if count_checked(session, table, &finer).await? == 0 {
        return Ok(());
    }
    let what = format!("a hypertable for \"{}\", which has nanoseconds,", table.name);
    Err(Error::unsupported(what).hint("keep the series table, with time in its key"))
}

/// A retention policy calls the `integer_now` function as the table's owner. So setting it needs that
/// role's privileges, and not only the rights over the table that ALL gives.
fn check_integer_now(session: &Session, old: &TableSchema, new: &TableSchema) -> Result<()> {
    let function = |table: &TableSchema| table.hypertable()?.options.get(INTEGER_NOW).cloned();
    let owner = session.catalog().acl(meta::Securable::Relation(old.id)).owner;
    if function(new) == function(old) || has_privileges_of(session, owner) {
        return Ok(());
    }
    session.check(Need::Govern)
}

/// Tells which columns name the series of a hypertable.
fn tell_layout(session: &Session, table: &TableSchema) {
    let tags: Vec<&str> = table.tags().map(|tag| tag.name.as_str()).collect();
    if !tags.is_empty() && table.hypertable().and_then(indexed_tag).is_none() {
        let message = format!(
            "hypertable \"{}\" has a series for each value of ({})",
            table.name,
            tags.join(", ")
        );
        session.notice(Notice::plain(message));
    }
}
