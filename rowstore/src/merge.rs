//! Merges sorted sources. Of entries with the same key, only that of the newest source is seen; it may be a delete.

use std::ops::Range;
use std::sync::Arc;

use crate::entries::Entries;
use crate::error::Result;
use crate::file::RowFile;
use crate::range::KeyRange;

/// A position in a run or a file.
pub(crate) struct Cursor<'a> {
    entries: Arc<Entries>,
    at: usize,
    /// The blocks that follow.
    rest: Option<(&'a RowFile, Range<usize>)>,
}

/// Cursors that have not ended, each with its age: by key, then newest first.
pub(crate) struct Merge<'a>(Vec<(Cursor<'a>, usize)>);

impl<'a> Cursor<'a> {
    pub(crate) fn in_memory(entries: &Arc<Entries>, start: &[u8]) -> Self {
        Self { entries: Arc::clone(entries), at: entries.seek(start), rest: None }
    }

    /// Reads only blocks that may have keys of the range, but does not stop at its end.
    pub(crate) fn in_file(file: &'a RowFile, range: &KeyRange) -> Result<Option<Self>> {
        let mut blocks = file.blocks_of(range);
        let Some(first) = blocks.next() else { return Ok(None) };
        let entries = Arc::new(file.read_block(first)?);
        Ok(Some(Self { at: entries.seek(&range.start), entries, rest: Some((file, blocks)) }))
    }

    fn has_ended(&self) -> bool {
        self.at == self.entries.len()
    }

    fn key(&self) -> &[u8] {
        self.entries.key(self.at)
    }

    fn advance(&mut self) -> Result<()> {
        self.at += 1;
        if self.has_ended()
            && let Some((file, blocks)) = &mut self.rest
            && let Some(block) = blocks.next()
        {
            (self.entries, self.at) = (Arc::new(file.read_block(block)?), 0);
        }
        Ok(())
    }
}

impl<'a> Merge<'a> {
    /// Takes cursors, oldest first.
    pub(crate) fn new(cursors: impl DoubleEndedIterator<Item = Cursor<'a>>) -> Self {
        let mut cursors: Vec<_> = cursors.rev().filter(|one| !one.has_ended()).zip(0..).collect();
        cursors.sort_by(|(one, _), (other, _)| one.key().cmp(other.key()));
        Self(cursors)
    }

    /// Returns where the entry with the lowest key is.
    pub(crate) fn current(&self) -> Option<(&Entries, usize)> {
        self.0.first().map(|(cursor, _)| (&*cursor.entries, cursor.at))
    }

    /// Goes on to the next key. There must be a current one, and no call may follow an error.
    pub(crate) fn advance(&mut self) -> Result<()> {
        while self.0.get(1).is_some_and(|(older, _)| older.key() == self.0[0].0.key()) {
            self.advance_one(1)?;
        }
        self.advance_one(0)
    }

    fn advance_one(&mut self, mut at: usize) -> Result<()> {
        self.0[at].0.advance()?;
        if self.0[at].0.has_ended() {
            self.0.remove(at);
            return Ok(());
        }
        while let [(moved, age), (next, next_age), ..] = &self.0[at..]
            && (next.key(), next_age) < (moved.key(), age)
        {
            self.0.swap(at, at + 1);
            at += 1;
        }
        Ok(())
    }
}
