//! Chooses the steps of a table's states before its rows are merged, from a sample of their times.

use model::time::{DAY_NS, MINUTE_NS};

use super::TableInput;
use crate::error::Result;
use crate::tsm::RowGroup;

/// A step is chosen only if a window has this many rows on average, so that states take a few per cent of the disk.
pub(super) const WINDOW_ROWS_MIN: u64 = 256;
/// Each divides the next.
const STEPS_NS: [i64; 4] = [MINUTE_NS, 10 * MINUTE_NS, 60 * MINUTE_NS, DAY_NS];
/// The keys of this many row groups are read at most, and only of one in so many.
const SAMPLED_GROUPS: usize = 16;
const SAMPLED_SHARE: usize = 8;

/// Returns the shortest step whose windows have enough rows, and the day besides; none if the day has too few.
pub(super) fn automatic(input: &TableInput<'_>) -> Result<Vec<i64>> {
    let files = input.pinned.version.files.iter().map(|one| &one.file);
    let groups = files.flat_map(|file| {
        file.groups()[file.groups_of(input.table)].iter().map(move |group| (file, group))
    });
    let groups: Vec<_> = groups.collect();
    let rows: u64 = groups.iter().map(|(_, group)| u64::from(group.rows)).sum();
    let series: u64 = groups.iter().map(|(_, group)| u64::from(group.series_count)).sum();
    if rows < WINDOW_ROWS_MIN * series.clamp(1, input.series.len().max(1) as u64) {
        return Ok(Vec::new());
    }
    // Distances count, not boundaries: all series of a short file cross one, or none does.
    let (mut neighbours, mut windows) = (0_u64, [0_u128; STEPS_NS.len()]);
    let count = groups.len().div_ceil(SAMPLED_SHARE).min(SAMPLED_GROUPS) as u64;
    for (file, group) in sample(&groups, rows.div_ceil(count)) {
        let run = file.read(group, &[])?;
        for (_, start, end) in run.series_rows() {
            for pair in run.times[start..end].windows(2) {
                neighbours += 1;
                for (step, windows) in STEPS_NS.iter().zip(&mut windows) {
                    *windows += u128::from(pair[1].abs_diff(pair[0]).min(step.cast_unsigned()));
                }
            }
        }
    }
    // `windows` is their expected number times the step.
    let is_dense = |(step, windows): &(i64, u128)| {
        windows * u128::from(WINDOW_ROWS_MIN) <= u128::from(neighbours) * *step as u128
    };
    Ok(match STEPS_NS.into_iter().zip(windows).find(is_dense) {
        Some((DAY_NS, _)) => vec![DAY_NS],
        Some((step, _)) if neighbours > 0 => vec![step, DAY_NS],
        _ => Vec::new(),
    })
}

/// Returns the groups that hold one row in every so many, so that a few small files do not decide for a large one.
fn sample<'a, F>(
    groups: &'a [(F, &RowGroup)],
    every: u64,
) -> impl Iterator<Item = &'a (F, &'a RowGroup)> {
    let mut rows = every / 2;
    groups.iter().filter(move |(_, group)| {
        let before = rows;
        rows += u64::from(group.rows);
        before / every < rows / every
    })
}
