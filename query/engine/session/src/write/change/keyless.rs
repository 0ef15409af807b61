//! UPDATE and DELETE where rows have no key.
//!
//! No command can name such a row. So all rows of the times concerned are read, and commands delete
//! these times and write what is left of them: the rows that stay, then those that were updated. All rows of one time
//! go with one command.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, TimestampNanosecondArray};
use datafusion::arrow::compute::{concat, filter};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use execution::coalesce::coalesce_batches;
use futures::StreamExt;
use model::points::{PointsColumn, SeriesDictionary, array_bytes};
use model::{ColumnKind, Points, TableId, ValueType};
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::transaction::checks::Matched;
use crate::state::transaction::held::{deletes, writes};
use crate::write::change::changed::{Assignments, Changed};
use crate::write::change::{Computed, converted, keys, too_many};
use crate::write::hypertable::check_updated;
use crate::write::insert::{SELECTED_BYTES_MAX, SELECTED_ROWS_MAX};
use crate::write::points::{Target, time_value};
use crate::write::returned::ChangedRows;

/// A command ends with the time at which it has so many bytes of values.
const COMMAND_BYTES: usize = 4 << 20;
/// The rows of one time have so many bytes of values at most: the log takes no larger command.
const TIME_BYTES_MAX: usize = 48 << 20;

/// The rows that match, told apart by all their values, and how often each is there.
struct Matching {
    converter: RowConverter,
    rows: HashMap<Box<[u8]>, usize>,
    times: BTreeSet<i64>,
    /// The time and the series of all rows that are deleted or written again.
    keys: BTreeSet<(i64, Box<[u8]>)>,
    count: usize,
    bytes: usize,
}

impl Session {
    /// Updates rows, or deletes them where nothing is assigned.
    pub(super) async fn change_keyless(
        self: &Arc<Self>,
        changed: &Changed<'_>,
        assignments: Option<&Assignments>,
        params: &[ScalarValue],
    ) -> Result<Computed> {
        let names = changed.columns();
        let target = changed.target(&names)?;
        let mut matching = Matching::new(&target)?;
        let is_published = super::published::is_published(self, &changed.table);
        let (mut written, mut deleted, mut times) = (Vec::new(), Vec::new(), Vec::new());
        let read = match assignments {
            None => changed.rows(&names),
            // One query for both, so that the rows correspond one to one.
            Some(assignments) => {
                let columns = [names.as_slice(), &names].concat();
                changed.rows_as(&columns, assignments, names.len())
            }
        };
        let mut stream = coalesce_batches(planning::query(self, &read, params).await?);
        while let Some(batch) = stream.next().await {
            let batch = batch?;
            let (new, old) = batch.columns().split_at(batch.num_columns() - names.len());
            let old = converted(&target, old)?;
            matching.add(&target, &old)?;
            times.extend_from_slice(times_of(&target, &old)?.values());
            let old = target.points(&old, i64::MIN)?;
            for (series, time) in old.iter().flat_map(keys) {
                matching.keys.insert((time, series.into()));
            }
            if is_published || (assignments.is_none() && changed.returning.is_some()) {
                deleted.extend(old);
            }
            if !new.is_empty() {
                let new = converted(&target, new)?;
                matching.bytes += new.iter().map(array_bytes).sum::<usize>();
                written.extend(target.new_points(&new, i64::MIN)?);
            }
        }
        check_updated(self, &changed.table, assignments, &written).await?;
        let count = matching.count as u64;
        let changed_rows = if assignments.is_none() { &deleted } else { &written };
        let returned = self.returned_rows(changed, changed_rows, params).await?;
        let staying = self.staying(changed, &target, &mut matching).await?;
        for (series, time) in staying.iter().flat_map(keys) {
            matching.keys.insert((time, series.into()));
        }
        let old_rows = is_published
            .then(|| together(changed, [deleted, staying.clone()].concat()))
            .transpose()?;
        // What stays comes first, as if updated rows were inserted anew.
        written.splice(0..0, staying);
        let mut changes = Vec::new();
        for (old, left) in commands(changed, &matching, written)? {
            let old = match &old_rows {
                Some(all) => with_fields(&old, all),
                None => vec![old],
            };
            changes.extend(deletes(changed.database.id, old));
            changes.extend(writes(changed.database.id, vec![left]));
        }
        times.sort_unstable();
        Ok(Computed {
            changes,
            rows: ChangedRows { count, returned },
            matched: Matched::Times(times),
        })
    }

    /// Reads the rows of the times concerned that do not match.
    async fn staying(
        self: &Arc<Self>,
        changed: &Changed<'_>,
        target: &Target,
        matching: &mut Matching,
    ) -> Result<Vec<Points>> {
        let (Some(first), Some(last)) = (matching.times.first(), matching.times.last()) else {
            return Ok(Vec::new());
        };
        let within = within_parameters(changed.table.time_name());
        let all = Changed { selection: Some(&within), others: &[], ..changed.clone() };
        let ends = [*first, *last].map(|time| time_value(&changed.table, time));
        let mut stream =
            coalesce_batches(planning::query(self, &all.rows(&all.columns()), &ends).await?);
        let (mut staying, mut rows, mut bytes) = (Vec::new(), 0, 0);
        while let Some(batch) = stream.next().await {
            let arrays = converted(target, batch?.columns())?;
            let time = times_of(target, &arrays)?;
            let are_concerned = time.values().iter().map(|time| matching.times.contains(time));
            let are_concerned = BooleanArray::from(are_concerned.collect::<Vec<bool>>());
            let of_times = filtered(&arrays, &are_concerned)?;
            let arrays = filtered(&of_times, &matching.others(&of_times)?)?;
            rows += arrays[0].len();
            bytes += arrays.iter().map(array_bytes).sum::<usize>();
            if rows > SELECTED_ROWS_MAX || bytes > SELECTED_BYTES_MAX {
                return Err(too_many("a change, with all rows of its times,"));
            }
            staying.extend(target.points(&arrays, i64::MIN)?);
        }
        Ok(staying)
    }
}

impl Matching {
    fn new(target: &Target) -> Result<Self> {
        let columns = target.columns.iter().map(|column| column.arrow().data_type().clone());
        let converter = RowConverter::new(columns.map(SortField::new).collect())?;
        let (rows, times) = (HashMap::new(), BTreeSet::new());
        Ok(Self { converter, rows, times, keys: BTreeSet::new(), count: 0, bytes: 0 })
    }

    fn add(&mut self, target: &Target, arrays: &[ArrayRef]) -> Result<()> {
        self.times.extend(times_of(target, arrays)?.values());
        for row in &self.converter.convert_columns(arrays)? {
            self.bytes += row.data().len();
            self.count += 1;
            *self.rows.entry(row.data().into()).or_default() += 1;
        }
        if self.count > SELECTED_ROWS_MAX || self.bytes > SELECTED_BYTES_MAX {
            return Err(too_many("a change"));
        }
        Ok(())
    }

    /// Tells which rows are others. Each that matches is found as often as it was there.
    fn others(&mut self, arrays: &[ArrayRef]) -> Result<BooleanArray> {
        let rows = self.converter.convert_columns(arrays)?;
        let are_others = rows.iter().map(|row| match self.rows.get_mut(row.data()) {
            Some(count) if *count > 0 => {
                *count -= 1;
                false
            }
            _ => true,
        });
        Ok(BooleanArray::from(are_others.collect::<Vec<bool>>()))
    }
}

fn times_of<'a>(target: &Target, arrays: &'a [ArrayRef]) -> Result<&'a TimestampNanosecondArray> {
    let at = target.columns.iter().position(|column| column.kind == ColumnKind::Time);
    let at = at.ok_or_else(|| Error::internal("a target names its time"))?;
    Ok(arrays[at].as_primitive())
}

fn filtered(arrays: &[ArrayRef], kept: &BooleanArray) -> Result<Vec<ArrayRef>> {
    Ok(arrays.iter().map(|array| filter(array, kept)).collect::<std::result::Result<_, _>>()?)
}

/// Returns `time >= $1 AND time <= $2`.
fn within_parameters(time: &str) -> ast::Expr {
    let compared = |op, name: &str| ast::Expr::BinaryOp {
        left: Box::new(ast::Expr::Identifier(ast::Ident::with_quote('"', time))),
        op,
        right: Box::new(ast::Expr::value(ast::Value::Placeholder(name.to_owned()))),
    };
    ast::Expr::BinaryOp {
        left: Box::new(compared(ast::BinaryOperator::GtEq, "$1")),
        op: ast::BinaryOperator::And,
        right: Box::new(compared(ast::BinaryOperator::LtEq, "$2")),
    }
}

/// Returns what is deleted and what is written by each command: the rows of some times, none of which another has.
fn commands(
    changed: &Changed<'_>,
    matching: &Matching,
    written: Vec<Points>,
) -> Result<Vec<(Points, Points)>> {
    let written = together(changed, written)?;
    let mut rows: Vec<u32> = (0..written.rows() as u32).collect();
    rows.sort_by_key(|row| written.times[*row as usize]);
    let mut rest = rows.as_slice();
    let mut commands = Vec::new();
    let (mut old, mut new, mut bytes) = (Vec::new(), Vec::new(), 0);
    let mut named_keys = matching.keys.iter().peekable();
    for time in &matching.times {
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
