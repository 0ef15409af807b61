//! The functions that run a stream in the middle of a script, and return values of it.

use crate::arguments::{Arguments, Builtin, builtin};
use crate::error::{Error, Result, invalid};
use crate::execute::Execution;
use crate::interpret::holds;
use crate::table::Table;
use crate::value::{Closure, Value};

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("tableFind", "<-tables fn", |call| call.literal(vec![found(matching(call)?)?])),
    builtin("getColumn", "<-table column", |call| {
        column(call, &found(first(call, "table", None)?)?)
    }),
    builtin("getRecord", "<-table idx", |call| record(call, &found(first(call, "table", None)?)?)),
    builtin("findColumn", "<-tables fn column", |call| {
        match (call.text("column")?, matching(call)?) {
            (name, Some(table)) if table.find(&name).is_some() => column(call, &table),
            _ => Ok(Value::array(Vec::new())),
        }
    }),
    builtin("findRecord", "<-tables fn idx", |call| match (call.get("idx")?, matching(call)?) {
        (row, Some(table)) if (0..table.rows as i64).contains(&row) => record(call, &table),
        _ => Ok(Value::record::<&str>([])),
    }),
];

fn matching(call: &Arguments<'_>) -> Result<Option<Table>> {
    first(call, "tables", Some(&*call.function("fn", &["key"])?))
}

fn first(
    call: &Arguments<'_>,
    parameter: &str,
    predicate: Option<&Closure>,
) -> Result<Option<Table>> {
    let (ctx, stream) = (call.ctx, call.get(parameter)?);
    ctx.in_call(|| {
        let (mut execution, mut found) = (Execution::new(ctx, [&stream]), None);
        for table in execution.open(&stream)? {
            let table = table?;
            let matches = |predicate| holds(ctx, predicate, "key", Value::record(table.key()));
            if found.is_none() && predicate.map_or(Ok(true), matches)? {
                found = Some(table);
            }
            if found.is_some() && !execution.writes {
                break;
            }
        }
        if ctx.is_planned.get() {
            ctx.effects.borrow_mut().retain(|effect| !execution.includes(effect));
        }
        Ok(found)
    })
}

fn found(table: Option<Table>) -> Result<Table> {
    table.ok_or_else(|| Error::invalid("no table found; findColumn() and findRecord() accept that"))
}

fn column(call: &Arguments<'_>, table: &Table) -> Result<Value> {
    let column = table.column(&call.text("column")?)?;
    call.ctx.values.grow(column.bytes())?;
    Ok(Value::array((0..table.rows).map(|row| column.get(row)).collect()))
}

fn record(call: &Arguments<'_>, table: &Table) -> Result<Value> {
    let row: usize = call.get("idx")?;
    if row >= table.rows {
        return invalid(format!(
            "index {row} is out of bounds of a table with {} rows",
            table.rows
        ));
    }
    call.ctx.values.grow(table.columns.iter().map(|column| column.get(row).bytes()).sum())?;
    Ok(table.record(row))
}
