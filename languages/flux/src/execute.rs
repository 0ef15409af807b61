//! Runs plans. Tables are pulled one by one, and a stream that is used twice is computed once.

use std::collections::HashMap;
use std::rc::Rc;

use crate::context::Context;
use crate::error::{Result, over_limit};
use crate::meter::Reservation;
use crate::plan::{Plan, Step, Stream};
use crate::reads;
use crate::table::{COLUMNS_MAX, Table, Tables};

pub(crate) struct Execution<'a> {
    ctx: &'a Rc<Context>,
    consumers: HashMap<*const Plan, usize>,
    shared: HashMap<*const Plan, Rc<Buffer>>,
    /// Whether a step writes, so that the streams must be run to their ends.
    pub(crate) writes: bool,
}

/// All tables of a stream, in memory.
pub(crate) struct Buffer {
    pub(crate) tables: Vec<Table>,
    _memory: Reservation,
}

impl<'a> Execution<'a> {
    pub(crate) fn new<'s>(
        ctx: &'a Rc<Context>,
        results: impl IntoIterator<Item = &'s Stream>,
    ) -> Self {
        let (mut consumers, mut writes) = (HashMap::new(), false);
        let mut pending: Vec<_> = results.into_iter().collect();
        while let Some(stream) = pending.pop() {
            let count = consumers.entry(Rc::as_ptr(stream)).or_insert(0);
            *count += 1;
            writes |= stream.writes();
            if *count == 1 {
                pending.extend(&stream.inputs);
            }
        }
        Self { ctx, consumers, shared: HashMap::new(), writes }
    }

    pub(crate) fn includes(&self, stream: &Stream) -> bool {
        self.consumers.contains_key(&Rc::as_ptr(stream))
    }

    pub(crate) fn is_shared(&self, stream: &Stream) -> bool {
        self.consumers.get(&Rc::as_ptr(stream)).is_some_and(|count| *count > 1)
    }

    pub(crate) fn open(&mut self, stream: &Stream) -> Result<Tables> {
        if !self.is_buffered(stream) {
            return self.compute(stream);
        }
        if let Some(buffer) = self.shared.get(&Rc::as_ptr(stream)) {
            return Ok(Rc::clone(buffer).replay());
        }
        let buffer = Rc::new(Buffer::fill(self.ctx, self.compute(stream)?)?);
        self.shared.insert(Rc::as_ptr(stream), Rc::clone(&buffer));
        Ok(buffer.replay())
    }

    /// A whole bucket is not buffered: each consumer reads what its own filters choose.
    fn is_buffered(&self, stream: &Stream) -> bool {
        let mut first = stream;
        while matches!(first.step, Step::Range(_))
            || (matches!(first.step, Step::Filter { .. }) && first.bounds.is_none())
        {
            first = &first.inputs[0];
        }
        self.is_shared(stream) && !matches!(first.step, Step::From(_))
    }

    fn compute(&mut self, stream: &Stream) -> Result<Tables> {
        let (ctx, mut first, mut steps) = (self.ctx, stream, Vec::new());
        let mut is_stored_summary = false;
        while let [input] = &first.inputs[..] {
            is_stored_summary = is_stored_summary || summarizes_storage(first);
            if !is_stored_summary && self.is_buffered(input) {
                break;
            }
            steps.push(Rc::clone(first));
            first = input;
        }
        steps.reverse();
        let (tables, done) = if let Step::From(bucket) = &first.step {
            let read = ctx.bucket_name(bucket).and_then(|bucket| reads::open(ctx, &bucket, &steps));
            let (tables, done) = read.map_err(|error| error.at(first.position))?;
            (supervise(ctx, first, Ok(tables))?, done)
        } else {
            let inputs =
                first.inputs.iter().map(|input| self.open(input)).collect::<Result<_>>()?;
            (supervise(ctx, first, (first.operation)(ctx, inputs))?, 0)
        };
        steps[done..].iter().try_fold(tables, |tables, step| apply(ctx, step, tables))
    }
}

impl Buffer {
    pub(crate) fn fill(ctx: &Context, tables: impl Iterator<Item = Result<Table>>) -> Result<Self> {
        let memory = ctx.meter.reservation();
        let tables =
            tables.map(|table| table.and_then(|table| memory.grow(table.bytes()).map(|()| table)));
        Ok(Self { tables: tables.collect::<Result<_>>()?, _memory: memory })
    }

    pub(crate) fn replay(self: Rc<Self>) -> Tables {
        Box::new((0..self.tables.len()).map(move |index| Ok(self.tables[index].clone())))
    }
}

/// Runs one step that has one input.
pub(crate) fn apply(ctx: &Rc<Context>, step: &Plan, input: Tables) -> Result<Tables> {
    supervise(ctx, step, (step.operation)(ctx, vec![input]))
}

/// Returns whether storage may compute a step. Such a step reads for itself even if it shares its
/// input, because buffered rows would lack the downsampled times.
fn summarizes_storage(plan: &Plan) -> bool {
    use Step::{Aggregate, AggregateWindow, Distinct, Filter, Group, Keep, Keys, Range, Window};
    if !matches!(plan.step, Aggregate(_) | AggregateWindow { .. } | Distinct(_) | Keys) {
        return false;
    }
    let mut input = &plan.inputs[0];
    while let Range(_) | Filter { .. } | Group(_) | Keep(_) | Step::Drop(_) | Window { .. } =
        input.step
    {
        input = &input.inputs[0];
    }
    matches!(input.step, Step::From(_))
}

/// Counts each table of a step, and gives the step's position to its errors.
fn supervise(ctx: &Rc<Context>, step: &Plan, tables: Result<Tables>) -> Result<Tables> {
    let (ctx, function, position) = (Rc::clone(ctx), step.function, step.position);
    let tables = tables.map_err(|error| error.in_call(function, position))?;
    Ok(Box::new(tables.map(move |table| {
        let counted = table.and_then(|table| {
            if table.columns.len() > COLUMNS_MAX {
                return over_limit(format!("a table has more than {COLUMNS_MAX} columns"));
            }
            ctx.afford(1, table.bytes() + table.rows * size_of::<usize>()).map(|()| table)
        });
        counted.map_err(|error| error.in_call(function, position))
    })))
}
