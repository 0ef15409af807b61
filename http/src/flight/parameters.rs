//! Binds Arrow values to parameters as a PostgreSQL driver would: a string or a NULL takes the type
//! of its place, and other values declare their own.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use model::schema::TIME_ZONE;
use model::sqlstate;
use query::{Error, NUMERIC, Prepared, Result, ScalarValue, Session, parameter_of_value};

/// Prepares a statement for parameters of these plain types.
pub(crate) async fn prepare(
    session: &Arc<Session>,
    sql: &str,
    columns: &[ArrayRef],
) -> Result<Prepared> {
    let mut declared: Vec<_> = columns.iter().map(|values| declared(values.data_type())).collect();
    let prepared = query::prepare(session, sql, &declared, &[]).await?;
    if prepared.columns.is_none() || columns.iter().any(|values| values.len() != 1) {
        return Ok(prepared);
    }
    // A value that needs a wider type may widen the result, whose schema the client gets first.
    let (values, mut is_widened) =
        (bind(session, &prepared, columns, 0).unwrap_or_default(), false);
    for ((form, value), wanted) in declared.iter_mut().zip(values).zip(&prepared.parameters) {
        if value.data_type() != *wanted {
            (*form, is_widened) = (Some(value.data_type()), true);
        }
    }
    if is_widened { query::prepare(session, sql, &declared, &[]).await } else { Ok(prepared) }
}

/// Returns one row of parameters, in the types that the statement wants.
pub(crate) fn bind(
    session: &Session,
    prepared: &Prepared,
    columns: &[ArrayRef],
    row: usize,
) -> Result<Vec<ScalarValue>> {
    let (given, wanted) = (columns.len(), prepared.parameters.len());
    if given != wanted {
        let message = format!("{given} parameters are bound, but the statement requires {wanted}");
        return Err(Error::new(sqlstate::PROTOCOL_VIOLATION, message));
    }
    let zone = query::parameter_zone(session, prepared.statement.as_deref());
    let value = |(at, (values, wanted)): (usize, (&ArrayRef, &DataType))| {
        parameter_of_value(&values.slice(row, 1), wanted, &zone, session.now_ns()).map_err(
            |mut error| {
                error.message = format!("{} (parameter ${})", error.message, at + 1);
                error
            },
        )
    };
    columns.iter().zip(&prepared.parameters).enumerate().map(value).collect()
}

fn declared(sent: &DataType) -> Option<DataType> {
    use DataType as Type;
    Some(match sent {
        Type::Null | Type::Utf8 | Type::Time32(_) | Type::Time64(_) => return None,
        Type::Int8 | Type::UInt8 => Type::Int16,
        Type::UInt16 => Type::Int32,
        Type::UInt32 => Type::Int64,
        // `NUMERIC` has 20 digits before the point and 18 behind it.
        Type::Decimal128(digits, scale)
            if i16::from(*digits) - i16::from(*scale) > 20 || *scale > 18 =>
        {
            sent.clone()
        }
        Type::UInt64 | Type::Decimal128(..) | Type::Decimal256(..) => NUMERIC,
        Type::Timestamp(_, zone) => {
            Type::Timestamp(TimeUnit::Nanosecond, zone.as_ref().map(|_| TIME_ZONE.into()))
        }
        Type::Duration(_) | Type::Interval(_) => Type::Interval(IntervalUnit::MonthDayNano),
        Type::List(item) => Type::new_list(declared(item.data_type())?, true),
        other => other.clone(),
    })
}
