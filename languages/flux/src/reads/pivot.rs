//! Answers `pivot` by `_time` and `_field` with one table for each series, also after `last`.
//!
//! If a filter on fields follows, storage leaves out rows that fail it. The filter still runs.

use std::collections::{BTreeMap, btree_map};
use std::rc::Rc;

use influxql::{Filter, Fold, Operator};

use super::aggregates::{Function, Partial, WHOLE};
use super::condition::is_comparable;
use super::layout::{FIELD_PLACE, Layout, OWN_COLUMNS, TIME_PLACE, VALUE_PLACE};
use super::points::Points;
use super::predicate::{Translator, is_plain, terms};
use super::rows::{Fields, Parts, Scans};
use super::series::Series;
use super::{Selection, flatten};
use crate::column::{Cells, Column};
use crate::error::Result;
use crate::meter::Meter;
use crate::plan::{Aggregate, Step, Stream};
use crate::table::{Table, Tables};
use crate::value::{Closure, Text, Value};

/// Returns the tables of the first steps, and their number, if they end with such a pivot.
pub(super) fn open(selection: &Rc<Selection>, steps: &[Stream]) -> Option<(Tables, usize)> {
    let step = |index: usize| steps.get(index).map(|plan| &plan.step);
    let pushes_down = selection.ctx.source.pushes_down();
    let takes_last = pushes_down && matches!(step(0)?, Step::Aggregate(Aggregate::Last));
    let fits = |scans: &Scans| {
        let is_free = |field: &String| {
            !OWN_COLUMNS.contains(&field.as_str())
                && !scans.measurement.schema().tags.contains(field)
        };
        scans.can_compute(Function::Fold(Fold::Last))
            && scans.reads.iter().flat_map(|read| &read.fields).all(is_free)
    };
    let pivots = matches!(step(usize::from(takes_last))?, Step::PivotFields);
    if !pivots || selection.filters.has_rest() || !selection.scans.iter().all(fits) {
        return None;
    }
    if takes_last {
        let read = |selection: &Selection, scans: &Scans| {
            Ok(tables(&selection.layout(scans), &scans.meter, scans.last_values()?))
        };
        return Some((
            Box::new(selection.each(read).map(|table| table.map(in_order_of_fields))),
            2,
        ));
    }
    let filter = match step(1) {
        Some(Step::Filter { predicate, keeps_empty: false })
            if pushes_down && is_plain(predicate) =>
        {
            Some(Rc::clone(predicate))
        }
        _ => None,
    };
    Some((selection.each(move |selection, scans| Ok(rows(selection, scans, filter.as_deref()))), 1))
}

/// Only a pivot of stored rows is sorted by time. Any other adds rows as it meets their times.
fn in_order_of_fields(table: Table) -> Table {
    let mut rows: Vec<_> = (0..table.rows).collect();
    let fields = || table.columns[VALUE_PLACE..].iter().filter(|column| !column.is_key);
    rows.sort_by_cached_key(|row| fields().position(|column| !column.get(*row).is_null()));
    table.take(&rows)
}

fn rows(selection: &Selection, scans: &Scans, filter: Option<&Closure>) -> Tables {
    let narrowed =
        filter.and_then(|function| narrowed(scans, &Translator { ctx: &selection.ctx, function }));
    let (layout, scans, is_narrowed) = (selection.layout(scans), scans.clone(), narrowed.is_some());
    let (mut parts, mut counts) =
        (Parts::new(narrowed.unwrap_or_else(|| scans.clone()), Fields::Together), None);
    flatten(std::iter::from_fn(move || parts.next_part().transpose()).map(move |part| {
        let mut part = part?;
        // A field has a column even if all its values are in rows that were left out.
        for series in part
            .iter_mut()
            .filter(|one| is_narrowed && one.fields.len() < scans.reads[0].fields.len())
        {
            let counts = match &counts {
                Some(counts) => counts,
                None => {
                    counts.insert(scans.partials(Function::Fold(Fold::Count), WHOLE, &|_| true)?)
                }
            };
            for field in fields_of(series, counts) {
                series.fields.entry(*field).or_insert_with(|| Points::new(layout.fields[*field].1));
            }
        }
        Ok(tables(&layout, &scans.meter, part))
    }))
}

fn fields_of<'a>(
    series: &Series<Points>,
    counts: &'a [Series<Vec<Partial>>],
) -> btree_map::Keys<'a, usize, Vec<Partial>> {
    let place = counts.binary_search_by(|other| other.present_tags().cmp(series.present_tags()));
    place.map(|place| &counts[place].fields).map(BTreeMap::keys).unwrap_or_default()
}

/// Adds the comparisons of fields that a filter has to the only read, if there are any.
fn narrowed(scans: &Scans, filter: &Translator<'_>) -> Option<Scans> {
    let mut narrowed = scans.clone();
    let [read] = &mut narrowed.reads[..] else { return None };
    let test = |term| {
        let (name, operator, value) = filter.value_test(term)?;
        let field = read.fields.iter().position(|field| field == name)?;
        is_comparable(scans.measurement.schema().field_type(name)?, &value)
            .then_some(Filter::Field { field, operator, value })
    };
    let tests: Vec<_> =
        terms(&filter.function.lambda.result).into_iter().filter_map(test).collect();
    tests.first()?;
    read.filter = Filter::joined(Operator::And, tests.into_iter().chain([read.filter.clone()]));
    Some(narrowed)
}

fn tables(layout: &Rc<Layout>, meter: &Meter, series: Vec<Series<Points>>) -> Tables {
    let (layout, meter) = (Rc::clone(layout), meter.clone());
    Box::new(series.into_iter().map(move |series| table(&layout, &meter, series)))
}

fn table(layout: &Layout, meter: &Meter, series: Series<Points>) -> Result<Table> {
    let mut columns = layout.columns(&series);
    columns.drain(VALUE_PLACE..=FIELD_PLACE);
    let (mut all_times, mut fields) = (Vec::new(), Vec::with_capacity(series.fields.len()));
    for (field, points) in series.fields {
        let (kind, (times, cells)) = (points.kind, points.sorted());
        if times != all_times {
            all_times.extend(&times);
            all_times.sort();
            all_times.dedup();
        }
        meter.work(all_times.len())?;
        fields.push((times, Column::new(Text::clone(&layout.fields[field].0), kind, cells)));
    }
    for (times, mut column) in fields {
        if times != all_times {
            series.memory.grow(all_times.len() * size_of::<Value>())?;
            let mut own = times.iter().enumerate().peekable();
            let rows = all_times.iter().map(|time| {
                std::iter::from_fn(|| own.next_if(|(_, next)| *next == time))
                    .last()
                    .map(|(row, _)| row)
            });
            column = column.take_or_null(&rows.collect::<Vec<_>>());
        }
        columns.push(column);
    }
    let rows = all_times.len();
    columns[TIME_PLACE].cells = Cells::Integers(Rc::new(all_times));
    Ok(Table { columns, rows })
}
