//! UPDATE and DELETE where rows have no key.
//!
//! No command can name such a row. So all rows of the times concerned are read, and commands delete
//! these times and write what is left of them: the rows that stay, then those that were updated. All rows of one time
//! go with one command.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use cluster::UncommittedChange;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, TimestampNanosecondArray};
use datafusion::arrow::compute::{concat, filter, interleave_record_batch};
use datafusion::arrow::row::Row;
use execution::coalesce::coalesce_batches;
use futures::StreamExt;
use model::points::{PointsColumn, SeriesDictionary, array_bytes};
use model::{ColumnKind, Points, TableId, TimeRange, ValueType};
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::transaction::held::{deletes, writes};
use crate::write::change::changed::Changed;
use crate::write::change::whole::Matches;
use crate::write::change::{converted, keys, too_many};
use crate::write::insert::{SELECTED_BYTES_MAX, SELECTED_ROWS_MAX};
use crate::write::points::Target;

/// A command ends with the time at which it has so many bytes of values.
const COMMAND_BYTES: usize = 4 << 20;
/// The rows of one time have so many bytes of values at most: the log takes no larger command.
const TIME_BYTES_MAX: usize = 48 << 20;

/// Reads the other rows of the times of those that match.
///
/// A join gives a row once for each partner, and cannot tell equal rows apart. Here each stored row keeps one match.
pub(super) async fn staying(
    session: &Arc<Session>,
    changed: &Changed<'_>,
    matches: &mut Matches,
) -> Result<Vec<Points>> {
    let (target, converter) = (&matches.identity, matches.converter()?);
    // For the values of a row, the batch and the number of each match.
    let mut wanted = HashMap::<Box<[u8]>, Vec<(usize, usize)>>::new();
    let (mut times, is_joined) = (BTreeSet::<i64>::new(), !changed.others.is_empty());
    for (number, batch) in matches.batches.iter().enumerate() {
        let arrays = matches.identities(batch)?;
        times.extend(times_of(target, &arrays)?.values());
        for (at, row) in converter.convert_columns(&arrays)?.iter().enumerate() {
            wanted
                .entry(row.data().into())
                .or_insert_with(|| Vec::with_capacity(1))
                .push((number, at));
        }
    }
    let (Some(&min), Some(&max)) = (times.first(), times.last()) else { return Ok(Vec::new()) };
    let (query, ends) = changed.all_within(&changed.columns(), TimeRange { min, max });
    let mut stream = coalesce_batches(planning::query(session, &query, &ends).await?);
    let (mut staying, mut found, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0, 0);
    while let Some(batch) = stream.next().await {
        let arrays = converted(target, batch?.columns())?;
        let are_concerned =
            BooleanArray::from_unary(times_of(target, &arrays)?, |time| times.contains(&time));
        let of_times = filtered(&arrays, &are_concerned)?;
        let stays = |row: Row<'_>| {
            let place = wanted.get_mut(row.data()).and_then(Vec::pop);
            found.extend(place.filter(|_| is_joined));
            Some(place.is_none())
        };
        let arrays = filtered(
            &of_times,
            &converter.convert_columns(&of_times)?.iter().map(stays).collect(),
        )?;
        rows += arrays[0].len();
        bytes += arrays.iter().map(array_bytes).sum::<usize>();
        if rows > SELECTED_ROWS_MAX || bytes > SELECTED_BYTES_MAX {
            return Err(too_many("a change, with all rows of its times,"));
        }
        staying.extend(target.points(&arrays, i64::MIN)?);
    }
    if is_joined {
        let all = interleave_record_batch(&Vec::from_iter(&matches.batches), &found)?;
        matches.batches = vec![all];
    }
    Ok(staying)
}

/// Returns the changes that leave only the `staying` and the `updated` rows at the times of the `old` ones.
pub(super) fn replace_times(
    session: &Session,
    changed: &Changed<'_>,
    mut old: Vec<Points>,
    mut staying: Vec<Points>,
    updated: Vec<Points>,
) -> Result<Vec<UncommittedChange>> {
    old.extend_from_slice(&staying);
    let places = old.iter().flat_map(keys).map(|(series, time)| (time, series.into())).collect();
    let is_published = super::published::is_published(session, &changed.table);
    let is_late = old.iter().any(|rows| crate::write::expired::are_late(&changed.database, rows));
    let old_rows = (is_published || is_late).then(|| together(changed, old)).transpose()?;
    // What stays comes first, as if updated rows were inserted anew.
    staying.extend(updated);
    let mut changes = Vec::new();
    for (old, left) in commands(changed, &places, staying)? {
        let old = match &old_rows {
            Some(all) => with_fields(&old, all),
            None => vec![old],
        };
        changes.extend(deletes(changed.database.id, old));
        changes.extend(writes(changed.database.id, vec![left]));
    }
    Ok(changes)
}

fn times_of<'a>(target: &Target, arrays: &'a [ArrayRef]) -> Result<&'a TimestampNanosecondArray> {
    let at = target.columns.iter().position(|column| column.kind == ColumnKind::Time);
    let at = at.ok_or_else(|| Error::internal("a target names its time"))?;
    Ok(arrays[at].as_primitive())
}

fn filtered(arrays: &[ArrayRef], kept: &BooleanArray) -> Result<Vec<ArrayRef>> {
    Ok(arrays.iter().map(|array| filter(array, kept)).collect::<std::result::Result<_, _>>()?)
}

/// Returns what is deleted and what is written by each command: the rows of some times, none of which another has.
fn commands(
    changed: &Changed<'_>,
    places: &BTreeSet<(i64, Box<[u8]>)>,
    written: Vec<Points>,
) -> Result<Vec<(Points, Points)>> {
    let written = together(changed, written)?;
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
            let table = &changed.table.name;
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
fn together(changed: &Changed<'_>, batches: Vec<Points>) -> Result<Points> {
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
        table: changed.table.id,
        keyless: true,
        series: series.into_keys(),
        row_series,
        fields: fields.collect::<Result<_>>()?,
        times,
    })
}
