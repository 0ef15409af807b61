//! Which parts of window states an aggregate function needs, and its partial result as expressions of them.

use std::sync::Arc;

use cluster::{NumericPart, ScanColumn, StatePart};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, IsNotNullExpr, Literal, case, is_not_null, lit,
};
use expressions::functions::extremes::End;
use expressions::functions::first_read;
use expressions::functions::keys::FIRST_OF_EQUAL;
use expressions::registry::{self, PartialState};
use model::windows::SketchKind;
use model::{ColumnId, ValueType};
use values::error::Error;

use crate::scan::states::{FieldPart, StateColumn};
use crate::table::declared::as_stored;
use crate::window_states::{Expression, Input, digests, numerics};

type Field = (ColumnId, ValueType);

/// An aggregate function that states answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StateFunction {
    /// One of the columns that every state has: `count(*)`, `min(time)`, `max(time)`.
    Own(StateColumn),
    /// A part that is the partial result as it is: `count`, `sum`, `min`, `max` or a distinct count of a field.
    Part(Field, StatePart),
    Mean(Field),
    /// The mean of a `numeric`, whose partial sum is exact.
    DecimalMean(Field),
    /// A sum or a mean, or else an extreme, of a `numeric` without a precision.
    Numeric(Field, NumericPart),
    /// The value of a field in the first or the last row, or in that which has one.
    Edge {
        field: Field,
        is_last: bool,
        skips_nulls: bool,
        /// Whether it leaves out the rows without a time, which an outer join makes.
        needs_time: bool,
    },
    Percentile(Field),
    /// The value of a group key whose equal values may be written differently, such as a `numeric`.
    Key {
        /// Whether its partial result also says that there is a value.
        has_flag: bool,
    },
}

impl StateFunction {
    /// Returns `None` if states do not answer the function, or it has partial results of other types.
    pub(super) fn of(
        function: &AggregateFunctionExpr,
        filter: Option<&Expression>,
        input: &Input<'_>,
    ) -> Option<Self> {
        if function.name().starts_with(FIRST_OF_EQUAL) && filter.is_none() {
            match (registry::aggregate(function.fun()).state, function.state_fields().ok()?.len()) {
                (PartialState::Extreme(End::Greatest), 1) => {
                    return Some(Self::Key { has_flag: false });
                }
                (PartialState::Edge { is_last: false }, 2) => {
                    return Some(Self::Key { has_flag: true });
                }
                _ => {}
            }
        }
        Self::of_rows(function, filter, input)
    }

    fn of_rows(
        function: &AggregateFunctionExpr,
        filter: Option<&Expression>,
        input: &Input<'_>,
    ) -> Option<Self> {
        use PartialState::{Count, Digest, DistinctSketch, Edge, Extreme, Mean, Sum};
        let (state, arguments) =
            (registry::aggregate(function.fun()).state, function.expressions());
        let argument = input.over_scan(arguments.first()?)?;
        if let Some((field, part)) = numerics::part_for(function, &argument, input.scan) {
            return Self::Numeric(field, part).with_clauses(function, filter, input);
        }
        let (argument, declared) = as_stored(&argument, input.scan)?;
        let column = |expr: &Expression| {
            input.scan.request().columns.get(expr.downcast_ref::<Column>()?.index())
        };
        let field = |expr: &Expression| match column(expr)? {
            ScanColumn::Field(id, value_type) => Some((*id, *value_type)),
            ScanColumn::Time | ScanColumn::Tag(_) => None,
        };
        // Stored numbers have the order of their values; stored texts only tell whether there is one.
        let stored = |has_order: bool| {
            field(argument)
                .filter(|(_, of)| declared.is_none() || !has_order || of.arrow().is_numeric())
        };
        let plain = |expr: &Expression| field(expr).filter(|_| declared.is_none());
        let number = || {
            let cast = argument.downcast_ref::<CastExpr>();
            let cast = cast.filter(|cast| *cast.cast_type() == DataType::Float64);
            let found = plain(cast.map_or(argument, CastExpr::expr));
            found.filter(|(_, value_type)| value_type.arrow().is_numeric())
        };
        let is_time = column(argument) == Some(&ScanColumn::Time);
        let is_constant =
            is_value(argument) && (input.path.is_empty() || arguments[0].is::<Literal>());
        // An outer join makes rows without a time.
        let has_times = input.path.iter().all(|side| !side.is_optional);
        let found = match (state, arguments.len(), function.order_bys()) {
            (Count, 1, []) if (is_time && has_times) || is_constant => Self::Own(StateColumn::Rows),
            (Extreme(end), 1, []) if is_time => {
                Self::Own(end.of((StateColumn::FirstTime, StateColumn::LastTime)))
            }
            (Count, 1, []) => Self::Part(stored(false)?, StatePart::Count),
            (Sum, 1, []) if declared.is_some_and(DataType::is_decimal) => {
                Self::Part(stored(true)?, StatePart::Sum)
            }
            (Sum, 1, []) => Self::Part(plain(argument)?, StatePart::Sum),
            (Extreme(end), 1, []) => {
                Self::Part(stored(true)?, end.of((StatePart::Min, StatePart::Max)))
            }
            (Mean, 1, []) if declared.is_some_and(DataType::is_decimal) => {
                Self::DecimalMean(stored(true)?)
            }
            (Mean, 1, []) => Self::Mean(number()?),
            (DistinctSketch, 1, []) => {
                Self::Part(plain(argument)?, StatePart::Sketch(SketchKind::Distinct))
            }
            (Digest { argument_count }, count, _) if count == argument_count => {
                Self::Percentile(number()?)
            }
            (Edge { is_last }, 1, [order])
                if column(&input.over_scan(&order.expr)?) == Some(&ScanColumn::Time) =>
            {
                let is_last = is_last != order.options.descending;
                Self::Edge {
                    field: stored(true)?,
                    is_last,
                    skips_nulls: function.ignore_nulls(),
                    needs_time: false,
                }
            }
            _ => return None,
        };
        let found = found.with_clauses(function, filter, input)?;
        found.gives_results_of(function, declared).then_some(found)
    }

    /// Returns the function with the `DISTINCT` and the `FILTER` of a call.
    fn with_clauses(
        self,
        function: &AggregateFunctionExpr,
        filter: Option<&Expression>,
        input: &Input<'_>,
    ) -> Option<Self> {
        match filter {
            _ if function.is_distinct() => None,
            None => Some(self),
            Some(filter) => self.filtered(filter, input),
        }
    }

    /// Returns whether states have the partial results of a function over a field with a `declared` type.
    fn gives_results_of(
        self,
        function: &AggregateFunctionExpr,
        declared: Option<&DataType>,
    ) -> bool {
        let Ok(states) = function.state_fields() else { return false };
        let mut types: Vec<&DataType> = states.iter().map(|field| field.data_type()).collect();
        let at = usize::from(matches!(self, Self::DecimalMean(_)));
        let kept = types.get(at).and_then(|result| self.stored_type(declared?, result));
        if let (Some(kept), Some(result)) = (&kept, types.get_mut(at)) {
            *result = kept;
        }
        let has_parts = self.parts().iter().all(|(_, of, part)| part.data_type(*of).is_some());
        has_parts && self.has_types(&types)
    }

    /// Returns the type that states hold a result in, if the projection of the states can give it the declared one.
    fn stored_type(self, declared: &DataType, result: &DataType) -> Option<DataType> {
        let has_same_scale = matches!(
            (declared, result),
            (DataType::Decimal128(_, one), DataType::Decimal128(_, other)) if one == other
        );
        match self {
            _ if declared != result && !has_same_scale => None,
            Self::Part((_, of), part @ (StatePart::Min | StatePart::Max | StatePart::Sum)) => {
                part.data_type(of)
            }
            Self::DecimalMean((_, of)) => StatePart::Sum.data_type(of),
            Self::Edge { field: (_, of), .. } => Some(of.arrow()),
            _ => None,
        }
    }

    /// Returns the function with a `FILTER`.
    fn filtered(mut self, filter: &Expression, input: &Input<'_>) -> Option<Self> {
        if filter.as_ref() == lit(true).as_ref() {
            return Some(self);
        }
        let filter = input.over_scan(filter)?;
        let tested = filter.downcast_ref::<IsNotNullExpr>()?.arg().downcast_ref::<Column>()?;
        match (input.scan.request().columns.get(tested.index())?, &mut self) {
            (ScanColumn::Field(id, value_type), _) => self.where_not_null((*id, *value_type)),
            (ScanColumn::Time, Self::Edge { needs_time, .. }) => {
                *needs_time = true;
                Some(self)
            }
            _ => None,
        }
    }

    /// Returns the function with `FILTER (WHERE field IS NOT NULL)`.
    fn where_not_null(self, tested: Field) -> Option<Self> {
        match self {
            Self::Own(StateColumn::Rows) => Some(Self::Part(tested, StatePart::Count)),
            Self::Own(StateColumn::FirstTime) => Some(Self::Part(tested, StatePart::FirstTime)),
            Self::Own(StateColumn::LastTime) => Some(Self::Part(tested, StatePart::LastTime)),
            Self::Edge { field, is_last, needs_time, .. } => (field == tested)
                .then_some(Self::Edge { field, is_last, skips_nulls: true, needs_time }),
            Self::Part(field, _)
            | Self::Mean(field)
            | Self::DecimalMean(field)
            | Self::Numeric(field, _)
            | Self::Percentile(field) => (field == tested).then_some(self),
            Self::Key { .. } => None,
        }
    }

    fn has_types(self, types: &[&DataType]) -> bool {
        match (self, types) {
            (Self::Own(StateColumn::Rows), [DataType::Int64])
            | (Self::Own(StateColumn::FirstTime | StateColumn::LastTime), [_])
            | (Self::Part(_, StatePart::FirstTime | StatePart::LastTime), [_])
            | (Self::Mean(_), [DataType::UInt64, DataType::Float64]) => true,
            (Self::DecimalMean((_, of)), [DataType::UInt64, sum]) => {
                StatePart::Sum.data_type(of).as_ref() == Some(*sum)
            }
            (Self::Part((_, of), part), [one]) => part.data_type(of).as_ref() == Some(*one),
            (Self::Edge { field: (_, of), .. }, [one, _, DataType::Boolean]) => **one == of.arrow(),
            (Self::Percentile(_), types) => types.iter().copied().eq(&digests::types()),
            _ => false,
        }
    }

    /// Returns whether it depends on more than the last row of each series.
    pub(super) fn needs_all_rows(&self) -> bool {
        !matches!(
            self,
            Self::Own(StateColumn::LastTime)
                | Self::Key { .. }
                | Self::Edge { is_last: true, skips_nulls: false, .. }
        )
    }

    /// Returns whether it gives the result of a call from states that
    /// [break ties](cluster::StateRequest::breaks_ties).
    pub(super) fn allows_breaking_ties(&self, call: &AggregateFunctionExpr) -> bool {
        match self {
            Self::Edge { skips_nulls, .. } => !skips_nulls && *call.fun() == *first_read(),
            Self::Part(_, StatePart::FirstTime | StatePart::LastTime) => false,
            _ => true,
        }
    }

    /// Returns whether the statistics of row groups never answer it.
    pub(super) fn lacks_statistics(&self) -> bool {
        matches!(
            self,
            Self::Percentile(_) | Self::Numeric(..) | Self::Part(_, StatePart::Sketch(_))
        )
    }

    /// Returns the parts that it needs.
    pub(super) fn parts(&self) -> Vec<FieldPart> {
        let ((id, value_type), parts) = match *self {
            Self::Own(_) | Self::Key { .. } => return Vec::new(),
            Self::Part(field, part) => (field, vec![part]),
            Self::Mean(field) | Self::DecimalMean(field) => {
                (field, vec![StatePart::Count, StatePart::Sum])
            }
            Self::Numeric(field, part) => (field, vec![StatePart::Count, StatePart::Numeric(part)]),
            Self::Edge { field, is_last: false, .. } => {
                (field, vec![StatePart::First, StatePart::FirstTime])
            }
            Self::Edge { field, is_last: true, .. } => {
                (field, vec![StatePart::Last, StatePart::LastTime])
            }
            Self::Percentile(field) => (field, vec![StatePart::Sketch(SketchKind::Percentiles)]),
        };
        parts.into_iter().map(|part| (id, value_type, part)).collect()
    }

    /// Returns the columns of its partial result, over states in a schema that ends with `parts`.
    pub(super) fn partial_result(
        &self,
        parts: &[FieldPart],
        schema: &Schema,
        argument: impl FnOnce() -> Result<Expression>,
    ) -> Result<Vec<Expression>> {
        let column = |at: usize| Arc::new(Column::new(schema.field(at).name(), at)) as Expression;
        let first_part = schema.fields().len() - parts.len();
        let own = |which: StateColumn| column(first_part - StateColumn::COUNT + which as usize);
        let found =
            self.parts().into_iter().filter_map(|part| parts.iter().position(|one| *one == part));
        let found: Vec<Expression> = found.map(|at| column(first_part + at)).collect();
        let cast = |expr: &Expression, to| {
            Arc::new(CastExpr::new(Arc::clone(expr), to, None)) as Expression
        };
        let only_if = |condition, value| case(None, vec![(condition, value)], None);
        Ok(match (*self, found.as_slice()) {
            (Self::Own(which), []) => vec![own(which)],
            (Self::Key { has_flag: false }, []) => vec![argument()?],
            (Self::Key { has_flag: true }, []) => vec![argument()?, lit(true)],
            (Self::Part(..), [_]) => found,
            // A count of 0 would make the mean of no values NaN instead of NULL.
            (Self::Mean(_) | Self::DecimalMean(_), [count, sum]) => vec![
                only_if(is_not_null(Arc::clone(sum))?, cast(count, DataType::UInt64))?,
                if matches!(self, Self::Mean(_)) {
                    cast(sum, DataType::Float64)
                } else {
                    Arc::clone(sum)
                },
            ],
            (Self::Edge { skips_nulls: true, .. }, [value, time]) => {
                vec![Arc::clone(value), Arc::clone(time), is_not_null(Arc::clone(value))?]
            }
            (Self::Edge { is_last, needs_time, .. }, [value, time]) => {
                let edge =
                    own(if is_last { StateColumn::LastTime } else { StateColumn::FirstTime });
                let is_at_edge = BinaryExpr::new(Arc::clone(time), Operator::Eq, Arc::clone(&edge));
                let is_set = if needs_time { is_not_null(Arc::clone(&edge))? } else { lit(true) };
                vec![only_if(Arc::new(is_at_edge), Arc::clone(value))?, edge, is_set]
            }
            (Self::Numeric(_, part), [count, text]) => numerics::partial_result(part, count, text)?,
            (Self::Percentile(_), [sketch]) => digests::partial_result(sketch, schema)?,
            _ => return Err(Error::internal("a part of the states was not asked for").into()),
        })
    }
}

fn is_value(expr: &Expression) -> bool {
    expr.downcast_ref::<Literal>().is_some_and(|one| !one.value().is_null())
}
