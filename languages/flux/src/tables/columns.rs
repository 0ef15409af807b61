//! The functions that add, remove, rename, convert or fill whole columns.

use std::collections::HashSet;
use std::rc::Rc;

use super::regroup::{assigning, is_of_series, rekeying};
use crate::arguments::{Arguments, Builtin, FromValue, builtin};
use crate::column::{Cells, Column, Kind};
use crate::context::Context;
use crate::convert;
use crate::error::{Result, invalid};
use crate::interpret::{call_closure, holds};
use crate::plan::{Plan, Step};
use crate::table::Table;
use crate::time::Duration;
use crate::value::{Closure, Record, Text, Value};
use crate::windows::{Bounds, Windows};

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("keep", "<-tables columns fn", choose),
    builtin("drop", "<-tables columns fn", choose),
    builtin("rename", "<-tables columns fn", rename),
    builtin("duplicate", "<-tables column as", duplicate),
    builtin("set", "<-tables key value", |call| {
        set(call, &Value::record([(call.text("key")?, Value::String(call.get("value")?))]))
    }),
    builtin("fill", "<-tables column value usePrevious", fill),
    builtin("timeShift", "<-tables duration columns", shift),
    builtin("truncateTimeColumn", "<-tables unit timeColumn", truncate),
    builtin("toBool", "<-tables", |call| cast(call, Kind::Bool)),
    builtin("toFloat", "<-tables", |call| cast(call, Kind::Float)),
    builtin("toInt", "<-tables", |call| cast(call, Kind::Int)),
    builtin("toString", "<-tables", |call| cast(call, Kind::String)),
    builtin("toTime", "<-tables", |call| cast(call, Kind::Time)),
    builtin("toUInt", "<-tables", |call| cast(call, Kind::UInt)),
];

pub(crate) const EXPERIMENTAL: &[Builtin] = &[
    builtin("set", "<-tables o", |call| set(call, &call.get("o")?)),
    builtin("alignTime", "<-tables alignTo", align),
];

/// Reads `fn`, unless the columns are listed.
fn column_function(call: &Arguments<'_>) -> Result<Option<Rc<Closure>>> {
    match (call.find("columns"), call.find("fn")) {
        (Some(_), None) => Ok(None),
        (None, Some(_)) => call.function("fn", &["column"]).map(Some),
        _ => invalid("give either columns or fn"),
    }
}

fn choose(call: &Arguments<'_>) -> Result<Value> {
    let (predicate, names) = (column_function(call)?, call.or("columns", Vec::<Text>::new())?);
    let keeps = call.builtin.name == "keep";
    let step = match predicate {
        Some(_) => Step::Other,
        None if keeps => Step::Keep(names.clone()),
        None => Step::Drop(names.clone()),
    };
    let cannot_merge = matches!(step, Step::Drop(_))
        && call.input()?.has_series_keys
        && !names.iter().any(|name| is_of_series(name));
    let change = move |ctx: &Rc<Context>, table: Table| {
        let mut columns = Vec::new();
        for column in table.columns {
            ctx.meter.work(names.len())?;
            let is_chosen = match &predicate {
                Some(predicate) => holds(ctx, predicate, "column", Value::from(&*column.name))?,
                None => names.contains(&column.name),
            };
            columns.extend((is_chosen == keeps).then_some(column));
        }
        Ok(Some(Table { rows: if columns.is_empty() { 0 } else { table.rows }, columns }))
    };
    if cannot_merge {
        call.each_or_none(step, change)
    } else {
        Ok(rekeying(call, step, Rc::new(change))?.into())
    }
}

fn rename(call: &Arguments<'_>) -> Result<Value> {
    let (function, names) = (column_function(call)?, call.optional::<Rc<Record>>("columns")?);
    let targets = names
        .as_ref()
        .map(|names| names.values.iter().map(Text::from_value).collect::<Result<_>>())
        .transpose()?;
    let change = Rc::new(move |ctx: &Rc<Context>, mut table: Table| {
        names
            .iter()
            .flat_map(|names| names.iter())
            .try_for_each(|(name, _)| table.column(name).map(drop))?;
        let mut seen = HashSet::new();
        for column in &mut table.columns {
            let new = match &function {
                Some(function) => Some(call_closure(
                    ctx,
                    function,
                    &[("column", Value::from(&*column.name))],
                    None,
                )?),
                None => names.as_ref().and_then(|names| names.get(&column.name).cloned()),
            };
            if let Some(new) = new {
                column.name = Text::from_value(&new)?;
            }
            if !seen.insert(Text::clone(&column.name)) {
                return invalid(format!(
                    "two columns would be named {:?}; drop one first",
                    column.name
                ));
            }
        }
        Ok(Some(table))
    });
    let plan = match targets {
        Some(targets) => assigning(call, targets, change)?,
        None => rekeying(call, Step::Other, change)?,
    };
    Ok(Plan { has_series_keys: false, ..plan }.into())
}

/// Adds a step that sets one column, unless `compute` returns none.
fn assign(
    call: &Arguments<'_>,
    name: Text,
    compute: impl Fn(&Context, &Table, &str) -> Result<Option<Column>> + 'static,
) -> Result<Value> {
    let names = Rc::new([Text::clone(&name)]);
    let change = move |ctx: &Rc<Context>, mut table: Table| {
        if let Some(column) = compute(ctx, &table, &name)? {
            table.set(Column { is_key: false, ..column });
        }
        Ok(Some(table))
    };
    Ok(assigning(call, names, Rc::new(change))?.into())
}

/// Changes each cell of a column into one of the type `kind`.
fn map_cells(
    ctx: &Context,
    column: &Column,
    rows: usize,
    kind: Kind,
    mut change: impl FnMut(&Value) -> Result<Value>,
) -> Result<Column> {
    let name = Text::clone(&column.name);
    if let Some(value) = column.as_constant() {
        return Ok(Column::new(name, kind, Cells::Constant(change(value)?)));
    }
    let memory = ctx.meter.reservation();
    let values = (0..rows).map(|row| {
        change(&column.get(row)).and_then(|value| memory.grow(value.shared_bytes()).map(|()| value))
    });
    Ok(Column::from_values(name, kind, values.collect::<Result<Vec<_>>>()?))
}

fn map_times(
    ctx: &Context,
    table: &Table,
    name: &str,
    change: impl Fn(i64) -> i64,
) -> Result<Column> {
    map_cells(ctx, table.times(name)?, table.rows, Kind::Time, |value| {
        Ok(if let Value::Time(time) = value { Value::Time(change(*time)) } else { Value::Null })
    })
}

fn duplicate(call: &Arguments<'_>) -> Result<Value> {
    let source = call.text("column")?;
    assign(call, call.text("as")?, move |_, table, name| {
        Ok(Some(table.column(&source)?.renamed(name)))
    })
}

fn set(call: &Arguments<'_>, record: &Value) -> Result<Value> {
    let record = Rc::<Record>::from_value(record)?;
    record.iter().try_for_each(|(name, value)| Kind::Null.admit(value, name).map(drop))?;
    let names = Rc::clone(&record.names);
    let change = move |_: &Rc<Context>, mut table: Table| {
        record.iter().for_each(|(name, value)| {
            table.set(Column::constant(Text::clone(name), value.clone()))
        });
        Ok(Some(table))
    };
    Ok(assigning(call, names, Rc::new(change))?.into())
}

fn cast(call: &Arguments<'_>, kind: Kind) -> Result<Value> {
    assign(call, "_value".into(), move |ctx, table, name| {
        let column = table.find(name).filter(|column| column.kind != kind);
        column
            .map(|column| map_cells(ctx, column, table.rows, kind, convert::to_kind(kind)))
            .transpose()
    })
}

fn fill(call: &Arguments<'_>) -> Result<Value> {
    let (value, uses_previous) = (call.or("value", Value::Null)?, call.or("usePrevious", false)?);
    if call.find("value").is_some() == uses_previous {
        return invalid("give either value or usePrevious: true");
    }
    Kind::Null.admit(&value, &call.column()?)?;
    assign(call, call.column()?, move |ctx, table, name| {
        let Some(column) = table.find(name) else {
            return Ok((!uses_previous).then(|| Column::constant(name, value.clone())));
        };
        let Ok(kind) = column.kind.admit(&value, name) else {
            return invalid(format!(
                "column {name:?} is of type {}, but the value of type {}",
                column.kind.name(),
                value.type_name()
            ));
        };
        let mut filler = value.clone();
        let filled = map_cells(ctx, column, table.rows, kind, |cell| {
            if uses_previous && !cell.is_null() {
                filler = cell.clone();
            }
            Ok(if cell.is_null() { filler.clone() } else { cell.clone() })
        });
        filled.map(Some)
    })
}

fn shift(call: &Arguments<'_>) -> Result<Value> {
    let duration: Duration = call.get("duration")?;
    let names = call.or("columns", ["_start", "_stop", "_time"].map(Text::from).to_vec())?;
    // Only months can move two times onto one.
    let merging = if duration.months == 0 { Rc::default() } else { names.as_slice().into() };
    let change = move |ctx: &Rc<Context>, mut table: Table| {
        for name in &names {
            if table.find(name).is_some() {
                table.set(map_times(ctx, &table, name, |time| duration.after(time))?);
            }
        }
        Ok(Some(table))
    };
    let plan = assigning(call, merging, Rc::new(change))?;
    let bounds = plan.bounds.map(|Bounds { start, stop }| Bounds {
        start: duration.after(start),
        stop: duration.after(stop),
    });
    Ok(Plan { bounds, ..plan }.into())
}

fn truncate(call: &Arguments<'_>) -> Result<Value> {
    let windows = Windows::new(call.get("unit")?, call.location()?)?;
    assign(call, call.time_column()?, move |ctx, table, name| {
        map_times(ctx, table, name, |time| windows.truncate(time)).map(Some)
    })
}

fn align(call: &Arguments<'_>) -> Result<Value> {
    let target = call.find("alignTo").map_or(Ok(0), |_| call.time("alignTo"))?;
    assign(call, "_time".into(), move |ctx, table, name| {
        let first = table.ascending_times(name)?.first().copied().unwrap_or(0);
        map_times(ctx, table, name, |time| target.saturating_add(time.saturating_sub(first)))
            .map(Some)
    })
}
