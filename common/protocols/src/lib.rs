//! Decoders of the formats in which agents send metrics. They turn bytes into [`model::RowBatch`]es.
//!
//! Invariant: `protocols` knows no transport, no catalog and no SQL.
//!
//! | module       | holds                                                            |
//! |--------------|------------------------------------------------------------------|
//! | `lines`      | InfluxDB's line protocol                                         |
//! | `opentsdb`   | a point of OpenTSDB, from a line or from JSON                    |
//! | `prometheus` | the protocol buffers of remote write and remote read             |
//! | `samples`    | samples of metrics, gathered into batches                        |
//!
//! Release builds have no LTO: a small function that another crate calls for each row must be `#[inline]` or generic.

pub mod lines;
pub mod opentsdb;
pub mod prometheus;
pub mod samples;
