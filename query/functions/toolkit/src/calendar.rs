//! The functions of times that need no summary.

use crate::function::Type::{Integer, Number, Time};
use crate::function::{Body, Function};

const DAYS_IN_MONTH: &str =
    "date_part('day', date_trunc('month', $1::timestamp) + interval '1 month -1 day')::integer";
/// The month is the one that begins at the time.
const MONTH_NORMALIZE: &str =
    "$1 * $3 / (($2::timestamp + interval '1 month')::date - $2::date)::float8";
const TO_EPOCH: &str = "date_part('epoch', $1)::float8";

pub(crate) fn functions() -> Vec<Function> {
    let metric = [("metric", Number), ("reference_date", Time), ("days = 30.4375", Number)];
    vec![
        Function::new("days_in_month", &[("date", Time)], Integer, Body::Expression(DAYS_IN_MONTH)),
        Function::new("month_normalize", &metric, Number, Body::Expression(MONTH_NORMALIZE)),
        Function::new("to_epoch", &[("ts", Time)], Number, Body::Expression(TO_EPOCH)),
    ]
}
