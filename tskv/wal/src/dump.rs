//! The records of a log, for people. Nothing is changed.

use std::path::Path;

use crate::format::Record;
use crate::readable::{Found, LogDamage, read_all};
use disk::Disk;
use disk::error::Result;

/// A record, as people see it.
pub struct SeenRecord {
    pub segment: u64,
    pub offset: u64,
    pub batch: u64,
    pub kind: &'static str,
    pub vnode: u64,
    pub index: Option<u64>,
    pub bytes: usize,
}

/// Visits the records of all segments, up to a torn tail, and the damage between them.
///
/// # Errors
/// What the disk says.
pub fn each_record(
    disk: &dyn Disk,
    folder: &Path,
    visit: &mut dyn FnMut(std::result::Result<SeenRecord, LogDamage>),
) -> Result<()> {
    read_all(disk, folder, &mut |found| {
        visit(match found {
            Found::Damage(damage) => Err(damage),
            Found::Record(record, at, batch) => Ok(seen(&record, (at.segment, at.offset, batch))),
        });
    })
}

fn seen(record: &Record, (segment, offset, batch): (u64, u64, u64)) -> SeenRecord {
    let (kind, index) = match record {
        Record::Entry { index, .. } => ("entry", Some(*index)),
        Record::Vote { .. } => ("vote", None),
        Record::Committed { .. } => ("committed", None),
        Record::Truncate { from, .. } => ("truncate", Some(*from)),
        Record::Purge { upto, .. } => ("purge", Some(*upto)),
        Record::Forget { .. } => ("forget", None),
    };
    SeenRecord {
        segment,
        offset,
        batch,
        kind,
        vnode: record.vnode().0,
        index,
        bytes: record.size(),
    }
}
