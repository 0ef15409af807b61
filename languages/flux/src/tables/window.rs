//! The functions that cut tables by time: `range`, `window`, and aggregates of windows.

use std::borrow::Cow;
use std::ops::Range;
use std::rc::Rc;

use super::regroup::{Groups, regroup};
use super::select::sort_with;
use crate::arguments::{Arguments, Builtin, Change, FromValue, builtin};
use crate::column::Column;
use crate::context::Context;
use crate::error::{Result, invalid};
use crate::interpret;
use crate::meter::Reservation;
use crate::plan::{Aggregate, Plan, Step, Stream};
use crate::table::{Table, Tables};
use crate::time::{Duration, SECOND_NS};
use crate::value::{Text, Value};
use crate::windows::{Bounds, Windows};

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("range", "<-tables start stop", range),
    builtin(
        "window",
        "<-tables every period offset location timeColumn startColumn stopColumn createEmpty",
        |call| window(call, call.input()?, call.or("createEmpty", false)?),
    ),
    builtin(
        "aggregateWindow",
        "<-tables every period fn offset location column timeSrc timeDst createEmpty",
        aggregate_window,
    ),
    builtin("timedMovingAverage", "<-tables every period column", timed_average),
];

pub(crate) const RATE: &[Builtin] = &[builtin("rate", "<-tables every groupColumns unit", rate)];

pub(crate) const FILL: &[Builtin] =
    &[builtin("fill", "<-tables", |call| call.each(Step::Other, |_, table| Ok(filled(table))))];

/// Makes a step that sets the bounds in group keys. Tables of different series cannot merge by
/// that.
fn rebounding(
    call: &Arguments<'_>,
    step: Step,
    input: Stream,
    change: Change<Tables>,
) -> Result<Plan> {
    let has_series_keys = input.has_series_keys;
    let plan = call.transform(step, input, move |ctx, tables| {
        let (own_ctx, change) = (Rc::clone(ctx), Rc::clone(&change));
        let tables = tables.flat_map(move |table| {
            table
                .and_then(|table| change(&own_ctx, table))
                .unwrap_or_else(|error| Box::new([Err(error)].into_iter()))
        });
        if has_series_keys { Ok(Box::new(tables)) } else { regroup(ctx, tables) }
    })?;
    Ok(Plan { has_series_keys, ..plan })
}

pub(crate) fn bound_columns(bounds: Bounds) -> [Column; 2] {
    [
        Column::key("_start", Value::Time(bounds.start)),
        Column::key("_stop", Value::Time(bounds.stop)),
    ]
}

fn range(call: &Arguments<'_>) -> Result<Value> {
    let time = |name| match call.find(name) {
        Some(Value::Int(seconds)) => Ok(seconds.saturating_mul(SECOND_NS)),
        None if name == "stop" => Ok(call.ctx.now.get()),
        _ => call.time(name),
    };
    let bounds = Bounds { start: time("start")?, stop: time("stop")? };
    if bounds.is_empty() {
        return invalid("cannot query an empty range; start must be before stop");
    }
    let change = move |_: &Rc<Context>, table: Table| -> Result<Tables> {
        let own = table
            .key_time("_start")
            .zip(table.key_time("_stop"))
            .map(|(start, stop)| Bounds { start, stop }.intersect(bounds));
        let times = table.times("_time")?;
        let mut table =
            table.retain(|row| times.time(row).is_some_and(|time| bounds.contains(time)));
        for column in
            bound_columns(own.filter(|own| !own.is_empty()).unwrap_or(bounds)).into_iter().rev()
        {
            if table.find(&column.name).is_some() {
                table.set(column);
            } else {
                table.columns.insert(0, column);
            }
        }
        Ok(Box::new([Ok(table)].into_iter()))
    };
    let plan = rebounding(call, Step::Range(bounds), call.input()?, Rc::new(change))?;
    Ok(Plan { bounds: Some(plan.bounds.map_or(bounds, |own| own.intersect(bounds))), ..plan }
        .into())
}

/// How a call cuts tables.
struct Cutter {
    windows: Windows,
    bounds: Bounds,
    creates_empty: bool,
    time_column: Text,
}

/// The windows of one table.
struct Cuts {
    /// The rows that have a time, in the order of time.
    rows: Vec<usize>,
    /// Each window, with its part of `rows`.
    windows: Vec<(Bounds, Range<usize>)>,
    _memory: Reservation,
}

impl Cutter {
    fn new(call: &Arguments<'_>, input: &Plan, creates_empty: bool) -> Result<Self> {
        let length = |name| {
            call.optional(name).map(|length| length.filter(|length| *length != Duration::ZERO))
        };
        let period = length("period")?;
        let Some(every) = length("every")?.or(period) else {
            return invalid("at least one of every and period must be set and not zero");
        };
        let windows = Windows {
            period: period.unwrap_or(every),
            offset: call.or("offset", Duration::ZERO)?,
            ..Windows::new(every, call.location()?)?
        };
        if creates_empty && input.bounds.is_none() {
            return invalid("empty windows need bounds; call range() first");
        }
        Ok(Self {
            windows,
            bounds: input.bounds.unwrap_or(Bounds::ALL),
            creates_empty,
            time_column: call.time_column()?,
        })
    }

    fn cut(&self, ctx: &Context, table: &Table) -> Result<Cuts> {
        let (times, memory) =
            (table.times(&self.time_column)?, ctx.meter.reserve(table.rows * size_of::<usize>())?);
        if self.windows.every == Duration::INFINITE {
            let whole =
                (self.creates_empty || table.rows > 0).then_some((self.bounds, 0..table.rows));
            return Ok(Cuts {
                rows: (0..table.rows).collect(),
                windows: whole.into_iter().collect(),
                _memory: memory,
            });
        }
        let mut rows: Vec<_> = (0..table.rows).filter(|row| times.time(*row).is_some()).collect();
        let time = |row: &usize| times.time(*row).unwrap_or_default();
        if !rows.is_sorted_by_key(time) {
            sort_with(ctx, &mut rows, &|a, b| time(a).cmp(&time(b)))?;
        }
        let mut indexes = if self.creates_empty {
            self.windows.overlapping(self.bounds)?
        } else {
            self.windows.first_after(self.bounds.start)..i64::MAX
        };
        let (mut windows, mut part) = (Vec::<(Bounds, Range<usize>)>::new(), 0..0);
        while let Some(window) = indexes
            .next()
            .map(|index| self.windows.get(index))
            .filter(|window| window.start < self.bounds.stop)
        {
            ctx.meter.work(1)?;
            part.start +=
                rows[part.start..].iter().take_while(|row| time(row) < window.start).count();
            part.end += rows[part.end..].iter().take_while(|row| time(row) < window.stop).count();
            let window = window.intersect(self.bounds);
            if part.is_empty() && !self.creates_empty {
                let Some(next) = rows.get(part.start) else { break };
                indexes.start = indexes.start.max(self.windows.first_after(time(next)));
            } else if !window.is_empty() && windows.last().is_none_or(|(last, _)| *last != window) {
                memory.grow(2 * size_of::<Bounds>())?;
                windows.push((window, part.clone()));
            }
        }
        Ok(Cuts { rows, windows, _memory: memory })
    }
}

impl Cuts {
    /// Returns the rows of a window in the order of the table.
    fn rows_of(&self, index: usize) -> Cow<'_, [usize]> {
        let mut rows = Cow::from(&self.rows[self.windows[index].1.clone()]);
        if !rows.is_sorted() {
            rows.to_mut().sort_unstable();
        }
        rows
    }
}

fn window(call: &Arguments<'_>, input: Stream, creates_empty: bool) -> Result<Value> {
    let cutter = Cutter::new(call, &input, creates_empty)?;
    let names = [call.text_or("startColumn", "_start")?, call.text_or("stopColumn", "_stop")?];
    let has_usual_bounds = [&*names[0], &names[1]] == ["_start", "_stop"];
    let is_usual = has_usual_bounds
        && &*cutter.time_column == "_time"
        && cutter.windows.every != Duration::INFINITE;
    let step =
        if is_usual { Step::Window { windows: cutter.windows.clone() } } else { Step::Other };
    let change = move |ctx: &Rc<Context>, table: Table| -> Result<Tables> {
        let (cuts, names) = (cutter.cut(ctx, &table)?, names.clone());
        Ok(Box::new((0..cuts.windows.len()).map(move |index| {
            let (mut part, (window, _)) = (table.take(&cuts.rows_of(index)), &cuts.windows[index]);
            part.set(Column::key(Text::clone(&names[0]), Value::Time(window.start)));
            part.set(Column::key(Text::clone(&names[1]), Value::Time(window.stop)));
            Ok(part)
        })))
    };
    let plan = Plan { has_series_keys: false, ..rebounding(call, step, input, Rc::new(change))? };
    Ok(if has_usual_bounds { plan } else { call.transform(Step::Other, Rc::new(plan), regroup)? }
        .into())
}

fn aggregate_window(call: &Arguments<'_>) -> Result<Value> {
    let (input, function, name) = (call.input()?, call.get("fn")?, call.column()?);
    let creates_empty = call.or("createEmpty", true)?;
    let (source, target) = (call.text_or("timeSrc", "_stop")?, call.text_or("timeDst", "_time")?);
    let is_usual = matches!(&*source, "_start" | "_stop")
        && &*target == "_time"
        && !matches!(&*name, "_time" | "_start" | "_stop");
    if let Value::Builtin(function) = function
        && let Some(aggregate) = Aggregate::named(function.name)
        && is_usual
    {
        let cutter = Cutter::new(call, &input, creates_empty)?;
        return Fused { cutter, aggregate, name, takes_start: &*source == "_start" }
            .plan(call, input);
    }
    let windows = window(call, input, creates_empty)?;
    unwindow(
        call,
        &interpret::call(
            call.ctx,
            &function,
            &[("column", Value::String(name))],
            Some(windows),
            call.position,
        )?,
    )
}

/// Gives the aggregates of windows their times, and merges them into one table for each series.
fn unwindow(call: &Arguments<'_>, aggregates: &Value) -> Result<Value> {
    let (input, creates_empty) = (Stream::from_value(aggregates)?, call.or("createEmpty", true)?);
    let (source, target) = (call.text_or("timeSrc", "_stop")?, call.text_or("timeDst", "_time")?);
    let bounds = bound_columns(input.bounds.unwrap_or(Bounds::ALL));
    let plan = call.transform(Step::Other, input, move |ctx, tables| {
        let mut groups = Groups::new(ctx);
        for table in tables {
            let mut table = if creates_empty { filled(table?) } else { table? };
            table.set(Column {
                is_key: false,
                name: Text::clone(&target),
                ..table.times(&source)?.clone()
            });
            bounds.iter().for_each(|column| table.set(column.clone()));
            if table.rows > 0 {
                groups.add(table)?;
            }
        }
        Ok(Box::new(groups))
    });
    Ok(plan?.into())
}

/// Gives an empty table a row of nulls.
fn filled(table: Table) -> Table {
    if table.rows > 0 {
        return table;
    }
    Table {
        columns: table.columns.iter().map(|column| column.take_or_null(&[None])).collect(),
        rows: 1,
    }
}

/// `aggregateWindow` of a basic aggregate, which needs no table for each window.
struct Fused {
    cutter: Cutter,
    aggregate: Aggregate,
    name: Text,
    takes_start: bool,
}

impl Fused {
    fn plan(self, call: &Arguments<'_>, input: Stream) -> Result<Value> {
        let Self { aggregate, cutter: Cutter { ref windows, bounds, .. }, .. } = self;
        let is_usual = &*self.name == "_value" && windows.every != Duration::INFINITE;
        let step = if is_usual {
            Step::AggregateWindow { windows: windows.clone(), aggregate }
        } else {
            Step::Other
        };
        let (fused, has_series_keys) = (Rc::new(self), input.has_series_keys);
        let plan = call.transform(step, input, move |ctx, tables| {
            let tables = tables.map(move |table| {
                table.map(|mut table| {
                    bound_columns(bounds).into_iter().for_each(|column| table.set(column));
                    table
                })
            });
            let tables = if has_series_keys { Box::new(tables) } else { regroup(ctx, tables)? };
            let (ctx, fused) = (Rc::clone(ctx), Rc::clone(&fused));
            Ok(Box::new(
                tables
                    .map(move |table| fused.apply(&ctx, &table?))
                    .filter(|table| !matches!(table, Ok(Table { rows: 0, .. }))),
            ))
        })?;
        Ok(Plan { has_series_keys, ..plan }.into())
    }

    fn apply(&self, ctx: &Context, table: &Table) -> Result<Table> {
        let (column, kind) = self.aggregate.operand(table, &self.name)?;
        let cuts = self.cutter.cut(ctx, table)?;
        ctx.afford(
            cuts.windows.len(),
            table.columns.iter().filter(|column| !column.is_key).count() * size_of::<Value>(),
        )?;
        let (mut times, mut values, mut selected) = (Vec::new(), Vec::new(), Vec::new());
        for (index, (window, part)) in cuts.windows.iter().enumerate() {
            ctx.meter.work(1 + part.len())?;
            let rows = cuts.rows_of(index);
            let rows = rows.iter().copied();
            if self.aggregate.selects_row() {
                let row = self.aggregate.select(column, rows);
                if row.is_none() && !self.cutter.creates_empty {
                    continue;
                }
                selected.push(row);
            } else {
                values.push(self.aggregate.compute(column, rows));
            }
            times.push(if self.takes_start { window.start } else { window.stop });
        }
        let mut result = Table {
            columns: table.columns.iter().map(|column| column.take_or_null(&selected)).collect(),
            rows: times.len(),
        };
        if !self.aggregate.selects_row() {
            result.columns.retain(|column| {
                column.is_key || column.name == self.name || &*column.name == "_time"
            });
            result.replace(Column::from_values(Text::clone(&self.name), kind, values))?;
        }
        result.replace(Column::times("_time", times))?;
        Ok(result)
    }
}

fn timed_average(call: &Arguments<'_>) -> Result<Value> {
    let input = call.input()?;
    call.get::<Duration>("period")?;
    let cutter = Cutter::new(call, &input, false)?;
    Fused { cutter, aggregate: Aggregate::Mean, name: call.column()?, takes_start: false }
        .plan(call, input)
}

/// Sums the mean rates of the series of each group, for each window.
fn rate(call: &Arguments<'_>) -> Result<Value> {
    let unit = Value::Duration(call.or("unit", Duration::SECOND)?);
    let rates = call.pipe(
        call.get("tables")?,
        "derivative",
        &[("nonNegative", Value::Bool(true)), ("unit", unit)],
    )?;
    let means = call.pipe(window(call, Stream::from_value(&rates)?, true)?, "mean", &[])?;
    let mut columns: Vec<Value> = call.or("groupColumns", Vec::new())?;
    columns.extend(["_start".into(), "_stop".into()]);
    let groups = call.pipe(means, "group", &[("columns", Value::array(columns))])?;
    unwindow(call, &call.pipe(groups, "sum", &[])?)
}
