//! The rows of a result, kept in a temporary file once they are many.
//!
//! They are printed only when the statement has succeeded, so that no part looks like the whole.
//! The file is a series of blocks of whole rows: the lengths of all values, and then their texts.

use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// More than this goes to the file. If that cannot be written, the rest stays in memory.
const MEMORY_BYTES_MAX: usize = 1 << 20;
const NULL: Length = [0xFF; 4];

type Length = [u8; 4];

pub(crate) struct Rows {
    pub(crate) columns: Vec<String>,
    pub(crate) count: u64,
    file: Option<File>,
    spilled: Vec<Block>,
    can_spill: bool,
    /// The values after those of the file.
    lengths: Vec<Length>,
    texts: String,
}

/// A part of the file.
struct Block {
    start: u64,
    length_bytes: usize,
    bytes: usize,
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
        let (spilled, lengths, texts) = Default::default();
        Self { columns, count: 0, file: None, spilled, can_spill: true, lengths, texts }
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
        let start = self.lengths.len();
        self.lengths.resize(start + self.columns.len(), NULL);
        for (cell, length) in cells.zip(&mut self.lengths[start..]) {
            let Some(text) = cell? else { continue };
            *length = (text.len() as u32).to_le_bytes();
            self.texts.push_str(text);
        }
        self.count += 1;
        if self.can_spill && size_of_val(&*self.lengths) + self.texts.len() > MEMORY_BYTES_MAX {
            self.can_spill = self.spill().is_ok();
        }
        Ok(())
    }

    fn spill(&mut self) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(tempfile::tempfile()?),
        };
        let start = self.spilled.last().map_or(0, |last| last.start + last.bytes as u64);
        let length_bytes = size_of_val(&*self.lengths);
        file.write_all_at(self.lengths.as_flattened(), start)?;
        file.write_all_at(self.texts.as_bytes(), start + length_bytes as u64)?;
        self.spilled.push(Block { start, length_bytes, bytes: length_bytes + self.texts.len() });
        self.lengths.clear();
        self.texts.clear();
        Ok(())
    }

    /// Calls a function with the number, from 0, and the values of each row.
    pub(crate) fn for_each(
        &self,
        mut visit: impl FnMut(u64, Cells<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.columns.is_empty() {
            return (0..self.count)
                .try_for_each(|number| visit(number, Cells { lengths: [].iter(), texts: "" }));
        }
        let mut number = 0;
        let mut visit_block = |lengths: &[Length], mut rest: &str| -> io::Result<()> {
            for row in lengths.chunks_exact(self.columns.len()) {
                let (texts, after) = rest
                    .split_at_checked(row.iter().filter_map(decode).sum())
                    .ok_or_else(|| io::Error::other("the temporary file of the rows is damaged"))?;
                visit(number, Cells { lengths: row.iter(), texts })?;
                (number, rest) = (number + 1, after);
            }
            Ok(())
        };
        if let Some(file) = &self.file {
            let mut bytes = Vec::new();
            for block in &self.spilled {
                bytes.resize(block.bytes, 0);
                file.read_exact_at(&mut bytes, block.start)?;
                let (lengths, texts) = bytes.split_at(block.length_bytes);
                let texts = str::from_utf8(texts).map_err(io::Error::other)?;
                visit_block(lengths.as_chunks().0, texts)?;
            }
        }
        visit_block(&self.lengths, &self.texts)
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
