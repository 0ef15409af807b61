//! The resets, exchanges and skipped readings of a counter, as `consumption_events` lists them.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Float64Array, Int64Array, StringArray, StructArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::common::Result;

use crate::curve::Reading;
use crate::pieces::RowId;

/// The field by which a list of events is sorted.
pub const EVENT_TIME: &str = "time";

/// Why a step does not count the difference of its readings.
#[derive(Clone, Copy, Debug)]
pub enum EventKind {
    Reset,
    Exchange,
    Skipped,
}

/// The first reading after a reset or an exchange, or the first of some that are skipped.
#[derive(Clone, Copy, Debug)]
pub struct Event {
    pub kind: EventKind,
    /// The group of that reading.
    pub group: RowId,
    pub reading: Reading,
    /// The time of the last skipped reading, or else that of `reading`.
    pub until: i64,
    /// The value before it.
    pub previous: f64,
    /// What it adds to the total.
    pub counted: f64,
}

impl EventKind {
    fn name(self) -> &'static str {
        match self {
            Self::Reset => "reset",
            Self::Exchange => "exchange",
            Self::Skipped => "skipped",
        }
    }
}

/// Returns the type of an event of readings whose times have a type.
pub fn event_type(time: &DataType) -> DataType {
    DataType::Struct(fields(time))
}

/// Returns events as a column of that type.
///
/// # Errors
/// A type of time that counts nothing.
pub fn event_column(events: &[Event], time: &DataType) -> Result<ArrayRef> {
    let times =
        |of: fn(&Event) -> i64| cast(&Int64Array::from_iter_values(events.iter().map(of)), time);
    let numbers = |of: fn(&Event) -> f64| -> ArrayRef {
        Arc::new(Float64Array::from_iter_values(events.iter().map(of)))
    };
    let kinds: ArrayRef =
        Arc::new(StringArray::from_iter_values(events.iter().map(|event| event.kind.name())));
    let columns = vec![
        times(|event| event.reading.time)?,
        times(|event| event.until)?,
        kinds,
        numbers(|event| event.previous),
        numbers(|event| event.reading.value),
        numbers(|event| event.counted),
    ];
    Ok(Arc::new(StructArray::try_new(fields(time), columns, None)?))
}

fn fields(time: &DataType) -> Fields {
    let all = [
        (EVENT_TIME, time.clone()),
        ("until", time.clone()),
        ("kind", DataType::Utf8),
        ("previous", DataType::Float64),
        ("reading", DataType::Float64),
        ("counted", DataType::Float64),
    ];
    all.into_iter().map(|(name, form)| Field::new(name, form, true)).collect()
}
