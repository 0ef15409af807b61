//! The skeleton of the aggregates: rows are added to a state, states merge, and the last one is
//! finished as a summary.
//!
//! Rows and states arrive in any order. An aggregate that needs the order of time keeps its rows,
//! and its `rollup` keeps its summaries.

use std::collections::BTreeSet;
use std::fmt::{self, Debug};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{self, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};
use expressions::functions::no_such_call;
use expressions::registry::{AggregateProperties, Merge, declare};
use model::schema::TIME_ZONE;
use timelines::curve::Reading;
use values::error::{Error, Result};

use crate::cells::{Cell, Row, column};
use crate::encoding::{Encoded, decode, encode};
use crate::function::{Body, Function, Parameter, Type, invalid};
use crate::{FUNCTIONS, overloads};

// FORMAT: docs/formats/sealed.md, v1. The layout of a view has the registered names.
/// The registered name of `rollup` for the summaries that merge in any order.
const ROLLUP: &str = "__toolkit_rollup";
const PREFIX: &str = "__toolkit_";
const ORDERED_PREFIX: &str = "__toolkit_ordered_";
/// The name of the type of all partial states.
const PARTIAL: &str = "state";

/// What an aggregate knows of some rows.
pub(crate) trait State: Encoded {
    fn merge(&mut self, other: Self) -> Result<()>;

    /// Does the work that was put off, before it is encoded.
    fn settle(&mut self) {}
}

/// A summary that can only take a later one.
pub(crate) trait Consecutive: Encoded + Clone {
    /// Returns its first time and its last.
    fn times(&self) -> (i64, i64);

    fn append(&mut self, later: &Self) -> Result<()>;
}

/// Adds a row to a state, which is `None` before the first row.
type Add<S> = fn(&mut Option<S>, Row<'_>) -> Result<()>;
/// Makes a summary of a type. A window goes on with the state afterwards.
type Finish<S> = fn(&mut S, Type) -> Result<Cell>;

/// Returns the aggregates to register. The overloads of a name share one.
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    let names = FUNCTIONS.iter().filter_map(|function| match &function.body {
        Body::Aggregate { registered, .. } => Some((function.name, registered.as_str())),
        _ => None,
    });
    let aggregate = |(written, registered): (_, &'static str)| {
        let signature = Signature::variadic_any(Volatility::Immutable);
        let needs_order = registered.starts_with(ORDERED_PREFIX);
        let properties = AggregateProperties {
            merge: if needs_order { Merge::Never } else { Merge::By(ROLLUP) },
            ignores_settings: true,
            ..AggregateProperties::UNKNOWN
        };
        Arc::new(declare(Overloads { written, registered, signature }.into(), properties))
    };
    names.collect::<BTreeSet<_>>().into_iter().map(aggregate).collect()
}

/// Returns whether a name in a plan is that of one of these aggregates.
pub fn is_registered_aggregate(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Declares an aggregate whose state is its summary.
pub(crate) fn aggregate<S: State>(
    name: &'static str,
    parameters: &[Parameter],
    returns: Type,
    add: Add<S>,
) -> Function {
    let body = body(format!("{PREFIX}{name}"), add, |state, ty| Ok(Cell::summary(ty, state)));
    Function::new(name, parameters, returns, body)
}

/// Declares an aggregate that needs all its rows to finish.
pub(crate) fn ordered_aggregate<S: State>(
    name: &'static str,
    parameters: &[Parameter],
    returns: Type,
    add: Add<S>,
    finish: Finish<S>,
) -> Function {
    Function::new(name, parameters, returns, body(format!("{ORDERED_PREFIX}{name}"), add, finish))
}

/// Declares `rollup`, or a synonym of it, for summaries that merge in any order.
pub(crate) fn rollup<S: State>(name: &'static str, summary: Parameter) -> Function {
    aggregate::<S>(name, &[summary], summary.1, |state, row| merge(state, row.summary(0)?))
}

/// Declares `rollup` for summaries that must follow each other in time.
pub(crate) fn ordered_rollup<S: Consecutive>(summary: Parameter) -> Function {
    let add: Add<Vec<S>> = |state, row| merge(state, vec![row.summary(0)?]);
    ordered_aggregate("rollup", &[summary], summary.1, add, |parts, ty| {
        parts.sort_by_key(S::times);
        if parts.windows(2).any(|pair| pair[0].times().1 >= pair[1].times().0) {
            return Err(invalid(format!("rollup got values of {} that overlap", ty.name()))
                .hint("roll each series up alone: add its columns to GROUP BY"));
        }
        concatenate(parts.iter().cloned(), ty)
    })
}

/// Makes one summary of parts in the order of time.
pub(crate) fn concatenate<S: Consecutive>(
    mut parts: impl Iterator<Item = S>,
    ty: Type,
) -> Result<Cell> {
    let Some(mut whole) = parts.next() else { return Ok(Cell::Null) };
    parts.try_for_each(|part| whole.append(&part))?;
    Ok(Cell::summary(ty, &whole))
}

pub(crate) fn merge<S: State>(state: &mut Option<S>, other: S) -> Result<()> {
    match state {
        Some(state) => state.merge(other)?,
        None => *state = Some(other),
    }
    Ok(())
}

/// Refuses a group whose rows or summaries have different options.
pub(crate) fn check_same<T: PartialEq>(what: &str, one: T, other: T) -> Result<()> {
    if one == other {
        return Ok(());
    }
    Err(invalid(format!("{what} must be the same in all rows of a group")))
}

/// The state of an aggregate that keeps its readings: its options, and these.
pub(crate) type Readings<O> = (O, Vec<Reading>);
const OPTIONS: &str = "the method, bounds or resolution of an aggregate";

pub(crate) fn keep_reading<O: Copy + PartialEq>(
    state: &mut Option<Readings<O>>,
    options: O,
    reading: Reading,
) -> Result<()> {
    let (known, readings) = state.get_or_insert((options, Vec::new()));
    readings.push(reading);
    check_same(OPTIONS, *known, options)
}

impl<O: Encoded + PartialEq> State for Readings<O> {
    fn merge(&mut self, other: Self) -> Result<()> {
        self.1.extend(other.1);
        check_same(OPTIONS, &self.0, &other.0)
    }

    fn settle(&mut self) {
        // The values order equal times, so that the result does not depend on the plan.
        self.1.sort_by(|a, b| a.time.cmp(&b.time).then(a.value.total_cmp(&b.value)));
    }
}

impl<S: Consecutive> State for Vec<S> {
    fn merge(&mut self, other: Self) -> Result<()> {
        self.extend(other);
        Ok(())
    }
}

fn body<S: State>(registered: String, add: Add<S>, finish: Finish<S>) -> Body {
    let begin = move |function| Box::new(Group { function, add, finish, state: None }) as _;
    Body::Aggregate { registered, begin: Box::new(begin) }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Overloads {
    written: &'static str,
    registered: &'static str,
    signature: Signature,
}

impl Overloads {
    fn find(&self, forms: &[DataType]) -> common::Result<&'static Function> {
        let mut all = overloads(self.written).iter();
        all.find(|function| function.is_aggregate() && function.takes(forms.iter()))
            .map_or_else(|| no_such_call(self.written, forms, "(…)"), Ok)
    }
}

impl AggregateUDFImpl for Overloads {
    fn name(&self) -> &str {
        self.registered
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, forms: &[DataType]) -> common::Result<DataType> {
        Ok(self.find(forms)?.returns.form(TIME_ZONE))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> common::Result<Vec<FieldRef>> {
        let name = format!("{}[{PARTIAL}]", args.name);
        Ok(vec![Arc::new(Field::new(name, DataType::LargeBinary, true))])
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> common::Result<Box<dyn Accumulator>> {
        let forms: Vec<_> = args.expr_fields.iter().map(|one| one.data_type().clone()).collect();
        let function = self.find(&forms)?;
        match &function.body {
            Body::Aggregate { begin, .. } if !args.is_distinct => Ok(begin(function)),
            _ => Err(Error::unsupported(format!("DISTINCT in {}", self.written)).into()),
        }
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

struct Group<S> {
    function: &'static Function,
    add: Add<S>,
    finish: Finish<S>,
    state: Option<S>,
}

impl<S: State> Group<S> {
    fn settled(&mut self) -> Option<&mut S> {
        let state = self.state.as_mut()?;
        state.settle();
        Some(state)
    }
}

impl<S> Debug for Group<S> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.function.name)
    }
}

impl<S: State> Accumulator for Group<S> {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> common::Result<()> {
        let function = self.function;
        let rows = (0..columns[0].len()).map(|index| Row { function, columns, index });
        for row in rows.filter(|row| row.is_complete()) {
            values::token::check()?;
            (self.add)(&mut self.state, row)?;
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> common::Result<()> {
        for bytes in states[0].as_binary::<i64>().iter().flatten() {
            values::token::check()?;
            merge(&mut self.state, decode(PARTIAL, bytes)?)?;
        }
        Ok(())
    }

    fn state(&mut self) -> common::Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::LargeBinary(self.settled().map(|state| encode(PARTIAL, state)))])
    }

    fn evaluate(&mut self) -> common::Result<ScalarValue> {
        let (finish, ty) = (self.finish, self.function.returns);
        let summary = self.settled().map_or(Ok(Cell::Null), |state| finish(state, ty));
        ScalarValue::try_from_array(&column([summary], &ty.form(TIME_ZONE))?, 0)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.state.heap_bytes()
    }
}
