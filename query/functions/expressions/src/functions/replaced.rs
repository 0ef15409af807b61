//! An aggregate of DataFusion of which some parts are our own.

use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Coercion, Documentation, GroupsAccumulator,
    Signature, StatisticsArgs, TypeSignature, TypeSignatureClass, udaf_default_return_field,
};

use crate::functions::interval_sums::{self, Total};
use crate::functions::{distinct_rows, interval_type};
use values::error::Error;

/// The parts that are our own; `None` leaves a call to DataFusion.
pub(crate) trait Parts: Debug + PartialEq + Eq + Hash + Send + Sync + 'static {
    /// Returns another name for the aggregate.
    fn name(&self) -> Option<&'static str> {
        None
    }

    /// Returns the type of the result.
    fn return_type(&self, _: &[DataType]) -> Option<DataType> {
        None
    }

    /// Returns the result, where its type does not tell all.
    fn return_field(&self, _: &[FieldRef]) -> Option<FieldRef> {
        None
    }

    /// Returns what it makes of intervals, where it takes them beside what DataFusion's takes.
    fn of_intervals(&self) -> Option<Total> {
        None
    }

    /// Returns whether DataFusion's aggregate is right in all plans if a call has `DISTINCT`.
    fn knows_distinct(&self) -> bool {
        true
    }

    /// Returns the columns of a partial result.
    fn state_fields(&self, _: &StateFieldsArgs<'_>) -> Option<Vec<FieldRef>> {
        None
    }

    /// Aggregates all rows.
    fn all(&self, _: &AccumulatorArgs<'_>) -> Option<Box<dyn Accumulator>> {
        None
    }

    /// Aggregates the rows of a frame that slides over them.
    fn sliding(&self, _: &AccumulatorArgs<'_>) -> Option<Box<dyn Accumulator>> {
        None
    }

    /// Aggregates many groups.
    fn groups(&self, _: &AccumulatorArgs<'_>) -> Option<Box<dyn GroupsAccumulator>> {
        None
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Replaced<P> {
    inner: Arc<AggregateUDF>,
    parts: P,
    signature: Signature,
}

/// Puts parts of our own in the places of an aggregate's.
pub(crate) fn replaced<P: Parts>(inner: Arc<AggregateUDF>, parts: P) -> Arc<AggregateUDF> {
    let mut signature = inner.signature().clone();
    if parts.of_intervals().is_some() {
        // No text is taken for one.
        let interval = Coercion::new_exact(TypeSignatureClass::Interval);
        let of_interval = TypeSignature::Coercible(vec![interval]);
        signature.type_signature =
            TypeSignature::OneOf(vec![signature.type_signature, of_interval]);
    }
    Arc::new(AggregateUDF::from(Replaced { inner, parts, signature }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct NoParts;

impl Parts for NoParts {}

/// Returns an aggregate for a window, of which DataFusion assumes nothing to save a sort. It would reverse the values of
/// `array_agg`, and take those of `count` and `max` for sorted.
pub fn without_shortcuts(inner: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    replaced(inner, NoParts)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FirstRead;

impl Parts for FirstRead {
    fn return_field(&self, args: &[FieldRef]) -> Option<FieldRef> {
        first_value_udaf().return_field(args).ok()
    }
}

/// Returns a `first_value` that takes the first row read among those with the same key. Over rows
/// in the opposite order, DataFusion's takes the last of them.
pub fn first_read() -> Arc<AggregateUDF> {
    replaced(first_value_udaf(), FirstRead)
}

impl<P: Parts> Replaced<P> {
    /// Returns what is made of the arguments, where they are intervals.
    fn of_intervals(&self, fields: &[FieldRef]) -> Option<Total> {
        let is_interval = |field: &FieldRef| matches!(field.data_type(), DataType::Interval(_));
        self.parts.of_intervals().filter(|_| fields.first().is_some_and(is_interval))
    }
}

fn interval_accumulator(total: Total, args: &AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
    if args.is_distinct {
        return Err(Error::unsupported("a sum of DISTINCT intervals").into());
    }
    Ok(interval_sums::accumulator(total))
}

impl<P: Parts> AggregateUDFImpl for Replaced<P> {
    fn name(&self) -> &str {
        self.parts.name().unwrap_or_else(|| self.inner.name())
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, args: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(args)
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        if self.parts.of_intervals().is_some() && args.first() == Some(&interval_type()) {
            return Ok(interval_type());
        }
        self.parts.return_type(args).map_or_else(|| self.inner.return_type(args), Ok)
    }

    fn return_field(&self, args: &[FieldRef]) -> Result<FieldRef> {
        self.parts.return_field(args).map_or_else(|| udaf_default_return_field(self, args), Ok)
    }

    fn is_nullable(&self) -> bool {
        self.inner.is_nullable()
    }

    fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
        self.inner.default_value(data_type)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if args.is_distinct && !self.parts.knows_distinct() {
            return Ok(distinct_rows::state_fields(args.name));
        }
        if self.of_intervals(args.input_fields).is_some() && !args.is_distinct {
            return Ok(interval_sums::state_fields(args.name));
        }
        match self.parts.state_fields(&args) {
            Some(fields) => Ok(fields),
            None => self.inner.state_fields(args),
        }
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if args.is_distinct && !self.parts.knows_distinct() {
            return distinct_rows::accumulator(args, |args| self.accumulator(args));
        }
        if let Some(total) = self.of_intervals(args.expr_fields) {
            return interval_accumulator(total, &args);
        }
        match self.parts.all(&args) {
            Some(own) => Ok(own),
            None => self.inner.accumulator(args),
        }
    }

    fn create_sliding_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        if args.is_distinct && !self.parts.knows_distinct() {
            return self.accumulator(args);
        }
        if let Some(total) = self.of_intervals(args.expr_fields) {
            return interval_accumulator(total, &args);
        }
        match self.parts.sliding(&args) {
            Some(own) => Ok(own),
            None => self.inner.create_sliding_accumulator(args),
        }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        self.of_intervals(args.expr_fields).is_none()
            && (!args.is_distinct || self.parts.knows_distinct())
            && (self.parts.groups(&args).is_some() || self.inner.groups_accumulator_supported(args))
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        match self.parts.groups(&args) {
            Some(own) => Ok(own),
            None => self.inner.create_groups_accumulator(args),
        }
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.inner.order_sensitivity()
    }

    /// The optimizer also reports the opposite order as beneficial, so it is not relied on.
    fn with_beneficial_ordering(
        self: Arc<Self>,
        _: bool,
    ) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn is_descending(&self) -> Option<bool> {
        self.inner.is_descending()
    }

    fn value_from_stats(&self, args: &StatisticsArgs<'_>) -> Option<ScalarValue> {
        self.inner.value_from_stats(args)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.inner.documentation()
    }
}
