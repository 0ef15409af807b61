//! What was read of files and decoded, of all vnodes of a node: row groups, window states, the last rows of series, series in
//! the order of their tags, and blocks of ordinary tables. It is kept, for neither a file nor a series ever changes. It is a cache only: what it does not know is read. What is in memory and
//! what was deleted since is none of its business: whoever asks merges the one and leaves out the other.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::generations::Generations;
use model::{ColumnId, TableId, TimeRange};
use parking_lot::Mutex;
use rowstore::{BlockCache, BlockId, DecodedBlock};
use runs::{PackedColumn, PackedKeys, Run};
use window_states::{FieldLayout, States};

use crate::index::Postings;
use crate::ordered::{OrderedSeries, SeriesAsked};
use crate::seek::Ends;
use crate::series_ranges::SeriesRanges;

/// Bytes of memory where nobody says otherwise.
const BYTES: usize = 32 << 20;
/// What is kept as one, and what one scan leaves, is no more than this part of the cache.
const PARTS_MIN: usize = 4;
/// About what an entry takes beside its lists.
const ENTRY_BYTES: usize = 256;
/// The part of the cache that series have.
const SERIES_SHARE: usize = 8;

/// Tells an open file, or a run in memory, from all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileMark(u64);

impl FileMark {
    /// Stands for the series indexes, whose parts tell their vnode themselves.
    pub(crate) const INDEX: Self = Self(u64::MAX);
    /// Stands for the files of ordinary tables, whose blocks tell their file themselves.
    const ROW_FILES: Self = Self(u64::MAX - 1);

    /// Returns one that no other file has.
    pub(crate) fn fresh() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// What is kept of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Part {
    /// The ends of each series of a table, by a hash of the fields and of any earlier runs that they cover.
    Ends { table: TableId, ends: Ends, hash: u64 },
    /// Rows of a row group, with the columns that were asked for, maybe none.
    Group(GroupPart),
    /// One of its columns, packed.
    Column(GroupPart, ColumnId),
    /// A group of window states of a table's layer, with the parts that a hash of their layout stands for.
    States { table: TableId, layer: usize, group: usize, layout: u64 },
    /// The tags of a block of series, by a hash of what was asked for.
    Tags(u64),
    /// The keys of a table that older sources have too, by a hash of the series that were compared.
    SharedKeys { table: TableId, series: u64 },
    /// The keys that a row group has more than once.
    Ties { group: usize },
    /// The series of a row group.
    Series { group: usize },
    /// Rows or index entries of ordinary tables.
    Block(BlockId),
}

/// The keys that a file or a run shares with older ones.
#[derive(Debug)]
pub(crate) struct SharedKeys {
    /// The series and times that were compared.
    pub(crate) series: Postings,
    pub(crate) times: TimeRange,
    /// The vnode's count of changes then. An earlier snapshot may have keys that were deleted since.
    pub(crate) arrivals: u64,
    /// Ranges that include all those keys.
    pub(crate) ranges: SeriesRanges,
    /// Whether they are those of a run.
    pub(crate) is_in_memory: bool,
}

/// The keys that a row group has more than once.
#[derive(Debug)]
pub(crate) struct GroupTies {
    /// For each series, one range that includes them all.
    pub(crate) ranges: Vec<(u32, TimeRange)>,
    /// The keys of the first and the last row, which its neighbours may have too.
    pub(crate) ends: Option<[(u32, i64); 2]>,
}

/// A part of a file as the cache holds it.
#[derive(Clone, Debug)]
pub(crate) enum Cached {
    Run(Arc<Run>),
    Keys(Arc<PackedKeys>),
    Column(Arc<PackedColumn>),
    /// With the layout that was asked for.
    States(Arc<[FieldLayout]>, Arc<States>),
    Tags(Arc<SeriesAsked>, Arc<OrderedSeries>),
    SharedKeys(Arc<SharedKeys>),
    Ties(Arc<GroupTies>),
    Series(Arc<Postings>),
    Block(DecodedBlock),
}

impl Cached {
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Run(run) => run.bytes(),
            Self::Keys(keys) => keys.bytes(),
            Self::Column(column) => column.bytes(),
            Self::States(_, states) => states.bytes_about(),
            Self::Tags(_, series) => series.bytes(),
            Self::SharedKeys(keys) => {
                ENTRY_BYTES
                    + size_of_val(keys.ranges.as_slice())
                    + size_of_val(keys.series.ranges())
            }
            Self::Ties(ties) => ENTRY_BYTES + size_of_val(ties.ranges.as_slice()),
            Self::Series(ids) => ENTRY_BYTES + size_of_val(ids.ranges()),
            Self::Block(block) => ENTRY_BYTES + block.bytes(),
        }
    }
}

/// A row group by its number, or a vector of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct GroupPart {
    pub(crate) group: usize,
    pub(crate) vector: Option<usize>,
}

/// Rows of files, decoded, and series in order.
#[derive(Debug)]
pub struct DecodedCache {
    /// Of a generation of rows, two of which are kept.
    bytes_max: usize,
    generations: Mutex<Generations<(FileMark, Part), Cached>>,
    /// Of a generation of series.
    series_bytes_max: usize,
    series: Mutex<Generations<SeriesAsked, Arc<OrderedSeries>>>,
}

impl Default for DecodedCache {
    fn default() -> Self {
        Self::new(BYTES)
    }
}

impl DecodedCache {
    /// Makes a cache that takes about so many bytes of memory at most.
    pub fn new(bytes: usize) -> Self {
        let series_bytes_max = bytes / SERIES_SHARE / 2;
        let bytes_max = bytes / 2 - series_bytes_max;
        Self {
            bytes_max,
            generations: Mutex::new(Generations::new(bytes_max)),
            series_bytes_max,
            series: Mutex::new(Generations::new(series_bytes_max)),
        }
    }

    /// Returns how many bytes of memory it takes.
    pub fn bytes(&self) -> usize {
        self.generations.lock().cost() + self.series.lock().cost()
    }

    /// Returns series in order.
    pub(crate) fn series(&self, asked: &SeriesAsked) -> Option<Arc<OrderedSeries>> {
        self.series.lock().get(asked)
    }

    /// Keeps them, unless they are too many.
    pub(crate) fn put_series(&self, asked: SeriesAsked, series: &Arc<OrderedSeries>) {
        let bytes = series.bytes();
        if bytes <= self.series_bytes_max / PARTS_MIN {
            self.series.lock().put(asked, Arc::clone(series), bytes);
        }
    }

    /// Returns the rows of a part of a file.
    pub(crate) fn get(&self, file: FileMark, part: Part) -> Option<Cached> {
        self.generations.lock().get(&(file, part))
    }

    /// Returns how many bytes one scan may leave: one that reads much would drive out what others ask for
    /// again and again.
    pub(crate) fn scan_bytes_max(&self) -> usize {
        self.bytes_max / PARTS_MIN
    }

    /// Returns whether a table of this decoded size in one vnode is cached in packed form. Smaller ones are not:
    /// their scans share the cached arrays, without unpacking.
    pub(crate) fn packs(&self, table_bytes: usize) -> bool {
        table_bytes > self.bytes_max / 2
    }

    /// Keeps them, unless they are too many.
    pub(crate) fn put(&self, file: FileMark, part: Part, cached: Cached) {
        let bytes = cached.bytes();
        if bytes <= self.bytes_max / PARTS_MIN {
            self.generations.lock().put((file, part), cached, bytes);
        }
    }
}

impl BlockCache for DecodedCache {
    fn block(&self, id: BlockId) -> Option<DecodedBlock> {
        match self.get(FileMark::ROW_FILES, Part::Block(id))? {
            Cached::Block(block) => Some(block),
            _ => None,
        }
    }

    fn keep(&self, id: BlockId, block: DecodedBlock) {
        self.put(FileMark::ROW_FILES, Part::Block(id), Cached::Block(block));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PART: Part = Part::Group(GroupPart { group: 1, vector: None });

    fn rows(count: usize) -> Cached {
        let series = (0..count as u32).collect();
        Cached::Run(Arc::new(Run { series, times: vec![0; count].into(), ..Run::default() }))
    }

    #[test]
    fn what_was_asked_for_lately_is_kept_within_the_bytes_there_are() {
        let one = rows(100);
        let cache = DecodedCache::new(10 * one.bytes());
        let files: Vec<FileMark> = (0..20).map(|_| FileMark::fresh()).collect();
        for file in &files {
            cache.put(*file, PART, one.clone());
            assert!(cache.get(files[0], PART).is_some(), "it is asked for again and again");
            assert!(cache.bytes() <= 10 * one.bytes());
        }
        assert!(cache.get(files[1], PART).is_none(), "nobody asked for it");
        let other = Part::Group(GroupPart { group: 2, vector: None });
        assert!(cache.get(files[19], other).is_none(), "another part");
        let many = FileMark::fresh();
        cache.put(many, PART, rows(200));
        assert!(cache.get(many, PART).is_none(), "more than its part");
    }
}
