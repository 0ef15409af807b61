//! Writes the result of SELECT … INTO as line protocol would: tags stay tags, columns become fields, and
//! missing tables and columns are created. A null leaves its field as it is.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BooleanArray, Float64Array, Int64Array, StringArray, UInt64Array,
};
use futures::StreamExt;
use influxql::{DataType, Measurement, Series, Value};
use model::sqlstate;
use model::{RowBatch, TagSet};
use runtime::access::{Need, Object};
use session::Session;
use values::error::{Error, Result};

use super::{SeriesStream, listing, policies};

/// How many rows are written together.
const ROWS_AT_ONCE: usize = 10_000;

/// A table, and the names and types of the fields that some rows have.
type Layout = (String, Vec<(String, DataType)>);

/// Rows of one layout that wait to be written.
#[derive(Default)]
struct Rows {
    series: Vec<TagSet>,
    row_series: Vec<u32>,
    times: Vec<i64>,
    /// The values of each field.
    fields: Vec<Vec<Value>>,
}

/// Writes all rows, and returns the series that says how many there were.
pub(super) async fn write(
    session: &Arc<Session>,
    target: &Measurement,
    result: SeriesStream,
) -> Result<Series> {
    let database = policies::resolve(session, &target.database, Some(&target.policy))?;
    if !target.name.is_empty() {
        let table = session.catalog().table(database.id, &target.name).map(|table| table.id);
        session.check(Need::insert(Object { database: database.id, table }))?;
    }
    let written = write_to(session, &database, &target.name, result).await?;
    Ok(listing("result", &["time", "written"], [vec![Value::Time(0), Value::Unsigned(written)]]))
}

/// Writes series into a table, or into those of their names if `table` is empty. Returns the number of rows.
pub(crate) async fn write_to(
    session: &Arc<Session>,
    database: &Arc<meta::Database>,
    table: &str,
    mut result: SeriesStream,
) -> Result<u64> {
    let (mut waiting, mut waiting_count, mut written) = (BTreeMap::new(), 0, 0);
    while let Some(piece) = result.next().await.transpose()? {
        let table = if table.is_empty() { &piece.name } else { table };
        for rows in piece.rows.chunks(ROWS_AT_ONCE) {
            gather(&mut waiting, table, &piece, rows);
            waiting_count += rows.len();
            if waiting_count >= ROWS_AT_ONCE {
                written += store(session, database, std::mem::take(&mut waiting)).await?;
                waiting_count = 0;
            }
        }
    }
    Ok(written + store(session, database, waiting).await?)
}

/// Sorts rows of a series by their layouts.
fn gather(waiting: &mut BTreeMap<Layout, Rows>, table: &str, series: &Series, rows: &[Vec<Value>]) {
    let tags: Vec<_> = series.tags.iter().filter(|(_, value)| !value.is_empty()).cloned().collect();
    let tags = TagSet::new(&tags);
    let is_alike = |one: &Vec<Value>, other: &Vec<Value>| {
        one.iter().map(stored_type).eq(other.iter().map(stored_type))
    };
    for run in rows.chunk_by(is_alike) {
        let stored =
            run[0].iter().enumerate().filter_map(|(at, one)| Some((at, stored_type(one)?)));
        let (places, fields): (Vec<_>, Vec<_>) =
            stored.map(|(at, data_type)| (at, (series.columns[at].clone(), data_type))).unzip();
        if fields.is_empty() {
            continue;
        }
        let rows = waiting.entry((table.to_owned(), fields)).or_default();
        rows.fields.resize(places.len(), Vec::new());
        if rows.series.last() != Some(&tags) {
            rows.series.push(tags.clone());
        }
        for row in run {
            let Some(Value::Time(time)) = row.first() else { continue };
            rows.times.push(*time);
            rows.row_series.push(rows.series.len() as u32 - 1);
            for (field, at) in rows.fields.iter_mut().zip(&places) {
                field.push(row[*at].clone());
            }
        }
    }
}

/// Returns the type of the field that stores a value; none for the time, null, NaN and infinity.
fn stored_type(value: &Value) -> Option<DataType> {
    match value {
        Value::Null | Value::Time(_) => None,
        Value::Float(number) if !number.is_finite() => None,
        other => Some(other.data_type()),
    }
}

async fn store(
    session: &Arc<Session>,
    database: &Arc<meta::Database>,
    waiting: BTreeMap<Layout, Rows>,
) -> Result<u64> {
    let batch = |((table, names), rows): (Layout, Rows)| {
        let Rows { series, row_series, times, fields } = rows;
        let fields = names.into_iter().zip(fields);
        let fields = fields.map(|((name, data_type), values)| (name, array(data_type, &values)));
        RowBatch { table, series, row_series, times, fields: fields.collect() }
    };
    let batches: Vec<_> = waiting.into_iter().map(batch).collect();
    let written = session.write_batches_to(database, &batches).await?;
    let dropped: usize = written.refused.iter().map(|(part, _)| part.rows.len()).sum();
    let Some((_, error)) = written.refused.into_iter().next() else {
        return Ok(written.kept as u64);
    };
    let reason = match error.sqlstate {
        sqlstate::DATATYPE_MISMATCH => format!("field type conflict: {}", error.message),
        sqlstate::DATETIME_FIELD_OVERFLOW => "points beyond retention policy".to_owned(),
        _ if error.is_of_rows() => error.message,
        _ => return Err(error),
    };
    Err(Error::new(error.sqlstate, format!("partial write: {reason} dropped={dropped}")))
}

/// Makes an array of values that all have one type.
fn array(data_type: DataType, values: &[Value]) -> ArrayRef {
    let values = values.iter();
    match data_type {
        DataType::Float => Arc::new(values.map(Value::as_float).collect::<Float64Array>()),
        DataType::Integer => Arc::new(Int64Array::from_iter(
            values.map(|value| if let Value::Integer(one) = value { Some(*one) } else { None }),
        )),
        DataType::Unsigned => Arc::new(UInt64Array::from_iter(
            values.map(|value| if let Value::Unsigned(one) = value { Some(*one) } else { None }),
        )),
        DataType::Boolean => Arc::new(BooleanArray::from_iter(
            values.map(|value| Some(*value == Value::Boolean(true))),
        )),
        _ => Arc::new(StringArray::from_iter(
            values.map(|value| if let Value::String(one) = value { Some(&**one) } else { None }),
        )),
    }
}
