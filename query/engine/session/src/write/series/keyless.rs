//! UPDATE and DELETE where rows have no key.
//!
//! No command can name such a row. So all rows of the times concerned are read, and commands delete
//! these times and write what is left of them: the rows that stay, then those that were updated. All rows of one time
//! go with one command.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::{PUT_BACK, UncommittedChange, add_stamp};
use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::compute::{concat, filter_record_batch};
use datafusion::arrow::record_batch::RecordBatch;
use execution::table::context::StoredRows;
use meta::Stamp;
use model::points::{PointsColumn, SeriesDictionary};
use model::{Points, TableId, ValueType};
use values::error::{Error, Result};
use writer::series::{EqualRows, Gathered};

use super::keys::{Moment, for_each_found};
use super::points_of;
use crate::state::Session;
use crate::state::hidden_rows::ReadingExpired;
use crate::state::transaction::checks::Matched;
use crate::state::transaction::held::{deletes, writes};
use crate::write::change::{keys, published};
use crate::write::expired::are_late;
use crate::write::points::Target;

/// A command ends with the time at which it has so many bytes of values.
const COMMAND_BYTES: usize = 4 << 20;
/// The rows of one time have so many bytes of values at most: the log takes no larger command.
const TIME_BYTES_MAX: usize = 48 << 20;

/// Returns the changes that put the `updated` rows into the place of the `old` ones, at their times.
pub(super) async fn replace(
    session: &Arc<Session>,
    target: &Target,
    old: &RecordBatch,
    updated: Vec<Points>,
) -> Result<(Vec<UncommittedChange>, Matched)> {
    let (mut staying, changed) = (staying(session, target, old).await?, old);
    let mut old = points_of(target, old, &|_| true)?;
    let mut times: Vec<i64> = old.iter().flat_map(|rows| &rows.times).copied().collect();
    times.sort_unstable();
    old.extend_from_slice(&staying);
    let places = old.iter().flat_map(keys).map(|(series, time)| (time, series.into())).collect();
    let stamp = target.database.expired.stamp(target.table.id);
    let stamp = stamp.filter(|stamp| times.first().is_some_and(|first| *first < stamp.before_ns));
    let mut unseen = match stamp {
        Some(_) => Box::pin(unseen(session, target, changed, &places)).await?,
        None => Vec::new(),
    };
    let sees_dropped = session.settings.lock().stored_rows == StoredRows::Dropped;
    if sees_dropped {
        old.extend_from_slice(&unseen);
    }
    let is_published = published::is_published(session, &target.table);
    let is_late = old.iter().any(|rows| are_late(&target.database, rows));
    let old_rows = (is_published || is_late).then(|| together(target, old)).transpose()?;
    // What stays comes first, as if updated rows were inserted anew.
    staying.extend(updated);
    if let Some(Stamp { number, .. }) = stamp {
        let (own, other) = if sees_dropped { (None, number) } else { (Some(number), PUT_BACK) };
        staying.iter_mut().for_each(|rows| add_stamp(rows, own));
        unseen.iter_mut().for_each(|rows| add_stamp(rows, Some(other)));
        staying.splice(..0, unseen);
    }
    let mut changes = Vec::new();
    for (old, left) in commands(target, &places, staying)? {
        let old = match &old_rows {
            Some(all) => with_fields(&old, all),
            None => vec![old],
        };
        changes.extend(deletes(target.database.id, old));
        changes.extend(writes(target.database.id, vec![left]));
    }
    Ok((changes, Matched::Times(times)))
}

/// Reads the other rows of the times of some rows.
async fn staying(
    session: &Arc<Session>,
    target: &Target,
    old: &RecordBatch,
) -> Result<Vec<Points>> {
    let (mut equal, mut size, mut staying) =
        (EqualRows::new(old)?, Gathered::default(), Vec::new());
    let mut take = |found: RecordBatch| {
        let stays = equal.pair(&found)?.iter().map(|partner| Some(partner.is_none())).collect();
        let found = filter_record_batch(&found, &stays)?;
        size.add(&found, "a change, with all rows of its times,")?;
        points_of(target, &found, &|_| true).map(|points| staying.extend(points))
    };
    let time = old.schema_ref().index_of(target.table.time_name())?;
    for_each_found(session, target, &[time], old, Moment::Newest, &mut take).await?;
    Ok(staying)
}

/// Reads the rows in hidden chunks that the statement does not see, but that a delete of these
/// places would take: the dropped ones, or else the late ones.
async fn unseen(
    session: &Arc<Session>,
    target: &Target,
    old: &RecordBatch,
    places: &BTreeSet<(i64, Box<[u8]>)>,
) -> Result<Vec<Points>> {
    let seen = session.settings.lock().stored_rows;
    let other = match seen {
        StoredRows::Visible | StoredRows::Undropped => StoredRows::Dropped,
        StoredRows::Dropped => StoredRows::Undropped,
        StoredRows::All => return Ok(Vec::new()),
    };
    let _other = ReadingExpired::only(session, other);
    let (mut size, mut unseen) = (Gathered::default(), Vec::new());
    let mut take = |found: RecordBatch| {
        size.add(&found, "a change, with all rows of its times,")?;
        for points in points_of(target, &found, &|_| true)? {
            let rows = (0..).zip(keys(&points));
            let rows =
                rows.filter(|(_, (series, time))| places.contains(&(*time, (*series).into())));
            unseen.push(points.select(&rows.map(|(row, _)| row).collect::<Vec<u32>>()));
        }
        Ok::<_, Error>(())
    };
    let time = old.schema_ref().index_of(target.table.time_name())?;
    for_each_found(session, target, &[time], old, Moment::Newest, &mut take).await?;
    Ok(unseen)
}

/// Returns what is deleted and what is written by each command: the rows of some times, none of which another has.
fn commands(
    target: &Target,
    places: &BTreeSet<(i64, Box<[u8]>)>,
    written: Vec<Points>,
) -> Result<Vec<(Points, Points)>> {
    let written = together(target, written)?;
    let mut rows: Vec<u32> = (0..written.rows() as u32).collect();
    rows.sort_by_key(|row| written.times[*row as usize]);
    let mut rest = rows.as_slice();
    let mut commands = Vec::new();
    let (mut old, mut new, mut bytes) = (Vec::new(), Vec::new(), 0);
    let mut named_keys = places.iter().peekable();
    while let Some((time, _)) = named_keys.peek().copied() {
        let of_time = rest.partition_point(|row| written.times[*row as usize] <= *time);
        let (of_time, after) = rest.split_at(of_time);
        rest = after;
        let more = size_of::<i64>() + bytes_of(&written, of_time);
        if more > TIME_BYTES_MAX {
            let table = &target.table.name;
            let message = format!("\"{table}\" has too many rows of one time to change some");
            let hint = "a table with a PRIMARY KEY has no such limit";
            return Err(Error::new("54000", message).hint(hint));
        }
        if bytes + more > COMMAND_BYTES && !old.is_empty() {
            commands.push((named(written.table, &std::mem::take(&mut old)), written.select(&new)));
            new.clear();
            bytes = 0;
        }
        bytes += more;
        old.extend(std::iter::from_fn(|| named_keys.next_if(|(of, _)| of == time)));
        new.extend_from_slice(of_time);
    }
    if !old.is_empty() {
        commands.push((named(written.table, &old), written.select(&new)));
    }
    Ok(commands)
}

/// Returns each row that a delete names, with its fields. Storage ignores them; subscribers find the row by them.
fn with_fields(named: &Points, all: &Points) -> Vec<Points> {
    let times = named.time_range();
    let rows: Vec<u32> =
        (0..all.rows() as u32).filter(|row| times.contains(all.times[*row as usize])).collect();
    all.select(&rows).split(rows.len().div_ceil(bytes_of(all, &rows) / COMMAND_BYTES + 1))
}

/// Returns about how many bytes some rows take in a command.
fn bytes_of(points: &Points, rows: &[u32]) -> usize {
    let texts = points.fields.iter().filter(|field| field.value_type == ValueType::Str);
    let texts = texts.map(|field| field.values.as_string::<i32>());
    let text = texts.map(|texts| {
        rows.iter()
            .map(|row| texts.value_length(*row as usize).unsigned_abs() as usize)
            .sum::<usize>()
    });
    let fixed = size_of::<i64>() * (points.fields.len() + 2);
    rows.len() * fixed + text.sum::<usize>()
}

/// Names all rows of some times and series.
fn named(table: TableId, keys: &[&(i64, Box<[u8]>)]) -> Points {
    let mut series = SeriesDictionary::default();
    let row_series = keys.iter().map(|(_, key)| series.number(key)).collect();
    let times = keys.iter().map(|(time, _)| *time).collect();
    Points {
        table,
        keyless: true,
        series: series.into_keys(),
        row_series,
        times,
        fields: Vec::new(),
    }
}

/// Puts batches of one target together.
fn together(target: &Target, batches: Vec<Points>) -> Result<Points> {
    let mut series = SeriesDictionary::default();
    let rows = batches.iter().flat_map(keys);
    let (row_series, times) = rows.map(|(key, time)| (series.number(key), time)).unzip();
    let count = batches.first().map_or(0, |batch| batch.fields.len());
    let fields = (0..count).map(|at| {
        let values: Vec<&dyn Array> =
            batches.iter().map(|batch| batch.fields[at].values.as_ref()).collect();
        Ok(PointsColumn { values: concat(&values)?, ..batches[0].fields[at].clone() })
    });
    Ok(Points {
        table: target.table.id,
        keyless: true,
        series: series.into_keys(),
        row_series,
        fields: fields.collect::<Result<_>>()?,
        times,
    })
}
