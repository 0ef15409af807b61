//! Ranges of files, which the caller reads for us, and errors that name a file and an offset.

use std::ops::Range;
use std::rc::Rc;

use model::input_error::{Error, Result};

/// A file of InfluxDB.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// Its path, with `/` between the parts.
    pub path: String,
    /// Its length.
    pub size_bytes: u64,
}

/// Returns a range of a file's bytes.
pub type Source<'a> = &'a dyn Fn(&File, Range<u64>) -> Result<Vec<u8>>;

impl File {
    pub(super) fn damaged(&self, offset: u64, what: &str) -> Error {
        Error::format(format!("file \"{}\", offset {offset}: {what}", self.path))
            .hint("copy the files again while InfluxDB is stopped")
    }

    pub(super) fn too_large(&self, what: &str) -> Error {
        Error::new("54000", format!("file \"{}\": {what}", self.path))
    }
}

/// The part of a file that was read last. Clones share its bytes.
#[derive(Clone, Default)]
pub(super) struct Window {
    start: u64,
    bytes: Rc<Vec<u8>>,
}

impl Window {
    pub(super) fn holds(&self, range: &Range<u64>) -> bool {
        self.start <= range.start && range.end <= self.start + self.bytes.len() as u64
    }

    /// Returns a range of a file. If that takes a read, it is one of at least `ahead_bytes`.
    pub(super) fn read(
        &mut self,
        (source, file): (Source<'_>, &File),
        range: Range<u64>,
        ahead_bytes: u64,
    ) -> Result<&[u8]> {
        if range.end > file.size_bytes {
            return Err(file.damaged(range.start, "the file ends too early"));
        }
        if range.is_empty() {
            return Ok(&[]);
        }
        if !self.holds(&range) {
            let end = range.end.max(range.start.saturating_add(ahead_bytes)).min(file.size_bytes);
            *self = Self { start: range.start, bytes: Rc::new(source(file, range.start..end)?) };
        }
        let within = (range.start - self.start) as usize..(range.end - self.start) as usize;
        self.bytes.get(within).ok_or_else(|| file.damaged(range.start, "the file has changed"))
    }
}
