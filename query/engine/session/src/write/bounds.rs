//! Bounds that users write as a time or as an age, as a time column stores them.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use futures::TryStreamExt;
use model::time::MICROSECOND_NS;
use model::{TableSchema, sqlstate};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::write::points::time_value;

/// Returns a bound as the time column of a table stores it.
pub async fn bound_in(session: &Arc<Session>, table: &TableSchema, bound: &str) -> Result<i64> {
    match time_value(table, 0) {
        ScalarValue::Int64(_) => integer_bound(bound),
        time => {
            time_of(session, bound, matches!(time, ScalarValue::TimestampNanosecond(_, Some(_))))
                .await
        }
    }
}

pub(crate) fn integer_bound(text: &str) -> Result<i64> {
    text.trim().parse().map_err(|_| {
        let message = format!("\"{text}\" is no bound for an integer time");
        Error::new(sqlstate::INVALID_PARAMETER_VALUE, message).hint("give an integer")
    })
}

/// Returns a time, or the present less an interval, as the time column stores it.
pub(crate) async fn time_of(session: &Arc<Session>, bound: &str, has_zone: bool) -> Result<i64> {
    if bound.trim().parse::<f64>().is_ok() {
        let message = format!("{bound} is neither a time nor an interval");
        return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
            .hint("write it as INTERVAL '30 days'"));
    }
    let is_time =
        values::time_zone::parse_zoned_timestamp(bound, &session.zone(), session.now_ns())
            .is_some();
    let time = Fragment::text(bound).clause(match (is_time, has_zone) {
        (true, true) => "SELECT CAST({0} AS timestamptz)",
        (true, false) => "SELECT CAST({0} AS timestamp)",
        (false, true) => "SELECT now() - CAST({0} AS interval)",
        (false, false) => "SELECT CAST(now() AS timestamp) - CAST({0} AS interval)",
    });
    let time = time_in(planning::query(session, &time.statement()?, &[]).await?).await?;
    time.ok_or_else(|| Error::internal("a bound is a time"))
}

/// Returns the one time of a result, as a time column stores it.
pub(crate) async fn time_in(rows: SendableRecordBatchStream) -> Result<Option<i64>> {
    let rows: Vec<_> = rows.try_collect().await?;
    let row = rows.iter().find(|rows| rows.num_rows() > 0);
    let row = row.ok_or_else(|| Error::internal("a time was computed"))?;
    let time = match ScalarValue::try_from_array(row.column(0), 0)? {
        day @ ScalarValue::Date32(_) => {
            day.cast_to(&DataType::Timestamp(TimeUnit::Nanosecond, None))?
        }
        number if number.data_type().is_integer() => number.cast_to(&DataType::Int64)?,
        time => time,
    };
    match time {
        ScalarValue::TimestampNanosecond(time, _) | ScalarValue::Int64(time) => Ok(time),
        ScalarValue::TimestampMicrosecond(time, _) => {
            let out_of_range =
                || Error::new(sqlstate::DATETIME_FIELD_OVERFLOW, "timestamp out of range");
            time.map(|us| us.checked_mul(MICROSECOND_NS).ok_or_else(out_of_range)).transpose()
        }
        _ => Err(Error::internal("a window begins at a time")),
    }
}
