//! The records that a vnode keeps: the older ones in files, the newer ones in memory.
//!
//! Its owner locks it, so it never reads a file. It hands out a [`Source`] instead.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use disk::Disk;
use disk::error::Result;
use model::wire::{Decoded, Reader, Write};
use parking_lot::Mutex;

use crate::file::{RecordFile, one_block};
use crate::record::Record;

/// Whether a replica set records. Of two switches, the one with the higher epoch counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogSwitch {
    /// The version of the catalog that decided it; 0 if the set has never recorded.
    pub epoch: u64,
    /// Whether changes are recorded.
    pub is_on: bool,
    /// Whether changes are refused, so that the last record stays the last.
    pub is_read_only: bool,
}

/// What a summary keeps of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FlushedLog {
    switch: LogSwitch,
    last: u64,
    total_bytes: u64,
    /// Oldest first.
    pub files: Vec<RecordFile>,
}

/// How far the records of a replica set go, as a cut needs to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The number before the first record of a later commit than the cut's.
    pub upto: u64,
    /// The number of the last record.
    pub last: u64,
    /// The bytes of all commands that were ever recorded.
    pub total_bytes: u64,
}

/// What a vnode keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// The number of the last record.
    pub last: u64,
    /// Once readers are past this number, something can be released; `None` if nothing is kept.
    pub releasable_at: Option<u64>,
    /// The bytes of its files.
    pub file_bytes: u64,
}

/// Shows the extent of a log, also after its vnode was closed.
#[derive(Clone, Debug, Default)]
pub struct LogGauge(Arc<Mutex<Extent>>);

/// Where some records are.
#[derive(Debug)]
pub enum Source {
    /// At hand.
    Memory(Vec<Record>),
    /// In a file.
    File(RecordFile),
}

/// The records of a vnode.
#[derive(Debug, Default)]
pub struct RecordLog {
    head: FlushedLog,
    memory: VecDeque<Record>,
    memory_bytes: usize,
    gauge: LogGauge,
}

impl RecordLog {
    /// Starts over from a summary.
    pub fn load(&mut self, flushed: Option<&FlushedLog>) {
        let (head, gauge) = (flushed.cloned().unwrap_or_default(), self.gauge.clone());
        *self = Self { head, gauge, ..Self::default() };
        self.show();
    }

    /// Returns the switch that counts.
    pub fn switch(&self) -> LogSwitch {
        self.head.switch
    }

    /// Takes a switch, unless a later one came first.
    pub fn set_switch(&mut self, switch: LogSwitch) {
        if switch.epoch > self.head.switch.epoch {
            self.head.switch = switch;
        }
    }

    /// Returns its gauge.
    pub fn gauge(&self) -> LogGauge {
        self.gauge.clone()
    }

    /// Returns the bytes of the records that are in no file.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Adds a record under the next number.
    pub fn push(&mut self, index: u64, commit: u64, command: Bytes, notes: Bytes) {
        self.head.last += 1;
        self.head.total_bytes += command.len() as u64;
        let record = Record { number: self.head.last, index, commit, command, notes };
        self.memory_bytes += record.bytes();
        self.memory.push_back(record);
        let mut extent = self.gauge.0.lock();
        extent.last = self.head.last;
        extent.releasable_at.get_or_insert(self.head.last);
    }

    /// Returns what a flush stores; `None` if the set has never recorded.
    pub fn unflushed(&self) -> Option<(FlushedLog, Vec<Record>)> {
        (self.head.switch.epoch > 0)
            .then(|| (self.head.clone(), self.memory.iter().cloned().collect()))
    }

    /// Takes the files that the summary names now. Drops the records in memory that it covers, and
    /// those up to `released`. Returns their bytes.
    pub fn follow(&mut self, flushed: Option<&FlushedLog>, released: u64) -> usize {
        let (before, last) = (self.memory_bytes, flushed.map_or(0, |log| log.last).max(released));
        self.head.files = flushed.map(|log| log.files.clone()).unwrap_or_default();
        let count = self.memory.partition_point(|record| record.number <= last);
        self.memory_bytes -= self.memory.drain(..count).map(|one| one.bytes()).sum::<usize>();
        self.memory.shrink_to(2 * self.memory.len());
        self.show();
        before - self.memory_bytes
    }

    /// Finds the records that follow a number; `None` if there are none yet.
    pub fn after(&self, number: u64) -> Option<Source> {
        if let Some(file) = self.head.files.iter().find(|file| file.last > number) {
            return Some(Source::File(*file));
        }
        let start = self.memory.partition_point(|record| record.number <= number);
        let records = one_block(self.memory.range(start..)).cloned().collect();
        (number < self.head.last).then_some(Source::Memory(records))
    }

    /// Returns the bounds if no commit is later than this one, and where the first later one is.
    pub fn bounds(&self, commit: u64) -> (Bounds, Source) {
        let FlushedLog { last, total_bytes, .. } = self.head;
        let source = match self.head.files.iter().find(|file| file.commit_max > commit) {
            Some(file) => Source::File(*file),
            None => {
                let later = self.memory.iter().find(|record| record.commit > commit);
                Source::Memory(Vec::from_iter(later.cloned()))
            }
        };
        (Bounds { upto: last, last, total_bytes }, source)
    }

    fn show(&self) {
        let in_memory = self.memory.front().map(|record| record.number);
        *self.gauge.0.lock() = Extent {
            last: self.head.last,
            releasable_at: self.head.files.first().map(|file| file.last).or(in_memory),
            file_bytes: self.head.files.iter().map(|file| file.bytes).sum(),
        };
    }
}

impl LogGauge {
    /// Returns what the vnode keeps, or kept when it was closed.
    pub fn extent(&self) -> Extent {
        *self.0.lock()
    }
}

impl Source {
    /// Returns some records that directly follow a number; none if they were released.
    pub fn read_after(self, disk: &dyn Disk, folder: &Path, number: u64) -> Result<Vec<Record>> {
        let mut records = match self {
            Self::Memory(records) => records,
            Self::File(file) => file.read_block(disk, folder, |block| block.last > number)?,
        };
        records.retain(|record| record.number > number);
        let follows = records.first().is_some_and(|first| first.number == number + 1);
        Ok(if follows { records } else { Vec::new() })
    }

    /// Returns the number of the first record of a later commit.
    pub fn first_later(self, disk: &dyn Disk, folder: &Path, commit: u64) -> Result<Option<u64>> {
        let records = match self {
            Self::Memory(records) => records,
            Self::File(file) => file.read_block(disk, folder, |block| block.commit_max > commit)?,
        };
        Ok(records.iter().find(|record| record.commit > commit).map(|record| record.number))
    }
}

// FORMAT: docs/formats/changes.md, v1
impl LogSwitch {
    /// Appends its bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.epoch);
        out.put_u8(self.is_on.into());
        out.put_u8(self.is_read_only.into());
    }

    /// Reads them.
    pub fn decode(reader: &mut Reader<'_>) -> Decoded<Self> {
        Ok(Self { epoch: reader.u64()?, is_on: reader.u8()? != 0, is_read_only: reader.u8()? != 0 })
    }
}

// FORMAT: docs/formats/changes.md, v1
impl FlushedLog {
    /// Takes out the files that have no later record than this, and returns their numbers.
    pub fn release(&mut self, upto: u64) -> Vec<u64> {
        self.files.extract_if(.., |file| file.last <= upto).map(|file| file.number).collect()
    }

    /// Appends its bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.switch.encode(out);
        let files =
            self.files.iter().flat_map(|one| [one.number, one.last, one.commit_max, one.bytes]);
        let numbers = [self.last, self.total_bytes, self.files.len() as u64];
        numbers.into_iter().chain(files).for_each(|number| out.put_varint(number));
    }

    /// Reads them.
    pub fn decode(reader: &mut Reader<'_>) -> Decoded<Self> {
        let switch = LogSwitch::decode(reader)?;
        let (last, total_bytes, mut files) = (reader.varint()?, reader.varint()?, Vec::new());
        for _ in 0..reader.count(4)? {
            files.push(RecordFile {
                number: reader.varint()?,
                last: reader.varint()?,
                commit_max: reader.varint()?,
                bytes: reader.varint()?,
            });
        }
        Ok(Self { switch, last, total_bytes, files })
    }
}
