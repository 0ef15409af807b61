//! Chooses the files that a compaction merges: pure functions of their sizes, oldest file first.
//!
//! | the vnode | series tables | ordinary tables |
//! |---|---|---|
//! | takes writes | [`level_due`] | [`tier_due`] |
//! | is idle | [`idle_due`] | [`idle_due`] |
//!
//! Invariant: new rows rewrite a file only once they amount to a fixed share of it. So the writes
//! of a row, and the number of files, grow with the logarithm of the vnode's size, until files
//! have the size of a step.

use std::ops::Range;

use super::CompactionRequest;

/// So many fresh files are merged into one.
const FRESH_FILES: usize = 4;
/// So many merged files of one level are merged into one of the next.
const LEVEL_FILES: usize = 8;
/// Files of this level are merged no more by themselves.
pub(crate) const LEVEL_MAX: u8 = 4;
/// The most bytes of one step. Only a merge on demand, or the rewrite of one file, has more.
const BYTES_MAX: u64 = 8 << 30;
/// At least this many files of ordinary tables are merged at once while they take writes.
const MERGED_FILES_MIN: usize = 4;
/// An idle vnode rewrites up to so many bytes for dropped tables, a few deletes or a few late rows.
pub(crate) const COLD_BYTES: u64 = 256 << 20;
/// A file of a past bucket is merged with the newer ones if it is at most so many times as large.
pub(crate) const COLD_SHARE: u64 = 10;
/// The same for a bucket that expects more rows.
const SIMILAR_FACTOR: u64 = 2;
/// A smaller file costs less to rewrite than to keep.
const TINY_BYTES: u64 = 16 << 10;
/// With one deleted row or range in so many rows, scans of a file cost more than its rewrite.
const ROWS_PER_DELETE: u64 = 128;
/// A delete, or a late row that replaces another, invalidates a state that stands for about so many rows.
const ROWS_PER_STATE: u64 = 1_000;

/// What [`idle_due`] knows of a file.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FileFacts {
    pub(crate) bytes: u64,
    pub(crate) rows: u64,
    /// The rows of newer files that lie within its times.
    pub(crate) late_rows: u64,
    /// The deleted rows and ranges that may lie within it. Their space is left to `reclaim`.
    pub(crate) deletes: u64,
    /// Whether it is rewritten whatever its size.
    pub(crate) needs_rewrite: bool,
}

/// Returns the files of an idle vnode to merge: one, and the newer ones that fit a step with it.
pub(crate) fn idle_due(files: &[FileFacts], request: CompactionRequest) -> Option<Range<usize>> {
    files.iter().enumerate().find_map(|(first, file)| {
        let end = first + step_len(files[first..].iter().map(|file| file.bytes));
        let newer_bytes: u64 = files[first + 1..end].iter().map(|file| file.bytes).sum();
        // A step that leaves the late rows out would be due again and again.
        let late_rows = if end == files.len() { file.late_rows } else { 0 };
        let is_invalidated = (late_rows + file.deletes) * ROWS_PER_STATE > file.rows;
        let is_eager = request == CompactionRequest::Past || is_invalidated;
        let factor = if is_eager { COLD_SHARE } else { SIMILAR_FACTOR };
        let is_similar = newer_bytes > 0 && file.bytes <= TINY_BYTES.max(newer_bytes * factor);
        let is_due =
            file.needs_rewrite || is_similar || (is_invalidated && file.bytes <= COLD_BYTES);
        is_due.then_some(first..end)
    })
}

/// Returns the level of a merged file. A file that only takes in smaller ones keeps its level, and
/// so stays among its peers.
pub(super) fn merged_level(inputs: impl Iterator<Item = u8> + Clone) -> u8 {
    let (lowest, highest) = (inputs.clone().min().unwrap_or(0), inputs.max().unwrap_or(0));
    highest.max(lowest + 1).min(LEVEL_MAX)
}

/// Returns how many of some files, from the first on, fit one step. The first always does.
pub(super) fn step_len(sizes: impl Iterator<Item = u64>) -> usize {
    let mut bytes = 0;
    sizes
        .take_while(|size| {
            bytes += size;
            bytes <= BYTES_MAX
        })
        .count()
        .max(1)
}

/// Returns how many older files join a merge that is due anyway, to be rid of their deletes.
/// `older` are (rows, entries of the tombstones that touch the file), the newest first.
pub(super) fn joining_for_deletes(older: impl Iterator<Item = (u64, u64)>) -> usize {
    let (mut rows, mut deletes, mut count) = (0, 0, 0);
    for (position, (more_rows, more_deletes)) in older.enumerate() {
        (rows, deletes) = (rows + more_rows, deletes.max(more_deletes));
        if more_deletes > 0 && deletes * ROWS_PER_DELETE >= rows {
            count = position + 1;
        }
    }
    count
}

/// Returns the neighbours that levels ask to merge. `files` are (level, bytes), oldest first; a flush writes
/// `partitions` of them.
pub(super) fn level_due(files: &[(u8, u64)], partitions: usize) -> Option<Range<usize>> {
    let mut due: Option<(u8, Range<usize>)> = None;
    let mut start = 0;
    for stretch in files.chunk_by(|a, b| a.0 == b.0) {
        let (level, _) = stretch[0];
        let wanted = if level == 0 { FRESH_FILES * partitions } else { LEVEL_FILES };
        let len = step_len(stretch.iter().map(|(_, bytes)| *bytes));
        let lower = due.as_ref().is_none_or(|(other, _)| level < *other);
        if level < LEVEL_MAX && len >= wanted && lower {
            due = Some((level, start..start + len));
        }
        start += stretch.len();
    }
    due.map(|(_, range)| range)
}

/// Returns the oldest file that is no larger than all newer ones together. Each merge from there on at least doubles the
/// file that a key is in.
pub(crate) fn tier_due(sizes: &[u64]) -> Option<usize> {
    (0..=sizes.len().checked_sub(MERGED_FILES_MIN)?).find(|first| {
        let newer: u64 = sizes[first + 1..].iter().sum();
        sizes[*first] <= newer && sizes[*first] + newer <= BYTES_MAX
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fresh_files_are_merged_by_four_and_levels_by_eight() {
        assert_eq!(level_due(&[(0, 1); 3], 1), None);
        assert_eq!(level_due(&[(0, 1); 7], 2), None);
        assert_eq!(level_due(&[(0, 1); 8], 2), Some(0..8));
        assert_eq!(level_due(&[(2, 9), (0, 1), (0, 1), (0, 1), (0, 1)], 1), Some(1..5));
        assert_eq!(level_due(&[(1, 1); 8], 1), Some(0..8));
        let both: Vec<_> = [[(1, 1); 8], [(0, 1); 8]].concat();
        assert_eq!(level_due(&both, 1), Some(8..16), "the lower level goes first");
        assert_eq!(level_due(&[(0, BYTES_MAX); 4], 1), None);
        assert_eq!(level_due(&[(0, BYTES_MAX / 5); 9], 1), Some(0..5), "a backlog goes in steps");
        assert_eq!(level_due(&[(LEVEL_MAX, 1); 9], 1), None);
    }

    #[test]
    fn a_row_is_written_less_than_five_times_in_a_thousand_flushes() {
        let mut files: Vec<(u8, u64)> = Vec::new();
        let mut written = 0;
        for _ in 0..1_024 {
            files.push((0, 1));
            written += 1;
            while let Some(range) = level_due(&files, 1) {
                let (level, bytes) = (files[range.start].0, range.len() as u64);
                let bytes = files[range.clone()].iter().map(|(_, b)| b).sum::<u64>().max(bytes);
                written += bytes;
                files.splice(range, [(level + 1, bytes)]);
            }
        }
        assert!(written < 5 * 1_024, "{written} written of 1024");
        assert!(files.len() < 24, "{} files", files.len());
    }

    /// The sizes of a vnode's files, and what was written for them. Each row takes one byte.
    #[derive(Default)]
    struct Simulation {
        is_ordinary: bool,
        files: Vec<(u8, u64)>,
        flushed_bytes: u64,
        merged_bytes: u64,
        files_max: usize,
    }

    impl Simulation {
        fn flush(&mut self, bytes: u64) {
            self.files.push((0, bytes));
            self.flushed_bytes += bytes;
            self.files_max = self.files_max.max(self.files.len());
            self.compact(CompactionRequest::Due);
        }

        fn pick(&self, request: CompactionRequest) -> Option<Range<usize>> {
            let facts = self.files.iter().map(|&(level, bytes)| {
                let needs_rewrite = level == 0 && !self.is_ordinary;
                FileFacts { bytes, rows: bytes, needs_rewrite, ..FileFacts::default() }
            });
            let first = match request {
                CompactionRequest::Due if !self.is_ordinary => return level_due(&self.files, 1),
                CompactionRequest::Due => tier_due(&Vec::from_iter(facts.map(|file| file.bytes))),
                _ => return idle_due(&Vec::from_iter(facts), request),
            };
            first.map(|first| first..self.files.len())
        }

        fn compact(&mut self, request: CompactionRequest) {
            while let Some(range) = self.pick(request) {
                let inputs = &self.files[range.clone()];
                let bytes: u64 = inputs.iter().map(|(_, bytes)| bytes).sum();
                assert!(bytes <= BYTES_MAX, "a step of {bytes} bytes");
                let level = merged_level(inputs.iter().map(|(level, _)| *level));
                let level = if inputs.len() == self.files.len() { LEVEL_MAX } else { level };
                self.merged_bytes += bytes;
                self.files.splice(range, [(level.min(LEVEL_MAX), bytes)]);
            }
        }
    }

    #[test]
    fn three_years_of_any_pattern_write_a_row_few_times_and_leave_few_files() {
        // Bursts a day, flushes of a burst, and bytes of a flush. A pause follows each burst.
        let patterns = [
            ("meters every quarter of an hour", 96, 1, 2 << 10),
            ("an hourly job", 24, 3, 1 << 20),
            ("a nightly load", 1, 50, 8 << 20),
        ];
        for (name, bursts, flushes, bytes) in patterns {
            for is_ordinary in [false, true] {
                let mut vnode = Simulation { is_ordinary, ..Simulation::default() };
                for burst in 0..3 * 365 * bursts {
                    (0..flushes).for_each(|_| vnode.flush(bytes * (1 + burst % 3)));
                    vnode.compact(CompactionRequest::Idle);
                }
                vnode.compact(CompactionRequest::Past);
                let (rewrites, files) = (vnode.merged_bytes / vnode.flushed_bytes, vnode.files_max);
                // Any two neighbours that stay apart for their size exceed a step together.
                let full_files = (2 * vnode.flushed_bytes / BYTES_MAX) as usize;
                assert!(
                    rewrites <= 20 && files <= 24 + full_files,
                    "{name}: {rewrites} times, {files} files"
                );
                assert!(
                    vnode.files[0].1 >= (vnode.flushed_bytes * 9 / 10).min(BYTES_MAX / 2),
                    "{name}"
                );
            }
        }
    }

    #[test]
    fn single_rows_after_pauses_leave_a_large_file_alone() {
        for request in [CompactionRequest::Idle, CompactionRequest::Past] {
            let mut vnode =
                Simulation { files: vec![(LEVEL_MAX, 50 << 20)], ..Simulation::default() };
            for _ in 0..365 * 96 {
                vnode.flush(25);
                vnode.compact(request);
                assert!(std::mem::take(&mut vnode.merged_bytes) < 1 << 20);
                assert!(vnode.files.iter().all(|(level, _)| *level > 0), "all have window states");
            }
        }
    }

    #[test]
    fn many_late_rows_get_a_file_its_window_states_back() {
        let due = |late_rows| {
            let old =
                FileFacts { bytes: 50 << 20, rows: 3_000_000, late_rows, ..FileFacts::default() };
            idle_due(
                &[old, FileFacts { bytes: 1 << 20, ..FileFacts::default() }],
                CompactionRequest::Idle,
            )
        };
        assert_eq!([due(1), due(30_000)], [None, Some(0..2)]);
    }
}
