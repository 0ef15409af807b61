//! The functions that call a function of the script for each row.
//!
//! One record serves all rows of a table, and only the cells that the function reads are put in it.

use std::rc::Rc;

use super::arithmetic;
use super::regroup::{assigning, rekeying};
use crate::arguments::{Arguments, Builtin, FromValue, builtin};
use crate::column::{Cells, Column, Kind};
use crate::context::Context;
use crate::convert;
use crate::error::{ErrorKind, Result, invalid};
use crate::interpret::{Scope, call_closure};
use crate::meter::Reservation;
use crate::plan::Step;
use crate::syntax::{Expr, ExprKind, Lambda, Properties, Statement};
use crate::table::Table;
use crate::value::{Closure, Record, Text, Value};

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("filter", "<-tables fn onEmpty", filter),
    builtin("map", "<-tables fn mergeKey", map),
    builtin("reduce", "<-tables fn identity", reduce),
    builtin("stateCount", "<-tables fn column", |call| {
        track(call, Some(call.text_or("column", "stateCount")?), None)
    }),
    builtin("stateDuration", "<-tables fn column timeColumn unit", |call| {
        track(call, None, Some((call.text_or("column", "stateDuration")?, call.unit("unit")?)))
    }),
    builtin(
        "stateTracking",
        "<-tables fn countColumn durationColumn durationUnit timeColumn",
        |call| {
            track(
                call,
                call.optional("countColumn")?,
                call.optional("durationColumn")?.zip(Some(call.unit("durationUnit")?)),
            )
        },
    ),
];

/// Makes a table of records.
pub(crate) struct Records {
    columns: Vec<(Text, GrowingColumn)>,
    rows: usize,
    memory: Reservation,
}

/// Cells that begin with a run of one value. Most columns are nothing else.
#[derive(Default)]
struct GrowingColumn {
    first: Value,
    repeats: usize,
    rest: Vec<Value>,
}

impl GrowingColumn {
    /// Sets a cell after those that are set. Skipped cells are null.
    fn set(&mut self, row: usize, value: &Value) {
        if row == 0 {
            self.first = value.clone();
        }
        if row == self.repeats && *value == self.first {
            self.repeats += 1;
        } else {
            self.rest.resize(row - self.repeats, Value::Null);
            self.rest.push(value.clone());
        }
    }
}

impl Records {
    pub(crate) fn new(ctx: &Context) -> Self {
        Self { columns: Vec::new(), rows: 0, memory: ctx.meter.reservation() }
    }

    pub(crate) fn push(&mut self, record: &Value) -> Result<()> {
        let record = Rc::<Record>::from_value(record)?;
        self.memory.grow(record.values.iter().map(Value::shared_bytes).sum())?;
        for (place, (name, value)) in record.iter().enumerate() {
            Kind::Null.admit(value, name)?;
            let is_in_place = self
                .columns
                .get(place)
                .is_some_and(|(own, _)| Rc::ptr_eq(own, name) || own == name);
            let found = if is_in_place {
                Some(place)
            } else {
                self.columns.iter().position(|(own, _)| own == name)
            };
            let index = found.unwrap_or(self.columns.len());
            if found.is_none() {
                self.columns.push((Text::clone(name), GrowingColumn::default()));
            }
            self.columns[index].1.set(self.rows, value);
        }
        self.rows += 1;
        self.memory
            .grow(2 * self.columns.len().saturating_sub(record.values.len()) * size_of::<Value>())
    }

    pub(crate) fn finish(self) -> Result<Table> {
        let columns =
            self.columns.into_iter().map(|(name, GrowingColumn { first, repeats, mut rest })| {
                if repeats == self.rows {
                    return Ok(Column::constant(name, first));
                }
                rest.splice(..0, std::iter::repeat_n(first, repeats));
                rest.resize(self.rows, Value::Null);
                Column::infer(&name, rest)
            });
        Ok(Table { columns: columns.collect::<Result<_>>()?, rows: self.rows })
    }
}

/// Keeps the rows for which some conditions hold, which are parts of a predicate.
pub(crate) fn filter_table(
    ctx: &Rc<Context>,
    predicate: &Closure,
    conditions: &[&Expr],
    table: &Table,
) -> Result<Table> {
    let passes = test_rows(ctx, predicate, conditions, table)?;
    Ok(table.retain(|row| passes[row]))
}

/// The scope of a function of `r`, which moves over the rows of a table.
struct Cursor<'a> {
    ctx: &'a Rc<Context>,
    lambda: &'a Lambda,
    scope: Scope<'a>,
    /// The place of `r` among the variables.
    slot: usize,
    /// The columns that are read and not constant, with their places in the record.
    varying: Vec<(usize, &'a Column)>,
}

impl<'a> Cursor<'a> {
    /// Prepares to evaluate `exprs`. The table has rows.
    fn new(
        ctx: &'a Rc<Context>,
        closure: &'a Closure,
        exprs: &[&Expr],
        table: &'a Table,
    ) -> Result<Self> {
        let lambda = &*closure.lambda;
        let exprs =
            lambda.statements.iter().filter_map(Statement::expr).chain(exprs.iter().copied());
        let members = exprs
            .map(|expr| expr.members_of("r"))
            .collect::<Option<Vec<_>>>()
            .map(|members| members.concat());
        let read = table
            .columns
            .iter()
            .filter(|column| members.as_ref().is_none_or(|members| members.contains(&column.name)));
        let record =
            Value::record(read.clone().map(|column| (Text::clone(&column.name), column.get(0))));
        Ok(Self {
            ctx,
            lambda,
            scope: Scope::enter(ctx, closure, &[("r", record)], None)?,
            slot: lambda
                .parameters
                .iter()
                .position(|parameter| &*parameter.name == "r")
                .unwrap_or(0),
            varying: read
                .enumerate()
                .filter(|(_, column)| column.as_constant().is_none())
                .collect(),
        })
    }

    fn at<T>(&mut self, row: usize, evaluate: impl FnOnce(&Scope<'_>) -> Result<T>) -> Result<T> {
        self.scope.variables.truncate(self.lambda.parameters.len());
        if let Value::Record(record) = &mut self.scope.variables[self.slot].1 {
            let values = &mut Rc::make_mut(record).values;
            self.varying.iter().for_each(|(place, column)| values[*place] = column.get(row));
        }
        let ctx = self.ctx;
        ctx.temporarily(|| {
            ctx.in_call(|| {
                self.lambda
                    .statements
                    .iter()
                    .try_for_each(|statement| self.scope.execute(statement).map(drop))?;
                evaluate(&self.scope)
            })
        })
    }
}

fn test_rows(
    ctx: &Rc<Context>,
    predicate: &Closure,
    conditions: &[&Expr],
    table: &Table,
) -> Result<Vec<bool>> {
    if table.rows == 0 {
        return Ok(Vec::new());
    }
    let mut cursor = Cursor::new(ctx, predicate, conditions, table)?;
    let test = |scope: &Scope<'_>| {
        conditions
            .iter()
            .try_fold(true, |holds, condition| Ok(holds && scope.test(condition)? == Some(true)))
    };
    if cursor.varying.is_empty() {
        return Ok(vec![cursor.at(0, test)?; table.rows]);
    }
    (0..table.rows).map(|row| cursor.at(row, test)).collect()
}

fn filter(call: &Arguments<'_>) -> Result<Value> {
    let predicate = call.function("fn", &["r"])?;
    let keeps_empty = call.choice("onEmpty", &["drop", "keep"])? == "keep";
    call.each_or_none(
        Step::Filter { predicate: Rc::clone(&predicate), keeps_empty },
        move |ctx, table| {
            let table = filter_table(ctx, &predicate, &[&predicate.lambda.result], &table)?;
            Ok((keeps_empty || table.rows > 0).then_some(table))
        },
    )
}

/// Returns the properties of a result such as `{a: 1}` or `{r with a: 1}`, and whether it extends
/// `r`.
fn literal_result(lambda: &Lambda) -> Option<(&Properties, bool)> {
    let ExprKind::Record { base, properties } = &lambda.result.kind else { return None };
    let shadows = lambda
        .statements
        .iter()
        .any(|statement| matches!(statement, Statement::Assign(name, _) if &**name == "r"));
    (!shadows && base.as_ref().is_none_or(|base| base.is_name("r")))
        .then_some((properties, base.is_some()))
}

fn map(call: &Arguments<'_>) -> Result<Value> {
    let (function, merges_key) = (call.function("fn", &["r"])?, call.or("mergeKey", false)?);
    let assigned = literal_result(&function.lambda)
        .filter(|(_, extends)| *extends)
        .map(|(properties, _)| Rc::clone(&properties.names));
    let extends = assigned.is_some();
    let change = Rc::new(move |ctx: &Rc<Context>, mut table: Table| {
        if table.rows == 0 {
            return Ok(None);
        }
        let mut computed = compute(ctx, &function, &table)?;
        type_null_columns(ctx, &function, &table, &mut computed)?;
        table.columns.retain(|column| {
            extends
                || (column.is_key
                    && (merges_key || computed.iter().any(|own| own.name == column.name)))
        });
        computed.into_iter().for_each(|column| table.set(column));
        table.columns.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Some(table))
    });
    Ok(match assigned {
        Some(names) => assigning(call, names, change)?.into(),
        None => rekeying(call, Step::Other, change)?.into(),
    })
}

/// Returns the columns that a function of `map` sets.
fn compute(ctx: &Rc<Context>, function: &Closure, table: &Table) -> Result<Vec<Column>> {
    let lambda = &function.lambda;
    let Some((properties, _)) = literal_result(lambda) else {
        let (mut cursor, mut records) =
            (Cursor::new(ctx, function, &[&lambda.result], table)?, Records::new(ctx));
        (0..table.rows).try_for_each(|row| {
            records.push(&cursor.at(row, |scope| scope.evaluate(&lambda.result))?)
        })?;
        return Ok(records.finish()?.columns);
    };
    let (pairs, memory): (Vec<_>, _) =
        (properties.names.iter().zip(&properties.values).collect(), ctx.meter.reservation());
    // Properties are computed one by one, unless that would repeat the statements of a block.
    let together = if lambda.statements.is_empty() { 1 } else { pairs.len().max(1) };
    let mut columns = Vec::new();
    for pairs in pairs.chunks(together) {
        if let [(name, Expr { kind: ExprKind::Member(record, member), .. })] = pairs
            && record.is_name("r")
            && let Some(column) = table.find(member)
        {
            columns.push(Column { is_key: false, ..column.renamed(name) });
            continue;
        }
        if let ([(name, expr @ Expr { kind: ExprKind::Binary(..), .. })], []) =
            (pairs, &*lambda.statements)
            && let Some(values) = arithmetic::floats(&ctx.meter, expr, table)?
        {
            memory.grow(size_of_val(values.as_slice()))?;
            columns.push(Column::new(
                Text::clone(name),
                Kind::Float,
                Cells::Floats(Rc::new(values)),
            ));
            continue;
        }
        let exprs: Vec<_> = pairs.iter().map(|(_, expr)| *expr).collect();
        let mut cursor = Cursor::new(ctx, function, &exprs, table)?;
        let rows = if cursor.varying.is_empty() { 1 } else { table.rows };
        memory.grow(rows * pairs.len() * size_of::<Value>())?;
        let mut outputs: Vec<_> =
            pairs.iter().map(|_| (Kind::Null, Vec::with_capacity(rows))).collect();
        for row in 0..rows {
            cursor.at(row, |scope| {
                pairs.iter().zip(&mut outputs).try_for_each(|((name, expr), (kind, values))| {
                    let value = scope.evaluate(expr)?;
                    *kind = kind.admit(&value, name)?;
                    if *kind == Kind::String {
                        memory.grow(value.shared_bytes() - size_of::<Value>())?;
                    }
                    values.push(value);
                    Ok(())
                })
            })?;
        }
        columns.extend(pairs.iter().zip(outputs).map(
            |((name, _), (kind, mut values))| match rows {
                1 => Column::constant(Text::clone(name), values.remove(0)),
                _ => Column::from_values(Text::clone(name), kind, values),
            },
        ));
    }
    Ok(columns)
}

/// Finds the types of columns that hold only nulls, by trying the function on a row without nulls.
fn type_null_columns(
    ctx: &Rc<Context>,
    function: &Closure,
    table: &Table,
    computed: &mut [Column],
) -> Result<()> {
    if computed.iter().all(|column| column.kind != Kind::Null) {
        return Ok(());
    }
    let mut sample = table.slice(0..1);
    for column in sample
        .columns
        .iter_mut()
        .filter(|column| column.kind != Kind::Null && column.get(0).is_null())
    {
        column.cells = Cells::Constant(convert::to_kind(column.kind)(&Value::Int(1))?);
    }
    let tried = match compute(ctx, function, &sample) {
        Err(error) if error.kind() == ErrorKind::Invalid => return Ok(()),
        tried => tried?,
    };
    for (column, tried) in computed.iter_mut().zip(tried) {
        if column.kind == Kind::Null && column.name == tried.name {
            column.kind = tried.kind;
        }
    }
    Ok(())
}

fn reduce(call: &Arguments<'_>) -> Result<Value> {
    let (function, identity) =
        (call.function("fn", &["r", "accumulator"])?, call.get::<Rc<Record>>("identity")?);
    let change = move |ctx: &Rc<Context>, table: Table| {
        let (mut accumulator, memory) = (Rc::clone(&identity), ctx.meter.reservation());
        for row in 0..table.rows {
            let arguments = [("r", table.record(row)), ("accumulator", Value::Record(accumulator))];
            accumulator = FromValue::from_value(
                &ctx.temporarily(|| call_closure(ctx, &function, &arguments, None))?,
            )?;
            memory.shrink_to(0);
            accumulator.iter().try_for_each(|(name, value)| {
                Kind::Null.admit(value, name).and_then(|_| memory.grow(value.bytes()))
            })?;
        }
        let (mut result, mut properties) =
            (table.summary(1, [])?, accumulator.iter().collect::<Vec<_>>());
        properties.sort();
        for (name, value) in properties {
            if Kind::Null.admit(value, name)? == Kind::Null {
                return invalid(format!(
                    "the result {name:?} is null; test the inputs with exists"
                ));
            }
            result.set(Column::constant(Text::clone(name), value.clone()));
        }
        Ok(Some(result))
    };
    Ok(rekeying(call, Step::Other, Rc::new(change))?.into())
}

/// Adds for how many rows, or for how many units of time, a predicate has held; -1 where it does
/// not.
fn track(
    call: &Arguments<'_>,
    count: Option<Text>,
    duration: Option<(Text, i64)>,
) -> Result<Value> {
    let (predicate, time_column) = (call.function("fn", &["r"])?, call.time_column()?);
    call.each(Step::Other, move |ctx, mut table| {
        let passes = test_rows(ctx, &predicate, &[&predicate.lambda.result], &table)?;
        let column = |name: &str, since: &dyn Fn(usize, usize) -> i64| {
            let mut start = None;
            Column::from_values(
                name,
                Kind::Int,
                passes.iter().enumerate().map(|(row, passes)| {
                    start = passes.then_some(start.unwrap_or(row));
                    Value::Int(start.map_or(-1, |start| since(start, row)))
                }),
            )
        };
        if let Some(name) = &count {
            table.replace(column(name, &|start, row| (row - start + 1) as i64))?;
        }
        if let Some((name, unit)) = &duration {
            let times = table.ascending_times(&time_column)?;
            table.replace(column(name, &|start, row| {
                times[row].saturating_sub(times[start]) / unit
            }))?;
        }
        Ok(table)
    })
}
