//! Joins by equal values. Both inputs are held in memory, and rows come in the order of those
//! values.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::regroup::{Groups, rows_by};
use super::rows::Records;
use crate::arguments::{Arguments, Builtin, FromValue, builtin};
use crate::column::Column;
use crate::context::Context;
use crate::error::{Error, Result, invalid};
use crate::execute::Buffer;
use crate::interpret::call_closure;
use crate::meter::Reservation;
use crate::plan::{Step, Stream};
use crate::syntax::{Expr, ExprKind, Operator};
use crate::table::{Key, Table, Tables};
use crate::value::{Closure, Record, Text, Value};

const METHODS: [&str; 4] = ["inner", "left", "right", "full"];

pub(crate) const FUNCTIONS: &[Builtin] = &[builtin("join", "<-tables on method", by_columns)];

pub(crate) const PACKAGE: &[Builtin] = &[
    builtin("tables", "<-left right on as method", |call| {
        by_function(call, call.choice("method", &METHODS)?)
    }),
    builtin("time", "<-left right as method", |call| {
        by_function(call, call.choice("method", &METHODS)?)
    }),
    builtin("inner", "<-left right on as", |call| by_function(call, "inner")),
    builtin("left", "<-left right on as", |call| by_function(call, "left")),
    builtin("right", "<-left right on as", |call| by_function(call, "right")),
    builtin("full", "<-left right on as", |call| by_function(call, "full")),
];

pub(crate) const EXPERIMENTAL: &[Builtin] = &[builtin("join", "left right fn", |call| {
    let parameters = ["left", "right"];
    Join { on: by_time(), method: "inner", output: call.function("fn", &parameters)?, parameters }
        .plan(call)
})];

fn plan(
    call: &Arguments<'_>,
    inputs: Vec<Stream>,
    join: impl Fn(&Rc<Context>, [&[Table]; 2], &mut Groups) -> Result<()> + 'static,
) -> Result<Value> {
    let operation = move |ctx: &Rc<Context>, mut inputs: Vec<Tables>| -> Result<Tables> {
        let (left, right) =
            (Buffer::fill(ctx, inputs.remove(0))?, Buffer::fill(ctx, inputs.remove(0))?);
        let mut groups = Groups::new(ctx);
        join(ctx, [&left.tables, &right.tables], &mut groups)?;
        Ok(Box::new(groups))
    };
    Ok(call.plan(Step::Other, inputs, Box::new(operation))?.into())
}

fn index(
    table: &Table,
    on: &[Text],
    memory: &Reservation,
) -> Result<BTreeMap<Vec<Value>, Vec<usize>>> {
    rows_by(&on.iter().map(|name| table.find(name)).collect::<Vec<_>>(), table.rows, memory)
}

/// The built-in `join`, which pairs rows whatever their group keys are.
fn by_columns(call: &Arguments<'_>) -> Result<Value> {
    call.choice("method", &["inner"])?;
    let (streams, mut on): (Rc<Record>, Vec<Text>) = (call.get("tables")?, call.get("on")?);
    if streams.values.len() != 2 || on.is_empty() {
        return invalid("tables must hold exactly two streams, and on at least one column");
    }
    let mut streams: Vec<_> = streams.iter().collect();
    streams.sort();
    on.sort();
    let suffixes = [0, 1].map(|side| Text::clone(streams[side].0));
    let inputs =
        streams.iter().map(|(_, stream)| Stream::from_value(stream)).collect::<Result<_>>()?;
    plan(call, inputs, move |ctx, [lefts, rights], groups| {
        let (mut partners, memory) = (BTreeMap::<_, Vec<_>>::new(), ctx.meter.reservation());
        for (number, right) in rights.iter().enumerate() {
            for (values, rows) in index(right, &on, &memory)? {
                ctx.meter.work(1)?;
                if !values.contains(&Value::Null) {
                    partners.entry(values).or_default().push((number, rows));
                }
            }
        }
        for left in lefts {
            let (mut pairs, memory) =
                (BTreeMap::<usize, (Vec<_>, Vec<_>)>::new(), ctx.meter.reservation());
            for (values, rows) in index(left, &on, &memory)? {
                for (number, others) in partners.get(&values).into_iter().flatten() {
                    let row_bytes =
                        (left.columns.len() + rights[*number].columns.len()) * size_of::<Value>();
                    memory.grow((rows.len() * others.len()).saturating_mul(row_bytes))?;
                    pairs.entry(*number).or_default().extend(
                        rows.iter().flat_map(|row| others.iter().map(|other| (*row, *other))),
                    );
                }
            }
            for (number, (rows, others)) in pairs {
                groups.add(side_by_side(
                    &[left.take(&rows), rights[number].take(&others)],
                    &suffixes,
                    &on,
                ))?;
            }
        }
        Ok(())
    })
}

fn side_by_side(sides: &[Table; 2], suffixes: &[Text; 2], on: &[Text]) -> Table {
    let mut table = Table { columns: Vec::new(), rows: sides[0].rows };
    for (side, suffix) in suffixes.iter().enumerate() {
        for column in &sides[side].columns {
            let clashes =
                !on.contains(&column.name) && sides[1 - side].find(&column.name).is_some();
            table.set(if clashes {
                column.renamed(&format!("{}_{suffix}", column.name))
            } else {
                column.clone()
            });
        }
    }
    table.columns.sort_by(|a, b| a.name.cmp(&b.name));
    table
}

/// A join of tables with the same group key, whose rows a function makes.
struct Join {
    /// The columns of the left and of the right side that must be equal.
    on: [Vec<Text>; 2],
    method: &'static str,
    output: Rc<Closure>,
    parameters: [&'static str; 2],
}

fn by_time() -> [Vec<Text>; 2] {
    [vec!["_time".into()], vec!["_time".into()]]
}

fn by_function(call: &Arguments<'_>, method: &'static str) -> Result<Value> {
    let (parameters, mut on) = (["l", "r"], Default::default());
    if call.builtin.name == "time" {
        on = by_time();
    } else {
        equalities(&call.function("on", &parameters)?.lambda.result, &mut on)?;
    }
    Join { on, method, output: call.function("as", &parameters)?, parameters }.plan(call)
}

fn equalities(expr: &Expr, on: &mut [Vec<Text>; 2]) -> Result<()> {
    if let ExprKind::And(operands) = &expr.kind {
        return operands.iter().try_for_each(|operand| equalities(operand, on));
    }
    for (record, columns) in ["l", "r"].into_iter().zip(on) {
        let found = expr.children().into_iter().find_map(|operand| match &operand.kind {
            ExprKind::Member(inner, name) if inner.is_name(record) => Some(name),
            _ => None,
        });
        let (ExprKind::Binary(Operator::Equal, ..), Some(name)) = (&expr.kind, found) else {
            return Err(Error::invalid(
                "a join compares only columns, as in l.a == r.a and l.b == r.c",
            )
            .at(expr.position));
        };
        columns.push(Text::clone(name));
    }
    Ok(())
}

impl Join {
    fn plan(self, call: &Arguments<'_>) -> Result<Value> {
        plan(call, vec![call.get("left")?, call.get("right")?], move |ctx, inputs, groups| {
            let (mut pairs, absent) = (BTreeMap::new(), Table::default());
            for (side, tables) in inputs.into_iter().enumerate() {
                for table in tables.iter().filter(|table| table.rows > 0) {
                    self.on[side].iter().try_for_each(|name| table.column(name).map(drop))?;
                    pairs.entry(table.key()).or_insert([&absent; 2])[side] = table;
                }
            }
            for (key, sides) in pairs {
                let table = self.pair(ctx, &key, sides)?;
                if table.rows > 0 {
                    groups.add(with_key(table, key)?)?;
                }
            }
            Ok(())
        })
    }

    fn pair(&self, ctx: &Rc<Context>, key: &Key, sides: [&Table; 2]) -> Result<Table> {
        let (mut records, memory) = (Records::new(ctx), ctx.meter.reservation());
        let (lefts, rights) =
            (index(sides[0], &self.on[0], &memory)?, index(sides[1], &self.on[1], &memory)?);
        // A side without a row has the group key, and null in its other columns.
        let defaults = sides.map(|side| {
            let nulls = side
                .columns
                .iter()
                .filter(|column| !column.is_key)
                .map(|column| (Text::clone(&column.name), Value::Null));
            Value::record(key.iter().cloned().chain(nulls))
        });
        let mut emit = |rows: [Option<&usize>; 2]| {
            let arguments = [0, 1].map(|side| {
                (
                    self.parameters[side],
                    rows[side]
                        .map_or_else(|| defaults[side].clone(), |row| sides[side].record(*row)),
                )
            });
            records.push(&ctx.temporarily(|| call_closure(ctx, &self.output, &arguments, None))?)
        };
        for values in lefts.keys().chain(rights.keys()).collect::<BTreeSet<_>>() {
            ctx.meter.work(1)?;
            let [left, right] =
                [&lefts, &rights].map(|side| side.get(values).map_or(&[][..], Vec::as_slice));
            if !left.is_empty() && !right.is_empty() && !values.contains(&Value::Null) {
                left.iter().try_for_each(|row| {
                    right.iter().try_for_each(|other| emit([Some(row), Some(other)]))
                })?;
                continue;
            }
            if matches!(self.method, "left" | "full") {
                left.iter().try_for_each(|row| emit([Some(row), None]))?;
            }
            if matches!(self.method, "right" | "full") {
                right.iter().try_for_each(|row| emit([None, Some(row)]))?;
            }
        }
        records.finish()
    }
}

fn with_key(mut table: Table, key: Key) -> Result<Table> {
    for (name, value) in key {
        if table.find(&name).and_then(Column::as_constant) != Some(&value) {
            return invalid(format!(
                "a join cannot modify the group key; keep the column {name:?} in its records"
            ));
        }
        table.set(Column::key(name, value));
    }
    table.columns.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(table)
}
