//! Records: the changes that took effect in a replica set, numbered in their order.
//!
//! It does not know what a command means. The vnode that owns a log (`tskv`) names its files.
//!
//! | module     | holds                                              |
//! |------------|----------------------------------------------------|
//! | `record`   | a record, and the bytes of lists and blocks        |
//! | `stripes`  | how numbers are rearranged for compression         |
//! | `file`     | the records of one flush                           |
//! | `log`      | the records that a vnode keeps, in files or memory |
//! | `new_rows` | which written rows cannot have existed before      |
//!
//! Invariant: all replicas give a change the same number, and numbers have no holes.
//! Change a stored byte: also touch docs/formats/changes.md.

mod file;
mod log;
mod new_rows;
mod record;
mod stripes;

pub use file::{RecordFile, file_path, has_files, read_all};
pub use log::{Bounds, Extent, FlushedLog, LogGauge, LogSwitch, RecordLog, Source};
pub use new_rows::{NewRows, decode_marks};
pub use record::{Record, decode_block, decode_list, encode_block, encode_list};
