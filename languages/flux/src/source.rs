//! What a script needs of the database. All calls block. Reads are described as InfluxQL describes its own.

use std::ops::ControlFlow;
use std::rc::Rc;

use influxql::{Batch, Grid, Read, TimeRange};

use crate::error::Result;

/// The buckets of one tenant, as one user may use them.
pub trait Source {
    /// Lists the buckets.
    fn buckets(&self) -> Result<Vec<Bucket>>;

    /// Returns whether the name or the ID of an organization is that of another tenant.
    fn is_other_tenant(&self, organization: &str) -> bool;

    /// Finds the measurements of a bucket that have one of some names, or else all that may be read.
    fn measurements(
        &self,
        bucket: &str,
        names: Option<&[String]>,
    ) -> Result<Vec<Rc<dyn Measurement>>>;

    /// Returns whether scans may be asked for more than times, measurements and fields.
    fn pushes_down(&self) -> bool {
        true
    }

    /// Stores rows.
    fn write(&self, bucket: &str, points: Vec<Point>) -> Result<()>;
}

/// A stored table.
pub trait Measurement {
    /// Returns its name, tags and fields.
    fn schema(&self) -> &influxql::Table;

    /// Returns whether a series has at most one row for each time.
    fn has_key(&self) -> bool;

    /// Returns whether some of these times are downsampled. Only aggregates by a grid see them.
    fn has_history(&self, times: TimeRange) -> bool;

    /// Returns whether a scan leaves out all rows that fail the filter of a read.
    fn filters_exactly(&self, read: &Read) -> bool;

    /// Hands batches to `visit`, in any order, and breaks if that does or if a sum overflows.
    fn scan(&self, read: &Read, shape: Shape, visit: Visit<'_>) -> Result<ControlFlow<()>>;
}

/// Takes a batch of a scan.
pub type Visit<'a> = &'a mut dyn FnMut(&dyn Batch) -> Result<ControlFlow<()>>;

/// What a scan returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// All rows.
    Rows,
    /// The newest row of each series.
    LastRows,
    /// The read's folds, by its grouped tags and a grid of whole milliseconds. A first or last value is
    /// followed by its time, which is null if only some of the rows have the field.
    Aggregates(Grid),
    /// The same, with all those times. It is slower, and misses downsampled times.
    SparseAggregates(Grid),
}

/// A retention policy of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bucket {
    /// Its name.
    pub name: String,
    /// Its ID.
    pub id: String,
    /// The ID of its tenant.
    pub organization_id: String,
    /// The name of the policy.
    pub retention_policy: String,
    /// How long it keeps rows; 0 is for ever.
    pub retention_ns: i64,
}

/// A row that `to` writes.
#[derive(Clone, Debug)]
pub struct Point {
    /// Its table.
    pub measurement: String,
    /// Keys and values.
    pub tags: Vec<(String, String)>,
    /// At least one, and no nulls.
    pub fields: Vec<(String, influxql::Value)>,
    /// Nanoseconds since 1970.
    pub time: i64,
}
