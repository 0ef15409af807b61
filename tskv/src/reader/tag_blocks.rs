//! Finds the tags of series that are too many to hold at once, by way of the cache.
//!
//! The series of a scan are cut into blocks by their places, so that scans of other times and
//! fields share the blocks.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use model::ColumnId;

use super::RowReader;
use crate::decoded::{Cached, FileMark, Part};
use crate::error::Result;
use crate::index::SeriesView;
use crate::ordered::{OrderedSeries, SeriesAsked};

/// The series of a block.
const BLOCK_SERIES: usize = 512;
/// A whole block is read for the cache if at least this part of it is needed.
const NEEDED_SHARE: usize = 4;

impl RowReader {
    /// Returns some tags of the series at ascending places. The ids of the reader must ascend too.
    pub(crate) fn tags_at(
        &self,
        index: &SeriesView,
        places: &[u32],
        wanted: &[ColumnId],
    ) -> Result<OrderedSeries> {
        let ask =
            |ids: &[u32]| SeriesAsked::new(index, self.table, ids, (Vec::new(), wanted.to_vec()));
        let block_of = |place: &u32| *place as usize / BLOCK_SERIES;
        let (mut parts, mut picks) = (Vec::new(), Vec::with_capacity(places.len()));
        for needed in places.chunk_by(|one, next| block_of(one) == block_of(next)) {
            let start = block_of(&needed[0]) * BLOCK_SERIES;
            let ids = &self.series[start..self.series.len().min(start + BLOCK_SERIES)];
            let number = parts.len();
            if let Some(block) = self.tag_block(index, ids, ask(ids), needed.len())? {
                picks.extend(needed.iter().map(|place| (number, *place as usize - start)));
                parts.push(block);
            } else {
                let ids: Vec<u32> =
                    needed.iter().map(|place| self.series[*place as usize]).collect();
                let asked = ask(&ids);
                picks.extend((0..ids.len()).map(|at| (number, at)));
                parts.push(Arc::new(OrderedSeries::read(index, ids, &asked)?));
            }
        }
        OrderedSeries::picked(&parts, &picks, wanted.len())
    }

    /// Returns a whole block, if the cache has it or should get it.
    fn tag_block(
        &self,
        index: &SeriesView,
        ids: &[u32],
        asked: SeriesAsked,
        needed_count: usize,
    ) -> Result<Option<Arc<OrderedSeries>>> {
        let Some(cache) = self.recent_groups.cache().filter(|_| index.is_shared()) else {
            return Ok(None);
        };
        let part = Part::Tags(BuildHasherDefault::<DefaultHasher>::new().hash_one(&asked));
        if let Some(Cached::Tags(of, block)) = cache.get(FileMark::INDEX, part)
            && *of == asked
            && block.are(ids)
        {
            return Ok(Some(block));
        }
        if needed_count * NEEDED_SHARE < ids.len() || !self.recent_groups.may_offer() {
            return Ok(None);
        }
        let block = Arc::new(OrderedSeries::read(index, ids.to_vec(), &asked)?);
        let cached = Cached::Tags(Arc::new(asked), Arc::clone(&block));
        self.recent_groups.offer_as(FileMark::INDEX, part, cached, 0);
        Ok(Some(block))
    }
}
