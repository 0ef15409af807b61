//! Merges sorted sources. Of entries with the same key, only that of the newest source is seen; it may be a delete.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use crate::block_cache::BlockCache;
use crate::entries::Entries;
use crate::file::RowFile;
use crate::range::{Direction, KeyRange};
use disk::error::Result;

/// A position in a run or a file.
pub(crate) struct Cursor<'a> {
    entries: Arc<Entries>,
    /// Beyond the entries at the end, in both directions.
    at: usize,
    direction: Direction,
    /// The blocks that follow.
    rest: Option<(&'a RowFile, Range<usize>)>,
}

/// Cursors of one direction that have not ended, each with its age: by key, then newest first.
pub(crate) struct Merge<'a>(Vec<(Cursor<'a>, usize)>);

impl<'a> Cursor<'a> {
    /// Begins at the first key of a range, but does not stop at its last.
    pub(crate) fn in_memory(entries: Arc<Entries>, range: &KeyRange, direction: Direction) -> Self {
        let at = match direction {
            Direction::Forward => entries.seek(&range.start),
            Direction::Backward if range.end.is_empty() => entries.len().wrapping_sub(1),
            Direction::Backward => entries.seek(&range.end).wrapping_sub(1),
        };
        Self { entries, at, direction, rest: None }
    }

    /// Reads only blocks that may have keys of the range, but does not stop at its last key.
    /// Only the first goes through the cache, so that a long scan drives nothing out.
    pub(crate) fn in_file(
        file: &'a RowFile,
        range: &KeyRange,
        direction: Direction,
        cache: Option<&dyn BlockCache>,
    ) -> Result<Option<Self>> {
        let mut blocks = file.blocks_of(range);
        let Some(first) = next_block(&mut blocks, direction) else { return Ok(None) };
        let cursor = Self::in_memory(file.cached_block(first, cache)?, range, direction);
        Ok(Some(Self { rest: Some((file, blocks)), ..cursor }))
    }

    fn has_ended(&self) -> bool {
        self.at >= self.entries.len()
    }

    fn key(&self) -> &[u8] {
        self.entries.key(self.at)
    }

    fn order(&self, other: &Self) -> Ordering {
        self.direction.compare(self.key(), other.key())
    }

    fn advance(&mut self) -> Result<()> {
        self.at = match self.direction {
            Direction::Forward => self.at + 1,
            Direction::Backward => self.at.wrapping_sub(1),
        };
        if self.has_ended()
            && let Some((file, blocks)) = &mut self.rest
            && let Some(block) = next_block(blocks, self.direction)
        {
            self.entries = Arc::new(file.read_block(block)?);
            self.at = match self.direction {
                Direction::Forward => 0,
                Direction::Backward => self.entries.len() - 1,
            };
        }
        Ok(())
    }
}

fn next_block(blocks: &mut Range<usize>, direction: Direction) -> Option<usize> {
    match direction {
        Direction::Forward => blocks.next(),
        Direction::Backward => blocks.next_back(),
    }
}

impl<'a> Merge<'a> {
    /// Takes cursors, oldest first.
    pub(crate) fn new(cursors: impl DoubleEndedIterator<Item = Cursor<'a>>) -> Self {
        let mut cursors: Vec<_> = cursors.rev().filter(|one| !one.has_ended()).zip(0..).collect();
        cursors.sort_by(|(one, _), (other, _)| one.order(other));
        Self(cursors)
    }

    /// Returns where the next entry is.
    pub(crate) fn current(&self) -> Option<(&Entries, usize)> {
        self.0.first().map(|(cursor, _)| (&*cursor.entries, cursor.at))
    }

    /// Returns where the next entries are that come from one source, and makes the last of them
    /// the current one. The direction must be forward.
    pub(crate) fn skip_stretch(&mut self) -> Option<(&Entries, Range<usize>)> {
        let ((cursor, _), others) = self.0.split_first_mut()?;
        let start = cursor.at;
        let end = match others.first() {
            Some((next, _)) => cursor.entries.seek_from(start + 1, next.key()),
            None => cursor.entries.len(),
        };
        cursor.at = end - 1;
        Some((&cursor.entries, start..end))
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
            && next.order(moved).then(next_age.cmp(age)).is_lt()
        {
            self.0.swap(at, at + 1);
            at += 1;
        }
        Ok(())
    }
}
