//! Gives the instants among the parameters of a statement the zone of the session.
//!
//! Truncation, fields and casts follow the zone in a value's physical type, and a parameter is
//! read with the one that it was described with. A query casts those that are no arrays by itself.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::utils::base_type;
use session::Session;
use sql::statement::Statement;
use values::error::Result;
use values::types::with_element_type;

/// Returns the parameters for a run of a statement; `None` if they stay as they are.
pub(crate) fn in_session_zone(
    session: &Session,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Option<Vec<ScalarValue>>> {
    let may_write = matches!(
        statement,
        Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::Compound(_)
            | Statement::Explain(_)
    );
    let is_due = |param: &ScalarValue| {
        (may_write || matches!(param, ScalarValue::List(_))) && zone_of(param).is_some()
    };
    if !params.iter().any(is_due) {
        return Ok(None);
    }
    let zone = session.zone();
    if params.iter().filter_map(zone_of).all(|own| &*own == zone.arrow()) {
        return Ok(None);
    }
    let name: Arc<str> = zone.arrow().into();
    params.iter().map(|param| with_zone(param, &name)).collect::<Result<Vec<_>>>().map(Some)
}

/// Returns the zone of an instant, or of an array of instants.
fn zone_of(param: &ScalarValue) -> Option<Arc<str>> {
    match base_type(&param.data_type()) {
        DataType::Timestamp(_, zone) => zone,
        _ => None,
    }
}

fn with_zone(param: &ScalarValue, name: &Arc<str>) -> Result<ScalarValue> {
    let (form, zone) = (param.data_type(), Some(Arc::clone(name)));
    Ok(match (param, base_type(&form)) {
        (ScalarValue::TimestampNanosecond(time, Some(_)), _) => {
            ScalarValue::TimestampNanosecond(*time, zone)
        }
        (ScalarValue::TimestampMicrosecond(time, Some(_)), _) => {
            ScalarValue::TimestampMicrosecond(*time, zone)
        }
        (ScalarValue::List(_), DataType::Timestamp(unit, Some(_))) => {
            param.cast_to(&with_element_type(&form, DataType::Timestamp(unit, zone)))?
        }
        _ => param.clone(),
    })
}
