//! The rows' side of a change of a hypertable's definition: they are checked, filled in, or copied.
//!
//! Invariant: no row is lost. The statement's COMMIT fails if others have changed the rows that it has read;
//! `session::write::rewrite` keeps that from happening. A write to a replaced table fails (`cluster::table_swap`).

use std::sync::Arc;

use cluster::Fill;
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use meta::{Command, Formats};
use model::hypertable::{Hypertable, INTEGER_NOW};
use model::ordinary::{ColumnDefault, OrdinaryColumn, Relation};
use model::{ColumnId, TableSchema};
use ordinary_tables::write::hypertable::{keys_query, violations_of};
use runtime::access::{Need, Object};
use session::Session;
use session::state::notice::Notice;
use session::state::transaction::checks::ReadingLeaders;
use session::timescale::aggregates::aggregates_of;
use session::timescale::chunks::schedule_retention;
use session::write::change;
use session::write::fill::{self, fill_of};
use session::write::ordinary::check_foreign_key;
use session::write::rewrite::Rewrite;
use sql::fragment::Fragment;
use table_definitions::define::{RowsChange, Step, define_as, keeps_fields};
use values::error::{Error, Result};

use super::replacement::{self, name_of, outlives_rows};
use super::undecided::{checked_rows, count_checked, refuse_nanoseconds};
use crate::nodes::require_formats;
use crate::{expiry, materialized};

/// The most rows that are updated with the default of a new column.
const UPDATED_ROWS_MAX: u32 = 500_000;

/// Applies a step that creates, changes or drops a hypertable.
pub(super) async fn apply(session: &Arc<Session>, step: Step) -> Result<()> {
    let Step { old, new, rows, commands } = step;
    let Some(mut new) = new else { return session.submit_all(commands).await };
    require_formats(session, Formats::HYPERTABLES, "a hypertable").await?;
    if new.has_integer_time() {
        check_integer_time(session, old.as_deref(), &new).await?;
    }
    let age = |table: &TableSchema| table.hypertable()?.drop_after.clone();
    if age(&new).is_some() && age(&new) != old.as_deref().and_then(age) {
        aggregates_of(session, &new)?;
        schedule_retention(session, new.database, None).await?;
        expiry::tell_of_downsampling(session, &new);
    }
    let Some(old) = old else {
        tell_layout(session, &new);
        return session.submit_all(commands).await;
    };
    if age(&new) != age(&old) {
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
    if !(using.is_empty() && keeps_values(&old, &new)) {
        return replace(session, &old, &new, &using).await;
    }
    // A step adds one column at most.
    let added = new.columns.get(old.columns.len()).filter(|column| column.default.is_some());
    let fill = match added {
        Some(added) => fill_of(session, &new, added).await,
        None => None,
    };
    if added.is_some() && fill.is_none() && updates_many(session, &old).await? {
        return replace(session, &old, &new, &using).await;
    }
    let layout = |table: &TableSchema| table.hypertable().map(|table| table.layout.clone());
    if layout(&old) != layout(&new) {
        let kept = new.hypertable().zip(layout(&old)).filter(|(new, old)| new.allows(old));
        let Some((hypertable, layout)) = kept.filter(|_| outlives_rows(session, &old)) else {
            return replace(session, &old, &new, &using).await;
        };
        session.notice(Notice::plain(format!(
            "the series of \"{}\" stay as they are, because a copy would lose its windows",
            old.name
        )));
        new.define(Relation::Hypertable(Hypertable { layout, ..hypertable.clone() }));
    }
    alter_in_place(session, &old, &new, fill, commands).await
}

/// Returns whether the stored values of a hypertable are those of its new definition too.
fn keeps_values(old: &TableSchema, new: &TableSchema) -> bool {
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
    if outlives_rows(session, old) {
        return Ok(false);
    }
    let parts = [&name_of(session, old)?, &Fragment::integer(UPDATED_ROWS_MAX)];
    let beyond = Fragment::fill("SELECT 1 FROM {0} LIMIT 1 OFFSET {1}", &parts).statement()?;
    let rows: Vec<_> = session::planning::query(session, &beyond, &[]).await?.try_collect().await?;
    Ok(rows.iter().any(|batch| batch.num_rows() > 0))
}

/// Changes the catalog, gives new columns their defaults, and checks new constraints.
async fn alter_in_place(
    session: &Arc<Session>,
    old: &TableSchema,
    new: &TableSchema,
    mut fill: Option<Fill>,
    mut commands: Vec<Command>,
) -> Result<()> {
    define_as(&mut commands, new);
    let is_dropped =
        |column: &&model::Column| new.columns.iter().all(|other| other.id != column.id);
    let losses = old.columns.iter().filter(is_dropped);
    let losses =
        losses.filter_map(|column| materialized::loss_of_column(session, old, &column.name));
    losses.collect::<Vec<_>>().into_iter().for_each(|warning| session.notice(warning));
    session.submit_all(commands).await?;
    let (name, before) = (name_of(session, new)?, old.definition().cloned().unwrap_or_default());
    let definition = new.definition().ok_or_else(|| Error::internal("a hypertable is defined"))?;
    let mut filled = Vec::new();
    for column in definition.columns.iter().filter(|column| before.position(column.id).is_none()) {
        if let Some(fill) = fill.take()
            && fill::hold(session, new, fill)?
        {
            filled.push(column.id);
        } else if let Some(ColumnDefault::Expression(_)) = column.default {
            let parts = [&name, &Fragment::name(&column.name)];
            let update = Fragment::fill("UPDATE {0} SET {1} = DEFAULT WHERE {1} IS NULL", &parts);
            change::backfill(session, &update.statement()?).await?;
        }
    }
    // As for the writers, whose checks must not depend on who they are.
    let _imposed = session.impose(model::Dialect::Cnosdb);
    for violation in violations_of(&name, (old, new), &filled)? {
        let _imposed = session.impose(violation.dialect);
        if count_checked(session, new, &violation.query).await? > 0 {
            return Err(violation.error);
        }
    }
    for key in definition.foreign_keys.iter().filter(|key| definition.validates(&before, key.id)) {
        let _leaders = ReadingLeaders::begin(session);
        let keys = checked_rows(session, new, &keys_query(&name, new, key)?).await?;
        check_foreign_key(session, new, key, keys).await?;
    }
    Ok(())
}

/// Replaces a table of either kind by a hypertable with its rows.
async fn replace(
    session: &Arc<Session>,
    old: &TableSchema,
    new: &TableSchema,
    using: &[(ColumnId, ast::Expr)],
) -> Result<()> {
    session.check(Need::Define(Object::database(old.database)))?;
    if old.definition().is_none() {
        refuse_nanoseconds(session, old, &name_of(session, old)?, "a hypertable").await?;
    }
    Box::pin(replacement::replace(session, Rewrite { old, new, using })).await?;
    tell_layout(session, new);
    Ok(())
}

async fn check_integer_time(
    session: &Session,
    old: Option<&TableSchema>,
    new: &TableSchema,
) -> Result<()> {
    let function = |table: &TableSchema| table.hypertable()?.options.get(INTEGER_NOW).cloned();
    // The schedule of retention calls it with the privileges of its own user.
    if function(new) != old.and_then(function) {
        session.check(Need::Govern)?;
    }
    require_formats(session, Formats::INTEGER_TIMES, "an integer as the time").await
}

/// Tells which columns name the series of a hypertable.
fn tell_layout(session: &Session, table: &TableSchema) {
    let tags: Vec<&str> = table.tags().map(|tag| tag.name.as_str()).collect();
    if !tags.is_empty() {
        let message = format!(
            "hypertable \"{}\" has a series for each value of ({})",
            table.name,
            tags.join(", ")
        );
        session.notice(Notice::plain(message));
    }
}
