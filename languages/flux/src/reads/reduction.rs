//! Finds steps that need one row of each window or of each series, and reads only such rows.

use std::collections::HashMap;
use std::rc::Rc;

use influxql::{DataType, Fold, Grid, Value as Stored};

use super::aggregates::{DAY_NS, Function, Partial, WHOLE};
use super::condition::{FIELD, MEASUREMENT, TIME, VALUE};
use super::layout::{FIELD_PLACE, column_of, filled};
use super::points::Points;
use super::rows::Scans;
use super::series::Series;
use super::{Selection, flatten, times_of};
use crate::column::{Column, Kind};
use crate::context::Context;
use crate::error::Result;
use crate::execute::apply;
use crate::plan::{Aggregate, Step, Stream};
use crate::table::{Table, Tables};
use crate::tables::regroup::regroup;
use crate::value::{Text, Value};
use crate::windows::{Bounds, Windows};

const MILLISECOND_NS: i64 = 1_000_000;
const COUNT: Function = Function::Fold(Fold::Count);
const LAST: Function = Function::Fold(Fold::Last);

/// Calls of `keep`, `drop` and at most one `group`. They append whole series to each other.
#[derive(Clone)]
struct Regrouping(Vec<Stream>);

#[derive(Clone)]
struct Reduction {
    regrouping: Regrouping,
    function: Function,
    windows: Option<Windows>,
    grid: Grid,
}

/// Returns tables for some steps, and how many of them they include, if those need less than all rows.
pub(super) fn open(selection: &Rc<Selection>, steps: &[Stream]) -> Option<(Result<Tables>, usize)> {
    let regrouping = Regrouping::leading(steps)?;
    let rest = &steps[regrouping.0.len()..];
    let has_history = || selection.scans.iter().any(Scans::has_history);
    let (aggregate, windows, length) =
        match (&rest.first()?.step, rest.get(1).map(|plan| &plan.step)) {
            (Step::Distinct(name), _) if [TIME, VALUE].contains(&&**name) => return None,
            (Step::Distinct(_) | Step::Keys, _) => {
                return Some((Ok(series(selection, &regrouping)?), 0));
            }
            (Step::AggregateWindow { windows, aggregate, .. }, _) => (*aggregate, Some(windows), 1),
            // These return the time of a row, which storage does not tell.
            (Step::Aggregate(Aggregate::Min | Aggregate::Max), _)
            | (Step::Window { .. }, Some(Step::Aggregate(Aggregate::Min | Aggregate::Max))) => {
                return None;
            }
            (Step::Window { windows, .. }, Some(Step::Aggregate(aggregate))) => {
                (*aggregate, Some(windows), 2)
            }
            (Step::Aggregate(aggregate), _) => (*aggregate, None, 1),
            (Step::Limit { count: 1, offset: 0 }, _) if !has_history() => {
                (Aggregate::First, None, 1)
            }
            (Step::Tail { count: 1, offset: 0 }, _) if !has_history() => (Aggregate::Last, None, 1),
            _ => return None,
        };
    let grid = windows.map_or(Some(WHOLE), |windows| grid_of(windows, selection.bounds))?;
    let reduction =
        Reduction { regrouping, function: function_of(aggregate), windows: windows.cloned(), grid };
    if !reduction.fits(selection) {
        return None;
    }
    Some(match reduction.function {
        Function::Mean => (reduction.merged(selection), 0),
        COUNT => {
            let (ctx, counting) = (Rc::clone(&selection.ctx), rest[..length].to_vec());
            let groups = reduction
                .merged(selection)
                .and_then(|tables| run(&ctx, &reduction.regrouping.0, tables));
            let counted = groups
                .map(|groups| flatten(groups.map(move |group| counted(&ctx, &counting, group?))));
            // As in `window`, such tables come in the order of their new keys.
            let is_sorted = windows.is_some() && !rest[0].inputs[0].has_series_keys;
            let counted = if is_sorted {
                counted.and_then(|tables| regroup(&selection.ctx, tables))
            } else {
                counted
            };
            (counted, reduction.regrouping.0.len() + length)
        }
        _ => (
            Ok(selection.filtered(
                selection.each(move |selection, scans| reduction.folded(selection, scans)),
            )),
            0,
        ),
    })
}

/// Returns whether a step is a `group` that leaves each series whole.
pub(super) fn groups_series(plan: &Stream) -> bool {
    matches!(&plan.step, Step::Group(names) if !has(names, TIME) && !has(names, VALUE))
}

impl Regrouping {
    fn leading(steps: &[Stream]) -> Option<Self> {
        let regroups = |plan: &&Stream| {
            groups_series(plan) || matches!(plan.step, Step::Keep(_) | Step::Drop(_))
        };
        let this = Self(steps.iter().take_while(regroups).cloned().collect());
        (this.groups().count() < 2).then_some(this)
    }

    fn groups(&self) -> impl Iterator<Item = &Vec<Text>> {
        self.0
            .iter()
            .filter_map(|plan| if let Step::Group(names) = &plan.step { Some(names) } else { None })
    }

    fn keeps(&self, column: &str) -> bool {
        self.0.iter().all(|plan| match &plan.step {
            Step::Keep(names) => has(names, column),
            Step::Drop(names) => !has(names, column),
            _ => true,
        })
    }

    fn keeps_in_key(&self, column: &str) -> bool {
        self.keeps(column) && self.groups().all(|names| has(names, column))
    }
}

impl Reduction {
    fn fits(&self, selection: &Selection) -> bool {
        // Values of several types in one table are an error, which their counts or means would hide.
        let (by_measurement, by_field) =
            (self.regrouping.keeps_in_key(MEASUREMENT), self.regrouping.keeps_in_key(FIELD));
        let mut types = HashMap::new();
        let mut has_one_type = |(index, scans): (usize, &'_ Scans)| {
            let fields = scans.reads.iter().flat_map(|read| &read.fields);
            fields.zip(scans.types()).all(|(field, data_type)| {
                let group = (by_measurement.then_some(index), by_field.then(|| field.clone()));
                *types.entry(group).or_insert(data_type) == data_type
            })
        };
        let keeps_types = !matches!(self.function, COUNT | Function::Mean);
        selection.scans.iter().all(|scans| scans.can_compute(self.function))
            && (keeps_types || selection.scans.iter().enumerate().all(&mut has_one_type))
    }

    fn partials(&self, selection: &Selection, scans: &Scans) -> Result<Vec<Series<Vec<Partial>>>> {
        let regrouping = &self.regrouping;
        let is_beside_key = |name: &str| regrouping.keeps(name) && !regrouping.keeps_in_key(name);
        // A selector returns the other columns of its row too, and the order of the series breaks its ties.
        let tells_series_apart = match self.function {
            Function::Fold(Fold::Min | Fold::Max) => {
                let tags = scans.measurement.schema().tags.iter().map(|tag| column_of(tag));
                tags.chain([FIELD.into(), MEASUREMENT.into()]).any(|name| is_beside_key(&name))
            }
            function => function.selects_end(),
        };
        let needs_all = tells_series_apart || selection.filters.has_rest();
        scans.partials(self.function, self.grid, &|tag| {
            needs_all || regrouping.keeps_in_key(&column_of(tag))
        })
    }

    /// Returns tables of partial results, for a function that also merges those.
    fn folded(&self, selection: &Selection, scans: &Scans) -> Result<Tables> {
        let layout = selection.layout(scans);
        if (self.function, self.grid) == (LAST, WHOLE) {
            return Ok(layout.tables(scans.last_values()?));
        }
        let blanks = layout.blanks(self.partials(selection, scans)?);
        Ok(Box::new(blanks.map(|(blank, data_type, partials)| {
            Ok(filled(
                blank,
                Points::of(data_type, partials.into_iter().map(|one| (one.time, one.value))),
            ))
        })))
    }

    /// Returns a table for each group, with the mean or the count of each window in one row.
    fn merged(&self, selection: &Rc<Selection>) -> Result<Tables> {
        if !self.regrouping.keeps_in_key(MEASUREMENT) {
            return self.merge(selection, &selection.scans);
        }
        let this = self.clone();
        Ok(selection
            .each(move |selection, scans| this.merge(selection, std::slice::from_ref(scans))))
    }

    fn merge(&self, selection: &Selection, all: &[Scans]) -> Result<Tables> {
        let (mut groups, mut places) = (Vec::<(Table, Vec<Partial>)>::new(), HashMap::new());
        let memory = selection.ctx.meter.reservation();
        for scans in all {
            for (blank, _, partials) in
                selection.layout(scans).blanks(self.partials(selection, scans)?)
            {
                let Some(blank) = selection.filters.apply(&selection.ctx, blank)? else { continue };
                memory.grow(blank.bytes() + partials.capacity() * size_of::<Partial>())?;
                let mut place = groups.len();
                if !self.regrouping.0.is_empty() {
                    let key = blank.columns[FIELD_PLACE..]
                        .iter()
                        .filter(|one| self.regrouping.keeps_in_key(&one.name));
                    let key: Vec<_> = key.map(|one| (Text::clone(&one.name), one.get(0))).collect();
                    place = *places.entry(key).or_insert(place);
                }
                match groups.get_mut(place) {
                    Some((_, earlier)) => earlier.extend(partials),
                    None => groups.push((blank, partials)),
                }
            }
        }
        let this = self.clone();
        Ok(Box::new(groups.into_iter().map(move |(blank, partials)| {
            memory.shrink_to(memory.bytes().saturating_sub(size_of_val(&partials[..])));
            Ok(filled(blank, this.by_window(partials)))
        })))
    }

    fn by_window(&self, mut partials: Vec<Partial>) -> Points {
        partials.sort_by_key(|one| one.time);
        let window = |one: &Partial| match &self.windows {
            Some(windows)
                if windows.every.nanoseconds == self.grid.step
                    && windows.location.zone.is_none() =>
            {
                one.time
            }
            Some(windows) => windows.index_at(one.time),
            None => 0,
        };
        let points = partials.chunk_by(|one, next| window(one) == window(next)).map(|parts| {
            let count: i64 = parts.iter().map(|one| one.count).sum();
            let sum: f64 = parts.iter().filter_map(|one| one.value.as_float()).sum();
            (
                parts[0].time,
                if self.function == COUNT {
                    Stored::Integer(count)
                } else {
                    Stored::Float(sum / count as f64)
                },
            )
        });
        Points::of(if self.function == COUNT { DataType::Integer } else { DataType::Float }, points)
    }
}

/// Counts a table that has one row for each window with values, and replaces each 1 by that row's value.
fn counted(ctx: &Rc<Context>, steps: &[Stream], table: Table) -> Result<Tables> {
    let column = table.column(VALUE)?.clone();
    let mut counts = (0..table.rows).map(move |row| column.get(row));
    Ok(Box::new(run(ctx, steps, Box::new(std::iter::once(Ok(table))))?.map(move |table| {
        let mut table = table?;
        let ones = table.column(VALUE)?;
        let values = (0..table.rows).map(|row| match ones.get(row) {
            Value::Int(1) => counts.next().unwrap_or_default(),
            empty => empty,
        });
        table.set(Column::from_values(VALUE, Kind::Int, values));
        Ok(table)
    })))
}

/// Returns one row of each table, for steps that read only group keys.
fn series(selection: &Rc<Selection>, regrouping: &Regrouping) -> Option<Tables> {
    fn blanks<T: 'static>(selection: &Selection, scans: &Scans, series: Vec<Series<T>>) -> Tables {
        Box::new(selection.layout(scans).blanks(series).map(|(blank, ..)| Ok(blank)))
    }
    let needs_fields =
        regrouping.keeps(FIELD) || regrouping.keeps(VALUE) || selection.filters.has_rest();
    let read = move |selection: &Selection, scans: &Scans| {
        let read = &scans.reads[0];
        let takes_any_row = read.fields.len() == scans.measurement.schema().fields.len()
            && read.filter.tests_only_tags();
        Ok(if takes_any_row && !needs_fields && !scans.has_history() {
            blanks(selection, scans, scans.list()?)
        } else if let Some(last_rows) = scans.last_rows()? {
            blanks(selection, scans, last_rows)
        } else {
            blanks(selection, scans, scans.partials(COUNT, WHOLE, &|_| true)?)
        })
    };
    selection
        .scans
        .iter()
        .all(|scans| scans.can_compute(COUNT))
        .then(|| selection.filtered(selection.each(read)))
}

fn run(ctx: &Rc<Context>, steps: &[Stream], tables: Tables) -> Result<Tables> {
    steps.iter().try_fold(tables, |tables, step| apply(ctx, step, tables))
}

fn function_of(aggregate: Aggregate) -> Function {
    match aggregate {
        Aggregate::Count => COUNT,
        Aggregate::Sum => Function::Fold(Fold::Sum),
        Aggregate::Mean => Function::Mean,
        Aggregate::Min => Function::Fold(Fold::Min),
        Aggregate::Max => Function::Fold(Fold::Max),
        Aggregate::First => Function::Fold(Fold::First),
        Aggregate::Last => LAST,
    }
}

/// Returns a grid whose intervals each lie within one window, if storage can aggregate by one.
fn grid_of(windows: &Windows, bounds: Bounds) -> Option<Grid> {
    let Windows { every, period, offset, location } = windows;
    // Months that are shifted by days may overlap or leave gaps at their ends.
    let step = match (every.months, every.nanoseconds) {
        (0, step @ 1..) if offset.months == 0 => step,
        (1.., 0) if (0..28 * DAY_NS).contains(&offset.nanoseconds) => DAY_NS,
        _ => return None,
    };
    let grid = Grid { step, origin: offset.nanoseconds.checked_sub(location.offset)? };
    let grid = grid.in_zone(location.zone.as_ref(), times_of(bounds))?;
    let is_whole = grid.step % MILLISECOND_NS == 0 && grid.origin % MILLISECOND_NS == 0;
    (every == period && is_whole).then_some(grid)
}

fn has(names: &[Text], name: &str) -> bool {
    names.iter().any(|one| **one == *name)
}
