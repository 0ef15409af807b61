//! Decides whether the downsampled windows of a table can pass to the one that replaces it.
//!
//! A window has no rows to compute anew. So it passes only if its series stay the same, and if each
//! of its values is the same number in the new type.

use std::sync::Arc;

use cluster::state_rows::Export;
use cluster::{has_windows, stored_scales};
use datafusion::common::ScalarValue;
use execution::storage_error::storage_error;
use futures::TryStreamExt;
use meta::{Command, ExpiryCommand, States};
use model::ordinary::{ColumnType, OrdinaryColumn};
use model::{TableId, sqlstate};
use session::Session;
use session::planning;
use session::state::notice::Notice;
use session::timescale::drops::downsampled_states;
use session::write::rewrite::Rewrite;
use session::write::state_rows;
use sql::fragment::Fragment;
use table_definitions::define::keeps_fields;
use values::error::{Error, Result};

use super::{committed_table, name_of, outlives_rows};

/// Returns the command that keeps the windows, if any may exist. Refuses a rewrite that would lose some.
pub(super) async fn keep(session: &Arc<Session>, rewrite: Rewrite<'_>) -> Result<Option<Command>> {
    let (old, cluster) = (rewrite.old, session.database().cluster());
    if !old.is_series() || !outlives_rows(session, old) {
        return Ok(None);
    }
    let stored = committed_table(session, old).map_or(old.id, |table| table.id);
    let is_own_set = |states: &States| matches!(states, States::Set(table, _) if *table == stored);
    if downsampled_states(&session.catalog(), old.database).iter().any(is_own_set) {
        let what = format!(
            "copying the rows of \"{}\", which has downsampled windows of a materialized view,",
            old.name
        );
        return Err(
            Error::unsupported(what).hint("create another table, and fill it with INSERT … SELECT")
        );
    }
    if keeps_windows(rewrite) {
        check_digits(session, rewrite).await?;
        return Ok(Some(Command::Expiry(ExpiryCommand::KeepWindows(old.id, stored_scales(old)))));
    }
    if has_windows(cluster, old.database, stored).await.map_err(storage_error)? {
        return Err(cannot_follow(old));
    }
    Ok(None)
}

/// Gives the table that has replaced another in the open transaction the state rows of that one.
pub(super) async fn copy_state_rows(
    session: &Arc<Session>,
    rewrite: Rewrite<'_>,
    mut states: Export,
    id: TableId,
) -> Result<()> {
    let Rewrite { old, new, using } = rewrite;
    // Records name their columns, so they also follow to another kind of table, or to a key.
    let can_follow = new.is_series()
        && old.time_name() == new.time_name()
        && keeps_columns(rewrite).unwrap_or(using.is_empty())
        && old.tags().count() == new.tags().count()
        && new.tags().all(|tag| old.tags().any(|before| before.name == tag.name));
    let table = session.catalog().table_by_id(id).filter(|_| can_follow).cloned();
    while let Some(records) = states.next_records().await.map_err(storage_error)? {
        if table.is_none() && records.iter().all(|record| record.may_return) {
            let message = format!("\"{}\" loses the windows of its dropped chunks", old.name);
            session.notice_once(Notice::warning(sqlstate::WARNING, message));
            continue;
        }
        state_rows::add(session, table.as_ref().ok_or_else(|| cannot_follow(old))?, &records)
            .await?;
    }
    Ok(())
}

fn cannot_follow(old: &model::TableSchema) -> Error {
    let hint = "in a hypertable they follow a field to a wider integer, to a numeric of up to 18 digits or to double precision, if USING changes no value; otherwise add a column";
    Error::unsupported(format!(
        "copying the rows of \"{}\", which has downsampled windows that cannot follow,",
        old.name
    ))
    .hint(hint)
}

/// Refuses a `numeric` that has too few digits for the extremes of a window.
async fn check_digits(session: &Arc<Session>, rewrite: Rewrite<'_>) -> Result<()> {
    let (old, scales) = (rewrite.old, stored_scales(rewrite.new));
    for (field, _) in rewrite.new.fields() {
        let before =
            old.columns.iter().find(|one| one.id == field.id && one.exact_type != field.exact_type);
        let (Some(before), Some(ColumnType::Numeric(Some((digits, _)))), Some(scale)) =
            (before, &field.exact_type, scales.get(&field.id))
        else {
            continue;
        };
        let limit = 10_i64.pow(u32::from(*digits).saturating_sub(*scale));
        let parts = [
            &name_of(session, old)?,
            &Fragment::name(old.time_name()),
            &Fragment::name(&before.name),
        ];
        let beyond = "SELECT 1 FROM {0} GROUP BY time_bucket('1 day', {1}) HAVING max({2}) >= $1 OR min({2}) <= $2";
        let (query, limits) =
            (Fragment::fill(beyond, &parts).statement()?, [limit, -limit].map(ScalarValue::from));
        let days: Vec<_> = planning::query(session, &query, &limits).await?.try_collect().await?;
        if days.iter().any(|batch| batch.num_rows() > 0) {
            let message = format!(
                "a row or a downsampled window of \"{}\" is too large for {}",
                field.name,
                field.sql()
            );
            return Err(Error::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message)
                .hint("give it more digits"));
        }
    }
    Ok(())
}

fn keeps_windows(rewrite: Rewrite<'_>) -> bool {
    let both = rewrite.old.hypertable().zip(rewrite.new.hypertable());
    both.is_some_and(|(old, new)| (old.time, &old.layout) == (new.time, &new.layout))
        && keeps_columns(rewrite) == Some(true)
}

/// Returns whether each value is the same number in its new type; `None` unless both are hypertables.
fn keeps_columns(rewrite: Rewrite<'_>) -> Option<bool> {
    let (old, new) = rewrite.old.hypertable().zip(rewrite.new.hypertable())?;
    let (old_scales, new_scales) = (stored_scales(rewrite.old), stored_scales(rewrite.new));
    let keeps = |column: &OrdinaryColumn| {
        let Some(before) = old.column(column.id) else { return true };
        let (from, to, scale) =
            (&before.column_type, &column.column_type, old_scales.get(&column.id));
        let has_places =
            matches!(to, ColumnType::Numeric(_)) && new_scales.get(&column.id) >= scale;
        let widens = scale.is_some() && (has_places || *to == ColumnType::F64);
        (widens || (keeps_fields(from, to) && !column.rounds(before)))
            && rewrite.using.keeps_value(column.id, &before.name, scale.copied())
    };
    Some(new.definition.columns.iter().all(keeps))
}
