//! Finds the rows of a file that have the same series and time, as a table without a key allows.
//!
//! A stored state has the last of such rows, and skips NULL. So it cannot answer a request that
//! [breaks ties](window_states::StateRequest::breaks_ties), and the scan folds the rows of that window.
//! Only keys are decoded for the search, and the result is cached for each row group.

use std::sync::Arc;

use model::TimeRange;
use runs::{Run, position_of};

use super::StateReader;
use super::cover::SeriesTimes;
use crate::decoded::{Cached, GroupPart, GroupTies, Part};
use crate::error::Result;
use crate::reader::Wanted;

impl StateReader {
    /// Returns ranges that include all ties of some series in a file with states, if the query
    /// breaks ties. `ids` ascend. Blocks on the disk.
    pub(super) fn tied_times(
        &mut self,
        stored: usize,
        ids: &[u32],
        times: TimeRange,
    ) -> Result<SeriesTimes> {
        if !self.rows.keyless || !self.query.layout.iter().any(|field| field.breaks_ties) {
            return Ok(Vec::new());
        }
        let file = Arc::clone(&self.stored[stored].file);
        let mut groups = self.rows.groups_asked(ids, times);
        groups.retain(|(source, _)| Arc::ptr_eq(&self.rows.files[*source].file, &file));
        let (mut tied, mut previous_key) = (Vec::new(), None);
        for (source, group) in groups {
            let ties = self.group_ties(source, group)?;
            let Some([first_key, last_key]) = ties.ends else { continue };
            let across_groups = previous_key.replace(last_key).filter(|key| *key == first_key);
            let across_groups = across_groups.map(|(id, at)| (id, TimeRange { min: at, max: at }));
            for (id, range) in ties.ranges.iter().copied().chain(across_groups) {
                if let Some(number) = position_of(ids, id).filter(|_| range.overlaps(&times)) {
                    tied.push((number, range.intersect(&times)));
                }
            }
        }
        Ok(tied)
    }

    fn group_ties(&mut self, source: usize, group: usize) -> Result<Arc<GroupTies>> {
        let (file, part) = (Arc::clone(&self.rows.files[source].file), Part::Ties { group });
        if let Some(Cached::Ties(ties)) = self.rows.recent_groups.cached(&file, part) {
            return Ok(ties);
        }
        let keys = self.rows.rows_of((source, GroupPart { group, vector: None }), Wanted::Keys)?;
        let ties = Arc::new(find_ties(&keys));
        if let Some(cache) = self.rows.recent_groups.cache() {
            cache.put(file.mark(), part, Cached::Ties(Arc::clone(&ties)));
        }
        Ok(ties)
    }
}

fn find_ties(keys: &Run) -> GroupTies {
    let mut ranges: Vec<(u32, TimeRange)> = Vec::new();
    for row in (1..keys.rows()).filter(|row| keys.key(*row) == keys.key(row - 1)) {
        let (id, time) = keys.key(row);
        match ranges.last_mut() {
            Some((last_id, range)) if *last_id == id => range.max = time,
            _ => ranges.push((id, TimeRange { min: time, max: time })),
        }
    }
    let ends = keys.rows().checked_sub(1).map(|last| [keys.key(0), keys.key(last)]);
    GroupTies { ranges, ends }
}
