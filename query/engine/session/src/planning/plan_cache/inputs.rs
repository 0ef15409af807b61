//! Computes the values of a plan's slots for one run.
//!
//! Invariant: a value fills a slot only if a literal in its place would mean the same.

use std::sync::Arc;

use analyzer::SlotCheck;
use chrono::DateTime;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};
use runtime::database::plans::generic::{PlanInputs, StableCall};
use sql::normalize::{Constant, is_moving};
use values::moment::Moment;

use super::PlanLookup;
use crate::planning::relations::Relations;
use crate::state::Session;

impl PlanLookup {
    /// Returns the value of each slot; `None` if this run needs a plan of its own.
    pub(super) fn slot_values(
        &self,
        session: &Session,
        inputs: &PlanInputs,
    ) -> Option<Vec<ScalarValue>> {
        let mut values = self.params.clone();
        for constant in &self.fingerprint.constants {
            let form = inputs.types.get(values.len())?.form.as_ref()?;
            let value = constant.value(form, &session.zone(), self.now_ns(session));
            values.push(value.filter(|value| !value.is_null())?);
        }
        for (input, param) in inputs.parameters.iter().zip(&self.params) {
            let (ScalarValue::List(array), None) = (param, &input.value) else { continue };
            // The last element fills the remaining slots, which changes neither ANY nor ALL.
            let elements = array.value(0);
            for index in 0..input.elements.len() {
                values.push(
                    ScalarValue::try_from_array(&elements, index.min(elements.len() - 1)).ok()?,
                );
            }
        }
        for call in &inputs.stable_calls {
            let value = self.evaluate(session, call);
            values.push(value.filter(|value| !value.is_null() && !needs_literal(value, inputs))?);
        }
        let mut projected = inputs.projected.iter().filter_map(|number| values.get(number - 1));
        (!projected.any(|value| needs_literal(value, inputs))
            && self.are_admitted(session, inputs, &values))
        .then_some(values)
    }

    /// Returns the time of the run, as fine as PostgreSQL's clock.
    fn now_ns(&self, session: &Session) -> i64 {
        *self.now_ns.get_or_init(|| session.now_ns() / 1_000 * 1_000)
    }

    fn evaluate(&self, session: &Session, call: &StableCall) -> Option<ScalarValue> {
        let options = Arc::clone(self.context.task(session).session_config().options());
        match call {
            StableCall::Clock(function) => {
                let began_ns =
                    session.zone().now_ns().filter(|_| function.name() != "statement_timestamp");
                let time = DateTime::from_timestamp_nanos(
                    began_ns.unwrap_or_else(|| self.now_ns(session)),
                );
                let context = SimplifyContext::builder()
                    .with_config_options(options)
                    .with_query_execution_start_time(Some(time));
                match function.simplify(Vec::new(), &context.build()).ok()? {
                    ExprSimplifyResult::Simplified(value) => value.as_literal().cloned(),
                    ExprSimplifyResult::Original(_) => None,
                }
            }
            StableCall::Session { name, arguments } => {
                let field = |form| Arc::new(Field::new("", form, true));
                let result =
                    self.context.function(session, name)?.invoke_with_args(ScalarFunctionArgs {
                        args: arguments.iter().cloned().map(ColumnarValue::Scalar).collect(),
                        arg_fields: arguments
                            .iter()
                            .map(|value| field(value.data_type()))
                            .collect(),
                        number_rows: 1,
                        return_field: field(DataType::Utf8),
                        config_options: options,
                    });
                ScalarValue::try_from_array(&result.ok()?.into_array(1).ok()?, 0).ok()
            }
        }
    }

    /// Returns whether a new plan would read the strings among the inputs as these values.
    fn are_admitted(&self, session: &Session, inputs: &PlanInputs, values: &[ScalarValue]) -> bool {
        let slots = inputs.types.iter().zip(values).enumerate();
        let mut strings = slots
            .filter(|(_, (slot, _))| slot.needs_check())
            .filter_map(|(index, (slot, value))| {
                let constant = index
                    .checked_sub(self.params.len())
                    .and_then(|index| self.fingerprint.constants.get(index));
                match (constant, inputs.parameters.get(index)) {
                    (Some(Constant::Text(text)), _) => Some((slot, text.as_str(), value)),
                    (_, Some(input)) if input.value.is_some() => None,
                    _ => Some((slot, value.try_as_str()??, value)),
                }
            })
            .peekable();
        if strings.peek().is_none() {
            return true;
        }
        let (state, zone) = (session.database().template(), session.zone());
        let relations = Relations::new(session, state.catalog_list().as_ref());
        // Both must read `now` as the same time.
        let now_ns = zone.now_ns().unwrap_or_else(|| self.now_ns(session));
        let mut check = SlotCheck::new((state, &relations), zone.with_now(Some(now_ns)));
        strings.all(|(slot, text, value)| check.admits(slot, text, value))
    }
}

/// Returns whether the analyzer or a rule computes with a literal of this value in a way of its own.
fn needs_literal(value: &ScalarValue, inputs: &PlanInputs) -> bool {
    let is_special =
        |number: f64| number.is_nan() || (inputs.rounds && number.fract().abs() == 0.5);
    match value {
        ScalarValue::Float64(Some(number)) => is_special(*number),
        ScalarValue::Float32(Some(number)) => is_special((*number).into()),
        ScalarValue::Utf8(Some(text)) => {
            is_moving(text) || values::infinity::infinity(text).is_some()
        }
        other => Moment::of_scalar(other).is_some_and(|time| !time.is_finite()),
    }
}
