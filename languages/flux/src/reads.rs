//! The part of a plan that storage answers.
//!
//! Filters become conditions of scans. Other steps are not replaced: storage gives them few rows from which they
//! compute the same tables as from all, such as the highest value of each window. So what a step means is
//! written once, in `tables`. Only `pivot` is left out, because stored rows have its shape already.
//!
//! | module | holds |
//! |---|---|
//! | `predicate`, `condition` | a filter's function as a condition; that condition for one field |
//! | `rows`, `aggregates` | the scans of one measurement |
//! | `series`, `points`, `layout` | batches to series, and series to tables |
//! | `reduction`, `pivot` | steps that need less than all rows; steps that need whole rows |

mod aggregates;
mod condition;
mod layout;
mod pivot;
mod points;
mod predicate;
mod reduction;
mod rows;
mod series;

use std::rc::Rc;

use influxql::TimeRange;

use self::layout::Layout;
use self::predicate::Filters;
use self::rows::{Fields, Parts, Scans};
use crate::context::Context;
use crate::error::{Result, invalid};
use crate::execute::{Buffer, apply};
use crate::meter::Reservation;
use crate::plan::{Aggregate, Step, Stream};
use crate::table::{Table, Tables};
use crate::windows::Bounds;

/// What `from`, `range` and the first filters choose.
struct Selection {
    ctx: Rc<Context>,
    bounds: Bounds,
    filters: Filters,
    /// By the names of their measurements.
    scans: Vec<Scans>,
    _memory: Reservation,
}

/// `steps` follow `from()`, in order. Returns tables, and how many of the steps they include.
pub(crate) fn open(ctx: &Rc<Context>, bucket: &str, steps: &[Stream]) -> Result<(Tables, usize)> {
    let (mut bounds, mut filters, mut done) = (None, Filters::default(), 0);
    for step in steps {
        match &step.step {
            Step::Range(range) if bounds.is_none() => bounds = Some(*range),
            Step::Filter { predicate, keeps_empty: false } if predicate::is_plain(predicate) => {
                filters.add(ctx, predicate)?
            }
            _ => break,
        }
        done += 1;
    }
    let Some(bounds) = bounds else {
        return invalid(format!(
            "cannot submit unbounded read to {bucket:?}; call range() directly after from()"
        ));
    };
    let (selection, rest) =
        (Rc::new(Selection::new(ctx, bucket, bounds, filters)?), &steps[done..]);
    let (tables, more) = match rest {
        [group, selector, ..] if reduction::groups_series(group) => match selector.step {
            Step::Aggregate(Aggregate::First | Aggregate::Last)
                if !selection.filters.has_left_storage =>
            {
                (ends_by_time(&selection, selector)?, 0)
            }
            // A group holds all its input, so it gets only one row of each series.
            Step::Aggregate(Aggregate::Min | Aggregate::Max) if ctx.source.pushes_down() => {
                (selected(&selection, selector)?, 0)
            }
            _ => read(&selection, rest)?,
        },
        _ => read(&selection, rest)?,
    };
    Ok((tables, done + more))
}

/// Returns tables for some steps, and how many of them they include.
fn read(selection: &Rc<Selection>, steps: &[Stream]) -> Result<(Tables, usize)> {
    if let Some(pivoted) = pivot::open(selection, steps) {
        return Ok(pivoted);
    }
    let mut rows_max = None;
    if selection.ctx.source.pushes_down() && selection.filters.leaves_whole_series() {
        if let Some((tables, done)) = reduction::open(selection, steps) {
            return Ok((tables?, done));
        }
        if let Some(Step::Limit { count, offset }) = steps.first().map(|first| &first.step) {
            rows_max = count.checked_add(*offset);
        }
    }
    let tables = selection.each(move |selection, scans| {
        let (layout, mut scans) = (selection.layout(scans), scans.clone());
        rows_max.map(|count| scans.bound_to_first(count)).transpose()?;
        let mut parts = Parts::new(scans, Fields::Apart);
        let parts = std::iter::from_fn(move || parts.next_part().transpose());
        Ok(flatten(parts.map(move |part| Ok(layout.tables(part?)))))
    });
    Ok((selection.filtered(tables), 0))
}

fn selected(selection: &Rc<Selection>, selector: &Stream) -> Result<Tables> {
    apply(&selection.ctx, selector, read(selection, std::slice::from_ref(selector))?.0)
}

/// Returns the first or last row of each series, oldest first. Elsewhere these selectors go by the order of
/// rows, but InfluxDB's storage answers them after `group`, and there they go by time.
fn ends_by_time(selection: &Rc<Selection>, selector: &Stream) -> Result<Tables> {
    let mut ends = Buffer::fill(&selection.ctx, selected(selection, selector)?)?;
    ends.tables
        .sort_by_cached_key(|table| table.find(condition::TIME).and_then(|times| times.time(0)));
    Ok(Rc::new(ends).replay())
}

impl Selection {
    fn new(ctx: &Rc<Context>, bucket: &str, bounds: Bounds, filters: Filters) -> Result<Self> {
        let (condition, times) = (filters.condition(), times_of(bounds));
        let mut measurements =
            ctx.source.measurements(bucket, condition.measurements().as_deref())?;
        measurements.sort_by(|one, other| one.schema().name.cmp(&other.schema().name));
        let (mut scans, pushes_down) = (Vec::new(), ctx.source.pushes_down());
        let memory = ctx.meter.reservation();
        for measurement in measurements.into_iter().filter(|_| times.min <= times.max) {
            let reads = condition.reads(measurement.schema(), times, &memory)?;
            if !reads.is_empty() {
                scans.push(Scans { measurement, reads, pushes_down, meter: ctx.meter.clone() });
            }
        }
        Ok(Self { ctx: Rc::clone(ctx), bounds, filters, scans, _memory: memory })
    }

    fn layout(&self, scans: &Scans) -> Rc<Layout> {
        Rc::new(Layout::new(scans.measurement.schema(), self.bounds))
    }

    /// Reads each measurement once the tables of those before it are taken.
    fn each(self: &Rc<Self>, read: impl Fn(&Self, &Scans) -> Result<Tables> + 'static) -> Tables {
        let this = Rc::clone(self);
        flatten((0..self.scans.len()).map(move |index| read(&this, &this.scans[index])))
    }

    /// Applies what storage has not tested of the filters.
    fn filtered(self: &Rc<Self>, tables: Tables) -> Tables {
        let this = Rc::clone(self);
        let filter = move |table: Result<Table>| this.filters.apply(&this.ctx, table?);
        Box::new(tables.map(filter).filter_map(Result::transpose))
    }
}

fn times_of(bounds: Bounds) -> TimeRange {
    TimeRange { min: bounds.start, max: bounds.stop.saturating_sub(1) }.intersect(TimeRange::ALL)
}

fn flatten(streams: impl Iterator<Item = Result<Tables>> + 'static) -> Tables {
    Box::new(
        streams.flat_map(|tables| {
            tables.unwrap_or_else(|error| Box::new(std::iter::once(Err(error))))
        }),
    )
}
