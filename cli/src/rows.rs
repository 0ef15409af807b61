//! The rows of a result, kept in a temporary file once they are many.
//!
//! They are printed only when the statement has succeeded, so that no part looks like the whole.
//! A row is the length of each of its values, and then their texts.

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::os::unix::fs::FileExt;

/// More than this goes to the file. If that cannot be written, the rest stays in memory.
const MEMORY_BYTES_MAX: usize = 1 << 20;
const READ_BYTES: usize = 256 << 10;
const NULL: Length = [0xFF; 4];

type Length = [u8; 4];

pub(crate) struct Rows {
    pub(crate) columns: Vec<String>,
    pub(crate) count: u64,
    file: Option<File>,
    file_bytes: u64,
    can_spill: bool,
    /// The rows after those of the file.
    newest: Vec<u8>,
}

/// The values of one row.
pub(crate) struct Cells<'a> {
    lengths: std::slice::Iter<'a, Length>,
    texts: &'a str,
}

impl<'a> Iterator for Cells<'a> {
    type Item = Option<&'a str>;

    fn next(&mut self) -> Option<Self::Item> {
        let Some(length) = decode(self.lengths.next()?) else { return Some(None) };
        let text;
        (text, self.texts) = self.texts.split_at_checked(length)?;
        Some(Some(text))
    }
}

fn decode(length: &Length) -> Option<usize> {
    (*length != NULL).then(|| u32::from_le_bytes(*length) as usize)
}

impl Rows {
    pub(crate) fn new(columns: Vec<String>) -> Self {
        Self { columns, count: 0, file: None, file_bytes: 0, can_spill: true, newest: Vec::new() }
    }

    pub(crate) fn of(columns: Vec<String>, values: &[Vec<Option<String>>]) -> Self {
        let mut rows = Self::new(columns);
        for row in values {
            let Ok(()) = rows.push(row.iter().map(|cell| Ok::<_, Infallible>(cell.as_deref())));
        }
        rows
    }

    /// Adds a row. After an error the rows are of no use.
    pub(crate) fn push<'a, E>(
        &mut self,
        cells: impl Iterator<Item = Result<Option<&'a str>, E>>,
    ) -> Result<(), E> {
        let start = self.newest.len();
        self.newest.resize(start + self.columns.len() * size_of::<Length>(), NULL[0]);
        for (cell, at) in cells.zip(0..self.columns.len()) {
            let Some(text) = cell? else { continue };
            self.newest[start..].as_chunks_mut().0[at] = (text.len() as u32).to_le_bytes();
            self.newest.extend_from_slice(text.as_bytes());
        }
        self.count += 1;
        if self.can_spill && self.newest.len() > MEMORY_BYTES_MAX {
            self.can_spill = self.spill().is_ok();
        }
        Ok(())
    }

    fn spill(&mut self) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(tempfile::tempfile()?),
        };
        file.write_all_at(&self.newest, self.file_bytes)?;
        self.file_bytes += self.newest.len() as u64;
        self.newest.clear();
        Ok(())
    }

    /// Calls a function with the number, from 0, and the values of each row.
    pub(crate) fn for_each(
        &self,
        mut visit: impl FnMut(u64, Cells<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let spilled: Box<dyn Read> = match self.file.as_ref() {
            Some(mut file) => file.rewind().map(|()| Box::new(file.take(self.file_bytes)))?,
            None => Box::new(io::empty()),
        };
        let mut bytes = BufReader::with_capacity(READ_BYTES, spilled.chain(self.newest.as_slice()));
        let (mut lengths, mut texts) = (vec![NULL; self.columns.len()], Vec::new());
        for number in 0..self.count {
            bytes.read_exact(lengths.as_flattened_mut())?;
            texts.resize(lengths.iter().filter_map(decode).sum(), 0);
            bytes.read_exact(&mut texts)?;
            let texts = str::from_utf8(&texts).map_err(io::Error::other)?;
            visit(number, Cells { lengths: lengths.iter(), texts })?;
        }
        Ok(())
    }

    pub(crate) fn to_vec(&self) -> io::Result<Vec<Vec<Option<String>>>> {
        let mut all = Vec::new();
        self.for_each(|_, cells| {
            all.push(cells.map(|cell| cell.map(str::to_owned)).collect());
            Ok(())
        })?;
        Ok(all)
    }
}
