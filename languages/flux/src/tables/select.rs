//! The functions that order rows, take some of them, or list what a table holds.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use crate::arguments::{Arguments, Builtin, builtin};
use crate::column::{Column, Kind};
use crate::context::Context;
use crate::error::{Result, invalid};
use crate::plan::Step;
use crate::time::civil;
use crate::value::{Text, Value};

/// This many items are sorted without looking whether the script has to stop.
const SORTED_AT_ONCE: usize = 1 << 16;
const RANKING: &str = "<-tables n column groupColumns";

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("sort", "<-tables columns desc", |call| sort(call, usize::MAX)),
    builtin("top", "<-tables n columns", |call| sort(call, call.get("n")?)),
    builtin("bottom", "<-tables n columns", |call| sort(call, call.get("n")?)),
    builtin("highestMax", RANKING, |call| rank(call, "max", "top")),
    builtin("highestAverage", RANKING, |call| rank(call, "mean", "top")),
    builtin("highestCurrent", RANKING, |call| rank(call, "last", "top")),
    builtin("lowestMin", RANKING, |call| rank(call, "min", "bottom")),
    builtin("lowestAverage", RANKING, |call| rank(call, "mean", "bottom")),
    builtin("lowestCurrent", RANKING, |call| rank(call, "last", "bottom")),
    builtin("limit", "<-tables n offset", limit),
    builtin("tail", "<-tables n offset", tail),
    builtin("sample", "<-tables n pos column", sample),
    builtin("hourSelection", "<-tables start stop location timeColumn", hours),
    builtin("unique", "<-tables column", unique),
    builtin("distinct", "<-tables column", distinct),
    builtin("keys", "<-tables column", names),
    builtin("columns", "<-tables column", names),
    builtin("keyValues", "<-tables keyColumns", key_values),
];

/// Sorts stably, in halves, so that the script can be stopped meanwhile.
pub(super) fn sort_with<T>(
    ctx: &Context,
    items: &mut [T],
    order: &dyn Fn(&T, &T) -> Ordering,
) -> Result<()> {
    if items.len() > SORTED_AT_ONCE {
        items
            .chunks_mut(items.len().div_ceil(2))
            .try_for_each(|half| sort_with(ctx, half, order))?;
    }
    items.sort_by(order);
    ctx.meter.work(items.len())
}

/// Nulls come first in both directions.
fn sort(call: &Arguments<'_>, count: usize) -> Result<Value> {
    let (names, descends) = (call.columns()?, call.or("desc", call.builtin.name == "top")?);
    call.each(Step::Other, move |ctx, table| {
        let columns: Vec<_> = names.iter().filter_map(|name| table.find(name)).collect();
        let order = |a: Value, b: Value| {
            if descends && !a.is_null() && !b.is_null() { b.cmp(&a) } else { a.cmp(&b) }
        };
        let mut rows: Vec<_> = (0..table.rows).collect();
        sort_with(ctx, &mut rows, &|a, b| {
            columns
                .iter()
                .map(|column| order(column.get(*a), column.get(*b)))
                .find(|order| order.is_ne())
                .unwrap_or(Ordering::Equal)
        })?;
        rows.truncate(count);
        Ok(table.take(&rows))
    })
}

fn rank(call: &Arguments<'_>, aggregate: &str, end: &str) -> Result<Value> {
    let column = Value::String(call.column()?);
    let groups = call.pipe(
        call.get("tables")?,
        "group",
        &[("columns", call.or("groupColumns", Value::strings([]))?)],
    )?;
    let scores = call.pipe(groups, aggregate, &[("column", column.clone())])?;
    call.pipe(
        call.pipe(scores, "group", &[])?,
        end,
        &[("n", call.get("n")?), ("columns", Value::array(vec![column]))],
    )
}

fn limit(call: &Arguments<'_>) -> Result<Value> {
    let (count, offset) = (call.get("n")?, call.or("offset", 0)?);
    call.each(Step::Limit { count, offset }, move |_, table| {
        Ok(table.slice(offset..offset.saturating_add(count)))
    })
}

fn tail(call: &Arguments<'_>) -> Result<Value> {
    let (count, offset) = (call.get("n")?, call.or("offset", 0)?);
    call.each(Step::Tail { count, offset }, move |_, table| {
        let end = table.rows.saturating_sub(offset);
        Ok(table.slice(end.saturating_sub(count)..end))
    })
}

fn sample(call: &Arguments<'_>) -> Result<Value> {
    let (every, first) = (call.positive("n")?, usize::try_from(call.or("pos", -1_i64)?).ok());
    if first >= Some(every) {
        return invalid("pos must be less than n");
    }
    call.each(Step::Other, move |ctx, table| {
        // The time of the script seeds the choice, so that a run can be repeated.
        let random = || {
            BuildHasherDefault::<DefaultHasher>::new().hash_one((ctx.system_time, table.key()))
                as usize
                % every
        };
        let first = first.unwrap_or_else(random);
        Ok(table.retain(|row| row % every == first))
    })
}

fn hours(call: &Arguments<'_>) -> Result<Value> {
    let (start @ 0..24_i64, stop @ 0..24_i64) = (call.get("start")?, call.get("stop")?) else {
        return invalid("start and stop must be between 0 and 23");
    };
    let (name, location) = (call.time_column()?, call.location()?);
    call.each(Step::Other, move |_, table| {
        let (times, since_start) = (table.times(&name)?, |hour: i64| (hour - start).rem_euclid(24));
        Ok(table.retain(|row| {
            times.time(row).is_some_and(|time| {
                since_start(civil(location.clock(time)).hour().into()) <= since_start(stop)
            })
        }))
    })
}

/// Returns the first row with each value.
fn first_rows(ctx: &Context, column: &Column, rows: usize) -> Result<Vec<usize>> {
    let (mut seen, mut firsts, memory) = (HashSet::new(), Vec::new(), ctx.meter.reservation());
    for row in 0..if column.as_constant().is_some() { rows.min(1) } else { rows } {
        let value = column.get(row);
        ctx.meter.work_on_bytes(value.bytes())?;
        if seen.insert(value) {
            memory.grow(2 * size_of::<Value>())?;
            firsts.push(row);
        }
    }
    Ok(firsts)
}

fn unique(call: &Arguments<'_>) -> Result<Value> {
    let name = call.column()?;
    call.each(Step::Other, move |ctx, table| {
        Ok(table.take(&first_rows(ctx, table.column(&name)?, table.rows)?))
    })
}

fn distinct(call: &Arguments<'_>) -> Result<Value> {
    let name = call.column()?;
    call.each(Step::Distinct(Text::clone(&name)), move |ctx, table| {
        let Some(column) = table.find(&name) else {
            return table.summary(table.rows.min(1), [Column::constant("_value", "".into())]);
        };
        let rows = if column.is_key { vec![0] } else { first_rows(ctx, column, table.rows)? };
        table.summary(rows.len(), [Column::new("_value", column.kind, column.take(&rows).cells)])
    })
}

fn names(call: &Arguments<'_>) -> Result<Value> {
    let (name, lists_all) = (call.column()?, call.builtin.name == "columns");
    let step = if !lists_all && &*name == "_value" { Step::Keys } else { Step::Other };
    call.each(step, move |_, table| {
        let names = table
            .columns
            .iter()
            .filter(|column| lists_all || column.is_key)
            .map(|column| Value::String(Text::clone(&column.name)));
        table.summary(names.clone().count(), [Column::from_values(&*name, Kind::String, names)])
    })
}

fn key_values(call: &Arguments<'_>) -> Result<Value> {
    let names: Vec<Text> = call.get("keyColumns")?;
    call.each(Step::Other, move |ctx, table| {
        let columns: Vec<_> = names.iter().filter_map(|name| table.find(name)).collect();
        if columns.is_empty() {
            return invalid(format!("a table has none of the columns {names:?}"));
        }
        let (mut cells, mut kind) = (Vec::new(), Kind::Null);
        for (index, column) in columns.iter().enumerate() {
            kind = kind.unify(column.kind, "_value")?;
            cells.extend(first_rows(ctx, column, table.rows)?.into_iter().map(|row| (row, index)));
            ctx.afford(cells.len(), 3 * size_of::<Value>())?;
        }
        cells.sort_unstable();
        let mut has_null = false;
        cells.retain(|(row, index)| {
            !columns[*index].get(*row).is_null() || !std::mem::replace(&mut has_null, true)
        });
        let keys = cells.iter().map(|(_, index)| Value::String(Text::clone(&columns[*index].name)));
        let values = cells.iter().map(|(row, index)| columns[*index].get(*row));
        table.summary(
            cells.len(),
            [
                Column::from_values("_key", Kind::String, keys),
                Column::from_values("_value", kind, values),
            ],
        )
    })
}
